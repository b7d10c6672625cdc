//! Each unsupported feature and each difference in docs/reference/compatibility.md has a test.
//!
//! In the logic files of `tests/sql/slt/compatibility`, a line `# row: TEXT` repeats the cell that
//! describes a row, without the targets of its links. Up to the next such line, there must be one
//! of these:
//!
//! - A record with `onlyif partita`. Its twin with `skipif partita` shows PostgreSQL's answer.
//! - `# tested by: FILE [FUNCTION]`, for a test elsewhere in the repository.
//! - `# untested: REASON`.

use std::collections::BTreeSet;
use std::fs;

use regex::Regex;
use tests::workspace_directory;

use super::{captures, files, read};

/// So many rows describe something that no test can provoke.
const UNTESTED: usize = 2;

#[test]
fn every_row_has_a_test_and_every_test_a_row() {
    let mut rows = rows(&read("docs/reference/compatibility.md"));
    let mut failures = Vec::new();
    let mut untested = Vec::new();
    for path in files("tests/sql/slt/compatibility/*.slt") {
        let text = fs::read_to_string(path).unwrap();
        for block in text.split("\n# row: ").skip(1) {
            let row = block.lines().next().unwrap();
            if !rows.remove(row) {
                failures.push(format!("not on the page, or named twice: {row}"));
            }
            let elsewhere = captures("\n# tested by: (.*)", block);
            let missing = elsewhere.iter().filter(|test| !exists(test));
            failures.extend(missing.map(|test| format!("no such test: {test}")));
            if block.contains("\n# untested: ") {
                untested.push(row.to_owned());
            } else if elsewhere.is_empty() && !block.contains("\nonlyif partita\n") {
                failures.push(format!("no record shows Partita's answer: {row}"));
            }
        }
    }
    failures.extend(rows.iter().map(|row| format!("no logic file has `# row: {row}`")));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert_eq!(untested.len(), UNTESTED, "{untested:?}");
}

/// Returns the cells of all columns that are headed "Case" or "Not supported".
fn rows(page: &str) -> BTreeSet<String> {
    let page = Regex::new(r"\[([^\[\]]*)\]\([^)]*\)").unwrap().replace_all(page, "$1");
    let mut rows = BTreeSet::new();
    for table in page.split("\n\n") {
        let mut lines = table.trim().lines().map(|line| line.trim_matches(['|', ' ']).split(" | "));
        let Some(mut headings) = lines.next() else { continue };
        let Some(column) = headings.position(|it| matches!(it, "Case" | "Not supported")) else {
            continue;
        };
        for mut cells in lines.skip(1) {
            let row = cells.nth(column).unwrap();
            assert!(rows.insert(row.to_owned()), "two rows have the text: {row}");
        }
    }
    rows
}

fn exists(test: &str) -> bool {
    let (file, function) = test.split_once(' ').unwrap_or((test, ""));
    fs::read_to_string(workspace_directory().join(file))
        .is_ok_and(|text| function.is_empty() || text.contains(&format!("fn {function}()")))
}
