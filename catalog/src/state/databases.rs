//! Databases. Each has schemas of its own, and with them all that is in a schema; a cast, which is
//! in none, names its database itself.
//!
//! Numbers are unique over all databases, so that workers, and changes of the catalog, need to know
//! nothing of them. Names mean something within one database only: a session works with the part of
//! the state that is its database's ([`CatalogState::of_database`]), in which there is nothing
//! else.

use std::collections::HashMap;
use std::sync::Arc;

use common::composites::row_type_oids;
use common::ids::Oid;

use crate::error::CatalogError;
use crate::objects::databases::{Database, POSTGRES, TEMPLATE0, TEMPLATE1};
use crate::objects::routines::Routine;
use crate::objects::{Comment, Schema, Table};
use crate::state::changes::{Change, RoleChange};
use crate::state::contents::Contents;
use crate::state::renumbering::Numbers;
use crate::state::terms::{CLUSTER, Term};
use crate::state::{CatalogState, PUBLIC_SCHEMA, comment_key};

/// The comment on a database's first schema.
const PUBLIC_COMMENT: &str = "standard public schema";

/// The databases that each cluster has, with a schema `public` in each.
pub(crate) fn add_first(contents: &mut Contents) {
    let database = |oid, name, comment: &str| Database {
        comment: Some(comment.to_owned()),
        ..Database::new(oid, name, "postgres")
    };
    let postgres = database(POSTGRES, "postgres", "default administrative connection database");
    let template1 = Database {
        is_template: true,
        ..database(TEMPLATE1, "template1", "default template for new databases")
    };
    let template0 = database(TEMPLATE0, "template0", "unmodifiable empty database");
    let template0 = Database { is_template: true, allows_connections: false, ..template0 };
    // Below the first number that is given to anything else.
    let schemas = [(TEMPLATE1, Oid(PUBLIC_SCHEMA.0 + 1)), (TEMPLATE0, Oid(PUBLIC_SCHEMA.0 + 2))];
    for (database, oid) in schemas {
        add_public(contents, Schema { oid, name: "public".to_owned(), owner: None, database });
    }
    for database in [postgres, template1, template0] {
        contents.databases.insert(database.oid, database);
    }
}

/// Adds a schema with the comment that a database's first one has.
pub(crate) fn add_public(contents: &mut Contents, schema: Schema) {
    let comment = Comment { object: schema.oid, attnum: 0, text: PUBLIC_COMMENT.to_owned() };
    contents.comments.insert(comment_key(schema.oid, 0), comment);
    contents.schemas.insert(schema.oid, schema);
}

impl CatalogState {
    /// A database by oid.
    pub fn database(&self, oid: Oid) -> Option<&Arc<Database>> {
        self.contents().databases.get(&oid)
    }

    /// A database by name.
    pub fn database_named(&self, name: &str) -> Option<&Arc<Database>> {
        self.contents()
            .databases
            .find(Term::name(CLUSTER, name))
            .find(|database| database.name == name)
    }

    /// All databases, by oid.
    pub fn databases(&self) -> impl Iterator<Item = &Arc<Database>> {
        self.contents().databases.values()
    }

    /// What makes a new database with all that a template has, under numbers from `first` on. Rows
    /// are not copied, nor is the state of sequences.
    pub fn copy_of(
        &self,
        template: Oid,
        database: &Database,
        first: u64,
    ) -> Result<DatabaseCopy, CatalogError> {
        let part = self.of_database(template);
        let mut database = database.clone();
        if database.oid == Oid(0) {
            database.oid = Oid(u32::try_from(first).map_err(|_| CatalogError::OutOfIds)?);
        }
        let own = Numbers::new(first + 1);
        own.set(template, database.oid);
        self.roles().for_each(|role| own.set(role.oid, role.oid));
        let mut changes = vec![Change::PutDatabase(database.clone())];
        part.copy_definitions(&own, &mut changes)?;
        let tables = part.copy_tables(&own, &mut changes)?;
        let Contents { sequences, views, policies, statistics, privileges, .. } = part.contents();
        for sequence in
            sequences.values().filter(|sequence| !part.is_temporary_or_missing(sequence.schema))
        {
            changes.push(Change::PutSequence(own.renumbered(&**sequence)?));
        }
        for view in views.values().filter(|view| !part.is_temporary_or_missing(view.schema)) {
            changes.push(Change::PutView(own.renumbered(&**view)?));
        }
        for publication in part.publications() {
            changes.push(Change::PutPublication(own.renumbered(&**publication)?));
        }
        for rule in part.rules().filter(|rule| own.knows(rule.relation)) {
            changes.push(Change::PutRule(Box::new(own.renumbered(&**rule)?)));
        }
        for trigger in part.event_triggers() {
            changes.push(Change::PutEventTrigger(own.renumbered(&**trigger)?));
        }
        for comment in part.comments().filter(|comment| own.knows(comment.object)) {
            changes.push(Change::PutComment(own.renumbered(&**comment)?));
        }
        for policy in policies.values().filter(|policy| own.knows(policy.table)) {
            changes.push(RoleChange::PutPolicy(own.renumbered(&**policy)?).into());
        }
        for statistics in statistics.values().filter(|statistics| own.knows(statistics.table)) {
            changes.push(Change::PutStatistics(own.renumbered(&**statistics)?));
        }
        // The copy's own are those of whoever makes it.
        for privileges in privileges
            .values()
            .filter(|privileges| privileges.object != template && own.knows(privileges.object))
        {
            changes.push(RoleChange::PutPrivileges(own.renumbered(&**privileges)?).into());
        }
        let sequences = sequences
            .values()
            .map(|sequence| &sequence.oid)
            .filter(|oid| own.knows(**oid))
            .map(|oid| Ok((*oid, own.renumbered(oid)?)));
        let sequences = sequences.collect::<Result<_, CatalogError>>()?;
        let mut objects = own.oids();
        let relations = tables.iter().map(|(old, _)| *old).chain(views.values().map(|it| it.oid));
        for old in relations.filter(|old| own.knows(*old)) {
            let (from, to) = (row_type_oids(old), row_type_oids(own.renumbered(&old)?));
            objects.extend([(from.0, to.0), (from.1, to.1)]);
        }
        let next = own.next();
        Ok(DatabaseCopy { oid: database.oid, changes, tables, sequences, objects, next })
    }

    /// Adds the changes that copy the schemas, and the objects that tables may depend on.
    fn copy_definitions(
        &self,
        own: &Numbers,
        changes: &mut Vec<Change>,
    ) -> Result<(), CatalogError> {
        for schema in self.schemas().filter(|schema| schema.owner.is_none()) {
            own.give(schema.oid);
            changes.push(Change::CreateSchema(own.renumbered(&**schema)?));
        }
        let Contents { types, collations, routines, operators, casts, .. } = self.contents();
        for collation in collations.values() {
            changes.push(Change::CreateCollation(own.renumbered(&**collation)?));
        }
        changes.extend(
            self.extensions()
                .map(|each| own.renumbered(&**each).map(Change::PutExtension))
                .collect::<Result<Vec<_>, _>>()?,
        );
        for object in self.search_objects() {
            changes.push(Change::PutSearchObject(own.renumbered(&**object)?));
        }
        for ty in types.values().filter(|ty| !self.is_temporary_or_missing(ty.schema)) {
            changes.push(Change::CreateType(own.renumbered(&**ty)?));
        }
        for routine in
            routines.values().filter(|routine| !self.is_temporary_or_missing(routine.schema))
        {
            let mut copy: Routine = own.renumbered(&**routine)?;
            copy.body = own.renumbered_source(&routine.body, &routine.resolved);
            changes.push(Change::PutRoutine(Box::new(copy)));
        }
        for operator in operators.values() {
            changes.push(Change::PutOperator(own.renumbered(&**operator)?));
        }
        for cast in casts.values() {
            changes.push(Change::PutCast(own.renumbered(&**cast)?));
        }
        Ok(())
    }

    /// Adds the changes that copy the tables and their indexes. Returns each table with its copy.
    fn copy_tables(
        &self,
        own: &Numbers,
        changes: &mut Vec<Change>,
    ) -> Result<Vec<(Oid, Oid)>, CatalogError> {
        let mut tables = Vec::new();
        for table in self.tables().filter(|table| !self.is_temporary_or_missing(table.schema)) {
            let copy: Table = own.renumbered(&**table)?;
            tables.push((table.oid, copy.oid));
            changes.push(Change::CreateTable(Table { indexes: Vec::new(), ..copy }));
            changes.extend(
                self.partition_map(table.storage)
                    .map(|map| own.renumbered(&*map).map(Change::PutPartitionMap))
                    .transpose()?,
            );
            for index in self.indexes_of(table) {
                changes.push(Change::CreateIndex(own.renumbered(&**index)?));
                let map = self.partition_map(index.storage);
                changes.extend(
                    map.map(|map| own.renumbered(&*map).map(Change::PutPartitionMap))
                        .transpose()?,
                );
            }
        }
        Ok(tables)
    }

    fn is_temporary_or_missing(&self, schema: Oid) -> bool {
        self.schema(schema).is_none_or(|schema| schema.owner.is_some())
    }
}

/// See [`CatalogState::copy_of`].
#[derive(Debug)]
pub struct DatabaseCopy {
    /// The new database.
    pub oid: Oid,
    pub changes: Vec<Change>,
    /// Each table, and its copy.
    pub tables: Vec<(Oid, Oid)>,
    /// Each sequence, and its copy.
    pub sequences: Vec<(Oid, Oid)>,
    /// Each object, and its copy.
    pub objects: HashMap<Oid, Oid>,
    /// The first number that was not needed.
    pub next: u64,
}

pub(crate) fn put(next: &mut Contents, database: &Database) -> Result<(), CatalogError> {
    if next
        .databases
        .find(Term::name(CLUSTER, &database.name))
        .any(|other| other.name == database.name && other.oid != database.oid)
    {
        return Err(CatalogError::DuplicateDatabase(database.name.clone()));
    }
    next.databases.insert(database.oid, database.clone());
    Ok(())
}

/// Takes a database away with all that is in it.
pub(crate) fn drop(next: &mut Contents, database: Oid) -> Result<(), CatalogError> {
    next.databases.remove(&database).ok_or(CatalogError::MissingObject(database))?;
    let mut gone = vec![database];
    gone.extend(next.publications.remove_all(Term::within(database)).iter().map(|it| it.oid));
    gone.extend(next.event_triggers.remove_all(Term::within(database)).iter().map(|it| it.oid));
    next.slots.remove_all(Term::within(database));
    for schema in next.schemas.remove_all(Term::within(database)) {
        let term = Term::within(schema.oid);
        let tables =
            next.tables.remove_all(term).into_iter().map(|table| (table.oid, table.storage));
        for (oid, storage) in tables.chain(
            next.indexes.remove_all(term).into_iter().map(|index| (index.oid, index.storage)),
        ) {
            next.drop_storage(storage);
            gone.push(oid);
        }
        macro_rules! remove {
            ($($field:ident),*) => {
                $(gone.extend(next.$field.remove_all(term).iter().map(|object| object.oid));)*
            };
        }
        remove!(
            sequences,
            views,
            types,
            collations,
            extensions,
            text_search,
            routines,
            operators,
            statistics
        );
        gone.push(schema.oid);
    }
    next.casts.remove_all(Term::within(database));
    next.default_privileges.remove_all(Term::within(database));
    for oid in gone {
        next.comments.remove_all(Term::within(oid));
        next.policies.remove_all(Term::table(oid));
        next.rules.remove_all(Term::table(oid));
        next.privileges.remove(&oid);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use common::ids::Timestamp;

    use super::*;

    fn schema(oid: u32, name: &str, database: Oid) -> Change {
        Change::CreateSchema(Schema { oid: Oid(oid), name: name.to_owned(), owner: None, database })
    }

    fn names(state: &CatalogState) -> Vec<&str> {
        state.schemas().map(|schema| schema.name.as_str()).collect()
    }

    #[test]
    fn each_database_has_names_of_its_own() {
        let mine = Database::new(Oid(20_000), "mine", "postgres");
        let changes = [
            Change::PutDatabase(mine.clone()),
            schema(20_001, "public", mine.oid),
            schema(20_002, "a", mine.oid),
            schema(20_003, "a", POSTGRES),
        ];
        let state = CatalogState::new().apply(&changes, Timestamp::MIN).unwrap();
        assert_eq!(names(&state.of_database(POSTGRES)), ["public", "a"]);
        assert_eq!(state.of_database(mine.oid).schema_named("a").unwrap().oid, Oid(20_002));
        assert!(state.apply(&[schema(20_004, "a", mine.oid)], Timestamp::MIN).is_err());
        let again = Database::new(Oid(20_005), "mine", "postgres");
        assert!(matches!(
            state.apply(&[Change::PutDatabase(again)], Timestamp::MIN),
            Err(CatalogError::DuplicateDatabase(_))
        ));
    }

    #[test]
    fn a_dropped_database_takes_its_objects_along() {
        let mine = Database::new(Oid(20_000), "mine", "postgres");
        let routine = crate::objects::routines::tests::routine(Oid(20_002), Oid(20_001));
        let comment = Comment { object: Oid(20_002), attnum: 0, text: "gone".to_owned() };
        let changes = [
            Change::PutDatabase(mine.clone()),
            schema(20_001, "public", mine.oid),
            Change::PutRoutine(Box::new(routine)),
            Change::PutComment(comment),
        ];
        let first = CatalogState::new();
        let made = first.apply(&changes, Timestamp::MIN).unwrap();
        let copy =
            made.copy_of(mine.oid, &Database::new(Oid(0), "copy", "postgres"), 30_000).unwrap();
        let copied = made.apply(&copy.changes, Timestamp::MIN).unwrap();
        assert_eq!(
            (copied.routines().count(), copied.of_database(copy.oid).routines().count(), copy.next),
            (2, 1, 30_003)
        );
        let dropped = made.apply(&[Change::DropDatabase(mine.oid)], Timestamp::MIN).unwrap();
        assert!(dropped.routine(Oid(20_002)).is_none() && dropped.database_named("mine").is_none());
        assert_eq!(dropped.comments().count(), first.comments().count());
    }
}
