//! Chooses how a query reads each incremental view: its stored rows, those with a correction, or
//! its defining query.

use std::sync::Arc;
use std::time::Duration;

use binder::incremental::{corrections, stored};
use common::composites::{RowDefinition, RowType};
use common::datum::Datum;
use common::error::Report;
use common::ids::{Oid, Timestamp};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use compiler::bound::BoundStatement;
use executor::prepared::Prepared;
use executor::session::SessionState;
use futures::future::BoxFuture;
use syntax::variables::{NamedValue, Names, Preference};
use txn::snapshots::Snapshot;

pub use crate::correction::Scoped;
use crate::correction::Sum;
use crate::programs::{Program, Programs};
use crate::rows::Correction;
use crate::sources::{Found, Tail};
use crate::store::Access;
use crate::touched::Fetch;

/// The notes that a reader goes through, and the memory of its changes and of its correction.
const BYTES_MAX: usize = 8 << 20;
/// How long it waits for an undecided transaction, which may be a prepared one.
const WAIT_MAX: Duration = Duration::from_millis(200);
const PAUSE: Duration = Duration::from_millis(1);

/// The names of [`binder::incremental`], beside those that the statement has.
#[derive(Debug)]
struct Chosen {
    rows: Vec<(String, RowType)>,
    own: Option<Arc<dyn Names>>,
}

impl Names for Chosen {
    fn find(&self, parts: &[String]) -> Result<Option<NamedValue>, Report> {
        self.own.as_ref().map_or(Ok(None), |own| own.find(parts))
    }

    fn rows(&self, name: &str) -> Option<RowType> {
        let chosen = self.rows.iter().find(|(known, _)| known == name).map(|(_, row)| *row);
        chosen.or_else(|| self.own.as_ref()?.rows(name))
    }

    fn preference(&self) -> Preference {
        self.own.as_ref().map_or(Preference::Column, |own| own.preference())
    }

    fn has_parameters(&self) -> bool {
        self.own.as_ref().is_some_and(|own| own.has_parameters())
    }
}

/// Whether [`choose`] has a choice. The others need to see what happens while they run.
pub fn applies(prepared: &Prepared) -> bool {
    let is_query = |statement: &BoundStatement| matches!(statement, BoundStatement::Query { .. });
    let bound = &prepared.bound;
    !prepared.incremental_views.is_empty()
        && prepared.denied.is_none()
        && !bound.calls_routines
        && bound.locking.is_empty()
        && match &bound.statement {
            BoundStatement::Explain { statement, .. } => is_query(statement),
            statement => is_query(statement),
        }
}

/// The statement to run in `session`, which must be in a block.
pub fn choose<'a>(
    programs: &'a Programs,
    session: &'a mut Scoped<'_>,
    prepared: &'a Arc<Prepared>,
    parameters: &'a [Datum],
) -> BoxFuture<'a, Result<Arc<Prepared>, Report>> {
    Box::pin(async move {
        // A serializable transaction must note the rows that a view is made of.
        if session.schema_changes.is_some() || session.transaction.reads().is_some() {
            return Ok(Arc::clone(prepared));
        }
        let snapshot = match session.transaction.snapshot() {
            Some(kept) => Arc::clone(kept),
            None => {
                session.coordinator.snapshots.keep(session.coordinator.statement_timestamp().await?)
            }
        };
        session.read_at(Arc::clone(&snapshot));
        let mut chosen = Vec::new();
        for view in &prepared.incremental_views {
            let Some(program) = programs.of(prepared.view.state(), *view) else { continue };
            match correction(session, &program, &snapshot, (prepared, parameters)).await {
                Ok(Some(correction)) => {
                    chosen.push((*view, give(session, prepared, *view, correction)?))
                }
                Ok(None) => {}
                Err(error) if error.sqlstate == SqlState::QUERY_CANCELED => return Err(error),
                Err(error) => tracing::debug!(%error, "a view is read by its defining query"),
            }
        }
        if chosen.is_empty() {
            return Ok(Arc::clone(prepared));
        }
        Ok(Arc::new(variant(session, prepared, &chosen)?))
    })
}

/// The statement over the stored rows of some views, each with or without a correction.
fn variant(
    session: &SessionState,
    prepared: &Prepared,
    chosen: &[(Oid, bool)],
) -> Result<Prepared, Report> {
    let key = chosen.iter().flat_map(|(view, is_corrected)| {
        view.0.to_be_bytes().into_iter().chain([u8::from(*is_corrected)])
    });
    prepared.variant(session, &key.collect::<Vec<_>>(), || names(prepared, chosen))
}

fn column_types(prepared: &Prepared, view: Oid) -> Vec<SqlType> {
    let view = prepared.view.state().table(view);
    view.iter().flat_map(|view| view.visible_columns()).map(|column| column.ty).collect()
}

fn names(prepared: &Prepared, chosen: &[(Oid, bool)]) -> Arc<dyn Names> {
    let row = |columns: Vec<(String, SqlType)>| RowType::intern(RowDefinition::anonymous(columns));
    let mut rows = Vec::new();
    for (view, is_corrected) in chosen.iter().copied() {
        let types = column_types(prepared, view).into_iter().enumerate();
        let columns = row(types.map(|(at, ty)| (format!("c{at}"), ty)).collect());
        rows.push((stored(view), columns));
        if is_corrected {
            let [added, removed] = corrections(view);
            rows.extend([
                (added, columns),
                (removed, row(vec![("key".to_owned(), Scalar::Bytea.into())])),
            ]);
        }
    }
    Arc::new(Chosen { rows, own: prepared.statement.names.clone() })
}

/// Gives the session the rows of a correction. `false` if there are none.
fn give(
    session: &mut Scoped<'_>,
    prepared: &Prepared,
    view: Oid,
    correction: Correction,
) -> Result<bool, Report> {
    if correction.added.is_empty() && correction.removed.is_empty() {
        return Ok(false);
    }
    let target = session.target_table(&prepared.view, view)?;
    let target = target.ok_or_else(|| Report::internal("a view has no table"))?;
    let key = |(row, id)| Ok(vec![Datum::Bytea(target.key(&target.stored(row, Some(id)))?)]);
    let keys = correction.removed.into_iter().map(key).collect::<Result<Vec<_>, Report>>()?;
    let rows: Vec<_> = correction.added.into_iter().map(|(row, _)| row).collect();
    let [added, removed] = corrections(view);
    session.give(&added, &column_types(prepared, view), &rows)?;
    session.give(&removed, &[Scalar::Bytea.into()], &keys)?;
    Ok(true)
}

/// What the stored rows lack for a statement at a snapshot; `None` if the defining query must run.
async fn correction(
    session: &mut SessionState,
    program: &Program,
    snapshot: &Arc<Snapshot>,
    (prepared, parameters): (&Prepared, &[Datum]),
) -> Result<Option<Correction>, Report> {
    let (sources, coordinator) = (&program.sources, Arc::clone(&session.coordinator));
    let has_written = session.transaction.has_work()
        && sources.storages.iter().any(|storage| session.transaction.has_written(*storage));
    let Some(store) = program.store.as_ref().filter(|_| !has_written) else { return Ok(None) };
    let Some((progress, _)) = Access::of(session).progress(store).await? else { return Ok(None) };
    let is_valid =
        || progress.is_valid(&coordinator.cache.current(), sources.view.oid, sources.fingerprint);
    if !is_valid() {
        return Ok(None);
    }
    if progress.watermark
        >= session.settings.index_freshness(session.last_commit).least(snapshot.at())
    {
        return Ok(Some(Correction::default()));
    }
    let plan = program.plan(session)?;
    if prepared.incremental_views.len() == 1 {
        let stored = variant(session, prepared, &[(sources.view.oid, false)])?;
        let values = plan.of_sources(stored.required_values(session, parameters)?);
        let interval = (progress.watermark, snapshot.at());
        match is_touched(session, program, interval, &values, is_valid).await? {
            Some(true) => {}
            untouched => return Ok(untouched.map(|_| Correction::default())),
        }
    }
    let mut tail = Tail::begin(&coordinator, sources, progress.watermark, snapshot.at()).await?;
    if !read_all(session, &mut tail, snapshot.at()).await? || !is_valid() {
        return Ok(None);
    }
    if tail.bytes() == 0 {
        return Ok(Some(Correction::default()));
    }
    let mut sum = Sum::new(sources, plan);
    if !Box::pin(sum.add_changes((session, snapshot), &tail.changes, BYTES_MAX)).await? {
        return Ok(None);
    }
    Box::pin(sum.correction(session, store, false)).await.map(Some)
}

/// Whether the changes in an interval may concern the rows of the view that have these values of
/// its sources. `None` if they cannot be read.
async fn is_touched(
    session: &SessionState,
    program: &Program,
    (watermark, at): (Timestamp, Timestamp),
    values: &[((usize, usize), Datum)],
    is_valid: impl Fn() -> bool,
) -> Result<Option<bool>, Report> {
    if values.is_empty() {
        return Ok(Some(true));
    }
    let concerns = |source: usize, row: &[Datum]| {
        values.iter().all(|((own, column), value)| *own != source || row[*column] == *value)
    };
    let known = program.touched.lock().free_until(watermark, concerns);
    let Some(after) = known.filter(|known| *known < at) else { return Ok(Some(known.is_none())) };
    let mut tail = Tail::begin(&session.coordinator, &program.sources, after, at).await?;
    // Another reader's interval may have only one of two changes that cancel.
    tail.cancels = false;
    if !read_all(session, &mut tail, at).await? || !is_valid() {
        return Ok(None);
    }
    let fetch = Fetch::of((after, at), &tail.changes)?;
    let is_touched = fetch.has(concerns);
    program.touched.lock().add(fetch);
    Ok(Some(is_touched))
}

/// Whether it has come to the timestamp within the limits.
async fn read_all(
    session: &SessionState,
    tail: &mut Tail<'_>,
    at: Timestamp,
) -> Result<bool, Report> {
    let mut waits_since = None;
    while tail.scanned.max(tail.bytes()) <= BYTES_MAX {
        match tail.step().await? {
            Found::Change | Found::Boundary => {}
            Found::End if tail.reached() >= at => return Ok(true),
            Found::End
                if waits_since.get_or_insert_with(tokio::time::Instant::now).elapsed()
                    < WAIT_MAX =>
            {
                tokio::time::sleep(PAUSE).await;
                tail.resume(&session.coordinator, at).await?;
            }
            Found::End | Found::Gap => break,
        }
    }
    Ok(false)
}
