//! Queries of any shape: joins, subqueries, groups, windows and set operations inside of each
//! other, with references across all levels.
//!
//! Every relation has the whole-number columns `x`, `y` and `z`, so that any part fits any
//! position. Nothing here can fail or depends on the order in which rows are read: a difference is
//! a fault of binding or planning.

use super::Source;
use crate::differential::random::Random;
use crate::differential::statement::Statement;

const FEATURE: &str = "SELECT: nested queries";
const STATEMENTS: usize = 6_000;
/// How many subqueries, joins and the like one statement has at most.
const PARTS_MAX: usize = 6;
/// Of `tables.sql`.
const TABLES: [&str; 8] =
    ["hashed", "hashed", "ranged", "ranged", "heap", "heap", "mixed", "vacant"];
/// Frames that take equal rows alike.
const FRAMES: [&str; 6] = [
    "",
    "",
    " DESC",
    " RANGE BETWEEN 1 PRECEDING AND 1 FOLLOWING",
    " GROUPS 1 PRECEDING EXCLUDE GROUP",
    " NULLS FIRST RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING",
];
const COMPARISONS: [&str; 7] = ["=", "=", "=", "<>", "<", ">=", ">"];

/// The queries.
pub fn statements(source: &Source<'_>) -> Vec<Statement> {
    let mut writer = Writer::new(source.random(FEATURE));
    let statement = |number| {
        writer.begin(number);
        let query = writer.query(3, &[]);
        match writer.random.percent(30) {
            true => Statement::new(
                FEATURE,
                format!("SELECT * FROM ({query}) o ORDER BY y, x DESC, z"),
                Vec::new(),
                &mut writer.random,
            ),
            false => Statement::new(FEATURE, query, Vec::new(), &mut writer.random).in_any_order(),
        }
    };
    (0..STATEMENTS).map(statement).collect()
}

fn columns_of(item: &str) -> Vec<String> {
    ["x", "y", "z"].iter().map(|column| format!("{item}.{column}")).collect()
}

/// Writes one query after the other. `seen` are the values in scope, the innermost last.
pub(super) struct Writer {
    pub(super) random: Random,
    /// The views and WITH queries in scope. Without any, none are defined either.
    pub(super) named: Vec<String>,
    names: usize,
    parts_left: usize,
}

impl Writer {
    pub(super) fn new(random: Random) -> Self {
        Self { random, named: Vec::new(), names: 0, parts_left: 0 }
    }

    /// Begins the statement with this number.
    pub(super) fn begin(&mut self, number: usize) {
        (self.names, self.parts_left) = (0, 1 + number % PARTS_MAX);
    }

    /// A table, a view or a WITH query.
    fn table(&mut self) -> String {
        if self.named.is_empty() || self.random.percent(25) {
            return self.random.word(&TABLES).to_owned();
        }
        self.named_relation()
    }

    /// Whether one more part comes here.
    fn grows(&mut self, percent: u32) -> bool {
        let grows = self.parts_left > 0 && self.random.percent(percent);
        self.parts_left -= usize::from(grows);
        grows
    }

    pub(super) fn name(&mut self) -> String {
        self.names += 1;
        format!("t{}", self.names)
    }

    pub(super) fn query(&mut self, width: usize, seen: &[String]) -> String {
        if !self.named.is_empty() && self.grows(15) {
            return self.nested_with(width, seen);
        }
        let mut query = self.select(width, seen);
        if self.grows(12) {
            let operator = self.random.word(&[
                "UNION",
                "UNION ALL",
                "UNION ALL",
                "INTERSECT",
                "INTERSECT ALL",
                "EXCEPT",
                "EXCEPT ALL",
            ]);
            query = format!("({query}) {operator} ({})", self.query(width, seen));
        }
        if self.random.percent(15) {
            let key = |at| {
                format!(
                    "{at}{}",
                    self.random.word(&["", "", " DESC", " NULLS FIRST", " DESC NULLS LAST"])
                )
            };
            let order = (1..=width).map(key).collect::<Vec<_>>().join(", ");
            query = format!(
                "{query} ORDER BY {order} {}",
                self.random.word(&["LIMIT 1", "LIMIT 3", "OFFSET 2", "LIMIT 2 OFFSET 1"])
            );
        }
        query
    }

    fn select(&mut self, width: usize, outer: &[String]) -> String {
        if !outer.is_empty() && self.random.percent(8) {
            return format!("SELECT {}", self.outputs(width, outer));
        }
        let (mut rest, mut own) = self.joined(outer);
        let mut seen = [outer, &own].concat();
        if self.random.percent(60) {
            rest = format!("{rest} WHERE {}", self.condition(&seen));
        }
        let has_sets = self.random.percent(7);
        if has_sets {
            // Without an optimisation barrier, PostgreSQL 15 assumes that columns which are equal
            // or constant before grouping sets still are after them.
            let name = self.name();
            rest = format!("(SELECT {} FROM {rest} OFFSET 0) {name}", self.outputs(3, &seen));
            own = columns_of(&name);
            seen = [outer, &own].concat();
        }
        let (first, second) = (self.random.pick(&own).clone(), self.random.pick(&own).clone());
        let aggregate = self.aggregate(&own, &seen);
        if has_sets || self.random.percent(22) {
            seen = outer.to_vec();
            if has_sets || self.random.percent(65) {
                let kind = if has_sets {
                    self.random.word(&["ROLLUP", "CUBE", "GROUPING SETS"])
                } else {
                    ""
                };
                rest = format!("{rest} GROUP BY {kind} ({first}, {second})");
                seen.extend([first, second]);
            }
            seen.push(aggregate);
            if self.random.percent(40) {
                seen.push(self.aggregate(&own, &own));
            }
            if self.random.percent(30) {
                rest = format!("{rest} HAVING {}", self.condition(&seen));
            }
        } else if self.random.percent(10) {
            let last = if self.random.percent(30) { self.window(&own) } else { second };
            let outputs = [
                format!("{} AS x", self.window(&own)),
                format!("{first} AS y"),
                format!("{last} AS z"),
            ];
            return format!("SELECT {} FROM {rest}", outputs[..width].join(", "));
        }
        format!(
            "SELECT {}{} FROM {rest}",
            if self.random.percent(10) { "DISTINCT " } else { "" },
            self.outputs(width, &seen)
        )
    }

    fn window(&mut self, own: &[String]) -> String {
        let call = self
            .random
            .word(&["rank()", "dense_rank()", "count(*)", "sum(_)", "min(_)", "max(_)"])
            .replace('_', self.random.pick(own).as_str());
        let parts = if self.random.percent(70) {
            format!("PARTITION BY {} ", self.random.pick(own))
        } else {
            String::new()
        };
        format!(
            "{call} OVER ({parts}ORDER BY {}{})",
            self.random.pick(own),
            self.random.word(&FRAMES)
        )
    }

    fn outputs(&mut self, width: usize, seen: &[String]) -> String {
        let output = |name: &&str| match self.random.below(50) {
            0 => format!("unnest(ARRAY[{}, {}]) AS {name}", self.leaf(seen), self.leaf(seen)),
            1 => format!("generate_series(1, {}::int % 3) AS {name}", self.leaf(seen)),
            _ => format!("{} AS {name}", self.value(seen)),
        };
        ["x", "y", "z"][..width].iter().map(output).collect::<Vec<_>>().join(", ")
    }

    /// An aggregate of the query whose columns are `own`.
    fn aggregate(&mut self, own: &[String], seen: &[String]) -> String {
        let call = format!(
            "{}{})",
            self.random.word(&["count(", "count(DISTINCT ", "sum(", "min(", "max("]),
            self.random.pick(own)
        );
        if self.random.percent(15) {
            format!("{call} FILTER (WHERE {} > 1)", self.leaf(seen))
        } else {
            call
        }
    }

    /// The text of a FROM clause, and its columns.
    fn joined(&mut self, outer: &[String]) -> (String, Vec<String>) {
        let (mut text, mut own) = self.item("", outer);
        while self.grows(35) {
            let kind = self.random.word(&[
                "JOIN",
                "JOIN",
                "LEFT JOIN",
                "LEFT JOIN",
                "RIGHT JOIN",
                "FULL JOIN",
            ]);
            let is_lateral = matches!(kind, "JOIN" | "LEFT JOIN") && self.random.percent(40);
            let (right, columns) = if is_lateral {
                self.item("LATERAL ", &[outer, &own].concat())
            } else {
                self.item("", outer)
            };
            let equal = format!("{} = {}", self.random.pick(&own), self.random.pick(&columns));
            own.extend(columns);
            let seen = [outer, &own].concat();
            let on = match self.random.below(6) {
                0 => "true".to_owned(),
                1 if kind != "FULL JOIN" => self.condition(&seen),
                3 if kind != "FULL JOIN" => equal.replace('=', "IS NOT DISTINCT FROM"),
                2 => format!("{equal} AND {}", self.condition(&seen)),
                _ => equal,
            };
            text = format!("{text} {kind} {right} ON {on}");
        }
        (text, own)
    }

    fn item(&mut self, lateral: &str, seen: &[String]) -> (String, Vec<String>) {
        let name = self.name();
        let text = if !self.grows(25) && lateral.is_empty() {
            format!("{} {name}", self.table())
        } else {
            match self.random.below(14) {
                0 => format!(
                    "{lateral}(VALUES ({}, 1, {}), (2, {}, 3)) {name} (x, y, z)",
                    self.value(seen),
                    self.leaf(seen),
                    self.leaf(seen)
                ),
                1 => format!(
                    "unnest(ARRAY[{}, 2], ARRAY[{}]) WITH ORDINALITY {name} (x, y, z)",
                    self.value(seen),
                    self.leaf(seen)
                ),
                2 => format!(
                    "{lateral}(WITH w AS ({}) SELECT a.x, b.y, z FROM w a FULL JOIN w b USING \
                     (z)) {name}",
                    self.query(3, seen)
                ),
                3 => {
                    let limit = self.random.word(&["", "LIMIT 2", "OFFSET 1", "LIMIT 2 OFFSET 2"]);
                    format!(
                        "{lateral}(SELECT x, y, z FROM ({}) s ORDER BY z - y, x, y, z {limit}) \
                         {name}",
                        self.query(3, seen)
                    )
                }
                4 => format!(
                    "{lateral}(SELECT DISTINCT ON (y) * FROM ({}) s ORDER BY y, x DESC, z) {name}",
                    self.query(3, seen)
                ),
                5 => {
                    let step = format!(
                        "SELECT s.x::int, r.x::int, s.y::int FROM r JOIN {} s ON r.y = s.z",
                        self.table()
                    );
                    format!(
                        "{lateral}(WITH RECURSIVE r AS (({}) UNION {step}) TABLE r) {name}",
                        self.query(3, seen)
                    )
                }
                _ => format!("{lateral}({}) {name}", self.query(3, seen)),
            }
        };
        (text, columns_of(&name))
    }

    fn leaf(&mut self, seen: &[String]) -> String {
        if seen.is_empty() || self.random.percent(15) {
            return self.random.word(&["0", "1", "2", "3", "NULL::int"]).to_owned();
        }
        self.random.pick(seen).clone()
    }

    fn value(&mut self, seen: &[String]) -> String {
        if self.grows(12) {
            let name = self.name();
            let own = columns_of(&name);
            let (inside, table) = ([seen, &own].concat(), self.table());
            let from = format!(
                "FROM {table} {name} WHERE {} = {}",
                self.random.pick(&own),
                self.leaf(seen)
            );
            return match self.random.below(5) {
                0 => format!("(SELECT x FROM ({}) {name} ORDER BY 1 LIMIT 1)", self.query(1, seen)),
                1 => format!("cardinality(ARRAY({}))", self.query(1, seen)),
                2 => format!("(SELECT coalesce({}, 2) + 1 {from})", self.aggregate(&own, &inside)),
                3 => format!(
                    "(SELECT {} {from} AND {})",
                    self.aggregate(&own, &inside),
                    self.condition(&inside)
                ),
                _ => format!("(SELECT {} {from})", self.aggregate(&own, &inside)),
            };
        }
        match self.random.below(24) {
            0 => format!("({} + {})", self.value(seen), self.leaf(seen)),
            1 => format!("coalesce({}, {})", self.leaf(seen), self.value(seen)),
            2 => format!("nullif({}, {})", self.value(seen), self.leaf(seen)),
            3 => format!(
                "CASE WHEN {} THEN {} ELSE {} END",
                self.condition(seen),
                self.value(seen),
                self.leaf(seen)
            ),
            4 | 5 => format!("({})::int", self.condition(seen)),
            _ => self.leaf(seen),
        }
    }

    fn condition(&mut self, seen: &[String]) -> String {
        let (not, comparison) = (self.random.word(&["", "NOT "]), self.random.word(&COMPARISONS));
        if self.grows(35) {
            return match self.random.below(7) {
                0 | 1 => format!("{not}EXISTS ({})", self.query(1, seen)),
                2..=4 => format!("{} {not}IN ({})", self.value(seen), self.query(1, seen)),
                5 => format!(
                    "({}, {}) {not}IN ({})",
                    self.leaf(seen),
                    self.leaf(seen),
                    self.query(2, seen)
                ),
                _ => format!(
                    "{} {comparison} {} ({})",
                    self.value(seen),
                    self.random.word(&["ANY", "ALL"]),
                    self.query(1, seen)
                ),
            };
        }
        match self.random.below(12) {
            0 => format!("{not}({} AND {})", self.condition(seen), self.condition(seen)),
            1 | 2 => format!("{not}({} OR {})", self.condition(seen), self.condition(seen)),
            3 => format!("{} IS {not}NULL", self.value(seen)),
            4 => format!("{} IS {not}DISTINCT FROM {}", self.leaf(seen), self.value(seen)),
            5 => {
                format!("{} {not}IN (1, {}, {})", self.leaf(seen), self.leaf(&[]), self.leaf(seen))
            }
            _ => format!("{} {comparison} {}", self.leaf(seen), self.value(seen)),
        }
    }
}
