//! Every row of the table of findings, from the evidence that causes it.

use super::evidence::*;
use super::limits::{add_key, add_quota};
use super::serving::{failures, port, process, stop_s3};
use super::{die, healthy, node};
use crate::{AUDIT_JOB, LOG_JOB, conclude, diagnose, report};
use ringfort_admin_api::claim::ClaimState;
use ringfort_admin_api::damage::DamageCause;
use ringfort_admin_api::failover::BucketRoleKind;
use ringfort_admin_api::finding::CauseRule;
use ringfort_admin_api::finding::FindingCode::{self, *};
use ringfort_admin_api::health::{Diagnosis, Finding};
use ringfort_admin_api::kms::KmsSource;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::replication::LinkState;
use ringfort_admin_api::site::{SITE_REMOTE, SiteDifferenceKind, SiteRole};
use ringfort_jobs::ItemName;
use ringfort_jobs::report::STALLED_UNIT;
use ringfort_ring::id::DiskId;
use ringfort_wire::cause::FailureCause::{AnotherCluster, Overload, SiteTooOld};
use ringfort_wire::message::DiskLatency;
use ringfort_wire::message::{PinState, PinStatus};

/// Beyond every limit, in seconds or in milliseconds.
const LONG: u64 = 1_000_000;

fn pin(state: PinState) -> PinStatus {
    PinStatus {
        at_ms: 1,
        until_ms: u64::MAX,
        disks: 3,
        state,
    }
}

fn lag(it: &mut ClusterStatus, is_at_node: bool) {
    let mut process = ringfort_wire::message::ProcessState::default();
    process.report.s3.get_or_insert_default().has_passed = true;
    for (id, total_us) in [(1, 900_000), (2, 9_000)] {
        process.report.latencies.push(DiskLatency {
            disk: DiskId::from_u128(id),
            kind: "write".into(),
            is_at_node,
            calls: 9,
            slow_calls: 9,
            total_us,
        });
    }
    disk(it).id = DiskId::from_u128(1).to_string();
    // Behind a full link, a node may not answer for its status.
    it.nodes
        .iter_mut()
        .for_each(|node| node.uptime_s = node.uptime_s.filter(|_| is_at_node));
    it.processes.push(process);
}

/// Adds the evidence for a finding. `error` is what failed, if the finding quotes that.
fn cause(code: FindingCode, it: &mut ClusterStatus, error: &str) {
    let why = Some(error.to_owned());
    match code {
        BucketVanished => it.vanished_buckets = Some(Ok(vec!["b".into()])),
        NotFormed => it.cluster_id = None,
        PartitionsWithoutQuorum => it.partitions.without_quorum = 1,
        WritesRefused => it.partitions.without_room = 1,
        S3NotServed => stop_s3(it),
        ProbeFailing => port(it).probes = failures(error),
        Overloaded => port(it).reads = failures(&Overload.to_string()),
        RequestsFailing => port(it).writes = failures(error),
        CertificateInvalid => process(it).report.certificate = Some((false, 1)),
        CertificateExpiring => process(it).report.certificate = Some((true, 1)),
        QuotaExceeded => add_quota(it, Some(100), Some(0)),
        QuotaNearlyFull => add_quota(it, Some(100), None),
        KeyExpired => add_key(it, 1_000 * LONG, 0).1 = Some(it.at_ms),
        KeyExpiring => add_key(it, 1_000 * LONG, 1).1 = None,
        LimitsUnchecked => it.limits = Some(Err(error.to_owned())),
        ClockWrong => process(it).report.is_clock_unset = true,
        JobFailing => {
            process(it).report.failing_jobs = vec![("compact".into(), false, error.into())]
        }
        NodeCutOff => it.cut_off.push("n1".into()),
        RemovedNodeRunning => process(it).report.removed_callers.push("host".into()),
        GatewaySilent => process(it).age_s = LONG,
        ProcessCrashing => process(it).report.crashes_s_ago = vec![30, 20, 10],
        FolderUnwritable => process(it).report.folder_error = why,
        VersionsLost => damage(it, DamageCause::BodyLost),
        TieredBodiesLost => damage(it, DamageCause::TieredBodyLost),
        VersionsLackKey => damage(it, DamageCause::KeyMissing),
        ParityWrong => damage(it, DamageCause::WrongParity),
        DamageSuspected => damage(it, DamageCause::Suspected),
        DamageUnchecked => damage_log(it).error = why,
        VerificationOverdue => {
            it.nodes[0].uptime_s = Some(LONG);
            let pass = &mut damage_log(it).verification;
            (pass.period_ms, pass.advanced_ms) = (1, Some(1));
        }
        KmsKeyUnavailable => master_key(it).error = why,
        KmsUnchecked => keys(it).error = why,
        TierBodiesMissing => tier(it).check.get_or_insert_default().missing = 1,
        TierFailing => tier(it).last_error = why,
        TierBehind => tier(it).is_sweep_overdue = true,
        TierBusy => tier(it).moves_waiting = 1_000,
        TierStranded => tier(it).stranded = 1,
        TierBackupOutdated => tier(it).unsaved_buckets.push("photos".into()),
        TierRulesUnchecked => tier(it).check.get_or_insert_default().hidden_rules = why,
        TiersUnchecked => it.tiers_error = why,
        PartitionsShort => it.replication.partitions_short = 1,
        ReplicasDiffer => it.replication.differing.push("n2".into()),
        ViewsDiffer => it.partitions.degraded = 1,
        ReplicationUnknown => it.replication.seen_by = None,
        ChunksMissing => disk(it).missing_chunks = 1,
        ChunksLost => it.replication.lost_chunks = 1,
        RepairStalled => {
            repair(it).sweep_every_s = 60;
            disk(it).backlog.get_or_insert_default().idle_s = LONG;
        }
        MovesStalled => repair(it).moves_idle_s = Some(LONG),
        SweepOverdue => repair(it).unswept_s = LONG,
        ScrubOverdue => disk(it).scrub.get_or_insert_default().next_ms = 1,
        ScrubTooSlow => {
            it.nodes.iter_mut().for_each(|it| it.uptime_s = Some(LONG));
            let scrub = disk(it).scrub.get_or_insert_default();
            scrub.current.get_or_insert_default().is_mending = true;
            scrub.next_ms = 60_000;
        }
        DiskResting => disk(it)
            .recovery
            .push(ringfort_wire::message::DiskNote::Resting.line().into()),
        RotUnmended => {
            let scrub = disk(it).scrub.get_or_insert_default();
            scrub.last.get_or_insert_default().found = 1;
        }
        DiskClosed => disk(it).writes_closed = why,
        DiskOut => disk(it).standing = "out".into(),
        DiskGone => {
            disk(it).standing = "out".into();
            disk(it).is_absent = true;
        }
        DiskFull => disk(it).health.get_or_insert_default().is_full = true,
        ClassLost => disk(it).lost_class = Some("ONEZONE_IA".into()),
        TooFewDisksUsed => disk(it).weight_bytes = 0,
        CodeDoesNotFit => erasure_code(it).lacks_disks = true,
        CodeRetired => erasure_code(it).is_current = false,
        CodeOutgrown => erasure_code(it).is_outgrown = true,
        ReplicationFailing => {
            let link = link(it);
            (link.state, link.error) = (LinkState::Failing, why);
        }
        ReplicationStalled => copy(it).idle_ms = LONG,
        ReplicationBehind => link(it).lag_ms = Some(LONG),
        ReplicationPaused => link(it).state = LinkState::Paused,
        ReplicationKeysFailing => link(it).parked_keys = 1,
        ReplicationIncomplete => copy(it).faults.missing_keys = 1,
        ReplicationKeysDiffer => {
            let link = link(it);
            link.remote = "peer-site".into();
            link.evidence.as_mut().unwrap().extra_keys = 1;
        }
        ReplicationGap => copy(it).gap_ms = Some(1),
        ReplicationDeletesWithheld => copy(it).withholds_deletes = true,
        ReplicationCheckOverdue => copy(it).unchecked_ms = LONG,
        ReplicationUnchecked => it.bucket_replication_error = why,
        ReplicationSiteTooOld => link(it).error = Some(SiteTooOld.to_string()),
        ReplicationHandingOver => primary(it).role = BucketRoleKind::HandingOver,
        ReplicationUnsent => primary(it).role = BucketRoleKind::Deposed,
        ReplicationTwoPrimaries => primary(it).is_contested = true,
        ReplicationPrimarySilent => {
            let bucket = primary(it);
            (bucket.role, bucket.silent_ms) = (BucketRoleKind::Secondary, Some(LONG));
        }
        SiteInvited => site(it).role = SiteRole::Invited,
        SiteFailing => site(it).error = why,
        SiteRolledBack => site(it).is_rolled_back = true,
        SiteCheckOverdue => site(it).age_ms = Some(LONG),
        SiteConflict => site_difference(it, SiteDifferenceKind::Conflict),
        SiteChanged => site_difference(it, SiteDifferenceKind::Changed),
        SiteReplaced => {
            site_difference(it, SiteDifferenceKind::Own);
            it.site.as_mut().unwrap().differences[0]
                .name
                .insert_str(0, "replaced/");
        }
        SiteRefused => site_difference(it, SiteDifferenceKind::Refused),
        SiteBucketsClosed => site_difference(it, SiteDifferenceKind::Closed),
        SiteBucketsUnsent => site_difference(it, SiteDifferenceKind::Own),
        FeedFailing => subscription(it).last_error = why,
        FeedBehind => subscription(it).lag_ms = LONG,
        FeedGap => subscription(it).last_gap_ms = Some(1),
        ImportWaiting => import(it, "ready").failed = 0,
        ImportBlocked => import(it, "ready").error = why,
        ImportItemsFailed => import(it, "ready").failed = 1,
        ImportFailing => import(it, "copying").error = why,
        SnapshotNotFinal => snapshots(it).snapshots[0].is_final = false,
        SnapshotScheduleLate => snapshots(it).next_ms = Some(1),
        SnapshotScheduleBlocked => snapshots(it).obstacle = why,
        SnapshotRecoveryHold => snapshots(it).has_recovery_hold = true,
        SnapshotVersionsPileUp => snapshots(it).expires_older_versions = false,
        JobStalled => job(it, "rewrite", "bucket photos", STALLED_UNIT, error),
        CloneRunning => clone(it, "running").error = None,
        CloneWaiting => clone(it, "running").error = why,
        CloneIncomplete => clone(it, "incomplete").error = why,
        NodeMoving => {
            let mut process = ringfort_wire::message::ProcessState {
                name: "n2".into(),
                ..Default::default()
            };
            process.report.arrival = Some("n2 needs a majority".into());
            it.processes.push(process);
        }
        NodeSilent => die(it, 2, "down"),
        NodeOut => it.nodes[1].watch.standing = "out".into(),
        NodeInMaintenance => it.nodes[1].watch.standing = "maintenance".into(),
        NodeMissed => it.nodes[1].watch.condition = Some("suspect".into()),
        NodeReturning => it.nodes[1].watch.condition = Some("returning".into()),
        NodeFlaps => {
            cause(NodeReturning, it, error);
            it.nodes[1].watch.flaps = 3;
        }
        NotReady => it.is_ready = false,
        AddressOfAnotherCluster => {
            it.nodes[2].error = Some(format!("unreachable: {AnotherCluster}"))
        }
        CalledByAnotherCluster => it.foreign_caller = Some([127, 0, 0, 2].into()),
        ControlWithoutMajority => it.control.answering.truncate(1),
        ControlWithoutMargin => it.control.answering.truncate(2),
        ControlLost => it.control.lost.push("n3".into()),
        ControlEven => it.control.members.truncate(2),
        ControlAlone => it.control.members.truncate(1),
        ControlInOneZone => {
            it.nodes.push(node(4));
            it.nodes[3].zone = "b".into();
        }
        RecoveryPending => it.control.recovering.push("n3".into()),
        RestorePending => {
            it.nodes[0].disks[0].fault = Some(ringfort_wire::message::DiskFault::Restored)
        }
        RestoreMerging => {
            it.nodes[0].disks[0].fault = Some(ringfort_wire::message::DiskFault::Merging)
        }
        CopyNotRestored => it.nodes[0].disks[0].recovery.push(
            ringfort_wire::message::DiskNote::CopyNotRestored
                .line()
                .into(),
        ),
        PerhapsDeleted => it.nodes[0].disks[0].recovery.push(
            ringfort_wire::message::DiskNote::PerhapsDeleted
                .line()
                .into(),
        ),
        TooFewZones => it.nodes[0].zone = "a".into(),
        LayoutBehind => it.nodes[1].layout_version = Some(6),
        MovesPaused => it.replication.is_balancing_paused = true,
        ReleasesMixed => it.nodes[1].release = Some("1.1.0".into()),
        ClocksAstray => it.nodes[1].watch.clock_ahead_ms = Some(900),
        HorizonAhead => it.nodes[1].watch.horizon_ahead_ms = LONG,
        GarbageWaits => {
            let garbage = it.nodes[0].garbage.get_or_insert_default();
            garbage.partitions_waiting = 1;
        }
        DisksUnused => {
            it.nodes.push(node(4));
            (disk(it).weight_bytes, disk(it).partitions) = (0, 0);
        }
        DiskUnderweight => {
            disk(it).weight_bytes /= 2;
            super::plans::add_layout(it);
        }
        DiskNearlyFull => disk(it).free_bytes = 1,
        DiskSlow => disk(it).health.get_or_insert_default().slow_since_ms = Some(1),
        AuditTargetFailing => job(it, AUDIT_JOB, "siem", STALLED_UNIT, error),
        SettingsConflict => job(it, ringfort_jobs::report::PROTECTIONS_JOB, "", "", error),
        CompressionWaits => {
            it.features.level = 6;
            it.protections
                .insert("default-compression".into(), "on".into());
        }
        StaleSecret => job(
            it,
            ringfort_jobs::report::STALE_SECRET_JOB,
            "setup.yaml",
            "",
            error,
        ),
        DiskLagging => lag(it, true),
        LinkLagging => lag(it, false),
        ProcessorsBusy => {
            lag(it, false);
            let caller = it.processes.last_mut().unwrap();
            caller.name = "busy".into();
            caller.report.mark_short_of_cpu();
        }
        LogFailing => job(it, LOG_JOB, "", STALLED_UNIT, error),
        LogLinesDropped => job(it, LOG_JOB, "", "lines", error),
        KmsKeyNotExported => master_key(it).is_exported = false,
        DeletionsHeld => it.deletion_hold = Some(ringfort_admin_api::hold::HoldEvidence::BootedPin),
        BackupPinned => it.pins.push(pin(PinState::Held)),
        BackupPinOverdue => {
            it.at_ms += 1;
            it.pins.push(PinStatus {
                until_ms: 0,
                ..pin(PinState::Held)
            });
        }
        BackupPinEnded => it.pins.push(pin(PinState::Expired)),
        KmsKeyNotCopied => master_key(it).missing_on.push("n2".into()),
        KmsKeyBesideData => master_key(it).shares_device = true,
        KmsFilesDiffer => {
            gateway_keys(it).key_file = Some("old".into());
            gateway_keys(it).key_file = Some("new".into());
        }
        MasterKeyBuiltIn => {
            master_key(it).key.source = KmsSource::BuiltIn;
            keys(it).list.preferred_source = KmsSource::Vault;
        }
        SecretOnDisk => keys(it).secrets_on_disk.push("admin-token".into()),
        VaultToken => gateway_keys(it).token_error = why,
        ProviderUnusable => people(it).unreachable_issuer = Some("https://idp.example".into()),
        DirectoryUnchecked => people(it).check_error = why,
        PeopleMissing => people(it)
            .people
            .iter_mut()
            .for_each(|it| it.is_missing = true),
        PeopleGroupsUnconfirmed => people(it).people[0].has_unconfirmed_group = true,
        PeopleKeysPausing => people(it).people[0].is_unconfirmed = true,
        // Only a feature that forgets its finding causes this one, so no evidence does.
        ClaimUnmet => {}
    }
}

fn with(codes: &[FindingCode], error: &str) -> ClusterStatus {
    let mut status = healthy();
    for code in codes {
        cause(*code, &mut status, error);
    }
    status
}

fn find(report: &Diagnosis, code: FindingCode) -> &Finding {
    let found = report.findings.iter().find(|it| it.code == code);
    found.into_iter().for_each(super::steps::check_steps);
    found.unwrap_or_else(|| panic!("no {code:?} in {:#?}", report.findings))
}

fn root_of(status: &ClusterStatus, code: FindingCode) -> Option<FindingCode> {
    let root = find(&report(status), code).caused_by.clone()?;
    FindingCode::from_name(&root.code)
}

#[test]
fn every_finding_comes_from_its_evidence() {
    assert_eq!(report(&healthy()).findings, []);
    for &code in FindingCode::ALL {
        assert_eq!(FindingCode::from_name(code.name()), Some(code));
        let mut report = report(&with(&[code], "it broke"));
        if code == ClaimUnmet {
            report.claims.last_mut().unwrap().state = ClaimState::Broken;
            report = conclude(report);
        }
        let finding = find(&report, code);
        assert!(finding.remedy.ends_with('.'), "{finding:?}");
        let unmet = report.claims.iter().filter(|it| it.needs_action());
        let mut kinds = Vec::from_iter(unmet.map(|it| it.kind));
        kinds.dedup();
        let wanted = finding.is_problem.then_some(code.definition().claim);
        assert_eq!(kinds, wanted.as_slice(), "{code:?}");
    }
}

#[test]
fn only_a_nodes_own_figures_clear_its_disk() {
    let clears = |it: &ClusterStatus| {
        find(&report(it), LinkLagging)
            .what
            .contains("not its disks")
    };
    let mut status = with(&[LinkLagging], "");
    let nodes = status.nodes.iter();
    status
        .processes
        .extend(nodes.map(|it| ringfort_wire::message::ProcessState {
            name: it.name.clone(),
            ..Default::default()
        }));
    assert!(!clears(&status));
    process(&mut status).report.latencies.push(DiskLatency {
        disk: DiskId::from_u128(1),
        kind: "write".into(),
        is_at_node: true,
        calls: 9,
        slow_calls: 0,
        total_us: 9_000,
    });
    assert!(clears(&status));
    // The slow calls may be from before the node's restart.
    let mut restarted = status.clone();
    restarted.nodes[0].uptime_s = Some(10);
    assert!(!clears(&restarted));

    // The caller's nine calls may be the slow ones among these.
    let own = &mut status.processes.last_mut().unwrap().report.latencies[0];
    (own.calls, own.total_us) = (300, 3_000_000);
    assert!(clears(&status));
    status.processes.last_mut().unwrap().report.latencies[0].slow_calls = 9;
    let findings = report(&status).findings;
    assert!(findings.iter().all(|it| it.code != LinkLagging));
}

#[test]
fn load_is_not_reported_as_a_fault() {
    for (load, fault) in [(ProcessorsBusy, LinkLagging), (Overloaded, RequestsFailing)] {
        let findings = diagnose(&with(&[load], ""));
        assert!(findings.iter().any(|it| it.code == load));
        assert!(findings.iter().all(|it| it.code != fault));
    }

    let mut status = with(&[Overloaded], "");
    assert!(find(&report(&status), Overloaded).is_problem);
    let s3 = status.processes.last_mut().unwrap().report.s3.as_mut();
    s3.unwrap().reads.as_mut().unwrap().succeeded = 1_000;
    assert!(!find(&report(&status), Overloaded).is_problem);
}

#[test]
fn the_table_lists_every_cause_that_evidence_names() {
    for (at, &one) in FindingCode::ALL.iter().enumerate() {
        for &other in &FindingCode::ALL[at..] {
            for finding in diagnose(&with(&[one, other], "it broke")) {
                let Some(named) = &finding.caused_by else {
                    continue;
                };
                let row = FindingCode::from_name(&finding.code).unwrap().definition();
                let lists = |rule: &CauseRule| match rule {
                    CauseRule::Named(codes) => codes.iter().any(|it| named.code == *it),
                    _ => false,
                };
                assert!(row.causes.iter().any(lists), "{finding:?}");
            }
        }
    }
}

/// The errors are spelled out, because earlier releases have stored them so.
#[test]
fn a_failure_follows_only_from_the_outage_that_caused_it() {
    for (error, root) in [
        (
            "cannot read the catalog: not enough replicas: 1 of 3",
            Some(PartitionsWithoutQuorum),
        ),
        ("the disks are full", Some(DiskFull)),
        ("the remote store is unavailable", None),
    ] {
        for code in [
            TierFailing,
            ReplicationFailing,
            FeedFailing,
            ImportFailing,
            JobStalled,
        ] {
            assert!(code.definition().causes.contains(&CauseRule::Failure));
            assert_eq!(root_of(&with(&[code], error), code), None);
            let mut status = with(&[code, PartitionsWithoutQuorum, DiskFull], error);
            assert_eq!(root_of(&status, code), root, "{code:?}");
            // A pairing that works explains nothing about its links.
            site(&mut status).error = None;
            for link in &mut status.bucket_replication {
                link.remote = SITE_REMOTE.into();
            }
            assert_eq!(root_of(&status, code), root, "{code:?}");
        }
    }
}

#[test]
fn a_stall_follows_only_from_the_feature_of_its_item() {
    let features = [
        TierFailing,
        ReplicationFailing,
        SiteFailing,
        FeedFailing,
        ImportFailing,
        DirectoryUnchecked,
    ];
    let undelivered = "cannot deliver events of photos: 500";
    for (item, error, root) in [
        ("link photos/dr/photos", "", Some(ReplicationFailing)),
        (
            "transfers of photos/dr/photos",
            "",
            Some(ReplicationFailing),
        ),
        ("check of photos/dr/photos", "", Some(ReplicationFailing)),
        ("link videos/dr/photos", "", None),
        ("the directory", "", Some(DirectoryUnchecked)),
        (
            "subscription replicate/dr/photos of log 1",
            undelivered,
            Some(ReplicationFailing),
        ),
        (
            "subscription notify/hook of log 1",
            undelivered,
            Some(FeedFailing),
        ),
        ("subscription notify/other of log 1", undelivered, None),
        ("the other site", "", Some(SiteFailing)),
        ("tier GLACIER", "", Some(TierFailing)),
        ("import photos", "", Some(ImportFailing)),
        ("bucket photos", "the tier GLACIER: 500", Some(TierFailing)),
        // The import has the same name.
        ("bucket photos", "", None),
    ] {
        assert!(ItemName::parse(item).is_none_or(|it| it.to_string() == item));
        let mut status = with(&features, "it broke");
        job(&mut status, "any", item, STALLED_UNIT, error);
        assert_eq!(root_of(&status, JobStalled), root, "{item}");
    }
}

#[test]
fn a_recorded_cause_chooses_the_remedy() {
    for (code, error, words) in [
        (
            JobStalled,
            "its current step neither moves data nor fails",
            "Restart g1",
        ),
        (
            ReplicationFailing,
            "the remote store answered 404 NoSuchBucket: gone",
            "replication repair",
        ),
        (
            ReplicationFailing,
            "versioning is no longer enabled at the destination",
            "replication repair",
        ),
        (ReplicationFailing, "it broke", "remote test"),
        (
            ReplicationFailing,
            "the tier GLACIER: the remote store answered 404 NoSuchBucket: gone",
            "remote test",
        ),
    ] {
        let report = report(&with(&[code], error));
        assert!(find(&report, code).remedy.contains(words), "{error}");
    }
}

#[test]
fn the_code_of_another_release_passes_through() {
    let json = serde_json::to_string(&report(&with(&[NodeSilent], ""))).unwrap();
    let json = json.replace("node-silent", "node-asleep");
    let read = conclude(serde_json::from_str(&json).unwrap());
    assert_eq!(read.findings[0].code, "node-asleep");
    assert_eq!(serde_json::to_string(&read).unwrap(), json);
}

#[test]
fn a_pinned_store_with_holes_is_restored_before_any_recovery() {
    let layout = ringfort_ring::layout::Layout::new(ringfort_ring::id::ClusterId::from_u128(1), 1);
    let step = crate::planner::salvage(&layout, "");
    let mut status = healthy();
    status.stranded = Some(ringfort_admin_api::redundancy::Stranded {
        count: 1,
        finding: crate::problem(PartitionsWithoutQuorum, "", String::new(), step),
        missing: std::collections::BTreeSet::new(),
    });
    for (state, has_booted, first) in [
        (PinState::Released, false, "unsafe-recover"),
        (PinState::Held, false, "unsafe-recover"),
        (PinState::Held, true, "cluster restore"),
    ] {
        status.deletion_hold =
            has_booted.then_some(ringfort_admin_api::hold::HoldEvidence::BootedPin);
        status.pins = vec![pin(state)];
        let report = report(&status);
        let finding = find(&report, PartitionsWithoutQuorum);
        assert!(finding.steps[0].text.contains(first), "{finding:?}");
    }
}
