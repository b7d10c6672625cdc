//! A disk in memory, on which a crash loses what was not synced: all of it, a part of it, or
//! nothing, in any order, torn anywhere.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use storage::disk::{DirectoryLock, Disk, DiskFile};

use crate::random::RandomSource;

#[derive(Clone, Debug)]
enum Change {
    Write { offset: u64, bytes: Vec<u8> },
    SetLen(u64),
}

impl Change {
    fn apply(&self, to: &mut Vec<u8>) {
        match self {
            Self::Write { offset, bytes } => {
                let (begin, end) = (index(*offset), index(*offset) + bytes.len());
                if to.len() < end {
                    to.resize(end, 0);
                }
                to[begin..end].copy_from_slice(bytes);
            }
            Self::SetLen(len) => to.resize(index(*len), 0),
        }
    }
}

fn index(offset: u64) -> usize {
    usize::try_from(offset).expect("simulated files are small")
}

#[derive(Debug, Default)]
struct Contents {
    /// What reads see.
    data: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<Change>,
}

type Names = BTreeMap<PathBuf, Arc<Mutex<Contents>>>;

/// A change of a name: the file that is there from now on, and the name that it had.
#[derive(Debug)]
struct NameChange {
    path: PathBuf,
    file: Option<Arc<Mutex<Contents>>>,
    from: Option<PathBuf>,
}

impl NameChange {
    fn apply(&self, to: &mut Names) {
        if let Some(from) = &self.from {
            to.remove(from);
        }
        match &self.file {
            Some(file) => to.insert(self.path.clone(), Arc::clone(file)),
            None => to.remove(&self.path),
        };
    }
}

#[derive(Debug, Default)]
struct State {
    /// Which life of the node may use the disk.
    life: u32,
    names: Names,
    durable_names: Names,
    unsynced_names: Vec<NameChange>,
}

/// Receives the events of a disk.
pub(crate) trait DiskOwner: Send + Sync {
    /// The node dies in the middle of an operation.
    fn dies(&self);
    /// A sync has failed, so that the node will take no more writes.
    fn is_broken(&self);
    /// Whether syncs do nothing: an injected bug.
    fn sync_lies(&self) -> bool;
}

/// The disk itself, which outlives the node's lives.
#[derive(Clone)]
pub(crate) struct SimulatedDisk {
    state: Arc<Mutex<State>>,
    random: RandomSource,
    owner: Arc<dyn DiskOwner>,
    /// The life that this handle belongs to.
    life: u32,
}

impl std::fmt::Debug for SimulatedDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SimulatedDisk")
    }
}

impl SimulatedDisk {
    pub(crate) fn new(random: RandomSource, owner: Arc<dyn DiskOwner>) -> Self {
        Self { state: Arc::default(), random, owner, life: 0 }
    }

    /// The power goes: whoever uses the disk now can do so no longer.
    pub(crate) fn cut_off(&self) {
        self.state.lock().life += 1;
    }

    /// The disk as the next life finds it.
    pub(crate) fn after_crash(&self) -> Self {
        let mut state = self.state.lock();
        state.life += 1;
        let kept = self.random.below(state.unsynced_names.len() as u64 + 1);
        for change in std::mem::take(&mut state.unsynced_names).iter().take(index(kept)) {
            change.apply(&mut state.durable_names);
        }
        state.names = state.durable_names.clone();
        for file in state.names.values() {
            self.lose_unsynced(&mut file.lock());
        }
        let life = state.life;
        drop(state);
        Self { life, ..self.clone() }
    }

    /// Flips a bit in some pages of one of the files that are meant.
    pub(crate) fn damage(&self, is_meant: impl Fn(&Path) -> bool) {
        let state = self.state.lock();
        let files: Vec<_> = state.names.iter().filter(|(path, _)| is_meant(path)).collect();
        if files.is_empty() {
            return;
        }
        let file = &mut *self.random.pick(&files).1.lock();
        let permille = *self.random.pick(&[50, 200, 1_000]);
        for at in (0..file.data.len().min(file.durable.len())).step_by(4_096) {
            if self.random.permille(permille) {
                file.data[at] ^= 1;
                file.durable[at] ^= 1;
            }
        }
    }

    fn lose_unsynced(&self, file: &mut Contents) {
        if file.unsynced.is_empty() {
            return;
        }
        let (kept_permille, is_torn) =
            (*self.random.pick(&[0, 500, 1_000]), self.random.permille(500));
        for change in std::mem::take(&mut file.unsynced) {
            if !self.random.permille(kept_permille) {
                continue;
            }
            match change {
                Change::Write { offset, mut bytes } if is_torn && self.random.permille(300) => {
                    bytes.truncate(index(self.random.below(bytes.len() as u64 + 1)));
                    Change::Write { offset, bytes }.apply(&mut file.durable);
                }
                whole => whole.apply(&mut file.durable),
            }
        }
        file.data = file.durable.clone();
    }

    /// Begins an operation: none of a life that has ended, and maybe the last one of this.
    fn step(&self) -> io::Result<()> {
        self.check()?;
        if self.random.per_million(self.random.fault_rates().disk_death_per_million) {
            self.owner.dies();
            return Err(dead());
        }
        Ok(())
    }

    fn check(&self) -> io::Result<()> {
        if self.state.lock().life == self.life { Ok(()) } else { Err(dead()) }
    }

    fn change_name(&self, change: NameChange) -> io::Result<()> {
        self.step()?;
        let mut state = self.state.lock();
        change.apply(&mut state.names);
        state.unsynced_names.push(change);
        Ok(())
    }

    fn find(&self, path: &Path) -> io::Result<Arc<Mutex<Contents>>> {
        self.check()?;
        let found = self.state.lock().names.get(path).cloned();
        found.ok_or_else(|| {
            io::Error::new(io::ErrorKind::NotFound, format!("{} is not there", path.display()))
        })
    }

    fn handle(&self, contents: Arc<Mutex<Contents>>) -> Arc<dyn DiskFile> {
        Arc::new(SimulatedFile { disk: self.clone(), contents })
    }
}

fn dead() -> io::Error {
    io::Error::other("the node is dead")
}

#[derive(Debug)]
struct SimulatedFile {
    disk: SimulatedDisk,
    contents: Arc<Mutex<Contents>>,
}

impl SimulatedFile {
    fn change(&self, change: Change) {
        let mut contents = self.contents.lock();
        change.apply(&mut contents.data);
        contents.unsynced.push(change);
    }
}

impl DiskFile for SimulatedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.disk.check()?;
        let contents = self.contents.lock();
        let begin = index(offset);
        let found = contents
            .data
            .get(begin..begin + buffer.len())
            .ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
        buffer.copy_from_slice(found);
        Ok(())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let lives = self.disk.check().is_ok();
        let begun = self.disk.step();
        if lives {
            // Of the operation in which a node dies the crash takes what it likes.
            self.change(Change::Write { offset, bytes: bytes.to_vec() });
        }
        begun
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.step()?;
        if self.disk.random.per_million(self.disk.random.fault_rates().sync_error_per_million) {
            self.disk.owner.is_broken();
            return Err(io::Error::other("the disk has failed to sync"));
        }
        if self.disk.owner.sync_lies() {
            return Ok(());
        }
        let contents = &mut *self.contents.lock();
        for change in contents.unsynced.drain(..) {
            change.apply(&mut contents.durable);
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        self.disk.check()?;
        Ok(self.contents.lock().data.len() as u64)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.disk.step()?;
        self.change(Change::SetLen(len));
        Ok(())
    }
}

impl Disk for SimulatedDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.handle(self.find(path)?))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = Arc::<Mutex<Contents>>::default();
        self.change_name(NameChange {
            path: path.to_owned(),
            file: Some(Arc::clone(&file)),
            from: None,
        })?;
        Ok(self.handle(file))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        Ok(self.find(path)?.lock().data.clone())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let file = self.find(from)?;
        self.change_name(NameChange {
            path: to.to_owned(),
            file: Some(file),
            from: Some(from.to_owned()),
        })
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.find(path)?;
        self.change_name(NameChange { path: path.to_owned(), file: None, from: None })
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let inside: Vec<_> =
            self.state.lock().names.keys().filter(|name| name.starts_with(path)).cloned().collect();
        inside.iter().try_for_each(|name| self.remove(name))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        self.check()?;
        let state = self.state.lock();
        // A directory exists as long as it has a file.
        let inside: BTreeSet<_> = state
            .names
            .keys()
            .filter_map(|path| path.strip_prefix(directory).ok()?.iter().next())
            .collect();
        Ok(inside.into_iter().map(|name| name.to_string_lossy().into_owned()).collect())
    }

    fn create_dir(&self, _: &Path) -> io::Result<()> {
        self.check()
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.step()?;
        let state = &mut *self.state.lock();
        let (synced, others) = std::mem::take(&mut state.unsynced_names)
            .into_iter()
            .partition(|change: &NameChange| change.path.parent() == Some(path));
        let synced: Vec<NameChange> = synced;
        synced.iter().for_each(|change| change.apply(&mut state.durable_names));
        state.unsynced_names = others;
        Ok(())
    }

    fn lock(&self, _: &Path) -> io::Result<Option<DirectoryLock>> {
        // A life that has ended is refused anyhow.
        self.check()?;
        Ok(Some(Box::new(())))
    }
}
