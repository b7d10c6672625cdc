//! Functions of the catalog that answer rows of several columns, as `pg_sequence_parameters` does.

use common::columns::{array_from, cell};
use common::datum::Datum;
use common::types::{Scalar, SqlType};
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};

use crate::context::catalog_of;
use crate::definition::{ArrowTypeFn, Call, Definition, columns_typed, from_report};
use crate::error::{internal, raise, raise_row};
use crate::library::container::record_sets::{answer, defined_key, fields_of, list_of, lists};

/// Such a function.
pub(crate) struct CatalogRecord {
    pub(crate) name: &'static str,
    pub(crate) arguments: &'static [Given],
    pub(crate) columns: &'static [(&'static str, Given)],
    /// It answers any number of rows, and none for NULL.
    is_set: bool,
}

impl CatalogRecord {
    /// Whether it decodes changes: its last argument is variadic, and any may be NULL.
    pub(crate) fn decodes(&self) -> bool {
        self.name.starts_with("pg_logical_slot_")
    }

    /// The flags at the end that may be left out, and are then false.
    pub(crate) fn optional_flags(&self) -> usize {
        if self.name == "pg_create_logical_replication_slot" { 2 } else { 0 }
    }
}

/// The type of an argument or a column.
#[derive(Clone, Copy)]
pub(crate) enum Given {
    One(Scalar),
    Array(Scalar),
    Vector(&'static str),
}

impl Given {
    pub(crate) fn ty(self) -> SqlType {
        match self {
            Self::One(ty) => ty.into(),
            Self::Array(element) => SqlType::array_of(element.into()),
            Self::Vector(name) => SqlType::vector_named(name).expect("a built-in vector type"),
        }
    }
}

const COMMIT: &[(&str, Given)] = &[
    ("xid", Given::One(Scalar::Xid)),
    ("timestamp", Given::One(Scalar::Timestamptz)),
    ("roident", Given::One(Scalar::Oid)),
];
const OBJECT: &[Given] =
    &[Given::One(Scalar::Oid), Given::One(Scalar::Oid), Given::One(Scalar::Int4)];
const NAMES: &[Given] =
    &[Given::One(Scalar::Text), Given::Array(Scalar::Text), Given::Array(Scalar::Text)];
const FILES: &[(&str, Given)] = &[
    ("name", Given::One(Scalar::Text)),
    ("size", Given::One(Scalar::Int8)),
    ("modification", Given::One(Scalar::Timestamptz)),
];

/// PostgreSQL 18's `pg_get_publication_tables`, which is variadic and has one column more.
pub(crate) const PUBLISHED_18: &str = "pg_get_publication_tables_18";

const TEXT: Given = Given::One(Scalar::Text);

const SLOT: Given = Given::One(Scalar::Name);
const LSN: Given = Given::One(Scalar::PgLsn);
const FLAG: Given = Given::One(Scalar::Bool);
const DECODED: &[Given] = &[SLOT, LSN, Given::One(Scalar::Int4), Given::Array(Scalar::Text)];
const TEXTS: &[(&str, Given)] =
    &[("lsn", LSN), ("xid", Given::One(Scalar::Xid)), ("data", Given::One(Scalar::Text))];
const BYTES: &[(&str, Given)] =
    &[("lsn", LSN), ("xid", Given::One(Scalar::Xid)), ("data", Given::One(Scalar::Bytea))];

const fn decoding(name: &'static str, columns: &'static [(&'static str, Given)]) -> CatalogRecord {
    CatalogRecord { name, arguments: DECODED, columns, is_set: true }
}

const RECORDS: [CatalogRecord; 33] = [
    CatalogRecord {
        name: "pg_get_sequence_data",
        arguments: &[Given::One(Scalar::Regclass)],
        columns: &[("last_value", Given::One(Scalar::Int8)), ("is_called", FLAG)],
        is_set: false,
    },
    CatalogRecord {
        name: "pg_input_error_info",
        arguments: &[TEXT, TEXT],
        columns: &[("message", TEXT), ("detail", TEXT), ("hint", TEXT), ("sql_error_code", TEXT)],
        is_set: false,
    },
    CatalogRecord {
        name: PUBLISHED_18,
        arguments: &[Given::Array(Scalar::Text)],
        columns: &[
            ("pubid", Given::One(Scalar::Oid)),
            ("relid", Given::One(Scalar::Oid)),
            ("attrs", Given::Vector("int2vector")),
            ("qual", TEXT),
        ],
        is_set: true,
    },
    decoding("pg_logical_slot_get_changes", TEXTS),
    decoding("pg_logical_slot_peek_changes", TEXTS),
    decoding("pg_logical_slot_get_binary_changes", BYTES),
    decoding("pg_logical_slot_peek_binary_changes", BYTES),
    CatalogRecord {
        name: "pg_create_logical_replication_slot",
        arguments: &[SLOT, SLOT, FLAG, FLAG],
        columns: &[("slot_name", SLOT), ("lsn", LSN)],
        is_set: false,
    },
    CatalogRecord {
        name: "pg_replication_slot_advance",
        arguments: &[SLOT, LSN],
        columns: &[("slot_name", SLOT), ("end_lsn", LSN)],
        is_set: false,
    },
    CatalogRecord {
        name: "pg_get_publication_tables",
        arguments: &[Given::One(Scalar::Text)],
        columns: &[
            ("relid", Given::One(Scalar::Oid)),
            ("attrs", Given::Vector("int2vector")),
            ("qual", Given::One(Scalar::Text)),
        ],
        is_set: true,
    },
    CatalogRecord { name: "pg_ls_waldir", arguments: &[], columns: FILES, is_set: true },
    CatalogRecord { name: "pg_ls_archive_statusdir", arguments: &[], columns: FILES, is_set: true },
    CatalogRecord {
        name: "pg_stat_get_progress_info",
        arguments: &[Given::One(Scalar::Text)],
        columns: &[
            ("pid", Given::One(Scalar::Int4)),
            ("datid", Given::One(Scalar::Oid)),
            ("relid", Given::One(Scalar::Oid)),
            ("param1", Given::One(Scalar::Int8)),
            ("param2", Given::One(Scalar::Int8)),
            ("param3", Given::One(Scalar::Int8)),
            ("param4", Given::One(Scalar::Int8)),
            ("param5", Given::One(Scalar::Int8)),
            ("param6", Given::One(Scalar::Int8)),
            ("param7", Given::One(Scalar::Int8)),
            ("param8", Given::One(Scalar::Int8)),
            ("param9", Given::One(Scalar::Int8)),
            ("param10", Given::One(Scalar::Int8)),
            ("param11", Given::One(Scalar::Int8)),
            ("param12", Given::One(Scalar::Int8)),
            ("param13", Given::One(Scalar::Int8)),
            ("param14", Given::One(Scalar::Int8)),
            ("param15", Given::One(Scalar::Int8)),
            ("param16", Given::One(Scalar::Int8)),
            ("param17", Given::One(Scalar::Int8)),
            ("param18", Given::One(Scalar::Int8)),
            ("param19", Given::One(Scalar::Int8)),
            ("param20", Given::One(Scalar::Int8)),
        ],
        is_set: true,
    },
    CatalogRecord {
        name: "pg_last_committed_xact",
        arguments: &[],
        columns: COMMIT,
        is_set: false,
    },
    CatalogRecord {
        name: "pg_xact_commit_timestamp_origin",
        arguments: &[Given::One(Scalar::Xid)],
        columns: COMMIT.split_at(1).1,
        is_set: false,
    },
    CatalogRecord {
        name: "pg_get_catalog_foreign_keys",
        arguments: &[],
        columns: &[
            ("fktable", Given::One(Scalar::Regclass)),
            ("fkcols", Given::Array(Scalar::Text)),
            ("pktable", Given::One(Scalar::Regclass)),
            ("pkcols", Given::Array(Scalar::Text)),
            ("is_array", Given::One(Scalar::Bool)),
            ("is_opt", Given::One(Scalar::Bool)),
        ],
        is_set: true,
    },
    CatalogRecord {
        name: "pg_identify_object_as_address",
        arguments: OBJECT,
        columns: &[
            ("type", Given::One(Scalar::Text)),
            ("object_names", Given::Array(Scalar::Text)),
            ("object_args", Given::Array(Scalar::Text)),
        ],
        is_set: false,
    },
    CatalogRecord {
        name: "pg_sequence_parameters",
        arguments: &[Given::One(Scalar::Oid)],
        columns: &[
            ("start_value", Given::One(Scalar::Int8)),
            ("minimum_value", Given::One(Scalar::Int8)),
            ("maximum_value", Given::One(Scalar::Int8)),
            ("increment", Given::One(Scalar::Int8)),
            ("cycle_option", Given::One(Scalar::Bool)),
            ("cache_size", Given::One(Scalar::Int8)),
            ("data_type", Given::One(Scalar::Oid)),
        ],
        is_set: false,
    },
    CatalogRecord {
        name: "pg_identify_object",
        arguments: OBJECT,
        columns: &[
            ("type", Given::One(Scalar::Text)),
            ("schema", Given::One(Scalar::Text)),
            ("name", Given::One(Scalar::Text)),
            ("identity", Given::One(Scalar::Text)),
        ],
        is_set: false,
    },
    CatalogRecord {
        name: "pg_get_object_address",
        arguments: NAMES,
        columns: &[
            ("classid", Given::One(Scalar::Oid)),
            ("objid", Given::One(Scalar::Oid)),
            ("objsubid", Given::One(Scalar::Int4)),
        ],
        is_set: false,
    },
    CatalogRecord {
        name: "pg_event_trigger_ddl_commands",
        arguments: &[],
        columns: &[
            ("classid", Given::One(Scalar::Oid)),
            ("objid", Given::One(Scalar::Oid)),
            ("objsubid", Given::One(Scalar::Int4)),
            ("command_tag", Given::One(Scalar::Text)),
            ("object_type", Given::One(Scalar::Text)),
            ("schema_name", Given::One(Scalar::Text)),
            ("object_identity", Given::One(Scalar::Text)),
            ("in_extension", Given::One(Scalar::Bool)),
            ("command", Given::One(Scalar::Text)),
        ],
        is_set: true,
    },
    CatalogRecord {
        name: "pg_event_trigger_dropped_objects",
        arguments: &[],
        columns: &[
            ("classid", Given::One(Scalar::Oid)),
            ("objid", Given::One(Scalar::Oid)),
            ("objsubid", Given::One(Scalar::Int4)),
            ("original", Given::One(Scalar::Bool)),
            ("normal", Given::One(Scalar::Bool)),
            ("is_temporary", Given::One(Scalar::Bool)),
            ("object_type", Given::One(Scalar::Text)),
            ("schema_name", Given::One(Scalar::Text)),
            ("object_name", Given::One(Scalar::Text)),
            ("object_identity", Given::One(Scalar::Text)),
            ("address_names", Given::Array(Scalar::Text)),
            ("address_args", Given::Array(Scalar::Text)),
        ],
        is_set: true,
    },
    CatalogRecord {
        name: "pg_get_keywords",
        arguments: &[],
        columns: &[
            ("word", Given::One(Scalar::Text)),
            ("catcode", Given::One(Scalar::Char)),
            ("barelabel", Given::One(Scalar::Bool)),
            ("catdesc", Given::One(Scalar::Text)),
            ("baredesc", Given::One(Scalar::Text)),
        ],
        is_set: false,
    },
    CatalogRecord {
        name: "pg_partition_tree",
        arguments: &[Given::One(Scalar::Regclass)],
        columns: &[
            ("relid", Given::One(Scalar::Regclass)),
            ("parentrelid", Given::One(Scalar::Regclass)),
            ("isleaf", Given::One(Scalar::Bool)),
            ("level", Given::One(Scalar::Int4)),
        ],
        is_set: true,
    },
    CatalogRecord {
        name: "pg_show_all_settings",
        arguments: &[],
        columns: &[
            ("name", Given::One(Scalar::Text)),
            ("setting", Given::One(Scalar::Text)),
            ("unit", Given::One(Scalar::Text)),
            ("category", Given::One(Scalar::Text)),
            ("short_desc", Given::One(Scalar::Text)),
            ("extra_desc", Given::One(Scalar::Text)),
            ("context", Given::One(Scalar::Text)),
            ("vartype", Given::One(Scalar::Text)),
            ("source", Given::One(Scalar::Text)),
            ("min_val", Given::One(Scalar::Text)),
            ("max_val", Given::One(Scalar::Text)),
            ("enumvals", Given::Array(Scalar::Text)),
            ("boot_val", Given::One(Scalar::Text)),
            ("reset_val", Given::One(Scalar::Text)),
            ("sourcefile", Given::One(Scalar::Text)),
            ("sourceline", Given::One(Scalar::Int4)),
            ("pending_restart", Given::One(Scalar::Bool)),
        ],
        is_set: true,
    },
    CatalogRecord {
        name: "pg_available_extensions",
        arguments: &[],
        columns: &[
            ("name", Given::One(Scalar::Name)),
            ("default_version", Given::One(Scalar::Text)),
            ("comment", Given::One(Scalar::Text)),
        ],
        is_set: true,
    },
    CatalogRecord {
        name: "pg_available_extension_versions",
        arguments: &[],
        columns: &[
            ("name", Given::One(Scalar::Name)),
            ("version", Given::One(Scalar::Text)),
            ("superuser", Given::One(Scalar::Bool)),
            ("trusted", Given::One(Scalar::Bool)),
            ("relocatable", Given::One(Scalar::Bool)),
            ("schema", Given::One(Scalar::Name)),
            ("requires", Given::Array(Scalar::Name)),
            ("comment", Given::One(Scalar::Text)),
        ],
        is_set: true,
    },
    CatalogRecord {
        name: "pg_cursor",
        arguments: &[],
        columns: &[
            ("name", Given::One(Scalar::Text)),
            ("statement", Given::One(Scalar::Text)),
            ("is_holdable", Given::One(Scalar::Bool)),
            ("is_binary", Given::One(Scalar::Bool)),
            ("is_scrollable", Given::One(Scalar::Bool)),
            ("creation_time", Given::One(Scalar::Timestamptz)),
        ],
        is_set: true,
    },
    CatalogRecord {
        name: "pg_lock_status",
        arguments: &[],
        columns: &[
            ("locktype", Given::One(Scalar::Text)),
            ("database", Given::One(Scalar::Oid)),
            ("relation", Given::One(Scalar::Oid)),
            ("page", Given::One(Scalar::Int4)),
            ("tuple", Given::One(Scalar::Int2)),
            ("virtualxid", Given::One(Scalar::Text)),
            ("transactionid", Given::One(Scalar::Xid)),
            ("classid", Given::One(Scalar::Oid)),
            ("objid", Given::One(Scalar::Oid)),
            ("objsubid", Given::One(Scalar::Int2)),
            ("virtualtransaction", Given::One(Scalar::Text)),
            ("pid", Given::One(Scalar::Int4)),
            ("mode", Given::One(Scalar::Text)),
            ("granted", Given::One(Scalar::Bool)),
            ("fastpath", Given::One(Scalar::Bool)),
            ("waitstart", Given::One(Scalar::Timestamptz)),
        ],
        is_set: true,
    },
    CatalogRecord {
        name: "pg_prepared_statement",
        arguments: &[],
        columns: &[
            ("name", Given::One(Scalar::Text)),
            ("statement", Given::One(Scalar::Text)),
            ("prepare_time", Given::One(Scalar::Timestamptz)),
            ("parameter_types", Given::Array(Scalar::Regtype)),
            ("from_sql", Given::One(Scalar::Bool)),
            ("generic_plans", Given::One(Scalar::Int8)),
            ("custom_plans", Given::One(Scalar::Int8)),
        ],
        is_set: true,
    },
    CatalogRecord {
        name: "pg_timezone_abbrevs",
        arguments: &[],
        columns: &[
            ("abbrev", Given::One(Scalar::Text)),
            ("utc_offset", Given::One(Scalar::Interval)),
            ("is_dst", Given::One(Scalar::Bool)),
        ],
        is_set: true,
    },
    CatalogRecord {
        name: "pg_timezone_names",
        arguments: &[],
        columns: &[
            ("name", Given::One(Scalar::Text)),
            ("abbrev", Given::One(Scalar::Text)),
            ("utc_offset", Given::One(Scalar::Interval)),
            ("is_dst", Given::One(Scalar::Bool)),
        ],
        is_set: true,
    },
    CatalogRecord {
        name: "partita.verify_index",
        arguments: &[Given::One(Scalar::Regclass)],
        columns: &[
            ("problem", Given::One(Scalar::Text)),
            ("entry", Given::One(Scalar::Text)),
            ("row_key", Given::One(Scalar::Text)),
        ],
        is_set: true,
    },
];

/// The Arrow types of their rows.
const ROWS: [ArrowTypeFn; RECORDS.len()] = [
    rows_of::<0>,
    rows_of::<1>,
    rows_of::<2>,
    rows_of::<3>,
    rows_of::<4>,
    rows_of::<5>,
    rows_of::<6>,
    rows_of::<7>,
    rows_of::<8>,
    rows_of::<9>,
    rows_of::<10>,
    rows_of::<11>,
    rows_of::<12>,
    rows_of::<13>,
    rows_of::<14>,
    rows_of::<15>,
    rows_of::<16>,
    rows_of::<17>,
    rows_of::<18>,
    rows_of::<19>,
    rows_of::<20>,
    rows_of::<21>,
    rows_of::<22>,
    rows_of::<23>,
    rows_of::<24>,
    rows_of::<25>,
    rows_of::<26>,
    rows_of::<27>,
    rows_of::<28>,
    rows_of::<29>,
    rows_of::<30>,
    rows_of::<31>,
    rows_of::<32>,
];

fn rows_of<const AT: usize>(_: &[DataType]) -> DataType {
    list_of(&fields_of(&arrow_types(RECORDS[AT].columns)))
}

pub(crate) fn named(name: &str) -> Option<&'static CatalogRecord> {
    static ALL: [CatalogRecord; RECORDS.len()] = RECORDS;
    ALL.iter().find(|record| record.name == name)
}

fn arrow_types(columns: &[(&str, Given)]) -> Vec<DataType> {
    columns.iter().map(|(_, ty)| ty.ty().arrow()).collect()
}

pub(crate) fn definitions() -> Vec<Definition> {
    let all = RECORDS.iter().zip(ROWS);
    all.map(|(record, rows)| {
        let definition = columns_typed(&defined_key(record.name), ask, rows).nullable().hidden();
        if record.name.contains("_slot") { definition.volatile() } else { definition.stable() }
    })
    .collect()
}

/// Whether the function is one of these.
pub(crate) fn is_record(name: &str) -> bool {
    named(name).is_some()
}

/// Asks the catalog for the rows of each call, one after the other in an array; a NULL among the
/// arguments has a row of NULLs.
fn ask(call: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let name = call.name.trim_start_matches("records_of_");
    let record = named(name).ok_or_else(|| internal("a record of the catalog has columns"))?;
    let is_constant = args.args.iter().all(|argument| matches!(argument, ColumnarValue::Scalar(_)));
    let count = if is_constant { 1 } else { args.number_rows };
    let given = args
        .args
        .iter()
        .map(|argument| argument.to_array(count))
        .collect::<DataFusionResult<Vec<ArrayRef>>>()?;
    let catalog =
        catalog_of(call.config).ok_or_else(|| internal("the catalog is asked where it is"))?;
    let mut values: Vec<Vec<Datum>> = vec![Vec::new(); record.columns.len()];
    let mut lengths = Vec::with_capacity(count);
    for row in 0..count {
        let arguments = given
            .iter()
            .zip(record.arguments)
            .map(|(array, ty)| cell(array, row, ty.ty()).map_err(raise_row));
        let arguments = arguments.collect::<DataFusionResult<Vec<Datum>>>()?;
        let answer = match !record.decodes() && arguments.iter().any(Datum::is_null) {
            true => Datum::Null,
            false => catalog.call(name, &arguments).map_err(|report| raise(from_report(report)))?,
        };
        let before = values[0].len();
        match &answer {
            Datum::Array(found) => found
                .iter()
                .enumerate()
                .for_each(|(at, value)| values[at % record.columns.len()].push(value.clone())),
            _ if record.is_set => {}
            _ => values.iter_mut().for_each(|column| column.push(Datum::Null)),
        }
        lengths.push(values[0].len() - before);
    }
    let arrays = record
        .columns
        .iter()
        .zip(&values)
        .map(|((_, ty), column)| array_from(ty.ty(), column).map_err(raise_row));
    let arrays = arrays.collect::<DataFusionResult<Vec<ArrayRef>>>()?;
    answer(lists(fields_of(&arrow_types(record.columns)), arrays, lengths, None)?, is_constant)
}
