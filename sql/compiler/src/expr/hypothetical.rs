//! Hypothetical-set aggregates: the rank that a row would have among the rows of a group. They are
//! said by counting the rows that stand before it.

use common::datum::Datum;
use common::types::Scalar;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::keywords::Test;
use tree::{Aggregate, Call, Expr as Tree, Function, Kind, Operator, SortItem};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::error::Result;
use crate::expr::aggregates::DIRECT_ARGUMENTS;

impl Compiler<'_> {
    pub(super) fn hypothetical(
        &self,
        name: &str,
        function: &Aggregate,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let direct =
            self.all(&function.call.arguments, &env.inside(DIRECT_ARGUMENTS, false, false))?;
        if let Some(collected) = env.collected {
            collected.direct_arguments.borrow_mut().extend(direct.into_iter().map(|it| it.expr));
        }
        let keys: Vec<Tree> = function.order_by.iter().map(|key| key.value.clone()).collect();
        // Errors name the aggregate, and not the FILTER in which the keys end up.
        self.all(&keys, &env.inside("aggregate", false, false))?;
        let count = |distinct: Option<Tree>, condition: Option<Tree>| {
            let conditions = function.filter.iter().cloned().chain(condition).collect();
            let counting = Aggregate {
                is_star: distinct.is_none(),
                is_distinct: distinct.is_some(),
                call: Call::new(
                    Function::BuiltIn("count".to_owned()),
                    distinct.into_iter().collect(),
                ),
                order_by: Vec::new(),
                is_within_group: false,
                filter: Some(Tree::connected(false, conditions)),
                over: None,
            };
            self.aggregate("count", &counting, env)
        };
        let number = |value| resolve::literal(&Datum::Int4(value), Scalar::Int4.into());
        let next = |count| self.binary("+", count, number(1));
        let share = |part, all| self.binary("/", self.cast_to(part, Scalar::Float8.into())?, all);
        let (before, same) = position(function);
        match name {
            "rank" => next(count(None, Some(before))?),
            "percent_rank" => {
                let all = self.call("nullif", vec![count(None, None)?, number(0)])?;
                self.call("coalesce", vec![share(count(None, Some(before))?, all)?, number(0)])
            }
            "cume_dist" => share(
                next(count(None, Some(Tree::connected(true, vec![before, same])))?)?,
                next(count(None, None)?)?,
            ),
            _ => next(count(Some(Tree::new(Kind::Row(keys), Scalar::Record)), Some(before))?),
        }
    }
}

/// Whether a row stands before the hypothetical one, which it does by the first key in which they
/// differ, and whether it is its peer.
fn position(function: &Aggregate) -> (Tree, Tree) {
    // IS NULL would look at the fields of a composite value, which a sort does not.
    let is_null = |value: &Tree, holds| {
        let operands = vec![value.clone(), Tree::new(Kind::Constant(Datum::Null), value.ty)];
        Tree::boolean(Kind::IsDistinct { operands, negated: holds })
    };
    let (mut earlier, mut equal) = (Vec::new(), Vec::new());
    for (value, SortItem { value: key, descending, nulls_first, .. }) in
        function.call.arguments.iter().zip(&function.order_by)
    {
        let operands = vec![key.clone(), value.clone()];
        let operator =
            Operator { symbol: if *descending { ">" } else { "<" }.to_owned(), oid: None };
        let is_less = Box::new(Tree::boolean(Kind::Operator(operator, operands.clone())));
        let by_value = Tree::boolean(Kind::Is { value: is_less, test: Test::True, negated: false });
        let (null, other) = if *nulls_first { (key, value) } else { (value, key) };
        let by_null = Tree::connected(false, vec![is_null(null, true), is_null(other, false)]);
        let precedes = Tree::connected(true, vec![by_value, by_null]);
        earlier.push(Tree::connected(false, equal.iter().cloned().chain([precedes]).collect()));
        equal.push(Tree::boolean(Kind::IsDistinct { operands, negated: true }));
    }
    (Tree::connected(true, earlier), Tree::connected(false, equal))
}
