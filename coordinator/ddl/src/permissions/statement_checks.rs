//! The permissions that each kind of statement needs. As in PostgreSQL, the objects that it names
//! are checked before it runs.

use catalog::objects::Table;
use catalog::objects::privileges::{Members, ObjectClass, Privileges};
use catalog::objects::roles::BOOTSTRAP;
use catalog::objects::routines::Routine;
use catalog::state::CatalogState;
use common::error::{ErrorKind, Report};
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use schema::names::split_name;
use schema::privileges::{
    allowed, allowed_for_column, check_language, denied, may_maintain, relation_kind, routine_kind,
};
use schema::settings::Settings;
use syntax::ast::{Ident, ObjectName, Persistence};
use syntax::statement::Statement;
use syntax::statement::object::{Commented, ObjectType};
use syntax::statement::operator_and_cast::{OperatorChange, OperatorSignature, OperatorStatement};
use syntax::statement::routine::{
    RoutineChange, RoutineName, RoutineOption, RoutineStatement, RoutineWord,
};
use syntax::statement::statistics::StatisticsStatement;
use syntax::statement::trigger::TriggerStatement;
use syntax::statement::user_type::{TypeAction, TypeStatement};
use syntax::table::action::{AlterTable, TableAction};
use syntax::table::constraint::{Constraint, ConstraintKind, ForeignKey};
use syntax::table::create::CreateTable;

use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::qualified_name;
use crate::lookup::relations::key_constraint;
use crate::lookup::signatures::{find_operator, find_routine, operator_schema};
use crate::permissions::privileges::{may_create_in, may_create_schemas, must_own, not_owned};

/// The current role among what a statement looks at.
struct Checks<'a> {
    context: DdlContext,
    role: Oid,
    settings: &'a Settings,
}

/// `None` for a superuser, whom nothing is refused.
fn checks(session: &SessionState) -> Option<Checks<'_>> {
    let role = session.role();
    if role == BOOTSTRAP || session.state().is_superuser(role) {
        return None;
    }
    Some(Checks { context: DdlContext::of(session), role, settings: &session.settings })
}

impl Checks<'_> {
    fn state(&self) -> &CatalogState {
        &self.context.state
    }

    /// Where something new shall go.
    fn creates(&self, name: &ObjectName, is_temporary: bool) -> Result<(), Report> {
        // The code that creates the object reports an invalid name.
        let Ok((schema, _)) = self.context.new_name(name, is_temporary) else { return Ok(()) };
        may_create_in(self.state(), self.role, schema.oid)
    }

    fn relation(&self, name: &ObjectName) -> Result<Option<Oid>, Report> {
        if name.0.is_empty() {
            Ok(None)
        } else {
            self.context.named(name, CatalogState::relation_named)
        }
    }

    /// An object of a name that its owner alone may change.
    fn changes(&self, name: &ObjectName) -> Result<(), Report> {
        let bare = split_name(name)?.1;
        let found = self.context.named(name, CatalogState::relation_named)?;
        let Some(relation) = found else {
            let Some((table, _)) = key_constraint(&self.context, name)? else { return Ok(()) };
            return must_own(self.state(), self.role, table.oid, "index", &bare);
        };
        let owned = self.state().index(relation).map_or(relation, |index| index.table);
        must_own(self.state(), self.role, owned, relation_kind(self.state(), relation), &bare)
    }

    /// Something that goes with its schema's owner's word too.
    fn drops(&self, name: &ObjectName) -> Result<(), Report> {
        let schema = match self.context.named(name, |state, schema, name| {
            state.relation_named(schema, name).map(|_| schema.to_owned())
        })? {
            Some(schema) => self.state().schema_named(&schema).map(|schema| schema.oid),
            None => None,
        };
        match schema {
            Some(schema)
                if self.state().has_privileges_of(self.role, self.state().owner(schema)) =>
            {
                Ok(())
            }
            _ => self.changes(name),
        }
    }

    fn schema(&self, name: &str) -> Result<(), Report> {
        let Some(schema) = self.state().schema_named(name) else { return Ok(()) };
        must_own(self.state(), self.role, schema.oid, "schema", name)
    }

    /// Whether something goes with its schema's owner's word: dropping alone does.
    fn owns_schema(&self, schema: Oid) -> bool {
        self.state().has_privileges_of(self.role, self.state().owner(schema))
    }

    fn ty(&self, name: &ObjectName, is_dropped: bool) -> Result<(), Report> {
        let Some(ty) = self.context.user_type(name)? else { return Ok(()) };
        if is_dropped && self.owns_schema(ty.schema) {
            return Ok(());
        }
        let schema = self.state().schema(ty.schema);
        let shown = schema.map_or_else(
            || ty.name.to_string(),
            |schema| qualified_name(&self.context, schema, &ty.name),
        );
        must_own(self.state(), self.role, ty.oid, "type", &shown)
    }

    fn collation(&self, name: &ObjectName) -> Result<(), Report> {
        let (schema, bare) = split_name(name)?;
        let schemas: Vec<&str> = match &schema {
            Some(schema) => vec![self.context.settings.schema_meant(schema)],
            None => self.context.settings.relation_schemas().collect(),
        };
        let mut schemas =
            schemas.into_iter().filter_map(|schema| self.state().schema_named(schema));
        let in_schema = |schema: Oid| {
            self.state().collations().find(|known| (known.schema, &*known.name) == (schema, &*bare))
        };
        match schemas.find_map(|schema| in_schema(schema.oid)) {
            Some(found) if !self.owns_schema(found.schema) => {
                must_own(self.state(), self.role, found.oid, "collation", &name.dotted())
            }
            _ => Ok(()),
        }
    }

    /// A relation that gets another name in its schema.
    fn renames(&self, name: &ObjectName) -> Result<(), Report> {
        self.changes(name)?;
        let schema = self.context.named(name, |state, schema, name| {
            state.relation_named(schema, name)?;
            state.schema_named(schema).map(|schema| schema.oid)
        })?;
        schema.map_or(Ok(()), |schema| may_create_in(self.state(), self.role, schema))
    }

    /// Something that moves to another schema.
    fn moves_to(&self, schema: &Ident) -> Result<(), Report> {
        // The code that moves the object reports whether it exists.
        let schema = self.state().schema_named(&schema.name);
        schema.map_or(Ok(()), |schema| may_create_in(self.state(), self.role, schema.oid))
    }

    /// Whether a table may be used in a way.
    fn uses(&self, table: &Table, wanted: Privileges) -> Result<(), Report> {
        if !allowed(self.state(), self.role, ObjectClass::Table, table.oid, wanted).is_empty() {
            return Ok(());
        }
        Err(denied(relation_kind(self.state(), table.oid), &table.name))
    }

    /// A table that a foreign key references, or the columns of it that the key is about.
    fn references(&self, key: &ForeignKey) -> Result<(), Report> {
        let Some(table) = self.context.table(&key.table)? else { return Ok(()) };
        self.uses(&table, Privileges::REFERENCES).or_else(|refused| {
            let named = key
                .referenced
                .iter()
                .filter_map(|name| table.column_named(&name.name).map(|column| column.attnum));
            let of_key = || {
                table
                    .uniques
                    .iter()
                    .find(|unique| unique.is_primary)
                    .map(|unique| unique.columns.clone())
            };
            let columns = if key.referenced.is_empty() {
                of_key().unwrap_or_default()
            } else {
                named.collect()
            };
            let is_open = |attnum: &i16| {
                !allowed_for_column(
                    self.state(),
                    self.role,
                    table.oid,
                    *attnum,
                    Privileges::REFERENCES,
                )
                .is_empty()
            };
            if !columns.is_empty() && columns.iter().all(is_open) { Ok(()) } else { Err(refused) }
        })
    }

    fn statement(&self, tree: &Statement) -> Result<(), Report> {
        match tree {
            Statement::CreateTable(create) => self.table(create),
            Statement::CreateIndex(create) => {
                self.changes(&create.table.name)?;
                let table = self.context.table(&create.table.name)?;
                table.map_or(Ok(()), |table| may_create_in(self.state(), self.role, table.schema))
            }
            Statement::CreateView(create) => {
                self.creates(&create.name, create.is_temporary)?;
                let replaces = create.or_replace && self.context.view(&create.name)?.is_some();
                if replaces { self.changes(&create.name) } else { Ok(()) }
            }
            Statement::Comment { object, .. } => match object {
                Commented::Named(kind, name) => self.comment(*kind, name),
                Commented::Constraint { of_domain: true, owner, .. } => self.ty(owner, false),
                Commented::Constraint { owner: table, .. }
                | Commented::Trigger { table, .. }
                | Commented::Policy { table, .. } => self.changes(table),
            },
            Statement::CreateSchema(_) => {
                may_create_schemas(self.state(), self.role, self.settings)
            }
            Statement::RenameSchema { name, .. } => {
                self.schema(&name.name)?;
                may_create_schemas(self.state(), self.role, self.settings)
            }
            Statement::Drop(drop) => drop.names.iter().try_for_each(|name| match drop.kind {
                ObjectType::Schema => self.schema(&split_name(name)?.1),
                ObjectType::Type | ObjectType::Domain => self.ty(name, true),
                ObjectType::Collation => self.collation(name),
                _ => self.drops(name),
            }),
            Statement::Truncate(truncate) => truncate.tables.iter().try_for_each(|target| {
                let table = self.context.table(&target.name)?;
                table.map_or(Ok(()), |table| self.uses(&table, Privileges::TRUNCATE))
            }),
            Statement::Type(statement) => self.user_type(statement),
            Statement::CreateSequence { temporary, name, .. } => self.creates(name, *temporary),
            Statement::AlterSequence { name, .. } => self.changes(name),
            Statement::Refresh { name, .. } => self.refreshes(name),
            Statement::Rule(rule) => self.changes(&rule.relation),
            Statement::AlterTable(alter) => self.alters(alter),
            Statement::Trigger(trigger) => self.trigger(trigger),
            Statement::Statistics(statement) => match statement.as_ref() {
                StatisticsStatement::Create { table, .. } => self.changes(table),
                _ => Ok(()),
            },
            // These check for themselves.
            Statement::Role(_)
            | Statement::Publication(_)
            | Statement::Extension(_)
            | Statement::EventTrigger(_) => Ok(()),
            _ => Err(Report::internal("a statement has no check of its permissions")),
        }
    }

    fn refreshes(&self, name: &ObjectName) -> Result<(), Report> {
        let may =
            self.relation(name)?.is_some_and(|view| may_maintain(self.state(), self.role, view));
        if may { Ok(()) } else { self.changes(name) }
    }

    fn table(&self, create: &CreateTable) -> Result<(), Report> {
        // PostgreSQL reports the position only here.
        self.creates(&create.name, create.persistence == Persistence::Temporary).map_err(
            |error| {
                let has_position = create.contents.is_none() && error.is(&ErrorKind::SchemaDenied);
                if has_position { create.name.span().locate(error) } else { error }
            },
        )?;
        let whole = create.partition_of.iter().map(|(parent, _)| parent);
        create.inherits.iter().chain(whole).try_for_each(|parent| self.changes(parent))?;
        let of_columns = create.columns().flat_map(|column| &column.constraints);
        of_columns.chain(create.constraints()).try_for_each(|it| self.constraint(it))
    }

    fn constraint(&self, constraint: &Constraint) -> Result<(), Report> {
        if let ConstraintKind::ForeignKey(key) = &constraint.kind {
            self.references(key)
        } else {
            Ok(())
        }
    }

    fn user_type(&self, TypeStatement { name, action }: &TypeStatement) -> Result<(), Report> {
        match action {
            TypeAction::CreateEnum(_)
            | TypeAction::CreateComposite(_)
            | TypeAction::CreateRange(_)
            | TypeAction::CreateDomain(_)
            | TypeAction::CreateCollation { .. } => self.creates(name, false),
            TypeAction::SetSchema(schema) => {
                self.ty(name, false).and_then(|()| self.moves_to(schema))
            }
            _ => self.ty(name, false),
        }
    }

    fn comment(&self, kind: ObjectType, name: &ObjectName) -> Result<(), Report> {
        match kind {
            ObjectType::Schema => self.schema(&split_name(name)?.1),
            ObjectType::Type | ObjectType::Domain => self.ty(name, false),
            ObjectType::Role => self.role_itself(&split_name(name)?.1),
            ObjectType::Column => {
                let mut relation = name.clone();
                relation.0.pop();
                let composite = || Some(self.context.user_type(&relation).ok()??.oid);
                let Some(oid) = self.relation(&relation)?.or_else(composite) else { return Ok(()) };
                must_own(self.state(), self.role, oid, "relation", &split_name(&relation)?.1)
            }

            _ => self.changes(name),
        }
    }

    /// Roles belong to those that may make such.
    fn role_itself(&self, name: &str) -> Result<(), Report> {
        let refused = |message: &str| Err(Report::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        match self.state().role_named(name) {
            Some(role) if role.attributes.superuser => refused("must be superuser"),
            _ if self.state().role(self.role).is_some_and(|role| role.attributes.create_role) => {
                Ok(())
            }
            _ => refused("must have CREATEROLE privilege"),
        }
    }

    fn alters(&self, alter: &AlterTable) -> Result<(), Report> {
        match alter.actions.as_slice() {
            [TableAction::Rename(_)] => self.renames(&alter.name)?,
            // Who gives it away is asked for more.
            [TableAction::OwnerTo(_)] => {}
            _ => self.changes(&alter.name)?,
        }
        alter.actions.iter().try_for_each(|action| match action {
            TableAction::AddConstraint(constraint) => self.constraint(constraint),
            TableAction::AddColumn { column, .. } => {
                column.constraints.iter().try_for_each(|it| self.constraint(it))
            }
            TableAction::SetSchema(schema) => self.moves_to(schema),
            TableAction::Inherit { parent, .. } => self.changes(parent),
            TableAction::AttachPartition { partition, .. }
            | TableAction::DetachPartition { partition, .. } => self.changes(partition),
            _ => Ok(()),
        })
    }

    fn trigger(&self, trigger: &TriggerStatement) -> Result<(), Report> {
        let (name, is_new) = match trigger {
            TriggerStatement::Create(create) => (&create.table, true),
            TriggerStatement::Drop { table, .. } | TriggerStatement::Rename { table, .. } => {
                (table, false)
            }
        };
        let bare = split_name(name)?.1;
        let Some(relation) = self.context.named(name, CatalogState::relation_named)? else {
            return Ok(());
        };
        if !is_new {
            return must_own(self.state(), self.role, relation, "relation", &bare);
        }
        if !allowed(self.state(), self.role, ObjectClass::Table, relation, Privileges::TRIGGER)
            .is_empty()
        {
            return Ok(());
        }
        Err(denied(relation_kind(self.state(), relation), &bare))
    }

    fn operator(&self, wanted: &OperatorSignature, is_dropped: bool) -> Result<(), Report> {
        let Ok(operator) = find_operator(&self.context, wanted) else { return Ok(()) };
        if is_dropped && self.owns_schema(operator.schema) {
            return Ok(());
        }
        must_own(self.state(), self.role, operator.oid, "operator", &wanted.name.to_string())
    }

    fn operators(&self, statement: &OperatorStatement) -> Result<(), Report> {
        match statement {
            OperatorStatement::Create(create) => {
                let position = operator_schema(&self.context, &create.name);
                position.map_or(Ok(()), |schema| may_create_in(self.state(), self.role, schema))
            }
            OperatorStatement::Drop { operators, .. } => {
                operators.iter().try_for_each(|operator| self.operator(operator, true))
            }
            OperatorStatement::Alter { operator, change } => {
                let OperatorChange::SetSchema(schema) = change else {
                    return self.operator(operator, false);
                };
                if let Ok(found) = find_operator(&self.context, operator) {
                    must_own(self.state(), self.role, found.oid, "operator", &found.name)?;
                }
                self.moves_to(schema)
            }
            OperatorStatement::Comment { operator, .. } => self.operator(operator, false),
        }
    }

    /// What replaces a routine is looked at where that is found ([`crate::routine::routines`]),
    /// and casts where their types are ([`crate::routine::casts`]).
    fn routine(&self, statement: &RoutineStatement) -> Result<(), Report> {
        // The code that looks the name up reports an invalid one.
        let found =
            |kind: RoutineWord, name: &RoutineName| find_routine(&self.context, kind, name).ok();
        let must_own = |routine: &Routine, kind: &str, name: &str| {
            must_own(self.state(), self.role, routine.oid, kind, name)
        };
        let owned = |kind: RoutineWord, name: &RoutineName| {
            found(kind, name).map_or(Ok(()), |routine| {
                must_own(&routine, routine_kind(&routine), &name.name.dotted())
            })
        };
        match statement {
            RoutineStatement::Create(create) => {
                self.creates(&create.name, false)?;
                refuse_leakproof(&create.options)?;
                let language = create.options.iter().find_map(|o| {
                    if let RoutineOption::Language(name) = o { Some(&**name) } else { None }
                });
                check_language(self.state(), self.role, language.unwrap_or("sql"))
            }
            RoutineStatement::CreateAggregate(create) => self.creates(&create.name, false),
            RoutineStatement::Drop { kind, routines, .. } => {
                let goes_with_schema = |name: &&RoutineName| {
                    found(*kind, name).is_some_and(|routine| self.owns_schema(routine.schema))
                };
                routines
                    .iter()
                    .filter(|name| !goes_with_schema(name))
                    .try_for_each(|name| owned(*kind, name))
            }
            RoutineStatement::Alter {
                kind,
                routine: name,
                change: change @ (RoutineChange::Rename(_) | RoutineChange::SetSchema(_)),
            } => {
                let Some(routine) = found(*kind, name) else { return Ok(()) };
                // Here PostgreSQL calls all of them functions.
                must_own(&routine, "function", &routine.name)?;
                match change {
                    RoutineChange::SetSchema(schema) => self.moves_to(schema),
                    _ => may_create_in(self.state(), self.role, routine.schema),
                }
            }
            RoutineStatement::Alter { kind, routine, change } => {
                owned(*kind, routine)?;
                if let RoutineChange::Options(options) = change {
                    refuse_leakproof(options)
                } else {
                    Ok(())
                }
            }
            RoutineStatement::Comment { kind, routine, .. } => owned(*kind, routine),
            RoutineStatement::Operator(statement) => self.operators(statement),
            RoutineStatement::Do { .. } | RoutineStatement::Call(_) | RoutineStatement::Cast(_) => {
                Ok(())
            }
        }
    }
}

/// Only superusers vouch for functions.
fn refuse_leakproof(options: &[RoutineOption]) -> Result<(), Report> {
    if !options
        .iter()
        .any(|option| matches!(option, RoutineOption::Other(text) if text == "LEAKPROOF"))
    {
        return Ok(());
    }
    Err(Report::new(
        SqlState::INSUFFICIENT_PRIVILEGE,
        "only superuser can define a leakproof function",
    ))
}

/// 42501 for extensions, which go with the right to make schemas.
pub(crate) fn of_extension(session: &SessionState, name: &str, is_new: bool) -> Result<(), Report> {
    if may_create_schemas(&session.state(), session.role(), &session.settings).is_ok() {
        return Ok(());
    }
    if !is_new {
        return Err(not_owned("extension", name));
    }
    let report = Report::new(
        SqlState::INSUFFICIENT_PRIVILEGE,
        format!("permission denied to create extension \"{name}\""),
    );
    Err(report
        .with_hint("Must have CREATE privilege on current database to create this extension."))
}

/// 42501 for a statement that the current role may not run.
pub(crate) fn of_statement(session: &SessionState, tree: &Statement) -> Result<(), Report> {
    checks(session).map_or(Ok(()), |checks| checks.statement(tree))
}

/// The same for one about functions.
pub(crate) fn of_routine(
    session: &SessionState,
    statement: &RoutineStatement,
) -> Result<(), Report> {
    checks(session).map_or(Ok(()), |checks| checks.routine(statement))
}

/// 42501 unless the current role may create an object of that name.
pub(crate) fn creates_in(session: &SessionState, name: &ObjectName) -> Result<(), Report> {
    checks(session).map_or(Ok(()), |checks| checks.creates(name, false))
}
