//! Changes a tree in place. [`crate::Node`] walks one that stays as it is.

use std::sync::Arc;

use common::ids::Oid;
use common::types::SqlType;

use crate::call::{
    Call, FrameBound, Function, JsonBehavior, JsonClauses, JsonColumn, JsonResult, Over, Window,
};
use crate::dml::{
    Arbiter, Assignment, Insert, InsertedRows, MergeAction, Returning, Step, Target, TargetColumn,
};
use crate::expr::{Compared, Expr, Kind, Operator, Subscript};
use crate::query::{
    Body, FromItem, GroupItem, Item, JoinCondition, Query, RelationRef, Source, SourceKind,
};

/// What is done to each node. The items of a query come before its expressions.
pub trait Changer: Sized {
    /// An expression. [`Expr::change_parts`] goes on below it.
    fn expr(&mut self, expr: &mut Expr) {
        expr.change_parts(self);
    }

    /// Likewise a query.
    fn query(&mut self, query: &mut Query) {
        query.change_parts(self);
    }

    /// Likewise a source.
    fn source(&mut self, source: &mut Source) {
        source.change_parts(self);
    }

    /// An item with the columns of a relation, before their types and the relation's oid.
    fn relation_item(&mut self, _relation: RelationRef, _item: &mut Arc<Item>) {}

    /// Each type.
    fn ty(&mut self, _ty: &mut SqlType) {}

    /// That of a relation.
    fn relation(&mut self, _oid: &mut Oid) {}

    /// That of a user-defined function or operator.
    fn callee(&mut self, _oid: &mut Oid) {}
}

/// A function of each expression, after its parts.
struct EachExpr<F>(F);

impl<F: FnMut(&mut Expr)> Changer for EachExpr<F> {
    fn expr(&mut self, expr: &mut Expr) {
        expr.change_parts(self);
        (self.0)(expr);
    }
}

impl Expr {
    /// Changes it and all expressions in it, each after its parts.
    pub fn change_each(&mut self, change: impl FnMut(&mut Self)) {
        EachExpr(change).expr(self);
    }

    /// Changes its type and what is below it.
    pub fn change_parts(&mut self, changer: &mut impl Changer) {
        changer.ty(&mut self.ty);
        common::tasks::stack::guarded(|| Parts(changer).operands(&mut self.kind));
    }
}

impl Query {
    /// Changes what is below it.
    pub fn change_parts(&mut self, changer: &mut impl Changer) {
        let mut parts = Parts(changer);
        for cte in self.with.iter_mut().flat_map(|with| &mut with.queries) {
            parts.item(&mut cte.item);
            parts.0.query(&mut cte.query);
            parts.all(cte.cycle.iter_mut().flat_map(|it| [&mut it.found, &mut it.otherwise]));
        }
        parts.body(&mut self.body);
        parts.all(self.order_by.iter_mut().map(|key| &mut key.value));
        parts.all(self.offset.as_deref_mut().into_iter().chain(self.limit.as_deref_mut()));
    }
}

impl Source {
    /// Changes what is below it.
    pub fn change_parts(&mut self, changer: &mut impl Changer) {
        let mut parts = Parts(changer);
        match &mut self.kind {
            SourceKind::Relation(relation, sample) => {
                parts.0.relation_item(*relation, &mut self.item);
                parts.0.relation(&mut relation.oid);
                sample
                    .iter_mut()
                    .for_each(|it| parts.all([&mut it.percent].into_iter().chain(&mut it.seed)));
            }
            SourceKind::Cte(_) | SourceKind::Given(_) | SourceKind::ChangedRows => {}
            SourceKind::Subquery(query) => parts.0.query(query),
            SourceKind::Functions { calls, .. } => {
                for it in calls {
                    parts.0.expr(&mut it.call);
                    it.definitions.iter_mut().for_each(|(_, ty)| parts.0.ty(ty));
                    it.rows.iter_mut().for_each(|row| parts.0.ty(&mut row.ty));
                }
            }
            SourceKind::JsonTable { document, clauses, .. } => {
                parts.0.expr(document);
                parts.json(clauses);
            }
            SourceKind::Joined(item, _) => parts.items(std::slice::from_mut(item)),
        }
        parts.item(&mut self.item);
    }
}

/// Hands the children of nodes to a changer.
struct Parts<'c, C>(&'c mut C);

impl<C: Changer> Parts<'_, C> {
    fn all<'t>(&mut self, values: impl IntoIterator<Item = &'t mut Expr>) {
        for value in values {
            self.0.expr(value);
        }
    }

    fn item(&mut self, item: &mut Arc<Item>) {
        Arc::make_mut(item).columns.iter_mut().for_each(|column| self.0.ty(&mut column.ty));
    }

    fn operator(&mut self, operator: &mut Operator) {
        operator.oid.iter_mut().for_each(|oid| self.0.callee(oid));
    }

    fn operands(&mut self, kind: &mut Kind) {
        match kind {
            Kind::Constant(_) | Kind::Parameter(..) | Kind::Argument(_) | Kind::Column(_) => {}
            Kind::WholeRow(_) | Kind::Output(_) | Kind::Default | Kind::CurrentOf(_) => {}
            Kind::Field(it, _) | Kind::Cast(it, _) | Kind::Collate(it, _) => self.0.expr(it),
            Kind::Not(value) | Kind::Is { value, .. } => self.0.expr(value),
            Kind::And(all) | Kind::Or(all) | Kind::NotIn(all) | Kind::Array(all) => self.all(all),
            Kind::IsDistinct { operands: all, .. } | Kind::Row(all) | Kind::Grouping(all) => {
                self.all(all)
            }
            Kind::Operator(operator, operands) => {
                self.operator(operator);
                self.all(operands);
            }
            Kind::Subscripts(value, subscripts) => {
                self.0.expr(value);
                self.subscripts(subscripts);
            }
            Kind::In { value, items, compared } => {
                self.all([&mut **value].into_iter().chain(items));
                self.0.ty(compared);
            }
            Kind::AnyAll { operator, operands, .. } => {
                self.operator(operator);
                self.all(&mut **operands);
            }
            Kind::Comparison(comparison) => {
                comparison.operator.user_defined.iter_mut().for_each(|(_, it)| self.operator(it));
                self.all(&mut comparison.left);
                match &mut comparison.right {
                    Compared::Row(row) => self.all(row),
                    Compared::Only(it) | Compared::Any(it) | Compared::All(it) => self.0.query(it),
                }
            }
            Kind::Subquery(it) | Kind::Exists(it) | Kind::ArrayQuery(it) => self.0.query(it),
            Kind::Case(case) => {
                if let Some((operand, operators)) = &mut case.operand {
                    self.0.expr(operand);
                    operators.iter_mut().for_each(|it| self.operator(it));
                }
                let branches = case.conditions.iter_mut().zip(&mut case.results);
                self.all(branches.flat_map(<[_; 2]>::from).chain(&mut case.otherwise));
            }
            Kind::Call(call) => self.call(call),
            Kind::Aggregate(it) => {
                self.call(&mut it.call);
                self.all(it.order_by.iter_mut().map(|key| &mut key.value).chain(&mut it.filter));
                if let Some(Over::Window(window)) = &mut it.over {
                    self.window(window);
                }
            }
        }
    }

    fn subscripts(&mut self, subscripts: &mut [Subscript]) {
        for subscript in subscripts {
            match subscript {
                Subscript::Index(index) => self.0.expr(index),
                Subscript::Slice(low, high) => self.all(low.iter_mut().chain(high)),
            }
        }
    }

    fn call(&mut self, call: &mut Call) {
        self.all(&mut call.arguments);
        match &mut call.function {
            Function::Json(_, clauses) => self.json(clauses),
            Function::User(function) => self.0.callee(&mut function.oid),
            Function::BuiltIn(_) | Function::Keyword(_) | Function::Special(_) => {}
        }
    }

    fn json(&mut self, clauses: &mut JsonClauses) {
        clauses.query.iter_mut().for_each(|query| self.0.query(query));
        self.all(clauses.passing.iter_mut().map(|(value, _)| value));
        self.json_columns(&mut clauses.columns);
        self.json_result(&mut clauses.result);
    }

    fn json_columns(&mut self, columns: &mut [JsonColumn]) {
        for column in columns {
            match column {
                JsonColumn::Ordinality(_) => {}
                JsonColumn::Value { result, .. } => self.json_result(result),
                JsonColumn::Nested { columns, .. } => self.json_columns(columns),
            }
        }
    }

    fn json_result(&mut self, result: &mut JsonResult) {
        result.ty.iter_mut().for_each(|ty| self.0.ty(ty));
        for behavior in [&mut result.on_empty, &mut result.on_error] {
            if let Some(JsonBehavior::Default(value)) = behavior {
                self.0.expr(value);
            }
        }
    }

    fn window(&mut self, window: &mut Window) {
        self.all(&mut window.partition_by);
        self.all(window.order_by.iter_mut().map(|key| &mut key.value));
        let Some(frame) = &mut window.frame else { return };
        for bound in [&mut frame.start].into_iter().chain(&mut frame.end) {
            if let FrameBound::Preceding(offset) | FrameBound::Following(offset) = bound {
                self.all(offset);
            }
        }
    }

    fn body(&mut self, body: &mut Body) {
        match body {
            Body::Select(select) => {
                self.items(&mut select.from);
                self.all(select.distinct.iter_mut().flatten());
                self.all(select.outputs.iter_mut().map(|it| &mut it.value));
                self.all(select.filter.iter_mut().chain(&mut select.having));
                self.groups(&mut select.group_by);
                select.windows.iter_mut().for_each(|(_, window)| self.window(window));
            }
            Body::Values(item, rows) => {
                self.item(item);
                self.all(rows.iter_mut().flatten());
            }
            Body::SetOperations { first, others, types } => {
                self.0.query(first);
                others.iter_mut().for_each(|operation| self.0.query(&mut operation.right));
                types.iter_mut().for_each(|ty| self.0.ty(ty));
            }
            Body::Insert(insert) => self.insert(insert),
            Body::Update(update) => {
                self.items(&mut update.from);
                self.target(&mut update.target, &mut update.returning, None);
                self.assignments(&mut update.assignments);
                self.all(&mut update.filter);
            }
            Body::Delete(delete) => {
                self.items(&mut delete.using);
                self.target(&mut delete.target, &mut delete.returning, None);
                self.all(&mut delete.filter);
            }
            Body::Merge(merge) => {
                self.items(&mut merge.source);
                self.target(&mut merge.target, &mut merge.returning, None);
                self.0.expr(&mut merge.on);
                for clause in &mut merge.clauses {
                    self.all(&mut clause.condition);
                    match &mut clause.action {
                        MergeAction::Nothing | MergeAction::Delete => {}
                        MergeAction::Update(assignments) => self.assignments(assignments),
                        MergeAction::Insert { columns, values, .. } => {
                            self.assigned(columns);
                            self.all(values);
                        }
                    }
                }
            }
        }
    }

    fn target(
        &mut self,
        target: &mut Target,
        list: &mut Returning,
        excluded: Option<&mut Arc<Item>>,
    ) {
        for item in list.versions.iter_mut().flatten().chain([&mut target.item]).chain(excluded) {
            self.0.relation_item(target.relation, item);
            self.item(item);
        }
        self.0.relation(&mut target.relation.oid);
        self.all(list.outputs.iter_mut().map(|it| &mut it.value));
    }

    fn insert(&mut self, insert: &mut Insert) {
        let excluded = insert.on_conflict.as_mut().map(|it| &mut it.excluded);
        self.target(&mut insert.target, &mut insert.returning, excluded);
        self.assigned(&mut insert.columns);
        match &mut insert.rows {
            InsertedRows::Values(rows) => self.all(rows.iter_mut().flatten()),
            InsertedRows::Query(query) => self.0.query(query),
        }
        let Some(conflict) = &mut insert.on_conflict else { return };
        if let Some(Arbiter::Inferred { elements, predicate }) = &mut conflict.arbiter {
            self.all(elements.iter_mut().chain(predicate.as_deref_mut()));
        }
        self.assignments(&mut conflict.assignments);
        self.all(&mut conflict.filter);
    }

    fn groups(&mut self, items: &mut [GroupItem]) {
        for item in items {
            match item {
                GroupItem::Keys(keys) => self.all(keys),
                GroupItem::Rollup(all) | GroupItem::Cube(all) => self.all(all.iter_mut().flatten()),
                GroupItem::Sets(sets) => self.groups(sets),
            }
        }
    }

    fn items(&mut self, items: &mut [FromItem]) {
        for FromItem { first, joins } in items {
            self.0.source(first);
            for join in joins {
                self.0.source(&mut join.right);
                match &mut join.condition {
                    JoinCondition::Cross => {}
                    JoinCondition::On(condition) => self.0.expr(condition),
                    JoinCondition::Using(item, all) => {
                        self.item(item);
                        self.all(all.iter_mut().flat_map(|it| [&mut it.condition, &mut it.value]));
                    }
                }
            }
        }
    }

    fn assignments(&mut self, list: &mut [Assignment]) {
        for assignment in list {
            match assignment {
                Assignment::Column(column, value) => {
                    self.assigned(std::slice::from_mut(column));
                    self.0.expr(value);
                }
                Assignment::Row(columns, query) => {
                    self.assigned(columns);
                    self.0.query(query);
                }
            }
        }
    }

    fn assigned(&mut self, columns: &mut [TargetColumn]) {
        for step in columns.iter_mut().flat_map(|column| &mut column.steps) {
            if let Step::Subscripts(subscripts) = step {
                self.subscripts(subscripts);
            }
        }
    }
}
