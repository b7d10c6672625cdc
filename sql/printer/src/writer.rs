//! The entry points, and the state of writing one tree.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

use binder::schema::{CatalogView, SYSTEM_COLUMNS};
use functions::context::SessionSettings;
use functions::routines::Routine;
use tree::{Expr, Item, ItemId, Query, Select};
use types::text::quoting::quote_ident;

/// Precedes a line that removes the trailing spaces of the text before it. No SQL text has a NUL.
pub(crate) const LINE: &str = "\0\n";
/// How much further the parts of a subquery begin.
pub(crate) const QUERY_INDENT: usize = 8;
/// The name of the row of a domain's conditions, whose only column is the value.
pub const DOMAIN: &str = "\u{1}domain";

/// An expression that stands for itself.
pub struct Definition {
    pub text: String,
    /// A column, or a call of a function: what stands in an index without parentheses.
    pub is_name_or_call: bool,
}

/// Writes one definition.
pub struct Printer<'a> {
    pub(crate) catalog: &'a dyn CatalogView,
    /// Those of who reads the text.
    pub(crate) settings: &'a SessionSettings,
    pub(crate) pretty: bool,
    /// The routine whose body is written, if its arguments are to have their names.
    pub(crate) routine: Option<&'a Routine>,
    /// By how much all lines move to the left.
    outdent: usize,
    pub(crate) items: RefCell<HashMap<ItemId, Rc<Shown>>>,
}

/// An item under the names that it has in the text.
#[derive(Default)]
pub(crate) struct Shown {
    pub(crate) name: String,
    /// Quoted where they need it.
    pub(crate) columns: Vec<String>,
    pub(crate) numbers: Vec<i16>,
    /// The columns that its source has now, not quoted, with their positions among those.
    pub(crate) listed: Vec<(Option<usize>, String)>,
    /// Some columns do not have the names that their source gives them.
    pub(crate) is_renamed: bool,
}

/// What surrounds an expression or a query.
#[derive(Clone, Copy, Default)]
pub(crate) struct Level<'l> {
    /// Where its lines begin.
    pub(crate) indent: usize,
    /// The names of the items here and around, which items inside must not have.
    pub(crate) taken: &'l [String],
    /// The WITH queries in scope.
    pub(crate) ctes: &'l [&'l Item],
    pub(crate) select: Option<&'l Select>,
    /// The item whose columns are written without its name.
    pub(crate) bare: Option<ItemId>,
}

/// What an expression is, for who decides whether it needs parentheses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Form {
    Column,
    /// A function's call, and a cast that calls one.
    Call,
    Cast,
    /// COALESCE and its relatives.
    Choice,
    /// Anything else that ends by itself: a constant, CASE, an array, a subscript.
    Plain,
    /// A FROM item's row, with the cast that keeps it one value.
    WholeRow,
    /// `+` and `-`, `*` and its like, any other operator.
    Sum,
    Product,
    Operator,
    /// `IS NULL`, `IS TRUE`, `IS DISTINCT FROM`.
    Test,
    And,
    Or,
    Not,
    AnyAll,
    /// Has parentheses of its own, and is given others beside operators.
    Subquery,
    /// Has parentheses of its own, and is given others everywhere.
    Rows,
}

/// What is written of an expression.
pub(crate) struct Written {
    pub(crate) text: String,
    pub(crate) form: Form,
}

impl Form {
    /// Whether it needs no parentheses beside an operator.
    pub(crate) fn ends_by_itself(self) -> bool {
        matches!(
            self,
            Self::Column | Self::Call | Self::Cast | Self::Choice | Self::Plain | Self::WholeRow
        )
    }

    pub(crate) fn of(self, text: impl Into<String>) -> Written {
        Written { text: text.into(), form: self }
    }
}

impl<'a> Printer<'a> {
    /// One for a reader with these settings. `pretty` selects the short form.
    pub fn new(catalog: &'a dyn CatalogView, settings: &'a SessionSettings, pretty: bool) -> Self {
        Self { catalog, settings, pretty, routine: None, outdent: 0, items: RefCell::default() }
    }

    /// The query of a view whose columns have these names.
    pub fn view(self, query: &Query, names: &[String]) -> String {
        finished(&self.query(query, Naming { names, is_visible: true }, Level::default())) + ";"
    }

    /// A statement of a routine's body.
    pub fn body_statement(self, query: &Query, routine: &'a Routine) -> String {
        Self { routine: Some(routine), ..self }.view(query, &[])
    }

    /// The condition of a policy, which is stored as a query of its table.
    pub fn policy(mut self, query: &Query) -> Option<String> {
        // A subquery is set in as if it stood alone.
        self.outdent = QUERY_INDENT;
        let select = query.as_select()?;
        let (taken, bare) =
            (&self.name_items(&select.from, &[]), Some(select.from.first()?.first.item.id));
        Some(finished(
            &self.text(select.filter.as_ref()?, Level { taken, bare, ..Level::default() }),
        ))
    }

    /// An expression that stands in no statement, over these rows.
    pub(crate) fn standalone(mut self, value: &Expr, rows: &[Arc<Item>]) -> Definition {
        // No query sets its lines in.
        self.outdent = QUERY_INDENT;
        for row in rows {
            let mut shown = Shown::of(row, row.name.clone(), row.columns.iter().map(|it| &it.name));
            // A domain's value is no column, and is written as the keyword that it is.
            if row.name == DOMAIN {
                (shown.name, shown.columns) = (String::new(), vec!["VALUE".to_owned()]);
            }
            self.items.borrow_mut().insert(row.id, Rc::new(shown));
        }
        let Written { text, form } = self.settled(value, Level::default());
        Definition {
            text: finished(&text),
            is_name_or_call: matches!(form, Form::Column | Form::Call | Form::Choice),
        }
    }

    pub(crate) fn shown(&self, item: ItemId) -> Rc<Shown> {
        self.items.borrow().get(&item).cloned().unwrap_or_default()
    }

    pub(crate) fn text(&self, value: &Expr, level: Level<'_>) -> String {
        self.expression(value, level).text
    }

    /// Expressions with commas between them.
    pub(crate) fn list(&self, values: &[Expr], level: Level<'_>) -> String {
        listed(values.iter().map(|it| self.text(it, level)))
    }

    /// An operator, a test, a condition: in parentheses of its own, but in the pretty form.
    pub(crate) fn enclosed(&self, text: String, form: Form) -> Written {
        form.of(parenthesized(!self.pretty, text))
    }

    /// An expression beside an operator.
    pub(crate) fn operand(&self, part: Written) -> String {
        parenthesized(self.pretty && !part.form.ends_by_itself(), part.text)
    }

    /// A line that begins that far from the left.
    pub(crate) fn line(&self, indent: usize) -> String {
        format!("{LINE}{:1$}", "", indent.saturating_sub(self.outdent))
    }
}

impl Shown {
    pub(crate) fn of<'n>(
        item: &Item,
        name: String,
        columns: impl IntoIterator<Item = &'n String>,
    ) -> Self {
        let listed: Vec<_> = (0..).map(Some).zip(columns.into_iter().cloned()).collect();
        let columns = listed.iter().map(|(_, column)| quote_ident(column)).collect();
        Self {
            name,
            columns,
            listed,
            numbers: item.columns.iter().map(|it| it.number).collect(),
            is_renamed: false,
        }
    }

    pub(crate) fn column(&self, number: i16) -> &str {
        let own = self.numbers.iter().position(|it| *it == number).map(|at| &*self.columns[at]);
        own.or_else(|| SYSTEM_COLUMNS.iter().find(|it| it.2 == number).map(|it| it.0))
            .unwrap_or_default()
    }
}

impl Level<'_> {
    pub(crate) fn indented(self, by: usize) -> Self {
        Self { indent: self.indent + by, ..self }
    }
}

/// The names of a query's columns.
#[derive(Clone, Copy)]
pub(crate) struct Naming<'n> {
    /// Those that it has in place of its own.
    pub(crate) names: &'n [String],
    /// Whether anybody sees them: PostgreSQL then writes `?column?` too.
    pub(crate) is_visible: bool,
}

pub(crate) fn listed(parts: impl IntoIterator<Item = String>) -> String {
    parts.into_iter().collect::<Vec<_>>().join(", ")
}

pub(crate) fn parenthesized(is_needed: bool, text: String) -> String {
    if is_needed { format!("({text})") } else { text }
}

pub(crate) fn only_if(is_there: bool, words: &str) -> &str {
    if is_there { words } else { "" }
}

/// A list after the words that introduce it; nothing for an empty one.
pub(crate) fn clause(words: &str, parts: impl IntoIterator<Item = String>) -> String {
    let list = listed(parts);
    if list.is_empty() { list } else { format!("{words}{list}") }
}

/// The text without the marks before its lines.
pub(crate) fn finished(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for part in text.split_inclusive(LINE) {
        match part.strip_suffix(LINE) {
            Some(line) => {
                out.push_str(line.trim_end_matches(' '));
                out.push('\n');
            }
            None => out.push_str(part),
        }
    }
    out
}
