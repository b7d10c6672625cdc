//! FROM items.

use std::sync::Arc;

use arrow::datatypes::DataType;
use binder::incremental;
use binder::schema::{ROW_KEY, ROW_XMIN, RelationInfo, RelationKind, ViewInfo};
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::Expr;
use functions::collation::Derivation;
use functions::typed_expr::TypedExpr;
use tree::stored::encode_query;
use tree::{ColumnRef, FromItem, Item, ItemId, RelationRef, SourceKind};

use crate::accesses::AccessKind;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::placeholders::IN_FROM;
use crate::context::plan::{Plan, one_row};
use crate::context::providers::source_of;
use crate::context::relation::{Output, Relation};
use crate::context::scope::{Scope, ScopeColumn, ScopeRow, ScopeTable, Source, attnums};
use crate::context::{Compiler, system_columns};
use crate::error::{CompileError, Result};
use crate::query::set_returning::FunctionItem;

impl Compiler<'_> {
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
            whole = Some(self.item_with_joins(left, item, outer, ctes)?);
        }
        Ok(whole.unwrap_or_else(|| Source { plan: one_row(), scope: Scope::default() }))
    }

    pub(crate) fn factor(
        &self,
        factor: &tree::Source,
        outer: Option<&Environment<'_>>,
        ctes: Option<&Ctes<'_>>,
    ) -> Result<Source> {
        let (item, missing) = (&*factor.item, || Report::internal("a source is not in scope"));
        let relation = match &factor.kind {
            SourceKind::ChangedRows => {
                return Ok(self.rules.borrow().last().ok_or_else(missing)?.2.clone());
            }
            SourceKind::Relation(relation, sample) => {
                let source = self.named(*relation, item, outer)?;
                return sample.iter().try_fold(source, |source, it| {
                    self.sampled(source, (*relation, it), (outer, ctes))
                });
            }
            SourceKind::Joined(joins, shown) => {
                let source = self.item_with_joins(None, joins, outer, ctes)?;
                let Some(shown) = shown else { return Ok(source) };
                let column = |it: &ColumnRef| {
                    source.scope.table(it.item).ok_or_else(missing)?.column(it.number).cloned()
                };
                let mut table =
                    ScopeTable::of(item, shown.iter().map(column).collect::<Result<_>>()?);
                let inner = source.scope.tables.iter().flat_map(ScopeTable::rows_to_lock);
                table.inner_rows = Some(inner.collect());
                table.is_join = true;
                return Ok(Source { plan: source.plan, scope: table.into() });
            }
            SourceKind::Functions { calls, with_ordinality } => {
                let item = FunctionItem { calls, item, with_ordinality: *with_ordinality };
                return Ok(self.function_source(&item, outer, ctes)?.0);
            }
            SourceKind::Cte(id) => {
                let (cte, seen) = ctes.and_then(|ctes| ctes.find(*id)).ok_or_else(missing)?;
                self.with_all_effects(self.cte_relation(&cte, &seen)?)
            }
            SourceKind::Given(name) => self.program_rows(name, item),
            SourceKind::Subquery(query) => self.query(query, outer, ctes)?,
            SourceKind::JsonTable { document, path, clauses } => self.json_table(
                document,
                path,
                clauses,
                &Environment::new(&Scope::default(), outer, ctes, IN_FROM),
            )?,
        };
        Ok(as_item(Relation { plan: self.with_effects(relation.plan)?, ..relation }, item))
    }

    /// A table or a view, with the rows that its policies show.
    fn named(
        &self,
        relation: RelationRef,
        item: &Item,
        outer: Option<&Environment<'_>>,
    ) -> Result<Source> {
        let info = self.relation(relation)?;
        self.note_use(info.oid, AccessKind::Select, []);
        let (plan, table) = self.locked_view(&info, item)?.map_or_else(|| self.scan(&info), Ok)?;
        let commands: &[char] =
            if outer.is_none() && self.locks(item) { &['r', 'w'] } else { &['r'] };
        Ok(Source {
            plan: self.secured(plan, &table, &info, commands)?,
            scope: table.called(item).into(),
        })
    }

    /// Rows that the program around the statement has under a name.
    fn program_rows(&self, name: &str, item: &Item) -> Relation {
        let types: Vec<SqlType> = item.columns.iter().map(|column| column.ty).collect();
        let plan = self.given_rows(&syntax::variables::rows_of(name), &types);
        let row = self.names.and_then(|names| names.rows(name));
        let mut fields = row.into_iter().flat_map(|row| row.definition().visible());
        let output = |(column, ty)| {
            let collation = fields.next().and_then(|(_, field)| field.collation);
            let collation = collation.map_or(Derivation::Default, Derivation::Implicit);
            let value = TypedExpr::new(Expr::Column(column), ty).collated(collation);
            Output { name: String::new(), value, origin: None }
        };
        Relation { columns: plan.names().into_iter().zip(types).map(output).collect(), plan }
    }

    /// Notes a materialized view that has not been filled, and refuses to lock rows in any.
    fn check_materialized(&self, info: &RelationInfo) -> Result<()> {
        if info.view.as_ref().is_some_and(|view| !view.is_populated) {
            self.accesses.borrow_mut().unpopulated.get_or_insert_with(|| info.name.clone());
        }
        if self.locks_rows.get() {
            let message = format!("cannot lock rows in materialized view \"{}\"", info.name);
            return Err(CompileError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        Ok(())
    }

    /// The query that an incremental view is read by, unless its stored rows will do.
    fn computed_view(&self, info: &RelationInfo) -> Result<Option<Arc<ViewInfo>>> {
        let Some(view) = info.view.as_ref().filter(|view| view.is_incremental) else {
            return Ok(None);
        };
        let has = |name: &str| self.names.is_some_and(|names| names.rows(name).is_some());
        if has(&incremental::corrections(info.oid)[0]) {
            let bind = || self.binder().in_definition(&[]).statement(&incremental::corrected(info));
            let query = encode_query(self.in_definition(bind)?)?;
            return Ok(Some(Arc::new(ViewInfo { query, ..ViewInfo::clone(view) })));
        }
        Ok((!has(&incremental::stored(info.oid))).then(|| Arc::clone(view)))
    }

    /// A scan of a relation, under a new name in the plan.
    pub(crate) fn scan(&self, info: &RelationInfo) -> Result<(Plan, ScopeTable)> {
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
            if let Some(view) = self.computed_view(info)? {
                return self.view(info, &view);
            }
        }
        let alias = TableReference::bare(self.unique("r"));
        let source = source_of(info.tree.as_ref().unwrap_or(&info.source))
            .ok_or_else(|| Report::internal("a relation without a source"))?;
        let plan = self.scan_plan(&source, &alias);
        let columns = info.columns.iter().map(|column| {
            let expr = Expr::Column(Column::new(Some(alias.clone()), column.name.clone()));
            ScopeColumn {
                name: column.name.clone(),
                value: TypedExpr::new(expr, column.ty)
                    .collated(column.collation.map_or_else(Default::default, Derivation::Implicit)),
                arrow: column.ty.arrow(),
                origin: Some((info.oid, column.attnum)),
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
            id: ItemId::default(),
            name: info.name.clone(),
            columns: columns.collect(),
            attnums: attnums(info),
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

            inner_rows: None,
            is_join: false,
            optional: false,
        };
        Ok((plan, table))
    }
}

/// The columns of a compiled query as a FROM item's.
pub(crate) fn scope_columns(relation: &Relation) -> Vec<ScopeColumn> {
    let shown = |output: &Output| ScopeColumn {
        name: output.name.clone(),
        value: output.value.clone(),
        arrow: relation.plan.arrow_type(&output.value),
        origin: output.origin,
    };
    relation.columns.iter().map(shown).collect()
}

/// A query's rows as an item of FROM.
pub(super) fn as_item(relation: Relation, item: &Item) -> Source {
    Source { scope: ScopeTable::of(item, scope_columns(&relation)).into(), plan: relation.plan }
}
