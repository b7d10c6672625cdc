//! Unique violation errors for writes that a worker refused as duplicates.

use batch::stored_expression::IndexedValues;
use catalog::objects::{Enforcement, Index, IndexColumn, IndexScope};
use catalog::state::CatalogState;
use catalog::state::pending::own_name;
use common::datum::Datum;
use common::error::{Report, ShownKey, Violation};
use common::row::decode_row;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use types::format_settings::FormatSettings;

use crate::sync_index;
use crate::target_table::TargetTable;
use crate::write_set::{Refusal, RefusalKind};

impl TargetTable {
    /// The error of a refused write that is a duplicate; `None` when the row merely changed.
    /// `state` names indexes without a constraint.
    pub fn duplicate_error(
        &self,
        refusal: &Refusal,
        state: &CatalogState,
        format: &FormatSettings,
    ) -> Option<Report> {
        let RefusalKind::Duplicate { constraint, .. } = &refusal.kind else { return None };
        let by_index = self
            .sync_indexes
            .iter()
            .find(|i| i.index.storage == refusal.relation)
            .map(|i| i.index.oid);
        let named = by_index.or(*constraint);
        let unique = named.and_then(|oid| {
            self.table
                .uniques
                .iter()
                .find(|u| u.oid == oid || u.enforced_by == Enforcement::Index(oid))
        });
        // A storage key with partition columns besides stands for the primary key in it.
        let unique = if named.is_some() { unique } else { self.table.primary_key() };
        let index = named.and_then(|oid| state.index(oid));
        let name = match (unique, &index) {
            (Some(unique), _) => unique.name.clone(),
            (None, Some(index)) => own_name(&index.name).to_owned(),
            (None, None) => format!("{}_pkey", self.table.name),
        };
        let columns = unique.map_or_else(
            || self.table.partitioning.key_columns.clone(),
            |unique| unique.columns.clone(),
        );
        let report = Report::new(
            SqlState::UNIQUE_VIOLATION,
            format!("duplicate key value violates unique constraint \"{name}\""),
        );
        let report = match self.refused_key(state, refusal, &columns, index.as_deref(), format) {
            Some(key) => report.with_violation(Violation::Duplicate { key, is_new: true }),
            None => report,
        };
        Some(self.named(report, Some(&name)))
    }

    /// The values of a global index's entry, of the refused
    /// row in a local index, or of the table's key.
    fn refused_key(
        &self,
        state: &CatalogState,
        refusal: &Refusal,
        columns: &[i16],
        index: Option<&Index>,
        format: &FormatSettings,
    ) -> Option<ShownKey> {
        let of_table =
            |attnum: i16| self.table.column(attnum).map(|column| (column.name.clone(), column.ty));
        let of_index = |column: &IndexColumn| match &column.expression {
            Some(expression) => Some((
                sync_index::index_expression_text(state, &self.table, &expression.definition),
                expression.ty,
            )),
            None => of_table(column.attnum),
        };
        let (shown, values): (Option<Vec<(String, SqlType)>>, _) = match (index, &refusal.row) {
            (Some(index), Some(entry))
                if index.storage == refusal.relation && index.has_classes() =>
            {
                let mut types: Vec<SqlType> = vec![Scalar::Bytea.into()];
                types.extend(index.include.iter().filter_map(|attnum| Some(of_table(*attnum)?.1)));
                let before = types.len();
                types.extend(index.columns.iter().map(|column| column.ty(&self.table)));
                (
                    index.columns.iter().map(of_index).collect(),
                    decode_row(&types, &[], entry).ok()?.split_off(before),
                )
            }
            (Some(index), _) if index.storage == refusal.relation => {
                let IndexScope::Global { partitioning, .. } = &index.scope else { return None };
                (
                    index.columns.iter().map(of_index).collect(),
                    partitioning.key.decode(&refusal.key).0,
                )
            }
            (Some(index), Some(row)) => {
                let indexed = IndexedValues::new(&self.table, index).ok()?;
                (
                    index.columns.iter().map(of_index).collect(),
                    indexed.originals(&self.decode(row).ok()?).ok()?,
                )
            }
            _ if refusal.relation == self.table.storage => {
                let keyed = &self.table.partitioning.key_columns;
                let (all, _) = self.table.partitioning.key.decode(&refusal.key);
                let value =
                    |attnum: &i16| all.get(keyed.iter().position(|a| a == attnum)?).cloned();
                (
                    columns.iter().map(|attnum| of_table(*attnum)).collect(),
                    columns.iter().map(value).collect::<Option<_>>()?,
                )
            }
            _ => return None,
        };
        let (names, types): (Vec<String>, Vec<SqlType>) = shown?.into_iter().unzip();
        let text = |(value, ty): (&Datum, SqlType)| match value {
            Datum::Null => "null".to_owned(),
            // A key has values without the form that their type gives them.
            value => match types::value::typmod::apply_typmod(value.clone(), ty, true) {
                Ok(value) => types::value::text_output::to_text(&value, ty, format),
                Err(_) => types::value::text_output::to_text(value, ty, format),
            },
        };
        let texts: Vec<String> = values.iter().zip(types).map(text).collect();
        Some(ShownKey { columns: names, values: texts.join(", ") })
    }
}
