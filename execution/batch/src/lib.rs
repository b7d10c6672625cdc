//! The batch executor: runs the subtrees that the planner (`planner`) gives to DataFusion, on
//! coordinators and on workers.
//!
//! | module | contents |
//! | --- | --- |
//! | [`planner`] | the entry point on a coordinator: from a subtree to batches |
//! | [`optimizer`] | the rule lists, and the rules that keep PostgreSQL's semantics |
//! | [`access`] | which partitions and keys a scan reads |
//! | [`distributed`] | fragments: which operators run on workers, and how they get there |
//! | [`exec`] | physical operators, limits on the size of batches, interruption |
//! | [`describe`] | operators in words, for EXPLAIN |
//! | [`memory`], [`sorter`] | the memory budget, spilling, and an external sort |
//! | [`scan`] | what a scan reads, as plain data, and the trait through which a worker serves it |
//! | [`direct`] | expressions over few rows, whose parameters and settings come with each evaluation |
//! | [`row_expression`], [`stored_expression`] | expressions over one row, without a plan; those that the catalog stores for indexes |
//! | [`row_program`], [`row_conversion`] | an UPDATE or DELETE of one row, and the rewrite of a table's rows, for the rows' owner |
//! | [`context`], [`freshness`], [`read_log`] | a statement's context, how fresh its index reads must be, and what a serializable transaction has read |
//! | [`replacement`] | the mark of a row that has taken another row's key in one commit |
//! | [`system`] | system relations |
//! | [`sampled_table`] | a table under TABLESAMPLE SYSTEM |
//! | [`inverted`] | the tokens of GIN indexes |
//! | [`vector_index`] | the distance and the parameters of an `hnsw` or `ivfflat` index |
//! | [`statistics`] | the rows, samples and column distributions of tables, and estimates for operators |
//! | [`errors`] | DataFusion's errors as reports |

pub mod access;
pub mod context;
pub mod describe;
pub mod direct;
pub mod distributed;
pub mod errors;
pub mod exec;
pub mod freshness;
pub mod inverted;
pub mod memory;
pub mod optimizer;
pub mod planner;
pub mod read_log;
pub mod replacement;
pub mod row_conversion;
pub mod row_expression;
pub mod row_program;
pub mod sampled_table;
pub mod scan;
pub mod sorter;
pub mod statistics;
pub mod stored_expression;
pub mod system;
pub mod vector_index;
