//! Rewrites FROM items that the parser does not know to forms that it does.
//!
//! | written | parsed |
//! | --- | --- |
//! | `ROWS FROM (f(), g() AS (a int))` | a call of [`ROWS_FROM`] with `f()` and `(SELECT * FROM g() AS (a int))` |
//! | `CAST(x AS t)`, `EXTRACT(…)` and the like | the only function of a ROWS FROM |
//! | `a LEFT JOIN b CROSS JOIN c ON …` | `a LEFT JOIN (b CROSS JOIN c) ON …` |
//! | `t TABLESAMPLE …` | see [`crate::rewrite::table_sample`] |

use sqlparser::keywords::Keyword as K;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::significant;

/// The function that stands for ROWS FROM: its arguments are the functions.
pub const ROWS_FROM: &str = "\u{1}rows from";

/// A position, the number of tokens to remove there, and their replacement.
pub(crate) type Edit = (usize, usize, Vec<Token>);

/// The state within one pair of parentheses. Positions count the tokens other than whitespace.
#[derive(Default)]
struct Level {
    /// A statement has begun here, whose FROM is a clause.
    is_statement: bool,
    in_from: bool,
    /// Its source is like the right side of a join.
    is_merge: bool,
    /// Where the next FROM item, or function of ROWS FROM, begins.
    item: Option<usize>,
    is_rows_from: bool,
    is_natural: bool,
    /// The joins that wait for ON or USING: where the right side begins, and whether it needs
    /// parentheses.
    open_joins: Vec<(usize, bool)>,
    /// The position of a parenthesis whose end also closes an inserted one.
    closes_twice: Option<usize>,
}

/// Rewrites the tokens of one statement.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>) {
    let positions: Vec<usize> = significant(tokens).map(|(at, _)| at).collect();
    let mut edits = edits(&positions.iter().map(|at| &tokens[*at].token).collect::<Vec<_>>());
    // What was found later stands around what was found before.
    edits.sort_by_key(|(at, ..)| std::cmp::Reverse(*at));
    for (at, replaced, new) in edits {
        let (start, span) = (positions[at], tokens[positions[at]].span);
        let end = positions.get(at + replaced).copied().unwrap_or(tokens.len());
        tokens.splice(start..end, new.into_iter().map(|token| TokenWithSpan { token, span }));
    }
}

fn edits(tokens: &[&Token]) -> Vec<Edit> {
    let keyword = |at: usize| {
        if let Some(Token::Word(word)) = tokens.get(at) { word.keyword } else { K::NoKeyword }
    };
    let opens = |at: usize| tokens.get(at) == Some(&&Token::LParen);
    let rows_from = || Token::make_word(ROWS_FROM, Some('"'));
    let (mut edits, mut around, mut level, mut functions_at) =
        (Vec::new(), Vec::new(), Level::default(), None);
    for (at, token) in tokens.iter().enumerate() {
        let begins_item = level.in_from && level.item == Some(at);
        let before = |back: usize| keyword(at.wrapping_sub(back));
        match (token, keyword(at)) {
            (Token::LParen | Token::LBracket, _) => {
                let inner = Level {
                    in_from: begins_item,
                    item: Some(at + 1),
                    is_rows_from: functions_at == Some(at),
                    ..Level::default()
                };
                around.push((at, std::mem::replace(&mut level, inner)));
            }
            (Token::RParen | Token::RBracket, _) => {
                let opened;
                (opened, level) = around.pop().unwrap_or_default();
                if level.closes_twice == Some(opened) {
                    edits.push((at, 0, vec![Token::RParen]));
                }
            }
            (Token::Comma, _) | (_, K::LATERAL) => level.item = Some(at + 1),
            (_, K::SELECT) => level = Level { is_statement: true, ..Level::default() },
            (_, K::UPDATE | K::DELETE) => level.is_statement = true,
            (_, K::WHERE | K::GROUP | K::HAVING | K::ORDER | K::RETURNING) => level.in_from = false,
            (_, K::VALUES) if opens(at + 1) => level.in_from = false,
            (_, K::FROM)
                if level.is_statement
                    && before(1) != K::DISTINCT
                    && functions_at != Some(at + 1) =>
            {
                (level.in_from, level.item) = (true, Some(at + 1));
            }
            (_, K::ROWS)
                if (begins_item || before(1) == K::USING)
                    && keyword(at + 1) == K::FROM
                    && opens(at + 2) =>
            {
                edits.push((at, 2, vec![rows_from()]));
                functions_at = Some(at + 2);
            }
            (_, K::AS) if level.is_rows_from && opens(at + 1) => {
                edits.extend(level.item.map(|item| (item, 0, subquery_start())));
                level.closes_twice = Some(at + 1);
            }
            (_, K::CAST | K::EXTRACT | K::OVERLAY | K::POSITION | K::SUBSTRING | K::TRIM)
                if begins_item && opens(at + 1) =>
            {
                edits.push((at, 0, vec![rows_from(), Token::LParen]));
                level.closes_twice = Some(at + 1);
            }
            (_, K::TABLESAMPLE) if level.in_from => edits
                .extend(crate::rewrite::table_sample::edits(tokens, at + 1).into_iter().flatten()),
            (_, word) => level.read_join_word(word, keyword(at + 1), at, &mut edits),
        }
    }
    edits
}

/// The tokens of `(SELECT * FROM`.
fn subquery_start() -> Vec<Token> {
    vec![Token::LParen, Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")]
}

impl Level {
    /// Tracks joins and the source of MERGE, and parenthesises a right side that needs it.
    fn read_join_word(&mut self, word: K, next: K, at: usize, edits: &mut Vec<Edit>) {
        match word {
            K::CROSS | K::NATURAL => self.is_natural = self.in_from,
            K::JOIN if self.in_from => {
                self.item = Some(at + 1);
                self.open_joins.iter_mut().for_each(|(_, needs_parentheses)| {
                    *needs_parentheses |= self.is_merge || self.is_natural
                });
                if !std::mem::take(&mut self.is_natural) {
                    self.open_joins.push((at + 1, false));
                }
            }
            K::MERGE if next == K::INTO => self.is_merge = true,
            K::USING if self.is_merge && !self.in_from => {
                (self.in_from, self.item) = (true, Some(at + 1));
                self.open_joins.push((at + 1, false));
            }
            K::ON | K::USING => match self.open_joins.pop() {
                Some((right, true)) => {
                    edits.extend([(right, 0, vec![Token::LParen]), (at, 0, vec![Token::RParen])])
                }
                // That of DELETE.
                None if word == K::USING => self.item = Some(at + 1),
                _ => {}
            },
            _ => {}
        }
    }
}
