//! Prints queries.

use std::fmt::{self, Display, Formatter};

use super::expressions::closed;
use super::{clause, enclosed, list, only_if};
use crate::ast::{
    Alias, Body, Cte, FromCall, FromItem, GroupItem, Join, JoinCondition, LockClause, LockPolicy,
    Output, Persistence, Query, Select, SetOperator, Source, SourceKind,
};

impl Display for Query {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if let Some(with) = &self.with {
            write!(f, "WITH {}{} ", only_if(with.is_recursive, "RECURSIVE "), list(&with.queries))?;
        }
        self.body.fmt(f)?;
        clause(f, " ORDER BY ", &self.order_by)?;
        match &self.limit {
            Some(limit) if self.with_ties => {
                clause(f, " OFFSET ", self.offset.as_slice())?;
                write!(f, " FETCH FIRST ({limit}) ROWS WITH TIES")?;
            }
            _ => {
                clause(f, " LIMIT ", self.limit.as_slice())?;
                clause(f, " OFFSET ", self.offset.as_slice())?;
            }
        }
        self.locks.iter().try_for_each(|lock| write!(f, " {lock}"))
    }
}

impl Display for Body {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Select(select) => select.fmt(f),
            Self::Values(rows) => {
                for (at, row) in rows.iter().enumerate() {
                    write!(f, "{}({})", if at == 0 { "VALUES " } else { ", " }, list(row))?;
                }
                Ok(())
            }
            Self::SetOperation { operator, all, left, right } => {
                let rank =
                    |operator: &SetOperator| usize::from(*operator == SetOperator::Intersect);
                let operand = |f: &mut Formatter<'_>, query: &Query, least: usize| {
                    let is_looser = matches!(&query.body, Self::SetOperation { operator, .. }
                        if rank(operator) < least);
                    if is_looser || !query.is_bare() {
                        write!(f, "({query})")
                    } else {
                        query.fmt(f)
                    }
                };
                operand(f, left, rank(operator))?;
                write!(f, " {}{} ", operator.keyword(), only_if(*all, " ALL"))?;
                operand(f, right, rank(operator) + 1)
            }
            Self::Insert(insert) => insert.fmt(f),
            Self::Update(update) => update.fmt(f),
            Self::Delete(delete) => delete.fmt(f),
            Self::Merge(merge) => merge.fmt(f),
        }
    }
}

impl Display for Cte {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let materialized = match self.is_materialized {
            Some(true) => "MATERIALIZED ",
            Some(false) => "NOT MATERIALIZED ",
            None => "",
        };
        write!(f, "{} AS {materialized}({})", self.alias, self.query)?;
        if let Some(search) = &self.search {
            let order = if search.is_depth_first { "DEPTH" } else { "BREADTH" };
            write!(
                f,
                " SEARCH {order} FIRST BY {} SET {}",
                list(&search.columns),
                search.sequence
            )?;
        }
        let Some(cycle) = &self.cycle else { return Ok(()) };
        let (found, otherwise) = (closed(&cycle.found), closed(&cycle.otherwise));
        write!(f, " CYCLE {} SET {}", list(&cycle.columns), cycle.mark)?;
        write!(f, " TO {found} DEFAULT {otherwise} USING {}", cycle.path)
    }
}

impl Display for Select {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("SELECT")?;
        match self.distinct.as_deref() {
            Some([]) => f.write_str(" DISTINCT")?,
            Some(keys) => write!(f, " DISTINCT ON ({})", list(keys))?,
            None => {}
        }
        clause(f, " ", &self.outputs)?;
        if let Some((persistence, name)) = &self.into {
            let persistence = match persistence {
                Persistence::Permanent => "",
                Persistence::Unlogged => "UNLOGGED ",
                Persistence::Temporary => "TEMPORARY ",
            };
            write!(f, " INTO {persistence}TABLE {name}")?;
        }
        clause(f, " FROM ", &self.from)?;
        clause(f, " WHERE ", self.filter.as_slice())?;
        let group_by = if self.has_distinct_groups { " GROUP BY DISTINCT " } else { " GROUP BY " };
        clause(f, group_by, &self.group_by)?;
        clause(f, " HAVING ", self.having.as_slice())?;
        for (at, (name, window)) in self.windows.iter().enumerate() {
            write!(f, "{}{name} AS {window}", if at == 0 { " WINDOW " } else { ", " })?;
        }
        Ok(())
    }
}

impl Display for Output {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)?;
        clause(f, " AS ", self.alias.as_slice())
    }
}

impl Display for GroupItem {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Value(value) => value.fmt(f),
            Self::Empty => f.write_str("()"),
            Self::Rollup(values) => write!(f, "ROLLUP ({})", list(values)),
            Self::Cube(values) => write!(f, "CUBE ({})", list(values)),
            Self::Sets(items) => write!(f, "GROUPING SETS ({})", list(items)),
        }
    }
}

impl Display for FromItem {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.first.fmt(f)?;
        self.joins.iter().try_for_each(|join| write!(f, " {join}"))
    }
}

impl Display for Join {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (kind, right) = (self.kind.keyword(), &self.right);
        match &self.condition {
            JoinCondition::Cross => write!(f, "CROSS JOIN {right}"),
            JoinCondition::Natural => write!(f, "NATURAL {kind} {right}"),
            JoinCondition::On(condition) => write!(f, "{kind} {right} ON {condition}"),
            JoinCondition::Using(columns, alias) => {
                write!(f, "{kind} {right} USING ({})", list(columns))?;
                clause(f, " AS ", alias.as_slice())
            }
        }
    }
}

impl Display for Source {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(only_if(self.is_lateral, "LATERAL "))?;
        match &self.kind {
            SourceKind::Relation(relation, _) => relation.fmt(f)?,
            SourceKind::Subquery(query) => write!(f, "({query})")?,
            SourceKind::Joined(item) => write!(f, "({item})")?,
            SourceKind::Functions { calls, is_rows_from, with_ordinality } => {
                match calls.as_slice() {
                    [only] if !is_rows_from && !only.columns.is_empty() => {
                        let name = self.alias.as_ref().map(|alias| format!("{} ", alias.name));
                        let name = name.unwrap_or_default();
                        return write!(f, "{} AS {name}({})", Called(only), list(&only.columns));
                    }
                    [only] if !is_rows_from => only.fmt(f)?,
                    _ => write!(f, "ROWS FROM ({})", list(calls))?,
                }
                f.write_str(only_if(*with_ordinality, " WITH ORDINALITY"))?;
            }
        }
        clause(f, " AS ", self.alias.as_slice())?;
        let SourceKind::Relation(_, Some(sample)) = &self.kind else { return Ok(()) };
        write!(f, " TABLESAMPLE {} ({})", sample.method, list(&sample.arguments))?;
        sample.seed.iter().try_for_each(|seed| write!(f, " REPEATABLE ({seed})"))
    }
}

/// A function in FROM without its columns. Only the form with CAST is a call.
struct Called<'a>(&'a FromCall);

impl Display for Called<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.0.call.kind {
            crate::ast::Kind::Cast(value, ty) => write!(f, "CAST({value} AS {ty})"),
            _ => self.0.call.fmt(f),
        }
    }
}

impl Display for FromCall {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", Called(self), only_if(!self.columns.is_empty(), " AS"))?;
        enclosed(f, &self.columns)
    }
}

impl Display for Alias {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)?;
        enclosed(f, &self.columns)
    }
}

impl Display for LockClause {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "FOR {}", self.strength.clause())?;
        clause(f, " OF ", &self.tables)?;
        f.write_str(match self.policy {
            LockPolicy::Wait => "",
            LockPolicy::SkipLocked => " SKIP LOCKED",
            LockPolicy::NoWait => " NOWAIT",
        })
    }
}
