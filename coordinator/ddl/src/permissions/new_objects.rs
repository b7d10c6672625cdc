//! The owner and initial privileges of new objects, including those from ALTER DEFAULT PRIVILEGES.

use catalog::objects::Sequence;
use catalog::objects::privileges::ObjectClass;
use catalog::objects::roles::{BOOTSTRAP, ObjectPrivileges};
use catalog::state::CatalogState;
use catalog::state::changes::{Change, RoleChange};
use common::ids::Oid;
use executor::session::SessionState;

/// The changes with what the new objects among them are born with.
pub(crate) fn with_owners(
    session: &SessionState,
    state: &CatalogState,
    changes: &[Change],
) -> Vec<Change> {
    let role = session.role();
    let has_defaults = state.default_privileges().any(|said| said.role == role);
    let mut all = changes.to_vec();
    if role == BOOTSTRAP && !has_defaults && state.all_privileges().next().is_none() {
        return all;
    }
    // A sequence that is a column's has its table's owner.
    let owner_of = |sequence: &Sequence| {
        sequence
            .owner
            .filter(|owner| state.table(owner.table).is_some())
            .map_or(role, |owner| state.owner(owner.table))
    };
    let is_said = |oid: Oid| {
        changes.iter().any(|change| {
            let Change::OfRoles(change) = change else { return false };
            matches!(&**change, RoleChange::PutPrivileges(put) if put.object == oid)
        })
    };
    // The constructors of a range type belong to nobody in particular.
    let makes_type = changes.iter().any(|change| matches!(change, Change::CreateType(_)));
    for change in
        changes.iter().filter(|change| !(makes_type && matches!(change, Change::PutRoutine(_))))
    {
        let Some((class, oid, schema)) =
            made(change).filter(|(_, oid, _)| !is_known(state, *oid) && !is_said(*oid))
        else {
            continue;
        };
        let owner =
            if let Change::PutSequence(sequence) = change { owner_of(sequence) } else { role };
        let acl = class.and_then(|class| state.acl_of_new(class, owner, schema));
        if owner != BOOTSTRAP || acl.is_some() {
            all.push(
                RoleChange::PutPrivileges(ObjectPrivileges {
                    acl,
                    ..ObjectPrivileges::of_owner(oid, owner)
                })
                .into(),
            );
        }
    }
    all
}

/// What a change makes: its kind, if there are privileges on such, its oid and its schema.
fn made(change: &Change) -> Option<(Option<ObjectClass>, Oid, Oid)> {
    Some(match change {
        Change::CreateTable(table) => (Some(ObjectClass::Table), table.oid, table.schema),
        Change::PutView(view) => (Some(ObjectClass::Table), view.oid, view.schema),
        Change::PutSequence(sequence) => {
            (Some(ObjectClass::Sequence), sequence.oid, sequence.schema)
        }
        Change::PutRoutine(routine) => (Some(ObjectClass::Routine), routine.oid, routine.schema),
        Change::CreateType(ty) => (Some(ObjectClass::Type), ty.oid, ty.schema),
        Change::CreateCollation(collation) => (None, collation.oid, collation.schema),
        Change::PutExtension(extension) => (None, extension.oid, extension.schema),
        Change::PutSearchObject(object) => (None, object.oid, object.schema),
        Change::PutPublication(publication) => (None, publication.oid, Oid(0)),
        Change::PutSubscription(subscription) => (None, subscription.oid, Oid(0)),
        Change::PutOperator(operator) => (None, operator.oid, operator.schema),
        Change::CreateSchema(schema) if schema.owner.is_none() => {
            (Some(ObjectClass::Schema), schema.oid, Oid(0))
        }
        _ => return None,
    })
}

/// Whether an object was there before.
fn is_known(state: &CatalogState, oid: Oid) -> bool {
    state.view(oid).is_some()
        || state.sequence(oid).is_some()
        || state.publication(oid).is_some()
        || state.subscriptions().any(|known| known.oid == oid)
        || state.routine(oid).is_some()
        || state
            .operators()
            .map(|operator| operator.oid)
            .chain(state.extensions().map(|extension| extension.oid))
            .chain(state.search_objects().map(|object| object.oid))
            .any(|known| known == oid)
}
