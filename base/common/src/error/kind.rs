//! The kinds of errors that code treats specially, with the fields that it needs.
//!
//! An error's text is for people, and may be reworded at any time. Code that reacts to an error, or
//! words it for another context, matches its SQLSTATE or its [`ErrorKind`].

/// What went wrong, where the SQLSTATE is too coarse.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ErrorKind {
    /// A constraint is violated, and the detail shows values that the role may not see.
    Violation(Violation),
    /// An expression does not suit the clause that it is in.
    InClause {
        clause: String,
        problem: ClauseProblem,
    },
    /// A value of this type cannot be assigned to its column.
    Unassignable {
        found: String,
    },
    /// A string constant is no value of its type.
    InvalidLiteral {
        text: String,
    },
    UndefinedType,
    UndefinedFunction {
        name: String,
    },
    /// A definition lists a column twice.
    DuplicateColumn,
    UndefinedCast,
    /// The role lacks a privilege on a schema.
    SchemaDenied,
    /// A PL/pgSQL record is not assigned, or lacks a field.
    RecordField,
}

/// The values that violate a constraint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Violation {
    /// Two rows have this key: a new one and an old one, or two that an index is built over.
    Duplicate { key: ShownKey, is_new: bool },
    /// Two rows conflict in an exclusion constraint. `other` has the second row's values.
    Exclusion { key: ShownKey, other: String, is_existing: bool },
    /// The referenced table has no row with this key.
    NotPresent { key: ShownKey, parent: String },
    /// The referencing table still has a row with this key.
    StillReferenced { key: ShownKey, child: String },
    /// The row that fails a check.
    FailingRow(Vec<ShownValue>),
}

/// A key as details show it: `(a, b)=(1, x)`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShownKey {
    /// Names of columns, and texts of expressions.
    pub columns: Vec<String>,
    /// The values, separated by commas.
    pub values: String,
}

/// One column of a failing row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShownValue {
    pub attnum: i16,
    pub column: String,
    pub text: String,
}

/// How an expression does not suit its clause.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClauseProblem {
    /// It has one of these, such as "aggregate functions".
    NotAllowed(String),
    /// It is a condition of this type.
    NotBoolean(String),
    /// It is a condition that returns a set.
    ReturnsSet,
}

impl ClauseProblem {
    /// The message for a clause.
    pub fn message(&self, clause: &str) -> String {
        match self {
            Self::NotAllowed(what) => format!("{what} are not allowed in {clause}"),
            Self::NotBoolean(found) => {
                format!("argument of {clause} must be type boolean, not type {found}")
            }
            Self::ReturnsSet => format!("argument of {clause} must not return a set"),
        }
    }
}

impl std::fmt::Display for ShownKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "({})=({})", self.columns.join(", "), self.values)
    }
}

impl Violation {
    /// The detail for a role that may read all the values.
    pub fn detail(&self) -> String {
        match self {
            Self::Duplicate { key, is_new: true } => format!("Key {key} already exists."),
            Self::Duplicate { key, is_new: false } => format!("Key {key} is duplicated."),
            Self::Exclusion { key, other, is_existing } => {
                let other = ShownKey { columns: key.columns.clone(), values: other.clone() };
                let existing = if *is_existing { "existing " } else { "" };
                format!("Key {key} conflicts with {existing}key {other}.")
            }
            Self::NotPresent { key, parent } => {
                format!("Key {key} is not present in table \"{parent}\".")
            }
            Self::StillReferenced { key, child } => {
                format!("Key {key} is still referenced from table \"{child}\".")
            }
            Self::FailingRow(row) => {
                let texts: Vec<&str> = row.iter().map(|value| value.text.as_str()).collect();
                format!("Failing row contains ({}).", texts.join(", "))
            }
        }
    }

    /// The detail for a role that may read none of the values.
    pub fn detail_without_values(&self) -> Option<String> {
        match self {
            Self::Duplicate { .. } | Self::FailingRow(_) => None,
            Self::Exclusion { .. } => Some("Key conflicts with existing key.".to_owned()),
            Self::NotPresent { parent, .. } => {
                Some(format!("Key is not present in table \"{parent}\"."))
            }
            Self::StillReferenced { child, .. } => {
                Some(format!("Key is still referenced from table \"{child}\"."))
            }
        }
    }
}
