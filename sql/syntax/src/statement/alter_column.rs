//! Parses ALTER COLUMN.

use sqlparser::ast::{AlterColumnOperation, AlterTableOperation, GeneratedAs, Ident};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use crate::sequence_options::{self, SequenceOptions};
use crate::statement::alter_table::{Parsed, TableAction, is_ahead, plain, takes};
use crate::statement::storage_hints::{column_storage, foreign_options};
use crate::tokens::plain_name;

/// What follows ALTER [COLUMN].
pub(super) fn column_action(parser: &mut Parser<'_>) -> Parsed<TableAction> {
    let _ = parser.parse_keyword(Keyword::COLUMN);
    // Those of an index have numbers.
    let column = match &parser.peek_token_ref().token {
        Token::Number(number, _) => {
            let number = Ident::new(number);
            parser.next_token();
            number
        }
        _ => plain_name(parser)?,
    };
    let of_column =
        |column, op| Ok(plain(AlterTableOperation::AlterColumn { column_name: column, op }));
    if takes(parser, &["SET", "NOT", "NULL"]) {
        return of_column(column, AlterColumnOperation::SetNotNull);
    }
    if takes(parser, &["DROP", "NOT", "NULL"]) {
        return of_column(column, AlterColumnOperation::DropNotNull);
    }
    if takes(parser, &["DROP", "DEFAULT"]) {
        return of_column(column, AlterColumnOperation::DropDefault);
    }
    if takes(parser, &["SET", "DEFAULT"]) {
        return of_column(column, AlterColumnOperation::SetDefault { value: parser.parse_expr()? });
    }
    if takes(parser, &["TYPE"]) || takes(parser, &["SET", "DATA", "TYPE"]) {
        let ty = parser.parse_data_type()?;
        let collation = if parser.parse_keyword(Keyword::COLLATE) {
            Some(parser.parse_object_name(false)?)
        } else {
            None
        };
        let using =
            if parser.parse_keyword(Keyword::USING) { Some(parser.parse_expr()?) } else { None };
        return Ok(TableAction::SetType { column, ty, collation, using });
    }
    if takes(parser, &["ADD"]) {
        let next = parser.peek_token();
        let Some(generated_as) = sequence_options::identity(parser) else {
            return parser.expected("GENERATED", next);
        };
        return Ok(TableAction::AddIdentity {
            column,
            generated_as,
            options: sequence_options::options_in_parentheses(parser)?,
        });
    }
    let is_identity = takes(parser, &["DROP", "IDENTITY"]);
    if is_identity || takes(parser, &["DROP", "EXPRESSION"]) {
        let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
        return Ok(match is_identity {
            true => TableAction::DropIdentity { column, if_exists },
            false => TableAction::DropExpression { column, if_exists },
        });
    }
    if takes(parser, &["OPTIONS"]) {
        foreign_options(parser)?;
        return Ok(TableAction::ForeignOptions("ALTER COLUMN ... OPTIONS"));
    }
    if let Some((words, hint)) = column_storage(parser)? {
        return Ok(TableAction::Storage { words, column: Some(column), hint });
    }
    let (generated_as, options) = identity_changes(parser)?;
    Ok(TableAction::AlterIdentity { column, generated_as, options })
}

/// `SET GENERATED …`, `SET option` and `RESTART`, one at least, in any order.
fn identity_changes(parser: &mut Parser<'_>) -> Parsed<(Option<GeneratedAs>, SequenceOptions)> {
    let (mut generated_as, mut options) = (None, SequenceOptions::default());
    let mut is_first = true;
    loop {
        if takes(parser, &["SET", "GENERATED"]) {
            let always = parser.parse_keyword(Keyword::ALWAYS);
            if !always {
                parser.expect_keywords(&[Keyword::BY, Keyword::DEFAULT])?;
            }
            if generated_as
                .replace(if always { GeneratedAs::Always } else { GeneratedAs::ByDefault })
                .is_some()
            {
                return Err(ParserError::ParserError(
                    "conflicting or redundant options".to_owned(),
                ));
            }
        } else if is_first || is_ahead(parser, &["SET"]) || is_ahead(parser, &["RESTART"]) {
            let is_set = parser.parse_keyword(Keyword::SET);
            let next = parser.peek_token();
            if !(is_set || is_ahead(parser, &["RESTART"]))
                || !sequence_options::option(parser, &mut options)?
            {
                return parser.expected("an action", next);
            }
        } else {
            return Ok((generated_as, options));
        }
        is_first = false;
    }
}
