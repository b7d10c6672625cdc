//! The operators that rows come from.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use common::error::Report;
use common::types::SqlType;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::Expr;
use logical::RowSource;
use logical::nested::references;
use logical::relation::{Block, Item, Relation};
use logical::slots::{Slot, SlotSet, column};

use crate::context::plan::{Plan, PlanColumn, one_row};
use crate::context::{Compiler, needs_plan};
use crate::error::Result;

impl Compiler<'_> {
    /// A scan whose columns have the qualifier `alias`.
    pub(crate) fn scan_plan(&self, source: &RowSource, alias: &TableReference) -> Plan {
        let mut slots = self.slots.borrow_mut();
        let (first, (relation, names)) = (slots.count(), source.scan(&mut slots));
        let named = names.into_iter().zip(first..).map(|(name, slot)| PlanColumn {
            name: Column::new(Some(alias.clone()), name),
            field: Arc::clone(slots.field(slot)),
            value: column(slot),
        });
        Plan { columns: named.collect(), ..Plan::of(relation) }
    }

    /// An operator without input, which fills a slot for each label and type.
    pub(crate) fn leaf(
        &self,
        typed: impl IntoIterator<Item = (String, DataType)>,
        operator: impl FnOnce(Vec<Slot>) -> Relation,
    ) -> Plan {
        let named = typed.into_iter().map(|(label, ty)| PlanColumn {
            name: self.new_name(&label),
            field: Arc::new(Field::new("", ty, true)),
            value: Expr::default(),
        });
        let mut all: Vec<_> = named.collect();
        let relation = operator(self.named_slots(&mut all));
        Plan { columns: all, ..Plan::of(relation) }
    }

    /// A scan of rows that the executor has.
    pub(crate) fn given_rows(&self, name: &str, types: &[SqlType]) -> Plan {
        self.leaf(numbered(types), |slots| Relation::Given { name: name.to_owned(), slots })
    }

    /// Rows of expressions that name no column of their own query, all cast to `types` already.
    pub(crate) fn rows_plan(&self, rows: Vec<Vec<Expr>>, types: &[SqlType]) -> Result<Plan> {
        if rows.len() > 1
            && !rows.iter().flatten().any(|cell| needs_plan(cell) || !references(cell).is_empty())
        {
            return Ok(self.leaf(numbered(types), |slots| Relation::Values { rows, slots }));
        }
        let alone = |row: Vec<Expr>| {
            let (mut plan, names) =
                (one_row(), numbered(types).map(|(label, _)| self.new_name(&label)));
            plan.columns = self.computed(&mut plan, names.zip(row).collect())?;
            Ok(plan)
        };
        let mut plans = rows.into_iter().map(alone).collect::<Result<Vec<_>>>()?;
        if plans.len() > 1 { self.union(plans) } else { Ok(plans.pop().unwrap_or_else(one_row)) }
    }

    /// Each row with the elements of its lists, side by side. Returns the names of the elements.
    pub(crate) fn with_elements(
        &self,
        mut plan: Plan,
        lists: Vec<Expr>,
        keeps_empty: bool,
    ) -> Result<(Plan, Vec<Expr>)> {
        let named = lists.into_iter().map(|list| (self.new_name(""), list)).collect();
        let (mut lists, mut elements) = (Vec::new(), Vec::new());
        for mut added in self.computed(&mut plan, named)? {
            let DataType::List(element) = added.ty() else {
                return Err(Report::internal("a set is no list").into());
            };
            added.field = Arc::new(Field::new("", element.data_type().clone(), true));
            lists.push(self.own_slot(&mut added));
            elements.push(Expr::Column(added.name.clone()));
            plan.columns.push(added);
        }
        let items = vec![
            Item::Derived(plan.relation),
            Item::Unnest { lists, keeps_empty, after: SlotSet::new() },
        ];
        Ok((
            Plan { relation: Relation::Join(Block { items, conditions: Vec::new() }), ..plan },
            elements,
        ))
    }
}

fn numbered(types: &[SqlType]) -> impl Iterator<Item = (String, DataType)> {
    types.iter().zip(1..).map(|(ty, number)| (format!("column{number}"), ty.arrow()))
}

/// Puts `sample` in place of the scan of a table, which may be beneath the table's policies.
pub(crate) fn replace_scan(relation: &mut Relation, sample: &dyn Fn(Vec<Slot>) -> Relation) {
    match relation {
        Relation::Tree { item, .. } => *relation = sample((item.first..=item.oid_slot()).collect()),
        Relation::Join(block) => match block.items.as_mut_slice() {
            [Item::Table(item)] => block.items[0] = Item::Derived(sample(item.slots().collect())),
            [Item::Derived(input)] => replace_scan(input, sample),
            _ => {}
        },
        Relation::Barrier { input } | Relation::Filter { input, .. } => replace_scan(input, sample),
        _ => {}
    }
}
