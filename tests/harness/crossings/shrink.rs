//! Shrinking: steps are dropped from a script for as long as it fails in the same way.

use super::script::{Script, Step};
use crate::partita_clauses::without_partita_clauses;

/// The shortest script that was found for which `fails` holds. `detail` describes the failure.
pub(super) fn shrink(
    script: &Script,
    detail: &str,
    mut fails: impl FnMut(&Script) -> bool,
) -> Script {
    let mut best = script.clone();
    let mut attempt = |best: &mut Script, steps: Vec<Step>| {
        let candidate = Script { steps };
        let is_better = candidate != *best && fails(&candidate);
        if is_better {
            *best = candidate;
        }
        is_better
    };

    // What follows the step that the failure names goes first.
    if let Some(at) = script.steps.iter().rposition(|step| detail.contains(&step.to_string())) {
        attempt(&mut best, script.steps[..=at].to_vec());
    }

    // Whole sessions go next.
    for session in (1..script.sessions()).rev() {
        let steps = best.steps.iter().filter(|step| step.session != session).cloned().collect();
        attempt(&mut best, steps);
    }

    // Then ever shorter runs of steps go. Later steps depend on earlier ones, so each pass begins
    // at the end.
    for length in [best.steps.len().div_ceil(3), 4, 1] {
        let mut end = best.steps.len();
        while end > 0 {
            let start = end.saturating_sub(length);
            let steps = [&best.steps[..start], &best.steps[end..]].concat();
            attempt(&mut best, steps);
            end = start;
        }
    }

    // The last attempt shows whether the partitioning matters.
    let mut steps = best.steps.clone();
    steps.iter_mut().for_each(|step| step.sql = without_partita_clauses(&step.sql));
    attempt(&mut best, steps);
    best
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_steps_that_matter_stay() {
        let line = |at: usize| format!("/* {} */ SELECT {at};\n", ["a", "b", "c"][at % 3]);
        let script = Script::parse(&(0..30).map(line).collect::<String>());
        let needed = Script::parse(&[4, 5, 21].map(line).concat());
        let fails = |it: &Script| needed.steps.iter().all(|step| it.steps.contains(step));
        assert_eq!(shrink(&script, "", fails), needed);
    }
}
