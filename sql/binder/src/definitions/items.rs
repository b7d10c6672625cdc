//! Brings the items of a stored query up to date. The columns that it does not use may have been
//! dropped or altered since, and composite types may have other fields. Columns keep their numbers.

use std::collections::HashMap;
use std::sync::Arc;

use common::error::Report;
use common::sqlstate::SqlState;
use common::types::SqlType;
use tree::{
    Changer, Column, ColumnRef, ExpandedRow, Expr, FromItem, Item, ItemId, JoinCondition, Kind,
    RelationRef, Source, SourceKind,
};

use crate::schema::CatalogView;
use crate::typing::record_of;

/// Fails if a relation is gone.
pub(super) fn refresh(tree: &mut Expr, catalog: &dyn CatalogView) -> Result<(), Report> {
    let mut items = Items { catalog, derived: HashMap::new(), outcome: Ok(()) };
    items.expr(tree);
    items.outcome
}

struct Items<'a> {
    catalog: &'a dyn CatalogView,
    /// The joins and functions so far.
    derived: HashMap<ItemId, Arc<Item>>,
    outcome: Result<(), Report>,
}

impl Changer for Items<'_> {
    fn relation_item(&mut self, relation: RelationRef, item: &mut Arc<Item>) {
        let Some(info) = self.catalog.relation_in_version(relation.oid, relation.version) else {
            let message = format!("relation \"{}\" does not exist", item.name);
            self.outcome = Err(Report::new(SqlState::UNDEFINED_TABLE, message));
            return;
        };
        let position = |number| info.columns.binary_search_by_key(&number, |it| it.attnum).ok();
        keep_present(item, |column| Some(info.columns[position(column.number)?].ty));
    }

    fn source(&mut self, source: &mut Source) {
        source.change_parts(self);
        match &mut source.kind {
            SourceKind::Joined(inner, Some(shown)) => {
                let mut all = shown.iter();
                keep_present(&mut source.item, |_| type_in(inner, *all.next()?));
                shown.retain(|column| type_in(inner, *column).is_some());
            }
            SourceKind::Functions { calls, .. } => {
                let item = Arc::make_mut(&mut source.item);
                let mut numbers = (1..=i16::MAX).skip(item.columns.len());
                calls
                    .iter()
                    .flat_map(|it| &it.rows)
                    .rev()
                    .for_each(|row| expand(item, row, &mut numbers));
            }
            _ => return,
        }
        self.derived.insert(source.item.id, Arc::clone(&source.item));
    }

    fn expr(&mut self, expr: &mut Expr) {
        if let Kind::WholeRow(id) = &expr.kind
            && let Some(item) = self.derived.get(id)
            && expr.ty.row_definition().is_some_and(|row| row.is_anonymous())
        {
            expr.ty = record_of(item.columns.iter().map(|it| (it.name.clone(), it.ty)));
        }
        expr.change_parts(self);
    }
}

/// Gives each column its present type, and removes those that have none.
fn keep_present(item: &mut Arc<Item>, mut present: impl FnMut(&Column) -> Option<SqlType>) {
    let Item { columns, aliases, .. } = Arc::make_mut(item);
    let last_alias = columns[..aliases.unwrap_or(0)].last().map_or(0, |it| it.number);
    columns.retain_mut(|column| present(column).map(|ty| column.ty = ty).is_some());
    *aliases = aliases.map(|_| columns.partition_point(|it| it.number <= last_alias));
}

/// The type of a column of some joins.
fn type_in(joins: &FromItem, column: ColumnRef) -> Option<SqlType> {
    let of = |item: &Item| {
        Some(item.columns[(item.id == column.item).then(|| item.position(column.number))??].ty)
    };
    let merged = joins.joins.iter().find_map(|join| match &join.condition {
        JoinCondition::Using(item, _) => of(item),
        _ => None,
    });
    merged.or_else(|| {
        joins.sources().find_map(|source| match &source.kind {
            SourceKind::Joined(inner, None) => type_in(inner, column),
            _ => of(&source.item),
        })
    })
}

/// Replaces the columns of a composite value with its present fields.
fn expand(item: &mut Item, row: &ExpandedRow, numbers: &mut impl Iterator<Item = i16>) {
    let Some(definition) = row.ty.row_definition() else { return };
    let columns = definition.visible().map(|(at, field)| match row.fields.binary_search(&at) {
        Ok(known) => Column { ty: field.ty, ..item.columns[row.first + known].clone() },
        Err(_) => {
            Column { name: field.name.clone(), ty: field.ty, number: numbers.next().unwrap_or(0) }
        }
    });
    let columns: Vec<Column> = columns.collect();
    item.columns.splice(row.columns(), columns);
}
