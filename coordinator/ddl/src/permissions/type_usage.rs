//! Checks the USAGE privilege on the types that new objects refer to.

use std::collections::BTreeSet;

use catalog::objects::privileges::{ObjectClass, Privileges};
use catalog::objects::routines::{Routine, RoutineType};
use catalog::objects::{Table, View};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::types::SqlType;
use common::user_types::{UserType, UserTypeKind};
use executor::session::SessionState;
use schema::privileges::{allowed, denied};

/// 42501 when one of the changes makes use of a type that the current role may not use.
pub(crate) fn check(
    session: &SessionState,
    state: &CatalogState,
    changes: &[Change],
) -> Result<(), Report> {
    let role = session.role();
    if state.is_superuser(role) {
        return Ok(());
    }
    for change in changes {
        let (before, after) = uses(state, change);
        // The user types that the object was not made of before.
        for oid in after.into_iter().filter(|oid| !before.contains(oid)) {
            let Some((ty, _)) = state.user_types().by_either_oid(oid) else { continue };
            let is_stored = state.user_type(ty.oid).is_some();
            if is_stored
                && allowed(state, role, ObjectClass::Type, ty.oid, Privileges::USAGE).is_empty()
            {
                return Err(denied("type", &ty.name));
            }
        }
    }
    Ok(())
}

/// The types that an object was made of, and those that it is to be made of.
fn uses(state: &CatalogState, change: &Change) -> (BTreeSet<Oid>, BTreeSet<Oid>) {
    match change {
        Change::CreateTable(table) => (BTreeSet::new(), of_table(table)),
        Change::AlterTable(table) => {
            (state.table(table.oid).map(|old| of_table(&old)).unwrap_or_default(), of_table(table))
        }
        Change::CreateType(ty) => (BTreeSet::new(), of_type(ty)),
        Change::AlterType(ty) => {
            (state.user_type(ty.oid).map(|old| of_type(old)).unwrap_or_default(), of_type(ty))
        }
        Change::PutRoutine(routine) => (
            state.routine(routine.oid).map(|old| of_routine(old)).unwrap_or_default(),
            of_routine(routine),
        ),
        Change::PutOperator(operator) => (
            BTreeSet::new(),
            operator.left.iter().chain([&operator.right]).filter_map(of_routine_type).collect(),
        ),
        Change::PutView(view) => {
            (state.view(view.oid).map(|old| of_view(&old)).unwrap_or_default(), of_view(view))
        }
        Change::PutCast(cast) => {
            (BTreeSet::new(), BTreeSet::from([cast.from.oid(), cast.to.oid()]))
        }
        _ => Default::default(),
    }
}

fn of_table(table: &Table) -> BTreeSet<Oid> {
    let columns = table.columns.iter().filter(|column| !column.dropped && !column.hidden);
    columns
        .map(|column| column.domain.unwrap_or_else(|| column.ty.oid()))
        .chain(table.of_type)
        .collect()
}

fn of_view(view: &View) -> BTreeSet<Oid> {
    view.columns.iter().map(|(_, ty)| ty.oid()).collect()
}

fn of_type(ty: &UserType) -> BTreeSet<Oid> {
    match &ty.kind {
        UserTypeKind::Enum(_) | UserTypeKind::Multirange(_) => BTreeSet::new(),
        UserTypeKind::Range(of) => BTreeSet::from([of.definition().element.oid()]),
        UserTypeKind::Domain(domain) => {
            BTreeSet::from([domain.over.unwrap_or_else(|| domain.base.oid())])
        }
        UserTypeKind::Composite(row) => {
            row.definition().attributes.iter().map(|attribute| attribute.ty.oid()).collect()
        }
    }
}

fn of_routine(routine: &Routine) -> BTreeSet<Oid> {
    let arguments = routine
        .arguments
        .iter()
        .filter_map(|argument| argument.domain.or_else(|| of_routine_type(&argument.ty)));
    let state = routine.aggregate.iter().filter_map(|aggregate| of_routine_type(&aggregate.state));
    arguments
        .chain(routine.result_domain.or_else(|| of_routine_type(&routine.result)))
        .chain(state)
        .collect()
}

fn of_routine_type(ty: &RoutineType) -> Option<Oid> {
    if let RoutineType::Value(ty) = ty { Some(SqlType::oid(*ty)) } else { None }
}
