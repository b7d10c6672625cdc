//! Which words are names: the parser takes some of PostgreSQL's reserved keywords for names, and
//! some names for keywords of its own.

use std::ops::ControlFlow;

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::ast::{Ident, ObjectName, Statement, Visit, Visitor};

use crate::ident::{ident_name, is_bare_function};
use crate::position::position_of;
use crate::tokens::is_reserved;

/// Finds a reserved keyword in place of a name.
struct Reserved;

fn first_reserved<'a>(names: impl IntoIterator<Item = &'a Ident>) -> ControlFlow<Ident> {
    names
        .into_iter()
        .find(|name| is_reserved(name))
        .cloned()
        .map_or(ControlFlow::Continue(()), ControlFlow::Break)
}

fn first_part(name: &ObjectName) -> Option<&Ident> {
    name.0.first()?.as_ident()
}

impl Visitor for Reserved {
    type Break = Ident;

    // Some of them are functions, which may stand in FROM.
    fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<Ident> {
        let is_function = |name: &Ident| {
            types::text::keywords::class_of(&name.value).0 == "T"
                || is_bare_function(&ident_name(name))
        };
        first_reserved(first_part(name).filter(|first| name.0.len() == 1 && !is_function(first)))
    }

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<Ident> {
        match statement {
            Statement::CreateTable(create) => first_reserved(
                first_part(&create.name)
                    .into_iter()
                    .chain(create.columns.iter().map(|column| &column.name)),
            ),
            Statement::Insert(insert) => {
                first_reserved(insert.columns.iter().filter_map(first_part))
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

/// A reserved keyword in place of a relation's or a column's name is a syntax error.
pub(crate) fn refuse_reserved_names(tree: &impl Visit, source: &str) -> Result<(), Report> {
    let ControlFlow::Break(ident) = tree.visit(&mut Reserved) else { return Ok(()) };
    let report =
        Report::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{}\"", ident.value));
    Err(match position_of(ident.span.start, source) {
        Some(position) => report.at(position),
        None => report,
    })
}
