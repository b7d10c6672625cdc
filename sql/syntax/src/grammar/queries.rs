//! Queries: WITH, set operations, SELECT, and the clauses after them.

use common::error::Report;
use common::sqlstate::SqlState;

use crate::ast::{
    Alias, Body, Cte, Cycle, Expr, GroupItem, Kind, Literal, LockClause, LockPolicy, ObjectName,
    Output, Persistence, Query, RowLockStrength, Search, Select, SetOperator, Source, SourceKind,
    With,
};
use crate::grammar::operators::Context;
use crate::parser::{Level, Parsed, Parser, invalid};
use crate::position::Span;

impl Parser<'_> {
    /// Whether the token after `ahead` others is the keyword that begins a query.
    pub(crate) fn begins_query(&self, ahead: usize) -> bool {
        matches!(
            (self.text(ahead), self.text(ahead + 1)),
            ("select" | "with" | "table", _) | ("values", "(")
        )
    }

    /// Whether what comes next makes a greater query of one in parentheses.
    pub(crate) fn continues_query(&self) -> bool {
        matches!(
            self.text(0),
            "union" | "intersect" | "except" | "order" | "limit" | "offset" | "fetch" | "for"
        )
    }

    /// A query in parentheses.
    pub(crate) fn subquery(&mut self) -> Parsed<Query> {
        self.enclosed(Self::query)
    }

    /// A query that changes no rows, other than in its WITH clause.
    pub(crate) fn query(&mut self) -> Parsed<Query> {
        self.query_with(Level::Query, false)
    }

    /// A query, or a DML statement.
    pub(crate) fn query_or_dml(&mut self) -> Parsed<Query> {
        self.query_with(Level::Query, true)
    }

    fn query_with(&mut self, level: Level, allows_dml: bool) -> Parsed<Query> {
        self.nested(level, |parser| {
            let start = parser.span();
            let with = parser.after("with", Self::with_clause)?;
            let mut query = match allows_dml.then(|| parser.dml()).transpose()?.flatten() {
                Some(body) => body.into(),
                None => {
                    let first = parser.set_operand()?;
                    parser.query_from(first)?
                }
            };
            if with.is_some() && query.with.is_some() {
                return Err(invalid("multiple WITH clauses not allowed", start));
            }
            query.with = with.or(query.with);
            Ok(Query { span: parser.since(start), ..query })
        })
    }

    /// The rest of a query, after its first operand.
    pub(crate) fn query_from(&mut self, first: Query) -> Parsed<Query> {
        let start = first.span;
        let mut query = self.set_operations(first, false)?;
        let order_by = self.order_by()?;
        if let Some(item) = order_by.first() {
            if !query.order_by.is_empty() {
                return Err(invalid("multiple ORDER BY clauses not allowed", item.value.span));
            }
            query.order_by = order_by;
        }
        let has_locks = self.locks(&mut query)?;
        self.limits(&mut query)?;
        if !has_locks {
            self.locks(&mut query)?;
        }
        if query.with_ties && query.order_by.is_empty() {
            let message = "WITH TIES cannot be specified without ORDER BY clause";
            return Err(Report::new(SqlState::SYNTAX_ERROR, message));
        }
        if query.with_ties && query.locks.iter().any(|lock| lock.policy == LockPolicy::SkipLocked) {
            let message = "SKIP LOCKED and WITH TIES options cannot be used together";
            return Err(Report::new(SqlState::SYNTAX_ERROR, message));
        }
        Ok(Query { span: self.since(start), ..query })
    }

    /// INTERSECT binds more closely than UNION and EXCEPT.
    fn set_operations(&mut self, mut left: Query, only_intersect: bool) -> Parsed<Query> {
        const OPERATORS: [(&str, SetOperator); 3] = [
            ("intersect", SetOperator::Intersect),
            ("union", SetOperator::Union),
            ("except", SetOperator::Except),
        ];
        let operators = if only_intersect { &OPERATORS[..1] } else { &OPERATORS[..] };
        while let Some(operator) = self.choice(operators) {
            // Only a chain of unions is bound without recursion.
            self.deepen(match operator {
                SetOperator::Union => Level::SetOperation,
                _ => Level::Operator,
            })?;
            let all = !self.take("distinct") && self.take("all");
            let right = self.nested(Level::SetOperation, |parser| {
                let right = parser.set_operand()?;
                if operator == SetOperator::Intersect {
                    Ok(right)
                } else {
                    parser.set_operations(right, true)
                }
            })?;
            let span = self.since(left.span);
            let body =
                Body::SetOperation { operator, all, left: Box::new(left), right: Box::new(right) };
            left = Query { span, ..body.into() };
        }
        Ok(left)
    }

    fn set_operand(&mut self) -> Parsed<Query> {
        let start = self.span();
        let query: Query = if self.take("select") {
            self.select()?.into()
        } else if self.take("values") {
            Body::Values(self.list(|parser| parser.enclosed_list(Self::expression))?).into()
        } else if self.take("table") {
            let kind = SourceKind::Relation(self.relation_name()?, None);
            let source = Source { span: self.since(start), ..kind.into() };
            Select::of([Expr::star(None)]).reading(source).into()
        } else {
            // A dump has one more pair of parentheses wherever the operator changes.
            self.enclosed(|parser| parser.query_with(Level::Operator, false))?
        };
        Ok(Query { span: self.since(start), ..query })
    }

    fn with_clause(&mut self) -> Parsed<With> {
        let is_recursive = !matches!(self.text(1), "as" | "(") && self.take("recursive");
        Ok(With { is_recursive, queries: self.list(Self::cte)? })
    }

    fn cte(&mut self) -> Parsed<Cte> {
        let alias = Alias { name: self.name()?, columns: self.optional_list(Self::name)? };
        self.expect("as")?;
        let is_materialized = match self.clause("not materialized")? {
            true => Some(false),
            false => self.take("materialized").then_some(true),
        };
        let query = Box::new(self.enclosed(Self::query_or_dml)?);
        let search = self.is("search").then(|| self.search()).transpose()?;
        let cycle = self.is("cycle").then(|| self.cycle().map(Box::new)).transpose()?;
        Ok(Cte { alias, is_materialized, query, search, cycle })
    }

    fn search(&mut self) -> Parsed<Search> {
        let span = self.advance();
        let is_depth_first =
            self.one_of(&[("depth first by", true), ("breadth first by", false)])?;
        let columns = self.list(Self::name)?;
        self.expect("set")?;
        Ok(Search { is_depth_first, columns, sequence: self.name()?, span })
    }

    fn cycle(&mut self) -> Parsed<Cycle> {
        let span = self.advance();
        let columns = self.list(Self::name)?;
        self.expect("set")?;
        let (mark, mut found, mut otherwise) = (self.name()?, true.into(), false.into());
        if self.take("to") {
            found = self.expression_in(Context::Restricted)?;
            self.expect("default")?;
            otherwise = self.expression_in(Context::Restricted)?;
        }
        self.expect("using")?;
        Ok(Cycle { columns, mark, found, otherwise, path: self.name()?, span })
    }

    /// What follows SELECT.
    fn select(&mut self) -> Parsed<Select> {
        let mut select = Select::default();
        if !self.take("all") && self.take("distinct") {
            let keys = self.after("on", |parser| parser.enclosed_list(Self::expression))?;
            select.distinct = Some(keys.unwrap_or_default());
        }
        if select.distinct.is_some() || !self.ends_output(0) || self.is(",") {
            select.outputs = self.list(Self::output)?;
        }
        select.into = self.after("into", Self::select_target)?;
        select.from = self.list_after("from", Self::joined_sources)?;
        select.filter = self.after("where", Self::expression)?;
        if self.clause("group by")? {
            select.has_distinct_groups = !self.take("all") && self.take("distinct");
            select.group_by = self.list(Self::group_item)?;
        }
        select.having = self.after("having", Self::expression)?;
        select.windows = self.list_after("window", |parser| {
            let name = parser.name()?;
            parser.expect("as")?;
            Ok((name, parser.window()?))
        })?;
        Ok(select)
    }

    /// Whether the token after `ahead` others is one that follows an item of a select list.
    pub(crate) fn ends_output(&self, ahead: usize) -> bool {
        const FOLLOWING: [&str; 20] = [
            ",",
            ")",
            "into",
            "from",
            "where",
            "group",
            "having",
            "window",
            "order",
            "limit",
            "offset",
            "fetch",
            "for",
            "union",
            "intersect",
            "except",
            "on",
            "returning",
            "with",
            "create",
        ];
        self.ends_after(ahead) || FOLLOWING.contains(&self.text(ahead))
    }

    /// An item of a select list.
    pub(crate) fn output(&mut self) -> Parsed<Output> {
        let start = self.span();
        if self.take("*") {
            return Ok(self.node(start, Kind::Star(ObjectName::default())).into());
        }
        let value = self.expression_in(Context::Output)?;
        let has_alias = self.take("as") || matches!(self.class(0), Some((_, true)));
        Ok(Output { value, alias: has_alias.then(|| self.label()).transpose()? })
    }

    fn select_target(&mut self) -> Parsed<(Persistence, ObjectName)> {
        // Each of these words may be the table's name.
        let has_more = self.is_name(1) || self.text(1) == "table";
        let persistence = if has_more { self.persistence() } else { Persistence::Permanent };
        self.take("table");
        Ok((persistence, self.qualified_name()?))
    }

    /// TEMPORARY, UNLOGGED and their synonyms.
    pub(crate) fn persistence(&mut self) -> Persistence {
        let temporary = ["temp", "temporary", "local temp", "local temporary"];
        let mut temporary = temporary.into_iter().chain(["global temp", "global temporary"]);
        if temporary.any(|words| self.take(words)) {
            Persistence::Temporary
        } else if self.take("unlogged") {
            Persistence::Unlogged
        } else {
            Persistence::Permanent
        }
    }

    fn group_item(&mut self) -> Parsed<GroupItem> {
        if self.take("( )") {
            return Ok(GroupItem::Empty);
        }
        if self.take("grouping sets") {
            let items = self.nested(Level::Expression, |it| it.enclosed_list(Self::group_item))?;
            return Ok(GroupItem::Sets(items));
        }
        let item: fn(_) -> GroupItem = match (self.text(0), self.text(1)) {
            ("rollup", "(") => GroupItem::Rollup,
            ("cube", "(") => GroupItem::Cube,
            _ => return self.expression().map(GroupItem::Value),
        };
        self.advance();
        self.enclosed_list(Self::expression).map(item)
    }

    /// LIMIT or FETCH, and OFFSET, in either order.
    fn limits(&mut self, query: &mut Query) -> Parsed<()> {
        let (mut has_limit, mut has_offset) = (false, false);
        loop {
            let (slot, value, clause) = match self.text(0) {
                "limit" if !has_limit => (&mut query.limit, self.limit()?, "LIMIT"),
                "fetch" if !has_limit => {
                    let count = self.fetch_count()?;
                    query.with_ties |= self.one_of(&[("only", false), ("with ties", true)])?;
                    (&mut query.limit, count, "LIMIT")
                }
                "offset" if !has_offset => {
                    self.advance();
                    let count = self.expression()?;
                    _ = self.take("rows") || self.take("row");
                    (&mut query.offset, count, "OFFSET")
                }
                _ => return Ok(()),
            };
            *(if clause == "LIMIT" { &mut has_limit } else { &mut has_offset }) = true;
            let at = value.span;
            if slot.replace(Box::new(value)).is_some() {
                return Err(invalid(format!("multiple {clause} clauses not allowed"), at));
            }
        }
    }

    fn limit(&mut self) -> Parsed<Expr> {
        let (keyword, start) = (self.advance(), self.span());
        let count = match self.take("all") {
            true => self.node(start, Kind::Literal(Literal::Null)),
            false => self.expression()?,
        };
        if self.after(",", Self::expression)?.is_some() {
            let report = invalid("LIMIT #,# syntax is not supported", keyword);
            return Err(report.with_hint("Use separate LIMIT and OFFSET clauses."));
        }
        Ok(count)
    }

    /// `FETCH FIRST [count] ROWS`.
    fn fetch_count(&mut self) -> Parsed<Expr> {
        self.one_of(&[("fetch first", ()), ("fetch next", ())])?;
        let start: Span = self.span();
        let count = if matches!((self.text(0), self.text(1)), ("row" | "rows", "only" | "with")) {
            Expr::number(1)
        } else if self.is_number() {
            let digits = self.number()?;
            self.node(start, Kind::Literal(Literal::Number(digits)))
        } else {
            self.nested(Level::Expression, Self::operand)?
        };
        self.one_of(&[("rows", ()), ("row", ())]).map(|()| count)
    }

    /// The locking clauses; whether there were any.
    fn locks(&mut self, query: &mut Query) -> Parsed<bool> {
        let has_any = self.is("for");
        if self.take("for read") {
            return self.expect("only").map(|()| true);
        }
        while self.take("for") {
            let strength = self.one_of(&[
                ("update", RowLockStrength::Update),
                ("no key update", RowLockStrength::NoKeyUpdate),
                ("share", RowLockStrength::Share),
                ("key share", RowLockStrength::KeyShare),
            ])?;
            let tables = self.list_after("of", Self::qualified_name)?;
            let policy = if self.take("nowait") {
                LockPolicy::NoWait
            } else if self.clause("skip locked")? {
                LockPolicy::SkipLocked
            } else {
                LockPolicy::Wait
            };
            query.locks.push(LockClause { strength, tables, policy });
        }
        Ok(has_any)
    }
}
