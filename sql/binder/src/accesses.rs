//! The relations and routines that a statement accesses, for privilege checks.

use std::collections::BTreeSet;

use common::ids::Oid;

/// A kind of access to a relation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AccessKind {
    Select,
    Insert,
    Update,
    Delete,
}

impl AccessKind {
    /// The statement that makes such an access.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::Select => "SELECT",
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
        }
    }
}

/// One use of a relation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Access {
    pub relation: Oid,
    /// The view in whose query it stands: the view's owner must be allowed to.
    pub through: Option<Oid>,
    pub kind: AccessKind,
    /// The columns that are concerned, by attnum; none when it is about the rows as such.
    pub columns: BTreeSet<i16>,
}

/// All that a statement uses, in the order in which it is named.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Accesses {
    pub relations: Vec<Access>,
    /// The user-defined functions.
    pub routines: Vec<Oid>,
    /// Filled only while the query of a view or a policy is bound by itself.
    pub(crate) dependencies: ColumnDependencies,
}

/// Which columns a definition depends on. As in PostgreSQL, a whole row depends on none of its
/// columns until a field is selected from it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ColumnDependencies {
    /// Named directly, or through `*`, USING or NATURAL.
    pub(crate) named: BTreeSet<(Oid, i16)>,
    /// The columns in whole rows, each with the row's type (`None`: anonymous) and its name as a
    /// field.
    pub(crate) in_rows: BTreeSet<(Option<Oid>, String, (Oid, i16))>,
    /// The fields that are selected from rows of a type; no name stands for all.
    pub(crate) fields: BTreeSet<(Option<Oid>, Option<String>)>,
}

impl ColumnDependencies {
    /// As relation and attnum.
    pub(crate) fn columns(self) -> BTreeSet<(Oid, i16)> {
        let Self { mut named, in_rows, fields } = self;
        let selected = in_rows.into_iter().filter(|(ty, name, _)| {
            fields.contains(&(*ty, None)) || fields.contains(&(*ty, Some(name.clone())))
        });
        named.extend(selected.map(|(.., column)| column));
        named
    }
}

impl Accesses {
    /// The index of a use; one is added if there was none of the kind.
    pub fn of(&mut self, relation: Oid, through: Option<Oid>, kind: AccessKind) -> &mut Access {
        let same = |known: &Access| {
            (known.relation, known.through, known.kind) == (relation, through, kind)
        };
        let at = self.relations.iter().position(same).unwrap_or_else(|| {
            self.relations.push(Access { relation, through, kind, columns: BTreeSet::new() });
            self.relations.len() - 1
        });
        &mut self.relations[at]
    }

    /// A call of a user-defined function.
    pub fn call(&mut self, routine: Oid) {
        if !self.routines.contains(&routine) {
            self.routines.push(routine);
        }
    }
}
