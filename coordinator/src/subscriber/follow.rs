//! Applies the publisher's transactions, as many in one local transaction as have arrived.
//!
//! Their changes are written by their net effect. If that fails, the same transactions are applied
//! again one by one and change by change, which either succeeds or names the change at fault.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::Table;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::{CatalogVersion, Oid};
use common::sqlstate::SqlState;
use publisher::pgoutput::{Change, Message, Relation, Value};
use publisher::{Event, Lsn, Publisher, Stream, confirmed_position};
use syntax::ast::RelationName;
use syntax::statement::Statement;
use syntax::table::Truncate;
use tokio::time::Instant;
use types::text::quoting::quote_ident;

use super::local::Local;
use super::pending::Pending;
use super::target::Target;
use super::{Job, is_of_connection};
use crate::own_session::is_transient;

/// Pending changes are written at this size, also within a transaction of the publisher.
const PENDING_BYTES_MAX: usize = 16 << 20;
/// What a value is counted as, besides its text.
const VALUE_BYTES: usize = 64;
/// A local transaction waits this long for a further one of the publisher.
const LINGER: Duration = Duration::from_millis(2);
/// It takes no further one at these ages: if none has arrived, and in any case.
const OPEN_TIME: Duration = Duration::from_millis(20);
const OPEN_TIME_MAX: Duration = Duration::from_millis(250);
/// How often the position is stored while only other tables change.
const IDLE_PAUSE: Duration = Duration::from_millis(500);

/// The local table of a published one.
struct Mapping {
    target: Target,
    pending: Pending,
    /// Its copy has the transactions before this.
    copied: Lsn,
}

struct Follower<'a> {
    job: &'a Job,
    local: &'a mut Local,
    stream: Stream,
    copied: HashMap<Oid, Lsn>,
    relations: HashMap<u32, Relation>,
    /// As of `schema`; `None` for a table that is not subscribed.
    mappings: BTreeMap<u32, Option<Mapping>>,
    schema: CatalogVersion,
    /// The relations of which a changed row was missing. Their net effect would fail again.
    lacking: HashSet<u32>,
    pending_bytes: usize,
    /// The last changed relation of those that are streamed on. No other of them has pending rows.
    last_streamed: Option<u32>,
    /// The position that is committed, and that of the whole transactions in the open one.
    stored: Lsn,
    reached: Lsn,
    has_stored_error: bool,
    /// The publisher's last transaction: where its commit begins, and, once it has ended, its time.
    last: Lsn,
    is_within: bool,
    committed: Option<i64>,
    is_open: bool,
    /// When the local transaction began, or else when the last one ended.
    since: Instant,
    one_by_one_until: Lsn,
}

/// Returns only errors. If applying the changes one by one may avoid or explain that,
/// `one_by_one_until` is raised.
pub(super) async fn follow(
    job: &Job,
    publisher: &Publisher,
    local: &mut Local,
    copied: HashMap<Oid, Lsn>,
    one_by_one_until: &mut Lsn,
) -> Result<(), Report> {
    let subscription = &job.subscription;
    let slot = subscription.slot.as_deref().unwrap_or_default();
    let (stored, has_stored_error) = start(job, publisher, local, slot).await?;
    let mut follower = Follower {
        stream: publisher.stream(slot, &subscription.publications, stored).await?,
        schema: local.state().schema_version(),
        relations: HashMap::new(),
        mappings: BTreeMap::new(),
        lacking: HashSet::new(),
        pending_bytes: 0,
        last_streamed: None,
        reached: stored,
        last: Lsn::default(),
        is_within: false,
        committed: None,
        is_open: false,
        since: Instant::now(),
        one_by_one_until: *one_by_one_until,
        job,
        local,
        copied,
        stored,
        has_stored_error,
    };
    let done = follower.run().await;
    if done.as_ref().is_err_and(|error| !is_transient(error) && !is_of_connection(error)) {
        *one_by_one_until = follower.last.max(*one_by_one_until);
    }
    drop(follower);
    done?;
    // It has reached `stop_at`.
    std::future::pending().await
}

/// The position to go on from, and whether an error is stored.
async fn start(
    job: &Job,
    publisher: &Publisher,
    local: &mut Local,
    slot: &str,
) -> Result<(Lsn, bool), Report> {
    // In this order, because another node confirms a position after it has stored it.
    let confirmed = confirmed_position(&publisher.session().await?, slot).await?;
    let (positions, has_error) = local.positions().await?;
    let stored = positions.get(&0).copied().unwrap_or_default();
    if confirmed <= stored {
        return Ok((stored, has_error));
    }
    let is_accepted = job.subscription.skip == Some(confirmed.0);
    if stored != Lsn::default() && !is_accepted {
        let message = format!(
            "replication slot \"{slot}\" no longer has the changes from {stored} to {confirmed}"
        );
        let skip = format!(
            "ALTER SUBSCRIPTION {} SKIP (lsn = '{confirmed}')",
            quote_ident(&job.subscription.name)
        );
        return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint(format!("Copy the tables again, or do without those changes: {skip}")));
    }
    local.begin_at(stored).await?;
    if is_accepted {
        local.command(job.end_skip()).await?;
    }
    local.commit_at(confirmed, None).await?;
    if is_accepted {
        // The job of the new definition goes on.
        std::future::pending::<()>().await;
    }
    Ok((confirmed, false))
}

impl Follower<'_> {
    /// Returns at `stop_at`.
    async fn run(&mut self) -> Result<(), Report> {
        let stop = Lsn(self.job.subscription.stop_at.unwrap_or(u64::MAX));
        self.local.begin_at(self.stored).await?;
        self.local.commit().await?;
        while self.reached < stop {
            let event = if self.is_within || self.stream.has_next() {
                Some(self.stream.next().await?)
            } else {
                let wait = if self.is_open { LINGER } else { IDLE_PAUSE };
                tokio::time::timeout(wait, self.stream.next()).await.ok().transpose()?
            };
            let is_quiet = event.is_none();
            match event {
                Some(Event::Message(Message::Begin { commit })) if commit >= stop => {
                    self.reached = stop
                }
                Some(Event::Message(message)) => self.take(message).await?,
                Some(Event::Reached(end)) if !self.is_within => {
                    self.reached = self.reached.max(end.min(stop))
                }
                Some(Event::Reached(_)) | None => {}
            }
            if !self.is_within && self.is_due(is_quiet) {
                self.commit().await?;
            }
        }
        self.commit().await
    }

    fn is_due(&self, is_quiet: bool) -> bool {
        let age = self.since.elapsed();
        if !self.is_open {
            let has_news = self.reached > self.stored || (self.has_stored_error && is_quiet);
            return has_news && age >= IDLE_PAUSE;
        }
        let age_max = if self.stream.has_next() { OPEN_TIME_MAX } else { OPEN_TIME };
        is_quiet || age >= age_max || self.last <= self.one_by_one_until
    }

    async fn open(&mut self) -> Result<(), Report> {
        if !self.is_open {
            self.local.begin_at(self.stored).await?;
            (self.is_open, self.since) = (true, Instant::now());
            let schema = self.local.state().schema_version();
            if std::mem::replace(&mut self.schema, schema) != schema {
                self.mappings.clear();
            }
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), Report> {
        self.open().await?;
        self.write_pending().await?;
        self.local.commit_at(self.reached, self.committed.take()).await?;
        common::fail_point::reached("subscription.committed");
        self.stream.confirm(self.reached);
        (self.stored, self.has_stored_error) = (self.reached, false);
        (self.is_open, self.since) = (false, Instant::now());
        if self.job.subscription.skip.is_some_and(|skip| skip < self.stored.0) {
            self.local.command(self.job.end_skip()).await?;
        }
        Ok(())
    }

    async fn write_pending(&mut self) -> Result<(), Report> {
        if std::mem::take(&mut self.pending_bytes) > 0 {
            for Mapping { target, pending, .. } in self.mappings.values_mut().flatten() {
                pending.write(target, self.local).await?;
            }
        }
        Ok(())
    }

    async fn take(&mut self, message: Message) -> Result<(), Report> {
        let is_skipped = self.job.subscription.skip == Some(self.last.0);
        let done = match message {
            Message::Begin { commit } => {
                (self.last, self.is_within) = (commit, true);
                Ok(())
            }
            Message::Commit { end, micros } => {
                (self.reached, self.committed, self.is_within) = (end, Some(micros), false);
                Ok(())
            }
            Message::Relation(relation) => self.describe(relation).await,
            Message::Change { .. } | Message::Truncate { .. } if is_skipped => Ok(()),
            Message::Change { relation, change } => self.change(relation, change).await,
            Message::Truncate { relations, restarts_identity } => {
                self.truncate(&relations, restarts_identity).await
            }
            Message::Other => Ok(()),
        };
        done.map_err(|error| {
            in_context(error, format!("the publisher's transaction finished at {}", self.last))
        })
    }

    async fn describe(&mut self, relation: Relation) -> Result<(), Report> {
        if self.relations.get(&relation.id) != Some(&relation) {
            if let Some(Some(mut known)) = self.mappings.remove(&relation.id) {
                known.pending.write(&known.target, self.local).await?;
            }
            self.relations.insert(relation.id, relation);
        }
        Ok(())
    }

    /// Whether the present transaction's changes of a relation are applied. If so, it is mapped.
    async fn is_applied(&mut self, id: u32) -> Result<bool, Report> {
        self.open().await?;
        if !self.mappings.contains_key(&id) {
            let unknown = || {
                Report::new(SqlState::PROTOCOL_VIOLATION, "the publisher has not described a table")
            };
            let relation @ Relation { schema, name, .. } =
                self.relations.get(&id).ok_or_else(unknown)?;
            let Some(table) = self.local.state().table_named(schema, name) else {
                let message = format!(
                    "logical replication target relation \"{schema}.{name}\" does not exist"
                );
                return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            };
            let copied = self.copied.get(&table.oid).copied();
            // Changes from before the copy may have other columns.
            if copied.is_some_and(|copied| self.last < copied) {
                return Ok(false);
            }
            let map = |copied| {
                Target::new(self.local, &table, relation).map(|target| Mapping {
                    target,
                    pending: Pending::default(),
                    copied,
                })
            };
            self.mappings.insert(id, copied.map(map).transpose()?);
        }
        Ok(self.mappings[&id].as_ref().is_some_and(|mapping| self.last >= mapping.copied))
    }

    async fn change(&mut self, id: u32, change: Change) -> Result<(), Report> {
        if !self.is_applied(id).await? {
            return Ok(());
        }
        let has_triggers = self.mappings[&id].as_ref().is_some_and(|it| it.target.has_triggers);
        let is_streamed = self.mappings[&id].as_ref().is_some_and(|it| it.target.is_streamed);
        let follows_another = is_streamed && self.last_streamed.replace(id) != Some(id);
        if has_triggers || follows_another || self.pending_bytes >= PENDING_BYTES_MAX {
            self.write_pending().await?;
        }
        let Some(Some(Mapping { target, pending, .. })) = self.mappings.get_mut(&id) else {
            return Ok(());
        };
        target.check(&change)?;
        let may_miss = self.lacking.contains(&id) && !matches!(change, Change::Insert(_));
        let single = if has_triggers || may_miss || self.last <= self.one_by_one_until {
            Some(change)
        } else {
            self.pending_bytes += bytes_of(&change);
            pending.add(target, change)
        };
        let Some(change) = single else { return Ok(()) };
        if !pending.may_overtake(target, &change) {
            pending.write(target, self.local).await?;
        }
        let applied = target.apply(self.local, &change).await;
        let is_found = applied.map_err(|error| in_context(error, target.describe(&change)))?;
        if !is_found && !has_triggers && self.lacking.insert(id) {
            let (subscription, table) = (&self.job.subscription.name, &target.name);
            tracing::warn!(subscription, table, "changes of missing rows are left out");
        }
        Ok(())
    }

    async fn truncate(&mut self, relations: &[u32], restarts_identity: bool) -> Result<(), Report> {
        let mut tables = Vec::new();
        for id in relations {
            if self.is_applied(*id).await? {
                let Relation { schema, name, .. } = &self.relations[id];
                tables.extend(self.local.state().table_named(schema, name));
            }
        }
        if tables.is_empty() {
            return Ok(());
        }
        self.write_pending().await?;
        let name = |table: &Arc<Table>| RelationName {
            name: self.local.name_of(table),
            is_only: !table.is_declaratively_partitioned(),
        };
        let names = with_emptied_referrers(&self.local.state(), tables).iter().map(name).collect();
        let truncate = Truncate { tables: names, restarts_identity, cascade: false };
        self.local.command(Statement::Truncate(truncate)).await?;
        self.mappings.clear();
        Ok(())
    }
}

/// Adds the partitioned tables that reference one of these tables, and whose partitions are all
/// among them. The publisher has truncated those too, but names only tables that have rows.
fn with_emptied_referrers(state: &CatalogState, mut tables: Vec<Arc<Table>>) -> Vec<Arc<Table>> {
    let with_partitions = |table: &Arc<Table>| {
        let is_whole = table.is_declaratively_partitioned();
        let partitions = if is_whole { state.descendants(table.oid) } else { Vec::new() };
        partitions.into_iter().chain([Arc::clone(table)]).collect::<Vec<_>>()
    };
    let mut waiting: Vec<Arc<Table>> = tables.iter().flat_map(with_partitions).collect();
    let mut emptied: HashSet<Oid> = waiting.iter().map(|table| table.oid).collect();
    while let Some(table) = waiting.pop() {
        for (_, referrer) in state.referencing_rows_of(&table) {
            if emptied.contains(&referrer.oid) {
                continue;
            }
            let members = with_partitions(referrer);
            let is_empty =
                |it: &Arc<Table>| it.is_declaratively_partitioned() || emptied.contains(&it.oid);
            if members.iter().all(is_empty) {
                waiting.extend(members.into_iter().filter(|it| emptied.insert(it.oid)));
                tables.push(Arc::clone(referrer));
            }
        }
    }
    tables
}

fn in_context(error: Report, outer: String) -> Report {
    error.with(|error| {
        error.context =
            Some(error.context.take().map(|inner| inner + ", in ").unwrap_or_default() + &outer);
    })
}

fn bytes_of(change: &Change) -> usize {
    let (row, old) = match change {
        Change::Insert(row) | Change::Delete(row) => (row, None),
        Change::Update { old, new } => (new, old.as_ref()),
    };
    let bytes =
        |value: &Value| VALUE_BYTES + if let Value::Text(text) = value { text.len() } else { 0 };
    VALUE_BYTES + row.iter().chain(old.into_iter().flatten()).map(bytes).sum::<usize>()
}
