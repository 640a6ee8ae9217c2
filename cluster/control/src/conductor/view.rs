//! What a conductor saw at its last check, for others to read.

use parking_lot::Mutex;
use ringfort_wire::message::ClusterHealth;

/// The last check by a node's conductor. Empty before the first, and while the node is not in the control set.
#[derive(Debug, Default)]
pub struct ConductorView(Mutex<Option<ClusterHealth>>);

impl ConductorView {
    pub(super) fn show(&self, seen: Option<ClusterHealth>) {
        *self.0.lock() = seen;
    }

    /// The result of the last check.
    #[must_use]
    pub fn seen(&self) -> Option<ClusterHealth> {
        self.0.lock().clone()
    }
}
