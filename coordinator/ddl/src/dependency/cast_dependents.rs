//! The definitions whose meaning a new or dropped cast would change.
//!
//! A stored tree has the two types of a conversion, and its cast is looked up when it is compiled.
//! So a cast can neither be dropped under a definition, nor replace the built-in conversion that
//! one uses. If a cast goes with its function, CASCADE drops the definitions too.

use std::collections::HashMap;
use std::sync::Arc;

use binder::cast_context;
use catalog::definitions::Defined;
use catalog::objects::operators::{self, Cast, CastMethod};
use catalog::objects::routines::RoutineType;
use catalog::state::changes::Change;
use common::composites::{RowDefinition, RowType};
use common::datum::Datum;
use common::definitions::Stored;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::tasks::stack;
use common::types::{Scalar, SqlType};
use executor::session::SessionState;
use functions::context::{CastContext, ExprContext, ParameterTypes, SessionSettings};
use functions::resolve;
use tree::{Assignment, Body, Compared, Expr, InsertedRows, Kind, MergeAction, Node, Query};

use crate::dependency::constant_dependents::described;
use crate::dependency::remaining_callers::{LostObject, definitions_of, tree_of};
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::{describe_cast, describe_policy, describe_rule};

/// Checks the casts that `changes` have created in the catalog `before`, or dropped from it. Fails
/// with 0A000 if a definition would change.
pub(crate) async fn follow(
    session: &mut SessionState,
    before: &DdlContext,
    changes: &[Change],
    cascade: bool,
) -> Result<(), Report> {
    for change in changes {
        let (Change::DropCast(oid) | Change::PutCast(Cast { oid, .. })) = *change else { continue };
        let old = before.state.casts().find(|cast| cast.oid == oid).cloned();
        let new = session.state().casts().find(|cast| cast.oid == oid).cloned();
        let is_new = new.is_some();
        // A cast of a domain is never used.
        let is_used = |cast: &Arc<Cast>| cast.from.alias_oid().or(cast.to.alias_oid()).is_none();
        let Some(cast) = old.xor(new).filter(is_used) else { continue };
        let changed = ChangedCast { cast, is_new };
        if let CastMethod::Function(function) = changed.cast.method
            && before.state.routine(function).is_some()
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

/// A search through the definitions of one state of the catalog.
struct Search<'c> {
    context: &'c DdlContext,
    /// A conversion whose target is not recorded counts as a use.
    if_possible: bool,
    /// The type that a definition's value is assigned to, by the definition's address.
    results: HashMap<usize, SqlType>,
}

impl<'c> Search<'c> {
    fn new(context: &'c DdlContext, if_possible: bool) -> Self {
        let state = &context.state;
        let boolean = SqlType::from(Scalar::Bool);
        let mut results = HashMap::new();
        let mut add = |stored: Option<&Stored>, ty: SqlType| {
            results.extend(stored.map(|it| (std::ptr::from_ref(it).addr(), ty)));
        };
        for table in state.tables() {
            table.columns.iter().for_each(|it| add(it.default.as_ref(), it.ty));
            table.checks.iter().for_each(|it| add(Some(&it.expression), boolean));
            table.triggers.iter().for_each(|it| add(it.condition.as_ref(), boolean));
            for index in state.indexes_of(table) {
                add(index.predicate.as_ref().map(|it| &it.definition), boolean);
            }
        }
        for view in state.views() {
            view.defaults.iter().zip(&view.columns).for_each(|(it, of)| add(it.as_ref(), of.1));
        }
        for domain in state.all_user_types().filter_map(|it| it.domain()) {
            add(domain.default.as_ref(), domain.base);
            domain.checks.iter().for_each(|it| add(Some(&it.expression), boolean));
        }
        for routine in state.routines() {
            let defaults = routine.arguments.iter().map(|it| (it.default.as_ref(), &it.ty));
            for (stored, ty) in defaults.chain([(routine.resolved.last(), &routine.result)]) {
                if let RoutineType::Value(ty) = ty {
                    add(stored, *ty);
                }
            }
        }
        Self { context, if_possible, results }
    }
}

impl ChangedCast {
    async fn drop_users(&self, session: &mut SessionState, cascade: bool) -> Result<(), Report> {
        let context = DdlContext::of(session);
        // A definition that only may use the cast is not dropped, and so refuses the statement.
        let search = Search::new(&context, false);
        let is_used_by = &|stored: &Stored| self.affects(stored, &search);
        let lost = LostObject { name: describe_cast(&self.cast), oid: None, is_used_by };
        lost.drop_users(session, &context, cascade).await
    }

    /// A dump may list a domain or a routine before the cast that it uses, so these do not count
    /// in a restore.
    fn refuse_users(&self, context: &DdlContext, is_restore: bool) -> Result<(), Report> {
        let state = &context.state;
        let search = Search::new(context, !self.is_new);
        let uses = |stored: &Stored| self.affects(stored, &search);
        let mut found = Vec::new();
        macro_rules! search {
            ($objects:expr, |$it:ident| $name:expr) => {
                found.extend($objects.filter(|it| it.definitions().any(uses)).map(|$it| $name))
            };
        }
        search!(state.tables().flat_map(|it| state.indexes_of(it)), |it| described(
            context, it.oid
        ));
        search!(state.tables(), |it| described(context, it.oid));
        search!(state.views(), |it| described(context, it.oid));
        search!(state.policies(), |it| describe_policy(context, it));
        search!(state.rules(), |it| describe_rule(context, it));
        if !is_restore {
            search!(state.all_user_types(), |it| described(context, it.oid));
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

    /// Whether a definition changes its meaning.
    fn affects(&self, stored: &Stored, search: &Search<'_>) -> bool {
        let Search { context, if_possible, .. } = *search;
        let Some(tree) = tree_of(stored, context) else { return false };
        if let Some(to) = search.results.get(&std::ptr::from_ref(stored).addr())
            && self.changes(result_of(&tree, *to))
        {
            return true;
        }
        Node::Expr(&tree).walk(|_| true).any(|node| {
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

fn is_same(one: SqlType, other: SqlType) -> bool {
    one.without_typmod() == other.without_typmod()
}

/// Returns the conversion that assigns the value of a definition to the type `to`.
fn result_of(root: &Expr, to: SqlType) -> Conversion {
    let from = match &root.kind {
        Kind::Subquery(query) => match query.columns().as_slice() {
            [(_, only)] => *only,
            all => {
                let columns = all.iter().map(|(name, ty)| ((*name).to_owned(), *ty));
                Scalar::Row(RowType::intern(RowDefinition::anonymous(columns))).into()
            }
        },
        _ => root.ty,
    };
    Conversion { from, to: Some(to), context: CastContext::Assignment }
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
