//! An expression has the same tree wherever it appears, and after it has been printed and parsed
//! again.

use syntax::ast::{Expr, Query};
use syntax::parse::{parse_statements, parse_stored_expression};
use syntax::statement::Statement;
use syntax::statement::cursor::CursorStatement;
use syntax::statement::policy::PolicyStatement;
use syntax::statement::role::RoleStatement;
use syntax::statement::routine::{RoutineOption, RoutineStatement};
use syntax::statement::statistics::StatisticsStatement;
use syntax::statement::trigger::TriggerStatement;
use syntax::statement::user_type::{DomainChange, TypeAction};
use syntax::table::action::TableAction;
use syntax::table::constraint::{Constraint, ConstraintKind};
use syntax::table::partition_clause::parse_splits;

/// Expressions and queries that have a syntax of their own.
pub(crate) const FORMS: &[&str] = &[
    "a ISNULL",
    "a AT LOCAL IS NOT JSON OBJECT WITH UNIQUE",
    "json_object('a' : b FORMAT JSON, c VALUE 1 ABSENT ON NULL WITH UNIQUE RETURNING text)",
    "json_object('{a}', '{b}') || json_array(RETURNING jsonb) || json_array(SELECT 1)",
    "json_arrayagg(a ORDER BY b NULL ON NULL) FILTER (WHERE c)",
    "json_query(a, '$' PASSING 1 AS x WITH WRAPPER EMPTY ON EMPTY DEFAULT '1' ON ERROR)",
    "EXISTS (SELECT FROM json_table(a, '$' AS p COLUMNS (n FOR ORDINALITY, b int EXISTS, \
     NESTED '$.c' COLUMNS (c text FORMAT JSON PATH '$' OMIT QUOTES ERROR ON EMPTY))))",
    "isnull(a, 1) AND isnull(b, 2)",
    "a NOT BETWEEN SYMMETRIC - 1 AND - b ^ 2",
    "substring(a SIMILAR 'x' ESCAPE '#')",
    "substring(a FOR 2 FROM 1)",
    "N'a' || a::national character(2)",
    "COLLATION FOR (a)",
    "TREAT(a AS int)",
    "t.* IS NULL",
    "ROW((f(a)).*)",
    "$1.a",
    "a BETWEEN '1'::int AND '2'::int",
    "a IN (TABLE t)",
    "a IN ((SELECT 1), 2)",
    "a = ((SELECT 1) UNION SELECT 1)",
    "EXISTS (SELECT)",
    "EXISTS (VALUES (1, t.*))",
    "EXISTS (SELECT FROM ONLY t, u *)",
    "EXISTS (SELECT FROM t JOIN u USING (a) AS j)",
    "EXISTS (SELECT FROM t LEFT JOIN u CROSS JOIN v ON true)",
    "EXISTS (SELECT FROM ROWS FROM (f(), g() AS (a int)))",
    "EXISTS (SELECT FROM f() AS (a int))",
    "EXISTS (SELECT FROM CAST(1 AS int))",
    "EXISTS (SELECT FROM t TABLESAMPLE BERNOULLI (1 + 1) REPEATABLE (2))",
    "EXISTS (SELECT FROM t GROUP BY DISTINCT a, GROUPING SETS (b, GROUPING SETS (c)))",
    "EXISTS (SELECT FROM t GROUP BY ALL a)",
    "EXISTS (SELECT FROM t FOR NO KEY UPDATE OF t LIMIT 1)",
    "EXISTS (SELECT FROM t FOR READ ONLY)",
    "EXISTS (SELECT FROM t ORDER BY a FETCH FIRST (1 + 1) ROWS WITH TIES)",
    "(SELECT sum(a) OVER (ORDER BY a ROWS 1 PRECEDING EXCLUDE TIES) FROM t)",
    "(SELECT sum(a) OVER (ORDER BY d RANGE '1 day' PRECEDING) FROM t)",
    "EXISTS (WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n FROM r) SEARCH DEPTH FIRST BY n \
     SET o CYCLE n SET c USING p TABLE r)",
];

/// Statements with one expression, in place of `@`.
pub(crate) const CONTEXTS: &[&str] = &[
    "DECLARE c CURSOR FOR SELECT (@)",
    "CREATE VIEW v AS SELECT (@)",
    "CREATE TABLE t AS SELECT (@)",
    "CREATE TABLE t (a int DEFAULT (@))",
    "CREATE DOMAIN d AS int CHECK ((@))",
    "CREATE INDEX ON t ((@))",
    "ALTER TABLE t ADD CHECK ((@))",
    "ALTER TABLE t ALTER a SET DEFAULT (@)",
    "ALTER TABLE t ALTER a TYPE int USING (@)",
    "ALTER DOMAIN d SET DEFAULT (@)",
    "CREATE TRIGGER g AFTER INSERT ON t FOR EACH ROW WHEN ((@)) EXECUTE FUNCTION f()",
    "CREATE POLICY p ON t FOR UPDATE USING ((@))",
    "ALTER POLICY p ON t WITH CHECK ((@))",
    "CREATE STATISTICS s ON (@), a FROM t",
    "CALL p((@))",
    "CREATE FUNCTION f(a int[] = ARRAY[1, 2], b numeric(3, 1) DEFAULT (@)) RETURNS TABLE (c int) \
     AS ''",
    "CREATE FUNCTION f() RETURNS int RETURN (@)",
    "CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT (@); END",
    "COPY t FROM STDIN WHERE (@)",
];

fn first_output(query: &Query) -> Expr {
    query.as_select().unwrap().outputs[0].value.clone()
}

/// The expression in a statement of [`CONTEXTS`].
fn expression_in(text: &str) -> Expr {
    let parsed = parse_statements(text).unwrap_or_else(|error| panic!("{text}: {error}")).remove(0);
    let of_constraint = |constraint: &Constraint| match &constraint.kind {
        ConstraintKind::Default(expr) | ConstraintKind::Check(expr) => expr.clone(),
        other => panic!("{other:?}"),
    };
    match &*parsed.tree {
        Statement::Query(query) => first_output(query),
        Statement::Cursor(CursorStatement::Declare(declare)) => first_output(&declare.query),
        Statement::CreateView(view) => first_output(&view.query),
        Statement::CreateIndex(index) => index.elements[0].value.clone(),
        Statement::CreateTable(table) => table.query().map_or_else(
            || of_constraint(&table.columns().next().unwrap().constraints[0]),
            first_output,
        ),
        Statement::AlterTable(alter) => match &alter.actions[0] {
            TableAction::SetType { using: value, .. } | TableAction::SetDefault { value, .. } => {
                value.clone().unwrap()
            }
            TableAction::AddConstraint(constraint) => of_constraint(constraint),
            other => panic!("{other:?}"),
        },
        Statement::Type(statement) => match &statement.action {
            TypeAction::CreateDomain(column) => of_constraint(&column.constraints[0]),
            TypeAction::AlterDomain(DomainChange::SetDefault(value)) => value.clone().unwrap(),
            other => panic!("{other:?}"),
        },
        Statement::Trigger(TriggerStatement::Create(create)) => create.condition.clone().unwrap(),
        Statement::Role(role)
            if let RoleStatement::Policy(
                PolicyStatement::Create { clauses, .. } | PolicyStatement::Alter { clauses, .. },
            ) = &**role =>
        {
            *clauses.using.clone().or(clauses.check.clone()).unwrap()
        }
        Statement::Statistics(it) if let StatisticsStatement::Create { columns, .. } = &**it => {
            columns[0].clone()
        }
        Statement::Copy(copy) => copy.condition.clone().unwrap(),
        Statement::Routine(statement) => in_routine(statement),
        other => panic!("{other:?}"),
    }
}

fn in_routine(statement: &RoutineStatement) -> Expr {
    match statement {
        RoutineStatement::Call(call) => call.arguments[0].value.clone(),
        RoutineStatement::Create(create) => {
            match (create.arguments.last(), create.options.last()) {
                (Some(argument), _) => argument.default.clone().unwrap(),
                (None, Some(RoutineOption::Body(body))) => expression_in(body),
                _ => panic!("{create:?}"),
            }
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_expression_has_the_same_tree_in_every_statement() {
    for form in FORMS {
        let expected = expression_in(&format!("SELECT ({form})"));
        for context in CONTEXTS {
            let text = context.replace('@', form);
            let found = expression_in(&text);
            assert!(found == expected, "{text}\n   found {found}\nexpected {expected}");
        }
    }
}

#[test]
fn a_stored_expression_keeps_its_tree() {
    for form in FORMS {
        let expected = expression_in(&format!("SELECT ({form})"));
        for text in [format!("({form})"), expected.to_string()] {
            let found =
                parse_stored_expression(&text).unwrap_or_else(|error| panic!("{text}: {error}"));
            assert!(found == expected, "{text}\n   found {found}\nexpected {expected}");
        }
    }
}

#[test]
fn the_syntax_of_other_databases_is_rejected_in_every_statement() {
    for context in CONTEXTS {
        let text = context.replace('@', "current_date()");
        assert_eq!(
            parse_statements(&text).unwrap_err().message,
            "syntax error at or near \"(\"",
            "{text}"
        );
    }
}

#[test]
fn keywords_of_expressions_are_names_elsewhere() {
    for text in [
        "CREATE POLICY p ON t FOR SELECT",
        "CREATE POLICY p ON t FOR UPDATE TO isnull USING (true)",
        "CREATE FUNCTION isnull(IN isnull int, similar int DEFAULT 1) RETURNS TABLE (a int) AS ''",
        "REVOKE GRANT OPTION FOR UPDATE (a) ON t FROM isnull",
    ] {
        assert!(parse_statements(text).is_ok(), "{text}");
    }
}

#[test]
fn a_return_body_is_the_text_as_written() {
    let parsed = parse_statements(
        "SELECT 'é'; CREATE FUNCTION f(t t) RETURNS bool RETURN\n t.* IS NULL -- why\n; SELECT 2",
    )
    .unwrap();
    let Statement::Routine(RoutineStatement::Create(create)) = &*parsed[1].tree else {
        panic!("{:?}", parsed[1])
    };
    assert_eq!(
        create.options,
        [RoutineOption::Language("sql".into()), RoutineOption::Body("SELECT t.* IS NULL".into())]
    );
    let error =
        parse_statements("CREATE FUNCTION f() RETURNS int RETURN 1 LANGUAGE sql").unwrap_err();
    assert_eq!(error.message, "syntax error at or near \"LANGUAGE\"");
}

#[test]
fn split_values_in_a_storage_parameter_are_expressions() {
    let splits = parse_splits("(1_000, 1 ISNULL)").unwrap();
    assert_eq!(splits[0].iter().map(Expr::to_string).collect::<Vec<_>>(), ["1000", "1 IS NULL"]);
}

/// The statements of a function's body are parsed again from their own texts.
#[test]
fn the_text_of_a_statement_includes_a_final_unicode_string() {
    for text in [
        "SELECT U&'\\0061'",
        "SELECT U&'!0061' UESCAPE '!'",
        "SELECT U&'a'\n'b'",
        "SELECT 1 AS U&\"a\"",
    ] {
        assert_eq!(parse_statements(text).unwrap()[0].text(), text);
    }
}
