//! Statements of a program, one after the other.

use std::sync::Arc;

use binder::bound::OutputColumn;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::interrupt;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use executor::session::SessionState;
use executor::transaction_control;
use functions::resolve::{self, Subscript};
use functions::typed_expr::TypedExpr;
use futures::future::BoxFuture;
use plpgsql::tree::{
    Fragment, IntoClause, Part, Query, Statement, StatementKind, Target, VariableId,
};
use txn::commit_phase;
use types::value::record_text;

use crate::conversion::{convert, with_element};
use crate::evaluate::{Outcome, add_context, in_sql};
use crate::instance::Instance;
use crate::names::not_assigned;
use crate::slots::{Shape, Slot};

/// What comes after a statement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Flow {
    Next,
    /// Behind the loop or block of that label, or the innermost loop.
    Exit(Option<String>),
    Continue(Option<String>),
    Return,
}

/// One run of a program.
pub(crate) struct Interpreter<'s> {
    pub(super) session: &'s mut SessionState,
    pub(super) instance: Arc<Instance>,
    pub(super) slots: Vec<Slot>,
    /// The errors that are being handled, the innermost last.
    pub(super) handled: Vec<Report>,
    /// Of the statement that runs.
    pub(super) line: u32,
    /// ROW_COUNT.
    pub(super) row_count: u64,
    /// Whether COMMIT and ROLLBACK are allowed.
    is_outermost: bool,
    /// Blocks with handlers around.
    pub(super) subtransactions: usize,
    /// The error on its way out tells already where it comes from.
    pub(super) is_located: bool,
    /// What RETURN gives.
    pub(super) result: SqlType,
    pub(super) returned: Option<Datum>,
    /// The rows of a set so far.
    pub(super) rows: Vec<Datum>,
    /// The arguments that are the result.
    pub(super) outputs: Vec<VariableId>,
}

impl<'s> Interpreter<'s> {
    /// Ready to run with values for what the caller gives.
    pub(crate) fn new(
        session: &'s mut SessionState,
        instance: Arc<Instance>,
        given: Vec<Slot>,
        is_outermost: bool,
    ) -> Self {
        let mut slots: Vec<Slot> =
            instance.declared.iter().map(|declared| Slot::empty(declared.shape)).collect();
        slots[0] = Slot::Value(Scalar::Bool.into(), Datum::Bool(false));
        for (position, value) in slots[1..].iter_mut().zip(given) {
            *position = value;
        }
        Self {
            session,
            instance,
            slots,
            handled: Vec::new(),
            line: 0,
            row_count: 0,
            is_outermost,
            subtransactions: 0,
            is_located: false,
            result: Scalar::Void.into(),
            returned: None,
            rows: Vec::new(),
            outputs: Vec::new(),
        }
    }

    /// Runs the program to its end.
    pub(crate) async fn run(&mut self) -> Result<(), Report> {
        let instance = Arc::clone(&self.instance);
        Box::pin(self.block(&instance.program.body)).await.map(|_| ())
    }

    pub(super) fn statements<'a>(
        &'a mut self,
        statements: &'a [Statement],
    ) -> BoxFuture<'a, Result<Flow, Report>> {
        Box::pin(async move {
            // A program that only computes lets others run, and can be cancelled: also one whose
            // loop is empty.
            tokio::task::consume_budget().await;
            for statement in statements {
                interrupt::check();
                self.line = statement.line;
                let flow = match self.statement(&statement.kind).await {
                    Ok(flow) => flow,
                    Err(mut error) => {
                        let position =
                            format!("line {} at {}", statement.line, statement.kind.name());
                        self.locate(&mut error, &position);
                        return Err(error);
                    }
                };
                if flow != Flow::Next {
                    return Ok(flow);
                }
            }
            Ok(Flow::Next)
        })
    }

    /// Tells in an error where it comes from, once.
    pub(super) fn locate(&mut self, error: &mut Report, position: &str) {
        if !std::mem::replace(&mut self.is_located, true) {
            error.position = None;
            add_context(error, &self.position(position));
        }
    }

    pub(super) fn position(&self, position: &str) -> String {
        format!("PL/pgSQL function {} {position}", self.instance.name)
    }

    async fn statement(&mut self, statement: &StatementKind) -> Result<Flow, Report> {
        match statement {
            StatementKind::Block(block) => return Box::pin(self.block(block)).await,
            StatementKind::Loop(of) => return Box::pin(self.run_loop(of)).await,
            StatementKind::If { branches, otherwise } => {
                for (condition, statements) in branches {
                    if self.holds(condition).await? {
                        return self.statements(statements).await;
                    }
                }
                return self.statements(otherwise).await;
            }
            StatementKind::Case { operand, branches, otherwise } => {
                return Box::pin(self.case(operand.as_ref(), branches, otherwise.as_deref())).await;
            }
            StatementKind::Exit { label, when, is_continue } => {
                let leaves = match when {
                    Some(condition) => self.holds(condition).await?,
                    None => true,
                };
                return Ok(match (leaves, is_continue) {
                    (false, _) => Flow::Next,
                    (true, false) => Flow::Exit(label.clone()),
                    (true, true) => Flow::Continue(label.clone()),
                });
            }
            StatementKind::Return(value) => {
                if let Some(value) = value {
                    self.returned = Some(self.result_of(value).await?);
                }
                return Ok(Flow::Return);
            }
            other => self.action(other).await?,
        }
        Ok(Flow::Next)
    }

    /// A statement after which the next one follows.
    async fn action(&mut self, statement: &StatementKind) -> Result<(), Report> {
        match statement {
            StatementKind::ReturnNext(value) => {
                let row = match value {
                    Some(value) => self.result_of(value).await?,
                    None => self.output_value()?,
                };
                self.add_row(row)?;
            }
            StatementKind::ReturnQuery(query) => self.return_query(query).await?,
            StatementKind::Assign { target, value, text } => {
                self.assign_expression(target, value, text).await?;
            }
            StatementKind::Perform(expression) => {
                let outcome = self.sql(expression, &format!("SELECT {}", expression.text)).await?;
                self.row_count = count(outcome).await?;
                self.set_found(self.row_count > 0);
            }
            StatementKind::Sql { statement, into } => {
                let outcome = self.sql(statement, &statement.text).await?;
                self.finish(outcome, into.as_ref(), true).await?;
            }
            StatementKind::Execute { query: Query::Dynamic { text, using }, into } => {
                let outcome = self.dynamic_sql(text, using).await?;
                self.finish(outcome, into.as_ref(), false).await?;
            }
            StatementKind::Raise(raise) => self.raise(raise).await?,
            StatementKind::Assert { condition, message } => {
                self.assert(condition, message.as_ref()).await?
            }
            StatementKind::Diagnostics { is_stacked, items } => {
                self.diagnostics(*is_stacked, items).await?
            }
            StatementKind::Open { cursor, query, scroll } => {
                self.open(*cursor, query, *scroll).await?
            }
            StatementKind::Fetch { cursor, movement, into } => {
                self.fetch(*cursor, movement, into.as_ref()).await?
            }
            StatementKind::Close(cursor) => self.close(*cursor)?,
            StatementKind::Commit { is_chain } => self.end_transaction(true, *is_chain).await?,
            StatementKind::Rollback { is_chain } => self.end_transaction(false, *is_chain).await?,
            StatementKind::Null => {}
            _ => {
                return Err(Report::internal(format!(
                    "{} is no simple statement",
                    statement.name()
                )));
            }
        }
        Ok(())
    }

    async fn case(
        &mut self,
        operand: Option<&(VariableId, Fragment)>,
        branches: &[(Fragment, Vec<Statement>)],
        otherwise: Option<&[Statement]>,
    ) -> Result<Flow, Report> {
        if let Some((variable, value)) = operand {
            let (value, ty) = self.evaluate(value, None).await?;
            self.slots[variable.0] = Slot::Value(ty, value);
        }
        for (condition, statements) in branches {
            if self.holds(condition).await? {
                return self.statements(statements).await;
            }
        }
        match otherwise {
            Some(statements) => self.statements(statements).await,
            None => Err(Report::new(SqlState::CASE_NOT_FOUND, "case not found")
                .with_hint("CASE statement is missing ELSE part.")),
        }
    }

    /// What becomes of the outcome of a statement that is no query of a loop.
    async fn finish(
        &mut self,
        outcome: Outcome,
        into: Option<&IntoClause>,
        sets_found: bool,
    ) -> Result<(), Report> {
        let Some(into) = into else {
            if outcome.rows.is_some() && !outcome.is_change && sets_found {
                return Err(Report::new(
                    SqlState::SYNTAX_ERROR,
                    "query has no destination for result data",
                )
                .with_hint(
                    "If you want to discard the results of a SELECT, use PERFORM instead.",
                ));
            }
            let is_change = outcome.is_change;
            self.row_count = if is_change { outcome.count } else { count(outcome).await? };
            if sets_found && is_change {
                self.set_found(self.row_count > 0);
            }
            return Ok(());
        };
        let is_change = outcome.is_change;
        let Some(mut rows) = outcome.rows else {
            return Err(Report::new(
                SqlState::SYNTAX_ERROR,
                "INTO used with a command that cannot return data",
            ));
        };
        let first = rows.next().await?;
        if first.is_none() && into.is_strict {
            return Err(Report::new(SqlState::NO_DATA_FOUND, "query returned no rows"));
        }
        if (into.is_strict || is_change) && rows.next().await?.is_some() {
            return Err(Report::new(SqlState::TOO_MANY_ROWS, "query returned more than one row")
                .with_hint("Make sure the query returns a single row, or use LIMIT 1."));
        }
        self.row_count = u64::from(first.is_some());
        if sets_found {
            self.set_found(first.is_some());
        }
        self.assign_row(&into.targets, &outcome.columns, first).await
    }

    pub(super) fn set_found(&mut self, found: bool) {
        self.slots[0] = Slot::Value(Scalar::Bool.into(), Datum::Bool(found));
    }

    /// Puts a row (`None`: NULLs) into a record, or into one variable for each column.
    pub(super) async fn assign_row(
        &mut self,
        targets: &[Target],
        columns: &[OutputColumn],
        row: Option<Vec<Datum>>,
    ) -> Result<(), Report> {
        if let [Target { variable, path, .. }] = targets
            && path.is_empty()
            && matches!(self.slots[variable.0], Slot::Row(..))
        {
            return self.assign_columns(*variable, columns, row);
        }
        let mut values = row.unwrap_or_default().into_iter();
        for (at, target) in targets.iter().enumerate() {
            let (value, ty) = match (values.next(), columns.get(at)) {
                (Some(value), Some(column)) => (value, column.ty),
                _ => (Datum::Null, Scalar::Text.into()),
            };
            self.assign(target, value, ty).await?;
        }
        Ok(())
    }

    fn assign_columns(
        &mut self,
        variable: VariableId,
        columns: &[OutputColumn],
        row: Option<Vec<Datum>>,
    ) -> Result<(), Report> {
        use common::composites::{RowDefinition, RowType};
        let declared = &self.instance.declared[variable.0];
        if declared.is_record {
            let shape = RowType::intern(RowDefinition::anonymous(
                columns.iter().map(|column| (column.name.clone(), column.ty)),
            ));
            self.slots[variable.0] = Slot::Row(
                Some(shape),
                Some(row.unwrap_or_else(|| vec![Datum::Null; columns.len()])),
            );
            return Ok(());
        }
        let Shape::Row(Some(shape)) = declared.shape else {
            return Err(Report::internal("a row of no type"));
        };
        let settings = self.session.expression_settings();
        let mut given = row.unwrap_or_default().into_iter().zip(columns);
        let value = |(_, attribute): (usize, &common::composites::Attribute)| match given.next() {
            Some((value, column)) => convert(value, column.ty, attribute.ty, &settings),
            None => Ok(Datum::Null),
        };
        let values = shape.definition().visible().map(value).collect::<Result<Vec<_>, Report>>()?;
        let row = Slot::Row(Some(shape), Some(values));
        if declared.domain.is_some() {
            declared.check(&row.whole()?)?;
        }
        self.slots[variable.0] = row;
        Ok(())
    }

    async fn assign_expression(
        &mut self,
        target: &Target,
        value: &Fragment,
        text: &str,
    ) -> Result<(), Report> {
        let told = ("PL/pgSQL assignment", text);
        let (value, ty) = match (&self.slots[target.variable.0], target.path.as_slice()) {
            (Slot::Value(ty, _), []) => {
                let ty = *ty;
                self.evaluate_as(value, Some(ty), told).await?
            }
            _ => self.evaluate_as(value, None, told).await?,
        };
        let assigned = self.assign(target, value, ty).await;
        assigned.map_err(|error| {
            if error.message.starts_with("record \"") {
                in_sql(error, told.0, told.1)
            } else {
                error
            }
        })
    }

    /// Puts a value into a variable or a part of one.
    pub(super) async fn assign(
        &mut self,
        target: &Target,
        value: Datum,
        ty: SqlType,
    ) -> Result<(), Report> {
        let settings = self.session.expression_settings();
        let (id, name) =
            (target.variable.0, &self.instance.program.variables[target.variable.0].name);
        if self.instance.program.variables[id].is_not_null
            && value.is_null()
            && target.path.is_empty()
        {
            let message =
                format!("null value cannot be assigned to variable \"{name}\" declared NOT NULL");
            return Err(Report::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        let new = match (&self.slots[id], target.path.as_slice()) {
            (Slot::Value(to, _), []) => {
                let value = convert(value, ty, *to, &settings)?;
                self.instance.declared[id].check(&value)?;
                Slot::Value(*to, value)
            }
            (Slot::Row(shape, _), []) => {
                let row = self.whole_row(id, *shape, value, ty)?;
                if self.instance.declared[id].domain.is_some() {
                    self.instance.declared[id].check(&row.whole()?)?;
                }
                row
            }
            (Slot::Value(of, old), path) => {
                let (of, old) = (*of, old.clone());
                let value = self.with_part((old, of), path, (value, ty)).await?;
                self.instance.declared[id].check(&value)?;
                Slot::Value(of, value)
            }
            (Slot::Row(None, _), _) => return Err(not_assigned(name)),
            (Slot::Row(Some(shape), values), [part, rest @ ..]) => {
                let (shape, mut values) = (*shape, values.clone());
                let Part::Field(field) = part else {
                    return Err(Report::new(
                        SqlState::DATATYPE_MISMATCH,
                        format!(
                            "cannot subscript type {name} because it does not support subscripting"
                        ),
                    ));
                };
                let found = shape
                    .definition()
                    .visible()
                    .enumerate()
                    .find(|(_, (_, attribute))| attribute.name == *field);
                let missing = || {
                    Report::new(
                        SqlState::UNDEFINED_COLUMN,
                        format!("record \"{name}\" has no field \"{field}\""),
                    )
                };
                let (at, (position, attribute)) = found.ok_or_else(missing)?;
                let all = values
                    .get_or_insert_with(|| vec![Datum::Null; shape.definition().visible().count()]);
                let old = all[at].clone();
                all[at] = self.with_part((old, attribute.ty), rest, (value, ty)).await?;
                self.instance.declared[id].check_column(position, &all[at])?;
                Slot::Row(Some(shape), values)
            }
        };
        self.slots[id] = new;
        Ok(())
    }

    fn whole_row(
        &self,
        id: usize,
        shape: Option<common::composites::RowType>,
        value: Datum,
        ty: SqlType,
    ) -> Result<Slot, Report> {
        if value.is_null() {
            return Ok(Slot::Row(shape, None));
        }
        if !ty.scalar.is_row() || ty.is_array {
            let what = if self.instance.declared[id].is_record { "record" } else { "row" };
            let message = format!("cannot assign non-composite value to a {what} variable");
            return Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
        }
        match shape.filter(|_| !self.instance.declared[id].is_record) {
            Some(shape) => {
                let to = Scalar::Row(shape).into();
                Slot::row(to, &convert(value, ty, to, &self.session.expression_settings())?)
            }
            None => Slot::row(ty, &value),
        }
    }

    /// A value with one part of it changed.
    fn with_part<'a>(
        &'a mut self,
        old: (Datum, SqlType),
        path: &'a [Part],
        new: (Datum, SqlType),
    ) -> BoxFuture<'a, Result<Datum, Report>> {
        Box::pin(self.changed_part(old, path, new))
    }

    async fn changed_part(
        &mut self,
        (old, of): (Datum, SqlType),
        path: &[Part],
        new: (Datum, SqlType),
    ) -> Result<Datum, Report> {
        let settings = self.session.expression_settings();
        match path {
            [] => convert(new.0, new.1, of, &settings),
            [Part::Field(field), rest @ ..] => {
                let definition = of.row_definition();
                let found = definition.and_then(|d| {
                    Some((d, d.visible().position(|(_, attribute)| attribute.name == *field)?))
                });
                let missing = || {
                    Report::new(
                        SqlState::UNDEFINED_COLUMN,
                        format!("cannot assign to field \"{field}\" of a value of type {of}"),
                    )
                };
                let (definition, at) = found.ok_or_else(missing)?;
                let mut values: Vec<(SqlType, Datum)> = match &old {
                    Datum::Bytea(bytes) => {
                        record_text::visible_columns(bytes, of).map_err(|e| e.report())?
                    }
                    _ => definition
                        .visible()
                        .map(|(_, attribute)| (attribute.ty, Datum::Null))
                        .collect(),
                };
                let (ty, value) = values[at].clone();
                values[at].1 = self.with_part((value, ty), rest, new).await?;
                record_text::of_values(definition, values.into_iter().map(|(_, value)| value))
                    .map_err(|e| e.report())
            }
            [Part::Element(_), ..] if of == Scalar::Jsonb.into() => {
                let mut keys = Vec::with_capacity(path.len());
                for part in path {
                    let Part::Element(key) = part else {
                        return Err(Report::new(
                            SqlState::WRONG_OBJECT_TYPE,
                            "a value of type jsonb has no fields; use subscripts",
                        ));
                    };
                    let (key, ty) = self.evaluate(key, None).await?;
                    keys.push(Subscript::Index(resolve::literal(&key, ty)));
                }
                let value = convert(new.0, new.1, of, &settings)?;
                with_element((old, of), keys, (value, of), &settings)
            }
            [Part::Slice(low, high)] => {
                let slice = Subscript::Slice(
                    self.slice_bound(low.as_ref()).await?,
                    self.slice_bound(high.as_ref()).await?,
                );
                let value = convert(new.0, new.1, of, &settings)?;
                with_element((old, of), vec![slice], (value, of), &settings)
            }
            [Part::Slice(..), ..] => Err(Report::unsupported("an assignment to a part of a slice")),
            [Part::Element(_), ..] => {
                let mut subscripts = Vec::new();
                let mut rest = path;
                while let [Part::Element(subscript), more @ ..] = rest {
                    let Datum::Int4(subscript) = self.value(subscript, Scalar::Int4.into()).await?
                    else {
                        return Err(Report::new(
                            SqlState::NULL_VALUE_NOT_ALLOWED,
                            "array subscript in assignment must not be null",
                        ));
                    };
                    subscripts.push(subscript);
                    rest = more;
                }
                let element = match &old {
                    Datum::Array(array) => {
                        array.position(&subscripts).map_or(Datum::Null, |at| array[at].clone())
                    }
                    _ => Datum::Null,
                };
                let element = self.with_part((element, of.element()), rest, new).await?;
                let subscripts = subscripts.into_iter().map(|at| {
                    Subscript::Index(resolve::literal(&Datum::Int4(at), Scalar::Int4.into()))
                });
                with_element((old, of), subscripts.collect(), (element, of.element()), &settings)
            }
        }
    }

    /// A bound of a slice.
    async fn slice_bound(&mut self, bound: Option<&Fragment>) -> Result<Option<TypedExpr>, Report> {
        let Some(bound) = bound else { return Ok(None) };
        match self.value(bound, Scalar::Int4.into()).await? {
            Datum::Null => Err(Report::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "array subscript in assignment must not be null",
            )),
            value => Ok(Some(resolve::literal(&value, Scalar::Int4.into()))),
        }
    }

    async fn end_transaction(&mut self, commit: bool, chain: bool) -> Result<(), Report> {
        if self.subtransactions > 0 {
            let what = if commit { "commit" } else { "roll back" };
            let message = format!("cannot {what} while a subtransaction is active");
            return Err(Report::new(SqlState::INVALID_TRANSACTION_TERMINATION, message));
        }
        if !self.is_outermost {
            return Err(Report::new(
                SqlState::INVALID_TRANSACTION_TERMINATION,
                "invalid transaction termination",
            ));
        }
        Box::pin(transaction_control::next_implicit(self.session, commit, chain)).await?;
        commit_phase::end();
        Ok(())
    }
}

/// How many rows there are.
async fn count(outcome: Outcome) -> Result<u64, Report> {
    let Some(mut rows) = outcome.rows else { return Ok(outcome.count) };
    let mut count = 0;
    while rows.next().await?.is_some() {
        count += 1;
    }
    Ok(count)
}
