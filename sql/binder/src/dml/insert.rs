//! INSERT.

use common::datum::Datum;
use common::error::SqlError;
use common::sqlstate::SqlState;
use common::types::SqlType;
use common::user_types::extensions::Extensions;
use datafusion::logical_expr::{Expr, LogicalPlan};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::{
    Body, Call, Expr as Tree, Insert, Kind, Overriding, Query, Select, Step, TargetColumn,
};
use syntax::position::Span;

use crate::accesses::AccessKind;
use crate::bound::{BoundInsert, ConflictAction, FirstRow, RowCheckKind};
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::relation::{Output, Relation};
use crate::context::scope::{Scope, row_scope};
use crate::context::system_columns;
use crate::context::{Binder, needs_plan};
use crate::dml::assignments::{refuse_default, refuse_generated};
use crate::dml::returning::given_columns;
use crate::error::{BindError, Result};
use crate::expr::positions::{at_beginning, at_column, column_tree};
use crate::schema::{ColumnInfo, Generated, RelationInfo, RelationKind};
use crate::view::updatable::{InsertTarget, ViewChange, ViewTarget};

/// The plan of the rows to insert, and the first of them if it can be computed without it.
type InsertSource = (LogicalPlan, Option<FirstRow>);

impl Binder<'_> {
    pub(crate) fn insert(&self, insert: &Insert, ctes: Option<&Ctes<'_>>) -> Result<BoundInsert> {
        let (info, view) = self.written(&insert.target.relation, ViewChange::Insert)?;
        let shape = view.as_ref().map_or(&info, |view| &view.shape);
        let named = self.insert_columns(shape, &insert.columns)?;
        let positions = |width| {
            view.as_ref().map_or_else(|| Ok(named.clone()), |view| view.positions(&named, width))
        };

        self.note_inserted(insert, shape, view.as_ref(), &named);
        let (source, first_row) = self.insert_source(insert, &info, positions, ctes)?;
        let shown = insert.target.alias.as_ref().map_or(&shape.name, |alias| &alias.name);
        let mut scope = row_scope("t", shown, shape);
        scope.tables[0].row_type =
            Some(view.as_ref().map_or_else(|| self.row_type(shape), |view| view.row_type));
        let mut on_conflict = self.on_conflict(insert.on_conflict.as_ref(), shape, &scope, ctes)?;
        let is_upsert = on_conflict.is_some()
            && system_columns::is_returned(system_columns::XMAX, &insert.returning);
        let given = given_columns(&mut scope, info.is_declaratively_partitioned, is_upsert);
        self.stamp_rows(&mut scope, &insert.returning);
        let mut returning = self.returning(&insert.returning, &scope, &given, ctes)?;
        let reads = returning.is_some() || on_conflict.is_some();
        let checked = self.beneath(view.as_ref(), || self.checked_insert(&source, &info, reads))?;
        let first_row = first_row.filter(|_| checked.is_none());
        let source = checked.unwrap_or(source);
        let updates = on_conflict
            .as_ref()
            .is_some_and(|conflict| matches!(conflict.action, ConflictAction::Update { .. }));
        let kinds =
            [RowCheckKind::Inserted].into_iter().chain(updates.then_some(RowCheckKind::Updated));
        let checks = self.row_checks(&info, view.as_ref(), kinds, reads)?;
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
            on_conflict,
            returning,
            checks,
        })
    }

    /// Binds DEFAULT VALUES, the VALUES list or the query of an INSERT.
    fn insert_source(
        &self,
        insert: &Insert,
        info: &RelationInfo,
        positions: impl Fn(usize) -> Result<Vec<InsertTarget>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<InsertSource> {
        let (columns, overriding) = (insert.columns.as_slice(), insert.overriding);
        let types: Vec<SqlType> = info.columns.iter().map(|c| c.ty).collect();
        let written = insert.source.as_deref();
        let selected = written.and_then(selected);
        Ok(match selected.as_ref().or(written) {
            None => {
                let row = self.completed(info, &[], Vec::new(), overriding)?;
                (
                    self.rows_plan(vec![row.clone()], &types)?,
                    Some(FirstRow { values: row, is_only: true }),
                )
            }
            Some(query) => match &query.body {
                Body::Values(values) if query.is_bare() => {
                    let rows =
                        self.insert_values(info, positions, values, columns, overriding, ctes)?;
                    let first = rows.first().filter(|row| !row.iter().any(needs_plan)).cloned();
                    let first = first.map(|values| FirstRow { values, is_only: rows.len() == 1 });
                    (self.inserted_rows(rows, &types)?, first)
                }
                _ => {
                    self.keeps_open.set(true);
                    let relation = self.query(query, None, ctes)?;
                    self.keeps_open.set(false);
                    let positions = positions(relation.columns.len())?;
                    let relation = self.insert_query(
                        info,
                        &positions,
                        relation,
                        (query, columns),
                        overriding,
                    )?;
                    (relation.plan, None)
                }
            },
        })
    }

    /// The columns that an INSERT gives values for.
    fn note_inserted(
        &self,
        insert: &Insert,
        shape: &RelationInfo,
        view: Option<&ViewTarget>,
        named: &[InsertTarget],
    ) {
        let width = match insert.source.as_ref().map(|query| &query.body) {
            None => 0,
            Some(Body::Values(rows)) if !rows.iter().flatten().any(Tree::is_star) => {
                rows.first().map_or(0, Vec::len)
            }
            Some(_) => named.len(),
        };
        let positions: Vec<usize> = named.iter().take(width).map(|position| position.at).collect();
        self.note_written(shape, view, AccessKind::Insert, &positions);
    }

    /// Indexes of the named columns, or of all.
    pub(crate) fn insert_columns(
        &self,
        info: &RelationInfo,
        names: &[TargetColumn],
    ) -> Result<Vec<InsertTarget>> {
        if names.is_empty() {
            return Ok((0..info.columns.len())
                .map(|at| InsertTarget { at, steps: Vec::new(), span: Span::NONE })
                .collect());
        }
        let mut positions: Vec<InsertTarget> = Vec::with_capacity(names.len());
        for TargetColumn { name, steps } in names {
            let at = self.column_index(info, name)?;
            let has_elements = steps.iter().any(|step| !matches!(step, Step::Field(_)));
            let is_whole = |other: &InsertTarget| other.steps.is_empty() || steps.is_empty();
            let is_same = |other: &InsertTarget| {
                !has_elements && (other.steps.starts_with(steps) || steps.starts_with(&other.steps))
            };
            let is_taken =
                |other: &InsertTarget| other.at == at && (is_whole(other) || is_same(other));
            if positions.iter().any(is_taken) {
                let message =
                    format!("column \"{}\" specified more than once", info.columns[at].name);
                return Err(BindError::new(SqlState::DUPLICATE_COLUMN, message).at(name.span));
            }
            positions.push(InsertTarget { at, steps: steps.clone(), span: name.span });
        }
        Ok(positions)
    }

    /// A row of all columns: the given ones cast, defaults in the others. Values beyond those given
    /// take their defaults too.
    pub(crate) fn completed(
        &self,
        info: &RelationInfo,
        positions: &[InsertTarget],
        given: Vec<Option<Given<'_>>>,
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
        given: Vec<Option<Given<'_>>>,
        overriding: Option<Overriding>,
    ) -> Result<Vec<Option<Expr>>> {
        let mut row: Vec<Option<Expr>> = vec![None; info.columns.len()];
        let scope = Scope::default();
        let env = Environment::new(&scope, None, None, "INSERT");
        for (value, InsertTarget { at, steps, span }) in given.into_iter().zip(positions) {
            let at = *at;
            if value.is_none() {
                refuse_default(steps)?;
            }
            if let Some(Given { value, tree }) = value {
                let column = &info.columns[at];
                if !overriding_allows(column, overriding)? {
                    continue;
                }
                if !steps.is_empty() {
                    let before = row[at].take().map(|expr| TypedExpr::new(expr, column.ty));
                    let before =
                        before.unwrap_or_else(|| resolve::literal(&Datum::Null, column.ty));
                    let mut value = || Ok(value.clone());
                    let changed = self.with_part(before, column, steps, &env, &mut value);
                    row[at] = Some(changed.map_err(|error| error.at(*span))?.expr);
                    continue;
                }
                row[at] = Some(self.assigned(value, column, tree)?);
            }
        }
        Ok(row)
    }

    /// A column's default for one of many rows. It is bound once, unless it has names of its own.
    fn shared_default(
        &self,
        info: &RelationInfo,
        at: usize,
        known: &mut Option<Expr>,
    ) -> Result<Expr> {
        if let Some(known) = known {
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
        positions: impl Fn(usize) -> Result<Vec<InsertTarget>>,
        values: &[Vec<Tree>],
        named: &[TargetColumn],
        overriding: Option<Overriding>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Vec<Vec<Expr>>> {
        let scope = Scope::default();
        let env = Environment::new(&scope, None, ctes, "VALUES");
        let mut given = values.iter().map(|row| self.given_row(row, &env));
        let first = given.next().transpose()?.unwrap_or_default();
        let width = first.len();
        let positions = positions(width)?;
        let mut rows = Vec::with_capacity(values.len());
        let mut defaults = vec![None; info.columns.len()];
        for (row, given) in values.iter().zip(std::iter::once(Ok(first)).chain(given)) {
            let given = given?;
            if given.len() != width {
                return Err(self.of_other_length(row));
            }
            if let Err(error) = self.check_columns(width, positions.len(), named) {
                return Err(row
                    .get(positions.len())
                    .into_iter()
                    .fold(error, |error, tree| at_beginning(tree, error)));
            }
            let placed =
                self.given_columns(info, &positions, given, overriding)?.into_iter().enumerate();
            let row = placed.map(|(at, value)| {
                value.map_or_else(|| self.shared_default(info, at, &mut defaults[at]), Ok)
            });
            rows.push(row.collect::<Result<_>>()?);
        }
        Ok(rows)
    }

    /// A row of VALUES that is inserted; `None` stands for DEFAULT.
    pub(crate) fn given_row<'t>(
        &self,
        row: &'t [Tree],
        env: &Environment<'_>,
    ) -> Result<Vec<Option<Given<'t>>>> {
        let mut given = Vec::with_capacity(row.len());
        for tree in row {
            if tree.is_star() {
                given.extend(
                    self.entries(std::slice::from_ref(tree), env)?
                        .into_iter()
                        .map(|value| Some(Given { value, tree: None })),
                );
            } else {
                given.push(if tree.kind == Kind::Default {
                    None
                } else {
                    Some(Given { value: self.expression(tree, env)?, tree: Some(tree) })
                });
            }
        }
        Ok(given)
    }

    /// [`check_width`] for columns that the statement names.
    fn check_columns(&self, values: usize, columns: usize, named: &[TargetColumn]) -> Result<()> {
        check_width(values, columns, !named.is_empty()).map_err(|error| match named.get(values) {
            Some(first) => error.at(first.name.span),
            None => error,
        })
    }

    fn insert_query(
        &self,
        info: &RelationInfo,
        positions: &[InsertTarget],
        relation: Relation,
        (query, named): (&Query, &[TargetColumn]),
        overriding: Option<Overriding>,
    ) -> Result<Relation> {
        self.check_columns(relation.columns.len(), positions.len(), named)
            .map_err(|error| at_column(query, positions.len(), error))?;
        let relation = self.with_open_literals(relation);
        let tree = |at| column_tree(query, at);
        let given = relation
            .columns
            .iter()
            .enumerate()
            .map(|(at, c)| Some(Given { value: c.value.clone(), tree: tree(at) }))
            .collect();
        let row = self.completed(info, positions, given, overriding)?;
        let outputs = row.into_iter().zip(&info.columns);
        let outputs = outputs.map(|(expr, column)| Output {
            name: column.name.clone(),
            value: TypedExpr::new(expr, column.ty),
            origin: None,
        });
        self.project(relation.plan, outputs.collect())
    }
}

/// `VALUES (a, b)` as `SELECT a, b`, if it calls a set-returning function.
fn selected(query: &Query) -> Option<Query> {
    let Body::Values(rows) = &query.body else { return None };
    let [row] = rows.as_slice() else { return None };
    let is_set = |call: &Call| resolve::is_set_returning(call.name.last(), Extensions::ALL);
    let makes_rows = row.iter().filter_map(Tree::as_call).any(is_set)
        && row.iter().all(|tree| tree.kind != Kind::Default);
    makes_rows
        .then(|| Query { body: Body::Select(Box::new(Select::of(row.clone()))), ..query.clone() })
}

/// A value for a column, and how it is written if it is an expression.
pub(crate) struct Given<'t> {
    pub(crate) value: TypedExpr,
    pub(crate) tree: Option<&'t Tree>,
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

pub(crate) fn check_width(values: usize, columns: usize, named: bool) -> Result<()> {
    if values > columns {
        return Err(BindError::new(
            SqlState::SYNTAX_ERROR,
            "INSERT has more expressions than target columns",
        ));
    }
    if named && values < columns {
        return Err(BindError::new(
            SqlState::SYNTAX_ERROR,
            "INSERT has more target columns than expressions",
        ));
    }
    Ok(())
}
