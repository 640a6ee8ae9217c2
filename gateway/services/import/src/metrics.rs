//! The metrics of imports.

use metrics::{counter, describe_counter};

pub(crate) const COPIED: &str = "ringfort_import_copied_total";
pub(crate) const READ_BYTES: &str = "ringfort_import_read_bytes_total";
pub(crate) const FAILED: &str = "ringfort_import_failed_total";

/// Describes them, and starts them at zero.
pub fn describe() {
    for (name, text) in [
        (
            COPIED,
            "Versions and delete markers that imports have copied.",
        ),
        (
            READ_BYTES,
            "Bytes of bodies that imports have read from their sources.",
        ),
        (
            FAILED,
            "Failed items of imports, and interruptions; `ringfort import show` has the reason.",
        ),
    ] {
        describe_counter!(name, text);
        counter!(name).increment(0);
    }
}
