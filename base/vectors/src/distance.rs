//! The distances that SQL computes.

use common::types::Scalar;
use common::vectors::VectorKind;
use pulp::Arch;

use crate::kernels::{Term, bit_counts, products, sum};

/// How far two values are apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Metric {
    Euclidean,
    /// The negative inner product.
    InnerProduct,
    Cosine,
    Taxicab,
    /// This and the next are for bit strings.
    Hamming,
    Jaccard,
}

/// Each with its operator, and the end of its operator classes' names.
const NAMES: [(Metric, &str, &str); 6] = [
    (Metric::Euclidean, "<->", "_l2_ops"),
    (Metric::InnerProduct, "<#>", "_ip_ops"),
    (Metric::Cosine, "<=>", "_cosine_ops"),
    (Metric::Taxicab, "<+>", "_l1_ops"),
    (Metric::Hamming, "<~>", "_hamming_ops"),
    (Metric::Jaccard, "<%>", "_jaccard_ops"),
];

impl Metric {
    pub fn of_operator(symbol: &str) -> Option<Self> {
        NAMES.iter().find(|names| names.1 == symbol).map(|names| names.0)
    }

    pub fn of_class(class: &str) -> Option<Self> {
        NAMES.iter().find(|names| class.ends_with(names.2)).map(|names| names.0)
    }

    /// From the numbers of bits that are set in both strings, and in just one.
    pub(crate) fn of_bits(self, (both, one): (u32, u32)) -> f64 {
        match self {
            Self::Jaccard => 1.0 - f64::from(both) / f64::from((both + one).max(1)),
            _ => f64::from(one),
        }
    }
}

/// A type that has distances.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operands {
    Vectors(VectorKind),
    /// Stored as the characters `0` and `1`.
    Bits,
}

impl Operands {
    pub fn of(scalar: Scalar) -> Option<Self> {
        match scalar {
            Scalar::Vector(kind) => Some(Self::Vectors(kind)),
            Scalar::Bit => Some(Self::Bits),
            _ => None,
        }
    }

    pub fn dimensions(self, stored: &[u8]) -> usize {
        match self {
            Self::Vectors(kind) => kind.dimensions(stored),
            Self::Bits => stored.len(),
        }
    }
}

/// A stored value that others are compared with.
pub struct Target<'a> {
    arch: Arch,
    metric: Metric,
    operands: Operands,
    stored: &'a [u8],
    /// Only for the cosine.
    squared_norm: f64,
}

impl<'a> Target<'a> {
    pub fn new(metric: Metric, operands: Operands, stored: &'a [u8]) -> Self {
        let arch = Arch::new();
        let squared_norm = match (metric, operands) {
            (Metric::Cosine, Operands::Vectors(kind)) => {
                sum(arch, Term::Product, kind, stored, stored).into()
            }
            _ => 0.0,
        };
        Self { arch, metric, operands, stored, squared_norm }
    }

    /// `None` if their dimensions differ. The cosine distance of a zero vector is NaN.
    pub fn distance(&self, other: &[u8]) -> Option<f64> {
        let Self { arch, metric, operands, stored, squared_norm } = *self;
        if operands.dimensions(stored) != operands.dimensions(other) {
            return None;
        }
        let Operands::Vectors(kind) = operands else {
            return Some(metric.of_bits(bit_counts(arch, stored, other, 1)));
        };
        let total = |term| f64::from(sum(arch, term, kind, stored, other));
        Some(match metric {
            Metric::Euclidean => total(Term::SquaredDifference).sqrt(),
            Metric::InnerProduct => -total(Term::Product),
            Metric::Cosine => {
                let [product, own] = products(arch, kind, stored, other).map(f64::from);
                let norms = (squared_norm * own).sqrt();
                1.0 - (product / norms).clamp(-1.0, 1.0)
            }
            Metric::Taxicab | Metric::Hamming | Metric::Jaccard => total(Term::Difference),
        })
    }
}

/// The Euclidean length of a stored value.
pub fn norm(kind: VectorKind, stored: &[u8]) -> f64 {
    kind.elements(stored).fold(0.0, |sum, (_, value)| sum + f64::from(value).powi(2)).sqrt()
}
