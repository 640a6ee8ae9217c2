//! The metrics that name buckets and accounts. Unlike `/metrics`, they need a credential.
//!
//! Each scrape lists the buckets and writes its text anew, so the series of a deleted bucket end at once. A figure that is not
//! known has no series.

use crate::caller::Caller;
use crate::error::ApiError;
use crate::{AdminState, quotas};
use axum::extract::State;
use ringfort_admin_api::quota::{AccountInfo, UsageInfo};
use ringfort_catalog::{BUCKETS_MEASURED_MAX, BucketTraffic, Quota};
use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

type Read<T> = fn(&T) -> Option<u64>;
/// A name, a type, a description, and how to read the value.
type Metric<T> = (&'static str, &'static str, &'static str, Read<T>);

struct BucketFigures {
    usage: Option<UsageInfo>,
    saved_bytes: Option<u64>,
    quota: Quota,
    traffic: Arc<BucketTraffic>,
}

#[rustfmt::skip]
const OF_ACCOUNTS: [Metric<AccountInfo>; 5] = [
    ("ringfort_account_buckets", "gauge", "Its buckets.", |it| Some(it.buckets)),
    ("ringfort_account_bytes", "gauge", "The size of all its buckets.", |it| Some(it.usage?.bytes)),
    ("ringfort_account_objects", "gauge", "The objects in all its buckets.", |it| Some(it.usage?.objects)),
    ("ringfort_account_quota_bytes", "gauge", "Absent without such a quota.", |it| it.quota.bytes),
    ("ringfort_account_quota_objects", "gauge", "Absent without such a quota.", |it| it.quota.objects),
];

#[rustfmt::skip]
const OF_BUCKETS: [Metric<BucketFigures>; 10] = [
    ("ringfort_bucket_bytes", "gauge", "Its size, with old versions and open uploads.", |it| Some(it.usage?.bytes)),
    ("ringfort_bucket_objects", "gauge", "Its objects, counting each version.", |it| Some(it.usage?.objects)),
    ("ringfort_bucket_saved_bytes", "gauge", "What compression saves, before redundancy.", |it| it.saved_bytes),
    ("ringfort_bucket_quota_bytes", "gauge", "Absent without such a quota.", |it| it.quota.bytes),
    ("ringfort_bucket_quota_objects", "gauge", "Absent without such a quota.", |it| it.quota.objects),
    ("ringfort_bucket_requests_total", "counter", "Completed S3 requests.", |it| Some(it.traffic.requests.load(Relaxed))),
    ("ringfort_bucket_client_errors_total", "counter", "Requests with a status of 4xx.", |it| Some(it.traffic.client_errors.load(Relaxed))),
    ("ringfort_bucket_server_errors_total", "counter", "Requests with a status of 5xx.", |it| Some(it.traffic.server_errors.load(Relaxed))),
    ("ringfort_bucket_received_bytes_total", "counter", "Bytes of request bodies.", |it| Some(it.traffic.received_bytes.load(Relaxed))),
    ("ringfort_bucket_sent_bytes_total", "counter", "Bytes of response bodies.", |it| Some(it.traffic.sent_bytes.load(Relaxed))),
];

/// The name, type, description and labels of each metric, for the reference.
pub fn usage_metrics() -> impl Iterator<Item = [&'static str; 4]> {
    let of_accounts = OF_ACCOUNTS.map(|it| [it.0, it.1, it.2, "`account`"]);
    let of_buckets = OF_BUCKETS.map(|it| [it.0, it.1, it.2, "`account`, `bucket`"]);
    of_accounts.into_iter().chain(of_buckets)
}

/// Shows the metrics of buckets and accounts, in the text format of Prometheus.
#[utoipa::path(get, path = "/admin/v1/metrics", responses((status = 200, body = String, content_type = "text/plain")))]
pub(crate) async fn show(
    State(state): State<AdminState>,
    caller: Caller,
) -> Result<String, ApiError> {
    let mut buckets = state.catalog.list_recorded_buckets().await?;
    buckets.retain(|bucket| caller.may_read(&bucket.owner));
    let references = Vec::from_iter(buckets.iter().map(|bucket| bucket.reference));
    let usage = quotas::usage_of(&state.coordinator, &references).await;
    let saved = state.coordinator.saved_bytes(&references).await;

    let mut accounts = quotas::account_totals(&state.catalog, &buckets, &usage).await?;
    accounts.retain(|name, _| caller.may_read(name));
    let accounts = accounts.into_values().take(BUCKETS_MEASURED_MAX);
    let accounts = Vec::from_iter(accounts.map(|it| (account_label(&it.name), it)));

    // If there are too many, keep those that alerts watch, and then the largest.
    let mut buckets = Vec::from_iter(buckets.iter().zip(usage).zip(saved));
    buckets.sort_by_key(|((bucket, usage), _)| {
        Reverse((bucket.quota != Quota::default(), usage.map(|it| it.bytes)))
    });
    buckets.truncate(BUCKETS_MEASURED_MAX);
    let buckets = buckets.into_iter().map(|((bucket, usage), saved_bytes)| {
        let figures = BucketFigures {
            usage,
            saved_bytes,
            quota: bucket.quota,
            traffic: state.catalog.traffic_of(bucket),
        };
        let (account, name) = (account_label(&bucket.owner), bucket.name.as_str());
        (format!("{account},bucket=\"{name}\""), figures)
    });
    Ok(render(&OF_ACCOUNTS, &accounts) + &render(&OF_BUCKETS, &Vec::from_iter(buckets)))
}

/// An account's name may have any character but controls. A bucket's name needs no escapes.
fn account_label(name: &str) -> String {
    let escaped = name.replace('\\', r"\\").replace('"', "\\\"");
    format!("account=\"{escaped}\"")
}

/// Each row has its labels, and its figures.
fn render<T>(metrics: &[Metric<T>], rows: &[(String, T)]) -> String {
    let mut text = String::new();
    for (name, kind, description, read) in metrics {
        text += &format!("# HELP {name} {description}\n# TYPE {name} {kind}\n");
        for (labels, figures) in rows {
            text.extend(read(figures).map(|value| format!("{name}{{{labels}}} {value}\n")));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_inside_its_label_and_an_unknown_figure_has_no_series() {
        let metrics: [Metric<Option<u64>>; 1] = [("size", "gauge", "Bytes.", |it| *it)];
        let rows = [
            (account_label(r#"a"} 1 \ä"#), Some(7)),
            (account_label("counting"), None),
        ];
        assert_eq!(
            Vec::from_iter(render(&metrics, &rows).lines()),
            [
                "# HELP size Bytes.",
                "# TYPE size gauge",
                r#"size{account="a\"} 1 \\ä"} 7"#
            ]
        );
    }
}
