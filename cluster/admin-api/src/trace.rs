//! The S3 requests of all gateways.

use ringfort_wire::message::{TracePage, TraceQuery};

crate::endpoints! {
    /// Watches S3 requests, or searches the recent slow and failed ones.
    pub GetTrace: GET "/admin/v1/trace",
        query: TraceQuery, response: TracePage;
}
