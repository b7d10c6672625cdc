//! The rows of `pg_type`: the oids, names, width and category of each scalar type.

use super::{Scalar, Shape};
use crate::ids::Oid;
use crate::ranges::RangeKind;

/// (scalar, oid, array oid, name in pg_type, name in SQL, fixed width or -1, category, preferred in
/// its category)
type ScalarRow = (Scalar, u32, u32, &'static str, &'static str, i16, char, bool);

/// PostgreSQL's pg_type, as far as it is here.
pub const SCALARS: &[ScalarRow] = &[
    (Scalar::Bool, 16, 1000, "bool", "boolean", 1, 'B', true),
    (Scalar::Bytea, 17, 1001, "bytea", "bytea", -1, 'U', false),
    (Scalar::Char, 18, 1002, "char", "\"char\"", 1, 'Z', false),
    (Scalar::Name, 19, 1003, "name", "name", 64, 'S', false),
    (Scalar::Int8, 20, 1016, "int8", "bigint", 8, 'N', false),
    (Scalar::Int2, 21, 1005, "int2", "smallint", 2, 'N', false),
    (Scalar::Int4, 23, 1007, "int4", "integer", 4, 'N', false),
    (Scalar::Regproc, 24, 1008, "regproc", "regproc", 4, 'N', false),
    (Scalar::Text, 25, 1009, "text", "text", -1, 'S', true),
    (Scalar::Oid, 26, 1028, "oid", "oid", 4, 'N', true),
    (Scalar::Json, 114, 199, "json", "json", -1, 'U', false),
    (Scalar::Float4, 700, 1021, "float4", "real", 4, 'N', false),
    (Scalar::Float8, 701, 1022, "float8", "double precision", 8, 'N', true),
    (Scalar::Unknown, 705, 0, "unknown", "unknown", -2, 'X', false),
    (Scalar::Bpchar, 1042, 1014, "bpchar", "character", -1, 'S', false),
    (Scalar::Varchar, 1043, 1015, "varchar", "character varying", -1, 'S', false),
    (Scalar::Date, 1082, 1182, "date", "date", 4, 'D', false),
    (Scalar::Time, 1083, 1183, "time", "time without time zone", 8, 'D', false),
    (Scalar::Timestamp, 1114, 1115, "timestamp", "timestamp without time zone", 8, 'D', false),
    (Scalar::Timestamptz, 1184, 1185, "timestamptz", "timestamp with time zone", 8, 'D', true),
    (Scalar::Interval, 1186, 1187, "interval", "interval", 16, 'T', true),
    (Scalar::Numeric, 1700, 1231, "numeric", "numeric", -1, 'N', false),
    (Scalar::Regclass, 2205, 2210, "regclass", "regclass", 4, 'N', false),
    (Scalar::Regtype, 2206, 2211, "regtype", "regtype", 4, 'N', false),
    (Scalar::Record, 2249, 2287, "record", "record", -1, 'P', false),
    (Scalar::Void, 2278, 0, "void", "void", 4, 'P', false),
    (Scalar::Uuid, 2950, 2951, "uuid", "uuid", 16, 'U', false),
    (Scalar::Jsonb, 3802, 3807, "jsonb", "jsonb", -1, 'U', false),
    (Scalar::Jsonpath, 4072, 4073, "jsonpath", "jsonpath", -1, 'U', false),
    (Scalar::Cidr, 650, 651, "cidr", "cidr", -1, 'I', false),
    (Scalar::Macaddr, 829, 1040, "macaddr", "macaddr", 6, 'U', false),
    (Scalar::Inet, 869, 1041, "inet", "inet", -1, 'I', true),
    (Scalar::Timetz, 1266, 1270, "timetz", "time with time zone", 12, 'D', false),
    (Scalar::Bit, 1560, 1561, "bit", "bit", -1, 'V', false),
    (Scalar::Varbit, 1562, 1563, "varbit", "bit varying", -1, 'V', true),
    (Scalar::Range(RangeKind::Int4), 3904, 3905, "int4range", "int4range", -1, 'R', false),
    (Scalar::Range(RangeKind::Num), 3906, 3907, "numrange", "numrange", -1, 'R', false),
    (Scalar::Range(RangeKind::Ts), 3908, 3909, "tsrange", "tsrange", -1, 'R', false),
    (Scalar::Range(RangeKind::Tstz), 3910, 3911, "tstzrange", "tstzrange", -1, 'R', false),
    (Scalar::Range(RangeKind::Date), 3912, 3913, "daterange", "daterange", -1, 'R', false),
    (Scalar::Range(RangeKind::Int8), 3926, 3927, "int8range", "int8range", -1, 'R', false),
    (
        Scalar::Multirange(RangeKind::Int4),
        4451,
        6150,
        "int4multirange",
        "int4multirange",
        -1,
        'R',
        false,
    ),
    (
        Scalar::Multirange(RangeKind::Num),
        4532,
        6151,
        "nummultirange",
        "nummultirange",
        -1,
        'R',
        false,
    ),
    (Scalar::Multirange(RangeKind::Ts), 4533, 6152, "tsmultirange", "tsmultirange", -1, 'R', false),
    (
        Scalar::Multirange(RangeKind::Tstz),
        4534,
        6153,
        "tstzmultirange",
        "tstzmultirange",
        -1,
        'R',
        false,
    ),
    (
        Scalar::Multirange(RangeKind::Date),
        4535,
        6155,
        "datemultirange",
        "datemultirange",
        -1,
        'R',
        false,
    ),
    (
        Scalar::Multirange(RangeKind::Int8),
        4536,
        6157,
        "int8multirange",
        "int8multirange",
        -1,
        'R',
        false,
    ),
    (Scalar::Macaddr8, 774, 775, "macaddr8", "macaddr8", 8, 'U', false),
    (Scalar::PgLsn, 3220, 3221, "pg_lsn", "pg_lsn", 8, 'U', false),
    (Scalar::Regnamespace, 4089, 4090, "regnamespace", "regnamespace", 4, 'N', false),
    (Scalar::Regprocedure, 2202, 2207, "regprocedure", "regprocedure", 4, 'N', false),
    (Scalar::Regoper, 2203, 2208, "regoper", "regoper", 4, 'N', false),
    (Scalar::Regoperator, 2204, 2209, "regoperator", "regoperator", 4, 'N', false),
    (Scalar::Regrole, 4096, 4097, "regrole", "regrole", 4, 'N', false),
    (Scalar::Regcollation, 4191, 4192, "regcollation", "regcollation", 4, 'N', false),
    (Scalar::Geometry(Shape::Point), 600, 1017, "point", "point", 16, 'G', false),
    (Scalar::Geometry(Shape::Lseg), 601, 1018, "lseg", "lseg", 32, 'G', false),
    (Scalar::Geometry(Shape::Path), 602, 1019, "path", "path", -1, 'G', false),
    (Scalar::Geometry(Shape::Box), 603, 1020, "box", "box", 32, 'G', false),
    (Scalar::Geometry(Shape::Polygon), 604, 1027, "polygon", "polygon", -1, 'G', false),
    (Scalar::Geometry(Shape::Line), 628, 629, "line", "line", 24, 'G', false),
    (Scalar::Geometry(Shape::Circle), 718, 719, "circle", "circle", 24, 'G', false),
    (Scalar::Tid, 27, 1010, "tid", "tid", 6, 'U', false),
    (Scalar::Xid, 28, 1011, "xid", "xid", 4, 'U', false),
    (Scalar::Cid, 29, 1012, "cid", "cid", 4, 'U', false),
    (Scalar::Xid8, 5069, 271, "xid8", "xid8", 8, 'U', false),
    (Scalar::Snapshot, 5038, 5039, "pg_snapshot", "pg_snapshot", -1, 'U', false),
    (Scalar::TxidSnapshot, 2970, 2949, "txid_snapshot", "txid_snapshot", -1, 'U', false),
    (Scalar::Money, 790, 791, "money", "money", 8, 'N', false),
    (Scalar::Tsvector, 3614, 3643, "tsvector", "tsvector", -1, 'U', false),
    (Scalar::Tsquery, 3615, 3645, "tsquery", "tsquery", -1, 'U', false),
    (Scalar::Regconfig, 3734, 3735, "regconfig", "regconfig", 4, 'N', false),
    (Scalar::Regdictionary, 3769, 3770, "regdictionary", "regdictionary", 4, 'N', false),
    (Scalar::Citext, 15001, 15002, "citext", "citext", -1, 'S', false),
    (Scalar::Hstore, 15003, 15004, "hstore", "hstore", -1, 'U', false),
    (Scalar::Ltree, 15005, 15006, "ltree", "ltree", -1, 'U', false),
    (Scalar::Lquery, 15007, 15008, "lquery", "lquery", -1, 'U', false),
    (Scalar::Ltxtquery, 15009, 15010, "ltxtquery", "ltxtquery", -1, 'U', false),
];

impl Scalar {
    /// Its row in pg_type.
    fn row(self) -> ScalarRow {
        macro_rules! made {
            ($of:expr, $width:expr, $category:expr) => {
                (
                    self,
                    $of.oid.0,
                    $of.array_oid.0,
                    &$of.name,
                    &$of.display_name,
                    $width,
                    $category,
                    false,
                )
            };
        }
        match self {
            Self::Enum(ty) => made!(ty.definition(), 4, 'E'),
            Self::Row(ty) => {
                made!(ty.definition(), -1, if ty.definition().is_anonymous() { 'P' } else { 'C' })
            }
            Self::Range(RangeKind::Made(ty)) => made!(ty.definition().range, -1, 'R'),
            Self::Multirange(RangeKind::Made(ty)) => made!(ty.definition().multirange, -1, 'R'),
            Self::Array(ty) => made!(ty.definition().domain.definition(), -1, 'A'),
            _ => *SCALARS
                .iter()
                .find(|row| row.0 == self)
                .expect("every other scalar has a row in SCALARS; a test checks it"),
        }
    }

    /// The type's identifier in pg_type.
    pub fn oid(self) -> Oid {
        Oid(self.row().1)
    }

    /// The identifier of the array type over this type; 0 where there is none.
    pub fn array_oid(self) -> Oid {
        Oid(self.row().2)
    }

    /// pg_type.typname.
    pub fn internal_name(self) -> &'static str {
        self.row().3
    }

    /// The name in SQL, without a modifier.
    pub(super) fn sql_name(self) -> &'static str {
        self.row().4
    }

    /// pg_type.typlen.
    pub fn width(self) -> i16 {
        self.row().5
    }

    /// pg_type.typcategory.
    pub fn category(self) -> char {
        self.row().6
    }

    /// pg_type.typispreferred.
    pub fn is_preferred(self) -> bool {
        self.row().7
    }

    /// Whether it carries a definition, and is none of [`SCALARS`].
    pub fn is_made(self) -> bool {
        matches!(self, Self::Enum(_) | Self::Row(_) | Self::Array(_))
            || matches!(self.range_kind(), Some(RangeKind::Made(_)))
    }

    /// Which ranges its values are, or are made of.
    pub fn range_kind(self) -> Option<RangeKind> {
        if let Self::Range(kind) | Self::Multirange(kind) = self { Some(kind) } else { None }
    }

    /// Whether values are rows.
    pub fn is_row(self) -> bool {
        matches!(self, Self::Record | Self::Row(_))
    }
}
