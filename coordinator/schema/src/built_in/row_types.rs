//! The row types of the system relations, which routines and casts may name.

use std::sync::LazyLock;

use common::composites::{RowDefinition, RowType, row_type_oids};
use common::user_types::{RelationType, UserType, UserTypeKind, UserTypes};
use common::version::PostgresVersion;

use crate::built_in::definitions::{self, PG_CATALOG, SystemRelation};

/// All of them, with the columns that they have in a version.
pub(crate) fn all(version: PostgresVersion) -> &'static UserTypes {
    static OF_15: LazyLock<UserTypes> = LazyLock::new(|| listed(PostgresVersion::V15));
    static OF_18: LazyLock<UserTypes> = LazyLock::new(|| listed(PostgresVersion::V18));
    match version {
        PostgresVersion::V15 => &OF_15,
        PostgresVersion::V18 => &OF_18,
    }
}

fn listed(version: PostgresVersion) -> UserTypes {
    let mut types = UserTypes::default();
    for relation in definitions::all() {
        let relation = relation.in_version(version);
        let (schema, name) = (relation.schema.name.to_owned(), relation.name.to_owned());
        let ty = RelationType::new(schema, name, move || row_type(relation));
        types.set_relation(relation.oid, Some(ty));
    }
    types
}

fn row_type(relation: &SystemRelation) -> UserType {
    let (oid, array_oid) = row_type_oids(relation.oid);
    let name = relation.name.to_owned();
    let display_name = match relation.schema.oid == PG_CATALOG {
        true => name.clone(),
        false => format!("{}.{name}", relation.schema.name),
    };
    let columns = relation.columns.iter().map(|column| (column.name.to_owned(), column.ty));
    let attributes = RowDefinition::anonymous(columns).attributes;
    let rows = RowDefinition { oid, array_oid, name: name.clone(), display_name, attributes };
    let kind = UserTypeKind::Composite(RowType::intern(rows));
    UserType { oid, array_oid, schema: relation.schema.oid, name, kind }
}
