//! Keys of grouping sets that differ only in their type or collation.
//!
//! Keys are recognised by their compiled form, in which a cast that changes no bytes and COLLATE
//! leave no trace. A set may have `s` and omit `s::citext`, so such a key is wrapped in calls that
//! return their argument, wherever the query has it.

use common::tasks::interrupt;
use common::types::Scalar;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::{Expr as Tree, GroupItem, Kind, Select};

use crate::context::environment::Environment;
use crate::context::scope::Scope;

/// So many keys over one value are wrapped. The aggregation refuses uses of the others.
const WRAPPERS_MAX: usize = 32;

/// The operand of a cast to another type, or of COLLATE.
fn operand(tree: &Tree) -> Option<&Tree> {
    match &tree.kind {
        Kind::Cast(value, _) if value.ty != tree.ty || value.ty.alias != tree.ty.alias => {
            Some(value)
        }
        Kind::Collate(value, _) => Some(value),
        _ => None,
    }
}

/// The value beneath all casts and collations.
fn bare(mut tree: &Tree) -> &Tree {
    while let Kind::Cast(value, _) | Kind::Collate(value, _) = &tree.kind {
        tree = value;
    }
    tree
}

/// Whether two values are the same key. An implicit cast equals the written one.
fn is_same(one: &Tree, other: &Tree) -> bool {
    interrupt::tick();
    match (&one.kind, &other.kind) {
        (Kind::Cast(a, _), Kind::Cast(b, _)) => {
            one.ty == other.ty && one.ty.alias == other.ty.alias && a == b
        }
        _ => one == other,
    }
}

/// Whether the compiler folds this cast into a literal, which PostgreSQL's planner does not. A
/// literal would keep its value in a set that omits it.
fn is_enum_constant(tree: &Tree) -> bool {
    let is_enum = |tree: &Tree| matches!(tree.ty.scalar, Scalar::Enum(_));
    std::iter::successors(Some(tree), |it| operand(it)).any(is_enum)
        && matches!(bare(tree).kind, Kind::Constant(_))
}

/// The value that a key stands for.
fn value_of<'t>(key: &'t Tree, select: &'t Select) -> &'t Tree {
    if let Kind::Output(at) = key.kind { &select.outputs[at].value } else { key }
}

/// Whether a value is a column of a table whose primary key is in all sets. It is then a key too.
fn is_dependent(value: &Tree, select: &Select, scope: &Scope) -> bool {
    let Kind::Column(column) = value.kind else { return false };
    let Some(table) = scope.table(column.item) else { return false };
    let is_in_all_sets = |at: &usize| {
        let plain = select.group_by.iter().flat_map(|item| match item {
            GroupItem::Keys(keys) => keys.as_slice(),
            _ => &[],
        });
        plain.map(|key| value_of(key, select)).any(|key| match key.kind {
            Kind::Column(own) if own.item == column.item => {
                table.column(own.number).is_ok_and(|it| it.value == table.columns[*at].value)
            }
            _ => false,
        })
    };
    !table.primary_key.is_empty() && table.primary_key.iter().all(is_in_all_sets)
}

/// The keys of a query's grouping sets that may need wrappers, each with their number.
pub(crate) fn relabelled_keys(select: &Select, scope: &Scope) -> Vec<(Tree, usize)> {
    let mut keys = Vec::new();
    let mut pending: Vec<&GroupItem> = select.group_by.iter().collect();
    while let Some(item) = pending.pop() {
        match item {
            GroupItem::Keys(all) => keys.extend(all),
            GroupItem::Rollup(all) | GroupItem::Cube(all) => keys.extend(all.iter().flatten()),
            GroupItem::Sets(items) => pending.extend(items),
        }
    }
    let keys: Vec<&Tree> = keys.into_iter().map(|key| value_of(key, select)).collect();
    let mut found: Vec<(Tree, usize)> = Vec::new();
    for key in keys.iter().copied().filter(|key| operand(key).is_some()) {
        interrupt::check();
        if found.iter().any(|(known, _)| is_same(known, key)) {
            continue;
        }
        let is_rival = |other: &Tree| !is_same(other, key) && bare(other) == bare(key);
        let earlier = found.iter().filter(|(known, _)| is_rival(known)).count();
        let has_rival =
            keys.iter().any(|it| is_rival(it)) || is_dependent(bare(key), select, scope);
        if earlier < WRAPPERS_MAX && (has_rival || is_enum_constant(key)) {
            found.push((key.clone(), earlier + 1));
        }
    }
    found
}

/// Applies `convert`, which is the cast or COLLATE at the top of `tree`, to its compiled operand.
/// If that leaves no trace in a key, the result is wrapped.
pub(super) fn converted<E>(
    tree: &Tree,
    value: TypedExpr,
    env: &Environment<'_>,
    convert: impl FnOnce(TypedExpr) -> Result<TypedExpr, E>,
) -> Result<TypedExpr, E> {
    let mut keys = env.collected.into_iter().flat_map(|it| &it.relabelled_keys);
    let Some((_, wrappers)) = keys.find(|(key, _)| is_same(key, tree)) else {
        return convert(value);
    };
    let before = value.expr.clone();
    let result = convert(value)?;
    if result.expr != before && !is_enum_constant(tree) {
        return Ok(result);
    }
    Ok((0..*wrappers).fold(result, |value, _| resolve::possibly_null(value)))
}
