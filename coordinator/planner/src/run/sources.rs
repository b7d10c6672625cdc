//! The steps whose rows are in the statement itself: VALUES, and the elements of lists.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, UInt32Array};
use arrow::compute::interleave;
use common::columns::array_from;
use logical::slots::Slot;

use super::frame::{Frame, Rows, position, take};
use super::product::Product;
use super::{Run, Stop};
use crate::expression::Expression;
use crate::listed::ListedColumn;

impl Run<'_> {
    pub(super) fn values(
        &mut self,
        (values, columns): (&[Vec<Expression>], &[ListedColumn]),
        slots: &[Slot],
        rows: Rows<'_>,
    ) -> Result<Product, Stop> {
        let (mut product, frame) =
            (Product::new(rows.frame.clone(), Vec::new()), Frame::unit(values.len()));
        (0..rows.frame.len())
            .for_each(|row| product.pair(row, row * values.len()..(row + 1) * values.len()));
        let mut whole = Vec::with_capacity(slots.len());
        for (at, column) in columns.iter().enumerate() {
            whole.push(match column {
                _ if rows.frame.len() != 1 => None,
                ListedColumn::Constants(column) => Some(Arc::clone(column)),
                ListedColumn::Parameters(numbers) => self.parameter_column(numbers, slots[at]),
                ListedColumn::Repeated => {
                    Some(self.evaluate(&values[0][at], Rows { frame: &frame, seeds: rows.seeds })?)
                }
                ListedColumn::Other => None,
            });
        }
        let mut cells: Vec<Vec<ArrayRef>> = vec![Vec::new(); slots.len()];
        for (value, at) in values
            .iter()
            .flat_map(|row| row.iter().zip(0..slots.len()))
            .filter(|(_, at)| whole[*at].is_none())
        {
            cells[at].push(self.evaluate(value, rows)?);
        }
        let order: Vec<(usize, usize)> = (0..rows.frame.len())
            .flat_map(|row| (0..values.len()).map(move |at| (at, row)))
            .collect();
        for ((slot, whole), cells) in slots.iter().zip(whole).zip(cells) {
            let of_cells = || {
                interleave(&cells.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>(), &order)
            };
            product.inner.push((*slot, whole.map_or_else(of_cells, Ok)?));
        }
        Ok(product)
    }

    /// The values of parameters as the column of a slot, if they have one type.
    fn parameter_column(&self, numbers: &[usize], slot: Slot) -> Option<ArrayRef> {
        let arguments = &self.execution.arguments;
        let (_, ty) = arguments.parameter(numbers[0]).ok()?;
        let are_alike = ty.arrow() == *self.plan.slots.ty(slot)
            && numbers.iter().all(|at| arguments.parameter(*at).is_ok_and(|(_, own)| own == ty));
        are_alike.then(|| array_from(ty, numbers.iter().map(|at| &arguments.parameters[*at])))?.ok()
    }

    pub(super) fn unnest(
        &mut self,
        lists: &[(Slot, Expression)],
        keeps_empty: bool,
        rows: Rows<'_>,
    ) -> Result<Product, Stop> {
        // A list that is the same for all rows is not copied for each.
        let is_shared = lists.iter().all(|(_, list)| list.slots.is_empty() && !list.is_volatile());
        let evaluated = |(_, list): &(Slot, Expression)| {
            if is_shared { self.evaluate_once(list) } else { self.evaluate(list, rows) }
        };
        let columns: Vec<ArrayRef> = lists.iter().map(evaluated).collect::<Result<_, _>>()?;
        let columns: Vec<&ListArray> = columns
            .iter()
            .map(|column| column.as_list_opt())
            .collect::<Option<_>>()
            .ok_or(Stop::Unsuited)?;
        let (mut product, mut elements) =
            (Product::new(rows.frame.clone(), Vec::new()), vec![Vec::new(); lists.len()]);
        for row in 0..rows.frame.len() {
            let at = if is_shared { 0 } else { row };
            let span = |list: &ListArray| {
                let [from, to] =
                    [at, at + 1].map(|at| list.value_offsets()[at].cast_unsigned() as usize);
                from..if list.is_valid(at) { to } else { from }
            };
            let longest = columns.iter().map(|list| span(list).len()).max().unwrap_or(0);
            match columns.as_slice() {
                _ if longest == 0 && keeps_empty => product.pair_with_nulls(row),
                [only] => product.pair(row, span(only)),
                _ => {
                    let before = elements.first().map_or(0, Vec::len);
                    product.pair(row, before..before + longest);
                    for (list, elements) in columns.iter().zip(&mut elements) {
                        elements.extend(span(list).map(|at| Some(position(at))));
                        elements.resize(before + longest, None);
                    }
                }
            }
        }
        for (((slot, _), list), elements) in lists.iter().zip(columns).zip(elements) {
            let values = if lists.len() == 1 {
                Arc::clone(list.values())
            } else {
                take(list.values(), &UInt32Array::from(elements))?
            };
            product.inner.push((*slot, values));
        }
        Ok(product)
    }
}
