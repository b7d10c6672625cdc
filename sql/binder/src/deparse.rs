//! Queries and expressions as PostgreSQL writes them: columns with their tables, `*` as the columns
//! that it stood for, and every cast that binding adds.
//!
//! The catalog keeps definitions as text ([`crate::pinning`]). Here a definition is bound once
//! more, part by part: what a name means and of which type a part is comes from the binder, and
//! what is written of it is put together from the text of its parts.
//!
//! PostgreSQL has two forms. The plain one puts each operator in parentheses; the pretty one leaves
//! out those that are not needed, by rules of its own ([`Form`]). The layout is the same.
//!
//! A dump must be able to run what is written here. So the text is bound once more, and where the
//! casts that PostgreSQL shows make it invalid or change its types, the definition is written
//! without them.
//!
//! | file | what it writes |
//! | --- | --- |
//! | `constants` | constants |
//! | `terms` | columns, casts, CASE, subqueries, and what is made of them |
//! | `operators` | operators and conditions |
//! | `calls` | functions, aggregates, windows |
//! | `special_calls` | calls with a syntax of their own |
//! | `queries` | queries and their clauses |
//! | `from_items` | FROM |
//! | `rows` | rows, and what `.*` stands for |
//! | `verbatim` | all other expressions |

mod calls;
mod constants;
mod from_items;
mod key_dependence;
mod operators;
mod queries;
mod rows;
mod special_calls;
mod terms;
mod verbatim;

use std::sync::Arc;

use common::ids::Oid;
use common::types::SqlType;
use functions::context::{CastContext, ParameterTypes, SessionSettings};
use functions::resolve;
use syntax::parse;
use types::text::quoting::quote_ident;

use crate::context::Binder;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::relation::Output;
use crate::context::scope::{Scope, ScopeTable};
use crate::error::Result;
use crate::schema::{CatalogView, ViewInfo};

/// Precedes a line that removes the trailing whitespace of the text before it.
const LINE: &str = "\u{1}\n";

/// What definitions are written with.
pub struct Deparser<'a> {
    pub view: &'a dyn CatalogView,
    pub settings: &'a SessionSettings,
    /// The short form.
    pub pretty: bool,
}

/// An expression that stands for itself.
pub struct Definition {
    pub text: String,
    /// A column, or a call of a function: what stands in an index without parentheses.
    pub is_name_or_call: bool,
}

/// The clause of an expression that stands in no query.
const BY_ITSELF: &str = "expressions";

/// The name of the row of a domain's conditions, whose only column is the value.
pub const DOMAIN: &str = "\u{1}domain";

/// What surrounds an expression that is no query's: rows under their names; a name that is empty is
/// not written.
pub type Rows<'a> = &'a [(&'a str, &'a [(String, SqlType)])];

impl Deparser<'_> {
    /// The query of a view whose columns have these names.
    pub fn query(&self, view: &Arc<ViewInfo>, names: &[String]) -> Result<String> {
        let query = parse::parse_query(&view.query)?;
        let parameters = ParameterTypes::default();
        let binder = Binder::new(self.view, self.settings, &parameters, 0);
        binder.views.borrow_mut().push(Arc::clone(view));
        let wanted = self.column_types(view, true);
        let write = |writer: &Writer<'_, '_>| {
            let naming = Naming { names: Some(names), is_visible: true };
            let text = binder
                .in_definition(|| writer.query(&query, &QueryContext::default(), &naming, 0))?;
            Ok(format!("{};", finished(&text)))
        };
        self.checked(&binder, write, |text: &String| {
            self.column_types(
                &Arc::new(ViewInfo { query: text.clone(), ..ViewInfo::clone(view) }),
                false,
            ) == wanted
        })
    }

    /// For each column of a view, the relation and column that it shows unchanged, if any.
    pub fn column_origins(&self, view: &Arc<ViewInfo>) -> Vec<Option<(Oid, i16)>> {
        self.columns(view, true).into_iter().flatten().map(|column| column.origin).collect()
    }

    fn column_types(&self, view: &Arc<ViewInfo>, is_stored: bool) -> Option<Vec<Oid>> {
        Some(self.columns(view, is_stored)?.iter().map(|column| column.value.ty.oid()).collect())
    }

    /// A query's columns; `None` when it is refused. Unless `is_stored`, its names mean what they
    /// mean to the reader.
    fn columns(&self, view: &Arc<ViewInfo>, is_stored: bool) -> Option<Vec<Output>> {
        let query = parse::parse_query(&view.query).ok()?;
        let parameters = ParameterTypes::default();
        let binder = Binder::new(self.view, self.settings, &parameters, 0);
        binder.views.borrow_mut().push(Arc::clone(view));
        let bind =
            || binder.query(&query, None, None).and_then(|relation| binder.settled(relation));
        let relation = if is_stored { binder.in_definition(bind) } else { bind() };
        Some(relation.ok()?.columns)
    }

    /// What `write` gives with implicit casts; without them where only that passes the check.
    fn checked<'b, T>(
        &'b self,
        binder: &Binder<'b>,
        write: impl Fn(&Writer<'_, '_>) -> Result<T>,
        is_valid: impl Fn(&T) -> bool,
    ) -> Result<T> {
        let attempt = |shows_casts| {
            write(&Writer { binder, settings: self.settings, pretty: self.pretty, shows_casts })
        };
        match attempt(true) {
            Ok(written) if is_valid(&written) => Ok(written),
            Ok(written) => Ok(attempt(false).ok().filter(is_valid).unwrap_or(written)),
            Err(_) => attempt(false),
        }
    }

    /// An expression over these rows. `ty`: what a constant without a type is read as.
    pub fn expression(
        &self,
        text: &str,
        rows: Rows<'_>,
        ty: Option<SqlType>,
    ) -> Result<Definition> {
        let tree = parse::parse_expression(text)?;
        let parameters = ParameterTypes::default();
        let binder = Binder::new(self.view, self.settings, &parameters, text.len());
        let mut scope = Scope::default();
        for (name, columns) in rows {
            let named: Vec<_> =
                columns.iter().map(|(name, ty)| (name.clone(), *ty, None)).collect();
            let row = Scope::of_row(if name.is_empty() { "t" } else { name }, &named).tables;
            scope.tables.extend(
                row.into_iter().map(|table| ScopeTable { name: (*name).to_owned(), ..table }),
            );
        }
        let items = rows.iter().map(|(name, columns)| {
            // A domain's value is no column, and is written as the keyword that it is.
            let shown = |(column, _): &(String, SqlType)| {
                if *name == DOMAIN { column.to_ascii_uppercase() } else { quote_ident(column) }
            };
            let columns = columns.iter().map(shown).collect();
            Item {
                name: if *name == DOMAIN { String::new() } else { (*name).to_owned() },
                columns,
                is_renamed: false,
            }
        });
        let items = items.collect();
        let level = Level {
            is_bare: false,
            env: &Environment::new(&scope, None, None, BY_ITSELF),
            items,
            outer: None,
            taken: Vec::new(),
        };
        let write = |writer: &Writer<'_, '_>| {
            let written = binder.in_definition(|| {
                let written = writer.expression(&tree, &level, 0)?;
                match ty {
                    Some(ty) => writer.decided(written, ty),
                    None => writer.settled(written),
                }
            })?;
            let is_name_or_call = matches!(written.form, Form::Column | Form::Call | Form::Choice);
            Ok(Definition { text: finished(&written.text), is_name_or_call })
        };
        self.checked(&binder, write, |written: &Definition| {
            let bound = parse::parse_expression(&written.text)
                .ok()
                .and_then(|again| binder.expression(&again, level.env).ok());
            bound.is_some_and(|bound| {
                ty.is_none_or(|ty| {
                    resolve::cast(&binder.cx(), bound, ty, CastContext::Assignment).is_ok()
                })
            })
        })
    }
}

/// The text without the marks before its lines.
fn finished(text: &str) -> String {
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

/// Writes with what a binder knows.
struct Writer<'b, 'a> {
    binder: &'b Binder<'a>,
    /// Those of who reads what is written.
    settings: &'a SessionSettings,
    pretty: bool,
    /// Whether the casts that binding adds are written.
    shows_casts: bool,
}

/// A FROM item under the names that it has in the text that is written.
#[derive(Clone)]
struct Item {
    name: String,
    /// Quoted where they need it.
    columns: Vec<String>,
    /// Some columns have another name than their own, because two had the same.
    is_renamed: bool,
}

/// A query whose expressions are written.
struct Level<'e> {
    env: &'e Environment<'e>,
    /// One for each table of the scope.
    items: Vec<Item>,
    outer: Option<&'e Level<'e>>,
    /// Names that items of queries inside must not have.
    taken: Vec<String>,
    /// Whether its own expressions name columns without their table, as PostgreSQL 18 writes the
    /// outermost query over one table.
    is_bare: bool,
}

/// What surrounds a query.
#[derive(Default)]
struct QueryContext<'e> {
    /// Whose columns it may name.
    level: Option<&'e Level<'e>>,
    ctes: Option<&'e Ctes<'e>>,
    taken: Vec<String>,
}

/// The names of a query's columns.
struct Naming<'n> {
    names: Option<&'n [String]>,
    /// Whether anybody sees them: PostgreSQL then writes `?column?` too.
    is_visible: bool,
}

/// What an expression is, for who decides whether it needs parentheses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Form {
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
#[derive(Clone, Debug)]
struct Written {
    text: String,
    ty: SqlType,
    form: Form,
    /// A constant whose type is open: its text, `None` for NULL.
    open: Option<Option<String>>,
    /// Of a row constructor: its entries, whose constants may still get other types.
    entries: Option<Vec<Written>>,
    /// Whether it names columns of the query.
    has_columns: bool,
}

impl Written {
    fn new(text: impl Into<String>, ty: impl Into<SqlType>, form: Form) -> Self {
        Self {
            text: text.into(),
            ty: ty.into(),
            form,
            open: None,
            entries: None,
            has_columns: false,
        }
    }

    /// The same, noting that parts of it may name columns.
    fn of<'w>(self, parts: impl IntoIterator<Item = &'w Written>) -> Self {
        let has_columns = self.has_columns || parts.into_iter().any(|part| part.has_columns);
        Self { has_columns, ..self }
    }
}

impl Writer<'_, '_> {
    /// An operator, a test, a condition: in parentheses of its own, but in the pretty form.
    fn enclosed(&self, text: String, ty: impl Into<SqlType>, form: Form) -> Written {
        Written::new(if self.pretty { text } else { format!("({text})") }, ty, form)
    }

    /// An expression beside an operator.
    fn operand(&self, part: &Written) -> String {
        match part.form {
            Form::Column
            | Form::Call
            | Form::Cast
            | Form::Choice
            | Form::Plain
            | Form::WholeRow => part.text.clone(),
            _ if self.pretty => format!("({})", part.text),
            _ => part.text.clone(),
        }
    }

    /// A line that begins that far from the left.
    fn line(indent: usize) -> String {
        format!("{LINE}{:indent$}", "")
    }
}
