//! pg_trgm, fuzzystrmatch and unaccent: how alike texts are, and spellings that make them more so.

use common::datum::Datum;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::Scalar;
use rphonetic::{DoubleMetaphone, Encoder, Metaphone};
use types::error::ValueError;
use types::text::edit_distance::{Costs, edit_distance};
use types::text::trigrams::{similarity, trigrams, word_similarity};
use types::text::unaccent::unaccent;
use types::text_search::configurations::normalizer;
use types::text_search::dictionaries::Answer;

use crate::context::CastContext;
use crate::definition::{Args, Build, Definition, aliased, build, fail, row, text};
use crate::error::{FunctionError, Result};
use crate::family::Family;
use crate::library::text::strings::list;
use crate::library::text_search::objects::user_defined;
use crate::literals::literal;
use crate::typed_expr::TypedExpr;

type Value = Result<Datum, ValueError>;

/// The longest argument of `levenshtein` and `metaphone`.
const LENGTH_MAX: usize = 255;
/// Whether a similarity of the kind that the last argument numbers reaches a threshold.
const REACHES: &str = "trigrams_reach(text,text,float8,int4) bool";
/// For each kind of similarity, in the order of [`crate::context::SearchSettings::thresholds`]: its
/// function, and its two tests and two distances, of which the second has its operands the other
/// way round.
const KINDS: [(&str, [&str; 2], [&str; 2]); 3] = [
    ("similarity", ["%", ""], ["<->", ""]),
    ("word_similarity", ["<%", "%>"], ["<<->", "<->>"]),
    ("strict_word_similarity", ["<<%", "%>>"], ["<<<->", "<->>>"]),
];

static FAMILY: Family = Family::new(of_trigrams);

pub(super) fn of_trigrams() -> Vec<Definition> {
    let mut out = vec![
        row("similarity(text,text) float4", |a| measured(a, 0).map(Datum::Float4)),
        row("word_similarity(text,text) float4", |a| measured(a, 1).map(Datum::Float4)),
        row("strict_word_similarity(text,text) float4", |a| measured(a, 2).map(Datum::Float4)),
        row(REACHES, |a| Ok(Datum::Bool(f64::from(measured(a, a.int4(3)?)?) >= a.float8(2)?)))
            .stable()
            .hidden(),
        row("show_trgm(text) text[]", |a| {
            Ok(list(trigrams(a.text(0)?).into_iter().map(String::from_iter)))
        }),
        build("show_limit() float4", |build, _| of_setting(build, "current_setting", Vec::new()))
            .stable(),
        build("set_limit(float4) float4", |build, mut args| {
            let limit = build.resolver.coerce(
                args.remove(0),
                Scalar::Text.into(),
                CastContext::Explicit,
            )?;
            of_setting(
                build,
                "set_config",
                vec![limit, literal(&Datum::Bool(false), Scalar::Bool.into())],
            )
        })
        .volatile(),
    ];
    for (_, tests, distances) in KINDS {
        let symbols =
            |symbols: [&'static str; 2]| symbols.into_iter().filter(|symbol| !symbol.is_empty());
        out.extend(
            symbols(tests)
                .map(|symbol| build(&format!("{symbol}(text,text) bool"), by_operator).stable()),
        );
        out.extend(
            symbols(distances)
                .map(|symbol| build(&format!("{symbol}(text,text) float4"), by_operator)),
        );
    }
    out
}

fn measured(args: &Args<'_>, kind: i32) -> Result<f32, ValueError> {
    let (left, right) = (args.text(0)?, args.text(1)?);
    Ok(if kind == 0 { similarity(left, right) } else { word_similarity(left, right, kind == 2) })
}

fn of_setting(build: &Build<'_>, function: &str, more: Vec<TypedExpr>) -> Result<TypedExpr> {
    let name = literal(&Datum::Text("pg_trgm.similarity_threshold".into()), Scalar::Text.into());
    build.resolver.coerce(
        build.resolver.call(function, [vec![name], more].concat())?,
        build.result,
        CastContext::Explicit,
    )
}

fn by_operator(build: &Build<'_>, mut args: Vec<TypedExpr>) -> Result<TypedExpr> {
    let found = KINDS.into_iter().zip(0_u8..).find(|((_, tests, distances), _)| {
        tests.contains(&build.name) || distances.contains(&build.name)
    });
    let ((function, tests, distances), kind) =
        found.ok_or_else(|| FunctionError::UndefinedOperator(build.name.to_owned()))?;
    if build.name == tests[1] || build.name == distances[1] {
        args.reverse();
    }
    if distances.contains(&build.name) {
        return build.resolver.binary_operator(
            "-",
            literal(&Datum::Float4(1.0), build.result),
            build.resolver.call(function, args)?,
        );
    }
    let threshold = build.resolver.settings().search.thresholds[usize::from(kind)];
    args.extend([
        literal(&Datum::Float8(threshold), Scalar::Float8.into()),
        literal(&Datum::Int4(kind.into()), Scalar::Int4.into()),
    ]);
    let (types, args) = args.into_iter().map(|arg| (arg.ty.without_typmod(), arg.expr)).unzip();
    Ok(TypedExpr::new(FAMILY.call(REACHES, types, build.result, args), build.result))
}

/// Immutable, unlike PostgreSQL's, whose rules are in a file.
pub(super) fn of_unaccent() -> Vec<Definition> {
    vec![
        row("unaccent(text) text", |a| {
            Ok(unaccent(a.text(0)?).map_or_else(|| a.value(0).clone(), Datum::Text))
        }),
        row("unaccent(regdictionary,text) text", |a| {
            match normalizer(Oid(a.oid(0)?), &user_defined(a)?)?.answer(a.text(1)?) {
                Answer::Lexeme(changed) | Answer::Changed(changed) => text(changed),
                Answer::Unknown | Answer::StopWord => Ok(a.value(1).clone()),
            }
        }),
    ]
}

pub(super) fn of_fuzzystrmatch() -> Vec<Definition> {
    let mut out = vec![
        row("levenshtein(text,text) int4", levenshtein),
        row("levenshtein(text,text,int4,int4,int4) int4", levenshtein),
        row("levenshtein_less_equal(text,text,int4) int4", levenshtein),
        row("levenshtein_less_equal(text,text,int4,int4,int4,int4) int4", levenshtein),
        row("difference(text,text) int4", |a| {
            let [left, right] = [a.text(0)?, a.text(1)?].map(|text| format!("{:4}", soundex(text)));
            Ok(Datum::Int4(left.bytes().zip(right.bytes()).map(|(a, b)| i32::from(a == b)).sum()))
        }),
        row("metaphone(text,int4) text", metaphone),
        row("dmetaphone(text) text", |a| {
            text(DoubleMetaphone::default().encode(&in_ascii(a.text(0)?)))
        }),
        row("dmetaphone_alt(text) text", |a| {
            text(DoubleMetaphone::default().encode_alternate(&in_ascii(a.text(0)?)))
        }),
    ];
    out.extend(aliased("soundex text_soundex", "(text) text", |a| text(soundex(a.text(0)?))));
    out
}

/// The last argument of `levenshtein_less_equal` is a limit; beyond it, the answer is the limit and
/// one.
fn levenshtein(args: &Args<'_>) -> Value {
    let (from, to) = (args.text(0)?, args.text(1)?);
    if [from, to].iter().any(|text| text.chars().count() > LENGTH_MAX) {
        return fail(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("levenshtein argument exceeds maximum length of {LENGTH_MAX} characters"),
        );
    }
    let cost = |index| if args.len() >= 5 { args.int4(index).map(i64::from) } else { Ok(1) };
    let distance = edit_distance(
        from,
        to,
        Costs { insertion: cost(2)?, deletion: cost(3)?, substitution: cost(4)? },
    );
    let limit =
        if args.call.name == "levenshtein" { -1 } else { i64::from(args.int4(args.len() - 1)?) };
    let distance = if limit >= 0 { distance.min(limit + 1) } else { distance };
    i32::try_from(distance).map(Datum::Int4).map_err(|_| ValueError::out_of_range("integer"))
}

/// In this variant any other character separates two letters with the same code, H and W too.
fn soundex(text: &str) -> String {
    const CODES: &[u8; 26] = b"01230120022455012623010202";
    let code = |byte: u8| {
        byte.is_ascii_alphabetic()
            .then(|| char::from(CODES[usize::from(byte.to_ascii_uppercase() - b'A')]))
    };
    let word = text.trim_start_matches(|c: char| !c.is_ascii_alphabetic()).as_bytes();
    let Some(first) = word.first() else { return String::new() };
    let digits = word
        .windows(2)
        .filter(|pair| code(pair[0]) != code(pair[1]))
        .filter_map(|pair| code(pair[1]))
        .filter(|digit| *digit != '0');
    std::iter::once(char::from(first.to_ascii_uppercase()))
        .chain(digits)
        .chain(std::iter::repeat('0'))
        .take(4)
        .collect()
}

/// The encoders index their texts by bytes.
fn in_ascii(text: &str) -> String {
    text.chars().filter(char::is_ascii).collect()
}

fn metaphone(args: &Args<'_>) -> Value {
    let word = args.text(0)?;
    match usize::try_from(args.int4(1)?).unwrap_or(0) {
        _ if word.len() > LENGTH_MAX => fail(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("argument exceeds the maximum length of {LENGTH_MAX} bytes"),
        ),
        0 => fail(SqlState::ZERO_LENGTH_CHARACTER_STRING, "output cannot be empty string"),
        length if length > LENGTH_MAX => fail(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("output exceeds the maximum length of {LENGTH_MAX} bytes"),
        ),
        length => match in_ascii(word).trim_start_matches(|c: char| !c.is_ascii_alphabetic()) {
            "" => text(""),
            word => text(Metaphone::new(Some(length)).encode(word)),
        },
    }
}
