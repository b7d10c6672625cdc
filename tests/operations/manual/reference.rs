//! docs/reference/sql.md has all of Partita's own SQL, and nothing that the product lacks.
//!
//! The views come from a running server's catalogs. No catalog lists the functions, the storage
//! parameters or the statements, so those come from the source. If it is rearranged so that a
//! pattern here finds nothing, the page has more than the product, and the test fails too.

use std::collections::BTreeSet;

use regex::Regex;
use tests::client::Client;
use tests::partita::Partita;

use super::{captures, files, psql, read};

type Names = BTreeSet<String>;

#[test]
fn the_reference_has_every_view_with_its_columns() {
    let directory = tempfile::tempdir().unwrap();
    let server = Partita::start(directory.path(), 1).unwrap();
    let mut client = Client::connect(server.address()).unwrap();
    let sql = "SELECT format('partita.%s.%s %s', relname, attname, atttypid::regtype) \
               FROM pg_class c JOIN pg_attribute ON attrelid = c.oid \
               WHERE relnamespace = 'partita'::regnamespace AND attnum > 0";
    let product = client.execute(sql).unwrap().rows.into_iter().flatten().flatten().collect();

    let mut page = Names::new();
    for (view, text) in subsections("Views") {
        for row in rows(&text, "column") {
            let ty = type_name(&mut client, row[1].trim_matches('`'));
            page.extend(quoted(row[0]).iter().map(|column| format!("{view}.{column} {ty}")));
        }
    }
    assert_same(&product, &page);
}

#[test]
fn the_reference_has_every_function_with_its_signature() {
    let directory = tempfile::tempdir().unwrap();
    let server = Partita::start(directory.path(), 1).unwrap();
    let mut client = Client::connect(server.address()).unwrap();
    let defined = defined_functions();
    let product = defined.iter().map(|signature| normalised(&mut client, signature)).collect();

    let mut page = Names::new();
    for (_, text) in subsections("Functions") {
        for row in rows(&text, "function") {
            let signature = format!("{} {}", row[0], row[1]).replace('`', "");
            page.insert(normalised(&mut client, &signature));
        }
    }
    assert_same(&product, &page);
}

#[test]
fn the_reference_has_every_storage_parameter() {
    let lists = read("coordinator/schema/src/storage_parameters.rs");
    let constants = format!("{lists}{}", source("catalog/src"));
    let listed = |list: &str| -> Names {
        let items = only(&format!(r"const {list}: \[&str; \d+\] =\s*\[([^\]]*)\]"), &lists);
        let value = |name: &String| only(&format!(r#"const {name}: &str = "(\w+)""#), &constants);
        captures(r"(\w+)", &items).iter().map(value).collect()
    };
    let described = |heading: &str| -> Names {
        let sections = subsections("Storage parameters");
        let (_, text) = sections.iter().find(|(found, _)| found == heading).unwrap();
        rows(text, "parameter").iter().flat_map(|row| quoted(row[0])).collect()
    };
    let of_tables = ["OF_TABLES", "SWITCHES", "OF_JOBS"].into_iter().flat_map(listed).collect();
    assert_same(&of_tables, &described("Parameters of tables"));
    assert_same(&listed("OF_INDEXES"), &described("Parameters of indexes"));
}

/// Partita's own syntax is what its parser knows and psql's help for PostgreSQL does not: an action
/// of ALTER TABLE, or a keyword in any statement. The keywords of later versions of PostgreSQL have
/// a page of their own.
#[test]
fn the_reference_has_every_clause_and_statement() {
    let sections = subsections("Clauses and statements");
    // In capitals, so that `ADD table_constraint` covers ADD CONSTRAINT.
    let help = psql("\\help ALTER TABLE\n").to_uppercase();
    let is_in_postgres = |action: &String| {
        help.lines().any(|line| {
            let mut words = line.split(|c: char| !c.is_ascii_uppercase());
            action.split(' ').filter(|word| *word != "...").all(|word| words.any(|w| w == word))
        })
    };
    let actions = read("sql/syntax/src/table/action.rs");
    let mut own_actions = captures(r#""([A-Z][A-Z. ]+)""#, &actions);
    own_actions.retain(|action| !is_in_postgres(action));
    assert_same(&own_actions, &sections.iter().map(|(heading, _)| heading.clone()).collect());

    let postgres = psql(
        "\\help *\n\
         SELECT upper(word) FROM pg_get_keywords() UNION SELECT upper(proname) FROM pg_proc;\n",
    );
    let words = |text: &str| captures(r"\b([A-Z][A-Z_]+)\b", text);
    // Rules name the tokens that they take by their text, in lower case.
    let rule = r#"(?:\.(?:take|expect|is|clause|after)\(|[\[ ]\()"([a-z_ ]+)""#;
    let keywords = captures(rule, &source("sql/syntax/src")).into_iter().collect::<Vec<_>>();
    let keywords = words(&keywords.join(" ").to_uppercase());
    let own_keywords = &keywords - &words(&postgres);
    assert!(own_keywords.contains("SPLIT"), "{own_keywords:?}");
    let page: String = sections.into_iter().map(|(_, text)| text).collect();
    let missing = &own_keywords - &words(&(page + &read("docs/reference/later-versions.md")));
    assert!(missing.is_empty(), "docs/reference/sql.md lacks the keywords {missing:?}");
}

fn assert_same(product: &Names, page: &Names) {
    assert!(!product.is_empty());
    let (missing, surplus) = (product - page, page - product);
    assert!(missing.is_empty(), "docs/reference/sql.md lacks {missing:?}");
    assert!(surplus.is_empty(), "docs/reference/sql.md has {surplus:?}, which the product lacks");
}

/// The signatures in the crate `functions`, such as `partita.route(regclass,text) text`.
pub(super) fn defined_functions() -> Names {
    let source = source("base/functions/src");
    let mut signatures = Names::new();
    for found in Regex::new(r#""(partita\.[^"]*)""#).unwrap().captures_iter(&source) {
        let (before, after) = source.split_at(found.get(0).unwrap().start());
        let text = &found[1];
        if let Some(variable) = captures(r"\{(\w+)\}", text).first() {
            // A template, in a loop over a list of strings.
            let (_, list) = before.rsplit_once(&format!("for {variable} in")).unwrap();
            let items = captures(r#""([^"]*)""#, list.split_once('{').unwrap().0);
            assert!(!items.is_empty(), "cannot expand {text}");
            let placeholder = format!("{{{variable}}}");
            signatures.extend(items.iter().map(|item| text.replace(&placeholder, item)));
        } else if text.contains('(') {
            signatures.insert(text.to_owned());
        } else if !names_arguments(&after[found[0].len()..]) {
            signatures.insert(record_signature(text, after));
        }
    }
    signatures
}

/// Whether what follows a function's name is the list of its named arguments.
fn names_arguments(source: &str) -> bool {
    source.trim_start_matches([',', ' ', '\n']).starts_with("&[(")
}

/// The signature of a function that returns rows, whose definition `source` begins with.
fn record_signature(name: &str, source: &str) -> String {
    let (arguments, rest) = source.split_once("columns:").unwrap();
    let columns = rest.split_once("is_set:").unwrap().0;
    let list = |pattern: &str, text: &str| {
        let pattern = Regex::new(pattern).unwrap();
        let items = pattern.captures_iter(text).map(|found| {
            let parts = found.iter().skip(1).flatten().map(|part| part.as_str().to_lowercase());
            parts.collect::<Vec<_>>().join(" ")
        });
        items.collect::<Vec<_>>().join(", ")
    };
    let arguments = list(r"Scalar::(\w+)", arguments);
    format!("{name}({arguments}) TABLE ({})", list(r#""(\w+)",[^"]*?Scalar::(\w+)"#, columns))
}

/// A signature without the names of its arguments, and with the server's names for their types.
fn normalised(client: &mut Client, signature: &str) -> String {
    let (name, rest) = signature.split_once('(').unwrap();
    let (arguments, result) = rest.split_once(") ").unwrap();
    let types = arguments.split(',').filter_map(|argument| argument.split_whitespace().last());
    let types: Vec<String> = types.map(|ty| type_name(client, ty)).collect();
    let is_table = result.starts_with("TABLE");
    let result = if is_table { result.to_owned() } else { type_name(client, result) };
    format!("{name}({}) {result}", types.join(", "))
}

/// `bigint` for `int8`.
fn type_name(client: &mut Client, name: &str) -> String {
    client.value(&format!("SELECT '{name}'::regtype::text")).unwrap().unwrap()
}

/// The headings and texts within one section of the page.
fn subsections(heading: &str) -> Vec<(String, String)> {
    let page = read("docs/reference/sql.md");
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).unwrap();
    let parts = rest.split("\n## ").next().unwrap().split("\n### ").skip(1);
    let parts = parts.map(|part| part.split_once('\n').unwrap());
    parts.map(|(heading, text)| (heading.to_owned(), text.to_owned())).collect()
}

/// The cells of the table whose first column has this title.
pub(super) fn rows<'a>(text: &'a str, title: &str) -> Vec<Vec<&'a str>> {
    let header = format!("| {title} |");
    let lines = text.lines().skip_while(|line| !line.starts_with(&header)).skip(2);
    let lines = lines.map_while(|line| line.strip_prefix('|'));
    lines.map(|line| line.split('|').map(str::trim).collect()).collect()
}

pub(super) fn quoted(cell: &str) -> Names {
    captures(r"`([^`]+)`", cell)
}

/// The one text that a pattern captures.
fn only(pattern: &str, text: &str) -> String {
    let mut found = captures(pattern, text);
    assert_eq!(found.len(), 1, "{pattern} finds {found:?}");
    found.pop_first().unwrap()
}

/// The Rust files below a directory, without their unit tests.
pub(super) fn source(directory: &str) -> String {
    let mut source = String::new();
    for path in files(&format!("{directory}/*.rs")) {
        let text = std::fs::read_to_string(path).unwrap();
        source.push_str(text.split("#[cfg(test)]\nmod tests {").next().unwrap());
    }
    source
}
