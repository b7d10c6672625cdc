//! Patterns and searches in a citext: those of text, ignoring case. Its comparisons are in
//! [`crate::operators::comparison`].

use common::datum::Datum;
use common::types::Scalar;

use crate::context::CastContext;
use crate::definition::{Build, Definition, build};
use crate::error::Result;
use crate::literals::literal;
use crate::typed_expr::TypedExpr;

/// Functions with flags as their last argument, which may be left out: name, the arguments before
/// it, and the result.
const WITH_FLAGS: [(&str, &str, &str); 5] = [
    ("regexp_match", "citext,citext", "text[]"),
    ("regexp_replace", "citext,citext,text", "text"),
    ("regexp_split_to_array", "citext,citext", "text[]"),
    ("set_of_regexp_matches", "citext,citext", "text[]"),
    ("set_of_regexp_split_to_table", "citext,citext", "text[]"),
];

pub(super) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        build("strpos(citext,citext) int4", |build, args| {
            let lowered =
                texts(build, args)?.into_iter().map(|arg| build.resolver.call("lower", vec![arg]));
            build.resolver.call("strpos", lowered.collect::<Result<_>>()?)
        }),
        build("replace(citext,citext,citext) text", |build, args| {
            let mut args = with_literal_pattern(build, args)?;
            args.push(constant("gi"));
            build.resolver.call("regexp_replace", args)
        }),
        build("split_part(citext,citext,int4) text", |build, mut args| {
            let number = args.split_off(2);
            let mut args = with_literal_pattern(build, args)?;
            args.push(constant("i"));
            let parts = build.resolver.call("regexp_split_to_array", args)?;
            let joined = build.resolver.call("array_to_string", vec![parts, constant("\u{1}")])?;
            build.resolver.call("split_part", [vec![joined, constant("\u{1}")], number].concat())
        }),
        build("translate(citext,citext,text) text", |build, args| {
            let args = texts(build, args)?;
            let from = |case| build.resolver.call(case, vec![args[1].clone()]);
            let once = build
                .resolver
                .call("translate", vec![args[0].clone(), from("lower")?, args[2].clone()])?;
            build.resolver.call("translate", vec![once, from("upper")?, args[2].clone()])
        }),
    ];
    for symbol in ["~", "~*", "!~", "!~*", "~~", "~~*", "!~~", "!~~*"] {
        out.extend(
            ["citext", "text"]
                .map(|pattern| build(&format!("{symbol}(citext,{pattern}) bool"), ignoring_case)),
        );
    }
    for (name, args, result) in WITH_FLAGS {
        out.push(build(&format!("{name}({args}) {result}"), |build, args| {
            flagged(build, [args, vec![constant("")]].concat())
        }));
        out.push(build(&format!("{name}({args},text) {result}"), flagged));
    }
    out
}

fn constant(text: &str) -> TypedExpr {
    literal(&Datum::Text(text.to_owned()), Scalar::Text.into())
}

fn texts(build: &Build<'_>, args: Vec<TypedExpr>) -> Result<Vec<TypedExpr>> {
    args.into_iter()
        .map(|arg| build.resolver.coerce(arg, Scalar::Text.into(), CastContext::Implicit))
        .collect()
}

/// The arguments as texts, the second as a regular expression that matches just it.
fn with_literal_pattern(build: &Build<'_>, args: Vec<TypedExpr>) -> Result<Vec<TypedExpr>> {
    let mut args = texts(build, args)?;
    args[1] = build.resolver.binary_operator("||", constant("***="), args[1].clone())?;
    Ok(args)
}

fn ignoring_case(build: &Build<'_>, args: Vec<TypedExpr>) -> Result<TypedExpr> {
    let mut args = texts(build, args)?;
    build.resolver.binary_operator(
        &format!("{}*", build.name.trim_end_matches('*')),
        args.remove(0),
        args.remove(0),
    )
}

/// Of contradicting flags the last counts, so a `c` among the caller's wins.
fn flagged(build: &Build<'_>, args: Vec<TypedExpr>) -> Result<TypedExpr> {
    let mut args = texts(build, args)?;
    let flags = args
        .pop()
        .map(|flags| build.resolver.binary_operator("||", constant("i"), flags))
        .transpose()?;
    args.extend(flags);
    if build.name.ends_with("_matches") || build.name.ends_with("_table") {
        build.resolver.set_returning(build.name, args)
    } else {
        build.resolver.call(build.name, args)
    }
}
