//! INSERT.

use std::sync::Arc;

use common::datum::Datum;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::types::SqlType;
use datafusion::logical_expr::Expr;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use sqlparser::ast::{
    Assignment, AssignmentTarget, Expr as Tree, Insert, ObjectName, OnConflictAction, OnInsert, SelectItem, SetExpr, TableObject, Values,
};
use syntax::embedded::{self, Step};
use syntax::ident::ident_name;
use syntax::rewrite::insert::{self, Overriding};

use crate::accesses::AccessKind;
use crate::bound::{BoundInsert, ConflictAction, OnConflict};
use crate::context::Binder;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::relation::{Output, Relation};
use crate::context::scope::{Scope, row_scope};
use crate::dml::returning::given_table;
use crate::error::{BindError, Result};
use crate::expr::call::function_name;
use crate::expr::operators::is_star;
use crate::expr::unnested;
use crate::schema::{ColumnInfo, Generated, RelationInfo, RelationKind};
use crate::view::updatable::{Place, ViewChange, ViewTarget, assigned_twice};

/// How many parts of one column a statement may assign to.
const PARTS_MAX: usize = 200;

impl Binder<'_> {
    pub(crate) fn insert(&self, insert: &Insert, ctes: Option<&Ctes<'_>>) -> Result<BoundInsert> {
        let TableObject::TableName(name) = &insert.table else {
            return Err(BindError::unsupported("INSERT into something that is no table"));
        };
        let (info, view) = self.written(name, ViewChange::Insert)?;
        let shape = view.as_ref().map_or(&info, |view| &view.shape);
        let columns = insert::columns(insert);
        let named = self.insert_columns(shape, columns)?;
        let places = |width| view.as_ref().map_or_else(|| Ok(named.clone()), |view| view.places(&named, width));
        let overriding = Overriding::of(insert)?;
        self.note_inserted(insert, shape, view.as_ref(), &named);
        let types: Vec<SqlType> = info.columns.iter().map(|c| c.ty).collect();
        let written = insert.source.as_deref().map(without_brackets);
        let selected = written.map(selected).transpose()?.flatten();
        let (source, rows) = match selected.as_ref().or(written) {
            None => {
                let row = self.completed(&info, &[], Vec::new(), overriding)?;
                (self.rows_plan(vec![row.clone()], &types)?, Some(vec![row]))
            }
            Some(query) => match query.body.as_ref() {
                SetExpr::Values(values)
                    if query.with.is_none() && query.order_by.is_none() && query.limit_clause.is_none() && query.fetch.is_none() =>
                {
                    let rows = self.insert_values(&info, places, values, columns, overriding, ctes)?;
                    let plain = !rows.iter().flatten().any(crate::context::needs_plan);
                    (self.rows_plan(rows.clone(), &types)?, plain.then_some(rows))
                }
                _ => {
                    self.keeps_open.set(true);
                    let relation = self.query(query, None, ctes)?;
                    self.keeps_open.set(false);
                    let places = places(relation.columns.len())?;
                    (self.insert_query(&info, &places, relation, (query, columns), overriding)?.plan, None)
                }
            },
        };
        let alias = insert.table_alias.as_ref().map(|a| ident_name(&a.alias));
        let shown = alias.unwrap_or_else(|| shape.name.clone());
        let mut scope = row_scope("t", &shown, shape);
        scope.tables[0].row_type = Some(view.as_ref().map_or_else(|| self.row_type(shape), |view| view.row_type));
        let given = if info.is_divided { given_table(&mut scope) } else { Vec::new() };
        let mut on_conflict = self.on_conflict(insert.on.as_ref(), shape, &scope, ctes)?;
        let mut returning = self.returning(insert.returning.as_deref(), &scope, &given, ctes)?;
        let reads = returning.is_some() || on_conflict.is_some();
        let checked = self.beneath(view.as_ref(), || self.checked_insert(&source, &info, reads))?;
        let rows = rows.filter(|_| checked.is_none());
        let source = checked.unwrap_or(source);
        let mut view_checks = Vec::new();
        if let Some(view) = &view {
            on_conflict = on_conflict.map(|conflict| view.conflict(self, conflict)).transpose()?;
            returning = returning.map(|returning| view.returning(returning)).transpose()?;
            view_checks.clone_from(&view.checks);
        }
        if let Some(conflict) = on_conflict {
            on_conflict = Some(self.beneath(view.as_ref(), || self.checked_conflict(conflict, &info))?);
        }
        Ok(BoundInsert {
            target: info.oid,
            source,
            rows: rows.filter(|_| view_checks.is_empty() && info.kind == RelationKind::Table),
            on_conflict,
            returning,
            view_checks,
        })
    }

    /// The columns that an INSERT gives values for.
    fn note_inserted(&self, insert: &Insert, shape: &RelationInfo, view: Option<&ViewTarget>, named: &[Place]) {
        let width = match insert.source.as_ref().map(|query| query.body.as_ref()) {
            None => 0,
            Some(SetExpr::Values(values)) if !values.rows.iter().flat_map(|row| &row.content).any(is_star) => {
                values.rows.first().map_or(0, |row| row.content.len())
            }
            Some(_) => named.len(),
        };
        let places: Vec<usize> = named.iter().take(width).map(|place| place.at).collect();
        self.note_written(shape, view, AccessKind::Insert, &places);
    }

    /// The table that is written to, be it through a view.
    pub(crate) fn written(&self, name: &ObjectName, change: ViewChange) -> Result<(Arc<RelationInfo>, Option<ViewTarget>)> {
        let info = self.relation(name)?;
        match (info.kind, &info.view) {
            // Triggers carry it out: it is written like a table.
            (RelationKind::View, Some(view)) if change.is_instead_of(view.instead) => {
                self.note_write(&info, None, change);
                Ok((info, None))
            }
            (RelationKind::View, Some(view)) => {
                let target = self.view_target(&info, view, change)?;
                self.note_write(&info, Some(&target), change);
                let mut base = Arc::clone(&target.base);
                // The view's own defaults come before the table's.
                for (at, column) in info.columns.iter().enumerate().filter(|(_, column)| column.default.is_some()) {
                    if let Ok(place) = target.place(at, change) {
                        Arc::make_mut(&mut base).columns[place].default.clone_from(&column.default);
                    }
                }
                Ok((base, Some(target)))
            }
            _ => {
                let target = self.target(name)?;
                self.note_write(&target, None, change);
                Ok((target, None))
            }
        }
    }

    /// A table that MERGE writes to.
    pub(crate) fn target(&self, name: &ObjectName) -> Result<Arc<RelationInfo>> {
        let info = self.relation(name)?;
        match info.kind {
            RelationKind::Table => Ok(info),
            RelationKind::MaterializedView => {
                let message = format!("cannot change materialized view \"{}\"", info.name);
                Err(BindError::new(SqlState::WRONG_OBJECT_TYPE, message))
            }
            RelationKind::View => {
                let message = format!("cannot execute MERGE on relation \"{}\"", info.name);
                Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail("This operation is not supported for views.").into())
            }
            RelationKind::Sequence => Err(BindError::new(SqlState::WRONG_OBJECT_TYPE, format!("cannot change sequence \"{}\"", info.name))),
            RelationKind::SystemView => {
                Err(BindError::new(SqlState::WRONG_OBJECT_TYPE, format!("cannot change relation \"{}\"", info.name)))
            }
        }
    }

    /// Places of the named columns, or of all.
    pub(crate) fn insert_columns(&self, info: &RelationInfo, names: &[ObjectName]) -> Result<Vec<Place>> {
        if names.is_empty() {
            return Ok((0..info.columns.len()).map(|at| Place { at, steps: Vec::new(), position: None }).collect());
        }
        let mut places: Vec<Place> = Vec::with_capacity(names.len());
        for name in names {
            let (column, steps) = embedded::assignment_target(name)?;
            let at = self.column_place(info, &column)?;
            let has_elements = steps.iter().any(|step| matches!(step, Step::Elements(_)));
            let is_whole = |other: &Place| other.steps.is_empty() || steps.is_empty();
            let is_same = |other: &Place| !has_elements && (other.steps.starts_with(&steps) || steps.starts_with(&other.steps));
            let is_taken = |other: &Place| other.at == at && (is_whole(other) || is_same(other));
            if places.iter().any(is_taken) {
                let message = format!("column \"{}\" specified more than once", info.columns[at].name);
                let error = BindError::new(SqlState::DUPLICATE_COLUMN, message);
                return Err(self.at_name(&column, error));
            }
            let ident = name.0.first().and_then(|part| part.as_ident());
            places.push(Place { at, steps, position: ident.and_then(|ident| self.position(ident)) });
        }
        Ok(places)
    }

    pub(crate) fn column_place(&self, info: &RelationInfo, name: &ObjectName) -> Result<usize> {
        let [part] = name.0.as_slice() else { return Err(BindError::unsupported("an assignment to a part of a column")) };
        let Some(ident) = part.as_ident() else { return Err(BindError::unsupported(format!("the column name {name}"))) };
        let wanted = ident_name(ident);
        info.columns.iter().position(|c| c.name == wanted).ok_or_else(|| {
            let message = format!("column \"{wanted}\" of relation \"{}\" does not exist", info.name);
            self.error_at(ident, BindError::new(SqlState::UNDEFINED_COLUMN, message))
        })
    }

    /// The default of a column: its expression, or NULL.
    pub(crate) fn default_value(&self, info: &RelationInfo, at: usize) -> Result<Expr> {
        let column = &info.columns[at];
        match &column.default {
            None => Ok(resolve::literal(&Datum::Null, column.ty).expr),
            Some(text) => {
                let tree = syntax::parse::parse_expression(text)?;
                let scope = Scope::default();
                let env = Environment::new(&scope, None, None, "DEFAULT expressions");
                self.in_definition(
                    || Ok(resolve::assignment_cast(&self.cx(), self.expression(&tree, &env)?, column.ty, &column.name)?.expr),
                )
            }
        }
    }

    /// A row of all columns: the given ones cast, defaults in the others. Values beyond those given take their defaults too.
    pub(crate) fn completed(
        &self,
        info: &RelationInfo,
        places: &[Place],
        given: Vec<Option<Given<'_>>>,
        overriding: Option<Overriding>,
    ) -> Result<Vec<Expr>> {
        let mut row: Vec<Option<Expr>> = vec![None; info.columns.len()];
        let scope = Scope::default();
        let env = Environment::new(&scope, None, None, "INSERT");
        for (value, Place { at, steps, position }) in given.into_iter().zip(places) {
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
                    let before = before.unwrap_or_else(|| resolve::literal(&Datum::Null, column.ty));
                    let mut value = || Ok(value.clone());
                    let changed = self.with_part(before, column, steps, &env, &mut value);
                    row[at] = Some(changed.map_err(|error| error.at(*position))?.expr);
                    continue;
                }
                row[at] = Some(self.assigned(value, column, tree)?);
            }
        }
        row.into_iter().enumerate().map(|(at, value)| value.map_or_else(|| self.default_value(info, at), Ok)).collect()
    }

    /// A value as a column takes it.
    fn assigned(&self, value: TypedExpr, column: &ColumnInfo, tree: Option<&Tree>) -> Result<Expr> {
        let is_constant = value.is_unknown();
        match (resolve::assignment_cast(&self.cx(), value, column.ty, &column.name), tree) {
            (Ok(value), Some(tree)) if is_constant => {
                self.check_parts(&value).map_err(|error| self.at_constant(tree, error))?;
                Ok(value.expr)
            }
            (Ok(value), _) => Ok(value.expr),
            (Err(error), Some(tree)) => Err(self.at_beginning(tree, error.into())),
            (Err(error), None) => Err(error.into()),
        }
    }

    fn insert_values(
        &self,
        info: &RelationInfo,
        places: impl Fn(usize) -> Result<Vec<Place>>,
        values: &Values,
        named: &[ObjectName],
        overriding: Option<Overriding>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Vec<Vec<Expr>>> {
        let scope = Scope::default();
        let env = Environment::new(&scope, None, ctes, "VALUES");
        let given = values.rows.iter().map(|row| self.given_row(&row.content, &env)).collect::<Result<Vec<_>>>()?;
        let width = given.first().map_or(0, Vec::len);
        let places = places(width)?;
        let mut rows = Vec::with_capacity(given.len());
        for (row, given) in values.rows.iter().zip(given) {
            if given.len() != width {
                return Err(self.of_other_length(row));
            }
            if let Err(error) = self.check_columns(width, places.len(), named) {
                return Err(row.content.get(places.len()).into_iter().fold(error, |error, tree| self.at_beginning(tree, error)));
            }
            rows.push(self.completed(info, &places, given, overriding)?);
        }
        Ok(rows)
    }

    /// A row of VALUES that is inserted; `None` stands for DEFAULT.
    pub(crate) fn given_row<'t>(&self, row: &'t [Tree], env: &Environment<'_>) -> Result<Vec<Option<Given<'t>>>> {
        let mut given = Vec::with_capacity(row.len());
        for tree in row {
            if is_star(tree) {
                given.extend(self.entries(std::slice::from_ref(tree), env)?.into_iter().map(|value| Some(Given { value, tree: None })));
            } else {
                given.push(if is_default(tree) { None } else { Some(Given { value: self.expression(tree, env)?, tree: Some(tree) }) });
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
        places: &[Place],
        relation: Relation,
        (query, named): (&sqlparser::ast::Query, &[ObjectName]),
        overriding: Option<Overriding>,
    ) -> Result<Relation> {
        self.check_columns(relation.columns.len(), places.len(), named)
            .map_err(|error| self.at_column(&query.body, places.len(), error))?;
        let relation = self.with_open_literals(relation);
        let tree = |at| crate::expr::positions::column_tree(&query.body, at);
        let given = relation.columns.iter().enumerate().map(|(at, c)| Some(Given { value: c.value.clone(), tree: tree(at) })).collect();
        let row = self.completed(info, places, given, overriding)?;
        let outputs = row.into_iter().zip(&info.columns);
        let outputs =
            outputs.map(|(expr, column)| Output { name: column.name.clone(), value: TypedExpr::new(expr, column.ty), origin: None });
        self.project(relation.plan, outputs.collect())
    }

    fn on_conflict(
        &self,
        on: Option<&OnInsert>,
        info: &RelationInfo,
        table: &Scope,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Option<OnConflict>> {
        let conflict = match on {
            None => return Ok(None),
            Some(OnInsert::OnConflict(conflict)) => conflict,
            Some(_) => return Err(BindError::unsupported("ON DUPLICATE KEY UPDATE")),
        };
        let arbiter = conflict.conflict_target.as_ref().map(|target| self.arbiter(info, target, table)).transpose()?;
        if let Some(key) = arbiter.and_then(|oid| info.unique_keys.iter().find(|key| key.oid == oid)) {
            self.note_use(info.oid, AccessKind::Select, key.attnums.iter().copied());
        }
        let action = match &conflict.action {
            OnConflictAction::DoNothing => ConflictAction::Nothing,
            OnConflictAction::DoUpdate(update) => {
                if arbiter.is_none() {
                    return Err(Report::new(
                        SqlState::SYNTAX_ERROR,
                        "ON CONFLICT DO UPDATE requires inference specification or constraint name",
                    )
                    .with_hint("For example, ON CONFLICT (column_name).")
                    .into());
                }
                let mut scope = table.clone();
                scope.append(row_scope("excluded", "excluded", info))?;
                let env = Environment::new(&scope, None, ctes, "ON CONFLICT DO UPDATE");
                let assignments = self.assignments(info, &update.assignments, &env)?;
                self.note_use(info.oid, AccessKind::Update, assignments.iter().map(|(at, _)| info.columns[*at].attnum));
                let filter = update.selection.as_ref().map(|tree| self.condition(tree, &env, "WHERE")).transpose()?;
                self.conflict_update(info, assignments, filter)?
            }
        };
        Ok(Some(OnConflict { arbiter, action }))
    }

    /// DO UPDATE; with a plan where its parts hold subqueries, or calls that do more than compute. That gives the new values, or no row.
    pub(crate) fn conflict_update(
        &self,
        info: &RelationInfo,
        assignments: Vec<(usize, Expr)>,
        filter: Option<Expr>,
    ) -> Result<ConflictAction> {
        if !assignments.iter().map(|(_, value)| value).chain(&filter).any(|part| crate::context::needs_plan(part) || part.is_volatile()) {
            return Ok(ConflictAction::Update { assignments, filter, plan: None });
        }
        let types: Vec<SqlType> = info.columns.iter().map(|c| c.ty).collect();
        let rows = self.written_rows(&[("t", &types), ("excluded", &types)])?;
        let rows = filter.iter().cloned().try_fold(rows, crate::context::relation::filter)?;
        let output =
            |(at, value): &(usize, Expr)| Output { name: String::new(), value: TypedExpr::new(value.clone(), types[*at]), origin: None };
        let plan = self.project(rows, assignments.iter().map(output).collect())?.plan;
        Ok(ConflictAction::Update { assignments, filter, plan: Some(Box::new(plan)) })
    }

    /// SET lists: (place of the column, its new value).
    pub(crate) fn assignments(&self, info: &RelationInfo, list: &[Assignment], env: &Environment<'_>) -> Result<Vec<(usize, Expr)>> {
        let mut assigned = Assigned::default();
        for assignment in list {
            match (&assignment.target, &assignment.value) {
                (AssignmentTarget::ColumnName(name), tree) => self.assign_one(info, name, tree, env, &mut assigned)?,
                (AssignmentTarget::Tuple(names), tree) if crate::expr::operators::has_stars(tree) => {
                    let values = self.row_entries(tree, env)?;
                    if names.len() != values.len() {
                        return Err(BindError::new(SqlState::SYNTAX_ERROR, "number of columns does not match number of values"));
                    }
                    self.assign_values(info, names, values, env, &mut assigned)?;
                }
                (AssignmentTarget::Tuple(names), tree) if crate::expr::operators::row(tree).is_some() => {
                    let trees = crate::expr::operators::row(tree).unwrap_or_default();
                    if names.len() != trees.len() {
                        return Err(BindError::new(SqlState::SYNTAX_ERROR, "number of columns does not match number of values"));
                    }
                    for (name, tree) in names.iter().zip(&trees) {
                        self.assign_one(info, name, tree, env, &mut assigned)?;
                    }
                }
                (AssignmentTarget::Tuple(names), tree) if let Tree::Subquery(query) = unnested(tree) => {
                    let values = self.assigned_subquery(query, names.len(), env)?;
                    self.assign_values(info, names, values, env, &mut assigned)?;
                }
                (AssignmentTarget::Tuple(_), other) => {
                    let message = "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
                    return Err(self.at_beginning(other, BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message)));
                }
            }
        }
        Ok(assigned.values)
    }

    /// Several targets and as many values.
    fn assign_values(
        &self,
        info: &RelationInfo,
        names: &[ObjectName],
        values: Vec<TypedExpr>,
        env: &Environment<'_>,
        assigned: &mut Assigned,
    ) -> Result<()> {
        for (name, value) in names.iter().zip(values) {
            let (name, steps) = embedded::assignment_target(name)?;
            let at = self.column_place(info, &name)?;
            let column = &info.columns[at];
            refuse_generated(column, |name| format!("column \"{name}\" can only be updated to DEFAULT"))?;
            if steps.is_empty() {
                assigned.whole(column, at, resolve::assignment_cast(&self.cx(), value, column.ty, &column.name)?.expr)?;
            } else {
                self.assign_part(column, (at, &steps), value, env, assigned)?;
            }
        }
        Ok(())
    }

    /// One target and its value.
    fn assign_one(
        &self,
        info: &RelationInfo,
        name: &ObjectName,
        tree: &Tree,
        env: &Environment<'_>,
        assigned: &mut Assigned,
    ) -> Result<()> {
        let target = name.0.first().and_then(|part| part.as_ident());
        let (name, steps) = embedded::assignment_target(name)?;
        let at = self.column_place(info, &name)?;
        let column = &info.columns[at];
        if is_default(tree) {
            refuse_default(&steps)?;
            return assigned.whole(column, at, self.default_value(info, at)?);
        }
        refuse_generated(column, |name| format!("column \"{name}\" can only be updated to DEFAULT"))?;
        if !steps.is_empty() {
            return self.assign_part(column, (at, &steps), self.expression(tree, env)?, env, assigned).map_err(|error| {
                match error.report().sqlstate {
                    SqlState::DATATYPE_MISMATCH => target.iter().fold(error, |error, ident| self.error_at(ident, error)),
                    _ => error,
                }
            });
        }
        assigned.whole(column, at, self.assigned(self.expression(tree, env)?, column, Some(tree))?)
    }

    /// `SET a[1] = x`, `SET c.f = x`: the column with one part changed, on top of the parts that were changed before.
    fn assign_part(
        &self,
        column: &ColumnInfo,
        (at, steps): (usize, &[Step]),
        value: TypedExpr,
        env: &Environment<'_>,
        assigned: &mut Assigned,
    ) -> Result<()> {
        let before = assigned.values.iter().position(|(other, _)| *other == at);
        if before.is_some() && !assigned.parts.contains(&at) {
            return Err(assigned_twice(column));
        }
        // Each is written around the one before.
        if assigned.parts.iter().filter(|part| **part == at).count() >= PARTS_MAX {
            return Err(Report::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
                .with_detail(format!("A statement may assign to {PARTS_MAX} parts of one column."))
                .into());
        }
        let whole = match before {
            Some(place) => TypedExpr::new(assigned.values[place].1.clone(), column.ty),
            None => {
                let missing = || BindError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{}\" does not exist", column.name));
                env.scope.tables.first().and_then(|t| t.columns.get(at)).map(|c| c.value.clone()).ok_or_else(missing)?
            }
        };
        let changed = self.with_part(whole, column, steps, env, &mut || Ok(value.clone()));
        let changed = changed?;
        let changed = resolve::assignment_cast(&self.cx(), changed, column.ty, &column.name)?.expr;
        assigned.parts.push(at);
        match before {
            Some(place) => assigned.values[place].1 = changed,
            None => assigned.values.push((at, changed)),
        }
        Ok(())
    }
}

/// Whether the only row of VALUES calls a function that gives several: then it stands for what SELECT makes of it.
fn makes_rows(values: &Values) -> bool {
    let [row] = values.rows.as_slice() else { return false };
    let is_set = |tree: &Tree| match tree {
        Tree::Function(function) => function_name(&function.name).is_ok_and(|name| resolve::is_set_returning(&name)),
        _ => false,
    };
    row.content.iter().any(is_set) && !row.content.iter().any(is_default)
}

/// A query that has nothing but brackets around it.
fn without_brackets(query: &sqlparser::ast::Query) -> &sqlparser::ast::Query {
    let is_bare = query.with.is_none() && query.order_by.is_none() && query.limit_clause.is_none() && query.fetch.is_none();
    match query.body.as_ref() {
        SetExpr::Query(inner) if is_bare && query.locks.is_empty() => without_brackets(inner),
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
        select.projection = values.rows.iter().flat_map(|row| row.content.iter().cloned()).map(SelectItem::UnnamedExpr).collect();
    }
    Ok(Some(sqlparser::ast::Query { body: selected.body, ..query.clone() }))
}

/// What a SET list has assigned so far.
#[derive(Default)]
struct Assigned {
    /// By the places of the columns.
    values: Vec<(usize, Expr)>,
    /// The column of each part that was assigned: other parts may follow.
    parts: Vec<usize>,
}

impl Assigned {
    fn whole(&mut self, column: &ColumnInfo, at: usize, value: Expr) -> Result<()> {
        if self.values.iter().any(|(other, _)| *other == at) {
            return Err(assigned_twice(column));
        }
        self.values.push((at, value));
        Ok(())
    }
}

/// A part of a column has no default.
fn refuse_default(steps: &[Step]) -> Result<()> {
    let what = match steps.last() {
        None => return Ok(()),
        Some(Step::Elements(_)) => "an array element",
        Some(Step::Field(_)) => "a subfield",
    };
    Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot set {what} to DEFAULT")))
}

/// A value for a column, and how it is written if it is an expression.
pub(crate) struct Given<'t> {
    pub(crate) value: TypedExpr,
    pub(crate) tree: Option<&'t Tree>,
}

/// Whether a value that an INSERT gives for the column is taken; `false`: the column's own value comes in its place.
fn overriding_allows(column: &ColumnInfo, overriding: Option<Overriding>) -> Result<bool> {
    match (column.generated, overriding) {
        (Some(Generated::IdentityAlways | Generated::IdentityByDefault), Some(Overriding::User)) => Ok(false),
        (Some(Generated::IdentityAlways), Some(Overriding::System)) => Ok(true),
        _ => {
            let message = |name: &str| format!("cannot insert a non-DEFAULT value into column \"{name}\"");
            refuse_generated(column, message).map_err(|error| match column.generated {
                Some(Generated::IdentityAlways) => SqlError::report(&error).with_hint("Use OVERRIDING SYSTEM VALUE to override.").into(),
                _ => error,
            })?;
            Ok(true)
        }
    }
}

/// 428C9 for a value of a column that makes its own always.
fn refuse_generated(column: &ColumnInfo, message: impl Fn(&str) -> String) -> Result<()> {
    let what = match column.generated {
        None | Some(Generated::IdentityByDefault) => return Ok(()),
        Some(Generated::Stored) => "a generated column",
        Some(Generated::IdentityAlways) => "an identity column defined as GENERATED ALWAYS",
    };
    let report = Report::new(SqlState::GENERATED_ALWAYS, message(&column.name));
    Err(report.with_detail(format!("Column \"{}\" is {what}.", column.name)).into())
}

pub(crate) fn is_default(tree: &Tree) -> bool {
    matches!(unnested(tree), Tree::Identifier(ident) if ident.quote_style.is_none() && ident.value.eq_ignore_ascii_case("default"))
}

pub(crate) fn check_width(values: usize, columns: usize, named: bool) -> Result<()> {
    if values > columns {
        return Err(BindError::new(SqlState::SYNTAX_ERROR, "INSERT has more expressions than target columns"));
    }
    if named && values < columns {
        return Err(BindError::new(SqlState::SYNTAX_ERROR, "INSERT has more target columns than expressions"));
    }
    Ok(())
}
