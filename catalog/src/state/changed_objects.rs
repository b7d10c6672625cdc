//! The objects that a statement has created, altered or dropped, as event triggers list them.

use std::collections::BTreeSet;

use common::ids::Oid;

use super::changes::Change;
use crate::objects::Table;
use crate::state::collection::Difference;
use crate::state::{CatalogState, renumbering};

/// An object that differs between two states.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChangedObject {
    /// The system catalog that lists it, such as `pg_class`.
    pub class: &'static str,
    pub oid: Oid,
    /// Of a column; otherwise 0.
    pub attnum: i16,
    pub fate: Fate,
}

/// What has become of an object.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    Created,
    Altered,
    Dropped,
    Commented,
}

/// What differs between two states. Others may have committed between them, so with the
/// statement's `own` changes, only what these concern is listed.
pub fn changed_objects(
    old: &CatalogState,
    new: &CatalogState,
    own: Option<&[Change]>,
) -> Vec<ChangedObject> {
    let named: Option<BTreeSet<Oid>> =
        own.map(|own| renumbering::mentioned(&own).into_iter().collect());
    let is_own = |oid: Oid| named.as_ref().is_none_or(|named| named.contains(&oid));
    let (old, new, mut found) = (old.contents(), new.contents(), Vec::new());
    let mut add = |class, oid, attnum, fate| found.push(ChangedObject { class, oid, attnum, fate });
    macro_rules! objects {
        ($($field:ident $class:literal |$it:ident| $whole:expr;)*) => {$(
            for changed in new.$field.differences(&old.$field) {
                let Some($it) = changed.new.or(changed.old) else { continue };
                if is_own(*changed.key) || changed.new.is_none() && is_own($whole) {
                    add($class, *changed.key, 0, fate(&changed));
                }
            }
        )*};
    }
    objects! {
        schemas "pg_namespace" |it| it.oid;
        extensions "pg_extension" |it| it.oid;
        collations "pg_collation" |it| it.oid;
        types "pg_type" |it| it.oid;
        routines "pg_proc" |it| it.oid;
        operators "pg_operator" |it| it.oid;
        casts "pg_cast" |it| it.oid;
        sequences "pg_class" |it| it.owner.map_or(it.oid, |owner| owner.table);
        tables "pg_class" |it| it.oid;
        views "pg_class" |it| it.oid;
        indexes "pg_class" |it| it.table;
        statistics "pg_statistic_ext" |it| it.table;
        policies "pg_policy" |it| it.table;
        rules "pg_rewrite" |it| it.relation;
        publications "pg_publication" |it| it.oid;
    }
    for changed in new.tables.differences(&old.tables).filter(|it| is_own(*it.key)) {
        let [before, after] =
            [changed.old, changed.new].map(|table| table.map(|it| parts(it)).unwrap_or_default());
        before
            .difference(&after)
            .filter(|part| part.2 == 0 || changed.new.is_some())
            .for_each(|&(class, oid, attnum)| add(class, oid, attnum, Fate::Dropped));
        after
            .difference(&before)
            .filter(|part| part.0 == "pg_trigger")
            .for_each(|&(class, oid, _)| add(class, oid, 0, Fate::Created));
    }
    for changed in new.comments.differences(&old.comments) {
        let Some(comment) = changed.new.or(changed.old).filter(|it| is_own(it.object)) else {
            continue;
        };
        let classes = [
            (new.schemas.contains_key(&comment.object), "pg_namespace"),
            (new.types.contains_key(&comment.object), "pg_type"),
            (new.routines.contains_key(&comment.object), "pg_proc"),
        ];
        let class = classes.into_iter().find(|(is_it, _)| *is_it).map_or("pg_class", |it| it.1);
        add(class, comment.object, comment.attnum.max(0), Fate::Commented);
    }
    found
}

fn fate<T>(changed: &Difference<'_, Oid, T>) -> Fate {
    match (changed.old, changed.new) {
        (None, _) => Fate::Created,
        (_, None) => Fate::Dropped,
        _ => Fate::Altered,
    }
}

/// The columns, constraints and triggers of a table.
fn parts(table: &Table) -> BTreeSet<(&'static str, Oid, i16)> {
    let constraints = table
        .checks
        .iter()
        .map(|it| it.oid)
        .chain(table.uniques.iter().map(|it| it.oid))
        .chain(table.foreign_keys.iter().map(|it| it.oid));
    let triggers = table.triggers.iter().filter(|trigger| !trigger.is_of_key());
    table
        .visible_columns()
        .map(|column| ("pg_class", table.oid, column.attnum))
        .chain(constraints.map(|oid| ("pg_constraint", oid, 0)))
        .chain(triggers.map(|trigger| ("pg_trigger", trigger.oid, 0)))
        .collect()
}
