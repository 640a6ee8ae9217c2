//! The periods of the scheduled checks in a run, and the time within which the product promises each result.

use ringfort_gateway::config::GatewayConfig;
use std::time::Duration;

/// Between two passes over all versions.
const VERIFY_EVERY: Duration = Duration::from_secs(10);

/// A loss that a client has met is in the report.
pub(super) const READ_SHOWS_WITHIN: Duration = Duration::from_secs(10);
/// A loss that nobody has met is in the report: the pass in progress may have missed it.
pub(super) const LOSS_SHOWS_WITHIN: Duration = Duration::from_secs(2 * VERIFY_EVERY.as_secs() + 20);
/// A missing key is in the report.
pub(super) const KEY_SHOWS_WITHIN: Duration = Duration::from_secs(3);
/// After a restart, the report says again what it said before.
pub(super) const RESTARTS_WITHIN: Duration = Duration::from_secs(20);
/// The figures of what can fail count the writes that a disk has missed. For ten seconds, they pass for writes in progress.
pub(super) const MISSED_WRITE_SHOWS_WITHIN: Duration = Duration::from_secs(12);
/// Without a fault, every claim is confirmed: longer than any backoff.
pub(super) const CLEARS_WITHIN: Duration = Duration::from_secs(150);

/// Passes cost much of a run's time, so not every seed repeats them.
pub(super) fn shorten(config: &mut GatewayConfig, repeats_passes: bool) {
    let pace = &mut config.verification;
    pace.recheck_every = Duration::from_secs(4);
    pace.versions_per_s = 1_000;
    if repeats_passes {
        pace.period = VERIFY_EVERY;
    }
}
