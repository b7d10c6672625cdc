//! ALTER TYPE of a type of rows.

use sqlparser::ast::{DataType, Ident};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};

use crate::statement::object::ObjectStatement;
use crate::tokens::accepts;

/// A change of a type's columns.
#[derive(Clone, PartialEq, Debug)]
pub enum AttributeChange {
    Add { name: Ident, ty: DataType },
    Drop { name: Ident, if_exists: bool },
    SetType { name: Ident, ty: DataType },
    Rename { name: Ident, to: Ident },
}

/// Parses what follows `ALTER TYPE`.
pub(crate) fn alter_type(parser: &mut Parser<'_>) -> Result<ObjectStatement, ParserError> {
    let name = parser.parse_object_name(false)?;
    if parser.parse_keywords(&[Keyword::SET, Keyword::SCHEMA]) {
        return Ok(ObjectStatement::SetTypeSchema { name, schema: parser.parse_identifier()? });
    }
    if accepts(parser, "OWNER") {
        parser.expect_keyword(Keyword::TO)?;
        parser.parse_identifier()?;
        return Ok(ObjectStatement::AlterAttributes { name, changes: Vec::new() });
    }
    let mut changes = vec![change(parser)?];
    while parser.consume_token(&sqlparser::tokenizer::Token::Comma) {
        changes.push(change(parser)?);
    }
    Ok(ObjectStatement::AlterAttributes { name, changes })
}

/// A change, and whether tables of the type change with it.
fn change(parser: &mut Parser<'_>) -> Result<(AttributeChange, bool), ParserError> {
    let verb = parser.expect_one_of_keywords(&[
        Keyword::ADD,
        Keyword::DROP,
        Keyword::ALTER,
        Keyword::RENAME,
    ])?;
    if !accepts(parser, "ATTRIBUTE") {
        let next = parser.peek_token();
        return parser.expected("ATTRIBUTE", next);
    }
    let if_exists = verb == Keyword::DROP && parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let name = parser.parse_identifier()?;
    let change = match verb {
        Keyword::ADD => AttributeChange::Add { name, ty: data_type(parser)? },
        Keyword::DROP => AttributeChange::Drop { name, if_exists },
        Keyword::ALTER => {
            if parser.parse_keyword(Keyword::SET) {
                parser.expect_keyword(Keyword::DATA)?;
            }
            parser.expect_keyword(Keyword::TYPE)?;
            AttributeChange::SetType { name, ty: data_type(parser)? }
        }
        _ => {
            parser.expect_keyword(Keyword::TO)?;
            AttributeChange::Rename { name, to: parser.parse_identifier()? }
        }
    };
    Ok((
        change,
        parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT])
            == Some(Keyword::CASCADE),
    ))
}

fn data_type(parser: &mut Parser<'_>) -> Result<DataType, ParserError> {
    let ty = parser.parse_data_type()?;
    if parser.parse_keyword(Keyword::COLLATE) {
        parser.parse_object_name(false)?;
    }
    Ok(ty)
}
