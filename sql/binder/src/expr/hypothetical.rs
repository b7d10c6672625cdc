//! Hypothetical-set aggregates: the rank that a row would have among the rows of a group. They are
//! said by counting the rows that stand before it.

use std::ops::ControlFlow;

use common::error::ErrorKind;
use common::sqlstate::SqlState;
use functions::typed_expr::TypedExpr;
use sqlparser::ast::{
    Expr as Tree, Function, FunctionArg, FunctionArgExpr, FunctionArguments, visit_expressions_mut,
};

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
        function: &Function,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let arguments = match &function.args {
            FunctionArguments::List(list) => list.args.as_slice(),
            FunctionArguments::None | FunctionArguments::Subquery(_) => &[],
        };
        let keys = &function.within_group;
        if arguments.len() != keys.len() {
            let mut values = self.function_arguments(arguments, env)?;
            values
                .extend(self.sort_keys(keys, env)?.iter().map(functions::resolve::SortKey::value));
            return Err(argument_count_mismatch(name, &values, arguments.len(), keys.len()));
        }
        // Whether a row stands before the hypothetical one: it does by the first key in which they
        // differ.
        let (mut before, mut same) = (String::from("false"), String::from("true"));
        let mut parts = Parts::default();
        for (argument, item) in arguments.iter().zip(keys).rev() {
            let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = argument else {
                return Err(BindError::new(
                    SqlState::SYNTAX_ERROR,
                    format!("syntax error at or near \"{argument}\""),
                ));
            };
            self.check_direct_argument(value, &item.expr, env)?;
            let (descending, nulls_first) = direction(item)?;
            let (key, value, op) =
                (&parts.named(&item.expr), &parts.named(value), if descending { ">" } else { "<" });
            let (null, other) = if nulls_first { (key, value) } else { (value, key) };
            let equal = format!("(({key}) IS NOT DISTINCT FROM ({value}))");
            before = format!(
                "(coalesce(({key}) {op} ({value}), false) OR (({null}) IS NULL AND ({other}) IS \
                 NOT NULL) OR ({equal} AND {before}))"
            );
            same = format!("({equal} AND {same})");
        }
        let filter = function.filter.as_deref().map(|filter| parts.named(filter));
        let counted = |condition: &str| match &filter {
            Some(filter) => format!("count(*) FILTER (WHERE ({filter}) AND {condition})"),
            None => format!("count(*) FILTER (WHERE {condition})"),
        };
        let text = match (name, keys.as_slice()) {
            ("rank", _) => format!("{} + 1", counted(&before)),
            ("percent_rank", _) => format!(
                "coalesce({}::float8 / nullif({}, 0), 0)",
                counted(&before),
                counted("true")
            ),
            ("cume_dist", _) => {
                format!(
                    "({} + 1)::float8 / ({} + 1)",
                    counted(&format!("({before} OR {same})")),
                    counted("true")
                )
            }
            (_, keys) => {
                let row: Vec<String> = keys.iter().map(|item| parts.named(&item.expr)).collect();
                format!(
                    "{} + 1",
                    counted(&before).replacen(
                        "count(*)",
                        &format!("count(DISTINCT ROW({}))", row.join(", ")),
                        1
                    )
                )
            }
        };
        let tree = parts.put_into(syntax::parse::parse_expression(&text)?);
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

/// Expressions that stand in a text by names of their own, so that they keep their positions in the
/// statement.
#[derive(Default)]
struct Parts<'a>(Vec<&'a Tree>);

impl<'a> Parts<'a> {
    fn named(&mut self, tree: &'a Tree) -> String {
        self.0.push(tree);
        format!("\"\u{1}{}\"", self.0.len() - 1)
    }

    fn put_into(&self, mut text: Tree) -> Tree {
        let _ = visit_expressions_mut(&mut text, |part: &mut Tree| {
            let at = match part {
                Tree::Identifier(ident) => {
                    ident.value.strip_prefix('\u{1}').and_then(|at| at.parse::<usize>().ok())
                }
                _ => None,
            };
            if let Some(meant) = at.and_then(|at| self.0.get(at)) {
                *part = Tree::Nested(Box::new(Tree::clone(meant)));
            }
            ControlFlow::<()>::Continue(())
        });
        text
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
