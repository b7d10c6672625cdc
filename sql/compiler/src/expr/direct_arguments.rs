//! Ordered-set aggregates under grouping sets.
//!
//! A key that a set omits is NULL in the direct arguments, but an aggregate computes these from the
//! rows. So each combination of omitted keys gets a call, and GROUPING chooses among them.

use common::datum::Datum;
use datafusion::logical_expr::{lit, when};
use functions::typed_expr::TypedExpr;
use tree::{Aggregate, Changer, Expr as Tree, GroupItem, Kind, Select};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::error::{CompileError, Result};

/// The direct arguments of one aggregate may read so many keys that a set can omit.
const OPTIONAL_KEYS_MAX: usize = 6;

/// Returns the keys of a query with grouping sets, each with whether a set can omit it.
pub(crate) fn keys_of_sets(select: &Select) -> Vec<(Tree, bool)> {
    if select.group_by.iter().all(|item| matches!(item, GroupItem::Keys(_))) {
        return Vec::new();
    }
    let value = |key: &Tree| match key.kind {
        Kind::Output(at) => select.outputs[at].value.clone(),
        _ => key.clone(),
    };
    let mut keys = Vec::new();
    let mut pending: Vec<_> = select.group_by.iter().map(|item| (item, false)).collect();
    while let Some((item, is_optional)) = pending.pop() {
        match item {
            GroupItem::Keys(list) => keys.extend(list.iter().map(|it| (value(it), is_optional))),
            GroupItem::Rollup(lists) | GroupItem::Cube(lists) => {
                keys.extend(lists.iter().flatten().map(|it| (value(it), true)));
            }
            GroupItem::Sets(sets) => pending.extend(sets.iter().map(|set| (set, true))),
        }
    }
    // A key that is also listed outside the sets is in all of them, and is found first.
    keys.sort_by_key(|(_, is_optional)| *is_optional);
    keys
}

/// Passes each outermost key that a set can omit to `change`.
struct OptionalKeys<'k, F> {
    keys: &'k [(Tree, bool)],
    change: F,
}

impl<F: FnMut(&mut Tree)> Changer for OptionalKeys<'_, F> {
    fn expr(&mut self, expr: &mut Tree) {
        match self.keys.iter().find(|(key, _)| key == expr) {
            Some((_, true)) => (self.change)(expr),
            Some((_, false)) => {}
            None => expr.change_parts(self),
        }
    }
}

/// Returns a call in whose direct arguments `change` has been applied to the optional keys.
fn changed(call: &Aggregate, keys: &[(Tree, bool)], change: impl FnMut(&mut Tree)) -> Aggregate {
    let mut call = call.clone();
    let mut changer = OptionalKeys { keys, change };
    call.call.arguments.iter_mut().for_each(|argument| changer.expr(argument));
    call
}

impl Compiler<'_> {
    /// Compiles an aggregate with WITHIN GROUP.
    pub(super) fn ordered_set(&self, call: &Aggregate, env: &Environment<'_>) -> Result<TypedExpr> {
        let mut result = self.any_aggregate(call, env)?;
        let Some(collected) = env.collected else { return Ok(result) };
        let is_column = |part: &Tree| matches!(part.kind, Kind::Column(it) if env.scope.table(it.item).is_some());
        let mut read = Vec::new();
        changed(call, &collected.keys_of_sets, |key| {
            if key.parts().any(is_column) && !read.contains(key) {
                read.push(key.clone());
            }
        });
        if read.len() > OPTIONAL_KEYS_MAX {
            return Err(CompileError::unsupported(format!(
                "reading more than {OPTIONAL_KEYS_MAX} keys of grouping sets in direct arguments"
            )));
        }
        for omitted in 1..1_i32 << read.len() {
            let variant = changed(call, &collected.keys_of_sets, |key| {
                // GROUPING gives its last argument the lowest bit.
                let bit = read.iter().rev().position(|it| it == key);
                if bit.is_some_and(|bit| omitted & (1 << bit) != 0) {
                    *key = Tree::constant(Datum::Null, key.ty);
                }
            });
            let is_meant = self.grouping_call(&read, env)?.expr.eq(lit(omitted));
            result.expr =
                when(is_meant, self.any_aggregate(&variant, env)?.expr).otherwise(result.expr)?;
        }
        Ok(result)
    }
}
