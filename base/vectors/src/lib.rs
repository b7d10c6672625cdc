//! Distances between vectors, and a graph that finds the nearest ones. It knows no rows and does no
//! IO.
//!
//! | module | contents |
//! | --- | --- |
//! | [`distance`] | the exact distances of SQL, over stored values |
//! | [`space`] | the compact form that vectors have in a graph, and estimates of their distances |
//! | [`graph`] | a hierarchical navigable small world (HNSW) graph |
//! | `kernels` | the loops, with the vector instructions that the processor has |

pub mod distance;
pub mod graph;
mod kernels;
pub mod space;
