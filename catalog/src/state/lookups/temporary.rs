//! Temporary objects: those in a schema that belongs to one session.
//!
//! They are ordinary objects of the catalog, so that workers know nothing of them. They go when the
//! session ends. When its coordinator is not there to see that, another coordinator drops them
//! after some time. The catalog, which does not know their dependents, drops what the coordinators
//! have left.

use common::ids::Oid;

use crate::objects::{Schema, SchemaOwner, Table};
use crate::state::CatalogState;
use crate::state::changes::Change;
use crate::state::terms::Term;

/// The names of restored temporary schemas begin with this, which no session's name does.
const RESTORED_PREFIX: &str = "pg_temp_restored_";

impl Schema {
    /// Whether this is a temporary schema from a backup, whose session cannot come back.
    pub fn is_restored_temporary(&self) -> bool {
        self.owner.is_some() && self.name.starts_with(RESTORED_PREFIX)
    }
}

impl CatalogState {
    /// Whether a table is temporary, and of another session than the one with the temporary schema
    /// `own`. A statement on its parent leaves such a table out.
    pub fn is_of_other_session(&self, table: &Table, own: Option<&str>) -> bool {
        self.schema(table.schema)
            .is_some_and(|schema| schema.owner.is_some() && own != Some(schema.name.as_str()))
    }

    /// Drops all that a temporary schema has.
    fn emptied(&self, schema: Oid) -> Vec<Change> {
        let routines = self.routines_in(schema).map(|routine| Change::DropRoutine(routine.oid));
        let views = self.views_in(schema).map(|v| Change::DropView(v.oid));
        let tables = self.tables_in(schema).map(|t| Change::DropTable(t.oid));
        let sequences = self
            .sequences_in(schema)
            .filter(|s| s.owner.is_none())
            .map(|s| Change::DropSequence(s.oid));
        let types = self.types_in(schema).map(|ty| Change::DropType(ty.oid));
        let operators = self.contents().operators.find(Term::within(schema));
        let operators = operators.map(|operator| Change::DropOperator(operator.oid));
        operators.chain(routines).chain(views).chain(tables).chain(sequences).chain(types).collect()
    }

    /// The temporary schemas that have objects of a session. A mirror is no such object.
    pub fn used_temporary_schemas(&self) -> impl Iterator<Item = (&Schema, &SchemaOwner)> {
        let all = self.contents().schemas.find(Term::TEMPORARY);
        all.filter(|schema| {
            self.tables_in(schema.oid).any(|table| !table.is_mirror())
                || self.routines_in(schema.oid).next().is_some()
                || self.views_in(schema.oid).next().is_some()
                || self.sequences_in(schema.oid).next().is_some()
                || self.types_in(schema.oid).next().is_some()
                || self.contents().operators.has(Term::within(schema.oid))
                || self.contents().collations.has(Term::within(schema.oid))
        })
        .filter_map(|schema| Some((&**schema, schema.owner.as_ref()?)))
    }

    /// Prepares the temporary schemas for a restore. Those with objects stay, so that a coordinator
    /// drops the dependents too. They are renamed, since new sessions may get the old numbers.
    pub(crate) fn temporary_schemas_restored(&self) -> Vec<Change> {
        let used: Vec<_> = self.used_temporary_schemas().collect();
        let mut changes = self.abandoned(|owner| used.iter().any(|(_, user)| *user == owner));
        changes.extend(used.iter().map(|(schema, _)| {
            Change::RenameSchema(schema.oid, format!("{RESTORED_PREFIX}{}", schema.oid.0))
        }));
        changes
    }

    /// Drops the temporary schemas whose owners are not `alive`, and what they have.
    pub fn abandoned(&self, mut is_alive: impl FnMut(&SchemaOwner) -> bool) -> Vec<Change> {
        let gone = self
            .contents()
            .schemas
            .find(Term::TEMPORARY)
            .filter(|schema| schema.owner.as_ref().is_some_and(|owner| !is_alive(owner)));
        gone.flat_map(|schema| {
            self.emptied(schema.oid).into_iter().chain([Change::DropSchema(schema.oid)])
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use common::ids::Timestamp;

    use super::*;

    #[test]
    fn schemas_of_sessions_that_are_gone_go_too() {
        let schema = |number: u32, session| Schema {
            oid: Oid(number),
            name: format!("pg_temp_{session}"),
            owner: Some(SchemaOwner { node: "a".to_owned(), session }),
            database: crate::objects::databases::POSTGRES,
        };
        let changes =
            [Change::CreateSchema(schema(16_384, 1)), Change::CreateSchema(schema(16_385, 2))];
        let state = CatalogState::new().apply(&changes, Timestamp::MIN).unwrap();
        assert_eq!(state.abandoned(|owner| owner.session == 1), [Change::DropSchema(Oid(16_385))]);
        assert_eq!(state.abandoned(|_| true), []);
    }
}
