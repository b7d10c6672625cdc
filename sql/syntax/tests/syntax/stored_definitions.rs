//! Definitions as releases up to format 11 have stored them.

use syntax::parse::parse_stored_query;

/// What was stored, with `~` for U+0001, and what it means.
const STORED: &[(&str, &str)] = &[
    (r#"SELECT "~none" FROM "~only".t"#, "SELECT FROM ONLY t"),
    (r#"SELECT ROW((r)."~*"), f("~row value"(t.*)) FROM t"#, "SELECT ROW((r).*), f(t.*) FROM t"),
    (
        r#"SELECT 1 FROM "~rows from"(f(), (SELECT * FROM g() AS g (a INT)))"#,
        "SELECT 1 FROM ROWS FROM (f(), g() AS (a int))",
    ),
    (
        r#"SELECT 1 FROM t TABLESAMPLE SYSTEM ("~repeatable sample"('bernoulli', 1, 2))"#,
        "SELECT 1 FROM t TABLESAMPLE bernoulli (1) REPEATABLE (2)",
    ),
    (r#"SELECT 1 FROM t JOIN u USING(a, "~j")"#, "SELECT 1 FROM t JOIN u USING (a) AS j"),
    ("SELECT 1 GROUP BY '~distinct', a", "SELECT 1 GROUP BY DISTINCT a"),
    (
        "SELECT 1 GROUP BY GROUPING SETS ((ROLLUP(a)))",
        "SELECT 1 GROUP BY GROUPING SETS (ROLLUP (a))",
    ),
    (
        r#"SELECT f() OVER ("~ties~w" ROWS 1 PRECEDING)"#,
        "SELECT f() OVER (w ROWS 1 PRECEDING EXCLUDE TIES)",
    ),
    ("SELECT 1 FETCH FIRST '~(1 + 1)' ROWS ONLY", "SELECT 1 LIMIT 1 + 1"),
    (r#"SELECT 1 FOR UPDATE OF "~KEY SHARE".a.b"#, "SELECT 1 FOR KEY SHARE OF a, b"),
];

#[test]
fn markers_are_read_as_the_syntax_that_they_stand_for() {
    for (stored, meant) in STORED {
        let found = parse_stored_query(&stored.replace('~', "\u{1}")).unwrap();
        assert!(found == parse_stored_query(meant).unwrap(), "{stored} is read as {found}");
    }
}
