//! The order of a subtree's joins. Unlike a pipeline, it may be a bushy tree.
//!
//! For each connected set of inputs, the cheapest join is found from those of its subsets. With
//! more than ten inputs, or a cross product, the search is greedy.

use std::rc::Rc;

use crate::cost;

/// A set of inputs, as bits.
pub(super) type Inputs = u128;

/// The search takes three times as long for each input more.
const SEARCHED_INPUTS_MAX: usize = 10;
/// What moving a row between streams costs, and how often a broadcast is taken to move it.
const MOVED_ROW: f64 = 2.0 * cost::BATCH_STEP;
const COPIES: f64 = 4.0;
/// Fewer rows stay on the side of a join where they were written.
const TURNED_ROWS_MIN: f64 = 1_000.0;

/// What the search knows of a block.
#[derive(Default)]
pub(super) struct Graph {
    /// For each input its rows, and the inputs that must precede it unless it is an inner one.
    pub(super) inputs: Vec<(f64, Option<Inputs>)>,
    /// The factors of a set's rows, each with the inputs that the set must have for it.
    pub(super) factors: Vec<(Inputs, f64)>,
    /// The sides of equalities.
    pub(super) edges: Vec<[Inputs; 2]>,
    /// Pairs of inputs that are joined by their partition keys, and partitioned alike.
    pub(super) colocated: Vec<Inputs>,
}

pub(super) struct Tree {
    pub(super) inputs: Inputs,
    pub(super) sides: Option<[Rc<Self>; 2]>,
    pub(super) rows: f64,
    cost: f64,
    /// The input in whose streams the rows are, or none.
    home: Inputs,
}

impl Graph {
    /// `None` if inputs wait for each other.
    pub(super) fn best(&self, reorders: bool) -> Option<Rc<Tree>> {
        let is_searched = reorders && self.inputs.len() <= SEARCHED_INPUTS_MAX;
        is_searched.then(|| self.searched()).flatten().or_else(|| self.greedy(reorders))
    }

    fn leaf(&self, at: usize) -> Rc<Tree> {
        let (inputs, rows) = (1 << at, self.inputs[at].0);
        Rc::new(Tree { inputs, sides: None, rows, cost: 0.0, home: inputs })
    }

    fn searched(&self) -> Option<Rc<Tree>> {
        let mut best: Vec<Option<Rc<Tree>>> = vec![None; 1 << self.inputs.len()];
        for set in 1..best.len() {
            let rights = std::iter::successors(Some(set), |right| {
                Some((right - 1) & set).filter(|right| *right > 0)
            });
            let candidate = |right: usize| {
                let (left, right) = (best[set ^ right].as_ref()?, best[right].as_ref()?);
                let is_connected = self.is_keyed(left, right) || self.waits_for(right).is_some();
                is_connected.then(|| self.joined(left, right))?
            };
            best[set] = match set.is_power_of_two() {
                true => Some(self.leaf(set.ilog2() as usize)),
                false => rights.filter_map(candidate).min_by(by_cost).map(Rc::new),
            };
        }
        best.pop()?
    }

    /// Adds the cheapest input each time; without `reorders`, the first that a key connects.
    fn greedy(&self, reorders: bool) -> Option<Rc<Tree>> {
        let mut open: Vec<Rc<Tree>> = (0..self.inputs.len()).map(|at| self.leaf(at)).collect();
        let mut tree = open.remove(open.iter().position(|leaf| self.waits_for(leaf).is_none())?);
        while !open.is_empty() {
            common::tasks::interrupt::check();
            let ranked = |leaf| Some((!self.is_keyed(&tree, leaf), self.joined(&tree, leaf)?));
            let (_, next) =
                open.iter().filter_map(|leaf: &Rc<Tree>| ranked(leaf)).min_by(|one, other| {
                    let by_keys = one.0.cmp(&other.0);
                    if reorders { by_keys.then(by_cost(&one.1, &other.1)) } else { by_keys }
                })?;
            open.retain(|leaf| leaf.inputs & next.inputs == 0);
            tree = Rc::new(next);
        }
        Some(tree)
    }

    fn waits_for(&self, tree: &Tree) -> Option<Inputs> {
        self.inputs[tree.inputs.ilog2() as usize].1.filter(|_| tree.sides.is_none())
    }

    fn is_keyed(&self, left: &Rc<Tree>, right: &Rc<Tree>) -> bool {
        let fits = |one: Inputs, other: Inputs| one & !left.inputs | other & !right.inputs == 0;
        self.edges.iter().any(|[one, other]| fits(*one, *other) || fits(*other, *one))
    }

    fn joined(&self, left: &Rc<Tree>, right: &Rc<Tree>) -> Option<Tree> {
        let (inputs, needs) = (left.inputs | right.inputs, self.waits_for(right));
        if self.waits_for(left).is_some() || needs.is_some_and(|needs| needs & !left.inputs != 0) {
            return None;
        }
        let factors = self.factors.iter().filter(|(needed, _)| needed & !inputs == 0);
        let rows = factors.map(|(_, factor)| factor).product::<f64>().clamp(1.0, 1e30);
        let (held, probed) = if left.rows <= right.rows { (left, right) } else { (right, left) };
        let (moved, home) = match held.rows * COPIES <= probed.rows {
            _ if self.colocated.contains(&(left.home | right.home)) => (0.0, left.home),
            true => (held.rows * COPIES, probed.home),
            false => (held.rows + probed.rows, 0),
        };
        let own = cost::batch_join([left.rows, right.rows], rows, self.is_keyed(left, right));
        // A hash join holds its left side.
        let is_turned = needs.is_none() && left.rows >= TURNED_ROWS_MIN;
        let sides = Some(if is_turned { [held, probed] } else { [left, right] }.map(Rc::clone));
        Some(Tree {
            inputs,
            sides,
            rows,
            cost: left.cost + right.cost + own + moved * MOVED_ROW,
            home,
        })
    }
}

fn by_cost(one: &Tree, other: &Tree) -> std::cmp::Ordering {
    one.cost.total_cmp(&other.cost)
}
