//! The lookups of a statement as a sample describes them: for each table, the columns that its rows
//! are found by, and where their values come from. It follows from the statement and not from its
//! plan, so it holds under every layout.

use catalog::objects::Table;
use catalog::state::CatalogState;
use common::columns::cell;
use common::datum::Datum;
use common::ids::Oid;
use common::types::{Scalar, SqlType};
use compiler::bound::{Bound, BoundInsert, BoundStatement};
use datafusion::logical_expr::Expr;
use logical::LogicalQuery;
use telemetry::sample::Kind;
use xxhash_rust::xxh3::xxh3_64;

use super::shape::{Compared, Conditions, ScanColumn};

/// So many values of a list, or rows of a join, stand for all.
pub(super) const PROBES_MAX: usize = 8;
/// The further scans of a statement are left out.
const SCANS_MAX: usize = 32;

/// A value that depends on no row.
#[derive(Clone, Debug)]
pub(super) enum Operand {
    Constant(Datum),
    Parameter(usize),
    /// With a hash of the expression.
    Computed(u64),
}

/// Where the values of a column come from.
#[derive(Clone, Debug)]
pub(super) enum Source {
    /// An array among them stands for its elements.
    Given(Vec<Operand>),
    /// From the other side of a join, whose columns have this number.
    Joined(usize),
    /// From the rows themselves, which a join then takes them from.
    Found(usize),
}

/// One scan of a table.
#[derive(Debug)]
pub(super) struct Lookup {
    pub(super) table: Oid,
    pub(super) kind: Kind,
    pub(super) columns: Vec<(i16, SqlType, Source)>,
    pub(super) assigned: Vec<i16>,
    /// It is one of a parent's tables, so an execution may leave it out.
    pub(super) is_prunable: bool,
}

struct Finder<'a> {
    state: &'a CatalogState,
    parameters: &'a [SqlType],
    found: Vec<Lookup>,
}

/// Those of a statement. Inserted rows are noted when they are written.
pub(super) fn of(bound: &Bound, state: &CatalogState) -> Vec<Lookup> {
    let mut finder = Finder { state, parameters: &bound.parameters, found: Vec::new() };
    for locking in &bound.locking {
        let locked: Vec<Oid> = locking.locks.iter().map(|lock| lock.relation).collect();
        finder.add_plan(&locking.plan, (&locked, Kind::Lock), &[]);
    }
    finder.add_statement(&bound.statement);
    finder.found
}

impl Finder<'_> {
    fn add_statement(&mut self, statement: &BoundStatement) {
        match statement {
            BoundStatement::Query { query } => self.add_plan(&query.plan, (&[], Kind::Read), &[]),
            BoundStatement::Insert(insert) => {
                self.add_plan(&insert.source, (&[], Kind::Read), &[]);
                self.found.extend(self.conflict(insert));
            }
            BoundStatement::Update(it) => {
                self.add_plan(&it.source, (&[it.target], Kind::Update), &it.assigned)
            }
            BoundStatement::Merge(it) => {
                self.add_plan(&it.source, (&[it.target], Kind::Update), &it.assigned)
            }
            BoundStatement::Delete(it) => {
                self.add_plan(&it.source, (&[it.target], Kind::Delete), &[])
            }
            BoundStatement::Parts(all) => {
                let parts = all.parts.iter().map(|part| &part.statement);
                parts.chain([&*all.main]).for_each(|part| self.add_statement(part));
            }
            _ => {}
        }
    }

    /// The row that an INSERT with ON CONFLICT may find in its way.
    fn conflict(&self, insert: &BoundInsert) -> Option<Lookup> {
        let row = &insert.on_conflict.as_ref().and(insert.first_row.as_ref())?.values;
        let columns = self.state.table_ref(insert.target)?.visible_columns().zip(row);
        let columns = columns.filter(|(column, _)| column.may_identify()).map(|(column, value)| {
            (column.attnum, column.ty, Source::Given(vec![self.operand(value, column.ty)]))
        });
        let (table, columns) = (insert.target, columns.collect());
        Some(Lookup {
            table,
            kind: Kind::Update,
            columns,
            assigned: Vec::new(),
            is_prunable: false,
        })
    }

    /// `assigned` are positions among the visible columns of the target.
    fn add_plan(
        &mut self,
        plan: &LogicalQuery,
        (targets, kind): (&[Oid], Kind),
        assigned: &[usize],
    ) {
        let conditions = Conditions::of(plan);
        if conditions.scans.len() + self.found.iter().filter(|it| !it.is_prunable).count()
            > SCANS_MAX
        {
            return;
        }
        // The numbers of the joined columns differ between the plans of a statement.
        let (classes, first) = (classes(&conditions), self.found.len() << 16);
        let mut reached = vec![false; classes.len()];
        for scan in join_order(&conditions, &classes) {
            let Some(table) = self.state.table_ref(conditions.scans[scan]) else { continue };
            let mut columns = Vec::new();
            for (number, class) in classes.iter().enumerate() {
                let given = conditions.equal.iter().find(|(column, _)| class.contains(column));
                let own = class.iter().filter(|(of, _)| *of == scan);
                for column in own.filter_map(|(_, attnum)| table.column(*attnum)) {
                    let source = match given {
                        Some((_, other)) => self.source(other, column.ty, first + number),
                        None if reached[number] => Source::Joined(first + number),
                        None => Source::Found(first + number),
                    };
                    columns.push((column.attnum, column.ty, source));
                    reached[number] = true;
                }
            }
            let is_first = !conditions.scans[..scan].contains(&table.oid);
            let (kind, assigned) = match is_first && targets.contains(&table.oid) {
                true => (kind, attnums(table, assigned)),
                false => (Kind::Read, Vec::new()),
            };
            let is_prunable = conditions.trees.contains(&scan);
            let lookup = Lookup { table: table.oid, kind, columns, assigned, is_prunable };
            if is_prunable {
                let youngest = self.state.descendants(table.oid).into_iter().rev().take(SCANS_MAX);
                self.found.extend(youngest.map(|child| inherited(&lookup, table, &child)));
            }
            self.found.push(lookup);
        }
    }

    fn source(&self, compared: &Compared, ty: SqlType, number: usize) -> Source {
        match compared {
            Compared::Values(values) => Source::Given(
                values.iter().take(PROBES_MAX).map(|it| self.operand(it, ty)).collect(),
            ),
            Compared::Elements(all) => {
                Source::Given(vec![self.operand(all, SqlType::array_of(ty))])
            }
            Compared::Rows => Source::Joined(number),
        }
    }

    /// Nothing is evaluated for a sample, so it has no effect and no error.
    fn operand(&self, expr: &Expr, ty: SqlType) -> Operand {
        let is_integer =
            |ty: SqlType| matches!(ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8);
        let fits = |own: SqlType| own.arrow() == ty.arrow() || (is_integer(own) && is_integer(ty));
        let plain = match expr {
            Expr::Cast(cast) => return self.operand(&cast.expr, ty),
            Expr::Alias(alias) => return self.operand(&alias.expr, ty),
            Expr::Placeholder(parameter) => {
                let number = parameter.id.get(1..).and_then(|digits| digits.parse::<usize>().ok());
                let at = number.and_then(|number| number.checked_sub(1));
                at.filter(|at| self.parameters.get(*at).is_some_and(|own| fits(*own)))
                    .map(Operand::Parameter)
            }
            Expr::Literal(value, _) => {
                let mut types = [ty, Scalar::Int4.into(), Scalar::Int8.into()].into_iter();
                let own = types.find(|own| own.arrow() == value.data_type() && fits(*own));
                own.and_then(|own| cell(&value.to_array().ok()?, 0, own).ok())
                    .map(Operand::Constant)
            }
            _ => None,
        };
        plain.unwrap_or_else(|| Operand::Computed(xxh3_64(expr.to_string().as_bytes())))
    }
}

/// A lookup in a parent, as one in a table that inherits from it.
fn inherited(lookup: &Lookup, parent: &Table, child: &Table) -> Lookup {
    let own = |attnum: &i16| Some(child.column_named(&parent.column(*attnum)?.name)?.attnum);
    let columns = lookup.columns.iter();
    Lookup {
        table: child.oid,
        columns: columns
            .filter_map(|(it, ty, source)| Some((own(it)?, *ty, source.clone())))
            .collect(),
        assigned: lookup.assigned.iter().filter_map(own).collect(),
        ..*lookup
    }
}

fn attnums(table: &Table, positions: &[usize]) -> Vec<i16> {
    positions.iter().filter_map(|at| Some(table.visible_columns().nth(*at)?.attnum)).collect()
}

/// The compared columns, in classes of those that joins make equal.
fn classes(conditions: &Conditions) -> Vec<Vec<ScanColumn>> {
    let mut classes: Vec<Vec<ScanColumn>> = Vec::new();
    let alone = conditions.equal.iter().map(|(column, _)| [*column; 2]);
    for pair in alone.chain(conditions.joins.iter().copied()) {
        let met = classes.extract_if(.., |class| pair.iter().any(|it| class.contains(it)));
        let mut class: Vec<ScanColumn> = met.flatten().chain(pair).collect();
        class.sort_unstable();
        class.dedup();
        classes.push(class);
    }
    classes
}

/// The scans in the order in which a plan is likely to reach them: first the one with most given
/// values, and then those that are joined to earlier ones.
fn join_order(conditions: &Conditions, classes: &[Vec<ScanColumn>]) -> Vec<usize> {
    let (mut order, count) = (Vec::new(), conditions.scans.len());
    let given = |scan| conditions.equal.iter().filter(|((of, _), _)| *of == scan).count();
    let links = |scan, earlier: &[usize]| {
        let own = classes.iter().filter(|class| class.iter().any(|(of, _)| *of == scan));
        own.filter(|class| class.iter().any(|(of, _)| earlier.contains(of))).count()
    };
    while let Some(next) = (0..count)
        .filter(|scan| !order.contains(scan))
        .max_by_key(|scan| (links(*scan, &order), given(*scan), count - scan))
    {
        order.push(next);
    }
    order
}
