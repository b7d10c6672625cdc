//! The [nested queries](super::queries) over views and WITH queries, which read each other and are
//! read any number of times, at any depth.
//!
//! Each has a text column `t` beside `x`, `y` and `z`, whose collation or domain its readers depend
//! on. Some call `counted`, and the statement's last row tells how often that has happened.

use super::Source;
use super::queries::Writer;
use crate::differential::statement::Statement;

const FEATURE: &str = "SELECT: WITH queries and views";
const STATEMENTS: usize = 1_500;
/// Of `tables.sql`.
const VIEWS: [&str; 3] = ["paired", "paired_again", "guarded"];
/// The order of these letters differs between the collations.
const LETTERS: &str = "(ARRAY['a', 'B', 'c', 'D'])";
const TEXT_FORMS: [&str; 4] = [" COLLATE \"C\"", " COLLATE \"en-x-icu\"", "::code", "::code"];

/// The queries.
pub fn statements(source: &Source<'_>) -> Vec<Statement> {
    let mut writer = Writer::new(source.random(FEATURE));
    let statement = |number| {
        writer.begin(number);
        let sql = writer.counting_statement();
        Statement::new(FEATURE, sql, Vec::new(), &mut writer.random).in_any_order()
    };
    (0..STATEMENTS).map(statement).collect()
}

impl Writer {
    /// The calls are counted after all rows of the counting queries have been read. So it does not
    /// matter how far their other readers come.
    fn counting_statement(&mut self) -> String {
        self.named = VIEWS.map(str::to_owned).to_vec();
        let (mut definitions, mut rows) = (Vec::new(), vec!["0".to_owned()]);
        for _ in 0..=self.random.below(3) {
            let counts = self.random.percent(40);
            definitions.push(self.definition(&[], counts));
            let name = self.named.last().filter(|_| counts);
            rows.extend(name.map(|name| format!("(SELECT count(*) FROM {name})")));
        }
        format!(
            "WITH {} ({}) UNION ALL SELECT calls_after({}), NULL, NULL",
            definitions.join(", "),
            self.query(3, &[]),
            rows.join(" + ")
        )
    }

    /// A query with a WITH clause of its own, which may name the columns of enclosing queries.
    pub(super) fn nested_with(&mut self, width: usize, seen: &[String]) -> String {
        let definition = self.definition(seen, false);
        let (query, name) = (self.query(width, seen), self.name());
        self.named.pop();
        format!("SELECT * FROM (WITH {definition} SELECT * FROM ({query}) {name}) {name}")
    }

    /// Defines a WITH query, which is in scope from now on.
    fn definition(&mut self, seen: &[String], counts: bool) -> String {
        let (query, name) = (self.query(3, seen), self.name());
        let x = match counts {
            true => self.random.word(&["counted(x::int)", "coalesce(x, 0) + (SELECT counted(0))"]),
            false => "x",
        };
        let y = self.random.word(&["y", "y", "y::int::small"]);
        let t = format!("{LETTERS}[abs(z::int) % 4 + 1]{}", self.random.word(&TEXT_FORMS));
        let how = self.random.word(&["", "", "MATERIALIZED ", "NOT MATERIALIZED "]);
        self.named.push(name.clone());
        format!("{name} AS {how}(SELECT {x} AS x, {y} AS y, z, {t} AS t FROM ({query}) s)")
    }

    /// A read of a view or a WITH query, most often of the newest, with the columns `x`, `y`, `z`.
    /// They have no domain, which the first term of a recursive query must not have.
    pub(super) fn named_relation(&mut self) -> String {
        let newest = self.named.last().filter(|_| self.random.percent(50));
        let name = newest.unwrap_or_else(|| self.random.pick(&self.named)).clone();
        match self.random.below(5) {
            0 => format!("(SELECT x, y + 0 AS y, z FROM {name} WHERE t < 'b')"),
            1 => format!("(SELECT x, y + 0 AS y, (t > 'C')::int AS z FROM {name})"),
            _ => format!("(SELECT x, y + 0 AS y, z FROM {name})"),
        }
    }
}
