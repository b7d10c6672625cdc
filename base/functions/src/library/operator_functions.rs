//! The functions beneath the operators under their own names: `int4pl(1, 2)` is `1 + 2`.

use std::collections::HashMap;
use std::sync::LazyLock;

use crate::context::CastContext;
use crate::definition::{Build, Definition, build};
use crate::error::{FunctionError, Result};
use crate::typed_expr::TypedExpr;

/// The operators by their functions' names, with the signatures' types.
static OPERATORS: LazyLock<HashMap<&'static str, [&'static str; 3]>> = LazyLock::new(|| {
    let read = |line: &'static str| {
        let mut words = line.split(' ');
        Some((words.next()?, [words.next()?, words.next()?, words.next()?]))
    };
    include_str!("operator_functions.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(read)
        .collect()
});

pub(crate) fn definitions() -> Vec<Definition> {
    let operators = OPERATORS.iter().map(|(name, [_, arguments, result])| {
        build(&format!("{name}({arguments}) {result}"), by_operator)
    });
    let sums =
        ["int2_sum(int8,int2) int8", "int4_sum(int8,int4) int8", "int8_sum(numeric,int8) numeric"];
    operators.chain(sums.map(|signature| build(signature, next_sum).nullable())).collect()
}

/// The sum so far with one more value, either of which may be missing.
fn next_sum(build: &Build<'_>, args: Vec<TypedExpr>) -> Result<TypedExpr> {
    let [sum, value] = <[TypedExpr; 2]>::try_from(args)
        .map_err(|_| FunctionError::UndefinedFunction(build.name.to_owned()))?;
    let value = build.resolver.coerce(value, sum.ty, CastContext::Implicit)?;
    let both = build.resolver.binary_operator("+", sum.clone(), value.clone())?;
    build.resolver.call("coalesce", vec![both, sum, value])
}

fn by_operator(build: &Build<'_>, mut args: Vec<TypedExpr>) -> Result<TypedExpr> {
    let undefined = || FunctionError::UndefinedFunction(build.name.to_owned());
    let [symbol, ..] = OPERATORS.get(build.name).ok_or_else(undefined)?;
    match (args.pop(), args.pop()) {
        (Some(right), Some(left)) => build.resolver.binary_operator(symbol, left, right),
        (Some(operand), None) => build.resolver.unary_operator(symbol, operand),
        _ => Err(undefined()),
    }
}
