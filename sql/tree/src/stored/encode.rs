//! From a tree to its stored form.

use std::sync::Arc;

use common::composites::{decode_record, relation_of_row_type};
use common::datum::Datum;
use common::definitions::{Stored, StoredTree};
use common::error::{Report, SqlError};
use common::ids::{FIRST_USER_OID, Oid};
use common::types::{Scalar, SqlType};

use super::format::{Base, Body, StoredType, named_row};
use crate::change::Changer;
use crate::expr::{Expr, Kind};
use crate::query::{Column, Item, Query, RelationRef, Source, SourceKind};

/// The schemas `public` of the first three databases. They have oids of the system, but users can
/// rename, drop and copy them.
const FIRST_SCHEMAS: [u32; 3] = [2200, 2201, 2202];

/// An expression over these rows.
pub fn encode(mut root: Expr, rows: &[Arc<Item>]) -> Result<Stored, Report> {
    crate::height::check_printed(&root)?;
    let mut encoder = Encoder { rows, ..Encoder::default() };
    encoder.expr(&mut root);
    let Encoder { objects, named, classes, columns, types, collations, fields, error, .. } =
        encoder;
    error.map_or(Ok(()), Err)?;
    let body = rmp_serde::to_vec_named(&Body { root, types, collations, fields });
    let body = body.map_err(|error| Report::internal(error.to_string()))?.into();
    Ok(Stored::Tree(Arc::new(StoredTree { objects, named, classes, columns, body })))
}

/// A query or a DML statement.
pub fn encode_query(query: Query) -> Result<Stored, Report> {
    encode(Expr::new(Kind::Subquery(Box::new(query)), Scalar::Record), &[])
}

#[derive(Default)]
struct Encoder<'r> {
    rows: &'r [Arc<Item>],
    objects: Vec<Oid>,
    named: Vec<Oid>,
    classes: Vec<Oid>,
    columns: Vec<String>,
    types: Vec<StoredType>,
    collations: Vec<(u32, Oid)>,
    fields: Vec<(Oid, Vec<usize>)>,
    error: Option<Report>,
}

/// The position of a value in a list, which gets it if it is new.
fn add<T: PartialEq>(all: &mut Vec<T>, value: T) -> usize {
    all.iter().position(|known| *known == value).unwrap_or_else(|| {
        all.push(value);
        all.len() - 1
    })
}

fn is_user_defined(oid: Oid) -> bool {
    relation_of_row_type(oid).unwrap_or(oid) >= FIRST_USER_OID
}

fn forget_types(columns: &mut [Column]) {
    columns.iter_mut().for_each(|column| column.ty = Scalar::Unknown.into());
}

impl Encoder<'_> {
    fn object(&mut self, oid: Oid) -> Oid {
        if oid < FIRST_USER_OID {
            oid
        } else {
            Oid(FIRST_USER_OID.0 + add(&mut self.objects, oid) as u32)
        }
    }

    fn note_named(&mut self, oid: Oid) {
        if is_user_defined(oid) {
            add(&mut self.named, oid);
        }
    }

    /// Notes the fields that the entries of a row constructor, and of those in it, stand for.
    fn note_fields(&mut self, value: &Expr, ty: SqlType) {
        let (Kind::Row(entries), Some(row)) = (&value.kind, named_row(ty)) else { return };
        let object = self.object(row.definition().oid);
        add(&mut self.fields, (object, row.definition().visible().map(|(at, _)| at).collect()));
        for (entry, (_, field)) in entries.iter().zip(row.definition().visible()) {
            self.note_fields(entry, field.ty);
        }
    }

    fn constant(&mut self, value: &Datum, ty: SqlType) -> Result<Datum, Report> {
        Ok(match (value, ty.scalar) {
            (Datum::Array(all), _) if ty.is_array => {
                Datum::Array(all.try_map(|it| self.constant(it, ty.element()))?)
            }
            (Datum::Oid(oid), Scalar::Regclass) => {
                add(&mut self.classes, Oid(*oid));
                Datum::Oid(self.object(Oid(*oid)).0)
            }
            (Datum::Oid(oid), Scalar::Regnamespace) if FIRST_SCHEMAS.contains(oid) => {
                add(&mut self.named, Oid(*oid));
                Datum::Oid(FIRST_USER_OID.0 + add(&mut self.objects, Oid(*oid)) as u32)
            }
            (
                Datum::Oid(oid),
                Scalar::Regconfig
                | Scalar::Regdictionary
                | Scalar::Regtype
                | Scalar::Regproc
                | Scalar::Regprocedure
                | Scalar::Regoper
                | Scalar::Regoperator
                | Scalar::Regnamespace
                | Scalar::Regcollation,
            ) => {
                self.note_named(Oid(*oid));
                Datum::Oid(self.object(Oid(*oid)).0)
            }
            (Datum::Bytea(row), Scalar::Row(_)) => {
                let fields = decode_record(row).map_err(|error| error.report())?;
                Datum::Array(
                    fields
                        .iter()
                        .map(|(ty, it)| self.constant(it, *ty))
                        .collect::<Result<_, _>>()?,
                )
            }
            _ => value.clone(),
        })
    }
}

impl Changer for Encoder<'_> {
    fn expr(&mut self, expr: &mut Expr) {
        let rows = self.rows;
        let row_of = |id| rows.iter().find(|row| row.id == id);
        match &mut expr.kind {
            Kind::Constant(value) => {
                self.note_named(expr.ty.oid());
                match self.constant(value, expr.ty) {
                    Ok(stored) => *value = stored,
                    Err(error) => self.error = Some(error),
                }
            }
            Kind::Cast(value, _) => {
                self.note_named(expr.ty.oid());
                self.note_fields(value, expr.ty);
            }
            Kind::Array(_) => self.note_named(expr.ty.oid()),
            Kind::Column(column) => {
                if let Some(row) = row_of(column.item)
                    && let Some(at) = row.position(column.number)
                {
                    column.number = 1 + add(&mut self.columns, row.columns[at].name.clone()) as i16;
                }
            }
            Kind::WholeRow(item) if row_of(*item).is_some() => expr.ty = Scalar::Record.into(),
            Kind::Collate(_, collation) if is_user_defined(collation.definition().oid) => {
                let oid = collation.definition().oid;
                let object = self.object(oid);
                add(&mut self.collations, (oid.0, object));
            }
            _ => {}
        }
        expr.change_parts(self);
    }

    fn source(&mut self, source: &mut Source) {
        let columns = &mut Arc::make_mut(&mut source.item).columns;
        match &source.kind {
            SourceKind::Joined(..) => forget_types(columns),
            SourceKind::Functions { calls, .. } => {
                calls
                    .iter()
                    .flat_map(|it| &it.definitions)
                    .for_each(|(_, ty)| self.note_named(ty.oid()));
                calls
                    .iter()
                    .flat_map(|it| &it.rows)
                    .for_each(|row| forget_types(&mut columns[row.columns()]));
            }
            _ => {}
        }
        source.change_parts(self);
    }

    fn relation_item(&mut self, _: RelationRef, item: &mut Arc<Item>) {
        forget_types(&mut Arc::make_mut(item).columns);
    }

    fn ty(&mut self, ty: &mut SqlType) {
        let domain =
            ty.alias.map(|alias| alias.definition().oid).filter(|oid| is_user_defined(*oid));
        let base = match ty.scalar {
            Scalar::Row(row) if row.definition().is_anonymous() => {
                let mut fields: Vec<_> =
                    row.definition().attributes.iter().map(|it| (it.name.clone(), it.ty)).collect();
                fields.iter_mut().for_each(|(_, ty)| self.ty(ty));
                Base::Record(fields)
            }
            Scalar::Array(of) => Base::Arrays(self.object(of.definition().domain.definition().oid)),
            made if made.is_made() && is_user_defined(made.oid()) => {
                Base::Object(self.object(made.oid()))
            }
            built_in if domain.is_some() => Base::BuiltIn(built_in),
            _ => return,
        };
        let domain = domain.map(|oid| self.object(oid));
        let at = add(
            &mut self.types,
            StoredType { base, is_array: ty.is_array, typmod: ty.typmod, domain },
        );
        *ty = SqlType::with_typmod(Scalar::Unknown, at as i32);
    }

    fn relation(&mut self, oid: &mut Oid) {
        *oid = self.object(*oid);
    }

    fn callee(&mut self, oid: &mut Oid) {
        self.note_named(*oid);
        *oid = self.object(*oid);
    }
}
