//! The cursor that all grammar rules read tokens through, and the limits on a tree's height.
//!
//! The parser never goes back, and looks at most a few tokens ahead, so its time is linear in the
//! length of the text. An error names the first token that no rule can take.
//!
//! Rules name tokens by their text: `take("if not exists")`, `expect("(")`. Keywords are in lower
//! case, and never match a quoted name.

use std::collections::HashMap;
use std::sync::LazyLock;

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::tokenizer::Token;
pub(crate) use tree::height::Level;
use tree::height::{HEIGHT_MAX, too_high};

use crate::ast::{Ident, ObjectName};
use crate::lexer::{self, Origin, Postgres, error_near, span_of};
use crate::position::Span;

/// The result of a rule.
pub(crate) type Parsed<T> = Result<T, Report>;

/// Rules may be nested this deep, also those that add nothing to the height of the tree.
const RULES_MAX: usize = 6_500;

/// An error at a position.
pub(crate) fn error_at(code: SqlState, message: impl Into<String>, at: Span) -> Report {
    at.locate(Report::new(code, message))
}

/// 42601 with a message of its own.
pub(crate) fn invalid(message: impl Into<String>, at: Span) -> Report {
    error_at(SqlState::SYNTAX_ERROR, message, at)
}

/// Sets an option, which may be given once.
pub(crate) fn once<T>(option: &mut Option<T>, value: T, at: Span) -> Parsed<()> {
    match option.replace(value) {
        Some(_) => Err(invalid("conflicting or redundant options", at)),
        None => Ok(()),
    }
}

/// What a word may name without quotes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Anything,
    /// Columns and relations, but no types or functions.
    Columns,
    /// Types and functions only.
    Functions,
    Reserved,
}

/// A position among the tokens of a text.
pub(crate) struct Parser<'a> {
    tokens: sqlparser::parser::Parser<'static>,
    pub(crate) source: &'a str,
    pub(crate) origin: Origin,
    /// The last token that was taken.
    last: Span,
    /// The levels above the node that is being parsed.
    depth: usize,
    /// The levels above the deepest node of the current subtree.
    deepest: usize,
    /// The calls of [`Self::nested`] that have not returned.
    open_rules: usize,
}

/// Runs a rule that must take all tokens of a text.
pub(crate) fn parse_all<T>(
    source: &str,
    origin: Origin,
    rule: impl FnOnce(&mut Parser<'_>) -> Parsed<T>,
) -> Parsed<T> {
    let (mut parser, _) = Parser::new(source, origin)?;
    let tree = rule(&mut parser)?;
    if *parser.token(0) == Token::EOF { Ok(tree) } else { Err(parser.unexpected()) }
}

impl<'a> Parser<'a> {
    /// A parser at the start of a text, and the notices about its names.
    pub(crate) fn new(source: &'a str, origin: Origin) -> Parsed<(Self, Vec<Report>)> {
        let (tokens, notices) = lexer::tokenize(source, origin)?;
        let tokens = sqlparser::parser::Parser::new(&Postgres).with_tokens_with_locations(tokens);
        Ok((
            Self { tokens, source, origin, last: Span::NONE, depth: 0, deepest: 0, open_rules: 0 },
            notices,
        ))
    }

    /// The token after `ahead` others.
    pub(crate) fn token(&self, ahead: usize) -> &Token {
        &self.tokens.peek_nth_token_ref(ahead).token
    }

    /// Its text, if it is an unquoted word, an operator or punctuation; otherwise empty.
    pub(crate) fn text(&self, ahead: usize) -> &str {
        match self.token(ahead) {
            Token::Word(word) if word.quote_style.is_none() => &word.value,
            Token::CustomBinaryOperator(symbol) => symbol,
            Token::LParen => "(",
            Token::RParen => ")",
            Token::LBracket => "[",
            Token::RBracket => "]",
            Token::Comma => ",",
            Token::Period => ".",
            Token::Colon => ":",
            Token::DoubleColon => "::",
            Token::Assignment => ":=",
            Token::RArrow => "=>",
            Token::SemiColon => ";",
            _ => "",
        }
    }

    /// The span of the next token.
    pub(crate) fn span(&self) -> Span {
        span_of(self.tokens.peek_token_ref())
    }

    /// The span from the start of another to the last token that was taken.
    pub(crate) fn since(&self, start: Span) -> Span {
        start.to(self.last)
    }

    /// Takes the next token, and returns its span.
    pub(crate) fn advance(&mut self) -> Span {
        common::tasks::interrupt::tick();
        let span = self.span();
        self.tokens.advance_token();
        self.last = span;
        span
    }

    /// Whether the statement ends here.
    pub(crate) fn is_at_end(&self) -> bool {
        self.ends_after(0)
    }

    /// Whether it ends after so many tokens.
    pub(crate) fn ends_after(&self, ahead: usize) -> bool {
        matches!(self.token(ahead), Token::EOF | Token::SemiColon)
    }

    /// Whether these tokens, separated by spaces, come next.
    pub(crate) fn is(&self, tokens: &str) -> bool {
        self.count_if_next(tokens).is_some()
    }

    /// Most tests fail at the first byte, so the tokens are not split first.
    fn count_if_next(&self, tokens: &str) -> Option<usize> {
        let (mut rest, mut count) = (tokens.bytes(), 0);
        while self.text(count).bytes().all(|byte| rest.next() == Some(byte)) {
            count += 1;
            match rest.next() {
                None => return Some(count),
                Some(b' ') => {}
                Some(_) => break,
            }
        }
        None
    }

    /// Takes all of these tokens, or none.
    pub(crate) fn take(&mut self, tokens: &str) -> bool {
        let count = self.count_if_next(tokens);
        (0..count.unwrap_or(0)).for_each(|_| _ = self.advance());
        count.is_some()
    }

    /// Takes these tokens, which must come next.
    pub(crate) fn expect(&mut self, tokens: &str) -> Parsed<()> {
        let found = self.take(tokens) || tokens.split(' ').all(|token| self.take(token));
        if found { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Takes a clause of fixed words. Once its first word is there, the others must follow.
    pub(crate) fn clause(&mut self, tokens: &str) -> Parsed<bool> {
        let begins = tokens.split(' ').next() == Some(self.text(0));
        if begins { self.expect(tokens).map(|()| true) } else { Ok(false) }
    }

    /// Takes the first of the choices that comes next.
    pub(crate) fn choice<T: Copy>(&mut self, choices: &[(&str, T)]) -> Option<T> {
        choices.iter().find(|(tokens, _)| self.take(tokens)).map(|(_, value)| *value)
    }

    /// The same where one must come. The error is at the first token that none of them has.
    pub(crate) fn one_of<T: Copy>(&mut self, choices: &[(&str, T)]) -> Parsed<T> {
        if let Some(value) = self.choice(choices) {
            return Ok(value);
        }
        let matching = |tokens: &str| {
            let tokens = tokens.split(' ').enumerate();
            tokens.take_while(|(ahead, token)| self.text(*ahead) == *token).count()
        };
        let longest = choices.iter().map(|(tokens, _)| matching(tokens)).max();
        (0..longest.unwrap_or(0)).for_each(|_| _ = self.advance());
        Err(self.unexpected())
    }

    /// Runs a rule if these tokens introduce it.
    pub(crate) fn after<T>(
        &mut self,
        tokens: &str,
        rule: impl FnOnce(&mut Self) -> Parsed<T>,
    ) -> Parsed<Option<T>> {
        if self.clause(tokens)? { rule(self).map(Some) } else { Ok(None) }
    }

    /// One item or more, with commas between them.
    pub(crate) fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Parsed<T>,
    ) -> Parsed<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// A list if these tokens introduce it; otherwise no items.
    pub(crate) fn list_after<T>(
        &mut self,
        tokens: &str,
        item: impl FnMut(&mut Self) -> Parsed<T>,
    ) -> Parsed<Vec<T>> {
        Ok(self.after(tokens, |parser| parser.list(item))?.unwrap_or_default())
    }

    /// Runs a rule in parentheses.
    pub(crate) fn enclosed<T>(&mut self, rule: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        self.expect("(")?;
        let inside = rule(self)?;
        self.expect(")").map(|()| inside)
    }

    /// A list in parentheses.
    pub(crate) fn enclosed_list<T>(
        &mut self,
        item: impl FnMut(&mut Self) -> Parsed<T>,
    ) -> Parsed<Vec<T>> {
        self.enclosed(|parser| parser.list(item))
    }

    /// The same, where the parentheses may be empty.
    pub(crate) fn enclosed_items<T>(
        &mut self,
        item: impl FnMut(&mut Self) -> Parsed<T>,
    ) -> Parsed<Vec<T>> {
        self.enclosed(|parser| if parser.is(")") { Ok(Vec::new()) } else { parser.list(item) })
    }

    /// The same, where the parentheses may be missing.
    pub(crate) fn optional_list<T>(
        &mut self,
        item: impl FnMut(&mut Self) -> Parsed<T>,
    ) -> Parsed<Vec<T>> {
        if self.is("(") { self.enclosed_list(item) } else { Ok(Vec::new()) }
    }

    /// Runs a rule for a node one level further down.
    pub(crate) fn nested<T>(
        &mut self,
        level: Level,
        rule: impl FnOnce(&mut Self) -> Parsed<T>,
    ) -> Parsed<T> {
        common::tasks::interrupt::ticks(32);
        let (depth, deepest) = (self.depth, self.deepest);
        self.depth += level as usize;
        self.deepest = depth;
        self.deepen(level)?;
        if self.open_rules >= RULES_MAX {
            return Err(too_high());
        }
        self.open_rules += 1;
        let node = common::tasks::stack::guarded(|| rule(self))?;
        self.open_rules -= 1;
        (self.depth, self.deepest) = (depth, self.deepest.max(deepest));
        Ok(node)
    }

    /// Counts a new node above all that the current rule has parsed.
    pub(crate) fn deepen(&mut self, level: Level) -> Parsed<()> {
        self.deepest += level as usize;
        // The texts of early formats were stored without a check of their printed height.
        let limit = if self.origin == Origin::Stored { 2 * HEIGHT_MAX } else { HEIGHT_MAX };
        if self.deepest <= limit { Ok(()) } else { Err(too_high()) }
    }

    /// The syntax error at the next token.
    pub(crate) fn unexpected(&self) -> Report {
        self.error_near("syntax error")
    }

    /// 42601 `what at or near` the next token.
    pub(crate) fn error_near(&self, what: &str) -> Report {
        error_near(what, self.source, self.span().start()..self.span().end())
    }

    /// What the token after `ahead` others may name, and whether it is a label without AS; `None`
    /// if it is no word.
    pub(crate) fn class(&self, ahead: usize) -> Option<(Class, bool)> {
        static KEYWORDS: LazyLock<HashMap<&str, (Class, bool)>> = LazyLock::new(|| {
            let class = |letter| match letter {
                "C" => Class::Columns,
                "T" => Class::Functions,
                "R" => Class::Reserved,
                _ => Class::Anything,
            };
            let all = types::text::keywords::keywords();
            all.map(|(word, letter, is_label)| (word, (class(letter), is_label))).collect()
        });
        let Token::Word(word) = self.token(ahead) else { return None };
        let keyword = KEYWORDS.get(word.value.as_str()).filter(|_| word.quote_style.is_none());
        Some(keyword.copied().unwrap_or((Class::Anything, true)))
    }

    /// Whether the token after `ahead` others may name a column or a relation.
    pub(crate) fn is_name(&self, ahead: usize) -> bool {
        matches!(self.class(ahead), Some((Class::Anything | Class::Columns, _)))
    }

    /// Whether it may name a type or a function.
    pub(crate) fn is_function_name(&self, ahead: usize) -> bool {
        matches!(self.class(ahead), Some((Class::Anything | Class::Functions, _)))
    }

    /// Any word, as after AS or a dot.
    pub(crate) fn label(&mut self) -> Parsed<Ident> {
        let Token::Word(word) = self.token(0) else { return Err(self.unexpected()) };
        Ok(Ident { name: word.value.clone(), span: self.advance() })
    }

    /// A word, if the test allows it. Earlier releases stored some keywords as names.
    fn label_if(&mut self, is_allowed: bool) -> Parsed<Ident> {
        if is_allowed || self.origin == Origin::Stored {
            self.label()
        } else {
            Err(self.unexpected())
        }
    }

    /// The name of a column, a relation or most other objects.
    pub(crate) fn name(&mut self) -> Parsed<Ident> {
        self.label_if(self.is_name(0))
    }

    /// The same without its position.
    pub(crate) fn plain_name(&mut self) -> Parsed<String> {
        self.name().map(|name| name.name)
    }

    /// Any word but a reserved one.
    pub(crate) fn unreserved(&mut self) -> Parsed<Ident> {
        self.label_if(!matches!(self.class(0), Some((Class::Reserved, _))))
    }

    /// A name with its qualifiers.
    pub(crate) fn qualified_name(&mut self) -> Parsed<ObjectName> {
        let first = self.name()?;
        self.name_from(first)
    }

    /// The qualified name of a function or a type.
    pub(crate) fn function_name(&mut self) -> Parsed<ObjectName> {
        let first = self.label_if(self.is_function_name(0) || self.is_name(0))?;
        self.name_from(first)
    }

    /// The parts of a name after its first. A dot before `*` stays.
    pub(crate) fn name_from(&mut self, first: Ident) -> Parsed<ObjectName> {
        let mut parts = vec![first];
        while !self.is(". *") && self.take(".") {
            parts.push(self.label()?);
        }
        Ok(ObjectName(parts))
    }

    /// Whether the token after `ahead` others is a string.
    pub(crate) fn is_string(&self, ahead: usize) -> bool {
        matches!(self.token(ahead), Token::SingleQuotedString(_))
    }

    /// A string constant.
    pub(crate) fn string(&mut self) -> Parsed<String> {
        let Token::SingleQuotedString(text) = self.token(0) else { return Err(self.unexpected()) };
        let text = text.clone();
        self.advance();
        Ok(text)
    }

    /// A string, or a word that is not reserved.
    pub(crate) fn word_or_string(&mut self) -> Parsed<String> {
        if self.is_string(0) { self.string() } else { self.unreserved().map(|word| word.name) }
    }

    /// Whether a number comes next, with or without a sign.
    pub(crate) fn is_number(&self) -> bool {
        matches!(self.text(0), "+" | "-") || matches!(self.token(0), Token::Number(..))
    }

    /// The digits of a number, with its minus sign.
    pub(crate) fn number(&mut self) -> Parsed<String> {
        let sign = self.choice(&[("-", "-"), ("+", "")]).unwrap_or_default();
        let Token::Number(digits, _) = self.token(0) else { return Err(self.unexpected()) };
        let number = format!("{sign}{digits}");
        self.advance();
        Ok(number)
    }

    /// An integer without a sign that fits 32 bits.
    pub(crate) fn unsigned(&mut self) -> Parsed<u32> {
        let value = match self.token(0) {
            Token::Number(digits, _) => digits.parse::<i32>().ok().map(i32::unsigned_abs),
            _ => None,
        };
        let value = value.ok_or_else(|| self.unexpected())?;
        self.advance();
        Ok(value)
    }

    /// An integer that fits 32 bits.
    pub(crate) fn integer(&mut self) -> Parsed<i32> {
        let sign = self.choice(&[("-", -1), ("+", 1)]).unwrap_or(1);
        Ok(sign * self.unsigned()?.cast_signed())
    }

    /// Takes CASCADE or RESTRICT, if one is there; whether it is CASCADE.
    pub(crate) fn cascades(&mut self) -> bool {
        !self.take("restrict") && self.take("cascade")
    }

    /// IF NOT EXISTS. By itself, `if` is a name.
    pub(crate) fn if_not_exists(&mut self) -> Parsed<bool> {
        if self.is("if not") { self.clause("if not exists") } else { Ok(false) }
    }

    /// The end of a COMMENT: IS, and a string or NULL.
    pub(crate) fn comment_text(&mut self) -> Parsed<Option<String>> {
        self.expect("is")?;
        if self.take("null") { Ok(None) } else { self.string().map(Some) }
    }

    /// Takes the rest of a statement that is not supported.
    pub(crate) fn skip_statement(&mut self) {
        let mut depth = 0_usize;
        while *self.token(0) != Token::EOF && !(depth == 0 && self.is_at_end()) {
            depth = (depth + usize::from(self.is("("))).saturating_sub(usize::from(self.is(")")));
            self.advance();
        }
    }
}
