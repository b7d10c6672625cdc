//! UUIDs of the versions 4 and 7, and the parts of a UUID.

use std::sync::atomic::{AtomicI64, Ordering};

use common::datum::Datum;
use common::sqlstate::SqlState;
use types::datetime::add_interval_tz;
use types::error::ValueError;
use uuid::{Uuid, Variant};

use crate::definition::{Args, Definition, fail, row};
use crate::library::datetime::now::clock_micros;

/// Version 7 has twelve bits after its milliseconds, which hold a fraction of one.
const STEPS_PER_MILLISECOND: i64 = 1 << 12;

pub(crate) fn definitions() -> Vec<Definition> {
    vec![
        row("uuidv4() uuid", |_| Ok(Datum::Uuid(Uuid::new_v4().into_bytes()))).volatile(),
        row("uuidv7() uuid", version_7).volatile(),
        row("uuidv7(interval) uuid", version_7).volatile(),
        row("uuid_extract_version(uuid) int2", |a| {
            let version = standard(a).and_then(|uuid| i16::try_from(uuid.get_version_num()).ok());
            Ok(version.map_or(Datum::Null, Datum::Int2))
        }),
        row("uuid_extract_timestamp(uuid) timestamptz", |a| {
            let time = standard(a).filter(|uuid| matches!(uuid.get_version_num(), 1 | 7));
            Ok(time.map(micros_of).map_or(Datum::Null, Datum::Timestamp))
        }),
    ]
}

/// The argument, if it has the layout of RFC 9562.
fn standard(args: &Args<'_>) -> Option<Uuid> {
    let Datum::Uuid(bytes) = args.value(0) else { return None };
    Some(Uuid::from_bytes(*bytes)).filter(|uuid| uuid.get_variant() == Variant::RFC4122)
}

fn micros_of(uuid: Uuid) -> i64 {
    /// From the beginning of the Gregorian calendar to 1970.
    const MICROS_TO_1970: i64 = 12_219_292_800_000_000;
    let (low, middle, high, _) = uuid.as_fields();
    let (low, middle, high) = (i64::from(low), i64::from(middle), i64::from(high & 0xfff));
    match uuid.get_version_num() {
        1 => (high << 48 | middle << 32 | low) / 10 - MICROS_TO_1970,
        _ => (low << 16 | middle) * 1_000,
    }
}

/// Those of one process ascend, also within a microsecond and when the clock is set back.
fn version_7(args: &Args<'_>) -> Result<Datum, ValueError> {
    static LAST: AtomicI64 = AtomicI64::new(0);
    let micros = clock_micros();
    let now =
        micros / 1_000 * STEPS_PER_MILLISECOND + micros % 1_000 * STEPS_PER_MILLISECOND / 1_000;
    let next = |last: i64| now.max(last + 1);
    let (Ok(last) | Err(last)) =
        LAST.try_update(Ordering::Relaxed, Ordering::Relaxed, |last| Some(next(last)));
    let (mut millis, fraction) =
        (next(last) / STEPS_PER_MILLISECOND, next(last) % STEPS_PER_MILLISECOND);
    if args.len() > 0 {
        let zone = args.settings().format.time_zone;
        millis = add_interval_tz(millis * 1_000, args.interval(0)?, zone)?.div_euclid(1_000);
    }
    if !(0..1 << 48).contains(&millis) {
        return fail(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range");
    }
    let high = millis.cast_unsigned() << 16 | 0x7000 | fraction.cast_unsigned();
    let low = rand::random::<u64>() >> 2 | 1 << 63;
    Ok(Datum::Uuid(Uuid::from_u64_pair(high, low).into_bytes()))
}
