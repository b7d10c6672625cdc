//! The reads of [shared queries](logical::shared). Such a query is planned once, for all its rows.

use datafusion::error::Result;
use logical::slots::Slot;

use super::{PipelineBuilder, Planner};
use crate::access::paths::Requirements;
use crate::cost;
use crate::steps::{SharedScan, Step};
use crate::symbols::Usage;

/// A number of wanted rows that is meant to change no estimate.
const ALL_ROWS: f64 = 1e15;

impl Planner<'_> {
    pub(super) fn shared_scan(
        &mut self,
        id: Slot,
        slots: &[Slot],
        line: &mut PipelineBuilder,
    ) -> Result<()> {
        let symbols = self.symbols;
        let shared = &symbols.shared[&id];
        let (rows, estimate) = self.planned_once(id, |this| {
            // As under a limit of its own, it makes no volatile call for rows that nobody reads.
            let may_stop = symbols.has_limits
                && !shared.spans_plans
                && Usage::of_query(symbols, &shared.query).is_volatile;
            let wanted = Requirements { rows: may_stop.then_some(ALL_ROWS), ..Default::default() };
            let mut body = PipelineBuilder::alone();
            Ok((this.branch(&shared.query, &mut body, wanted)?, body.estimate))
        })?;
        line.estimate.once += cost::SHARED_SCAN;
        line.stops_early = true;
        let scan = SharedScan { id, rows, slots: slots.to_vec(), spans_plans: shared.spans_plans };
        let step = Step::Shared(Box::new(scan));
        self.push_source(line, step, estimate.rows, slots.iter().copied());
        Ok(())
    }

    /// What it costs to compute and keep the shared queries. No reader is charged for that.
    pub(super) fn cost_of_shared(&self) -> f64 {
        let planned = self.symbols.shared.keys().filter_map(|id| self.shared.get(id));
        planned.map(|(_, estimate)| estimate.total() + estimate.rows * cost::STEP_ROW).sum()
    }
}
