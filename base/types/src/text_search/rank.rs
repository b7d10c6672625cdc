//! `ts_rank` and `ts_rank_cd`. The formulas are PostgreSQL's, with its mix of single and double
//! precision.

use std::collections::BTreeMap;
use std::f64::consts::LN_2;

use common::tasks::interrupt;

use crate::text_search::document::{Document, Lexeme, Position, WORD_NUMBER_MAX};
use crate::text_search::matching::holds_among;
use crate::text_search::query::{Connective, Item, Operand, Query};

/// What the weights D, C, B and A count unless the caller says otherwise.
pub const DEFAULT_WEIGHTS: [f32; 4] = [0.1, 0.2, 0.4, 1.0];
/// Where a lexeme without positions is taken to be.
const NOWHERE: &[Position] = &[Position { word_number: WORD_NUMBER_MAX, weight: 0 }];
/// The sum of all inverse squares.
const INVERSE_SQUARES: f64 = 1.644_934_066_85;

/// The bits of the normalization argument.
const BY_LOG_LENGTH: i32 = 1;
const BY_LENGTH: i32 = 2;
const BY_COVER_DISTANCE: i32 = 4;
const BY_DISTINCT: i32 = 8;
const BY_LOG_DISTINCT: i32 = 16;
const TO_UNIT_RANGE: i32 = 32;

fn positions<'l>(lexeme: &'l Lexeme<'_>) -> &'l [Position] {
    if lexeme.positions.is_empty() { NOWHERE } else { &lexeme.positions }
}

/// The divisors that the normalization asks for; the logarithm of the length is to the base whose
/// natural logarithm is `base`.
fn divisors(
    document: &Document<'_>,
    normalization: i32,
    base: f64,
    of_covers: f64,
) -> impl Iterator<Item = f64> {
    let length =
        document.lexemes.iter().map(|lexeme| positions(lexeme).len()).sum::<usize>() as f64;
    let distinct = document.lexemes.len() as f64;
    let all = [
        (BY_LOG_LENGTH, (length + 1.0).ln() / base),
        (BY_LENGTH, length),
        (BY_COVER_DISTANCE, of_covers),
        (BY_DISTINCT, distinct),
        (BY_LOG_DISTINCT, (distinct + 1.0).ln() / LN_2),
    ];
    all.into_iter()
        .filter(move |(bit, divisor)| normalization & bit != 0 && *divisor > 0.0)
        .map(|(_, divisor)| divisor)
}

/// `ts_rank`: by how close the lexemes of a conjunction are, and otherwise by how often they occur.
pub fn rank(weights: [f32; 4], document: &Document<'_>, query: &Query, normalization: i32) -> f32 {
    if document.lexemes.is_empty() || query.items.is_empty() {
        return 0.0;
    }
    let mut operands: Vec<&Operand> = query.operands().map(|(_, operand)| operand).collect();
    operands.reverse();
    operands.sort_by_key(|operand| &operand.text);
    operands.dedup_by_key(|operand| &operand.text);
    let found: Vec<&[Lexeme<'_>]> =
        operands.iter().map(|operand| document.find(&operand.text, operand.is_prefix)).collect();
    let is_conjunction = matches!(
        query.items.last(),
        Some(Item::Binary(Connective::And | Connective::FollowedBy(_)))
    );
    let rank = if is_conjunction && found.len() > 1 {
        by_proximity(weights, &found).unwrap_or(1e-20)
    } else {
        by_frequency(weights, &found)
    };
    let rank = divisors(document, normalization, LN_2, 1.0)
        .fold(rank, |rank, divisor| (f64::from(rank) / divisor) as f32);
    if normalization & TO_UNIT_RANGE == 0 { rank } else { rank / (rank + 1.0) }
}

/// The nth occurrence of a lexeme counts its weight over n squared, but the heaviest counts in
/// full.
fn by_frequency(weights: [f32; 4], found: &[&[Lexeme<'_>]]) -> f32 {
    let sum = found.iter().copied().flatten().fold(0.0_f32, |sum, lexeme| {
        let counted = positions(lexeme)
            .iter()
            .zip(1_u32..)
            .map(|(position, n)| (weights[usize::from(position.weight)], (n * n) as f32));
        let series: f32 = counted.clone().map(|(weight, square)| weight / square).sum();
        let (heaviest, square) = counted
            .reduce(|best, next| if next.0 > best.0 { next } else { best })
            .unwrap_or((0.0, 1.0));
        (f64::from(sum) + f64::from(heaviest + series - heaviest / square) / INVERSE_SQUARES) as f32
    });
    sum / found.len() as f32
}

/// Each pair of occurrences of two operands is independent evidence, the stronger the closer they
/// are; `None` without pairs.
fn by_proximity(weights: [f32; 4], found: &[&[Lexeme<'_>]]) -> Option<f32> {
    let closeness = |distance: u16| {
        if distance > 100 {
            1e-30
        } else {
            (1.0 / (1.005 + 0.05 * (f64::from(distance) / 1.5 - 2.0).exp())) as f32
        }
    };
    let mut rank: Option<f32> = None;
    for (at, lexeme) in found
        .iter()
        .enumerate()
        .flat_map(|(at, lexemes)| lexemes.iter().map(move |lexeme| (at, lexeme)))
    {
        for other in found[..at].iter().filter_map(|lexemes| lexemes.last()) {
            let is_stripped = lexeme.positions.is_empty() || other.positions.is_empty();
            for (a, b) in
                positions(lexeme).iter().flat_map(|a| positions(other).iter().map(move |b| (a, b)))
            {
                interrupt::tick();
                let distance = match a.word_number.abs_diff(b.word_number) {
                    0 if is_stripped => WORD_NUMBER_MAX,
                    0 => continue,
                    distance => distance,
                };
                let evidence = f64::from(
                    weights[usize::from(a.weight)]
                        * weights[usize::from(b.weight)]
                        * closeness(distance),
                )
                .sqrt() as f32;
                rank = Some(rank.map_or(evidence, |rank| {
                    (1.0 - (1.0 - f64::from(rank)) * (1.0 - f64::from(evidence))) as f32
                }));
            }
        }
    }
    rank
}

/// An occurrence of a lexeme, with the indexes of the operands that it satisfies.
type Hit = (Position, Vec<usize>);

fn hits(document: &Document<'_>, query: &Query) -> Vec<Hit> {
    let mut by_position: BTreeMap<(u16, u8, &str), Hit> = BTreeMap::new();
    for (at, operand) in query.operands() {
        for lexeme in document.find(&operand.text, operand.is_prefix) {
            for position in
                lexeme.positions.iter().filter(|position| operand.accepts(position.weight))
            {
                interrupt::tick();
                by_position
                    .entry((position.word_number, position.weight, &lexeme.text))
                    .or_insert((*position, Vec::new()))
                    .1
                    .push(at);
            }
        }
    }
    by_position.into_values().collect()
}

/// The first shortest span of hits in which the query holds, with its offset.
fn first_cover<'h>(hits: &'h [Hit], query: &Query) -> Option<(usize, &'h [Hit])> {
    let holds = |hits: &[Hit]| {
        holds_among(
            query,
            hits.iter().flat_map(|(position, operands)| {
                operands.iter().map(|at| (*at, position.word_number))
            }),
        )
    };
    let last = (0..hits.len()).find(|last| holds(&hits[..=*last]))?;
    (0..=last).rev().map(|first| (first, &hits[first..=last])).find(|(_, cover)| holds(cover))
}

/// `ts_rank_cd`: the cover density of Clarke, Cormack and Tudhope. Each cover counts its mean
/// weight, lessened by the other words in it.
pub fn cover_density(
    weights: [f32; 4],
    document: &Document<'_>,
    query: &Query,
    normalization: i32,
) -> f32 {
    let hits = hits(document, query);
    let (mut rest, mut density, mut middles) = (hits.as_slice(), 0.0, Vec::new());
    while let Some((offset, cover)) = first_cover(rest, query) {
        let (first, last) = (
            usize::from(cover[0].0.word_number),
            usize::from(cover[cover.len() - 1].0.word_number),
        );
        let inverses: f64 = cover
            .iter()
            .map(|(position, _)| 1.0 / f64::from(weights[usize::from(position.weight)]))
            .sum();
        let others = (last - first).checked_sub(cover.len() - 1).unwrap_or((cover.len() - 1) / 2);
        density += cover.len() as f64 / inverses / (others + 1) as f64;
        middles.push((first + last) as f64 / 2.0);
        rest = &rest[offset + 1..];
    }
    let nearness: f64 = middles
        .windows(2)
        .filter(|pair| pair[1] > pair[0])
        .map(|pair| 1.0 / (pair[1] - pair[0]))
        .sum();
    let of_covers = if nearness > 0.0 { middles.len() as f64 / nearness } else { 1.0 };
    let density = divisors(document, normalization, 1.0, of_covers)
        .fold(density, |density, divisor| density / divisor);
    (if normalization & TO_UNIT_RANGE == 0 { density } else { density / (density + 1.0) }) as f32
}
