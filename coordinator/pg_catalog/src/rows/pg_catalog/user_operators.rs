//! User-defined operators and casts.

use catalog::objects::operators::{Cast, CastContext, CastMethod, Operator};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::ids::Oid;
use schema::built_in::pg_type::type_oid;

use crate::rows::{NONE, Row, oid, text};

/// A row of pg_operator.
pub(crate) fn operator_row(catalog: &CatalogState, operator: &Operator) -> Row {
    let optional = |found: Option<Oid>| found.map_or(NONE, oid);
    let (function, result) = match &operator.function {
        Some(function) => (oid(function.oid), oid(type_oid(&function.result))),
        None => (NONE, NONE),
    };
    let kind = if operator.left.is_some() { "b" } else { "l" };
    let mut row = vec![
        oid(operator.oid),
        text(&*operator.name),
        oid(operator.schema),
        oid(catalog.owner(operator.oid)),
        text(kind),
    ];
    row.extend([Datum::Bool(operator.merges), Datum::Bool(operator.hashes)]);
    row.extend([
        optional(operator.left.as_ref().map(type_oid)),
        oid(type_oid(&operator.right)),
        result,
    ]);
    row.extend([
        optional(operator.commutator),
        optional(operator.negator),
        function,
        optional(operator.restrict),
        optional(operator.join),
    ]);
    row
}

/// A row of pg_cast.
pub(crate) fn cast_row(cast: &Cast) -> Row {
    let (function, method) = match cast.method {
        CastMethod::Function(function) => (oid(function), "f"),
        CastMethod::Relabel => (NONE, "b"),
        CastMethod::ThroughText => (NONE, "i"),
    };
    let context = match cast.context {
        CastContext::Implicit => "i",
        CastContext::Assignment => "a",
        CastContext::Explicit => "e",
    };
    vec![
        oid(cast.oid),
        oid(cast.from.oid()),
        oid(cast.to.oid()),
        function,
        text(context),
        text(method),
    ]
}
