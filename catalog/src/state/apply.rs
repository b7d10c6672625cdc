//! The pure step from one catalog state to the next: what each [`Change`] does to the contents.

use std::collections::BTreeSet;

use crate::state::{
    CatalogState, backups, cluster, comment_key, databases, pending, rebalancing, roles, row_types,
    statistics, streams,
};
use common::ids::{Oid, RelationId, Timestamp};
use common::user_types::UserType;

use crate::error::CatalogError;
use crate::objects::routines::Routine;
use crate::objects::{Comment, Index, Mirroring, PartitionMap, Schema, Sequence, Table, View};
use crate::state::changes::Change;
use crate::state::contents::Contents;
use crate::state::terms::Term;

/// Dropped key spaces that are remembered for workers that were away.
const DROPPED_MAX: usize = 100_000;

impl CatalogState {
    /// The next state, made at `at`: all of `changes`, or the reason why not.
    pub fn apply(&self, changes: &[Change], at: Timestamp) -> Result<Self, CatalogError> {
        let mut next = self.contents().clone();
        next.version.0 += 1;
        next.made_at = at;
        apply_all(&mut next, changes)?;
        super::index_changes::keep_readable(self.contents(), &mut next);
        super::storage_changes::note_replaced(self.contents(), &mut next);
        streams::refuse_old_plans(self.contents(), &mut next);
        if changes.iter().any(Change::is_schema_change) {
            next.schema_version = next.version;
        }
        while next.dropped.len() > DROPPED_MAX {
            next.dropped = next.dropped.without_min().1;
        }
        Ok(self.successor(next))
    }
}

/// Makes changes one after another; when one cannot be made, `next` is worth nothing any more.
pub(crate) fn apply_all<'a>(
    next: &mut Contents,
    changes: impl IntoIterator<Item = &'a Change>,
) -> Result<(), CatalogError> {
    let start = next.clone();
    let mut drops = false;
    let mut altered = BTreeSet::new();
    for change in changes {
        apply_one(next, change)?;
        drops |= change.drops_owned_object();
        match change {
            Change::AlterType(ty) => altered.insert(ty.oid),
            Change::AlterTable(table) => altered.insert(table.oid),
            _ => false,
        };
    }
    // A later change may have brought back an earlier definition of a type that it contains.
    if altered.len() > 1 {
        altered.into_iter().try_for_each(|oid| pass_on_type(next, oid))?;
    }
    row_types::check_extents(next, &start)?;
    row_types::check_view_fields(next, &start)?;
    statistics::forget_dropped(next, &start);
    if drops {
        roles::forget_dropped(next, &start);
    }
    Ok(())
}

/// Refuses a name that another relation has.
fn check_name(contents: &Contents, schema: Oid, name: &str, oid: Oid) -> Result<(), CatalogError> {
    match contents.relation_named(schema, name) {
        Some(other) if other != oid => Err(CatalogError::DuplicateRelation(name.to_owned())),
        _ => Ok(()),
    }
}

fn apply_one(next: &mut Contents, change: &Change) -> Result<(), CatalogError> {
    match change {
        Change::CreateSchema(schema) => create_schema(next, schema)?,
        Change::DropSchema(oid) => drop_schema(next, *oid)?,
        Change::CreateTable(table) => create_table(next, table)?,
        Change::AlterTable(table) => alter_table(next, table)?,
        Change::DropTable(oid) => drop_table(next, *oid)?,
        Change::CreateIndex(index) => create_index(next, index)?,
        Change::AlterIndex(index) => alter_index(next, index)?,
        Change::DropIndex(oid) => drop_index(next, *oid)?,
        Change::PutPartitionMap(map) => put_partition_map(next, map)?,
        Change::RaiseEpochs(relation) => raise_epochs(next, *relation),
        Change::OfTransaction(transaction, step) => pending::take_step(next, *transaction, step)?,
        Change::DropStorage(relation) => next.drop_storage(*relation),
        Change::PutSequence(sequence) => put_sequence(next, sequence)?,
        Change::DropSequence(oid) => require(next.sequences.remove(oid).is_some(), *oid)?,
        Change::PutView(view) => put_view(next, view)?,
        Change::DropView(oid) => require(next.views.remove(oid).is_some(), *oid)?,
        Change::PutComment(comment) => put_comment(next, comment),
        Change::DropComment(object, attnum) => drop_comment(next, *object, *attnum),
        Change::ExchangeStorage { tables, indexes } => exchange_storage(next, *tables, indexes)?,
        Change::Reassign { tables, indexes } => reassign(next, tables, indexes)?,
        Change::SetReaders { group, epoch, readers } => {
            cluster::set_readers(next, *group, *epoch, readers)?
        }
        Change::RenameSchema(oid, name) => rename_schema(next, *oid, name)?,
        Change::PutRoutine(routine) => put_routine(next, routine)?,
        Change::DropRoutine(oid) => require(next.routines.remove(oid).is_some(), *oid)?,
        Change::PutOperator(_) | Change::DropOperator(_) => apply_to_operators(next, change)?,
        Change::PutCast(_) | Change::DropCast(_) => apply_to_operators(next, change)?,
        Change::PutStatistics(_) | Change::DropStatistics(_) => statistics::apply(next, change)?,
        Change::OfRoles(change) => roles::apply(next, change)?,
        Change::OfPlans(change) => rebalancing::apply(next, change)?,
        Change::PutDatabase(database) => databases::put(next, database)?,
        Change::DropDatabase(oid) => databases::drop(next, *oid)?,
        Change::PlaceDatabase(oid, to) => next.databases.edit(oid, |it| it.placement = to.clone()),
        Change::FollowClients(id, to) => {
            next.groups.edit(id, |it| it.clients_in = to.clone().into())
        }
        Change::PutCoordinator(it) => drop(next.coordinators.insert(it.name.clone(), it.clone())),
        Change::DropCoordinator(name) => drop_coordinator(next, name),
        Change::PutHold(hold) => backups::put_hold(next, hold),
        Change::DropHold(name) => drop(next.holds.remove(name)),
        Change::BeginRestore(entries) => super::delta::apply_entries(next, entries)?,
        Change::PutRestore(it) => drop(next.restores.insert(it.name.clone(), it.clone())),
        Change::DropRestore(name) => drop(next.restores.remove(name)),
        Change::PutWorker(worker) => cluster::put_worker(next, worker),
        Change::PutGroup(group) => drop(next.groups.insert(group.id, group.clone())),
        Change::DropGroup(id) => streams::drop_group(next, *id),
        Change::OfStream(change) => streams::apply(next, change)?,
        Change::PutClusterSettings(settings) => cluster::put_settings(next, settings)?,
        Change::CreateCollation(_)
        | Change::DropCollation(_)
        | Change::PutExtension(_)
        | Change::DropExtension(_)
        | Change::PutSubscription(_)
        | Change::DropSubscription(_)
        | Change::PutPublication(_)
        | Change::DropPublication(_)
        | Change::PutRule(_)
        | Change::DropRule(_)
        | Change::PutEventTrigger(_)
        | Change::DropEventTrigger(_)
        | Change::PutSearchObject(_)
        | Change::DropSearchObject(_) => apply_to_plain_objects(next, change)?,
        Change::CreateType(_) | Change::AlterType(_) => apply_to_types(next, change)?,
        Change::DropType(oid) => require(next.types.remove(oid).is_some(), *oid)?,
    }
    Ok(())
}

fn drop_coordinator(next: &mut Contents, name: &String) {
    next.coordinators.remove(name);
    pending::forget_node(next, name);
}

fn put_partition_map(next: &mut Contents, map: &PartitionMap) -> Result<(), CatalogError> {
    let raised_at =
        if next.maps.contains_key(&map.relation) { next.made_at } else { map.raised_at };
    cluster::put_map(next, PartitionMap { raised_at, ..map.clone() })
}

fn raise_epochs(next: &mut Contents, relation: RelationId) {
    let now = next.made_at;
    next.maps.edit(&relation, |map| {
        map.raised_at = now;
        map.raise_epochs();
    });
}

fn create_index(next: &mut Contents, index: &Index) -> Result<(), CatalogError> {
    check_name(next, index.schema, &index.name, index.oid)?;
    let table = next.tables.get(&index.table).ok_or(CatalogError::MissingObject(index.table))?;
    if !table.indexes.contains(&index.oid) {
        next.tables.edit(&index.table, |table| table.indexes.push(index.oid));
    }
    next.indexes.insert(index.oid, index.clone());
    Ok(())
}

fn alter_index(next: &mut Contents, index: &Index) -> Result<(), CatalogError> {
    let old = next.indexes.get(&index.oid).ok_or(CatalogError::MissingObject(index.oid))?.storage;
    check_name(next, index.schema, &index.name, index.oid)?;
    if old != index.storage {
        next.drop_storage(old);
    }
    next.indexes.insert(index.oid, index.clone());
    Ok(())
}

fn apply_to_operators(next: &mut Contents, change: &Change) -> Result<(), CatalogError> {
    match change {
        Change::PutOperator(operator) => {
            require(next.schemas.contains_key(&operator.schema), operator.schema)?;
            next.operators.insert(operator.oid, operator.clone());
        }
        Change::DropOperator(oid) => require(next.operators.remove(oid).is_some(), *oid)?,
        Change::PutCast(cast) => {
            next.casts.insert(cast.oid, cast.clone());
        }
        Change::DropCast(oid) => require(next.casts.remove(oid).is_some(), *oid)?,
        _ => {}
    }
    Ok(())
}

/// Objects of a schema that nothing else in the catalog must follow.
fn apply_to_plain_objects(next: &mut Contents, change: &Change) -> Result<(), CatalogError> {
    match change {
        Change::CreateCollation(collation) => {
            require(next.schemas.contains_key(&collation.schema), collation.schema)?;
            next.collations.insert(collation.oid, collation.clone());
        }
        Change::PutExtension(extension) => {
            drop(next.extensions.insert(extension.oid, extension.clone()))
        }
        Change::DropExtension(oid) => {
            drop(next.extensions.remove(oid).ok_or(CatalogError::MissingObject(*oid))?)
        }
        Change::PutSearchObject(object) => {
            require(next.schemas.contains_key(&object.schema), object.schema)?;
            next.text_search.insert(object.oid, object.clone());
        }
        Change::PutSubscription(it) => drop(next.subscriptions.insert(it.oid, (**it).clone())),
        Change::DropSubscription(oid) => require(next.subscriptions.remove(oid).is_some(), *oid)?,
        Change::PutRule(rule) => drop(next.rules.insert(rule.oid, (**rule).clone())),
        Change::DropRule(oid) => {
            next.rules.remove(oid);
            next.comments.remove_all(Term::within(*oid));
        }
        Change::PutEventTrigger(it) => drop(next.event_triggers.insert(it.oid, it.clone())),
        Change::DropEventTrigger(oid) => drop(next.event_triggers.remove(oid)),
        Change::PutPublication(it) => drop(next.publications.insert(it.oid, it.clone())),
        Change::DropPublication(oid) => require(next.publications.remove(oid).is_some(), *oid)?,
        Change::DropSearchObject(oid) => {
            drop(next.text_search.remove(oid).ok_or(CatalogError::MissingObject(*oid))?)
        }
        Change::DropCollation(oid) => {
            next.collations.remove(oid).ok_or(CatalogError::MissingObject(*oid))?;
        }
        _ => {}
    }
    Ok(())
}

fn apply_to_types(next: &mut Contents, change: &Change) -> Result<(), CatalogError> {
    match change {
        Change::CreateType(ty) => {
            require(next.schemas.contains_key(&ty.schema), ty.schema)?;
            put_type(next, ty)?;
        }
        Change::AlterType(ty) => {
            require(next.types.contains_key(&ty.oid), ty.oid)?;
            put_type(next, ty)?;
            row_types::take_on(next, ty)?;
        }

        _ => {}
    }
    Ok(())
}

fn put_type(next: &mut Contents, ty: &UserType) -> Result<(), CatalogError> {
    if next
        .types
        .find(Term::name(ty.schema, &ty.name))
        .any(|other| other.oid != ty.oid && other.schema == ty.schema && other.name == ty.name)
    {
        return Err(CatalogError::DuplicateRelation(ty.name.clone()));
    }
    next.types.insert(ty.oid, ty.clone());
    Ok(())
}

fn create_table(next: &mut Contents, table: &Table) -> Result<(), CatalogError> {
    require(next.schemas.contains_key(&table.schema), table.schema)?;
    check_name(next, table.schema, &table.name, table.oid)?;
    next.tables.insert(table.oid, table.clone());
    Ok(())
}

fn alter_table(next: &mut Contents, table: &Table) -> Result<(), CatalogError> {
    let old = next.tables.get(&table.oid).cloned().ok_or(CatalogError::MissingObject(table.oid))?;
    check_name(next, table.schema, &table.name, table.oid)?;
    if old.storage != table.storage {
        next.drop_storage(old.storage);
    }
    // A mirror that is left over cannot follow other rows or columns.
    let mirroring =
        table.mirroring.filter(|_| old.storage == table.storage && old.columns == table.columns);
    // Which indexes it has is for the changes of indexes to say.
    next.tables
        .insert(table.oid, Table { indexes: old.indexes.clone(), mirroring, ..table.clone() });
    pass_on_type(next, table.oid)
}

/// Gives the present definition of a type, or of a relation's row type, to all that contain it.
fn pass_on_type(next: &mut Contents, oid: Oid) -> Result<(), CatalogError> {
    // A row type is interned for the life of the process, so none is made that nothing uses.
    let ty = match next.types.get(&oid) {
        Some(ty) => Some(UserType::clone(ty)),
        None if next.uses_row_type(oid) => row_types::present_of_relation(next, oid),
        None => None,
    };
    ty.map_or(Ok(()), |ty| row_types::take_on(next, &ty))
}

fn create_schema(next: &mut Contents, schema: &Schema) -> Result<(), CatalogError> {
    if next.schema_named(schema.database, &schema.name).is_some() {
        return Err(CatalogError::DuplicateSchema(schema.name.clone()));
    }
    next.schemas.insert(schema.oid, schema.clone());
    Ok(())
}

fn drop_schema(next: &mut Contents, oid: Oid) -> Result<(), CatalogError> {
    let term = Term::within(oid);
    let has_relations = next.tables.has(term)
        || next.indexes.has(term)
        || next.sequences.has(term)
        || next.views.has(term);
    let in_use = has_relations
        || next.types.has(term)
        || next.routines.has(term)
        || next.operators.has(term);
    let schema = next.schemas.remove(&oid).ok_or(CatalogError::MissingObject(oid))?;
    if in_use {
        return Err(CatalogError::SchemaNotEmpty(schema.name.clone()));
    }
    Ok(())
}

fn put_sequence(next: &mut Contents, sequence: &Sequence) -> Result<(), CatalogError> {
    require(next.schemas.contains_key(&sequence.schema), sequence.schema)?;
    check_name(next, sequence.schema, &sequence.name, sequence.oid)?;
    // `setval` takes effect at once, so a transaction that has only renamed the sequence, or given
    // it an owner, may bring an older generation.
    let newer = next.sequences.get(&sequence.oid).filter(|it| it.generation > sequence.generation);
    let Sequence { generation, restart, .. } = *newer.map_or(sequence, |newer| &**newer);
    next.sequences.insert(sequence.oid, Sequence { generation, restart, ..sequence.clone() });
    Ok(())
}

fn put_comment(next: &mut Contents, comment: &Comment) {
    next.comments.insert(comment_key(comment.object, comment.attnum), comment.clone());
}

fn drop_comment(next: &mut Contents, object: Oid, attnum: i16) {
    next.comments.remove(&comment_key(object, attnum));
}

fn put_view(next: &mut Contents, view: &View) -> Result<(), CatalogError> {
    require(next.schemas.contains_key(&view.schema), view.schema)?;
    check_name(next, view.schema, &view.name, view.oid)?;
    match next.views.insert(view.oid, view.clone()) {
        Some(old) if row_types::is_other_row_type(&old, view) => pass_on_type(next, view.oid),
        _ => Ok(()),
    }
}

fn put_routine(next: &mut Contents, routine: &Routine) -> Result<(), CatalogError> {
    require(next.schemas.contains_key(&routine.schema), routine.schema)?;
    next.routines.insert(routine.oid, routine.clone());
    Ok(())
}

fn exchange_storage(
    next: &mut Contents,
    tables: (Oid, Oid),
    indexes: &[(Oid, Oid)],
) -> Result<(), CatalogError> {
    let table = |oid| next.tables.get(&oid).cloned().ok_or(CatalogError::MissingObject(oid));
    let (a, b) = (table(tables.0)?, table(tables.1)?);
    next.tables.insert(a.oid, Table { storage: b.storage, ..Table::clone(&a) });
    next.tables.insert(b.oid, Table { storage: a.storage, ..Table::clone(&b) });
    for (a, b) in indexes {
        let index =
            |oid: &Oid| next.indexes.get(oid).cloned().ok_or(CatalogError::MissingObject(*oid));
        let (a, b) = (index(a)?, index(b)?);
        next.indexes.insert(a.oid, Index { storage: b.storage, ..Index::clone(&a) });
        next.indexes.insert(b.oid, Index { storage: a.storage, ..Index::clone(&b) });
    }
    Ok(())
}

fn reassign(next: &mut Contents, tables: &[Table], indexes: &[Index]) -> Result<(), CatalogError> {
    for table in tables {
        let old =
            next.tables.get(&table.oid).cloned().ok_or(CatalogError::MissingObject(table.oid))?;
        old.indexes.iter().for_each(|index| drop(next.indexes.remove(index)));
        next.tables.insert(table.oid, Table { indexes: Vec::new(), ..table.clone() });
    }
    indexes.iter().try_for_each(|index| create_index(next, index))
}

fn rename_schema(next: &mut Contents, oid: Oid, name: &str) -> Result<(), CatalogError> {
    let old = next.schemas.get(&oid).ok_or(CatalogError::MissingObject(oid))?;
    if next.schema_named(old.database, name).is_some_and(|other| other.oid != oid) {
        return Err(CatalogError::DuplicateSchema(name.to_owned()));
    }
    let renamed = Schema { name: name.to_owned(), ..Schema::clone(old) };
    next.schemas.insert(oid, renamed);
    Ok(())
}

fn require(there: bool, oid: Oid) -> Result<(), CatalogError> {
    if there { Ok(()) } else { Err(CatalogError::MissingObject(oid)) }
}

fn drop_table(next: &mut Contents, oid: Oid) -> Result<(), CatalogError> {
    let table = next.tables.get(&oid).cloned().ok_or(CatalogError::MissingObject(oid))?;
    for index in &table.indexes {
        drop_index(next, *index)?;
    }
    next.sequences.remove_all(Term::table(oid));
    next.tables.remove(&oid);
    if let Some(Mirroring::Of(original)) = table.mirroring
        && next.tables.get(&original).is_some_and(|original| original.mirror() == Some(oid))
    {
        next.tables.edit(&original, |original| original.mirroring = None);
    }
    next.drop_storage(table.storage);
    Ok(())
}

fn drop_index(next: &mut Contents, oid: Oid) -> Result<(), CatalogError> {
    let index = next.indexes.remove(&oid).ok_or(CatalogError::MissingObject(oid))?;
    next.tables.edit(&index.table, |table| table.indexes.retain(|i| *i != oid));
    next.drop_storage(index.storage);
    Ok(())
}
