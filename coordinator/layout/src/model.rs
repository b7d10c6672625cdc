//! The tables of a database and its sampled transactions, as the search needs them. Tables, groups
//! and workers are named by their positions here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::objects::{
    Enforcement, ForeignKey, Index, IndexScope, IndexState, PartitionMap, PartitionMethod,
    Partitioning, ReferentialAction, Table,
};
use catalog::state::CatalogState;
use common::ids::{GroupId, Oid, WorkerId};
use partition::hash::{bucket_of, bucket_prefix};
use telemetry::sample::{self, Kind, Known, Origin, Sample};

use crate::Evidence;

/// A relation with more buckets is taken to have so many.
const BUCKETS_MAX: u32 = 4_096;
/// The further indexes of a table are left as they are.
const INDEXES_MAX: usize = 64;

/// How rows or index entries are spread over groups.
#[derive(Clone, Debug)]
pub(crate) struct Spread {
    /// The columns whose values choose the group.
    pub(crate) columns: Vec<i16>,
    /// The group for each equal share of the hashes, and the different ones among them.
    owners: Arc<[usize]>,
    pub(crate) groups: Arc<[usize]>,
}

impl Spread {
    pub(crate) fn new(columns: Vec<i16>, owners: Vec<usize>) -> Self {
        let groups = owners.iter().copied().collect::<BTreeSet<_>>().into_iter().collect();
        Self { columns, owners: owners.into(), groups }
    }

    /// The same by other columns.
    pub(crate) fn by(&self, columns: Vec<i16>) -> Self {
        Self { columns, owners: Arc::clone(&self.owners), groups: Arc::clone(&self.groups) }
    }

    pub(crate) fn owner(&self, hash: u32) -> usize {
        self.owners[bucket_of(hash, self.owners.len() as u32) as usize]
    }
}

/// An index, or the unique key that the rows are stored by.
#[derive(Debug)]
pub(crate) struct Order {
    pub(crate) oid: Oid,
    pub(crate) name: String,
    /// 0 for an expression.
    pub(crate) columns: Vec<i16>,
    pub(crate) is_unique: bool,
    pub(crate) is_asynchronous: bool,
    /// Whether a layout may choose its scope.
    pub(crate) is_free: bool,
    /// Of one that is global now.
    pub(crate) entries: Option<Spread>,
}

/// A table.
#[derive(Debug)]
pub(crate) struct Subject {
    pub(crate) table: Arc<Table>,
    pub(crate) bytes: u64,
    /// Whether a layout may change it.
    pub(crate) is_free: bool,
    pub(crate) rows: Spread,
    pub(crate) orders: Vec<Order>,
    /// Those that use it, the oldest first.
    pub(crate) transactions: Vec<usize>,
    /// The weight of all its accesses, and of those in transactions that use other tables too.
    pub(crate) uses: f64,
    pub(crate) shared_uses: f64,
}

/// See [`sample::Access`].
#[derive(Debug)]
pub(crate) struct Access {
    pub(crate) table: usize,
    pub(crate) kind: Kind,
    pub(crate) statement: u16,
    pub(crate) rows: u32,
    pub(crate) values: Vec<Known>,
    pub(crate) assigned: Vec<i16>,
}

impl Access {
    pub(crate) fn known(&self, column: i16) -> Option<Known> {
        self.values.iter().copied().find(|known| known.0 == column)
    }

    /// Whether the rows can be found by that column.
    pub(crate) fn gives(&self, column: i16) -> bool {
        self.known(column).is_some_and(|known| known.1 != Origin::Found)
    }

    pub(crate) fn writes(&self) -> bool {
        !matches!(self.kind, Kind::Read | Kind::Lock)
    }
}

#[derive(Debug)]
pub(crate) struct Transaction {
    pub(crate) weight: f64,
    pub(crate) seed: u32,
    pub(crate) accesses: Vec<Access>,
}

#[derive(Debug, Default)]
pub(crate) struct Model {
    /// Each with its worker. The first `homes` take new partitions, and have the first workers.
    pub(crate) groups: Vec<(GroupId, usize)>,
    pub(crate) homes: usize,
    pub(crate) workers: Vec<WorkerId>,
    pub(crate) subjects: Vec<Subject>,
    pub(crate) positions: BTreeMap<Oid, usize>,
    pub(crate) transactions: Vec<Transaction>,
    pub(crate) dominated: BTreeSet<(Oid, i16)>,
}

impl Model {
    pub(crate) fn new(state: &CatalogState, mut evidence: Evidence) -> Self {
        let (workers, homes): (Vec<_>, Vec<_>) = state.open_homes().into_iter().unzip();
        let mut model = Self {
            homes: homes.len(),
            groups: homes.into_iter().zip(0..).collect(),
            workers,
            dominated: evidence.dominated,
            ..Self::default()
        };
        for table in state.tables().filter(|table| !table.is_mirror()) {
            let bytes = evidence.bytes.get(&table.oid).copied().unwrap_or(0);
            if let Some(subject) = model.subject(state, table, bytes) {
                model.positions.insert(table.oid, model.subjects.len());
                model.subjects.push(subject);
            }
        }
        evidence.samples.sort_by_key(|sample| std::cmp::Reverse(sample.age_ms));
        evidence.samples.into_iter().for_each(|sample| model.add_transaction(state, sample));
        model
    }

    /// The share of a table's transactions that write it. The older half may have loaded it, and
    /// does not count.
    pub(crate) fn write_share(&self, table: usize) -> f64 {
        let own = &self.subjects[table].transactions;
        let later = || own[own.len() / 2..].iter().map(|at| &self.transactions[*at]);
        let writes =
            |it: &&Transaction| it.accesses.iter().any(|it| it.table == table && it.writes());
        later().filter(writes).map(|it| it.weight).sum::<f64>()
            / later().map(|it| it.weight).sum::<f64>()
    }

    fn group(&mut self, state: &CatalogState, id: GroupId) -> usize {
        self.groups.iter().position(|(known, _)| *known == id).unwrap_or_else(|| {
            let home = state.home_of(id).unwrap_or_default();
            let worker =
                self.workers.iter().position(|known| *known == home).unwrap_or_else(|| {
                    self.workers.push(home);
                    self.workers.len() - 1
                });
            self.groups.push((id, worker));
            self.groups.len() - 1
        })
    }

    /// Exact for hashing by one column. Other keys are taken to fall evenly on the partitions.
    fn spread(&mut self, state: &CatalogState, by: &Partitioning, map: &PartitionMap) -> Spread {
        let groups: Vec<usize> =
            map.partitions.iter().map(|it| self.group(state, it.group)).collect();
        if by.method == PartitionMethod::Range || by.key.hash_buckets <= 1 {
            return Spread::new(by.columns.iter().copied().take(1).collect(), groups);
        }
        let buckets = by.key.hash_buckets.min(BUCKETS_MAX);
        let owner = |bucket| {
            let prefix = bucket_prefix(bucket, buckets);
            groups[map.partitions.partition_point(|it| *it.lower <= prefix[..]).saturating_sub(1)]
        };
        Spread::new(by.columns.clone(), (0..buckets).map(owner).collect())
    }

    fn subject(&mut self, state: &CatalogState, table: &Arc<Table>, bytes: u64) -> Option<Subject> {
        let map = state.partition_map(table.storage)?;
        state.schema(table.schema).filter(|schema| schema.owner.is_none())?;
        let own_key = table.keys().filter(|key| key.enforced_by == Enforcement::TableKey);
        let own_key = own_key.take(1).map(|key| Order {
            oid: key.oid,
            name: key.name.clone(),
            columns: key.columns.clone(),
            is_unique: true,
            is_asynchronous: false,
            is_free: true,
            entries: None,
        });
        let indexes = state.indexes_of(table).filter(|index| index.has_entries());
        let indexes: Vec<_> = indexes.map(|index| self.order(state, table, index)).collect();
        let is_settled = state.indexes_of(table).all(|index| index.state == IndexState::Ready);
        let is_plain = table.partition_key.is_none() && table.materialized.is_none();
        let is_pinned = map.is_pinned() || !table.partitioning.key.salts.is_empty();
        Some(Subject {
            table: Arc::clone(table),
            bytes,
            is_free: is_plain && is_settled && !is_pinned && table.mirroring.is_none(),
            rows: self.spread(state, &table.partitioning, &map),
            orders: own_key.chain(indexes).take(INDEXES_MAX).collect(),
            transactions: Vec::new(),
            uses: 0.0,
            shared_uses: 0.0,
        })
    }

    fn order(&mut self, state: &CatalogState, table: &Table, index: &Index) -> Order {
        let key = table.uniques.iter().find(|key| key.enforced_by == Enforcement::Index(index.oid));
        let entries = match (&index.scope, state.partition_map(index.storage)) {
            (IndexScope::Global { partitioning, .. }, Some(map)) => {
                Some(self.spread(state, partitioning, &map))
            }
            _ => None,
        };
        Order {
            oid: index.oid,
            name: index.name.clone(),
            columns: index.columns.iter().map(|column| column.attnum).collect(),
            is_unique: index.unique || key.is_some(),
            is_asynchronous: index.is_asynchronous(),
            is_free: !index.calls_routines() && key.is_none_or(|key| !key.is_exclusion()),
            entries,
        }
    }

    fn add_transaction(&mut self, state: &CatalogState, sample: Sample) {
        let mut accesses = Vec::new();
        for sample::Access { table, kind, statement, rows, values, assigned } in sample.accesses {
            if let Some(table) = self.positions.get(&Oid(table)).copied() {
                let access = Access { table, kind, statement, rows, values, assigned };
                let checks = self.checks(state, &access);
                accesses.extend([access].into_iter().chain(checks));
            }
        }
        let Some(first) = accesses.first().map(|access| access.table) else { return };
        let (number, weight) = (self.transactions.len(), f64::from(sample.weight));
        let is_shared = accesses.iter().any(|access| access.table != first);
        for access in &accesses {
            let subject = &mut self.subjects[access.table];
            subject.uses += weight;
            subject.shared_uses += if is_shared { weight } else { 0.0 };
            if subject.transactions.last() != Some(&number) {
                subject.transactions.push(number);
            }
        }
        self.transactions.push(Transaction { weight, seed: sample.seed, accesses });
    }

    /// What foreign keys add to a write: locks on parents, and searches for children.
    fn checks(&self, state: &CatalogState, access: &Access) -> Vec<Access> {
        let table = &self.subjects[access.table].table;
        let across = |to: Oid, kind, own: &[i16], theirs: &[i16]| {
            let value = |(own, theirs): (&i16, &i16)| match access.known(*own) {
                Some(Known(_, Origin::Found, hash)) => Known(*theirs, Origin::Joined, hash),
                Some(Known(_, origin, hash)) => Known(*theirs, origin, hash),
                None => Known(*theirs, Origin::Computed, 0),
            };
            Some(Access {
                table: *self.positions.get(&to)?,
                kind,
                statement: access.statement,
                rows: 1,
                values: own.iter().zip(theirs).map(value).collect(),
                assigned: Vec::new(),
            })
        };
        let is_set = |key: &&ForeignKey| match access.kind {
            Kind::Insert => key.columns.iter().all(|column| access.gives(*column)),
            _ => key.columns.iter().any(|column| access.assigned.contains(column)),
        };
        let parents = table.foreign_keys.iter().filter(is_set);
        let parents = parents
            .map(|key| across(key.referenced, Kind::Lock, &key.columns, &key.referenced_columns));
        let children = (access.kind == Kind::Delete).then(|| state.referencing(table.oid));
        let children = children.into_iter().flatten().flat_map(|child| {
            child.foreign_keys.iter().filter(|key| key.referenced == table.oid).map(|key| {
                let cascades = key.on_delete == ReferentialAction::Cascade;
                let kind = if cascades { Kind::Delete } else { Kind::Read };
                across(child.oid, kind, &key.referenced_columns, &key.columns)
            })
        });
        parents.chain(children).flatten().collect()
    }
}
