//! Set-returning functions: in FROM, and in the select list.
//!
//! A call gives each row a list; unnesting makes rows of it. Several lists beside each other are
//! padded with NULLs to the longest.

use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::common::{Column, NullHandling, UnnestOptions};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, TableScanBuilder};
use functions::resolve::{self, SetReturning};
use functions::typed_expr::TypedExpr;
use sqlparser::ast::{
    Expr as Tree, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName,
    TableAlias, TableFactor, TableFunctionArgs,
};
use syntax::ident::ident_name;
use syntax::rewrite::from_items::ROWS_FROM;

use crate::context::Binder;
use crate::context::ctes::Ctes;
use crate::context::environment::Environment;
use crate::context::placeholders::{IN_FROM, SET, placeholders, replace_placeholders};
use crate::context::relation::{Output, Relation};
use crate::context::scope::{Scope, ScopeTable, Source, rename_scope};
use crate::error::{BindError, Result};
use crate::expr::type_name::NamedType;
use crate::query::from_clause::scope_columns;
use crate::query::series::{Series, SeriesTable};

/// A function in FROM.
pub(crate) struct FunctionItem<'t> {
    pub(crate) name: ObjectName,
    pub(crate) args: Vec<FunctionArg>,
    pub(crate) alias: Option<&'t TableAlias>,
    pub(crate) with_ordinality: bool,
}

/// One function of a FROM item, bound.
struct FromCall {
    /// Of a column that has no other.
    name: String,
    set: SetReturning,
    definitions: Vec<(String, NamedType)>,
    /// Its rows are filled from a document, and not known to be of their domain.
    is_populated: bool,
}

impl<'t> FunctionItem<'t> {
    /// The call of a FROM item, when it is one.
    pub(crate) fn of(factor: &'t TableFactor) -> Option<Self> {
        match factor {
            TableFactor::Table { name, args: None, alias, with_ordinality, .. }
                if is_bare(name) =>
            {
                Some(Self {
                    name: name.clone(),
                    args: Vec::new(),
                    alias: alias.as_ref(),
                    with_ordinality: *with_ordinality,
                })
            }
            TableFactor::Function { name, args, alias, with_ordinality, .. }
            | TableFactor::Table {
                name,
                args: Some(TableFunctionArgs { args, .. }),
                alias,
                with_ordinality,
                ..
            } => Some(Self {
                name: name.clone(),
                args: args.clone(),
                alias: alias.as_ref(),
                with_ordinality: *with_ordinality,
            }),
            TableFactor::UNNEST { alias, array_exprs, with_ordinality, .. } => {
                let args = array_exprs
                    .iter()
                    .map(|e| FunctionArg::Unnamed(FunctionArgExpr::Expr(e.clone())))
                    .collect();
                let name = ObjectName::from(vec![Ident::new("unnest")]);
                Some(Self { name, args, alias: alias.as_ref(), with_ordinality: *with_ordinality })
            }
            _ => None,
        }
    }
}

/// Whether a name is that of a function without parentheses, as `current_date`: these words name no
/// table.
pub(crate) fn is_bare(name: &ObjectName) -> bool {
    let only = if let [part] = name.0.as_slice() { part.as_ident() } else { None };
    only.is_some_and(|ident| {
        ident.quote_style.is_none() && syntax::ident::is_bare_function(&ident_name(ident))
    })
}

impl Binder<'_> {
    /// A function in FROM, over each row of what stands left of it. `keeps_left`: a row for which
    /// it gives nothing stays, with NULLs.
    pub(crate) fn function_item(
        &self,
        left: Source,
        item: &FunctionItem<'_>,
        keeps_left: bool,
        around: (Option<&Environment<'_>>, Option<&Ctes<'_>>),
    ) -> Result<Source> {
        self.function_rows(left, item, keeps_left, around)
            .map_err(|error| self.at_name(&item.name, error))
    }

    fn function_rows(
        &self,
        left: Source,
        item: &FunctionItem<'_>,
        keeps_left: bool,
        (outer, ctes): (Option<&Environment<'_>>, Option<&Ctes<'_>>),
    ) -> Result<Source> {
        let env = Environment::new(&left.scope, outer, ctes, IN_FROM);
        let mut calls = self.calls_of(item, &env)?;
        let name = item
            .alias
            .map(|alias| ident_name(&alias.name))
            .or_else(|| calls.first().map(|call| call.name.clone()))
            .unwrap_or_default();
        let (mut is_value, mut row_type) = (false, None);
        if let [only] = calls.as_mut_slice() {
            only.name.clone_from(&name);
            if let ([(_, ty)], false, false) =
                (only.set.columns.as_slice(), only.set.of_records, item.with_ordinality)
            {
                match ty.scalar {
                    Scalar::Row(row) if !ty.is_array => {
                        row_type = Some(row).filter(|row| !row.definition().is_anonymous())
                    }
                    _ => is_value = only.definitions.is_empty(),
                }
            }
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
        let kept = plan.schema().columns();
        let (plan, columns) = self.put_beside(plan, kept, outputs)?;
        let relation = Relation { plan, columns };
        let mut table = ScopeTable {
            name,
            is_value,
            columns: scope_columns(&relation)?,
            row_type,
            optional: keeps_left,
            ..ScopeTable::default()
        };
        if let Some(alias) = item.alias {
            rename_scope(&mut table, alias)?;
        }
        let mut scope = left.scope;
        scope.append(Scope { tables: vec![table] })?;
        Ok(Source { plan: relation.plan, scope })
    }

    /// The calls of a FROM item: one, or several for ROWS FROM and for `unnest(a, b)`.
    fn calls_of(&self, item: &FunctionItem<'_>, env: &Environment<'_>) -> Result<Vec<FromCall>> {
        let cx = self.cx();
        let routines = self.routines(&item.name)?;
        let name = match routines.first() {
            Some(routine) => routine.name.clone(),
            None => crate::expr::call::function_name(&item.name, &self.settings)?,
        };
        if name == ROWS_FROM {
            return self.rows_from(item, env);
        }
        let definitions = self.definitions(item.alias)?;
        let record = crate::expr::routines::defined_row(item.alias, &self.settings)?;
        let call = |set| FromCall {
            name: name.clone(),
            set,
            definitions: definitions.clone(),
            is_populated: name.contains("_populate_record"),
        };
        let given = self.given(&item.args, env)?;
        if !routines.is_empty()
            && let Some(found) = self.routine_call(&routines, &item.name, &given, record)?
        {
            if record.is_none() && found.value.ty == Scalar::Record.into() {
                return Err(definition_list("is required for functions returning \"record\""));
            }
            self.note_changed_settings(&found.value);
            let columns = vec![(found.routine.column.clone().unwrap_or_default(), found.value.ty)];
            let set = if found.routine.returns_set {
                found.into_set()
            } else {
                SetReturning { columns, ..resolve::set_of_one(found.value) }
            };
            return Ok(vec![call(set)]);
        }
        let (mut args, variadic) = given.arranged(&name)?;
        if resolve::is_aggregate(&name) {
            return Err(BindError::new(
                SqlState::GROUPING_ERROR,
                format!("aggregate functions are not allowed in {IN_FROM}"),
            ));
        }
        if record.is_some() && resolve::is_defined_record_set(&name) {
            let columns =
                definitions.iter().map(|(name, named)| (name.clone(), named.ty)).collect();
            return Ok(vec![call(resolve::defined_record_set(&cx, &name, &args, columns)?)]);
        }
        if let (Some(record), Some(base), true) =
            (record, args.first_mut(), name.contains("_populate_record"))
            && base.ty == Scalar::Record.into()
        {
            *base = self.cast_to(base.clone(), record)?;
        }
        let sets = match name.as_str() {
            "unnest" if args.len() > 1 => args
                .into_iter()
                .map(|arg| resolve::set_returning(&cx, &name, vec![arg]))
                .collect::<Result<_, _>>()?,
            _ if resolve::is_set_returning(&name, self.cx().extensions()) => {
                vec![resolve::set_returning(&cx, &name, args)?]
            }
            _ => vec![resolve::set_of_one(resolve::call(&cx, &name, args, variadic)?)],
        };
        sets.iter().for_each(|set| self.note_changed_settings(&set.expr));
        sets.into_iter().map(|set| as_defined(set, record).map(call)).collect()
    }

    /// ROWS FROM: several functions side by side. One that has a column definition list is parsed
    /// as a query of it.
    fn rows_from(&self, item: &FunctionItem<'_>, env: &Environment<'_>) -> Result<Vec<FromCall>> {
        let mut calls = Vec::with_capacity(item.args.len());
        for arg in &item.args {
            let FunctionArg::Unnamed(FunctionArgExpr::Expr(tree)) = arg else {
                return Err(BindError::new(
                    SqlState::SYNTAX_ERROR,
                    format!("syntax error at or near \"{arg}\""),
                ));
            };
            let inner = match tree {
                Tree::Function(Function { name, args: FunctionArguments::List(list), .. }) => {
                    let alias = item.alias.filter(|_| item.args.len() == 1);
                    Some(FunctionItem {
                        name: name.clone(),
                        args: list.args.clone(),
                        alias,
                        with_ordinality: false,
                    })
                }
                Tree::Subquery(query) => query
                    .body
                    .as_select()
                    .and_then(|select| FunctionItem::of(&select.from.first()?.relation)),
                _ => None,
            };
            match inner {
                Some(inner) => calls.extend(self.calls_of(&inner, env)?),
                None => {
                    let set = resolve::set_of_one(resolve::settle_unknown(
                        &self.cx(),
                        self.expression(tree, env)?,
                    )?);
                    calls.push(FromCall {
                        name: syntax::output_name::of(tree),
                        set,
                        definitions: Vec::new(),
                        is_populated: false,
                    });
                }
            }
        }
        Ok(calls)
    }

    /// The columns of a column definition list.
    fn definitions(&self, alias: Option<&TableAlias>) -> Result<Vec<(String, NamedType)>> {
        let typed = alias
            .iter()
            .flat_map(|alias| &alias.columns)
            .filter_map(|column| Some((&column.name, column.data_type.as_ref()?)));
        typed
            .map(|(name, ty)| {
                Ok((ident_name(name), crate::expr::type_name::named_type(ty, &self.settings)?))
            })
            .collect()
    }

    /// What FROM shows of a call's results: of rows, their columns. With `checks` they fulfil the
    /// conditions of their domains.
    fn columns_of_call(
        &self,
        call: &FromCall,
        mut columns: Vec<Output>,
        checks: bool,
    ) -> Result<Vec<Output>> {
        if let ([only], false) = (columns.as_mut_slice(), call.set.of_records) {
            if only.name.is_empty() {
                only.name.clone_from(&call.name);
            }
            if call.is_populated && checks {
                only.value = self.in_domain(only.value.clone(), &only.value.ty.into(), false)?;
            }
            if only.value.ty.row_definition().is_some() {
                columns = super::select_list::row_outputs(&only.value)?;
            }
        }
        for (column, (_, named)) in columns.iter_mut().zip(&call.definitions).filter(|_| checks) {
            column.value = self.in_domain(column.value.clone(), named, false)?;
        }
        Ok(columns)
    }

    /// The elements of an array as the rows of a query.
    pub(crate) fn elements_of(&self, array: TypedExpr) -> Result<Relation> {
        let (plan, columns) = self.unnest(
            crate::context::relation::one_row(),
            vec![resolve::set_returning(&self.cx(), "unnest", vec![array])?],
            false,
        )?;
        Ok(Relation { plan, columns })
    }

    /// A long series: a scan that makes its numbers.
    fn series(&self, series: Series, ty: SqlType) -> Result<(LogicalPlan, Vec<Output>)> {
        let alias = datafusion::common::TableReference::bare(self.unique("q"));
        let column = crate::context::plan_name("generate_series", &format!("{}_0", alias.table()));
        let source = provider_as_source(std::sync::Arc::new(SeriesTable::new(series, &column)));
        let scan = LogicalPlan::TableScan(TableScanBuilder::new(alias.clone(), source).build()?);
        let value = TypedExpr::new(Expr::Column(Column::new(Some(alias), column)), ty);
        Ok((scan, vec![Output { name: String::new(), value, origin: None }]))
    }

    /// The sets of a select list; the result of each, in order. A set whose arguments name
    /// another's result is unnested after that one.
    pub(crate) fn unnest_select_list(
        &self,
        plan: LogicalPlan,
        sets: Vec<SetReturning>,
    ) -> Result<(LogicalPlan, Vec<Expr>)> {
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
        plan: LogicalPlan,
        sets: Vec<SetReturning>,
        keeps_empty: bool,
    ) -> Result<(LogicalPlan, Vec<Output>)> {
        if let ([set], LogicalPlan::EmptyRelation(empty)) = (sets.as_slice(), &plan)
            && let (true, Some(series)) = (empty.produce_one_row, Series::of_set(set))
        {
            return self.series(series, set.columns[0].1);
        }
        let kept = plan.schema().columns();
        // Unnesting takes the qualifier from a column's name: what is unnested has a name of its
        // own.
        let mut exprs: Vec<Expr> = kept.iter().cloned().map(Expr::Column).collect();
        let mut lists = Vec::with_capacity(sets.len());
        let mut outputs = Vec::new();
        for set in sets {
            let list = Column::from_name(self.unique("u"));
            exprs.push(set.expr.expr.alias(list.name.clone()));
            outputs.push((
                Expr::Column(list.clone()),
                (set.of_records, set.as_row, set.expr.collation),
                set.columns,
            ));
            lists.push(list);
        }
        let handling =
            if keeps_empty { NullHandling::PreserveAndExpandEmpty } else { NullHandling::Drop };
        let options = UnnestOptions::new().with_null_handling(handling);
        let plan = LogicalPlanBuilder::from(plan)
            .project(exprs)?
            .unnest_columns_with_options(lists, options)?
            .build()?;
        let mut results = Vec::new();
        for (element, (of_records, as_row, collation), fields) in outputs {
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
        self.put_beside(plan, kept, results)
    }

    /// A plan of some of its columns, as they are, and outputs of new names.
    fn put_beside(
        &self,
        plan: LogicalPlan,
        kept: Vec<Column>,
        outputs: Vec<Output>,
    ) -> Result<(LogicalPlan, Vec<Output>)> {
        let alias = datafusion::common::TableReference::bare(self.unique("q"));
        let mut exprs: Vec<Expr> = kept.into_iter().map(Expr::Column).collect();
        let mut columns = Vec::with_capacity(outputs.len());
        for (at, output) in outputs.into_iter().enumerate() {
            let name = crate::context::plan_name(&output.name, &format!("{}_{at}", alias.table()));
            let column = Expr::Column(Column::new(Some(alias.clone()), name.clone()));
            exprs.push(output.value.expr.clone().alias_qualified(Some(alias.clone()), name));
            columns.push(Output { value: TypedExpr { expr: column, ..output.value }, ..output });
        }
        let plan = datafusion::logical_expr::Projection::try_new(exprs, std::sync::Arc::new(plan))?;
        Ok((LogicalPlan::Projection(plan), columns))
    }
}

/// The set of one of the server's functions, with rows as a column definition list says, if there
/// is one.
fn as_defined(mut set: SetReturning, record: Option<SqlType>) -> Result<SetReturning> {
    let Some((record, wanted)) = record.and_then(|record| Some((record, record.row_definition()?)))
    else {
        return Ok(set);
    };
    let ([(_, ty)], false) = (set.columns.as_mut_slice(), set.of_records) else {
        return Err(definition_list("is redundant for a function with OUT parameters"));
    };
    let mismatch = |detail: String| {
        Err(BindError::new(
            SqlState::DATATYPE_MISMATCH,
            "function return row and query-specified return row do not match",
        )
        .with_detail(&detail))
    };
    match ty.row_definition() {
        None if *ty != Scalar::Record.into() => {
            return Err(definition_list("is only allowed for functions returning \"record\""));
        }
        None => {}
        Some(row) if !row.is_anonymous() => {
            return Err(definition_list(
                "is redundant for a function returning a named composite type",
            ));
        }
        Some(row) => {
            let (count, expected) = (row.attributes.len(), wanted.attributes.len());
            if count != expected {
                let plural = if count == 1 { "" } else { "s" };
                return mismatch(format!(
                    "Returned row contains {count} attribute{plural}, but query expects \
                     {expected}."
                ));
            }
            let mut types = (1..).zip(
                row.attributes
                    .iter()
                    .zip(&wanted.attributes)
                    .map(|(found, wanted)| (found.ty, wanted.ty)),
            );
            if let Some((position, (found, wanted))) =
                types.find(|(_, (found, wanted))| found.oid() != wanted.oid())
            {
                let (found, wanted) = (found.plain_name(), wanted.plain_name());
                return mismatch(format!(
                    "Returned type {found} at ordinal position {position}, but query expects \
                     {wanted}."
                ));
            }
        }
    }
    *ty = record;
    Ok(set)
}

fn definition_list(fault: &str) -> BindError {
    BindError::new(SqlState::SYNTAX_ERROR, format!("a column definition list {fault}"))
}
