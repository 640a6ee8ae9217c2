//! Pins, which make a running store safe to copy as files.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Pins all disks: their files stay as they are, and no space is freed.
    pub PostBackupPin: POST "/admin/v1/backup/pin",
        body: PinRequest, response: PinReport;

    /// Ends the pin, and says whether it has held.
    pub DeleteBackupPin: DELETE "/admin/v1/backup/pin",
        response: PinReport;
}

/// A pin to take.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PinRequest {
    /// After how many seconds it expires.
    pub for_s: u64,
}

/// The newest pin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PinReport {
    /// When it was taken, in milliseconds since 1970.
    pub at_ms: u64,
    /// When it expires.
    pub until_ms: u64,
    /// The disks that it does not cover, and why. A copy is safe only if there are none.
    pub problems: Vec<String>,
}
