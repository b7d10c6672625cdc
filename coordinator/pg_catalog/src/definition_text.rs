//! Indexes and constraints as the SQL text that makes them: what `pg_get_indexdef` and
//! `pg_get_constraintdef` answer.

use std::sync::Arc;

use binder::row_item;
use catalog::objects::triggers::Trigger;
use catalog::objects::{
    ForeignKey, Index, IndexColumn, ReferentialAction, Table, UniqueConstraint,
};
use catalog::state::CatalogState;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use printer::{DOMAIN, Definition, Printer};
use schema::built_in::objects::{ListedIndex, schema_name};
use schema::built_in::operator_classes;
use schema::names::qualified;
use schema::privileges::visible_parameters;
use schema::storage_parameters::{OF_INDEXES, PARTITIONS};
use syntax::ast::Expr;
use syntax::statement::user_type::VALUE;
use tree::ItemId;
use types::system::object_names::ObjectNames;
use types::text::quoting::quote_ident;

use crate::context::SystemContext;

/// The rows that an expression names, with their names. An empty name is not written.
type Rows<'a> = &'a [(&'a str, &'a [(String, SqlType)])];

/// `CREATE UNIQUE INDEX … ON … USING btree (…) INCLUDE (…)`, the table with its schema or without.
pub(super) fn index(
    system: &SystemContext,
    index: &ListedIndex<'_>,
    qualify: bool,
    pretty: bool,
) -> String {
    let unique = if index.unique { "UNIQUE " } else { "" };
    let table = match schema_name(&system.catalog, index.table.schema) {
        Some(schema) if qualify => qualified(schema, &index.table.name),
        _ => quote_ident(&index.table.name),
    };
    let method = index.method();
    let columns: Vec<String> =
        index.columns.iter().map(|c| column(system, index.table, c, method, pretty)).collect();
    let only = if index.table.is_declaratively_partitioned() { "ONLY " } else { "" };
    let mut text = format!(
        "CREATE {unique}INDEX {} ON {only}{table} USING {method} ({})",
        quote_ident(index.name),
        columns.join(", ")
    );
    if !index.include.is_empty() {
        text.push_str(&format!(" INCLUDE ({})", names(index.table, index.include)));
    }
    if index.nulls_not_distinct() {
        text.push_str(" NULLS NOT DISTINCT");
    }
    let (state, role) = (&system.catalog, system.settings.role);
    let mut parameters = visible_parameters(state, role, index.table, index.parameters(state));
    // One partition is what CREATE TABLE gives the global index of a constraint. pg_dump takes the
    // parameters of constraints from pg_class.
    parameters
        .retain(|(name, value)| index.constraint.is_none() || name != PARTITIONS || value != "1");
    if !parameters.is_empty() {
        let shown = |(name, value): &(String, String)| match OF_INDEXES.contains(&name.as_str())
            || quote_ident(value) != *value
        {
            true => format!("{name}='{}'", value.replace('\'', "''")),
            false => format!("{name}={value}"),
        };
        text.push_str(&format!(
            " WITH ({})",
            parameters.iter().map(shown).collect::<Vec<_>>().join(", ")
        ));
    }
    if let Some(predicate) = index.index.and_then(|index| index.predicate.as_ref()) {
        text.push_str(&format!(
            " WHERE {}",
            of_table(system, index.table, &predicate.definition, None, pretty).text
        ));
    }
    text
}

/// A table or a view with triggers.
pub(super) struct TriggerOwner<'a> {
    pub(super) oid: Oid,
    pub(super) schema: Oid,
    pub(super) name: &'a str,
    columns: Vec<(String, SqlType)>,
    attnums: Vec<i16>,
    pub(super) triggers: &'a [Trigger],
}

impl<'a> TriggerOwner<'a> {
    /// All that have some.
    pub(super) fn all(catalog: &'a CatalogState) -> impl Iterator<Item = Self> {
        let tables =
            catalog.tables().filter(|table| !table.triggers.is_empty()).map(|table| Self {
                oid: table.oid,
                schema: table.schema,
                name: &table.name,
                columns: columns(table),
                attnums: table.visible_columns().map(|column| column.attnum).collect(),
                triggers: &table.triggers,
            });
        let views = catalog.views().filter(|view| !view.triggers.is_empty()).map(|view| Self {
            oid: view.oid,
            schema: view.schema,
            name: &view.name,
            columns: view.columns.clone(),
            attnums: (1..=i16::MAX).take(view.columns.len()).collect(),
            triggers: &view.triggers,
        });
        tables.chain(views)
    }

    /// WHEN.
    pub(super) fn condition(
        &self,
        system: &SystemContext,
        trigger: &Trigger,
        pretty: bool,
    ) -> Option<String> {
        let rows: Rows<'_> = &[("old", &self.columns), ("new", &self.columns)];
        Some(expression(system, rows, trigger.condition.as_ref()?, None, pretty).text)
    }

    fn names(&self, attnums: &[i16]) -> String {
        let position = |attnum: &i16| self.attnums.iter().position(|known| known == attnum);
        attnums
            .iter()
            .filter_map(position)
            .map(|at| quote_ident(&self.columns[at].0))
            .collect::<Vec<_>>()
            .join(", ")
    }
}

/// `CREATE TRIGGER … ON … EXECUTE FUNCTION …`; the short form leaves the table's schema out.
pub(super) fn trigger(
    system: &SystemContext,
    owner: &TriggerOwner<'_>,
    trigger: &Trigger,
    pretty: bool,
) -> String {
    let events = trigger.events;
    let of = if trigger.columns.is_empty() {
        String::new()
    } else {
        format!(" OF {}", owner.names(&trigger.columns))
    };
    let events = [
        (events.insert, "INSERT".to_owned()),
        (events.delete, "DELETE".to_owned()),
        (events.update, format!("UPDATE{of}")),
        (events.truncate, "TRUNCATE".to_owned()),
    ];
    let events: Vec<String> =
        events.into_iter().filter(|(is_fired, _)| *is_fired).map(|(_, event)| event).collect();
    let name = match schema_name(&system.catalog, owner.schema) {
        Some(schema) if !pretty => qualified(schema, owner.name),
        _ => quote_ident(owner.name),
    };
    let timing = match (trigger.is_before, trigger.is_instead) {
        (true, _) => "BEFORE",
        (_, true) => "INSTEAD OF",
        _ => "AFTER",
    };
    let constraint = if trigger.constraint.is_some() { "CONSTRAINT " } else { "" };
    let deferral = trigger.constraint.map_or("", |timing| {
        match (timing.is_deferrable, timing.initially_deferred) {
            (false, _) => " NOT DEFERRABLE INITIALLY IMMEDIATE",
            (true, false) => " DEFERRABLE INITIALLY IMMEDIATE",
            (true, true) => " DEFERRABLE INITIALLY DEFERRED",
        }
    });
    let transition = |word: &str, name: &Option<String>| {
        name.as_ref().map(|name| format!(" {word} TABLE AS {}", quote_ident(name)))
    };
    let transition = [transition("OLD", &trigger.old_table), transition("NEW", &trigger.new_table)]
        .into_iter()
        .flatten();
    let transition: String = transition.collect();
    let referencing =
        if transition.is_empty() { transition } else { format!(" REFERENCING{transition}") };
    let level = if trigger.is_row { "ROW" } else { "STATEMENT" };
    let when = owner
        .condition(system, trigger, pretty)
        .map(|it| format!(" WHEN ({it})"))
        .unwrap_or_default();
    let (trigger_name, events, call) =
        (quote_ident(&trigger.name), events.join(" OR "), trigger_call(system, trigger));
    format!(
        "CREATE {constraint}TRIGGER {trigger_name} {timing} {events} ON \
         {name}{deferral}{referencing} FOR EACH {level}{when} EXECUTE FUNCTION {call}"
    )
}

/// The function with its arguments.
pub(super) fn trigger_call(system: &SystemContext, trigger: &Trigger) -> String {
    let name = system.object_name(Scalar::Regproc, trigger.function.0);
    let arguments: Vec<String> = trigger
        .arguments
        .iter()
        .map(|argument| types::text::quoting::quote_literal(argument))
        .collect();
    format!("{}({})", name.unwrap_or_default(), arguments.join(", "))
}

/// An expression of a table as PostgreSQL writes it; as it was written, when that cannot be
/// determined. `ty`: what a constant without a type is read as.
pub(super) fn expression(
    system: &SystemContext,
    rows: Rows<'_>,
    stored: &Stored,
    ty: Option<SqlType>,
    pretty: bool,
) -> Definition {
    Printer::new(system.schema_view(), &system.settings, pretty).stored(stored, &items(rows), ty)
}

fn items(rows: Rows<'_>) -> Vec<Arc<tree::Item>> {
    let rows = rows.iter().zip([ItemId::OLD, ItemId::NEW]);
    rows.map(|((name, columns), id)| row_item(id, name, columns.to_vec()).into()).collect()
}

/// An expression of a table in a column of type `pg_node_tree`: SQL that `pg_get_expr` reads the
/// same under any settings.
pub(super) fn node_tree(system: &SystemContext, table: &Table, stored: &Stored) -> String {
    let reader = system.settings.for_definition();
    Printer::new(system.schema_view(), &reader, false)
        .stored(stored, &items(&[("", &columns(table))]), None)
        .text
}

/// The same over the columns of a table.
pub(super) fn of_table(
    system: &SystemContext,
    table: &Table,
    stored: &Stored,
    ty: Option<SqlType>,
    pretty: bool,
) -> Definition {
    expression(system, &[("", &columns(table))], stored, ty, pretty)
}

/// The same for one that is not stored.
pub(super) fn unresolved(
    system: &SystemContext,
    table: &Table,
    expr: &Expr,
    pretty: bool,
) -> Result<String, Report> {
    let printer = Printer::new(system.schema_view(), &system.settings, pretty);
    Ok(printer.unresolved(expr, &items(&[("", &columns(table))]))?.text)
}

fn columns(table: &Table) -> Vec<(String, SqlType)> {
    table.visible_columns().map(|column| (column.name.clone(), column.ty)).collect()
}

/// An indexed expression: in parentheses, unless it is a column or a call.
fn computed(system: &SystemContext, table: &Table, stored: &Stored, pretty: bool) -> String {
    let shown = of_table(system, table, stored, None, pretty);
    if shown.is_name_or_call { shown.text } else { format!("({})", shown.text) }
}

/// One column of an index, counted from 1, without its order, as `pg_get_indexdef(oid, n, …)`
/// answers.
pub(super) fn index_column(
    system: &SystemContext,
    index: &ListedIndex<'_>,
    number: i32,
    pretty: bool,
) -> Option<String> {
    let at = usize::try_from(number).ok()?.checked_sub(1)?;
    if let Some(expression) = index.columns.get(at).and_then(|column| column.expression.as_ref()) {
        return Some(computed(system, index.table, &expression.definition, pretty));
    }
    let attnum = index.attnums().nth(at)?;
    index.table.column(attnum).map(|c| quote_ident(&c.name))
}

/// `PRIMARY KEY (…)` or `UNIQUE (…)`.
pub(super) fn unique(table: &Table, key: &UniqueConstraint, index: Option<&Index>) -> String {
    let kind =
        match (key.is_declared_primary(), index.is_some_and(|index| index.nulls_not_distinct)) {
            (true, _) => "PRIMARY KEY",
            (false, true) => "UNIQUE NULLS NOT DISTINCT",
            (false, false) => "UNIQUE",
        };
    let include = Some(index.map_or(&key.include, |index| &index.include))
        .filter(|include| !include.is_empty())
        .map(|include| format!(" INCLUDE ({})", names(table, include)));
    let temporal = if key.temporal.is_some() { " WITHOUT OVERLAPS" } else { "" };
    format!("{kind} ({}{temporal}){}", names(table, &key.columns), include.unwrap_or_default())
}

/// `EXCLUDE USING gist (… WITH &&)`
pub(super) fn exclusion(
    system: &SystemContext,
    table: &Table,
    index: &Index,
    operators: &[String],
    pretty: bool,
) -> String {
    let method = index.method.as_deref().unwrap_or("btree");
    let elements = index.columns.iter().zip(operators).map(|(c, operator)| {
        format!("{} WITH {operator}", column(system, table, c, method, pretty))
    });
    let mut text = format!("EXCLUDE USING {method} ({})", elements.collect::<Vec<_>>().join(", "));
    if !index.include.is_empty() {
        text.push_str(&format!(" INCLUDE ({})", names(table, &index.include)));
    }
    if let Some(predicate) = &index.predicate {
        text.push_str(&format!(
            " WHERE ({})",
            of_table(system, table, &predicate.definition, None, pretty).text
        ));
    }
    text
}

/// A condition of a domain.
pub(super) fn domain_condition(
    system: &SystemContext,
    ty: SqlType,
    condition: &Stored,
    pretty: bool,
) -> String {
    expression(system, &[(DOMAIN, &[(VALUE.to_owned(), ty)])], condition, None, pretty).text
}

/// `CHECK ((…))`; with one pair of parentheses in pretty form.
pub(super) fn table_check(
    system: &SystemContext,
    table: &Table,
    condition: &Stored,
    pretty: bool,
) -> String {
    format!("CHECK ({})", of_table(system, table, condition, None, pretty).text)
}

/// `RANGE (a, b)`
pub(super) fn partition_key(system: &SystemContext, table: &Table) -> Option<String> {
    let key = table.partition_key.as_ref()?;
    let parts = key.parts(table).into_iter();
    let parts = parts.map(|part| {
        part.expression
            .map_or_else(|| quote_ident(part.name), |it| computed(system, table, it, false))
    });
    Some(format!("{} ({})", key.strategy.keyword(), parts.collect::<Vec<_>>().join(", ")))
}

/// `FOREIGN KEY (…) REFERENCES … (…)`, with what differs from the defaults.
pub(super) fn foreign_key(
    system: &SystemContext,
    table: &Table,
    key: &ForeignKey,
) -> Option<String> {
    let parent = system.catalog.table(key.referenced)?;
    let listed = |table, columns: &[i16]| match columns.split_last().filter(|_| key.has_period) {
        Some((last, others)) => {
            format!("{}, PERIOD {}", names(table, others), names(table, &[*last]))
        }
        None => names(table, columns),
    };
    let (columns, referenced) =
        (listed(table, &key.columns), listed(&parent, &key.referenced_columns));
    let mut text = format!(
        "FOREIGN KEY ({columns}) REFERENCES {}({referenced})",
        system.relation_name(parent.oid)?
    );
    if key.is_full {
        text.push_str(" MATCH FULL");
    }
    let rule = |action| match action {
        ReferentialAction::NoAction => None,
        ReferentialAction::Restrict => Some("RESTRICT"),
        ReferentialAction::Cascade => Some("CASCADE"),
        ReferentialAction::SetNull => Some("SET NULL"),
        ReferentialAction::SetDefault => Some("SET DEFAULT"),
    };
    if let Some(rule) = rule(key.on_update) {
        text.push_str(&format!(" ON UPDATE {rule}"));
    }
    if let Some(rule) = rule(key.on_delete) {
        text.push_str(&format!(" ON DELETE {rule}"));
    }
    if !key.set_columns.is_empty() {
        text.push_str(&format!(" ({})", names(table, &key.set_columns)));
    }
    for (is_said, words) in [
        (key.is_deferrable, " DEFERRABLE"),
        (key.initially_deferred, " INITIALLY DEFERRED"),
        (key.not_enforced, " NOT ENFORCED"),
        (!key.is_validated && !key.not_enforced, " NOT VALID"),
    ] {
        if is_said {
            text.push_str(words);
        }
    }
    Some(text)
}

fn names(table: &Table, attnums: &[i16]) -> String {
    let names: Vec<String> =
        attnums.iter().filter_map(|a| table.column(*a)).map(|c| quote_ident(&c.name)).collect();
    names.join(", ")
}

fn column(
    system: &SystemContext,
    table: &Table,
    column: &IndexColumn,
    method: &str,
    pretty: bool,
) -> String {
    let mut text = match &column.expression {
        Some(expression) => computed(system, table, &expression.definition, pretty),
        None => table.column(column.attnum).map(|c| quote_ident(&c.name)).unwrap_or_default(),
    };
    let own = table.column(column.attnum).and_then(|c| c.collation);
    if let Some(collation) = column
        .collation
        .filter(|collation| Some(*collation) != own && collation.definition().name != "default")
    {
        text.push_str(&format!(
            " COLLATE {}",
            system
                .object_name(Scalar::Regcollation, collation.definition().oid.0)
                .unwrap_or_default()
        ));
    }
    // The usual class of a type is not named.
    let is_usual = |class: &&str| {
        !class.contains("pattern")
            && operator_classes::named(method, class).is_none_or(|class| class.is_default)
    };
    if let Some(class) = column
        .operator_class
        .as_deref()
        .filter(|class| !is_usual(class) || !column.class_parameters.is_empty())
    {
        let schema = operator_classes::named(method, class)
            .and_then(|class| system.settings.types.schema_of(class.extension?));
        text.push_str(&format!(
            " {}",
            schema.map_or_else(|| class.to_owned(), |schema| system.shown_in(schema, class))
        ));
    }
    let parameters =
        column.class_parameters.iter().map(|(name, value)| format!("{name}='{value}'"));
    if !column.class_parameters.is_empty() {
        text.push_str(&format!(" ({})", parameters.collect::<Vec<_>>().join(", ")));
    }
    if column.descending {
        text.push_str(" DESC");
    }
    // What is not said follows the direction.
    match (column.descending, column.nulls_first) {
        (true, false) => text.push_str(" NULLS LAST"),
        (false, true) => text.push_str(" NULLS FIRST"),
        _ => {}
    }
    text
}
