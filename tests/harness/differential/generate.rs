//! Statement generators, one for each kind of statement.

pub mod aggregates;
pub mod calls;
pub mod casts;
pub mod expressions;
pub mod forms;
pub mod misspellings;
pub mod queries;
pub mod templates;
pub mod with_queries;

use super::random::Random;
use super::signatures::Signatures;
use super::statement::Statement;
use super::values::Values;

/// What all kinds of statements are made of.
#[derive(Debug)]
pub struct Source<'a> {
    pub values: &'a Values,
    pub signatures: &'a Signatures,
    pub seed: u64,
}

impl Source<'_> {
    /// The choices for one purpose.
    pub fn random(&self, purpose: &str) -> Random {
        Random::new(self.seed, purpose)
    }
}

/// All statements. The same seed gives the same ones.
pub fn statements(source: &Source<'_>) -> Vec<Statement> {
    let kinds = [
        calls::statements(source),
        calls::mismatches(source),
        casts::statements(source),
        aggregates::statements(source),
        templates::statements(source),
        expressions::statements(source),
        forms::statements(source),
        misspellings::statements(source),
        queries::statements(source),
        with_queries::statements(source),
    ];
    kinds.into_iter().flatten().collect()
}

/// What both servers have before the statements run.
pub fn tables(values: &Values) -> Vec<String> {
    let text = super::data("tables.sql");
    let mut all: Vec<String> =
        text.split(";\n").map(str::trim).filter(|sql| !sql.is_empty()).map(str::to_owned).collect();
    all.extend(values.table());
    all.extend(casts::tables(values));
    all
}
