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
        routines.chain(views).chain(tables).chain(sequences).chain(types).collect()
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
        })
        .filter_map(|schema| Some((&**schema, schema.owner.as_ref()?)))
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
