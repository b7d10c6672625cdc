//! INSERT.

use std::sync::Arc;

use binder::schema::{ColumnInfo, Generated, RelationInfo, RelationKind};
use common::datum::Datum;
use common::error::SqlError;
use common::types::SqlType;
use datafusion::logical_expr::Expr;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::keywords::Overriding;
use tree::{Expr as Tree, Insert, InsertedRows, Kind, Query, Span, TargetColumn};

use crate::accesses::AccessKind;
use crate::bound::{BoundInsert, ConflictAction, FirstRow, RowCheckKind};
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::plan::Plan;
use crate::context::relation::Output;
use crate::context::scope::{RuleRows, Scope, row_table};
use crate::context::{Compiler, needs_plan, system_columns};
use crate::dml::assignments::refuse_generated;
use crate::dml::returning::given_columns;
use crate::dml::target::column_index;
use crate::error::{CompileError, Result};
use crate::security::target_uses::TargetUses;
use crate::view::updatable::{InsertTarget, ViewChange, ViewTarget};

/// The plan of the rows to insert, the first of them if it can be computed without it, and
/// [`BoundInsert::copied`].
type InsertSource = (Plan, Option<FirstRow>, Vec<String>);

impl Compiler<'_> {
    pub(crate) fn insert(&self, insert: &Insert, ctes: Option<&Ctes<'_>>) -> Result<BoundInsert> {
        let uses = TargetUses::of_insert(insert);
        let (info, view) = self.used_target(insert.target.relation, ViewChange::Insert, &uses)?;
        let info = with_allowed_defaults(info, view.as_ref(), insert.overriding)?;
        let shape = view.as_ref().map_or(&info, |view| &view.shape);
        let positions = self.insert_columns(shape, view.as_ref(), &insert.columns)?;
        let (source, first_row, copied) = self.insert_source(insert, &info, &positions, ctes)?;
        let mut scope = Scope::from(row_table("t", &insert.target.item, shape));
        let mut on_conflict = self.on_conflict(insert.on_conflict.as_ref(), shape, &scope, ctes)?;
        let is_upsert = on_conflict.is_some()
            && system_columns::is_returned(system_columns::XMAX, &insert.returning);
        let given = given_columns(&mut scope, info.is_declaratively_partitioned, is_upsert);
        self.stamp_rows(&mut scope, &insert.returning);
        let mut returning = self.returning(&insert.returning, &scope, &given, ctes)?;
        let reads = uses.selects();
        if self.has_rules(info.oid, AccessKind::Insert) {
            let rows = RuleRows { plan: source.clone(), outputs: None, without_target: None };
            self.rule_rows.replace(Some(rows));
        }
        let is_written = !self.is_replaced(info.oid, AccessKind::Insert);
        let checked = match is_written {
            true => self.beneath(view.as_ref(), || self.checked_insert(&source, &info, reads))?,
            false => None,
        };
        let first_row = first_row.filter(|_| checked.is_none());
        let source = self.finished(checked.unwrap_or(source));
        let updates = on_conflict
            .as_ref()
            .is_some_and(|conflict| matches!(conflict.action, ConflictAction::Update { .. }));
        let kinds =
            [RowCheckKind::Inserted].into_iter().chain(updates.then_some(RowCheckKind::Updated));
        let kinds = kinds.filter(|_| is_written).map(|kind| (kind, reads));
        let checks = self.row_checks(&info, view.as_ref(), kinds)?;
        if let Some(view) = &view {
            on_conflict = on_conflict.map(|conflict| view.conflict(self, conflict)).transpose()?;
            returning = returning.map(|returning| view.returning(self, returning)).transpose()?;
        }
        if let Some(conflict) = on_conflict {
            on_conflict =
                Some(self.beneath(view.as_ref(), || self.checked_conflict(conflict, &info))?);
        }
        Ok(BoundInsert {
            target: info.oid,
            source,
            first_row: first_row.filter(|_| checks.is_empty() && info.kind == RelationKind::Table),
            copied,
            on_conflict,
            returning,
            checks,
        })
    }

    /// The VALUES list or the query of an INSERT.
    fn insert_source(
        &self,
        insert: &Insert,
        info: &RelationInfo,
        positions: &[InsertTarget],
        ctes: Option<&Ctes<'_>>,
    ) -> Result<InsertSource> {
        let values = match &insert.rows {
            InsertedRows::Values(values) => values,
            InsertedRows::Query(query) => {
                return self.insert_query(info, positions, query, insert.overriding, ctes);
            }
        };
        let lists = self.listed_columns(info, positions, values, insert.overriding)?;
        let needed = if lists.is_empty() { values } else { &values[..1] };
        let mut rows = self.insert_values(info, positions, needed, insert.overriding, ctes)?;
        let first =
            rows.first().filter(|row| positions.is_empty() || !row.iter().any(needs_plan)).cloned();
        let first = first.map(|row| FirstRow { values: row, is_only: values.len() == 1 });
        let types: Vec<SqlType> = info.columns.iter().map(|column| column.ty).collect();
        let plan = if lists.is_empty() {
            self.rows_as_written(rows, &types, positions)
        } else {
            self.rows_of_lists(lists, rows.remove(0), &types)
        };
        Ok((plan?, first, Vec::new()))
    }

    /// Where the values go in the table's row.
    pub(crate) fn insert_columns(
        &self,
        shape: &RelationInfo,
        view: Option<&ViewTarget>,
        columns: &[TargetColumn],
    ) -> Result<Vec<InsertTarget>> {
        let target = |it: &TargetColumn| {
            Ok(InsertTarget {
                at: column_index(shape, it.attnum)?,
                steps: it.steps.clone(),
                span: it.span,
            })
        };
        let named = columns.iter().map(target).collect::<Result<Vec<_>>>()?;
        match view {
            Some(view) => view.positions(&named),
            None => Ok(named),
        }
    }

    /// A row of all columns: the given ones cast, defaults in the others. Values beyond those given
    /// take their defaults too.
    pub(crate) fn completed(
        &self,
        info: &RelationInfo,
        positions: &[InsertTarget],
        given: Vec<Option<Given>>,
        overriding: Option<Overriding>,
    ) -> Result<Vec<Expr>> {
        let row = self.given_columns(info, positions, given, overriding)?.into_iter().enumerate();
        row.map(|(at, value)| value.map_or_else(|| self.default_value(info, at), Ok)).collect()
    }

    /// The same with `None` in place of each default.
    fn given_columns(
        &self,
        info: &RelationInfo,
        positions: &[InsertTarget],
        given: Vec<Option<Given>>,
        overriding: Option<Overriding>,
    ) -> Result<Vec<Option<Expr>>> {
        let mut row: Vec<Option<Expr>> = vec![None; info.columns.len()];
        let scope = Scope::default();
        let env = Environment::new(&scope, None, None, "INSERT");
        for (value, InsertTarget { at, steps, span }) in given.into_iter().zip(positions) {
            let at = *at;

            if let Some(Given { value, span: written }) = value {
                let column = &info.columns[at];
                if !overriding_allows(column, overriding)? {
                    continue;
                }
                if !steps.is_empty() {
                    let before = row[at].take().map(|expr| TypedExpr::new(expr, column.ty));
                    let before =
                        before.unwrap_or_else(|| resolve::literal(&Datum::Null, column.ty));

                    let changed = self.with_part(before, &column.name, steps, &env, value);
                    row[at] = Some(changed.map_err(|error| error.at(*span))?.expr);
                    continue;
                }
                let cast = resolve::assignment_cast(&self.cx(), value, column.ty, &column.name);
                row[at] = Some(cast.map_err(|error| CompileError::from(error).at(written))?.expr);
            }
        }
        Ok(row)
    }

    /// A column's default for one of many rows. It is compiled once, unless it has names of its
    /// own.
    fn shared_default(
        &self,
        info: &RelationInfo,
        at: usize,
        known: &mut Option<Expr>,
    ) -> Result<Expr> {
        if let Some(known) = known {
            common::tasks::interrupt::check();
            return Ok(known.clone());
        }
        let next_id = self.next_id.get();
        let default = self.default_value(info, at)?;
        *known = (self.next_id.get() == next_id).then(|| default.clone());
        Ok(default)
    }

    fn insert_values(
        &self,
        info: &RelationInfo,
        positions: &[InsertTarget],
        values: &[Vec<Tree>],

        overriding: Option<Overriding>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Vec<Vec<Expr>>> {
        let scope = Scope::default();
        let env = Environment::new(&scope, None, ctes, "VALUES");

        let mut rows = Vec::with_capacity(values.len());
        let mut defaults = vec![None; info.columns.len()];
        for row in values {
            let given = self.given_row(row, &env)?;
            let placed =
                self.given_columns(info, positions, given, overriding)?.into_iter().enumerate();
            let row = placed.map(|(at, value)| {
                value.map_or_else(|| self.shared_default(info, at, &mut defaults[at]), Ok)
            });
            rows.push(row.collect::<Result<_>>()?);
        }
        Ok(rows)
    }

    /// The plan of complete rows. In a list of several rows, volatile functions are called in the
    /// order in which they are written, and before those of the defaults.
    fn rows_as_written(
        &self,
        mut rows: Vec<Vec<Expr>>,
        types: &[SqlType],
        positions: &[InsertTarget],
    ) -> Result<Plan> {
        let is_given_volatile =
            |row: &Vec<Expr>| positions.iter().any(|it| row[it.at].is_volatile());
        if rows.len() < 2 || !rows.iter().any(is_given_volatile) {
            return self.rows_plan(rows, types);
        }
        let mut order: Vec<usize> = (0..types.len()).collect();
        order.sort_by_cached_key(|at| {
            positions.iter().position(|it| it.at == *at).unwrap_or(usize::MAX)
        });
        for row in &mut rows {
            *row = order.iter().map(|at| std::mem::take(&mut row[*at])).collect();
        }
        let types: Vec<SqlType> = order.iter().map(|at| types[*at]).collect();
        let mut plan = self.rows_plan(rows, &types)?;
        let mut columns: Vec<_> = order.into_iter().zip(plan.columns).collect();
        columns.sort_by_key(|(at, _)| *at);
        plan.columns = columns.into_iter().map(|(_, column)| column).collect();
        Ok(plan)
    }

    /// A row of VALUES that is inserted; `None` stands for DEFAULT.
    pub(crate) fn given_row(
        &self,
        row: &[Tree],
        env: &Environment<'_>,
    ) -> Result<Vec<Option<Given>>> {
        let given = |tree: &Tree| match tree.kind {
            Kind::Default => Ok(None),
            _ => Ok(Some(Given { value: self.expression(tree, env)?, span: tree.span })),
        };
        row.iter().map(given).collect()
    }

    fn insert_query(
        &self,
        info: &RelationInfo,
        positions: &[InsertTarget],
        query: &Query,
        overriding: Option<Overriding>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<InsertSource> {
        let relation = self.query(query, None, ctes)?;
        let given = relation
            .columns
            .iter()
            .enumerate()
            .map(|(at, c)| Some(Given { value: c.value.clone(), span: query.column_span(at) }))
            .collect();
        let row = self.completed(info, positions, given, overriding)?;
        let outputs = row.into_iter().zip(&info.columns);
        let outputs = outputs.map(|(expr, column)| Output {
            name: column.name.clone(),
            value: TypedExpr::new(expr, column.ty),
            origin: None,
        });
        let copied = relation.columns.iter().zip(positions).filter_map(|(output, target)| {
            let column = &info.columns[target.at];
            (target.steps.is_empty() && self.is_copy(output, column)).then(|| column.name.clone())
        });
        let copied = copied.collect();
        Ok((self.project(relation.plan, outputs.collect())?.plan, None, copied))
    }

    /// Whether a value has passed the checks of a column's domain, because a table has it. A rule's
    /// NEW has not passed them yet.
    fn is_copy(&self, output: &Output, column: &ColumnInfo) -> bool {
        let is_table = |oid| self.relation_of(oid).is_ok_and(|it| it.kind == RelationKind::Table);
        column.ty.alias.is_some()
            && column.generated.is_none()
            && output.value.ty.alias_oid() == column.ty.alias_oid()
            && self.through().is_none()
            && output.origin.is_some_and(|(relation, _)| is_table(relation))
    }
}

/// A value for a column, and where it is written.
pub(crate) struct Given {
    value: TypedExpr,
    span: Span,
}

/// To a generated column, the default of a view is a value that the INSERT gives.
fn with_allowed_defaults(
    mut info: Arc<RelationInfo>,
    view: Option<&ViewTarget>,
    overriding: Option<Overriding>,
) -> Result<Arc<RelationInfo>> {
    for (at, own) in view.iter().flat_map(|view| &view.overridden) {
        if !overriding_allows(&info.columns[*at], overriding)? {
            Arc::make_mut(&mut info).columns[*at].default.clone_from(own);
        }
    }
    Ok(info)
}

/// Whether a value that an INSERT gives for the column is taken; `false`: the column's own value
/// comes in its place.
fn overriding_allows(column: &ColumnInfo, overriding: Option<Overriding>) -> Result<bool> {
    match (column.generated, overriding) {
        (
            Some(Generated::IdentityAlways | Generated::IdentityByDefault),
            Some(Overriding::User),
        ) => Ok(false),
        (Some(Generated::IdentityAlways), Some(Overriding::System)) => Ok(true),
        _ => {
            let message =
                |name: &str| format!("cannot insert a non-DEFAULT value into column \"{name}\"");
            refuse_generated(column, message).map_err(|error| match column.generated {
                Some(Generated::IdentityAlways) => SqlError::report(&error)
                    .with_hint("Use OVERRIDING SYSTEM VALUE to override.")
                    .into(),
                _ => error,
            })?;
            Ok(true)
        }
    }
}
