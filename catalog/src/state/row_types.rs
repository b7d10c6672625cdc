//! The row types of relations, and what becomes of tables, indexes and types when a type gets a new
//! definition. An object is stored with all the definitions of its types, so their size is limited.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::composites::{
    Attribute, Extent, RowDefinition, RowType, relation_of_row_type, row_type_oids, version_of,
};
use common::ids::Oid;
use common::ranges::{RangeKind, RangeType};
use common::tasks::stack;
use common::type_aliases::TypeAlias;
use common::types::{Scalar, SqlType};
use common::user_types::{RelationType, UserType, UserTypeKind};
use types::text::quoting::quote_ident as quote;

use self::legacy::in_shape;
pub(crate) use self::legacy::{check_view_fields, renew_received_views};
use crate::error::CatalogError;
use crate::objects::routines::{Routine, RoutineType};
use crate::objects::{IndexScope, Table, View};
use crate::state::changes::Change;
use crate::state::collection::{Collection, Difference};
use crate::state::contents::Contents;
use crate::state::terms::Indexed;
use crate::state::terms::Term;

/// A row in a row takes four levels of MessagePack, of which 1,024 can be read.
const LEVELS_MAX: usize = 240;
/// The most [parts](Extent::parts) of the types of one object.
const PARTS_MAX: usize = 200_000;
/// The same in a proposal, which may concern an object that an earlier release has stored.
const PROPOSED_PARTS_MAX: usize = 10 * PARTS_MAX;

/// The row type of a table or view, to be made when it is first asked for.
pub(crate) fn of_relation(contents: &Contents, oid: Oid) -> Option<RelationType> {
    if let Some(table) = contents.tables.get(&oid).cloned() {
        let schema = Arc::clone(contents.schemas.get(&table.schema)?);
        return Some(RelationType::new(schema.name.clone(), table.name.clone(), move || {
            table_type(&table, &schema.name)
        }));
    }
    let view = Arc::clone(contents.views.get(&oid)?);
    let schema = Arc::clone(contents.schemas.get(&view.schema)?);
    Some(RelationType::new(schema.name.clone(), view.name.clone(), move || {
        view_type(&view, &schema.name)
    }))
}

/// Makes the present row type of a table or view.
pub(crate) fn present_of_relation(contents: &Contents, oid: Oid) -> Option<UserType> {
    if let Some(table) = contents.tables.get(&oid) {
        return Some(table_type(table, &contents.schemas.get(&table.schema)?.name));
    }
    let view = contents.views.get(&oid)?;
    Some(view_type(view, &contents.schemas.get(&view.schema)?.name))
}

fn table_type(table: &Table, schema: &str) -> UserType {
    let attribute = |column: &crate::objects::Column| Attribute {
        name: column.name.clone(),
        ty: column.ty,
        domain: column.domain,
        dropped: column.dropped || column.hidden,
        collation: column.collation,
    };
    row_type(
        table.oid,
        (table.schema, schema),
        &table.name,
        table.columns.iter().map(attribute).collect(),
    )
}

fn view_type(view: &View, schema: &str) -> UserType {
    let attribute = |(at, (name, ty)): (usize, &(String, SqlType))| Attribute {
        name: name.clone(),
        ty: *ty,
        domain: None,
        dropped: false,
        collation: view.collation_of(at),
    };
    row_type(
        view.oid,
        (view.schema, schema),
        &view.name,
        view.columns.iter().enumerate().map(attribute).collect(),
    )
}

fn row_type(
    relation: Oid,
    (schema, schema_name): (Oid, &str),
    name: &str,
    attributes: Vec<Attribute>,
) -> UserType {
    let (oid, array_oid) = row_type_oids(relation);
    let quoted = quote(name);
    let display_name =
        if schema_name == "public" { quoted } else { format!("{}.{quoted}", quote(schema_name)) };
    let ty = RowType::intern(RowDefinition {
        oid,
        array_oid,
        name: name.to_owned(),
        display_name,
        attributes,
    });
    UserType { oid, array_oid, schema, name: name.to_owned(), kind: UserTypeKind::Composite(ty) }
}

/// A new definition that everything of a type takes on.
#[derive(Clone, Copy)]
enum Renewed {
    Scalar(Scalar),
    /// Objects take the enum labels inside this row type, but keep their [fields](in_shape).
    Labels(RowType),
    Alias(TypeAlias),
    Ranges(RangeKind),
}

impl Renewed {
    fn oid(self) -> Oid {
        match self {
            Self::Scalar(new) => new.oid(),
            Self::Labels(new) => new.definition().oid,
            Self::Alias(new) => new.definition().oid,
            Self::Ranges(new) => Scalar::Range(new).oid(),
        }
    }

    /// The objects that may be of the type, or have a part of it.
    fn candidates<T: 'static>(self, objects: &Collection<Oid, T>) -> Vec<(Oid, Arc<T>)> {
        objects
            .keys_of(Term::mentions(self.oid()))
            .filter_map(|key| Some((*key, Arc::clone(objects.get(key)?))))
            .collect()
    }

    fn is_of(self, ty: SqlType) -> bool {
        match self {
            _ if self.is_of_inner_arrays(ty) => true,
            Self::Ranges(new) => ty.scalar.range_kind() == Some(new),
            Self::Scalar(new) => ty.scalar == new,
            Self::Labels(new) => ty.scalar == Scalar::Row(new),
            Self::Alias(new) => ty.alias == Some(new),
        }
    }

    fn is_of_inner_arrays(self, ty: SqlType) -> bool {
        matches!(ty.scalar, Scalar::Array(_)) && self.is_of(ty.element())
    }

    /// Whether a type would get another definition.
    fn changes(self, ty: SqlType) -> bool {
        let mut given = ty;
        self.give(&mut given);
        version_of(given) != version_of(ty)
    }

    fn give(self, ty: &mut SqlType) {
        match self {
            _ if !self.is_of(*ty) => {}
            _ if self.is_of_inner_arrays(*ty) => {
                let mut element = ty.element();
                self.give(&mut element);
                ty.scalar = SqlType::array_of(element).scalar;
            }
            Self::Ranges(new) => {
                ty.scalar = if matches!(ty.scalar, Scalar::Range(_)) {
                    Scalar::Range(new)
                } else {
                    Scalar::Multirange(new)
                }
            }
            Self::Scalar(new) => ty.scalar = new,
            Self::Labels(new) => *ty = in_shape(*ty, SqlType { scalar: Scalar::Row(new), ..*ty }),
            Self::Alias(new) => ty.alias = Some(new),
        }
    }
}

/// Gives everything of a type its new definition; types that hold it get new definitions with that.
/// That would not end for one that holds itself.
pub(crate) fn take_on(next: &mut Contents, changed: &UserType) -> Result<(), CatalogError> {
    if holds(changed.value_type().scalar, changed.oid) {
        return Err(CatalogError::MemberOfItself(changed.name.clone()));
    }
    let waiting = match &changed.kind {
        UserTypeKind::Enum(of) => vec![Renewed::Scalar(Scalar::Enum(*of))],
        UserTypeKind::Composite(of) => vec![Renewed::Scalar(Scalar::Row(*of))],
        UserTypeKind::Range(of) | UserTypeKind::Multirange(of) => {
            vec![Renewed::Ranges(RangeKind::Made(*of))]
        }
        UserTypeKind::Domain(domain) => domain.alias.map(Renewed::Alias).into_iter().collect(),
    };
    propagate(next, waiting, |new| new);
    Ok(())
}

/// Returns the present row type of a relation, if other objects depend on it.
fn used_row_type(contents: &Contents, relation: Oid) -> Option<Renewed> {
    let row = contents.uses_row_type(relation).then(|| finite_row_type(contents, relation))?;
    row.map(Scalar::Row).map(Renewed::Scalar)
}

/// Returns the present row type of a relation, unless it contains itself and would grow with each
/// renewal. An earlier release has accepted such views.
fn finite_row_type(contents: &Contents, relation: Oid) -> Option<RowType> {
    let row = present_of_relation(contents, relation)?.rows()?;
    (!holds(Scalar::Row(row), row.definition().oid)).then_some(row)
}

/// Gives out new definitions, each as `adapted` returns it, and then those that this causes. A
/// round takes only the last one of each type, so shared parts do not multiply the work.
fn propagate(next: &mut Contents, mut waiting: Vec<Renewed>, adapted: fn(Renewed) -> Renewed) {
    while !waiting.is_empty() {
        let round: BTreeMap<Oid, Renewed> = waiting.drain(..).map(|new| (new.oid(), new)).collect();
        for new in round.into_values().map(adapted) {
            renew_types(next, new, &mut waiting);
            renew_tables(next, new, &mut waiting);
            renew_views(next, new, &mut waiting);
            renew_indexes(next, new);
            renew_routines(next, new);
        }
    }
}

/// Whether the replacement of a view has a row type to pass on.
pub(crate) fn is_other_row_type(old: &View, new: &View) -> bool {
    let row = row_type_oids(old.oid).0;
    let is_endless = || old.types().any(|ty| ty.scalar.oid() == row || holds(ty.scalar, row));
    let is_alike = (old.schema, &old.name) == (new.schema, &new.name)
        && (&old.columns, &old.collations) == (&new.columns, &new.collations);
    !is_alike && !is_endless()
}

/// Whether values of a type have those of another in them.
fn holds(ty: Scalar, part: Oid) -> bool {
    let is_or_holds =
        |ty: SqlType| ty.scalar.oid() == part && ty.scalar.is_row() || holds(ty.scalar, part);
    match ty {
        Scalar::Row(of) => {
            of.definition().visible().any(|(_, attribute)| is_or_holds(attribute.ty))
        }
        Scalar::Range(kind) | Scalar::Multirange(kind) => is_or_holds(kind.element()),
        Scalar::Array(of) => is_or_holds(of.definition().base),
        _ => false,
    }
}

fn renew_types(next: &mut Contents, new: Renewed, waiting: &mut Vec<Renewed>) {
    for (_, ty) in new.candidates(&next.types) {
        let kind = match (&ty.kind, new) {
            (UserTypeKind::Domain(domain), _) if new.is_of(domain.base) => {
                let mut domain = domain.clone();
                new.give(&mut domain.base);
                UserTypeKind::Domain(domain)
            }
            (UserTypeKind::Composite(of), _)
                if of.definition().visible().any(|(_, a)| new.changes(a.ty)) =>
            {
                let mut definition = of.definition().clone();
                definition.attributes.iter_mut().for_each(|attribute| new.give(&mut attribute.ty));
                let renewed = RowType::intern(definition);
                waiting.push(Renewed::Scalar(Scalar::Row(renewed)));
                UserTypeKind::Composite(renewed)
            }
            (UserTypeKind::Range(of), _) if new.is_of(of.definition().element) => {
                let mut definition = of.definition().clone();
                new.give(&mut definition.element);
                waiting.push(Renewed::Ranges(RangeKind::Made(RangeType::intern(definition))));
                continue;
            }
            (UserTypeKind::Range(_), Renewed::Ranges(RangeKind::Made(of)))
                if new.is_of(ty.value_type()) =>
            {
                UserTypeKind::Range(of)
            }
            (UserTypeKind::Multirange(_), Renewed::Ranges(RangeKind::Made(of)))
                if new.is_of(ty.value_type()) =>
            {
                UserTypeKind::Multirange(of)
            }
            _ => continue,
        };
        next.types.edit(&ty.oid, |ty| ty.kind = kind);
    }
}

fn renew_tables(next: &mut Contents, new: Renewed, waiting: &mut Vec<Renewed>) {
    for (_, table) in new.candidates(&next.tables) {
        if !table.columns.iter().any(|c| !c.dropped && new.is_of(c.ty)) {
            continue;
        }
        next.tables.edit(&table.oid, |table| {
            table.columns.iter_mut().for_each(|column| new.give(&mut column.ty));
            table.partitioning.key.columns.iter_mut().for_each(|column| new.give(&mut column.ty));
        });
        if table.types().any(|ty| new.changes(ty)) {
            waiting.extend(used_row_type(next, table.oid));
        }
    }
}

fn renew_views(next: &mut Contents, new: Renewed, waiting: &mut Vec<Renewed>) {
    for (oid, _) in new.candidates(&next.views) {
        if renew_view(next, oid) {
            waiting.extend(used_row_type(next, oid));
        }
    }
}

/// Gives a view the present definitions of its columns' types, and returns whether it had others.
fn renew_view(next: &mut Contents, oid: Oid) -> bool {
    let Some(view) = next.views.get(&oid) else { return false };
    let types: Vec<SqlType> = view.types().map(|ty| present(next, ty)).collect();
    let is_outdated = view.types().map(version_of).ne(types.iter().copied().map(version_of));
    if is_outdated {
        next.views.edit(&oid, |view| {
            view.columns.iter_mut().zip(types).for_each(|(column, ty)| column.1 = ty);
        });
    }
    is_outdated
}

/// Returns a type with the present definitions of all that it consists of.
fn present(contents: &Contents, ty: SqlType) -> SqlType {
    let oid = ty.scalar.oid();
    let of_relation = || finite_row_type(contents, relation_of_row_type(oid)?);
    let scalar = stack::guarded(|| match ty.scalar {
        Scalar::Array(_) => SqlType::array_of(present(contents, ty.element())).scalar,
        _ if let Some(own) = contents.types.get(&oid) => own.value_type().scalar,
        Scalar::Row(_) if let Some(own) = of_relation() => Scalar::Row(own),
        Scalar::Row(row) => {
            let mut row = row.definition().clone();
            row.attributes.iter_mut().for_each(|it| it.ty = present(contents, it.ty));
            Scalar::Row(RowType::intern(row))
        }
        other => other,
    });
    SqlType { scalar, ..ty }
}

fn renew_indexes(next: &mut Contents, new: Renewed) {
    for (oid, index) in new.candidates(&next.indexes) {
        if !index.key.columns.iter().any(|c| new.is_of(c.ty)) {
            continue;
        }
        next.indexes.edit(&oid, |index| {
            index.key.columns.iter_mut().for_each(|column| new.give(&mut column.ty));
            if let IndexScope::Global { partitioning, .. } = &mut index.scope {
                partitioning.key.columns.iter_mut().for_each(|column| new.give(&mut column.ty));
            }
        });
    }
}

fn renew_routines(next: &mut Contents, new: Renewed) {
    let is_of = |ty: &RoutineType| matches!(ty, RoutineType::Value(ty) if new.is_of(*ty));
    for (oid, routine) in new.candidates(&next.routines) {
        if !is_of(&routine.result) && !routine.arguments.iter().any(|argument| is_of(&argument.ty))
        {
            continue;
        }
        next.routines.edit(&oid, |routine| {
            for ty in routine
                .arguments
                .iter_mut()
                .map(|argument| &mut argument.ty)
                .chain([&mut routine.result])
            {
                if let RoutineType::Value(ty) = ty {
                    new.give(ty);
                }
            }
        });
    }
}

/// An object that is stored with types.
trait Typed: Indexed {
    fn name(&self) -> &str;

    fn types(&self) -> impl Iterator<Item = SqlType>;

    fn check_extent(&self, levels_max: usize, parts_max: usize) -> Result<(), CatalogError> {
        let Extent { levels, parts } = Extent::of(self.types(), parts_max);
        if levels > levels_max || parts > parts_max {
            return Err(CatalogError::TooComplexTypes(self.name().to_owned()));
        }
        Ok(())
    }
}

impl Typed for UserType {
    fn name(&self) -> &str {
        &self.name
    }

    fn types(&self) -> impl Iterator<Item = SqlType> {
        std::iter::once(self.value_type())
    }
}

impl Typed for Table {
    fn name(&self) -> &str {
        &self.name
    }

    fn types(&self) -> impl Iterator<Item = SqlType> {
        self.columns.iter().map(|column| column.ty)
    }
}

impl Typed for View {
    fn name(&self) -> &str {
        &self.name
    }

    fn types(&self) -> impl Iterator<Item = SqlType> {
        self.columns.iter().map(|(_, ty)| *ty)
    }
}

impl Typed for Routine {
    fn name(&self) -> &str {
        &self.name
    }

    fn types(&self) -> impl Iterator<Item = SqlType> {
        let all = self.arguments.iter().map(|argument| &argument.ty).chain([&self.result]);
        all.filter_map(|ty| match ty {
            RoutineType::Value(ty) => Some(*ty),
            RoutineType::Pseudo(_) => None,
        })
    }
}

/// Refuses a state in which the types of an object have passed the limits. An object that was
/// beyond them before can still be changed.
pub(crate) fn check_extents(next: &Contents, start: &Contents) -> Result<(), CatalogError> {
    fn check<T: Typed>(
        next: &Collection<Oid, T>,
        start: &Collection<Oid, T>,
    ) -> Result<(), CatalogError> {
        let checked = |object: &Arc<T>| object.check_extent(LEVELS_MAX, PARTS_MAX);
        for Difference { old, new, .. } in next.differences(start) {
            if old.is_none_or(|old| checked(old).is_ok()) {
                new.map_or(Ok(()), checked)?;
            }
        }
        Ok(())
    }
    check(&next.types, &start.types)?;
    check(&next.tables, &start.tables)?;
    check(&next.views, &start.views)?;
    check(&next.routines, &start.routines)
}

/// Refuses changes whose types are too large to be sent to the catalog, which checks them exactly.
pub fn check_proposed_types(changes: &[Change]) -> Result<(), CatalogError> {
    let (levels, parts) = (usize::MAX, PROPOSED_PARTS_MAX);
    changes.iter().try_for_each(|change| match change {
        Change::CreateType(ty) | Change::AlterType(ty) => ty.check_extent(levels, parts),
        Change::CreateTable(table) | Change::AlterTable(table) => table.check_extent(levels, parts),
        Change::PutView(view) => view.check_extent(levels, parts),
        Change::PutRoutine(routine) => routine.check_extent(levels, parts),
        _ => Ok(()),
    })
}

mod legacy {
    //! The releases up to format 14 store and send a view with the types that it was created with.
    //! These are brought up to date in memory whenever a catalog is read or received.

    use std::collections::BTreeSet;

    use common::composites::{
        RowDefinition, RowType, relation_of_row_type, row_type_oids, version_of,
    };
    use common::ids::Oid;
    use common::ranges::{RangeKind, RangeType};
    use common::tasks::stack;
    use common::types::{Scalar, SqlType};

    use super::{Renewed, Typed, is_other_row_type, propagate, renew_view, used_row_type};
    use crate::error::CatalogError;
    use crate::state::collection::{Collection, Difference};
    use crate::state::contents::Contents;
    use crate::state::terms::Term;

    /// Refuses to change a view's row type that is stored while a node runs an earlier release. The
    /// coordinator and the catalog would disagree on the keys of such rows.
    pub(crate) fn check_view_fields(next: &Contents, start: &Contents) -> Result<(), CatalogError> {
        for Difference { key, old, new } in next.views.differences(&start.views) {
            let rows = Term::mentions(row_type_oids(*key).0);
            if let Some((old, new)) = old.zip(new)
                && (next.tables.has(rows) || next.types.has(rows) || next.indexes.has(rows))
                && !next.is_upgraded()
                && (is_other_row_type(old, new)
                    || old.types().map(version_of).ne(new.types().map(version_of)))
            {
                return Err(CatalogError::ViewFieldsDuringUpgrade(new.name.clone()));
            }
        }
        Ok(())
    }

    /// Renews the views, and the objects that contain their rows, as far as `next` differs from
    /// `old`.
    pub(crate) fn renew_received_views(next: &mut Contents, old: &Contents) {
        fn contained<T: Typed>(next: &Collection<Oid, T>, old: &Collection<Oid, T>) -> Vec<Oid> {
            let types = next.differences(old).filter_map(|it| it.new).flat_map(|it| it.types());
            types.flat_map(with_parts).filter_map(|ty| relation_of_row_type(ty.oid())).collect()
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

    /// Returns a type, and those of its fields, bounds or inner arrays.
    fn with_parts(ty: SqlType) -> Vec<Scalar> {
        let mut all = vec![ty.scalar];
        match ty.scalar {
            Scalar::Row(row) => all.extend(row.definition().visible().map(|(_, it)| it.ty.scalar)),
            Scalar::Range(kind) | Scalar::Multirange(kind) => all.push(kind.element().scalar),
            Scalar::Array(of) => all.push(of.definition().base.scalar),
            _ => {}
        }
        all
    }

    /// Returns the version `new` of a type with just the fields of the version `old`, at every
    /// level. Keys consist of the fields, so only a statement, which rewrites the keys, may change
    /// those. Their names stay too, because the bodies of routines may have them as text.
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
                Scalar::Row(RowType::intern(RowDefinition {
                    attributes,
                    ..new.definition().clone()
                }))
            }
            (Scalar::Array(_), _) => {
                SqlType::array_of(in_shape(old.element(), new.element())).scalar
            }
            (Scalar::Range(old), Scalar::Range(RangeKind::Made(new))) => {
                Scalar::Range(range(old, new))
            }
            (Scalar::Multirange(old), Scalar::Multirange(RangeKind::Made(new))) => {
                Scalar::Multirange(range(old, new))
            }
            (_, other) => other,
        });
        SqlType { scalar, ..new }
    }
}
