//! The definitions whose meaning a new or dropped cast would change.
//!
//! A stored tree has the two types of a conversion, and its cast is looked up when it is compiled.
//! So a cast can neither be dropped under a definition, nor replace the built-in conversion that
//! one uses. If a cast goes with its function, CASCADE drops the definitions too.

use std::sync::Arc;

use binder::cast_context;
use catalog::format_14::Defined;
use catalog::objects::operators::{self, Cast, CastMethod};
use catalog::objects::routines::Routine;
use catalog::state::changes::Change;
use common::datum::Datum;
use common::definitions::Stored;
use common::error::{Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::tasks::stack;
use common::types::SqlType;
use executor::session::SessionState;
use functions::context::{CastContext, ExprContext, ParameterTypes, SessionSettings};
use functions::resolve;
use schema::schema_view::SchemaView;
use tree::stored::decode;
use tree::{Assignment, Body, Compared, Expr, InsertedRows, Kind, MergeAction, Node, Query};

use crate::change::proposal::propose_now;
use crate::dependency::constant_dependents::described;
use crate::dependency::routine_dependents::{Removals, users};
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{describe_cast, describe_policy, describe_rule};
use crate::routine::callers::without_callers;

/// Checks the casts that a statement has created or dropped. Its changes follow the transaction's
/// first `earlier` ones, which gave `before`. Fails with 0A000 if a definition would change.
pub(crate) async fn follow(
    session: &mut SessionState,
    before: &SchemaView,
    earlier: usize,
    cascade: bool,
) -> Result<(), Report> {
    let changes = session.schema_changes.as_ref().map(|own| own.since(earlier));
    for change in changes.unwrap_or_default() {
        let (Change::DropCast(oid) | Change::PutCast(Cast { oid, .. })) = change else { continue };
        let old = before.state().casts().find(|cast| cast.oid == oid).cloned();
        let new = session.state().casts().find(|cast| cast.oid == oid).cloned();
        let is_new = new.is_some();
        // A cast of a domain is never used.
        let is_used = |cast: &Arc<Cast>| cast.from.alias_oid().or(cast.to.alias_oid()).is_none();
        let Some(cast) = old.xor(new).filter(is_used) else { continue };
        let changed = ChangedCast { cast, is_new };
        if let CastMethod::Function(function) = changed.cast.method
            && before.state().routine(function).is_some()
            && session.state().routine(function).is_none()
        {
            changed.drop_users(session, cascade).await?;
        }
        let is_restore = session.settings.show("check_function_bodies")? == "off";
        changed.refuse_users(&DdlContext::of(session), is_new && is_restore)?;
    }
    Ok(())
}

/// A cast that the statement has created or dropped.
struct ChangedCast {
    cast: Arc<Cast>,
    is_new: bool,
}

/// A place where a tree converts a value.
#[derive(Clone, Copy)]
struct Conversion {
    from: SqlType,
    /// This is `None` where the tree does not record the type.
    to: Option<SqlType>,
    context: CastContext,
}

impl ChangedCast {
    async fn drop_users(&self, session: &mut SessionState, cascade: bool) -> Result<(), Report> {
        let context = DdlContext::of(session);
        let name = describe_cast(&self.cast);
        // A definition that only may use the cast is not dropped, and so refuses the statement.
        let uses = |stored: &Stored| self.affects(stored, &context, false);
        let mut removals = Removals::default();
        removals.add_found(&context, users(&context, None, &uses), &name, None)?;
        let routines = context.state.routines().filter(|it| definitions_of(it).any(uses));
        let routines: Vec<Oid> = routines.map(|it| it.oid).collect();
        for oid in &routines {
            removals.add(*oid, described(&context, *oid), &name, Vec::new());
        }
        let changes = removals.decided(session, &name, cascade)?;
        if !changes.is_empty() {
            propose_now(session, &changes).await?;
        }
        for oid in routines {
            let context = DdlContext::of(session);
            let Some(routine) = context.state.routine(oid) else { continue };
            let mut changes = without_callers(session, &context, routine, true)?;
            changes.push(Change::DropRoutine(oid));
            propose_now(session, &changes).await?;
        }
        Ok(())
    }

    /// A dump may list a definition before the cast that it uses, but lists indexes after all
    /// casts. So a restore passes `only_indexes`.
    fn refuse_users(&self, context: &DdlContext, only_indexes: bool) -> Result<(), Report> {
        let state = &context.state;
        let uses = |stored: &Stored| self.affects(stored, context, !self.is_new);
        let mut found = Vec::new();
        macro_rules! search {
            ($objects:expr, |$it:ident| $name:expr) => {
                found.extend($objects.filter(|it| it.definitions().any(uses)).map(|$it| $name))
            };
        }
        search!(state.tables().flat_map(|it| state.indexes_of(it)), |it| described(
            context, it.oid
        ));
        if !only_indexes {
            search!(state.tables(), |it| described(context, it.oid));
            search!(state.views(), |it| described(context, it.oid));
            search!(state.all_user_types(), |it| described(context, it.oid));
            search!(state.policies(), |it| describe_policy(context, it));
            search!(state.rules(), |it| describe_rule(context, it));
            let routines = state.routines().filter(|it| definitions_of(it).any(uses));
            found.extend(routines.map(|it| described(context, it.oid)));
        }
        if found.is_empty() {
            return Ok(());
        }
        let verb = if self.is_new { "creating" } else { "dropping" };
        let cast = describe_cast(&self.cast);
        Err(Report::unsupported(format!("{verb} the {cast} under existing definitions"))
            .with_detail(format!("It would change the meaning of {}.", found.join(", ")))
            .with_hint("Drop these definitions first, and create them again afterwards."))
    }

    /// Whether a definition changes its meaning. With `if_possible`, that counts for a conversion
    /// whose target is not recorded.
    fn affects(&self, stored: &Stored, context: &DdlContext, if_possible: bool) -> bool {
        let Stored::Tree(stored) = stored else { return false };
        let Ok(decoded) = decode(stored, &context.settings.types) else { return false };
        Node::Expr(&decoded.tree).walk(|_| true).any(|node| {
            let conversions = match node {
                Node::Expr(value) if self.makes_ambiguous(value, &context.settings) => return true,
                Node::Expr(value) => conversions_of(value),
                Node::Query(query) => assignments_of(query, context),
                Node::Source(_) => return false,
            };
            conversions.into_iter().any(|it| (if_possible || it.to.is_some()) && self.changes(it))
        })
    }

    /// Whether a conversion, or that of its elements or fields, gets another result.
    fn changes(&self, conversion: Conversion) -> bool {
        let Conversion { from, to, context } = conversion;
        let cast = &self.cast;
        if is_same(from, cast.from) && to.is_none_or(|to| is_same(to, cast.to)) {
            let is_allowed = match cast.context {
                operators::CastContext::Implicit => true,
                operators::CastContext::Assignment => context >= CastContext::Assignment,
                operators::CastContext::Explicit => context == CastContext::Explicit,
            };
            if !is_allowed {
                // A new cast hides the built-in one even where it is not allowed itself.
                return self.is_new;
            }
            return cast.method != CastMethod::ThroughText || !self.is_built_in(context);
        }
        let inner = |from, to| stack::guarded(|| self.changes(Conversion { from, to, context }));
        if from.is_array && to.is_none_or(|to| to.is_array) {
            return inner(from.element(), to.map(SqlType::element));
        }
        let rows = from.row_definition().zip(to.and_then(|to| to.row_definition()));
        rows.is_some_and(|(from, to)| {
            let mut fields = from.visible().zip(to.visible());
            from.is_anonymous() && fields.any(|((_, a), (_, b))| inner(a.ty, Some(b.ty)))
        })
    }

    /// Whether the cast's types are converted through text without it.
    fn is_built_in(&self, context: CastContext) -> bool {
        let settings = SessionSettings::default();
        let cx = ExprContext { settings: &settings, parameters: &ParameterTypes::default() };
        resolve::cast(&cx, resolve::placeholder(0, self.cast.from), self.cast.to, context).is_ok()
    }

    /// Whether a new implicit cast leaves a built-in operator or function without a best overload.
    fn makes_ambiguous(&self, value: &Expr, settings: &SessionSettings) -> bool {
        let (name, operands) = match &value.kind {
            Kind::Operator(operator, operands) if operator.oid.is_none() => {
                (operator.symbol.as_str(), operands)
            }
            Kind::Call(call) if let Some(name) = call.built_in_name() => (name, &call.arguments),
            _ => return false,
        };
        if !self.is_new || !operands.iter().any(|it| is_same(it.ty, self.cast.from)) {
            return false;
        }
        let cx = ExprContext { settings, parameters: &ParameterTypes::default() };
        let operand = |it: &Expr| resolve::literal(&Datum::Null, it.ty);
        let resolved = match (&value.kind, operands.as_slice()) {
            (Kind::Operator(..), [left, right]) => {
                resolve::binary_operator(&cx, name, operand(left), operand(right))
            }
            _ => resolve::call(&cx, name, operands.iter().map(operand).collect(), false),
        };
        resolved.is_err_and(|error| error.sqlstate() == SqlState::AMBIGUOUS_FUNCTION)
    }
}

fn definitions_of(routine: &Routine) -> impl Iterator<Item = &Stored> {
    routine.definitions().chain(&routine.resolved)
}

fn is_same(one: SqlType, other: SqlType) -> bool {
    one.without_typmod() == other.without_typmod()
}

/// Returns the conversions of an expression's own operands. Not all of them have a node.
fn conversions_of(value: &Expr) -> Vec<Conversion> {
    let implicit = |from, to| Conversion { from, to, context: CastContext::Implicit };
    // An operator usually converts one operand to the type of the other, but need not.
    let compared = |(from, other): (SqlType, SqlType)| {
        let targets = (!is_same(from, other)).then_some([Some(other), None]);
        targets.into_iter().flatten().map(move |to| implicit(from, to))
    };
    match &value.kind {
        Kind::Cast(operand, kind) => {
            vec![Conversion { from: operand.ty, to: Some(value.ty), context: cast_context(*kind) }]
        }
        Kind::In { items, compared, .. } => {
            items.iter().take(1).map(|it| implicit(it.ty, Some(**compared))).collect()
        }
        Kind::Case(case) if let Some((operand, _)) = &case.operand => {
            case.conditions.iter().map(|it| (operand.ty, it.ty)).flat_map(compared).collect()
        }
        Kind::Comparison(it) => match &it.right {
            Compared::Only(query) | Compared::Any(query) | Compared::All(query) => {
                let pairs = query.columns().into_iter().zip(&it.left);
                pairs.map(|((_, ty), left)| (ty, left.ty)).flat_map(compared).collect()
            }
            Compared::Row(_) => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// Returns the conversions by which a statement assigns the columns of a query to its target.
fn assignments_of(query: &Query, context: &DdlContext) -> Vec<Conversion> {
    let Some(target) = query.target() else { return Vec::new() };
    let mut assigned = Vec::new();
    let mut lists = Vec::new();
    match &query.body {
        Body::Insert(insert) => {
            if let InsertedRows::Query(rows) = &insert.rows {
                assigned.push((&insert.columns, rows));
            }
            lists.extend(insert.on_conflict.iter().map(|it| &it.assignments));
        }
        Body::Update(update) => lists.push(&update.assignments),
        Body::Merge(merge) => {
            lists.extend(merge.clauses.iter().filter_map(|it| match &it.action {
                MergeAction::Update(list) => Some(list),
                _ => None,
            }))
        }
        _ => {}
    }
    for assignment in lists.into_iter().flatten() {
        if let Assignment::Row(columns, rows) = assignment {
            assigned.push((columns, rows));
        }
    }
    let row = context.settings.types.of_relation(target.relation.oid);
    let row = row.and_then(|it| it.value_type().row_definition());
    let mut conversions = Vec::new();
    for (columns, rows) in assigned {
        for (column, (_, from)) in columns.iter().zip(rows.columns()) {
            let position = usize::from(column.attnum.unsigned_abs()).saturating_sub(1);
            let to = row.and_then(|it| it.attributes.get(position)).map(|it| it.ty);
            let to = to.filter(|_| column.steps.is_empty());
            conversions.push(Conversion { from, to, context: CastContext::Assignment });
        }
    }
    conversions
}
