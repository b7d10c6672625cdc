//! The statements that compute how a view changes.
//!
//! Let `Q` join some inputs as they are now, and `d` be the change of one, with weights. `Q` is
//! linear in each input, and the inputs were `now - d`. So its change is a sum of *terms*, one for
//! each non-empty set of changed inputs: `Q` with `d` in place of those, negated if their number is
//! even. The term of the empty set is the whole result.

use std::collections::BTreeMap;
use std::sync::Arc;

use binder::schema::defining_query;
use common::collations::in_effect;
use common::composites::{RowDefinition, RowType};
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use compiler::bound::{BoundStatement, OutputColumn};
use executor::execute::execute_inside;
use executor::prepared::Prepared;
use executor::result::{RowReader, StatementResult};
use executor::session::SessionState;
use executor::session::definer::prepare_as_server;
use functions::routines::{has_call, is_immutable};
use logical::relation::{Item, Relation};
use parking_lot::Mutex;
use partition::key::KeyColumn;
use schema::schema_view::query_info;
use syntax::ast::{Call, Expr, Literal, ObjectName, Select, Source, Test, TypeName};
use syntax::parse::ParsedStatement;
use syntax::variables::OfDefinition;

use crate::definition::{Definition, Shape, column_name, refuse, refused};
use crate::grouping::{Grouping, Kind, part};
use crate::groups::Layout;
use crate::sources::Sources;

/// The name of the rows that [`Plan::outputs`] reads.
pub(crate) const SUMMARIES: &str = "\u{1}summaries";

/// A set of inputs, as bits.
pub(crate) type Term = u32;

/// Those of one view, in one state of the catalog.
pub(crate) struct Plan {
    pub(crate) definition: Definition,
    /// `None` for a view without groups.
    pub(crate) layout: Option<Layout>,
    /// From weighted summaries of groups to weighted rows; `None` if they are the same.
    pub(crate) outputs: Option<Arc<Prepared>>,
    /// For the view's columns: the source and its column that each shows as it is.
    origins: Vec<Option<(usize, usize)>>,
    terms: Mutex<BTreeMap<Term, Arc<Prepared>>>,
}

/// Refuses an incremental view that cannot be maintained, and says why. Other relations pass.
pub async fn check(session: &mut SessionState, view: Oid) -> Result<(), Report> {
    let state = session.state();
    let Some(view) = state.table(view).filter(|view| view.is_incremental()) else { return Ok(()) };
    let sources = Sources::of(&state, view);
    let plan = Plan::new(session, &sources)?;
    plan.term(session, &sources, (1 << plan.definition.inputs.len()) - 1).map(drop)
}

/// The number of rows of a materialized view's query. It computes them all, so it meets their
/// errors.
pub async fn count(session: &mut SessionState, view: Oid) -> Result<u64, Report> {
    let rows = Expr::call("count", [cast(Expr::column(["q"]), "text")]);
    let query = Select::of([rows]).reading(source(defining_query(view)).named("q"));
    let prepared = bind(session, query, OfDefinition::default())?;
    let StatementResult::Rows { columns, rows, .. } = execute_inside(session, &prepared).await?
    else {
        return Err(Report::internal("a query has no rows"));
    };
    match RowReader::new(rows, &columns)?.next().await?.as_deref() {
        Some([Datum::Int8(count)]) => Ok(count.cast_unsigned()),
        _ => Err(Report::internal("a count is no number")),
    }
}

/// The name of the changes of one of [`Sources::tables`].
pub(crate) fn changes_name(source: usize) -> String {
    format!("\u{1}changes {source}")
}

/// The types of [`crate::weighted::Weighted::values`].
pub(crate) fn with_weight(types: &[SqlType]) -> Vec<SqlType> {
    [&[Scalar::Int8.into()], types].concat()
}

/// Of columns `c0`…, the first of which is a weight.
fn weighted_row(types: &[SqlType]) -> RowType {
    let columns = with_weight(types).into_iter().enumerate().map(|(at, ty)| (format!("c{at}"), ty));
    RowType::intern(RowDefinition::anonymous(columns))
}

fn source(name: impl Into<String>) -> Source {
    Source::table(ObjectName::new([name]))
}

fn column(letter: char, number: usize) -> Expr {
    Expr::column([format!("{letter}{number}")])
}

fn cast(value: Expr, ty: &str) -> Expr {
    value.cast(TypeName::built_in(ty))
}

fn bind(
    session: &mut SessionState,
    query: Select,
    given: OfDefinition,
) -> Result<Arc<Prepared>, Report> {
    let statement = ParsedStatement::built(query).with_names(Arc::new(given));
    let bound = prepare_as_server(session, &statement, Vec::new());
    bound.map_err(|error| refused("this query").with_detail(error.message.clone()))
}

/// Refuses a statement whose rows depend on more than the rows that it reads, one by one.
fn require_linear(session: &SessionState, prepared: &Prepared) -> Result<(), Report> {
    let BoundStatement::Query { query, .. } = &prepared.bound.statement else {
        return Err(refused("no query"));
    };
    let (routines, query) = (session.expression_settings().routines, query.plan.query());
    let is_plain = |relation: &Relation| match relation {
        Relation::Join(block) => {
            !block.items.iter().any(|item| matches!(item, Item::Unnest { .. }))
        }
        other => matches!(
            other,
            Relation::Compute { .. }
                | Relation::Filter { .. }
                | Relation::Tree { .. }
                | Relation::Given { .. }
        ),
    };
    refuse([
        (query.has_part(has_call), "a user-defined function"),
        (query.has_part(|it| !is_immutable(it, &routines)), "a function that is not immutable"),
        (!query.relations().all(is_plain), "a set-returning function"),
    ])
}

impl Plan {
    pub(crate) fn new(session: &mut SessionState, sources: &Sources) -> Result<Self, Report> {
        let (state, query) = (session.state(), sources.query()?);
        let tree = binder::bind_view(
            &query_info(query),
            session.view().as_ref(),
            &session.expression_settings(),
        )?;
        let definition = Definition::of(&tree.intact()?, &query.uses)?;
        sources.check(&state)?;
        // The statements below are bound with all privileges, and this one with the owner's.
        let own = Select::default().reading(source(defining_query(sources.view.oid)));
        bind(session, own, OfDefinition::default())?.denied.clone().map_or(Ok(()), Err)?;
        // A function may be replaced, and then the stored rows would be those of the old one.
        let is_code = |oid| state.routine(oid).is_some() || state.operator(oid).is_some();
        refuse([(query.definition.named().into_iter().any(is_code), "a user-defined function")])?;
        let origin = |(source, attnum): (usize, i16)| {
            Some((
                source,
                sources.tables[source].columns.iter().position(|it| it.attnum == attnum)?,
            ))
        };
        let origins = definition.shown.iter().copied().map(|it| origin(it?)).collect();
        let mut plan =
            Self { definition, layout: None, outputs: None, origins, terms: Mutex::default() };
        let rows = bind(session, plan.rows_query(sources, 0), OfDefinition(Vec::new()))?;
        require_linear(session, &rows)?;
        let columns = &rows.columns()[1..];
        match &plan.definition.shape {
            Shape::Rows => {}
            Shape::Distinct => plan.layout = Some(layout(session, columns, &Grouping::default())?),
            Shape::Groups(grouping) => {
                let layout = layout(session, columns, grouping)?;
                let given = OfDefinition(vec![(
                    SUMMARIES.to_owned(),
                    weighted_row(&layout.summary_types()),
                )]);
                let outputs = bind(session, outputs_query(grouping, &layout), given)?;
                require_linear(session, &outputs)?;
                (plan.layout, plan.outputs) = (Some(layout), Some(outputs));
            }
        }
        let kind = |ty: SqlType| (ty.scalar, ty.is_array);
        let computed =
            plan.outputs.as_ref().unwrap_or(&rows).columns()[1..].iter().map(|it| kind(it.ty));
        let is_same = computed.eq(sources.view.visible_columns().map(|column| kind(column.ty)));
        refuse([(!is_same, "an aggregate of this type")])?;
        Ok(plan)
    }

    /// Of values of the view's columns, those that a source shows as they are: each with the source
    /// and its column.
    pub(crate) fn of_sources(&self, values: Vec<(usize, Datum)>) -> Vec<((usize, usize), Datum)> {
        let of_source =
            |(column, value): (usize, Datum)| Some(((*self.origins.get(column)?)?, value));
        values.into_iter().filter_map(of_source).collect()
    }

    /// Its rows are a weight and what [`crate::correction`] expects of the view's shape.
    pub(crate) fn term(
        &self,
        session: &mut SessionState,
        sources: &Sources,
        term: Term,
    ) -> Result<Arc<Prepared>, Report> {
        if let Some(known) = self.terms.lock().get(&term) {
            return Ok(Arc::clone(known));
        }
        let rows = self.rows_query(sources, term);
        let query = match (&self.definition.shape, &self.layout) {
            (Shape::Groups(_), Some(layout)) => partial_query(rows, layout, term),
            _ => rows,
        };
        let given = sources.tables.iter().enumerate();
        let given = given.map(|(at, source)| (changes_name(at), weighted_row(&source.types())));
        let prepared = bind(session, query, OfDefinition(given.collect()))?;
        self.terms.lock().insert(term, Arc::clone(&prepared));
        Ok(prepared)
    }

    /// For each joined row: its weight, and its outputs or its keys and arguments.
    fn rows_query(&self, sources: &Sources, term: Term) -> Select {
        let Definition { inputs, conditions, shape, .. } = &self.definition;
        let is_changed = |input: usize| term & (1 << input) != 0;
        let from = inputs.iter().enumerate().map(|(input, used)| {
            let (table, is_changed) = (&sources.tables[*used], is_changed(input));
            let columns = table.columns.iter().zip(1..).map(|(own, at)| {
                if is_changed { column('c', at) } else { Expr::column([&own.name]) }
                    .named(column_name(input, own.attnum))
            });
            let weight = is_changed.then(|| column('c', 0).named(part('w', input)));
            let name = if is_changed { changes_name(*used) } else { table.oid.reference() };
            Source::query(Select::of(columns.chain(weight)).reading(source(name)))
                .named(&part('i', input))
                .into()
        });
        let sign = if term != 0 && term.count_ones().is_multiple_of(2) { -1 } else { 1 };
        let weight = (0..inputs.len())
            .filter(|input| is_changed(*input))
            .fold(cast(Expr::number(sign), "int8"), |weight, input| {
                weight.binary("*", column('w', input))
            });
        let mut outputs = vec![weight.named("weight")];
        match shape {
            Shape::Groups(grouping) => {
                let (keys, arguments) =
                    (grouping.keys.iter().enumerate(), grouping.aggregates.iter().enumerate());
                outputs.extend(keys.map(|(at, key)| key.clone().named(format!("k{at}"))));
                outputs
                    .extend(arguments.map(|(at, it)| it.argument.clone().named(format!("a{at}"))));
            }
            _ => outputs.extend(self.definition.outputs.iter().cloned().map(Into::into)),
        }
        let filter = (!conditions.is_empty()).then(|| Expr::all(conditions.clone()));
        Select { outputs, from: from.collect(), filter, ..Select::default() }
    }
}

/// `columns` are the keys, and then the arguments.
fn layout(
    session: &SessionState,
    columns: &[OutputColumn],
    grouping: &Grouping,
) -> Result<Layout, Report> {
    let (keys, arguments) = columns.split_at(columns.len() - grouping.aggregates.len());
    let aggregates: Vec<_> = grouping
        .aggregates
        .iter()
        .zip(arguments)
        .map(|(it, column)| (it.kind, column.ty))
        .collect();
    let of_database = session.state().user_types().default_collation;
    let is_unordered = |ty| !KeyColumn::ascending(ty).is_ordered();
    let is_exact = |ty: SqlType| {
        !ty.is_array
            && matches!(ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8 | Scalar::Numeric)
    };
    refuse([
        (columns.iter().any(|column| column.collation.is_some()), "groups under a collation"),
        (keys.iter().any(|key| is_unordered(key.ty)), "groups of this type"),
    ])?;
    for (kind, ty) in aggregates.iter().copied() {
        let has_locale =
            in_effect(None, ty, of_database).is_some_and(|it| it.definition().locale.is_some());
        refuse([
            (
                matches!(kind, Kind::Sum | Kind::Average) && !is_exact(ty),
                &format!("a sum or an average of {ty}"),
            ),
            (
                matches!(kind, Kind::Least | Kind::Greatest) && has_locale,
                "min or max of text in the order of a locale",
            ),
            (kind != Kind::Count && is_unordered(ty), "an aggregate of this type"),
        ])?;
    }
    Ok(Layout {
        keys: keys.iter().map(|key| key.ty).collect(),
        aggregates,
        is_total: grouping.is_total,
    })
}

/// A weight, the keys, a number of rows, and the parts that [`crate::groups::Groups::add`] takes.
fn partial_query(rows: Select, layout: &Layout, term: Term) -> Select {
    let keys = (0..layout.keys.len()).map(|at| column('k', at));
    let weight = (term != 0).then(|| Expr::column(["weight"]));
    let mut grouped: Vec<Expr> = weight.iter().cloned().chain(keys.clone()).collect();
    let weight = weight.unwrap_or_else(|| cast(Expr::number(1), "int8"));
    let mut columns: Vec<Expr> =
        [weight].into_iter().chain(keys).chain([Call::count().into()]).collect();
    for (at, (kind, ty)) in layout.aggregates.iter().enumerate() {
        let argument = || column('a', at);
        columns.push(Expr::call("count", [argument()]));
        columns.push(match kind {
            Kind::Count => cast(Literal::Null.into(), "numeric"),
            Kind::Sum | Kind::Average => {
                if ty.scalar == Scalar::Numeric {
                    let scale = Expr::call("scale", [argument()]);
                    grouped.extend([
                        scale.clone(),
                        Expr::when(scale.is(Test::Null), argument(), None),
                    ]);
                }
                cast(Expr::call("sum", [argument()]), "numeric")
            }
            _ => {
                grouped.push(argument());
                argument()
            }
        });
    }
    Select::of(columns).reading(Source::query(rows).named("q")).grouped(grouped)
}

fn outputs_query(grouping: &Grouping, layout: &Layout) -> Select {
    let keys = (0..layout.keys.len()).map(|at| column('c', at + 1).named(part('k', at)));
    let aggregates = layout.aggregates.iter().enumerate().map(|(at, (kind, ty))| {
        let [count, value] = [1, 2].map(|own| column('c', layout.keys.len() + 2 * at + own));
        let result = match (kind, ty.scalar) {
            (Kind::Count | Kind::CountDistinct, _) => count,
            (Kind::Sum, Scalar::Int2 | Scalar::Int4) => cast(value, "int8"),
            (Kind::Average, _) => {
                let count = Call::new(ObjectName::new(["nullif"]), [count, Expr::number(0)]);
                value.binary("/", cast(count.into(), "numeric"))
            }
            (Kind::Least | Kind::Greatest, Scalar::Varchar) if !ty.is_array => cast(value, "text"),
            _ => value,
        };
        result.named(part('a', at))
    });
    let parts = Select::of([column('c', 0).into()].into_iter().chain(keys).chain(aggregates));
    let outputs = Select::of([column('c', 0)].into_iter().chain(grouping.outputs.iter().cloned()));
    let groups = outputs.reading(Source::query(parts.reading(source(SUMMARIES))).named("g"));
    Select { filter: grouping.having.clone(), ..groups }
}
