//! CREATE VIEW, CREATE MATERIALIZED VIEW and REFRESH.

use crate::ast::{Alias, Cte, Expr, Ident, ObjectName, Persistence, Query, Select, Source, With};
use crate::clause::options::{Parameter, with_parameters};
use crate::parser::{Parsed, Parser, invalid};
use crate::position::Span;
use crate::statement::Statement;
use crate::table::create::{ignored_storage, with_data};

/// The view's option that says which rows may be written through it.
pub const CHECK_OPTION: &str = "check_option";

/// CREATE VIEW or CREATE MATERIALIZED VIEW.
#[derive(Clone, PartialEq, Debug)]
pub struct CreateView {
    pub or_replace: bool,
    pub is_temporary: bool,
    pub is_materialized: bool,
    pub if_not_exists: bool,
    pub name: ObjectName,
    pub columns: Vec<Ident>,
    /// WITH CHECK OPTION is among them, as [`CHECK_OPTION`].
    pub options: Vec<Parameter>,
    pub query: Box<Query>,
    pub with_data: bool,
}

pub(super) fn create(
    parser: &mut Parser<'_>,
    or_replace: bool,
    persistence: Persistence,
) -> Parsed<CreateView> {
    let is_temporary = persistence == Persistence::Temporary;
    let is_materialized = !or_replace && !is_temporary && parser.take("materialized");
    let is_recursive = !is_materialized && parser.take("recursive");
    parser.expect("view")?;
    if persistence == Persistence::Unlogged && !is_materialized {
        return Err(invalid(
            "views cannot be unlogged because they do not have storage",
            Span::NONE,
        ));
    }
    let if_not_exists = is_materialized && parser.if_not_exists()?;
    let name = parser.qualified_name()?;
    let columns = match is_recursive {
        true => parser.enclosed_list(Parser::name)?,
        false => parser.optional_list(Parser::name)?,
    };
    while is_materialized && ignored_storage(parser)? {}
    let mut options = with_parameters(parser)?;
    while is_materialized && ignored_storage(parser)? {}
    parser.expect("as")?;
    let mut query = Box::new(parser.query()?);
    if is_recursive {
        query = Box::new(recursive(name.last(), &columns, query));
    }
    let with_data = !is_materialized || with_data(parser)?;
    if !is_materialized && parser.take("with") {
        let is_local = !parser.take("cascaded") && parser.take("local");
        parser.expect("check option")?;
        options.push(Parameter::new(CHECK_OPTION, if is_local { "local" } else { "cascaded" }));
    }
    Ok(CreateView {
        or_replace,
        is_temporary,
        is_materialized,
        if_not_exists,
        name,
        columns,
        options,
        query,
        with_data,
    })
}

/// The query of a recursive view reads a recursive WITH query of the view's name.
fn recursive(name: &str, columns: &[Ident], query: Box<Query>) -> Query {
    let alias = Alias { name: Ident::new(name), columns: columns.to_vec() };
    let cte = Cte { alias, is_materialized: None, query, search: None, cycle: None };
    let outputs = columns.iter().map(|column| Expr::column([&column.name]));
    let select = Select::of(outputs).reading(Source::table(ObjectName::new([name])));
    Query { with: Some(With { is_recursive: true, queries: vec![cte] }), ..select.into() }
}

pub(super) fn refresh(parser: &mut Parser<'_>) -> Parsed<Statement> {
    parser.expect("refresh materialized view")?;
    parser.take("concurrently");
    Ok(Statement::Refresh { name: parser.qualified_name()?, with_data: with_data(parser)? })
}
