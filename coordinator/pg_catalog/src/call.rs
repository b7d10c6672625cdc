//! Catalog information functions, dispatched by name. The table of names, argument types and
//! results is in `functions::library::system::catalog_information`.
//!
//! An object that does not exist answers NULL unless PostgreSQL makes it an error. Kinds of objects
//! that do not exist here answer NULL to whatever is asked of them.

mod definitions;
mod descriptions;
mod event_triggers;
mod identities;

mod inputs;
mod monitoring;
mod partitions;
mod privileges;
mod sequences;
mod server;
mod size;
mod slots;
mod transactions;
mod updatability;
mod views;

use catalog::objects::storage_hints::ReplicaIdentity;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use schema::built_in::objects::{self, ListedIndex};
use schema::built_in::pg_type;
use schema::privileges::row_security;

use crate::context::SystemContext;
use crate::{definition_text, partition_constraint, roles, rows};

/// Answers a function.
pub(super) fn call(system: &SystemContext, name: &str, args: &[Datum]) -> Result<Datum, Report> {
    if let Some(answer) = transactions::call(system, name, args)
        .or_else(|| views::call(system, name, args))
        .or_else(|| slots::call(system, name, &Arguments(args)))
    {
        return answer;
    }
    let args = Arguments(args);
    if name == "pg_has_role" || (name.starts_with("has_") && name.ends_with("_privilege")) {
        return privileges::has_privilege(system, name, &args);
    }
    if let Some(answer) = other_object(system, name, &args) {
        return answer;
    }
    match name {
        functions::CURSOR_ROW_KEY | functions::CURSOR_ROW_TABLE => cursor_row(system, name, &args),
        "partita.verify_index" => crate::hot_spots::verify_index(system, Oid(args.oid(0)?)),
        "acldefault" => privileges::defaults(system, args.text(0)?, Oid(args.oid(1)?)),
        "makeaclitem" => privileges::item(system, &args),
        "aclexplode" => privileges::explode(system, args.value(0)),
        "pg_get_userbyid" => Ok(Datum::Text(user(system, args.oid(0)?))),
        "format_type" => Ok(text(format_type(system, Oid(args.oid(0)?)))),
        "oidvectortypes" => Ok(type_names(system, args.value(0))),
        "pg_get_expr" => definitions::stored_expression(system, &args),
        "nextval" | "currval" | "setval" | "lastval" | "pg_sequence_last_value" => {
            sequences::call(system, name, &args)
        }
        "pg_get_indexdef" => definitions::index_definition(system, &args),
        "obj_description" => object_comment(system, &args),
        "col_description" => Ok(comment(system, args.oid(0)?, args.int4(1)?)),
        "pg_get_viewdef" => definitions::view_definition(system, &args),
        _ if name.contains("pg_partition_") => {
            Ok(partitions::call(system, name, Oid(args.oid(0)?)))
        }
        "pg_get_constraintdef" => definitions::constraint_definition(system, &args),
        "pg_get_triggerdef" => definitions::trigger_definition(system, &args),
        "pg_get_ruledef" => definitions::rule_definition(system, &args),
        "pg_get_serial_sequence" => sequences::serial_sequence(system, &args),
        _ if name.starts_with("pg_get_function") => {
            Ok(text(definitions::about_function(system, name, Oid(args.oid(0)?))))
        }
        "pg_describe_object" => Ok(text(descriptions::describe(
            system,
            Oid(args.oid(0)?),
            Oid(args.oid(1)?),
            args.int4(2)?,
        ))),
        "pg_sequence_parameters" => sequences::sequence_parameters(system, Oid(args.oid(0)?)),
        _ if name.starts_with("pg_ts_") => {
            Ok(rows::pg_catalog::extensions::is_visible(system, Oid(args.oid(0)?))
                .map_or(Datum::Null, Datum::Bool))
        }
        _ if name.ends_with("_is_visible") => {
            Ok(rows::pg_catalog::types::is_known(name, args.oid(0)?)
                .map_or(Datum::Null, Datum::Bool))
        }
        "current_setting" | "set_config" | "pg_postmaster_start_time" | "pg_conf_load_time" => {
            server::call(system, name, &args)
        }
        "pg_notify" | "set_of_pg_listening_channels" | "pg_notification_queue_usage" => {
            server::notification_call(system, name, &args)
        }
        "shobj_description" => Ok(server::shared_comment(system, Oid(args.oid(0)?), args.text(1)?)),
        _ if is_about_absent_objects(name) => Ok(Datum::Null),
        _ => relation_property(system, name, &args),
    }
}

/// The key or the table of a cursor's current row, for WHERE CURRENT OF.
fn cursor_row(system: &SystemContext, name: &str, args: &Arguments<'_>) -> Result<Datum, Report> {
    let wants_key = name == functions::CURSOR_ROW_KEY;
    let relation = Oid(args.oid(1)?);
    let name = objects::by_oid(&system.catalog, relation).map(|(name, _)| name).unwrap_or_default();
    let (key, table) = system.cursors.row_key(&system.catalog, args.text(0)?, relation, &name)?;
    Ok(if wants_key { Datum::Bytea(key.into()) } else { Datum::Oid(table.0) })
}

fn format_type(system: &SystemContext, oid: Oid) -> Option<String> {
    system.user_type_name(oid).or_else(|| pg_type::sql_name(oid))
}

fn type_names(system: &SystemContext, types: &Datum) -> Datum {
    let Datum::Array(types) = types else { return types.clone() };
    let name = |ty: &Datum| {
        if let Datum::Oid(oid) = ty { type_name(system, Oid(*oid)) } else { String::new() }
    };
    Datum::Text(types.iter().map(name).collect::<Vec<_>>().join(", "))
}

/// Objects of any kind, partitions, statistics, keywords, and the statement itself; `None` for
/// other functions.
fn other_object(
    system: &SystemContext,
    name: &str,
    args: &Arguments<'_>,
) -> Option<Result<Datum, Report>> {
    let about_statistics = |shown: fn(&SystemContext, u32) -> Option<String>| {
        args.oid(0).map(|oid| text(shown(system, oid)))
    };
    let table = || args.oid(0).map(|oid| system.catalog.table(Oid(oid)));
    Some(match name {
        "pg_get_statisticsobjdef" => about_statistics(rows::pg_catalog::statistics::definition),
        "pg_get_statisticsobjdef_columns" => {
            about_statistics(rows::pg_catalog::statistics::columns)
        }
        "pg_get_partkeydef" => {
            table().map(|it| text(it.and_then(|it| definition_text::partition_key(system, &it))))
        }
        "pg_get_partition_constraintdef" => table().and_then(|it| {
            it.map_or(Ok(None), |it| partition_constraint::definition(system, &it)).map(text)
        }),
        "pg_identify_object_as_address" => identities::identify_as_address(system, args),
        "pg_identify_object" => identities::identify(system, args),
        "pg_get_object_address" => identities::address(system, args),
        "inet_client_addr" | "inet_client_port" | "inet_server_addr" | "inet_server_port" => {
            Ok(server::address(system, name).unwrap_or(Datum::Null))
        }
        "pg_show_all_settings" => Ok(Datum::Array(
            rows::pg_catalog::activity::settings(system).into_iter().flatten().collect(),
        )),
        "pg_operator_is_visible" => {
            let oid = Oid(args.oid(0).ok()?);
            let operator = system.catalog.operators().find(|operator| operator.oid == oid)?;
            Ok(Datum::Bool(system.is_in_search_path(operator.schema)))
        }
        "pg_get_keywords" => Ok(server::keywords()),
        "pg_get_catalog_foreign_keys" => Ok(server::catalog_foreign_keys(system)),
        "pg_settings_get_flags" => args.text(0).map(|name| server::setting_flags(system, name)),
        "set_of_pg_tablespace_databases" => {
            args.oid(0).map(|tablespace| server::databases_in(system, tablespace))
        }
        "pg_xact_commit_timestamp"
        | "pg_xact_commit_timestamp_origin"
        | "pg_last_committed_xact" => Err(Report::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "could not get commit timestamp data",
        )
        .with_hint("Make sure the configuration parameter \"track_commit_timestamp\" is set.")),
        functions::tid::MATCHED => system.matched_tids.record(args.0),
        "current_query" => Ok(text(system.query())),
        // Statistics are read when they are asked for.
        "pg_stat_clear_snapshot" => Ok(Datum::Null),
        _ if name.starts_with("pg_event_trigger_") => event_triggers::call(system, name),
        _ => return monitoring::call(system, name, args),
    })
}

/// How large a relation is, where it lies, and what may be done with it.
fn relation_property(
    system: &SystemContext,
    name: &str,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    match name {
        "pg_relation_size"
        | "pg_table_size"
        | "pg_indexes_size"
        | "pg_total_relation_size"
        | "pg_database_size"
        | "pg_tablespace_size" => size::size(system, name, args),
        "pg_relation_filenode" => filenode(system, Oid(args.oid(0)?)),
        "pg_relation_is_publishable" => {
            let may = |oid| {
                system.catalog.table(oid).is_some_and(|it| system.catalog.is_publishable(&it))
            };
            Ok(exists(system, args)?.map_or(Datum::Null, |oid| Datum::Bool(may(oid))))
        }
        "pg_get_replica_identity_index" => Ok(identity_index(system, Oid(args.oid(0)?))),
        "pg_get_sequence_data" => sequences::data(system, Oid(args.oid(0)?)),

        "pg_input_is_valid" | "pg_input_error_info" => {
            inputs::call(system, name, args.text(0)?, args.text(1)?)
        }
        "pg_get_publication_tables_18" => {
            rows::pg_catalog::publications::tables_of_each(system, args.value(0))
        }

        "pg_get_publication_tables" => {
            rows::pg_catalog::publications::tables_of(system, args.text(0)?)
        }
        "pg_relation_is_updatable" => updatability::of_relation(system, args),
        "pg_column_is_updatable" => updatability::of_column(system, args),
        "_pg_index_position" => index_position(system, args),
        "pg_tablespace_location" => Ok(Datum::Text(String::new())),
        "pg_index_column_has_property" => index_column_property(system, args),
        "pg_index_has_property" => index_property(system, args),
        "pg_indexam_has_property" => Ok(access_method_property(args.oid(0)?, args.text(1)?)),
        "row_security_active" => {
            let user = system.settings.role;
            let is_active = |table| {
                row_security(&system.catalog, user, table, None, true)
                    .is_ok_and(|found| found.is_some())
            };
            Ok(exists(system, args)?.map_or(Datum::Null, |table| Datum::Bool(is_active(table))))
        }
        _ => Err(Report::unsupported(format!("function {name}()"))),
    }
}

/// Functions of objects that do not exist here: there is nothing that they could be called for.
fn is_about_absent_objects(name: &str) -> bool {
    matches!(name, "pg_get_partkeydef" | "pg_relation_filepath")
}

/// The arguments of one call; a value of another kind than the function's signature promises is a
/// bug of ours.
struct Arguments<'a>(&'a [Datum]);

impl<'a> Arguments<'a> {
    fn value(&self, at: usize) -> &'a Datum {
        self.0.get(at).unwrap_or(&Datum::Null)
    }

    fn oid(&self, at: usize) -> Result<u32, Report> {
        match self.value(at) {
            Datum::Oid(oid) => Ok(*oid),
            other => Err(Report::internal(format!("argument {at} is no oid: {other:?}"))),
        }
    }

    fn int4(&self, at: usize) -> Result<i32, Report> {
        match self.value(at) {
            Datum::Int4(value) => Ok(*value),
            other => Err(Report::internal(format!("argument {at} is no integer: {other:?}"))),
        }
    }

    fn int8(&self, at: usize) -> Result<i64, Report> {
        match self.value(at) {
            Datum::Int8(value) => Ok(*value),
            other => Err(Report::internal(format!("argument {at} is no bigint: {other:?}"))),
        }
    }

    fn text(&self, at: usize) -> Result<&'a str, Report> {
        match self.value(at) {
            Datum::Text(value) => Ok(value),
            other => Err(Report::internal(format!("argument {at} is no text: {other:?}"))),
        }
    }

    fn is_true(&self, at: usize) -> bool {
        matches!(self.value(at), Datum::Bool(true))
    }

    fn len(&self) -> usize {
        self.0.len()
    }
}

fn text(value: Option<String>) -> Datum {
    value.map_or(Datum::Null, Datum::Text)
}

fn object_comment(system: &SystemContext, args: &Arguments<'_>) -> Result<Datum, Report> {
    let object = args.oid(0)?;
    let is_key = args.text(1).is_ok_and(|class| class == "pg_constraint")
        && objects::by_oid(&system.catalog, Oid(object)).is_some();
    let of_key = || comment(system, object, objects::KEY_CONSTRAINT.into());
    Ok(match comment(system, object, 0) {
        _ if is_key => of_key(),
        // A key and its index may share their oid, and without a catalog it means either.
        Datum::Null if args.len() == 1 => of_key(),
        found => found,
    })
}

fn user(system: &SystemContext, oid: u32) -> String {
    roles::role_name(&system.catalog, Oid(oid)).unwrap_or_else(|| format!("unknown (OID={oid})"))
}

fn index(system: &SystemContext, oid: u32) -> Option<ListedIndex<'_>> {
    let tables = system.catalog.tables_mentioning(Oid(oid));
    tables
        .flat_map(|table| objects::indexes_of(&system.catalog, table))
        .find(|index| index.oid == Oid(oid))
}

/// The relation that the first argument names; 42P01 for a name of nothing, `None` for an oid of
/// nothing.
fn exists(system: &SystemContext, args: &Arguments<'_>) -> Result<Option<Oid>, Report> {
    let Datum::Text(name) = args.value(0) else {
        let oid = Oid(args.oid(0)?);
        return Ok(objects::by_oid(&system.catalog, oid).map(|_| oid));
    };
    named_relation(system, name).map(Some)
}

fn named_relation(system: &SystemContext, name: &str) -> Result<Oid, Report> {
    let missing =
        || Report::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"));
    system.relation_by_name(name)?.ok_or_else(missing)
}

fn comment(system: &SystemContext, object: u32, column: i32) -> Datum {
    let found =
        i16::try_from(column).ok().and_then(|attnum| system.catalog.comment(Oid(object), attnum));
    text(found.map(|comment| comment.text.clone()))
}

fn type_name(system: &SystemContext, oid: Oid) -> String {
    let own = || SqlType::from_oid(oid).map(SqlType::plain_name).or_else(|| pg_type::sql_name(oid));
    system.user_type_name(oid).or_else(own).unwrap_or_else(|| "???".to_owned())
}

fn identity_index(system: &SystemContext, table: Oid) -> Datum {
    let index = system.catalog.table(table).and_then(|table| {
        let mut indexes = objects::indexes_of(&system.catalog, &table);
        match table.hints.replica_identity {
            ReplicaIdentity::Default => {
                indexes.find(|index| index.is_primary()).map(|index| index.oid)
            }
            ReplicaIdentity::Index(oid) => indexes.any(|index| index.oid == oid).then_some(oid),
            ReplicaIdentity::Nothing | ReplicaIdentity::Full => None,
        }
    });
    index.map_or(Datum::Null, |index| Datum::Oid(index.0))
}

fn filenode(system: &SystemContext, oid: Oid) -> Result<Datum, Report> {
    let storage = system
        .catalog
        .table(oid)
        .map(|t| t.storage)
        .or_else(|| system.catalog.index(oid).map(|i| i.storage));
    Ok(storage.map_or(Datum::Null, |storage| Datum::Oid(storage.0)))
}

/// Where a column of the table is in an index, counted from 1.
fn index_position(system: &SystemContext, args: &Arguments<'_>) -> Result<Datum, Report> {
    let index = index(system, args.oid(0)?);
    let keys = index.map(|index| rows::pg_catalog::relations::index_keys(&index).0);
    let Some(Datum::Array(keys)) = keys else { return Ok(Datum::Null) };
    let found = keys.iter().zip(1..).find(|(key, _)| *key == args.value(1));
    Ok(found.map_or(Datum::Null, |(_, position)| Datum::Int4(position)))
}

fn index_column_property(system: &SystemContext, args: &Arguments<'_>) -> Result<Datum, Report> {
    let Some(index) = index(system, args.oid(0)?) else { return Ok(Datum::Null) };
    let at = usize::try_from(args.int4(1)?).ok().and_then(|n| n.checked_sub(1));
    let indexed = at.and_then(|at| index.columns.get(at));
    let Some(column) = indexed else {
        let included = at.is_some_and(|at| at < index.columns.len() + index.include.len());
        let answer = args.text(2)?.eq_ignore_ascii_case("returnable");
        return Ok(if included { Datum::Bool(answer) } else { Datum::Null });
    };
    Ok(match args.text(2)?.to_ascii_lowercase().as_str() {
        "asc" => Datum::Bool(!column.descending),
        "desc" => Datum::Bool(column.descending),
        "nulls_first" => Datum::Bool(column.nulls_first),
        "nulls_last" => Datum::Bool(!column.nulls_first),
        "orderable" | "returnable" | "search_array" | "search_nulls" => Datum::Bool(true),
        "distance_orderable" => Datum::Bool(false),
        _ => Datum::Null,
    })
}

fn index_property(system: &SystemContext, args: &Arguments<'_>) -> Result<Datum, Report> {
    if index(system, args.oid(0)?).is_none() {
        return Ok(Datum::Null);
    }
    Ok(match args.text(1)?.to_ascii_lowercase().as_str() {
        "clusterable" | "index_scan" | "backward_scan" => Datum::Bool(true),
        "bitmap_scan" => Datum::Bool(false),
        _ => Datum::Null,
    })
}

fn access_method_property(oid: u32, property: &str) -> Datum {
    if oid != rows::pg_catalog::relations::BTREE.0 {
        return Datum::Null;
    }
    match property.to_ascii_lowercase().as_str() {
        "can_order" | "can_unique" | "can_multi_col" | "can_include" => Datum::Bool(true),
        "can_exclude" => Datum::Bool(false),
        _ => Datum::Null,
    }
}
