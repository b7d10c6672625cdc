//! The literals of a simple query that was bound as if they were parameters.
//!
//! A string's type follows from the schema. So the strings are kept until the statement ends, and
//! are read again when it is bound again.

use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::{Scalar, SqlType};
use schema::target_table::check_parameters;
use syntax::literals::Literal;
use types::value::text_input;

use crate::session::SessionState;

/// The types that the literals have by themselves.
pub fn declared_types(literals: &[Literal]) -> Vec<Option<SqlType>> {
    let of_one = |literal: &Literal| match literal {
        Literal::Int4(_) => Some(Scalar::Int4.into()),
        Literal::Int8(_) => Some(Scalar::Int8.into()),
        Literal::Unknown(_) => None,
    };
    literals.iter().map(of_one).collect()
}

/// Reads the literals as values of the types that binding has found.
pub fn values(
    session: &SessionState,
    literals: &[Literal],
    types: &[SqlType],
) -> Result<Vec<Datum>, Report> {
    let value = |(literal, ty): (&Literal, &SqlType)| match literal {
        Literal::Int4(value) => Ok(Datum::Int4(*value)),
        Literal::Int8(value) => Ok(Datum::Int8(*value)),
        Literal::Unknown(text) => {
            text_input::parse(text, *ty, &session.input_format()).map_err(|error| error.report())
        }
    };
    let values = literals.iter().zip(types).map(value).collect::<Result<Vec<_>, _>>()?;
    check_parameters(types, &values, || session.expression_settings())?;
    Ok(values)
}
