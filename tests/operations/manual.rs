//! The manual is true: its SQL examples run and print what it shows, its links resolve, and its
//! pages name every option and, in `reference`, all of Partita's own SQL.
//!
//! docs/develop/testing.md describes how examples are written. `UPDATE=1` rewrites the outputs
//! that differ.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod access;
mod compatibility;
mod reference;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use regex::Regex;
use tests::client::Client;
use tests::partita::{self, Partita};
use tests::{postgres, workspace_directory};

const WORKERS: u32 = 3;
/// What psql prints after each example.
const SEPARATOR: &str = "-- end of example --\n";
/// At the end of a line of output: the rest of the line varies.
const WILDCARD: char = '…';

#[test]
fn examples_print_what_the_pages_show() {
    let is_update = std::env::var_os("UPDATE").is_some();
    let mut failures = Vec::new();
    let mut compared = 0;
    for path in manual_pages() {
        let page = fs::read_to_string(&path).unwrap();
        let examples = examples(&page);
        compared += examples.iter().filter(|example| example.output.is_some()).count();
        match differences(&page, &examples) {
            Err(failure) => failures.push(format!("{}:{failure}", path.display())),
            Ok(found) if is_update && !found.is_empty() => {
                fs::write(&path, updated(&page, &found)).unwrap()
            }
            Ok(found) => failures.extend(found.iter().map(|difference| {
                let Difference { shown, printed } = difference;
                let line = line_at(&page, shown.start);
                format!(
                    "{}:{line}: the page shows\n{}but psql prints\n{printed}",
                    path.display(),
                    &page[shown.clone()]
                )
            })),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(compared > 0, "no page shows an output");
}

#[test]
fn wrong_examples_are_found() {
    let check = |page: &str| differences(page, &examples(page));
    let page = "```sql ignore\nnonsense;\n```\n```sql\nSELECT 12 AS a;\n```\n\n```text\n \
                a\n----\n 1…\n(1 row)\n```\n```sql\nSELECT 1 / 0;\n```\n```text\nERROR:  \
                something else\n```\n";
    let found = check(page).unwrap();
    assert_eq!(found.len(), 1);
    assert_eq!(updated(page, &found), page.replace("something else", "division by zero"));

    let failure = check(
        "```sql\nSELECT 1;\n```\n```sql\nSELECT 1 / 0;\n```\nText.\n```text\nnot its output\n```\n",
    )
    .unwrap_err();
    assert!(failure.starts_with("5: ") && failure.contains("division by zero"), "{failure}");
}

#[test]
fn relative_links_resolve() {
    let link = Regex::new(r"\]\(([^)\s]+)\)").unwrap();
    let code = Regex::new(r"`[^`\n]*`").unwrap();
    let mut broken = Vec::new();
    for path in files("*.md") {
        let prose = prose(&fs::read_to_string(&path).unwrap());
        for found in link
            .captures_iter(&code.replace_all(&prose, ""))
            .filter(|found| !found[1].contains(':'))
        {
            let (file, anchor) = found[1].split_once('#').unwrap_or((&found[1], ""));
            let target = if file.is_empty() { path.clone() } else { path.with_file_name(file) };
            if !target.exists() || !(anchor.is_empty() || anchors(&target).contains(anchor)) {
                broken.push(format!("{}: {}", path.display(), &found[1]));
            }
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn the_readme_lists_every_page() {
    let readme = read("README.md");
    let names = manual_pages()
        .into_iter()
        .map(|path| path.strip_prefix(workspace_directory()).unwrap().display().to_string());
    let missing: Vec<String> = names
        .filter(|name| name != "README.md" && !readme.contains(&format!("]({name})")))
        .collect();
    assert!(missing.is_empty(), "README.md does not link to {missing:?}");
}

#[test]
fn the_configuration_has_every_command_flag_variable_and_key() {
    let mut wanted = captures(r"(?m)^# ([a-z_]+) = ", &read("partita.example.toml"));
    let overview = help(&[]);
    let commands = overview.split_once("Commands:\n").unwrap().1.split("\n\n").next().unwrap();
    for command in
        captures(r"(?m)^  ([a-z-]+) ", commands).iter().filter(|command| *command != "help")
    {
        wanted.insert(format!("partita {command}"));
        wanted.extend(captures(r"(--[a-z][a-z-]*)", &help(&[command])));
        wanted.extend(captures(r"\[env: (\w+)", &help(&[command])));
    }
    wanted.extend(captures(r"(--[a-z][a-z-]*)", &overview));
    assert!(
        ["memory_mb", "partita worker", "--join", "PARTITA_JOIN"]
            .iter()
            .all(|name| wanted.contains(*name)),
        "{wanted:?}"
    );

    let page = read("docs/reference/configuration.md");
    wanted.retain(|name| {
        !page.contains(&format!("`{name}`")) && !page.contains(&format!("`{name} "))
    });
    assert!(wanted.is_empty(), "docs/reference/configuration.md lacks {wanted:?}");
}

#[test]
fn the_configuration_has_every_setting() {
    let directory = tempfile::tempdir().unwrap();
    let server = Partita::start(directory.path(), 1).unwrap();
    let sql = "SELECT name FROM pg_settings WHERE name LIKE 'partita.%'";
    let rows = Client::connect(server.address()).unwrap().execute(sql).unwrap().rows;
    assert!(!rows.is_empty());

    let page = read("docs/reference/configuration.md");
    // Each setting has a section, with its name in the heading and in the text.
    let is_described = |name: &str| {
        let mut sections = page
            .split("\n#")
            .filter(|section| section.lines().next().unwrap_or_default().contains(name));
        sections.any(|section| section.contains(&format!("`{name}`")))
    };
    let missing: Vec<_> =
        rows.iter().flatten().flatten().filter(|name| !is_described(name)).collect();
    assert!(missing.is_empty(), "docs/reference/configuration.md lacks {missing:?}");
}

/// A fenced block, as byte ranges of its page.
struct Block<'a> {
    /// What follows the opening fence.
    info: &'a str,
    body: Range<usize>,
    with_fences: Range<usize>,
}

/// An SQL block, and the text block that directly follows it.
struct Example {
    sql: Range<usize>,
    output: Option<Range<usize>>,
}

#[derive(Debug)]
struct Difference {
    shown: Range<usize>,
    printed: String,
}

fn blocks(page: &str) -> Vec<Block<'_>> {
    let fenced = Regex::new(r"(?ms)^ *```([^\n]*)\n(.*?)^ *```$").unwrap();
    let block = |found: regex::Captures<'_>| {
        let range = |group| found.get(group).unwrap().range();
        Block { info: page[range(1)].trim(), body: range(2), with_fences: range(0) }
    };
    fenced.captures_iter(page).map(block).collect()
}

fn examples(page: &str) -> Vec<Example> {
    let blocks = blocks(page);
    let example = |(index, block): (usize, &Block<'_>)| {
        let is_output = |next: &&Block<'_>| {
            next.info == "text"
                && page[block.with_fences.end..next.with_fences.start].trim().is_empty()
        };
        Example {
            sql: block.body.clone(),
            output: blocks.get(index + 1).filter(is_output).map(|next| next.body.clone()),
        }
    };
    blocks.iter().enumerate().filter(|(_, block)| block.info == "sql").map(example).collect()
}

/// Runs a page's examples. An example that fails and shows no output ends the run: the error has
/// its line and what psql printed.
fn differences(page: &str, examples: &[Example]) -> Result<Vec<Difference>, String> {
    if examples.is_empty() {
        return Ok(Vec::new());
    }
    let script = examples.iter().map(|example| {
        format!(
            "\\set ON_ERROR_STOP {}\n{};\n\\echo {SEPARATOR}",
            example.output.is_none(),
            &page[example.sql.clone()]
        )
    });
    let printed = psql(&script.collect::<String>());
    let outputs: Vec<&str> = printed.split(SEPARATOR).collect();
    let finished = outputs.len() - 1;
    if let Some(failed) = examples.get(finished) {
        return Err(format!(
            "{}: the example fails\n{}",
            line_at(page, failed.sql.start),
            outputs[finished]
        ));
    }
    let difference = |(example, printed): (&Example, &str)| {
        let shown = example.output.clone()?;
        let printed: String =
            printed.trim_end().lines().map(|line| format!("{}\n", line.trim_end())).collect();
        (!is_match(&page[shown.clone()], &printed)).then_some(Difference { shown, printed })
    };
    Ok(examples.iter().zip(outputs).filter_map(difference).collect())
}

/// What psql prints for a script on a new server, results and errors in their order.
fn psql(script: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    // The streams that EXPLAIN shows depend on the cores.
    let arguments = ["--workers", &WORKERS.to_string(), "--threads", "2"];
    let server = Partita::start_with(directory.path(), &arguments, &[]).unwrap();
    let (input, output) = (directory.path().join("script"), directory.path().join("output"));
    fs::write(&input, script).unwrap();
    let printed = File::create(&output).unwrap();
    let mut command = Command::new(postgres::program("psql"));
    command.env_clear().envs([
        ("LC_ALL", "C"),
        ("PGCLIENTENCODING", "UTF8"),
        ("PGOPTIONS", "-c statement_timeout=60s"),
    ]);
    command
        .args(["--no-psqlrc", "--no-password", "--quiet", &server.address().dsn()])
        .current_dir(directory.path());
    command
        .stdin(File::open(&input).unwrap())
        .stdout(printed.try_clone().unwrap())
        .stderr(printed)
        .status()
        .unwrap();
    fs::read_to_string(&output).unwrap()
}

fn is_match(shown: &str, printed: &str) -> bool {
    let is_same = |(shown, printed): (&str, &str)| {
        shown.strip_suffix(WILDCARD).map_or(shown == printed, |start| printed.starts_with(start))
    };
    shown.lines().count() == printed.lines().count()
        && shown.lines().map(str::trim_end).zip(printed.lines()).all(is_same)
}

fn updated(page: &str, differences: &[Difference]) -> String {
    let mut page = page.to_owned();
    for difference in differences.iter().rev() {
        page.replace_range(difference.shown.clone(), &difference.printed);
    }
    page
}

fn line_at(page: &str, offset: usize) -> usize {
    page[..offset].matches('\n').count() + 1
}

/// A page without its fenced blocks.
fn prose(page: &str) -> String {
    let mut prose = page.to_owned();
    for block in blocks(page).into_iter().rev() {
        prose.replace_range(block.with_fences, "");
    }
    prose
}

/// The anchors that GitHub gives a page's headings.
fn anchors(path: &Path) -> BTreeSet<String> {
    let headings = captures(r"(?m)^#+ (.*)$", &prose(&fs::read_to_string(path).unwrap()));
    let anchor = |heading: &String| {
        heading
            .to_lowercase()
            .replace(' ', "-")
            .replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "")
    };
    headings.iter().map(anchor).collect()
}

fn captures(pattern: &str, text: &str) -> BTreeSet<String> {
    Regex::new(pattern).unwrap().captures_iter(text).map(|found| found[1].to_owned()).collect()
}

fn help(command: &[&str]) -> String {
    let output = partita::command(&[command, &["--help"]].concat()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn read(name: &str) -> String {
    fs::read_to_string(workspace_directory().join(name)).unwrap()
}

/// README.md and the pages under docs/.
fn manual_pages() -> Vec<PathBuf> {
    let root = workspace_directory();
    files("*.md")
        .into_iter()
        .filter(|path| *path == root.join("README.md") || path.starts_with(root.join("docs")))
        .collect()
}

/// The files that git tracks or would track, and whose paths match. `*` also matches `/`.
fn files(pattern: &str) -> Vec<PathBuf> {
    let root = workspace_directory();
    let arguments = ["ls-files", "--cached", "--others", "--exclude-standard", pattern];
    let output = Command::new("git").args(arguments).current_dir(&root).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout)
        .unwrap()
        .lines()
        .map(|name| root.join(name))
        .filter(|path| path.exists())
        .collect()
}
