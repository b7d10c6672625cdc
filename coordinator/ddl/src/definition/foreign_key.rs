//! FOREIGN KEY in a table definition: resolving the referenced key and checking the columns against
//! it.

use std::sync::Arc;

use catalog::objects::{
    Column, Enforcement, ForeignKey, Generated, Index, IndexState, ReferentialAction, Table,
    UniqueConstraint,
};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::counterparts::Counterparts;
use schema::foreign_keys::comparison;
use schema::names::{generated_name, split_name};
use syntax::ast::ObjectName;
use syntax::table::constraint::{self, Attributes, ReferentialAction as ActionTree};

use super::table_builder::sorted;
use crate::definition::table_builder::{NewTable, TableBuilder};
use crate::lookup::columns::folded_names;
use crate::lookup::relations::missing_relation;

/// A FOREIGN KEY constraint as written.
#[derive(Clone, Debug)]
pub(crate) struct ForeignDraft {
    name: Option<String>,
    columns: Vec<String>,
    referenced: ObjectName,
    /// Empty: the primary key.
    referenced_columns: Vec<String>,
    is_full: bool,
    on_delete: ReferentialAction,
    on_update: ReferentialAction,
    set_columns: Vec<String>,
    is_deferrable: bool,
    initially_deferred: bool,
    not_enforced: bool,
    has_period: bool,
}

impl ForeignDraft {
    /// From its syntax tree; `column` is the column that it stands with, and `name` what is written
    /// before it there.
    pub(crate) fn of(
        tree: &constraint::ForeignKey,
        name: Option<String>,
        columns: Vec<String>,
        Attributes { timing, is_enforced, .. }: Attributes,
    ) -> Self {
        Self {
            name,
            columns,
            referenced: tree.table.clone(),
            referenced_columns: folded_names(&tree.referenced),
            is_full: tree.is_match_full,
            on_delete: action_of(tree.on_delete),
            on_update: action_of(tree.on_update),
            set_columns: folded_names(&tree.set_columns),
            is_deferrable: timing.is_deferrable,
            initially_deferred: timing.is_deferred,
            not_enforced: is_enforced == Some(false),
            has_period: tree.has_period,
        }
    }
}

fn action_of(tree: ActionTree) -> ReferentialAction {
    match tree {
        ActionTree::NoAction => ReferentialAction::NoAction,
        ActionTree::Restrict => ReferentialAction::Restrict,
        ActionTree::Cascade => ReferentialAction::Cascade,
        ActionTree::SetNull => ReferentialAction::SetNull,
        ActionTree::SetDefault => ReferentialAction::SetDefault,
    }
}

impl TableBuilder<'_> {
    /// A foreign key of a table that is being made, or is there; with its indexes that are not in
    /// the catalog yet.
    pub(crate) fn foreign_key(
        &mut self,
        new: &NewTable,
        draft: &ForeignDraft,
    ) -> Result<ForeignKey, Report> {
        let table = &new.table;
        let parent = self.referenced_table(table, &draft.referenced)?;
        let is_temporary = |table: &Table| {
            self.state.schema(table.schema).is_some_and(|schema| schema.owner.is_some())
        };
        if is_temporary(table) != is_temporary(&parent) {
            let kind = if is_temporary(table) { "temporary" } else { "permanent" };
            let message = format!("constraints on {kind} tables may reference only {kind} tables");
            return Err(Report::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        let columns = constraint_columns(table, &draft.columns)?;
        let set_columns = constraint_columns(table, &draft.set_columns)?;
        if let Some(at) = set_columns.iter().position(|attnum| !columns.contains(attnum)) {
            let message = format!(
                "column \"{}\" referenced in ON DELETE SET action must be part of foreign key",
                draft.set_columns[at]
            );
            return Err(Report::new(SqlState::INVALID_COLUMN_REFERENCE, message));
        }
        let (referenced_columns, unique) = match temporal_key(&parent, draft)? {
            Some(found) => found,
            None => self.referenced_key(new, &parent, draft)?,
        };
        self.refuse_incomplete_key(&parent, unique, draft)?;
        let attnums = columns.iter().filter_map(|attnum| table.column(*attnum));
        refuse_generated(attnums, draft)?;
        if columns.len() != referenced_columns.len() {
            let message = "number of referencing and referenced columns for foreign key disagree";
            return Err(Report::new(SqlState::INVALID_FOREIGN_KEY, message));
        }
        let name = self.foreign_key_name(table, draft)?;
        let key = ForeignKey {
            oid: self.ids.oid()?,
            name,
            columns,
            referenced: parent.oid,
            referenced_columns,
            unique,
            is_full: draft.is_full,
            on_delete: draft.on_delete,
            on_update: draft.on_update,
            set_columns,
            is_deferrable: draft.is_deferrable,
            initially_deferred: draft.initially_deferred,
            is_validated: !draft.not_enforced,
            not_enforced: draft.not_enforced,
            has_period: draft.has_period,
            is_check_disabled: false,
            is_action_disabled: false,
        };
        refuse_types(table, &parent, &key)?;
        Ok(key)
    }

    /// Refuses a key that ONLY has given to a partitioned table, while a partition lacks it.
    fn refuse_incomplete_key(
        &self,
        parent: &Table,
        unique: Oid,
        draft: &ForeignDraft,
    ) -> Result<(), Report> {
        let lacks_it = |partition: &Arc<Table>| {
            let pairs = Counterparts::new(self.state, parent, partition);
            let is_it = |key: &UniqueConstraint| {
                key.oid == unique || key.enforced_by == Enforcement::Index(unique)
            };
            pairs.keys().iter().any(|(model, own)| is_it(model) && own.is_none())
                || pairs.indexes().iter().any(|(model, own)| model.oid == unique && own.is_none())
        };
        if parent.is_declaratively_partitioned()
            && self.state.descendants(parent.oid).iter().any(lacks_it)
        {
            return Err(missing_key(parent, draft));
        }
        Ok(())
    }

    fn referenced_table(&self, own: &Table, name: &ObjectName) -> Result<Arc<Table>, Report> {
        let (schema, bare) = split_name(name)?;
        let path: Vec<&str> = match &schema {
            Some(schema) => vec![self.settings.schema_meant(schema)],
            None => self.settings.relation_schemas().collect(),
        };
        let own_schema = self.state.schema(own.schema).map(|s| s.name.clone()).unwrap_or_default();
        for schema in path {
            if schema == own_schema && bare == own.name {
                return Ok(Arc::new(own.clone()));
            }
            if let Some(table) = self.state.table_named(schema, &bare) {
                return Ok(table);
            }
            if self.state.relation_named(schema, &bare).is_some() {
                return Err(Report::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    format!("referenced relation \"{bare}\" is not a table"),
                ));
            }
        }
        Err(missing_relation(name))
    }

    /// The referenced columns, and what makes them unique.
    fn referenced_key(
        &self,
        new: &NewTable,
        parent: &Table,
        draft: &ForeignDraft,
    ) -> Result<(Vec<i16>, Oid), Report> {
        let by = |unique: &UniqueConstraint| match unique.enforced_by {
            Enforcement::TableKey => unique.oid,
            Enforcement::Index(index) => index,
        };
        let refuse_deferrable =
            |unique: &UniqueConstraint, what: &str| match parent.timing_of(unique) {
                Some(_) => {
                    let message = format!(
                        "cannot use a deferrable {what} for referenced table \"{}\"",
                        parent.name
                    );
                    Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
                }
                None => Ok(()),
            };
        if draft.referenced_columns.is_empty() {
            let key = parent.primary_key().ok_or_else(|| missing_key(parent, draft))?;
            refuse_deferrable(key, "primary key")?;
            return Ok((key.columns.clone(), by(key)));
        }
        let wanted = constraint_columns(parent, &draft.referenced_columns)?;
        for (at, attnum) in wanted.iter().enumerate() {
            if wanted[..at].contains(attnum) {
                let message = "foreign key referenced-columns list must not contain duplicates";
                return Err(Report::new(SqlState::INVALID_FOREIGN_KEY, message));
            }
        }
        let is_wanted = |columns: &[i16]| {
            columns.len() == wanted.len() && columns.iter().all(|attnum| wanted.contains(attnum))
        };
        let mut keys = parent.keys().filter(|unique| is_wanted(&unique.columns)).peekable();
        let first = keys.peek().copied();
        if let Some(unique) = keys.find(|unique| parent.timing_of(unique).is_none()) {
            return Ok((wanted, by(unique)));
        }
        let attnums = |index: &Index| index.columns.iter().map(|c| c.attnum).collect::<Vec<_>>();
        let own = new.indexes.iter().filter(|index| index.table == parent.oid);
        let index = self
            .state
            .indexes_of(parent)
            .map(Arc::as_ref)
            .filter(|index| index.state == IndexState::Ready)
            .chain(own)
            .find(|i| i.unique && i.predicate.is_none() && is_wanted(&attnums(i)));
        if let (None, Some(deferrable)) = (index, first) {
            refuse_deferrable(deferrable, "unique constraint")?;
        }
        let index = index.ok_or_else(|| missing_key(parent, draft))?.oid;
        Ok((wanted, index))
    }

    /// The name that was given, or one generated as in PostgreSQL that no other constraint of the
    /// schema has.
    fn foreign_key_name(&mut self, table: &Table, draft: &ForeignDraft) -> Result<String, Report> {
        if let Some(name) = &draft.name {
            if table.constraint_names().any(|taken| taken == name) {
                let message =
                    format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
                return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
            }
            return Ok(name.clone());
        }
        let columns = draft.columns.join("_");
        let mut number = 0;
        loop {
            let label = if number == 0 { "fkey".to_owned() } else { format!("fkey{number}") };
            let name = generated_name(&table.name, &columns, &label);
            let is_taken = table.constraint_names().any(|taken| *taken == name)
                || self.state.tables_with_constraint(table.schema, &name).next().is_some();
            if !is_taken {
                return Ok(name);
            }
            number += 1;
        }
    }
}

/// The error for a table that has no key to reference.
fn missing_key(parent: &Table, draft: &ForeignDraft) -> Report {
    let (state, what) = match draft.referenced_columns.is_empty() {
        true => (SqlState::UNDEFINED_OBJECT, "primary key"),
        false => (SqlState::INVALID_FOREIGN_KEY, "unique constraint matching given keys"),
    };
    Report::new(state, format!("there is no {what} for referenced table \"{}\"", parent.name))
}

/// The columns and the index of the key with WITHOUT OVERLAPS that is referenced, if one is.
fn temporal_key(parent: &Table, draft: &ForeignDraft) -> Result<Option<(Vec<i16>, Oid)>, Report> {
    let invalid = |message: &str| Err(Report::new(SqlState::INVALID_FOREIGN_KEY, message));
    let wanted = constraint_columns(parent, &draft.referenced_columns)?;
    let found = parent.uniques.iter().filter(|key| key.temporal.is_some()).find(|key| match wanted
        .last()
    {
        None => key.is_declared_primary(),
        last => key.columns.last() == last && sorted(&key.columns) == sorted(&wanted),
    });
    let Some((key, Enforcement::Index(index))) = found.map(|key| (key, key.enforced_by)) else {
        let message = format!(
            "there is no key using WITHOUT OVERLAPS for referenced table \"{}\"",
            parent.name
        );
        return if draft.has_period { invalid(&message) } else { Ok(None) };
    };
    if !draft.has_period {
        return invalid(
            "foreign key must use PERIOD when referencing a primary key using WITHOUT OVERLAPS",
        );
    }
    let actions = [("UPDATE", draft.on_update), ("DELETE", draft.on_delete)];
    if let Some((event, _)) = actions.iter().find(|it| it.1 != ReferentialAction::NoAction) {
        let message =
            format!("unsupported ON {event} action for foreign key constraint using PERIOD");
        return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(Some((if wanted.is_empty() { key.columns.clone() } else { wanted }, index)))
}

fn constraint_columns(table: &Table, names: &[String]) -> Result<Vec<i16>, Report> {
    let find = |name: &String| {
        let missing =
            || format!("column \"{name}\" referenced in foreign key constraint does not exist");
        table
            .column_named(name)
            .map(|c| c.attnum)
            .ok_or_else(|| Report::new(SqlState::UNDEFINED_COLUMN, missing()))
    };
    names.iter().map(find).collect()
}

fn refuse_generated<'a>(
    mut columns: impl Iterator<Item = &'a Column>,
    draft: &ForeignDraft,
) -> Result<(), Report> {
    use ReferentialAction::{Cascade, SetDefault, SetNull};
    if !columns.any(|column| column.generated == Some(Generated::Stored)) {
        return Ok(());
    }
    let event = if matches!(draft.on_update, SetNull | SetDefault | Cascade) {
        "UPDATE"
    } else if matches!(draft.on_delete, SetNull | SetDefault) {
        "DELETE"
    } else {
        return Ok(());
    };
    let message =
        format!("invalid ON {event} action for foreign key constraint containing generated column");
    Err(Report::new(SqlState::SYNTAX_ERROR, message))
}

/// 42804 when the columns of a foreign key cannot be compared.
pub(crate) fn refuse_types(child: &Table, parent: &Table, key: &ForeignKey) -> Result<(), Report> {
    for (from, to) in key.columns.iter().zip(&key.referenced_columns) {
        let (Some(from), Some(to)) = (child.column(*from), parent.column(*to)) else { continue };
        if comparison(from.ty, to.ty).is_none() {
            let message = format!("foreign key constraint \"{}\" cannot be implemented", key.name);
            return Err(Report::new(SqlState::DATATYPE_MISMATCH, message).with_detail(format!(
                "Key columns \"{}\" and \"{}\" are of incompatible types: {} and {}.",
                from.name,
                to.name,
                from.ty.without_typmod(),
                to.ty.without_typmod()
            )));
        }
    }
    Ok(())
}
