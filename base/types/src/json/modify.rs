//! Functions that modify a jsonb: `||`, `-`, `#-`, `jsonb_set`, `jsonb_insert`,
//! `jsonb_strip_nulls`, `jsonb_pretty`.

use common::sqlstate::SqlState;
use common::tasks::{interrupt, stack};

use crate::error::ValueError;
use crate::json::parse::{Json, canonicalize, parse_json, parse_jsonb, write_string};
use crate::json::{bad_argument, path_index};
use crate::size;
use crate::text::strings::append_repeated;

fn is_scalar(value: &Json) -> bool {
    !matches!(value, Json::Array(_) | Json::Object(_))
}

/// `a || b`: two objects become one, anything else becomes an array.
pub fn concat(a: &str, b: &str) -> Result<String, ValueError> {
    let joined = match (parse_jsonb(a)?, parse_jsonb(b)?) {
        (Json::Object(mut a), Json::Object(b)) => {
            a.extend(b);
            canonicalize(&mut a);
            Json::Object(a)
        }
        (a, b) => {
            let list =
                |value| if let Json::Array(elements) = value { elements } else { vec![value] };
            let mut elements = list(a);
            elements.extend(list(b));
            Json::Array(elements)
        }
    };
    Ok(joined.to_text())
}

/// `a - key`: without a key, or without the strings that are equal to it.
pub fn delete_key(a: &str, key: &str) -> Result<String, ValueError> {
    delete_keys(a, &[key])
}

/// `a - keys`.
pub fn delete_keys(a: &str, keys: &[&str]) -> Result<String, ValueError> {
    let mut value = parse_jsonb(a)?;
    let is_listed = |text: &str| {
        interrupt::ticks(keys.len());
        keys.contains(&text)
    };
    match &mut value {
        Json::Object(members) => members.retain(|(name, _)| !is_listed(name)),
        Json::Array(elements) => {
            elements.retain(|element| !matches!(element, Json::String(text) if is_listed(text)))
        }
        _ => return Err(bad_argument("cannot delete from scalar")),
    }
    Ok(value.to_text())
}

/// `a - index`, from the end for a negative one.
pub fn delete_index(a: &str, index: i32) -> Result<String, ValueError> {
    let mut value = parse_jsonb(a)?;
    match &mut value {
        Json::Object(_) => {
            return Err(bad_argument("cannot delete from object using integer index"));
        }
        Json::Array(elements) => {
            let length = elements.len() as i64;
            let at = if index < 0 { length + i64::from(index) } else { i64::from(index) };
            if (0..length).contains(&at) {
                elements.remove(at as usize);
            }
        }
        _ => return Err(bad_argument("cannot delete from scalar")),
    }
    Ok(value.to_text())
}

/// What to do at the end of a path.
enum Change {
    Delete,
    Set { value: Json, create: bool },
    Insert { value: Json, after: bool },
}

/// `a #- path`.
pub fn delete_path(a: &str, path: &[Option<&str>]) -> Result<String, ValueError> {
    change(a, path, &Change::Delete, "cannot delete path in scalar")
}

/// `jsonb_set(a, path, value, create_if_missing)`.
pub fn set(
    a: &str,
    path: &[Option<&str>],
    value: &str,
    create: bool,
) -> Result<String, ValueError> {
    change(
        a,
        path,
        &Change::Set { value: parse_jsonb(value)?, create },
        "cannot set path in scalar",
    )
}

/// `jsonb_insert(a, path, value, insert_after)`.
pub fn insert(
    a: &str,
    path: &[Option<&str>],
    value: &str,
    after: bool,
) -> Result<String, ValueError> {
    change(
        a,
        path,
        &Change::Insert { value: parse_jsonb(value)?, after },
        "cannot set path in scalar",
    )
}

fn change(
    a: &str,
    path: &[Option<&str>],
    what: &Change,
    in_scalar: &str,
) -> Result<String, ValueError> {
    let mut value = parse_jsonb(a)?;
    if is_scalar(&value) {
        return Err(bad_argument(in_scalar));
    }
    // Where there is nothing to replace, the path is not looked at.
    let is_idle = matches!(a, "[]" | "{}")
        && matches!(what, Change::Set { create: false, .. } | Change::Delete);
    if !path.is_empty() && !is_idle {
        change_at(&mut value, path, 0, what)?;
    }
    Ok(value.to_text())
}

fn change_at(
    value: &mut Json,
    path: &[Option<&str>],
    level: usize,
    what: &Change,
) -> Result<(), ValueError> {
    let Some(step) = path.get(level) else { return Ok(()) };
    let position = level + 1;
    let Some(step) = step else {
        return Err(ValueError::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            format!("path element at position {position} is null"),
        ));
    };
    let is_last = position == path.len();
    match value {
        Json::Object(members) => change_member(members, step, path, level, what, is_last),
        Json::Array(elements) => {
            let index = path_index(step).ok_or_else(|| {
                ValueError::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    format!("path element at position {position} is not an integer: \"{step}\""),
                )
            })?;
            change_element(elements, index, path, level, what, is_last)
        }
        _ => Ok(()),
    }
}

fn change_member(
    members: &mut Vec<(String, Json)>,
    key: &str,
    path: &[Option<&str>],
    level: usize,
    what: &Change,
    is_last: bool,
) -> Result<(), ValueError> {
    let found = members.iter().position(|(name, _)| name == key);
    match (found, what) {
        (Some(at), _) if !is_last => {
            return stack::guarded(|| change_at(&mut members[at].1, path, level + 1, what));
        }
        (Some(at), Change::Delete) => {
            members.remove(at);
        }
        (Some(at), Change::Set { value, .. }) => members[at].1 = value.clone(),
        (Some(_), Change::Insert { .. }) => {
            return Err(ValueError::Other {
                sqlstate: SqlState::INVALID_PARAMETER_VALUE,
                message: "cannot replace existing key".to_owned(),
                detail: None,
                hint: Some("Try using the function jsonb_set to replace key value.".to_owned()),
            });
        }
        (None, Change::Set { value, create: true } | Change::Insert { value, .. }) if is_last => {
            members.push((key.to_owned(), value.clone()));
            canonicalize(members);
        }
        (None, _) => {}
    }
    Ok(())
}

fn change_element(
    elements: &mut Vec<Json>,
    index: i32,
    path: &[Option<&str>],
    level: usize,
    what: &Change,
    is_last: bool,
) -> Result<(), ValueError> {
    let length = elements.len() as i64;
    let at = if index < 0 { length + i64::from(index) } else { i64::from(index) };
    let found = usize::try_from(at).ok().filter(|_| at < length);
    match (found, what) {
        (Some(at), _) if !is_last => {
            return stack::guarded(|| change_at(&mut elements[at], path, level + 1, what));
        }
        (Some(at), Change::Delete) => {
            elements.remove(at);
        }
        (Some(at), Change::Set { value, .. }) => elements[at] = value.clone(),
        (Some(at), Change::Insert { value, after }) => {
            elements.insert(at + usize::from(*after), value.clone())
        }
        // Beyond either end it goes to that end.
        (None, Change::Set { value, create: true } | Change::Insert { value, .. }) if is_last => {
            elements.insert(if at < 0 { 0 } else { elements.len() }, value.clone());
        }
        (None, _) => {}
    }
    Ok(())
}

/// `a[…][…] = value` of an UPDATE. The steps are keys or, where `are_indexes` says so, indexes in
/// arrays. What is missing on the way is made: an array for an index, an object for a key, and
/// nulls before an index beyond an array's end.
pub fn assign(
    a: Option<&str>,
    path: &[Option<&str>],
    are_indexes: &[bool],
    value: &str,
) -> Result<String, ValueError> {
    let mut whole = a.map_or_else(|| Ok(container(are_indexes.first())), parse_jsonb)?;
    assign_at(&mut whole, path, are_indexes, 0, parse_jsonb(value)?)?;
    Ok(whole.to_text())
}

/// What is made for a step into it.
fn container(is_index: Option<&bool>) -> Json {
    match is_index {
        Some(true) => Json::Array(Vec::new()),
        Some(false) => Json::Object(Vec::new()),
        None => Json::Null,
    }
}

fn assign_at(
    target: &mut Json,
    path: &[Option<&str>],
    are_indexes: &[bool],
    level: usize,
    value: Json,
) -> Result<(), ValueError> {
    let Some(step) = path.get(level) else {
        *target = value;
        return Ok(());
    };
    let position = level + 1;
    let wrong = |sqlstate, message: String| Err(ValueError::new(sqlstate, message));
    let Some(step) = step else {
        return wrong(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "jsonb subscript in assignment must not be null".to_owned(),
        );
    };
    let next = || container(are_indexes.get(position));
    match target {
        Json::Object(members) => {
            let at = members.iter().position(|(name, _)| name == step).unwrap_or_else(|| {
                members.push(((*step).to_owned(), next()));
                members.len() - 1
            });
            assign_at(&mut members[at].1, path, are_indexes, position, value)?;
            canonicalize(members);
            Ok(())
        }
        Json::Array(elements) => {
            let Some(index) = path_index(step) else {
                let message =
                    format!("path element at position {position} is not an integer: \"{step}\"");
                return wrong(SqlState::INVALID_TEXT_REPRESENTATION, message);
            };
            let at =
                if index < 0 { elements.len() as i64 + i64::from(index) } else { i64::from(index) };
            let Ok(at) = usize::try_from(at) else {
                return wrong(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("path element at position {position} is out of range: {index}"),
                );
            };
            if at >= elements.len() {
                let added = at + 1 - elements.len();
                drop(size::reserve(added * "null, ".len())?);
                let _reserved = size::reserve_memory(added * size_of::<Json>())?;
                elements.reserve_exact(added);
                elements.resize(at, Json::Null);
                elements.push(next());
            }
            assign_at(&mut elements[at], path, are_indexes, position, value)
        }
        _ => Err(ValueError::Other {
            sqlstate: SqlState::INVALID_PARAMETER_VALUE,
            message: "cannot replace existing key".to_owned(),
            detail: Some(
                "The path assumes key is a composite object, but it is a scalar value.".to_owned(),
            ),
            hint: None,
        }),
    }
}

/// `jsonb_strip_nulls`: objects without the members that are null.
pub fn strip_nulls(a: &str) -> Result<String, ValueError> {
    Ok(without_nulls(parse_jsonb(a)?).to_text())
}

/// `json_strip_nulls`: the same, written without spaces.
pub fn strip_nulls_of_json(a: &str) -> Result<String, ValueError> {
    let mut out = String::new();
    write_dense(&without_nulls(parse_json(a)?), &mut out);
    Ok(out)
}

fn without_nulls(value: Json) -> Json {
    match value {
        Json::Array(elements) => Json::Array(elements.into_iter().map(without_nulls).collect()),
        Json::Object(members) => {
            let kept = members.into_iter().filter(|(_, value)| !matches!(value, Json::Null));
            Json::Object(kept.map(|(key, value)| (key, without_nulls(value))).collect())
        }
        scalar => scalar,
    }
}

fn write_dense(value: &Json, out: &mut String) {
    match value {
        Json::Array(elements) => {
            out.push('[');
            for (i, element) in elements.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                write_dense(element, out);
            }
            out.push(']');
        }
        Json::Object(members) => {
            out.push('{');
            for (i, (key, value)) in members.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                write_string(key, out);
                out.push(':');
                write_dense(value, out);
            }
            out.push('}');
        }
        scalar => scalar.write(out),
    }
}

/// `jsonb_pretty`.
pub fn pretty(a: &str) -> Result<String, ValueError> {
    let mut out = String::new();
    write_pretty(&parse_jsonb(a)?, 0, &mut out);
    Ok(out)
}

fn write_pretty(value: &Json, depth: usize, out: &mut String) {
    fn line(depth: usize, out: &mut String) {
        size::check_written(out.len());
        out.push('\n');
        append_repeated(out, "    ", depth);
    }
    match value {
        Json::Array(elements) => {
            out.push('[');
            for (i, element) in elements.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                line(depth + 1, out);
                write_pretty(element, depth + 1, out);
            }
            line(depth, out);
            out.push(']');
        }
        Json::Object(members) => {
            out.push('{');
            for (i, (key, value)) in members.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                line(depth + 1, out);
                write_string(key, out);
                out.push_str(": ");
                write_pretty(value, depth + 1, out);
            }
            line(depth, out);
            out.push('}');
        }
        scalar => scalar.write(out),
    }
}
