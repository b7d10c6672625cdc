//! Assignment to variables, and to their fields, elements and slices.

use binder::bound::OutputColumn;
use common::datum::Datum;
use common::error::{ErrorKind, Report, SqlError};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use functions::resolve::{self, Subscript};
use functions::typed_expr::TypedExpr;
use futures::future::BoxFuture;
use plpgsql::tree::{Fragment, Part, Target, VariableId};
use types::value::record_text;

use crate::conversion::{convert, with_element};
use crate::evaluate::in_sql;
use crate::interpreter::Interpreter;
use crate::names::not_assigned;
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
        use common::composites::{RowDefinition, RowType};
        let declared = &self.instance.declared[variable.0];
        if declared.is_record {
            let shape = RowType::intern(RowDefinition::anonymous(
                columns.iter().map(|column| (column.name.clone(), column.ty)),
            ));
            self.slots[variable.0] = Slot::Row(
                Some(shape),
                Some(row.unwrap_or_else(|| vec![Datum::Null; columns.len()])),
            );
            return Ok(());
        }
        let Shape::Row(Some(shape)) = declared.shape else {
            return Err(Report::internal("a row of no type"));
        };
        let settings = self.session.expression_settings();
        let mut given = row.unwrap_or_default().into_iter().zip(columns);
        let value = |(_, attribute): (usize, &common::composites::Attribute)| match given.next() {
            Some((value, column)) => convert(value, column.ty, attribute.ty, &settings),
            None => Ok(Datum::Null),
        };
        let values = shape.definition().visible().map(value).collect::<Result<Vec<_>, Report>>()?;
        let row = Slot::Row(Some(shape), Some(values));
        if declared.domain.is_some() {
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
        let origin = ("PL/pgSQL assignment", text);
        let (value, ty) = match (&self.slots[target.variable.0], target.path.as_slice()) {
            (Slot::Value(ty, _), []) => {
                let ty = *ty;
                self.evaluate_as(value, Some(ty), origin).await?
            }
            _ => self.evaluate_as(value, None, origin).await?,
        };
        let assigned = self.assign(target, value, ty).await;
        assigned.map_err(|error| {
            if error.is(&ErrorKind::RecordField) {
                in_sql(error, origin.0, origin.1)
            } else {
                error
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
        let settings = self.session.expression_settings();
        let (id, name) =
            (target.variable.0, &self.instance.program.variables[target.variable.0].name);
        if self.instance.program.variables[id].is_not_null
            && value.is_null()
            && target.path.is_empty()
        {
            let message =
                format!("null value cannot be assigned to variable \"{name}\" declared NOT NULL");
            return Err(Report::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        let new = match (&self.slots[id], target.path.as_slice()) {
            (Slot::Value(to, _), []) => {
                let value = convert(value, ty, *to, &settings)?;
                self.instance.declared[id].check(&value)?;
                Slot::Value(*to, value)
            }
            (Slot::Row(shape, _), []) => {
                let row = self.whole_row(id, *shape, value, ty)?;
                if self.instance.declared[id].domain.is_some() {
                    self.instance.declared[id].check(&row.whole()?)?;
                }
                row
            }
            (Slot::Value(of, old), path) => {
                let (of, old) = (*of, old.clone());
                let value = self.with_part((old, of), path, (value, ty)).await?;
                self.instance.declared[id].check(&value)?;
                Slot::Value(of, value)
            }
            (Slot::Row(None, _), _) => return Err(not_assigned(name)),
            (Slot::Row(Some(shape), values), [part, rest @ ..]) => {
                let (shape, mut values) = (*shape, values.clone());
                let Part::Field(field) = part else {
                    return Err(Report::new(
                        SqlState::DATATYPE_MISMATCH,
                        format!(
                            "cannot subscript type {name} because it does not support subscripting"
                        ),
                    ));
                };
                let found = shape
                    .definition()
                    .visible()
                    .enumerate()
                    .find(|(_, (_, attribute))| attribute.name == *field);
                let missing = || {
                    Report::new(
                        SqlState::UNDEFINED_COLUMN,
                        format!("record \"{name}\" has no field \"{field}\""),
                    )
                    .with_kind(ErrorKind::RecordField)
                };
                let (at, (position, attribute)) = found.ok_or_else(missing)?;
                let all = values
                    .get_or_insert_with(|| vec![Datum::Null; shape.definition().visible().count()]);
                let old = all[at].clone();
                all[at] = self.with_part((old, attribute.ty), rest, (value, ty)).await?;
                self.instance.declared[id].check_column(position, &all[at])?;
                Slot::Row(Some(shape), values)
            }
        };
        self.slots[id] = new;
        Ok(())
    }

    fn whole_row(
        &self,
        id: usize,
        shape: Option<common::composites::RowType>,
        value: Datum,
        ty: SqlType,
    ) -> Result<Slot, Report> {
        if value.is_null() {
            return Ok(Slot::Row(shape, None));
        }
        if !ty.scalar.is_row() || ty.is_array {
            let what = if self.instance.declared[id].is_record { "record" } else { "row" };
            let message = format!("cannot assign non-composite value to a {what} variable");
            return Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
        }
        match shape.filter(|_| !self.instance.declared[id].is_record) {
            Some(shape) => {
                let to = Scalar::Row(shape).into();
                Slot::row(to, &convert(value, ty, to, &self.session.expression_settings())?)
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
            [] => convert(new.0, new.1, of, &settings),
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
                let value = convert(new.0, new.1, of, &settings)?;
                with_element((old, of), keys, (value, of), &settings)
            }
            [Part::Slice(low, high)] => {
                let slice = Subscript::Slice(
                    self.slice_bound(low.as_ref()).await?,
                    self.slice_bound(high.as_ref()).await?,
                );
                let value = convert(new.0, new.1, of, &settings)?;
                with_element((old, of), vec![slice], (value, of), &settings)
            }
            [Part::Slice(..), ..] => Err(Report::unsupported("an assignment to a part of a slice")),
            [Part::Element(_), ..] => {
                let mut subscripts = Vec::new();
                let mut rest = path;
                while let [Part::Element(subscript), more @ ..] = rest {
                    let Datum::Int4(subscript) = self.value(subscript, Scalar::Int4.into()).await?
                    else {
                        return Err(Report::new(
                            SqlState::NULL_VALUE_NOT_ALLOWED,
                            "array subscript in assignment must not be null",
                        ));
                    };
                    subscripts.push(subscript);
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
            Some((d, d.visible().position(|(_, attribute)| attribute.name == field)?))
        });
        let missing = || {
            Report::new(
                SqlState::UNDEFINED_COLUMN,
                format!("cannot assign to field \"{field}\" of a value of type {of}"),
            )
        };
        let (definition, at) = found.ok_or_else(missing)?;
        let mut values: Vec<(SqlType, Datum)> = match &old {
            Datum::Bytea(bytes) => {
                record_text::visible_columns(bytes, of).map_err(|e| e.report())?
            }
            _ => definition.visible().map(|(_, attribute)| (attribute.ty, Datum::Null)).collect(),
        };
        let (ty, value) = values[at].clone();
        values[at].1 = self.with_part((value, ty), rest, new).await?;
        record_text::of_values(definition, values.into_iter().map(|(_, value)| value))
            .map_err(|e| e.report())
    }

    /// A bound of a slice.
    async fn slice_bound(&mut self, bound: Option<&Fragment>) -> Result<Option<TypedExpr>, Report> {
        let Some(bound) = bound else { return Ok(None) };
        match self.value(bound, Scalar::Int4.into()).await? {
            Datum::Null => Err(Report::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "array subscript in assignment must not be null",
            )),
            value => Ok(Some(resolve::literal(&value, Scalar::Int4.into()))),
        }
    }
}
