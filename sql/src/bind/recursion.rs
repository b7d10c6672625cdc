//! What PostgreSQL refuses of recursive WITH queries, by where they name themselves, and the order in which the queries of a WITH RECURSIVE need each
//! other.

use std::ops::ControlFlow;

use common::sqlstate::SqlState;
use functions::resolve;
use sqlparser::ast::{
    Cte as CteTree, Ident, JoinOperator, ObjectName, Query, Select, SetExpr, SetOperator, SetQuantifier, TableFactor, TableWithJoins,
    Visit, Visitor, With,
};

use super::Binder;
use super::row_order::called;
use super::scope::folded;
use crate::error::{BindError, Result};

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

/// The queries of a WITH clause, each behind those that it names; as they are written when they name each other in a circle.
pub(crate) fn in_order_of_need(with: &With) -> Vec<&CteTree> {
    let mut rest: Vec<&CteTree> = with.cte_tables.iter().collect();
    if !with.recursive {
        return rest;
    }
    let mut ordered = Vec::with_capacity(rest.len());
    while !rest.is_empty() {
        let needs_none =
            |cte: &&CteTree| !rest.iter().any(|other| !std::ptr::eq(*other, *cte) && names(&cte.query, &folded(&other.alias.name)));
        let next = rest.iter().position(needs_none).unwrap_or(0);
        ordered.push(rest.remove(next));
    }
    ordered
}

/// Whether a query names a relation of that name anywhere.
pub(crate) fn names(part: &impl Visit, name: &str) -> bool {
    reference(part, name).is_some()
}

fn reference(part: &impl Visit, name: &str) -> Option<Ident> {
    part.visit(&mut FirstReference { name, hidden: 0 }).break_value()
}

/// Stops at a relation of a name, but not where an inner WITH gives the name another meaning.
struct FirstReference<'n> {
    name: &'n str,
    /// How many of the queries around the place do so.
    hidden: usize,
}

impl Visitor for FirstReference<'_> {
    type Break = Ident;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Ident> {
        if let Some((with, at)) = definition(query, self.name) {
            if !with.recursive {
                with.cte_tables[..=at].iter().try_for_each(|cte| cte.query.visit(self))?;
            }
            self.hidden += 1;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &Query) -> ControlFlow<Ident> {
        self.hidden -= usize::from(definition(query, self.name).is_some());
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<Ident> {
        named(relation, self.name).filter(|_| self.hidden == 0).cloned().map_or(ControlFlow::Continue(()), ControlFlow::Break)
    }
}

/// The WITH clause of a query and the place in it, if it defines the name.
fn definition<'q>(query: &'q Query, name: &str) -> Option<(&'q With, usize)> {
    let with = query.with.as_ref()?;
    Some((with, with.cte_tables.iter().position(|cte| folded(&cte.alias.name) == name)?))
}

fn named<'r>(relation: &'r ObjectName, name: &str) -> Option<&'r Ident> {
    match relation.0.as_slice() {
        [part] => part.as_ident().filter(|ident| folded(ident) == name),
        _ => None,
    }
}

/// Looks for the places where one query names itself.
struct Search<'b, 'a> {
    binder: &'b Binder<'a>,
    name: &'b str,
    found: usize,
}

impl Binder<'_> {
    /// Refuses circles of several queries, and queries that name themselves where PostgreSQL allows it not.
    pub(crate) fn check_recursion(&self, with: &With) -> Result<()> {
        if !with.recursive {
            return Ok(());
        }
        let ordered = in_order_of_need(with);
        for (at, cte) in ordered.iter().enumerate() {
            if ordered[at + 1..].iter().any(|later| names(&cte.query, &folded(&later.alias.name))) {
                let error = BindError::new(SqlState::FEATURE_NOT_SUPPORTED, "mutual recursion between WITH items is not implemented");
                return Err(self.error_at(&cte.alias.name, error));
            }
        }
        with.cte_tables.iter().try_for_each(|cte| self.check_self_reference(cte))
    }

    fn check_self_reference(&self, cte: &CteTree) -> Result<()> {
        let name = folded(&cte.alias.name);
        if !names(&cte.query, &name) {
            return Ok(());
        }
        let SetExpr::SetOperation { left, op: SetOperator::Union, right, .. } = cte.query.body.as_ref() else {
            let message = format!("recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] recursive-term");
            return Err(self.error_at(&cte.alias.name, BindError::new(SqlState::INVALID_RECURSION, message)));
        };
        let mut search = Search { binder: self, name: &name, found: 0 };
        search.body(left, Place::NonRecursiveTerm)?;
        search.body(right, Place::Fine)?;
        let query = &cte.query;
        let decoration = [
            (query.order_by.is_some(), "ORDER BY"),
            (matches!(&query.limit_clause, Some(sqlparser::ast::LimitClause::LimitOffset { offset: Some(_), .. })), "OFFSET"),
            (query.limit_clause.is_some() || query.fetch.is_some(), "LIMIT"),
            (!query.locks.is_empty(), "FOR UPDATE/SHARE"),
        ];
        match decoration.iter().find(|(is_there, _)| *is_there) {
            Some((_, what)) => {
                Err(BindError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{what} in a recursive query is not implemented")))
            }
            None => Ok(()),
        }
    }
}

impl Search<'_, '_> {
    /// A reference in a place.
    fn reference(&mut self, ident: &Ident, place: Place) -> Result<()> {
        self.found += 1;
        if place == Place::Fine && self.found == 1 {
            return Ok(());
        }
        let message = format!("recursive reference to query \"{}\" must not appear {}", self.name, place.words());
        Err(self.binder.error_at(ident, BindError::new(SqlState::INVALID_RECURSION, message)))
    }

    /// A part in which relations stand in subqueries alone.
    fn expressions(&mut self, part: &impl Visit, place: Place) -> Result<()> {
        match reference(part, self.name) {
            Some(ident) => self.reference(&ident, place.or(Place::Subquery)),
            None => Ok(()),
        }
    }

    fn query(&mut self, query: &Query, place: Place) -> Result<()> {
        if definition(query, self.name).is_some() {
            return Ok(());
        }
        for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.query(&cte.query, place)?;
        }
        self.body(&query.body, place)?;
        self.expressions(&query.order_by, place)
    }

    fn body(&mut self, body: &SetExpr, place: Place) -> Result<()> {
        match body {
            SetExpr::Select(select) => self.select(select, place),
            SetExpr::Query(query) => self.query(query, place),
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let all = *set_quantifier == SetQuantifier::All;
                let (on_left, on_right) = match op {
                    SetOperator::Union => (place, place),
                    SetOperator::Intersect if all => (place.or(Place::Intersect), place.or(Place::Intersect)),
                    SetOperator::Intersect => (place, place),
                    SetOperator::Except | SetOperator::Minus => {
                        (if all { place.or(Place::Except) } else { place }, place.or(Place::Except))
                    }
                };
                self.body(left, on_left)?;
                self.body(right, on_right)
            }
            other => self.expressions(other, place),
        }
    }

    fn select(&mut self, select: &Select, place: Place) -> Result<()> {
        let before = self.found;
        self.expressions(&select.projection, place)?;
        select.from.iter().try_for_each(|item| self.item(item, place))?;
        self.expressions(&select.selection, place)?;
        self.expressions(&select.group_by, place)?;
        self.expressions(&select.having, place)?;
        let is_direct = select.from.iter().any(|item| {
            let factors = std::iter::once(&item.relation).chain(item.joins.iter().map(|join| &join.relation));
            factors.into_iter().any(|factor| matches!(factor, TableFactor::Table { name, .. } if named(name, self.name).is_some()))
        });
        match called(select, resolve::is_aggregate).filter(|_| is_direct && self.found > before) {
            Some(ident) => {
                let message = "aggregate functions are not allowed in a recursive query's recursive term";
                Err(self.binder.error_at(&ident, BindError::new(SqlState::INVALID_RECURSION, message)))
            }
            None => Ok(()),
        }
    }

    fn item(&mut self, item: &TableWithJoins, place: Place) -> Result<()> {
        let misses_left =
            |operator: &JoinOperator| matches!(operator, JoinOperator::Right(_) | JoinOperator::RightOuter(_) | JoinOperator::FullOuter(_));
        let misses_right =
            |operator: &JoinOperator| matches!(operator, JoinOperator::Left(_) | JoinOperator::LeftOuter(_) | JoinOperator::FullOuter(_));
        let of_left = |behind: usize| {
            let is_missed = item.joins[behind..].iter().any(|join| misses_left(&join.join_operator));
            if is_missed { place.or(Place::OuterJoin) } else { place }
        };
        self.factor(&item.relation, of_left(0))?;
        for (at, join) in item.joins.iter().enumerate() {
            let there = of_left(at + 1);
            self.factor(&join.relation, if misses_right(&join.join_operator) { there.or(Place::OuterJoin) } else { there })?;
            self.expressions(&join.join_operator, place)?;
        }
        Ok(())
    }

    fn factor(&mut self, factor: &TableFactor, place: Place) -> Result<()> {
        match factor {
            TableFactor::Table { name, .. } => named(name, self.name).map_or(Ok(()), |ident| self.reference(ident, place)),
            TableFactor::Derived { subquery, .. } => self.query(subquery, place),
            TableFactor::NestedJoin { table_with_joins, .. } => self.item(table_with_joins, place),
            other => self.expressions(other, place),
        }
    }
}
