//! Changes of an array or a text in a variable that do not copy it: `a[i] := x`, `a := a || x` and
//! `s := s || x`.
//!
//! Invariant: a change that fails leaves the variable as it was, because an exception handler may
//! read it. So variables of domains, whose new value must be checked first, are copied.

use common::array::{Array, Dimension, ELEMENTS_MAX};
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::Scalar;
use datafusion::logical_expr::Expr;
use functions::described_call;
use functions::sizes::{check_value, value_bytes};
use functions::typed_expr::TypedExpr;
use plpgsql::tree::{Target, VariableId};
use types::error::ValueError;
use types::size;
use types::text::strings;
use types::value::array;

use crate::interpreter::Interpreter;
use crate::names::Use;
use crate::slots::Slot;

/// Measuring an array takes a pass over it, so its size limit is checked after so many new bytes.
const UNMEASURED_BYTES_MAX: usize = 64 << 20;

/// What an assignment adds to the end of its own variable.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Appended {
    Text,
    Element,
    Elements,
}

impl Interpreter<'_> {
    /// What `value` appends to the target of its assignment, if that is all it does.
    pub(super) fn suffix(
        &self,
        value: &Expr,
        target: &Target,
        uses: &[Use],
    ) -> Option<(Appended, TypedExpr)> {
        let id = target.variable.0;
        let is_checked = self.instance.declared[id].domain.is_some()
            || self.instance.program.variables[id].is_not_null;
        if is_checked || !target.path.is_empty() || !matches!(self.slots[id], Slot::Value(..)) {
            return None;
        }
        let at = uses.iter().position(|used| used.variable == target.variable)?;
        suffix_after(&format!("${}", at + 1), value)
    }

    /// Appends the value of such a suffix.
    pub(super) fn append(
        &mut self,
        variable: VariableId,
        kind: Appended,
        suffix: Datum,
    ) -> Result<(), Report> {
        let whole = self.growing(variable, &suffix)?;
        let appended = match (kind, suffix) {
            (Appended::Text, suffix) => append_text(whole, &suffix),
            (Appended::Element, element) => change(whole, |old| append_element(old, element)),
            (Appended::Elements, Datum::Array(more)) => change(whole, |old| append_all(old, more)),
            (Appended::Elements, _) => Ok(()),
        };
        appended.map_err(|error| error.report())
    }

    /// Assigns to an element of an array variable.
    pub(super) fn set_element(
        &mut self,
        variable: VariableId,
        subscripts: &[i32],
        element: Datum,
    ) -> Result<(), Report> {
        let whole = self.growing(variable, &element)?;
        change(whole, |old| set_element(old, subscripts, element)).map_err(|error| error.report())
    }

    /// The value of a variable that is about to get another part.
    fn growing(&mut self, variable: VariableId, part: &Datum) -> Result<&mut Datum, Report> {
        let Slot::Value(_, whole) = &mut self.slots[variable.0] else {
            return Err(Report::internal("a row is neither an array nor a text"));
        };
        let bytes = value_bytes(part);
        common::tasks::interrupt::copying(bytes);
        check_value(part).map_err(|error| error.report())?;
        self.unmeasured_bytes += bytes;
        if self.unmeasured_bytes > UNMEASURED_BYTES_MAX {
            self.unmeasured_bytes = 0;
            check_value(whole).map_err(|error| error.report())?;
        }
        Ok(whole)
    }
}

/// `x` of `parameter || x`. Of texts also `x || y` of `parameter || x || y`.
fn suffix_after(parameter: &str, value: &Expr) -> Option<(Appended, TypedExpr)> {
    let call = described_call(value)?;
    let ([left, right], &[whole, part]) = (call.args, call.arg_types) else { return None };
    let kind = match (call.name, whole.is_array, part.is_array) {
        _ if whole.scalar != part.scalar || matches!(whole.scalar, Scalar::Array(_)) => {
            return None;
        }
        ("||", false, false) if whole.scalar == Scalar::Text => Appended::Text,
        ("||" | "array_append", true, false) => Appended::Element,
        ("||" | "array_cat", true, true) => Appended::Elements,
        _ => return None,
    };
    let suffix = match (left, value) {
        (Expr::Placeholder(left), _) if left.id == parameter => right.clone(),
        (_, Expr::ScalarFunction(concatenation)) if kind == Appended::Text => {
            concatenation.func.call(vec![suffix_after(parameter, left)?.1.expr, right.clone()])
        }
        _ => return None,
    };
    Some((kind, TypedExpr::new(suffix, part)))
}

fn append_text(whole: &mut Datum, suffix: &Datum) -> Result<(), ValueError> {
    let (Datum::Text(text), Datum::Text(suffix)) = (&mut *whole, suffix) else {
        *whole = Datum::Null;
        return Ok(());
    };
    let _reserved = size::reserve_more(text.len(), suffix.len())?;
    strings::append(text, suffix);
    Ok(())
}

/// Changes an array; NULL counts as an empty one.
fn change(
    whole: &mut Datum,
    apply: impl FnOnce(&mut Array) -> Result<(), ValueError>,
) -> Result<(), ValueError> {
    if let Datum::Array(old) = whole {
        return apply(old);
    }
    let mut new = Array::default();
    apply(&mut new)?;
    *whole = Datum::Array(new);
    Ok(())
}

fn append_element(old: &mut Array, element: Datum) -> Result<(), ValueError> {
    match grown(old, 0, 1) {
        Some(dimension) => edit(old, vec![dimension], |all| all.push(element)),
        None => *old = array::extend(old, element, true)?,
    }
    Ok(())
}

fn append_all(old: &mut Array, more: Array) -> Result<(), ValueError> {
    let _reserved = size::reserve_array(more.len(), 0)?;
    match grown(old, 0, more.len()).filter(|_| more.dimensions().len() <= 1) {
        Some(dimension) => edit(old, vec![dimension], |all| all.extend(more.into_elements())),
        None => *old = array::concatenate(old, &more)?,
    }
    Ok(())
}

fn set_element(old: &mut Array, subscripts: &[i32], element: Datum) -> Result<(), ValueError> {
    if let (&[dimension], &[subscript]) = (old.dimensions(), subscripts) {
        let gap = |from: i32, to: i32| if from < to { to.abs_diff(from) as usize } else { 0 };
        let (before, after) = (gap(subscript, dimension.lower), gap(dimension.upper(), subscript));
        if let Some(dimension) = grown(old, before, after).filter(|_| before + after > 0) {
            let _reserved = size::reserve_array(before + after, 0)?;
            edit(old, vec![dimension], |all| {
                all.resize(all.len() + before + after - 1, Datum::Null);
                all.insert(all.len() - before.saturating_sub(1), element);
                all.rotate_right(before);
            });
            return Ok(());
        }
    }
    match old.position(subscripts) {
        Some(position) => {
            let dimensions = old.dimensions().to_vec();
            edit(old, dimensions, |all| all[position] = element);
        }
        None => *old = array::assign_element(old, subscripts, element)?,
    }
    Ok(())
}

/// The only dimension of an array with more elements at its ends, if that is within the limits.
fn grown(old: &Array, before: usize, after: usize) -> Option<Dimension> {
    let [dimension] = old.dimensions() else { return None };
    let length = Some(old.len() + before + after).filter(|length| *length <= ELEMENTS_MAX)?;
    let length = i32::try_from(length).ok()?;
    let lower = dimension.lower.checked_sub(i32::try_from(before).ok()?)?;
    lower.checked_add(length).map(|_| Dimension { length, lower })
}

fn edit(old: &mut Array, dimensions: Vec<Dimension>, apply: impl FnOnce(&mut Vec<Datum>)) {
    let mut elements = std::mem::take(old).into_elements();
    apply(&mut elements);
    *old = Array::new(dimensions, elements).expect("the dimensions count the new elements");
}
