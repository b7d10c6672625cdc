//! The distance operator of btree_gist.

use crate::context::CastContext;
use crate::definition::{Build, Definition, build};
use crate::error::Result;
use crate::typed_expr::TypedExpr;

/// The beginning of the function's name, the operands' type and the result's.
const TYPES: &str = "cash money money;date date int4;float4 float4 float4;float8 float8 \
                     float8;int2 int2 int2;int4 int4 int4;int8 int8 int8;interval interval \
                     interval;time time interval;ts timestamp interval;tstz timestamptz interval";

pub(super) fn definitions() -> Vec<Definition> {
    let of_type = |words: &str| {
        let [function, ty, result] = words.split(' ').collect::<Vec<_>>()[..] else { return None };
        Some(
            ["<->".to_owned(), format!("{function}_dist")]
                .map(|name| build(&format!("{name}({ty},{ty}) {result}"), distance)),
        )
    };
    TYPES.split(';').filter_map(of_type).flatten().collect()
}

fn distance(build: &Build<'_>, args: Vec<TypedExpr>) -> Result<TypedExpr> {
    let difference = |from: usize| {
        build.resolver.binary_operator("-", args[from].clone(), args[1 - from].clone())
    };
    let larger = build.resolver.call("greatest", vec![difference(0)?, difference(1)?])?;
    build.resolver.coerce(larger, build.result, CastContext::Implicit)
}
