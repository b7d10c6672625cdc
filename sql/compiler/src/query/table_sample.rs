//! TABLESAMPLE: BERNOULLI is a filter that takes each row, or not, by itself. SYSTEM is a scan of
//! some blocks if its arguments are known before any row is read, and otherwise the same filter.

use std::sync::Arc;

use binder::schema::ROW_KEY;
use common::datum::Datum;
use common::types::Scalar;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};
use functions::effects::{has_subquery, waits};
use functions::resolve;
use functions::routines::has_call;
use functions::typed_expr::TypedExpr;
use tree::Sample;

use crate::context::Compiler;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::providers::{provider, source_of};
use crate::context::relation::filter;
use crate::context::scope::{Scope, Source};
use crate::error::Result;

/// Hexadecimal digits of a row's hash that decide.
const DIGITS: i32 = 7;

impl Compiler<'_> {
    pub(crate) fn sampled(
        &self,
        source: Source,
        sample: &Sample,
        (outer, ctes): (Option<&Environment<'_>>, Option<&Ctes<'_>>),
    ) -> Result<Source> {
        let row = source.scope.tables.first().and_then(|table| table.row.as_ref());
        let scanned = match &source.plan {
            LogicalPlan::TableScan(scan) => Some(scan.table_name.clone()),
            _ => row.map(|row| row.reference.clone()),
        };
        let scanned = scanned.ok_or_else(binder::error::cannot_sample)?;
        let Sample { is_by_blocks, percent, seed } = sample;
        let cx = self.cx();
        let scope = Scope::default();
        let env = Environment::new(&scope, outer, ctes, "functions in FROM");

        let percent = self.once(resolve::sample_percentage(self.expression(percent, &env)?))?;
        let seed = seed
            .as_ref()
            .map(|seed| self.once(resolve::sample_seed(self.expression(seed, &env)?)))
            .transpose()?;
        let values = std::iter::once(&percent).chain(&seed).map(|value| value.expr.clone());
        if *is_by_blocks
            && let Some(plan) = self.by_blocks(&source.plan, &scanned, values.collect())?
        {
            return Ok(Source { plan, scope: source.scope });
        }
        let random = match seed {
            None => resolve::call(&cx, "random", Vec::new(), false)?,
            Some(seed) => {
                let key = TypedExpr::new(
                    Expr::Column(Column::new(Some(scanned), ROW_KEY)),
                    Scalar::Bytea,
                );
                self.seeded_random(key, self.cast_to(seed, Scalar::Text.into())?)?
            }
        };
        let hundred = resolve::literal(&Datum::Float8(100.0), Scalar::Float8.into());
        let scaled = resolve::binary_operator(&cx, "*", random, hundred)?;
        let taken = resolve::binary_operator(&cx, "<", scaled, percent)?;
        Ok(Source { plan: filter(source.plan, taken.expr)?, scope: source.scope })
    }

    /// The plan with a sample of blocks in place of the scan of that name.
    fn by_blocks(
        &self,
        plan: &LogicalPlan,
        scanned: &TableReference,
        arguments: Vec<Expr>,
    ) -> Result<Option<LogicalPlan>> {
        let needs_plan = |value: &Expr| {
            value.contains_outer() || has_subquery(value) || has_call(value) || waits(value)
        };
        if arguments.iter().any(needs_plan) {
            return Ok(None);
        }
        let sampled = plan.clone().transform_up(|node| {
            if let LogicalPlan::TableScan(scan) = &node
                && scan.table_name == *scanned
                && let Some(source) = self
                    .view
                    .sampled(&provider(Arc::clone(&scan.source)))
                    .as_ref()
                    .and_then(source_of)
            {
                let scan = TableScan { source, filters: arguments.clone(), ..scan.clone() };
                return Ok(Transformed::yes(LogicalPlan::TableScan(scan)));
            }
            Ok(Transformed::no(node))
        })?;
        Ok(sampled.transformed.then_some(sampled.data))
    }

    /// A number from 0 to 1 that a row always has for a seed.
    fn seeded_random(&self, key: TypedExpr, seed: TypedExpr) -> Result<TypedExpr> {
        let cx = self.cx();
        let text =
            |value: &str| resolve::literal(&Datum::Text(value.to_owned()), Scalar::Text.into());
        let number = |value: i32| resolve::literal(&Datum::Int4(value), Scalar::Int4.into());
        let key = resolve::call(&cx, "encode", vec![key, text("hex")], false)?;
        let hash = resolve::call(
            &cx,
            "md5",
            vec![resolve::binary_operator(&cx, "||", key, seed)?],
            false,
        )?;
        // 28 bits, as a number by way of bytea.
        let digits = resolve::call(&cx, "substr", vec![hash, number(1), number(DIGITS)], false)?;
        let padded = resolve::binary_operator(&cx, "||", text("0"), digits)?;
        let bytes = resolve::call(&cx, "decode", vec![padded, text("hex")], false)?;
        let float = |value: f64| resolve::literal(&Datum::Float8(value), Scalar::Float8.into());
        let mut sum = float(0.0);
        for at in 0..4 {
            let byte = resolve::call(&cx, "get_byte", vec![bytes.clone(), number(at)], false)?;
            sum = resolve::binary_operator(
                &cx,
                "+",
                resolve::binary_operator(&cx, "*", sum, float(256.0))?,
                byte,
            )?;
        }
        let whole = float(16f64.powi(DIGITS));
        Ok(resolve::binary_operator(&cx, "/", sum, whole)?)
    }
}
