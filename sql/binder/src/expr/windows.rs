//! Windows, and the items of ORDER BY.

use common::error::Report;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use syntax::ast::{self, Direction, Ident};
use tree::keywords::FrameUnits;
use tree::{CastKind, Expr, Frame, FrameBound, Over, SortItem, Span, Window};

use crate::context::Binder;
use crate::error::{BindError, Result};
use crate::positions::at_beginning;
use crate::scope::Environment;

impl Binder<'_> {
    /// ORDER BY in a call or a window.
    pub(super) fn sort_items<'t>(
        &self,
        items: impl IntoIterator<Item = &'t ast::SortItem>,
        env: &Environment<'_>,
    ) -> Result<Vec<SortItem>> {
        let item = |written: &ast::SortItem| {
            let mut value = self.expression(&written.value, env)?;
            self.settle(&mut value)?;
            self.sort_item(value, written)
        };
        items.into_iter().map(item).collect()
    }

    /// A value with the direction of an item.
    pub(crate) fn sort_item(&self, value: Expr, written: &ast::SortItem) -> Result<SortItem> {
        let (descending, nulls_first) = direction(written)?;
        if let Direction::Using(by) = &written.direction
            && by.schema.is_some()
            && !self.is_own
            && self.user_operator(by, &[value.ty; 2])?.is_some()
        {
            return Err(Report::unsupported("sorting by a user-defined operator").into());
        }
        let by_code_points =
            matches!(&written.direction, Direction::Using(by) if by.symbol.ends_with('~'));
        Ok(SortItem { value, descending, nulls_first, by_code_points })
    }

    /// The WINDOW clause. Each window sees those before it.
    pub(crate) fn named_windows(
        &self,
        written: &[(Ident, ast::Window)],
        env: &Environment<'_>,
    ) -> Result<Vec<(String, Window)>> {
        let mut known: Vec<(String, Window)> = Vec::with_capacity(written.len());
        for (Ident { name, .. }, window) in written {
            if known.iter().any(|(other, _)| other == name) {
                let message = format!("window \"{name}\" is already defined");
                return Err(BindError::new(SqlState::WINDOWING_ERROR, message).at(window.span));
            }
            let window = self.window(window, false, &env.with_windows(&known))?;
            known.push((name.clone(), window));
        }
        Ok(known)
    }

    pub(super) fn over(&self, over: &ast::Over, env: &Environment<'_>) -> Result<Over> {
        Ok(match over {
            ast::Over::Named(name) => Over::Named(position(&name.name, name.span, env)?),
            ast::Over::Window(window) => Over::Window(Box::new(self.window(window, true, env)?)),
        })
    }

    fn window(
        &self,
        written: &ast::Window,
        is_after_over: bool,
        env: &Environment<'_>,
    ) -> Result<Window> {
        let span = written.span;
        let base = written.base.as_ref().map(|name| position(&name.name, span, env)).transpose()?;
        let mut order_by = self.sort_items(&written.order_by, env)?;
        let mut partition_by = self.all(&written.partition_by, env)?;
        partition_by.iter_mut().try_for_each(|key| self.settle(key))?;
        if let Some((name, base)) = base.map(|at| &env.windows[at]) {
            check_extension(written, name, base, is_after_over)?;
            for key in &base.partition_by {
                partition_by.push(self.repeated(key)?);
            }
            for key in &base.order_by {
                order_by.push(SortItem { value: self.repeated(&key.value)?, ..*key });
            }
        }
        let frame = written.frame.as_ref().map(|frame| self.frame(frame, &order_by, env));
        let frame = frame.transpose().map_err(|error| error.at(span))?;
        Ok(Window { base, partition_by, order_by, frame, span })
    }

    fn frame(
        &self,
        written: &ast::Frame,
        order: &[SortItem],
        env: &Environment<'_>,
    ) -> Result<Frame> {
        let refused = |message| BindError::new(SqlState::WINDOWING_ERROR, message);
        if written.units == FrameUnits::Groups && order.is_empty() {
            return Err(refused("GROUPS mode requires an ORDER BY clause"));
        }
        let offset = |expr: &ast::Expr| {
            let value = self.expression(expr, env)?;
            let ty = match (written.units, order) {
                (FrameUnits::Range, [key]) => distance_type(key.value.ty, &value),
                (FrameUnits::Range, _) => {
                    let message = "RANGE with offset PRECEDING/FOLLOWING requires exactly one \
                                   ORDER BY column";
                    return Err(refused(message));
                }
                _ => Ok(Scalar::Int8.into()),
            };
            ty.and_then(|ty| self.cast(value, ty, CastKind::Assignment))
                .map_err(|error| at_beginning(expr, error))
        };
        let bound = |bound: &ast::FrameBound| {
            bound.offset().map(offset).transpose().map(|offset| match bound {
                ast::FrameBound::CurrentRow => FrameBound::CurrentRow,
                ast::FrameBound::Preceding(_) => FrameBound::Preceding(offset),
                ast::FrameBound::Following(_) => FrameBound::Following(offset),
            })
        };
        let (start, end) = (bound(&written.start)?, written.end.as_ref().map(bound).transpose()?);
        Ok(Frame { units: written.units, start, end, exclusion: written.exclusion })
    }
}

/// Descending, and NULLs first: PostgreSQL's NULLs are larger than everything.
fn direction(item: &ast::SortItem) -> Result<(bool, bool)> {
    let descending = match &item.direction {
        Direction::Ascending => false,
        Direction::Descending => true,
        Direction::Using(operator) => match operator.symbol.as_str() {
            "<" | "~<~" => false,
            ">" | "~>~" => true,
            symbol => {
                let message = format!("operator {symbol} is not a valid ordering operator");
                let hint = "Ordering operators must be \"<\" or \">\" members of btree operator \
                            families.";
                let report = Report::new(SqlState::WRONG_OBJECT_TYPE, message).with_hint(hint);
                return Err(operator.span.locate(report).into());
            }
        },
    };
    Ok((descending, item.nulls_first.unwrap_or(descending)))
}

fn position(name: &str, span: Span, env: &Environment<'_>) -> Result<usize> {
    env.windows.iter().position(|(known, _)| known == name).ok_or_else(|| {
        BindError::new(SqlState::UNDEFINED_OBJECT, format!("window \"{name}\" does not exist"))
            .at(span)
    })
}

/// A window may only add to the one that it extends.
fn check_extension(
    window: &ast::Window,
    name: &str,
    base: &Window,
    is_after_over: bool,
) -> Result<()> {
    let message = if !window.partition_by.is_empty() {
        format!("cannot override PARTITION BY clause of window \"{name}\"")
    } else if !window.order_by.is_empty() && !base.order_by.is_empty() {
        format!("cannot override ORDER BY clause of window \"{name}\"")
    } else if base.frame.is_some() {
        format!("cannot copy window \"{name}\" because it has a frame clause")
    } else {
        return Ok(());
    };
    let is_bare =
        window.partition_by.is_empty() && window.order_by.is_empty() && window.frame.is_none();
    let hint =
        (is_after_over && is_bare).then(|| "Omit the parentheses in this OVER clause.".to_owned());
    let report = Report::new(SqlState::WINDOWING_ERROR, message).with(|report| report.hint = hint);
    Err(window.span.locate(report).into())
}

/// The type of a distance between values of a type: the value may be one that PostgreSQL adds to
/// them in frames.
fn distance_type(ordered: SqlType, value: &Expr) -> Result<SqlType> {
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
