//! The provider of a table under TABLESAMPLE SYSTEM. The workers choose the blocks.
//!
//! The `filters` of its scan are the clause's arguments: the percentage, and the seed if there is
//! one. So they get their parameters like any expression of a plan. No condition is pushed into the
//! scan, because a repeatable sample must not depend on the rest of the query.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::Transformed;
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, TableSource, TableType};
use datafusion::physical_plan::ExecutionPlan;
use functions::rewrite::Rewrite;

use crate::access::paths::Route;
use crate::access::table::PartitaTable;
use crate::access::table_tree::TableTree;
use crate::distributed::scatter::ScatterExec;
use crate::exec::scan::ScanExec;
use crate::optimizer::simplify::computed;
use crate::scan::{AccessPath, ScanSpec};
use crate::statistics::PlanStatistics;

/// See the module.
#[derive(Debug)]
pub struct SampledTable(Arc<dyn TableProvider>);

impl SampledTable {
    /// `None` unless the source is a stored table.
    pub fn source(whole: &Arc<dyn TableSource>) -> Option<Arc<dyn TableSource>> {
        let whole = source_as_provider(whole).ok()?;
        let is_stored = whole.is::<PartitaTable>() || whole.is::<TableTree>();
        is_stored.then(|| provider_as_source(Arc::new(Self(whole))))
    }
}

#[async_trait]
impl TableProvider for SampledTable {
    fn schema(&self) -> SchemaRef {
        self.0.schema()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&[usize]>,
        arguments: &[Expr],
        _limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let malformed = || DataFusionError::Internal("a sample has lost its arguments".into());
        let (mut percent, mut seed) = (None, rand::random::<u64>());
        for argument in arguments {
            match computed(argument, state.execution_props())? {
                Expr::Literal(ScalarValue::Float32(value), _) => percent = value,
                Expr::Literal(ScalarValue::Float64(Some(value)), _) => seed = value.to_bits(),
                _ => return Err(malformed()),
            }
        }
        let percent = percent.ok_or_else(malformed)?;
        // The blocks of a sample follow from whole partitions, whatever the cores and the files.
        let mut state =
            state.as_any().downcast_ref::<SessionState>().ok_or_else(malformed)?.clone();
        let planned = PlanStatistics::of(state.config_options())?.clone();
        let undivided = PlanStatistics { divides: false, ..planned };
        state.config_mut().options_mut().extensions.insert(undivided);
        let whole = self.0.scan(&state, projection, &[], None).await?;
        let sampled = whole.rewrite_up(|node| match node.downcast_ref::<ScatterExec>() {
            Some(scatter) => sampled(scatter, percent, seed).map(Transformed::yes),
            None => Ok(Transformed::no(node)),
        });
        Ok(sampled?.data)
    }
}

fn sampled(whole: &ScatterExec, percent: f32, seed: u64) -> Result<Arc<dyn ExecutionPlan>> {
    let scan = whole.fragment().downcast_ref::<ScanExec>();
    let Some(scan) = scan.filter(|scan| scan.spec().access == AccessPath::Table) else {
        return Err(DataFusionError::Internal("a sample is not of a table's own rows".into()));
    };
    let access = AccessPath::Sample { share: f64::from(percent) / 100.0, seed };
    // It reports no order, so it is never reversed or split into buckets.
    let spec = ScanSpec { access, ..ScanSpec::clone(scan.spec()) };
    let leaf = Arc::new(ScanExec::new(Arc::new(spec), scan.schema()));
    let routes = whole.routes().iter().map(|route| {
        Arc::new(Route { why: format!("a sample of {percent} %"), ..Route::clone(route) })
    });
    Ok(Arc::new(ScatterExec::new(
        leaf,
        whole.positions(),
        whole.layout().cloned(),
        routes.collect(),
    )))
}
