//! The SQL functions of replication slots. As in PostgreSQL, no rollback undoes them, except for a
//! transactional message.

use std::sync::Arc;

use batch::memory::Reservation;
use bytes::Bytes;
use changes::decoding::{Decoding, Step};
use changes::output::{Message, Options};
use changes::slots::{Held, Wish, current_lsn, drop_slot, require_privilege};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::RelationId;
use common::sqlstate::SqlState;
use schema::notes::Note;
use schema::write_set::WriteSet;
use txn::coordinator::Coordinator;
use txn::sequences::wait;
use txn::transaction::commit_statement;
use types::system::object_names::ObjectNames;

use super::Arguments;
use crate::context::SystemContext;
use crate::rows::lsn;

/// How often a row of changes is copied on its way to the client.
const COPIES: usize = 3;
/// The largest logical message.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// One call.
struct Call<'a> {
    system: &'a SystemContext,
    coordinator: &'a Arc<Coordinator>,
    pid: i32,
    args: &'a Arguments<'a>,
}

/// Answers one of these functions; `None` for other names.
pub(super) fn call(
    system: &SystemContext,
    name: &str,
    args: &Arguments<'_>,
) -> Option<Result<Datum, Report>> {
    if !name.starts_with("pg_logical_") && !name.contains("_replication_slot") {
        return None;
    }
    let (coordinator, session) = system.coordinator.as_ref().zip(system.connected.as_ref())?;
    let call = Call { system, coordinator, pid: session.pid, args };
    let cancelled = Arc::clone(&session.statement.lock());
    session.effects.note();
    Some(wait(async {
        let done = cancelled.unless_raised(Box::pin(call.run(name))).await;
        let message = "canceling statement due to user request";
        done.unwrap_or_else(|| Err(Report::new(SqlState::QUERY_CANCELED, message)))
    }))
}

fn position(value: &Datum) -> Option<u64> {
    let Datum::Bytea(bytes) = value else { return None };
    bytes.as_ref().try_into().ok().map(u64::from_be_bytes)
}

impl Call<'_> {
    async fn run(&self, name: &str) -> Result<Datum, Report> {
        if name == "pg_logical_emit_message" {
            return self.emit().await;
        }
        require_privilege(&self.system.catalog, self.system.settings.role)?;
        let Datum::Text(slot) = self.args.value(0) else {
            return Err(Report::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "slot name must not be null",
            ));
        };
        let row = |position| Datum::Array(vec![Datum::Text(slot.clone()), lsn(position)].into());
        match name {
            "pg_create_logical_replication_slot" => self.create(slot).await.map(row),
            "pg_replication_slot_advance" => self.advance(slot).await.map(row),
            "pg_drop_replication_slot" => {
                drop_slot(self.coordinator, slot, self.pid, false).await.map(|()| Datum::VOID)
            }
            _ => self.changes(slot, name.contains("_get_"), name.contains("_binary_")).await,
        }
    }

    async fn create(&self, name: &str) -> Result<u64, Report> {
        if self.args.is_true(3) {
            return Err(Report::unsupported("a replication slot with two_phase"));
        }
        // It would wait for its own transaction.
        if self.system.has_locked || self.system.has_schema_changes {
            let message =
                "cannot create logical replication slot in transaction that has performed writes";
            return Err(Report::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        let database = self.system.catalog.own_database();
        let wish = Wish::of(name, database, self.args.text(1)?, self.args.is_true(2))?;
        let (held, _) = Held::create(self.coordinator, wish, self.pid).await?;
        let consistent = held.slot().confirmed;
        held.release().await.map(|()| consistent)
    }

    /// With the LSN after all commits so far, or the second argument if that is lower.
    async fn begin(
        &self,
        name: &str,
        options: Option<&Options>,
    ) -> Result<(Decoding, u64), Report> {
        let SystemContext { catalog, settings, .. } = self.system;
        let held =
            Held::acquire(self.coordinator, (name, catalog.own_database()), self.pid).await?;
        let output = options.map(|options| (&**catalog, settings.clone(), options));
        let decoding = Decoding::new(self.coordinator, held, 0, output)?;
        let now = current_lsn(self.coordinator).await?;
        Ok((decoding, position(self.args.value(1)).map_or(now, |end| end.min(now))))
    }

    async fn advance(&self, name: &str) -> Result<u64, Report> {
        let (mut decoding, end) = self.begin(name, None).await?;
        if end < decoding.confirmed() {
            let [end, least] = [end, decoding.confirmed()].map(changes::Lsn);
            let message = format!("cannot advance replication slot to {end}, minimum is {least}");
            return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        while decoding.sent() < end {
            decoding.step(&mut Vec::new()).await?;
        }
        decoding.confirm(end);
        decoding.finish().await.map(|()| end)
    }

    async fn changes(&self, name: &str, consumes: bool, is_binary: bool) -> Result<Datum, Report> {
        let (mut decoding, end) = self.begin(name, Some(&self.options()?)).await?;
        if decoding.is_binary() && !is_binary {
            let message = "logical decoding output plugin \"pgoutput\" produces binary output, but \
                           the function expects textual data";
            return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let count = self.args.int4(2).ok().and_then(|count| usize::try_from(count).ok());
        let count = count.filter(|count| *count > 0).unwrap_or(usize::MAX);
        let (mut messages, memory) = (Vec::new(), Reservation::new("decoded changes"));
        let names = || self.system.shared.upgrade().map(|it| it as Arc<dyn ObjectNames>);
        let mut is_within = false;
        while is_within || (decoding.sent() < end && messages.len() < count) {
            let before = messages.len();
            match decoding.step_with(&names, &mut messages).await? {
                Step::Begun(commit) if commit >= end => break,
                step => is_within = matches!(step, Step::Begun(_) | Step::Within),
            }
            let bytes =
                messages[before..].iter().map(|it| it.data.capacity() + 3 * size_of::<Datum>());
            memory.grow(COPIES * bytes.sum::<usize>()).map_err(|error| {
                error.with_hint("Ask for fewer changes, or use a replication connection.")
            })?;
        }
        let row = |Message { lsn: position, xid, data }: Message| {
            let data = match is_binary {
                true => Datum::Bytea(data.into()),
                false => {
                    Datum::Text(types::text::utf8::read_text(&data).map_err(|e| e.report())?.into())
                }
            };
            Ok([lsn(position), Datum::Oid(xid), data])
        };
        let rows = messages.into_iter().map(row).collect::<Result<Vec<_>, Report>>()?;
        decoding.confirm(if consumes { u64::MAX } else { 0 });
        decoding.finish().await.map(|()| Datum::Array(rows.into_iter().flatten().collect()))
    }

    fn options(&self) -> Result<Options, Report> {
        let Datum::Array(given) = self.args.value(3) else { return Ok(Options::default()) };
        let text =
            |value: &Datum| if let Datum::Text(text) = value { Some(text.clone()) } else { None };
        let pair = |pair: &[Datum]| Some((text(pair.first()?)?, Some(text(pair.get(1)?)?)));
        let pairs = given.to_vec().chunks(2).map(pair).collect::<Option<_>>();
        let message = "array must have even number of elements, and no nulls";
        pairs.map(Options).ok_or_else(|| Report::new(SqlState::FEATURE_NOT_SUPPORTED, message))
    }

    /// Answers the LSN that the message will follow.
    async fn emit(&self) -> Result<Datum, Report> {
        let content = match self.args.value(2) {
            Datum::Bytea(bytes) => &bytes[..],
            _ => self.args.text(2)?.as_bytes(),
        };
        let (is_transactional, prefix) = (self.args.is_true(0), self.args.text(1)?.as_bytes());
        if prefix.len() + content.len() > MESSAGE_BYTES_MAX {
            return Err(Report::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "logical message is too long",
            ));
        }
        let (state, database) =
            (self.coordinator.cache.current(), self.system.catalog.own_database());
        let mut slots = state.live_slots().filter(|slot| slot.consumer.plugin().is_some());
        let group = state.live_groups().find(|group| !group.is_closed).map(|group| group.id);
        if let Some(group) = group.filter(|_| slots.any(|slot| slot.database == database)) {
            let (mut writes, note) =
                (WriteSet::default(), Note::Message { is_transactional, prefix, content });
            writes.add_note((group, RelationId::NOTES), database, &Bytes::new(), &note);
            if is_transactional {
                self.system.notifications.emit(writes)?;
            } else {
                let (version, wait) = (state.version(), self.system.wait);
                let sent = commit_statement(self.coordinator, version, &mut writes, wait).await;
                txn::commit_phase::end();
                sent?;
            }
        }
        current_lsn(self.coordinator).await.map(lsn)
    }
}
