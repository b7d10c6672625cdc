//! TABLESAMPLE: BERNOULLI is a filter that takes each row, or not, by itself. SYSTEM is a scan of
//! some blocks if its arguments are known before any row is read, and otherwise the same filter.
//! SYSTEM_ROWS takes the first rows of a random order.

use std::sync::Arc;

use binder::schema::ROW_KEY;
use common::datum::Datum;
use common::types::Scalar;
use datafusion::logical_expr::Expr;
use functions::resolve::{self, SortKey};
use functions::typed_expr::TypedExpr;
use logical::RowSource;
use logical::relation::Relation;
use tree::Sample;

use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::plan::Plan;
use crate::context::providers::source_of;
use crate::context::scope::{Scope, Source};
use crate::context::{Compiler, needs_plan};
use crate::error::Result;
use crate::operators::sources::replace_scan;

/// Hexadecimal digits of a row's hash that decide.
const DIGITS: i32 = 7;

impl Compiler<'_> {
    pub(crate) fn sampled(
        &self,
        mut source: Source,
        (relation, sample): (tree::RelationRef, &Sample),
        (outer, ctes): (Option<&Environment<'_>>, Option<&Ctes<'_>>),
    ) -> Result<Source> {
        let hidden = source.scope.tables.iter().flat_map(|table| &table.beneath);
        let key = hidden
            .map(|(name, _)| name.clone())
            .find(|it| it.name == ROW_KEY)
            .ok_or_else(binder::error::cannot_sample)?;
        let Sample { is_by_blocks, percent, seed, is_counted } = sample;
        let cx = self.cx();
        let scope = Scope::default();
        let env = Environment::new(&scope, outer, ctes, "functions in FROM");
        if *is_counted {
            let size = self.once(resolve::sample_size(self.expression(percent, &env)?))?;
            return Ok(Source { plan: self.random_rows(source.plan, size.expr)?, ..source });
        }
        let percent = self.once(resolve::sample_percentage(self.expression(percent, &env)?))?;
        let seed = seed
            .as_ref()
            .map(|seed| self.once(resolve::sample_seed(self.expression(seed, &env)?)))
            .transpose()?;
        let values = std::iter::once(&percent).chain(&seed).map(|value| value.expr.clone());
        let arguments: Vec<Expr> = values.collect();
        if *is_by_blocks
            && !arguments.iter().any(|it| it.contains_outer() || needs_plan(it))
            && let Some(RowSource::Provider(provider)) = self.by_blocks(relation)?
        {
            replace_scan(&mut source.plan.relation, &|slots| Relation::Provided {
                provider: Arc::clone(&provider),
                arguments: arguments.clone(),
                slots,
            });
            return Ok(source);
        }
        let random = match seed {
            None => resolve::call(&cx, "random", Vec::new(), false)?,
            Some(seed) => {
                let key = TypedExpr::new(Expr::Column(key), Scalar::Bytea);
                self.seeded_random(key, self.cast_to(seed, Scalar::Text.into())?)?
            }
        };
        let hundred = resolve::literal(&Datum::Float8(100.0), Scalar::Float8.into());
        let scaled = resolve::binary_operator(&cx, "*", random, hundred)?;
        let taken = resolve::binary_operator(&cx, "<", scaled, percent)?;
        Ok(Source { plan: self.filter(source.plan, taken.expr)?, scope: source.scope })
    }

    /// So many rows of a plan, chosen at random.
    fn random_rows(&self, plan: Plan, size: Expr) -> Result<Plan> {
        let width = plan.columns.len();
        let random = resolve::call(&self.cx(), "random", Vec::new(), false)?;
        let (plan, random) = self.extend(plan, random)?;
        let mut plan = if size.contains_outer() || needs_plan(&size) {
            let key = SortKey { expr: random, descending: false, nulls_first: false };
            let (plan, number) = self.with_number(plan, self.row_number(Vec::new(), vec![key])?)?;
            self.filter(plan, number.expr.lt_eq(size))?
        } else {
            let plan = self.sorted(plan, vec![random.expr.sort(true, false)])?;
            let input = Box::new(plan.relation);
            Plan { relation: Relation::Limit { input, skip: None, fetch: Some(size) }, ..plan }
        };
        plan.columns.truncate(width);
        Ok(plan)
    }

    /// What reads some blocks of a relation, if anything does.
    fn by_blocks(&self, relation: tree::RelationRef) -> Result<Option<RowSource>> {
        let info = self.relation(relation)?;
        Ok(self
            .view
            .sampled(info.tree.as_ref().unwrap_or(&info.source))
            .as_ref()
            .and_then(source_of))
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
