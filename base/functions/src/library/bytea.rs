//! Functions and operators over byte strings, hashes, and uuid.

use common::datum::Datum;
use common::tasks::interrupt;
use sha2::digest::Digest;
use types::error::ValueError;
use types::text::{bytes, encodings};

use crate::definition::{Args, Definition, row, text};

/// Bytes that are hashed in the time of one [`interrupt::tick`], and between two interruption
/// points.
const BYTES_PER_TICK: usize = 64;
const PIECE_BYTES: usize = 1 << 16;

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row("||(bytea,bytea) bytea", concatenated),
        row("byteacat(bytea,bytea) bytea", concatenated),
        row("length(bytea) int4", |a| Ok(Datum::Int4(bytes::length(a.bytes(0)?)))),
        row("octet_length(bytea) int4", |a| Ok(Datum::Int4(bytes::length(a.bytes(0)?)))),
        row("bit_length(bytea) int4", |a| {
            Ok(Datum::Int4(bytes::length(a.bytes(0)?).saturating_mul(8)))
        }),
        row("length(bytea,name) int4", |a| {
            encodings::length_in(a.bytes(0)?, a.text(1)?).map(Datum::Int4)
        })
        .stable(),
        row("position(bytea,bytea) int4", |a| {
            Ok(Datum::Int4(bytes::position(a.bytes(0)?, a.bytes(1)?)))
        }),
        row("overlay(bytea,bytea,int4) bytea", |a| {
            Ok(bytea(bytes::overlay(a.bytes(0)?, a.bytes(1)?, a.int4(2)?, None)?))
        }),
        row("overlay(bytea,bytea,int4,int4) bytea", |a| {
            Ok(bytea(bytes::overlay(a.bytes(0)?, a.bytes(1)?, a.int4(2)?, Some(a.int4(3)?))?))
        }),
        row("btrim(bytea,bytea) bytea", |a| {
            Ok(bytea(bytes::trim(a.bytes(0)?, a.bytes(1)?, true, true)))
        }),
        row("ltrim(bytea,bytea) bytea", |a| {
            Ok(bytea(bytes::trim(a.bytes(0)?, a.bytes(1)?, true, false)))
        }),
        row("rtrim(bytea,bytea) bytea", |a| {
            Ok(bytea(bytes::trim(a.bytes(0)?, a.bytes(1)?, false, true)))
        }),
        row("get_byte(bytea,int4) int4", |a| {
            Ok(Datum::Int4(bytes::get_byte(a.bytes(0)?, a.int4(1)?)?))
        }),
        row("set_byte(bytea,int4,int4) bytea", |a| {
            Ok(bytea(bytes::set_byte(a.bytes(0)?, a.int4(1)?, a.int4(2)?)?))
        }),
        row("get_bit(bytea,int8) int4", |a| {
            Ok(Datum::Int4(bytes::get_bit(a.bytes(0)?, a.int8(1)?)?))
        }),
        row("set_bit(bytea,int8,int4) bytea", |a| {
            Ok(bytea(bytes::set_bit(a.bytes(0)?, a.int8(1)?, a.int4(2)?)?))
        }),
        row("bit_count(bytea) int8", |a| Ok(Datum::Int8(bytes::bit_count(a.bytes(0)?)))),
        row("crc32(bytea) int8", |a| Ok(Datum::Int8(crc32fast::hash(a.bytes(0)?).into()))),
        row("sha224(bytea) bytea", |a| Ok(sha::<sha2::Sha224>(a.bytes(0)?))),
        row("sha256(bytea) bytea", |a| Ok(sha::<sha2::Sha256>(a.bytes(0)?))),
        row("sha384(bytea) bytea", |a| Ok(sha::<sha2::Sha384>(a.bytes(0)?))),
        row("sha512(bytea) bytea", |a| Ok(sha::<sha2::Sha512>(a.bytes(0)?))),
        row("md5(bytea) text", |a| text(md5_of(a.bytes(0)?))),
        row("md5(text) text", |a| text(md5_of(a.text(0)?.as_bytes()))),
        row("gen_random_uuid() uuid", |_| Ok(Datum::Uuid(uuid::Uuid::new_v4().into_bytes())))
            .volatile(),
        // Of the extension uuid-ossp, but stored definitions of releases that did not record
        // extensions call it.
        row("uuid_generate_v4() uuid", |_| Ok(Datum::Uuid(uuid::Uuid::new_v4().into_bytes())))
            .volatile(),
    ];
    for name in ["substr", "substring"] {
        out.push(row(&format!("{name}(bytea,int4) bytea"), |a| {
            Ok(bytea(bytes::substring(a.bytes(0)?, a.int4(1)?, None)?))
        }));
        out.push(row(&format!("{name}(bytea,int4,int4) bytea"), |a| {
            Ok(bytea(bytes::substring(a.bytes(0)?, a.int4(1)?, Some(a.int4(2)?))?))
        }));
    }
    out
}

fn concatenated(args: &Args<'_>) -> Result<Datum, ValueError> {
    let (left, right) = (args.bytes(0)?, args.bytes(1)?);
    let _reserved = types::size::reserve(left.len() + right.len())?;
    Ok(Datum::Bytea([left, right].concat().into()))
}

fn bytea(value: impl AsRef<[u8]>) -> Datum {
    Datum::Bytea(bytes_of(value.as_ref()))
}

fn bytes_of(value: &[u8]) -> ::bytes::Bytes {
    ::bytes::Bytes::copy_from_slice(value)
}

fn md5_of(value: &[u8]) -> String {
    encodings::to_hex(
        pieces(value)
            .fold(md5::Md5::new(), |hash, piece| hash.chain_update(piece))
            .finalize()
            .as_slice(),
    )
}

fn sha<D: Digest>(value: &[u8]) -> Datum {
    bytea(
        pieces(value).fold(D::new(), |hash, piece| hash.chain_update(piece)).finalize().as_slice(),
    )
}

fn pieces(value: &[u8]) -> impl Iterator<Item = &[u8]> {
    value.chunks(PIECE_BYTES).inspect(|piece| interrupt::ticks(piece.len() / BYTES_PER_TICK))
}
