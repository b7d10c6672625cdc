//! Set-returning functions: in FROM, and in the select list.
//!
//! A call gives each row a list; unnesting makes rows of it. Several lists beside each other are
//! padded with NULLs to the longest.

use std::sync::Arc;

use binder::expr::call::arranged;
use common::composites::RowType;
use common::types::{Scalar, SqlType};
use datafusion::common::TableReference;
use datafusion::logical_expr::Expr;
use functions::resolve::{self, SetReturning};
use functions::typed_expr::TypedExpr;
use logical::RowSource;
use tree::{Call, Function, Item, SourceKind};

use crate::context::Compiler;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::placeholders::{IN_FROM, SET, placeholders, replace_placeholders};
use crate::context::plan::{Plan, one_row};
use crate::context::relation::{Output, Relation, name_columns};
use crate::context::scope::{ScopeTable, Source};
use crate::error::Result;
use crate::query::from_clause::scope_columns;
use crate::query::series::{Series, SeriesTable};

/// A function in FROM, or those of ROWS FROM.
pub(crate) struct FunctionItem<'t> {
    pub(crate) calls: &'t [tree::FromCall],
    pub(crate) item: &'t Item,
    pub(crate) with_ordinality: bool,
}

/// One function of a FROM item, compiled.
struct FromCall {
    set: SetReturning,
    /// The types of its column definition list, unless the set has checked their domains.
    definitions: Vec<SqlType>,
}

impl<'t> FunctionItem<'t> {
    /// The call of a FROM item, when it is one.
    pub(crate) fn of(source: &'t tree::Source) -> Option<Self> {
        let SourceKind::Functions { calls, with_ordinality, .. } = &source.kind else {
            return None;
        };
        Some(Self { calls, item: &source.item, with_ordinality: *with_ordinality })
    }
}

impl Compiler<'_> {
    /// A function in FROM, over each row of what stands left of it. `keeps_left`: a row for which
    /// it gives nothing stays, with NULLs.
    pub(crate) fn function_item(
        &self,
        left: Source,
        item: &FunctionItem<'_>,
        keeps_left: bool,
        around: (Option<&Environment<'_>>, Option<&Ctes<'_>>),
    ) -> Result<Source> {
        let (outer, ctes) = around;
        let env = Environment::new(&left.scope, outer, ctes, IN_FROM);
        let mut calls = Vec::with_capacity(item.calls.len());
        for call in item.calls {
            calls.extend(self.calls_of(call, &env).map_err(|error| error.at(call.call.span))?);
        }
        let mut sets: Vec<SetReturning> = calls.iter().map(|call| call.set.clone()).collect();
        let mut plan = left.plan;
        if item.with_ordinality {
            // Counting a set's rows is no second call.
            for set in &mut sets {
                (plan, set.expr) = self.extend(plan, set.expr.clone())?;
            }
            sets.push(resolve::ordinality(&sets));
        }
        let (plan, results) = self.unnest(plan, sets, keeps_left)?;
        let mut results = results.into_iter();
        let mut outputs = Vec::new();
        for call in &calls {
            outputs.extend(self.columns_of_call(
                call,
                results.by_ref().take(call.set.columns.len()).collect(),
                !keeps_left,
            )?);
        }
        outputs.extend(results);
        name_columns(&mut outputs, item.item);

        let (plan, columns) = self.put_beside(plan, outputs)?;
        let relation = Relation { plan, columns };
        let (mut scope, table) = (left.scope, ScopeTable::of(item.item, scope_columns(&relation)));
        scope.tables.push(ScopeTable { optional: keeps_left, ..table });
        Ok(Source { plan: relation.plan, scope })
    }

    /// One function of a FROM item. `unnest(a, b)` is one call for each argument.
    fn calls_of(&self, item: &tree::FromCall, env: &Environment<'_>) -> Result<Vec<FromCall>> {
        let (cx, record) = (self.cx(), (!item.definitions.is_empty()).then_some(item.call.ty));
        let name = item.call.as_call().and_then(Call::built_in_name).unwrap_or_default();
        let args = |call: &Call| self.all(&call.arguments, env);
        let mut sets = match item.call.as_call() {
            Some(call @ Call { function: Function::User(function), .. }) => {
                let found = self.routine_call(function, args(call)?, record)?;
                vec![if found.routine.returns_set {
                    found.into_set()
                } else {
                    resolve::set_of_one(found.value)
                }]
            }
            Some(call) if record.is_some() && resolve::is_defined_record_set(name) => {
                vec![resolve::defined_record_set(
                    &cx,
                    name,
                    &args(call)?,
                    item.definitions.clone(),
                )?]
            }
            Some(call) if name == "unnest" => args(call)?
                .into_iter()
                .map(|it| resolve::set_returning(&cx, name, vec![it]))
                .collect::<Result<_, _>>()?,
            Some(call) if resolve::is_set_returning(name, cx.extensions()) => {
                vec![resolve::set_returning(&cx, name, arranged(name, &call.names, args(call)?)?)?]
            }
            _ => vec![resolve::set_of_one(self.expression(&item.call, env)?)],
        };
        for set in &mut sets {
            self.note_changed_settings(&set.expr);
            if let ([(_, ty)], Some(record)) = (&mut *set.columns, record)
                && !set.of_records
                && !name.is_empty()
            {
                *ty = with_domains(record);
            }
        }
        let is_populated = resolve::is_defined_record_set(name)
            || name.ends_with("_populate_recordset")
            || name.ends_with("_populate_record") && record.is_some();
        let checked = |set: SetReturning| {
            if is_populated {
                return Ok(FromCall { set: self.set_in_domain(set)?, definitions: Vec::new() });
            }
            Ok(FromCall { set, definitions: item.definitions.iter().map(|(_, ty)| *ty).collect() })
        };
        sets.into_iter().map(checked).collect()
    }

    /// What FROM shows of a call's results: of rows, their columns. With `checks` they fulfil the
    /// conditions of their domains.
    fn columns_of_call(
        &self,
        call: &FromCall,
        mut columns: Vec<Output>,
        checks: bool,
    ) -> Result<Vec<Output>> {
        if let ([only], false) = (columns.as_slice(), call.set.of_records)
            && only.value.ty.row_definition().is_some()
        {
            columns = crate::expr::rows::row_outputs(&only.value)?;
        }
        for (column, ty) in columns.iter_mut().zip(&call.definitions).filter(|_| checks) {
            column.value = self.in_domain(column.value.clone(), *ty)?;
        }
        Ok(columns)
    }

    /// The elements of an array as the rows of a query.
    pub(crate) fn elements_of(&self, array: TypedExpr) -> Result<Relation> {
        let (plan, columns) = self.unnest(
            one_row(),
            vec![resolve::set_returning(&self.cx(), "unnest", vec![array])?],
            false,
        )?;
        Ok(Relation { plan, columns })
    }

    /// A long series: a scan that makes its numbers.
    fn series(&self, series: Series, ty: SqlType) -> (Plan, Vec<Output>) {
        let source = RowSource::Provider(Arc::new(SeriesTable::new(series, "generate_series")));
        let plan = self.scan_plan(&source, &TableReference::bare(self.unique("r")));
        let value = TypedExpr::new(Expr::Column(plan.columns[0].name.clone()), ty);
        (plan, vec![Output { name: String::new(), value, origin: None }])
    }

    /// The sets of a select list; the result of each, in order. A set whose arguments name
    /// another's result is unnested after that one.
    pub(crate) fn unnest_select_list(
        &self,
        plan: Plan,
        sets: Vec<SetReturning>,
    ) -> Result<(Plan, Vec<Expr>)> {
        let mut plan = plan;
        let mut results: Vec<Option<Expr>> = vec![None; sets.len()];
        while results.iter().any(Option::is_none) {
            let is_ready = |set: &SetReturning| {
                placeholders(&set.expr.expr, SET)
                    .iter()
                    .all(|at| results.get(*at).is_some_and(Option::is_some))
            };
            let round: Vec<usize> = (0..sets.len())
                .filter(|at| results[*at].is_none() && is_ready(&sets[*at]))
                .collect();
            let known: Vec<Expr> = results.iter().map(|r| r.clone().unwrap_or_default()).collect();
            let mut together = Vec::with_capacity(round.len());
            for at in &round {
                let mut set = sets[*at].clone();
                set.expr.expr = replace_placeholders(set.expr.expr, SET, &known)?;
                together.push(set);
            }
            let (unnested, columns) = self.unnest(plan, together, false)?;
            plan = unnested;
            for (at, column) in round.into_iter().zip(columns) {
                results[at] = Some(column.value.expr);
            }
        }
        Ok((plan, results.into_iter().flatten().collect()))
    }

    /// Unnests lists beside each other, padded with NULLs to the longest; the other columns stay.
    /// One output for each column of each set.
    pub(super) fn unnest(
        &self,
        plan: Plan,
        sets: Vec<SetReturning>,
        keeps_empty: bool,
    ) -> Result<(Plan, Vec<Output>)> {
        if let [set] = sets.as_slice()
            && plan.relation.is_unit()
            && plan.columns.is_empty()
            && let Some(series) = Series::of_set(set)
        {
            return Ok(self.series(series, set.columns[0].1));
        }
        let parts = |set: SetReturning| {
            (set.expr.expr, (set.of_records, set.as_row, set.expr.collation, set.columns))
        };
        let (lists, forms): (Vec<_>, Vec<_>) = sets.into_iter().map(parts).unzip();
        let (plan, elements) = self.with_elements(plan, lists, keeps_empty)?;
        let hidden = plan.columns.len() - elements.len()..plan.columns.len();
        let mut results = Vec::new();
        for (element, (of_records, as_row, collation, fields)) in elements.into_iter().zip(forms) {
            let part = |at: usize| {
                datafusion::functions::core::expr_fn::get_field(element.clone(), at.to_string())
            };
            if let Some(row) = as_row {
                let parts = fields
                    .into_iter()
                    .enumerate()
                    .map(|(at, (name, ty))| (name, TypedExpr::new(part(at), ty)));
                let value = TypedExpr {
                    ty: Scalar::Row(row).into(),
                    ..resolve::row_value(parts.collect(), None, true)
                };
                results.push(Output { name: String::new(), value, origin: None });
                continue;
            }
            for (at, (field, ty)) in fields.into_iter().enumerate() {
                let value = match of_records {
                    true => part(at),
                    false => element.clone(),
                };
                results.push(Output {
                    name: field,
                    value: TypedExpr::new(value, ty).collated(collation),
                    origin: None,
                });
            }
        }
        let (mut plan, results) = self.put_beside(plan, results)?;
        plan.columns.drain(hidden);
        Ok((plan, results))
    }
}

/// Returns the row type of a column definition list in a form whose domains are checked.
fn with_domains(record: SqlType) -> SqlType {
    let Some(mut row) = record.row_definition().cloned() else { return record };
    row.attributes.iter_mut().for_each(|column| column.domain = column.ty.alias_oid());
    Scalar::Row(RowType::intern(row)).into()
}
