//! Templates of `to_date` and `to_timestamp`, compiled into the steps that read a text.
//!
//! All that depends on the template alone is decided here: where `FX` applies, which numbers have a
//! fixed width, which slot each field fills, and which fields cannot be read.

use std::cell::RefCell;
use std::rc::Rc;

use common::sqlstate::SqlState;

use crate::datetime::calendar::{MONTHS, MONTHS_SHORT, WEEKDAYS};
use crate::error::ValueError;
use crate::format::date_keywords::{Key, ROMAN_MONTHS, date_template};
use crate::format::template::{Keyword, Modifiers, Node, TemplateCache};

const WEEKDAYS_SHORT: [&str; 7] = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"];

/// Whose rules apply to the text between fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rules {
    /// Those of `to_timestamp`: it need not match.
    Lenient,
    /// Those of the SQL standard, for jsonpath: it has to match, and text and template have to end
    /// together.
    Standard,
}

/// One step of reading.
#[derive(Debug)]
pub(super) enum Step {
    /// Any amount of whitespace.
    Whitespace,
    /// One space or punctuation character, if there is one.
    Separator,
    /// Any character, unless surplus whitespace has replaced it.
    Filler,
    AnyCharacter,
    /// This character, and what the error calls it.
    Exactly(char, &'static str),
    Field(Field),
    /// `FX`, which reads nothing.
    Nothing,
    /// A mistake in the template, which counts only if the text reaches it.
    Fail(ValueError),
}

/// A field and how it is written.
#[derive(Debug)]
pub(super) struct Field {
    pub(super) keyword: &'static Keyword<Key>,
    /// `None` for the quarter, which is read and ignored.
    pub(super) slot: Option<Slot>,
    pub(super) syntax: Syntax,
    /// Whether whitespace around it is skipped.
    pub(super) is_padded: bool,
    /// Whether an ordinal suffix follows.
    pub(super) has_suffix: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Syntax {
    /// One of these words, and the value of the first.
    Word(&'static [&'static str], i32),
    /// An integer of any length, of which errors quote this much.
    Delimited(usize),
    /// An integer of exactly this length, because digits follow it.
    Fixed(usize),
    /// `2,024`.
    Thousands,
}

/// What a field says. Fields that say the same thing share a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Slot {
    BeforeChrist,
    Century,
    Year,
    Month,
    Day,
    DayOfYear,
    Week,
    WeekOfMonth,
    /// 1 is Sunday.
    Weekday,
    IsoWeek,
    IsoDayOfYear,
    Julian,
    Afternoon,
    Hour,
    Minute,
    Second,
    SecondOfDay,
    Millisecond,
    Microsecond,
    ZoneHour,
    ZoneMinute,
}

impl Slot {
    pub(super) const COUNT: usize = Self::ZoneMinute as usize + 1;
}

/// 22007.
pub(super) fn refused(message: String, detail: Option<String>, hint: Option<&str>) -> ValueError {
    ValueError::Other {
        sqlstate: SqlState::INVALID_DATETIME_FORMAT,
        message,
        detail,
        hint: hint.map(str::to_owned),
    }
}

/// The steps of a template.
pub(super) fn steps(template: &str, rules: Rules) -> Rc<Vec<Step>> {
    thread_local! {
        static CACHES: RefCell<[TemplateCache<Vec<Step>>; 2]> =
            const { RefCell::new([TemplateCache::new(), TemplateCache::new()]) };
    }
    let compiled = |text: &str| Ok::<_, !>(compile(&date_template(text), rules));
    let Ok(steps) =
        CACHES.with_borrow_mut(|caches| caches[rules as usize].find(template, compiled));
    steps
}

fn compile(nodes: &[Node<Key>], rules: Rules) -> Vec<Step> {
    let key_of =
        |node: &Node<Key>| if let Node::Key(keyword, _) = node { Some(keyword.key) } else { None };
    let lenient_nodes = if rules == Rules::Lenient {
        nodes.iter().take_while(|node| key_of(node) != Some(Key::Exact)).count()
    } else {
        0
    };
    let calendar = nodes.iter().find_map(|node| key_of(node)?.date_mode());
    let step = |(at, node): (usize, &Node<Key>)| match *node {
        Node::Space(c) | Node::Separator(c) if rules == Rules::Standard => {
            Step::Exactly(c, "separator")
        }
        Node::Char(c) if rules == Rules::Standard => Step::Exactly(c, "character"),
        Node::Space(_) | Node::Separator(_) if at < lenient_nodes => Step::Separator,
        Node::Char(_) if at < lenient_nodes => Step::Filler,
        Node::Space(_) | Node::Separator(_) | Node::Char(_) => Step::AnyCharacter,
        Node::Key(keyword, _)
            if keyword.key.date_mode().is_some_and(|mode| Some(mode) != calendar) =>
        {
            let hint =
                "Do not mix Gregorian and ISO week date conventions in a formatting template.";
            Step::Fail(refused(
                "invalid combination of date conventions".to_owned(),
                None,
                Some(hint),
            ))
        }
        Node::Key(keyword, modifiers) => {
            field(keyword, modifiers, nodes.get(at + 1), at < lenient_nodes)
        }
    };
    let leading = (lenient_nodes > 0 && key_of(&nodes[0]).is_none()).then_some(Step::Whitespace);
    leading.into_iter().chain(nodes.iter().enumerate().map(step)).collect()
}

fn field(
    keyword: &'static Keyword<Key>,
    modifiers: Modifiers,
    next: Option<&Node<Key>>,
    is_padded: bool,
) -> Step {
    let digits_follow = match next {
        Some(Node::Key(next, _)) => next.key.is_digits(),
        Some(Node::Char(c)) => c.is_ascii_digit(),
        Some(Node::Separator(_) | Node::Space(_)) | None => false,
    };
    let is_fixed = digits_follow && !modifiers.fill && modifiers.ordinal.is_none();
    let number = |slot: Slot, width: usize| {
        (Some(slot), if is_fixed { Syntax::Fixed(width) } else { Syntax::Delimited(width) })
    };
    let word = |slot: Slot, words: &'static [&'static str], first: i32| {
        (Some(slot), Syntax::Word(words, first))
    };
    let (slot, syntax) = match keyword.key {
        Key::Era(_, true) => word(Slot::BeforeChrist, &["a.d.", "b.c."], 0),
        Key::Era(_, false) => word(Slot::BeforeChrist, &["ad", "bc"], 0),
        Key::HalfOfDay(_, true) => word(Slot::Afternoon, &["a.m.", "p.m."], 0),
        Key::HalfOfDay(_, false) => word(Slot::Afternoon, &["am", "pm"], 0),
        Key::MonthName(_) => word(Slot::Month, &MONTHS, 1),
        Key::MonthShort(_) => word(Slot::Month, &MONTHS_SHORT, 1),
        Key::RomanMonth(_) => word(Slot::Month, &ROMAN_MONTHS, 1),
        Key::DayName(_) => word(Slot::Weekday, &WEEKDAYS, 0),
        Key::DayShort(_) => word(Slot::Weekday, &WEEKDAYS_SHORT, 0),
        Key::YearWithComma => (Some(Slot::Year), Syntax::Thousands),
        Key::Year(digits) | Key::IsoYear(digits) => number(Slot::Year, usize::from(digits)),
        Key::Century => number(Slot::Century, 2),
        Key::Quarter => (None, number(Slot::Month, 1).1),
        Key::Month => number(Slot::Month, 2),
        Key::Day => number(Slot::Day, 2),
        Key::DayOfYear => number(Slot::DayOfYear, 3),
        Key::IsoDayOfYear => number(Slot::IsoDayOfYear, 3),
        Key::Week => number(Slot::Week, 2),
        Key::IsoWeek => number(Slot::IsoWeek, 2),
        Key::WeekOfMonth => number(Slot::WeekOfMonth, 1),
        Key::Weekday | Key::IsoWeekday => number(Slot::Weekday, 1),
        Key::Julian => number(Slot::Julian, 1),
        Key::Hour12 | Key::Hour24 => number(Slot::Hour, 2),
        Key::Minute => number(Slot::Minute, 2),
        Key::Second => number(Slot::Second, 2),
        Key::SecondOfDay => number(Slot::SecondOfDay, keyword.name.len()),
        Key::Millisecond => number(Slot::Millisecond, 3),
        Key::Microsecond => number(Slot::Microsecond, 6),
        Key::Fraction(digits) => number(Slot::Microsecond, usize::from(digits)),
        Key::ZoneHour => number(Slot::ZoneHour, 2),
        Key::ZoneMinute => number(Slot::ZoneMinute, 2),
        Key::Exact => return Step::Nothing,
        Key::Zone(_) | Key::Offset => {
            let message =
                format!("formatting field \"{}\" is only supported in to_char", keyword.name);
            return Step::Fail(ValueError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
    };
    let takes_suffix = !matches!(syntax, Syntax::Word(..))
        && !matches!(keyword.key, Key::ZoneHour | Key::ZoneMinute);
    Step::Field(Field {
        keyword,
        slot,
        syntax,
        is_padded,
        has_suffix: takes_suffix && modifiers.ordinal.is_some(),
    })
}
