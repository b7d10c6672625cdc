//! The values that columns are compared with.

use std::borrow::Cow;
use std::sync::Arc;

use arrow::datatypes::DataType;
use batch::errors::raise;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::SqlType;
use datafusion::common::ScalarValue;
use datafusion::common::config::ConfigOptions;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::Expr;
use functions::large_values::into_datum;
use functions::resolve::{constant, scalar_value};
use logical::slots::parameter_of;
use types::format_settings::TimeZone;

use crate::expression::{Expression, Kind};
use crate::scalar::ScalarForm;

/// What expressions read in one execution, besides rows.
#[derive(Clone)]
pub struct Arguments<'a> {
    pub types: &'a [SqlType],
    pub parameters: &'a [Datum],
    /// For functions that read the clock, the settings or the catalog.
    pub session: Option<Arc<ConfigOptions>>,
    pub zone: TimeZone,
    /// The schema of the session's temporary tables. Plans are not shared with sessions that have
    /// another.
    pub temporary_schema: Option<Arc<str>>,
}

impl<'a> Arguments<'a> {
    pub(crate) fn parameter(&self, at: usize) -> Result<(&'a Datum, SqlType)> {
        let found = self.parameters.get(at).zip(self.types.get(at).copied());
        found.ok_or_else(|| {
            raise(Report::unsupported("a plan without the values of its parameters"))
        })
    }

    pub(crate) fn scalar(&self, at: usize) -> Result<ScalarValue> {
        let (value, ty) = self.parameter(at)?;
        scalar_value(value, ty).map_err(|error| raise(error.report()))
    }
}

#[derive(Debug)]
pub(crate) enum Operand {
    Constant(Datum),
    Parameter(usize),
    Computed(Expression, SqlType),
}

impl Operand {
    pub(crate) fn new(
        mut value: &Expr,
        ty: SqlType,
        compile: impl FnOnce(&Expr) -> Result<Expression>,
    ) -> Result<Self> {
        // An integer is fitted to the column as it is.
        while let Expr::Cast(cast) = value
            && matches!(
                cast.field.data_type(),
                DataType::Int32 | DataType::Int64 | DataType::Decimal128(..)
            )
        {
            value = &cast.expr;
        }
        Ok(match (parameter_of(value), constant(value, ty)) {
            (Some(at), _) => Self::Parameter(at),
            (_, Some(constant)) => Self::Constant(constant),
            _ => Self::Computed(compile(value)?, ty),
        })
    }

    /// Its expression and type, if its value depends on a row.
    pub(crate) fn of_row(&self) -> Option<(&Expression, SqlType)> {
        match self {
            Self::Computed(value, ty) if !value.slots.is_empty() => Some((value, *ty)),
            _ => None,
        }
    }

    /// The value of one that depends on no row.
    pub(crate) fn value<'v>(&'v self, arguments: &Arguments<'v>) -> Result<Cow<'v, Datum>> {
        match self {
            Self::Constant(value) => Ok(Cow::Borrowed(value)),
            Self::Parameter(at) => Ok(Cow::Borrowed(arguments.parameter(*at)?.0)),
            Self::Computed(Expression { kind: Kind::Computed(computed), slots, source }, ty)
                if slots.is_empty() =>
            {
                let compile = || {
                    ScalarForm::compile(
                        (source, computed),
                        *ty,
                        arguments.types,
                        |_| None,
                        |_| None,
                    )
                };
                let scalar = computed.as_operand.get_or_init(compile).as_ref();
                if let Some(value) = scalar.and_then(|it| it.evaluate(arguments, |_| &Datum::Null))
                {
                    return Ok(Cow::Owned(value));
                }
                let value = computed.evaluate(
                    &[],
                    0..1,
                    |at| arguments.scalar(at),
                    arguments.session.as_ref(),
                )?;
                into_datum(value, *ty).map(Cow::Owned)
            }
            Self::Computed(..) => Err(DataFusionError::Internal("an operand has no value".into())),
        }
    }
}
