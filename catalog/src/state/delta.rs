//! The difference between two catalog states, in the form in which it is stored and sent.
//!
//! Each object is one entry. Its key is its kind and its id, as in `table/16384`; its value is
//! MessagePack with named fields. Values with positional fields (format 1) are read too. A snapshot
//! is the delta from nothing.

use std::fmt::Display;

use bytes::Bytes;
use common::ids::{
    CatalogVersion, GroupId, Oid, PartitionId, RelationId, Timestamp, TransactionId, WorkerId,
};
use common::msgpack;
use imbl::ordmap::DiffItem;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::CatalogError;
use crate::objects::rebalancing::{PlanId, StepId};
use crate::state::collection::{Collection, Difference, Key};
use crate::state::contents::Contents;
use crate::state::terms::Indexed;
use crate::state::{CatalogState, Dropped, cluster, databases, pending, row_types};

/// What leads from one state to another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Delta {
    /// The version that it applies to; 0 for a snapshot.
    pub from: CatalogVersion,
    /// The version that it leads to.
    pub version: CatalogVersion,
    pub schema_version: CatalogVersion,
    pub made_at: Timestamp,
    pub entries: Vec<Entry>,
}

/// One object that is new, changed or removed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Entry {
    pub key: String,
    /// `None` for a removal.
    pub value: Option<Bytes>,
}

impl CatalogState {
    /// What leads from `old` to this state.
    pub fn delta_from(&self, old: &Self) -> Delta {
        between(old.contents(), self.contents())
    }

    /// The whole state.
    pub fn snapshot(&self) -> Delta {
        between(&Contents::default(), self.contents())
    }

    /// The state that a snapshot holds. One that was stored before there were databases, roles or
    /// groups gets the ones that it implies.
    pub fn from_snapshot(snapshot: &Delta) -> Result<Self, CatalogError> {
        let mut contents = applied(&Contents::default(), snapshot)?;
        if contents.databases.is_empty() {
            databases::add_first(&mut contents);
        }
        pending::mark_listed(&mut contents);
        cluster::add_founded_groups(&mut contents);
        Ok(Self::from_contents(contents))
    }

    /// The state that a delta leads to; an error unless it starts from this version.
    pub fn with_delta(&self, delta: &Delta) -> Result<Self, CatalogError> {
        applied(self.contents(), delta).map(|contents| self.successor(contents))
    }
}

/// Defines both directions from one list, which does not compile unless it names every field of
/// [`Contents`].
macro_rules! kinds {
    ($($kind:literal $field:ident),*) => {
        fn entries(from: &Contents, to: &Contents) -> Vec<Entry> {
            let Contents { $($field,)* dropped: _, version: _, schema_version: _, made_at: _ } = to;
            let mut out = Vec::new();
            $(write($kind, &from.$field, $field, &mut out);)*
            write_dropped(from, to, &mut out);
            out
        }

        fn apply_entry(contents: &mut Contents, entry: &Entry) -> Result<(), String> {
            match entry.key.split_once('/') {
                $(Some(($kind, id)) => read(&mut contents.$field, id, entry.value.as_deref()),)*
                Some(("dropped", id)) => read_dropped(contents, id, entry.value.as_deref()),
                _ => Err("an object of an unknown kind".to_owned()),
            }
        }
    };
}

kinds! {
    "schema" schemas, "table" tables, "index" indexes, "map" maps, "worker" workers, "group" groups,
    "settings" settings, "shadow" pending_changes, "pending" pending,
    "pending_table" pending_tables, "sequence" sequences, "view" views,
    "comment" comments, "type" types, "collation" collations, "routine" routines,
    "operator" operators, "cast" casts, "database" databases,
    "role" roles, "rights" privileges, "login_settings" login_settings,
    "default_privileges" default_privileges, "policy" policies,
    "statistics" statistics, "coordinator" coordinators, "plan" plans, "steps" steps,
    "handover" handovers, "former" retired_partitions,
    "hold" holds, "restore" restores, "extension" extensions, "text_search" text_search,
    "subscription" subscriptions, "publication" publications, "slot" slots,
    "stream_member" stream_members,
    "rule" rules, "event_trigger" event_triggers
}

fn between(from: &Contents, to: &Contents) -> Delta {
    Delta {
        from: from.version,
        version: to.version,
        schema_version: to.schema_version,
        made_at: to.made_at,
        entries: entries(from, to),
    }
}

fn applied(old: &Contents, delta: &Delta) -> Result<Contents, CatalogError> {
    if delta.from != old.version {
        return Err(CatalogError::Stale { proposed_on: delta.from, current: old.version });
    }
    let mut contents = Contents {
        version: delta.version,
        schema_version: delta.schema_version,
        made_at: delta.made_at,
        ..old.clone()
    };
    apply_entries(&mut contents, &delta.entries)?;
    row_types::renew_received_views(&mut contents, old);
    Ok(contents)
}

pub(super) fn apply_entries(
    contents: &mut Contents,
    entries: &[Entry],
) -> Result<(), CatalogError> {
    let unreadable =
        |entry: &Entry, message| CatalogError::Storage { path: entry.key.clone(), message };
    entries.iter().try_for_each(|entry| {
        apply_entry(contents, entry).map_err(|message| unreadable(entry, message))
    })
}

/// The id in an entry's key.
trait Id: Key + Display {
    fn parse(text: &str) -> Option<Self>;
}

macro_rules! numeric_ids {
    ($($id:ident),*) => {$(
        impl Id for $id {
            fn parse(text: &str) -> Option<Self> {
                text.parse().ok().map(Self)
            }
        }
    )*};
}

numeric_ids!(GroupId, Oid, PartitionId, PlanId, RelationId, TransactionId, WorkerId);

impl Id for StepId {
    fn parse(text: &str) -> Option<Self> {
        let Some((plan, position)) = text.split_once('.') else {
            return Some(Self { plan: PlanId::parse(text)?, ahead: None });
        };
        Some(Self { plan: PlanId::parse(plan)?, ahead: Some(position.parse().ok()?) })
    }
}

impl Id for String {
    fn parse(text: &str) -> Option<Self> {
        Some(text.to_owned())
    }
}

fn write<K: Id, T: Serialize + 'static>(
    kind: &str,
    from: &Collection<K, T>,
    to: &Collection<K, T>,
    out: &mut Vec<Entry>,
) {
    for Difference { key, old, new } in to.differences(from) {
        let value = new.map(pack);
        // The bytes are compared because two versions of a user-defined type are equal as values.
        if old.map(pack) != value {
            out.push(Entry { key: format!("{kind}/{key}"), value });
        }
    }
}

fn write_dropped(from: &Contents, to: &Contents, out: &mut Vec<Entry>) {
    out.extend(from.dropped.diff(&to.dropped).map(|item| match item {
        DiffItem::Add(id, new) | DiffItem::Update { new: (id, new), .. } => {
            Entry { key: format!("dropped/{id}"), value: Some(pack(&(id, new))) }
        }
        DiffItem::Remove(id, _) => Entry { key: format!("dropped/{id}"), value: None },
    }));
}

fn read<K: Id, T: DeserializeOwned + Indexed>(
    objects: &mut Collection<K, T>,
    id: &str,
    value: Option<&[u8]>,
) -> Result<(), String> {
    match value {
        Some(value) => objects.insert(parse(id)?, unpack(value)?),
        None => objects.remove(&parse::<K>(id)?),
    };
    Ok(())
}

fn read_dropped(contents: &mut Contents, id: &str, value: Option<&[u8]>) -> Result<(), String> {
    let id: RelationId = parse(id)?;
    let Some(value) = value else {
        contents.dropped.remove(&id);
        return Ok(());
    };
    // The oldest stores kept the version alone.
    let of_version = |(relation, version)| {
        (relation, Dropped { version, at: Timestamp::MIN, epoch: None, readable_from: None })
    };
    let (_, dropped): (RelationId, Dropped) =
        unpack(value).or_else(|_| unpack(value).map(of_version))?;
    contents.dropped.insert(id, dropped);
    Ok(())
}

fn parse<K: Id>(id: &str) -> Result<K, String> {
    K::parse(id).ok_or_else(|| "an invalid id".to_owned())
}

fn pack<T: Serialize>(value: &T) -> Bytes {
    rmp_serde::to_vec_named(value).expect("plain data always serialises").into()
}

fn unpack<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    msgpack::decode(bytes).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::Schema;
    use crate::state::changes::Change;

    fn with_entry(key: &str, value: &impl Serialize) -> Result<CatalogState, CatalogError> {
        let mut snapshot = CatalogState::new().snapshot();
        snapshot.entries.push(Entry {
            key: key.to_owned(),
            value: Some(rmp_serde::to_vec(value).unwrap().into()),
        });
        CatalogState::from_snapshot(&snapshot)
    }

    #[test]
    fn a_delta_holds_what_changed_and_applies_to_its_own_version_only() {
        let first = CatalogState::new();
        let schema = Schema {
            oid: Oid(16_384),
            name: "mine".to_owned(),
            owner: None,
            database: crate::objects::databases::POSTGRES,
        };
        let second = first.apply(&[Change::CreateSchema(schema)], Timestamp(7)).unwrap();
        let delta = second.delta_from(&first);
        assert_eq!(
            delta.entries.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(),
            ["schema/16384"]
        );
        let copy =
            CatalogState::from_snapshot(&first.snapshot()).unwrap().with_delta(&delta).unwrap();
        assert_eq!(
            (copy.version(), copy.schema_named("mine").unwrap().oid),
            (second.version(), Oid(16_384))
        );
        assert!(copy.with_delta(&delta).is_err());
    }

    #[test]
    fn positional_values_are_read() {
        let state = with_entry("schema/16384", &(16_384, "old")).unwrap();
        assert_eq!(
            state.schema_named("old").unwrap().database,
            crate::objects::databases::POSTGRES
        );
        let state = with_entry("dropped/7", &(7, 3)).unwrap();
        let dropped = Dropped {
            version: CatalogVersion(3),
            at: Timestamp::MIN,
            epoch: None,
            readable_from: None,
        };
        assert_eq!(
            state.dropped_since(CatalogVersion(0)).collect::<Vec<_>>(),
            [(RelationId(7), dropped)]
        );
    }

    #[test]
    fn what_cannot_be_read_is_an_error() {
        assert!(with_entry("rule/16384", &(16_384, "unknown kind")).is_err());
        assert!(with_entry("schema/x", &(16_384, "invalid id")).is_err());
        assert!(with_entry("table/16384", &(16_384, "too short")).is_err());
    }
}
