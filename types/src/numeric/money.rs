//! `money`: amounts in hundredths, as `$1,234.56`.

use common::sqlstate::SqlState;

use crate::error::ValueError;
use crate::text::whitespace::is_space;

const SYMBOL: &str = "$";
/// Digits behind the point.
const FRACTION: usize = 2;

/// Reads an amount: a number with its sign, the currency's symbol, separators of thousands and parentheses wherever they may stand.
pub fn parse(text: &str) -> Result<i64, ValueError> {
    let overflow = || ValueError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("value \"{text}\" is out of range for type money"));
    let trim = |text: &'_ str| text.trim_start_matches(|c: char| c.is_ascii() && is_space(c as u8)).len();
    let behind = |rest: &'_ str| rest.len() - trim(rest);
    let mut rest = text;
    let mut is_negative = false;
    rest = &rest[behind(rest)..];
    rest = rest.strip_prefix(SYMBOL).unwrap_or(rest);
    rest = &rest[behind(rest)..];
    if let Some(unsigned) = rest.strip_prefix(['-', '(']) {
        (rest, is_negative) = (unsigned, true);
    } else {
        rest = rest.strip_prefix('+').unwrap_or(rest);
    }
    rest = &rest[behind(rest)..];
    rest = rest.strip_prefix(SYMBOL).unwrap_or(rest);
    rest = &rest[behind(rest)..];
    // Counted below zero, where there is one value more.
    let (mut value, mut decimals, mut has_point) = (0_i64, 0, false);
    while let Some(byte) = rest.bytes().next() {
        match byte {
            b'0'..=b'9' if !has_point || decimals < FRACTION => {
                value = value.checked_mul(10).and_then(|v| v.checked_sub(i64::from(byte - b'0'))).ok_or_else(overflow)?;
                decimals += usize::from(has_point);
            }
            b'.' if !has_point => has_point = true,
            b',' => {}
            _ => break,
        }
        rest = &rest[1..];
    }
    if matches!(rest.bytes().next(), Some(b'5'..=b'9')) {
        value = value.checked_sub(1).ok_or_else(overflow)?;
    }
    for _ in decimals..FRACTION {
        value = value.checked_mul(10).ok_or_else(overflow)?;
    }
    for c in rest.trim_start_matches(|c: char| c.is_ascii_digit()).chars() {
        match c {
            '-' => is_negative = true,
            ')' | '+' | '$' => {}
            c if c.is_ascii() && is_space(c as u8) => {}
            _ => return Err(ValueError::syntax("money", text)),
        }
    }
    if is_negative { Ok(value) } else { value.checked_neg().ok_or_else(overflow) }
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
const TENS: [&str; 10] = ["", "", "twenty", "thirty", "forty", "fifty", "sixty", "seventy", "eighty", "ninety"];
/// The groups of three digits, the largest first.
const GROUPS: [(&str, u32); 5] = [("quadrillion", 5), ("trillion", 4), ("billion", 3), ("million", 2), ("thousand", 1)];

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
        (hundreds, 1..20) => format!("{} hundred and {}", SMALL[hundreds as usize], below_hundred(rest)),
        (hundreds, rest) => format!("{} hundred {}", SMALL[hundreds as usize], below_hundred(rest)),
    }
}

/// An amount in English words, with PostgreSQL's second blank behind round thousands.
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
    text.push_str(&format!(" {} and {} {}", unit(dollars, "dollar"), below_hundred(cents), unit(cents, "cent")));
    let (first, rest) = text.split_at(1);
    format!("{}{rest}", first.to_uppercase())
}
