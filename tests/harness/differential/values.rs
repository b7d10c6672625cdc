//! Values by type, and the table that has a column of each.

use std::collections::BTreeMap;

use super::random::Random;

/// How many of a type's first values are ordinary.
const ORDINARY: usize = 4;
/// The table with a column of each type.
pub const TABLE: &str = "v";

/// The values of `values.txt` by type, as pg_type names it, with `[]` for arrays.
#[derive(Debug)]
pub struct Values(BTreeMap<String, Vec<String>>);

impl Values {
    /// Reads the file.
    pub fn read() -> Self {
        let text = super::data("values.txt");
        Self(
            super::sections(&text)
                .into_iter()
                .map(|(ty, lines)| (ty, lines.into_iter().map(unescape).collect()))
                .collect(),
        )
    }

    /// All types that have values.
    pub fn types(&self) -> Vec<&str> {
        self.0.keys().map(String::as_str).collect()
    }

    /// Whether a type has values.
    pub fn has(&self, ty: &str) -> bool {
        self.0.contains_key(ty)
    }

    /// A value of a type; `None` for NULL. Mostly an ordinary one.
    pub fn pick(&self, ty: &str, random: &mut Random) -> Option<&str> {
        let values = &self.0[ty];
        match random.below(10) {
            0 => None,
            1..=4 => Some(&values[random.below(values.len().min(ORDINARY))]),
            _ => Some(&values[random.below(values.len())]),
        }
    }

    /// All values of a type.
    pub fn all(&self, ty: &str) -> &[String] {
        &self.0[ty]
    }

    /// How many rows the table has: the last is all NULL.
    pub fn rows(&self) -> usize {
        self.0.values().map(Vec::len).max().unwrap_or(0) + 1
    }

    /// Creates the table and fills it.
    pub fn table(&self) -> Vec<String> {
        let columns: Vec<String> =
            self.0.keys().map(|ty| format!("{} {}", column(ty), sql_name(ty))).collect();
        let mut statements =
            vec![format!("CREATE TABLE {TABLE} (id int PRIMARY KEY, {})", columns.join(", "))];
        for row in 0..self.rows() {
            let value = |values: &Vec<String>| match row + 1 == self.rows() {
                true => "NULL".to_owned(),
                false => quote(&values[row % values.len()]),
            };
            let list: Vec<String> = self.0.values().map(value).collect();
            statements.push(format!("INSERT INTO {TABLE} VALUES ({row}, {})", list.join(", ")));
        }
        statements
    }
}

/// The column of a type in the table of values.
pub fn column(ty: &str) -> String {
    format!("c_{}", ty.replace("[]", "_array").replace('"', ""))
}

/// A type's name in statements.
pub fn sql_name(ty: &str) -> String {
    if ty == "bit" { "bit(1)".to_owned() } else { ty.to_owned() }
}

/// A literal.
pub fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// `<empty>` and `\u{…}`.
fn unescape(text: &str) -> String {
    if text == "<empty>" {
        return String::new();
    }
    let mut parts = text.split("\\u{");
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (code, rest) =
            part.split_once('}').unwrap_or_else(|| panic!("no end of \\u{{ in {text}"));
        out.push(
            u32::from_str_radix(code, 16)
                .ok()
                .and_then(char::from_u32)
                .unwrap_or_else(|| panic!("no character {code}")),
        );
        out.push_str(rest);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_read() {
        assert_eq!(unescape("a\\u{20}\\u{1f600}z\\"), "a \u{1f600}z\\");
        assert_eq!(unescape("<empty>"), "");
    }
}
