//! Schemas and relations.

use catalog::objects::declarative_partitions::{PartitionBound, PartitionStrategy};
use catalog::objects::privileges::ObjectClass;
use catalog::objects::storage_hints::ReplicaIdentity;
use catalog::objects::{EXPIRE_AT, Table};
use common::composites::row_type_oids;
use common::datum::Datum;
use common::ids::Oid;
use common::user_types::extensions::Extension;
use schema::built_in::definitions::{self, PG_CATALOG};
use schema::built_in::objects::{self, Listed, ListedIndex};
use schema::privileges::visible_parameters;
use schema::storage_parameters::colocation::ColocationGroups;
use schema::storage_parameters::{PARTITION_BY, shown};
use schema::{partition_routing, privileges};

use super::rules::has_rules;
use crate::roles::{owner_name, said_acl, shown_acl};
use crate::rows::pg_catalog::attributes::listed_columns;
use crate::rows::{FALSE, NONE, NULL, Reading, Row, count, int2s, oid, text};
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
    (Oid(9897), "hnsw", 0, "i"),
    (Oid(9898), "ivfflat", 0, "i"),
];

/// The oid of an access method of indexes.
pub(crate) fn access_method(name: &str) -> Oid {
    ACCESS_METHODS.iter().find(|method| method.1 == name).map_or(BTREE, |method| method.0)
}

pub(crate) fn pg_namespace(reading: &Reading<'_>) -> Vec<Row> {
    let system = definitions::SCHEMAS.iter().map(|s| (s.oid, s.name));
    let users = reading.catalog.schemas().map(|s| (s.oid, s.name.as_str()));
    let row = |(schema, name): (Oid, &str)| {
        let acl = said_acl(reading.system, ObjectClass::Schema, schema);
        vec![oid(schema), text(name), oid(reading.catalog.owner(schema)), acl]
    };
    system.chain(users).map(row).collect()
}

pub(crate) fn pg_class(reading: &Reading<'_>) -> Vec<Row> {
    let groups = ColocationGroups::of(reading.catalog);
    reading.relations().iter().map(|listed| class_row(reading, &groups, listed)).collect()
}

/// The initial privileges of built-in schemas and relations, which a dump need not restore.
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
            shown_acl(reading.system, kind, &acl),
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

fn table_class(reading: &Reading<'_>, groups: &ColocationGroups, table: &Table) -> Class {
    let is_partitioned = reading.is_partitioned(table);
    let (state, role) = (reading.catalog, reading.system.settings.role);
    let mut parameters =
        visible_parameters(state, role, table, shown::of_table(state, groups, table));
    parameters.retain(|(name, _)| !is_partitioned || name != PARTITION_BY);
    if let Some(((_, shown), stored)) =
        parameters.iter_mut().find(|it| it.0 == EXPIRE_AT).zip(table.hints.expiry.as_ref())
    {
        definition_text::of_table(reading.system, table, stored, None, true)
            .text
            .trim_start()
            .clone_into(shown);
    }
    Class {
        access_method: if is_partitioned { NONE } else { oid(HEAP) },
        filenode: Datum::Oid(table.storage.0),
        has_index: !table.indexes.is_empty() || !table.uniques.is_empty(),
        kind: if table.materialized.is_some() {
            "m"
        } else if is_partitioned {
            "p"
        } else {
            "r"
        },
        columns: listed_columns(table).len(),
        checks: table.checks.iter().filter(|check| !(check.is_not_null && reading.is_18())).count(),
        replica_identity: match table.hints.replica_identity {
            ReplicaIdentity::Default => "d",
            ReplicaIdentity::Nothing => "n",
            ReplicaIdentity::Full => "f",
            ReplicaIdentity::Index(_) => "i",
        },
        options: options(&parameters),
    }
}

fn persistence(reading: &Reading<'_>, listed: &Listed<'_>) -> &'static str {
    match listed {
        _ if reading
            .catalog
            .schema(listed.schema())
            .is_some_and(|schema| schema.owner.is_some()) =>
        {
            "t"
        }
        Listed::Table(table) if table.hints.is_unlogged => "u",
        Listed::Index(index) if index.table.hints.is_unlogged => "u",
        Listed::Sequence(sequence)
            if let Some(owner) = sequence.owner
                && reading
                    .catalog
                    .table_ref(owner.table)
                    .is_some_and(|table| table.hints.is_unlogged) =>
        {
            "u"
        }
        _ => "p",
    }
}

fn class_of(reading: &Reading<'_>, groups: &ColocationGroups, listed: &Listed<'_>) -> Class {
    match listed {
        Listed::Table(table) => table_class(reading, groups, table),
        Listed::Index(index) => Class {
            access_method: oid(access_method(index.method())),
            filenode: index.storage.map_or(NONE, |s| Datum::Oid(s.0)),
            has_index: false,
            kind: if index.table.is_declaratively_partitioned() { "I" } else { "i" },
            columns: index.columns.len() + index.include.len(),
            checks: 0,
            replica_identity: "n",
            options: options(&visible_parameters(
                reading.catalog,
                reading.system.settings.role,
                index.table,
                index.parameters(reading.catalog),
            )),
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
    let is_populated = !matches!(listed, Listed::Table(table)
        if table.materialized.as_ref().is_some_and(|m| !m.is_populated));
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
        // reloftype
        if let Listed::Table(table) = listed { table.of_type.map_or(NONE, oid) } else { NONE },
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
        text(persistence(reading, listed)),
        text(class.kind),
        count(class.columns),
        count(class.checks),
        Datum::Bool(class.kind == "v" || has_rules(reading, listed.oid())), // relhasrules
        Datum::Bool(has_keys), // relhastriggers: foreign keys are triggers to PostgreSQL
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
        Listed::Sequence(sequence) => said_acl(reading.system, ObjectClass::Sequence, sequence.oid),
        other => said_acl(reading.system, ObjectClass::Table, other.oid()),
    }
}

/// FOR VALUES …; NULL for a table that is no partition.
fn partition_bound(reading: &Reading<'_>, table: &Table) -> Datum {
    let parent = table.parents.first().and_then(|parent| reading.catalog.table(*parent));
    let bound = parent.zip(table.partition_bound.as_ref());
    bound.map_or(NULL, |(parent, bound)| text(partition_routing::bound_text(&parent, bound)))
}

pub(crate) fn pg_partitioned_table(reading: &Reading<'_>) -> Vec<Row> {
    let partitioned = reading.catalog.tables().filter(|table| reading.is_partitioned(table));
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
        // pg_dump learns from the classes that the hash of an enum may differ after a restore.
        let method = if key.strategy == PartitionStrategy::Hash { "hash" } else { "btree" };
        let parts = key.parts(table);
        let classes = parts.iter().map(|part| oid(super::types::class_of(method, None, part.ty)));
        Some(vec![
            oid(table.oid),
            text(strategy),
            count(key.columns.len()),
            default,
            int2s(key.columns.iter().copied()),
            Datum::Array(classes.collect()),
        ])
    };
    partitioned.filter_map(row).collect()
}

/// `{name=value, …}`; NULL for none.
pub(super) fn options(options: &[(String, String)]) -> Datum {
    if options.is_empty() {
        return NULL;
    }
    Datum::Array(options.iter().map(|(name, value)| text(format!("{name}={value}"))).collect())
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
    let partitions = reading.catalog.tables().filter(|table| table.partition_bound.is_some());
    let of_indexes = partitions
        .flat_map(|table| objects::indexes_of(reading.catalog, table))
        .filter_map(of_index);
    reading.catalog.tables().flat_map(of_table).chain(of_indexes).collect()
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
            Datum::Bool(has_rules(reading, listed.oid())),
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

/// A view's query appears as a rule that replaces its rows.
pub(crate) fn pg_rewrite(reading: &Reading<'_>) -> Vec<Row> {
    let views = reading.catalog.views().map(|view| {
        let columns: Vec<String> = view.columns.iter().map(|(name, _)| name.clone()).collect();
        (view.oid, view_text::node_tree(reading.system, &view.query, &columns))
    });
    let materialized = reading.catalog.tables().filter_map(|table| {
        let query = &table.materialized.as_ref()?.query;
        let columns = view_text::column_names(table);
        Some((table.oid, view_text::node_tree(reading.system, query, &columns)))
    });
    let row = |(view, tree): (Oid, String)| {
        let of = [
            oid(objects::rule_oid(view)),
            text("_RETURN"),
            oid(view),
            text("1"),
            text("O"),
            Datum::Bool(true),
        ];
        of.into_iter().chain([text("<>"), text(tree)]).collect()
    };
    views.chain(materialized).map(row).chain(super::rules::rows(reading)).collect()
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
        |name: &str| reading.system.settings.types.extensions().has(Extension::of_method(name));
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
