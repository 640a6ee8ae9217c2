//! `mc admin info`: this gateway, and how much the caller's account stores. Nodes and disks are for operators to see.

use super::call::Call;
use super::{AdminResult, Reply};
use http::header::HOST;
use ringfort_wire::task::boxed;
use serde_json::json;

#[boxed]
pub(super) async fn show(call: &mut Call) -> AdminResult {
    let buckets = call.catalog.buckets_of(call.account()).await?;
    let references = Vec::from_iter(buckets.iter().map(|bucket| bucket.reference));
    let usage = call.catalog.coordinator().usage(&references).await;
    let (mut objects, mut bytes) = (0_u64, 0_u64);
    for counted in usage.iter().flatten() {
        objects = objects.saturating_add(counted.objects);
        bytes = bytes.saturating_add(counted.bytes);
    }
    let host = call.request.headers.get(HOST);
    let mut info = json!({
        "mode": "online",
        "region": call.catalog.region(),
        "buckets": {"count": buckets.len()},
        "objects": {"count": objects},
        "usage": {"size": bytes},
        // For any other type, clients expect MinIO's pools and sets.
        "backend": {"backendType": "FS"},
        "servers": [{
            "state": "online",
            "endpoint": host.and_then(|it| it.to_str().ok()).unwrap_or_default(),
            "uptime": call.uptime.as_secs(),
            "version": concat!("Ringfort ", env!("CARGO_PKG_VERSION")),
        }],
    });
    if usage.iter().any(Option::is_none) {
        for figure in ["objects", "usage"] {
            info[figure]["error"] = json!("some buckets have not been counted yet");
        }
    }
    Ok(Reply::json(&info))
}
