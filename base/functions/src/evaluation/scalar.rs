//! Expressions over single values, which are borrowed and never become columns.
//!
//! A node has the value that [`common::columns::cell`] would read from its column. So both ways of
//! evaluating an expression give the same index entries, and the same errors.
//!
//! | file | contents |
//! | --- | --- |
//! | `compile` | from a bound expression to nodes |
//! | `nodes` | their evaluation |
//! | `calls`, `bodies` | one call of a function; scalar forms of the common column kernels |
//! | `forms` | between a value and its Arrow form |

mod bodies;
mod calls;
mod compile;
mod forms;
mod nodes;

use std::borrow::Cow;
use std::sync::Arc;

use common::datum::Datum;
use common::types::SqlType;
use datafusion::common::Column;
use datafusion::config::ConfigOptions;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::Expr;

use crate::large_values::copied;

/// A compiled expression.
pub struct ScalarExpression {
    root: nodes::Node,
    calls_kernels: bool,
}

impl ScalarExpression {
    /// Compiles an expression of type `ty` over `inputs`. `None` if it needs columns: it computes
    /// with lists, waits, or is very deep.
    pub fn compile(expr: &Expr, ty: SqlType, inputs: &[(Column, SqlType)]) -> Option<Self> {
        compile::compile(expr, ty, inputs)
    }

    /// Whether it calls a function through columns of one row, which costs as much as many rows.
    pub fn calls_kernels(&self) -> bool {
        self.calls_kernels
    }

    /// The value for the inputs, which are asked for by position. Functions read the settings and
    /// the catalog from `config`.
    #[inline]
    pub fn evaluate<'a>(
        &'a self,
        input: &dyn Fn(usize) -> &'a Datum,
        config: &Arc<ConfigOptions>,
    ) -> Result<Datum, Box<DataFusionError>> {
        Ok(match self.root.value(&nodes::Inputs { input, config })? {
            Cow::Owned(value) => value,
            Cow::Borrowed(value) => copied(value),
        })
    }
}
