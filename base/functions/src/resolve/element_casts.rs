//! The function of a user-defined cast, applied to each element of an array.

use std::collections::HashMap;
use std::sync::Arc;

use common::columns::{array_from, cell};
use common::datum::Datum;
use common::types::SqlType;
use datafusion::arrow::array::{Array, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{Column, DFSchema, ScalarValue, TableReference};
use datafusion::error::Result as DataFusionResult;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::create_physical_expr;

use crate::context::ExprContext;
use crate::error::{internal, raise_row};
use crate::routines::{Parts, as_call, has_call, is_immutable};
use crate::typed_expr::TypedExpr;
use crate::vectorised::VectorisedFunction;

/// What stands for one part of a value in the call that is made for each.
pub(super) fn part(ty: SqlType) -> TypedExpr {
    let column = Column::new(Some(TableReference::bare("t")), "0");
    TypedExpr::new(Expr::Column(column), ty.without_typmod())
}

/// A value whose parts of type `from` are replaced by the results of `call`, which is over
/// [`part`]. `None` unless that calls a user-defined function with the part as it is.
pub(super) fn for_parts(
    value: &TypedExpr,
    from: SqlType,
    call: &Expr,
    skips_nulls: bool,
    result: SqlType,
) -> Option<TypedExpr> {
    let called = as_call(call)?;
    let (_, further) = called.args.split_first().filter(|(first, _)| **first == part(from).expr)?;
    let Expr::ScalarFunction(ScalarFunction { func, .. }) = call else { return None };
    let function = func.inner().downcast_ref::<VectorisedFunction>()?;
    let parts = Parts {
        from: from.without_typmod(),
        skips_nulls: skips_nulls || called.is_strict,
        call: called.invocation,
    };
    let args = std::iter::once(&value.expr).chain(further).cloned().collect();
    let function = function.for_parts(parts, value.ty.without_typmod(), result);
    Some(TypedExpr::new(function.of(args), result))
}

/// An array whose elements are replaced by the results of `call`, which is over [`part`]. `None`
/// for a built-in function that is not immutable: the checks of calls would not see it.
pub(super) fn for_elements(
    cx: &ExprContext<'_>,
    array: TypedExpr,
    call: TypedExpr,
    to: SqlType,
) -> Option<TypedExpr> {
    if has_call(&call.expr) {
        return for_parts(&array, array.ty.element(), &call.expr, false, to);
    }
    if !is_immutable(&call.expr, &cx.settings.routines) || crate::effects::waits(&call.expr) {
        return None;
    }
    let function = EachElement {
        name: format!("each_element({})", call.expr),
        from: array.ty,
        to,
        call: call.expr,
        signature: Signature::user_defined(Volatility::Immutable),
    };
    let func = Arc::new(ScalarUDF::new_from_impl(function));
    Some(TypedExpr::new(Expr::ScalarFunction(ScalarFunction { func, args: vec![array.expr] }), to))
}

/// Computes a built-in function for each element. No worker knows it: it runs where the statement
/// does.
#[derive(Debug, PartialEq, Eq, Hash)]
struct EachElement {
    name: String,
    from: SqlType,
    to: SqlType,
    call: Expr,
    signature: Signature,
}

impl ScalarUDFImpl for EachElement {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DataFusionResult<DataType> {
        Ok(self.to.arrow())
    }

    fn coerce_types(&self, arg_types: &[DataType]) -> DataFusionResult<Vec<DataType>> {
        Ok(arg_types.to_vec())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
        let arrays = match args.args.first() {
            Some(ColumnarValue::Array(arrays)) => Arc::clone(arrays),
            Some(ColumnarValue::Scalar(scalar)) => scalar.to_array()?,
            None => return Err(internal("a cast of elements without an array")),
        };
        let element = self.from.element().without_typmod();
        let field = Arc::new(Field::new("0", element.arrow(), true));
        let fields = vec![(Some(TableReference::bare("t")), field)];
        let schema = DFSchema::new_with_metadata(fields, HashMap::new())?;
        let config_options = Some(Arc::clone(&args.config_options));
        let props = ExecutionProps { config_options, ..ExecutionProps::new() };
        let planning = PhysicalPlanningContext::default();
        let call = create_physical_expr(&self.call, &schema, &props, &planning)?;
        let mut results = Vec::with_capacity(arrays.len());
        for row in 0..arrays.len() {
            results.push(match cell(&arrays, row, self.from).map_err(raise_row)? {
                Datum::Array(array) if !array.is_empty() => {
                    let column = array_from(element, array.iter()).map_err(raise_row)?;
                    let batch = RecordBatch::try_new(Arc::clone(schema.inner()), vec![column])?;
                    let cast = call.evaluate(&batch)?.into_array(array.len())?;
                    let cast = (0..array.len()).map(|at| cell(&cast, at, self.to.element()));
                    let cast = cast.collect::<Result<Vec<_>, _>>().map_err(raise_row)?;
                    Datum::Array(array.with_elements(cast))
                }
                other => other,
            });
        }
        let results = array_from(self.to, &results).map_err(raise_row)?;
        if matches!(args.args.first(), Some(ColumnarValue::Scalar(_))) {
            return ScalarValue::try_from_array(&results, 0).map(ColumnarValue::Scalar);
        }
        Ok(ColumnarValue::Array(results))
    }
}
