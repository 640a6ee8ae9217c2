//! Who may work on a shared job. Pure.
//!
//! A lease only avoids duplicate work. Clocks differ and processes pause, so a job must be safe when two processes run it at once.

use crate::Checkpoint;
use serde::{Deserialize, Serialize};

/// A lease as it is stored. The default is free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The process that took it last.
    pub holder: [u8; 16],
    /// When it expires, in milliseconds since 1970.
    pub until_ms: u64,
}

/// A process that wants a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claimant {
    /// Its id.
    pub holder: [u8; 16],
    /// Its clock, in milliseconds since 1970.
    pub now_ms: u64,
    /// How long a lease lasts, in milliseconds.
    pub lease_ms: u64,
}

impl Claimant {
    /// A lease that begins now.
    #[must_use]
    pub const fn lease(self) -> Lease {
        Lease {
            holder: self.holder,
            until_ms: self.now_ms.saturating_add(self.lease_ms),
        }
    }

    /// The lease to store with a checkpoint.
    #[must_use]
    pub const fn lease_at(self, checkpoint: Checkpoint) -> Lease {
        match checkpoint {
            Checkpoint::Renew => self.lease(),
            Checkpoint::Release | Checkpoint::Finish => Lease {
                holder: self.holder,
                until_ms: 0,
            },
        }
    }

    /// Whether another process holds the lease. One that was taken by a clock far ahead does not count.
    #[must_use]
    pub fn is_blocked_by(self, lease: Lease) -> bool {
        lease.holder != self.holder
            && lease.until_ms > self.now_ms
            && lease.until_ms <= self.lease().until_ms.saturating_add(self.lease_ms)
    }
}
