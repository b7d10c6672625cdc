//! `tsvector_update_trigger` and `tsvector_update_trigger_column`. Their arguments: the tsvector
//! column, the configuration or its column, and the text columns.

use catalog::objects::triggers::SEARCH_TRIGGERS;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use common::user_types::text_search::SearchObject;
use executor::triggers::firing::Firing;
use functions::context::SessionSettings;
use functions::resolve::search_object_named;
use types::text_search::configurations::Analyzer;

/// The new row with its tsvector.
pub(crate) fn run(
    firing: &Firing<'_>,
    row: SqlType,
    settings: &SessionSettings,
) -> Result<Vec<Datum>, Report> {
    let wrong = |message: &str| {
        Report::new(
            SqlState::TRIGGER_PROTOCOL_VIOLATED,
            format!("tsvector_update_trigger: {message}"),
        )
    };
    let new = firing
        .new
        .filter(|_| firing.trigger.is_before)
        .ok_or_else(|| wrong("must be fired BEFORE INSERT or UPDATE, for each row"))?;
    let [target, configuration, _, ..] = firing.trigger.arguments.as_slice() else {
        return Err(wrong("arguments must be tsvector_field, ts_config, text_field1, ...)"));
    };
    let position = |name: &str, what: &str, fits: &dyn Fn(SqlType) -> bool| {
        let mut columns = row
            .row_definition()
            .into_iter()
            .flat_map(|definition| definition.visible().enumerate());
        match columns.find(|(_, (_, column))| column.name == name) {
            Some((at, (_, column))) if fits(column.ty) && !column.ty.is_array => Ok(at),
            Some(_) => Err(Report::new(
                SqlState::DATATYPE_MISMATCH,
                format!("column \"{name}\" is not of {what} type"),
            )),
            None => Err(Report::new(
                SqlState::UNDEFINED_COLUMN,
                format!("column \"{name}\" does not exist"),
            )),
        }
    };
    let target = position(target, "tsvector", &|ty| ty.scalar == Scalar::Tsvector)?;
    let configuration = if firing.trigger.function == SEARCH_TRIGGERS[0].0 {
        search_object_named(settings, Scalar::Regconfig, configuration)?
    } else if let Datum::Oid(oid) =
        new[position(configuration, "regconfig", &|ty| ty.scalar == Scalar::Regconfig)?]
    {
        Oid(oid)
    } else {
        return Err(Report::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            format!("configuration column \"{configuration}\" must not be null"),
        ));
    };
    let mut texts = Vec::new();
    for name in &firing.trigger.arguments[2..] {
        if let Datum::Text(text) =
            &new[position(name, "a character", &|ty| ty.scalar.category() == 'S')?]
        {
            texts.push(text.as_str());
        }
    }
    let user_defined: Vec<SearchObject> =
        settings.types.search_objects().map(|(_, object)| SearchObject::clone(object)).collect();
    let document = Analyzer::of(configuration, &user_defined)?.document([texts.join(" ").as_str()]);
    let mut new = new.to_vec();
    new[target] = Datum::Bytea(document.to_bytes()?.into());
    Ok(new)
}
