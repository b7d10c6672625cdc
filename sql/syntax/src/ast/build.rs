//! Constructors for the statements that the server runs for itself. Names and values go into the
//! tree as they are, so nothing needs quoting. The nodes have no positions.

use common::definitions::Stored;

use super::dml::Returning;
use crate::ast::{
    Alias, Argument, Assignment, Body, Call, Case, Delete, Direction, Expr, FromItem, GroupItem,
    Ident, Insert, Kind, Literal, ObjectName, OperatorName, Output, Overriding, Query,
    RelationName, Select, SetOperator, SortItem, Source, SourceKind, Step, Target, TargetColumn,
    Test, TypeName, Update,
};
use crate::position::Span;

impl From<Kind> for Expr {
    fn from(kind: Kind) -> Self {
        Self { kind, span: Span::NONE, focus: Span::NONE, parentheses: Span::NONE }
    }
}

impl From<Literal> for Expr {
    fn from(literal: Literal) -> Self {
        Kind::Literal(literal).into()
    }
}

impl From<bool> for Expr {
    fn from(value: bool) -> Self {
        Literal::Bool(value).into()
    }
}

impl From<Call> for Expr {
    fn from(call: Call) -> Self {
        let span = call.name.span();
        Self { kind: Kind::Call(Box::new(call)), span, focus: span, parentheses: Span::NONE }
    }
}

impl std::ops::Not for Expr {
    type Output = Self;

    fn not(self) -> Self {
        Kind::Not(Box::new(self)).into()
    }
}

impl Expr {
    /// A stored expression.
    pub fn stored(definition: &Stored) -> Self {
        Kind::Stored(definition.clone()).into()
    }

    /// A number.
    pub fn number(value: impl ToString) -> Self {
        Literal::Number(value.to_string()).into()
    }

    /// A string of unknown type.
    pub fn string(text: impl Into<String>) -> Self {
        Literal::String(text.into()).into()
    }

    /// A column by the parts of its name.
    pub fn column<Part: Into<String>>(parts: impl IntoIterator<Item = Part>) -> Self {
        Kind::Column(ObjectName::new(parts)).into()
    }

    /// `$number`.
    pub fn parameter(number: usize) -> Self {
        Kind::Parameter(number).into()
    }

    /// `*`, or with a table `table.*`.
    pub fn star(table: Option<&str>) -> Self {
        Kind::Star(ObjectName::new(table)).into()
    }

    /// A call of a built-in function.
    pub fn call(name: &str, arguments: impl IntoIterator<Item = Self>) -> Self {
        Call::built_in(name, arguments).into()
    }

    /// `COALESCE(first, second)`.
    pub fn coalesce(first: Self, second: Self) -> Self {
        Call::new(ObjectName::new(["coalesce"]), [first, second]).into()
    }

    /// `ROW(…)`.
    pub fn row(entries: impl IntoIterator<Item = Self>) -> Self {
        Kind::Row { entries: entries.into_iter().collect(), has_keyword: true }.into()
    }

    /// `CASE WHEN condition THEN value ELSE otherwise END`.
    pub fn when(condition: Self, value: Self, otherwise: Option<Self>) -> Self {
        let case = Case { operand: None, branches: vec![(condition, value)], otherwise };
        Kind::Case(Box::new(case)).into()
    }

    /// Whether all conditions hold; TRUE of none.
    pub fn all(conditions: impl IntoIterator<Item = Self>) -> Self {
        Self::chain(conditions.into_iter().collect(), Kind::And).unwrap_or_else(|| true.into())
    }

    /// Whether any condition holds; FALSE of none.
    pub fn any(conditions: impl IntoIterator<Item = Self>) -> Self {
        Self::chain(conditions.into_iter().collect(), Kind::Or).unwrap_or_else(|| false.into())
    }

    fn chain(mut operands: Vec<Self>, kind: fn(Vec<Self>) -> Kind) -> Option<Self> {
        if operands.len() > 1 { Some(kind(operands).into()) } else { operands.pop() }
    }

    /// `EXISTS (query)`.
    pub fn exists(query: impl Into<Query>) -> Self {
        Kind::Exists(Box::new(query.into())).into()
    }

    /// `self symbol right`.
    #[must_use]
    pub fn binary(self, symbol: &str, right: Self) -> Self {
        Kind::Binary(Box::new(self), OperatorName::bare(symbol), Box::new(right)).into()
    }

    /// `self OPERATOR(pg_catalog.symbol) right`, which no user-defined operator can replace.
    #[must_use]
    pub fn by_built_in(self, symbol: &str, right: Self) -> Self {
        let schema = Some("pg_catalog".to_owned());
        let name = OperatorName { schema, ..OperatorName::bare(symbol) };
        Kind::Binary(Box::new(self), name, Box::new(right)).into()
    }

    /// `self IS test`.
    #[must_use]
    pub fn is(self, test: Test) -> Self {
        Kind::Is { value: Box::new(self), test, negated: false }.into()
    }

    /// `self IS NOT test`.
    #[must_use]
    pub fn is_not(self, test: Test) -> Self {
        Kind::Is { value: Box::new(self), test, negated: true }.into()
    }

    /// `self IS NOT DISTINCT FROM other`.
    #[must_use]
    pub fn is_same(self, other: Self) -> Self {
        Kind::IsDistinct { left: Box::new(self), right: Box::new(other), negated: true }.into()
    }

    /// `self = ANY (array)`.
    #[must_use]
    pub fn is_among(self, array: Self) -> Self {
        let (left, right) = (Box::new(self), Box::new(array));
        Kind::Quantified { left, operator: OperatorName::bare("="), right, all: false }.into()
    }

    /// `self::ty`.
    #[must_use]
    pub fn cast(self, ty: TypeName) -> Self {
        Kind::Cast(Box::new(self), Box::new(ty)).into()
    }

    /// `self COLLATE collation`, if there is one.
    #[must_use]
    pub fn collated(self, collation: Option<ObjectName>) -> Self {
        match collation {
            Some(name) => Kind::Collate(Box::new(self), name).into(),
            None => self,
        }
    }

    /// `self IN (list)`.
    #[must_use]
    pub fn is_in(self, list: Vec<Self>) -> Self {
        Kind::InList { value: Box::new(self), list, negated: false }.into()
    }

    /// `(self).name`.
    #[must_use]
    pub fn field(self, name: &str) -> Self {
        Kind::Indirection(Box::new(self), vec![Step::Field(Ident::new(name))]).into()
    }

    /// `self AS name`.
    pub fn named(self, name: impl Into<String>) -> Output {
        Output { value: self, alias: Some(Ident::new(name)) }
    }
}

impl Call {
    /// A call with positional arguments of a function in `pg_catalog`, which no search path hides.
    pub fn built_in(name: &str, arguments: impl IntoIterator<Item = Expr>) -> Self {
        Self::new(ObjectName::new(["pg_catalog", name]), arguments)
    }

    /// A call with positional arguments.
    pub fn new(name: ObjectName, arguments: impl IntoIterator<Item = Expr>) -> Self {
        let arguments = arguments.into_iter().map(|value| Argument { name: None, value });
        Self { name, arguments: arguments.collect(), ..Self::default() }
    }

    /// `count(*)`.
    pub fn count() -> Self {
        Self { is_star: true, ..Self::built_in("count", []) }
    }
}

impl From<Expr> for Output {
    fn from(value: Expr) -> Self {
        Self { value, alias: None }
    }
}

impl From<Expr> for SortItem {
    fn from(value: Expr) -> Self {
        Self { value, direction: Direction::Ascending, nulls_first: None }
    }
}

impl From<Ident> for TargetColumn {
    fn from(name: Ident) -> Self {
        Self { name, steps: Vec::new() }
    }
}

impl From<Body> for Query {
    fn from(body: Body) -> Self {
        Self {
            with: None,
            body,
            order_by: Vec::new(),
            limit: None,
            with_ties: false,
            offset: None,
            locks: Vec::new(),
            span: Span::NONE,
        }
    }
}

impl From<Select> for Query {
    fn from(select: Select) -> Self {
        Body::Select(Box::new(select)).into()
    }
}

impl Query {
    /// `self UNION [ALL] other`.
    #[must_use]
    pub fn union(self, all: bool, other: impl Into<Self>) -> Self {
        let (left, right) = (Box::new(self), Box::new(other.into()));
        Body::SetOperation { operator: SetOperator::Union, all, left, right }.into()
    }

    /// `INSERT INTO table (columns) self`.
    #[must_use]
    pub fn inserted(
        self,
        table: ObjectName,
        columns: Vec<Ident>,
        overriding: Option<Overriding>,
    ) -> Self {
        Self::insert(table, columns, overriding, Some(self))
    }

    /// `INSERT INTO table (columns) source`, or without a source DEFAULT VALUES.
    pub fn insert(
        table: ObjectName,
        columns: Vec<Ident>,
        overriding: Option<Overriding>,
        source: Option<Self>,
    ) -> Self {
        let (columns, source) =
            (columns.into_iter().map(Into::into).collect(), source.map(Box::new));
        let target = RelationName::from(table).into();
        let insert = Insert {
            target,
            columns,
            overriding,
            source,
            on_conflict: None,
            returning: Returning::default(),
        };
        Body::Insert(Box::new(insert)).into()
    }

    /// `VALUES (row)`.
    pub fn values(row: impl IntoIterator<Item = Expr>) -> Self {
        Body::Values(vec![row.into_iter().collect()]).into()
    }

    /// `UPDATE relation SET column = value, … WHERE filter`.
    pub fn update<'a>(
        relation: RelationName,
        values: impl IntoIterator<Item = (&'a str, Expr)>,
        filter: Expr,
    ) -> Self {
        let assignment = |(name, value)| Assignment::Column(Ident::new(name).into(), value);
        let (assignments, filter) = (values.into_iter().map(assignment).collect(), Some(filter));
        let update = Update {
            target: relation.into(),
            assignments,
            from: Vec::new(),
            filter,
            returning: Returning::default(),
        };
        Body::Update(Box::new(update)).into()
    }

    /// `DELETE FROM relation WHERE filter`.
    pub fn delete(relation: RelationName, filter: Option<Expr>) -> Self {
        let target = relation.into();
        Body::Delete(Box::new(Delete {
            target,
            using: Vec::new(),
            filter,
            returning: Returning::default(),
        }))
        .into()
    }

    /// The same with a LIMIT.
    #[must_use]
    pub fn limited(self, rows: usize) -> Self {
        Self { limit: Some(Box::new(Expr::number(rows))), ..self }
    }
}

impl Select {
    /// `SELECT outputs`.
    pub fn of<Item: Into<Output>>(outputs: impl IntoIterator<Item = Item>) -> Self {
        Self { outputs: outputs.into_iter().map(Into::into).collect(), ..Self::default() }
    }

    /// The same with one more FROM item.
    #[must_use]
    pub fn reading(mut self, item: impl Into<FromItem>) -> Self {
        self.from.push(item.into());
        self
    }

    /// The same with GROUP BY.
    #[must_use]
    pub fn grouped(self, keys: impl IntoIterator<Item = Expr>) -> Self {
        Self { group_by: keys.into_iter().map(GroupItem::Value).collect(), ..self }
    }

    /// The same with one more condition in WHERE.
    #[must_use]
    pub fn filtered(self, condition: Expr) -> Self {
        Self { filter: Some(Expr::all(self.filter.into_iter().chain([condition]))), ..self }
    }
}

impl From<RelationName> for Target {
    fn from(relation: RelationName) -> Self {
        Self { relation, alias: None }
    }
}

impl From<RelationName> for Source {
    fn from(relation: RelationName) -> Self {
        SourceKind::Relation(relation, None).into()
    }
}

impl RelationName {
    /// A table without the tables that inherit from it.
    pub fn only(name: ObjectName) -> Self {
        Self { name, is_only: true }
    }
}

impl From<SourceKind> for Source {
    fn from(kind: SourceKind) -> Self {
        Self { kind, alias: None, is_lateral: false, span: Span::NONE }
    }
}

impl From<Source> for FromItem {
    fn from(first: Source) -> Self {
        Self { first, joins: Vec::new() }
    }
}

impl Source {
    /// A relation with the tables that inherit from it.
    pub fn table(name: ObjectName) -> Self {
        RelationName::from(name).into()
    }

    /// A relation without them.
    pub fn only(name: ObjectName) -> Self {
        RelationName::only(name).into()
    }

    /// A subquery.
    pub fn query(query: impl Into<Query>) -> Self {
        SourceKind::Subquery(Box::new(query.into())).into()
    }

    /// The same with an alias.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        self.with_columns(name, [""; 0])
    }

    /// The same with an alias that names its first columns too.
    #[must_use]
    pub fn with_columns<Name: Into<String>>(
        self,
        name: &str,
        columns: impl IntoIterator<Item = Name>,
    ) -> Self {
        let columns = columns.into_iter().map(Ident::new).collect();
        Self { alias: Some(Alias { name: Ident::new(name), columns }), ..self }
    }
}
