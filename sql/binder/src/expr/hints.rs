//! PostgreSQL's hints for a name that does not exist.

use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use syntax::ast::{FromItem, ObjectName, SourceKind};

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::context::scope::ScopeTable;
use crate::error::{BindError, Unresolved};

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
        if matches!(name, "ctid" | "xmin" | "xmax" | "cmin" | "cmax")
            && env.scope.columns().any(|column| column.name == common::row::TABLE_OID)
        {
            return BindError::unsupported(format!("the system column {name} in this place"));
        }
        let shown = table.map_or_else(|| format!("\"{name}\""), |table| format!("{table}.{name}"));
        let report =
            Report::new(SqlState::UNDEFINED_COLUMN, format!("column {shown} does not exist"));
        let mut nearest = NearestColumns { distance: DISTANCE_MAX + 1, found: Vec::new() };
        let mut level = Some(env);
        while let Some(around) = level {
            for item in around.scope.tables.iter().filter(|item| !item.name.is_empty()) {
                let penalty = table.map_or(0, |table| levenshtein(table, &item.name));
                for column in item.columns.iter().filter(|column| !column.name.is_empty()) {
                    let distance = levenshtein(&column.name, name);
                    // More than half of the characters are others.
                    if distance <= name.len() / 2 {
                        nearest.consider(
                            distance + penalty,
                            &format!("{}.{}", item.name, column.name),
                        );
                    }
                }
            }
            level = around.outer;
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
        let named = self.relation(&ObjectName::new([table]).into()).ok();
        let is_it = |item: &&ScopeTable, oid: Oid| {
            item.columns.iter().any(|column| column.origin.is_some_and(|(of, _)| of == oid))
        };
        let mut level = Some(env);
        while let (Some(around), Some(info)) = (level, &named) {
            if let Some(item) =
                around.scope.tables.iter().find(|item| is_it(item, info.oid) && item.name != table)
            {
                let message =
                    format!("invalid reference to FROM-clause entry for table \"{table}\"");
                return Report::new(SqlState::UNDEFINED_TABLE, message)
                    .with_hint(format!(
                        "Perhaps you meant to reference the table alias \"{}\".",
                        item.name
                    ))
                    .into();
            }
            level = around.outer;
        }
        crate::context::scope::missing_from(table)
    }

    /// A name that an item of a FROM clause did not find: another item may have it, which it cannot
    /// see.
    pub(crate) fn out_of_reach(&self, items: &[FromItem], error: BindError) -> BindError {
        const REACH: &str = "but it cannot be referenced from this part of the query.";
        let BindError::Unresolved(report, missing) = &error else { return error };
        for source in items.iter().flat_map(FromItem::sources) {
            let (SourceKind::Relation(relation, _), Some(table)) = (&source.kind, source.name())
            else {
                continue;
            };
            let (report, table) = (Report::clone(report), &table.name);
            let has = |name: &String| {
                self.relation(relation)
                    .is_ok_and(|info| info.columns.iter().any(|it| it.name == *name))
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
