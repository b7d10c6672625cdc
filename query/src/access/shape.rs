//! By which columns a bound plan looks for rows: what `partita.advice` and the samples for a layout
//! are derived from.

use common::ids::Oid;
use datafusion::common::Column;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, TableScan};
use functions::described_call;
use functions::evaluation::barrier::Barrier;
use rpc::coordinator_api::Shape;

use crate::access::table::PartitaTable;
use crate::access::table_tree::TableTree;

/// A scan by its position in [`Conditions::scans`], and a column's attnum.
pub type ScanColumn = (usize, i16);

/// What a column is compared with for equality.
#[derive(Clone, Debug)]
pub enum Compared {
    /// One of some values that depend on no row.
    Values(Vec<Expr>),
    /// The elements of such an array.
    Elements(Expr),
    /// Values from rows that are not those of a table, as those of a subquery.
    Rows,
}

/// The conditions of a plan and its subqueries that are on plain columns.
#[derive(Debug, Default)]
pub struct Conditions {
    /// The table of each scan.
    pub scans: Vec<Oid>,
    /// The scans that include the tables which inherit from theirs.
    pub trees: Vec<usize>,
    /// The addresses of their nodes, which are only compared.
    nodes: Vec<usize>,
    pub equal: Vec<(ScanColumn, Compared)>,
    pub bounded: Vec<ScanColumn>,
    pub joins: Vec<[ScanColumn; 2]>,
}

/// The shape of a plan and its subqueries.
pub fn of(plan: &LogicalPlan) -> Shape {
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
    pub fn of(plan: &LogicalPlan) -> Self {
        let mut found = Self::default();
        // The closure never fails.
        _ = plan.apply_with_subqueries(|node| {
            let condition = match node {
                LogicalPlan::Filter(filter) => Some(&filter.predicate),
                LogicalPlan::Join(join) => {
                    join.on.iter().for_each(|(left, right)| found.equate(node, left, right));
                    join.filter.as_ref()
                }
                LogicalPlan::TableScan(scan) => {
                    found.column(scan, 0);
                    None
                }
                _ => None,
            };
            for part in condition.map(split_conjunction).unwrap_or_default() {
                found.add(node, part);
            }
            Ok(TreeNodeRecursion::Continue)
        });
        found
    }

    fn add(&mut self, node: &LogicalPlan, condition: &Expr) {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq};
        match condition {
            Expr::BinaryExpr(BinaryExpr { left, op: Eq, right }) => self.equate(node, left, right),
            Expr::BinaryExpr(BinaryExpr { left, op: Lt | LtEq | Gt | GtEq, right }) => {
                self.bound(node, left, right);
                self.bound(node, right, left);
            }
            Expr::Between(between) if !between.negated => {
                let column = self.source(node, &between.expr);
                self.bounded.extend(column);
            }
            Expr::InList(list) if !list.negated => {
                self.compare(node, &list.expr, Compared::Values(list.list.clone()))
            }
            Expr::InSubquery(within) if !within.negated => {
                self.compare(node, &within.expr, Compared::Rows)
            }
            _ if let Some(call) = described_call(condition).filter(|it| it.name == "any =")
                && let [subject, array] = call.args =>
            {
                self.compare(node, subject, Compared::Elements(array.clone()))
            }
            _ => {}
        }
    }

    fn bound(&mut self, node: &LogicalPlan, subject: &Expr, limit: &Expr) {
        let column = self.source(node, subject).filter(|_| !limit.any_column_refs());
        self.bounded.extend(column);
    }

    fn compare(&mut self, node: &LogicalPlan, subject: &Expr, other: Compared) {
        let column = self.source(node, subject);
        self.equal.extend(column.map(|column| (column, other)));
    }

    fn equate(&mut self, node: &LogicalPlan, left: &Expr, right: &Expr) {
        let (column, other) = match (self.source(node, left), self.source(node, right)) {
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

    /// The column that an expression over a node's inputs is, perhaps in a wider type.
    fn source(&mut self, node: &LogicalPlan, expr: &Expr) -> Option<ScanColumn> {
        match expr {
            Expr::Column(column) => self.in_inputs(node, column),
            Expr::Alias(alias) => self.source(node, &alias.expr),
            Expr::Cast(cast) if cast.field.data_type().is_integer() => {
                self.source(node, &cast.expr)
            }
            _ => {
                let call = described_call(expr)?;
                let is_key = matches!(call.name, "bpchar_key" | "citext_key");
                self.source(node, call.args.first().filter(|_| is_key)?)
            }
        }
    }

    fn in_inputs(&mut self, node: &LogicalPlan, column: &Column) -> Option<ScanColumn> {
        let (input, at) = node
            .inputs()
            .into_iter()
            .find_map(|input| Some((input, input.schema().maybe_index_of_column(column)?)))?;
        self.output(input, at)
    }

    fn output(&mut self, node: &LogicalPlan, at: usize) -> Option<ScanColumn> {
        match node {
            LogicalPlan::TableScan(scan) => {
                let projected = scan.projection.as_ref();
                self.column(scan, projected.map_or(Some(at), |all| all.get(at).copied())?)
            }
            LogicalPlan::Projection(projection) => self.source(node, projection.expr.get(at)?),
            LogicalPlan::SubqueryAlias(alias) => self.output(&alias.input, at),
            LogicalPlan::Filter(_) | LogicalPlan::Sort(_) | LogicalPlan::Join(_) => {
                self.in_inputs(node, &node.schema().qualified_field(at).into())
            }
            other => self.output(Barrier::beneath(other)?, at),
        }
    }

    /// A column of a table's scan, which is noted if it is new.
    fn column(&mut self, scan: &TableScan, at: usize) -> Option<ScanColumn> {
        let provider = source_as_provider(&scan.source).ok()?;
        let tree = provider.downcast_ref::<TableTree>();
        let (table, attnum) = match tree {
            Some(tree) => tree.column(at)?,
            None => provider.downcast_ref::<PartitaTable>()?.column(at)?,
        };
        let address = std::ptr::from_ref(scan).addr();
        let position = self.nodes.iter().position(|known| *known == address).unwrap_or_else(|| {
            self.nodes.push(address);
            self.trees.extend(tree.map(|_| self.scans.len()));
            self.scans.push(table);
            self.scans.len() - 1
        });
        Some((position, attnum))
    }
}
