//! The functions and operators of `time with time zone`.

use common::datum::Datum;
use common::sqlstate::SqlState;
use types::datetime::interval::finite;
use types::datetime::timetz::TimeTz;
use types::datetime::{self, overlap};
use types::error::ValueError;

use crate::definition::{Args, Definition, fail, row};

type Value = Result<Datum, ValueError>;

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row("+(timetz,interval) timetz", |a| {
            datum(
                value(a, 0)?.plus(finite(a.interval(1)?, "cannot add infinite interval to time")?),
            )
        }),
        row("+(interval,timetz) timetz", |a| {
            datum(
                value(a, 1)?.plus(finite(a.interval(0)?, "cannot add infinite interval to time")?),
            )
        }),
        row("-(timetz,interval) timetz", |a| {
            datum(
                value(a, 0)?
                    .minus(finite(a.interval(1)?, "cannot subtract infinite interval from time")?),
            )
        }),
        row("+(date,timetz) timestamptz", |a| {
            value(a, 1)?.on_date(a.date(0)?).map(Datum::Timestamp)
        }),
        row("+(timetz,date) timestamptz", |a| {
            value(a, 0)?.on_date(a.date(1)?).map(Datum::Timestamp)
        }),
        row("timezone(text,timetz) timetz", |a| at_zone(a, datetime::zone_name(a.text(0)?)?))
            .stable(),
        row("timezone(interval,timetz) timetz", |a| {
            at_zone(a, datetime::zone_of_interval(a.interval(0)?)?)
        })
        .stable(),
        row("timezone(timetz) timetz", |a| {
            let zone = datetime::ZoneName::Zone(a.settings().format.time_zone);
            datum(value(a, 0)?.at_zone(zone, a.settings().transaction_micros))
        })
        .stable(),
        row("current_time() timetz", now).stable(),
    ];
    out.push(row("overlaps(timetz,timetz,timetz,timetz) bool", overlaps).nullable());
    out
}

pub(crate) fn value(args: &Args<'_>, index: usize) -> Result<TimeTz, ValueError> {
    match TimeTz::from_bytes(args.bytes(index)?) {
        Some(value) => Ok(value),
        None => fail(SqlState::DATA_CORRUPTED, "a time with time zone is malformed"),
    }
}

fn datum(value: TimeTz) -> Value {
    Ok(Datum::Bytea(value.to_bytes().to_vec().into()))
}

fn at_zone(args: &Args<'_>, zone: datetime::ZoneName) -> Value {
    datum(value(args, 1)?.at_zone(zone, args.settings().transaction_micros))
}

fn now(args: &Args<'_>) -> Value {
    let settings = args.settings();
    TimeTz::of_timestamptz(settings.transaction_micros, settings.format.time_zone)
        .map_or(Ok(Datum::Null), datum)
}

fn overlaps(args: &Args<'_>) -> Value {
    // The forms compare as the values do.
    let end =
        |index: usize| if args.is_null(index) { Ok(None) } else { args.bytes(index).map(Some) };
    let found = overlap::overlaps((end(0)?, end(1)?), (end(2)?, end(3)?));
    Ok(found.map_or(Datum::Null, Datum::Bool))
}
