//! Blocks: initialisation of their variables, and exception handlers. A block with handlers is a
//! savepoint.

use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use common::types::Scalar;
use plpgsql::tree::{Block, Condition, Diagnostic, Target, VariableId};

use crate::interpreter::{Flow, Interpreter};
use crate::slots::{Shape, Slot};

/// No savepoint of a client has this name.
const SAVEPOINT: &str = "\u{1}block";

impl Interpreter<'_> {
    pub(super) async fn block(&mut self, block: &Block) -> Result<Flow, Report> {
        for variable in &block.declares {
            if let Err(mut error) = self.initialise(*variable).await {
                let line = self.instance.program.variables[variable.0].line;
                self.locate(
                    &mut error,
                    &format!("line {line} during statement block local variable initialization"),
                );
                return Err(error);
            }
        }
        let flow = match block.handlers.is_empty() {
            true => self.statements(&block.statements).await?,
            false => Box::pin(self.guarded(block)).await?,
        };
        // A block is left by its label alone.
        Ok(match &flow {
            Flow::Exit(Some(label)) if block.label.as_ref() == Some(label) => Flow::Next,
            _ => flow,
        })
    }

    async fn initialise(&mut self, id: VariableId) -> Result<(), Report> {
        let instance = std::sync::Arc::clone(&self.instance);
        let (variable, declared) = (&instance.program.variables[id.0], &instance.declared[id.0]);
        let shape = if declared.is_record { Shape::Row(None) } else { self.declared_shape(id) };
        self.slots[id.0] = Slot::empty(shape);
        let Some(default) = &variable.default else { return declared.check(&Datum::Null) };
        let (value, ty) = match shape {
            Shape::Value(ty) => (self.value(default, ty).await?, ty),
            Shape::Row(_) => self.evaluate(default, None).await?,
        };
        self.assign(&Target { variable: id, name: String::new(), path: Vec::new() }, value, ty)
            .await
    }

    async fn guarded(&mut self, block: &Block) -> Result<Flow, Report> {
        self.expressions.outdate();
        let savepoint = self.session.set_savepoint(SAVEPOINT.to_owned());
        if self.subtransactions == 0 {
            self.earlier_labels = self.session.new_labels.len();
        }
        self.subtransactions += 1;
        let result = self.statements(&block.statements).await;
        self.subtransactions -= 1;
        let error = match result {
            Ok(flow) => {
                self.session.release_savepoint(savepoint);
                return Ok(flow);
            }
            Err(error) => error,
        };
        // No handler runs in a statement that was interrupted, or whose session has ended.
        interrupt::check_now();
        if self.session.has_caller_failed() {
            self.session.release_savepoint(savepoint);
            return Err(error);
        }
        let handler = block
            .handlers
            .iter()
            .find(|handler| handler.conditions.iter().any(|condition| takes(*condition, &error)));
        let Some(handler) = handler else {
            self.session.release_savepoint(savepoint);
            self.session.transaction.statement_failed();
            return Err(error);
        };
        self.expressions.outdate();
        self.session.roll_back_to_savepoint(savepoint).await?;
        self.session.release_savepoint(savepoint);
        self.is_located = false;
        if let Some((state, message)) = block.error {
            let text = |text: &str| Slot::Value(Scalar::Text.into(), Datum::Text(text.to_owned()));
            self.slots[state.0] = text(error.sqlstate.as_str());
            self.slots[message.0] = text(&error.message);
        }
        self.handled.push(error);
        let flow = self.statements(&handler.statements).await;
        self.handled.pop();
        flow
    }

    pub(super) async fn diagnostics(
        &mut self,
        is_stacked: bool,
        items: &[(Target, Diagnostic)],
    ) -> Result<(), Report> {
        let error = self.handled.last().cloned();
        if is_stacked && error.is_none() {
            let message = "GET STACKED DIAGNOSTICS cannot be used outside an exception handler";
            return Err(Report::new(
                SqlState::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER,
                message,
            ));
        }
        for (target, item) in items {
            let of_error = |field: fn(&Report) -> Option<String>| {
                error.as_ref().and_then(field).unwrap_or_default()
            };
            let text = match item {
                Diagnostic::RowCount => {
                    let count = i64::try_from(self.row_count).unwrap_or(i64::MAX);
                    self.assign(target, Datum::Int8(count), Scalar::Int8.into()).await?;
                    continue;
                }
                Diagnostic::Context => {
                    self.context_line(&format!("line {} at GET DIAGNOSTICS", self.line))
                }
                Diagnostic::ReturnedSqlstate => of_error(|error| Some(error.sqlstate.to_string())),
                Diagnostic::MessageText => of_error(|error| Some(error.message.clone())),
                Diagnostic::Detail => of_error(|error| error.detail.clone()),
                Diagnostic::Hint => of_error(|error| error.hint.clone()),
                Diagnostic::ExceptionContext => of_error(|error| error.context.clone()),
                Diagnostic::ColumnName => of_error(|error| error.column.clone()),
                Diagnostic::ConstraintName => of_error(|error| error.constraint.clone()),
                Diagnostic::DatatypeName => of_error(|error| error.data_type.clone()),
                Diagnostic::TableName => of_error(|error| error.table.clone()),
                Diagnostic::SchemaName => of_error(|error| error.schema.clone()),
            };
            self.assign(target, Datum::Text(text), Scalar::Text.into()).await?;
        }
        Ok(())
    }
}

/// Whether a handler's condition takes an error. OTHERS takes neither a cancel request nor a failed
/// assertion.
fn takes(condition: Condition, error: &Report) -> bool {
    match condition {
        // Where rows lie is not the function's concern: its statement runs again.
        _ if txn::transaction::is_stale(error) => false,
        Condition::Others => {
            !matches!(error.sqlstate, SqlState::QUERY_CANCELED | SqlState::ASSERT_FAILURE)
        }
        Condition::State(state) if state.as_str().ends_with("000") => {
            state.as_str()[..2] == error.sqlstate.as_str()[..2]
        }
        Condition::State(state) => state == error.sqlstate,
    }
}
