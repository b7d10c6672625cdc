//! The memory budget of a process that is given none: it follows the machine, or the control group
//! if that allows less.

use common::machine::Machine;

/// The budget where the machine's memory is not known, and the least on a machine that has twice as
/// much.
pub(crate) const USUAL_MB: u64 = 2_048;

/// The budget on this machine.
pub(crate) fn budget_mb() -> u64 {
    Machine::own().memory_mb().map_or(USUAL_MB, budget_of)
}

/// A quarter, which leaves room for the system's file cache and for other nodes.
fn budget_of(available_mb: u64) -> u64 {
    (available_mb / 4).max(USUAL_MB.min(available_mb / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_machines_give_half_and_large_ones_a_quarter() {
        assert_eq!([512, 4_096, 8_192, 65_536].map(budget_of), [256, 2_048, 2_048, 16_384]);
    }
}
