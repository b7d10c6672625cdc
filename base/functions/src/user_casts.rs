//! User-defined casts, as the catalog describes them. `resolve::coercion` applies them.

use std::collections::HashMap;

use common::types::SqlType;

use crate::context::CastContext;
use crate::routines::Callee;

/// How such a cast is done.
#[derive(Clone, Debug)]
pub enum Method {
    /// By a function of so many arguments: the value, its modifier, and whether the cast is
    /// written.
    Function(Callee, usize),
    /// The representations are the same.
    Relabel,
    ThroughText,
    /// Two row types have the same visible columns, but perhaps other dropped or hidden ones.
    ByColumns,
}

/// A cast between two types.
#[derive(Clone, Debug)]
pub struct UserCast {
    pub from: SqlType,
    pub to: SqlType,
    /// The weakest context in which it is allowed.
    pub context: CastContext,
    pub method: Method,
}

/// The casts of one state of the catalog.
#[derive(Clone, Default, Debug)]
pub struct UserCasts(HashMap<(SqlType, SqlType), UserCast>);

impl UserCasts {
    /// Those of a catalog.
    pub fn new(casts: impl IntoIterator<Item = UserCast>) -> Self {
        Self(casts.into_iter().map(|cast| ((cast.from, cast.to), cast)).collect())
    }

    /// Whether one of them calls a function.
    pub fn calls_functions(&self) -> bool {
        self.0.values().any(|cast| matches!(cast.method, Method::Function(..)))
    }

    pub(crate) fn find(&self, from: SqlType, to: SqlType) -> Option<&UserCast> {
        if self.0.is_empty() {
            None
        } else {
            self.0.get(&(from.without_typmod(), to.without_typmod()))
        }
    }

    /// Returns the casts to a type, in a fixed order.
    pub(crate) fn to(&self, target: SqlType) -> Vec<&UserCast> {
        let mut found: Vec<_> = self.0.values().filter(|cast| cast.to == target).collect();
        found.sort_by_key(|cast| cast.from.oid());
        found
    }

    /// The one between the elements of two types of arrays.
    pub(crate) fn of_elements(&self, from: SqlType, to: SqlType) -> Option<&UserCast> {
        if from.is_array && to.is_array { self.find(from.element(), to.element()) } else { None }
    }

    /// Whether there is one that needs not be written.
    pub(crate) fn is_implicit(&self, from: SqlType, to: SqlType) -> bool {
        self.find(from, to).is_some_and(|cast| cast.context == CastContext::Implicit)
    }
}
