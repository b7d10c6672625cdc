//! `money`: amounts in hundredths, as `$1,234.56`.

use common::sqlstate::SqlState;

use crate::error::ValueError;
use crate::text::whitespace::{is_space, trim};

const SYMBOL: &str = "$";
/// Digits after the point.
const FRACTION: usize = 2;

/// Reads an amount: a prefix with the sign and the currency symbol, a number in which commas are
/// ignored, and a suffix that may hold the sign too.
pub fn parse(text: &str) -> Result<i64, ValueError> {
    let overflow = || {
        ValueError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("value \"{text}\" is out of range for type money"),
        )
    };
    let signed = after_symbol(text);
    let (cents, suffix) =
        leading_cents(after_symbol(signed.strip_prefix(['+', '-', '(']).unwrap_or(signed)));
    let negative = 0_i64.checked_sub_unsigned(cents).ok_or_else(overflow)?;
    if !suffix.bytes().all(|byte| b"+-)$".contains(&byte) || is_space(byte)) {
        return Err(ValueError::syntax("money", text));
    }
    if signed.starts_with(['-', '(']) || suffix.contains('-') {
        Ok(negative)
    } else {
        negative.checked_neg().ok_or_else(overflow)
    }
}

/// The text after an optional currency symbol and the whitespace around it.
fn after_symbol(text: &str) -> &str {
    let text = trim(text);
    trim(text.strip_prefix(SYMBOL).unwrap_or(text))
}

/// The number at the start of a text in cents, rounded half up and saturating, and the rest.
fn leading_cents(text: &str) -> (u64, &str) {
    let (whole, rest) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != ',').unwrap_or(text.len()));
    let mut fraction = [b'0'; FRACTION];
    let mut rest = match rest.strip_prefix('.') {
        Some(rest) => rest.trim_start_matches(','),
        None => rest,
    };
    for slot in &mut fraction {
        if let Some(digit @ b'0'..=b'9') = rest.bytes().next() {
            (*slot, rest) = (digit, rest[1..].trim_start_matches(','));
        }
    }
    let digits = whole.bytes().filter(u8::is_ascii_digit).chain(fraction);
    let cents = digits
        .fold(0_u64, |sum, digit| sum.saturating_mul(10).saturating_add(u64::from(digit - b'0')));
    let rounds_up = rest.starts_with(['5', '6', '7', '8', '9']);
    (
        cents.saturating_add(u64::from(rounds_up)),
        rest.trim_start_matches(|c: char| c.is_ascii_digit()),
    )
}

/// Appends the text of an amount.
pub fn write(amount: i64, out: &mut Vec<u8>) {
    if amount < 0 {
        out.push(b'-');
    }
    out.extend_from_slice(SYMBOL.as_bytes());
    let digits = format!("{:03}", amount.unsigned_abs());
    let (whole, fraction) = digits.split_at(digits.len() - FRACTION);
    for (at, digit) in whole.bytes().enumerate() {
        if at > 0 && (whole.len() - at) % 3 == 0 {
            out.push(b',');
        }
        out.push(digit);
    }
    out.push(b'.');
    out.extend_from_slice(fraction.as_bytes());
}

const SMALL: [&str; 20] = [
    "zero",
    "one",
    "two",
    "three",
    "four",
    "five",
    "six",
    "seven",
    "eight",
    "nine",
    "ten",
    "eleven",
    "twelve",
    "thirteen",
    "fourteen",
    "fifteen",
    "sixteen",
    "seventeen",
    "eighteen",
    "nineteen",
];
const TENS: [&str; 10] =
    ["", "", "twenty", "thirty", "forty", "fifty", "sixty", "seventy", "eighty", "ninety"];
/// The groups of three digits, the largest first.
const GROUPS: [(&str, u32); 5] =
    [("quadrillion", 5), ("trillion", 4), ("billion", 3), ("million", 2), ("thousand", 1)];

fn below_hundred(number: u64) -> String {
    match (number / 10, number % 10) {
        (0 | 1, _) => SMALL[number as usize % 20].to_owned(),
        (tens, 0) => TENS[tens as usize].to_owned(),
        (tens, ones) => format!("{} {}", TENS[tens as usize], SMALL[ones as usize]),
    }
}

/// A number of three digits.
fn below_thousand(number: u64) -> String {
    let (hundreds, rest) = (number / 100, number % 100);
    match (hundreds, rest) {
        (0, rest) => below_hundred(rest),
        (hundreds, 0) => format!("{} hundred", SMALL[hundreds as usize]),
        (hundreds, 1..20) => {
            format!("{} hundred and {}", SMALL[hundreds as usize], below_hundred(rest))
        }
        (hundreds, rest) => format!("{} hundred {}", SMALL[hundreds as usize], below_hundred(rest)),
    }
}

/// An amount in English words, with PostgreSQL's second space after round thousands.
pub fn words(amount: i64) -> String {
    let size = amount.unsigned_abs();
    let (dollars, cents) = (size / 100, size % 100);
    let mut text = if amount < 0 { "minus ".to_owned() } else { String::new() };
    for (group, scale) in GROUPS {
        let number = dollars / 1000_u64.pow(scale) % 1000;
        if number > 0 {
            text.push_str(&format!("{} {group} ", below_thousand(number)));
        }
    }
    if dollars == 0 || dollars % 1000 > 0 {
        text.push_str(&below_thousand(dollars % 1000));
    }
    let unit = |count: u64, one: &str| if count == 1 { one.to_owned() } else { format!("{one}s") };
    text.push_str(&format!(
        " {} and {} {}",
        unit(dollars, "dollar"),
        below_hundred(cents),
        unit(cents, "cent")
    ));
    let (first, rest) = text.split_at(1);
    format!("{}{rest}", first.to_uppercase())
}
