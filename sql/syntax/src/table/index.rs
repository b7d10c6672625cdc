//! CREATE INDEX.

use crate::ast::{Expr, Ident, IndexElement, RelationName};
use crate::clause::options::{Parameter, parameters};
use crate::parser::{Parsed, Parser, once};
use crate::table::constraint::nulls_not_distinct;
use crate::table::create::tablespace;
use crate::table::partition_clause::{PartitionClause, partition_by};

/// CREATE INDEX.
#[derive(Clone, PartialEq, Debug)]
pub struct CreateIndex {
    pub is_unique: bool,
    pub concurrently: bool,
    pub if_not_exists: bool,
    pub name: Option<Ident>,
    pub table: RelationName,
    pub method: Option<String>,
    pub elements: Vec<IndexElement>,
    pub include: Vec<IndexElement>,
    pub nulls_not_distinct: bool,
    pub partitioning: Option<PartitionClause>,
    pub options: Vec<Parameter>,
    pub predicate: Option<Expr>,
}

pub(crate) fn create_index(parser: &mut Parser<'_>) -> Parsed<CreateIndex> {
    let is_unique = parser.one_of(&[("index", false), ("unique index", true)])?;
    let (concurrently, if_not_exists) = (parser.take("concurrently"), parser.if_not_exists()?);
    let name = (if_not_exists || !parser.is("on")).then(|| parser.name()).transpose()?;
    parser.expect("on")?;
    let (table, method) = (parser.relation_name()?, parser.after("using", Parser::plain_name)?);
    let elements = parser.enclosed_list(Parser::index_element)?;
    let include = parser.after("include", |parser| parser.enclosed_list(Parser::index_element))?;
    let nulls_not_distinct = nulls_not_distinct(parser)?;
    // Partita's PARTITION BY may stand anywhere among these.
    let (mut partitioning, mut options, mut predicate) = (None, None, None);
    loop {
        let at = parser.span();
        if parser.is("partition") {
            once(&mut partitioning, partition_by(parser)?, at)?;
        } else if options.is_none() && predicate.is_none() && parser.take("with") {
            options = Some(parameters(parser)?);
        } else if predicate.is_none() && parser.take("where") {
            predicate = Some(parser.expression()?);
        } else if predicate.is_some() || parser.after("tablespace", tablespace)?.is_none() {
            break;
        }
    }
    Ok(CreateIndex {
        is_unique,
        concurrently,
        if_not_exists,
        name,
        table,
        method,
        elements,
        include: include.unwrap_or_default(),
        nulls_not_distinct,
        partitioning,
        options: options.unwrap_or_default(),
        predicate,
    })
}
