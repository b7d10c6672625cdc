//! The Levenshtein distance.

use common::tasks::interrupt;

/// What the three kinds of edit cost.
#[derive(Clone, Copy, Debug)]
pub struct Costs {
    pub insertion: i64,
    pub deletion: i64,
    pub substitution: i64,
}

/// The least cost of turning one text into the other.
pub fn edit_distance(from: &str, to: &str, costs: Costs) -> i64 {
    let to: Vec<char> = to.chars().collect();
    // The distances from what has been read of `from` to each beginning of `to`.
    let mut row: Vec<i64> =
        (0..).take(to.len() + 1).map(|length| length * costs.insertion).collect();
    for character in from.chars() {
        interrupt::ticks(to.len());
        let mut diagonal = row[0];
        row[0] += costs.deletion;
        for (at, wanted) in to.iter().enumerate() {
            let replaced = diagonal + if character == *wanted { 0 } else { costs.substitution };
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + costs.deletion).min(row[at] + costs.insertion);
        }
    }
    row[to.len()]
}
