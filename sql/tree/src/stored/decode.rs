//! From the stored form to a tree with today's definitions of its types.

use std::collections::BTreeMap;

use common::composites::{RowDefinition, RowType, encode_record};
use common::datum::Datum;
use common::definitions::StoredTree;
use common::error::Report;
use common::ids::{FIRST_USER_OID, Oid};
use common::msgpack;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use common::user_types::UserTypes;
use serde::Deserialize;

use super::format::{Base, Body, StoredType, named_row};
use crate::change::Changer;
use crate::expr::{Expr, Kind};
use crate::query::Query;
use crate::span::Span;

/// A tree that was read.
pub struct Decoded<T> {
    pub tree: T,
    /// Something in it has been dropped or has changed. The tree can be printed, but not run.
    pub defect: Option<Report>,
}

impl<T> Decoded<T> {
    /// The tree, if it can run.
    pub fn intact(self) -> Result<T, Report> {
        self.defect.map_or(Ok(self.tree), Err)
    }
}

/// Reads what [`super::encode`] wrote.
pub fn decode(stored: &StoredTree, known: &UserTypes) -> Result<Decoded<Expr>, Report> {
    // The parser has limited the height.
    let mut reader = msgpack::Reader::with_depth(&stored.body, u16::MAX.into());
    let Body { mut root, types, collations, fields } =
        Body::deserialize(&mut reader).map_err(|error| {
            Report::new(
                SqlState::DATA_CORRUPTED,
                format!("a stored definition cannot be read: {error}"),
            )
        })?;
    let mut decoder = Decoder {
        objects: &stored.objects,
        known,
        types: Vec::new(),
        collations,
        fields,
        queries: 0,
        defect: None,
    };
    for ty in types {
        let ty = decoder.present(ty).unwrap_or_else(|| {
            decoder.note_defect(SqlState::UNDEFINED_OBJECT, "a type");
            Scalar::Unknown.into()
        });
        decoder.types.push(ty);
    }
    decoder.expr(&mut root);
    Ok(Decoded { tree: root, defect: decoder.defect })
}

struct Decoder<'a> {
    objects: &'a [Oid],
    known: &'a UserTypes,
    types: Vec<SqlType>,
    collations: Vec<(u32, Oid)>,
    fields: Vec<(Oid, Vec<usize>)>,
    queries: u64,
    defect: Option<Report>,
}

impl Decoder<'_> {
    fn note_defect(&mut self, state: SqlState, what: &str) {
        let message = format!("{what} that a stored definition uses has been dropped or changed");
        self.defect.get_or_insert_with(|| Report::new(state, message));
    }

    fn object(&self, stored: Oid) -> Oid {
        let at = stored.0.checked_sub(FIRST_USER_OID.0);
        at.and_then(|at| self.objects.get(at as usize)).copied().unwrap_or(stored)
    }

    fn present(
        &mut self,
        StoredType { base, is_array, typmod, domain }: StoredType,
    ) -> Option<SqlType> {
        let scalar = match base {
            Base::BuiltIn(scalar) => scalar,
            Base::Object(oid) => self.known.value_type(self.object(oid))?.scalar,
            Base::Arrays(oid) => SqlType::array_of(self.known.value_type(self.object(oid))?).scalar,
            Base::Record(mut fields) => {
                fields.iter_mut().for_each(|(_, ty)| self.ty(ty));
                Scalar::Row(RowType::intern(RowDefinition::anonymous(fields)))
            }
        };
        let alias = match domain {
            Some(oid) => self.known.value_type(self.object(oid))?.alias,
            None => None,
        };
        Some(SqlType { scalar, is_array, typmod, alias })
    }

    /// Gives a row constructor one entry for each field that its type has today. Those of dropped
    /// fields go, and those of added fields are NULL.
    fn align(&self, value: &mut Expr, ty: SqlType) {
        let (Kind::Row(entries), Some(row)) = (&mut value.kind, named_row(ty)) else { return };
        let row = row.definition();
        let noted = self.fields.iter().find(|(object, _)| self.object(*object) == row.oid);
        let positions: Vec<usize> = match noted {
            Some((_, positions)) => positions.clone(),
            None if entries.len() > row.visible().count() => (0..entries.len()).collect(),
            None => row.visible().map(|(at, _)| at).collect(),
        };
        let mut given: BTreeMap<usize, Expr> =
            positions.into_iter().zip(entries.drain(..)).collect();
        for (at, field) in row.visible() {
            let null = || Expr::constant(Datum::Null, field.ty.without_alias());
            let mut entry = given.remove(&at).unwrap_or_else(null);
            self.align(&mut entry, field.ty);
            entries.push(entry);
        }
        let numbered = (1..).zip(&*entries).map(|(at, entry)| (format!("f{at}"), entry.ty));
        value.ty = Scalar::Row(RowType::intern(RowDefinition::anonymous(numbered))).into();
    }

    /// `None` if it is no value of the type any more.
    fn constant(&self, value: &Datum, ty: SqlType) -> Option<Datum> {
        Some(match (value, ty.scalar) {
            (Datum::Array(all), _) if ty.is_array => {
                Datum::Array(all.try_map(|it| self.constant(it, ty.element()).ok_or(())).ok()?)
            }
            (
                Datum::Oid(oid),
                Scalar::Regclass
                | Scalar::Regconfig
                | Scalar::Regdictionary
                | Scalar::Regtype
                | Scalar::Regproc
                | Scalar::Regprocedure
                | Scalar::Regoper
                | Scalar::Regoperator
                | Scalar::Regnamespace
                | Scalar::Regcollation,
            ) => Datum::Oid(self.object(Oid(*oid)).0),
            (Datum::Array(fields), Scalar::Row(row)) => {
                let fields = row.definition().attributes.iter().enumerate().map(|(at, it)| {
                    let field = fields.get(at).filter(|_| !it.dropped).unwrap_or(&Datum::Null);
                    Some((it.ty, self.constant(field, it.ty)?))
                });
                Datum::Bytea(encode_record(&fields.collect::<Option<Vec<_>>>()?).ok()?)
            }
            (Datum::Null | Datum::Text(_), _) => value.clone(),
            (_, Scalar::Unknown) => return None,
            _ => value.clone(),
        })
    }
}

impl Changer for Decoder<'_> {
    fn expr(&mut self, expr: &mut Expr) {
        expr.change_parts(self);
        match &mut expr.kind {
            Kind::Constant(value) => {
                *value = self.constant(value, expr.ty).unwrap_or_else(|| {
                    self.note_defect(SqlState::DATATYPE_MISMATCH, "a type");
                    Datum::Null
                });
            }
            Kind::Cast(value, _) => self.align(value, expr.ty),
            Kind::Field(row, at) => {
                let field = row.ty.row_definition().and_then(|row| row.attributes.get(*at));
                if field.is_some_and(|field| field.dropped) {
                    self.note_defect(SqlState::UNDEFINED_COLUMN, "a field");
                }
            }
            Kind::Collate(_, collation) => {
                let stored = self.collations.iter().find(|it| it.0 == collation.definition().oid.0);
                let Some(oid) = stored.map(|(_, object)| self.object(*object)) else { return };
                match self.known.collation_by_oid(oid) {
                    Some(present) => *collation = present,
                    None => self.note_defect(SqlState::UNDEFINED_OBJECT, "a collation"),
                }
            }
            _ => {}
        }
    }

    fn query(&mut self, query: &mut Query) {
        // The compiler tells queries that lock rows apart by where they begin.
        self.queries += 1;
        query.span = Span::new(self.queries, self.queries, 0);
        query.change_parts(self);
    }

    fn ty(&mut self, ty: &mut SqlType) {
        let at = usize::try_from(ty.typmod).ok().filter(|_| ty.scalar == Scalar::Unknown);
        *ty = at.and_then(|at| self.types.get(at)).copied().unwrap_or(*ty);
    }

    fn relation(&mut self, oid: &mut Oid) {
        *oid = self.object(*oid);
    }

    fn callee(&mut self, oid: &mut Oid) {
        *oid = self.object(*oid);
    }
}
