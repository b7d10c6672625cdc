//! GROUP BY, grouping sets and aggregation.
//!
//! Expressions are compiled over the rows first; [`Compiler::over_groups`] then replaces what
//! equals a grouping expression by the group's column, and refuses any other column of the rows,
//! unless its table is grouped by its primary key: then the column joins the grouping, which
//! changes no group. Inheritance children may repeat a key, so there a group shows its first value.

mod repeated_rows;

use common::collations::Collation;
use common::sqlstate::SqlState;
use common::types::Scalar;
use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::functions_aggregate::first_last::first_value;
use datafusion::logical_expr::{Expr, Volatility, when};
use functions::effects::has_part;
use functions::resolve;
use functions::rewrite::Rewrite;
use functions::routines::as_call;
use functions::typed_expr::TypedExpr;
use logical::nested::Nested;
use tree::{Expr as Tree, GroupItem, Kind, Select};

use crate::context::environment::{Collected, Environment};
use crate::context::placeholders::{SET, has_set, placeholders, replace_placeholders};
use crate::context::plan::Plan;
use crate::context::relation::Output;
use crate::context::scope::{Scope, ScopeTable};
use crate::context::{Compiler, plan_name};
use crate::error::{CompileError, Result};
use crate::expr::aggregates::named_aggregates;
use crate::expr::positions::at_beginning;
use crate::operators::groups::window_of;
use crate::operators::repeated_arguments::replace;

/// As in PostgreSQL.
const SETS_MAX: usize = 4096;

/// A grouping expression.
#[derive(Clone)]
struct Key {
    value: Expr,
    /// The type and the collation, which `value` does not show.
    kind: (Scalar, Option<Collation>),
    /// The first key with the same `value`, which stands for both in expressions.
    twin: Option<usize>,
    /// Whether some set has only one of this key and a later twin.
    is_ambiguous: bool,
    /// The form by which values are compared, and its column in the groups.
    compared: Expr,
    name: Column,
    /// If that form is another one: the column with one value of the group, and that value.
    shown: Option<(Column, Expr)>,
}

/// GROUP BY.
#[derive(Clone, Default)]
pub(crate) struct Grouping {
    keys: Vec<Key>,
    has_sets: bool,
    /// GROUPING SETS: indexes in `keys`.
    sets: Option<Vec<Vec<usize>>>,
    /// The output columns that it names.
    named: Vec<usize>,
    /// The values that are no keys, each with the column that shows the first of a group.
    dependent: Vec<(Column, Expr)>,
    /// These direct arguments differ between the sets. They are expressions over the groups.
    direct_columns: Vec<(Column, Expr)>,
}

impl Grouping {
    /// Whether all rows are one group.
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Whether a key is made of set-returning functions: then these come before the groups.
    pub(crate) fn names_sets(&self) -> bool {
        self.keys.iter().any(|k| has_set(&k.value))
    }

    /// The keys over the results of set-returning functions.
    pub(crate) fn with_sets(&mut self, results: &[Expr]) -> Result<()> {
        for key in &mut self.keys {
            for expr in [
                Some(&mut key.value),
                Some(&mut key.compared),
                key.shown.as_mut().map(|(_, value)| value),
            ]
            .into_iter()
            .flatten()
            {
                *expr = replace_placeholders(std::mem::take(expr), SET, results)?;
            }
        }
        Ok(())
    }

    /// The arguments of GROUPING, as the aggregation knows its keys.
    fn grouping_arguments(&self, args: &[Expr]) -> Result<Vec<Expr>> {
        let compared = |arg: &Expr| {
            let key = self.keys.iter().find(|k| k.value == *arg).ok_or_else(|| {
                let message = "arguments to GROUPING must be grouping expressions of the \
                               associated query level";
                CompileError::new(SqlState::GROUPING_ERROR, message)
            })?;
            Ok(key.unambiguous()?.compared.clone())
        };
        let args = args.iter().inspect(|_| common::tasks::interrupt::check());
        let mut all = args.map(compared).collect::<Result<Vec<_>>>()?;
        // Each argument makes the plan's expression higher, but only the last ones have a bit.
        Ok(all.split_off(all.len().saturating_sub(i32::BITS as usize)))
    }

    /// The aggregation on a plan.
    pub(crate) fn plan(
        mut self,
        compiler: &Compiler<'_>,
        mut input: Plan,
        mut aggregates: Vec<Expr>,
    ) -> Result<Plan> {
        // A group must show the very value that it was formed by.
        for key in &mut self.keys {
            if let Some((_, value)) = &mut key.shown
                && compiler.is_volatile(value)
            {
                let written = value.clone();
                input = compiler.as_column(input, value)?;
                replace(&mut key.compared, &written, value)?;
            }
        }
        for aggregate in &mut aggregates {
            if let Expr::AggregateFunction(call) = aggregate
                && call.func.name() == "grouping"
            {
                call.params.args = self.grouping_arguments(&call.params.args)?;
            }
        }
        let mut calls = named_aggregates(aggregates);
        let shown = self.keys.iter().filter_map(|key| key.shown.as_ref()).chain(&self.dependent);
        calls.extend(
            shown.map(|(name, value)| (name.clone(), first_value(value.clone(), Vec::new()))),
        );
        let keys = self.keys.iter().map(|key| (key.name.clone(), key.compared.clone())).collect();
        let Some(sets) = &self.sets else { return compiler.groups(input, keys, calls) };
        let mut groups = match self.direct_columns.is_empty() {
            true => compiler.grouping_sets(input, &keys, sets, calls)?,
            false => compiler.groups_of_repeated_rows(input, &self, sets, calls)?,
        };
        // A key that a set leaves out is shown as NULL. The new column hides the old one of its
        // name.
        for key in &self.keys {
            if let Some((name, _)) = &key.shown {
                let value =
                    when(Expr::Column(key.name.clone()).is_not_null(), key.result()).end()?;
                groups = compiler.with_column(groups, name.clone(), value)?;
            }
        }
        Ok(groups)
    }
}

impl Key {
    /// Refuses a use of the value that could mean another key as well.
    fn unambiguous(&self) -> Result<&Self> {
        if !self.is_ambiguous {
            return Ok(self);
        }
        Err(CompileError::unsupported(
            "a value that is two keys of grouping sets, with other types or collations,",
        ))
    }

    fn result(&self) -> Expr {
        Expr::Column(self.result_name().clone())
    }

    fn result_name(&self) -> &Column {
        self.shown.as_ref().map_or(&self.name, |(name, _)| name)
    }
}

/// These parts of an expression keep their values in a grouping set that omits an equal key, as
/// they do in PostgreSQL, which has folded them into constants by then.
#[derive(Clone, Copy)]
pub(crate) enum Kept {
    Nothing,
    Literals,
    /// These parts read neither a column nor the state of the session.
    Constants,
}

impl Kept {
    fn has(self, expr: &Expr) -> bool {
        let varies = |part: &Expr| match part {
            Expr::ScalarFunction(call) => {
                Nested::of(part).is_some() || call.func.signature().volatility == Volatility::Stable
            }
            _ => matches!(part, Expr::Column(_) | Expr::OuterReferenceColumn(..)),
        };
        match self {
            Self::Nothing => false,
            Self::Literals => expr.as_literal().is_some(),
            Self::Constants => !has_part(expr, varies),
        }
    }
}

fn check_set_count(count: usize) -> Result<()> {
    if count <= SETS_MAX {
        return Ok(());
    }
    let message = format!("too many grouping sets present (maximum {SETS_MAX})");
    Err(CompileError::new(SqlState::STATEMENT_TOO_COMPLEX, message))
}

/// The keys of some lists as one set, in the order in which they first occur.
fn each_once<'l>(lists: impl IntoIterator<Item = &'l Vec<usize>>) -> Vec<usize> {
    let mut seen = std::collections::HashSet::new();
    let keys = lists.into_iter().flatten().inspect(|_| common::tasks::interrupt::tick());
    keys.copied().filter(|key| seen.insert(*key)).collect()
}

impl Compiler<'_> {
    /// Compiles GROUP BY; `None` when there is none.
    pub(crate) fn grouping(
        &self,
        select: &Select,
        outputs: &mut [Output],
        env: &Environment<'_>,
    ) -> Result<Option<Grouping>> {
        if select.group_by.is_empty() {
            return Ok(None);
        }
        let (is_distinct, items) = (select.has_distinct_groups, &select.group_by);
        let has_sets = env.collected.is_some_and(|it| it.has_grouping_sets);
        let mut grouping = Grouping { has_sets, ..Grouping::default() };
        // The product of the items' sets; a plain item is a set of one.
        let mut sets: Vec<Vec<usize>> = vec![Vec::new()];
        for item in items {
            let choices = self.group_item(item, outputs, env, &mut grouping)?;
            check_set_count(sets.len() * choices.len())?;
            sets = sets
                .iter()
                .flat_map(|set| choices.iter().map(move |choice| each_once([set, choice])))
                .collect();
        }
        if has_sets {
            if is_distinct {
                let mut seen = std::collections::HashSet::new();
                sets.retain(|set| {
                    let mut positions = set.clone();
                    positions.sort_unstable();
                    seen.insert(positions)
                });
            }
            for at in 0..grouping.keys.len() {
                let Some(twin) = grouping.keys[at].twin else { continue };
                common::tasks::interrupt::check();
                grouping.keys[twin].is_ambiguous |=
                    sets.iter().any(|set| set.contains(&at) != set.contains(&twin));
            }
            grouping.sets = Some(sets);
        }
        Ok(Some(grouping))
    }

    fn group_item(
        &self,
        item: &GroupItem,
        outputs: &mut [Output],
        env: &Environment<'_>,
        grouping: &mut Grouping,
    ) -> Result<Vec<Vec<usize>>> {
        Ok(match item {
            GroupItem::Sets(sets) => {
                let mut all = Vec::with_capacity(sets.len());
                for set in sets {
                    all.extend(self.group_item(set, outputs, env, grouping)?);
                    check_set_count(all.len())?;
                }
                all
            }
            GroupItem::Rollup(parts) => {
                check_set_count(parts.len() + 1)?;
                let parts = self.group_lists(parts, outputs, env, grouping)?;
                (0..=parts.len()).rev().map(|n| each_once(&parts[..n])).collect()
            }
            GroupItem::Cube(parts) => {
                let parts = self.group_lists(parts, outputs, env, grouping)?;
                let width = u32::try_from(parts.len()).unwrap_or(u32::MAX);
                if width > 12 {
                    return Err(CompileError::new(
                        SqlState::TOO_MANY_COLUMNS,
                        "CUBE is limited to 12 elements",
                    ));
                }
                let chosen = |bits: usize| {
                    let taken = parts.iter().enumerate().filter(|(at, _)| bits & (1 << at) != 0);
                    each_once(taken.map(|(_, part)| part))
                };
                (0..1usize << width).rev().map(chosen).collect()
            }
            GroupItem::Keys(keys) => {
                self.group_lists(std::slice::from_ref(keys), outputs, env, grouping)?
            }
        })
    }

    fn group_lists(
        &self,
        lists: &[Vec<Tree>],
        outputs: &mut [Output],
        env: &Environment<'_>,
        grouping: &mut Grouping,
    ) -> Result<Vec<Vec<usize>>> {
        lists
            .iter()
            .map(|list| {
                list.iter().map(|key| self.group_key(key, outputs, env, grouping)).collect()
            })
            .collect()
    }

    /// The index of a key, added where it is new.
    fn group_key(
        &self,
        tree: &Tree,
        outputs: &mut [Output],
        env: &Environment<'_>,
        grouping: &mut Grouping,
    ) -> Result<usize> {
        let value = match tree.kind {
            Kind::Output(at) => {
                common::tasks::interrupt::check();
                // Two columns of one value are two keys: a set may have one without the other.
                while grouping.named.iter().any(|other| {
                    *other != at && outputs[*other].value.expr == outputs[at].value.expr
                }) {
                    outputs[at].value = resolve::possibly_null(outputs[at].value.clone());
                }
                grouping.named.push(at);
                outputs[at].value.clone()
            }
            _ => self.expression(
                tree,
                &Environment { sets_allowed: true, ..env.inside("GROUP BY", false, false) },
            )?,
        };
        let holds_aggregate =
            value.expr.exists(|e| Ok(matches!(e, Expr::Column(c) if c.relation.is_none())))?;
        if holds_aggregate {
            return Err(CompileError::new(
                SqlState::GROUPING_ERROR,
                "aggregate functions are not allowed in GROUP BY",
            )
            .at(tree.span));
        }
        if !placeholders(&value.expr, crate::context::placeholders::WINDOW).is_empty() {
            return Err(CompileError::new(
                SqlState::WINDOWING_ERROR,
                "window functions are not allowed in GROUP BY",
            ));
        }
        self.add_key(value, grouping).map_err(|error| at_beginning(tree, error))
    }

    fn add_key(&self, value: TypedExpr, grouping: &mut Grouping) -> Result<usize> {
        let cx = self.cx();
        let original = value.expr.clone();
        let mut value = resolve::settle_unknown(&cx, value)?;
        let kind = (value.ty.scalar, value.collation.collation());
        let mut compared = resolve::group_key_expr(&cx, value.clone())?;
        let mut twin = None;
        for (at, key) in grouping.keys.iter().enumerate().filter(|(_, it)| it.value == original) {
            if key.kind == kind || key.compared == compared.expr && !grouping.has_sets {
                return Ok(at);
            }
            // A set may have one without the other, so each is a column of its own.
            if grouping.has_sets {
                twin = twin.or(Some(at));
                value = resolve::possibly_null(value);
                compared = resolve::group_key_expr(&cx, value.clone())?;
            }
        }
        let new_name = |label| Column::from_name(plan_name(label, &self.unique("k")));
        let shown = (compared.expr != value.expr).then(|| (new_name("first"), value.expr));
        // A column keeps its name, so that the references of subqueries still find it.
        let own = compared.expr.try_as_col().filter(|_| !has_set(&compared.expr));
        let name = own.cloned().unwrap_or_else(|| new_name("key"));
        grouping.keys.push(Key {
            value: original,
            kind,
            twin,
            is_ambiguous: false,
            compared: compared.expr,
            name,
            shown,
        });
        Ok(grouping.keys.len() - 1)
    }

    /// An output, a sort key or a window function as one over the groups. A literal is a key where
    /// it is the whole value, or a key of the window.
    pub(crate) fn value_over_groups(
        &self,
        mut value: Expr,
        grouping: &mut Grouping,
        scope: &Scope,
    ) -> Result<Expr> {
        let is_key = |part: &Expr| {
            part.as_literal().is_some() && grouping.keys.iter().any(|key| key.value == *part)
        };
        let has_key = |key: &Expr| !key.any_column_refs() && has_part(key, is_key);
        // A frame of distances has its sort key among the arguments too.
        if is_key(&value) || window_of(&value).1.iter().any(|key| has_key(&key.expr)) {
            return self.over_groups(value, Kept::Nothing, grouping, scope);
        }
        if let Expr::WindowFunction(call) = &mut value {
            for key in call.params.partition_by.iter_mut().filter(|key| !key.any_column_refs()) {
                *key = self.over_groups(std::mem::take(key), Kept::Nothing, grouping, scope)?;
            }
        }
        self.over_groups(value, Kept::Literals, grouping, scope)
    }

    /// An expression over the rows as one over the groups.
    pub(crate) fn over_groups(
        &self,
        expr: Expr,
        kept: Kept,
        grouping: &mut Grouping,
        scope: &Scope,
    ) -> Result<Expr> {
        let mut failure = None;
        let rewritten = expr.rewrite_down(|e| {
            if let Some(key) = grouping.keys.iter().find(|k| k.value == e)
                && !(grouping.has_sets && kept.has(&e) && !self.is_volatile(&e))
            {
                failure = failure.take().or(key.unambiguous().err());
                return Ok(Transformed::new(key.result(), true, TreeNodeRecursion::Jump));
            }
            if matches!(kept, Kept::Literals) && self.ends_ordered_set(&e) {
                return Ok(match self.over_groups(e, Kept::Constants, grouping, scope) {
                    Ok(call) => Transformed::new(call, true, TreeNodeRecursion::Jump),
                    Err(error) => {
                        failure = Some(error);
                        Transformed::new(Expr::default(), false, TreeNodeRecursion::Stop)
                    }
                });
            }
            let is_system_column = || {
                let mut system = scope.tables.iter().flat_map(|item| &item.system);
                e.any_column_refs() && system.any(|c| c.value.expr == e)
            };
            if matches!(&e, Expr::Column(Column { relation: Some(relation), .. })
                if !relation.table().starts_with('\u{1}'))
                || is_system_column()
            {
                return match self.ungrouped(&e, grouping, scope, false) {
                    Ok(column) => Ok(Transformed::new(column, true, TreeNodeRecursion::Jump)),
                    Err(error) => {
                        failure = Some(error);
                        Ok(Transformed::new(e, false, TreeNodeRecursion::Stop))
                    }
                };
            }
            let mut moved = Vec::new();
            for reference in Nested::of(&e).into_iter().flat_map(|it| &it.references) {
                let Expr::OuterReferenceColumn(_, before) = reference else { continue };
                let column = Expr::Column(before.clone());
                if !scope.columns().any(|c| c.value.expr == column) {
                    continue;
                }
                let after = match grouping.keys.iter().find(|k| k.value == column) {
                    Some(key) => Ok(key.result()),
                    None => self.ungrouped(&column, grouping, scope, true),
                };
                match after {
                    Ok(Expr::Column(after)) if after != *before => {
                        moved.push((before.clone(), after))
                    }
                    Ok(_) => {}
                    Err(error) => failure = Some(error),
                }
            }
            if !moved.is_empty() {
                return Ok(Transformed::yes(crate::context::outer_references::with_outer_columns(
                    e, &moved,
                )?));
            }
            Ok(Transformed::no(e))
        })?;
        match failure {
            Some(error) => Err(error),
            None => Ok(rewritten.data),
        }
    }

    /// Whether this is the call that gives a user-defined aggregate its direct arguments.
    fn ends_ordered_set(&self, expr: &Expr) -> bool {
        let routine = as_call(expr).and_then(|it| self.settings.routines.by_oid(it.invocation.oid));
        routine.is_some_and(|it| it.direct_arguments > 0)
    }

    /// Refuses what ordered-set aggregates take once for a group, unless the group decides it. The
    /// plan gets the columns of the arguments that are the same in all sets.
    pub(crate) fn with_direct_arguments(
        &self,
        mut plan: Plan,
        collected: &Collected,
        grouping: &mut Grouping,
        scope: &Scope,
    ) -> Result<Plan> {
        let explained = |error: CompileError| {
            error.with_detail(
                "Direct arguments of an ordered-set aggregate must use only grouped columns.",
            )
        };
        for argument in collected.direct_arguments.take() {
            self.over_groups(argument, Kept::Constants, grouping, scope).map_err(explained)?;
        }
        for (name, argument) in collected.direct_columns.take() {
            let decided = self
                .over_groups(argument.clone(), Kept::Constants, grouping, scope)
                .map_err(explained)?;
            match grouping.reads_omitted_key(&decided) {
                true => grouping.direct_columns.push((name, decided)),
                false => plan = self.with_column(plan, name, argument)?,
            }
        }
        Ok(plan)
    }

    /// A column of a table whose primary key is among the keys, as one of the groups.
    fn dependent_column(
        &self,
        table: &ScopeTable,
        value: &TypedExpr,
        grouping: &mut Grouping,
    ) -> Result<Expr> {
        if table.row.as_ref().is_some_and(|row| row.has_descendants) {
            let known = grouping.dependent.iter().find(|(_, known)| *known == value.expr);
            if let Some((name, _)) = known {
                return Ok(Expr::Column(name.clone()));
            }
            let name = Column::from_name(plan_name("first", &self.unique("k")));
            grouping.dependent.push((name.clone(), value.expr.clone()));
            return Ok(Expr::Column(name));
        }
        // Its type need not have an equality: all rows of a group have the very same bytes.
        let ty =
            if resolve::check_equality(value.ty).is_ok() { value.ty } else { Scalar::Bytea.into() };
        let at = self.add_key(TypedExpr { ty, ..value.clone() }, grouping)?;
        grouping.sets.iter_mut().flatten().for_each(|set| set.push(at));
        Ok(grouping.keys[at].result())
    }

    /// A column that is no grouping expression: fine when the primary key of its table is.
    fn ungrouped(
        &self,
        column: &Expr,
        grouping: &mut Grouping,
        scope: &Scope,
        in_subquery: bool,
    ) -> Result<Expr> {
        if let Some(value) = self.merged_values.borrow().get(column).filter(|_| !in_subquery) {
            return self.over_groups(value.clone(), Kept::Literals, grouping, scope);
        }
        for table in &scope.tables {
            let Some(found) =
                table.columns.iter().chain(&table.system).find(|c| c.value.expr == *column)
            else {
                continue;
            };
            let is_key = |at: &usize| {
                let position =
                    grouping.keys.iter().position(|k| k.value == table.columns[*at].value.expr);
                position.is_some_and(|position| {
                    grouping.sets.iter().flatten().all(|set| set.contains(&position))
                })
            };
            if !table.primary_key.is_empty() && table.primary_key.iter().all(is_key) {
                return self.dependent_column(table, &found.value, grouping);
            }
            let name = if table.name.is_empty() {
                found.name.clone()
            } else {
                format!(
                    "{}.{}",
                    table.name,
                    if found.name == crate::expr::rows::PRESENT { "*" } else { &found.name }
                )
            };
            let message = if in_subquery {
                format!("subquery uses ungrouped column \"{name}\" from outer query")
            } else {
                format!(
                    "column \"{name}\" must appear in the GROUP BY clause or be used in an \
                     aggregate function"
                )
            };
            return Err(self.at_ungrouped_column(
                column,
                CompileError::new(SqlState::GROUPING_ERROR, message),
            ));
        }

        let merged = scope
            .columns()
            .find(|c| c.value.expr == *column)
            .map_or("?column?", |c| c.name.as_str());
        let message = format!(
            "column \"{merged}\" must appear in the GROUP BY clause or be used in an aggregate \
             function"
        );
        Err(self.at_ungrouped_column(column, CompileError::new(SqlState::GROUPING_ERROR, message)))
    }
}
