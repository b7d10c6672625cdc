//! The statements that a coordinator has bound lately, by text.
//!
//! Clients that send the same text again and again, in the simple protocol too, pay for parsing and
//! binding once. The key holds what binding depends on besides the text and the catalog: the
//! database, the role, the search path, declared parameter types, and the settings that constants
//! are read with. An entry holds no catalog state. When it is first asked for after a change of the
//! catalog, its [`Dependencies`] determine whether it still holds.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use binder::expr::type_name::sql_type;
use catalog::dependencies::Dependencies;
use catalog::state::CatalogState;
use common::composites::{relation_of_row_type, version_of};
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use common::user_types::{Lookup, LookupLog};
use compiler::bound::BoundStatement;
use executor::literals::{declared_types, values};
use executor::prepared::{Binding, Prepared};
use executor::session::SessionState;
use executor::volatility::{depends_on_moment, inlines_a_moment, names_a_moment};
use quick_cache::sync::Cache;
use schema::schema_view::SchemaView;
use syntax::ast::{Kind, visit};
use syntax::literals::{self, Literal, Parameterised, Which};
use syntax::parse::{ParsedStatement, parse_statements};
use syntax::statement::Statement;
use types::format_settings::FormatSettings;

/// Statements that are kept of each kind.
const CACHED_MAX: usize = 4_096;
/// A text longer than this is not kept.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// The statements that a coordinator has bound lately. Each cache is sharded by its keys, and a hit
/// takes only a shared lock.
pub struct StatementCache {
    parsed: Cache<Arc<str>, Arc<[ParsedStatement]>>,
    by_key: Cache<CacheKey, Arc<Cached<Arc<Binding>>>>,
    /// Statements without their literals ([`syntax::literals`]); `None`: the literals are needed.
    parameterised: Cache<CacheKey, Arc<Cached<Option<Arc<Binding>>>>>,
}

impl Default for StatementCache {
    fn default() -> Self {
        Self {
            parsed: Cache::new(CACHED_MAX),
            by_key: Cache::new(CACHED_MAX),
            parameterised: Cache::new(CACHED_MAX),
        }
    }
}

/// A statement that was bound without its literals.
pub struct Templated {
    pub prepared: Arc<Prepared>,
    /// The values of the parameters that stand for the literals.
    pub values: Vec<Datum>,
    /// For [`SessionState::literals`].
    pub literals: Vec<Literal>,
}

#[derive(PartialEq, Eq, Hash)]
struct CacheKey {
    text: Arc<str>,
    database: Oid,
    settings: Arc<str>,
    /// The formats for its constants, if those of the settings would read them differently.
    literal_format: Option<String>,
    temporary_schema: Option<Arc<str>>,
    declared: Vec<Option<SqlType>>,
    /// The positions and versions of the domains among those, which equal their base types.
    domains: Vec<(usize, (u64, u64))>,
    /// A built-in statement can have the text of another statement, and yet bind differently.
    is_own: bool,
    ignores_rules: bool,
}

impl CacheKey {
    fn new(
        session: &SessionState,
        view: &SchemaView,
        text: Arc<str>,
        declared: Vec<Option<SqlType>>,
    ) -> Self {
        let domain = |(at, ty): (usize, &Option<SqlType>)| {
            ty.filter(|ty| ty.alias.is_some()).map(|ty| (at, version_of(ty)))
        };
        let domains = declared.iter().enumerate().filter_map(domain).collect();
        Self {
            text,
            database: view.state().own_database(),
            settings: Arc::clone(session.settings.binding_key()),
            literal_format: None,
            temporary_schema: session.temporary_schema.clone(),
            declared,
            domains,
            is_own: false,
            ignores_rules: false,
        }
    }

    /// A log for binding under this key. Versions of a row type are equal as keys, so a declared
    /// one counts as looked up.
    fn log(&self) -> Arc<LookupLog> {
        let log = LookupLog::default();
        self.declared
            .iter()
            .flatten()
            .filter_map(|ty| relation_of_row_type(ty.oid()))
            .for_each(|oid| log.add(Lookup::Relation(oid)));
        Arc::new(log)
    }
}

/// The outcome of binding, with what it depends on.
struct Cached<T> {
    outcome: T,
    dependencies: Dependencies,
    /// The stamp of the last state in which it was found to hold.
    checked: AtomicU64,
}

impl<T> Cached<T> {
    /// `None` when the catalog has changed while the statement was bound: parts of the outcome may
    /// then be of either state.
    fn new(
        session: &SessionState,
        view: &SchemaView,
        log: &LookupLog,
        binding: Option<&Binding>,
        outcome: T,
    ) -> Option<Arc<Self>> {
        let state = view.state();
        let writes = binding
            .is_none_or(|binding| !matches!(binding.bound.statement, BoundStatement::Query { .. }));
        let dependencies = Dependencies::new(state, log.close(), writes);
        (session.state().stamp() == state.stamp()).then(|| {
            Arc::new(Self { outcome, dependencies, checked: AtomicU64::new(state.stamp()) })
        })
    }

    fn holds_in(&self, state: &CatalogState) -> bool {
        if self.checked.load(Ordering::Relaxed) == state.stamp() {
            return true;
        }
        let holds = self.dependencies.hold_in(state);
        if holds {
            self.checked.store(state.stamp(), Ordering::Relaxed);
        }
        holds
    }
}

impl StatementCache {
    /// The statements of a text: from the cache where it is.
    pub fn get_or_parse(&self, text: &str) -> Result<Arc<[ParsedStatement]>, Report> {
        if text.len() > TEXT_BYTES_MAX {
            return Ok(parse_statements(text)?.into());
        }
        if let Some(found) = self.parsed.get(text) {
            return Ok(found);
        }
        let parsed: Arc<[ParsedStatement]> = parse_statements(text)?.into();
        if !parsed.iter().any(is_definition) {
            self.parsed.insert(text.into(), Arc::clone(&parsed));
        }
        Ok(parsed)
    }

    /// The statement, bound for this session: from the cache where it is.
    pub(crate) fn get_or_bind(
        &self,
        session: &SessionState,
        statement: &ParsedStatement,
        declared: Vec<Option<SqlType>>,
    ) -> Result<Arc<Prepared>, Report> {
        let text = statement.text();
        // The key is the text, without what a program's variables are.
        if !(1..=TEXT_BYTES_MAX).contains(&text.len())
            || statement.names.is_some()
            || is_definition(statement)
        {
            return Ok(Arc::new(Prepared::bind(session, statement, declared)?));
        }
        let view = session.view();
        let mut key = CacheKey::new(session, &view, statement.shared_text(), declared);
        key.is_own = statement.is_own;
        key.ignores_rules = statement.ignores_rules;
        let own = statement.literal_format.as_deref();
        key.literal_format = own
            .filter(|own| !own.reads_like(session.settings.format()))
            .map(|own| format!("{:?}", FormatSettings { transaction_micros: 0, ..*own }));
        let found = self.by_key.get(&key);
        if let Some(found) = found.filter(|found| found.holds_in(view.state())) {
            return Ok(Arc::new(Prepared::new(view, Arc::clone(&found.outcome))));
        }
        tracing::debug!(version = %view.state().version(), "statement cache miss");
        let log = key.log();
        let binding =
            Arc::new(Binding::new(session, &view, statement, key.declared.clone(), Some(&log))?);
        if let Some(cached) =
            Cached::new(session, &view, &log, Some(&binding), Arc::clone(&binding))
                .filter(|_| !depends_on_moment(text, &binding.bound, view.state()))
        {
            self.by_key.insert(key, cached);
        }
        Ok(Arc::new(Prepared::new(view, binding)))
    }

    /// The statement that a text is without its literals, with their values: from the cache where
    /// it is. `None` when the text must be taken as it is, be it only to say what is wrong with it.
    pub fn get_or_parameterise(&self, session: &SessionState, text: &str) -> Option<Templated> {
        match literals::parameterise(text, Which::All) {
            Some(all) if all.are_compared => self.of_template(session, all),
            all => {
                let by_key = all.and_then(|all| self.of_template(session, all));
                by_key.or_else(|| {
                    self.of_template(session, literals::parameterise(text, Which::Compared)?)
                })
            }
        }
    }

    fn of_template(
        &self,
        session: &SessionState,
        parameterised: Parameterised,
    ) -> Option<Templated> {
        let view = session.view();
        let key = CacheKey::new(
            session,
            &view,
            parameterised.template.as_str().into(),
            declared_types(&parameterised.literals),
        );
        let known = self.parameterised.get(&key);
        let binding = match known.filter(|known| known.holds_in(view.state())) {
            Some(known) => known.outcome.clone(),
            None => {
                tracing::debug!(version = %view.state().version(), "statement cache miss");
                let log = key.log();
                let binding =
                    bind_parameterised(session, &view, &key, &log, parameterised.are_compared);
                if let Some(cached) =
                    Cached::new(session, &view, &log, binding.as_deref(), binding.clone())
                {
                    self.parameterised.insert(key, cached);
                }
                binding
            }
        }?;
        let prepared = Arc::new(Prepared::new(view, binding));
        let literals = parameterised.literals;
        let values = values(session, &literals, &prepared.bound.parameters).ok()?;
        Some(Templated { prepared, values, literals })
    }
}

/// Binds a text without literals; `None` unless it is a read or change by key, or looks rows up by
/// values that `are_compared`.
fn bind_parameterised(
    session: &SessionState,
    view: &Arc<SchemaView>,
    key: &CacheKey,
    log: &Arc<LookupLog>,
    are_compared: bool,
) -> Option<Arc<Binding>> {
    let parsed = parse_statements(&key.text).ok()?;
    let [statement] = parsed.as_slice() else { return None };
    if casts_string_by_call(session, statement, &key.declared) {
        return None;
    }
    let binding =
        Arc::new(Binding::new(session, view, statement, key.declared.clone(), Some(log)).ok()?);
    let looks_up = || {
        are_compared
            && !names_a_moment(&key.text)
            && Prepared::new(Arc::clone(view), Arc::clone(&binding)).looks_rows_up(session)
    };
    // A literal is read by the fields of its interval, as '1' for `interval year`; a parameter is
    // not.
    let serves = binding.bound.parameters.iter().all(|ty| ty.scalar != Scalar::Interval)
        && binding.denied.is_none()
        && !inlines_a_moment(&binding.bound, view.state())
        && statement.notices.is_empty()
        && binding.bound.parameters.len() == key.declared.len()
        && (binding.is_by_key() || looks_up());
    serves.then_some(binding)
}

/// Whether a string that became a parameter is the only argument of a call that names a type.
/// `date('…')` reads its literal as a date, whereas `date($1)` chooses among the functions of that
/// name.
fn casts_string_by_call(
    session: &SessionState,
    statement: &ParsedStatement,
    declared: &[Option<SqlType>],
) -> bool {
    let Statement::Query(query) = &*statement.tree else { return false };
    visit::any(&**query, |expr| {
        let Kind::Call(call) = &expr.kind else { return false };
        let [only] = call.arguments.as_slice() else { return false };
        let Kind::Parameter(number) = only.value.kind else { return false };
        declared.get(number.wrapping_sub(1)).is_some_and(Option::is_none)
            && sql_type(&call.name.clone().into(), &session.expression_settings()).is_ok()
    })
}

/// Whether it is DDL, which is seldom sent twice and has large syntax trees: it would only push
/// other statements out.
fn is_definition(statement: &ParsedStatement) -> bool {
    use syntax::statement::Statement as S;
    matches!(
        *statement.tree,
        S::CreateTable(_)
            | S::CreateIndex(_)
            | S::CreateView(_)
            | S::CreateSchema(_)
            | S::CreateSequence { .. }
            | S::AlterSequence { .. }
            | S::AlterTable(_)
            | S::RenameSchema { .. }
            | S::Refresh { .. }
            | S::Drop(_)
            | S::Comment { .. }
            | S::Type(_)
            | S::Trigger(_)
            | S::Role(_)
            | S::Statistics(_)
            | S::Extension(_)
            | S::Publication(_)
            | S::Subscription(_)
            | S::Database(_)
            | S::Routine(_)
    )
}
