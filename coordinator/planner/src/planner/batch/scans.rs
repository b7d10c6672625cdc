//! The leaves of a subtree. A scan reads a table by its own key; indexes are for the row executor.

use std::sync::Arc;

use batch::access::table::PartitaTable;
use batch::access::table_tree::TableTree;
use common::row::{ROW_KEY, ROW_VERSION, ROW_XMIN, TABLE_OID};
use datafusion::catalog::TableProvider;
use datafusion::common::{Column, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::error::Result;
use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, TableScanBuilder, TableSource};
use functions::evaluation::barrier::Barrier;
use functions::evaluation::chains::{conjunction, disjunction};
use logical::relation::{Block, Item, TableItem};
use logical::slots::{Slot, SlotSet};

use super::builder::{Builder, Size, Subtree};
use crate::access::paths::TablePaths;
use crate::cost;
use crate::planner::Planner;

/// The rows of a table provider that does not know them.
const PROVIDED_ROWS: usize = 1_000;

impl Builder<'_, '_> {
    /// A table under its own conditions. `others` are those that also name other items.
    pub(super) fn table(
        &mut self,
        item: &TableItem,
        own: &[Expr],
        others: &[Expr],
    ) -> Result<Subtree> {
        let slots: SlotSet = item.slots().collect();
        let implied = others.iter().filter_map(|condition| self.implied(condition, &slots));
        let (scanned, size) =
            self.table_size(item, &implied.chain(own.to_vec()).collect::<Vec<_>>())?;
        let rows = match item.barriers.split_last() {
            Some((beneath, inner)) => {
                let conditions = beneath.iter().filter(|one| self.needs(one).is_subset(&slots));
                let table = Item::Table(TableItem { barriers: inner.to_vec(), ..item.clone() });
                let block = Block { items: vec![table], conditions: conditions.cloned().collect() };
                let mut visible = behind_barrier(self.block(&block, None)?);
                visible.size.rows *= scanned / size.unfiltered;
                visible
            }
            None => {
                let plan = self.scan(item, PartitaTable::source(&item.table), &slots)?;
                let cost = cost::BATCH_SCAN + scanned * cost::BATCH_ROW;
                let all = Subtree::new(plan, slots, Size { rows: scanned, ..size }, cost);
                Subtree { home: Some(item.clone()), ..all }
            }
        };
        self.filter(rows, own, size.rows / scanned)
    }

    pub(super) fn tree(&mut self, item: &TableItem, conditions: &[Expr]) -> Result<Subtree> {
        let slots: SlotSet = (item.first..=item.oid_slot()).collect();
        let plan = self.scan(item, TableTree::source(&item.table), &slots)?;
        let (mut all, mut rows) = (Subtree::new(plan, slots, Size::of(1.0), 0.0), 1.0);
        for member in self.planner.members(item, conditions)? {
            let (scanned, size) = self.table_size(&member, conditions)?;
            all.cost += cost::BATCH_SCAN + scanned * cost::BATCH_ROW;
            all.size.rows += scanned;
            all.size.unfiltered += size.unfiltered;
            rows += size.rows;
        }
        let share = rows / all.size.rows;
        self.filter(all, conditions, share)
    }

    pub(super) fn provided(
        &self,
        provider: &Arc<dyn TableProvider>,
        arguments: &[Expr],
        slots: &[Slot],
    ) -> Result<Subtree> {
        let known = provider.statistics().and_then(|known| known.num_rows.get_value().copied());
        let rows = known.unwrap_or(PROVIDED_ROWS) as f64;
        let name = TableReference::bare(format!("r{}", slots[0]));
        let mut scan =
            TableScanBuilder::new(name, provider_as_source(Arc::clone(provider))).build()?;
        scan.filters = arguments.to_vec();
        let cost = cost::BATCH_SCAN + rows * cost::BATCH_ROW;
        self.renamed(
            Subtree::new(LogicalPlan::TableScan(scan), SlotSet::new(), Size::of(rows), cost),
            slots,
        )
    }

    fn scan(
        &mut self,
        item: &TableItem,
        source: Arc<dyn TableSource>,
        slots: &SlotSet,
    ) -> Result<LogicalPlan> {
        let table = TableReference::bare(format!("r{}", item.first));
        let visible = item.positions.iter().map(|at| item.table.columns[*at].name.as_str());
        let names = visible.chain([ROW_KEY, ROW_VERSION, ROW_XMIN, TABLE_OID]);
        let columns = names.map(|name| Column::new(Some(table.clone()), name));
        self.scanned.extend(slots.iter().copied().zip(columns));
        Ok(LogicalPlan::TableScan(TableScanBuilder::new(table, source).build()?))
    }

    /// The rows that are scanned, and those that the conditions leave.
    fn table_size(&self, item: &TableItem, conditions: &[Expr]) -> Result<(f64, Size)> {
        let Planner { symbols, estimator, .. } = *self.planner;
        let exprs: Vec<&Expr> = conditions.iter().collect();
        let needs: Vec<SlotSet> = exprs.iter().map(|expr| symbols.needs(expr)).collect();
        let paths = TablePaths::new(item, (&exprs, &needs), (symbols, estimator), false)?;
        let named = (0..exprs.len()).filter(|at| !needs[*at].is_empty());
        let (unfiltered, scanned) = (paths.table_rows(), paths.scanned_rows().max(1.0));
        let rows = unfiltered * named.map(|at| paths.share(at)).product::<f64>();
        Ok((scanned, Size { rows: rows.clamp(1.0, scanned), unfiltered }))
    }

    /// What an OR over several tables says of one of them. Filter pushdown derives the same.
    fn implied(&self, condition: &Expr, slots: &SlotSet) -> Option<Expr> {
        let is_own = |part: &&Expr| self.needs(part).is_subset(slots);
        let own =
            |branch| conjunction(split_conjunction(branch).into_iter().filter(is_own).cloned());
        let branches = Some(split_binary(condition, Operator::Or)).filter(|all| all.len() > 1)?;
        disjunction(branches.into_iter().map(own).collect::<Option<Vec<_>>>()?)
    }
}

pub(super) fn behind_barrier(input: Subtree) -> Subtree {
    Subtree { plan: Arc::new(Barrier::over(Arc::unwrap_or_clone(input.plan))), ..input }
}
