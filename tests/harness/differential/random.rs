//! A seeded source of random choices.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// A source of choices. The same seed and the same questions give the same choices.
#[derive(Debug)]
pub struct Random(StdRng);

impl Random {
    /// For one purpose: what one purpose asks for does not change the choices of another.
    pub fn new(seed: u64, purpose: &str) -> Self {
        let mix = purpose.bytes().fold(seed ^ 0xcbf2_9ce4_8422_2325, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
        Self(StdRng::seed_from_u64(mix))
    }

    /// A number below `limit`.
    pub fn below(&mut self, limit: usize) -> usize {
        self.0.random_range(0..limit)
    }

    /// True that many times of a hundred.
    pub fn percent(&mut self, percent: u32) -> bool {
        self.0.random_ratio(percent, 100)
    }

    /// One of several.
    pub fn pick<'a, T>(&mut self, of: &'a [T]) -> &'a T {
        &of[self.below(of.len())]
    }

    /// One of several words.
    pub fn word<'t>(&mut self, of: &[&'t str]) -> &'t str {
        of[self.below(of.len())]
    }
}
