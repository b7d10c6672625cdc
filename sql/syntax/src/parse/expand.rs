//! Expands the SEARCH and CYCLE clauses of recursive WITH queries, which
//! [`crate::rewrite::search_cycle`] has encoded as a name.
//!
//! The query is rewritten with the columns that the clauses add. The rows visited so far are
//! collected in arrays of records.

use std::ops::ControlFlow;

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::ast::{
    Cte, ExceptSelectItem, Expr, Ident, Query, Select, SelectItem, SetExpr, SetOperator,
    SetQuantifier, TableAliasColumnDef, TableFactor, VisitMut, VisitorMut,
};

use crate::ident::ident_name;
use crate::output_name;
use crate::parse::parse_query;
use crate::rewrite::search_cycle::{MARK, NEXT};

/// Writes out the queries that have such clauses.
pub(crate) fn expand(tree: &mut impl VisitMut) -> Result<(), Report> {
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
                    None => {
                        Err(Report::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"from\""))
                    }
                };
                if let Err(report) = expanded {
                    return ControlFlow::Break(report);
                }
            }
            ControlFlow::Continue(())
        }
    }
    match tree.visit(&mut Expander) {
        ControlFlow::Break(report) => Err(report),
        ControlFlow::Continue(()) => Ok(()),
    }
}

/// A column that a clause adds.
struct AddedColumn {
    name: String,
    /// For the rows of the first part, over its columns as `l`.
    start: String,
    /// For the rows that are found from others, over their columns and the column's own value there
    /// as `r`.
    step: String,
}

fn not_recursive() -> Report {
    Report::new(SqlState::SYNTAX_ERROR, "WITH query is not recursive")
}

fn expand_query(cte: &mut Cte, clauses: &str) -> Result<(), Report> {
    let SetExpr::SetOperation { op: SetOperator::Union, set_quantifier, left, right } =
        cte.query.body.as_ref()
    else {
        return Err(not_recursive());
    };
    let SetExpr::Select(step) = right.as_ref() else { return Err(not_recursive()) };
    let itself = itself(step, &ident_name(&cte.alias.name)).ok_or_else(not_recursive)?;
    // Without names, the columns are a `*`.
    let names = if cte.alias.columns.is_empty() {
        names_of(left)?
    } else {
        Some(cte.alias.columns.iter().map(|c| ident_name(&c.name)).collect())
    };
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
            format!(
                " ({})",
                list(
                    names
                        .iter()
                        .chain(added.iter().map(|column| &column.name))
                        .map(|name| quoted(name))
                        .collect()
                )
            ),
            list(names.iter().map(|name| format!("r.{}", quoted(name))).collect()),
        ),
        None => (String::new(), String::new(), "r.*".to_owned()),
    };
    let starts =
        list(added.iter().map(|c| format!("{} AS {}", c.start, quoted(&c.name))).collect());
    let steps = list(added.iter().map(|c| c.step.clone()).collect());
    let quantifier = if *set_quantifier == SetQuantifier::All { " ALL" } else { "" };
    let text = format!(
        "SELECT l.*, {starts} FROM ({left}) AS l{columns} UNION{quantifier} SELECT {kept}, \
         {steps} FROM ({step}) AS r{all}{condition}"
    );
    cte.query.body = parse_query(&text)?.body;
    if names.is_none() {
        leave_out(&mut cte.query.body, &added);
    }
    if !cte.alias.columns.is_empty() {
        let column = |column: &AddedColumn| TableAliasColumnDef {
            name: Ident::with_quote('"', &column.name),
            data_type: None,
        };
        cte.alias.columns.extend(added.iter().map(column));
    }
    Ok(())
}

/// Takes the added columns out of the `r.*` of the recursive part, where they follow it.
fn leave_out(body: &mut SetExpr, added: &[AddedColumn]) {
    let SetExpr::SetOperation { right, .. } = body else { return };
    let SetExpr::Select(step) = right.as_mut() else { return };
    let mut names = added.iter().map(|column| Ident::with_quote('"', &column.name));
    if let (Some(SelectItem::QualifiedWildcard(_, options)), Some(first_element)) =
        (step.projection.first_mut(), names.next())
    {
        options.opt_except =
            Some(ExceptSelectItem { first_element, additional_elements: names.collect() });
    }
}

/// The columns of one clause, which is split into its parts; `names` are the query's own, if they
/// are known.
fn added_columns(fields: &[&str], names: Option<&[String]>) -> Result<Vec<AddedColumn>, Report> {
    let wrong = |message: String| Err(Report::new(SqlState::SYNTAX_ERROR, message));
    let (added, columns, kind) = match fields {
        ["cycle", mark, found, otherwise, path, columns @ ..] => {
            let (on_left, on_right, positions) =
                (row("l", "", columns), row("r", "", columns), quoted(path));
            let step = format!(
                "CASE WHEN {on_right} = ANY (r.{positions}) THEN {found} ELSE {otherwise} END"
            );
            let mark =
                AddedColumn { name: (*mark).to_owned(), start: (*otherwise).to_owned(), step };
            let step = format!("array_append(r.{positions}, {on_right})");
            let path =
                AddedColumn { name: (*path).to_owned(), start: format!("ARRAY[{on_left}]"), step };
            (vec![mark, path], columns, "cycle")
        }
        ["depth", sequence, columns @ ..] => {
            let step = format!("array_append(r.{}, {})", quoted(sequence), row("r", "", columns));
            let start = format!("ARRAY[{}]", row("l", "", columns));
            (vec![AddedColumn { name: (*sequence).to_owned(), start, step }], columns, "search")
        }
        [_, sequence, columns @ ..] => {
            let deeper = format!("(r.{}).f1 + 1, ", quoted(sequence));
            let (start, step) =
                (row("l", "CAST(0 AS bigint), ", columns), row("r", &deeper, columns));
            (vec![AddedColumn { name: (*sequence).to_owned(), start, step }], columns, "search")
        }
        _ => return Err(not_recursive()),
    };
    let Some(names) = names else { return Ok(added) };
    if let Some(missing) = columns.iter().find(|column| !names.iter().any(|name| name == *column)) {
        return wrong(format!("{kind} column \"{missing}\" not in WITH query column list"));
    }
    let what = if kind == "search" { &["sequence"][..] } else { &["mark", "path"][..] };
    match added.iter().zip(what).find(|(added, _)| names.contains(&added.name)) {
        Some((taken, what)) => wrong(format!(
            "{kind} {what} column name \"{}\" already used in WITH query column list",
            taken.name
        )),
        None => Ok(added),
    }
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn row(of: &str, first: &str, columns: &[&str]) -> String {
    let columns: Vec<String> =
        columns.iter().map(|column| format!("{of}.{}", quoted(column))).collect();
    format!("ROW({first}{})", columns.join(", "))
}

/// The names of a query's columns; `None` when there is a `*` among them.
fn names_of(body: &SetExpr) -> Result<Option<Vec<String>>, Report> {
    match body {
        SetExpr::Select(select) => {
            let name = |item: &SelectItem| match item {
                SelectItem::UnnamedExpr(expr) => Some(output_name::of(expr)),
                SelectItem::ExprWithAlias { alias, .. } => Some(ident_name(alias)),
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
    let items = select.from.iter().flat_map(|item| {
        std::iter::once(&item.relation).chain(item.joins.iter().map(|join| &join.relation))
    });
    items.into_iter().find_map(|factor| match factor {
        TableFactor::Table { name: table, alias, .. } => {
            let [part] = table.0.as_slice() else { return None };
            let found = ident_name(part.as_ident()?);
            (found == name).then(|| alias.as_ref().map_or(found, |alias| ident_name(&alias.name)))
        }
        _ => None,
    })
}
