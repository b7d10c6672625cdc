//! The columns of relations and their defaults: `pg_attribute` and `pg_attrdef`.

use catalog::objects::privileges::ObjectClass;
use catalog::objects::{Column, Generated, Table};
use common::datum::Datum;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use schema::built_in::definitions::{INFORMATION_SCHEMA, SystemRelation};
use schema::built_in::objects::{self, Listed, ListedIndex};
use schema::built_in::pg_type;
use schema::not_null;

use crate::definition_text;
use crate::roles::shown_acl;
use crate::rows::{FALSE, NONE, Reading, Row, TRUE, oid, text};

pub(crate) fn pg_attribute(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = attributes(reading);
    for row in &mut rows {
        let (Datum::Oid(relation), Datum::Int2(attnum)) = (&row[0], &row[5]) else { continue };
        let acl = reading
            .catalog
            .privileges(Oid(*relation))
            .and_then(|privileges| privileges.columns.get(attnum));
        if let Some(acl) = acl {
            row.resize(row.len().max(23), Datum::Null);
            row[22] = shown_acl(reading.system, ObjectClass::Column, acl);
        }
    }
    rows
}

/// The columns that pg_attribute lists. Their numbers must have no gaps, so a row id with columns
/// after it is listed as a dropped column.
pub(super) fn listed_columns(table: &Table) -> &[Column] {
    &table.columns
        [..table.columns.iter().rposition(|column| !column.hidden).map_or(0, |last| last + 1)]
}

fn attributes(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for listed in reading.relations() {
        match &listed {
            Listed::Index(index) => index_attributes(index, &mut rows),
            Listed::Table(table) => table_attributes(reading, table, &mut rows),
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
                    let mut row = attribute(*class, &column.name, column.ty, attnum, shape);
                    if let Some(collation) = column.collation {
                        row[21] = oid(collation.definition().oid);
                    }
                    rows.push(row);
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
                system_attributes(relation.in_version(reading.version), &mut rows)
            }
        }
    }
    rows
}

fn table_attributes(reading: &Reading<'_>, table: &Table, rows: &mut Vec<Row>) {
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
        let mut row = attribute(table.oid, &column.name, column.ty, column.attnum, shape);
        if reading.is_18() && column.is_virtual && !column.dropped {
            row[17] = text("v");
        }
        if reading.is_18() && not_null::unvalidated(table, column).is_some() {
            row[13] = TRUE;
        }
        row[19] = Datum::Bool(!inheritance.is_inherited_only);
        row[20] = Datum::Int4(i32::from(inheritance.parents));
        if let Some(collation) = column.collation {
            row[21] = oid(collation.definition().oid);
        }
        if let Some(hints) = table
            .hints
            .columns
            .iter()
            .find(|hints| hints.attnum == column.attnum && !column.dropped)
        {
            let code = |code: Option<char>| code.map(|code| text(code.to_string()));
            let given = [
                (3, hints.statistics.map(Datum::Int4)),
                (11, code(hints.storage)),
                (12, code(hints.compression)),
            ];
            for (at, value) in given {
                if let Some(value) = value {
                    row[at] = value;
                }
            }
            row.extend([Datum::Null, super::relations::options(&hints.options)]);
        }
        rows.push(row);
    }
}

fn system_attributes(relation: &SystemRelation, rows: &mut Vec<Row>) {
    for (column, attnum) in relation.columns.iter().zip(1..) {
        let shape = Attribute {
            not_null: column.not_null,
            has_default: false,
            dropped: false,
            generated: None,
        };
        let mut row = attribute(relation.oid, column.name, column.ty, attnum, shape);
        if let Some(ty) =
            column.listed_as.and_then(|name| pg_type::all().iter().find(|ty| ty.name == name))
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
    let pg_type = pg_type::by_oid(ty.without_alias().oid());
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
        Datum::Int2(pg_type.map_or(if is_enum { 4 } else { -1 }, |f| f.len)),
        Datum::Int2(attnum),
        Datum::Int4(i32::from(ty.is_array)),
        Datum::Int4(-1), // attcacheoff
        Datum::Int4(ty.declared_typmod()),
        Datum::Bool(pg_type.map_or(is_enum, |f| f.by_value)),
        text(pg_type.map_or("i", |f| f.align)),
        text(pg_type.map_or(if is_enum { "p" } else { "x" }, |f| f.storage)),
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
        pg_type.map_or(NONE, |f| oid(f.collation)),
    ]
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
