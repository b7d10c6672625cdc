//! Damaged statements: each is refused, or gives a tree that can be printed and parsed again.

mod round_trip;

use crate::one_language::{CONTEXTS, FORMS};

fn seeds() -> Vec<String> {
    let queries = FORMS.iter().map(|form| format!("SELECT {form}"));
    let others = CONTEXTS.iter().zip(FORMS).map(|(context, form)| context.replace('@', form));
    let dml = [
        "INSERT INTO t AS a (b, c[1].d) VALUES (1, DEFAULT) \
         ON CONFLICT (b) WHERE b > 0 DO UPDATE SET (b, c) = (SELECT 1, 2) RETURNING *",
        "WITH d AS (DELETE FROM ONLY t USING u WHERE CURRENT OF c RETURNING a) \
         UPDATE t SET a = - 1 FROM d",
        "MERGE INTO t USING u ON a = b WHEN MATCHED AND a > 1 THEN DELETE \
         WHEN NOT MATCHED THEN INSERT VALUES (1)",
    ];
    queries.chain(others).chain(dml.map(str::to_owned)).collect()
}

/// With `PARTITA_FUZZ_CORPUS`, the seeds become the fuzzer's first corpus.
#[test]
fn every_seed_is_a_statement() {
    let corpus = std::env::var_os("PARTITA_FUZZ_CORPUS")
        .map(|it| std::path::Path::new(&it).join("statement"));
    for (number, seed) in seeds().iter().enumerate() {
        assert!(round_trip::statements(seed.as_bytes()), "{seed}");
        if let Some(corpus) = &corpus {
            std::fs::create_dir_all(corpus).unwrap();
            std::fs::write(corpus.join(number.to_string()), seed).unwrap();
        }
    }
}

#[test]
fn a_word_left_out_or_replaced_gives_an_error_or_a_printable_tree() {
    let seeds = seeds();
    let words: Vec<&str> = seeds.iter().flat_map(|seed| seed.split(' ')).collect();
    let (mut others, mut accepted) = (words.iter().cycle().step_by(7), 0);
    for seed in &seeds {
        let own: Vec<&str> = seed.split(' ').collect();
        for at in 0..own.len() {
            for other in [""].iter().chain(others.by_ref().take(8)) {
                let text = [&own[..at], &[other], &own[at + 1..]].concat().join(" ");
                accepted += usize::from(round_trip::statements(text.as_bytes()));
            }
        }
    }
    assert!(accepted > 200, "{accepted}");
}
