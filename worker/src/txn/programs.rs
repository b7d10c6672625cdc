//! The [row programs](batch::row_program) that coordinators have sent, compiled.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use batch::row_expression::RowExpression;
use batch::row_program::{RowChange, RowProgram};
use bytes::Bytes;
use common::clock::Clock;
use common::tasks::interrupt::{self, Signal};
use parking_lot::RwLock;

/// Compiled programs that a group keeps, and the bytes of the largest.
const PROGRAMS_MAX: usize = 512;
const PROGRAM_BYTES_MAX: usize = 16 << 10;
/// A longer computation is left to the coordinator, where it can be cancelled.
const TIME_MAX: Duration = Duration::from_millis(10);

/// By their code. `None`: this node cannot compile it.
#[derive(Default)]
pub(crate) struct Programs(RwLock<HashMap<Bytes, Option<Arc<Program>>>>);

type Program = RowProgram<RowExpression>;

impl Programs {
    /// `None` unless the program changes the row, without an error and in time.
    pub(super) fn run(
        &self,
        clock: &Arc<dyn Clock>,
        code: &[u8],
        row: &[u8],
        arguments: &[u8],
    ) -> Option<RowChange> {
        let deadline = Deadline(Arc::clone(clock), clock.monotonic() + TIME_MAX);
        interrupt::run(Arc::new(deadline), || self.get(code)?.run(row, arguments).ok()?).ok()?
    }

    fn get(&self, code: &[u8]) -> Option<Arc<Program>> {
        if let Some(known) = self.0.read().get(code) {
            return known.clone();
        }
        if code.len() > PROGRAM_BYTES_MAX {
            return None;
        }
        let program = Program::decode(code).ok().map(Arc::new);
        let mut all = self.0.write();
        if all.len() >= PROGRAMS_MAX {
            all.clear();
        }
        all.insert(Bytes::copy_from_slice(code), program.clone());
        program
    }
}

struct Deadline(Arc<dyn Clock>, Duration);

impl Signal for Deadline {
    fn is_raised(&self) -> bool {
        self.0.monotonic() > self.1
    }
}
