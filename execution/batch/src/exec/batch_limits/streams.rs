//! Streams of batches, sliced, coalesced, and divided into segments.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::compute::BatchCoalescer;
use arrow::datatypes::SchemaRef;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{Stream, StreamExt, TryStreamExt};
use parking_lot::Mutex;

use crate::memory;
use crate::memory::batch_sizes::{compacted, slices, total_bytes};

pub(super) fn stream(
    schema: SchemaRef,
    batches: impl Stream<Item = Result<RecordBatch>> + Send + 'static,
) -> SendableRecordBatchStream {
    Box::pin(RecordBatchStreamAdapter::new(schema, batches))
}

/// The stream that `start` gives when the first batch is asked for.
pub(super) fn deferred(
    schema: SchemaRef,
    start: impl Future<Output = Result<SendableRecordBatchStream>> + Send + 'static,
) -> SendableRecordBatchStream {
    stream(schema, futures::stream::once(start).try_flatten())
}

/// The stream with a batch that was taken from it in front again.
pub(super) fn prepended(
    first: Option<RecordBatch>,
    rest: SendableRecordBatchStream,
) -> SendableRecordBatchStream {
    match first {
        Some(first) => stream(rest.schema(), futures::stream::iter([Ok(first)]).chain(rest)),
        None => stream(rest.schema(), futures::stream::empty()),
    }
}

/// The batches that `pieces` makes of each batch.
pub(super) fn flat_map_batches<I>(
    input: SendableRecordBatchStream,
    mut pieces: impl FnMut(RecordBatch) -> I + Send + 'static,
) -> SendableRecordBatchStream
where
    I: Iterator<Item = Result<RecordBatch>> + Send + 'static,
{
    stream(
        input.schema(),
        input.map_ok(move |batch| futures::stream::iter(pieces(batch))).try_flatten(),
    )
}

/// No batch is larger than the limit, unless it has one row.
pub(super) fn sliced(input: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let bytes_max = memory::batch_bytes();
    flat_map_batches(input, move |batch| slices(batch, bytes_max, usize::MAX).map(Ok))
}

/// For an operator that keeps its input: see [`compacted`].
pub(super) fn compact(input: SendableRecordBatchStream) -> SendableRecordBatchStream {
    stream(input.schema(), input.map(|batch| compacted(batch?)))
}

/// The first `limit` rows, or all.
pub(super) fn first_rows(
    input: SendableRecordBatchStream,
    limit: Option<usize>,
) -> SendableRecordBatchStream {
    let Some(limit) = limit else { return input };
    let schema = input.schema();
    let batches = futures::stream::try_unfold((input, limit), |(mut input, wanted)| async move {
        let batch = if wanted == 0 { None } else { input.try_next().await? };
        Ok::<_, DataFusionError>(batch.map(|batch| {
            let count = batch.num_rows().min(wanted);
            (batch.slice(0, count), (input, wanted - count))
        }))
    });
    stream(schema, batches)
}

/// Small batches put together, up to so many rows and the limit in bytes.
pub(super) fn coalesced(
    input: SendableRecordBatchStream,
    rows_max: usize,
) -> SendableRecordBatchStream {
    let schema = input.schema();
    let coalescing = Coalescing {
        output: BatchCoalescer::new(input.schema(), rows_max),
        input: Some(input),
        rows_max,
        buffered_bytes: 0,
    };
    stream(schema, futures::stream::try_unfold(coalescing, Coalescing::next))
}

struct Coalescing {
    input: Option<SendableRecordBatchStream>,
    output: BatchCoalescer,
    rows_max: usize,
    /// No less than the rows take that wait in `output`.
    buffered_bytes: usize,
}

impl Coalescing {
    async fn next(mut self) -> Result<Option<(RecordBatch, Self)>> {
        loop {
            if let Some(batch) = self.output.next_completed_batch() {
                return Ok(Some((batch, self)));
            }
            let Some(input) = &mut self.input else { return Ok(None) };
            match input.try_next().await? {
                Some(batch) => self.push(batch)?,
                None => {
                    self.input = None;
                    self.output.finish_buffered_batch()?;
                }
            }
        }
    }

    fn push(&mut self, batch: RecordBatch) -> Result<()> {
        let (bytes, bytes_max) = (total_bytes(&batch), memory::batch_bytes());
        if self.buffered_bytes + bytes > bytes_max {
            self.output.finish_buffered_batch()?;
        }
        // A batch that is half full, by either measure, passes without a copy.
        self.output.set_biggest_coalesce_batch_size(Some(if 2 * bytes > bytes_max {
            0
        } else {
            self.rows_max / 2
        }));
        self.output.push_batch(batch)?;
        self.buffered_bytes =
            match (self.output.get_buffered_rows(), self.output.has_completed_batch()) {
                (0, _) => 0,
                (_, true) => bytes,
                (_, false) => self.buffered_bytes + bytes,
            };
        Ok(())
    }
}

/// An input that several runs of an operator read, each a segment of it.
#[derive(Clone)]
pub(super) struct Segments(Arc<Mutex<Option<Remainder>>>);

/// What no segment has given yet.
pub(super) struct Remainder {
    /// The rows before which the last segment ended.
    pub(super) first: Option<RecordBatch>,
    input: SendableRecordBatchStream,
}

impl Segments {
    pub(super) fn new(input: SendableRecordBatchStream) -> Self {
        Self(Arc::new(Mutex::new(Some(Remainder { first: None, input }))))
    }

    /// What is left after the last segment. `None` when that reached the end of the input, or was
    /// not read to its own end.
    pub(super) fn rest(&self) -> Option<Remainder> {
        self.0.lock().take()
    }

    /// The next segment. It ends before the row that `end_in` names in a batch, unless that is the
    /// first row of `rest.first`.
    pub(super) fn segment(
        &self,
        rest: Remainder,
        end_in: impl FnMut(&RecordBatch) -> Result<Option<usize>> + Send + 'static,
    ) -> SendableRecordBatchStream {
        let schema = rest.input.schema();
        let batches =
            futures::stream::try_unfold(Some((rest, end_in, self.clone())), |state| async move {
                let Some((mut rest, mut end_in, segments)) = state else { return Ok(None) };
                let is_first = rest.first.is_some();
                let batch =
                    if is_first { rest.first.take() } else { rest.input.try_next().await? };
                let Some(batch) = batch else { return Ok(None) };
                let Some(end) = end_in(&batch)?.filter(|end| *end > 0 || !is_first) else {
                    return Ok(Some((batch, Some((rest, end_in, segments)))));
                };
                rest.first = Some(batch.slice(end, batch.num_rows() - end));
                *segments.0.lock() = Some(rest);
                Ok::<_, DataFusionError>((end > 0).then(|| (batch.slice(0, end), None)))
            });
        stream(schema, batches)
    }
}
