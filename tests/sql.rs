//! What statements return and cost: comparisons with PostgreSQL, scans, memory and interruption.

mod column_scans;
mod differential;
mod interrupts;
mod large_copy;
mod large_scans;
mod large_tables;
mod memory;
mod migrations;
