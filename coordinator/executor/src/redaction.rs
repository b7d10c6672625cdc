//! Redaction of error details: they reveal no values that the current role could not read itself.

use catalog::objects::Table;
use catalog::objects::privileges::{ObjectClass, Privileges};
use catalog::objects::roles::BOOTSTRAP;
use catalog::state::CatalogState;
use common::error::{Report, ShownKey, ShownValue, Violation};
use common::ids::Oid;
use common::sqlstate::SqlState;
use compiler::accesses::AccessKind;
use schema::privileges::{allowed, allowed_for_column, row_security};

use crate::prepared::Prepared;
use crate::session::SessionState;

/// Whether the statement itself gave the value of a column of a table, which is then no secret.
pub(crate) type IsAssigned<'a> = &'a dyn Fn(Oid, &ShownValue) -> bool;

/// The columns that a bound statement assigns.
pub(crate) fn assigned_by(prepared: &Prepared) -> impl Fn(Oid, &ShownValue) -> bool {
    |table, value| {
        prepared.bound.accesses.relations.iter().any(|access| {
            access.relation == table
                && matches!(access.kind, AccessKind::Insert | AccessKind::Update)
                && access.columns.contains(&value.attnum)
        })
    }
}

/// The error of a statement without the values that the role may not read. An error of a nested
/// statement passes through here at each level, until one has redacted it.
pub(crate) fn redact(session: &SessionState, error: Report, is_assigned: IsAssigned<'_>) -> Report {
    let is_of_view =
        error.sqlstate == SqlState::WITH_CHECK_OPTION_VIOLATION && error.violation().is_some();
    let error = without_secrets(session, error, is_assigned);
    // A view's error does not name the table beneath it.
    if is_of_view {
        error.with(|error| {
            error.schema = None;
            error.table = None;
        })
    } else {
        error
    }
}

fn without_secrets(session: &SessionState, error: Report, is_assigned: IsAssigned<'_>) -> Report {
    let role = session.role();
    if role == BOOTSTRAP || error.detail.is_none() || error.table.is_none() {
        return error;
    }
    let state = session.state();
    if state.is_superuser(role) {
        return error;
    }
    let hidden = |detail| {
        error.clone().with(|fields| {
            fields.detail = detail;
            fields.kind = None;
        })
    };
    let schema = error.schema.as_deref().and_then(|name| state.schema_named(name));
    let oid = schema.and_then(|schema| state.relation_named(&schema.name, error.table.as_deref()?));
    let Some(table) = oid.and_then(|oid| state.table(oid)) else { return hidden(None) };
    let reader = Reader { state: &state, role };
    match error.violation() {
        Some(violation) if reader.sees_all(&table, &error, violation) => error,
        Some(Violation::FailingRow(row)) if reader.is_open(table.oid) => {
            let is_shown = |value: &&ShownValue| {
                reader.reads(table.oid, value.attnum) || is_assigned(table.oid, value)
            };
            partial_row(hidden(None), &row.iter().filter(is_shown).collect::<Vec<_>>())
        }
        Some(violation) => hidden(violation.detail_without_values()),
        // The detail of such an error is a key, whoever wrote it.
        None if matches!(
            error.sqlstate,
            SqlState::UNIQUE_VIOLATION | SqlState::EXCLUSION_VIOLATION
        ) =>
        {
            hidden(None)
        }
        None => error,
    }
}

/// The error with only these columns of its failing row.
fn partial_row(error: Report, row: &[&ShownValue]) -> Report {
    if row.is_empty() {
        return error;
    }
    let (names, texts): (Vec<&str>, Vec<&str>) =
        row.iter().map(|value| (value.column.as_str(), value.text.as_str())).unzip();
    let detail = format!("Failing row contains ({}) = ({}).", names.join(", "), texts.join(", "));
    error.with_detail(detail)
}

/// The role that an error is shown to.
struct Reader<'a> {
    state: &'a CatalogState,
    role: Oid,
}

impl Reader<'_> {
    /// Whether the role may read all the values of a violation of a table's constraint.
    fn sees_all(&self, table: &Table, error: &Report, violation: &Violation) -> bool {
        let foreign_key =
            || table.foreign_keys.iter().find(|key| Some(&key.name) == error.constraint.as_ref());
        match violation {
            Violation::Duplicate { key, .. } => {
                self.is_open(table.oid) && self.reads_key(table, key)
            }
            Violation::Exclusion { key, .. } => {
                self.is_open(table.oid)
                    && (self.reads_table(table.oid) || self.reads_key(table, key))
            }
            // A foreign key that is being added is not in the catalog yet, and its owner adds it.
            Violation::NotPresent { .. } => {
                foreign_key().is_none_or(|key| self.sees(table.oid, &key.columns))
            }
            Violation::StillReferenced { .. } => {
                foreign_key().is_none_or(|key| self.sees(key.referenced, &key.referenced_columns))
            }
            Violation::FailingRow(row) => {
                self.is_open(table.oid)
                    && row.iter().all(|value| self.reads(table.oid, value.attnum))
            }
        }
    }

    fn sees(&self, relation: Oid, attnums: &[i16]) -> bool {
        self.is_open(relation) && attnums.iter().all(|attnum| self.reads(relation, *attnum))
    }

    /// Whether each part of a key is a column that the role may read.
    fn reads_key(&self, table: &Table, key: &ShownKey) -> bool {
        key.columns.iter().all(|name| {
            let mut named = table.columns.iter().filter(|column| column.name == *name);
            named.any(|column| self.reads(table.oid, column.attnum))
        })
    }

    fn reads_table(&self, relation: Oid) -> bool {
        !allowed(self.state, self.role, ObjectClass::Table, relation, Privileges::SELECT).is_empty()
    }

    fn reads(&self, relation: Oid, attnum: i16) -> bool {
        let Self { state, role } = *self;
        self.reads_table(relation)
            || !allowed_for_column(state, role, relation, attnum, Privileges::SELECT).is_empty()
    }

    /// Whether no row security applies to the role.
    fn is_open(&self, relation: Oid) -> bool {
        matches!(row_security(self.state, self.role, relation, None, true), Ok(None))
    }
}
