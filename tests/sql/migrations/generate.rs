//! The statements of a random migration, over the tables `t` and `u`. Both keep their column `id`;
//! all values are small numbers, whatever the type, so that they collide and convert.

use tests::differential::random::Random;

const TABLES: [&str; 2] = ["t", "u"];
const TYPES: [&str; 4] = ["int", "bigint", "text", "numeric"];
const VALUES: usize = 8;
const LAYOUTS: [&str; 4] = [
    "",
    " WITH (partitions = 4)",
    " PARTITION BY HASH (id) WITH (partitions = 3)",
    " PARTITION BY RANGE (id) SPLIT AT VALUES ((4), (9))",
];

/// What exists, as pairs of a table and a name.
pub(crate) struct Schema {
    /// All but `id`.
    columns: Vec<Vec<String>>,
    indexes: Vec<Vec<String>>,
    constraints: Vec<Vec<String>>,
}

impl Schema {
    /// Reads it from PostgreSQL's catalogs.
    pub(crate) fn read(mut rows: impl FnMut(&str) -> Vec<Vec<String>>) -> Self {
        let mut names = |table: &str, name: &str, from: &str| {
            rows(&format!(
                "SELECT {table}::regclass, {name} FROM {from} AND {table} IN ('t'::regclass, \
                 'u'::regclass) ORDER BY 2"
            ))
        };
        Self {
            columns: names(
                "attrelid",
                "attname",
                "pg_attribute WHERE attnum > 1 AND NOT attisdropped",
            ),
            indexes: names(
                "indrelid",
                "indexrelid::regclass::text",
                "pg_index WHERE NOT indisprimary",
            ),
            constraints: names("conrelid", "conname", "pg_constraint WHERE true"),
        }
    }
}

fn of_table<'a>(names: &'a [Vec<String>], table: &str) -> Vec<&'a str> {
    names.iter().filter(|pair| pair[0] == table).map(|pair| pair[1].as_str()).collect()
}

/// Chooses statements from a seed.
pub(crate) struct Generator {
    random: Random,
    /// The last number in a new name.
    names: usize,
    /// The last key of a new row.
    keys: usize,
    /// A column that was added or changed lately, with its table: migrations go on with those.
    recent: (&'static str, String),
}

impl Generator {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed, "migrations"),
            names: 0,
            keys: 12,
            recent: ("t", "a".to_owned()),
        }
    }

    /// Creates the tables with their rows, and some indexes.
    pub(crate) fn setup(&mut self) -> Vec<String> {
        let mut statements = vec!["DROP TABLE IF EXISTS t, u CASCADE".to_owned()];
        for table in TABLES {
            let layout = self.random.word(&LAYOUTS);
            let key = if self.random.percent(85) { " PRIMARY KEY" } else { "" };
            statements.push(format!("CREATE TABLE {table} (id int{key}, a int, b text){layout}"));
            statements.push(format!(
                "INSERT INTO {table} SELECT g, g, nullif(g % 4, 0) FROM generate_series(1, 12) g"
            ));
            let index = self.random.word(&[
                "INDEX {} (b)",
                "UNIQUE INDEX {} (a)",
                "UNIQUE INDEX {} (id, b)",
                "INDEX {} ((100 / a))",
            ]);
            statements.push(format!(
                "CREATE {}",
                index.replace("{}", &format!("{} ON {table}", self.name("i")))
            ));
        }
        statements
    }

    /// What ends a transaction.
    pub(crate) fn ending(&mut self) -> &'static str {
        if self.random.percent(75) { "COMMIT" } else { "ROLLBACK" }
    }

    /// Queries of all rows, and of each column by value.
    pub(crate) fn reads(&mut self, schema: &Schema) -> Vec<String> {
        let mut reads = Vec::new();
        for table in TABLES {
            reads.push(format!("SELECT * FROM {table}"));
            for column in of_table(&schema.columns, table) {
                let value = self.value();
                let condition = match self.random.below(3) {
                    0 => format!("{column} = {value} AND id > 3"),
                    1 => format!("({column}::int + 1) = {value}"),
                    _ => format!("{column} IS NULL"),
                };
                reads.push(format!("SELECT * FROM {table} WHERE {condition}"));
                reads.push(format!(
                    "SELECT id, {column} FROM {table} WHERE {column} IN ('0', '1', '2', '3', '4', \
                     '5', '6', '7')"
                ));
            }
        }
        reads
    }

    /// The next statement inside of a transaction.
    pub(crate) fn statement(&mut self, schema: &Schema) -> String {
        let stays = self.random.percent(65);
        let table = if stays { self.recent.0 } else { self.random.word(&TABLES) };
        let columns = of_table(&schema.columns, table);
        if columns.is_empty() {
            return self.add_column(table);
        }
        let column = if stays && columns.contains(&self.recent.1.as_str()) {
            self.recent.1.clone()
        } else {
            self.random.word(&columns).to_owned()
        };
        self.recent = (table, column.clone());
        match self.random.below(100) {
            0..14 => self.add_column(table),
            14..28 => self.alter_column(table, &column),
            28..46 => self.create_index(table, &column, &columns),
            46..56 => self.add_constraint(table, &column),
            56..68 => self.change_existing(table, schema),
            68..93 => self.change_rows(table, &column),
            93..95 => format!("TRUNCATE {table} CASCADE"),
            95..97 => "SAVEPOINT mark".to_owned(),
            _ => "ROLLBACK TO SAVEPOINT mark".to_owned(),
        }
    }

    fn name(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}{}", self.names)
    }

    fn value(&mut self) -> String {
        format!("'{}'", self.random.below(VALUES))
    }

    fn add_column(&mut self, table: &'static str) -> String {
        let (column, ty, value) = (self.name("c"), self.random.word(&TYPES), self.value());
        let definition = match self.random.below(10) {
            0..3 => ty.to_owned(),
            3..5 => format!("{ty} DEFAULT {value}"),
            5 => format!("{ty} NOT NULL DEFAULT {value}"),
            6 => format!("{ty} CONSTRAINT {} UNIQUE", self.name("k")),
            7 => format!("int CONSTRAINT {} REFERENCES u (id)", self.name("k")),
            8 => "int GENERATED ALWAYS AS (id % 5) STORED".to_owned(),
            _ => format!("{ty} NOT NULL"),
        };
        self.recent = (table, column.clone());
        format!("ALTER TABLE {table} ADD COLUMN {column} {definition}")
    }

    fn alter_column(&mut self, table: &str, column: &str) -> String {
        let action = match self.random.below(10) {
            0..2 => format!("DROP COLUMN {column} CASCADE"),
            2..4 => format!("RENAME COLUMN {column} TO {}", self.name("c")),
            4..6 => {
                let ty = self.random.word(&["int", "bigint"]);
                format!("ALTER COLUMN {column} TYPE {ty} USING {column}::{ty}")
            }
            6 => format!("ALTER COLUMN {column} SET DEFAULT {}", self.value()),
            7 => format!("ALTER COLUMN {column} DROP DEFAULT"),
            8 => format!("ALTER COLUMN {column} SET NOT NULL"),
            _ => format!("ALTER COLUMN {column} DROP NOT NULL"),
        };
        format!("ALTER TABLE {table} {action}")
    }

    fn create_index(&mut self, table: &str, column: &str, columns: &[&str]) -> String {
        let (name, other) = (self.name("i"), self.random.word(columns));
        let key = match self.random.below(8) {
            0..3 => format!("({column})"),
            3 => format!("({column} DESC, {other})"),
            4 => format!("(id, {column})"),
            5 => format!("(({column}::int + 1))"),
            6 => format!("({other}) INCLUDE ({column})"),
            _ => format!("({column}) NULLS NOT DISTINCT"),
        };
        let (unique, options) = match self.random.below(8) {
            0..4 => ("", ""),
            4..6 => ("UNIQUE ", ""),
            6 => ("", " WITH (scope = global)"),
            _ => ("", " WITH (scope = global, maintenance = async)"),
        };
        let predicate = match self.random.below(8) {
            0 => " WHERE id > 3".to_owned(),
            1 => format!(" WHERE {column} IS NOT NULL"),
            _ => String::new(),
        };
        format!("CREATE {unique}INDEX {name} ON {table} {key}{options}{predicate}")
    }

    fn add_constraint(&mut self, table: &str, column: &str) -> String {
        let validity = self.random.word(&["", "", " NOT VALID"]);
        let definition = match self.random.below(8) {
            0..2 => format!("CHECK ({column}::int <> {}){validity}", self.value()),
            2 => format!("UNIQUE ({column}){}", self.random.word(&["", "", " DEFERRABLE"])),
            3 => format!("UNIQUE (id, {column})"),
            4 => "PRIMARY KEY (id)".to_owned(),
            _ => {
                let action = self.random.word(&[
                    "",
                    " ON DELETE CASCADE",
                    " ON DELETE SET NULL",
                    " ON UPDATE CASCADE",
                ]);
                format!("FOREIGN KEY ({column}) REFERENCES u (id){action}{validity}")
            }
        };
        format!("ALTER TABLE {table} ADD CONSTRAINT {} {definition}", self.name("k"))
    }

    /// Something about an index or a constraint that is there.
    fn change_existing(&mut self, table: &str, schema: &Schema) -> String {
        let (indexes, constraints) =
            (of_table(&schema.indexes, table), of_table(&schema.constraints, table));
        match self.random.below(8) {
            0..3 if !indexes.is_empty() => format!("DROP INDEX {}", self.random.word(&indexes)),
            3 if !indexes.is_empty() => format!("REINDEX INDEX {}", self.random.word(&indexes)),
            4..7 if !constraints.is_empty() => format!(
                "ALTER TABLE {table} DROP CONSTRAINT {} CASCADE",
                self.random.word(&constraints)
            ),
            _ => format!("REINDEX TABLE {table}"),
        }
    }

    fn change_rows(&mut self, table: &str, column: &str) -> String {
        let (value, row) = (self.value(), 1 + self.random.below(self.keys));
        self.keys += 1;
        match self.random.below(11) {
            0..3 => format!("INSERT INTO {table} (id, {column}) VALUES ({}, {value})", self.keys),
            3 => format!(
                "INSERT INTO {table} (id, {column}) VALUES ({row}, {value}) ON CONFLICT DO NOTHING"
            ),
            4..6 => format!("UPDATE {table} SET {column} = {value} WHERE id = {row}"),
            6 => format!("UPDATE {table} SET {column} = {value} WHERE id % 3 = 0"),
            7 => format!("UPDATE {table} SET {column} = id WHERE {column} IS NULL AND id < 8"),
            8 => format!("DELETE FROM {table} WHERE {column} = {value}"),
            9 => format!("UPDATE {table} SET id = {} WHERE id = {row}", self.keys),
            _ => format!("DELETE FROM {table} WHERE id = {row}"),
        }
    }
}
