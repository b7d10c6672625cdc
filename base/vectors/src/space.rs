//! Vectors as a graph keeps them.
//!
//! A search waits for memory, so a long dense vector is *quantized* to one byte for each element:
//! `element = offset + scale * code`, with an offset and a scale of its own. For the cosine,
//! vectors are normalised, and their Euclidean distance gives the same order.

use std::borrow::Cow;

use common::vectors::VectorKind;
use pulp::Arch;
use xxhash_rust::xxh3::xxh3_64;

use crate::distance::{Metric, Operands, norm};
use crate::kernels::{
    CACHE_LINE, CODE_BLOCK, Term, bit_counts, code_product, prefetch, sum, vectorised,
};

/// Shorter vectors gain little by quantization, and their rounding errors do not average out.
const QUANTIZED_DIMENSIONS_MIN: usize = 64;
const CODE_MAX: f32 = 127.0;
/// The squared rounding error of a point may be this share of a squared distance.
const ERROR_SHARE_MAX: f32 = 0.02;

/// The values of one index.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    pub metric: Metric,
    pub operands: Operands,
    pub dimensions: usize,
    is_quantized: bool,
    arch: Arch,
}

/// A value in a [`Space`].
#[derive(Clone, Debug, Default)]
pub struct Point {
    /// Codes, packed bits, or a stored vector.
    bytes: Box<[u8]>,
    /// The same for values that the metric cannot distinguish. Saved graphs name points by it.
    pub fingerprint: u64,
    scale: f32,
    offset: f32,
    /// Of the codes, and of their squares.
    sum: i32,
    squares: i32,
}

impl Point {
    /// One whose value is not known, and far from all others.
    pub(crate) fn unknown(fingerprint: u64) -> Self {
        Self { fingerprint, ..Self::default() }
    }

    /// The memory that it points to.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Starts loading so many of its cache lines.
    #[inline(always)]
    pub(crate) fn prefetch(&self, lines: usize) {
        self.bytes.iter().step_by(CACHE_LINE).take(lines).for_each(prefetch);
    }
}

impl Space {
    pub fn new(metric: Metric, operands: Operands, dimensions: usize) -> Self {
        let is_quantized = dimensions >= QUANTIZED_DIMENSIONS_MIN
            && metric != Metric::Taxicab
            && matches!(operands, Operands::Vectors(VectorKind::Single | VectorKind::Half));
        Self { metric, operands, dimensions, is_quantized, arch: Arch::new() }
    }

    /// The same without quantization.
    pub fn precise(self) -> Self {
        Self { is_quantized: false, ..self }
    }

    pub fn is_quantized(&self) -> bool {
        self.is_quantized
    }

    /// The point of a stored value. One with other dimensions has none, nor has a zero vector under
    /// the cosine.
    pub fn point(&self, stored: &[u8]) -> Option<Point> {
        if self.operands.dimensions(stored) != self.dimensions {
            return None;
        }
        let bytes: Cow<'_, [u8]> = match self.operands {
            Operands::Bits => {
                let pack = |bits: &[u8]| bits.iter().fold(0, |byte, bit| byte << 1 | bit & 1);
                stored.chunks(8).map(pack).collect()
            }
            Operands::Vectors(kind) if self.metric == Metric::Cosine => {
                let factor = Some(norm(kind, stored)).filter(|norm| *norm > 0.0)?.recip();
                let unit = |(at, value)| (at, (f64::from(value) * factor) as f32);
                widened(kind).store(self.dimensions, kind.elements(stored).map(unit)).into()
            }
            Operands::Vectors(kind @ VectorKind::Half) => {
                widened(kind).store(self.dimensions, kind.elements(stored)).into()
            }
            Operands::Vectors(_) => stored.into(),
        };
        let point = Point::unknown(xxh3_64(&bytes));
        Some(match self.is_quantized {
            true => vectorised(
                self.arch,
                #[inline(always)]
                || quantized(point, bytes.as_chunks().0),
            ),
            false => Point { bytes: bytes.into(), ..point },
        })
    }

    /// A number that grows with the distance. It is the same function of the distance with and
    /// without quantization.
    #[inline]
    pub(crate) fn estimate(&self, a: &Point, b: &Point) -> f32 {
        let total = |term, kind| sum(self.arch, term, widened(kind), &a.bytes, &b.bytes);
        match (self.operands, self.metric) {
            _ if a.bytes.is_empty() || b.bytes.is_empty() => f32::INFINITY,
            (_, Metric::InnerProduct) if self.is_quantized => {
                -self.product(a, b, code_product(self.arch, &a.bytes, &b.bytes)) as f32
            }
            _ if self.is_quantized => self.squared_distance(a, b),
            (Operands::Bits, metric) => {
                metric.of_bits(bit_counts(self.arch, &a.bytes, &b.bytes, u8::MAX)) as f32
            }
            (Operands::Vectors(kind), Metric::InnerProduct) => -total(Term::Product, kind),
            (Operands::Vectors(kind), Metric::Taxicab) => total(Term::Difference, kind),
            (Operands::Vectors(kind), _) => total(Term::SquaredDifference, kind),
        }
    }

    /// Whether rounding has moved a point by much of its distance to another.
    pub(crate) fn blurs(&self, a: &Point, b: &Point) -> bool {
        let error = a.scale * a.scale * self.dimensions as f32 / 12.0;
        self.is_quantized && error > ERROR_SHARE_MAX * self.squared_distance(a, b)
    }

    #[inline]
    fn squared_distance(&self, a: &Point, b: &Point) -> f32 {
        let between = self.product(a, b, code_product(self.arch, &a.bytes, &b.bytes));
        (self.product(a, a, a.squares) + self.product(b, b, b.squares) - 2.0 * between) as f32
    }

    /// The inner product of two quantized points, from that of their codes.
    #[inline(always)]
    fn product(&self, a: &Point, b: &Point, codes: i32) -> f64 {
        let (scale, offset) = (f64::from(b.scale), f64::from(b.offset));
        f64::from(a.scale) * (scale * f64::from(codes) + offset * f64::from(a.sum))
            + f64::from(a.offset) * (scale * f64::from(b.sum) + offset * self.dimensions as f64)
    }
}

fn widened(kind: VectorKind) -> VectorKind {
    if kind == VectorKind::Half { VectorKind::Single } else { kind }
}

#[inline(always)]
fn quantized(mut point: Point, elements: &[[u8; 4]]) -> Point {
    /// Adding this leaves a small number's nearest integer in the low bits.
    const ROUNDING: f32 = (3 << 22) as f32;
    // Integers in the order of the floats, whose comparisons are not vectorised.
    let ordered = |bits: i32| bits ^ (bits >> 31 & i32::MAX);
    let (mut low, mut high) = (i32::MAX, i32::MIN);
    for value in elements.iter().map(|bytes| ordered(i32::from_le_bytes(*bytes))) {
        (low, high) = (low.min(value), high.max(value));
    }
    let [low, high] = [low, high].map(|value| f32::from_bits(ordered(value).cast_unsigned()));
    point.offset = low.midpoint(high);
    let reach = (high - point.offset).max(point.offset - low);
    point.scale = (reach / CODE_MAX).max(f32::MIN_POSITIVE);
    let (offset, factor) = (point.offset, point.scale.recip());
    let mut codes = vec![0_u8; elements.len().next_multiple_of(CODE_BLOCK)];
    for (code, bytes) in codes.iter_mut().zip(elements) {
        *code = ((f32::from_le_bytes(*bytes) - offset) * factor + ROUNDING).to_bits() as u8;
    }
    let (mut sum, mut squares) = (0, 0);
    for code in codes.iter().map(|code| i32::from(code.cast_signed())) {
        (sum, squares) = (code.wrapping_add(sum), (code * code).wrapping_add(squares));
    }
    Point { bytes: codes.into(), sum, squares, ..point }
}
