//! The steps that read a table by an access, and a system relation by its probes.

use std::sync::Arc;

use datafusion::error::Result;
use datafusion::logical_expr::Expr;
use logical::relation::{SystemItem, TableItem};

use super::{PipelineBuilder, Planner};
use crate::access::nearest::NearestIndex;
use crate::access::paths::{Access, AccessPath, Bounds, TablePaths};
use crate::access::probes::{Equality, Probes};
use crate::access::terms::Term;
use crate::cost;
use crate::operand::Operand;
use crate::steps::{NearestRead, Path, Read, Step, SystemRead};

/// The width of an `ivfflat` search: this, and so much more for each probe.
const IVFFLAT_WIDTH: usize = 32;
const WIDTH_PER_PROBE: usize = 8;
/// Ranking one in so many rows of a table costs about as much as its exact search.
const RANKED_PART: f64 = 32.0;

impl Planner<'_> {
    /// `share` of the access's rows are expected to be read.
    pub(super) fn read(
        &mut self,
        line: &mut PipelineBuilder,
        (item, table): (&TableItem, &TablePaths<'_>),
        (access, share): (&Access<'_>, f64),
        conditions: &[&Expr],
    ) -> Result<()> {
        let paths: Vec<Path> = access
            .paths
            .iter()
            .map(|access_path| self.path(line, access_path))
            .collect::<Result<_>>()?;
        let mut used: Vec<usize> = access
            .paths
            .iter()
            .flat_map(|access_path| access_path.alternatives.iter().flat_map(Bounds::all))
            .map(|term| term.condition)
            .collect();
        used.sort_unstable();
        used.dedup();
        let nearest = access.nearest.map(|it| self.nearest(line, it, table)).transpose()?;
        let stops_early = access.stops_early && !access.is_unique;
        let scan = (access.exact.is_empty() && access.order.columns == 0).then(|| Path {
            structure: Arc::clone(table.own_structure()),
            alternatives: vec![Bounds { equal: Vec::new(), range: Vec::new() }],
            partitions: None,
            operands: Vec::new(),
            is_by_key: false,
            is_correlated: false,
        });
        let (rows, is_single) = (access.rows * share, line.is_single && access.is_unique);
        line.estimate.cost +=
            line.estimate.rows * (access.setup() + (access.cost - access.setup()) * share);
        line.estimate.once += cost::ROUND;
        line.stops_early |= stops_early;
        let read = Read {
            item: item.clone(),
            row_types: item.table.row_types().into(),
            missing: item.table.missing_values().into(),
            paths,
            scan,
            id: table.read_id(access.paths[0].structure),
            rows,
            order: access.order,
            stops_early,
            conditions: used.into_iter().map(|at| conditions[at].clone()).collect(),
            gives: Vec::new(),
            covered: None,
            nearest,
        };
        self.push_source(line, Step::Read(Box::new(read)), rows, item.slots());
        line.is_single = is_single;
        Ok(())
    }

    fn nearest(
        &mut self,
        line: &mut PipelineBuilder,
        (by, target): (&NearestIndex, &Expr),
        table: &TablePaths<'_>,
    ) -> Result<NearestRead> {
        self.searches += 1;
        let settings = self.options.vectors;
        Ok(NearestRead {
            by: by.clone(),
            target: Operand::new(target, by.ty, |value| self.value(line, value))?,
            width: match by.graphs.lists {
                Some(_) => IVFFLAT_WIDTH + WIDTH_PER_PROBE * settings.probes,
                None => settings.ef_search,
            },
            budget: (table.table_rows() / RANKED_PART) as usize,
            rows_max: settings.max_scan_tuples,
        })
    }

    pub(super) fn system_read(
        &mut self,
        line: &mut PipelineBuilder,
        item: &SystemItem,
        probes: &Probes<'_>,
        rows: f64,
    ) -> Result<()> {
        let (usable, mut read) = (
            line.available.clone(),
            SystemRead { item: item.clone(), probes: Vec::new(), conditions: Vec::new() },
        );
        for probe in probes.usable(&usable) {
            let compiled = |equality: &Equality<&Expr>| {
                Ok(Equality {
                    column: equality.column,
                    value: self.value(line, equality.value)?,
                    ty: equality.ty,
                })
            };
            read.probes.push(probe.equalities.iter().map(compiled).collect::<Result<_>>()?);
            read.conditions.push(probe.condition.clone());
        }
        self.push_source(line, Step::System(Box::new(read)), rows, item.slots.clone());
        Ok(())
    }

    fn path(&mut self, line: &mut PipelineBuilder, path: &AccessPath<'_>) -> Result<Path> {
        let mut operands = Vec::new();
        let mut tests = |terms: &[&Term]| {
            let mut position = |value: &Expr, ty| {
                operands.push(Operand::new(value, ty, |value| self.value(line, value))?);
                Ok(operands.len() - 1)
            };
            terms
                .iter()
                .map(|term| term.test.try_map(|value| position(value, term.value_type)))
                .collect::<Result<Vec<_>>>()
        };
        let mut placed = |bounds: &Bounds<&Term>| {
            Ok(Bounds { equal: tests(&bounds.equal)?, range: tests(&bounds.range)? })
        };
        let alternatives: Vec<_> =
            path.alternatives.iter().map(&mut placed).collect::<Result<_>>()?;
        let partitions = path.partitions.as_ref().map(placed).transpose()?;
        let structure = Arc::clone(path.structure);
        Ok(Path {
            is_by_key: structure.index.is_none()
                && alternatives
                    .iter()
                    .all(|bounds| bounds.equal.len() == structure.key.columns.len()),
            is_correlated: operands.iter().any(|operand| operand.of_row().is_some()),
            structure,
            alternatives,
            partitions,
            operands,
        })
    }
}
