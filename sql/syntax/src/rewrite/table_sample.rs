//! TABLESAMPLE, of which the parser knows too little (any method, several arguments, an expression
//! as the seed) and too much (it takes the query's OFFSET for a part of it). So
//! `TABLESAMPLE m (a) REPEATABLE (s)` is parsed as `TABLESAMPLE SYSTEM (f('m', a, s))`, with
//! `WHERE TRUE` before an OFFSET that follows.

use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments, TableSampleKind};
use sqlparser::keywords::Keyword as K;
use sqlparser::tokenizer::Token;

use crate::rewrite::from_items::Edit;

/// The functions that stand for a clause without and with REPEATABLE.
const UNSEEDED: &str = "\u{1}sample";
const SEEDED: &str = "\u{1}repeatable sample";

/// `TABLESAMPLE method (arguments) REPEATABLE (seed)`.
pub struct Sample<'a> {
    /// Folded, and without `pg_catalog`.
    pub method: String,
    pub arguments: Vec<&'a Expr>,
    pub seed: Option<&'a Expr>,
}

/// What rewrites the clause whose method begins at `begin`; nothing for one that is misspelt, or
/// rewritten already.
pub(crate) fn edits(tokens: &[&Token], begin: usize) -> Option<Vec<Edit>> {
    let is = |at: usize, keyword: K| {
        matches!(tokens.get(at), Some(Token::Word(word))
            if word.keyword == keyword)
    };
    let name = |at: usize| match tokens.get(at) {
        Some(Token::Word(word)) if word.quote_style.is_some() => Some(word.value.clone()),
        Some(Token::Word(word)) => Some(word.value.to_ascii_lowercase()),
        _ => None,
    };
    let (method, opening) = match name(begin)? {
        schema if tokens.get(begin + 1) != Some(&&Token::Period) => (schema, begin + 1),
        schema if schema == "pg_catalog" => (name(begin + 2)?, begin + 3),
        schema => (format!("{schema}.{}", name(begin + 2)?), begin + 3),
    };
    if name(opening + 1).is_some_and(|first| [UNSEEDED, SEEDED].contains(&first.as_str())) {
        return None;
    }
    let mut end = closing(tokens, opening)?;
    let has_seed = is(end + 1, K::REPEATABLE);
    let function = Token::make_word(if has_seed { SEEDED } else { UNSEEDED }, Some('"'));
    let call = vec![
        Token::make_keyword("SYSTEM"),
        Token::LParen,
        function,
        Token::LParen,
        Token::SingleQuotedString(method),
        Token::Comma,
    ];
    let mut edits = vec![(begin, opening + 1 - begin, call)];
    if has_seed {
        edits.push((end, 3, vec![Token::Comma]));
        end = closing(tokens, end + 2)?;
    }
    let after =
        ["WHERE", "TRUE"].map(Token::make_keyword).into_iter().filter(|_| is(end + 1, K::OFFSET));
    edits.push((end, 1, [Token::RParen, Token::RParen].into_iter().chain(after).collect()));
    Some(edits)
}

/// The position of the square bracket that closes the one at `opening`.
fn closing(tokens: &[&Token], opening: usize) -> Option<usize> {
    let mut depth = 0;
    let length = tokens.get(opening..)?.iter().position(|token| {
        depth += i32::from(**token == Token::LParen) - i32::from(**token == Token::RParen);
        depth <= 0
    })?;
    (length > 0).then_some(opening + length)
}

/// The clause as it was written; `None` for one of another dialect.
pub fn read(clause: &TableSampleKind) -> Option<Sample<'_>> {
    let (TableSampleKind::BeforeTableAlias(sample) | TableSampleKind::AfterTableAlias(sample)) =
        clause;
    let Expr::Function(function) = &sample.quantity.as_ref()?.value else { return None };
    let FunctionArguments::List(list) = &function.args else { return None };
    let values = list.args.iter().map(|arg| {
        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = arg {
            Some(value)
        } else {
            None
        }
    });
    let mut arguments: Vec<&Expr> = values.collect::<Option<_>>()?;
    let seed = match function.name.0.first()?.as_ident()?.value.as_str() {
        SEEDED => arguments.pop(),
        UNSEEDED => None,
        _ => return None,
    };
    let (Expr::Value(method), arguments) = arguments.split_first()? else { return None };
    Some(Sample {
        method: method.value.clone().into_string()?,
        arguments: arguments.to_vec(),
        seed,
    })
}
