//! A bounded queue of lines, and the thread that writes them to a sink. Each line is written in its order, or counted as dropped.

use super::STALL;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// `PIPE_BUF`: up to this size, a pipe does not mix a write with those of other processes.
const BATCH_BYTES_MAX: usize = 4_096;
/// How often a broken sink is tried while nothing is logged.
const PROBE_EVERY: Duration = Duration::from_secs(1);
/// The pause while a non-blocking sink is full.
const RETRY_AFTER: Duration = Duration::from_millis(2);
/// Lines that follow each other within this time are gathered for as long, so that they share a wake-up and a write.
const GATHER_FOR: Duration = Duration::from_millis(2);
/// After so many bytes without a pause, the log is busy: the thread sleeps for longer, and no line has to wake it.
const BUSY_BYTES: usize = 2_048;
const BUSY_GATHER_FOR: Duration = Duration::from_millis(20);
const TOO_SLOW: &str = "its reader has stalled or is too slow";

/// Makes the line that tells a recovered sink how many it has missed, and why.
type GapNotice = fn(u64, &str) -> Vec<u8>;

#[derive(Default)]
pub(super) struct Queue {
    bytes_max: usize,
    state: Mutex<State>,
    filled: Condvar,
    drained: Condvar,
    /// Signals that lines were dropped, or that the sink has recovered.
    pub(super) changed: Notify,
}

#[derive(Default)]
struct State {
    /// Whole lines, in groups that take one write each.
    batches: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The start of the write in progress.
    writing_since: Option<Instant>,
    has_write_failed: bool,
    dropped: u64,
    /// Of the dropped lines, those that a notice has covered.
    announced: u64,
    gap_since: Option<Instant>,
    cause: String,
}

/// How a sink is doing.
pub(super) struct Status {
    pub(super) dropped: u64,
    /// Since when it has been stalled, or has lost lines without catching up.
    pub(super) failing_since: Option<Instant>,
    /// The cause of the current or last failure.
    pub(super) cause: String,
}

impl Queue {
    pub(super) fn start(
        output: impl Write + Send + 'static,
        bytes_max: usize,
        notice: GapNotice,
    ) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self {
            bytes_max,
            ..Self::default()
        });
        let sink = Sink {
            output: Box::new(output),
            is_mid_line: false,
        };
        let shared = Arc::clone(&queue);
        let thread = std::thread::Builder::new().name("output".to_owned());
        thread.spawn(move || shared.run(sink, notice))?;
        Ok(queue)
    }

    /// Never waits for the sink.
    pub(super) fn push(&self, line: &[u8]) {
        let mut state = self.state.lock();
        if state.bytes + line.len() > self.bytes_max {
            self.count_dropped(&mut state, line, TOO_SLOW);
        } else {
            state.append(line);
        }
        self.filled.notify_one();
    }

    pub(super) fn status(&self) -> Status {
        let state = self.state.lock();
        let stalled_since = state.stalled_since();
        Status {
            dropped: state.dropped,
            failing_since: stalled_since.into_iter().chain(state.gap_since).min(),
            cause: stalled_since.map_or(&*state.cause, |_| TOO_SLOW).to_owned(),
        }
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.state.lock().stalled_since().is_some()
    }

    pub(super) fn is_drained(&self) -> bool {
        self.state.lock().is_drained()
    }

    pub(super) fn wait_until_drained(&self, timeout: Duration) {
        let mut state = self.state.lock();
        self.drained
            .wait_while_for(&mut state, |it| !it.is_drained(), timeout);
    }

    fn run(&self, mut sink: Sink, notice: GapNotice) {
        let mut state = self.state.lock();
        let mut burst_bytes = 0_usize;
        loop {
            if state.is_drained() {
                self.drained.notify_all();
                if state.gap_since.is_some() {
                    self.filled.wait_for(&mut state, PROBE_EVERY);
                } else if std::mem::take(&mut burst_bytes) >= BUSY_BYTES {
                    MutexGuard::unlocked(&mut state, || std::thread::sleep(BUSY_GATHER_FOR));
                } else {
                    let idle_since = Instant::now();
                    self.filled.wait(&mut state);
                    if idle_since.elapsed() < GATHER_FOR {
                        MutexGuard::unlocked(&mut state, || std::thread::sleep(GATHER_FOR));
                    }
                }
            }
            state.writing_since = Some(Instant::now());
            if let Some(batch) = state.batches.pop_front() {
                state.bytes -= batch.len();
                burst_bytes += batch.len();
                let written = MutexGuard::unlocked(&mut state, || sink.write_lines(&batch));
                state.has_write_failed = written.is_err();
                if let Err((rest, error)) = written {
                    self.count_dropped(&mut state, rest, &error.to_string());
                }
            } else if state.gap_since.is_some() {
                let (lines, cause) = (state.dropped - state.announced, state.cause.clone());
                let announce = || sink.write_lines(&notice(lines, &cause)).is_err();
                state.has_write_failed = MutexGuard::unlocked(&mut state, announce);
                if !state.has_write_failed {
                    state.announced += lines;
                    state.gap_since = state.gap_since.filter(|_| state.announced < state.dropped);
                    self.changed.notify_one();
                }
            }
            state.writing_since = None;
        }
    }

    fn count_dropped(&self, state: &mut State, lines: &[u8], cause: &str) {
        state.dropped += lines.split_inclusive(|byte| *byte == b'\n').count() as u64;
        state.gap_since.get_or_insert_with(Instant::now);
        cause.clone_into(&mut state.cause);
        self.changed.notify_one();
    }
}

impl State {
    /// Whether nothing is left that the sink would take.
    fn is_drained(&self) -> bool {
        let owes_notice = self.gap_since.is_some() && !self.has_write_failed;
        self.batches.is_empty() && self.writing_since.is_none() && !owes_notice
    }

    fn stalled_since(&self) -> Option<Instant> {
        self.writing_since.filter(|it| it.elapsed() >= STALL)
    }

    fn append(&mut self, line: &[u8]) {
        self.bytes += line.len();
        match self.batches.back_mut() {
            Some(last) if last.len() + line.len() <= BATCH_BYTES_MAX => {
                last.reserve_exact(BATCH_BYTES_MAX - last.len());
                last.extend_from_slice(line);
            }
            _ => self.batches.push_back(line.to_vec()),
        }
    }
}

struct Sink {
    output: Box<dyn Write + Send>,
    is_mid_line: bool,
}

impl Sink {
    /// An error comes with what was not written.
    fn write_lines<'a>(&mut self, lines: &'a [u8]) -> Result<(), (&'a [u8], io::Error)> {
        // A line that a full disk has cut must not spoil the next one.
        if self.is_mid_line && !lines.is_empty() {
            self.write(b"\n").map_err(|(_, error)| (lines, error))?;
        }
        self.write(lines)
    }

    fn write<'a>(&mut self, mut rest: &'a [u8]) -> Result<(), (&'a [u8], io::Error)> {
        while !rest.is_empty() {
            match self.output.write(rest) {
                Ok(0) => return Err((rest, ErrorKind::WriteZero.into())),
                Ok(count) => {
                    self.is_mid_line = rest[count - 1] != b'\n';
                    rest = &rest[count..];
                }
                Err(error) => match error.kind() {
                    ErrorKind::Interrupted => {}
                    ErrorKind::WouldBlock => std::thread::sleep(RETRY_AFTER),
                    _ => return Err((rest, error)),
                },
            }
        }
        Ok(())
    }
}
