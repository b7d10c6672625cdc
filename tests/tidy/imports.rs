//! The graph of imports between the files of one crate, and its cycles.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

/// A module's path inside its crate; empty for the root.
type Module = Vec<String>;

static COMMENT: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"//.*").unwrap());
static IMPORT: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?m)^\s*(?:pub\S* )?use ([^;]+);").unwrap());
static INLINE_PATH: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\b(?:crate|super)(?:::\w+)+").unwrap());

/// The files of a crate, given by their paths below `src`, that are in an import cycle with a file
/// of another folder: one set for each cycle. `foo.rs` counts as a file of the folder `foo/`. Unit
/// tests may import anything.
pub(crate) fn cycles_across_folders(
    sources: &BTreeMap<PathBuf, String>,
) -> BTreeSet<BTreeSet<&Path>> {
    let files: BTreeMap<Module, &Path> =
        sources.keys().map(|file| (module_of(file), file.as_path())).collect();
    let graph: BTreeMap<&Module, BTreeSet<&Module>> = files
        .iter()
        .map(|(module, file)| (module, imported(module, &sources[*file], &files)))
        .collect();
    let reached: BTreeMap<&Module, BTreeSet<&Module>> =
        graph.keys().map(|module| (*module, reachable(module, &graph))).collect();
    let folder = |module: &Module| -> Module {
        let has_children =
            files.keys().any(|other| other.len() > module.len() && other.starts_with(module));
        module[..module.len() - usize::from(!has_children && !module.is_empty())].to_vec()
    };
    let mut found = BTreeSet::new();
    for (module, others) in &reached {
        let cycle: Vec<&Module> =
            others.iter().copied().filter(|other| reached[other].contains(module)).collect();
        if cycle.iter().any(|other| folder(other) != folder(module)) {
            found.insert(cycle.into_iter().map(|other| files[other]).collect());
        }
    }
    found
}

fn module_of(file: &Path) -> Module {
    let parts: Module =
        file.with_extension("").iter().map(|part| part.to_str().unwrap().to_owned()).collect();
    if parts == ["lib"] { Vec::new() } else { parts }
}

/// The modules that a file names.
fn imported<'a>(
    module: &Module,
    source: &str,
    files: &'a BTreeMap<Module, &Path>,
) -> BTreeSet<&'a Module> {
    let code = COMMENT.replace_all(source.split("#[cfg(test)]\nmod tests {").next().unwrap(), "");
    let mut paths: Vec<String> =
        IMPORT.captures_iter(&code).flat_map(|import| expanded(&import[1])).collect();
    paths.extend(
        INLINE_PATH.find_iter(&IMPORT.replace_all(&code, "")).map(|path| path.as_str().to_owned()),
    );
    let owner = |path: &String| {
        let mut resolved = module.clone();
        for part in path.split("::").map(|part| part.split_whitespace().next().unwrap_or_default())
        {
            match part {
                "crate" => resolved.clear(),
                "super" => drop(resolved.pop()),
                "self" => {}
                name => resolved.push(name.to_owned()),
            }
        }
        // A path into another crate ends at the module itself.
        (0..=resolved.len())
            .rev()
            .find_map(|length| files.get_key_value(&resolved[..length]))
            .map(|(found, _)| found)
    };
    paths.iter().filter_map(owner).collect()
}

/// `a::{b, c::{d, e}}` as `a::b`, `a::c::d` and `a::c::e`.
fn expanded(tree: &str) -> Vec<String> {
    let (mut prefixes, mut paths) = (Vec::new(), Vec::new());
    for piece in tree.split_inclusive(['{', '}', ',']) {
        let name = piece.trim_end_matches(['{', '}', ',']).trim();
        if piece.ends_with('{') {
            prefixes.push(name);
        } else if !name.is_empty() {
            paths.push(prefixes.concat() + name);
        }
        if piece.ends_with('}') {
            prefixes.pop();
        }
    }
    paths
}

fn reachable<'a>(
    from: &'a Module,
    graph: &BTreeMap<&'a Module, BTreeSet<&'a Module>>,
) -> BTreeSet<&'a Module> {
    let (mut seen, mut pending) = (BTreeSet::from([from]), vec![from]);
    while let Some(module) = pending.pop() {
        pending.extend(graph[module].iter().copied().filter(|next| seen.insert(next)));
    }
    seen
}

#[test]
fn only_cycles_that_leave_a_folder_are_found() {
    let mut sources: BTreeMap<PathBuf, String> = [
        ("lib.rs", "mod read;\nmod write;"),
        ("read.rs", "use self::scan::Scan;\nuse other_crate::write::Row;"),
        (
            "read/scan.rs",
            "use super::Reader;\nuse crate::{common::{A, B}, write::{\n    rows::Row as R,\n}};",
        ),
        ("write.rs", "// crate::read::Reader"),
        ("write/rows.rs", "#[cfg(test)]\nmod tests {\n    use crate::read::Reader;\n}"),
    ]
    .map(|(file, source)| (file.into(), source.to_owned()))
    .into();
    assert_eq!(cycles_across_folders(&sources), BTreeSet::new());
    sources.insert("write/rows.rs".into(), "fn f() { crate::read::open() }".to_owned());
    let cycle = ["read.rs", "read/scan.rs", "write/rows.rs"].map(Path::new).into();
    assert_eq!(cycles_across_folders(&sources), BTreeSet::from([cycle]));
}
