//! What a process counts of its own work. Every crate may count here; nothing here knows what a
//! table or a node is.
//!
//! - [`metrics`]: counters and histograms of the whole process, for Prometheus.
//! - [`tally`]: what the statement that runs in a task has touched.
//! - [`sample`]: which rows a sampled transaction has asked for, without their values.
//! - [`latency`]: a histogram that can be added, subtracted and asked for quantiles.

pub mod latency;
pub mod metrics;
pub mod sample;
pub mod tally;
