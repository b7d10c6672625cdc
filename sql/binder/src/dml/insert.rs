//! INSERT.

use crate::context::system_columns;
use common::datum::Datum;
use common::error::SqlError;
use common::sqlstate::SqlState;
use common::types::SqlType;
use common::user_types::extensions::Extensions;
use datafusion::logical_expr::{Expr, LogicalPlan};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use sqlparser::ast::{Expr as Tree, Insert, ObjectName, SelectItem, SetExpr, TableObject, Values};
use syntax::embedded::{self, Step};
use syntax::ident::ident_name;
use syntax::rewrite::insert::{self, Overriding};

use crate::accesses::AccessKind;
use crate::bound::{BoundInsert, ConflictAction, RowCheckKind};
use crate::context::Binder;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::relation::{Output, Relation};
use crate::context::scope::{Scope, row_scope};
use crate::dml::assignments::{is_default, refuse_default, refuse_generated};
use crate::dml::returning::given_columns;
use crate::error::{BindError, Result};
use crate::expr::operators::is_star;
use crate::schema::{ColumnInfo, Generated, RelationInfo, RelationKind};
use crate::view::updatable::{InsertTarget, ViewChange, ViewTarget};

/// The plan of the rows to insert, and the rows themselves if they can be computed without it.
type InsertSource = (LogicalPlan, Option<Vec<Vec<Expr>>>);

impl Binder<'_> {
    pub(crate) fn insert(&self, insert: &Insert, ctes: Option<&Ctes<'_>>) -> Result<BoundInsert> {
        let TableObject::TableName(name) = &insert.table else {
            return Err(BindError::unsupported("INSERT into something that is no table"));
        };
        let (info, view) = self.written(name, ViewChange::Insert)?;
        let shape = view.as_ref().map_or(&info, |view| &view.shape);
        let columns = insert::columns(insert);
        let named = self.insert_columns(shape, columns)?;
        let positions = |width| {
            view.as_ref().map_or_else(|| Ok(named.clone()), |view| view.positions(&named, width))
        };
        let overriding = Overriding::of(insert)?;
        self.note_inserted(insert, shape, view.as_ref(), &named);
        let (source, rows) = self.insert_source(insert, &info, positions, overriding, ctes)?;
        let alias = insert.table_alias.as_ref().map(|a| ident_name(&a.alias));
        let shown = alias.unwrap_or_else(|| shape.name.clone());
        let mut scope = row_scope("t", &shown, shape);
        scope.tables[0].row_type =
            Some(view.as_ref().map_or_else(|| self.row_type(shape), |view| view.row_type));
        let mut on_conflict = self.on_conflict(insert.on.as_ref(), shape, &scope, ctes)?;
        let is_upsert = on_conflict.is_some()
            && system_columns::is_returned(system_columns::XMAX, insert.returning.as_deref());
        let given = given_columns(&mut scope, info.is_declaratively_partitioned, is_upsert);
        self.stamp_rows(&mut scope, insert.returning.as_deref());
        let mut returning = self.returning(insert.returning.as_deref(), &scope, &given, ctes)?;
        let reads = returning.is_some() || on_conflict.is_some();
        let checked = self.beneath(view.as_ref(), || self.checked_insert(&source, &info, reads))?;
        let rows = rows.filter(|_| checked.is_none());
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
            rows: rows.filter(|_| checks.is_empty() && info.kind == RelationKind::Table),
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
        overriding: Option<Overriding>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<InsertSource> {
        let columns = insert::columns(insert);
        let types: Vec<SqlType> = info.columns.iter().map(|c| c.ty).collect();
        let written = insert.source.as_deref().map(without_parentheses);
        let selected = written.map(selected).transpose()?.flatten();
        Ok(match selected.as_ref().or(written) {
            None => {
                let row = self.completed(info, &[], Vec::new(), overriding)?;
                (self.rows_plan(vec![row.clone()], &types)?, Some(vec![row]))
            }
            Some(query) => match query.body.as_ref() {
                SetExpr::Values(values)
                    if query.with.is_none()
                        && query.order_by.is_none()
                        && query.limit_clause.is_none()
                        && query.fetch.is_none() =>
                {
                    let rows =
                        self.insert_values(info, positions, values, columns, overriding, ctes)?;
                    let plain = !rows.iter().flatten().any(crate::context::needs_plan);
                    (self.rows_plan(rows.clone(), &types)?, plain.then_some(rows))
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
        let width = match insert.source.as_ref().map(|query| query.body.as_ref()) {
            None => 0,
            Some(SetExpr::Values(values))
                if !values.rows.iter().flat_map(|row| &row.content).any(is_star) =>
            {
                values.rows.first().map_or(0, |row| row.content.len())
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
        names: &[ObjectName],
    ) -> Result<Vec<InsertTarget>> {
        if names.is_empty() {
            return Ok((0..info.columns.len())
                .map(|at| InsertTarget { at, steps: Vec::new(), position: None })
                .collect());
        }
        let mut positions: Vec<InsertTarget> = Vec::with_capacity(names.len());
        for name in names {
            let (column, steps) = embedded::assignment_target(name)?;
            let at = self.column_index(info, &column)?;
            let has_elements = steps.iter().any(|step| matches!(step, Step::Elements(_)));
            let is_whole = |other: &InsertTarget| other.steps.is_empty() || steps.is_empty();
            let is_same = |other: &InsertTarget| {
                !has_elements
                    && (other.steps.starts_with(&steps) || steps.starts_with(&other.steps))
            };
            let is_taken =
                |other: &InsertTarget| other.at == at && (is_whole(other) || is_same(other));
            if positions.iter().any(is_taken) {
                let message =
                    format!("column \"{}\" specified more than once", info.columns[at].name);
                let error = BindError::new(SqlState::DUPLICATE_COLUMN, message);
                return Err(self.at_name(&column, error));
            }
            let ident = name.0.first().and_then(|part| part.as_ident());
            positions.push(InsertTarget {
                at,
                steps,
                position: ident.and_then(|ident| self.position(ident)),
            });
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
        for (value, InsertTarget { at, steps, position }) in given.into_iter().zip(positions) {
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
                    row[at] = Some(changed.map_err(|error| error.at(*position))?.expr);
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
        values: &Values,
        named: &[ObjectName],
        overriding: Option<Overriding>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Vec<Vec<Expr>>> {
        let scope = Scope::default();
        let env = Environment::new(&scope, None, ctes, "VALUES");
        let given = values
            .rows
            .iter()
            .map(|row| self.given_row(&row.content, &env))
            .collect::<Result<Vec<_>>>()?;
        let width = given.first().map_or(0, Vec::len);
        let positions = positions(width)?;
        let mut rows = Vec::with_capacity(given.len());
        let mut defaults = vec![None; info.columns.len()];
        for (row, given) in values.rows.iter().zip(given) {
            if given.len() != width {
                return Err(self.of_other_length(row));
            }
            if let Err(error) = self.check_columns(width, positions.len(), named) {
                return Err(row
                    .content
                    .get(positions.len())
                    .into_iter()
                    .fold(error, |error, tree| self.at_beginning(tree, error)));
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
            if is_star(tree) {
                given.extend(
                    self.entries(std::slice::from_ref(tree), env)?
                        .into_iter()
                        .map(|value| Some(Given { value, tree: None })),
                );
            } else {
                given.push(if is_default(tree) {
                    None
                } else {
                    Some(Given { value: self.expression(tree, env)?, tree: Some(tree) })
                });
            }
        }
        Ok(given)
    }

    /// [`check_width`] for columns that the statement names.
    fn check_columns(&self, values: usize, columns: usize, named: &[ObjectName]) -> Result<()> {
        check_width(values, columns, !named.is_empty()).map_err(|error| match named.get(values) {
            Some(first) => self.at_name(first, error),
            None => error,
        })
    }

    fn insert_query(
        &self,
        info: &RelationInfo,
        positions: &[InsertTarget],
        relation: Relation,
        (query, named): (&sqlparser::ast::Query, &[ObjectName]),
        overriding: Option<Overriding>,
    ) -> Result<Relation> {
        self.check_columns(relation.columns.len(), positions.len(), named)
            .map_err(|error| self.at_column(&query.body, positions.len(), error))?;
        let relation = self.with_open_literals(relation);
        let tree = |at| crate::expr::positions::column_tree(&query.body, at);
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

/// Whether the only row of VALUES calls a function that gives several: then it stands for what
/// SELECT makes of it.
fn makes_rows(values: &Values) -> bool {
    let [row] = values.rows.as_slice() else { return false };
    let is_set = |tree: &Tree| match tree {
        Tree::Function(function) => syntax::ident::name_parts(&function.name).is_ok_and(|parts| {
            parts.last().is_some_and(|name| resolve::is_set_returning(name, Extensions::ALL))
        }),
        _ => false,
    };
    row.content.iter().any(is_set) && !row.content.iter().any(is_default)
}

/// The query inside any enclosing parentheses.
fn without_parentheses(query: &sqlparser::ast::Query) -> &sqlparser::ast::Query {
    let is_bare = query.with.is_none()
        && query.order_by.is_none()
        && query.limit_clause.is_none()
        && query.fetch.is_none();
    match query.body.as_ref() {
        SetExpr::Query(inner) if is_bare && query.locks.is_empty() => without_parentheses(inner),
        _ => query,
    }
}

/// `VALUES (a, b)` as `SELECT a, b`, where it gives several rows.
fn selected(query: &sqlparser::ast::Query) -> Result<Option<sqlparser::ast::Query>> {
    let SetExpr::Values(values) = query.body.as_ref() else { return Ok(None) };
    if !makes_rows(values) {
        return Ok(None);
    }
    let mut selected = syntax::parse::parse_query("SELECT 1")?;
    if let SetExpr::Select(select) = selected.body.as_mut() {
        select.projection = values
            .rows
            .iter()
            .flat_map(|row| row.content.iter().cloned())
            .map(SelectItem::UnnamedExpr)
            .collect();
    }
    Ok(Some(sqlparser::ast::Query { body: selected.body, ..query.clone() }))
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
