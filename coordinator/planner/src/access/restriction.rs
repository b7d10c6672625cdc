//! What some tests leave of one column's values. Estimates and partition pruning both go by it.

use std::borrow::Cow;
use std::sync::Arc;

use batch::access::constraints::{Constraints, both};
use batch::access::partition_pruning;
use catalog::objects::Table;
use catalog::state::CatalogState;
use common::datum::Datum;
use common::types::SqlType;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, Operator};
use partition::prune::Constraint;
use types::format_settings::TimeZone;

use crate::access::terms::{Term, Test};
use crate::access::values::{Fit, fit, fixed_start, local_times};
use crate::expression::Expression;
use crate::operand::{Arguments, Operand};

/// Tests of the column at a position of the stored row. They name values by position in `operands`.
#[derive(Debug)]
pub(crate) struct Restriction {
    pub(crate) position: usize,
    ty: SqlType,
    tests: Vec<Test<usize>>,
    pub(crate) operands: Vec<Operand>,
}

impl Restriction {
    /// `terms` has at least one.
    pub(crate) fn new(
        position: usize,
        terms: &[&Term],
        mut compile: impl FnMut(&Expr) -> Result<Expression>,
    ) -> Result<Self> {
        let (mut tests, mut operands) = (Vec::new(), Vec::new());
        for term in terms {
            tests.push(term.test.try_map(|value| -> Result<usize> {
                operands.push(Operand::new(value, term.value_type, &mut compile)?);
                Ok(operands.len() - 1)
            })?);
        }
        Ok(Self { position, ty: terms[0].subject.ty, tests, operands })
    }

    /// For operands that depend on no row.
    pub(crate) fn evaluate(&self, arguments: &Arguments<'_>) -> Option<Constraint> {
        let values: Vec<_> = self
            .operands
            .iter()
            .map(|operand| operand.value(arguments).ok())
            .collect::<Option<_>>()?;
        self.constraint(&values, arguments.zone)
    }

    /// At least the values for which all tests hold; `None` if that may be any.
    pub(crate) fn constraint(
        &self,
        values: &[Cow<'_, Datum>],
        zone: TimeZone,
    ) -> Option<Constraint> {
        let of_test = |test: &Test<usize>| {
            let mut given = test.values().iter().map(|at| &*values[*at]);
            match test {
                Test::IsNull => Some(Constraint::OneOf(vec![Datum::Null])),
                Test::IsNotNull => Some(Constraint::Between { lo: None, hi: None }),
                Test::OneOf(_) => self.one_of(given),
                _ => self.of_value(test, given.next()?, zone),
            }
        };
        self.tests.iter().filter_map(of_test).reduce(both)
    }

    fn of_value(&self, test: &Test<usize>, value: &Datum, zone: TimeZone) -> Option<Constraint> {
        match (test, value) {
            (Test::AnyOf(_) | Test::Compare(..), Datum::Null) => {
                Some(Constraint::OneOf(Vec::new()))
            }
            (Test::AnyOf(_), Datum::Array(elements)) => self.one_of(elements.iter()),
            (Test::Compare(op, _), value) => self.compared(*op, value),
            (Test::InZone(op, _), Datum::Timestamp(instant)) => {
                let (earliest, latest) = local_times(*instant, zone)?;
                let from = self.compared(Operator::GtEq, &Datum::Timestamp(earliest))?;
                let to = self.compared(Operator::LtEq, &Datum::Timestamp(latest))?;
                Some(match op {
                    Operator::Gt | Operator::GtEq => from,
                    Operator::Lt | Operator::LtEq => to,
                    _ => both(from, to),
                })
            }
            (Test::Like(_), Datum::Text(pattern)) => starting(fixed_start(pattern)),
            (Test::StartsWith(_), Datum::Text(start)) => starting(start.clone()),
            _ => None,
        }
    }

    fn one_of<'v>(&self, values: impl Iterator<Item = &'v Datum>) -> Option<Constraint> {
        let mut fitted = Vec::new();
        for value in values.filter(|value| !value.is_null()) {
            if let Fit::Exactly(value) = fit(value, self.ty)? {
                fitted.push(value.into_owned());
            }
        }
        Some(Constraint::OneOf(fitted))
    }

    fn compared(&self, op: Operator, value: &Datum) -> Option<Constraint> {
        let is_lower = matches!(op, Operator::Gt | Operator::GtEq);
        let bound = Some(match fit(value, self.ty)? {
            Fit::Exactly(value) => {
                (value.into_owned(), matches!(op, Operator::GtEq | Operator::LtEq))
            }
            Fit::After(floor) => (floor, !is_lower),
            Fit::BelowAll | Fit::AboveAll => return None,
        });
        let (lo, hi) = if is_lower { (bound, None) } else { (None, bound) };
        Some(Constraint::Between { lo, hi })
    }
}

fn starting(start: String) -> Option<Constraint> {
    let mut end = start.clone();
    let last = char::from_u32(u32::from(end.pop()?) + 1);
    let hi = last.map(|last| (Datum::Text(format!("{end}{last}")), false));
    Some(Constraint::Between { lo: Some((Datum::Text(start), true)), hi })
}

/// Those of a table and its descendants that may have rows within the constraints, each of which is
/// on the column at a position.
pub(crate) fn members(
    catalog: &CatalogState,
    table: &Arc<Table>,
    constraints: impl IntoIterator<Item = (usize, Option<Constraint>)>,
    arguments: &Arguments<'_>,
) -> Vec<Arc<Table>> {
    let mut all = Constraints::default();
    for (position, constraint) in constraints {
        if let Some(constraint) = constraint {
            all.add(table.columns[position].name.clone(), constraint);
        }
    }
    partition_pruning::members(catalog, table, &all, arguments.temporary_schema.as_deref())
}
