//! The form of a password from which SCRAM derives its keys.
//!
//! Both sides must agree on it, so this is SASLprep (RFC 4013) as libpq applies it: the checks look
//! at the text before it is normalized, and a password that fails one is used unchanged.

use stringprep::tables;
use unicode_normalization::UnicodeNormalization;

const PROHIBITED: [fn(char) -> bool; 9] = [
    tables::ascii_control_character,
    tables::non_ascii_control_character,
    tables::private_use,
    tables::non_character_code_point,
    tables::inappropriate_for_plain_text,
    tables::inappropriate_for_canonical_representation,
    tables::change_display_properties_or_deprecated,
    tables::tagging_character,
    tables::unassigned_code_point,
];

/// The text to derive the keys from.
pub fn prepare(password: &str) -> String {
    let mapped: String = password
        .chars()
        .map(|c| if tables::non_ascii_space_character(c) { ' ' } else { c })
        .filter(|c| !tables::commonly_mapped_to_nothing(*c))
        .collect();
    let is_valid = !mapped.is_empty()
        && !PROHIBITED.iter().any(|class| mapped.contains(*class))
        && has_one_direction(&mapped);
    if is_valid { mapped.nfkc().collect() } else { password.to_owned() }
}

/// Section 6 of RFC 3454.
fn has_one_direction(text: &str) -> bool {
    !text.contains(tables::bidi_r_or_al)
        || (text.starts_with(tables::bidi_r_or_al)
            && text.ends_with(tables::bidi_r_or_al)
            && !text.contains(is_left_to_right))
}

/// In Unicode 3.2, which the RFC prescribes. The library has the classes of a later version.
fn is_left_to_right(c: char) -> bool {
    match u32::from(c) {
        0xcbf | 0xcc6 | 0x1734 | 0x2132 | 0x2800..=0x28ff | 0x302e | 0x302f => false,
        0x17b4 | 0x17b5 | 0x1885 | 0x1886 | 0x1d6a8..=0x1d7c9 => true,
        _ => tables::bidi_l(c),
    }
}
