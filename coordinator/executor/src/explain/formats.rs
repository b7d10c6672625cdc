//! The plan as a document: EXPLAIN (FORMAT JSON, YAML or XML). It has what the text has, line by
//! line: an operator is a node, with those below it as its plans.

use std::iter::Peekable;
use std::vec::IntoIter;

use common::types::Scalar;
use compiler::bound::ExplainFormat;
use planner::Costs;
use types::json::quote;

/// The indentation of each level of operators.
const STEP: usize = 2;
const ARROW: &str = "->  ";
/// What the lines below an operator of a row plan begin with.
const PROPERTIES: [&str; 8] = [
    "Index Cond",
    "Filter",
    "Partitions",
    "Sort Key",
    "Group Key",
    "Hash Cond",
    "Function Call",
    "Subplan Name",
];
/// What EXPLAIN ANALYZE says of the calls to groups.
const TOTALS: [&str; 3] = ["Traffic", "Slowest Worker", "Index Freshness"];

/// A value of the document.
enum Value {
    Text(String),
    /// A number, as it is written.
    Number(String),
    List(Vec<Entries>),
    Group(Entries),
}

type Entries = Vec<(&'static str, Value)>;

/// The type of the result's column.
pub(super) fn column_type(format: ExplainFormat) -> Scalar {
    if format == ExplainFormat::Json { Scalar::Json } else { Scalar::Text }
}

/// The lines of the text as one document.
pub(super) fn document(lines: &[String], format: ExplainFormat) -> String {
    written(&query(lines), lines, format)
}

/// The same with the statement's text, as `auto_explain` logs it: in JSON, one object.
pub(crate) fn logged(text: String, lines: &[String], format: ExplainFormat) -> String {
    let mut query = query(lines);
    query.insert(0, ("Query Text", Value::Text(text)));
    if format != ExplainFormat::Json {
        return written(&query, lines, format);
    }
    let mut out = String::new();
    json(&query, 0, &mut out);
    out
}

fn written(query: &Entries, lines: &[String], format: ExplainFormat) -> String {
    match format {
        ExplainFormat::Text => lines.join("\n"),
        ExplainFormat::Json => {
            let mut out = "[\n  ".to_owned();
            json(query, 2, &mut out);
            out.push_str("\n]");
            out
        }
        ExplainFormat::Yaml => {
            let mut out = String::new();
            yaml_item(query, 0, &mut out);
            out.trim_end().to_owned()
        }
        ExplainFormat::Xml => {
            let mut out = "<explain xmlns=\"http://www.postgresql.org/2009/explain\">\n  <Query>\n"
                .to_owned();
            xml(query, 4, &mut out);
            out.push_str("  </Query>\n</explain>");
            out
        }
    }
}

/// What is said of the whole, then the plan.
fn query(lines: &[String]) -> Entries {
    let (mut before, mut after, mut nodes) =
        (Entries::new(), Entries::new(), Vec::<(usize, Entries)>::new());
    let costs = lines.first().and_then(|line| Costs::split(line).1);
    for line in lines {
        let line = Costs::split(line).0;
        let text = line.trim_start();
        let depth = (line.len() - text.len()) / STEP;
        if let Some(route) = text.strip_prefix("Route: ") {
            before.push(("Route", Value::Text(route.to_owned())));
        } else if let Some(time) = text.strip_prefix("Execution Time: ") {
            after.push(("Execution Time", Value::Number(time.trim_end_matches(" ms").to_owned())));
        } else if let Some(rows) = text.strip_prefix("Rows: ") {
            after.push(("Rows", Value::Number(rows.to_owned())));
        } else if let Some(rows) = text.strip_prefix("Rows Read: ") {
            after.push(("Rows Read", Value::Number(rows.to_owned())));
        } else if let Some((name, total)) = TOTALS
            .iter()
            .find_map(|name| Some((*name, line.strip_prefix(name)?.strip_prefix(": ")?)))
        {
            match after.last_mut() {
                Some((last, Value::Text(earlier))) if *last == name => {
                    *earlier = format!("{earlier}; {total}")
                }
                _ => after.push((name, Value::Text(total.to_owned()))),
            }
        } else if let Some((property, (above, node))) = property(text).zip(nodes.last_mut())
            && *above < depth
        {
            node.push(property);
        } else {
            nodes.push((depth, operator(text.strip_prefix(ARROW).unwrap_or(text))));
        }
    }
    let plans = plans(&mut nodes.into_iter().peekable(), 0);
    let mut plans = plans.into_iter();
    let mut first = plans.next().unwrap_or_default();
    if let Some(Costs { total, rows, width }) = costs {
        first.push(("Startup Cost", Value::Number("0.00".to_owned())));
        first.push(("Total Cost", Value::Number(format!("{total:.2}"))));
        if first.iter().all(|(name, _)| *name != "Plan Rows") {
            first.push(("Plan Rows", Value::Number(format!("{rows:.0}"))));
        }
        first.push(("Plan Width", Value::Number(width.to_string())));
    }
    // A change of rows stands above the plan that finds them.
    let others: Vec<Entries> = plans.collect();
    if !others.is_empty() {
        first.push(("Plans", Value::List(others)));
    }
    if let Some((_, Value::Number(time))) = after.iter().find(|(name, _)| *name == "Execution Time")
    {
        first.insert(1.min(first.len()), ("Actual Total Time", Value::Number(time.clone())));
    }
    let mut out: Entries = vec![("Plan", Value::Group(first))];
    out.extend(before);
    out.extend(after);
    out
}

/// The operators at a depth, each with those below it.
fn plans(nodes: &mut Peekable<IntoIter<(usize, Entries)>>, depth: usize) -> Vec<Entries> {
    let mut out = Vec::new();
    while let Some((at, mut node)) = nodes.next_if(|(at, _)| *at >= depth) {
        let mut below = plans(nodes, at + 1);
        if let [scan] = below.as_mut_slice()
            && let Some(key) = key_in_scan(&node, scan)
        {
            let own: Entries = node
                .into_iter()
                .skip(1)
                .map(|(name, value)| (if name == "Details" { key } else { name }, value))
                .collect();
            scan.retain(|(name, _)| own.iter().all(|(other, _)| other != name));
            scan.extend(own);
            node = std::mem::take(scan);
        } else if !below.is_empty() {
            node.push(("Plans", Value::List(below)));
        }
        out.push(node);
    }
    out
}

/// The key under which a projection or a filter becomes part of the sequential scan below it, as in
/// PostgreSQL.
fn key_in_scan(node: &Entries, below: &Entries) -> Option<&'static str> {
    let is = |node: &Entries, kind: &str| match node.first() {
        Some((_, Value::Text(own))) => own == kind,
        _ => false,
    };
    let (_, key) = [("Project", "Output"), ("Filter", "Filter")]
        .into_iter()
        .find(|(kind, _)| is(node, kind))?;
    (is(below, "Seq Scan") && below.iter().all(|(name, _)| *name != key)).then_some(key)
}

/// A line with details of the operator above it.
fn property(text: &str) -> Option<(&'static str, Value)> {
    let (name, value) = text.split_once(": ")?;
    PROPERTIES
        .into_iter()
        .find(|known| *known == name)
        .map(|name| (name, Value::Text(value.to_owned())))
}

/// An operator of a row plan, under PostgreSQL's keys.
fn row_operator(title: &str) -> Entries {
    let text = |text: &str| Value::Text(text.to_owned());
    let (title, relation) = title
        .rsplit_once(" on ")
        .map_or((title, None), |(title, relation)| (title, Some(relation)));
    let (title, index) =
        title.split_once(" using ").map_or((title, None), |(title, index)| (title, Some(index)));
    let (kind, is_backward) =
        title.strip_suffix(" Backward").map_or((title, false), |kind| (kind, true));
    let (kind, join) = match kind {
        "Nested Loop" | "Hash Join" => (kind, Some("Inner")),
        "Nested Loop Left Join" => ("Nested Loop", Some("Left")),
        _ => (kind, None),
    };
    let mut out: Entries = vec![("Node Type", text(kind))];
    out.extend(join.map(|join| ("Join Type", text(join))));
    out.extend(
        index.map(|_| ("Scan Direction", text(if is_backward { "Backward" } else { "Forward" }))),
    );
    out.extend(index.map(|index| ("Index Name", text(index))));
    out.extend(relation.map(|relation| ("Relation Name", text(relation))));
    out
}

fn operator(text: &str) -> Entries {
    let counts = [
        (" (rows=", "Plan Rows"),
        (" (actual rows=", "Actual Rows"),
        (" (never executed", "Plan Rows"),
    ];
    let counted = counts
        .into_iter()
        .find_map(|(start, key)| Some((text.strip_suffix(')')?.rsplit_once(start)?, key)));
    if let Some(((title, rows), key)) =
        counted.filter(|((title, rows), _)| !title.contains(':') && !rows.contains(' '))
    {
        let mut out = row_operator(title);
        out.push((key, Value::Number(rows.parse().unwrap_or(0_usize).to_string())));
        return out;
    }
    let (text, actual) = match text.rsplit_once(" (actual") {
        Some((text, actual)) => (text, actual.trim_end_matches(')')),
        None => (text, ""),
    };
    let estimated = text
        .strip_suffix(')')
        .and_then(|text| text.rsplit_once(" (rows="))
        .filter(|(_, rows)| rows.parse::<u128>().is_ok());
    let text = estimated.map_or(text, |(text, _)| text);
    let (name, details) = text.split_once(": ").unwrap_or((text, ""));
    let mut out = if text.starts_with("Seq Scan on ") {
        row_operator(text)
    } else {
        vec![("Node Type", Value::Text(name.to_owned()))]
    };
    out.extend(
        ["Insert", "Update", "Delete", "Merge"]
            .contains(&name)
            .then(|| ("Operation", Value::Text(name.to_owned()))),
    );
    out.extend(estimated.map(|(_, rows)| ("Plan Rows", Value::Number(rows.to_owned()))));
    if !details.is_empty() {
        out.push(("Details", Value::Text(details.to_owned())));
    }
    let measured = |word: &str| {
        Some(actual.split_once(word)?.1.split(' ').next().unwrap_or_default().to_owned())
    };
    out.extend(measured("rows=").map(|rows| ("Actual Rows", Value::Number(rows))));
    out.extend(measured("compute=").map(|time| ("Compute Time", Value::Number(time))));
    out
}

fn json(entries: &Entries, depth: usize, out: &mut String) {
    let indent = " ".repeat(depth);
    out.push('{');
    for (at, (name, value)) in entries.iter().enumerate() {
        out.push_str(if at == 0 { "\n" } else { ",\n" });
        out.push_str(&format!("{indent}  \"{name}\": "));
        match value {
            Value::Text(text) => out.push_str(&quote(text)),
            Value::Number(number) => out.push_str(number),
            Value::Group(group) => json(group, depth + 2, out),
            Value::List(list) => {
                out.push('[');
                for (at, item) in list.iter().enumerate() {
                    out.push_str(if at == 0 { "\n" } else { ",\n" });
                    out.push_str(&format!("{indent}    "));
                    json(item, depth + 4, out);
                }
                out.push_str(&format!("\n{indent}  ]"));
            }
        }
    }
    out.push_str(&format!("\n{indent}}}"));
}

/// An item of a list: its first line follows the dash.
fn yaml_item(entries: &Entries, depth: usize, out: &mut String) {
    let start = out.len();
    yaml(entries, depth + 2, out);
    out.replace_range(start..start + depth + 2, &format!("{}- ", " ".repeat(depth)));
}

fn yaml(entries: &Entries, depth: usize, out: &mut String) {
    for (name, value) in entries {
        out.push_str(&format!("{}{name}:", " ".repeat(depth)));
        match value {
            Value::Text(text) => out.push_str(&format!(" {}\n", quote(text))),
            Value::Number(number) => out.push_str(&format!(" {number}\n")),
            Value::Group(group) => {
                out.push('\n');
                yaml(group, depth + 2, out);
            }
            Value::List(list) => {
                out.push('\n');
                list.iter().for_each(|item| yaml_item(item, depth + 2, out));
            }
        }
    }
}

fn xml(entries: &Entries, depth: usize, out: &mut String) {
    let indent = " ".repeat(depth);
    for (name, value) in entries {
        let name = name.replace(' ', "-");
        match value {
            Value::Text(text) | Value::Number(text) => {
                let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
                out.push_str(&format!("{indent}<{name}>{text}</{name}>\n"));
            }
            Value::Group(group) => {
                out.push_str(&format!("{indent}<{name}>\n"));
                xml(group, depth + 2, out);
                out.push_str(&format!("{indent}</{name}>\n"));
            }
            Value::List(list) => {
                out.push_str(&format!("{indent}<{name}>\n"));
                for item in list {
                    out.push_str(&format!("{indent}  <Plan>\n"));
                    xml(item, depth + 4, out);
                    out.push_str(&format!("{indent}  </Plan>\n"));
                }
                out.push_str(&format!("{indent}</{name}>\n"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "Route: point (1 of 2 partitions)\nInsert\nFilter: a < 1 (actual rows=3 \
                        compute=0.5 ms)\n  ->  Scan: table \"t\"\nExecution Time: 1.250 ms";

    fn shown(format: ExplainFormat) -> String {
        document(&TEXT.lines().map(str::to_owned).collect::<Vec<_>>(), format)
    }

    #[test]
    fn operators_are_nested_as_they_stand() {
        let json = shown(ExplainFormat::Json);
        let inner = json
            .split_once(
                "\"Actual Total Time\": 1.250,\n      \"Operation\": \"Insert\",\n      \
                 \"Plans\": [",
            )
            .unwrap()
            .1;
        assert!(
            inner.contains(
                "\"Details\": \"a < 1\",\n          \"Actual Rows\": 3,\n          \"Compute \
                 Time\": 0.5,\n"
            ),
            "{json}"
        );
        assert!(
            inner.contains("\"Details\": \"table \\\"t\\\"\"")
                && json.ends_with("\"Execution Time\": 1.250\n  }\n]"),
            "{json}"
        );
    }

    #[test]
    fn the_others_have_the_same_form() {
        let yaml = shown(ExplainFormat::Yaml);
        assert!(
            yaml.starts_with(
                "- Plan:\n    Node Type: \"Insert\"\n    Actual Total Time: 1.250\n    Operation: \
                 \"Insert\"\n    Plans:\n      - Node Type: \"Filter\""
            ),
            "{yaml}"
        );
        let xml = shown(ExplainFormat::Xml);
        assert!(xml.contains("          <Details>a &lt; 1</Details>\n"), "{xml}");
    }
}
