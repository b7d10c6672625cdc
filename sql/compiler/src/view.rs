//! Views. In FROM, the view's query is compiled in place of its name. [`updatable`] handles views
//! as targets of DML.

pub(crate) mod updatable;

use std::sync::Arc;

use binder::schema::{CatalogView, RelationInfo, ViewInfo};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use functions::context::{ParameterTypes, SessionSettings};
use functions::typed_expr::TypedExpr;
use logical::relation::with_stack;
use tree::Query;

use crate::context::Compiler;
use crate::context::plan::Plan;
use crate::context::relation::{Output, Relation};
use crate::context::scope::{ScopeColumn, ScopeTable};
use crate::error::Result;

impl Compiler<'_> {
    /// Does something with the query of a view, with the privileges of its owner.
    pub(crate) fn in_view<T>(
        &self,
        info: &RelationInfo,
        view: &ViewInfo,
        compile: impl FnOnce(&Query) -> Result<T>,
    ) -> Result<T> {
        self.owners.borrow_mut().push((!view.is_invoker).then_some(info.oid));
        let query = || compile(&self.binder().view(view)?.intact()?);
        let done = self.in_definition(|| with_stack(query));
        self.owners.borrow_mut().pop();
        done
    }

    /// The view's rows, and the names of its columns.
    pub(crate) fn view(
        &self,
        info: &RelationInfo,
        view: &Arc<ViewInfo>,
    ) -> Result<(Plan, ScopeTable)> {
        let relation = self.in_view(info, view, |query| self.query(query, None, None))?;
        self.view_rows(info, view, relation).map(|(plan, table, _)| (plan, table))
    }

    /// The same from the compiled query, with the values of its columns beyond those of the view.
    pub(crate) fn view_rows(
        &self,
        info: &RelationInfo,
        view: &ViewInfo,
        mut relation: Relation,
    ) -> Result<(Plan, ScopeTable, Vec<TypedExpr>)> {
        for (column, shown) in relation.columns.iter_mut().zip(&info.columns) {
            column.name.clone_from(&shown.name);
        }
        let relation = self.project(relation.plan, relation.columns)?;
        let more = relation.columns.iter().skip(info.columns.len()).map(|it| it.value.clone());
        let more = more.collect();
        let mut columns = Vec::with_capacity(relation.columns.len());
        for (column, shown) in relation.columns.iter().zip(&info.columns) {
            columns.push(ScopeColumn {
                name: shown.name.clone(),
                value: column.value.clone(),
                arrow: relation.plan.arrow_type(&column.value),
                origin: Some((info.oid, shown.attnum)),
            });
        }

        let table = ScopeTable {
            attnums: info.columns.iter().map(|column| column.attnum).collect(),
            name: info.name.clone(),
            columns,

            ..ScopeTable::default()
        };
        let plan = if view.is_barrier { relation.plan.behind_barrier() } else { relation.plan };
        Ok((plan, table, more))
    }
}

/// The columns of a view's query.
fn columns_of(
    view: &ViewInfo,
    catalog: &dyn CatalogView,
    settings: &SessionSettings,
) -> Result<Vec<Output>> {
    let (reader, parameters) = (settings.for_definition(), ParameterTypes::default());
    let compiler = Compiler::new(catalog, &reader, &parameters, view.query.size());
    Ok(compiler.query(&compiler.binder().view(view)?.intact()?, None, None)?.columns)
}

/// Refuses a view whose query is within the limits by itself, but not as a part of another.
pub fn check_view_limits(
    info: &RelationInfo,
    catalog: &dyn CatalogView,
    settings: &SessionSettings,
) -> Result<(), Report> {
    let Some(view) = &info.view else { return Ok(()) };
    let parameters = ParameterTypes::default();
    let compiler = Compiler::new(catalog, settings, &parameters, 0);
    match compiler.depth.nested(|| compiler.view(info, view)).map_err(Report::from) {
        Err(error) if error.sqlstate == SqlState::STATEMENT_TOO_COMPLEX => Err(error),
        // Any other error depends on who reads the view, and when.
        _ => Ok(()),
    }
}

/// For each column of a view, the relation and column that it shows unchanged, if any.
pub fn column_origins(
    view: &ViewInfo,
    catalog: &dyn CatalogView,
    settings: &SessionSettings,
) -> Vec<Option<(Oid, i16)>> {
    columns_of(view, catalog, settings).into_iter().flatten().map(|column| column.origin).collect()
}

/// Whether a view could not be created while a table has no primary key: with `GROUP BY id` it may
/// select the other columns only because `id` is the key.
pub fn needs_primary_key(
    view: &ViewInfo,
    table: Oid,
    catalog: &dyn CatalogView,
    settings: &SessionSettings,
) -> bool {
    let has_groups = |query: &Query| query.as_select().is_some_and(|it| !it.group_by.is_empty());
    binder::bind_view(view, catalog, settings)
        .is_ok_and(|it| tree::Node::Query(&it.tree).queries().any(has_groups))
        && columns_of(view, &WithoutKey { catalog, table }, settings)
            .is_err_and(|error| Report::from(error).sqlstate == SqlState::GROUPING_ERROR)
}

struct WithoutKey<'a> {
    catalog: &'a dyn CatalogView,
    table: Oid,
}

impl CatalogView for WithoutKey<'_> {
    fn relation(&self, schema: &str, name: &str) -> Option<Arc<RelationInfo>> {
        let found = self.catalog.relation(schema, name)?;
        Some(if found.oid == self.table {
            Arc::new(RelationInfo { unique_keys: Vec::new(), ..RelationInfo::clone(&found) })
        } else {
            found
        })
    }

    fn schema_exists(&self, schema: &str) -> bool {
        self.catalog.schema_exists(schema)
    }

    fn relation_by_oid(&self, oid: Oid) -> Option<(String, String)> {
        self.catalog.relation_by_oid(oid)
    }

    fn relation_oid(&self, schema: &str, name: &str) -> Option<Oid> {
        self.catalog.relation_oid(schema, name)
    }
}
