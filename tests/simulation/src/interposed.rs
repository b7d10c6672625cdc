//! Interposed C library functions, through which the simulation controls time, randomness and
//! waiting.
//!
//! The three functions below replace the C library's for the whole program, so that
//! every `Instant::now`, every timer of tokio, every `HashMap` and every random number is part of
//! the simulation, in whichever crate it is asked for. (tokio's own paused clock would have to be a
//! feature of tokio in the whole workspace, and would leave the order of hash maps and of tokio's
//! wake-ups nondeterministic.)
//!
//! - Time does not advance while anything can run. When all tasks wait, tokio asks the kernel to
//!   wait for events until the next timer; instead, the clock moves there.
//! - Random bytes come from a generator that restarts in each process.
//!
//! Each seed runs in a process of its own, a copy of one that has a cluster ready ([`fork`]): so no
//! seed sees anything of another one, not even through the counters inside of libraries.
#![allow(unsafe_code, reason = "functions of the C library can only be defined and called so")]

use std::sync::atomic::{AtomicU64, Ordering};

/// Nanoseconds since the simulation began; [`BEGIN_SECONDS`] are added to it.
static NOW_NANOS: AtomicU64 = AtomicU64::new(0);
static RANDOM: AtomicU64 = AtomicU64::new(0x9e37_79b9_7f4a_7c15);
/// The simulated time begins in 2025.
const BEGIN_SECONDS: i64 = 1_750_000_000;
/// The exit code of a simulation in which nothing can happen any more.
pub(crate) const STANDSTILL: i32 = 86;
/// What [`wait_for_child`] answers for a process that has used up its processor time.
pub(crate) const SPINNING: i32 = -libc::SIGXCPU;

/// The simulated time since the beginning, in microseconds.
pub(crate) fn now_micros() -> u64 {
    NOW_NANOS.load(Ordering::Relaxed) / 1_000
}

/// Makes random bytes follow from a seed.
pub(crate) fn seed(seed: u64) {
    RANDOM.store(seed ^ 0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
}

fn next_random() -> u64 {
    // SplitMix64.
    let mut z = RANDOM
        .fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed)
        .wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// # Safety
/// As the C library's: `time` points to room for one.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn clock_gettime(
    _clock: libc::clockid_t,
    time: *mut libc::timespec,
) -> libc::c_int {
    let nanos = NOW_NANOS.load(Ordering::Relaxed);
    let seconds = BEGIN_SECONDS + i64::try_from(nanos / 1_000_000_000).unwrap_or(0);
    // SAFETY: the caller gives room for one.
    unsafe {
        time.write(libc::timespec {
            tv_sec: seconds,
            tv_nsec: i64::try_from(nanos % 1_000_000_000).unwrap_or(0),
        })
    };
    0
}

/// # Safety
/// As the C library's: `buffer` points to room for `length` bytes.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn getrandom(
    buffer: *mut libc::c_void,
    length: libc::size_t,
    _flags: libc::c_uint,
) -> libc::ssize_t {
    // SAFETY: the caller gives room for that many bytes.
    let buffer = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
    for chunk in buffer.chunks_mut(8) {
        chunk.copy_from_slice(&next_random().to_le_bytes()[..chunk.len()]);
    }
    libc::ssize_t::try_from(length).unwrap_or(-1)
}

/// Nothing ever comes from the kernel: waiting for it moves the clock.
///
/// # Safety
/// As the C library's; nothing is read or written.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn epoll_wait(
    _epoll: libc::c_int,
    _events: *mut libc::epoll_event,
    _events_max: libc::c_int,
    timeout_ms: libc::c_int,
) -> libc::c_int {
    match u64::try_from(timeout_ms) {
        Ok(timeout) => {
            NOW_NANOS.fetch_add(timeout * 1_000_000, Ordering::Relaxed);
            0
        }
        Err(_) => exit_at_once(STANDSTILL),
    }
}

/// The real time, in seconds: for how long the program itself takes.
pub(crate) fn real_seconds() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is room for one; the system call goes past the function above.
    unsafe { libc::syscall(libc::SYS_clock_gettime, libc::CLOCK_MONOTONIC, &raw mut time) };
    u64::try_from(time.tv_sec).unwrap_or(0)
}

/// Goes on twice: answers `None` in the new process, and there the old one's id to the old.
pub(crate) fn fork() -> std::io::Result<Option<i32>> {
    // SAFETY: this program has one thread, so that the copy lacks nothing.
    match unsafe { libc::fork() } {
        -1 => Err(std::io::Error::last_os_error()),
        0 => Ok(None),
        child => Ok(Some(child)),
    }
}

/// Has the kernel end this process with [`SPINNING`] after so many seconds of real processor time.
pub(crate) fn limit_processor_time(seconds: u64) {
    let limit = libc::rlimit { rlim_cur: seconds, rlim_max: seconds + 1 };
    // SAFETY: `limit` is only read.
    unsafe { libc::setrlimit(libc::RLIMIT_CPU, &raw const limit) };
}

/// Waits until a child has ended: its id and its exit code (its signal, negative, if there was
/// one).
pub(crate) fn wait_for_child() -> std::io::Result<(i32, i32)> {
    let mut status = 0;
    // SAFETY: `status` is room for one.
    let child = unsafe { libc::wait(&raw mut status) };
    if child < 0 {
        return Err(std::io::Error::last_os_error());
    }
    Ok((
        child,
        if libc::WIFEXITED(status) { libc::WEXITSTATUS(status) } else { -libc::WTERMSIG(status) },
    ))
}

/// Ends this process without anything that a normal end does.
pub(crate) fn exit_at_once(code: i32) -> ! {
    // SAFETY: it needs nothing and does not come back.
    unsafe { libc::_exit(code) }
}
