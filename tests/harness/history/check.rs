//! The search for anomalies: see [`super`] for what is searched for.

use std::fmt;

use super::anomaly::{Anomaly, Kind};
use super::dependencies::Dependencies;
use super::graph::{Edge, Kinds, ReadWrites};
use super::{History, Level};

/// Finds what the level forbids. At most one cycle of each kind is reported.
pub fn check(history: &History) -> Vec<Anomaly> {
    let mut dependencies = Dependencies::new(history);
    let graph = dependencies.graph();
    let mut anomalies = std::mem::take(&mut dependencies.anomalies);
    for (kind, least, write_read, read_write) in [
        (Kind::G0, Level::ReadCommitted, false, ReadWrites::None),
        (Kind::G1c, Level::ReadCommitted, true, ReadWrites::None),
        (Kind::GSingle, Level::RepeatableRead, true, ReadWrites::Apart),
        (Kind::G2, Level::Serializable, true, ReadWrites::Any),
    ] {
        if history.level < least {
            continue;
        }
        // A cycle that needs no clock says more.
        let kinds = |real_time| Kinds { write_read, real_time, read_write };
        if let Some(cycle) = graph.cycle(kinds(false)).or_else(|| graph.cycle(kinds(true))) {
            anomalies.push(describe(history, kind, &cycle));
            break;
        }
    }
    anomalies
}

fn describe(history: &History, kind: Kind, cycle: &[(usize, Edge, usize)]) -> Anomaly {
    let count = history.transactions.len();
    let transactions: Vec<usize> =
        cycle.iter().map(|(from, ..)| *from).filter(|from| *from < count).collect();
    // Moments between two transactions are one edge.
    let edges = cycle.iter().filter(|(from, ..)| *from < count);
    let what =
        edges.map(|(from, edge, _)| format!("{from} -{edge:?}->")).collect::<Vec<_>>().join(" ");
    Anomaly { kind, transactions, what }
}

/// Anomalies with the transactions that they are made of.
pub struct AnomalyReport<'a>(pub &'a History, pub &'a [Anomaly]);

impl fmt::Display for AnomalyReport<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN: usize = 10;
        writeln!(f, "{}: {} anomalies", self.0.level.name(), self.1.len())?;
        for anomaly in self.1.iter().take(SHOWN) {
            writeln!(f, "{:?}: {}", anomaly.kind, anomaly.what)?;
            for at in anomaly.transactions.iter().take(SHOWN) {
                writeln!(f, "  {at}: {}", self.0.transactions[*at])?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
