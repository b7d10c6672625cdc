//! What the rewrite of a table makes of each stored row, in a form that the row's owner can run.
//!
//! Its expressions travel as [those of indexes](crate::stored_expression) do, together with the
//! settings of the session. A column keeps its position in the stored row.

use bytes::Bytes;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::msgpack;
use common::row::{decode_row, encode_row};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::{Expr, Volatility};
use functions::context::SessionSettings;
use functions::effects::{has_part, waits};
use functions::evaluation::call_order::RowCalls;
use partition::key::KeySchema;
use serde::{Deserialize, Serialize};

use crate::exec::coordinator_only::needs_coordinator;
use crate::row_expression::RowExpression;
use crate::stored_expression::{self, ROW};

/// A conversion whose expressions have the form `E`.
#[derive(Debug, Serialize, Deserialize)]
pub struct RowConversion<E> {
    pub old_types: Vec<SqlType>,
    /// The values of the columns that an old row lacks.
    pub missing: Vec<Datum>,
    pub new_types: Vec<SqlType>,
    /// The positions that become NULL, because their columns are dropped.
    pub dropped: Vec<usize>,
    /// New values over the old row, by position.
    pub values: Vec<(usize, E)>,
    /// Further ones over the row that has those.
    pub generated: Vec<(usize, E)>,
    /// What the new row must satisfy.
    pub not_null: Vec<usize>,
    pub checks: Vec<E>,
    /// The new key, and the positions of its columns.
    pub key: KeySchema,
    pub key_positions: Vec<usize>,
}

impl<E> RowConversion<E> {
    /// `convert` gets each expression with the types of the row that it reads, and its own.
    fn map<F>(
        self,
        convert: impl Fn(E, &[SqlType], SqlType) -> Result<F, Report>,
    ) -> Result<RowConversion<F>, Report> {
        let Self { old_types, new_types, values, generated, checks, .. } = self;
        let computed = values.iter().chain(&generated).map(|(at, _)| at);
        let mut named =
            computed.chain(&self.dropped).chain(&self.not_null).chain(&self.key_positions);
        if old_types.len() != new_types.len() || named.any(|at| *at >= new_types.len()) {
            return Err(Report::internal("a conversion of rows names a column that is not there"));
        }
        let over = |read: &[SqlType], all: Vec<(usize, E)>| {
            let one = |(at, expr)| Ok((at, convert(expr, read, new_types[at])?));
            all.into_iter().map(one).collect::<Result<Vec<_>, Report>>()
        };
        let check = |expr| convert(expr, &new_types, Scalar::Bool.into());
        Ok(RowConversion {
            values: over(&old_types, values)?,
            generated: over(&new_types, generated)?,
            checks: checks.into_iter().map(check).collect::<Result<_, _>>()?,
            old_types,
            missing: self.missing,
            new_types,
            dropped: self.dropped,
            not_null: self.not_null,
            key: self.key,
            key_positions: self.key_positions,
        })
    }
}

impl RowConversion<Expr> {
    /// Fails for an expression that only a coordinator can compute.
    pub fn encode(self, settings: &SessionSettings) -> Result<Bytes, Report> {
        // A call that is repeated must meet the rows of the first, and not add them again.
        let is_in_key = |(at, _): &(usize, Expr)| self.key_positions.contains(at);
        let has_generated_key = self.generated.iter().any(is_in_key);
        if self.values.iter().any(|it| it.1.is_volatile() && (has_generated_key || is_in_key(it))) {
            return Err(Report::unsupported("a volatile key at a row's owner"));
        }
        // Plans compute a stable call without columns beforehand, so a worker may not know how.
        let is_bound = |part: &Expr| match part {
            Expr::ScalarFunction(call) => {
                needs_coordinator(&call.func)
                    || (call.func.signature().volatility == Volatility::Stable
                        && !part.any_column_refs())
            }
            _ => false,
        };
        let encoded = self.map(|expr, _, _| {
            let is_free = !has_part(&expr, is_bound)
                && !functions::routines::has_call(&expr)
                && !waits(&expr)
                && RowCalls::of([&expr]).are_stateless();
            if !is_free {
                return Err(Report::unsupported("a function of the session at a row's owner"));
            }
            stored_expression::encode(&expr)
        })?;
        let both = (encoded, Bytes::from(settings.to_bytes()));
        Ok(rmp_serde::to_vec_named(&both).map_err(|e| Report::internal(e.to_string()))?.into())
    }
}

impl RowConversion<RowExpression> {
    /// Reads what [`RowConversion::encode`] wrote.
    pub fn decode(code: &[u8]) -> Result<Self, Report> {
        let (encoded, settings): (RowConversion<Bytes>, Bytes) =
            msgpack::decode(code).map_err(|e| Report::internal(e.to_string()))?;
        let settings = SessionSettings::from_bytes(&settings)
            .ok_or_else(|| Report::internal("the settings of a conversion cannot be read"))?;
        encoded.map(|code, read, ty| {
            // This process may not know a type that the open transaction has created.
            let expr = stored_expression::decode(&code)
                .map_err(|error| Report::unsupported(&error.message))?;
            RowExpression::compile(&expr, &[(ROW, read)], &[], ty, &settings)
        })
    }

    /// Appends the new key and the new row, and returns the length of the key. The error for a
    /// violated constraint does not name it.
    pub fn run(&self, old: &[u8], out: &mut Vec<u8>) -> Result<usize, Report> {
        let mut row = decode_row(&self.old_types, &self.missing, old).map_err(|e| e.report())?;
        let new = self.values.iter().map(|(at, value)| Ok((*at, value.evaluate(&[&row], &[])?)));
        for (at, value) in new.collect::<Result<Vec<_>, Report>>()? {
            row[at] = value;
        }
        self.dropped.iter().for_each(|at| row[*at] = Datum::Null);
        for (at, value) in &self.generated {
            row[*at] = value.evaluate(&[&row], &[])?;
        }
        let violation = |state| Err(Report::new(state, "a rewritten row violates a constraint"));
        if self.not_null.iter().any(|at| row[*at].is_null()) {
            return violation(SqlState::NOT_NULL_VIOLATION);
        }
        for check in &self.checks {
            if check.evaluate(&[&row], &[])? == Datum::Bool(false) {
                return violation(SqlState::CHECK_VIOLATION);
            }
        }
        let start = out.len();
        let key: Vec<Datum> = self.key_positions.iter().map(|at| row[*at].clone()).collect();
        self.key.encode(&key, out).map_err(|e| e.report())?;
        let key_len = out.len() - start;
        encode_row(&self.new_types, &row, out).map_err(|e| e.report())?;
        Ok(key_len)
    }
}
