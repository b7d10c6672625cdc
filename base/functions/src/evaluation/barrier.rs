//! Security barriers in logical plans, and the leakproof expressions that may pass them.
//!
//! The conditions beneath a barrier are a table's policies or those of a `security_barrier` view.
//! Anything from above could reveal a row that they leave out: by an error that quotes it, by
//! failing at all, or by a side effect. So each executor evaluates only leakproof conditions before
//! them. Choosing keys and index entries by a condition does not evaluate it for any row.

use std::fmt;
use std::sync::Arc;

use datafusion::common::DFSchemaRef;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::{
    Expr, Extension, LogicalPlan, Operator, UserDefinedLogicalNodeCore,
};

use crate::effects::has_part;
use crate::vectorised::VectorisedFunction;

/// The built-in functions of which comparisons are made, and which fail for no value.
const LEAKPROOF: [&str; 9] = [
    "bpchar_key",
    "citext_key",
    "collation_key",
    "float_key",
    "interval_key",
    "numeric_key",
    "numeric_bytes",
    "midnight",
    "midnight_in_zone",
];

/// A plan node that returns the rows of its input.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Hash)]
pub struct Barrier {
    input: Arc<LogicalPlan>,
}

impl Barrier {
    /// A plan with a barrier on top.
    pub fn over(input: LogicalPlan) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(Self { input: Arc::new(input) }) })
    }

    /// The input of a plan that is a barrier.
    pub fn beneath(plan: &LogicalPlan) -> Option<&LogicalPlan> {
        let LogicalPlan::Extension(extension) = plan else { return None };
        extension.node.as_any().downcast_ref::<Self>().map(|barrier| barrier.input.as_ref())
    }
}

impl UserDefinedLogicalNodeCore for Barrier {
    fn name(&self) -> &str {
        "Barrier"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Security Barrier")
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        let missing = || DataFusionError::Internal("a barrier has no input".into());
        Ok(Self { input: Arc::new(inputs.pop().ok_or_else(missing)?) })
    }

    fn necessary_children_exprs(&self, output_columns: &[usize]) -> Option<Vec<Vec<usize>>> {
        Some(vec![output_columns.to_vec()])
    }

    fn supports_limit_pushdown(&self) -> bool {
        true
    }
}

/// Whether an expression reveals nothing of a row except through its value. What is not known to
/// be leakproof is not.
pub fn is_leakproof(expr: &Expr) -> bool {
    !has_part(expr, |part| !is_leakproof_step(part))
}

fn is_leakproof_step(part: &Expr) -> bool {
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
    match part {
        Expr::Column(_)
        | Expr::Literal(..)
        | Expr::Placeholder(_)
        | Expr::Alias(_)
        | Expr::Not(_)
        | Expr::IsNull(_)
        | Expr::IsNotNull(_)
        | Expr::IsTrue(_)
        | Expr::IsNotTrue(_)
        | Expr::IsFalse(_)
        | Expr::IsNotFalse(_)
        | Expr::Between(_)
        | Expr::InList(_) => true,
        // Only casts that widen a number are DataFusion's own.
        Expr::Cast(_) => true,
        Expr::BinaryExpr(binary) => matches!(
            binary.op,
            And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom
        ),
        Expr::ScalarFunction(call) => {
            call.func.inner().downcast_ref::<VectorisedFunction>().is_some_and(|function| {
                // Rows may have fields that cannot be compared.
                let is_membership = function.is("any =")
                    && function.arg_types().iter().all(|ty| !ty.scalar.is_row());
                is_membership || LEAKPROOF.iter().any(|name| function.is(name))
            })
        }
        _ => false,
    }
}
