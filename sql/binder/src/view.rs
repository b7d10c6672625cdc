//! Views. In FROM, the view's query is bound in place of its name. [`updatable`] handles views as
//! targets of DML.

pub(crate) mod updatable;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use common::ids::{Oid, REFERENCE};
use common::sqlstate::SqlState;
use common::version::PostgresVersion;
use datafusion::logical_expr::LogicalPlan;
use functions::context::{ParameterTypes, SessionSettings};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::{Alias, ObjectName};
use syntax::parse::parse_query;

use crate::context::Binder;
use crate::context::relation::Output;
use crate::context::scope::{ADDED_LATER, ScopeColumn, ScopeTable};
use crate::error::{BindError, Result};
use crate::schema::{CatalogView, RelationInfo, RelationKind, ViewInfo};

/// How deep views may stand in views.
const NESTING_MAX: usize = 64;

impl Binder<'_> {
    /// The view's rows, and the names of its columns.
    pub(crate) fn view(
        &self,
        info: &RelationInfo,
        view: &Arc<ViewInfo>,
    ) -> Result<(LogicalPlan, ScopeTable)> {
        if self.views.borrow().len() >= NESTING_MAX {
            return Err(BindError::new(
                SqlState::STATEMENT_TOO_COMPLEX,
                "stack depth limit exceeded",
            ));
        }
        let query = parse_query(&view.query)?;
        self.views.borrow_mut().push(Arc::clone(view));
        self.owners.borrow_mut().push(info.oid);
        let bound = self.in_definition(|| {
            self.query(&query, None, None).and_then(|relation| self.settled(relation))
        });
        self.views.borrow_mut().pop();
        self.owners.borrow_mut().pop();
        let relation = bound?;
        let named = relation.columns.iter().zip(&info.columns);
        let outputs =
            named.map(|(column, shown)| Output { name: shown.name.clone(), ..column.clone() });
        let relation = self.project(relation.plan, outputs.collect())?;
        let mut columns = Vec::with_capacity(relation.columns.len());
        for (column, shown) in relation.columns.iter().zip(&info.columns) {
            columns.push(ScopeColumn {
                name: shown.name.clone(),
                value: column.value.clone(),
                arrow: crate::context::relation::arrow_type(&column.value, &relation.plan)?,
                origin: Some((info.oid, shown.attnum)),
                merged: false,
            });
        }
        let row_type = Some(self.row_type(info));
        let table = ScopeTable {
            schema: Some(info.schema.clone()),
            name: info.name.clone(),
            columns,
            row_type,
            ..ScopeTable::default()
        };
        let plan =
            if view.is_barrier { self.security_barrier(relation.plan)? } else { relation.plan };
        Ok((plan, table))
    }

    /// A system relation with the columns of the session's version of PostgreSQL. In a view it
    /// keeps those that it had for the view's creator.
    pub(crate) fn in_version(&self, info: Arc<RelationInfo>) -> Arc<RelationInfo> {
        if info.kind != RelationKind::SystemView {
            return info;
        }
        let views = self.views.borrow();
        let used =
            views.last().and_then(|view| view.uses.iter().find(|it| it.relation == info.oid));
        if used.is_none() && self.settings.version == PostgresVersion::V15 {
            return info;
        }
        let later = self.view.system_relation(&info.schema, &info.name, PostgresVersion::V18);
        let is_meant = |later: &Arc<RelationInfo>| {
            used.is_none_or(|used| {
                used.columns.iter().map(|it| &it.1).eq(later.columns.iter().map(|it| &it.name))
            })
        };
        later.filter(is_meant).unwrap_or(info)
    }

    /// Gives a relation that a view's text names the names that it had when the view was made.
    pub(crate) fn named_as_in_view(
        &self,
        name: &ObjectName,
        info: &RelationInfo,
        table: &mut ScopeTable,
    ) -> Result<()> {
        if referenced(name)?.is_none() {
            return Ok(());
        }
        let views = self.views.borrow();
        let Some(used) =
            views.last().and_then(|view| view.uses.iter().find(|u| u.relation == info.oid))
        else {
            return Ok(());
        };
        table.name.clone_from(&used.name);
        let mut columns = Vec::with_capacity(used.columns.len());
        for (attnum, name) in &used.columns {
            // A column that has gone since is one that the view does not need.
            if let Some(at) = info.columns.iter().position(|c| c.attnum == *attnum) {
                columns.push(ScopeColumn { name: name.clone(), ..table.columns[at].clone() });
            }
        }
        let position = |at: &usize| {
            used.columns.iter().position(|(attnum, _)| info.columns[*at].attnum == *attnum)
        };
        table.primary_key = table.primary_key.iter().filter_map(position).collect();
        if table.row_type.is_some() {
            let all = info.columns.iter().zip(&table.columns);
            let later = all.filter(|(known, _)| {
                used.columns.iter().all(|(attnum, _)| *attnum != known.attnum)
            });
            table.system.extend(
                later.map(|(_, column)| ScopeColumn {
                    name: ADDED_LATER.to_owned(),
                    ..column.clone()
                }),
            );
        }
        table.columns = columns;
        Ok(())
    }

    /// A relation's row with the fields that it had when the view was created, if it has others
    /// now.
    pub(crate) fn row_as_in_view(&self, row: &TypedExpr) -> Option<TypedExpr> {
        let (views, definition) = (self.views.borrow(), row.ty.row_definition()?);
        let is_of_type = |relation: Oid| {
            self.settings.types.of_relation(relation).is_some_and(|ty| ty.oid == definition.oid)
        };
        let used = views.last()?.uses.iter().find(|used| is_of_type(used.relation))?;
        if definition
            .visible()
            .map(|(_, field)| &field.name)
            .eq(used.columns.iter().map(|(_, name)| name))
        {
            return None;
        }
        let field = |(attnum, name): &(i16, String)| {
            let present = definition
                .attributes
                .get(usize::try_from(attnum - 1).ok()?)
                .filter(|field| !field.dropped)?;
            Some((name.clone(), resolve::row_field(row, &present.name)?))
        };
        Some(resolve::row_value(used.columns.iter().filter_map(field).collect(), None, false))
    }

    /// A relation's alias without the names of columns that were dropped after the view was
    /// created.
    pub(crate) fn alias_in_view<'t>(
        &self,
        info: &RelationInfo,
        alias: &'t Alias,
    ) -> Cow<'t, Alias> {
        let views = self.views.borrow();
        let used = views
            .last()
            .filter(|_| !alias.columns.is_empty())
            .and_then(|view| view.uses.iter().find(|u| u.relation == info.oid));
        let Some(used) = used else { return Cow::Borrowed(alias) };
        let is_dropped = |at: usize| {
            used.columns
                .get(at)
                .is_some_and(|(attnum, _)| info.columns.iter().all(|c| c.attnum != *attnum))
        };
        let columns = alias
            .columns
            .iter()
            .enumerate()
            .filter(|(at, _)| !is_dropped(*at))
            .map(|(_, column)| column.clone());
        Cow::Owned(Alias { columns: columns.collect(), ..alias.clone() })
    }

    /// See [`crate::pinning::columns_used`].
    pub(crate) fn columns_used(
        view: ViewInfo,
        catalog: &dyn CatalogView,
        settings: &SessionSettings,
    ) -> Result<BTreeSet<(Oid, i16)>> {
        let query = parse_query(&view.query)?;
        let parameters = ParameterTypes::default();
        let binder = Binder::new(catalog, settings, &parameters, 0);
        binder.views.borrow_mut().push(Arc::new(view));
        binder.query(&query, None, None)?;
        Ok(binder.accesses.take().dependencies.columns())
    }
}

/// The materialized view whose query is named, by its oid.
pub(crate) fn defined(name: &ObjectName) -> Result<Option<Oid>> {
    let parts = name.parts();
    let [only] = parts.as_slice() else { return Ok(None) };
    let oid = only.strip_prefix(REFERENCE).and_then(|rest| rest.strip_prefix('='));
    Ok(oid.and_then(|oid| oid.parse().ok()).map(Oid))
}

/// The oid of a relation that a view's text names.
pub(crate) fn referenced(name: &ObjectName) -> Result<Option<Oid>> {
    let parts = name.parts();
    let [only] = parts.as_slice() else { return Ok(None) };
    Ok(Oid::of_reference(only))
}

/// Binds the query of a view, whose text names relations by oid.
pub(crate) fn bind_view(
    view: &Arc<ViewInfo>,
    catalog: &dyn CatalogView,
    settings: &SessionSettings,
) -> Result<LogicalPlan> {
    let query = parse_query(&view.query)?;
    let parameters = ParameterTypes::default();
    let binder = Binder::new(catalog, settings, &parameters, 0);
    binder.views.borrow_mut().push(Arc::clone(view));
    Ok(binder.query(&query, None, None).and_then(|relation| binder.settled(relation))?.plan)
}
