//! The system relations: `pg_catalog`, `information_schema` and `partita`, computed from the statement's own catalog state.
//!
//! A relation is a name, an oid and columns (`definitions`, from the lists beside it, which are PostgreSQL's own) and a function that makes its rows
//! (`rows`, one file for each family). A relation without such a function is empty because nothing of its kind exists here. `provider` puts the rows
//! into a plan. [`SystemContext`] is the session's side: it answers functions that read the catalog, such as `'t'::regclass` and `pg_get_indexdef`.
//!
//! PostgreSQL's own objects (types, schemas, collations) have PostgreSQL's oids. The whole cluster is one database that every name connects to.

mod call;
mod context;
mod definition_text;
mod definitions;
mod lookup;
mod names;
mod objects;
mod partition_constraint;
mod pg_type;
mod provider;
mod roles;
mod rows;
mod sequence_row;
mod signatures;
mod sizes;
#[cfg(test)]
mod tests;
mod view_text;

use std::sync::Arc;

use catalog::objects::Sequence;
use catalog::state::CatalogState;
use common::composites::row_type_oids;
use common::ids::Oid;
use common::types::Scalar;
use datafusion::datasource::provider_as_source;
use sql::schema::{ColumnInfo, RelationInfo, RelationKind};

pub use context::SystemContext;
pub(crate) use definition_text::in_parentheses as expression_text;
pub(crate) use lookup::{
    database_named, described, function_of_types, is_view, language_named, own_type_named, relation_name, schema_name, schema_named,
};
pub(crate) use names::split as split_name;
pub(crate) use rows::functions::{
    any_function_named, built_in_function, called_signature as function_signature, is_built_in_cast, is_built_in_operator,
    name as function_name,
};
pub(crate) use rows::made_operators::estimator;
pub(crate) use rows::routines::{pseudo_type_name, type_oid};

/// A system relation as the binder sees it.
pub fn relation(schema: &str, name: &str) -> Option<RelationInfo> {
    let relation = definitions::named(schema, name)?;
    let columns = relation.columns.iter().zip(1..).map(|(column, attnum)| ColumnInfo {
        name: column.name.to_owned(),
        ty: column.ty,
        not_null: column.not_null,
        attnum,
        default: None,
        generated: None,
        generation: None,
        collation: None,
    });
    Some(RelationInfo {
        oid: relation.oid,
        schema: schema.to_owned(),
        name: name.to_owned(),
        kind: RelationKind::SystemView,
        columns: columns.collect(),
        unique_keys: Vec::new(),
        checks: Vec::new(),
        view: None,
        tree: None,
        is_divided: false,
        source: provider_as_source(Arc::new(provider::SystemView::new(relation))),
    })
}

/// The relation of a sequence: one row that tells where it stands.
pub fn sequence_relation(sequence: &Arc<Sequence>, schema: &str) -> RelationInfo {
    let column = |name: &str, ty: Scalar, attnum| ColumnInfo {
        name: name.to_owned(),
        ty: ty.into(),
        not_null: true,
        attnum,
        default: None,
        generated: None,
        generation: None,
        collation: None,
    };
    RelationInfo {
        oid: sequence.oid,
        schema: schema.to_owned(),
        name: sequence.name.clone(),
        kind: RelationKind::Sequence,
        columns: vec![column("last_value", Scalar::Int8, 1), column("log_cnt", Scalar::Int8, 2), column("is_called", Scalar::Bool, 3)],
        unique_keys: Vec::new(),
        checks: Vec::new(),
        view: None,
        tree: None,
        is_divided: false,
        source: provider_as_source(Arc::new(sequence_row::SequenceRow::new(sequence.oid))),
    }
}

/// Whether a schema of the system has that name.
pub fn schema_exists(name: &str) -> bool {
    definitions::SCHEMAS.iter().any(|schema| schema.name == name)
}

/// Schema and name of a system relation, or of the index that stands for a table's own key.
pub fn name_of(state: &CatalogState, oid: Oid) -> Option<(String, String)> {
    if let Some(relation) = definitions::by_oid(oid) {
        return Some((relation.schema.name.to_owned(), relation.name.to_owned()));
    }
    let key = objects::key(state, oid)?;
    Some((state.schema(key.schema)?.name.clone(), key.name.to_owned()))
}

/// Number and name of each column of a system relation or a sequence.
pub fn column_names(state: &CatalogState, oid: Oid) -> Vec<(i16, String)> {
    if let Some(relation) = definitions::by_oid(oid) {
        return relation.columns.iter().zip(1..).map(|(c, attnum)| (attnum, c.name.to_owned())).collect();
    }
    if state.sequence(oid).is_some() {
        return objects::SEQUENCE_COLUMNS.iter().zip(1..).map(|((name, _), attnum)| (attnum, (*name).to_owned())).collect();
    }
    Vec::new()
}

/// The oid of a system relation, or of the index that stands for a table's own key.
pub fn oid_of(state: &CatalogState, schema: &str, name: &str) -> Option<Oid> {
    if let Some(relation) = definitions::named(schema, name) {
        return Some(relation.oid);
    }
    if let Some(composite) = state.user_types().named(schema, name).filter(|ty| ty.rows().is_some()) {
        return Some(row_type_oids(composite.oid).0);
    }
    let schema = state.schema_named(schema)?.oid;
    state.tables_with_constraint(schema, name).flat_map(|table| objects::keys_of(table)).find(|key| key.name == name).map(|key| key.oid)
}
