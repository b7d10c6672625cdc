//! CREATE VIEW and ALTER VIEW.

use catalog::objects::{View, ViewQuery};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::collations::Collation;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use compiler::bound::{BoundStatement, OutputColumn};
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::{SessionState, temporary_tables};
use syntax::ast::{Expr, Ident, ObjectName};
use syntax::statement::Statement;
use syntax::statement::view::{CHECK_OPTION, CreateView};
use syntax::table::action::TableAction;

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts};
use crate::change::temporary_schema::prepare_temporary_schema;
use crate::definition::draft::refuse_pseudo_type;
use crate::definition::ignored_options;
use crate::definition::storage_parameters::table_parameters;
use crate::dependency::relation_dependents::views_reading;
use crate::expression::defaults::stored_default;
use crate::expression::stored_query::{compiled, stored_query};
use crate::lookup::columns::{attnum, check_column_count};
use crate::lookup::context::DdlContext;
use crate::lookup::relations::{missing_relation, unsupported_action};
use crate::rule;

pub(crate) async fn create(
    session: &mut SessionState,
    prepared: &Prepared,
    create: &CreateView,
) -> Result<StatementResult, Report> {
    let temporary = prepare_temporary_schema(session, &create.name, create.is_temporary).await?;
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let outputs = columns(session, prepared, create)?;
        let columns: Vec<_> = outputs.iter().map(|it| (it.name.clone(), it.ty)).collect();
        let collations = recorded_collations(&context, &outputs);
        let query = stored_query(session, &context, &create.query)?;
        // A view of something temporary is temporary too.
        let reads_temporary =
            query.uses.iter().any(|u| temporary_tables::is_own(session, u.relation));
        let (schema, name) = context.new_name(&create.name, temporary || reads_temporary)?;
        if reads_temporary && !temporary {
            session.notices.push(Report::new(
                SqlState::SUCCESSFUL_COMPLETION,
                format!("view \"{name}\" will be a temporary view"),
            ));
        }
        let existing = context.state.relation_named(&schema.name, &name);
        let oid = match existing {
            None => Ids::take(session, 1).await?.oid()?,
            Some(_) if !create.or_replace => {
                let message = format!("relation \"{name}\" already exists");
                return Err(Report::new(SqlState::DUPLICATE_TABLE, message));
            }
            Some(oid) => {
                let Some(old) = context.state.view(oid) else {
                    return Err(Report::new(
                        SqlState::WRONG_OBJECT_TYPE,
                        format!("\"{name}\" is not a view"),
                    ));
                };
                check_replacement(&old, &columns)?;
                check_collations(&context, &old, &collations)?;
                refuse_recursion(&context.state, &old, &query)?;
                oid
            }
        };
        let options = table_parameters(&create.options)?;
        let (triggers, defaults) = context
            .state
            .view(oid)
            .map(|old| (old.triggers.clone(), old.defaults.clone()))
            .unwrap_or_default();
        let view = View {
            oid,
            schema: schema.oid,
            name,
            columns,
            query,
            options,
            updatable: Vec::new(),
            triggers,
            defaults,
            collations,
        };
        let info = schema::schema_view::view_info(&view, &schema.name);
        compiler::check_view_limits(
            &info,
            session.view().as_ref(),
            &session.expression_settings(),
        )?;
        let updatable = updatable_columns(session, &view, &schema.name)?;
        let view = View { updatable, ..view };
        if propose(session, context.state.version(), &[Change::PutView(view)]).await?.is_some() {
            return Ok(StatementResult::Command("CREATE VIEW".into()));
        }
    }
    Err(too_many_attempts())
}

/// ALTER VIEW, but for names.
pub(crate) async fn alter(
    session: &mut SessionState,
    name: &ObjectName,
    action: &TableAction,
) -> Result<(), Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let found = context.view(name)?.ok_or_else(|| missing_relation(name))?;
        let mut view = View::clone(&found);
        let set_default = |view: &mut View, column: &Ident, default: Option<&Expr>| {
            let at = column_position(view, column)?;
            view.defaults.resize(view.columns.len(), None);
            let (name, ty) = &view.columns[at];
            view.defaults[at] =
                default.map(|default| stored_default(default, name, *ty, &context)).transpose()?;
            Ok::<_, Report>(())
        };
        match action {
            TableAction::SetDefault { column, value } => {
                set_default(&mut view, column, value.as_ref())?
            }
            TableAction::RenameColumn { column: old_column_name, to: new_column_name } => {
                let at = column_position(&view, old_column_name)?;
                rule::refuse_rename(&context, view.oid, attnum(at)?)?;
                let to = new_column_name.name.clone();
                if column_position(&view, new_column_name).is_ok() {
                    let message =
                        format!("column \"{to}\" of relation \"{}\" already exists", view.name);
                    return Err(Report::new(SqlState::DUPLICATE_COLUMN, message));
                }
                view.columns[at].0 = to;
            }
            TableAction::Options(options) => {
                for (name, value) in options {
                    view.options.retain(|(known, _)| known != name);
                    view.options.extend(value.clone().map(|value| (name.clone(), value)));
                }
                let schema = context
                    .state
                    .schema(view.schema)
                    .map(|schema| schema.name.clone())
                    .unwrap_or_default();
                view.updatable = updatable_columns(session, &view, &schema)?;
            }
            _ => return Err(unsupported_action(action, &view.name, "views")),
        }
        if propose(session, context.state.version(), &[Change::PutView(view)]).await?.is_some() {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

fn column_position(view: &View, column: &Ident) -> Result<usize, Report> {
    let column = column.name.clone();
    let missing = || {
        Report::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{column}\" of relation \"{}\" does not exist", view.name),
        )
    };
    view.columns.iter().position(|(name, _)| *name == column).ok_or_else(missing)
}

/// Which columns can be updated; a view that new rows are checked for must be one that they can be
/// written through.
fn updatable_columns(
    session: &SessionState,
    view: &View,
    schema: &str,
) -> Result<Vec<bool>, Report> {
    ignored_options::check_view_options(&view.options)?;
    let named = view.options.iter().find(|(name, _)| name == CHECK_OPTION);
    if let Some((_, value)) =
        named.filter(|(_, value)| !matches!(value.as_str(), "local" | "cascaded"))
    {
        let message = format!("invalid value for enum option \"{CHECK_OPTION}\": {value}");
        return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message)
            .with_detail("Valid values are \"local\" and \"cascaded\"."));
    }
    let info = schema::schema_view::view_info(view, schema);
    match compiler::updatable_columns(
        &info,
        session.view().as_ref(),
        &session.expression_settings(),
    ) {
        Ok(columns) => Ok(columns),
        Err(error) if named.is_some() => {
            let message = "WITH CHECK OPTION is supported only on automatically updatable views";
            let why = error.report().detail.clone().unwrap_or_default();
            Err(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(why))
        }
        Err(_) => Ok(Vec::new()),
    }
}

/// The columns of the query, under the names that the view gives them.
fn columns(
    session: &SessionState,
    prepared: &Prepared,
    create: &CreateView,
) -> Result<Vec<OutputColumn>, Report> {
    let parsed = prepared.statement.with_statement(Statement::Query(create.query.clone()));
    let bound = compiled(session, &parsed)?;
    let BoundStatement::Query { query, .. } = &bound.statement else {
        return Err(Report::unsupported("a view of something that is no query"));
    };
    if !bound.parameters.is_empty() {
        return Err(Report::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
    }
    if create.columns.len() > query.columns.len() {
        return Err(Report::new(
            SqlState::SYNTAX_ERROR,
            "CREATE VIEW specifies more column names than columns",
        ));
    }
    check_column_count(query.columns.len())?;
    let mut columns: Vec<OutputColumn> = Vec::with_capacity(query.columns.len());
    for (at, column) in query.columns.iter().enumerate() {
        let name = create.columns.get(at).map_or_else(|| column.name.clone(), |c| c.name.clone());
        if columns.iter().any(|other| other.name == name) {
            return Err(Report::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            ));
        }
        refuse_pseudo_type(&name, column.ty)?;
        columns.push(OutputColumn { name, ..column.clone() });
    }
    Ok(columns)
}

/// See [`View::collations`].
fn recorded_collations(context: &DdlContext, columns: &[OutputColumn]) -> Vec<Option<Collation>> {
    let has_any = context.state.is_upgraded() && columns.iter().any(|it| it.collation.is_some());
    columns.iter().filter(|_| has_any).map(|column| column.collation).collect()
}

/// A view keeps the collations of its columns while a table stores its rows, perhaps in a key.
fn check_collations(
    context: &DdlContext,
    old: &View,
    new: &[Option<Collation>],
) -> Result<(), Report> {
    let differs = |at: &usize| old.collation_of(*at) != new.get(*at).copied().flatten();
    let Some(at) = (0..old.columns.len()).find(differs) else { return Ok(()) };
    let row = context.state.user_types().of_relation(old.oid);
    let Some((table, column)) = row.and_then(|row| context.first_column_of(row)) else {
        return Ok(());
    };
    let message = format!("cannot change collation of view column \"{}\"", old.columns[at].0);
    Err(Report::new(SqlState::INVALID_TABLE_DEFINITION, message)
        .with_detail(format!("Column \"{table}.{column}\" uses the row type of the view.")))
}

/// A view keeps the columns that it has: others may read them.
fn check_replacement(old: &View, new: &[(String, SqlType)]) -> Result<(), Report> {
    let refused = |message: String| Report::new(SqlState::INVALID_TABLE_DEFINITION, message);
    if new.len() < old.columns.len() {
        return Err(refused("cannot drop columns from view".into()));
    }
    for ((old_name, old_type), (new_name, new_type)) in old.columns.iter().zip(new) {
        if old_name != new_name {
            return Err(refused(format!(
                "cannot change name of view column \"{old_name}\" to \"{new_name}\""
            ))
            .with_hint(
                "Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead.",
            ));
        }
        if old_type != new_type {
            let message = format!(
                "cannot change data type of view column \"{old_name}\" from {old_type} to \
                 {new_type}"
            );
            return Err(refused(message));
        }
    }
    Ok(())
}

fn refuse_recursion(state: &CatalogState, view: &View, query: &ViewQuery) -> Result<(), Report> {
    let above: Vec<Oid> = std::iter::once(view.oid)
        .chain(views_reading(state, view.oid).into_iter().map(|d| d.view.oid))
        .collect();
    if query.uses.iter().any(|u| above.contains(&u.relation)) {
        let message =
            format!("infinite recursion detected in rules for relation \"{}\"", view.name);
        return Err(Report::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    Ok(())
}
