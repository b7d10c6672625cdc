//! What errors may reveal of rows: nothing that the current role could not read itself.

use catalog::objects::privileges::{ObjectClass, Privileges};
use catalog::objects::roles::BOOTSTRAP;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::privileges::{allowed, allowed_for_column, row_security};

use crate::prepared::Prepared;
use crate::session::SessionState;

/// The error of a statement without the values that are none of the role's business.
pub(crate) fn redact(session: &SessionState, prepared: &Prepared, error: Report) -> Report {
    let role = session.role();
    if role == BOOTSTRAP || error.detail.is_none() || error.table.is_none() {
        return error;
    }
    let state = session.state();
    if state.is_superuser(role) {
        return error;
    }
    let detail = visible_detail(&state, role, prepared, &error);
    Report { detail, ..error }
}

/// The part of an error's detail that the role may see.
fn visible_detail(
    state: &CatalogState,
    role: Oid,
    prepared: &Prepared,
    error: &Report,
) -> Option<String> {
    let detail = error.detail.clone()?;
    let schema = state.schema_named(error.schema.as_deref()?)?;
    let table = state.table(state.relation_named(&schema.name, error.table.as_deref()?)?)?;
    let reads = |relation: Oid, attnum: i16| {
        !allowed(state, role, ObjectClass::Table, relation, Privileges::SELECT).is_empty()
            || !allowed_for_column(state, role, relation, attnum, Privileges::SELECT).is_empty()
    };
    let is_open =
        |relation: Oid| matches!(row_security(state, role, relation, None, true), Ok(None));
    match error.sqlstate {
        SqlState::UNIQUE_VIOLATION | SqlState::EXCLUSION_VIOLATION => {
            let names =
                detail.strip_prefix("Key (").and_then(|rest| rest.split_once(")=("))?.0.to_owned();
            let is_read = |name: &str| {
                table
                    .columns
                    .iter()
                    .any(|column| column.name == name && reads(table.oid, column.attnum))
            };
            let reads_all =
                !allowed(state, role, ObjectClass::Table, table.oid, Privileges::SELECT).is_empty();
            match is_open(table.oid)
                && (names.split(", ").all(is_read)
                    || (reads_all && error.sqlstate == SqlState::EXCLUSION_VIOLATION))
            {
                true => Some(detail),
                false => (error.sqlstate == SqlState::EXCLUSION_VIOLATION)
                    .then(|| "Key conflicts with existing key.".to_owned()),
            }
        }
        SqlState::FOREIGN_KEY_VIOLATION => {
            let key =
                table.foreign_keys.iter().find(|key| Some(&key.name) == error.constraint.as_ref());
            let (of, columns) = match key {
                Some(key) if detail.contains(" is still referenced from ") => {
                    (key.referenced, &key.referenced_columns)
                }
                Some(key) => (table.oid, &key.columns),
                None => return Some(detail),
            };
            if is_open(of) && columns.iter().all(|attnum| reads(of, *attnum)) {
                return Some(detail);
            }
            let end = [" is still referenced from ", " is not present in "]
                .iter()
                .find_map(|words| detail.rfind(words))?;
            Some(format!("Key{}", &detail[end..]))
        }
        _ => {
            let Some(values) = detail
                .strip_prefix("Failing row contains (")
                .and_then(|rest| rest.strip_suffix(")."))
            else {
                return Some(detail);
            };
            if !is_open(table.oid) {
                return None;
            }
            let columns: Vec<_> = table.visible_columns().collect();
            if columns.iter().all(|column| reads(table.oid, column.attnum)) {
                return Some(detail);
            }
            // What the statement has given itself is no secret.
            let is_given = |attnum: i16| {
                let kinds =
                    [binder::accesses::AccessKind::Insert, binder::accesses::AccessKind::Update];
                let of_table = prepared
                    .bound
                    .accesses
                    .relations
                    .iter()
                    .filter(|access| access.relation == table.oid);
                of_table
                    .filter(|access| kinds.contains(&access.kind))
                    .any(|access| access.columns.contains(&attnum))
            };
            let values: Vec<&str> = values.split(", ").collect();
            if values.len() != columns.len() {
                return None;
            }
            let shown = columns
                .iter()
                .zip(values)
                .filter(|(column, _)| reads(table.oid, column.attnum) || is_given(column.attnum));
            let (names, values): (Vec<&str>, Vec<&str>) =
                shown.map(|(column, value)| (&*column.name, value)).unzip();
            (!names.is_empty()).then(|| {
                format!("Failing row contains ({}) = ({}).", names.join(", "), values.join(", "))
            })
        }
    }
}
