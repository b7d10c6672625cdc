//! Segments: where they cross and what is next to them.

use common::tasks::interrupt;

use super::real::Real;
use super::{Line, Point, Segment};

impl Segment {
    pub fn length(self) -> Real {
        self.0.distance(self.1)
    }

    pub fn slope(self) -> Real {
        self.0.slope(self.1)
    }

    fn line(self) -> Line {
        Line::through(self.0, self.slope())
    }

    pub fn center(self) -> Point {
        self.0.middle(self.1)
    }

    pub fn is_parallel(self, other: Self) -> bool {
        self.slope().is_near(other.slope())
    }

    pub fn is_perpendicular(self, other: Self) -> bool {
        self.slope().is_near(other.0.slope_across(other.1))
    }

    pub fn equals(self, other: Self) -> bool {
        self.0.is_at(other.0) && self.1.is_at(other.1)
    }

    /// Whether the ways over a point are no longer than the segment.
    pub fn contains(self, point: Point) -> bool {
        interrupt::tick();
        (point.distance(self.0) + point.distance(self.1)).is_near(self.length())
    }

    pub fn crossing_with_line(self, line: Line) -> Option<Point> {
        let crossing = self.line().crossing(line).filter(|point| self.contains(*point))?;
        // An end is answered as it is, without what rounding has left.
        Some([self.0, self.1].into_iter().find(|end| end.is_at(crossing)).unwrap_or(crossing))
    }

    pub fn crossing(self, other: Self) -> Option<Point> {
        interrupt::tick();
        self.crossing_with_line(other.line()).filter(|point| other.contains(*point))
    }

    /// The point of the segment that is next to a line, and how far it is.
    pub fn nearest_to_line(self, line: Line) -> (Point, Real) {
        if let Some(point) = self.crossing_with_line(line) {
            return (point, Real::ZERO);
        }
        let (first, second) = (line.nearest(self.0).1, line.nearest(self.1).1);
        if first.0 < second.0 { (self.0, first) } else { (self.1, second) }
    }

    /// The point of the segment that is next to another one.
    pub fn nearest(self, point: Point) -> (Point, Real) {
        let across = Line::through(point, self.0.slope_across(self.1));
        let (nearest, _) = self.nearest_to_line(across);
        (nearest, nearest.distance(point))
    }

    /// The point of this segment that is next to another segment.
    pub fn nearest_to_segment(self, other: Self) -> (Point, Real) {
        if let Some(point) = self.crossing(other) {
            return (point, Real::ZERO);
        }
        let ends = [self.0, self.1].map(|end| (end, other.nearest(end).1));
        let found = [self.nearest(other.0), self.nearest(other.1), ends[0], ends[1]];
        nearest_of(found)
    }
}

/// The first of the nearest.
pub(super) fn nearest_of(found: [(Point, Real); 4]) -> (Point, Real) {
    let [first, rest @ ..] = found;
    rest.into_iter()
        .fold(first, |best, next| if next.1.exactly(best.1).is_lt() { next } else { best })
}
