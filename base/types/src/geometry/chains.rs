//! Paths and polygons: points in a row.

use super::real::Real;
use super::{Circle, Path, Point, Polygon, Rectangle, Segment};

impl Path {
    fn segments(&self) -> impl Iterator<Item = Segment> {
        let closing = self
            .points
            .last()
            .zip(self.points.first())
            .filter(|_| self.closed)
            .map(|(last, first)| Segment(*last, *first));
        closing.into_iter().chain(self.points.windows(2).map(|pair| Segment(pair[0], pair[1])))
    }

    /// The area of a closed path.
    pub fn area(&self) -> Option<Real> {
        let next = self.points.iter().cycle().skip(1);
        let sum = |sum: Real, (a, b): (&Point, &Point)| sum + a.x * b.y - a.y * b.x;
        self.closed.then(|| self.points.iter().zip(next).fold(Real::ZERO, sum).abs() / Real(2.0))
    }

    pub fn length(&self) -> Real {
        self.segments().fold(Real::ZERO, |sum, segment| sum + segment.length())
    }

    /// Whether two of their segments cross.
    pub fn meets(&self, other: &Self) -> bool {
        Rectangle::around(&self.points).overlaps(Rectangle::around(&other.points))
            && self.segments().any(|segment| {
                other.segments().any(|of_other| segment.crossing(of_other).is_some())
            })
    }

    pub fn distance(&self, other: &Self) -> Option<Real> {
        let pairs = self.segments().flat_map(|segment| {
            other.segments().map(move |of_other| segment.nearest_to_segment(of_other).1)
        });
        pairs.reduce(least)
    }

    pub fn distance_to_point(&self, point: Point) -> Real {
        self.segments().map(|segment| segment.nearest(point).1).reduce(least).unwrap_or(Real::ZERO)
    }

    /// Whether a point is on an open path, or within a closed one.
    pub fn contains(&self, point: Point) -> bool {
        if self.closed {
            is_inside(point, &self.points)
        } else {
            self.segments().any(|segment| segment.contains(point))
        }
    }

    /// One path after the other; only of open ones.
    pub fn then(mut self, other: Self) -> Option<Self> {
        if self.closed || other.closed {
            return None;
        }
        self.points.extend(other.points);
        Some(self)
    }

    /// With all points recomputed.
    pub fn map(self, change: impl Fn(Point) -> Point) -> Self {
        Self { points: self.points.into_iter().map(change).collect(), ..self }
    }
}

fn least(a: Real, b: Real) -> Real {
    if b.exactly(a).is_lt() { b } else { a }
}

impl Polygon {
    /// The smallest rectangle around it.
    pub fn bounds(&self) -> Rectangle {
        Rectangle::around(&self.0)
    }

    /// The sides, beginning with the one that ends at the first corner.
    fn sides_from(&self, start: usize) -> impl Iterator<Item = (usize, Segment)> {
        let corners = &self.0;
        let before = move |at: usize| corners[if at == 0 { corners.len() - 1 } else { at - 1 }];
        (start..corners.len()).map(move |at| (at, Segment(before(at), corners[at])))
    }

    /// Whether the corners are the same, whichever comes first and whichever way they go around.
    pub fn is_same(&self, other: &Self) -> bool {
        let count = self.0.len();
        let fits = |at: &dyn Fn(usize) -> usize| {
            let corners = self.0.iter().inspect(|_| common::tasks::interrupt::tick());
            corners.enumerate().all(|(i, corner)| other.0[at(i)].is_at(*corner))
        };
        count == other.0.len()
            && (0..count).any(|start| {
                fits(&|i| (start + i) % count) || fits(&|i| (start + count - i) % count)
            })
    }

    pub fn contains(&self, point: Point) -> bool {
        is_inside(point, &self.0)
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        let crosses = || {
            self.sides_from(0)
                .any(|(_, a)| other.sides_from(0).any(|(_, b)| a.crossing(b).is_some()))
        };
        self.bounds().overlaps(other.bounds())
            && (crosses() || other.contains(self.0[0]) || self.contains(other.0[0]))
    }

    /// The least distance of two sides; none where they overlap.
    pub fn distance(&self, other: &Self) -> Real {
        if self.overlaps(other) {
            return Real::ZERO;
        }
        let pairs = self.sides_from(0).flat_map(|(_, side)| {
            other.sides_from(0).map(move |(_, of_other)| side.nearest_to_segment(of_other).1)
        });
        pairs.reduce(least).unwrap_or(Real::ZERO)
    }

    pub fn contains_polygon(&self, other: &Self) -> bool {
        self.bounds().contains_box(other.bounds())
            && other.sides_from(0).all(|(_, side)| self.contains_segment(side))
    }

    /// Whether a segment runs inside. It is split where it meets sides; its parts are then compared
    /// with the sides that follow.
    fn contains_segment(&self, segment: Segment) -> bool {
        let mut parts = vec![(segment, 0)];
        'parts: while let Some((part, start)) = parts.pop() {
            for (at, side) in self.sides_from(start) {
                match (side.contains(part.0), side.contains(part.1)) {
                    (true, true) => continue 'parts,
                    (true, false) => {
                        parts.extend(after_touch(part, side).map(|rest| (rest, at + 1)))
                    }
                    (false, true) => parts.extend(
                        after_touch(Segment(part.1, part.0), side).map(|rest| (rest, at + 1)),
                    ),
                    (false, false) => {
                        if let Some(point) = part.crossing(side) {
                            parts.extend([part.0, part.1].map(|end| (Segment(end, point), at + 1)));
                            continue 'parts;
                        }
                    }
                }
            }
            if !self.contains(part.center()) {
                return false;
            }
        }
        true
    }

    pub fn distance_to_point(&self, point: Point) -> Real {
        if self.contains(point) {
            return Real::ZERO;
        }
        let closing = self.0.first().zip(self.0.last()).map(|(first, last)| Segment(*first, *last));
        let sides =
            closing.into_iter().chain(self.0.windows(2).map(|pair| Segment(pair[0], pair[1])));
        sides.map(|side| side.nearest(point).1).reduce(least).unwrap_or(Real::ZERO)
    }

    /// The circle around the middle of the corners, with their mean distance from it.
    pub fn circle(&self) -> Circle {
        let count = Real(self.0.len() as f64);
        let sum = self.0.iter().fold(Point::ORIGIN, |sum, corner| sum.plus(*corner));
        let center = Point { x: sum.x / count, y: sum.y / count };
        let radius =
            self.0.iter().fold(Real::ZERO, |sum, corner| sum + corner.distance(center)) / count;
        Circle { center, radius }
    }
}

/// What is left of a segment that begins on a side and runs along it, after the side's end.
fn after_touch(segment: Segment, side: Segment) -> Option<Segment> {
    let ends = match (segment.0.is_at(side.0), segment.0.is_at(side.1)) {
        (true, true) => return None,
        (true, false) => [Some(side.1), None],
        (false, true) => [Some(side.0), None],
        (false, false) => [Some(side.0), Some(side.1)],
    };
    let end = ends.into_iter().flatten().find(|end| segment.contains(*end))?;
    Some(Segment(segment.1, end))
}

/// Whether a point is on a side, or its winding number is not zero.
fn is_inside(point: Point, corners: &[Point]) -> bool {
    let mut relative = corners.last().into_iter().chain(corners).map(|corner| corner.minus(point));
    let Some(first) = relative.next() else { return false };
    let total =
        relative.try_fold((first, 0), |(from, total), to| Some((to, total + winding(from, to)?)));
    total.is_none_or(|(_, total)| total != 0)
}

/// -1, 0 or 1, within the tolerance; `None` for NaN.
fn sign(number: Real) -> Option<i32> {
    (!number.0.is_nan()).then(|| if number.is_zero() { 0 } else { number.0.signum() as i32 })
}

/// What a side adds to twice the winding number of the origin: the change in the sign of y, if that
/// happens to the right of the origin. `None` if the origin is on the side.
fn winding(from: Point, to: Point) -> Option<i32> {
    // A NaN height counts as below the axis at the end of a side, and as across it at the start.
    let end = sign(to.y).unwrap_or(-1);
    let start = sign(from.y).unwrap_or(if end > 0 { -1 } else { 1 });
    let (from_x, to_x) = (sign(from.x), sign(to.x));
    let is_right = match (start, end) {
        (_, 0) if to_x == Some(0) => return None,
        (0, 0) => return (from_x == to_x.or(Some(-1))).then_some(0),
        (_, 0) => to_x == Some(1),
        (0, _) => from_x != Some(-1),
        _ if start == end => false,
        _ => match (from_x, to_x) {
            (Some(1), Some(0 | 1)) => true,
            (Some(-1 | 0), Some(-1)) => false,
            _ => match sign((to.x - from.x) * to.y - (to.y - from.y) * to.x) {
                Some(0) => return None,
                turn => turn != Some(end),
            },
        },
    };
    Some(if is_right { end - start } else { 0 })
}
