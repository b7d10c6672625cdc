//! The domain constraints on the values of a type: of a value itself, of an array's elements, of a
//! row's columns.
//!
//! A domain is only a name: a type's scalar decides how values are stored and computed, and its
//! alias is what users call it (`common::type_aliases`).
//!
//! [`Conditions`] are bound once for a type. A cast to the type is a function of the value that
//! answers it unchanged ([`in_domain`]), so that the value is computed once however many conditions
//! look at it; rows that are written are checked without a plan ([`Guard`]).

use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, PoisonError};

use common::columns::{array_from, cell};
use common::composites::{RowDefinition, RowType, decode_record, encode_record};
use common::datum::Datum;
use common::definitions::Stored;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Field, SchemaRef};
use datafusion::common::{DFSchema, ScalarValue, TableReference};
use datafusion::config::ConfigOptions;
use datafusion::error::{DataFusionError, Result as DataFusionResult};
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};

use crate::casts::canonical;
use crate::context::SessionSettings;
use crate::error::raise_row;
use crate::set_returning::SetReturning;
use crate::typed_expr::TypedExpr;

/// A CHECK constraint of a domain.
#[derive(Debug)]
pub struct Check {
    name: String,
    definition: Stored,
    /// The same over the column `t.0`, which is the value.
    condition: Expr,
    ready: Mutex<Option<Ready>>,
}

/// What was made of a condition for the configuration that it last ran under.
#[derive(Clone, Debug)]
struct Ready {
    config: Arc<ConfigOptions>,
    expr: Arc<dyn PhysicalExpr>,
    schema: SchemaRef,
}

impl PartialEq for Check {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.definition) == (&other.name, &other.definition)
    }
}

impl Check {
    /// A constraint; `condition` is what its definition means, over the column `t.0`.
    pub fn new(name: &str, definition: Stored, condition: Expr) -> Self {
        Self { name: name.to_owned(), definition, condition, ready: Mutex::default() }
    }

    fn ready(&self, base: SqlType, config: &Arc<ConfigOptions>) -> DataFusionResult<Ready> {
        let mut ready = self.ready.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = ready.as_ref().filter(|known| Arc::ptr_eq(&known.config, config)) {
            return Ok(known.clone());
        }
        let field = Arc::new(Field::new("0", base.arrow(), true));
        let schema = DFSchema::new_with_metadata(
            vec![(Some(TableReference::bare("t")), field)],
            std::collections::HashMap::new(),
        )?;
        let props =
            ExecutionProps { config_options: Some(Arc::clone(config)), ..ExecutionProps::new() };
        let expr = create_physical_expr(
            &self.condition,
            &schema,
            &props,
            &PhysicalPlanningContext::default(),
        )?;
        let made = Ready { config: Arc::clone(config), expr, schema: Arc::clone(schema.inner()) };
        *ready = Some(made.clone());
        Ok(made)
    }

    /// Whether the condition is false for one of the values.
    fn refuses(
        &self,
        base: SqlType,
        values: &[Datum],
        config: &Arc<ConfigOptions>,
    ) -> DataFusionResult<bool> {
        let ready = self.ready(base, config)?;
        let batch =
            RecordBatch::try_new(ready.schema, vec![array_from(base, values).map_err(raise_row)?])?;
        let holds = ready.expr.evaluate(&batch)?.into_array(values.len())?;
        for row in 0..holds.len() {
            if cell(&holds, row, Scalar::Bool.into()).map_err(raise_row)? == Datum::Bool(false) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// A domain with those that it is made over.
#[derive(Debug, PartialEq)]
pub struct DomainConditions {
    pub name: String,
    pub base: SqlType,
    /// What the base type wants.
    pub within: Option<Conditions>,
    pub not_null: bool,
    /// In the order in which they are checked.
    pub checks: Vec<Check>,
}

/// What a type wants of its values.
#[derive(Debug, PartialEq)]
pub enum Conditions {
    Domain(Box<DomainConditions>),
    /// Of each element of an array.
    Elements(Box<Conditions>),
    /// Of the bounds in a type of ranges or multiranges.
    Bounds(Scalar, Box<Conditions>),
    /// Of columns of a row, by their positions in it.
    Columns(Vec<(usize, Conditions)>),
}

impl Conditions {
    /// Finds a value that has not what is wanted; 23502 or 23514.
    fn check(&self, values: &[Datum], config: &Arc<ConfigOptions>) -> DataFusionResult<()> {
        match self {
            Self::Domain(domain) => domain.check(values, config),
            Self::Elements(of) => {
                let elements = |value: &Datum| {
                    if let Datum::Array(array) = value {
                        array.iter().cloned().collect()
                    } else {
                        Vec::new()
                    }
                };
                let elements: Vec<Datum> = values.iter().flat_map(elements).collect();
                if elements.is_empty() { Ok(()) } else { of.check(&elements, config) }
            }
            Self::Bounds(ty, of) => values.iter().try_for_each(|value| {
                let Datum::Bytea(bytes) = value else { return Ok(()) };
                let ranges =
                    types::value::multirange::of_either(bytes, *ty).map_err(crate::error::raise)?;
                ranges
                    .into_iter()
                    .flat_map(|(lower, upper)| [lower.value, upper.value])
                    .flatten()
                    .try_for_each(|bound| of.check(&[bound], config))
            }),
            Self::Columns(wanted) => {
                for value in values {
                    let Datum::Bytea(row) = value else { continue };
                    let columns = decode_record(row).map_err(raise_row)?;
                    for (at, of) in wanted {
                        // A row that is older than a column has none of it.
                        let Some((_, column)) = columns.get(*at) else { continue };
                        of.check(std::slice::from_ref(column), config)?;
                    }
                }
                Ok(())
            }
        }
    }

    /// The same, where the first value that has a fault determines which.
    fn check_in_order(
        &self,
        values: &[Datum],
        config: &Arc<ConfigOptions>,
    ) -> DataFusionResult<()> {
        let one_by_one =
            || values.iter().try_for_each(|value| self.check(std::slice::from_ref(value), config));
        // What a function does besides answering is done once for each value.
        if self.calls_routines() {
            return one_by_one();
        }
        self.check(values, config)
            .or_else(|error| if values.len() > 1 { one_by_one() } else { Err(error) })
    }

    /// Checks what a constant has in it: its own domain looks at it when it is cast.
    pub fn check_parts(&self, value: &Datum, settings: &SessionSettings) -> Result<(), Report> {
        let parts = match self {
            Self::Domain(domain) => domain.within.as_ref(),
            Self::Elements(_) | Self::Bounds(..) | Self::Columns(_) => Some(self),
        };
        let Some(parts) = parts.filter(|parts| !parts.calls_routines()) else { return Ok(()) };
        parts.check(std::slice::from_ref(value), &config(settings)).or_else(|error| match error {
            DataFusionError::External(error) => {
                error.downcast::<Report>().map_or(Ok(()), |report| Err(*report))
            }
            // It comes again when the constant is computed.
            _ => Ok(()),
        })
    }

    /// What is wanted of a column of a row.
    fn of_column(&self, position: usize) -> Option<&Self> {
        match self {
            Self::Domain(domain) => domain.within.as_ref()?.of_column(position),
            Self::Columns(columns) => {
                columns.iter().find(|(at, _)| *at == position).map(|(_, of)| of)
            }
            Self::Elements(_) | Self::Bounds(..) => None,
        }
    }

    /// All conditions of CHECK constraints.
    fn expressions(&self) -> Vec<&Expr> {
        match self {
            Self::Elements(of) | Self::Bounds(_, of) => of.expressions(),
            Self::Columns(columns) => columns.iter().flat_map(|(_, of)| of.expressions()).collect(),
            Self::Domain(domain) => {
                let own = domain.checks.iter().map(|check| &check.condition);
                own.chain(domain.within.iter().flat_map(Self::expressions)).collect()
            }
        }
    }

    /// Whether a function that a user made is called.
    pub fn calls_routines(&self) -> bool {
        self.expressions().into_iter().any(crate::routines::has_call)
    }
}

fn volatility(expr: &Expr) -> Volatility {
    use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
    let mut found = Volatility::Immutable;
    let walked = expr.apply(|part| {
        if let Expr::ScalarFunction(call) = part {
            found = found.max(call.func.signature().volatility);
        }
        Ok(TreeNodeRecursion::Continue)
    });
    if walked.is_ok() { found } else { Volatility::Volatile }
}

impl DomainConditions {
    fn check(&self, values: &[Datum], config: &Arc<ConfigOptions>) -> DataFusionResult<()> {
        if let Some(within) = &self.within {
            within.check(values, config)?;
        }
        if self.not_null && values.iter().any(Datum::is_null) {
            let message = format!("domain {} does not allow null values", self.name);
            return Err(refused(Report::new(SqlState::NOT_NULL_VIOLATION, message)));
        }
        for check in &self.checks {
            if check.refuses(self.base, values, config)? {
                let message = format!(
                    "value for domain {} violates check constraint \"{}\"",
                    self.name, check.name
                );
                let mut report = Report::new(SqlState::CHECK_VIOLATION, message);
                report.constraint = Some(check.name.clone());
                return Err(refused(report));
            }
        }
        Ok(())
    }
}

fn refused(report: Report) -> DataFusionError {
    DataFusionError::External(Box::new(report))
}

/// Conditions for values that no plan computes.
#[derive(Debug)]
pub struct Guard {
    conditions: Arc<Conditions>,
    config: Arc<ConfigOptions>,
}

impl Guard {
    /// Conditions under a session's settings.
    pub fn new(conditions: Arc<Conditions>, settings: &SessionSettings) -> Self {
        Self { conditions, config: config(settings) }
    }

    /// Whether a user-defined function is called.
    pub fn calls_routines(&self) -> bool {
        self.conditions.calls_routines()
    }

    /// 23502 or 23514 for a value that does not have what is wanted.
    pub fn check(&self, value: &Datum) -> DataFusionResult<()> {
        self.conditions.check(std::slice::from_ref(value), &self.config)
    }

    /// The same for one column of a row, by its position.
    pub fn check_column(&self, position: usize, value: &Datum) -> DataFusionResult<()> {
        self.conditions
            .of_column(position)
            .map_or(Ok(()), |of| of.check(std::slice::from_ref(value), &self.config))
    }
}

fn config(settings: &SessionSettings) -> Arc<ConfigOptions> {
    let mut config = ConfigOptions::new();
    // A guard lives in the statement cache, and must not keep an old catalog alive.
    config.extensions.insert(SessionSettings { types: Arc::default(), ..settings.clone() });
    Arc::new(config)
}

/// Whether a cast to a domain is in an expression for which functions that users made are run.
pub fn checks_by_routines(expr: &Expr) -> bool {
    use datafusion::common::tree_node::TreeNode;
    let is_it = |part: &Expr| match part {
        Expr::ScalarFunction(call) => call
            .func
            .inner()
            .downcast_ref::<InDomain>()
            .is_some_and(|f| f.conditions.calls_routines()),
        _ => false,
    };
    expr.exists(|part| Ok(is_it(part))).unwrap_or(true)
}

/// The value, if it has what is wanted.
pub fn in_domain(value: TypedExpr, conditions: Arc<Conditions>) -> TypedExpr {
    checked(value, None, conditions)
}

/// The same, or else another value of the type, which is not checked.
pub fn in_domain_or(value: TypedExpr, other: TypedExpr, conditions: Arc<Conditions>) -> TypedExpr {
    checked(value, Some(canonical(other).expr), conditions)
}

/// Makes a set check each of its rows, also if the query reads none of their columns. For a set of
/// records, `conditions` are those of a row of its columns.
pub fn set_in_domain(mut set: SetReturning, conditions: Arc<Conditions>) -> SetReturning {
    let ty = match set.columns.as_slice() {
        [(_, only)] if !set.of_records => *only,
        all => Scalar::Row(RowType::intern(RowDefinition::anonymous(all.to_vec()))).into(),
    };
    set.expr.expr = checked(TypedExpr::new(set.expr.expr, ty), None, conditions).expr;
    set
}

/// Returns the values of type `ty` in a column, or the rows of the sets in it.
fn values_in(array: &ArrayRef, ty: SqlType) -> DataFusionResult<Vec<Datum>> {
    if let Some(sets) = array.as_list_opt::<i32>() {
        let mut rows = Vec::new();
        for set in sets.iter().flatten() {
            rows.extend(values_in(&set, ty)?);
        }
        return Ok(rows);
    }
    let value = |row| match array.as_struct_opt().zip(ty.row_definition()) {
        Some((records, _)) if records.is_null(row) => Ok(Datum::Null),
        Some((records, definition)) => {
            let fields = records.columns().iter().zip(&definition.attributes);
            let fields = fields.map(|(column, it)| cell(column, row, it.ty).map(|v| (it.ty, v)));
            encode_record(&fields.collect::<Result<Vec<_>, _>>()?).map(Datum::Bytea)
        }
        None => cell(array, row, ty),
    };
    (0..array.len()).map(value).collect::<Result<_, _>>().map_err(raise_row)
}

fn checked(value: TypedExpr, other: Option<Expr>, conditions: Arc<Conditions>) -> TypedExpr {
    let value = canonical(value);
    let volatility =
        conditions.expressions().into_iter().map(volatility).max().unwrap_or(Volatility::Immutable);
    let signature = Signature::user_defined(volatility);
    let function = InDomain { signature, ty: value.ty, conditions, has_other: other.is_some() };
    let func = Arc::new(ScalarUDF::new_from_impl(function));
    TypedExpr {
        expr: Expr::ScalarFunction(ScalarFunction {
            func,
            args: [value.expr].into_iter().chain(other).collect(),
        }),
        ..value
    }
}

/// The function that implements [`in_domain`]. No worker knows it: it runs where the statement
/// does.
#[derive(Debug, PartialEq)]
struct InDomain {
    ty: SqlType,
    conditions: Arc<Conditions>,
    signature: Signature,
    /// A second argument replaces the values that are refused.
    has_other: bool,
}

impl InDomain {
    fn replace_refused(&self, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let [given, others] = arrays.as_slice() else {
            return Err(crate::error::internal("a cast to a domain lacks its other value"));
        };
        let is_refusal = |error: &DataFusionError| {
            let DataFusionError::External(error) = error else { return false };
            error.downcast_ref::<Report>().is_some_and(|report| {
                [SqlState::NOT_NULL_VIOLATION, SqlState::CHECK_VIOLATION].contains(&report.sqlstate)
            })
        };
        let mut values = Vec::with_capacity(given.len());
        for row in 0..given.len() {
            let value = cell(given, row, self.ty).map_err(raise_row)?;
            values.push(
                match self.conditions.check(std::slice::from_ref(&value), &args.config_options) {
                    Err(error) if is_refusal(&error) => {
                        cell(others, row, self.ty).map_err(raise_row)?
                    }
                    outcome => outcome.map(|()| value)?,
                },
            );
        }
        let array = array_from(self.ty, &values).map_err(raise_row)?;
        if args.args.iter().all(|it| matches!(it, ColumnarValue::Scalar(_))) {
            return ScalarValue::try_from_array(&array, 0).map(ColumnarValue::Scalar);
        }
        Ok(ColumnarValue::Array(array))
    }
}

impl Eq for InDomain {}

impl Hash for InDomain {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.ty.hash(state);
    }
}

impl ScalarUDFImpl for InDomain {
    fn name(&self) -> &'static str {
        if self.has_other { "in_domain_or" } else { "in_domain" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arg_types: &[DataType]) -> DataFusionResult<DataType> {
        Ok(arg_types.first().cloned().unwrap_or_else(|| self.ty.arrow()))
    }

    fn coerce_types(&self, arg_types: &[DataType]) -> DataFusionResult<Vec<DataType>> {
        Ok(arg_types.to_vec())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
        if self.has_other {
            return self.replace_refused(&args);
        }
        let Some(value) = args.args.into_iter().next() else {
            return Err(crate::error::internal("a cast to a domain without a value"));
        };
        let array = match &value {
            ColumnarValue::Array(array) => Arc::clone(array),
            ColumnarValue::Scalar(scalar) => scalar.to_array()?,
        };
        let values = values_in(&array, self.ty)?;
        let checked = if values.is_empty() {
            Ok(())
        } else {
            self.conditions.check_in_order(&values, &args.config_options)
        };
        checked.map(|()| value)
    }
}
