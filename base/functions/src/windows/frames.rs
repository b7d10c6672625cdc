//! Frames that DataFusion does not find: those of distances between values, which PostgreSQL
//! measures type by type, and those whose offsets are known only when the statement runs.
//!
//! A distance is not looked for among the values themselves. Each row has a *position* and, for
//! each end of its frame that is a distance, a *limit*: bytes in the order of the values, computed
//! by functions that are among the window function's arguments ([`definitions`]). The rows of a
//! partition are in the order of their positions, so that the ends of their frames move one way
//! only.

use std::ops::Range;

use common::datum::Datum;
use common::interval::Interval;
use common::numeric::Numeric;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::Int64Type;
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::{Expr, lit};
use types::datetime::timetz::TimeTz;
use types::datetime::{self, interval};
use types::error::ValueError;
use types::numeric::decimal;

use crate::aggregates::SortKey;
use crate::definition::{Args, Definition, fail, row};
use crate::error::{FunctionError, Result, internal};
use crate::family::Family;
use crate::operators::keys::write_key;
use crate::typed_expr::TypedExpr;

/// What a frame counts.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum FrameUnits {
    Rows,
    Range,
    Groups,
}

/// One end of a frame, with its offset: a bigint, or for RANGE a distance.
#[derive(Clone, Debug)]
pub enum FrameEnd {
    Unbounded,
    CurrentRow,
    Preceding(TypedExpr),
    Following(TypedExpr),
}

/// A frame to look for: its shape, and the expressions that determine where it begins and ends.
#[derive(Clone, Debug)]
pub struct SoughtFrame {
    pub(crate) shape: Shape,
    pub(crate) columns: Vec<Expr>,
}

impl SoughtFrame {
    /// Of RANGE with distances, `order` is what the window is ordered by.
    pub fn new(
        units: FrameUnits,
        start: &FrameEnd,
        end: &FrameEnd,
        order: Option<&SortKey>,
    ) -> Result<Self> {
        let is_descending = order.is_some_and(|order| order.descending);
        let shape = Shape { units, start: Side::of(start), end: Side::of(end), is_descending };
        let mut columns = Vec::with_capacity(3);
        let value = match units {
            FrameUnits::Range => {
                let order = order.ok_or_else(|| {
                    FunctionError::Internal("a distance without an order".to_owned())
                })?;
                Some(crate::casts::canonical(order.value()))
            }
            FrameUnits::Rows | FrameUnits::Groups => None,
        };
        if let Some(value) = &value {
            let types = vec![value.ty.without_typmod()];
            columns.push(FAMILY.call(
                "frame_place(any) bytea",
                types,
                Scalar::Bytea.into(),
                vec![value.expr.clone()],
            ));
        }
        for (side, is_end) in [(start, false), (end, true)] {
            let (offset, precedes) = match side {
                FrameEnd::Preceding(offset) => (offset, true),
                FrameEnd::Following(offset) => (offset, false),
                FrameEnd::Unbounded | FrameEnd::CurrentRow => continue,
            };
            let offset = crate::casts::canonical(offset.clone());
            let flag = SqlType::from(Scalar::Bool);
            columns.push(match &value {
                None => {
                    let types = vec![Scalar::Int8.into(), flag];
                    FAMILY.call(
                        "frame_offset(int8,bool) int8",
                        types,
                        Scalar::Int8.into(),
                        vec![offset.expr, lit(is_end)],
                    )
                }
                Some(value) => {
                    let types = vec![
                        value.ty.without_typmod(),
                        offset.ty.without_typmod(),
                        flag,
                        flag,
                        flag,
                    ];
                    let flags =
                        [lit(precedes != is_descending), lit(is_end != is_descending), lit(is_end)];
                    let args = [value.expr.clone(), offset.expr].into_iter().chain(flags).collect();
                    FAMILY.call(
                        "frame_limit(any,any,bool,bool,bool) bytea",
                        types,
                        Scalar::Bytea.into(),
                        args,
                    )
                }
            });
        }
        Ok(Self { shape, columns })
    }
}

/// An end of a frame without its offset.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Side {
    Unbounded,
    CurrentRow,
    Preceding,
    Following,
}

impl Side {
    const ALL: [(Self, char); 4] = [
        (Self::Unbounded, 'u'),
        (Self::CurrentRow, 'c'),
        (Self::Preceding, 'p'),
        (Self::Following, 'f'),
    ];

    fn of(end: &FrameEnd) -> Self {
        match end {
            FrameEnd::Unbounded => Self::Unbounded,
            FrameEnd::CurrentRow => Self::CurrentRow,
            FrameEnd::Preceding(_) => Self::Preceding,
            FrameEnd::Following(_) => Self::Following,
        }
    }

    fn has_offset(self) -> bool {
        matches!(self, Self::Preceding | Self::Following)
    }

    fn letter(self) -> char {
        Self::ALL.into_iter().find(|(side, _)| *side == self).map_or('u', |(_, letter)| letter)
    }

    fn by_letter(letter: char) -> Option<Self> {
        Self::ALL.into_iter().find(|(_, own)| *own == letter).map(|(side, _)| side)
    }
}

/// A frame without its offsets.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Shape {
    units: FrameUnits,
    start: Side,
    end: Side,
    is_descending: bool,
}

impl Shape {
    const UNITS: [(FrameUnits, char); 3] =
        [(FrameUnits::Rows, 'r'), (FrameUnits::Range, 'v'), (FrameUnits::Groups, 'g')];

    /// How names in plans spell it.
    pub(crate) fn word(self) -> String {
        let units = Self::UNITS
            .into_iter()
            .find(|(units, _)| *units == self.units)
            .map_or('r', |(_, letter)| letter);
        let order = if self.is_descending { 'd' } else { 'a' };
        [units, self.start.letter(), self.end.letter(), order].into_iter().collect()
    }

    /// Reads what [`Self::word`] wrote.
    pub(crate) fn by_word(word: &str) -> Option<Self> {
        let mut letters = word.chars();
        let letter = letters.next()?;
        let units = Self::UNITS.into_iter().find(|(_, own)| *own == letter)?.0;
        let (start, end) = (Side::by_letter(letters.next()?)?, Side::by_letter(letters.next()?)?);
        Some(Self { units, start, end, is_descending: letters.next()? == 'd' })
    }

    /// How many columns describe the frame.
    pub(crate) fn columns(self) -> usize {
        usize::from(self.units == FrameUnits::Range)
            + usize::from(self.start.has_offset())
            + usize::from(self.end.has_offset())
    }

    /// The frame of a row. `peers` are the groups of rows that the order does not distinguish,
    /// `group` is the row's; `last` is the frame of the row before.
    pub(crate) fn frame(
        self,
        columns: &[ArrayRef],
        row: usize,
        (peers, group): (&[Range<usize>], usize),
        last: &Range<usize>,
    ) -> DataFusionResult<Range<usize>> {
        let missing = || internal("a frame lacks its columns");
        let rows = peers.last().map_or(0, |group| group.end);
        let own = peers.get(group).cloned().unwrap_or(0..rows);
        let ends = [(self.start, false), (self.end, true)];
        let mut offsets = columns.iter().skip(usize::from(self.units == FrameUnits::Range));
        let mut found = [0, rows];
        for ((side, is_end), found) in ends.into_iter().zip(&mut found) {
            *found = match (side, self.units) {
                (Side::Unbounded, _) => continue,
                (Side::CurrentRow, FrameUnits::Rows) => row + usize::from(is_end),
                (Side::CurrentRow, _) => {
                    if is_end {
                        own.end
                    } else {
                        own.start
                    }
                }
                (Side::Preceding | Side::Following, FrameUnits::Range) => {
                    let (position_keys, limits) =
                        (columns.first().ok_or_else(missing)?, offsets.next().ok_or_else(missing)?);
                    let from = if is_end { last.end } else { last.start };
                    self.limit(position_keys, limits, row, (peers, &own), from, is_end)
                }
                (Side::Preceding | Side::Following, _) => {
                    let offset =
                        offsets.next().ok_or_else(missing)?.as_primitive::<Int64Type>().value(row);
                    let offset = usize::try_from(offset).unwrap_or(usize::MAX);
                    let (at, past) = if self.units == FrameUnits::Rows {
                        (row, rows)
                    } else {
                        (group, peers.len())
                    };
                    // The first row, or group, that is no longer before the end.
                    let moved = if side == Side::Preceding {
                        (at + usize::from(is_end)).saturating_sub(offset)
                    } else {
                        at.saturating_add(offset).saturating_add(usize::from(is_end)).min(past)
                    };
                    if self.units == FrameUnits::Rows {
                        moved
                    } else {
                        peers.get(moved).map_or(rows, |group| group.start)
                    }
                }
            };
        }
        Ok(found[0]..found[1].max(found[0]))
    }

    /// Where a frame begins or ends that is a distance away. NULLs are near each other only.
    fn limit(
        self,
        position_keys: &ArrayRef,
        limits: &ArrayRef,
        row: usize,
        (peers, own): (&[Range<usize>], &Range<usize>),
        from: usize,
        is_end: bool,
    ) -> usize {
        if position_keys.is_null(row) {
            return if is_end { own.end } else { own.start };
        }
        let values = |group: Option<&Range<usize>>| {
            group.filter(|group| position_keys.is_null(group.start)).cloned()
        };
        let first = values(peers.first()).map_or(0, |nulls| nulls.end);
        let past = values(peers.last()).map_or(position_keys.len(), |nulls| nulls.start);
        let (position_keys, limit) =
            (position_keys.as_binary::<i32>(), limits.as_binary::<i32>().value(row));
        let is_before = |row: usize| {
            let position_key = if self.is_descending {
                limit.cmp(position_keys.value(row))
            } else {
                position_keys.value(row).cmp(limit)
            };
            if is_end { position_key.is_le() } else { position_key.is_lt() }
        };
        (from.max(first)..past).find(|row| !is_before(*row)).unwrap_or(past)
    }
}

/// A position below all others, and the first byte of those of values.
const BELOW: u8 = 0;
const AMONG: u8 = 1;

static FAMILY: Family = Family::new(definitions);

pub(crate) fn definitions() -> Vec<Definition> {
    vec![
        row("frame_place(any) bytea", |a| Ok(Datum::Bytea(position_key(a.value(0))?.into())))
            .hidden(),
        row("frame_limit(any,any,bool,bool,bool) bytea", limit).nullable().stable().hidden(),
        row("frame_offset(int8,bool) int8", |a| match a.value(0) {
            Datum::Null => null_offset(a.bool(1)?),
            Datum::Int8(n) if *n < 0 => {
                let message = format!(
                    "frame {} offset must not be negative",
                    if a.bool(1)? { "ending" } else { "starting" }
                );
                fail(SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE, message)
            }
            offset => Ok(offset.clone()),
        })
        .nullable()
        .hidden(),
    ]
}

/// NULL for an offset.
fn null_offset(is_end: bool) -> Result<Datum, ValueError> {
    let message =
        format!("frame {} offset must not be null", if is_end { "ending" } else { "starting" });
    fail(SqlState::NULL_VALUE_NOT_ALLOWED, message)
}

/// The position of a value among others.
fn position_key(value: &Datum) -> Result<Vec<u8>, ValueError> {
    let mut key = vec![AMONG];
    let whole = match value {
        Datum::Float4(v) => {
            write_key(&Datum::Float8(f64::from(*v)), Scalar::Float8.into(), &mut key)?;
            return Ok(key);
        }
        Datum::Float8(_) => {
            write_key(value, Scalar::Float8.into(), &mut key)?;
            return Ok(key);
        }
        Datum::Numeric(_) => {
            write_key(value, Scalar::Numeric.into(), &mut key)?;
            return Ok(key);
        }
        Datum::Bytea(time) => {
            key.extend_from_slice(time);
            return Ok(key);
        }
        Datum::Date(v) => i128::from(datetime::date_to_timestamp(*v)?),
        Datum::Time(v) | Datum::Timestamp(v) => i128::from(*v),
        Datum::Interval(v) => v.total_micros(),
        other => whole(other).unwrap_or_default(),
    };
    key.extend_from_slice(&(whole.cast_unsigned() ^ (1 << 127)).to_be_bytes());
    Ok(key)
}

fn whole(value: &Datum) -> Option<i128> {
    match value {
        Datum::Int2(v) => Some(i128::from(*v)),
        Datum::Int4(v) => Some(i128::from(*v)),
        Datum::Int8(v) => Some(i128::from(*v)),
        _ => None,
    }
}

/// `frame_limit(value, distance, is_less, is_upper, is_end)`: the position that far below or above
/// a value; `is_upper`: of what is searched, the positions up to there count.
fn limit(args: &Args<'_>) -> Result<Datum, ValueError> {
    let (value, distance, is_less, is_upper) =
        (args.value(0), args.value(1), args.bool(2)?, args.bool(3)?);
    if distance.is_null() {
        return null_offset(args.bool(4)?);
    }
    if value.is_null() {
        return Ok(Datum::Null);
    }
    // The difference of infinities is none: everything is as near, but for what is no number.
    let everything = |infinity: Datum| {
        Ok(Datum::Bytea(if is_upper { position_key(&infinity)? } else { vec![BELOW] }.into()))
    };
    let moved = match (value, distance) {
        (Datum::Float4(_) | Datum::Float8(_), Datum::Float8(distance)) => {
            let value =
                if let Datum::Float4(value) = value { f64::from(*value) } else { args.float8(0)? };
            check(!distance.is_nan() && *distance >= 0.0)?;
            if distance.is_infinite() && value.is_infinite() && is_less == (value > 0.0) {
                return everything(Datum::Float8(f64::INFINITY));
            }
            Datum::Float8(if is_less { value - distance } else { value + distance })
        }
        (Datum::Numeric(value), Datum::Numeric(distance)) => {
            check(!is_nan(distance) && *distance >= Numeric::zero())?;
            let moved = if is_less {
                decimal::sub(value, distance)?
            } else {
                decimal::add(value, distance)?
            };
            if is_nan(&moved) && !is_nan(value) {
                return everything(Datum::Numeric(Numeric::Infinity));
            }
            Datum::Numeric(moved)
        }
        (_, Datum::Interval(distance)) => moved_in_time(args, value, *distance, is_less)?,
        _ => {
            let (value, distance) =
                (whole(value).unwrap_or_default(), whole(distance).unwrap_or_default());
            check(distance >= 0)?;
            let moved = if is_less { value - distance } else { value + distance };
            let mut key = vec![AMONG];
            key.extend_from_slice(&(moved.cast_unsigned() ^ (1 << 127)).to_be_bytes());
            return Ok(Datum::Bytea(key.into()));
        }
    };
    Ok(Datum::Bytea(position_key(&moved)?.into()))
}

/// A point in time, or an interval, moved by a distance. Of times of the day, only the distance's
/// own time counts, and no clock turns round.
fn moved_in_time(
    args: &Args<'_>,
    value: &Datum,
    distance: Interval,
    is_less: bool,
) -> Result<Datum, ValueError> {
    let clock = |time: i64| {
        if is_less {
            time.saturating_sub(distance.micros)
        } else {
            time.saturating_add(distance.micros)
        }
    };
    let is_clock = matches!(value, Datum::Time(_) | Datum::Bytea(_));
    check(if is_clock { distance.micros >= 0 } else { distance.total_micros() >= 0 })?;
    let zone = args.settings().format.time_zone;
    Ok(match value {
        Datum::Time(time) => Datum::Time(clock(*time)),
        Datum::Bytea(bytes) => {
            /// Further away than any two times; the sum with an offset stays a number.
            const FAR: i64 = i64::MAX / 2;
            let time = TimeTz::from_bytes(bytes).ok_or_else(|| {
                ValueError::new(SqlState::INTERNAL_ERROR, "a time has an unexpected form")
            })?;
            Datum::Bytea(
                TimeTz { time: clock(time.time).clamp(-FAR, FAR), ..time }
                    .to_bytes()
                    .to_vec()
                    .into(),
            )
        }
        Datum::Interval(value) => Datum::Interval(if is_less {
            interval::sub(*value, distance)?
        } else {
            interval::add(*value, distance)?
        }),
        Datum::Timestamp(time) if args.ty(0).scalar == Scalar::Timestamptz => {
            Datum::Timestamp(match is_less {
                true => datetime::sub_interval_tz(*time, distance, zone)?,
                false => datetime::add_interval_tz(*time, distance, zone)?,
            })
        }
        _ => {
            let time = if let Datum::Date(date) = value {
                datetime::date_to_timestamp(*date)?
            } else {
                args.timestamp(0)?
            };
            Datum::Timestamp(if is_less {
                datetime::sub_interval(time, distance)?
            } else {
                datetime::add_interval(time, distance)?
            })
        }
    })
}

fn is_nan(value: &Numeric) -> bool {
    *value == Numeric::NaN
}

fn check(is_distance: bool) -> Result<(), ValueError> {
    if is_distance {
        return Ok(());
    }
    fail(
        SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE,
        "invalid preceding or following size in window function",
    )
}
