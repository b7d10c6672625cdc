//! The entry point of kernels: visibility of objects, the functions of `call`, the functions that
//! wait for other nodes, and user-defined ones.

use std::time::Duration;

use catalog::objects::privileges::Members;
use catalog::objects::roles::SIGNAL_BACKEND;
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::Report;
use common::ids::{Oid, WorkerId};
use common::sqlstate::SqlState;
use common::types::Scalar;
use functions::context::{Asking, CatalogLookup, SessionSettings};
use rpc::coordinator_api::{SessionEnd, SessionInfo};
use schema::built_in::{self, pg_type};
use txn::coordinator::{CATALOG_WAIT, Coordinator};
use txn::exported_snapshots;

use crate::context::SystemContext;
use crate::rows::pg_catalog::locks;
use crate::{call, health, hot_spots, rebalancing};

impl CatalogLookup for SystemContext {
    fn is_visible(&self, kind: Scalar, oid: u32) -> Option<bool> {
        let oid = Oid(oid);
        match kind {
            Scalar::Regclass => self.is_relation_visible(oid),
            Scalar::Regtype => match pg_type::by_oid(oid) {
                Some(_) => Some(true),
                None => self.is_user_type_visible(oid),
            },
            Scalar::Regproc => match self.catalog.routine(oid) {
                Some(routine) => Some(self.is_in_search_path(routine.schema)),
                None => built_in::functions::name(oid).map(|_| true),
            },
            _ => None,
        }
    }

    fn call(&self, name: &str, args: &[Datum]) -> Result<Datum, Report> {
        call::call(self, name, args)
    }

    fn live_settings(&self) -> Result<Box<SessionSettings>, Report> {
        self.current_expression_settings().map(Box::new)
    }

    fn ask<'a>(&'a self, name: &'a str, args: &'a [Datum]) -> Asking<'a> {
        Box::pin(self.waiting_call(name, args))
    }
}

impl SystemContext {
    async fn waiting_call(&self, name: &str, args: &[Datum]) -> Result<Datum, Report> {
        let Some((coordinator, session)) = self.coordinator.as_ref().zip(self.locks.as_ref())
        else {
            return Err(Report::unsupported(format!("function {name}()")));
        };
        match (name, args) {
            ("pg_blocking_pids", [Datum::Int4(pid)]) => {
                let blockers = locks::blocking_pids(coordinator, *pid).await;
                Ok(Datum::Array(blockers.into_iter().map(Datum::Int4).collect()))
            }
            ("pg_isolation_test_session_is_blocked", [Datum::Int4(pid), Datum::Array(others)]) => {
                let blockers = locks::blocking_pids(coordinator, *pid).await;
                let blocks =
                    |other: &Datum| matches!(other, Datum::Int4(it) if blockers.contains(it));
                Ok(Datum::Bool(others.iter().any(blocks)))
            }
            ("pg_export_snapshot", []) if let Some(connected) = &self.connected => {
                exported_snapshots::export(coordinator, connected, self.exporter.as_ref())
                    .await
                    .map(Datum::Text)
            }
            ("pg_cancel_backend", [Datum::Int4(pid)]) => {
                self.end_session(coordinator, *pid, SessionEnd::Statement).await
            }
            ("pg_terminate_backend", [Datum::Int4(pid), ..]) => {
                self.end_session(coordinator, *pid, SessionEnd::Connection).await
            }
            ("partita.wait_healthy", [Datum::Interval(limit)]) => {
                let limit = Duration::from_micros(
                    u64::try_from(limit.total_micros().max(0)).unwrap_or(u64::MAX),
                );
                Ok(Datum::Bool(health::wait(coordinator, limit).await))
            }
            ("partita.remove_worker", [Datum::Int8(worker)]) => {
                self.remove_worker(coordinator, *worker).await.map(|()| Datum::Null)
            }
            (
                "partita.backup_call"
                | "partita.release_backup"
                | "pg_stat_reset"
                | "pg_stat_statements_reset",
                _,
            ) => Box::pin(crate::operations::call(self, coordinator, name, args)).await,
            _ if let Some(name) = name.strip_prefix("partita.") => {
                match Box::pin(hot_spots::call(self, coordinator, name, args)).await {
                    Some(answer) => answer,
                    None => Box::pin(rebalancing::call(self, coordinator, name, args)).await,
                }
            }
            _ => session.call(name, args, self.wait).await,
        }
    }

    /// Declares a worker gone for good.
    async fn remove_worker(&self, coordinator: &Coordinator, number: i64) -> Result<(), Report> {
        if !self.catalog.is_superuser(self.settings.role) {
            return Err(Report::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "must be superuser to remove a worker",
            ));
        }
        coordinator.catch_up().await?;
        let worker = u32::try_from(number)
            .ok()
            .map(WorkerId)
            .filter(|id| coordinator.cache.current().worker(*id).is_some());
        let worker = worker.ok_or_else(|| {
            Report::new(SqlState::UNDEFINED_OBJECT, format!("worker {number} does not exist"))
        })?;
        let version = coordinator.catalog.remove_worker(worker).await?;
        coordinator.cache.wait_for(version, CATALOG_WAIT).await.map(drop)
    }

    /// Ends a session's statement, or the session, in the whole cluster.
    async fn end_session(
        &self,
        coordinator: &Coordinator,
        pid: i32,
        end: SessionEnd,
    ) -> Result<Datum, Report> {
        let sessions = coordinator.all_sessions().await;
        let session = sessions.iter().find(|session| session.pid == pid);
        session
            .map_or(Ok(()), |session| may_end(&self.catalog, self.settings.role, session, end))?;
        let found = coordinator.end_any_session(pid, end).await;
        // A statement that ends itself goes no further: it returns no row and commits nothing.
        match end {
            _ if pid != self.settings.backend_pid => Ok(Datum::Bool(found)),
            SessionEnd::Connection => Err(Report::new(
                SqlState::ADMIN_SHUTDOWN,
                "terminating connection due to administrator command",
            )),
            SessionEnd::Statement => Err(Report::new(
                SqlState::QUERY_CANCELED,
                "canceling statement due to user request",
            )),
        }
    }
}

/// 42501 for a session that the current role may not end, nor what it does.
fn may_end(
    state: &CatalogState,
    role: Oid,
    session: &SessionInfo,
    end: SessionEnd,
) -> Result<(), Report> {
    let refused = |message: &str| Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    let is_statement = matches!(end, SessionEnd::Statement);
    let other = state.role(session.role).map(|role| role.oid);
    if other.is_none_or(|other| state.is_superuser(other)) && !state.is_superuser(role) {
        return refused(match is_statement {
            true => "must be a superuser to cancel superuser query",
            false => "must be a superuser to terminate superuser process",
        });
    }
    if other.is_none_or(|other| state.has_privileges_of(role, other))
        || state.has_privileges_of(role, SIGNAL_BACKEND)
    {
        return Ok(());
    }
    refused(match is_statement {
        true => {
            "must be a member of the role whose query is being canceled or member of \
             pg_signal_backend"
        }
        false => {
            "must be a member of the role whose process is being terminated or member of \
             pg_signal_backend"
        }
    })
}
