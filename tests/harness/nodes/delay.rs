//! A relay in front of a node that holds its answers back, as a slow link or a slow machine would.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use common::clock::{Clock, SystemClock};

use crate::wait;

/// Pieces of an answer that are held back at once.
const PIECES_MAX: usize = 1_024;

/// The relay. Dropping it closes its port.
#[derive(Debug)]
pub struct Delay {
    /// Where it listens. `--join` names a node itself unless it is given this.
    pub address: String,
    millis: Arc<AtomicU64>,
    is_closed: Arc<AtomicBool>,
}

impl Delay {
    /// One for the node at that address, without any delay yet.
    pub(super) fn before(node: String) -> Self {
        let listener = TcpListener::bind((node.split_once(':').unwrap().0, 0)).unwrap();
        let delay = Self {
            address: listener.local_addr().unwrap().to_string(),
            millis: Arc::default(),
            is_closed: Arc::default(),
        };
        let (millis, is_closed) = (Arc::clone(&delay.millis), Arc::clone(&delay.is_closed));
        std::thread::spawn(move || {
            for caller in
                listener.incoming().flatten().take_while(|_| !is_closed.load(Ordering::SeqCst))
            {
                let (node, millis) = (node.clone(), Arc::clone(&millis));
                std::thread::spawn(move || {
                    TcpStream::connect(node).map(|node| forward(&caller, &node, &millis))
                });
            }
        });
        delay
    }

    /// Holds each answer back for so long from now on.
    pub fn set_millis(&self, millis: u64) {
        self.millis.store(millis, Ordering::SeqCst);
    }
}

impl Drop for Delay {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::SeqCst);
        _ = TcpStream::connect(&self.address);
    }
}

fn forward(mut caller: &TcpStream, mut node: &TcpStream, millis: &AtomicU64) {
    let (clock, (pieces, due)) = (&SystemClock::new(), mpsc::sync_channel(PIECES_MAX));
    let close = move || _ = (caller.shutdown(Shutdown::Both), node.shutdown(Shutdown::Both));
    _ = (caller.set_nodelay(true), node.set_nodelay(true));
    std::thread::scope(|scope| {
        scope.spawn(move || (std::io::copy(&mut caller, &mut node), close()));
        scope.spawn(move || {
            let mut buffer = vec![0; 1 << 16];
            while let Ok(length @ 1..) = node.read(&mut buffer) {
                _ = pieces.send((
                    clock.monotonic() + Duration::from_millis(millis.load(Ordering::SeqCst)),
                    buffer[..length].to_vec(),
                ));
            }
        });
        for (at, piece) in due {
            wait::pass(at.saturating_sub(clock.monotonic()));
            _ = caller.write_all(&piece);
        }
        close();
    });
}
