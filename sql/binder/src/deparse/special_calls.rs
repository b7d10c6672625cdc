//! Deparses calls that have a syntax of their own, such as EXTRACT and TRIM.

use common::types::Scalar;
use sqlparser::ast::{DateTimeField, Expr as Tree, TrimWhereField};
use types::text::quoting::quote_ident;

use super::operators::texts;
use super::terms::unwritten;
use super::{Form, Level, Writer, Written};
use crate::error::Result;

impl Writer<'_, '_> {
    /// EXTRACT, POSITION, SUBSTRING, TRIM, OVERLAY, AT TIME ZONE, …
    pub(super) fn special_call(
        &self,
        tree: &Tree,
        level: &Level<'_>,
        indent: usize,
    ) -> Result<Written> {
        let part = |tree: &Tree| self.expression(tree, level, indent);
        let (name, given) = as_function_call(tree)?;
        let mut given = given.into_iter().map(part).collect::<Result<Vec<_>>>()?;
        match tree {
            Tree::Substring { substring_from: None, .. } => {
                given.insert(1, Written::new("1", Scalar::Int4, Form::Plain))
            }
            Tree::Extract { .. } => given.insert(0, Written::new("", Scalar::Text, Form::Plain)),
            Tree::IsNormalized { .. } => given.push(Written::new("", Scalar::Text, Form::Plain)),
            _ => {}
        }
        let (args, result) = self.arguments(name, given, false)?;
        let text = |at: usize| args[at].text.as_str();
        let text = match tree {
            Tree::Extract { field, .. } => {
                let field = match field {
                    DateTimeField::Custom(name) => name.value.clone(),
                    field => field.to_string().to_lowercase(),
                };
                format!("EXTRACT({field} FROM {})", text(1))
            }
            Tree::Position { .. } => format!("POSITION(({}) IN ({}))", text(1), text(0)),
            // A pattern is an argument like others.
            Tree::Substring { special: false, .. }
                if args
                    .get(1)
                    .is_some_and(|from| from.ty != Scalar::Text.into() && from.open.is_none()) =>
            {
                let length =
                    args.get(2).map(|length| format!(" FOR {}", length.text)).unwrap_or_default();
                format!("SUBSTRING({} FROM {}{length})", text(0), text(1))
            }
            Tree::Trim { trim_where, .. } => {
                let side = trim_where.map_or("BOTH".to_owned(), |side| side.to_string());
                let what = if args.len() > 1 { format!(" {}", text(1)) } else { String::new() };
                format!("TRIM({side}{what} FROM {})", text(0))
            }
            Tree::Overlay { .. } => {
                let length =
                    args.get(3).map(|length| format!(" FOR {}", length.text)).unwrap_or_default();
                format!("OVERLAY({} PLACING {} FROM {}{length})", text(0), text(1), text(2))
            }
            Tree::AtTimeZone { .. } => {
                format!("({} AT TIME ZONE {})", self.operand(&args[1]), self.operand(&args[0]))
            }
            Tree::IsNormalized { form, negated, .. } => {
                let form = form.map(|form| format!("{form} ")).unwrap_or_default();
                let test = format!("({} IS {form}NORMALIZED)", text(0));
                if *negated { format!("(NOT {test})") } else { test }
            }
            _ => format!("{}({})", quote_ident(name), texts(&args)),
        };
        Ok(Written::new(text, result, Form::Call).of(&args))
    }
}

/// The function that the syntax calls, and the operands in the order of its parameters.
fn as_function_call(tree: &Tree) -> Result<(&'static str, Vec<&Tree>)> {
    Ok(match tree {
        Tree::Extract { expr, .. } => ("extract", vec![expr]),
        Tree::Position { expr, r#in } => ("position", vec![r#in, expr]),
        Tree::Substring { expr, substring_from, substring_for, .. } => {
            let args = std::iter::once(expr)
                .chain(substring_from)
                .chain(substring_for)
                .map(AsRef::as_ref)
                .collect();
            ("substring", args)
        }
        Tree::Trim { trim_where, trim_what, expr, trim_characters } => {
            let name = match trim_where {
                Some(TrimWhereField::Leading) => "ltrim",
                Some(TrimWhereField::Trailing) => "rtrim",
                Some(TrimWhereField::Both) | None => "btrim",
            };
            let characters =
                trim_what.as_deref().into_iter().chain(trim_characters.iter().flatten());
            (name, std::iter::once(expr.as_ref()).chain(characters).collect())
        }
        Tree::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
            let args = [expr, overlay_what, overlay_from]
                .into_iter()
                .chain(overlay_for)
                .map(AsRef::as_ref)
                .collect();
            ("overlay", args)
        }
        Tree::AtTimeZone { timestamp, time_zone } => ("timezone", vec![time_zone, timestamp]),
        Tree::IsNormalized { expr, .. } => ("is_normalized", vec![expr]),
        other => return Err(unwritten(other)),
    })
}
