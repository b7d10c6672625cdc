//! A flag that is raised once, for what each statement or call checks several times.
//!
//! `CancellationToken` takes a lock for each check and each poll. This takes one only when a task
//! begins to wait.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, Waker};

use tokio::sync::Notify;

/// See the module.
#[derive(Debug, Default)]
pub struct Flag {
    is_raised: AtomicBool,
    waiters: Notify,
}

impl Flag {
    /// Raises it, and wakes all who wait.
    pub fn raise(&self) {
        self.is_raised.store(true, Ordering::SeqCst);
        self.waiters.notify_waiters();
    }

    #[inline]
    pub fn is_raised(&self) -> bool {
        self.is_raised.load(Ordering::SeqCst)
    }

    /// Waits until it is raised.
    pub async fn raised(&self) {
        let (mut notified, mut registered) = (pin!(self.waiters.notified()), None::<Waker>);
        poll_fn(|context| {
            if self.is_raised() {
                return Poll::Ready(());
            }
            if registered.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
                return Poll::Pending;
            }
            registered = Some(context.waker().clone());
            notified.as_mut().poll(context)
        })
        .await;
    }

    /// The result of `work`, or `None` if the flag is raised first.
    pub async fn unless_raised<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let (mut raised, mut work) = (pin!(self.raised()), pin!(work));
        poll_fn(|context| match raised.as_mut().poll(context) {
            Poll::Ready(()) => Poll::Ready(None),
            Poll::Pending => work.as_mut().poll(context).map(Some),
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::task::{Context, Wake};

    use super::*;

    impl Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.raise();
        }
    }

    #[test]
    fn it_wakes_the_task_that_has_polled_last() {
        let (flag, tasks) = (Flag::default(), [(); 2].map(|()| Arc::new(Flag::default())));
        let wakers = tasks.clone().map(Waker::from);
        let mut raised = pin!(flag.raised());
        for waker in [&wakers[0], &wakers[0], &wakers[1], &wakers[1]] {
            assert!(raised.as_mut().poll(&mut Context::from_waker(waker)).is_pending());
        }
        flag.raise();
        assert_eq!(tasks.map(|task| task.is_raised()), [false, true]);
        assert!(raised.poll(&mut Context::from_waker(&wakers[1])).is_ready());
    }

    #[tokio::test]
    async fn a_waiter_is_woken_whenever_another_thread_raises_it() {
        let (sender, flags) = std::sync::mpsc::channel::<Arc<Flag>>();
        let raiser = std::thread::spawn(move || flags.iter().for_each(|flag| flag.raise()));
        for round in 0..5_000 {
            let flag = Arc::new(Flag::default());
            sender.send(Arc::clone(&flag)).unwrap();
            (0..round % 200).for_each(|_| std::hint::spin_loop());
            tokio::select! {
                biased;
                () = tokio::time::sleep(std::time::Duration::from_secs(30)) => panic!("not woken"),
                () = flag.raised() => {}
            }
        }
        drop(sender);
        raiser.join().unwrap();
    }

    #[tokio::test]
    async fn work_ends_with_it() {
        let flag = Flag::default();
        assert_eq!(flag.unless_raised(async { 1 }).await, Some(1));
        let raising = async {
            flag.raise();
            std::future::pending::<()>().await;
        };
        assert_eq!(flag.unless_raised(raising).await, None);
        assert_eq!(flag.unless_raised(async { 1 }).await, None);
    }
}
