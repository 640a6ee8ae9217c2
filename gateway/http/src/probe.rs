//! The gateway's self-test. If it fails while another gateway passes, this gateway tells load balancers to avoid it
//! (docs/internals/design/health.md).

use crate::Gateway;
use crate::outcomes::has_failing_writes;
use ringfort_catalog::CatalogError::{Busy, Write};
use ringfort_coordinator::{JOB_REPORT_EVERY, WriteError};
use ringfort_ring::hlc::CLIENT_SKEW_MAX_MS;
use ringfort_wire::link::Pulse;
use ringfort_wire::message::S3Report;
use ringfort_wire::transport::BoxFuture;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// The timeout for each step of the gateway's self-test.
const STEP_TIMEOUT: Duration = Duration::from_secs(6);
/// The pause after a failed probe. It grows up to `RETRY_MAX` as the failures continue.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);

/// The steps of the self-test, in order.
#[derive(Clone, Copy)]
enum ProbeStep {
    /// Asks the gateway's own port, and reads a register.
    Read,
    /// Sends a large message to each node.
    Send,
    /// Writes a register.
    Write,
}

/// Connects to the gateway's own port as a client does, and calls [`ask`].
pub type PortCheck = Arc<dyn Fn() -> BoxFuture<io::Result<()>> + Send + Sync>;

/// Sends the self-test's request, `GET /health/live`, over `stream`.
///
/// # Errors
/// If the connection fails, or the status is not 200.
pub async fn ask(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    const REQUEST: &[u8] = b"GET /health/live HTTP/1.1\r\nHost: probe\r\nConnection: close\r\n\r\n";
    let mut status = [0; 12];
    stream.write_all(REQUEST).await?;
    stream.flush().await?;
    stream.read_exact(&mut status).await?;
    match &status {
        b"HTTP/1.1 200" => Ok(()),
        other => Err(io::Error::other(other.escape_ascii().to_string())),
    }
}

impl Gateway {
    /// Adds request outcomes to this process's health reports, and runs self-tests until `shutdown` turns true.
    pub fn start_probe(self: &Arc<Self>, port: PortCheck, shutdown: &watch::Receiver<bool>) {
        let reporting = Arc::downgrade(self);
        let coordinator = self.coordinator();
        let gateway = Arc::clone(self);
        coordinator.add_reporter(move |report| {
            if let Some(it) = reporting.upgrade() {
                report.s3 = it.s3_report();
                it.config().report(it.catalog().region(), report);
            }
        });
        let job = move || Arc::clone(&gateway).keep_probing(Arc::clone(&port));
        coordinator.jobs().spawn("probe", shutdown, job);
    }

    fn s3_report(&self) -> Option<S3Report> {
        let mut report = self.outcomes.report();
        // Without the master key, this gateway gets no traffic. No other may leave in its favour.
        report.has_passed &= self.catalog().kms().master_key_error().is_none();
        (!self.is_draining()).then_some(report)
    }

    /// Whether this gateway should get traffic, and why.
    pub fn takes_traffic(&self) -> (bool, String) {
        let readiness = self.coordinator().readiness();
        let unfit = self.outcomes.unfit.lock().clone();
        match self.catalog().kms().why_unready().or(unfit) {
            _ if self.is_draining() => (false, "shutting down".to_owned()),
            Some(why) if readiness.takes_traffic => (false, why),
            _ => (readiness.takes_traffic, readiness.reason),
        }
    }

    async fn keep_probing(self: Arc<Self>, port: PortCheck) {
        let coordinator = self.coordinator();
        let outcomes = &self.outcomes;
        let pulse = Pulse::new(coordinator.environment().now_ms());
        let mut passed_at = Instant::now();
        let mut writes = false;
        let mut sends = false;
        loop {
            let had_passed = outcomes.report().has_passed;
            {
                let requests = outcomes.writes.read();
                writes |= requests.has_failed(passed_at);
                sends |= requests.has_any_failed(passed_at);
            }

            if let Err((step, why)) = self.probe(&port, sends, writes).await {
                outcomes.probes.lock().fail(&why, Duration::ZERO);
                let leaves = outcomes.report().probes.is_some()
                    && self.occupancy.taken() < self.occupancy.requests_max
                    && self.can_another_serve(step).await;
                let why = "this gateway fails its probe: run `ringfort doctor`";
                *outcomes.unfit.lock() = leaves.then(|| why.to_owned());
                sleep(passed_at.elapsed().clamp(RETRY_MIN, RETRY_MAX)).await;
                continue;
            }

            *outcomes.probes.lock() = Default::default();
            outcomes.probes.lock().succeed();
            *outcomes.unfit.lock() = None;
            passed_at = Instant::now();
            writes = false;
            sends = false;
            if !had_passed {
                coordinator.send_report().await;
            }
            pulse.wait(JOB_REPORT_EVERY).await;
        }
    }

    /// Runs one self-test. It sends large messages and writes only if asked to, so that an idle store stays idle.
    async fn probe(
        &self,
        port: &PortCheck,
        sends: bool,
        writes: bool,
    ) -> Result<(), (ProbeStep, String)> {
        let read = self.probe_reads(port).await;
        read.map_err(|why| (ProbeStep::Read, why))?;
        if sends && self.coordinator().loses_large_messages().await {
            let why = "the nodes get its small messages but not its large ones, which suggests a wrong MTU";
            return Err((ProbeStep::Send, why.to_owned()));
        }
        if writes {
            let written = self.probe_catalog(true).await;
            written.map_err(|why| (ProbeStep::Write, why))?;
        }
        Ok(())
    }

    async fn probe_reads(&self, port: &PortCheck) -> Result<(), String> {
        let asked = timeout(STEP_TIMEOUT, port()).await;
        let asked = asked.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        asked.map_err(|error| format!("a request to its own port fails ({error})"))?;
        let ahead_ms = self.coordinator().clock_ahead_ms().unwrap_or(0);
        if ahead_ms.unsigned_abs() > CLIENT_SKEW_MAX_MS {
            return Err("its clock is too far off to accept signatures".to_owned());
        }
        // A gateway that is merely busy frees a request permit soon. One that is stuck does not.
        let has_place = timeout(STEP_TIMEOUT, self.occupancy.until_free())
            .await
            .is_ok();
        if !has_place {
            return Err("it is at its limit of requests, and none of them ends".to_owned());
        }
        self.probe_catalog(false).await
    }

    async fn probe_catalog(&self, writes: bool) -> Result<(), String> {
        let verb = if writes { "write" } else { "read" };
        match timeout(STEP_TIMEOUT, self.catalog().probe(writes)).await {
            // Contention and full disks are no fault of this gateway.
            Ok(Ok(()) | Err(Busy | Write(WriteError::Conflict | WriteError::Full))) => Ok(()),
            Ok(Err(error)) => Err(format!("it cannot {verb} ({error})")),
            Err(_) => Err(format!("it cannot {verb} within {STEP_TIMEOUT:?}")),
        }
    }

    /// Whether another gateway is doing better than this one.
    ///
    /// The other gateway must have passed its self-test. If this gateway cannot even read, that is enough.
    ///
    /// If our large messages are lost, it is enough that the other gateway's writes do not keep failing. Should its network be
    /// as bad, its next upload makes it fail its own self-test, and this gateway returns.
    ///
    /// If only our writes fail, they may be failing everywhere, and an idle gateway would not notice because its self-test only
    /// reads. So the other gateway must then also have served writes recently, or have a correct clock while ours is ahead.
    async fn can_another_serve(&self, failed: ProbeStep) -> bool {
        let is_ahead = self.coordinator().clock_ahead_ms() > Some(0);
        let others = self.coordinator().passing_gateways().await;
        others.into_iter().any(|it| {
            let s3 = it.s3.unwrap_or_default();
            match failed {
                ProbeStep::Read => true,
                ProbeStep::Send => !has_failing_writes(&s3),
                ProbeStep::Write => s3.has_written || (is_ahead && it.clock_ahead_ms == 0),
            }
        })
    }
}
