//! SELECT of one row by its key.

use std::sync::Arc;

use batch::row_expression::RowExpression;
use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::types::SqlType;
use planner::StoredColumns;
use schema::target_table::TargetTable;

use crate::point::key::PointKey;
use crate::point::planner::Planner;
use crate::point::shape::Shape;
use crate::prepared::Prepared;
use crate::result::{Rows, RowsTag, StatementResult, StoredRows};
use crate::session::SessionState;

/// `SELECT … WHERE key = …`.
pub struct PointSelect {
    pub(super) key: PointKey,
    pub(super) outputs: Outputs,
}

/// What a query shows of a stored row.
pub(crate) enum Outputs {
    /// All outputs are columns.
    Stored(Arc<StoredColumns>),
    Computed(Vec<RowExpression>),
}

impl Planner<'_> {
    pub(super) fn select(
        &self,
        select: &Shape,
        types: &[SqlType],
    ) -> Result<Option<PointSelect>, Report> {
        let Some(target) = self.target(select.table)? else { return Ok(None) };
        let Some(key) = self.key(&target, select.filter.as_ref())? else { return Ok(None) };
        let outputs = self.outputs(&target, select, types)?;
        Ok(outputs.map(|outputs| PointSelect { key, outputs }))
    }

    /// What a query of these types shows; `None` when that depends on more than the row and the
    /// parameters.
    fn outputs(
        &self,
        target: &TargetTable,
        select: &Shape,
        types: &[SqlType],
    ) -> Result<Option<Outputs>, Report> {
        let visible = target.visible_types();
        let mut computed = Vec::with_capacity(select.values.len());
        for (expr, ty) in select.values.iter().zip(types) {
            let Some(output) = self.compile(expr, &visible, *ty)? else { return Ok(None) };
            computed.push(output);
        }
        let positions: Option<Box<[usize]>> = computed
            .iter()
            .map(|e| {
                let at = target.visible[e.as_column()?];
                (target.row_types[at] == e.ty()).then_some(at)
            })
            .collect();
        let stored = positions.map(|outputs| {
            let (types, missing) = (target.row_types[..].into(), Arc::clone(&target.missing));
            Arc::new(StoredColumns { types, missing, outputs })
        });
        Ok(Some(stored.map_or(Outputs::Computed(computed), Outputs::Stored)))
    }
}

impl PointSelect {
    pub(super) async fn execute(
        &self,
        session: &mut SessionState,
        prepared: &Prepared,
        parameters: &[Datum],
    ) -> Result<Option<StatementResult>, Report> {
        if session
            .held_snapshot()
            .is_some_and(|snapshot| self.key.target.map.origin_at(snapshot.at()).is_some())
        {
            return Ok(None);
        }
        let mut found = None;
        if let Some(key) = self.key.encode(parameters)? {
            found = self.key.read(session, key).await?;
        }
        let target = &self.key.target;
        if let (Some(row), Some(_)) = (&found, &self.key.residual)
            && !self.key.accepts(&target.visible_of(&target.decode(&row.row)?), parameters)?
        {
            found = None;
        }
        let rows = self.outputs.rows(
            target,
            found.into_iter().map(|found| found.row).collect(),
            parameters,
        )?;
        Ok(Some(StatementResult::Rows {
            columns: Arc::clone(prepared.columns()),
            rows,
            tag: RowsTag::Select,
        }))
    }
}

impl Outputs {
    /// The result's rows, of stored ones.
    pub(crate) fn rows(
        &self,
        target: &TargetTable,
        found: Vec<Bytes>,
        parameters: &[Datum],
    ) -> Result<Rows, Report> {
        let outputs = match self {
            Self::Stored(columns) => {
                return Ok(Rows::Stored(StoredRows { columns: Arc::clone(columns), rows: found }));
            }
            Self::Computed(outputs) => outputs,
        };
        let mut rows = Vec::with_capacity(found.len());
        for row in found {
            let stored = target.decode(&row)?;
            let visible = target.visible_in(&stored);
            rows.push(
                outputs
                    .iter()
                    .map(|output| output.evaluate(&[&visible], parameters))
                    .collect::<Result<_, _>>()?,
            );
        }
        Ok(Rows::Values(rows))
    }
}
