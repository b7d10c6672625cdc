//! uuid-ossp.

use common::datum::Datum;
use common::sqlstate::SqlState;
use sha2::Digest;
use types::error::ValueError;
use uuid::{Builder, Uuid};

use crate::definition::{Args, Definition, aliased, fail, row};

/// From the beginning of the Gregorian calendar to 1970, in units of 100 ns.
const TICKS_TO_1970: u64 = 0x01b2_1dd2_1381_4000;

pub(super) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row("uuid_nil() uuid", |_| Ok(datum(Uuid::nil()))),
        row("uuid_ns_dns() uuid", |_| Ok(datum(Uuid::NAMESPACE_DNS))),
        row("uuid_ns_url() uuid", |_| Ok(datum(Uuid::NAMESPACE_URL))),
        row("uuid_ns_oid() uuid", |_| Ok(datum(Uuid::NAMESPACE_OID))),
        row("uuid_ns_x500() uuid", |_| Ok(datum(Uuid::NAMESPACE_X500))),
        row("uuid_generate_v3(uuid,text) uuid", |a| {
            Ok(datum(Builder::from_md5_bytes(of_name::<md5::Md5>(a)?).into_uuid()))
        }),
        row("uuid_generate_v5(uuid,text) uuid", |a| {
            Ok(datum(Builder::from_sha1_bytes(of_name::<sha1::Sha1>(a)?).into_uuid()))
        }),
    ];
    out.extend(
        aliased("uuid_generate_v1 uuid_generate_v1mc", "() uuid", |_| Ok(datum(of_now())))
            .map(Definition::volatile),
    );
    out
}

fn datum(uuid: Uuid) -> Datum {
    Datum::Uuid(uuid.into_bytes())
}

fn of_name<D: Digest>(args: &Args<'_>) -> Result<[u8; 16], ValueError> {
    let Datum::Uuid(namespace) = args.value(0) else {
        return fail(SqlState::INTERNAL_ERROR, "a namespace is no uuid");
    };
    Ok(D::new()
        .chain_update(namespace)
        .chain_update(args.text(1)?)
        .finalize()
        .first_chunk()
        .copied()
        .unwrap_or_default())
}

/// The node is a random multicast address, so that no hardware address is disclosed.
fn of_now() -> Uuid {
    let ticks = crate::library::datetime::now::clock_micros() as u64 * 10;
    let mut node: [u8; 6] = rand::random();
    node[0] |= 0b11;
    Builder::from_gregorian_timestamp(TICKS_TO_1970 + ticks, rand::random(), &node).into_uuid()
}
