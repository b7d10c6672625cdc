//! RETURNING: expressions over the rows that a change wrote, which the executor gives as `t.<i>`
//! and `from.<i>`.

use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use functions::context::CastContext;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast;

use crate::bound::{BoundReturning, OutputColumn, WRITTEN_ROWS};
use crate::context::Binder;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::relation::Output;
use crate::context::scope::{Scope, ScopeColumn, ScopeTable, row_scope};
use crate::context::system_columns::{self, XMAX, XMIN};
use crate::error::{BindError, Result};
use crate::schema::{RelationInfo, TABLE_OID};

/// The rows that RETURNING shows of a change whose target is joined with other tables.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Returns {
    Updated,
    Deleted,
    /// With whether some may be deleted ones. `*` begins with the source's columns.
    Merged {
        deletes: bool,
    },
}

/// The tables of FROM or USING with their columns numbered as `from.<i>`.
fn from_scope(tables: &[ScopeTable]) -> Vec<ScopeTable> {
    let mut tables = tables.to_vec();
    for (at, column) in
        tables.iter_mut().flat_map(|t| t.columns.iter_mut().chain(&mut t.system)).enumerate()
    {
        let position =
            Expr::Column(Column::new(Some(TableReference::bare("from")), at.to_string()));
        column.value = TypedExpr::new(position, column.value.ty).collated(column.value.collation);
    }
    tables
}

/// The system columns of an inserted row that are known when it is written: the `tableoid` of a
/// partition, and the `xmax` of an upsert. They become what RETURNING is given beside the row.
pub(crate) fn given_columns(
    scope: &mut Scope,
    is_declaratively_partitioned: bool,
    is_upsert: bool,
) -> Vec<ScopeTable> {
    let wanted = [(TABLE_OID, is_declaratively_partitioned), (XMAX, is_upsert)]
        .into_iter()
        .filter(|(_, is_wanted)| *is_wanted);
    let columns: Vec<ScopeColumn> =
        wanted.map(|(name, _)| system_columns::constant(name, 0)).collect();
    if columns.is_empty() {
        return Vec::new();
    }
    let given = from_scope(&[ScopeTable { columns, ..ScopeTable::default() }]);
    for own in scope.tables.iter_mut().take(1).flat_map(|target| &mut target.system) {
        if let Some(column) = given[0].columns.iter().find(|column| column.name == own.name) {
            own.clone_from(column);
        }
    }
    given
}

impl Binder<'_> {
    /// Gives the rows that an INSERT or UPDATE writes their `xmin`, if its RETURNING list may name
    /// that.
    pub(crate) fn stamp_rows(&self, scope: &mut Scope, items: &[ast::Output]) {
        let target = scope.tables.first_mut().filter(|target| !target.system.is_empty());
        if let Some(target) = target.filter(|_| system_columns::is_returned(XMIN, items)) {
            target.system.push(system_columns::named(
                XMIN,
                TypedExpr::new(functions::row_stamp(), Scalar::Xid),
            ));
            self.stamps_rows.set(true);
        }
    }

    /// The list over a scope that begins with the target, and the values that the change's plan
    /// must give it as `from.<i>`.
    pub(super) fn joined_returning(
        &self,
        items: &[ast::Output],
        scope: &Scope,
        info: &RelationInfo,
        rows: Returns,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<(Option<BoundReturning>, Vec<Output>)> {
        if items.is_empty() {
            return Ok((None, Vec::new()));
        }
        // The columns that USING has made are given to RETURNING like those of any table.
        let apart = |item: &ScopeTable| {
            [
                ScopeTable { columns: item.joined.clone(), ..ScopeTable::default() },
                ScopeTable { joined: Vec::new(), ..item.clone() },
            ]
        };
        let target = &scope.tables[0];
        let mut others: Vec<ScopeTable> = scope.tables[1..].iter().flat_map(apart).collect();
        for table in &mut others {
            table.system.retain(|column| system_columns::is_returned(&column.name, items));
        }
        let mut shown = row_scope("t", &target.name, info);
        shown.tables[0].row_type = Some(self.row_type(info));
        shown.tables[0].schema.clone_from(&target.schema);
        // Which table of several a row is of comes with what the others give.
        let has_descendants = target.row.as_ref().is_some_and(|row| row.has_descendants);
        let of_row = target.system.first().filter(|_| has_descendants);
        others.extend(
            of_row.map(|column| ScopeTable {
                columns: vec![column.clone()],
                ..ScopeTable::default()
            }),
        );
        let from = from_scope(&others);
        let (named, table) = from.split_at(from.len() - usize::from(of_row.is_some()));
        if let ([table], false) = (table, shown.tables[0].system.is_empty()) {
            shown.tables[0].system.splice(..1, table.columns.clone());
        }
        if matches!(rows, Returns::Updated | Returns::Merged { deletes: false }) {
            self.stamp_rows(&mut shown, items);
        }
        let own = types_of_first(&shown);
        shown.tables.extend_from_slice(named);
        if let Returns::Merged { .. } = rows {
            shown.tables.rotate_left(1);
        }
        let bound = self.returning_over(items, (&shown, &own), &from, ctes)?;
        let given = others.iter().flat_map(|table| table.columns.iter().chain(&table.system));
        let given = given.map(|ScopeColumn { name, value, .. }| {
            // In the form that the type itself says.
            let value = resolve::cast(&self.cx(), value.clone(), value.ty, CastContext::Implicit)?;
            Ok(Output { name: name.clone(), value, origin: None })
        });
        Ok((Some(bound), given.collect::<Result<_>>()?))
    }

    /// `scope` is the table's columns, and then those of `from`.
    pub(crate) fn returning(
        &self,
        items: &[ast::Output],
        scope: &Scope,
        from: &[ScopeTable],
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Option<BoundReturning>> {
        if items.is_empty() {
            return Ok(None);
        }
        self.returning_over(items, (scope, &types_of_first(scope)), from, ctes).map(Some)
    }

    fn returning_over(
        &self,
        items: &[ast::Output],
        (scope, own): (&Scope, &[SqlType]),
        from: &[ScopeTable],
        ctes: Option<&Ctes<'_>>,
    ) -> Result<BoundReturning> {
        let env = Environment::new(scope, None, ctes, "RETURNING");
        let outputs = self.select_list(items, &env)?;
        if outputs.is_empty() {
            return Err(BindError::new(
                SqlState::SYNTAX_ERROR,
                "RETURNING must have at least one column",
            ));
        }
        let from_types: Vec<SqlType> = from
            .iter()
            .flat_map(|t| t.columns.iter().chain(&t.system))
            .map(|c| c.value.ty)
            .collect();
        let mut expressions = Vec::with_capacity(outputs.len());
        let mut columns = Vec::with_capacity(outputs.len());
        for output in outputs {
            let value = resolve::settle_unknown(&self.cx(), output.value)?;
            columns.push(OutputColumn {
                name: output.name,
                ty: value.ty,
                origin: output.origin,
                collation: value.collation.collation(),
            });
            expressions.push(value);
        }
        let plan = self.returning_plan(&expressions, own, &from_types)?;
        let expressions = expressions.into_iter().map(|value| value.expr).collect();
        Ok(BoundReturning { expressions, columns, from_types, plan })
    }

    /// See [`BoundReturning::plan`].
    pub(crate) fn returning_plan(
        &self,
        values: &[TypedExpr],
        own: &[SqlType],
        from: &[SqlType],
    ) -> Result<Option<LogicalPlan>> {
        if !values.iter().any(|value| crate::context::needs_plan(&value.expr)) {
            return Ok(None);
        }
        let rows = self.written_rows(&[("t", own), ("from", from)])?;
        let types: Vec<SqlType> = values.iter().map(|value| value.ty).collect();
        let outputs = values
            .iter()
            .map(|value| Output { name: String::new(), value: value.clone(), origin: None })
            .collect();
        Ok(Some(self.cast_columns(self.project(rows, outputs)?, &types)?.plan))
    }

    /// The rows that a change writes, as columns `<qualifier>.<i>`.
    pub(crate) fn written_rows(&self, qualifiers: &[(&str, &[SqlType])]) -> Result<LogicalPlan> {
        let types: Vec<SqlType> =
            qualifiers.iter().flat_map(|(_, types)| types.iter().copied()).collect();
        let scan = self.given_rows(WRITTEN_ROWS, &types)?;
        let mut fields = scan.schema().columns().into_iter();
        let mut named = Vec::with_capacity(types.len());
        for (qualifier, types) in qualifiers {
            for (at, field) in (0..types.len()).zip(&mut fields) {
                named.push(
                    Expr::Column(field)
                        .alias_qualified(Some(TableReference::bare(*qualifier)), at.to_string()),
                );
            }
        }
        Ok(LogicalPlan::Projection(Projection::try_new(named, std::sync::Arc::new(scan))?))
    }
}

fn types_of_first(scope: &Scope) -> Vec<SqlType> {
    scope.tables.iter().take(1).flat_map(|table| &table.columns).map(|it| it.value.ty).collect()
}
