//! Loops over the elements of two vectors.
//!
//! Each is compiled for AVX-512, AVX2 and NEON, and the processor chooses. Floats are added in the
//! same order by all, and never fused, so a distance is the same on every node of a cluster.

use common::vectors::{VectorKind, from_half};
use pulp::Arch;

/// Sums that grow side by side.
const LANES: usize = 32;
/// A scan of a column requests its bytes this far ahead, which is usually the next vector.
const AHEAD: usize = 2_048;
pub(crate) const CACHE_LINE: usize = 64;

/// What is summed for each pair of elements.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Term {
    Product,
    SquaredDifference,
    Difference,
}

/// Runs an inlined closure with the instructions of `arch`. The bound matters: an `Fn` would be
/// called through a shim that is compiled without them.
#[inline(always)]
pub(crate) fn vectorised<T>(arch: Arch, work: impl FnOnce() -> T) -> T {
    arch.dispatch(work)
}

/// The sum of a term over two stored values with equal dimensions.
pub(crate) fn sum(arch: Arch, term: Term, kind: VectorKind, a: &[u8], b: &[u8]) -> f32 {
    let [sum] = match term {
        Term::Product => sums(arch, kind, a, b, |x, y| [x * y]),
        Term::SquaredDifference => sums(arch, kind, a, b, |x, y| [(x - y) * (x - y)]),
        Term::Difference => sums(arch, kind, a, b, |x, y| [(x - y).abs()]),
    };
    sum
}

/// The inner products of `b` with `a` and with itself, in one pass.
pub(crate) fn products(arch: Arch, kind: VectorKind, a: &[u8], b: &[u8]) -> [f32; 2] {
    sums(arch, kind, a, b, |x, y| [x * y, y * y])
}

fn sums<const K: usize>(
    arch: Arch,
    kind: VectorKind,
    a: &[u8],
    b: &[u8],
    terms: impl Fn(f32, f32) -> [f32; K],
) -> [f32; K] {
    match kind {
        VectorKind::Single => {
            dense(arch, a, b, |x, y| terms(f32::from_le_bytes(x), f32::from_le_bytes(y)))
        }
        VectorKind::Half => dense(
            arch,
            a,
            b,
            #[inline(always)]
            |x, y| terms(from_half(x), from_half(y)),
        ),
        VectorKind::Sparse => sparse(a, b, terms),
    }
}

#[inline(always)]
fn add<const K: usize>(sums: &mut [f32; K], terms: [f32; K]) {
    for at in 0..K {
        sums[at] += terms[at];
    }
}

#[inline(always)]
fn dense<const N: usize, const K: usize>(
    arch: Arch,
    a: &[u8],
    b: &[u8],
    terms: impl Fn([u8; N], [u8; N]) -> [f32; K],
) -> [f32; K] {
    vectorised(
        arch,
        #[inline(always)]
        move || {
            let (a, a_rest) = a.as_chunks::<N>().0.as_chunks::<LANES>();
            let (b, b_rest) = b.as_chunks::<N>().0.as_chunks::<LANES>();
            let mut lanes = [[0.0; LANES]; K];
            for (a, b) in a.iter().zip(b) {
                for line in 0..N * LANES / CACHE_LINE {
                    prefetch_at(b.as_ptr().wrapping_byte_add(AHEAD + line * CACHE_LINE));
                }
                for (at, sums) in lanes.iter_mut().enumerate() {
                    for lane in 0..LANES {
                        sums[lane] += terms(a[lane], b[lane])[at];
                    }
                }
            }
            // The compiler would otherwise narrow the loop to suit the additions below.
            let (lanes, mut sums) = (std::hint::black_box(lanes), [0.0; K]);
            for (sum, lanes) in sums.iter_mut().zip(&lanes) {
                let mut four = [0.0; 4];
                lanes.as_chunks().0.iter().for_each(|next| add(&mut four, *next));
                *sum = (four[0] + four[2]) + (four[1] + four[3]);
            }
            a_rest.iter().zip(b_rest).for_each(|(x, y)| add(&mut sums, terms(*x, *y)));
            sums
        },
    )
}

fn sparse<const K: usize>(a: &[u8], b: &[u8], terms: impl Fn(f32, f32) -> [f32; K]) -> [f32; K] {
    let (mut others, mut sums) = (VectorKind::Sparse.elements(b).peekable(), [0.0; K]);
    for (index, x) in VectorKind::Sparse.elements(a) {
        while let Some((_, y)) = others.next_if(|other| other.0 < index) {
            add(&mut sums, terms(0.0, y));
        }
        let y = others.next_if(|other| other.0 == index).map_or(0.0, |other| other.1);
        add(&mut sums, terms(x, y));
    }
    others.for_each(|(_, y)| add(&mut sums, terms(0.0, y)));
    sums
}

/// The length of [`code_product`]'s operands is a multiple of this.
pub(crate) const CODE_BLOCK: usize = 32;

/// The inner product of signed bytes.
#[inline]
pub(crate) fn code_product(arch: Arch, a: &[u8], b: &[u8]) -> i32 {
    let total = |sums: &[i32]| sums.iter().copied().fold(0, i32::wrapping_add);
    // The compiler does not find the instruction that multiplies and adds pairs at full width.
    #[cfg(target_arch = "x86_64")]
    macro_rules! by_pairs {
        ($simd:ident, $n:literal, $words:ident.$widen:ident.$pairs:ident, $of:ident.$add:ident) => {
            $simd.vectorize(
                #[inline(always)]
                || {
                    let mut sums = pulp::cast([0_i32; $n / 2]);
                    for (a, b) in a.as_chunks::<$n>().0.iter().zip(b.as_chunks::<$n>().0) {
                        let a = $simd.$words.$widen(pulp::cast(*a));
                        let b = $simd.$words.$widen(pulp::cast(*b));
                        sums = $simd.$of.$add(sums, $simd.$words.$pairs(a, b));
                    }
                    total(&pulp::cast::<_, [i32; $n / 2]>(sums))
                },
            )
        };
    }
    match arch {
        #[cfg(target_arch = "x86_64")]
        Arch::V4(simd) => by_pairs!(
            simd,
            32,
            avx512bw._mm512_cvtepi8_epi16._mm512_madd_epi16,
            avx512f._mm512_add_epi32
        ),
        #[cfg(target_arch = "x86_64")]
        Arch::V3(simd) => {
            by_pairs!(simd, 16, avx2._mm256_cvtepi8_epi16._mm256_madd_epi16, avx2._mm256_add_epi32)
        }
        _ => {
            let mut sums = [0_i32; CODE_BLOCK];
            for (a, b) in a.as_chunks::<CODE_BLOCK>().0.iter().zip(b.as_chunks::<CODE_BLOCK>().0) {
                for lane in 0..CODE_BLOCK {
                    let [x, y] = [a[lane], b[lane]].map(|code| i32::from(code.cast_signed()));
                    sums[lane] = sums[lane].wrapping_add(x * y);
                }
            }
            total(&sums)
        }
    }
}

/// How many bits are set in both, and in just one. Only those in `mask` of each byte count.
pub(crate) fn bit_counts(arch: Arch, a: &[u8], b: &[u8], mask: u8) -> (u32, u32) {
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks(), b.as_chunks());
    let mask = u64::from_le_bytes([mask; 8]);
    vectorised(
        arch,
        #[inline(always)]
        || {
            let words = a.iter().zip(b).map(|(a, b)| [*a, *b].map(u64::from_le_bytes));
            let rest = a_rest.iter().zip(b_rest).map(|(a, b)| [*a, *b].map(u64::from));
            let (mut both, mut one) = (0, 0);
            for [x, y] in words.chain(rest) {
                both += (x & y & mask).count_ones();
                one += ((x ^ y) & mask).count_ones();
            }
            (both, one)
        },
    )
}

/// Starts loading the cache line of a value.
#[inline(always)]
pub(crate) fn prefetch<T>(value: &T) {
    prefetch_at(value)
}

/// Any address will do: nothing is read.
#[inline(always)]
fn prefetch_at<T>(address: *const T) {
    #[cfg(target_arch = "x86_64")]
    if let Some(sse) = pulp::core_arch::x86::Sse::try_new() {
        sse._mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(address.cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = address;
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn instruction_sets() -> Vec<Arch> {
        let narrower = [
            Some(Arch::Scalar),
            #[cfg(target_arch = "x86_64")]
            pulp::x86::V3::try_new().map(Arch::V3),
        ];
        narrower.into_iter().flatten().chain([Arch::new()]).collect()
    }

    fn element() -> impl Strategy<Value = f32> {
        prop_oneof![Just(0.0), -100.0..100_f32, -1e-5..1e-5_f32]
    }

    proptest! {
        #[test]
        fn sums_agree_with_scalar_code(pairs in vec([element(), element()], 1..300)) {
            for kind in VectorKind::ALL {
                let elements = |side: usize| (0..).zip(pairs.iter().map(move |it| it[side]));
                let [a, b] = [0, 1].map(|side| kind.store(pairs.len(), elements(side)));
                let apart = [&a, &b].map(|first| sum(Arch::Scalar, Term::Product, kind, first, &b));
                for arch in instruction_sets() {
                    prop_assert_eq!(products(arch, kind, &a, &b), apart);
                }
                for term in [Term::Product, Term::SquaredDifference, Term::Difference] {
                    let terms = pairs.iter().map(|pair| {
                        let [x, y] = pair.map(|value| f64::from(kind.rounded(value)));
                        match term {
                            Term::Product => x * y,
                            Term::SquaredDifference => (x - y).powi(2),
                            Term::Difference => (x - y).abs(),
                        }
                    });
                    let plain = sum(Arch::Scalar, term, kind, &a, &b);
                    let error = (f64::from(plain) - terms.clone().sum::<f64>()).abs();
                    prop_assert!(error <= 1e-5 * terms.map(f64::abs).sum::<f64>());
                    for arch in instruction_sets() {
                        prop_assert_eq!(sum(arch, term, kind, &a, &b).to_bits(), plain.to_bits());
                    }
                }
            }
        }

        #[test]
        fn counts_agree_with_scalar_code(pairs in vec(any::<(u8, u8)>(), 1..500), mask: u8) {
            let (a, b): (Vec<u8>, Vec<u8>) = pairs.iter().copied().unzip();
            let both = pairs.iter().map(|(x, y)| (x & y & mask).count_ones()).sum();
            let one = pairs.iter().map(|(x, y)| ((x ^ y) & mask).count_ones()).sum();
            let whole = pairs.len() / CODE_BLOCK * CODE_BLOCK;
            let product = |(x, y): &(u8, u8)| i32::from(*x as i8) * i32::from(*y as i8);
            let product: i32 = pairs[..whole].iter().map(product).sum();
            for arch in instruction_sets() {
                prop_assert_eq!(bit_counts(arch, &a, &b, mask), (both, one));
                prop_assert_eq!(code_product(arch, &a[..whole], &b[..whole]), product);
            }
        }
    }
}
