//! The statements that a session has prepared, by name, and the arguments of EXECUTE. The unnamed
//! statement of the protocol has an empty name.

use std::sync::Arc;

use batch::row_expression::RowExpression;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::ids::IdMap;
use common::sqlstate::SqlState;
use functions::resolve;
use parking_lot::Mutex;
use schema::privileges::check_calls;
use schema::target_table::check_parameters;
use syntax::clause::execute::Execute;

use crate::prepared::Prepared;
use crate::session::SessionState;

/// Statements that a session may hold prepared.
pub const PREPARED_MAX: usize = 10_000;

/// One prepared statement.
#[derive(Clone)]
pub struct PreparedStatement {
    pub prepared: Arc<Prepared>,
    pub created_micros: i64,
    /// Made by PREPARE, not by a message of the protocol.
    pub from_sql: bool,
}

/// A session's prepared statements; `pg_prepared_statements` reads the same while a statement runs.
#[derive(Clone, Default)]
pub struct PreparedStatements(Arc<Mutex<Statements>>);

#[derive(Default)]
struct Statements {
    /// Names that collide slow down only the client that chose them.
    by_name: IdMap<String, PreparedStatement>,
    /// The name that was last asked for.
    last: String,
}

impl PreparedStatements {
    /// The statement with this name.
    pub fn get(&self, name: &str) -> Option<Arc<Prepared>> {
        let Statements { by_name, last } = &mut *self.0.lock();
        let statement = by_name.get(name)?;
        name.clone_into(last);
        if !name.is_empty() {
            statement.prepared.unshare();
        }
        Some(Arc::clone(&statement.prepared))
    }

    /// Replaces the statement that was last asked for, if that has been bound again. Otherwise each
    /// execution after any change of the catalog would look for the new binding.
    pub fn renew(&self, old: &Arc<Prepared>, fresh: &Arc<Prepared>) {
        let Statements { by_name, last } = &mut *self.0.lock();
        if let Some(statement) = by_name.get_mut(last).filter(|it| Arc::ptr_eq(&it.prepared, old)) {
            statement.prepared = Arc::clone(fresh);
        }
    }

    /// Whether the name is taken.
    pub fn contains(&self, name: &str) -> bool {
        self.0.lock().by_name.contains_key(name)
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.0.lock().by_name.len()
    }

    /// Adds a statement, or replaces the one with the same name.
    pub fn insert(&self, name: String, statement: PreparedStatement) {
        self.0.lock().by_name.insert(name, statement);
    }

    /// Whether there was one.
    pub fn remove(&self, name: &str) -> bool {
        self.0.lock().by_name.remove(name).is_some()
    }

    /// Removes all.
    pub fn clear(&self) {
        self.0.lock().by_name.clear();
    }

    /// Those with names, in their order.
    pub fn named(&self) -> Vec<(String, PreparedStatement)> {
        let all = self.0.lock();
        let mut named: Vec<_> = all
            .by_name
            .iter()
            .filter(|(name, _)| !name.is_empty())
            .map(|(name, s)| (name.clone(), s.clone()))
            .collect();
        named.sort_by(|a, b| a.0.cmp(&b.0));
        named
    }
}

/// What EXECUTE names, and the values of its parameters.
pub fn prepared_with_values(
    session: &SessionState,
    Execute { name, arguments }: &Execute,
) -> Result<(Arc<Prepared>, Vec<Datum>), Report> {
    let missing = || {
        Report::new(
            SqlState::INVALID_SQL_STATEMENT_NAME,
            format!("prepared statement \"{name}\" does not exist"),
        )
    };
    let prepared = session.prepared.get(name).ok_or_else(missing)?;
    let types = session.current_types(&prepared.bound.parameters);
    if types.len() != arguments.len() && !types.is_empty() {
        return Err(Report::new(
            SqlState::SYNTAX_ERROR,
            format!("wrong number of parameters for prepared statement \"{name}\""),
        )
        .with_detail(format!(
            "Expected {} parameters but got {}.",
            types.len(),
            arguments.len()
        )));
    }
    let settings = session.expression_settings();
    let mut values = Vec::with_capacity(types.len());
    for (number, (tree, ty)) in (1..).zip(arguments.iter().zip(types.iter())) {
        let (bound, calls) =
            compiler::bind_parameter_value(tree, number, *ty, &settings).map_err(|e| e.report())?;
        if !calls.routines.is_empty() || !calls.names.is_empty() {
            check_calls(&session.state(), session.role(), &calls)?;
        }
        values.push(match resolve::constant(&bound.expr, *ty) {
            Some(value) => value,
            None => {
                RowExpression::compile(&bound.expr, &[], &[], *ty, &settings)?.evaluate(&[], &[])?
            }
        });
    }
    check_parameters(&types, &values, || settings)?;
    drop(types);
    Ok((prepared, values))
}
