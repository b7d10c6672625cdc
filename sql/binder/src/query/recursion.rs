//! Rejects the self-references that PostgreSQL does not allow in a recursive WITH query.

use common::sqlstate::SqlState;
use functions::resolve;
use sqlparser::ast::{
    Cte as CteTree, Ident, JoinOperator, Query, Select, SetExpr, SetOperator, SetQuantifier,
    TableFactor, TableWithJoins, Visit, With,
};
use syntax::ident::ident_name;

use crate::context::Binder;
use crate::context::ctes::{definition, in_order_of_need, named, names, reference};
use crate::error::{BindError, Result};
use crate::query::row_order::called;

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
struct Search<'b, 'a> {
    binder: &'b Binder<'a>,
    name: &'b str,
    found: usize,
}

impl Binder<'_> {
    /// Refuses circles of several queries, and queries that name themselves where PostgreSQL allows
    /// it not.
    pub(crate) fn check_recursion(&self, with: &With) -> Result<()> {
        if !with.recursive {
            return Ok(());
        }
        let ordered = in_order_of_need(with);
        for (at, cte) in ordered.iter().enumerate() {
            if ordered[at + 1..]
                .iter()
                .any(|later| names(&cte.query, &ident_name(&later.alias.name)))
            {
                let error = BindError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "mutual recursion between WITH items is not implemented",
                );
                return Err(self.error_at(&cte.alias.name, error));
            }
        }
        with.cte_tables.iter().try_for_each(|cte| self.check_self_reference(cte))
    }

    fn check_self_reference(&self, cte: &CteTree) -> Result<()> {
        let name = ident_name(&cte.alias.name);
        if !names(&cte.query, &name) {
            return Ok(());
        }
        let SetExpr::SetOperation { left, op: SetOperator::Union, right, .. } =
            cte.query.body.as_ref()
        else {
            let message = format!(
                "recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] \
                 recursive-term"
            );
            return Err(self
                .error_at(&cte.alias.name, BindError::new(SqlState::INVALID_RECURSION, message)));
        };
        let mut search = Search { binder: self, name: &name, found: 0 };
        search.body(left, ReferenceContext::NonRecursiveTerm)?;
        search.body(right, ReferenceContext::Fine)?;
        let query = &cte.query;
        let decoration = [
            (query.order_by.is_some(), "ORDER BY"),
            (
                matches!(
                    &query.limit_clause,
                    Some(sqlparser::ast::LimitClause::LimitOffset { offset: Some(_), .. })
                ),
                "OFFSET",
            ),
            (query.limit_clause.is_some() || query.fetch.is_some(), "LIMIT"),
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

impl Search<'_, '_> {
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
        Err(self.binder.error_at(ident, BindError::new(SqlState::INVALID_RECURSION, message)))
    }

    /// A part in which relations stand in subqueries alone.
    fn expressions(&mut self, part: &impl Visit, context: ReferenceContext) -> Result<()> {
        match reference(part, self.name) {
            Some(ident) => self.reference(&ident, context.or(ReferenceContext::Subquery)),
            None => Ok(()),
        }
    }

    fn query(&mut self, query: &Query, context: ReferenceContext) -> Result<()> {
        if definition(query, self.name).is_some() {
            return Ok(());
        }
        for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.query(&cte.query, context)?;
        }
        self.body(&query.body, context)?;
        self.expressions(&query.order_by, context)
    }

    fn body(&mut self, body: &SetExpr, context: ReferenceContext) -> Result<()> {
        match body {
            SetExpr::Select(select) => self.select(select, context),
            SetExpr::Query(query) => self.query(query, context),
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let all = *set_quantifier == SetQuantifier::All;
                let (on_left, on_right) = match op {
                    SetOperator::Union => (context, context),
                    SetOperator::Intersect if all => (
                        context.or(ReferenceContext::Intersect),
                        context.or(ReferenceContext::Intersect),
                    ),
                    SetOperator::Intersect => (context, context),
                    SetOperator::Except | SetOperator::Minus => (
                        if all { context.or(ReferenceContext::Except) } else { context },
                        context.or(ReferenceContext::Except),
                    ),
                };
                self.body(left, on_left)?;
                self.body(right, on_right)
            }
            other => self.expressions(other, context),
        }
    }

    fn select(&mut self, select: &Select, context: ReferenceContext) -> Result<()> {
        let before = self.found;
        self.expressions(&select.projection, context)?;
        select.from.iter().try_for_each(|item| self.item(item, context))?;
        self.expressions(&select.selection, context)?;
        self.expressions(&select.group_by, context)?;
        self.expressions(&select.having, context)?;
        let is_direct = select.from.iter().any(|item| {
            let factors =
                std::iter::once(&item.relation).chain(item.joins.iter().map(|join| &join.relation));
            factors.into_iter().any(|factor| {
                matches!(factor, TableFactor::Table { name, .. }
                    if named(name, self.name).is_some())
            })
        });
        match called(select, resolve::is_aggregate).filter(|_| is_direct && self.found > before) {
            Some(ident) => {
                let message =
                    "aggregate functions are not allowed in a recursive query's recursive term";
                Err(self
                    .binder
                    .error_at(&ident, BindError::new(SqlState::INVALID_RECURSION, message)))
            }
            None => Ok(()),
        }
    }

    fn item(&mut self, item: &TableWithJoins, context: ReferenceContext) -> Result<()> {
        let misses_left = |operator: &JoinOperator| {
            matches!(
                operator,
                JoinOperator::Right(_) | JoinOperator::RightOuter(_) | JoinOperator::FullOuter(_)
            )
        };
        let misses_right = |operator: &JoinOperator| {
            matches!(
                operator,
                JoinOperator::Left(_) | JoinOperator::LeftOuter(_) | JoinOperator::FullOuter(_)
            )
        };
        let of_left = |start: usize| {
            let is_missed = item.joins[start..].iter().any(|join| misses_left(&join.join_operator));
            if is_missed { context.or(ReferenceContext::OuterJoin) } else { context }
        };
        self.factor(&item.relation, of_left(0))?;
        for (at, join) in item.joins.iter().enumerate() {
            let there = of_left(at + 1);
            self.factor(
                &join.relation,
                if misses_right(&join.join_operator) {
                    there.or(ReferenceContext::OuterJoin)
                } else {
                    there
                },
            )?;
            self.expressions(&join.join_operator, context)?;
        }
        Ok(())
    }

    fn factor(&mut self, factor: &TableFactor, context: ReferenceContext) -> Result<()> {
        match factor {
            TableFactor::Table { name, .. } => {
                named(name, self.name).map_or(Ok(()), |ident| self.reference(ident, context))
            }
            TableFactor::Derived { subquery, .. } => self.query(subquery, context),
            TableFactor::NestedJoin { table_with_joins, .. } => {
                self.item(table_with_joins, context)
            }
            other => self.expressions(other, context),
        }
    }
}
