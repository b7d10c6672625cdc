//! Data that does not fit into the budget: byte strings and batches in a file of the spill
//! directory.

use std::collections::VecDeque;
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use common::error::Report;
use datafusion::common::utils::memory::get_record_batch_memory_size;
use datafusion::execution::SpillWriter;
use futures::StreamExt;
use parking_lot::Mutex;
use rpc::worker_api::BatchStream;

use super::Reservation;
use crate::errors::{io_report, report};
use crate::memory::batch_sizes::compacted;

/// Appended bytes are written when there are this many.
const WRITE_BYTES: usize = 128 << 10;

/// Where a byte string is in a [`SpillFile`].
#[derive(Clone, Copy, Debug)]
pub struct Extent {
    offset: u64,
    length: usize,
}

/// A temporary file that is appended to and read in any order. It is created when first written,
/// and removed when this is dropped.
#[derive(Default)]
pub struct SpillFile {
    open: Option<OpenFile>,
    written: u64,
    /// What follows the written bytes. No extent is partly here and partly in the file.
    pending: Vec<u8>,
    /// After a failed write the file has an unknown length, so nothing more is appended.
    failure: Option<Box<Report>>,
}

struct OpenFile {
    /// The mutex is never locked. It lets threads share the file for reading.
    writer: Mutex<Box<dyn SpillWriter>>,
    reader: File,
    _file: Arc<dyn datafusion::execution::SpillFile>,
}

impl OpenFile {
    fn create() -> Result<Self, Report> {
        let file =
            super::runtime().disk_manager.create_tmp_file("spilling").map_err(|e| report(&e))?;
        let path = file.path().ok_or_else(|| Report::internal("a spill file has no path"))?;
        let reader =
            File::open(path).map_err(|e| io_report("could not open a temporary file", &e))?;
        let writer = Mutex::new(file.open_writer().map_err(|e| report(&e))?);
        Ok(Self { writer, reader, _file: file })
    }
}

impl SpillFile {
    /// The bytes that were appended.
    pub fn size(&self) -> u64 {
        self.written + self.pending.len() as u64
    }

    /// Adds a byte string.
    pub fn append(&mut self, bytes: &[u8]) -> Result<Extent, Report> {
        if let Some(failure) = &self.failure {
            return Err(Report::clone(failure));
        }
        let extent = Extent { offset: self.size(), length: bytes.len() };
        if self.pending.len() + bytes.len() <= WRITE_BYTES {
            self.pending.extend_from_slice(bytes);
            return Ok(extent);
        }
        let open = match &mut self.open {
            Some(open) => open,
            none => none.insert(OpenFile::create()?),
        };
        let writer = open.writer.get_mut();
        let written = writer.write_all(&self.pending).and_then(|()| writer.write_all(bytes));
        if let Err(error) = written {
            let report = io_report("could not write to a temporary file", &error);
            self.failure = Some(Box::new(report.clone()));
            return Err(report);
        }
        self.written = extent.offset + bytes.len() as u64;
        self.pending.clear();
        Ok(extent)
    }

    /// Reads what [`Self::append`] added.
    pub fn read(&self, extent: Extent) -> Result<Vec<u8>, Report> {
        let missing = || Report::internal("an extent is not in its spill file");
        if let Some(start) =
            extent.offset.checked_sub(self.written).and_then(|start| usize::try_from(start).ok())
        {
            return Ok(self
                .pending
                .get(start..start + extent.length)
                .ok_or_else(missing)?
                .to_vec());
        }
        let mut bytes = vec![0; extent.length];
        let read =
            self.open.as_ref().ok_or_else(missing)?.reader.read_exact_at(&mut bytes, extent.offset);
        read.map_err(|e| io_report("could not read from a temporary file", &e))?;
        Ok(bytes)
    }

    /// Adds a batch.
    pub fn append_batch(&mut self, batch: &RecordBatch) -> Result<Extent, Report> {
        let encoded =
            StreamWriter::try_new(Vec::new(), batch.schema_ref()).and_then(|mut writer| {
                writer.write(batch)?;
                writer.into_inner()
            });
        self.append(&encoded.map_err(|e| report(&e.into()))?)
    }

    /// Reads what [`Self::append_batch`] added.
    pub fn read_batch(&self, extent: Extent) -> Result<RecordBatch, Report> {
        let encoded = self.read(extent)?;
        let batch = StreamReader::try_new(encoded.as_slice(), None)
            .and_then(|mut reader| reader.next().transpose());
        batch
            .map_err(|e| report(&e.into()))?
            .ok_or_else(|| Report::internal("a spilled batch is empty"))
    }
}

/// A queue of batches: in memory while the budget has room, otherwise in a file.
pub struct Spool(Spools);

/// Several queues that share their memory and their file.
pub(crate) struct Spools {
    queues: Vec<VecDeque<Spooled>>,
    memory: Reservation,
    file: SpillFile,
}

enum Spooled {
    Memory { batch: RecordBatch, bytes: usize },
    File(Extent),
}

impl Spools {
    pub(crate) fn new(count: usize) -> Self {
        let queues = std::iter::repeat_with(VecDeque::new).take(count).collect();
        Self {
            queues,
            memory: Reservation::spillable("intermediate rows"),
            file: SpillFile::default(),
        }
    }

    pub(crate) fn push(&mut self, queue: usize, batch: RecordBatch) -> Result<(), Report> {
        let batch = compacted(batch).map_err(|e| report(&e))?;
        let bytes = get_record_batch_memory_size(&batch);
        let spooled = match self.memory.grow(bytes).is_ok() {
            true => Spooled::Memory { batch, bytes },
            false => Spooled::File(self.file.append_batch(&batch)?),
        };
        self.queues[queue].push_back(spooled);
        Ok(())
    }

    pub(crate) fn pop(&mut self, queue: usize) -> Result<Option<RecordBatch>, Report> {
        match self.queues[queue].pop_front() {
            Some(Spooled::Memory { batch, bytes }) => {
                self.memory.shrink(bytes);
                Ok(Some(batch))
            }
            Some(Spooled::File(extent)) => self.file.read_batch(extent).map(Some),
            None => Ok(None),
        }
    }
}

impl Default for Spool {
    fn default() -> Self {
        Self(Spools::new(1))
    }
}

impl Spool {
    /// All batches of a stream.
    pub async fn collect(mut batches: BatchStream) -> Result<Self, Report> {
        let mut spool = Self::default();
        while let Some(batch) = batches.next().await {
            spool.push(batch?)?;
        }
        Ok(spool)
    }

    /// Adds a batch at the end.
    pub fn push(&mut self, batch: RecordBatch) -> Result<(), Report> {
        self.0.push(0, batch)
    }

    /// Takes the first batch.
    pub fn pop(&mut self) -> Result<Option<RecordBatch>, Report> {
        self.0.pop(0)
    }

    /// The batches in their order.
    pub fn into_stream(mut self) -> BatchStream {
        futures::stream::iter(std::iter::from_fn(move || self.pop().transpose())).boxed()
    }
}
