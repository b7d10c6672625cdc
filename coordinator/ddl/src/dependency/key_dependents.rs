//! The foreign keys that reference a table or one of its unique keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::objects::{ForeignKey, Table};
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use types::text::quoting::quote_ident;

use crate::change::proposal::with_next_epochs;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{cascades_to, describe_relation};

/// A foreign key that depends on something that is to go.
pub(crate) struct DependentKey {
    pub(crate) child: Arc<Table>,
    pub(crate) key: ForeignKey,
    /// What it depends on, in PostgreSQL's words.
    pub(crate) on: String,
}

impl DependentKey {
    /// `constraint … on table …`
    pub(crate) fn described(&self, context: &DdlContext) -> String {
        format!(
            "constraint {} on {}",
            quote_ident(&self.key.name),
            describe_relation(context, self.child.oid)
        )
    }

    /// As the detail of a refusal has it.
    pub(crate) fn line(&self, context: &DdlContext) -> String {
        format!("{} depends on {}", self.described(context), self.on)
    }
}

/// The foreign keys to a table for which `depends` holds, by oid.
pub(crate) fn referencing_keys(
    context: &DdlContext,
    parent: &Table,
    on: &str,
    depends: impl Fn(&Table, &ForeignKey) -> bool,
) -> Vec<DependentKey> {
    let mut found = Vec::new();
    for (named, child) in context.state.referencing_rows_of(parent) {
        let keys =
            child.foreign_keys.iter().filter(|key| key.referenced == named && depends(child, key));
        found.extend(keys.map(|key| DependentKey {
            child: Arc::clone(child),
            key: key.clone(),
            on: on.to_owned(),
        }));
    }
    found.sort_by_key(|dependent| dependent.key.oid);
    found
}

/// The changes by which foreign keys go.
pub(crate) fn drop_foreign_keys(
    context: &DdlContext,
    dependents: &[DependentKey],
) -> Result<Vec<Change>, Report> {
    let mut children: BTreeMap<Oid, Table> = BTreeMap::new();
    for dependent in dependents {
        let child =
            children.entry(dependent.child.oid).or_insert_with(|| Table::clone(&dependent.child));
        child.foreign_keys.retain(|key| key.oid != dependent.key.oid);
    }
    let mut changes = Vec::with_capacity(2 * children.len());
    for child in children.into_values() {
        changes.push(Change::PutPartitionMap(with_next_epochs(&context.state, &child)?));
        changes.push(Change::AlterTable(child));
    }
    Ok(changes)
}

/// 2BP01 when foreign keys depend on what is to go and nobody has said CASCADE; otherwise the
/// notice of it, and the changes.
pub(crate) fn cascade_to_foreign_keys(
    context: &DdlContext,
    session: &mut SessionState,
    what: &str,
    dependents: &[DependentKey],
    cascade: bool,
) -> Result<Vec<Change>, Report> {
    if dependents.is_empty() {
        return Ok(Vec::new());
    }
    if !cascade {
        let lines: Vec<String> =
            dependents.iter().map(|dependent| dependent.line(context)).collect();
        let message = format!("cannot drop {what} because other objects depend on it");
        return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_detail(lines.join("\n"))
            .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    let names: Vec<String> =
        dependents.iter().map(|dependent| dependent.described(context)).collect();
    session.notices.push(cascades_to(&names));
    drop_foreign_keys(context, dependents)
}
