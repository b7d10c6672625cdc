//! INSERT … ON CONFLICT.
//!
//! When the table's own key is the only thing that can collide, the proposed keys (of a large
//! statement, many at a time) are locked first: the owners answer which rows exist, and nobody can
//! add or remove one before the commit. With further unique indexes each row is looked at in turn:
//! what the statement names ([`crate::constraints::unique_keys`]) decides whether the row is there
//! already, and all other keys may then refuse it as they refuse any new row.
//!
//! The rows are written in their order, each after its own BEFORE triggers. A row whose key a
//! trigger has changed, or that a function has written, is locked when it is its turn.

mod do_update;

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;

use batch::memory::batch_bytes;
use bytes::Bytes;
use catalog::objects::UniqueConstraint;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use compiler::bound::{ConflictAction, OnConflict, RowCheckKind};
use functions::sizes::row_bytes;
use logical::LogicalQuery;
use rpc::worker_api::{FoundRow, LockMode, LockWait};
use schema::isolation::concurrent_change;
use schema::target_table::TargetTable;
use schema::target_tree::{Member, TargetTree};
use schema::write_set::WriteSet;
use txn::transaction::Transaction;

use self::do_update::DoUpdate;
use crate::constraints::exclusion;
use crate::constraints::unique_keys::{
    KeySlot, UniqueKey, deferrable_arbiter, first_deferrable, index_oid,
};
use crate::locks::lock_rows::lock_rows;
use crate::read::local_rows::PlanInputs;
use crate::routine_calls::answering;
use crate::session::SessionState;
use crate::triggers::Event;
use crate::triggers::before_row::{fires_before, insert_row, update_row};
use crate::write::found_rows::HeldRow;
use crate::write::insert::{Added, KeyMaker, add_insert};
use crate::write::returning::Returned;
use crate::write::row_checks::RowChecks;
use crate::write::touched::Touched;
use crate::write::unsent::Unsent;
use crate::write::update_delete::add_new_row;

/// How often a row is tried when the row that it collides with comes and goes.
const ATTEMPTS_MAX: u32 = 100;
/// The proposed rows that are locked together take so many batches.
const BATCHES_AT_ONCE: usize = 8;

/// Notes the key of a stored row that is written, if a DO UPDATE of the statement may meet it.
pub(crate) fn note_new_key(
    session: &SessionState,
    target: &TargetTable,
    stored: &[Datum],
) -> Result<(), Report> {
    let Some(keys) = session.statement.attempt.new_keys.upgrade() else { return Ok(()) };
    let key = target.key(stored)?;
    keys.lock().insert(target.table.oid, &key).map(drop)
}

/// An INSERT with ON CONFLICT.
#[derive(Clone, Copy)]
pub(crate) struct Upsert<'a> {
    pub targets: &'a Arc<TargetTree>,
    pub on_conflict: &'a OnConflict,
    pub given: &'a PlanInputs<'a>,
    pub checks: &'a RowChecks<'a>,
}

impl Upsert<'_> {
    /// Inserts the visible rows of a plan; `returned` is given those that were inserted or updated,
    /// as they are now.
    pub(crate) async fn carry_out(
        self,
        session: &mut SessionState,
        plan: &LogicalQuery,
        (unsent, touched): (&mut Unsent, &mut Touched),
        returned: &mut Returned<'_>,
    ) -> Result<(), Report> {
        let types = self.targets.root().visible_types();
        let mut source = self.given.source(session, plan, None, true).await?;
        let mut is_done = false;
        while !is_done {
            let (mut rows, mut bytes) = (Vec::new(), 0);
            is_done = true;
            while is_done && let Some(part) = source.next(session).await? {
                let more = part.into_rows(&types)?;
                bytes += more.iter().map(|row| row_bytes(row)).sum::<usize>();
                rows.extend(more);
                is_done = !source.is_paced() && bytes < BATCHES_AT_ONCE * batch_bytes();
            }
            // These rows may collide with all that the statement has written before.
            if !rows.is_empty() {
                unsent.send(session).await?;
            }
            self.add(session, rows, (&mut *unsent, &mut *touched), returned).await?;
        }
        Ok(())
    }

    /// Locks what rows of the named table collide with, and adds what is to be written to `unsent`.
    async fn add(
        self,
        session: &mut SessionState,
        rows: Vec<Vec<Datum>>,
        (unsent, touched): (&mut Unsent, &mut Touched),
        returned: &mut Returned<'_>,
    ) -> Result<(), Report> {
        let mut by_table: BTreeMap<Oid, VecDeque<Vec<Datum>>> = BTreeMap::new();
        if !self.targets.is_declaratively_partitioned() {
            // Its arbiter is checked even if there are no rows.
            by_table.insert(self.targets.root().table.oid, VecDeque::new());
        }
        let mut order = Vec::with_capacity(rows.len());
        for row in rows {
            let member = self.targets.route(&row, session.settings.format())?;
            order.push(member.target.table.oid);
            by_table.entry(member.target.table.oid).or_default().push_back(member.placed(row));
        }
        let mut tables = BTreeMap::new();
        for (table, rows) in by_table {
            let mut proposed = Proposed::new(session, self, self.targets.member(table)?, rows)?;
            if !fires_before(session, &proposed.member.target, Event::Insert) {
                proposed.lock_ahead(session, unsent).await?;
            }
            tables.insert(table, proposed);
        }
        for table in order {
            common::tasks::interrupt::tick();
            let Some(proposed) = tables.get_mut(&table) else { continue };
            let next = proposed.add_next(session, unsent, touched);
            if let Some(added) = Box::pin(next).await? {
                returned.add(session, added.versions(), &added.given(self.targets)).await?;
            }
            unsent.with_writes(WriteSet::reserve)?;
        }
        Ok(())
    }
}

/// The rows that are proposed for one table.
struct Proposed<'a> {
    upsert: Upsert<'a>,
    member: &'a Member,
    arbiter: Option<Oid>,
    /// The oldest deferrable arbiter. A row fails unless it conflicts in an older one.
    deferrable: Option<Oid>,
    update: Option<DoUpdate<'a>>,
    /// How the rows that they collide with are locked. Both modes keep out other writers.
    mode: LockMode,
    /// The keys that decide on a conflict; `None` when nothing but the table's own key can collide.
    deciding: Option<Vec<UniqueKey<'a>>>,
    /// The visible rows whose turn has not come.
    rows: VecDeque<Vec<Datum>>,
    key_maker: KeyMaker,
    /// What was found under the locked keys.
    locked: HashMap<Bytes, Option<FoundRow>>,
    /// The keys among them that have been given a row since.
    inserted: HashSet<Bytes>,
}

impl<'a> Proposed<'a> {
    fn new(
        session: &SessionState,
        upsert: Upsert<'a>,
        member: &'a Member,
        rows: VecDeque<Vec<Datum>>,
    ) -> Result<Self, Report> {
        let target = &member.target;
        let arbiter = member.arbiter(upsert.targets.root(), upsert.on_conflict.arbiter)?;
        let update = DoUpdate::new(session, upsert)?;
        if update.is_some() && exclusion::among(&target.table, arbiter).next().is_some() {
            return Err(Report::new(
                SqlState::WRONG_OBJECT_TYPE,
                "ON CONFLICT DO UPDATE not supported with exclusion constraints",
            ));
        }
        let deferrable = first_deferrable(&target.table, arbiter);
        let has_other_keys = !target.unique_indexes.is_empty()
            || deferrable.is_some()
            || target.row_id.is_some()
            || target.table.uniques.iter().any(UniqueConstraint::is_exclusion);
        let mut deciding = has_other_keys
            .then(|| UniqueKey::all(&session.state(), target, arbiter))
            .transpose()?;
        if let (Some(keys), Some(deferrable)) = (&mut deciding, deferrable) {
            keys.retain(|key| key.is_older_than(deferrable));
        }
        let (key_maker, locked, inserted) = Default::default();
        let assigned: Vec<usize> = match &upsert.on_conflict.action {
            ConflictAction::Update { assignments, .. } => {
                assignments.iter().map(|(at, _)| *at).collect()
            }
            ConflictAction::Nothing => Vec::new(),
        };
        let mode = target.lock_mode(member.positions_of(&assigned).into_iter());
        Ok(Self {
            upsert,
            member,
            arbiter,
            deferrable,
            update,
            mode,
            deciding,
            rows,
            key_maker,
            locked,
            inserted,
        })
    }

    /// The key that a visible row will have unless a trigger changes it. A row without one gets its
    /// error when it is its turn.
    fn expected_key(&self, row: &[Datum]) -> Option<Bytes> {
        let (target, mut row) = (&self.member.target, row.to_vec());
        if !target.calls_routines {
            target.generate(&mut row).ok()?;
        }
        let stored = target.stored(row, None);
        let is_whole = target.key_positions.iter().all(|at| !stored[*at].is_null());
        is_whole.then(|| target.key(&stored).ok()).flatten()
    }

    /// Locks the expected keys of all waiting rows together.
    async fn lock_ahead(
        &mut self,
        session: &mut SessionState,
        unsent: &mut Unsent,
    ) -> Result<(), Report> {
        if self.deciding.is_some() {
            return Ok(());
        }
        self.lock(session, unsent, self.expected_keys()).await
    }

    fn expected_keys(&self) -> Vec<Bytes> {
        self.rows.iter().filter_map(|row| self.expected_key(row)).collect()
    }

    async fn lock(
        &mut self,
        session: &mut SessionState,
        unsent: &mut Unsent,
        keys: Vec<Bytes>,
    ) -> Result<(), Report> {
        let (target, wait) = (&self.member.target, session.lock_wait());
        let transaction = unsent.transaction(session).await?;
        let found = lock_rows(transaction, target, keys.clone(), self.mode, wait).await?;
        self.locked.extend(keys.into_iter().zip(found));
        Ok(())
    }

    /// Inserts the next row, or updates the one that it collides with.
    async fn add_next(
        &mut self,
        session: &mut SessionState,
        unsent: &mut Unsent,
        touched: &mut Touched,
    ) -> Result<Option<Added>, Report> {
        let Some(row) = self.rows.pop_front() else { return Ok(None) };
        let member = self.member;
        let is_first = self.deciding.is_none() && self.locked.is_empty();
        let expected = is_first.then(|| self.expected_key(&row)).flatten();
        let Some(mut row) = insert_row(session, &member.target, row).await? else {
            return Ok(None);
        };
        self.upsert.checks.complete(session, member, &RowCheckKind::Inserted, &mut row).await?;
        let (key, stored) = self.key_maker.stored(session, &member.target, row).await?;
        if let Some(deciding) = &self.deciding {
            let row = (key, stored.as_slice());
            let added = self.try_one(session, deciding, row, unsent, touched).await?;
            unsent.send(session).await?;
            return Ok(added);
        }
        // Triggers that leave the first key as it is are expected to leave the others.
        let mut keys = if expected.as_ref() == Some(&key) { self.expected_keys() } else { vec![] };
        // An earlier update may have taken the row to another key, or brought one here.
        let is_outdated = unsent.is_changed(&member.target, &key)?
            || self.update.is_some() && touched.contains(member.target.table.oid, &key)?;
        if is_outdated {
            unsent.send(session).await?;
            self.inserted.remove(&key);
        }
        if is_outdated || !self.locked.contains_key(&key) {
            keys.push(key.clone());
            self.lock(session, unsent, keys).await?;
        }
        match self.locked.get(&key).cloned().flatten() {
            Some(found) => self.update(session, (key, found), &stored, unsent, touched).await,
            None if self.inserted.insert(key.clone()) => {
                self.insert(session, key, &stored, unsent, touched).await.map(Some)
            }
            None if self.update.is_some() => Err(second_time()),
            None => Ok(None),
        }
    }

    /// The same for a stored row of a table with further keys.
    async fn try_one(
        &self,
        session: &mut SessionState,
        deciding: &[UniqueKey<'_>],
        (key, stored): (Bytes, &[Datum]),
        unsent: &mut Unsent,
        touched: &mut Touched,
    ) -> Result<Option<Added>, Report> {
        let (target, wait) = (&self.member.target, session.lock_wait());
        for _ in 0..ATTEMPTS_MAX {
            let slots = answering(session, target, |_| {
                deciding.iter().map(|unique| unique.slot(&key, stored)).collect()
            })
            .await?;
            let transaction = unsent.transaction(session).await?;
            let Some(existing) = existing_row(transaction, deciding, slots, wait).await? else {
                if self.update.is_none() && Box::pin(self.is_excluded(session, stored)).await? {
                    return Ok(None);
                }
                if self.deferrable.is_some() {
                    return Err(deferrable_arbiter());
                }
                return self.insert(session, key, stored, unsent, touched).await.map(Some);
            };
            if self.update.is_none() && session.transaction.bound().is_none() {
                return Ok(None);
            }
            let transaction = unsent.transaction(session).await?;
            let keys = vec![existing.clone()];
            let locked = lock_rows(transaction, target, keys, self.mode, wait).await?;
            // Gone meanwhile: the row may be inserted after all.
            let Some(found) = locked.into_iter().next().flatten() else { continue };
            return self.update(session, (existing, found), stored, unsent, touched).await;
        }
        Err(concurrent_change(false))
    }

    /// Whether an exclusion constraint among the arbiters keeps a stored row out.
    async fn is_excluded(
        &self,
        session: &mut SessionState,
        stored: &[Datum],
    ) -> Result<bool, Report> {
        let target = &self.member.target;
        let Some(deferrable) = self.deferrable else {
            return exclusion::keeps_out(session, target, self.arbiter, stored).await;
        };
        let indexes: Vec<Oid> =
            exclusion::among(&target.table, self.arbiter).map(index_oid).collect();
        for index in indexes {
            if index < deferrable
                && exclusion::keeps_out(session, target, Some(index), stored).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds a stored row that conflicts with no other.
    async fn insert(
        &self,
        session: &mut SessionState,
        key: Bytes,
        stored: &[Datum],
        unsent: &mut Unsent,
        touched: &mut Touched,
    ) -> Result<Added, Report> {
        let target = &self.member.target;
        let visible = target.visible_of(stored);
        self.upsert.checks.check_views(session, self.member, &visible).await?;
        add_insert(session, target, &key, stored, unsent).await?;
        touched.insert(target.table.oid, &key)?;
        Ok(Added { table: target.table.oid, row: self.member.shown(visible), old: None })
    }

    /// Adds the change of a locked row that a stored one collides with; `None`: it stays as it is.
    async fn update(
        &self,
        session: &mut SessionState,
        (key, found): (Bytes, FoundRow),
        excluded: &[Datum],
        unsent: &mut Unsent,
        touched: &mut Touched,
    ) -> Result<Option<Added>, Report> {
        session.transaction.bound().check(found.version)?;
        let Some(update) = &self.update else { return Ok(None) };
        let (member, target) = (self.member, &self.member.target);
        let (table, old_key) = (target.table.oid, key.clone());
        let new_keys = session.statement.attempt.new_keys.upgrade();
        let is_new = new_keys.map_or(Ok(false), |keys| keys.lock().contains(table, &key))?;
        if is_new || touched.contains(table, &key)? || unsent.is_changed(target, &key)? {
            return Err(second_time());
        }
        let old = target.decode(&found.row)?;
        let (existing, excluded) =
            (member.shown(target.visible_of(&old)), member.shown(target.visible_of(excluded)));
        let Some(named) = update.applied(session, existing, excluded).await? else {
            return Ok(None);
        };
        let new = member.placed(named);
        let held = HeldRow { key, stored: &old, mode: self.mode, action: "updated" };
        let Some(mut new) = update_row(session, target, &held, new, unsent).await? else {
            return Ok(None);
        };
        if self.upsert.targets.is_declaratively_partitioned() && !target.is_home_of(&new)? {
            let detail =
                "The result tuple would appear in a different partition than the original tuple.";
            return Err(Report::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "invalid ON UPDATE specification",
            )
            .with_detail(detail));
        }
        add_new_row(session, member, self.upsert.checks, &held, &mut new, unsent).await?;
        // Another unique key may lead a later row to this one under its new key.
        let new_key = target.key(&target.changed(&old, new.clone()))?;
        if new_key != old_key {
            touched.insert(table, &new_key)?;
        }
        touched.insert(table, &old_key)?;
        Ok(Some(Added {
            table: target.table.oid,
            row: member.shown(new),
            old: Some(member.shown(target.visible_of(&old))),
        }))
    }
}

/// The key of the row that a proposed one collides with. What it was looked for by stays locked.
/// Nothing is written before this is known, as a row that is not inserted must leave no entry at
/// another worker.
async fn existing_row(
    transaction: &mut Transaction,
    deciding: &[UniqueKey<'_>],
    slots: Vec<Option<KeySlot>>,
    wait: LockWait,
) -> Result<Option<Bytes>, Report> {
    for (unique, slot) in deciding.iter().zip(slots) {
        if let Some(slot) = slot
            && let Some(existing) = unique.lock_slot(transaction, slot, wait).await?
        {
            return Ok(Some(existing));
        }
    }
    Ok(None)
}

fn second_time() -> Report {
    Report::new(
        SqlState::CARDINALITY_VIOLATION,
        "ON CONFLICT DO UPDATE command cannot affect row a second time",
    )
    .with_hint(
        "Ensure that no rows proposed for insertion within the same command have duplicate \
         constrained values.",
    )
}
