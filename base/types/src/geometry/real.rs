//! The numbers of geometry: doubles that may not overflow, compared with a tolerance.
//!
//! PostgreSQL ends a computation at the first number that is too large or too small. Here it goes
//! on, remembers what happened first, and [`checked`] refuses the answer: so formulas are written
//! as formulas.

use std::cell::Cell;
use std::cmp::Ordering;
use std::ops::{Add, Div, Mul, Neg, Sub};

use common::datum::float_cmp;
use common::sqlstate::SqlState;

use crate::error::ValueError;

/// Numbers that differ by no more are the same.
const TOLERANCE: f64 = 1.0e-06;

/// A double.
#[derive(Clone, Copy, Debug)]
pub struct Real(pub f64);

/// What PostgreSQL would have stopped at.
#[derive(Clone, Copy)]
enum Fault {
    Overflow,
    Underflow,
    DivisionByZero,
}

thread_local! {
    /// The first fault of the computation that runs in [`checked`].
    static FAULT: Cell<Option<Fault>> = const { Cell::new(None) };
}

fn note(fault: Fault) {
    FAULT.set(FAULT.get().or(Some(fault)));
}

/// Computes something; 22003 and 22012 when a number on the way has no double.
pub fn checked<T>(compute: impl FnOnce() -> T) -> Result<T, ValueError> {
    FAULT.set(None);
    let answer = compute();
    let out_of_range =
        |message| Err(ValueError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
    match FAULT.take() {
        None => Ok(answer),
        Some(Fault::Overflow) => out_of_range("value out of range: overflow"),
        Some(Fault::Underflow) => out_of_range("value out of range: underflow"),
        Some(Fault::DivisionByZero) => Err(ValueError::division_by_zero()),
    }
}

impl Real {
    pub(super) const ZERO: Self = Self(0.0);
    pub(super) const INFINITY: Self = Self(f64::INFINITY);

    fn found(self, overflows: bool, underflows: bool) -> Self {
        if self.0.is_infinite() && overflows {
            note(Fault::Overflow);
        }
        if self.0 == 0.0 && underflows {
            note(Fault::Underflow);
        }
        self
    }

    /// Zero, or next to it.
    pub(super) fn is_zero(self) -> bool {
        self.0.abs() <= TOLERANCE
    }

    /// Equal, or nearly so.
    pub fn is_near(self, other: Self) -> bool {
        self.0 == other.0 || (self.0 - other.0).abs() <= TOLERANCE
    }

    /// Neither equal nor nearly so; NaN is not even that.
    pub fn is_apart(self, other: Self) -> bool {
        self.0 != other.0 && (self.0 - other.0).abs() > TOLERANCE
    }

    /// Less, by more than the tolerance.
    pub fn is_below(self, other: Self) -> bool {
        self.0 + TOLERANCE < other.0
    }

    /// Less or nearly equal.
    pub fn is_at_most(self, other: Self) -> bool {
        self.0 <= other.0 + TOLERANCE
    }

    /// The order of all doubles, in which NaN is the largest.
    pub(super) fn exactly(self, other: Self) -> Ordering {
        float_cmp(self.0, other.0)
    }

    pub(super) fn larger(self, other: Self) -> Self {
        if self.exactly(other).is_gt() { self } else { other }
    }

    pub(super) fn smaller(self, other: Self) -> Self {
        if self.exactly(other).is_lt() { self } else { other }
    }

    /// Without the sign that a zero may have.
    pub(super) fn unsigned_zero(self) -> Self {
        if self.0 == 0.0 { Self::ZERO } else { self }
    }

    pub(super) fn abs(self) -> Self {
        Self(self.0.abs())
    }

    /// The longest side of a triangle with a right angle between these two.
    pub(super) fn hypotenuse(self, other: Self) -> Self {
        if self.0.is_infinite() || other.0.is_infinite() {
            return Self::INFINITY;
        }
        if self.0.is_nan() || other.0.is_nan() {
            return Self(f64::NAN);
        }
        let (a, b) = (self.0.abs(), other.0.abs());
        let (long, short) = if a < b { (b, a) } else { (a, b) };
        if short == 0.0 {
            return Self(long);
        }
        let ratio = short / long;
        Self(long * (1.0 + ratio * ratio).sqrt()).found(true, true)
    }
}

impl Add for Real {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0 + other.0).found(self.0.is_finite() && other.0.is_finite(), false)
    }
}

impl Sub for Real {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 - other.0).found(self.0.is_finite() && other.0.is_finite(), false)
    }
}

impl Mul for Real {
    type Output = Self;

    fn mul(self, other: Self) -> Self {
        Self(self.0 * other.0)
            .found(self.0.is_finite() && other.0.is_finite(), self.0 != 0.0 && other.0 != 0.0)
    }
}

impl Div for Real {
    type Output = Self;

    fn div(self, other: Self) -> Self {
        if other.0 == 0.0 && !self.0.is_nan() {
            note(Fault::DivisionByZero);
        }
        Self(self.0 / other.0).found(!self.0.is_infinite(), self.0 != 0.0 && !other.0.is_infinite())
    }
}

impl Neg for Real {
    type Output = Self;

    fn neg(self) -> Self {
        Self(-self.0)
    }
}
