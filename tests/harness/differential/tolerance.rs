//! Tolerances: how far a known difference lets two successful results differ. Everything else in
//! them must be equal.

use std::sync::LazyLock;

use regex::bytes::Regex;

use super::pipeline::Outcome;

const JSON: u32 = 114;
const FLOAT4: u32 = 700;
const FLOAT8: u32 = 701;
const NUMERIC_ARRAY: u32 = 1231;
const NUMERIC: u32 = 1700;
const REGCLASS: u32 = 2205;
const JSONB: u32 = 3802;
const FIRST_USER_OID: u32 = 16384;

/// The answers of both servers to one statement.
#[derive(Clone, Debug)]
pub struct Answers {
    pub postgresql: Outcome,
    pub partita: Outcome,
    /// Whether values are in the binary format.
    pub binary: bool,
    /// Whether the order of the rows is part of the answer.
    pub ordered: bool,
}

/// One permitted deviation. Each variant's comment starts with its name in `known.txt`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Tolerance {
    /// `floats within R`: finite floats differ by at most R times the larger magnitude.
    Floats(f64),
    /// `numeric scale`: numerics, also in arrays and JSON, are equal but for trailing zeros after
    /// the point.
    NumericScale,
    /// `type modifiers`: of the result columns.
    TypeModifiers,
    /// `sign of NaN`: visible only in binary.
    SignOfNan,
    /// `array null flag`: the flag in the header of a binary array.
    ArrayNullFlag,
    /// `user OIDs`: a binary `regclass` of a user's table, or the element type of a binary array of
    /// a user-defined type.
    UserOids,
    /// `any values`: only the columns and the number of rows are compared. For cases that name the
    /// arguments at fault.
    AnyValues,
}

impl Tolerance {
    /// The tolerance with this name.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "numeric scale" => Self::NumericScale,
            "type modifiers" => Self::TypeModifiers,
            "sign of NaN" => Self::SignOfNan,
            "array null flag" => Self::ArrayNullFlag,
            "user OIDs" => Self::UserOids,
            "any values" => Self::AnyValues,
            _ => Self::Floats(name.strip_prefix("floats within ")?.parse().ok()?),
        })
    }

    /// Whether two successful answers differ in nothing but this.
    pub fn covers(self, answers: &Answers) -> bool {
        let [mut expected, mut found] = [&answers.postgresql, &answers.partita]
            .map(|outcome| self.normalized(outcome, answers));
        let (expected_rows, found_rows) =
            (std::mem::take(&mut expected.rows), std::mem::take(&mut found.rows));
        let types = column_types(&expected);
        let same_cell = |a: Option<&[u8]>, b: Option<&[u8]>, ty: u32| match (self, a, b) {
            (Self::AnyValues, ..) => true,
            (Self::Floats(bound), Some(a), Some(b)) if a != b => float(a, ty, answers.binary)
                .zip(float(b, ty, answers.binary))
                .is_some_and(|(a, b)| are_close(a, b, bound)),
            _ => a == b,
        };
        expected == found
            && expected_rows.len() == found_rows.len()
            && expected_rows.iter().zip(&found_rows).all(|(a, b)| {
                a.len() == b.len()
                    && a.iter()
                        .zip(b)
                        .zip(&types)
                        .all(|((a, b), ty)| same_cell(a.as_deref(), b.as_deref(), *ty))
            })
    }

    /// The answer with the tolerated detail erased.
    fn normalized(self, outcome: &Outcome, answers: &Answers) -> Outcome {
        let mut outcome = outcome.clone();
        let types = column_types(&outcome);
        if self == Self::TypeModifiers {
            outcome.columns.iter_mut().flatten().for_each(|column| column.typmod = -1);
        }
        for (cell, ty) in outcome.rows.iter_mut().flat_map(|row| row.iter_mut().zip(&types)) {
            if let Some(value) = cell {
                self.normalize_value(value, *ty, answers.binary);
            }
        }
        if !answers.ordered {
            outcome.rows.sort();
        }
        outcome
    }

    fn normalize_value(self, value: &mut Vec<u8>, ty: u32, binary: bool) {
        static TRAILING_ZEROS: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r"\.0+\b|(\.\d*[1-9])0+\b").unwrap());
        let is_user_oid = |at| word(value, at).is_some_and(|oid| oid >= FIRST_USER_OID);
        match (self, ty, binary) {
            (Self::NumericScale, NUMERIC | NUMERIC_ARRAY, false)
            | (Self::NumericScale, JSON | JSONB, _) => {
                *value = TRAILING_ZEROS.replace_all(value, &b"$1"[..]).into_owned();
            }
            (Self::NumericScale, NUMERIC, true) => erase_scale(value, 0),
            (Self::NumericScale, NUMERIC_ARRAY, true) => array_elements(value)
                .unwrap_or_default()
                .into_iter()
                .for_each(|at| erase_scale(value, at)),
            (Self::SignOfNan, _, true) if float(value, ty, binary).is_some_and(f64::is_nan) => {
                value[0] &= 0x7f
            }
            (Self::ArrayNullFlag, _, true) if array_elements(value).is_some() => {
                value[4..8].fill(0)
            }
            (Self::UserOids, REGCLASS, true) if is_user_oid(0) => value.fill(0xff),
            (Self::UserOids, FIRST_USER_OID.., true)
                if array_elements(value).is_some() && is_user_oid(8) =>
            {
                value[8..12].fill(0xff)
            }
            _ => {}
        }
    }
}

fn column_types(outcome: &Outcome) -> Vec<u32> {
    outcome.columns.iter().flatten().map(|column| column.type_oid).collect()
}

fn are_close(a: f64, b: f64, bound: f64) -> bool {
    a.is_finite() && b.is_finite() && (a - b).abs() <= bound * a.abs().max(b.abs())
}

/// The value of a float column; `None` for other types.
fn float(value: &[u8], ty: u32, binary: bool) -> Option<f64> {
    match (ty, binary) {
        (FLOAT4 | FLOAT8, false) => std::str::from_utf8(value).ok()?.parse().ok(),
        (FLOAT4, true) => Some(f32::from_be_bytes(value.try_into().ok()?).into()),
        (FLOAT8, true) => Some(f64::from_be_bytes(value.try_into().ok()?)),
        _ => None,
    }
}

/// Clears the display scale, the fourth 16-bit field, of the binary numeric that starts at `at`.
fn erase_scale(value: &mut [u8], at: usize) {
    if let Some(scale) = value.get_mut(at + 6..at + 8) {
        scale.fill(0);
    }
}

/// The offsets of the non-NULL elements of a binary array; `None` if the value is not one.
fn array_elements(value: &[u8]) -> Option<Vec<usize>> {
    // The header holds the number of dimensions, the null flag and the element type, then a length
    // and a lower bound for each dimension.
    let mut at = 12 + 8 * word(value, 0)? as usize;
    let mut elements = Vec::new();
    while at < value.len() {
        let length = word(value, at)?;
        at += 4;
        if length != u32::MAX {
            elements.push(at);
            at += length as usize;
        }
    }
    (at == value.len()).then_some(elements)
}

fn word(value: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(value.get(at..at + 4)?.try_into().ok()?))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::differential::pipeline::Column;

    /// Two answers of one column, with a row for each value.
    pub(in crate::differential) fn answers<V: AsRef<[u8]>>(
        ty: u32,
        binary: bool,
        postgresql: &[V],
        partita: &[V],
    ) -> Answers {
        let outcome = |values: &[V]| Outcome {
            columns: Some(vec![Column { name: "x".to_owned(), type_oid: ty, typmod: -1 }]),
            rows: values.iter().map(|value| vec![Some(value.as_ref().to_vec())]).collect(),
            tag: format!("SELECT {}", values.len()),
            ..Outcome::default()
        };
        Answers {
            postgresql: outcome(postgresql),
            partita: outcome(partita),
            binary,
            ordered: true,
        }
    }

    fn text(tolerance: Tolerance, ty: u32, a: &str, b: &str) -> bool {
        tolerance.covers(&answers(ty, false, &[a], &[b]))
    }

    fn binary(tolerance: Tolerance, ty: u32, a: &[u32], b: &[u32]) -> bool {
        let bytes =
            |words: &[u32]| words.iter().flat_map(|word| word.to_be_bytes()).collect::<Vec<u8>>();
        tolerance.covers(&answers(ty, true, &[bytes(a)], &[bytes(b)]))
    }

    #[test]
    fn floats_may_differ_only_within_the_bound() {
        let close = Tolerance::Floats(1e-14);
        assert!(text(close, FLOAT8, "0.3", "0.30000000000000004"));
        assert!(binary(close, FLOAT8, &[0x3ff0_0000, 0], &[0x3ff0_0000, 1]));
        assert!(!binary(close, FLOAT8, &[0x3ff0_0000, 0], &[0x3ff0_0001, 0]));
        for (a, b) in [
            ("0.3", "0.3000000001"),
            ("1", "-1"),
            ("0", "1e-300"),
            ("1", "NaN"),
            ("1e308", "Infinity"),
        ] {
            assert!(!text(close, FLOAT8, a, b), "{a} {b}");
        }
        assert!(!text(close, NUMERIC, "0.3", "0.30000000000000004"));
    }

    #[test]
    fn numerics_may_differ_only_in_trailing_zeros() {
        let scale = Tolerance::NumericScale;
        assert!(
            text(scale, NUMERIC, "4.4", "4.40")
                && text(scale, NUMERIC_ARRAY, "{0,1.5}", "{0.00,1.50}")
        );
        for (a, b) in [("4.4", "4.04"), ("4.4", "4.401"), ("10", "1"), ("1.01", "11")] {
            assert!(!text(scale, NUMERIC, a, b), "{a} {b}");
        }
        // Two base-10000 digits: 4.4, 4.40 and 4.41.
        let [short, long, other] = [(1, 4000), (2, 4000), (2, 4100)]
            .map(|(scale, fraction)| [0x0002_0000, scale, 0x0004_0000 + fraction]);
        assert!(binary(scale, NUMERIC, &short, &long) && !binary(scale, NUMERIC, &short, &other));
        let array =
            |element: [u32; 3]| [&[1, 1, NUMERIC, 2, 1, u32::MAX, 12][..], &element].concat();
        assert!(
            binary(scale, NUMERIC_ARRAY, &array(short), &array(long))
                && !binary(scale, NUMERIC_ARRAY, &array(short), &array(other))
        );
    }

    #[test]
    fn binary_details_do_not_cover_other_bytes() {
        let array = |flag, ty, element| [1, flag, ty, 1, 1, 4, element];
        assert!(binary(Tolerance::ArrayNullFlag, 1007, &array(1, 23, 7), &array(0, 23, 7)));
        assert!(!binary(Tolerance::ArrayNullFlag, 1007, &array(1, 23, 7), &array(0, 23, 8)));
        assert!(binary(Tolerance::UserOids, 16390, &array(0, 16391, 7), &array(0, 17000, 7)));
        assert!(!binary(Tolerance::UserOids, 16390, &array(0, 16391, 7), &array(0, 17000, 8)));
        assert!(
            binary(Tolerance::UserOids, REGCLASS, &[16400], &[17000])
                && !binary(Tolerance::UserOids, REGCLASS, &[1259], &[17000])
        );
        assert!(binary(Tolerance::SignOfNan, FLOAT4, &[0xffc0_0000], &[0x7fc0_0000]));
        assert!(!binary(Tolerance::SignOfNan, FLOAT4, &[0xbf80_0000], &[0x3f80_0000]));
    }

    #[test]
    fn rows_keep_their_number_and_their_order() {
        let mut swapped = answers(NUMERIC, false, &["1", "2.0"], &["2", "1"]);
        assert!(!Tolerance::NumericScale.covers(&swapped));
        swapped.ordered = false;
        assert!(Tolerance::NumericScale.covers(&swapped));
        assert!(!Tolerance::AnyValues.covers(&answers(NUMERIC, false, &["1"], &["1", "1"])));
    }
}
