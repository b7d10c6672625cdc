//! The checks that are derived from the catalog when a scenario has ended.
//!
//! `tests/transactions/crossings/checks.sql` has one query for each, after a line `-- KIND NAME:
//! description`. A query returns a label and a statement for each object that it finds.

use super::Failure;
use super::history::{History, shown};
use super::sessions::Outcome;
use crate::client::Answer;

/// What a database holds: the answers of the statements of the kind `contents`, by label.
pub(super) type Contents = std::collections::BTreeMap<String, Answer>;

/// Runs a statement in the database that is checked.
pub(super) type Query<'a> = &'a mut dyn FnMut(&str) -> Outcome;

#[derive(Clone, Debug)]
struct Check {
    kind: String,
    name: String,
    sql: String,
}

/// All checks of the file.
#[derive(Debug)]
pub(super) struct CatalogChecks(Vec<Check>);

impl CatalogChecks {
    pub(super) fn load() -> Self {
        let text = std::fs::read_to_string(super::data_directory().join("checks.sql")).unwrap();
        let check = |block: &str| {
            let (head, _) = block.strip_prefix("-- ")?.split_once(':')?;
            let (kind, name) = head.split_once(' ')?;
            let is_known = ["contents", "constraint", "storage"].contains(&kind);
            is_known.then(|| Check { kind: kind.into(), name: name.into(), sql: block.into() })
        };
        // The first block describes the file.
        let blocks = text.split("\n\n").skip(1);
        Self(blocks.map(|it| check(it).unwrap_or_else(|| panic!("no check: {it}"))).collect())
    }

    /// The checks that can give a failure of this class. The rows are always read.
    pub(super) fn narrowed(&self, class: &str) -> Self {
        let is_needed = |check: &&Check| {
            check.name == "rows" || class.contains(&check.name) || class.contains("dump")
        };
        Self(self.0.iter().filter(is_needed).cloned().collect())
    }

    pub(super) fn contents(&self, query: Query<'_>) -> Result<Contents, Failure> {
        let mut contents = Contents::new();
        for check in self.0.iter().filter(|check| check.kind == "contents") {
            for (label, sql) in check.statements(query)? {
                contents.insert(format!("{} {label}", check.name), check.answer(&sql, query)?);
            }
        }
        Ok(contents)
    }

    /// Runs the checks of a kind. A row that one of their statements returns is a violation.
    pub(super) fn verify(
        &self,
        kind: &str,
        history: &History,
        query: Query<'_>,
    ) -> Result<(), Failure> {
        for check in self.0.iter().filter(|it| it.kind == kind && history.allows(&it.name)) {
            for (label, sql) in check.statements(query)? {
                let answer = check.answer(&sql, query)?;
                if !answer.rows.is_empty() {
                    let detail = format!("{label}: {sql}\n{}", shown(&Ok(answer)));
                    return Err(Failure::new(format!("violated: {}", check.name), detail));
                }
            }
        }
        Ok(())
    }
}

impl Check {
    fn statements(&self, query: Query<'_>) -> Result<Vec<(String, String)>, Failure> {
        let pair = |row: Vec<Option<String>>| match &row[..] {
            [Some(label), Some(sql)] => Ok((label.clone(), sql.clone())),
            _ => {
                Err(Failure::new(format!("incomplete catalog: {}", self.name), format!("{row:?}")))
            }
        };
        self.answer(&self.sql, query)?.rows.into_iter().map(pair).collect()
    }

    fn answer(&self, sql: &str, query: Query<'_>) -> Result<Answer, Failure> {
        query(sql).map_err(|report| {
            let class = format!("the check {} fails: {}", self.name, report.code);
            Failure::new(class, format!("{sql}\n{report}"))
        })
    }
}
