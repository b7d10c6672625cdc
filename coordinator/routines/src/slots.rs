//! Values of variables.

pub(crate) mod row_shapes;

use common::composites::{RowDefinition, RowType, carried_names};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::{Scalar, SqlType};
use functions::large_values::copied;
use types::value::{record_names, record_text};

/// What a variable can hold now.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Shape {
    Value(SqlType),
    /// A row; `None`: of a shape that the first assignment decides.
    Row(Option<RowType>),
}

impl Shape {
    /// The type of the whole, if it has one yet.
    pub(super) fn ty(self) -> Option<SqlType> {
        match self {
            Self::Value(ty) => Some(ty),
            Self::Row(row) => row.map(|row| Scalar::Row(row).into()),
        }
    }

    /// That of a type: rows are kept column by column.
    pub(crate) fn of(ty: SqlType) -> Self {
        match ty.scalar {
            Scalar::Row(row) if !ty.is_array => Self::Row(Some(row)),
            Scalar::Record if !ty.is_array => Self::Row(None),
            _ => Self::Value(ty),
        }
    }

    /// Whether SQL that was bound for one serves the other. Anonymous rows are one type whatever
    /// they hold.
    pub(super) fn is(self, other: Self) -> bool {
        match (self, other) {
            (Self::Value(a), Self::Value(b)) => a == b,
            (Self::Row(a), Self::Row(b)) => {
                a.map(RowType::fingerprint) == b.map(RowType::fingerprint)
            }
            _ => false,
        }
    }
}

/// A variable's value.
#[derive(Clone, Debug)]
pub(crate) enum Slot {
    Value(SqlType, Datum),
    /// The values of the visible columns; `None`: NULL.
    Row(Option<RowType>, Option<Vec<Datum>>),
}

impl Slot {
    /// NULL.
    pub(crate) fn empty(shape: Shape) -> Self {
        match shape {
            Shape::Value(ty) => Self::Value(ty, Datum::Null),
            Shape::Row(row) => Self::Row(row, None),
        }
    }

    pub(super) fn shape(&self) -> Shape {
        match self {
            Self::Value(ty, _) => Shape::Value(*ty),
            Self::Row(row, _) => Shape::Row(*row),
        }
    }

    /// The whole value.
    pub(super) fn whole(&self) -> Result<Datum, Report> {
        match self {
            Self::Value(_, value) => Ok(copied(value)),
            Self::Row(Some(row), Some(values)) => {
                record_text::of_values(row.definition(), values.iter().cloned())
                    .map_err(|error| error.report())
            }
            Self::Row(..) => Ok(Datum::Null),
        }
    }

    /// The value of a row's column, or without one that of a variable which is no row.
    pub(super) fn part(&self, column: Option<usize>) -> &Datum {
        match (self, column) {
            (Self::Value(_, value), None) => value,
            (Self::Row(_, Some(values)), Some(at)) => values.get(at).unwrap_or(&Datum::Null),
            _ => &Datum::Null,
        }
    }

    /// A value of a row's type, column by column.
    pub(super) fn row(ty: SqlType, value: &Datum) -> Result<Self, Report> {
        let row = match ty.scalar {
            Scalar::Row(row) => Some(row),
            _ => None,
        };
        let Datum::Bytea(bytes) = value else { return Ok(Self::Row(row, None)) };
        if let Some(row) = row
            && (!row.definition().is_anonymous() || carried_names(bytes).is_none())
        {
            let columns =
                record_text::visible_columns(bytes, ty).map_err(|error| error.report())?;
            return Ok(Self::Row(Some(row), Some(columns.into_iter().map(|it| it.1).collect())));
        }
        let columns = record_names::columns(bytes, ty).map_err(|error| error.report())?;
        let named = columns.iter().map(|(name, ty, _)| (name.clone(), *ty));
        let row = RowType::intern(RowDefinition::anonymous(named));
        Ok(Self::Row(Some(row), Some(columns.into_iter().map(|(.., value)| value).collect())))
    }
}
