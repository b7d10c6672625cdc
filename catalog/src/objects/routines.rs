//! User-defined functions and procedures.

use common::definitions::Stored;
use common::ids::Oid;
use common::type_aliases::REFCURSOR;
use common::types::SqlType;
use serde::{Deserialize, Serialize};

/// What a routine is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RoutineKind {
    Function,
    Procedure,
    Aggregate,
}

/// The type of an argument or of a result.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum RoutineType {
    Value(SqlType),
    /// A pseudo-type by its name: `anyelement`, `trigger`, …
    Pseudo(String),
}

/// There may be a function of a domain beside that of the type it is made over.
impl PartialEq for RoutineType {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Value(a), Self::Value(b)) => a == b && a.alias == b.alias,
            (Self::Pseudo(a), Self::Pseudo(b)) => a == b,
            _ => false,
        }
    }
}

impl RoutineType {
    /// As messages and definitions write it.
    pub fn name(&self) -> String {
        match self {
            Self::Value(ty) => ty.plain_name(),
            Self::Pseudo(name) => name.clone(),
        }
    }
}

/// How an argument is passed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ArgumentMode {
    In,
    Out,
    InOut,
    Variadic,
    /// A column of RETURNS TABLE.
    Table,
}

impl ArgumentMode {
    /// Whether a caller gives a value.
    pub fn is_input(self) -> bool {
        matches!(self, Self::In | Self::InOut | Self::Variadic)
    }

    /// Whether it is a part of the result.
    pub fn is_output(self) -> bool {
        matches!(self, Self::Out | Self::InOut | Self::Table)
    }
}

/// An argument.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RoutineArgument {
    pub name: Option<String>,
    pub mode: ArgumentMode,
    pub ty: RoutineType,
    pub default: Option<Stored>,
    /// The domain whose conditions its values fulfil.
    #[serde(default)]
    pub domain: Option<Oid>,
}

/// How much a function's result depends on more than its arguments.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Volatility {
    Immutable,
    Stable,
    Volatile,
}

/// A function or a procedure.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Routine {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub kind: RoutineKind,
    pub arguments: Vec<RoutineArgument>,
    pub result: RoutineType,
    pub returns_set: bool,
    /// `sql` or `plpgsql`.
    pub language: String,
    pub body: String,
    pub volatility: Volatility,
    pub is_strict: bool,
    /// What else was said of it, word by word: accepted and shown.
    pub options: Vec<String>,
    /// The domain whose conditions the result fulfils.
    #[serde(default)]
    pub result_domain: Option<Oid>,
    /// What an aggregate is made of.
    #[serde(default)]
    pub aggregate: Option<Box<Aggregate>>,
    /// False for a routine from before data format 6, whose signature has `text` for `refcursor`.
    #[serde(default)]
    pub knows_refcursor: bool,
    /// The statements of a body in RETURN or BEGIN ATOMIC form, which say what it depends on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub resolved: Vec<Stored>,
}

/// What an aggregate is made of.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Aggregate {
    /// Takes the state and the values of a row, and gives the next state.
    pub transition: Step,
    pub state: RoutineType,
    /// Makes the result of the last state.
    pub last: Option<Step>,
    /// It takes as many NULLs as there are arguments besides.
    pub last_takes_arguments: bool,
    /// The text of the first state.
    pub initial: Option<String>,
    pub kind: AggregateKind,
    /// The built-in aggregate that it is another name of.
    pub same_as: Option<String>,
}

/// How an aggregate is called.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AggregateKind {
    Normal,
    /// With WITHIN GROUP, after this many direct arguments.
    OrderedSet(usize),
    /// The same; the direct arguments are a row that might be among the others.
    Hypothetical(usize),
}

impl AggregateKind {
    /// The arguments before WITHIN GROUP.
    pub fn direct_arguments(self) -> usize {
        match self {
            Self::Normal => 0,
            Self::OrderedSet(direct) | Self::Hypothetical(direct) => direct,
        }
    }
}

/// A function that an aggregate calls.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Step {
    pub oid: Oid,
    /// With its schema, as SQL writes it.
    pub name: String,
    pub is_strict: bool,
}

impl Routine {
    /// The arguments that callers give, in order.
    pub fn inputs(&self) -> impl Iterator<Item = &RoutineArgument> {
        self.arguments.iter().filter(|argument| argument.mode.is_input())
    }

    /// The oids of the types that callers give, in order; 0 for pseudo-types.
    pub fn input_oids(&self) -> Vec<u32> {
        let oid = |ty: &RoutineType| if let RoutineType::Value(ty) = ty { ty.oid().0 } else { 0 };
        self.inputs().map(|argument| oid(&argument.ty)).collect()
    }

    /// The arguments that are the result, in order.
    pub fn outputs(&self) -> impl Iterator<Item = &RoutineArgument> {
        self.arguments.iter().filter(|argument| argument.mode.is_output())
    }

    /// The types that callers give, as messages name them.
    pub fn input_names(&self) -> Vec<String> {
        self.inputs().map(|argument| argument.ty.name()).collect()
    }

    /// Whether another routine takes the same types: there cannot be both under one name.
    pub fn takes_the_same(&self, other: &Self) -> bool {
        self.takes(&other.inputs().map(|argument| argument.ty.clone()).collect::<Vec<_>>())
    }

    /// Whether a statement that lists these argument types means this routine.
    pub fn takes(&self, types: &[RoutineType]) -> bool {
        self.inputs().count() == types.len()
            && self.inputs().zip(types).all(|(own, ty)| self.is_declared_as(&own.ty, ty))
    }

    /// Whether a type of its signature is the one that a statement writes.
    pub fn is_declared_as(&self, stored: &RoutineType, written: &RoutineType) -> bool {
        stored == written
            || !self.knows_refcursor
                && *written == RoutineType::Value(*REFCURSOR)
                && *stored == RoutineType::Value(REFCURSOR.without_alias())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A function without arguments.
    pub(crate) fn routine(oid: Oid, schema: Oid) -> Routine {
        Routine {
            oid,
            schema,
            name: "one".to_owned(),
            kind: RoutineKind::Function,
            arguments: Vec::new(),
            result: RoutineType::Value(common::types::Scalar::Int4.into()),
            returns_set: false,
            language: "sql".to_owned(),
            body: "SELECT 1".to_owned(),
            volatility: Volatility::Immutable,
            is_strict: false,
            options: Vec::new(),
            result_domain: None,
            aggregate: None,
            knows_refcursor: true,
            resolved: Vec::new(),
        }
    }

    #[test]
    fn refcursor_names_text_only_in_routines_of_earlier_formats() {
        let [cursor, text] = [*REFCURSOR, REFCURSOR.without_alias()].map(RoutineType::Value);
        let new = routine(Oid(1), Oid(2));
        let old = Routine { knows_refcursor: false, ..new.clone() };
        assert!(old.is_declared_as(&text, &cursor) && old.is_declared_as(&text, &text));
        assert!(new.is_declared_as(&cursor, &cursor) && !new.is_declared_as(&text, &cursor));
        assert!(!old.is_declared_as(&old.result, &cursor));
    }
}
