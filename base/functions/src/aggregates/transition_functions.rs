//! The transition functions of built-in aggregates whose states are arrays, of which users make
//! aggregates: `float8_accum`, `int8_avg`, ….

use common::datum::Datum;
use common::numeric::Numeric;
use common::sqlstate::SqlState;
use types::error::ValueError;
use types::numeric::decimal;

use crate::aggregates::statistics::{REGRESSIONS, moments_step};
use crate::definition::{Args, Definition, fail, row};

type Value = Result<Datum, ValueError>;

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row("float4_accum(float8[],float4) float8[]", |a| of_floats(a, 3)),
        row("float8_accum(float8[],float8) float8[]", |a| of_floats(a, 3)),
        row("float8_combine(float8[],float8[]) float8[]", |a| of_floats(a, 3)),
        row("float8_regr_accum(float8[],float8,float8) float8[]", |a| of_floats(a, 6)),
        row("float8_regr_combine(float8[],float8[]) float8[]", |a| of_floats(a, 6)),
        row("int2_avg_accum(int8[],int2) int8[]", |a| with_more(a, (1, a.int2(1)?.into()))),
        row("int4_avg_accum(int8[],int4) int8[]", |a| with_more(a, (1, a.int4(1)?.into()))),
        row("int2_avg_accum_inv(int8[],int2) int8[]", |a| {
            with_more(a, (-1, -i64::from(a.int2(1)?)))
        }),
        row("int4_avg_accum_inv(int8[],int4) int8[]", |a| {
            with_more(a, (-1, -i64::from(a.int4(1)?)))
        }),
        row("int4_avg_combine(int8[],int8[]) int8[]", |a| with_more(a, count_and_sum(a, 1)?)),
        row("int2int4_sum(int8[]) int8", |a| {
            count_and_sum(a, 0)
                .map(|(count, sum)| if count == 0 { Datum::Null } else { Datum::Int8(sum) })
        }),
        row("int8_avg(int8[]) numeric", |a| match count_and_sum(a, 0)? {
            (0, _) => Ok(Datum::Null),
            (count, sum) => {
                decimal::div(&Numeric::from(sum), &Numeric::from(count)).map(Datum::Numeric)
            }
        }),
    ];
    let of_one = ["avg", "var_pop", "var_samp", "stddev_pop", "stddev_samp"];
    out.extend(
        of_one.map(|name| row(&format!("float8_{name}(float8[]) float8"), |a| of_floats(a, 3))),
    );
    out.extend(
        REGRESSIONS
            .iter()
            .map(|name| row(&format!("float8_{name}(float8[]) float8"), |a| of_floats(a, 6))),
    );
    out
}

/// A step over states of so many doubles.
fn of_floats(args: &Args<'_>, width: usize) -> Value {
    let name = args.call.name;
    let is_malformed = |value: &Datum| match value {
        Datum::Array(state) => state.len() != width || state.iter().any(Datum::is_null),
        _ => false,
    };
    if args.values.iter().any(is_malformed) {
        return fail(
            SqlState::INTERNAL_ERROR,
            format!("{name}: expected {width}-element float8 array"),
        );
    }
    moments_step(name.trim_start_matches("float8_"), args.array(0)?, &args.values[1..])
}

fn count_and_sum(args: &Args<'_>, index: usize) -> Result<(i64, i64), ValueError> {
    match args.array(index)?[..] {
        [Datum::Int8(count), Datum::Int8(sum)] => Ok((count, sum)),
        _ => fail(SqlState::INTERNAL_ERROR, "expected 2-element int8 array"),
    }
}

fn with_more(args: &Args<'_>, more: (i64, i64)) -> Value {
    let (count, sum) = count_and_sum(args, 0)?;
    Ok(Datum::Array(
        vec![Datum::Int8(count.wrapping_add(more.0)), Datum::Int8(sum.wrapping_add(more.1))].into(),
    ))
}
