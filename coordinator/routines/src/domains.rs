//! Domain checks of the arguments and results of functions.

use catalog::objects::routines::RoutineType;
use common::datum::Datum;
use common::error::Report;
use common::types::SqlType;
use functions::context::SessionSettings;
use functions::domains::Guard;
use schema::target_table::{check_domain, guard};

use crate::conversion::with_modifier;

/// A value that is of a domain.
pub(super) struct DomainValue {
    /// Its position among the arguments, or among the columns of a result.
    position: usize,
    /// The domain's values, with their modifier.
    base: SqlType,
    guard: Option<Guard>,
}

impl DomainValue {
    /// Those of a list that have one.
    pub(super) fn among<'a>(
        values: impl Iterator<Item = &'a RoutineType>,
        settings: &SessionSettings,
    ) -> Result<Vec<Self>, Report> {
        let mut out = Vec::new();
        for (position, ty) in values.enumerate() {
            let RoutineType::Value(ty) = ty else { continue };
            // What is known of a domain is newer than what the function knows.
            let base =
                ty.alias_oid().and_then(|domain| settings.types.value_type(domain)).unwrap_or(*ty);
            let guard = guard(base, base.alias_oid(), settings)?;
            if base.alias.is_some() || guard.is_some() {
                out.push(Self { position, base, guard });
            }
        }
        Ok(out)
    }

    /// The value as the domain has it; 23514 and 23502 when it has none such.
    fn taken(&self, value: Datum, settings: &SessionSettings) -> Result<Datum, Report> {
        let value = with_modifier(value, self.base, settings)?;
        self.guard.iter().try_for_each(|guard| check_domain(guard, &value))?;
        Ok(value)
    }
}

/// The same for all values of a list.
pub(super) fn take_all(
    values: &mut [Datum],
    domains: &[DomainValue],
    settings: &SessionSettings,
) -> Result<(), Report> {
    for domain in domains {
        if let Some(value) = values.get_mut(domain.position) {
            *value = domain.taken(std::mem::replace(value, Datum::Null), settings)?;
        }
    }
    Ok(())
}
