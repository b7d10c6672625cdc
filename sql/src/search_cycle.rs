//! `SEARCH … SET …` and `CYCLE … SET … USING …` of recursive WITH queries.
//!
//! The parser does not know them: their tokens become a name behind the query, in a place that the parser has for other dialects. After parsing
//! the query is written out with the columns that the clauses add, as PostgreSQL's rewriter does it: rows that were found are collected in
//! arrays of records.

use std::ops::ControlFlow;

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::ast::{
    Cte, ExceptSelectItem, Expr, Ident, Query, Select, SelectItem, SetExpr, SetOperator, SetQuantifier, Statement, TableAliasColumnDef,
    TableFactor, VisitMut, VisitorMut,
};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::bind::{folded, output_name};
use crate::parse::{is_keyword, parse_query};

/// Begins the name that the clauses become, and separates its parts.
const MARK: char = '\u{1}';
/// Between the two clauses.
const NEXT: char = '\u{2}';

/// Puts the clauses of a statement into names.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>) {
    if !tokens.iter().any(|token| is_keyword(token, Keyword::WITH)) {
        return;
    }
    let mut at = 0;
    while at < tokens.len() {
        if tokens[at].token == Token::RParen
            && let Some((clauses, end)) = clauses(tokens, at + 1)
        {
            let span = tokens[at].span;
            let name = Token::make_word(&clauses, Some('"'));
            tokens.splice(at + 1..end, [Token::make_keyword("FROM"), name].map(|token| TokenWithSpan { token, span }));
        }
        at += 1;
    }
}

/// Reads tokens that are no blanks.
struct Reader<'t> {
    tokens: &'t [TokenWithSpan],
    at: usize,
}

impl Reader<'_> {
    fn next(&mut self) -> Option<&Token> {
        while matches!(self.tokens.get(self.at)?.token, Token::Whitespace(_)) {
            self.at += 1;
        }
        self.at += 1;
        self.tokens.get(self.at - 1).map(|token| &token.token)
    }

    fn accepts(&mut self, words: &[&str]) -> bool {
        let before = self.at;
        let found = words.iter().all(|wanted| {
            matches!(self.next(), Some(Token::Word(word)) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted))
        });
        if !found {
            self.at = before;
        }
        found
    }

    fn name(&mut self) -> Option<String> {
        match self.next()? {
            Token::Word(word) if word.quote_style.is_some() => Some(word.value.clone()),
            Token::Word(word) => Some(word.value.to_ascii_lowercase()),
            _ => None,
        }
    }

    fn text_before(&mut self, keyword: Keyword) -> Option<String> {
        let start = self.at;
        self.at += self.tokens[start..].iter().position(|token| is_keyword(token, keyword))?;
        Some(self.tokens[start..self.at].iter().map(crate::token_cursor::written).collect())
    }

    fn names(&mut self) -> Option<Vec<String>> {
        let mut names = vec![self.name()?];
        loop {
            let before = self.at;
            if self.next() != Some(&Token::Comma) {
                self.at = before;
                return Some(names);
            }
            names.push(self.name()?);
        }
    }
}

/// The clauses that begin at a token as one name, and where they end.
fn clauses(tokens: &[TokenWithSpan], start: usize) -> Option<(String, usize)> {
    let mut reader = Reader { tokens, at: start };
    let mut parts = Vec::new();
    if reader.accepts(&["SEARCH"]) {
        let order = if reader.accepts(&["DEPTH", "FIRST", "BY"]) {
            "depth"
        } else if reader.accepts(&["BREADTH", "FIRST", "BY"]) {
            "breadth"
        } else {
            return None;
        };
        let columns = reader.names()?;
        let sequence = reader.accepts(&["SET"]).then(|| reader.name()).flatten()?;
        let fields: Vec<String> = [order.to_owned(), sequence].into_iter().chain(columns).collect();
        parts.push(fields.join(&MARK.to_string()));
    }
    if reader.accepts(&["CYCLE"]) {
        let columns = reader.names()?;
        let mark = reader.accepts(&["SET"]).then(|| reader.name()).flatten()?;
        let (mut found, mut otherwise) = ("true".to_owned(), "false".to_owned());
        if reader.accepts(&["TO"]) {
            found = reader.text_before(Keyword::DEFAULT)?;
            otherwise = reader.accepts(&["DEFAULT"]).then(|| reader.text_before(Keyword::USING)).flatten()?;
        }
        let path = reader.accepts(&["USING"]).then(|| reader.name()).flatten()?;
        let fields: Vec<String> = ["cycle".to_owned(), mark, found, otherwise, path].into_iter().chain(columns).collect();
        parts.push(fields.join(&MARK.to_string()));
    }
    if parts.is_empty() { None } else { Some((format!("{MARK}{}", parts.join(&NEXT.to_string())), reader.at)) }
}

/// Writes out the queries that have such clauses.
pub(crate) fn expand(statement: &mut Statement) -> Result<(), Report> {
    struct Expander;
    impl VisitorMut for Expander {
        type Break = Report;

        fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Report> {
            let Some(with) = &mut query.with else { return ControlFlow::Continue(()) };
            for cte in &mut with.cte_tables {
                let Some(name) = cte.from.take() else { continue };
                let expanded = match name.value.strip_prefix(MARK) {
                    Some(_) if !with.recursive => Err(not_recursive()),
                    Some(clauses) => expand_query(cte, clauses),
                    None => Err(Report::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"from\"")),
                };
                if let Err(report) = expanded {
                    return ControlFlow::Break(report);
                }
            }
            ControlFlow::Continue(())
        }
    }
    match statement.visit(&mut Expander) {
        ControlFlow::Break(report) => Err(report),
        ControlFlow::Continue(()) => Ok(()),
    }
}

/// A column that a clause adds.
struct Added {
    name: String,
    /// For the rows of the first part, over its columns as `l`.
    start: String,
    /// For the rows that are found from others, over their columns and the column's own value there as `r`.
    step: String,
}

fn not_recursive() -> Report {
    Report::new(SqlState::SYNTAX_ERROR, "WITH query is not recursive")
}

fn expand_query(cte: &mut Cte, clauses: &str) -> Result<(), Report> {
    let SetExpr::SetOperation { op: SetOperator::Union, set_quantifier, left, right } = cte.query.body.as_ref() else {
        return Err(not_recursive());
    };
    let SetExpr::Select(step) = right.as_ref() else { return Err(not_recursive()) };
    let itself = itself(step, &folded(&cte.alias.name)).ok_or_else(not_recursive)?;
    // Without names, the columns are a `*`.
    let names =
        if cte.alias.columns.is_empty() { names_of(left)? } else { Some(cte.alias.columns.iter().map(|c| folded(&c.name)).collect()) };
    let (mut added, mut condition) = (Vec::new(), String::new());
    for clause in clauses.split(NEXT) {
        let fields: Vec<&str> = clause.split(MARK).collect();
        if let ["cycle", mark, found, ..] = fields.as_slice() {
            condition = format!(" WHERE r.{} <> {found}", quoted(mark));
        }
        added.extend(added_columns(&fields, names.as_deref())?);
    }
    let mut step = Select::clone(step);
    for column in &added {
        let parts = vec![Ident::with_quote('"', &itself), Ident::with_quote('"', &column.name)];
        step.projection.push(SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)));
    }
    let list = |items: Vec<String>| items.join(", ");
    let (columns, all, kept) = match &names {
        Some(names) => (
            format!(" ({})", list(names.iter().map(|name| quoted(name)).collect())),
            format!(" ({})", list(names.iter().chain(added.iter().map(|column| &column.name)).map(|name| quoted(name)).collect())),
            list(names.iter().map(|name| format!("r.{}", quoted(name))).collect()),
        ),
        None => (String::new(), String::new(), "r.*".to_owned()),
    };
    let starts = list(added.iter().map(|c| format!("{} AS {}", c.start, quoted(&c.name))).collect());
    let steps = list(added.iter().map(|c| c.step.clone()).collect());
    let quantifier = if *set_quantifier == SetQuantifier::All { " ALL" } else { "" };
    let text = format!(
        "SELECT l.*, {starts} FROM ({left}) AS l{columns} UNION{quantifier} SELECT {kept}, {steps} FROM ({step}) AS r{all}{condition}"
    );
    cte.query.body = parse_query(&text)?.body;
    if names.is_none() {
        leave_out(&mut cte.query.body, &added);
    }
    if !cte.alias.columns.is_empty() {
        let column = |column: &Added| TableAliasColumnDef { name: Ident::with_quote('"', &column.name), data_type: None };
        cte.alias.columns.extend(added.iter().map(column));
    }
    Ok(())
}

/// Takes the added columns out of the `r.*` of the recursive part, where they stand behind it.
fn leave_out(body: &mut SetExpr, added: &[Added]) {
    let SetExpr::SetOperation { right, .. } = body else { return };
    let SetExpr::Select(step) = right.as_mut() else { return };
    let mut names = added.iter().map(|column| Ident::with_quote('"', &column.name));
    if let (Some(SelectItem::QualifiedWildcard(_, options)), Some(first_element)) = (step.projection.first_mut(), names.next()) {
        options.opt_except = Some(ExceptSelectItem { first_element, additional_elements: names.collect() });
    }
}

/// The columns of one clause, which is cut into its parts; `names` are the query's own, if they are known.
fn added_columns(fields: &[&str], names: Option<&[String]>) -> Result<Vec<Added>, Report> {
    let wrong = |message: String| Err(Report::new(SqlState::SYNTAX_ERROR, message));
    let (added, columns, kind) = match fields {
        ["cycle", mark, found, otherwise, path, columns @ ..] => {
            let (on_left, on_right, places) = (row("l", "", columns), row("r", "", columns), quoted(path));
            let step = format!("CASE WHEN {on_right} = ANY (r.{places}) THEN {found} ELSE {otherwise} END");
            let mark = Added { name: (*mark).to_owned(), start: (*otherwise).to_owned(), step };
            let step = format!("array_append(r.{places}, {on_right})");
            let path = Added { name: (*path).to_owned(), start: format!("ARRAY[{on_left}]"), step };
            (vec![mark, path], columns, "cycle")
        }
        ["depth", sequence, columns @ ..] => {
            let step = format!("array_append(r.{}, {})", quoted(sequence), row("r", "", columns));
            let start = format!("ARRAY[{}]", row("l", "", columns));
            (vec![Added { name: (*sequence).to_owned(), start, step }], columns, "search")
        }
        [_, sequence, columns @ ..] => {
            let deeper = format!("(r.{}).f1 + 1, ", quoted(sequence));
            let (start, step) = (row("l", "CAST(0 AS bigint), ", columns), row("r", &deeper, columns));
            (vec![Added { name: (*sequence).to_owned(), start, step }], columns, "search")
        }
        _ => return Err(not_recursive()),
    };
    let Some(names) = names else { return Ok(added) };
    if let Some(missing) = columns.iter().find(|column| !names.iter().any(|name| name == *column)) {
        return wrong(format!("{kind} column \"{missing}\" not in WITH query column list"));
    }
    let what = if kind == "search" { &["sequence"][..] } else { &["mark", "path"][..] };
    match added.iter().zip(what).find(|(added, _)| names.contains(&added.name)) {
        Some((taken, what)) => wrong(format!("{kind} {what} column name \"{}\" already used in WITH query column list", taken.name)),
        None => Ok(added),
    }
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn row(of: &str, first: &str, columns: &[&str]) -> String {
    let columns: Vec<String> = columns.iter().map(|column| format!("{of}.{}", quoted(column))).collect();
    format!("ROW({first}{})", columns.join(", "))
}

/// The names of a query's columns; `None` when there is a `*` among them.
fn names_of(body: &SetExpr) -> Result<Option<Vec<String>>, Report> {
    match body {
        SetExpr::Select(select) => {
            let name = |item: &SelectItem| match item {
                SelectItem::UnnamedExpr(expr) => Some(output_name(expr)),
                SelectItem::ExprWithAlias { alias, .. } => Some(folded(alias)),
                _ => None,
            };
            Ok(select.projection.iter().map(name).collect())
        }
        SetExpr::Query(query) => names_of(&query.body),
        SetExpr::SetOperation { left, .. } => names_of(left),
        SetExpr::Values(values) => {
            let width = values.rows.first().map_or(0, |row| row.content.len());
            Ok(Some((1..=width).map(|at| format!("column{at}")).collect()))
        }
        _ => Err(Report::new(SqlState::SYNTAX_ERROR, "WITH query is not recursive")),
    }
}

/// The name under which a SELECT reads the query of that name.
fn itself(select: &Select, name: &str) -> Option<String> {
    let items = select.from.iter().flat_map(|item| std::iter::once(&item.relation).chain(item.joins.iter().map(|join| &join.relation)));
    items.into_iter().find_map(|factor| match factor {
        TableFactor::Table { name: table, alias, .. } => {
            let [part] = table.0.as_slice() else { return None };
            let found = folded(part.as_ident()?);
            (found == name).then(|| alias.as_ref().map_or(found, |alias| folded(&alias.name)))
        }
        _ => None,
    })
}
