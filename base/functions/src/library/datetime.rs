//! Functions and operators of dates, times and intervals.

pub(super) mod at_time_zone;
pub(super) mod constructors;
pub(super) mod extract;
pub(super) mod now;
pub(super) mod operators;
pub(super) mod timetz;
