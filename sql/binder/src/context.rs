//! The state of binding one text, and the entry points.

use std::cell::Cell;
use std::sync::Arc;

use common::composites::RowType;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use common::types::SqlType;
use functions::context::{ExprContext, ParameterTypes, SessionSettings};
use functions::routines::Routine;
use syntax::ast;
use syntax::variables::Names;
use tree::stored::Decoded;
use tree::{CastKind, Column, Expr, Item, ItemId, Kind, Node, Query};

use crate::error::{BindError, Result};
use crate::positions::at_beginning;
use crate::schema::{AccessKind, CatalogView, RelationInfo, ViewInfo, ViewUse};
use crate::scope::{Entry, Environment, Place, Scope};

/// BETWEEN and its like repeat an operand, so nested ones double a tree at each level. This limits
/// the nodes that are copied, beyond one for each expression of the text.
const COPIES_MAX: usize = 1_000_000;

/// Binds one statement or one definition.
pub struct Binder<'a> {
    pub(crate) catalog: &'a dyn CatalogView,
    pub(crate) settings: &'a SessionSettings,
    pub(crate) parameters: &'a ParameterTypes,
    /// The variables and rows of the program around the statement.
    pub(crate) names: Option<&'a dyn Names>,
    /// The text may name relations by their oids. What a client writes may not.
    pub(crate) is_own: bool,
    /// If the text is a stored query: its relations, with the names that they have in it.
    pub(crate) uses: Option<&'a [ViewUse]>,
    /// If the text is the body of a function: that, and the types of its arguments.
    pub(crate) arguments: Option<(&'a Routine, &'a [SqlType])>,
    /// If the text is part of a rule: its relation, and the change that it is for.
    pub(crate) rule: Option<(Arc<RelationInfo>, AccessKind)>,
    /// If it is the condition of a trigger: the type of its rows.
    row_type: Option<RowType>,
    next_item: Cell<ItemId>,
    pub(crate) copies_left: Cell<usize>,
}

impl<'a> Binder<'a> {
    /// One for a client's text. It notes the types of parameters in `parameters`.
    pub fn new(
        catalog: &'a dyn CatalogView,
        settings: &'a SessionSettings,
        parameters: &'a ParameterTypes,
    ) -> Self {
        Self {
            catalog,
            settings,
            parameters,
            names: None,
            is_own: false,
            uses: None,
            arguments: None,
            rule: None,
            row_type: None,
            next_item: Cell::new(ItemId::FIRST),
            copies_left: Cell::new(COPIES_MAX),
        }
    }

    /// For a statement of a program, or one that the server has built.
    #[must_use]
    pub fn in_program(self, names: Option<&'a dyn Names>, is_own: bool) -> Self {
        Self { names, is_own, ..self }
    }

    /// For a text whose constants are read with other settings.
    #[must_use]
    pub fn reading_with(self, settings: &'a SessionSettings) -> Self {
        Self { settings, ..self }
    }

    /// For the stored text of a view, a policy or a rule. It sees no variables.
    #[must_use]
    pub fn in_definition(self, uses: &'a [ViewUse]) -> Self {
        Self { is_own: true, uses: Some(uses), ..self }
    }

    /// For the condition of a relation's trigger.
    #[must_use]
    pub fn in_trigger(self, relation: Oid) -> Self {
        Self {
            row_type: self.settings.types.of_relation(relation).and_then(|it| it.rows()),
            ..self
        }
    }

    /// For the body of a function that is inlined.
    #[must_use]
    pub fn in_function(self, routine: &'a Routine, arguments: &'a [SqlType]) -> Self {
        Self { arguments: Some((routine, arguments)), ..self }
    }

    /// Binds a query or a DML statement.
    pub fn statement(&self, query: &ast::Query) -> Result<Query> {
        self.query_at(query, &Environment::root(&Scope::default()), Place::Statement)
    }

    /// The stored query of a view or a policy.
    pub fn view(self, view: &'a ViewInfo) -> Result<Decoded<Query>> {
        self.stored_query(&view.query, |binder, text| {
            binder.in_definition(&view.uses).statement(&syntax::parse::parse_stored_query(text)?)
        })
    }

    /// Binds an expression that stands in no statement, over these rows. If it has no type of its
    /// own, it gets `wanted`.
    pub fn standalone(
        &self,
        expr: &ast::Expr,
        rows: &[Arc<Item>],
        wanted: Option<SqlType>,
    ) -> Result<Expr> {
        let mut scope = Scope::default();
        rows.iter().try_for_each(|row| {
            scope.append(Entry { row_type: self.row_type, ..Entry::new(Arc::clone(row)) }.into())
        })?;
        let mut value = self.expression(expr, &Environment::root(&scope))?;
        if let Some(ty) = wanted {
            self.decide(&mut value, ty.without_alias())
                .map_err(|error| at_beginning(expr, error))?;
            // The cast ties the entries of a row constructor to the fields that the type has now.
            let is_named = !ty.is_array && ty.row_definition().is_some_and(|it| !it.is_anonymous());
            if is_named && matches!(value.kind, Kind::Row(_)) {
                value = value.cast(ty.without_alias(), CastKind::Assignment);
            }
        }
        Ok(value)
    }

    pub(crate) fn cx(&self) -> ExprContext<'_> {
        // Nearly every expression passes here.
        interrupt::check();
        ExprContext { settings: self.settings, parameters: self.parameters }
    }

    pub(crate) fn new_id(&self) -> ItemId {
        self.next_item.replace(ItemId(self.next_item.get().0 + 1))
    }

    /// A new item whose columns are numbered in order.
    pub(crate) fn item<Name: Into<String>>(
        &self,
        name: &str,
        columns: Vec<(Name, SqlType)>,
    ) -> Result<Item> {
        if i16::try_from(columns.len()).is_err() {
            let message = format!("an item of FROM can have at most {} columns", i16::MAX);
            return Err(BindError::new(SqlState::TOO_MANY_COLUMNS, message));
        }
        Ok(row_item(self.new_id(), name, columns))
    }

    /// A second occurrence of an expression.
    pub(crate) fn repeated(&self, value: &Expr) -> Result<Expr> {
        let Some(left) =
            self.copies_left.get().checked_sub(Node::Expr(value).walk(|_| true).count())
        else {
            let message = "the statement is too complex: too many of its parts are repeated";
            return Err(BindError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        };
        self.copies_left.set(left);
        Ok(self.refreshed(value.clone()))
    }
}

/// An item whose columns are numbered in order.
pub fn row_item<Name: Into<String>>(
    id: ItemId,
    name: &str,
    columns: impl IntoIterator<Item = (Name, SqlType)>,
) -> Item {
    let columns = columns.into_iter().zip(1..=i16::MAX);
    let columns = columns.map(|((name, ty), number)| Column { name: name.into(), ty, number });
    Item { id, name: name.to_owned(), columns: columns.collect(), aliases: None }
}

/// The stored query of a view or a policy by itself.
pub fn bind_view(
    view: &ViewInfo,
    catalog: &dyn CatalogView,
    settings: &SessionSettings,
) -> Result<Decoded<Query>> {
    Binder::new(catalog, &settings.for_definition(), &ParameterTypes::default()).view(view)
}
