//! Runs a script, and records its history.
//!
//! The steps begin in the script's order. While a session waits, its later steps are put off and
//! the other sessions go on. A block that is still open at the end is rolled back.

use std::time::Duration;

use common::clock::{Clock, SystemClock};

use super::Failure;
use super::history::{Event, History, Isolation, Wait};
use super::script::{Script, Step};
use super::sessions::{Outcome, Progress, STEP_LIMIT, Sessions};

/// How long an online change runs beside open transactions before the next step begins.
const ONLINE_PATIENCE: Duration = Duration::from_millis(150);
/// The same for any other step that does not show as blocked.
const PATIENCE: Duration = Duration::from_millis(1500);
/// Deadlock detection does not see the waits of online changes, so they are cancelled when all
/// sessions have stood still for this time.
const STANDSTILL: Duration = Duration::from_secs(3);

/// Runs all steps. The history is complete unless there is a failure.
pub(super) fn run(script: &Script, sessions: &mut Sessions<'_>) -> (History, Result<(), Failure>) {
    let states = (0..sessions.count()).map(|_| SessionState::default()).collect();
    let mut schedule =
        Schedule { sessions, queue: script.steps.clone(), states, events: Vec::new() };
    let result = schedule.run();
    (History { events: schedule.events }, result)
}

#[derive(Default)]
struct SessionState {
    running: Option<Running>,
    isolation: Isolation,
    /// Whether a failed step of this block is undone, so that the block goes on.
    is_guarded: bool,
}

struct Running {
    step: Step,
    begun: usize,
    wait: Wait,
}

struct Schedule<'a, 'server> {
    sessions: &'a mut Sessions<'server>,
    queue: Vec<Step>,
    states: Vec<SessionState>,
    events: Vec<Event>,
}

impl Schedule<'_, '_> {
    fn run(&mut self) -> Result<(), Failure> {
        loop {
            let is_idle = |session: usize| self.states[session].running.is_none();
            let is_open = |session: &usize| self.sessions.status(*session) != 'I';
            let seen = self.events.len();
            if let Some(at) = self.queue.iter().position(|step| is_idle(step.session)) {
                let step = self.queue.remove(at);
                self.take(step);
            } else if let Some(at) = (0..self.states.len()).filter(is_open).find(|s| is_idle(*s)) {
                self.take(Step::new(at, "ROLLBACK"));
            } else if self.running().is_empty() {
                return Ok(());
            } else {
                self.await_any()?;
            }
            self.collect_released(seen);
        }
    }

    fn running(&self) -> Vec<usize> {
        (0..self.states.len()).filter(|at| self.states[*at].running.is_some()).collect()
    }

    fn take(&mut self, step: Step) {
        let session = step.session;
        let status = self.sessions.status(session);
        if status == 'E' && !["COMMIT", "ROLLBACK"].iter().any(|end| step.sql.starts_with(end)) {
            return;
        }
        let state = &mut self.states[session];
        if status == 'I' {
            state.isolation = Isolation::of(&step.sql);
            state.is_guarded = step.has("guarded");
        } else if state.is_guarded && !step.is_control() {
            let guard = Step::new(session, "SAVEPOINT guard");
            let outcome = self.sessions.run(&guard);
            self.record(Running { step: guard, begun: self.events.len(), wait: Wait::No }, outcome);
        }
        self.sessions.begin(&step);
        self.states[session].running =
            Some(Running { step, begun: self.events.len(), wait: Wait::No });
        self.settle(session);
    }

    fn settle(&mut self, session: usize) {
        let Some(running) = &mut self.states[session].running else { return };
        let patience = match (self.sessions.has_rivals(session), running.step.is_online()) {
            (false, _) => STEP_LIMIT,
            (true, true) => ONLINE_PATIENCE,
            (true, false) => PATIENCE,
        };
        match self.sessions.settle(session, patience) {
            Progress::Ended(outcome) => self.end(session, outcome),
            Progress::Blocked => running.wait = running.wait.max(Wait::Blocked),
            Progress::Slow => running.wait = Wait::Unexplained,
        }
    }

    /// Lets the waiting steps go on as far as the events from `seen` on allow.
    fn collect_released(&mut self, mut seen: usize) {
        loop {
            let has_released = self.events[seen..].iter().any(Event::may_release_locks);
            seen = self.events.len();
            for session in self.running() {
                if has_released {
                    self.settle(session);
                } else if let Some(outcome) = self.sessions.end_within(session, Duration::ZERO) {
                    self.end(session, outcome);
                }
            }
            if seen == self.events.len() {
                return;
            }
        }
    }

    /// Waits for the end of any step, when no other can begin.
    fn await_any(&mut self) -> Result<(), Failure> {
        let clock = SystemClock::new();
        let running = self.running();
        let steps: Vec<Step> =
            self.states.iter().flat_map(|state| &state.running).map(|it| it.step.clone()).collect();
        let mut online = steps.iter().filter(|step| step.is_online() && running.len() > 1);
        while clock.monotonic() < STEP_LIMIT {
            for session in &running {
                if let Some(outcome) = self.sessions.end_within(*session, Duration::from_millis(5))
                {
                    self.end(*session, outcome);
                    return Ok(());
                }
            }
            if clock.monotonic() >= STANDSTILL {
                online.by_ref().for_each(|step| self.sessions.cancel(step.session));
            }
        }
        let waiting: Vec<String> = steps.iter().map(Step::to_string).collect();
        Err(Failure::new("steps do not end", waiting.join("\n")))
    }

    fn end(&mut self, session: usize, outcome: Outcome) {
        let state = &mut self.states[session];
        let running = state.running.take().expect("it has begun");
        if state.is_guarded && self.sessions.status(session) == 'E' && !running.step.is_control() {
            self.queue.insert(0, Step::new(session, "ROLLBACK TO guard"));
        }
        self.record(running, outcome);
    }

    fn record(&mut self, Running { step, begun, wait }: Running, outcome: Outcome) {
        let session = step.session;
        let has_snapshot = |other: usize| {
            self.states[other].isolation != Isolation::ReadCommitted
                && self.sessions.status(other) != 'I'
        };
        let is_beside_snapshot = (0..self.states.len()).any(|at| at != session && has_snapshot(at));
        self.events.push(Event {
            step,
            outcome,
            last_tag: self.sessions.last_tag(session).to_owned(),
            begun,
            wait,
            status: self.sessions.status(session),
            isolation: self.states[session].isolation,
            is_beside_snapshot,
        });
    }
}
