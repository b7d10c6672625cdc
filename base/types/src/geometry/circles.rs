//! Circles.

use std::f64::consts::PI;

use common::sqlstate::SqlState;

use super::real::Real;
use super::{Circle, Point, Polygon, Rectangle};
use crate::error::ValueError;

/// The most corners of a polygon that is made of a circle: what fits into a value of PostgreSQL.
const CORNERS_MAX: i32 = 67_108_861;

impl Circle {
    pub fn area(self) -> Real {
        self.radius * self.radius * Real(PI)
    }

    pub fn diameter(self) -> Real {
        self.radius * Real(2.0)
    }

    pub fn is_same(self, other: Self) -> bool {
        (self.radius.0.is_nan() && other.radius.0.is_nan() || self.radius.is_near(other.radius))
            && self.center.is_at(other.center)
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.center.distance(other.center).is_at_most(self.radius + other.radius)
    }

    fn left(self) -> Real {
        self.center.x - self.radius
    }

    fn right(self) -> Real {
        self.center.x + self.radius
    }

    fn bottom(self) -> Real {
        self.center.y - self.radius
    }

    fn top(self) -> Real {
        self.center.y + self.radius
    }

    pub fn is_left_of(self, other: Self) -> bool {
        self.right().is_below(other.left())
    }

    pub fn ends_left_of(self, other: Self) -> bool {
        self.right().is_at_most(other.right())
    }

    pub fn begins_right_of(self, other: Self) -> bool {
        other.left().is_at_most(self.left())
    }

    pub fn is_under(self, other: Self) -> bool {
        self.top().is_below(other.bottom())
    }

    pub fn ends_under(self, other: Self) -> bool {
        self.top().is_at_most(other.top())
    }

    pub fn begins_above(self, other: Self) -> bool {
        other.bottom().is_at_most(self.bottom())
    }

    pub fn contains_circle(self, other: Self) -> bool {
        self.center.distance(other.center).is_at_most(self.radius - other.radius)
    }

    pub fn contains(self, point: Point) -> bool {
        self.center.distance(point).0 <= self.radius.0
    }

    pub fn distance(self, other: Self) -> Real {
        not_negative(self.center.distance(other.center) - (self.radius + other.radius))
    }

    pub fn distance_to_point(self, point: Point) -> Real {
        not_negative(point.distance(self.center) - self.radius)
    }

    pub fn distance_to_polygon(self, polygon: &Polygon) -> Real {
        not_negative(polygon.distance_to_point(self.center) - self.radius)
    }

    pub fn times(self, point: Point) -> Self {
        Self { center: self.center.times(point), radius: self.radius * point.x.hypotenuse(point.y) }
    }

    pub fn over(self, point: Point) -> Self {
        Self { center: self.center.over(point), radius: self.radius / point.x.hypotenuse(point.y) }
    }

    /// The largest square in it.
    pub fn square(self) -> Rectangle {
        let half = self.radius / Real(2.0_f64.sqrt());
        let Point { x, y } = self.center;
        Rectangle {
            high: Point { x: x + half, y: y + half },
            low: Point { x: x - half, y: y - half },
        }
    }

    /// A polygon with its corners on the circle.
    pub fn polygon(self, corners: i32) -> Result<Polygon, ValueError> {
        let refuse = |sqlstate, message| Err(ValueError::new(sqlstate, message));
        if self.radius.is_zero() {
            return refuse(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot convert circle with radius zero to polygon",
            );
        }
        if corners < 2 {
            return refuse(SqlState::INVALID_PARAMETER_VALUE, "must request at least 2 points");
        }
        if corners > CORNERS_MAX {
            return refuse(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many points requested");
        }
        let step = Real(2.0 * PI) / Real(f64::from(corners));
        let _reserved = crate::size::reserve(corners.unsigned_abs() as usize * size_of::<Point>())?;
        let corner = |at: i32| {
            common::tasks::interrupt::tick();
            let angle = step * Real(f64::from(at));
            Point {
                x: self.center.x - self.radius * Real(angle.0.cos()),
                y: self.center.y + self.radius * Real(angle.0.sin()),
            }
        };
        Ok(Polygon((0..corners).map(corner).collect()))
    }
}

fn not_negative(distance: Real) -> Real {
    if distance.0 < 0.0 { Real::ZERO } else { distance }
}
