//! Functions that read the catalog, the session or the transaction, or act on them.

pub(crate) mod catalog_information;
pub(crate) mod catalog_records;
pub(super) mod locking;
pub(super) mod lsn;
pub(super) mod notifications;
mod sequences;
pub(crate) mod session_information;
pub(crate) mod statistics;
pub(crate) mod transaction_ids;
pub(crate) mod view_functions;
