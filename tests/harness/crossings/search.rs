//! A search over many seeds. `docs/develop/testing.md` lists its environment variables.
//!
//! `tests/transactions/crossings/known.txt` has a line `TARGET SEED REASON` for each seed that is
//! known to fail. A listed seed that passes fails the search, so the list cannot outlive a fault.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use common::clock::{Clock, SystemClock};

use super::grammar::Grammar;
use super::script::Script;
use super::servers::Target;
use super::shrink::shrink;
use super::trial::{Trial, Trials};
use crate::number_from_environment;

/// Runs the seeds that `tests/transactions/crossings/seeds.txt` lists for a tier, or what the
/// environment asks for instead. Panics if any of them fails.
pub fn search(target: Target, tier: &str) {
    let mut search = Search {
        trials: Trials::start(target),
        output: std::env::var_os("PARTITA_CROSSINGS_OUTPUT").map(PathBuf::from),
        shrunk_max: number_from_environment("PARTITA_CROSSINGS_SHRINK", 1),
        classes: BTreeMap::new(),
        errors: BTreeMap::new(),
    };
    match std::env::var_os("PARTITA_CROSSINGS_SCRIPTS") {
        Some(paths) => std::env::split_paths(&paths).for_each(|path| {
            let script = Script::parse(&std::fs::read_to_string(&path).unwrap());
            let trial = search.trials.run(&script);
            eprintln!("-- {}\n{}", path.display(), trial.report(&script));
            search.note(&path.file_stem().unwrap().to_string_lossy(), script, trial);
        }),
        None => selections(target, tier).iter().for_each(|seeds| search.seeds(target, seeds)),
    }
    if let Some(folder) = &search.output {
        let line = |(error, count): (&String, &usize)| format!("{count} {error}\n");
        std::fs::create_dir_all(folder).unwrap();
        let errors: String = search.errors.iter().map(line).collect();
        std::fs::write(folder.join("outcomes.txt"), errors).unwrap();
    }
    let line = |(class, names): (&String, &Vec<String>)| format!("{class}: {}\n", names.join(" "));
    let summary: String = search.classes.iter().map(line).collect();
    assert!(summary.is_empty(), "failures by class, with their seeds:\n{summary}");
}

struct Search {
    trials: Trials,
    /// The folder for failed scripts. With one, the search goes on after a failure.
    output: Option<PathBuf>,
    /// How many failures of each class are shrunk.
    shrunk_max: u64,
    /// The failed seeds by class.
    classes: BTreeMap<String, Vec<String>>,
    /// How often each kind of statement had each outcome. This shows steps that never succeed.
    errors: BTreeMap<String, usize>,
}

/// Seeds, of which those run whose scripts have some words, or lack those after a `!`.
struct Selection {
    seeds: Vec<u64>,
    words: String,
}

impl Selection {
    fn takes(&self, script: &Script) -> bool {
        match self.words.strip_prefix('!') {
            Some(words) => !script.to_string().contains(words),
            None => script.to_string().contains(&self.words),
        }
    }
}

impl Search {
    fn seeds(&mut self, target: Target, selection: &Selection) {
        let Selection { seeds, words } = selection;
        let seconds = number_from_environment("PARTITA_CROSSINGS_SECONDS", u64::MAX);
        let start = std::env::var("PARTITA_CROSSINGS_TEXT").unwrap_or("{scenario}".to_owned());
        let first = seeds.first().copied().unwrap_or_default();
        let grammar = Grammar::load();
        let known = known_failures(target);
        let clock = SystemClock::new();
        let mut tried = 0;
        let mut confirmed = 0;
        for &seed in seeds {
            let script = Script::draw(&grammar, &start, seed);
            if !selection.takes(&script) {
                continue;
            }
            let trial = self.trials.run(&script);
            tried += 1;
            confirmed += u64::from(trial.is_confirmed);
            for event in &trial.history.events {
                let error = event.outcome.as_ref().err();
                let outcome = error.map_or("succeeds".to_owned(), |it| super::comparison::gist(it));
                *self.errors.entry(format!("{}: {outcome}", event.step.kind())).or_default() += 1;
            }
            if !known.contains(&seed) {
                self.note(&seed.to_string(), script, trial);
            } else if trial.failure.is_none() {
                let class =
                    "passes, so remove it from tests/transactions/crossings/known.txt".to_owned();
                self.classes.entry(class).or_default().push(seed.to_string());
            }
            let gives_up = self.output.is_none() && !self.classes.is_empty();
            if gives_up || clock.monotonic().as_secs() >= seconds {
                break;
            }
        }
        assert!(tried > 0, "the words {words:?} select no seed");
        eprintln!(
            "{}: {tried} seeds from {first} in {:.0?}; PostgreSQL confirms {confirmed} in full",
            target.name(),
            clock.monotonic()
        );
    }

    /// Shrinks and reports a trial, if it has failed.
    fn note(&mut self, name: &str, mut script: Script, mut trial: Trial) {
        let Some(class) = trial.failure.as_ref().map(|it| it.class.clone()) else { return };
        let names = self.classes.entry(class.clone()).or_default();
        names.push(name.to_owned());
        if names.len() as u64 <= self.shrunk_max {
            let detail = trial.failure.as_ref().map(|it| it.detail.clone()).unwrap_or_default();
            script = shrink(&script, &detail, |candidate| {
                let attempt = self.trials.run_for(candidate, &class);
                let fails = attempt.failure.as_ref().is_some_and(|it| it.class == class);
                if fails {
                    trial = attempt;
                }
                fails
            });
        }
        let report = trial.report(&script);
        match &self.output {
            Some(folder) => {
                std::fs::create_dir_all(folder).unwrap();
                std::fs::write(folder.join(format!("{name}.sql")), report).unwrap();
            }
            None => eprintln!("-- {name} fails:\n{report}"),
        }
    }
}

/// The lines of `seeds.txt` for a tier. The environment can put one selection in their place.
fn selections(target: Target, tier: &str) -> Vec<Selection> {
    let text = std::fs::read_to_string(super::data_directory().join("seeds.txt")).unwrap();
    let selection = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (range, words) = words.strip_prefix(&[tier, target.name()])?.split_first()?;
        let (first, end) = range.split_once("..")?;
        let seeds = (first.parse().ok()?..end.parse().ok()?).collect();
        Some(Selection { seeds, words: words.join(" ") })
    };
    let listed: Vec<Selection> = text.lines().filter_map(selection).collect();
    let usual = listed.first().unwrap_or_else(|| panic!("no seeds for {tier} {target:?}"));
    let asked = |name: &str| std::env::var(format!("PARTITA_CROSSINGS{name}")).ok();
    if ["", "_SEED", "_SEEDS", "_TEXT", "_WORDS"].into_iter().all(|name| asked(name).is_none()) {
        return listed;
    }
    let first = number_from_environment("PARTITA_CROSSINGS_SEED", usual.seeds[0]);
    let count = number_from_environment("PARTITA_CROSSINGS", usual.seeds.len() as u64);
    let seeds = match asked("_SEEDS") {
        Some(seeds) => seeds.split_whitespace().map(|seed| seed.parse().unwrap()).collect(),
        None => (first..first + count).collect(),
    };
    vec![Selection { seeds, words: asked("_WORDS").unwrap_or_default() }]
}

fn known_failures(target: Target) -> BTreeSet<u64> {
    let text = std::fs::read_to_string(super::data_directory().join("known.txt")).unwrap();
    let seed = |line: &str| {
        let (seed, _reason) = line.strip_prefix(target.name())?.trim_start().split_once(' ')?;
        Some(seed.parse().unwrap_or_else(|_| panic!("not TARGET SEED REASON: {line}")))
    };
    text.lines().filter_map(seed).collect()
}
