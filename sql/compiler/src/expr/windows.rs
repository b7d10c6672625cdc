//! Window functions, and the windows that WINDOW and OVER define.

use std::cell::RefCell;

use common::datum::Datum;
use common::sqlstate::SqlState;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, WindowFrame, WindowFrameBound, WindowFrameUnits};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use functions::context::CastContext;
use functions::effects::has_subquery;
use functions::resolve::{
    self, AggregateCall, FrameEnd, FrameUnits, SortKey, SoughtFrame, WindowCall,
};
use functions::rewrite::Rewrite;
use functions::typed_expr::TypedExpr;
use tree::keywords::FrameExclusion;
use tree::{Aggregate, Expr as Tree, FrameBound, Over, Window};

use crate::context::Compiler;
use crate::context::environment::{Collected, Environment};
use crate::context::placeholders::{WINDOW, placeholder};
use crate::error::{CompileError, Result};
use crate::expr::positions::at_beginning;

impl Compiler<'_> {
    pub(crate) fn window_function(
        &self,
        name: &str,
        function: &Aggregate,
        over: &Over,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let collected =
            env.collected.filter(|_| env.windows_allowed).ok_or_else(|| match env.clause {
                "window" => CompileError::new(
                    SqlState::WINDOWING_ERROR,
                    "window function calls cannot be nested",
                ),
                "direct arguments" => CompileError::new(
                    SqlState::GROUPING_ERROR,
                    "aggregate function calls cannot contain window function calls",
                ),
                "aggregate" => CompileError::new(
                    SqlState::GROUPING_ERROR,
                    "aggregate function calls cannot contain window function calls",
                ),
                clause => {
                    CompileError::not_allowed(SqlState::WINDOWING_ERROR, "window functions", clause)
                }
            })?;

        let inside = env.inside("window", true, false);
        let mut call = self.aggregate_call(name, function, &inside)?;

        let spec = match over {
            Over::Window(spec) => &**spec,
            Over::Named(at) => &env.named_windows[*at].1,
        };
        let exclusion = spec.frame.as_ref().and_then(|frame| frame.exclusion).map(|it| match it {
            FrameExclusion::CurrentRow => resolve::Exclusion::CurrentRow,
            FrameExclusion::Group => resolve::Exclusion::Group,
            FrameExclusion::Ties => resolve::Exclusion::Ties,
        });
        let cx = self.cx();
        let (partition_by, order_by) = self.window_keys(spec, env)?;

        let (mut frame, sought) =
            self.frame(spec, &order_by, &env.inside("window definitions", true, false))?;
        if is_empty(&frame) {
            frame = WindowFrame::new(order_by.first().map(|_| false));
            self.over_nothing(&mut call)?;
        }
        let bound = resolve::window(
            &cx,
            WindowCall { function: call, partition_by, order_by, frame, sought, exclusion },
        )?;
        let expr = self.take_windows(bound.expr.clone(), &collected.windows)?;
        Ok(TypedExpr { expr, ..bound })
    }

    /// Moves the window functions of an expression to the list; placeholders stand for them. Equal
    /// calls share an entry, unless they are volatile.
    fn take_windows(&self, expr: Expr, list: &RefCell<Vec<Expr>>) -> Result<Expr> {
        let first = list.borrow().len();
        let taken = expr.rewrite_down(|part| {
            if !matches!(part, Expr::WindowFunction(_)) {
                return Ok(Transformed::no(part));
            }
            let (mut list, from) =
                (list.borrow_mut(), if self.is_volatile(&part) { first } else { 0 });
            let at = (from..list.len()).find(|at| list[*at] == part).unwrap_or_else(|| {
                list.push(part);
                list.len() - 1
            });
            Ok(Transformed::new(placeholder(WINDOW, at), true, TreeNodeRecursion::Jump))
        })?;
        Ok(taken.data)
    }

    /// PARTITION BY and ORDER BY.
    fn window_keys(
        &self,
        spec: &Window,
        env: &Environment<'_>,
    ) -> Result<(Vec<Expr>, Vec<SortKey>)> {
        let definition =
            Environment { sets_allowed: true, ..env.inside("window definitions", true, false) };
        let order_by = self.sort_keys(&spec.order_by, &definition)?;
        let key = |tree| {
            Ok(resolve::group_key_expr(&self.cx(), self.expression(tree, &definition)?)?.expr)
        };
        let partition_by = spec.partition_by.iter().map(key).collect::<Result<_>>()?;

        Ok((partition_by, order_by))
    }

    /// Finds the faults of a WINDOW clause, whether its windows are used or not.
    pub(crate) fn check_windows(&self, env: &Environment<'_>) -> Result<()> {
        let unused = Collected::default();
        let env = Environment { collected: Some(&unused), ..env.inside(env.clause, true, false) };
        env.named_windows
            .iter()
            .try_for_each(|(_, window)| self.window_keys(window, &env).map(drop))
    }

    /// Makes a call over whatever frame one over an empty frame. Functions of the partition do not
    /// look at the frame.
    fn over_nothing(&self, call: &mut AggregateCall) -> Result<()> {
        match (call.name.as_str(), call.args.first_mut()) {
            ("first_value" | "last_value" | "nth_value", Some(value)) => {
                let settled = resolve::settle_unknown(&self.cx(), value.clone())?;
                *value = resolve::literal(&Datum::Null, settled.ty);
            }
            (name, _) if !resolve::is_window(name) => {
                call.filter = Some(datafusion::logical_expr::lit(false))
            }
            _ => {}
        }
        Ok(())
    }

    /// The frame; as a second one, a frame that DataFusion does not find.
    fn frame(
        &self,
        spec: &Window,
        order_by: &[SortKey],
        env: &Environment<'_>,
    ) -> Result<(WindowFrame, Option<SoughtFrame>)> {
        let Some(frame) = &spec.frame else {
            return Ok((WindowFrame::new(order_by.first().map(|_| false)), None));
        };
        let bounds = [&frame.start, frame.end.as_ref().unwrap_or(&FrameBound::CurrentRow)];
        let (units, known) = match frame.units {
            tree::keywords::FrameUnits::Rows => (FrameUnits::Rows, WindowFrameUnits::Rows),
            tree::keywords::FrameUnits::Range => (FrameUnits::Range, WindowFrameUnits::Range),
            tree::keywords::FrameUnits::Groups => (FrameUnits::Groups, WindowFrameUnits::Groups),
        };

        let order = order_by.first();
        let [start, end] = [(bounds[0], "starting"), (bounds[1], "ending")]
            .map(|(bound, end)| self.frame_end(bound, units, end, env));
        let (start, end) = (start?, end?);
        if let (Some(start), Some(end)) =
            (constant_bound(&start, units, true), constant_bound(&end, units, false))
        {
            return Ok((WindowFrame::new_bounds(known, start, end), None));
        }
        Ok((WindowFrame::new(None), Some(SoughtFrame::new(units, &start, &end, order)?)))
    }

    fn frame_end(
        &self,
        bound: &FrameBound,
        units: FrameUnits,

        end: &str,
        env: &Environment<'_>,
    ) -> Result<FrameEnd> {
        Ok(match bound {
            FrameBound::CurrentRow => FrameEnd::CurrentRow,
            FrameBound::Preceding(None) | FrameBound::Following(None) => FrameEnd::Unbounded,
            FrameBound::Preceding(Some(tree)) => {
                FrameEnd::Preceding(self.frame_offset(tree, units, end, env)?)
            }
            FrameBound::Following(Some(tree)) => {
                FrameEnd::Following(self.frame_offset(tree, units, end, env)?)
            }
        })
    }

    /// An offset, as a constant where it is one.
    fn frame_offset(
        &self,
        tree: &Tree,
        units: FrameUnits,

        end: &str,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let value = self.expression(tree, env)?;

        let cast = resolve::cast(&self.cx(), value, tree.ty, CastContext::Assignment)?;
        if !cast.expr.column_refs().is_empty() {
            let clause = match units {
                FrameUnits::Rows => "ROWS",
                FrameUnits::Range => "RANGE",
                FrameUnits::Groups => "GROUPS",
            };
            let message = format!("argument of {clause} must not contain variables");
            return Err(at_beginning(
                tree,
                CompileError::new(SqlState::INVALID_COLUMN_REFERENCE, message),
            ));
        }
        let cast = self.once(cast)?;
        if has_subquery(&cast.expr) {
            return Ok(cast);
        }
        let computed =
            ExprSimplifier::new(SimplifyContext::builder().build()).simplify(cast.expr.clone())?;
        let offset = TypedExpr { expr: computed, ..cast };
        match resolve::constant(&offset.expr, offset.ty) {
            Some(Datum::Null) => Err(CompileError::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                format!("frame {end} offset must not be null"),
            )),
            Some(Datum::Int8(n)) if n < 0 && units != FrameUnits::Range => {
                let message = format!("frame {end} offset must not be negative");
                Err(CompileError::new(SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE, message))
            }
            _ => Ok(offset),
        }
    }
}

/// An end of a frame that DataFusion finds: it counts rows and groups, and takes constants.
fn constant_bound(end: &FrameEnd, units: FrameUnits, is_start: bool) -> Option<WindowFrameBound> {
    let count = |offset: &TypedExpr| match resolve::constant(&offset.expr, offset.ty) {
        Some(Datum::Int8(n)) if units != FrameUnits::Range => {
            Some(ScalarValue::UInt64(Some(u64::try_from(n).ok()?)))
        }
        _ => None,
    };
    Some(match end {
        FrameEnd::CurrentRow => WindowFrameBound::CurrentRow,
        FrameEnd::Unbounded if is_start => WindowFrameBound::Preceding(ScalarValue::UInt64(None)),
        FrameEnd::Unbounded => WindowFrameBound::Following(ScalarValue::UInt64(None)),
        FrameEnd::Preceding(offset) => WindowFrameBound::Preceding(count(offset)?),
        FrameEnd::Following(offset) => WindowFrameBound::Following(count(offset)?),
    })
}

/// Whether a frame of rows or groups ends before it begins, as `2 PRECEDING AND 3 PRECEDING` does:
/// no row has one in it.
fn is_empty(frame: &WindowFrame) -> bool {
    use WindowFrameBound::{Following, Preceding};
    match (&frame.start_bound, &frame.end_bound) {
        (Preceding(from), Preceding(to)) | (Following(to), Following(from)) => {
            !from.is_null() && from < to
        }
        _ => false,
    }
}
