//! A query while it is built: its operators, and the columns that the next clause can name.
//!
//! Expressions are compiled over these names, because SQL's rules are about columns. When one is
//! put on a plan, the names give way to their values over slots. The names of an enclosing query
//! stay until the subquery is put on the plan that has them.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Column, ExprSchema, TableReference};
use datafusion::logical_expr::{Expr, ExprSchemable};
use functions::effects::has_part;
use functions::typed_expr::{PLAN_NAME_SEPARATOR, TypedExpr};
use logical::LogicalQuery;
use logical::nested::{add_references, is_reference, references};
use logical::relation::{Query, Relation};
use logical::slots::{Slot, SlotName, Slots, column, slot_of};
use logical::substitution::Substitution;

use crate::context::{Compiler, plan_name};
use crate::error::Result;

/// A name, with its type and its value.
#[derive(Clone, Debug)]
pub(crate) struct PlanColumn {
    pub(crate) name: Column,
    pub(crate) field: FieldRef,
    pub(crate) value: Expr,
}

impl PlanColumn {
    pub(crate) fn ty(&self) -> DataType {
        self.field.data_type().clone()
    }

    /// Its name in SQL.
    pub(crate) fn label(&self) -> String {
        self.name
            .name
            .trim_start_matches(PLAN_NAME_SEPARATOR)
            .split(PLAN_NAME_SEPARATOR)
            .take(1)
            .collect()
    }
}

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) relation: Relation,
    pub(crate) columns: Vec<PlanColumn>,
    /// The columns of enclosing queries that it names, be it only in a column that nobody uses.
    pub(crate) references: Vec<Expr>,
}

/// One row without columns.
pub(crate) fn one_row() -> Plan {
    Plan::of(Relation::unit())
}

impl Plan {
    /// Rows without columns.
    pub(crate) fn of(relation: Relation) -> Self {
        Self { relation, columns: Vec::new(), references: Vec::new() }
    }

    pub(crate) fn is_correlated(&self) -> bool {
        !self.references.is_empty()
    }

    /// See [`Query::is_volatile`].
    pub(crate) fn is_volatile(&self) -> bool {
        self.clone().into_query().is_volatile()
    }

    pub(crate) fn names(&self) -> Vec<Column> {
        self.columns.iter().map(|column| column.name.clone()).collect()
    }

    fn find(&self, name: &Column) -> Option<&PlanColumn> {
        self.columns
            .iter()
            .rfind(|it| it.name.name == name.name && it.name.relation == name.relation)
    }

    /// The column that an expression is, also as an outer reference.
    pub(crate) fn column(&self, leaf: &Expr) -> Option<&PlanColumn> {
        let (Expr::Column(name) | Expr::OuterReferenceColumn(_, name)) = leaf else { return None };
        self.find(name)
    }

    pub(crate) fn value(&self, leaf: &Expr) -> Option<Expr> {
        self.column(leaf).map(|column| column.value.clone())
    }

    /// What an expression would be on this plan.
    pub(crate) fn resolved(&self, expr: &Expr) -> Result<Expr> {
        Ok(Substitution::new(&|leaf| self.value(leaf)).of(expr.clone())?)
    }

    /// What carries a value of its rows.
    pub(crate) fn arrow_type(&self, value: &TypedExpr) -> DataType {
        self.column(&value.expr).map_or_else(|| value.arrow(), PlanColumn::ty)
    }

    pub(crate) fn into_query(self) -> Query {
        Query {
            relation: self.relation,
            outputs: self.columns.into_iter().map(|it| it.value).collect(),
        }
    }

    /// Puts values in place of some of its outer references.
    pub(crate) fn bind_references(&mut self, value: &dyn Fn(&Expr) -> Option<Expr>) -> Result<()> {
        let mut substitution = Substitution::new(value);
        substitution.in_relation(&mut self.relation)?;
        self.columns.iter_mut().try_for_each(|column| substitution.in_expr(&mut column.value))?;
        self.references.retain(|reference| value(reference).is_none());
        Ok(())
    }
}

/// The types of a plan's names, and of slots.
#[derive(Debug)]
struct Types<'a>(&'a Plan, &'a Slots);

impl ExprSchema for Types<'_> {
    fn field_from_column(&self, name: &Column) -> datafusion::error::Result<&FieldRef> {
        self.0.find(name).map_or_else(|| self.1.field_from_column(name), |column| Ok(&column.field))
    }
}

impl Compiler<'_> {
    /// Says expressions over the slots of the plan that they are put on.
    pub(crate) fn resolve<'e>(
        &self,
        plan: &mut Plan,
        exprs: impl IntoIterator<Item = &'e mut Expr>,
    ) -> Result<()> {
        let (mut outer, value) =
            (std::mem::take(&mut plan.references), |leaf: &Expr| self.copy_of(plan, leaf));
        let mut substitution = Substitution::new(&value);
        for expr in exprs {
            substitution.in_expr(expr)?;
            add_references(
                &mut outer,
                references(expr).into_iter().filter(|it| slot_of(it).is_none()),
            );
        }
        plan.references = outer;
        Ok(())
    }

    /// The value of a column, for one more place. It counts toward [`Self::copied`].
    pub(crate) fn copy_of(&self, plan: &Plan, leaf: &Expr) -> Option<Expr> {
        let value = plan.value(leaf)?;
        has_part(&value, |_| {
            self.copied.update(|count| count + usize::from(!is_reference(&value)));
            false
        });
        Some(value)
    }

    /// Named expressions, [resolved](Self::resolve) and with their types.
    pub(crate) fn typed(
        &self,
        plan: &mut Plan,
        named: Vec<(Column, Expr)>,
    ) -> Result<Vec<PlanColumn>> {
        let typed = |(name, value): (Column, Expr)| {
            let field = match plan.column(&value) {
                Some(column) => Arc::clone(&column.field),
                None => Arc::new(Field::new(
                    "",
                    value.get_type(&Types(plan, &self.slots.borrow()))?,
                    true,
                )),
            };
            Ok(PlanColumn { name, field, value })
        };
        let mut all = named.into_iter().map(typed).collect::<Result<Vec<_>>>()?;
        self.resolve(plan, all.iter_mut().map(|column| &mut column.value))?;
        Ok(all)
    }

    /// Gives a column a slot of its own. Returns that, with the value to compute into it.
    pub(crate) fn own_slot(&self, of: &mut PlanColumn) -> (Slot, Expr) {
        let slot =
            self.slots.borrow_mut().add(of.ty(), SlotName::Value(Box::new(of.value.clone())));
        (slot, std::mem::replace(&mut of.value, column(slot)))
    }

    /// Gives columns slots that an operator fills, and that EXPLAIN calls by the columns' names.
    pub(crate) fn named_slots(&self, all: &mut [PlanColumn]) -> Vec<Slot> {
        let named = |of: &mut PlanColumn| {
            let slot = self.slots.borrow_mut().add(of.ty(), SlotName::Plain(of.label()));
            of.value = column(slot);
            slot
        };
        all.iter_mut().map(named).collect()
    }

    /// A name that no other column has.
    pub(crate) fn new_name(&self, label: &str) -> Column {
        let unique = self.unique("x");
        Column::new(Some(TableReference::bare(unique.as_str())), plan_name(label, &unique))
    }

    /// The plan as a query of the statement.
    pub(crate) fn finished(&self, plan: Plan) -> LogicalQuery {
        let types: Vec<_> = plan.columns.iter().map(PlanColumn::ty).collect();
        LogicalQuery::new(plan.into_query(), self.slots.borrow().clone(), types)
    }

    /// The reverse, with new names.
    pub(crate) fn reopened(&self, query: &LogicalQuery) -> Plan {
        let Query { relation, outputs } = query.query().clone();
        let typed = outputs.into_iter().zip(query.schema().fields().iter().cloned());
        Plan {
            columns: typed
                .map(|(value, field)| PlanColumn { name: self.new_name(""), field, value })
                .collect(),
            ..Plan::of(relation)
        }
    }
}
