//! Applying a path to a document: the entry points of the `jsonb_path_*` functions.

use common::sqlstate::SqlState;

use super::Path;
use super::evaluator::{Evaluator, Stop};
use crate::datetime::moment::Moment;
use crate::error::ValueError;
use crate::format_settings::TimeZone;
use crate::json::parse::{Json, parse_jsonb};

/// How a path is applied.
#[derive(Debug, Clone, Copy)]
pub struct Options<'a> {
    /// The document with the path's variables; without one, as for the operators, all are null.
    pub variables: Option<&'a str>,
    /// Errors of the path over this document answer NULL or nothing.
    pub silent: bool,
    /// The zone of times without one when they are compared to others; without it that is an error.
    pub time_zone: Option<TimeZone>,
}

/// `jsonb_path_query`: the canonical texts of all that the path finds; when silent, of what it
/// finds before an error.
pub fn query(path: &Path, document: &str, options: Options<'_>) -> Result<Vec<String>, ValueError> {
    found(path, document, options, Json::to_text)
}

/// The same, with the value of each item that is a date or a time.
pub fn query_with_moments(
    path: &Path,
    document: &str,
    options: Options<'_>,
) -> Result<Vec<(String, Option<Moment>)>, ValueError> {
    let moment = |item: &Json| if let Json::Moment(it) = item { Some(*it) } else { None };
    found(path, document, options, |item| (item.to_text(), moment(item)))
}

fn found<T>(
    path: &Path,
    document: &str,
    options: Options<'_>,
    shown: impl Fn(&Json) -> T,
) -> Result<Vec<T>, ValueError> {
    let (document, variables) = (parse_jsonb(document)?, variables(options)?);
    let mut items = Vec::new();
    let outcome = Evaluator::new(path, &document, &variables, options.time_zone).query(
        &path.root,
        options.silent,
        &mut items,
    );
    unless_silenced(outcome, options)?;
    Ok(items.iter().map(|item| shown(item)).collect())
}

/// `jsonb_path_exists`; `None` for an error when silent.
pub fn exists(
    path: &Path,
    document: &str,
    options: Options<'_>,
) -> Result<Option<bool>, ValueError> {
    let (document, variables) = (parse_jsonb(document)?, variables(options)?);
    unless_silenced(
        Evaluator::new(path, &document, &variables, options.time_zone)
            .exists(&path.root, options.silent),
        options,
    )
}

/// `jsonb_path_match`: the truth of a condition; `None` when it is unknown, and for an error when
/// silent.
pub fn test(path: &Path, document: &str, options: Options<'_>) -> Result<Option<bool>, ValueError> {
    match query(path, document, options)?.as_slice() {
        [only] if matches!(only.as_str(), "true" | "false" | "null") => Ok(only.parse().ok()),
        _ if options.silent => Ok(None),
        _ => Err(ValueError::new(
            SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED,
            "single boolean result is expected",
        )),
    }
}

fn unless_silenced<T>(
    outcome: Result<T, Stop>,
    options: Options<'_>,
) -> Result<Option<T>, ValueError> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(Stop::Fatal(error)) => Err(error),
        Err(Stop::Error(error)) if !options.silent => Err(error),
        Err(Stop::Error(_) | Stop::Found) => Ok(None),
    }
}

fn variables(options: Options<'_>) -> Result<Json, ValueError> {
    let Some(text) = options.variables else { return Ok(Json::Null) };
    match parse_jsonb(text)? {
        variables @ Json::Object(_) => Ok(variables),
        _ => Err(ValueError::Other {
            sqlstate: SqlState::INVALID_PARAMETER_VALUE,
            message: "\"vars\" argument is not an object".to_owned(),
            detail: Some(
                "Jsonpath parameters should be encoded as key-value pairs of \"vars\" object."
                    .to_owned(),
            ),
            hint: None,
        }),
    }
}
