//! `tsvector`: distinct lexemes in byte order, each with its positions.
//!
//! Stored as it is sent: the number of lexemes (4 bytes), and for each its text, a zero byte, the
//! number of positions and the positions (2 bytes each).

use std::borrow::Cow;
use std::cmp::Reverse;
use std::fmt;

use common::sqlstate::SqlState;
use common::tasks::interrupt;

use crate::error::ValueError;
use crate::text_search::lexeme_text;
use crate::wire::Input;

/// The length of the longest lexeme.
pub const LEXEME_BYTES_MAX: usize = 2046;
/// Later words share this position.
pub const WORD_NUMBER_MAX: u16 = (1 << 14) - 1;
const POSITIONS_MAX: usize = 256;
const BYTES_MAX: usize = (1 << 20) - 1;
/// The letters of the weights, from weight 0 on.
pub const WEIGHTS: [char; 4] = ['D', 'C', 'B', 'A'];

/// The weight of a letter, in either case.
pub fn weight_of(letter: char) -> Option<u8> {
    WEIGHTS
        .into_iter()
        .zip(0..)
        .find(|(known, _)| known.eq_ignore_ascii_case(&letter))
        .map(|(_, weight)| weight)
}

/// The position of a lexeme, counted in words from 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Position {
    pub word_number: u16,
    pub weight: u8,
}

impl Position {
    /// A position; numbers beyond the last become the last.
    pub fn new(word_number: usize, weight: u8) -> Self {
        Self {
            word_number: u16::try_from(word_number).unwrap_or(WORD_NUMBER_MAX).min(WORD_NUMBER_MAX),
            weight,
        }
    }
}

/// A lexeme of a document.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lexeme<'a> {
    pub text: Cow<'a, str>,
    /// Ascending; none if they were stripped.
    pub positions: Vec<Position>,
}

/// A tsvector.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Document<'a> {
    pub lexemes: Vec<Lexeme<'a>>,
}

impl<'a> Document<'a> {
    /// Reads the stored form.
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Self, ValueError> {
        Self::read(&mut Input { rest: bytes })
    }

    pub(crate) fn read(input: &mut Input<'a>) -> Result<Self, ValueError> {
        let count = input.count()?;
        interrupt::ticks(count);
        let lexeme = |_| {
            let (text, count) = (input.terminated_text()?.into(), input.u16()?);
            let position = |_| {
                input.u16().map(|bits| Position {
                    word_number: bits & WORD_NUMBER_MAX,
                    weight: (bits >> 14) as u8,
                })
            };
            Ok(Lexeme { text, positions: (0..count).map(position).collect::<Result<_, _>>()? })
        };
        Ok(Self { lexemes: (0..count).map(lexeme).collect::<Result<_, ValueError>>()? })
    }

    /// The stored form of a normalized document.
    pub fn to_bytes(&self) -> Result<Vec<u8>, ValueError> {
        let too_long = |what: &str, size: usize, most: usize| {
            Err(ValueError::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("{what} ({size} bytes, max {most} bytes)"),
            ))
        };
        let size =
            self.lexemes.iter().map(|lexeme| lexeme.text.len() + 2 * lexeme.positions.len()).sum();
        if size > BYTES_MAX {
            return too_long("string is too long for tsvector", size, BYTES_MAX);
        }
        let mut out = Vec::with_capacity(4 + size + 3 * self.lexemes.len());
        out.extend((self.lexemes.len() as u32).to_be_bytes());
        for Lexeme { text, positions } in &self.lexemes {
            if text.len() > LEXEME_BYTES_MAX {
                return too_long("word is too long", text.len(), LEXEME_BYTES_MAX);
            }
            out.extend(text.bytes().chain([0]).chain((positions.len() as u16).to_be_bytes()));
            out.extend(positions.iter().flat_map(|position| {
                (u16::from(position.weight) << 14 | position.word_number).to_be_bytes()
            }));
        }
        Ok(out)
    }

    /// Sorts, and merges what is repeated; of two weights in one position the higher stays.
    #[must_use]
    pub fn normalized(mut self) -> Self {
        self.lexemes.sort_by(|a, b| a.text.cmp(&b.text));
        self.lexemes.dedup_by(|later, first| {
            let is_same = later.text == first.text;
            if is_same {
                first.positions.append(&mut later.positions);
            }
            is_same
        });
        for Lexeme { positions, .. } in &mut self.lexemes {
            positions.sort_by_key(|position| (position.word_number, Reverse(position.weight)));
            positions.dedup_by_key(|position| position.word_number);
            positions.truncate(POSITIONS_MAX);
        }
        self
    }

    /// Reads `cat:1A,3 'the dog'`.
    pub fn parse(text: &str) -> Result<Self, ValueError> {
        let (mut rest, mut lexemes) = (text.trim_start(), Vec::new());
        while !rest.is_empty() {
            interrupt::tick();
            let (word, after) = lexeme_text::read(rest, ":")
                .ok_or_else(|| lexeme_text::syntax_error("tsvector", text))?;
            let (list, after) = match after.strip_prefix(':') {
                Some(list) => list
                    .split_once(char::is_whitespace)
                    .map_or((Some(list), ""), |(list, after)| (Some(list), after)),
                None => (None, after),
            };
            let positions = list
                .into_iter()
                .flat_map(|list| list.split(','))
                .map(|position| parse_position(position, text));
            lexemes.push(Lexeme {
                text: word.into(),
                positions: positions.collect::<Result<_, _>>()?,
            });
            rest = after.trim_start();
        }
        Ok(Self { lexemes }.normalized())
    }

    /// The lexeme with a text, or all that begin with it.
    pub fn find(&self, text: &str, is_prefix: bool) -> &[Lexeme<'a>] {
        let from = &self.lexemes[self.lexemes.partition_point(|lexeme| *lexeme.text < *text)..];
        &from[..from.partition_point(|lexeme| {
            if is_prefix { lexeme.text.starts_with(text) } else { lexeme.text == text }
        })]
    }

    /// `||`: the other's positions follow these.
    #[must_use]
    pub fn followed_by(mut self, mut other: Self) -> Self {
        let last = self
            .lexemes
            .iter()
            .filter_map(|lexeme| lexeme.positions.last())
            .map(|position| position.word_number)
            .max()
            .unwrap_or(0);
        for position in other.lexemes.iter_mut().flat_map(|lexeme| &mut lexeme.positions) {
            *position = Position::new(usize::from(position.word_number + last), position.weight);
        }
        self.lexemes.append(&mut other.lexemes);
        self.normalized()
    }
}

fn parse_position(text: &str, whole: &str) -> Result<Position, ValueError> {
    let (digits, letter) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let weight = match letter.as_bytes() {
        _ if digits.is_empty() => None,
        [] => Some(0),
        [b'*'] => weight_of('A'),
        [letter] => weight_of(char::from(*letter)),
        _ => None,
    };
    match (weight, digits.parse().unwrap_or(usize::MAX)) {
        (None, _) => Err(lexeme_text::syntax_error("tsvector", whole)),
        (_, 0) => Err(ValueError::new(
            SqlState::SYNTAX_ERROR,
            format!("wrong position info in tsvector: \"{whole}\""),
        )),
        (Some(weight), word_number) => Ok(Position::new(word_number, weight)),
    }
}

impl fmt::Display for Document<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, lexeme) in self.lexemes.iter().enumerate() {
            f.write_str(if at == 0 { "" } else { " " })?;
            lexeme_text::write(&lexeme.text, f)?;
            for (at, Position { word_number, weight }) in lexeme.positions.iter().enumerate() {
                write!(f, "{}{word_number}", if at == 0 { ':' } else { ',' })?;
                if *weight > 0 {
                    write!(f, "{}", WEIGHTS[usize::from(*weight)])?;
                }
            }
        }
        Ok(())
    }
}
