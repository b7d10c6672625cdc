//! States that are computed from their predecessors equal states that are built from nothing, and a
//! step's size does not depend on the catalog's.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;

use bytes::Bytes;
use catalog::dependencies::Dependencies;
use catalog::objects::databases::{POSTGRES, TEMPLATE1};
use catalog::objects::roles::{BOOTSTRAP, ObjectPrivileges};
use catalog::objects::{Comment, Index, Partition, PartitionMap, Schema, Table};
use catalog::state::changes::{Change, RoleChange};
use catalog::state::delta::{Delta, Entry};
use catalog::state::pending::Step;
use catalog::state::{CatalogState, PUBLIC_SCHEMA};
use catalog::transaction_state::TransactionState;
use common::ids::{
    CatalogVersion, GroupId, Oid, PartitionId, RelationId, ShardId, Timestamp, TransactionId,
};
use common::msgpack;
use common::user_types::Lookup;
use proptest::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;

const NOTHING: [u8; 0] = [];
const TRANSACTION: TransactionId = TransactionId(7);

/// An object from its first fields; the others take their defaults.
fn from_fields<T: DeserializeOwned>(fields: &impl Serialize) -> T {
    msgpack::decode(&rmp_serde::to_vec(fields).unwrap()).unwrap()
}

fn table(id: u32, schema: Oid, name: &str) -> Table {
    let partitioning = ("Hash", "Fixed", NOTHING, NOTHING, (NOTHING, 0));
    from_fields(&(
        id,
        schema,
        name,
        id + 1,
        NOTHING,
        partitioning,
        (),
        NOTHING,
        NOTHING,
        NOTHING,
        NOTHING,
    ))
}

fn index(id: u32, table: &Table) -> Index {
    from_fields(&(
        id,
        table.schema,
        format!("i{id}"),
        table.oid,
        id + 1,
        NOTHING,
        NOTHING,
        (NOTHING, 0),
        false,
        "Local",
        "Ready",
        NOTHING,
    ))
}

fn map(storage: u32) -> Change {
    let partition =
        Partition::new(PartitionId(storage.into()), Bytes::new(), GroupId(storage % 3), ShardId(0));
    Change::PutPartitionMap(PartitionMap {
        relation: RelationId(storage),
        partitions: vec![partition],
        raised_at: Timestamp::MIN,
        readable_from: None,
        origin: None,
        complete_from: Timestamp::MIN,
    })
}

fn create(id: u32) -> Vec<Change> {
    vec![Change::CreateTable(table(id, PUBLIC_SCHEMA, &format!("t{id}"))), map(id + 1)]
}

fn apply(state: &CatalogState, changes: &[Change]) -> Arc<CatalogState> {
    Arc::new(state.apply(changes, Timestamp::MIN).unwrap())
}

/// The changes of one statement, chosen by two numbers; `id` and the next three are unused.
fn statement(state: &CatalogState, (kind, pick): (u8, usize), id: u32) -> Vec<Change> {
    let schemas: Vec<_> = state.schemas().collect();
    let tables: Vec<_> = state.tables().collect();
    let schema = schemas[pick % schemas.len()];
    let name = format!("n{}", pick % 6);
    let Some(old) = tables.get(pick % tables.len().max(1)).map(|table| Table::clone(table)) else {
        return create(id);
    };
    let new_index = |id| Change::CreateIndex(index(id, &old));
    match kind {
        0 => vec![Change::CreateSchema(Schema {
            oid: Oid(id),
            name,
            owner: None,
            database: [POSTGRES, TEMPLATE1][pick % 2],
        })],
        1 => vec![Change::RenameSchema(schema.oid, name)],
        2 => vec![Change::DropSchema(schema.oid)],
        3 => vec![Change::DropTable(old.oid)],
        4 => vec![Change::AlterTable(Table { name, ..old })],
        5 => vec![new_index(id), map(id + 1)],
        6 => old.indexes.first().map(|index| Change::DropIndex(*index)).into_iter().collect(),
        7 => {
            let indexes = old.indexes.iter().map(|index| Change::DropIndex(*index));
            indexes
                .chain([
                    Change::AlterTable(Table { storage: RelationId(id), ..old.clone() }),
                    map(id),
                    new_index(id + 2),
                ])
                .collect()
        }
        8 => {
            let exchange = |index: &Oid| Change::ExchangeStorage {
                tables: (old.oid, old.oid),
                indexes: vec![(*index, Oid(id))],
            };
            old.indexes
                .first()
                .map(|index| vec![new_index(id), exchange(index), Change::DropIndex(Oid(id))])
                .unwrap_or_default()
        }
        9 => vec![
            Change::CreateTable(Table { parents: vec![old.oid], ..table(id, old.schema, &name) }),
            map(id + 1),
        ],
        _ => vec![Change::CreateTable(table(id, schema.oid, &name)), map(id + 1)],
    }
}

/// A description without the earlier key spaces of its maps, which only a commit records.
fn without_origins(description: &str) -> Vec<String> {
    let cut = |line: &str| match line.find(", origin: ").zip(line.rfind(", complete_from: ")) {
        Some((start, end)) => [&line[..start], &line[end..]].concat(),
        None => line.to_owned(),
    };
    description.lines().map(cut).collect()
}

/// What a state's objects are and what its lookups answer. The lookups are checked against scans on
/// the way.
fn describe(state: &CatalogState) -> String {
    let mut out = String::new();
    for schema in state.schemas() {
        assert!(
            state
                .tables_in(schema.oid)
                .eq(state.tables().filter(|table| table.schema == schema.oid))
        );
        for name in
            (0..6).map(|n| format!("n{n}")).filter(|_| schema.database == state.own_database())
        {
            let scanned =
                state.tables().find(|table| table.schema == schema.oid && table.name == name);
            assert_eq!(state.table_named(&schema.name, &name).as_ref(), scanned);
            writeln!(
                out,
                "{schema:?} {:?}",
                state.user_types().named(&schema.name, &name).map(|ty| ty.oid)
            )
            .unwrap();
        }
    }
    for table in state.tables() {
        assert!(
            state
                .children(table.oid)
                .eq(state.tables().filter(|child| child.parents.contains(&table.oid)))
        );
        assert_eq!(state.table_of_storage(table.storage).as_ref(), Some(table));
        assert_eq!(state.indexes_of(table).count(), table.indexes.len());
        writeln!(out, "{table:?} {:?}", state.user_types().of_relation(table.oid)).unwrap();
    }
    for map in state.partition_maps() {
        writeln!(out, "{map:?} {:?}", state.bounds(map.relation)).unwrap();
    }
    for group in (0..3).map(GroupId) {
        assert_eq!(
            state.partitions_on(group),
            state.partition_maps().filter(|map| map.partitions[0].group == group).count()
        );
    }
    writeln!(
        out,
        "{:?} {}",
        state.indexes().collect::<Vec<_>>(),
        state.user_types().of_relations().count()
    )
    .unwrap();
    out
}

/// A catalog node, another node that follows it, and one transaction after another.
struct Cluster {
    whole: Arc<CatalogState>,
    replica: Arc<CatalogState>,
    public: Arc<CatalogState>,
    database: CatalogState,
    /// What applying only the committed changes gives.
    committed: Arc<CatalogState>,
    made: Vec<Vec<Change>>,
    transaction: TransactionState,
}

impl Cluster {
    fn new() -> Self {
        let whole = Arc::new(CatalogState::new());
        let replica = Arc::new(CatalogState::from_snapshot(&whole.snapshot()).unwrap());
        Self {
            database: replica.of_database(POSTGRES),
            public: Arc::clone(&replica),
            transaction: TransactionState::new(TRANSACTION, Arc::clone(&replica)),
            committed: Arc::clone(&whole),
            made: Vec::new(),
            replica,
            whole,
        }
    }

    fn propose(&mut self, step: Step) {
        self.publish(apply(&self.whole, &[Change::OfTransaction(TRANSACTION, step)]));
    }

    fn publish(&mut self, next: Arc<CatalogState>) {
        self.replica = Arc::new(self.replica.with_delta(&next.delta_from(&self.whole)).unwrap());
        self.whole = next;
        self.public = self.replica.public_after(&self.public);
        self.database = self.public.of_database_after(&self.database);
    }

    fn advance(&mut self, next: TransactionState) {
        if let Some(uncommitted) = next.pending_since(&self.transaction, "node") {
            self.propose(Step::Add(uncommitted));
        }
        self.transaction = next.at_version_of(Arc::clone(&self.public));
    }

    fn end(&mut self, commits: bool) {
        let changes = std::mem::take(&mut self.made).concat();
        if commits {
            // A commit also raises the epochs of the tables whose writers must bind again.
            let commit = Change::OfTransaction(TRANSACTION, Step::Publish(changes.clone()));
            self.committed = apply(&self.committed, &[commit]);
        }
        self.propose(if commits { Step::Publish(changes) } else { Step::Discard });
        self.transaction = TransactionState::new(TRANSACTION, Arc::clone(&self.public));
    }

    /// A statement of another session. The transaction ends where a lock would have kept the two
    /// apart.
    fn run_elsewhere(&mut self, changes: &[Change]) {
        let (Ok(whole), Ok(committed)) = (
            self.whole.apply(changes, Timestamp::MIN),
            self.committed.apply(changes, Timestamp::MIN),
        ) else {
            return;
        };
        if committed.schema(PUBLIC_SCHEMA).is_none() {
            return;
        }
        self.committed = Arc::new(committed);
        self.publish(Arc::new(whole));
        let rebased = self.transaction.rebased(Arc::clone(&self.public));
        rebased.iter().for_each(|rebased| drop(describe(&rebased.of_database(POSTGRES))));
        match rebased.filter(|_| self.committed.apply(&self.made.concat(), Timestamp::MIN).is_ok())
        {
            Some(rebased) => self.transaction = rebased,
            None => self.end(false),
        }
    }

    fn run(&mut self, choice: (u8, usize), id: u32) {
        match choice.0 {
            12..=14 => self.end(choice.0 != 14),
            15 => {
                self.made.pop();
                self.advance(
                    TransactionState::new(TRANSACTION, Arc::clone(&self.public))
                        .with(&self.made.concat())
                        .unwrap(),
                );
            }
            16.. => self.run_elsewhere(&statement(
                &self.committed,
                (u8::try_from(choice.1 / 7 % 12).unwrap(), choice.1),
                id,
            )),
            _ => {
                let seen = apply(&self.committed, &self.made.concat());
                let changes = statement(&seen, choice, id);
                let is_last_schema = matches!(changes[..], [Change::DropSchema(PUBLIC_SCHEMA)]);
                if let Some(next) = self.transaction.with(&changes).ok().filter(|_| !is_last_schema)
                {
                    self.made.push(changes);
                    self.advance(next);
                }
            }
        }
    }

    fn check(&self) {
        let rebuilt = Arc::new(CatalogState::from_snapshot(&self.whole.snapshot()).unwrap());
        assert_eq!(describe(&self.whole), describe(&rebuilt));
        assert_eq!(describe(&self.replica), describe(&rebuilt));
        assert_eq!(describe(&self.public), describe(&self.committed));
        assert_eq!(describe(&rebuilt.public()), describe(&self.committed));
        assert_eq!(describe(&self.database), describe(&self.committed.of_database(POSTGRES)));
        let seen = self.transaction.of_database_after(&self.database);
        assert_eq!(
            without_origins(&describe(&seen)),
            without_origins(&describe(
                &apply(&self.committed, &self.made.concat()).of_database(POSTGRES)
            ))
        );
        // Workers know every key space that the transaction sees, and the steps so far add up to
        // all pending changes.
        assert!(seen.partition_maps().all(|map| self.whole.partition_map(map.relation).is_some()));
        assert!(seen.indexes().all(|index| self.whole.table_of_storage(index.storage).is_some()));
        let whole = Step::Add(self.transaction.all_pending(&self.replica, "node"));
        let again = apply(&self.whole, &[Change::OfTransaction(TRANSACTION, whole)])
            .delta_from(&self.whole);
        assert!(again.entries.iter().all(|entry| entry.key.starts_with("shadow/")), "{again:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn incremental_states_equal_rebuilt_ones(
        choices in prop::collection::vec((0..20_u8, 0..1_000_usize), 1..60)
    ) {
        let mut cluster = Cluster::new();
        for (choice, id) in choices.into_iter().zip((20_000..).step_by(4)) {
            cluster.run(choice, id);
            cluster.check();
        }
        cluster.end(false);
        // No key space is forgotten: each is in use or dropped.
        let dropped: BTreeSet<RelationId> =
            cluster.whole.dropped_since(CatalogVersion(0)).map(|(storage, _)| storage).collect();
        prop_assert!(
            cluster
                .whole
                .partition_maps()
                .all(|map| cluster.whole.table_of_storage(map.relation).is_some())
        );
        prop_assert!(
            dropped.iter().all(|storage| cluster.whole.table_of_storage(*storage).is_none())
        );
    }
}

#[test]
fn a_step_of_a_long_transaction_is_as_small_as_its_first() {
    let mut cluster = Cluster::new();
    let mut sizes = BTreeSet::new();
    for id in (20_000..21_200).step_by(4) {
        let before = Arc::clone(&cluster.whole);
        cluster.advance(cluster.transaction.with(&create(id)).unwrap());
        let entries = cluster
            .whole
            .delta_from(&before)
            .entries
            .into_iter()
            .filter(|entry| id > 20_000 || !entry.key.starts_with("shadow/"));
        sizes.insert(entries.map(|entry| entry.value.unwrap().len()).sum::<usize>());
    }
    assert_eq!(sizes.len(), 1, "{sizes:?}");
}

#[test]
fn a_transaction_takes_over_only_independent_changes() {
    let public = apply(&CatalogState::new(), &[create(20_000), create(20_004)].concat());
    let rename = |id, name: &str| Change::AlterTable(table(id, PUBLIC_SCHEMA, name));
    let transaction = TransactionState::new(TRANSACTION, Arc::clone(&public))
        .with(&[rename(20_000, "mine")])
        .unwrap();
    let rebased = |changes: &[Change]| {
        transaction.rebased(apply(&public, changes)).map(|state| state.of_database(POSTGRES))
    };
    let seen = rebased(&[rename(20_004, "theirs")]).unwrap();
    assert_eq!(
        seen.tables().map(|table| table.name.as_str()).collect::<Vec<_>>(),
        ["mine", "theirs"]
    );
    assert!(
        rebased(&[rename(20_004, "mine")]).is_none()
            && rebased(&[rename(20_000, "theirs")]).is_none()
    );
}

#[test]
fn pending_changes_that_list_their_objects_are_hidden_and_discarded() {
    let pending = table(20_000, PUBLIC_SCHEMA, "\u{1}20000 t");
    let entry =
        |key: &str, value: Vec<u8>| Entry { key: key.to_owned(), value: Some(value.into()) };
    let mut snapshot: Delta = CatalogState::new().snapshot();
    snapshot.entries.push(entry("table/20000", rmp_serde::to_vec(&pending).unwrap()));
    snapshot.entries.push(entry(
        "shadow/7",
        rmp_serde::to_vec(&("node", [&pending], NOTHING, NOTHING, ())).unwrap(),
    ));
    let state = Arc::new(CatalogState::from_snapshot(&snapshot).unwrap());
    assert_eq!((state.tables().count(), state.public().tables().count()), (1, 0));
    let state = apply(&state, &[Change::DropCoordinator("node".to_owned())]);
    assert_eq!((state.tables().count(), state.dropped_since(CatalogVersion(0)).count()), (0, 1));
}

#[test]
fn comments_go_with_their_table() {
    let comment =
        Change::PutComment(Comment { object: Oid(20_000), attnum: 1, text: "text".to_owned() });
    let state = apply(&apply(&CatalogState::new(), &create(20_000)), &[comment]);
    assert!(apply(&state, &[Change::DropTable(Oid(20_000))]).comment(Oid(20_000), 1).is_none());
}

#[test]
fn a_binding_depends_on_what_it_looked_up() {
    let state = apply(&CatalogState::new(), &[create(20_000), create(20_004)].concat());
    let name = |name: &str| Lookup::Name { schema: "public".to_owned(), name: name.to_owned() };
    let dependencies = Dependencies::new(&state, [name("t20000"), name("t20012")].into(), true);
    let holds = |changes: &[Change]| dependencies.hold_in(&apply(&state, changes));
    let privileges = |oid| {
        Change::from(RoleChange::PutPrivileges(ObjectPrivileges::of_owner(Oid(oid), BOOTSTRAP)))
    };
    let (used, other) = (state.table(Oid(20_000)).unwrap(), state.table(Oid(20_004)).unwrap());
    assert!(holds(&create(20_008)) && holds(&[Change::DropTable(other.oid)]));
    assert!(holds(&[
        Change::CreateIndex(index(20_008, &other)),
        privileges(20_004),
        Change::RaiseEpochs(other.storage)
    ]));
    assert!(!holds(&create(20_012)), "a name that was not found");
    assert!(
        !holds(&[Change::CreateIndex(index(20_008, &used))])
            && !holds(&[Change::RaiseEpochs(used.storage)])
    );
    assert!(!holds(&[privileges(20_000)]) && !holds(&[privileges(PUBLIC_SCHEMA.0)]));
    assert!(!holds(&[Change::AlterTable(Table {
        parents: vec![used.oid],
        ..Table::clone(&other)
    })]));
}
