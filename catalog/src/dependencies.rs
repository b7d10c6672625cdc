//! What the binding of a statement depends on, so that it can be kept while other parts of the
//! catalog change.
//!
//! A binding depends on the names and relations that were looked up for it, whether they were found
//! or not, and on everything that is no relation: roles, schemas, functions, operators, casts and
//! types. Each stored definition has a stamp; the hash of the stamps of all these is the binding's
//! fingerprint. It refers to no object, so it keeps no state alive.

use std::collections::{BTreeSet, HashSet};

use common::ids::Oid;
use common::user_types::Lookup;
use xxhash_rust::xxh3::Xxh3;

use crate::objects::declarative_partitions::PartitionBound;
use crate::state::CatalogState;
use crate::state::contents::Contents;
use crate::state::terms::Term;

/// The lookups of one binding, and their outcome.
#[derive(Debug)]
pub struct Dependencies {
    lookups: Box<[Lookup]>,
    /// Whether the statement may write, so that foreign keys matter.
    writes: bool,
    fingerprint: u128,
}

impl Dependencies {
    /// Those of a statement that was bound against `state`.
    pub fn new(state: &CatalogState, lookups: BTreeSet<Lookup>, writes: bool) -> Self {
        let lookups: Box<[Lookup]> = lookups.into_iter().collect();
        Self { fingerprint: fingerprint(state, &lookups, writes), lookups, writes }
    }

    /// Whether binding against another state would give the same.
    pub fn hold_in(&self, state: &CatalogState) -> bool {
        fingerprint(state, &self.lookups, self.writes) == self.fingerprint
    }
}

fn fingerprint(state: &CatalogState, lookups: &[Lookup], writes: bool) -> u128 {
    let mut stamps =
        Stamps { contents: state.contents(), hasher: Xxh3::new(), seen: HashSet::new(), writes };
    stamps.add(state.shared_stamp());
    for lookup in lookups {
        match lookup {
            Lookup::Name { schema, name } => {
                stamps.add_name(state.schema_named(schema).map(|schema| schema.oid), name)
            }
            Lookup::Relation(oid) => stamps.add_relation(*oid),
            Lookup::AllRelations => stamps.add(state.stamp()),
        }
    }
    stamps.hasher.digest128()
}

struct Stamps<'a> {
    contents: &'a Contents,
    hasher: Xxh3,
    /// The relations that were added in full.
    seen: HashSet<Oid>,
    writes: bool,
}

impl Stamps<'_> {
    fn add(&mut self, stamp: u64) {
        self.hasher.update(&stamp.to_le_bytes());
    }

    fn add_name(&mut self, schema: Option<Oid>, name: &str) {
        let contents = self.contents;
        let Some(schema) = schema else { return self.add(0) };
        self.add(contents.schemas.stamp(&schema));
        self.add(contents.privileges.stamp(&schema));
        // A key constraint has the name of an index.
        contents
            .tables
            .keys_of(Term::constraint(schema, name))
            .for_each(|table| self.add(contents.tables.stamp(table)));
        match contents.relation_named(schema, name) {
            Some(relation) => self.add_relation(relation),
            None => self.add(0),
        }
    }

    /// A relation with the tables that inherit from it.
    fn add_relation(&mut self, relation: Oid) {
        let contents = self.contents;
        let mut waiting = vec![relation];
        while let Some(oid) = waiting.pop() {
            if !self.seen.insert(oid) {
                continue;
            }
            self.add(contents.privileges.stamp(&oid));
            contents
                .rules
                .keys_of(Term::table(oid))
                .for_each(|rule| self.add(contents.rules.stamp(rule)));
            if contents.tables.contains_key(&oid) {
                self.add_table(oid);
                waiting.extend(contents.tables.keys_of(Term::parent(oid)));
            } else {
                self.add(
                    contents
                        .views
                        .stamp(&oid)
                        .max(contents.sequences.stamp(&oid))
                        .max(contents.indexes.stamp(&oid)),
                );
            }
        }
        self.add_ancestors(relation);
    }

    fn add_table(&mut self, oid: Oid) {
        let contents = self.contents;
        let Some(table) = contents.tables.get(&oid) else { return };
        self.add(contents.tables.stamp(&oid));
        self.add(contents.maps.stamp(&table.storage));
        for index in contents.indexes_of(table) {
            self.add(contents.indexes.stamp(&index.oid));
            self.add(contents.maps.stamp(&index.storage));
        }
        table.mirror().into_iter().for_each(|mirror| self.add_table(mirror));
        contents
            .policies
            .keys_of(Term::table(oid))
            .for_each(|policy| self.add(contents.policies.stamp(policy)));
        if table.parents.len() > 1 {
            self.add_ancestors(oid);
        }
        if self.writes {
            let referenced = table.foreign_keys.iter().map(|key| &key.referenced);
            referenced.for_each(|other| self.add(contents.tables.stamp(other)));
            // The keys to a partitioned table are keys to its partitions.
            let whole = |table: &Oid| {
                contents
                    .tables
                    .get(table)
                    .filter(|table| table.partition_bound.is_some())?
                    .parents
                    .first()
                    .copied()
            };
            for named in std::iter::successors(Some(oid), whole) {
                contents
                    .tables
                    .keys_of(Term::references(named))
                    .for_each(|other| self.add(contents.tables.stamp(other)));
            }
        }
    }

    /// Their bounds and triggers apply to the table's rows; a default partition takes what its
    /// siblings do not.
    fn add_ancestors(&mut self, table: Oid) {
        let contents = self.contents;
        let (mut waiting, mut seen) = (vec![table], HashSet::new());
        while let Some(oid) = waiting.pop() {
            let Some(table) = contents.tables.get(&oid).filter(|_| seen.insert(oid)) else {
                continue;
            };
            for parent in &table.parents {
                self.add(contents.tables.stamp(parent));
                self.add(contents.privileges.stamp(parent));
                if table.partition_bound == Some(PartitionBound::Default) {
                    contents
                        .tables
                        .keys_of(Term::parent(*parent))
                        .for_each(|sibling| self.add(contents.tables.stamp(sibling)));
                }
                waiting.push(*parent);
            }
        }
    }
}
