//! What a machine can check of the architecture and the conventions.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod imports;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use cargo_metadata::{Metadata, MetadataCommand, Package};

/// Lines of a Rust file, at most.
const LINES_MAX: usize = 1_000;
/// Characters of a comment's line, at most; rustfmt sees to the code.
const COLUMNS_MAX: usize = 100;
/// Edges that the levels would allow and the architecture does not: a crate, or any crate in its
/// folder, and what it must not depend on.
const FORBIDDEN: [(&str, &str); 5] = [
    ("worker", "sql"),
    ("execution", "sql"),
    ("coordinator", "worker"),
    ("sql/syntax", "catalog"),
    ("sql/syntax", "base/functions"),
];
/// Crates that do not import DataFusion.
const WITHOUT_DATAFUSION: [&str; 13] = [
    "cluster/transport",
    "cluster/replication",
    "base/common",
    "base/types",
    "base/partition",
    "worker/storage",
    "cluster/rpc",
    "catalog",
    "sql/syntax",
    "sql/plpgsql",
    "sql/tree",
    "sql/binder",
    "sql/printer",
];
/// The files that parse a client's statements, or those in the body of a routine.
const PARSING_STATEMENTS: [&str; 8] = [
    "coordinator/ddl/src/routine/standard_body.rs",
    "coordinator/routines/src/call.rs",
    "coordinator/routines/src/cursors.rs",
    "coordinator/routines/src/evaluate.rs",
    "coordinator/src/statement_cache.rs",
    "sql/compiler/src/expr/routines.rs",
    "sql/compiler/src/query/inlined_sets.rs",
    "sql/syntax/src/parse.rs",
];
/// The files that parse an expression which a client has passed as a value.
const PARSING_EXPRESSIONS: [&str; 3] = [
    "coordinator/ddl/src/definition/expiry.rs",
    "coordinator/pg_catalog/src/call/definitions.rs",
    "sql/syntax/src/parse.rs",
];
/// The files that parse the definitions of formats 1 to 13.
const PARSING_OLD_DEFINITIONS: [&str; 6] = [
    "coordinator/ddl/src/dependency/extension_dependents.rs",
    "sql/binder/src/context.rs",
    "sql/binder/src/definitions.rs",
    "sql/binder/src/definitions/unresolved.rs",
    "sql/binder/src/rules.rs",
    "sql/syntax/src/parse.rs",
];

/// The crate whose folders are one recursion: statements run constraints and triggers, which run
/// statements.
const RECURSIVE: &str = "coordinator/executor";

#[test]
fn dependencies_point_to_lower_levels() {
    let levels = levels();
    let metadata = metadata();
    let mut wrong = Vec::new();
    for package in metadata.workspace_packages() {
        let from = crate_directory(package);
        let level = levels
            .get(&from)
            .unwrap_or_else(|| panic!("ARCHITECTURE.md has no line for the crate {from}"));
        for dependency in package.dependencies.iter().filter(|d| d.path.is_some()) {
            let to = relative(dependency.path.as_ref().unwrap().as_std_path());
            let is_lower = levels[&to] < *level;
            let is_forbidden = FORBIDDEN.iter().any(|(user, used)| {
                Path::new(&from).starts_with(user) && Path::new(&to).starts_with(used)
            });
            if !is_lower || is_forbidden {
                wrong.push(format!("{from} must not depend on {to}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_crates_below_plans_are_free_of_datafusion() {
    for package in metadata().workspace_packages() {
        let name = crate_directory(package);
        if WITHOUT_DATAFUSION.contains(&name.as_str()) {
            let found = package.dependencies.iter().find(|d| d.name.starts_with("datafusion"));
            assert!(found.is_none(), "{name} depends on {}", found.unwrap().name);
        }
    }
}

#[test]
fn only_the_parser_uses_sqlparser_and_not_its_tree() {
    for package in metadata().workspace_packages() {
        let name = crate_directory(package);
        assert!(
            name == "sql/syntax" || package.dependencies.iter().all(|d| d.name != "sqlparser"),
            "{name}"
        );
    }
    let found = product_files_with(&[
        concat!("sqlparser", "::ast"),
        concat!("sqlparser", "::{"),
        concat!("sql::sql", "parser"),
    ]);
    assert!(found.is_empty(), "{found:?}");
}

/// Only the subtrees for the batch executor become DataFusion's plans.
#[test]
fn the_compiler_builds_the_planners_own_form() {
    let found = product_files_with(&["LogicalPlan"]);
    assert!(!found.iter().any(|name| name.starts_with("sql/")), "{found:?}");
}

/// The server builds its own statements as trees (`syntax::ast`).
#[test]
fn only_the_text_of_users_is_parsed_as_statements() {
    let calls = ["parse_statements(", "statements.parse("];
    let found = product_files_with(&calls);
    assert_eq!(found, PARSING_STATEMENTS, "a statement of the server's own must not be SQL text");
}

/// It builds its expressions as trees too, and passes none off as an old definition.
#[test]
fn no_expression_is_printed_to_be_parsed_again() {
    assert_eq!(product_files_with(&["parse_client_expression("]), PARSING_EXPRESSIONS);
    let calls = ["parse_stored_expression(", "parse_stored_query("];
    assert_eq!(product_files_with(&calls), PARSING_OLD_DEFINITIONS);
    // A pattern binds a name, and a constructor is given a value.
    let is_made = |name: &&String| {
        let text = read(&tests::workspace_directory().join(name));
        let mut uses = text.split("Stored::Text(").skip(1);
        !name.ends_with("tests.rs")
            && uses.any(|rest| !rest.starts_with("text) =") && !rest.starts_with("_) ="))
    };
    let found = product_files_with(&["Stored::Text("]);
    // An unconverted `expire_at` has no other place than its parameter.
    assert_eq!(found.iter().filter(is_made).collect::<Vec<_>>(), ["catalog/src/objects/tables.rs"]);
}

/// The files below a `src` folder that have any of these texts, sorted.
fn product_files_with(texts: &[&str]) -> Vec<String> {
    let files = repository_files().into_iter().filter(|path| {
        let name = relative(path);
        name.ends_with(".rs")
            && name.contains("/src/")
            && texts.iter().any(|it| read(path).contains(it))
    });
    let mut names: Vec<String> = files.map(|path| relative(&path)).collect();
    names.sort();
    names
}

#[test]
fn no_import_cycle_spans_folders() {
    let files = repository_files();
    let mut wrong = Vec::new();
    for name in metadata()
        .workspace_packages()
        .into_iter()
        .map(crate_directory)
        .filter(|name| name != RECURSIVE)
    {
        let folder = if name == "tests" { "harness" } else { "src" };
        let root = tests::workspace_directory().join(&name).join(folder);
        let rust_files = files.iter().filter(|path| path.extension().is_some_and(|e| e == "rs"));
        let sources = rust_files
            .filter_map(|path| Some((path.strip_prefix(&root).ok()?.to_owned(), read(path))))
            .collect();
        wrong.extend(
            imports::cycles_across_folders(&sources)
                .iter()
                .map(|cycle| format!("{name}: {cycle:?}")),
        );
    }
    assert!(wrong.is_empty(), "these files import each other:\n{}", wrong.join("\n"));
}

#[test]
fn rust_files_are_short_documented_and_finished() {
    // Split, so that this file has none of them.
    let unfinished = [concat!("FIX", "ME"), concat!("TO", "DO"), concat!("XX", "X")];
    let ignored = concat!("#[ign", "ore");
    let mut wrong = Vec::new();
    for path in repository_files().iter().filter(|path| path.extension().is_some_and(|e| e == "rs"))
    {
        let text = read(path);
        let mut report = |what: &str| wrong.push(format!("{}: {what}", path.display()));
        if text.lines().count() > LINES_MAX {
            report(&format!("has more than {LINES_MAX} lines"));
        }
        if path.file_name().is_some_and(|name| name == "mod.rs") {
            report("is a mod.rs: name it after its module, beside its directory");
        }
        if !text.starts_with("//!") {
            report("does not begin with //! docs");
        }
        if text.lines().any(|line| line.trim_start().starts_with(ignored)) {
            report("ignores a test");
        }
        if let Some(line) = text.lines().find(|line| is_wide_comment(line)) {
            report(&format!("has a comment of more than {COLUMNS_MAX} columns: {line}"));
        }
        let comments =
            text.lines().filter_map(|line| line.split_once("//")).map(|(_, comment)| comment);
        if comments.flat_map(words).any(|found| unfinished.contains(&found)) {
            report("says that it is not finished");
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// A row of a Markdown table cannot be wrapped.
fn is_wide_comment(line: &str) -> bool {
    let comment = line.trim_start().strip_prefix("//");
    line.chars().count() > COLUMNS_MAX
        && comment.is_some_and(|text| !text.trim_start_matches(['/', '!', ' ']).starts_with('|'))
}

#[test]
fn no_text_names_paths_of_a_machine() {
    let paths = [
        concat!("/ro", "ot/"),
        concat!("/wo", "rk/"),
        concat!("/ho", "me/"),
        concat!("../sh", "ared"),
    ];
    let mut wrong = Vec::new();
    for path in repository_files() {
        let text = read(&path);
        for (number, line) in text.lines().enumerate() {
            if paths.iter().any(|found| line.contains(found)) {
                wrong.push(format!("{}:{}: {}", path.display(), number + 1, line.trim()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn dependencies_are_declared_once() {
    let mut wrong = Vec::new();
    for package in metadata().workspace_packages() {
        let manifest = read(package.manifest_path.as_std_path());
        let has_own = |line: &&str| {
            line.contains("version = \"")
                || line.split_once(" = ").is_some_and(|(_, v)| v.starts_with('"') && is_version(v))
        };
        let dependencies = manifest
            .split("dependencies]")
            .skip(1)
            .flat_map(|part| part.split("\n[").next().unwrap_or_default().lines());
        wrong.extend(dependencies.filter(has_own).map(|line| format!("{}: {line}", package.name)));
    }
    assert!(
        wrong.is_empty(),
        "versions belong into [workspace.dependencies]:\n{}",
        wrong.join("\n")
    );
}

fn is_version(value: &str) -> bool {
    value
        .trim_matches('"')
        .trim_start_matches(['=', '^', '~'])
        .starts_with(|c: char| c.is_ascii_digit())
}

/// The levels that ARCHITECTURE.md gives the crates. What has none stands above all others.
fn levels() -> BTreeMap<String, u32> {
    let text = read(&tests::workspace_directory().join("ARCHITECTURE.md"));
    let mut levels = BTreeMap::new();
    for line in text.lines() {
        let cells: Vec<&str> = line.trim().trim_matches('|').split('|').map(str::trim).collect();
        if let [name, level, ..] = cells[..]
            && let Some(name) = name.strip_prefix('`').and_then(|name| name.strip_suffix('`'))
        {
            levels.insert(name.to_owned(), level.parse().unwrap_or(u32::MAX));
        }
    }
    levels
}

fn crate_directory(package: &Package) -> String {
    relative(package.manifest_path.as_std_path().parent().unwrap())
}

/// A path from the root of the workspace.
fn relative(path: &Path) -> String {
    let root = tests::workspace_directory().canonicalize().unwrap();
    path.canonicalize().unwrap().strip_prefix(root).unwrap().to_str().unwrap().to_owned()
}

fn metadata() -> Metadata {
    MetadataCommand::new().current_dir(tests::workspace_directory()).no_deps().exec().unwrap()
}

/// What git has or would take: the files of the project without what builds leave behind.
fn repository_files() -> Vec<PathBuf> {
    let root = tests::workspace_directory();
    let listed = Command::new("git")
        .args(["ls-files", "--cached", "--others", "--exclude-standard"])
        .current_dir(&root)
        .output()
        .unwrap();
    assert!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
    let listed = String::from_utf8(listed.stdout).unwrap();
    listed.lines().map(|line| root.join(line)).filter(|path| path.is_file()).collect()
}

/// A text file; one that is not text is empty here.
fn read(path: &Path) -> String {
    String::from_utf8(std::fs::read(path).unwrap()).unwrap_or_default()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_')
}
