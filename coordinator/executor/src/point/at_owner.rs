//! An UPDATE or DELETE by key that is a transaction by itself, sent whole to a row's owner on
//! another node. That saves the round trip for the lock, and the row stays locked for less long.
//!
//! The owner commits only the plain case. In any other it returns the locked row, and the statement
//! goes on as it does in one process, so all errors are raised and worded in one place.

use std::sync::OnceLock;

use batch::optimizer::short_circuit;
use batch::row_program::RowProgram;
use batch::stored_expression::ROW;
use bytes::Bytes;
use common::datum::Datum;
use common::row::encode_row;
use common::types::SqlType;
use datafusion::common::Column;
use datafusion::common::tree_node::Transformed;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::Expr;
use functions::rewrite::Rewrite;
use schema::target_table::TargetTable;

use crate::point::expression::{ExecutionContext, PointExpression};
use crate::volatility::is_immutable;

/// What a program is made of, when it is first needed.
pub(super) struct AtOwner {
    /// The whole WHERE condition, unless the key says it all.
    filter: Option<Expr>,
    /// By visible column; `None` deletes.
    values: Option<Vec<(usize, Expr)>>,
    program: OnceLock<Option<Program>>,
}

struct Program {
    code: Bytes,
    arguments: Arguments,
}

#[derive(Default)]
struct Arguments {
    sources: Vec<Source>,
    types: Vec<SqlType>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Parameter(usize),
    /// An assignment that reads no column. It may read the clock and the session.
    Assignment(usize),
}

impl AtOwner {
    pub(super) fn new(filter: Option<Expr>, values: Option<Vec<(usize, Expr)>>) -> Self {
        Self { filter, values, program: OnceLock::new() }
    }

    /// The program, and the arguments of one execution; `None` if the owner cannot run it.
    pub(super) fn call(
        &self,
        (target, assignments): (&TargetTable, &[(usize, PointExpression)]),
        context: &ExecutionContext<'_>,
        (types, parameters): (&[SqlType], &[Datum]),
    ) -> Option<(Bytes, Bytes)> {
        let Program { code, arguments } =
            self.program.get_or_init(|| self.compile(target, types)).as_ref()?;
        let value = |source: &Source| match *source {
            Source::Parameter(at) => parameters.get(at).cloned(),
            Source::Assignment(at) => assignments[at].1.evaluate(context, &[&[]], parameters).ok(),
        };
        let values: Vec<Datum> = arguments.sources.iter().map(value).collect::<Option<_>>()?;
        let mut row = Vec::new();
        encode_row(&arguments.types, &values, &mut row).ok()?;
        Some((code.clone(), row.into()))
    }

    fn compile(&self, target: &TargetTable, parameters: &[SqlType]) -> Option<Program> {
        let assigned: Option<Vec<usize>> =
            self.values.as_ref().map(|all| all.iter().map(|(at, _)| *at).collect());
        if !target.changes_only_row(assigned.as_deref()) {
            return None;
        }
        let mut arguments = Arguments::default();
        let mut condition = None;
        if let Some(filter) = &self.filter {
            let guarded = short_circuit::condition(filter.clone()).ok()?;
            condition = Some(arguments.over_stored(target, parameters, guarded)?);
        }
        let (mut assignments, mut checks) = (Vec::new(), Vec::new());
        for (number, (visible, expr)) in self.values.iter().flatten().enumerate() {
            let at = target.visible[*visible];
            let value = if expr.column_refs().is_empty() {
                arguments.column(target, Source::Assignment(number), target.row_types[at])
            } else {
                arguments.over_stored(target, parameters, expr.clone())?
            };
            assignments.push((at, value));
        }
        for check in target.checks.iter().filter(|_| assigned.is_some()) {
            checks.push(arguments.over_stored(target, parameters, check.bound.clone())?);
        }
        let required = target.table.visible_columns().zip(target.visible.iter());
        let program = RowProgram {
            columns: target.row_types.to_vec(),
            missing: target.missing.to_vec(),
            arguments: arguments.types.clone(),
            condition,
            assignments: assigned.map(|_| assignments),
            not_null: required.filter(|(column, _)| column.not_null).map(|(_, at)| *at).collect(),
            checks,
        };
        Some(Program { code: program.encode().ok()?, arguments })
    }
}

impl Arguments {
    /// Where the program finds a value of the coordinator.
    fn column(&mut self, target: &TargetTable, source: Source, ty: SqlType) -> Expr {
        let at = self.sources.iter().position(|known| *known == source).unwrap_or_else(|| {
            self.sources.push(source);
            self.types.push(ty);
            self.sources.len() - 1
        });
        stored_column(target.row_types.len() + at)
    }

    /// An expression over the visible columns and the parameters, as one over the program's row.
    fn over_stored(
        &mut self,
        target: &TargetTable,
        parameters: &[SqlType],
        expr: Expr,
    ) -> Option<Expr> {
        let mut replace = |part: &Expr| match part {
            Expr::Column(column) => {
                Some(stored_column(*target.visible.get(column.name.parse::<usize>().ok()?)?))
            }
            Expr::Placeholder(placeholder) => {
                let at = placeholder.id.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?;
                Some(self.column(target, Source::Parameter(at), *parameters.get(at)?))
            }
            _ => None,
        };
        let replaced = Some(expr).filter(is_immutable)?.rewrite_up(|part| match part {
            Expr::Column(_) | Expr::Placeholder(_) => replace(&part)
                .map(Transformed::yes)
                .ok_or_else(|| DataFusionError::Internal(format!("an unknown input {part}"))),
            other => Ok(Transformed::no(other)),
        });
        replaced.ok().map(|replaced| replaced.data)
    }
}

fn stored_column(at: usize) -> Expr {
    Expr::Column(Column::new(Some(ROW), at.to_string()))
}
