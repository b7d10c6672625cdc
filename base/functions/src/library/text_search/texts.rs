//! The functions of text search that analyze texts.

use common::datum::Datum;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::Scalar;
use types::error::ValueError;
use types::json::{self, Json};
use types::text_search::configurations::normalizer;
use types::text_search::dictionaries::Answer;
use types::text_search::headline::{Options, headline};
use types::text_search::query_text;
use types::text_search::tokens::{TYPES, tokens};

use super::objects::{analyzer, by_default, set_by_default, user_defined};
use super::values::{of_document, of_query, query};
use crate::definition::{Args, Build, Definition, RowFn, build, fail, row, text};
use crate::error::Result;
use crate::library::text::strings::list;
use crate::set_returning::record;
use crate::typed_expr::TypedExpr;

type Value = Result<Datum, ValueError>;

/// The only parser.
const PARSER: u32 = 3722;

/// Name, arguments after the configuration, result and body.
const CONFIGURED: [(&str, &str, &str, RowFn); 15] = [
    ("to_tsvector", "text", "tsvector", |a| of_document(&analyzer(a)?.document([a.text(1)?]))),
    ("to_tsvector", "json", "tsvector", |a| of_json(a, &["string".to_owned()])),
    ("to_tsvector", "jsonb", "tsvector", |a| of_json(a, &["string".to_owned()])),
    ("json_to_tsvector", "json,jsonb", "tsvector", |a| of_json(a, &filter(a.text(2)?)?)),
    ("jsonb_to_tsvector", "jsonb,jsonb", "tsvector", |a| of_json(a, &filter(a.text(2)?)?)),
    ("to_tsquery", "text", "tsquery", |a| {
        let analyzer = analyzer(a)?;
        of_query(&query_text::parse(a.text(1)?, &mut |operand| {
            query_text::analyzed(&analyzer, &operand, true)
        })?)
    }),
    ("plainto_tsquery", "text", "tsquery", |a| {
        of_query(&query_text::of_words(&*analyzer(a)?, a.text(1)?, false))
    }),
    ("phraseto_tsquery", "text", "tsquery", |a| {
        of_query(&query_text::of_words(&*analyzer(a)?, a.text(1)?, true))
    }),
    ("websearch_to_tsquery", "text", "tsquery", |a| {
        of_query(&query_text::of_web_search(&*analyzer(a)?, a.text(1)?))
    }),
    ("ts_headline", "text,tsquery", "text", |a| highlighted(a, "")),
    ("ts_headline", "text,tsquery,text", "text", |a| highlighted(a, a.text(3)?)),
    ("ts_headline", "json,tsquery", "json", |a| highlighted(a, "")),
    ("ts_headline", "json,tsquery,text", "json", |a| highlighted(a, a.text(3)?)),
    ("ts_headline", "jsonb,tsquery", "jsonb", |a| highlighted(a, "")),
    ("ts_headline", "jsonb,tsquery,text", "jsonb", |a| highlighted(a, a.text(3)?)),
];

pub(super) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row("ts_lexize(regdictionary,text) text[]", |a| {
            Ok(match normalizer(Oid(a.oid(0)?), &user_defined(a)?)?.answer(a.text(1)?) {
                Answer::Unknown => Datum::Null,
                Answer::StopWord => list::<String>([]),
                Answer::Lexeme(lexeme) | Answer::Changed(lexeme) => list([lexeme]),
            })
        }),
        row("set_of_ts_debug(regconfig,text) record[]", debugged).stable(),
        build("set_of_ts_debug(text) record[]", set_by_default).stable(),
    ];
    for (name, args, result, body) in CONFIGURED {
        out.extend([
            row(&format!("{name}(regconfig,{args}) {result}"), body),
            build(&format!("{name}({args}) {result}"), by_default).stable(),
        ]);
    }
    for signature in [
        "@@(text,text) bool",
        "@@(text,tsquery) bool",
        "ts_match_tt(text,text) bool",
        "ts_match_tq(text,tsquery) bool",
    ] {
        out.push(build(signature, text_matches).stable());
    }
    for parser in ["text", "oid"] {
        out.push(row(&format!("set_of_ts_parse({parser},text) record[]"), |a| {
            let token = |(kind, token)| {
                record(
                    ["int4", "text"],
                    [Datum::Int4(kind as i32), Datum::Text(str::to_owned(token))],
                )
            };
            rows(a, tokens(a.text(1)?).into_iter().map(token))
        }));
        out.push(row(&format!("set_of_ts_token_type({parser}) record[]"), |a| {
            let of_type = |((alias, description), number)| {
                record(
                    ["int4", "text", "text"],
                    [Datum::Int4(number), text(alias)?, text(description)?],
                )
            };
            rows(a, TYPES.into_iter().zip(1..).map(of_type))
        }));
    }
    out
}

/// The rows of a function whose first argument names a parser.
fn rows(args: &Args<'_>, rows: impl Iterator<Item = Value>) -> Value {
    match args.value(0) {
        Datum::Oid(PARSER) => {}
        Datum::Text(name)
            if name.trim_start_matches("pg_catalog.").eq_ignore_ascii_case("default") => {}
        Datum::Text(name) => {
            return fail(
                SqlState::UNDEFINED_OBJECT,
                format!("text search parser \"{name}\" does not exist"),
            );
        }
        _ => {
            return fail(
                SqlState::UNDEFINED_OBJECT,
                format!("text search parser with OID {} does not exist", args.oid(0)?),
            );
        }
    }
    rows.collect::<Result<_, _>>().map(Datum::Array)
}

fn debugged(args: &Args<'_>) -> Value {
    let analyzer = analyzer(args)?;
    let rows = analyzer.analyze(args.text(1)?).map(|token| {
        let (alias, description) = TYPES[token.kind as usize - 1];
        let all =
            Datum::Array(analyzer.dictionaries(token.kind).map(|oid| Datum::Oid(oid.0)).collect());
        let (dictionary, lexemes) = token
            .dictionary
            .map_or((Datum::Null, Datum::Null), |oid| (Datum::Oid(oid.0), list(token.lexeme)));
        let types = ["text", "text", "text", "regdictionary[]", "regdictionary", "text[]"];
        record(
            types,
            [text(alias)?, text(description)?, text(token.text)?, all, dictionary, lexemes],
        )
    });
    rows.collect::<Result<_, _>>().map(Datum::Array)
}

fn text_matches(build: &Build<'_>, mut args: Vec<TypedExpr>) -> Result<TypedExpr> {
    let mut query = args.split_off(1);
    let query = if query[0].ty.scalar == Scalar::Tsquery {
        query.remove(0)
    } else {
        build.resolver.call("plainto_tsquery", query)?
    };
    build.resolver.binary_operator("@@", build.resolver.call("to_tsvector", args)?, query)
}

/// The kinds of JSON values that the last argument of `json_to_tsvector` asks for.
fn filter(text: &str) -> Result<Vec<String>, ValueError> {
    let invalid = |message: String| {
        let hint = Some(
            "Possible values are: \"string\", \"numeric\", \"boolean\", \"key\", and \"all\"."
                .to_owned(),
        );
        Err(ValueError::Other {
            sqlstate: SqlState::INVALID_PARAMETER_VALUE,
            message,
            detail: None,
            hint,
        })
    };
    let flags = match json::parse_jsonb(text)? {
        Json::Array(flags) => flags,
        Json::Object(_) => {
            return fail(
                SqlState::INVALID_PARAMETER_VALUE,
                "wrong flag type, only arrays and scalars are allowed",
            );
        }
        flag => vec![flag],
    };
    let flag = |flag| match flag {
        Json::String(name)
            if ["string", "numeric", "boolean", "key", "all"]
                .contains(&name.to_lowercase().as_str()) =>
        {
            Ok(name.to_lowercase())
        }
        Json::String(name) => invalid(format!("wrong flag in flag array: \"{name}\"")),
        _ => invalid("flag array element is not a string".to_owned()),
    };
    flags.into_iter().map(flag).collect()
}

/// The keys and scalars of a document in order, each with its kind.
fn collect_parts<'j>(value: &'j Json, out: &mut Vec<(&'static str, &'j str)>) {
    match value {
        Json::String(text) => out.push(("string", text)),
        Json::Number(text) => out.push(("numeric", text)),
        Json::Bool(value) => out.push(("boolean", if *value { "true" } else { "false" })),
        Json::Array(elements) => elements.iter().for_each(|element| collect_parts(element, out)),
        Json::Object(members) => members.iter().for_each(|(key, member)| {
            out.push(("key", key));
            collect_parts(member, out);
        }),
        Json::Null | Json::Moment(_) => {}
    }
}

fn of_json(args: &Args<'_>, kinds: &[String]) -> Value {
    let (document, mut parts) = (json::parse_json(args.text(1)?)?, Vec::new());
    collect_parts(&document, &mut parts);
    parts.retain(|(kind, _)| kinds.iter().any(|wanted| wanted == kind || wanted == "all"));
    of_document(&analyzer(args)?.document(parts.into_iter().map(|(_, text)| text)))
}

/// A document without white space, with each string changed.
fn with_strings(value: &Json, change: &dyn Fn(&str) -> String) -> String {
    match value {
        Json::String(text) => json::quote(&change(text)),
        Json::Array(elements) => {
            format!(
                "[{}]",
                elements
                    .iter()
                    .map(|element| with_strings(element, change))
                    .collect::<Vec<_>>()
                    .join(",")
            )
        }
        Json::Object(members) => {
            let members = members.iter().map(|(key, member)| {
                format!("{}:{}", json::quote(key), with_strings(member, change))
            });
            format!("{{{}}}", members.collect::<Vec<_>>().join(","))
        }
        other => other.to_text(),
    }
}

fn highlighted(args: &Args<'_>, options: &str) -> Value {
    let (analyzer, query, options) = (analyzer(args)?, query(args, 2)?, Options::parse(options)?);
    let change = |text: &str| headline(&analyzer, text, &query, &options);
    if args.call.result.scalar == Scalar::Text {
        return text(change(args.text(1)?));
    }
    let changed = with_strings(&json::parse_json(args.text(1)?)?, &change);
    text(if args.call.result.scalar == Scalar::Jsonb { json::to_jsonb(&changed)? } else { changed })
}
