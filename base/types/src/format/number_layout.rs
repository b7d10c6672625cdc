//! Where the digits and the sign of a number go among the columns of a template.
//!
//! The number is aligned at the decimal point. Everything else follows from four positions that are
//! computed once: the first column of the number, the first of its zero padding, its last
//! significant character, and the columns that the sign is attached to. For -12.5 in `9099.99PR`:
//!
//! | Column | 0 | 1 | 2 | 3 | 4 | 5 | 6 |
//! | --- | --- | --- | --- | --- | --- | --- | --- |
//! | Cell | padding | `0` | `1` | `2` | `.` | `5` | `0` |
//! | Sign | | `<` before | | | | | `>` after |

use crate::format::number_template::{Key, NumberTemplate};

/// The content of a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cell {
    /// A space, or nothing in fill mode.
    Padding,
    /// A character of the number, which a group separator may follow.
    Digit(char),
    /// A character that no group separator follows.
    Mark(char),
    /// The number has no more characters, and the output ends here.
    End,
}

/// A number aligned to a template.
pub(super) struct Layout {
    pub(super) is_negative: bool,
    /// The number without its sign, or `#`s if it does not fit.
    pub(super) text: String,
    /// The column of the first character of `text`.
    start: usize,
    /// The first column that is not padding.
    visible_from: usize,
    /// In fill mode, how much of `text` remains without the fraction's trailing zeros.
    trimmed_length: Option<usize>,
    /// What replaces the integer part of a number below 1.
    lone_zero: Option<Cell>,
    /// The sign before a column, and the sign after one.
    pub(super) prefix: Option<(usize, char)>,
    pub(super) suffix: Option<(usize, char)>,
}

impl Layout {
    /// Aligns a number that is already rounded to `fraction_digits`, which for a float may be fewer
    /// than the template has.
    pub(super) fn new(number: &str, fraction_digits: usize, template: &NumberTemplate) -> Self {
        let unsigned = number.trim_start_matches('-');
        let (text, start) = match template
            .integer_digits
            .checked_sub(unsigned.find('.').unwrap_or(unsigned.len()))
        {
            Some(start) => (unsigned.to_owned(), start),
            None => (
                format!("{}.{}", "#".repeat(template.integer_digits), "#".repeat(fraction_digits)),
                0,
            ),
        };
        let trimmed_length = (template.has(Key::Fill)
            && template.has(Key::Point)
            && text.contains('.'))
        .then(|| {
            let required = (template.digits_to_last_zero + 1).saturating_sub(start);
            text.trim_end_matches('0').len().max(required).min(text.len())
        });
        // 0.5 is written `.5`; but in fill mode 0.0 would be a bare point, and is written `0.`.
        let is_below_one =
            text.starts_with('0') && fraction_digits > 0 && template.zero_padding_from.is_none();
        let lone_zero = is_below_one.then(|| {
            if trimmed_length == Some("0.".len()) { Cell::Mark('0') } else { Cell::Padding }
        });
        let visible_from = match lone_zero {
            Some(Cell::Padding) => start + 1,
            _ => template.zero_padding_from.map_or(start, |column| column.min(start)),
        };
        let is_negative = number.starts_with('-');
        let mut layout = Self {
            is_negative,
            text,
            start,
            visible_from,
            trimmed_length,
            lone_zero,
            prefix: None,
            suffix: None,
        };
        layout.attach_sign(
            template.integer_digits + usize::from(template.has(Key::Point)) + fraction_digits,
            template,
        );
        layout
    }

    fn attach_sign(&mut self, width: usize, template: &NumberTemplate) {
        let choose = |negative: char, positive: char| {
            Some(if self.is_negative { negative } else { positive })
        };
        let is_compact = template.has(Key::Fill) && !self.is_negative;
        let has_own_column = template.has(Key::Minus) || template.has(Key::PlusMinus);
        let has_brackets = template.has(Key::Bracket)
            && (!is_compact || has_own_column || template.has(Key::Plus));
        let (before, after) = match (template.has(Key::AnchoredSign), has_brackets) {
            (true, _) if template.sign_leads => (choose('-', '+'), None),
            (true, _) => (None, choose('-', '+')),
            (false, true) => (choose('<', ' '), choose('>', ' ')),
            (false, false) => (choose('-', ' ').filter(|_| !is_compact), None),
        };
        self.prefix = before.filter(|_| !has_own_column).map(|sign| (self.visible_from, sign));
        // With `MI` or `SG` after `PR`, a number that fills all columns has its closing bracket
        // before the last one, or none if that is the last significant digit.
        let end = width.saturating_sub(usize::from(has_own_column && self.start == 0));
        let last_column = end
            .checked_sub(1)
            .filter(|_| self.trimmed_length != Some(end.saturating_sub(self.start) + 1));
        self.suffix = last_column.zip(after);
    }

    /// The content of a column that has the pattern `key`.
    pub(super) fn cell(&self, column: usize, key: Key) -> Cell {
        let Some(index) = column.checked_sub(self.start) else {
            return if column < self.visible_from { Cell::Padding } else { Cell::Digit('0') };
        };
        let is_trimmed =
            key != Key::Zero && self.trimmed_length.is_some_and(|length| index >= length);
        match (self.text.as_bytes().get(index), self.lone_zero) {
            _ if is_trimmed => Cell::Padding,
            (_, Some(cell)) if index == 0 => cell,
            (Some(b'.'), _) => Cell::Mark('.'),
            (Some(digit), _) => Cell::Digit(char::from(*digit)),
            (None, _) => Cell::End,
        }
    }
}
