//! Limits. Each asks its input for no more rows than it needs, and chooses how it stops.

use datafusion::error::Result;
use datafusion::logical_expr::Expr;
use logical::relation::Relation;

use super::{PipelineBuilder, Planner};
use crate::access::paths::Requirements;
use crate::cost;
use crate::steps::{Limit, Seeding, Step, may_miss, may_probe};
use crate::symbols::Usage;

impl Planner<'_> {
    pub(super) fn limit(
        &mut self,
        input: &Relation,
        counts: [&Option<Expr>; 2],
        line: &mut PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<()> {
        let [skipped, fetched] = counts.map(|count| self.estimator.count(count.as_ref()?));
        let rows = fetched.into_iter().chain(wanted.through(&[], 0).rows).reduce(f64::min);
        let (skipped, is_single) = (skipped.unwrap_or(0.0), line.is_single);
        let all = Requirements { rows: rows.map(|rows| rows + skipped), ..Default::default() };
        let is_volatile = Usage::of_relation(self.symbols, input).is_volatile;
        let (mut other, mut exact) = (line.within(), None);
        // Its input may run twice, so that must have no effects.
        self.relation(
            input,
            line,
            Requirements { may_miss: fetched.is_some() && !is_volatile, ..all },
        )?;
        if may_miss(&line.stages) {
            self.relation(input, &mut other, all)?;
            // The steps after it may use only what both plans compute.
            line.available.retain(|slot| other.available.contains(slot));
            exact = Some(other.stages);
        }
        let [skip, fetch] = counts.map(|count| count.as_ref().map(|count| self.value(line, count)));
        let seeding = match line.stops_early {
            _ if exact.is_some() => Seeding::OneByOne,
            false => Seeding::Together,
            true if !is_single && may_probe(&line.stages) && !is_volatile => Seeding::Probing,
            true => Seeding::OneByOne,
        };
        let (skip, fetch, body) =
            (skip.transpose()?, fetch.transpose()?, std::mem::take(&mut line.stages));
        line.estimate.rows = (line.estimate.rows - skipped).max(line.estimate.rows.min(1.0));
        self.push_limit(
            line,
            Limit { body, exact, skip, fetch, condition: None, expected: None, seeding },
            rows,
        );
        Ok(())
    }

    pub(super) fn take_while(
        &mut self,
        input: &Relation,
        (condition, count): (&Expr, &Expr),
        line: &mut PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<usize> {
        let rows = self.estimator.count(count);
        self.relation(input, line, Requirements { rows, ..Default::default() })?;
        let limit = Limit {
            condition: Some(self.condition(line, condition)?),
            body: std::mem::take(&mut line.stages),
            exact: None,
            skip: None,
            fetch: None,
            expected: rows.map(|rows| (rows as usize).saturating_add(2)),
            seeding: if line.stops_early { Seeding::OneByOne } else { Seeding::Together },
        };
        self.push_limit(line, limit, rows);
        Ok(if let Relation::Window { order, .. } = input { wanted.met_by(order) } else { 0 })
    }

    fn push_limit(&mut self, line: &mut PipelineBuilder, limit: Limit, rows: Option<f64>) {
        line.estimate.rows = line.estimate.rows.min(rows.unwrap_or(f64::MAX));
        if limit.seeding == Seeding::OneByOne {
            line.estimate.cost += cost::ROUND;
        }
        line.stops_early &= limit.fetch.is_none();

        self.push(line, Step::Limit(Box::new(limit)));
    }
}
