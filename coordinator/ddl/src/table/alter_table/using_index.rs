//! ADD CONSTRAINT … UNIQUE or PRIMARY KEY USING INDEX: an existing index becomes a constraint.

use std::sync::Arc;

use catalog::objects::storage_hints::ReplicaIdentity;
use catalog::objects::{Enforcement, Index, IndexColumn, Table, UniqueConstraint};
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use syntax::ast::Ident;
use syntax::table::constraint::Constraint;

use crate::change::ids::Ids;
use crate::change::proposal::redefine;
use crate::comment;
use crate::definition::draft::{UniqueDraft, timing};
use crate::dependency::key_dependents::referencing_keys;
use crate::index::build::require_valid;
use crate::index::partition_indexes;
use crate::lookup::context::DdlContext;
use crate::lookup::new_names::refuse_taken_name;
use crate::table::add_key::{add_unique, refuse_second_primary_key};
use crate::table::alter_column::set_not_null;
use crate::table::alter_constraints::refuse_taken_constraint;
use crate::table::alteration::Alteration;

pub(in crate::table) async fn add(
    alteration: &mut Alteration,
    session: &mut SessionState,
    given: &Constraint,
    index: &Ident,
    is_primary: bool,
) -> Result<(), Report> {
    let context = DdlContext::of(session);
    let found = alteration.table(session)?;
    let table = found.oid;
    if found.is_declaratively_partitioned() {
        let message =
            "ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on partitioned tables";
        return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let old = index.name.clone();
    let index = fitting(&context, &found, &old)?;
    let name = given.name.as_ref().map_or(&old, |it| &it.name).clone();
    if name != old {
        let message = format!(
            "ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{old}\" to \"{name}\""
        );
        session.notices.push(Report::new(SqlState::SUCCESSFUL_COMPLETION, message));
    }
    let column_name =
        |attnum: i16| found.column(attnum).map(|column| column.name.clone()).unwrap_or_default();
    let columns: Vec<_> = index.columns.iter().map(|it| column_name(it.attnum)).collect();
    if is_primary {
        refuse_second_primary_key(&found)?;
        for column in &columns {
            set_not_null(alteration, session, column).await?;
        }
    }
    let timing = timing(given.attributes.timing);
    if (is_primary || timing.is_some()) && !is_relied_on(&context, &found, index.oid) {
        // The table is kept by its primary key from now on, which makes the index needless. A
        // deferrable key needs an index that can hold a value twice.
        redefine(session, table, |_, _| Ok(vec![Change::DropIndex(index.oid)])).await?;
        let mut key = UniqueDraft {
            name: Some(name.clone()),
            is_primary,
            columns,
            timing,
            include: index.include.iter().map(|attnum| column_name(*attnum)).collect(),
            ..UniqueDraft::default()
        };
        if timing.is_some() {
            key.nulls_not_distinct = index.nulls_not_distinct;
            key.parameters.clone_from(&index.options);
        }
        Box::pin(add_unique(session, table, key)).await?;
        return pass_on(session, (&context, &found), index.oid, &name).await;
    }
    if timing.is_some() {
        return Err(Report::unsupported(
            "a deferrable key USING an index that other objects rely on",
        ));
    }
    adopt(session, &index, &name, is_primary).await
}

/// Adds a key that an existing index enforces. The index takes the key's name.
async fn adopt(
    session: &SessionState,
    index: &Index,
    name: &str,
    is_primary: bool,
) -> Result<(), Report> {
    let oid = Ids::take(session, 1).await?.oid()?;
    redefine(session, index.table, |table, context| {
        if name != index.name {
            refuse_taken_name(context, table.schema, name)?;
        }
        refuse_taken_constraint(table, name)?;
        let columns = index.columns.iter().map(|column| column.attnum).collect();
        let enforced_by = Enforcement::Index(index.oid);
        table.uniques.push(UniqueConstraint {
            oid,
            name: name.to_owned(),
            is_primary,
            columns,
            enforced_by,
            operators: Vec::new(),
            temporal: None,
            include: Vec::new(),
        });
        Ok(vec![Change::AlterIndex(Index { name: name.to_owned(), ..index.clone() })])
    })
    .await
}

/// Gives the index of a new key the comment and the CLUSTER mark of the index that it replaces.
async fn pass_on(
    session: &SessionState,
    (before, table): (&DdlContext, &Table),
    replaced: Oid,
    key: &str,
) -> Result<(), Report> {
    let text = before.state.comment(replaced, 0).map(|it| it.text.as_str());
    let is_clustered = table.hints.clustered_on == Some(replaced);
    if text.is_none() && !is_clustered {
        return Ok(());
    }
    redefine(session, table.oid, |table, _| {
        let key = table.uniques.iter().find(|it| it.name == key);
        let index = match key.ok_or_else(|| Report::internal("a new key has gone"))? {
            UniqueConstraint { enforced_by: Enforcement::Index(index), .. } => *index,
            stored_by => stored_by.oid,
        };
        if is_clustered {
            table.hints.clustered_on = Some(index);
        }
        Ok(vec![comment::change(index, 0, text)])
    })
    .await
}

/// Whether a foreign key, the replica identity or an index of the partitioned table names an index.
fn is_relied_on(context: &DdlContext, table: &Table, index: Oid) -> bool {
    let is_part = |it: Arc<Index>| partition_indexes::refuse_part(context, table, &it).is_err();
    !referencing_keys(context, table, "", |_, key| key.unique == index).is_empty()
        || table.hints.replica_identity == ReplicaIdentity::Index(index)
        || context.state.index(index).is_some_and(is_part)
}

/// The index of that name, if it can be a constraint's.
fn fitting(context: &DdlContext, table: &Table, name: &str) -> Result<Arc<Index>, Report> {
    let schema =
        context.state.schema(table.schema).map(|schema| schema.name.clone()).unwrap_or_default();
    let missing =
        || Report::new(SqlState::UNDEFINED_OBJECT, format!("index \"{name}\" does not exist"));
    let is_key = table.uniques.iter().any(|unique| unique.name == name);
    let associated = || {
        Report::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("index \"{name}\" is already associated with a constraint"),
        )
    };
    if is_key {
        return Err(associated());
    }
    let index = context.state.index_named(&schema, name).ok_or_else(missing)?;
    if index.table != table.oid {
        let message = format!("index \"{name}\" does not belong to table \"{}\"", table.name);
        return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    require_valid(&index)?;
    let unfit = |what: &str| {
        Err(Report::new(SqlState::WRONG_OBJECT_TYPE, what.to_owned())
            .with_detail("Cannot create a primary key or unique constraint using such an index."))
    };
    if !index.unique {
        return unfit(&format!("\"{name}\" is not a unique index"));
    }
    if index.columns.iter().any(|column| column.expression.is_some()) {
        return unfit(&format!("index \"{name}\" contains expressions"));
    }
    if index.predicate.is_some() {
        return unfit(&format!("\"{name}\" is a partial index"));
    }
    let is_unfit = |column: &IndexColumn| {
        column.descending || column.nulls_first || !has_equality_of_column(table, column)
    };
    if let Some(at) = index.columns.iter().position(is_unfit) {
        return unfit(&format!(
            "index \"{name}\" column number {} does not have default sorting behavior",
            at + 1
        ));
    }
    Ok(index)
}

/// Whether an index holds the same values equal as its column does, which a key must.
fn has_equality_of_column(table: &Table, column: &IndexColumn) -> bool {
    let plain = IndexColumn::plain(column.attnum);
    column.collation_in(table) == plain.collation_in(table)
        || (column.compares_bytes(table) && plain.compares_bytes(table))
}
