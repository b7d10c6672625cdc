//! From a bound plan to its logical form ([`crate::relation`]). Whatever has no such form is an
//! error, and DataFusion takes the statement.
//!
//! `expressions` translates expressions and their subqueries, `conditions` places conditions, and
//! `operators` has the operators that are no joins.

mod conditions;
mod expressions;
mod operators;

use std::ops::Range;
use std::sync::Arc;

use arrow::datatypes::FieldRef;
use catalog::state::CatalogState;
use common::ids::Oid;
use common::row::TABLE_OID;
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::{DFSchemaRef, JoinType, ScalarValue};
use datafusion::datasource::{MemTable, source_as_provider};
use datafusion::error::Result;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Projection, TableScan, lit};
use functions::evaluation::barrier::Barrier;
use query::access::table::PartitaTable;
use query::system::SystemTable;

use crate::expression::may_widen;
use crate::relation::{Item, Query, Relation, Symbols, SystemItem, TableItem, Usage};
use crate::slots::{Slot, SlotName, column, not_covered, slot_of};

/// Operators within each other. Planning and running recurse so deep.
const DEPTH_MAX: usize = 64;
/// Operators in all.
const OPERATORS_MAX: usize = 512;
/// Items of one block.
const ITEMS_MAX: usize = 24;

/// The columns of an operator's input, as expressions over slots.
struct Scope {
    schema: DFSchemaRef,
    values: Vec<Expr>,
}

struct Lowering<'a> {
    catalog: &'a CatalogState,
    props: &'a ExecutionProps,
    symbols: Symbols,
    /// The innermost last.
    scopes: Vec<Scope>,
    work_tables: Vec<(String, Vec<Slot>)>,
    /// The names of the tables so far, which EXPLAIN distinguishes by numbers.
    tables: Vec<String>,
    depth: usize,
    operators: usize,
    /// Parts of expressions that were copied to where their columns are used.
    copied: usize,
    /// Something volatile is computed below: nothing may be read any more.
    has_effects: bool,
}

/// The logical form of a plan.
pub(crate) fn lower(
    plan: &LogicalPlan,
    catalog: &CatalogState,
    props: &ExecutionProps,
) -> Result<(Query, Symbols)> {
    let mut lowering = Lowering {
        catalog,
        props,
        symbols: Symbols::default(),
        scopes: Vec::new(),
        work_tables: Vec::new(),
        tables: Vec::new(),
        depth: 0,
        operators: 0,
        copied: 0,
        has_effects: false,
    };
    let query = lowering.root(plan)?;
    Ok((query, lowering.symbols))
}

impl Lowering<'_> {
    /// The projections that a plan ends with. These alone may be volatile: by then all rows are
    /// read, and the plan will not be given up.
    fn root(&mut self, plan: &LogicalPlan) -> Result<Query> {
        let (mut projections, mut below) = (Vec::new(), plan);
        while let LogicalPlan::Projection(projection) = below {
            projections.push(projection);
            below = &projection.input;
        }
        let mut query = match below {
            LogicalPlan::Values(values) => self.values(values, true)?,
            other => self.query(other)?,
        };
        let is_written_out =
            matches!(below, LogicalPlan::Values(_) | LogicalPlan::EmptyRelation(_));
        for projection in projections.into_iter().rev() {
            query = self.projection(projection, query, true)?;
            if projection.expr.iter().any(Expr::is_volatile) {
                query = self.with_effects(projection, query)?;
            }
            // Values that turn out to be large are left to a plan that computes them a few at a
            // time.
            if self.has_effects && !is_written_out && projection.expr.iter().any(may_widen) {
                return not_covered("volatile values of any size");
            }
        }
        Ok(query)
    }

    /// Computes the other outputs first, and then the volatile ones.
    fn with_effects(
        &mut self,
        projection: &Projection,
        Query { mut relation, mut outputs }: Query,
    ) -> Result<Query> {
        for is_volatile in [false, true] {
            let wanted =
                |expr: &Expr| expr.is_volatile() == is_volatile && expr.as_literal().is_none();
            relation = self.computed(relation, &mut outputs, &projection.schema, wanted);
        }
        self.has_effects = true;
        Ok(Query { relation, outputs })
    }

    /// Gives some outputs slots of their own.
    fn computed(
        &mut self,
        input: Relation,
        outputs: &mut [Expr],
        schema: &DFSchemaRef,
        wanted: impl Fn(&Expr) -> bool,
    ) -> Relation {
        let mut values = Vec::new();
        for (output, field) in
            outputs.iter_mut().zip(schema.fields()).filter(|(output, _)| wanted(output))
        {
            let slot = self
                .symbols
                .slots
                .add(field.data_type().clone(), SlotName::Value(Box::new(output.clone())));
            values.push((slot, std::mem::replace(output, column(slot))));
        }
        if values.is_empty() { input } else { Relation::Compute { input: Box::new(input), values } }
    }

    fn query(&mut self, plan: &LogicalPlan) -> Result<Query> {
        (self.depth, self.operators) = (self.depth + 1, self.operators + 1);
        if self.depth > DEPTH_MAX || self.operators > OPERATORS_MAX {
            return not_covered("so large a plan");
        }
        let query = self.operator(plan)?;
        self.depth -= 1;
        let is_wide =
            matches!(&query.relation, Relation::Join(block) if block.items.len() > ITEMS_MAX);
        if is_wide || query.outputs.len() != plan.schema().fields().len() {
            not_covered("this join")
        } else {
            Ok(query)
        }
    }

    fn operator(&mut self, plan: &LogicalPlan) -> Result<Query> {
        match plan {
            LogicalPlan::TableScan(scan) => self.scan(scan),
            LogicalPlan::Projection(projection) => {
                let input = self.query(&projection.input)?;
                self.projection(projection, input, false)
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
            LogicalPlan::Values(values) => self.values(values, false),
            LogicalPlan::Aggregate(aggregate) => self.aggregate(aggregate),
            LogicalPlan::Distinct(distinct) => self.distinct(distinct),
            LogicalPlan::Sort(sort) => self.sort(sort),
            LogicalPlan::Limit(limit) => self.limit(limit),
            LogicalPlan::Window(window) => self.window(window),
            LogicalPlan::Union(union) => self.union(union),
            LogicalPlan::Unnest(unnest) => self.unnest(unnest),
            LogicalPlan::RecursiveQuery(recursion) => self.recursion(recursion),
            _ if let Some(beneath) = Barrier::beneath(plan) => {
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
        self.scopes.push(Scope { schema: Arc::clone(schema), values });
        let done = work(self);
        let values = self.scopes.pop().map(|scope| scope.values).unwrap_or_default();
        Ok((done?, values))
    }

    fn projection(
        &mut self,
        projection: &Projection,
        input: Query,
        may_be_volatile: bool,
    ) -> Result<Query> {
        let all = |this: &mut Self| {
            projection.expr.iter().map(|expr| this.translated(expr, may_be_volatile)).collect()
        };
        let (outputs, _) = self.within(projection.input.schema(), input.outputs, all)?;
        Ok(Query { relation: input.relation, outputs })
    }

    /// A slot for each column of a schema.
    fn slots_of(&mut self, schema: &DFSchemaRef) -> Vec<Slot> {
        let fields = schema.fields().iter();
        fields
            .map(|field| {
                self.symbols.slots.add(
                    field.data_type().clone(),
                    SlotName::Plain(query::explain::name(field.name())),
                )
            })
            .collect()
    }

    fn scan(&mut self, scan: &TableScan) -> Result<Query> {
        if scan.projection.is_some() || !scan.filters.is_empty() || scan.fetch.is_some() {
            return not_covered("an optimised scan");
        }
        let provider = source_as_provider(&scan.source)?;
        if let Some(table) = provider.downcast_ref::<PartitaTable>() {
            return self.table(scan, table.oid());
        }
        if let Some(table) =
            provider.downcast_ref::<SystemTable>().filter(|table| table.source.is_local())
        {
            return Ok(self.system(scan, table));
        }
        if let Some(work) = provider.downcast_ref::<CteWorkTable>()
            && let Some((_, slots)) = self.work_tables.iter().rfind(|(name, _)| name == work.name())
        {
            let outputs = slots
                .iter()
                .take(scan.projected_schema.fields().len())
                .copied()
                .map(column)
                .collect();
            return Ok(Query { relation: Relation::unit(), outputs });
        }
        if !provider.is::<MemTable>() {
            return not_covered("this relation");
        }
        let slots = self.slots_of(&scan.projected_schema);
        Ok(Query {
            outputs: slots.iter().copied().map(column).collect(),
            relation: Relation::Given { name: scan.table_name.clone(), slots },
        })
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
        Query { relation: Relation::Join(block), outputs: slots.map(column).collect() }
    }

    fn table(&mut self, scan: &TableScan, oid: Oid) -> Result<Query> {
        let Some(table) = self.catalog.table(oid) else {
            return not_covered("a table that is gone");
        };
        let positions: Vec<usize> = table
            .visible_columns()
            .filter_map(|column| usize::try_from(column.attnum - 1).ok())
            .collect();
        let fields = scan.projected_schema.fields();
        let slots = self.columns(&table.name, &fields[..fields.len().min(positions.len() + 3)]);
        let Some(first) = slots.clone().next() else { return not_covered("a table without keys") };
        let mut outputs: Vec<Expr> = slots.map(column).collect();
        if fields.get(outputs.len()).is_some_and(|field| field.name() == TABLE_OID) {
            outputs.push(lit(ScalarValue::UInt32(Some(oid.0))));
        }
        let mut block = Relation::unit().into_block();
        block.items.push(Item::Table(TableItem { table, first, positions, barriers: Vec::new() }));
        Ok(Query { relation: Relation::Join(block), outputs })
    }

    fn join(&mut self, join: &Join) -> Result<Query> {
        let (kept, other) = match join.join_type {
            JoinType::Inner | JoinType::Left if join.on.is_empty() => (&join.left, &join.right),
            JoinType::Right if join.on.is_empty() => (&join.right, &join.left),
            _ => return not_covered("this kind of join"),
        };
        let first = self.query(kept)?;
        let (second, kept_outputs) =
            self.within(kept.schema(), first.outputs, |this| this.query(other))?;
        let (mut block, mut other_outputs) = (first.relation.into_block(), second.outputs);
        let side_by_side = |other: &[Expr]| match join.join_type {
            JoinType::Right => [other, &kept_outputs].concat(),
            _ => [&kept_outputs, other].concat(),
        };
        let condition = join.filter.clone().unwrap_or_else(|| lit(true));
        if join.join_type == JoinType::Inner {
            let more = second.relation.into_block();
            block.items.extend(more.items);
            block.conditions.extend(more.conditions);
            let filtered = |this: &mut Self| this.filtered(Relation::Join(block), &condition);
            let (relation, outputs) =
                self.within(&join.schema, side_by_side(&other_outputs), filtered)?;
            return Ok(Query { relation, outputs });
        }
        let (matching, _) = self.within(&join.schema, side_by_side(&other_outputs), |this| {
            this.filtered(second.relation, &condition)
        })?;
        // All that the optional side gives must be NULL where it has no row.
        let made = Usage::of_relation(&self.symbols, &matching).made;
        let is_computed = |output: &Expr| slot_of(output).is_none_or(|slot| !made.contains(&slot));
        block.items.push(Item::Left(self.computed(
            matching,
            &mut other_outputs,
            other.schema(),
            is_computed,
        )));
        Ok(Query { relation: Relation::Join(block), outputs: side_by_side(&other_outputs) })
    }
}
