//! The row types of relations, and what becomes of tables, indexes and types when a type gets a new definition.

use std::sync::{Arc, LazyLock};

use common::composites::{Attribute, RowDefinition, RowType, row_type_oids};
use common::ids::Oid;
use common::ranges::{RangeKind, RangeType};
use common::type_aliases::TypeAlias;
use common::types::{Scalar, SqlType};
use common::user_types::{RelationType, UserType, UserTypeKind};
use types::quoting::quote_ident as quote;

use crate::error::CatalogError;
use crate::objects::{IndexScope, Table, View};
use crate::routines::RoutineType;
use crate::state::Contents;

/// The row types of all tables and views: schema, name and oid of each.
pub(crate) fn all(contents: &Contents) -> Vec<(String, String, Oid, RelationType)> {
    let mut out = Vec::with_capacity(contents.tables.len() + contents.views.len());
    for table in contents.tables.values() {
        let Some(schema) = contents.schemas.get(&table.schema) else { continue };
        let (table, name) = (Arc::clone(table), schema.name.clone());
        out.push((schema.name.clone(), table.name.clone(), table.oid, {
            let make: Box<dyn FnOnce() -> Arc<UserType> + Send> = Box::new(move || Arc::new(table_type(&table, &name)));
            LazyLock::new(make)
        }));
    }
    for view in contents.views.values() {
        let Some(schema) = contents.schemas.get(&view.schema) else { continue };
        let (view, name) = (Arc::clone(view), schema.name.clone());
        out.push((schema.name.clone(), view.name.clone(), view.oid, {
            let make: Box<dyn FnOnce() -> Arc<UserType> + Send> = Box::new(move || Arc::new(view_type(&view, &name)));
            LazyLock::new(make)
        }));
    }
    out
}

/// The row type of a table.
pub(crate) fn of_table(contents: &Contents, table: &Table) -> Option<UserType> {
    contents.schemas.get(&table.schema).map(|schema| table_type(table, &schema.name))
}

fn table_type(table: &Table, schema: &str) -> UserType {
    let attribute = |column: &crate::objects::Column| Attribute {
        name: column.name.clone(),
        ty: column.ty,
        domain: column.domain,
        dropped: column.dropped || column.hidden,
        collation: column.collation,
    };
    row_type(table.oid, (table.schema, schema), &table.name, table.columns.iter().map(attribute).collect())
}

fn view_type(view: &View, schema: &str) -> UserType {
    let attribute =
        |(name, ty): &(String, SqlType)| Attribute { name: name.clone(), ty: *ty, domain: None, dropped: false, collation: None };
    row_type(view.oid, (view.schema, schema), &view.name, view.columns.iter().map(attribute).collect())
}

fn row_type(relation: Oid, (schema, schema_name): (Oid, &str), name: &str, attributes: Vec<Attribute>) -> UserType {
    let (oid, array_oid) = row_type_oids(relation);
    let quoted = quote(name);
    let display_name = if schema_name == "public" { quoted } else { format!("{}.{quoted}", quote(schema_name)) };
    let ty = RowType::intern(RowDefinition { oid, array_oid, name: name.to_owned(), display_name, attributes });
    UserType { oid, array_oid, schema, name: name.to_owned(), kind: UserTypeKind::Composite(ty) }
}

/// A new definition that everything of a type takes on.
#[derive(Clone, Copy)]
enum Renewed {
    Scalar(Scalar),
    Alias(TypeAlias),
    Ranges(RangeKind),
}

impl Renewed {
    fn is_of(self, ty: SqlType) -> bool {
        match self {
            _ if self.is_of_inner_arrays(ty) => true,
            Self::Ranges(new) => ty.scalar.range_kind() == Some(new),
            Self::Scalar(new) => ty.scalar == new,
            Self::Alias(new) => ty.alias == Some(new),
        }
    }

    fn is_of_inner_arrays(self, ty: SqlType) -> bool {
        matches!(ty.scalar, Scalar::Array(_)) && self.is_of(ty.element())
    }

    fn give(self, ty: &mut SqlType) {
        match self {
            _ if !self.is_of(*ty) => {}
            _ if self.is_of_inner_arrays(*ty) => {
                let mut element = ty.element();
                self.give(&mut element);
                ty.scalar = SqlType::array_of(element).scalar;
            }
            Self::Ranges(new) => {
                ty.scalar = if matches!(ty.scalar, Scalar::Range(_)) { Scalar::Range(new) } else { Scalar::Multirange(new) }
            }
            Self::Scalar(new) => ty.scalar = new,
            Self::Alias(new) => ty.alias = Some(new),
        }
    }
}

/// Gives everything of a type its new definition; types that hold it get new definitions with that. That would not end for one that holds itself.
pub(crate) fn take_on(next: &mut Contents, changed: &UserType) -> Result<(), CatalogError> {
    if holds(changed.value_type().scalar, changed.oid) {
        return Err(CatalogError::MemberOfItself(changed.name.clone()));
    }
    let mut waiting = match &changed.kind {
        UserTypeKind::Enum(of) => vec![Renewed::Scalar(Scalar::Enum(*of))],
        UserTypeKind::Composite(of) => vec![Renewed::Scalar(Scalar::Row(*of))],
        UserTypeKind::Range(of) | UserTypeKind::Multirange(of) => vec![Renewed::Ranges(RangeKind::Made(*of))],
        UserTypeKind::Domain(domain) => domain.alias.map(Renewed::Alias).into_iter().collect(),
    };
    while let Some(new) = waiting.pop() {
        renew_types(next, new, &mut waiting);
        renew_tables(next, new, &mut waiting);
        renew_indexes(next, new);
        renew_routines(next, new);
    }
    Ok(())
}

/// Whether values of a type have those of another in them.
fn holds(ty: Scalar, part: Oid) -> bool {
    let is_or_holds = |ty: SqlType| ty.scalar.oid() == part && ty.scalar.is_row() || holds(ty.scalar, part);
    match ty {
        Scalar::Row(of) => of.definition().visible().any(|(_, attribute)| is_or_holds(attribute.ty)),
        Scalar::Range(kind) | Scalar::Multirange(kind) => is_or_holds(kind.element()),
        Scalar::Array(of) => is_or_holds(of.definition().base),
        _ => false,
    }
}

fn renew_types(next: &mut Contents, new: Renewed, waiting: &mut Vec<Renewed>) {
    for ty in next.types.values_mut() {
        match &ty.kind {
            UserTypeKind::Domain(domain) if new.is_of(domain.base) => {
                if let UserTypeKind::Domain(domain) = &mut Arc::make_mut(ty).kind {
                    new.give(&mut domain.base);
                }
            }
            UserTypeKind::Composite(of) if of.definition().visible().any(|(_, a)| new.is_of(a.ty)) => {
                let mut definition = of.definition().clone();
                definition.attributes.iter_mut().for_each(|attribute| new.give(&mut attribute.ty));
                let renewed = RowType::intern(definition);
                Arc::make_mut(ty).kind = UserTypeKind::Composite(renewed);
                waiting.push(Renewed::Scalar(Scalar::Row(renewed)));
            }
            UserTypeKind::Range(of) if new.is_of(of.definition().element) => {
                let mut definition = of.definition().clone();
                new.give(&mut definition.element);
                waiting.push(Renewed::Ranges(RangeKind::Made(RangeType::intern(definition))));
            }
            UserTypeKind::Range(_) | UserTypeKind::Multirange(_) if new.is_of(ty.value_type()) => {
                if let (UserTypeKind::Range(of) | UserTypeKind::Multirange(of), Renewed::Ranges(RangeKind::Made(new))) =
                    (&mut Arc::make_mut(ty).kind, new)
                {
                    *of = new;
                }
            }
            _ => {}
        }
    }
}

fn renew_tables(next: &mut Contents, new: Renewed, waiting: &mut Vec<Renewed>) {
    let mut changed = Vec::new();
    for table in next.tables.values_mut() {
        if table.columns.iter().any(|c| !c.dropped && new.is_of(c.ty)) {
            let table = Arc::make_mut(table);
            table.columns.iter_mut().for_each(|column| new.give(&mut column.ty));
            table.partitioning.key.columns.iter_mut().for_each(|column| new.give(&mut column.ty));
            changed.push(table.oid);
        }
    }
    for oid in changed {
        let ty = next.tables.get(&oid).and_then(|table| of_table(next, table)).and_then(|ty| ty.rows());
        waiting.extend(ty.map(|ty| Renewed::Scalar(Scalar::Row(ty))));
    }
}

fn renew_indexes(next: &mut Contents, new: Renewed) {
    for index in next.indexes.values_mut() {
        if !index.key.columns.iter().any(|c| new.is_of(c.ty)) {
            continue;
        }
        let index = Arc::make_mut(index);
        index.key.columns.iter_mut().for_each(|column| new.give(&mut column.ty));
        if let IndexScope::Global { partitioning, .. } = &mut index.scope {
            partitioning.key.columns.iter_mut().for_each(|column| new.give(&mut column.ty));
        }
    }
}

fn renew_routines(next: &mut Contents, new: Renewed) {
    let is_of = |ty: &RoutineType| matches!(ty, RoutineType::Value(ty) if new.is_of(*ty));
    for routine in next.routines.values_mut() {
        if !is_of(&routine.result) && !routine.arguments.iter().any(|argument| is_of(&argument.ty)) {
            continue;
        }
        let routine = Arc::make_mut(routine);
        for ty in routine.arguments.iter_mut().map(|argument| &mut argument.ty).chain([&mut routine.result]) {
            if let RoutineType::Value(ty) = ty {
                new.give(ty);
            }
        }
    }
}
