//! `to_ascii`: letters of some one-byte encodings without their marks.

use common::sqlstate::SqlState;

use crate::error::ValueError;
use crate::text::character_sets;

/// The first byte of a table, and what each byte from there on becomes; those before it become
/// spaces.
type Table = (u8, &'static [u8]);

const LATIN1: Table = (
    160,
    b"  cL Y  \"Ca  -R     'u .,      ?\
      AAAAAAACEEEEIIII NOOOOOxOUUUUYTBaaaaaaaceeeeiiii nooooo/ouuuuyty",
);
const LATIN2: Table = (
    160,
    b" A L LS \"SSTZ-ZZ a,l'ls ,sstz\"zz\
      RAAAALCCCEEEEIIDDNNOOOOxRUUUUYTBraaaalccceeeeiiddnnoooo/ruuuuyt.",
);
const LATIN9: Table = (
    160,
    b"  cL YS sCa  -R     Zu .z   EeY?\
      AAAAAAACEEEEIIII NOOOOOxOUUUUYTBaaaaaaaceeeeiiii nooooo/ouuuuyty",
);
const WIN1250: Table = (
    128,
    b"  ' \"    %S<STZZ `'\"\".--  s>stzz   L A  \"CS  -RZ  ,l'u .,as L\"lz\
      RAAAALCCCEEEEIIDDNNOOOOxRUUUUYTBraaaalccceeeeiiddnnoooo/ruuuuyt ",
);

/// The text's bytes, taken for an encoding's; 0A000 for most encodings.
pub fn to_ascii(text: &str, encoding: &str) -> Result<String, ValueError> {
    let (first, table) = match encoding {
        "LATIN1" => LATIN1,
        "LATIN2" => LATIN2,
        "LATIN9" => LATIN9,
        "WIN1250" => WIN1250,
        other => {
            let message = format!("encoding conversion from {other} to ASCII not supported");
            return Err(ValueError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
    };
    let fold = |byte: u8| match byte {
        0..=127 => char::from(byte),
        _ => byte
            .checked_sub(first)
            .and_then(|at| table.get(usize::from(at)))
            .map_or(' ', |folded| char::from(*folded)),
    };
    Ok(text.bytes().map(fold).collect())
}

/// The same with the encoding by name.
pub fn to_ascii_by_name(text: &str, name: &str) -> Result<String, ValueError> {
    match character_sets::number(name) {
        number if number >= 0 => to_ascii(text, character_sets::name(number)),
        _ => Err(ValueError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("{name} is not a valid encoding name"),
        )),
    }
}

/// The same with the encoding by number.
pub fn to_ascii_by_number(text: &str, number: i32) -> Result<String, ValueError> {
    match character_sets::name(number) {
        "" => Err(ValueError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("{number} is not a valid encoding code"),
        )),
        name => to_ascii(text, name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_lose_their_marks() {
        assert_eq!(to_ascii_by_name("a\u{e9}", "latin1").unwrap(), "aAC");
        assert_eq!(to_ascii_by_number("x", 8).unwrap(), "x");
        assert!(to_ascii("x", "UTF8").is_err() && to_ascii_by_number("x", 99).is_err());
    }
}
