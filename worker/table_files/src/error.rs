//! What can go wrong when a file is read.

use std::io;

use common::error::SqlError;
use common::sqlstate::SqlState;

use crate::file_id::FileId;

/// Any failure of this crate.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The file's source has failed.
    #[error("could not read a table file: {0}")]
    Io(#[from] io::Error),
    /// A page is not what was written at this place of this file.
    #[error("table file {file} is corrupt at byte {offset}")]
    Checksum { file: FileId, offset: u64 },
    /// Bytes make no sense, although any checksum that covers them is right.
    #[error("table file is malformed: {0}")]
    Malformed(&'static str),
    /// A later version has written the file.
    #[error("table file {file} has format {format}, which this version cannot read")]
    Format { file: FileId, format: u32 },
}

pub(crate) type Result<T> = std::result::Result<T, FileError>;

impl SqlError for FileError {
    fn sqlstate(&self) -> SqlState {
        match self {
            Self::Io(_) => SqlState::IO_ERROR,
            Self::Checksum { .. } | Self::Malformed(_) => SqlState::DATA_CORRUPTED,
            Self::Format { .. } => SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        }
    }
}
