//! A [`Definition`] as DataFusion sees it: one UDF for each definition and choice of argument
//! types.
//!
//! Scalar functions are vectorised here: constants are read once, each row's values are
//! collected, and NULL arguments of a strict function answer NULL without a call.

use std::fmt::Write;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use common::collations::Collation;
use common::columns::{array_from, cell, lists_from};
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::tasks::interrupt::{self, Pace};
use common::tasks::stack;
use common::types::{Scalar, SqlType};
use datafusion::arrow::array::{Array, new_null_array};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::config::ConfigOptions;
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::async_udf::{AsyncScalarUDF, AsyncScalarUDFImpl};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use types::error::ValueError;
use types::system::object_names;

use crate::context::settings_of;
use crate::definition::{Args, Body, Call, Definition, WaitFn};
use crate::error::{internal, raise, raise_row};
use crate::large_values::scalars::{datum_of, plain_scalar};
use crate::large_values::sizes::ResultSize;
use crate::large_values::{LARGE_BYTES, has_large_value};
use crate::routines::{Invocation, Parts};

/// What a call costs besides its rows, in [`interrupt::ticks`].
const ROWLESS_TICKS: usize = 64;

/// A definition with the SQL types of its arguments and result.
#[derive(Clone, Debug)]
pub(crate) struct VectorisedFunction {
    /// Unique: the definition's key and, where that does not determine them, the types. See
    /// [`crate::udf_names`].
    name: String,
    definition: &'static Definition,
    arg_types: Vec<SqlType>,
    result: SqlType,
    signature: Signature,
    /// The last argument is an array whose elements are the definition's last arguments.
    spreads: bool,
    /// That of the arguments, if it is not the database's.
    collation: Option<Collation>,
    /// A user-defined function is called for these parts of the first argument.
    parts: Option<Arc<Parts>>,
}

/// What a planner may know of a call of a function or operator.
#[derive(Clone, Copy, Debug)]
pub struct DescribedCall<'a> {
    /// The name or symbol, without types.
    pub name: &'a str,
    pub args: &'a [Expr],
    pub arg_types: &'a [SqlType],
    pub result: SqlType,
    /// That of the arguments, if it is not the database's.
    pub collation: Option<Collation>,
}

/// The call of a built-in function that an expression is. Its name and types say what it computes.
pub fn described_call(expr: &Expr) -> Option<DescribedCall<'_>> {
    any_call(expr).filter(|_| crate::routines::as_call(expr).is_none())
}

/// The same, or a call of a user-defined function, which may have any name.
pub fn any_call(expr: &Expr) -> Option<DescribedCall<'_>> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let VectorisedFunction { definition, arg_types, result, collation, .. } =
        call.func.inner().downcast_ref()?;
    Some(DescribedCall {
        name: &definition.name,
        args: &call.args,
        arg_types,
        result: *result,
        collation: *collation,
    })
}

/// The types of the arguments and of the result of a built-in function in a plan.
pub fn described_types(function: &ScalarUDF) -> Option<(&[SqlType], SqlType)> {
    function
        .inner()
        .downcast_ref()
        .map(|VectorisedFunction { arg_types, result, .. }| (arg_types.as_slice(), *result))
}

impl std::fmt::Debug for Definition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.key)
    }
}

/// The names do not say what users call the types, which some functions do.
impl PartialEq for VectorisedFunction {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
            && self
                .arg_types
                .iter()
                .map(|ty| ty.alias)
                .eq(other.arg_types.iter().map(|ty| ty.alias))
    }
}

impl Eq for VectorisedFunction {}

impl Hash for VectorisedFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl VectorisedFunction {
    pub(crate) fn new(
        definition: &'static Definition,
        arg_types: Vec<SqlType>,
        result: SqlType,
    ) -> Self {
        let name = crate::udf_names::unique_name(definition, &arg_types, result);
        let signature = match definition.body {
            // DataFusion does not ask asynchronous functions how to coerce.
            Body::Ask if arg_types.is_empty() => Signature::nullary(definition.volatility),
            Body::Wait(_) | Body::Ask => Signature::any(arg_types.len(), definition.volatility),
            _ => Signature::user_defined(definition.volatility),
        };
        Self {
            name,
            definition,
            arg_types,
            result,
            signature,
            spreads: false,
            collation: None,
            parts: None,
        }
    }

    /// A user-defined function for parts of a first argument of type `whole`.
    pub(crate) fn for_parts(&self, parts: Parts, whole: SqlType, result: SqlType) -> Self {
        let further = self.arg_types.iter().skip(1).copied();
        let types = std::iter::once(whole).chain(further).collect();
        let function = Self::new(self.definition, types, result).collated(self.collation);
        let name = format!("{} for parts {}", function.name, parts.skips_nulls);
        Self { name, parts: Some(Arc::new(parts)), ..function }
    }

    /// The same in a collation.
    pub(crate) fn collated(mut self, collation: Option<Collation>) -> Self {
        if let Some(collation) = collation {
            self.name = crate::udf_names::collated_name(&self.name, collation);
        }
        Self { collation, ..self }
    }

    /// The [live](crate::evaluation::live_settings) form of a stable built-in function. It equals
    /// the stable one, so that a select list still matches its GROUP BY.
    pub(crate) fn live(&self) -> Option<Self> {
        (self.signature.volatility == Volatility::Stable && self.only_computes()).then(|| Self {
            signature: Signature::user_defined(Volatility::Volatile),
            ..self.clone()
        })
    }

    pub(crate) fn is_live(&self) -> bool {
        self.signature.volatility != self.definition.volatility
    }

    /// A call of it.
    pub(crate) fn of(self, args: Vec<Expr>) -> Expr {
        Expr::ScalarFunction(ScalarFunction { func: Arc::new(self.into_udf()), args })
    }

    /// The same with an array for the last arguments.
    pub(crate) fn spreading(mut self) -> Self {
        self.name = crate::udf_names::spread_name(self.definition, &self.arg_types, self.result);
        self.spreads = true;
        self
    }

    /// The arguments with the last one replaced by its elements; `None` for no array.
    fn spread(&self, values: &[Datum]) -> Option<(Vec<Datum>, Vec<SqlType>)> {
        let (last, first) = values.split_last()?;
        let Datum::Array(elements) = last else { return None };
        let (ty, types) = self.arg_types.split_last()?;
        let values: Vec<Datum> = first.iter().chain(elements.iter()).cloned().collect();
        let mut types = types.to_vec();
        types.resize(values.len(), ty.element());
        Some((values, types))
    }

    /// What a body has answered; one that has nothing to answer says NULL.
    pub(crate) fn or_void(&self, answer: Datum) -> Datum {
        if answer.is_null() && self.result.scalar == Scalar::Void { Datum::VOID } else { answer }
    }

    /// One row's result.
    pub(crate) fn row(
        &self,
        body: crate::definition::RowFn,
        values: &[Datum],
        call: &Call<'_>,
    ) -> Result<Datum, ValueError> {
        let value = self.unchecked_row(body, values, call)?;
        if let (Datum::Text(document), Scalar::Json | Scalar::Jsonb) = (&value, self.result.scalar)
        {
            types::json::check_nesting(document)?;
        }
        Ok(value)
    }

    fn unchecked_row(
        &self,
        body: crate::definition::RowFn,
        values: &[Datum],
        call: &Call<'_>,
    ) -> Result<Datum, ValueError> {
        if !self.spreads {
            return body(&Args { values, call });
        }
        match self.spread(values) {
            Some((values, arg_types)) => {
                body(&Args { values: &values, call: &Call { arg_types: &arg_types, ..*call } })
            }
            // Only format goes without.
            None if call.name == "format" => {
                body(&Args { values: &values[..values.len() - 1], call })
            }
            None => Ok(Datum::Null),
        }
    }

    /// Whether any argument that is NULL makes the result so.
    pub(crate) fn passes_null(&self) -> bool {
        // A kernel sees NULLs, and those that rules build on may make something of them.
        let is_kept_from_null = match self.definition.body {
            Body::Row(_) => self.row_of_set().is_none(),
            Body::Columns(..) => !self.definition.hidden,
            Body::Build(_) | Body::Wait(_) | Body::Ask | Body::Routine { .. } => false,
        };
        self.definition.strict
            && is_kept_from_null
            && !self.spreads
            && self.result.scalar != Scalar::Void
    }

    /// The Arrow type of the result for arguments of these Arrow types.
    pub(crate) fn arrow_type(&self, args: &[DataType]) -> DataType {
        match self.definition.body {
            Body::Columns(_, Some(arrow_type)) => arrow_type(args),
            Body::Row(_) if self.row_of_set().is_some() => {
                self.row_of_set().unwrap_or(self.result).arrow_list()
            }
            Body::Routine { returns_set: true, .. } => self.result.arrow_list(),
            Body::Columns(_, None)
            | Body::Row(_)
            | Body::Build(_)
            | Body::Wait(_)
            | Body::Ask
            | Body::Routine { .. } => self.result.arrow(),
        }
    }

    /// For a function that answers a set, the type of a row: a set is a list in Arrow.
    fn row_of_set(&self) -> Option<SqlType> {
        let name = self.definition.name.strip_prefix(crate::set_returning::PREFIX)?;
        Some(crate::set_returning::row_type(name, self.result))
    }

    pub(crate) fn arg_types(&self) -> &[SqlType] {
        &self.arg_types
    }

    /// How the function that a user made under an oid is called here.
    pub(crate) fn invocation(&self, oid: Oid) -> Invocation {
        Invocation {
            oid,
            types: self.arg_types.clone(),
            result: self.result,
            collation: self.collation,
            parts: self.parts.clone(),
        }
    }

    /// For a function that a user made: its oid, whether it returns a set, and whether NULL
    /// arguments are answered without it.
    pub(crate) fn routine(&self) -> Option<(Oid, bool, bool)> {
        match self.definition.body {
            Body::Routine { oid, returns_set } => Some((oid, returns_set, self.definition.strict)),
            _ => None,
        }
    }

    /// Whether it is built in, and needs nothing but a [`Self::call`] to run.
    pub(crate) fn is_direct(&self) -> bool {
        self.routine().is_none() && !self.is_live() && !self.names_objects()
    }

    pub(crate) fn is_strict(&self) -> bool {
        self.definition.strict
    }

    pub(crate) fn row_body(&self) -> Option<crate::definition::RowFn> {
        if let Body::Row(body) = self.definition.body { Some(body) } else { None }
    }

    pub(crate) fn call<'a>(&'a self, config: &'a Arc<ConfigOptions>) -> Call<'a> {
        Call {
            name: &self.definition.name,
            arg_types: &self.arg_types,
            result: self.result,
            settings: settings_of(config),
            config,
            collation: self.collation,
        }
    }

    /// The function as DataFusion calls it.
    pub(crate) fn into_udf(self) -> ScalarUDF {
        match self.definition.body {
            Body::Wait(_) | Body::Ask => AsyncScalarUDF::new(Arc::new(self)).into_scalar_udf(),
            _ => ScalarUDF::new_from_impl(self),
        }
    }

    /// Whether this is a definition of that name.
    pub(crate) fn is(&self, name: &str) -> bool {
        self.routine().is_none() && self.definition.name == name
    }

    /// Whether it may write or read the names of objects.
    pub(crate) fn names_objects(&self) -> bool {
        self.definition.volatility != Volatility::Immutable
            && self.arg_types.iter().chain([&self.result]).any(|ty| object_names::are_in(*ty))
    }

    /// Whether this makes keys for comparisons.
    pub(crate) fn is_key(&self) -> bool {
        self.definition.hidden
            && self.routine().is_none()
            && self.definition.name.ends_with("_key")
            && !self.is("text_of_key")
    }

    fn vectorise(
        &self,
        body: crate::definition::RowFn,
        call: &Call<'_>,
        args: &ScalarFunctionArgs,
    ) -> DataFusionResult<ColumnarValue> {
        let constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)))
            && self.definition.volatility != Volatility::Volatile;
        let rows = if constant { 1 } else { args.number_rows };
        let mut values = vec![Datum::Null; args.args.len()];
        let mut arrays = Vec::new();
        for (i, arg) in args.args.iter().enumerate() {
            match arg {
                ColumnarValue::Scalar(scalar) => {
                    values[i] = datum_of(scalar, call.arg_types[i])?;
                    interrupt::copying(types::size::content_bytes(&values[i]));
                }
                ColumnarValue::Array(array) => arrays.push((i, Arc::clone(array))),
            }
        }
        let never = self.definition.strict
            && args.args.iter().any(|a| matches!(a, ColumnarValue::Scalar(s) if s.is_null()));
        if never {
            let nulls = new_null_array(&self.arrow_type(&[]), rows);
            return answer(nulls, constant);
        }
        let (mut results, mut size) = (Vec::with_capacity(rows), ResultSize::default());
        let mut pace = Pace::default();
        for r in 0..rows {
            pace.step();
            let mut has_null = false;
            for (i, array) in &arrays {
                has_null |= array.is_null(r);
                values[*i] = cell(array, r, call.arg_types[*i]).map_err(raise_row)?;
            }
            if has_null && self.definition.strict {
                results.push(Datum::Null);
                continue;
            }
            results.push(self.or_void(
                self.row(body, &values, call).and_then(|value| size.add(value)).map_err(raise)?,
            ));
        }
        let (row_of_set, result, is_large) =
            (self.row_of_set(), self.result, size.bytes() >= LARGE_BYTES * rows.max(1));
        // A column is shared by those who use it, and a constant is copied.
        let constant = constant && !(is_large && args.number_rows == 1);
        if let Some(plain) = results
            .first()
            .filter(|_| constant && row_of_set.is_none())
            .and_then(|value| plain_scalar(value, result))
        {
            return Ok(ColumnarValue::Scalar(plain));
        }
        let column = move || {
            let array: Arc<dyn Array> = match row_of_set {
                Some(row) => Arc::new(lists_from(row, &results).map_err(raise_row)?),
                None => array_from(result, &results).map_err(raise_row)?,
            };
            answer(array, constant)
        };
        if is_large { interrupt::detached(column) } else { column() }
    }

    fn invoke(&self, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
        let catalog = self.is_live().then(|| crate::context::catalog_of(&args.config_options));
        let live = catalog.flatten().map(|catalog| catalog.live_settings()).transpose();
        let live = live.map_err(|report| raise(crate::definition::from_report(report)))?;
        let mut call = self.call(&args.config_options);
        call.settings = live.as_deref().unwrap_or(call.settings);
        let names = || {
            self.names_objects()
                .then(|| crate::context::catalog_of(call.config))
                .flatten()
                .map(|catalog| catalog as _)
        };
        match self.definition.body {
            Body::Row(body) => object_names::with(names(), || self.vectorise(body, &call, args)),
            Body::Columns(body, _) => object_names::with(names(), || body(&call, args)),
            Body::Routine { oid, returns_set } => self.run_routine(oid, returns_set, args),
            Body::Build(_) => Err(internal(format!("{} is a rule, not a function", self.name))),
            Body::Wait(_) | Body::Ask => {
                Err(internal(format!("{} waits, and cannot be computed at once", self.name)))
            }
        }
    }

    /// Appends the name that DataFusion gives a call. DataFusion asks for it at each level of an
    /// expression whenever it wants a type, and its own way would copy the text at each level below
    /// too, without an interruption point.
    fn write_name(&self, args: &[Expr], out: &mut String) -> std::fmt::Result {
        interrupt::ticks(1 + args.len());
        out.push_str(&self.name);
        out.push('(');
        for (at, arg) in args.iter().enumerate() {
            if at > 0 {
                out.push(',');
            }
            match arg {
                Expr::ScalarFunction(call)
                    if let Some(inner) = call.func.inner().downcast_ref::<Self>() =>
                {
                    stack::guarded(|| inner.write_name(&call.args, out))?
                }
                other => {
                    let before = out.len();
                    write!(out, "{}", other.schema_name())?;
                    interrupt::copying(out.len() - before);
                }
            }
        }
        out.push(')');
        Ok(())
    }

    /// Whether a call has no effect but its result, so that an interrupted statement may abandon
    /// it.
    fn only_computes(&self) -> bool {
        self.definition.volatility != Volatility::Volatile
            && matches!(self.definition.body, Body::Row(_) | Body::Columns(..))
    }
}

fn answer(array: Arc<dyn Array>, constant: bool) -> DataFusionResult<ColumnarValue> {
    if constant {
        Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?))
    } else {
        Ok(ColumnarValue::Array(array))
    }
}

impl ScalarUDFImpl for VectorisedFunction {
    fn name(&self) -> &str {
        &self.name
    }

    fn schema_name(&self, args: &[Expr]) -> DataFusionResult<String> {
        let mut name = String::new();
        self.write_name(args, &mut name).map_err(|error| internal(error.to_string()))?;
        Ok(name)
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arg_types: &[DataType]) -> DataFusionResult<DataType> {
        // Planning asks often, also in rules that have no other interruption point.
        interrupt::ticks(ROWLESS_TICKS);
        Ok(self.arrow_type(arg_types))
    }

    fn coerce_types(&self, arg_types: &[DataType]) -> DataFusionResult<Vec<DataType>> {
        Ok(arg_types.to_vec())
    }

    /// A strict function of a NULL is NULL, and its other arguments are not computed; but a call of
    /// constants that is still among them has an error to report.
    fn simplify(
        &self,
        args: Vec<Expr>,
        info: &SimplifyContext,
    ) -> DataFusionResult<ExprSimplifyResult> {
        let is_null = |arg: &Expr| matches!(arg, Expr::Literal(value, _) if value.is_null());
        let has_failed = |part: &Expr| match part {
            Expr::ScalarFunction(call) => {
                !part.is_volatile_node() && call.args.iter().all(|arg| arg.as_literal().is_some())
            }
            _ => false,
        };
        if !self.definition.strict
            || !args.iter().any(is_null)
            || args.iter().any(|arg| crate::effects::has_part(arg, has_failed))
        {
            return Ok(ExprSimplifyResult::Original(args));
        }
        let types =
            args.iter().map(|arg| info.get_data_type(arg)).collect::<DataFusionResult<Vec<_>>>()?;
        let null = ScalarValue::try_from(&self.arrow_type(&types))?;
        Ok(ExprSimplifyResult::Simplified(Expr::Literal(null, None)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
        interrupt::ticks(ROWLESS_TICKS + args.number_rows);
        if self.only_computes() && args.args.iter().any(has_large_value) {
            let function = self.clone();
            return interrupt::detached(move || function.invoke(&args));
        }
        self.invoke(&args)
    }
}

#[async_trait]
impl AsyncScalarUDFImpl for VectorisedFunction {
    async fn invoke_async_with_args(
        &self,
        args: ScalarFunctionArgs,
    ) -> DataFusionResult<ColumnarValue> {
        let body = match self.definition.body {
            Body::Wait(body) => body,
            Body::Ask => return self.ask(&args).await,
            _ => return self.invoke_with_args(args),
        };
        let mut results = vec![Datum::Null; args.number_rows];
        for (row, result) in results.iter_mut().enumerate() {
            if let Some(pause) = self.pause(body, &args, row)? {
                tokio::time::sleep(pause).await;
                *result = Datum::VOID;
            }
        }
        Ok(ColumnarValue::Array(array_from(self.result, &results).map_err(raise_row)?))
    }
}

impl VectorisedFunction {
    /// Asks the catalog, row by row.
    async fn ask(&self, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
        let mut results = Vec::with_capacity(args.number_rows);
        for row in 0..args.number_rows {
            interrupt::check();
            let values = self.row_values(args, row)?;
            if self.definition.strict && values.iter().any(Datum::is_null) {
                results.push(Datum::Null);
                continue;
            }
            let Some(catalog) = crate::context::catalog_of(&args.config_options) else {
                let message =
                    format!("{} outside a coordinator is not supported", self.definition.name);
                return Err(raise(crate::definition::from_report(Report::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    message,
                ))));
            };
            let answer = catalog.ask(&self.definition.name, &values).await;
            results.push(
                self.or_void(
                    answer.map_err(|report| raise(crate::definition::from_report(report)))?,
                ),
            );
        }
        Ok(ColumnarValue::Array(array_from(self.result, &results).map_err(raise_row)?))
    }

    /// The results of a user-defined function, which the caller provides as [`crate::answers`].
    fn run_routine(
        &self,
        oid: Oid,
        returns_set: bool,
        args: &ScalarFunctionArgs,
    ) -> DataFusionResult<ColumnarValue> {
        let mut results = vec![Datum::Null; args.number_rows];
        let (mut positions, mut rows) = (Vec::new(), Vec::new());
        for row in 0..args.number_rows {
            let values = self.row_values(args, row)?;
            if !self.definition.strict || !values.iter().any(Datum::is_null) {
                positions.push(row);
                rows.push(values);
            }
        }
        if !rows.is_empty() {
            let raise =
                |report: Report| datafusion::error::DataFusionError::External(Box::new(report));
            let missing = || {
                Report::unsupported(format!("function {}() in this place", self.definition.name))
            };
            let invocation = self.invocation(oid);
            let known = crate::answers::known(&invocation, &rows);
            let answers = known.unwrap_or_else(|| Err(missing())).map_err(raise)?;
            let mut size = ResultSize::default();
            for (position, answer) in positions.into_iter().zip(answers) {
                results[position] = size.add(answer).map_err(crate::error::raise)?;
            }
        }
        Ok(ColumnarValue::Array(match returns_set {
            true => Arc::new(lists_from(self.result, &results).map_err(raise_row)?),
            false => array_from(self.result, &results).map_err(raise_row)?,
        }))
    }

    fn row_values(&self, args: &ScalarFunctionArgs, row: usize) -> DataFusionResult<Vec<Datum>> {
        let value = |(arg, ty): (&ColumnarValue, &SqlType)| match arg {
            ColumnarValue::Array(array) => cell(array, row, *ty).map_err(raise_row),
            ColumnarValue::Scalar(scalar) => datum_of(scalar, *ty),
        };
        args.args.iter().zip(&self.arg_types).map(value).collect()
    }

    /// How long a row waits: not at all for NULL.
    fn pause(
        &self,
        body: WaitFn,
        args: &ScalarFunctionArgs,
        row: usize,
    ) -> DataFusionResult<Option<Duration>> {
        let values = self.row_values(args, row)?;
        if self.definition.strict && values.iter().any(Datum::is_null) {
            return Ok(None);
        }
        let call = self.call(&args.config_options);
        body(&Args { values: &values, call: &call }).map(Some).map_err(raise)
    }
}
