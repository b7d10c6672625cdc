//! Results of user-defined functions for expressions that no plan computes: checks, generated
//! columns, index entries.
//!
//! Such an expression cannot wait for a function. It fails instead and records the call; the
//! executor runs the function, adds the result, and evaluates the expression again.

use std::cell::RefCell;

use common::datum::Datum;
use common::error::Report;

use crate::routines::Invocation;

/// An expression that asks for other arguments each time is given up after so many evaluations
/// without progress.
const STALLS_MAX: usize = 16;

thread_local! {
    static CURRENT: RefCell<Option<Answers>> = const { RefCell::new(None) };
}

/// A function with the arguments of one call.
pub type Call = (Invocation, Vec<Datum>);

/// The calls of one row.
#[derive(Default)]
pub struct Answers {
    known: Vec<(Call, Datum)>,
    missing: Option<Call>,
    /// How many results the last evaluation has taken, and the most that any has.
    taken: usize,
    taken_max: usize,
    /// Evaluations that came no further than an earlier one.
    stalls: usize,
}

impl Answers {
    /// Runs `work` with these results.
    pub fn during<T>(&mut self, work: impl FnOnce() -> T) -> T {
        /// Also when an interruption unwinds.
        struct Restore<'a>(&'a mut Answers);
        impl Drop for Restore<'_> {
            fn drop(&mut self) {
                *self.0 = CURRENT.take().unwrap_or_default();
            }
        }
        self.taken = 0;
        CURRENT.set(Some(std::mem::take(self)));
        let _restore = Restore(self);
        work()
    }

    /// The call for whose result the work has failed; 0A000 if results are of no use, because the
    /// arguments are never the same.
    pub fn take_missing(&mut self) -> Result<Option<Call>, Report> {
        self.stalls += usize::from(self.taken <= self.taken_max);
        self.taken_max = self.taken_max.max(self.taken);
        match self.missing.take() {
            Some(_) if self.stalls > STALLS_MAX => Err(Report::unsupported(
                "a volatile argument of a user-defined function in a constraint",
            )),
            missing => Ok(missing),
        }
    }

    /// Adds a result.
    pub fn add(&mut self, call: Call, result: Datum) {
        self.known.push((call, result));
    }
}

/// The results for some rows; `None` outside of [`Answers::during`].
pub(crate) fn known(
    invocation: &Invocation,
    rows: &[Vec<Datum>],
) -> Option<Result<Vec<Datum>, Report>> {
    CURRENT.with_borrow_mut(|answers| {
        let Answers { known, missing, taken, .. } = answers.as_mut()?;
        let result = |row: &Vec<Datum>| {
            // Equal values may differ, as 1.0 and 1.00 do, and NaN must find itself.
            let is_it = |call: &Call| {
                call.0 == *invocation && format!("{:?}", call.1) == format!("{row:?}")
            };
            known
                .iter()
                .find(|(call, _)| is_it(call))
                .inspect(|_| *taken += 1)
                .map(|(_, result)| result.clone())
                .ok_or_else(|| {
                    *missing = Some((invocation.clone(), row.clone()));
                    Report::internal("a function has not run yet")
                })
        };
        Some(rows.iter().map(result).collect())
    })
}
