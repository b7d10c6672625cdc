//! A compiled expression whose inputs come with each evaluation, as columns or as constants.
//!
//! DataFusion's own form takes only columns of a batch, and has the session's settings built in.
//! For a few rows, building that batch or a copy of the expression costs more than computing it.
//! This form calls the same kernels. It covers calls, casts, comparisons, AND and OR.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::compute::{and_kleene, or_kleene};
use arrow::datatypes::{DataType, FieldRef, Schema};
use datafusion::common::ScalarValue;
use datafusion::common::config::ConfigOptions;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::{
    ColumnarValue, Operator, ScalarFunctionArgs, ScalarUDF, Volatility,
};
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::datum::apply_cmp;

/// A deeper expression is left to DataFusion, which grows its stack.
const DEPTH_MAX: usize = 32;

/// See the module.
#[derive(Debug)]
pub struct Direct(Node);

#[derive(Debug)]
enum Node {
    Input(usize),
    Constant(ScalarValue),
    Call(Box<Call>),
    Cast(Box<Node>, Box<CastExpr>),
    Binary(Operator, Box<[Node; 2]>),
}

#[derive(Debug)]
struct Call {
    function: ScalarUDF,
    args: Vec<Node>,
    arg_fields: Vec<FieldRef>,
    result: FieldRef,
    /// What it was compiled with.
    config: Arc<ConfigOptions>,
}

/// What one evaluation brings.
pub struct Inputs<'a> {
    pub rows: usize,
    /// For functions that [`needs_session`] names, in place of what they were compiled with.
    pub session: Option<&'a Arc<ConfigOptions>>,
    /// The value of a column of the schema.
    pub value: &'a mut dyn FnMut(usize) -> Result<ColumnarValue>,
}

/// Whether a function must be given the session of each execution.
pub fn needs_session(function: &ScalarUDF) -> bool {
    function.signature().volatility != Volatility::Immutable
        || functions::tid::records_matches(function)
}

impl Direct {
    /// `None` for an expression that this form does not cover.
    pub fn of(expr: &dyn PhysicalExpr, schema: &Schema, props: &ExecutionProps) -> Option<Self> {
        Node::of(expr, schema, props.config_options.as_ref()?, DEPTH_MAX).map(Self)
    }

    /// A value for each row, or one for all.
    pub fn evaluate(&self, inputs: &mut Inputs<'_>) -> Result<ColumnarValue> {
        self.0.evaluate(inputs)
    }
}

impl Node {
    fn of(
        expr: &dyn PhysicalExpr,
        schema: &Schema,
        config: &Arc<ConfigOptions>,
        depth: usize,
    ) -> Option<Self> {
        use Operator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
        let below = |operand: &Arc<dyn PhysicalExpr>| {
            Self::of(operand.as_ref(), schema, config, depth.checked_sub(1)?)
        };
        if let Some(column) = expr.downcast_ref::<Column>() {
            return Some(Self::Input(column.index()));
        }
        if let Some(literal) = expr.downcast_ref::<Literal>() {
            return Some(Self::Constant(literal.value().clone()));
        }
        if let Some(cast) = expr.downcast_ref::<CastExpr>() {
            return Some(Self::Cast(Box::new(below(cast.expr())?), Box::new(cast.clone())));
        }
        if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
            let are_truths = || {
                [binary.left(), binary.right()]
                    .iter()
                    .all(|operand| matches!(operand.data_type(schema), Ok(DataType::Boolean)))
            };
            let op = Some(*binary.op()).filter(|op| {
                matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq)
                    || (matches!(op, And | Or) && are_truths())
            })?;
            return Some(Self::Binary(
                op,
                Box::new([below(binary.left())?, below(binary.right())?]),
            ));
        }
        let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
        Some(Self::Call(Box::new(Call {
            function: call.fun().clone(),
            args: call.args().iter().map(below).collect::<Option<_>>()?,
            arg_fields: call
                .args()
                .iter()
                .map(|arg| arg.return_field(schema).ok())
                .collect::<Option<_>>()?,
            result: call.return_field(schema).ok()?,
            config: Arc::clone(config),
        })))
    }

    fn evaluate(&self, inputs: &mut Inputs<'_>) -> Result<ColumnarValue> {
        match self {
            Self::Input(at) => (inputs.value)(*at),
            Self::Constant(value) => Ok(ColumnarValue::Scalar(value.clone())),
            Self::Call(call) => call.evaluate(inputs),
            Self::Cast(operand, cast) => match (operand.evaluate(inputs)?, cast.cast_type()) {
                (ColumnarValue::Scalar(ScalarValue::Int32(value)), DataType::Int64) => {
                    Ok(ColumnarValue::Scalar(ScalarValue::Int64(value.map(i64::from))))
                }
                (value, ty) => value.cast_to(ty, Some(&cast.cast_options())),
            },
            Self::Binary(op @ (Operator::And | Operator::Or), operands) => {
                let first = operands[0].evaluate(inputs)?.into_array(inputs.rows)?;
                let left = truths(&first)?;
                if left.null_count() == 0
                    && left.true_count() == if *op == Operator::Or { left.len() } else { 0 }
                {
                    return Ok(ColumnarValue::Array(first));
                }
                let second = operands[1].evaluate(inputs)?.into_array(inputs.rows)?;
                let both = if *op == Operator::Or {
                    or_kleene(left, truths(&second)?)
                } else {
                    and_kleene(left, truths(&second)?)
                };
                Ok(ColumnarValue::Array(Arc::new(both?)))
            }
            Self::Binary(op, operands) => {
                apply_cmp(*op, &operands[0].evaluate(inputs)?, &operands[1].evaluate(inputs)?)
            }
        }
    }
}

impl Call {
    fn evaluate(&self, inputs: &mut Inputs<'_>) -> Result<ColumnarValue> {
        let args: Vec<ColumnarValue> =
            self.args.iter().map(|arg| arg.evaluate(inputs)).collect::<Result<_>>()?;
        let is_of_constants =
            !args.is_empty() && args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let session = inputs.session.filter(|_| needs_session(&self.function));
        let value = self.function.invoke_with_args(ScalarFunctionArgs {
            args,
            arg_fields: self.arg_fields.clone(),
            number_rows: inputs.rows,
            return_field: Arc::clone(&self.result),
            config_options: Arc::clone(session.unwrap_or(&self.config)),
        })?;
        match value {
            ColumnarValue::Array(array) if array.len() != inputs.rows => match array.len() {
                1 if is_of_constants => {
                    ScalarValue::try_from_array(&array, 0).map(ColumnarValue::Scalar)
                }
                _ => Err(DataFusionError::Internal(format!(
                    "{} gives other rows than it got",
                    self.function.name()
                ))),
            },
            value => Ok(value),
        }
    }
}

fn truths(array: &ArrayRef) -> Result<&BooleanArray> {
    array.as_boolean_opt().ok_or_else(|| {
        DataFusionError::Internal("an operand of AND or OR is no truth value".into())
    })
}
