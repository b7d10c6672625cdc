//! Syntax errors, with the messages and positions of PostgreSQL 15.

use common::sqlstate::SqlState;
use syntax::parse::parse_statements;

/// A text with `^` at the position of its error, and the message.
const REFUSED: &[(&str, &str)] = &[
    ("SELECT 1 +^", "syntax error at end of input"),
    ("SELECT 'é', 1 = 2 ^= 3", "syntax error at or near \"=\""),
    ("SELECT 1; SELECT * FROM t t2 ^t3", "syntax error at or near \"t3\""),
    ("SELECT * FROM t JOIN u^", "syntax error at end of input"),
    ("SELECT ^'open", "unterminated quoted string at or near \"'open\""),
    ("SELECT ^\"\"", "zero-length delimited identifier at or near \"\"\"\""),
    ("(SELECT 1 LIMIT 1) LIMIT ^2", "multiple LIMIT clauses not allowed"),
    ("SELECT f() OVER (ROWS ^UNBOUNDED FOLLOWING)", "frame start cannot be UNBOUNDED FOLLOWING"),
    ("CREATE TABLE t (a int, ^)", "syntax error at or near \")\""),
    ("CREATE TABLE t (a int REFERENCES u ^MATCH PARTIAL)", "MATCH PARTIAL not yet implemented"),
    ("ALTER TABLE t ALTER a ^FROB", "syntax error at or near \"FROB\""),
    ("CREATE ^OUTDEX i ON t (a)", "syntax error at or near \"OUTDEX\""),
    ("INSERT INTO t VALUES (1) ON ^DUPLICATE KEY", "syntax error at or near \"DUPLICATE\""),
];

#[test]
fn an_error_is_at_the_first_token_that_no_rule_takes() {
    for (marked, message) in REFUSED {
        let (before, after) = marked.split_once('^').unwrap();
        let error = parse_statements(&format!("{before}{after}")).unwrap_err();
        let position = u32::try_from(before.chars().count() + 1).unwrap();
        assert_eq!((&*error.message, error.position), (*message, Some(position)), "{marked}");
    }
}

#[test]
fn a_client_cannot_name_an_object_by_its_oid() {
    assert!(parse_statements("SELECT * FROM \"\u{1}16384\"").is_err());
    assert!(parse_statements("SELECT * FROM U&\"\\000116384\"").is_err());
}

#[test]
fn nesting_is_limited_and_lists_are_not() {
    let check = || {
        for (open, close) in
            [("(", ")"), ("NOT ", ""), ("f(", ")"), ("(SELECT ", ")"), ("", " + 1"), ("", "::int")]
        {
            let text = format!("SELECT {}1{}", open.repeat(100_000), close.repeat(100_000));
            assert_eq!(
                parse_statements(&text).unwrap_err().sqlstate,
                SqlState::STATEMENT_TOO_COMPLEX,
                "{open}{close}"
            );
        }
        for more in [", 1", " AND true"] {
            assert!(
                parse_statements(&format!("SELECT f(1{})", more.repeat(100_000))).is_ok(),
                "{more}"
            );
        }
    };
    std::thread::Builder::new().stack_size(256 << 20).spawn(check).unwrap().join().unwrap();
}
