//! PostgreSQL's hints for a name that does not exist.

use common::error::Report;
use common::sqlstate::SqlState;
use syntax::ast::{self, ObjectName};

use crate::context::Binder;
use crate::error::{BindError, Unresolved};
use crate::scope::{Entry, Environment, missing_from};

/// Names that differ by more are not alike.
const DISTANCE_MAX: usize = 3;

/// The columns that are nearest to a name: two at most, and none when there are more of them.
struct NearestColumns {
    /// What a column must not be farther than.
    distance: usize,
    found: Vec<String>,
}

impl NearestColumns {
    fn consider(&mut self, distance: usize, shown: &str) {
        if distance < self.distance {
            self.distance = distance;
            self.found = vec![shown.to_owned()];
        } else if distance == self.distance {
            match self.found.len() {
                2 => {
                    self.found.clear();
                    self.distance = distance.saturating_sub(1);
                }
                0 if self.distance > DISTANCE_MAX => {}
                _ => self.found.push(shown.to_owned()),
            }
        }
    }
}

impl Binder<'_> {
    /// 42703 for `name` or `table.name`, with the columns that are most like it.
    pub(crate) fn missing_column(
        &self,
        table: Option<&str>,
        name: &str,
        env: &Environment<'_>,
    ) -> BindError {
        let shown = table.map_or_else(|| format!("\"{name}\""), |table| format!("{table}.{name}"));
        let report =
            Report::new(SqlState::UNDEFINED_COLUMN, format!("column {shown} does not exist"));
        let mut nearest = NearestColumns { distance: DISTANCE_MAX + 1, found: Vec::new() };
        let entries = env.levels().flat_map(|level| &level.scope.entries);
        for item in entries.map(|entry| &entry.item).filter(|item| !item.name.is_empty()) {
            let penalty = table.map_or(0, |table| levenshtein(table, &item.name));
            for column in item.columns.iter().filter(|column| !column.name.is_empty()) {
                let distance = levenshtein(&column.name, name);
                // More than half of the characters are others.
                if distance <= name.len() / 2 {
                    nearest.consider(distance + penalty, &format!("{}.{}", item.name, column.name));
                }
            }
        }

        let hint = match nearest.found.as_slice() {
            [one] => Some(format!("Perhaps you meant to reference the column \"{one}\".")),
            [one, other] => Some(format!(
                "Perhaps you meant to reference the column \"{one}\" or the column \"{other}\"."
            )),
            _ => None,
        };
        let report = report.with(|report| report.hint = hint);
        match table {
            Some(_) => report.into(),
            None => BindError::Unresolved(report, Unresolved::Column(name.to_owned())),
        }
    }

    /// 42P01 for a table that no FROM item is called by; one that has another name here is
    /// mentioned.
    pub(crate) fn missing_item(&self, table: &str, env: &Environment<'_>) -> BindError {
        let Ok(named) = self.relation(&ObjectName::new([table]).into()) else {
            return missing_from(table);
        };
        let is_it = |entry: &&Entry| {
            entry.item.name != table
                && entry.relation.as_ref().is_some_and(|it| it.oid == named.info.oid)
        };
        let Some(entry) = env.levels().flat_map(|level| &level.scope.entries).find(is_it) else {
            return missing_from(table);
        };
        let message = format!("invalid reference to FROM-clause entry for table \"{table}\"");
        let hint =
            format!("Perhaps you meant to reference the table alias \"{}\".", entry.item.name);
        Report::new(SqlState::UNDEFINED_TABLE, message).with_hint(hint).into()
    }

    /// A name that an item of a FROM clause did not find: another item may have it, which it cannot
    /// see.
    pub(crate) fn out_of_reach(&self, items: &[ast::FromItem], error: BindError) -> BindError {
        const REACH: &str = "but it cannot be referenced from this part of the query.";
        let BindError::Unresolved(report, missing) = &error else { return error };
        for source in items.iter().flat_map(ast::FromItem::sources) {
            let (ast::SourceKind::Relation(relation, _), Some(table)) =
                (&source.kind, source.name())
            else {
                continue;
            };
            let (report, table) = (Report::clone(report), &table.name);
            let has = |name: &String| {
                self.relation(relation)
                    .is_ok_and(|found| found.info.columns.iter().any(|it| it.name == *name))
            };
            match missing {
                Unresolved::Item(name) if name == table => {
                    let message =
                        format!("invalid reference to FROM-clause entry for table \"{table}\"");
                    let hint = format!("There is an entry for table \"{table}\", {REACH}");
                    return report.with(|report| report.message = message).with_hint(hint).into();
                }
                Unresolved::Column(name) if has(name) => {
                    let hint =
                        format!("There is a column named \"{name}\" in table \"{table}\", {REACH}");
                    return report.with_hint(hint).into();
                }
                _ => {}
            }
        }
        error
    }
}

/// How many bytes have to be put in, taken out or replaced.
fn levenshtein(left: &str, right: &str) -> usize {
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (at, a) in left.bytes().enumerate() {
        let mut diagonal = at;
        row[0] = at + 1;
        for (position, b) in right.bytes().enumerate() {
            let replaced = diagonal + usize::from(a != b);
            diagonal = row[position + 1];
            row[position + 1] = replaced.min(row[position] + 1).min(diagonal + 1);
        }
    }
    row[right.len()]
}

#[cfg(test)]
mod tests {
    use super::levenshtein;

    #[test]
    fn distances() {
        assert_eq!(
            [
                levenshtein("id", "idd"),
                levenshtein("kitten", "sitting"),
                levenshtein("", "ab"),
                levenshtein("x", "x")
            ],
            [1, 3, 2, 0]
        );
    }
}
