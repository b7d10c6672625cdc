//! Whether the order of volatile calls is visible. If it is not, a batch is computed column by
//! column, and `nextval` takes the values of all rows at once.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, ScalarUDF};

use crate::effects::has_part;
use crate::vectorised::VectorisedFunction;

/// Volatile functions that neither read nor change a state.
const STATELESS: [&str; 6] = [
    "gen_random_uuid",
    "uuidv4",
    "uuidv7",
    "uuid_generate_v4",
    "gen_random_bytes",
    "clock_timestamp",
];

/// The states that the volatile calls of one row use.
#[derive(Default)]
pub struct RowCalls(Vec<State>);

#[derive(PartialEq)]
enum State {
    Sequence(ScalarValue),
    Random,
    Any,
}

impl RowCalls {
    /// The calls of these expressions.
    pub fn of<'a>(row: impl IntoIterator<Item = &'a Expr>) -> Self {
        let mut calls = Self::default();
        for expr in row {
            has_part(expr, |part| {
                if let Expr::ScalarFunction(call) = part
                    && part.is_volatile_node()
                {
                    calls.add(&call.func, call.args.first().and_then(Expr::as_literal));
                }
                false
            });
        }
        calls
    }

    /// Adds a call of a volatile function, with its first argument if that is a constant.
    pub fn add(&mut self, function: &ScalarUDF, constant: Option<&ScalarValue>) {
        let built_in = function.inner().downcast_ref::<VectorisedFunction>();
        let is = |name: &str| built_in.is_some_and(|f| f.is(name));
        match constant {
            Some(sequence) if is("nextval") => self.0.push(State::Sequence(sequence.clone())),
            _ if is("random") => self.0.push(State::Random),
            _ if STATELESS.into_iter().any(is) => {}
            _ => self.0.push(State::Any),
        }
    }

    /// Whether none of them uses a state, so that any node may make them in any order.
    pub fn are_stateless(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether two of them may use the same state, so that rows must be computed one by one.
    pub fn interleave(&self) -> bool {
        let is_shared =
            |(at, state): (usize, &State)| *state == State::Any || self.0[..at].contains(state);
        self.0.len() > 1 && self.0.iter().enumerate().any(is_shared)
    }

    /// Whether one of them is `nextval` of a constant.
    pub fn use_sequence(&self) -> bool {
        self.0.iter().any(|state| matches!(state, State::Sequence(_)))
    }
}

/// Whether the rows of VALUES all have the same volatile expressions, as defaults are, and these
/// may be computed column by column.
pub fn are_columns<T>(rows: &[Vec<T>], expr: impl Fn(&T) -> &Expr) -> bool {
    let Some((first, rest)) = rows.split_first() else { return false };
    let is_volatile: Vec<bool> = first.iter().map(|cell| expr(cell).is_volatile()).collect();
    let is_alike = |row: &Vec<T>| {
        row.iter().zip(first).zip(&is_volatile).all(|((cell, above), is_volatile)| {
            if *is_volatile { expr(cell) == expr(above) } else { !expr(cell).is_volatile() }
        })
    };
    !RowCalls::of(first.iter().map(&expr)).interleave() && rest.iter().all(is_alike)
}
