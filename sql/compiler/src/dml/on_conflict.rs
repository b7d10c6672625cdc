//! ON CONFLICT and its action.

use binder::schema::RelationInfo;
use common::types::SqlType;
use datafusion::logical_expr::Expr;
use functions::typed_expr::TypedExpr;

use crate::bound::{ConflictAction, OnConflict};
use crate::context::Compiler;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::relation::Output;
use crate::context::scope::{Scope, row_table};
use crate::error::{CompileError, Result};

impl Compiler<'_> {
    pub(super) fn on_conflict(
        &self,
        on: Option<&tree::OnConflict>,
        info: &RelationInfo,
        table: &Scope,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Option<OnConflict>> {
        let Some(conflict) = on else { return Ok(None) };
        // Finding the key compiles the expressions of others too, which the statement does not use.
        let find = |target| self.apart(|| self.arbiter(info, target, table));
        let arbiter = conflict.arbiter.as_ref().map(find).transpose()?.map(|(key, _)| key);
        if let Some(tree::Arbiter::Constraint(_)) = conflict.arbiter
            && let Some(key) = info.unique_keys.iter().find(|key| Some(key.oid) == arbiter)
        {
            let columns = info.columns.iter().zip(&table.tables[0].columns);
            columns
                .filter(|(column, _)| key.attnums.contains(&column.attnum))
                .for_each(|(_, column)| self.note_read(column));
        }
        let action = match conflict.assignments.as_slice() {
            [] => ConflictAction::Nothing,
            assignments => {
                let mut scope = table.clone();
                scope.tables.push(row_table("excluded", &conflict.excluded, info));
                let env = Environment::new(&scope, None, ctes, "ON CONFLICT DO UPDATE");
                let assignments = self.assignments(info, assignments, &env)?;
                let filter = conflict
                    .filter
                    .as_ref()
                    .map(|tree| self.condition(tree, &env, "WHERE"))
                    .transpose()?;
                self.conflict_update(info, assignments, None, filter)?
            }
        };
        Ok(Some(OnConflict { arbiter, action }))
    }

    /// DO UPDATE; with a plan where its parts hold subqueries, or calls that do more than compute.
    /// That gives the new values, or no row. Nothing sees the existing row before `guard`, with
    /// which row security refuses a hidden one. With a guard, the policies check the new row too.
    pub(crate) fn conflict_update(
        &self,
        info: &RelationInfo,
        assignments: Vec<(usize, Expr)>,
        guard: Option<Expr>,
        filter: Option<Expr>,
    ) -> Result<ConflictAction> {
        if guard.is_none()
            && !assignments
                .iter()
                .map(|(_, value)| value)
                .chain(&filter)
                .any(|part| crate::context::needs_plan(part) || part.is_volatile())
        {
            return Ok(ConflictAction::Update { assignments, filter, plan: None });
        }
        let types: Vec<SqlType> = info.columns.iter().map(|c| c.ty).collect();
        let rows = self.written_rows(&[("t", &types), ("excluded", &types)]);
        let rows = guard.iter().chain(&filter).try_fold(rows, |rows, condition| {
            let rows = self.filter(rows, condition.clone())?;
            Ok::<_, CompileError>(if guard.is_some() { rows.behind_barrier() } else { rows })
        })?;
        let (rows, checked) = match guard {
            Some(_) => self.checked_upsert(rows, info, &assignments)?,
            None => (rows, Vec::new()),
        };
        let output = |(at, value): &(usize, Expr)| {
            let given = || TypedExpr::new(value.clone(), types[*at]);
            let value = checked.get(*at).cloned().unwrap_or_else(given);
            Output { name: String::new(), value, origin: None }
        };
        let plan = self.project(rows, assignments.iter().map(output).collect())?.plan;
        Ok(ConflictAction::Update {
            assignments,
            filter,
            plan: Some(Box::new(self.finished(plan))),
        })
    }
}
