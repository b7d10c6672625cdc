//! Expressions that a token rewrite has embedded as text in a name or a string, parsed when the
//! binder asks for them.

use std::borrow::Cow;

use common::error::Report;
use sqlparser::ast::{AccessExpr, Expr, Fetch, Ident, ObjectName, Subscript, Value};

use crate::ident::ident_name;
use crate::parse::parse_expression;
use crate::rewrite::conflict_target::{CONDITION, CONFLICT_MARK, ELEMENT};
use crate::rewrite::fetch::FETCH_MARK;
use crate::rewrite::subscript_targets::SUBSCRIPT_MARK;

/// What ON CONFLICT names, when it names more than columns.
#[derive(Clone, PartialEq, Debug)]
pub struct Inferred {
    pub elements: Vec<Expr>,
    pub condition: Option<Expr>,
}

/// What a list of names stands for, if it carries texts.
pub fn inferred(names: &[Ident]) -> Result<Option<Inferred>, Report> {
    let [only] = names else { return Ok(None) };
    let Some(text) = only.value.strip_prefix(CONFLICT_MARK) else { return Ok(None) };
    let (list, condition) = match text.split_once(CONDITION) {
        Some((list, condition)) => (list, Some(parse_expression(condition)?)),
        None => (text, None),
    };
    Ok(Some(Inferred {
        elements: list.split(ELEMENT).map(parse_expression).collect::<Result<_, _>>()?,
        condition,
    }))
}

/// How many rows are fetched: one, when nothing is said.
pub fn quantity(fetch: &Fetch) -> Result<Cow<'_, Expr>, Report> {
    let Some(quantity) = &fetch.quantity else {
        return Ok(Cow::Owned(Expr::value(Value::Number("1".into(), false))));
    };
    let text = match quantity {
        Expr::Value(value) => {
            if let Value::SingleQuotedString(text) = &value.value {
                text.strip_prefix(FETCH_MARK)
            } else {
                None
            }
        }
        _ => None,
    };
    text.map_or(Ok(Cow::Borrowed(quantity)), |text| parse_expression(text).map(Cow::Owned))
}

/// One step into a column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// A column in a row.
    Field(String),
    /// Elements of an array, or a part of a document.
    Elements(Vec<Subscript>),
}

/// A target's column, and the steps from there.
pub fn assignment_target(name: &ObjectName) -> Result<(ObjectName, Vec<Step>), Report> {
    let Some((column, after)) = name.0.split_first() else {
        return Ok((name.clone(), Vec::new()));
    };
    let column = ObjectName(vec![column.clone()]);
    let hidden = |ident: &Ident| ident.value.strip_prefix(SUBSCRIPT_MARK).map(str::to_owned);
    if let [only] = after
        && let Some(text) = only.as_ident().and_then(hidden)
    {
        let tree = parse_expression(&format!("x{text}"))?;
        let Expr::CompoundFieldAccess { access_chain, .. } = tree else {
            return Ok((name.clone(), Vec::new()));
        };
        let mut steps = Vec::new();
        for access in access_chain {
            match (access, steps.last_mut()) {
                (AccessExpr::Subscript(subscript), Some(Step::Elements(before))) => {
                    before.push(subscript)
                }
                (AccessExpr::Subscript(subscript), _) => {
                    steps.push(Step::Elements(vec![subscript]))
                }
                (AccessExpr::Dot(Expr::Identifier(field)), _) => {
                    steps.push(Step::Field(ident_name(&field)))
                }
                (AccessExpr::Dot(_), _) => return Ok((name.clone(), Vec::new())),
            }
        }
        return Ok((column, steps));
    }
    let fields =
        after.iter().filter_map(|part| part.as_ident()).map(|ident| Step::Field(ident_name(ident)));
    Ok((column, fields.collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(text: &str) -> Option<Inferred> {
        let statements = crate::parse::parse_statements(text).unwrap();
        let crate::parse::Syntax::Statement(tree) = &statements[0].syntax else {
            panic!("no statement")
        };
        let sqlparser::ast::Statement::Insert(insert) = tree.as_ref() else { panic!("no INSERT") };
        let Some(sqlparser::ast::OnInsert::OnConflict(conflict)) = &insert.on else {
            panic!("no ON CONFLICT")
        };
        match conflict.conflict_target.as_ref().unwrap() {
            sqlparser::ast::ConflictTarget::Columns(names) => inferred(names).unwrap(),
            sqlparser::ast::ConflictTarget::OnConstraint(_) => None,
        }
    }

    #[test]
    fn elements_and_conditions() {
        assert_eq!(target("INSERT INTO t VALUES (1) ON CONFLICT (a, b) DO NOTHING"), None);
        let found = target(
            "INSERT INTO t VALUES (1) ON CONFLICT (lower(a), b text_pattern_ops) WHERE c > 'x' DO \
             UPDATE SET a = 1 WHERE t.b = 2",
        );
        let found = found.unwrap();
        let shown: Vec<String> = found.elements.iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["lower(a)", "b"]);
        assert_eq!(found.condition.unwrap().to_string(), "c > 'x'");
    }
}
