//! A whole query, as a prepared statement keeps it.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::error::Result;
use datafusion::logical_expr::Expr;

use crate::nested::references;
use crate::relation::{Query, Relation, with_stack};
use crate::slots::{Slots, slot_of};
use crate::substitution::Substitution;

/// The rows of a [`Relation::Given`]. Columns beyond its slots are ignored.
pub type GivenRows = batch::memory::KeptRows;

/// A compiled query, with the rows that it has been given so far. A copy shares the query.
#[derive(Clone, Debug)]
pub struct LogicalQuery {
    shared: Arc<Shared>,
    given: Vec<(String, GivenRows)>,
}

#[derive(Debug)]
struct Shared {
    query: Query,
    slots: Slots,
    schema: SchemaRef,
    /// The names of its [`Relation::Given`].
    inputs: OnceLock<BTreeSet<String>>,
    /// See [`LogicalQuery::without_calls`].
    without_calls: OnceLock<Option<Arc<Self>>>,
}

impl LogicalQuery {
    /// A query whose outputs have these types.
    pub fn new(query: Query, slots: Slots, types: impl IntoIterator<Item = DataType>) -> Self {
        let fields =
            types.into_iter().enumerate().map(|(at, ty)| Field::new(at.to_string(), ty, true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        Self { shared: Shared::new(query, slots, schema), given: Vec::new() }
    }

    pub fn query(&self) -> &Query {
        &self.shared.query
    }

    pub fn slots(&self) -> &Slots {
        &self.shared.slots
    }

    /// That of its outputs. Copies have the same allocation, also those of [`Self::with_query`].
    pub fn schema(&self) -> &SchemaRef {
        &self.shared.schema
    }

    /// Another query over the same slots and given rows, with outputs of the same types.
    pub fn with_query(&self, query: Query) -> Self {
        let (slots, schema) = (self.slots().clone(), Arc::clone(self.schema()));
        Self { shared: Shared::new(query, slots, schema), given: self.given.clone() }
    }

    /// The same rows with only the columns that identify them, which are the first `count`. `None`
    /// if a volatile or user-defined function takes part in finding those. It is derived once.
    pub fn without_calls(&self, count: usize) -> Option<Self> {
        let derive = || {
            let outputs = self.query().outputs.get(..count)?.to_vec();
            let used: Vec<_> = outputs.iter().flat_map(references).filter_map(slot_of).collect();
            let mut relation = &self.query().relation;
            while let Relation::Compute { input, values } = relation
                && values.iter().all(|(slot, _)| !used.contains(slot))
            {
                relation = input;
            }
            let query = Query { relation: with_stack(|| relation.clone()), outputs };
            let schema = Arc::new(Schema::new(self.schema().fields()[..count].to_vec()));
            (!query.is_volatile()).then(|| Shared::new(query, self.slots().clone(), schema))
        };
        let shared = self.shared.without_calls.get_or_init(derive).clone()?;
        Some(Self { shared, given: self.given.clone() })
    }

    /// The same after a [`Substitution`].
    pub fn substituted(&self, value: &dyn Fn(&Expr) -> Option<Expr>) -> Result<Self> {
        let mut query = self.query().clone();
        Substitution::new(value).in_query(&mut query)?;
        Ok(self.with_query(query))
    }

    /// Whether it reads the given rows of a name.
    pub fn reads(&self, name: &str) -> bool {
        self.shared.inputs().contains(name)
    }

    /// Gives it the rows that it still lacks, as far as `find` has them.
    pub fn give(&mut self, find: impl Fn(&str) -> Option<GivenRows>) {
        for name in self.shared.inputs() {
            if self.given(name).is_none() {
                self.given.extend(find(name).map(|rows| (name.clone(), rows)));
            }
        }
    }

    /// A copy that is [given](Self::give) these rows.
    pub fn with_rows(&self, rows: &HashMap<String, GivenRows>) -> Self {
        let mut copy = self.clone();
        copy.give(|name| rows.get(name).cloned());
        copy
    }

    pub fn given(&self, name: &str) -> Option<&GivenRows> {
        self.given.iter().find(|(own, _)| own == name).map(|(_, rows)| rows)
    }

    /// Its values, if it only computes them, in their order, for one row.
    pub fn only_row(&self) -> Option<Vec<&Expr>> {
        let Query { relation, outputs } = self.query();
        let (input, values) = match relation {
            Relation::Compute { input, values } => (&**input, values.as_slice()),
            other => (other, &[][..]),
        };
        if !input.is_unit() {
            return None;
        }
        let (mut values, mut row) = (values.iter(), Vec::with_capacity(outputs.len()));
        for output in outputs {
            row.push(match references(output).is_empty() {
                true => output,
                false => &values.next().filter(|(slot, _)| slot_of(output) == Some(*slot))?.1,
            });
        }
        values.next().is_none().then_some(row)
    }
}

impl Shared {
    fn new(query: Query, slots: Slots, schema: SchemaRef) -> Arc<Self> {
        let (inputs, without_calls) = Default::default();
        Arc::new(Self { query, slots, schema, inputs, without_calls })
    }

    fn inputs(&self) -> &BTreeSet<String> {
        let name = |it: &Relation| {
            if let Relation::Given { name, .. } = it { Some(name.clone()) } else { None }
        };
        self.inputs.get_or_init(|| self.query.relations().filter_map(name).collect())
    }
}
