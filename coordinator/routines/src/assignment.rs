//! Assignment to variables, and to their fields, elements and slices.

use common::array::DIMENSIONS_MAX;
use common::composites::{RowDefinition, RowType};
use common::datum::Datum;
use common::error::{ErrorKind, Report, SqlError};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use compiler::bound::OutputColumn;
use functions::resolve::{self, Subscript};
use functions::typed_expr::TypedExpr;
use futures::future::BoxFuture;
use plpgsql::tree::{Fragment, Part, Target, Variable, VariableId};
use types::value::record_text;

use crate::conversion::{convert, with_element};
use crate::evaluate::in_sql;
use crate::interpreter::Interpreter;
use crate::names::not_assigned;
use crate::slots::row_shapes::{is_dropped, renew_records};
use crate::slots::{Shape, Slot};

impl Interpreter<'_> {
    /// Puts a row (`None`: NULLs) into a record, or into one variable for each column.
    pub(super) async fn assign_row(
        &mut self,
        targets: &[Target],
        columns: &[OutputColumn],
        row: Option<Vec<Datum>>,
    ) -> Result<(), Report> {
        if let [Target { variable, path, .. }] = targets
            && path.is_empty()
            && matches!(self.slots[variable.0], Slot::Row(..))
        {
            return self.assign_columns(*variable, columns, row);
        }
        let mut values = row.unwrap_or_default().into_iter();
        for (at, target) in targets.iter().enumerate() {
            let (value, ty) = match (values.next(), columns.get(at)) {
                (Some(value), Some(column)) => (value, column.ty),
                _ => (Datum::Null, Scalar::Text.into()),
            };
            self.assign(target, value, ty).await?;
        }
        Ok(())
    }

    fn assign_columns(
        &mut self,
        variable: VariableId,
        columns: &[OutputColumn],
        row: Option<Vec<Datum>>,
    ) -> Result<(), Report> {
        for (value, column) in row.iter().flatten().zip(columns) {
            self.refuse_new_labels(value, column.ty)?;
        }
        let declared = &self.instance.declared[variable.0];
        if declared.is_record {
            let shape = match self.slots[variable.0] {
                Slot::Row(Some(shape), _) if has_columns(shape, columns) => shape,
                _ => RowType::intern(RowDefinition::anonymous(
                    columns.iter().map(|column| (column.name.clone(), column.ty)),
                )),
            };
            self.slots[variable.0] = Slot::Row(
                Some(shape),
                Some(row.unwrap_or_else(|| vec![Datum::Null; columns.len()])),
            );
            // The query of a loop or a cursor keeps the types that it began with.
            if self.has_new_types {
                renew_records(&mut self.slots[variable.0], &self.types)?;
            }
            return Ok(());
        }
        let Shape::Row(Some(shape)) = self.declared_shape(variable) else {
            return Err(Report::internal("a row of no type"));
        };
        let settings = self.session.expression_settings();
        let session = &*self.session;
        // A query without rows leaves NULLs also in columns whose domains forbid them.
        let is_checked = declared.domain.is_some() && row.is_some();
        let given = row.unwrap_or_default().into_iter().zip(columns);
        let mut given = given.filter(|(_, column)| !is_dropped(column, shape.definition()));
        let value = |(_, attribute): (usize, &common::composites::Attribute)| match given.next() {
            Some((value, column)) => convert(value, column.ty, attribute.ty, &settings, session),
            None => Ok(Datum::Null),
        };
        let values = shape.definition().visible().map(value).collect::<Result<Vec<_>, Report>>()?;
        let row = Slot::Row(Some(shape), Some(values));
        if is_checked {
            declared.check(&row.whole()?)?;
        }
        self.slots[variable.0] = row;
        Ok(())
    }

    pub(super) async fn assign_expression(
        &mut self,
        target: &Target,
        value: &Fragment,
        text: &str,
    ) -> Result<(), Report> {
        let to = match (&self.slots[target.variable.0], target.path.as_slice()) {
            (Slot::Value(ty, _), []) => Some(*ty),
            // An interval's literal is read by the fields of its target.
            (Slot::Row(Some(row), _), [part]) => {
                let ty = column_of(*row, part, "").ok().map(|(.., ty)| ty);
                ty.filter(|ty| ty.scalar == Scalar::Interval)
            }
            _ => self.element_type(target),
        };
        let assignment = Some((target, text));
        let new = match self.simple(value, to, assignment)? {
            Some(new) => new,
            None => self.complex(value, assignment).await?,
        };
        let bound = self.expressions.of(value);
        self.refuse_new_labels(&new, to.unwrap_or_else(|| bound.ty()))?;
        let ty = match (bound.appends, to) {
            (Some(kind), _) => return self.append(target.variable, kind, new),
            (_, Some(_)) if target.path.is_empty() => return self.store(target.variable, new),
            (_, Some(_)) if matches!(self.slots[target.variable.0], Slot::Value(..)) => {
                return self.assign_to_element(target, new).await;
            }
            _ => bound.ty(),
        };
        self.assign(target, new, ty).await.map_err(|error| {
            match error.is(&ErrorKind::RecordField) {
                true => in_sql(error, "PL/pgSQL assignment", text),
                false => error,
            }
        })
    }

    /// Puts a value into a variable or a part of one.
    pub(super) async fn assign(
        &mut self,
        target: &Target,
        value: Datum,
        ty: SqlType,
    ) -> Result<(), Report> {
        self.refuse_new_labels(&value, ty)?;
        let id = target.variable.0;
        if let Some(to) = self.element_type(target) {
            let element = self.convert(value, ty, to)?;
            return self.assign_to_element(target, element).await;
        }
        match (self.slots[id].shape(), target.path.as_slice()) {
            (Shape::Value(to), []) => self.store(target.variable, self.convert(value, ty, to)?),
            (Shape::Row(shape), []) => {
                self.refuse_null(target.variable, &value)?;
                let row = self.whole_row(id, shape, value, ty)?;
                if self.instance.declared[id].domain.is_some() {
                    self.instance.declared[id].check(&row.whole()?)?;
                }
                self.slots[id] = row;
                Ok(())
            }
            (Shape::Value(of), path) => {
                let old = self.slots[id].whole()?;
                let new = self.with_part((old, of), path, (value, ty)).await?;
                self.store(target.variable, new)
            }
            (Shape::Row(None), _) => Err(not_assigned(&self.instance.program.variables[id].name)),
            (Shape::Row(Some(shape)), [part, rest @ ..]) => {
                let name = &self.instance.program.variables[id].name;
                let (at, position, to) = column_of(shape, part, name)?;
                let new = if rest.is_empty() {
                    self.convert(value, ty, to)?
                } else {
                    let old = self.slots[id].part(Some(at)).clone();
                    self.with_part((old, to), rest, (value, ty)).await?
                };
                self.instance.declared[id].check_column(position, &new)?;
                if let Slot::Row(_, values) = &mut self.slots[id] {
                    let nulls = || vec![Datum::Null; shape.definition().visible().count()];
                    values.get_or_insert_with(nulls)[at] = new;
                }
                Ok(())
            }
        }
    }

    /// A value as one of another type.
    pub(super) fn convert(
        &self,
        value: Datum,
        from: SqlType,
        to: SqlType,
    ) -> Result<Datum, Report> {
        if from == to {
            return Ok(value);
        }
        let value = convert(value, from, to, &self.session.expression_settings(), self.session)?;
        self.refuse_new_labels(&value, to).map(|()| value)
    }

    /// Puts a value of its type into a variable that is no row.
    pub(super) fn store(&mut self, variable: VariableId, new: Datum) -> Result<(), Report> {
        self.refuse_null(variable, &new)?;
        self.instance.declared[variable.0].check(&new)?;
        if let Slot::Value(_, value) = &mut self.slots[variable.0] {
            *value = new;
        }
        Ok(())
    }

    #[inline]
    fn refuse_null(&self, variable: VariableId, value: &Datum) -> Result<(), Report> {
        let Variable { name, is_not_null, .. } = &self.instance.program.variables[variable.0];
        if *is_not_null && value.is_null() {
            let message =
                format!("null value cannot be assigned to variable \"{name}\" declared NOT NULL");
            return Err(Report::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        Ok(())
    }

    /// The type of the target, if it is an element of an array that can be changed in place.
    fn element_type(&self, target: &Target) -> Option<SqlType> {
        let Slot::Value(ty, _) = &self.slots[target.variable.0] else { return None };
        let is_element = ty.is_array
            && !matches!(ty.scalar, Scalar::Array(_))
            && self.instance.declared[target.variable.0].domain.is_none()
            && (1..=DIMENSIONS_MAX).contains(&target.path.len())
            && target.path.iter().all(|part| matches!(part, Part::Element(_)));
        is_element.then(|| ty.element())
    }

    async fn assign_to_element(&mut self, target: &Target, element: Datum) -> Result<(), Report> {
        let mut subscripts = [0; DIMENSIONS_MAX];
        for (at, part) in target.path.iter().enumerate() {
            if let Part::Element(subscript) = part {
                subscripts[at] = subscript_of(&self.value(subscript, Scalar::Int4.into()).await?)?;
            }
        }
        self.set_element(target.variable, &subscripts[..target.path.len()], element)
    }

    fn whole_row(
        &self,
        id: usize,
        shape: Option<RowType>,
        value: Datum,
        ty: SqlType,
    ) -> Result<Slot, Report> {
        let declared = match self.declared_shape(VariableId(id)) {
            Shape::Row(row) if !self.instance.declared[id].is_record => row,
            _ => None,
        };
        if value.is_null() {
            return Ok(Slot::Row(declared.or(shape), None));
        }
        if !ty.scalar.is_row() || ty.is_array {
            let what = if self.instance.declared[id].is_record { "record" } else { "row" };
            let message = format!("cannot assign non-composite value to a {what} variable");
            return Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
        }
        match declared {
            Some(shape) => {
                let to = Scalar::Row(shape).into();
                let settings = self.session.expression_settings();
                Slot::row(to, &convert(value, ty, to, &settings, self.session)?)
            }
            None => Slot::row(ty, &value),
        }
    }

    /// A value with one part of it changed.
    fn with_part<'a>(
        &'a mut self,
        old: (Datum, SqlType),
        path: &'a [Part],
        new: (Datum, SqlType),
    ) -> BoxFuture<'a, Result<Datum, Report>> {
        Box::pin(self.changed_part(old, path, new))
    }

    async fn changed_part(
        &mut self,
        (old, of): (Datum, SqlType),
        path: &[Part],
        new: (Datum, SqlType),
    ) -> Result<Datum, Report> {
        let settings = self.session.expression_settings();
        match path {
            [] => convert(new.0, new.1, of, &settings, self.session),
            [Part::Field(field), rest @ ..] => {
                self.changed_field((old, of), field, rest, new).await
            }
            [Part::Element(_), ..] if of == Scalar::Jsonb.into() => {
                let mut keys = Vec::with_capacity(path.len());
                for part in path {
                    let Part::Element(key) = part else {
                        return Err(Report::new(
                            SqlState::WRONG_OBJECT_TYPE,
                            "a value of type jsonb has no fields; use subscripts",
                        ));
                    };
                    let (key, ty) = self.evaluate(key, None).await?;
                    keys.push(Subscript::Index(resolve::literal(&key, ty)));
                }
                let value = convert(new.0, new.1, of, &settings, self.session)?;
                with_element((old, of), keys, (value, of), &settings)
            }
            [Part::Slice(low, high)] => {
                let slice = Subscript::Slice(
                    self.slice_bound(low.as_ref()).await?,
                    self.slice_bound(high.as_ref()).await?,
                );
                let value = convert(new.0, new.1, of, &settings, self.session)?;
                with_element((old, of), vec![slice], (value, of), &settings)
            }
            [Part::Slice(..), ..] => Err(Report::unsupported("an assignment to a part of a slice")),
            [Part::Element(_), ..] => {
                let mut subscripts = Vec::new();
                let mut rest = path;
                while let [Part::Element(subscript), more @ ..] = rest {
                    subscripts
                        .push(subscript_of(&self.value(subscript, Scalar::Int4.into()).await?)?);
                    rest = more;
                }
                let element = match &old {
                    Datum::Array(array) => {
                        array.position(&subscripts).map_or(Datum::Null, |at| array[at].clone())
                    }
                    _ => Datum::Null,
                };
                let element = self.with_part((element, of.element()), rest, new).await?;
                let subscripts = subscripts.into_iter().map(|at| {
                    Subscript::Index(resolve::literal(&Datum::Int4(at), Scalar::Int4.into()))
                });
                with_element((old, of), subscripts.collect(), (element, of.element()), &settings)
            }
        }
    }

    /// A composite value after an assignment to `field`, or to the part of it that `rest` selects.
    async fn changed_field(
        &mut self,
        (old, of): (Datum, SqlType),
        field: &str,
        rest: &[Part],
        new: (Datum, SqlType),
    ) -> Result<Datum, Report> {
        let definition = of.row_definition();
        let found = definition.and_then(|d| {
            let (at, (_, it)) = d.visible().enumerate().find(|(_, (_, it))| it.name == field)?;
            Some((d, at, it.ty))
        });
        let missing = || {
            Report::new(
                SqlState::UNDEFINED_COLUMN,
                format!("cannot assign to field \"{field}\" of a value of type {of}"),
            )
        };
        let (definition, at, declared) = found.ok_or_else(missing)?;
        let mut values: Vec<(SqlType, Datum)> = match &old {
            Datum::Bytea(bytes) => {
                record_text::visible_columns(bytes, of).map_err(|e| e.report())?
            }
            _ => definition.visible().map(|(_, attribute)| (attribute.ty, Datum::Null)).collect(),
        };
        // The bytes of a row have no type modifiers.
        let (ty, value) = (declared, values[at].1.clone());
        values[at].1 = self.with_part((value, ty), rest, new).await?;
        record_text::of_values(definition, values.into_iter().map(|(_, value)| value))
            .map_err(|e| e.report())
    }

    /// A bound of a slice.
    async fn slice_bound(&mut self, bound: Option<&Fragment>) -> Result<Option<TypedExpr>, Report> {
        let Some(bound) = bound else { return Ok(None) };
        let bound = subscript_of(&self.value(bound, Scalar::Int4.into()).await?)?;
        Ok(Some(resolve::literal(&Datum::Int4(bound), Scalar::Int4.into())))
    }
}

fn subscript_of(value: &Datum) -> Result<i32, Report> {
    match value {
        Datum::Int4(subscript) => Ok(*subscript),
        _ => Err(Report::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "array subscript in assignment must not be null",
        )),
    }
}

/// The column of the row variable `name` that `part` selects: its index among the visible ones and
/// among all, and its type.
fn column_of(shape: RowType, part: &Part, name: &str) -> Result<(usize, usize, SqlType), Report> {
    let Part::Field(field) = part else {
        let message =
            format!("cannot subscript type {name} because it does not support subscripting");
        return Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
    };
    let mut columns = shape.definition().visible().enumerate();
    let found = columns.find(|(_, (_, attribute))| attribute.name == *field);
    found.map(|(at, (position, attribute))| (at, position, attribute.ty)).ok_or_else(|| {
        let message = format!("record \"{name}\" has no field \"{field}\"");
        Report::new(SqlState::UNDEFINED_COLUMN, message).with_kind(ErrorKind::RecordField)
    })
}

/// Whether a record can keep its shape for a row of a query. Equal user-defined or row types may
/// differ in their definitions.
fn has_columns(shape: RowType, columns: &[OutputColumn]) -> bool {
    let row = shape.definition();
    row.is_anonymous()
        && row.attributes.len() == columns.len()
        && row.attributes.iter().zip(columns).all(|(old, new)| {
            (&old.name, old.ty, old.ty.alias) == (&new.name, new.ty, new.ty.alias)
                && old.collation.is_none()
                && !(new.ty.scalar.is_row() || new.ty.scalar.is_made())
        })
}
