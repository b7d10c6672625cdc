//! The relations of `pg_catalog`: [`source`] maps a name to the function that computes its rows,
//! and each file has one family of them.

pub(crate) mod activity;
mod attributes;
mod column_statistics;
mod comments;
pub(crate) mod constraints;
pub(crate) mod databases;
pub(crate) mod dependencies;
pub(crate) mod extensions;
pub(crate) mod functions;
pub(crate) mod locks;
pub(crate) mod policies;
mod progress;
pub(crate) mod publications;
pub(crate) mod relations;
pub(crate) mod roles;
pub(crate) mod routines;
pub(crate) mod rules;
pub(crate) mod sequences;
pub(crate) mod statistics;
pub(crate) mod subscriptions;
pub(crate) mod triggers;
pub(crate) mod types;
pub(crate) mod usage;
pub(crate) mod user_operators;

use crate::rows::RowSource;

/// The source of the rows of the relation with this name.
pub(crate) fn source(name: &str) -> RowSource {
    RowSource::Computed(match name {
        "pg_namespace" => relations::pg_namespace,
        "pg_class" => relations::pg_class,
        "pg_attribute" => attributes::pg_attribute,
        "pg_attrdef" => attributes::pg_attrdef,
        "pg_inherits" => relations::pg_inherits,
        "pg_partitioned_table" => relations::pg_partitioned_table,
        "pg_tables" => relations::pg_tables,
        "pg_matviews" => relations::pg_matviews,
        "pg_views" => relations::pg_views,
        "pg_indexes" => relations::pg_indexes,
        "pg_statistic_ext" => statistics::pg_statistic_ext,
        "pg_rewrite" => relations::pg_rewrite,
        "pg_rules" => rules::pg_rules,
        "pg_event_trigger" => rules::pg_event_trigger,
        "pg_statio_all_indexes" | "pg_statio_user_indexes" => relations::pg_statio_user_indexes,
        "pg_am" => relations::pg_am,
        "pg_index" => constraints::pg_index,
        "pg_constraint" => constraints::pg_constraint,
        "pg_depend" => dependencies::pg_depend,
        "pg_publication" => publications::pg_publication,
        "pg_publication_namespace" => publications::pg_publication_namespace,
        "pg_publication_rel" => publications::pg_publication_rel,
        "pg_publication_tables" => publications::pg_publication_tables,
        "pg_subscription" => subscriptions::pg_subscription,
        "pg_trigger" => triggers::pg_trigger,
        "pg_type" => types::pg_type,
        "pg_enum" => types::pg_enum,
        "pg_range" => types::pg_range,
        "pg_collation" => types::pg_collation,
        "pg_opfamily" => types::pg_opfamily,
        "pg_opclass" => types::pg_opclass,
        "pg_language" => types::pg_language,
        "pg_proc" => functions::pg_proc,
        "pg_aggregate" => functions::pg_aggregate,
        "pg_operator" => functions::pg_operator,
        "pg_cast" => functions::pg_cast,
        "pg_authid" => roles::pg_authid,
        "pg_roles" => roles::pg_roles,
        "pg_user" => roles::pg_user,
        "pg_shadow" => roles::pg_shadow,
        "pg_group" => roles::pg_group,
        "pg_policy" => policies::pg_policy,
        "pg_policies" => policies::pg_policies,
        "pg_auth_members" => roles::pg_auth_members,
        "pg_db_role_setting" => roles::pg_db_role_setting,
        "pg_default_acl" => roles::pg_default_acl,
        "pg_init_privs" => relations::pg_init_privs,
        "pg_database" => databases::pg_database,
        "pg_shdescription" => databases::pg_shdescription,
        "pg_tablespace" => roles::pg_tablespace,
        "pg_settings" => activity::pg_settings,
        "pg_cursors" => activity::pg_cursors,
        "pg_prepared_statements" => activity::pg_prepared_statements,
        "pg_stat_archiver" => activity::pg_stat_archiver,
        "pg_stat_bgwriter" => activity::pg_stat_bgwriter,
        "pg_stat_checkpointer" => activity::pg_stat_checkpointer,
        "pg_stat_wal" => activity::uncounted,

        "pg_description" => comments::pg_description,
        "pg_sequence" => sequences::pg_sequence,
        "pg_statio_all_tables" | "pg_statio_user_tables" => relations::pg_statio_user_tables,
        _ => return of_cluster(name),
    })
}

/// The relations whose rows are requested from other nodes.
fn of_cluster(name: &str) -> RowSource {
    RowSource::Asked(match name {
        "pg_stat_all_indexes" | "pg_stat_user_indexes" => usage::pg_stat_user_indexes,
        "pg_stats" => column_statistics::pg_stats,
        "pg_stat_statements" => usage::pg_stat_statements,
        "pg_stat_database" => databases::pg_stat_database,
        "pg_stat_progress_copy" => progress::pg_stat_progress_copy,
        "pg_stat_progress_create_index" => progress::pg_stat_progress_create_index,
        "pg_stat_activity" => activity::pg_stat_activity,
        "pg_stat_ssl" => activity::pg_stat_ssl,
        "pg_stat_gssapi" => activity::pg_stat_gssapi,
        "pg_replication_slots" => publications::pg_replication_slots,
        "pg_stat_replication" => publications::pg_stat_replication,
        "pg_subscription_rel" => subscriptions::pg_subscription_rel,
        "pg_stat_subscription" => subscriptions::pg_stat_subscription,
        "pg_locks" => locks::pg_locks,
        "pg_sequences" => sequences::pg_sequences,
        "pg_stat_all_tables" | "pg_stat_user_tables" => usage::pg_stat_user_tables,
        _ => return of_installation(name),
    })
}

fn of_installation(name: &str) -> RowSource {
    RowSource::Computed(match name {
        "pg_timezone_abbrevs" => activity::pg_timezone_abbrevs,
        "pg_timezone_names" => activity::pg_timezone_names,
        "pg_available_extensions" => extensions::pg_available_extensions,
        "pg_available_extension_versions" => extensions::pg_available_extension_versions,
        "pg_extension" => extensions::pg_extension,
        "pg_ts_config" => extensions::pg_ts_config,
        "pg_ts_config_map" => extensions::pg_ts_config_map,
        "pg_ts_dict" => extensions::pg_ts_dict,
        "pg_ts_parser" => extensions::pg_ts_parser,
        "pg_ts_template" => extensions::pg_ts_template,
        _ => return RowSource::Empty,
    })
}
