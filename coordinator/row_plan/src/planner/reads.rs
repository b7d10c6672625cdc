//! The steps that read a table by an access, and a system relation by its probes.

use std::sync::Arc;

use arrow::datatypes::DataType;
use common::types::SqlType;
use datafusion::error::Result;
use datafusion::logical_expr::Expr;
use functions::resolve::constant;

use super::{PipelineBuilder, Planner};
use crate::access::paths::{Access, AccessPath, Bounds};
use crate::access::probes::{Equality, Probes};
use crate::access::terms::Term;
use crate::relation::{SystemItem, TableItem};
use crate::slots::parameter_of;
use crate::steps::{Operand, Path, Read, Step, SystemRead};

impl Planner<'_> {
    pub(super) fn read(
        &mut self,
        line: &mut PipelineBuilder,
        item: &TableItem,
        access: &Access<'_>,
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
        let stops_early = access.stops_early && !access.is_unique;
        self.tables.push((item.table.storage, access.is_scan() && !stops_early));
        self.calls +=
            paths.iter().map(|path| 1 + usize::from(path.structure.is_global())).sum::<usize>();
        let read = Read {
            item: item.clone(),
            row_types: item.table.row_types().into(),
            missing: item.table.missing_values().into(),
            paths,
            order: access.order,
            stops_early,
            conditions: used.into_iter().map(|at| conditions[at].clone()).collect(),
            gives: Vec::new(),
            covered: None,
        };
        line.available.extend(item.slots());
        self.push(line, Step::Read(Box::new(read)));
        Ok(())
    }

    pub(super) fn system_read(
        &mut self,
        line: &mut PipelineBuilder,
        item: &SystemItem,
        probes: &Probes<'_>,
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
        self.system_reads += 1;
        line.available.extend(item.slots.clone());
        self.push(line, Step::System(Box::new(read)));
        Ok(())
    }

    fn path(&mut self, line: &mut PipelineBuilder, path: &AccessPath<'_>) -> Result<Path> {
        let mut operands = Vec::new();
        let mut tests = |terms: &[&Term]| {
            let mut position = |value: &Expr, ty| {
                operands.push(self.operand(line, value, ty)?);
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
            is_correlated: operands.iter().any(
                |operand| matches!(operand, Operand::Computed(value, _) if !value.slots.is_empty()),
            ),
            guards: path
                .guards
                .iter()
                .map(|guard| self.condition(line, guard))
                .collect::<Result<_>>()?,
            structure,
            alternatives,
            partitions,
            operands,
        })
    }

    fn operand(
        &mut self,
        line: &mut PipelineBuilder,
        mut value: &Expr,
        ty: SqlType,
    ) -> Result<Operand> {
        // An integer is fitted to the column as it is.
        while let Expr::Cast(cast) = value
            && matches!(
                cast.field.data_type(),
                DataType::Int32 | DataType::Int64 | DataType::Decimal128(..)
            )
        {
            value = &cast.expr;
        }
        Ok(match (parameter_of(value), constant(value, ty)) {
            (Some(at), _) => Operand::Parameter(at),
            (_, Some(constant)) => Operand::Constant(constant),
            _ => Operand::Computed(self.value(line, value)?, ty),
        })
    }
}
