//! The shares of one table's rows that terms and conditions keep. Each is estimated once.

use std::cell::RefCell;

use common::types::Scalar;
use datafusion::logical_expr::{Expr, Operator};
use functions::evaluation::chains::conjunction;
use logical::relation::TableItem;

use crate::access::estimate::{Estimator, points};
use crate::access::terms::{Term, Test};
use crate::symbols::Symbols;

/// Of a condition that is no term, and that the sample cannot estimate.
const UNKNOWN_SHARE: f64 = 0.33;

pub(super) struct Shares<'a> {
    item: &'a TableItem,
    conditions: &'a [&'a Expr],
    symbols: &'a Symbols,
    estimator: &'a Estimator<'a>,
    /// By the addresses of the terms, or of the condition.
    known: RefCell<Vec<(Vec<usize>, f64)>>,
}

impl<'a> Shares<'a> {
    pub(super) fn new(
        item: &'a TableItem,
        conditions: &'a [&'a Expr],
        symbols: &'a Symbols,
        estimator: &'a Estimator<'a>,
    ) -> Self {
        Self { item, conditions, symbols, estimator, known: RefCell::default() }
    }

    fn remembered<T>(&self, of: &[&T], estimate: impl FnOnce() -> f64) -> f64 {
        let key: Vec<usize> = of.iter().map(|one| std::ptr::from_ref(*one).addr()).collect();
        if let Some((_, share)) = self.known.borrow().iter().find(|(other, _)| *other == key) {
            return *share;
        }
        let share = estimate();
        self.known.borrow_mut().push((key, share));
        share
    }

    /// Terms on the same subject stand together.
    pub(super) fn of_terms(&self, terms: &[&Term]) -> f64 {
        let subjects = terms.chunk_by(|left, right| left.subject.expr == right.subject.expr);
        subjects.map(|terms| self.remembered(terms, || self.of_subject(terms))).product()
    }

    fn of_subject(&self, terms: &[&Term]) -> f64 {
        let sampled = || {
            let conditions = terms.iter().map(|term| self.conditions[term.condition].clone());
            self.estimator.sampled_share(
                self.item,
                &conjunction(conditions)?,
                guess(terms),
                self.symbols,
            )
        };
        self.estimator
            .share_of_terms(self.item, terms)
            .or_else(sampled)
            .unwrap_or_else(|| guess(terms))
    }

    pub(super) fn of_condition(&self, condition: &Expr) -> f64 {
        let sampled =
            || self.estimator.sampled_share(self.item, condition, UNKNOWN_SHARE, self.symbols);
        self.remembered(&[condition], || sampled().unwrap_or(UNKNOWN_SHARE))
    }
}

/// Of terms on one subject, without statistics.
fn guess(terms: &[&Term]) -> f64 {
    let has = |ops: &[Operator]| {
        terms.iter().any(|term| matches!(&term.test, Test::Compare(op, _) | Test::InZone(op, _) if ops.contains(op)))
    };
    let of_range = match (
        has(&[Operator::Gt, Operator::GtEq, Operator::Eq]),
        has(&[Operator::Lt, Operator::LtEq, Operator::Eq]),
    ) {
        (true, true) => 2e-3,
        (true, false) | (false, true) => 0.3,
        (false, false) => 0.9,
    };
    let of_term = |term: &&Term| match (term.subject.ty.scalar, &term.test) {
        (_, Test::Like(_) | Test::StartsWith(_) | Test::Has(..)) => 2e-4,
        (_, test) if !test.is_equality() => 1.0,
        (Scalar::Bool, _) => 0.5,
        (Scalar::Enum(_), _) | (_, Test::IsNull) => 0.1,
        _ => 1e-4 * points(term),
    };
    terms.iter().map(of_term).fold(of_range, f64::min)
}
