//! VACUUM, ANALYZE, CLUSTER, REINDEX, CHECKPOINT, LOAD and ALTER SYSTEM. Options are checked here;
//! the tree keeps those that have an effect.

use common::sqlstate::SqlState;

use crate::ast::{Ident, ObjectName};
use crate::clause::options::{CommandOption, bare_options, command_options};
use crate::parser::{Parsed, Parser, error_at, invalid};
use crate::statement::setting::{self, SettingChange};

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
    AlterSystem(SettingChange),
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

pub(super) fn parse(parser: &mut Parser<'_>) -> Parsed<MaintenanceStatement> {
    match parser.label()?.name.as_str() {
        "vacuum" => vacuum(parser),
        "cluster" => cluster(parser),
        "reindex" => reindex(parser),
        "checkpoint" => Ok(MaintenanceStatement::Checkpoint),
        "load" => parser.string().map(MaintenanceStatement::Load),
        _ => {
            for option in options(parser, &["verbose"])? {
                flag_among(&option, "ANALYZE", &["verbose", "skip_locked"])?;
            }
            tables(parser).map(MaintenanceStatement::Analyze)
        }
    }
}

/// What follows ALTER in ALTER SYSTEM.
pub(super) fn alter_system(parser: &mut Parser<'_>) -> Parsed<MaintenanceStatement> {
    parser.expect("system")?;
    setting::change(parser).map(MaintenanceStatement::AlterSystem)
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
    let start = parser.span();
    let (mut is_full, mut analyzes, mut is_parallel) = (false, false, false);
    for option in options(parser, &FLAGS[..4])? {
        match (option.name.as_str(), option.value.as_deref()) {
            ("parallel", _) => is_parallel = workers(&option)? > 0,
            ("index_cleanup", Some(value)) if value.eq_ignore_ascii_case("auto") => {}
            ("full", _) => is_full = option.flag()?,
            ("analyze", _) => analyzes = option.flag()?,
            _ => _ = flag_among(&option, "VACUUM", &FLAGS)?,
        }
    }
    let tables = tables(parser)?;
    let refused = |message| Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, start));
    if is_full && is_parallel {
        return refused("VACUUM FULL cannot be performed in parallel");
    }
    if !analyzes && tables.iter().any(|table| !table.columns.is_empty()) {
        return refused("ANALYZE option must be specified when a column list is provided");
    }
    Ok(MaintenanceStatement::Vacuum { is_full, analyzes, tables })
}

fn cluster(parser: &mut Parser<'_>) -> Parsed<MaintenanceStatement> {
    let needs_table = parser.is("(");
    for option in options(parser, &["verbose"])? {
        flag_among(&option, "CLUSTER", &["verbose"])?;
    }
    if !needs_table && parser.is_at_end() {
        return Ok(MaintenanceStatement::Cluster { table: None, index: None });
    }
    // The old form names the index first.
    if parser.text(1) == "on" {
        let index = Some(parser.name()?);
        parser.advance();
        return Ok(MaintenanceStatement::Cluster { table: Some(parser.qualified_name()?), index });
    }
    let table = Some(parser.qualified_name()?);
    Ok(MaintenanceStatement::Cluster { table, index: parser.after("using", Parser::name)? })
}

fn reindex(parser: &mut Parser<'_>) -> Parsed<MaintenanceStatement> {
    let options = options(parser, &[])?;
    let kinds = ["index", "table", "schema", "database", "system"];
    let kind = parser.one_of(&kinds.map(|kind| (kind, kind)))?;
    let mut concurrently = parser.take("concurrently");
    let target = match kind {
        "index" => ReindexTarget::Index(parser.qualified_name()?),
        "table" => ReindexTarget::Table(parser.qualified_name()?),
        "schema" => ReindexTarget::Schema(parser.name()?),
        "database" => ReindexTarget::Database(parser.name()?),
        _ => ReindexTarget::System(parser.name()?),
    };
    for option in options {
        match (option.name.as_str(), option.value.as_deref()) {
            ("tablespace", Some("pg_default")) => {}
            ("tablespace", Some(other)) => {
                let message = format!("tablespace \"{other}\" does not exist");
                return Err(error_at(SqlState::UNDEFINED_OBJECT, message, option.span));
            }
            ("tablespace", None) => {
                return Err(invalid("tablespace requires a parameter", option.span));
            }
            ("concurrently", _) => concurrently |= option.flag()?,
            _ => _ = flag_among(&option, "REINDEX", &["verbose"])?,
        }
    }
    Ok(MaintenanceStatement::Reindex { target, concurrently })
}

fn tables(parser: &mut Parser<'_>) -> Parsed<Vec<TableColumns>> {
    if parser.is_at_end() {
        return Ok(Vec::new());
    }
    parser.list(|parser| {
        let table = parser.qualified_name()?;
        Ok(TableColumns { table, columns: parser.optional_list(Parser::name)? })
    })
}

/// Options in parentheses, or else those of the `bare` words that follow.
fn options(parser: &mut Parser<'_>, bare: &[&str]) -> Parsed<Vec<CommandOption>> {
    if parser.is("(") { command_options(parser) } else { Ok(bare_options(parser, bare)) }
}

/// The value of a Boolean option, which must be one of the command's.
fn flag_among(option: &CommandOption, command: &str, known: &[&str]) -> Parsed<bool> {
    if known.contains(&option.name.as_str()) {
        option.flag()
    } else {
        Err(option.unrecognized(command))
    }
}

/// The value of PARALLEL.
fn workers(option: &CommandOption) -> Parsed<i64> {
    let message = match option.value.as_deref().map(str::parse::<i64>) {
        Some(Ok(workers @ 0..=PARALLEL_MAX)) => return Ok(workers),
        Some(Ok(_)) => format!("parallel workers for vacuum must be between 0 and {PARALLEL_MAX}"),
        Some(Err(_)) => "parallel requires an integer value".to_owned(),
        None => format!("parallel option requires a value between 0 and {PARALLEL_MAX}"),
    };
    Err(invalid(message, option.span))
}
