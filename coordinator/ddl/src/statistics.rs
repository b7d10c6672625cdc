//! CREATE, ALTER, DROP and COMMENT ON STATISTICS.

use std::sync::Arc;

use catalog::objects::Table;
use catalog::objects::statistics::Statistics;
use catalog::state::changes::Change;
use common::error::Report;
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use schema::names::split_name;
use syntax::ast::{Expr, Ident, ObjectName};
use syntax::clause::role_name::RoleName;
use syntax::statement::statistics::StatisticsStatement;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::comment;
use crate::database::schemas::new_owner;
use crate::lookup::context::DdlContext;
use crate::lookup::relations::missing_relation;

/// The highest that ALTER STATISTICS can set.
const TARGET_MAX: i32 = 10_000;

pub(crate) async fn execute(
    session: &mut SessionState,
    statement: &StatisticsStatement,
) -> Result<StatementResult, Report> {
    let tag = match statement {
        StatisticsStatement::Create { .. } => "CREATE STATISTICS",
        StatisticsStatement::Drop { .. } => "DROP STATISTICS",
        StatisticsStatement::Comment { .. } => "COMMENT",
        _ => "ALTER STATISTICS",
    };
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let changes = changes(session, &context, statement).await?;
        if changes.is_empty()
            || propose(session, context.state.version(), &changes).await?.is_some()
        {
            return Ok(StatementResult::Command(tag.to_owned()));
        }
    }
    Err(too_many_attempts())
}

/// Statistics belong to the owner of their table, whom dumps name again.
fn keep_owner(
    session: &SessionState,
    context: &DdlContext,
    name: &ObjectName,
    to: &RoleName,
) -> Result<Vec<Change>, Report> {
    match new_owner(session, to)?.oid == context.state.owner(existing(context, name)?.table) {
        true => Ok(Vec::new()),
        false => Err(Report::unsupported("statistics with another owner than their table's")),
    }
}

async fn changes(
    session: &mut SessionState,
    context: &DdlContext,
    statement: &StatisticsStatement,
) -> Result<Vec<Change>, Report> {
    let altered = |name: &ObjectName, change: &dyn Fn(&mut Statistics)| {
        let mut statistics = Statistics::clone(existing(context, name)?);
        change(&mut statistics);
        Ok(vec![Change::PutStatistics(statistics)])
    };
    match statement {
        StatisticsStatement::Create { if_not_exists, name, kinds, columns, table } => {
            let table = context.table(table)?.ok_or_else(|| missing_relation(table))?;
            let (schema, name) = context.new_name(name, false)?;
            let mut all = context.state.statistics();
            if all.any(|known| known.schema == schema.oid && known.name == name) {
                let message = format!("statistics object \"{name}\" already exists");
                if *if_not_exists {
                    let message = format!("{message}, skipping");
                    session.notices.push(Report::new(SqlState::SUCCESSFUL_COMPLETION, message));
                    return Ok(Vec::new());
                }
                return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
            }
            let (kinds, columns) = (letters(kinds)?, numbers(&table, columns)?);
            let oid = Ids::take(session, 1).await?.oid()?;
            Ok(vec![Change::PutStatistics(Statistics {
                oid,
                schema: schema.oid,
                name,
                table: table.oid,
                columns,
                kinds,
                target: None,
            })])
        }
        StatisticsStatement::Drop { if_exists, names } => {
            drop_changes(session, context, names, *if_exists)
        }
        StatisticsStatement::Rename { name, to } => {
            altered(name, &|statistics| statistics.name = to.name.clone())
        }
        StatisticsStatement::SetSchema { name, schema } => {
            let schema = schema.name.clone();
            let missing = || {
                Report::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    format!("schema \"{schema}\" does not exist"),
                )
            };
            let schema = context.state.schema_named(&schema).ok_or_else(missing)?.oid;
            altered(name, &|statistics| statistics.schema = schema)
        }
        StatisticsStatement::SetTarget { name, target } => {
            if *target > TARGET_MAX {
                let message = format!("lowering statistics target to {TARGET_MAX}");
                session.notices.push(Report::new(SqlState::WARNING, message));
            }
            altered(name, &|statistics| {
                statistics.target = (*target >= 0).then_some((*target).min(TARGET_MAX))
            })
        }
        StatisticsStatement::SetOwner { name, to } => keep_owner(session, context, name, to),
        StatisticsStatement::Comment { name, text } => {
            Ok(vec![comment::change(existing(context, name)?.oid, 0, text.as_deref())])
        }
    }
}

fn drop_changes(
    session: &mut SessionState,
    context: &DdlContext,
    names: &[ObjectName],
    if_exists: bool,
) -> Result<Vec<Change>, Report> {
    let mut changes = Vec::new();
    for name in names {
        match existing(context, name) {
            Ok(found) => changes.push(Change::DropStatistics(found.oid)),
            Err(error) if if_exists => {
                session.notices.push(Report::new(
                    SqlState::SUCCESSFUL_COMPLETION,
                    format!("{}, skipping", error.message),
                ));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(changes)
}

fn existing<'a>(context: &'a DdlContext, name: &ObjectName) -> Result<&'a Arc<Statistics>, Report> {
    let (schema, bare) = split_name(name)?;
    let schemas: Vec<&str> = match &schema {
        Some(schema) => vec![context.settings.schema_meant(schema)],
        None => context.settings.relation_schemas().collect(),
    };
    let mut schemas = schemas.into_iter().filter_map(|schema| context.state.schema_named(schema));
    let found = schemas.find_map(|schema| {
        context.state.statistics().find(|known| known.schema == schema.oid && known.name == bare)
    });
    found.ok_or_else(|| {
        Report::new(
            SqlState::UNDEFINED_OBJECT,
            format!("statistics object \"{name}\" does not exist"),
        )
    })
}

/// The kinds as the catalog has them.
fn letters(kinds: &[Ident]) -> Result<String, Report> {
    const KINDS: [(&str, char); 3] = [("ndistinct", 'd'), ("dependencies", 'f'), ("mcv", 'm')];
    let kinds: Vec<String> = kinds.iter().map(|it| it.name.clone()).collect();
    if let Some(unknown) = kinds.iter().find(|kind| !KINDS.iter().any(|(known, _)| known == kind)) {
        return Err(Report::new(
            SqlState::SYNTAX_ERROR,
            format!("unrecognized statistics kind \"{unknown}\""),
        ));
    }
    Ok(KINDS
        .iter()
        .filter(|(known, _)| kinds.is_empty() || kinds.iter().any(|kind| kind == known))
        .map(|(_, letter)| *letter)
        .collect())
}

fn numbers(table: &Table, columns: &[Expr]) -> Result<Vec<i16>, Report> {
    let mut found = Vec::with_capacity(columns.len());
    for column in columns {
        let Some(name) = column.as_name() else {
            return Err(Report::unsupported("CREATE STATISTICS on expressions"));
        };
        let name = name.name.clone();
        let missing =
            || Report::new(SqlState::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist"));
        found.push(table.column_named(&name).ok_or_else(missing)?.attnum);
    }
    if found.len() < 2 {
        return Err(Report::new(
            SqlState::INVALID_OBJECT_DEFINITION,
            "extended statistics require at least 2 columns",
        ));
    }
    found.sort_unstable();
    if found.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(Report::new(
            SqlState::DUPLICATE_COLUMN,
            "duplicate column name in statistics definition",
        ));
    }
    Ok(found)
}
