//! The character sets with one byte for each character, as tables of their upper halves.
//!
//! The tables come from `encoding_rs`, which follows web browsers. [`character`] corrects the
//! positions where PostgreSQL differs from them.

use std::sync::LazyLock;

use encoding_rs::Encoding;

const UPPER_HALF: u8 = 0x80;

/// PostgreSQL's names, and the library's labels.
const LABELS: [(&str, &str); 27] = [
    ("LATIN1", "iso-8859-1"),
    ("LATIN2", "iso-8859-2"),
    ("LATIN3", "iso-8859-3"),
    ("LATIN4", "iso-8859-4"),
    ("LATIN5", "iso-8859-9"),
    ("LATIN6", "iso-8859-10"),
    ("LATIN7", "iso-8859-13"),
    ("LATIN8", "iso-8859-14"),
    ("LATIN9", "iso-8859-15"),
    ("LATIN10", "iso-8859-16"),
    ("ISO_8859_5", "iso-8859-5"),
    ("ISO_8859_6", "iso-8859-6"),
    ("ISO_8859_7", "iso-8859-7"),
    ("ISO_8859_8", "iso-8859-8"),
    ("KOI8R", "koi8-r"),
    ("KOI8U", "koi8-u"),
    ("WIN866", "ibm866"),
    ("WIN874", "windows-874"),
    ("WIN1250", "windows-1250"),
    ("WIN1251", "windows-1251"),
    ("WIN1252", "windows-1252"),
    ("WIN1253", "windows-1253"),
    ("WIN1254", "windows-1254"),
    ("WIN1255", "windows-1255"),
    ("WIN1256", "windows-1256"),
    ("WIN1257", "windows-1257"),
    ("WIN1258", "windows-1258"),
];

static TABLES: LazyLock<Vec<SingleByte>> =
    LazyLock::new(|| LABELS.iter().map(|(name, label)| SingleByte::new(name, label)).collect());

/// The characters of the bytes from 0x80 on.
pub(super) struct SingleByte {
    by_byte: Vec<Option<char>>,
    /// Sorted.
    by_character: Vec<(char, u8)>,
}

/// The table of a character set, by PostgreSQL's own name for it.
pub(super) fn named(name: &str) -> Option<&'static SingleByte> {
    LABELS.iter().position(|(known, _)| *known == name).map(|at| &TABLES[at])
}

impl SingleByte {
    fn new(name: &str, label: &str) -> Self {
        let by_byte: Vec<Option<char>> =
            (UPPER_HALF..=u8::MAX).map(|byte| character(name, label, byte)).collect();
        let pairs = by_byte.iter().zip(UPPER_HALF..=u8::MAX);
        let mut by_character: Vec<(char, u8)> =
            pairs.filter_map(|(character, byte)| Some(((*character)?, byte))).collect();
        by_character.sort_unstable();
        Self { by_byte, by_character }
    }

    pub(super) fn decode(&self, byte: u8) -> Option<char> {
        self.by_byte[usize::from(byte.checked_sub(UPPER_HALF)?)]
    }

    pub(super) fn encode(&self, character: char) -> Option<u8> {
        self.by_character
            .binary_search_by_key(&character, |(known, _)| *known)
            .ok()
            .map(|at| self.by_character[at].1)
    }
}

fn character(name: &str, label: &str, byte: u8) -> Option<char> {
    match (name, byte) {
        // Browsers read these two as Windows code pages, which have letters where the standards
        // have control characters.
        ("LATIN1" | "LATIN5", ..0xa0) => return Some(char::from(byte)),
        // Browsers have two Belarusian letters here, and a Hebrew point there.
        ("KOI8U", 0xae) => return Some('\u{255d}'),
        ("KOI8U", 0xbe) => return Some('\u{256c}'),
        ("WIN1255", 0xca) => return None,
        _ => {}
    }
    let found = Encoding::for_label(label.as_bytes())?
        .decode_without_bom_handling_and_without_replacement(&[byte])?
        .chars()
        .next()?;
    // Browsers fill the gaps of Windows code pages with control characters.
    Some(found).filter(|found| !(name.starts_with("WIN") && found.is_control()))
}
