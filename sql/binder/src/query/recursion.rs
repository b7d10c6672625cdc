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

/// A place where a query may not name itself.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    /// One where it may.
    Fine,
    NonRecursiveTerm,
    Subquery,
    OuterJoin,
    Intersect,
    Except,
}

impl Place {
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

    /// The place of a part that is a worse one.
    fn or(self, worse: Self) -> Self {
        if self == Self::Fine { worse } else { self }
    }
}

/// Looks for the places where one query names itself.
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
        search.body(left, Place::NonRecursiveTerm)?;
        search.body(right, Place::Fine)?;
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
    /// A reference in a place.
    fn reference(&mut self, ident: &Ident, position: Place) -> Result<()> {
        self.found += 1;
        if position == Place::Fine && self.found == 1 {
            return Ok(());
        }
        let message = format!(
            "recursive reference to query \"{}\" must not appear {}",
            self.name,
            position.words()
        );
        Err(self.binder.error_at(ident, BindError::new(SqlState::INVALID_RECURSION, message)))
    }

    /// A part in which relations stand in subqueries alone.
    fn expressions(&mut self, part: &impl Visit, position: Place) -> Result<()> {
        match reference(part, self.name) {
            Some(ident) => self.reference(&ident, position.or(Place::Subquery)),
            None => Ok(()),
        }
    }

    fn query(&mut self, query: &Query, position: Place) -> Result<()> {
        if definition(query, self.name).is_some() {
            return Ok(());
        }
        for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.query(&cte.query, position)?;
        }
        self.body(&query.body, position)?;
        self.expressions(&query.order_by, position)
    }

    fn body(&mut self, body: &SetExpr, position: Place) -> Result<()> {
        match body {
            SetExpr::Select(select) => self.select(select, position),
            SetExpr::Query(query) => self.query(query, position),
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let all = *set_quantifier == SetQuantifier::All;
                let (on_left, on_right) = match op {
                    SetOperator::Union => (position, position),
                    SetOperator::Intersect if all => {
                        (position.or(Place::Intersect), position.or(Place::Intersect))
                    }
                    SetOperator::Intersect => (position, position),
                    SetOperator::Except | SetOperator::Minus => (
                        if all { position.or(Place::Except) } else { position },
                        position.or(Place::Except),
                    ),
                };
                self.body(left, on_left)?;
                self.body(right, on_right)
            }
            other => self.expressions(other, position),
        }
    }

    fn select(&mut self, select: &Select, position: Place) -> Result<()> {
        let before = self.found;
        self.expressions(&select.projection, position)?;
        select.from.iter().try_for_each(|item| self.item(item, position))?;
        self.expressions(&select.selection, position)?;
        self.expressions(&select.group_by, position)?;
        self.expressions(&select.having, position)?;
        let is_direct = select.from.iter().any(|item| {
            let factors = std::iter::once(&item.relation).chain(item.joins.iter().map(|join| &join.relation));
            factors.into_iter().any(|factor| matches!(factor, TableFactor::Table { name, .. } if named(name, self.name).is_some()))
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

    fn item(&mut self, item: &TableWithJoins, position: Place) -> Result<()> {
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
        let of_left = |behind: usize| {
            let is_missed =
                item.joins[behind..].iter().any(|join| misses_left(&join.join_operator));
            if is_missed { position.or(Place::OuterJoin) } else { position }
        };
        self.factor(&item.relation, of_left(0))?;
        for (at, join) in item.joins.iter().enumerate() {
            let there = of_left(at + 1);
            self.factor(
                &join.relation,
                if misses_right(&join.join_operator) { there.or(Place::OuterJoin) } else { there },
            )?;
            self.expressions(&join.join_operator, position)?;
        }
        Ok(())
    }

    fn factor(&mut self, factor: &TableFactor, position: Place) -> Result<()> {
        match factor {
            TableFactor::Table { name, .. } => {
                named(name, self.name).map_or(Ok(()), |ident| self.reference(ident, position))
            }
            TableFactor::Derived { subquery, .. } => self.query(subquery, position),
            TableFactor::NestedJoin { table_with_joins, .. } => {
                self.item(table_with_joins, position)
            }
            other => self.expressions(other, position),
        }
    }
}
