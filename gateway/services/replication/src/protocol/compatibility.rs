//! Recognises a site that is too old for replication: one below feature level 6.
//!
//! A destination shows its level in a header of GetBucketVersioning, which every run at a link asks first. A sender does not name its
//! level, so a receiver goes by the sender's release, by the messages that it uses, and by the paired site's own answers.

use crate::Replicator;
use http::HeaderMap;
use http::header::{SERVER, USER_AGENT};
use ringfort_s3::error::S3Error;
use ringfort_s3::replication::{CAPABILITIES_HEADER, INCARNATION_HEADER};
use std::time::Duration;

/// The value of [`CAPABILITIES_HEADER`]. A sender of release 0.6.0 looks for each of these names.
pub const CAPABILITIES: &str = "merge,roles,pieces,mirror,exact";
/// The name that only a site at feature level 6 or higher lists.
const LEVEL_6_CAPABILITY: &str = "exact";
/// How the user agents of the releases begin that replicate, but cannot reach that level.
const OLD_AGENTS: [&str; 3] = ["ringfort/0.3.", "ringfort/0.4.", "ringfort/0.5."];
/// For how long an answer shows that the paired site is too old. Every gateway asks that site again within seconds.
const VERDICT_AGE_MAX: Duration = Duration::from_secs(30);

/// Judges any store by the headers of its answer to GetBucketVersioning. The first releases show only their name.
pub(crate) fn is_too_old(answer: &HeaderMap) -> bool {
    let is_ringfort = answer.contains_key(INCARNATION_HEADER)
        || answer.get(SERVER).is_some_and(|it| it == "Ringfort");
    let names = answer.get(CAPABILITIES_HEADER);
    let names = names.and_then(|it| it.to_str().ok()).unwrap_or_default();
    is_ringfort && !names.split(',').any(|it| it.trim() == LEVEL_6_CAPABILITY)
}

/// The answer to a sender that is too old. That site keeps its changes, and shows these words to its operator.
pub(crate) fn refuse_old_sender() -> S3Error {
    S3Error::invalid_request(
        "The sending site is too old for this one: upgrade it, and raise it to feature level 6 or higher.",
    )
}

impl Replicator {
    /// Checks the site that has sent a request with these headers. `is_paired`: the paired site's key has signed it.
    ///
    /// # Errors
    /// `InvalidRequest` if that site is known to be too old.
    pub fn check_sender(&self, headers: &HeaderMap, is_paired: bool) -> Result<(), S3Error> {
        let agent = headers.get(USER_AGENT).and_then(|it| it.to_str().ok());
        let is_old_release =
            agent.is_some_and(|it| OLD_AGENTS.iter().any(|old| it.starts_with(old)));
        let verdict = self.peer_too_old_at.lock().filter(|_| is_paired);
        if is_old_release || verdict.is_some_and(|it| it.elapsed() < VERDICT_AGE_MAX) {
            return Err(refuse_old_sender());
        }
        Ok(())
    }
}
