//! The types and collations that users make, and how their names are found.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

use crate::collations::Collation;
use crate::composites::{RowType, relation_of_row_type};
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
    /// SQL text of the condition.
    pub expression: String,
}

/// A type of CREATE DOMAIN: values are its base type's, and fulfil conditions.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Domain {
    pub base: SqlType,
    /// The domain that this one is made over, if it is no plain type.
    pub over: Option<Oid>,
    /// SQL text of the default.
    pub default: Option<String>,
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
pub type RelationType = LazyLock<Arc<UserType>, Box<dyn FnOnce() -> Arc<UserType> + Send>>;

/// The types of one catalog state by schema and name.
#[derive(Default)]
pub struct UserTypes {
    by_name: HashMap<(String, String), Arc<UserType>>,
    by_oid: HashMap<Oid, Arc<UserType>>,
    /// The relations' row types by the relations' oids.
    of_relations: HashMap<Oid, RelationType>,
    relations: HashMap<(String, String), Oid>,
    collations: HashMap<(String, String), Collation>,
}

impl std::fmt::Debug for UserTypes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UserTypes").field("by_oid", &self.by_oid).field("relations", &self.relations).finish()
    }
}

impl UserTypes {
    /// Of types, each with the name of its schema.
    pub fn new(types: impl IntoIterator<Item = (String, Arc<UserType>)>) -> Self {
        let mut out = Self::default();
        for (schema, ty) in types {
            out.by_oid.insert(ty.oid, Arc::clone(&ty));
            out.by_name.insert((schema, ty.name.clone()), ty);
        }
        out
    }

    /// Adds the row types of relations: schema, name and oid of each.
    #[must_use]
    pub fn with_relations(mut self, relations: impl IntoIterator<Item = (String, String, Oid, RelationType)>) -> Self {
        for (schema, name, oid, ty) in relations {
            self.relations.insert((schema, name), oid);
            self.of_relations.insert(oid, ty);
        }
        self
    }

    /// Adds collations, each with the name of its schema.
    #[must_use]
    pub fn with_collations(mut self, collations: impl IntoIterator<Item = (String, Collation)>) -> Self {
        let named = collations.into_iter().map(|(schema, collation)| ((schema, collation.definition().name.clone()), collation));
        self.collations.extend(named);
        self
    }

    /// A collation that a user made, by schema and name.
    pub fn collation(&self, schema: &str, name: &str) -> Option<Collation> {
        self.collations.get(&(schema.to_owned(), name.to_owned())).copied()
    }

    /// All of these.
    pub fn collations(&self) -> impl Iterator<Item = Collation> {
        self.collations.values().copied()
    }

    /// A type by schema and name; the row types of relations have their names.
    pub fn named(&self, schema: &str, name: &str) -> Option<&Arc<UserType>> {
        let key = (schema.to_owned(), name.to_owned());
        self.by_name.get(&key).or_else(|| self.of_relation(*self.relations.get(&key)?))
    }

    /// The row types of all relations.
    pub fn of_relations(&self) -> impl Iterator<Item = &Arc<UserType>> {
        self.of_relations.values().map(|ty| &**ty)
    }

    /// The row type of a relation.
    pub fn of_relation(&self, relation: Oid) -> Option<&Arc<UserType>> {
        self.of_relations.get(&relation).map(|ty| &**ty)
    }

    /// The first type of that name in the schemas of a search path.
    pub fn found(&self, search_path: &[String], name: &str) -> Option<&Arc<UserType>> {
        search_path.iter().find_map(|schema| self.named(schema, name))
    }

    /// The same, where the name may also be that of the type's arrays, which begins with `_`: whether it is.
    pub fn found_or_array(&self, search_path: &[String], name: &str) -> Option<(&Arc<UserType>, bool)> {
        let array = || Some((self.found(search_path, name.strip_prefix('_')?)?, true));
        self.found(search_path, name).map(|ty| (ty, false)).or_else(array)
    }

    /// A type by oid.
    pub fn by_oid(&self, oid: Oid) -> Option<&Arc<UserType>> {
        self.by_oid.get(&oid).or_else(|| self.of_relation(relation_of_row_type(oid)?).filter(|ty| ty.oid == oid))
    }

    /// A type by its oid or by that of its arrays; whether it is the latter.
    pub fn by_either_oid(&self, oid: Oid) -> Option<(&Arc<UserType>, bool)> {
        let of_relation = || self.of_relation(relation_of_row_type(oid)?);
        let found = self.by_oid(oid).or_else(|| self.by_oid.values().find(|ty| ty.array_oid == oid)).or_else(of_relation)?;
        Some((found, found.array_oid == oid))
    }

    /// The labels of a name, of all enums.
    pub fn labels_named(&self, name: &str) -> impl Iterator<Item = Oid> {
        let enums = self.by_oid.values().filter_map(|ty| if let UserTypeKind::Enum(ty) = &ty.kind { Some(ty.definition()) } else { None });
        enums.filter_map(move |definition| definition.label_named(name)).map(|label| label.oid)
    }

    /// The schema and the name of a type.
    pub fn name_of(&self, oid: Oid) -> Option<(&str, &str)> {
        let of_relation =
            || self.relations.iter().find(|(_, relation)| relation_of_row_type(oid) == Some(**relation)).map(|(name, _)| name);
        let (schema, name) = self.by_name.iter().find(|(_, ty)| ty.oid == oid).map(|(name, _)| name).or_else(of_relation)?;
        Some((schema, name))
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

/// Two states of a catalog are told apart by their versions.
impl PartialEq for UserTypes {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other) || self.by_oid == other.by_oid && self.relations == other.relations && self.collations == other.collations
    }
}
