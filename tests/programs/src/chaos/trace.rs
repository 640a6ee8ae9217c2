//! System calls of a running process that fail or take long, by strace. Every call of the process is slower meanwhile.

use super::tool;
use std::fs::read_to_string;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// What goes wrong between a process and its files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trouble {
    /// Each sync fails with EIO.
    SyncErrors,
    /// Each sync takes so many milliseconds more.
    SlowSyncs(u32),
    /// Each sync says that it was done, and nothing was.
    LyingSyncs,
    /// Each read fails with EIO.
    ReadErrors,
    /// Each read takes so many milliseconds more.
    SlowReads(u32),
    /// Each write fails with EIO.
    WriteErrors,
}

impl Trouble {
    /// The system calls, and what strace is told to make of them.
    fn injection(self) -> (&'static str, String) {
        const SYNCS: &str = "fdatasync,fsync";
        const READS: &str = "pread64,preadv";
        const WRITES: &str = "pwrite64,pwritev";
        let fails = || "error=EIO".to_owned();
        let takes = |millis| format!("delay_enter={}", u64::from(millis) * 1_000);
        match self {
            Self::SyncErrors => (SYNCS, fails()),
            Self::SlowSyncs(millis) => (SYNCS, takes(millis)),
            Self::LyingSyncs => (SYNCS, "retval=0".to_owned()),
            Self::ReadErrors => (READS, fails()),
            Self::SlowReads(millis) => (READS, takes(millis)),
            Self::WriteErrors => (WRITES, fails()),
        }
    }
}

/// A process under the eyes of strace, until this is dropped.
#[derive(Debug)]
pub struct Trace(Child);

impl Trace {
    /// Begins. When this returns, the next call goes wrong.
    ///
    /// # Errors
    /// strace is not there, or may not look at other processes.
    pub fn begin(process: u32, trouble: Trouble) -> Result<Self, String> {
        let (calls, how) = trouble.injection();
        let mut strace = Command::new("strace");
        let mut traced = calls.to_owned();
        if matches!(trouble, Trouble::ReadErrors | Trouble::SlowReads(_)) {
            // Nothing is in the page cache, so every read meets the trouble.
            traced.push_str(",preadv2");
            strace.args(["-e", "inject=preadv2:error=EAGAIN"]);
        }
        let child = strace
            .args(["-f", "-qq", "-o", "/dev/null", "-p", &process.to_string()])
            .args(["-e", &format!("trace={traced}")])
            .args(["-e", &format!("inject={calls}:{how}")])
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|error| format!("strace: {error}"))?;
        let mut trace = Self(child);
        let give_up = Instant::now() + Duration::from_secs(10);
        while !is_traced(process) {
            let has_ended = !matches!(trace.0.try_wait(), Ok(None));
            if has_ended || Instant::now() > give_up {
                return Err("strace may not look at other processes".to_owned());
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(trace)
    }
}

/// Whether every thread is looked at.
fn is_traced(process: u32) -> bool {
    let Ok(threads) = std::fs::read_dir(format!("/proc/{process}/task")) else {
        return false;
    };
    threads.flatten().all(|thread| {
        let status = read_to_string(thread.path().join("status")).unwrap_or_default();
        let tracer = status.lines().find_map(|it| it.strip_prefix("TracerPid:"));
        tracer.is_some_and(|id| id.trim() != "0")
    })
}

impl Drop for Trace {
    fn drop(&mut self) {
        // Told to end, it lets the process go on. It may have ended.
        let _ = tool::run(&format!("kill -TERM {}", self.0.id()));
        let _ = self.0.wait();
    }
}
