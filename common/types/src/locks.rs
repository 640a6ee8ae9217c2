//! How object lock is stored: the retention and the legal hold of a version, the default of a bucket, and the time that a value
//! has to wait for. `ring` decides what they allow ([`ringfort_ring::register::lock`]).

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::manifest::{DecodeError, Extensions, KeyState};
use ringfort_ring::register::lock::{Held, Lock, Mode, Retention};
use serde::{Deserialize, Serialize};

const RETENTION: Extension<Retention> = Extension::new(ExtensionTag::RETENTION);
const LEGAL_HOLD: Extension<bool> = Extension::new(ExtensionTag::LEGAL_HOLD);
const BUCKET_LOCK: Extension<BucketLock> = Extension::new(ExtensionTag::BUCKET_LOCK);
const NOT_BEFORE: Extension<u64> = Extension::new(ExtensionTag::NOT_BEFORE);

#[cfg(test)]
ringfort_pins::pin!("labels-locks", extensions: [RETENTION, LEGAL_HOLD, BUCKET_LOCK, NOT_BEFORE]);

/// The object lock of a bucket that has one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketLock {
    /// The retention of new versions that specify none.
    pub default: Option<DefaultRetention>,
}

/// A retention that starts when each version is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultRetention {
    /// The retention mode.
    pub mode: Mode,
    /// The retention period.
    pub period: RetentionPeriod,
}

/// A period as clients state it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RetentionPeriod {
    /// A number of days.
    Days(u32),
    /// A number of years.
    Years(u32),
}

/// The lock on a version, or on the object that an upload will create.
pub fn lock(extensions: &Extensions) -> Lock {
    // A lock that cannot be decoded was already rejected with the whole state.
    read_lock(extensions).unwrap_or_default()
}

/// As [`lock`], for a state that has not been validated yet.
pub(crate) fn read_lock(extensions: &Extensions) -> Result<Lock, DecodeError> {
    Ok(Lock {
        retention: extensions.get(RETENTION)?,
        legal_hold: extensions.get(LEGAL_HOLD)?,
    })
}

/// Records a version's lock.
pub fn set_lock(extensions: &mut Extensions, lock: &Lock) {
    extensions.set(RETENTION, lock.retention.as_ref());
    extensions.set(LEGAL_HOLD, lock.legal_hold.as_ref());
}

/// The object lock of a bucket, from the extensions of its record; `None`: it has none.
///
/// # Errors
/// If it cannot be decoded.
pub fn bucket_lock(extensions: &Extensions) -> Result<Option<BucketLock>, DecodeError> {
    extensions.get(BUCKET_LOCK)
}

/// Records a bucket's object lock. It can never be removed.
pub fn set_bucket_lock(extensions: &mut Extensions, lock: &BucketLock) {
    extensions.set(BUCKET_LOCK, Some(lock));
}

impl KeyState {
    /// The time before which no replica accepts this state, by its own clock; 0 if there is no such time.
    pub fn not_before_ms(&self) -> u64 {
        let noted = self.extensions.get(NOT_BEFORE);
        noted.ok().flatten().unwrap_or(0)
    }

    /// Makes replicas wait until `time_ms` before they accept this state. A later time that is already set stays.
    pub fn wait_until(&mut self, time_ms: u64) {
        let latest = self.not_before_ms().max(time_ms);
        let noted = (latest > 0).then_some(latest);
        self.extensions.set(NOT_BEFORE, noted.as_ref());
    }

    /// Clears the time that replicas had to wait for, once the state is chosen. Later writes need not wait for it, even if the
    /// clocks that let it pass were wrong.
    pub fn end_wait(&mut self) {
        self.extensions.set(NOT_BEFORE, None);
    }

    /// Checks this state against the lock on the newest version in `before`, which it replaces. A change that is allowed only
    /// because a retention has ended must wait for that time.
    ///
    /// # Errors
    /// If a locked version would be removed, or its retention shortened. Permission to bypass governance was checked earlier.
    pub fn keep_lock(&mut self, before: &Self, now_ms: u64) -> Result<(), Held> {
        // The wait of `before` applies until `before` is chosen, which clears it.
        self.wait_until(before.not_before_ms());
        let Some(held) = &before.head else {
            return Ok(());
        };
        let locked = lock(&held.extensions);
        let time_ms = match &self.head {
            Some(head) if head.version == held.version => {
                locked.change(lock(&head.extensions).retention, now_ms, true)?
            }
            _ if self.versions().counts_row(held.version) => 0,
            _ => locked.removal(now_ms)?,
        };
        self.wait_until(time_ms);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
