//! Iteration over all nodes of a tree, without recursion.

use crate::{
    Arbiter, Assignment, Body, Call, Compared, Expr, FrameBound, FromItem, Function, GroupItem,
    InsertedRows, JoinCondition, JsonBehavior, JsonClauses, JsonColumn, JsonResult, Kind,
    MergeAction, Over, Query, Source, SourceKind, Step, Subscript, TargetColumn, Window,
};

/// A node of a tree.
#[derive(Clone, Copy, Debug)]
pub enum Node<'t> {
    Expr(&'t Expr),
    Query(&'t Query),
    Source(&'t Source),
}

impl<'t> Node<'t> {
    /// This node and those below it, each before its children. It skips the children of the nodes
    /// that `enters` refuses.
    pub fn walk(self, enters: impl Fn(Self) -> bool) -> impl Iterator<Item = Self> {
        let (mut first, mut pending) = (Some(self), Pending(Vec::new()));
        std::iter::from_fn(move || {
            let node = first.take().or_else(|| pending.0.pop())?;
            let known = pending.0.len();
            if enters(node) {
                pending.children(node);
            }
            pending.0[known..].reverse();
            Some(node)
        })
    }

    /// The nodes directly below it.
    pub(crate) fn children(self) -> Vec<Self> {
        let mut pending = Pending(Vec::new());
        pending.children(self);
        pending.0
    }

    /// All expressions, also those of subqueries.
    pub fn expressions(self) -> impl Iterator<Item = &'t Expr> {
        self.walk(|_| true).filter_map(Self::as_expr)
    }

    /// All sources, also those of subqueries.
    pub fn sources(self) -> impl Iterator<Item = &'t Source> {
        self.walk(|_| true)
            .filter_map(|node| if let Self::Source(it) = node { Some(it) } else { None })
    }

    /// All queries.
    pub fn queries(self) -> impl Iterator<Item = &'t Query> {
        self.walk(|_| true)
            .filter_map(|node| if let Self::Query(it) = node { Some(it) } else { None })
    }

    fn as_expr(self) -> Option<&'t Expr> {
        if let Self::Expr(expr) = self { Some(expr) } else { None }
    }
}

impl Expr {
    /// The expression and its parts, outside of subqueries.
    pub fn parts(&self) -> impl Iterator<Item = &Self> {
        Node::Expr(self).walk(|node| matches!(node, Node::Expr(_))).filter_map(Node::as_expr)
    }

    /// Whether there is a query in it.
    pub fn has_query(&self) -> bool {
        Node::Expr(self).walk(|_| true).any(|node| matches!(node, Node::Query(_)))
    }
}

/// The nodes that a walk has yet to reach. Its methods add the children of one.
struct Pending<'t>(Vec<Node<'t>>);

impl<'t> Pending<'t> {
    fn children(&mut self, node: Node<'t>) {
        match node {
            Node::Expr(expr) => self.operands(expr),
            Node::Query(query) => self.clauses(query),
            Node::Source(source) => self.source(source),
        }
    }

    fn all(&mut self, values: impl IntoIterator<Item = &'t Expr>) {
        self.0.extend(values.into_iter().map(Node::Expr));
    }

    fn query(&mut self, query: &'t Query) {
        self.0.push(Node::Query(query));
    }

    fn operands(&mut self, expr: &'t Expr) {
        match &expr.kind {
            Kind::Constant(_)
            | Kind::Parameter(..)
            | Kind::Argument(_)
            | Kind::Column(_)
            | Kind::WholeRow(_)
            | Kind::Output(_)
            | Kind::Default
            | Kind::CurrentOf(_) => {}
            Kind::Field(value, _)
            | Kind::Not(value)
            | Kind::Is { value, .. }
            | Kind::Cast(value, _)
            | Kind::Collate(value, _) => self.all([&**value]),
            Kind::Operator(_, all)
            | Kind::And(all)
            | Kind::Or(all)
            | Kind::NotIn(all)
            | Kind::IsDistinct { operands: all, .. }
            | Kind::Array(all)
            | Kind::Row(all)
            | Kind::Grouping(all) => self.all(all),
            Kind::Subscripts(value, subscripts) => {
                self.all([&**value]);
                self.all(subscripts.iter().flat_map(Subscript::values));
            }
            Kind::In { value, items, .. } => self.all([&**value].into_iter().chain(items)),
            Kind::AnyAll { operands, .. } => self.all(&**operands),
            Kind::Comparison(comparison) => {
                self.all(&comparison.left);
                match &comparison.right {
                    Compared::Row(row) => self.all(row),
                    Compared::Only(it) | Compared::Any(it) | Compared::All(it) => self.query(it),
                }
            }
            Kind::Subquery(it) | Kind::Exists(it) | Kind::ArrayQuery(it) => self.query(it),
            Kind::Case(case) => {
                self.all(case.operand.iter().map(|(operand, _)| operand));
                self.all(case.conditions.iter().chain(&case.results).chain(&case.otherwise));
            }
            Kind::Call(call) => self.call(call),
            Kind::Aggregate(it) => {
                self.call(&it.call);
                self.all(it.order_by.iter().map(|key| &key.value).chain(&it.filter));
                if let Some(Over::Window(window)) = &it.over {
                    self.window(window);
                }
            }
        }
    }

    fn call(&mut self, call: &'t Call) {
        self.all(&call.arguments);
        if let Function::Json(_, clauses) = &call.function {
            self.json(clauses);
        }
    }

    fn json(&mut self, clauses: &'t JsonClauses) {
        clauses.query.iter().for_each(|query| self.query(query));
        self.all(clauses.passing.iter().map(|(value, _)| value));
        self.json_columns(&clauses.columns);
        self.json_result(&clauses.result);
    }

    fn json_columns(&mut self, columns: &'t [JsonColumn]) {
        for column in columns {
            match column {
                JsonColumn::Ordinality(_) => {}
                JsonColumn::Value { result, .. } => self.json_result(result),
                JsonColumn::Nested { columns, .. } => self.json_columns(columns),
            }
        }
    }

    fn json_result(&mut self, result: &'t JsonResult) {
        for behavior in [&result.on_empty, &result.on_error] {
            if let Some(JsonBehavior::Default(value)) = behavior {
                self.all([value]);
            }
        }
    }

    fn window(&mut self, window: &'t Window) {
        self.all(window.partition_by.iter().chain(window.order_by.iter().map(|key| &key.value)));
        if let Some(frame) = &window.frame {
            self.all([&frame.start].into_iter().chain(&frame.end).filter_map(FrameBound::offset));
        }
    }

    fn clauses(&mut self, query: &'t Query) {
        query.with.iter().flat_map(|with| &with.queries).for_each(|cte| {
            self.query(&cte.query);
            self.all(cte.cycle.iter().flat_map(|cycle| [&cycle.found, &cycle.otherwise]));
        });
        self.body(&query.body);
        self.all(query.returning().into_iter().flat_map(|list| &list.outputs).map(|it| &it.value));
        self.all(query.order_by.iter().map(|key| &key.value));
        self.all(query.offset.as_deref().into_iter().chain(query.limit.as_deref()));
    }

    fn body(&mut self, body: &'t Body) {
        match body {
            Body::Select(select) => {
                self.items(&select.from);
                self.all(select.distinct.iter().flatten());
                self.all(select.outputs.iter().map(|it| &it.value).chain(&select.filter));
                self.groups(&select.group_by);
                self.all(&select.having);
                select.windows.iter().for_each(|(_, window)| self.window(window));
            }
            Body::Values(_, rows) => self.all(rows.iter().flatten()),
            Body::SetOperations { first, others, .. } => {
                self.query(first);
                others.iter().for_each(|operation| self.query(&operation.right));
            }
            Body::Insert(insert) => {
                self.targets(&insert.columns);
                match &insert.rows {
                    InsertedRows::Values(rows) => self.all(rows.iter().flatten()),
                    InsertedRows::Query(query) => self.query(query),
                }
                let Some(conflict) = &insert.on_conflict else { return };
                if let Some(Arbiter::Inferred { elements, predicate }) = &conflict.arbiter {
                    self.all(elements.iter().chain(predicate.as_deref()));
                }
                self.assignments(&conflict.assignments);
                self.all(&conflict.filter);
            }
            Body::Update(update) => {
                self.items(&update.from);
                self.assignments(&update.assignments);
                self.all(&update.filter);
            }
            Body::Delete(delete) => {
                self.items(&delete.using);
                self.all(&delete.filter);
            }
            Body::Merge(merge) => {
                self.items(&merge.source);
                self.all([&merge.on]);
                for clause in &merge.clauses {
                    self.all(&clause.condition);
                    match &clause.action {
                        MergeAction::Nothing | MergeAction::Delete => {}
                        MergeAction::Update(assignments) => self.assignments(assignments),
                        MergeAction::Insert { columns, values, .. } => {
                            self.targets(columns);
                            self.all(values);
                        }
                    }
                }
            }
        }
    }

    fn groups(&mut self, items: &'t [GroupItem]) {
        for item in items {
            match item {
                GroupItem::Keys(keys) => self.all(keys),
                GroupItem::Rollup(lists) | GroupItem::Cube(lists) => {
                    self.all(lists.iter().flatten())
                }
                GroupItem::Sets(sets) => self.groups(sets),
            }
        }
    }

    fn items(&mut self, items: &'t [FromItem]) {
        for item in items {
            self.0.extend(item.sources().map(Node::Source));
            for join in &item.joins {
                match &join.condition {
                    JoinCondition::Cross => {}
                    JoinCondition::On(condition) => self.all([condition]),
                    JoinCondition::Using(_, all) => {
                        self.all(all.iter().flat_map(|it| [&it.condition, &it.value]))
                    }
                }
            }
        }
    }

    fn source(&mut self, source: &'t Source) {
        match &source.kind {
            SourceKind::Relation(_, Some(it)) => {
                self.all([&it.percent].into_iter().chain(&it.seed))
            }
            SourceKind::Relation(..)
            | SourceKind::Cte(_)
            | SourceKind::Given(_)
            | SourceKind::ChangedRows => {}
            SourceKind::Subquery(query) => self.query(query),
            SourceKind::Functions { calls, .. } => self.all(calls.iter().map(|it| &it.call)),
            SourceKind::JsonTable { document, clauses, .. } => {
                self.all([&**document]);
                self.json(clauses);
            }
            SourceKind::Joined(item, _) => self.items(std::slice::from_ref(item)),
        }
    }

    fn assignments(&mut self, list: &'t [Assignment]) {
        for assignment in list {
            match assignment {
                Assignment::Column(target, value) => {
                    self.targets(std::slice::from_ref(target));
                    self.all([value]);
                }
                Assignment::Row(targets, query) => {
                    self.targets(targets);
                    self.query(query);
                }
            }
        }
    }

    fn targets(&mut self, columns: &'t [TargetColumn]) {
        for step in columns.iter().flat_map(|column| &column.steps) {
            if let Step::Subscripts(subscripts) = step {
                self.all(subscripts.iter().flat_map(Subscript::values));
            }
        }
    }
}
