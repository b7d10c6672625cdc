//! Cursors: the query of a DECLARE, with the rows' keys beside its columns where WHERE CURRENT OF
//! can name them; and that condition.

use binder::schema::RelationInfo;
use common::sqlstate::SqlState;
use common::types::Scalar;
use functions::typed_expr::TypedExpr;
use syntax::statement::cursor::{CursorStatement, DeclareCursor};
use tree::{Expr as Tree, Kind, Query};

use crate::bound::{BoundCursor, BoundDeclare, BoundParts, BoundQuery, BoundStatement};
use crate::context::Compiler;
use crate::context::relation::{Output, Relation};
use crate::context::scope::{RowIdentity, ScopeRow};
use crate::error::{CompileError, Result};

impl Compiler<'_> {
    pub(crate) fn cursor(&self, statement: &CursorStatement) -> Result<BoundStatement> {
        Ok(BoundStatement::Cursor(Box::new(match statement {
            CursorStatement::Declare(declare) => {
                BoundCursor::Declare(Box::new(self.declare(declare)?))
            }
            CursorStatement::Fetch { name, movement, is_move } => {
                BoundCursor::Fetch { name: name.clone(), movement: *movement, is_move: *is_move }
            }
            CursorStatement::Close(name) => BoundCursor::Close(name.clone()),
        })))
    }

    fn declare(&self, declare: &DeclareCursor) -> Result<BoundDeclare> {
        check_options(declare)?;
        let query = self.binder().statement(&declare.query)?;
        self.with_row_keys.set(true);
        let bound = self.query_with_keys(&query);
        self.with_row_keys.set(false);
        let (statement, keys) = match bound? {
            Some((query, keys)) => (BoundStatement::Query { query }, keys),
            None => (self.query_statement(&query)?, Vec::new()),
        };
        if !only_reads(&statement) {
            let message = "DECLARE CURSOR must not contain data-modifying statements in WITH";
            return Err(CompileError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(BoundDeclare {
            name: declare.name.clone(),
            binary: declare.binary,
            // A query that locks rows is not read again.
            scroll: declare.scroll.or((!declare.query.locks.is_empty()).then_some(false)),
            hold: declare.hold,
            locks_rows: !query.locks.is_empty(),
            keys,
            statement,
        })
    }

    /// A query whose rows are those of tables: locking, or of one table and nothing done to its
    /// rows. The keys follow its columns.
    fn query_with_keys(
        &self,
        query: &Query,
    ) -> Result<Option<(BoundQuery, Vec<common::ids::Oid>)>> {
        let relation = if !query.locks.is_empty() {
            let relation = self.locking_query(query, None, None)?;
            let keys =
                self.locking.borrow().last().map(|locking| {
                    locking.locks.iter().map(|lock| lock.relation).collect::<Vec<_>>()
                });
            (relation, keys.unwrap_or_default())
        } else {
            let Some(select) = query.as_select() else { return Ok(None) };
            let is_grouped = !select.group_by.is_empty();
            let has_more = query.with.is_some() || query.is_limited();
            let is_one_item = matches!(select.from.as_slice(), [one] if one.joins.is_empty());
            if has_more
                || is_grouped
                || select.distinct.is_some()
                || select.having.is_some()
                || !is_one_item
            {
                return Ok(None);
            }
            let mut keys = Vec::new();
            let bound = self.select_with_rows(select, query, None, None, "UPDATE", |scope| {
                let rows = scope.tables.iter().filter_map(|table| table.row.as_ref());
                let of_row = |row: &ScopeRow| {
                    keys.push(row.relation);
                    let [key, _, table] = row.identity();
                    [key, table].map(|value| Output { name: String::new(), value, origin: None })
                };
                Ok(rows.flat_map(of_row).collect())
            });
            match bound {
                Ok((relation, _)) => (relation, keys),
                // What is wrong with it, or that it does more than read rows, the general path
                // reports.
                Err(_) => {
                    self.locking.borrow_mut().clear();
                    self.parts.borrow_mut().clear();
                    return Ok(None);
                }
            }
        };
        let (relation, keys): (Relation, _) = relation;

        Ok(Some((self.bound_query(relation), keys)))
    }

    /// `CURRENT OF cursor`: the row is the cursor's. `None` for any other condition.
    pub(crate) fn current_of(
        &self,
        condition: &Tree,
        info: &RelationInfo,
        row: &RowIdentity,
    ) -> Result<Option<TypedExpr>> {
        let Kind::CurrentOf(cursor) = &condition.kind else { return Ok(None) };
        self.accesses.borrow_mut().cursors.push((cursor.clone(), info.oid));
        let [key, _, table] = row;
        let (current, of) = (
            functions::cursor_row_key(cursor, info.oid),
            functions::cursor_row_table(cursor, info.oid),
        );
        Ok(Some(TypedExpr::new(
            key.expr.clone().eq(current).and(table.expr.clone().eq(of)),
            Scalar::Bool,
        )))
    }
}

fn only_reads(statement: &BoundStatement) -> bool {
    match statement {
        BoundStatement::Query { .. } => true,
        BoundStatement::Parts(bound) => {
            let BoundParts { parts, main } = bound.as_ref();
            parts.iter().all(|part| only_reads(&part.statement)) && only_reads(main)
        }
        _ => false,
    }
}

fn check_options(declare: &DeclareCursor) -> Result<()> {
    let invalid =
        |message: String| Err(CompileError::new(SqlState::INVALID_CURSOR_DEFINITION, message));
    if let Some((one, other)) = declare.conflict {
        return invalid(format!("cannot specify both {one} and {other}"));
    }
    let Some(lock) = declare.query.locks.first() else { return Ok(()) };
    let clause = lock.strength.clause();
    let not_supported = |what: &str, detail: &str| {
        let message = format!("DECLARE {what} ... FOR {clause} is not supported");
        Err(CompileError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail))
    };
    if declare.hold {
        return not_supported("CURSOR WITH HOLD", "Holdable cursors must be READ ONLY.");
    }
    if declare.scroll == Some(true) {
        return not_supported("SCROLL CURSOR", "Scrollable cursors must be READ ONLY.");
    }
    if declare.insensitive == Some(true) {
        let error = CompileError::new(
            SqlState::INVALID_CURSOR_DEFINITION,
            format!("DECLARE INSENSITIVE CURSOR ... FOR {clause} is not valid"),
        );
        return Err(error.with_detail("Insensitive cursors must be READ ONLY."));
    }
    Ok(())
}
