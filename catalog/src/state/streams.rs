//! Replication slots, the groups that have a part of the change stream, and the tables whose
//! changes it has.
//!
//! A table is *captured* while a slot that is not lost wants its changes. Writers learn that when
//! their statement is planned. So a change that makes them note more raises the table's epochs, and
//! a new slot then waits for the writers that were admitted before.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::ids::{CatalogVersion, GroupId, Oid};
use serde::{Deserialize, Serialize};

use crate::error::CatalogError;
use crate::objects::Table;
use crate::objects::streams::{
    Consumer, Position, Publication, Published, SLOTS_MAX, Slot, StreamMember,
};
use crate::state::CatalogState;
use crate::state::changes::Change;
use crate::state::contents::Contents;
use crate::state::terms::Term;

/// A change of a slot or of the stream's members.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum StreamChange {
    /// It begins where the newest slot of a user is. The first one begins now, at its own LSN.
    Create(Slot),
    /// Its session, readiness and positions, provided that it still has the session `from`.
    Update { slot: Slot, from: Option<i32> },
    /// Provided that it still has the same session.
    Drop(Slot),
    /// These slots, by name and creation, have lost changes.
    Lose(Vec<(String, CatalogVersion)>),
    /// A group is about to take notes.
    Join(GroupId),
    /// It has none left, unless it has joined again since that version.
    Leave(GroupId, CatalogVersion),
}

/// Why a publication has a table's changes.
#[derive(Clone, PartialEq, Debug)]
pub struct Membership {
    pub publication: Arc<Publication>,
    /// The table itself or an ancestor: the changes are sent as this one's.
    pub sent_as: Arc<Table>,
    /// That table's column list and row filter, if they apply.
    pub entry: Option<Published>,
}

/// Who wants a table's changes.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Capture {
    /// Also those that no slot reads.
    pub publications: Vec<Membership>,
    pub is_captured: bool,
    /// A view needs all of each old row.
    pub has_views: bool,
}

impl StreamChange {
    pub(crate) fn concerns_writers(&self) -> bool {
        matches!(self, Self::Create(_))
    }

    /// For slots that have lost changes.
    pub fn lose<'a>(slots: impl Iterator<Item = &'a Arc<Slot>>) -> Self {
        Self::Lose(slots.map(|slot| (slot.name.clone(), slot.created)).collect())
    }
}

impl From<StreamChange> for Change {
    fn from(change: StreamChange) -> Self {
        Self::OfStream(change)
    }
}

impl CatalogState {
    /// Those of this state's database, by oid.
    pub fn publications(&self) -> impl Iterator<Item = &Arc<Publication>> {
        self.contents().publications.find(Term::within(self.own_database()))
    }

    /// A publication of any database.
    pub fn publication(&self, oid: Oid) -> Option<&Arc<Publication>> {
        self.contents().publications.get(&oid)
    }

    /// The tables that a publication names.
    pub fn published_tables(&self, publication: Oid) -> impl Iterator<Item = &Arc<Table>> {
        let mentioning = self.contents().tables.find(Term::mentions(publication));
        mentioning.filter(move |it| it.published.iter().any(|it| it.publication == publication))
    }

    /// Whether a publication can have a table.
    pub fn is_publishable(&self, table: &Table) -> bool {
        is_publishable(self.contents(), table)
    }

    /// Who wants a table's changes.
    pub fn capture_of(&self, table: &Arc<Table>) -> Capture {
        capture_of(self.contents(), table)
    }

    /// Those of all databases, by name.
    pub fn slots(&self) -> impl Iterator<Item = &Arc<Slot>> {
        self.contents().slots.values()
    }

    /// The slots for which groups keep changes.
    pub fn live_slots(&self) -> impl Iterator<Item = &Arc<Slot>> {
        self.slots().filter(|slot| !slot.is_lost)
    }

    /// A slot by its name.
    pub fn slot(&self, name: &str) -> Option<&Arc<Slot>> {
        self.contents().slots.get(&name.to_owned())
    }

    /// The groups that may have a part of the stream.
    pub fn stream_members(&self) -> impl Iterator<Item = GroupId> {
        self.contents().stream_members.iter().map(|(group, _)| *group)
    }

    /// When a group has become one of them.
    pub fn stream_joined(&self, group: GroupId) -> Option<CatalogVersion> {
        self.contents().stream_members.get(&group).map(|member| member.joined)
    }

    /// The materialized views that follow their tables.
    pub fn incremental_views(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.contents().tables.find(Term::INCREMENTAL).filter(|it| !is_hidden(it))
    }

    /// The tables whose rows expire.
    pub fn expiring_tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.contents().tables.find(Term::EXPIRING).filter(|it| !is_hidden(it))
    }
}

pub(super) fn apply(next: &mut Contents, change: &StreamChange) -> Result<(), CatalogError> {
    let require = |next: &Contents, slot: &Slot, pid| {
        let known = next.slots.get(&slot.name);
        let is_same = known.is_some_and(|it| it.created == slot.created && it.pid == pid);
        if is_same { Ok(()) } else { Err(CatalogError::ChangedSlot(slot.name.clone())) }
    };
    match change {
        StreamChange::Create(slot) => create(next, slot)?,
        StreamChange::Update { slot, from } => {
            require(next, slot, *from)?;
            next.slots.edit(&slot.name, |known| {
                (known.pid, known.is_ready) = (slot.pid, known.is_ready || slot.is_ready);
                known.confirmed = known.confirmed.max(slot.confirmed);
                if slot.restart.at > known.restart.at {
                    known.restart = slot.restart;
                }
            });
        }
        StreamChange::Drop(slot) => {
            require(next, slot, slot.pid)?;
            next.slots.remove(&slot.name);
        }
        StreamChange::Lose(slots) => {
            for (name, created) in slots {
                next.slots.edit(name, |slot| slot.is_lost |= slot.created == *created);
            }
        }
        StreamChange::Join(group) => {
            if !next.groups.contains_key(group) {
                return Err(CatalogError::ChangedGroup(*group));
            }
            next.stream_members.insert(*group, StreamMember { joined: next.version });
        }
        StreamChange::Leave(group, joined) => {
            if next.stream_members.get(group).is_some_and(|member| member.joined == *joined) {
                next.stream_members.remove(group);
            }
        }
    }
    Ok(())
}

fn create(next: &mut Contents, slot: &Slot) -> Result<(), CatalogError> {
    if next.slots.contains_key(&slot.name) {
        return Err(CatalogError::DuplicateSlot(slot.name.clone()));
    }
    if !next.databases.contains_key(&slot.database) {
        return Err(CatalogError::MissingObject(slot.database));
    }
    let of_users: Vec<_> =
        next.slots.values().filter(|it| it.consumer.plugin().is_some()).collect();
    if slot.consumer.plugin().is_some() && of_users.len() >= SLOTS_MAX {
        return Err(CatalogError::TooManySlots);
    }
    let live = of_users.iter().filter(|known| !known.is_lost);
    let first = || {
        let lsn = of_users.iter().map(|lost| lost.confirmed).fold(slot.restart.lsn, u64::max);
        Position { at: next.made_at, lsn }
    };
    let restart = live.map(|known| known.restart).max_by_key(|it| it.at).unwrap_or_else(first);
    let slot = Slot { created: next.version, restart, confirmed: restart.lsn, ..slot.clone() };
    next.slots.insert(slot.name.clone(), slot);
    Ok(())
}

/// A member takes its part of the stream with it.
pub(super) fn drop_group(next: &mut Contents, group: GroupId) {
    next.groups.remove(&group);
    if next.stream_members.remove(&group).is_some() {
        let names: Vec<String> = next.slots.values().map(|slot| slot.name.clone()).collect();
        names.iter().for_each(|name| next.slots.edit(name, |slot| slot.is_lost = true));
    }
}

/// The databases in which other publications or slots may want changes.
fn changed_databases(old: &Contents, new: &Contents) -> BTreeSet<Oid> {
    let wish = |slot: Option<&Arc<Slot>>| slot.filter(|it| !it.is_lost).map(|it| it.created);
    let slots = new.slots.differences(&old.slots).filter(|it| wish(it.old) != wish(it.new));
    let publications = new.publications.differences(&old.publications);
    let of_slots = slots.flat_map(|changed| changed.both()).map(|slot| slot.database);
    of_slots.chain(publications.flat_map(|it| it.both()).map(|it| it.database)).collect()
}

/// Whether writers may have other things to note.
pub(super) fn is_capture_changed(old: &Contents, new: &Contents) -> bool {
    !changed_databases(old, new).is_empty()
}

/// Raises the epochs of the tables whose writers must note something else from now on.
pub(super) fn refuse_old_plans(old: &Contents, next: &mut Contents) {
    let databases = changed_databases(old, next);
    let schemas = databases.iter().flat_map(|database| next.schemas.find(Term::within(*database)));
    let mut tables: Vec<Arc<Table>> =
        schemas.flat_map(|schema| next.tables.find(Term::within(schema.oid))).cloned().collect();
    // What a partitioned table's entry says holds for its partitions.
    let mut parents: Vec<Oid> = (next.tables.differences(&old.tables))
        .filter(|it| it.old.zip(it.new).is_some_and(|(old, new)| old.published != new.published))
        .map(|changed| *changed.key)
        .collect();
    while let Some(parent) = parents.pop() {
        tables.extend(next.tables.get(&parent).cloned());
        parents.extend(next.tables.keys_of(Term::parent(parent)));
    }
    let mut raised = BTreeSet::new();
    for table in tables {
        let Some(before) = old.tables.get(&table.oid) else { continue };
        let (was, is) = (capture_of(old, before), capture_of(next, &table));
        let notes_more = !was.is_captured
            || was.publications != is.publications
            || (is.has_views && !was.has_views);
        if is.is_captured && notes_more && raised.insert(table.storage) {
            next.maps.edit(&table.storage, |map| map.raise_epochs_for_writers());
        }
    }
}

/// Mirrors, and the tables of rewrites and of open transactions.
fn is_hidden(table: &Table) -> bool {
    table.name.starts_with('\u{1}') || table.is_mirror()
}

fn is_publishable(contents: &Contents, table: &Table) -> bool {
    let schema = contents.schemas.get(&table.schema);
    schema.is_some_and(|schema| schema.owner.is_none() && !schema.name.starts_with("pg_"))
        && table.materialized.is_none()
        && !table.hints.is_unlogged
        && !is_hidden(table)
}

fn capture_of(contents: &Contents, table: &Arc<Table>) -> Capture {
    let Some(schema) = contents.schemas.get(&table.schema).filter(|_| !is_hidden(table)) else {
        return Capture::default();
    };
    let database = Term::within(schema.database);
    if !contents.slots.has(database) && !contents.publications.has(database) {
        return Capture::default();
    }
    let whole = |table: &&Arc<Table>| {
        contents.tables.get(table.parents.first().filter(|_| table.partition_bound.is_some())?)
    };
    let line: Vec<&Arc<Table>> = std::iter::successors(Some(table), whole).collect();
    let is_publishable = is_publishable(contents, table);
    let all = contents.publications.find(database).filter(|_| is_publishable);
    let publications: Vec<_> = all.filter_map(|it| membership(it, &line)).collect();
    let consumers = || contents.slots.find(database).filter(|it| !it.is_lost).map(|it| it.consumer);
    let reads_it = |view: Oid| {
        let view = contents.tables.get(&view).and_then(|view| view.materialized.as_ref());
        let mut uses = view.into_iter().flat_map(|view| &view.query.uses);
        uses.any(|used| line.iter().any(|table| table.oid == used.relation))
    };
    let has_views = consumers().any(|it| matches!(it, Consumer::View(view) if reads_it(view)));
    let is_wanted = |consumer| match consumer {
        Consumer::PgOutput => !publications.is_empty(),
        Consumer::TestDecoding => is_publishable,
        Consumer::View(_) => has_views,
    };
    Capture { is_captured: consumers().any(is_wanted), publications, has_views }
}

/// `line` is a table and the partitioned tables above it.
fn membership(publication: &Arc<Publication>, line: &[&Arc<Table>]) -> Option<Membership> {
    let has_whole = |table: &Table| {
        publication.has_all_tables
            || publication.schemas.iter().any(|(schema, _)| *schema == table.schema)
    };
    let entry = |table: &Table| {
        table.published.iter().find(|it| it.publication == publication.oid).cloned()
    };
    let highest = line.iter().rfind(|table| has_whole(table) || entry(table).is_some())?;
    let sent_as = if publication.is_via_root { highest } else { &line[0] };
    Some(Membership {
        publication: Arc::clone(publication),
        entry: entry(sent_as).filter(|_| !has_whole(sent_as)),
        sent_as: Arc::clone(sent_as),
    })
}
