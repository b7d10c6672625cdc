//! Statements generated from the grammar in `forms.txt`.
//!
//! Under the heading of a feature, each line is a form. `[[int4]]` becomes a value of the type in
//! some form, `[[a|b|c]]` one of the words, `[[name]]` one of the productions that lines `@name: …`
//! give. A form that begins with `~` gives rows in any order; `*20` before it is how many
//! statements it gets.

use std::collections::BTreeMap;

use super::Source;
use crate::differential::argument::Draft;
use crate::differential::random::Random;
use crate::differential::statement::{Settings, Statement};

/// How many statements a form gets that does not say.
const PER_FORM: usize = 10;
/// How deep productions nest; below, a name takes its first production.
const DEPTH_MAX: usize = 6;

type Productions<'t> = BTreeMap<&'t str, Vec<&'t str>>;

/// All of them.
pub fn statements(source: &Source<'_>) -> Vec<Statement> {
    let text = crate::differential::data("forms.txt");
    let sections = crate::differential::sections(&text);
    let mut productions: Productions<'_> = BTreeMap::new();
    for line in sections.iter().flat_map(|(_, lines)| lines) {
        if let Some((name, production)) =
            line.strip_prefix('@').and_then(|line| line.split_once(": "))
        {
            productions.entry(name).or_default().push(production);
        }
    }
    let mut statements = Vec::new();
    for (feature, lines) in &sections {
        let mut random = source.random(feature);
        for line in lines.iter().filter(|line| !line.starts_with('@')) {
            for _ in 0..count(line) {
                statements.push(statement(source, &productions, feature, line, &mut random));
            }
        }
    }
    statements
}

fn count(line: &str) -> usize {
    let counted = line
        .strip_prefix('~')
        .unwrap_or(line)
        .strip_prefix('*')
        .and_then(|rest| rest.split_once(' '));
    counted.map_or(PER_FORM, |(count, _)| {
        count.parse().unwrap_or_else(|_| panic!("no number: {line}"))
    })
}

fn statement(
    source: &Source<'_>,
    productions: &Productions<'_>,
    feature: &str,
    line: &str,
    random: &mut Random,
) -> Statement {
    let (in_any_order, rest) = line.strip_prefix('~').map_or((false, line), |rest| (true, rest));
    let form =
        rest.strip_prefix('*').and_then(|rest| rest.split_once(' ')).map_or(rest, |(_, form)| form);
    let mut draft = Draft::without_columns(source.values);
    let sql = expand(form, productions, 0, &mut draft, random);
    let settings = match feature.contains("settings") {
        true => *random.pick(&Settings::ALL),
        false => Settings::Default,
    };
    let statement = Statement::new(feature, sql, draft.parameters, random).with(settings);
    if in_any_order { statement.in_any_order() } else { statement }
}

fn expand(
    form: &str,
    productions: &Productions<'_>,
    depth: usize,
    draft: &mut Draft<'_>,
    random: &mut Random,
) -> String {
    let mut out = String::new();
    let mut rest = form;
    while let Some((before, after)) = rest.split_once("[[") {
        let (slot, tail) = after.split_once("]]").unwrap_or_else(|| panic!("no ]] in {form}"));
        // An array type's name ends in square brackets too.
        let (slot, tail) = match tail.strip_prefix(']') {
            Some(tail) if slot.ends_with('[') => (format!("{slot}]"), tail),
            _ => (slot.to_owned(), tail),
        };
        out.push_str(before);
        if let Some(list) = productions.get(slot.as_str()) {
            let production = if depth >= DEPTH_MAX { list[0] } else { *random.pick(list) };
            out.push_str(&expand(production, productions, depth + 1, draft, random));
        } else if draft.values.has(&slot) {
            out.push_str(&draft.argument(&slot, random));
        } else {
            let words: Vec<&str> = slot.split('|').collect();
            out.push_str(random.word(&words));
        }
        rest = tail;
    }
    out.push_str(rest);
    out
}
