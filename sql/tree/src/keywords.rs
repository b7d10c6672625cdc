//! The choices that SQL spells with keywords. Syntax trees have them too.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Deserializer, Serialize, de};

/// What IS tests for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Test {
    Null,
    True,
    False,
    Unknown,
}

impl Test {
    /// `IS NOT TRUE` and its like.
    pub fn words(self, negated: bool) -> String {
        format!("IS {}{}", if negated { "NOT " } else { "" }, self.keyword())
    }

    /// As SQL writes it.
    pub const fn keyword(self) -> &'static str {
        match self {
            Self::Null => "NULL",
            Self::True => "TRUE",
            Self::False => "FALSE",
            Self::Unknown => "UNKNOWN",
        }
    }
}

/// The built-in functions that SQL has a syntax for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Special {
    /// The field as a string, and the value.
    Extract,
    /// The string, and what is searched in it.
    Position,
    /// The string, its start or a pattern, and the length or an escape.
    Substring,
    Overlay,
    TrimBoth,
    TrimLeading,
    TrimTrailing,
    /// The string, and the form if one is named.
    Normalize,
    IsNormalized,
    /// The zone, and the value.
    AtTimeZone,
    AtLocal,
    Overlaps,
    CollationFor,
    /// The value, its kind as a string, and whether keys must be unique.
    IsJson,
    /// `value FORMAT JSON`, an argument of a function of SQL/JSON.
    FormatJson,
    /// A function of SQL/XML.
    Xml(XmlFunction),
}

impl Special {
    /// The function in `pg_catalog`.
    pub const fn function(self) -> &'static str {
        match self {
            Self::Extract => "extract",
            Self::Position => "position",
            Self::Substring => "substring",
            Self::Overlay => "overlay",
            Self::TrimBoth => "btrim",
            Self::TrimLeading => "ltrim",
            Self::TrimTrailing => "rtrim",
            Self::Normalize => "normalize",
            Self::IsNormalized => "is_normalized",
            Self::AtTimeZone | Self::AtLocal => "timezone",
            Self::IsJson => "is json",
            Self::FormatJson => "json",

            Self::Xml(function) => function.names().1,
            Self::Overlaps => "overlaps",
            Self::CollationFor => "pg_collation_for",
        }
    }
}

/// The functions of SQL/XML. Names and keywords are among their arguments, as strings.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum XmlFunction {
    Concat,
    /// The name, the number of attributes, each one's name and value, and the content.
    Element,
    /// The path and the document.
    Exists,
    /// Each element's name and content.
    Forest,
    IsDocument,
    /// `document` or `content`, and the text.
    Parse,
    /// The target, and the data if there are any.
    Pi,
    /// The value, its version, and what follows STANDALONE or nothing.
    Root,
    /// `document` or `content`, and the value. The result is a text.
    Serialize,
}

impl XmlFunction {
    /// The keyword that begins it, and the function that computes it.
    pub const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Concat => ("xmlconcat", "xml concat"),
            Self::Element => ("xmlelement", "xml element"),
            Self::Exists => ("xmlexists", "xmlexists"),
            Self::Forest => ("xmlforest", "xml forest"),
            Self::IsDocument => ("?column?", "xml is document"),
            Self::Parse => ("xmlparse", "xml parse"),
            Self::Pi => ("xmlpi", "xml pi"),
            Self::Root => ("xmlroot", "xml root"),
            Self::Serialize => ("xmlserialize", "xml serialize"),
        }
    }
}

/// What a frame's offsets count.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum FrameUnits {
    Rows,
    Range,
    Groups,
}

/// EXCLUDE.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum FrameExclusion {
    CurrentRow,
    Group,
    Ties,
}

/// UNION, INTERSECT or EXCEPT.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SetOperator {
    Union,
    Intersect,
    Except,
}

impl SetOperator {
    /// As SQL writes it.
    pub const fn keyword(self) -> &'static str {
        match self {
            Self::Union => "UNION",
            Self::Intersect => "INTERSECT",
            Self::Except => "EXCEPT",
        }
    }
}

/// Which rows without a match a join keeps.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
}

impl JoinKind {
    /// As SQL writes it.
    pub const fn keyword(self) -> &'static str {
        match self {
            Self::Inner => "JOIN",
            Self::Left => "LEFT JOIN",
            Self::Right => "RIGHT JOIN",
            Self::Full => "FULL JOIN",
        }
    }

    /// Whether the join may lack a row of its left side.
    pub fn may_miss_left(self) -> bool {
        matches!(self, Self::Right | Self::Full)
    }

    /// Whether it may lack one of its right side.
    pub fn may_miss_right(self) -> bool {
        matches!(self, Self::Left | Self::Full)
    }
}

/// How strongly rows are locked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum RowLockStrength {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

impl RowLockStrength {
    /// All, the weakest first.
    pub const ALL: [Self; 4] = [Self::KeyShare, Self::Share, Self::NoKeyUpdate, Self::Update];

    /// As the clause words it, after FOR.
    pub const fn clause(self) -> &'static str {
        match self {
            Self::KeyShare => "KEY SHARE",
            Self::Share => "SHARE",
            Self::NoKeyUpdate => "NO KEY UPDATE",
            Self::Update => "UPDATE",
        }
    }
}

/// What happens to a row that another transaction has locked. Where a table has several clauses,
/// the last of these counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum LockPolicy {
    Wait,
    SkipLocked,
    NoWait,
}

/// `OVERRIDING … VALUE`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Overriding {
    System,
    User,
}

/// The rows that a WHEN clause is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MergeMatch {
    Matched,
    /// A row of the source without one of the target.
    NotMatched,
    /// A row of the target without one of the source.
    NotMatchedBySource,
}

/// A function of SQL/JSON.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum JsonFunction {
    Object,
    Array,
    ObjectAggregate,
    ArrayAggregate,
    /// `JSON(text)`.
    Parse,
    Scalar,
    Serialize,
    Exists,
    Value,
    Query,
    Table,
}

impl JsonFunction {
    const NAMES: [(Self, &str); 11] = [
        (Self::Parse, "json"),
        (Self::Object, "json_object"),
        (Self::Array, "json_array"),
        (Self::ObjectAggregate, "json_objectagg"),
        (Self::ArrayAggregate, "json_arrayagg"),
        (Self::Scalar, "json_scalar"),
        (Self::Serialize, "json_serialize"),
        (Self::Exists, "json_exists"),
        (Self::Value, "json_value"),
        (Self::Query, "json_query"),
        (Self::Table, "json_table"),
    ];

    /// The function of a name.
    pub fn named(name: &str) -> Option<Self> {
        Self::NAMES.iter().find(|it| it.1 == name).map(|it| it.0)
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        Self::NAMES.iter().find(|it| it.0 == self).map_or("", |it| it.1)
    }

    /// Whether its arguments are keys and values.
    pub fn has_pairs(self) -> bool {
        matches!(self, Self::Object | Self::ObjectAggregate)
    }

    /// Whether its arguments are a document and a path.
    pub fn has_path(self) -> bool {
        matches!(self, Self::Exists | Self::Value | Self::Query | Self::Table)
    }
}

/// When the items of a path are put into an array.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum JsonWrapper {
    Never,
    Conditional,
    Always,
}

impl Display for FrameUnits {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rows => "ROWS",
            Self::Range => "RANGE",
            Self::Groups => "GROUPS",
        })
    }
}

impl Display for FrameExclusion {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CurrentRow => "CURRENT ROW",
            Self::Group => "GROUP",
            Self::Ties => "TIES",
        })
    }
}

impl Display for Overriding {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "OVERRIDING {} VALUE", if *self == Self::System { "SYSTEM" } else { "USER" })
    }
}

impl JsonWrapper {
    /// As SQL writes it, after a space.
    pub const fn clause(self) -> &'static str {
        match self {
            Self::Never => " WITHOUT WRAPPER",
            Self::Conditional => " WITH CONDITIONAL WRAPPER",
            Self::Always => " WITH UNCONDITIONAL WRAPPER",
        }
    }
}

/// The functions that SQL writes without parentheses, and whether each takes a precision.
pub const SESSION_VALUES: [(&str, bool); 11] = [
    ("current_date", false),
    ("current_time", true),
    ("current_timestamp", true),
    ("localtime", true),
    ("localtimestamp", true),
    ("current_user", false),
    ("session_user", false),
    ("current_role", false),
    ("current_catalog", false),
    ("current_schema", false),
    ("user", false),
];

/// What may stand before ON EMPTY and ON ERROR, beside a default.
pub const JSON_BEHAVIORS: [&str; 7] =
    ["error", "null", "true", "false", "unknown", "empty array", "empty object"];

/// One of those, or `system_user`.
pub type Words = &'static str;

pub(crate) fn known_words<'de, D: Deserializer<'de>>(reader: D) -> Result<Words, D::Error> {
    let read = String::deserialize(reader)?;
    let mut known =
        SESSION_VALUES.iter().map(|it| it.0).chain(JSON_BEHAVIORS).chain(["system_user"]);
    known.find(|words| *words == read).ok_or_else(|| de::Error::unknown_variant(&read, &[]))
}
