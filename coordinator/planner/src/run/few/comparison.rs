//! Filters that compare a stored column with a value that is the same for all rows. They read the
//! row's bytes, so a row that they reject is never decoded.

use std::borrow::Cow;
use std::cmp::Ordering;

use arrow::datatypes::DataType;
use common::datum::Datum;
use common::row::{Field, RowReader, width_of};
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator};
use logical::slots::{Slots, slot_of, slots_in};

use super::GIVEN_UP;
use crate::expression::{Expression, Kind};
use crate::operand::Arguments;
use crate::run::Stop;
use crate::scalar::{ScalarForm, plain_type};
use crate::steps::Read;

/// One such filter.
pub(super) struct Comparison {
    /// The widths of the stored columns before its own.
    before: Vec<Option<u8>>,
    ty: SqlType,
    /// The value in rows that are older than the column.
    missing: Datum,
    holds: fn(Ordering) -> bool,
    operand: ScalarForm,
}

/// A comparison with the operand of one execution.
pub(super) struct BoundComparison<'a> {
    comparison: &'a Comparison,
    operand: Option<Comparable<'static>>,
    /// The rows that it has rejected.
    pub(super) rejected: usize,
}

/// A value other than NULL. A decimal is its unscaled integer.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Comparable<'a> {
    Integer(i128),
    Text(Cow<'a, str>),
}

impl Comparison {
    /// `None` for any other condition.
    pub(super) fn compile(
        read: &Read,
        condition: &Expression,
        slots: &Slots,
        parameters: &[SqlType],
    ) -> Option<Self> {
        let (Expr::BinaryExpr(BinaryExpr { left, op, right }), Kind::Computed(computed)) =
            (&condition.source, &condition.kind)
        else {
            return None;
        };
        let (column, op, operand) = match slots_in(right).is_empty() {
            true => (&**left, *op, &**right),
            false => (&**right, op.swap()?, &**left),
        };
        let arrow = operand.get_type(slots).ok()?;
        let suits = read.covered.is_none()
            && !computed.may_widen
            && is_comparable(&arrow)
            && column.get_type(slots).is_ok_and(|own| own == arrow);
        let slot = slot_of(without_widening(column)).filter(|_| suits)?;
        let position = *read.item.positions.get(slot.checked_sub(read.item.first)?)?;
        let ty = Some(read.row_types[position]).filter(|ty| {
            ty.arrow() == arrow || (ty.arrow().is_signed_integer() && arrow.is_signed_integer())
        })?;
        let result = plain_type(&arrow)?;
        Some(Self {
            before: read.row_types[..position].iter().copied().map(width_of).collect(),
            ty,
            missing: read.missing.get(position).cloned().unwrap_or(Datum::Null),
            holds: outcome(op)?,
            operand: ScalarForm::compile(
                (operand, computed),
                result,
                parameters,
                |_| None,
                |_| None,
            )?,
        })
    }

    pub(super) fn bind(&self, arguments: &Arguments<'_>) -> Result<BoundComparison<'_>, Stop> {
        let operand = match self.operand.evaluate(arguments, |_| &Datum::Null).ok_or(GIVEN_UP)? {
            Datum::Text(text) => Some(Comparable::Text(Cow::Owned(text))),
            other => self.integer(&other)?.map(Comparable::Integer),
        };
        Ok(BoundComparison { comparison: self, operand, rejected: 0 })
    }

    #[inline]
    fn column<'a>(&'a self, row: &'a [u8]) -> Result<Option<Comparable<'a>>, Stop> {
        let mut reader = RowReader::new(row)?;
        for width in &self.before {
            reader.next_bytes(*width)?;
        }
        let integer = match (reader.next_field(self.ty)?, &self.missing) {
            (Some(Field::Null), _) => None,
            (Some(Field::Int2(value)), _) => Some(value.into()),
            (Some(Field::Int4(value) | Field::Date(value)), _) => Some(value.into()),
            (Some(Field::Int8(value) | Field::Timestamp(value)), _) => Some(value.into()),
            (Some(Field::Unscaled(value)), _) => Some(value),
            (Some(Field::Text(text)), _) => return Ok(Some(Comparable::Text(text.into()))),
            (Some(_), _) => return Err(GIVEN_UP),
            (None, Datum::Text(text)) => return Ok(Some(Comparable::Text(text.into()))),
            (None, missing) => self.integer(missing)?,
        };
        Ok(integer.map(Comparable::Integer))
    }

    fn integer(&self, value: &Datum) -> Result<Option<i128>, Stop> {
        Ok(Some(match value {
            Datum::Null => return Ok(None),
            Datum::Int2(value) => (*value).into(),
            Datum::Int4(value) | Datum::Date(value) => (*value).into(),
            Datum::Int8(value) | Datum::Timestamp(value) => (*value).into(),
            Datum::Numeric(value) => match self.ty.arrow() {
                DataType::Decimal128(_, scale) => value.to_unscaled(scale).ok_or(GIVEN_UP)?,
                _ => return Err(GIVEN_UP),
            },
            _ => return Err(GIVEN_UP),
        }))
    }
}

/// Whether a stored row passes all of them.
#[inline]
pub(super) fn passes(comparisons: &mut [BoundComparison<'_>], row: &[u8]) -> Result<bool, Stop> {
    for BoundComparison { comparison, operand, rejected } in comparisons {
        let column = comparison.column(row)?;
        let order = column.as_ref().zip(operand.as_ref()).map(|(own, other)| own.cmp(other));
        if !order.is_some_and(comparison.holds) {
            *rejected += 1;
            return Ok(false);
        }
    }
    Ok(true)
}

fn is_comparable(arrow: &DataType) -> bool {
    use DataType::{Date32, Decimal128, Int16, Int32, Int64, Timestamp};
    matches!(arrow, Int16 | Int32 | Int64 | Date32 | Timestamp(..) | Decimal128(..))
        || *arrow == SqlType::from(Scalar::Text).arrow()
}

/// The compiler casts an integer only to a wider one.
fn without_widening(column: &Expr) -> &Expr {
    match column {
        Expr::Cast(cast) if cast.field.data_type().is_signed_integer() => &cast.expr,
        _ => column,
    }
}

fn outcome(op: Operator) -> Option<fn(Ordering) -> bool> {
    Some(match op {
        Operator::Eq => Ordering::is_eq,
        Operator::NotEq => Ordering::is_ne,
        Operator::Lt => Ordering::is_lt,
        Operator::LtEq => Ordering::is_le,
        Operator::Gt => Ordering::is_gt,
        Operator::GtEq => Ordering::is_ge,
        _ => return None,
    })
}
