//! What the parser takes because other databases have it: in PostgreSQL's grammar it is a syntax
//! error, and so it is here. In queries and changes [`crate::validate::grammar`] has found it
//! before, unless they are very long or stand in another statement.
//!
//! The parser's tree shows that such a clause is there, not always where. The position is then
//! looked for in the text, at the clause's word or after what stands before it.

use std::ops::ControlFlow;

use common::error::Report;
use sqlparser::ast::{
    BeginTransactionKind, CastKind, ColumnOption, CreateIndex, CreateTable, Expr, Function,
    FunctionArguments, IndexOption, Insert, JoinConstraint, JoinOperator, Query, Select,
    SelectItem, Spanned, Statement, TableConstraint, TableFactor, TableWithJoins, Visit, Visitor,
};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

use crate::lexer::tokenize;
use crate::position::{at_end, near};

/// Where the syntax error is.
enum ErrorLocation {
    /// At the first word of the kind.
    Word(String),
    At(Location),
    /// At the n-th token after a position.
    After(Location, usize),
}

impl ErrorLocation {
    fn word(word: &str) -> Self {
        Self::Word(word.to_owned())
    }
}

/// Rejects a tree that PostgreSQL has no syntax for. Its statement starts at `begins` in the
/// source.
pub(crate) fn refuse(tree: &impl Visit, begins: Location, source: &str) -> Result<(), Report> {
    let ControlFlow::Break(position) = tree.visit(&mut Refusal) else { return Ok(()) };
    let tokens = tokenize(source)?;
    let is_own = |token: &&TokenWithSpan| {
        !matches!(token.token, Token::Whitespace(_)) && token.span.start >= begins
    };
    let mut own = tokens.iter().filter(is_own);
    let found = match &position {
        ErrorLocation::Word(word) => own.find(|token| token.to_string().eq_ignore_ascii_case(word)),
        ErrorLocation::At(position) => own.find(|token| token.span.start >= *position),
        ErrorLocation::After(position, count) => {
            own.filter(|token| token.span.start >= *position).nth(*count)
        }
    };
    Err(match found {
        Some(token) => near(token, source),
        None => at_end(source),
    })
}

struct Refusal;

impl Visitor for Refusal {
    type Break = ErrorLocation;

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<ErrorLocation> {
        match of_statement(statement) {
            Some(position) => ControlFlow::Break(position),
            None => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<ErrorLocation> {
        match &query.fetch {
            Some(fetch) if fetch.percent => ControlFlow::Break(ErrorLocation::word("percent")),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<ErrorLocation> {
        for item in &select.projection {
            if let SelectItem::Wildcard(options) = item
                && options.opt_alias.is_some()
            {
                return ControlFlow::Break(ErrorLocation::After(
                    options.wildcard_token.0.span.end,
                    0,
                ));
            }
            if let SelectItem::ExprWithAlias { alias, .. } = item
                && alias.quote_style == Some('\'')
            {
                return ControlFlow::Break(ErrorLocation::Word(alias.to_string()));
            }
        }
        select.from.iter().try_for_each(joins)
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<ErrorLocation> {
        match factor {
            TableFactor::NestedJoin { table_with_joins, .. } => joins(table_with_joins),
            TableFactor::Table { with_hints, .. } if !with_hints.is_empty() => {
                ControlFlow::Break(ErrorLocation::word("with"))
            }
            TableFactor::Table { name, alias, .. } => {
                let mut names = name
                    .0
                    .iter()
                    .filter_map(|part| part.as_ident())
                    .chain(alias.iter().map(|alias| &alias.name));
                names
                    .find(|name| name.quote_style == Some('\''))
                    .map_or(ControlFlow::Continue(()), |name| {
                        ControlFlow::Break(ErrorLocation::Word(name.to_string()))
                    })
            }
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<ErrorLocation> {
        let position = match expr {
            Expr::Function(function) => of_call(function),
            Expr::Named { expr, .. } => Some(ErrorLocation::After(expr.span().end, 0)),
            Expr::TypedString(typed)
                if matches!(typed.value.value, sqlparser::ast::Value::Number(..)) =>
            {
                Some(ErrorLocation::At(typed.value.span.start))
            }
            Expr::TypedString(typed) if typed.uses_odbc_syntax => Some(ErrorLocation::word("{")),
            _ => None,
        };
        position.map_or(ControlFlow::Continue(()), ControlFlow::Break)
    }
}

/// A join says on what.
fn joins(item: &TableWithJoins) -> ControlFlow<ErrorLocation> {
    use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
    for join in &item.joins {
        let (Join(on) | Inner(on) | Left(on) | LeftOuter(on) | Right(on) | RightOuter(on)
        | FullOuter(on)) = &join.join_operator
        else {
            continue;
        };
        if matches!(on, JoinConstraint::None) {
            return ControlFlow::Break(ErrorLocation::After(join.relation.span().end, 0));
        }
    }
    ControlFlow::Continue(())
}

fn of_call(function: &Function) -> Option<ErrorLocation> {
    if function.null_treatment.is_some() {
        return Some(ErrorLocation::word("nulls"));
    }
    let [name] = function.name.0.as_slice() else { return None };
    let name = name.as_ident().filter(|name| name.quote_style.is_none())?;
    let FunctionArguments::List(list) = &function.args else { return None };
    let end = name.span.end;
    match name.value.to_ascii_lowercase().as_str() {
        "current_date" | "current_user" | "session_user" | "current_role" | "current_catalog"
        | "user" => Some(ErrorLocation::After(end, 0)),
        "current_timestamp" | "current_time" | "localtime" | "localtimestamp"
            if list.args.is_empty() =>
        {
            Some(ErrorLocation::After(end, 1))
        }
        "coalesce" | "greatest" | "least" | "nullif" | "grouping" if list.args.is_empty() => {
            Some(ErrorLocation::After(end, 1))
        }
        "timestamp" | "time" => Some(ErrorLocation::After(end, 1)),
        _ => None,
    }
}

fn of_statement(statement: &Statement) -> Option<ErrorLocation> {
    let refused = |is_there: bool, word: &str| is_there.then(|| ErrorLocation::word(word));
    match statement {
        Statement::Insert(insert) => of_insert(insert),
        Statement::Update(update) => refused(update.or.is_some(), "or")
            .or(refused(!update.order_by.is_empty(), "order"))
            .or(refused(update.limit.is_some(), "limit")),
        Statement::Delete(delete) => {
            let before_from =
                delete.tables.first().map(|table| ErrorLocation::At(table.span().start));
            before_from
                .or(refused(!delete.order_by.is_empty(), "order"))
                .or(refused(delete.limit.is_some(), "limit"))
        }
        Statement::Merge(merge) if merge.clauses.is_empty() => {
            Some(ErrorLocation::After(merge.on.span().end, 0))
        }
        Statement::Merge(merge) => refused(merge.output.is_some(), "returning"),
        Statement::Truncate(truncate) => refused(truncate.if_exists, "exists")
            .or(refused(truncate.partitions.is_some(), "partition")),
        Statement::Drop { purge, table, .. } => {
            refused(*purge, "purge").or(refused(table.is_some(), "on"))
        }
        Statement::CreateSchema { with, options, clone, .. } => refused(with.is_some(), "with")
            .or(refused(options.is_some(), "options"))
            .or(refused(clone.is_some(), "clone")),
        Statement::StartTransaction { transaction, .. } => {
            refused(matches!(transaction, Some(BeginTransactionKind::Tran)), "tran")
        }
        Statement::CreateTable(create) => of_table(create),
        Statement::CreateIndex(create) => of_index(create),
        Statement::CreateView(create) => {
            refused(create.if_not_exists && !create.materialized, "not")
        }
        _ => None,
    }
}

fn of_insert(insert: &Insert) -> Option<ErrorLocation> {
    let words = [
        (insert.or.is_some(), "or"),
        (insert.ignore, "ignore"),
        (insert.overwrite, "overwrite"),
        (insert.has_table_keyword, "table"),
        (insert.replace_into, "replace"),
    ];
    if let Some((_, word)) = words.into_iter().find(|(is_there, _)| *is_there) {
        return Some(ErrorLocation::word(word));
    }
    (!insert.into).then(|| ErrorLocation::At(insert.table.span().start))
}

fn of_table(create: &CreateTable) -> Option<ErrorLocation> {
    let words = [
        (create.transient, "transient"),
        (create.without_rowid, "rowid"),
        (create.strict, "strict"),
        (create.clone.is_some(), "clone"),
    ];
    if let Some((_, word)) = words.into_iter().find(|(is_there, _)| *is_there) {
        return Some(ErrorLocation::word(word));
    }
    for option in create.columns.iter().flat_map(|column| &column.options) {
        match &option.option {
            ColumnOption::DialectSpecific(tokens) => {
                return tokens.first().map(|token| ErrorLocation::Word(token.to_string()));
            }
            ColumnOption::Comment(_) => return Some(ErrorLocation::word("comment")),
            _ => {}
        }
    }
    create.constraints.iter().find_map(|constraint| match constraint {
        TableConstraint::Unique(unique) => {
            unique.index_name.as_ref().map(|name| ErrorLocation::At(name.span.start))
        }
        _ => None,
    })
}

fn of_index(create: &CreateIndex) -> Option<ErrorLocation> {
    match create.index_options.first() {
        Some(IndexOption::Using(_)) => return Some(ErrorLocation::word("using")),
        Some(IndexOption::Comment(_)) => return Some(ErrorLocation::word("comment")),
        None => {}
    }
    // What is neither a column nor a call stands in parentheses.
    create.columns.iter().find_map(|column| match &column.column.expr {
        Expr::BinaryOp { left: inner, .. }
        | Expr::Cast { kind: CastKind::DoubleColon, expr: inner, .. } => {
            Some(ErrorLocation::After(inner.span().end, 0))
        }
        _ => None,
    })
}

/// Refuses what the parser passes over in a table's definition: `a int AUTO_INCREMENT`,
/// `CHECK (…) NOT ENFORCED`.
pub(crate) fn refuse_tokens(tokens: &[TokenWithSpan], source: &str) -> Result<(), Report> {
    let is = |token: &TokenWithSpan, words: &[&str]| {
        matches!(&token.token, Token::Word(word)
            if word.quote_style.is_none()
                && words.iter().any(|w| word.value.eq_ignore_ascii_case(w)))
    };
    let mut significant = tokens.iter().filter(|t| !matches!(t.token, Token::Whitespace(_)));
    let mut head = significant.clone().take(4);
    if !head.next().is_some_and(|first| is(first, &["create", "alter"]))
        || !head.any(|word| is(word, &["table"]))
    {
        return Ok(());
    }
    let Some(mut before) = significant.next() else { return Ok(()) };
    let creates = is(before, &["create"]);
    // ENFORCED follows a constraint, which is not inside of an expression's parentheses or in a
    // query.
    let (mut depth, mut has_constraint) = (0_usize, false);
    for token in significant {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        let is_outside = depth == usize::from(creates);
        has_constraint = has_constraint && !(is_outside && token.token == Token::Comma)
            || is(token, &["check", "unique", "primary", "references"]);
        if is_outside
            && has_constraint
            && is(token, &["enforced"])
            && (before.token == Token::RParen || is(before, &["not"]))
        {
            return Err(near(token, source));
        }
        let names_something = matches!(before.token, Token::LParen | Token::Comma | Token::Period)
            || is(before, &["constraint", "table"]);
        if creates && !names_something && is(token, &["auto_increment", "autoincrement"]) {
            return Err(near(token, source));
        }
        before = token;
    }
    Ok(())
}
