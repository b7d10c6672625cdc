//! Divides the rows of one stream of a fragment among its readers ([`Share`]).
//!
//! The first reader runs the stream to its end and puts each reader's rows aside, in memory or in a
//! spill file. So no reader waits for another to read, and they cannot block each other. Rows that
//! nobody has come for are dropped after a while; who comes later runs the stream again.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, UInt32Array};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use common::error::Report;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use rpc::worker_api::{Answer, BatchStream, Share};
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::errors::report;
use crate::memory::batch_sizes::{slices, total_bytes};
use crate::memory::{self, Spools};

/// Rows wait for their readers for this long, and for as long again as it took to make them.
const KEPT_TIME: Duration = Duration::from_secs(2);
const READERS_MAX: u32 = 1 << 16;
const BATCH_ROWS: usize = 8_192;

/// The exchange, and the stream.
type Name = ((u64, u64), u32);

static RUNS: Mutex<BTreeMap<Name, Weak<Run>>> = Mutex::new(BTreeMap::new());

/// One run of a stream.
struct Run {
    name: Name,
    /// A queue for each reader.
    rows: OnceCell<Mutex<Spools>>,
    has_come: Mutex<Vec<bool>>,
    /// A permit for each reader that has come.
    arrivals: Semaphore,
}

impl Drop for Run {
    fn drop(&mut self) {
        let mut runs = RUNS.lock();
        if runs.get(&self.name).is_some_and(|run| run.strong_count() == 0) {
            runs.remove(&self.name);
        }
    }
}

impl Run {
    /// The run that still has a reader's rows, or a new one.
    fn join(name: Name, Share { reader, readers, .. }: &Share) -> Arc<Self> {
        let take = |run: &Self| {
            run.has_come
                .lock()
                .get_mut(*reader as usize)
                .is_some_and(|has_come| !std::mem::replace(has_come, true))
        };
        let mut runs = RUNS.lock();
        let known = runs.get(&name).and_then(Weak::upgrade);
        let run = known
            .clone()
            .filter(|run| run.has_come.lock().len() == *readers as usize && take(run))
            .unwrap_or_else(|| {
                let has_come = Mutex::new((0..*readers).map(|other| other == *reader).collect());
                let run = Arc::new(Self {
                    name,
                    rows: OnceCell::new(),
                    has_come,
                    arrivals: Semaphore::new(0),
                });
                runs.insert(name, Arc::downgrade(&run));
                run
            });
        // Before `known`, whose end takes the lock.
        drop(runs);
        run.arrivals.add_permits(1);
        run
    }
}

/// A reader's rows of the stream `output`, which `open` starts unless another reader has.
pub(super) fn read(
    share: Share,
    output: u32,
    open: impl FnOnce() -> Answer<BatchStream> + Send + 'static,
) -> Answer<BatchStream> {
    if share.reader >= share.readers || share.readers > READERS_MAX {
        return Err(Report::internal("an exchange has no such reader"));
    }
    let batches = async move {
        let run = Run::join((share.exchange, output), &share);
        let make = || async {
            let (began, waiting, readers) = (Instant::now(), Arc::clone(&run), share.readers);
            let rows = split_among_readers(open()?, &share).await?;
            let time = KEPT_TIME + began.elapsed();
            common::tasks::spawn("exchange", async move {
                tokio::time::timeout(time, waiting.arrivals.acquire_many(readers)).await.is_ok()
            });
            Ok::<_, Report>(Mutex::new(rows))
        };
        run.rows.get_or_try_init(make).await?;
        Ok::<_, Report>(stream::iter(std::iter::from_fn(move || {
            run.rows.get()?.lock().pop(share.reader as usize).transpose()
        })))
    };
    Ok(stream::once(batches).try_flatten().boxed())
}

async fn split_among_readers(mut batches: BatchStream, share: &Share) -> Answer<Spools> {
    let (mut spools, mut gathered) = (Spools::new(share.readers as usize), Vec::new());
    let (mut rows, mut bytes, rows_max) = (0, 0, BATCH_ROWS * share.readers as usize / 2);
    loop {
        let batch = batches.try_next().await?;
        let is_last = batch.is_none();
        (rows, bytes) = batch.iter().fold((rows, bytes), |(rows, bytes), batch| {
            (rows + batch.num_rows(), bytes + total_bytes(batch))
        });
        gathered.extend(batch);
        if rows > 0 && (is_last || rows >= rows_max || bytes >= memory::batch_bytes()) {
            for (reader, part) in parts(&std::mem::take(&mut gathered), share)
                .map_err(|error| report(&error.into()))?
                .into_iter()
                .enumerate()
            {
                slices(part, memory::batch_bytes(), BATCH_ROWS)
                    .filter(|slice| slice.num_rows() > 0)
                    .try_for_each(|slice| spools.push(reader, slice))?;
            }
            (rows, bytes) = (0, 0);
        }
        if is_last {
            return Ok(spools);
        }
    }
}

/// One for each reader.
fn parts(batches: &[RecordBatch], share: &Share) -> Result<Vec<RecordBatch>, ArrowError> {
    let Some(first) = batches.first() else { return Ok(Vec::new()) };
    let all = concat_batches(first.schema_ref(), batches)?;
    let sent = all.project(&(0..share.columns.min(all.num_columns())).collect::<Vec<_>>())?;
    if share.keys.is_empty() {
        return Ok(vec![sent; share.readers as usize]);
    }
    let (mut hashes, mut positions) =
        (vec![0; all.num_rows()], vec![Vec::new(); share.readers as usize]);
    all.project(&share.keys)?
        .columns()
        .iter()
        .try_for_each(|key| add_to_hashes(key, &mut hashes))?;
    (0_u32..)
        .zip(hashes)
        .for_each(|(row, hash)| positions[(hash % u64::from(share.readers)) as usize].push(row));
    positions.into_iter().map(|rows| take_record_batch(&sent, &UInt32Array::from(rows))).collect()
}

/// Whether equal keys of a type have the same bytes.
pub(super) fn is_hashed(ty: &DataType) -> bool {
    matches!(ty, DataType::Utf8 | DataType::Binary | DataType::FixedSizeBinary(_))
        || ty.primitive_width().is_some() && !ty.is_floating()
}

/// All workers must compute the same, whatever their releases and processors; DataFusion's own hash
/// does not promise that.
fn add_to_hashes(key: &ArrayRef, hashes: &mut [u64]) -> Result<(), ArrowError> {
    let data = key.to_data();
    let bytes: Box<dyn Fn(usize) -> _> = match (key.data_type(), key.data_type().primitive_width())
    {
        (DataType::Utf8, _) => Box::new(|row| key.as_string::<i32>().value(row).as_bytes()),
        (DataType::Binary, _) => Box::new(|row| key.as_binary::<i32>().value(row)),
        (DataType::FixedSizeBinary(_), _) => Box::new(|row| key.as_fixed_size_binary().value(row)),
        (_, Some(width)) => {
            let values = &data.buffers()[0][data.offset() * width..];
            Box::new(move |row| &values[row * width..][..width])
        }
        (other, None) => {
            return Err(ArrowError::InvalidArgumentError(format!(
                "keys of type {other} cannot be hashed"
            )));
        }
    };
    hashes
        .iter_mut()
        .enumerate()
        .filter(|(row, _)| key.is_valid(*row))
        .for_each(|(row, hash)| *hash = xxh3_64_with_seed(bytes(row), *hash));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use arrow::array::Int32Array;
    use arrow::datatypes::Int32Type;

    use super::*;

    #[tokio::test]
    async fn a_stream_runs_once_and_again_for_who_comes_twice_or_late() {
        static OPENED: AtomicUsize = AtomicUsize::new(0);
        let rows_of = async |reader| {
            let open = || {
                OPENED.fetch_add(1, Ordering::Relaxed);
                let batch = RecordBatch::try_from_iter([(
                    "key",
                    Arc::new(Int32Array::from_iter_values(-5..1_000)) as ArrayRef,
                )])
                .unwrap();
                Ok(stream::iter([Ok(batch.slice(5, 1_000))]).boxed())
            };
            let batches = read(
                Share { exchange: (1, 2), reader, readers: 3, keys: vec![0], columns: 1 },
                0,
                open,
            )
            .unwrap();
            let batches: Vec<RecordBatch> = batches.try_collect().await.unwrap();
            batches
                .iter()
                .flat_map(|batch| batch.column(0).as_primitive::<Int32Type>().values().to_vec())
                .collect::<Vec<_>>()
        };
        let parts = [rows_of(0).await, rows_of(1).await, rows_of(2).await];
        let mut all = parts.concat();
        all.sort_unstable();
        assert!(all.into_iter().eq(0..1_000) && parts.iter().all(|part| part.len() > 250));
        assert_eq!((OPENED.load(Ordering::Relaxed), rows_of(1).await), (1, parts[1].clone()));
        let forgotten = async {
            while !RUNS.lock().is_empty() {
                tokio::time::sleep(KEPT_TIME / 10).await;
            }
        };
        tokio::time::timeout(30 * KEPT_TIME, forgotten).await.unwrap();
        assert_eq!((rows_of(2).await, OPENED.load(Ordering::Relaxed)), (parts[2].clone(), 3));
    }
}
