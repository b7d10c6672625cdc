//! From the bytes of the two files to what they hold, if they are intact and belong together.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use bytes::Bytes;
use common::ids::{CatalogVersion, FIRST_USER_OID, Oid, WorkerId};
use rpc::identity::{ClusterId, RunId};

use crate::error::CatalogError;
use crate::state::CatalogState;
use crate::state::delta::{Delta, Entry};
use crate::store::entries::{self, Found, Header};
use crate::store::marks::Marks;
use crate::store::{ENTRIES_FILE, FORMAT, Fault, Head, MARKS_FILE, Stored, unpack};

/// What a start finds.
pub(super) struct Loaded {
    pub(super) stored: Stored,
    pub(super) marks: Marks,
    /// `None` if nothing was committed in the current format yet.
    pub(super) header: Option<Header>,
}

/// A missing file is given as an empty one.
pub(super) fn load(
    directory: &Path,
    entries: Vec<u8>,
    marks: &[u8],
) -> Result<Loaded, CatalogError> {
    let (entries_path, marks_path) = (directory.join(ENTRIES_FILE), directory.join(MARKS_FILE));
    let marks = Marks::decode(marks).map_err(|fault| fault.at(&marks_path))?;
    let found = entries::read(entries).map_err(|fault| fault.at(&entries_path))?;
    let acknowledged = marks.map_or(0, |marks| marks.commits);
    let (header, entries) = match found {
        Found::Entries(header, entries) => (header, entries),
        Found::Nothing if acknowledged > 0 => {
            return Err(Fault::damaged("it is missing or empty").at(&entries_path));
        }
        Found::Format1(_) if acknowledged > 0 => {
            return Err(Fault::damaged("it is a copy from before the upgrade").at(&entries_path));
        }
        Found::Nothing => return Ok(first(Stored::of(CatalogState::new()), 0, None)),
        Found::Format1(old) => {
            let state = CatalogState::from_snapshot(&old.snapshot)
                .map_err(|error| Fault::damaged(error).at(&entries_path))?;
            return Ok(first(
                Stored { sequence_states: old.sequence_states, ..Stored::of(state) },
                old.oracle_mark,
                old.ids_mark,
            ));
        }
    };
    let marks = marks.ok_or_else(|| Fault::damaged("it is missing or empty").at(&marks_path))?;
    if header.format != FORMAT {
        return Err(Fault::Format(header.format).at(&entries_path));
    }
    if header.cluster != marks.cluster {
        let what = format!(
            "it belongs to cluster {}, and {MARKS_FILE} to cluster {}",
            header.cluster, marks.cluster
        );
        return Err(Fault::damaged(what).at(&entries_path));
    }
    if header.commits < marks.commits {
        let what = format!(
            "it ends with commit {}, but commit {} was acknowledged",
            header.commits, marks.commits
        );
        return Err(Fault::damaged(what).at(&entries_path));
    }
    if marks.syncs < header.marks_syncs {
        return Err(Fault::damaged(format_args!("it is older than {ENTRIES_FILE}")).at(&marks_path));
    }
    let head = Head {
        version: header.version,
        schema_version: header.schema_version,
        made_at: header.made_at,
    };
    let mut stored = decode(head, entries).map_err(|fault| fault.at(&entries_path))?;
    stored.runs.insert(header.run, header.version);
    Ok(Loaded { stored, marks, header: Some(header) })
}

/// A store that is new, or about to be migrated.
fn first(stored: Stored, oracle: u64, ids: Option<u64>) -> Loaded {
    let ids = ids.unwrap_or(u64::from(FIRST_USER_OID.0));
    // Format 1 took session numbers from the ids, and temporary schemas that are left over are
    // named after them.
    let marks =
        Marks { cluster: ClusterId::random(), syncs: 0, commits: 0, oracle, ids, sessions: ids };
    Loaded { stored, marks, header: None }
}

pub(super) fn decode(head: Head, entries: Vec<(String, Bytes)>) -> Result<Stored, Fault> {
    let (mut objects, mut sequence_states, mut nodes, mut runs) =
        (Vec::new(), HashMap::new(), HashMap::new(), HashMap::new());
    let (mut proposals, mut revisions) = (Vec::new(), BTreeMap::new());
    for (key, value) in entries {
        let bad_key = |_| Fault::damaged(format_args!("it has the key \"{key}\""));
        match key.split_once('/') {
            Some(("stand", id)) => {
                _ = sequence_states.insert(Oid(id.parse().map_err(bad_key)?), unpack(&value)?)
            }
            Some(("node", id)) => {
                _ = nodes.insert(WorkerId(id.parse().map_err(bad_key)?), unpack(&value)?)
            }
            Some(("run", id)) => {
                _ = runs.insert(RunId(id.parse().map_err(bad_key)?), unpack(&value)?)
            }
            Some(("revision", id)) => {
                _ = revisions.insert(CatalogVersion(id.parse().map_err(bad_key)?), value)
            }
            Some(("proposal", _)) => proposals.push(unpack(&value)?),
            _ => objects.push(Entry { key, value: Some(value) }),
        }
    }
    let Head { version, schema_version, made_at } = head;
    let snapshot =
        Delta { from: CatalogVersion(0), version, schema_version, made_at, entries: objects };
    Ok(Stored {
        state: CatalogState::from_snapshot(&snapshot).map_err(Fault::damaged)?,
        sequence_states,
        nodes,
        runs,
        proposals,
        revisions,
    })
}
