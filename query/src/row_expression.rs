//! Expressions over one row, for the paths that build no plan: keys, filters and new values of
//! point statements, CHECK, DEFAULT, ON CONFLICT, RETURNING.
//!
//! An expression is compiled once for each prepared statement. A column, a parameter and a constant
//! cost a copy of the value; anything else is [`Direct`], or else a DataFusion physical expression
//! over a batch of one row that has just the columns it reads. Parameters are columns of that batch
//! as well, so that nothing is compiled again when they change.

use std::sync::Arc;

use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Field, Schema};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::SqlType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, TableReference};
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{ColumnarValue, Expr};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use functions::context::{CatalogExtension, CatalogLookup, SessionSettings};
use functions::large_values::scalars::fixed_scalar;
use functions::large_values::{column_of, copied, into_datum};

use crate::direct::{Direct, Inputs};

/// The qualifier of parameters among the columns of the one-row batch.
const PARAMETERS: &str = "$";

/// Where a value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// (which row, which column)
    Row(usize, usize),
    Parameter(usize),
}

enum Compiled {
    Value(Source),
    Constant(Datum),
    Direct { inputs: Vec<(Source, SqlType)>, expr: Direct },
    Computed { schema: Arc<Schema>, inputs: Vec<(Source, SqlType)>, expr: Arc<dyn PhysicalExpr> },
}

/// An expression over rows and parameters, ready to run.
pub struct RowExpression {
    compiled: Compiled,
    ty: SqlType,
}

impl RowExpression {
    /// As [`Self::compile`], for use within one statement: the expression may ask the catalog and
    /// read the clock.
    pub fn compile_here(
        expr: &Expr,
        rows: &[(&str, &[SqlType])],
        parameters: &[SqlType],
        ty: SqlType,
        settings: &SessionSettings,
        lookup: Arc<dyn CatalogLookup>,
    ) -> Result<Self, Report> {
        Self::compiled(expr, rows, parameters, ty, || execution_props(settings, Some(lookup)))
    }

    /// Compiles `expr`, whose columns are `<qualifier>.<i>` for the `rows` given, and whose
    /// placeholders have the `parameters`' types. `ty` is the expression's SQL type.
    pub fn compile(
        expr: &Expr,
        rows: &[(&str, &[SqlType])],
        parameters: &[SqlType],
        ty: SqlType,
        settings: &SessionSettings,
    ) -> Result<Self, Report> {
        Self::compiled(expr, rows, parameters, ty, || execution_props(settings, None))
    }

    fn compiled(
        expr: &Expr,
        rows: &[(&str, &[SqlType])],
        parameters: &[SqlType],
        ty: SqlType,
        props: impl FnOnce() -> ExecutionProps,
    ) -> Result<Self, Report> {
        let resolve = |column: &Column| -> Option<Source> {
            let qualifier = column.relation.as_ref().map(TableReference::table)?;
            let at: usize = column.name.parse().ok()?;
            if qualifier == PARAMETERS {
                return (at < parameters.len()).then_some(Source::Parameter(at));
            }
            let row = rows.iter().position(|(name, _)| *name == qualifier)?;
            (at < rows[row].1.len()).then_some(Source::Row(row, at))
        };
        let type_of = |source: Source| match source {
            Source::Row(row, at) => rows[row].1[at],
            Source::Parameter(at) => parameters[at],
        };
        let expr = parameters_as_columns(expr.clone())?;
        if let Expr::Column(column) = &expr
            && let Some(source) = resolve(column)
        {
            return Ok(Self { compiled: Compiled::Value(source), ty });
        }
        let mut names: Vec<Column> = Vec::new();
        expr.apply(|e| {
            if let Expr::Column(column) = e
                && !names.contains(column)
            {
                names.push(column.clone());
            }
            Ok(TreeNodeRecursion::Continue)
        })
        .map_err(|e| crate::errors::report(&e))?;
        let mut inputs = Vec::with_capacity(names.len());
        let mut fields = Vec::with_capacity(names.len());
        for column in &names {
            let source = resolve(column).ok_or_else(|| {
                Report::internal(format!("unresolved column {column} in a row expression"))
            })?;
            let field = Field::new(&column.name, type_of(source).arrow(), true);
            inputs.push((source, type_of(source)));
            fields.push((column.relation.clone(), Arc::new(field)));
        }
        let schema = DFSchema::new_with_metadata(fields, std::collections::HashMap::new())
            .map_err(|e| crate::errors::report(&e))?;
        let props = props();
        let physical =
            create_physical_expr(&expr, &schema, &props, &PhysicalPlanningContext::default())
                .map_err(|e| crate::errors::report(&e))?;
        let compiled = match Direct::of(physical.as_ref(), schema.inner(), &props) {
            Some(expr) => Compiled::Direct { inputs, expr },
            None => {
                Compiled::Computed { schema: Arc::clone(schema.inner()), inputs, expr: physical }
            }
        };
        let expression = Self { compiled, ty };
        let is_constant = names.is_empty() && !is_volatile(&expr)?;
        if is_constant {
            let value = expression.evaluate(&[], &[])?;
            return Ok(Self { compiled: Compiled::Constant(value), ty });
        }
        Ok(expression)
    }

    /// The SQL type of the value.
    pub fn ty(&self) -> SqlType {
        self.ty
    }

    /// The column of the first row that this is, unchanged.
    pub fn as_column(&self) -> Option<usize> {
        match &self.compiled {
            Compiled::Value(Source::Row(0, at)) => Some(*at),
            Compiled::Value(_)
            | Compiled::Constant(_)
            | Compiled::Direct { .. }
            | Compiled::Computed { .. } => None,
        }
    }

    /// Whether [`Self::evaluate_in`] can give it the settings of another statement.
    pub fn takes_session(&self) -> bool {
        matches!(self.compiled, Compiled::Direct { .. })
    }

    /// The value for these rows and parameters.
    pub fn evaluate(&self, rows: &[&[Datum]], parameters: &[Datum]) -> Result<Datum, Report> {
        self.evaluate_in(None, rows, parameters)
    }

    /// The same with the clock, settings and catalog of a statement, for one that
    /// [`Self::takes_session`].
    pub fn evaluate_in(
        &self,
        session: Option<&Arc<ConfigOptions>>,
        rows: &[&[Datum]],
        parameters: &[Datum],
    ) -> Result<Datum, Report> {
        let value = |source: Source| match source {
            Source::Row(row, at) => &rows[row][at],
            Source::Parameter(at) => &parameters[at],
        };
        let (schema, inputs, expr) = match &self.compiled {
            Compiled::Value(source) => return Ok(copied(value(*source))),
            Compiled::Constant(constant) => return Ok(copied(constant)),
            Compiled::Direct { inputs, expr } => {
                let mut input = |at: usize| {
                    let (value, ty) = (value(inputs[at].0), inputs[at].1);
                    let column = || {
                        column_of(value, ty)
                            .map(ColumnarValue::Array)
                            .map_err(|e| crate::errors::raise(e.report()))
                    };
                    fixed_scalar(value, ty)
                        .map_or_else(column, |scalar| Ok(ColumnarValue::Scalar(scalar)))
                };
                let result = expr.evaluate(&mut Inputs { rows: 1, session, value: &mut input });
                return result
                    .and_then(|result| into_datum(result, self.ty))
                    .map_err(|e| crate::errors::report(&e));
            }
            Compiled::Computed { schema, inputs, expr } => (schema, inputs, expr),
        };
        let mut arrays = Vec::with_capacity(inputs.len());
        for (source, ty) in inputs {
            arrays.push(column_of(value(*source), *ty).map_err(|e| e.report())?);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(1));
        let batch = RecordBatch::try_new_with_options(Arc::clone(schema), arrays, &options)
            .map_err(|e| Report::internal(format!("a row does not fit its expression: {e}")))?;
        let result = expr.evaluate(&batch).map_err(|e| crate::errors::report(&e))?;
        into_datum(result, self.ty).map_err(|e| crate::errors::report(&e))
    }

    /// The values of an expression without columns and parameters, for `count` rows.
    pub fn evaluate_many(&self, count: usize) -> Result<Vec<Datum>, Report> {
        let result = match &self.compiled {
            Compiled::Value(_) | Compiled::Constant(_) => {
                return Ok(vec![self.evaluate(&[], &[])?; count]);
            }
            Compiled::Direct { expr, .. } => {
                let mut input = |_| Err(crate::errors::raise(Report::internal("no row is given")));
                expr.evaluate(&mut Inputs { rows: count, session: None, value: &mut input })
            }
            Compiled::Computed { schema, expr, .. } => {
                let options = RecordBatchOptions::new().with_row_count(Some(count));
                RecordBatch::try_new_with_options(Arc::clone(schema), Vec::new(), &options)
                    .map_err(Into::into)
                    .and_then(|batch| expr.evaluate(&batch))
            }
        };
        let column = result.and_then(|result| result.into_array(count));
        let column = column.map_err(|e| crate::errors::report(&e))?;
        let value = |row| common::columns::cell(&column, row, self.ty).map_err(|e| e.report());
        (0..count).map(value).collect()
    }

    /// Whether a condition holds: NULL does not.
    pub fn holds(&self, rows: &[&[Datum]], parameters: &[Datum]) -> Result<bool, Report> {
        Ok(self.evaluate(rows, parameters)? == Datum::Bool(true))
    }
}

fn parameters_as_columns(expr: Expr) -> Result<Expr, Report> {
    let rewritten = expr.transform(|e| {
        let Expr::Placeholder(placeholder) = &e else { return Ok(Transformed::no(e)) };
        let number: Option<usize> = placeholder.id.strip_prefix('$').and_then(|n| n.parse().ok());
        match number.and_then(|n| n.checked_sub(1)) {
            Some(at) => {
                Ok(Transformed::yes(Expr::Column(Column::new(Some(PARAMETERS), at.to_string()))))
            }
            None => Ok(Transformed::no(e)),
        }
    });
    rewritten.map(|t| t.data).map_err(|e| crate::errors::report(&e))
}

/// Whether an expression depends on more than its columns and parameters.
pub fn is_volatile(expr: &Expr) -> Result<bool, Report> {
    // A stable function depends on the statement's settings, which an expression that outlives the
    // statement must not keep.
    let mut found = false;
    expr.apply(|e| {
        if let Expr::ScalarFunction(call) = e
            && call.func.signature().volatility != datafusion::logical_expr::Volatility::Immutable
        {
            found = true;
            return Ok(TreeNodeRecursion::Stop);
        }
        Ok(TreeNodeRecursion::Continue)
    })
    .map_err(|e| crate::errors::report(&e))?;
    Ok(found)
}

/// What functions find when they are compiled: the settings, and the catalog for an expression that
/// does not outlive its statement.
pub fn execution_props(
    settings: &SessionSettings,
    lookup: Option<Arc<dyn CatalogLookup>>,
) -> ExecutionProps {
    let mut options = ConfigOptions::new();
    // Compiled expressions live in the statement cache, and must not keep the types of an old
    // catalog alive. No kernel reads them.
    options.extensions.insert(SessionSettings { types: Arc::default(), ..settings.clone() });
    if let Some(lookup) = lookup {
        options.extensions.insert(CatalogExtension(lookup));
    }
    ExecutionProps { config_options: Some(Arc::new(options)), ..ExecutionProps::new() }
}
