//! DROP SCHEMA: what is in it, and what elsewhere cannot be without that.

use std::sync::Arc;

use catalog::changes::Change;
use catalog::objects::{Schema, Table};
use catalog::roles::RoleChange;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use schema::built_in::lookup;
use schema::names::split_name;
use sqlparser::ast::ObjectName;

use crate::drop::{asking, qualified, shown, skipped};
use crate::view::{self, described, dropped_change};
use crate::{DdlContext, callee, foreign_key, inherits, policies, range_types, triggers};

/// What is in a schema: what it is, and the change that drops it. What goes along with something else is told by no name.
fn schema_parts(around: &DdlContext, schema: &Schema) -> Vec<(Oid, String, Change)> {
    let tables = around.state.tables_in(schema.oid);
    let sequences = around.state.sequences_in(schema.oid).filter(|s| s.owner.is_none());
    let views = around.state.views_in(schema.oid);
    let mut parts: Vec<(Oid, String, Change)> = tables
        .map(|t| (t.oid, format!("table {}", shown(around, schema, &t.name)), Change::DropTable(t.oid)))
        .chain(views.map(|v| (v.oid, format!("view {}", shown(around, schema, &v.name)), Change::DropView(v.oid))))
        .chain(sequences.map(|s| (s.oid, format!("sequence {}", shown(around, schema, &s.name)), Change::DropSequence(s.oid))))
        .collect();
    let collations = around.state.collations().filter(|c| c.schema == schema.oid);
    parts.extend(collations.map(|c| (c.oid, format!("collation {}", shown(around, schema, &c.name)), Change::DropCollation(c.oid))));
    for ty in around.state.types_in(schema.oid) {
        // What came with a type of ranges goes without a word.
        let is_told = range_types::range_of(around, ty).is_none();
        let what = if is_told { format!("type {}", qualified(around, schema, &ty.name)) } else { String::new() };
        parts.push((ty.oid, what, Change::DropType(ty.oid)));
    }
    for routine in around.state.routines_in(schema.oid) {
        let types: Vec<String> = routine.inputs().map(|argument| argument.ty.name()).collect();
        let what = match schema::routine_signatures::constructed(routine).is_some() {
            true => String::new(),
            false => format!("function {}({})", qualified(around, schema, &routine.name), types.join(",")),
        };
        parts.push((routine.oid, what, Change::DropRoutine(routine.oid)));
    }
    parts.extend(callee::operators_and_casts_in(around, schema.oid));
    parts.sort_by_key(|(oid, ..)| *oid);
    parts
}

/// What goes along with the contents of a schema.
struct Going<'a> {
    around: &'a DdlContext,
    schema: Oid,
    gone: Vec<Oid>,
    /// Each with what it depends on, as messages name them.
    told: Vec<(String, String)>,
    changes: Vec<Change>,
}

impl Going<'_> {
    fn tell(&mut self, name: String, on: &str) {
        self.told.push((name, on.to_owned()));
    }

    /// What hangs on one of the contents.
    fn follow(&mut self, oid: Oid, what: &str) -> Result<(), Report> {
        let around = self.around;
        if let Some(table) = around.state.table(oid) {
            let gone = &self.gone;
            let keys = foreign_key::dependents(around, &table, what, |child, _| !gone.contains(&child.oid));
            self.told.extend(keys.iter().map(|key| (key.described(around), key.on.clone())));
            self.changes.extend(foreign_key::without(around, &keys)?);
            for sequence in around.state.sequences_of(oid) {
                self.defaults(sequence.oid, &described(around, sequence.oid));
            }
            for heir in inherits::heirs(around, &[oid]) {
                if !self.gone.contains(&heir) {
                    self.gone.push(heir);
                    self.tell(described(around, heir), what);
                    self.follow(heir, &described(around, heir))?;
                    self.changes.push(Change::DropTable(heir));
                }
            }
        } else if around.state.sequence(oid).is_some() {
            self.defaults(oid, what);
        } else if around.state.routine(oid).is_some() {
            self.callers(oid, what);
        } else if let Some(ty) = around.state.user_type(oid) {
            let dependents = around.dependents(ty, &self.gone).outside(self.schema);
            self.told.extend(dependents.told());
            self.changes.extend(dependents.dropped(around)?);
        }
        for policy in policies::readers(&around.state, oid, None) {
            if !self.gone.contains(&policy.table) && !self.gone.contains(&policy.oid) {
                self.gone.push(policy.oid);
                self.tell(policies::described(around, &policy), what);
                self.changes.push(RoleChange::DropPolicy(policy.oid).into());
            }
        }
        for dependent in view::dependents(&around.state, oid) {
            if !self.gone.contains(&dependent.view.oid) {
                self.gone.push(dependent.view.oid);
                self.tell(described(around, dependent.view.oid), &described(around, dependent.of));
                self.changes.push(dropped_change(&around.state, dependent.view.oid));
            }
        }
        Ok(())
    }

    fn defaults(&mut self, sequence: Oid, what: &str) {
        for (table, names) in asking(self.around, sequence, &self.gone) {
            names.into_iter().for_each(|name| self.tell(name, what));
            self.changes.push(Change::AlterTable(table));
        }
    }

    /// Triggers, operators and whatever else calls a function.
    fn callers(&mut self, routine: Oid, what: &str) {
        let mut tables: Vec<Arc<Table>> = Vec::new();
        for (table, _, trigger) in triggers::callers(self.around, routine) {
            if !self.gone.contains(&table.oid) {
                self.tell(format!("trigger {trigger} on {}", described(self.around, table.oid)), what);
                tables.push(table);
            }
        }
        tables.dedup_by_key(|table| table.oid);
        for table in tables {
            let mut table = Table::clone(&table);
            table.triggers.retain(|trigger| trigger.function != routine);
            self.changes.push(Change::AlterTable(table));
        }
        for (_, name, changes) in callee::made_of(self.around, routine) {
            let is_inside = changes.iter().all(|change| match change {
                Change::DropOperator(oid) | Change::DropCast(oid) | Change::DropRoutine(oid) => self.gone.contains(oid),
                _ => true,
            });
            if !is_inside {
                self.tell(name, what);
                self.changes.extend(changes);
            }
        }
    }
}

/// Several new definitions of one table, each made of the one that it has, as one: what one of them lacks is gone.
fn combined(around: &DdlContext, changes: Vec<Change>) -> Vec<Change> {
    let mut out: Vec<Change> = Vec::with_capacity(changes.len());
    for change in changes {
        let Change::AlterTable(mut table) = change else {
            out.push(change);
            continue;
        };
        let before = out.iter().position(|other| matches!(other, Change::AlterTable(other) if other.oid == table.oid));
        if let (Some(at), Some(base)) = (before, around.state.table(table.oid))
            && let Change::AlterTable(other) = out.remove(at)
        {
            for ((column, other), base) in table.columns.iter_mut().zip(other.columns).zip(&base.columns) {
                if other.dropped || column == base {
                    *column = other;
                }
            }
            table.triggers.retain(|own| other.triggers.iter().any(|other| other.oid == own.oid));
            table.foreign_keys.retain(|own| other.foreign_keys.iter().any(|other| other.oid == own.oid));
            table.checks.retain(|own| other.checks.iter().any(|other| other.oid == own.oid));
            table.uniques.retain(|own| other.uniques.iter().any(|other| other.oid == own.oid));
            table.indexes.retain(|own| other.indexes.contains(own));
        }
        out.push(Change::AlterTable(table));
    }
    out
}

/// The changes of DROP SCHEMA.
pub(super) fn drop_schema(
    around: &DdlContext,
    name: &ObjectName,
    if_exists: bool,
    cascade: bool,
    session: &mut SessionState,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    let (_, name) = split_name(name)?;
    let Some(schema) = around.state.schema_named(&name) else {
        if if_exists {
            session.notices.push(skipped("schema", &name));
            return Ok(());
        }
        if lookup::schema_exists(&name) {
            return Err(crate::own_objects::required(&format!("schema {name}")));
        }
        return Err(Report::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist")));
    };
    let parts = schema_parts(around, schema);
    let gone = parts.iter().map(|(oid, ..)| *oid).collect();
    let mut going = Going { around, schema: schema.oid, gone, told: Vec::new(), changes: Vec::new() };
    let of_schema = format!("schema {name}");
    for (oid, what, _) in &parts {
        if !what.is_empty() {
            going.tell(what.clone(), &of_schema);
        }
        going.follow(*oid, what)?;
    }
    if !parts.is_empty() && !cascade {
        let lines: Vec<String> = going.told.iter().map(|(name, on)| format!("{name} depends on {on}")).collect();
        let message = format!("cannot drop schema {name} because other objects depend on it");
        return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_detail(lines.join("\n"))
            .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    if !going.told.is_empty() {
        session.notices.push(crate::cascades_to(&going.told.into_iter().map(|(name, _)| name).collect::<Vec<_>>()));
    }
    changes.extend(combined(around, going.changes));
    changes.extend(parts.into_iter().map(|(_, _, change)| change));
    changes.push(Change::DropSchema(schema.oid));
    Ok(())
}
