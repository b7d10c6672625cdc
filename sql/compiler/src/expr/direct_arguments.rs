//! Ordered-set aggregates under grouping sets.
//!
//! A key that a set omits is NULL in the direct arguments, but an aggregate computes these from the
//! rows. So each combination of omitted keys gets a call, and GROUPING chooses among them.

use std::collections::BTreeSet;

use common::datum::Datum;
use common::tasks::{interrupt, stack};
use datafusion::logical_expr::{lit, when};
use functions::typed_expr::TypedExpr;
use tree::{Aggregate, Changer, Expr as Tree, GroupItem, Kind, Node};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::error::{CompileError, Result};

/// One aggregate may become so many calls.
const CALLS_MAX: usize = 64;
/// The bits of so many keys fit into the result of GROUPING.
const KEYS_MAX: usize = 30;

/// Each combination of keys has a bit for each key in it, in the order that GROUPING has.
type Combinations = BTreeSet<i32>;

/// Returns the bit of a key among those that are `read`, or 0.
fn bit_of(key: &Tree, read: &[Tree]) -> i32 {
    read.iter().rev().position(|it| it == key).map_or(0, |at| 1 << at)
}

/// Returns the combinations that the sets of an item have, given the `bit` of each key.
fn combinations(item: &GroupItem, bit: &dyn Fn(&Tree) -> i32) -> Result<Combinations> {
    let bits = |list: &[Tree]| list.iter().fold(0, |all, key| all | bit(key));
    match item {
        GroupItem::Keys(list) => Ok([bits(list)].into()),
        GroupItem::Rollup(lists) => {
            let prefixes = lists.iter().scan(0, |all, list| {
                *all |= bits(list);
                Some(*all)
            });
            Ok(prefixes.chain([0]).collect())
        }
        GroupItem::Cube(lists) => product(lists.iter().map(|list| Ok([0, bits(list)].into()))),
        GroupItem::Sets(sets) => sets.iter().try_fold(Combinations::new(), |mut all, set| {
            all.extend(stack::guarded(|| combinations(set, bit))?);
            Ok(all)
        }),
    }
}

/// Returns all unions of one combination from each factor.
fn product(factors: impl Iterator<Item = Result<Combinations>>) -> Result<Combinations> {
    let mut all = Combinations::from([0]);
    for factor in factors {
        all = factor?.iter().flat_map(|one| all.iter().map(move |other| one | other)).collect();
        if all.len() > CALLS_MAX {
            return Err(too_many_keys());
        }
    }
    Ok(all)
}

fn too_many_keys() -> CompileError {
    CompileError::unsupported("reading so many keys of grouping sets in direct arguments")
}

/// Passes each outermost key to `change`.
struct EachKey<'k, F> {
    keys: &'k [&'k Tree],
    change: F,
}

impl<F: FnMut(&mut Tree)> Changer for EachKey<'_, F> {
    fn expr(&mut self, expr: &mut Tree) {
        interrupt::check();
        match self.keys.iter().any(|key| **key == *expr) {
            true => (self.change)(expr),
            false => expr.change_parts(self),
        }
    }
}

/// Returns a call in whose direct arguments `change` has been applied to the keys.
fn changed(call: &Aggregate, keys: &[&Tree], change: impl FnMut(&mut Tree)) -> Aggregate {
    let mut call = call.clone();
    let mut changer = EachKey { keys, change };
    call.call.arguments.iter_mut().for_each(|argument| changer.expr(argument));
    call
}

/// Whether a value reads the rows of this level of a query.
fn reads(value: &Tree, level: &Environment<'_>) -> bool {
    Node::Expr(value).expressions().any(|part| match part.kind {
        Kind::Column(column) => level.scope.table(column.item).is_some(),
        Kind::WholeRow(item) => level.scope.table(item).is_some(),
        _ => false,
    })
}

impl Compiler<'_> {
    /// Compiles an aggregate with WITHIN GROUP.
    pub(super) fn ordered_set(&self, call: &Aggregate, env: &Environment<'_>) -> Result<TypedExpr> {
        // The aggregate belongs to the innermost query whose rows it aggregates.
        let aggregated = || call.order_by.iter().map(|key| &key.value).chain(&call.filter);
        let mut levels = std::iter::successors(Some(env), |level| level.outer);
        let owner = levels.find(|level| aggregated().any(|it| reads(it, level))).unwrap_or(env);
        let Some(collected) = owner.collected else { return self.any_aggregate(call, env) };
        let sets = &collected.grouping_sets;

        let keys: Vec<_> = sets.keys().filter(|key| reads(key, owner)).collect();
        let mut read = Vec::new();
        changed(call, &keys, |key| {
            if !read.contains(key) {
                read.push(key.clone());
            }
        });
        if read.len() > KEYS_MAX {
            return Err(too_many_keys());
        }

        let compiled = |present: i32| {
            let variant = changed(call, &keys, |key| {
                if bit_of(key, &read) & present == 0 {
                    *key = Tree::constant(Datum::Null, key.ty);
                }
            });
            self.any_aggregate(&variant, env)
        };
        let all = (1 << read.len()) - 1;
        let bit = |key: &Tree| bit_of(sets.value(key), &read);
        let mut others = product(sets.items.iter().map(|item| combinations(item, &bit)))?;
        let mut result = compiled(others.pop_last().unwrap_or(all))?;
        for present in others {
            let is_meant = self.grouping_call(&read, env)?.expr.eq(lit(all & !present));
            result.expr = when(is_meant, compiled(present)?.expr).otherwise(result.expr)?;
        }
        Ok(result)
    }
}
