//! The names and numbers of character sets, as `pg_encoding_to_char` and `pg_char_to_encoding`
//! answer them.

/// The names by number.
const NAMES: [&str; 42] = [
    "SQL_ASCII",
    "EUC_JP",
    "EUC_CN",
    "EUC_KR",
    "EUC_TW",
    "EUC_JIS_2004",
    "UTF8",
    "MULE_INTERNAL",
    "LATIN1",
    "LATIN2",
    "LATIN3",
    "LATIN4",
    "LATIN5",
    "LATIN6",
    "LATIN7",
    "LATIN8",
    "LATIN9",
    "LATIN10",
    "WIN1256",
    "WIN1258",
    "WIN866",
    "WIN874",
    "KOI8R",
    "WIN1251",
    "WIN1252",
    "ISO_8859_5",
    "ISO_8859_6",
    "ISO_8859_7",
    "ISO_8859_8",
    "WIN1250",
    "WIN1253",
    "WIN1254",
    "WIN1255",
    "WIN1257",
    "KOI8U",
    "SJIS",
    "BIG5",
    "GBK",
    "UHC",
    "GB18030",
    "JOHAB",
    "SHIFT_JIS_2004",
];

/// Other names, without anything but letters and digits, and the names that they mean.
const ALIASES: &[(&str, &str)] = &[
    ("abc", "WIN1258"),
    ("alt", "WIN866"),
    ("iso88591", "LATIN1"),
    ("iso885910", "LATIN6"),
    ("iso885913", "LATIN7"),
    ("iso885914", "LATIN8"),
    ("iso885915", "LATIN9"),
    ("iso885916", "LATIN10"),
    ("iso88592", "LATIN2"),
    ("iso88593", "LATIN3"),
    ("iso88594", "LATIN4"),
    ("iso88599", "LATIN5"),
    ("koi8", "KOI8R"),
    ("mskanji", "SJIS"),
    ("shiftjis", "SJIS"),
    ("tcvn", "WIN1258"),
    ("tcvn5712", "WIN1258"),
    ("unicode", "UTF8"),
    ("vscii", "WIN1258"),
    ("win", "WIN1251"),
    ("win932", "SJIS"),
    ("win936", "GBK"),
    ("win949", "UHC"),
    ("win950", "BIG5"),
    ("windows1250", "WIN1250"),
    ("windows1251", "WIN1251"),
    ("windows1252", "WIN1252"),
    ("windows1253", "WIN1253"),
    ("windows1254", "WIN1254"),
    ("windows1255", "WIN1255"),
    ("windows1256", "WIN1256"),
    ("windows1257", "WIN1257"),
    ("windows1258", "WIN1258"),
    ("windows866", "WIN866"),
    ("windows874", "WIN874"),
    ("windows932", "SJIS"),
    ("windows936", "GBK"),
    ("windows949", "UHC"),
    ("windows950", "BIG5"),
];

/// The number of UTF8, the only encoding of databases.
pub const UTF8: i32 = 6;

/// The name of an encoding; empty when there is none of that number.
pub fn name(number: i32) -> &'static str {
    usize::try_from(number).ok().and_then(|at| NAMES.get(at).copied()).unwrap_or("")
}

/// The number of an encoding by any of its names; -1 when there is none.
pub fn number(name: &str) -> i32 {
    let plain = |name: &str| {
        name.chars().filter(char::is_ascii_alphanumeric).collect::<String>().to_ascii_lowercase()
    };
    let wanted = plain(name);
    let wanted =
        ALIASES.iter().find(|(alias, _)| *alias == wanted).map_or(wanted, |(_, name)| plain(name));
    NAMES
        .iter()
        .position(|name| plain(name) == wanted)
        .and_then(|at| i32::try_from(at).ok())
        .unwrap_or(-1)
}

/// `pg_encoding_max_length`: the most bytes that a character takes; `None` when there is no such
/// encoding.
pub fn max_length(number: i32) -> Option<i32> {
    Some(match number {
        0 | 8..=34 => 1,
        1 | 2 | 3 | 5 => 3,
        4 | 6 | 7 | 39 => 4,
        35..=38 | 41 => 2,
        40 => 3,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_lead_to_numbers_and_back() {
        for at in 0..42 {
            assert_eq!(number(name(at)), at);
        }
        assert_eq!(number("utf-8"), UTF8);
        assert_eq!(number("Windows-1252"), 24);
        assert_eq!(number("ISO 8859 15"), 16);
        assert_eq!(number("ebcdic"), -1);
        assert_eq!(name(99), "");
    }
}
