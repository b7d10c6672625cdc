//! Updatable views: DML on a simple view is applied to its base table.
//!
//! A view is simple when each of its rows is one row of one table, or of another simple view, and
//! at least one of its columns is a column of it. What it shows is then put down as expressions
//! over the table's row (`t.<i>`), and whatever a statement says of the view's columns is said of
//! these.

use std::sync::Arc;

use binder::schema::{
    CatalogView, CheckOption, ColumnInfo, InsteadOf, RelationInfo, RelationKind, ViewInfo,
};
use common::definitions::Stored;
use common::error::{ErrorKind, Report};
use common::sqlstate::SqlState;
use datafusion::logical_expr::{Expr, when};
use functions::context::{ParameterTypes, SessionSettings};
use functions::typed_expr::TypedExpr;
use tree::{Body, Expr as Tree, Item, Kind, Node, Query, Select, SourceKind, Span, Step};

use crate::accesses::AccessKind;
use crate::bound::{BoundReturning, ConflictAction, OnConflict};
use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::outer_references::substituted;
use crate::context::plan::Plan;
use crate::context::scope::{Scope, ScopeColumn, ScopeTable, row_scope, row_table};
use crate::dml::returning::is_present;
use crate::error::{CompileError, Result};
use crate::security::privileges::{ViewLevel, ViewPart, unrecorded};
use crate::security::target_uses::{TargetUses, columns_named};

/// What is done to a view's rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ViewChange {
    Insert,
    Update,
    Delete,
}

impl ViewChange {
    /// Whether triggers or rules of a view carry it out. A replica applies no rule of a view.
    pub(crate) fn is_instead_of(self, view: &ViewInfo, is_replica: bool) -> bool {
        let is_among = |instead: InsteadOf| match self {
            Self::Insert => instead.insert,
            Self::Update => instead.update,
            Self::Delete => instead.delete,
        };
        is_among(view.instead) || (!is_replica && is_among(view.replaced))
    }

    /// How the relation is accessed.
    pub(crate) fn access(self) -> AccessKind {
        match self {
            Self::Insert => AccessKind::Insert,
            Self::Update => AccessKind::Update,
            Self::Delete => AccessKind::Delete,
        }
    }

    /// 55000, with why the view cannot be changed through.
    fn refused(self, view: &str, why: &str) -> CompileError {
        let (what, command, rule) = match self {
            Self::Insert => ("insert into", "inserting into", "INSERT"),
            Self::Update => ("update", "updating", "UPDATE"),
            Self::Delete => ("delete from", "deleting from", "DELETE"),
        };
        let hint = format!(
            "To enable {command} the view, provide an INSTEAD OF {rule} trigger or an \
             unconditional ON {rule} DO INSTEAD rule."
        );
        Report::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("cannot {what} view \"{view}\""),
        )
        .with_detail(format!("{why} are not automatically updatable."))
        .with_hint(hint)
        .into()
    }
}

/// What a row that is written through a view must fulfil.
#[derive(Clone, Debug)]
pub(crate) struct ViewCheck {
    pub(crate) view: String,
    /// Over the table's columns, `t.<i>`.
    pub(crate) condition: Expr,
}

/// A column of a view over the row of the table.
struct ViewColumn {
    value: TypedExpr,
    /// The index of the table column that it refers to.
    position: Option<usize>,
}

/// A simple view as the target of DML on its table.
pub(crate) struct ViewTarget {
    /// The table. Each view's defaults replace those beneath it.
    pub(crate) base: Arc<RelationInfo>,
    /// The generated columns among those, by index, with the defaults that they have in the table.
    pub(crate) overridden: Vec<(usize, Option<Stored>)>,
    /// The view's columns, and the table's keys over them.
    pub(crate) shape: Arc<RelationInfo>,
    columns: Vec<ViewColumn>,

    /// What holds for the rows that the view shows, over `t.<i>`.
    pub(crate) conditions: Vec<(String, Expr)>,
    /// What new rows must fulfil.
    pub(crate) checks: Vec<ViewCheck>,
    /// The views, the innermost first.
    pub(crate) chain: Vec<ViewLevel>,
    /// For each view with `security_barrier`, how many of the innermost conditions it protects.
    barriers: Vec<usize>,
}

impl ViewTarget {
    /// The views through which a change goes, if any.
    pub(crate) fn levels(view: Option<&Self>) -> &[ViewLevel] {
        view.map(|view| view.chain.as_slice()).unwrap_or_default()
    }

    /// The table's column that a view's column is; 0A000 for one that is computed.
    pub(crate) fn position(&self, at: usize, change: ViewChange) -> Result<usize> {
        self.columns[at].position.ok_or_else(|| {
            let what = if change == ViewChange::Insert { "insert into" } else { "update" };
            let message = format!(
                "cannot {what} column \"{}\" of view \"{}\"",
                self.shape.columns[at].name, self.shape.name
            );
            let why = "View columns that are not columns of their base relation are not updatable.";
            Report::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(why).into()
        })
    }

    /// Whether the column is one of the table's.
    pub(crate) fn is_updatable(&self, at: usize) -> bool {
        self.columns.get(at).is_some_and(|column| column.position.is_some())
    }

    /// Maps the view's named targets to the table's columns.
    pub(crate) fn positions(&self, named: &[InsertTarget]) -> Result<Vec<InsertTarget>> {
        let position = |it: &InsertTarget| {
            Ok(InsertTarget { at: self.position(it.at, ViewChange::Insert)?, ..it.clone() })
        };
        let positions: Vec<InsertTarget> = named.iter().map(position).collect::<Result<_>>()?;
        self.refuse_twice(
            positions
                .iter()
                .filter(|position| position.steps.is_empty())
                .map(|position| position.at),
        )?;
        Ok(positions)
    }

    /// A column that the view shows twice takes one value.
    pub(crate) fn refuse_twice(&self, positions: impl Iterator<Item = usize>) -> Result<()> {
        let mut seen = std::collections::HashSet::new();
        for at in positions {
            if !seen.insert(at) {
                return Err(assigned_twice(&self.base.columns[at]));
            }
        }
        Ok(())
    }

    /// An expression over the view's row, over the table's.
    fn over_base(&self, expr: Expr) -> Result<Expr> {
        ["t", "excluded"].into_iter().try_fold(expr, |expr, qualifier| {
            let row = row_values(qualifier, &self.base);
            substituted(expr, qualifier, &self.over_scan(&row)?, &row)
        })
    }

    /// ON CONFLICT of an insertion into the view.
    pub(crate) fn conflict(
        &self,
        compiler: &Compiler<'_>,
        conflict: OnConflict,
    ) -> Result<OnConflict> {
        let ConflictAction::Update { assignments, filter, .. } = conflict.action else {
            return Ok(conflict);
        };
        let assigned = assignments.into_iter().map(|(at, value)| {
            Ok((self.position(at, ViewChange::Update)?, self.over_base(value)?))
        });
        let assignments: Vec<(usize, Expr)> = assigned.collect::<Result<_>>()?;
        self.refuse_twice(assignments.iter().map(|(at, _)| *at))?;
        let action = compiler.conflict_update(
            &self.base,
            assignments,
            None,
            filter.map(|filter| self.over_base(filter)).transpose()?,
        )?;
        Ok(OnConflict { action, ..conflict })
    }

    /// RETURNING of a change of the view's rows.
    pub(crate) fn returning(
        &self,
        compiler: &Compiler<'_>,
        mut returning: BoundReturning,
    ) -> Result<BoundReturning> {
        let values = returning.expressions.iter().zip(&returning.columns).map(|(value, column)| {
            let value = self.over_base(value.clone())?;
            let value = if returning.has_versions { self.over_versions(value)? } else { value };
            Ok(TypedExpr::new(value, column.ty))
        });
        let values = values.collect::<Result<_>>()?;
        let own: Vec<_> = self.base.columns.iter().map(|column| column.ty).collect();
        compiler.set_returned(&mut returning, values, &own).map(|()| returning)
    }

    /// [`Self::over_base`] for `old` and `new`. An absent row has NULL in computed columns too.
    fn over_versions(&self, mut expr: Expr) -> Result<Expr> {
        for (at, qualifier) in ["old", "new"].into_iter().enumerate() {
            let mut row = row_values(qualifier, &self.base);
            let mut values = self.over_scan(&row)?;
            for value in &mut values {
                value.expr = when(is_present(at).expr.is_not_null(), value.expr.clone()).end()?;
            }
            row.push(is_present(at));
            expr = substituted(expr, qualifier, &values, &row)?;
        }
        Ok(expr)
    }

    /// Gives the view's columns in the scope of a view above it their values over the table's row.
    fn show_in(&self, table: &mut ScopeTable) {
        for (column, of) in table.columns.iter_mut().zip(&self.columns) {
            column.value = of.value.clone();
        }
        for value in row_values("t", &self.base) {
            table.beneath.extend(value.expr.try_as_col().map(|at| (at.clone(), value.arrow())));
        }
    }

    /// The columns as values over a scan of the table.
    pub(crate) fn over_scan(&self, scanned: &[TypedExpr]) -> Result<Vec<TypedExpr>> {
        let columns = self.columns.iter();
        columns
            .map(|column| {
                let expr = of_scan(column.value.expr.clone(), scanned)?;
                let collation = column.value.collation.of_column();
                Ok(TypedExpr::new(expr, column.value.ty).collated(collation))
            })
            .collect()
    }

    /// The view's columns in place of the table's that were scanned.
    pub(crate) fn scope_table(
        &self,
        mut table: ScopeTable,
        scanned: &[TypedExpr],
    ) -> Result<ScopeTable> {
        table.beneath.extend(
            scanned
                .iter()
                .filter_map(|value| Some((value.expr.try_as_col()?.clone(), value.arrow()))),
        );
        let values = self.over_scan(scanned)?;
        let named = self.shape.columns.iter().zip(values).zip(1..);
        let columns = named.map(|((shown, value), position)| ScopeColumn {
            name: shown.name.clone(),
            arrow: value.ty.arrow(),
            value,
            origin: Some((self.shape.oid, position)),
        });
        let columns = columns.collect();
        Ok(ScopeTable { columns, attnums: Vec::new(), primary_key: Vec::new(), ..table })
    }

    /// The rows of a scan of the table that the view shows.
    pub(crate) fn shown(
        &self,
        compiler: &Compiler<'_>,
        plan: Plan,
        scanned: &[TypedExpr],
    ) -> Result<Plan> {
        self.conditions.iter().rev().zip(1..).try_fold(plan, |plan, ((_, condition), count)| {
            let plan = compiler.filter(plan, of_scan(condition.clone(), scanned)?)?;
            Ok(if self.barriers.contains(&count) { plan.behind_barrier() } else { plan })
        })
    }
}

/// The columns of a table's row, as `<qualifier>.<i>`.
pub(crate) fn row_values(qualifier: &str, info: &RelationInfo) -> Vec<TypedExpr> {
    let tables = row_scope(qualifier, &info.name, info).tables.into_iter();
    tables.flat_map(|table| table.columns).map(|column| column.value).collect()
}

fn of_scan(expr: Expr, scanned: &[TypedExpr]) -> Result<Expr> {
    substituted(expr, "t", scanned, scanned)
}

impl Compiler<'_> {
    /// A simple view as its table's rows, which can be locked; `None` for any other view.
    pub(crate) fn lockable_view(
        &self,
        info: &RelationInfo,
        view: &Arc<ViewInfo>,
    ) -> Result<Option<(Plan, ScopeTable)>> {
        let Ok(target) = self.view_target(info, view, ViewChange::Update) else { return Ok(None) };
        self.note_beneath(&target.chain, &TargetUses::of_lock(info.columns.len()));
        let (plan, table) = self.scan(&target.base)?;
        let own: Vec<TypedExpr> = table.columns.iter().map(|column| column.value.clone()).collect();
        let plan =
            self.beneath(Some(&target), || self.secured(plan, &table, &target.base, &['r', 'w']))?;
        let plan = target.shown(self, plan, &own)?;
        Ok(Some((plan, target.scope_table(table, &own)?)))
    }

    /// The table that a change of a view's rows changes.
    pub(crate) fn view_target(
        &self,
        info: &RelationInfo,
        view: &Arc<ViewInfo>,
        change: ViewChange,
    ) -> Result<ViewTarget> {
        let refused = |why: &str| change.refused(&info.name, why);
        self.in_view(info, view, |query| {
            let select = simple_query(query).map_err(refused)?;
            self.view_target_of(info, view, (query, select), change)
        })
    }

    fn view_target_of(
        &self,
        info: &RelationInfo,
        view: &ViewInfo,
        (query, select): (&Query, &Select),
        change: ViewChange,
    ) -> Result<ViewTarget> {
        const SINGLE: &str = "Views that do not select from a single table or view";
        let refused = |why: &str| change.refused(&info.name, why);
        let [item] = select.from.as_slice() else { return Err(refused(SINGLE)) };
        let SourceKind::Relation(relation, None) = item.first.kind else {
            return Err(refused(SINGLE));
        };
        if !item.joins.is_empty() {
            return Err(refused(SINGLE));
        }
        let inner = self.with_domain_defaults(self.relation(relation)?);
        let is_replica = self.settings.is_replica;
        let beneath = match (inner.kind, &inner.view) {
            (RelationKind::Table, _) => None,
            // Triggers change it: to this view it is a table.
            (RelationKind::View, Some(view)) if change.is_instead_of(view, is_replica) => None,
            (RelationKind::View, Some(view)) => Some(self.view_target(&inner, view, change)?),
            _ => return Err(refused(SINGLE)),
        };
        let item = &*item.first.item;
        let mut scope = Scope::from(unrecorded(row_table("t", item, &inner)));
        beneath.iter().for_each(|beneath| beneath.show_in(&mut scope.tables[0]));
        let mut base = beneath
            .as_ref()
            .map_or_else(|| Arc::clone(&inner), |beneath| Arc::clone(&beneath.base));
        let (values, parts) = self.view_columns(info, select, (item, &scope), change)?;
        let columns = positioned(values, &parts, &inner, beneath.as_ref());
        if change != ViewChange::Delete && columns.iter().all(|column| column.position.is_none()) {
            return Err(refused("Views that have no updatable columns"));
        }
        let mut overridden = beneath.as_ref().map(|it| it.overridden.clone()).unwrap_or_default();
        replace_defaults(&mut base, &mut overridden, &columns, info);
        let (condition, filter) = self.view_condition(select, (item, &scope))?;
        let mut conditions = Vec::from_iter(condition.map(|it| (info.name.clone(), it)));
        let inner_conditions =
            beneath.as_ref().map(|b| b.conditions.as_slice()).unwrap_or_default();
        let checks = view_checks(view, &conditions, beneath.as_ref());
        conditions.extend(inner_conditions.iter().cloned());
        let shape = Arc::new(shape(info, &base, &columns));
        let (mut chain, mut barriers) =
            beneath.map(|beneath| (beneath.chain, beneath.barriers)).unwrap_or_default();
        barriers.extend(view.is_barrier.then_some(conditions.len()));
        chain.push(ViewLevel {
            view: info.oid,
            through: self.through(),
            beneath: inner.oid,
            check_option: view.check_option,
            named: columns_named(item, Node::Query(query)),
            columns: parts,
            condition: filter,
        });
        Ok(ViewTarget { base, overridden, shape, columns, conditions, checks, chain, barriers })
    }

    /// The value of each column, and what it uses.
    fn view_columns(
        &self,
        info: &RelationInfo,
        select: &Select,
        (item, scope): (&Item, &Scope),
        change: ViewChange,
    ) -> Result<(Vec<TypedExpr>, Vec<ViewPart>)> {
        let env = Environment::new(scope, None, None, "SELECT");
        let explained = |error: CompileError| {
            let report = common::error::SqlError::report(&error);
            let is_misplaced = matches!(report.kind.as_deref(), Some(ErrorKind::InClause { .. }));
            match report.sqlstate {
                SqlState::GROUPING_ERROR => {
                    change.refused(&info.name, "Views that return aggregate functions")
                }
                SqlState::WINDOWING_ERROR => {
                    change.refused(&info.name, "Views that return window functions")
                }
                SqlState::FEATURE_NOT_SUPPORTED if is_misplaced => {
                    change.refused(&info.name, "Views that return set-returning functions")
                }
                _ => error,
            }
        };
        let (mut values, mut parts) = (Vec::new(), Vec::new());
        for output in &select.outputs {
            let compile = || self.select_list(std::slice::from_ref(output), &env);
            let (compiled, accesses) = self.apart(compile).map_err(explained)?;
            values.extend(compiled.into_iter().map(|output| output.value));
            let named = columns_named(item, Node::Expr(&output.value));
            parts.push(ViewPart { shown: shown_column(&output.value), named, accesses });
        }
        Ok((values, parts))
    }

    /// The condition of WHERE, and what it uses.
    fn view_condition(
        &self,
        select: &Select,
        (item, scope): (&Item, &Scope),
    ) -> Result<(Option<Expr>, ViewPart)> {
        let Some(tree) = &select.filter else { return Ok((None, ViewPart::default())) };
        let env = Environment::new(scope, None, None, "WHERE").filtering();
        let (condition, accesses) = self.apart(|| self.condition(tree, &env, "WHERE"))?;
        let named = columns_named(item, Node::Expr(tree));
        Ok((Some(condition), ViewPart { shown: None, named, accesses }))
    }
}

/// The column that a view's output shows unchanged. The tree decides, because a cast to another
/// type may compile to the bare column.
fn shown_column(value: &Tree) -> Option<i16> {
    match &value.kind {
        Kind::Column(column) => Some(column.number).filter(|number| *number > 0),
        Kind::Cast(inner, _) if inner.ty == value.ty => shown_column(inner),
        _ => None,
    }
}

/// Gives the table's columns the defaults of a `view`, and notes those that it generates itself.
fn replace_defaults(
    base: &mut Arc<RelationInfo>,
    overridden: &mut Vec<(usize, Option<Stored>)>,
    columns: &[ViewColumn],
    view: &RelationInfo,
) {
    for (column, shown) in columns.iter().zip(&view.columns) {
        let (Some(at), Some(default)) = (column.position, &shown.default) else { continue };
        let column = &mut Arc::make_mut(base).columns[at];
        let own = column.default.replace(default.clone());
        if column.generated.is_some() && overridden.iter().all(|(known, _)| *known != at) {
            overridden.push((at, own));
        }
    }
}

/// A view's columns over `inner`, each with the column of the table that it shows.
fn positioned(
    values: Vec<TypedExpr>,
    parts: &[ViewPart],
    inner: &RelationInfo,
    beneath: Option<&ViewTarget>,
) -> Vec<ViewColumn> {
    let position = |part: &ViewPart| {
        let at = inner.columns.iter().position(|column| Some(column.attnum) == part.shown)?;
        beneath.map_or(Some(at), |beneath| beneath.columns.get(at)?.position)
    };
    let column = |(value, part)| ViewColumn { value, position: position(part) };
    values.into_iter().zip(parts).map(column).collect()
}

/// The view as a relation with columns of its own and keys of the table.
fn shape(info: &RelationInfo, base: &RelationInfo, columns: &[ViewColumn]) -> RelationInfo {
    let mut shape =
        RelationInfo { unique_keys: base.unique_keys.clone(), view: None, ..info.clone() };
    shape.unique_keys.retain(|key| key.expressions.is_empty() && key.predicate.is_none());
    for (shown, column) in shape.columns.iter_mut().zip(columns) {
        // Keys name columns by their numbers; what is computed is in no key.
        shown.attnum = column.position.map_or(0, |at| base.columns[at].attnum);
        shown.generated = column.position.and_then(|at| base.columns[at].generated);
        shown.collation = column.value.collation.collation();
    }
    shape
}

/// The SELECT of a query that gives a row for each row that it reads; otherwise the obstacle.
fn simple_query(query: &Query) -> std::result::Result<&Select, &'static str> {
    let select = match &query.body {
        Body::Select(select) => select,
        Body::SetOperations { .. } => return Err("Views containing UNION, INTERSECT, or EXCEPT"),
        _ => return Err("Views that do not select from a single table or view"),
    };
    let forms = [
        (select.distinct.is_some(), "Views containing DISTINCT"),
        (!select.group_by.is_empty(), "Views containing GROUP BY"),
        (select.having.is_some(), "Views containing HAVING"),
        (query.with.is_some(), "Views containing WITH"),
        (query.is_limited(), "Views containing LIMIT or OFFSET"),
    ];
    match forms.iter().find(|(is_there, _)| *is_there) {
        Some((_, why)) => Err(why),
        None => Ok(select),
    }
}

/// What an INSERT writes to: a column, or a column in a row of it.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct InsertTarget {
    pub(crate) at: usize,
    /// What leads to a part of it.
    pub(crate) steps: Vec<Step>,
    /// Where it is named.
    pub(crate) span: Span,
}

pub(crate) fn assigned_twice(column: &ColumnInfo) -> CompileError {
    CompileError::new(
        SqlState::SYNTAX_ERROR,
        format!("multiple assignments to same column \"{}\"", column.name),
    )
}

/// Which of a view's columns can be updated; when rows cannot be changed through it, an error whose
/// detail says why.
pub fn updatable_columns(
    info: &RelationInfo,
    view: &dyn CatalogView,
    settings: &SessionSettings,
) -> Result<Vec<bool>> {
    let parameters = ParameterTypes::default();
    let compiler = Compiler::new(view, settings, &parameters, 0);
    let Some(query) = &info.view else { return Ok(Vec::new()) };
    let target = compiler.view_target(info, query, ViewChange::Update)?;
    Ok((0..info.columns.len()).map(|at| target.is_updatable(at)).collect())
}

/// The checks of a view's CHECK OPTION, and those of the view `beneath` it.
fn view_checks(
    view: &ViewInfo,
    conditions: &[(String, Expr)],
    beneath: Option<&ViewTarget>,
) -> Vec<ViewCheck> {
    let inner_conditions = beneath.map(|b| b.conditions.as_slice()).unwrap_or_default();
    let check = |(view, condition): &(String, Expr)| ViewCheck {
        view: view.clone(),
        condition: condition.clone(),
    };
    match view.check_option {
        // Those beneath are checked first.
        Some(CheckOption::Cascaded) => {
            inner_conditions.iter().rev().chain(conditions).map(check).collect()
        }
        Some(CheckOption::Local) => {
            let inner = beneath.map(|b| b.checks.clone()).unwrap_or_default();
            inner.into_iter().chain(conditions.iter().map(check)).collect()
        }
        None => beneath.map(|b| b.checks.clone()).unwrap_or_default(),
    }
}
