//! Quotas and expiring keys.

use super::{NOW_MS, check, found};
use ringfort_admin_api::message::{ClusterStatus, KeyInfo};
use ringfort_admin_api::quota::{LimitEvidence, QuotaEvidence, QuotaInfo, UsageInfo};
use serde_json::json;

const HOUR_MS: u64 = 60 * 60 * 1_000;
const DAY_MS: u64 = 24 * HOUR_MS;

fn limits(status: &mut ClusterStatus) -> &mut LimitEvidence {
    if !matches!(status.limits, Some(Ok(_))) {
        status.limits = Some(Ok(LimitEvidence::default()));
    }
    status.limits.as_mut().unwrap().as_mut().unwrap()
}

/// A bucket for 100 objects and many bytes.
pub(super) fn add_quota(
    status: &mut ClusterStatus,
    objects: Option<u64>,
    refused_ms_ago: Option<u64>,
) {
    limits(status).quotas.push(QuotaEvidence {
        holder: "Bucket nightly".to_owned(),
        quota: QuotaInfo {
            objects: Some(100),
            bytes: Some(1 << 40),
        },
        usage: objects.map(|objects| UsageInfo { objects, bytes: 1 }),
        refused_ms: refused_ms_ago.map(|ago| NOW_MS - ago),
    });
}

/// A key in use. Returns it, and when it was last refused.
pub(super) fn add_key(
    status: &mut ClusterStatus,
    lifetime_ms: u64,
    left_ms: u64,
) -> &mut (KeyInfo, Option<u64>) {
    let keys = &mut limits(status).keys;
    let key = json!({
        "access_key": format!("KEY{}", keys.len()), "name": "backup", "owner": "acme", "role": "read-write",
        "created_ms": NOW_MS + left_ms - lifetime_ms, "expires_ms": NOW_MS + left_ms, "last_used_ms": NOW_MS,
    });
    keys.push((serde_json::from_value(key).unwrap(), None));
    keys.last_mut().unwrap()
}

#[test]
fn a_quota_is_a_note_when_nearly_full_and_a_problem_while_it_refuses() {
    for (objects, refused_ms_ago, wanted, words) in [
        (Some(89), None, None, ""),
        (
            Some(90),
            None,
            Some("*quota-nearly-full"),
            "Bucket nightly uses 90 % of its quota of 100 objects.",
        ),
        (
            Some(100),
            Some(9 * HOUR_MS),
            Some("quota-exceeded"),
            "refused a write",
        ),
        (Some(100), Some(DAY_MS), Some("*quota-nearly-full"), ""),
        (Some(10), Some(1_000), Some("quota-exceeded"), "10 %"),
        (Some(10), Some(HOUR_MS), Some("*quota-exceeded"), ""),
        (None, None, Some("*limits-unchecked"), "still being counted"),
    ] {
        check(
            |it| add_quota(it, objects, refused_ms_ago),
            wanted.as_slice(),
            &[words],
        );
    }
}

#[test]
fn a_key_is_a_problem_only_if_it_was_meant_to_last_and_is_needed() {
    let (note, problem) = (Some("*key-expiring"), Some("key-expiring"));
    for (lifetime_ms, left_ms, is_used, wanted) in [
        (90 * DAY_MS, 32 * DAY_MS, true, None),
        (90 * DAY_MS, 31 * DAY_MS, false, note),
        (90 * DAY_MS, 8 * DAY_MS, true, note),
        (90 * DAY_MS, 7 * DAY_MS, true, problem),
        (90 * DAY_MS, HOUR_MS, false, note),
        (4 * DAY_MS, 2 * DAY_MS, true, note),
        (4 * DAY_MS, DAY_MS, true, problem),
        (DAY_MS, 1, true, note),
        (DAY_MS, 1, false, None),
    ] {
        let add = |it: &mut ClusterStatus| {
            add_key(it, lifetime_ms, left_ms).0.last_used_ms = is_used.then_some(NOW_MS)
        };
        check(add, wanted.as_slice(), &["KEY0 (acme/backup) expires at"]);
    }
}

#[test]
fn an_expired_key_is_reported_while_a_client_tries_it() {
    for (lifetime_ms, refused_ms, is_inactive, wanted) in [
        (30 * DAY_MS, Some(NOW_MS), false, Some("key-expired")),
        (HOUR_MS, Some(NOW_MS), false, Some("*key-expired")),
        (30 * DAY_MS, Some(NOW_MS), true, None),
        (30 * DAY_MS, Some(NOW_MS - DAY_MS), false, None),
        (30 * DAY_MS, None, false, None),
    ] {
        let add = |it: &mut ClusterStatus| {
            let key = add_key(it, lifetime_ms, 0);
            (key.0.is_inactive, key.1) = (is_inactive, refused_ms);
        };
        check(add, wanted.as_slice(), &["still tried"]);
    }
}

#[test]
fn ten_thousand_short_lived_keys_make_one_finding_and_hide_no_other_key() {
    let (codes, findings) = found(|it| {
        for _ in 0..10_000 {
            add_key(it, HOUR_MS, 1);
        }
        add_key(it, 90 * DAY_MS, 20 * DAY_MS);
    });
    assert_eq!(codes, ["*key-expiring"]);
    let what = &findings[0].what;
    assert!(
        what.starts_with("Access key KEY10000 ") && what.ends_with("There are 9991 more."),
        "{what}"
    );
}
