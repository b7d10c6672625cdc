//! The stored form of a relation's runs, which names their files by id.
//!
//! | contents | meaning |
//! | --- | --- |
//! | 2 counts | the fresh runs, and all runs |
//! | for each run, a count | its slices |
//! | for each slice, 16 bytes | its file's id, little-endian |
//! | 1 byte | 1 if the slice is narrowed; its two bounds then follow, each after its length |

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

use super::{Run, Runs, Slice, is_disjoint};
use crate::codec::{Input, put_bytes, put_count};
use crate::error::{FileError, Result};
use crate::file::File;
use crate::file_id::FileId;

impl Runs {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_count(self.fresh, &mut out);
        put_count(self.runs.len(), &mut out);
        for run in &self.runs {
            put_count(run.len(), &mut out);
            for slice in run.iter() {
                out.put_u128_le(slice.file.id().0);
                out.push(slice.is_narrowed().into());
                if slice.is_narrowed() {
                    put_bytes(&slice.lo, &mut out);
                    put_bytes(&slice.hi, &mut out);
                }
            }
        }
        out
    }

    /// Reads what [`Self::encode`] wrote. `file` gives the file with an id.
    pub fn parse(bytes: &Bytes, mut file: impl FnMut(FileId) -> Option<Arc<File>>) -> Result<Self> {
        let input = &mut Input::new(bytes);
        let fresh = input.count(usize::MAX)?;
        let mut runs: Vec<Run> = Vec::new();
        for _ in 0..input.items()? {
            let slices = (0..input.items()?).map(|_| parse_slice(input, &mut file));
            runs.push(slices.collect::<Result<_>>()?);
        }
        if fresh > runs.len() || !runs.iter().all(|run| is_disjoint(run)) {
            return Err(FileError::Malformed("the runs contradict themselves"));
        }
        Ok(Self { runs, fresh, merges: 0 })
    }
}

fn parse_slice(
    input: &mut Input<'_>,
    file: impl FnOnce(FileId) -> Option<Arc<File>>,
) -> Result<Slice> {
    let file = file(FileId(input.take(size_of::<u128>())?.get_u128_le()));
    let mut slice = Slice::whole(file.ok_or(FileError::Malformed("a run has an unknown file"))?);
    if input.byte()? == 1 {
        (slice.lo, slice.hi) = (input.bytes()?, input.bytes()?);
    }
    Some(slice).filter(|it| it.lo < it.hi).ok_or(FileError::Malformed("a slice has no keys"))
}
