//! Domains: the constraints that a value of the type must satisfy.

use std::cell::LazyCell;
use std::sync::Arc;

use common::composites::RowType;
use common::datum::Datum;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use common::user_types::UserType;
use functions::context::SessionSettings;
use functions::domains::{Check, Conditions, DomainConditions, set_in_domain};
use functions::resolve::{self, SetReturning};
use functions::typed_expr::TypedExpr;
use syntax::statement::user_type::VALUE;

use crate::accesses::Calls;
use crate::context::Compiler;
use crate::error::Result;

impl Compiler<'_> {
    /// Checks what a constant has in it, as reading it does.
    pub(crate) fn check_parts(&self, constant: &Datum, ty: SqlType) -> Result<()> {
        let mut calls = Calls::default();
        if may_have_parts(ty)
            && let Some(conditions) = of_type(ty, ty.alias_oid(), &self.settings, &mut calls)?
        {
            self.accesses.borrow_mut().in_domains.add(&calls);
            conditions.check_parts(constant, &self.settings)?;
        }
        Ok(())
    }

    /// The value, if it fulfils the conditions of the type's domain and of those in the type.
    pub(crate) fn in_domain(&self, value: TypedExpr, ty: SqlType) -> Result<TypedExpr> {
        Ok(match self.noted_conditions(ty)? {
            Some(conditions) => resolve::in_domain(value, Arc::new(conditions)),
            None => value,
        })
    }

    /// Makes a set that is filled from a document check the domains of all its columns.
    pub(crate) fn set_in_domain(&self, set: SetReturning) -> Result<SetReturning> {
        let mut columns = Vec::new();
        for (at, (_, ty)) in set.columns.iter().enumerate() {
            columns.extend(self.noted_conditions(*ty)?.map(|conditions| (at, conditions)));
        }
        if columns.is_empty() {
            return Ok(set);
        }
        let conditions =
            if set.of_records { Conditions::Columns(columns) } else { columns.remove(0).1 };
        Ok(set_in_domain(set, Arc::new(conditions)))
    }

    /// Returns the conditions of a type, and notes the functions that they call.
    fn noted_conditions(&self, ty: SqlType) -> Result<Option<Conditions>> {
        let mut calls = Calls::default();
        let Some(conditions) = of_type(ty, ty.alias_oid(), &self.settings, &mut calls)? else {
            return Ok(None);
        };
        self.accesses.borrow_mut().in_domains.add(&calls);
        self.calls_routines.set(self.calls_routines.get() || conditions.calls_routines());
        Ok(Some(conditions))
    }
}

/// Whether there may be values of domains in those of a type.
fn may_have_parts(ty: SqlType) -> bool {
    ty.scalar.is_made() || ty.is_array && ty.alias.is_some()
}

/// What the domains in a type want of its values; `domain` is that of the values, or of arrays of
/// it. `None`: nothing.
pub fn domain_conditions(
    ty: SqlType,
    domain: Option<Oid>,
    settings: &SessionSettings,
) -> Result<Option<Conditions>> {
    of_type(ty, domain, settings, &mut Calls::default())
}

/// The functions that [`domain_conditions`] call or have inlined.
pub fn domain_calls(ty: SqlType, domain: Option<Oid>, settings: &SessionSettings) -> Result<Calls> {
    let mut calls = Calls::default();
    of_type(ty, domain, settings, &mut calls)?;
    Ok(calls)
}

fn of_type(
    ty: SqlType,
    domain: Option<Oid>,
    settings: &SessionSettings,
    calls: &mut Calls,
) -> Result<Option<Conditions>> {
    let elements = |conditions| Conditions::Elements(Box::new(conditions));
    Ok(match (domain.and_then(|domain| settings.types.by_either_oid(domain)), ty.scalar) {
        (Some((domain, false)), _) => of_domain(domain, settings, calls)?,
        (Some((domain, true)), _) => of_domain(domain, settings, calls)?.map(elements),
        (None, _) if ty.is_array => of_type(ty.element(), None, settings, calls)?.map(elements),
        (None, Scalar::Range(kind) | Scalar::Multirange(kind)) => {
            of_type(kind.element(), kind.element().alias_oid(), settings, calls)?
                .map(|of| Conditions::Bounds(ty.scalar, Box::new(of)))
        }
        (None, Scalar::Row(of)) => of_columns(of, settings, calls)?,
        (None, _) => None,
    })
}

fn of_columns(
    row: RowType,
    settings: &SessionSettings,
    calls: &mut Calls,
) -> Result<Option<Conditions>> {
    let mut columns = Vec::new();
    for (at, attribute) in row.definition().visible() {
        columns.extend(
            of_type(attribute.ty, attribute.domain, settings, calls)?
                .map(|conditions| (at, conditions)),
        );
    }
    Ok((!columns.is_empty()).then_some(Conditions::Columns(columns)))
}

fn of_domain(
    ty: &UserType,
    settings: &SessionSettings,
    calls: &mut Calls,
) -> Result<Option<Conditions>> {
    let (chain, reader) =
        (settings.types.domain_chain(ty.oid), LazyCell::new(|| settings.for_definition()));
    let Some(innermost) = chain.last().and_then(|ty| ty.domain()) else { return Ok(None) };
    let (base, mut checks) = (innermost.base, Vec::new());
    calls.domains.extend(chain.iter().map(|ty| ty.oid));
    for domain in chain.iter().rev().filter_map(|ty| ty.domain()) {
        let mut sorted: Vec<_> = domain.checks.iter().collect();
        sorted.sort_by(|a, b| a.name.cmp(&b.name));
        for check in sorted {
            let condition = super::standalone::bind_check_noting(
                &syntax::ast::Expr::stored(&check.expression),
                &[(VALUE.to_owned(), base, domain.base.domain_collation())],
                &reader,
                calls,
            )?;
            checks.push(Check::new(&check.name, check.expression.clone(), condition.expr));
        }
    }
    let within = of_type(base, innermost.over, settings, calls)?;
    let not_null = chain.iter().filter_map(|ty| ty.domain()).any(|domain| domain.not_null);
    if within.is_none() && !not_null && checks.is_empty() {
        return Ok(None);
    }
    Ok(Some(Conditions::Domain(Box::new(DomainConditions {
        name: ty.value_type().plain_name(),
        base,
        within,
        not_null,
        checks,
    }))))
}
