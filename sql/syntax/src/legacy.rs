//! Reads the markers in definitions that releases up to format 11 have stored.
//!
//! Their parser lacked some syntax, and stored it as names and strings that begin with U+0001.
//! Such a text is valid SQL, so it is parsed as any other, and this module then replaces the marked
//! nodes with ordinary ones. It must stay as long as those formats and their backups are opened.
//!
//! | stored | meaning |
//! | --- | --- |
//! | `"␁only".t` | `ONLY t` |
//! | `SELECT "␁none"` | an empty select list |
//! | `(r)."␁*"`, `"␁row value"(t.*)` | `(r).*`, `t.*` |
//! | `"␁rows from"(f(), (SELECT * FROM g() AS g (a int)))` | `ROWS FROM (f(), g() AS (a int))` |
//! | `TABLESAMPLE SYSTEM ("␁sample"('m', a))` | `TABLESAMPLE m (a)`; `␁repeatable sample` ends with the seed |
//! | `USING (a, "␁j")` | `USING (a) AS j` |
//! | `GROUP BY '␁distinct', …` | `GROUP BY DISTINCT …` |
//! | `GROUPING SETS ((ROLLUP(a)))` | `GROUPING SETS (ROLLUP (a))` |
//! | `OVER ("␁ties␁w" …)` | `OVER (w … EXCLUDE TIES)` |
//! | `FETCH FIRST '␁(n)' …` | `FETCH FIRST (n) …` |
//! | `FOR UPDATE OF "␁SHARE".a.b` | `FOR SHARE OF a, b` |

use std::ops::ControlFlow;

use common::ids::REFERENCE as MARK;

use crate::ast::visit::changing::{Node, Visitor, walk_expr, walk_query, walk_source};
use crate::ast::{
    Body, Expr, FrameExclusion, FromCall, FromItem, GroupItem, Ident, JoinCondition, Kind,
    LockClause, ObjectName, Over, Query, RowLockStrength, Sample, Select, Source, SourceKind, Step,
    Window,
};
use crate::lexer::Origin;
use crate::parser::parse_all;

/// Replaces the markers of a tree that was parsed from a stored text.
pub(crate) fn unmark(tree: &mut impl Node, source: &str) {
    let ControlFlow::Continue(()) = tree.accept(&mut Unmarker { source });
}

struct Unmarker<'a> {
    source: &'a str,
}

/// What follows the mark.
fn marker(text: &str) -> Option<&str> {
    text.strip_prefix(MARK)
}

/// The marker that a call has for its name.
fn called(expr: &Expr) -> Option<&str> {
    marker(&expr.as_call()?.name.single()?.name)
}

fn take_arguments(expr: &mut Expr) -> Vec<Expr> {
    let Kind::Call(call) = &mut expr.kind else { return Vec::new() };
    call.arguments.drain(..).map(|argument| argument.value).collect()
}

impl Visitor for Unmarker<'_> {
    type Break = !;

    fn expr(&mut self, expr: &mut Expr) -> ControlFlow<!> {
        if called(expr) == Some("row value")
            && let Some(row) = take_arguments(expr).pop()
        {
            *expr = row;
        }
        match &mut expr.kind {
            Kind::Indirection(_, steps) => {
                let is_star =
                    |it: &&mut Step| matches!(it, Step::Field(it) if marker(&it.name) == Some("*"));
                steps.iter_mut().filter(is_star).for_each(|step| *step = Step::Star);
            }
            Kind::Call(call) => {
                if let Some(Over::Window(window)) = &mut call.over {
                    exclusion(window);
                }
            }
            _ => {}
        }
        walk_expr(self, expr)
    }

    fn query(&mut self, query: &mut Query) -> ControlFlow<!> {
        query.locks.iter_mut().for_each(lock);
        let count = query.limit.as_ref().and_then(|limit| marker(limit.as_string()?));
        if let Some(Ok(count)) =
            count.map(|it| parse_all(it, Origin::Stored, |parser| parser.expression()))
        {
            query.limit = Some(Box::new(count));
        }
        if let Body::Select(select) = &mut query.body {
            self.select(select);
        }
        walk_query(self, query)
    }

    fn source(&mut self, source: &mut Source) -> ControlFlow<!> {
        match &mut source.kind {
            SourceKind::Relation(relation, sample) => {
                if relation.name.0.len() > 1 && marker(&relation.name.0[0].name) == Some("only") {
                    relation.name.0.remove(0);
                    relation.is_only = true;
                }
                sample.iter_mut().for_each(|sample| table_sample(sample));
            }
            SourceKind::Functions { calls, is_rows_from, .. } => {
                if let [only] = calls.as_mut_slice()
                    && called(&only.call) == Some("rows from")
                {
                    let columns = std::mem::take(&mut only.columns);
                    *calls = take_arguments(&mut only.call).into_iter().map(from_call).collect();
                    calls
                        .iter_mut()
                        .take(1)
                        .for_each(|first| first.columns.extend(columns.clone()));
                    *is_rows_from = true;
                }
            }
            SourceKind::Joined(item) => using_aliases(item),
            SourceKind::Subquery(_) => {}
        }
        walk_source(self, source)
    }
}

impl Unmarker<'_> {
    fn select(&self, select: &mut Select) {
        let is_none =
            |value: &Expr| value.as_name().and_then(|it| marker(&it.name)) == Some("none");
        select.outputs.retain(|output| !is_none(&output.value));
        select.from.iter_mut().for_each(using_aliases);
        select.windows.iter_mut().for_each(|(_, window)| exclusion(window));
        if let Some(GroupItem::Value(first)) = select.group_by.first()
            && first.as_string().and_then(marker) == Some("distinct")
        {
            select.group_by.remove(0);
            select.has_distinct_groups = true;
        }
        for item in &mut select.group_by {
            if let GroupItem::Sets(members) = item {
                members.iter_mut().for_each(|member| self.grouping_set(member));
            }
        }
    }

    /// ROLLUP and CUBE were stored as calls. A function of such a name is now printed in quotes.
    fn grouping_set(&self, member: &mut GroupItem) {
        let GroupItem::Value(value) = member else { return };
        let name = value.as_call().and_then(|call| call.name.single());
        match name.map(|name| name.span.text(self.source).to_ascii_lowercase()).as_deref() {
            Some("rollup") => *member = GroupItem::Rollup(take_arguments(value)),
            Some("cube") => *member = GroupItem::Cube(take_arguments(value)),
            _ => {}
        }
    }
}

fn lock(clause: &mut LockClause) {
    let [ObjectName(parts)] = clause.tables.as_slice() else { return };
    let Some((first, tables)) = parts.split_first() else { return };
    let is_it = |strength: &RowLockStrength| marker(&first.name) == Some(strength.clause());
    if let Some(strength) = RowLockStrength::ALL.into_iter().find(is_it) {
        clause.tables = tables.iter().cloned().map(ObjectName::from).collect();
        clause.strength = strength;
    }
}

fn exclusion(window: &mut Window) {
    let marked = window.base.as_ref().and_then(|name| marker(&name.name)?.split_once(MARK));
    let (Some((words, base)), Some(frame)) = (marked, &mut window.frame) else { return };
    frame.exclusion = Some(match words {
        "ties" => FrameExclusion::Ties,
        "group" => FrameExclusion::Group,
        _ => FrameExclusion::CurrentRow,
    });
    window.base = (!base.is_empty()).then(|| Ident::new(base));
}

fn using_aliases(item: &mut FromItem) {
    for join in &mut item.joins {
        if let JoinCondition::Using(columns, alias) = &mut join.condition
            && let Some(name) = columns.last().and_then(|last| marker(&last.name))
        {
            *alias = Some(Ident::new(name));
            columns.pop();
        }
    }
}

fn table_sample(sample: &mut Sample) {
    let [call] = sample.arguments.as_mut_slice() else { return };
    let has_seed = match called(call) {
        Some("sample") => false,
        Some("repeatable sample") => true,
        _ => return,
    };
    let mut arguments = take_arguments(call).into_iter();
    let method = arguments.next();
    let method = method.as_ref().and_then(Expr::as_string).unwrap_or_default();
    sample.method = ObjectName::new(method.split('.'));
    sample.seed = if has_seed { arguments.next_back() } else { None };
    sample.arguments = arguments.collect();
}

/// A function of ROWS FROM. One with a column definition list was stored as a subquery.
fn from_call(call: Expr) -> FromCall {
    if let Kind::Subquery(query) = &call.kind
        && let Some(item) = query.as_select().and_then(|select| select.from.first())
        && let SourceKind::Functions { calls, .. } = &item.first.kind
        && let [only] = calls.as_slice()
    {
        return only.clone();
    }
    FromCall { call, columns: Vec::new() }
}
