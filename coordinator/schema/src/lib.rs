//! WRITE ME

pub mod built_in;
pub mod foreign_keys;
pub mod isolation;
pub mod names;
pub mod operator_classes;
pub mod partition_routing;
pub mod passwords;
pub mod privileges;
pub mod routine_signatures;
pub mod schema_view;
pub mod session_roles;
pub mod settings;
pub mod storage_parameters;
pub mod target_table;
pub mod target_tree;
pub mod write_set;
