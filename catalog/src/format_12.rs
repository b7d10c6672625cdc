//! The changes that nodes of earlier formats would misread, or drop without a word.

use common::error::Report;
use common::types::{Scalar, SqlType};

use crate::objects::privileges::{Acl, Privileges};
use crate::objects::roles::MAINTAIN;
use crate::objects::routines::RoutineType;
use crate::objects::{Index, Table};
use crate::state::CatalogState;
use crate::state::changes::{Change, RoleChange};

/// The first version of the protocol whose nodes write format 12.
pub const FIRST_PROTOCOL: u32 = 14;

/// 55000 for such a change while the cluster has such a node.
pub fn require_support(state: &CatalogState, changes: &[Change]) -> Result<(), Report> {
    let feature = changes.iter().find_map(feature);
    feature.map_or(Ok(()), |feature| state.require_protocol(FIRST_PROTOCOL, feature))
}

fn feature(change: &Change) -> Option<&'static str> {
    let of_types = |types: &mut dyn Iterator<Item = SqlType>| {
        types.map(|ty| ty.scalar).find(|scalar| *scalar == Scalar::Xml).map(|_| "the type xml")
    };
    match change {
        Change::PutRule(_) => Some("a rule"),
        Change::PutEventTrigger(_) => Some("an event trigger"),
        Change::CreateTable(table) | Change::AlterTable(table) => {
            of_table(table).or_else(|| of_types(&mut table.columns.iter().map(|it| it.ty)))
        }
        Change::CreateIndex(index) => of_index(index),
        Change::PutView(view) => of_types(&mut view.columns.iter().map(|(_, ty)| *ty)),
        Change::CreateType(ty) | Change::AlterType(ty) => {
            let fields = ty.rows().into_iter().flat_map(|rows| &rows.definition().attributes);
            of_types(&mut fields.map(|it| it.ty).chain(ty.domain().map(|domain| domain.base)))
        }
        Change::PutRoutine(routine) => {
            let all = routine.arguments.iter().map(|it| &it.ty).chain([&routine.result]);
            of_types(&mut all.filter_map(|ty| match ty {
                RoutineType::Value(ty) => Some(*ty),
                RoutineType::Pseudo(_) => None,
            }))
        }
        Change::OfRoles(change) => of_roles(change),
        _ => None,
    }
}

fn of_table(table: &Table) -> Option<&'static str> {
    let (checks, keys) = (&table.checks, &table.foreign_keys);
    let features = [
        (table.columns.iter().any(|it| it.is_virtual), "a virtual generated column"),
        (table.columns.iter().any(|it| it.not_null_name.is_some()), "a named NOT NULL constraint"),
        (checks.iter().any(|it| it.is_not_null), "a named NOT NULL constraint"),
        (checks.iter().any(|it| it.not_enforced), "NOT ENFORCED"),
        (keys.iter().any(|it| it.not_enforced), "NOT ENFORCED"),
        (table.uniques.iter().any(|it| it.temporal.is_some()), "WITHOUT OVERLAPS"),
    ];
    features.into_iter().find(|(is_used, _)| *is_used).map(|(_, name)| name)
}

fn of_index(index: &Index) -> Option<&'static str> {
    let has_parameters = index.columns.iter().any(|column| !column.class_parameters.is_empty());
    has_parameters.then_some("a parameter of an operator class")
}

fn of_roles(change: &RoleChange) -> Option<&'static str> {
    let maintains = |acl: &Acl| acl.0.iter().any(|item| item.privileges.has(Privileges::MAINTAIN));
    match change {
        RoleChange::Put(role) if role.oid == MAINTAIN => Some("the role pg_maintain"),
        RoleChange::Put(role)
            if role.members.iter().any(|it| it.inherit.is_some() || it.no_set) =>
        {
            Some("an option of a membership")
        }
        RoleChange::PutPrivileges(it) if it.acl.iter().any(maintains) => {
            Some("the privilege MAINTAIN")
        }
        RoleChange::PutDefaults(it) if maintains(&it.acl) => Some("the privilege MAINTAIN"),
        _ => None,
    }
}
