//! How often a WITH query runs. [`Compiler::cte_body`] decides that for all WITH clauses.
//!
//! | the WITH query | a reference to it is |
//! | --- | --- |
//! | changes rows | a scan of the rows of a part, which is carried out by itself and to the end |
//! | is read once, or is NOT MATERIALIZED | its query, compiled again |
//! | the same, but it is MATERIALIZED or volatile | that behind a fence, which no condition passes |
//! | is read twice; or is MATERIALIZED or volatile, and its reader may run twice | a read of a [shared query](logical::shared) |
//! | the same, but it names columns of an enclosing query | the elements of an array of its rows, unless each reader would compute the same |
//!
//! A WITH query that is read more than once and is built of many references to others is shared
//! even if it is NOT MATERIALIZED. Otherwise a chain of queries that each read the one before twice
//! would double the plan at each link.
//!
//! A locking query runs once wherever it is compiled ([`crate::bound::LockingOrigin`]). One that
//! was bound only to be checked or measured does not run.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use common::error::Report;
use common::types::SqlType;
use datafusion::logical_expr::{Expr, JoinType, lit};
use functions::collation::Derivation;
use functions::effects::{has_subquery, is_required_row};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::{Body, Compared, Expr as Tree, ItemId, Kind, Node, Query, SourceKind, With};

use crate::bound::{BoundPart, BoundParts, BoundStatement};
use crate::context::Compiler;
use crate::context::ctes::{Cte, CteBody, Ctes};
use crate::context::environment::Environment;
use crate::context::outer_references::outer_reference;
use crate::context::plan::{Plan, one_row};
use crate::context::relation::{Output, Relation};
use crate::context::scope::Scope;
use crate::error::Result;
use crate::operators::once::Sharing;
use crate::query::from_clause::scope_columns;

/// Expansions of other WITH queries and views from which a WITH query is computed once rather than
/// at each reference.
const LARGE_EXPANSIONS: usize = 60;
/// A deeper WITH query is never copied. Each link of a long chain would examine all before it.
const COPIED_LEVELS_MAX: usize = 16;

impl Compiler<'_> {
    /// A query as a statement; its body may be a change.
    pub(crate) fn query_statement(&self, query: &Query) -> Result<BoundStatement> {
        let with = query.with.as_ref().filter(|_| has_several_plans(query));
        let own = with.map(|with| self.statement_ctes(with, query)).transpose()?;
        let ctes = own.as_ref();
        let main = match self.change(&query.body, ctes)? {
            Some(change) => change,
            None => {
                let relation = if has_several_plans(query) {
                    self.query_body(query, None, ctes)?
                } else {
                    self.query(query, None, None)?
                };
                BoundStatement::Query { query: self.bound_query(relation) }
            }
        };
        let parts = self.parts.take();
        if parts.is_empty() {
            return self.with_rules(main);
        }
        self.refuse_rules(&main, "a change with a WITH query that runs by itself")?;
        Ok(BoundStatement::Parts(Box::new(BoundParts { parts, main: Box::new(main) })))
    }

    /// A query with a WITH clause, as one plan.
    pub(crate) fn inner_with(
        &self,
        with: &With,
        query: &Query,
        outer: Option<&Environment<'_>>,
        seen: Option<&Ctes<'_>>,
    ) -> Result<Relation> {
        let mut arrays = Vec::new();
        let ctes =
            self.with_queries(Ctes::of_clause(with, seen, outer), query, Some(&mut arrays))?;
        arrays.into_iter().try_rfold(self.query_body(query, outer, Some(&ctes))?, |body, array| {
            self.project(
                self.join_plan(array, body.plan, JoinType::Inner, lit(true))?,
                body.columns,
            )
        })
    }

    /// Decides how the queries of the WITH clause of `whole` are read. The caller joins its rows
    /// with the `arrays`, if it can.
    pub(crate) fn with_queries<'t>(
        &self,
        mut ctes: Ctes<'t>,
        whole: &Query,
        mut arrays: Option<&mut Vec<Plan>>,
    ) -> Result<Ctes<'t>> {
        let reads = Reads::of(whole, ctes.around.is_some());
        for cte in std::mem::take(&mut ctes.queries) {
            let body = self.cte_body(cte.tree, &ctes, &reads, arrays.as_deref_mut())?;
            ctes.queries.push(Rc::new(Cte { tree: cte.tree, body }));
        }
        Ok(ctes)
    }

    /// See the module. The query is compiled here unless it has one reader that runs once; for one
    /// without readers, nothing else would find its faults.
    fn cte_body(
        &self,
        tree: &tree::Cte,
        seen: &Ctes<'_>,
        reads: &Reads,
        arrays: Option<&mut Vec<Plan>>,
    ) -> Result<CteBody> {
        let (count, is_asked) = (reads.count(tree), tree.is_materialized == Some(true));
        let in_place = if is_asked { CteBody::Fenced } else { CteBody::Query };
        if count == 1 && !reads.may_repeat(tree) {
            return Ok(in_place);
        }
        let (locking, expansions) = (self.locking.borrow().len(), self.expansions.get());
        let (rows, levels) = self.depth.measured(|| self.cte_query(tree, seen))?;
        let is_large = self.expansions.get() - expansions >= LARGE_EXPANSIONS
            && (count > 1 || reads.in_expressions.contains(&tree.item.id));
        let query = rows.plan.clone().into_query();
        let is_volatile = |part: &Expr| {
            part.is_volatile_node() && !is_required_row(part) && self.is_volatile(part)
        };
        let is_read_twice = count > 1 && tree.is_materialized.is_none();
        let runs_once =
            count > 0 && (is_asked || is_read_twice || is_large || query.has_part(is_volatile));
        let is_deterministic = runs_once
            && levels <= COPIED_LEVELS_MAX
            && query.is_deterministic(&self.slots.borrow());
        let may_copy = is_deterministic && !is_large;
        // Nothing is gained by sharing one row of plain values, or rows that are locked beforehand.
        let is_plain = query.relation.is_unit() && !query.outputs.iter().any(has_subquery)
            || self.locking.borrow().len() > locking;
        let body = match (rows.plan.is_correlated(), arrays) {
            _ if !runs_once => CteBody::Query,
            _ if may_copy && is_plain => in_place,
            (false, _) => {
                let read =
                    self.shared_cte(rows, is_deterministic && !is_asked, reads.spans_plans)?;
                return Ok(CteBody::Shared { read: Box::new(read), levels });
            }
            (true, Some(arrays)) if !may_copy => return self.kept_cte(rows, arrays),
            (true, _) => CteBody::Fenced,
        };
        self.locking.borrow_mut().truncate(locking);
        Ok(body)
    }

    fn shared_cte(&self, rows: Relation, may_inline: bool, spans_plans: bool) -> Result<Relation> {
        let Relation { plan, columns } = self.project(rows.plan, rows.columns)?;
        let is_sorted = self.keyed_plan(&plan)?.is_some();
        let sharing = Sharing { may_inline: may_inline && !is_sorted, is_sorted, spans_plans };
        Ok(Relation { plan: self.shared(self.in_inherited_order(plan, false)?, sharing)?, columns })
    }

    fn kept_cte(&self, rows: Relation, arrays: &mut Vec<Plan>) -> Result<CteBody> {
        let columns = rows.columns.clone();
        let row = self.only_column(one_row(), self.array_of_rows(self.as_rows(rows)?)?)?;
        let column = scope_columns(&row).swap_remove(0);
        let array = TypedExpr { expr: outer_reference(&column, &Scope::default()), ..column.value };
        arrays.push(row.plan);
        Ok(CteBody::Kept { array: Box::new(array), columns })
    }

    /// A WITH query calls its volatile functions for all its rows, whichever its reader keeps.
    pub(super) fn with_all_effects(&self, rows: Relation) -> Relation {
        match self.has_effects(&rows.plan.relation) {
            true => Relation { plan: self.fenced(rows.plan), ..rows },
            false => rows,
        }
    }

    /// The rows of an array of them, which has these columns.
    pub(crate) fn kept_relation(&self, array: &TypedExpr, columns: &[Output]) -> Result<Relation> {
        let rows = self.elements_of(array.clone())?;
        let fields = crate::expr::rows::row_outputs(&rows.columns[0].value)?.into_iter();
        let outputs = fields.zip(columns).map(|(field, own)| Output {
            value: field.value.collated(own.value.collation),
            ..own.clone()
        });
        self.project(rows.plan, outputs.collect())
    }

    /// INSERT, UPDATE, DELETE or MERGE; `None` for a query.
    fn change(&self, body: &Body, ctes: Option<&Ctes<'_>>) -> Result<Option<BoundStatement>> {
        Ok(Some(match body {
            Body::Insert(insert) => BoundStatement::Insert(Box::new(self.insert(insert, ctes)?)),
            Body::Update(update) => BoundStatement::Update(Box::new(self.update(update, ctes)?)),
            Body::Delete(delete) => BoundStatement::Delete(Box::new(self.delete(delete, ctes)?)),
            Body::Merge(merge) => BoundStatement::Merge(Box::new(self.merge(merge, ctes)?)),
            Body::Select(_) | Body::Values(..) | Body::SetOperations { .. } => return Ok(None),
        }))
    }

    /// The WITH queries of a statement, with those that are carried out by themselves.
    fn statement_ctes<'t>(&self, with: &'t With, whole: &Query) -> Result<Ctes<'t>> {
        let (mut ctes, reads) = (Ctes::of_clause(with, None, None), Reads::of(whole, false));
        for cte in std::mem::take(&mut ctes.queries) {
            let tree = cte.tree;
            let body = match tree.query.is_dml() {
                true => self.change_part(tree, &ctes, reads.count(tree) == 0)?,
                false => self.cte_body(tree, &ctes, &reads, None)?,
            };
            ctes.queries.push(Rc::new(Cte { tree, body }));
        }
        Ok(ctes)
    }

    fn change_part<'t>(
        &self,
        tree: &'t tree::Cte,
        seen: &Ctes<'t>,
        is_unread: bool,
    ) -> Result<CteBody> {
        let nested;
        let ctes = match &tree.query.with {
            Some(with) => {
                nested =
                    self.with_queries(Ctes::of_clause(with, Some(seen), None), &tree.query, None)?;
                &nested
            }
            None => seen,
        };
        let statement = self
            .change(&tree.query.body, Some(ctes))?
            .ok_or_else(|| Report::internal("a query among the changes"))?;
        self.refuse_rules(&statement, "a change in WITH")?;
        let rows = self.unique("part");
        let columns = statement.returning().map(|r| r.columns.clone());
        let types: Vec<SqlType> = columns.iter().flatten().map(|c| c.ty).collect();
        let null = |ty: SqlType| resolve::literal(&common::datum::Datum::Null, ty);
        let outputs = columns.map(|columns| {
            columns.into_iter().map(|c| Output {
                name: c.name,
                value: null(c.ty)
                    .collated(c.collation.map_or(Derivation::Default, Derivation::Implicit)),
                origin: c.origin,
            })
        });
        let outputs: Option<Vec<Output>> = outputs.map(Iterator::collect);
        self.parts.borrow_mut().push(BoundPart { rows: rows.clone(), types, statement, is_unread });
        Ok(CteBody::Part { rows, columns: outputs.unwrap_or_default() })
    }

    /// All columns in the form that their types say.
    pub(super) fn in_own_form(&self, relation: Relation) -> Result<Relation> {
        let types: Vec<SqlType> = relation.columns.iter().map(|c| c.value.ty).collect();
        self.cast_columns(relation, &types)
    }

    /// The rows of a part as a relation.
    pub(crate) fn part_relation(&self, rows: &str, columns: &[Output]) -> Result<Relation> {
        let types: Vec<SqlType> = columns.iter().map(|c| c.value.ty).collect();
        let plan = self.given_rows(rows, &types);
        let fields = plan.names();
        let outputs = columns.iter().zip(fields);
        let outputs = outputs.map(|(column, field)| Output {
            value: TypedExpr::new(Expr::Column(field), column.value.ty)
                .collated(column.value.collation),
            ..column.clone()
        });
        self.project(plan, outputs.collect())
    }
}

/// Whether a statement changes or locks rows.
fn has_several_plans(query: &Query) -> bool {
    query.is_dml()
        || !query.locks.is_empty()
        || query.with.iter().flat_map(|with| &with.queries).any(|cte| cte.query.is_dml())
}

/// How often a query may read each of its WITH queries.
struct Reads {
    /// The references to each.
    counts: HashMap<ItemId, usize>,
    /// Those that a subquery in an expression reads, of which a plan may have several copies.
    in_expressions: HashSet<ItemId>,
    /// Those that a correlated query, a recursive term or a NOT MATERIALIZED query reads, which may
    /// run any number of times.
    repeated: HashSet<ItemId>,
    /// Whether the readers may be in different plans.
    spans_plans: bool,
}

impl Reads {
    /// Only a query that `is_nested` can itself be correlated.
    fn of<'t>(whole: &'t Query, is_nested: bool) -> Self {
        let subquery = |tree: &'t Tree| match &tree.kind {
            Kind::Subquery(query) | Kind::Exists(query) | Kind::ArrayQuery(query) => Some(&**query),
            Kind::Comparison(it) => match &it.right {
                Compared::Only(query) | Compared::Any(query) | Compared::All(query) => {
                    Some(&**query)
                }
                Compared::Row(_) => None,
            },
            _ => None,
        };
        let mut counts = HashMap::new();
        for id in ctes_read_by(whole) {
            *counts.entry(id).or_default() += 1;
        }
        let subqueries = Node::Query(whole).expressions().filter_map(subquery);
        let queries = || Node::Query(whole).queries();
        let correlated = queries().skip(usize::from(!is_nested)).filter(|it| is_correlated(it));
        let ctes = queries().filter_map(|query| query.with.as_ref()).flat_map(|it| &it.queries);
        Self {
            counts,
            in_expressions: subqueries.flat_map(ctes_read_by).collect(),
            repeated: correlated
                .chain(ctes.filter_map(repeated_part))
                .flat_map(ctes_read_by)
                .collect(),
            spans_plans: queries().any(has_several_plans),
        }
    }

    /// The references to it, without that of a recursive query to itself.
    fn count(&self, cte: &tree::Cte) -> usize {
        let all = self.counts.get(&cte.item.id).copied().unwrap_or(0);
        all.saturating_sub(usize::from(cte.is_recursive))
    }

    /// Whether one reference may stand for several reads.
    fn may_repeat(&self, cte: &tree::Cte) -> bool {
        self.repeated.contains(&cte.item.id) || self.in_expressions.contains(&cte.item.id)
    }
}

/// The WITH query of each read in a query.
fn ctes_read_by(query: &Query) -> impl Iterator<Item = ItemId> {
    Node::Query(query).sources().filter_map(|source| match source.kind {
        SourceKind::Cte(id) => Some(id),
        _ => None,
    })
}

/// What may run more than once of a WITH query.
fn repeated_part(cte: &tree::Cte) -> Option<&Query> {
    match &cte.query.body {
        _ if cte.is_materialized == Some(false) => Some(&cte.query),
        Body::SetOperations { others, .. } if cte.is_recursive => Some(&others.last()?.right),
        _ => None,
    }
}

/// Whether a query may name the columns of one around it. A merged column of USING counts too.
fn is_correlated(query: &Query) -> bool {
    let own: HashSet<ItemId> = Node::Query(query).sources().map(|it| it.item.id).collect();
    !query.is_dml()
        && Node::Query(query).expressions().any(|tree| match &tree.kind {
            Kind::Column(column) => !own.contains(&column.item),
            Kind::WholeRow(item) => !own.contains(item),
            _ => false,
        })
}
