//! The functions, operators and casts of the extension `vector`, which are pgvector's.

use std::sync::Arc;

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use common::types::Scalar;
use common::vectors::VectorKind;
use datafusion::arrow::array::{Array, AsArray, BinaryArray, Float64Builder, StringArray};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};
use types::error::ValueError;
use types::vector::{checked, mismatch};
use vectors::distance::{Metric, Operands, Target, norm};

use crate::definition::{Args, Call, Definition, RowFn, aliased, columns, fail, row, text};
use crate::error::{internal, raise};

type Value = Result<Datum, ValueError>;

/// Each operator with its function. That of `<#>` has the other sign.
const DISTANCES: [[&str; 2]; 6] = [
    ["<->", "l2_distance"],
    ["<#>", "inner_product"],
    ["<=>", "cosine_distance"],
    ["<+>", "l1_distance"],
    ["<~>", "hamming_distance"],
    ["<%>", "jaccard_distance"],
];

/// In these, `T` stands for the type.
const OF_ALL: [(&str, &str, RowFn); 2] = [
    ("l2_normalize", "(T) T", |a| {
        let (kind, stored) = (kind(a), a.bytes(0)?);
        let length = norm(kind, stored).max(f64::MIN_POSITIVE);
        let scaled = kind.elements(stored).map(|(at, it)| (at, (f64::from(it) / length) as f32));
        datum(kind, kind.dimensions(stored), scaled)
    }),
    ("T_cmp", "(T,T) int4", |a| {
        Ok(Datum::Int4(kind(a).sort_key(a.bytes(0)?).cmp(&kind(a).sort_key(a.bytes(1)?)) as i32))
    }),
];

const OF_DENSE: [(&str, &str, RowFn); 7] = [
    ("+ T_add", "(T,T) T", |a| elementwise(a, |x, y| Some(x + y))),
    ("- T_sub", "(T,T) T", |a| elementwise(a, |x, y| Some(x - y))),
    ("* T_mul", "(T,T) T", |a| {
        elementwise(a, |x, y| {
            Some(x * y).filter(|z| kind(a).rounded(*z) != 0.0 || x == 0.0 || y == 0.0)
        })
    }),
    ("|| T_concat", "(T,T) T", |a| {
        let both = [a.bytes(0)?, a.bytes(1)?].concat();
        datum(kind(a), kind(a).dimensions(&both), kind(a).elements(&both))
    }),
    ("vector_dims", "(T) int4", |a| Ok(Datum::Int4(kind(a).dimensions(a.bytes(0)?) as i32))),
    ("binary_quantize", "(T) bit", |a| {
        let bits = kind(a).elements(a.bytes(0)?).map(|(_, it)| if it > 0.0 { '1' } else { '0' });
        text(bits.collect::<String>())
    }),
    ("subvector", "(T,int4,int4) T", |a| {
        let first = i64::from(a.int4(1)?) - 1;
        let wanted = first..first + i64::from(a.int4(2)?);
        let part = kind(a).elements(a.bytes(0)?).filter(|(at, _)| wanted.contains(&(*at).into()));
        datum(kind(a), part.clone().count(), (0..).zip(part.map(|(_, value)| value)))
    }),
];

pub(super) fn definitions() -> Vec<Definition> {
    let of_type = |names: &'static [[&str; 2]], ty: &'static str| {
        names
            .iter()
            .flatten()
            .map(move |name| columns(&format!("{name}({ty},{ty}) float8"), distance))
    };
    let (of_vectors, of_bits) = DISTANCES.split_at(4);
    let mut all: Vec<_> = of_type(of_bits, "bit").collect();
    for own in VectorKind::ALL {
        let ty = own.name();
        all.extend(of_type(of_vectors, ty));
        let dense = OF_DENSE.iter().filter(|_| own != VectorKind::Sparse);
        for (names, types, body) in OF_ALL.iter().chain(dense) {
            all.extend(aliased(&names.replace('T', ty), &types.replace('T', ty), *body));
        }
        let name = if own == VectorKind::Single { "vector_norm" } else { "l2_norm" };
        all.push(row(&format!("{name}({ty}) float8"), |a| {
            Ok(Datum::Float8(norm(kind(a), a.bytes(0)?)))
        }));
    }
    all
}

/// That of the first argument.
fn kind(args: &Args<'_>) -> VectorKind {
    if let Scalar::Vector(kind) = args.ty(0).scalar { kind } else { VectorKind::Single }
}

fn datum(
    kind: VectorKind,
    dimensions: usize,
    elements: impl Iterator<Item = (u32, f32)> + Clone,
) -> Value {
    checked(kind, dimensions, elements).map(|stored| Datum::Bytea(stored.into()))
}

/// The vector of some results of arithmetic; `None` is an underflow.
pub(crate) fn of_results(kind: VectorKind, results: impl Iterator<Item = Option<f32>>) -> Value {
    let fitting = |result: Option<f32>| match result {
        Some(value) if kind.rounded(value).is_finite() => Ok(value),
        Some(_) => fail(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"),
        None => fail(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: underflow"),
    };
    let values = results.map(fitting).collect::<Result<Vec<_>, _>>()?;
    Ok(Datum::Bytea(kind.store(values.len(), (0..).zip(values)).into()))
}

fn elementwise(args: &Args<'_>, compute: impl Fn(f32, f32) -> Option<f32>) -> Value {
    let kind = kind(args);
    let (left, right) = (kind.elements(args.bytes(0)?), kind.elements(args.bytes(1)?));
    if left.len() != right.len() {
        return Err(mismatch(kind, left.len(), right.len()));
    }
    of_results(kind, left.zip(right).map(|((_, x), (_, y))| compute(x, y)))
}

/// A cast of an array whose elements are `real`s.
pub(crate) fn of_array(array: &common::array::Array, to: VectorKind) -> Value {
    if array.dimensions().len() > 1 {
        return fail(SqlState::DATA_EXCEPTION, "array must be 1-D");
    }
    let real = |element: &Datum| match element {
        Datum::Float4(value) => Ok(*value),
        _ => fail(SqlState::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"),
    };
    let values = array.iter().map(real).collect::<Result<Vec<_>, _>>()?;
    datum(to, values.len(), (0..).zip(values.iter().copied()))
}

/// A cast to another kind of vector, or else to `real[]`.
pub(crate) fn cast(stored: &[u8], from: VectorKind, to: Scalar) -> Value {
    let elements = from.elements(stored);
    match to {
        Scalar::Vector(to) => datum(to, from.dimensions(stored), elements),
        _ => Ok(Datum::Array(Vec::from_iter(elements.map(|it| Datum::Float4(it.1))).into())),
    }
}

/// An operand of a distance.
#[derive(Clone, Copy)]
enum Side<'a> {
    Constant(Option<&'a [u8]>),
    Vectors(&'a BinaryArray),
    Bits(&'a StringArray),
}

impl<'a> Side<'a> {
    fn of(operand: &'a ColumnarValue) -> Option<Self> {
        Some(match operand {
            ColumnarValue::Scalar(null) if null.is_null() => Self::Constant(None),
            ColumnarValue::Scalar(ScalarValue::Binary(vector)) => Self::Constant(vector.as_deref()),
            ColumnarValue::Scalar(bits) => Self::Constant(bits.try_as_str()?.map(str::as_bytes)),
            ColumnarValue::Array(all) if let Some(all) = all.as_binary_opt() => Self::Vectors(all),
            ColumnarValue::Array(all) => Self::Bits(all.as_string_opt()?),
        })
    }

    /// `None` for a constant.
    fn rows(self) -> Option<usize> {
        match self {
            Self::Constant(_) => None,
            Self::Vectors(all) => Some(all.len()),
            Self::Bits(all) => Some(all.len()),
        }
    }

    #[inline]
    fn stored(self, row: usize) -> Option<&'a [u8]> {
        match self {
            Self::Constant(stored) => stored,
            Self::Vectors(all) => all.is_valid(row).then(|| all.value(row)),
            Self::Bits(all) => all.is_valid(row).then(|| all.value(row).as_bytes()),
        }
    }
}

fn distance(call: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let names = DISTANCES.iter().find(|names| names.contains(&call.name));
    let metric = names.and_then(|names| Metric::of_operator(names[0]));
    let operands = call.arg_types.first().and_then(|ty| Operands::of(ty.scalar));
    let sides = [0, 1].map(|at| args.args.get(at).and_then(Side::of));
    let (Some(metric), Some(operands), [Some(left), Some(right)]) = (metric, operands, sides)
    else {
        return Err(internal("a distance has two vectors"));
    };
    let (fixed, other) = if left.rows().is_none() { (left, right) } else { (right, left) };
    let (sign, mut target) = (if call.name == "inner_product" { -1.0 } else { 1.0 }, None);
    let mut of_row = |row: usize| -> DataFusionResult<Option<f64>> {
        if row == 0 || fixed.rows().is_some() {
            target = fixed.stored(row).map(|stored| Target::new(metric, operands, stored));
        }
        let Some((target, other)) = target.as_ref().zip(other.stored(row)) else {
            return Ok(None);
        };
        interrupt::tick();
        let distance = target.distance(other).ok_or_else(|| {
            let both =
                [left, right].map(|it| it.stored(row).map_or(0, |it| operands.dimensions(it)));
            raise(different(operands, both))
        });
        Ok(Some(sign * distance?))
    };
    let Some(rows) = other.rows() else {
        return Ok(ColumnarValue::Scalar(ScalarValue::Float64(of_row(0)?)));
    };
    let mut distances = Float64Builder::with_capacity(rows);
    for row in 0..rows {
        distances.append_option(of_row(row)?);
    }
    Ok(ColumnarValue::Array(Arc::new(distances.finish())))
}

fn different(operands: Operands, [left, right]: [usize; 2]) -> ValueError {
    match operands {
        Operands::Vectors(kind) => mismatch(kind, left, right),
        Operands::Bits => ValueError::new(
            SqlState::DATA_EXCEPTION,
            format!("different bit lengths {left} and {right}"),
        ),
    }
}
