//! FOREIGN KEY in definitions of tables: what a constraint is made of, and what goes when a key that it rests on goes.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::changes::Change;
use catalog::objects::{Column, Enforcement, ForeignKey, Generated, Index, ReferentialAction, Table};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use schema::foreign_keys::comparison;
use schema::names::{folded, split_name};
use sql::foreign_key_syntax::set_columns;
use sqlparser::ast::{
    ConstraintCharacteristics, ConstraintReferenceMatchKind, DeferrableInitial, ForeignKeyConstraint, ObjectName,
    ReferentialAction as ActionTree,
};
use types::quoting::quote_ident;

use crate::DdlContext;
use crate::create_index::with_next_epochs;
use crate::definer::{Definer, NewTable};
use crate::definition::names;
use crate::view::described;

/// PostgreSQL's limit for a name, in bytes.
const NAME_BYTES_MAX: usize = 63;

/// A FOREIGN KEY constraint as written.
#[derive(Clone, Debug)]
pub(super) struct ForeignDraft {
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
}

impl ForeignDraft {
    /// From its syntax tree; `column` is the column that it stands with, and `name` what is written before it there.
    pub(super) fn of(tree: &ForeignKeyConstraint, name: Option<String>, column: Option<&str>) -> Result<Self, Report> {
        if tree.match_kind == Some(ConstraintReferenceMatchKind::Partial) {
            return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, "MATCH PARTIAL not yet implemented"));
        }
        let (is_deferrable, initially_deferred) = deferral(tree.characteristics.as_ref())?;
        Ok(Self {
            name: name.or_else(|| tree.name.as_ref().map(folded)),
            columns: column.map_or_else(|| names(&tree.columns), |column| vec![column.to_owned()]),
            referenced: tree.foreign_table.clone(),
            referenced_columns: names(&tree.referred_columns),
            is_full: tree.match_kind == Some(ConstraintReferenceMatchKind::Full),
            on_delete: action_of(tree.on_delete.as_ref()),
            on_update: action_of(tree.on_update.as_ref()),
            set_columns: set_columns(tree),
            is_deferrable,
            initially_deferred,
        })
    }
}

/// Whether a constraint is DEFERRABLE, and INITIALLY DEFERRED.
pub(super) fn deferral(tree: Option<&ConstraintCharacteristics>) -> Result<(bool, bool), Report> {
    let (deferrable, initially) = tree.map_or((None, None), |c| (c.deferrable, c.initially));
    let initially_deferred = initially == Some(DeferrableInitial::Deferred);
    if deferrable == Some(false) && initially_deferred {
        return Err(Report::new(SqlState::SYNTAX_ERROR, "constraint declared INITIALLY DEFERRED must be DEFERRABLE"));
    }
    Ok((deferrable.unwrap_or(initially_deferred), initially_deferred))
}

fn action_of(tree: Option<&ActionTree>) -> ReferentialAction {
    match tree {
        None | Some(ActionTree::NoAction) => ReferentialAction::NoAction,
        Some(ActionTree::Restrict) => ReferentialAction::Restrict,
        Some(ActionTree::Cascade) => ReferentialAction::Cascade,
        Some(ActionTree::SetNull) => ReferentialAction::SetNull,
        Some(ActionTree::SetDefault) => ReferentialAction::SetDefault,
    }
}

impl Definer<'_> {
    /// A foreign key of a table that is being made, or is there; with its indexes that are not in the catalog yet.
    pub(super) fn foreign_key(&mut self, new: &NewTable, draft: &ForeignDraft) -> Result<ForeignKey, Report> {
        let table = &new.table;
        let parent = self.referenced_table(table, &draft.referenced)?;
        if parent.is_divided() {
            return Err(Report::unsupported("a foreign key to a partitioned table"));
        }
        let is_temporary = |table: &Table| self.state.schema(table.schema).is_some_and(|schema| schema.owner.is_some());
        if is_temporary(table) != is_temporary(&parent) {
            let kind = if is_temporary(table) { "temporary" } else { "permanent" };
            let message = format!("constraints on {kind} tables may reference only {kind} tables");
            return Err(Report::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        let columns = constraint_columns(table, &draft.columns)?;
        let set_columns = constraint_columns(table, &draft.set_columns)?;
        if let Some(at) = set_columns.iter().position(|attnum| !columns.contains(attnum)) {
            let message = format!("column \"{}\" referenced in ON DELETE SET action must be part of foreign key", draft.set_columns[at]);
            return Err(Report::new(SqlState::INVALID_COLUMN_REFERENCE, message));
        }
        let (referenced_columns, unique) = self.referenced_key(new, &parent, draft)?;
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
            is_validated: true,
            is_check_disabled: false,
            is_action_disabled: false,
        };
        refuse_types(table, &parent, &key)?;
        Ok(key)
    }

    fn referenced_table(&self, own: &Table, name: &ObjectName) -> Result<Arc<Table>, Report> {
        let (schema, bare) = split_name(name)?;
        let path: Vec<String> = schema.map_or_else(|| self.settings.search_path.to_vec(), |schema| vec![schema]);
        let own_schema = self.state.schema(own.schema).map(|s| s.name.clone()).unwrap_or_default();
        for schema in path {
            if schema == own_schema && bare == own.name {
                return Ok(Arc::new(own.clone()));
            }
            if let Some(table) = self.state.table_named(&schema, &bare) {
                return Ok(table);
            }
            if self.state.relation_named(&schema, &bare).is_some() {
                return Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("referenced relation \"{bare}\" is not a table")));
            }
        }
        Err(crate::missing_relation(name))
    }

    /// The referenced columns, and what makes them unique.
    fn referenced_key(&self, new: &NewTable, parent: &Table, draft: &ForeignDraft) -> Result<(Vec<i16>, Oid), Report> {
        let by = |unique: &catalog::objects::UniqueConstraint| match unique.enforced_by {
            Enforcement::TableKey => unique.oid,
            Enforcement::Index(index) => index,
        };
        let refuse_deferrable = |unique: &catalog::objects::UniqueConstraint, what: &str| match parent.timing_of(unique) {
            Some(_) => {
                let message = format!("cannot use a deferrable {what} for referenced table \"{}\"", parent.name);
                Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
            }
            None => Ok(()),
        };
        if draft.referenced_columns.is_empty() {
            let missing = || format!("there is no primary key for referenced table \"{}\"", parent.name);
            let key = parent.primary_key().ok_or_else(|| Report::new(SqlState::UNDEFINED_OBJECT, missing()))?;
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
        let is_wanted = |columns: &[i16]| columns.len() == wanted.len() && columns.iter().all(|attnum| wanted.contains(attnum));
        if let Some(unique) = parent.uniques.iter().find(|unique| is_wanted(&unique.columns)) {
            refuse_deferrable(unique, "unique constraint")?;
            return Ok((wanted, by(unique)));
        }
        let attnums = |index: &Index| index.columns.iter().map(|c| c.attnum).collect::<Vec<_>>();
        let own = new.indexes.iter().filter(|index| index.table == parent.oid);
        let index =
            self.state.indexes_of(parent).map(Arc::as_ref).chain(own).find(|i| i.unique && i.predicate.is_none() && is_wanted(&attnums(i)));
        let missing = || format!("there is no unique constraint matching given keys for referenced table \"{}\"", parent.name);
        let index = index.ok_or_else(|| Report::new(SqlState::INVALID_FOREIGN_KEY, missing()))?.oid;
        Ok((wanted, index))
    }

    /// The name that was given, or one of PostgreSQL's making: no other constraint of the schema has it.
    fn foreign_key_name(&mut self, table: &Table, draft: &ForeignDraft) -> Result<String, Report> {
        if let Some(name) = &draft.name {
            if constraint_names(table).any(|taken| taken == name) {
                let message = format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
                return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
            }
            return Ok(name.clone());
        }
        let columns = draft.columns.join("_");
        let mut number = 0;
        loop {
            let label = if number == 0 { "fkey".to_owned() } else { format!("fkey{number}") };
            let name = made_name(&table.name, &columns, &label);
            let is_taken = constraint_names(table).any(|taken| *taken == name)
                || self.state.tables_with_constraint(table.schema, &name).next().is_some();
            if !is_taken {
                return Ok(name);
            }
            number += 1;
        }
    }
}

/// The names of a table's constraints.
pub(super) fn constraint_names(table: &Table) -> impl Iterator<Item = &String> {
    let checks = table.checks.iter().map(|check| &check.name);
    checks.chain(table.uniques.iter().map(|unique| &unique.name)).chain(table.foreign_keys.iter().map(|key| &key.name))
}

/// `table_columns_label`, the longer of the first two cut until it fits.
pub(super) fn made_name(table: &str, columns: &str, label: &str) -> String {
    let (mut table, mut columns) = (table.to_owned(), columns.to_owned());
    let lines = if columns.is_empty() { 1 } else { 2 };
    while table.len() + columns.len() + label.len() + lines > NAME_BYTES_MAX {
        let longer = if table.len() > columns.len() { &mut table } else { &mut columns };
        if longer.pop().is_none() {
            break;
        }
    }
    if lines == 1 { format!("{table}_{label}") } else { format!("{table}_{columns}_{label}") }
}

fn constraint_columns(table: &Table, names: &[String]) -> Result<Vec<i16>, Report> {
    let find = |name: &String| {
        let missing = || format!("column \"{name}\" referenced in foreign key constraint does not exist");
        table.column_named(name).map(|c| c.attnum).ok_or_else(|| Report::new(SqlState::UNDEFINED_COLUMN, missing()))
    };
    names.iter().map(find).collect()
}

fn refuse_generated<'a>(mut columns: impl Iterator<Item = &'a Column>, draft: &ForeignDraft) -> Result<(), Report> {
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
    let message = format!("invalid ON {event} action for foreign key constraint containing generated column");
    Err(Report::new(SqlState::SYNTAX_ERROR, message))
}

/// 42804 when the columns of a foreign key cannot be compared.
pub(super) fn refuse_types(child: &Table, parent: &Table, key: &ForeignKey) -> Result<(), Report> {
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

/// A foreign key that depends on something that is to go.
pub(super) struct Dependent {
    pub(super) child: Arc<Table>,
    pub(super) key: ForeignKey,
    /// What it depends on, in PostgreSQL's words.
    pub(super) on: String,
}

impl Dependent {
    /// `constraint … on table …`
    pub(super) fn described(&self, around: &DdlContext) -> String {
        format!("constraint {} on {}", quote_ident(&self.key.name), described(around, self.child.oid))
    }

    /// As the detail of a refusal has it.
    pub(super) fn line(&self, around: &DdlContext) -> String {
        format!("{} depends on {}", self.described(around), self.on)
    }
}

/// The foreign keys to a table for which `depends` holds, by oid.
pub(super) fn dependents(around: &DdlContext, parent: &Table, on: &str, depends: impl Fn(&Table, &ForeignKey) -> bool) -> Vec<Dependent> {
    let mut found = Vec::new();
    for child in around.state.referencing(parent.oid) {
        let keys = child.foreign_keys.iter().filter(|key| key.referenced == parent.oid && depends(child, key));
        found.extend(keys.map(|key| Dependent { child: Arc::clone(child), key: key.clone(), on: on.to_owned() }));
    }
    found.sort_by_key(|dependent| dependent.key.oid);
    found
}

/// The changes by which foreign keys go.
pub(super) fn without(around: &DdlContext, dependents: &[Dependent]) -> Result<Vec<Change>, Report> {
    let mut children: BTreeMap<Oid, Table> = BTreeMap::new();
    for dependent in dependents {
        let child = children.entry(dependent.child.oid).or_insert_with(|| Table::clone(&dependent.child));
        child.foreign_keys.retain(|key| key.oid != dependent.key.oid);
    }
    let mut changes = Vec::with_capacity(2 * children.len());
    for child in children.into_values() {
        changes.push(Change::PutPartitionMap(with_next_epochs(&around.state, &child)?));
        changes.push(Change::AlterTable(child));
    }
    Ok(changes)
}

/// 2BP01 when foreign keys depend on what is to go and nobody has said CASCADE; otherwise the notice of it, and the changes.
pub(super) fn go_along(
    around: &DdlContext,
    session: &mut SessionState,
    what: &str,
    dependents: &[Dependent],
    cascade: bool,
) -> Result<Vec<Change>, Report> {
    if dependents.is_empty() {
        return Ok(Vec::new());
    }
    if !cascade {
        let lines: Vec<String> = dependents.iter().map(|dependent| dependent.line(around)).collect();
        let message = format!("cannot drop {what} because other objects depend on it");
        return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_detail(lines.join("\n"))
            .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    let names: Vec<String> = dependents.iter().map(|dependent| dependent.described(around)).collect();
    session.notices.push(crate::cascades_to(&names));
    without(around, dependents)
}
