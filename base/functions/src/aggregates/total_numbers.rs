//! The numbers in which totals are kept.

use std::sync::Arc;

use common::numeric::Numeric;
use datafusion::arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, Decimal128Array, Decimal256Array, PrimitiveArray,
};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, Decimal256Type, Float32Type, Float64Type, Int16Type, Int32Type,
    Int64Type, i256,
};
use datafusion::arrow::error::ArrowError;

/// A number that sums are kept in.
pub(crate) trait Number:
    Copy + PartialEq + Default + Send + Sync + std::fmt::Debug + 'static
{
    /// What stands for NaN, where the type has none of its own.
    const NAN: Option<Self> = None;

    /// `None` on overflow.
    fn plus(self, other: Self) -> Option<Self>;
    fn minus(self, other: Self) -> Option<Self>;
    /// Calls `take` for each value that is there, with its row.
    fn each<E>(array: &ArrayRef, take: impl FnMut(usize, Self) -> Result<(), E>) -> Result<(), E>;
    /// Sums as a column of the sum's type.
    fn column(values: Vec<Self>, valid: NullBuffer, ty: &DataType) -> Result<ArrayRef, ArrowError>;
    /// The exact value, for those that are exact.
    fn exact(self, scale: i8) -> Option<Numeric>;
    fn float(self) -> f64;
}

/// All values of a primitive column, converted.
fn each_of<T: ArrowPrimitiveType, N, E>(
    array: &ArrayRef,
    convert: impl Fn(T::Native) -> N,
    mut take: impl FnMut(usize, N) -> Result<(), E>,
) -> Result<(), E> {
    let array = array.as_primitive::<T>();
    let nulls = array.nulls();
    for (row, value) in array.values().iter().enumerate() {
        if nulls.is_none_or(|nulls| nulls.is_valid(row)) {
            take(row, convert(*value))?;
        }
    }
    Ok(())
}

impl Number for i128 {
    const NAN: Option<Self> = Some(Self::MAX);

    #[inline]
    fn plus(self, other: Self) -> Option<Self> {
        if self == Self::MAX || other == Self::MAX { Self::NAN } else { self.checked_add(other) }
    }

    fn minus(self, other: Self) -> Option<Self> {
        self.checked_sub(other)
    }

    fn each<E>(array: &ArrayRef, take: impl FnMut(usize, Self) -> Result<(), E>) -> Result<(), E> {
        match array.data_type() {
            DataType::Int16 => each_of::<Int16Type, _, _>(array, Self::from, take),
            DataType::Int32 => each_of::<Int32Type, _, _>(array, Self::from, take),
            DataType::Int64 => each_of::<Int64Type, _, _>(array, Self::from, take),
            DataType::Decimal128(..) => each_of::<Decimal128Type, _, _>(array, |v| v, take),
            _ => Ok(()),
        }
    }

    fn column(values: Vec<Self>, valid: NullBuffer, ty: &DataType) -> Result<ArrayRef, ArrowError> {
        Ok(Arc::new(
            Decimal128Array::try_new(values.into(), Some(valid))?.with_data_type(ty.clone()),
        ))
    }

    fn exact(self, scale: i8) -> Option<Numeric> {
        Some(Numeric::from_unscaled(self, scale))
    }

    fn float(self) -> f64 {
        self as f64
    }
}

impl Number for i256 {
    const NAN: Option<Self> = Some(Self::MAX);

    #[inline]
    fn plus(self, other: Self) -> Option<Self> {
        if self == Self::MAX || other == Self::MAX { Self::NAN } else { self.checked_add(other) }
    }

    fn minus(self, other: Self) -> Option<Self> {
        self.checked_sub(other)
    }

    fn each<E>(array: &ArrayRef, take: impl FnMut(usize, Self) -> Result<(), E>) -> Result<(), E> {
        match array.data_type() {
            DataType::Decimal128(..) => {
                each_of::<Decimal128Type, _, _>(array, crate::operators::decimals::wide, take)
            }
            DataType::Decimal256(..) => each_of::<Decimal256Type, _, _>(array, |v| v, take),
            _ => Ok(()),
        }
    }

    fn column(values: Vec<Self>, valid: NullBuffer, ty: &DataType) -> Result<ArrayRef, ArrowError> {
        Ok(Arc::new(
            Decimal256Array::try_new(values.into(), Some(valid))?.with_data_type(ty.clone()),
        ))
    }

    fn exact(self, scale: i8) -> Option<Numeric> {
        Some(Numeric::from_wide_unscaled(self, scale))
    }

    fn float(self) -> f64 {
        num_traits::ToPrimitive::to_f64(&self).unwrap_or(f64::NAN)
    }
}

macro_rules! float_number {
    ($float:ty, $arrow:ty) => {
        impl Number for $float {
            fn plus(self, other: Self) -> Option<Self> {
                let sum = self + other;
                (!sum.is_infinite() || self.is_infinite() || other.is_infinite()).then_some(sum)
            }

            fn minus(self, other: Self) -> Option<Self> {
                self.plus(-other)
            }

            fn each<E>(
                array: &ArrayRef,
                take: impl FnMut(usize, Self) -> Result<(), E>,
            ) -> Result<(), E> {
                match array.data_type() {
                    DataType::Float32 => each_of::<Float32Type, _, _>(array, Self::from, take),
                    _ => each_of::<$arrow, _, _>(array, |v| v, take),
                }
            }

            fn column(
                values: Vec<Self>,
                valid: NullBuffer,
                _: &DataType,
            ) -> Result<ArrayRef, ArrowError> {
                Ok(Arc::new(PrimitiveArray::<$arrow>::try_new(values.into(), Some(valid))?))
            }

            fn exact(self, _: i8) -> Option<Numeric> {
                None
            }

            fn float(self) -> f64 {
                self.into()
            }
        }
    };
}

float_number!(f32, Float32Type);
float_number!(f64, Float64Type);
