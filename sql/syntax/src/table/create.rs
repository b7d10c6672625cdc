//! CREATE TABLE, CREATE TABLE AS and SELECT INTO.

use common::error::Report;
use common::sqlstate::SqlState;

use crate::ast::{Ident, ObjectName, Persistence, Query, TypeName};
use crate::clause::execute::Execute;
use crate::clause::execute::execute;
use crate::clause::options::{Parameter, parameters};
use crate::parser::{Parsed, Parser, once};
use crate::table::constraint::{
    Constraint, begins_table_constraint, column_constraints, table_constraint,
};
use crate::table::partition_clause::{
    PartitionBound, PartitionClause, partition_bound, partition_by,
};

/// CREATE TABLE.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct CreateTable {
    pub persistence: Persistence,
    pub if_not_exists: bool,
    pub name: ObjectName,
    pub elements: Vec<TableElement>,
    pub inherits: Vec<ObjectName>,
    /// OF a composite type.
    pub of_type: Option<ObjectName>,
    pub partition_of: Option<(ObjectName, PartitionBound)>,
    pub partitioning: Option<PartitionClause>,
    pub options: Vec<Parameter>,
    pub on_commit: Option<OnCommit>,
    /// With it, the elements are columns that have only names.
    pub contents: Option<TableContents>,
}

/// An item in the parentheses of CREATE TABLE.
#[derive(Clone, PartialEq, Debug)]
pub enum TableElement {
    Column(ColumnDefinition),
    Constraint(Constraint),
    Like(Like),
}

/// A column.
#[derive(Clone, PartialEq, Debug)]
pub struct ColumnDefinition {
    pub name: Ident,
    /// `None` where the column comes from a type, a partitioned table or a query.
    pub ty: Option<TypeName>,
    pub collation: Option<ObjectName>,
    pub constraints: Vec<Constraint>,
}

/// A LIKE clause.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Like {
    pub table: ObjectName,
    /// `(INCLUDING, what)` in order, in lower case.
    pub options: Vec<(bool, &'static str)>,
}

/// ON COMMIT.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnCommit {
    PreserveRows,
    DeleteRows,
    Drop,
}

/// What follows AS.
#[derive(Clone, PartialEq, Debug)]
pub struct TableContents {
    pub source: TableSource,
    pub with_data: bool,
}

/// Where the columns and rows of a new table come from.
#[derive(Clone, PartialEq, Debug)]
pub enum TableSource {
    Query(Box<Query>),
    Execute(Execute),
}

impl CreateTable {
    /// Its columns.
    pub fn columns(&self) -> impl Iterator<Item = &ColumnDefinition> {
        self.elements.iter().filter_map(|element| match element {
            TableElement::Column(column) => Some(column),
            _ => None,
        })
    }

    /// The constraints that are not written in a column.
    pub fn constraints(&self) -> impl Iterator<Item = &Constraint> {
        self.elements.iter().filter_map(|element| match element {
            TableElement::Constraint(constraint) => Some(constraint),
            _ => None,
        })
    }

    /// The query after AS.
    pub fn query(&self) -> Option<&Query> {
        match &self.contents.as_ref()?.source {
            TableSource::Query(query) => Some(query),
            TableSource::Execute(_) => None,
        }
    }
}

impl From<Ident> for ColumnDefinition {
    fn from(name: Ident) -> Self {
        Self { name, ty: None, collation: None, constraints: Vec::new() }
    }
}

pub(crate) fn create(parser: &mut Parser<'_>, persistence: Persistence) -> Parsed<CreateTable> {
    parser.expect("table")?;
    let (if_not_exists, name) = (parser.if_not_exists()?, parser.qualified_name()?);
    let mut create = CreateTable { persistence, if_not_exists, name, ..CreateTable::default() };
    let has_names = parser.is("(") && parser.is_name(1) && matches!(parser.text(2), "," | ")");
    let mut has_query = false;
    if parser.take("of") {
        create.of_type = Some(parser.qualified_name()?);
        create.elements = parser.optional_list(untyped_element)?;
    } else if parser.take("partition of") {
        let parent = parser.qualified_name()?;
        create.elements = parser.optional_list(untyped_element)?;
        create.partition_of = Some((parent, partition_bound(parser)?));
    } else if parser.is("(") && !has_names {
        create.elements = parser.enclosed_items(element)?;
        let parents = parser.after("inherits", |it| it.enclosed_list(Parser::qualified_name))?;
        create.inherits = parents.unwrap_or_default();
    } else {
        let columns = parser.optional_list(Parser::name)?.into_iter().map(ColumnDefinition::from);
        (create.elements, has_query) = (columns.map(TableElement::Column).collect(), true);
    }
    clauses(parser, &mut create)?;
    if has_query {
        parser.expect("as")?;
        let source = match parser.is("execute") {
            true => TableSource::Execute(execute(parser)?),
            false => TableSource::Query(Box::new(parser.query()?)),
        };
        create.contents = Some(TableContents { source, with_data: with_data(parser)? });
    }
    Ok(create)
}

/// What follows the name of a plain table.
pub(crate) fn definition(parser: &mut Parser<'_>, name: ObjectName) -> Parsed<CreateTable> {
    let elements = parser.enclosed_items(element)?;
    let mut create = CreateTable { name, elements, ..CreateTable::default() };
    clauses(parser, &mut create).map(|()| create)
}

/// The clauses after the elements. Partita's PARTITION BY may stand anywhere among them.
fn clauses(parser: &mut Parser<'_>, create: &mut CreateTable) -> Parsed<()> {
    const ACTIONS: [(&str, OnCommit); 3] = [
        ("preserve rows", OnCommit::PreserveRows),
        ("delete rows", OnCommit::DeleteRows),
        ("drop", OnCommit::Drop),
    ];
    loop {
        let at = parser.span();
        if parser.is("partition") {
            once(&mut create.partitioning, partition_by(parser)?, at)?;
        } else if create.options.is_empty() && parser.take("with") {
            create.options = parameters(parser)?;
        } else if create.on_commit.is_none() && parser.clause("on commit")? {
            create.on_commit = Some(parser.one_of(&ACTIONS)?);
        } else if !parser.clause("without oids")? && !ignored_storage(parser)? {
            return Ok(());
        }
    }
}

/// USING or TABLESPACE, for which there is one choice; whether one was there.
pub(crate) fn ignored_storage(parser: &mut Parser<'_>) -> Parsed<bool> {
    match parser.after("using", Parser::plain_name)?.as_deref() {
        Some("heap") => Ok(true),
        Some(other) => {
            let message = format!("access method \"{other}\" does not exist");
            Err(Report::new(SqlState::UNDEFINED_OBJECT, message))
        }
        None => Ok(parser.after("tablespace", tablespace)?.is_some()),
    }
}

/// There are the tablespaces that every PostgreSQL has, and no others.
pub(super) fn tablespace(parser: &mut Parser<'_>) -> Parsed<()> {
    match parser.plain_name()?.as_str() {
        "pg_default" => Ok(()),
        "pg_global" => Err(Report::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "only shared relations can be placed in pg_global tablespace",
        )),
        name => Err(Report::new(
            SqlState::UNDEFINED_OBJECT,
            format!("tablespace \"{name}\" does not exist"),
        )),
    }
}

/// `[WITH [NO] DATA]`.
pub(crate) fn with_data(parser: &mut Parser<'_>) -> Parsed<bool> {
    let said = parser.after("with", |it| it.one_of(&[("data", true), ("no data", false)]))?;
    Ok(said != Some(false))
}

fn element(parser: &mut Parser<'_>) -> Parsed<TableElement> {
    const PARTS: [&str; 10] = [
        "comments",
        "compression",
        "constraints",
        "defaults",
        "identity",
        "generated",
        "indexes",
        "statistics",
        "storage",
        "all",
    ];
    if begins_table_constraint(parser) {
        return table_constraint(parser).map(TableElement::Constraint);
    }
    let Some(table) = parser.after("like", Parser::qualified_name)? else {
        return column(parser).map(TableElement::Column);
    };
    let mut options = Vec::new();
    while let Some(includes) = parser.choice(&[("including", true), ("excluding", false)]) {
        options.push((includes, parser.one_of(&PARTS.map(|part| (part, part)))?));
    }
    Ok(TableElement::Like(Like { table, options }))
}

/// An element of a table whose columns have their types already.
fn untyped_element(parser: &mut Parser<'_>) -> Parsed<TableElement> {
    if begins_table_constraint(parser) {
        return table_constraint(parser).map(TableElement::Constraint);
    }
    let mut column = parser.name()?.into();
    parser.clause("with options")?;
    column_constraints(parser, &mut column).map(|()| TableElement::Column(column))
}

pub(super) fn column(parser: &mut Parser<'_>) -> Parsed<ColumnDefinition> {
    let name = parser.name()?;
    column_of_type(parser, name)
}

/// What follows the name of a column.
pub(crate) fn column_of_type(parser: &mut Parser<'_>, name: Ident) -> Parsed<ColumnDefinition> {
    let mut column = ColumnDefinition { ty: Some(parser.type_name()?), ..name.into() };
    if parser.take("compression") && !parser.take("default") {
        let method = parser.name()?;
        if !matches!(method.name.as_str(), "pglz" | "lz4") {
            let message = format!("invalid compression method \"{}\"", method.name);
            return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    }
    column_constraints(parser, &mut column).map(|()| column)
}
