//! `to_number`.
//!
//! Each item of the template consumes its share of the text, and the sign, digits and point among
//! what is consumed make up the number. Text that does not match is skipped, not rejected.

use std::iter::Peekable;
use std::str::Chars;

use common::datum::Datum;
use common::numeric::Numeric;
use common::sqlstate::SqlState;
use common::types::SqlType;

use crate::error::ValueError;
use crate::format::number_template::{Item, Key, Notation, NumberTemplate, number_template};
use crate::numeric::decimal;
use crate::numeric::input::parse_numeric;
use crate::value::typmod::apply_typmod;

type Input<'a> = Peekable<Chars<'a>>;

/// `to_number(text, text)`; `None` is NULL: for an empty template.
pub fn to_number(text: &str, template: &str) -> Result<Option<Numeric>, ValueError> {
    if template.is_empty() {
        return Ok(None);
    }
    let template = number_template(template)?;
    if template.notation != Notation::Positional {
        let name = if template.notation == Notation::Roman { "RN" } else { "EEEE" };
        return Err(ValueError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("\"{name}\" not supported for input"),
        ));
    }
    let Literal { sign, integer, fraction } = extract(text, &template);
    let fraction = fraction.unwrap_or_default();
    let point = if fraction.is_empty() { "" } else { "." };
    let number = parse_numeric(&format!("{}{integer}{point}{fraction}", sign.unwrap_or(' ')))?;
    let precision = u16::try_from(template.integer_digits + fraction.len()).unwrap_or(u16::MAX);
    let ty = SqlType::numeric(precision, i16::try_from(fraction.len()).unwrap_or(i16::MAX));
    let Datum::Numeric(number) = apply_typmod(Datum::Numeric(number), ty, false)? else {
        return Ok(None);
    };
    if !template.has(Key::Shift) {
        return Ok(Some(number));
    }
    let exponent = -i64::try_from(template.shift).unwrap_or(i64::MAX);
    decimal::mul(&number, &decimal::pow(&Numeric::from(10_i64), &Numeric::from(exponent))?)
        .map(Some)
}

/// The parts of the number that have been found.
#[derive(Default)]
struct Literal {
    sign: Option<char>,
    integer: String,
    /// `None` before the point.
    fraction: Option<String>,
}

fn extract(text: &str, template: &NumberTemplate) -> Literal {
    let (mut input, mut literal) = (text.chars().peekable(), Literal::default());
    let skip_decoration = |input: &mut Input<'_>| {
        _ = input.next_if(|c| !matches!(c, '0'..='9' | '.' | ',' | '+' | '-'))
    };
    for item in &template.items {
        match *item {
            Item::Literal(_) => _ = input.next(),
            Item::Pattern(key @ (Key::Nine | Key::Zero | Key::Point)) => {
                literal.read_column(key, &mut input, template)
            }
            Item::Pattern(Key::Comma) if !template.has(Key::Fill) => _ = input.next_if_eq(&','),
            Item::Pattern(Key::Currency) => skip_decoration(&mut input),
            Item::Pattern(Key::Ending(_)) if !template.has(Key::Point) => {
                (0..2).for_each(|_| skip_decoration(&mut input))
            }
            Item::Pattern(key @ (Key::Minus | Key::Plus | Key::PlusMinus)) => {
                match input.next_if(|c| {
                    matches!(
                        (key, c),
                        (Key::Minus | Key::PlusMinus, '-') | (Key::Plus | Key::PlusMinus, '+')
                    )
                }) {
                    Some(sign) => literal.sign = Some(sign),
                    None => skip_decoration(&mut input),
                }
            }
            Item::Pattern(_) => {}
        }
    }
    literal
}

impl Literal {
    fn has_digits(&self) -> bool {
        !self.integer.is_empty() || self.fraction.as_ref().is_some_and(|digits| !digits.is_empty())
    }

    /// A column takes one character. A space may come before it, and a sign that is attached to the
    /// number on either side.
    fn read_column(&mut self, key: Key, input: &mut Input<'_>, template: &NumberTemplate) {
        input.next_if_eq(&' ');
        if key != Key::Point && self.sign.is_none() && !self.has_digits() {
            let opening = input
                .next_if(|c| matches!(c, '+' | '-') || *c == '<' && template.has(Key::Bracket));
            self.sign = opening.map(|c| if c == '+' { '+' } else { '-' });
        }
        let closing = match (input.next(), &mut self.fraction) {
            (Some('0'..='9'), Some(digits)) if digits.len() == template.fraction_digits => return,
            (Some(digit @ '0'..='9'), fraction) => {
                fraction.as_mut().unwrap_or(&mut self.integer).push(digit);
                None
            }
            (Some('.'), fraction @ None) if template.has(Key::Point) => {
                *fraction = Some(String::new());
                None
            }
            // The number is shorter than the template, so the sign of `MI`, `PL` or `SG` comes
            // early.
            (Some(sign @ ('+' | '-')), _)
                if [Key::Minus, Key::Plus, Key::PlusMinus]
                    .into_iter()
                    .any(|key| template.has(key)) =>
            {
                Some(sign)
            }
            _ => return,
        };
        if self.sign.is_none() && self.has_digits() {
            self.sign = closing.or_else(|| {
                input.next_if(|c| matches!(c, '+' | '-') && template.has(Key::AnchoredSign))
            });
        }
    }
}
