//! Parameterises the literals of a text, so that statements that differ only in literals share one
//! bound statement.
//!
//! `SELECT v FROM t WHERE id = 17 AND k = 'x'` becomes `SELECT v FROM t WHERE id = $1 AND k = $2`
//! with the values 17 and `x`. An integer is a parameter of the type that the literal has; a plain
//! string is one of unknown type, which is resolved as an unknown literal is.
//!
//! This is done on words, not on syntax, and so the template may mean something else, or nothing:
//! `ORDER BY $1` orders by a value, `numeric($1)` is no type. A template is therefore tried only
//! for statements that begin and look like the simplest ones (see [`parameterise`]), and who uses
//! it must hold to two rules: it serves only where it binds to a read or a change of rows by key,
//! and whenever anything is wrong with it the text itself is taken.
//!
//! Literals that are only compared keep their meaning as parameters, and hide no indexed
//! expression. Such a template may serve any statement that looks rows up.

use crate::lexer::is_of_operator;

/// Texts that are longer, without their query vectors, are not worth it.
const TEXT_BYTES_MAX: usize = 4 << 10;
/// The query vectors of one text: one of 4,000 dimensions, written three times.
const VECTOR_BYTES_MAX: usize = 256 << 10;
/// Literals of one text.
const LITERALS_MAX: usize = 64;
/// Words after which a number does not stand for its value, or a literal is not an expression.
const POSITIONAL: [&str; 9] =
    ["order", "group", "limit", "offset", "fetch", "interval", "returning", "over", "for"];
/// Words of statements that read more than one row by its key. Binding their templates would only
/// find that out.
const SEVERAL: [&str; 4] = ["join", "union", "intersect", "except"];

/// A literal that was replaced by a parameter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Literal {
    /// An integer that int4 holds.
    Int4(i32),
    /// An integer that int8 holds, and int4 does not.
    Int8(i64),
    /// A string without escapes, of unknown type.
    Unknown(String),
}

/// A text without its literals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parameterised {
    /// The text with `$1`, `$2`, … in place of the literals.
    pub template: String,
    pub literals: Vec<Literal>,
    /// Whether all of them are of [`Which::Compared`].
    pub are_compared: bool,
}

/// Which literals are parameterised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Which {
    /// All. There must be no clause in which a number is a position.
    All,
    /// Those that are by themselves the right side of a comparison, a bound of BETWEEN, or an
    /// element of IN; the query vector after a distance operator; and the quoted OIDs by which
    /// tools ask the catalogs about an object.
    Compared,
}

/// What the words so far make of a literal that comes next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LiteralContext {
    Other,
    Operand,
    AfterDistance,
    LowerBound,
    AfterLowerBound,
    AfterIn,
    Element,
    AfterElement,
    /// Between SET and WHERE, where `=` assigns: a constant that does not fit its column is an
    /// error even if no row matches.
    Assignments,
}

impl LiteralContext {
    fn after(self, token: &str, is_literal: bool) -> Self {
        let is = |word: &str| token.eq_ignore_ascii_case(word);
        match self {
            _ if token.trim_ascii().is_empty() => self,
            Self::Assignments if is("where") => Self::Other,
            Self::Assignments => self,
            _ if is("set") => Self::Assignments,
            Self::LowerBound if is_literal => Self::AfterLowerBound,
            Self::Element if is_literal => Self::AfterElement,
            Self::AfterLowerBound if is("and") => Self::Operand,
            Self::AfterIn if is("(") => Self::Element,
            Self::AfterElement if is(",") => Self::Element,
            _ if is("between") => Self::LowerBound,
            _ if is("in") => Self::AfterIn,
            _ if ["=", "<", "<=", ">", ">="].contains(&token) => Self::Operand,
            _ if ["<->", "<=>", "<#>", "<+>"].contains(&token) => Self::AfterDistance,
            _ => Self::Other,
        }
    }

    /// Whether a literal here is compared, with this text after it.
    fn compares(self, literal: &Literal, after: &str) -> bool {
        let next = after.trim_ascii_start().bytes().next();
        let goes_on = next.is_some_and(|byte| {
            is_of_operator(byte) || (byte == b':' && !matches!(literal, Literal::Unknown(_)))
        });
        matches!(self, Self::Operand | Self::LowerBound | Self::Element) && !goes_on
    }
}

/// Whether a quoted number is cast to `regclass`, or is the only argument of a `pg_` function.
fn is_oid(literal: &Literal, before: &str, after: &str) -> bool {
    let function =
        || before.strip_suffix('(')?.rsplit(|c: char| !c.is_alphanumeric() && c != '_').next();
    let cast = after.strip_prefix("::").map(|ty| ty.trim_start_matches("pg_catalog."));
    matches!(literal, Literal::Unknown(digits) if digits.parse::<u32>().is_ok())
        && (cast.is_some_and(|ty| ty.starts_with("regclass"))
            || after.starts_with(')') && function().is_some_and(|name| name.starts_with("pg_")))
}

/// Parameterises the literals of one statement; `None` when it has none, or is not of the simplest
/// kind: SELECT, INSERT, UPDATE or DELETE without comments, parameters and escapes.
pub fn parameterise(text: &str, which: Which) -> Option<Parameterised> {
    if text.len() > TEXT_BYTES_MAX + VECTOR_BYTES_MAX || !begins_simply(text) {
        return None;
    }
    let mut parameterised = Parameterised {
        template: String::with_capacity(text.len().min(TEXT_BYTES_MAX) + 8),
        literals: Vec::new(),
        are_compared: true,
    };
    let (mut at, mut vector_bytes, mut context) = (0, 0, LiteralContext::Other);
    let mut depth = 0;
    while at < text.len() {
        let (literal, end) = token(text, at)?;
        let (token, is_literal) = (&text[at..end], literal.is_some());
        if which == Which::All && POSITIONAL.iter().any(|word| word.eq_ignore_ascii_case(token)) {
            return None;
        }
        depth += i32::from(token == "(") - i32::from(token == ")");
        if which == Which::All
            && depth == 0
            && SEVERAL.iter().any(|it| it.eq_ignore_ascii_case(token))
        {
            return None;
        }
        let is_vector = context == LiteralContext::AfterDistance
            && (token.starts_with("'[") || token.starts_with("'{"));
        if is_vector {
            vector_bytes += token.len();
        } else if end - vector_bytes > TEXT_BYTES_MAX {
            return None;
        }
        let is_compared = literal.as_ref().is_some_and(|literal| {
            is_vector
                || context.compares(literal, &text[end..])
                || is_oid(literal, &text[..at], &text[end..])
        });
        match literal.filter(|_| is_compared || which == Which::All) {
            Some(literal) => {
                parameterised.push(literal)?;
                parameterised.are_compared &= is_compared;
            }
            None => parameterised.template.push_str(token),
        }
        (at, context) = (end, context.after(token, is_literal));
    }
    (!parameterised.literals.is_empty()).then_some(parameterised)
}

/// Where the token that begins at a position ends, with its value if it is a literal. `None`: the
/// text is not simple.
fn token(text: &str, at: usize) -> Option<(Option<Literal>, usize)> {
    let bytes = text.as_bytes();
    let end = match bytes[at] {
        b'\'' => return string(text, at).map(|(literal, end)| (Some(literal), end)),
        b'0'..=b'9' => {
            let end = run(bytes, at, |b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.'));
            return Some((integer(&text[at..end]), end));
        }
        b'a'..=b'z' | b'A'..=b'Z' | b'_' | 0x80.. => {
            let end = run(bytes, at, |b| {
                b.is_ascii_alphanumeric() || matches!(b, b'_' | b'$') || b >= 0x80
            });
            let is_prefix =
                bytes.get(end) == Some(&b'\'') || (bytes.get(end) == Some(&b'&') && end - at == 1);
            (!is_prefix).then_some(end)?
        }
        b'"' => at + 2 + text[at + 1..].find('"')?,
        // A `.5`, or the number after a qualified name.
        b'.' => run(bytes, at + 1, |b| b.is_ascii_alphanumeric()),
        b'$' | b'\\' => return None,
        byte if is_of_operator(byte) => {
            let end = run(bytes, at, is_of_operator);
            let has_comment = bytes[at..end].windows(2).any(|pair| pair == b"--" || pair == b"/*");
            (!has_comment).then_some(end)?
        }
        // More than one statement, unless it ends the text.
        b';' if !text[at + 1..].trim_ascii().is_empty() => return None,
        _ => at + 1,
    };
    Some((None, end))
}

fn begins_simply(text: &str) -> bool {
    let text = text.trim_ascii_start();
    let word = text.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default();
    ["select", "insert", "update", "delete"].iter().any(|verb| verb.eq_ignore_ascii_case(word))
}

fn run(bytes: &[u8], from: usize, belongs: impl Fn(u8) -> bool) -> usize {
    bytes[from..].iter().position(|b| !belongs(*b)).map_or(bytes.len(), |length| from + length)
}

fn integer(digits: &str) -> Option<Literal> {
    // After a minus, the least integer has another type than its digits.
    if !digits.bytes().all(|b| b.is_ascii_digit()) || digits.parse() == Ok(i32::MIN.unsigned_abs())
    {
        return None;
    }
    digits.parse().map(Literal::Int4).or_else(|_| digits.parse().map(Literal::Int8)).ok()
}

/// The string that begins at a quote, and where it ends.
fn string(text: &str, at: usize) -> Option<(Literal, usize)> {
    let mut value = String::new();
    let mut from = at + 1;
    loop {
        let length = text[from..].find('\'')?;
        value.push_str(&text[from..from + length]);
        from += length + 1;
        if text.as_bytes().get(from) != Some(&b'\'') {
            return Some((Literal::Unknown(value), from));
        }
        value.push('\'');
        from += 1;
    }
}

impl Parameterised {
    fn push(&mut self, literal: Literal) -> Option<()> {
        if self.literals.len() >= LITERALS_MAX {
            return None;
        }
        // A literal that touches a word would make the parameter part of it.
        if self.template.bytes().next_back().is_some_and(|b| b.is_ascii_alphanumeric() || b == b'_')
        {
            return None;
        }
        self.literals.push(literal);
        self.template.push('$');
        self.template.push_str(&self.literals.len().to_string());
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, template: &str, literals: &[Literal]) {
        let parameterised =
            parameterise(text, Which::All).unwrap_or_else(|| panic!("{text} is not lifted"));
        assert_eq!(
            (parameterised.template.as_str(), parameterised.literals.as_slice()),
            (template, literals)
        );
    }

    fn unknown(text: &str) -> Literal {
        Literal::Unknown(text.to_owned())
    }

    #[test]
    fn literals_become_parameters() {
        check(
            "SELECT v FROM t WHERE id = 17;",
            "SELECT v FROM t WHERE id = $1;",
            &[Literal::Int4(17)],
        );
        check(
            "select 'it''s', é1 from t1 where a=3000000000",
            "select $1, é1 from t1 where a=$2",
            &[unknown("it's"), Literal::Int8(3_000_000_000)],
        );
        check(
            "update t set a = a + -5, b = 1.5 where k=''",
            "update t set a = a + -$1, b = 1.5 where k=$2",
            &[Literal::Int4(5), unknown("")],
        );
        check(
            "insert into s.t (\"a 1\", b) values (1,'x')",
            "insert into s.t (\"a 1\", b) values ($1,$2)",
            &[Literal::Int4(1), unknown("x")],
        );
    }

    #[test]
    fn compared_literals_are_distinguished_from_others() {
        let text = "select 1, d->>'k' from t where d->>'k' = 'x' and a in (2, 3) and b between 4 \
                    and 5 and 6 < c and e >= 7 / 0 order by 1 limit 8";
        let template = "select 1, d->>'k' from t where d->>'k' = $1 and a in ($2, $3) and b \
                        between $4 and $5 and 6 < c and e >= 7 / 0 order by 1 limit 8";
        assert_eq!(
            parameterise(text, Which::Compared)
                .map(|parameterised| parameterised.template)
                .as_deref(),
            Some(template)
        );
        assert!(
            parameterise("select a from t where b = 1", Which::All)
                .is_some_and(|parameterised| parameterised.are_compared)
        );
        let update = parameterise("update t set a = 'x' where b = 1", Which::Compared);
        assert_eq!(
            update.map(|parameterised| parameterised.template).as_deref(),
            Some("update t set a = 'x' where b = $1")
        );
        assert!(
            parameterise("select a + 1 from t where b = 1", Which::All)
                .is_some_and(|parameterised| !parameterised.are_compared)
        );
    }

    #[test]
    fn quoted_oids_count_as_compared() {
        let text = "select pg_catalog.pg_a('12'), '12'::regclass, 't'::regclass, cidr('12')";
        assert_eq!(
            parameterise(text, Which::Compared).unwrap().template,
            "select pg_catalog.pg_a($1), $2::regclass, 't'::regclass, cidr('12')"
        );
    }

    #[test]
    fn only_query_vectors_may_be_long() {
        let vector = format!("[{}1]", "0.25,".repeat(2_000));
        let search = format!("select id from t order by v <=> '{vector}' limit 5");
        let search = parameterise(&search, Which::Compared).unwrap();
        assert_eq!(search.template, "select id from t order by v <=> $1 limit 5");
        assert_eq!(search.literals, [unknown(&vector)]);
        let lookup = format!("select id from t where v = '{vector}'");
        assert_eq!(parameterise(&lookup, Which::Compared), None);
    }

    #[test]
    fn what_is_not_simple_is_left_alone() {
        for text in [
            "select a from t order by 1",
            "select a + 1 from t join u using (a)",
            "select a from t where a = $1 and b = 2",
            "select a from t where b = E'x\\n'",
            "select a from t where b = U&'x'",
            "select a -- 1\n from t where a = 1",
            "select a /* 1 */ from t where a = 1",
            "select 1; select 2",
            "select a from t where a = $$x$$ and b = 1",
            "select a from t",
            "select 'open",
            "create table t1 (a numeric(10, 2))",
            "explain select a from t where a = 1",
        ] {
            assert_eq!(parameterise(text, Which::All), None, "{text}");
        }
        // Numbers of other forms stay where they are.
        check(
            "select 1e5, .5, 0x1F, 99999999999999999999, 2 from t",
            "select 1e5, .5, 0x1F, 99999999999999999999, $1 from t",
            &[Literal::Int4(2)],
        );
    }
}
