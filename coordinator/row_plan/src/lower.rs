//! From a bound plan to its logical form ([`crate::relation`]).
//!
//! `expressions` translates expressions and their subqueries, and `constants` simplifies them.
//! `conditions`, `joins`, `aggregates` and `operators` have the operators.

mod aggregates;
mod conditions;
mod constants;
mod expressions;
mod joins;
mod operators;

use std::ops::Range;
use std::sync::Arc;

use arrow::datatypes::FieldRef;
use catalog::state::CatalogState;
use common::ids::Oid;
use common::row::TABLE_OID;
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::{DFSchemaRef, ScalarValue};
use datafusion::datasource::{MemTable, source_as_provider};
use datafusion::error::Result;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, TableScan, lit};
use functions::effects::plan_has_part;
use functions::evaluation::barrier::Barrier;
use functions::evaluation::call_order::RowCalls;
use functions::evaluation::live_settings;
use functions::routines::has_call;
use query::access::table::PartitaTable;
use query::access::table_tree::TableTree;
use query::planner::is_cacheable;
use query::system::SystemTable;

use crate::access::estimate::Estimator;
use crate::relation::{
    Item, Query, Relation, Subquery, Symbols, SystemItem, TableItem, Usage, with_stack,
};
use crate::slots::{Slot, SlotName, column, columns, not_covered};

/// Columns of columns may double an expression at each level. Once so many parts were copied, each
/// projection computes its columns.
const COPIED_MAX: usize = 50_000;
/// The rows of a table provider that does not know them.
const PROVIDED_ROWS: usize = 1_000;

/// The new rows of a recursion.
enum WorkTable {
    /// One of them, in these slots.
    Row(Vec<Slot>),
    /// All of them, with a list for each column.
    Lists(Vec<Slot>),
}

/// The columns of an operator's input, as expressions over slots.
struct Scope {
    schema: DFSchemaRef,
    values: Vec<Expr>,
    /// The scalar subqueries so far. The compiler repeats one for each column that it assigns.
    subqueries: Vec<(Arc<LogicalPlan>, Expr)>,
}

struct Lowering<'a> {
    catalog: &'a CatalogState,
    props: &'a ExecutionProps,
    symbols: Symbols,
    /// The innermost last.
    scopes: Vec<Scope>,
    work_tables: Vec<(String, WorkTable)>,
    /// The names of the tables so far, which EXPLAIN distinguishes by numbers.
    tables: Vec<String>,

    /// Parts of expressions that were copied to where their columns are used.
    copied: usize,
    estimator: &'a Estimator<'a>,
    volatile_calls: RowCalls,
    /// The statement calls `set_config`, so a STABLE function may change its answer.
    changes_settings: bool,
}

/// The logical form of a plan.
pub(crate) fn lower<'a>(
    plan: &LogicalPlan,
    estimator: &'a Estimator<'a>,
) -> Result<(Query, Symbols)> {
    let sets = |part: &Expr| part.is_volatile_node() && live_settings::affected_by(part).is_some();
    let mut lowering = Lowering {
        catalog: estimator.catalog,
        props: estimator.props,
        symbols: Symbols::default(),
        scopes: Vec::new(),
        work_tables: Vec::new(),
        tables: Vec::new(),

        copied: 0,
        estimator,
        volatile_calls: RowCalls::default(),
        changes_settings: plan_has_part(plan, sets),
    };
    let query = lowering.operator(plan)?;
    let Lowering { mut symbols, volatile_calls, .. } = lowering;
    symbols.interleaves = volatile_calls.interleave();
    // A parameter or a stable function may yet rule out the branch with the constant.
    symbols.checks_constants = symbols.checks_constants
        && is_cacheable(plan)
        && !plan_has_part(plan, |part| matches!(part, Expr::Placeholder(_)));
    Ok((query, symbols))
}

impl Lowering<'_> {
    /// Gives some outputs slots of their own.
    fn computed(
        &mut self,
        input: Relation,
        outputs: &mut [Expr],
        schema: &DFSchemaRef,
        wanted: impl Fn(&Symbols, &Expr) -> bool,
    ) -> Relation {
        let mut values = Vec::new();
        for (output, field) in outputs.iter_mut().zip(schema.fields()) {
            if !wanted(&self.symbols, output) {
                continue;
            }
            let slot = self
                .symbols
                .slots
                .add(field.data_type().clone(), SlotName::Value(Box::new(output.clone())));
            values.push((slot, std::mem::replace(output, column(slot))));
        }
        if values.is_empty() { input } else { Relation::Compute { input: Box::new(input), values } }
    }

    fn query(&mut self, plan: &LogicalPlan) -> Result<Query> {
        let query = with_stack(|| self.operator(plan))?;
        if query.outputs.len() == plan.schema().fields().len() {
            Ok(query)
        } else {
            not_covered("these columns")
        }
    }

    /// A query that has the same rows each time that it is read.
    fn repeatable(&mut self, plan: &LogicalPlan) -> Result<Query> {
        let query = self.query(plan)?;
        if self.symbols.has_volatile_calls && Usage::of_query(&self.symbols, &query).is_volatile {
            self.materialized(query)
        } else {
            Ok(query)
        }
    }

    fn materialized(&mut self, mut query: Query) -> Result<Query> {
        let width = query.outputs.len();
        // It is known by its first slot, so it needs one.
        query.outputs.extend((width == 0).then(|| lit(true)));
        let slots: Vec<Slot> =
            query.outputs.iter().map(|value| self.slot_of_value(value)).collect::<Result<_>>()?;
        let outputs = columns(&slots[..width]);
        let rows = Arc::new(Subquery::new(query, &self.symbols));
        Ok(Query { outputs, relation: Relation::Materialized { rows, slots } })
    }

    fn operator(&mut self, plan: &LogicalPlan) -> Result<Query> {
        match plan {
            LogicalPlan::TableScan(scan) => self.scan(scan),
            LogicalPlan::Projection(projection) => {
                let input = self.query(&projection.input)?;
                self.projection(projection, input)
            }
            LogicalPlan::Filter(filter) => {
                let Query { relation, outputs } = self.query(&filter.input)?;
                let (relation, outputs) = self.within(filter.input.schema(), outputs, |this| {
                    this.filtered(relation, &filter.predicate)
                })?;
                Ok(Query { relation, outputs })
            }
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Subquery(subquery) => self.query(&subquery.subquery),
            LogicalPlan::SubqueryAlias(alias) => self.query(&alias.input),
            LogicalPlan::EmptyRelation(empty) if empty.produce_one_row => {
                Ok(Query { relation: Relation::unit(), outputs: Vec::new() })
            }
            LogicalPlan::EmptyRelation(empty) => {
                Ok(Query::union(Vec::new(), self.slots_of(&empty.schema), None))
            }
            LogicalPlan::Values(values) => self.values(values),
            LogicalPlan::Aggregate(aggregate) => self.aggregate(aggregate),
            LogicalPlan::Distinct(distinct) => self.distinct(distinct),
            LogicalPlan::Sort(sort) => self.sort(sort),
            LogicalPlan::Limit(limit) => self.limit(limit),
            LogicalPlan::Window(window) => self.window(window),
            LogicalPlan::Union(union) => self.union(union),
            LogicalPlan::Unnest(unnest) => self.unnest(unnest),
            LogicalPlan::RecursiveQuery(recursion) => self.recursion(recursion),
            _ if let Some(beneath) = Barrier::beneath(plan) => {
                self.symbols.has_barriers = true;
                let Query { relation, outputs } = self.query(beneath)?;
                Ok(Query { relation: relation.behind_barrier(), outputs })
            }
            _ => not_covered("this operator"),
        }
    }

    /// Does something where the columns of a schema have these values, and gives the values back.
    fn within<T>(
        &mut self,
        schema: &DFSchemaRef,
        values: Vec<Expr>,
        work: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, Vec<Expr>)> {
        self.scopes.push(Scope { schema: Arc::clone(schema), values, subqueries: Vec::new() });
        let done = work(self);
        let values = self.scopes.pop().map(|scope| scope.values).unwrap_or_default();
        Ok((done?, values))
    }

    /// Volatile outputs are computed here, in their order with the functions and subqueries that
    /// could see their effects. All others are computed where they are used.
    fn projection(&mut self, projection: &Projection, input: Query) -> Result<Query> {
        let all = |this: &mut Self| this.exprs(&projection.expr);
        let (mut outputs, _) = self.within(projection.input.schema(), input.outputs, all)?;
        let mut relation = input.relation;
        if self.changes_settings || outputs.iter().any(|output| self.symbols.is_volatile(output)) {
            let is_ordered = |symbols: &Symbols, output: &Expr| {
                symbols.is_volatile(output) || has_call(output) || symbols.has_subquery(output)
            };
            relation = self.computed(relation, &mut outputs, &projection.schema, is_ordered);
        }
        if self.copied > COPIED_MAX {
            let is_computed = |_: &Symbols, output: &Expr| {
                output.any_column_refs() && output.try_as_col().is_none()
            };
            relation = self.computed(relation, &mut outputs, &projection.schema, is_computed);
        }
        Ok(Query { relation, outputs })
    }

    /// A slot for each column of a schema.
    fn slots_of(&mut self, schema: &DFSchemaRef) -> Vec<Slot> {
        let fields = schema.fields().iter();
        fields
            .map(|field| {
                self.symbols.slots.add(
                    field.data_type().clone(),
                    SlotName::Plain(query::describe::name(field.name())),
                )
            })
            .collect()
    }

    fn scan(&mut self, scan: &TableScan) -> Result<Query> {
        let provider = source_as_provider(&scan.source)?;
        if let Some(table) = provider.downcast_ref::<PartitaTable>() {
            return self.table(scan, table.oid());
        }
        if let Some(tree) = provider.downcast_ref::<TableTree>() {
            let item = self.table_item(scan, tree.oid())?;
            let outputs = (item.first..=item.oid_slot()).map(column).collect();
            return Ok(Query {
                relation: Relation::Tree { item, conditions: Vec::new() },
                outputs,
            });
        }
        if let Some(table) = provider.downcast_ref::<SystemTable>() {
            return Ok(self.system(scan, table));
        }
        if let Some(work) = provider.downcast_ref::<CteWorkTable>() {
            return self.work_table(work.name(), &scan.projected_schema);
        }
        let slots = self.slots_of(&scan.projected_schema);
        let outputs = columns(&slots);
        let relation = if provider.is::<MemTable>() {
            Relation::Given { name: scan.table_name.clone(), slots }
        } else {
            let known = provider.statistics().and_then(|known| known.num_rows.get_value().copied());
            let scan = Arc::new(LogicalPlan::TableScan(scan.clone()));
            Relation::Provided { scan, slots, rows: known.unwrap_or(PROVIDED_ROWS) as f64 }
        };
        Ok(Query { relation, outputs })
    }

    /// A slot for each of a table's columns.
    fn columns(&mut self, table: &str, fields: &[FieldRef]) -> Range<Slot> {
        let alias = match self.tables.iter().filter(|other| *other == table).count() {
            0 => table.to_owned(),
            before => format!("{table}_{before}"),
        };
        self.tables.push(table.to_owned());
        let first = self.symbols.slots.count();
        for field in fields {
            self.symbols.slots.add(
                field.data_type().clone(),
                SlotName::Column { table: alias.clone(), column: field.name().clone() },
            );
        }
        first..first + fields.len()
    }

    fn system(&mut self, scan: &TableScan, table: &SystemTable) -> Query {
        let slots = self.columns(table.name, scan.projected_schema.fields());
        let mut block = Relation::unit().into_block();
        block.items.push(Item::System(SystemItem { table: table.clone(), slots: slots.clone() }));
        let mut relation = Relation::Join(block);
        if !table.source.is_local() {
            // Other nodes are asked once, and not for each row: no condition passes a limit.
            relation = Relation::Limit { input: Box::new(relation), skip: None, fetch: None };
        }
        Query { relation, outputs: slots.map(column).collect() }
    }

    fn table_item(&mut self, scan: &TableScan, oid: Oid) -> Result<TableItem> {
        let Some(table) = self.catalog.table(oid) else {
            return not_covered("a table that is gone");
        };
        let positions: Vec<usize> = table
            .visible_columns()
            .filter_map(|column| usize::try_from(column.attnum - 1).ok())
            .collect();
        let first = self.columns(&table.name, scan.projected_schema.fields()).start;
        Ok(TableItem { table, first, positions, barriers: Vec::new() })
    }

    fn table(&mut self, scan: &TableScan, oid: Oid) -> Result<Query> {
        let item = self.table_item(scan, oid)?;
        let mut outputs: Vec<Expr> = item.slots().map(column).collect();
        let fields = scan.projected_schema.fields();
        if fields.get(outputs.len()).is_some_and(|field| field.name() == TABLE_OID) {
            outputs.push(lit(ScalarValue::UInt32(Some(oid.0))));
        }
        self.symbols.tables.push(item.clone());
        let mut block = Relation::unit().into_block();
        block.items.push(Item::Table(item));
        Ok(Query { relation: Relation::Join(block), outputs })
    }
}
