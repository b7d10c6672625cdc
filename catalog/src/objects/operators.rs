//! User-defined operators and casts: functions under another name.

use common::ids::Oid;
use common::types::SqlType;
use serde::{Deserialize, Serialize};

use crate::objects::routines::RoutineType;

/// An operator.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Operator {
    pub oid: Oid,
    pub schema: Oid,
    /// Its symbol.
    pub name: String,
    /// None for a prefix operator.
    pub left: Option<RoutineType>,
    pub right: RoutineType,
    /// None as long as it is only spoken of, as another one's commutator or negator.
    pub function: Option<OperatorFunction>,
    pub commutator: Option<Oid>,
    pub negator: Option<Oid>,
    pub hashes: bool,
    pub merges: bool,
    /// The estimators of selectivity, by oid: shown, without effect.
    pub restrict: Option<Oid>,
    pub join: Option<Oid>,
}

/// What computes an operator.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct OperatorFunction {
    pub oid: Oid,
    pub result: RoutineType,
}

impl Operator {
    /// The types of the operands.
    pub fn operands(&self) -> impl Iterator<Item = &RoutineType> {
        self.left.iter().chain([&self.right])
    }

    /// Whether another one has the same name and operands.
    pub fn is_same(&self, other: &Self) -> bool {
        (self.schema, &self.name, &self.left, &self.right)
            == (other.schema, &other.name, &other.left, &other.right)
    }
}

/// Where a cast may be applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CastContext {
    Implicit,
    Assignment,
    Explicit,
}

/// How a cast is done.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CastMethod {
    Function(Oid),
    /// The representations are the same.
    Relabel,
    ThroughText,
}

/// A cast between two types.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Cast {
    pub oid: Oid,
    pub from: SqlType,
    pub to: SqlType,
    pub context: CastContext,
    pub method: CastMethod,
    #[serde(default = "crate::objects::databases::first")]
    pub database: Oid,
}
