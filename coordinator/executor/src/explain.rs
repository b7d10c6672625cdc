//! EXPLAIN and EXPLAIN ANALYZE.

pub(crate) mod formats;
mod traffic;

use std::sync::Arc;
use std::time::Duration;

use batch::access::paths::{Route, RouteKind};
use batch::describe::route_text;
use common::datum::Datum;
use common::error::Report;
use compiler::accesses::Accesses;
use compiler::bound::{BoundParts, BoundStatement, ExplainFormat, OutputColumn};
use futures::TryStreamExt;
use logical::LogicalQuery;
use planner::Costs;
use syntax::parse::ParsedStatement;
use syntax::statement::Statement;

use crate::execute;
use crate::point::PointPlan;
use crate::prepared::{Prepared, result_columns};
use crate::read::by_rows::{self, ByRows, Wanted};
use crate::read::local_rows::PlanInputs;
use crate::read::select::{statement_context, with_transition_tables};
use crate::result::stream::ResultStream;
use crate::result::{Rows, RowsTag, StatementResult};
use crate::session::SessionState;
use crate::session::prepared_statements::prepared_with_values;

/// The column of the result.
pub(crate) fn columns(format: ExplainFormat) -> Vec<OutputColumn> {
    vec![OutputColumn {
        name: "QUERY PLAN".into(),
        ty: formats::column_type(format).into(),
        origin: None,
        collation: None,
        has_two_collations: false,
    }]
}

/// Explains a statement; with `analyze`, by carrying it out.
pub(crate) async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    (analyze, format): (bool, ExplainFormat),
    statement: &BoundStatement,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    if let BoundStatement::Utility(tree) = statement
        && let Statement::Execute(named) = tree.as_ref()
        && let Statement::Explain { options, .. } = prepared.statement.tree.as_ref()
    {
        // The prepared statement is bound under EXPLAIN, so that it runs with its privileges,
        // triggers and constraints. What has no text is not taken for a cached statement.
        let (executed, values) = prepared_with_values(session, named)?;
        let statement = Arc::clone(&executed.statement.tree);
        let explain = Statement::Explain { options: options.clone(), statement };
        let declared = executed.bound.parameters.iter().copied().map(Some).collect();
        let mut explain = ParsedStatement::empty().with_statement(explain);
        explain.literal_format = executed.as_prepared().literal_format;
        let explain = session.prepare(&explain, declared)?;
        return execute::execute_inside_with(session, &explain, values).await;
    }
    if let BoundStatement::Rules(_) = statement {
        return Err(Report::unsupported("EXPLAIN of a statement that rules apply to"));
    }
    if let BoundStatement::Parts(parts) = statement {
        if analyze {
            return Err(Report::unsupported(
                "EXPLAIN ANALYZE of a statement whose WITH list is carried out part by part",
            ));
        }
        return Ok(explained(
            parts_lines(session, prepared, parts, parameters).await?,
            prepared,
            format,
        ));
    }
    let bound = compiler::bound::Bound {
        statement: statement.clone(),
        locking: prepared.bound.locking.clone(),
        parameters: prepared.bound.parameters.clone(),
        accesses: Accesses::default(),
        calls_routines: prepared.bound.calls_routines,
        stamps_rows: prepared.bound.stamps_rows,
    };
    let point = PointPlan::plan(&bound, &prepared.view, &session.expression_settings())?
        .filter(|_| session.settings.planning().point_path && !prepared.has_triggers)
        .filter(|point| point.target().is_some() && !point.has_subqueries());
    let text = match (point, source(statement)) {
        (point, _) if analyze && verb(statement).is_some() => {
            analyze_change(session, prepared, point, statement, parameters).await?
        }
        (Some(point), _) if !analyze => {
            let mut lines = point_lines(&point, statement);
            let types: Vec<_> = result_columns(statement).iter().map(|it| it.ty.arrow()).collect();
            let costs = Costs::of_point(&types).to_string();
            lines.iter_mut().take(1).for_each(|line| line.push_str(&costs));
            lines
        }
        (_, Some(plan)) => {
            let plan = with_transition_tables(session, plan);
            plan_lines(session, prepared, &plan, analyze, parameters, statement).await?
        }
        _ => vec!["Utility statement".to_owned()],
    };
    Ok(explained(text, prepared, format))
}

/// Whether the option COSTS is on.
fn shows_costs(prepared: &Prepared) -> bool {
    let Statement::Explain { options, .. } = prepared.statement.tree.as_ref() else { return true };
    let costs = options.iter().rfind(|option| option.name == "costs");
    costs.is_none_or(|option| option.flag().is_ok_and(|is_on| is_on))
}

fn explained(mut text: Vec<String>, prepared: &Prepared, format: ExplainFormat) -> StatementResult {
    if !shows_costs(prepared) {
        text.iter_mut().take(1).for_each(|line| line.truncate(Costs::split(line).0.len()));
    }
    let text =
        if format == ExplainFormat::Text { text } else { vec![formats::document(&text, format)] };
    let rows = text.into_iter().map(|line| vec![Datum::Text(line)]).collect();
    StatementResult::Rows {
        columns: columns(format).into(),
        rows: Rows::Values(rows),
        tag: RowsTag::Fixed("EXPLAIN".into()),
    }
}

/// The plans of a statement of several parts, in the order in which they are carried out.
async fn parts_lines(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parts: &BoundParts,
    parameters: &[Datum],
) -> Result<Vec<String>, Report> {
    let context = statement_context(session, &prepared.view).await?;
    let mut given = PlanInputs::new(context, prepared, parameters);
    for part in &parts.parts {
        given.add(&part.rows, &part.types, &[])?;
    }
    let (mut text, mut costs) = (Vec::new(), String::new());
    let numbered = parts
        .parts
        .iter()
        .enumerate()
        .map(|(at, part)| (format!("Part {} of WITH", at + 1), &part.statement));
    for (title, statement) in
        numbered.chain(std::iter::once(("Statement".to_owned(), parts.main.as_ref())))
    {
        text.push(title);
        if let Some(plan) = source(statement) {
            let plan = plan.with_rows(&given.parts);
            let mut lines =
                plan_lines(session, prepared, &plan, false, parameters, statement).await?;
            // The first line of all has the costs of the last plan.
            if let Some(route) = lines.first_mut() {
                costs = route.split_off(Costs::split(route).0.len());
            }
            text.extend(lines.into_iter().map(|line| format!("  {line}")));
        }
    }
    text.iter_mut().take(1).for_each(|line| line.push_str(&costs));
    Ok(text)
}

/// Changes rows, and reports how they were found and how many there were.
async fn analyze_change(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    point: Option<PointPlan>,
    statement: &BoundStatement,
    parameters: &[Datum],
) -> Result<Vec<String>, Report> {
    let start = session.coordinator.clock.monotonic();
    let read_before = crate::usage::rows_read();
    let by_key = match &point {
        Some(point) => point
            .execute(session, prepared, parameters)
            .await?
            .map(|result| (point_lines(point, statement), result)),
        None => None,
    };
    let (mut text, result) = match by_key {
        Some(done) => done,
        None => {
            session.observed_plan = Some(Arc::default());
            let result = execute::execute_by_plan(session, prepared, statement, parameters).await;
            let plan = session.observed_plan.take().and_then(|slot| slot.lock().take());
            let mut text = plan.unwrap_or_default();
            text.insert(text.len().min(1), verb(statement).unwrap_or_default().to_owned());
            (text, result?)
        }
    };
    let rows = match &result {
        StatementResult::Rows { tag: RowsTag::Fixed(tag), .. } | StatementResult::Command(tag) => {
            tag.rsplit(' ').next().unwrap_or_default().to_owned()
        }
        _ => return Err(Report::internal("a change of rows gave an unexpected result")),
    };
    text.push(format!("Rows Read: {}", crate::usage::rows_read().saturating_sub(read_before)));
    push_totals(&mut text, &rows, session.coordinator.clock.monotonic().saturating_sub(start));
    Ok(text)
}

fn push_totals(text: &mut Vec<String>, rows: &str, took: Duration) {
    text.push(format!("Rows: {rows}"));
    text.push(format!("Execution Time: {:.3} ms", took.as_secs_f64() * 1e3));
}

/// The plan that finds a statement's rows.
fn source(statement: &BoundStatement) -> Option<&LogicalQuery> {
    match statement {
        BoundStatement::Query { query, .. } => Some(&query.plan),
        BoundStatement::Insert(insert) => Some(&insert.source),
        BoundStatement::Update(update) => Some(&update.source),
        BoundStatement::Delete(delete) => Some(&delete.source),
        BoundStatement::Merge(merge) => Some(&merge.source),
        _ => None,
    }
}

fn verb(statement: &BoundStatement) -> Option<&'static str> {
    match statement {
        BoundStatement::Insert(_) => Some("Insert"),
        BoundStatement::Update(_) => Some("Update"),
        BoundStatement::Delete(_) => Some("Delete"),
        BoundStatement::Merge(_) => Some("Merge"),
        _ => None,
    }
}

pub(crate) fn point_lines(point: &PointPlan, statement: &BoundStatement) -> Vec<String> {
    let Some(target) = point.target() else { return Vec::new() };
    let route = Route {
        kind: RouteKind::Point,
        read: 1,
        total: target.map.partitions.len(),
        groups: 1,
        what: target.table.name.clone(),
        why: "the whole key is bound".into(),
    };
    let operator = match statement {
        BoundStatement::Query { .. } => "Get",
        other => verb(other).unwrap_or("Get"),
    };
    let others =
        if route.total > 1 { "; the others were pruned by the condition on the key" } else { "" };
    vec![
        route_text(&route),
        format!(
            "{operator}: {}, 1 of {} partitions by key{others}",
            target.table.name, route.total
        ),
    ]
}

async fn plan_lines(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    plan: &LogicalQuery,
    analyze: bool,
    parameters: &[Datum],
    statement: &BoundStatement,
) -> Result<Vec<String>, Report> {
    let mut context = statement_context(session, &prepared.view).await?;
    let traffic = analyze.then(|| traffic::Traffic::measure(Arc::make_mut(&mut context)));
    let clock = Arc::clone(&session.coordinator.clock);
    let (start, wanted) =
        (clock.monotonic(), if analyze { Wanted::Analysis } else { Wanted::Estimates });
    let by_rows =
        ByRows::of(session, prepared, plan, (&prepared.bound.parameters, parameters), wanted);
    let (rows, text) = by_rows.run(session, &context).await?;
    let (mut text, rows) = (text.unwrap_or_default(), count(by_rows::batches(rows)?).await?);
    if let Some(verb) = verb(statement) {
        text.insert(1, verb.to_owned());
    }
    if let Some(traffic) = traffic {
        let took = clock.monotonic().saturating_sub(start);
        text.extend(traffic.lines(&session.coordinator, &context).await);
        push_totals(&mut text, &rows.to_string(), took);
    }
    Ok(text)
}

async fn count(batches: ResultStream) -> Result<usize, Report> {
    batches.try_fold(0, |rows, batch| std::future::ready(Ok(rows + batch.num_rows()))).await
}
