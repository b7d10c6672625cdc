//! From syntax trees to typed logical plans.
//!
//! A [`Binder`] binds one statement. Queries become a [`relation::Relation`]: a plan and its output columns, each a column of an opaque unique name
//! (`name␁q3_0`) with its SQL type. Names of the SQL text exist in [`scope`]s only, while a query is bound.
//!
//! | file | what it binds |
//! | --- | --- |
//! | `query`, `limit` | WITH, set operations, ORDER BY and LIMIT around them |
//! | `select`, `ordering` | one SELECT: from, where, grouping, windows, distinct, order |
//! | `from_clause`, `joins` | FROM items and joins |
//! | `outer_references` | what subqueries take from the queries around them |
//! | `sets` | set-returning functions, in FROM and in the select list |
//! | `expression`, `operators`, `literal`, `call`, `aggregates`, `subquery` | expressions |
//! | `equal_rows` | DISTINCT and set operations |
//! | `windows` | window functions |
//! | `domain` | casts to domains |
//! | `inheritance` | tables that others inherit from |
//! | `grouping` | the step from rows to groups |
//! | `insert`, `change`, `merge`, `returning` | INSERT; UPDATE and DELETE; MERGE; RETURNING |
//! | `routines`, `made_aggregates` | calls of functions and aggregates that users made |
//! | `parts` | WITH before a statement: what of it is carried out by itself |
//! | `rights` | what the statement uses, for whoever decides whether it may |
//! | `row_security`, `fences` | policies, and what keeps functions off rows that nobody may see |
//! | `row_locks` | SELECT … FOR UPDATE |
//! | `reading` | the settings that names and constants are read with |
//! | `recursion` | what is refused of recursive queries |
//! | `row_order` | the order of subqueries in FROM, for aggregates |
//! | `places` | where in the text an error is |
//! | `cursor` | DECLARE CURSOR and WHERE CURRENT OF |
//! | `variables` | names of the program around the statement |
//! | `view` | views, in FROM |
//! | `deparse` | writes definitions as PostgreSQL does |
//! | `simple` | recognises statements for the point path |
//! | `type_name`, `output_name` | type names; PostgreSQL's names of output columns |

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::sync::Arc;

use common::interrupt;
use common::sqlstate::SqlState;
use common::types::SqlType;
use datafusion::common::Column;
use datafusion::logical_expr::{Expr, LogicalPlan};
use functions::context::{ExprContext, ParameterTypes, SessionSettings};
use functions::effects::has_subquery;
use functions::error::FunctionError;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use sqlparser::ast::{Ident, ObjectName, Statement};
use sqlparser::tokenizer::Location;

use crate::accesses::Accesses;
use crate::bound::{Bound, BoundLocking, BoundPart, BoundStatement, ExplainFormat};
use crate::error::{BindError, Result};
use crate::names::Names;
use crate::parse::{self, ParsedStatement, Syntax};
use crate::routine_syntax::RoutineStatement;
use crate::schema::{CatalogView, RelationInfo, ViewInfo};

mod aggregates;
mod call;
mod change;
pub mod collation;
mod conflict_target;
mod ctes;
mod cursor;
pub mod deparse;
mod domain;
mod environment;
mod equal_rows;
mod expression;
mod fences;
mod from_clause;
mod grouping;
mod hypothetical;
mod insert;
mod joins;
mod limit;
mod literal;
mod made_aggregates;
mod made_operators;
mod merge;
mod missing;
mod operators;
mod ordering;
mod outer_references;
mod output_name;
mod parts;
mod places;
mod query;
mod reading;
mod recursion;
mod relation;
mod returning;
mod rights;
mod routines;
pub(crate) mod row_locks;
mod row_order;
mod row_security;
mod rows;
mod sample;
mod scope;
mod select;
mod sets;
mod simple;
mod subquery;
pub mod type_name;
mod updatable_view;
mod variables;
mod view;
mod windows;

pub use domain::domain_conditions;
pub(crate) use expression::is_bare_function;
pub(crate) use output_name::of as output_name;
pub use parts::is_change;
pub(crate) use scope::folded;

use environment::Environment;
use reading::Reading;
use rows::MissingRows;
use scope::{Scope, ScopeTable};

/// Binds one statement.
pub(crate) struct Binder<'a> {
    view: &'a dyn CatalogView,
    settings: Reading<'a>,
    parameters: &'a ParameterTypes,
    /// The text that positions count in.
    source: &'a str,
    /// Variables of the program around the statement.
    names: Option<&'a dyn Names>,
    /// The text may name relations by their oids, as views' texts do.
    is_own: bool,
    /// The functions whose bodies are being bound in place of their calls.
    inlining: Vec<common::ids::Oid>,
    /// A function that a user made is called.
    calls_routines: Cell<bool>,
    next_id: Cell<usize>,
    locking: RefCell<Vec<BoundLocking>>,
    /// The locking query that is bound next shows the keys of its rows behind its columns.
    with_row_keys: Cell<bool>,
    /// The views that are being bound, the innermost last.
    views: RefCell<Vec<Arc<ViewInfo>>>,
    /// Their oids.
    owners: RefCell<Vec<common::ids::Oid>>,
    accesses: RefCell<Accesses>,
    /// There are rows within fences.
    has_fences: Cell<bool>,
    /// The tables whose policies are being bound.
    securing: RefCell<Vec<common::ids::Oid>>,
    /// Whether rows of a query are being locked: simple views then give their tables' rows.
    locks_rows: Cell<bool>,
    /// The tables that this is about; none: all.
    locked_names: RefCell<Vec<String>>,
    /// WITH queries that are carried out by themselves.
    parts: RefCell<Vec<BoundPart>>,
    /// Output columns that are literals of an open type, each with its literal: a set operation or an INSERT decides what they are.
    open_literals: RefCell<HashMap<Expr, TypedExpr>>,
    /// Where columns stand for the first time outside of aggregates: grouping may refuse them later.
    column_places: RefCell<HashMap<Column, Location>>,
    /// The columns of JOIN … USING that are computed, each with what it is: grouping by that will do.
    merged_values: RefCell<HashMap<Expr, Expr>>,
    /// Whether the next SELECT leaves output columns of an open type open, for a set operation or an INSERT around it.
    keeps_open: Cell<bool>,
    /// What is bound now is bound again later ([`Self::on_trial`]).
    is_on_trial: Cell<bool>,
    missing_rows: Cell<MissingRows>,
    /// How many more expressions are bound before the statement is given up.
    steps_left: Cell<usize>,
    /// How often a WITH query, or a query inside a view, has been bound.
    expansions: Cell<usize>,
}

/// A part that is bound in several ways to find out what it means, with such parts inside, takes twice the time for each of them. Nobody waits for more
/// than so many expressions beyond what the text has.
const STEPS_MAX: usize = 1_000_000;

/// Binds a statement; `declared` are the parameter types that the client gave, `None` where it left them open.
pub fn bind(
    statement: &ParsedStatement,
    view: &dyn CatalogView,
    settings: &SessionSettings,
    declared: Vec<Option<SqlType>>,
) -> Result<Bound> {
    bind_with(statement, view, settings, declared, MissingRows::Unmarked)
}

fn bind_with(
    statement: &ParsedStatement,
    view: &dyn CatalogView,
    settings: &SessionSettings,
    declared: Vec<Option<SqlType>>,
    missing_rows: MissingRows,
) -> Result<Bound> {
    let parameters = ParameterTypes::new(declared.clone());
    let (names, is_own, missing_rows) = (statement.names.as_deref(), statement.is_own, Cell::new(missing_rows));
    let binder = Binder { names, is_own, missing_rows, ..Binder::new(view, settings, &parameters, statement.source()) };
    let mut bound = match &statement.syntax {
        Syntax::Empty => BoundStatement::Empty,
        Syntax::Maintenance(tag) => BoundStatement::Maintenance(tag),
        Syntax::Object(object) => BoundStatement::Object(Arc::clone(object)),
        Syntax::Routine(routine) => match routine.as_ref() {
            RoutineStatement::Call(call) => binder.procedure_call(call)?,
            _ => BoundStatement::Routine(Arc::clone(routine)),
        },
        Syntax::Cursor(cursor) => binder.cursor(cursor)?,
        Syntax::Database(statement) => BoundStatement::Database(Arc::clone(statement)),
        Syntax::TwoPhase(statement) => BoundStatement::TwoPhase(statement.clone()),
        Syntax::Statement(tree) => binder.statement(tree)?,
    };
    if binder.missing_rows.get() == MissingRows::Wanted {
        return bind_with(statement, view, settings, declared, MissingRows::Marked);
    }
    let mut locking = binder.locking.take();
    binder.settle_fences(&mut bound, &mut locking)?;
    Ok(Bound {
        statement: bound,
        locking,
        parameters: parameters.decided()?,
        accesses: binder.accesses.take(),
        // Casts are done in many places.
        calls_routines: binder.calls_routines.get() || settings.routines.casts().calls_functions(),
    })
}

/// A column that an expression by itself may name: its name, its type, and its collation if that is not the database's.
pub type NamedColumn = (String, SqlType, Option<common::collations::Collation>);

/// Binds one expression over named columns, which become `t.<i>`, and casts it to `ty` as an assignment does: defaults, checks, partition bounds.
pub fn bind_expression(text: &str, columns: &[NamedColumn], ty: SqlType, settings: &SessionSettings) -> Result<TypedExpr> {
    bind_alone(text, columns, settings, "this expression", |binder, bound| {
        Ok(resolve::assignment_cast(&binder.cx(), bound, ty, "?column?")?)
    })
}

/// Binds what EXECUTE gives for the parameter `$number`, which is of type `ty`.
pub fn bind_parameter_value(text: &str, number: usize, ty: SqlType, settings: &SessionSettings) -> Result<TypedExpr> {
    bind_alone(text, &[], settings, "EXECUTE parameters", |binder, bound| {
        if has_subquery(&bound.expr) {
            return Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in EXECUTE parameter"));
        }
        let (from, to) = (bound.ty.plain_name(), ty.plain_name());
        resolve::assignment_cast(&binder.cx(), bound, ty, "").map_err(|error| match error {
            FunctionError::TypeMismatch { hint, .. } => {
                let message = format!("parameter ${number} of type {from} cannot be coerced to the expected type {to}");
                FunctionError::TypeMismatch { message, hint }.into()
            }
            other => other.into(),
        })
    })
}

/// Binds the condition of a CHECK constraint.
pub fn bind_check(text: &str, columns: &[NamedColumn], settings: &SessionSettings) -> Result<TypedExpr> {
    let bound = bind_alone(text, columns, settings, "check constraints", |binder, bound| {
        if has_subquery(&bound.expr) {
            return Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in check constraint"));
        }
        Ok(resolve::to_boolean(&binder.cx(), bound, "CHECK")?)
    })?;
    Ok(bound)
}

/// Binds the condition of a COPY … FROM.
pub fn bind_copy_condition(text: &str, columns: &[NamedColumn], settings: &SessionSettings) -> Result<TypedExpr> {
    bind_alone(text, columns, settings, "COPY FROM WHERE conditions", |binder, bound| {
        if has_subquery(&bound.expr) {
            return Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in COPY FROM WHERE condition"));
        }
        Ok(resolve::to_boolean(&binder.cx(), bound, "WHERE")?)
    })
}

/// A part of an index that is computed of rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IndexPart {
    Expression,
    Predicate,
}

impl IndexPart {
    /// As messages name one.
    pub fn singular(self) -> &'static str {
        match self {
            Self::Expression => "index expression",
            Self::Predicate => "index predicate",
        }
    }

    fn plural(self) -> &'static str {
        match self {
            Self::Expression => "index expressions",
            Self::Predicate => "index predicates",
        }
    }
}

/// Binds an expression or the condition of an index.
pub fn bind_index_part(text: &str, columns: &[NamedColumn], part: IndexPart, settings: &SessionSettings) -> Result<TypedExpr> {
    bind_alone(text, columns, settings, part.plural(), |binder, bound| {
        if has_subquery(&bound.expr) {
            return Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot use subquery in {}", part.singular())));
        }
        match part {
            // A constant of no type is text.
            IndexPart::Expression if bound.is_unknown() => {
                Ok(resolve::assignment_cast(&binder.cx(), bound, common::types::Scalar::Text.into(), "expr")?)
            }
            IndexPart::Expression => Ok(bound),
            IndexPart::Predicate => Ok(resolve::to_boolean(&binder.cx(), bound, "WHERE")?),
        }
    })
}

/// Binds the query of a view, whose text names relations by oid.
pub(crate) fn bind_view(view: &Arc<ViewInfo>, catalog: &dyn CatalogView, settings: &SessionSettings) -> Result<LogicalPlan> {
    let query = view::query_of(view)?;
    let parameters = ParameterTypes::default();
    let binder = Binder::new(catalog, settings, &parameters, "");
    binder.views.borrow_mut().push(Arc::clone(view));
    Ok(binder.query(&query, None, None).and_then(|relation| binder.settled(relation))?.plan)
}

/// Binds the condition of a trigger, over the old and the new row.
pub fn bind_trigger_condition(text: &str, columns: &[NamedColumn], settings: &SessionSettings) -> Result<TypedExpr> {
    let tree = parse::parse_expression(text)?;
    let parameters = ParameterTypes::default();
    let binder = Binder::new(&crate::schema::NoCatalog, settings, &parameters, text);
    let of_row = |row| Scope::of_row(row, columns).tables.into_iter().map(move |table| ScopeTable { name: String::from(row), ..table });
    let tables = ["old", "new"].into_iter().flat_map(of_row).collect();
    let scope = Scope { tables };
    let bound = binder.expression(&tree, &Environment::new(&scope, None, None, "trigger WHEN conditions"))?;
    Ok(resolve::to_boolean(&binder.cx(), bound, "WHEN")?)
}

fn bind_alone(
    text: &str,
    columns: &[NamedColumn],
    settings: &SessionSettings,
    clause: &'static str,
    finish: impl FnOnce(&Binder<'_>, TypedExpr) -> Result<TypedExpr>,
) -> Result<TypedExpr> {
    let tree = parse::parse_expression(text)?;
    let parameters = ParameterTypes::default();
    let binder = Binder::new(&crate::schema::NoCatalog, settings, &parameters, text);
    let scope = Scope::of_row("t", columns);
    let bound = binder.expression(&tree, &Environment::new(&scope, None, None, clause))?;
    finish(&binder, bound)
}

/// Which of a view's columns can be updated; when rows cannot be changed through it, an error whose detail says why.
pub fn updatable_columns(info: &RelationInfo, view: &dyn CatalogView, settings: &SessionSettings) -> Result<Vec<bool>> {
    let parameters = ParameterTypes::default();
    let binder = Binder::new(view, settings, &parameters, "");
    let Some(query) = &info.view else { return Ok(Vec::new()) };
    let target = binder.view_target(info, query, updatable_view::ViewChange::Update)?;
    Ok((0..info.columns.len()).map(|at| target.is_updatable(at)).collect())
}

/// The relation that a name stands for: COPY names one without a query around it.
pub fn find_relation(name: &ObjectName, view: &dyn CatalogView, settings: &SessionSettings) -> Result<Arc<RelationInfo>> {
    let parameters = ParameterTypes::default();
    let binder = Binder::new(view, settings, &parameters, "");
    binder.relation(name)
}

/// An identifier as it counts: in lower case unless it is quoted.
pub fn ident_name(ident: &Ident) -> String {
    folded(ident)
}

impl<'a> Binder<'a> {
    fn new(view: &'a dyn CatalogView, settings: &'a SessionSettings, parameters: &'a ParameterTypes, source: &'a str) -> Self {
        Self {
            view,
            settings: Reading::new(settings),
            parameters,
            source,
            names: None,
            is_own: false,
            inlining: Vec::new(),
            calls_routines: Cell::new(false),
            next_id: Cell::new(0),
            parts: RefCell::default(),
            open_literals: RefCell::default(),
            column_places: RefCell::default(),
            merged_values: RefCell::default(),
            keeps_open: Cell::new(false),
            is_on_trial: Cell::new(false),
            missing_rows: Cell::default(),
            views: RefCell::default(),
            owners: RefCell::default(),
            accesses: RefCell::default(),
            has_fences: Cell::new(false),
            securing: RefCell::default(),
            locks_rows: Cell::default(),
            locked_names: RefCell::default(),
            locking: RefCell::default(),
            with_row_keys: Cell::new(false),
            steps_left: Cell::new(STEPS_MAX + source.len()),
            expansions: Cell::new(0),
        }
    }

    pub(crate) fn cx(&self) -> ExprContext<'_> {
        // Nearly every expression that is bound passes here.
        interrupt::check();
        ExprContext { settings: &self.settings, parameters: self.parameters }
    }

    /// A name that no other relation of the statement has.
    pub(crate) fn unique(&self, prefix: &str) -> String {
        let id = self.next_id.get();
        self.next_id.set(id + 1);
        format!("{prefix}{id}")
    }

    /// Where an identifier stands in the text.
    pub(crate) fn position(&self, ident: &Ident) -> Option<u32> {
        if self.views.borrow().is_empty() { parse::position_of(ident.span.start, self.source) } else { None }
    }

    /// An error at the place of an identifier.
    pub(crate) fn error_at(&self, ident: &Ident, error: BindError) -> BindError {
        error.at(self.position(ident))
    }

    fn statement(&self, tree: &Statement) -> Result<BoundStatement> {
        Ok(match tree {
            Statement::Query(query) => self.query_statement(query)?,
            Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_) => self.change(tree, None)?,
            Statement::Explain { analyze, verbose, statement, options, .. } => {
                let (analyze, verbose, format) = explain_options(*analyze, *verbose, options.as_deref().unwrap_or_default())?;
                BoundStatement::Explain { analyze, verbose, format, statement: Box::new(self.statement(statement)?) }
            }
            other => BoundStatement::Utility(Box::new(other.clone())),
        })
    }
}

fn explain_options(mut analyze: bool, mut verbose: bool, options: &[sqlparser::ast::UtilityOption]) -> Result<(bool, bool, ExplainFormat)> {
    let mut format = ExplainFormat::Text;
    for option in options {
        let on = !matches!(option.arg.as_ref().map(ToString::to_string).as_deref(), Some("false" | "off" | "0" | "FALSE" | "OFF"));
        match option.name.value.to_ascii_lowercase().as_str() {
            "analyze" => analyze = on,
            "verbose" => verbose = on,
            "format" => format = explain_format(option.arg.as_ref())?,
            "costs" | "settings" | "buffers" | "wal" | "timing" | "summary" => {}
            other => {
                let message = format!("unrecognized EXPLAIN option \"{other}\"");
                return Err(BindError::new(SqlState::SYNTAX_ERROR, message));
            }
        }
    }
    Ok((analyze, verbose, format))
}

fn explain_format(given: Option<&sqlparser::ast::Expr>) -> Result<ExplainFormat> {
    let invalid = |code, message: String| Err(BindError::new(code, message));
    let Some(given) = given else { return invalid(SqlState::SYNTAX_ERROR, "format requires a parameter".to_owned()) };
    let word = given.to_string().trim_matches('\'').to_ascii_lowercase();
    match word.as_str() {
        "text" => Ok(ExplainFormat::Text),
        "json" => Ok(ExplainFormat::Json),
        "yaml" => Ok(ExplainFormat::Yaml),
        "xml" => Ok(ExplainFormat::Xml),
        _ => invalid(SqlState::INVALID_PARAMETER_VALUE, format!("unrecognized value for EXPLAIN option \"format\": \"{word}\"")),
    }
}

/// The name of a column in a plan: its name in SQL, and what makes it the only one of the name. DataFusion gives columns of several relations one
/// qualifier when it joins a subquery, so the qualifier alone does not do.
pub(crate) fn plan_name(name: &str, unique: &str) -> String {
    format!("{name}{}{unique}", functions::typed_expr::PLAN_NAME_SEPARATOR)
}

/// Whether an expression must be computed by a plan: it has a subquery, or calls a function that waits or that a user made.
pub(crate) fn needs_plan(expr: &Expr) -> bool {
    functions::effects::waits(expr) || has_subquery(expr) || functions::routines::has_call(expr)
}
