//! What the SQL/JSON syntax computes with. The compiler turns its clauses into the arguments of
//! these functions, whose names have a space so that they take no name from a user.

use common::datum::Datum;
use common::error::SqlError;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use types::datetime::moment::Moment;
use types::error::ValueError;
use types::format_settings::FormatSettings;
use types::json;
use types::jsonpath::{self, Options, Path};
use types::value::{from_json, text_input, text_output};

use super::constructors::{document, finish, key};
use super::paths::path;
use crate::definition::{Args, Definition, fail, row, text};

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        // The kind of value, and whether keys must be unique.
        row("is json(text,text,bool) bool", is_json),
        row("unique json(json) json", |a| {
            refuse_duplicates(a.text(0)?, true).and_then(|()| text(a.text(0)?))
        }),
    ];
    for ty in ["json", "jsonb"] {
        // Whether NULL is left out, and whether keys must be unique.
        out.push(
            row(&format!("{ty} object(bool,bool,variadic any) {ty}"), object).nullable().stable(),
        );
        out.push(
            row(&format!("{ty} array(bool,bool,variadic any) {ty}"), array).nullable().stable(),
        );
    }
    // The document, the path, its variables, the words of `Request`, the name of a column or `''`,
    // the result's modifier, and the results ON EMPTY and ON ERROR.
    let arguments = "jsonb,jsonpath,jsonb,text,text,int4,anyelement,anyelement";
    out.push(row(&format!("json query({arguments}) anyelement"), |a| query(a, false)).nullable());
    // A path that may compute dates or times depends on the time zone and on DateStyle.
    let by_settings = format!("json query by settings({arguments}) anyelement");
    out.push(row(&by_settings, |a| query(a, true)).nullable().stable());
    // The document, the paths in preorder, the variables, each path's parent, and ERROR ON ERROR.
    out.push(row("set_of_json table(jsonb,text[],jsonb,int4[],bool) jsonb[]", table).stable());
    out
}

fn is_json(args: &Args<'_>) -> Result<Datum, ValueError> {
    let document = args.text(0)?;
    let is_of_kind = |wanted| match (wanted, json::type_of(document.trim_start())) {
        ("value", _) => true,
        ("scalar", found) => !matches!(found, "object" | "array"),
        (wanted, found) => wanted == found,
    };
    let is_it = json::parse::validate(document).is_ok() && is_of_kind(args.text(1)?);
    Ok(Datum::Bool(is_it && (!args.bool(2)? || refuse_duplicates(document, true).is_ok())))
}

/// 22030 for an object that has a key twice, or with `is_deep` for one anywhere in a document.
pub(crate) fn refuse_duplicates(document: &str, is_deep: bool) -> Result<(), ValueError> {
    let mut open = vec![document];
    while let Some(part) = open.pop() {
        let mut members = json::members(part.trim())?.unwrap_or_default();
        members.sort_unstable();
        if let Some(pair) = members.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            let shown =
                if is_deep { String::new() } else { format!(": {}", json::quote(&pair[0].0)) };
            return fail(
                SqlState::DUPLICATE_JSON_OBJECT_KEY_VALUE,
                format!("duplicate JSON object key value{shown}"),
            );
        }
        if is_deep {
            open.extend(members.into_iter().map(|(_, value)| value));
            open.extend(json::elements(part.trim())?.into_iter().flatten());
        }
    }
    Ok(())
}

fn object(args: &Args<'_>) -> Result<Datum, ValueError> {
    let (mut members, mut keys) = (Vec::new(), Vec::new());
    for at in (2..args.len()).step_by(2) {
        if args.is_null(at) {
            return fail(SqlState::NULL_VALUE_NOT_ALLOWED, "null value not allowed for object key");
        }
        let key = key(args, at)?;
        if !args.bool(0)? || !args.is_null(at + 1) {
            members.push(format!("{key} : {}", document(args, at + 1)));
        }
        keys.push(key + ":0");
    }
    if args.bool(1)? {
        refuse_duplicates(&format!("{{{}}}", keys.join(",")), false)?;
    }
    finish(args, format!("{{{}}}", members.join(", ")))
}

fn array(args: &Args<'_>) -> Result<Datum, ValueError> {
    let skips_null = args.bool(0)?;
    let present = (2..args.len()).filter(|at| !skips_null || !args.is_null(*at));
    finish(
        args,
        format!("[{}]", present.map(|at| document(args, at)).collect::<Vec<_>>().join(", ")),
    )
}

/// The words that say what is asked: `exists`, `value` or `query`; `wrap`, `wrap_many`, `unquote`,
/// `spell_null`; `fail_on_empty`, `fail_on_error`.
struct Request<'a>(&'a str);

impl Request<'_> {
    fn has(&self, word: &str) -> bool {
        self.0.split(' ').any(|own| own == word)
    }
}

/// Only errors in the data are subject to ON ERROR.
fn is_of_data(error: &ValueError) -> bool {
    error.sqlstate().as_str().starts_with("22")
}

fn options<'a>(args: &Args<'a>, by_settings: bool) -> Result<Options<'a>, ValueError> {
    let time_zone = by_settings.then_some(args.settings().format.time_zone);
    Ok(Options { variables: Some(args.text(2)?), silent: false, time_zone })
}

/// JSON_EXISTS, JSON_VALUE and JSON_QUERY.
fn query(args: &Args<'_>, by_settings: bool) -> Result<Datum, ValueError> {
    if args.is_null(0) || args.is_null(1) {
        return Ok(Datum::Null);
    }
    let request = Request(args.text(3)?);
    let options = options(args, by_settings)?;
    let items = jsonpath::query_with_moments(path(args)?.as_ref(), args.text(0)?, options);
    // JSON_VALUE gives a date or a time in the form of SQL, unless it returns JSON.
    let as_sql = by_settings && request.has("value") && !is_document(args.call.result);
    let shown = |(text, moment): (String, Option<Moment>)| match moment.filter(|_| as_sql) {
        Some(moment) => json::quote(&sql_text(moment, &args.settings().format)),
        None => text,
    };
    let items = items.map(|items| items.into_iter().map(shown).collect::<Vec<_>>());
    let found = match items.and_then(|items| result(args, &request, &items)) {
        Err(error) if is_of_data(&error) && !request.has("fail_on_error") => {
            return Ok(args.value(7).clone());
        }
        found => found?,
    };
    match found {
        Some(value) => Ok(value),
        None if !request.has("fail_on_empty") => Ok(args.value(6).clone()),
        None => {
            let column = Some(args.text(4)?).filter(|name| !name.is_empty());
            let column = column.map(|name| format!(" of column \"{name}\"")).unwrap_or_default();
            fail(
                SqlState::NO_SQL_JSON_ITEM,
                format!("no SQL/JSON item found for specified path{column}"),
            )
        }
    }
}

fn is_document(ty: SqlType) -> bool {
    matches!(ty.scalar, Scalar::Json | Scalar::Jsonb) && !ty.is_array
}

fn sql_text(moment: Moment, format: &FormatSettings) -> String {
    let (value, ty) = match moment {
        Moment::Date(days) => (Datum::Date(days), Scalar::Date),
        Moment::Time(time) => (Datum::Time(time), Scalar::Time),
        Moment::Timetz(time) => (Datum::Bytea(time.to_bytes().to_vec().into()), Scalar::Timetz),
        Moment::Timestamp(micros) => (Datum::Timestamp(micros), Scalar::Timestamp),
        Moment::Timestamptz(micros, _) => (Datum::Timestamp(micros), Scalar::Timestamptz),
    };
    text_output::to_text(&value, ty.into(), format)
}

/// What the items of a path give; `None` for ON EMPTY.
fn result(
    args: &Args<'_>,
    request: &Request<'_>,
    items: &[String],
) -> Result<Option<Datum>, ValueError> {
    let (ty, format) =
        (SqlType { typmod: args.int4(5)?, ..args.call.result }, &args.settings().format);
    let read = |text: &str| text_input::parse(text, ty, format);
    let is_document = is_document(ty);
    if request.has("exists") {
        let words = if ty.scalar == Scalar::Int4 { ["0", "1"] } else { ["false", "true"] };
        return read(words[usize::from(!items.is_empty())]).map(Some);
    }
    let item = match items {
        [] => return Ok(None),
        [only] if !request.has("wrap") => only.clone(),
        _ if request.has("wrap") || request.has("wrap_many") => format!("[{}]", items.join(", ")),
        _ => return Err(not_single(args, request, SqlState::MORE_THAN_ONE_SQL_JSON_ITEM)),
    };
    Ok(Some(match (request.has("value"), json::type_of(&item)) {
        (true, "object" | "array") => {
            return Err(not_single(args, request, SqlState::SQL_JSON_SCALAR_REQUIRED));
        }
        (true, "null") => Datum::Null,
        (true, _) if is_document => read(&item)?,
        (true, "boolean") => read(&item[..1])?,
        (is_value, "string") if is_value || request.has("unquote") => {
            read(&json::as_text(&item)?.unwrap_or_default())?
        }
        // Only the stored code of an older index lacks this word.
        (false, "null") if !is_document && !request.has("spell_null") => Datum::Null,
        (false, "object" | "array") if ty.is_array || ty.scalar.is_row() => {
            let record = from_json::record_of(&format!("{{\"v\": {item}}}"), &[("v", ty)], format)?;
            record.into_iter().flatten().next().unwrap_or(Datum::Null)
        }
        _ => read(&item)?,
    }))
}

fn not_single(args: &Args<'_>, request: &Request<'_>, sqlstate: SqlState) -> ValueError {
    let is_value = request.has("value");
    let place = match args.text(4).unwrap_or_default() {
        "" => format!("in JSON_{}", if is_value { "VALUE" } else { "QUERY" }),
        column => format!("for column \"{column}\""),
    };
    let (what, hint) = match is_value {
        true => ("scalar item", None),
        false => (
            "item when no wrapper is requested",
            Some("Use the WITH WRAPPER clause to wrap SQL/JSON items into an array.".to_owned()),
        ),
    };
    let message = format!("JSON path expression {place} must return single {what}");
    ValueError::Other { sqlstate, message, detail: None, hint }
}

/// The rows of JSON_TABLE. Each is an array that has `[item, ordinal]` or `null` for each path.
fn table(args: &Args<'_>) -> Result<Datum, ValueError> {
    let paths = args.texts(1)?.flatten().map(Path::parse).collect::<Result<Vec<_>, _>>()?;
    let (mut current, mut rows) = (vec!["null".to_owned(); paths.len()], Vec::new());
    add_rows(args, &paths, (0, args.text(0)?), &mut current, &mut rows)?;
    Ok(Datum::Array(rows.into_iter().collect()))
}

/// Each item of a path is joined with the rows of its nested paths, one path after the other, or
/// makes a row by itself if these have none.
fn add_rows(
    args: &Args<'_>,
    paths: &[Path],
    (at, document): (usize, &str),
    current: &mut [String],
    rows: &mut Vec<Datum>,
) -> Result<(), ValueError> {
    let items = match jsonpath::query(&paths[at], document, options(args, true)?) {
        Err(error) if is_of_data(&error) && !args.bool(4)? => Vec::new(),
        items => items?,
    };
    let own = Datum::Int4(i32::try_from(at).unwrap_or(i32::MAX));
    for (item, ordinal) in items.iter().zip(1..) {
        current[at] = format!("[{item}, {ordinal}]");
        let before = rows.len();
        for (nested, _) in args
            .array(3)?
            .iter()
            .enumerate()
            .take(paths.len())
            .skip(at + 1)
            .filter(|(_, parent)| **parent == own)
        {
            add_rows(args, paths, (nested, item), current, rows)?;
        }
        if rows.len() == before {
            rows.push(Datum::Text(format!("[{}]", types::size::join(current, ", ")?)));
        }
    }
    "null".clone_into(&mut current[at]);
    Ok(())
}
