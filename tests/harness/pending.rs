//! `slt/pending.txt` names the records of logic tests that Partita does not pass yet. They are run
//! all the same.
//!
//! A line is `file | the record's SQL | reason`, and excuses one difference. The SQL is the line
//! that a failure shows after `[SQL]`. A listed record that passes is a failure too, so the list
//! can neither outlive a bug nor hide a new one.

use std::collections::BTreeMap;

const LIST: &str = "sql/slt/pending.txt";

/// The listed records of one file.
#[derive(Clone, Debug, Default)]
pub struct Pending {
    records: Vec<String>,
}

impl Pending {
    /// Returns the differences of one run that no line excuses.
    pub fn unlisted(&self, differences: &[String]) -> Vec<String> {
        let mut unlisted = differences.to_vec();
        for sql in &self.records {
            if let Some(at) = unlisted.iter().position(|found| is_about(found, sql)) {
                unlisted.remove(at);
            }
        }
        unlisted
    }

    /// Returns the unlisted differences of all runs, and a complaint for each listed record that
    /// differs in none of them.
    pub fn judge(&self, runs: &[Vec<String>]) -> Vec<String> {
        let mut failures: Vec<String> = runs.iter().flat_map(|run| self.unlisted(run)).collect();
        for sql in &self.records {
            if !runs.iter().flatten().any(|found| is_about(found, sql)) {
                failures.push(format!("remove from {LIST}, since it does not differ: {sql}"));
            }
        }
        failures
    }
}

/// Reads the listed records by file.
pub fn pending() -> BTreeMap<String, Pending> {
    parse(&std::fs::read_to_string(crate::crate_directory().join(LIST)).unwrap())
}

fn is_about(difference: &str, sql: &str) -> bool {
    difference.lines().any(|line| line.strip_prefix("[SQL] ") == Some(sql))
}

fn parse(text: &str) -> BTreeMap<String, Pending> {
    let mut files = BTreeMap::<String, Pending>::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let fields = line.rsplit_once(" | ").and_then(|(rest, _reason)| rest.split_once(" | "));
        let (file, sql) = fields.unwrap_or_else(|| panic!("{LIST}: not three fields: {line}"));
        files.entry(file.to_owned()).or_default().records.push(sql.to_owned());
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_listed_records_must_differ() {
        let files = parse("# comment\n\na.slt | select 1 | 2 | a reason\n");
        let failures = |differing: &[&str]| {
            let run = differing.iter().map(|sql| format!("query failed\n[SQL] {sql}\nat a.slt:1"));
            files["a.slt"].judge(&[run.collect(), Vec::new()]).len()
        };
        assert_eq!(failures(&["select 1 | 2"]), 0);
        assert_eq!(failures(&[]), 1);
        assert_eq!(failures(&["select 1 | 2", "select 1 | 2"]), 1);
        assert_eq!(failures(&["select 1 | 23"]), 2);
    }
}
