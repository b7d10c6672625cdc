//! Floats as whole numbers in the same order: the two zeros are one, and NaN is the greatest.

/// The number that stands for a float.
pub fn ordered_bits(value: f64) -> u64 {
    let value = if value.is_nan() { f64::NAN } else { value + 0.0 };
    let bits = value.to_bits();
    if value.is_sign_negative() && !value.is_nan() { !bits } else { bits | (1 << 63) }
}

/// The float that a number stands for.
pub fn from_ordered_bits(bits: u64) -> f64 {
    f64::from_bits(if bits >> 63 == 1 { bits & !(1 << 63) } else { !bits })
}
