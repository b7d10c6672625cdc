//! Which type casts into which, where that may happen unwritten, and how: PostgreSQL's pg_cast.

use common::types::{Scalar, Shape, SqlType};
use common::vectors::VectorKind;

use crate::context::CastContext;

/// How a cast is computed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Path {
    /// Nothing happens: the representations are the same.
    Relabel,
    /// Arrow's own cast, which neither loses nor fails.
    Widen,
    /// `values::cast_value`.
    Value,
    /// As `Value`, and the result depends on settings.
    Settings,
    /// By the catalog: names of objects.
    Catalog,
}

use CastContext::{Assignment, Explicit, Implicit};
use Path::{Catalog, Relabel, Settings, Value, Widen};

/// The weakest context in which the cast is allowed, and its path; `None` where there is no such
/// cast.
pub(crate) fn find(from: SqlType, to: SqlType) -> Option<(CastContext, Path)> {
    if from.is_array && to.is_vector() && from != to {
        return (from.scalar == to.scalar).then_some((Explicit, Value));
    }
    if from.is_array && to.is_array {
        return match find(from.element(), to.element())? {
            (context, Relabel) => Some((context, Relabel)),
            (context, path @ (Settings | Catalog)) => Some((context, path)),
            (context, Widen | Value) => Some((context, Value)),
        };
    }
    if (from, to) == (SqlType::array_of(Scalar::Text.into()), Scalar::Hstore.into()) {
        return Some((Explicit, Value));
    }
    if let Some(context) = vectors(from, to) {
        return Some((context, Value));
    }
    if from.is_array || to.is_array {
        return match (is_text(from), is_text(to)) {
            (_, true) => Some((Assignment, Settings)),
            (true, _) => Some((Explicit, Settings)),
            (false, false) => None,
        };
    }
    if from.scalar == to.scalar {
        return Some((Implicit, Relabel));
    }
    rows(from.scalar, to.scalar)
        .or_else(|| numbers(from.scalar, to.scalar))
        .or_else(|| objects(from.scalar, to.scalar))
        .or_else(|| texts(from.scalar, to.scalar))
        .or_else(|| times(from.scalar, to.scalar))
        .or_else(|| documents(from.scalar, to.scalar))
        .or_else(|| bits_and_networks(from.scalar, to.scalar))
        .or_else(|| geometry(from.scalar, to.scalar))
        .or_else(|| through_text(from.scalar, to.scalar))
}

/// Between two kinds of vector, and between one and an array of numbers.
fn vectors(from: SqlType, to: SqlType) -> Option<CastContext> {
    use Scalar::{Float4, Float8, Int4, Numeric, Vector};
    match ((from.scalar, from.is_array), (to.scalar, to.is_array)) {
        ((Vector(from), false), (Vector(to), false)) if from != to => {
            Some(if from < to { Implicit } else { Assignment })
        }
        ((Vector(VectorKind::Single), false), (Float4, true)) => Some(Implicit),
        ((Vector(VectorKind::Half), false), (Float4, true))
        | ((Int4 | Float4 | Float8 | Numeric, true), (Vector(_), false)) => Some(Assignment),
        _ => None,
    }
}

/// Any row is a record, and a record becomes a row of a type column by column. A record has no
/// dropped columns and lacks none, so a row of a named type is rewritten to become one.
fn rows(from: Scalar, to: Scalar) -> Option<(CastContext, Path)> {
    let is_named = |scalar| matches!(scalar, Scalar::Row(of) if !of.definition().is_anonymous());
    match (from.is_row() && to.is_row(), is_named(from), is_named(to)) {
        (false, ..) | (true, true, true) => None,
        (true, false, true) => Some((Implicit, Settings)),
        (true, true, false) => Some((Implicit, Value)),
        (true, false, false) => Some((Implicit, Relabel)),
    }
}

fn numbers(from: Scalar, to: Scalar) -> Option<(CastContext, Path)> {
    use Scalar::{Bool, Float4, Float8, Int2, Int4, Int8, Money, Numeric};
    Some(match (from, to) {
        (Int4 | Int8 | Numeric, Money) | (Money, Numeric) => (Assignment, Value),
        (Int2, Int4 | Int8 | Float4 | Float8)
        | (Int4, Int8 | Float4 | Float8)
        | (Int8, Float4 | Float8)
        | (Float4, Float8) => (Implicit, Widen),
        (Int2 | Int4 | Int8, Numeric) | (Numeric, Float4 | Float8) => (Implicit, Value),
        (Int4, Int2) | (Int8, Int2 | Int4) | (Float8, Float4 | Int2 | Int4 | Int8 | Numeric) => {
            (Assignment, Value)
        }
        (Float4 | Numeric, Int2 | Int4 | Int8) | (Float4, Numeric) => (Assignment, Value),
        (Int4, Bool) | (Bool, Int4) => (Explicit, Value),
        _ => return None,
    })
}

/// Whether a cast needs no function of pg_cast: the representations are the same, or it goes
/// through text.
pub(crate) fn is_by_name(from: SqlType, to: SqlType) -> bool {
    let Some((_, path)) = find(from, to) else { return false };
    if from.is_array || to.is_array {
        return true;
    }
    if matches!(
        (from.scalar, to.scalar),
        (Scalar::Inet | Scalar::Cidr | Scalar::Bool, Scalar::Bpchar | Scalar::Varchar)
    ) {
        return false;
    }
    let own = numbers(from.scalar, to.scalar)
        .or_else(|| objects(from.scalar, to.scalar))
        .or_else(|| texts(from.scalar, to.scalar))
        .or_else(|| times(from.scalar, to.scalar))
        .or_else(|| documents(from.scalar, to.scalar))
        .or_else(|| bits_and_networks(from.scalar, to.scalar))
        .or_else(|| geometry(from.scalar, to.scalar));
    path == Relabel || own.is_none()
}

pub(crate) fn is_object(scalar: Scalar) -> bool {
    matches!(scalar, Scalar::Oid) || is_registered(scalar)
}

pub(crate) fn is_registered(scalar: Scalar) -> bool {
    matches!(scalar, common::object_name!())
}

fn objects(from: Scalar, to: Scalar) -> Option<(CastContext, Path)> {
    use Scalar::{
        Bpchar, Int2, Int4, Int8, Name, Oid, Regclass, Regoper, Regoperator, Regproc, Regprocedure,
        Text, Unknown, Varchar,
    };
    Some(match (from, to) {
        (Int2 | Int4 | Int8, to) if is_object(to) => (Implicit, Value),
        (from, Int4 | Int8) if is_object(from) => (Assignment, Value),
        (Oid, to) if is_registered(to) => (Implicit, Relabel),
        (from, Oid) if is_registered(from) => (Implicit, Relabel),
        (Regproc, Regprocedure)
        | (Regprocedure, Regproc)
        | (Regoper, Regoperator)
        | (Regoperator, Regoper) => (Implicit, Relabel),
        (Text | Varchar, Regclass) => (Implicit, Catalog),
        (Text | Varchar | Bpchar | Name | Unknown, to) if is_registered(to) => (Explicit, Catalog),
        (from, Text | Varchar | Bpchar | Name) if is_registered(from) => (Assignment, Catalog),
        _ => return None,
    })
}

/// Whether a type is one of the character types.
pub(crate) fn is_text(ty: SqlType) -> bool {
    !ty.is_array
        && matches!(
            ty.scalar,
            Scalar::Text
                | Scalar::Varchar
                | Scalar::Bpchar
                | Scalar::Citext
                | Scalar::Name
                | Scalar::Unknown
        )
}

fn texts(from: Scalar, to: Scalar) -> Option<(CastContext, Path)> {
    use Scalar::{Bpchar, Char, Citext, Cstring, Int4, Name, Text, Varchar};
    Some(match (from, to) {
        // Not a relabelling: a bare column in a comparison is taken to compare as its keys do.
        (Citext, Text | Varchar) => (Implicit, Value),
        (Text | Varchar, Citext) => (Assignment, Relabel),
        (Text, Varchar | Bpchar) | (Varchar, Text | Bpchar) | (Name, Text) => (Implicit, Relabel),
        (Bpchar, Text | Varchar | Name) | (Text | Varchar, Name) => (Implicit, Value),
        (Name, Varchar | Bpchar) => (Assignment, Relabel),
        (Text | Varchar | Name, Cstring) => (Explicit, Relabel),
        (Cstring, Text | Varchar) => (Assignment, Relabel),
        (Char, Text) => (Implicit, Relabel),
        (Char, Varchar | Bpchar) => (Assignment, Relabel),
        (Text, Char) => (Assignment, Value),
        (Varchar | Bpchar, Char) => (Assignment, Value),
        (Char, Int4) | (Int4, Char) => (Explicit, Value),
        _ => return None,
    })
}

fn times(from: Scalar, to: Scalar) -> Option<(CastContext, Path)> {
    use Scalar::{Date, Interval, Time, Timestamp, Timestamptz, Timetz};
    Some(match (from, to) {
        (Date, Timestamp) | (Time, Interval) => (Implicit, Value),
        (Date, Timestamptz) | (Timestamp, Timestamptz) | (Time, Timetz) => (Implicit, Settings),
        (Timestamptz, Timetz) => (Assignment, Settings),
        (Timetz, Time) => (Assignment, Value),
        (Timestamp, Date | Time) | (Interval, Time) => (Assignment, Value),
        (Timestamptz, Date | Time | Timestamp) => (Assignment, Settings),
        _ => return None,
    })
}

fn documents(from: Scalar, to: Scalar) -> Option<(CastContext, Path)> {
    use Scalar::{Bool, Float4, Float8, Int2, Int4, Int8, Json, Jsonb, Numeric};
    Some(match (from, to) {
        (Json, Jsonb) | (Jsonb, Json) => (Assignment, Value),
        (Scalar::Hstore, Json | Jsonb) => (Explicit, Value),
        (Jsonb, Bool | Numeric | Int2 | Int4 | Int8 | Float4 | Float8) => (Explicit, Value),
        _ => return None,
    })
}

fn bits_and_networks(from: Scalar, to: Scalar) -> Option<(CastContext, Path)> {
    use Scalar::{Bit, Cidr, Inet, Int4, Int8, Macaddr, Macaddr8, Multirange, Range, Varbit};
    Some(match (from, to) {
        (Range(from), Multirange(to)) if from == to => (Explicit, Value),
        (Macaddr, Macaddr8) => (Implicit, Value),
        (Macaddr8, Macaddr) => (Implicit, Value),
        (Cidr, Inet) | (Bit, Varbit) | (Varbit, Bit) => (Implicit, Relabel),
        (Inet, Cidr) => (Assignment, Value),
        (Int4 | Int8, Bit) | (Bit, Int4 | Int8) => (Explicit, Value),
        _ => return None,
    })
}

/// Figures that are made of others, and a transaction's short number out of the long one.
fn geometry(from: Scalar, to: Scalar) -> Option<(CastContext, Path)> {
    use Shape::{Box, Circle, Lseg, Point, Polygon};
    if (from, to) == (Scalar::Xid8, Scalar::Xid) {
        return Some((Explicit, Value));
    }
    let (Scalar::Geometry(from), Scalar::Geometry(to)) = (from, to) else { return None };
    match (from, to) {
        (Point, Box) | (Shape::Path, Polygon) | (Box, Polygon) | (Polygon, Shape::Path) => {
            Some((Assignment, Value))
        }
        (Lseg | Box | Polygon | Circle, Point)
        | (Box, Lseg | Circle)
        | (Polygon, Box | Circle)
        | (Circle, Box | Polygon) => Some((Explicit, Value)),
        _ => None,
    }
}

/// Every type casts to text as its output does, and from text as its input does.
fn through_text(from: Scalar, to: Scalar) -> Option<(CastContext, Path)> {
    let (from_text, to_text) = (is_text(from.into()), is_text(to.into()));

    let path = |scalar| match scalar {
        Scalar::Date
        | Scalar::Time
        | Scalar::Timestamp
        | Scalar::Timestamptz
        | Scalar::Interval => Settings,
        Scalar::Float4
        | Scalar::Float8
        | Scalar::Bytea
        | Scalar::Timetz
        | Scalar::Range(_)
        | Scalar::Multirange(_)
        | Scalar::Geometry(_)
        | Scalar::Record
        | Scalar::Row(_) => Settings,
        _ => Value,
    };
    if to_text { Some((Assignment, path(from))) } else { from_text.then(|| (Explicit, path(to))) }
}
