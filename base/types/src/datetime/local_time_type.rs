//! The result of looking up an instant in a time zone; the name is the one that the time zone
//! database uses.

/// What a zone says about an instant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LocalTimeType {
    /// Seconds east of Greenwich.
    pub offset: i32,
    pub is_dst: bool,
    /// `PST`, `CEST`, `+03`.
    pub abbreviation: String,
}
