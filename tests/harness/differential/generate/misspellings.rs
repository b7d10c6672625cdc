//! Statements with one wrong word: left out, said twice, or another one. `misspellings.txt` has the
//! right ones.

use super::Source;
use crate::differential::statement::Statement;

const FEATURE: &str = "errors: syntax";
const PER_LINE: usize = 150;
const STRAY: [&str; 10] = ["1", "x", "'s'", ",", "(", ")", ".", "*", "as", "not"];

/// All of them.
pub fn statements(source: &Source<'_>) -> Vec<Statement> {
    let (text, mut random) =
        (crate::differential::data("misspellings.txt"), source.random(FEATURE));
    let lines = text
        .lines()
        .filter(|line| !line.starts_with('#'))
        .flat_map(|line| std::iter::repeat_n(line, PER_LINE));
    let misspelt = |line: &str| {
        let mut words: Vec<&str> = line.split(' ').collect();
        let at = 1 + random.below(words.len() - 1);
        match random.below(5) {
            0 => _ = words.remove(at),
            1 => words.insert(at, words[at]),
            2 => words.insert(at, random.word(&STRAY)),
            3 => words[at] = random.word(&STRAY),
            _ => words.truncate(at),
        }
        Statement::new(FEATURE, words.join(" "), Vec::new(), &mut random).in_any_order()
    };
    lines.map(misspelt).collect()
}
