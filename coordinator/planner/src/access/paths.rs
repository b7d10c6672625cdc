//! The access paths of a table, given which slots already have values.
//!
//! A whole unique key ends the search, and needs no statistics. The table is scanned only if no key
//! or index bounds its rows, or for an order.

use std::sync::Arc;

use datafusion::error::Result;
use datafusion::logical_expr::{Expr, SortExpr};
use logical::relation::TableItem;
use logical::slots::SlotSet;

use crate::access::estimate::{Estimator, ReadId, points};
use crate::access::nearest::NearestIndex;
use crate::access::searches::search_terms;
use crate::access::shares::Shares;
use crate::access::structures::{Structure, implication, structures, vector_structures};
use crate::access::terms::{Subjects, Term, Test};
use crate::access::{ctids, sort_keys};
use crate::cost;
use crate::symbols::Symbols;

/// An OR of more conditions does not use several indexes.
const UNION_MAX: usize = 16;
/// A relation with more buckets is not read in each of them.
const BUCKETS_MAX: u32 = 1_024;

/// What is wanted of rows besides that they match.
#[derive(Clone, Copy, Default)]
pub(crate) struct Requirements<'a> {
    pub(crate) order: &'a [SortExpr],
    /// About so many of the first rows will do.
    pub(crate) rows: Option<f64>,
    /// A vector index may give the order, and miss rows: the limit above has an exact plan too.
    pub(crate) may_miss: bool,
}

impl Requirements<'_> {
    /// How many keys of the order rows have that are sorted by `keys`.
    pub(crate) fn met_by(self, keys: &[SortExpr]) -> usize {
        self.order.iter().zip(keys).take_while(|(wanted, key)| wanted == key).count()
    }

    /// What an operator asks of its input, if the input's `order` gives it `met` keys of the wanted
    /// one. With none, all its rows will be sorted.
    pub(crate) fn through(self, order: &[SortExpr], met: usize) -> Requirements<'_> {
        let rows = self.rows.filter(|_| met > 0 || self.order.is_empty());
        Requirements { order, rows, may_miss: self.may_miss }
    }

    pub(crate) fn times(self, factor: f64) -> Self {
        Self { rows: self.rows.map(|rows| rows * factor), ..self }
    }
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
    /// It has so many keys of the wanted order.
    pub(crate) keys: usize,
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
    /// Of all its rows.
    pub(crate) rows: f64,
    pub(crate) cost: f64,
    /// The rows that an earlier execution has read, if they were far more than estimated.
    pub(crate) observed: f64,
    /// The index that orders its rows by their distance from a value.
    pub(crate) nearest: Option<(&'t NearestIndex, &'t Expr)>,
}

impl<'t> Access<'t> {
    pub(crate) fn terms(&self) -> impl Iterator<Item = &'t Term> {
        self.paths
            .iter()
            .flat_map(|path| path.alternatives.iter().chain(&path.partitions))
            .flat_map(Bounds::all)
            .copied()
    }

    /// The conditions that its rows are estimated by.
    pub(crate) fn conditions(&self) -> Vec<usize> {
        let terms = self.paths.iter().flat_map(|path| &path.alternatives).flat_map(Bounds::all);
        terms.map(|term| term.condition).chain(self.exact.iter().copied()).collect()
    }

    /// The cost of finding the first row.
    pub(crate) fn setup(&self) -> f64 {
        self.paths.iter().map(|path| path.setup).sum()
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

    fn cost(&self) -> f64 {
        self.setup
            + self.rows
                * if self.structure.index.is_some() { cost::INDEX_ROW } else { cost::TABLE_ROW }
    }
}

/// What the conditions of a block say of one of its tables.
pub(crate) struct TablePaths<'a> {
    subjects: Subjects<'a>,
    structures: Vec<Arc<Structure>>,
    vectors: Vec<(Arc<Structure>, NearestIndex)>,
    conditions: &'a [&'a Expr],
    /// Terms that hold.
    terms: Vec<Term>,
    /// For each OR the terms of its alternatives.
    choices: Vec<Vec<Vec<Term>>>,
    estimator: &'a Estimator<'a>,
    shares: Shares<'a>,
}

impl<'a> TablePaths<'a> {
    /// `conditions` and what each of them needs.
    pub(crate) fn new(
        item: &'a TableItem,
        (conditions, needs): (&'a [&'a Expr], &[SlotSet]),
        (symbols, estimator): (&'a Symbols, &'a Estimator<'a>),
        uses_indexes: bool,
    ) -> Result<Self> {
        let mut structures = structures(item, estimator.catalog, estimator.props)?;
        structures.retain(|structure| {
            structure.index.iter().all(|index| estimator.is_usable(&item.table, index))
        });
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
        let (mut terms, mut choices) = (Vec::new(), Vec::new());
        for (position, condition) in conditions
            .iter()
            .enumerate()
            .filter(|(position, _)| needs[*position].range(item.slots()).next().is_some())
        {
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
        let shares = Shares::new(item, conditions, symbols, estimator);
        let mut vectors =
            vector_structures(item, &structures[0], estimator.catalog, estimator.props);
        vectors.retain(|(_, by)| uses_indexes && estimator.is_usable(&item.table, &by.index));
        Ok(Self { subjects, structures, vectors, conditions, terms, choices, estimator, shares })
    }

    /// The table's own key.
    pub(crate) fn own_structure(&self) -> &Arc<Structure> {
        &self.structures[0]
    }

    pub(crate) fn read_id(&self, structure: &Structure) -> ReadId {
        let item = self.subjects.item;
        (item.first, structure.index.as_ref().map_or(item.table.oid, |index| index.oid))
    }

    pub(crate) fn table_rows(&self) -> f64 {
        self.estimator.table_rows(&self.subjects.item.table)
    }

    /// The rows that the batch executor scans, which prunes by constants and parameters.
    pub(crate) fn scanned_rows(&self) -> f64 {
        let prunes = |term: &&Term| {
            !term.test.values().iter().any(Expr::any_column_refs)
                && !matches!(term.test, Test::AnyOf(_))
        };
        let terms: Vec<&Term> = self.terms.iter().filter(prunes).collect();
        self.rows(self.own_structure(), &bounds(self.own_structure(), &terms))
    }

    /// The share of rows that a condition on this table alone keeps. The first condition on a
    /// subject has the share of all on it.
    pub(crate) fn share(&self, condition: usize) -> f64 {
        let Some(own) =
            self.terms.iter().find(|term| term.condition == condition && term.needs.is_empty())
        else {
            return self.shares.of_condition(self.conditions[condition]);
        };
        let all: Vec<&Term> = self
            .terms
            .iter()
            .filter(|term| term.needs.is_empty() && term.subject.expr == own.subject.expr)
            .collect();
        if all[0].condition == condition { self.shares.of_terms(&all) } else { 1.0 }
    }

    fn rows(&self, structure: &Structure, bounds: &Bounds<&Term>) -> f64 {
        let is_listed =
            bounds.equal.iter().all(|term| matches!(term.test, Test::OneOf(_) | Test::Ctid(..)));
        if is_listed && is_unique(structure, bounds) {
            return bounds.equal.iter().map(|term| points(term)).product();
        }
        let partial: f64 =
            structure.predicate.iter().map(|part| self.shares.of_condition(part)).product();
        let rows = self.table_rows()
            * partial
            * self.shares.of_terms(&sort_keys::originals(&bounds.equal, &self.terms))
            * self.shares.of_terms(&bounds.range);
        // Columns are seldom independent, but more of them are still better than fewer.
        rows.max(1.0 + rows.min(1.0) / 4.0)
    }

    /// The accesses that are worth comparing, the cheapest for all rows first.
    pub(crate) fn accesses(
        &self,
        available: &SlotSet,
        wanted: Requirements<'_>,
    ) -> Vec<Access<'_>> {
        let terms = usable(&self.terms, available);
        let keys = self
            .structures
            .iter()
            .filter(|structure| is_one_row(structure, &bounds(structure, &terms)));
        if let Some(path) = keys.filter_map(|structure| self.path(structure, &terms, &[])).next() {
            return vec![self.access(path, &terms, wanted)];
        }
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
        let mut accesses: Vec<Access<'_>> =
            paths.map(|path| self.access(path, &terms, wanted)).collect();
        accesses.extend(
            choices
                .iter()
                .filter(|choice| choice.len() <= UNION_MAX)
                .filter_map(|choice| self.union(choice)),
        );
        let has_bounds = accesses.iter().any(|access| !access.is_scan());
        let is_ordered = |access: &Access<'_>| access.stops_early && access.order.columns > 0;
        let is_table = |access: &Access<'_>| access.paths[0].structure.index.is_none();
        accesses.retain(|access| {
            !access.is_scan() || is_ordered(access) || (is_table(access) && !has_bounds)
        });
        accesses.sort_by(|left, right| left.cost.total_cmp(&right.cost));
        accesses
    }

    /// The accesses in the order of a vector index. One with no more lists than `probes` is left
    /// out, because such a search is exact in pgvector.
    pub(crate) fn nearest_accesses<'t>(
        &'t self,
        available: &SlotSet,
        wanted: Requirements<'t>,
        probes: usize,
    ) -> impl Iterator<Item = Access<'t>> {
        let key = wanted.order.first().filter(|_| wanted.may_miss && wanted.rows.is_some());
        self.vectors.iter().filter_map(move |(structure, by)| {
            let target = by.target(key?).filter(|target| {
                self.subjects.symbols.needs(target).is_subset(available)
                    && by.graphs.lists.is_none_or(|lists| probes < lists)
            })?;
            let terms = usable(&self.terms, available);
            let path = AccessPath { setup: cost::SEEK, ..self.path(structure, &terms, &[])? };
            // The search also passes the other rows of the partitions that it reads.
            let map = self.estimator.catalog.partition_map(structure.partitioned_by)?;
            let is_routed = Some(path.alternatives[0].equal.len()) >= structure.routing;
            let passed = self.rows(structure, &bounds(structure, &[]))
                / if is_routed { map.partitions.len() as f64 } else { 1.0 };
            let sorted = if wanted.order.len() == 1 { Sorted::Wholly } else { Sorted::Partly };
            let access = Access {
                order: Order { sorted, keys: 1, ..Order::default() },
                stops_early: true,
                cost: path.setup + passed.max(path.rows) * cost::NEAREST_ROW,
                observed: 0.0,
                nearest: Some((by, target)),
                ..self.access(path, &terms, wanted)
            };
            (!access.is_unique).then_some(access)
        })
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
                None => guards.extend(implication(predicate, terms, self.estimator.props)?),
            }
        }
        // A partial index has all wanted rows only for some parameters.
        if self.estimator.source.is_some()
            && !guards.iter().all(|guard| self.estimator.assume_stable(guard) == Some(Some(true)))
        {
            return None;
        }
        let of_choice = |choice: &Vec<Vec<&'t Term>>| {
            choice.iter().map(|terms| bounds(structure, terms)).collect()
        };
        let plain = bounds(structure, terms);
        let (most, used) = (self.rows(structure, &plain), plain.all().count());
        let counted = choices.iter().map(of_choice).map(|alternatives: Vec<Bounds<&Term>>| {
            let rows: f64 = alternatives.iter().map(|bounds| self.rows(structure, bounds)).sum();
            // Estimates overlap, but narrower ranges never have more rows.
            let is_narrower = alternatives.iter().all(|bounds| bounds.all().count() > used);
            (if is_narrower { rows.min(most.next_down()) } else { rows }, alternatives)
        });
        let (rows, alternatives) = [(most, vec![plain])]
            .into_iter()
            .chain(counted)
            .min_by(|(left, _), (right, _)| left.total_cmp(right))?;
        if structure.searched.is_some() && alternatives.iter().any(Bounds::is_empty) {
            return None;
        }
        let is_everywhere = |term: &&&Term| {
            alternatives.iter().all(|bounds| bounds.all().any(|other| std::ptr::eq(*other, **term)))
        };
        exact.extend(
            alternatives[0]
                .all()
                .filter(|term| term.is_exact)
                .filter(is_everywhere)
                .map(|term| term.condition),
        );
        if structure.is_asynchronous() || structure.searched.is_some() {
            exact.clear();
        }
        let (table, count) = (
            &self.structures[0],
            self.estimator.catalog.partition_map(structure.partitioned_by)?.partitions.len(),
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
        // An inverted index reads several spans, so it loses a tie with an ordered one.
        let is_indirect = structure.is_global() || structure.searched.is_some();
        let setup = cost::SEEK * (f64::from(seeks.min(BUCKETS_MAX)) + f64::from(is_indirect));
        let rows = rows.max(self.estimator.observed_rows(self.read_id(structure)));
        let mut path = AccessPath { structure, alternatives, partitions, exact, rows, setup };
        if path.is_whole() {
            path.setup += cost::SCAN_RISK;
        }
        Some(path)
    }

    fn access<'t>(
        &self,
        path: AccessPath<'t>,
        terms: &[&Term],
        wanted: Requirements<'_>,
    ) -> Access<'t> {
        let is_unique =
            matches!(path.alternatives.as_slice(), [bounds] if is_one_row(path.structure, bounds));
        let order = self.order(&path, terms, wanted.order);
        Access {
            exact: path.exact.clone(),
            order,
            stops_early: wanted.rows.is_some() && order.sorted != Sorted::No && !is_unique,
            is_unique,
            rows: path.rows,
            cost: path.cost(),
            observed: self.estimator.observed_rows(self.read_id(path.structure)),
            nearest: None,
            paths: vec![path],
        }
    }

    /// Each alternative of an OR through its own best structure, unless that is one and the same.
    fn union<'t>(&'t self, choice: &[Vec<&'t Term>]) -> Option<Access<'t>> {
        let best = |terms: &Vec<&'t Term>| {
            let paths =
                self.structures.iter().filter_map(|structure| self.path(structure, terms, &[]));
            paths
                .filter(|path| !path.is_whole())
                .min_by(|left, right| left.cost().total_cmp(&right.cost()))
        };
        let paths: Vec<AccessPath<'t>> = choice.iter().map(best).collect::<Option<_>>()?;
        let (rows, cost) =
            (paths.iter().map(|path| path.rows).sum(), paths.iter().map(AccessPath::cost).sum());
        let differ = paths.iter().any(|path| !Arc::ptr_eq(path.structure, paths[0].structure));
        differ.then(|| Access {
            paths,
            exact: Vec::new(),
            order: Order::default(),
            stops_early: false,
            is_unique: false,
            observed: 0.0,
            nearest: None,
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
        for (before, key) in keys.iter().enumerate() {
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
            order = Order { sorted: Sorted::Partly, reverse, columns: at + 1, keys: before + 1 };
        }
        Order { sorted: Sorted::Wholly, keys: keys.len(), ..order }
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

/// Whether each combination of values is one row at most.
fn is_unique(structure: &Structure, bounds: &Bounds<&Term>) -> bool {
    structure.unique.is_some_and(|columns| bounds.equal.len() >= columns)
        && bounds.equal.iter().all(|term| term.test != Test::IsNull)
}

fn is_one_row(structure: &Structure, bounds: &Bounds<&Term>) -> bool {
    is_unique(structure, bounds) && bounds.equal.iter().all(|term| term.test.is_single())
}
