//! Between rows and columns: stored rows become Arrow arrays ([`BatchBuilder`]), and single cells
//! of arrays become values ([`cell`], [`array_from`]).

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BinaryBuilder, BooleanBuilder, Date32Builder, Decimal128Builder,
    FixedSizeBinaryBuilder, Float32Builder, Float64Builder, GenericByteArray, GenericByteBuilder,
    Int16Builder, Int32Builder, Int64Builder, IntervalMonthDayNanoBuilder, ListArray, NullArray,
    PrimitiveBuilder, RecordBatch, RecordBatchOptions, StringBuilder, Time64MicrosecondBuilder,
    TimestampMicrosecondBuilder, UInt32Builder,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::datatypes::{
    ArrowPrimitiveType, ByteArrayType, DataType, Date32Type, Decimal128Type, Decimal256Type,
    Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, IntervalMonthDayNano,
    IntervalMonthDayNanoType, IntervalUnit, SchemaRef, Time64MicrosecondType, TimeUnit,
    TimestampMicrosecondType, UInt32Type,
};
use arrow::error::ArrowError;

use crate::datum::Datum;
use crate::interval::Interval;
use crate::numeric::Numeric;
use crate::row::{
    Field, RowError, RowReader, encode_array, stored_element, unscaled_from, width_of,
};
use crate::types::{Scalar, SqlType};

/// Digits that a Decimal128 can have.
const DECIMAL128_DIGITS: u16 = 38;

/// Room that a builder takes at first for a value of any length.
const VALUE_BYTES: usize = 16;
/// Fewer strings are added one by one, which costs less than making an array of them.
const ARRAY_ROWS_MIN: usize = 24;
/// Integers become the values of a column so many at a time.
const CONVERTED_ROWS: usize = 128;

enum Column {
    Bool(BooleanBuilder),
    Int2(Int16Builder),
    Int4(Int32Builder),
    Int8(Int64Builder),
    Float4(Float32Builder),
    Float8(Float64Builder),
    Unscaled(Decimal128Builder),
    Binary(BinaryBuilder),
    Text(StringBuilder),
    Uuid(FixedSizeBinaryBuilder),
    Date(Date32Builder),
    Time(Time64MicrosecondBuilder),
    Timestamp(TimestampMicrosecondBuilder),
    Interval(IntervalMonthDayNanoBuilder),
    Oid(UInt32Builder),
    Void(usize),
}

impl Column {
    fn new(ty: SqlType, rows: usize) -> Self {
        match ty.arrow() {
            DataType::Boolean => Self::Bool(BooleanBuilder::with_capacity(rows)),
            DataType::Int16 => Self::Int2(Int16Builder::with_capacity(rows)),
            DataType::Int32 => Self::Int4(Int32Builder::with_capacity(rows)),
            DataType::Int64 => Self::Int8(Int64Builder::with_capacity(rows)),
            DataType::Float32 => Self::Float4(Float32Builder::with_capacity(rows)),
            DataType::Float64 => Self::Float8(Float64Builder::with_capacity(rows)),
            ty @ DataType::Decimal128(..) => {
                Self::Unscaled(Decimal128Builder::with_capacity(rows).with_data_type(ty))
            }
            DataType::Binary => {
                Self::Binary(BinaryBuilder::with_capacity(rows, rows * VALUE_BYTES))
            }
            DataType::FixedSizeBinary(_) => {
                Self::Uuid(FixedSizeBinaryBuilder::with_capacity(rows, 16))
            }
            DataType::Date32 => Self::Date(Date32Builder::with_capacity(rows)),
            DataType::Time64(_) => Self::Time(Time64MicrosecondBuilder::with_capacity(rows)),
            ty @ DataType::Timestamp(..) => {
                Self::Timestamp(TimestampMicrosecondBuilder::with_capacity(rows).with_data_type(ty))
            }
            DataType::Interval(_) => {
                Self::Interval(IntervalMonthDayNanoBuilder::with_capacity(rows))
            }
            DataType::UInt32 => Self::Oid(UInt32Builder::with_capacity(rows)),
            DataType::Null => Self::Void(0),
            _ => Self::Text(StringBuilder::with_capacity(rows, rows * VALUE_BYTES)),
        }
    }

    /// Takes a value in its stored form.
    #[inline(always)]
    fn append_stored(&mut self, bytes: &[u8]) -> Result<(), RowError> {
        fn sized<const N: usize>(bytes: &[u8]) -> Result<[u8; N], RowError> {
            bytes.first_chunk().copied().ok_or(RowError::Malformed("short column"))
        }
        match self {
            Self::Bool(b) => b.append_value(sized::<1>(bytes)? != [0]),
            Self::Int2(b) => b.append_value(i16::from_le_bytes(sized(bytes)?)),
            Self::Int4(b) => b.append_value(i32::from_le_bytes(sized(bytes)?)),
            Self::Int8(b) => b.append_value(i64::from_le_bytes(sized(bytes)?)),
            Self::Float4(b) => b.append_value(float4(f32::from_le_bytes(sized(bytes)?))),
            Self::Float8(b) => b.append_value(float8(f64::from_le_bytes(sized(bytes)?))),
            Self::Unscaled(b) => b.append_value(unscaled_from(bytes)?),
            Self::Binary(b) => b.append_value(bytes),
            Self::Text(b) => b.append_value(
                std::str::from_utf8(bytes).map_err(|_| RowError::Malformed("text is not UTF-8"))?,
            ),
            Self::Uuid(b) => {
                b.append_value(bytes).map_err(|_| RowError::Malformed("short column"))?
            }
            Self::Date(b) => b.append_value(i32::from_le_bytes(sized(bytes)?)),
            Self::Time(b) => b.append_value(i64::from_le_bytes(sized(bytes)?)),
            Self::Timestamp(b) => b.append_value(i64::from_le_bytes(sized(bytes)?)),
            Self::Interval(b) => {
                let [m0, m1, m2, m3, d0, d1, d2, d3, micros @ ..] = sized::<16>(bytes)?;
                let (months, days) =
                    (i32::from_le_bytes([m0, m1, m2, m3]), i32::from_le_bytes([d0, d1, d2, d3]));
                b.append_value(arrow_interval(Interval {
                    months,
                    days,
                    micros: i64::from_le_bytes(micros),
                }));
            }
            Self::Oid(b) => b.append_value(u32::from_le_bytes(sized(bytes)?)),
            Self::Void(n) => *n += 1,
        }
        Ok(())
    }

    fn append(&mut self, ty: SqlType, field: Field<'_>) -> Result<(), RowError> {
        match (self, field) {
            (Self::Void(n), _) => *n += 1,
            (column, Field::Null) => column.append_null(),
            (Self::Bool(b), Field::Bool(v)) => b.append_value(v),
            (Self::Int2(b), Field::Int2(v)) => b.append_value(v),
            (Self::Int4(b), Field::Int4(v)) => b.append_value(v),
            (Self::Int8(b), Field::Int8(v)) => b.append_value(v),
            (Self::Float4(b), Field::Float4(v)) => b.append_value(float4(v)),
            (Self::Float8(b), Field::Float8(v)) => b.append_value(float8(v)),
            (Self::Unscaled(b), Field::Unscaled(v)) => b.append_value(v),
            (Self::Binary(b), Field::Numeric(v) | Field::Bytea(v) | Field::Array(v)) => {
                b.append_value(v)
            }
            (Self::Text(b), Field::Text(v)) => b.append_value(v),
            (Self::Uuid(b), Field::Uuid(v)) => {
                b.append_value(v).map_err(|_| RowError::WrongType(ty))?
            }
            (Self::Date(b), Field::Date(v)) => b.append_value(v),
            (Self::Time(b), Field::Time(v)) => b.append_value(v),
            (Self::Timestamp(b), Field::Timestamp(v)) => b.append_value(v),
            (Self::Interval(b), Field::Interval(v)) => b.append_value(arrow_interval(v)),
            (Self::Oid(b), Field::Oid(v)) => b.append_value(v),
            _ => return Err(RowError::WrongType(ty)),
        }
        Ok(())
    }

    fn append_null(&mut self) {
        match self {
            Self::Bool(b) => b.append_null(),
            Self::Int2(b) => b.append_null(),
            Self::Int4(b) => b.append_null(),
            Self::Int8(b) => b.append_null(),
            Self::Float4(b) => b.append_null(),
            Self::Float8(b) => b.append_null(),
            Self::Unscaled(b) => b.append_null(),
            Self::Binary(b) => b.append_null(),
            Self::Text(b) => b.append_null(),
            Self::Uuid(b) => b.append_null(),
            Self::Date(b) => b.append_null(),
            Self::Time(b) => b.append_null(),
            Self::Timestamp(b) => b.append_null(),
            Self::Interval(b) => b.append_null(),
            Self::Oid(b) => b.append_null(),
            Self::Void(n) => *n += 1,
        }
    }

    fn finish(&mut self) -> ArrayRef {
        match self {
            Self::Bool(b) => Arc::new(b.finish()),
            Self::Int2(b) => Arc::new(b.finish()),
            Self::Int4(b) => Arc::new(b.finish()),
            Self::Int8(b) => Arc::new(b.finish()),
            Self::Float4(b) => Arc::new(b.finish()),
            Self::Float8(b) => Arc::new(b.finish()),
            Self::Unscaled(b) => Arc::new(b.finish()),
            Self::Binary(b) => Arc::new(b.finish()),
            Self::Text(b) => Arc::new(b.finish()),
            Self::Uuid(b) => Arc::new(b.finish()),
            Self::Date(b) => Arc::new(b.finish()),
            Self::Time(b) => Arc::new(b.finish()),
            Self::Timestamp(b) => Arc::new(b.finish()),
            Self::Interval(b) => Arc::new(b.finish()),
            Self::Oid(b) => Arc::new(b.finish()),
            Self::Void(n) => Arc::new(NullArray::new(std::mem::take(n))),
        }
    }
}

/// Collects stored rows into a batch with chosen columns. One builder serves a whole scan:
/// [`BatchBuilder::finish`] leaves it empty.
pub struct BatchBuilder {
    schema: SchemaRef,
    /// For each stored column its width, and the builder that takes it; columns past the last
    /// wanted one are absent.
    steps: Vec<(Option<u8>, Option<usize>)>,
    /// With the value for rows that lack the column.
    builders: Vec<(SqlType, Datum, Column)>,
    rows: usize,
}

impl BatchBuilder {
    /// `types` and `missing` describe the stored row (see [`crate::row::decode_row`]); `projection`
    /// lists stored columns in output order, each at most once, and `schema` has one field for
    /// each. It has room for so many `rows` at first.
    pub fn new(
        (types, missing): (&[SqlType], &[Datum]),
        projection: &[usize],
        schema: SchemaRef,
        rows: usize,
    ) -> Self {
        let last = projection.iter().max().map_or(0, |c| c + 1);
        let mut steps: Vec<_> = types[..last].iter().map(|ty| (width_of(*ty), None)).collect();
        for (out, &stored) in projection.iter().enumerate() {
            steps[stored].1 = Some(out);
        }
        let builder = |&c: &usize| {
            (types[c], missing.get(c).cloned().unwrap_or(Datum::Null), Column::new(types[c], rows))
        };
        Self { schema, steps, builders: projection.iter().map(builder).collect(), rows: 0 }
    }

    /// Rows collected since the last [`Self::finish`].
    pub fn len(&self) -> usize {
        self.rows
    }

    /// Whether no row waits.
    pub fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Takes one stored row.
    pub fn append(&mut self, row: &[u8]) -> Result<(), RowError> {
        let mut reader = RowReader::new(row)?;
        for &(width, target) in &self.steps {
            let stored = reader.next_bytes(width)?;
            let Some(target) = target else { continue };
            let (ty, missing, column) = &mut self.builders[target];
            match stored {
                Some(Some(bytes)) => column.append_stored(bytes)?,
                Some(None) => column.append_null(),
                None => append_datum(column, *ty, missing)?,
            }
        }
        self.rows += 1;
        Ok(())
    }

    /// Takes so many rows column by column. `fill` is given the position of each wanted column in
    /// the stored row, and must add one value for each row.
    #[inline]
    pub fn append_columns(
        &mut self,
        rows: usize,
        mut fill: impl FnMut(usize, ColumnSink<'_>) -> Result<(), RowError>,
    ) -> Result<(), RowError> {
        for (position, (_, target)) in self.steps.iter().enumerate() {
            if let Some(target) = target {
                fill(position, ColumnSink(&mut self.builders[*target]))?;
            }
        }
        self.rows += rows;
        Ok(())
    }

    /// The rows as a batch.
    pub fn finish(&mut self) -> Result<RecordBatch, ArrowError> {
        let columns = self.builders.iter_mut().map(|(.., c)| c.finish()).collect();
        let options =
            RecordBatchOptions::new().with_row_count(Some(std::mem::take(&mut self.rows)));
        RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)
    }
}

/// One column of a [`BatchBuilder`].
pub struct ColumnSink<'a>(&'a mut (SqlType, Datum, Column));

impl ColumnSink<'_> {
    /// Adds the value of a row that lacks the column.
    pub fn append_missing(&mut self) -> Result<(), RowError> {
        let (ty, missing, column) = self.0;
        append_datum(column, *ty, missing)
    }

    /// Adds values by their stored forms, which lie one after the other in `bytes`. It may take
    /// those. `present` says which are not NULL, or is empty if none is.
    pub fn append_cells(
        &mut self,
        (bytes, ends): (&mut Vec<u8>, &[usize]),
        present: &[bool],
    ) -> Result<(), RowError> {
        let is_worth_an_array = ends.len() >= ARRAY_ROWS_MIN && i32::try_from(bytes.len()).is_ok();
        match &mut self.0.2 {
            Column::Text(b) if is_worth_an_array => append_array(b, (bytes, ends), present),
            Column::Binary(b) if is_worth_an_array => append_array(b, (bytes, ends), present),
            column => {
                let mut start = 0;
                for (row, end) in ends.iter().enumerate() {
                    let cell = &bytes[std::mem::replace(&mut start, *end)..*end];
                    match present.get(row) {
                        Some(false) => column.append_null(),
                        _ => column.append_stored(cell)?,
                    }
                }
                Ok(())
            }
        }
    }

    /// The same for stored forms that are these signed integers. It returns false and adds nothing
    /// unless the column's values are numbers.
    pub fn append_integers(&mut self, integers: &[i64], present: &[bool]) -> bool {
        fn add<T: ArrowPrimitiveType>(
            builder: &mut PrimitiveBuilder<T>,
            (integers, present): (&[i64], &[bool]),
            convert: impl Fn(i64) -> T::Native,
        ) {
            // A buffer on the stack spares an allocation for each block of a file.
            let mut buffer = [T::Native::default(); CONVERTED_ROWS];
            for (at, integers) in integers.chunks(CONVERTED_ROWS).enumerate() {
                let values = &mut buffer[..integers.len()];
                values.iter_mut().zip(integers).for_each(|(value, it)| *value = convert(*it));
                match present {
                    [] => builder.append_slice(values),
                    _ => builder
                        .append_values(values, &present[at * CONVERTED_ROWS..][..values.len()]),
                }
            }
        }
        let all = (integers, present);
        match &mut self.0.2 {
            Column::Int8(b) => add(b, all, |it| it),
            Column::Time(b) => add(b, all, |it| it),
            Column::Timestamp(b) => add(b, all, |it| it),
            Column::Int2(b) => add(b, all, |it| it as i16),
            Column::Int4(b) => add(b, all, |it| it as i32),
            Column::Date(b) => add(b, all, |it| it as i32),
            Column::Oid(b) => add(b, all, |it| it as u32),
            Column::Unscaled(b) => add(b, all, i128::from),
            Column::Float4(b) => add(b, all, |it| float4(f32::from_bits(it as u32))),
            Column::Float8(b) => add(b, all, |it| float8(f64::from_bits(it as u64))),
            _ => return false,
        }
        true
    }
}

/// See [`ColumnSink::append_cells`]. Text is checked all at once.
fn append_array<T: ByteArrayType<Offset = i32>>(
    builder: &mut GenericByteBuilder<T>,
    (bytes, ends): (&mut Vec<u8>, &[usize]),
    present: &[bool],
) -> Result<(), RowError> {
    let mut offsets = Vec::with_capacity(ends.len() + 1);
    offsets.push(0);
    offsets.extend(ends.iter().map(|end| *end as i32));
    let nulls = (!present.is_empty()).then(|| NullBuffer::from(present));
    let array = GenericByteArray::try_new(
        OffsetBuffer::new(offsets.into()),
        std::mem::take(bytes).into(),
        nulls,
    );
    let array = array.map_err(|_| RowError::Malformed("text is not UTF-8"))?;
    builder.append_array(&array).map_err(|_| RowError::Malformed("a column is too long"))
}

/// Columns have one NaN, which Arrow holds for greater than all numbers.
fn float4(value: f32) -> f32 {
    if value.is_nan() { f32::NAN } else { value }
}

fn float8(value: f64) -> f64 {
    if value.is_nan() { f64::NAN } else { value }
}

fn append_datum(column: &mut Column, ty: SqlType, value: &Datum) -> Result<(), RowError> {
    let field = match value {
        Datum::Null => return column.append(ty, Field::Null),
        Datum::Array(array) => {
            let mut bytes = Vec::new();
            encode_array(stored_element(ty), array, &mut bytes)?;
            return column.append(ty, Field::Array(&bytes));
        }
        Datum::Numeric(v) => match ty.numeric_precision_scale() {
            Some((_, scale)) if ty.is_decimal128() => {
                let scale = i8::try_from(scale).map_err(|_| RowError::WrongType(ty))?;
                Field::Unscaled(v.to_unscaled(scale).ok_or(RowError::WrongType(ty))?)
            }
            _ => return column.append(ty, Field::Numeric(&v.sortable())),
        },
        Datum::Bool(v) => Field::Bool(*v),
        Datum::Int2(v) => Field::Int2(*v),
        Datum::Int4(v) => Field::Int4(*v),
        Datum::Int8(v) => Field::Int8(*v),
        Datum::Float4(v) => Field::Float4(*v),
        Datum::Float8(v) => Field::Float8(*v),
        Datum::Text(v) => Field::Text(v),
        Datum::Bytea(v) => Field::Bytea(v),
        Datum::Uuid(v) => Field::Uuid(v),
        Datum::Date(v) => Field::Date(*v),
        Datum::Time(v) => Field::Time(*v),
        Datum::Timestamp(v) => Field::Timestamp(*v),
        Datum::Interval(v) => Field::Interval(*v),
        Datum::Oid(v) => Field::Oid(*v),
    };
    column.append(ty, field)
}

/// An array of `ty` (its [`SqlType::arrow`]) with these values.
pub fn array_from<'a>(
    ty: SqlType,
    values: impl IntoIterator<Item = &'a Datum>,
) -> Result<ArrayRef, RowError> {
    let values = values.into_iter();
    let mut column = Column::new(ty, values.size_hint().0);
    for value in values {
        append_datum(&mut column, ty, value)?;
    }
    Ok(column.finish())
}

/// A list for each value, which is an array of values of type `element` or NULL: the Arrow form of
/// sets.
pub fn lists_from<'a>(
    element: SqlType,
    values: impl IntoIterator<Item = &'a Datum>,
) -> Result<ListArray, RowError> {
    let (mut elements, mut lengths, mut valid) = (Column::new(element, 0), Vec::new(), Vec::new());
    for value in values {
        let list: &[Datum] = if let Datum::Array(array) = value { array } else { &[] };
        for value in list {
            append_datum(&mut elements, element, value)?;
        }
        lengths.push(list.len());
        valid.push(!value.is_null());
    }
    let DataType::List(field) = element.arrow_list() else {
        return Err(RowError::WrongType(element));
    };
    Ok(ListArray::new(
        field,
        OffsetBuffer::from_lengths(lengths),
        elements.finish(),
        Some(NullBuffer::from(valid)),
    ))
}

/// An interval as a column holds it: with microseconds where Arrow counts nanoseconds, since those
/// of 292 years fill 64 bits. Whatever computes with intervals reads them with [`interval_of`].
pub fn arrow_interval(v: Interval) -> IntervalMonthDayNano {
    IntervalMonthDayNano::new(v.months, v.days, v.micros)
}

/// The interval of a column's value.
pub fn interval_of(v: IntervalMonthDayNano) -> Interval {
    Interval { months: v.months, days: v.days, micros: v.nanoseconds }
}

/// One cell of an array as a value. The array's Arrow type decides, not a SQL type: any decimal is
/// a numeric, Binary is a numeric when `ty` says so and bytea otherwise.
pub fn cell(array: &dyn Array, row: usize, ty: SqlType) -> Result<Datum, RowError> {
    crate::tasks::interrupt::tick();
    if array.is_null(row) {
        return Ok(Datum::Null);
    }
    if let Some((field, ty)) = cell_field(array, row, ty) {
        match field {
            Field::Text(text) => crate::tasks::interrupt::copying(text.len()),
            Field::Bytea(bytes) | Field::Array(bytes) => {
                crate::tasks::interrupt::copying(bytes.len())
            }
            _ => {}
        }
        return field.to_datum(ty);
    }
    Ok(match array.data_type() {
        DataType::Decimal256(_, scale) => Datum::Numeric(Numeric::from_wide_unscaled(
            array.as_primitive::<Decimal256Type>().value(row),
            *scale,
        )),
        _ => return Err(RowError::WrongType(ty)),
    })
}

/// One cell of an array, borrowed, with the type that it reads as (a decimal's scale is the
/// array's); `None` for what has no stored form: decimals of 256 bits.
#[inline]
pub fn cell_field(array: &dyn Array, row: usize, ty: SqlType) -> Option<(Field<'_>, SqlType)> {
    if array.is_null(row) {
        return Some((Field::Null, ty));
    }
    let field = match array.data_type() {
        DataType::Null => Field::Null,
        DataType::Boolean => Field::Bool(array.as_boolean().value(row)),
        DataType::Int16 => Field::Int2(array.as_primitive::<Int16Type>().value(row)),
        DataType::Int32 => Field::Int4(array.as_primitive::<Int32Type>().value(row)),
        DataType::Int64 => Field::Int8(array.as_primitive::<Int64Type>().value(row)),
        DataType::Float32 => Field::Float4(array.as_primitive::<Float32Type>().value(row)),
        DataType::Float64 => Field::Float8(array.as_primitive::<Float64Type>().value(row)),
        DataType::Decimal128(_, scale) => {
            let field = Field::Unscaled(array.as_primitive::<Decimal128Type>().value(row));
            return Some((field, SqlType::numeric(DECIMAL128_DIGITS, i16::from(*scale))));
        }
        DataType::Binary if ty.is_array => Field::Array(array.as_binary::<i32>().value(row)),
        DataType::Binary if ty.scalar == Scalar::Numeric => {
            Field::Numeric(array.as_binary::<i32>().value(row))
        }
        DataType::Binary => Field::Bytea(array.as_binary::<i32>().value(row)),
        DataType::Utf8 => Field::Text(array.as_string::<i32>().value(row)),
        DataType::FixedSizeBinary(16) => {
            Field::Uuid(array.as_fixed_size_binary().value(row).first_chunk()?)
        }
        DataType::Date32 => Field::Date(array.as_primitive::<Date32Type>().value(row)),
        DataType::Time64(TimeUnit::Microsecond) => {
            Field::Time(array.as_primitive::<Time64MicrosecondType>().value(row))
        }
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            Field::Timestamp(array.as_primitive::<TimestampMicrosecondType>().value(row))
        }
        DataType::Interval(IntervalUnit::MonthDayNano) => Field::Interval(interval_of(
            array.as_primitive::<IntervalMonthDayNanoType>().value(row),
        )),
        DataType::UInt32 => Field::Oid(array.as_primitive::<UInt32Type>().value(row)),
        _ => return None,
    };
    Some((field, ty))
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{Field as ArrowField, Schema};

    use super::*;
    use crate::row::encode_row;

    #[test]
    fn columns_are_passed_over_as_they_are_read() {
        // A value of any length has one byte here.
        let row = [[1, 2, 0, 0, 1].as_slice(), &[0; 40]].concat();
        let scalars = crate::types::SCALARS.iter().map(|row| SqlType::from(row.0));
        for ty in scalars
            .clone()
            .chain(scalars.map(SqlType::array_of))
            .chain([SqlType::numeric(10, 2), SqlType::numeric(60, 2)])
        {
            let (mut read, mut passed) =
                (RowReader::new(&row).unwrap(), RowReader::new(&row).unwrap());
            read.next_field(ty).unwrap();
            passed.next_bytes(width_of(ty)).unwrap();
            assert_eq!(format!("{read:?}"), format!("{passed:?}"), "{ty}");
        }
    }

    #[test]
    fn a_list_may_be_longer_than_a_stored_row() {
        let ty = SqlType::array_of(Scalar::Int4.into());
        let long = Datum::Array((0..100_000).map(Datum::Int4).collect());
        let array =
            array_from(ty, [&long, &Datum::Null, &Datum::Array(vec![Datum::Null].into())]).unwrap();
        assert_eq!(cell(&array, 0, ty).unwrap(), long);
        assert_eq!(cell(&array, 1, ty).unwrap(), Datum::Null);
        assert_eq!(cell(&array, 2, ty).unwrap(), Datum::Array(vec![Datum::Null].into()));
    }

    #[test]
    fn rows_become_columns_and_come_back() {
        let types: Vec<SqlType> = vec![
            Scalar::Int4.into(),
            Scalar::Text.into(),
            SqlType::numeric(10, 2),
            SqlType::array_of(Scalar::Text.into()),
            Scalar::Timestamptz.into(),
        ];
        let rows = [
            vec![
                Datum::Int4(1),
                Datum::Text("a".into()),
                Datum::Numeric("1.25".parse().unwrap()),
                Datum::Array(vec![Datum::Text("x".into()), Datum::Null].into()),
                Datum::Timestamp(5),
            ],
            vec![Datum::Null; 5],
        ];
        let projection = [3, 0, 2, 4];
        let fields: Vec<_> = projection
            .iter()
            .map(|&c| ArrowField::new(format!("c{c}"), types[c].arrow(), true))
            .collect();
        let mut builder =
            BatchBuilder::new((&types, &[]), &projection, Arc::new(Schema::new(fields)), 0);
        for row in &rows {
            let mut bytes = Vec::new();
            encode_row(&types, row, &mut bytes).unwrap();
            builder.append(&bytes).unwrap();
        }
        let batch = builder.finish().unwrap();
        for (r, row) in rows.iter().enumerate() {
            for (out, &stored) in projection.iter().enumerate() {
                assert_eq!(cell(batch.column(out), r, types[stored]).unwrap(), row[stored]);
            }
        }
    }
}
