//! Window functions, and the windows that WINDOW and OVER define.

use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, WindowFrame, WindowFrameBound, WindowFrameUnits};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use functions::context::CastContext;
use functions::resolve::{
    self, AggregateCall, FrameEnd, FrameUnits, SortKey, SoughtFrame, WindowCall,
};
use functions::typed_expr::TypedExpr;
use syntax::ast::{
    self, Call, Expr as Tree, Frame, FrameBound, FrameExclusion, Ident, Over, Window,
};

use crate::context::Binder;
use crate::context::environment::{Collected, Environment};
use crate::context::placeholders::{WINDOW, placeholder};
use crate::error::{BindError, Result};
use crate::expr::positions::at_beginning;

impl Binder<'_> {
    pub(crate) fn window_function(
        &self,
        name: &str,
        function: &Call,
        over: &Over,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let collected =
            env.collected.filter(|_| env.windows_allowed).ok_or_else(|| match env.clause {
                "window" => BindError::new(
                    SqlState::WINDOWING_ERROR,
                    "window function calls cannot be nested",
                ),
                "direct arguments" => BindError::new(
                    SqlState::GROUPING_ERROR,
                    "aggregate function calls cannot contain window function calls",
                ),
                "aggregate" => BindError::new(
                    SqlState::GROUPING_ERROR,
                    "aggregate function calls cannot contain window function calls",
                ),
                clause => {
                    BindError::not_allowed(SqlState::WINDOWING_ERROR, "window functions", clause)
                }
            })?;
        if !resolve::is_window(name) && !resolve::is_aggregate(name) {
            let message = format!(
                "OVER specified, but {name} is not a window function nor an aggregate function"
            );
            return Err(BindError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let inside = env.inside("window", true, false);
        let mut call = self.aggregate_call(name, function, &inside)?;
        if let ("lag" | "lead", [value, _, default]) = (name, call.args.as_mut_slice())
            && default.is_unknown()
        {
            *default = self.as_domain(default.clone(), value.ty.alias_oid())?;
        }
        let mut spec = match over {
            Over::Window(spec) => with_base(spec, true, env.named_windows)?,
            Over::Named(name) => named_window(name, env.named_windows)?.clone(),
        };
        let exclusion = spec.frame.as_ref().and_then(|frame| frame.exclusion).map(|it| match it {
            FrameExclusion::CurrentRow => resolve::Exclusion::CurrentRow,
            FrameExclusion::Group => resolve::Exclusion::Group,
            FrameExclusion::Ties => resolve::Exclusion::Ties,
        });
        let cx = self.cx();
        let (partition_by, order_by) = self.window_keys(&spec, env)?;
        if spec.frame.as_ref().is_some_and(is_empty) {
            spec.frame = None;
            self.over_nothing(&mut call)?;
        }
        let (frame, sought) =
            self.frame(&spec, &order_by, &env.inside("window definitions", true, false))?;
        let bound = resolve::window(
            &cx,
            WindowCall { function: call, partition_by, order_by, frame, sought, exclusion },
        )?;
        let expr = take_windows(bound.expr.clone(), &collected.windows)?;
        Ok(TypedExpr { expr, ..bound })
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
        let is_of_groups = |frame: &Frame| frame.units == ast::FrameUnits::Groups;
        if order_by.is_empty() && spec.frame.as_ref().is_some_and(is_of_groups) {
            return Err(BindError::new(
                SqlState::WINDOWING_ERROR,
                "GROUPS mode requires an ORDER BY clause",
            )
            .at(spec.span));
        }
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
            ast::FrameUnits::Rows => (FrameUnits::Rows, WindowFrameUnits::Rows),
            ast::FrameUnits::Range => (FrameUnits::Range, WindowFrameUnits::Range),
            ast::FrameUnits::Groups => (FrameUnits::Groups, WindowFrameUnits::Groups),
        };
        if units == FrameUnits::Range
            && bounds.into_iter().any(|bound| bound.offset().is_some())
            && order_by.len() != 1
        {
            let message =
                "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column";
            return Err(BindError::new(SqlState::WINDOWING_ERROR, message).at(spec.span));
        }
        let order = order_by.first();
        let [start, end] = [(bounds[0], "starting"), (bounds[1], "ending")]
            .map(|(bound, end)| self.frame_end(bound, units, order, end, env));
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
        order: Option<&SortKey>,
        end: &str,
        env: &Environment<'_>,
    ) -> Result<FrameEnd> {
        Ok(match bound {
            FrameBound::CurrentRow => FrameEnd::CurrentRow,
            FrameBound::Preceding(None) | FrameBound::Following(None) => FrameEnd::Unbounded,
            FrameBound::Preceding(Some(tree)) => {
                FrameEnd::Preceding(self.frame_offset(tree, units, order, end, env)?)
            }
            FrameBound::Following(Some(tree)) => {
                FrameEnd::Following(self.frame_offset(tree, units, order, end, env)?)
            }
        })
    }

    /// An offset, as a constant where it is one.
    fn frame_offset(
        &self,
        tree: &Tree,
        units: FrameUnits,
        order: Option<&SortKey>,
        end: &str,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        let value = self.expression(tree, env)?;
        let target = match order.filter(|_| units == FrameUnits::Range) {
            Some(order) => distance_type(order.value().ty, &value)
                .map_err(|error| at_beginning(tree, error))?,
            None => Scalar::Int8.into(),
        };
        let cast = resolve::cast(&self.cx(), value, target, CastContext::Assignment)?;
        if !cast.expr.column_refs().is_empty() {
            let clause = match units {
                FrameUnits::Rows => "ROWS",
                FrameUnits::Range => "RANGE",
                FrameUnits::Groups => "GROUPS",
            };
            let message = format!("argument of {clause} must not contain variables");
            return Err(at_beginning(
                tree,
                BindError::new(SqlState::INVALID_COLUMN_REFERENCE, message),
            ));
        }
        let computed =
            ExprSimplifier::new(SimplifyContext::builder().build()).simplify(cast.expr.clone())?;
        let offset = TypedExpr { expr: computed, ..cast };
        match resolve::constant(&offset.expr, offset.ty) {
            Some(Datum::Null) => Err(BindError::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                format!("frame {end} offset must not be null"),
            )),
            Some(Datum::Int8(n)) if n < 0 && units != FrameUnits::Range => {
                let message = format!("frame {end} offset must not be negative");
                Err(BindError::new(SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE, message))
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

/// The type of a distance between values of a type: the value may be one that PostgreSQL adds to
/// them in frames.
fn distance_type(ordered: SqlType, value: &TypedExpr) -> Result<SqlType> {
    use Scalar::{
        Date, Float4, Float8, Int2, Int4, Int8, Interval, Numeric, Time, Timestamp, Timestamptz,
        Timetz,
    };
    let refused = |what: String| {
        let message = format!(
            "RANGE with offset PRECEDING/FOLLOWING is not supported for column type {what}"
        );
        Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)
    };
    // Texts of any length have one order.
    let shown = if ordered.scalar == Scalar::Varchar {
        SqlType { scalar: Scalar::Text, ..ordered }
    } else {
        ordered
    }
    .without_typmod();
    let (distance, taken): (Scalar, &[Scalar]) = match ordered.scalar {
        _ if ordered.is_array => return Err(refused(shown.to_string()).into()),
        // A distance may be beyond the column's type.
        Int2 | Int4 | Int8 if !value.is_unknown() => (Int8, &[Int2, Int4, Int8]),
        Int2 | Int4 | Int8 => (ordered.scalar, &[]),
        Float4 | Float8 => (Float8, &[Int2, Int4, Int8, Numeric, Float4, Float8]),
        Numeric => (Numeric, &[Int2, Int4, Int8, Numeric]),
        Date | Time | Timetz | Timestamp | Timestamptz | Interval => (Interval, &[Interval]),
        _ => return Err(refused(shown.to_string()).into()),
    };
    if value.is_unknown() || !value.ty.is_array && taken.contains(&value.ty.scalar) {
        return Ok(distance.into());
    }
    let report = refused(format!("{shown} and offset type {}", value.ty.without_typmod()));
    Err(report.with_hint("Cast the offset value to an appropriate type.").into())
}

/// Whether a frame of rows or groups ends before it begins, as `2 PRECEDING AND 3 PRECEDING` does:
/// no row has one in it.
fn is_empty(frame: &Frame) -> bool {
    use FrameBound::{Following, Preceding};
    let number = |tree: &Tree| tree.as_number()?.parse::<f64>().ok();
    match (&frame.start, &frame.end) {
        _ if frame.units == ast::FrameUnits::Range => false,
        (Preceding(Some(from)), Some(Preceding(Some(to))))
        | (Following(Some(to)), Some(Following(Some(from)))) => {
            number(from).zip(number(to)).is_some_and(|(from, to)| (0.0..to).contains(&from))
        }
        _ => false,
    }
}

/// The windows of a WINDOW clause, each with what it takes from those before it.
pub(crate) fn named_windows(definitions: &[(Ident, Window)]) -> Result<Vec<(Ident, Window)>> {
    let mut known: Vec<(Ident, Window)> = Vec::with_capacity(definitions.len());
    for (name, window) in definitions {
        if known.iter().any(|(other, _)| other == name) {
            let message = format!("window \"{}\" is already defined", name.name);
            return Err(BindError::new(SqlState::WINDOWING_ERROR, message).at(window.span));
        }
        known.push((name.clone(), with_base(window, false, &known)?));
    }
    Ok(known)
}

/// A window with what it takes from the one that it names.
fn with_base(window: &Window, is_after_over: bool, known: &[(Ident, Window)]) -> Result<Window> {
    let Some(name) = &window.base else { return Ok(window.clone()) };
    let (base, name) =
        (named_window(&Ident { span: window.span, ..name.clone() }, known)?, &name.name);
    let message = if !window.partition_by.is_empty() {
        format!("cannot override PARTITION BY clause of window \"{name}\"")
    } else if !window.order_by.is_empty() && !base.order_by.is_empty() {
        format!("cannot override ORDER BY clause of window \"{name}\"")
    } else if base.frame.is_some() {
        format!("cannot copy window \"{name}\" because it has a frame clause")
    } else {
        let order_by = [base.order_by.as_slice(), &window.order_by].concat();
        let partition_by = base.partition_by.clone();
        return Ok(Window { base: None, partition_by, order_by, ..window.clone() });
    };
    let is_bare =
        window.partition_by.is_empty() && window.order_by.is_empty() && window.frame.is_none();
    let hint =
        (is_after_over && is_bare).then(|| "Omit the parentheses in this OVER clause.".to_owned());
    let report = Report::new(SqlState::WINDOWING_ERROR, message).with(|report| report.hint = hint);
    Err(window.span.locate(report).into())
}

fn named_window<'w>(name: &Ident, known: &'w [(Ident, Window)]) -> Result<&'w Window> {
    known.iter().find(|(other, _)| other == name).map(|(_, window)| window).ok_or_else(|| {
        let message = format!("window \"{}\" does not exist", name.name);
        BindError::new(SqlState::UNDEFINED_OBJECT, message).at(name.span)
    })
}

/// Moves the window functions of an expression to the list; placeholders stand for them.
fn take_windows(expr: Expr, list: &std::cell::RefCell<Vec<Expr>>) -> Result<Expr> {
    use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
    let taken = expr.transform_down(|e| {
        if !matches!(e, Expr::WindowFunction(_)) {
            return Ok(Transformed::no(e));
        }
        let mut list = list.borrow_mut();
        let at = list.iter().position(|w| *w == e).unwrap_or_else(|| {
            list.push(e);
            list.len() - 1
        });
        Ok(Transformed::new(placeholder(WINDOW, at), true, TreeNodeRecursion::Jump))
    })?;
    Ok(taken.data)
}
