//! Traced requests, as processes exchange them and as the admin API shows them (docs/internals/design/trace.md).

use ringfort_ring::id::DiskId;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use utoipa::{IntoParams, ToSchema};

/// Selects requests. Each must meet all conditions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct TraceQuery {
    /// A random name. Each call returns the requests since the last with this name. Without it: recent slow and failed requests.
    pub watch: Option<String>,
    pub id: Option<String>,
    pub bucket: Option<String>,
    /// The beginning of the key.
    pub key: Option<String>,
    /// An account, `ACCOUNT/USER`, an access key's id, a client's address or `anonymous`.
    pub caller: Option<String>,
    /// Such as `503` or `4xx`.
    pub status: Option<String>,
    pub slower_than_ms: Option<u64>,
    /// Returns sums by `bucket`, `caller` or `key` instead of requests.
    pub by: Option<String>,
}

/// One S3 request. Texts that do not apply are empty.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TracedRequest {
    pub id: String,
    /// When it was recorded, in milliseconds since 1970.
    pub at_ms: u64,
    pub gateway: String,
    pub operation: String,
    pub bucket: String,
    pub key: String,
    /// `ACCOUNT/USER`, or `anonymous` without a valid signature.
    pub caller: String,
    pub access_key_id: String,
    pub client: String,
    /// 0 while it is in progress.
    pub status: u16,
    pub code: String,
    /// Why the store has failed it.
    pub cause: String,
    /// The node and disk of its longest call.
    pub slowest_disk: String,
    pub slowest_call_us: u64,
    pub totals: TraceTotals,
}

/// The figures of one request, or of many.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TraceTotals {
    /// Requests that have ended.
    pub requests: u64,
    /// Those with a status from 400 on.
    pub errors: u64,
    /// Of bodies, in both directions.
    pub bytes: u64,
    /// The whole time, by what it was spent on.
    #[schema(value_type = BTreeMap<String, u64>)]
    pub spent_us: BTreeMap<Cow<'static, str>, u64>,
}

/// What a query has found.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TracePage {
    pub requests: Vec<TracedRequest>,
    pub sums: BTreeMap<String, TraceTotals>,
    /// How many matching requests are missing.
    pub dropped: u64,
    /// The processes that have reported to this watch since the last call.
    pub gateways: BTreeSet<String>,
    /// Why more may be missing.
    pub warnings: BTreeSet<String>,
}

/// What a process has seen in the last second.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ReportTraceRequest {
    pub gateway: String,
    pub kept: Vec<(Severity, TracedRequest)>,
    pub pages: Vec<(TraceQuery, TracePage)>,
}

/// Why a request is kept. Each has its own limits, so that strangers cannot crowd out failures.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Severity {
    Failed,
    Slow,
    Refused,
}

/// The calls of one kind to one disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskLatency {
    pub disk: DiskId,
    pub kind: String,
    /// Whether the disk's node has timed them, without the network.
    pub is_at_node: bool,
    /// Without those that failed.
    pub calls: u64,
    /// Those that took at least 50 ms.
    pub slow_calls: u64,
    pub total_us: u64,
}

impl DiskLatency {
    /// Whether half of the calls were slow, and at least `slow_calls_min`.
    pub fn is_slow(&self, slow_calls_min: u64) -> bool {
        self.slow_calls >= slow_calls_min.max(self.calls / 2)
    }
}
