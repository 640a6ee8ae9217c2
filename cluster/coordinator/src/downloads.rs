//! Lets a download finish although its object is replaced or deleted (docs/internals/design/garbage.md).
//!
//! This process regularly tells all nodes which bodies it is reading, and the nodes postpone deleting them. Such a *hold* expires
//! unless it is renewed. So a body that nobody reads is deleted after the usual grace period, even if this process dies.

use crate::{BodyStream, Coordinator, Inner};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use parking_lot::Mutex;
use ringfort_types::manifest::BodyOwner;
use ringfort_wire::message::{HeldBodiesRequest, HoldBodiesRequest};
use ringfort_wire::task::{boxed, spawn_boxed};
use ringfort_wire::transport::Lane;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long even the smallest download may protect its body from deletion. A larger download also gets the time needed to read
/// its body at [`BYTES_PER_SECOND_MIN`].
const HOLD_MIN: Duration = Duration::from_hours(1);
const BYTES_PER_SECOND_MIN: u64 = 64 << 10;
const HOLD_MAX: Duration = Duration::from_hours(7 * 24);
/// How often a download renews its hold within one grace period. A *hold* tells the nodes not to delete the download's body.
///
/// A hold lasts for a whole grace period, so several renewals in a row can be lost without harm.
const RENEWALS_PER_GRACE: u32 = 12;
const RENEW_EVERY_MIN: Duration = Duration::from_millis(100);
const BODIES_PER_REQUEST: usize = 10_000;

/// The downloads of this process.
#[derive(Default)]
pub(crate) struct Downloads {
    running: BTreeMap<u64, Download>,
    next_number: u64,
    /// Whether the `renew_holds` task is running. That task keeps asking the nodes not to delete the bodies being downloaded.
    is_renewing: bool,
}

struct Download {
    body: BodyOwner,
    began: Instant,
    hold: Duration,
}

/// Unregisters a download when dropped, so that this process stops protecting the download's body from deletion.
struct DownloadGuard {
    downloads: Arc<Mutex<Downloads>>,
    number: u64,
}

impl Drop for DownloadGuard {
    fn drop(&mut self) {
        self.downloads.lock().running.remove(&self.number);
    }
}

impl Coordinator {
    /// Keeps a body of `size` bytes from being deleted while `stream` reads it.
    pub fn holding(&self, body: BodyOwner, size: u64, stream: BodyStream) -> BodyStream {
        let download = Download {
            body,
            began: Instant::now(),
            hold: hold_for(size),
        };

        let mut downloads = self.inner.downloads.lock();
        let number = downloads.next_number;
        downloads.next_number += 1;
        downloads.running.insert(number, download);
        let was_renewing = std::mem::replace(&mut downloads.is_renewing, true);
        drop(downloads);

        if !was_renewing {
            let every = (self.delete_grace() / RENEWALS_PER_GRACE).max(RENEW_EVERY_MIN);
            spawn_boxed(renew_holds(Arc::downgrade(&self.inner), every));
        }

        let guard = DownloadGuard {
            downloads: Arc::clone(&self.inner.downloads),
            number,
        };
        Box::pin(stream.inspect(move |_| {
            let _moved_in = &guard;
        }))
    }

    /// Returns the bodies among `bodies` that are still being downloaded, through any gateway. If no node answers, returns all of
    /// them, to be safe.
    #[boxed]
    pub async fn held_bodies(&self, bodies: Vec<BodyOwner>) -> Vec<BodyOwner> {
        let Some(layout) = self.layout() else {
            return bodies;
        };
        let request = HeldBodiesRequest { bodies };
        let nodes = layout.nodes.iter().map(|node| node.id);
        let asked: Vec<_> = nodes
            .filter(|node| !self.inner.health.is_suspect(*node))
            .map(|node| self.ask_node(node, request.clone()))
            .collect();
        let replies: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        if replies.is_empty() {
            return request.bodies;
        }
        replies.into_iter().flat_map(|it| it.held).collect()
    }

    /// Asks every node to postpone deleting `bodies`. Does not wait for answers, so that a silent node cannot delay the next
    /// renewal.
    fn send_holds(&self, bodies: &[BodyOwner]) {
        let Some(layout) = self.layout() else {
            return;
        };
        let hold_ms = u32::try_from(self.delete_grace().as_millis()).unwrap_or(u32::MAX);
        for batch in bodies.chunks(BODIES_PER_REQUEST) {
            for node in layout.nodes.iter().map(|node| node.id) {
                let request = HoldBodiesRequest {
                    hold_ms,
                    bodies: batch.to_vec(),
                };
                self.start_call(node, Lane::Metadata, request, Bytes::new(), move |reply| {
                    if let Err(error) = reply {
                        tracing::debug!(%node, %error, "cannot tell a node of the running downloads");
                    }
                });
            }
        }
    }
}

/// Regularly asks the nodes not to delete the bodies that are being downloaded. Ends when no download is left, or the coordinator
/// is gone.
async fn renew_holds(inner: Weak<Inner>, every: Duration) {
    loop {
        sleep(every).await;
        let Some(inner) = inner.upgrade() else { return };
        let bodies: Vec<_> = {
            let mut downloads = inner.downloads.lock();
            if downloads.running.is_empty() {
                downloads.is_renewing = false;
                return;
            }
            // Skip downloads that have only just begun. Most of them end within a moment. They need no protection yet, because
            // nodes always wait for a grace period before deleting a body.
            let needs_hold = |it: &&Download| (every / 4..it.hold).contains(&it.began.elapsed());
            let running = downloads.running.values();
            running.filter(needs_hold).map(|it| it.body).collect()
        };
        Coordinator { inner }.send_holds(&bodies);
    }
}

/// Returns how long a download may keep a body of this size from being deleted. Without a limit, one slow client could tie up the
/// body's space for ever.
fn hold_for(size: u64) -> Duration {
    (HOLD_MIN + Duration::from_secs(size / BYTES_PER_SECOND_MIN)).min(HOLD_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_body_is_held_for_longer() {
        assert_eq!(hold_for(1), Duration::from_hours(1));
        assert_eq!(hold_for(1 << 30), Duration::from_secs(3_600 + 16_384));
        assert_eq!(hold_for(u64::MAX), HOLD_MAX);
    }
}
