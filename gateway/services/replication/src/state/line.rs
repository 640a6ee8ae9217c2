//! Sends bodies to a remote within its [`Window`], and tells it how they fare.

use crate::ReplicationError;
use crate::state::window::{Lane, Window};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use parking_lot::{Mutex, MutexGuard};
use ringfort_remote::{Payload, RemoteError};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

/// How long a request that is short and safe to repeat may stay without a sign of life.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// A body up to this size takes no room.
const TINY_BYTES: u64 = 32 << 10;

/// What a request carries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cargo {
    /// A small body. The remote's client repeats it if that is safe.
    Small,
    /// A body or a piece whose size suits the line. It is given up after a break, or when it falls silent.
    Piece,
    /// A body or a part of any size. It is given up after a break.
    Part,
}

impl Cargo {
    const fn lane(self) -> Lane {
        match self {
            Self::Small => Lane::Small,
            Self::Piece | Self::Part => Lane::Large,
        }
    }
}

/// The way to a remote, which all its links in this process share.
pub(crate) struct Line {
    window: Mutex<Window>,
    /// For each lane: requests take room in the order in which they came.
    turns: [tokio::sync::Mutex<()>; 2],
    released: [Notify; 2],
}

/// Room for one request.
pub(crate) struct Room<'a> {
    line: &'a Line,
    cargo: Cargo,
    bytes: u64,
}

impl Line {
    pub(crate) fn new(bytes_per_second: Option<u64>) -> Self {
        Self {
            window: Mutex::new(Window::new(bytes_per_second)),
            turns: Default::default(),
            released: Default::default(),
        }
    }

    pub(crate) fn window(&self) -> MutexGuard<'_, Window> {
        self.window.lock()
    }

    /// Waits until the window has room.
    pub(crate) async fn room(&self, cargo: Cargo, bytes: u64) -> Room<'_> {
        let (lane, bytes) = (cargo.lane(), if bytes > TINY_BYTES { bytes } else { 0 });
        if bytes > 0 {
            let _turn = self.turns[lane as usize].lock().await;
            while !self.window().take(lane, bytes) {
                self.released[lane as usize].notified().await;
            }
        }
        Room {
            line: self,
            cargo,
            bytes,
        }
    }
}

impl Room<'_> {
    /// Lets `request` send the payload. `Unavailable` if the line has broken.
    pub(crate) async fn carry<T, F>(
        &self,
        payload: Payload,
        request: impl FnOnce(Payload) -> F,
    ) -> Result<T, ReplicationError>
    where
        F: Future<Output = Result<T, ReplicationError>>,
    {
        let (began, length, breaks) = (Instant::now(), payload.length, self.line.window().breaks());
        let signs = Arc::new(Signs {
            was_opened: AtomicBool::new(false),
            reopened: Notify::new(),
            moved: Mutex::new(began),
        });
        let outcome = if self.cargo == Cargo::Small {
            request(payload).await
        } else {
            let sending = request(watched(payload, Arc::clone(&signs)));
            tokio::select! {
                biased;
                () = signs.reopened.notified() => Err(unavailable("a request with a body has failed")),
                outcome = sending => outcome,
                () = signs.silence(), if self.cargo == Cargo::Piece => Err(silent()),
            }
        };
        match &outcome {
            Ok(_) => self.line.window().note_arrival(length, began.elapsed()),
            Err(error) if error.is_unavailable() => self.line.window().note_break(breaks),
            Err(_) => {}
        }
        outcome
    }
}

impl Drop for Room<'_> {
    fn drop(&mut self) {
        let lane = self.cargo.lane();
        self.line.window().release(lane, self.bytes);
        self.line.released[lane as usize].notify_one();
    }
}

/// What the remote's client does with a payload.
struct Signs {
    was_opened: AtomicBool,
    /// The client opens a payload once for each attempt, so this follows a failure.
    reopened: Notify,
    moved: Mutex<Instant>,
}

impl Signs {
    async fn silence(&self) {
        loop {
            let end = *self.moved.lock() + SILENCE_MAX;
            if end <= Instant::now() {
                return;
            }
            sleep_until(end).await;
        }
    }
}

fn watched(payload: Payload, signs: Arc<Signs>) -> Payload {
    let Payload { length, md5, open } = payload;
    let open = move || {
        if signs.was_opened.swap(true, Ordering::Relaxed) {
            signs.reopened.notify_one();
            return stream::pending().boxed();
        }
        let signs = Arc::clone(&signs);
        let body = open().inspect_ok(move |_| *signs.moved.lock() = Instant::now());
        body.boxed()
    };
    Payload {
        length,
        md5,
        open: Arc::new(open),
    }
}

/// Awaits a request that any store answers at once.
pub(crate) async fn promptly<T>(
    request: impl Future<Output = Result<T, ReplicationError>>,
) -> Result<T, ReplicationError> {
    let answer = timeout(SILENCE_MAX, request).await;
    answer.unwrap_or_else(|_| Err(silent()))
}

fn silent() -> ReplicationError {
    unavailable(&format!(
        "it has not answered for {} s",
        SILENCE_MAX.as_secs()
    ))
}

pub(crate) fn unavailable(why: &str) -> ReplicationError {
    RemoteError::Unavailable(why.to_owned()).into()
}
