//! What the rows of a relation are read from.

use std::sync::Arc;

use arrow::datatypes::DataType;
use batch::system::SystemTable;
use catalog::objects::Table;
use common::row::{ROW_KEY, ROW_VERSION, ROW_XMIN, TABLE_OID};
use datafusion::catalog::TableProvider;

use crate::relation::{Item, Relation, SystemItem, TableItem};
use crate::slots::{SlotName, Slots};

/// See the module.
#[derive(Clone, Debug)]
pub enum RowSource {
    Table(Arc<Table>),
    /// A table and those that inherit from it.
    Tree(Arc<Table>),
    System(SystemTable),
    Provider(Arc<dyn TableProvider>),
}

impl RowSource {
    /// A scan with new slots, and the names of its columns, which have these slots in order.
    pub fn scan(&self, slots: &mut Slots) -> (Relation, Vec<String>) {
        let (first, (names, types)): (_, (Vec<_>, Vec<_>)) =
            (slots.count(), self.columns().into_iter().unzip());
        for (column, ty) in names.iter().cloned().zip(types) {
            let name = match self {
                Self::Table(it) | Self::Tree(it) => {
                    SlotName::Column { table: it.name.clone(), column }
                }
                Self::System(it) => SlotName::Column { table: it.name.to_owned(), column },
                Self::Provider(_) => SlotName::Plain(column),
            };
            slots.add(ty, name);
        }
        let item = |table: &Arc<Table>| {
            let positions = table
                .visible_columns()
                .filter_map(|it| usize::try_from(it.attnum - 1).ok())
                .collect();
            TableItem { table: Arc::clone(table), first, positions, barriers: Vec::new() }
        };
        let slots = first..slots.count();
        let relation = match self {
            Self::Table(table) => Item::Table(item(table)).into(),
            Self::Tree(table) => Relation::Tree { item: item(table), conditions: Vec::new() },
            Self::System(table) => Item::System(SystemItem { table: table.clone(), slots }).into(),
            Self::Provider(it) => Relation::Provided {
                provider: Arc::clone(it),
                arguments: Vec::new(),
                slots: slots.collect(),
            },
        };
        (relation, names)
    }

    fn columns(&self) -> Vec<(String, DataType)> {
        use DataType::{Binary, UInt32, UInt64};
        let schema = match self {
            Self::System(table) => Arc::clone(&table.schema),
            Self::Provider(provider) => provider.schema(),
            Self::Table(table) | Self::Tree(table) => {
                let visible = table.visible_columns().map(|it| (it.name.as_str(), it.ty.arrow()));
                let hidden = [(ROW_KEY, Binary), (ROW_VERSION, UInt64), (ROW_XMIN, UInt32)];
                let oid = matches!(self, Self::Tree(_)).then_some((TABLE_OID, UInt32));
                return visible
                    .chain(hidden)
                    .chain(oid)
                    .map(|(name, ty)| (name.to_owned(), ty))
                    .collect();
            }
        };
        schema.fields().iter().map(|it| (it.name().clone(), it.data_type().clone())).collect()
    }
}
