//! Hypothetical-set aggregates: the rank that a row would have among the rows of a group. They are
//! said by counting the rows that stand before it.

use common::error::ErrorKind;
use common::sqlstate::SqlState;
use functions::typed_expr::TypedExpr;
use syntax::ast::{Call, Expr as Tree, Test, TypeName};

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::context::sort_keys::direction;
use crate::error::{BindError, Result};
use crate::expr::aggregates::DIRECT_ARGUMENTS;

/// Whether a name means one, when WITHIN GROUP follows.
pub(crate) fn is_hypothetical(name: &str) -> bool {
    matches!(name, "rank" | "dense_rank" | "percent_rank" | "cume_dist")
}

impl Binder<'_> {
    pub(crate) fn hypothetical(
        &self,
        name: &str,
        function: &Call,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let (arguments, keys) = (function.values(), &function.within_group);
        if arguments.len() != keys.len() {
            let mut values = self.given_arguments(function, env)?.positional;
            values
                .extend(self.sort_keys(keys, env)?.iter().map(functions::resolve::SortKey::value));
            return Err(argument_count_mismatch(name, &values, arguments.len(), keys.len()));
        }
        // Whether a row stands before the hypothetical one: it does by the first key in which they
        // differ.
        let (mut earlier, mut equal) = (Vec::new(), Vec::new());
        for (value, item) in arguments.zip(keys) {
            self.check_direct_argument(value, &item.value, env)?;
            let (descending, nulls_first) = direction(item)?;
            let (key, symbol) = (&item.value, if descending { ">" } else { "<" });
            let (null, other) = if nulls_first { (key, value) } else { (value, key) };
            let precedes = Tree::any([
                key.clone().binary(symbol, value.clone()).is(Test::True),
                Tree::all([null.clone().is(Test::Null), other.clone().is_not(Test::Null)]),
            ]);
            earlier.push(Tree::all(equal.iter().cloned().chain([precedes])));
            equal.push(key.clone().is_same(value.clone()));
        }
        let (before, same) = (Tree::any(earlier), Tree::all(equal));
        let counted = |call: Call, condition: Tree| {
            let filter = Some(Tree::all(function.filter.iter().cloned().chain([condition])));
            Tree::from(Call { filter, ..call })
        };
        let count = |condition| counted(Call::count(), condition);
        let next = |count: Tree| count.binary("+", Tree::number(1));
        let real = |count: Tree| count.cast(TypeName::built_in("float8"));
        let tree = match name {
            "rank" => next(count(before)),
            "percent_rank" => {
                let all = Tree::call("nullif", [count(true.into()), Tree::number(0)]);
                Tree::call("coalesce", [real(count(before)).binary("/", all), Tree::number(0)])
            }
            "cume_dist" => {
                real(next(count(Tree::any([before, same])))).binary("/", next(count(true.into())))
            }
            _ => {
                let row = Tree::row(keys.iter().map(|item| item.value.clone()));
                next(counted(Call { is_distinct: true, ..Call::built_in("count", [row]) }, before))
            }
        };
        self.expression(&tree, env)
    }

    /// A direct argument has the type of its key, and is the same for all rows of a group.
    fn check_direct_argument(
        &self,
        argument: &Tree,
        key: &Tree,
        env: &Environment<'_>,
    ) -> Result<()> {
        let inside = env.inside(DIRECT_ARGUMENTS, false, false);
        let value = self.expression(argument, &inside)?;
        let bound = [self.expression(key, &env.inside("aggregate", false, false))?, value];
        self.common_type(&[key, argument], &bound, "WITHIN GROUP")?;
        if let Some(collected) = env.collected {
            let [_, argument] = bound;
            collected.direct_arguments.borrow_mut().push(argument.expr);
        }
        Ok(())
    }
}

/// The error for a call whose direct arguments and ordering columns differ in number.
fn argument_count_mismatch(
    name: &str,
    values: &[TypedExpr],
    arguments: usize,
    keys: usize,
) -> BindError {
    let types: Vec<String> = values.iter().map(|value| value.ty.plain_name()).collect();
    let message = format!("function {name}({}) does not exist", types.join(", "));
    let report = common::error::Report::new(SqlState::UNDEFINED_FUNCTION, message)
        .with_kind(ErrorKind::UndefinedFunction { name: name.to_owned() });
    let hint = format!(
        "To use the hypothetical-set aggregate {name}, the number of hypothetical direct \
         arguments (here {arguments}) must match the number of ordering columns (here {keys})."
    );
    report.with_hint(hint).into()
}
