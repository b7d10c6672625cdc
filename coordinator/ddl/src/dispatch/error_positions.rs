//! Finds the position of an error in a DDL statement.
//!
//! A definition is processed in many steps, from text that is no longer the statement's, so its errors have no position. Their messages name
//! what is wrong, though: the position is where the statement has that name, or the keyword that the message is about.

use common::error::Report;
use common::sqlstate::SqlState;
use sql::domain_syntax::domain_name;
use sql::object_syntax::ObjectStatement;
use sql::parse::{ParsedStatement, Syntax, position_of};
use sqlparser::ast::Statement;
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

/// The error with its place in the statement. PostgreSQL tells the place of those alone that it finds while it still has the statement's text.
pub(super) fn located(report: Report, statement: &ParsedStatement) -> Report {
    if matches!(&statement.syntax, Syntax::Object(object) if !matches!(object.as_ref(), ObjectStatement::AlterTable(_))) {
        return report;
    }
    let source = statement.source();
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, source).tokenize_with_location().unwrap_or_default();
    let tokens = Tokens(tokens.into_iter().filter(|token| !matches!(token.token, Token::Whitespace(_))).collect());
    let is_known = match &statement.syntax {
        Syntax::Statement(tree) => match tree.as_ref() {
            Statement::CreateTable(create) => domain_name(&create.name).is_none(),
            Statement::CreateIndex(_) => matches!(report.sqlstate, SqlState::GROUPING_ERROR | SqlState::UNDEFINED_FUNCTION),
            _ => false,
        },
        _ => tokens.is_type_or_conversion(&report),
    };
    let place = if is_known { tokens.place(&report) } else { None };
    Report { position: place.and_then(|at| position_of(tokens.0.get(at)?.span.start, source)), ..report }
}

/// The words of a statement.
struct Tokens(Vec<TokenWithSpan>);

impl Tokens {
    fn place(&self, report: &Report) -> Option<usize> {
        let message = report.message.as_str();
        let named = message.split('"').nth(1).unwrap_or_default();
        let says = |words: &str| message.contains(words);
        match report.sqlstate {
            SqlState::INVALID_TABLE_DEFINITION if says("multiple primary keys") => self.nth("primary", 1),
            SqlState::INVALID_TABLE_DEFINITION if says("bound specification") => self.behind("values"),
            SqlState::INVALID_OBJECT_DEFINITION if says("empty range bound") => self.behind("from").map(|at| at + 1),
            SqlState::UNDEFINED_COLUMN if says("named in key") => self.first_named(named).map(|at| self.element(at)),
            SqlState::UNDEFINED_COLUMN if says("of relation") || says("referenced in") => None,
            SqlState::UNDEFINED_TABLE => self.first_named(named).filter(|at| *at > 0 && self.is(at - 1, "like")),
            SqlState::SYNTAX_ERROR if says("conflicting NULL") => self.second_of(named, &["not", "null"]),
            SqlState::SYNTAX_ERROR if says("multiple default values") => self.second_of(named, &["default"]),
            SqlState::SYNTAX_ERROR if says("specified for column") => self.second_of(named, &["default", "generated"]),
            SqlState::FEATURE_NOT_SUPPORTED if says("in DEFAULT expression") => self.behind("default"),
            SqlState::DATATYPE_MISMATCH if says("collations are not supported") => self.nth("collate", 0),
            SqlState::INVALID_PARAMETER_VALUE if says("for type") => {
                let ty = message.split(' ').find(|word| self.nth(word, 0).is_some() && *word != "type" && *word != "for");
                ty.and_then(|ty| self.nth(ty, 0))
            }
            SqlState::UNDEFINED_FUNCTION if says("operator does not exist") => {
                message.split(' ').find_map(|symbol| self.0.iter().position(|token| !is_word(token) && token.token.to_string() == symbol))
            }
            SqlState::UNDEFINED_FUNCTION => self.first_named(message.split(['(', ' ']).nth(1).unwrap_or_default()),
            SqlState::INVALID_TEXT_REPRESENTATION | SqlState::INVALID_DATETIME_FORMAT | SqlState::DATETIME_FIELD_OVERFLOW => {
                self.0.iter().position(|token| matches!(&token.token, Token::SingleQuotedString(text) if *text == named))
            }
            SqlState::GROUPING_ERROR => (1..self.0.len()).map(|at| at - 1).find(|at| self.is_call(*at, functions::resolve::is_aggregate)),
            SqlState::UNDEFINED_OBJECT if message.starts_with("collation") => self.nth("collate", 0),
            SqlState::UNDEFINED_OBJECT | SqlState::UNDEFINED_COLUMN | SqlState::INVALID_OBJECT_DEFINITION => self.first_named(named),
            _ => None,
        }
    }

    fn is(&self, at: usize, word: &str) -> bool {
        matches!(&self.0[at].token, Token::Word(found) if found.quote_style.is_none() && found.value.eq_ignore_ascii_case(word))
    }

    fn is_call(&self, at: usize, is_it: impl Fn(&str) -> bool) -> bool {
        self.0[at + 1].token == Token::LParen && matches!(&self.0[at].token, Token::Word(word) if is_it(&word.value.to_ascii_lowercase()))
    }

    /// What ALTER TABLE finds at once: types that are not there, and what is wrong with USING.
    fn is_type_or_conversion(&self, report: &Report) -> bool {
        let converts = self.nth("type", 0).is_some() && self.nth("using", 0).is_some();
        report.message.starts_with("type ") || converts && report.sqlstate == SqlState::UNDEFINED_COLUMN
    }

    /// Where a word stands, the first time being 0.
    fn nth(&self, word: &str, times: usize) -> Option<usize> {
        (0..self.0.len()).filter(|at| self.is(*at, word)).nth(times)
    }

    /// What follows a word.
    fn behind(&self, word: &str) -> Option<usize> {
        self.nth(word, 0).map(|at| at + 1)
    }

    /// Where a name is used, not given: a column gets its own at the beginning of its part of the definition.
    fn first_named(&self, name: &str) -> Option<usize> {
        let last = name.rsplit('.').next().unwrap_or(name);
        let is_it = |token: &TokenWithSpan| match &token.token {
            Token::Word(word) if word.quote_style.is_some() => word.value == last,
            Token::Word(word) => word.value.to_ascii_lowercase() == last,
            _ => false,
        };
        // `CREATE TABLE name`: that is the name of what is defined.
        let found = (3..self.0.len()).find(|at| is_it(&self.0[*at]) && !self.begins(*at));
        // A name with its schema begins there.
        found.map(|at| if at > 1 && self.0[at - 1].token == Token::Period { at - 2 } else { at })
    }

    /// Whether a part of the table's definition begins there.
    fn begins(&self, at: usize) -> bool {
        let depth = self.0[..at].iter().fold(0_i32, |depth, token| match token.token {
            Token::LParen => depth + 1,
            Token::RParen => depth - 1,
            _ => depth,
        });
        depth == 1 && at > 0 && matches!(self.0[at - 1].token, Token::LParen | Token::Comma) && self.0.get(at + 1).is_some_and(is_word)
    }

    /// The beginning of the part of the definition that has a place in its parentheses.
    fn element(&self, at: usize) -> usize {
        let mut depth = 0_i32;
        for before in (0..at).rev() {
            match self.0[before].token {
                Token::RParen => depth += 1,
                Token::LParen if depth < 0 => return before + 1,
                Token::LParen => depth -= 1,
                Token::Comma if depth < 0 => return before + 1,
                Token::Word(_) if depth < 0 && self.is(before, "add") => return before + 1,
                _ => {}
            }
        }
        at
    }

    /// In the part of a column, where one of the words stands for the second time.
    fn second_of(&self, column: &str, words: &[&str]) -> Option<usize> {
        let start =
            (0..self.0.len()).find(|at| self.begins(*at) && self.0[*at].token.to_string().trim_matches('"').to_lowercase() == column)?;
        let is_one = |at: &usize| words.iter().any(|word| self.is(*at, word)) && !(self.is(*at, "null") && self.is(at - 1, "not"));
        (start + 1..self.0.len()).filter(is_one).nth(1)
    }
}

fn is_word(token: &TokenWithSpan) -> bool {
    matches!(token.token, Token::Word(_))
}
