//! The tables in which a tenant has its rows, as a rewind compares them between a backup and the
//! running cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use rpc::identity::ClusterId;
use serde::{Deserialize, Serialize};

use super::text_form::TextForm;
use crate::objects::{Column, Generated, Table};
use crate::state::CatalogState;

/// A table with those that are co-located with it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tenancy {
    /// The cluster that has described it. Nodes of earlier releases do not say.
    #[serde(default)]
    pub cluster: Option<ClusterId>,
    pub database: String,
    /// The named table.
    pub table: Oid,
    /// Parents before their children, as far as their references allow.
    pub members: Vec<Member>,
    /// The names of the other tables that reference one of them.
    pub referencing: BTreeSet<String>,
}

/// One of the tables.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Member {
    pub oid: Oid,
    pub schema: String,
    pub name: String,
    /// The names of the partition columns.
    pub key: Vec<String>,
    pub columns: Vec<Written>,
}

/// A column that is written with a row, and so is not generated from the others.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Written {
    pub attnum: i16,
    pub name: String,
    /// Without its modifier.
    pub type_name: String,
    /// Nodes of earlier releases do not say.
    #[serde(default)]
    pub text_form: Option<TextForm>,
    /// It has a default, or may be NULL.
    pub is_optional: bool,
}

impl Written {
    /// Those of a table.
    fn all_of(table: &Table) -> Vec<Self> {
        let given = table.visible_columns().filter(|it| it.generated != Some(Generated::Stored));
        let written = |column: &Column| Self {
            attnum: column.attnum,
            name: column.name.clone(),
            type_name: column.ty.without_typmod().display_name(),
            text_form: Some(TextForm::of(column.ty)),
            is_optional: column.default.is_some() || !column.not_null,
        };
        given.map(written).collect()
    }
}

impl Tenancy {
    /// That of a table whose partition key can name a tenant.
    pub fn of(state: &CatalogState, oid: Oid) -> Result<Self, Report> {
        let no_table = || Report::new(SqlState::WRONG_OBJECT_TYPE, "a tenant belongs to a table");
        let table = state.table(oid).ok_or_else(no_table)?;
        let family = state.family(table.storage).into_iter();
        let mut waiting: Vec<Arc<Table>> =
            family.filter_map(|it| state.table_of_storage(it)).collect();
        waiting.retain(|member| member.materialized.is_none());
        waiting.sort_by_key(|member| member.oid);
        let is_member = |oid: Oid| waiting.iter().any(|member| member.oid == oid);
        if !is_member(oid) {
            return Err(no_table());
        }
        let children = waiting.iter().flat_map(|member| state.referencing(member.oid));
        let referencing = children.filter(|it| !is_member(it.oid)).map(|it| it.name.clone());
        let (referencing, mut members) = (referencing.collect(), Vec::new());
        while !waiting.is_empty() {
            let waits = |child: &Table| {
                let mut parents = child.foreign_keys.iter().map(|key| key.referenced);
                parents.any(|oid| oid != child.oid && waiting.iter().any(|it| it.oid == oid))
            };
            let next = waiting.iter().position(|member| !waits(member)).unwrap_or(0);
            members.push(member(state, &waiting.remove(next))?);
        }
        let database = state.schema(table.schema).and_then(|it| state.database(it.database));
        let database = database.map(|it| it.name.clone()).unwrap_or_default();
        Ok(Self { cluster: None, database, table: oid, members, referencing })
    }
}

fn member(state: &CatalogState, table: &Table) -> Result<Member, Report> {
    let name = |attnum: &i16| {
        let column = table.column(*attnum).filter(|it| !it.hidden)?;
        column
            .collation
            .is_none_or(|it| it.definition().compares_bytes())
            .then(|| column.name.clone())
    };
    let key: Option<Vec<String>> = table.partitioning.columns.iter().map(name).collect();
    let Some(key) = key.filter(|_| !table.is_declaratively_partitioned()) else {
        let message = format!("table \"{}\" has no partition key that names a tenant", table.name);
        return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message));
    };
    let schema = state.schema(table.schema).map(|it| it.name.clone()).unwrap_or_default();
    let (oid, name) = (table.oid, table.name.clone());
    Ok(Member { oid, schema, name, key, columns: Written::all_of(table) })
}
