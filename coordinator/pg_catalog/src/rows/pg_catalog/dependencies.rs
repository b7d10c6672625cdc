//! Dependencies between objects: `pg_depend`. pg_dump orders a dump by these rows, so each object
//! must list all that its definition needs.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::objects::operators::CastMethod;
use catalog::objects::{Generated, IndexScope, Table, ViewQuery};
use common::composites::{relation_of_row_type, row_type_oids};
use common::datum::Datum;
use common::definitions::Stored;
use common::ids::{FIRST_USER_OID, Oid};
use schema::built_in::pg_type::type_oid;
use schema::built_in::{definitions, objects};
use schema::schema_view;
use schema::storage_parameters::shown;

use super::{constraints, types};
use crate::definition_text::TriggerOwner;
use crate::rows::pg_catalog::extensions::{self, PARTITA};
use crate::rows::{Reading, Row, oid, text};

/// Indexes depend on constraints (internally) or on their tables, constraints and defaults on
/// tables, views on what they show, relations on schemas.
pub(crate) fn pg_depend(reading: &Reading<'_>) -> Vec<Row> {
    let class =
        |name: &str| definitions::named("pg_catalog", name).map_or(Oid(0), |relation| relation.oid);
    let (relation, namespace) = (class("pg_class"), class("pg_namespace"));
    let row = dependency;
    let mut rows = Vec::new();
    let mut shows = |view: Oid, query: &ViewQuery| {
        let rule = (class("pg_rewrite"), objects::rule_oid(view));
        rows.push(row(rule, (relation, view, 0), "i"));
        rows.push(row(rule, (relation, view, 0), "n"));
        for used in &query.uses {
            // Without a column it is the relation as a whole.
            let whole = used.needed.is_empty().then_some(&0);
            rows.extend(
                used.needed
                    .iter()
                    .chain(whole)
                    .map(|attnum| row(rule, (relation, used.relation, *attnum), "n")),
            );
        }
    };
    for view in reading.catalog.views() {
        shows(view.oid, &view.query);
    }
    for table in reading.catalog.tables() {
        table.materialized.iter().for_each(|materialized| shows(table.oid, &materialized.query));
    }
    let extension = (class("pg_extension"), PARTITA, 0);
    for own in definitions::all().iter().filter(|own| own.schema.name == "partita") {
        rows.push(row((relation, own.oid), extension, "e"));
    }
    rows.push(row((namespace, Oid(9900)), extension, "e"));
    rows.extend(of_tables(reading, class));
    rows.extend(of_rules(reading, class));
    for ((of, object), on, kind) in types::dependencies(reading) {
        rows.push(row((class(of), object), (class("pg_type"), on, 0), kind));
    }
    let of_extensions = extensions::dependencies(reading).into_iter();
    rows.extend(of_extensions.map(|((of, object), (within, on), kind)| {
        row((class(of), object), (class(within), on, 0), kind)
    }));
    rows.extend(of_sequences(reading, relation, namespace));
    rows.extend(of_definitions(reading, class));
    rows.extend(of_columns_and_triggers(reading, class));
    rows.extend(of_row_types(reading, class));
    rows.extend(of_routines(reading, class));
    rows.extend(of_bodies(reading, class));
    rows.extend(on_primary_keys(reading, class));
    rows
}

/// Tables, with their indexes, constraints and defaults.
fn of_tables(reading: &Reading<'_>, class: impl Fn(&str) -> Oid) -> Vec<Row> {
    let (relation, constraint) = (class("pg_class"), class("pg_constraint"));
    let (namespace, default) = (class("pg_namespace"), class("pg_attrdef"));
    let row = dependency;
    let mut rows = Vec::new();
    for table in reading.catalog.tables() {
        rows.push(row((relation, table.oid), (namespace, table.schema, 0), "n"));
        let kind = if table.partition_bound.is_some() { "a" } else { "n" };
        rows.extend(
            table
                .parents
                .iter()
                .map(|parent| row((relation, table.oid), (relation, *parent, 0), kind)),
        );
        for index in objects::indexes_of(reading.catalog, table) {
            let whole = objects::whole_of(reading.catalog, &index);
            rows.extend(whole.map(|whole| row((relation, index.oid), (relation, whole, 0), "P")));
            match index.constraint {
                Some(unique) => {
                    rows.push(row((relation, index.oid), (constraint, unique.oid, 0), "i"))
                }
                None => {
                    rows.extend(index.attnums().map(|attnum| {
                        row((relation, index.oid), (relation, table.oid, attnum), "a")
                    }))
                }
            }
        }
        for unique in &table.uniques {
            rows.extend(
                unique.columns.iter().map(|attnum| {
                    row((constraint, unique.oid), (relation, table.oid, *attnum), "a")
                }),
            );
        }
        for key in &table.foreign_keys {
            let depends =
                |on: (Oid, i16), kind| row((constraint, key.oid), (relation, on.0, on.1), kind);
            rows.extend(key.columns.iter().map(|attnum| depends((table.oid, *attnum), "a")));
            rows.extend(
                key.referenced_columns.iter().map(|attnum| depends((key.referenced, *attnum), "n")),
            );
            rows.push(depends((key.unique, 0), "n"));
        }
        for check in &table.checks {
            let columns = constraints::columns_of(table, check);
            let whole = columns.is_empty().then_some(0);
            rows.extend(
                columns
                    .into_iter()
                    .chain(whole)
                    .map(|attnum| row((constraint, check.oid), (relation, table.oid, attnum), "a")),
            );
        }
        for column in table
            .visible_columns()
            .filter(|c| c.default.is_some() && !c.generated.is_some_and(Generated::is_identity))
        {
            rows.push(row(
                (default, objects::default_oid(table.oid, column.attnum)),
                (relation, table.oid, column.attnum),
                "a",
            ));
        }
    }
    rows
}

/// The types of columns, and the functions of triggers.
fn of_columns_and_triggers(reading: &Reading<'_>, class: impl Fn(&str) -> Oid) -> Vec<Row> {
    let (relation, ty) = (class("pg_class"), class("pg_type"));
    let (trigger, function) = (class("pg_trigger"), class("pg_proc"));
    let mut rows = Vec::new();
    let mut needs = |object: Oid, of: Oid| {
        rows.extend(
            user_type(reading, of).map(|of| dependency((relation, object), (ty, of, 0), "n")),
        )
    };
    for table in reading.catalog.tables() {
        let columns =
            table.visible_columns().map(|column| column.domain.unwrap_or_else(|| column.ty.oid()));
        columns.chain(table.of_type).for_each(|of| needs(table.oid, of));
    }
    for view in reading.catalog.views() {
        view.columns.iter().for_each(|(_, of)| needs(view.oid, of.oid()));
    }
    for owner in TriggerOwner::all(reading.catalog) {
        for own in owner.triggers.iter().filter(|own| !own.is_of_key()) {
            rows.push(dependency((trigger, own.oid), (relation, owner.oid, 0), "a"));
            rows.push(dependency((trigger, own.oid), (function, own.function, 0), "n"));
        }
    }
    rows
}

/// The user-defined type that a type is, or is an array of.
fn user_type(reading: &Reading<'_>, ty: Oid) -> Option<Oid> {
    (ty >= FIRST_USER_OID)
        .then(|| reading.system.settings.types.by_either_oid(ty))
        .flatten()
        .map(|(found, _)| found.oid)
}

/// A relation's row type is a part of the relation; the constraints of a domain and the default of
/// a view's column are parts of these.
fn of_row_types(reading: &Reading<'_>, class: impl Fn(&str) -> Oid) -> Vec<Row> {
    let (relation, ty) = (class("pg_class"), class("pg_type"));
    let relations = reading
        .catalog
        .tables()
        .map(|table| table.oid)
        .chain(reading.catalog.views().map(|view| view.oid));
    let mut rows: Vec<Row> =
        relations.map(|of| dependency((ty, row_type_oids(of).0), (relation, of, 0), "i")).collect();
    for domain in reading.catalog.all_user_types() {
        let checks = domain.domain().into_iter().flat_map(|found| &found.checks);
        rows.extend(checks.map(|check| {
            dependency((class("pg_constraint"), check.oid), (ty, domain.oid, 0), "a")
        }));
    }
    for view in reading.catalog.views() {
        let defaults = view.defaults.iter().zip(1..).filter(|(default, _)| default.is_some());
        let default = |attnum| (class("pg_attrdef"), objects::default_oid(view.oid, attnum));
        rows.extend(
            defaults
                .map(|(_, attnum)| dependency(default(attnum), (relation, view.oid, attnum), "a")),
        );
    }
    rows
}

/// What functions, aggregates, operators and casts are made of.
fn of_routines(reading: &Reading<'_>, class: impl Fn(&str) -> Oid) -> Vec<Row> {
    let (function, ty) = (class("pg_proc"), class("pg_type"));
    let mut rows = Vec::new();
    let mut add = |object: (Oid, Oid), types: Vec<Oid>, functions: Vec<Oid>| {
        let types: BTreeSet<Oid> =
            types.into_iter().filter_map(|of| user_type(reading, of)).collect();
        rows.extend(types.into_iter().map(|of| dependency(object, (ty, of, 0), "n")));
        rows.extend(
            functions
                .into_iter()
                .filter(|of| *of >= FIRST_USER_OID)
                .map(|of| dependency(object, (function, of, 0), "n")),
        );
    };
    for routine in reading.catalog.routines() {
        let aggregate = routine.aggregate.as_deref();
        let types = routine
            .arguments
            .iter()
            .map(|argument| &argument.ty)
            .chain([&routine.result])
            .chain(aggregate.map(|of| &of.state));
        let steps =
            aggregate.into_iter().flat_map(|of| std::iter::once(&of.transition).chain(&of.last));
        add(
            (function, routine.oid),
            types.map(type_oid).collect(),
            steps.map(|step| step.oid).collect(),
        );
    }
    for operator in reading.catalog.operators() {
        let of = operator.function.iter().map(|of| of.oid).collect();
        add((class("pg_operator"), operator.oid), operator.operands().map(type_oid).collect(), of);
    }
    for cast in reading.catalog.casts() {
        let of = if let CastMethod::Function(of) = cast.method { vec![of] } else { Vec::new() };
        add((class("pg_cast"), cast.oid), vec![cast.from.oid(), cast.to.oid()], of);
    }
    rows
}

/// What the bodies in RETURN or BEGIN ATOMIC form use.
fn of_bodies(reading: &Reading<'_>, class: impl Fn(&str) -> Oid) -> Vec<Row> {
    let catalog = reading.catalog;
    let target = |object: Oid| {
        let relation = relation_of_row_type(object).unwrap_or(object);
        if objects::listed(catalog, relation).is_some() {
            Some(("pg_class", relation))
        } else if catalog.routine(object).is_some() {
            Some(("pg_proc", object))
        } else if catalog.operator(object).is_some() {
            Some(("pg_operator", object))
        } else if catalog.collation(object).is_some() {
            Some(("pg_collation", object))
        } else {
            user_type(reading, object).map(|ty| ("pg_type", ty))
        }
    };
    let mut rows = Vec::new();
    for routine in catalog.routines() {
        let used = routine.resolved.iter().flat_map(|stored| match stored {
            Stored::Tree(tree) => tree.objects.clone(),
            Stored::Text(_) => Vec::new(),
        });
        let used: BTreeSet<_> = used.filter(|it| *it != routine.oid).filter_map(target).collect();
        for (within, on) in used {
            rows.push(dependency((class("pg_proc"), routine.oid), (class(within), on, 0), "n"));
        }
    }
    rows
}

/// What a restore must create after a primary key, or before it: views that group by it, and unique
/// indexes whose scope follows from it.
fn on_primary_keys(reading: &Reading<'_>, class: impl Fn(&str) -> Oid) -> Vec<Row> {
    let (catalog, constraint) = (reading.catalog, class("pg_constraint"));
    let (schemas, settings) = (reading.system.schema_view(), &reading.system.settings);
    let materialized =
        catalog.tables().filter_map(|table| Some((table.oid, &table.materialized.as_ref()?.query)));
    let mut rows = Vec::new();
    for (view, query) in catalog.views().map(|view| (view.oid, &view.query)).chain(materialized) {
        let info = Arc::new(schema_view::query_info(query));
        let keys = query.uses.iter().filter_map(|used| {
            Some((used.relation, catalog.table(used.relation)?.primary_key()?.oid))
        });
        let needed =
            keys.filter(|(table, _)| compiler::needs_primary_key(&info, *table, schemas, settings));
        rows.extend(needed.map(|(_, key)| {
            dependency((class("pg_rewrite"), objects::rule_oid(view)), (constraint, key, 0), "n")
        }));
    }
    for table in catalog.tables() {
        let Some(key) = table.primary_key() else { continue };
        for listed in objects::indexes_of(catalog, table).filter(|listed| !listed.is_primary()) {
            let Some(index) =
                listed.index.filter(|index| shown::depends_on_key_order(table, index))
            else {
                continue;
            };
            let (of, object) = listed
                .constraint
                .map_or((class("pg_class"), index.oid), |unique| (constraint, unique.oid));
            if shown::precedes_primary_key(catalog, table, index) {
                rows.push(dependency((constraint, key.oid), (of, object, 0), "n"));
            } else if index.scope == IndexScope::Local {
                rows.push(dependency((of, object), (constraint, key.oid, 0), "n"));
            }
        }
    }
    rows
}

/// An object, with the catalog that lists it, and what it depends on: with its catalog, and the
/// number of a column.
fn dependency(
    (class, object): (Oid, Oid),
    (on_class, on, number): (Oid, Oid, i16),
    kind: &str,
) -> Row {
    vec![
        oid(class),
        oid(object),
        Datum::Int4(0),
        oid(on_class),
        oid(on),
        Datum::Int4(i32::from(number)),
        text(kind),
    ]
}

/// What sequences need.
fn of_sequences(reading: &Reading<'_>, relation: Oid, namespace: Oid) -> Vec<Row> {
    let row = dependency;
    let mut rows = Vec::new();
    for sequence in reading.catalog.sequences() {
        rows.push(row((relation, sequence.oid), (namespace, sequence.schema, 0), "n"));
        if let Some(owner) = sequence.owner {
            let kind = if owner.is_identity { "i" } else { "a" };
            rows.push(row((relation, sequence.oid), (relation, owner.table, owner.attnum), kind));
        }
    }
    rows
}

/// What definitions name: functions, operators, types, and relations in constants of type regclass.
fn of_definitions(reading: &Reading<'_>, class: impl Fn(&str) -> Oid) -> Vec<Row> {
    let (routines, types) = (&reading.system.settings.routines, &reading.system.settings.types);
    let (function, operator, ty) = (class("pg_proc"), class("pg_operator"), class("pg_type"));
    let target = |object: Oid| match types.by_either_oid(object) {
        Some((found, _)) => Some((ty, found.oid, 0)),
        None if routines.operator(object).is_some() => Some((operator, object, 0)),
        None => routines.by_oid(object).map(|_| (function, object, 0)),
    };
    let mut rows = Vec::new();
    let mut add = |of: &str, object: Oid, stored: &Stored| {
        rows.extend(
            stored
                .named()
                .into_iter()
                .filter_map(target)
                .map(|on| dependency((class(of), object), on, "n")),
        );
        rows.extend(
            stored
                .classes()
                .into_iter()
                .map(|named| dependency((class(of), object), (class("pg_class"), named, 0), "n")),
        );
    };

    reading.catalog.tables().for_each(|table| visit_definitions(reading, table, &mut add));
    for view in reading.catalog.views() {
        add("pg_rewrite", objects::rule_oid(view.oid), &view.query.definition);
        for (default, attnum) in view.defaults.iter().zip(1..) {
            default
                .iter()
                .for_each(|it| add("pg_attrdef", objects::default_oid(view.oid, attnum), it));
        }
    }
    for routine in reading.catalog.routines() {
        routine
            .arguments
            .iter()
            .filter_map(|argument| argument.default.as_ref())
            .for_each(|it| add("pg_proc", routine.oid, it));
    }
    for domain in
        reading.catalog.all_user_types().filter_map(|ty| ty.domain().map(|domain| (ty.oid, domain)))
    {
        domain.1.default.iter().for_each(|it| add("pg_type", domain.0, it));
        domain.1.checks.iter().for_each(|check| add("pg_constraint", check.oid, &check.expression));
    }
    for policy in reading.catalog.policies() {
        policy
            .using
            .iter()
            .chain(&policy.check)
            .for_each(|condition| add("pg_policy", policy.oid, &condition.definition));
    }
    rows
}

/// Calls `add` with the catalog, the oid and the text of each definition that belongs to a table.
fn visit_definitions(
    reading: &Reading<'_>,
    table: &Arc<Table>,
    add: &mut dyn FnMut(&str, Oid, &Stored),
) {
    for column in table
        .visible_columns()
        .filter(|column| !column.generated.is_some_and(Generated::is_identity))
    {
        column
            .default
            .iter()
            .for_each(|it| add("pg_attrdef", objects::default_oid(table.oid, column.attnum), it));
    }
    table.checks.iter().for_each(|check| add("pg_constraint", check.oid, &check.expression));
    for trigger in &table.triggers {
        trigger.condition.iter().for_each(|it| add("pg_trigger", trigger.oid, it));
    }
    for index in reading.catalog.indexes_of(table) {
        let parts = index
            .columns
            .iter()
            .filter_map(|column| column.expression.as_ref())
            .chain(&index.predicate);
        parts.for_each(|part| add("pg_class", index.oid, &part.definition));
    }
    table
        .materialized
        .iter()
        .for_each(|view| add("pg_rewrite", objects::rule_oid(table.oid), &view.query.definition));
}

/// Rules depend on the relations that they use, and event triggers on their functions.
fn of_rules(reading: &Reading<'_>, class: impl Fn(&str) -> Oid) -> Vec<Row> {
    let mut rows = Vec::new();
    for rule in reading.catalog.rules() {
        let kind = |relation| if relation == rule.relation { "a" } else { "n" };
        rows.extend(rule.uses.iter().map(|it| {
            dependency(
                (class("pg_rewrite"), rule.oid),
                (class("pg_class"), it.relation, 0),
                kind(it.relation),
            )
        }));
    }
    let triggers = reading.catalog.event_triggers();
    rows.extend(triggers.map(|it| {
        dependency((class("pg_event_trigger"), it.oid), (class("pg_proc"), it.function, 0), "n")
    }));
    rows
}
