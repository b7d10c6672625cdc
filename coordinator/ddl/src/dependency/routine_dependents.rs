//! What depends on a user-defined function or operator.
//!
//! Views, defaults, checks, indexes, domains and trigger conditions call it in their stored trees.
//! Operators, casts, aggregates and triggers refer to the function that implements them.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::definitions::Defined;
use catalog::objects::operators::{CastMethod, Operator};
use catalog::objects::routines::Routine;
use catalog::objects::{Generated, Table};
use catalog::state::CatalogState;
use catalog::state::changes::{Change, RoleChange};
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::user_types::{UserType, UserTypeKind};
use executor::session::SessionState;
use types::text::quoting::quote_ident;

use crate::dependency::column_dependents::{drop_plain_column, views_on};
use crate::dependency::relation_dependents::{
    drop_view_change, policies_reading, rules_using, views_reading,
};
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{
    cascades_to, describe_cast, describe_policy, describe_relation, describe_rule,
    operator_signature, routine_signature,
};

/// Something that goes with a function.
pub(crate) enum Caller {
    Default(Arc<Table>, i16),
    /// A generated column.
    Column(Arc<Table>, i16),
    Check(Arc<Table>, Oid),
    Trigger(Arc<Table>, Oid),
    Index(Oid),
    Policy(Oid),
    Rule(Oid),
    View(Oid),
    Type(Arc<UserType>),
    /// Of a domain.
    TypeCheck(Arc<UserType>, Oid),
}

/// A function or operator, as its callers name it.
pub(crate) struct CalledObject {
    pub(crate) oid: Oid,
    /// As messages name it: `function f(integer)`.
    pub(crate) described: String,
}

/// What goes with functions and operators, in the order in which it was made.
#[derive(Default)]
pub(crate) struct Removals {
    /// What was made when, what messages say of it, and what depends on it in turn.
    found: Vec<(Oid, Vec<(String, String)>)>,
    tables: BTreeMap<Oid, Table>,
    types: BTreeMap<Oid, UserType>,
    changes: Vec<Change>,
    /// What goes anyway, and is left out.
    spared: Vec<Oid>,
}

impl Removals {
    /// Without these objects and their parts.
    pub(crate) fn sparing(gone: &[Oid], state: &CatalogState) -> Self {
        let parts = gone.iter().filter_map(|oid| state.table(*oid)).flat_map(|table| {
            let of_constraints = table
                .checks
                .iter()
                .map(|check| check.oid)
                .chain(table.triggers.iter().map(|trigger| trigger.oid));
            of_constraints.chain(table.indexes.iter().copied()).collect::<Vec<_>>()
        });
        Self { spared: parts.chain(gone.iter().copied()).collect(), ..Self::default() }
    }

    /// Lets later removals from a table start from the form that these changes give it.
    pub(crate) fn take_tables(&mut self, changes: &[Change]) {
        for change in changes.iter().rev() {
            if let Change::AlterTable(table) = change {
                self.tables.entry(table.oid).or_insert_with(|| table.clone());
            }
        }
    }

    /// Something that has its changes already: its name, and what it depends on.
    pub(crate) fn add(&mut self, oid: Oid, name: String, on: &str, changes: Vec<Change>) {
        if !self.spared.contains(&oid) {
            self.found.push((oid, vec![(name, on.to_owned())]));
            self.changes.extend(changes);
        }
    }

    /// The callers of an object. They come after `made` if that is an operator that is dropped with
    /// its function.
    pub(crate) fn add_callers(
        &mut self,
        context: &DdlContext,
        called: &CalledObject,
        made: Option<Oid>,
    ) -> Result<(), Report> {
        self.add_found(
            context,
            users(context, Some(called.oid), &|it| it.named().contains(&called.oid)),
            &called.described,
            made,
        )
    }

    /// The same for definitions that were found in another way.
    pub(crate) fn add_found(
        &mut self,
        context: &DdlContext,
        mut callers: Found,
        on: &str,
        made: Option<Oid>,
    ) -> Result<(), Report> {
        callers.sort_by_key(|(oid, ..)| *oid);
        for (oid, name, caller) in callers {
            // The constraints of two domains, or the indexes of two schemas, may have one name.
            let is_named_alike = matches!(caller, Caller::TypeCheck(..) | Caller::Index(_));
            let is_known = |(known, lines): &(Oid, Vec<(String, String)>)| {
                (!is_named_alike || *known == oid) && lines.iter().any(|(line, _)| *line == name)
            };
            if self.spared.contains(&oid) || self.found.iter().any(is_known) {
                continue;
            }
            let mut lines = vec![(name, on.to_owned())];
            if let Caller::View(view) = &caller {
                for dependent in views_reading(&context.state, *view) {
                    lines.push((
                        describe_relation(context, dependent.view.oid),
                        describe_relation(context, dependent.of),
                    ));
                    self.changes.push(drop_view_change(&context.state, dependent.view.oid));
                }
            }
            if let Caller::Column(table, attnum) = &caller {
                self.add_found(context, readers(context, table, *attnum), &lines[0].0, made)?;
            }
            self.remove(context, caller)?;
            match self.found.iter_mut().find(|(known, _)| Some(*known) == made) {
                Some((_, following)) => following.extend(lines),
                None => self.found.push((oid, lines)),
            }
        }
        Ok(())
    }

    /// A trigger that calls the function.
    pub(crate) fn add_trigger(&mut self, table: &Arc<Table>, trigger: Oid, name: String, on: &str) {
        self.found.push((trigger, vec![(name, on.to_owned())]));
        self.table(table).triggers.retain(|own| own.oid != trigger);
    }

    fn table(&mut self, table: &Arc<Table>) -> &mut Table {
        self.tables.entry(table.oid).or_insert_with(|| Table::clone(table))
    }

    fn remove(&mut self, context: &DdlContext, caller: Caller) -> Result<(), Report> {
        match caller {
            Caller::Default(table, attnum) => {
                let columns = &mut self.table(&table).columns;
                columns
                    .iter_mut()
                    .filter(|column| column.attnum == attnum)
                    .for_each(|column| column.default = None);
            }
            Caller::Column(table, attnum) => {
                let more = drop_plain_column(self.table(&table), attnum, context)?;
                self.changes.extend(more);
            }
            Caller::Check(table, check) => self.table(&table).checks.retain(|own| own.oid != check),
            Caller::Trigger(table, trigger) => {
                self.table(&table).triggers.retain(|own| own.oid != trigger)
            }
            Caller::Index(index) => self.changes.push(Change::DropIndex(index)),
            Caller::Policy(policy) => self.changes.push(RoleChange::DropPolicy(policy).into()),
            Caller::Rule(rule) => self.changes.push(Change::DropRule(rule)),
            Caller::View(view) => self.changes.push(drop_view_change(&context.state, view)),
            Caller::TypeCheck(ty, check) => {
                let ty = self.types.entry(ty.oid).or_insert_with(|| UserType::clone(&ty));
                if let UserTypeKind::Domain(domain) = &mut ty.kind {
                    domain.checks.retain(|own| own.oid != check);
                }
            }
            Caller::Type(ty) => {
                self.changes.extend(context.dependents(&ty, &[]).dropped(context)?);
                self.changes.push(Change::DropType(ty.oid));
            }
        }
        Ok(())
    }

    /// The changes that drop it all, unless it stays without CASCADE.
    pub(crate) fn decided(
        self,
        session: &mut SessionState,
        what: &str,
        cascade: bool,
    ) -> Result<Vec<Change>, Report> {
        if self.found.is_empty() {
            return Ok(self.into_changes());
        }
        if !cascade {
            let message = format!("cannot drop {what} because other objects depend on it");
            return Err(Report::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(self.lines().join("\n"))
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        session.notices.push(cascades_to(&self.names()));
        Ok(self.into_changes())
    }

    pub(crate) fn sorted(&self) -> Vec<&(String, String)> {
        let mut found: Vec<_> = self.found.iter().collect();
        found.sort_by_key(|(oid, _)| *oid);
        found.into_iter().flat_map(|(_, lines)| lines).collect()
    }

    /// What depends on what.
    fn lines(&self) -> Vec<String> {
        self.sorted().into_iter().map(|(name, on)| format!("{name} depends on {on}")).collect()
    }

    /// As notices name it.
    fn names(&self) -> Vec<String> {
        self.sorted().into_iter().map(|(name, _)| name.clone()).collect()
    }

    /// The changes that drop it, each once.
    pub(crate) fn into_changes(self) -> Vec<Change> {
        let altered = self
            .tables
            .into_values()
            .map(Change::AlterTable)
            .chain(self.types.into_values().map(Change::AlterType));
        let mut changes: Vec<Change> = Vec::with_capacity(self.changes.len());
        for change in self.changes.into_iter().chain(altered) {
            if !changes.contains(&change) {
                changes.push(change);
            }
        }
        changes
    }
}

pub(crate) type Found = Vec<(Oid, String, Caller)>;

/// The objects with a definition that `uses` something: among those that mention an object, or
/// among all.
pub(crate) fn users(
    context: &DdlContext,
    mentioned: Option<Oid>,
    uses: &dyn Fn(&Stored) -> bool,
) -> Found {
    let state = &context.state;
    macro_rules! among {
        ($mentioning:ident, $all:ident) => {
            mentioned
                .map_or_else(
                    || state.$all().collect::<Vec<_>>(),
                    |oid| state.$mentioning(oid).collect(),
                )
                .into_iter()
        };
    }
    let mut found = Vec::new();
    for table in among!(tables_mentioning, tables) {
        match &table.materialized {
            Some(view) if uses(&view.query.definition) => {
                found.push((
                    table.oid,
                    describe_relation(context, table.oid),
                    Caller::View(table.oid),
                ));
            }
            Some(_) => {}
            None => of_table(context, table, uses, &mut found),
        }
    }
    for view in among!(views_mentioning, views).filter(|view| uses(&view.query.definition)) {
        found.push((view.oid, describe_relation(context, view.oid), Caller::View(view.oid)));
    }
    for policy in
        among!(policies_mentioning, policies).filter(|policy| policy.definitions().any(uses))
    {
        found.push((policy.oid, describe_policy(context, policy), Caller::Policy(policy.oid)));
    }
    for rule in among!(rules_mentioning, rules).filter(|it| it.definitions().any(uses)) {
        found.push((rule.oid, describe_rule(context, rule), Caller::Rule(rule.oid)));
    }
    for ty in among!(types_mentioning, all_user_types) {
        let Some(domain) = ty.domain() else { continue };
        if domain.default.as_ref().is_some_and(uses) {
            found.push((
                ty.oid,
                format!("type {}", ty.value_type().plain_name()),
                Caller::Type(Arc::clone(ty)),
            ));
            continue;
        }
        let checks = domain.checks.iter().filter(|check| uses(&check.expression));
        found.extend(checks.map(|check| {
            (
                check.oid,
                format!("constraint {}", check.name),
                Caller::TypeCheck(Arc::clone(ty), check.oid),
            )
        }));
    }
    found
}

/// Returns the views, policies and rules that read a column.
pub(super) fn readers(context: &DdlContext, table: &Table, attnum: i16) -> Found {
    let mut found = Vec::new();
    for rule in rules_using(&context.state, table.oid, Some(attnum)) {
        found.push((rule.oid, describe_rule(context, &rule), Caller::Rule(rule.oid)));
    }
    for policy in policies_reading(&context.state, table.oid, Some(attnum)) {
        found.push((policy.oid, describe_policy(context, &policy), Caller::Policy(policy.oid)));
    }
    for view in views_on(context, table, attnum) {
        found.push((view.oid, describe_relation(context, view.oid), Caller::View(view.oid)));
    }
    found
}

fn of_table(
    context: &DdlContext,
    table: &Arc<Table>,
    uses: &dyn Fn(&Stored) -> bool,
    found: &mut Found,
) {
    let name = describe_relation(context, table.oid);
    for column in table.visible_columns().filter(|column| column.default.as_ref().is_some_and(uses))
    {
        if column.generated == Some(Generated::Stored) {
            found.push((
                table.oid,
                format!("column {} of {name}", column.name),
                Caller::Column(Arc::clone(table), column.attnum),
            ));
        } else {
            let what = format!("default value for column {} of {name}", column.name);
            found.push((table.oid, what, Caller::Default(Arc::clone(table), column.attnum)));
        }
    }
    for check in table.checks.iter().filter(|check| uses(&check.expression)) {
        found.push((
            check.oid,
            format!("constraint {} on {name}", check.name),
            Caller::Check(Arc::clone(table), check.oid),
        ));
    }
    for index in context.state.indexes_of(table) {
        if index.definitions().any(uses) {
            found.push((index.oid, format!("index {}", index.name), Caller::Index(index.oid)));
        }
    }
    for trigger in
        table.triggers.iter().filter(|trigger| trigger.condition.as_ref().is_some_and(uses))
    {
        found.push((
            trigger.oid,
            format!("trigger {} on {name}", trigger.name),
            Caller::Trigger(Arc::clone(table), trigger.oid),
        ));
    }
}

/// The triggers that call a function, with their tables.
pub(crate) fn triggers_calling(
    context: &DdlContext,
    function: Oid,
) -> Vec<(Arc<Table>, Oid, String)> {
    let of_table = |table: &Arc<Table>| -> Vec<(Arc<Table>, Oid, String)> {
        let calling = table.triggers.iter().filter(|trigger| trigger.function == function);
        calling.map(|trigger| (Arc::clone(table), trigger.oid, trigger.name.clone())).collect()
    };
    context.state.tables_mentioning(function).flat_map(of_table).collect()
}

/// What is made of a function: each with its name in messages, and the change that drops it.
pub(crate) fn objects_built_on(
    context: &DdlContext,
    routine: Oid,
) -> Vec<(Oid, String, Vec<Change>)> {
    let mut found: Vec<(Oid, String, Vec<Change>)> = Vec::new();
    for operator in context.state.operators().filter(|operator| {
        operator.function.as_ref().is_some_and(|function| function.oid == routine)
    }) {
        found.push((
            operator.oid,
            format!("operator {}", operator_signature(context, operator)),
            drop_operator_changes(context, operator),
        ));
    }
    for cast in context.state.casts().filter(|cast| cast.method == CastMethod::Function(routine)) {
        found.push((cast.oid, describe_cast(cast), vec![Change::DropCast(cast.oid)]));
    }
    for trigger in context.state.event_triggers().filter(|it| it.function == routine) {
        let name = format!("event trigger {}", quote_ident(&trigger.name));
        found.push((trigger.oid, name, vec![Change::DropEventTrigger(trigger.oid)]));
    }
    for aggregate in aggregates_using(context, routine) {
        found.push((
            aggregate.oid,
            format!("function {}", routine_signature(aggregate)),
            vec![Change::DropRoutine(aggregate.oid)],
        ));
    }
    found
}

/// The aggregates that call a function.
fn aggregates_using(context: &DdlContext, function: Oid) -> impl Iterator<Item = &Arc<Routine>> {
    context.state.routines_mentioning(function).filter(move |routine| {
        let steps = routine
            .aggregate
            .iter()
            .flat_map(|aggregate| std::iter::once(&aggregate.transition).chain(&aggregate.last));
        steps.into_iter().any(|step| step.oid == function)
    })
}

pub(crate) fn drop_operator_changes(context: &DdlContext, operator: &Operator) -> Vec<Change> {
    // Nobody speaks of it any more.
    let speaks = |other: &&Arc<Operator>| {
        other.oid != operator.oid && [other.commutator, other.negator].contains(&Some(operator.oid))
    };
    let without = |other: &Arc<Operator>| {
        let kept = |partner: Option<Oid>| partner.filter(|partner| *partner != operator.oid);
        Change::PutOperator(Operator {
            commutator: kept(other.commutator),
            negator: kept(other.negator),
            ..Operator::clone(other)
        })
    };
    let mut changes: Vec<Change> = context.state.operators().filter(speaks).map(without).collect();
    changes.push(Change::DropOperator(operator.oid));
    changes
}
