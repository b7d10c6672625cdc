//! The functions and operators of hstore.

use std::collections::BTreeSet;

use common::array::{Array, Dimension};
use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::Scalar;
use types::error::ValueError;
use types::hstore::{Hstore, Pair, null_key};
use types::size;
use types::value::{array, record_text, text_input, text_output};

use crate::definition::{Args, Definition, RowFn, aliased, fail, row, text};
use crate::library::text::strings::list;
use crate::set_returning::record;

type Value = Result<Datum, ValueError>;

/// `value[key] = text`.
pub(crate) const ASSIGN: &str = "hstore_assign(hstore,text,text) hstore";

const STRICT: [(&str, &str, RowFn); 23] = [
    ("-> fetchval", "(hstore,text) text", |a| Ok(optional(hstore(a, 0)?.get(a.text(1)?)))),
    ("-> slice_array", "(hstore,text[]) text[]", |a| {
        let pairs = hstore(a, 0)?;
        let values: Vec<_> = a.texts(1)?.map(|key| key.and_then(|key| pairs.get(key))).collect();
        let content = values.iter().flatten().map(|value| value.len()).sum();
        let _reserved = size::reserve_array(values.len(), content)?;
        Ok(Datum::Array(a.array(1)?.with_elements(values.into_iter().map(optional).collect())))
    }),
    ("slice", "(hstore,text[]) hstore", |a| {
        let pairs = hstore(a, 0)?;
        datum(a.texts(1)?.flatten().filter_map(|key| pairs.pair(key).cloned()))
    }),
    ("? exist isexists", "(hstore,text) bool", |a| {
        Ok(Datum::Bool(hstore(a, 0)?.pair(a.text(1)?).is_some()))
    }),
    ("?| exists_any", "(hstore,text[]) bool", |a| Ok(Datum::Bool(presence(a)?.contains(&true)))),
    ("?& exists_all", "(hstore,text[]) bool", |a| Ok(Datum::Bool(!presence(a)?.contains(&false)))),
    ("defined isdefined", "(hstore,text) bool", |a| {
        Ok(Datum::Bool(hstore(a, 0)?.get(a.text(1)?).is_some()))
    }),
    ("- delete", "(hstore,text) hstore", |a| {
        a.text(1).and_then(|key| without(a, |pair| pair.0 == key))
    }),
    ("- delete", "(hstore,text[]) hstore", |a| {
        let keys: BTreeSet<&str> = a.texts(1)?.flatten().collect();
        without(a, |pair| keys.contains(&*pair.0))
    }),
    ("- delete", "(hstore,hstore) hstore", |a| {
        hstore(a, 1).and_then(|other| without(a, |pair| other.has(pair)))
    }),
    ("|| hs_concat", "(hstore,hstore) hstore", |a| {
        datum([hstore(a, 1)?.pairs(), hstore(a, 0)?.pairs()].concat())
    }),
    ("@> hs_contains", "(hstore,hstore) bool", |a| contains(a, 0, 1)),
    ("<@ hs_contained", "(hstore,hstore) bool", |a| contains(a, 1, 0)),
    ("hstore", "(text[]) hstore", |a| of_array(a.array(0)?)),
    ("hstore_to_json", "(hstore) json", |a| to_json(a.bytes(0)?, Scalar::Json, false)),
    ("hstore_to_json_loose", "(hstore) json", |a| to_json(a.bytes(0)?, Scalar::Json, true)),
    ("hstore_to_jsonb", "(hstore) jsonb", |a| to_json(a.bytes(0)?, Scalar::Jsonb, false)),
    ("hstore_to_jsonb_loose", "(hstore) jsonb", |a| to_json(a.bytes(0)?, Scalar::Jsonb, true)),
    ("%% hstore_to_array", "(hstore) text[]", |a| Ok(Datum::Array(alternating(a)?.into()))),
    ("%# hstore_to_matrix", "(hstore) text[]", |a| {
        let texts = alternating(a)?;
        let dimensions = [i32::try_from(texts.len() / 2).unwrap_or(i32::MAX), 2]
            .map(|length| Dimension { length, lower: 1 });
        if texts.is_empty() {
            Ok(Datum::Array(texts.into()))
        } else {
            array::build(dimensions.into(), texts).map(Datum::Array)
        }
    }),
    ("akeys set_of_skeys", "(hstore) text[]", |a| {
        Ok(list(hstore(a, 0)?.pairs().iter().map(|pair| &*pair.0)))
    }),
    ("avals set_of_svals", "(hstore) text[]", |a| {
        Ok(Datum::Array(alternating(a)?.into_iter().skip(1).step_by(2).collect()))
    }),
    ("set_of_each", "(hstore) record[]", |a| {
        let row = |pair: &Pair<'_>| {
            record(["text", "text"], [text(&*pair.0)?, optional(pair.1.as_deref())])
        };
        hstore(a, 0)?.pairs().iter().map(row).collect::<Result<_, _>>().map(Datum::Array)
    }),
];

const NULLABLE: [(&str, &str, RowFn); 4] = [
    ("hstore tconvert", "(text,text) hstore", |a| {
        a.text(0).map_or(Ok(Datum::Null), |key| datum([pair(key, a.text(1).ok())]))
    }),
    ("hstore", "(text[],text[]) hstore", of_arrays),
    ("hstore", "(record) hstore", of_row),
    ("#= populate_record", "(anyelement,hstore) anyelement", populated),
];

pub(super) fn definitions() -> Vec<Definition> {
    let all = |(names, types, body)| aliased(names, types, body);
    let assign = row(ASSIGN, |a| {
        let key = a.text(1).or_else(|_| {
            fail(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "hstore subscript in assignment must not be null",
            )
        })?;
        let old = if a.is_null(0) { Hstore::default() } else { hstore(a, 0)? };
        datum([&[pair(key, a.text(2).ok())], old.pairs()].concat())
    });
    let nullable =
        NULLABLE.into_iter().flat_map(all).chain([assign.hidden()]).map(Definition::nullable);
    STRICT.into_iter().flat_map(all).chain(nullable).collect()
}

fn hstore<'a>(args: &Args<'a>, index: usize) -> Result<Hstore<'a>, ValueError> {
    Hstore::from_bytes(args.bytes(index)?)
}

#[allow(clippy::unnecessary_wraps, reason = "it ends row functions, which answer a Result")]
fn datum<'a>(pairs: impl IntoIterator<Item = Pair<'a>>) -> Value {
    Ok(Datum::Bytea(pairs.into_iter().collect::<Hstore<'_>>().to_bytes().into()))
}

fn pair<'a>(key: &'a str, value: Option<&'a str>) -> Pair<'a> {
    (key.into(), value.map(Into::into))
}

fn optional(value: Option<&str>) -> Datum {
    value.map_or(Datum::Null, |value| Datum::Text(value.to_owned()))
}

/// For each key of the second argument, whether the first has it.
fn presence(args: &Args<'_>) -> Result<Vec<bool>, ValueError> {
    let pairs = hstore(args, 0)?;
    Ok(args.texts(1)?.flatten().map(|key| pairs.pair(key).is_some()).collect())
}

fn without(args: &Args<'_>, is_deleted: impl Fn(&Pair<'_>) -> bool) -> Value {
    datum(hstore(args, 0)?.pairs().iter().filter(|pair| !is_deleted(pair)).cloned())
}

fn contains(args: &Args<'_>, whole: usize, part: usize) -> Value {
    let whole = hstore(args, whole)?;
    Ok(Datum::Bool(hstore(args, part)?.pairs().iter().all(|pair| whole.has(pair))))
}

/// Keys and values by turns.
fn alternating(args: &Args<'_>) -> Result<Vec<Datum>, ValueError> {
    Ok(hstore(args, 0)?
        .pairs()
        .iter()
        .flat_map(|(key, value)| [optional(Some(key)), optional(value.as_deref())])
        .collect())
}

/// As a json or a jsonb.
pub(crate) fn to_json(pairs: &[u8], to: Scalar, is_loose: bool) -> Value {
    let json = Hstore::from_bytes(pairs)?.to_json(is_loose);
    text(if to == Scalar::Jsonb { types::json::to_jsonb(&json)? } else { json })
}

fn of_datums<'a>(pairs: impl Iterator<Item = (&'a Datum, &'a Datum)>) -> Value {
    let text =
        |value: &'a Datum| if let Datum::Text(text) = value { Some(text.as_str()) } else { None };
    datum(
        pairs
            .map(|(key, value)| Ok(pair(text(key).ok_or_else(null_key)?, text(value))))
            .collect::<Result<Vec<_>, ValueError>>()?,
    )
}

/// Of keys and values by turns, or of rows of two.
pub(crate) fn of_array(texts: &Array) -> Value {
    match texts.dimensions() {
        [only] if only.length % 2 != 0 => {
            fail(SqlState::ARRAY_SUBSCRIPT_ERROR, "array must have even number of elements")
        }
        [_, columns] if columns.length != 2 => {
            fail(SqlState::ARRAY_SUBSCRIPT_ERROR, "array must have two columns")
        }
        [_, _, _, ..] => fail(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts"),
        _ => of_datums(texts.iter().step_by(2).zip(texts.iter().skip(1).step_by(2))),
    }
}

fn of_arrays(args: &Args<'_>) -> Value {
    let (Ok(keys), values) = (args.array(0), args.array(1).ok()) else { return Ok(Datum::Null) };
    if values.into_iter().chain([keys]).any(|array| array.dimensions().len() > 1) {
        return fail(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts");
    }
    if values.is_some_and(|values| values.dimensions() != keys.dimensions()) {
        return fail(SqlState::ARRAY_SUBSCRIPT_ERROR, "arrays must have same bounds");
    }
    of_datums(keys.iter().zip(values.into_iter().flatten().chain(std::iter::repeat(&Datum::Null))))
}

/// The columns of the first argument, which may be NULL.
fn columns(args: &Args<'_>) -> Result<Vec<(String, common::types::SqlType, Datum)>, ValueError> {
    Ok(match (args.ty(0).row_definition(), args.bytes(0).ok()) {
        (_, Some(row)) if args.ty(0).scalar.is_row() => {
            types::value::record_names::columns(row, args.ty(0))?
        }
        (Some(of), None) => {
            of.visible().map(|(_, column)| (column.name.clone(), column.ty, Datum::Null)).collect()
        }
        _ => return fail(SqlState::DATATYPE_MISMATCH, "first argument must be a rowtype"),
    })
}

fn of_row(args: &Args<'_>) -> Value {
    let shown = |value: &Datum, ty| {
        (!value.is_null()).then(|| text_output::to_text(value, ty, &args.settings().format).into())
    };
    datum(columns(args)?.into_iter().map(|(name, ty, value)| (name.into(), shown(&value, ty))))
}

fn populated(args: &Args<'_>) -> Value {
    let columns = columns(args)?;
    let Some(definition) = args.ty(0).row_definition().filter(|_| !args.is_null(1)) else {
        return Ok(args.value(0).clone());
    };
    let pairs = hstore(args, 1)?;
    // The bytes of a row have no type modifiers.
    let fields = columns.into_iter().zip(definition.visible());
    let values = fields.map(|((name, _, old), (_, field))| match pairs.pair(&name) {
        Some((_, Some(new))) => text_input::parse(new, field.ty, &args.settings().format),
        Some((_, None)) => Ok(Datum::Null),
        None => Ok(old),
    });
    record_text::of_values(definition, values.collect::<Result<Vec<_>, _>>()?)
}
