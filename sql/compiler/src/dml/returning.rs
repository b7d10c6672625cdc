//! RETURNING: expressions over the rows that a change wrote, which the executor gives as `t.<i>`
//! and `from.<i>`.

use std::sync::Arc;

use binder::schema::{RelationInfo, TABLE_OID};
use common::types::{Scalar, SqlType};
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{Case, Expr};
use functions::context::CastContext;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::Item;

use crate::bound::{BoundReturning, OutputColumn, WRITTEN_ROWS};
use crate::context::Compiler;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::plan::Plan;
use crate::context::relation::Output;
use crate::context::scope::{Scope, ScopeColumn, ScopeTable, row_scope};
use crate::context::system_columns::{self, XMAX, XMIN};
use crate::error::Result;
use crate::expr::rows::PRESENT;

/// The system column with the table that a row was in before an update moved it.
const OLD_TABLE: &str = "\u{1}old table";

/// The rows that RETURNING shows of a change whose target is joined with other tables.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Returns {
    Updated,
    Deleted,
    /// With whether some may be deleted ones.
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

impl Compiler<'_> {
    /// Gives the rows that an INSERT or UPDATE writes their `xmin`, if its RETURNING list may name
    /// that.
    pub(crate) fn stamp_rows(&self, scope: &mut Scope, items: &tree::Returning) {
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
        items: &tree::Returning,
        scope: &Scope,
        info: &RelationInfo,
        rows: Returns,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<(Option<BoundReturning>, Vec<Output>)> {
        if items.outputs.is_empty() {
            return Ok((None, Vec::new()));
        }
        let target = &scope.tables[0];
        let mut others: Vec<ScopeTable> = scope.tables[1..].to_vec();
        for table in &mut others {
            table.system.retain(|column| system_columns::is_returned(&column.name, items));
        }
        let mut shown = row_scope("t", &target.name, info);
        shown.tables[0].id = target.id;
        // Which table of several a row is of comes with what the others give.
        let has_descendants = target.row.as_ref().is_some_and(|row| row.has_descendants);
        let of_row = target.system.first().filter(|_| has_descendants);
        others.extend(of_row.map(|column| {
            // The executor replaces the last value when the row moves.
            let before = ScopeColumn { name: OLD_TABLE.to_owned(), ..column.clone() };
            let before = items.versions[0].is_some().then_some(before);
            let columns = before.into_iter().chain([column.clone()]).collect();
            ScopeTable { columns, ..ScopeTable::default() }
        }));
        let from = from_scope(&others);
        let (named, table) = from.split_at(from.len() - usize::from(of_row.is_some()));
        if let ([table], false) = (table, shown.tables[0].system.is_empty()) {
            shown.tables[0].system.splice(..1, table.columns.iter().rev().cloned());
        }
        if matches!(rows, Returns::Updated | Returns::Merged { deletes: false }) {
            self.stamp_rows(&mut shown, items);
        }

        shown.tables.extend_from_slice(named);

        let bound = self.returning_over(items, &shown, &from, ctes)?;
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
        items: &tree::Returning,
        scope: &Scope,
        from: &[ScopeTable],
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Option<BoundReturning>> {
        if items.outputs.is_empty() {
            return Ok(None);
        }
        self.returning_over(items, scope, from, ctes).map(Some)
    }

    fn returning_over(
        &self,
        items: &tree::Returning,
        scope: &Scope,
        from: &[ScopeTable],
        ctes: Option<&Ctes<'_>>,
    ) -> Result<BoundReturning> {
        let target = &scope.tables[0];
        let versions = versions(items, target);
        let (has_versions, mut scope) = (!versions.is_empty(), scope.clone());
        scope.tables.extend(versions);
        let env = Environment::new(&scope, None, ctes, "RETURNING");
        let outputs = self.select_list(&items.outputs, &env)?;

        let from_types: Vec<SqlType> = from
            .iter()
            .flat_map(|t| t.columns.iter().chain(&t.system))
            .map(|c| c.value.ty)
            .collect();
        let mut expressions = Vec::with_capacity(outputs.len());
        let mut columns = Vec::with_capacity(outputs.len());
        for output in outputs {
            let value = output.value;
            columns.push(OutputColumn {
                name: output.name,
                ty: value.ty,
                origin: output.origin,
                collation: value.collation.collation(),
                has_two_collations: false,
            });
            expressions.push(value);
        }
        let mut list = BoundReturning {
            expressions: Vec::new(),
            columns,
            from_types,
            has_versions,
            plan: None,
        };
        let own: Vec<SqlType> = target.columns.iter().map(|column| column.value.ty).collect();
        self.set_returned(&mut list, expressions, &own).map(|()| list)
    }

    /// Gives a list its values, over a table whose columns have the types `own`.
    pub(crate) fn set_returned(
        &self,
        list: &mut BoundReturning,
        values: Vec<TypedExpr>,
        own: &[SqlType],
    ) -> Result<()> {
        list.expressions = values.iter().map(|value| value.expr.clone()).collect();
        list.plan = None;
        if list.expressions.iter().any(crate::context::needs_plan) {
            let types: Vec<SqlType> = values.iter().map(|value| value.ty).collect();
            let outputs =
                values.into_iter().map(|value| Output { name: String::new(), value, origin: None });
            let rows = self.project(self.written_rows(&list.inputs(own)), outputs.collect())?;
            list.plan = Some(self.finished(self.cast_columns(rows, &types)?.plan));
        }
        Ok(())
    }

    /// The rows that a change writes, as columns `<qualifier>.<i>`.
    pub(crate) fn written_rows(&self, qualifiers: &[(&str, &[SqlType])]) -> Plan {
        let types: Vec<SqlType> =
            qualifiers.iter().flat_map(|(_, types)| types.iter().copied()).collect();
        let mut scan = self.given_rows(WRITTEN_ROWS, &types);
        let names = qualifiers.iter().flat_map(|(qualifier, types)| {
            (0..types.len())
                .map(|at| Column::new(Some(TableReference::bare(*qualifier)), at.to_string()))
        });
        scan.columns.iter_mut().zip(names).for_each(|(column, name)| column.name = name);
        scan
    }
}

/// The column that is NULL where there is no old row (0), or no new one (1).
pub(crate) fn is_present(version: usize) -> TypedExpr {
    TypedExpr::new(
        Expr::Column(Column::new(Some(TableReference::bare("present")), version.to_string())),
        Scalar::Bool,
    )
}

/// `old` and `new`, if the list names them.
fn versions(list: &tree::Returning, target: &ScopeTable) -> Vec<ScopeTable> {
    let version = |(at, (row, item)): (usize, (&str, &Option<Arc<Item>>))| {
        let (item, mut table) = (item.as_ref()?, target.clone());
        for (position, column) in table.columns.iter_mut().enumerate() {
            column.value.expr =
                Expr::Column(Column::new(Some(TableReference::bare(row)), position.to_string()));
        }
        let mut system = vec![system_columns::named(PRESENT, is_present(at))];
        let before = target.system_column(OLD_TABLE).filter(|_| at == 0);
        if let Some(own) = before.or_else(|| target.system_column(TABLE_OID)) {
            let branch = (Box::new(is_present(at).expr), Box::new(own.value.expr.clone()));
            let value = Expr::Case(Case::new(None, vec![branch], None));
            system.push(system_columns::named(TABLE_OID, TypedExpr::new(value, own.value.ty)));
        }
        Some(ScopeTable { system, optional: true, ..table.called(item) })
    };
    ["old", "new"].into_iter().zip(&list.versions).enumerate().filter_map(version).collect()
}
