//! The system columns of a FROM item, which are computed from its hidden columns.
//!
//! `xmin` is [`common::row::xmin`], and `ctid` comes from the row's key ([`functions::tid`]).
//! `xmax`, `cmin` and `cmax` are 0.

use binder::schema::{ROW_KEY, ROW_XMIN, RelationInfo, RelationKind, SYSTEM_COLUMNS, TABLE_OID};
use common::datum::Datum;
use common::types::{Scalar, SqlType};
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{Case, Expr, lit};
use functions::typed_expr::TypedExpr;
use functions::{resolve, tid};
use tree::{Kind, Node, Returning};

use crate::context::scope::ScopeColumn;

pub(crate) const XMIN: &str = "xmin";
pub(crate) const XMAX: &str = "xmax";

/// The `xmin` of the rows of catalogs.
const FROZEN: u32 = common::row::FIRST_XMIN - 1;

/// Those of a scan under an alias.
pub(crate) fn of_scan(info: &RelationInfo, alias: &TableReference) -> Vec<ScopeColumn> {
    let column = |name: &str| Expr::Column(Column::new(Some(alias.clone()), name));
    let is_catalog = info.kind == RelationKind::SystemView;
    let is_stored = matches!(info.kind, RelationKind::Table | RelationKind::MaterializedView);
    if !is_catalog && !is_stored && info.tree.is_none() {
        return Vec::new();
    }
    // A row that an outer join makes up has none of them.
    let if_there = |value: Expr| {
        let is_there = column(if is_catalog { TABLE_OID } else { ROW_KEY }).is_not_null();
        Expr::Case(Case::new(None, vec![(Box::new(is_there), Box::new(value))], None))
    };
    let number =
        |value: u32| if_there(resolve::literal(&Datum::Oid(value), Scalar::Oid.into()).expr);
    let table =
        if is_catalog || info.tree.is_some() { column(TABLE_OID) } else { number(info.oid.0) };
    let (position, version) = if is_catalog {
        let (values, types) = info.columns.iter().map(|own| (column(&own.name), own.ty)).unzip();
        (if_there(tid::of_catalog_row(values, types)), number(FROZEN))
    } else if info.tree.is_some() {
        (tid::of_row(column(ROW_KEY), table.clone()), column(ROW_XMIN))
    } else {
        (tid::of_row(column(ROW_KEY), lit(info.oid.0)), column(ROW_XMIN))
    };
    let zero = number(0);
    let values = SYSTEM_COLUMNS.into_iter().zip([
        table,
        position,
        version,
        zero.clone(),
        zero.clone(),
        zero,
    ]);
    values
        .map(|((name, ty, attnum), value)| ScopeColumn {
            origin: Some((info.oid, attnum)),
            ..named(name, TypedExpr::new(value, ty))
        })
        .collect()
}

/// A system column with a value.
pub(crate) fn named(name: &str, value: TypedExpr) -> ScopeColumn {
    ScopeColumn { name: name.to_owned(), arrow: value.ty.arrow(), value, origin: None }
}

/// One that is the same for all rows.
pub(crate) fn constant(name: &str, value: u32) -> ScopeColumn {
    let ty = SYSTEM_COLUMNS
        .iter()
        .find(|column| column.0 == name)
        .map_or(Scalar::Oid, |column| column.1);
    named(name, resolve::literal(&Datum::Oid(value), SqlType::from(ty)))
}

/// Whether a RETURNING list may name a system column. The others are not computed for it.
pub(crate) fn is_returned(name: &str, list: &Returning) -> bool {
    let Some((.., number)) = SYSTEM_COLUMNS[1..].iter().find(|column| column.0 == name) else {
        return true;
    };
    let mut parts = list.outputs.iter().flat_map(|output| Node::Expr(&output.value).expressions());
    parts.any(|part| matches!(part.kind, Kind::Column(column) if column.number == *number))
}
