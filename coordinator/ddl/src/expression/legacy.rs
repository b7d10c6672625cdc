//! Converts the definitions that formats 1 to 13 have stored as text.
//!
//! A text and its tree mean the same, so no lock is needed, the order does not matter, and the
//! work can stop after any catalog change. A text that does not bind stays, with its error.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;

use batch::inverted::is_inverted;
use binder::Binder;
use binder::schema::CatalogView;
use catalog::definitions::Defined;
use catalog::objects::policies::Policy;
use catalog::objects::routines::{Routine, RoutineType};
use catalog::objects::rules::{Rule, RuleAction};
use catalog::objects::triggers::Trigger;
use catalog::objects::{Column, Index, IndexState, RowComputation, Table, View, ViewQuery};
use catalog::state::CatalogState;
use catalog::state::changes::{Change, RoleChange};
use common::definitions::Stored;
use common::error::Report;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use common::user_types::{UserType, UserTypeKind};
use compiler::NamedColumn;
use executor::session::SessionState;
use functions::context::{ParameterTypes, SessionSettings};
use futures::future::BoxFuture;
use schema::rules::{change_of, uses_of};
use schema::schema_view::{SchemaView, query_info};
use syntax::ast::Expr;
use syntax::statement::user_type::VALUE;
use tree::stored::encode_query;

use crate::expression::index_expression::{bound_again, transcoded};

/// The objects of one catalog change. A table counts as one with its indexes and descendants.
const BATCH: usize = 100;

/// Whether any definition is a text.
pub fn has_unconverted(state: &CatalogState) -> bool {
    state.tables().any(|it| it.has_text())
        || state.indexes().any(|it| it.has_text())
        || state.views().any(|it| it.has_text())
        || state.all_user_types().any(|it| it.has_text())
        || state.routines().any(|it| it.has_text())
        || state.policies().any(|it| it.has_text())
        || state.rules().any(|it| it.has_text())
}

/// For each definition that stays a text, the name of its object and its error.
type KeptTexts = Vec<(String, Report)>;

/// Converts those of the session's database. Returns how many it has converted, and those that
/// stay.
pub fn convert_definitions(
    session: &SessionState,
) -> BoxFuture<'_, Result<(usize, KeptTexts), Report>> {
    Box::pin(async move {
        let mut total = 0;
        loop {
            let converter = Converter::new(session);
            let (changes, base) = (converter.batch(), converter.view.state().version());
            if changes.is_empty() {
                return Ok((total, converter.kept.take()));
            }
            total += converter.converted.get();
            session.coordinator.propose(base, &changes).await?;
        }
    })
}

/// Whether a converted index has entries that its definition would now compute in another way.
pub(crate) fn has_outdated_code(index: &Index) -> bool {
    !index.has_text() && index.computations().any(RowComputation::has_old_code)
}

struct Converter {
    view: Arc<SchemaView>,
    settings: SessionSettings,
    converted: Cell<usize>,
    kept: RefCell<Vec<(String, Report)>>,
    /// The name of the object that is being converted.
    object: RefCell<String>,
}

impl Converter {
    fn new(session: &SessionState) -> Self {
        let (view, settings) = (session.view(), session.expression_settings().for_definition());
        Self {
            view,
            settings,
            converted: Cell::new(0),
            kept: RefCell::default(),
            object: RefCell::default(),
        }
    }

    fn batch(&self) -> Vec<Change> {
        let (state, mut seen) = (self.view.state(), BTreeSet::new());
        // A partition's indexes are found by their equal definitions, so they change together.
        let families = state.tables().filter(|it| it.parents.is_empty()).map(|root| {
            let mut family = [state.descendants(root.oid), vec![Arc::clone(root)]].concat();
            let is_busy = |it: &Arc<Table>| {
                it.mirroring.is_some() || state.pending_tables(it.oid).next().is_some()
            };
            let waits = family.iter().any(is_busy);
            family.retain(|it| !waits && seen.insert(it.oid));
            family.iter().flat_map(|it| self.table_and_indexes(it)).collect::<Vec<_>>()
        });
        let types =
            self.changed(state.all_user_types(), |it| self.domain(it)).map(Change::AlterType);
        let routines = self
            .changed(state.routines(), |it| self.routine(it))
            .map(|it| Change::PutRoutine(it.into()));
        let views = self.changed(state.views(), |it| self.view(it)).map(Change::PutView);
        let policies = self
            .changed(state.policies(), |it| self.policy(it))
            .map(|it| RoleChange::PutPolicy(it).into());
        let rules =
            self.changed(state.rules(), |it| self.rule(it)).map(|it| Change::PutRule(it.into()));
        let others =
            types.chain(routines).chain(views).chain(policies).chain(rules).map(|it| vec![it]);
        families.filter(|it| !it.is_empty()).chain(others).take(BATCH).flatten().collect()
    }

    /// The objects in which `convert` has converted something.
    fn changed<'a, T: Defined + Clone + 'a>(
        &self,
        all: impl IntoIterator<Item = &'a Arc<T>>,
        convert: impl Fn(&mut T),
    ) -> impl Iterator<Item = T> {
        all.into_iter().filter(|old| old.has_text()).filter_map(move |old| {
            let (mut new, before) = (T::clone(old), self.converted.get());
            convert(&mut new);
            (self.converted.get() > before).then_some(new)
        })
    }

    fn convert(
        &self,
        stored: &mut Stored,
        bind: impl Fn(Binder<'_>, &Stored) -> Result<Stored, Report>,
    ) {
        if !stored.is_text() {
            return;
        }
        match bind(Binder::new(&*self.view, &self.settings, &ParameterTypes::default()), stored) {
            Ok(tree) => {
                *stored = tree;
                self.converted.update(|count| count + 1);
            }
            Err(error) => self.kept.borrow_mut().push((self.object.borrow().clone(), error)),
        }
    }

    fn expressions<'a>(
        &self,
        all: impl IntoIterator<Item = &'a mut Stored>,
        columns: &[NamedColumn],
        ty: impl Into<Option<SqlType>> + Copy,
    ) {
        for stored in all {
            self.convert(stored, |binder, it| {
                binder.to_store(&Expr::stored(it), &compiler::one_row_of(columns), ty.into())
            });
        }
    }

    fn query(&self, query: &mut ViewQuery) {
        let info = query_info(query);
        self.convert(&mut query.definition, |binder, _| {
            encode_query(binder.view(&info)?.intact()?)
        });
    }

    fn triggers(&self, triggers: &mut [Trigger], relation: Oid, columns: &[NamedColumn]) {
        for stored in triggers.iter_mut().flat_map(|it| &mut it.condition) {
            let (rows, ty) = (compiler::trigger_rows(columns), Some(Scalar::Bool.into()));
            self.convert(stored, |binder, it| {
                binder.in_trigger(relation).to_store(&Expr::stored(it), &rows, ty)
            });
        }
    }

    fn table_and_indexes(&self, table: &Arc<Table>) -> Vec<Change> {
        let indexes = self.changed(self.view.state().indexes_of(table), |it| self.index(it, table));
        self.changed([table], |it| self.table(it))
            .map(Change::AlterTable)
            .chain(indexes.map(Change::AlterIndex))
            .collect()
    }

    fn table(&self, table: &mut Table) {
        self.object.replace(table.name.clone());
        let columns: Vec<_> = table.visible_columns().map(Column::named).collect();
        table.columns.iter_mut().for_each(|it| self.expressions(&mut it.default, &columns, it.ty));
        let filters = table.published.iter_mut().flat_map(|it| &mut it.filter);
        let conditions = table.checks.iter_mut().map(|it| &mut it.expression).chain(filters);
        self.expressions(conditions, &columns, SqlType::from(Scalar::Bool));
        self.triggers(&mut table.triggers, table.oid, &columns);
        table.materialized.iter_mut().for_each(|it| self.query(&mut it.query));
        let mut expiry = table.expiry_definition();
        self.expressions(&mut expiry, &columns, SqlType::from(Scalar::Timestamptz));
        table.hints.expiry = expiry.filter(|it| !it.is_text());
        // The rows are where the old code has sent them.
        for it in table.partition_key.iter_mut().flat_map(|key| &mut key.expressions) {
            self.expressions([&mut it.definition], &columns, it.ty);
            transcoded(it).into_iter().for_each(|code| it.code = code);
        }
    }

    /// An index whose code would be another one keeps the old, and is then rebuilt.
    fn index(&self, index: &mut Index, table: &Table) {
        self.object.replace(index.name.clone());
        let columns: Vec<_> = table.visible_columns().map(Column::named).collect();
        index
            .computations_mut()
            .for_each(|it| self.expressions([&mut it.definition], &columns, it.ty));
        let Some(codes) = index.computations().map(transcoded).collect::<Option<Vec<_>>>() else {
            return;
        };
        let can_be_rebuilt = (index.has_entries() || is_inverted(index))
            && index.state == IndexState::Ready
            && !table.is_declaratively_partitioned();
        let differs = |fresh: Index| fresh.computations().map(|it| &it.code).ne(&codes);
        if !(can_be_rebuilt
            && bound_again(index, &table.columns, &self.settings).is_ok_and(differs))
        {
            index.computations_mut().zip(codes).for_each(|(it, code)| it.code = code);
        }
    }

    fn view(&self, view: &mut View) {
        self.object.replace(view.name.clone());
        let columns: Vec<_> =
            view.columns.iter().map(|(name, ty)| (name.clone(), *ty, None)).collect();
        self.query(&mut view.query);
        self.triggers(&mut view.triggers, view.oid, &columns);
        view.defaults
            .iter_mut()
            .zip(&view.columns)
            .for_each(|(it, (_, ty))| self.expressions(it, &[], *ty));
    }

    fn domain(&self, ty: &mut UserType) {
        self.object.replace(ty.name.clone());
        let UserTypeKind::Domain(domain) = &mut ty.kind else { return };
        let checks = domain.checks.iter_mut().map(|it| &mut it.expression);
        self.expressions(
            checks,
            &[(VALUE.to_owned(), domain.base, None)],
            SqlType::from(Scalar::Bool),
        );
        self.expressions(&mut domain.default, &[], domain.base);
    }

    fn routine(&self, routine: &mut Routine) {
        self.object.replace(routine.name.clone());
        for argument in &mut routine.arguments {
            let ty = if let RoutineType::Value(ty) = argument.ty { Some(ty) } else { None };
            self.expressions(&mut argument.default, &[], ty);
        }
    }

    fn policy(&self, policy: &mut Policy) {
        self.object.replace(policy.name.clone());
        policy.using.iter_mut().chain(&mut policy.check).for_each(|it| self.query(it));
    }

    fn rule(&self, rule: &mut Rule) {
        self.object.replace(rule.name.clone());
        let Some(relation) = self.view.relation_of(rule.relation) else { return };
        let (uses, change) = (uses_of(&rule.uses), change_of(rule.event));
        let actions = rule.actions.iter_mut().filter_map(|action| match action {
            RuleAction::Statement(statement) => Some(statement),
            RuleAction::Notify { .. } => None,
        });
        for stored in actions.chain(&mut rule.condition) {
            self.convert(stored, |binder, it| {
                encode_query(binder.stored_action((it, &uses), &relation, change)?.intact()?)
            });
        }
    }
}
