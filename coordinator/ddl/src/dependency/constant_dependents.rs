//! The definitions that name a dropped object without reading it: a relation in a `regclass`
//! constant, a type in a cast or a `regtype` constant, a collation after COLLATE or in a
//! `regcollation` constant, a schema in a `regnamespace` constant.
//!
//! They are sought once DROP knows everything else that goes. What goes with them may be named by
//! further definitions, so the search is repeated until it finds nothing.

use std::collections::BTreeSet;

use catalog::objects::Table;
use catalog::state::changes::{Change, RoleChange};
use common::composites::row_type_oids;
use common::definitions::Stored;
use common::error::Report;
use common::ids::{FIRST_USER_OID, Oid};
use executor::session::SessionState;
use types::text::quoting::quote_ident;

use crate::dependency::routine_dependents::{Caller, Removals, users};
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{describe_relation, operator_signature, routine_signature};

/// Adds the changes that remove these definitions; 2BP01 if there is one and no CASCADE.
pub(crate) fn drop_naming(
    context: &DdlContext,
    session: &mut SessionState,
    cascade: bool,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    let mut sought = BTreeSet::new();
    loop {
        let gone = gone_objects(context, changes);
        let (mut removals, mut first) = (Removals::default(), None);
        for object in gone.iter().copied().filter(|oid| sought.insert(*oid)) {
            let forms = forms_of(context, object);
            let names_it = |stored: &Stored| names(stored, &forms, context);
            // The catalog does not index the mentions of the first `public` schemas.
            let indexed = |oid: Oid| (oid >= FIRST_USER_OID).then_some(oid);
            let found = forms.iter().flat_map(|oid| users(context, indexed(*oid), &names_it));
            let found: Vec<_> = found
                .filter(|(oid, _, caller)| !gone.contains(oid) && stays(caller, &gone, changes))
                .collect();
            if found.is_empty() {
                continue;
            }
            let on = described(context, object);
            removals.take_tables(changes);
            removals.add_found(context, found, &on, None)?;
            first.get_or_insert(on);
        }
        let Some(what) = first else { return Ok(()) };
        for change in removals.decided(session, &what, cascade)? {
            // A later form of a table replaces the earlier one, from which it was made.
            if let Change::AlterTable(new) = &change {
                changes.retain(|old| !matches!(old, Change::AlterTable(it) if it.oid == new.oid));
            }
            if !changes.contains(&change) {
                changes.insert(0, change);
            }
        }
    }
}

/// The objects that the changes drop, with the parts of tables and views.
fn gone_objects(context: &DdlContext, changes: &[Change]) -> BTreeSet<Oid> {
    let (state, mut gone) = (&context.state, BTreeSet::new());
    for change in changes {
        match change {
            Change::DropTable(oid) | Change::DropView(oid) => {
                gone.insert(*oid);
                gone.extend(state.table_ref(*oid).into_iter().flat_map(|it| it.indexes.clone()));
                gone.extend(state.sequences_of(*oid).map(|sequence| sequence.oid));
                gone.extend(state.rules_of(*oid).into_iter().map(|rule| rule.oid));
                let policies = state.policies_mentioning(*oid);
                gone.extend(policies.filter(|it| it.table == *oid).map(|it| it.oid));
            }
            Change::DropIndex(oid)
            | Change::DropSequence(oid)
            | Change::DropType(oid)
            | Change::DropCollation(oid)
            | Change::DropSchema(oid)
            | Change::DropRule(oid) => gone.extend([*oid]),
            Change::OfRoles(change) => {
                if let RoleChange::DropPolicy(oid) = &**change {
                    gone.insert(*oid);
                }
            }
            _ => {}
        }
    }
    gone
}

/// The oids by which a definition may name an object: its own, its row type's and its arrays'.
fn forms_of(context: &DdlContext, object: Oid) -> Vec<Oid> {
    let state = &context.state;
    let is_relation = state.table_ref(object).is_some() || state.view_ref(object).is_some();
    let rows = is_relation.then(|| <[Oid; 2]>::from(row_type_oids(object)));
    let arrays = state.user_type(object).map(|ty| ty.array_oid);
    [object].into_iter().chain(rows.into_iter().flatten()).chain(arrays).collect()
}

fn names(stored: &Stored, forms: &[Oid], context: &DdlContext) -> bool {
    let has_collation = || {
        context.state.collation(forms[0]).is_some()
            && matches!(stored, Stored::Tree(tree) if tree.objects.contains(&forms[0]))
    };
    stored.classes().iter().chain(&stored.named()).any(|oid| forms.contains(oid)) || has_collation()
}

/// Whether a definition is still there after the changes, if it is a part of a table or a domain.
fn stays(caller: &Caller, gone: &BTreeSet<Oid>, changes: &[Change]) -> bool {
    let is_in = |table: &Table, has_it: &dyn Fn(&Table) -> bool| {
        let altered = changes.iter().rev().find_map(|change| match change {
            Change::AlterTable(new) if new.oid == table.oid => Some(new),
            _ => None,
        });
        !gone.contains(&table.oid) && altered.is_none_or(has_it)
    };
    match caller {
        Caller::Default(table, attnum) | Caller::Column(table, attnum) => {
            is_in(table, &|new: &Table| {
                new.column(*attnum).is_some_and(|it| !it.dropped && it.default.is_some())
            })
        }
        Caller::Check(table, oid) => {
            is_in(table, &|new: &Table| new.checks.iter().any(|it| it.oid == *oid))
        }
        Caller::Trigger(table, oid) => {
            is_in(table, &|new: &Table| new.triggers.iter().any(|it| it.oid == *oid))
        }
        Caller::TypeCheck(ty, _) => !gone.contains(&ty.oid),
        Caller::Index(_)
        | Caller::Policy(_)
        | Caller::Rule(_)
        | Caller::View(_)
        | Caller::Type(_) => true,
    }
}

/// An object as messages name it.
pub(super) fn described(context: &DdlContext, object: Oid) -> String {
    let state = &context.state;
    let ty = state.user_type(object).map(|ty| format!("type {}", ty.value_type().plain_name()));
    let index = || state.index(object).map(|it| format!("index {}", quote_ident(&it.name)));
    let collation = || {
        let collation = context.settings.types.collation_by_oid(object)?;
        Some(format!("collation {}", quote_ident(&collation.definition().name)))
    };
    let schema = || state.schema(object).map(|it| format!("schema {}", quote_ident(&it.name)));
    let routine = || state.routine(object).map(|it| format!("function {}", routine_signature(it)));
    let operator =
        || state.operator(object).map(|it| format!("operator {}", operator_signature(context, it)));
    ty.or_else(index)
        .or_else(collation)
        .or_else(schema)
        .or_else(routine)
        .or_else(operator)
        .unwrap_or_else(|| describe_relation(context, object))
}
