//! Rejects the self-references that PostgreSQL does not allow in a recursive WITH query.

use std::ops::ControlFlow;

use common::sqlstate::SqlState;
use functions::resolve;
use syntax::ast::visit::reading::{Node, Visitor, walk_expr, walk_query, walk_source};
use syntax::ast::{
    Body, Cte, Expr as Tree, FromItem, GroupItem, Ident, JoinCondition, Query, Select, SetOperator,
    Source, SourceKind, With,
};

use crate::context::Binder;
use crate::error::{BindError, Result};

/// The context of a self-reference; most contexts do not allow one.
#[derive(Clone, Copy, PartialEq)]
enum ReferenceContext {
    /// One where it may.
    Fine,
    NonRecursiveTerm,
    Subquery,
    OuterJoin,
    Intersect,
    Except,
}

impl ReferenceContext {
    fn words(self) -> &'static str {
        match self {
            Self::Fine => "more than once",
            Self::NonRecursiveTerm => "within its non-recursive term",
            Self::Subquery => "within a subquery",
            Self::OuterJoin => "within an outer join",
            Self::Intersect => "within INTERSECT",
            Self::Except => "within EXCEPT",
        }
    }

    /// The context of a nested part, which may be more restrictive.
    fn or(self, worse: Self) -> Self {
        if self == Self::Fine { worse } else { self }
    }
}

/// Searches one query for self-references.
struct Search<'b> {
    name: &'b str,
    found: usize,
}

impl Binder<'_> {
    /// Refuses circles of several queries, and queries that name themselves where PostgreSQL allows
    /// it not.
    pub(crate) fn check_recursion(&self, with: &With) -> Result<()> {
        if !with.is_recursive {
            return Ok(());
        }
        let ordered = in_order_of_need(with);
        for (at, cte) in ordered.iter().enumerate() {
            if ordered[at + 1..].iter().any(|later| names(&cte.query, &later.alias.name.name)) {
                let error = BindError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "mutual recursion between WITH items is not implemented",
                );
                return Err(error.at(cte.alias.name.span));
            }
        }
        with.queries.iter().try_for_each(|cte| self.check_self_reference(cte))
    }

    fn check_self_reference(&self, cte: &Cte) -> Result<()> {
        let name = cte.alias.name.name.clone();
        if !names(&cte.query, &name) {
            return Ok(());
        }
        let Body::SetOperation { left, operator: SetOperator::Union, right, .. } = &cte.query.body
        else {
            let message = format!(
                "recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] \
                 recursive-term"
            );
            return Err(
                BindError::new(SqlState::INVALID_RECURSION, message).at(cte.alias.name.span)
            );
        };
        let mut search = Search { name: &name, found: 0 };
        search.query(left, ReferenceContext::NonRecursiveTerm)?;
        search.query(right, ReferenceContext::Fine)?;
        let query = &cte.query;
        let decoration = [
            (!query.order_by.is_empty(), "ORDER BY"),
            (query.offset.is_some(), "OFFSET"),
            (query.limit.is_some(), "LIMIT"),
            (!query.locks.is_empty(), "FOR UPDATE/SHARE"),
        ];
        match decoration.iter().find(|(is_there, _)| *is_there) {
            Some((_, what)) => Err(BindError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("{what} in a recursive query is not implemented"),
            )),
            None => Ok(()),
        }
    }
}

impl Search<'_> {
    /// Checks a self-reference in its context.
    fn reference(&mut self, ident: &Ident, context: ReferenceContext) -> Result<()> {
        self.found += 1;
        if context == ReferenceContext::Fine && self.found == 1 {
            return Ok(());
        }
        let message = format!(
            "recursive reference to query \"{}\" must not appear {}",
            self.name,
            context.words()
        );
        Err(BindError::new(SqlState::INVALID_RECURSION, message).at(ident.span))
    }

    /// Expressions, in which relations stand in subqueries alone.
    fn expressions<'t>(
        &mut self,
        trees: impl IntoIterator<Item = &'t Tree>,
        context: ReferenceContext,
    ) -> Result<()> {
        match trees.into_iter().find_map(|tree| reference(tree, self.name)) {
            Some(ident) => self.reference(&ident, context.or(ReferenceContext::Subquery)),
            None => Ok(()),
        }
    }

    fn query(&mut self, query: &Query, context: ReferenceContext) -> Result<()> {
        if definition(query, self.name).is_some() {
            return Ok(());
        }
        for cte in query.with.iter().flat_map(|with| &with.queries) {
            self.query(&cte.query, context)?;
        }
        self.body(&query.body, context)?;
        self.expressions(query.order_by.iter().map(|item| &item.value), context)
    }

    fn body(&mut self, body: &Body, context: ReferenceContext) -> Result<()> {
        match body {
            Body::Select(select) => self.select(select, context),
            Body::SetOperation { left, operator: op, all, right } => {
                let all = *all;
                let (on_left, on_right) = match op {
                    SetOperator::Union => (context, context),
                    SetOperator::Intersect if all => (
                        context.or(ReferenceContext::Intersect),
                        context.or(ReferenceContext::Intersect),
                    ),
                    SetOperator::Intersect => (context, context),
                    SetOperator::Except => (
                        if all { context.or(ReferenceContext::Except) } else { context },
                        context.or(ReferenceContext::Except),
                    ),
                };
                self.query(left, on_left)?;
                self.query(right, on_right)
            }
            Body::Values(rows) => self.expressions(rows.iter().flatten(), context),
            _ => Ok(()),
        }
    }

    fn select(&mut self, select: &Select, context: ReferenceContext) -> Result<()> {
        let before = self.found;
        self.expressions(select.outputs.iter().map(|output| &output.value), context)?;
        select.from.iter().try_for_each(|item| self.item(item, context))?;
        self.expressions(&select.filter, context)?;
        self.expressions(select.group_by.iter().flat_map(GroupItem::values), context)?;
        self.expressions(&select.having, context)?;
        let mut sources = select.from.iter().flat_map(FromItem::sources);
        let is_direct = sources.any(|source| named(source, self.name).is_some());
        match called(select, resolve::is_aggregate).filter(|_| is_direct && self.found > before) {
            Some(ident) => {
                let message =
                    "aggregate functions are not allowed in a recursive query's recursive term";
                Err(BindError::new(SqlState::INVALID_RECURSION, message).at(ident.span))
            }
            None => Ok(()),
        }
    }

    fn item(&mut self, item: &FromItem, context: ReferenceContext) -> Result<()> {
        let of_left = |start: usize| {
            let is_missed = item.joins[start..].iter().any(|join| join.kind.may_miss_left());
            if is_missed { context.or(ReferenceContext::OuterJoin) } else { context }
        };
        self.factor(&item.first, of_left(0))?;
        for (at, join) in item.joins.iter().enumerate() {
            let there = of_left(at + 1);
            self.factor(
                &join.right,
                if join.kind.may_miss_right() {
                    there.or(ReferenceContext::OuterJoin)
                } else {
                    there
                },
            )?;
            if let JoinCondition::On(condition) = &join.condition {
                self.expressions([condition], context)?;
            }
        }
        Ok(())
    }

    fn factor(&mut self, factor: &Source, context: ReferenceContext) -> Result<()> {
        match &factor.kind {
            SourceKind::Relation(..) => {
                named(factor, self.name).map_or(Ok(()), |ident| self.reference(ident, context))
            }
            SourceKind::Subquery(query) => self.query(query, context),
            SourceKind::Joined(item) => self.item(item, context),
            SourceKind::Functions { calls, .. } => {
                self.expressions(calls.iter().map(|it| &it.call), context)
            }
        }
    }
}

/// The queries of a WITH clause, each after those that it names; as they are written when they
/// name each other in a circle.
pub(crate) fn in_order_of_need(with: &With) -> Vec<&Cte> {
    let mut rest: Vec<&Cte> = with.queries.iter().collect();
    if !with.is_recursive {
        return rest;
    }
    let mut ordered = Vec::with_capacity(rest.len());
    while !rest.is_empty() {
        let needs_none = |cte: &&Cte| {
            !rest.iter().any(|other| {
                !std::ptr::eq(*other, *cte) && names(&cte.query, &other.alias.name.name)
            })
        };
        let next = rest.iter().position(needs_none).unwrap_or(0);
        ordered.push(rest.remove(next));
    }
    ordered
}

/// Whether a query names a relation of that name anywhere.
pub(crate) fn names(query: &Query, name: &str) -> bool {
    reference(query, name).is_some()
}

/// The first relation of a name, but not where an inner WITH gives the name another meaning.
fn reference(part: &impl Node, name: &str) -> Option<Ident> {
    part.accept(&mut FirstReference { name }).break_value()
}

/// The search for it.
struct FirstReference<'n> {
    name: &'n str,
}

impl Visitor for FirstReference<'_> {
    type Break = Ident;

    fn query(&mut self, query: &Query) -> ControlFlow<Ident> {
        match definition(query, self.name) {
            Some((with, _)) if with.is_recursive => ControlFlow::Continue(()),
            Some((with, at)) => with.queries[..=at].iter().try_for_each(|it| self.query(&it.query)),
            None => walk_query(self, query),
        }
    }

    fn source(&mut self, source: &Source) -> ControlFlow<Ident> {
        named(source, self.name)
            .cloned()
            .map_or_else(|| walk_source(self, source), ControlFlow::Break)
    }
}

/// The WITH clause of a query and the index in it, if it defines the name.
fn definition<'q>(query: &'q Query, name: &str) -> Option<(&'q With, usize)> {
    let with = query.with.as_ref()?;
    Some((with, with.queries.iter().position(|cte| cte.alias.name.name == name)?))
}

/// The name of a source, if it is a relation of this name without a schema.
pub(crate) fn named<'s>(source: &'s Source, name: &str) -> Option<&'s Ident> {
    source.relation()?.single().filter(|ident| ident.name == name)
}

/// The name of the first function of a kind that a SELECT calls in its list or in HAVING, not in
/// subqueries and not over a window.
fn called(select: &Select, is_one: fn(&str) -> bool) -> Option<Ident> {
    struct Calls(fn(&str) -> bool);
    impl Visitor for Calls {
        type Break = Ident;

        fn query(&mut self, _: &Query) -> ControlFlow<Ident> {
            ControlFlow::Continue(())
        }

        fn expr(&mut self, part: &Tree) -> ControlFlow<Ident> {
            let name =
                part.as_call().filter(|call| call.over.is_none()).and_then(|it| it.name.0.last());
            name.filter(|name| self.0(&name.name))
                .cloned()
                .map_or_else(|| walk_expr(self, part), ControlFlow::Break)
        }
    }
    let mut trees = select.outputs.iter().map(|output| &output.value).chain(&select.having);
    trees.find_map(|tree| Calls(is_one).expr(tree).break_value())
}
