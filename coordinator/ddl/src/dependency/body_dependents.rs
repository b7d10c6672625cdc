//! The routines whose body, in RETURN or BEGIN ATOMIC form, uses what a statement has dropped or
//! altered. They are sought when the statement has made its changes, so no statement can forget
//! them.
//!
//! The trees of a body are what runs. After a rename its text is rewritten from them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use binder::dependencies::{changed_columns, columns_used};
use catalog::objects::routines::Routine;
use catalog::state::CatalogState;
use catalog::state::changed_objects::{ChangedObject, Fate, changed_objects};
use catalog::state::changes::Change;
use common::composites::{relation_of_row_type, row_type_oids};
use common::definitions::{Stored, StoredTree};
use common::error::Report;
use common::ids::{FIRST_USER_OID, Oid};
use executor::session::SessionState;
use functions::context::SessionSettings;
use schema::schema_view::SchemaView;
use tree::Kind;
use tree::stored::decode;
use types::text::quoting::quote_ident;

use crate::change::proposal::propose_now;
use crate::dependency::constant_dependents::described;
use crate::dependency::routine_dependents::Removals;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{describe_relation, routine_signature};
use crate::routine::callers::without_callers;
use crate::routine::standard_body;

/// Drops the routines that have lost something since `before`, and lets the others follow renames;
/// 2BP01 if one has to go and there is no CASCADE.
pub(crate) async fn follow(
    session: &mut SessionState,
    before: &Arc<SchemaView>,
    cascade: bool,
) -> Result<(), Report> {
    // Each round but the last drops a routine.
    loop {
        let state = session.state();
        let changed = changed_objects(before.state(), &state, None);
        let routines = concerned(&state, &changed);
        if routines.is_empty() {
            return Ok(());
        }
        let (old, new) = (Catalog::of(session, before), Catalog::of(session, &session.view()));
        let (mut removals, mut broken) = (Removals::default(), Vec::new());
        for routine in &routines {
            if let Some(on) = lost(routine, &changed, &old, &new) {
                let name = format!("function {}", routine_signature(routine));
                removals.add(routine.oid, name, &on, Vec::new());
                broken.push((routine.oid, on));
            }
        }
        let Some((_, what)) = broken.first() else {
            let mut changes = Vec::new();
            for routine in &routines {
                let renewed = renewed(routine, &old, &new)?;
                changes.extend(renewed.map(|it| Change::PutRoutine(Box::new(it))));
            }
            return if changes.is_empty() { Ok(()) } else { propose_now(session, &changes).await };
        };
        removals.decided(session, what, cascade)?;
        for (oid, _) in broken {
            let context = DdlContext::of(session);
            let Some(routine) = context.state.routine(oid) else { continue };
            let mut changes = without_callers(session, &context, routine, true)?;
            changes.push(Change::DropRoutine(oid));
            propose_now(session, &changes).await?;
        }
    }
}

/// Frees routines that are about to be dropped from their dependencies, so that the order of the
/// drops does not matter.
pub(crate) async fn release(session: &SessionState, routines: &[Oid]) -> Result<(), Report> {
    let state = session.state();
    let changes: Vec<Change> = routines
        .iter()
        .filter_map(|oid| state.routine(*oid))
        .filter(|it| !it.resolved.is_empty())
        .map(|it| Routine { resolved: Vec::new(), ..Routine::clone(it) })
        .map(|it| Change::PutRoutine(Box::new(it)))
        .collect();
    if changes.is_empty() { Ok(()) } else { propose_now(session, &changes).await }
}

/// The routines with trees that may use one of the changed objects, the oldest first.
fn concerned(state: &CatalogState, changed: &[ChangedObject]) -> Vec<Arc<Routine>> {
    let mut found = BTreeMap::new();
    let mut add = |routine: &Arc<Routine>| {
        if !routine.resolved.is_empty() {
            found.insert(routine.oid, Arc::clone(routine));
        }
    };
    for object in changed.iter().filter(|it| matches!(it.fate, Fate::Altered | Fate::Dropped)) {
        // The catalog does not index the mentions of the first `public` schemas.
        if object.class == "pg_namespace"
            && (object.fate == Fate::Altered || object.oid < FIRST_USER_OID)
        {
            state.routines().for_each(&mut add);
        }
        let (row, rows) = row_type_oids(object.oid);
        for oid in [object.oid, row, rows] {
            state.routines_mentioning(oid).for_each(&mut add);
        }
    }
    found.into_values().collect()
}

/// The catalog before or after the statement.
struct Catalog {
    view: Arc<SchemaView>,
    context: DdlContext,
    /// The same without the session's search path and privileges.
    neutral: DdlContext,
}

impl Catalog {
    fn of(session: &SessionState, view: &Arc<SchemaView>) -> Self {
        let (types, routines) =
            (Arc::clone(view.state().user_types()), Arc::clone(view.routines()));
        let settings = SessionSettings { types, routines, ..session.expression_settings() };
        let context = |settings| DdlContext { state: Arc::clone(view.state()), settings };
        let neutral = context(settings.for_definition());
        Self { view: Arc::clone(view), context: context(settings), neutral }
    }

    /// What the text of a body means.
    fn trees(&self, routine: &Routine) -> Option<Vec<Stored>> {
        [&self.context, &self.neutral]
            .into_iter()
            .find_map(|it| standard_body::trees(routine.oid, &routine.body, &self.view, it))
    }

    /// The trees of a body as SQL that means the same under every search path.
    fn text(&self, routine: &Routine) -> Option<String> {
        standard_body::printed(routine.oid, &routine.resolved, &self.view, &self.neutral.settings)
    }

    /// The columns that a body reads or assigns, as relation and attnum.
    fn columns(&self, routine: &Routine) -> BTreeSet<(Oid, i16)> {
        let (settings, mut all) = (&self.neutral.settings, BTreeSet::new());
        for stored in trees_of(routine) {
            if let Ok(decoded) = decode(stored, &settings.types)
                && let Kind::Subquery(query) = &decoded.tree.kind
            {
                all.extend(columns_used(query, settings));
                all.extend(changed_columns(query, Oid(0)));
            }
        }
        all
    }

    /// Whether the types and fields that a body uses are all there.
    fn has_types_of(&self, routine: &Routine) -> bool {
        let types = &self.neutral.settings.types;
        trees_of(routine).all(|stored| decode(stored, types).is_ok_and(|it| it.defect.is_none()))
    }
}

fn trees_of(routine: &Routine) -> impl Iterator<Item = &StoredTree> {
    routine.resolved.iter().filter_map(|stored| match stored {
        Stored::Tree(tree) => Some(&**tree),
        Stored::Text(_) => None,
    })
}

/// Something that a body uses and the statement has dropped, as messages name it.
fn lost(
    routine: &Routine,
    changed: &[ChangedObject],
    old: &Catalog,
    new: &Catalog,
) -> Option<String> {
    let objects = trees_of(routine).flat_map(|tree| &tree.objects);
    let objects: BTreeSet<Oid> =
        objects.map(|oid| relation_of_row_type(*oid).unwrap_or(*oid)).collect();
    let (context, columns) = (&old.context, old.columns(routine));
    let mut dropped = changed.iter().filter(|it| it.fate == Fate::Dropped);
    let found = dropped.find_map(|&ChangedObject { oid, attnum, .. }| {
        if attnum == 0 {
            return objects.contains(&oid).then(|| described(context, oid));
        }
        let column = context.state.table_ref(oid)?.column(attnum)?;
        columns.contains(&(oid, attnum)).then(|| {
            format!("column {} of {}", quote_ident(&column.name), describe_relation(context, oid))
        })
    });
    found.or_else(|| {
        let altered =
            changed.iter().find(|it| it.fate == Fate::Altered && objects.contains(&it.oid))?;
        (old.has_types_of(routine) && !new.has_types_of(routine))
            .then(|| format!("a field of {}", described(context, altered.oid)))
    })
}

/// A routine as it has to be after objects that it uses were altered; `None` if it stays as it is.
fn renewed(routine: &Routine, old: &Catalog, new: &Catalog) -> Result<Option<Routine>, Report> {
    // What it uses may have gone with a session.
    let Some(before) = old.text(routine) else { return Ok(None) };
    let refused = || {
        let name = routine_signature(routine);
        Report::unsupported(format!("this change of what the body of function {name} uses"))
    };
    let type_in = |catalog: &Catalog, (table, attnum): (Oid, i16)| {
        Some(catalog.context.state.table_ref(table)?.column(attnum)?.ty)
    };
    if old.columns(routine).into_iter().any(|it| type_in(old, it) != type_in(new, it)) {
        return retyped(routine, before, old, new).map(Some).ok_or_else(refused);
    }
    let body = new.text(routine).ok_or_else(refused)?;
    if body == before {
        return Ok(None);
    }
    // A dump must be able to restore it.
    standard_body::trees(routine.oid, &body, &new.view, &new.neutral).ok_or_else(refused)?;
    Ok(Some(Routine { body, ..routine.clone() }))
}

/// A routine whose body is bound for the new types of its columns. The written text has no casts
/// for the old types, so it is preferred to the `printed` one while it means the same.
fn retyped(routine: &Routine, printed: String, old: &Catalog, new: &Catalog) -> Option<Routine> {
    let bound_in =
        |catalog: &Catalog| Some(Routine { resolved: catalog.trees(routine)?, ..routine.clone() });
    if bound_in(old).and_then(|it| old.text(&it)).as_ref() == Some(&printed)
        && let Some(written) = bound_in(new).filter(|it| new.columns(it) == old.columns(routine))
    {
        return Some(written);
    }
    let resolved = standard_body::trees(routine.oid, &printed, &new.view, &new.neutral)?;
    Some(Routine { body: printed, resolved, ..routine.clone() })
}
