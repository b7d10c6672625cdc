//! The storage engine through its public interface: examples, random operations against a model,
//! and disk faults.

mod basics;
mod deleted_runs;
mod disk_faults;
mod lifecycle;
mod log;
mod merges;
mod outcomes;
mod partial_reads;
mod preload;
mod random;
mod snapshot;
