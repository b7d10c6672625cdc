//! SQL statements inside a program.

use std::sync::Arc;

use catalog::objects::routines::ArgumentMode;
use common::datum::Datum;
use common::error::{ErrorKind, Report};
use common::sqlstate::SqlState;
use common::types::Scalar;
use compiler::bound::{BoundCall, BoundStatement, OutputColumn};
use executor::prepared::Prepared;
use executor::read_only::check_in_function;
use executor::result::{RowReader, RowsTag, StatementResult};
use executor::volatility::depends_on_moment;
use plpgsql::tree::{Fragment, Part, Query, Target};
use syntax::ast;
use syntax::ast::{Kind, Literal};
use syntax::parse::{ParsedStatement, parse_statements};
use syntax::statement::Statement;
use syntax::statement::routine::RoutineStatement;
use syntax::statement::transaction::TransactionStatement;

use crate::instance::Bound;
use crate::interpreter::Interpreter;
use crate::names::{TableNames, Use, VariableNames};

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
    pub(super) fn still_fits(&self, bound: &Bound) -> bool {
        bound.prepared.is_current(self.session)
            && self.has_shapes(bound)
            && bound
                .cursors
                .iter()
                .all(|(variable, name)| self.slots[variable.0].part(None) == name)
    }

    /// Whether the variables have the types that they were bound with.
    pub(super) fn has_shapes(&self, bound: &Bound) -> bool {
        bound.uses.iter().all(|used| self.slots[used.variable.0].shape().is(used.shape))
    }

    /// Binds a text that sees the names of a fragment.
    pub(super) fn bind(&self, text: &str, fragment: &Fragment) -> Result<Bound, Report> {
        let mut parsed = match self.instance.built.get(fragment.id) {
            Some(built) => vec![ParsedStatement::built(ast::Select::of([built.clone()]))],
            None => parse_statements(text)?,
        };
        let [statement] = parsed.as_mut_slice() else {
            return Err(Report::new(
                SqlState::SYNTAX_ERROR,
                format!("syntax error at or near \"{}\"", fragment.text),
            ));
        };
        statement.resolved = self.instance.resolved.get(fragment.id).cloned();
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
        Ok(Bound {
            prepared,
            uses: names.uses(),
            cursors: names.used_cursors(),
            to: None,
            expression: None,
            borrows: false,
            appends: None,
        })
    }

    /// The binding of a query with a limit, unless it finds one row at most as it is.
    fn limited(
        &self,
        bound: Bound,
        fragment: &Fragment,
        rows: Option<u8>,
    ) -> Result<Bound, Report> {
        let prepared = &bound.prepared;
        let may_find_more = prepared.point.is_none()
            && match &prepared.bound.statement {
                BoundStatement::Query { query, .. } => query.plan.only_row().is_none(),
                BoundStatement::Parts(parts) => matches!(*parts.main, BoundStatement::Query { .. }),
                _ => false,
            };
        match rows.filter(|_| may_find_more).and_then(|rows| with_limit(&prepared.statement, rows))
        {
            Some(statement) => self.bind_statement(&statement, fragment),
            None => Ok(bound),
        }
    }

    pub(super) fn parameters(&self, uses: &[Use]) -> Result<Vec<Datum>, Report> {
        let value = |used: &Use| match used.field {
            Some(at) => Ok(self.slots[used.variable.0].part(Some(at)).clone()),
            None => self.slots[used.variable.0].whole(),
        };
        uses.iter().map(value).collect()
    }

    /// Runs a statement of SQL that is part of the program.
    pub(super) async fn sql(&mut self, fragment: &Fragment, text: &str) -> Result<Outcome, Report> {
        self.first_rows(fragment, text, None).await
    }

    /// The same for a caller that reads at most so many rows.
    pub(super) async fn first_rows(
        &mut self,
        fragment: &Fragment,
        text: &str,
        rows: Option<u8>,
    ) -> Result<Outcome, Report> {
        self.session.take_over_settings();
        self.expressions.outdate();
        let in_sql = |error| in_sql(error, "SQL statement", text);
        let known = self.instance.bound(fragment.id).filter(|known| self.still_fits(known));
        let bound = match known {
            Some(known) => known,
            None => {
                let bound = self.bind(text, fragment).map_err(in_sql)?;
                let bound = Arc::new(self.limited(bound, fragment, rows).map_err(in_sql)?);
                if !self.is_sql
                    || !depends_on_moment(text, &bound.prepared.bound, bound.prepared.view.state())
                {
                    self.instance.keep(fragment.id, &bound);
                }
                bound
            }
        };
        refuse_transaction_commands(&bound.prepared.statement)?;
        check_in_function(self.session, &bound.prepared).map_err(in_sql)?;
        let outputs = match &bound.prepared.bound.statement {
            BoundStatement::Call(call) if !call.columns.is_empty() => {
                Some(self.output_targets(&bound.prepared, call, fragment)?)
            }
            _ => None,
        };
        let parameters = self.parameters(&bound.uses)?;
        self.session.pace(&bound.prepared, self.pace);
        let passes = self.is_outermost && runs_program(&bound.prepared) && self.pass_transaction();
        let result = self.session.execute_in_routine(&bound.prepared, parameters).await;
        if passes {
            self.take_transaction_back();
        }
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
        let Statement::Routine(RoutineStatement::Call(function)) = &*prepared.statement.tree else {
            return Err(Report::internal("CALL of something else"));
        };
        let called = functions::routines::as_call(&call.call)
            .and_then(|called| prepared.view.state().routine(called.invocation.oid).cloned());
        let called = called.ok_or_else(|| Report::internal("a procedure has gone"))?;

        let mut targets = Vec::new();
        for (at, parameter) in called.arguments.iter().enumerate() {
            if !matches!(parameter.mode, ArgumentMode::Out | ArgumentMode::InOut) {
                continue;
            }
            let is_named = |argument: &&ast::Argument| {
                argument.name.as_ref().is_some_and(|it| parameter.name.as_ref() == Some(&it.name))
            };
            let positional = function.arguments.get(at).filter(|it| it.name.is_none());
            let argument = positional.or_else(|| function.arguments.iter().find(is_named));
            let names = match argument.map(|it| &it.value.kind) {
                Some(Kind::Column(name)) => name.parts(),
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
            let declared = &self.instance.program.variables[variable.0];
            if declared.is_constant {
                let message = format!("variable \"{}\" is declared CONSTANT", declared.name);
                return Err(Report::new(SqlState::ERROR_IN_ASSIGNMENT, message));
            }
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
        self.expressions.outdate();
        let statements = self.session.hosts.statements.parse(text).map_err(in_sql)?;
        let mut last = None;
        for statement in statements.iter() {
            drain(last.take()).await.map_err(in_sql)?;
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
            check_in_function(self.session, &prepared).map_err(in_sql)?;
            self.session.pace(&prepared, self.pace.filter(|_| statements.len() == 1));
            let result = self.session.execute_in_routine(&prepared, values.clone()).await;
            last = Some(outcome_of(result.map_err(in_sql)?)?);
        }
        last.map_or_else(|| outcome_of(StatementResult::Empty), Ok)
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

/// The query with a LIMIT of at most so many rows; `None` if it has one already.
fn with_limit(statement: &ParsedStatement, rows: u8) -> Option<ParsedStatement> {
    let Statement::Query(query) = &*statement.tree else { return None };
    let mut lesser = query.clone().limited(rows.into());
    // The first row of a result is the same with or without its ties.
    lesser.with_ties &= rows > 1;
    if let Some(own) = query.limit.as_deref() {
        let constant = match &own.kind {
            Kind::Literal(Literal::Number(digits)) => digits.parse::<u64>().ok(),
            _ => None,
        };
        match constant {
            Some(own) if own <= u64::from(rows) && lesser.with_ties == query.with_ties => {
                return None;
            }
            Some(own) => lesser.limit = Some(Box::new(ast::Expr::number(own.min(rows.into())))),
            None => {
                let bigint = ast::ObjectName::new(["pg_catalog", "int8"]);
                let both = [own.clone().cast(bigint.into()), ast::Expr::number(rows)];
                let least = ast::Call::new(ast::ObjectName::new(["least"]), both);
                lesser.limit = Some(Box::new(least.into()));
            }
        }
    }
    let mut limited = statement.clone();
    limited.tree = Arc::new(Statement::Query(Box::new(lesser)));
    if let Some(resolved) = &mut limited.resolved {
        Arc::make_mut(resolved).is_first_row_only = rows == 1;
    }
    Some(limited)
}

/// Runs a query to its end, for its effects and its errors.
pub(super) async fn drain(outcome: Option<Outcome>) -> Result<(), Report> {
    let Some(mut rows) = outcome.and_then(|outcome| outcome.rows) else { return Ok(()) };
    while rows.next().await?.is_some() {}
    Ok(())
}

/// The block belongs to who has called the program.
fn refuse_transaction_commands(statement: &ParsedStatement) -> Result<(), Report> {
    use TransactionStatement::{Begin, End, Release, RollbackTo, Savepoint};
    match *statement.tree {
        Statement::Transaction(
            Begin { .. } | End { .. } | Savepoint(_) | Release(_) | RollbackTo(_),
        ) => Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "unsupported transaction command in PL/pgSQL",
        )),
        _ => Ok(()),
    }
}

pub(super) fn outcome_of(result: StatementResult) -> Result<Outcome, Report> {
    let count_of =
        |tag: &str| tag.rsplit(' ').next().and_then(|word| word.parse().ok()).unwrap_or(0);
    Ok(match result {
        StatementResult::Rows { columns, rows, tag } => {
            let (count, is_change) = match &tag {
                RowsTag::Fixed(tag) => (count_of(tag), tag.ends_with(|c: char| c.is_ascii_digit())),
                _ => (0, false),
            };
            Outcome { rows: Some(RowReader::new(rows, &columns)?), columns, count, is_change }
        }
        StatementResult::Command(tag) => {
            // CREATE TABLE AS has a count too, but does not set FOUND.
            let is_change =
                tag.ends_with(|c: char| c.is_ascii_digit()) && !tag.starts_with("SELECT");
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

/// Whether a statement is CALL or DO.
fn runs_program(prepared: &Prepared) -> bool {
    matches!(
        *prepared.statement.tree,
        Statement::Routine(RoutineStatement::Call(_) | RoutineStatement::Do { .. })
    )
}
