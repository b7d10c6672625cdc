//! The clause by which Partita's CREATE TABLE and CREATE INDEX say how a relation is partitioned:
//!
//! ```sql
//! PARTITION BY HASH (a, b)
//! PARTITION BY RANGE (a) SPLIT AT VALUES (('2024-02-01'), ('2024-03-01'))
//! ```
//!
//! Without a number of partitions or values to split at, this is PostgreSQL's clause too, which may
//! say LIST: such a table can have partitions that are tables.
//!
//! Both may be followed by `WITH (partitions = 16, colocate_with = 'orders', …)`, which belongs to
//! the statement. The storage parameters `partition_by` and `split_at` say the same as the clause,
//! and are parsed here too.

use common::error::Report;
use common::sqlstate::SqlState;

use crate::ast::{Expr, Kind};
use crate::lexer::Origin;
use crate::parser::{Parsed, Parser, error_at, invalid, parse_all};
use crate::position::Span;

/// How the clause says that a relation is partitioned.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionClause {
    pub method: Method,
    /// Names of the partition columns.
    pub columns: Vec<String>,
    /// Where each of them is written.
    pub spans: Vec<Span>,
    /// For RANGE: the values at which it is split, a list for each split.
    pub splits: Vec<Vec<Expr>>,
    /// They stand where `columns` has empty names.
    pub expressions: Vec<Expr>,
}

/// The method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Hash,
    Range,
    /// Of tables whose rows are in tables of their own.
    List,
}

/// FOR VALUES, or DEFAULT.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionBound {
    pub values: BoundValues,
    /// The keyword after FOR VALUES.
    pub span: Span,
}

/// The rows of a partition that is a table.
#[derive(Clone, Debug, PartialEq)]
pub enum BoundValues {
    Default,
    In(Vec<Expr>),
    /// MINVALUE and MAXVALUE are names.
    Range {
        from: Vec<Expr>,
        to: Vec<Expr>,
    },
    Hash {
        modulus: u32,
        remainder: u32,
    },
}

const METHODS: [(&str, Method); 3] =
    [("hash", Method::Hash), ("range", Method::Range), ("list", Method::List)];

impl PartitionClause {
    /// A clause of columns, without split points.
    pub fn plain(method: Method, columns: Vec<String>) -> Self {
        Self { method, columns, spans: Vec::new(), splits: Vec::new(), expressions: Vec::new() }
    }

    /// Whether it can only mean partitions that are tables.
    pub fn is_declarative(&self) -> bool {
        self.method == Method::List || !self.expressions.is_empty()
    }
}

pub(super) fn partition_by(parser: &mut Parser<'_>) -> Parsed<PartitionClause> {
    parser.expect("partition by")?;
    let method = parser.one_of(&METHODS)?;
    let (mut columns, mut spans, mut expressions) = (Vec::new(), Vec::new(), Vec::new());
    for part in parser.enclosed_list(Parser::key_expression)? {
        spans.push(part.span);
        columns.push(part.as_name().map(|column| column.name.clone()).unwrap_or_default());
        expressions.extend(Some(part).filter(|part| part.as_name().is_none()));
    }
    let splits = parser.after("split at", split_values)?.unwrap_or_default();
    if method != Method::Range && !splits.is_empty() {
        return Err(invalid("SPLIT AT VALUES is for PARTITION BY RANGE", Span::NONE)
            .with_hint("The number of hash partitions is given by WITH (partitions = n)."));
    }
    Ok(PartitionClause { method, columns, spans, splits, expressions })
}

/// `VALUES ((1, 'a'), (5))`.
pub(super) fn split_values(parser: &mut Parser<'_>) -> Parsed<Vec<Vec<Expr>>> {
    parser.expect("values")?;
    parser.enclosed_list(split)
}

fn split(parser: &mut Parser<'_>) -> Parsed<Vec<Expr>> {
    let value = parser.expression()?;
    Ok(if let Kind::Row { entries, .. } = value.kind { entries } else { vec![value] })
}

pub(super) fn partition_bound(parser: &mut Parser<'_>) -> Parsed<PartitionBound> {
    let span = parser.span();
    if parser.take("default") {
        return Ok(PartitionBound { values: BoundValues::Default, span });
    }
    parser.expect("for values")?;
    let span = parser.span();
    let values = if parser.take("in") {
        BoundValues::In(parser.enclosed_list(Parser::expression)?)
    } else if parser.take("from") {
        let from = parser.enclosed_list(Parser::expression)?;
        parser.expect("to")?;
        BoundValues::Range { from, to: parser.enclosed_list(Parser::expression)? }
    } else {
        parser.expect("with")?;
        hash_bound(parser)?
    };
    Ok(PartitionBound { values, span })
}

fn hash_bound(parser: &mut Parser<'_>) -> Parsed<BoundValues> {
    let (mut modulus, mut remainder) = (None, None);
    for (word, value) in parser.enclosed_list(|it| Ok((it.unreserved()?, it.unsigned()?)))? {
        let (option, name) = match word.name.as_str() {
            name @ "modulus" => (&mut modulus, name),
            name @ "remainder" => (&mut remainder, name),
            other => {
                let message =
                    format!("unrecognized hash partition bound specification \"{other}\"");
                return Err(invalid(message, word.span));
            }
        };
        if option.replace(value).is_some() {
            let message = format!("{name} for hash partition provided more than once");
            return Err(error_at(SqlState::DUPLICATE_OBJECT, message, word.span));
        }
    }
    let missing =
        |name: &str| invalid(format!("{name} for hash partition must be specified"), Span::NONE);
    Ok(BoundValues::Hash {
        modulus: modulus.ok_or_else(|| missing("modulus"))?,
        remainder: remainder.ok_or_else(|| missing("remainder"))?,
    })
}

/// The value of the parameter `partition_by`: `hash (a, b)` or `range (a)`. The columns may be left
/// out.
pub fn parse_key(text: &str) -> Result<PartitionClause, Report> {
    parse_all(text, Origin::Parameter, |parser| {
        let (method, columns) = (parser.one_of(&METHODS[..2])?, parser.optional_list(key_column)?);
        Ok(PartitionClause::plain(method, columns))
    })
}

/// The value of the parameter `key_columns`: `a, b`.
pub fn parse_columns(text: &str) -> Result<Vec<String>, Report> {
    parse_all(text, Origin::Parameter, |parser| parser.list(key_column))
}

/// A column in a parameter, where no word is reserved.
fn key_column(parser: &mut Parser<'_>) -> Parsed<String> {
    if parser.is("(") || parser.text(1) == "(" {
        return Err(Report::unsupported("PARTITION BY with an expression"));
    }
    parser.label().map(|column| column.name)
}

/// The value of the parameter `split_at`: `(1, 'a'), (5)`.
pub fn parse_splits(text: &str) -> Result<Vec<Vec<Expr>>, Report> {
    parse_all(text, Origin::Parameter, |parser| parser.list(split))
}
