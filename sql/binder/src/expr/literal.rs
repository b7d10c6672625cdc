//! Constants.

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::Scalar;
use functions::error::FunctionError;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::Literal;
use syntax::variables::Names;

use crate::context::Binder;
use crate::error::{BindError, Result};

/// The value of a constant. A string has no type yet.
pub(crate) fn literal(value: &Literal) -> Result<TypedExpr> {
    Ok(match value {
        Literal::Null => resolve::literal(&Datum::Null, Scalar::Unknown.into()),
        Literal::Bool(value) => resolve::literal(&Datum::Bool(*value), Scalar::Bool.into()),
        Literal::Number(digits) => number(digits)?,
        Literal::String(text) => resolve::unknown_literal(text.clone()),
        Literal::Bits(bits) => bit_string(bits)?,
    })
}

impl Binder<'_> {
    /// `$number`.
    pub(crate) fn parameter(&self, number: usize) -> Result<TypedExpr> {
        /// The protocol counts parameters in 16 bits.
        const PARAMETERS_MAX: usize = 65_535;
        let found = if self.names.is_some_and(Names::has_parameters) || self.arguments.is_some() {
            self.or_variable(None, &[format!("${number}")])?
        } else {
            (1..=PARAMETERS_MAX).contains(&number).then(|| resolve::parameter(&self.cx(), number))
        };
        found.ok_or_else(|| {
            BindError::new(
                SqlState::UNDEFINED_PARAMETER,
                format!("there is no parameter ${number}"),
            )
        })
    }
}

/// A number: the smallest of integer, bigint and numeric that holds it.
pub(crate) fn number(digits: &str) -> Result<TypedExpr> {
    if let Ok(value) = digits.parse::<i32>() {
        return Ok(resolve::literal(&Datum::Int4(value), Scalar::Int4.into()));
    }
    if let Ok(value) = digits.parse::<i64>() {
        return Ok(resolve::literal(&Datum::Int8(value), Scalar::Int8.into()));
    }
    let value = types::numeric::input::parse_numeric(digits).map_err(FunctionError::Value)?;
    Ok(resolve::literal(&Datum::Numeric(value), Scalar::Numeric.into()))
}

/// `B'101'`, `X'1F'`.
fn bit_string(text: &str) -> Result<TypedExpr> {
    let bits = types::text::bits::parse(text).map_err(FunctionError::Value)?;
    Ok(resolve::literal(&Datum::Text(bits), Scalar::Bit.into()))
}
