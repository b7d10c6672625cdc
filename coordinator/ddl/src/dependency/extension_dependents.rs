//! What depends on an extension, or on a text search configuration or dictionary.
//!
//! Definitions name an extension's functions and types by their plain names, so they are searched
//! for these. An operator whose symbol is also built in, as `%` is, goes unnoticed: a view that
//! uses one fails with 42883 once the extension has gone.

use std::sync::Arc;

use binder::expr::call::extensions_needed;
use catalog::objects::routines::RoutineType;
use catalog::objects::{Index, IndexColumn, Table};
use catalog::state::changes::Change;
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::types::{SCALARS, SqlType};
use common::user_types::extensions::Extension;
use common::user_types::text_search::{SearchKind, SearchObject, Template};
use functions::resolve;
use schema::built_in::operator_classes;
use syntax::ast::{Expr, Kind, ObjectName, Query, visit};
use types::text_search::configurations::UNACCENT;

use crate::dependency::column_dependents::views_on;
use crate::dependency::routine_dependents::{Caller, Found, Removals, users};
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{describe_relation, routine_signature};

/// Adds what cannot be without an extension.
pub(crate) fn add(
    removals: &mut Removals,
    context: &DdlContext,
    extension: Extension,
) -> Result<(), Report> {
    let (state, on) = (&context.state, format!("extension {}", extension.name()));
    let is_its = |ty: SqlType| Extension::of_type(ty.scalar) == Some(extension);
    let mut found: Found = Vec::new();
    for table in state.tables() {
        let mut lost = Vec::new();
        for column in
            table.visible_columns().filter(|column| is_its(column.ty) && column.domain.is_none())
        {
            let views = views_on(context, table, column.attnum).into_iter();
            found.extend(views.map(|view| {
                (view.oid, describe_relation(context, view.oid), Caller::View(view.oid))
            }));
            let name =
                format!("column {} of {}", column.name, describe_relation(context, table.oid));
            found.push((table.oid, name, Caller::Column(Arc::clone(table), column.attnum)));
            lost.push(column.attnum);
        }
        let stays =
            |index: &&Arc<Index>| index.columns.iter().all(|column| !lost.contains(&column.attnum));
        let has_class = |index: &&Arc<Index>| {
            index
                .columns
                .iter()
                .any(|column| class_extension(table, index, column) == Some(extension))
        };
        found.extend(
            state.indexes_of(table).filter(stays).filter(has_class).map(|index| {
                (index.oid, format!("index {}", index.name), Caller::Index(index.oid))
            }),
        );
    }
    let domains = state.all_user_types().filter(|ty| {
        ty.domain().is_some_and(|domain| is_its(domain.base) && domain.over.is_none())
    });
    found.extend(domains.map(|ty| {
        (ty.oid, format!("type {}", ty.value_type().plain_name()), Caller::Type(Arc::clone(ty)))
    }));
    found.extend(users(context, None, &|it| names(it, extension, context)));
    removals.add_found(context, found, &on, None)?;
    let names_type = |ty: &RoutineType| {
        let RoutineType::Value(ty) = ty else { return false };
        is_its(*ty) && ty.alias.is_none()
    };
    for routine in state.routines().filter(|routine| {
        names_type(&routine.result) || routine.arguments.iter().any(|own| names_type(&own.ty))
    }) {
        removals.add(
            routine.oid,
            format!("function {}", routine_signature(routine)),
            &on,
            vec![Change::DropRoutine(routine.oid)],
        );
    }
    let removes_accents = |object: &&Arc<SearchObject>| match &object.kind {
        SearchKind::Dictionary(dictionary) => dictionary.template == Template::Unaccent,
        SearchKind::Configuration(_) => object.dictionaries().any(|oid| oid == UNACCENT),
    };
    for object in
        state.search_objects().filter(|_| extension == Extension::Unaccent).filter(removes_accents)
    {
        removals.add(
            object.oid,
            described(object),
            &on,
            vec![Change::DropSearchObject(object.oid)],
        );
        add_of_search_object(removals, context, object)?;
    }
    Ok(())
}

/// Adds the definitions that name a configuration or a dictionary, and the configurations that use
/// a dictionary.
pub(crate) fn add_of_search_object(
    removals: &mut Removals,
    context: &DdlContext,
    object: &SearchObject,
) -> Result<(), Report> {
    let on = described(object);
    for user in context
        .state
        .search_objects()
        .filter(|user| user.dictionaries().any(|oid| oid == object.oid))
    {
        removals.add(user.oid, described(user), &on, vec![Change::DropSearchObject(user.oid)]);
        add_of_search_object(removals, context, user)?;
    }
    removals.add_found(
        context,
        users(context, Some(object.oid), &|it| it.named().contains(&object.oid)),
        &on,
        None,
    )
}

pub(crate) fn described(object: &SearchObject) -> String {
    format!(
        "text search {} {}",
        if object.is_dictionary() { "dictionary" } else { "configuration" },
        object.name
    )
}

fn class_extension(table: &Table, index: &Index, column: &IndexColumn) -> Option<Extension> {
    let method = index.method.as_deref().filter(|_| !index.has_entries())?;
    let ty = column
        .expression
        .as_ref()
        .map(|expression| expression.ty)
        .or_else(|| Some(table.column(column.attnum)?.ty))?;
    column
        .operator_class
        .as_ref()
        .map_or_else(
            || operator_classes::default_of(method, ty),
            |name| operator_classes::named(method, name),
        )?
        .extension
}

/// Whether a stored expression or query has a name that only this extension gives a meaning.
fn names(stored: &Stored, extension: Extension, context: &DdlContext) -> bool {
    let is_only_its = |name: &str| {
        !resolve::operator_exists(name) && extensions_needed(name).any(|known| known == extension)
    };
    let has_its_type = |part: &tree::Expr| Extension::of_type(part.ty.scalar) == Some(extension);
    // Only pg_trgm gives symbols that are also built in a meaning for texts.
    let is_its_operator = |it: &tree::Operator, operands: &[tree::Expr]| {
        let of_texts = extension == Extension::PgTrgm
            && operands.iter().all(|operand| matches!(operand.ty.scalar.category(), 'S' | 'X'))
            && extensions_needed(&it.symbol).any(|known| known == extension);
        it.oid.is_none() && (of_texts || is_only_its(&it.symbol))
    };
    let is_its = |part: &tree::Expr| match &part.kind {
        tree::Kind::Operator(it, operands) => is_its_operator(it, &operands[..]),
        tree::Kind::AnyAll { operator, operands, .. } => is_its_operator(operator, &operands[..]),
        tree::Kind::Cast(_, tree::CastKind::Explicit) => has_its_type(part),
        _ => part.as_call().and_then(tree::Call::built_in_name).is_some_and(is_only_its),
    };
    match stored {
        Stored::Text(text) => names_in_text(text, extension, is_only_its),
        Stored::Tree(tree) => tree::stored::decode(tree, &context.settings.types).is_ok_and(|it| {
            let parts = || tree::Node::Expr(&it.tree).expressions();
            let typed = || parts().skip(1).filter(|part| has_its_type(part));
            // A constant beside a column of the type goes with that column, as its default does.
            parts().any(is_its)
                || extension == Extension::TsmSystemRows && samples_rows(&it.tree)
                || typed().any(|part| part.as_constant().is_some())
                    && !typed().any(|part| matches!(part.kind, tree::Kind::Column(_)))
        }),
    }
}

/// Whether a definition has TABLESAMPLE SYSTEM_ROWS.
fn samples_rows(definition: &tree::Expr) -> bool {
    tree::Node::Expr(definition).sources().any(|source| match &source.kind {
        tree::SourceKind::Relation(_, Some(sample)) => sample.is_counted,
        _ => false,
    })
}

fn names_in_text(text: &str, extension: Extension, is_only_its: impl Fn(&str) -> bool) -> bool {
    let is_its_type = |name: &str| {
        SCALARS.iter().any(|row| Extension::of_type(row.0) == Some(extension) && name == row.3)
    };
    let is_built_in =
        |name: &ObjectName| name.0.iter().all(|part| Oid::of_reference(&part.name).is_none());
    let is_named = |part: &Expr| match &part.kind {
        Kind::Call(call) => is_built_in(&call.name) && is_only_its(call.name.last()),
        Kind::Binary(_, operator, _) => is_only_its(&operator.symbol),
        Kind::Cast(_, ty) => is_built_in(&ty.name) && is_its_type(ty.name.last()),
        _ => false,
    };
    match syntax::parse::parse_stored_expression(text) {
        Ok(expression) => visit::any(&expression, is_named),
        Err(_) => syntax::parse::parse_stored_query(text)
            .is_ok_and(|query: Query| visit::any(&query, is_named)),
    }
}
