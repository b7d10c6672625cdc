//! Which key, foreign key or index of a partition stands for one of its partitioned table.
//!
//! A partitioned table has no rows, so its constraints hold only because each partition has a
//! *counterpart* of them. The catalog stores no link between the two. A counterpart is one with the
//! same definition, which here means that it accepts the same rows, at the same time and with the
//! same effects. Where a table has several that are the same, each gets its own, in the order of
//! their creation.

use std::sync::Arc;

use catalog::objects::{
    Enforcement, ForeignKey, Index, IndexColumn, IndexState, Table, UniqueConstraint,
};
use catalog::state::CatalogState;
use common::ids::Oid;

/// A partitioned table, and a table that is or becomes one of its partitions, at any level.
pub struct Counterparts<'a> {
    whole: Side<'a>,
    partition: Side<'a>,
}

/// A table with its indexes.
struct Side<'a> {
    table: &'a Table,
    indexes: Vec<&'a Index>,
}

impl<'a> Counterparts<'a> {
    /// Pairs the constraints and indexes of two tables.
    pub fn new(state: &'a CatalogState, whole: &'a Table, partition: &'a Table) -> Self {
        Self {
            whole: Side::new(whole, state.indexes_of(whole)),
            partition: Side::new(partition, state.indexes_of(partition)),
        }
    }

    /// The same for a partition and its parent; `None` for a table that is no partition.
    pub fn with_parent(state: &'a CatalogState, partition: &'a Table) -> Option<Self> {
        let parent = partition.parents.first().filter(|_| partition.partition_bound.is_some())?;
        Some(Self::new(state, state.table_ref(*parent)?, partition))
    }

    /// The same for two tables of which only some indexes matter.
    pub(crate) fn among(
        (whole, of_whole): (&'a Table, &'a [Arc<Index>]),
        (partition, of_partition): (&'a Table, &'a [Arc<Index>]),
    ) -> Self {
        Self {
            whole: Side::new(whole, of_whole.iter()),
            partition: Side::new(partition, of_partition.iter()),
        }
    }

    /// The partitioned table.
    pub fn whole(&self) -> &'a Table {
        self.whole.table
    }

    /// Each PRIMARY KEY and UNIQUE constraint of the partitioned table, with its counterpart.
    pub fn keys(&self) -> Vec<(&'a UniqueConstraint, Option<&'a UniqueConstraint>)> {
        let own = self.partition.table.keys().collect();
        paired(self.whole.table.keys(), own, |model, own| self.is_same_key(model, own))
    }

    /// Each foreign key of the partitioned table, with its counterpart.
    pub fn foreign_keys(&self) -> Vec<(&'a ForeignKey, Option<&'a ForeignKey>)> {
        let own = self.partition.table.foreign_keys.iter().collect();
        paired(self.whole.table.foreign_keys.iter(), own, |model, own| {
            self.is_same_foreign_key(model, own)
        })
    }

    /// Each index of the partitioned table that belongs to no constraint, with its counterpart.
    /// That may be the index of a key that the partition has by itself.
    pub fn indexes(&self) -> Vec<(&'a Index, Option<&'a Index>)> {
        let inherited: Vec<Oid> = self.keys().iter().filter_map(|it| Some(it.1?.oid)).collect();
        let own_keys = self.partition.table.keys().filter(|key| !inherited.contains(&key.oid));
        let of_keys = own_keys.filter_map(|key| self.partition.index_of(key));
        let mut own: Vec<_> =
            self.partition.plain_indexes().chain(of_keys.filter(|it| it.unique)).collect();
        // What an interrupted build has left stands back.
        own.sort_by_key(|index| index.state != IndexState::Ready);
        paired(self.whole.plain_indexes(), own, |model, own| self.is_same_index(model, own))
    }

    /// The name of the counterpart of the partitioned table's key or foreign key with this name.
    pub fn name_in_partition(&self, name: &str) -> Option<&'a str> {
        self.names().into_iter().find(|(model, _)| *model == name).map(|(_, own)| own)
    }

    /// The name of the key or foreign key whose counterpart has this name.
    pub fn name_in_whole(&self, name: &str) -> Option<&'a str> {
        self.names().into_iter().find(|(_, own)| *own == name).map(|(model, _)| model)
    }

    fn names(&self) -> Vec<(&'a str, &'a str)> {
        let keys = self.keys().into_iter().filter_map(|(it, own)| Some((&*it.name, &*own?.name)));
        let foreign = self.foreign_keys().into_iter();
        keys.chain(foreign.filter_map(|(it, own)| Some((&*it.name, &*own?.name)))).collect()
    }

    /// Whether a key of the partition is the same as one of the partitioned table. Included
    /// columns do not count, because the key by which rows are stored has none. Nor does being
    /// primary, because a partition has its table's NOT NULL constraints anyway.
    pub fn is_same_key(&self, model: &UniqueConstraint, own: &UniqueConstraint) -> bool {
        let rules = |side: &Side<'_>, key: &UniqueConstraint| {
            let equal_nulls = side.index_of(key).is_some_and(|index| index.nulls_not_distinct);
            (side.table.timing_of(key), equal_nulls)
        };
        self.are_same_columns(&model.columns, &own.columns)
            && rules(&self.whole, model) == rules(&self.partition, own)
    }

    /// A key that is not validated cannot stand for one that is.
    fn is_same_foreign_key(&self, model: &ForeignKey, own: &ForeignKey) -> bool {
        let rules = |key: &ForeignKey| {
            let timing = (key.is_deferrable, key.initially_deferred, key.not_enforced);
            let actions = (key.on_delete, key.on_update);
            (key.referenced, key.unique, key.is_full, key.has_period, actions, timing)
        };
        rules(model) == rules(own)
            && model.referenced_columns == own.referenced_columns
            && self.are_same_columns(&model.columns, &own.columns)
            && self.are_same_columns(&model.set_columns, &own.set_columns)
            && (own.is_validated || !model.is_validated)
    }

    /// Whether an index of the partition is the same as one of the partitioned table.
    pub fn is_same_index(&self, model: &Index, own: &Index) -> bool {
        let is_same_column = |(model, own): (&IndexColumn, &IndexColumn)| {
            self.are_same_columns(&[model.attnum], &[own.attnum])
                && model.expression.as_ref().map(|it| &it.definition)
                    == own.expression.as_ref().map(|it| &it.definition)
                && (model.descending, model.nulls_first) == (own.descending, own.nulls_first)
                && model.operator_class == own.operator_class
                && model.collation_in(self.whole.table) == own.collation_in(self.partition.table)
        };
        (model.unique, model.nulls_not_distinct) == (own.unique, own.nulls_not_distinct)
            && model.method == own.method
            && model.columns.len() == own.columns.len()
            && model.columns.iter().zip(&own.columns).all(is_same_column)
            && self.are_same_columns(&model.include, &own.include)
            && model.predicate.as_ref().map(|it| &it.definition)
                == own.predicate.as_ref().map(|it| &it.definition)
    }

    /// The two tables may have their columns at different positions, so names are compared.
    fn are_same_columns(&self, of_whole: &[i16], of_partition: &[i16]) -> bool {
        let own = of_partition.iter().map(|attnum| self.partition.name_of(*attnum));
        of_whole.iter().map(|attnum| self.whole.name_of(*attnum)).eq(own)
    }
}

impl<'a> Side<'a> {
    fn new(table: &'a Table, indexes: impl Iterator<Item = &'a Arc<Index>>) -> Self {
        Self { table, indexes: indexes.map(Arc::as_ref).collect() }
    }

    fn name_of(&self, attnum: i16) -> Option<&'a str> {
        self.table.column(attnum).map(|column| column.name.as_str())
    }

    fn index_of(&self, key: &UniqueConstraint) -> Option<&'a Index> {
        self.indexes.iter().copied().find(|index| key.enforced_by == Enforcement::Index(index.oid))
    }

    fn plain_indexes(&self) -> impl Iterator<Item = &'a Index> {
        let is_plain = |index: &&Index| {
            self.table.uniques.iter().all(|key| key.enforced_by != Enforcement::Index(index.oid))
        };
        self.indexes.iter().copied().filter(is_plain)
    }
}

/// Gives each model the first of the `free` ones that fits it and that no earlier model has taken.
fn paired<'a, T>(
    models: impl Iterator<Item = &'a T>,
    mut free: Vec<&'a T>,
    fits: impl Fn(&T, &T) -> bool,
) -> Vec<(&'a T, Option<&'a T>)> {
    let pair = |model: &'a T| {
        let found = free.iter().position(|own| fits(model, own));
        (model, found.map(|at| free.remove(at)))
    };
    models.map(pair).collect()
}
