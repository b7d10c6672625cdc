//! Conflicts between schema changes.
//!
//! A change *claims* what it writes and what its new definitions refer to. Claims are derived from
//! the difference between two states, so no statement can forget one. Changes whose claims do not
//! conflict give the same catalog in either order. A transaction locks its claims, and validates
//! them against each later state ([`crate::transaction_state`]).
//!
//! | mode | claimed by a change that | conflicts with |
//! | --- | --- | --- |
//! | `EXISTS` | refers to the object | `DROPS` |
//! | `USES` | relies on its columns, labels or members | `REDEFINES`, `DROPS` |
//! | `WRITES` | changes anything else of it, or takes a name | `WRITES`, `REDEFINES`, `DROPS` |
//! | `REDEFINES` | changes what others may rely on | all but `EXISTS` |
//! | `DROPS` | drops it | all |
//!
//! A new foreign key also claims the [rows](Resource::Rows) of the table that it references.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::composites::relation_of_row_type;
use common::ids::{FIRST_USER_OID, Oid};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use rpc::locks::LockMode;
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

use crate::objects::{Sequence, Table};
use crate::state::changes::Change;
use crate::state::collection::{Collection, Difference, Key};
use crate::state::contents::Contents;
use crate::state::outdated_writers::{
    is_constrained_otherwise, with_derived_types, with_partitions,
};
use crate::state::renumbering::mentioned;
use crate::state::terms::CLUSTER;

const EXISTS: LockMode = LockMode::AccessShare;
/// The mode of a claim on an object whose definition a change relies on.
pub const USES: LockMode = LockMode::RowShare;
/// The mode of a claim on a name, or on an object whose users are not affected by the change.
pub const WRITES: LockMode = LockMode::ShareUpdateExclusive;
const REDEFINES: LockMode = LockMode::Exclusive;
/// The mode of a claim on an object that is dropped.
pub const DROPS: LockMode = LockMode::AccessExclusive;

/// The name space of relations and types.
const RELATIONS: &str = "relations";

/// What can be claimed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Resource {
    Object(Oid),
    /// The hash of a name, or of an attribute that is stored apart from its object.
    Key(u64),
    /// The rows of a table. The claim's mode is that of a lock on the table.
    Rows(Oid),
}

impl Resource {
    /// The name of a relation in a schema.
    pub fn relation_name(schema: Oid, name: &str) -> Self {
        Self::key(RELATIONS, schema, &name)
    }

    fn key(kind: &str, scope: Oid, name: &impl Serialize) -> Self {
        Self::Key(xxh3_64(&encoded(&(kind, scope, name))))
    }
}

/// The strongest mode in which each resource is claimed. A copy is cheap.
#[derive(Clone, Debug, Default)]
pub struct Claims(OrdMap<Resource, LockMode>);

impl Claims {
    /// Those that `earlier` lacks or has in a weaker mode, in the order in which they are locked.
    pub fn since(&self, earlier: &Self) -> Vec<(Resource, LockMode)> {
        let added = earlier.0.diff(&self.0).filter_map(|item| match item {
            DiffItem::Add(resource, mode) | DiffItem::Update { new: (resource, mode), .. } => {
                Some((*resource, *mode))
            }
            DiffItem::Remove(..) => None,
        });
        added.collect()
    }

    /// Those that `other` has too.
    #[must_use]
    pub fn shared_with(&self, other: &Self) -> Self {
        let shared = self
            .0
            .iter()
            .filter_map(|(resource, mode)| Some((*resource, *mode.min(other.0.get(resource)?))));
        Self(shared.collect())
    }

    /// Adds the claims of a transaction's `changes`, which have led from `old` to `new`. Objects
    /// that `public` lacks are the transaction's own, and need none.
    pub(crate) fn with(
        &self,
        public: &Contents,
        (old, new): (&Contents, &Contents),
        changes: &[Change],
    ) -> Self {
        let mut step = Step { public, old, new, claims: self.clone(), locked: None };
        for change in changes {
            if let Change::AlterTable(table) = change {
                step.object(table.oid, WRITES);
            }
        }
        step.all()
    }

    /// Whether they conflict with what others have committed between two public states.
    pub(crate) fn conflict(&self, old: &Contents, new: &Contents, locked: &Self) -> bool {
        if self.0.is_empty() || old.schema_version == new.schema_version {
            return false;
        }
        let step = Step { public: old, old, new, claims: Self::default(), locked: Some(locked) };
        step.all().0.iter().any(|(resource, mode)| {
            self.0.get(resource).is_some_and(|own| own.conflicts().contains(*mode))
        })
    }
}

/// Whether two definitions of a table differ in more than its indexes and how it is stored.
pub fn is_redefined(old: &Table, new: &Table) -> bool {
    let stored_alike = Table {
        storage: old.storage,
        partitioning: old.partitioning.clone(),
        indexes: old.indexes.clone(),
        options: old.options.clone(),
        mirroring: old.mirroring,
        ..new.clone()
    };
    differ(old, &stored_alike)
}

/// `==` would miss a new version of a user-defined type.
fn differ<T: Serialize>(old: &T, new: &T) -> bool {
    encoded(old) != encoded(new)
}

fn encoded(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(value).expect("plain data always serialises")
}

/// Collects the claims of the step from one state to another.
struct Step<'a> {
    public: &'a Contents,
    old: &'a Contents,
    new: &'a Contents,
    claims: Claims,
    /// For a step of others: what the validating transaction has locked.
    locked: Option<&'a Claims>,
}

impl<'a> Step<'a> {
    fn all(mut self) -> Claims {
        macro_rules! objects {
            ($($field:ident $mode:ident $kind:expr, |$object:ident| $name:expr;)*) => {$(
                for changed in self.changed(|contents| &contents.$field) {
                    self.definition(&changed, $mode, $kind, |$object| $name);
                }
            )*};
        }
        objects! {
            indexes WRITES RELATIONS, |index| (index.schema, &index.name);
            views REDEFINES RELATIONS, |view| (view.schema, &view.name);
            types REDEFINES RELATIONS, |ty| (ty.schema, &ty.name);
            databases WRITES "databases", |database| (CLUSTER, &database.name);
            roles WRITES "roles", |role| (CLUSTER, &role.name);
            schemas WRITES "schemas", |schema| (schema.database, &schema.name);
            collations WRITES "collations", |collation| (collation.schema, &collation.name);
            extensions WRITES "extensions", |known| (known.database, known.extension);
            text_search WRITES "text search", |object| (object.schema, &object.name);
            routines WRITES "routines", |known| (known.schema, (&known.name, known.input_oids()));
            operators WRITES "operators", |op| (op.schema, (&op.name, &op.left, &op.right));
            casts WRITES "casts", |cast| (cast.database, (cast.from.oid(), cast.to.oid()));
            statistics WRITES "statistics", |known| (known.schema, &known.name);
            subscriptions WRITES "subscriptions", |known| (known.database, &known.name);
            publications WRITES "publications", |known| (known.database, &known.name);
            policies WRITES "policies", |policy| (policy.table, &policy.name);
            rules WRITES "rules", |rule| (rule.relation, &rule.name);
            event_triggers WRITES "event triggers", |known| (known.database, &known.name);
            default_privileges WRITES "defaults", |of| (of.database, (of.role, of.schema, of.class));
        }
        self.tables();
        self.domains();
        self.casts();
        self.sequences();
        self.queries();
        self.memberships();
        self.attributes();
        self.claims
    }

    /// A transaction's own write counts even if it changes nothing: its commit repeats it.
    fn changed<K: Key + 'a, T: Serialize + 'static>(
        &self,
        of: fn(&Contents) -> &Collection<K, T>,
    ) -> Vec<Difference<'a, K, T>> {
        let counts = |changed: &Difference<'a, K, T>| match (changed.old, changed.new) {
            (Some(old), Some(new)) if self.locked.is_some() => differ::<T>(old, new),
            _ => true,
        };
        of(self.new).differences(of(self.old)).filter(counts).collect()
    }

    /// Claims an object, its new name, and what it newly refers to.
    fn definition<'o, T: Serialize, N: Serialize>(
        &mut self,
        changed: &Difference<'o, Oid, T>,
        mode: LockMode,
        kind: &str,
        name_of: impl Fn(&'o T) -> (Oid, N),
    ) {
        let Some(new) = changed.new else { return self.object(*changed.key, DROPS) };
        self.object(*changed.key, mode);
        let name = name_of(new);
        if changed.old.is_none_or(|old| differ(&name_of(old), &name)) {
            self.key(kind, name.0, &name.1);
        }
        self.references(changed, USES);
    }

    fn tables(&mut self) {
        for changed in self.changed(|contents| &contents.tables) {
            let mode = match (changed.old, changed.new) {
                (Some(old), Some(new)) if !is_redefined(old, new) => {
                    // Indexes have claims of their own.
                    if **old == (Table { indexes: old.indexes.clone(), ..Table::clone(new) }) {
                        continue;
                    }
                    WRITES
                }
                _ => REDEFINES,
            };
            self.definition(&changed, mode, RELATIONS, |table| (table.schema, &table.name));
            let Some(new) = changed.new else { continue };
            // A key has the name of an index, even if the rows are stored by it.
            for key in &new.uniques {
                if changed.old.is_none_or(|old| !old.uniques.contains(key)) {
                    self.key(RELATIONS, new.schema, &key.name);
                }
            }
            // Validation needs no such claim, because it is the writers who must wait.
            let earlier = changed.old.map_or(&[][..], |old| &old.foreign_keys);
            for key in
                new.foreign_keys.iter().filter(|key| earlier.iter().all(|it| it.oid != key.oid))
            {
                for table in with_partitions(self.new, key.referenced) {
                    if self.locked.is_none() && self.public.tables.contains_key(&table) {
                        self.claim(Resource::Rows(table), LockMode::ShareRowExclusive);
                    }
                }
            }
        }
    }

    /// The constraints of a domain hold for the types that are defined in terms of it.
    fn domains(&mut self) {
        for changed in self.changed(|contents| &contents.types) {
            if changed
                .old
                .zip(changed.new)
                .is_some_and(|(old, new)| is_constrained_otherwise(old, new))
            {
                for ty in with_derived_types(self.new, *changed.key) {
                    self.object(ty, REDEFINES);
                }
            }
        }
    }

    /// A definition finds a cast by its types, so a new or dropped cast redefines them.
    fn casts(&mut self) {
        for changed in self.changed(|contents| &contents.casts) {
            let ((Some(cast), None) | (None, Some(cast))) = (changed.old, changed.new) else {
                continue;
            };
            let types = [cast.from, cast.to].map(|ty| ty.scalar.oid());
            let types = types.map(|ty| relation_of_row_type(ty).unwrap_or(ty));
            types.iter().for_each(|ty| self.object(*ty, REDEFINES));
            // Nobody claims a built-in type, and any definition may use one.
            if types.iter().all(|ty| *ty < FIRST_USER_OID) {
                self.all_definitions(cast.database);
            }
        }
    }

    /// Conflicts with each change that adds or replaces a definition in a database.
    fn all_definitions(&mut self, database: Oid) {
        let public = self.public;
        let is_in =
            |schema: Oid| public.schemas.get(&schema).is_some_and(|it| it.database == database);
        self.object(database, DROPS);
        for schema in public.schemas.values().filter(|it| it.database == database) {
            self.object(schema.oid, DROPS);
        }
        macro_rules! objects {
            ($($field:ident),*) => {$(
                for object in public.$field.values().filter(|it| is_in(it.schema)) {
                    self.object(object.oid, REDEFINES);
                }
            )*};
        }
        objects!(tables, views, types, routines);
    }

    fn sequences(&mut self) {
        for changed in self.changed(|contents| &contents.sequences) {
            // `setval` takes no lock, and must not abort the transaction that holds one.
            if let (Some(old), Some(new), Some(locked)) = (changed.old, changed.new, self.locked)
                && locked.0.get(&Resource::Object(old.oid)).is_some_and(|mode| *mode >= WRITES)
            {
                let Sequence { generation, restart, .. } = **old;
                if **old == (Sequence { generation, restart, ..Sequence::clone(new) }) {
                    continue;
                }
            }
            self.definition(&changed, WRITES, RELATIONS, |known| (known.schema, &known.name));
        }
    }

    /// A replaced query may read other columns of the same relations.
    fn queries(&mut self) {
        let views = self.changed(|contents| &contents.views).into_iter();
        let policies = self.changed(|contents| &contents.policies).into_iter();
        let of_views = views
            .filter_map(|changed| changed.old.zip(changed.new))
            .filter(|(old, new)| old.query != new.query)
            .map(|(_, new)| &new.query);
        let of_policies = policies
            .filter_map(|changed| changed.new)
            .flat_map(|policy| policy.using.iter().chain(&policy.check));
        let rules = self.changed(|contents| &contents.rules).into_iter();
        let of_rules = rules.filter_map(|changed| changed.new).flat_map(|rule| &rule.uses);
        for used in of_views.chain(of_policies).flat_map(|query| &query.uses).chain(of_rules) {
            self.object(used.relation, USES);
        }
    }

    /// A new member relies on all roles below it: none of them may get the group as a member.
    fn memberships(&mut self) {
        for changed in self.changed(|contents| &contents.roles) {
            let Some(group) = changed.new else { continue };
            let added = group
                .members
                .iter()
                .filter(|member| changed.old.is_none_or(|old| !old.members.contains(member)));
            let mut waiting: Vec<Oid> = added.map(|member| member.role).collect();
            let mut seen = Vec::new();
            while let Some(role) = waiting.pop() {
                if !seen.contains(&role) {
                    seen.push(role);
                    self.object(group.oid, REDEFINES);
                    self.object(role, USES);
                    let members = self.new.roles.get(&role).into_iter().flat_map(|r| &r.members);
                    waiting.extend(members.map(|member| member.role));
                }
            }
        }
    }

    /// Privileges, comments and settings.
    fn attributes(&mut self) {
        for changed in self.changed(|contents| &contents.privileges) {
            self.key("privileges", *changed.key, &());
            self.references(&changed, EXISTS);
            if changed.new.is_some_and(|new| {
                !new.columns.is_empty() && changed.old.is_none_or(|old| old.columns != new.columns)
            }) {
                self.object(*changed.key, USES);
            }
        }
        for changed in self.changed(|contents| &contents.comments) {
            let Some(comment) = changed.new.or(changed.old) else { continue };
            self.key("comments", comment.object, &comment.attnum);
            if comment.attnum != 0 {
                self.object(comment.object, USES);
            }
        }
        for changed in self.changed(|contents| &contents.login_settings) {
            let Some(settings) = changed.new.or(changed.old) else { continue };
            self.key("settings", settings.role, &settings.database);
            self.object(settings.database, EXISTS);
        }
    }

    /// Claims the objects that a definition mentions more often than before: tables, views and
    /// types in `mode`.
    fn references<T: Serialize>(&mut self, changed: &Difference<'_, Oid, T>, mode: LockMode) {
        let mut counts: BTreeMap<Oid, i64> = BTreeMap::new();
        for (object, weight) in [(changed.old, -1), (changed.new, 1)] {
            for oid in object.map(|object| mentioned(Arc::as_ref(object))).unwrap_or_default() {
                *counts.entry(relation_of_row_type(oid).unwrap_or(oid)).or_default() += weight;
            }
        }
        let Contents { tables, views, types, .. } = self.public;
        for (oid, _) in counts.into_iter().filter(|(_, count)| *count > 0) {
            let has_shape =
                tables.contains_key(&oid) || views.contains_key(&oid) || types.contains_key(&oid);
            self.object(oid, if has_shape { mode } else { EXISTS });
        }
    }

    /// Claims a name or an attribute, unless its scope is created or dropped with it.
    fn key(&mut self, kind: &str, scope: Oid, name: &impl Serialize) {
        if has_object(self.public, scope) == has_object(self.new, scope) {
            self.object(scope, EXISTS);
            self.claim(Resource::key(kind, scope, name), WRITES);
        }
    }

    fn object(&mut self, oid: Oid, mode: LockMode) {
        if has_object(self.public, oid) {
            self.claim(Resource::Object(oid), mode);
        }
    }

    fn claim(&mut self, resource: Resource, mode: LockMode) {
        if self.claims.0.get(&resource).is_none_or(|known| *known < mode) {
            self.claims.0.insert(resource, mode);
        }
    }
}

fn has_object(contents: &Contents, oid: Oid) -> bool {
    macro_rules! any {
        ($($field:ident),*) => { $(contents.$field.contains_key(&oid))||* };
    }
    any!(tables, schemas, indexes, views, sequences, types, routines, roles, databases, policies)
        || any!(collations, extensions, text_search, operators, casts, statistics)
        || any!(default_privileges, subscriptions, publications, rules, event_triggers)
}
