//! A statement that was parsed and bound, with everything that can be done once: its result
//! columns, its point template, its row plans, its optimised plan.
//!
//! The [`Binding`] outlives changes of the catalog that do not concern it (the statement cache); a
//! [`Prepared`] pairs it with one state to run against.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use catalog::objects::Table;
use catalog::state::changes::Change;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use common::user_types::LookupLog;
use compiler::accesses::{AccessKind, Accesses};
use compiler::bound::{Bound, BoundRules, BoundStatement, OutputColumn};
use logical::LogicalQuery;
use parking_lot::Mutex;
use schema::privileges;
use schema::schema_view::{LoggedView, SchemaView};
use schema::settings::Settings;
use syntax::parse::ParsedStatement;
use syntax::statement::Statement;
use syntax::variables::Names;
use types::format_settings::FormatSettings;

use crate::constraints::foreign_keys;
use crate::constraints::foreign_keys::new_row::Parents;
use crate::footprint::Footprint;
use crate::locks::{for_update, locked_value};
use crate::point::{Equalities, PointPlan};
use crate::read::by_rows::{ByRows, RowPlanCache, Wanted};
use crate::routine_calls::expression::CompiledExpressions;
use crate::session::SessionState;
use crate::usage::Usage;
use crate::{explain, triggers};

/// A session makes no copies for a statement with a longer text.
const COPIED_BYTES_MAX: usize = 2 << 10;

/// Variants that a statement keeps.
const VARIANTS_MAX: usize = 8;

/// A bound statement, and a state of the catalog in which the binding holds.
pub struct Prepared {
    pub view: Arc<SchemaView>,
    binding: Arc<Binding>,
    /// See [`Self::unshare`].
    copies: OnceLock<Copies>,
    /// Of an INSERT of one row; `None` if its foreign keys need the general check.
    pub(crate) parents: OnceLock<Option<Parents>>,
}

/// What each execution takes a counted reference to.
struct Copies {
    text: Arc<str>,
    columns: Arc<[OutputColumn]>,
}

impl Deref for Prepared {
    type Target = Binding;

    fn deref(&self) -> &Binding {
        &self.binding
    }
}

/// What binding makes of a statement. It holds the definitions that it uses, and no catalog state.
pub struct Binding {
    pub statement: ParsedStatement,
    pub bound: Bound,
    pub point: Option<PointPlan>,
    /// See [`locked_value`]; with the plan of the subquery.
    pub(crate) around_locked_value: Option<(Arc<Self>, LogicalQuery)>,
    pub(crate) row_plans: Arc<RowPlanCache>,
    /// Whether it writes tables that have foreign keys or triggers, or are referenced.
    pub has_consequences: bool,
    /// The incremental materialized views that it reads, by their defining queries.
    pub incremental_views: Vec<Oid>,
    /// See [`Prepared::variant`].
    variants: Mutex<Vec<(Vec<u8>, Arc<Self>)>>,
    pub(crate) equalities: OnceLock<Option<Equalities>>,
    /// See [`Prepared::steps`].
    steps: OnceLock<Vec<Arc<Self>>>,
    pub(crate) has_triggers: bool,
    /// The role whose privileges it is bound with.
    pub role: Oid,
    /// Why that role may not run it, or why nobody can yet.
    pub denied: Option<Report>,
    footprint: OnceLock<Footprint>,
    pub(crate) usage: Usage,
    pub(crate) expressions: CompiledExpressions,
    columns: Arc<[OutputColumn]>,
    /// For the wire: the description of these columns, in its usual form.
    pub description: OnceLock<Box<[u8]>>,
    settings_key: Arc<str>,
    /// What its constants were read with.
    literal_format: FormatSettings,
    /// The session's schema of temporary objects.
    temporary_schema: Option<Arc<str>>,
}

impl Binding {
    /// Binds; `log` learns what was looked up in the catalog.
    pub fn new(
        session: &SessionState,
        view: &Arc<SchemaView>,
        statement: &ParsedStatement,
        declared: Vec<Option<SqlType>>,
        log: Option<&Arc<LookupLog>>,
    ) -> Result<Self, Report> {
        let mut settings = session.expression_settings();
        let bound = match log {
            Some(log) => {
                settings.types = Arc::new(settings.types.logging_to(log));
                compiler::compile(statement, &LoggedView { view, log }, &settings, declared)
            }
            None => compiler::compile(statement, view.as_ref(), &settings, declared),
        };
        let bound = bound.map_err(|e| e.report())?;
        let columns: Arc<[OutputColumn]> = result_columns(&bound.statement).into();
        let has_triggers = triggers::concern(&bound.statement, view, &settings)?;
        let needs_plan = has_triggers || !session.settings.planning().point_path;
        let point = if needs_plan { None } else { PointPlan::plan(&bound, view, &settings)? };
        let has_consequences =
            has_triggers || foreign_keys::concerns(&bound.statement, view, &settings)?;
        let denied = privileges::refusal(view.state(), session.role(), &needed(statement, &bound));
        let denied =
            denied.or_else(|| session.settings.restricted_view(view.state(), &bound.accesses));
        let denied =
            denied.or_else(|| privileges::refused_function(view.state(), session.role(), &bound));
        let denied = denied.or_else(|| unpopulated(&bound));
        let read = bound.accesses.relations.iter().map(|access| access.relation);
        let is_incremental =
            |oid: &Oid| view.state().table_ref(*oid).is_some_and(Table::is_incremental);
        let mut binding = Self {
            incremental_views: read
                .filter(is_incremental)
                .collect::<BTreeSet<_>>()
                .into_iter()
                .collect(),
            variants: Mutex::default(),
            equalities: OnceLock::new(),
            steps: OnceLock::new(),
            around_locked_value: None,
            role: session.role(),
            denied,
            has_consequences,
            has_triggers,
            statement: statement.clone(),
            bound,
            point,
            row_plans: Arc::default(),
            footprint: OnceLock::new(),
            usage: Usage::default(),
            expressions: CompiledExpressions::default(),
            columns,
            description: OnceLock::new(),
            settings_key: Arc::clone(session.settings.binding_key()),
            literal_format: statement.literal_format.as_deref().map_or(settings.format, |it| *it),
            temporary_schema: settings.temporary_schema.clone(),
        };
        if let Some(around) = locked_value::around(&binding.bound) {
            let point = if needs_plan { None } else { PointPlan::plan(&around, view, &settings)? };
            let locking = &binding.bound.locking[0];
            let plan = for_update::counted(locking, &locking.plan, binding.bound.parameters.len());
            binding.around_locked_value =
                Some((Arc::new(Self { point, ..binding.derived(around, Arc::default()) }), plan));
        }
        Ok(binding)
    }

    /// The statement for binding it again. The constants of a query or a change keep the meaning
    /// that they had when it was prepared.
    pub fn as_prepared(&self) -> ParsedStatement {
        let mut statement = self.statement.clone();
        if matches!(*statement.tree, Statement::Query(_)) {
            statement.literal_format = Some(Arc::new(self.literal_format));
        }
        statement
    }

    /// Whether it touches one row by its key, and reads no others.
    pub fn is_by_key(&self) -> bool {
        self.point.as_ref().is_some_and(|point| !point.has_subqueries())
    }

    /// Another form of the same statement.
    fn derived(&self, bound: Bound, row_plans: Arc<RowPlanCache>) -> Self {
        Self {
            incremental_views: Vec::new(),
            variants: Mutex::default(),
            equalities: OnceLock::new(),
            steps: OnceLock::new(),
            around_locked_value: None,
            statement: self.statement.clone(),
            bound,
            point: None,
            row_plans,
            has_consequences: self.has_consequences,
            has_triggers: self.has_triggers,
            role: self.role,
            denied: None,
            footprint: OnceLock::from(Footprint::Other),
            usage: Usage::default(),
            expressions: CompiledExpressions::default(),
            columns: Arc::clone(&self.columns),
            description: OnceLock::new(),
            settings_key: Arc::clone(&self.settings_key),
            literal_format: self.literal_format,
            temporary_schema: self.temporary_schema.clone(),
        }
    }
}

/// The accesses that need a privilege. Filling the table of CREATE TABLE AS needs none.
fn needed<'a>(statement: &ParsedStatement, bound: &'a Bound) -> Cow<'a, Accesses> {
    let mut accesses = Cow::Borrowed(&bound.accesses);
    if let Some(filled) = statement.names.as_ref().and_then(|names| names.filled_table()) {
        let own = (filled, AccessKind::Insert);
        accesses.to_mut().relations.retain(|access| (access.relation, access.kind) != own);
    }
    accesses
}

/// 55000 for a statement that would read a materialized view without data.
fn unpopulated(bound: &Bound) -> Option<Report> {
    let runs = !matches!(bound.statement, BoundStatement::Explain { analyze: false, .. });
    let name = bound.accesses.unpopulated.as_ref().filter(|_| runs)?;
    let message = format!("materialized view \"{name}\" has not been populated");
    let report = Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
    Some(report.with_hint("Use the REFRESH MATERIALIZED VIEW command."))
}

impl Prepared {
    /// Pairs a binding with a state of the catalog in which it holds.
    pub fn new(view: Arc<SchemaView>, binding: Arc<Binding>) -> Self {
        Self { view, binding, copies: OnceLock::new(), parents: OnceLock::new() }
    }

    /// Binds.
    pub fn bind(
        session: &SessionState,
        statement: &ParsedStatement,
        declared: Vec<Option<SqlType>>,
    ) -> Result<Self, Report> {
        let view = session.view();
        let binding = Arc::new(Binding::new(session, &view, statement, declared, None)?);
        Ok(Self::new(view, binding))
    }

    /// The same against another state in which the binding holds.
    pub fn in_view(&self, view: Arc<SchemaView>) -> Self {
        Self::new(view, Arc::clone(&self.binding))
    }

    /// The statement bound with other `names`, which `key` stands for. Whoever binds that again
    /// gets the original.
    pub fn variant(
        &self,
        session: &SessionState,
        key: &[u8],
        names: impl FnOnce() -> Arc<dyn Names>,
    ) -> Result<Self, Report> {
        let known = self.variants.lock().iter().find(|it| it.0 == key).map(|it| Arc::clone(&it.1));
        let binding = match known {
            Some(known) => known,
            None => {
                let declared = self.bound.parameters.iter().copied().map(Some).collect();
                let statement = self.statement.with_names(names());
                let mut binding = Binding::new(session, &self.view, &statement, declared, None)?;
                binding.statement = self.statement.clone();
                let (binding, mut variants) = (Arc::new(binding), self.variants.lock());
                variants.truncate(VARIANTS_MAX - 1);
                variants.insert(0, (key.to_vec(), Arc::clone(&binding)));
                binding
            }
        };
        Ok(Self::new(Arc::clone(&self.view), binding))
    }

    /// The same with rows filled into the plans of the statement.
    pub fn with_statement(&self, statement: BoundStatement) -> Self {
        self.derived(statement, Arc::clone(&self.row_plans))
    }

    /// The steps that rules have made of it, each as a statement with plans of its own.
    pub(crate) fn steps(&self, rules: &BoundRules) -> impl Iterator<Item = Self> {
        let binding = |step: &BoundStatement| {
            let bound = self.derived(step.clone(), Arc::default()).bound.clone();
            let columns = result_columns(step).into();
            Arc::new(Binding {
                columns,
                has_triggers: true,
                ..self.binding.derived(bound, Arc::default())
            })
        };
        let steps = self.binding.steps.get_or_init(|| rules.steps.iter().map(binding).collect());
        steps.iter().map(|step| Self::new(Arc::clone(&self.view), Arc::clone(step)))
    }

    /// The same statement without the plans that are kept with it, for plans that differ from its
    /// own only in their constants.
    pub(crate) fn without_plans(&self) -> Self {
        self.derived(self.bound.statement.clone(), Arc::default())
    }

    fn derived(&self, statement: BoundStatement, row_plans: Arc<RowPlanCache>) -> Self {
        let bound = Bound {
            statement,
            locking: Vec::new(),
            parameters: self.bound.parameters.clone(),
            accesses: self.bound.accesses.clone(),
            ..self.bound
        };
        let binding = self.binding.derived(bound, row_plans);
        Self::new(Arc::clone(&self.view), Arc::new(binding))
    }

    /// Whether it has a row plan that reads tables, and scans none.
    pub fn looks_rows_up(&self, session: &SessionState) -> bool {
        // The plans are kept, so they must be wanted as their execution wants them.
        let (plan, wanted) = match &self.bound.statement {
            BoundStatement::Query { query, .. } => (&query.plan, Wanted::Rows),
            BoundStatement::Update(update) => (&update.source, Wanted::Written),
            BoundStatement::Delete(delete) => (&delete.source, Wanted::Written),
            _ => return false,
        };
        ByRows::of(session, self, plan, (&[], &[]), wanted).looks_rows_up(session)
    }

    /// What a [`telemetry::tally`] knows it by, also with rows filled in.
    pub(crate) fn tally_id(&self) -> usize {
        Arc::as_ptr(&self.row_plans).addr()
    }

    /// What it needs of the cluster.
    pub fn footprint(&self) -> Footprint {
        *self.footprint.get_or_init(|| Footprint::of(&self.bound, self.view.state()))
    }

    /// The columns of its result; none for a statement that returns no rows.
    pub fn columns(&self) -> &Arc<[OutputColumn]> {
        self.copies.get().map_or(&self.binding.columns, |copies| &copies.columns)
    }

    /// The tables and views whose rows it looks at.
    pub(crate) fn read_relations(&self) -> impl Iterator<Item = Oid> {
        let accesses = self.bound.accesses.relations.iter();
        accesses.filter(|access| access.kind != AccessKind::Insert).map(|access| access.relation)
    }

    /// Whether a schema change may lead it to other tables or rows.
    pub(crate) fn may_read_by(&self, change: &Change) -> bool {
        let Accesses { relations, routines, .. } = &self.bound.accesses;
        let is_used = |oid: Oid| relations.iter().any(|access| access.relation == oid);
        let has_children = |oid: Oid| self.view.state().children(oid).next().is_some();
        match change {
            Change::CreateTable(table) | Change::AlterTable(table) => {
                is_used(table.oid)
                    || table.parents.iter().any(|parent| is_used(*parent))
                    || !table.parents.is_empty() && self.read_relations().any(has_children)
            }
            Change::PutView(view) => is_used(view.oid),
            Change::DropTable(oid) | Change::DropView(oid) => is_used(*oid),
            Change::PutRule(rule) => is_used(rule.relation),
            // A dropped rule or policy does not name its table, and a role's rights reach any.
            Change::DropRule(_) | Change::OfRoles(_) => true,
            Change::PutRoutine(routine) => routines.contains(&routine.oid),
            _ => false,
        }
    }

    /// Its text, to be kept.
    pub fn shared_text(&self) -> Arc<str> {
        let copy = self.copies.get().map(|copies| Arc::clone(&copies.text));
        copy.unwrap_or_else(|| self.statement.shared_text())
    }

    /// For a statement that its session runs again and again. The binding is shared, and counting
    /// references to its parts would move their cache lines from core to core.
    pub(crate) fn unshare(&self) {
        let text = self.statement.text();
        if text.len() <= COPIED_BYTES_MAX {
            let columns = &self.binding.columns[..];
            self.copies.get_or_init(|| Copies { text: text.into(), columns: columns.into() });
        }
    }

    /// Whether it can run as it is: its view and its settings are the session's.
    pub fn is_current(&self, session: &SessionState) -> bool {
        let statement_is_bound_to_nothing = matches!(self.bound.statement, BoundStatement::Empty);
        statement_is_bound_to_nothing
            || (session.sees(&self.view)
                && self.settings_key == *session.settings.binding_key()
                && self.temporary_schema == session.temporary_schema)
    }

    /// Refuses rows that a reader who expects this statement's columns would misread.
    pub(crate) fn require_columns(&self, columns: &[OutputColumn]) -> Result<(), Report> {
        let is_same = |(old, new): (&OutputColumn, &OutputColumn)| {
            old.name == new.name && old.ty.reported_oid() == new.ty.reported_oid()
        };
        let expected = self.columns();
        if expected.len() == columns.len() && expected.iter().zip(columns).all(is_same) {
            return Ok(());
        }
        Err(changed_result_type())
    }

    /// Whether its result is rows, be they without columns.
    pub fn returns_rows(&self) -> bool {
        let is_query = match &self.bound.statement {
            BoundStatement::Parts(parts) => matches!(*parts.main, BoundStatement::Query { .. }),
            other => matches!(other, BoundStatement::Query { .. }),
        };
        is_query || !self.columns.is_empty()
    }
}

/// The error for a statement whose columns have changed since it was prepared. Drivers prepare it
/// again.
pub fn changed_result_type() -> Report {
    Report::new(SqlState::FEATURE_NOT_SUPPORTED, "cached plan must not change result type")
        .with(|fields| fields.routine = Some(common::error::Routine::RevalidateCachedQuery))
}

/// The columns that RowDescription reports for a statement.
pub(crate) fn result_columns(statement: &BoundStatement) -> Vec<OutputColumn> {
    match statement {
        BoundStatement::Query { query, .. } => query.columns.clone(),
        BoundStatement::Insert(_)
        | BoundStatement::Update(_)
        | BoundStatement::Delete(_)
        | BoundStatement::Merge(_)
        | BoundStatement::Rules(_) => {
            statement.returning().map(|list| list.columns.clone()).unwrap_or_default()
        }
        BoundStatement::Parts(parts) => result_columns(&parts.main),
        BoundStatement::Call(call) => call.columns.clone(),
        other => utility_columns(other),
    }
}

/// The result columns of statements that are no queries.
fn utility_columns(statement: &BoundStatement) -> Vec<OutputColumn> {
    let text = |name: &str| OutputColumn {
        name: name.to_owned(),
        ty: Scalar::Text.into(),
        origin: None,
        collation: None,
        has_two_collations: false,
    };
    match statement {
        BoundStatement::Explain { format, .. } => explain::columns(*format),
        BoundStatement::Utility(tree) => match tree.as_ref() {
            Statement::Show(name) => match name.as_str() {
                "all" => vec![text("name"), text("setting"), text("description")],
                name => vec![text(Settings::reported_name(name).unwrap_or(name))],
            },
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}
