//! `ts_headline`: an excerpt of a text in which the words of a query are marked.
//!
//! A *cover* is a span of tokens in which the query holds. Excerpts are covers that are truncated
//! or padded to the wanted number of words, and that neither begin nor end with a short word or a
//! number if that can be helped.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use common::sqlstate::SqlState;
use common::tasks::interrupt;

use crate::error::ValueError;
use crate::numeric::input::parse_integer;
use crate::text_search::configurations::Analyzer;
use crate::text_search::document::Position;
use crate::text_search::matching::holds_among;
use crate::text_search::query::Query;
use crate::text_search::tokens::Kind;

/// The options of `ts_headline`.
pub struct Options {
    words_max: usize,
    words_min: usize,
    short_word: usize,
    fragments_max: usize,
    highlights_all: bool,
    start: String,
    stop: String,
    delimiter: String,
}

impl Options {
    /// Reads `MaxWords=10, StartSel="<i>"`.
    pub fn parse(text: &str) -> Result<Self, ValueError> {
        let invalid =
            |message: &str| Err(ValueError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        let (mut most, mut least, mut short, mut fragments, mut highlights_all) =
            (35_i32, 15_i32, 3_i32, 0_i32, false);
        let [mut start, mut stop, mut delimiter] = ["<b>", "</b>", " ... "].map(str::to_owned);
        let pairs = pairs(text).ok_or_else(|| {
            ValueError::new(
                SqlState::SYNTAX_ERROR,
                format!("invalid parameter list format: \"{text}\""),
            )
        })?;
        for (name, value) in pairs {
            match name.to_ascii_lowercase().as_str() {
                "maxwords" => most = parse_integer(&value, "integer")?,
                "minwords" => least = parse_integer(&value, "integer")?,
                "shortword" => short = parse_integer(&value, "integer")?,
                "maxfragments" => fragments = parse_integer(&value, "integer")?,
                "highlightall" => {
                    highlights_all = ["1", "on", "true", "t", "y", "yes"]
                        .contains(&value.to_ascii_lowercase().as_str())
                }
                "startsel" => start = value,
                "stopsel" => stop = value,
                "fragmentdelimiter" => delimiter = value,
                _ => return invalid(&format!("unrecognized headline parameter: \"{name}\"")),
            }
        }
        let faults = [
            (least >= most, "MinWords should be less than MaxWords"),
            (least <= 0, "MinWords should be positive"),
            (short < 0, "ShortWord should be >= 0"),
            (fragments < 0, "MaxFragments should be >= 0"),
        ];
        if let Some((_, message)) = faults.into_iter().find(|fault| fault.0 && !highlights_all) {
            return invalid(message);
        }
        let [words_max, words_min, short_word, fragments_max] =
            [most, least, short, fragments].map(|n| usize::try_from(n).unwrap_or(0));
        Ok(Self {
            words_max,
            words_min,
            short_word,
            fragments_max,
            highlights_all,
            start,
            stop,
            delimiter,
        })
    }
}

/// Names with their values, either of which may be in quotes.
fn pairs(text: &str) -> Option<Vec<(String, String)>> {
    let is_separator = |c: char| c == ',' || c.is_ascii_whitespace();
    let (mut rest, mut pairs) = (text.trim_start_matches(is_separator), Vec::new());
    while !rest.is_empty() {
        let (name, after) = word(rest, '=')?;
        let (value, after) = word(after.trim_start().strip_prefix('=')?.trim_start(), ',')?;
        pairs.push((name, value));
        rest = after.trim_start_matches(is_separator);
    }
    Some(pairs)
}

fn word(text: &str, end: char) -> Option<(String, &str)> {
    let is_escaped = text.starts_with("E'");
    let mut characters = text[usize::from(is_escaped)..].chars();
    let first = characters.next()?;
    if first != '"' && first != '\'' {
        let length = text
            .char_indices()
            .skip(1)
            .find(|(_, c)| *c == end || c.is_ascii_whitespace())
            .map_or(text.len(), |(at, _)| at);
        return Some((text[..length].to_owned(), &text[length..]));
    }
    let mut word = String::new();
    loop {
        match characters.next()? {
            c if (c == first || c == '\\' && first == '\'')
                && characters.as_str().starts_with(c) =>
            {
                word.push(characters.next()?)
            }
            c if c == first => return Some((word, characters.as_str())),
            c => word.push(c),
        }
    }
}

struct Token<'a> {
    kind: Kind,
    text: &'a str,
    word_number: u16,
    /// The indexes of the operands that name it.
    operands: Vec<usize>,
}

impl Token<'_> {
    fn is_word(&self) -> bool {
        !matches!(self.kind, Kind::Blank | Kind::Tag) && !self.kind.is_compound()
    }

    fn is_hit(&self) -> bool {
        !self.operands.is_empty()
    }
}

/// From one token to another.
type Span = RangeInclusive<usize>;

struct Text<'a> {
    tokens: Vec<Token<'a>>,
    /// The number of words before each token, and in all.
    words_before: Vec<usize>,
    options: &'a Options,
}

/// The headline of a text.
pub fn headline(analyzer: &Analyzer, text: &str, query: &Query, options: &Options) -> String {
    let tokens = analyzer.analyze(text).map(|token| {
        let naming = query.operands().filter(|(_, operand)| {
            interrupt::tick();
            token.lexeme.as_ref().is_some_and(|lexeme| operand.names(lexeme))
        });
        Token {
            kind: token.kind,
            text: token.text,
            word_number: Position::new(token.word_number, 0).word_number,
            operands: naming.map(|(at, _)| at).collect(),
        }
    });
    let tokens: Vec<Token<'_>> = tokens.collect();
    let mut words_before = vec![0];
    words_before.extend(tokens.iter().scan(0, |count, token| {
        *count += usize::from(token.is_word());
        Some(*count)
    }));
    let Some(last) = tokens.len().checked_sub(1) else { return String::new() };
    let text = Text { tokens, words_before, options };
    let mut spans = match options.fragments_max {
        0 if options.highlights_all => std::iter::once(0..=last).collect(),
        0 => text.best_excerpt(query).into_iter().collect(),
        _ => text.best_fragments(query),
    };
    if spans.is_empty() {
        spans.push(0..=text.reach(0, options.words_min));
    }
    text.written(spans)
}

impl Text<'_> {
    fn words(&self, first: usize, last: usize) -> usize {
        self.words_before[last + 1] - self.words_before[first]
    }

    fn hits(&self, span: &Span) -> usize {
        interrupt::ticks(span.end().saturating_sub(*span.start()));
        self.tokens[span.clone()].iter().filter(|token| token.is_hit()).count()
    }

    /// The token with which so many words from `first` on are complete, or else the last of all.
    fn reach(&self, first: usize, words: usize) -> usize {
        let wanted = self.words_before[first].saturating_add(words);
        self.words_before
            .partition_point(|count| *count < wanted)
            .clamp(first + 1, self.tokens.len())
            - 1
    }

    /// The same backwards from `last`.
    fn reach_back(&self, last: usize, words: usize) -> usize {
        self.words_before[last + 1]
            .checked_sub(words)
            .map_or(0, |left| self.words_before.partition_point(|count| *count <= left) - 1)
            .min(last)
    }

    fn is_good_end(&self, at: usize) -> bool {
        interrupt::tick();
        use Kind::{Decimal, Entity, Protocol, Scientific, Signed, Unsigned, Version};
        let token = &self.tokens[at];
        let is_prose = token.is_word()
            && !matches!(
                token.kind,
                Decimal | Entity | Protocol | Scientific | Signed | Unsigned | Version
            );
        token.is_hit() || is_prose && token.text.len() > self.options.short_word
    }

    /// For each hit, the shortest cover that begins with it, unless that is far longer than an
    /// excerpt.
    fn covers(&self, query: &Query) -> Vec<Span> {
        let tokens_max = (self.options.words_max * 10)
            .max(100)
            .saturating_mul(self.options.fragments_max.max(1));
        let hits: Vec<usize> =
            (0..self.tokens.len()).filter(|at| self.tokens[*at].is_hit()).collect();
        let holds = |hits: &[usize]| {
            interrupt::ticks(hits.len());
            let tokens = hits.iter().map(|at| &self.tokens[*at]);
            holds_among(
                query,
                tokens.flat_map(|token| {
                    token.operands.iter().map(|operand| (*operand, token.word_number))
                }),
            )
        };
        let cover = |first: usize| {
            let mut near =
                (first..hits.len()).take_while(|last| hits[*last] - hits[first] < tokens_max);
            near.find(|last| holds(&hits[first..=*last])).map(|last| hits[first]..=hits[last])
        };
        (0..hits.len()).filter_map(cover).collect()
    }

    /// The excerpt that shows a whole cover, has the most hits and ends well; of equals the first.
    fn best_excerpt(&self, query: &Query) -> Option<Span> {
        let excerpts = self.covers(query).into_iter().map(|cover| (self.excerpt(&cover), cover));
        let best = excerpts.min_by_key(|(excerpt, cover)| {
            Reverse((
                excerpt.end() >= cover.end(),
                self.hits(excerpt),
                self.is_good_end(*excerpt.end()),
            ))
        });
        best.map(|(excerpt, _)| excerpt)
    }

    fn excerpt(&self, cover: &Span) -> Span {
        let Options { words_max, words_min, .. } = *self.options;
        let (first, limit) = (*cover.start(), self.reach(*cover.start(), words_max));
        if self.words(first, *cover.end()) >= words_max {
            let is_short = |at: &usize| self.words(first, *at) <= words_min;
            let is_fit = |at: &usize| is_short(at) || self.is_good_end(*at);
            // The token after the limit is looked at first.
            let last = if is_fit(&(limit + 1).min(*cover.end())) {
                limit
            } else {
                (first..=limit).rev().find(is_fit).unwrap_or(first)
            };
            return first..=last;
        }
        let last = (*cover.end()..=limit)
            .find(|at| self.is_good_end(*at) && self.words(first, *at) >= words_min)
            .unwrap_or(limit);
        if self.words(first, last) >= words_min {
            return first..=last;
        }
        let limit = self.reach_back(last, words_max);
        (limit..first)
            .rev()
            .find(|at| self.is_good_end(*at) && self.words(*at, last) >= words_min)
            .unwrap_or(limit)..=last
    }

    /// Splits a cover into pieces of at most the wanted length, each from a hit to a hit; with
    /// each, its number of hits and words.
    fn pieces(&self, cover: &Span, out: &mut Vec<(Span, usize, usize)>) {
        let mut from = *cover.start();
        while let Some(first) = (from..=*cover.end()).find(|at| self.tokens[*at].is_hit()) {
            let limit = self.reach(first, self.options.words_max).min(*cover.end());
            let last = (first..=(limit + 1).min(*cover.end()))
                .rev()
                .find(|at| self.tokens[*at].is_hit())
                .unwrap_or(first);
            out.push((
                first..=last,
                self.hits(&(first..=last.min(limit))),
                self.words(first, last.min(limit)),
            ));
            from = last + 1;
        }
    }

    /// The pieces with the most hits and, of these, the fewest words, padded on both sides.
    fn best_fragments(&self, query: &Query) -> Vec<Span> {
        let mut pieces = Vec::new();
        self.covers(query).iter().for_each(|cover| self.pieces(cover, &mut pieces));
        pieces.sort_by_key(|(_, hits, words)| (Reverse(*hits), *words));
        let mut chosen: Vec<Span> = Vec::new();
        for (piece, ..) in pieces {
            interrupt::ticks(chosen.len());
            let overlaps =
                |other: &Span| piece.start() <= other.end() && other.start() <= piece.end();
            if chosen.len() < self.options.fragments_max && !chosen.iter().any(overlaps) {
                chosen.push(self.padded(&piece, &chosen));
            }
        }
        chosen
    }

    fn padded(&self, piece: &Span, taken: &[Span]) -> Span {
        let (first, last) = (*piece.start(), *piece.end());
        let words = self.words(first, last);
        let Some(spare) = self.options.words_max.checked_sub(words).filter(|spare| *spare > 0)
        else {
            return piece.clone();
        };
        let floor = taken
            .iter()
            .filter(|span| *span.end() < first)
            .map(|span| span.end() + 1)
            .max()
            .unwrap_or(0);
        let ceiling = taken
            .iter()
            .filter(|span| *span.start() > last)
            .map(|span| span.start() - 1)
            .min()
            .unwrap_or(usize::MAX);
        let start = (self.reach_back(last, words + spare / 2).max(floor)..first)
            .find(|at| self.is_good_end(*at))
            .unwrap_or(first);
        let limit = self.reach(start, self.options.words_max).min(ceiling);
        start..=(last..=limit).rev().find(|at| self.is_good_end(*at)).unwrap_or(last)
    }

    fn written(&self, mut spans: Vec<Span>) -> String {
        let Options { start, stop, delimiter, highlights_all, .. } = self.options;
        spans.sort_by_key(|span| *span.start());
        let of_span = |span: &Span| self.hits(span) * (start.len() + stop.len());
        let gaps = spans.len().saturating_sub(1) * delimiter.len();
        let added = spans.iter().map(of_span).fold(gaps, usize::saturating_add);
        let _reserved = crate::size::granted(crate::size::reserve(added));
        let (mut out, mut next) = (String::with_capacity(added), None);
        for span in spans {
            if next.replace(span.end() + 1).is_some_and(|next| next != *span.start()) {
                interrupt::copying(delimiter.len());
                out.push_str(delimiter);
            }
            for token in self.tokens[span].iter().filter(|token| !token.kind.is_compound()) {
                crate::size::check_written(out.len());
                interrupt::copying(start.len() + stop.len());
                match token.kind {
                    Kind::Tag if !highlights_all => out.push(' '),
                    _ if token.is_hit() => out.extend([start, token.text, stop]),
                    _ => out.push_str(token.text),
                }
            }
        }
        out
    }
}
