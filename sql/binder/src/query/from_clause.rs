//! FROM items.

use std::sync::Arc;

use arrow::datatypes::DataType;
use common::composites::{Attribute, RowDefinition, RowType, row_type_oids};
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::{Expr, LogicalPlan, TableScanBuilder};
use functions::collation::Derivation;
use functions::context::{ParameterTypes, SessionSettings};
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::{self, Alias, FromItem, Ident, ObjectName, RelationName, SourceKind};

use crate::accesses::AccessKind;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::relation::{Output, Relation, one_row};
use crate::context::scope::{Scope, ScopeColumn, ScopeRow, ScopeTable, Source, rename_scope};
use crate::context::{Binder, system_columns};
use crate::error::{BindError, Result};
use crate::incremental;
use crate::query::set_returning::FunctionItem;
use crate::schema::{CatalogView, ROW_KEY, ROW_XMIN, RelationInfo, RelationKind, ViewInfo};

impl Binder<'_> {
    /// The FROM clause: its items joined in order. None: one row without columns.
    pub(crate) fn sources(
        &self,
        items: &[FromItem],
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Source> {
        let mut whole: Option<Source> = None;
        for item in items {
            let left = whole.take();
            whole = Some(
                self.item_with_joins(left, item, outer, ctes)
                    .map_err(|error| self.out_of_reach(items, error))?,
            );
        }
        Ok(whole.unwrap_or_else(|| Source { plan: one_row(), scope: Scope::default() }))
    }

    /// The plan with one more column, the others as they are.
    pub(crate) fn extend(
        &self,
        plan: LogicalPlan,
        value: TypedExpr,
    ) -> Result<(LogicalPlan, TypedExpr)> {
        let alias = TableReference::bare(self.unique("x"));
        let name = crate::context::plan_name("", alias.table());
        let column = Column::new(Some(alias), name);
        Ok((
            crate::context::relation::with_column(plan, column.clone(), value.expr)?,
            TypedExpr { expr: Expr::Column(column), ..value },
        ))
    }

    pub(crate) fn factor(
        &self,
        factor: &ast::Source,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Source> {
        let alias = factor.alias.as_ref();
        match &factor.kind {
            SourceKind::Relation(name, _) if let Some(rows) = self.rows_of_rule(&name.name) => {
                Ok(rows)
            }
            SourceKind::Relation(name, sample) => {
                let source = self.named(name, alias, outer, ctes)?;
                match sample {
                    Some(sample) => self.sampled(source, sample, (outer, ctes)),
                    None => Ok(source),
                }
            }
            SourceKind::Subquery(query) => {
                // Without an alias, no qualified name reaches its columns.
                let nameless = Alias { name: Ident::new(""), columns: Vec::new() };
                self.aliased(self.query(query, outer, ctes)?, alias.unwrap_or(&nameless))
            }
            SourceKind::Joined(item) => {
                let source = self.item_with_joins(None, item, outer, ctes)?;
                let Some(alias) = alias else { return Ok(source) };
                let columns: Vec<ScopeColumn> = source.scope.star().cloned().collect();
                // The aliases go by position, which would shift if one of these columns were
                // dropped.
                columns.iter().take(alias.columns.len()).for_each(|it| self.note_dependency(it));
                let mut table =
                    ScopeTable { name: alias.name.name.clone(), columns, ..ScopeTable::default() };
                rename_scope(&mut table, alias)?;
                Ok(Source { plan: source.plan, scope: Scope { tables: vec![table] } })
            }
            SourceKind::Functions { calls, with_ordinality, .. } => {
                let item = FunctionItem { calls, alias, with_ordinality: *with_ordinality };
                Ok(self.function_source(&item, outer, ctes)?.0)
            }
        }
    }

    pub(super) fn aliased(&self, relation: Relation, alias: &Alias) -> Result<Source> {
        let relation = Self::with_effects(self.settled(relation)?)?;
        let mut table = ScopeTable {
            name: alias.name.name.clone(),
            columns: scope_columns(&relation)?,
            ..ScopeTable::default()
        };
        rename_scope(&mut table, alias)?;
        Ok(Source { plan: relation.plan, scope: Scope { tables: vec![table] } })
    }

    /// The volatile columns of a subquery are computed whether or not they are read: a
    /// condition that always holds does.
    pub(super) fn with_effects(relation: Relation) -> Result<Relation> {
        fn is_volatile(plan: &LogicalPlan, column: &Column) -> bool {
            match plan {
                LogicalPlan::Projection(projection) => {
                    projection.schema.maybe_index_of_column(column).is_some_and(|at| {
                        let value = &projection.expr[at];
                        value.is_volatile()
                            || value
                                .column_refs()
                                .iter()
                                .any(|below| is_volatile(&projection.input, below))
                    })
                }
                LogicalPlan::Limit(_) | LogicalPlan::Sort(_) => {
                    is_volatile(plan.inputs()[0], column)
                }
                _ => false,
            }
        }
        let columns = relation.columns.iter().filter_map(|column| column.value.expr.try_as_col());
        let read = |column: &Column| Expr::Column(column.clone()).is_null().is_not_null();
        let all = datafusion::logical_expr::utils::conjunction(
            columns.filter(|column| is_volatile(&relation.plan, column)).map(read),
        );
        Ok(Relation {
            plan: all.into_iter().try_fold(relation.plan, crate::context::relation::filter)?,
            columns: relation.columns,
        })
    }

    /// Unknown literals among the output columns become text, as PostgreSQL makes them in
    /// subqueries.
    pub(crate) fn settled(&self, relation: Relation) -> Result<Relation> {
        if relation.columns.iter().all(|c| c.value.ty.scalar != Scalar::Unknown) {
            return Ok(relation);
        }
        let cx = self.cx();
        let columns = relation
            .columns
            .into_iter()
            .map(|c| Ok(Output { value: resolve::settle_unknown(&cx, c.value.clone())?, ..c }));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        self.project(relation.plan, columns)
    }

    /// A table, a view of the system, or a WITH query.
    fn named(
        &self,
        relation: &RelationName,
        alias: Option<&Alias>,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Source> {
        let name = &relation.name;
        if let (Some(ident), Some(ctes)) = (name.single(), ctes)
            && let Some((cte, seen)) = ctes.find(&ident.name)
        {
            let relation = Self::with_effects(self.settled(self.cte_relation(&cte, &seen)?)?)?;
            let mut table = ScopeTable {
                name: ident.name.clone(),
                columns: scope_columns(&relation)?,
                ..ScopeTable::default()
            };
            if let Some(alias) = alias {
                table.name = alias.name.name.clone();
                rename_scope(&mut table, alias)?;
            }
            table.system = table.columns.split_off(table.columns.len() - cte.hidden);
            return Ok(Source { plan: relation.plan, scope: Scope { tables: vec![table] } });
        }
        if let Some(source) = self.program_rows(name, alias)? {
            return Ok(source);
        }
        let info = self.relation(relation)?;
        self.note_use(info.oid, AccessKind::Select, []);
        let (plan, mut table) = self.scan(&info)?;
        let commands: &[char] =
            if outer.is_none() && self.locks(name, alias) { &['r', 'w'] } else { &['r'] };
        let plan = self.secured(plan, &table, &info, commands)?;
        self.named_as_in_view(name, &info, &mut table)?;
        if let Some(alias) = alias {
            table.name = alias.name.name.clone();
            table.schema = None;
            rename_scope(&mut table, &self.alias_in_view(&info, alias))?;
        }
        Ok(Source { plan, scope: Scope { tables: vec![table] } })
    }

    /// Rows that the program around the statement has under a name.
    fn program_rows(&self, name: &ObjectName, alias: Option<&Alias>) -> Result<Option<Source>> {
        let (Some(ident), Some(names)) = (name.single(), self.names) else { return Ok(None) };
        let Some((name, row)) = Some(ident.name.clone())
            .filter(|name| incremental::of_stored(name).is_none())
            .and_then(|name| names.rows(&name).map(|row| (name, row)))
        else {
            return Ok(None);
        };
        let attributes: Vec<(String, SqlType)> =
            row.definition().visible().map(|(_, a)| (a.name.clone(), a.ty)).collect();
        let types: Vec<SqlType> = attributes.iter().map(|(_, ty)| *ty).collect();
        let plan = self.given_rows(&syntax::variables::rows_of(&name), &types)?;
        let columns =
            plan.schema().columns().into_iter().zip(attributes).map(|(column, (name, ty))| {
                ScopeColumn {
                    name,
                    value: TypedExpr::new(Expr::Column(column), ty),
                    arrow: ty.arrow(),
                    origin: None,
                    merged: false,
                }
            });
        let mut table = ScopeTable {
            name,
            columns: columns.collect(),
            row_type: Some(row),
            ..ScopeTable::default()
        };
        if let Some(alias) = alias {
            table.name = alias.name.name.clone();
            rename_scope(&mut table, alias)?;
        }
        Ok(Some(Source { plan, scope: Scope { tables: vec![table] } }))
    }

    /// The relation of a name, found through the search path.
    pub(crate) fn relation(&self, relation: &RelationName) -> Result<Arc<RelationInfo>> {
        let RelationName { name, is_only } = relation;
        let parts = name.parts();
        // What a client writes names nothing by its oid.
        let is_reference = self.is_own || !self.views.borrow().is_empty();
        if let Some(oid) = crate::view::defined(name)?.filter(|_| is_reference) {
            let named = self
                .view
                .relation_by_oid(oid)
                .and_then(|(schema, relation)| self.view.relation(&schema, &relation));
            let info = named.ok_or_else(|| {
                BindError::new(SqlState::UNDEFINED_TABLE, "the materialized view has gone")
            })?;
            return Ok(Arc::new(RelationInfo {
                kind: RelationKind::View,
                ..RelationInfo::clone(&info)
            }));
        }
        if let ([only], true) = (parts.as_slice(), is_reference)
            && let Some((schema, view)) =
                incremental::of_stored(only).and_then(|it| self.view.relation_by_oid(it))
            && let Some(info) = self.view.relation(&schema, &view)
        {
            return Ok(Arc::new(RelationInfo { view: None, ..RelationInfo::clone(&info) }));
        }
        let found = match parts.as_slice() {
            [_] if is_reference && crate::view::referenced(name)?.is_some() => {
                let named =
                    crate::view::referenced(name)?.and_then(|oid| self.view.relation_by_oid(oid));
                named.and_then(|(schema, relation)| self.view.relation(&schema, &relation))
            }
            [relation] => self
                .settings
                .relation_schemas()
                .find_map(|schema| self.view.relation(schema, relation)),
            [schema, relation] => self.view.relation(self.settings.schema_meant(schema), relation),
            [database, schema, relation] if **database == *self.settings.database => {
                self.view.relation(self.settings.schema_meant(schema), relation)
            }
            _ => return Err(self.foreign_name(name, &parts)),
        };
        self.refuse_temporary_of_others(&parts)?;
        if let [.., schema, _] = parts.as_slice() {
            self.refuse_barred(self.settings.schema_meant(schema))
                .map_err(|it| it.at(name.span()))?;
        }
        let found = found.map(|info| self.in_version(info)).map(|info| {
            match *is_only && info.tree.is_some() {
                true => Arc::new(RelationInfo {
                    tree: None,
                    is_declaratively_partitioned: false,
                    ..RelationInfo::clone(&info)
                }),
                false => info,
            }
        });
        found.ok_or_else(|| {
            let shown = parts.join(".");
            let error = BindError::new(
                SqlState::UNDEFINED_TABLE,
                format!("relation \"{shown}\" does not exist"),
            );
            error.at(name.span())
        })
    }

    /// A name of too many parts, or of another database's relation.
    pub(crate) fn foreign_name(&self, name: &ObjectName, parts: &[String]) -> BindError {
        let shown = parts.join(".");
        let error = if parts.len() == 3 {
            let message = format!("cross-database references are not implemented: \"{shown}\"");
            BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        } else {
            BindError::new(
                SqlState::SYNTAX_ERROR,
                format!("improper qualified name (too many dotted names): {shown}"),
            )
        };
        error.at(name.span())
    }

    /// Refuses to read a materialized view that has not been filled, or to lock rows in one.
    fn check_materialized(&self, info: &RelationInfo) -> Result<()> {
        if info.view.as_ref().is_some_and(|view| !view.is_populated) {
            let message = format!("materialized view \"{}\" has not been populated", info.name);
            let report = Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
            return Err(report.with_hint("Use the REFRESH MATERIALIZED VIEW command.").into());
        }
        if self.locks_rows.get() {
            let message = format!("cannot lock rows in materialized view \"{}\"", info.name);
            return Err(BindError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        Ok(())
    }

    /// The query that an incremental view is read by, unless its stored rows will do.
    fn computed_view(&self, info: &RelationInfo) -> Option<Arc<ViewInfo>> {
        let view = info.view.as_ref().filter(|view| view.is_incremental)?;
        let has = |name: &str| self.names.is_some_and(|names| names.rows(name).is_some());
        if has(&incremental::corrections(info.oid)[0]) {
            return Some(Arc::new(ViewInfo {
                query: incremental::corrected(info).to_string(),
                ..ViewInfo::clone(view)
            }));
        }
        (!has(&incremental::stored(info.oid))).then(|| Arc::clone(view))
    }

    /// 0A000 for a relation in the schema of another session's temporary objects.
    fn refuse_temporary_of_others(&self, parts: &[String]) -> Result<()> {
        let is_foreign = |schema: &str| {
            schema.starts_with("pg_temp_")
                && self.settings.temporary_schema.as_deref() != Some(schema)
        };
        match parts {
            [.., schema, _] if is_foreign(schema) => Err(BindError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "cannot access temporary tables of other sessions",
            )),
            _ => Ok(()),
        }
    }

    /// A scan of a relation, under a new name in the plan.
    pub(crate) fn scan(&self, info: &RelationInfo) -> Result<(LogicalPlan, ScopeTable)> {
        if let Some(view) = info.view.as_ref().filter(|_| info.kind == RelationKind::View) {
            if self.locks_rows.get()
                && let Some((plan, table)) = self.lockable_view(info, view)?
                && table.row.is_some()
            {
                return Ok((self.in_view_order(plan, info, &table)?, table));
            }
            return self.view(info, view);
        }
        if info.kind == RelationKind::MaterializedView {
            self.check_materialized(info)?;
            if let Some(view) = self.computed_view(info) {
                return self.view(info, &view);
            }
        }
        let alias = TableReference::bare(self.unique("r"));
        let source = info.tree.as_ref().unwrap_or(&info.source);
        let plan = LogicalPlan::TableScan(
            TableScanBuilder::new(alias.clone(), Arc::clone(source)).build()?,
        );
        let columns = info.columns.iter().map(|column| {
            let expr = Expr::Column(Column::new(Some(alias.clone()), column.name.clone()));
            ScopeColumn {
                name: column.name.clone(),
                value: TypedExpr::new(expr, column.ty)
                    .collated(column.collation.map_or_else(Default::default, Derivation::Implicit)),
                arrow: column.ty.arrow(),
                origin: Some((info.oid, column.attnum)),
                merged: false,
            }
        });
        let primary = info
            .unique_keys
            .iter()
            .find(|k| k.is_primary)
            .map(|k| k.attnums.as_slice())
            .unwrap_or_default();
        let position = |attnum: &i16| info.columns.iter().position(|c| c.attnum == *attnum);
        let mut system = system_columns::of_scan(info, &alias);
        if info.kind == RelationKind::MaterializedView && info.view.is_none() {
            let key = Expr::Column(Column::new(Some(alias.clone()), ROW_KEY));
            system
                .push(system_columns::named(incremental::KEY, TypedExpr::new(key, Scalar::Bytea)));
        }
        let table = ScopeTable {
            schema: Some(info.schema.clone()),
            name: info.name.clone(),
            columns: columns.collect(),
            joined: Vec::new(),
            beneath: [(ROW_KEY, DataType::Binary), (ROW_XMIN, DataType::UInt32)]
                .map(|(name, ty)| (Column::new(Some(alias.clone()), name), ty))
                .into(),
            system,
            primary_key: primary.iter().filter_map(position).collect(),
            row: (info.kind == RelationKind::Table).then_some(ScopeRow {
                reference: alias,
                relation: info.oid,
                has_descendants: info.tree.is_some(),
            }),
            is_value: false,
            row_type: Some(self.row_type(info)),
            optional: false,
        };
        Ok((plan, table))
    }

    /// The type of a relation's rows.
    pub(crate) fn row_type(&self, info: &RelationInfo) -> RowType {
        self.settings
            .types
            .of_relation(info.oid)
            .and_then(|ty| ty.rows())
            .unwrap_or_else(|| system_row_type(info))
    }
}

/// The type of the rows of a relation of the system.
fn system_row_type(info: &RelationInfo) -> RowType {
    let (oid, array_oid) = row_type_oids(info.oid);
    let last = info.columns.iter().map(|column| column.attnum).max().unwrap_or(0);
    let attribute = |attnum: i16| match info.columns.iter().find(|column| column.attnum == attnum) {
        Some(column) => Attribute {
            name: column.name.clone(),
            ty: column.ty,
            domain: None,
            dropped: false,
            collation: column.collation,
        },
        None => Attribute {
            name: String::new(),
            ty: Scalar::Int4.into(),
            domain: None,
            dropped: true,
            collation: None,
        },
    };
    let display_name = types::text::quoting::quote_ident(&info.name);
    let in_path = matches!(info.schema.as_str(), "public" | "pg_catalog");
    let display_name = if in_path {
        display_name
    } else {
        format!("{}.{display_name}", types::text::quoting::quote_ident(&info.schema))
    };
    let attributes = (1..=last).map(attribute).collect();
    RowType::intern(RowDefinition {
        oid,
        array_oid,
        name: info.name.clone(),
        display_name,
        attributes,
    })
}

/// The columns of a bound query as a FROM item's.
pub(crate) fn scope_columns(relation: &Relation) -> Result<Vec<ScopeColumn>> {
    let column = |output: &Output| {
        Ok(ScopeColumn {
            name: output.name.clone(),
            value: output.value.clone(),
            arrow: crate::context::relation::arrow_type(&output.value, &relation.plan)?,
            origin: output.origin,
            merged: false,
        })
    };
    relation.columns.iter().map(column).collect()
}

/// Gives a WITH query's columns the names of its column list.
pub(crate) fn rename_columns(columns: &mut [Output], alias: &Alias) -> Result<()> {
    if alias.columns.len() > columns.len() {
        let (name, available) = (alias.name.name.clone(), columns.len());
        let message = format!(
            "WITH query \"{name}\" has {available} columns available but {} columns specified",
            alias.columns.len()
        );
        return Err(BindError::new(SqlState::INVALID_COLUMN_REFERENCE, message).at(alias.name.span));
    }
    for (column, new) in columns.iter_mut().zip(&alias.columns) {
        column.name.clone_from(&new.name);
    }
    Ok(())
}

/// The relation that a name stands for: COPY names one without a query around it.
pub fn find_relation(
    name: &ObjectName,
    view: &dyn CatalogView,
    settings: &SessionSettings,
) -> Result<Arc<RelationInfo>> {
    let parameters = ParameterTypes::default();
    let binder = Binder::new(view, settings, &parameters, 0);
    binder.relation(&name.clone().into())
}
