//! Checks of a row as its BEFORE triggers have left it: policies, and the CHECK OPTION of views.

use std::collections::HashSet;
use std::sync::Arc;

use batch::row_expression::RowExpression;
use catalog::objects::routines::Volatility;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::row::encode_row;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use compiler::bound::{RowCheck, RowCheckKind};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::Expr;
use functions::effects::{has_subquery, waits};
use functions::routines::as_call;
use parking_lot::Mutex;
use schema::target_tree::Member;

use crate::read::local_rows::PlanInputs;
use crate::routine_calls::expression::session_config;
use crate::routine_calls::{answering, with_calls};
use crate::session::SessionState;
use crate::session::definer::AsOwner;

/// How many passed inputs a check remembers, and the size of the largest.
const PASSED_MAX: usize = 4_096;
const PASSED_BYTES_MAX: usize = 256;

/// The checks of one execution of a statement.
#[derive(Default)]
pub(crate) struct RowChecks<'a> {
    checks: Vec<Check<'a>>,
    /// See [`compiler::bound::BoundInsert::copied`].
    copied: &'a [String],
}

struct Check<'a> {
    bound: &'a RowCheck,
    given: &'a PlanInputs<'a>,
    types: Vec<SqlType>,
    /// `None`: it takes its plan.
    expression: Option<(Arc<RowExpression>, Option<Arc<ConfigOptions>>)>,
    /// The values of its columns for which the plan need not run again; `None` if it is volatile.
    passed: Option<Mutex<HashSet<Vec<u8>>>>,
}

impl<'a> RowChecks<'a> {
    pub(crate) fn new(
        session: &SessionState,
        types: &[SqlType],
        checks: &'a [RowCheck],
        given: &'a PlanInputs<'a>,
    ) -> Result<Self, Report> {
        let check = |bound| Check::new(session, bound, types.to_vec(), given);
        Ok(Self { checks: checks.iter().map(check).collect::<Result<_, _>>()?, copied: &[] })
    }

    /// The same for an INSERT that copies the values of these columns.
    pub(crate) fn copying(self, copied: &'a [String]) -> Self {
        Self { copied, ..self }
    }

    /// Fills in the generated columns of a visible row. Then checks the policies of a kind, and
    /// after them the table's constraints.
    pub(crate) async fn complete(
        &self,
        session: &mut SessionState,
        member: &Member,
        kind: &RowCheckKind,
        visible: &mut [Datum],
    ) -> Result<(), Report> {
        let target = &member.target;
        let session = &mut *AsOwner::for_row(session, target.table.oid)?;
        self.generate_and_admit(session, member, kind, visible).await?;
        let options = session.check_options(target);
        answering(session, target, |format| {
            target.check(visible, self.copied, format, options.as_ref())
        })
        .await
    }

    /// The same for the new form of the stored row `old`.
    pub(crate) async fn complete_update(
        &self,
        session: &mut SessionState,
        member: &Member,
        old: &[Datum],
        visible: &mut [Datum],
    ) -> Result<(), Report> {
        let target = &member.target;
        let session = &mut *AsOwner::for_row(session, target.table.oid)?;
        self.generate_and_admit(session, member, &RowCheckKind::Updated, visible).await?;
        let options = session.check_options(target);
        answering(session, target, |format| {
            target.check_update(old, visible, format, options.as_ref())
        })
        .await
    }

    async fn generate_and_admit(
        &self,
        session: &mut SessionState,
        member: &Member,
        kind: &RowCheckKind,
        visible: &mut [Datum],
    ) -> Result<(), Report> {
        let target = &member.target;
        answering(session, target, |_| target.generate(visible)).await?;
        for check in &self.checks {
            if check.bound.kind == *kind
                && !Box::pin(check.holds(session, member.shown(visible.to_vec()))).await?
            {
                return Err(Report::internal("a policy has neither passed nor refused a row"));
            }
        }
        Ok(())
    }

    /// 44000 for a visible row that a view with CHECK OPTION would not show.
    pub(crate) async fn check_views(
        &self,
        session: &mut SessionState,
        member: &Member,
        visible: &[Datum],
    ) -> Result<(), Report> {
        if self.checks.is_empty() {
            return Ok(());
        }
        let (target, row) = (&member.target, member.shown(visible.to_vec()));
        let Some(report) = Box::pin(self.view_violation(session, &row)).await? else {
            return Ok(());
        };
        let shown = target.failing_row(visible, session.settings.format());
        Err(target.named(report, None).with_violation(shown))
    }

    /// That error without its detail, for a row of the named relation.
    pub(crate) async fn view_violation(
        &self,
        session: &mut SessionState,
        row: &[Datum],
    ) -> Result<Option<Report>, Report> {
        for check in &self.checks {
            let RowCheckKind::View(view) = &check.bound.kind else { continue };
            if !Box::pin(check.holds(session, row.to_vec())).await? {
                let message = format!("new row violates check option for view \"{view}\"");
                return Ok(Some(Report::new(SqlState::WITH_CHECK_OPTION_VIOLATION, message)));
            }
        }
        Ok(None)
    }
}

impl<'a> Check<'a> {
    fn new(
        session: &SessionState,
        bound: &'a RowCheck,
        types: Vec<SqlType>,
        given: &'a PlanInputs<'a>,
    ) -> Result<Self, Report> {
        let (view, condition) = (&given.prepared.view, &bound.condition);
        if !has_subquery(condition) && !waits(condition) {
            let compiled =
                given.prepared.expressions.condition(session, view, condition, &types)?;
            let expression = (compiled, session_config(session, view));
            return Ok(Self { bound, given, types, expression: Some(expression), passed: None });
        }
        let is_volatile = |part: &Expr| match as_call(part) {
            Some(call) => view
                .state()
                .routine(call.invocation.oid)
                .is_none_or(|routine| routine.volatility == Volatility::Volatile),
            None => part.is_volatile_node() && !functions::is_required_row(part),
        };
        let passed = (!bound.plan.query().has_part(is_volatile)).then(Mutex::default);
        Ok(Self { bound, given, types, expression: None, passed })
    }

    /// Whether it holds for a row of the named table.
    async fn holds(&self, session: &mut SessionState, row: Vec<Datum>) -> Result<bool, Report> {
        if let Some((expression, config)) = &self.expression {
            let value =
                with_calls(session, |_| expression.evaluate_in(config.as_ref(), &[&row], &[]));
            return Ok(value.await? == Datum::Bool(true));
        }
        let (types, values): (Vec<SqlType>, Vec<Datum>) =
            self.bound.columns.iter().map(|&at| (self.types[at], row[at].clone())).unzip();
        let mut input = Vec::new();
        encode_row(&types, &values, &mut input).map_err(|error| error.report())?;
        let passed = self.passed.as_ref().filter(|_| input.len() <= PASSED_BYTES_MAX);
        if passed.is_some_and(|passed| passed.lock().contains(&input)) {
            return Ok(true);
        }
        let answer = self
            .given
            .over_written(session, &self.bound.plan, (&self.types, &[row]), &[Scalar::Bool.into()])
            .await?;
        let holds = answer.first().and_then(|row| row.first()) == Some(&Datum::Bool(true));
        if let Some(passed) = passed.filter(|_| holds) {
            let mut passed = passed.lock();
            if passed.len() >= PASSED_MAX {
                passed.clear();
            }
            passed.insert(input);
        }
        Ok(holds)
    }
}
