//! The state of a session before a statement, to which it returns before the statement runs again.
//!
//! All that ROLLBACK TO would undo is undone here too, except that locks may stay. Sequences and
//! the session's own advisory locks belong to no transaction, and keep what an attempt did to them.

use std::sync::Arc;

use common::error::Report;
use schema::isolation::concurrent_change;
use schema::settings::Settings;
use schema::settings::scope::SettingsScope;
use txn::pending_notifications::PendingMark;
use txn::transaction::Mark;
use txn::transaction_block::deferred::DeferredMark;

use super::attempt::runs_code;
use crate::cursors::Cursor;
use crate::prepared::Prepared;
use crate::session::SessionState;

/// See the module. Only what the statement can change is recorded.
pub(super) struct StatementStart {
    writes: Mark,
    schema_changes: usize,
    notices: usize,
    deferred: Option<DeferredMark>,
    of_built_ins: Option<BuiltInEffects>,
    of_code: Option<Box<CodeEffects>>,
}

/// What volatile built-in functions change. The point path calls none.
struct BuiltInEffects {
    notifications: PendingMark,
    settings: usize,
}

/// What only triggers and user-defined functions change.
struct CodeEffects {
    settings: Settings,
    scope: SettingsScope,
    /// The open cursors, each with its [`Cursor::moves`].
    cursors: Vec<(Arc<Cursor>, u64)>,
}

/// What becomes of the locks of an attempt.
#[derive(Clone, Copy)]
pub(super) enum Locks {
    Keep,
    /// They stay, although a worker has refused the attempt.
    KeepRefused,
    Release,
}

impl StatementStart {
    pub(super) fn new(session: &mut SessionState, prepared: &Prepared) -> Self {
        let may_defer = prepared.has_consequences || prepared.bound.calls_routines;
        let nests = runs_code(prepared) || (prepared.has_consequences && prepared.point.is_none());
        Self {
            writes: session.transaction.mark(),
            schema_changes: session.schema_changes.as_ref().map_or(0, |changes| changes.len()),
            notices: session.notices.len(),
            deferred: may_defer.then(|| session.transaction.deferred_mark()),
            of_built_ins: (prepared.point.is_none() || prepared.has_consequences).then(|| {
                BuiltInEffects {
                    notifications: session.notifications.mark(),
                    settings: session.set_by_functions.lock().len(),
                }
            }),
            of_code: (nests && session.settings_scope.is_open()).then(|| {
                Box::new(CodeEffects {
                    settings: session.settings.clone(),
                    scope: session.settings_scope.clone(),
                    cursors: session
                        .cursors
                        .all()
                        .iter()
                        .map(|it| (Arc::clone(it), it.moves()))
                        .collect(),
                })
            }),
        }
    }

    /// Records what another binding of the statement can change. The locks that its attempts have
    /// kept still count as the statement's.
    pub(super) fn renew(&mut self, session: &mut SessionState, prepared: &Prepared) {
        *self = Self { writes: std::mem::take(&mut self.writes), ..Self::new(session, prepared) };
    }

    /// Whether the statement has changed the schema itself.
    pub(super) fn has_changed_schema(&self, session: &SessionState) -> bool {
        session.schema_changes.as_ref().is_some_and(|changes| changes.len() > self.schema_changes)
    }

    /// Whether the transaction may hold locks from before the statement.
    pub(super) fn follows_locks(&self) -> bool {
        self.writes.follows_locks
    }

    /// Undoes what the statement has done. It fails with 40001 if the statement has moved or
    /// closed an earlier cursor, which cannot be undone.
    pub(super) async fn restore(
        &self,
        session: &mut SessionState,
        locks: Locks,
    ) -> Result<(), Report> {
        let mut cursors = self.of_code.iter().flat_map(|before| &before.cursors);
        let is_open = |it: &Arc<Cursor>| {
            session.cursors.get(&it.name).is_some_and(|now| Arc::ptr_eq(it, &now))
        };
        if cursors.any(|(cursor, moves)| cursor.moves() != *moves || !is_open(cursor)) {
            return Err(concurrent_change(false));
        }
        match locks {
            Locks::Keep => session.transaction.undo_writes(&self.writes, false).await?,
            Locks::KeepRefused => session.transaction.undo_writes(&self.writes, true).await?,
            Locks::Release => session.transaction.undo(&self.writes).await?,
        }
        if let Some(changes) = &session.schema_changes {
            changes.back_to(self.schema_changes).await?;
        }
        session.notices.truncate(self.notices);
        if let Some(deferred) = &self.deferred {
            session.transaction.forget_deferred(deferred);
        }
        if let Some(before) = &self.of_built_ins {
            session.notifications.back_to(before.notifications);
            session.set_by_functions.lock().truncate(before.settings);
        }
        if let Some(before) = &self.of_code {
            session.settings = before.settings.clone();
            session.settings_scope = before.scope.clone();
            for cursor in session.cursors.all() {
                if !before.cursors.iter().any(|(known, _)| Arc::ptr_eq(known, &cursor)) {
                    session.cursors.close(&cursor.name);
                }
            }
        }
        Ok(())
    }
}
