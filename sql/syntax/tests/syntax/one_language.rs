//! An expression has the same tree wherever it appears, and after it has been printed and parsed
//! again.

use sqlparser::ast::{
    AlterColumnOperation, AlterTableOperation, ColumnOption, Expr, FunctionArg, FunctionArgExpr,
    FunctionArguments,
};
use sqlparser::ast::{Query, SelectItem, Statement, TableConstraint};
use syntax::parse::{Syntax, parse_expression, parse_statements};
use syntax::statement::alter_table::TableAction;
use syntax::statement::cursor::CursorStatement;
use syntax::statement::object::ObjectStatement;
use syntax::statement::partition_clause::parse_splits;
use syntax::statement::policy::PolicyStatement;
use syntax::statement::role::RoleStatement;
use syntax::statement::routine::{RoutineOption, RoutineStatement};
use syntax::statement::statistics::StatisticsStatement;
use syntax::statement::trigger::TriggerStatement;

/// One expression for each rewrite that applies to expressions and queries, and for each form that
/// the dialect finds by looking at all tokens.
const FORMS: &[&str] = &[
    "a ISNULL",
    "isnull(a, 1) AND isnull(b, 2)",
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
const CONTEXTS: &[&str] = &[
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
    let SelectItem::UnnamedExpr(expr) = &query.body.as_select().unwrap().projection[0] else {
        panic!("{query}")
    };
    expr.clone()
}

/// The expression in a statement of [`CONTEXTS`].
fn expression_in(text: &str) -> Expr {
    let parsed = parse_statements(text).unwrap_or_else(|error| panic!("{text}: {error}")).remove(0);
    if let Some(copy) = &parsed.copy {
        return parse_expression(&copy.condition.as_ref().unwrap().text).unwrap();
    }
    match &parsed.syntax {
        Syntax::Statement(statement) => in_statement(statement),
        Syntax::Object(statement) => in_object(statement),
        Syntax::Routine(statement) => in_routine(statement),
        Syntax::Cursor(statement) => match statement.as_ref() {
            CursorStatement::Declare(declare) => first_output(&declare.query),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

fn in_statement(statement: &Statement) -> Expr {
    match statement {
        Statement::Query(query) => first_output(query),
        Statement::CreateView(view) => first_output(&view.query),
        Statement::CreateIndex(index) => index.columns[0].column.expr.clone(),
        Statement::CreateTable(table) => {
            match (&table.query, table.columns.first().map(|column| &column.options[0].option)) {
                (Some(query), _) => first_output(query),
                (_, Some(ColumnOption::Default(expr))) => expr.clone(),
                (_, Some(ColumnOption::Check(check))) => *check.expr.clone(),
                _ => panic!("{statement}"),
            }
        }
        _ => panic!("{statement}"),
    }
}

fn in_object(statement: &ObjectStatement) -> Expr {
    match statement {
        ObjectStatement::AlterTable(alter) => match &alter.actions[0] {
            TableAction::SetType { using, .. } => using.clone().unwrap(),
            TableAction::Plain(operation) => match operation.as_ref() {
                AlterTableOperation::AddConstraint {
                    constraint: TableConstraint::Check(check),
                    ..
                } => *check.expr.clone(),
                AlterTableOperation::AlterColumn {
                    op: AlterColumnOperation::SetDefault { value },
                    ..
                } => value.clone(),
                other => panic!("{other}"),
            },
            other => panic!("{other:?}"),
        },
        ObjectStatement::Trigger(TriggerStatement::Create(create)) => {
            create.condition.clone().unwrap()
        }
        ObjectStatement::Role(role) => match role.as_ref() {
            RoleStatement::Policy(PolicyStatement::Create { clauses, .. }) => {
                *clauses.using.clone().unwrap()
            }
            RoleStatement::Policy(PolicyStatement::Alter { clauses, .. }) => {
                *clauses.check.clone().unwrap()
            }
            other => panic!("{other:?}"),
        },
        ObjectStatement::Statistics(statistics) => match statistics.as_ref() {
            StatisticsStatement::Create { columns, .. } => columns[0].clone(),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

fn in_routine(statement: &RoutineStatement) -> Expr {
    match statement {
        RoutineStatement::Call(call) => match &call.args {
            FunctionArguments::List(list) => match &list.args[0] {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => expr.clone(),
                other => panic!("{other}"),
            },
            other => panic!("{other}"),
        },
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
            let found = parse_expression(&text).unwrap_or_else(|error| panic!("{text}: {error}"));
            assert!(found == expected, "{text}\n   found {found}\nexpected {expected}");
        }
    }
}

#[test]
fn the_syntax_of_other_databases_is_rejected_in_every_statement() {
    // Bodies and the condition of COPY are kept as text, and parsed when they are bound.
    for context in CONTEXTS
        .iter()
        .filter(|context| !context.contains("RETURNS int") && !context.starts_with("COPY"))
    {
        let text = context.replace('@', "current_date()");
        assert_eq!(
            parse_statements(&text).unwrap_err().message,
            "syntax error at or near \"(\"",
            "{text}"
        );
    }
}

#[test]
fn words_outside_expressions_are_not_rewritten() {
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
    let Syntax::Routine(statement) = &parsed[1].syntax else { panic!("{:?}", parsed[1]) };
    let RoutineStatement::Create(create) = statement.as_ref() else { panic!("{statement:?}") };
    assert_eq!(create.options, [RoutineOption::Body("SELECT t.* IS NULL".to_owned())]);
    let error =
        parse_statements("CREATE FUNCTION f() RETURNS int RETURN 1 LANGUAGE sql").unwrap_err();
    assert_eq!(error.message, "syntax error at or near \"LANGUAGE\"");
}

#[test]
fn split_values_in_a_storage_parameter_are_expressions() {
    let splits = parse_splits("(1_000, 1 ISNULL)").unwrap();
    assert_eq!(
        splits[0].iter().map(|split| split.value.to_string()).collect::<Vec<_>>(),
        ["1000", "1 IS NULL"]
    );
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
