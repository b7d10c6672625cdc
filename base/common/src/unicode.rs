//! The properties of characters that stored keys depend on, as Unicode 17 has them.
//!
//! The standard library's tables change with the compiler. ICU's change only with `Cargo.lock`, and
//! then the tests here fail until the new characters are left out too.

use icu_casemap::CaseMapper;
use icu_properties::props::{Alphabetic, GeneralCategory, GeneralCategoryGroup};
use icu_properties::{CodePointMapData, CodePointSetData};

/// Whether a character is alphabetic.
pub fn is_letter(c: char) -> bool {
    if c.is_ascii() {
        return c.is_ascii_alphabetic();
    }
    CodePointSetData::new::<Alphabetic>().contains(c) && !is_later(c)
}

/// Whether a character is alphabetic, or a number of any script.
pub fn is_letter_or_number(c: char) -> bool {
    let category = CodePointMapData::<GeneralCategory>::new().get(c);
    is_letter(c) || GeneralCategoryGroup::Number.contains(category) && !is_later(c)
}

/// A character's small letter, or the character itself.
pub(crate) fn lower(c: char) -> char {
    if is_later(c) { c } else { CaseMapper::new().simple_lowercase(c) }
}

/// Whether a letter or a number came after Unicode 17.
fn is_later(c: char) -> bool {
    matches!(
        u32::from(c),
        0x558 | 0x58B..=0x58C | 0x5C8..=0x5C9 | 0x208F | 0x209D..=0x209F | 0xA7DD | 0xA7E2
            | 0xAB6C..=0xAB6D | 0x107BB..=0x107BF | 0x10ECB..=0x10ECD | 0x10ED9..=0x10EEE
            | 0x10EF3 | 0x10EF5 | 0x10EF7..=0x10EF8 | 0x11B0A | 0x11DF0..=0x11DF1 | 0x1246F
            | 0x12475..=0x1247F | 0x12550..=0x12686 | 0x18CD6..=0x18CDA | 0x18D1F..=0x18D20
            | 0x18E00..=0x19191 | 0x191A0..=0x191D2 | 0x1B123..=0x1B128 | 0x1B168 | 0x1D6A6
            | 0x1DF1F..=0x1DF24 | 0x1DF2B..=0x1DF81 | 0x1DF90..=0x1DF96 | 0x1DFCD..=0x1DFFF
            | 0x2B81E | 0x3D000..=0x3FC3F
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checksum(property: impl Fn(char) -> u64) -> u64 {
        ('\0'..=char::MAX).fold(0, |sum: u64, c| sum.wrapping_mul(31).wrapping_add(property(c)))
    }

    /// The checksums are those of the standard library of Rust 1.95, which release 0.1.0 used.
    #[test]
    fn all_characters_have_the_properties_of_the_first_release() {
        assert_eq!(checksum(|c| lower(c).into()), 0xadbf_3463_4cdb_adeb);
        let kind = |c| u64::from(is_letter(c)) + 2 * u64::from(is_letter_or_number(c));
        assert_eq!(checksum(kind), 0x07fb_2ac1_319a_910b);
    }
}
