//! The stored statements of a body in RETURN or BEGIN ATOMIC form.

use common::datum::Datum;
use common::definitions::Stored;
use common::ids::Oid;
use common::types::Scalar;
use syntax::parse::ResolvedStatement;
use tree::{Call, Changer, Expr, Function, Kind, Query};

use crate::context::Binder;
use crate::error::Result;

impl Binder<'_> {
    /// One of the statements. `None` if it uses a temporary object that is gone or belongs to
    /// another session: the text of the body then applies.
    pub fn body_statement(&self, stored: &Stored) -> Option<Query> {
        let Stored::Tree(tree) = stored else { return None };
        let Kind::Subquery(mut query) = self.decoded(tree).ok()?.intact().ok()?.kind else {
            return None;
        };
        let mut reach = Reach { binder: self, has_all: true };
        reach.query(&mut query);
        reach.has_all.then_some(*query)
    }

    /// The same for a routine that is called, whose arguments are variables.
    pub fn called_statement(&self, resolved: &ResolvedStatement) -> Result<Option<Query>> {
        let Some(mut query) = self.body_statement(&resolved.tree) else { return Ok(None) };
        let mut arguments = Arguments { binder: self, outcome: Ok(()) };
        arguments.query(&mut query);
        arguments.outcome?;
        if resolved.is_first_row_only {
            let one = Expr::constant(Datum::Int8(1), Scalar::Int8);
            let limit = match query.limit.take() {
                Some(own) => Call::new(Function::BuiltIn("least".to_owned()), vec![*own, one])
                    .returning(Scalar::Int8),
                None => one,
            };
            (query.limit, query.with_ties) = (Some(Box::new(limit)), false);
        }
        Ok(Some(query))
    }
}

/// Finds out whether the session has all relations and functions of a tree.
struct Reach<'a> {
    binder: &'a Binder<'a>,
    has_all: bool,
}

impl Changer for Reach<'_> {
    fn relation(&mut self, oid: &mut Oid) {
        self.has_all &= self.binder.catalog.relation_by_oid(*oid).is_some_and(|name| {
            self.binder.refuse_temporary_of_others(&<[String; 2]>::from(name)).is_ok()
        });
    }

    fn callee(&mut self, oid: &mut Oid) {
        let routines = &self.binder.settings.routines;
        self.has_all &= routines.by_oid(*oid).is_some() || routines.operator(*oid).is_some();
    }
}

/// Replaces each argument with the parameter that its variable becomes.
struct Arguments<'a> {
    binder: &'a Binder<'a>,
    outcome: Result<()>,
}

impl Changer for Arguments<'_> {
    fn expr(&mut self, expr: &mut Expr) {
        let Kind::Argument(at) = expr.kind else { return expr.change_parts(self) };
        match self.binder.parameter(at + 1) {
            // The body was resolved without the collation of a call.
            Ok(Expr { kind: Kind::Parameter(number, _), ty, .. }) => {
                *expr = Expr::new(Kind::Parameter(number, ty.domain_collation()), ty);
            }
            Ok(parameter) => *expr = parameter,
            Err(error) => self.outcome = Err(error),
        }
    }
}
