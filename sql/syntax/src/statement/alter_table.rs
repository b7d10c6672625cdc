//! ALTER TABLE, and ALTER VIEW, INDEX, SEQUENCE and MATERIALIZED VIEW, which say the same of other relations: a name, and actions, any number of them.
//!
//! `sqlparser` reads the constraints and columns that come; the rest is read here. Whether a relation has an action is known to who carries it out.

use sqlparser::ast::{
    AlterColumnOperation, AlterTableOperation, ConstraintCharacteristics, DataType, DropBehavior, Expr, ForValues, GeneratedAs, Ident,
    IndexOption, ObjectName, Statement, TableConstraint, Value,
};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::dialect::with_parser;
use crate::sequence_options::{self, SequenceOptions};
use crate::statement::object::{ObjectKind, ObjectStatement};
use crate::statement::role::{RoleName, role_name};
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

/// Which triggers ENABLE or DISABLE TRIGGER is about.
#[derive(Clone, PartialEq, Debug)]
pub enum TriggerChoice {
    /// Those of foreign keys and deferrable keys too.
    All,
    User,
    Named(Ident),
}

/// What ENABLE or DISABLE makes of a trigger.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TriggerState {
    Disabled,
    Enabled,
    Replica,
    Always,
}

/// One action of an ALTER TABLE.
#[derive(Clone, PartialEq, Debug)]
pub enum TableAction {
    /// What the parser has a tree for: columns and constraints that come, go or get other names, defaults, NOT NULL.
    Plain(Box<AlterTableOperation>),
    /// `ALTER COLUMN … TYPE …`
    SetType {
        column: Ident,
        ty: DataType,
        collation: Option<ObjectName>,
        using: Option<Expr>,
    },
    /// `ALTER COLUMN … ADD GENERATED … AS IDENTITY`
    AddIdentity {
        column: Ident,
        generated_as: GeneratedAs,
        options: SequenceOptions,
    },
    /// `ALTER COLUMN … SET GENERATED …`, `SET` with an option of its sequence, `RESTART`
    AlterIdentity {
        column: Ident,
        generated_as: Option<GeneratedAs>,
        options: SequenceOptions,
    },
    DropIdentity {
        column: Ident,
        if_exists: bool,
    },
    DropExpression {
        column: Ident,
        if_exists: bool,
    },
    /// `ALTER CONSTRAINT … [NOT] DEFERRABLE INITIALLY …`
    AlterConstraint {
        name: Ident,
        characteristics: Option<ConstraintCharacteristics>,
    },
    Inherit {
        parent: ObjectName,
        inherits: bool,
    },
    /// `OF type`, and `NOT OF`.
    Of(Option<DataType>),
    /// An index gets one without a bound.
    AttachPartition {
        partition: ObjectName,
        bound: Option<Box<ForValues>>,
    },
    DetachPartition {
        partition: ObjectName,
        finalize: bool,
    },
    Rename(Ident),
    SetSchema(Ident),
    OwnerTo(RoleName),
    Triggers {
        which: TriggerChoice,
        state: TriggerState,
    },
    /// `ENABLE | DISABLE RULE`
    Rule(Ident),
    /// `ENABLE | DISABLE | FORCE | NO FORCE ROW LEVEL SECURITY`
    RowSecurity {
        enables: Option<bool>,
        forces: Option<bool>,
    },
    /// `SET ( … )`; without a value, `RESET ( … )`.
    Options(Vec<(Ident, Option<Expr>)>),
    /// How and where PostgreSQL is to store a table or a column: a hint that is checked and has no effect.
    Storage {
        words: &'static str,
        column: Option<Ident>,
        hint: StorageHint,
    },
    /// What foreign tables alone have.
    ForeignOptions(&'static str),
}

/// What there is to check of a [`TableAction::Storage`].
#[derive(Clone, PartialEq, Debug)]
pub enum StorageHint {
    Bare,
    Tablespace(Ident),
    AccessMethod(Ident),
    ClusterOn(Ident),
    ReplicaIdentity(Ident),
    Statistics(i64),
    Storage(Ident),
    Compression(Ident),
    /// The names in `ALTER COLUMN … SET ( … )`.
    ColumnOptions(Vec<Ident>),
}

type Parsed<T> = Result<T, ParserError>;

/// Whether the first two words of a statement, in capitals, begin one of these.
pub(crate) fn begins(first: &str, second: &str) -> bool {
    first == "ALTER" && matches!(second, "TABLE" | "VIEW" | "INDEX" | "SEQUENCE" | "MATERIALIZED")
}

/// Parses one that [`begins`].
pub(crate) fn parse(parser: &mut Parser<'_>) -> Parsed<ObjectStatement> {
    parser.expect_keyword(Keyword::ALTER)?;
    let kind =
        match parser.expect_one_of_keywords(&[Keyword::TABLE, Keyword::VIEW, Keyword::INDEX, Keyword::SEQUENCE, Keyword::MATERIALIZED])? {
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
    if kind == ObjectKind::Sequence && !["OWNER", "RENAME", "SET"].iter().any(|word| is_ahead(parser, &[word])) {
        return Ok(ObjectStatement::AlterSequence { if_exists, name, options: sequence_options::options(parser)? });
    }
    let actions = match alone(parser, kind)? {
        Some(action) => vec![action],
        None => parser.parse_comma_separated(action)?,
    };
    Ok(ObjectStatement::AlterTable(Box::new(AlterTable { kind, name, if_exists, only, actions })))
}

/// Whether these words, unquoted, come next.
fn is_ahead(parser: &Parser<'_>, words: &[&str]) -> bool {
    let is = |(at, word): (usize, &&str)| match &parser.peek_nth_token_ref(at).token {
        Token::Word(found) => found.quote_style.is_none() && found.value.eq_ignore_ascii_case(word),
        _ => false,
    };
    words.iter().enumerate().all(is)
}

/// Takes these words, all of them or none.
fn takes(parser: &mut Parser<'_>, words: &[&str]) -> bool {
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
        return Ok(Some(plain(AlterTableOperation::RenameConstraint { old_name, new_name: parser.parse_identifier()? })));
    }
    if takes(parser, &["RENAME"]) {
        let _ = parser.parse_keyword(Keyword::COLUMN);
        let old_column_name = parser.parse_identifier()?;
        parser.expect_keyword(Keyword::TO)?;
        return Ok(Some(plain(AlterTableOperation::RenameColumn { old_column_name, new_column_name: parser.parse_identifier()? })));
    }
    if takes(parser, &["SET", "SCHEMA"]) {
        return Ok(Some(TableAction::SetSchema(parser.parse_identifier()?)));
    }
    if takes(parser, &["ATTACH", "PARTITION"]) {
        let partition = parser.parse_object_name(false)?;
        let bound = if kind == ObjectKind::Index { None } else { Some(Box::new(partition_bound(parser)?)) };
        return Ok(Some(TableAction::AttachPartition { partition, bound }));
    }
    if takes(parser, &["DETACH", "PARTITION"]) {
        let partition = parser.parse_object_name(false)?;
        // The table is locked for a moment in any case.
        let finalize = !accepts(parser, "CONCURRENTLY") && accepts(parser, "FINALIZE");
        return Ok(Some(TableAction::DetachPartition { partition, finalize }));
    }
    Ok(None)
}

fn plain(operation: AlterTableOperation) -> TableAction {
    TableAction::Plain(Box::new(operation))
}

/// FOR VALUES …, which the parser reads in CREATE TABLE alone: the rest is read as the end of one.
fn partition_bound(parser: &mut Parser<'_>) -> Parsed<ForValues> {
    let head = ["CREATE", "TABLE", "a", "PARTITION", "OF", "b"];
    let mut tokens: Vec<_> = head.into_iter().map(|word| TokenWithSpan::wrap(Token::make_keyword(word))).collect();
    while parser.peek_token_ref().token != Token::EOF {
        tokens.push(parser.next_token());
    }
    with_parser(tokens, |whole| {
        let Statement::CreateTable(create) = whole.parse_statement()? else { return whole.expected("a bound", whole.peek_token()) };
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
        let (name, characteristics) = (parser.parse_identifier()?, parser.parse_constraint_characteristics()?);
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

/// `WITH (…)` after the columns of a key. The tree has no field for it, so each parameter is stored as the index option `Comment("name=value")`.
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
            Some(Expr::Value(value)) => value.clone().into_string().unwrap_or_else(|| value.to_string()),
            Some(Expr::Identifier(word)) => crate::ident::ident_name(&word),
            Some(other) => other.to_string(),
            None => "true".to_owned(),
        };
        parameters.push(IndexOption::Comment(format!("{}={value}", crate::ident::ident_name(&name))));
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
        false => AlterTableOperation::DropColumn { has_column_keyword, column_names: vec![name], if_exists, drop_behavior },
    }))
}

/// What stands behind ALTER [COLUMN].
fn column_action(parser: &mut Parser<'_>) -> Parsed<TableAction> {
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
    let of_column = |column, op| Ok(plain(AlterTableOperation::AlterColumn { column_name: column, op }));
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
        let collation = if parser.parse_keyword(Keyword::COLLATE) { Some(parser.parse_object_name(false)?) } else { None };
        let using = if parser.parse_keyword(Keyword::USING) { Some(parser.parse_expr()?) } else { None };
        return Ok(TableAction::SetType { column, ty, collation, using });
    }
    if takes(parser, &["ADD"]) {
        let next = parser.peek_token();
        let Some(generated_as) = sequence_options::identity(parser) else { return parser.expected("GENERATED", next) };
        return Ok(TableAction::AddIdentity { column, generated_as, options: sequence_options::options_in_parentheses(parser)? });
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

/// How PostgreSQL is to store a column.
fn column_storage(parser: &mut Parser<'_>) -> Parsed<Option<(&'static str, StorageHint)>> {
    if takes(parser, &["SET", "STATISTICS"]) {
        let sign = if parser.consume_token(&Token::Minus) { -1 } else { 1 };
        let target = i64::try_from(parser.parse_literal_uint()?).unwrap_or(i64::MAX);
        return Ok(Some(("ALTER COLUMN ... SET STATISTICS", StorageHint::Statistics(sign * target))));
    }
    if takes(parser, &["SET", "STORAGE"]) {
        return Ok(Some(("ALTER COLUMN ... SET STORAGE", StorageHint::Storage(parser.parse_identifier()?))));
    }
    if takes(parser, &["SET", "COMPRESSION"]) {
        return Ok(Some(("ALTER COLUMN ... SET COMPRESSION", StorageHint::Compression(parser.parse_identifier()?))));
    }
    let resets = is_ahead(parser, &["RESET"]);
    if (resets || is_ahead(parser, &["SET"])) && parser.peek_nth_token_ref(1).token == Token::LParen {
        parser.next_token();
        let names = options(parser)?.into_iter().map(|(name, _)| name).collect();
        return Ok(Some(match resets {
            true => ("ALTER COLUMN ... RESET", StorageHint::Bare),
            false => ("ALTER COLUMN ... SET", StorageHint::ColumnOptions(names)),
        }));
    }
    Ok(None)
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
            if generated_as.replace(if always { GeneratedAs::Always } else { GeneratedAs::ByDefault }).is_some() {
                return Err(ParserError::ParserError("conflicting or redundant options".to_owned()));
            }
        } else if is_first || is_ahead(parser, &["SET"]) || is_ahead(parser, &["RESTART"]) {
            let is_set = parser.parse_keyword(Keyword::SET);
            let next = parser.peek_token();
            if !(is_set || is_ahead(parser, &["RESTART"])) || !sequence_options::option(parser, &mut options)? {
                return parser.expected("an action", next);
            }
        } else {
            return Ok((generated_as, options));
        }
        is_first = false;
    }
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

/// What is said of the storage of a whole table.
fn storage(parser: &mut Parser<'_>) -> Parsed<Option<TableAction>> {
    const BARE: [(&str, &[&str]); 4] = [
        ("SET WITHOUT CLUSTER", &["SET", "WITHOUT", "CLUSTER"]),
        ("SET WITHOUT OIDS", &["SET", "WITHOUT", "OIDS"]),
        ("SET LOGGED", &["SET", "LOGGED"]),
        ("SET UNLOGGED", &["SET", "UNLOGGED"]),
    ];
    type WithName = (&'static str, &'static [&'static str], fn(Ident) -> StorageHint);
    const WITH_NAME: [WithName; 4] = [
        ("CLUSTER ON", &["CLUSTER", "ON"], StorageHint::ClusterOn),
        ("SET TABLESPACE", &["SET", "TABLESPACE"], StorageHint::Tablespace),
        ("SET ACCESS METHOD", &["SET", "ACCESS", "METHOD"], StorageHint::AccessMethod),
        ("REPLICA IDENTITY", &["REPLICA", "IDENTITY", "USING", "INDEX"], StorageHint::ReplicaIdentity),
    ];
    let action = |words, hint| Ok(Some(TableAction::Storage { words, column: None, hint }));
    for (name, words) in BARE {
        if takes(parser, words) {
            return action(name, StorageHint::Bare);
        }
    }
    for (name, words, hint) in WITH_NAME {
        if takes(parser, words) {
            return action(name, hint(parser.parse_identifier()?));
        }
    }
    if takes(parser, &["REPLICA", "IDENTITY"]) {
        parser.expect_one_of_keywords(&[Keyword::NOTHING, Keyword::FULL, Keyword::DEFAULT])?;
        return action("REPLICA IDENTITY", StorageHint::Bare);
    }
    let is_set = is_ahead(parser, &["SET"]) || is_ahead(parser, &["RESET"]);
    if !is_set || parser.peek_nth_token_ref(1).token != Token::LParen {
        return Ok(None);
    }
    let resets = takes(parser, &["RESET"]) || !takes(parser, &["SET"]);
    let given = options(parser)?.into_iter().map(|(name, value)| {
        let value = value.unwrap_or_else(|| Expr::value(Value::Boolean(true)));
        (name, (!resets).then_some(value))
    });
    Ok(Some(TableAction::Options(given.collect())))
}

/// `( name [= value], … )`
fn options(parser: &mut Parser<'_>) -> Parsed<Vec<(Ident, Option<Expr>)>> {
    parser.expect_token(&Token::LParen)?;
    let options = parser.parse_comma_separated(|parser| {
        let mut name = parser.parse_identifier()?;
        // The storage of what is too long for a row has a namespace.
        if parser.consume_token(&Token::Period) {
            name = Ident::new(format!("{name}.{}", parser.parse_identifier()?));
        }
        let value = if parser.consume_token(&Token::Eq) { Some(parser.parse_expr()?) } else { None };
        Ok((name, value))
    })?;
    parser.expect_token(&Token::RParen)?;
    Ok(options)
}

/// `( [ADD | SET | DROP] name ['value'], … )`
fn foreign_options(parser: &mut Parser<'_>) -> Parsed<()> {
    parser.expect_token(&Token::LParen)?;
    parser.parse_comma_separated(|parser| {
        let _ = parser.parse_one_of_keywords(&[Keyword::ADD, Keyword::SET, Keyword::DROP]);
        parser.parse_identifier()?;
        if let Token::SingleQuotedString(_) = parser.peek_token_ref().token {
            parser.next_token();
        }
        Ok(())
    })?;
    parser.expect_token(&Token::RParen).map(|_| ())
}

impl TableAction {
    /// What PostgreSQL calls it.
    pub fn words(&self) -> &'static str {
        match self {
            Self::Plain(operation) => match operation.as_ref() {
                AlterTableOperation::AddColumn { .. } => "ADD COLUMN",
                AlterTableOperation::DropColumn { .. } => "DROP COLUMN",
                AlterTableOperation::AddConstraint { .. } => "ADD CONSTRAINT",
                AlterTableOperation::DropConstraint { .. } => "DROP CONSTRAINT",
                AlterTableOperation::ValidateConstraint { .. } => "VALIDATE CONSTRAINT",
                AlterTableOperation::AlterColumn { op, .. } => match op {
                    AlterColumnOperation::SetNotNull => "ALTER COLUMN ... SET NOT NULL",
                    AlterColumnOperation::DropNotNull => "ALTER COLUMN ... DROP NOT NULL",
                    _ => "ALTER COLUMN ... SET DEFAULT",
                },
                _ => "RENAME",
            },
            Self::SetType { .. } => "ALTER COLUMN ... SET DATA TYPE",
            Self::AddIdentity { .. } => "ALTER COLUMN ... ADD IDENTITY",
            Self::AlterIdentity { .. } => "ALTER COLUMN ... SET",
            Self::DropIdentity { .. } => "ALTER COLUMN ... DROP IDENTITY",
            Self::DropExpression { .. } => "ALTER COLUMN ... DROP EXPRESSION",
            Self::AlterConstraint { .. } => "ALTER CONSTRAINT",
            Self::Inherit { inherits: true, .. } => "INHERIT",
            Self::Inherit { .. } => "NO INHERIT",
            Self::Of(Some(_)) => "OF",
            Self::Of(None) => "NOT OF",
            Self::AttachPartition { .. } => "ATTACH PARTITION",
            Self::DetachPartition { .. } => "DETACH PARTITION",
            Self::Rename(_) => "RENAME",
            Self::SetSchema(_) => "SET SCHEMA",
            Self::OwnerTo(_) => "OWNER TO",
            Self::Triggers { which, state } => match (which, state) {
                (TriggerChoice::All, TriggerState::Disabled) => "DISABLE TRIGGER ALL",
                (TriggerChoice::All, _) => "ENABLE TRIGGER ALL",
                (TriggerChoice::User, TriggerState::Disabled) => "DISABLE TRIGGER USER",
                (TriggerChoice::User, _) => "ENABLE TRIGGER USER",
                (_, TriggerState::Disabled) => "DISABLE TRIGGER",
                (_, TriggerState::Enabled) => "ENABLE TRIGGER",
                (_, TriggerState::Replica) => "ENABLE REPLICA TRIGGER",
                (_, TriggerState::Always) => "ENABLE ALWAYS TRIGGER",
            },
            Self::Rule(_) => "ENABLE RULE",
            Self::RowSecurity { enables: Some(true), .. } => "ENABLE ROW SECURITY",
            Self::RowSecurity { enables: Some(false), .. } => "DISABLE ROW SECURITY",
            Self::RowSecurity { forces: Some(true), .. } => "FORCE ROW SECURITY",
            Self::RowSecurity { .. } => "NO FORCE ROW SECURITY",
            Self::Options(options) if options.iter().any(|(_, value)| value.is_none()) => "RESET",
            Self::Options(_) => "SET",
            Self::Storage { words, .. } | Self::ForeignOptions(words) => words,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::{Syntax, parse_statements};

    fn words(text: &str) -> Vec<&'static str> {
        let Syntax::Object(object) = &parse_statements(text).unwrap()[0].syntax else { panic!("an object's statement") };
        let ObjectStatement::AlterTable(alter) = object.as_ref() else { panic!("ALTER TABLE") };
        alter.actions.iter().map(TableAction::words).collect()
    }

    #[test]
    fn actions_stand_beside_each_other() {
        assert_eq!(
            words(
                "alter table t add column a int, alter column b drop identity, inherit p, set (fillfactor = 70), alter c set storage plain"
            ),
            ["ADD COLUMN", "ALTER COLUMN ... DROP IDENTITY", "INHERIT", "SET", "ALTER COLUMN ... SET STORAGE"]
        );
        assert_eq!(words("alter table t add of int, drop inherit"), ["ADD COLUMN", "DROP COLUMN"]);
        assert_eq!(words("alter table t alter a restart set increment 2, alter b set generated always"), ["ALTER COLUMN ... SET"; 2]);
    }

    #[test]
    fn some_stand_alone() {
        for text in
            ["alter table t rename a to b, add c int", "alter table t add c int, rename a to b", "alter table t set schema a, add b int"]
        {
            assert!(parse_statements(text).is_err(), "{text}");
        }
    }
}
