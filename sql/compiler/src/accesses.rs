//! The relations and routines that a statement accesses, for privilege checks.

use std::collections::BTreeSet;

use common::ids::Oid;
use datafusion::logical_expr::Expr;
use functions::effects::has_part;

pub use binder::schema::AccessKind;

/// One use of a relation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Access {
    pub relation: Oid,
    /// The view in whose query it stands, or the relation in whose rule: the owner of that must be
    /// allowed to. `None` for the current role, also in a view with `security_invoker`.
    pub through: Option<Oid>,
    pub kind: AccessKind,
    /// The columns that are concerned, by attnum; none when it is about the rows as such.
    pub columns: BTreeSet<i16>,
}

/// The functions of expressions that stand in no plan.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Calls {
    /// The user-defined ones, also those that were inlined.
    pub routines: BTreeSet<Oid>,
    /// What the compiled expressions call, under the names that plans use.
    pub names: BTreeSet<String>,
    /// The domains whose checks are computed.
    pub domains: BTreeSet<Oid>,
}

impl Calls {
    /// Those of an expression whose compilation has recorded `accesses`.
    pub(crate) fn of(expr: &Expr, accesses: Accesses) -> Self {
        let mut calls = accesses.in_domains;
        calls.routines.extend(accesses.routines);
        has_part(expr, |part| {
            if let Expr::ScalarFunction(call) = part {
                calls.names.insert(call.func.name().to_owned());
            }
            false
        });
        calls
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.routines.extend(&other.routines);
        self.names.extend(other.names.iter().cloned());
        self.domains.extend(&other.domains);
    }
}

/// All that a statement uses, in the order in which it is named.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Accesses {
    pub relations: Vec<Access>,
    /// The user-defined functions.
    pub routines: Vec<Oid>,
    /// What the checks of the domains call that it casts to.
    pub in_domains: Calls,
    /// The name of a materialized view that is read and has not been populated. The statement can
    /// be part of a definition, but it cannot run.
    pub unpopulated: Option<String>,
    /// The cursors that WHERE CURRENT OF names, each with the table that is changed.
    pub cursors: Vec<(String, Oid)>,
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

    /// Adds the uses of a part of the statement.
    pub fn add(&mut self, part: &Self) {
        for access in &part.relations {
            self.of(access.relation, access.through, access.kind).columns.extend(&access.columns);
        }
        part.routines.iter().for_each(|routine| self.call(*routine));
        self.in_domains.add(&part.in_domains);
        self.unpopulated = self.unpopulated.take().or_else(|| part.unpopulated.clone());
    }

    /// A call of a user-defined function.
    pub fn call(&mut self, routine: Oid) {
        if !self.routines.contains(&routine) {
            self.routines.push(routine);
        }
    }
}
