//! DROP SCHEMA: drops its contents, and the objects elsewhere that depend on them.

use std::sync::Arc;

use catalog::objects::operators::{Cast, CastMethod};
use catalog::objects::{Schema, Table};
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use executor::session::SessionState;
use schema::built_in::lookup;
use schema::names::split_name;
use syntax::ast::ObjectName;

use crate::dependency::extension_dependents;
use crate::dependency::key_dependents::{drop_foreign_keys, referencing_keys};
use crate::dependency::relation_dependents::{
    attached_elsewhere, defaults_using, drop_view_change, heirs, views_reading,
};
use crate::dependency::routine_dependents::{Removals, objects_built_on, triggers_calling};
use crate::lookup::built_in_objects;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{
    cascades_to, describe_cast, describe_relation, operator_signature, qualified_name,
    skipped_object,
};
use crate::lookup::type_names::range_of;

/// The objects in a schema, each with its description and the change that drops it. An object that
/// is dropped with another one has no description.
fn schema_parts(context: &DdlContext, schema: &Schema) -> Vec<(Oid, String, Change)> {
    let tables = context.state.tables_in(schema.oid);
    let sequences = context.state.sequences_in(schema.oid).filter(|s| s.owner.is_none());
    let views = context.state.views_in(schema.oid);
    let mut parts: Vec<(Oid, String, Change)> = tables
        .map(|t| {
            (t.oid, format!("table {}", shown(context, schema, &t.name)), Change::DropTable(t.oid))
        })
        .chain(views.map(|v| {
            (v.oid, format!("view {}", shown(context, schema, &v.name)), Change::DropView(v.oid))
        }))
        .chain(sequences.map(|s| {
            (
                s.oid,
                format!("sequence {}", shown(context, schema, &s.name)),
                Change::DropSequence(s.oid),
            )
        }))
        .collect();
    let collations = context.state.collations().filter(|c| c.schema == schema.oid);
    parts.extend(collations.map(|c| {
        (
            c.oid,
            format!("collation {}", shown(context, schema, &c.name)),
            Change::DropCollation(c.oid),
        )
    }));
    let extensions = context.state.extensions().filter(|installed| installed.schema == schema.oid);
    parts.extend(extensions.map(|own| {
        (own.oid, format!("extension {}", own.extension.name()), Change::DropExtension(own.oid))
    }));
    let of_search = context.state.search_objects().filter(|object| object.schema == schema.oid);
    parts.extend(of_search.map(|object| {
        (object.oid, extension_dependents::described(object), Change::DropSearchObject(object.oid))
    }));
    for ty in context.state.types_in(schema.oid) {
        // What came with a type of ranges goes without a word.
        let is_listed = range_of(context, ty).is_none();
        let what = if is_listed {
            format!("type {}", qualified_name(context, schema, &ty.name))
        } else {
            String::new()
        };
        parts.push((ty.oid, what, Change::DropType(ty.oid)));
    }
    for routine in context.state.routines_in(schema.oid) {
        let types: Vec<String> = routine.inputs().map(|argument| argument.ty.name()).collect();
        let what = match schema::routine_signatures::constructed(routine).is_some() {
            true => String::new(),
            false => format!(
                "function {}({})",
                qualified_name(context, schema, &routine.name),
                types.join(",")
            ),
        };
        parts.push((routine.oid, what, Change::DropRoutine(routine.oid)));
    }
    parts.extend(operators_and_casts_in(context, schema.oid));
    parts.sort_by_key(|(oid, ..)| *oid);
    parts
}

/// The objects that are dropped with the contents of a schema.
struct SchemaDependents<'a> {
    context: &'a DdlContext,
    schema: Oid,
    gone: Vec<Oid>,
    /// Each with what it depends on, as messages name them.
    listed: Vec<(String, String)>,
    changes: Vec<Change>,
}

impl SchemaDependents<'_> {
    fn list(&mut self, name: String, on: &str) {
        self.listed.push((name, on.to_owned()));
    }

    /// What hangs on one of the contents.
    fn follow(&mut self, oid: Oid, what: &str) -> Result<(), Report> {
        let context = self.context;
        if let Some(table) = context.state.table(oid) {
            let gone = &self.gone;
            let keys =
                referencing_keys(context, &table, what, |child, _| !gone.contains(&child.oid));
            self.listed.extend(keys.iter().map(|key| (key.described(context), key.on.clone())));
            self.changes.extend(drop_foreign_keys(context, &keys)?);
            for sequence in context.state.sequences_of(oid) {
                self.defaults(sequence.oid, &describe_relation(context, sequence.oid));
            }
            for heir in heirs(context, &[oid]) {
                if !self.gone.contains(&heir) {
                    self.gone.push(heir);
                    self.list(describe_relation(context, heir), what);
                    self.follow(heir, &describe_relation(context, heir))?;
                    self.changes.push(Change::DropTable(heir));
                }
            }
        } else if context.state.sequence(oid).is_some() {
            self.defaults(oid, what);
        } else if context.state.routine(oid).is_some() {
            self.callers(oid, what);
        }
        let row_type = || context.state.user_types().of_relation(oid);
        if let Some(ty) = context.state.user_type(oid).or_else(row_type) {
            let dependents = context.dependents(ty, &self.gone).outside(self.schema);
            self.listed.extend(dependents.listed());
            for change in dependents.dropped(context)? {
                if !self.changes.contains(&change) {
                    self.changes.push(change);
                }
            }
        }
        for (name, _, change) in attached_elsewhere(context, &self.gone, &[oid]) {
            if !self.changes.contains(&change) {
                self.list(name, what);
                self.changes.push(change);
            }
        }
        for dependent in views_reading(&context.state, oid) {
            if !self.gone.contains(&dependent.view.oid) {
                self.gone.push(dependent.view.oid);
                self.list(
                    describe_relation(context, dependent.view.oid),
                    &describe_relation(context, dependent.of),
                );
                self.changes.push(drop_view_change(&context.state, dependent.view.oid));
            }
        }
        Ok(())
    }

    /// What depends, from other schemas, on the extensions and text search objects of this one.
    fn follow_extensions(&mut self) -> Result<(), Report> {
        let (context, mut removals) =
            (self.context, Removals::sparing(&self.gone, &self.context.state));
        for installed in
            context.state.extensions().filter(|installed| installed.schema == self.schema)
        {
            extension_dependents::add(&mut removals, context, installed.extension)?;
        }
        for object in context.state.search_objects().filter(|object| object.schema == self.schema) {
            extension_dependents::add_of_search_object(&mut removals, context, object)?;
        }
        self.listed.extend(removals.sorted().into_iter().cloned());
        self.changes.extend(removals.into_changes());
        Ok(())
    }

    fn defaults(&mut self, sequence: Oid, what: &str) {
        for (table, names) in defaults_using(self.context, sequence, &self.gone) {
            names.into_iter().for_each(|name| self.list(name, what));
            self.changes.push(Change::AlterTable(table));
        }
    }

    /// Triggers, operators and whatever else calls a function.
    fn callers(&mut self, routine: Oid, what: &str) {
        let mut tables: Vec<Arc<Table>> = Vec::new();
        for (table, _, trigger) in triggers_calling(self.context, routine) {
            if !self.gone.contains(&table.oid) {
                self.list(
                    format!("trigger {trigger} on {}", describe_relation(self.context, table.oid)),
                    what,
                );
                tables.push(table);
            }
        }
        tables.dedup_by_key(|table| table.oid);
        for table in tables {
            let mut table = Table::clone(&table);
            table.triggers.retain(|trigger| trigger.function != routine);
            self.changes.push(Change::AlterTable(table));
        }
        for (_, name, changes) in objects_built_on(self.context, routine) {
            let is_inside = changes.iter().all(|change| match change {
                Change::DropOperator(oid) | Change::DropCast(oid) | Change::DropRoutine(oid) => {
                    self.gone.contains(oid)
                }
                _ => true,
            });
            if !is_inside {
                self.list(name, what);
                self.changes.extend(changes);
            }
        }
    }
}

/// Several new definitions of one table, each made of the one that it has, as one: what one of them
/// lacks is gone.
fn combined(context: &DdlContext, changes: Vec<Change>) -> Vec<Change> {
    let mut out: Vec<Change> = Vec::with_capacity(changes.len());
    for change in changes {
        let Change::AlterTable(mut table) = change else {
            out.push(change);
            continue;
        };
        let before = out
            .iter()
            .position(|other| matches!(other, Change::AlterTable(other) if other.oid == table.oid));
        if let (Some(at), Some(base)) = (before, context.state.table(table.oid))
            && let Change::AlterTable(other) = out.remove(at)
        {
            for ((column, other), base) in
                table.columns.iter_mut().zip(other.columns).zip(&base.columns)
            {
                if other.dropped || column == base {
                    *column = other;
                }
            }
            table.triggers.retain(|own| other.triggers.iter().any(|other| other.oid == own.oid));
            table
                .foreign_keys
                .retain(|own| other.foreign_keys.iter().any(|other| other.oid == own.oid));
            table.checks.retain(|own| other.checks.iter().any(|other| other.oid == own.oid));
            table.uniques.retain(|own| other.uniques.iter().any(|other| other.oid == own.oid));
            table.indexes.retain(|own| other.indexes.contains(own));
        }
        out.push(Change::AlterTable(table));
    }
    out
}

/// All that a schema has, and all that depends on it.
fn contents<'a>(context: &'a DdlContext, schema: &Schema) -> Result<SchemaDependents<'a>, Report> {
    let parts = schema_parts(context, schema);
    let gone = parts.iter().map(|(oid, ..)| *oid).collect();
    let mut dependents = SchemaDependents {
        context,
        schema: schema.oid,
        gone,
        listed: Vec::new(),
        changes: Vec::new(),
    };
    let of_schema = format!("schema {}", schema.name);
    for (oid, what, _) in &parts {
        if !what.is_empty() {
            dependents.list(what.clone(), &of_schema);
        }
        dependents.follow(*oid, what)?;
    }
    dependents.follow_extensions()?;
    dependents.changes = combined(context, dependents.changes);
    dependents.changes.extend(parts.into_iter().map(|(_, _, change)| change));
    Ok(dependents)
}

/// The changes that drop the contents of a schema with their dependents, and keep the schema.
pub(crate) fn emptied(context: &DdlContext, schema: &Schema) -> Result<Vec<Change>, Report> {
    Ok(contents(context, schema)?.changes)
}

/// The changes of DROP SCHEMA.
pub(crate) fn drop_schema(
    context: &DdlContext,
    name: &ObjectName,
    if_exists: bool,
    cascade: bool,
    session: &mut SessionState,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    let (_, name) = split_name(name)?;
    let Some(schema) = context.state.schema_named(&name) else {
        if if_exists {
            session.notices.push(skipped_object("schema", &name));
            return Ok(());
        }
        if lookup::schema_exists(&name) {
            return Err(built_in_objects::required(&format!("schema {name}")));
        }
        return Err(Report::new(
            SqlState::INVALID_SCHEMA_NAME,
            format!("schema \"{name}\" does not exist"),
        ));
    };
    let dependents = contents(context, schema)?;
    if !dependents.changes.is_empty() && !cascade {
        let lines: Vec<String> =
            dependents.listed.iter().map(|(name, on)| format!("{name} depends on {on}")).collect();
        let message = format!("cannot drop schema {name} because other objects depend on it");
        return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_detail(lines.join("\n"))
            .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    if !dependents.listed.is_empty() {
        session.notices.push(cascades_to(
            &dependents.listed.into_iter().map(|(name, _)| name).collect::<Vec<_>>(),
        ));
    }
    changes.extend(dependents.changes);
    changes.push(Change::DropSchema(schema.oid));
    Ok(())
}

/// The name of a relation in a schema, qualified unless the search path finds it.
fn shown(context: &DdlContext, schema: &Schema, name: &str) -> String {
    use types::text::quoting::quote_ident;
    let found = context.bare_relation(name);
    if found.is_some() && found == context.state.relation_named(&schema.name, name) {
        return quote_ident(name);
    }
    format!("{}.{}", quote_ident(&schema.name), quote_ident(name))
}

/// The operators of a schema and the casts that are made of its functions and types, each with its
/// name in messages and the change that drops it.
fn operators_and_casts_in(context: &DdlContext, schema: Oid) -> Vec<(Oid, String, Change)> {
    let state = &context.state;
    let is_there = |ty: SqlType| {
        state.user_types().by_either_oid(ty.oid()).is_some_and(|(ty, _)| ty.schema == schema)
    };
    let is_made_of = |cast: &&Arc<Cast>| {
        let function =
            if let CastMethod::Function(oid) = cast.method { state.routine(oid) } else { None };
        function.is_some_and(|routine| routine.schema == schema)
            || is_there(cast.from)
            || is_there(cast.to)
    };
    let casts = state.casts().filter(is_made_of);
    let casts = casts.map(|cast| (cast.oid, describe_cast(cast), Change::DropCast(cast.oid)));
    let operators = state.operators().filter(|operator| operator.schema == schema);
    let operators = operators.map(|operator| {
        (
            operator.oid,
            format!("operator {}", operator_signature(context, operator)),
            Change::DropOperator(operator.oid),
        )
    });
    operators.chain(casts).collect()
}
