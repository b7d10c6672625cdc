//! VACUUM, ANALYZE, CLUSTER, REINDEX, CHECKPOINT, LOAD and ALTER SYSTEM. Options are checked here;
//! the tree keeps those that have an effect.

use common::sqlstate::SqlState;
use sqlparser::ast::{Ident, ObjectName, Statement};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::errors::refusal;
use crate::ident::ident_name;
use crate::statement::routine::required_string;
use crate::tokens::{accepts, plain_name, relation_name, significant};

type Parsed<T> = Result<T, ParserError>;

/// The most workers that PostgreSQL lets VACUUM ask for.
const PARALLEL_MAX: i64 = 1024;

/// A maintenance command.
#[derive(Clone, PartialEq, Debug)]
pub enum MaintenanceStatement {
    /// Without tables: all of the database.
    Vacuum {
        is_full: bool,
        analyzes: bool,
        tables: Vec<TableColumns>,
    },
    Analyze(Vec<TableColumns>),
    Cluster {
        table: Option<ObjectName>,
        index: Option<Ident>,
    },
    Reindex {
        target: ReindexTarget,
        concurrently: bool,
    },
    Checkpoint,
    /// With the name of the library.
    Load(String),
    /// With the SET or RESET of one of Partita's own settings, as it would stand alone.
    AlterSystem(Box<Statement>),
}

/// A table, and the columns of it that are to be analyzed.
#[derive(Clone, PartialEq, Debug)]
pub struct TableColumns {
    pub table: ObjectName,
    pub columns: Vec<Ident>,
}

/// Whose indexes REINDEX rebuilds.
#[derive(Clone, PartialEq, Debug)]
pub enum ReindexTarget {
    Index(ObjectName),
    Table(ObjectName),
    Schema(Ident),
    Database(Ident),
    /// The system catalogs of a database.
    System(Ident),
}

impl MaintenanceStatement {
    /// The command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Vacuum { .. } => "VACUUM",
            Self::Analyze(_) => "ANALYZE",
            Self::Cluster { .. } => "CLUSTER",
            Self::Reindex { .. } => "REINDEX",
            Self::Checkpoint => "CHECKPOINT",
            Self::Load(_) => "LOAD",
            Self::AlterSystem(_) => "ALTER SYSTEM",
        }
    }
}

/// Whether the tokens begin such a statement.
pub(crate) fn begins(tokens: &[TokenWithSpan]) -> bool {
    const VERBS: [&str; 7] =
        ["vacuum", "analyze", "analyse", "cluster", "reindex", "checkpoint", "load"];
    let Some(Token::Word(word)) = significant(tokens).next().map(|(_, first)| &first.token) else {
        return false;
    };
    word.quote_style.is_none() && VERBS.iter().any(|verb| word.value.eq_ignore_ascii_case(verb))
        || alters_system(tokens)
}

/// Whether the tokens begin `ALTER SYSTEM { SET | RESET }`.
fn alters_system(tokens: &[TokenWithSpan]) -> bool {
    let mut words = significant(tokens).map_while(|(_, token)| {
        if let Token::Word(word) = &token.token { Some(word) } else { None }
    });
    let mut takes =
        |keywords: &[Keyword]| words.next().is_some_and(|word| keywords.contains(&word.keyword));
    takes(&[Keyword::ALTER]) && takes(&[Keyword::SYSTEM]) && takes(&[Keyword::SET, Keyword::RESET])
}

/// Parses one that [`begins`].
pub(crate) fn parse(parser: &mut Parser<'_>) -> Parsed<MaintenanceStatement> {
    if accepts(parser, "VACUUM") {
        vacuum(parser)
    } else if accepts(parser, "CLUSTER") {
        cluster(parser)
    } else if accepts(parser, "REINDEX") {
        reindex(parser)
    } else if accepts(parser, "CHECKPOINT") {
        Ok(MaintenanceStatement::Checkpoint)
    } else if accepts(parser, "LOAD") {
        required_string(parser).map(MaintenanceStatement::Load)
    } else if parser.parse_keywords(&[Keyword::ALTER, Keyword::SYSTEM]) {
        Ok(MaintenanceStatement::AlterSystem(Box::new(parser.parse_statement()?)))
    } else {
        parser.next_token();
        for option in options(parser, &["verbose"])? {
            option.flag_among("ANALYZE", &["verbose", "skip_locked"])?;
        }
        tables(parser).map(MaintenanceStatement::Analyze)
    }
}

fn vacuum(parser: &mut Parser<'_>) -> Parsed<MaintenanceStatement> {
    const FLAGS: [&str; 9] = [
        "full",
        "freeze",
        "verbose",
        "analyze",
        "skip_locked",
        "disable_page_skipping",
        "index_cleanup",
        "process_toast",
        "truncate",
    ];
    let begins = parser.peek_token();
    let (mut is_full, mut analyzes, mut is_parallel) = (false, false, false);
    for option in options(parser, &["full", "freeze", "verbose", "analyze"])? {
        match (option.name.as_str(), option.value.as_deref()) {
            ("parallel", _) => is_parallel = option.workers()? > 0,
            ("index_cleanup", Some(value)) if value.eq_ignore_ascii_case("auto") => {}
            ("full", _) => is_full = option.flag_among("VACUUM", &FLAGS)?,
            ("analyze", _) => analyzes = option.flag_among("VACUUM", &FLAGS)?,
            _ => _ = option.flag_among("VACUUM", &FLAGS)?,
        }
    }
    let tables = tables(parser)?;
    let refused = |message| Err(refusal(SqlState::FEATURE_NOT_SUPPORTED, message, &begins));
    if is_full && is_parallel {
        return refused("VACUUM FULL cannot be performed in parallel");
    }
    if !analyzes && tables.iter().any(|table| !table.columns.is_empty()) {
        return refused("ANALYZE option must be specified when a column list is provided");
    }
    Ok(MaintenanceStatement::Vacuum { is_full, analyzes, tables })
}

fn cluster(parser: &mut Parser<'_>) -> Parsed<MaintenanceStatement> {
    let needs_table = parser.peek_token_ref().token == Token::LParen;
    for option in options(parser, &["verbose"])? {
        option.flag_among("CLUSTER", &["verbose"])?;
    }
    if !needs_table && parser.peek_token_ref().token == Token::EOF {
        return Ok(MaintenanceStatement::Cluster { table: None, index: None });
    }
    // The old form names the index first.
    if matches!(&parser.peek_nth_token_ref(1).token, Token::Word(word)
        if word.keyword == Keyword::ON)
    {
        let index = Some(name(parser)?);
        parser.next_token();
        return Ok(MaintenanceStatement::Cluster { table: Some(table_name(parser)?), index });
    }
    let table = Some(table_name(parser)?);
    let index = if parser.parse_keyword(Keyword::USING) { Some(name(parser)?) } else { None };
    Ok(MaintenanceStatement::Cluster { table, index })
}

fn reindex(parser: &mut Parser<'_>) -> Parsed<MaintenanceStatement> {
    let options = options(parser, &[])?;
    let next = parser.peek_token();
    let Some(kind) = ["index", "table", "schema", "database", "system"]
        .into_iter()
        .find(|kind| accepts(parser, kind))
    else {
        return parser.expected("INDEX, TABLE, SCHEMA, DATABASE or SYSTEM", next);
    };
    let mut concurrently = accepts(parser, "CONCURRENTLY");
    let target = match kind {
        "index" => ReindexTarget::Index(table_name(parser)?),
        "table" => ReindexTarget::Table(table_name(parser)?),
        "schema" => ReindexTarget::Schema(name(parser)?),
        "database" => ReindexTarget::Database(name(parser)?),
        _ => ReindexTarget::System(name(parser)?),
    };
    for option in options {
        match (option.name.as_str(), option.value.as_deref()) {
            ("tablespace", Some("pg_default")) => {}
            ("tablespace", Some(other)) => {
                return Err(refusal(
                    SqlState::UNDEFINED_OBJECT,
                    &format!("tablespace \"{other}\" does not exist"),
                    &option.token,
                ));
            }
            ("tablespace", None) => return Err(option.error("tablespace requires a parameter")),
            (name, _) => {
                concurrently |= option.flag_among("REINDEX", &["verbose", "concurrently"])?
                    && name == "concurrently"
            }
        }
    }
    Ok(MaintenanceStatement::Reindex { target, concurrently })
}

fn tables(parser: &mut Parser<'_>) -> Parsed<Vec<TableColumns>> {
    if parser.peek_token_ref().token == Token::EOF {
        return Ok(Vec::new());
    }
    parser.parse_comma_separated(|parser| {
        let table = table_name(parser)?;
        let mut columns = Vec::new();
        if parser.consume_token(&Token::LParen) {
            columns = parser.parse_comma_separated(name)?;
            parser.expect_token(&Token::RParen)?;
        }
        Ok(TableColumns { table, columns })
    })
}

fn table_name(parser: &mut Parser<'_>) -> Parsed<ObjectName> {
    require_word(parser).and_then(|()| relation_name(parser))
}

fn name(parser: &mut Parser<'_>) -> Parsed<Ident> {
    require_word(parser).and_then(|()| plain_name(parser))
}

/// The parser would take a string for a name.
fn require_word(parser: &Parser<'_>) -> Parsed<()> {
    let next = parser.peek_token();
    if matches!(next.token, Token::Word(_)) { Ok(()) } else { parser.expected("a name", next) }
}

/// An option as it was written.
struct CommandOption {
    name: String,
    value: Option<String>,
    token: TokenWithSpan,
}

/// `( name [value], … )`, or else those of the `bare` words that follow, in their order.
fn options(parser: &mut Parser<'_>, bare: &[&str]) -> Parsed<Vec<CommandOption>> {
    if !parser.consume_token(&Token::LParen) {
        let token = parser.peek_token();
        let given = bare.iter().filter(|word| {
            accepts(parser, word) || **word == "analyze" && accepts(parser, "ANALYSE")
        });
        return Ok(given
            .map(|word| CommandOption {
                name: (*word).to_owned(),
                value: None,
                token: token.clone(),
            })
            .collect());
    }
    let options = parser.parse_comma_separated(|parser| {
        let token = parser.peek_token();
        require_word(parser)?;
        let name = if accepts(parser, "ANALYSE") {
            "analyze".to_owned()
        } else {
            ident_name(&parser.parse_identifier()?)
        };
        let sign = if parser.consume_token(&Token::Minus) { "-" } else { "" };
        let value = match parser.peek_token().token {
            Token::Number(digits, _) => {
                parser.next_token();
                Some(format!("{sign}{digits}"))
            }
            Token::Comma | Token::RParen if sign.is_empty() => None,
            _ if sign.is_empty() => Some(ident_name(&parser.parse_identifier()?)),
            _ => return parser.expected("a number", parser.peek_token()),
        };
        Ok(CommandOption { name, value, token })
    })?;
    parser.expect_token(&Token::RParen)?;
    Ok(options)
}

impl CommandOption {
    /// The value of a Boolean option, which must be one of the command's.
    fn flag_among(&self, command: &str, known: &[&str]) -> Parsed<bool> {
        if !known.contains(&self.name.as_str()) {
            return Err(self.error(&format!("unrecognized {command} option \"{}\"", self.name)));
        }
        match self.value.as_deref().map(str::to_ascii_lowercase).as_deref() {
            None | Some("true" | "on" | "1") => Ok(true),
            Some("false" | "off" | "0") => Ok(false),
            Some(_) => Err(self.error(&format!("{} requires a Boolean value", self.name))),
        }
    }

    /// The value of PARALLEL.
    fn workers(&self) -> Parsed<i64> {
        match self.value.as_deref().map(str::parse::<i64>) {
            None => Err(self
                .error(&format!("parallel option requires a value between 0 and {PARALLEL_MAX}"))),
            Some(Err(_)) => Err(self.error("parallel requires an integer value")),
            Some(Ok(workers @ 0..=PARALLEL_MAX)) => Ok(workers),
            Some(Ok(_)) => Err(self.error(&format!(
                "parallel workers for vacuum must be between 0 and {PARALLEL_MAX}"
            ))),
        }
    }

    fn error(&self, message: &str) -> ParserError {
        refusal(SqlState::SYNTAX_ERROR, message, &self.token)
    }
}
