//! Queries that lock the rows that they give: SELECT … FOR UPDATE.
//!
//! Such a query is carried out before the statement that it stands in ([`BoundLocking`]), wherever
//! it stands: its plan gives the rows in order, with each table row's identity; whoever
//! executes it locks them one after the other, until there are as many as LIMIT wants. In the
//! statement's own plan a scan of [`locked_rows`] stands for the result. One that needs rows of the
//! statement is called by its plan instead.

use std::sync::Arc;

use common::composites::{RowDefinition, RowType};
use common::ids::{FIRST_USER_OID, Oid};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use functions::resolve::{self, SetReturning};
use functions::routines::as_call;
use functions::typed_expr::TypedExpr;
use logical::nested::add_references;
use tree::{Body, FromItem, Item, ItemId, LockClause, Node, Query, Select, SourceKind};

use crate::accesses::AccessKind;
use crate::bound::{BoundLocking, BoundRowLock, LockingOrigin, ROW_IDENTITY, RowCount};
use crate::context::Compiler;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::outer_references::{referenced, refers_to};
use crate::context::plan::one_row;
use crate::context::relation::{Output, Relation};
use crate::context::scope::Scope;
use crate::error::{CompileError, Result};
use crate::given_rows::locked_rows;

impl Compiler<'_> {
    /// Compiles a query with locking clauses, and puts its result in place of a plan.
    pub(crate) fn locking_query(
        &self,
        query: &Query,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Relation> {
        let clauses = &query.locks;
        let first = clauses[0].strength.clause();
        let select = match &query.body {
            Body::Select(select) => select,
            Body::Values(..) => {
                let message = format!("FOR {first} cannot be applied to VALUES");
                return Err(CompileError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            _ => return Err(not_allowed(first, "UNION/INTERSECT/EXCEPT")),
        };
        check_select(select, first)?;
        let own;
        let ctes = match &query.with {
            Some(with) => {
                own = self.with_queries(Ctes::of_clause(with, ctes, outer), query, None)?;
                Some(&own)
            }
            None => ctes,
        };
        let (select, items) = with_inherited(select, clauses);
        let (select, items) = (&select, self.locked_items.replace(items));
        let no_scope = Scope::default();
        let env = Environment::new(&no_scope, outer, ctes, "LIMIT");
        let mut locks = Vec::new();
        let with_keys = self.with_row_keys.take();
        let before = self.locks_rows.replace(true);
        let names = if clauses.iter().any(|clause| clause.tables.is_empty()) {
            Vec::new()
        } else {
            let items = Node::Query(query).sources().map(|source| &source.item);
            items
                .filter(|item| clauses.iter().any(|it| it.covers(item.id)))
                .map(|it| it.name.clone())
                .collect()
        };
        let names = self.locked_names.replace(names);
        let bound = self.select_with_rows(select, query, outer, ctes, first, |scope| {
            let rows = self.lock_targets(scope, select, clauses, &mut locks)?;
            // What a cursor keeps of each, and then the row's full identity.
            let of_cursor = |row: &[Output]| [row[0].clone(), row[2].clone()];
            let keys: Vec<Output> = if with_keys {
                rows.chunks(ROW_IDENTITY).flat_map(of_cursor).collect()
            } else {
                Vec::new()
            };
            Ok(keys.into_iter().chain(rows).collect())
        });
        self.locks_rows.set(before);
        self.locked_names.replace(names);
        self.locked_items.replace(items);
        let (mut relation, late) = bound?;
        let [mut offset, mut limit] = self.row_counts(query, &env)?;
        if query.with_ties {
            relation = self.limit_by_number(relation, limit.take(), offset.take(), true)?;
        }
        relation.columns.truncate(relation.columns.len() - ROW_IDENTITY * locks.len());
        let counts = [limit, offset];
        let rows = self.substitute_locked_rows(self.origin(query), relation, locks, counts, outer);
        self.with_late_columns(rows?, late)
    }

    /// Compiles something only to look at it: the locking queries in it are not carried out.
    pub(crate) fn on_trial<T>(&self, bind: impl FnOnce() -> T) -> T {
        let count = self.locking.borrow().len();
        let bound = bind();

        self.locking.borrow_mut().truncate(count);
        bound
    }

    /// Whether the rows of a FROM item are being locked.
    pub(crate) fn locks(&self, item: &Item) -> bool {
        let names = self.locked_names.borrow();

        self.locks_rows.get() && (names.is_empty() || names.contains(&item.name))
    }

    fn origin(&self, query: &Query) -> Arc<LockingOrigin> {
        let (views, offset) = (self.owners.borrow().clone(), query.span.start());
        Arc::new(LockingOrigin { views, offset, query: query.clone() })
    }

    /// Adds a locking query to the statement, unless it has been compiled before; returns its
    /// number.
    fn add_locking(&self, query: BoundLocking) -> usize {
        let mut all = self.locking.borrow_mut();
        let arguments = |query: &BoundLocking| query.called_with.as_ref().map(Vec::len);
        let known = all.iter().position(|known| {
            known.origin == query.origin
                && known.types == query.types
                && arguments(known) == arguments(&query)
        });
        known.unwrap_or_else(|| {
            all.push(query);
            all.len() - 1
        })
    }

    fn substitute_locked_rows(
        &self,
        origin: Arc<LockingOrigin>,
        relation: Relation,
        locks: Vec<BoundRowLock>,
        [limit, offset]: [Option<Expr>; 2],
        outer: Option<&Environment<'_>>,
    ) -> Result<Relation> {
        let mut references = relation.plan.references.clone();
        add_references(
            &mut references,
            limit.iter().chain(&offset).flat_map(logical::nested::references),
        );
        let shown = relation.plan.columns[..relation.columns.len()].to_vec();
        let computed = |count: Expr| -> Result<RowCount> {
            Ok(match crate::context::needs_plan(&count) || refers_to(&count, |_| true) {
                true => RowCount::Query(self.finished(
                    self.only_column(one_row(), TypedExpr::new(count, Scalar::Int8))?.plan,
                )),
                false => RowCount::Value(count),
            })
        };
        let (limit, offset) = (limit.map(computed).transpose()?, offset.map(computed).transpose()?);
        let types: Vec<SqlType> = relation.columns.iter().map(|c| c.value.ty).collect();
        let mut query = BoundLocking {
            plan: self.finished(relation.plan),
            types,
            locks,
            limit,
            offset,
            called_with: None,
            origin,
        };

        let reads_part =
            query.plans().any(|plan| self.parts.borrow().iter().any(|part| plan.reads(&part.rows)));
        let is_call = |part: &Expr| {
            as_call(part).is_some_and(|call| call.invocation.oid.0 < FIRST_USER_OID.0)
        };
        if reads_part
            || !references.is_empty()
            || query.plans().any(|plan| plan.query().has_part(is_call))
        {
            let number =
                self.add_locking(BoundLocking { called_with: Some(references.clone()), ..query });
            return self.called_locking(number, &references, relation.columns, outer);
        }
        let name = locked_rows(self.add_locking(query));
        let plan = self.leaf(shown.iter().map(|it| (it.label(), it.ty())), |slots| {
            slots.iter().zip(&shown).for_each(|(slot, it)| self.note_ctid(*slot, [&it.value]));
            logical::relation::Relation::Given { name, slots }
        });
        self.renamed(plan, relation.columns)
    }

    /// The rows of a locking query that is called for each row of the queries around it.
    fn called_locking(
        &self,
        number: usize,
        references: &[Expr],
        columns: Vec<Output>,
        outer: Option<&Environment<'_>>,
    ) -> Result<Relation> {
        let typed = |reference: &Expr| {
            let mut around =
                std::iter::successors(outer, |env| env.outer).flat_map(|env| env.scope.columns());
            let column =
                around.find(|column| column.value.expr.try_as_col() == referenced(reference));
            let column = column.ok_or_else(|| {
                CompileError::unsupported(
                    "a locking clause in a subquery that reads a computed outer value",
                )
            })?;
            Ok(TypedExpr { expr: reference.clone(), ..column.value.clone() })
        };
        let args = references.iter().map(typed).collect::<Result<Vec<_>>>()?;
        let named: Vec<_> = columns
            .iter()
            .enumerate()
            .map(|(at, column)| (format!("c{at}"), column.value.ty))
            .collect();
        let row: SqlType = Scalar::Row(RowType::intern(RowDefinition::anonymous(named))).into();
        let call = resolve::routines::call_locking(
            Oid(u32::try_from(number).unwrap_or(u32::MAX)),
            args,
            row,
        );
        self.calls_routines.set(true);
        let set = SetReturning {
            columns: vec![(String::new(), row)],
            expr: call,
            of_records: false,
            as_row: None,
        };
        let (plan, rows) = self.unnest(one_row(), vec![set], false)?;
        let fields = crate::expr::rows::row_outputs(&rows[0].value)?;
        let outputs = fields
            .into_iter()
            .zip(columns)
            .map(|(field, own)| Output { value: field.value.collated(own.value.collation), ..own });
        self.project(plan, outputs.collect())
    }

    /// What is locked; returns the columns that identify these rows: a [`RowIdentity`] for
    /// each lock.
    pub(super) fn lock_targets(
        &self,
        scope: &Scope,
        select: &Select,
        clauses: &[LockClause],
        locks: &mut Vec<BoundRowLock>,
    ) -> Result<Vec<Output>> {
        let mut nullable = Vec::new();
        select.from.iter().for_each(|item| nullable_items(item, false, &mut nullable));
        let mut outputs = Vec::new();
        for table in &scope.tables {
            let own: Vec<&LockClause> = clauses.iter().filter(|it| it.covers(table.id)).collect();
            let strength = own.iter().map(|clause| clause.strength).max();
            let Some((strength, policy)) = strength.zip(own.iter().map(|it| it.policy).max())
            else {
                continue;
            };
            if let Some(clause) = own.iter().find(|clause| !clause.tables.is_empty())
                && table.row.is_none()
                && table.inner_rows.is_none()
                && !is_derived(select, table.id)
            {
                return Err(no_table(clause, &table.name));
            }
            for row in table.rows_to_lock() {
                if nullable.contains(&table.id) || row.is_optional && table.row.is_none() {
                    let what = format!(
                        "FOR {} cannot be applied to the nullable side of an outer join",
                        own[0].strength.clause()
                    );
                    return Err(CompileError::new(SqlState::FEATURE_NOT_SUPPORTED, what));
                }
                row.changed.into_iter().for_each(|it| self.note_use(it, AccessKind::Update, []));
                locks.push(BoundRowLock { relation: row.relation, strength, policy });
                let output = |value| Output { name: String::new(), value, origin: None };
                outputs.extend(row.identity.map(output));
            }
        }
        Ok(outputs)
    }
}

fn no_table(clause: &LockClause, name: &str) -> CompileError {
    CompileError::unsupported(format!(
        "FOR {} OF \"{name}\", which is no table,",
        clause.strength.clause()
    ))
}

fn not_allowed(clause: &str, with: &str) -> CompileError {
    CompileError::new(
        SqlState::FEATURE_NOT_SUPPORTED,
        format!("FOR {clause} is not allowed with {with}"),
    )
}

/// Checks the clauses of a SELECT; aggregates and the like are found when it is compiled.
pub(super) fn check_select(select: &Select, clause: &str) -> Result<()> {
    if select.distinct.is_some() {
        return Err(not_allowed(clause, "DISTINCT clause"));
    }
    if !select.group_by.is_empty() {
        return Err(not_allowed(clause, "GROUP BY clause"));
    }
    if select.having.is_some() {
        return Err(not_allowed(clause, "HAVING clause"));
    }
    Ok(())
}

/// What is found in the expressions of a SELECT.
pub(crate) fn check_calls(
    clause: &str,
    has_aggregates: bool,
    has_windows: bool,
    has_sets: bool,
) -> Result<()> {
    let refused = [
        (has_aggregates, "aggregate functions"),
        (has_windows, "window functions"),
        (has_sets, "set-returning functions in the target list"),
    ];
    match refused.iter().find(|(is_there, _)| *is_there) {
        Some((_, what)) => Err(not_allowed(clause, what)),
        None => Ok(()),
    }
}

/// The items whose rows an outer join may leave out.
fn nullable_items(item: &FromItem, is_nullable: bool, ids: &mut Vec<ItemId>) {
    // A join makes nullable what stands left of it, too.
    let left_is = |at: usize| item.joins[at..].iter().any(|join| join.kind.may_miss_left());
    let joined = item.joins.iter().enumerate();
    let others = joined.map(|(at, join)| join.kind.may_miss_right() || left_is(at + 1));
    for (source, is_missed) in item.sources().zip([left_is(0)].into_iter().chain(others)) {
        match &source.kind {
            SourceKind::Joined(item, _) => nullable_items(item, is_nullable || is_missed, ids),
            _ if is_nullable || is_missed => ids.push(source.item.id),
            _ => {}
        }
    }
}

/// The SELECT, with the clauses of its query in those subqueries of FROM that they are about: these
/// lock their own rows. Also returns each relation in FROM with each clause that is about it.
pub(super) fn with_inherited(
    select: &Select,
    clauses: &[LockClause],
) -> (Select, Vec<(Arc<Item>, LockClause)>) {
    let (mut select, mut relations) = (select.clone(), Vec::new());
    let mut pending: Vec<&mut FromItem> = select.from.iter_mut().collect();
    while let Some(FromItem { first, joins }) = pending.pop() {
        for source in [first].into_iter().chain(joins.iter_mut().map(|join| &mut join.right)) {
            let item = Arc::clone(&source.item);
            let about = clauses.iter().filter(|clause| clause.covers(item.id));
            let about = about.map(|clause| LockClause { tables: Vec::new(), ..*clause });
            match &mut source.kind {
                SourceKind::Subquery(query) => query.locks.extend(about),
                SourceKind::Relation(..) => {
                    relations.extend(about.map(|clause| (Arc::clone(&item), clause)))
                }
                SourceKind::Joined(inner, _) => pending.push(inner),
                _ => {}
            }
        }
    }
    (select, relations)
}

fn is_derived(select: &Select, item: ItemId) -> bool {
    select
        .from
        .iter()
        .flat_map(FromItem::sources)
        .any(|source| matches!(source.kind, SourceKind::Subquery(_)) && source.item.id == item)
}
