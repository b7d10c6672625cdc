//! `partita status`: the nodes, what is wrong, and the plans that are open.

use super::session::printable;
use super::session::{Session, show};
use crate::arguments::ConnectionArguments;
use crate::error::ServerError;

const NODES: &str = "SELECT w.worker, w.health, w.address, w.sql_address, concat_ws('/', \
    nullif(w.region, ''), nullif(w.zone, '')), coalesce(r.leads, 0), coalesce(r.copies, 0), \
    w.total_partitions, pg_size_pretty(w.total_bytes), w.requests_per_s FROM partita.workers w \
    LEFT JOIN (SELECT worker, count(*) FILTER (WHERE role = 'leader') AS leads, count(*) AS copies \
    FROM partita.replicas GROUP BY 1) r ON r.worker = w.worker ORDER BY 1";
const NODE_TITLES: [&str; 10] = [
    "worker",
    "health",
    "address",
    "clients",
    "zone",
    "leads",
    "copies",
    "partitions",
    "size",
    "requests/s",
];
const PROBLEMS: &str = "SELECT kind, problem || '. ' || advice FROM partita.health";
const PLANS: &str = "SELECT plan, state, floor(progress * 100) || ' %', pg_size_pretty(bytes), \
                     reason FROM partita.rebalance_plans WHERE state IN ('proposed', 'running') \
                     ORDER BY 1";

/// Ends with [`ServerError::Unhealthy`] if `partita.health` has rows.
pub(crate) async fn run(connection: &ConnectionArguments) -> Result<(), ServerError> {
    let session = Session::connect(connection).await?;
    let (nodes, problems, plans) =
        (session.rows(NODES).await?, session.rows(PROBLEMS).await?, session.rows(PLANS).await?);
    let sections = [
        table(&NODE_TITLES, &nodes, "There are no workers."),
        table(&["problem", ""], &problems, "The cluster is healthy."),
        table(
            &["plan", "state", "done", "size", "reason"],
            &plans,
            "No plan is proposed or running.",
        ),
    ];
    show(&sections.join("\n"))?;
    if problems.is_empty() { Ok(()) } else { Err(ServerError::Unhealthy) }
}

fn table(titles: &[&str], rows: &[Vec<String>], none: &str) -> String {
    if rows.is_empty() {
        return format!("{none}\n");
    }
    let head = titles.iter().map(|title| printable(title)).collect();
    let lines: Vec<Vec<String>> = std::iter::once(head)
        .chain(rows.iter().map(|row| row.iter().map(|cell| printable(cell)).collect()))
        .collect();
    let widths: Vec<usize> = (0..titles.len())
        .map(|at| lines.iter().map(|line| line[at].chars().count()).max().unwrap_or(0))
        .collect();
    let padded = |line: &Vec<String>| {
        line.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}  ")).collect::<String>()
    };
    lines.iter().map(|line| format!("{}\n", padded(line).trim_end())).collect()
}
