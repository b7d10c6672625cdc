//! The sequence functions: `nextval` and its relatives, and information about sequences.

use catalog::objects::privileges::{ObjectClass, Privileges};
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::read_only;
use schema::built_in::{self, objects};
use schema::names;
use schema::privileges::check_sequence as check_sequence_privileges;

use super::{Arguments, named_relation, text};
use crate::context::SystemContext;

/// `nextval`, `currval`, `setval`, `lastval` and `pg_sequence_last_value`.
pub(super) fn call(
    system: &SystemContext,
    name: &str,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    match name {
        "nextval" | "setval" if system.read_only => Err(read_only::refused(&format!("{name}()"))),
        "lastval" => {
            let reader = system.sequence_reader()?;
            if let Some(sequence) = reader.last_used() {
                check_sequence(system, "currval", sequence)?;
            }
            reader.last().map(Datum::Int8)
        }
        "pg_sequence_last_value" => {
            let sequence = Oid(args.oid(0)?);
            check_sequence(system, name, sequence)?;
            let state = system.sequence_reader()?.standing_now(sequence)?;
            Ok(if state.is_called { Datum::Int8(state.last) } else { Datum::Null })
        }
        _ => {
            check_sequence(system, name, Oid(args.oid(0)?))?;
            sequence_call(system, name, args)
        }
    }
}

/// `pg_get_sequence_data`: NULL for what is no sequence, or one that the user may not read.
pub(super) fn data(system: &SystemContext, sequence: Oid) -> Result<Datum, Report> {
    let is_readable = system.catalog.sequence(sequence).is_some()
        && check_sequence_privileges(
            &system.catalog,
            system.settings.role,
            sequence,
            Privileges::SELECT,
        )
        .is_ok();
    if !is_readable {
        return Ok(Datum::Null);
    }
    let state = system.sequence_reader()?.standing_now(sequence)?;
    Ok(Datum::Array(vec![Datum::Int8(state.last), Datum::Bool(state.is_called)].into()))
}

/// 42501 unless the user may do that with the sequence.
fn check_sequence(system: &SystemContext, name: &str, sequence: Oid) -> Result<(), Report> {
    let any_of = match name {
        "nextval" => Privileges::USAGE.and(Privileges::UPDATE),
        "currval" | "pg_sequence_last_value" => Privileges::USAGE.and(Privileges::SELECT),
        _ => Privileges::UPDATE,
    };
    let of_identity =
        |owner: catalog::objects::SequenceOwner| name == "nextval" && owner.is_identity;
    // The caller that uses the sequence reports a missing one.
    let is_free =
        system.catalog.sequence(sequence).is_none_or(|found| found.owner.is_some_and(of_identity));
    if is_free {
        return Ok(());
    }
    check_sequence_privileges(&system.catalog, system.settings.role, sequence, any_of)
}

fn sequence_call(
    system: &SystemContext,
    name: &str,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    let (reader, sequence) = (system.sequence_reader()?, Oid(args.oid(0)?));
    match name {
        "nextval" => {
            let values =
                reader.next_values(sequence, usize::try_from(args.int8(1)?).unwrap_or_default())?;
            return Ok(Datum::Array(values.into_iter().map(Datum::Int8).collect()));
        }
        "currval" => reader.current(sequence),
        _ => reader.set_now(sequence, args.int8(1)?, args.is_true(2)),
    }
    .map(Datum::Int8)
}

/// The sequence that goes with a column, qualified.
pub(super) fn serial_sequence(
    system: &SystemContext,
    args: &Arguments<'_>,
) -> Result<Datum, Report> {
    let (name, column) = (args.text(0)?, args.text(1)?);
    let oid = named_relation(system, name)?;
    let known = match system.catalog.table(oid) {
        Some(table) => table.column_named(column).is_some(),
        None => {
            system
                .catalog
                .view(oid)
                .is_some_and(|view| view.columns.iter().any(|(name, _)| name == column))
                || built_in::lookup::column_names(&system.catalog, oid, system.settings.version)
                    .iter()
                    .any(|(_, name)| name == column)
        }
    };
    if known {
        let attnum =
            system.catalog.table(oid).and_then(|t| t.column_named(column).map(|c| c.attnum));
        let owned = system.catalog.sequences_of(oid).find(|s| s.owner.map(|o| o.attnum) == attnum);
        let schema = |schema: Oid| {
            objects::schema_name(&system.catalog, schema).unwrap_or_default().to_owned()
        };
        return Ok(text(owned.map(|s| names::qualified(&schema(s.schema), &s.name))));
    }
    let relation = objects::by_oid(&system.catalog, oid).map(|(name, _)| name).unwrap_or_default();
    Err(Report::new(
        SqlState::UNDEFINED_COLUMN,
        format!("column \"{column}\" of relation \"{relation}\" does not exist"),
    ))
}

/// Start, least and greatest value, step, whether it begins again, values taken at once, and type.
pub(super) fn sequence_parameters(system: &SystemContext, oid: Oid) -> Result<Datum, Report> {
    let missing = || {
        Report::new(
            SqlState::UNDEFINED_TABLE,
            format!("relation with OID {} does not exist", oid.0),
        )
    };
    let sequence = system.catalog.sequence(oid).ok_or_else(missing)?;
    check_sequence_privileges(
        &system.catalog,
        system.settings.role,
        oid,
        ObjectClass::Sequence.all(),
    )?;
    let number = Datum::Int8;
    let (start, min, max) = (number(sequence.start), number(sequence.min), number(sequence.max));
    let rest = [
        number(sequence.increment),
        Datum::Bool(sequence.cycle),
        number(sequence.cache),
        Datum::Oid(sequence.ty.oid().0),
    ];
    Ok(Datum::Array([start, min, max].into_iter().chain(rest).collect()))
}
