//! Type conversion in PL/pgSQL assignments: by an assignment cast, or else by the output function
//! of one type and the input function of the other.

use batch::row_expression::RowExpression;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::Expr;
use executor::session::SessionState;
use functions::context::{CastContext, ExprContext, ParameterTypes, SessionSettings};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use types::system::object_names;
use types::value::text_output::to_text;

/// The expression as a value of another type, unless that [`needs_output`].
pub(super) fn converted(
    value: TypedExpr,
    to: SqlType,
    settings: &SessionSettings,
) -> Result<TypedExpr, Report> {
    if value.ty == to && !value.ty.scalar.is_row() {
        return Ok(value);
    }
    let parameters = ParameterTypes::default();
    let cx = ExprContext { settings, parameters: &parameters };
    let through_text = || {
        let text = resolve::text_cast(&cx, value.clone(), Scalar::Text.into())?;
        // An explicit cast would truncate the value to fit the modifier.
        let read = resolve::text_cast(&cx, text, to.without_typmod())?;
        resolve::cast(&cx, read, to, CastContext::Assignment)
    };
    let cast =
        resolve::cast(&cx, value.clone(), to, CastContext::Assignment).or_else(|error| match error
            .sqlstate()
        {
            SqlState::CANNOT_COERCE | SqlState::DATATYPE_MISMATCH => through_text(),
            _ => Err(error),
        });
    cast.map_err(|error| error.report())
}

/// Whether an assignment takes a value of one type for another.
pub(super) fn is_assignable(from: SqlType, to: SqlType, settings: &SessionSettings) -> bool {
    let parameters = ParameterTypes::default();
    let cx = ExprContext { settings, parameters: &parameters };
    let column = Expr::Column(Column::new(Some(TableReference::bare("t")), "0"));
    resolve::cast(&cx, TypedExpr::new(column, from), to, CastContext::Assignment).is_ok()
}

/// Whether a conversion goes through an output function that differs from the type's cast to text.
/// Only [`convert`] can make it.
pub(super) fn needs_output(from: SqlType, to: SqlType, settings: &SessionSettings) -> bool {
    matches!(from.scalar, Scalar::Bool | Scalar::Inet | Scalar::Bpchar)
        && !from.is_array
        && !is_assignable(from, to, settings)
}

/// A value as one of another type. The texts of `regclass` and its relatives need the catalog.
pub(crate) fn convert(
    value: Datum,
    from: SqlType,
    to: SqlType,
    settings: &SessionSettings,
    session: &SessionState,
) -> Result<Datum, Report> {
    convert_in(value, from, to, settings, Some(session))
}

/// A value of a type, fitted to the type's modifier.
pub(super) fn with_modifier(
    value: Datum,
    ty: SqlType,
    settings: &SessionSettings,
) -> Result<Datum, Report> {
    convert_in(value, ty.without_typmod(), ty, settings, None)
}

fn convert_in(
    value: Datum,
    from: SqlType,
    to: SqlType,
    settings: &SessionSettings,
    session: Option<&SessionState>,
) -> Result<Datum, Report> {
    if from == to && !from.scalar.is_row() || value.is_null() {
        return Ok(value);
    }
    if let Some(cast) = resolve::assigned_value(&value, (from, to), settings) {
        return cast.map_err(|error| error.report());
    }
    if needs_output(from, to, settings) {
        let output = Datum::Text(to_text(&value, from, &settings.format));
        return convert_in(output, Scalar::Text.into(), to, settings, session);
    }
    let column = Expr::Column(Column::new(Some(TableReference::bare("t")), "0"));
    let cast = converted(TypedExpr::new(column, from), to, settings)?;
    let types = [from];
    let rows = [("t", types.as_slice())];
    let has_names = object_names::are_in(from) || object_names::are_in(to);
    let compiled = match session.filter(|_| has_names) {
        Some(session) => {
            let lookup = session.catalog_lookup(&session.view());
            RowExpression::compile_here(&cast.expr, &rows, &[], to, settings, lookup)?
        }
        None => RowExpression::compile(&cast.expr, &rows, &[], to, settings)?,
    };
    compiled.evaluate(&[&[value]], &[])
}

/// An array, or a document, with one element or a slice changed.
pub(super) fn with_element(
    (whole, ty): (Datum, SqlType),
    subscripts: Vec<resolve::Subscript>,
    (element, of_element): (Datum, SqlType),
    settings: &SessionSettings,
) -> Result<Datum, Report> {
    let parameters = ParameterTypes::default();
    let cx = ExprContext { settings, parameters: &parameters };
    let column = |at: usize, ty: SqlType| {
        TypedExpr::new(
            Expr::Column(Column::new(Some(TableReference::bare("t")), at.to_string())),
            ty,
        )
    };
    let changed =
        resolve::assign_subscript(&cx, column(0, ty), subscripts, column(1, of_element), "array")
            .map_err(|e| e.report())?;
    RowExpression::compile(&changed.expr, &[("t", &[ty, of_element])], &[], ty, settings)?
        .evaluate(&[&[whole, element]], &[])
}
