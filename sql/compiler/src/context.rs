//! The [`Compiler`], which holds the state of compiling one statement, and the types that all its
//! parts share.
//!
//! A query becomes a [`relation::Relation`]: a plan and its output columns, each with an opaque
//! unique name (`q3.name␁0`) and an SQL type. A [`scope`] maps the tree's items to such columns.
//!
//! | module | subject |
//! | --- | --- |
//! | `scope`, `ctes`, `environment` | the columns and WITH queries that are visible, and what the current clause allows |
//! | `plan`, `relation` | a query while it is built, and its columns in SQL |
//! | `outer_references` | a subquery's references to enclosing queries |
//! | `placeholders` | columns that stand for window functions and set-returning functions |
//! | `providers`, `system_columns` | where a scan takes its rows from, and its system columns |
//! | `depth` | the limit on a query's depth |
//! | `sort_keys` | ORDER BY items |
//! | `settings` | the session's settings, or those for stored definitions |

pub(crate) mod ctes;
mod depth;
pub(crate) mod environment;
pub(crate) mod outer_references;
pub(crate) mod placeholders;
pub(crate) mod plan;
pub(crate) mod providers;
pub(crate) mod relation;
pub(crate) mod scope;
pub(crate) mod settings;
pub(crate) mod sort_keys;
pub(crate) mod system_columns;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

use binder::Binder;
use binder::schema::CatalogView;
use common::datum::Datum;
use common::tasks::interrupt;
use common::types::Scalar;
use datafusion::common::Column;
use datafusion::logical_expr::Expr;
use functions::context::{ExprContext, ParameterTypes, SessionSettings};
use functions::effects::has_subquery;
use functions::evaluation::live_settings::Readers;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use logical::slots::{SlotSet, Slots};
use scope::MissingRows;
use settings::ActiveSettings;
use syntax::variables::Names;
use tree::Span;

use crate::accesses::{AccessKind, Accesses};
use crate::bound::{BoundLocking, BoundPart};
use crate::context::depth::Depth;

/// Compiles one statement.
pub(crate) struct Compiler<'a> {
    pub(crate) view: &'a dyn CatalogView,
    pub(crate) settings: ActiveSettings<'a>,
    pub(crate) parameters: &'a ParameterTypes,
    /// The bytes of the statement's text, with which the limits of its work grow.
    pub(crate) length: usize,
    /// Variables of the program around the statement.
    pub(crate) names: Option<&'a dyn Names>,
    /// The text may name relations by their oids, as built-in statements do.
    pub(crate) is_own: bool,
    /// See [`syntax::parse::ParsedStatement::ignores_rules`].
    pub(crate) ignores_rules: bool,
    /// The functions whose bodies are being compiled in place of their calls.
    pub(crate) inlining: Vec<common::ids::Oid>,
    /// Whether set-returning functions are among them. A stored definition depends on the function,
    /// and not on what its body reads.
    pub(crate) inlines_sets: bool,
    /// The arguments of the function whose body is being compiled.
    pub(crate) arguments: Vec<TypedExpr>,
    /// A user-defined function is called.
    pub(crate) calls_routines: Cell<bool>,
    /// The functions whose results the statement changes by calling `set_config`.
    pub(crate) live_readers: Cell<Option<Readers>>,
    /// See [`crate::bound::Bound::stamps_rows`].
    pub(crate) stamps_rows: Cell<bool>,
    pub(crate) next_id: Cell<usize>,
    pub(crate) slots: Rc<RefCell<Slots>>,
    /// The slots of unions, full joins and locked rows that hold the `ctid` of rows.
    pub(crate) ctids: Rc<RefCell<SlotSet>>,
    /// The parts of expressions that were copied to where their columns are used.
    pub(crate) copied: Rc<Cell<usize>>,
    pub(crate) locking: RefCell<Vec<BoundLocking>>,
    /// The locking query that is compiled next shows the keys of its rows after its columns.
    pub(crate) with_row_keys: Cell<bool>,
    /// The expression must be immutable, so a JSON path in it knows no time zone and no DateStyle.
    pub(crate) wants_immutable: bool,
    /// The views, and the relations of rules, that are being compiled, the innermost last. `None`
    /// is a view that has the current role's privileges in place of its owner's.
    pub(crate) owners: RefCell<Vec<Option<common::ids::Oid>>>,
    /// What the rules of the change that was compiled last are to see.
    pub(crate) rule_rows: RefCell<Option<scope::RuleRows>>,
    pub(crate) accesses: RefCell<Accesses>,
    /// The tables whose policies are being compiled.
    pub(crate) securing: RefCell<Vec<common::ids::Oid>>,
    /// Whether rows of a query are being locked: simple views then give their tables' rows.
    pub(crate) locks_rows: Cell<bool>,
    /// The tables that this is about; none: all.
    pub(crate) locked_names: RefCell<Vec<String>>,
    /// The relations in FROM of the query that is being locked, each with a clause that covers it.
    pub(crate) locked_items: RefCell<Vec<(std::sync::Arc<tree::Item>, tree::LockClause)>>,
    /// WITH queries that are carried out by themselves.
    pub(crate) parts: RefCell<Vec<BoundPart>>,

    /// Where columns stand for the first time outside of aggregates: grouping may refuse them
    /// later.
    pub(crate) column_locations: RefCell<HashMap<Column, Span>>,
    /// The columns of JOIN … USING that are computed, each with what it is: grouping by that will
    /// do.
    pub(crate) merged_values: RefCell<HashMap<Expr, Expr>>,

    pub(crate) missing_rows: Cell<MissingRows>,
    /// How many more expressions are compiled before the statement is given up.
    pub(crate) steps_left: Cell<usize>,
    /// How often a WITH query, or a query inside a view, has been compiled.
    pub(crate) expansions: Cell<usize>,
    pub(crate) depth: Rc<Depth>,
    /// The rules whose actions are being compiled, the innermost last: the relation, its change,
    /// and the rows that are `old` and `new`.
    pub(crate) rules: RefCell<Vec<(common::ids::Oid, AccessKind, scope::Source)>>,
    /// How many actions of rules have been compiled.
    pub(crate) rule_actions: Cell<usize>,
}

/// An aggregate of an outer query is compiled twice, and a view at each use. Nobody waits for more
/// than so many expressions beyond what the text has.
const STEPS_MAX: usize = 1_000_000;

impl<'a> Compiler<'a> {
    pub(crate) fn new(
        view: &'a dyn CatalogView,
        settings: &'a SessionSettings,
        parameters: &'a ParameterTypes,
        length: usize,
    ) -> Self {
        Self {
            view,
            settings: ActiveSettings::new(settings),
            parameters,
            length,
            names: None,
            is_own: false,
            ignores_rules: false,
            inlining: Vec::new(),
            inlines_sets: false,
            arguments: Vec::new(),
            calls_routines: Cell::new(false),
            live_readers: Cell::default(),
            stamps_rows: Cell::new(false),
            next_id: Cell::new(0),
            slots: Rc::default(),
            ctids: Rc::default(),
            copied: Rc::default(),
            parts: RefCell::default(),

            column_locations: RefCell::default(),
            merged_values: RefCell::default(),

            missing_rows: Cell::default(),

            owners: RefCell::default(),
            rule_rows: RefCell::default(),
            accesses: RefCell::default(),
            securing: RefCell::default(),
            locks_rows: Cell::default(),
            locked_names: RefCell::default(),
            locked_items: RefCell::default(),
            locking: RefCell::default(),
            with_row_keys: Cell::new(false),
            wants_immutable: false,
            steps_left: Cell::new(STEPS_MAX + length),
            expansions: Cell::new(0),
            depth: Rc::default(),
            rules: RefCell::default(),
            rule_actions: Cell::new(0),
        }
    }

    pub(crate) fn cx(&self) -> ExprContext<'_> {
        // Nearly every expression that is compiled passes here.
        interrupt::check();
        ExprContext { settings: &self.settings, parameters: self.parameters }
    }

    /// A binder for the text that is being compiled.
    pub(crate) fn binder(&self) -> Binder<'_> {
        Binder::new(self.view, &self.settings, self.parameters).in_program(self.names, self.is_own)
    }

    /// A name that no other relation of the statement has.
    pub(crate) fn unique(&self, prefix: &str) -> String {
        let id = self.next_id.get();
        self.next_id.set(id + 1);
        format!("{prefix}{id}")
    }
}

/// The name of a column in a plan: its name in SQL, and what makes it the only one of the name.
pub(crate) fn plan_name(name: &str, unique: &str) -> String {
    format!("{name}{}{unique}", functions::typed_expr::PLAN_NAME_SEPARATOR)
}

/// Whether an expression must be computed by a plan: it has a subquery, or calls a function that
/// waits or is user-defined.
pub(crate) fn needs_plan(expr: &Expr) -> bool {
    functions::effects::waits(expr) || has_subquery(expr) || functions::routines::has_call(expr)
}

/// A constant of type `text`.
pub(crate) fn text_literal(text: &str) -> TypedExpr {
    resolve::literal(&Datum::Text(text.to_owned()), Scalar::Text.into())
}
