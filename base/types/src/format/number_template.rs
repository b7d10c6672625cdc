//! Templates of numbers, checked and summarised once for `to_char` and `to_number`.

use std::cell::RefCell;
use std::rc::Rc;

use common::sqlstate::SqlState;

use crate::error::ValueError;
use crate::format::template::{Keyword, Kind, Node, Ordinal, TemplateCache, parse};

/// A pattern of a template. The locale is always C, so `D` and `G` are the same as `.` and `,`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Key {
    Comma,
    Point,
    Zero,
    Nine,
    /// `B`, which has no effect.
    Blank,
    /// `C` and `SP`, which have none either.
    Ignored,
    Exponent,
    Fill,
    Currency,
    Minus,
    Plus,
    Bracket,
    UpperRoman,
    LowerRoman,
    PlusMinus,
    /// `S`: a sign that stays next to the digits.
    AnchoredSign,
    Ending(Ordinal),
    Shift,
}

use Key::{
    AnchoredSign, Blank, Bracket, Comma, Currency, Ending, Exponent, Fill, Ignored, LowerRoman,
    Minus, Nine, Plus, PlusMinus, Point, Shift, UpperRoman, Zero,
};

macro_rules! keywords {
    ($($name:literal $key:expr;)*) => { &[$(Keyword { name: $name, key: $key }),*] };
}

/// A keyword comes before the shorter ones that it begins with.
#[rustfmt::skip]
static KEYWORDS: &[Keyword<Key>] = keywords! {
    "9" Nine; "0" Zero;
    "." Point; "D" Point; "d" Point;
    "," Comma; "G" Comma; "g" Comma;
    "MI" Minus; "mi" Minus; "PL" Plus; "pl" Plus; "SG" PlusMinus; "sg" PlusMinus; "PR" Bracket;
    "pr" Bracket;
    "SP" Ignored; "sp" Ignored; "C" Ignored; "c" Ignored; "B" Blank; "b" Blank;
    "S" AnchoredSign; "s" AnchoredSign;
    "FM" Fill; "fm" Fill; "L" Currency; "l" Currency; "V" Shift; "v" Shift;
    "TH" Ending(Ordinal::Upper); "th" Ending(Ordinal::Lower);
    "RN" UpperRoman; "rn" LowerRoman; "EEEE" Exponent; "eeee" Exponent;
};

/// A pattern, the patterns that must not come before it, and the error if one does.
const CONFLICTS: &[(Key, &[Key], &str)] = &[
    (Nine, &[Bracket], r#""9" must be ahead of "PR""#),
    (Zero, &[Bracket], r#""0" must be ahead of "PR""#),
    (Point, &[Point], "multiple decimal points"),
    (Point, &[Shift], r#"cannot use "V" and decimal point together"#),
    (Shift, &[Point], r#"cannot use "V" and decimal point together"#),
    (AnchoredSign, &[AnchoredSign], r#"cannot use "S" twice"#),
    (
        AnchoredSign,
        &[Plus, Minus, PlusMinus, Bracket],
        r#"cannot use "S" and "PL"/"MI"/"SG"/"PR" together"#,
    ),
    (Minus, &[AnchoredSign], r#"cannot use "S" and "MI" together"#),
    (Plus, &[AnchoredSign], r#"cannot use "S" and "PL" together"#),
    (PlusMinus, &[AnchoredSign], r#"cannot use "S" and "SG" together"#),
    (
        Bracket,
        &[AnchoredSign, Plus, Minus, PlusMinus],
        r#"cannot use "PR" and "S"/"PL"/"MI"/"SG" together"#,
    ),
];

/// The patterns that rule out `EEEE`.
const NOT_WITH_EXPONENT: &[Key] =
    &[AnchoredSign, Bracket, Minus, Plus, PlusMinus, Blank, Fill, UpperRoman, LowerRoman, Shift];

/// A part of a template.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Item {
    Pattern(Key),
    Literal(char),
}

/// How the number as a whole is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Notation {
    Positional,
    Roman,
    Scientific,
}

/// A checked template. A *column* is a `9`, a `0` or the decimal point; columns count from 0.
#[derive(Debug)]
pub(crate) struct NumberTemplate {
    pub(crate) items: Vec<Item>,
    pub(crate) notation: Notation,
    /// The columns before the point.
    pub(crate) integer_digits: usize,
    /// The columns after it.
    pub(crate) fraction_digits: usize,
    /// The power of ten that `V` multiplies by.
    pub(crate) shift: usize,
    /// The column from which an integer part is padded with zeros.
    pub(crate) zero_padding_from: Option<usize>,
    /// The number of digit columns up to and including the last `0`.
    pub(crate) digits_to_last_zero: usize,
    /// Whether `S` comes before the last integer digit.
    pub(crate) sign_leads: bool,
    /// The patterns that occur, once each.
    used: Vec<Key>,
}

impl NumberTemplate {
    /// Whether the pattern occurs.
    pub(crate) fn has(&self, key: Key) -> bool {
        self.used.contains(&key)
    }

    fn new(text: &str) -> Result<Self, ValueError> {
        let item = |node: Node<Key>| match node {
            Node::Key(keyword, _) => Item::Pattern(keyword.key),
            Node::Separator(c) | Node::Space(c) | Node::Char(c) => Item::Literal(c),
        };
        let items: Vec<Item> = parse(text, KEYWORDS, Kind::Numbers).into_iter().map(item).collect();
        let keys: Vec<Key> = items
            .iter()
            .filter_map(|item| if let Item::Pattern(key) = item { Some(*key) } else { None })
            .collect();
        let used = check(&keys)?;

        let position = |key: Key| keys.iter().position(|found| *found == key);
        let (point, scaled_from) =
            (position(Point).unwrap_or(keys.len()), position(Shift).unwrap_or(keys.len()));
        let digits = |keys: &[Key]| keys.iter().filter(|key| matches!(key, Nine | Zero)).count();
        let nines_after_v =
            |end: usize| keys[..end].iter().skip(scaled_from).filter(|key| **key == Nine).count();
        let unscaled_digits_before = |end: usize| digits(&keys[..end]) - nines_after_v(end);
        let integer_digits = digits(&keys[..point]);
        let notation = match (
            used.contains(&Exponent),
            used.contains(&UpperRoman) || used.contains(&LowerRoman),
        ) {
            (true, _) => Notation::Scientific,
            (false, true) => Notation::Roman,
            (false, false) => Notation::Positional,
        };
        Ok(Self {
            items,
            notation,
            integer_digits,
            fraction_digits: digits(&keys[point..]),
            shift: nines_after_v(keys.len()),
            zero_padding_from: position(Zero).filter(|at| *at < point).map(unscaled_digits_before),
            digits_to_last_zero: keys
                .iter()
                .rposition(|key| *key == Zero)
                .map_or(0, |at| digits(&keys[..=at])),
            sign_leads: position(AnchoredSign)
                .is_some_and(|at| unscaled_digits_before(at) < integer_digits),
            used,
        })
    }
}

/// Reports the first pattern that conflicts with an earlier one, or returns the distinct patterns.
fn check(keys: &[Key]) -> Result<Vec<Key>, ValueError> {
    let mut earlier = Vec::new();
    for &key in keys {
        let follows = |others: &[Key]| others.iter().any(|other| earlier.contains(other));
        let conflict = if follows(&[Exponent]) {
            Some(if key == Exponent {
                r#"cannot use "EEEE" twice"#
            } else {
                r#""EEEE" must be the last pattern used"#
            })
        } else {
            CONFLICTS
                .iter()
                .find(|(later, others, _)| *later == key && follows(others))
                .map(|(.., message)| *message)
        };
        if let Some(message) = conflict {
            return Err(ValueError::new(SqlState::SYNTAX_ERROR, message));
        }
        if key == Exponent && follows(NOT_WITH_EXPONENT) {
            return Err(ValueError::Other {
                sqlstate: SqlState::SYNTAX_ERROR,
                message: r#""EEEE" is incompatible with other formats"#.to_owned(),
                detail: Some(
                    r#""EEEE" may only be used together with digit and decimal point patterns."#
                        .to_owned(),
                ),
                hint: None,
            });
        }
        // `B` counts only ahead of the digits.
        let is_void = key == Blank && follows(&[Nine, Zero]);
        if !is_void && !earlier.contains(&key) {
            earlier.push(key);
        }
    }
    Ok(earlier)
}

/// The template, parsed and checked.
pub(crate) fn number_template(template: &str) -> Result<Rc<NumberTemplate>, ValueError> {
    thread_local! {
        static CACHE: RefCell<TemplateCache<NumberTemplate>> =
            const { RefCell::new(TemplateCache::new()) };
    }
    CACHE.with_borrow_mut(|cache| cache.find(template, NumberTemplate::new))
}
