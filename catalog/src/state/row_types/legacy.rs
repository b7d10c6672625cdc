//! The releases up to format 14 store and send a view with the types that it was created with.
//! These are brought up to date in memory whenever a catalog is read or received.

use std::collections::BTreeSet;

use common::composites::{RowDefinition, RowType, relation_of_row_type, row_type_oids, version_of};
use common::ids::Oid;
use common::ranges::{RangeKind, RangeType};
use common::tasks::stack;
use common::types::{Scalar, SqlType};

use super::{Renewed, Typed, is_other_row_type, propagate, renew_view, used_row_type};
use crate::error::CatalogError;
use crate::state::collection::{Collection, Difference};
use crate::state::contents::Contents;
use crate::state::terms::Term;

/// The first version of the protocol whose nodes pass the fields of a view on, and rewrite keys.
const FIRST_PROTOCOL: u32 = 17;

/// Refuses to change a view's row type that is stored while a node runs an earlier release. The
/// coordinator and the catalog would disagree on the keys of such rows.
pub(crate) fn check_view_fields(next: &Contents, start: &Contents) -> Result<(), CatalogError> {
    for Difference { key, old, new } in next.views.differences(&start.views) {
        let rows = Term::mentions(row_type_oids(*key).0);
        if let Some((old, new)) = old.zip(new)
            && (next.tables.has(rows) || next.types.has(rows) || next.indexes.has(rows))
            && next.workers.values().any(|it| !it.is_removed && it.protocol < FIRST_PROTOCOL)
            && (is_other_row_type(old, new)
                || old.types().map(version_of).ne(new.types().map(version_of)))
        {
            return Err(CatalogError::ViewFieldsDuringUpgrade(new.name.clone()));
        }
    }
    Ok(())
}

/// Renews the views, and the objects that contain their rows, as far as `next` differs from `old`.
pub(crate) fn renew_received_views(next: &mut Contents, old: &Contents) {
    fn contained<T: Typed>(next: &Collection<Oid, T>, old: &Collection<Oid, T>) -> Vec<Oid> {
        let types = next.differences(old).filter_map(|it| it.new).flat_map(|it| it.types());
        types.filter_map(|ty| relation_of_row_type(ty.scalar.oid())).collect()
    }
    let row_types = next.tables.changed_keys(&old.tables).map(|table| row_type_oids(*table).0);
    let types = next.types.changed_keys(&old.types).copied().chain(row_types);
    let mut views: BTreeSet<Oid> = next.views.changed_keys(&old.views).copied().collect();
    views.extend(types.flat_map(|ty| next.views.keys_of(Term::mentions(ty))));
    views.extend(contained(&next.tables, &old.tables));
    views.extend(contained(&next.types, &old.types));
    views.extend(contained(&next.routines, &old.routines));
    views.retain(|oid| next.views.contains_key(oid));
    for oid in views {
        renew_view(next, oid);
        propagate(next, used_row_type(next, oid).into_iter().collect(), |new| match new {
            Renewed::Scalar(Scalar::Row(row)) => Renewed::Labels(row),
            other => other,
        });
    }
}

/// Returns the version `new` of a type with just the fields of the version `old`, at every level.
/// Keys consist of the fields, so only a statement, which rewrites the keys, may change those.
/// Their names stay too, because the bodies of routines may have them as text.
pub(super) fn in_shape(old: SqlType, new: SqlType) -> SqlType {
    if old != new || version_of(old) == version_of(new) {
        return old;
    }
    let range = |old: RangeKind, new: RangeType| {
        let mut range = new.definition().clone();
        range.element = in_shape(old.element(), range.element);
        RangeKind::Made(RangeType::intern(range))
    };
    let scalar = stack::guarded(|| match (old.scalar, new.scalar) {
        (Scalar::Row(old), Scalar::Row(new)) => {
            let mut attributes = old.definition().attributes.clone();
            let pairs = attributes.iter_mut().zip(&new.definition().attributes);
            for (own, new) in pairs.filter(|(_, new)| !new.dropped) {
                own.ty = in_shape(own.ty, new.ty);
            }
            Scalar::Row(RowType::intern(RowDefinition { attributes, ..new.definition().clone() }))
        }
        (Scalar::Array(_), _) => SqlType::array_of(in_shape(old.element(), new.element())).scalar,
        (Scalar::Range(old), Scalar::Range(RangeKind::Made(new))) => Scalar::Range(range(old, new)),
        (Scalar::Multirange(old), Scalar::Multirange(RangeKind::Made(new))) => {
            Scalar::Multirange(range(old, new))
        }
        (_, other) => other,
    });
    SqlType { scalar, ..new }
}
