//! `pg_input_is_valid` and `pg_input_error_info`.

use binder::expr::type_name::named_type;
use common::datum::Datum;
use common::error::{Report, SqlError};
use types::value::text_input;

use crate::context::SystemContext;

pub(super) fn call(
    system: &SystemContext,
    name: &str,
    text: &str,
    ty: &str,
) -> Result<Datum, Report> {
    let settings = &system.settings;
    let named =
        named_type(&syntax::parse::parse_type(ty)?, settings).map_err(|error| error.report())?;
    if named.domain.is_some() {
        return Err(Report::unsupported(format!("{name} of a domain")));
    }
    let error =
        text_input::parse(text, named.ty, &settings.format).err().map(|error| error.report());
    let parts = match error {
        _ if name == "pg_input_is_valid" => return Ok(Datum::Bool(error.is_none())),
        Some(error) => [
            Some(error.message.clone()),
            error.detail.clone(),
            error.hint.clone(),
            Some(error.sqlstate.as_str().to_owned()),
        ],
        None => Default::default(),
    };
    Ok(Datum::Array(parts.into_iter().map(|part| part.map_or(Datum::Null, Datum::Text)).collect()))
}
