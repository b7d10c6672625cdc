//! Redaction of error details: they reveal no values that the current role could not read itself.

use catalog::objects::Table;
use catalog::objects::privileges::{ObjectClass, Privileges};
use catalog::objects::roles::BOOTSTRAP;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use schema::privileges::{allowed, allowed_for_column, row_security};

use crate::prepared::Prepared;
use crate::session::SessionState;

/// The error of a statement without the values that the role may not read.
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
    let reader = Reader { state, role };
    match error.sqlstate {
        SqlState::UNIQUE_VIOLATION | SqlState::EXCLUSION_VIOLATION => {
            reader.key_detail(&table, error, detail)
        }
        SqlState::FOREIGN_KEY_VIOLATION => reader.foreign_key_detail(&table, error, detail),
        _ => reader.failing_row_detail(&table, prepared, detail),
    }
}

/// The role that an error is shown to.
struct Reader<'a> {
    state: &'a CatalogState,
    role: Oid,
}

impl Reader<'_> {
    /// Whether the role may read a column.
    fn reads(&self, relation: Oid, attnum: i16) -> bool {
        let Self { state, role } = *self;
        !allowed(state, role, ObjectClass::Table, relation, Privileges::SELECT).is_empty()
            || !allowed_for_column(state, role, relation, attnum, Privileges::SELECT).is_empty()
    }

    /// Whether no row security applies to the role.
    fn is_open(&self, relation: Oid) -> bool {
        matches!(row_security(self.state, self.role, relation, None, true), Ok(None))
    }

    /// The visible detail of a unique or exclusion violation.
    fn key_detail(&self, table: &Table, error: &Report, detail: String) -> Option<String> {
        let names =
            detail.strip_prefix("Key (").and_then(|rest| rest.split_once(")=("))?.0.to_owned();
        let is_read = |name: &str| {
            table
                .columns
                .iter()
                .any(|column| column.name == name && self.reads(table.oid, column.attnum))
        };
        let reads_all =
            !allowed(self.state, self.role, ObjectClass::Table, table.oid, Privileges::SELECT)
                .is_empty();
        match self.is_open(table.oid)
            && (names.split(", ").all(is_read)
                || (reads_all && error.sqlstate == SqlState::EXCLUSION_VIOLATION))
        {
            true => Some(detail),
            false => (error.sqlstate == SqlState::EXCLUSION_VIOLATION)
                .then(|| "Key conflicts with existing key.".to_owned()),
        }
    }

    /// The visible detail of a foreign key violation.
    fn foreign_key_detail(&self, table: &Table, error: &Report, detail: String) -> Option<String> {
        let key =
            table.foreign_keys.iter().find(|key| Some(&key.name) == error.constraint.as_ref());
        let (of, columns) = match key {
            Some(key) if detail.contains(" is still referenced from ") => {
                (key.referenced, &key.referenced_columns)
            }
            Some(key) => (table.oid, &key.columns),
            None => return Some(detail),
        };
        if self.is_open(of) && columns.iter().all(|attnum| self.reads(of, *attnum)) {
            return Some(detail);
        }
        let end = [" is still referenced from ", " is not present in "]
            .iter()
            .find_map(|words| detail.rfind(words))?;
        Some(format!("Key{}", &detail[end..]))
    }

    /// The visible columns of a failing row. Any other detail is returned unchanged.
    fn failing_row_detail(
        &self,
        table: &Table,
        prepared: &Prepared,
        detail: String,
    ) -> Option<String> {
        let Some(values) =
            detail.strip_prefix("Failing row contains (").and_then(|rest| rest.strip_suffix(")."))
        else {
            return Some(detail);
        };
        if !self.is_open(table.oid) {
            return None;
        }
        let columns: Vec<_> = table.visible_columns().collect();
        if columns.iter().all(|column| self.reads(table.oid, column.attnum)) {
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
            .filter(|(column, _)| self.reads(table.oid, column.attnum) || is_given(column.attnum));
        let (names, values): (Vec<&str>, Vec<&str>) =
            shown.map(|(column, value)| (&*column.name, value)).unzip();
        (!names.is_empty()).then(|| {
            format!("Failing row contains ({}) = ({}).", names.join(", "), values.join(", "))
        })
    }
}
