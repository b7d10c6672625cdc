//! Points: where they are to each other, and their arithmetic, which is that of complex numbers.

use super::Point;
use super::real::Real;

impl Point {
    pub(super) const ORIGIN: Self = Self { x: Real::ZERO, y: Real::ZERO };

    /// Whether both are the same point.
    pub fn is_at(self, other: Self) -> bool {
        if [self.x, self.y, other.x, other.y].iter().any(|number| number.0.is_nan()) {
            return self.x.exactly(other.x).is_eq() && self.y.exactly(other.y).is_eq();
        }
        self.x.is_near(other.x) && self.y.is_near(other.y)
    }

    pub fn is_left_of(self, other: Self) -> bool {
        self.x.is_below(other.x)
    }

    pub fn is_under(self, other: Self) -> bool {
        self.y.is_below(other.y)
    }

    /// Whether one is above the other.
    pub fn is_vertical_to(self, other: Self) -> bool {
        self.x.is_near(other.x)
    }

    pub fn is_level_with(self, other: Self) -> bool {
        self.y.is_near(other.y)
    }

    pub fn distance(self, other: Self) -> Real {
        (self.x - other.x).hypotenuse(self.y - other.y)
    }

    /// How steep the way to another point is.
    pub fn slope(self, other: Self) -> Real {
        if self.is_vertical_to(other) {
            Real::INFINITY
        } else if self.is_level_with(other) {
            Real::ZERO
        } else {
            (self.y - other.y) / (self.x - other.x)
        }
    }

    /// How steep what crosses that way at a right angle is.
    pub(super) fn slope_across(self, other: Self) -> Real {
        if self.is_vertical_to(other) {
            Real::ZERO
        } else if self.is_level_with(other) {
            Real::INFINITY
        } else {
            (self.x - other.x) / (other.y - self.y)
        }
    }

    /// Moved by another point.
    pub fn plus(self, other: Self) -> Self {
        Self { x: self.x + other.x, y: self.y + other.y }
    }

    pub fn minus(self, other: Self) -> Self {
        Self { x: self.x - other.x, y: self.y - other.y }
    }

    /// Turned and scaled by another point.
    pub fn times(self, other: Self) -> Self {
        Self { x: self.x * other.x - self.y * other.y, y: self.x * other.y + self.y * other.x }
    }

    pub fn over(self, other: Self) -> Self {
        let square = other.x * other.x + other.y * other.y;
        Self {
            x: (self.x * other.x + self.y * other.y) / square,
            y: (self.y * other.x - self.x * other.y) / square,
        }
    }

    /// The point half way to another.
    pub(super) fn middle(self, other: Self) -> Self {
        Self { x: (self.x + other.x) / Real(2.0), y: (self.y + other.y) / Real(2.0) }
    }
}
