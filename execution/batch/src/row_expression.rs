//! Expressions over one row, for the paths that build no plan: keys, filters and new values of
//! point statements, CHECK, DEFAULT, ON CONFLICT, RETURNING.
//!
//! An expression is compiled once for each prepared statement. A column, a parameter and a constant
//! cost a copy of the value, and nearly anything else is a [`ScalarExpression`]. The rest is a
//! DataFusion physical expression over a batch of one row that has just the columns it reads.
//! Parameters are inputs as well, so that nothing is compiled again when they change.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Field, Schema};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::Scalar;
use common::types::SqlType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, TableReference};
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{ColumnarValue, Expr};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use functions::context::{CatalogExtension, CatalogLookup, SessionSettings};
use functions::evaluation::scalar::ScalarExpression;
use functions::large_values::{column_of, copied, into_datum};
use functions::rewrite::Rewrite;

/// The qualifier of parameters among the columns of the one-row batch.
const PARAMETERS: &str = "$";

/// With a date or a time as their result, these read only the clock and the settings.
const CLOCK_FUNCTIONS: [&str; 10] = [
    "now",
    "current_timestamp",
    "transaction_timestamp",
    "statement_timestamp",
    "localtimestamp",
    "current_date",
    "cast_by_settings",
    "assign_by_settings",
    "+",
    "-",
];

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
    Scalar { expr: ScalarExpression, config: Arc<ConfigOptions>, for_many: Option<Columnar> },
    Columnar(Columnar),
}

/// DataFusion's form of an expression.
struct Columnar {
    schema: Arc<Schema>,
    expr: Arc<dyn PhysicalExpr>,
}

impl Columnar {
    fn new(
        expr: &Expr,
        columns: &[(Column, SqlType)],
        props: &ExecutionProps,
    ) -> Result<Self, Report> {
        let fields = columns.iter().map(|(column, ty)| {
            (column.relation.clone(), Arc::new(Field::new(&column.name, ty.arrow(), true)))
        });
        let schema =
            DFSchema::new_with_metadata(fields.collect(), arrow::datatypes::Metadata::default())
                .map_err(|e| crate::errors::report(&e))?;
        let expr = create_physical_expr(expr, &schema, props, &PhysicalPlanningContext::default())
            .map_err(|e| crate::errors::report(&e))?;
        Ok(Self { schema: Arc::clone(schema.inner()), expr })
    }

    fn evaluate(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<ColumnarValue, Report> {
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)
            .map_err(|e| Report::internal(format!("a row does not fit its expression: {e}")))?;
        self.expr.evaluate(&batch).map_err(|e| crate::errors::report(&e))
    }
}

/// An expression over rows and parameters, ready to run.
pub struct RowExpression {
    compiled: Compiled,
    inputs: Vec<(Source, SqlType)>,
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
            return Ok(Self { compiled: Compiled::Value(source), inputs: Vec::new(), ty });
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
        let mut columns = Vec::with_capacity(names.len());
        for column in names {
            let source = resolve(&column).ok_or_else(|| {
                Report::internal(format!("unresolved column {column} in a row expression"))
            })?;
            inputs.push((source, type_of(source)));
            columns.push((column, type_of(source)));
        }
        let props = props();
        let columnar = || Columnar::new(&expr, &columns, &props);
        let compiled = match ScalarExpression::compile(&expr, ty, &columns) {
            Some(scalar) => Compiled::Scalar {
                expr: scalar,
                config: props.config_options.clone().unwrap_or_default(),
                // A sequence gives the values for many rows in one request.
                for_many: (columns.is_empty() && expr.is_volatile()).then(columnar).transpose()?,
            },
            None => Compiled::Columnar(columnar()?),
        };
        let mut expression = Self { compiled, inputs, ty };
        if columns.is_empty() && !is_volatile(&expr)? {
            expression.compiled = Compiled::Constant(expression.evaluate(&[], &[])?);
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
            | Compiled::Scalar { .. }
            | Compiled::Columnar(_) => None,
        }
    }

    /// Whether [`Self::evaluate_in`] can give it the settings of another statement.
    pub fn takes_session(&self) -> bool {
        !matches!(self.compiled, Compiled::Columnar(_))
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
        self.evaluate_from(session, value)
    }

    /// The same for an expression over one row, which borrows each parameter by its index.
    #[inline]
    pub fn evaluate_borrowing<'a>(
        &'a self,
        session: Option<&Arc<ConfigOptions>>,
        row: &'a [Datum],
        parameter: impl Fn(usize) -> &'a Datum,
    ) -> Result<Datum, Report> {
        self.evaluate_from(session, |source| match source {
            Source::Row(_, at) => &row[at],
            Source::Parameter(at) => parameter(at),
        })
    }

    #[inline]
    fn evaluate_from<'a>(
        &'a self,
        session: Option<&Arc<ConfigOptions>>,
        value: impl Fn(Source) -> &'a Datum,
    ) -> Result<Datum, Report> {
        match &self.compiled {
            Compiled::Value(source) => Ok(copied(value(*source))),
            Compiled::Constant(constant) => Ok(copied(constant)),
            Compiled::Scalar { expr, config, .. } => expr
                .evaluate(&|at| value(self.inputs[at].0), session.unwrap_or(config))
                .map_err(|e| crate::errors::report(&e)),
            Compiled::Columnar(expr) => {
                let columns = self.inputs.iter().map(|(source, ty)| column_of(value(*source), *ty));
                let columns = columns.collect::<Result<Vec<_>, _>>().map_err(|e| e.report())?;
                into_datum(expr.evaluate(columns, 1)?, self.ty)
                    .map_err(|e| crate::errors::report(&e))
            }
        }
    }

    /// The values of an expression without columns and parameters, for `count` rows.
    pub fn evaluate_many(&self, count: usize) -> Result<Vec<Datum>, Report> {
        let (Compiled::Columnar(expr) | Compiled::Scalar { for_many: Some(expr), .. }) =
            &self.compiled
        else {
            return Ok(vec![self.evaluate(&[], &[])?; count]);
        };
        let column = expr.evaluate(Vec::new(), count)?.into_array(count);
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
    let rewritten = expr.rewrite_up(|e| {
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

/// Whether an expression may need more of its session than the clock and the settings.
pub fn reads_catalog(expr: &Expr) -> bool {
    let is_temporal = |ty: SqlType| {
        matches!(
            ty.scalar,
            Scalar::Timestamp
                | Scalar::Timestamptz
                | Scalar::Date
                | Scalar::Time
                | Scalar::Interval
        ) && ty.alias.is_none()
    };
    let may = |part: &Expr| {
        let Expr::ScalarFunction(call) = part else { return Ok(false) };
        let is_of_clock = functions::described_call(part)
            .is_some_and(|call| is_temporal(call.result) && CLOCK_FUNCTIONS.contains(&call.name));
        Ok(crate::direct::needs_session(&call.func)
            && !(is_of_clock
                && call.func.signature().volatility
                    == datafusion::logical_expr::Volatility::Stable))
    };
    expr.exists(may).unwrap_or(true)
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
