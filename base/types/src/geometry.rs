//! Geometry: points and what is made of them.
//!
//! A value travels and is stored as the wire protocol has it: its numbers as doubles, big-endian,
//! before them their count. Two numbers are the same when they are nearer than a
//! millionth ([`real`]), and so are points; the types have no order but that of their areas or
//! lengths.
//!
//! - `real`: the arithmetic; `text`: what `SELECT` prints and literals are; `lines`, `segments`,
//!   `boxes`, `chains`, `circles`: questions and answers.

mod boxes;
mod chains;
mod circles;
mod lines;
mod points;
pub mod real;
mod segments;
mod text;

use common::sqlstate::SqlState;
use common::types::Shape;

use crate::error::ValueError;
use crate::format_settings::FormatSettings;
use real::Real;

/// A point.
#[derive(Clone, Copy, Debug)]
pub struct Point {
    pub x: Real,
    pub y: Real,
}

/// What lies between two points.
#[derive(Clone, Copy, Debug)]
pub struct Segment(pub Point, pub Point);

/// All points for which `a·x + b·y + c = 0`.
#[derive(Clone, Copy, Debug)]
pub struct Line {
    pub a: Real,
    pub b: Real,
    pub c: Real,
}

/// A rectangle by its upper right and its lower left corner.
#[derive(Clone, Copy, Debug)]
pub struct Rectangle {
    pub high: Point,
    pub low: Point,
}

/// Points one after the other; of a closed path the last is followed by the first.
#[derive(Clone, Debug)]
pub struct Path {
    pub closed: bool,
    pub points: Vec<Point>,
}

/// An area by its corners.
#[derive(Clone, Debug)]
pub struct Polygon(pub Vec<Point>);

/// A circle.
#[derive(Clone, Copy, Debug)]
pub struct Circle {
    pub center: Point,
    pub radius: Real,
}

/// A type of geometry, as functions take and answer it.
pub trait Figure: Sized {
    /// The name of its type.
    const NAME: &'static str;

    /// Reads what [`Figure::to_bytes`] wrote; `None` for anything else.
    fn from_bytes(bytes: &[u8]) -> Option<Self>;

    /// The stored form.
    fn to_bytes(&self) -> Vec<u8>;
}

/// The numbers of a stored value.
fn numbers(bytes: &[u8]) -> Option<Vec<Real>> {
    let (chunks, rest) = bytes.as_chunks::<8>();
    rest.is_empty().then(|| chunks.iter().map(|chunk| Real(f64::from_be_bytes(*chunk))).collect())
}

fn points(bytes: &[u8]) -> Option<Vec<Point>> {
    let numbers = numbers(bytes)?;
    let (pairs, rest) = numbers.as_chunks::<2>();
    rest.is_empty().then(|| pairs.iter().map(|[x, y]| Point { x: *x, y: *y }).collect())
}

fn bytes_of(numbers: impl IntoIterator<Item = Real>) -> Vec<u8> {
    numbers.into_iter().flat_map(|number| number.0.to_be_bytes()).collect()
}

fn bytes_of_points(points: &[Point]) -> Vec<u8> {
    bytes_of(points.iter().flat_map(|point| [point.x, point.y]))
}

impl Figure for Point {
    const NAME: &'static str = "point";

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        if let [x, y] = numbers(bytes)?[..] { Some(Self { x, y }) } else { None }
    }

    fn to_bytes(&self) -> Vec<u8> {
        bytes_of([self.x, self.y])
    }
}

impl Figure for Segment {
    const NAME: &'static str = "lseg";

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        if let [a, b] = points(bytes)?[..] { Some(Self(a, b)) } else { None }
    }

    fn to_bytes(&self) -> Vec<u8> {
        bytes_of_points(&[self.0, self.1])
    }
}

impl Figure for Line {
    const NAME: &'static str = "line";

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        if let [a, b, c] = numbers(bytes)?[..] { Some(Self { a, b, c }) } else { None }
    }

    fn to_bytes(&self) -> Vec<u8> {
        bytes_of([self.a, self.b, self.c])
    }
}

impl Figure for Rectangle {
    const NAME: &'static str = "box";

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        if let [high, low] = points(bytes)?[..] { Some(Self { high, low }) } else { None }
    }

    fn to_bytes(&self) -> Vec<u8> {
        bytes_of_points(&[self.high, self.low])
    }
}

impl Figure for Circle {
    const NAME: &'static str = "circle";

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        if let [x, y, radius] = numbers(bytes)?[..] {
            Some(Self { center: Point { x, y }, radius })
        } else {
            None
        }
    }

    fn to_bytes(&self) -> Vec<u8> {
        bytes_of([self.center.x, self.center.y, self.radius])
    }
}

/// Points, preceded by their count.
fn counted(bytes: &[u8]) -> Option<Vec<Point>> {
    let (count, rest) = bytes.split_first_chunk::<4>()?;
    points(rest).filter(|points| {
        !points.is_empty() && usize::try_from(i32::from_be_bytes(*count)) == Ok(points.len())
    })
}

fn with_count(points: &[Point], out: &mut Vec<u8>) {
    out.extend_from_slice(&i32::try_from(points.len()).unwrap_or(i32::MAX).to_be_bytes());
    out.extend(bytes_of_points(points));
}

impl Figure for Path {
    const NAME: &'static str = "path";

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (closed, rest) = bytes.split_first()?;
        Some(Self { closed: *closed != 0, points: counted(rest)? })
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut out = vec![u8::from(self.closed)];
        with_count(&self.points, &mut out);
        out
    }
}

impl Figure for Polygon {
    const NAME: &'static str = "polygon";

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        counted(bytes).map(Self)
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        with_count(&self.0, &mut out);
        out
    }
}

/// Reads the text of a value into its stored form.
pub(crate) fn parse(text: &str, shape: Shape) -> Result<Vec<u8>, ValueError> {
    Ok(match shape {
        Shape::Point => text::point(text)?.to_bytes(),
        Shape::Lseg => text::segment(text)?.to_bytes(),
        Shape::Line => text::line(text)?.to_bytes(),
        Shape::Box => text::rectangle(text)?.to_bytes(),
        Shape::Path => text::path(text)?.to_bytes(),
        Shape::Polygon => text::polygon(text)?.to_bytes(),
        Shape::Circle => text::circle(text)?.to_bytes(),
    })
}

/// Appends the text of a stored value.
pub(crate) fn write(bytes: &[u8], shape: Shape, settings: &FormatSettings, out: &mut Vec<u8>) {
    let mut writer = text::Writer { digits: settings.extra_float_digits, out };
    match shape {
        Shape::Point => Point::from_bytes(bytes).iter().for_each(|v| writer.point(*v)),
        Shape::Lseg => Segment::from_bytes(bytes)
            .iter()
            .for_each(|v| writer.points(Some(('[', ']')), &[v.0, v.1])),
        Shape::Line => Line::from_bytes(bytes).iter().for_each(|v| writer.line(*v)),
        Shape::Box => {
            Rectangle::from_bytes(bytes).iter().for_each(|v| writer.points(None, &[v.high, v.low]))
        }
        Shape::Path => Path::from_bytes(bytes).iter().for_each(|v| {
            writer.points(Some(if v.closed { ('(', ')') } else { ('[', ']') }), &v.points)
        }),
        Shape::Polygon => {
            Polygon::from_bytes(bytes).iter().for_each(|v| writer.points(Some(('(', ')')), &v.0))
        }
        Shape::Circle => Circle::from_bytes(bytes).iter().for_each(|v| writer.circle(*v)),
    }
}

/// Reads the wire form of a value.
pub(crate) fn read_binary(bytes: &[u8], shape: Shape) -> Result<Vec<u8>, ValueError> {
    let wrong = |message: &str| ValueError::new(SqlState::INVALID_BINARY_REPRESENTATION, message);
    let malformed = || wrong("incorrect binary data format");
    Ok(match shape {
        Shape::Point => Point::from_bytes(bytes).ok_or_else(malformed)?.to_bytes(),
        Shape::Lseg => Segment::from_bytes(bytes).ok_or_else(malformed)?.to_bytes(),
        Shape::Line => {
            let line = Line::from_bytes(bytes).ok_or_else(malformed)?;
            if line.a.is_zero() && line.b.is_zero() {
                return Err(wrong("invalid line specification: A and B cannot both be zero"));
            }
            line.to_bytes()
        }
        Shape::Box => {
            let Rectangle { high, low } = Rectangle::from_bytes(bytes).ok_or_else(malformed)?;
            Rectangle::between(high, low).to_bytes()
        }
        Shape::Path => Path::from_bytes(bytes)
            .ok_or_else(|| wrong("invalid number of points in external \"path\" value"))?
            .to_bytes(),
        Shape::Polygon => Polygon::from_bytes(bytes)
            .ok_or_else(|| wrong("invalid number of points in external \"polygon\" value"))?
            .to_bytes(),
        Shape::Circle => {
            let circle = Circle::from_bytes(bytes).ok_or_else(malformed)?;
            if circle.radius.0 < 0.0 {
                return Err(wrong("invalid radius in external \"circle\" value"));
            }
            circle.to_bytes()
        }
    })
}
