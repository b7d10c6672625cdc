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
use sqlparser::ast::{
    Expr as Tree, Function, NamedWindowDefinition, NamedWindowExpr, WindowSpec, WindowType,
};
use syntax::ident::ident_name;
use syntax::rewrite::EXCLUSION;

use crate::context::Binder;
use crate::context::environment::{Collected, Environment, NamedWindow};
use crate::context::placeholders::{WINDOW, placeholder};
use crate::error::{BindError, Result};

impl Binder<'_> {
    pub(crate) fn window_function(
        &self,
        name: &str,
        function: &Function,
        over: &WindowType,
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
        let NamedWindow { mut spec, exclusion, .. } = match over {
            WindowType::WindowSpec(spec) => {
                self.with_base(String::new(), spec, env.named_windows)?
            }
            WindowType::NamedWindow(window) => {
                self.named_window(window, env.named_windows)?.clone()
            }
        };
        let cx = self.cx();
        let (partition_by, order_by) = self.window_keys(&spec, env)?;
        if spec.window_frame.as_ref().is_some_and(is_empty) {
            spec.window_frame = None;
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
        spec: &WindowSpec,
        env: &Environment<'_>,
    ) -> Result<(Vec<Expr>, Vec<SortKey>)> {
        if let Some(frame) = &spec.window_frame {
            check_bounds(&frame.start_bound, frame.end_bound.as_ref())?;
        }
        let definition =
            Environment { sets_allowed: true, ..env.inside("window definitions", true, false) };
        let order_by = self.sort_keys(&spec.order_by, &definition)?;
        let key = |tree| {
            Ok(resolve::group_key_expr(&self.cx(), self.expression(tree, &definition)?)?.expr)
        };
        let partition_by = spec.partition_by.iter().map(key).collect::<Result<_>>()?;
        let is_of_groups = |frame: &sqlparser::ast::WindowFrame| {
            frame.units == sqlparser::ast::WindowFrameUnits::Groups
        };
        if order_by.is_empty() && spec.window_frame.as_ref().is_some_and(is_of_groups) {
            return Err(BindError::new(
                SqlState::WINDOWING_ERROR,
                "GROUPS mode requires an ORDER BY clause",
            ));
        }
        Ok((partition_by, order_by))
    }

    /// Finds the faults of a WINDOW clause, whether its windows are used or not.
    pub(crate) fn check_windows(&self, env: &Environment<'_>) -> Result<()> {
        let unused = Collected::default();
        let env = Environment { collected: Some(&unused), ..env.inside(env.clause, true, false) };
        env.named_windows
            .iter()
            .try_for_each(|window| self.window_keys(&window.spec, &env).map(drop))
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

    /// The windows of a WINDOW clause, each with what it takes from those before it.
    pub(crate) fn named_windows(
        &self,
        definitions: &[NamedWindowDefinition],
    ) -> Result<Vec<NamedWindow>> {
        let mut known: Vec<NamedWindow> = Vec::with_capacity(definitions.len());
        for NamedWindowDefinition(name, window) in definitions {
            let name = ident_name(name);
            if known.iter().any(|other| other.name == name) {
                return Err(BindError::new(
                    SqlState::WINDOWING_ERROR,
                    format!("window \"{name}\" is already defined"),
                ));
            }
            let window = match window {
                NamedWindowExpr::WindowSpec(spec) => self.with_base(name, spec, &known)?,
                NamedWindowExpr::NamedWindow(other) => {
                    NamedWindow { name, ..self.named_window(other, &known)?.clone() }
                }
            };
            known.push(window);
        }
        Ok(known)
    }

    /// A window with what it takes from the one that it names.
    fn with_base(
        &self,
        called: String,
        spec: &WindowSpec,
        known: &[NamedWindow],
    ) -> Result<NamedWindow> {
        let mut spec = spec.clone();
        let exclusion = take_exclusion(&mut spec);
        let Some(name) = spec.window_name.take() else {
            return Ok(NamedWindow { name: called, spec, exclusion });
        };
        let base = &self.named_window(&name, known)?.spec;
        let refused = |what: String| {
            Err(self.error_at(&name, BindError::new(SqlState::WINDOWING_ERROR, what)))
        };
        if !spec.partition_by.is_empty() {
            return refused(format!(
                "cannot override PARTITION BY clause of window \"{}\"",
                ident_name(&name)
            ));
        }
        if !spec.order_by.is_empty() && !base.order_by.is_empty() {
            return refused(format!(
                "cannot override ORDER BY clause of window \"{}\"",
                ident_name(&name)
            ));
        }
        if base.window_frame.is_some() {
            let message = format!(
                "cannot copy window \"{}\" because it has a frame clause",
                ident_name(&name)
            );
            if called.is_empty() && spec.order_by.is_empty() && spec.window_frame.is_none() {
                let report = Report::new(SqlState::WINDOWING_ERROR, message)
                    .with_hint("Omit the parentheses in this OVER clause.");
                return Err(self.error_at(&name, report.into()));
            }
            return refused(message);
        }
        spec.partition_by.clone_from(&base.partition_by);
        if spec.order_by.is_empty() {
            spec.order_by.clone_from(&base.order_by);
        }
        Ok(NamedWindow { name: called, spec, exclusion })
    }

    fn named_window<'w>(
        &self,
        name: &sqlparser::ast::Ident,
        known: &'w [NamedWindow],
    ) -> Result<&'w NamedWindow> {
        let wanted = ident_name(name);
        known.iter().find(|window| window.name == wanted).ok_or_else(|| {
            let error = BindError::new(
                SqlState::UNDEFINED_OBJECT,
                format!("window \"{wanted}\" does not exist"),
            );
            self.error_at(name, error)
        })
    }

    /// The frame; as a second one, a frame that DataFusion does not find.
    fn frame(
        &self,
        spec: &WindowSpec,
        order_by: &[SortKey],
        env: &Environment<'_>,
    ) -> Result<(WindowFrame, Option<SoughtFrame>)> {
        let Some(frame) = &spec.window_frame else {
            return Ok((WindowFrame::new(order_by.first().map(|_| false)), None));
        };
        let current = sqlparser::ast::WindowFrameBound::CurrentRow;
        let bounds = [&frame.start_bound, frame.end_bound.as_ref().unwrap_or(&current)];
        let (units, known) = match frame.units {
            sqlparser::ast::WindowFrameUnits::Rows => (FrameUnits::Rows, WindowFrameUnits::Rows),
            sqlparser::ast::WindowFrameUnits::Range => (FrameUnits::Range, WindowFrameUnits::Range),
            sqlparser::ast::WindowFrameUnits::Groups => {
                (FrameUnits::Groups, WindowFrameUnits::Groups)
            }
        };
        if units == FrameUnits::Range
            && bounds.into_iter().any(|bound| offset(bound).is_some())
            && order_by.len() != 1
        {
            let message =
                "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column";
            return Err(BindError::new(SqlState::WINDOWING_ERROR, message));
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
        bound: &sqlparser::ast::WindowFrameBound,
        units: FrameUnits,
        order: Option<&SortKey>,
        end: &str,
        env: &Environment<'_>,
    ) -> Result<FrameEnd> {
        use sqlparser::ast::WindowFrameBound as Bound;
        Ok(match bound {
            Bound::CurrentRow => FrameEnd::CurrentRow,
            Bound::Preceding(None) | Bound::Following(None) => FrameEnd::Unbounded,
            Bound::Preceding(Some(tree)) => {
                FrameEnd::Preceding(self.frame_offset(tree, units, order, end, env)?)
            }
            Bound::Following(Some(tree)) => {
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
                .map_err(|error| self.at_beginning(tree, error))?,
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
            return Err(self
                .at_beginning(tree, BindError::new(SqlState::INVALID_COLUMN_REFERENCE, message)));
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

fn offset(bound: &sqlparser::ast::WindowFrameBound) -> Option<&Tree> {
    use sqlparser::ast::WindowFrameBound as Bound;
    match bound {
        Bound::Preceding(offset) | Bound::Following(offset) => offset.as_deref(),
        Bound::CurrentRow => None,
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

/// What the frame of a window leaves out: it stands before the name of the window that this one is
/// made of.
fn take_exclusion(spec: &mut WindowSpec) -> Option<resolve::Exclusion> {
    let name = spec.window_name.take_if(|name| name.value.starts_with(EXCLUSION))?;
    let (words, base) = name.value.strip_prefix(EXCLUSION)?.split_once(EXCLUSION)?;
    if !base.is_empty() {
        spec.window_name = Some(sqlparser::ast::Ident { value: base.to_owned(), ..name.clone() });
    }
    resolve::Exclusion::of(words)
}

/// Whether a frame of rows or groups ends before it begins, as `2 PRECEDING AND 3 PRECEDING` does:
/// no row has one in it.
fn is_empty(frame: &sqlparser::ast::WindowFrame) -> bool {
    use sqlparser::ast::WindowFrameBound as Bound;
    if frame.units == sqlparser::ast::WindowFrameUnits::Range {
        return false;
    }
    match (&frame.start_bound, &frame.end_bound) {
        (Bound::Preceding(Some(from)), Some(Bound::Preceding(Some(to))))
        | (Bound::Following(Some(to)), Some(Bound::Following(Some(from)))) => {
            written_number(from).zip(written_number(to)).is_some_and(|(from, to)| from < to)
        }
        _ => false,
    }
}

/// What PostgreSQL refuses of a frame by its words.
fn check_bounds(
    start: &sqlparser::ast::WindowFrameBound,
    end: Option<&sqlparser::ast::WindowFrameBound>,
) -> Result<()> {
    use sqlparser::ast::WindowFrameBound as Bound;
    let message = match (start, end.unwrap_or(&Bound::CurrentRow)) {
        (Bound::Following(None), _) => "frame start cannot be UNBOUNDED FOLLOWING",
        (_, Bound::Preceding(None)) => "frame end cannot be UNBOUNDED PRECEDING",
        (Bound::CurrentRow, Bound::Preceding(_)) => {
            "frame starting from current row cannot have preceding rows"
        }
        (Bound::Following(_), Bound::Preceding(_)) => {
            "frame starting from following row cannot have preceding rows"
        }
        (Bound::Following(_), Bound::CurrentRow) if end.is_none() => {
            "frame starting from following row cannot end with current row"
        }
        (Bound::Following(_), Bound::CurrentRow) => {
            "frame starting from following row cannot have preceding rows"
        }
        _ => return Ok(()),
    };
    Err(BindError::new(SqlState::WINDOWING_ERROR, message))
}

/// A number as it is written.
fn written_number(tree: &Tree) -> Option<f64> {
    match tree {
        Tree::Value(value) => match &value.value {
            sqlparser::ast::Value::Number(digits, _) => digits.parse().ok(),
            _ => None,
        },
        _ => None,
    }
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
