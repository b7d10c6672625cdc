//! The words of SQL.

use std::collections::HashMap;
use std::sync::LazyLock;

/// Of a word in any case: its class, and whether it is a label without AS. What is no keyword is
/// like one that names anything.
pub fn class_of(word: &str) -> (&'static str, bool) {
    static CLASSES: LazyLock<HashMap<&str, (&str, bool)>> = LazyLock::new(|| {
        keywords().map(|(word, class, is_label)| (word, (class, is_label))).collect()
    });
    CLASSES.get(word.to_ascii_lowercase().as_str()).copied().unwrap_or(("U", true))
}

/// Whether a word names no table and no column unless it is quoted.
pub fn is_reserved(word: &str) -> bool {
    matches!(class_of(word).0, "R" | "T")
}

/// PostgreSQL 15's keywords, in order: the word, its class as `pg_get_keywords` reports it (`U`: it
/// names anything), and whether it is a label without AS.
pub fn keywords() -> impl Iterator<Item = (&'static str, &'static str, bool)> {
    include_str!("keywords.txt").lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let mut parts = line.split(' ');
        Some((parts.next()?, parts.next()?, parts.next()? == "b"))
    })
}
