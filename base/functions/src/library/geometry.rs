//! The functions and operators of geometry; `types::geometry` computes.

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::Shape;
use types::error::ValueError;
use types::geometry::real::{Real, checked};
use types::geometry::{Circle, Figure, Line, Path, Point, Polygon, Rectangle, Segment};

use crate::definition::{Args, Definition, RowFn, fail, row};

/// What functions take.
trait Argument: Sized {
    const TYPE: &'static str;

    fn read(args: &Args<'_>, index: usize) -> Result<Self, ValueError>;
}

/// What they answer.
trait Answer {
    const TYPE: &'static str;

    fn datum(self) -> Datum;
}

macro_rules! figures {
    ($($figure:ty)*) => {$(
        impl Argument for $figure {
            const TYPE: &'static str = <$figure as Figure>::NAME;

            fn read(args: &Args<'_>, index: usize) -> Result<Self, ValueError> {
                match Self::from_bytes(args.bytes(index)?) {
                    Some(figure) => Ok(figure),
                    None => fail(SqlState::DATA_CORRUPTED, "a value of geometry is malformed"),
                }
            }
        }

        impl Answer for $figure {
            const TYPE: &'static str = <$figure as Figure>::NAME;

            fn datum(self) -> Datum {
                Datum::Bytea(self.to_bytes().into())
            }
        }
    )*};
}

figures! { Point Segment Line Rectangle Path Polygon Circle }

impl Argument for Real {
    const TYPE: &'static str = "float8";

    fn read(args: &Args<'_>, index: usize) -> Result<Self, ValueError> {
        args.float8(index).map(Real)
    }
}

impl Answer for Real {
    const TYPE: &'static str = "float8";

    fn datum(self) -> Datum {
        Datum::Float8(self.0)
    }
}

impl Argument for i32 {
    const TYPE: &'static str = "int4";

    fn read(args: &Args<'_>, index: usize) -> Result<Self, ValueError> {
        args.int4(index)
    }
}

impl Answer for usize {
    const TYPE: &'static str = "int4";

    fn datum(self) -> Datum {
        Datum::Int4(i32::try_from(self).unwrap_or(i32::MAX))
    }
}

impl Answer for bool {
    const TYPE: &'static str = "bool";

    fn datum(self) -> Datum {
        Datum::Bool(self)
    }
}

impl<T: Answer> Answer for Option<T> {
    const TYPE: &'static str = T::TYPE;

    fn datum(self) -> Datum {
        self.map_or(Datum::Null, T::datum)
    }
}

/// A definition for each name: `"area" (a: Circle) -> Real = a.area();`
macro_rules! definitions {
    ($($($name:literal)+ ($a:ident: $A:ty $(, $b:ident: $B:ty)?) -> $R:ty = $body:expr;)*) => {{
        let mut out: Vec<Definition> = Vec::new();
        $({
            let types = [<$A as Argument>::TYPE, $(<$B as Argument>::TYPE)?].join(",");
            let body: RowFn = |args| {
                let $a = <$A as Argument>::read(args, 0)?;
                $(let $b = <$B as Argument>::read(args, 1)?;)?
                checked(|| -> $R { $body }).map(Answer::datum)
            };
            out.extend([$($name),+].map(|name| {
                row(&format!("{name}({types}) {}", <$R as Answer>::TYPE), body)
            }));
        })*
        out
    }};
}

pub(crate) fn definitions() -> Vec<Definition> {
    let families = [
        points(),
        lines(),
        segments(),
        nearest(),
        distances(),
        boxes(),
        boxes_beside(),
        paths(),
        polygons(),
        circles(),
        circles_beside(),
        made(),
    ];
    families.into_iter().flatten().chain(conversions()).collect()
}

fn points() -> Vec<Definition> {
    definitions! {
        "<<" (a: Point, b: Point) -> bool = a.is_left_of(b);
        ">>" (a: Point, b: Point) -> bool = b.is_left_of(a);
        "<<|" "<^" (a: Point, b: Point) -> bool = a.is_under(b);
        "|>>" ">^" (a: Point, b: Point) -> bool = b.is_under(a);
        "~=" (a: Point, b: Point) -> bool = a.is_at(b);
        "<>" (a: Point, b: Point) -> bool = !a.is_at(b);
        "?-" "ishorizontal" (a: Point, b: Point) -> bool = a.is_level_with(b);
        "?|" "isvertical" (a: Point, b: Point) -> bool = a.is_vertical_to(b);
        "+" (a: Point, b: Point) -> Point = a.plus(b);
        "-" (a: Point, b: Point) -> Point = a.minus(b);
        "*" (a: Point, b: Point) -> Point = a.times(b);
        "/" (a: Point, b: Point) -> Point = a.over(b);
        "slope" (a: Point, b: Point) -> Real = a.slope(b);
        "<@" (a: Point, b: Line) -> bool = b.contains(a);
        "<@" (a: Point, b: Segment) -> bool = b.contains(a);
        "<@" (a: Point, b: Rectangle) -> bool = b.contains(a);
        "<@" (a: Point, b: Path) -> bool = b.contains(a);
        "<@" (a: Point, b: Polygon) -> bool = b.contains(a);
        "<@" (a: Point, b: Circle) -> bool = b.contains(a);
    }
}

fn lines() -> Vec<Definition> {
    definitions! {
        "=" (a: Line, b: Line) -> bool = a.equals(b);
        "#" (a: Line, b: Line) -> Option<Point> = a.crossing(b);
        "?#" (a: Line, b: Line) -> bool = a.crossing(b).is_some();
        "?#" (a: Line, b: Rectangle) -> bool = b.meets_line(a);
        "?||" "isparallel" (a: Line, b: Line) -> bool = a.crossing(b).is_none();
        "?-|" "isperp" (a: Line, b: Line) -> bool = a.is_perpendicular(b);
        "?-" "ishorizontal" (a: Line) -> bool = a.is_horizontal();
        "?|" "isvertical" (a: Line) -> bool = a.is_vertical();
    }
}

fn segments() -> Vec<Definition> {
    definitions! {
        "=" (a: Segment, b: Segment) -> bool = a.equals(b);
        "<>" (a: Segment, b: Segment) -> bool = !a.equals(b);
        "<" (a: Segment, b: Segment) -> bool = a.length().is_below(b.length());
        ">" (a: Segment, b: Segment) -> bool = b.length().is_below(a.length());
        "<=" (a: Segment, b: Segment) -> bool = a.length().is_at_most(b.length());
        ">=" (a: Segment, b: Segment) -> bool = b.length().is_at_most(a.length());
        "#" (a: Segment, b: Segment) -> Option<Point> = a.crossing(b);
        "?#" (a: Segment, b: Segment) -> bool = a.crossing(b).is_some();
        "?#" (a: Segment, b: Line) -> bool = a.crossing_with_line(b).is_some();
        "?#" (a: Segment, b: Rectangle) -> bool = b.meets_segment(a);
        "?||" "isparallel" (a: Segment, b: Segment) -> bool = a.is_parallel(b);
        "?-|" "isperp" (a: Segment, b: Segment) -> bool = a.is_perpendicular(b);
        "?-" "ishorizontal" (a: Segment) -> bool = a.0.is_level_with(a.1);
        "?|" "isvertical" (a: Segment) -> bool = a.0.is_vertical_to(a.1);
        "@-@" "length" (a: Segment) -> Real = a.length();
        "@@" "point" (a: Segment) -> Point = a.center();
        "<@" (a: Segment, b: Line) -> bool = b.contains(a.0) && b.contains(a.1);
        "<@" (a: Segment, b: Rectangle) -> bool = b.contains_segment(a);
    }
}

/// The point where something is nearest; NULL where the distance is no number.
fn near((point, distance): (Point, Real)) -> Option<Point> {
    (!distance.0.is_nan()).then_some(point)
}

fn nearest() -> Vec<Definition> {
    definitions! {
        "##" (a: Point, b: Line) -> Option<Point> = near(b.nearest(a));
        "##" (a: Point, b: Segment) -> Option<Point> = near(b.nearest(a));
        "##" (a: Point, b: Rectangle) -> Option<Point> = near(b.nearest(a));
        "##" (a: Line, b: Segment) -> Option<Point> =
            if b.slope().0 == a.slope().0 { None } else { near(b.nearest_to_line(a)) };
        "##" (a: Segment, b: Segment) -> Option<Point> =
            if a.slope().0 == b.slope().0 { None } else { near(b.nearest_to_segment(a)) };
        "##" (a: Segment, b: Rectangle) -> Option<Point> = near(b.nearest_to_segment(a));
    }
}

fn distances() -> Vec<Definition> {
    definitions! {
        "<->" (a: Point, b: Point) -> Real = a.distance(b);
        "<->" (a: Point, b: Line) -> Real = b.nearest(a).1;
        "<->" (a: Line, b: Point) -> Real = a.nearest(b).1;
        "<->" (a: Point, b: Segment) -> Real = b.nearest(a).1;
        "<->" (a: Segment, b: Point) -> Real = a.nearest(b).1;
        "<->" (a: Point, b: Rectangle) -> Real = b.nearest(a).1;
        "<->" (a: Rectangle, b: Point) -> Real = a.nearest(b).1;
        "<->" (a: Point, b: Path) -> Real = b.distance_to_point(a);
        "<->" (a: Path, b: Point) -> Real = a.distance_to_point(b);
        "<->" (a: Point, b: Polygon) -> Real = b.distance_to_point(a);
        "<->" (a: Polygon, b: Point) -> Real = a.distance_to_point(b);
        "<->" (a: Point, b: Circle) -> Real = b.distance_to_point(a);
        "<->" (a: Circle, b: Point) -> Real = a.distance_to_point(b);
        "<->" (a: Line, b: Line) -> Real = a.distance(b);
        "<->" (a: Line, b: Segment) -> Real = b.nearest_to_line(a).1;
        "<->" (a: Segment, b: Line) -> Real = a.nearest_to_line(b).1;
        "<->" (a: Segment, b: Segment) -> Real = a.nearest_to_segment(b).1;
        "<->" (a: Segment, b: Rectangle) -> Real = b.nearest_to_segment(a).1;
        "<->" (a: Rectangle, b: Segment) -> Real = a.nearest_to_segment(b).1;
        "<->" (a: Rectangle, b: Rectangle) -> Real = a.center().distance(b.center());
        "<->" (a: Path, b: Path) -> Option<Real> = a.distance(&b);
        "<->" (a: Polygon, b: Polygon) -> Real = a.distance(&b);
        "<->" (a: Polygon, b: Circle) -> Real = b.distance_to_polygon(&a);
        "<->" (a: Circle, b: Polygon) -> Real = a.distance_to_polygon(&b);
        "<->" (a: Circle, b: Circle) -> Real = a.distance(b);
    }
}

fn boxes() -> Vec<Definition> {
    definitions! {
        "~=" (a: Rectangle, b: Rectangle) -> bool = a.is_same(b);
        "=" (a: Rectangle, b: Rectangle) -> bool = a.area().is_near(b.area());
        "<" (a: Rectangle, b: Rectangle) -> bool = a.area().is_below(b.area());
        ">" (a: Rectangle, b: Rectangle) -> bool = b.area().is_below(a.area());
        "<=" (a: Rectangle, b: Rectangle) -> bool = a.area().is_at_most(b.area());
        ">=" (a: Rectangle, b: Rectangle) -> bool = b.area().is_at_most(a.area());
        "#" (a: Rectangle, b: Rectangle) -> Option<Rectangle> = a.intersection(b);
        "+" (a: Rectangle, b: Point) -> Rectangle = a.map(|corner| corner.plus(b));
        "-" (a: Rectangle, b: Point) -> Rectangle = a.map(|corner| corner.minus(b));
        "*" (a: Rectangle, b: Point) -> Rectangle =
            Rectangle::between(a.high.times(b), a.low.times(b));
        "/" (a: Rectangle, b: Point) -> Rectangle =
            Rectangle::between(a.high.over(b), a.low.over(b));
        "@@" "center" "point" (a: Rectangle) -> Point = a.center();
        "area" (a: Rectangle) -> Real = a.area();
        "height" (a: Rectangle) -> Real = a.height();
        "width" (a: Rectangle) -> Real = a.width();
        "diagonal" "lseg" (a: Rectangle) -> Segment = Segment(a.high, a.low);
        "bound_box" (a: Rectangle, b: Rectangle) -> Rectangle = a.and(b);
    }
}

fn boxes_beside() -> Vec<Definition> {
    definitions! {
        "&&" "?#" (a: Rectangle, b: Rectangle) -> bool = a.overlaps(b);
        "<<" (a: Rectangle, b: Rectangle) -> bool = a.is_left_of(b);
        ">>" (a: Rectangle, b: Rectangle) -> bool = b.is_left_of(a);
        "&<" (a: Rectangle, b: Rectangle) -> bool = a.ends_left_of(b);
        "&>" (a: Rectangle, b: Rectangle) -> bool = a.begins_right_of(b);
        "<<|" (a: Rectangle, b: Rectangle) -> bool = a.is_under(b);
        "|>>" (a: Rectangle, b: Rectangle) -> bool = b.is_under(a);
        "&<|" (a: Rectangle, b: Rectangle) -> bool = a.ends_under(b);
        "|&>" (a: Rectangle, b: Rectangle) -> bool = a.begins_above(b);
        "<^" (a: Rectangle, b: Rectangle) -> bool = a.is_under_or_at(b);
        ">^" (a: Rectangle, b: Rectangle) -> bool = b.is_under_or_at(a);
        "@>" (a: Rectangle, b: Rectangle) -> bool = a.contains_box(b);
        "<@" (a: Rectangle, b: Rectangle) -> bool = b.contains_box(a);
        "@>" (a: Rectangle, b: Point) -> bool = a.contains(b);
    }
}

fn paths() -> Vec<Definition> {
    definitions! {
        "=" (a: Path, b: Path) -> bool = a.points.len() == b.points.len();
        "<" (a: Path, b: Path) -> bool = a.points.len() < b.points.len();
        ">" (a: Path, b: Path) -> bool = a.points.len() > b.points.len();
        "<=" (a: Path, b: Path) -> bool = a.points.len() <= b.points.len();
        ">=" (a: Path, b: Path) -> bool = a.points.len() >= b.points.len();
        "#" "npoints" (a: Path) -> usize = a.points.len();
        "@-@" "length" (a: Path) -> Real = a.length();
        "area" (a: Path) -> Option<Real> = a.area();
        "isclosed" (a: Path) -> bool = a.closed;
        "isopen" (a: Path) -> bool = !a.closed;
        "pclose" (a: Path) -> Path = Path { closed: true, ..a };
        "popen" (a: Path) -> Path = Path { closed: false, ..a };
        "+" (a: Path, b: Path) -> Option<Path> = a.then(b);
        "+" (a: Path, b: Point) -> Path = a.map(|point| point.plus(b));
        "-" (a: Path, b: Point) -> Path = a.map(|point| point.minus(b));
        "*" (a: Path, b: Point) -> Path = a.map(|point| point.times(b));
        "/" (a: Path, b: Point) -> Path = a.map(|point| point.over(b));
        "?#" (a: Path, b: Path) -> bool = a.meets(&b);
        "@>" (a: Path, b: Point) -> bool = a.contains(b);
    }
}

fn polygons() -> Vec<Definition> {
    definitions! {
        "~=" (a: Polygon, b: Polygon) -> bool = a.is_same(&b);
        "&&" (a: Polygon, b: Polygon) -> bool = a.overlaps(&b);
        "<<" (a: Polygon, b: Polygon) -> bool = a.bounds().high.x.0 < b.bounds().low.x.0;
        ">>" (a: Polygon, b: Polygon) -> bool = a.bounds().low.x.0 > b.bounds().high.x.0;
        "&<" (a: Polygon, b: Polygon) -> bool = a.bounds().high.x.0 <= b.bounds().high.x.0;
        "&>" (a: Polygon, b: Polygon) -> bool = a.bounds().low.x.0 >= b.bounds().low.x.0;
        "<<|" (a: Polygon, b: Polygon) -> bool = a.bounds().high.y.0 < b.bounds().low.y.0;
        "|>>" (a: Polygon, b: Polygon) -> bool = a.bounds().low.y.0 > b.bounds().high.y.0;
        "&<|" (a: Polygon, b: Polygon) -> bool = a.bounds().high.y.0 <= b.bounds().high.y.0;
        "|&>" (a: Polygon, b: Polygon) -> bool = a.bounds().low.y.0 >= b.bounds().low.y.0;
        "@>" (a: Polygon, b: Polygon) -> bool = a.contains_polygon(&b);
        "<@" (a: Polygon, b: Polygon) -> bool = b.contains_polygon(&a);
        "@>" (a: Polygon, b: Point) -> bool = a.contains(b);
        "#" "npoints" (a: Polygon) -> usize = a.0.len();
        "@@" "point" (a: Polygon) -> Point = a.circle().center;
    }
}

fn circles() -> Vec<Definition> {
    definitions! {
        "~=" (a: Circle, b: Circle) -> bool = a.is_same(b);
        "=" (a: Circle, b: Circle) -> bool = a.area().is_near(b.area());
        "<>" (a: Circle, b: Circle) -> bool = a.area().is_apart(b.area());
        "<" (a: Circle, b: Circle) -> bool = a.area().is_below(b.area());
        ">" (a: Circle, b: Circle) -> bool = b.area().is_below(a.area());
        "<=" (a: Circle, b: Circle) -> bool = a.area().is_at_most(b.area());
        ">=" (a: Circle, b: Circle) -> bool = b.area().is_at_most(a.area());
        "+" (a: Circle, b: Point) -> Circle = Circle { center: a.center.plus(b), ..a };
        "-" (a: Circle, b: Point) -> Circle = Circle { center: a.center.minus(b), ..a };
        "*" (a: Circle, b: Point) -> Circle = a.times(b);
        "/" (a: Circle, b: Point) -> Circle = a.over(b);
        "@@" "center" "point" (a: Circle) -> Point = a.center;
        "area" (a: Circle) -> Real = a.area();
        "diameter" (a: Circle) -> Real = a.diameter();
        "radius" (a: Circle) -> Real = a.radius;
    }
}

fn circles_beside() -> Vec<Definition> {
    definitions! {
        "&&" (a: Circle, b: Circle) -> bool = a.overlaps(b);
        "<<" (a: Circle, b: Circle) -> bool = a.is_left_of(b);
        ">>" (a: Circle, b: Circle) -> bool = b.is_left_of(a);
        "&<" (a: Circle, b: Circle) -> bool = a.ends_left_of(b);
        "&>" (a: Circle, b: Circle) -> bool = a.begins_right_of(b);
        "<<|" (a: Circle, b: Circle) -> bool = a.is_under(b);
        "|>>" (a: Circle, b: Circle) -> bool = b.is_under(a);
        "&<|" (a: Circle, b: Circle) -> bool = a.ends_under(b);
        "|&>" (a: Circle, b: Circle) -> bool = a.begins_above(b);
        "@>" (a: Circle, b: Circle) -> bool = a.contains_circle(b);
        "<@" (a: Circle, b: Circle) -> bool = b.contains_circle(a);
        "@>" (a: Circle, b: Point) -> bool = a.contains(b);
    }
}

/// Figures that are made of others.
fn made() -> Vec<Definition> {
    definitions! {
        "point" (a: Real, b: Real) -> Point = Point { x: a, y: b };
        "lseg" (a: Point, b: Point) -> Segment = Segment(a, b);
        "box" (a: Point) -> Rectangle = Rectangle { high: a, low: a };
        "box" (a: Point, b: Point) -> Rectangle = Rectangle::between(a, b);
        "box" (a: Circle) -> Rectangle = a.square();
        "box" (a: Polygon) -> Rectangle = a.bounds();
        "path" (a: Polygon) -> Path = Path { closed: true, points: a.0 };
        "polygon" (a: Rectangle) -> Polygon = a.polygon();
        "circle" (a: Point, b: Real) -> Circle = Circle { center: a, radius: b };
        "circle" (a: Rectangle) -> Circle = a.circle();
        "circle" (a: Polygon) -> Circle = a.circle();
    }
}

/// How many corners the polygon of a circle has if nobody says it.
const CORNERS: i32 = 12;

/// Those that may refuse.
fn conversions() -> Vec<Definition> {
    vec![
        row("polygon(circle) polygon", |a| {
            // PostgreSQL has written it in SQL.
            let context = || "SQL function \"polygon\" statement 1".to_owned();
            let within = |error| ValueError::Within { error: Box::new(error), context: context() };
            polygon_of_circle(Circle::read(a, 0)?, CORNERS).map_err(within)
        }),
        row("polygon(int4,circle) polygon", |a| polygon_of_circle(Circle::read(a, 1)?, a.int4(0)?)),
        row("polygon(path) polygon", |a| polygon_of_path(Path::read(a, 0)?)),
        row("line(point,point) line", |a| {
            let (from, to) = (Point::read(a, 0)?, Point::read(a, 1)?);
            if from.is_at(to) {
                return fail(
                    SqlState::INVALID_PARAMETER_VALUE,
                    "invalid line specification: must be two distinct points",
                );
            }
            checked(|| Line::through(from, from.slope(to))).map(Answer::datum)
        }),
    ]
}

/// A figure as one of another type.
pub(crate) fn cast(bytes: &[u8], from: Shape, to: Shape) -> Result<Datum, ValueError> {
    let undefined =
        || ValueError::new(SqlState::CANNOT_COERCE, "there is no such cast of geometry");
    let answer = checked(|| {
        Some(match (from, to) {
            (Shape::Point, Shape::Box) => {
                Point::from_bytes(bytes).map(|point| Rectangle { high: point, low: point })?.datum()
            }
            (Shape::Lseg, Shape::Point) => Segment::from_bytes(bytes)?.center().datum(),
            (Shape::Box, Shape::Point) => Rectangle::from_bytes(bytes)?.center().datum(),
            (Shape::Box, Shape::Lseg) => {
                Rectangle::from_bytes(bytes).map(|all| Segment(all.high, all.low))?.datum()
            }
            (Shape::Box, Shape::Circle) => Rectangle::from_bytes(bytes)?.circle().datum(),
            (Shape::Box, Shape::Polygon) => Rectangle::from_bytes(bytes)?.polygon().datum(),
            (Shape::Polygon, Shape::Point) => Polygon::from_bytes(bytes)?.circle().center.datum(),
            (Shape::Polygon, Shape::Path) => {
                Polygon::from_bytes(bytes).map(|all| Path { closed: true, points: all.0 })?.datum()
            }
            (Shape::Polygon, Shape::Box) => Polygon::from_bytes(bytes)?.bounds().datum(),
            (Shape::Polygon, Shape::Circle) => Polygon::from_bytes(bytes)?.circle().datum(),
            (Shape::Circle, Shape::Point) => Circle::from_bytes(bytes)?.center.datum(),
            (Shape::Circle, Shape::Box) => Circle::from_bytes(bytes)?.square().datum(),
            _ => return None,
        })
    })?;
    match (from, to) {
        (Shape::Path, Shape::Polygon) => {
            polygon_of_path(Path::from_bytes(bytes).ok_or_else(undefined)?)
        }
        (Shape::Circle, Shape::Polygon) => {
            polygon_of_circle(Circle::from_bytes(bytes).ok_or_else(undefined)?, CORNERS)
        }
        _ => answer.ok_or_else(undefined),
    }
}

fn polygon_of_path(path: Path) -> Result<Datum, ValueError> {
    if path.closed {
        return Ok(Polygon(path.points).datum());
    }
    fail(SqlState::INVALID_PARAMETER_VALUE, "open path cannot be converted to polygon")
}

fn polygon_of_circle(circle: Circle, corners: i32) -> Result<Datum, ValueError> {
    checked(|| circle.polygon(corners))?.map(Answer::datum)
}
