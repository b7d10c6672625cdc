//! The types, collations, [`extensions`] and [`text_search`] objects of a database, and how their
//! names are found.

pub mod extensions;
pub mod text_search;

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, LazyLock};

use imbl::OrdMap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use self::extensions::{Extension, Extensions};
use self::text_search::SearchObject;
use crate::collations::Collation;
use crate::composites::{RowType, relation_of_row_type};
use crate::definitions::Stored;
use crate::enums::EnumType;
use crate::ids::Oid;
use crate::ranges::{RangeKind, RangeType};
use crate::type_aliases::TypeAlias;
use crate::types::{Scalar, SqlType};

/// A CHECK constraint of a domain. Its expression is over `value`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DomainCheck {
    pub oid: Oid,
    pub name: String,
    pub expression: Stored,
    /// Values that were stored before it may violate it, so a dump adds it after the rows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_valid: bool,
}

/// A type of CREATE DOMAIN: values are its base type's, and fulfil conditions.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Domain {
    pub base: SqlType,
    /// The domain that this one is made over, if it is no plain type.
    pub over: Option<Oid>,
    pub default: Option<Stored>,
    pub not_null: bool,
    pub checks: Vec<DomainCheck>,
    /// What marks types as this one.
    #[serde(default)]
    pub alias: Option<TypeAlias>,
}

/// What kind of type it is.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum UserTypeKind {
    Enum(EnumType),
    Domain(Domain),
    Composite(RowType),
    Range(RangeType),
    /// It comes and goes with the type of its ranges.
    Multirange(RangeType),
}

/// A type that a user made.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct UserType {
    pub oid: Oid,
    pub array_oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub kind: UserTypeKind,
}

impl UserType {
    /// The type of its values.
    pub fn value_type(&self) -> SqlType {
        match &self.kind {
            UserTypeKind::Enum(ty) => Scalar::Enum(*ty).into(),
            UserTypeKind::Domain(domain) => SqlType { alias: domain.alias, ..domain.base },
            UserTypeKind::Composite(ty) => Scalar::Row(*ty).into(),
            UserTypeKind::Range(ty) => Scalar::Range(RangeKind::Made(*ty)).into(),
            UserTypeKind::Multirange(ty) => Scalar::Multirange(RangeKind::Made(*ty)).into(),
        }
    }

    /// Whether a column of that domain is of this type, or of arrays of it.
    pub fn is_domain_of(&self, column: Option<Oid>) -> bool {
        column.is_some_and(|domain| domain == self.oid || domain == self.array_oid)
    }

    /// The definition of its rows, if it is a type of rows.
    pub fn rows(&self) -> Option<RowType> {
        if let UserTypeKind::Composite(ty) = self.kind { Some(ty) } else { None }
    }

    /// The domain, if it is one.
    pub fn domain(&self) -> Option<&Domain> {
        if let UserTypeKind::Domain(domain) = &self.kind { Some(domain) } else { None }
    }
}

/// The row type of a relation, made when it is first asked for.
pub struct RelationType(Named<LazyType>);

type LazyType = LazyLock<Arc<UserType>, Box<dyn FnOnce() -> Arc<UserType> + Send>>;

impl RelationType {
    /// That of the relation `schema`.`name`.
    pub fn new(
        schema: String,
        name: String,
        make: impl FnOnce() -> UserType + Send + 'static,
    ) -> Self {
        Self(Named { schema, name, value: LazyLock::new(Box::new(|| Arc::new(make()))) })
    }
}

/// A question about relations that the binding of a statement has put to the catalog.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Lookup {
    /// What has this name, if anything.
    Name {
        schema: String,
        name: String,
    },
    Relation(Oid),
    /// One that any relation may be part of the answer to.
    AllRelations,
}

/// Collects lookups until it is closed.
#[derive(Debug)]
pub struct LookupLog(Mutex<Option<BTreeSet<Lookup>>>);

impl Default for LookupLog {
    fn default() -> Self {
        Self(Mutex::new(Some(BTreeSet::new())))
    }
}

impl LookupLog {
    /// Adds a lookup.
    pub fn add(&self, lookup: Lookup) {
        if let Some(lookups) = &mut *self.0.lock() {
            lookups.insert(lookup);
        }
    }

    /// Adds the lookup of a name.
    pub fn add_name(&self, schema: &str, name: &str) {
        self.add(Lookup::Name { schema: schema.to_owned(), name: name.to_owned() });
    }

    /// Returns the lookups, and ignores later ones.
    pub fn close(&self) -> BTreeSet<Lookup> {
        self.0.lock().take().unwrap_or_default()
    }
}

struct Named<T> {
    schema: String,
    name: String,
    value: T,
}

/// Values by oid and by qualified name, in persistent maps.
struct Directory<T> {
    by_oid: OrdMap<Oid, Arc<Named<T>>>,
    /// The hash of each name, with the oid.
    names: OrdMap<(u64, Oid), ()>,
}

impl<T> Directory<T> {
    fn set(&mut self, oid: Oid, new: Option<Named<T>>) {
        if let Some(old) = self.by_oid.remove(&oid) {
            self.names.remove(&(name_hash(&old.schema, &old.name), oid));
        }
        if let Some(new) = new {
            self.names.insert((name_hash(&new.schema, &new.name), oid), ());
            self.by_oid.insert(oid, Arc::new(new));
        }
    }

    fn get(&self, oid: Oid) -> Option<&T> {
        self.by_oid.get(&oid).map(|named| &named.value)
    }

    fn named(&self, schema: &str, name: &str) -> Option<&T> {
        let hash = name_hash(schema, name);
        let mut found = self
            .names
            .range((hash, Oid(0))..=(hash, Oid(u32::MAX)))
            .filter_map(|((_, oid), ())| self.by_oid.get(oid));
        found.find(|named| named.schema == schema && named.name == name).map(|named| &named.value)
    }

    fn name_of(&self, oid: Oid) -> Option<(&str, &str)> {
        self.by_oid.get(&oid).map(|named| (named.schema.as_str(), named.name.as_str()))
    }

    fn values(&self) -> impl Iterator<Item = &T> {
        self.by_oid.values().map(|named| &named.value)
    }
}

impl<T> Default for Directory<T> {
    fn default() -> Self {
        Self { by_oid: OrdMap::new(), names: OrdMap::new() }
    }
}

impl<T> Clone for Directory<T> {
    fn clone(&self) -> Self {
        Self { by_oid: self.by_oid.clone(), names: self.names.clone() }
    }
}

fn name_hash(schema: &str, name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    (schema, name).hash(&mut hasher);
    hasher.finish()
}

/// The types and collations of one catalog state, by oid and by schema and name. Copies share what
/// they have in common.
#[derive(Clone, Default)]
pub struct UserTypes {
    types: Directory<Arc<UserType>>,
    /// The oid of each type by that of its arrays.
    elements: OrdMap<Oid, Oid>,
    /// The relations' row types by the relations' oids.
    relations: Directory<LazyType>,
    collations: Directory<Collation>,
    /// The database's collation, unless it sorts by code points.
    pub default_collation: Option<Collation>,
    extensions: Directory<Extension>,
    text_search: Directory<Arc<SearchObject>>,
    /// The row types of the system's relations.
    system: Option<&'static UserTypes>,
    log: Option<Arc<LookupLog>>,
}

impl std::fmt::Debug for UserTypes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.types.values()).finish()
    }
}

impl UserTypes {
    /// Adds, replaces or removes a type, which comes with the name of its schema.
    pub fn set_type(&mut self, oid: Oid, new: Option<(&str, Arc<UserType>)>) {
        if let Some(old) = self.types.get(oid) {
            self.elements.remove(&old.array_oid);
        }
        self.elements.extend(new.as_ref().map(|(_, ty)| (ty.array_oid, oid)));
        self.types.set(
            oid,
            new.map(|(schema, ty)| Named {
                schema: schema.to_owned(),
                name: ty.name.clone(),
                value: ty,
            }),
        );
    }

    /// The same for the row type of a relation.
    pub fn set_relation(&mut self, relation: Oid, new: Option<RelationType>) {
        self.relations.set(relation, new.map(|ty| ty.0));
    }

    /// The same for a collation.
    pub fn set_collation(&mut self, oid: Oid, new: Option<(&str, Collation)>) {
        let named = |(schema, value): (&str, Collation)| Named {
            schema: schema.to_owned(),
            name: value.definition().name.clone(),
            value,
        };
        self.collations.set(oid, new.map(named));
    }

    /// The same for an extension.
    pub fn set_extension(&mut self, oid: Oid, new: Option<(&str, Extension)>) {
        self.extensions.set(
            oid,
            new.map(|(schema, value)| Named {
                schema: schema.to_owned(),
                name: value.name().to_owned(),
                value,
            }),
        );
    }

    /// The same for a text search configuration or dictionary.
    pub fn set_search_object(&mut self, oid: Oid, new: Option<(&str, Arc<SearchObject>)>) {
        self.text_search.set(
            oid,
            new.map(|(schema, value)| Named {
                schema: schema.to_owned(),
                name: value.name.clone(),
                value,
            }),
        );
    }

    /// The extensions that were created.
    pub fn extensions(&self) -> Extensions {
        self.extensions.values().copied().collect()
    }

    /// The schema that an extension was created in.
    pub fn schema_of(&self, extension: Extension) -> Option<&str> {
        self.extensions
            .by_oid
            .values()
            .find(|named| named.value == extension)
            .map(|named| named.schema.as_str())
    }

    /// The user-defined text search configurations and dictionaries, with the names of their
    /// schemas.
    pub fn search_objects(&self) -> impl Iterator<Item = (&str, &Arc<SearchObject>)> {
        self.text_search.by_oid.values().map(|named| (named.schema.as_str(), &named.value))
    }

    /// A copy in which names and oids also find the row types of the system's relations.
    #[must_use]
    pub fn with_system(&self, system: &'static Self) -> Self {
        Self { system: Some(system), ..self.clone() }
    }

    /// A copy that reports each lookup whose answer depends on relations.
    #[must_use]
    pub fn logging_to(&self, log: &Arc<LookupLog>) -> Self {
        Self { log: Some(Arc::clone(log)), ..self.clone() }
    }

    /// A collation that a user made, by schema and name.
    pub fn collation(&self, schema: &str, name: &str) -> Option<Collation> {
        self.collations.named(schema, name).copied()
    }

    /// The same by oid.
    pub fn collation_by_oid(&self, oid: Oid) -> Option<Collation> {
        self.collations.get(oid).copied()
    }

    /// The name of its schema.
    pub fn schema_of_collation(&self, oid: Oid) -> Option<&str> {
        self.collations.name_of(oid).map(|(schema, _)| schema)
    }

    /// All of these.
    pub fn collations(&self) -> impl Iterator<Item = Collation> {
        self.collations.values().copied()
    }

    /// A type by schema and name; the row types of relations have their names.
    pub fn named(&self, schema: &str, name: &str) -> Option<&Arc<UserType>> {
        self.log.iter().for_each(|log| log.add_name(schema, name));
        self.types
            .named(schema, name)
            .or_else(|| self.relations.named(schema, name).map(|ty| &**ty))
            .or_else(|| self.system?.named(schema, name))
    }

    /// The types of CREATE TYPE and CREATE DOMAIN.
    pub fn created(&self) -> impl Iterator<Item = &Arc<UserType>> {
        self.types.values()
    }

    /// The row types of all relations.
    pub fn of_relations(&self) -> impl Iterator<Item = &Arc<UserType>> {
        self.log.iter().for_each(|log| log.add(Lookup::AllRelations));
        self.relations.values().map(|ty| &**ty)
    }

    /// The row type of a relation.
    pub fn of_relation(&self, relation: Oid) -> Option<&Arc<UserType>> {
        self.log.iter().for_each(|log| log.add(Lookup::Relation(relation)));
        self.relations.get(relation).map(|ty| &**ty)
    }

    /// The first type of that name in the schemas of a search path.
    pub fn found(&self, search_path: &[String], name: &str) -> Option<&Arc<UserType>> {
        search_path.iter().find_map(|schema| self.named(schema, name))
    }

    /// The same, where the name may also be that of the type's arrays, which begins with `_`:
    /// whether it is.
    pub fn found_or_array(
        &self,
        search_path: &[String],
        name: &str,
    ) -> Option<(&Arc<UserType>, bool)> {
        let array = || Some((self.found(search_path, name.strip_prefix('_')?)?, true));
        self.found(search_path, name).map(|ty| (ty, false)).or_else(array)
    }

    /// The type that an unqualified name means, unless a built-in type hides it.
    pub fn visible(&self, search_path: &[String], name: &str) -> Option<&Arc<UserType>> {
        let is_hidden = crate::types::SCALARS
            .iter()
            .any(|row| row.3 == name && Extension::of_type(row.0).is_none());
        self.found(search_path, name).filter(|_| !is_hidden)
    }

    /// A type by oid.
    pub fn by_oid(&self, oid: Oid) -> Option<&Arc<UserType>> {
        self.types
            .get(oid)
            .or_else(|| self.of_relation(relation_of_row_type(oid)?).filter(|ty| ty.oid == oid))
            .or_else(|| self.system?.by_oid(oid))
    }

    /// A type by its oid or by that of its arrays; whether it is the latter.
    pub fn by_either_oid(&self, oid: Oid) -> Option<(&Arc<UserType>, bool)> {
        let of_relation = || self.of_relation(relation_of_row_type(oid)?);
        let found = self
            .by_oid(oid)
            .or_else(|| self.types.get(*self.elements.get(&oid)?))
            .or_else(of_relation)
            .or_else(|| self.system?.of_relation(relation_of_row_type(oid)?))?;
        Some((found, found.array_oid == oid))
    }

    /// The schema and the name of a type.
    pub fn name_of(&self, oid: Oid) -> Option<(&str, &str)> {
        self.types.name_of(oid).or_else(|| {
            let relation = relation_of_row_type(oid)?;
            self.log.iter().for_each(|log| log.add(Lookup::Relation(relation)));
            self.relations.name_of(relation).or_else(|| self.system?.name_of(oid))
        })
    }

    /// The type of values, by the oid of a type or of its array.
    pub fn value_type(&self, oid: Oid) -> Option<SqlType> {
        let (ty, is_array) = self.by_either_oid(oid)?;
        Some(if is_array { SqlType::array_of(ty.value_type()) } else { ty.value_type() })
    }

    /// A domain with those it is made over, itself first.
    pub fn domain_chain(&self, oid: Oid) -> Vec<&Arc<UserType>> {
        let mut chain = Vec::new();
        let mut next = Some(oid);
        while let Some(ty) = next.and_then(|oid| self.by_oid(oid)) {
            let Some(domain) = ty.domain() else { break };
            chain.push(ty);
            next = domain.over;
        }
        chain
    }
}

/// Equality is identity: copies are equal until one of them changes.
impl PartialEq for UserTypes {
    fn eq(&self, other: &Self) -> bool {
        self.types.by_oid.ptr_eq(&other.types.by_oid)
            && self.relations.by_oid.ptr_eq(&other.relations.by_oid)
            && self.collations.by_oid.ptr_eq(&other.collations.by_oid)
            && self.extensions.by_oid.ptr_eq(&other.extensions.by_oid)
            && self.text_search.by_oid.ptr_eq(&other.text_search.by_oid)
    }
}
