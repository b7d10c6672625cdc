//! Partitioning as storage parameters.
