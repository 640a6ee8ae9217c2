//! Standard error and standard output, which must never stop a serving process.
//!
//! After [`detach`], each goes through a bounded queue to a thread of its own. Until then, and in commands, they are written
//! directly, and errors are ignored.

mod job;
mod queue;
#[cfg(test)]
mod tests;

pub(crate) use job::start_reporting;

use crate::drain::Signals;
use crate::failure::Failure;
use queue::Queue;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::RefCell;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::panic::PanicHookInfo;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// About 50,000 lines of the audit log.
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// Enough for a sink that keeps up.
const BRIEF_WAIT: Duration = Duration::from_millis(500);
/// A sink that takes nothing for this long has stalled.
const STALL: Duration = Duration::from_secs(5);
/// How long a slow sink can delay the exit.
const EXIT_WAIT_MAX: Duration = Duration::from_secs(60);

static STDERR: OnceLock<Arc<Queue>> = OnceLock::new();
static STDOUT: OnceLock<Arc<Queue>> = OnceLock::new();

thread_local! {
    /// While it is set, it takes this thread's log lines.
    static CAPTURED: RefCell<Option<Vec<u8>>> = const { RefCell::new(None) };
}

/// Starts the queues, and sends panics through them. [`flush`] must be called before the process ends.
pub fn detach() -> Result<(), Failure> {
    let failed = |error| Failure::failed(format!("cannot start logging: {error}"));
    let stderr = Queue::start(Unlocked(io::stderr()), QUEUE_BYTES_MAX, gap_in_log);
    let stdout = Queue::start(Unlocked(io::stdout()), QUEUE_BYTES_MAX, gap_in_stdout);
    let (stderr, stdout) = (stderr.map_err(failed)?, stdout.map_err(failed)?);
    STDERR.get_or_init(|| stderr);
    STDOUT.get_or_init(|| stdout);
    std::panic::set_hook(Box::new(log_panic));
    Ok(())
}

/// Standard error, for the logger. Each write must consist of whole lines.
pub struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let captured = CAPTURED.try_with(|it| it.borrow_mut().as_mut().map(|it| it.extend(line)));
        if !matches!(captured, Ok(Some(()))) {
            send(&STDERR, io::stderr(), line);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes a line to standard error, without escape sequences.
pub fn eprint_line(text: &str) {
    send(&STDERR, io::stderr(), plain_line(text).as_bytes());
}

/// Writes a line to standard output. It waits briefly, to keep its place among the log's lines, so requests must not use it.
pub(crate) fn print_line(text: &str) {
    flush_briefly();
    send(&STDOUT, io::stdout(), plain_line(text).as_bytes());
    flush_briefly();
}

/// Waits for the queued lines while their sinks make progress, or until a signal. It must run outside a runtime.
pub fn flush() {
    let began = Instant::now();
    let is_over = || {
        let has_stalled = |it: &Queue| began.elapsed() >= STALL && it.is_stalled();
        queues().all(|it| it.is_drained() || has_stalled(it)) || began.elapsed() >= EXIT_WAIT_MAX
    };
    flush_briefly();
    if is_over() {
        return;
    }
    let pause = Duration::from_millis(20);
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    // If no file descriptors are left for a signal listener, wait without one.
    let mut listener = runtime.enable_all().build().ok().and_then(|runtime| {
        let signals = runtime.block_on(async { Signals::install() }).ok()?;
        Some((signals, runtime))
    });
    while !is_over() {
        let Some((signals, runtime)) = &mut listener else {
            std::thread::sleep(pause);
            continue;
        };
        if runtime.block_on(async { tokio::time::timeout(pause, signals.next()).await.is_ok() }) {
            return;
        }
    }
}

/// Waits for the queued lines only if their sinks keep up.
pub fn flush_briefly() {
    for queue in queues().filter(|it| !it.is_stalled()) {
        queue.wait_until_drained(BRIEF_WAIT);
    }
}

/// The log lines that were lost since the start.
pub(crate) fn dropped_lines() -> u64 {
    STDERR.get().map_or(0, |queue| queue.status().dropped)
}

fn queues() -> impl Iterator<Item = &'static Queue> {
    let started = [&STDERR, &STDOUT].into_iter().filter_map(OnceLock::get);
    started.map(Arc::as_ref)
}

fn send(queue: &OnceLock<Arc<Queue>>, mut direct: impl Write, line: &[u8]) {
    match queue.get() {
        Some(queue) => queue.push(line),
        // There is nowhere to report this error.
        None => drop(direct.write_all(line)),
    }
}

fn plain_line(text: &str) -> String {
    format!("{}\n", anstream::adapter::strip_str(text))
}

/// The logger formats this line, so that it is JSON where the others are.
fn gap_in_log(lines: u64, cause: &str) -> Vec<u8> {
    CAPTURED.set(Some(Vec::new()));
    tracing::error!(lines, cause, "log lines were dropped");
    CAPTURED.take().unwrap_or_default()
}

fn gap_in_stdout(_lines: u64, cause: &str) -> Vec<u8> {
    tracing::warn!(cause, "cannot write to standard output");
    Vec::new()
}

fn log_panic(panic: &PanicHookInfo<'_>) {
    let (thread, backtrace) = (std::thread::current(), Backtrace::capture());
    let mut text = format!("thread '{}' {panic}", thread.name().unwrap_or("<unnamed>"));
    if backtrace.status() == BacktraceStatus::Captured {
        text += &format!("\nstack backtrace:\n{backtrace}");
    }
    eprint_line(&text);
    // A panic that cannot unwind aborts the process next.
    flush_briefly();
}

/// Writes without the standard library's buffer and lock, which a stalled write would hold for ever.
struct Unlocked<F>(F);

impl<F: AsFd> Write for Unlocked<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(rustix::io::write(&self.0, bytes)?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
