//! The store under damage, old copies and failing disks.

use std::sync::atomic::{AtomicI64, Ordering};

use common::enums::{EnumDefinition, EnumLabel, EnumType};
use common::ids::Timestamp;
use common::user_types::{UserType, UserTypeKind};
use redb::BackendError;
use redb::backends::InMemoryBackend;

use super::*;
use crate::objects::Schema;
use crate::state::changes::Change;

fn with_schema(state: &CatalogState, number: u32) -> CatalogState {
    let schema = Schema {
        oid: Oid(20_000 + number),
        name: format!("s{number}"),
        owner: None,
        database: crate::objects::databases::POSTGRES,
    };
    state.apply(&[Change::CreateSchema(schema)], Timestamp::MIN).unwrap()
}

/// Adds schemas in one run; returns the last state.
fn add_schemas(directory: &Path, numbers: std::ops::Range<u32>) -> CatalogState {
    let (store, Stored { mut state, .. }) = Store::open(directory).unwrap();
    for number in numbers {
        let next = with_schema(&state, number);
        store.save(&state, &next, 0, Vec::new()).unwrap();
        state = next;
    }
    state
}

fn bytes_of(state: &CatalogState) -> Bytes {
    pack(&state.snapshot())
}

fn assert_refused(directory: &Path, name: &str) {
    for error in [Store::check(directory).unwrap_err(), Store::open(directory).unwrap_err()] {
        assert!(
            matches!(&error, CatalogError::Damaged { path, .. } if path.ends_with(name)),
            "{error}"
        );
    }
}

#[test]
fn a_type_comes_back_as_it_was_changed_last() {
    let directory = tempfile::tempdir().unwrap();
    let mood = |labels: &[&str]| {
        let label = |(name, value): (&&str, i64)| EnumLabel {
            oid: Oid(16_390),
            value,
            name: (*name).to_owned(),
        };
        let (oid, array_oid) = (Oid(16_384), Oid(16_385));
        let labels = labels.iter().zip(1..).map(label).collect();
        let definition = EnumDefinition {
            oid,
            array_oid,
            name: "mood".into(),
            display_name: "mood".into(),
            labels,
        };
        let kind = UserTypeKind::Enum(EnumType::intern(definition));
        UserType { oid, array_oid, schema: crate::state::PUBLIC_SCHEMA, name: "mood".into(), kind }
    };
    let (store, Stored { state: first, .. }) = Store::open(directory.path()).unwrap();
    let routine = Change::PutRoutine(Box::new(crate::objects::routines::tests::routine(
        Oid(16_386),
        crate::state::PUBLIC_SCHEMA,
    )));
    let second =
        first.apply(&[Change::CreateType(mood(&["sad"])), routine], Timestamp::MIN).unwrap();
    store.save(&first, &second, 0, Vec::new()).unwrap();
    let third = second.apply(&[Change::AlterType(mood(&["sad", "ok"]))], Timestamp::MIN).unwrap();
    store.save(&second, &third, 0, Vec::new()).unwrap();
    drop(store);
    let loaded = Store::open(directory.path()).unwrap().1.state;
    assert_eq!(bytes_of(&loaded), bytes_of(&third));
    let UserTypeKind::Enum(found) = loaded.user_type(Oid(16_384)).unwrap().kind else {
        panic!("an enum")
    };
    assert_eq!(found.definition().labels.len(), 2);
}

#[test]
fn a_flipped_bit_is_refused_or_harmless() {
    let directory = tempfile::tempdir().unwrap();
    let expected = bytes_of(&add_schemas(directory.path(), 0..20));
    let [entries, marks] =
        [ENTRIES_FILE, MARKS_FILE].map(|name| std::fs::read(directory.path().join(name)).unwrap());
    let flipped = |bytes: &[u8], at: usize, bit: usize| {
        let mut bytes = bytes.to_vec();
        bytes[at] ^= 1 << (bit % 8);
        bytes
    };
    for at in 0..marks.len() {
        assert!(Marks::decode(&flipped(&marks, at, at)).is_err(), "byte {at}");
    }
    // Every bit of the byte that selects redb's commit slot, parts of its header, and a sample of
    // the bytes in use.
    let used: Vec<usize> = (320..entries.len()).filter(|at| entries[*at] != 0).collect();
    let sample = (0..320).step_by(3).chain(used.iter().copied().step_by(used.len() / 150));
    let mut refused = 0;
    for (at, bit) in (0..8).map(|bit| (9, bit)).chain(sample.map(|at| (at, at))) {
        match load(directory.path(), flipped(&entries, at, bit), &marks) {
            Ok(loaded) => assert_eq!(bytes_of(&loaded.stored.state), expected, "byte {at}"),
            Err(CatalogError::Damaged { what, .. }) if what != "its structure cannot be read" => {
                refused += 1
            }
            Err(error) => panic!("byte {at}: {error}"),
        }
    }
    assert!(refused > 20, "{refused}");
}

#[test]
fn a_missing_old_or_foreign_file_is_refused() {
    for name in [ENTRIES_FILE, MARKS_FILE] {
        let [directory, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let path = directory.path().join(name);
        add_schemas(directory.path(), 0..2);
        add_schemas(other.path(), 0..9);
        let old = std::fs::read(&path).unwrap();
        add_schemas(directory.path(), 2..3);
        let current = std::fs::read(&path).unwrap();
        for wrong in [&old[..], &current[..current.len() / 200], &[]] {
            std::fs::write(&path, wrong).unwrap();
            assert_refused(directory.path(), name);
        }
        std::fs::copy(other.path().join(name), &path).unwrap();
        assert_refused(directory.path(), ENTRIES_FILE);
        std::fs::remove_file(&path).unwrap();
        assert_refused(directory.path(), name);
        std::fs::write(&path, current).unwrap();
        add_schemas(directory.path(), 3..4);
    }
}

/// A file in memory whose writes and syncs fail once a count is used up.
#[derive(Clone, Debug)]
struct Failing {
    file: Arc<InMemoryBackend>,
    left: Arc<AtomicI64>,
}

impl Failing {
    fn pair(entries: &[u8]) -> [Self; 2] {
        let left = Arc::new(AtomicI64::new(i64::MAX));
        let files = [(); 2].map(|()| Self { file: Arc::default(), left: Arc::clone(&left) });
        files[0].write(0, entries).unwrap();
        files
    }

    fn allow(&self, steps: i64) {
        self.left.store(steps, Ordering::SeqCst);
    }

    fn step(&self) -> io::Result<()> {
        if self.left.fetch_sub(1, Ordering::SeqCst) > 0 {
            Ok(())
        } else {
            Err(io::ErrorKind::StorageFull.into())
        }
    }
}

impl StorageBackend for Failing {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.step()?;
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.step()?)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), BackendError> {
        self.step()?;
        self.file.set_len(self.len()?.max(offset + bytes.len() as u64))?;
        self.file.write(offset, bytes)
    }
}

fn open_failing([entries, marks]: &[Failing; 2]) -> Result<(Store, Stored), CatalogError> {
    Store::open_backends(entries.clone(), marks.clone())
}

#[test]
fn a_failed_commit_leaves_nothing_and_the_next_one_works() {
    let mut was_uncertain = false;
    for steps in 0.. {
        let files = Failing::pair(&[]);
        let (store, Stored { state, .. }) = open_failing(&files).unwrap();
        files[0].allow(steps);
        let Err(error) = store.save(&state, &with_schema(&state, 1), 0, Vec::new()) else { break };
        files[0].allow(i64::MAX);
        let after_a_crash = load(
            Path::new(""),
            file::contents(&files[0]).unwrap(),
            &file::contents(&files[1]).unwrap(),
        )
        .unwrap();
        match error {
            CatalogError::Uncertain { .. } => was_uncertain = true,
            _ => assert_eq!(bytes_of(&after_a_crash.stored.state), bytes_of(&state), "{error}"),
        }
        let other = with_schema(&state, 2);
        store.save(&state, &other, 0, Vec::new()).unwrap();
        drop(store);
        assert_eq!(
            bytes_of(&open_failing(&files).unwrap().1.state),
            bytes_of(&other),
            "after {steps} steps"
        );
    }
    assert!(was_uncertain, "the sync has failed once");
}

#[test]
fn the_migration_can_be_interrupted_at_every_step() {
    let directory = tempfile::tempdir().unwrap();
    let archive = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../tests/upgrade/fixtures/format-1/start-killed.tar.gz"
    );
    assert!(
        std::process::Command::new("tar")
            .arg("-xzf")
            .arg(archive)
            .arg("-C")
            .arg(directory.path())
            .status()
            .unwrap()
            .success()
    );
    let old = std::fs::read(directory.path().join("data/catalog").join(ENTRIES_FILE)).unwrap();
    let expected = load(Path::new(""), old.clone(), &[]).unwrap();
    assert!(expected.header.is_none() && !expected.stored.sequence_states.is_empty());
    for steps in 0.. {
        let files = Failing::pair(&old);
        files[0].allow(steps);
        let is_done = open_failing(&files).is_ok();
        files[0].allow(i64::MAX);
        drop(open_failing(&files).unwrap());
        let (store, stored) = open_failing(&files).unwrap();
        assert_eq!(
            (bytes_of(&stored.state), &stored.sequence_states),
            (bytes_of(&expected.stored.state), &expected.stored.sequence_states)
        );
        assert_eq!(
            (store.mark(Counter::Oracle), store.mark(Counter::Ids)),
            (expected.marks.oracle, expected.marks.ids)
        );
        if is_done {
            break;
        }
    }
}
