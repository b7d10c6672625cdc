//! Indexed lookups for code that would otherwise scan all objects of a kind. Results are in the
//! order of oids.

pub(super) mod temporary;

pub(super) mod placements;

use std::collections::BTreeSet;
use std::sync::Arc;

use common::collations::CollationDefinition;
use common::ids::{GroupId, Oid};
use common::user_types::UserType;
use common::user_types::extensions::InstalledExtension;
use common::user_types::text_search::SearchObject;

use crate::objects::event_triggers::EventTrigger;
use crate::objects::operators::Operator;
use crate::objects::policies::Policy;
use crate::objects::routines::Routine;
use crate::objects::rules::Rule;
use crate::objects::subscriptions::{PROGRESS, Subscription};
use crate::objects::{Comment, Index, Sequence, Table, View};
use crate::state::CatalogState;
use crate::state::terms::Term;

impl Table {
    /// The names that its constraints store.
    pub fn constraint_names(&self) -> impl Iterator<Item = &String> {
        let keys = self
            .uniques
            .iter()
            .map(|unique| &unique.name)
            .chain(self.foreign_keys.iter().map(|key| &key.name));
        let not_null = self.columns.iter().filter_map(|column| column.not_null_name.as_ref());
        self.checks.iter().map(|check| &check.name).chain(keys).chain(not_null)
    }
}

impl CatalogState {
    /// As [`Self::table`], borrowed.
    pub fn table_ref(&self, oid: Oid) -> Option<&Table> {
        self.contents().tables.get(&oid).map(AsRef::as_ref)
    }

    /// As [`Self::index`], borrowed.
    pub fn index_ref(&self, oid: Oid) -> Option<&Index> {
        self.contents().indexes.get(&oid).map(AsRef::as_ref)
    }

    /// As [`Self::view`], borrowed.
    pub fn view_ref(&self, oid: Oid) -> Option<&View> {
        self.contents().views.get(&oid).map(AsRef::as_ref)
    }

    /// As [`Self::sequence`], borrowed.
    pub fn sequence_ref(&self, oid: Oid) -> Option<&Sequence> {
        self.contents().sequences.get(&oid).map(AsRef::as_ref)
    }

    /// The subscriptions of all databases, by oid.
    pub fn subscriptions(&self) -> impl Iterator<Item = &Arc<Subscription>> {
        self.contents().subscriptions.values()
    }

    /// The table in which a subscription stores how far it has come.
    pub fn progress_table(&self, subscription: &Subscription) -> Option<&Table> {
        let schema = self.contents().schema_named(subscription.database, &subscription.schema())?;
        self.table_ref(self.contents().relation_named(schema.oid, PROGRESS)?)
    }

    /// The tables of a schema.
    pub fn tables_in(&self, schema: Oid) -> impl Iterator<Item = &Arc<Table>> {
        self.contents().tables.find(Term::within(schema))
    }

    /// The views of a schema.
    pub fn views_in(&self, schema: Oid) -> impl Iterator<Item = &Arc<View>> {
        self.contents().views.find(Term::within(schema))
    }

    /// The sequences of a schema.
    pub fn sequences_in(&self, schema: Oid) -> impl Iterator<Item = &Arc<Sequence>> {
        self.contents().sequences.find(Term::within(schema))
    }

    /// The user-defined types of a schema.
    pub fn types_in(&self, schema: Oid) -> impl Iterator<Item = &Arc<UserType>> {
        self.contents().types.find(Term::within(schema))
    }

    /// The functions and procedures of a schema.
    pub fn routines_in(&self, schema: Oid) -> impl Iterator<Item = &Arc<Routine>> {
        self.contents().routines.find(Term::within(schema))
    }

    /// The functions and procedures of one name in a schema.
    pub fn routines_named<'a>(
        &'a self,
        schema: Oid,
        name: &str,
    ) -> impl Iterator<Item = &'a Arc<Routine>> + use<'a> {
        let found = self.contents().routines.find(Term::name(schema, name));
        found
            .filter(|routine| routine.schema == schema && routine.name == name)
            .collect::<Vec<_>>()
            .into_iter()
    }

    /// The tables of a schema that have a constraint of a name.
    pub fn tables_with_constraint<'a>(
        &'a self,
        schema: Oid,
        name: &str,
    ) -> impl Iterator<Item = &'a Arc<Table>> + use<'a> {
        let found = self.contents().tables.find(Term::constraint(schema, name));
        found
            .filter(|table| {
                table.schema == schema && table.constraint_names().any(|own| own == name)
            })
            .collect::<Vec<_>>()
            .into_iter()
    }

    /// The tables in whose definition, or in one of whose indexes, the oid of a user-defined object
    /// occurs: as a field, in a stored definition, or in the definition of a column's type. These
    /// are the candidates for depending on the object, or for having it as a constraint or trigger.
    pub fn tables_mentioning(&self, object: Oid) -> impl Iterator<Item = &Arc<Table>> {
        let (contents, term) = (self.contents(), Term::mentions(object));
        let oids: BTreeSet<Oid> = contents
            .tables
            .keys_of(term)
            .copied()
            .chain(contents.indexes.find(term).map(|i| i.table))
            .collect();
        oids.into_iter().filter_map(|oid| contents.tables.get(&oid))
    }

    /// The same for views.
    pub fn views_mentioning(&self, object: Oid) -> impl Iterator<Item = &Arc<View>> {
        self.contents().views.find(Term::mentions(object))
    }

    /// The same for user-defined types.
    pub fn types_mentioning(&self, object: Oid) -> impl Iterator<Item = &Arc<UserType>> {
        self.contents().types.find(Term::mentions(object))
    }

    /// The same for functions and procedures.
    pub fn routines_mentioning(&self, object: Oid) -> impl Iterator<Item = &Arc<Routine>> {
        self.contents().routines.find(Term::mentions(object))
    }

    /// The same for policies.
    pub fn policies_mentioning(&self, object: Oid) -> impl Iterator<Item = &Arc<Policy>> {
        self.contents().policies.find(Term::mentions(object))
    }

    /// The same for rules.
    pub fn rules_mentioning(&self, object: Oid) -> impl Iterator<Item = &Arc<Rule>> {
        self.contents().rules.find(Term::mentions(object))
    }

    /// The rules of this database.
    pub fn rules(&self) -> impl Iterator<Item = &Arc<Rule>> {
        let is_here = |oid: Oid| self.table_ref(oid).is_some() || self.view_ref(oid).is_some();
        self.contents().rules.values().filter(move |rule| is_here(rule.relation))
    }

    /// The rules of a relation, in the order of their names, in which they apply.
    pub fn rules_of(&self, relation: Oid) -> Vec<&Arc<Rule>> {
        let mut found: Vec<_> = self.contents().rules.find(Term::table(relation)).collect();
        found.sort_by_key(|rule| &rule.name);
        found
    }

    /// The event triggers of this database.
    pub fn event_triggers(&self) -> impl Iterator<Item = &Arc<EventTrigger>> {
        self.contents().event_triggers.find(Term::within(self.own_database()))
    }

    /// The tables with a plain PARTITION BY that have never had a declarative partition.
    pub fn partitionable_tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.contents().tables.find(Term::PARTITIONABLE)
    }

    /// The tables of CREATE TABLE … OF.
    pub fn typed_tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.contents().tables.find(Term::TYPED)
    }

    /// The indexes that follow their tables asynchronously.
    pub fn asynchronous_indexes(&self) -> impl Iterator<Item = &Arc<Index>> {
        self.contents().indexes.find(Term::ASYNCHRONOUS)
    }

    /// The indexes of the methods `hnsw` and `ivfflat`.
    pub fn vector_indexes(&self) -> impl Iterator<Item = &Arc<Index>> {
        self.contents().indexes.find(Term::VECTOR)
    }

    /// The comments on an object and on its columns.
    pub fn comments_on(&self, object: Oid) -> impl Iterator<Item = &Arc<Comment>> {
        self.contents().comments.find(Term::within(object))
    }

    /// A user-defined operator by oid.
    pub fn operator(&self, oid: Oid) -> Option<&Arc<Operator>> {
        self.contents().operators.get(&oid)
    }

    /// The extensions that were created, by oid.
    pub fn extensions(&self) -> impl Iterator<Item = &Arc<InstalledExtension>> {
        self.contents().extensions.values()
    }

    /// The user-defined text search configurations and dictionaries, by oid.
    pub fn search_objects(&self) -> impl Iterator<Item = &Arc<SearchObject>> {
        self.contents().text_search.values()
    }

    /// A user-defined collation by oid.
    pub fn collation(&self, oid: Oid) -> Option<&Arc<CollationDefinition>> {
        self.contents().collations.get(&oid)
    }

    /// How many partitions a group has.
    pub fn partitions_on(&self, group: GroupId) -> usize {
        self.derived().loads.get(&group).copied().unwrap_or(0)
    }

    /// The functions and procedures that differ from those of another state, or whose schema does.
    pub fn changed_routines(&self, old: &Self) -> BTreeSet<Oid> {
        let (old, new) = (old.contents(), self.contents());
        let schemas: Vec<Oid> = new.schemas.changed_keys(&old.schemas).copied().collect();
        crate::state::derived::changed_or_within(&old.routines, &new.routines, &schemas)
    }
}
