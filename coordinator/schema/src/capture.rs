//! What the writers of a table note for the change stream, and which changes its publications
//! forbid because no subscriber could find the row.

use std::sync::Arc;

use binder::definitions::columns_of;
use bytes::Bytes;
use catalog::objects::storage_hints::ReplicaIdentity;
use catalog::objects::streams::Actions;
use catalog::objects::{Column, Generated, Table};
use catalog::state::CatalogState;
use catalog::state::streams::Membership;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::{GroupId, Oid, RelationId};
use common::row::encode_row;
use common::sqlstate::SqlState;
use common::types::SqlType;

use crate::notes::{
    Note, NotedColumn, NotedPublication, NotedRelation, NotedTable, NotedType, Truncation,
};
use crate::write_set::WriteSet;

/// Of a table that is published or captured.
pub struct Captured {
    database: Oid,
    storage: RelationId,
    /// An encoded [`NotedTable`]; `None` while no slot wants the changes.
    description: Option<Bytes>,
    types: Vec<SqlType>,
    /// For each visible column: whether an old row needs it.
    kept: Vec<bool>,
    /// Whether every update has its old row.
    keeps_old: bool,
    refused_update: Option<Report>,
    refused_delete: Option<Report>,
}

impl Captured {
    /// `None` for a table that nobody wants.
    pub(crate) fn of(state: &CatalogState, table: &Arc<Table>) -> Option<Self> {
        let mut capture = state.capture_of(table);
        // The only notes of a partitioned table are TRUNCATEs. Other publications send those of its
        // partitions.
        if table.is_declaratively_partitioned() {
            capture.publications.retain(|it| it.publication.is_via_root);
        }
        if !capture.is_captured && capture.publications.is_empty() {
            return None;
        }
        let noted = NotedTable {
            relation: relation_of(state, table),
            publications: capture.publications.iter().map(|it| noted(state, table, it)).collect(),
            types: types_of(state, table),
        };
        let columns = &noted.relation.columns;
        Some(Self {
            database: state.schema(table.schema)?.database,
            storage: table.storage,
            description: capture.is_captured.then(|| noted.encode()),
            types: noted.relation.types(),
            kept: columns.iter().map(|column| column.is_key || capture.has_views).collect(),
            keeps_old: capture.has_views || table.hints.replica_identity == ReplicaIdentity::Full,
            refused_update: refusal(&noted, &capture.publications, "update", |actions| {
                actions.update
            }),
            refused_delete: refusal(&noted, &capture.publications, "delete from", |actions| {
                actions.delete
            }),
        })
    }

    /// Whether an UPDATE or DELETE needs nothing from here.
    pub(crate) fn is_idle(&self) -> bool {
        self.description.is_none() && self.refused_update.is_none() && self.refused_delete.is_none()
    }

    /// Refuses an update, or the deletion of a row.
    pub(crate) fn allow(&self, is_update: bool) -> Result<(), Report> {
        let refused = if is_update { &self.refused_update } else { &self.refused_delete };
        refused.clone().map_or(Ok(()), Err)
    }

    /// Notes the change of a visible row in a group.
    pub(crate) fn note(
        &self,
        (writes, group): (&mut WriteSet, GroupId),
        old: Option<&[Datum]>,
        new: Option<&[Datum]>,
    ) -> Result<(), Report> {
        let Some(table) = &self.description else { return Ok(()) };
        let encoded = |row: &[Datum]| {
            let mut bytes = Vec::with_capacity(128);
            encode_row(&self.types, row, &mut bytes).map(|()| bytes).map_err(|e| e.report())
        };
        let kept = |row: &[Datum]| {
            let value = |(value, is_kept): (&Datum, &bool)| match is_kept {
                true => value.clone(),
                false => Datum::Null,
            };
            encoded(&row.iter().zip(&self.kept).map(value).collect::<Vec<_>>())
        };
        let mut before = old.map(kept).transpose()?;
        // Equal values may differ in their form, as 1.0 and 1.00 do.
        if let Some(new) = new.filter(|_| !self.keeps_old && before.is_some())
            && before == Some(kept(new)?)
        {
            before = None;
        }
        let after = new.map(encoded).transpose()?;
        let note = match (before.as_deref(), after.as_deref()) {
            (Some(old), None) => Note::Delete(old),
            (before, Some(new)) if old.is_some() => Note::Update { old: before, new },
            (_, new) => Note::Insert(new.unwrap_or_default()),
        };
        writes.add_note((group, self.storage), self.database, table, &note);
        Ok(())
    }

    /// Notes a TRUNCATE, in one of the table's groups.
    pub fn note_truncation(&self, writes: &mut WriteSet, group: GroupId, truncation: Truncation) {
        if let Some(table) = &self.description {
            writes.add_note(
                (group, self.storage),
                self.database,
                table,
                &Note::Truncate(truncation),
            );
        }
    }
}

/// The attnums of a table's replica identity.
pub fn identity_of(state: &CatalogState, table: &Table) -> Option<Vec<i16>> {
    table.replica_identity(|oid| {
        Some(state.index(oid)?.columns.iter().map(|column| column.attnum).collect())
    })
}

fn relation_of(state: &CatalogState, table: &Table) -> NotedRelation {
    let keys = identity_of(state, table).unwrap_or_default();
    let columns = table.visible_columns().map(|column| NotedColumn {
        attnum: column.attnum,
        name: column.name.clone(),
        ty: column.ty,
        is_key: keys.contains(&column.attnum),
        is_generated: column.generated == Some(Generated::Stored),
    });
    NotedRelation {
        oid: table.oid,
        schema: state.schema(table.schema).map(|it| it.name.clone()).unwrap_or_default(),
        name: table.name.clone(),
        identity: match table.hints.replica_identity {
            ReplicaIdentity::Default => b'd',
            ReplicaIdentity::Nothing => b'n',
            ReplicaIdentity::Full => b'f',
            ReplicaIdentity::Index(_) => b'i',
        },
        columns: columns.collect(),
    }
}

fn types_of(state: &CatalogState, table: &Table) -> Vec<NotedType> {
    let named = |column: &Column| NotedType::of(column.ty, state.user_types());
    let types: Vec<NotedType> = table.visible_columns().filter_map(named).collect();
    if types.is_empty() || state.is_upgraded() { types } else { Vec::new() }
}

fn has_column_list(membership: &Membership) -> bool {
    membership.entry.as_ref().is_some_and(|entry| entry.columns.is_some())
}

fn noted(state: &CatalogState, table: &Arc<Table>, membership: &Membership) -> NotedPublication {
    let Membership { publication, sent_as, entry } = membership;
    let above = |table: &Arc<Table>| state.table(*table.parents.first()?);
    let line = std::iter::successors(Some(Arc::clone(table)), above);
    let levels = line.take_while(|table| table.oid != sent_as.oid).count();
    let columns = sent_as.visible_columns().filter(|it| publication.sends(entry.as_ref(), it));
    NotedPublication {
        name: publication.name.clone(),
        actions: publication.actions,
        root: (levels > 0)
            .then(|| (u8::try_from(levels).unwrap_or(u8::MAX), relation_of(state, sent_as))),
        columns: (has_column_list(membership) || publication.sends_generated)
            .then(|| columns.map(|column| column.name.clone()).collect()),
        filter: entry.as_ref().and_then(|entry| entry.filter.clone()),
    }
}

/// `memberships` are those that the table's publications were made from.
fn refusal(
    table: &NotedTable,
    memberships: &[Membership],
    verb: &str,
    publishes: fn(Actions) -> bool,
) -> Option<Report> {
    let NotedRelation { name, columns, identity, .. } = &table.relation;
    let publications = table.publications.iter().zip(memberships);
    let mut publications = publications.filter(|(it, _)| publishes(it.actions)).peekable();
    publications.peek()?;
    let refused = |detail: &str| {
        let message = format!("cannot {verb} table \"{name}\"");
        Some(Report::new(SqlState::INVALID_COLUMN_REFERENCE, message).with_detail(detail))
    };
    for (publication, membership) in publications {
        let mut read = publication.filter.iter().flat_map(columns_of);
        if read.any(|name| columns.iter().any(|column| column.name == name && !column.is_key)) {
            return refused(
                "Column used in the publication WHERE expression is not part of the replica \
                 identity.",
            );
        }
        if let Some(listed) = &publication.columns
            && has_column_list(membership)
            && (*identity == b'f'
                || columns.iter().any(|it| it.is_key && !listed.contains(&it.name)))
        {
            return refused(
                "Column list used by the publication does not cover the replica identity.",
            );
        }
    }
    if *identity == b'f' || columns.iter().any(|column| column.is_key) {
        return None;
    }
    let (changes, doing) =
        if verb == "update" { ("updates", "updating") } else { ("deletes", "deleting from") };
    let message = format!(
        "cannot {verb} table \"{name}\" because it does not have a replica identity and publishes \
         {changes}"
    );
    let hint = format!("To enable {doing} the table, set REPLICA IDENTITY using ALTER TABLE.");
    Some(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(hint))
}
