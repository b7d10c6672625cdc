//! Shares the parts of a checkpoint or a frame among short-lived threads.

use parking_lot::Mutex;

/// What `work` makes of each item, in their order. The caller's thread is one of up to `threads`.
pub(crate) fn map<T: Send, R: Send>(
    threads: usize,
    items: Vec<T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let helpers = threads.min(items.len()).saturating_sub(1);
    if helpers == 0 {
        return items.into_iter().map(work).collect();
    }
    let (left, done) = (Mutex::new(items.into_iter().enumerate()), Mutex::new(Vec::new()));
    let next = || left.lock().next();
    let run = || {
        while let Some((at, item)) = next() {
            let result = work(item);
            done.lock().push((at, result));
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..helpers {
            // The others do the work of a thread that does not start.
            _ = std::thread::Builder::new().name("storage".to_owned()).spawn_scoped(scope, run);
        }
        run();
    });
    let mut done = done.into_inner();
    done.sort_unstable_by_key(|(at, _)| *at);
    done.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    #[test]
    fn items_are_worked_on_at_once_and_keep_their_order() {
        let barrier = Barrier::new(4);
        let doubled = super::map(4, Vec::from_iter(0..12), |number| {
            barrier.wait();
            2 * number
        });
        assert_eq!(doubled, Vec::from_iter((0..24).step_by(2)));
    }
}
