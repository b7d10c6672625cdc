//! What a catalog state computes from its contents. The next state updates it from the difference
//! of the contents.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::collations::{Collation, CollationDefinition};
use common::ids::IdMap;
use common::ids::{
    CatalogVersion, FIRST_USER_OID, GroupId, Oid, PartitionId, RelationId, Timestamp,
};
use common::user_types::UserTypes;
use imbl::OrdMap;
use partition::bounds::Bounds;

use crate::objects::PartitionMap;
use crate::state::collection::{Collection, Difference, new_stamp};
use crate::state::contents::Contents;
use crate::state::row_types;
use crate::state::terms::Term;

/// The default belongs to empty contents.
#[derive(Clone, Debug, Default)]
pub(crate) struct Derived {
    pub(crate) routes: OrdMap<RelationId, Routes>,
    pub(crate) has_building_indexes: bool,
    /// Whether a node still speaks the protocol of an earlier release.
    pub(crate) has_old_nodes: bool,
    /// How many partitions each group has.
    pub(crate) loads: OrdMap<GroupId, usize>,
    /// The newest arrival of a partition.
    pub(crate) last_switch: (CatalogVersion, Timestamp),
    pub(crate) user_types: Arc<UserTypes>,
    /// Identifies these contents within the process.
    pub(crate) stamp: u64,
    /// Stays the same as long as only single relations change: see [`changes_shared_definitions`].
    pub(crate) shared_stamp: u64,
}

/// All that a request needs of a partition map, for one lookup.
#[derive(Clone, Debug)]
pub(crate) struct Routes {
    pub(crate) map: Arc<PartitionMap>,
    pub(crate) bounds: Arc<Bounds>,
    /// The position of each partition in the map.
    pub(crate) positions: Arc<IdMap<PartitionId, usize>>,
}

impl Routes {
    fn of(map: &Arc<PartitionMap>) -> Self {
        let partitions = map.partitions.iter();
        Self {
            map: Arc::clone(map),
            bounds: Arc::new(Bounds::new(partitions.clone().map(|p| p.lower.clone()).collect())),
            positions: Arc::new(partitions.map(|p| p.id).zip(0..).collect()),
        }
    }
}

impl Derived {
    /// What belongs to `new`, given that this belongs to `old`.
    pub(crate) fn updated(&self, old: &Contents, new: &Contents, database: Oid) -> Self {
        let mut next = Self { stamp: new_stamp(), ..self.clone() };
        for Difference { key, old, new } in new.maps.differences(&old.maps) {
            old.iter()
                .flat_map(|map| &map.partitions)
                .for_each(|partition| *next.loads.entry(partition.group).or_default() -= 1);
            new.iter()
                .flat_map(|map| &map.partitions)
                .for_each(|partition| *next.loads.entry(partition.group).or_default() += 1);
            let arrivals = new
                .iter()
                .flat_map(|map| &map.partitions)
                .filter_map(|partition| partition.arrival);
            next.last_switch = arrivals
                .map(|arrival| (arrival.version, arrival.at))
                .fold(next.last_switch, Ord::max);
            match new {
                Some(map) => next.routes.insert(*key, Routes::of(map)),
                None => next.routes.remove(key),
            };
        }
        next.has_building_indexes = new.indexes.has(Term::BUILDING);
        if new.workers.differs_from(&old.workers) {
            next.has_old_nodes = !new.is_upgraded();
        }
        update_user_types(&mut next.user_types, old, new);
        if new.databases.changed_keys(&old.databases).any(|oid| *oid == database) {
            Arc::make_mut(&mut next.user_types).default_collation =
                new.databases.get(&database).and_then(|own| own.collation());
        }
        if changes_shared_definitions(old, new) {
            next.shared_stamp = next.stamp;
        }
        next
    }
}

/// The objects that differ, and those in one of `schemas`.
pub(crate) fn changed_or_within<T: 'static>(
    old: &Collection<Oid, T>,
    new: &Collection<Oid, T>,
    schemas: &[Oid],
) -> BTreeSet<Oid> {
    new.changed_keys(old)
        .chain(schemas.iter().flat_map(|schema| new.keys_of(Term::within(*schema))))
        .copied()
        .collect()
}

fn update_user_types(types: &mut Arc<UserTypes>, old: &Contents, new: &Contents) {
    // Types are found by the name of their schema.
    let schemas: Vec<Oid> = new.schemas.changed_keys(&old.schemas).copied().collect();
    let schema_name = |oid: Oid| new.schemas.get(&oid).map(|schema| schema.name.as_str());
    for oid in changed_or_within(&old.types, &new.types, &schemas) {
        Arc::make_mut(types).set_type(
            oid,
            new.types.get(&oid).and_then(|ty| Some((schema_name(ty.schema)?, Arc::clone(ty)))),
        );
    }
    for oid in changed_or_within(&old.collations, &new.collations, &schemas) {
        let named = |c: &Arc<CollationDefinition>| {
            Some((schema_name(c.schema)?, Collation::intern(CollationDefinition::clone(c))))
        };
        Arc::make_mut(types).set_collation(oid, new.collations.get(&oid).and_then(named));
    }
    for oid in changed_or_within(&old.extensions, &new.extensions, &schemas) {
        let installed = new
            .extensions
            .get(&oid)
            .map(|found| (schema_name(found.schema).unwrap_or("pg_catalog"), found.extension));
        Arc::make_mut(types).set_extension(oid, installed);
    }
    for oid in changed_or_within(&old.text_search, &new.text_search, &schemas) {
        let object = new
            .text_search
            .get(&oid)
            .and_then(|object| Some((schema_name(object.schema)?, Arc::clone(object))));
        Arc::make_mut(types).set_search_object(oid, object);
    }
    for oid in changed_or_within(&old.tables, &new.tables, &schemas)
        .into_iter()
        .chain(changed_or_within(&old.views, &new.views, &schemas))
    {
        Arc::make_mut(types).set_relation(oid, row_types::of_relation(new, oid));
    }
}

/// Whether something differs that the binding of any statement may depend on, whichever relations
/// it names.
fn changes_shared_definitions(old: &Contents, new: &Contents) -> bool {
    let is_shared = |contents: &Contents, object: &Oid| {
        contents.schemas.get(object).is_some_and(|schema| schema.owner.is_none())
            || contents.databases.contains_key(object)
            || contents.routines.contains_key(object)
            || contents.types.contains_key(object)
            || contents.collations.contains_key(object)
            || contents.operators.contains_key(object)
    };
    // The right to take values is checked when a column default is planned.
    let is_sequence =
        |object: &Oid| old.sequences.contains_key(object) && new.sequences.contains_key(object);
    let is_row_type = |relation: &Oid| old.uses_row_type(*relation) || new.uses_row_type(*relation);
    new.types.differs_from(&old.types)
        || new.collations.differs_from(&old.collations)
        || new.extensions.differs_from(&old.extensions)
        || new.text_search.differs_from(&old.text_search)
        || new.routines.differs_from(&old.routines)
        || new.operators.differs_from(&old.operators)
        || new.casts.differs_from(&old.casts)
        || new.roles.differs_from(&old.roles)
        || new.databases.differs_from(&old.databases)
        || new.workers.differs_from(&old.workers)
        || super::streams::is_capture_changed(old, new)
        || new.schemas.differences(&old.schemas)
            .flat_map(Difference::both)
            .any(|schema| schema.owner.is_none())
        || new.privileges.changed_keys(&old.privileges).any(|object| {
            *object < FIRST_USER_OID || is_shared(old, object) || is_shared(new, object)
        })
        || new.privileges.changed_keys(&old.privileges).any(is_sequence)
        // A typed table comes with a cast.
        || new.tables.differences(&old.tables)
            .flat_map(Difference::both)
            .any(|table| table.of_type.is_some())
        || new.tables.changed_keys(&old.tables)
            .chain(new.views.changed_keys(&old.views))
            .any(is_row_type)
}
