//! What depends on a type, directly or indirectly: domains, columns, functions. DROP … CASCADE
//! drops them with it.
//!
//! The order is PostgreSQL's: oldest first, each followed by its own dependents, and a table's
//! later columns before its earlier ones.

use std::collections::HashSet;
use std::sync::Arc;

use catalog::objects::operators::{Cast, CastMethod};
use catalog::objects::routines::{Routine, RoutineKind, RoutineType};
use catalog::objects::{Table, View};
use catalog::state::changes::Change;
use common::composites::RowType;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::tasks::stack;
use common::types::SqlType;
use common::user_types::{UserType, UserTypeKind};
use schema::routine_signatures::constructed;

use crate::dependency::column_dependents::{drop_plain_column, views_on};
use crate::dependency::relation_dependents::{drop_view_change, views_reading};
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::describe_relation;
use crate::lookup::type_names::multirange_of;

/// Something that cannot be without a type.
#[derive(Clone)]
enum Object {
    /// A domain, or a type of ranges.
    Type(Arc<UserType>),
    Attribute(Arc<UserType>, usize),
    Column(Arc<Table>, i16),
    /// A table that CREATE TABLE … OF made.
    Table(Arc<Table>),
    Routine(Arc<Routine>),
    /// A view that shows such a column, with its name in messages.
    View(Arc<View>, String),
}

impl Object {
    /// The key by which it is sorted and distinguished from others.
    fn position(&self) -> (Oid, std::cmp::Reverse<usize>) {
        let (oid, part) = match self {
            Self::Type(ty) => (ty.oid, 0),
            Self::Attribute(ty, at) => (ty.oid, at + 1),
            Self::Column(table, attnum) => (table.oid, usize::try_from(*attnum).unwrap_or(0)),
            Self::Table(table) => (table.oid, 0),
            Self::Routine(routine) => (routine.oid, 0),
            Self::View(view, _) => (view.oid, 0),
        };
        (oid, std::cmp::Reverse(part))
    }

    fn schema(&self) -> Oid {
        match self {
            Self::Type(ty) | Self::Attribute(ty, _) => ty.schema,
            Self::Column(table, _) | Self::Table(table) => table.schema,
            Self::Routine(routine) => routine.schema,
            Self::View(view, _) => view.schema,
        }
    }

    fn described(&self) -> String {
        match self {
            Self::Type(ty) => described(ty),
            Self::Attribute(ty, at) => {
                let name = ty
                    .rows()
                    .and_then(|of| of.definition().attributes.get(*at))
                    .map_or("", |attribute| attribute.name.as_str());
                format!("column {name} of composite type {}", ty.value_type().plain_name())
            }
            Self::Column(table, attnum) => {
                format!(
                    "column {} of table {}",
                    table.column(*attnum).map_or("", |column| column.name.as_str()),
                    table.name
                )
            }
            Self::Table(table) => format!("table {}", table.name),
            Self::View(_, name) => name.clone(),
            Self::Routine(routine) => {
                let word = match routine.kind {
                    RoutineKind::Function => "function",
                    RoutineKind::Procedure => "procedure",
                    RoutineKind::Aggregate => "aggregate",
                };
                format!("{word} {}({})", routine.name, routine.input_names().join(","))
            }
        }
    }
}

fn described(ty: &UserType) -> String {
    format!("type {}", ty.value_type().plain_name())
}

/// What hangs on a type.
#[derive(Default)]
pub(crate) struct Dependents {
    /// Each with the name of the type that it is of.
    found: Vec<(Object, String)>,
}

impl DdlContext {
    /// Rows that are stored in other tables keep their form.
    pub(crate) fn refuse_used_rows(&self, table: &Table) -> Result<(), Report> {
        let row = self.state.user_types().of_relation(table.oid);
        let Some((user, column)) = row.and_then(|row| self.first_column_of(row)) else {
            return Ok(());
        };
        let message = format!(
            "cannot alter table \"{}\" because column \"{user}.{column}\" uses its row type",
            table.name
        );
        Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message))
    }

    /// What hangs on a type, but for tables that go anyway.
    pub(crate) fn dependents(&self, ty: &UserType, gone: &[Oid]) -> Dependents {
        let mut out = Dependents::default();
        self.add_dependents(ty, gone, &mut out);
        out
    }

    /// What hangs on any of these types, and is no part of one of them.
    pub(crate) fn dependents_of_all(&self, types: &[Arc<UserType>]) -> Dependents {
        let mut out = Dependents::default();
        types.iter().rev().for_each(|ty| self.add_dependents(ty, &[], &mut out));
        out.found.retain(|(object, _)| match object {
            Object::Type(of) | Object::Attribute(of, _) => types.iter().all(|it| it.oid != of.oid),
            _ => true,
        });
        out
    }

    fn add_dependents(&self, ty: &UserType, gone: &[Oid], out: &mut Dependents) {
        self.add_those_of(ty.array_oid, &format!("{}[]", described(ty)), gone, out);
        if let Some(multirange) = multirange_of(self, ty) {
            self.add_dependents(&multirange, gone, out);
        }
        self.add_those_of(ty.oid, &described(ty), gone, out);
    }

    fn add_those_of(&self, named: Oid, described: &str, gone: &[Oid], out: &mut Dependents) {
        let mut direct = self.direct_dependents(named, gone);
        direct.sort_by_key(Object::position);
        for object in direct {
            if out.found.iter().any(|(known, _)| known.position() == object.position()) {
                continue;
            }
            out.found.push((object.clone(), described.to_owned()));
            match &object {
                Object::Type(ty) => self.add_dependents(ty, gone, out),
                Object::Column(table, attnum) => self.add_views(&object, table, *attnum, gone, out),
                _ => {}
            }
        }
    }

    /// The views on a column, each with those on it.
    fn add_views(
        &self,
        object: &Object,
        table: &Table,
        attnum: i16,
        gone: &[Oid],
        out: &mut Dependents,
    ) {
        for view in views_on(self, table, attnum) {
            let ty = table.column(attnum).map(|column| column.ty);
            let above = views_reading(&self.state, view.oid).into_iter().map(|above| {
                let on = describe_relation(self, above.of);
                // A column of a view is of the type as well.
                let shown =
                    self.state.view(above.of).map(|of| of.columns.clone()).unwrap_or_default();
                let uses = above
                    .view
                    .query
                    .uses
                    .iter()
                    .filter(|used| used.relation == above.of)
                    .flat_map(|used| &used.needed);
                let mut uses = uses
                    .filter_map(|attnum| shown.get(usize::try_from(*attnum).ok()?.checked_sub(1)?));
                let column = uses
                    .find(|(_, shown)| Some(*shown) == ty)
                    .map(|(name, _)| format!("column {name} of "));
                (Arc::clone(&above.view), column.unwrap_or_default() + &on)
            });
            for (view, on) in std::iter::once((Arc::clone(&view), object.described())).chain(above)
            {
                let object = Object::View(Arc::clone(&view), describe_relation(self, view.oid));
                if !gone.contains(&view.oid)
                    && !out.found.iter().any(|(known, _)| known.position() == object.position())
                {
                    out.found.push((object, on));
                }
            }
        }
    }

    /// The column of a table whose values are of a type, or have values of it in them, that
    /// PostgreSQL finds first: the names of both.
    pub(crate) fn first_column_of(&self, ty: &UserType) -> Option<(String, String)> {
        self.first_column_below(ty, &mut HashSet::new())
    }

    /// The same, without the types in `seen`. Many paths may lead to one type, and an earlier
    /// release has accepted views that contain their own rows.
    fn first_column_below(
        &self,
        ty: &UserType,
        seen: &mut HashSet<Oid>,
    ) -> Option<(String, String)> {
        if !seen.insert(ty.oid) {
            return None;
        }
        stack::guarded(|| {
            let columns = [ty.array_oid, ty.oid].into_iter().find_map(|named| {
                let mut direct = self.direct_dependents(named, &[]);
                direct.sort_by_key(|object| (object.position().0, object.position().1.0));
                direct.into_iter().find_map(|object| match object {
                    Object::Column(table, attnum) => {
                        Some((table.name.clone(), table.column(attnum)?.name.clone()))
                    }
                    Object::Type(of) | Object::Attribute(of, _) => {
                        self.first_column_below(&of, seen)
                    }
                    Object::Table(_) | Object::Routine(_) | Object::View(..) => None,
                })
            });
            columns
                .or_else(|| self.first_column_through_views(ty, seen))
                .or_else(|| self.first_column_below(&*multirange_of(self, ty)?, seen))
        })
    }

    /// The first column that stores the rows of a view with a column of a type.
    fn first_column_through_views(
        &self,
        ty: &UserType,
        seen: &mut HashSet<Oid>,
    ) -> Option<(String, String)> {
        [ty.array_oid, ty.oid].into_iter().find_map(|named| {
            self.state
                .views_mentioning(named)
                .filter(|view| view.columns.iter().any(|(_, shown)| shown.oid() == named))
                .find_map(|view| {
                    self.first_column_below(self.state.user_types().of_relation(view.oid)?, seen)
                })
        })
    }

    /// The columns of a domain, and of domains made over it; an error when values of it are in
    /// columns of other types.
    pub(crate) fn columns_of_domain(
        &self,
        ty: &UserType,
    ) -> Result<Vec<(Arc<Table>, i16)>, Report> {
        let refused = |(table, column): (String, String)| {
            let message = format!(
                "cannot alter type \"{}\" because column \"{table}.{column}\" uses it",
                ty.name
            );
            Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        };
        if let Some(found) = self.first_column_through_views(ty, &mut HashSet::new()) {
            return Err(refused(found));
        }
        let mut out = Vec::new();
        for named in [ty.array_oid, ty.oid] {
            for object in self.direct_dependents(named, &[]) {
                match object {
                    Object::Column(table, attnum) if named == ty.oid => out.push((table, attnum)),
                    Object::Column(table, attnum) => {
                        let column = table.column(attnum).map(|column| column.name.clone());
                        return Err(refused((table.name.clone(), column.unwrap_or_default())));
                    }
                    Object::Type(over) if named == ty.oid && over.domain().is_some() => {
                        out.extend(self.columns_of_domain(&over)?)
                    }
                    Object::Type(of) | Object::Attribute(of, _) => {
                        self.first_column_of(&of).map_or(Ok(()), |found| Err(refused(found)))?
                    }
                    Object::Table(_) | Object::Routine(_) | Object::View(..) => {}
                }
            }
        }
        out.sort_by_key(|(table, attnum)| (table.oid, *attnum));
        Ok(out)
    }

    fn direct_dependents(&self, named: Oid, gone: &[Oid]) -> Vec<Object> {
        let is_it = |ty: SqlType| ty.oid() == named;
        let mut out = Vec::new();
        for other in self.state.types_mentioning(named) {
            match &other.kind {
                UserTypeKind::Domain(domain) if is_it(domain.base) => {
                    out.push(Object::Type(Arc::clone(other)))
                }
                UserTypeKind::Composite(of) => {
                    let parts =
                        of.definition().visible().filter(|(_, attribute)| is_it(attribute.ty));
                    out.extend(parts.map(|(at, _)| Object::Attribute(Arc::clone(other), at)));
                }
                UserTypeKind::Range(of) if is_it(of.definition().element) => {
                    out.push(Object::Type(Arc::clone(other)))
                }
                UserTypeKind::Domain(_)
                | UserTypeKind::Enum(_)
                | UserTypeKind::Range(_)
                | UserTypeKind::Multirange(_) => {}
            }
        }
        for table in self.state.tables_mentioning(named).filter(|table| !gone.contains(&table.oid))
        {
            if table.of_type == Some(named) {
                out.push(Object::Table(Arc::clone(table)));
                continue;
            }
            let columns = table.visible_columns().filter(|column| is_it(column.ty));
            out.extend(columns.map(|column| Object::Column(Arc::clone(table), column.attnum)));
        }
        let views = self.state.views_mentioning(named).filter(|view| {
            !gone.contains(&view.oid) && view.query.definition.named().contains(&named)
        });
        out.extend(
            views.map(|view| Object::View(Arc::clone(view), describe_relation(self, view.oid))),
        );
        let names_it = |ty: &RoutineType| matches!(ty, RoutineType::Value(ty) if is_it(*ty));
        for routine in
            self.state.routines_mentioning(named).filter(|routine| constructed(routine).is_none())
        {
            if names_it(&routine.result)
                || routine.arguments.iter().any(|argument| names_it(&argument.ty))
            {
                out.push(Object::Routine(Arc::clone(routine)));
            }
        }
        out
    }
}

impl Dependents {
    pub(crate) fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// What hangs, and on what.
    pub(crate) fn listed(&self) -> impl Iterator<Item = (String, String)> {
        self.found.iter().map(|(object, on)| (object.described(), on.clone()))
    }

    /// Those that are in another schema.
    pub(crate) fn outside(mut self, schema: Oid) -> Self {
        self.found.retain(|(object, _)| object.schema() != schema);
        self
    }

    /// What hangs on what.
    pub(crate) fn lines(&self) -> Vec<String> {
        self.found
            .iter()
            .map(|(object, on)| format!("{} depends on {on}", object.described()))
            .collect()
    }

    /// As notices name them.
    pub(crate) fn names(&self) -> Vec<String> {
        self.found.iter().map(|(object, _)| object.described()).collect()
    }

    /// The changes that drop them.
    pub(crate) fn dropped(&self, context: &DdlContext) -> Result<Vec<Change>, Report> {
        let (mut tables, mut types): (Vec<Table>, Vec<UserType>) = (Vec::new(), Vec::new());
        let (mut first, mut last) = (Vec::new(), Vec::new());
        for (object, _) in &self.found {
            match object {
                Object::Type(ty) => {
                    last.extend(dropped_with(context, ty));
                    last.push(Change::DropType(ty.oid));
                }
                Object::Routine(routine) => first.push(Change::DropRoutine(routine.oid)),
                Object::View(view, _) => first.push(drop_view_change(&context.state, view.oid)),
                Object::Table(table) => last.push(Change::DropTable(table.oid)),
                Object::Column(of, attnum) => {
                    let at =
                        tables.iter().position(|table| table.oid == of.oid).unwrap_or_else(|| {
                            tables.push(Table::clone(of));
                            tables.len() - 1
                        });
                    first.extend(drop_plain_column(&mut tables[at], *attnum, context)?);
                }
                Object::Attribute(of, position) => {
                    let at = types.iter().position(|ty| ty.oid == of.oid).unwrap_or_else(|| {
                        types.push(UserType::clone(of));
                        types.len() - 1
                    });
                    if let Some(rows) = types[at].rows() {
                        let mut definition = rows.definition().clone();
                        definition.attributes[*position].dropped = true;
                        types[at].kind = UserTypeKind::Composite(RowType::intern(definition));
                    }
                }
            }
        }
        let tables = tables.into_iter().map(Change::AlterTable);
        Ok(first
            .into_iter()
            .chain(tables)
            .chain(types.into_iter().map(Change::AlterType))
            .chain(last)
            .collect())
    }
}

/// What goes with a type: with one of ranges that of its multiranges, and the constructors of both.
pub(crate) fn dropped_with(context: &DdlContext, ty: &UserType) -> Vec<Change> {
    let Some(multirange) = multirange_of(context, ty) else { return Vec::new() };

    let constructors = context
        .state
        .routines_mentioning(ty.oid)
        .filter(|routine| constructed(routine) == Some(ty.oid));
    constructors
        .map(|routine| Change::DropRoutine(routine.oid))
        .chain([Change::DropType(multirange.oid)])
        .collect()
}

/// What drops the casts whose types or functions these changes drop.
pub(crate) fn orphaned_casts(context: &DdlContext, changes: &[Change]) -> Vec<Change> {
    let needs = |cast: &Cast, change: &Change| match change {
        Change::DropType(ty) => {
            [cast.from, cast.to].iter().any(|side| [side.oid(), side.element().oid()].contains(ty))
        }
        Change::DropRoutine(function) => cast.method == CastMethod::Function(*function),
        _ => false,
    };
    let casts =
        context.state.casts().filter(|cast| changes.iter().any(|change| needs(cast, change)));
    casts.map(|cast| Change::DropCast(cast.oid)).collect()
}
