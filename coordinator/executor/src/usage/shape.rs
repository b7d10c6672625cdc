//! By which columns a bound plan looks for rows: what `partita.advice` and the samples for a layout
//! are derived from.

use std::collections::BTreeMap;

use common::ids::Oid;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use functions::described_call;
use logical::LogicalQuery;
use logical::nested::Nested;
use logical::relation::{Item, Relation, TableItem};
use logical::slots::{Slot, slot_of};
use rpc::coordinator_api::Shape;

/// A scan by its position in [`Conditions::scans`], and a column's attnum.
pub(super) type ScanColumn = (usize, i16);

/// What a column is compared with for equality.
#[derive(Clone, Debug)]
pub(super) enum Compared {
    /// One of some values that depend on no row.
    Values(Vec<Expr>),
    /// The elements of such an array.
    Elements(Expr),
    /// Values from rows that are not those of a table, as those of a subquery.
    Rows,
}

/// The conditions of a plan and its subqueries that are on plain columns.
#[derive(Debug, Default)]
pub(super) struct Conditions {
    /// The table of each scan.
    pub(super) scans: Vec<Oid>,
    /// The scans that include the tables which inherit from theirs.
    pub(super) trees: Vec<usize>,
    /// The scans' visible columns.
    columns: BTreeMap<Slot, ScanColumn>,
    pub(super) equal: Vec<(ScanColumn, Compared)>,
    pub(super) bounded: Vec<ScanColumn>,
    pub(super) joins: Vec<[ScanColumn; 2]>,
}

/// The shape of a plan and its subqueries.
pub(super) fn of(plan: &LogicalQuery) -> Shape {
    let Conditions { scans, trees, mut equal, mut bounded, mut joins, .. } = Conditions::of(plan);
    let is_plain = |(scan, _): &ScanColumn| !trees.contains(scan);
    equal.retain(|(column, _)| is_plain(column));
    bounded.retain(is_plain);
    joins.retain(|join| join.iter().all(is_plain));
    let named = |(scan, attnum): ScanColumn| (scans[scan], attnum);
    let given = equal.into_iter().filter(|(_, other)| !matches!(other, Compared::Rows));
    let joins = joins.into_iter().map(|join| join.map(named));
    let mut shape = Shape {
        equal: given.map(|(column, _)| named(column)).collect(),
        bounded: bounded.into_iter().map(named).collect(),
        joins: joins.filter(|[left, right]| left.0 != right.0).collect(),
    };
    for columns in [&mut shape.equal, &mut shape.bounded] {
        columns.sort_unstable();
        columns.dedup();
    }
    shape
}

impl Conditions {
    /// Those of a plan.
    pub(super) fn of(plan: &LogicalQuery) -> Self {
        let (mut found, mut all) = (Self::default(), Vec::new());
        for relation in plan.query().relations() {
            match relation {
                Relation::Join(block) => {
                    for item in &block.items {
                        if let Item::Table(item) = item {
                            found.scan(item);
                        }
                    }
                    all.extend(&block.conditions);
                }
                Relation::Tree { item, conditions } => {
                    found.trees.push(found.scans.len());
                    found.scan(item);
                    all.extend(conditions);
                }
                Relation::Filter { condition, .. } => all.push(condition),
                _ => {}
            }
        }
        all.into_iter().flat_map(split_conjunction).for_each(|condition| found.add(condition));
        found
    }

    fn scan(&mut self, item: &TableItem) {
        let own = item.table.visible_columns().map(|column| (self.scans.len(), column.attnum));
        self.columns.extend(item.slots().zip(own));
        self.scans.push(item.table.oid);
    }

    fn add(&mut self, condition: &Expr) {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq};
        match condition {
            Expr::BinaryExpr(BinaryExpr { left, op: Eq, right }) => self.equate(left, right),
            Expr::BinaryExpr(BinaryExpr { left, op: Lt | LtEq | Gt | GtEq, right }) => {
                self.bound(left, right);
                self.bound(right, left);
            }
            Expr::Between(between) if !between.negated => {
                let column = self.source(&between.expr);
                self.bounded.extend(column);
            }
            Expr::InList(list) if !list.negated => {
                self.compare(&list.expr, Compared::Values(list.list.clone()))
            }
            Expr::ScalarFunction(call) if Nested::of(condition).is_some_and(Nested::is_join) => {
                call.args.iter().for_each(|value| self.compare(value, Compared::Rows))
            }
            _ if let Some(call) = described_call(condition).filter(|it| it.name == "any =")
                && let [subject, array] = call.args =>
            {
                self.compare(subject, Compared::Elements(array.clone()))
            }
            _ => {}
        }
    }

    fn bound(&mut self, subject: &Expr, limit: &Expr) {
        let column = self.source(subject).filter(|_| !limit.any_column_refs());
        self.bounded.extend(column);
    }

    fn compare(&mut self, subject: &Expr, other: Compared) {
        let column = self.source(subject);
        self.equal.extend(column.map(|column| (column, other)));
    }

    fn equate(&mut self, left: &Expr, right: &Expr) {
        let (column, other) = match (self.source(left), self.source(right)) {
            (Some(left), Some(right)) if left.0 != right.0 => {
                return self.joins.push([left, right]);
            }
            (Some(column), None) => (column, right),
            (None, Some(column)) => (column, left),
            _ => return,
        };
        if !other.any_column_refs() {
            self.equal.push((column, Compared::Values(vec![other.clone()])));
        } else if matches!(other, Expr::Column(_)) {
            self.equal.push((column, Compared::Rows));
        }
    }

    /// The column that an expression is, perhaps in a wider type.
    fn source(&self, expr: &Expr) -> Option<ScanColumn> {
        match expr {
            Expr::Column(_) => self.columns.get(&slot_of(expr)?).copied(),
            Expr::Cast(cast) if cast.field.data_type().is_integer() => self.source(&cast.expr),
            _ => {
                let call = described_call(expr)?;
                let is_key = matches!(call.name, "bpchar_key" | "citext_key");
                self.source(call.args.first().filter(|_| is_key)?)
            }
        }
    }
}
