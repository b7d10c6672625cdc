//! Finds what each of a tenant's tables, and each of their columns, was at a past moment.
//!
//! In a cluster's own backups an oid identifies a table, whatever its name was. In those of another
//! cluster an equal oid may mean the same table, because a restore keeps oids, or be a coincidence.
//! **Where names and ids allow two readings, the rewind is refused.**

use std::sync::Arc;

use catalog::backup::tenancy::{Member, Tenancy};
use catalog::backup::text_form::TextForm;
use catalog::objects::{Column, Generated, Table};
use catalog::state::CatalogState;
use types::text::quoting::quote_ident;

use crate::error::{BackupError, Result};

/// The name of a table, with its schema.
pub(super) fn qualified(member: &Member) -> String {
    format!("{}.{}", quote_ident(&member.schema), quote_ident(&member.name))
}

/// For each member, what it was in the state `past`, or `None` if it is younger. `is_own` says that
/// the backup is of the running cluster.
pub(super) fn earlier_tables(
    past: &CatalogState,
    tenancy: &Tenancy,
    is_own: bool,
) -> Result<Vec<Option<Arc<Table>>>> {
    let Tenancy { members, database, .. } = tenancy;
    // The database may have been renamed too.
    let of_table = |member: &Member| Some(past.schema(past.table(member.oid)?.schema)?.database);
    let known = members.iter().filter(|_| is_own).find_map(of_table);
    let Some(database) = known.or_else(|| past.database_named(database).map(|it| it.oid)) else {
        return Err(BackupError::Tenant(format!(
            "the backup has no database \"{database}\" at that moment"
        )));
    };
    let past = past.of_database(database);
    let by_name = |member: &Member| past.table_named(&member.schema, &member.name);
    let is_related = known.is_some()
        || members.iter().any(|member| by_name(member).is_some_and(|old| old.oid == member.oid));
    let is_member = |old: &Table| members.iter().any(|member| member.oid == old.oid);
    let find = |member: &Member| match (past.table(member.oid), by_name(member)) {
        (Some(same), _) if is_own => Ok(Some(same)),
        (Some(same), Some(named)) if same.oid == named.oid => Ok(Some(same)),
        (Some(other), _) => Err(ambiguous(member, &other)),
        (None, Some(named)) if is_own && is_member(&named) => Err(BackupError::Tenant(format!(
            "table {} has taken the name of another of the tenant's tables since that moment. \
             {REMEDY}",
            qualified(member)
        ))),
        (None, Some(named)) => Ok(Some(named)),
        (None, None) if is_related => Ok(None),
        (None, None) => Err(BackupError::Tenant(format!(
            "the backup has no table {} at that moment",
            qualified(member)
        ))),
    };
    members.iter().map(find).collect()
}

const REMEDY: &str = "Nothing was changed; --to-file exports the rows as they were";

fn ambiguous(member: &Member, other: &Table) -> BackupError {
    BackupError::Tenant(format!(
        "the backup is of another cluster, and in it the oid of table {} belongs to {}, so it is \
         unclear which rows are meant. {REMEDY}",
        qualified(member),
        quote_ident(&other.name)
    ))
}

/// The error for a column that keeps a table from being rewound.
pub(super) fn changed(member: &Member, column: &str, how: &str) -> BackupError {
    BackupError::Tenant(format!(
        "table {} has changed since that moment: column \"{column}\" {how}. {REMEDY}",
        qualified(member)
    ))
}

/// The columns of a past table whose values the member takes, under the same names. Refuses a table
/// whose columns have changed, unless defaults cover the difference.
pub(super) fn written_columns<'a>(table: &'a Table, member: &Member) -> Result<Vec<&'a Column>> {
    if table.is_declaratively_partitioned() {
        return Err(BackupError::Tenant(format!(
            "table {} was declaratively partitioned at that moment, so its rows were in other \
             tables. Nothing was changed",
            qualified(member)
        )));
    }
    let mut written = Vec::new();
    for old in table.visible_columns() {
        let Some(new) = member.columns.iter().find(|new| new.name == old.name) else {
            let is_renamed =
                table.oid == member.oid && member.columns.iter().any(|it| it.attnum == old.attnum);
            if old.generated == Some(Generated::Stored) && !is_renamed {
                continue;
            }
            return Err(changed(member, &old.name, "is gone"));
        };
        // Within one table, a column keeps its number and no other column ever gets it.
        if table.oid == member.oid && new.attnum != old.attnum {
            return Err(changed(member, &old.name, "has passed its name to another column"));
        }
        if new.type_name != old.ty.without_typmod().display_name() {
            return Err(changed(member, &old.name, "has another type"));
        }
        if new.text_form.as_ref().is_some_and(|form| form.misreads(&TextForm::of(old.ty))) {
            return Err(changed(member, &old.name, "would read its past values as others"));
        }
        written.push(old);
    }
    let mut required = member.columns.iter().filter(|new| !new.is_optional);
    match required.find(|new| written.iter().all(|old| old.name != new.name)) {
        Some(new) => Err(changed(member, &new.name, "is new, and has no default")),
        None => Ok(written),
    }
}
