//! Parses the storage hints and parameters of tables and columns.

use crate::clause::options::{Parameter, parameters};
use crate::parser::{Parsed, Parser, invalid};
use crate::position::Span;
use crate::table::action::ChangedOption;
use crate::table::action::{StorageHint, TableAction};

/// What is said of the storage of a whole table.
pub(super) fn storage(parser: &mut Parser<'_>) -> Parsed<TableAction> {
    const ACTIONS: [(&str, &str); 8] = [
        ("set without cluster", "SET WITHOUT CLUSTER"),
        ("set without oids", "SET WITHOUT OIDS"),
        ("set logged", "SET LOGGED"),
        ("set unlogged", "SET UNLOGGED"),
        ("cluster on", "CLUSTER ON"),
        ("set tablespace", "SET TABLESPACE"),
        ("set access method", "SET ACCESS METHOD"),
        ("replica identity", "REPLICA IDENTITY"),
    ];
    if let Some((_, options)) = changed_parameters(parser)? {
        return Ok(TableAction::Options(options));
    }
    let words = parser.one_of(&ACTIONS)?;
    let hint = match words {
        "SET WITHOUT CLUSTER" => StorageHint::WithoutCluster,
        "SET LOGGED" | "SET UNLOGGED" => StorageHint::Unlogged(words == "SET UNLOGGED"),
        "CLUSTER ON" => StorageHint::ClusterOn(parser.name()?),
        "SET TABLESPACE" => StorageHint::Tablespace(parser.name()?),
        "SET ACCESS METHOD" => StorageHint::AccessMethod(parser.name()?),
        "REPLICA IDENTITY" if parser.clause("using index")? => {
            StorageHint::ReplicaIdentity(parser.name()?)
        }
        "REPLICA IDENTITY" => StorageHint::ReplicaColumns(parser.one_of(&[
            ("nothing", 'n'),
            ("full", 'f'),
            ("default", 'd'),
        ])?),
        _ => StorageHint::Bare,
    };
    Ok(TableAction::Storage { words, column: None, hint })
}

/// How PostgreSQL is to store a column.
pub(super) fn column_storage(
    parser: &mut Parser<'_>,
) -> Parsed<Option<(&'static str, StorageHint)>> {
    Ok(if parser.take("set statistics") {
        Some(("ALTER COLUMN ... SET STATISTICS", StorageHint::Statistics(parser.integer()?.into())))
    } else if parser.take("set storage") {
        Some(("ALTER COLUMN ... SET STORAGE", StorageHint::Storage(parser.name()?)))
    } else if parser.take("set compression") {
        let method = if parser.is("default") { parser.label()? } else { parser.name()? };
        Some(("ALTER COLUMN ... SET COMPRESSION", StorageHint::Compression(method)))
    } else {
        changed_parameters(parser)?.map(|(resets, options)| {
            let words = if resets { "ALTER COLUMN ... RESET" } else { "ALTER COLUMN ... SET" };
            (words, StorageHint::ColumnOptions(options))
        })
    })
}

/// `SET (…)`, or `RESET (…)` with `true`.
fn changed_parameters(parser: &mut Parser<'_>) -> Parsed<Option<(bool, Vec<ChangedOption>)>> {
    let resets = parser.is("reset");
    if !resets && !parser.is("set (") {
        return Ok(None);
    }
    parser.advance();
    let options = parameters(parser)?;
    if resets && options.iter().any(|option| option.value.is_some()) {
        return Err(invalid("RESET must not include values for parameters", Span::NONE));
    }
    let changed = |option: &Parameter| (option.name.clone(), (!resets).then(|| option.text()));
    Ok(Some((resets, options.iter().map(changed).collect())))
}

/// `( [ADD | SET | DROP] name ['value'], … )`
pub(super) fn foreign_options(parser: &mut Parser<'_>) -> Parsed<()> {
    let option = |parser: &mut Parser<'_>| {
        if !parser.is_string(1) {
            parser.choice(&[("add", ()), ("set", ()), ("drop", ())]);
        }
        parser.label()?;
        parser.is_string(0).then(|| parser.string()).transpose()
    };
    parser.enclosed_list(option).map(drop)
}
