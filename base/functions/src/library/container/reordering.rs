//! Functions that reorder an array along its first dimension.

use std::cmp::Ordering;

use common::array::{Array, Dimension};
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::Scalar;
use types::error::ValueError;
use types::text::collation::Rules;

use crate::definition::{Args, Build, Definition, build, fail, row};
use crate::error::{FunctionError, Result};
use crate::family::Family;
use crate::library::random::draw;
use crate::literals::literal;
use crate::typed_expr::TypedExpr;

static FAMILY: Family = Family::new(definitions);

/// It takes whether the order descends, whether NULL comes first, and the locale of texts or `''`.
const SORTED: &str = "sorted(anyarray,bool,bool,text) anyarray";

pub(crate) fn definitions() -> Vec<Definition> {
    vec![
        row("array_reverse(anyarray) anyarray", |a| {
            let array = a.array(0)?;
            Ok(Datum::Array(
                array.with_elements(slices(array).into_iter().rev().flatten().cloned().collect()),
            ))
        }),
        row("array_shuffle(anyarray) anyarray", |a| {
            let array = a.array(0)?;
            Ok(Datum::Array(array.with_elements(drawn(a, slices(array), usize::MAX))))
        })
        .volatile(),
        row("array_sample(anyarray,int4) anyarray", sample).volatile(),
        build("array_sort(anyarray) anyarray", sort),
        build("array_sort(anyarray,bool) anyarray", sort),
        build("array_sort(anyarray,bool,bool) anyarray", sort),
        row(SORTED, sorted).hidden(),
    ]
}

/// The elements at each index of the first dimension.
fn slices(array: &Array) -> Vec<&[Datum]> {
    let Some(first) = array.dimensions().first() else { return Vec::new() };
    array.chunks(array.len() / first.length.unsigned_abs() as usize).collect()
}

/// The elements of up to `count` slices, drawn without replacement.
fn drawn(args: &Args<'_>, mut slices: Vec<&[Datum]>, count: usize) -> Vec<Datum> {
    let (all, count) = (slices.len(), count.min(slices.len()));
    draw(args, |generator| {
        for at in 0..count {
            slices.swap(at, at + generator.up_to((all - 1 - at) as u64) as usize);
        }
    });
    slices[..count].concat()
}

fn sample(args: &Args<'_>) -> Result<Datum, ValueError> {
    let (array, length) = (args.array(0)?, args.int4(1)?);
    let slices = slices(array);
    let Some(count) = usize::try_from(length).ok().filter(|count| *count <= slices.len()) else {
        return fail(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("sample size must be between 0 and {}", slices.len()),
        );
    };
    let inner = array.dimensions().iter().skip(1).copied();
    let dimensions = [Dimension { length, lower: 1 }].into_iter().chain(inner).collect();
    let sample = (count > 0).then(|| Array::new(dimensions, drawn(args, slices, count))).flatten();
    Ok(Datum::Array(sample.unwrap_or_default()))
}

fn sort(build: &Build<'_>, args: Vec<TypedExpr>) -> Result<TypedExpr> {
    use Scalar as S;
    let (array, element) = (args[0].clone(), args[0].ty.element());
    // The values of these are in the order of their type.
    let is_plain = matches!(
        element.scalar,
        S::Bool
            | S::Int2
            | S::Int4
            | S::Int8
            | S::Float4
            | S::Float8
            | S::Numeric
            | S::Money
            | S::Text
            | S::Varchar
            | S::Name
            | S::Bytea
            | S::Uuid
            | S::Oid
            | S::Enum(_)
            | S::Date
            | S::Time
            | S::Timestamp
            | S::Timestamptz
            | S::Interval
    );
    if !is_plain || element.is_array {
        let message = format!("array_sort of the type {} is not supported", array.ty);
        return Err(FunctionError::WrongUse { sqlstate: SqlState::FEATURE_NOT_SUPPORTED, message });
    }
    let rules = array.collation.in_database(array.ty, build.resolver.settings()).rules();
    let locale = rules.and_then(|rules| rules.locale.clone()).unwrap_or_default();
    let descends =
        args.get(1).cloned().unwrap_or_else(|| literal(&Datum::Bool(false), S::Bool.into()));
    let nulls_first = args.get(2).unwrap_or(&descends).clone();
    let all = [array.clone(), descends, nulls_first, literal(&Datum::Text(locale), S::Text.into())];
    let (types, values) = all.into_iter().map(|arg| (arg.ty, arg.expr)).unzip();
    Ok(TypedExpr { expr: FAMILY.call(SORTED, types, array.ty, values), ..array })
}

fn sorted(args: &Args<'_>) -> Result<Datum, ValueError> {
    let (array, descends, nulls_first) = (args.array(0)?, args.bool(1)?, args.bool(2)?);
    let rules = Some(args.text(3)?).filter(|tag| !tag.is_empty()).map(Rules::of).transpose()?;
    let compare = |a: &Datum, b: &Datum| match (a, b, &rules) {
        (Datum::Text(a), Datum::Text(b), Some(rules)) => rules.compare(a, b).then_with(|| a.cmp(b)),
        _ => a.sql_cmp(b),
    };
    let (mut slices, is_flat) = (slices(array), array.dimensions().len() == 1);
    slices.sort_by(|a, b| {
        let order = a
            .iter()
            .zip(*b)
            .map(|(a, b)| compare(a, b))
            .find(|it| it.is_ne())
            .unwrap_or(Ordering::Equal);
        // NULL is above all values.
        let is_reversed =
            if is_flat && (a[0].is_null() || b[0].is_null()) { nulls_first } else { descends };
        if is_reversed { order.reverse() } else { order }
    });
    Ok(Datum::Array(array.with_elements(slices.concat())))
}
