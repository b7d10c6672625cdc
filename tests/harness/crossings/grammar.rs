//! The grammar from which scenarios are drawn: the `*.grammar` files of the crossings' folder.
//!
//! A rule begins with `name:` in the first column. Its alternatives follow on the same line, or one
//! to a line with an indent of two. A deeper indent continues an alternative. A rule that begins
//! with `name swarm:` loses half of its alternatives in each seed, so the rest meet more often.
//! One that begins with `name apart:` chooses by the seed alone. The seeds for which it gives
//! nothing have the text that they would have without it.
//!
//! An alternative may begin with a weight, `3*`, and with conditions: `?v` (the variable is set),
//! `?v=a,b` (it has one of these values), and their negations `?!v` and `?!v=a,b`.
//!
//! | in a text | gives |
//! | --- | --- |
//! | `{name}` | the variable of that name, or else an alternative of the rule |
//! | `{name.2}` | the rule's second alternative |
//! | `{a\|b\|}` | one of the texts |
//! | `{name=text}` | nothing, and sets the variable |
//! | `{2-4*text}` | the text two to four times, drawn again each time |
//! | `{+name}` | the next number of a counter |
//!
//! Names may contain braces themselves, as in `{key_{table}}`.

use std::collections::BTreeMap;

use crate::differential::random::Random;

/// The rules by name.
#[derive(Debug, Default)]
pub struct Grammar(BTreeMap<String, Rule>);

#[derive(Debug)]
struct Rule {
    choice: Choice,
    alternatives: Vec<Alternative>,
}

/// How a rule chooses among its alternatives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Choice {
    Plain,
    Swarm,
    Apart,
}

#[derive(Debug)]
struct Alternative {
    weight: usize,
    conditions: Vec<String>,
    text: String,
}

impl Grammar {
    /// Reads all files of the grammar.
    pub(super) fn load() -> Self {
        let mut grammar = Self::default();
        let folders = ["", "epilogues"].map(|folder| super::data_directory().join(folder));
        for entry in folders.iter().flat_map(|folder| std::fs::read_dir(folder).unwrap()) {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "grammar") {
                grammar.add(&std::fs::read_to_string(path).unwrap());
            }
        }
        grammar
    }

    /// A grammar of its own, in the same notation.
    pub fn parse(text: &str) -> Self {
        let mut grammar = Self::default();
        grammar.add(text);
        grammar
    }

    /// Draws a text from a rule.
    pub fn draw(&self, rule: &str, seed: u64) -> String {
        self.expand(&format!("{{{rule}}}"), seed)
    }

    /// Draws what a text has in braces.
    pub(super) fn expand(&self, text: &str, seed: u64) -> String {
        let random = Random::new(seed, "grammar");
        Drawing { grammar: self, seed, random, variables: BTreeMap::new() }.expand(text)
    }

    fn add(&mut self, text: &str) {
        let mut name = "";
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let mut rest = line;
            if !line.starts_with(' ') {
                let head;
                (head, rest) = line.split_once(':').unwrap_or_else(|| panic!("no rule: {line}"));
                let choice;
                (name, choice) = match head.split_once(' ') {
                    None => (head, Choice::Plain),
                    Some((name, "swarm")) => (name, Choice::Swarm),
                    Some((name, "apart")) => (name, Choice::Apart),
                    Some(_) => panic!("no rule: {line}"),
                };
                let rule = Rule { choice, alternatives: Vec::new() };
                assert!(self.0.insert(name.to_owned(), rule).is_none(), "two rules {name}");
            }
            let alternatives = &mut self.0.get_mut(name).unwrap().alternatives;
            if line.starts_with("   ") {
                alternatives.last_mut().unwrap().text += &format!(" {}", rest.trim());
            } else if !rest.is_empty() {
                alternatives.push(Alternative::parse(rest.trim()));
            }
        }
    }
}

impl Alternative {
    fn parse(line: &str) -> Self {
        let weighted = line.split_once('*').and_then(|(n, rest)| Some((n.parse().ok()?, rest)));
        let (weight, mut text) = weighted.unwrap_or((1, line));
        let mut conditions = Vec::new();
        while let Some(rest) = text.trim_start().strip_prefix('?') {
            let condition;
            (condition, text) = rest.split_once(' ').unwrap_or((rest, ""));
            conditions.push(condition.to_owned());
        }
        Self { weight, conditions, text: text.trim_start().to_owned() }
    }
}

/// The state of one seed's text.
struct Drawing<'a> {
    grammar: &'a Grammar,
    seed: u64,
    random: Random,
    variables: BTreeMap<String, String>,
}

impl Drawing<'_> {
    fn expand(&mut self, mut text: &str) -> String {
        let mut expanded = String::new();
        while let Some((before, rest)) = text.split_once('{') {
            let inner = before_outside_braces(rest, '}');
            assert!(inner.len() < rest.len(), "a brace is not closed: {text}");
            expanded += before;
            expanded += &self.braces(inner);
            text = &rest[inner.len() + 1..];
        }
        expanded + text
    }

    fn braces(&mut self, inner: &str) -> String {
        let choices: Vec<&str> = split_outside_braces(inner, '|').collect();
        if choices.len() > 1 {
            let choice = self.random.word(&choices);
            return self.expand(choice);
        }
        if let Some((least, most, text)) = repetition(inner) {
            let times = least + self.random.below(most - least + 1);
            return (0..times).map(|_| self.expand(text)).collect();
        }
        let written = before_outside_braces(inner, '=');
        let name = self.expand(written);
        if let Some(text) = inner[written.len()..].strip_prefix('=') {
            let value = self.expand(text);
            self.variables.insert(name, value.trim().to_owned());
            return String::new();
        }
        if name.starts_with('+') {
            let last: u32 = self.variables.get(&name).map_or(0, |last| last.parse().unwrap());
            self.variables.insert(name.clone(), (last + 1).to_string());
        }
        self.named(&name)
    }

    fn named(&mut self, name: &str) -> String {
        if let Some(value) = self.variables.get(name) {
            return value.clone();
        }
        let grammar = self.grammar;
        let (name, position) = name.split_once('.').unwrap_or((name, ""));
        let rule = grammar.0.get(name).unwrap_or_else(|| panic!("no rule or variable {name}"));
        if let Ok(position) = position.parse::<usize>() {
            return self.expand(&rule.alternatives[position - 1].text);
        }
        let mut swarm = (rule.choice == Choice::Swarm).then(|| Random::new(self.seed, name));
        let mut possible: Vec<&str> = Vec::new();
        let mut kept: Vec<&str> = Vec::new();
        for alternative in &rule.alternatives {
            let is_kept = swarm.as_mut().is_some_and(|random| random.percent(50));
            if alternative.conditions.iter().all(|condition| self.holds(condition)) {
                let tickets = std::iter::repeat_n(alternative.text.as_str(), alternative.weight);
                kept.extend(tickets.clone().filter(|_| is_kept));
                possible.extend(tickets);
            }
        }
        // A rule without a possible alternative gives nothing.
        let Some(tickets) = [kept, possible].into_iter().find(|all| !all.is_empty()) else {
            return String::new();
        };
        let text = match rule.choice {
            Choice::Apart => Random::new(self.seed, name).word(&tickets),
            Choice::Plain | Choice::Swarm => self.random.word(&tickets),
        };
        self.expand(text)
    }

    fn holds(&mut self, condition: &str) -> bool {
        if let Some(negated) = condition.strip_prefix('!') {
            return !self.holds(negated);
        }
        let condition = self.expand(condition);
        match condition.split_once('=') {
            Some((name, values)) => {
                self.variables.get(name).is_some_and(|value| values.split(',').any(|v| v == value))
            }
            None => self.variables.get(&condition).is_some_and(|value| !value.is_empty()),
        }
    }
}

/// The parts of `2-4*text`.
fn repetition(inner: &str) -> Option<(usize, usize, &str)> {
    let (range, text) = inner.split_once('*')?;
    let (least, most) = range.split_once('-')?;
    Some((least.parse().ok()?, most.parse().ok()?, text))
}

fn before_outside_braces(text: &str, separator: char) -> &str {
    split_outside_braces(text, separator).next().unwrap_or(text)
}

fn split_outside_braces(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    let is_separator = move |character: char| {
        let found = depth == 0 && character == separator;
        depth += i32::from(character == '{') - i32::from(character == '}');
        found
    };
    text.split(is_separator)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_conditions_positions_and_counters_are_expanded() {
        let mut grammar = Grammar::default();
        grammar.add(
            "top: {t=p}{kind_{t}={x|x}}{2-2*{row} }{letter.2}\n    end\n\
             row:\n  9* ?!kind_{t}=x,y wrong\n  ?kind_p {+n}\nletter:\n  a\n  b\n",
        );
        for seed in 0..20 {
            assert_eq!(grammar.draw("top", seed), "1 2 b end");
        }
    }

    #[test]
    fn a_rule_apart_leaves_the_other_choices_as_they_are() {
        let grammar = Grammar::parse("rare apart:\n  3*\n  x\nletters: {9-9*{a|b|c}}\n");
        let mut with_rare = 0;
        for seed in 0..40 {
            let text = grammar.expand("{rare}{letters}", seed);
            assert_eq!(text.trim_start_matches('x'), grammar.draw("letters", seed));
            with_rare += usize::from(text.starts_with('x'));
        }
        assert!((1..20).contains(&with_rare), "{with_rare}");
    }
}
