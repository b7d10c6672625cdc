//! The definitions that still call a function or an operator after a statement has dropped it,
//! whether by name or with a schema, a type or another function.

use catalog::definitions::Defined;
use catalog::objects::routines::Routine;
use catalog::objects::{Table, View};
use catalog::state::changes::Change;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use executor::session::SessionState;
use tree::Expr;
use tree::stored::decode;

use crate::change::proposal::propose_now;
use crate::dependency::constant_dependents::described;
use crate::dependency::routine_dependents::{Removals, objects_built_on, users};
use crate::lookup::context::DdlContext;

/// A dropped object whose users are sought.
pub(super) struct LostObject<'a> {
    /// Its name in messages.
    pub(super) name: String,
    /// Its oid, if its users mention that. Otherwise all definitions are searched.
    pub(super) oid: Option<Oid>,
    pub(super) is_used_by: &'a (dyn Fn(&Stored) -> bool + Sync),
}

/// Drops the callers of what `changes` have dropped from the catalog `before`. Fails with 2BP01 if
/// there is one and no CASCADE.
pub(crate) async fn follow(
    session: &mut SessionState,
    before: &DdlContext,
    changes: &[Change],
    cascade: bool,
) -> Result<(), Report> {
    for change in changes {
        let (Change::DropRoutine(oid) | Change::DropOperator(oid)) = *change else { continue };
        let context = DdlContext::of(session);
        if context.state.routine(oid).is_some() || context.state.operator(oid).is_some() {
            continue;
        }
        let is_used_by = &|stored: &Stored| stored.named().contains(&oid);
        let lost = LostObject { name: described(before, oid), oid: Some(oid), is_used_by };
        lost.drop_users(session, &context, cascade).await?;
    }
    Ok(())
}

impl LostObject<'_> {
    /// Drops the definitions that use it. Routines among them may leave callers in turn.
    pub(super) async fn drop_users(
        &self,
        session: &mut SessionState,
        context: &DdlContext,
        cascade: bool,
    ) -> Result<(), Report> {
        let state = &context.state;
        let (tables, views, routines): (Vec<_>, Vec<_>, Vec<_>) = match self.oid {
            Some(oid) => (
                state.tables_mentioning(oid).collect(),
                state.views_mentioning(oid).collect(),
                state.routines_mentioning(oid).collect(),
            ),
            None => (state.tables().collect(), state.views().collect(), state.routines().collect()),
        };
        // The parts of relations come first, because their relations may be dropped too.
        let mut removals = Removals::default();
        for table in tables {
            self.add_table_parts(context, table, cascade, &mut removals)?;
        }
        for view in views {
            self.add_view_parts(context, view, &mut removals);
        }
        removals.add_found(context, users(context, self.oid, self.is_used_by), &self.name, None)?;
        for routine in routines.into_iter().filter(|it| definitions_of(it).any(self.is_used_by)) {
            let name = described(context, routine.oid);
            removals.add(routine.oid, name, &self.name, vec![Change::DropRoutine(routine.oid)]);
        }
        for (oid, name, changes) in self.oid.iter().flat_map(|it| objects_built_on(context, *it)) {
            removals.add(oid, name, &self.name, changes);
        }
        let changes = removals.decided(session, &self.name, cascade)?;
        if changes.is_empty() { Ok(()) } else { propose_now(session, &changes).await }
    }

    /// Adds the parts of a table that [`users`] does not list.
    fn add_table_parts(
        &self,
        context: &DdlContext,
        table: &Table,
        cascade: bool,
        removals: &mut Removals,
    ) -> Result<(), Report> {
        for index in context.state.indexes_of(table).filter(|_| table.materialized.is_some()) {
            if index.definitions().any(self.is_used_by) {
                let name = described(context, index.oid);
                removals.add(index.oid, name, &self.name, vec![Change::DropIndex(index.oid)]);
            }
        }
        let keys = table.partition_key.iter().flat_map(|key| &key.expressions);
        if keys.map(|it| &it.definition).chain(&table.hints.expiry).any(self.is_used_by) {
            let name = described(context, table.oid);
            if cascade {
                let what = format!("DROP … CASCADE to the partition key or row expiry of {name}");
                return Err(Report::unsupported(what));
            }
            removals.add(table.oid, name, &self.name, Vec::new());
        }
        Ok(())
    }

    /// Adds the defaults and triggers of a view.
    fn add_view_parts(&self, context: &DdlContext, view: &View, removals: &mut Removals) {
        let whole = described(context, view.oid);
        let mut kept = view.clone();
        let mut names = Vec::new();
        for (at, default) in view.defaults.iter().enumerate() {
            if default.as_ref().is_some_and(self.is_used_by) {
                kept.defaults[at] = None;
                names.push(format!("default value for column {} of {whole}", view.columns[at].0));
            }
        }
        for trigger in &view.triggers {
            if Some(trigger.function) == self.oid || trigger.condition.iter().any(self.is_used_by) {
                kept.triggers.retain(|it| it.oid != trigger.oid);
                names.push(format!("trigger {} on {whole}", trigger.name));
            }
        }
        for name in names {
            removals.add(view.oid, name, &self.name, vec![Change::PutView(kept.clone())]);
        }
    }
}

/// Returns the defaults of a routine's arguments, and the trees of its body.
pub(super) fn definitions_of(routine: &Routine) -> impl Iterator<Item = &Stored> {
    routine.definitions().chain(&routine.resolved)
}

/// Returns the tree of a definition, unless an earlier format has stored it as text.
pub(super) fn tree_of(stored: &Stored, context: &DdlContext) -> Option<Expr> {
    let Stored::Tree(tree) = stored else { return None };
    Some(decode(tree, &context.settings.types).ok()?.tree)
}
