//! A read of a system relation. Each row that asks takes the probe that finds the fewest rows for
//! it.

use std::sync::Arc;

use batch::system::{Sought, SystemRows};
use common::columns::cell;
use common::datum::Datum;

use super::frame::Rows;
use super::product::Product;
use super::{Run, Stop};
use crate::access::probes::Equality;
use crate::expression::Expression;
use crate::steps::{Stage, SystemRead};

/// An equality with its value for each row, or with one for all.
type Evaluated = Equality<Vec<Datum>>;

/// The values that a column is compared with.
fn elements(value: &Datum) -> impl Iterator<Item = &Datum> {
    let all: &[Datum] =
        if let Datum::Array(array) = value { array } else { std::slice::from_ref(value) };
    all.iter().filter(|value| !value.is_null())
}

/// The lists of rows that a probe finds for a row that asks.
fn lists<'r>(
    probe: &'r [Evaluated],
    row: usize,
    all: &'r SystemRows,
) -> impl Iterator<Item = impl ExactSizeIterator<Item = u32>> {
    probe.iter().flat_map(move |equality| {
        elements(equality.value.get(row).unwrap_or(&equality.value[0]))
            .map(move |value| all.find(equality.column, value))
    })
}

/// What a probe of one column asks for, for all rows.
fn sought(probe: &[Evaluated]) -> Option<Sought<'_>> {
    let column = probe.first()?.column;
    let mut values: Vec<&Datum> =
        probe.iter().flat_map(|equality| &equality.value).flat_map(elements).collect();
    values.dedup();
    probe.iter().all(|equality| equality.column == column).then_some(Sought { column, values })
}

impl Run<'_> {
    pub(super) async fn system(
        &mut self,
        stage: &Stage,
        read: &SystemRead,
        rows: Rows<'_>,
    ) -> Result<Product, Stop> {
        let statement = self.batches()?.context();
        let mut probes = Vec::with_capacity(read.probes.len());
        for probe in &read.probes {
            probes.push(
                probe
                    .iter()
                    .map(|equality| self.evaluated(equality, rows))
                    .collect::<Result<Vec<_>, _>>()?,
            );
        }
        let sought: Vec<Sought<'_>> = probes.iter().filter_map(|probe| sought(probe)).collect();
        let slots = &read.item.slots;
        let columns: Vec<usize> =
            stage.live.iter().filter(|at| slots.contains(at)).map(|at| at - slots.start).collect();
        let all = read.item.table.source.rows(statement, &sought, &columns).await?;
        let inner = columns.iter().map(|at| (slots.start + at, Arc::clone(all.batch.column(*at))));
        let (mut product, mut own) =
            (Product::new(rows.frame.clone(), inner.collect()), Vec::new());
        for row in 0..rows.frame.len() {
            match probes
                .iter()
                .min_by_key(|probe| lists(probe, row, &all).map(|list| list.len()).sum::<usize>())
            {
                Some(probe) => own.extend(lists(probe, row, &all).flatten()),
                None => product.pair(row, 0..all.batch.num_rows()),
            }
            own.sort_unstable();
            own.dedup();
            own.drain(..).for_each(|found| product.pair(row, found as usize..found as usize + 1));
        }
        Ok(product)
    }

    fn evaluated(
        &mut self,
        equality: &Equality<Expression>,
        rows: Rows<'_>,
    ) -> Result<Evaluated, Stop> {
        let Equality { column, value, ty } = equality;
        let values = if value.slots.is_empty() {
            self.evaluate_once(value)?
        } else {
            self.evaluate(value, rows)?
        };
        let value =
            (0..values.len()).map(|row| cell(&values, row, *ty)).collect::<Result<_, _>>()?;
        Ok(Equality { column: *column, value, ty: *ty })
    }
}
