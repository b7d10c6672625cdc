//! The queries of the logic tests that Partita answers correctly by themselves, but not in some
//! context ([`super::contexts`]).
//!
//! `slt/context_failures.txt` has a line for each:
//! `file | contexts | a part of the query | reason`. A line excuses one query, and fails the test
//! when that query passes, so the list cannot outlive a bug or hide a new one.

use super::contexts::Context;

const LIST: &str = "sql/slt/context_failures.txt";

/// The known failures of one file.
#[derive(Debug, Default)]
pub(super) struct KnownFailures {
    /// Those that have not occurred yet, each with a part of its query.
    expected: Vec<(Context, String)>,
}

impl KnownFailures {
    /// Those of a file, named by its path below `slt`.
    pub(super) fn of(file: &str) -> Self {
        let directory = crate::crate_directory();
        let mut expected = Vec::new();
        for line in std::fs::read_to_string(directory.join(LIST))
            .unwrap()
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            let [name, contexts, part, _reason] = line.split(" | ").collect::<Vec<_>>()[..] else {
                panic!("{LIST}: not four fields: {line}")
            };
            assert!(
                directory.join("sql/slt").join(name).exists(),
                "{LIST} names {name}, which does not exist"
            );
            for word in contexts.split(' ').filter(|_| name == file) {
                let context = Context::ALL.into_iter().find(|context| context.name() == word);
                expected.push((
                    context.unwrap_or_else(|| panic!("{LIST}: no context is called {word}")),
                    part.to_owned(),
                ));
            }
        }
        Self { expected }
    }

    /// Whether this failure is listed. An entry is used up by the first failure that matches it.
    pub(super) fn excuses(&mut self, sql: &str, context: Context) -> bool {
        let found = self
            .expected
            .iter()
            .position(|(listed, part)| *listed == context && sql.contains(part));
        found.map(|at| self.expected.remove(at)).is_some()
    }

    /// A complaint for each listed failure that has not occurred.
    pub(super) fn unused(&self) -> impl Iterator<Item = String> {
        self.expected.iter().map(|(context, part)| {
            format!("remove from {LIST}: no query with `{part}` fails in a {}", context.name())
        })
    }
}
