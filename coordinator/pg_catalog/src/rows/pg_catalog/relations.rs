//! Schemas, relations and their columns.

use catalog::objects::declarative_partitions::{PartitionBound, PartitionStrategy};
use catalog::objects::privileges::ObjectClass;
use catalog::objects::{Column, Generated, Table};
use common::composites::row_type_oids;
use common::datum::Datum;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use common::user_types::extensions::Extension;
use schema::built_in::definitions::INFORMATION_SCHEMA;
use schema::built_in::definitions::{self, PG_CATALOG};
use schema::built_in::objects::{self, Listed, ListedIndex};
use schema::built_in::pg_type;
use schema::storage_parameters::colocation::ColocationGroups;
use schema::storage_parameters::shown;
use schema::{partition_routing, privileges};

use crate::roles::{owner_name, said_acl, shown_acl};
use crate::rows::pg_catalog::constraints;
use crate::rows::{FALSE, NONE, NULL, Reading, Row, TRUE, count, int2s, oid, text};
use crate::{definition_text, view_text};

/// PostgreSQL's oid of the access method heap.
const HEAP: Oid = Oid(2);
/// PostgreSQL's oid of the access method btree.
pub(crate) const BTREE: Oid = Oid(403);

/// The access methods that CREATE TABLE and CREATE INDEX know: PostgreSQL's oid, name, oid of the
/// handler, kind.
const ACCESS_METHODS: &[(Oid, &str, u32, &str)] = &[
    (HEAP, "heap", 3, "t"),
    (BTREE, "btree", 330, "i"),
    (Oid(405), "hash", 331, "i"),
    (Oid(783), "gist", 332, "i"),
    (Oid(2742), "gin", 333, "i"),
    (Oid(4000), "spgist", 334, "i"),
    (Oid(3580), "brin", 335, "i"),
    (Oid(9899), "bloom", 0, "i"),
];

/// The oid of an access method of indexes.
pub(crate) fn access_method(name: &str) -> Oid {
    ACCESS_METHODS.iter().find(|method| method.1 == name).map_or(BTREE, |method| method.0)
}

pub(crate) fn pg_namespace(reading: &Reading<'_>) -> Vec<Row> {
    let system = definitions::SCHEMAS.iter().map(|s| (s.oid, s.name));
    let users = reading.catalog.schemas().map(|s| (s.oid, s.name.as_str()));
    let row = |(schema, name): (Oid, &str)| {
        let acl = said_acl(reading.catalog, ObjectClass::Schema, schema);
        vec![oid(schema), text(name), oid(reading.catalog.owner(schema)), acl]
    };
    system.chain(users).map(row).collect()
}

pub(crate) fn pg_class(reading: &Reading<'_>) -> Vec<Row> {
    let groups = ColocationGroups::of(reading.catalog);
    reading.relations().iter().map(|listed| class_row(reading, &groups, listed)).collect()
}

/// What the server's own schemas and relations were born with, which nobody has to restore.
pub(crate) fn pg_init_privs(reading: &Reading<'_>) -> Vec<Row> {
    const PG_CLASS: Oid = Oid(1259);
    const PG_NAMESPACE: Oid = Oid(2615);
    let schemas =
        definitions::SCHEMAS.iter().map(|schema| (schema.oid, PG_NAMESPACE, ObjectClass::Schema));
    let relations = objects::all(reading.catalog);
    let relations = relations.iter().map(|listed| (listed.oid(), PG_CLASS, ObjectClass::Table));
    let row = |(object, class, kind): (Oid, Oid, ObjectClass)| {
        let acl = privileges::system_acl(reading.catalog, kind, object)?;
        Some(vec![
            oid(object),
            oid(class),
            Datum::Int4(0),
            text("i"),
            shown_acl(reading.catalog, &acl),
        ])
    };
    schemas.chain(relations).filter_map(row).collect()
}

/// What the kinds of relations differ in.
struct Class {
    access_method: Datum,
    filenode: Datum,
    has_index: bool,
    kind: &'static str,
    columns: usize,
    checks: usize,
    replica_identity: &'static str,
    options: Datum,
}

fn class_of(reading: &Reading<'_>, groups: &ColocationGroups, listed: &Listed<'_>) -> Class {
    match listed {
        Listed::Table(table) => Class {
            access_method: if table.is_declaratively_partitioned() { NONE } else { oid(HEAP) },
            filenode: Datum::Oid(table.storage.0),
            has_index: !table.indexes.is_empty() || !table.uniques.is_empty(),
            kind: if table.materialized.is_some() {
                "m"
            } else if table.is_declaratively_partitioned() {
                "p"
            } else {
                "r"
            },
            columns: listed_columns(table).len(),
            checks: table.checks.len(),
            replica_identity: "d",
            options: options(&shown::of_table(reading.catalog, groups, table)),
        },
        Listed::Index(index) => Class {
            access_method: oid(access_method(index.method())),
            filenode: index.storage.map_or(NONE, |s| Datum::Oid(s.0)),
            has_index: false,
            kind: if index.table.is_declaratively_partitioned() { "I" } else { "i" },
            columns: index.columns.len() + index.include.len(),
            checks: 0,
            replica_identity: "n",
            options: options(&index.parameters(reading.catalog)),
        },
        Listed::View(view) => Class {
            access_method: NONE,
            filenode: NONE,
            has_index: false,
            kind: "v",
            columns: view.columns.len(),
            checks: 0,
            replica_identity: "n",
            options: options(&view.options),
        },
        Listed::Composite(ty, _) => Class {
            access_method: NONE,
            filenode: NONE,
            has_index: false,
            kind: "c",
            columns: ty.rows().map_or(0, |rows| rows.definition().attributes.len()),
            checks: 0,
            replica_identity: "n",
            options: NULL,
        },
        Listed::Sequence(sequence) => Class {
            access_method: NONE,
            filenode: oid(sequence.oid),
            has_index: false,
            kind: "S",
            columns: objects::SEQUENCE_COLUMNS.len(),
            checks: 0,
            replica_identity: "n",
            options: NULL,
        },
        Listed::System(relation) => Class {
            access_method: if relation.is_view { NONE } else { oid(HEAP) },
            filenode: NONE,
            has_index: false,
            kind: if relation.is_view { "v" } else { "r" },
            columns: relation.columns.len(),
            checks: 0,
            replica_identity: "n",
            options: NULL,
        },
    }
}

/// Foreign keys are triggers too, on both sides.
fn has_triggers(reading: &Reading<'_>, table: &Table) -> bool {
    !table.triggers.is_empty()
        || !table.foreign_keys.is_empty()
        || reading.catalog.referencing(table.oid).next().is_some()
}

fn class_row(reading: &Reading<'_>, groups: &ColocationGroups, listed: &Listed<'_>) -> Row {
    let has_keys = match listed {
        Listed::Table(table) => has_triggers(reading, table),
        Listed::View(view) => !view.triggers.is_empty(),
        Listed::Index(_) | Listed::Composite(..) | Listed::Sequence(_) | Listed::System(_) => false,
    };
    let class = class_of(reading, groups, listed);
    let row_security = reading.catalog.row_security(listed.oid());
    let is_populated = !matches!(listed, Listed::Table(table) if table.materialized.as_ref().is_some_and(|m| !m.is_populated));
    let is_temporary =
        reading.catalog.schema(listed.schema()).is_some_and(|schema| schema.owner.is_some());
    vec![
        oid(listed.oid()),
        text(listed.name()),
        oid(listed.schema()),
        match listed {
            Listed::Table(_) | Listed::View(_) | Listed::System(_) => {
                oid(row_type_oids(listed.oid()).0)
            }
            Listed::Composite(ty, _) => oid(ty.oid),
            Listed::Index(_) | Listed::Sequence(_) => NONE,
        }, // reltype
        if let Listed::Table(table) = listed { table.of_type.map_or(NONE, oid) } else { NONE }, // reloftype
        oid(owner(reading, listed)),
        class.access_method,
        class.filenode,
        NONE,                // reltablespace
        Datum::Int4(0),      // relpages
        Datum::Float4(-1.0), // reltuples: unknown
        Datum::Int4(0),      // relallvisible
        NONE,                // reltoastrelid
        Datum::Bool(class.has_index),
        FALSE, // relisshared
        text(if is_temporary { "t" } else { "p" }),
        text(class.kind),
        count(class.columns),
        count(class.checks),
        Datum::Bool(class.kind == "v"), // relhasrules
        Datum::Bool(has_keys),          // relhastriggers: foreign keys are triggers to PostgreSQL
        Datum::Bool(reading.catalog.children(listed.oid()).next().is_some()), // relhassubclass
        Datum::Bool(row_security.is_enabled),
        Datum::Bool(row_security.is_forced),
        Datum::Bool(is_populated), // relispopulated
        text(class.replica_identity),
        Datum::Bool(match listed {
            Listed::Table(table) => table.partition_bound.is_some(),
            Listed::Index(index) => objects::whole_of(reading.catalog, index).is_some(),
            _ => false,
        }),
        NONE, // relrewrite
        NONE, // relfrozenxid
        NONE, // relminmxid
        relation_acl(reading, listed),
        class.options,
        match listed {
            Listed::Table(table) => partition_bound(reading, table),
            _ => NULL,
        },
    ]
}

/// An index belongs to whom its table belongs to.
fn owner(reading: &Reading<'_>, listed: &Listed<'_>) -> Oid {
    reading.catalog.owner(match listed {
        Listed::Index(index) => index.table.oid,
        Listed::Composite(ty, _) => ty.oid,
        other => other.oid(),
    })
}

fn relation_acl(reading: &Reading<'_>, listed: &Listed<'_>) -> Datum {
    match listed {
        Listed::Index(_) | Listed::Composite(..) => NULL,
        Listed::Sequence(sequence) => {
            said_acl(reading.catalog, ObjectClass::Sequence, sequence.oid)
        }
        other => said_acl(reading.catalog, ObjectClass::Table, other.oid()),
    }
}

/// FOR VALUES …; NULL for a table that is no partition.
fn partition_bound(reading: &Reading<'_>, table: &Table) -> Datum {
    let parent = table.parents.first().and_then(|parent| reading.catalog.table(*parent));
    let bound = parent.zip(table.partition_bound.as_ref());
    bound.map_or(NULL, |(parent, bound)| text(partition_routing::bound_text(&parent, bound)))
}

pub(crate) fn pg_partitioned_table(reading: &Reading<'_>) -> Vec<Row> {
    let divided = reading.catalog.tables().filter(|table| table.is_declaratively_partitioned());
    let row = |table: &std::sync::Arc<Table>| {
        let key = table.partition_key.as_ref()?;
        let default = reading
            .catalog
            .children(table.oid)
            .find(|child| child.partition_bound == Some(PartitionBound::Default));
        let strategy = match key.strategy {
            PartitionStrategy::List => "l",
            PartitionStrategy::Range => "r",
            PartitionStrategy::Hash => "h",
        };
        let default = default.map_or(NONE, |default| oid(default.oid));
        Some(vec![
            oid(table.oid),
            text(strategy),
            count(key.columns.len()),
            default,
            int2s(key.columns.iter().copied()),
        ])
    };
    divided.filter_map(row).collect()
}

/// `{name=value, …}`; NULL for none.
fn options(options: &[(String, String)]) -> Datum {
    if options.is_empty() {
        return NULL;
    }
    Datum::Array(options.iter().map(|(name, value)| text(format!("{name}={value}"))).collect())
}

pub(crate) fn pg_attribute(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = attributes(reading);
    for row in &mut rows {
        let (Datum::Oid(relation), Datum::Int2(attnum)) = (&row[0], &row[5]) else { continue };
        let acl = reading
            .catalog
            .privileges(Oid(*relation))
            .and_then(|privileges| privileges.columns.get(attnum));
        if let Some(acl) = acl {
            row.push(shown_acl(reading.catalog, acl));
        }
    }
    rows
}

/// The columns that pg_attribute lists. Their numbers must have no gaps, so a row id with columns
/// after it is listed as a dropped column.
fn listed_columns(table: &Table) -> &[Column] {
    &table.columns
        [..table.columns.iter().rposition(|column| !column.hidden).map_or(0, |last| last + 1)]
}

fn attributes(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for listed in reading.relations() {
        match &listed {
            Listed::Index(index) => index_attributes(index, &mut rows),
            Listed::Table(table) => {
                for column in listed_columns(table) {
                    let shape = Attribute {
                        not_null: column.not_null && !column.dropped && !column.hidden,
                        has_default: column.default.is_some()
                            && !column.dropped
                            && !column.generated.is_some_and(Generated::is_identity),
                        dropped: column.dropped || column.hidden,
                        generated: column.generated.filter(|_| !column.dropped),
                    };
                    let inheritance = column.inheritance;
                    let mut row =
                        attribute(table.oid, &column.name, column.ty, column.attnum, shape);
                    row[19] = Datum::Bool(!inheritance.is_inherited_only);
                    row[20] = Datum::Int4(i32::from(inheritance.parents));
                    if let Some(collation) = column.collation {
                        row[21] = oid(collation.definition().oid);
                    }
                    rows.push(row);
                }
            }
            Listed::View(view) => {
                for ((at, (name, ty)), attnum) in view.columns.iter().enumerate().zip(1..) {
                    let shape = Attribute {
                        not_null: false,
                        has_default: view.default_of(at).is_some(),
                        dropped: false,
                        generated: None,
                    };
                    rows.push(attribute(view.oid, name, *ty, attnum, shape));
                }
            }
            Listed::Composite(ty, class) => {
                let attributes = ty
                    .rows()
                    .map(|rows| rows.definition().attributes.as_slice())
                    .unwrap_or_default();
                for (column, attnum) in attributes.iter().zip(1..) {
                    let shape = Attribute {
                        not_null: false,
                        has_default: false,
                        dropped: column.dropped,
                        generated: None,
                    };
                    rows.push(attribute(*class, &column.name, column.ty, attnum, shape));
                }
            }
            Listed::Sequence(sequence) => {
                for ((name, ty), attnum) in objects::SEQUENCE_COLUMNS.iter().zip(1..) {
                    let shape = Attribute {
                        not_null: true,
                        has_default: false,
                        dropped: false,
                        generated: None,
                    };
                    rows.push(attribute(sequence.oid, name, (*ty).into(), attnum, shape));
                }
            }
            Listed::System(relation) => {
                for (column, attnum) in relation.columns.iter().zip(1..) {
                    let shape = Attribute {
                        not_null: column.not_null,
                        has_default: false,
                        dropped: false,
                        generated: None,
                    };
                    let mut row = attribute(relation.oid, column.name, column.ty, attnum, shape);
                    if let Some(ty) = column
                        .listed_as
                        .and_then(|name| pg_type::all().iter().find(|ty| ty.name == name))
                    {
                        row[2] = oid(if column.ty.is_array { ty.array } else { ty.oid });
                    } else if let Some(domain) = super::types::standard_domain(column.ty)
                        .filter(|_| relation.schema.oid == INFORMATION_SCHEMA)
                    {
                        row[2] = oid(domain);
                    }
                    rows.push(row);
                }
            }
        }
    }
    rows
}

fn index_attributes(index: &ListedIndex<'_>, rows: &mut Vec<Row>) {
    for ((name, ty), position) in index.named_columns().zip(1..) {
        let shape =
            Attribute { not_null: false, has_default: false, dropped: false, generated: None };
        rows.push(attribute(index.oid, &name, ty, position, shape));
    }
}

struct Attribute {
    not_null: bool,
    has_default: bool,
    dropped: bool,
    generated: Option<Generated>,
}

fn attribute(relation: Oid, name: &str, ty: SqlType, attnum: i16, shape: Attribute) -> Row {
    let facts = pg_type::by_oid(ty.without_alias().oid());
    let is_enum = matches!(ty.scalar, Scalar::Enum(_)) && !ty.is_array;
    vec![
        oid(relation),
        if shape.dropped {
            text(format!("........pg.dropped.{attnum}........"))
        } else {
            text(name)
        },
        if shape.dropped { NONE } else { oid(ty.oid()) },
        Datum::Int4(if shape.dropped { 0 } else { -1 }), // attstattarget
        Datum::Int2(facts.map_or(if is_enum { 4 } else { -1 }, |f| f.len)),
        Datum::Int2(attnum),
        Datum::Int4(i32::from(ty.is_array)),
        Datum::Int4(-1), // attcacheoff
        Datum::Int4(if ty.alias.is_some() { -1 } else { ty.typmod }),
        Datum::Bool(facts.map_or(is_enum, |f| f.by_value)),
        text(facts.map_or("i", |f| f.align)),
        text(facts.map_or(if is_enum { "p" } else { "x" }, |f| f.storage)),
        text(""), // attcompression
        Datum::Bool(shape.not_null),
        Datum::Bool(shape.has_default),
        FALSE, // atthasmissing
        text(match shape.generated {
            Some(Generated::IdentityAlways) => "a",
            Some(Generated::IdentityByDefault) => "d",
            Some(Generated::Stored) | None => "",
        }),
        text(if shape.generated == Some(Generated::Stored) { "s" } else { "" }),
        Datum::Bool(shape.dropped),
        TRUE,           // attislocal
        Datum::Int4(0), // attinhcount
        facts.map_or(NONE, |f| oid(f.collation)),
    ]
}

pub(crate) fn pg_inherits(reading: &Reading<'_>) -> Vec<Row> {
    let of_table = |table: &std::sync::Arc<Table>| {
        let parents = table.parents.iter().zip(1..);
        parents
            .map(|(parent, number)| vec![oid(table.oid), oid(*parent), Datum::Int4(number), FALSE])
            .collect::<Vec<_>>()
    };
    let of_index = |index: ListedIndex<'_>| {
        let whole = objects::whole_of(reading.catalog, &index)?;
        Some(vec![oid(index.oid), oid(whole), Datum::Int4(1), FALSE])
    };
    let of_indexes = objects::indexes(reading.catalog).filter_map(of_index);
    reading.catalog.tables().flat_map(of_table).chain(of_indexes).collect()
}

pub(crate) fn pg_description(reading: &Reading<'_>) -> Vec<Row> {
    let class =
        |name: &str| definitions::named("pg_catalog", name).map_or(Oid(0), |relation| relation.oid);
    let (relation, namespace) = (class("pg_class"), class("pg_namespace"));
    let (types, constraint) = (class("pg_type"), class("pg_constraint"));
    let constraints = constraints::all(reading.catalog);
    let triggers = definition_text::TriggerOwner::all(reading.catalog)
        .flat_map(|owner| owner.triggers.iter().map(|trigger| trigger.oid));
    let triggers: Vec<Oid> = triggers.collect();
    let trigger = class("pg_trigger");
    let policies: Vec<Oid> = reading.catalog.policies().map(|policy| policy.oid).collect();
    // A comment outlives its object until the object's oid comes to nothing.
    let there = reading.catalog.comments().filter_map(|comment| {
        let is_schema = reading.catalog.schema(comment.object).is_some();
        let is_relation = || objects::by_oid(reading.catalog, comment.object).is_some();
        let is_type = || reading.catalog.user_type(comment.object).is_some();
        let of = if is_schema {
            namespace
        } else if is_type() {
            types
        } else if comment.attnum != objects::KEY_CONSTRAINT && is_relation() {
            relation
        } else if triggers.contains(&comment.object) {
            trigger
        } else if reading.catalog.routine(comment.object).is_some() {
            class("pg_proc")
        } else if policies.contains(&comment.object) {
            class("pg_policy")
        } else if reading.catalog.collations().any(|collation| collation.oid == comment.object) {
            class("pg_collation")
        } else if reading.system.settings.routines.operator(comment.object).is_some() {
            class("pg_operator")
        } else if reading.catalog.casts().any(|cast| cast.oid == comment.object) {
            class("pg_cast")
        } else if reading.catalog.extensions().any(|extension| extension.oid == comment.object) {
            class("pg_extension")
        } else if let Some(object) =
            reading.catalog.search_objects().find(|object| object.oid == comment.object)
        {
            class(if object.is_dictionary() { "pg_ts_dict" } else { "pg_ts_config" })
        } else if reading.catalog.statistics().any(|statistics| statistics.oid == comment.object) {
            class("pg_statistic_ext")
        } else {
            constraints.contains(&comment.object).then_some(constraint)?
        };
        Some(vec![
            oid(comment.object),
            oid(of),
            Datum::Int4(i32::from(comment.attnum.max(0))),
            text(&comment.text),
        ])
    });
    there.collect()
}

pub(crate) fn pg_attrdef(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in reading.tables() {
        for column in table.visible_columns() {
            if let Some(default) = column
                .default
                .as_ref()
                .filter(|_| !column.generated.is_some_and(Generated::is_identity))
            {
                let shown = definition_text::of_table(
                    reading.system,
                    table,
                    default,
                    Some(column.ty.without_typmod()),
                    false,
                )
                .text;
                rows.push(vec![
                    oid(objects::default_oid(table.oid, column.attnum)),
                    oid(table.oid),
                    Datum::Int2(column.attnum),
                    text(shown),
                ]);
            }
        }
    }
    for view in reading
        .catalog
        .views()
        .filter(|view| reading.only.is_none_or(|only| only.contains(&view.oid)))
    {
        for (at, (_, ty)) in view.columns.iter().enumerate() {
            if let (Some(default), Ok(attnum)) = (view.default_of(at), i16::try_from(at + 1)) {
                let shown =
                    definition_text::expression(reading.system, &[], default, Some(*ty), false)
                        .text;
                rows.push(vec![
                    oid(objects::default_oid(view.oid, attnum)),
                    oid(view.oid),
                    Datum::Int2(attnum),
                    text(shown),
                ]);
            }
        }
    }
    rows
}

pub(crate) fn pg_tables(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for listed in reading.relations() {
        let (has_indexes, has_triggers) = match &listed {
            Listed::Table(table) if table.materialized.is_none() => (
                !table.indexes.is_empty() || !table.uniques.is_empty(),
                has_triggers(reading, table),
            ),
            Listed::System(relation) if !relation.is_view => (false, false),
            _ => continue,
        };
        let schema = reading.schema(listed.schema());
        let row_security = Datum::Bool(reading.catalog.row_security(listed.oid()).is_enabled);
        rows.push(vec![
            schema,
            text(listed.name()),
            text(owner_name(reading.catalog, listed.oid())),
            NULL,
            Datum::Bool(has_indexes),
            FALSE,
            Datum::Bool(has_triggers),
            row_security,
        ]);
    }
    rows
}

/// The rows of the system's views are computed, so that they have no definition in SQL.
pub(crate) fn pg_views(reading: &Reading<'_>) -> Vec<Row> {
    let system = definitions::all().iter().filter(|relation| relation.is_view);
    let system = system.map(|relation| {
        vec![
            text(relation.schema.name),
            text(relation.name),
            text(owner_name(reading.catalog, relation.oid)),
            NULL,
        ]
    });
    let users = reading.catalog.views().map(|view| {
        let definition = view_text::of_view(reading.system, view, false);
        vec![
            reading.schema(view.schema),
            text(&view.name),
            text(owner_name(reading.catalog, view.oid)),
            text(definition),
        ]
    });
    system.chain(users).collect()
}

/// What a view shows is a rule that stands in the place of its rows.
pub(crate) fn pg_rewrite(reading: &Reading<'_>) -> Vec<Row> {
    let materialized = reading
        .catalog
        .tables()
        .filter(|table| table.materialized.is_some())
        .map(|table| table.oid);
    let row = |view: Oid| {
        let of = [
            oid(objects::rule_oid(view)),
            text("_RETURN"),
            oid(view),
            text("1"),
            text("O"),
            Datum::Bool(true),
        ];
        // The query is told by pg_get_viewdef: here it has no tree of nodes.
        of.into_iter().chain([text("<>"), text("<>")]).collect()
    };
    reading.catalog.views().map(|view| view.oid).chain(materialized).map(row).collect()
}

pub(crate) fn pg_matviews(reading: &Reading<'_>) -> Vec<Row> {
    let materialized =
        reading.catalog.tables().filter_map(|table| Some((table, table.materialized.as_ref()?)));
    let row = |(table, materialized): (&std::sync::Arc<Table>, &catalog::objects::Materialized)| {
        let definition = view_text::definition(
            reading.system,
            &materialized.query,
            &view_text::column_names(table),
            false,
        );
        let has_indexes = Datum::Bool(!table.indexes.is_empty());
        let populated = Datum::Bool(materialized.is_populated);
        vec![
            reading.schema(table.schema),
            text(&table.name),
            text(owner_name(reading.catalog, table.oid)),
            NULL,
            has_indexes,
            populated,
            text(definition),
        ]
    };
    materialized.map(row).collect()
}

pub(crate) fn pg_indexes(reading: &Reading<'_>) -> Vec<Row> {
    let row = |index: ListedIndex<'_>| {
        let definition = definition_text::index(reading.system, &index, true, false);
        vec![
            reading.schema(index.schema),
            text(&index.table.name),
            text(index.name),
            NULL,
            text(definition),
        ]
    };
    reading.indexes().map(row).collect()
}

pub(crate) fn pg_am(reading: &Reading<'_>) -> Vec<Row> {
    let is_there =
        |name: &str| reading.system.settings.types.extensions().has(Extension::named(name));
    ACCESS_METHODS
        .iter()
        .filter(|method| is_there(method.1))
        .map(|(method, name, handler, kind)| {
            vec![oid(*method), text(*name), Datum::Oid(*handler), text(*kind)]
        })
        .collect()
}

/// Blocks are not counted: there are none.
pub(crate) fn pg_statio_user_tables(reading: &Reading<'_>) -> Vec<Row> {
    reading
        .catalog
        .tables()
        .map(|table| vec![oid(table.oid), reading.schema(table.schema), text(&table.name)])
        .collect()
}

/// The schema of types, collations and functions.
pub(crate) fn in_pg_catalog() -> Datum {
    oid(PG_CATALOG)
}

/// The keys of an index as pg_index has them: columns, then the bits of each (1: descending, 2:
/// NULLs first).
pub(crate) fn index_keys(index: &ListedIndex<'_>) -> (Datum, Datum) {
    let bits =
        index.columns.iter().map(|c| i16::from(c.descending) | i16::from(c.nulls_first) << 1);
    (int2s(index.attnums()), int2s(bits))
}

/// The indexes of users' tables. Blocks are not counted.
pub(crate) fn pg_statio_user_indexes(reading: &Reading<'_>) -> Vec<Row> {
    let row = |index: ListedIndex<'_>| {
        let names = [reading.schema(index.schema), text(&index.table.name), text(index.name)];
        [oid(index.table.oid), oid(index.oid)].into_iter().chain(names).collect()
    };
    objects::indexes(reading.catalog).map(row).collect()
}
