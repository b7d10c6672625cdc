//! Constants are computed, and conditions brought into the forms that pruning and joins look for.
//!
//! This replaces DataFusion's simplifier, some of whose rules change the meaning: they merge IN
//! lists without regard to NULL, and make AND and OR of a CASE, which then evaluates a volatile
//! condition twice. Every rule here holds in three-valued logic, and none repeats an operand. A
//! constant that fails stays as it is, for the first row that comes to it.

use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, DFSchemaRef, ScalarValue};
use datafusion::error::Result;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::expr::{InList, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::utils::{merge_schema, split_conjunction};
use datafusion::logical_expr::{
    BinaryExpr, Case, Expr, ExprSchemable, LogicalPlan, Operator, binary_expr, lit,
};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use datafusion::physical_expr::create_physical_expr;
use functions::effects::is_null_call;
use functions::evaluation::chains::conjunction;
use functions::large_values::into_scalar;
use functions::rewrite::Rewrite;

/// The rule.
#[derive(Debug)]
pub(crate) struct Simplify;

impl OptimizerRule for Simplify {
    fn name(&self) -> &str {
        "simplify"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let schema = match (&plan, plan.inputs().as_slice()) {
            (LogicalPlan::TableScan(scan), _) => Arc::new(DFSchema::try_from_qualified_schema(
                scan.table_name.clone(),
                &scan.source.schema(),
            )?),
            (_, [input]) => Arc::clone(input.schema()),
            (_, inputs) => Arc::new(merge_schema(inputs)),
        };
        let simplifier = Simplifier::new(schema, config.options());
        let is_filter = matches!(plan, LogicalPlan::Filter(_));
        rewrite_expressions(plan, |expr| match simplifier.simplify(expr)? {
            simple if is_filter => simple.transform_data(with_evident_type),
            simple => Ok(simple),
        })
    }
}

/// A filter's condition with IS TRUE after each call that has a long constant, such as an array.
///
/// DataFusion checks the condition's type whenever a rule rebuilds the filter, and prints all bytes
/// of a call's constants to find it. It knows the type of IS TRUE without looking inside.
pub fn with_evident_type(condition: Expr) -> Result<Transformed<Expr>> {
    const PRINTED_BYTES_MAX: usize = 1 << 10;
    let is_long = |arg: &Expr| {
        matches!(arg.as_literal(), Some(ScalarValue::Binary(Some(bytes)))
            if bytes.len() > PRINTED_BYTES_MAX)
    };
    condition.rewrite_down(|part| {
        Ok(match &part {
            Expr::BinaryExpr(BinaryExpr { op: Operator::And | Operator::Or, .. }) => {
                Transformed::no(part)
            }
            Expr::ScalarFunction(call) if call.args.iter().any(is_long) => {
                Transformed::new(part.is_true(), true, TreeNodeRecursion::Jump)
            }
            _ => Transformed::new(part, false, TreeNodeRecursion::Jump),
        })
    })
}

/// An operator with other expressions, whose columns keep their names.
pub(crate) fn rewrite_expressions(
    node: LogicalPlan,
    rewrite: impl Fn(Expr) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&node);
    let named = |expr: Expr| {
        let name = names.save(&expr);
        let rewritten = rewrite(expr)?;
        Ok(if rewritten.transformed {
            Transformed::yes(name.restore(rewritten.data))
        } else {
            Transformed::no(rewritten.data)
        })
    };
    node.map_expressions(|expr| {
        if matches!(expr, Expr::GroupingSet(_)) {
            expr.rewrite_children(named)
        } else {
            named(expr)
        }
    })
}

/// The value of an expression without columns.
pub fn computed(expr: &Expr, props: &ExecutionProps) -> Result<Expr> {
    let (schema, one) = (DFSchema::empty(), RecordBatchOptions::new().with_row_count(Some(1)));
    let row = RecordBatch::try_new_with_options(Arc::clone(schema.inner()), Vec::new(), &one)?;
    let value = create_physical_expr(expr, &schema, props, &PhysicalPlanningContext::default())?
        .evaluate(&row)?;
    into_scalar(value).map(lit)
}

/// Simplifies expressions over the columns of a schema.
pub(crate) struct Simplifier {
    context: SimplifyContext,
    props: ExecutionProps,
}

impl Simplifier {
    pub(crate) fn new(schema: DFSchemaRef, options: Arc<ConfigOptions>) -> Self {
        let context = SimplifyContext::builder()
            .with_schema(schema)
            .with_config_options(Arc::clone(&options))
            .build();
        Self {
            context,
            props: ExecutionProps { config_options: Some(options), ..ExecutionProps::new() },
        }
    }

    pub(crate) fn simplify(&self, expr: Expr) -> Result<Transformed<Expr>> {
        self.with_nested_constants_computed(expr)?.transform_data(|expr| self.simplify_parts(expr))
    }

    /// Computes nested calls of constants in one go. The inner values may be huge, and a literal is
    /// copied wherever it is used.
    fn with_nested_constants_computed(&self, expr: Expr) -> Result<Transformed<Expr>> {
        expr.rewrite_down(|part| {
            if !is_nested_constant(&part)? {
                return Ok(Transformed::no(part));
            }
            Ok(computed(&part, &self.props)
                .map_or(Transformed::new(part, false, TreeNodeRecursion::Jump), Transformed::yes))
        })
    }

    fn simplify_parts(&self, expr: Expr) -> Result<Transformed<Expr>> {
        expr.rewrite_up(|part| {
            if is_constant(&part)? {
                return Ok(
                    computed(&part, &self.props).map_or(Transformed::no(part), Transformed::yes)
                );
            }
            Ok(Transformed::yes(match part {
                Expr::Not(inner) => negated(*inner),
                Expr::BinaryExpr(BinaryExpr {
                    left,
                    op: op @ (Operator::And | Operator::Or),
                    right,
                }) => connected(*left, op, *right),
                Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                    self.compared(*left, op, *right)
                }
                Expr::InList(list) => self.listed(list),
                Expr::Case(case) if case.expr.is_none() => self.chosen(case)?,
                // A constant that fails is reported all the same.
                Expr::ScalarFunction(ref call)
                    if is_null_call(call) && !part.exists(is_constant)? =>
                {
                    lit(ScalarValue::try_from(part.get_type(self.context.schema())?)?)
                }
                Expr::ScalarFunction(ScalarFunction { func, args }) => {
                    match func.simplify(args, &self.context)? {
                        ExprSimplifyResult::Original(args) => {
                            return Ok(Transformed::no(Expr::ScalarFunction(ScalarFunction {
                                func,
                                args,
                            })));
                        }
                        ExprSimplifyResult::Simplified(simpler) => simpler,
                    }
                }
                other => return Ok(Transformed::no(other)),
            }))
        })
    }

    /// A comparison with its constant on the right, and in the type of the other side.
    fn compared(&self, left: Expr, op: Operator, right: Expr) -> Expr {
        use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
        let (left, op, right) = match op.swap() {
            Some(swapped) if left.as_literal().is_some() => (right, swapped, left),
            _ => (left, op, right),
        };
        match (op, right.as_literal()) {
            (Eq | NotEq | Lt | LtEq | Gt | GtEq, Some(value)) if value.is_null() => {
                lit(ScalarValue::Boolean(None))
            }
            (IsDistinctFrom, Some(value)) if value.is_null() => left.is_not_null(),
            (IsNotDistinctFrom, Some(value)) if value.is_null() => left.is_null(),
            (Eq | NotEq, Some(ScalarValue::Boolean(Some(value)))) if *value == (op == Eq) => left,
            (Eq | NotEq, Some(ScalarValue::Boolean(_))) => negated(left),
            (Eq | NotEq | Lt | LtEq | Gt | GtEq, Some(_)) => {
                match self.narrowed(&left, std::slice::from_ref(&right)) {
                    Some((left, mut right)) => binary_expr(left, op, right.remove(0)),
                    None => binary_expr(left, op, right),
                }
            }
            _ => binary_expr(left, op, right),
        }
    }

    fn listed(&self, within: InList) -> Expr {
        match self.narrowed(&within.expr, &within.list) {
            Some((value, list)) => value.in_list(list, within.negated),
            None => Expr::InList(within),
        }
    }

    /// An integer that was widened to meet constants, as it is, and these in its type, if they all
    /// fit.
    fn narrowed(&self, value: &Expr, constants: &[Expr]) -> Option<(Expr, Vec<Expr>)> {
        let Expr::Cast(cast) = value else { return None };
        let ty = self.context.get_data_type(&cast.expr).ok().filter(|ty| ty.is_integer())?;
        let narrow = |constant: &Expr| {
            let wide = constant
                .as_literal()
                .filter(|wide| wide.data_type().is_integer() || wide.data_type().is_decimal())?;
            wide.cast_to(&ty)
                .ok()
                .filter(|narrow| narrow.cast_to(&wide.data_type()).is_ok_and(|back| back == *wide))
                .map(lit)
        };
        Some((Expr::clone(&cast.expr), constants.iter().map(narrow).collect::<Option<_>>()?))
    }

    /// A CASE without the branches that constants rule out.
    fn chosen(&self, mut case: Case) -> Result<Expr> {
        if let Some(taken) = case.when_then_expr.iter().position(|(when, _)| **when == lit(true)) {
            case.else_expr = case.when_then_expr.drain(taken..).next().map(|(_, then)| then);
        }
        let never: Vec<_> =
            case.when_then_expr.extract_if(.., |(when, _)| when.as_literal().is_some()).collect();
        Ok(match (case.when_then_expr.is_empty(), case.else_expr, never.first()) {
            (true, Some(otherwise), _) => *otherwise,
            (true, None, Some((_, then))) => {
                lit(ScalarValue::try_from(then.get_type(self.context.schema())?)?)
            }
            (_, else_expr, _) => Expr::Case(Case { else_expr, ..case }),
        })
    }
}

/// Whether an expression computes something of literals alone.
fn is_constant(expr: &Expr) -> Result<bool> {
    Ok(computes(expr)
        && !expr.exists(|part| Ok(!std::ptr::eq(part, expr) && part.as_literal().is_none()))?)
}

/// Whether an expression computes something of literals alone in several steps, all of which need
/// all their operands.
fn is_nested_constant(expr: &Expr) -> Result<bool> {
    let is_step = |part: &Expr| {
        computes(part)
            && !matches!(
                part,
                Expr::BinaryExpr(BinaryExpr { op: Operator::And | Operator::Or, .. })
                    | Expr::InList(_)
            )
    };
    Ok(is_step(expr)
        && !expr.exists(|part| Ok(!is_step(part) && part.as_literal().is_none()))?
        && !is_constant(expr)?)
}

/// Whether the value of an expression follows from those of its operands.
fn computes(expr: &Expr) -> bool {
    use Expr as E;
    match expr {
        E::ScalarFunction(_) => !expr.is_volatile_node(),
        E::BinaryExpr(_)
        | E::Like(_)
        | E::Not(_)
        | E::Negative(_)
        | E::Cast(_)
        | E::InList(_)
        | E::IsNull(_)
        | E::IsNotNull(_) => true,
        E::IsTrue(_)
        | E::IsFalse(_)
        | E::IsUnknown(_)
        | E::IsNotTrue(_)
        | E::IsNotFalse(_)
        | E::IsNotUnknown(_) => true,
        _ => false,
    }
}

/// NOT, as far inside as it goes.
fn negated(expr: Expr) -> Expr {
    match expr {
        Expr::Not(inner) => *inner,
        Expr::IsNull(inner) => Expr::IsNotNull(inner),
        Expr::IsNotNull(inner) => Expr::IsNull(inner),
        Expr::InList(list) => Expr::InList(InList { negated: !list.negated, ..list }),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (op, op.negate()) {
            (Operator::And, _) => negated(*left).or(negated(*right)),
            (Operator::Or, _) => negated(*left).and(negated(*right)),
            (_, Some(opposite)) => binary_expr(*left, opposite, *right),
            (_, None) => !binary_expr(*left, op, *right),
        },
        other => !other,
    }
}

/// AND or OR.
fn connected(left: Expr, op: Operator, right: Expr) -> Expr {
    let (deciding, idle) = (lit(op == Operator::Or), lit(op == Operator::And));
    match (left, right) {
        (left, right) if left == deciding || right == deciding => deciding,
        (one, other) | (other, one) if other == idle => one,
        (left, right) if op == Operator::And => left.and(right),
        (left, right) => in_one_list(&left, &right)
            .or_else(|| factored(&left, &right))
            .unwrap_or_else(|| left.or(right)),
    }
}

/// `x = 1 OR x IN (2, 3)` is `x IN (1, 2, 3)`.
fn in_one_list(left: &Expr, right: &Expr) -> Option<Expr> {
    fn as_list(expr: &Expr) -> Option<(&Expr, &[Expr])> {
        match expr {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right })
                if right.as_literal().is_some() =>
            {
                Some((left, std::slice::from_ref(right)))
            }
            Expr::InList(InList { expr, list, negated: false }) => Some((expr, list)),
            _ => None,
        }
    }
    let ((value, first), (other, second)) = (as_list(left)?, as_list(right)?);
    (value == other && !value.is_volatile())
        .then(|| value.clone().in_list([first, second].concat(), false))
}

/// `a AND b OR a AND c` is `a AND (b OR c)`: `a` may be what tables are joined by.
pub fn factored(left: &Expr, right: &Expr) -> Option<Expr> {
    let (left, right) = (split_conjunction(left), split_conjunction(right));
    let shared: Vec<&Expr> =
        left.iter().copied().filter(|part| right.contains(part) && !part.is_volatile()).collect();
    let both = conjunction(shared.iter().copied().cloned())?;
    let rest = |side: Vec<&Expr>| {
        conjunction(side.into_iter().filter(|part| !shared.contains(part)).cloned())
    };
    Some(match rest(left).zip(rest(right)) {
        Some((left, right)) => both.and(left.or(right)),
        None => both,
    })
}
