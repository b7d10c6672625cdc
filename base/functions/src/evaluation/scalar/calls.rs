//! One call of a function with single values: by its scalar form, by its row function, or else by
//! its column kernel with constants.

use std::borrow::Cow;
use std::sync::Arc;

use common::datum::Datum;
use common::tasks::interrupt;
use datafusion::arrow::datatypes::{Field, FieldRef};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ScalarFunctionArgs, ScalarUDF};

use super::bodies::{self, ScalarFn};
use super::forms::{Evaluated, Form};
use crate::definition::RowFn;
use crate::error::raise;
use crate::large_values::sizes::check_value;
use crate::large_values::{into_datum, is_large};
use crate::vectorised::{VectorisedFunction, described_call};

/// What a call costs, in [`interrupt::ticks`]: by itself, and for the bytes of its arguments.
const CALL_TICKS: usize = 4;
const BYTES_PER_TICK: usize = 64;

/// A function with the forms of its arguments and result.
pub(super) struct Function {
    direct: Option<(VectorisedFunction, Body)>,
    kernel: Arc<ScalarUDF>,
    /// Whether all arguments can be passed to the kernel.
    is_convertible: bool,
    args: Vec<Form>,
    arg_fields: Vec<FieldRef>,
    result: Form,
    result_field: FieldRef,
}

enum Body {
    Scalar(ScalarFn),
    Row(RowFn),
}

impl Function {
    /// The function that `expr` calls; `None` if it cannot be called with values of these forms.
    pub(super) fn new(expr: &Expr, args: Vec<Form>, result: Form) -> Option<Self> {
        let Expr::ScalarFunction(call) = expr else { return None };
        let function = call.func.inner().downcast_ref::<VectorisedFunction>();
        let direct = function.filter(|function| function.is_direct()).and_then(|function| {
            let scalar = bodies::of(&described_call(expr)?).map(Body::Scalar);
            Some((function.clone(), scalar.or_else(|| function.row_body().map(Body::Row))?))
        });
        let is_convertible = args.iter().all(Form::is_convertible);
        let field = |form: &Form| Arc::new(Field::new("", form.arrow.clone(), true));
        (is_convertible || direct.is_some()).then(|| Self {
            direct,
            kernel: Arc::clone(&call.func),
            is_convertible,
            arg_fields: args.iter().map(field).collect(),
            args,
            result_field: field(&result),
            result,
        })
    }

    pub(super) fn needs_kernel(&self) -> bool {
        self.direct.is_none()
    }

    pub(super) fn call(
        &self,
        args: &[&Datum],
        config: &Arc<ConfigOptions>,
    ) -> Evaluated<Cow<'static, Datum>> {
        // A kernel moves its work on a large value to another thread, so that it can be cancelled.
        let detaches = self.is_convertible && args.iter().any(|value| is_large(value));
        let Some((function, body)) = self.direct.as_ref().filter(|_| !detaches) else {
            return Ok(Cow::Owned(self.by_kernel(args, config)?));
        };
        if function.is_strict() && args.iter().any(|value| value.is_null()) {
            return Ok(Cow::Owned(Datum::Null));
        }
        interrupt::ticks(CALL_TICKS + args.iter().map(|value| ticks_of(value)).sum::<usize>());
        let call = function.call(config);
        let value = match (body, args) {
            (Body::Scalar(body), _) => body(&call, args),
            (Body::Row(body), [only]) => function.row(*body, std::slice::from_ref(*only), &call),
            (Body::Row(body), _) => {
                let copy = |value: &&Datum| {
                    interrupt::ticks(ticks_of(value));
                    Datum::clone(value)
                };
                let values: Vec<Datum> = args.iter().map(copy).collect();
                function.row(*body, &values, &call)
            }
        };
        let value = function.or_void(value.map_err(raise)?);
        check_value(&value).map_err(raise)?;
        self.result.normalised(Cow::Owned(value))
    }

    fn by_kernel(&self, args: &[&Datum], config: &Arc<ConfigOptions>) -> Result<Datum> {
        let args = self.args.iter().zip(args).map(|(form, value)| form.columnar(value));
        let value = self.kernel.invoke_with_args(ScalarFunctionArgs {
            args: args.collect::<Result<_>>()?,
            arg_fields: self.arg_fields.clone(),
            number_rows: 1,
            return_field: Arc::clone(&self.result_field),
            config_options: Arc::clone(config),
        })?;
        into_datum(value, self.result.ty)
    }
}

fn ticks_of(value: &Datum) -> usize {
    let size = match value {
        Datum::Text(text) => text.len(),
        Datum::Bytea(bytes) => bytes.len(),
        Datum::Array(elements) => elements.len(),
        _ => 0,
    };
    size / BYTES_PER_TICK
}
