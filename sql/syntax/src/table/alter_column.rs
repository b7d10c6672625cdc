//! Parses ALTER COLUMN.

use crate::ast::Ident;
use crate::clause::sequence::{self, SequenceOptions};
use crate::parser::{Parsed, Parser, once};
use crate::table::action::TableAction;
use crate::table::constraint::{generated_when, identity};
use crate::table::storage_hints::{column_storage, foreign_options};

/// What follows ALTER.
pub(super) fn column_action(parser: &mut Parser<'_>) -> Parsed<TableAction> {
    parser.take("column");
    // Those of an index have numbers.
    let column = match parser.is_number() {
        true => Ident { span: parser.span(), name: parser.unsigned()?.to_string() },
        false => parser.name()?,
    };

    Ok(if let Some(is_not_null) = parser.choice(&[("set not", true), ("drop not", false)]) {
        parser.expect("null").map(|()| TableAction::SetNotNull { column, is_not_null })?
    } else if parser.take("set expression") {
        parser.expect("as")?;
        TableAction::SetExpression { column, value: parser.enclosed(Parser::expression)? }
    } else if parser.take("set default") {
        TableAction::SetDefault { column, value: Some(parser.expression()?) }
    } else if parser.take("type") || parser.take("set data type") {
        let (ty, collation) =
            (parser.type_name()?, parser.after("collate", Parser::qualified_name)?);
        TableAction::SetType {
            column,
            ty,
            collation,
            using: parser.after("using", Parser::expression)?,
        }
    } else if parser.clause("add generated")? {
        let is_always = generated_when(parser)?;
        parser.expect("as")?;
        TableAction::AddIdentity { column, is_always, options: identity(parser)? }
    } else if parser.take("drop default") {
        TableAction::SetDefault { column, value: None }
    } else if parser.take("drop") {
        let is_identity = parser.one_of(&[("identity", true), ("expression", false)])?;
        let if_exists = parser.clause("if exists")?;
        match is_identity {
            true => TableAction::DropIdentity { column, if_exists },
            false => TableAction::DropExpression { column, if_exists },
        }
    } else if parser.take("options") {
        foreign_options(parser).map(|()| TableAction::ForeignOptions("ALTER COLUMN ... OPTIONS"))?
    } else if let Some((words, hint)) = column_storage(parser)? {
        TableAction::Storage { words, column: Some(column), hint }
    } else {
        identity_changes(parser, column)?
    })
}

/// `SET GENERATED …`, `SET option` and `RESTART`, one at least, in any order.
fn identity_changes(parser: &mut Parser<'_>, column: Ident) -> Parsed<TableAction> {
    let (mut is_always, mut options) = (None, SequenceOptions::default());
    loop {
        let at = parser.span();
        if parser.take("set generated") {
            once(&mut is_always, generated_when(parser)?, at)?;
        } else if !((parser.take("set") || parser.is("restart"))
            && sequence::option(parser, &mut options)?)
        {
            return Err(parser.unexpected());
        }
        if !parser.is("set") && !parser.is("restart") {
            return Ok(TableAction::AlterIdentity { column, is_always, options });
        }
    }
}
