//! OPEN, FETCH, MOVE and CLOSE: the session's cursors, by the names that variables hold.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::type_aliases::REFCURSOR;
use common::types::Scalar;
use compiler::bound::OutputColumn;
use executor::cursors::{missing, statements};
use executor::result::RowReader;
use plpgsql::tree::{CursorQuery, Fragment, IntoClause, Movement, Query, Target, VariableId};
use syntax::statement::Statement;
use types::text::quoting::quote_ident;

use crate::interpreter::Interpreter;
use crate::slots::Slot;

impl Interpreter<'_> {
    pub(super) async fn open(
        &mut self,
        cursor: VariableId,
        query: &CursorQuery,
        scroll: Option<bool>,
    ) -> Result<(), Report> {
        match query {
            CursorQuery::Bound(arguments) => self.open_bound(cursor, arguments).await,
            CursorQuery::Given(Query::Static(query)) => {
                let declare = self.declaration(cursor, scroll)?;
                self.sql(
                    &Fragment { id: usize::MAX, ..query.clone() },
                    &format!("{declare} {}", query.text),
                )
                .await
                .map(|_| ())
            }
            CursorQuery::Given(Query::Dynamic { text, using }) => {
                let declare = self.declaration(cursor, scroll)?;
                let Datum::Text(query) = self.value(text, Scalar::Text.into()).await? else {
                    return Err(Report::new(
                        SqlState::NULL_VALUE_NOT_ALLOWED,
                        "query string argument of EXECUTE is null",
                    ));
                };
                if self.is_for_declare(&query) {
                    return self
                        .dynamic_text(&format!("{declare} {query}"), using)
                        .await
                        .map(|_| ());
                }
                Box::pin(self.open_result(cursor, &query, using)).await
            }
        }
    }

    /// False for the statements that can return rows, but that DECLARE does not take.
    fn is_for_declare(&self, text: &str) -> bool {
        let Ok(parsed) = self.session.hosts.statements.parse(text) else { return true };
        let [only] = &parsed[..] else { return true };
        match &*only.tree {
            Statement::Query(query) => {
                !query.is_dml()
                    && !query.with.iter().flat_map(|with| &with.queries).any(|it| it.query.is_dml())
            }
            Statement::Execute(_) | Statement::Explain { .. } | Statement::Show(_) => false,
            _ => true,
        }
    }

    /// Runs such a statement, and opens the cursor over its result.
    async fn open_result(
        &mut self,
        cursor: VariableId,
        text: &str,
        using: &[Fragment],
    ) -> Result<(), Report> {
        let Datum::Text(name) = self.slots[cursor.0].whole()? else {
            return Err(Report::internal("a cursor is opened without a name"));
        };
        let outcome = self.dynamic_text(text, using).await?;
        let Some(rows) = outcome.rows else {
            let message = "cannot open a query that returns no rows as a cursor";
            return Err(Report::new(SqlState::INVALID_CURSOR_DEFINITION, message));
        };
        statements::open_result(self.session, name, text, outcome.columns, rows).await
    }

    /// Opens the query that a cursor variable is bound to.
    pub(super) async fn open_bound(
        &mut self,
        cursor: VariableId,
        arguments: &[Fragment],
    ) -> Result<(), Report> {
        let instance = Arc::clone(&self.instance);
        let bound = instance.program.variables[cursor.0].cursor.as_ref();
        let bound = bound.ok_or_else(|| Report::internal("a cursor without a query"))?;
        for (variable, value) in bound.arguments.iter().zip(arguments) {
            let (value, ty) = self.evaluate(value, None).await?;
            self.assign(
                &Target { variable: *variable, name: String::new(), path: Vec::new() },
                value,
                ty,
            )
            .await?;
        }
        let declare = self.declaration(cursor, bound.scroll)?;
        let query = Fragment { id: usize::MAX, ..bound.query.clone() };
        self.sql(&query, &format!("{declare} {}", query.text)).await.map(|_| ())
    }

    /// The beginning of the DECLARE of a cursor; a variable without a name gets one.
    fn declaration(&mut self, cursor: VariableId, scroll: Option<bool>) -> Result<String, Report> {
        let name = match &self.slots[cursor.0] {
            Slot::Value(_, Datum::Text(name)) => name.clone(),
            _ if self.instance.program.variables[cursor.0].cursor.is_some() => {
                self.instance.program.variables[cursor.0].name.clone()
            }
            _ => (1..)
                .map(|number| format!("<unnamed portal {number}>"))
                .find(|name| self.session.cursors.get(name).is_none())
                .unwrap_or_default(),
        };
        if self.session.cursors.get(&name).is_some() {
            return Err(Report::new(
                SqlState::DUPLICATE_CURSOR,
                format!("cursor \"{name}\" already in use"),
            ));
        }
        let scroll = match scroll {
            None => "",
            Some(true) => " SCROLL",
            Some(false) => " NO SCROLL",
        };
        let declare = format!("DECLARE {}{scroll} CURSOR FOR", quoted(&name));
        self.slots[cursor.0] = Slot::Value(*REFCURSOR, Datum::Text(name));
        Ok(declare)
    }

    fn cursor_name(&self, cursor: VariableId) -> Result<String, Report> {
        let name = match &self.slots[cursor.0] {
            Slot::Value(_, Datum::Text(name)) => name.clone(),
            _ => {
                let message = format!(
                    "cursor variable \"{}\" is null",
                    self.instance.program.variables[cursor.0].name
                );
                return Err(Report::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
            }
        };
        if self.session.cursors.get(&name).is_some() { Ok(name) } else { Err(missing(&name)) }
    }

    pub(super) async fn fetch(
        &mut self,
        cursor: VariableId,
        movement: &Movement,
        into: Option<&IntoClause>,
    ) -> Result<(), Report> {
        let name = self.cursor_name(cursor)?;
        let count = match &movement.count {
            None => String::new(),
            Some(count) => match self.value(count, Scalar::Int4.into()).await? {
                Datum::Int4(count) => count.to_string(),
                _ => {
                    return Err(Report::new(
                        SqlState::NULL_VALUE_NOT_ALLOWED,
                        "relative or absolute cursor position is null",
                    ));
                }
            },
        };
        let verb = if movement.is_move { "MOVE" } else { "FETCH" };
        let outcome = self
            .dynamic_text(&format!("{verb} {} {count} FROM {}", movement.words, quoted(&name)), &[])
            .await?;
        let Some(into) = into else {
            self.row_count = outcome.count;
            self.set_found(outcome.count > 0);
            return Ok(());
        };
        let mut rows = outcome.rows.ok_or_else(|| Report::internal("FETCH gave no rows"))?;
        let row = rows.next().await?;
        self.row_count = u64::from(row.is_some());
        self.set_found(row.is_some());
        self.assign_row(&into.targets, &outcome.columns, row).await
    }

    /// Fetches the `NEXT` row of a cursor, or `ALL`.
    pub(super) async fn rows_of_cursor(
        &mut self,
        cursor: VariableId,
        which: &str,
    ) -> Result<(Arc<[OutputColumn]>, RowReader), Report> {
        let fetch = format!("FETCH {which} FROM {}", quoted(&self.cursor_name(cursor)?));
        let outcome = self.dynamic_text(&fetch, &[]).await?;
        let rows = outcome.rows.ok_or_else(|| Report::internal("FETCH gave no rows"))?;
        Ok((outcome.columns, rows))
    }

    pub(super) fn close(&mut self, cursor: VariableId) -> Result<(), Report> {
        let name = self.cursor_name(cursor)?;
        self.session.cursors.close(&name);
        // One that had no name of its own gets another when it is opened again.
        if name.starts_with("<unnamed") {
            self.slots[cursor.0] = Slot::Value(*REFCURSOR, Datum::Null);
        }
        Ok(())
    }
}

fn quoted(name: &str) -> String {
    let quoted = quote_ident(name);
    if quoted.starts_with('"') { quoted } else { format!("\"{quoted}\"") }
}
