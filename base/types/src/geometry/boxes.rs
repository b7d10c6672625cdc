//! Rectangles with level sides.

use super::real::Real;
use super::segments::nearest_of;
use super::{Circle, Line, Point, Polygon, Rectangle, Segment};

impl Rectangle {
    /// The rectangle with two corners.
    pub fn between(a: Point, b: Point) -> Self {
        let sorted = |a: Real, b: Real| if a.exactly(b).is_gt() { (a, b) } else { (b, a) };
        let ((right, left), (top, bottom)) = (sorted(a.x, b.x), sorted(a.y, b.y));
        Self { high: Point { x: right, y: top }, low: Point { x: left, y: bottom } }
    }

    /// The smallest rectangle around some points.
    pub(super) fn around(points: &[Point]) -> Self {
        let Some(&first) = points.first() else {
            return Self { high: Point::ORIGIN, low: Point::ORIGIN };
        };
        points.iter().fold(Self { high: first, low: first }, |all, point| {
            all.and(Self { high: *point, low: *point })
        })
    }

    /// The smallest rectangle around two.
    pub fn and(self, other: Self) -> Self {
        Self {
            high: Point {
                x: self.high.x.larger(other.high.x),
                y: self.high.y.larger(other.high.y),
            },
            low: Point { x: self.low.x.smaller(other.low.x), y: self.low.y.smaller(other.low.y) },
        }
    }

    pub fn width(self) -> Real {
        self.high.x - self.low.x
    }

    pub fn height(self) -> Real {
        self.high.y - self.low.y
    }

    pub fn area(self) -> Real {
        self.width() * self.height()
    }

    pub fn center(self) -> Point {
        self.high.middle(self.low)
    }

    pub fn is_same(self, other: Self) -> bool {
        self.high.is_at(other.high) && self.low.is_at(other.low)
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.low.x.is_at_most(other.high.x)
            && other.low.x.is_at_most(self.high.x)
            && self.low.y.is_at_most(other.high.y)
            && other.low.y.is_at_most(self.high.y)
    }

    /// What both cover.
    pub fn intersection(self, other: Self) -> Option<Self> {
        self.overlaps(other).then(|| Self {
            high: Point {
                x: self.high.x.smaller(other.high.x),
                y: self.high.y.smaller(other.high.y),
            },
            low: Point { x: self.low.x.larger(other.low.x), y: self.low.y.larger(other.low.y) },
        })
    }

    pub fn is_left_of(self, other: Self) -> bool {
        self.high.x.is_below(other.low.x)
    }

    pub fn ends_left_of(self, other: Self) -> bool {
        self.high.x.is_at_most(other.high.x)
    }

    pub fn begins_right_of(self, other: Self) -> bool {
        other.low.x.is_at_most(self.low.x)
    }

    pub fn is_under(self, other: Self) -> bool {
        self.high.y.is_below(other.low.y)
    }

    /// As before, or touching it.
    pub fn is_under_or_at(self, other: Self) -> bool {
        self.high.y.is_at_most(other.low.y)
    }

    pub fn ends_under(self, other: Self) -> bool {
        self.high.y.is_at_most(other.high.y)
    }

    pub fn begins_above(self, other: Self) -> bool {
        other.low.y.is_at_most(self.low.y)
    }

    pub fn contains_box(self, other: Self) -> bool {
        other.high.x.is_at_most(self.high.x)
            && self.low.x.is_at_most(other.low.x)
            && other.high.y.is_at_most(self.high.y)
            && self.low.y.is_at_most(other.low.y)
    }

    pub fn contains(self, point: Point) -> bool {
        self.high.x.0 >= point.x.0
            && self.low.x.0 <= point.x.0
            && self.high.y.0 >= point.y.0
            && self.low.y.0 <= point.y.0
    }

    pub fn contains_segment(self, segment: Segment) -> bool {
        self.contains(segment.0) && self.contains(segment.1)
    }

    /// Left, top, bottom and right.
    fn sides(self) -> [Segment; 4] {
        let (top_left, bottom_right) =
            (Point { x: self.low.x, y: self.high.y }, Point { x: self.high.x, y: self.low.y });
        [
            Segment(self.low, top_left),
            Segment(self.high, top_left),
            Segment(self.low, bottom_right),
            Segment(self.high, bottom_right),
        ]
    }

    pub fn meets_line(self, line: Line) -> bool {
        self.sides().into_iter().any(|side| side.crossing_with_line(line).is_some())
    }

    pub fn meets_segment(self, segment: Segment) -> bool {
        Self::around(&[segment.0, segment.1]).overlaps(self)
            && (self.contains(segment.0)
                || self.contains(segment.1)
                || self.sides().into_iter().any(|side| side.crossing(segment).is_some()))
    }

    pub fn nearest(self, point: Point) -> (Point, Real) {
        if self.contains(point) {
            (point, Real::ZERO)
        } else {
            nearest_of(self.sides().map(|side| side.nearest(point)))
        }
    }

    pub fn nearest_to_segment(self, segment: Segment) -> (Point, Real) {
        if self.meets_segment(segment) {
            return (segment.nearest(self.center()).0, Real::ZERO);
        }
        nearest_of(self.sides().map(|side| side.nearest_to_segment(segment)))
    }

    /// With both corners recomputed.
    pub fn map(self, change: impl Fn(Point) -> Point) -> Self {
        Self { high: change(self.high), low: change(self.low) }
    }

    pub fn polygon(self) -> Polygon {
        let (top_left, bottom_right) =
            (Point { x: self.low.x, y: self.high.y }, Point { x: self.high.x, y: self.low.y });
        Polygon(vec![self.low, top_left, self.high, bottom_right])
    }

    /// The circle through the corners.
    pub fn circle(self) -> Circle {
        let center = self.center();
        Circle { center, radius: center.distance(self.high) }
    }
}
