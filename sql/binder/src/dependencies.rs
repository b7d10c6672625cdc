//! The relations and columns that the query of a view, a policy or a rule depends on.

use std::collections::{BTreeSet, HashMap};

use common::ids::Oid;
use functions::context::SessionSettings;
use tree::{
    Assignment, Body, Column, ColumnRef, ItemId, Kind, Node, Query, RelationRef, Source, SourceKind,
};

/// The columns that a query cannot do without, as relation and attnum. As in PostgreSQL, a whole
/// row depends on none of its columns until a field is selected from it.
pub fn columns_used(query: &Query, settings: &SessionSettings) -> BTreeSet<(Oid, i16)> {
    let sources: HashMap<ItemId, &Source> =
        Node::Query(query).sources().map(|it| (it.item.id, it)).collect();
    let (mut named, mut rows, mut fields) = (Vec::new(), Vec::new(), Vec::new());
    for value in Node::Query(query).expressions() {
        match &value.kind {
            Kind::Column(column) => named.push(*column),
            Kind::WholeRow(item) => rows.push(*item),
            Kind::Field(row, at) => fields.extend(row.ty.row_definition().map(|row| (row, *at))),
            _ => {}
        }
    }
    for Source { kind, item, .. } in sources.values() {
        let own = match kind {
            SourceKind::Relation(relation, _) if !fields.is_empty() => {
                settings.types.of_relation(relation.oid).map(|it| it.oid)
            }
            // Aliases go by position, which would shift if one of these columns were dropped.
            SourceKind::Joined(_, Some(columns)) => {
                named.extend(&columns[..item.aliases.unwrap_or(0)]);
                None
            }
            _ => continue,
        };
        let is_selected = |column: &&Column| {
            fields.iter().any(|(row, at)| match own {
                Some(oid) => row.oid == oid && usize::try_from(column.number) == Ok(at + 1),
                None => {
                    row.is_anonymous()
                        && rows.contains(&item.id)
                        && row.attributes[*at].name == column.name
                }
            })
        };
        named.extend(
            item.columns
                .iter()
                .filter(is_selected)
                .map(|it| ColumnRef { item: item.id, number: it.number }),
        );
    }
    let of_relation = |mut column: ColumnRef| loop {
        let Source { kind, item, .. } = sources.get(&column.item)?;
        match kind {
            SourceKind::Relation(relation, _) => return Some((relation.oid, column.number)),
            SourceKind::Joined(_, Some(columns)) => {
                column = columns[item.position(column.number)?]
            }
            _ => return None,
        }
    };
    named.into_iter().filter_map(of_relation).collect()
}

/// The relations that a statement reads or writes, once for each mention.
pub fn relations_used(query: &Query) -> impl Iterator<Item = RelationRef> {
    Node::Query(query).walk(|_| true).filter_map(|node| match node {
        Node::Query(it) => it.target().map(|target| target.relation),
        Node::Source(Source { kind: SourceKind::Relation(relation, _), .. }) => Some(*relation),
        _ => None,
    })
}

/// The further columns of an action of a rule: those of its target, and of the rule's `relation`.
pub fn changed_columns(action: &Query, relation: Oid) -> BTreeSet<(Oid, i16)> {
    let (mut rows, mut used) =
        (HashMap::from([(ItemId::OLD, relation), (ItemId::NEW, relation)]), BTreeSet::new());
    for query in Node::Query(action).queries() {
        let Some((target, list)) = query.target().zip(query.returning()) else { continue };
        let (inserted, conflict, updated): (&[_], _, &[_]) = match &query.body {
            Body::Insert(it) => (&it.columns, it.on_conflict.as_ref(), &[]),
            Body::Update(it) => (&[], None, &it.assignments),
            _ => (&[], None, &[]),
        };
        let assigned =
            conflict.map_or(updated, |it| &it.assignments).iter().flat_map(|it| match it {
                Assignment::Column(column, _) => std::slice::from_ref(column),
                Assignment::Row(columns, _) => columns,
            });
        used.extend(assigned.chain(inserted).map(|column| (target.relation.oid, column.attnum)));
        let items = list
            .versions
            .iter()
            .flatten()
            .chain([&target.item])
            .chain(conflict.map(|it| &it.excluded));
        rows.extend(items.map(|item| (item.id, target.relation.oid)));
    }
    used.extend(Node::Query(action).expressions().filter_map(|value| match value.kind {
        Kind::Column(it) => Some((*rows.get(&it.item)?, it.number)),
        _ => None,
    }));
    used
}
