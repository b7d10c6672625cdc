//! What an UPDATE or DELETE does to one stored row, in a form that the row's owner can run.
//!
//! Its expressions are immutable, and travel as [those of indexes](crate::stored_expression) do.
//! They read one row: the stored columns, followed by the arguments of an execution.

use bytes::Bytes;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::msgpack;
use common::row::{decode_row, encode_row};
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use serde::{Deserialize, Serialize};

use crate::row_expression::RowExpression;
use crate::stored_expression;

/// A program whose expressions have the form `E`.
#[derive(Debug, Serialize, Deserialize)]
pub struct RowProgram<E> {
    pub columns: Vec<SqlType>,
    /// The values of the columns that an old row lacks.
    pub missing: Vec<Datum>,
    pub arguments: Vec<SqlType>,
    /// Which rows are changed.
    pub condition: Option<E>,
    /// By position; `None` deletes.
    pub assignments: Option<Vec<(usize, E)>>,
    /// What the new row must satisfy.
    pub not_null: Vec<usize>,
    pub checks: Vec<E>,
}

/// What a program makes of a row.
#[derive(Debug, PartialEq, Eq)]
pub enum RowChange {
    Update(Bytes),
    Delete,
}

impl<E> RowProgram<E> {
    fn map<F>(
        self,
        convert: impl Fn(E, SqlType) -> Result<F, Report>,
    ) -> Result<RowProgram<F>, Report> {
        let Self { columns, missing, arguments, condition, assignments, not_null, checks } = self;
        let mut assigned = assignments.iter().flatten().map(|(at, _)| at);
        if assigned.any(|at| *at >= columns.len()) || not_null.iter().any(|at| *at >= columns.len())
        {
            return Err(Report::internal("a row program names a column that is not there"));
        }
        let predicate = |expr| convert(expr, Scalar::Bool.into());
        let assignment = |(at, expr)| Ok::<_, Report>((at, convert(expr, columns[at])?));
        Ok(RowProgram {
            condition: condition.map(predicate).transpose()?,
            assignments: assignments
                .map(|all| all.into_iter().map(assignment).collect())
                .transpose()?,
            checks: checks.into_iter().map(predicate).collect::<Result<_, _>>()?,
            columns,
            missing,
            arguments,
            not_null,
        })
    }
}

impl RowProgram<Expr> {
    /// Fails for an expression that only a coordinator can compute.
    pub fn encode(self) -> Result<Bytes, Report> {
        let encoded = self.map(|expr, _| match functions::routines::has_call(&expr) {
            true => Err(Report::unsupported("a user-defined function at a row's owner")),
            false => stored_expression::encode(&expr),
        })?;
        Ok(rmp_serde::to_vec_named(&encoded).map_err(|e| Report::internal(e.to_string()))?.into())
    }
}

impl RowProgram<RowExpression> {
    /// Reads what [`RowProgram::encode`] wrote.
    pub fn decode(code: &[u8]) -> Result<Self, Report> {
        let encoded: RowProgram<Bytes> =
            msgpack::decode(code).map_err(|e| Report::internal(e.to_string()))?;
        let types = [&encoded.columns[..], &encoded.arguments].concat();
        encoded.map(|code, ty| {
            stored_expression::compiled(&stored_expression::decode(&code)?, ty, &types)
        })
    }

    /// `None` if the row does not match, or the new one violates a constraint.
    pub fn run(&self, row: &[u8], arguments: &[u8]) -> Result<Option<RowChange>, Report> {
        let mut values = decode_row(&self.columns, &self.missing, row).map_err(|e| e.report())?;
        values.extend(decode_row(&self.arguments, &[], arguments).map_err(|e| e.report())?);
        if let Some(condition) = &self.condition
            && !condition.holds(&[&values], &[])?
        {
            return Ok(None);
        }
        let Some(assignments) = &self.assignments else { return Ok(Some(RowChange::Delete)) };
        let new = assignments.iter().map(|(at, value)| Ok((*at, value.evaluate(&[&values], &[])?)));
        for (at, value) in new.collect::<Result<Vec<_>, Report>>()? {
            values[at] = value;
        }
        if self.not_null.iter().any(|at| values[*at].is_null()) {
            return Ok(None);
        }
        for check in &self.checks {
            if check.evaluate(&[&values], &[])? == Datum::Bool(false) {
                return Ok(None);
            }
        }
        let mut out = Vec::with_capacity(row.len() + arguments.len());
        encode_row(&self.columns, &values[..self.columns.len()], &mut out)
            .map_err(|e| e.report())?;
        Ok(Some(RowChange::Update(out.into())))
    }
}
