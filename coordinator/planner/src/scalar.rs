//! Expressions of a plan over single values, which never become columns.

use std::sync::Arc;

use arrow::datatypes::DataType;
use common::datum::Datum;
use common::types::{Scalar, SqlType};
use datafusion::common::Column;
use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::Expr;
use functions::evaluation::scalar::ScalarExpression;
use functions::rewrite::Rewrite;
use logical::slots::{Slot, parameter_of, slots_in};

use crate::expression::Computed;
use crate::operand::Arguments;

/// See the module.
pub(crate) struct ScalarForm {
    expression: ScalarExpression,
    /// Its inputs: these cells of a row, then these parameters.
    cells: Vec<usize>,
    parameters: Vec<usize>,
    /// What it was compiled with; `None` if it needs the session of each execution.
    config: Option<Arc<ConfigOptions>>,
}

impl std::fmt::Debug for ScalarForm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScalarForm").finish_non_exhaustive()
    }
}

impl ScalarForm {
    /// For a reader that expects `ty`. `None` if it needs columns, or has effects. `hoist` may give
    /// a cell for a call that reads no row, with its type.
    pub(crate) fn compile(
        (source, computed): (&Expr, &Computed),
        ty: SqlType,
        parameter_types: &[SqlType],
        cell_of: impl Fn(Slot) -> Option<(usize, SqlType)>,
        mut hoist: impl FnMut(&Expr) -> Option<(usize, SqlType)>,
    ) -> Option<Self> {
        let (mut cells, mut inputs) = (Vec::new(), Vec::new());
        for slot in slots_in(source) {
            let (cell, ty) = cell_of(slot)?;
            cells.push(cell);
            inputs.push((Column::new_unqualified(slot.to_string()), ty));
        }
        let column = |at: usize| Column::new_unqualified(format!("${at}"));
        let as_column = |part: Expr| {
            if let Some((cell, ty)) = hoist(&part) {
                let hoisted = Column::new_unqualified(format!("#{cell}"));
                cells.push(cell);
                inputs.push((hoisted.clone(), ty));
                return Ok(Transformed::yes(Expr::Column(hoisted)));
            }
            Ok(parameter_of(&part)
                .map_or(Transformed::no(part), |at| Transformed::yes(Expr::Column(column(at)))))
        };
        let expr = source.clone().rewrite_down(as_column).ok()?.data;
        for at in &computed.parameters {
            inputs.push((column(*at), *parameter_types.get(*at)?));
        }
        Some(Self {
            expression: ScalarExpression::compile(&expr, ty, &inputs)
                .filter(|_| computed.volatile_calls == 0)?,
            cells,
            parameters: computed.parameters.clone(),
            config: computed.config.clone().filter(|_| !computed.reads_session),
        })
    }

    pub(crate) fn calls_kernels(&self) -> bool {
        self.expression.calls_kernels()
    }

    /// `None` if it fails. The caller then evaluates it over columns, which reports the error.
    #[inline]
    pub(crate) fn evaluate<'a>(
        &'a self,
        arguments: &Arguments<'a>,
        cell: impl Fn(usize) -> &'a Datum,
    ) -> Option<Datum> {
        let config = self.config.as_ref().or(arguments.session.as_ref())?;
        if self.parameters.iter().any(|at| *at >= arguments.parameters.len()) {
            return None;
        }
        let input = |at: usize| match self.cells.get(at) {
            Some(own) => cell(*own),
            None => &arguments.parameters[self.parameters[at - self.cells.len()]],
        };
        self.expression.evaluate(&input, config).ok()
    }
}

/// A type whose values are those of a column. Bytes may stand for numerics and arrays too.
pub(crate) fn plain_type(arrow: &DataType) -> Option<SqlType> {
    use Scalar::{
        Bool, Bytea, Date, Float4, Float8, Int2, Int4, Int8, Interval, Oid, Text, Time, Timestamp,
        Timestamptz, Uuid,
    };
    let decimal = match *arrow {
        DataType::Decimal128(precision, scale @ 0..) => Some(SqlType {
            typmod: (i32::from(precision) << 16 | i32::from(scale)) + 4,
            ..Scalar::Numeric.into()
        }),
        _ => None,
    };
    let others = [
        Int4,
        Int8,
        Bool,
        Text,
        Bytea,
        Int2,
        Oid,
        Timestamp,
        Timestamptz,
        Date,
        Time,
        Uuid,
        Float8,
        Float4,
        Interval,
    ];
    decimal.into_iter().chain(others.map(SqlType::from)).find(|ty| ty.arrow() == *arrow)
}

/// Whether a reader that expects `wanted` gets the same values from a column of type `own`.
pub(crate) fn reads_as(own: SqlType, wanted: SqlType) -> bool {
    let kind = |ty: SqlType| {
        (ty.is_array || matches!(ty.scalar, Scalar::Array(_)), ty.scalar == Scalar::Numeric)
    };
    kind(own) == kind(wanted) || own.arrow() != DataType::Binary
}
