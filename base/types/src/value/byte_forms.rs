//! Types other than bytea that travel as bytes: their text and wire forms.

use bytes::Bytes;
use common::datum::Datum;
use common::types::{Scalar, SqlType};

use crate::datetime::input;
use crate::datetime::timetz::TimeTz;
use crate::error::ValueError;
use crate::format_settings::FormatSettings;
use crate::geometry;
use crate::hstore::Hstore;
use crate::ltree;
use crate::network::{self, Inet, macaddr8};
use crate::system::lsn;
use crate::system::transaction_ids::{self, Snapshot};
use crate::text_search::document::Document;
use crate::text_search::query::Query;
use crate::text_search::query_text;
use crate::value::{multirange, range, range_text, record_text};
use crate::vector;

/// Appends the text of a value; `false` for a bytea.
pub(crate) fn write_text(
    bytes: &[u8],
    ty: SqlType,
    settings: &FormatSettings,
    out: &mut Vec<u8>,
) -> bool {
    match ty.scalar {
        Scalar::Timetz => TimeTz::from_bytes(bytes).into_iter().for_each(|v| v.write(out)),
        Scalar::Inet | Scalar::Cidr => {
            let text = Inet::from_bytes(bytes)
                .map(|v| v.text(ty.scalar == Scalar::Cidr))
                .unwrap_or_default();
            out.extend_from_slice(text.as_bytes());
        }
        Scalar::Macaddr => network::write_macaddr(bytes, out),
        Scalar::Range(kind) => range::from_bytes(bytes, kind)
            .iter()
            .for_each(|r| range_text::write(r, kind, settings, out)),
        Scalar::Multirange(kind) => multirange::from_bytes(bytes, kind)
            .iter()
            .for_each(|m| multirange::write(m, kind, settings, out)),
        Scalar::Macaddr8 => network::write_macaddr(bytes, out),
        Scalar::PgLsn => lsn::write(bytes, out),
        Scalar::Geometry(shape) => geometry::write(bytes, shape, settings, out),
        Scalar::Tid => transaction_ids::write_tid(bytes, out),
        Scalar::Xid8 => transaction_ids::write_long(bytes, out),
        Scalar::Snapshot | Scalar::TxidSnapshot => transaction_ids::write_snapshot(bytes, out),
        Scalar::Tsvector => {
            out.extend(Document::from_bytes(bytes).unwrap_or_default().to_string().bytes())
        }
        Scalar::Tsquery => {
            out.extend(Query::from_bytes(bytes).unwrap_or_default().to_string().bytes())
        }
        Scalar::Hstore => {
            out.extend(Hstore::from_bytes(bytes).unwrap_or_default().to_string().bytes())
        }
        Scalar::Ltree | Scalar::Lquery | Scalar::Ltxtquery => out.extend_from_slice(bytes),
        Scalar::Vector(kind) => vector::text::write(kind, bytes, out),
        Scalar::Record | Scalar::Row(_) => record_text::write(bytes, ty, settings, out),
        _ => return false,
    }
    true
}

/// Appends the wire form of a value; `false` for one whose bytes are it.
pub(crate) fn write_binary(bytes: &[u8], ty: SqlType, out: &mut Vec<u8>) -> bool {
    match ty.scalar {
        Scalar::Timetz => TimeTz::from_bytes(bytes).into_iter().for_each(|v| v.write_binary(out)),
        Scalar::Inet | Scalar::Cidr => Inet::from_bytes(bytes)
            .into_iter()
            .for_each(|v| v.write_binary(ty.scalar == Scalar::Cidr, out)),
        Scalar::Range(kind) => range::from_bytes(bytes, kind)
            .iter()
            .for_each(|r| range_text::write_binary(r, kind, out)),
        Scalar::Multirange(kind) => multirange::from_bytes(bytes, kind)
            .iter()
            .for_each(|m| multirange::write_binary(m, kind, out)),
        // The `ctid` of a row has its key after the six bytes.
        Scalar::Tid => out.extend(bytes.iter().take(6)),
        // A version, and the text.
        Scalar::Ltree | Scalar::Lquery | Scalar::Ltxtquery => out.extend([1].iter().chain(bytes)),
        Scalar::Vector(kind) => vector::binary::write(kind, bytes, out),
        Scalar::Record | Scalar::Row(_) => record_text::write_binary(bytes, ty, out),
        _ => return false,
    }
    true
}

/// Reads a text; `None` for a type that does not travel so.
pub(crate) fn parse(
    text: &str,
    scalar: Scalar,
    settings: &FormatSettings,
) -> Result<Option<Datum>, ValueError> {
    let bytes = match scalar {
        Scalar::Timetz => input::parse_timetz(text, settings)?.to_bytes().to_vec(),
        Scalar::Inet | Scalar::Cidr => network::parse(text, scalar == Scalar::Cidr)?.to_bytes(),
        Scalar::Macaddr => network::parse_macaddr(text)?.to_vec(),
        Scalar::Range(kind) => range::to_bytes(&range_text::parse(text, kind, settings)?),
        Scalar::Multirange(kind) => multirange::to_bytes(&multirange::parse(text, kind, settings)?),
        Scalar::Macaddr8 => macaddr8::parse(text)?.to_vec(),
        Scalar::PgLsn => lsn::parse(text)?.to_be_bytes().to_vec(),
        Scalar::Geometry(shape) => geometry::parse(text, shape)?,
        Scalar::Tid => transaction_ids::parse_tid(text)?,
        Scalar::Xid8 => transaction_ids::parse_long(text).to_be_bytes().to_vec(),
        Scalar::Snapshot | Scalar::TxidSnapshot => Snapshot::parse(text)?.to_bytes(),
        Scalar::Tsvector => Document::parse(text)?.to_bytes()?,
        Scalar::Tsquery => query_text::parse(text, &mut query_text::verbatim)?.to_bytes(),
        Scalar::Vector(kind) => vector::text::parse(kind, text)?,
        Scalar::Hstore => Hstore::parse(text)?.to_bytes(),
        Scalar::Ltree | Scalar::Lquery | Scalar::Ltxtquery => {
            ltree::canonical(text, scalar)?.into_bytes()
        }
        Scalar::Row(ty) if !ty.definition().is_anonymous() => {
            return record_text::parse(text, ty.definition(), settings).map(Some);
        }
        _ => return Ok(None),
    };
    Ok(Some(Datum::Bytea(Bytes::from(bytes))))
}
