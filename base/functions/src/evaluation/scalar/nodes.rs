//! The nodes of a scalar expression. Integers and truth values pass between them as plain Rust
//! values.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

use common::datum::Datum;
use common::numeric::Numeric;
use datafusion::arrow::datatypes::DataType;
use datafusion::config::ConfigOptions;
use datafusion::error::DataFusionError;
use types::error::ValueError;
use types::text::like::like;

use super::calls::Function;
use super::forms::{Evaluated, Form};
use crate::error::{internal, raise};

/// What one evaluation is given.
pub(super) struct Inputs<'a, 'i> {
    pub(super) input: &'i dyn Fn(usize) -> &'a Datum,
    pub(super) config: &'i Arc<ConfigOptions>,
}

pub(super) enum Node {
    Input(usize),
    Constant(Datum),
    Arithmetic(Arithmetic, Width, Box<[Node; 2]>),
    /// A cast between integers.
    Resize(Width, Box<Node>),
    /// A cast to a float or a decimal that cannot fail, or a value in the normal form of its type.
    Convert(Box<(Node, Form)>),
    Condition(Box<Condition>),
    Case(Box<Case>),
    Call(Box<Function>, Vec<Node>),
}

pub(super) enum Condition {
    Integers(fn(Ordering) -> bool, [Node; 2]),
    Comparison(fn(Ordering) -> bool, [Node; 2]),
    Distinct([Node; 2]),
    /// OR if `deciding` is true, else AND.
    Logic {
        deciding: bool,
        sides: [Node; 2],
    },
    Not(Node),
    IsNull(Node),
    Is(bool, Node),
    In(Node, Vec<Node>),
    Like([Node; 2]),
}

pub(super) struct Case {
    pub(super) operand: Option<Node>,
    pub(super) branches: Vec<(Node, Node)>,
    pub(super) otherwise: Node,
}

#[derive(Clone, Copy)]
pub(super) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

/// An integer type.
#[derive(Clone, Copy)]
pub(super) enum Width {
    Int2,
    Int4,
    Int8,
}

impl Node {
    #[inline]
    pub(super) fn value<'a>(&'a self, inputs: &Inputs<'a, '_>) -> Evaluated<Cow<'a, Datum>> {
        match self {
            Self::Input(at) => Ok(Cow::Borrowed((inputs.input)(*at))),
            Self::Constant(value) => Ok(Cow::Borrowed(value)),
            Self::Arithmetic(_, width, _) | Self::Resize(width, _) => {
                Ok(Cow::Owned(width.datum(self.integer(inputs)?)))
            }
            Self::Convert(conversion) => convert(&conversion.0, &conversion.1, inputs),
            Self::Condition(condition) => {
                Ok(Cow::Owned(condition.truth(inputs)?.map_or(Datum::Null, Datum::Bool)))
            }
            Self::Case(case) => case.value(inputs),
            Self::Call(function, args) => call(function, args, inputs),
        }
    }

    fn integer<'a>(&'a self, inputs: &Inputs<'a, '_>) -> Evaluated<Option<i64>> {
        match self {
            Self::Input(at) => integer_of((inputs.input)(*at)),
            Self::Constant(value) => integer_of(value),
            Self::Arithmetic(op, width, sides) => {
                let sides = sides[0].integer(inputs)?.zip(sides[1].integer(inputs)?);
                sides.map(|(left, right)| width.checked(op.apply(left, right)?)).transpose()
            }
            Self::Resize(width, operand) => {
                operand.integer(inputs)?.map(|value| width.checked(Some(value))).transpose()
            }
            _ => integer_of(&*self.value(inputs)?),
        }
    }

    fn truth<'a>(&'a self, inputs: &Inputs<'a, '_>) -> Evaluated<Option<bool>> {
        if let Self::Condition(condition) = self {
            return condition.truth(inputs);
        }
        match &*self.value(inputs)? {
            Datum::Bool(value) => Ok(Some(*value)),
            Datum::Null => Ok(None),
            _ => Err(unexpected("a truth value")),
        }
    }
}

impl Condition {
    fn truth<'a>(&'a self, inputs: &Inputs<'a, '_>) -> Evaluated<Option<bool>> {
        Ok(match self {
            Self::Integers(holds, [left, right]) => {
                let sides = left.integer(inputs)?.zip(right.integer(inputs)?);
                sides.map(|(left, right)| holds(left.cmp(&right)))
            }
            Self::Comparison(holds, [left, right]) => {
                order(&*left.value(inputs)?, &*right.value(inputs)?).map(*holds)
            }
            Self::Distinct([left, right]) => {
                Some(left.value(inputs)?.sql_cmp(&*right.value(inputs)?).is_ne())
            }
            Self::Logic { deciding, sides: [left, right] } => match left.truth(inputs)? {
                Some(left) if left == *deciding => Some(left),
                left => right.truth(inputs)?.filter(|right| right == deciding || left.is_some()),
            },
            Self::Not(operand) => operand.truth(inputs)?.map(|holds| !holds),
            Self::IsNull(operand) => Some(operand.value(inputs)?.is_null()),
            Self::Is(wanted, operand) => Some(operand.truth(inputs)? == Some(*wanted)),
            Self::In(operand, list) => {
                let (value, mut found) = (operand.value(inputs)?, Some(false));
                for element in list {
                    match order(&value, &*element.value(inputs)?) {
                        Some(Ordering::Equal) => return Ok(Some(true)),
                        Some(_) => {}
                        None => found = None,
                    }
                }
                found
            }
            Self::Like([text, pattern]) => {
                match (&*text.value(inputs)?, &*pattern.value(inputs)?) {
                    (Datum::Text(text), Datum::Text(pattern)) => {
                        Some(like(text, pattern).map_err(raise)?)
                    }
                    _ => None,
                }
            }
        })
    }
}

impl Case {
    fn value<'a>(&'a self, inputs: &Inputs<'a, '_>) -> Evaluated<Cow<'a, Datum>> {
        let operand = self.operand.as_ref().map(|operand| operand.value(inputs)).transpose()?;
        for (when, then) in &self.branches {
            let holds = match &operand {
                Some(operand) => order(operand, &*when.value(inputs)?).map(Ordering::is_eq),
                None => when.truth(inputs)?,
            };
            if holds == Some(true) {
                return then.value(inputs);
            }
        }
        self.otherwise.value(inputs)
    }
}

impl Arithmetic {
    /// `None` on overflow.
    fn apply(self, left: i64, right: i64) -> Evaluated<Option<i64>> {
        Ok(match self {
            Self::Add => left.checked_add(right),
            Self::Subtract => left.checked_sub(right),
            Self::Multiply => left.checked_mul(right),
            Self::Divide | Self::Remainder if right == 0 => {
                return Err(raise(ValueError::division_by_zero()).into());
            }
            Self::Divide => left.checked_div(right),
            Self::Remainder => Some(left.wrapping_rem(right)),
        })
    }
}

impl Width {
    fn checked(self, value: Option<i64>) -> Evaluated<i64> {
        let (fitting, name) = match self {
            Self::Int2 => (value.filter(|value| i16::try_from(*value).is_ok()), "smallint"),
            Self::Int4 => (value.filter(|value| i32::try_from(*value).is_ok()), "integer"),
            Self::Int8 => (value, "bigint"),
        };
        fitting.ok_or_else(|| raise(ValueError::out_of_range(name)).into())
    }

    /// A value that [`Self::checked`] has passed.
    fn datum(self, value: Option<i64>) -> Datum {
        match (self, value) {
            (_, None) => Datum::Null,
            (Self::Int2, Some(value)) => Datum::Int2(value as i16),
            (Self::Int4, Some(value)) => Datum::Int4(value as i32),
            (Self::Int8, Some(value)) => Datum::Int8(value),
        }
    }
}

fn call<'a>(
    function: &Function,
    args: &'a [Node],
    inputs: &Inputs<'a, '_>,
) -> Evaluated<Cow<'a, Datum>> {
    let config = inputs.config;
    match args {
        [a] => function.call(&[&*a.value(inputs)?], config),
        [a, b] => function.call(&[&*a.value(inputs)?, &*b.value(inputs)?], config),
        [a, b, c] => {
            function.call(&[&*a.value(inputs)?, &*b.value(inputs)?, &*c.value(inputs)?], config)
        }
        _ => {
            let values = args.iter().map(|arg| arg.value(inputs)).collect::<Evaluated<Vec<_>>>()?;
            function.call(&values.iter().map(|value| &**value).collect::<Vec<_>>(), config)
        }
    }
}

fn convert<'a>(operand: &'a Node, to: &Form, inputs: &Inputs<'a, '_>) -> Evaluated<Cow<'a, Datum>> {
    let value = operand.value(inputs)?;
    let converted = match (&*value, as_integer(&value), &to.arrow) {
        (Datum::Float4(float), _, DataType::Float64) => Datum::Float8(f64::from(*float)),
        (_, Some(integer), DataType::Float32) => Datum::Float4(integer as f32),
        (_, Some(integer), DataType::Float64) => Datum::Float8(integer as f64),
        (_, Some(integer), _) => Datum::Numeric(Numeric::from(integer)),
        _ => return to.normalised(value),
    };
    to.normalised(Cow::Owned(converted))
}

fn as_integer(value: &Datum) -> Option<i64> {
    match value {
        Datum::Int2(value) => Some(i64::from(*value)),
        Datum::Int4(value) => Some(i64::from(*value)),
        Datum::Int8(value) => Some(*value),
        _ => None,
    }
}

fn integer_of(value: &Datum) -> Evaluated<Option<i64>> {
    match as_integer(value) {
        None if !value.is_null() => Err(unexpected("an integer")),
        integer => Ok(integer),
    }
}

/// `None` if either is NULL.
fn order(left: &Datum, right: &Datum) -> Option<Ordering> {
    (!left.is_null() && !right.is_null()).then(|| left.sql_cmp(right))
}

#[cold]
fn unexpected(what: &str) -> Box<DataFusionError> {
    Box::new(internal(format!("{what} has an unexpected form")))
}
