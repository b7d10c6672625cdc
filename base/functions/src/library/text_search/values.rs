//! The functions and operators of `tsvector` and `tsquery`.

use std::collections::BTreeSet;

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use types::error::ValueError;
use types::text_search::document::{Document, Lexeme, WEIGHTS, weight_of};
use types::text_search::matching::matches;
use types::text_search::query::{Connective, Query};
use types::text_search::rank::{DEFAULT_WEIGHTS, cover_density, rank};
use types::text_search::rewrite::rewrite;

use crate::definition::{Args, Definition, RowFn, aliased, fail, row, text};
use crate::library::text::strings::list;
use crate::set_returning::record;

type Value = Result<Datum, ValueError>;

pub(super) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row("tsquery_phrase(tsquery,tsquery,int4) tsquery", |a| {
            joined(a, Connective::at_distance(a.int4(2)?.into())?)
        }),
        row("ts_rewrite(tsquery,tsquery,tsquery) tsquery", |a| {
            of_query(&rewrite(&query(a, 0)?, &query(a, 1)?, &query(a, 2)?)?)
        }),
        row("numnode(tsquery) int4", |a| Ok(count(query(a, 0)?.items.len()))),
        row("querytree(tsquery) text", |a| {
            let query = query(a, 0)?;
            let part = query.positive_part();
            text(if part.items.is_empty() && !query.items.is_empty() {
                "T".to_owned()
            } else {
                part.to_string()
            })
        }),
        row("length(tsvector) int4", |a| Ok(count(document(a, 0)?.lexemes.len()))),
        row("strip(tsvector) tsvector", |a| {
            edited(a, |lexeme| Some(Lexeme { positions: Vec::new(), ..lexeme }))
        }),
        row("setweight(tsvector,char) tsvector", |a| weighted(a, None)),
        row("setweight(tsvector,char,text[]) tsvector", |a| {
            weighted(a, Some(&a.texts(2)?.flatten().collect::<Vec<_>>()))
        }),
        row("ts_delete(tsvector,text) tsvector", |a| without(a, &[a.text(1)?])),
        row("ts_delete(tsvector,text[]) tsvector", |a| {
            without(a, &a.texts(1)?.flatten().collect::<Vec<_>>())
        }),
        row("ts_filter(tsvector,char[]) tsvector", filtered),
        row("tsvector_to_array(tsvector) text[]", |a| {
            Ok(list(document(a, 0)?.lexemes.into_iter().map(|lexeme| lexeme.text)))
        }),
        row("array_to_tsvector(text[]) tsvector", of_lexemes),
        row("set_of_unnest(tsvector) record[]", |a| {
            document(a, 0)?
                .lexemes
                .into_iter()
                .map(as_record)
                .collect::<Result<_, _>>()
                .map(Datum::Array)
        }),
    ];
    out.extend(
        operators().into_iter().flat_map(|(names, types, body)| aliased(names, types, body)),
    );
    for (weights, normalization) in
        [("", ""), ("", ",int4"), ("float4[],", ""), ("float4[],", ",int4")]
    {
        let types = format!("({weights}tsvector,tsquery{normalization}) float4");
        out.extend([
            row(&format!("ts_rank{types}"), |a| ranked(a, rank)),
            row(&format!("ts_rank_cd{types}"), |a| ranked(a, cover_density)),
        ]);
    }
    out
}

/// The names, signature and body of each operator.
fn operators() -> [(&'static str, &'static str, RowFn); 9] {
    [
        ("@@ @@@ ts_match_vq", "(tsvector,tsquery) bool", |a| {
            Ok(Datum::Bool(matches(&document(a, 0)?, &query(a, 1)?)))
        }),
        ("@@ @@@ ts_match_qv", "(tsquery,tsvector) bool", |a| {
            Ok(Datum::Bool(matches(&document(a, 1)?, &query(a, 0)?)))
        }),
        ("|| tsvector_concat", "(tsvector,tsvector) tsvector", |a| {
            of_document(&document(a, 0)?.followed_by(document(a, 1)?))
        }),
        ("&& tsquery_and", "(tsquery,tsquery) tsquery", |a| joined(a, Connective::And)),
        ("|| tsquery_or", "(tsquery,tsquery) tsquery", |a| joined(a, Connective::Or)),
        ("<-> tsquery_phrase", "(tsquery,tsquery) tsquery", |a| {
            joined(a, Connective::FollowedBy(1))
        }),
        ("!! tsquery_not", "(tsquery) tsquery", |a| of_query(&query(a, 0)?.negated())),
        ("@> tsq_mcontains", "(tsquery,tsquery) bool", |a| {
            Ok(Datum::Bool(query(a, 0)?.contains(&query(a, 1)?)))
        }),
        ("<@ tsq_mcontained", "(tsquery,tsquery) bool", |a| {
            Ok(Datum::Bool(query(a, 1)?.contains(&query(a, 0)?)))
        }),
    ]
}

fn document<'a>(args: &Args<'a>, index: usize) -> Result<Document<'a>, ValueError> {
    Document::from_bytes(args.bytes(index)?)
}

pub(super) fn query(args: &Args<'_>, index: usize) -> Result<Query, ValueError> {
    Query::from_bytes(args.bytes(index)?)
}

pub(super) fn of_document(document: &Document<'_>) -> Value {
    Ok(Datum::Bytea(document.to_bytes()?.into()))
}

#[allow(clippy::unnecessary_wraps, reason = "it ends row functions, which answer a Result")]
pub(super) fn of_query(query: &Query) -> Value {
    Ok(Datum::Bytea(query.to_bytes().into()))
}

fn count(count: usize) -> Datum {
    Datum::Int4(i32::try_from(count).unwrap_or(i32::MAX))
}

fn joined(args: &Args<'_>, connective: Connective) -> Value {
    of_query(&query(args, 0)?.joined(connective, query(args, 1)?))
}

/// The first argument with each lexeme changed or left out.
fn edited<'a>(args: &Args<'a>, edit: impl FnMut(Lexeme<'a>) -> Option<Lexeme<'a>>) -> Value {
    of_document(&Document {
        lexemes: document(args, 0)?.lexemes.into_iter().filter_map(edit).collect(),
    })
}

fn without(args: &Args<'_>, texts: &[&str]) -> Value {
    edited(args, |lexeme| (!is_among(texts, &lexeme)).then_some(lexeme))
}

fn is_among(texts: &[&str], lexeme: &Lexeme<'_>) -> bool {
    interrupt::ticks(texts.len());
    texts.contains(&&*lexeme.text)
}

fn weight(letter: &str) -> Result<u8, ValueError> {
    let weight = letter.chars().next().and_then(weight_of);
    weight.ok_or_else(|| {
        ValueError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("unrecognized weight: \"{letter}\""),
        )
    })
}

fn weighted(args: &Args<'_>, only: Option<&[&str]>) -> Value {
    let weight = weight(args.text(1)?)?;
    edited(args, |mut lexeme| {
        if only.is_none_or(|texts| is_among(texts, &lexeme)) {
            lexeme.positions.iter_mut().for_each(|position| position.weight = weight);
        }
        Some(lexeme)
    })
}

fn filtered(args: &Args<'_>) -> Value {
    let weights = args.texts(1)?.map(|letter| {
        letter.map_or_else(
            || fail(SqlState::NULL_VALUE_NOT_ALLOWED, "weight array may not contain nulls"),
            weight,
        )
    });
    let weights = weights.collect::<Result<BTreeSet<_>, _>>()?;
    edited(args, |mut lexeme| {
        lexeme.positions.retain(|position| weights.contains(&position.weight));
        (!lexeme.positions.is_empty()).then_some(lexeme)
    })
}

fn of_lexemes(args: &Args<'_>) -> Value {
    let lexemes = args.texts(0)?.map(|text| match text {
        None => fail(SqlState::NULL_VALUE_NOT_ALLOWED, "lexeme array may not contain nulls"),
        Some("") => fail(
            SqlState::ZERO_LENGTH_CHARACTER_STRING,
            "lexeme array may not contain empty strings",
        ),
        Some(text) => Ok(Lexeme { text: text.into(), positions: Vec::new() }),
    });
    of_document(&Document { lexemes: lexemes.collect::<Result<_, _>>()? }.normalized())
}

fn as_record(Lexeme { text: lexeme, positions }: Lexeme<'_>) -> Value {
    let word_numbers = Datum::Array(
        positions.iter().map(|position| Datum::Int2(position.word_number.cast_signed())).collect(),
    );
    let weights = list(positions.iter().map(|position| WEIGHTS[usize::from(position.weight)]));
    let [word_numbers, weights] =
        if positions.is_empty() { [Datum::Null, Datum::Null] } else { [word_numbers, weights] };
    record(["text", "int2[]", "text[]"], [text(lexeme)?, word_numbers, weights])
}

fn ranked(args: &Args<'_>, rank: fn([f32; 4], &Document<'_>, &Query, i32) -> f32) -> Value {
    let (first, mut weights) = (usize::from(args.ty(0).is_array), DEFAULT_WEIGHTS);
    if let Datum::Array(given) = args.value(0) {
        if given.dimensions().len() != 1 {
            return fail(
                SqlState::ARRAY_SUBSCRIPT_ERROR,
                "array of weight must be one-dimensional",
            );
        }
        if given.len() < weights.len() {
            return fail(SqlState::ARRAY_SUBSCRIPT_ERROR, "array of weight is too short");
        }
        for (weight, given) in weights.iter_mut().zip(given.iter()) {
            match given {
                Datum::Float4(given) if *given > 1.0 => {
                    return fail(SqlState::INVALID_PARAMETER_VALUE, "weight out of range");
                }
                Datum::Float4(given) => *weight = if *given >= 0.0 { *given } else { *weight },
                _ => {
                    return fail(
                        SqlState::NULL_VALUE_NOT_ALLOWED,
                        "array of weight must not contain nulls",
                    );
                }
            }
        }
    }
    let normalization = if args.len() > first + 2 { args.int4(first + 2)? } else { 0 };
    Ok(Datum::Float4(rank(
        weights,
        &document(args, first)?,
        &query(args, first + 1)?,
        normalization,
    )))
}
