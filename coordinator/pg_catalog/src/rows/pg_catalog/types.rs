//! Types, collations, operator classes, languages.

use std::sync::Arc;

use binder::definitions::{ABSENT_DEFAULT, is_absent_default};
use binder::expr::type_name::STANDARD_DOMAINS;
use catalog::objects::privileges::ObjectClass;
use common::collations::{C_UTF8, CollationDefinition, built_in};
use common::composites::{relation_of_row_type, row_type_oids};
use common::datum::Datum;
use common::definitions::Stored;
use common::enums::{EnumLabel, LABEL_DISTANCE};
use common::ids::Oid;
use common::ranges::RangeKind;
use common::types::{Scalar, SqlType};
use common::user_types::{UserType, UserTypeKind};
use common::version::PostgresVersion;
use schema::built_in::definitions::{self, INFORMATION_SCHEMA, SystemRelation};
use schema::built_in::lookup::{INTERNAL_LANGUAGE, LANGUAGES, PLPGSQL_LANGUAGE, SQL_LANGUAGE};
use schema::built_in::operator_classes::{self, CLASSES, OperatorClass};
use schema::built_in::{functions, pg_type as list};
use schema::routine_signatures::constructed;

use super::relations::{access_method, in_pg_catalog};
use crate::definition_text;
use crate::roles::{OWNER_OID, said_acl};
use crate::rows::pg_catalog::roles;
use crate::rows::{FALSE, NONE, NULL, Reading, Row, TRUE, oid, text};

/// The operator class of an index's column; 0 for a type without an order.
pub(crate) fn class_of(method: &str, name: Option<&str>, ty: SqlType) -> Oid {
    let named = name.and_then(|name| operator_classes::named(method, name));
    named.or_else(|| operator_classes::default_of(method, ty)).map_or(Oid(0), |class| class.oid)
}

/// Whether an object of the kind that a function's name indicates (`pg_collation_is_visible`,
/// `type`, `function`) has that oid; `None` when not. What exists in pg_catalog is visible.
pub(crate) fn is_known(kind: &str, wanted: u32) -> Option<bool> {
    let known = match kind {
        "pg_collation_is_visible" => built_in().iter().any(|c| c.definition().oid == Oid(wanted)),
        "pg_opclass_is_visible" => CLASSES.iter().any(|class| class.oid.0 == wanted),
        "pg_opfamily_is_visible" => families().iter().any(|f| f.0 == wanted),
        "pg_operator_is_visible" => functions::is_operator(wanted),
        "type" => list::by_oid(Oid(wanted)).is_some(),
        "function" => functions::name(Oid(wanted)).is_some(),
        "language" => [INTERNAL_LANGUAGE, SQL_LANGUAGE, PLPGSQL_LANGUAGE].contains(&Oid(wanted)),
        "tablespace" => roles::is_tablespace(wanted),
        _ => false,
    };
    known.then_some(true)
}

pub(crate) fn pg_type(reading: &Reading<'_>) -> Vec<Row> {
    let built_in_row = |ty: &list::PgType| {
        let mut row = type_row(ty);
        row[2] = oid(reading.schema_of(ty.extension())?);
        Some(row)
    };
    if let Some(only) = reading.only {
        return only.iter().filter_map(|ty| built_in_row(list::by_oid(*ty)?)).collect();
    }
    let users = reading.catalog.all_user_types().chain(reading.catalog.user_types().of_relations());
    let own = list::all().iter().filter_map(built_in_row);
    let own = own.chain(STANDARD_DOMAINS.into_iter().flat_map(standard_domain_rows));
    own.chain(definitions::all().iter().flat_map(system_row_types))
        .chain(users.flat_map(|ty| user_type_rows(reading, ty)))
        .collect()
}

/// A domain of the information schema, and the type of its arrays.
fn standard_domain_rows((name, own, scalar, typmod): (&'static str, Oid, Scalar, i32)) -> Vec<Row> {
    let (Some(base), Some(arrays)) = (list::by_oid(scalar.oid()), list::by_oid(scalar.array_oid()))
    else {
        return Vec::new();
    };
    let array = Oid(own.0 - 1);
    let mut row =
        type_row(&list::PgType { oid: own, name, kind: "d", element: Oid(0), array, ..*base });
    let mut of_array = type_row(&list::PgType { oid: array, element: own, ..*arrays });
    (row[2], row[25], row[26]) = (oid(INFORMATION_SCHEMA), oid(base.oid), Datum::Int4(typmod));
    (of_array[1], of_array[2]) = (text(format!("_{name}")), oid(INFORMATION_SCHEMA));
    vec![row, of_array]
}

/// The domain of the information schema that its columns of a type have.
pub(crate) fn standard_domain(ty: SqlType) -> Option<Oid> {
    let mut domains =
        STANDARD_DOMAINS.into_iter().filter(|domain| !ty.is_array && domain.2 == ty.scalar);
    domains
        .clone()
        .find(|domain| domain.3 == ty.typmod)
        .or_else(|| domains.next())
        .map(|domain| domain.1)
}

/// The type of a system relation's rows, and that of their arrays.
fn system_row_types(relation: &SystemRelation) -> Vec<Row> {
    let (own, array) = row_type_oids(relation.oid);
    let (Some(record), Some(records)) =
        (list::by_oid(Scalar::Record.oid()), list::by_oid(Scalar::Record.array_oid()))
    else {
        return Vec::new();
    };
    let mut row = type_row(&list::PgType {
        oid: own,
        name: relation.name,
        kind: "c",
        category: "C",
        array,
        ..*record
    });
    let mut of_array =
        type_row(&list::PgType { oid: array, kind: "b", category: "A", element: own, ..*records });
    (row[2], row[11]) = (oid(relation.schema.oid), oid(relation.oid));
    (of_array[1], of_array[2]) = (text(format!("_{}", relation.name)), oid(relation.schema.oid));
    vec![row, of_array]
}

/// The columns of pg_type, the last of which is typacl.
const TYPE_COLUMNS: usize = 32;

/// Names of the type and of its array.
fn user_type_rows(reading: &Reading<'_>, ty: &UserType) -> [Row; 2] {
    let common = list::PgType {
        oid: ty.oid,
        name: "",
        len: 4,
        by_value: true,
        kind: "e",
        category: "E",
        preferred: false,
        delimiter: ",",
        element: Oid(0),
        array: ty.array_oid,
        // enum_in, enum_out, enum_recv, enum_send
        functions: [0, 3506, 3507, 3532, 3533, 0, 0, 0],
        align: "i",
        storage: "p",
        collation: Oid(0),
    };
    let mut own = type_row(&common);
    if ty.rows().is_some() {
        // record_in, record_out, record_recv, record_send
        let functions = [0, 2290, 2291, 2402, 2403, 0, 0, 0];
        let row = list::PgType {
            len: -1,
            by_value: false,
            kind: "c",
            category: "C",
            align: "d",
            storage: "x",
            functions,
            ..common
        };
        own = type_row(&row);
        own[11] = oid(relation_of_row_type(ty.oid).unwrap_or_else(|| row_type_oids(ty.oid).0));
    }
    if let UserTypeKind::Range(_) | UserTypeKind::Multirange(_) = ty.kind {
        let like = if matches!(ty.kind, UserTypeKind::Range(_)) {
            Scalar::Range
        } else {
            Scalar::Multirange
        }(RangeKind::Num);
        own = type_row(&list::PgType {
            oid: ty.oid,
            array: ty.array_oid,
            ..*list::by_oid(like.oid()).unwrap_or(&common)
        });
    }
    if let Some(row) = domain_row(reading, ty, &common) {
        own = row;
    }
    let mut array = type_row(&array_type(ty, &common));
    own[1] = text(ty.name.as_str());
    array[1] = text(format!("_{}", ty.name));
    // The type of a relation's rows belongs to the relation's owner.
    let owned = relation_of_row_type(ty.oid)
        .filter(|_| reading.catalog.user_type(ty.oid).is_none())
        .unwrap_or(ty.oid);
    for row in [&mut own, &mut array] {
        row[2] = oid(ty.schema);
        row[3] = oid(reading.catalog.owner(owned));
    }
    own.resize(TYPE_COLUMNS - 1, NULL);
    own.push(said_acl(reading.system, ObjectClass::Type, ty.oid));
    [own, array]
}

/// The row of a domain, which takes most from its base type; `None` for other types.
fn domain_row(reading: &Reading<'_>, ty: &UserType, common: &list::PgType) -> Option<Row> {
    let domain = ty.domain()?;
    let base = list::by_oid(ty.value_type().without_alias().oid()).unwrap_or(common);
    let [_, _, output, _, send, ..] = base.functions;
    // domain_in, domain_recv
    let functions = [0, 2597, output, 2598, send, 0, 0, base.functions[7]];
    let row = list::PgType {
        oid: ty.oid,
        kind: "d",
        preferred: false,
        element: Oid(0),
        array: ty.array_oid,
        functions,
        ..*base
    };
    let mut own = type_row(&list::PgType {
        collation: domain
            .alias
            .and_then(|alias| alias.definition().collation)
            .map_or(row.collation, |of| of.definition().oid),
        ..row
    });
    own[25] = oid(domain.base.oid());
    own[26] = Datum::Int4(domain.base.declared_typmod());
    own[27] = Datum::Int4(i32::from(domain.base.is_array));
    own[24] = Datum::Bool(domain.not_null);
    let shown = |stored: &Stored| {
        if is_absent_default(stored, reading.catalog.user_types()) {
            return text(ABSENT_DEFAULT);
        }
        text(
            definition_text::expression(
                reading.system,
                &[],
                stored,
                Some(domain.base.without_typmod()),
                false,
            )
            .text,
        )
    };
    // typdefaultbin, typdefault
    own.extend(std::iter::repeat_n(domain.default.as_ref().map_or(NULL, shown), 2));
    Some(own)
}

/// The type of a type's arrays.
fn array_type(ty: &UserType, common: &list::PgType) -> list::PgType {
    // array_subscript_handler, array_in, array_out, array_recv, array_send, array_typanalyze
    let functions = [6179, 750, 751, 2400, 2401, 0, 0, 3816];
    list::PgType {
        oid: ty.array_oid,
        len: -1,
        by_value: false,
        kind: "b",
        category: "A",
        element: ty.oid,
        array: Oid(0),
        functions,
        storage: "x",
        ..*common
    }
}

/// What types are made of, and the functions that came with types of ranges: object, what it needs,
/// and how, each with its catalog's name.
pub(crate) fn dependencies(reading: &Reading<'_>) -> Vec<((&'static str, Oid), Oid, &'static str)> {
    let types = reading.catalog.user_types();
    let made = |ty: SqlType| types.by_either_oid(ty.oid()).map(|(ty, _)| ty.oid);
    let mut out = Vec::new();
    for ty in reading.catalog.all_user_types() {
        match &ty.kind {
            UserTypeKind::Domain(domain) => {
                out.extend(made(domain.base).map(|on| (("pg_type", ty.oid), on, "n")))
            }
            UserTypeKind::Composite(of) => {
                let relation = ("pg_class", row_type_oids(ty.oid).0);
                out.push((relation, ty.oid, "i"));
                out.extend(
                    of.definition()
                        .visible()
                        .filter_map(|(_, column)| made(column.ty))
                        .map(|on| (relation, on, "n")),
                );
            }
            UserTypeKind::Range(of) => {
                out.extend(made(of.definition().element).map(|on| (("pg_type", ty.oid), on, "n")))
            }
            UserTypeKind::Multirange(of) => {
                out.push((("pg_type", ty.oid), of.definition().range.oid, "i"))
            }
            UserTypeKind::Enum(_) => {}
        }
    }
    let constructors =
        reading.catalog.routines().filter_map(|routine| Some((routine.oid, constructed(routine)?)));
    out.extend(constructors.map(|(routine, range)| (("pg_proc", routine), range, "i")));
    out
}

pub(crate) fn pg_enum(reading: &Reading<'_>) -> Vec<Row> {
    let rows = |ty: &Arc<UserType>| {
        let UserTypeKind::Enum(of) = ty.kind else { return Vec::new() };
        let definition = of.definition();
        let row = |label: &EnumLabel| {
            let order = label.value as f64 / LABEL_DISTANCE as f64;
            vec![
                oid(label.oid),
                oid(definition.oid),
                Datum::Float4(order as f32),
                text(label.name.as_str()),
            ]
        };
        definition.labels.iter().map(row).collect()
    };
    reading.catalog.all_user_types().flat_map(rows).collect()
}

/// PostgreSQL's own types of ranges: type, subtype, type of multiranges, operator class, canonical
/// function, distance.
const RANGES: [[u32; 6]; 6] = [
    [3904, 23, 4451, 1978, 3914, 3922],
    [3906, 1700, 4532, 3125, 0, 3924],
    [3908, 1114, 4533, 3128, 0, 3929],
    [3910, 1184, 4534, 3127, 0, 3930],
    [3912, 1082, 4535, 3122, 3915, 3925],
    [3926, 20, 4536, 3124, 3928, 3923],
];

pub(crate) fn pg_range(reading: &Reading<'_>) -> Vec<Row> {
    let own = RANGES.map(|[range, subtype, multirange, class, canonical, distance]| {
        [range, subtype, multirange, 0, class, canonical, distance].map(Datum::Oid).to_vec()
    });
    let made = |ty: &Arc<UserType>| {
        let UserTypeKind::Range(of) = ty.kind else { return None };
        let (subtype, multirange) = (of.definition().element, of.definition().multirange.oid);
        let usual =
            list::by_oid(subtype.without_alias().oid()).map_or(Oid(0), |pg_type| pg_type.collation);
        let collation =
            of.definition().collation.map_or(usual, |collation| collation.definition().oid);
        let class = class_of("btree", None, subtype);
        Some(vec![
            oid(ty.oid),
            oid(subtype.oid()),
            oid(multirange),
            oid(collation),
            oid(class),
            NONE,
            NONE,
        ])
    };
    own.into_iter().chain(reading.catalog.all_user_types().filter_map(made)).collect()
}

fn type_row(ty: &list::PgType) -> Row {
    let [subscript, input, output, receive, send, modifier_in, modifier_out, analyze] =
        ty.functions.map(Datum::Oid);
    vec![
        oid(ty.oid),
        text(ty.name),
        in_pg_catalog(),
        oid(OWNER_OID),
        Datum::Int2(ty.len),
        Datum::Bool(ty.by_value),
        text(ty.kind),
        text(ty.category),
        Datum::Bool(ty.preferred),
        TRUE, // typisdefined
        text(ty.delimiter),
        NONE, // typrelid
        subscript,
        oid(ty.element),
        oid(ty.array),
        input,
        output,
        receive,
        send,
        modifier_in,
        modifier_out,
        analyze,
        text(ty.align),
        text(ty.storage),
        FALSE,           // typnotnull
        NONE,            // typbasetype
        Datum::Int4(-1), // typtypmod
        Datum::Int4(0),  // typndims
        oid(ty.collation),
    ]
}

pub(crate) fn pg_collation(reading: &Reading<'_>) -> Vec<Row> {
    let row = |collation: &CollationDefinition| {
        let name = collation.name.as_str();
        let (provider, system, icu) = match (&collation.locale, name) {
            _ if let Some(locale) = &collation.system_locale => ("c", text(locale), NULL),
            (Some(locale), _) => ("i", NULL, text(locale)),
            _ if collation.oid == C_UTF8 && reading.version == PostgresVersion::V18 => {
                ("b", NULL, text("C.UTF-8"))
            }

            (None, "default") => ("d", NULL, NULL),
            (None, "POSIX" | "C.utf8") => ("c", text(name), NULL),
            (None, _) if !collation.is_ascii => ("c", text("C.utf8"), NULL),
            (None, _) => ("c", text("C"), NULL),
        };
        let is_utf8 = matches!(name, "ucs_basic" | "C.utf8" | "pg_c_utf8")
            || collation.system_locale.is_some();
        let encoding = if is_utf8 { UTF8 } else { -1 };
        let schema = oid(collation.schema);
        let deterministic = Datum::Bool(collation.is_deterministic);
        let names = [
            oid(collation.oid),
            text(name),
            schema,
            oid(reading.catalog.owner(collation.oid)),
            text(provider),
            deterministic,
        ];
        names.into_iter().chain([Datum::Int4(encoding), system.clone(), system, icu]).collect()
    };
    collations(reading).map(row).collect()
}

/// The number of the encoding that everything has.
const UTF8: i32 = 6;

/// All collations.
pub(crate) fn collations<'a>(
    reading: &'a Reading<'_>,
) -> impl Iterator<Item = &'a CollationDefinition> {
    built_in()
        .iter()
        .map(|collation| collation.definition())
        .chain(reading.catalog.collations().map(AsRef::as_ref))
}

pub(crate) fn pg_opclass(reading: &Reading<'_>) -> Vec<Row> {
    let row = |class: &OperatorClass| {
        let (method, name) = (oid(access_method(class.method)), text(class.name));
        let (family, ty) = (oid(class.family), oid(class.accepted.oid()));
        Some(vec![
            oid(class.oid),
            method,
            name,
            oid(reading.schema_of(class.extension)?),
            oid(OWNER_OID),
            family,
            ty,
            Datum::Bool(class.is_default),
            NONE,
        ])
    };
    CLASSES.iter().filter_map(row).collect()
}

/// The families of the classes: oid, name.
const FAMILIES: &[(u32, &str)] = &[
    (397, "array_ops"),
    (423, "bit_ops"),
    (424, "bool_ops"),
    (426, "bpchar_ops"),
    (427, "bpchar_ops"),
    (428, "bytea_ops"),
    (429, "char_ops"),
    (431, "char_ops"),
    (434, "datetime_ops"),
    (435, "date_ops"),
    (627, "array_ops"),
    (1029, "point_ops"),
    (1970, "float_ops"),
    (1971, "float_ops"),
    (1974, "network_ops"),
    (1975, "network_ops"),
    (1976, "integer_ops"),
    (1977, "integer_ops"),
    (1982, "interval_ops"),
    (1983, "interval_ops"),
    (1984, "macaddr_ops"),
    (1985, "macaddr_ops"),
    (1988, "numeric_ops"),
    (1989, "oid_ops"),
    (1990, "oid_ops"),
    (1994, "text_ops"),
    (1995, "text_ops"),
    (1996, "time_ops"),
    (1997, "time_ops"),
    (1998, "numeric_ops"),
    (1999, "timestamptz_ops"),
    (2000, "timetz_ops"),
    (2001, "timetz_ops"),
    (2002, "varbit_ops"),
    (2040, "timestamp_ops"),
    (2095, "text_pattern_ops"),
    (2097, "bpchar_pattern_ops"),
    (2099, "money_ops"),
    (2222, "bool_ops"),
    (2223, "bytea_ops"),
    (2225, "xid_ops"),
    (2226, "cid_ops"),
    (2227, "tid_ops"),
    (2229, "text_pattern_ops"),
    (2231, "bpchar_pattern_ops"),
    (2593, "box_ops"),
    (2594, "poly_ops"),
    (2595, "circle_ops"),
    (2745, "array_ops"),
    (2789, "tid_ops"),
    (2968, "uuid_ops"),
    (2969, "uuid_ops"),
    (2994, "record_ops"),
    (3194, "record_image_ops"),
    (3253, "pg_lsn_ops"),
    (3254, "pg_lsn_ops"),
    (3371, "macaddr8_ops"),
    (3372, "macaddr8_ops"),
    (3474, "range_ops"),
    (3522, "enum_ops"),
    (3523, "enum_ops"),
    (3550, "network_ops"),
    (3626, "tsvector_ops"),
    (3655, "tsvector_ops"),
    (3659, "tsvector_ops"),
    (3683, "tsquery_ops"),
    (3702, "tsquery_ops"),
    (3794, "network_ops"),
    (3901, "range_ops"),
    (3903, "range_ops"),
    (3919, "range_ops"),
    (4015, "quad_point_ops"),
    (4016, "kd_point_ops"),
    (4017, "text_ops"),
    (4033, "jsonb_ops"),
    (4034, "jsonb_ops"),
    (4036, "jsonb_ops"),
    (4037, "jsonb_path_ops"),
    (4199, "multirange_ops"),
    (4225, "multirange_ops"),
    (5000, "box_ops"),
    (5008, "poly_ops"),
    (5032, "xid8_ops"),
    (5067, "xid8_ops"),
    (6158, "multirange_ops"),
    (6194, "record_ops"),
];

/// Those, and the families of BRIN.
fn families() -> std::collections::BTreeSet<(u32, &'static str)> {
    let of_brin = operator_classes::brin_classes().map(|(class, name)| (class.family.0, name));
    FAMILIES.iter().copied().chain(of_brin).collect()
}

pub(crate) fn pg_opfamily(reading: &Reading<'_>) -> Vec<Row> {
    let row = |(family, name): &(u32, &str)| {
        let method = CLASSES
            .iter()
            .find(|class| class.family.0 == *family)
            .map_or("btree", |class| class.method);
        vec![
            Datum::Oid(*family),
            oid(access_method(method)),
            text(*name),
            in_pg_catalog(),
            oid(OWNER_OID),
        ]
    };
    let of_extension = |class: &OperatorClass| {
        let schema = reading.schema_of(Some(class.extension?))?;
        Some(vec![
            oid(class.family),
            oid(access_method(class.method)),
            text(class.name),
            oid(schema),
            oid(OWNER_OID),
        ])
    };
    families().iter().map(row).chain(CLASSES.iter().filter_map(of_extension)).collect()
}

pub(crate) fn pg_language(reading: &Reading<'_>) -> Vec<Row> {
    let row = |(number, name, is_procedural, is_trusted): (Oid, &str, bool, bool)| {
        let owner = oid(reading.catalog.owner(number));
        let acl = said_acl(reading.system, ObjectClass::Language, number);
        vec![
            oid(number),
            text(name),
            owner,
            Datum::Bool(is_procedural),
            Datum::Bool(is_trusted),
            NONE,
            NONE,
            NONE,
            acl,
        ]
    };
    LANGUAGES.map(row).into()
}
