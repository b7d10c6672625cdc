//! Types that identify things inside the database: [`object_names`] (`regclass` and its relatives),
//! [`transaction_ids`] and [`lsn`].

pub mod lsn;
pub mod object_names;
pub mod transaction_ids;
