//! ALTER TABLE, and ALTER VIEW, INDEX, SEQUENCE and MATERIALIZED VIEW, which say the same of other
//! relations: a name, and actions, any number of them.
//!
//! `sqlparser` reads the constraints and columns that come; the rest is read here. Whether a
//! relation has an action is known to who carries it out. The actions' tree is in `table_action`;
//! `alter_column` and `storage_hints` parse some of them.

use sqlparser::ast::{
    AlterTableOperation, DropBehavior, Expr, ForValues, IndexOption, ObjectName, Statement,
    TableConstraint,
};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::dialect::with_parser;
use crate::sequence_options;
use crate::statement::alter_column::column_action;
use crate::statement::object::{ObjectKind, ObjectStatement};
use crate::statement::partition_clause::{Method, PartitionClause, SplitValue, values_of};
use crate::statement::role::role_name;
use crate::statement::storage_hints::{foreign_options, options, storage};
pub use crate::statement::table_action::{StorageHint, TableAction, TriggerChoice, TriggerState};
use crate::tokens::{accepts, plain_name, relation_name};

/// An ALTER of a relation.
#[derive(Clone, PartialEq, Debug)]
pub struct AlterTable {
    /// What the statement calls the relation: ALTER TABLE may name any.
    pub kind: ObjectKind,
    pub name: ObjectName,
    pub if_exists: bool,
    /// Whether those that inherit from it are left alone.
    pub only: bool,
    pub actions: Vec<TableAction>,
}

pub(super) type Parsed<T> = Result<T, ParserError>;

/// Whether the first two words of a statement, in capitals, begin one of these.
pub(crate) fn begins(first: &str, second: &str) -> bool {
    first == "ALTER" && matches!(second, "TABLE" | "VIEW" | "INDEX" | "SEQUENCE" | "MATERIALIZED")
}

/// Parses one that [`begins`].
pub(crate) fn parse(parser: &mut Parser<'_>) -> Parsed<ObjectStatement> {
    parser.expect_keyword(Keyword::ALTER)?;
    let kind = match parser.expect_one_of_keywords(&[
        Keyword::TABLE,
        Keyword::VIEW,
        Keyword::INDEX,
        Keyword::SEQUENCE,
        Keyword::MATERIALIZED,
    ])? {
        Keyword::TABLE => ObjectKind::Table,
        Keyword::VIEW => ObjectKind::View,
        Keyword::INDEX => ObjectKind::Index,
        Keyword::SEQUENCE => ObjectKind::Sequence,
        _ => {
            parser.expect_keyword(Keyword::VIEW)?;
            ObjectKind::MaterializedView
        }
    };
    let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let only = kind == ObjectKind::Table && parser.parse_keyword(Keyword::ONLY);
    let name = relation_name(parser)?;
    if kind == ObjectKind::Sequence
        && !["OWNER", "RENAME", "SET"].iter().any(|word| is_ahead(parser, &[word]))
    {
        return Ok(ObjectStatement::AlterSequence {
            if_exists,
            name,
            options: sequence_options::options(parser)?,
        });
    }
    let actions = match alone(parser, kind)? {
        Some(action) => vec![action],
        None => parser.parse_comma_separated(action)?,
    };
    Ok(ObjectStatement::AlterTable(Box::new(AlterTable { kind, name, if_exists, only, actions })))
}

/// Whether these words, unquoted, come next.
pub(super) fn is_ahead(parser: &Parser<'_>, words: &[&str]) -> bool {
    let is = |(at, word): (usize, &&str)| match &parser.peek_nth_token_ref(at).token {
        Token::Word(found) => found.quote_style.is_none() && found.value.eq_ignore_ascii_case(word),
        _ => false,
    };
    words.iter().enumerate().all(is)
}

/// Takes these words, all of them or none.
pub(super) fn takes(parser: &mut Parser<'_>, words: &[&str]) -> bool {
    let found = is_ahead(parser, words);
    for _ in words.iter().filter(|_| found) {
        parser.next_token();
    }
    found
}

/// Actions that stand beside no others.
fn alone(parser: &mut Parser<'_>, kind: ObjectKind) -> Parsed<Option<TableAction>> {
    if takes(parser, &["RENAME", "TO"]) {
        return Ok(Some(TableAction::Rename(parser.parse_identifier()?)));
    }
    if takes(parser, &["RENAME", "CONSTRAINT"]) {
        let old_name = parser.parse_identifier()?;
        parser.expect_keyword(Keyword::TO)?;
        return Ok(Some(plain(AlterTableOperation::RenameConstraint {
            old_name,
            new_name: parser.parse_identifier()?,
        })));
    }
    if takes(parser, &["RENAME"]) {
        let _ = parser.parse_keyword(Keyword::COLUMN);
        let old_column_name = parser.parse_identifier()?;
        parser.expect_keyword(Keyword::TO)?;
        return Ok(Some(plain(AlterTableOperation::RenameColumn {
            old_column_name,
            new_column_name: parser.parse_identifier()?,
        })));
    }
    if takes(parser, &["SET", "SCHEMA"]) {
        return Ok(Some(TableAction::SetSchema(parser.parse_identifier()?)));
    }
    if takes(parser, &["ATTACH", "PARTITION"]) {
        let partition = parser.parse_object_name(false)?;
        let bound =
            if kind == ObjectKind::Index { None } else { Some(Box::new(partition_bound(parser)?)) };
        return Ok(Some(TableAction::AttachPartition { partition, bound }));
    }
    if takes(parser, &["DETACH", "PARTITION"]) {
        let partition = parser.parse_object_name(false)?;
        // The table is locked for a moment in any case.
        let finalize = !accepts(parser, "CONCURRENTLY") && accepts(parser, "FINALIZE");
        return Ok(Some(TableAction::DetachPartition { partition, finalize }));
    }
    let splits = takes(parser, &["SPLIT", "AT"]);
    if splits || takes(parser, &["MERGE", "AT"]) {
        return Ok(Some(TableAction::SplitOrMerge { splits, bounds: bounds(parser)? }));
    }
    if takes(parser, &["PARTITION", "BY"]) {
        return partition_by(parser).map(Some);
    }
    Ok(None)
}

/// `VALUES ((…), …)`
fn bounds(parser: &mut Parser<'_>) -> Parsed<Vec<Vec<SplitValue>>> {
    parser.expect_keyword(Keyword::VALUES)?;
    parser.expect_token(&Token::LParen)?;
    let lists = parser.parse_comma_separated(Parser::parse_expr)?;
    parser.expect_token(&Token::RParen)?;
    Ok(lists
        .into_iter()
        .map(|list| {
            values_of(list).into_iter().map(|value| SplitValue { value, position: None }).collect()
        })
        .collect())
}

/// What follows PARTITION BY.
fn partition_by(parser: &mut Parser<'_>) -> Parsed<TableAction> {
    let method = match parser.expect_one_of_keywords(&[Keyword::HASH, Keyword::RANGE])? {
        Keyword::HASH => Method::Hash,
        _ => Method::Range,
    };
    parser.expect_token(&Token::LParen)?;
    let columns =
        parser.parse_comma_separated(plain_name)?.iter().map(crate::ident::ident_name).collect();
    parser.expect_token(&Token::RParen)?;
    let splits = if method == Method::Range && takes(parser, &["SPLIT", "AT"]) {
        bounds(parser)?
    } else {
        Vec::new()
    };
    let options = if parser.parse_keyword(Keyword::WITH) { options(parser)? } else { Vec::new() };
    Ok(TableAction::PartitionBy {
        clause: PartitionClause { method, columns, splits, expressions: Vec::new() },
        options,
    })
}

pub(super) fn plain(operation: AlterTableOperation) -> TableAction {
    TableAction::Plain(Box::new(operation))
}

/// FOR VALUES …, which the parser reads in CREATE TABLE alone: the rest is read as the end of one.
fn partition_bound(parser: &mut Parser<'_>) -> Parsed<ForValues> {
    let head = ["CREATE", "TABLE", "a", "PARTITION", "OF", "b"];
    let mut tokens: Vec<_> =
        head.into_iter().map(|word| TokenWithSpan::wrap(Token::make_keyword(word))).collect();
    while parser.peek_token_ref().token != Token::EOF {
        tokens.push(parser.next_token());
    }
    with_parser(tokens, |whole| {
        let Statement::CreateTable(create) = whole.parse_statement()? else {
            return whole.expected("a bound", whole.peek_token());
        };
        match create.for_values {
            Some(bound) if whole.peek_token_ref().token == Token::EOF => Ok(bound),
            _ => whole.expected("the end of the statement", whole.peek_token()),
        }
    })
}

/// An action that may stand beside others.
fn action(parser: &mut Parser<'_>) -> Parsed<TableAction> {
    if is_ahead(parser, &["ADD"]) || is_ahead(parser, &["VALIDATE"]) {
        let mut operation = parser.parse_alter_table_operation()?;
        key_parameters(parser, &mut operation)?;
        return Ok(plain(operation));
    }
    if takes(parser, &["DROP"]) {
        return drop_part(parser);
    }
    if takes(parser, &["ALTER", "CONSTRAINT"]) {
        let (name, characteristics) =
            (parser.parse_identifier()?, parser.parse_constraint_characteristics()?);
        return Ok(TableAction::AlterConstraint { name, characteristics });
    }
    if takes(parser, &["ALTER"]) {
        return column_action(parser);
    }
    if takes(parser, &["OWNER", "TO"]) {
        return role_name(parser).map(TableAction::OwnerTo);
    }
    let inherits = !takes(parser, &["NO", "INHERIT"]);
    if !inherits || takes(parser, &["INHERIT"]) {
        return Ok(TableAction::Inherit { parent: parser.parse_object_name(false)?, inherits });
    }
    if takes(parser, &["NOT", "OF"]) {
        return Ok(TableAction::Of(None));
    }
    if takes(parser, &["OF"]) {
        return parser.parse_data_type().map(|of| TableAction::Of(Some(of)));
    }
    if takes(parser, &["OPTIONS"]) {
        foreign_options(parser)?;
        return Ok(TableAction::ForeignOptions("OPTIONS"));
    }
    if let Some(switch) = switch(parser)? {
        return Ok(switch);
    }
    match storage(parser)? {
        Some(action) => Ok(action),
        None => {
            takes(parser, &["SET"]);
            let next = parser.peek_token();
            parser.expected("an action", next)
        }
    }
}

/// `WITH (…)` after the columns of a key. The tree has no field for it, so each parameter is stored
/// as the index option `Comment("name=value")`.
fn key_parameters(parser: &mut Parser<'_>, operation: &mut AlterTableOperation) -> Parsed<()> {
    let AlterTableOperation::AddConstraint { constraint, .. } = operation else { return Ok(()) };
    let (parameters, characteristics) = match constraint {
        TableConstraint::PrimaryKey(key) => (&mut key.index_options, &mut key.characteristics),
        TableConstraint::Unique(key) => (&mut key.index_options, &mut key.characteristics),
        _ => return Ok(()),
    };
    if characteristics.is_some() || !parser.parse_keyword(Keyword::WITH) {
        return Ok(());
    }
    for (name, value) in options(parser)? {
        let value = match value {
            Some(Expr::Value(value)) => {
                value.clone().into_string().unwrap_or_else(|| value.to_string())
            }
            Some(Expr::Identifier(word)) => crate::ident::ident_name(&word),
            Some(other) => other.to_string(),
            None => "true".to_owned(),
        };
        parameters
            .push(IndexOption::Comment(format!("{}={value}", crate::ident::ident_name(&name))));
    }
    *characteristics = parser.parse_constraint_characteristics()?;
    Ok(())
}

/// A column or a constraint that goes.
fn drop_part(parser: &mut Parser<'_>) -> Parsed<TableAction> {
    let is_constraint = parser.parse_keyword(Keyword::CONSTRAINT);
    let has_column_keyword = !is_constraint && parser.parse_keyword(Keyword::COLUMN);
    let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let name = plain_name(parser)?;
    let drop_behavior = match parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT]) {
        Some(Keyword::CASCADE) => Some(DropBehavior::Cascade),
        Some(_) => Some(DropBehavior::Restrict),
        None => None,
    };
    Ok(plain(match is_constraint {
        true => AlterTableOperation::DropConstraint { if_exists, name, drop_behavior },
        false => AlterTableOperation::DropColumn {
            has_column_keyword,
            column_names: vec![name],
            if_exists,
            drop_behavior,
        },
    }))
}

/// What is turned on or off: triggers, rules, row security.
fn switch(parser: &mut Parser<'_>) -> Parsed<Option<TableAction>> {
    let row_security = |enables, forces| Ok(Some(TableAction::RowSecurity { enables, forces }));
    if takes(parser, &["FORCE", "ROW", "LEVEL", "SECURITY"]) {
        return row_security(None, Some(true));
    }
    if takes(parser, &["NO", "FORCE", "ROW", "LEVEL", "SECURITY"]) {
        return row_security(None, Some(false));
    }
    let enables = takes(parser, &["ENABLE"]);
    if !enables && !takes(parser, &["DISABLE"]) {
        return Ok(None);
    }
    if takes(parser, &["ROW", "LEVEL", "SECURITY"]) {
        return row_security(Some(enables), None);
    }
    let next = parser.peek_token();
    let state = match enables {
        false => TriggerState::Disabled,
        true if accepts(parser, "ALWAYS") => TriggerState::Always,
        true if accepts(parser, "REPLICA") => TriggerState::Replica,
        true => TriggerState::Enabled,
    };
    if accepts(parser, "RULE") {
        return parser.parse_identifier().map(|name| Some(TableAction::Rule(name)));
    }
    if !accepts(parser, "TRIGGER") {
        return parser.expected("TRIGGER", next);
    }
    let takes_groups = matches!(state, TriggerState::Enabled | TriggerState::Disabled);
    let which = match takes_groups {
        true if parser.parse_keyword(Keyword::ALL) => TriggerChoice::All,
        true if parser.parse_keyword(Keyword::USER) => TriggerChoice::User,
        _ => TriggerChoice::Named(plain_name(parser)?),
    };
    Ok(Some(TableAction::Triggers { which, state }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::{Syntax, parse_statements};

    fn words(text: &str) -> Vec<&'static str> {
        let Syntax::Object(object) = &parse_statements(text).unwrap()[0].syntax else {
            panic!("an object's statement")
        };
        let ObjectStatement::AlterTable(alter) = object.as_ref() else { panic!("ALTER TABLE") };
        alter.actions.iter().map(TableAction::words).collect()
    }

    #[test]
    fn several_actions_are_combined() {
        assert_eq!(
            words(
                "alter table t add column a int, alter column b drop identity, inherit p, set \
                 (fillfactor = 70), alter c set storage plain"
            ),
            [
                "ADD COLUMN",
                "ALTER COLUMN ... DROP IDENTITY",
                "INHERIT",
                "SET",
                "ALTER COLUMN ... SET STORAGE"
            ]
        );
        assert_eq!(words("alter table t add of int, drop inherit"), ["ADD COLUMN", "DROP COLUMN"]);
        assert_eq!(
            words("alter table t alter a restart set increment 2, alter b set generated always"),
            ["ALTER COLUMN ... SET"; 2]
        );
    }

    #[test]
    fn some_actions_cannot_be_combined() {
        for text in [
            "alter table t rename a to b, add c int",
            "alter table t add c int, rename a to b",
            "alter table t set schema a, add b int",
        ] {
            assert!(parse_statements(text).is_err(), "{text}");
        }
    }
}
