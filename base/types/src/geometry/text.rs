//! The texts of geometry. Delimiters around points and whole values may be left out or doubled, as
//! PostgreSQL allows it.

use common::sqlstate::SqlState;

use super::real::{Real, checked};
use super::{Circle, Line, Path, Point, Polygon, Rectangle, Segment};
use crate::error::ValueError;
use crate::numeric::input::parse_float8;
use crate::numeric::output::format_float8;
use crate::text::whitespace::is_space;

/// Reads a text from its beginning.
struct Reader<'a> {
    rest: &'a [u8],
    whole: &'a str,
    type_name: &'static str,
}

impl<'a> Reader<'a> {
    fn new(whole: &'a str, type_name: &'static str) -> Self {
        Self { rest: whole.as_bytes(), whole, type_name }
    }

    fn wrong<T>(&self) -> Result<T, ValueError> {
        Err(ValueError::syntax(self.type_name, self.whole))
    }

    fn skip_spaces(&mut self) {
        while let [byte, tail @ ..] = self.rest
            && is_space(*byte)
        {
            self.rest = tail;
        }
    }

    fn next_is(&self, byte: u8) -> bool {
        self.rest.first() == Some(&byte)
    }

    /// Takes a byte if it comes next.
    fn accept(&mut self, byte: u8) -> bool {
        let found = self.next_is(byte);
        if found {
            self.rest = &self.rest[1..];
        }
        found
    }

    fn expect(&mut self, byte: u8) -> Result<(), ValueError> {
        if self.accept(byte) { Ok(()) } else { self.wrong() }
    }

    fn end(&self) -> Result<(), ValueError> {
        if self.rest.is_empty() { Ok(()) } else { self.wrong() }
    }

    /// How many bytes the number at the beginning has.
    fn number_length(&self) -> usize {
        let bytes = self.rest;
        let sign = usize::from(matches!(bytes.first(), Some(b'+' | b'-')));
        let words: [&[u8]; 3] = [b"infinity", b"inf", b"nan"];
        let is_word = |word: &&[u8]| {
            bytes.get(sign..sign + word.len()).is_some_and(|head| head.eq_ignore_ascii_case(word))
        };
        if let Some(word) = words.iter().find(|word| is_word(word)) {
            return sign + word.len();
        }
        let digits = |from: usize| {
            bytes
                .get(from..)
                .unwrap_or_default()
                .iter()
                .take_while(|byte| byte.is_ascii_digit())
                .count()
        };
        let whole = digits(sign);
        let mut end = sign + whole;
        let mut fraction = 0;
        if bytes.get(end) == Some(&b'.') {
            fraction = digits(end + 1);
            end += 1 + fraction;
        }
        if whole + fraction == 0 {
            return 0;
        }
        if matches!(bytes.get(end), Some(b'e' | b'E')) {
            let after = end + 1 + usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
            let exponent = digits(after);
            if exponent > 0 {
                end = after + exponent;
            }
        }
        end
    }

    fn number(&mut self) -> Result<Real, ValueError> {
        self.skip_spaces();
        let (number, rest) = self.rest.split_at(self.number_length());
        let Ok(number) = std::str::from_utf8(number) else { return self.wrong() };
        if number.is_empty() {
            return self.wrong();
        }
        let value = parse_float8(number).map_err(|error| match error {
            ValueError::InvalidSyntax { .. } => ValueError::syntax(self.type_name, self.whole),
            other => other,
        })?;
        self.rest = rest;
        self.skip_spaces();
        Ok(Real(value))
    }

    fn point(&mut self) -> Result<Point, ValueError> {
        self.skip_spaces();
        let enclosed = self.accept(b'(');
        let x = self.number()?;
        self.expect(b',')?;
        let y = self.number()?;
        if enclosed {
            self.expect(b')')?;
            self.skip_spaces();
        }
        Ok(Point { x, y })
    }

    /// Whether the only opening parenthesis is the next byte.
    fn opens_once(&self) -> bool {
        self.next_is(b'(') && !self.rest[1..].contains(&b'(')
    }

    /// Points with or without delimiters around all of them; whether these were square brackets.
    fn points(
        &mut self,
        count: usize,
        may_be_open: bool,
    ) -> Result<(Vec<Point>, bool), ValueError> {
        self.skip_spaces();
        let is_open = self.next_is(b'[');
        let mut enclosed = is_open;
        if is_open {
            if !may_be_open {
                return self.wrong();
            }
            self.rest = &self.rest[1..];
        } else if self.next_is(b'(') {
            let mut after = Self { rest: &self.rest[1..], ..*self };
            after.skip_spaces();
            if after.next_is(b'(') || self.opens_once() {
                enclosed = true;
                self.rest = after.rest;
            }
        }
        let mut points = Vec::with_capacity(count);
        for _ in 0..count {
            points.push(self.point()?);
            self.accept(b',');
        }
        if enclosed {
            if !(self.accept(b')') || is_open && self.accept(b']')) {
                return self.wrong();
            }
            self.skip_spaces();
        }
        Ok((points, is_open))
    }

    /// How many points there are, by the commas.
    fn count(&self) -> Result<usize, ValueError> {
        let commas = self.rest.iter().filter(|byte| **byte == b',').count();
        if commas % 2 == 1 { Ok(commas.div_ceil(2)) } else { self.wrong() }
    }

    fn two(&mut self, may_be_open: bool) -> Result<(Point, Point), ValueError> {
        let (points, _) = self.points(2, may_be_open)?;
        self.end()?;
        if let [a, b] = points[..] { Ok((a, b)) } else { self.wrong() }
    }
}

pub(super) fn point(text: &str) -> Result<Point, ValueError> {
    let mut reader = Reader::new(text, "point");
    let point = reader.point()?;
    reader.end().map(|()| point)
}

pub(super) fn segment(text: &str) -> Result<Segment, ValueError> {
    let (a, b) = Reader::new(text, "lseg").two(true)?;
    Ok(Segment(a, b))
}

pub(super) fn rectangle(text: &str) -> Result<Rectangle, ValueError> {
    let (a, b) = Reader::new(text, "box").two(false)?;
    Ok(Rectangle::between(a, b))
}

pub(super) fn line(text: &str) -> Result<Line, ValueError> {
    let refuse =
        |message: &str| Err(ValueError::new(SqlState::INVALID_TEXT_REPRESENTATION, message));
    let mut reader = Reader::new(text, "line");
    reader.skip_spaces();
    if !reader.accept(b'{') {
        let (from, to) = reader.two(true)?;
        if from.is_at(to) {
            return refuse("invalid line specification: must be two distinct points");
        }
        return checked(|| Line::through(from, from.slope(to)));
    }
    let a = reader.number()?;
    reader.expect(b',')?;
    let b = reader.number()?;
    reader.expect(b',')?;
    let c = reader.number()?;
    reader.expect(b'}')?;
    reader.skip_spaces();
    reader.end()?;
    if a.is_zero() && b.is_zero() {
        refuse("invalid line specification: A and B cannot both be zero")
    } else {
        Ok(Line { a, b, c })
    }
}

pub(super) fn path(text: &str) -> Result<Path, ValueError> {
    let mut reader = Reader::new(text, "path");
    let count = reader.count()?;
    reader.skip_spaces();
    let enclosed = reader.opens_once() && reader.accept(b'(');
    let (points, is_open) = reader.points(count, true)?;
    if enclosed {
        reader.expect(b')')?;
        reader.skip_spaces();
    }
    reader.end()?;
    Ok(Path { closed: !is_open, points })
}

pub(super) fn polygon(text: &str) -> Result<Polygon, ValueError> {
    let mut reader = Reader::new(text, "polygon");
    let count = reader.count()?;
    let (points, _) = reader.points(count, false)?;
    reader.end()?;
    Ok(Polygon(points))
}

pub(super) fn circle(text: &str) -> Result<Circle, ValueError> {
    let mut reader = Reader::new(text, "circle");
    reader.skip_spaces();
    let in_angles = reader.accept(b'<');
    let mut enclosed = in_angles;
    if !in_angles && reader.next_is(b'(') {
        let mut after = Reader { rest: &reader.rest[1..], ..reader };
        after.skip_spaces();
        if after.next_is(b'(') {
            enclosed = true;
            reader.rest = after.rest;
        }
    }
    let center = reader.point()?;
    reader.accept(b',');
    let radius = reader.number()?;
    if radius.0 < 0.0 {
        return reader.wrong();
    }
    if enclosed {
        if !(reader.accept(b')') || reader.accept(b'>')) {
            return reader.wrong();
        }
        reader.skip_spaces();
    }
    reader.end()?;
    Ok(Circle { center, radius })
}

/// Appends texts.
pub(super) struct Writer<'a> {
    /// The setting `extra_float_digits`.
    pub(super) digits: i32,
    pub(super) out: &'a mut Vec<u8>,
}

impl Writer<'_> {
    fn number(&mut self, number: Real) {
        format_float8(number.0, self.digits, self.out);
    }

    pub(super) fn point(&mut self, point: Point) {
        self.out.push(b'(');
        self.number(point.x);
        self.out.push(b',');
        self.number(point.y);
        self.out.push(b')');
    }

    pub(super) fn points(&mut self, around: Option<(char, char)>, points: &[Point]) {
        self.out.extend(around.map(|(open, _)| open as u8));
        for (at, point) in points.iter().enumerate() {
            if at > 0 {
                self.out.push(b',');
            }
            self.point(*point);
        }
        self.out.extend(around.map(|(_, close)| close as u8));
    }

    pub(super) fn line(&mut self, line: Line) {
        for (before, number) in [(b'{', line.a), (b',', line.b), (b',', line.c)] {
            self.out.push(before);
            self.number(number);
        }
        self.out.push(b'}');
    }

    pub(super) fn circle(&mut self, circle: Circle) {
        self.out.push(b'<');
        self.point(circle.center);
        self.out.push(b',');
        self.number(circle.radius);
        self.out.push(b'>');
    }
}
