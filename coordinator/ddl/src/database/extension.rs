//! CREATE and DROP EXTENSION: of extensions whose functions are part of the server, with nothing to do.

use common::error::Report;
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use schema::built_in::lookup::{EXTENSIONS, OWN};
use sqlparser::ast::{CreateExtension, DropExtension};

use crate::permissions::statement_checks::of_extension;

/// CREATE EXTENSION.
pub fn create(session: &mut SessionState, create: &CreateExtension) -> Result<StatementResult, Report> {
    let name = &create.name.value;
    if !EXTENSIONS.iter().any(|known| known.0 == name) {
        return Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, format!("extension \"{name}\" is not available"))
            .with_hint("The extension must first be installed on the system where PostgreSQL is running."));
    }
    if name == OWN {
        let report = Report::new(SqlState::DUPLICATE_OBJECT, format!("extension \"{name}\" already exists"));
        if !create.if_not_exists {
            return Err(report);
        }
        session.notices.push(Report { message: format!("{}, skipping", report.message), ..report });
    } else {
        of_extension(session, name, true)?;
    }
    Ok(StatementResult::Command("CREATE EXTENSION".to_owned()))
}

/// DROP EXTENSION.
pub fn drop(session: &mut SessionState, drop: &DropExtension) -> Result<StatementResult, Report> {
    for name in drop.names.iter().map(|name| &name.value) {
        if EXTENSIONS.iter().any(|known| known.0 == name) {
            of_extension(session, name, false)?;
            continue;
        }
        let message = format!("extension \"{name}\" does not exist");
        if !drop.if_exists {
            return Err(Report::new(SqlState::UNDEFINED_OBJECT, message));
        }
        session.notices.push(Report::new(SqlState::SUCCESSFUL_COMPLETION, format!("{message}, skipping")));
    }
    Ok(StatementResult::Command("DROP EXTENSION".to_owned()))
}
