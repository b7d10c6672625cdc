//! Terms for the indexes that store a collation's sort keys.
//!
//! Ranges and orders name the sort key themselves. Equality in a deterministic collation compares
//! the bare texts, so `name = $1` gets a second term, `key(name) = key($1)`.

use common::collations::Collation;
use common::types::{Scalar, SqlType};
use datafusion::logical_expr::Expr;
use functions::collation_classes::{class_expr, classes_expr};

use crate::access::terms::{Subjects, Term, Test};

/// A value of which an index stores the sort key.
#[derive(Clone, Debug)]
pub(crate) struct Collated {
    pub(crate) value: Expr,
    pub(crate) ty: SqlType,
    pub(crate) collation: Collation,
}

impl Collated {
    pub(crate) fn key(&self) -> Expr {
        class_expr(self.value.clone(), self.ty, self.collation)
    }

    /// What a term about the value says of its key.
    fn term(&self, term: &Term, subjects: &Subjects<'_>) -> Option<Term> {
        let key = |value: &Expr| class_expr(value.clone(), self.ty, self.collation);
        let bytes = SqlType::from(Scalar::Bytea);
        let (test, value_type) = match &term.test {
            _ if term.subject.expr != self.value => return None,
            Test::IsNull | Test::IsNotNull => (term.test.clone(), bytes),
            _ if !self.collation.definition().is_deterministic => return None,
            Test::OneOf(values) => (Test::OneOf(values.iter().map(key).collect()), bytes),
            Test::AnyOf(array) => (
                Test::AnyOf(classes_expr(array.clone(), term.value_type, self.collation)),
                SqlType::array_of(bytes),
            ),
            _ => return None,
        };
        Some(Term { subject: subjects.subject(&self.key())?, test, value_type, ..term.clone() })
    }
}

/// Adds what terms imply for sort keys.
pub(crate) fn add_terms(terms: &mut Vec<Term>, collated: &[&Collated], subjects: &Subjects<'_>) {
    let pairs = terms.iter().flat_map(|term| collated.iter().map(move |value| (term, value)));
    let implied: Vec<Term> = pairs.filter_map(|(term, value)| value.term(term, subjects)).collect();
    terms.extend(implied);
}

/// Some terms, with the original from `all` in place of each added one: statistics describe values,
/// not their keys. An exact term is the only original one of its condition.
pub(crate) fn originals<'t>(terms: &[&'t Term], all: &'t [Term]) -> Vec<&'t Term> {
    let original = |term: &&'t Term| {
        all.iter().find(|first| term.is_exact && first.condition == term.condition).unwrap_or(*term)
    };
    terms.iter().map(original).collect()
}
