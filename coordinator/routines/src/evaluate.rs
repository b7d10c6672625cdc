//! Expressions and statements of SQL inside of a program.

use std::sync::Arc;

use arrow::datatypes::DataType;
use binder::bound::{BoundCall, BoundStatement, OutputColumn};
use catalog::objects::routines::ArgumentMode;
use common::datum::Datum;
use common::error::{ErrorKind, Report};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use executor::prepared::Prepared;
use executor::result::{RowReader, RowsTag, StatementResult};
use executor::routine_calls::expression::{Expression, only_row};
use functions::typed_expr::{DecimalForm, TypedExpr};
use plpgsql::tree::{Fragment, Part, Query, Target};
use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Statement};
use syntax::parse::{ParsedStatement, Syntax, parse_statements};
use syntax::statement::routine::RoutineStatement;

use crate::conversion::{convert, converted};
use crate::instance::Bound;
use crate::interpreter::Interpreter;
use crate::names::{TableNames, Use, VariableNames};

/// What makes a query of an expression, and its length.
const QUERY: &str = "SELECT ";
const QUERY_WORD: u32 = 7;

/// What a statement gave.
pub(super) struct Outcome {
    pub(super) columns: Arc<[OutputColumn]>,
    pub(super) rows: Option<RowReader>,
    /// How many rows a change wrote.
    pub(super) count: u64,
    /// Whether it changes rows, with or without RETURNING.
    pub(super) is_change: bool,
}

impl Interpreter<'_> {
    /// The value of an expression, converted to a type.
    pub(super) async fn value(
        &mut self,
        fragment: &Fragment,
        to: SqlType,
    ) -> Result<Datum, Report> {
        self.evaluate(fragment, Some(to)).await.map(|(value, _)| value)
    }

    /// Whether a condition holds: NULL does not.
    pub(super) async fn holds(&mut self, condition: &Fragment) -> Result<bool, Report> {
        Ok(self.value(condition, Scalar::Bool.into()).await? == Datum::Bool(true))
    }

    /// The value of an expression with its type.
    pub(super) async fn evaluate(
        &mut self,
        fragment: &Fragment,
        to: Option<SqlType>,
    ) -> Result<(Datum, SqlType), Report> {
        self.evaluate_as(fragment, to, ("SQL expression", &fragment.text)).await
    }

    /// The same for an expression that the context of an error describes in other words. Evaluating
    /// one that needs no query adds no context.
    pub(super) async fn evaluate_as(
        &mut self,
        fragment: &Fragment,
        to: Option<SqlType>,
        (what, text): (&str, &str),
    ) -> Result<(Datum, SqlType), Report> {
        self.session.take_over_settings();
        // An error's position refers to the reported text, which ends with the expression.
        let before = text.strip_suffix(fragment.text.as_str()).unwrap_or_default().chars().count();
        let moved = |position: u32| {
            (position + u32::try_from(before).unwrap_or(0)).saturating_sub(QUERY_WORD)
        };
        let in_context = |error: Report| {
            in_sql(Report { position: error.position.map(moved), ..error }, what, text)
        };
        let bound = self.bound(fragment, to, &in_context)?;
        let is_simple = bound.expression.is_some();
        self.computed(&bound, fragment, to)
            .await
            .map_err(|error| if is_simple { error } else { in_context(error) })
    }

    async fn computed(
        &mut self,
        bound: &Bound,
        fragment: &Fragment,
        to: Option<SqlType>,
    ) -> Result<(Datum, SqlType), Report> {
        let parameters = self.parameters(&bound.uses)?;
        if let Some((expression, ty)) = &bound.expression {
            let types = &bound.prepared.bound.parameters;
            return Ok((
                expression.compute(self.session, &bound.prepared.view, types, &parameters).await?,
                *ty,
            ));
        }
        let text = || format!("SELECT {}", fragment.text);
        let result = self.session.execute_in_routine(&bound.prepared, parameters).await;
        let outcome = outcome_of(result?)?;
        let [column] = &*outcome.columns else {
            let message =
                format!("query \"{}\" returned {} columns", text(), outcome.columns.len());
            return Err(Report::new(SqlState::SYNTAX_ERROR, message));
        };
        let mut rows =
            outcome.rows.ok_or_else(|| Report::internal("an expression gave no rows"))?;
        let value = rows.next().await?.and_then(|mut row| row.pop()).unwrap_or(Datum::Null);
        if rows.next().await?.is_some() {
            return Err(Report::new(
                SqlState::CARDINALITY_VIOLATION,
                format!("query \"{}\" returned more than one row", text()),
            ));
        }
        match to {
            Some(to) => {
                Ok((convert(value, column.ty, to, &self.session.expression_settings())?, to))
            }
            None => Ok((value, column.ty)),
        }
    }

    /// The bound expression: the cached one, or bound again if something that it depends on has
    /// changed.
    fn bound(
        &self,
        fragment: &Fragment,
        to: Option<SqlType>,
        in_context: &(dyn Fn(Report) -> Report + Sync),
    ) -> Result<Arc<Bound>, Report> {
        if let Some(known) = self
            .instance
            .bound(fragment.id)
            .filter(|known| known.to == to && self.still_fits(known))
        {
            return Ok(known);
        }
        let mut bound =
            self.bind(&format!("{QUERY}{}", fragment.text), fragment).map_err(in_context)?;
        if let BoundStatement::Query { query, .. } = &bound.prepared.bound.statement
            && let ([column], Some([expr])) = (query.columns.as_slice(), only_row(&query.plan))
            && bound.prepared.bound.locking.is_empty()
            && (bound.prepared.denied.is_none() || !self.session.calls.steps.is_empty())
        {
            let settings = self.session.expression_settings();
            // A numeric may travel as a decimal.
            let decimal = match query.plan.schema().field(0).data_type() {
                DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale) => {
                    Some(DecimalForm { precision: *precision, scale: *scale })
                }
                _ => None,
            };
            let value = TypedExpr { decimal, ..TypedExpr::new(expr.clone().unalias(), column.ty) };
            let value = match to {
                Some(to) => converted(value, to, &settings)?,
                None => value,
            };
            let expression = Expression::new(
                &value.expr,
                value.ty,
                &bound.prepared.bound.parameters,
                &settings,
            )?;
            bound.expression = expression.map(|expression| (expression, value.ty));
        }
        bound.to = to;
        let bound = Arc::new(bound);
        self.instance.keep(fragment.id, &bound);
        Ok(bound)
    }

    fn still_fits(&self, bound: &Bound) -> bool {
        let same = |used: &Use| self.slots[used.variable.0].shape().is(used.shape);
        bound.prepared.is_current(self.session) && bound.uses.iter().all(same)
    }

    /// Binds a text that sees the names of a fragment.
    fn bind(&self, text: &str, fragment: &Fragment) -> Result<Bound, Report> {
        let parsed = if self.instance.is_generated {
            syntax::parse::parse_generated(text)
        } else {
            parse_statements(text)
        }?;
        let [statement] = parsed.as_slice() else {
            return Err(Report::new(
                SqlState::SYNTAX_ERROR,
                format!("syntax error at or near \"{}\"", fragment.text),
            ));
        };
        self.bind_statement(statement, fragment)
    }

    fn bind_statement(
        &self,
        statement: &ParsedStatement,
        fragment: &Fragment,
    ) -> Result<Bound, Report> {
        let names = Arc::new(
            VariableNames::new(&fragment.scope, &self.instance, &self.slots)
                .with_rows(&self.session.transition_tables.rows),
        );
        let prepared = self
            .session
            .prepare(&statement.with_names(Arc::<VariableNames>::clone(&names)), Vec::new())?;
        Ok(Bound { prepared, uses: names.uses(), to: None, expression: None })
    }

    fn parameters(&self, uses: &[Use]) -> Result<Vec<Datum>, Report> {
        let value = |used: &Use| match used.field {
            Some(at) => Ok(self.slots[used.variable.0].field(at)),
            None => self.slots[used.variable.0].whole(),
        };
        uses.iter().map(value).collect()
    }

    /// Runs a statement of SQL that is part of the program.
    pub(super) async fn sql(&mut self, fragment: &Fragment, text: &str) -> Result<Outcome, Report> {
        self.session.take_over_settings();
        let in_sql = |error| in_sql(error, "SQL statement", text);
        let known = self.instance.bound(fragment.id).filter(|known| self.still_fits(known));
        let bound = match known {
            Some(known) => known,
            None => {
                let bound = Arc::new(self.bind(text, fragment).map_err(in_sql)?);
                self.instance.keep(fragment.id, &bound);
                bound
            }
        };
        refuse_transaction_commands(&bound.prepared.statement)?;
        let outputs = match &bound.prepared.bound.statement {
            BoundStatement::Call(call) if !call.columns.is_empty() => {
                Some(self.output_targets(&bound.prepared, call, fragment)?)
            }
            _ => None,
        };
        let parameters = self.parameters(&bound.uses)?;
        let result = self.session.execute_in_routine(&bound.prepared, parameters).await;
        let outcome = outcome_of(result.map_err(in_sql)?)?;
        let Some(targets) = outputs else { return Ok(outcome) };
        if let Some(mut rows) = outcome.rows
            && let Some(row) = rows.next().await?
        {
            for ((target, value), column) in targets.iter().zip(row).zip(&*outcome.columns) {
                self.assign(target, value, column.ty).await?;
            }
        }
        Ok(Outcome { columns: Arc::from([]), rows: None, count: 0, is_change: false })
    }

    /// The variables that a procedure's output arguments are.
    fn output_targets(
        &self,
        prepared: &Prepared,
        call: &BoundCall,
        fragment: &Fragment,
    ) -> Result<Vec<Target>, Report> {
        let Syntax::Routine(statement) = &prepared.statement.syntax else {
            return Err(Report::internal("CALL of something else"));
        };
        let RoutineStatement::Call(function) = statement.as_ref() else {
            return Err(Report::internal("CALL of something else"));
        };
        let called = functions::routines::as_call(&call.call)
            .and_then(|called| prepared.view.state().routine(called.invocation.oid).cloned());
        let called = called.ok_or_else(|| Report::internal("a procedure has gone"))?;
        let FunctionArguments::List(list) = &function.args else { return Ok(Vec::new()) };
        let mut targets = Vec::new();
        for (parameter, argument) in called.arguments.iter().zip(&list.args) {
            if !matches!(parameter.mode, ArgumentMode::Out | ArgumentMode::InOut) {
                continue;
            }
            let names: Vec<String> = match argument {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Identifier(ident))) => {
                    vec![syntax::ident::ident_name(ident)]
                }
                FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::CompoundIdentifier(parts))) => {
                    parts.iter().map(syntax::ident::ident_name).collect()
                }
                _ => Vec::new(),
            };
            let refused = || {
                let name = parameter.name.as_deref().unwrap_or_default();
                let message = format!(
                    "procedure parameter \"{name}\" is an output parameter but corresponding \
                     argument is not writable"
                );
                Report::new(SqlState::SYNTAX_ERROR, message)
            };
            let (variable, used) = fragment.scope.find(&names).ok_or_else(refused)?;
            targets.push(Target {
                variable,
                name: names.join("."),
                path: names[used..].iter().cloned().map(Part::Field).collect(),
            });
        }
        Ok(targets)
    }

    /// Runs statements that an expression gives as text; the last one's outcome.
    pub(super) async fn dynamic_sql(
        &mut self,
        text: &Fragment,
        using: &[Fragment],
    ) -> Result<Outcome, Report> {
        let Datum::Text(text) = self.value(text, Scalar::Text.into()).await? else {
            return Err(Report::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "query string argument of EXECUTE is null",
            ));
        };
        self.dynamic_text(&text, using).await
    }

    /// Runs statements with values for their parameters; the last one's outcome.
    pub(super) async fn dynamic_text(
        &mut self,
        text: &str,
        using: &[Fragment],
    ) -> Result<Outcome, Report> {
        let (mut values, mut types) =
            (Vec::with_capacity(using.len()), Vec::with_capacity(using.len()));
        for fragment in using {
            let (value, ty) = self.evaluate(fragment, None).await?;
            values.push(value);
            types.push(Some(ty));
        }
        let in_sql = |error| in_sql(error, "SQL statement", text);
        let statements = self.session.hosts.statements.parse(text).map_err(in_sql)?;
        let mut outcome =
            Outcome { columns: Arc::from([]), rows: None, count: 0, is_change: false };
        for statement in statements.iter() {
            refuse_transaction_commands(statement)?;
            self.session.take_over_settings();
            let tables = &self.session.transition_tables.rows;
            let with_tables = (!tables.is_empty())
                .then(|| statement.with_names(Arc::new(TableNames(tables.clone()))));
            let prepared = self
                .session
                .prepare(with_tables.as_ref().unwrap_or(statement), types.clone())
                .map_err(in_sql)?;
            if prepared.bound.parameters.len() > values.len() {
                let message = format!("there is no parameter ${}", values.len() + 1);
                return Err(in_sql(Report::new(SqlState::UNDEFINED_PARAMETER, message)));
            }
            let result = self.session.execute_in_routine(&prepared, values.clone()).await;
            outcome = outcome_of(result.map_err(in_sql)?)?;
        }
        Ok(outcome)
    }

    /// Runs a query of either kind.
    pub(super) async fn query(&mut self, query: &Query) -> Result<Outcome, Report> {
        let outcome = match query {
            Query::Static(fragment) => self.sql(fragment, &fragment.text).await?,
            Query::Dynamic { text, using } => self.dynamic_sql(text, using).await?,
        };
        if outcome.rows.is_none() {
            let message = "cannot open a query that returns no rows as a cursor";
            return Err(Report::new(SqlState::INVALID_CURSOR_DEFINITION, message));
        }
        Ok(outcome)
    }
}

/// The block belongs to who has called the program.
fn refuse_transaction_commands(statement: &ParsedStatement) -> Result<(), Report> {
    let Syntax::Statement(tree) = &statement.syntax else { return Ok(()) };
    match tree.as_ref() {
        Statement::StartTransaction { .. }
        | Statement::Commit { .. }
        | Statement::Rollback { .. }
        | Statement::Savepoint { .. }
        | Statement::ReleaseSavepoint { .. } => Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "unsupported transaction command in PL/pgSQL",
        )),
        _ => Ok(()),
    }
}

fn outcome_of(result: StatementResult) -> Result<Outcome, Report> {
    let count_of =
        |tag: &str| tag.rsplit(' ').next().and_then(|word| word.parse().ok()).unwrap_or(0);
    Ok(match result {
        StatementResult::Rows { columns, rows, tag } => {
            let (count, is_change) = match &tag {
                RowsTag::Fixed(tag) => (count_of(tag), tag != "SHOW"),
                _ => (0, false),
            };
            Outcome { rows: Some(RowReader::new(rows, &columns)?), columns, count, is_change }
        }
        StatementResult::Command(tag) => {
            let is_change = tag.ends_with(|c: char| c.is_ascii_digit());
            Outcome { columns: Arc::from([]), rows: None, count: count_of(&tag), is_change }
        }
        StatementResult::Empty => {
            Outcome { columns: Arc::from([]), rows: None, count: 0, is_change: false }
        }
        StatementResult::CopyIn(_) | StatementResult::CopyOut(_) => {
            return Err(Report::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot COPY to/from client in PL/pgSQL",
            ));
        }
    })
}

/// An error in an SQL fragment. Its position refers to the fragment, not to the client's statement.
pub(super) fn in_sql(mut error: Report, what: &str, text: &str) -> Report {
    // What a record holds is known when it is read, not when its name is.
    let is_of_record = error.is(&ErrorKind::RecordField);
    match error.position.take() {
        Some(position) if !is_of_record => {
            error.within = Some(Box::new((text.to_owned(), position)))
        }
        _ if error.within.is_none() => add_context(&mut error, &format!("{what} \"{text}\"")),
        _ => {}
    }
    error
}

/// One more line of context.
pub(super) fn add_context(error: &mut Report, line: &str) {
    let context = error.context.get_or_insert_default();
    if !context.is_empty() {
        context.push('\n');
    }
    context.push_str(line);
}
