//! Walks over trees. [`reading`] and [`changing`] have the same items, for shared and for mutable
//! references.

use std::ops::ControlFlow;

use crate::ast::{Expr, Query};

/// Defines a visitor and its walks, for one kind of reference.
macro_rules! walks {
    ($iter:ident, $($mutable:tt)?) => {
        use std::ops::ControlFlow::{self, Continue};

        use crate::ast::*;

        /// Called for each node of these kinds, parents first. A method that is overridden calls
        /// the walk of its name to go on below the node.
        pub trait Visitor: Sized {
            /// What ends the walk early.
            type Break;

            /// An expression.
            fn expr(&mut self, expr: &$($mutable)? Expr) -> ControlFlow<Self::Break> {
                walk_expr(self, expr)
            }

            /// A query or a DML statement.
            fn query(&mut self, query: &$($mutable)? Query) -> ControlFlow<Self::Break> {
                walk_query(self, query)
            }

            /// A source in FROM. The target of DML is none.
            fn source(&mut self, source: &$($mutable)? Source) -> ControlFlow<Self::Break> {
                walk_source(self, source)
            }

            /// The name of a type.
            fn type_name(&mut self, _: &$($mutable)? TypeName) -> ControlFlow<Self::Break> {
                Continue(())
            }
        }

        /// A tree that a walk can start at.
        pub trait Node {
            /// Calls the visitor for this node.
            fn accept<V: Visitor>(&$($mutable)? self, visitor: &mut V) -> ControlFlow<V::Break>;
        }

        impl Node for Expr {
            fn accept<V: Visitor>(&$($mutable)? self, visitor: &mut V) -> ControlFlow<V::Break> {
                visitor.expr(self)
            }
        }

        impl Node for Query {
            fn accept<V: Visitor>(&$($mutable)? self, visitor: &mut V) -> ControlFlow<V::Break> {
                visitor.query(self)
            }
        }

        impl Node for Source {
            fn accept<V: Visitor>(&$($mutable)? self, visitor: &mut V) -> ControlFlow<V::Break> {
                visitor.source(self)
            }
        }

        fn each<'t, V: Visitor>(
            visitor: &mut V,
            exprs: impl IntoIterator<Item = &'t $($mutable)? Expr>,
        ) -> ControlFlow<V::Break> {
            exprs.into_iter().try_for_each(|expr| visitor.expr(expr))
        }

        /// Visits the children of an expression.
        pub fn walk_expr<V: Visitor>(v: &mut V, expr: &$($mutable)? Expr) -> ControlFlow<V::Break> {
            match &$($mutable)? expr.kind {
                Kind::Literal(_)
                | Kind::Parameter(_)
                | Kind::Column(_)
                | Kind::Star(_)
                | Kind::Default
                | Kind::CurrentOf(_) | Kind::Stored(_)
                | Kind::SessionValue(..) => Continue(()),
                Kind::Indirection(value, steps) => {
                    v.expr(value)?;
                    walk_steps(v, steps)
                }
                Kind::Prefix(_, value)
                | Kind::Not(value)
                | Kind::Is { value, .. }
                | Kind::Collate(value, _) => v.expr(value),
                Kind::Binary(left, _, right)
                | Kind::IsDistinct { left, right, .. }
                | Kind::Quantified { left, right, .. } => {
                    v.expr(left)?;
                    v.expr(right)
                }
                Kind::And(list)
                | Kind::Or(list)
                | Kind::Array(list)
                | Kind::Row { entries: list, .. }
                | Kind::Special(_, list) => each(v, list),
                Kind::Between { value, low, high, .. } => {
                    [value, low, high].into_iter().try_for_each(|part| v.expr(part))
                }
                Kind::Like { value, pattern, escape, .. } => {
                    [value, pattern].into_iter().chain(escape).try_for_each(|part| v.expr(part))
                }
                Kind::InList { value, list, .. } => {
                    v.expr(value)?;
                    each(v, list)
                }
                Kind::InQuery { value, query, .. } => {
                    v.expr(value)?;
                    v.query(query)
                }
                Kind::Subquery(query) | Kind::Exists(query) | Kind::ArrayQuery(query) => {
                    v.query(query)
                }
                Kind::Case(case) => {
                    each(v, &$($mutable)? case.operand)?;
                    case.branches.$iter().try_for_each(|(when, then)| each(v, [when, then]))?;
                    each(v, &$($mutable)? case.otherwise)
                }
                Kind::Cast(value, ty) => {
                    v.expr(value)?;
                    v.type_name(ty)
                }
                Kind::Call(call) => walk_call(v, call),
            }
        }

        fn walk_steps<V: Visitor>(v: &mut V, steps: &$($mutable)? [Step]) -> ControlFlow<V::Break> {
            steps.$iter().try_for_each(|step| match step {
                Step::Field(_) | Step::Star => Continue(()),
                Step::Index(index) => v.expr(index),
                Step::Slice(low, high) => low.$iter().chain(high).try_for_each(|end| v.expr(end)),
            })
        }

        fn walk_call<V: Visitor>(v: &mut V, call: &$($mutable)? Call) -> ControlFlow<V::Break> {
            each(v, call.arguments.$iter().map(|argument| &$($mutable)? argument.value))?;
            walk_order(v, &$($mutable)? call.order_by)?;
            walk_order(v, &$($mutable)? call.within_group)?;
            each(v, &$($mutable)? call.filter)?;
            call.json.$iter().try_for_each(|clauses| walk_json(v, clauses))?;
            match &$($mutable)? call.over {
                Some(Over::Window(window)) => walk_window(v, window),
                Some(Over::Named(_)) | None => Continue(()),
            }
        }

        fn walk_json<V: Visitor>(
            v: &mut V,
            json: &$($mutable)? JsonClauses,
        ) -> ControlFlow<V::Break> {
            json.query.$iter().try_for_each(|query| v.query(query))?;
            each(v, json.passing.$iter().map(|(value, _)| value))?;
            walk_json_columns(v, &$($mutable)? json.columns)?;
            walk_json_result(v, &$($mutable)? json.result)
        }

        fn walk_json_columns<V: Visitor>(
            v: &mut V,
            columns: &$($mutable)? [JsonColumn],
        ) -> ControlFlow<V::Break> {
            columns.$iter().try_for_each(|column| match column {
                JsonColumn::Ordinality(_) => Continue(()),
                JsonColumn::Value { result, .. } => walk_json_result(v, result),
                JsonColumn::Nested { columns, .. } => walk_json_columns(v, columns),
            })
        }

        fn walk_json_result<V: Visitor>(
            v: &mut V,
            JsonResult { ty, on_empty, on_error, .. }: &$($mutable)? JsonResult,
        ) -> ControlFlow<V::Break> {
            ty.$iter().try_for_each(|ty| v.type_name(ty))?;
            on_empty.$iter().chain(on_error).try_for_each(|behavior| match behavior {
                JsonBehavior::Default(value) => v.expr(value),
                JsonBehavior::Fixed(_) => Continue(()),
            })
        }

        fn walk_order<V: Visitor>(
            v: &mut V,
            items: &$($mutable)? [SortItem],
        ) -> ControlFlow<V::Break> {
            each(v, items.$iter().map(|item| &$($mutable)? item.value))
        }

        fn walk_window<V: Visitor>(
            v: &mut V,
            window: &$($mutable)? Window,
        ) -> ControlFlow<V::Break> {
            each(v, &$($mutable)? window.partition_by)?;
            walk_order(v, &$($mutable)? window.order_by)?;
            let Some(Frame { start, end, .. }) = &$($mutable)? window.frame else {
                return Continue(());
            };
            [start].into_iter().chain(end).try_for_each(|bound| match bound {
                FrameBound::Preceding(Some(offset)) | FrameBound::Following(Some(offset)) => {
                    v.expr(offset)
                }
                _ => Continue(()),
            })
        }

        /// Visits the children of a query, its WITH queries first.
        pub fn walk_query<V: Visitor>(
            v: &mut V,
            query: &$($mutable)? Query,
        ) -> ControlFlow<V::Break> {
            for cte in query.with.$iter().flat_map(|with| &$($mutable)? with.queries) {
                walk_cte(v, cte)?;
            }
            walk_after_with(v, query)
        }

        /// Visits one query of a WITH clause.
        pub fn walk_cte<V: Visitor>(v: &mut V, cte: &$($mutable)? Cte) -> ControlFlow<V::Break> {
            v.query(&$($mutable)? cte.query)?;
            cte.cycle.$iter().try_for_each(|cycle| {
                each(v, [&$($mutable)? cycle.found, &$($mutable)? cycle.otherwise])
            })
        }

        /// Visits the children of a query other than its WITH queries.
        pub fn walk_after_with<V: Visitor>(
            v: &mut V,
            query: &$($mutable)? Query,
        ) -> ControlFlow<V::Break> {
            match &$($mutable)? query.body {
                Body::Select(select) => walk_select(v, select)?,
                Body::Values(rows) => each(v, rows.$iter().flatten())?,
                Body::SetOperation { left, right, .. } => {
                    v.query(left)?;
                    v.query(right)?;
                }
                Body::Insert(insert) => walk_insert(v, insert)?,
                Body::Update(update) => {
                    walk_assignments(v, &$($mutable)? update.assignments)?;
                    update.from.$iter().try_for_each(|item| walk_item(v, item))?;
                    each(v, &$($mutable)? update.filter)?;
                    walk_outputs(v, &$($mutable)? update.returning.outputs)?;
                }
                Body::Delete(delete) => {
                    delete.using.$iter().try_for_each(|item| walk_item(v, item))?;
                    each(v, &$($mutable)? delete.filter)?;
                    walk_outputs(v, &$($mutable)? delete.returning.outputs)?;
                }
                Body::Merge(merge) => walk_merge(v, merge)?,
            }
            walk_order(v, &$($mutable)? query.order_by)?;
            query.limit.$iter().chain(&$($mutable)? query.offset).try_for_each(|it| v.expr(it))
        }

        fn walk_select<V: Visitor>(
            v: &mut V,
            select: &$($mutable)? Select,
        ) -> ControlFlow<V::Break> {
            each(v, select.distinct.$iter().flatten())?;
            walk_outputs(v, &$($mutable)? select.outputs)?;
            select.from.$iter().try_for_each(|item| walk_item(v, item))?;
            each(v, &$($mutable)? select.filter)?;
            walk_groups(v, &$($mutable)? select.group_by)?;
            each(v, &$($mutable)? select.having)?;
            select.windows.$iter().try_for_each(|(_, window)| walk_window(v, window))
        }

        fn walk_outputs<V: Visitor>(
            v: &mut V,
            outputs: &$($mutable)? [Output],
        ) -> ControlFlow<V::Break> {
            each(v, outputs.$iter().map(|output| &$($mutable)? output.value))
        }

        fn walk_groups<V: Visitor>(
            v: &mut V,
            items: &$($mutable)? [GroupItem],
        ) -> ControlFlow<V::Break> {
            items.$iter().try_for_each(|item| match item {
                GroupItem::Value(value) => v.expr(value),
                GroupItem::Empty => Continue(()),
                GroupItem::Rollup(values) | GroupItem::Cube(values) => each(v, values),
                GroupItem::Sets(items) => walk_groups(v, items),
            })
        }

        /// Visits the sources and conditions of a FROM item.
        pub fn walk_item<V: Visitor>(
            v: &mut V,
            item: &$($mutable)? FromItem,
        ) -> ControlFlow<V::Break> {
            v.source(&$($mutable)? item.first)?;
            item.joins.$iter().try_for_each(|join| {
                v.source(&$($mutable)? join.right)?;
                match &$($mutable)? join.condition {
                    JoinCondition::On(condition) => v.expr(condition),
                    _ => Continue(()),
                }
            })
        }

        /// Visits the children of a source.
        pub fn walk_source<V: Visitor>(
            v: &mut V,
            source: &$($mutable)? Source,
        ) -> ControlFlow<V::Break> {
            match &$($mutable)? source.kind {
                SourceKind::Relation(_, None) => Continue(()),
                SourceKind::Relation(_, Some(sample)) => {
                    each(v, &$($mutable)? sample.arguments)?;
                    each(v, &$($mutable)? sample.seed)
                }
                SourceKind::Subquery(query) => v.query(query),
                SourceKind::Functions { calls, .. } => calls.$iter().try_for_each(|function| {
                    v.expr(&$($mutable)? function.call)?;
                    function.columns.$iter().try_for_each(|it| v.type_name(&$($mutable)? it.ty))
                }),
                SourceKind::Joined(item) => walk_item(v, item),
            }
        }

        fn walk_insert<V: Visitor>(
            v: &mut V,
            insert: &$($mutable)? Insert,
        ) -> ControlFlow<V::Break> {
            walk_columns(v, &$($mutable)? insert.columns)?;
            insert.source.$iter().try_for_each(|source| v.query(source))?;
            if let Some(conflict) = &$($mutable)? insert.on_conflict {
                if let Some(Arbiter::Inferred { elements, predicate, .. }) =
                    &$($mutable)? conflict.arbiter
                {
                    each(v, elements.$iter().map(|element| &$($mutable)? element.value))?;
                    predicate.$iter().try_for_each(|predicate| v.expr(predicate))?;
                }
                walk_assignments(v, &$($mutable)? conflict.assignments)?;
                each(v, &$($mutable)? conflict.filter)?;
            }
            walk_outputs(v, &$($mutable)? insert.returning.outputs)
        }

        fn walk_merge<V: Visitor>(v: &mut V, merge: &$($mutable)? Merge) -> ControlFlow<V::Break> {
            walk_item(v, &$($mutable)? merge.source)?;
            v.expr(&$($mutable)? merge.on)?;
            merge.clauses.$iter().try_for_each(|clause| {
                each(v, &$($mutable)? clause.condition)?;
                match &$($mutable)? clause.action {
                    MergeAction::Nothing | MergeAction::Delete => Continue(()),
                    MergeAction::Update(assignments) => walk_assignments(v, assignments),
                    MergeAction::Insert { columns, values, .. } => {
                        walk_columns(v, columns)?;
                        each(v, values)
                    }
                }
            })?;
            walk_outputs(v, &$($mutable)? merge.returning.outputs)
        }

        fn walk_columns<V: Visitor>(
            v: &mut V,
            columns: &$($mutable)? [TargetColumn],
        ) -> ControlFlow<V::Break> {
            columns.$iter().try_for_each(|column| walk_steps(v, &$($mutable)? column.steps))
        }

        fn walk_assignments<V: Visitor>(
            v: &mut V,
            assignments: &$($mutable)? [Assignment],
        ) -> ControlFlow<V::Break> {
            assignments.$iter().try_for_each(|assignment| match assignment {
                Assignment::Column(column, value) => {
                    walk_steps(v, &$($mutable)? column.steps)?;
                    v.expr(value)
                }
                Assignment::Row(columns, value) => {
                    walk_columns(v, columns)?;
                    v.expr(value)
                }
            })
        }
    };
}

/// Walks over shared references.
pub mod reading {
    walks!(iter,);
}

/// Walks over mutable references.
pub mod changing {
    walks!(iter_mut, mut);
}

/// The first result of a function over all expressions of a tree, subqueries included, parents
/// first.
pub fn find<T>(tree: &impl reading::Node, found: impl FnMut(&Expr) -> Option<T>) -> Option<T> {
    struct Search<F>(F);
    impl<T, F: FnMut(&Expr) -> Option<T>> reading::Visitor for Search<F> {
        type Break = T;

        fn expr(&mut self, expr: &Expr) -> ControlFlow<T> {
            self.0(expr).map_or_else(|| reading::walk_expr(self, expr), ControlFlow::Break)
        }
    }
    tree.accept(&mut Search(found)).break_value()
}

/// Whether any expression of a tree passes a test.
pub fn any(tree: &impl reading::Node, mut test: impl FnMut(&Expr) -> bool) -> bool {
    find(tree, |expr| test(expr).then_some(())).is_some()
}

/// Whether an expression has a subquery.
pub fn has_query(expr: &Expr) -> bool {
    struct Search;
    impl reading::Visitor for Search {
        type Break = ();

        fn query(&mut self, _: &Query) -> ControlFlow<()> {
            ControlFlow::Break(())
        }
    }
    reading::Node::accept(expr, &mut Search).is_break()
}

/// Changes all expressions of a tree, children first, until one change fails.
pub fn try_change<E>(
    tree: &mut impl changing::Node,
    change: impl FnMut(&mut Expr) -> Result<(), E>,
) -> Result<(), E> {
    struct Change<F>(F);
    impl<E, F: FnMut(&mut Expr) -> Result<(), E>> changing::Visitor for Change<F> {
        type Break = E;

        fn expr(&mut self, expr: &mut Expr) -> ControlFlow<E> {
            changing::walk_expr(self, expr)?;
            self.0(expr).map_or_else(ControlFlow::Break, ControlFlow::Continue)
        }
    }
    tree.accept(&mut Change(change)).break_value().map_or(Ok(()), Err)
}

/// Changes all expressions of a tree, children first.
pub fn change(tree: &mut impl changing::Node, mut change: impl FnMut(&mut Expr)) {
    let Ok(()) = try_change(tree, |expr| {
        change(expr);
        Ok::<_, !>(())
    });
}
