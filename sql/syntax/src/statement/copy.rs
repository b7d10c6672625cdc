//! COPY.
//!
//! PostgreSQL has two lists of options, `(FORMAT csv, HEADER)` and the older `CSV HEADER`; both
//! become the same here. What options mean is for whoever carries the COPY out.

use common::error::Report;
use common::sqlstate::SqlState;

use crate::ast::{Expr, Ident, ObjectName, Query};
use crate::clause::options::simple_value;
use crate::parser::{Parsed, Parser, error_at, invalid};
use crate::position::Span;

/// COPY.
#[derive(Clone, PartialEq, Debug)]
pub struct Copy {
    pub rows: CopyRows,
    /// COPY FROM.
    pub is_from: bool,
    pub file: CopyFile,
    pub options: Vec<CopyOption>,
    pub condition: Option<Expr>,
}

/// The rows that are copied.
#[derive(Clone, PartialEq, Debug)]
pub enum CopyRows {
    /// Without columns: all.
    Table {
        name: ObjectName,
        columns: Vec<Ident>,
    },
    Query(Box<Query>),
}

/// The other end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CopyFile {
    /// STDIN or STDOUT.
    Client,
    File(String),
    Program(String),
}

/// An option as it is written.
#[derive(Clone, Debug, PartialEq)]
pub struct CopyOption {
    /// By the name that it has in the list in parentheses.
    pub name: String,
    pub value: CopyValue,
    pub span: Span,
}

/// The value of an option.
#[derive(Clone, Debug, PartialEq)]
pub enum CopyValue {
    None,
    Text(String),
    Columns(Vec<String>),
    /// `*`
    AllColumns,
}

/// The error of an option that is refused, where it stands.
pub fn refused(option: &CopyOption, sqlstate: SqlState, message: impl Into<String>) -> Report {
    error_at(sqlstate, message, option.span)
}

pub(super) fn parse(parser: &mut Parser<'_>) -> Parsed<Copy> {
    parser.expect("copy")?;
    let mut options = Vec::new();
    if parser.is("binary") {
        options.push(old_option(parser)?);
    }
    let rows = if parser.is("(") {
        CopyRows::Query(Box::new(parser.enclosed(Parser::query_or_dml)?))
    } else {
        CopyRows::Table {
            name: parser.qualified_name()?,
            columns: parser.optional_list(Parser::name)?,
        }
    };
    let is_from = matches!(rows, CopyRows::Table { .. }) && parser.take("from");
    if !is_from {
        parser.expect("to")?;
    }
    let file = file(parser)?;
    if parser.take("using") || parser.is("delimiters") {
        let span = parser.span();
        parser.expect("delimiters")?;
        let value = CopyValue::Text(parser.string()?);
        options.push(CopyOption { name: "delimiter".to_owned(), value, span });
    }
    parser.take("with");
    if parser.is("(") {
        options.extend(parser.enclosed_list(option)?);
    } else {
        while !parser.is("where") && !parser.is_at_end() {
            options.push(old_option(parser)?);
        }
    }
    let keyword = parser.span();
    let has_condition = matches!(rows, CopyRows::Table { .. }) && parser.take("where");
    let condition = has_condition.then(|| parser.expression()).transpose()?;
    if has_condition && !is_from {
        return Err(invalid("WHERE clause not allowed with COPY TO", keyword));
    }
    Ok(Copy { rows, is_from, file, options, condition })
}

fn file(parser: &mut Parser<'_>) -> Parsed<CopyFile> {
    let (start, is_program) = (parser.span(), parser.take("program"));
    match (parser.take("stdin") || parser.take("stdout"), is_program) {
        (true, true) => Err(invalid("STDIN/STDOUT not allowed with PROGRAM", start)),
        (true, false) => Ok(CopyFile::Client),
        (false, true) => parser.string().map(CopyFile::Program),
        (false, false) => parser.string().map(CopyFile::File),
    }
}

/// An option in the parentheses.
fn option(parser: &mut Parser<'_>) -> Parsed<CopyOption> {
    let Ident { name, span } = parser.label()?;
    let value = if parser.take("*") {
        CopyValue::AllColumns
    } else if parser.is("(") {
        CopyValue::Columns(parser.enclosed_list(simple_value)?)
    } else if parser.is(",") || parser.is(")") {
        CopyValue::None
    } else {
        CopyValue::Text(simple_value(parser)?)
    };
    Ok(CopyOption { name, value, span })
}

/// An option of the older list.
fn old_option(parser: &mut Parser<'_>) -> Parsed<CopyOption> {
    const WORDS: [&str; 9] =
        ["binary", "csv", "freeze", "header", "delimiter", "null", "quote", "escape", "encoding"];
    let span = parser.span();
    let (name, value) = match parser.choice(&WORDS.map(|word| (word, word))) {
        Some(format @ ("binary" | "csv")) => ("format", CopyValue::Text(format.to_owned())),
        Some(flag @ ("freeze" | "header")) => (flag, CopyValue::None),
        Some(name) => {
            parser.take("as");
            (name, CopyValue::Text(parser.string()?))
        }
        None if parser.take("force quote *") => ("force_quote", CopyValue::AllColumns),
        None => {
            let name = parser.one_of(&[
                ("force quote", "force_quote"),
                ("force null", "force_null"),
                ("force not null", "force_not_null"),
            ])?;
            (name, CopyValue::Columns(parser.list(Parser::plain_name)?))
        }
    };
    Ok(CopyOption { name: name.to_owned(), value, span })
}
