//! What depends on a relation: views, policies, inheriting tables, and column defaults that use a
//! sequence.

use std::sync::Arc;

use catalog::objects::policies::Policy;
use catalog::objects::rules::Rule;
use catalog::objects::{Table, View, ViewQuery, ViewUse};
use catalog::state::CatalogState;
use catalog::state::changes::{Change, RoleChange};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use types::text::quoting::quote_ident;

use crate::dependency::key_dependents::{drop_foreign_keys, referencing_keys};
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{cascades_to, describe_policy, describe_relation, describe_rule};

/// A view that something depends on another relation through.
pub(crate) struct DependentView {
    pub(crate) view: Arc<View>,
    /// What it reads.
    pub(crate) of: Oid,
}

/// The views that read a relation, directly or not: each is followed by those that read it, as
/// PostgreSQL lists them.
pub(crate) fn views_reading(state: &CatalogState, relation: Oid) -> Vec<DependentView> {
    fn collect(state: &CatalogState, of: Oid, found: &mut Vec<DependentView>) {
        for view in state.views_of(of).into_iter().rev() {
            if !found.iter().any(|d| d.view.oid == view.oid) {
                collect(state, view.oid, found);
                found.push(DependentView { view, of });
            }
        }
    }
    // The newest first, each after what reads it; the list is reported in reverse.
    let mut found = Vec::new();
    collect(state, relation, &mut found);
    found.reverse();
    found
}

/// The change that drops a view, be it materialized.
pub(crate) fn drop_view_change(state: &CatalogState, view: Oid) -> Change {
    if state.table(view).is_some() { Change::DropTable(view) } else { Change::DropView(view) }
}

/// Drops what depends on relations which go: the tables that inherit from them (`heirs`), the
/// foreign keys to all of these, the views that read them. Refuses when there is any of it and no
/// CASCADE.
pub(crate) fn drop_dependents(
    context: &DdlContext,
    session: &mut SessionState,
    (named, heirs): (&[Oid], &[Oid]),
    cascade: bool,
    changes: &mut Vec<Change>,
) -> Result<(), Report> {
    let gone = &[named, heirs].concat();
    let mut lines = Vec::new();
    for heir in heirs.iter().filter_map(|oid| context.state.table(*oid)) {
        let parent =
            heir.parents.iter().find(|parent| gone.contains(parent)).copied().unwrap_or(heir.oid);
        lines.push(format!(
            "{} depends on {}",
            describe_relation(context, heir.oid),
            describe_relation(context, parent)
        ));
    }
    let mut dropped: Vec<Arc<View>> = Vec::new();
    let mut keys = Vec::new();
    for table in gone.iter().filter_map(|oid| context.state.table(*oid)) {
        keys.extend(referencing_keys(
            context,
            &table,
            &describe_relation(context, table.oid),
            |child, _| !gone.contains(&child.oid),
        ));
    }
    lines.extend(keys.iter().map(|key| key.line(context)));
    for relation in gone {
        for dependent in views_reading(&context.state, *relation) {
            if gone.contains(&dependent.view.oid)
                || dropped.iter().any(|v| v.oid == dependent.view.oid)
            {
                continue;
            }
            lines.push(format!(
                "{} depends on {}",
                describe_relation(context, dependent.view.oid),
                describe_relation(context, dependent.of)
            ));
            dropped.push(dependent.view);
        }
    }
    let relations: Vec<Oid> =
        gone.iter().copied().chain(dropped.iter().map(|view| view.oid)).collect();
    let attached = attached_elsewhere(context, gone, &relations);
    lines.extend(
        attached
            .iter()
            .map(|(name, on, _)| format!("{name} depends on {}", describe_relation(context, *on))),
    );
    if lines.is_empty() {
        return Ok(());
    }
    if !cascade {
        return Err(dependents_exist(context, named, &lines));
    }
    let heir_names = heirs.iter().map(|heir| describe_relation(context, *heir));
    let names = heir_names
        .chain(keys.iter().map(|key| key.described(context)))
        .chain(dropped.iter().map(|v| describe_relation(context, v.oid)));
    let names = names.chain(attached.iter().map(|(name, ..)| name.clone()));
    session.notices.push(cascades_to(&names.collect::<Vec<_>>()));
    changes.extend(attached.into_iter().map(|(.., change)| change));
    changes.extend(drop_foreign_keys(context, &keys)?);
    changes.extend(dropped.iter().map(|v| drop_view_change(&context.state, v.oid)));
    changes.extend(heirs.iter().map(|heir| Change::DropTable(*heir)));
    Ok(())
}

/// The policies and rules that use one of `relations`, and are not on a table that is `gone`: each
/// with its name in messages, that relation, and the change that drops it.
pub(crate) fn attached_elsewhere(
    context: &DdlContext,
    gone: &[Oid],
    relations: &[Oid],
) -> Vec<(String, Oid, Change)> {
    let mut found: Vec<(String, Oid, Change)> = Vec::new();
    for relation in relations {
        let policies = policies_reading(&context.state, *relation, None)
            .into_iter()
            .filter(|it| !gone.contains(&it.table));
        let policies = policies
            .map(|it| (describe_policy(context, &it), RoleChange::DropPolicy(it.oid).into()));
        let rules = rules_using(&context.state, *relation, None)
            .into_iter()
            .filter(|it| !relations.contains(&it.relation) && !gone.contains(&it.relation));
        for (name, change) in
            policies.chain(rules.map(|it| (describe_rule(context, &it), Change::DropRule(it.oid))))
        {
            if found.iter().all(|known| known.2 != change) {
                found.push((name, *relation, change));
            }
        }
    }
    found
}

/// The rules that use a relation, or one column of it.
pub(crate) fn rules_using(
    state: &CatalogState,
    relation: Oid,
    column: Option<i16>,
) -> Vec<Arc<Rule>> {
    state.rules_mentioning(relation).filter(|rule| rule.needs(relation, column)).cloned().collect()
}

/// The error of a DROP without CASCADE. Each of `lines` describes one dependency.
fn dependents_exist(context: &DdlContext, named: &[Oid], lines: &[String]) -> Report {
    let what = match named {
        [only] => describe_relation(context, *only),
        _ => "desired object(s)".to_owned(),
    };
    Report::new(
        SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
        format!(
            "cannot drop {what} because other objects depend on {}",
            if named.len() == 1 { "it" } else { "them" }
        ),
    )
    .with_detail(lines.join("\n"))
    .with_hint("Use DROP ... CASCADE to drop the dependent objects too.")
}

/// The policies of other tables that read a relation; of one column, all that need it.
pub(crate) fn policies_reading(
    state: &CatalogState,
    relation: Oid,
    column: Option<i16>,
) -> Vec<Arc<Policy>> {
    let needs = |used: &ViewUse| {
        used.relation == relation && column.is_none_or(|column| used.needed.contains(&column))
    };
    let reads = |query: &Option<ViewQuery>| query.iter().flat_map(|query| &query.uses).any(needs);
    let is_other = |policy: &Policy| column.is_some() || policy.table != relation;
    state
        .policies_mentioning(relation)
        .filter(|policy| is_other(policy) && (reads(&policy.using) || reads(&policy.check)))
        .cloned()
        .collect()
}

/// The tables that inherit from some that are dropped, and go with them: each is followed by its
/// own children.
pub(crate) fn heirs(context: &DdlContext, gone: &[Oid]) -> Vec<Oid> {
    let children = |table: &Oid| {
        context.state.children(*table).map(|child| child.oid).rev().collect::<Vec<_>>()
    };
    let mut heirs: Vec<Oid> = Vec::new();
    let mut waiting: Vec<Oid> = gone.iter().rev().flat_map(children).collect();
    while let Some(heir) = waiting.pop() {
        if !gone.contains(&heir) && !heirs.contains(&heir) {
            heirs.push(heir);
            waiting.extend(children(&heir));
        }
    }
    heirs
}

/// Adds the partitions of tables that are dropped: they are a part of their table.
pub(crate) fn add_partitions(context: &DdlContext, gone: &mut Vec<Oid>) {
    let partitioned = gone.iter().filter(|oid| {
        context.state.table(**oid).is_some_and(|table| table.is_declaratively_partitioned())
    });
    let partitions: Vec<Oid> = partitioned.flat_map(|table| heirs(context, &[*table])).collect();
    for partition in partitions {
        if !gone.contains(&partition) {
            gone.push(partition);
        }
    }
}

/// The tables beside those that go which have a sequence in a default: without these defaults, and
/// with their names.
pub(crate) fn defaults_using(
    context: &DdlContext,
    sequence: Oid,
    gone: &[Oid],
) -> Vec<(Table, Vec<String>)> {
    let mut found = Vec::new();
    for table in
        context.state.tables_mentioning(sequence).filter(|table| !gone.contains(&table.oid))
    {
        let mut altered = Table::clone(table);
        let mut names = Vec::new();
        for column in altered.columns.iter_mut().filter(|column| {
            column.default.as_ref().is_some_and(|it| it.classes().contains(&sequence))
        }) {
            names.push(format!(
                "default value for column {} of {}",
                quote_ident(&column.name),
                describe_relation(context, table.oid)
            ));
            column.default = None;
        }
        if !names.is_empty() {
            found.push((altered, names));
        }
    }
    found
}
