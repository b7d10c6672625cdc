//! Estimates, from the statistics of tables and the parameters of the execution that is planned.
//!
//! Whatever the planner learns here is recorded in a [`Basis`], which decides for how long, and
//! for which parameters, the plan is kept.
//!
//! A test of a column (`restriction`) is estimated by the column's `distribution`, and any other
//! condition by evaluating it over the table's sample.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{AsArray, UInt32Array};
use arrow::compute::take;
use batch::context::Reader;
use batch::statistics::{Statistics, TableStatistics, Tracked};
use catalog::objects::{Index, Table};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::ids::Oid;
use common::types::Scalar;
use datafusion::error::Result;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::Expr;
use functions::domains::checks_by_routines;
use functions::effects::{has_part, waits};
use functions::resolve::array_length;
use logical::relation::TableItem;
use logical::slots::{Slot, Slots, column, slots_in};

use super::assumptions::{Assumption, count_of, share_of, size_class};
use super::distribution;
use super::restriction::{Restriction, members};
use crate::access::terms::{Term, Test};
use crate::expression::{Expression, Kind, reads_session};
use crate::operand::{Arguments, Operand};
use crate::symbols::Symbols;

/// The rows of a table without statistics: enough that a lookup beats a scan.
const UNKNOWN_TABLE_ROWS: f64 = 100_000.0;
/// The value of a limit that only the execution knows.
const UNKNOWN_COUNT: f64 = 20.0;
/// A condition is evaluated over so many rows of a sample.
const SAMPLED_ROWS: usize = 512;
/// The conditions of one plan that are evaluated over samples.
const SAMPLINGS_MAX: usize = 24;
/// Beyond so many assumptions, none is added that concerns only the cost.
const ASSUMPTIONS_MAX: usize = 16;

/// Identifies a read across the plans of a statement: its table's first slot, and the oid of the
/// table or index.
pub(crate) type ReadId = (Slot, Oid);

/// The statistics of a table as a plan has seen them.
pub(crate) struct SeenStatistics {
    pub(crate) table: Arc<Table>,
    pub(crate) tracked: Arc<Tracked>,
    pub(crate) generation: u64,
}

/// What a plan rests on.
#[derive(Default)]
pub(crate) struct Basis {
    pub(crate) tables: BTreeMap<Oid, SeenStatistics>,
    pub(crate) assumptions: Vec<Assumption>,
    /// The indexes that the execution could not read.
    pub(crate) unusable: Vec<(Arc<Table>, Arc<Index>)>,
    /// It has a constant that is too large to be kept.
    pub(crate) has_large_constant: bool,
    /// It has looked up the children of a table, on which the bound statement does not depend.
    pub(crate) has_trees: bool,
    /// An estimate depends on values in a way that no assumption describes.
    pub(crate) is_specific: bool,
    /// It has asked for the share of rows that meet a condition.
    pub(crate) has_conditions: bool,
}

pub(crate) struct Estimator<'a> {
    pub(crate) catalog: &'a CatalogState,
    pub(crate) props: &'a ExecutionProps,
    /// `None` for a plan that is only looked at: it has neither statistics nor parameters.
    pub(crate) source: Option<(&'a Statistics, Reader<'a>)>,
    pub(crate) arguments: &'a Arguments<'a>,
    /// The rows for each lookup that earlier executions have read, far more than estimated.
    pub(crate) observed: &'a [(ReadId, f64)],
    pub(crate) basis: RefCell<Basis>,
    /// The conditions that were evaluated over samples, each with its table and its share.
    pub(crate) sampled: RefCell<Vec<(Oid, Expr, f64)>>,
}

/// Whether an expression can be evaluated while planning, given its columns.
fn is_repeatable(expr: &Expr) -> bool {
    !expr.is_volatile() && !waits(expr) && !checks_by_routines(expr)
}

fn is_known(value: &Expr) -> bool {
    !value.any_column_refs() && is_repeatable(value)
}

fn has_parameter(expr: &Expr) -> bool {
    has_part(expr, |part| matches!(part, Expr::Placeholder(_)))
}

/// Whether the parameters alone determine a value.
pub(crate) fn is_of_parameters(value: &Expr) -> bool {
    is_known(value) && !reads_session(value)
}

impl Estimator<'_> {
    fn statistics(&self, table: &Arc<Table>) -> Option<Arc<TableStatistics>> {
        let (statistics, reader) = self.source.as_ref()?;
        let mut basis = self.basis.borrow_mut();
        let seen = basis.tables.entry(table.oid).or_insert_with(|| {
            let tracked = statistics.table(reader, table);
            SeenStatistics { table: Arc::clone(table), generation: tracked.generation(), tracked }
        });
        seen.tracked.current()
    }

    /// Repeats estimates whose assumptions are recorded already.
    pub(crate) fn without_assumptions<T>(&self, estimate: impl FnOnce() -> T) -> T {
        let recorded = std::mem::take(&mut self.basis.borrow_mut().assumptions);
        let result = estimate();
        self.basis.borrow_mut().assumptions = recorded;
        result
    }

    fn compile(&self, value: &Expr) -> Result<Expression> {
        Expression::value(value, &Slots::default(), self.props)
    }

    fn operand(&self, value: &Expr, ty: Scalar) -> Option<Operand> {
        Operand::new(value, ty.into(), |value| self.compile(value)).ok()
    }

    pub(crate) fn table_rows(&self, table: &Arc<Table>) -> f64 {
        self.statistics(table).map_or(UNKNOWN_TABLE_ROWS, |statistics| statistics.rows.max(1.0))
    }

    pub(crate) fn observed_rows(&self, read: ReadId) -> f64 {
        self.observed.iter().rfind(|(other, _)| *other == read).map_or(0.0, |(_, rows)| *rows)
    }

    /// Whether this execution can read an index.
    pub(crate) fn is_usable(&self, table: &Arc<Table>, index: &Arc<Index>) -> bool {
        let is_usable = self.source.as_ref().is_none_or(|(_, reader)| reader.may_use(index, table));
        if !is_usable {
            self.basis.borrow_mut().unusable.push((Arc::clone(table), Arc::clone(index)));
        }
        is_usable
    }

    /// The value of a condition on parameters alone, which the plan then assumes.
    pub(crate) fn assume(&self, condition: &Expr) -> Option<Option<bool>> {
        if !is_of_parameters(condition) || !has_parameter(condition) {
            return None;
        }
        self.assume_stable(condition)
    }

    /// The same for one that may also read the clock or the settings.
    pub(crate) fn assume_stable(&self, condition: &Expr) -> Option<Option<bool>> {
        let operand = self.operand(Some(condition).filter(|it| is_known(it))?, Scalar::Bool)?;
        let value = operand.value(self.arguments).ok()?.into_owned();
        let truth = if let Datum::Bool(truth) = value { Some(truth) } else { None };
        self.basis.borrow_mut().assumptions.push(Assumption::Truth(operand, value));
        Some(truth)
    }

    /// The value of a LIMIT or an OFFSET; `None` for NULL.
    pub(crate) fn count(&self, count: &Expr) -> Option<f64> {
        if !is_of_parameters(count) || self.source.is_none() {
            return Some(UNKNOWN_COUNT);
        }
        let operand = self.operand(count, Scalar::Int8)?;
        let value = count_of(&operand, self.arguments);
        if has_parameter(count) {
            self.basis
                .borrow_mut()
                .assumptions
                .push(Assumption::Count(operand, value.map(size_class)));
        }
        value
    }

    /// About how many elements a set-returning function has.
    pub(crate) fn elements(&self, list: &Expr) -> Option<f64> {
        if let Some(datafusion::common::ScalarValue::List(list)) = list.as_literal() {
            return Some(list.value_length(0).into());
        }
        let call = functions::described_call(list).filter(|_| is_of_parameters(list))?;
        match (call.name, call.args) {
            ("set_of_generate_series", [first, last]) => {
                Some((self.count(last)? - self.count(first)?).max(0.0) + 1.0)
            }
            _ => None,
        }
    }

    /// The tables of a tree that terms on parameters leave. Each term comes with its position.
    pub(crate) fn members(
        &self,
        table: &Arc<Table>,
        terms: &[(usize, &Term)],
    ) -> Result<Vec<Arc<Table>>> {
        let restriction = |(position, term): &(usize, &Term)| {
            Restriction::new(*position, &[term], |value| self.compile(value))
        };
        let restrictions: Vec<Restriction> =
            terms.iter().map(restriction).collect::<Result<_>>()?;
        let constraints =
            restrictions.iter().map(|one| (one.position, one.evaluate(self.arguments)));
        let (mut members, mut basis) =
            (members(self.catalog, table, constraints, self.arguments), self.basis.borrow_mut());
        basis.has_trees = true;
        if self.source.is_none() {
            members.truncate(1);
        } else if terms.iter().flat_map(|(_, term)| term.test.values()).any(has_parameter) {
            let oids = members.iter().map(|member| member.oid).collect();
            basis.assumptions.push(Assumption::Members(Arc::clone(table), restrictions, oids));
        }
        Ok(members)
    }

    /// The share of a table's rows for which some terms on one of its columns hold.
    pub(crate) fn share_of_terms(&self, item: &TableItem, terms: &[&Term]) -> Option<f64> {
        self.basis.borrow_mut().has_conditions |= !terms.is_empty();
        let (first, statistics) = (terms.first()?, self.statistics(&item.table)?);
        if statistics.sample_rows() == 0 {
            return None;
        }
        let values = || terms.iter().flat_map(|term| term.test.values());
        let position = item.position_of(&first.subject.expr)?;
        let column = statistics.column(position)?;
        let is_long_list = matches!(terms, [only] if points(only) > distribution::LISTED_MAX as f64)
            && values().all(|value| value.as_literal().is_some());
        if is_long_list || !values().all(is_known) {
            return first
                .test
                .is_equality()
                .then(|| (points(first) * distribution::average_share(column)).min(1.0));
        }
        let restriction = Restriction::new(position, terms, |value| self.compile(value)).ok()?;
        let share = share_of(&statistics, &restriction, self.arguments);
        let class = |share: f64| size_class(share * statistics.rows);
        let is_even = matches!(first.test, Test::OneOf(_))
            && column
                .common
                .first()
                .is_none_or(|(_, most)| class(*most) == class(distribution::rare_share(column)));
        let mut basis = self.basis.borrow_mut();
        match (values().any(reads_session), values().any(has_parameter)) {
            _ if is_even || class(1.0) == 0 || share.is_none() => {}
            (false, false) => {}
            (false, true) if basis.assumptions.len() < ASSUMPTIONS_MAX => {
                let tracked = Arc::clone(&basis.tables[&item.table.oid].tracked);
                basis.assumptions.push(Assumption::Rows(tracked, restriction, share.map(class)));
            }
            _ => basis.is_specific = true,
        }
        share
    }

    /// The share of a table's sample for which a condition holds. If it holds for none, that is
    /// `guess` at most.
    pub(crate) fn sampled_share(
        &self,
        item: &TableItem,
        condition: &Expr,
        guess: f64,
        symbols: &Symbols,
    ) -> Option<f64> {
        // A sample has rows that a policy or a view hides.
        if symbols.has_barriers || !is_repeatable(condition) {
            return None;
        }
        let positions: Vec<usize> = slots_in(condition)
            .into_iter()
            .map(|slot| item.position_of(&column(slot)))
            .collect::<Option<_>>()?;
        self.basis.borrow_mut().has_conditions = true;
        let statistics = self.statistics(&item.table).filter(|known| known.sample_rows() > 0)?;
        let mut sampled = self.sampled.borrow_mut();
        let known =
            sampled.iter().find(|(oid, other, _)| *oid == item.table.oid && other == condition);
        if known.is_some() || sampled.len() >= SAMPLINGS_MAX {
            return known.map(|(.., share)| *share);
        }
        let all = statistics.sample_rows();
        // Steps of a prime do not follow a period in the data.
        let rows: UInt32Array =
            (0..all.min(SAMPLED_ROWS)).map(|at| (at * 104_729 % all) as u32).collect();
        let columns: Vec<_> = positions
            .into_iter()
            .map(|at| take(&statistics.sample(at)?, &rows, None).ok())
            .collect::<Option<_>>()?;
        let Kind::Computed(computed) =
            Expression::condition(condition, &symbols.slots, self.props).ok()?.kind
        else {
            return None;
        };
        let Arguments { session, .. } = self.arguments;
        let truths = computed.evaluate(
            &columns,
            0..rows.len(),
            |at| self.arguments.scalar(at),
            session.as_ref(),
        );
        let holding = truths.ok()?.into_array(rows.len()).ok()?.as_boolean_opt()?.true_count();
        self.basis.borrow_mut().is_specific |= has_parameter(condition) || reads_session(condition);
        let one = 1.0 / rows.len() as f64;
        let share = if holding == 0 { guess.min(one / 2.0) } else { holding as f64 * one };
        sampled.push((item.table.oid, condition.clone(), share));
        Some(share)
    }

    /// About how many values an expression over the columns of tables has.
    pub(crate) fn distinct(&self, expr: &Expr, symbols: &Symbols) -> Option<f64> {
        let of_slot = |slot: Slot| {
            let item = symbols.tables.iter().find(|item| item.slots().contains(&slot))?;
            let statistics = self.statistics(&item.table)?;
            Some(statistics.column(item.position_of(&column(slot))?)?.distinct.max(1.0))
        };
        slots_in(expr).into_iter().map(of_slot).product()
    }
}

/// How many values a term names.
pub(crate) fn points(term: &Term) -> f64 {
    match &term.test {
        Test::OneOf(values) => values.len() as f64,
        Test::AnyOf(array) => array_length(array).map_or(10.0, |length| length as f64),
        _ => 1.0,
    }
}
