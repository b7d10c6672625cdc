//! The access paths of a table, given which slots already have values.
//!
//! Costs are guesses that rank the paths, and know nothing of the data but what keys promise: a
//! unique key has one row, and more columns are better than fewer. Where a guess is wrong, the next
//! path takes over while the statement runs ([`crate::choice`]).

use std::sync::Arc;

use catalog::state::CatalogState;
use common::types::Scalar;
use datafusion::error::Result;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::{Expr, Operator, SortExpr};

use crate::access::searches::search_terms;
use crate::access::structures::{Structure, implication, structures};
use crate::access::terms::{Subjects, Term, Test};
use crate::access::{ctids, sort_keys};
use crate::relation::{Symbols, TableItem};
use crate::slots::SlotSet;

/// The rows that any table is taken to have.
pub(crate) const TABLE_ROWS: f64 = 1e6;
/// The rows that are read for a limit, if no condition takes any away.
const LIMIT_ROWS: f64 = 50.0;
/// An OR of more conditions does not use several indexes.
const UNION_MAX: usize = 16;
/// A relation with more buckets is not read in each of them.
const BUCKETS_MAX: u32 = 1_024;

/// What is wanted of rows besides that they match.
#[derive(Clone, Copy, Default)]
pub(crate) struct Requirements<'a> {
    pub(crate) order: &'a [SortExpr],
    /// The first rows will do.
    pub(crate) is_limited: bool,
}

/// How much of the wanted order rows have.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Sorted {
    #[default]
    No,
    /// That of the first keys.
    Partly,
    Wholly,
}

/// The order in which a structure is read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Order {
    pub(crate) sorted: Sorted,
    pub(crate) reverse: bool,
    /// So many first columns of the key make it.
    pub(crate) columns: usize,
}

/// Values for the first columns of a key, and a range of the next.
#[derive(Clone, Debug)]
pub(crate) struct Bounds<T> {
    pub(crate) equal: Vec<T>,
    pub(crate) range: Vec<T>,
}

impl<T> Bounds<T> {
    pub(crate) fn all(&self) -> impl Iterator<Item = &T> {
        self.equal.iter().chain(&self.range)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.equal.is_empty() && self.range.is_empty()
    }
}

/// Some ranges of one structure.
#[derive(Clone)]
pub(crate) struct AccessPath<'t> {
    pub(crate) structure: &'t Arc<Structure>,
    pub(crate) alternatives: Vec<Bounds<&'t Term>>,
    /// For a local index: the table's keys that are wanted, which leave out partitions.
    pub(crate) partitions: Option<Bounds<&'t Term>>,
    /// What must hold of the parameters, or a partial index lacks rows.
    pub(crate) guards: Vec<Expr>,
    /// The conditions that hold for all its rows.
    exact: Vec<usize>,
    rows: f64,
    /// Of finding the first row.
    setup: f64,
}

/// How a table is read: the rows of all paths, each once.
#[derive(Clone)]
pub(crate) struct Access<'t> {
    pub(crate) paths: Vec<AccessPath<'t>>,
    pub(crate) exact: Vec<usize>,
    pub(crate) order: Order,
    /// It can stop when a limit has its rows.
    pub(crate) stops_early: bool,
    pub(crate) is_unique: bool,
    pub(crate) rows: f64,
    pub(crate) cost: f64,
}

impl<'t> Access<'t> {
    pub(crate) fn terms(&self) -> impl Iterator<Item = &'t Term> {
        self.paths
            .iter()
            .flat_map(|path| path.alternatives.iter().chain(&path.partitions))
            .flat_map(Bounds::all)
            .copied()
    }

    /// Whether its rows depend on other rows.
    pub(crate) fn is_correlated(&self) -> bool {
        self.terms().any(|term| !term.needs.is_empty())
    }

    /// The same for a caller that wants all its rows, in any order.
    pub(crate) fn whole(&self) -> Self {
        Self { order: Order::default(), stops_early: false, ..self.clone() }
    }

    /// Whether it reads the whole table.
    pub(crate) fn is_scan(&self) -> bool {
        self.paths.iter().any(AccessPath::is_whole)
    }
}

impl AccessPath<'_> {
    fn is_whole(&self) -> bool {
        self.structure.predicate.is_empty() && self.alternatives.iter().any(Bounds::is_empty)
    }

    fn cost(&self, rows: f64) -> f64 {
        self.setup + rows * if self.structure.index.is_some() { 1.5 } else { 1.0 }
    }
}

/// What the conditions of a block say of one of its tables.
pub(crate) struct TablePaths<'a> {
    subjects: Subjects<'a>,
    structures: Vec<Arc<Structure>>,
    conditions: &'a [&'a Expr],
    /// Terms that hold.
    terms: Vec<Term>,
    /// For each OR the terms of its alternatives.
    choices: Vec<Vec<Vec<Term>>>,
    /// The conditions that are about no other item.
    local: Vec<usize>,
    catalog: &'a CatalogState,
    props: &'a ExecutionProps,
}

impl<'a> TablePaths<'a> {
    /// `conditions` and what each of them needs.
    pub(crate) fn new(
        item: &'a TableItem,
        (conditions, needs): (&'a [&'a Expr], &[SlotSet]),
        (symbols, catalog, props): (&'a Symbols, &'a CatalogState, &'a ExecutionProps),
        uses_indexes: bool,
    ) -> Result<Self> {
        let mut structures = structures(item, catalog, props)?;
        structures.truncate(if uses_indexes { usize::MAX } else { 1 });
        let typed = structures
            .iter()
            .flat_map(|structure| structure.subjects.iter().zip(&structure.key.columns));
        let computed = typed.filter_map(|(subject, column)| {
            Some((subject.clone().filter(|expr| expr.try_as_col().is_none())?, column.ty))
        });
        let searched = structures
            .iter()
            .filter_map(|structure| structure.searched.clone())
            .map(|(_, expr, ty)| (expr, ty));
        let collated: Vec<_> = structures.iter().flat_map(|of| &of.collated).collect();
        let computed = computed.chain(collated.iter().map(|of| (of.value.clone(), of.ty)));
        let subjects = Subjects { item, computed: computed.chain(searched).collect(), symbols };
        let (mut terms, mut choices, mut local) = (Vec::new(), Vec::new(), Vec::new());
        for (position, condition) in conditions
            .iter()
            .enumerate()
            .filter(|(position, _)| needs[*position].range(item.slots()).next().is_some())
        {
            local.extend(
                needs[position].iter().all(|slot| item.slots().contains(slot)).then_some(position),
            );
            let mut alternatives = subjects.alternatives(condition, position);
            alternatives.iter_mut().for_each(|all| sort_keys::add_terms(all, &collated, &subjects));
            if alternatives.len() == 1 {
                terms.extend(alternatives.pop().into_iter().flatten());
            } else if alternatives.iter().all(|terms| !terms.is_empty()) {
                choices.push(alternatives);
            }
        }
        let all = terms.iter().chain(choices.iter().flatten().flatten());
        structures.extend(ctids::structure(item, &structures, all));
        Ok(Self { subjects, structures, conditions, terms, choices, local, catalog, props })
    }

    /// The accesses that are worth a try, the best first. A partial index that parameters may rule
    /// out is among them if `may_fail`.
    pub(crate) fn accesses(
        &self,
        available: &SlotSet,
        wanted: Requirements<'_>,
        may_fail: bool,
    ) -> Vec<Access<'_>> {
        let terms = usable(&self.terms, available);
        let choices: Vec<Vec<Vec<&Term>>> = self
            .choices
            .iter()
            .map(|choice| {
                choice
                    .iter()
                    .map(|more| [usable(more, available), terms.clone()].concat())
                    .collect()
            })
            .collect();
        let paths =
            self.structures.iter().filter_map(|structure| self.path(structure, &terms, &choices));
        let mut accesses: Vec<Access<'_>> = paths
            .filter(|path| may_fail || path.guards.is_empty())
            .map(|path| self.access(path, &terms, wanted))
            .collect();
        accesses.extend(
            choices
                .iter()
                .filter(|choice| choice.len() <= UNION_MAX)
                .filter_map(|choice| self.union(choice)),
        );
        let has_bounds =
            accesses.iter().any(|access| !access.is_scan() && access.paths[0].guards.is_empty());
        let is_ordered = |access: &Access<'_>| access.stops_early && access.order.columns > 0;
        let is_table = |access: &Access<'_>| access.paths[0].structure.index.is_none();
        accesses.retain(|access| {
            !access.is_scan() || is_ordered(access) || (is_table(access) && !has_bounds)
        });
        accesses.sort_by(|left, right| left.cost.total_cmp(&right.cost));
        accesses
    }

    /// The best ranges of a structure: those of the terms, or of the alternatives of an OR.
    fn path<'t>(
        &'t self,
        structure: &'t Arc<Structure>,
        terms: &[&'t Term],
        choices: &[Vec<Vec<&'t Term>>],
    ) -> Option<AccessPath<'t>> {
        let (mut guards, mut exact) = (Vec::new(), Vec::new());
        for predicate in &structure.predicate {
            match self.conditions.iter().position(|condition| *condition == predicate) {
                Some(position) => exact.push(position),
                None => guards.extend(implication(predicate, terms, self.props)?),
            }
        }
        let of_choice = |choice: &Vec<Vec<&'t Term>>| {
            choice.iter().map(|terms| bounds(structure, terms)).collect()
        };
        let all =
            std::iter::once(vec![bounds(structure, terms)]).chain(choices.iter().map(of_choice));
        let counted = all.map(|alternatives: Vec<_>| {
            (alternatives.iter().map(|bounds| rows(structure, bounds)).sum::<f64>(), alternatives)
        });
        let (rows, alternatives) = counted.min_by(|(left, _), (right, _)| left.total_cmp(right))?;
        if structure.searched.is_some() && alternatives.iter().any(Bounds::is_empty) {
            return None;
        }
        let is_everywhere = |term: &&&Term| {
            alternatives.iter().all(|bounds| bounds.all().any(|other| std::ptr::eq(*other, **term)))
        };
        exact.extend(
            alternatives[0]
                .all()
                .filter(|term| term.is_exact && structure.searched.is_none())
                .filter(is_everywhere)
                .map(|term| term.condition),
        );
        if structure.is_asynchronous() {
            exact.clear();
        }
        let (table, count) = (
            &self.structures[0],
            self.catalog.partition_map(structure.partitioned_by)?.partitions.len(),
        );
        let prunes = |bounds: &Bounds<&Term>| {
            !bounds.is_empty() && bounds.equal.len() >= table.key.hash_columns
        };
        let partitions = Some(bounds(table, terms))
            .filter(|bounds| structure.routing.is_none() && count > 1 && prunes(bounds));
        let seeks = match structure.routing {
            None if partitions.is_none() => u32::try_from(count).unwrap_or(u32::MAX),
            Some(_)
                if alternatives
                    .iter()
                    .any(|bounds| bounds.equal.len() < structure.key.hash_columns) =>
            {
                structure.key.hash_buckets
            }
            _ => 1,
        };
        let setup =
            0.3 * f64::from(seeks.min(BUCKETS_MAX)) + if structure.is_global() { 1.0 } else { 0.0 };
        Some(AccessPath { structure, alternatives, partitions, guards, exact, rows, setup })
    }

    fn access<'t>(
        &self,
        path: AccessPath<'t>,
        terms: &[&Term],
        wanted: Requirements<'_>,
    ) -> Access<'t> {
        let is_unique = matches!(path.alternatives.as_slice(), [bounds]
            if is_unique(path.structure, bounds)
                && bounds.equal.iter().all(|term| term.test.is_single()));
        let order = self.order(&path, terms, wanted.order);
        let stops_early = wanted.is_limited && order.sorted != Sorted::No;
        let left_over = self.local.iter().filter(|position| !path.exact.contains(position)).count();
        let early = LIMIT_ROWS
            * 4_f64.powi(i32::try_from(left_over).unwrap_or(0))
            * if order.sorted == Sorted::Partly { 1.2 } else { 1.0 };
        // Of two that stop early, the narrower one stops sooner.
        let rows = if stops_early { path.rows.min(early + path.rows.ln()) } else { path.rows };
        Access {
            exact: path.exact.clone(),
            order,
            stops_early,
            is_unique,
            rows,
            cost: path.cost(rows),
            paths: vec![path],
        }
    }

    /// Each alternative of an OR through its own best structure, unless that is one and the same.
    fn union<'t>(&'t self, choice: &[Vec<&'t Term>]) -> Option<Access<'t>> {
        let best = |terms: &Vec<&'t Term>| {
            let paths =
                self.structures.iter().filter_map(|structure| self.path(structure, terms, &[]));
            paths
                .filter(|path| path.guards.is_empty() && !path.is_whole())
                .min_by(|left, right| left.cost(left.rows).total_cmp(&right.cost(right.rows)))
        };
        let paths: Vec<AccessPath<'t>> = choice.iter().map(best).collect::<Option<_>>()?;
        let (rows, cost) = (
            paths.iter().map(|path| path.rows).sum(),
            paths.iter().map(|path| path.cost(path.rows)).sum(),
        );
        let differ = paths.iter().any(|path| !Arc::ptr_eq(path.structure, paths[0].structure));
        differ.then(|| Access {
            paths,
            exact: Vec::new(),
            order: Order::default(),
            stops_early: false,
            is_unique: false,
            rows,
            cost,
        })
    }

    /// How much of an order a path gives. Columns that have one value have no part in it.
    fn order(&self, path: &AccessPath<'_>, terms: &[&Term], keys: &[SortExpr]) -> Order {
        let structure = path.structure;
        let is_fixed = |at: usize| {
            let first = path.alternatives[0].equal.get(at).filter(|term| term.test.is_single());
            first.is_some_and(|first| {
                path.alternatives
                    .iter()
                    .all(|bounds| bounds.equal.get(at).is_some_and(|term| term.test == first.test))
            })
        };
        let mut order = Order::default();
        for key in keys {
            let Some(subject) =
                self.subjects.subject(&key.expr).filter(|subject| subject.sorts_as_key())
            else {
                return order;
            };
            let of_subject = || terms.iter().filter(|term| term.subject.expr == subject.expr);
            if of_subject().any(|term| term.test.is_single() && term.subject.sorts_as_key()) {
                continue;
            }
            let is_subject = |at: &usize| structure.subjects[*at].as_ref() == Some(&subject.expr);
            let next = (order.columns..structure.subjects.len())
                .find(|at| is_subject(at) || !is_fixed(*at))
                .filter(is_subject);
            let Some(at) = next.filter(|_| {
                !structure.is_asynchronous() && in_buckets_ok(structure, &path.alternatives)
            }) else {
                return order;
            };
            let column = structure.key.columns[at];
            let reverse = key.asc == column.descending;
            let has_nulls = of_subject().all(|term| term.test == Test::IsNull);
            if (order.columns > 0 && reverse != order.reverse)
                || (has_nulls && key.nulls_first != (column.nulls_first != reverse))
            {
                return order;
            }
            order = Order { sorted: Sorted::Partly, reverse, columns: at + 1 };
        }
        Order { sorted: Sorted::Wholly, ..order }
    }
}

fn usable<'t>(terms: &'t [Term], available: &SlotSet) -> Vec<&'t Term> {
    terms.iter().filter(|term| term.needs.is_subset(available)).collect()
}

/// Whether the buckets that must be read one by one are few enough.
fn in_buckets_ok(structure: &Structure, alternatives: &[Bounds<&Term>]) -> bool {
    structure.key.hash_buckets <= BUCKETS_MAX
        || alternatives.iter().all(|bounds| bounds.equal.len() >= structure.key.hash_columns)
}

/// What terms say of the columns of a key.
fn bounds<'t>(structure: &Structure, terms: &[&'t Term]) -> Bounds<&'t Term> {
    let mut found = Bounds { equal: Vec::new(), range: search_terms(structure, terms) };
    for subject in structure.subjects.iter().map_while(Option::as_ref) {
        let of_subject = || {
            terms.iter().copied().filter(|term| term.subject.expr == *subject && term.bounds_keys())
        };
        match of_subject()
            .filter(|term| term.test.is_equality())
            .min_by(|left, right| points(left).total_cmp(&points(right)))
        {
            Some(term) => found.equal.push(term),
            None => {
                found.range.extend(of_subject());
                break;
            }
        }
    }
    if in_buckets_ok(structure, std::slice::from_ref(&found)) {
        found
    } else {
        Bounds { equal: Vec::new(), range: Vec::new() }
    }
}

/// How many values a term names.
fn points(term: &Term) -> f64 {
    match &term.test {
        Test::OneOf(values) => f64::from(u32::try_from(values.len()).unwrap_or(u32::MAX)),
        Test::AnyOf(_) => 10.0,
        _ => 1.0,
    }
}

/// Whether each combination of values is one row at most.
fn is_unique(structure: &Structure, bounds: &Bounds<&Term>) -> bool {
    structure.unique.is_some_and(|columns| bounds.equal.len() >= columns)
        && bounds.equal.iter().all(|term| term.test != Test::IsNull)
}

fn rows(structure: &Structure, bounds: &Bounds<&Term>) -> f64 {
    let points: f64 = bounds.equal.iter().map(|term| points(term)).product();
    if is_unique(structure, bounds) {
        return points;
    }
    let mut rows = if structure.predicate.is_empty() { TABLE_ROWS } else { TABLE_ROWS / 100.0 };
    let mut is_narrowed = false;
    for term in &bounds.equal {
        let of_few = match (term.subject.ty.scalar, &term.test) {
            (Scalar::Bool, _) => Some(0.5),
            (Scalar::Enum(_), _) | (_, Test::IsNull) => Some(0.1),
            _ => None,
        };
        // What is written in the statement is mostly a kind of rows; the first columns of a table's
        // key are mostly a large part of it.
        let is_broad = structure.index.is_none()
            || term.test.values().iter().all(|value| value.as_literal().is_some());
        rows *= match of_few {
            Some(share) => share,
            None if std::mem::replace(&mut is_narrowed, true) => 0.1,
            None if !term.needs.is_empty() => 2e-5,
            None if is_broad => 1e-3,
            None => 1e-4,
        };
    }
    // The equalities of an inverted index.
    rows *=
        bounds.range.iter().filter(|term| term.test.is_equality()).map(|_| 5e-3).product::<f64>();
    points * (1.0 + rows * share_of_range(&bounds.range))
}

fn share_of_range(terms: &[&Term]) -> f64 {
    let has = |ops: &[Operator]| {
        terms.iter().any(|term| match &term.test {
            Test::Compare(op, _) | Test::InZone(op, _) => ops.contains(op),
            _ => false,
        })
    };
    let (lower, upper) = (
        has(&[Operator::Gt, Operator::GtEq, Operator::Eq]),
        has(&[Operator::Lt, Operator::LtEq, Operator::Eq]),
    );
    match (lower, upper) {
        _ if terms.iter().any(|term| {
            matches!(term.test, Test::Like(_) | Test::StartsWith(_) | Test::Has(..))
        }) =>
        {
            1e-3
        }
        (true, true) => 5e-3,
        (true, false) | (false, true) => 0.3,
        (false, false) if terms.is_empty() => 1.0,
        (false, false) => 0.9,
    }
}
