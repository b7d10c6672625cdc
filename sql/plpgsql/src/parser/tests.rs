//! Trees and errors of whole texts.

use super::*;
use crate::tree::{Over, Raised, Statement, StatementKind};

fn parsed(text: &str) -> Program {
    parse(text, &signature(Returns::Void, false)).unwrap()
}

fn signature(returns: Returns, returns_set: bool) -> Signature<'static> {
    Signature { name: "f", arguments: &[], others: &[], returns, returns_set }
}

fn refused(text: &str) -> (String, Option<u32>) {
    let report = parse(text, &signature(Returns::Void, false)).unwrap_err();
    (report.message.clone(), report.position)
}

fn names(statements: &[Statement]) -> Vec<&'static str> {
    statements.iter().map(|statement| statement.kind.name()).collect()
}

#[test]
fn statements_are_distinguished() {
    let program = parsed(
        "declare r record; a int[] := '{1}'; c cursor (n int) for select n; begin
           a[1] := 2; r.x = 3; select 1, 2 into a, r from t where into_ = 1; insert into t values \
         (1);
           for i in reverse 10..1 by 2 loop null; end loop; for r in select 1 loop exit; end loop;
           <<l>> while true loop continue l when a[1] > 1; end loop l;
           for x in c(1) loop null; end loop; foreach a slice 1 in array '{}' loop null; end loop;
           case a[1] when 1, 2 then null; else null; end case;
           execute 'x' using 1, 2 into strict r; raise notice '% %%', f(1, 2) using hint = 'h';
           open c(n := 5); fetch next from c into r; move 5 from c; close c; commit and chain;
           get diagnostics a[1] = row_count; perform f(1) from t; begin null; exception when \
         others or sqlstate '22012' then raise; end;
         end",
    );
    assert_eq!(
        names(&program.body.statements),
        [
            "assignment",
            "assignment",
            "SQL statement",
            "SQL statement",
            "FOR with integer loop variable",
            "FOR over SELECT rows",
            "WHILE",
            "FOR over cursor",
            "FOREACH over array",
            "CASE",
            "EXECUTE",
            "RAISE",
            "OPEN",
            "FETCH",
            "MOVE",
            "CLOSE",
            "COMMIT",
            "GET DIAGNOSTICS",
            "PERFORM",
            "statement block",
        ]
    );
    let StatementKind::Sql { statement, into: Some(into) } = &program.body.statements[2].kind
    else {
        panic!("INTO")
    };
    assert_eq!(
        (statement.text.as_str(), into.targets.len()),
        ("select 1, 2 from t where into_ = 1", 2)
    );
    let StatementKind::Loop(of) = &program.body.statements[4].kind else { panic!("FOR") };
    assert!(
        matches!(&of.over, Over::Integers { is_reverse: true, by: Some(by), .. } if by.text == "2")
    );
    let StatementKind::Raise(raise) = &program.body.statements[11].kind else { panic!("RAISE") };
    assert!(
        matches!(&raise.what, Raised::Message { arguments, .. } if arguments[0].text == "f(1, 2)")
    );
    assert_eq!(program.body.statements[2].line, 2);
}

#[test]
fn errors_are_postgresqls() {
    assert_eq!(
        refused(" begin if then end if; end "),
        ("missing expression at or near \"then\"".into(), Some(11))
    );
    assert_eq!(refused(" begin x := 1; end "), ("\"x\" is not a known variable".into(), Some(8)));
    assert_eq!(
        refused("begin loop end loop end"),
        ("syntax error at or near \"end\"".into(), Some(21))
    );
    assert_eq!(
        refused("begin return 1; end"),
        ("RETURN cannot have a parameter in function returning void".into(), Some(14))
    );
    assert_eq!(
        refused("begin exit; end"),
        ("EXIT cannot be used outside a loop, unless it has a label".into(), Some(7))
    );
    assert_eq!(
        refused("declare x constant int := 1; begin x := 2; end"),
        ("variable \"x\" is declared CONSTANT".into(), Some(36))
    );
    assert_eq!(
        refused("declare x int; x int; begin end"),
        ("duplicate declaration at or near \"x\"".into(), Some(16))
    );
    assert_eq!(
        refused("begin raise 'a %'; end"),
        ("too few parameters specified for RAISE".into(), None)
    );
    assert_eq!(refused("begin null;"), ("syntax error at end of input".into(), Some(12)));
}

#[test]
fn deep_nesting_is_refused() {
    let text = format!("{}null; {}", "begin ".repeat(5_000), "end; ".repeat(5_000));
    assert_eq!(
        parse(&text, &signature(Returns::Void, false)).unwrap_err().sqlstate,
        SqlState::STATEMENT_TOO_COMPLEX
    );
}
