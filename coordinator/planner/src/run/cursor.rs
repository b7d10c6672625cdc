//! One pipeline at work.
//!
//! The last stage that has rows left over gives its next frame, which passes the stages after it.
//! So a stage gets more input only when all that it has made is consumed, and whoever stops pulling
//! stops all work. When no stage has rows left, those that hold rows back are flushed in turn.

use std::collections::VecDeque;

use futures::future::BoxFuture;

use super::aggregate::Aggregating;
use super::append::{Appending, Recursing};
use super::apply::Applying;
use super::batches::BatchReading;
use super::evaluate::Computing;
use super::frame::{Frame, Held, Rows};
use super::limit::Limiting;
use super::nearest::Searching;
use super::product::Product;
use super::read::Reading;
use super::shared::KeptReading;
use super::sort::Sorting;
use super::window::Windowing;
use super::{Run, Stop};
use crate::steps::{Stage, Step};

/// Other tasks get a turn after so many rows have passed a step. Each frame counts `FRAME_WORK`
/// more.
const TURN_ROWS: usize = 16_384;
const FRAME_WORK: usize = 16;

pub(super) struct Cursor {
    pub(super) seeds: Frame,
    pub(super) demand: Demand,
    states: Vec<StageState>,
    /// The stages before this have ended; `None` before the start.
    ended: Option<usize>,
}

/// What a limit asks of its body.
#[derive(Default)]
pub(super) struct Demand {
    /// About so many rows will be pulled.
    pub(super) rows: Option<usize>,
    /// No more than `rows` will be.
    pub(super) is_exact: bool,
    /// If present, the source gives only `rows` for each seed, and lists those that may have more.
    pub(super) truncated: Option<Vec<u32>>,
}

#[derive(Default)]
struct StageState {
    /// Frames that wait to be passed on.
    ready: VecDeque<Frame>,
    product: Option<Box<Product>>,
    work: Option<Work>,
}

/// What a step keeps between two frames.
enum Work {
    Read(Box<Reading>),
    Search(Box<Searching>),
    Batch(Box<BatchReading>),
    Kept(Box<KeptReading>),
    Compute(Box<Computing>),
    Apply(Box<Applying>),
    Limit(Box<Limiting>),
    Append(Box<Appending>),
    Recursion(Box<Recursing>),
    Sort(Box<Sorting>),
    Aggregate(Box<Aggregating>),
    Window(Box<Windowing>),
}

enum Input {
    Rows(Frame),
    /// The stage goes on with what it has left.
    Resume,
    End,
}

/// What a step has made, of any size.
enum Made {
    Frame(Frame),
    Product(Product),
}

fn holds_rows_back(stage: &Stage) -> bool {
    matches!(stage.step, Step::Sort { .. } | Step::Aggregate { .. } | Step::Window(_))
}

impl Work {
    /// That of a step which holds rows back, before its first ones.
    fn holding_back(stage: &Stage, demand: &Demand, is_last: bool) -> Self {
        match &stage.step {
            Step::Aggregate { .. } => Self::Aggregate(Box::default()),
            Step::Window(_) => Self::Window(Box::default()),
            _ => Self::Sort(Box::new(Sorting::new(
                demand.rows.filter(|_| demand.is_exact && is_last),
            ))),
        }
    }
}

impl StageState {
    fn has_rows_left(&self) -> bool {
        let is_done = |work: &Work| match work {
            Work::Read(state) => state.is_done(),
            Work::Search(state) => state.is_done(),
            Work::Batch(state) => state.is_done(),
            Work::Kept(state) => state.is_done(),
            Work::Compute(state) => state.is_done(),
            Work::Apply(state) => state.is_done(),
            Work::Limit(state) => state.is_done(),
            Work::Append(state) => state.is_done(),
            Work::Recursion(state) => state.is_done(),
            Work::Sort(state) => !state.is_merging(),
            Work::Aggregate(_) | Work::Window(_) => true,
        };
        !self.ready.is_empty() || self.product.is_some() || !self.work.iter().all(is_done)
    }

    /// The first frame of what a step has made. The rest is kept.
    fn first_of(&mut self, stage: &Stage, made: Made) -> Result<Frame, Stop> {
        match made {
            Made::Product(mut product) => {
                let frame = product.next(stage)?;
                self.product = (!product.is_done()).then(|| Box::new(product));
                Ok(frame)
            }
            Made::Frame(frame) => {
                let rows = match stage.step {
                    _ if frame.len() <= 1 => return Ok(frame),
                    Step::OneByOne => 1,
                    Step::Sort { .. } | Step::Window(_) | Step::Recursion(_) | Step::Append(_) => {
                        frame.rows_at_once()
                    }
                    _ => return Ok(frame),
                };
                if frame.len() <= rows {
                    return Ok(frame);
                }
                // The frame may itself be the first of those that wait.
                self.ready = frame.chunks(rows).chain(std::mem::take(&mut self.ready)).collect();
                Ok(self.ready.pop_front().unwrap_or_default())
            }
        }
    }
}

impl Cursor {
    /// About `wanted` rows will be pulled.
    pub(super) fn new(seeds: Frame, wanted: Option<usize>) -> Self {
        Self {
            seeds,
            demand: Demand { rows: wanted, ..Demand::default() },
            states: Vec::new(),
            ended: None,
        }
    }

    /// Whether it is known to have no more rows.
    pub(super) fn is_done(&self, stages: &[Stage]) -> bool {
        self.ended.is_some_and(|ended| !stages[ended..].iter().any(holds_rows_back))
            && !self.states.iter().any(StageState::has_rows_left)
    }

    /// Whether it has nothing left but the rows that its stages hold back.
    pub(super) fn is_flushing(&self, stages: &[Stage]) -> bool {
        !self.is_done(stages) && !self.states.iter().any(StageState::has_rows_left)
    }

    /// The stage that is to work next.
    fn advance(&mut self, stages: &[Stage]) -> Option<(usize, Input)> {
        let Some(ended) = self.ended else {
            self.ended = Some(0);
            self.states.resize_with(stages.len(), StageState::default);
            return Some((0, Input::Rows(Frame::unit(self.seeds.len()))));
        };
        if let Some(at) = self.states.iter().rposition(StageState::has_rows_left) {
            return Some((at, Input::Resume));
        }
        let at = ended + stages[ended..].iter().position(holds_rows_back)?;
        self.ended = Some(at + 1);
        Some((at, Input::End))
    }
}

impl Run<'_> {
    /// The next rows of a pipeline, of which there is at least one.
    pub(super) fn pull<'s>(
        &'s mut self,
        stages: &'s [Stage],
        cursor: &'s mut Cursor,
    ) -> BoxFuture<'s, Result<Option<Frame>, Stop>> {
        Box::pin(async move {
            'next: while let Some((first, mut input)) = cursor.advance(stages) {
                for (at, stage) in stages.iter().enumerate().skip(first) {
                    common::tasks::interrupt::check();
                    let is_last = at + 1 == stages.len();
                    let made = self.step(stage, (at, is_last), cursor, input).await?;
                    let mut frame = cursor.states[at].first_of(stage, made)?;
                    frame.columns.retain(|(slot, _)| stage.is_live(*slot));
                    self.traced(stage, frame.len());
                    self.shared.work += frame.len() + FRAME_WORK;
                    if self.shared.work > TURN_ROWS {
                        self.shared.work = 0;
                        tokio::task::yield_now().await;
                    }
                    if frame.len() == 0 {
                        continue 'next;
                    }
                    input = Input::Rows(frame);
                }
                if let Input::Rows(frame) = input {
                    return Ok(Some(frame));
                }
            }
            Ok(None)
        })
    }

    /// All rows of a pipeline.
    pub(super) async fn drain(
        &mut self,
        stages: &[Stage],
        cursor: &mut Cursor,
    ) -> Result<Frame, Stop> {
        let (mut frames, mut held) = (Vec::new(), Held::default());
        while !cursor.is_done(stages)
            && let Some(frame) = self.pull(stages, cursor).await?
        {
            held.grow(frame.bytes())?;
            frames.push(frame);
        }
        Frame::concat(frames)
    }

    async fn step(
        &mut self,
        stage: &Stage,
        (at, is_last): (usize, bool),
        cursor: &mut Cursor,
        input: Input,
    ) -> Result<Made, Stop> {
        let (Cursor { seeds, demand, states, .. }, mut rows) = (cursor, None);
        let StageState { ready, product, work } = &mut states[at];
        match input {
            Input::Resume if let Some(frame) = ready.pop_front() => return Ok(Made::Frame(frame)),
            Input::Resume if let Some(product) = product.take() => {
                return Ok(Made::Product(*product));
            }
            Input::Rows(frame) if holds_rows_back(stage) => rows = Some(frame),
            Input::Rows(frame) => {
                if let Some(made) =
                    self.begin(stage, (frame, seeds), (demand, is_last), work).await?
                {
                    return Ok(made);
                }
            }
            Input::Resume | Input::End => {}
        }
        let work = work.get_or_insert_with(|| Work::holding_back(stage, demand, is_last));
        Ok(match (&stage.step, work) {
            (Step::Read(read), Work::Read(state)) => {
                Made::Product(self.read((stage, read), state, seeds, demand).await?)
            }
            (Step::Read(read), Work::Search(state)) => {
                Made::Product(Box::pin(self.search(stage, read, state, seeds)).await?)
            }
            (Step::Batch(read), Work::Batch(state)) => {
                Made::Product(Box::pin(self.batch_read(stage, read, state, seeds)).await?)
            }
            (Step::Given { name, slots }, Work::Kept(state)) => {
                Made::Product(self.given(name, slots, state)?)
            }
            (Step::Shared(scan), Work::Kept(state)) => {
                Made::Product(Box::pin(self.shared_scan(scan, state)).await?)
            }
            (Step::Apply(apply), Work::Apply(state)) => {
                Made::Product(self.apply(apply, state).await?)
            }
            (Step::Compute(values), Work::Compute(state)) => {
                Made::Frame(self.compute_some(values, state, seeds)?)
            }
            (Step::Limit(limit), Work::Limit(state)) => {
                Made::Frame(self.limit(limit, state, seeds).await?)
            }
            (Step::Append(append), Work::Append(state)) => {
                Made::Frame(self.append(append, state).await?)
            }
            (Step::Recursion(recursion), Work::Recursion(state)) => {
                Made::Frame(Box::pin(self.recursion(recursion, state, seeds)).await?)
            }
            (Step::Sort { keys, presorted }, Work::Sort(state)) => Made::Frame(match rows {
                Some(rows) => state.add(rows, keys, *presorted)?,
                None => self.sorted(keys, state).await?,
            }),
            (Step::Aggregate { keys, calls }, Work::Aggregate(state)) => {
                Made::Frame(self.aggregate((keys, calls), state, rows.as_ref(), seeds)?)
            }
            (Step::Window(window), Work::Window(state)) => {
                Made::Frame(self.window(window, state, rows, seeds)?)
            }
            _ => {
                return Err(
                    common::error::Report::internal("a step has the state of another").into()
                );
            }
        })
    }

    /// Gives a step new rows. It returns what it makes of them, or leaves that to its `work`.
    async fn begin(
        &mut self,
        stage: &Stage,
        (frame, seeds): (Frame, &Frame),
        (demand, is_last): (&mut Demand, bool),
        work: &mut Option<Work>,
    ) -> Result<Option<Made>, Stop> {
        let rows = Rows { frame: &frame, seeds };
        *work = Some(match &stage.step {
            Step::Read(read) if let Some(nearest) = &read.nearest => {
                Work::Search(Box::new(Searching::new(frame, (read, nearest), demand, is_last)))
            }
            Step::Read(read) => Work::Read(Box::new(Reading::new(frame, read, demand, is_last))),
            Step::Batch(_) => Work::Batch(Box::new(BatchReading::new(frame))),
            Step::Compute(values)
                if frame.len() > 1 && values.iter().any(|(_, value)| value.may_widen()) =>
            {
                Work::Compute(Box::new(Computing::new(frame)))
            }
            Step::Apply(apply) => {
                let body = Cursor::new(
                    self.seeds(&apply.uses, rows)?,
                    demand.rows.filter(|_| frame.len() == 1),
                );
                Work::Apply(Box::new(Applying::new(frame, body)))
            }
            Step::Limit(limit) => {
                Work::Limit(Box::new(Limiting::new(self.counts(limit)?, limit, seeds, demand)))
            }
            Step::Append(append) => {
                Work::Append(Box::new(self.begin_append(append, seeds, demand)?))
            }
            Step::Given { .. } | Step::Shared(_) => Work::Kept(Box::new(KeptReading::new(frame))),
            Step::Recursion(_) => Work::Recursion(Box::default()),
            step => {
                return Ok(Some(match step {
                    Step::Filter(condition) => Made::Frame(self.filter(stage, condition, rows)?),
                    Step::Compute(values) => Made::Frame(self.compute(values, frame, seeds)?),
                    Step::Call(call) => {
                        Made::Frame(Box::pin(self.call_function(call, rows)).await?)
                    }
                    Step::Subquery(subquery) => Made::Product(self.subquery(subquery, rows).await?),
                    Step::Hash(hash) => {
                        Made::Product(Box::pin(self.hash_join(stage, hash, rows, demand)).await?)
                    }
                    Step::System(read) => {
                        Made::Product(Box::pin(self.system(stage, read, rows)).await?)
                    }
                    Step::Values { rows: values, slots, columns } => {
                        Made::Product(self.values((values, columns), slots, rows)?)
                    }

                    Step::Unnest { lists, keeps_empty } => {
                        Made::Product(self.unnest(lists, *keeps_empty, rows)?)
                    }
                    _ => Made::Frame(frame),
                }));
            }
        });
        Ok(None)
    }
}
