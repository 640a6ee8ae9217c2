//! Adds features to a cluster's status. Each function returns the evidence, for a test to spoil.

use super::NOW_MS;
use ringfort_admin_api::capacity::BodyStorage;
use ringfort_admin_api::clone::CloneInfo;
use ringfort_admin_api::damage::{DamageCause, DamageGroup, DamageState};
use ringfort_admin_api::failover::BucketRoleInfo;
use ringfort_admin_api::feed::SubscriptionInfo;
use ringfort_admin_api::import::ImportInfo;
use ringfort_admin_api::kms::{KeyEvidence, KmsKeyStatus, MASTER_KEY, ProcessKeys};
use ringfort_admin_api::message::{ClusterStatus, DiskState};
use ringfort_admin_api::people::{PeopleEvidence, PersonEvidence};
use ringfort_admin_api::redundancy::RepairProgress;
use ringfort_admin_api::replication::{CopyEvidence, LinkInfo, LinkState};
use ringfort_admin_api::site::{SiteDifference, SiteDifferenceKind, SiteInfo, SiteOptions};
use ringfort_admin_api::snapshot::{SnapshotInfo, SnapshotList, SnapshotSchedule};
use ringfort_admin_api::tier::TierInfo;
use serde_json::{from_value, json};

fn add<T>(list: &mut Vec<T>, item: T) -> &mut T {
    list.push(item);
    list.last_mut().unwrap()
}

pub(super) fn disk(status: &mut ClusterStatus) -> &mut DiskState {
    &mut status.nodes[0].disks[0]
}

pub(super) fn repair(status: &mut ClusterStatus) -> &mut RepairProgress {
    status.nodes[0].repair.get_or_insert_default()
}

pub(super) fn erasure_code(status: &mut ClusterStatus) -> &mut BodyStorage {
    let storage = BodyStorage {
        code: Some("4+2".to_owned()),
        is_current: true,
        ..BodyStorage::default()
    };
    add(&mut status.capacity.bodies, storage)
}

pub(super) fn damage_log(status: &mut ClusterStatus) -> &mut DamageState {
    status.damage.insert(DamageState {
        ..DamageState::default()
    })
}

pub(super) fn damage(status: &mut ClusterStatus, cause: DamageCause) {
    damage_log(status).groups.push(DamageGroup {
        cause,
        subject: "master:1".to_owned(),
        versions: 1,
        since_ms: 1,
        ..DamageGroup::default()
    });
}

pub(super) fn keys(status: &mut ClusterStatus) -> &mut KeyEvidence {
    status.keys.get_or_insert_default()
}

pub(super) fn master_key(status: &mut ClusterStatus) -> &mut KmsKeyStatus {
    let mut master = KmsKeyStatus {
        is_current: true,
        is_used: true,
        is_exported: true,
        is_configured: true,
        on_nodes: vec!["n1".to_owned()],
        ..KmsKeyStatus::default()
    };
    master.key.name = MASTER_KEY.to_owned();
    add(&mut keys(status).list.keys, master)
}

pub(super) fn gateway_keys(status: &mut ClusterStatus) -> &mut ProcessKeys {
    add(&mut keys(status).processes, ProcessKeys::default())
}

pub(super) fn tier(status: &mut ClusterStatus) -> &mut TierInfo {
    let tier = TierInfo {
        name: "GLACIER".to_owned(),
        ..TierInfo::default()
    };
    add(&mut status.tiers, tier)
}

pub(super) fn link(status: &mut ClusterStatus) -> &mut LinkInfo {
    add(&mut status.bucket_replication, confirmed_link())
}

pub(super) fn copy(status: &mut ClusterStatus) -> &mut CopyEvidence {
    link(status).evidence.as_mut().unwrap()
}

pub(super) fn primary(status: &mut ClusterStatus) -> &mut BucketRoleInfo {
    let role = json!({ "bucket": "photos", "role": "primary", "term": 1, "is_partial": false, "is_contested": false });
    add(&mut status.bucket_roles, from_value(role).unwrap())
}

pub(super) fn site(status: &mut ClusterStatus) -> &mut SiteInfo {
    let site = json!({
        "role": "leading", "term": 2, "options": SiteOptions::default(), "is_rolled_back": false, "compare_every_ms": 1,
        "buckets": 1, "buckets_unlinked": 0, "identities": 1, "differences": [], "differences_omitted": 0,
    });
    status.site.insert(from_value(site).unwrap())
}

pub(super) fn site_difference(status: &mut ClusterStatus, kind: SiteDifferenceKind) {
    site(status).differences.push(SiteDifference {
        kind,
        name: "bucket/photos".to_owned(),
        detail: String::new(),
    });
}

pub(super) fn subscription(status: &mut ClusterStatus) -> &mut SubscriptionInfo {
    let subscription = SubscriptionInfo {
        bucket: "photos".to_owned(),
        name: "notify/hook".to_owned(),
        ..SubscriptionInfo::default()
    };
    add(&mut status.subscriptions_behind, subscription)
}

pub(super) fn import<'a>(status: &'a mut ClusterStatus, state: &str) -> &'a mut ImportInfo {
    let none = json!({ "versions": 0, "bytes": 0 });
    let import = json!({
        "name": "photos", "source": "", "account": "root", "is_dry_run": false, "state": state, "started_ms": 0, "pass": 1,
        "pass_ms": 0, "buckets": 1, "total": none, "checked": none, "copied": none, "deleted": 0, "relabelled": 0,
        "notes": 0, "skipped": 0, "failed": 0,
    });
    add(&mut status.imports, from_value(import).unwrap())
}

pub(super) fn clone<'a>(status: &'a mut ClusterStatus, state: &str) -> &'a mut CloneInfo {
    let clone = json!({
        "bucket": "copy", "source": "photos", "snapshot": "first", "prefix": "", "state": state, "started_ms": 0,
        "objects": 0, "bytes": 0, "failed": 0, "failures": [],
    });
    add(&mut status.clones, from_value(clone).unwrap())
}

pub(super) fn snapshots(status: &mut ClusterStatus) -> &mut SnapshotList {
    let list = SnapshotList {
        snapshots: vec![SnapshotInfo {
            is_of_copy: false,
            complete_before_ms: None,
            name: "first".to_owned(),
            alias: String::new(),
            created_ms: 0,
            is_final: true,
            is_scheduled: true,
        }],
        schedule: Some(SnapshotSchedule {
            every_seconds: 3_600,
            keep: 2,
        }),
        next_ms: Some(NOW_MS),
        expires_older_versions: true,
        ..SnapshotList::default()
    };
    let buckets = status.snapshots.insert(Ok(Vec::new())).as_mut().unwrap();
    &mut add(buckets, ("photos".to_owned(), list)).1
}

pub(super) fn job(status: &mut ClusterStatus, name: &str, item: &str, unit: &str, error: &str) {
    let job = json!({
        "name": name, "subject": item, "state": "failing", "passes": 0, "restarts": 0,
        "progress": { "done": 360, "unit": unit }, "last_error": { "message": error, "s_ago": 1 },
    });
    let gateway = json!({ "name": "g1", "role": "gateway", "state": "up", "jobs": [job] });
    status.jobs = from_value(json!({ "processes": [gateway] })).unwrap();
}

/// A link that has sent everything, and was checked a second ago.
pub(crate) fn confirmed_link() -> LinkInfo {
    LinkInfo {
        bucket: "photos".to_owned(),
        remote: "dr".to_owned(),
        target_bucket: "photos".to_owned(),
        state: LinkState::Following,
        is_ringfort: Some(true),
        arrived_before_ms: Some(5_000),
        lag_ms: Some(1_000),
        copied_keys: None,
        parked_keys: 0,
        error: None,
        next_unsent: None,
        rules: Default::default(),
        summary: String::new(),
        needs_action: false,
        backlog: None,
        evidence: Some(CopyEvidence {
            period_ms: 300_000,
            checked_ms: Some(5_000),
            age_ms: Some(1_000),
            ..CopyEvidence::default()
        }),
    }
}

/// Two people from a directory that was checked just now. Their keys last a day.
pub(super) fn people(status: &mut ClusterStatus) -> &mut PeopleEvidence {
    let until_ms = status.at_ms + 86_400_000;
    let person = |name: &str| PersonEvidence {
        name: name.to_owned(),
        pause_ms: Some(until_ms),
        has_keys: true,
        ..PersonEvidence::default()
    };
    let evidence = PeopleEvidence {
        check_every_ms: Some(300_000),
        last_check: Some((status.at_ms, until_ms)),
        people: vec![person("-Jo `ringfort x`"), person("ann")],
        ..PeopleEvidence::default()
    };
    status.people.get_or_insert(Ok(evidence)).as_mut().unwrap()
}
