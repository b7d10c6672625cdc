//! `json_agg`, `json_object_agg` and their jsonb twins. The values come as documents already:
//! `to_json` or `to_jsonb` was put around them.

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use types::error::ValueError;
use types::json::parse;

use super::rows::RowState;
use super::table::{RowKind, Shape};
use crate::definition::fail;
use crate::library::json::constructors::LINE;
use crate::library::json::standard::refuse_duplicates;

pub(crate) fn kinds() -> Vec<(String, RowKind)> {
    let kind = |document: &'static str| RowKind {
        document: Some(document),
        ..RowKind::new(make, state_types).nullable().ordered()
    };
    let mut out = Vec::new();
    for (ty, document) in [("json", "to_json"), ("jsonb", "to_jsonb")] {
        for form in ["", "_strict"] {
            out.push((format!("{ty}_agg{form}(any) {ty}"), kind(document)));
        }
        for form in ["", "_strict", "_unique", "_unique_strict"] {
            out.push((format!("{ty}_object_agg{form}(any,any) {ty}"), kind(document)));
        }
    }
    out
}

fn state_types(_: &Shape<'_>) -> Vec<SqlType> {
    vec![Scalar::Text.into()]
}

fn make(shape: &Shape<'_>) -> Box<dyn RowState> {
    Box::new(Documents {
        object: shape.args.len() == 2,
        binary: shape.result.scalar == Scalar::Jsonb,
        skips_null: shape.name.ends_with("_strict"),
        is_unique: shape.name.contains("_unique"),
        text: None,
    })
}

#[derive(Debug)]
struct Documents {
    object: bool,
    binary: bool,
    skips_null: bool,
    is_unique: bool,
    /// The members so far, with what comes between them.
    text: Option<String>,
}

fn document(value: Option<&Datum>) -> &str {
    match value {
        Some(Datum::Text(text)) => text,
        _ => "null",
    }
}

impl RowState for Documents {
    fn update(&mut self, args: &[Datum]) -> Result<(), ValueError> {
        let mut member = String::new();
        if self.object {
            let Some(Datum::Text(key)) = args.first() else {
                return fail(SqlState::INVALID_PARAMETER_VALUE, "field name must not be null");
            };
            parse::write_string(key, &mut member);
            member.push_str(" : ");
            member.push_str(document(args.get(1)));
        } else {
            member.push_str(document(args.first()));
        }
        let is_absent = self.skips_null && args.last().is_none_or(Datum::is_null);
        self.append(if is_absent { "" } else { &member });
        Ok(())
    }

    fn state(&self) -> Vec<Datum> {
        vec![self.text.clone().map_or(Datum::Null, Datum::Text)]
    }

    fn merge(&mut self, state: &[Datum]) -> Result<(), ValueError> {
        if let Some(Datum::Text(members)) = state.first() {
            self.append(members);
        }
        Ok(())
    }

    fn evaluate(&self) -> Result<Datum, ValueError> {
        let Some(members) = &self.text else { return Ok(Datum::Null) };
        let members = members.strip_prefix(LINE).unwrap_or(members);
        let text = if self.object { format!("{{ {members} }}") } else { format!("[{members}]") };
        parse::check_nesting(&text)?;
        if self.is_unique {
            refuse_duplicates(&text, false)?;
        }
        Ok(Datum::Text(if self.binary { parse::to_jsonb(&text)? } else { text }))
    }

    fn size(&self) -> usize {
        self.text.as_ref().map_or(0, String::len) + 64
    }
}

impl Documents {
    fn append(&mut self, members: &str) {
        match &mut self.text {
            Some(_) if members.is_empty() => {}
            Some(text) if !text.is_empty() => {
                text.push_str(", ");
                text.push_str(members);
            }
            _ => self.text = Some(members.to_owned()),
        }
    }
}
