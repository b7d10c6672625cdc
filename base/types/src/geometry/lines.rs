//! Lines without an end.

use super::real::Real;
use super::{Line, Point};

impl Line {
    /// The line through a point with a slope.
    pub fn through(point: Point, slope: Real) -> Self {
        let number = Real;
        if slope.0.is_infinite() {
            return Self { a: number(-1.0), b: Real::ZERO, c: point.x };
        }
        if slope.0 == 0.0 {
            return Self { a: Real::ZERO, b: number(-1.0), c: point.y };
        }
        Self { a: slope, b: number(-1.0), c: (point.y - slope * point.x).unsigned_zero() }
    }

    pub fn slope(self) -> Real {
        if self.a.is_zero() {
            Real::ZERO
        } else if self.b.is_zero() {
            Real::INFINITY
        } else {
            self.a / -self.b
        }
    }

    fn slope_across(self) -> Real {
        if self.a.is_zero() {
            Real::INFINITY
        } else if self.b.is_zero() {
            Real::ZERO
        } else {
            self.b / self.a
        }
    }

    /// Where two lines cross; `None` of parallel ones.
    pub fn crossing(self, other: Self) -> Option<Point> {
        let (first, second) = match (self.b.is_zero(), other.b.is_zero()) {
            (false, _) => (self, other),
            (true, false) => (other, self),
            (true, true) => return None,
        };
        if second.a.is_near(first.a * (second.b / first.b)) {
            return None;
        }
        let x =
            (first.b * second.c - second.b * first.c) / (first.a * second.b - second.a * first.b);
        let y = -(first.a * x + first.c) / first.b;
        Some(Point { x: x.unsigned_zero(), y: y.unsigned_zero() })
    }

    pub fn is_perpendicular(self, other: Self) -> bool {
        if self.a.is_zero() {
            other.b.is_zero()
        } else if other.a.is_zero() {
            self.b.is_zero()
        } else if self.b.is_zero() {
            other.a.is_zero()
        } else if other.b.is_zero() {
            self.a.is_zero()
        } else {
            ((self.a * other.a) / (self.b * other.b)).is_near(Real(-1.0))
        }
    }

    pub fn is_vertical(self) -> bool {
        self.b.is_zero()
    }

    pub fn is_horizontal(self) -> bool {
        self.a.is_zero()
    }

    /// Whether both are the same line: their numbers are then multiples of each other.
    pub fn equals(self, other: Self) -> bool {
        let pairs = [(self.a, other.a), (self.b, other.b), (self.c, other.c)];
        if pairs.iter().any(|(a, b)| a.0.is_nan() || b.0.is_nan()) {
            return pairs.iter().all(|(a, b)| a.exactly(*b).is_eq());
        }
        let ratio = pairs.iter().find(|(_, b)| !b.is_zero()).map_or(Real(1.0), |(a, b)| *a / *b);
        pairs.iter().all(|(a, b)| a.is_near(ratio * *b))
    }

    pub fn distance(self, other: Self) -> Real {
        if self.crossing(other).is_some() {
            return Real::ZERO;
        }
        let determines = |(a, b): &&(Real, Real)| {
            [a, b].iter().all(|number| !number.is_zero() && !number.0.is_nan())
        };
        let ratio = [(self.a, other.a), (self.b, other.b)]
            .iter()
            .find(determines)
            .map_or(Real(1.0), |(a, b)| *a / *b);
        (self.c - ratio * other.c).abs() / self.a.hypotenuse(self.b)
    }

    /// The point that is next to another one, and how far it is; NaN where there is none.
    pub fn nearest(self, point: Point) -> (Point, Real) {
        match Self::through(point, self.slope_across()).crossing(self) {
            Some(nearest) => (nearest, nearest.distance(point)),
            None => (point, Real(f64::NAN)),
        }
    }

    pub fn contains(self, point: Point) -> bool {
        (self.a * point.x + self.b * point.y + self.c).is_zero()
    }
}
