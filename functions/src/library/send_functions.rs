//! The functions that answer a value as the binary protocol sends it: `int4send(1)`.

use common::datum::Datum;
use types::value::binary;

use crate::definition::{Definition, row};

/// Their names with the types that they take.
const SENDERS: &str = "bit_send bit;boolsend bool;box_send box;bpcharsend bpchar;\
     byteasend bytea;cash_send \
     money;charsend char;cidr_send cidr;cidsend cid;circle_send circle;date_send date;float4send \
     float4;float8send float8;inet_send inet;int2send int2;int4send int4;int8send \
     int8;interval_send interval;json_send json;jsonb_send jsonb;jsonpath_send jsonpath;line_send \
     line;lseg_send lseg;macaddr8_send macaddr8;macaddr_send macaddr;namesend name;numeric_send \
     numeric;oidsend oid;path_send path;pg_lsn_send pg_lsn;pg_snapshot_send \
     pg_snapshot;point_send point;poly_send polygon;regclasssend regclass;regcollationsend \
     regcollation;regnamespacesend regnamespace;regoperatorsend regoperator;regopersend \
     regoper;regproceduresend regprocedure;regprocsend regproc;regrolesend regrole;textsend \
     text;tidsend tid;time_send time;timestamp_send timestamp;timestamptz_send \
     timestamptz;timetz_send timetz;txid_snapshot_send txid_snapshot;uuid_send uuid;varbit_send \
     varbit;varcharsend varchar;tsvectorsend tsvector;tsquerysend tsquery;regconfigsend \
     regconfig;regdictionarysend regdictionary;xid8send xid8;xidsend xid;array_send \
     anyarray;enum_send anyenum;record_send record;range_send anyrange;multirange_send \
     anymultirange";

pub(crate) fn definitions() -> Vec<Definition> {
    let sender = |(name, ty): (&str, &str)| {
        row(&format!("{name}({ty}) bytea"), |a| {
            let mut out = Vec::new();
            binary::write(a.value(0), a.ty(0), &mut out);
            Ok(Datum::Bytea(out.into()))
        })
    };
    SENDERS.split(';').filter_map(|words| words.trim().split_once(' ')).map(sender).collect()
}
