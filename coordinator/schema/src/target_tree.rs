//! The tables whose rows a statement changes when it names one: that table, and those that inherit
//! from it.
//!
//! A plan gives the named table's columns of each row, and the oid of the row's own table
//! ([`compiler::bound::ROW_IDENTITY`]). The row is then changed as one of that table, with its own
//! constraints, indexes and triggers; its other columns stay.

use std::collections::HashMap;
use std::sync::Arc;

use catalog::objects::{Enforcement, UniqueConstraint};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::Report;
use common::ids::{CatalogVersion, Oid};
use functions::context::SessionSettings;
use types::format_settings::FormatSettings;

use crate::counterparts::Counterparts;
use crate::partition_routing::PartitionRouter;
use crate::schema_view::SchemaView;
use crate::target_table::TargetTable;
use crate::write_set::Refusal;

/// See the module.
pub struct TargetTree {
    /// The named table comes first.
    members: Vec<Member>,
    /// Positions among the members; empty when there is one.
    by_oid: HashMap<Oid, usize>,
    /// How the rows are routed, when the named table is declaratively partitioned.
    division: Option<Arc<PartitionRouter>>,
}

/// One of the tables.
pub struct Member {
    pub target: Arc<TargetTable>,
    /// For each visible column of the named table, its position among the visible columns of this
    /// one; `None`: they are the same.
    positions: Option<Vec<usize>>,
}

impl TargetTree {
    /// The tables that changing the rows of one changes.
    pub fn new(view: &SchemaView, named: Oid, settings: &SessionSettings) -> Result<Self, Report> {
        let gone = || Report::internal("the target of a change has gone");
        let root = view.target_table(named, settings)?.ok_or_else(gone)?;
        let mut tree = Self {
            members: vec![Member { target: root, positions: None }],
            by_oid: HashMap::new(),
            division: None,
        };
        tree.division = view.division(&tree.root().table);
        if view.state().children(named).next().is_none() {
            return Ok(tree);
        }
        for heir in view.state().descendants(named) {
            let position = |name: &String| {
                heir.visible_columns().position(|column| column.name == *name).ok_or_else(gone)
            };
            let positions = tree
                .root()
                .table
                .visible_columns()
                .map(|column| position(&column.name))
                .collect::<Result<Vec<usize>, _>>()?;
            let target = view.target_table(heir.oid, settings)?.ok_or_else(gone)?;
            tree.members.push(Member { target, positions: Some(positions) });
        }
        tree.by_oid = tree
            .members
            .iter()
            .enumerate()
            .map(|(at, member)| (member.target.table.oid, at))
            .collect();
        Ok(tree)
    }

    /// The named table.
    pub fn root(&self) -> &Arc<TargetTable> {
        &self.members[0].target
    }

    /// The catalog version of all of them.
    pub fn version(&self) -> CatalogVersion {
        self.root().version
    }

    /// All of them, the named one first.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// The position of a table among the members.
    pub fn position(&self, table: Oid) -> Result<usize, Report> {
        if self.root().table.oid == table {
            return Ok(0);
        }
        self.by_oid
            .get(&table)
            .copied()
            .ok_or_else(|| Report::internal("a row is of a table that is not changed"))
    }

    /// The member whose rows are in a table.
    pub fn member(&self, table: Oid) -> Result<&Member, Report> {
        self.position(table).map(|position| &self.members[position])
    }

    /// Whether the rows are in partitions of the named table.
    pub fn is_declaratively_partitioned(&self) -> bool {
        self.division.is_some()
    }

    /// The table that a new row, with the columns of the named one, goes to.
    pub fn route(&self, row: &[Datum], format: &FormatSettings) -> Result<&Member, Report> {
        match &self.division {
            Some(division) => self.member(division.route(row, format)?),
            None => Ok(&self.members[0]),
        }
    }

    /// As [`TargetTable::duplicate_error`], of the table that it happened in.
    pub fn duplicate_error(
        &self,
        refusal: &Refusal,
        state: &CatalogState,
        format: &FormatSettings,
    ) -> Option<Report> {
        let table = state.table_of_storage(refusal.relation).map(|table| table.oid);
        let member = table.and_then(|table| self.member(table).ok());
        member
            .map_or_else(|| self.root(), |member| &member.target)
            .duplicate_error(refusal, state, format)
    }
}

impl Member {
    /// A visible row in which the named table's columns have new values.
    pub fn changed(&self, mut row: Vec<Datum>, named: Vec<Datum>) -> Vec<Datum> {
        let Some(positions) = &self.positions else { return named };
        for (value, at) in named.into_iter().zip(positions) {
            row[*at] = value;
        }
        row
    }

    /// A new visible row with these values of the named table's columns.
    pub fn placed(&self, named: Vec<Datum>) -> Vec<Datum> {
        match self.positions {
            Some(_) => self.changed(vec![Datum::Null; self.target.visible.len()], named),
            None => named,
        }
    }

    /// The named table's columns of a visible row.
    pub fn shown(&self, row: Vec<Datum>) -> Vec<Datum> {
        match &self.positions {
            Some(positions) => positions.iter().map(|at| row[*at].clone()).collect(),
            None => row,
        }
    }

    /// The key of this partition that stands for the arbiter of ON CONFLICT in the named table.
    pub fn arbiter(
        &self,
        named: &TargetTable,
        arbiter: Option<Oid>,
    ) -> Result<Option<Oid>, Report> {
        if self.positions.is_none() {
            return Ok(arbiter);
        }
        let arbiter = arbiter.map(|arbiter| {
            let pairs = Counterparts::among(
                (&named.table, &named.unique_indexes),
                (&self.target.table, &self.target.unique_indexes),
            );
            let oid = |unique: &UniqueConstraint| match unique.enforced_by {
                Enforcement::TableKey => unique.oid,
                Enforcement::Index(index) => index,
            };
            let own = pairs.keys().into_iter().find(|(model, _)| oid(model) == arbiter);
            let own = own.and_then(|(_, own)| own);
            // Any unique index with the same definition finds the same conflicts.
            let by_index = || {
                let model = named.unique_indexes.iter().find(|index| index.oid == arbiter)?;
                let mut indexes = self.target.unique_indexes.iter();
                indexes.find(|own| pairs.is_same_index(model, own)).map(|own| own.oid)
            };
            own.map(oid).or_else(by_index).ok_or_else(|| {
                Report::unsupported("ON CONFLICT on a unique index that a partition lacks")
            })
        });
        arbiter.transpose()
    }

    /// The positions in this table of visible columns of the named table.
    pub fn positions_of(&self, named: &[usize]) -> Vec<usize> {
        match &self.positions {
            Some(positions) => named.iter().filter_map(|at| positions.get(*at).copied()).collect(),
            None => named.to_vec(),
        }
    }
}
