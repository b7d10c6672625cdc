//! The accepted differences from PostgreSQL, read from `known.txt`.
//!
//! A paragraph is a cause. Its first line is the sentence that docs/reference/compatibility.md
//! shows, and each further line is a case:
//!
//! ```text
//! STATEMENT ### POSTGRESQL ### PARTITA [### TOLERANCE]
//! ```
//!
//! The first three fields are regular expressions (`*` matches anything) for `[feature] statement`
//! and for the two answers, as reports show them. A case without a [`Tolerance`] applies only when
//! a server returned an error. A case with one applies only when both succeeded and their results
//! differ in nothing else, so no pattern can excuse a wrong value by accident. No case excuses a
//! lost connection.

use regex::Regex;

use super::report::Difference;
use super::tolerance::Tolerance;

/// A cause and its cases.
#[derive(Debug)]
pub struct Cause {
    pub title: String,
    cases: Vec<Case>,
}

#[derive(Debug)]
struct Case {
    patterns: [Option<Regex>; 3],
    tolerance: Option<Tolerance>,
}

/// All causes.
#[derive(Debug)]
pub struct Known(pub Vec<Cause>);

impl Known {
    /// Reads the file.
    pub fn read() -> Self {
        let text = super::data("known.txt");
        let lines: Vec<&str> = text.lines().filter(|line| !line.starts_with("# ")).collect();
        Self(
            lines
                .split(|line| line.is_empty())
                .filter(|lines| !lines.is_empty())
                .map(cause)
                .collect(),
        )
    }

    /// The index of the first cause that explains a difference.
    pub fn cause_of(&self, difference: &Difference) -> Option<usize> {
        self.0.iter().position(|cause| cause.cases.iter().any(|case| case.explains(difference)))
    }
}

impl Case {
    fn explains(&self, difference: &Difference) -> bool {
        let statement = format!("[{}] {}", difference.feature, difference.statement);
        let texts = [&statement, &difference.postgresql, &difference.partita];
        let matches = self
            .patterns
            .iter()
            .zip(texts)
            .all(|(regex, text)| regex.as_ref().is_none_or(|regex| regex.is_match(text)));
        let answers = &difference.answers;
        let has_error = answers.postgresql.error.is_some() || answers.partita.error.is_some();
        matches
            && answers.partita.lost.is_none()
            && self.tolerance.map_or(has_error, |tolerance| !has_error && tolerance.covers(answers))
    }
}

fn cause(lines: &[&str]) -> Cause {
    let (title, cases) = lines.split_first().unwrap();
    Cause { title: (*title).to_owned(), cases: cases.iter().map(|line| case(line)).collect() }
}

fn case(line: &str) -> Case {
    let parts: Vec<&str> = line.split(" ### ").map(str::trim).collect();
    assert!(
        matches!(parts.len(), 3 | 4),
        "not STATEMENT ### POSTGRESQL ### PARTITA [### TOLERANCE]: {line}"
    );
    let regex = |part: &str| {
        (part != "*").then(|| {
            Regex::new(&format!("(?s){part}")).unwrap_or_else(|error| panic!("{line}: {error}"))
        })
    };
    let tolerance = parts
        .get(3)
        .map(|name| Tolerance::named(name).unwrap_or_else(|| panic!("unknown tolerance: {line}")));
    Case { patterns: [regex(parts[0]), regex(parts[1]), regex(parts[2])], tolerance }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::differential::random::Random;
    use crate::differential::report::Report;
    use crate::differential::statement::{Protocol, Statement};
    use crate::differential::tolerance::tests::answers;

    const INT8: u32 = 20;
    const FLOAT8: u32 = 701;
    const NUMERIC: u32 = 1700;

    fn is_excused(
        known: &Known,
        feature: &str,
        sql: &str,
        ty: u32,
        postgresql: &[&str],
        partita: &[&str],
    ) -> bool {
        let statement = Statement {
            protocol: Protocol::Simple,
            ..Statement::new(feature, sql.to_owned(), vec![], &mut Random::new(1, ""))
        };
        let answers = answers(ty, false, postgresql, partita);
        let mut report = Report::default();
        report.add(&statement, &answers.postgresql, &answers.partita);
        known.cause_of(&report.differences[0]).is_some()
    }

    #[test]
    fn rounding_is_excused_but_a_wrong_aggregate_is_not() {
        let known = Known::read();
        let excused = |sql, ty, a, b| is_excused(&known, "9.21 aggregates", sql, ty, &[a], &[b]);
        assert!(excused("SELECT stddev(f) FROM g", FLOAT8, "0.3", "0.30000000000000004"));
        assert!(excused("SELECT sum(DISTINCT n) FROM g", NUMERIC, "4.4", "4.40"));
        assert!(!excused("SELECT stddev(f) FROM g", FLOAT8, "0.3", "0.3000001"));
        assert!(!excused("SELECT sum(f) FROM g", FLOAT8, "33.5", "34"));
        assert!(!excused(
            "SELECT sum(a) FROM g",
            INT8,
            "7000000000000000000",
            "7000000000000000001"
        ));
        assert!(!excused("SELECT sum(n) FROM g", NUMERIC, "4.4", "4.40"));
        assert!(!excused("SELECT avg(DISTINCT n) FROM g", NUMERIC, "4.4", "4.5"));
        assert!(!excused("SELECT max(n) FROM g", NUMERIC, "4.4", "2.25"));
    }

    #[test]
    fn wrong_cube_roots_and_set_operations_are_not_excused() {
        let known = Known::read();
        let root = |found| {
            is_excused(&known, "9.3 mathematics", "SELECT cbrt(27)", FLOAT8, &["3"], &[found])
        };
        assert!(root("3.0000000000000004") && !root("3.0001"));
        let union = |found| {
            is_excused(
                &known,
                "SELECT: set operations",
                "SELECT n FROM g UNION SELECT 0",
                NUMERIC,
                &["0", "1"],
                found,
            )
        };
        assert!(
            union(&["0.00", "1"]) && !union(&["0", "2"]) && !union(&["0"]) && !union(&["1", "0"])
        );
    }

    #[test]
    fn patterns_alone_never_excuse_a_value() {
        let known = Known(vec![cause(&["anything", "* ### * ### *"])]);
        assert!(!is_excused(&known, "expressions", "SELECT 1", INT8, &["1"], &["2"]));
    }

    #[test]
    fn the_compatibility_page_lists_every_cause() {
        let page = std::fs::read_to_string(
            crate::workspace_directory().join("docs/reference/compatibility.md"),
        )
        .unwrap();
        for cause in Known::read().0 {
            assert!(
                page.contains(&cause.title),
                "docs/reference/compatibility.md lacks: {}",
                cause.title
            );
        }
    }
}
