//! The deletion hold keeps lifecycle rules and tiers from deleting.

use super::*;
use ringfort_admin_api::backup_pin::{DeleteBackupPin, PinRequest, PostBackupPin};
use ringfort_admin_api::health::GetDiagnosis;
use ringfort_admin_api::hold::{PostJobsRelease, ReleaseRequest};
use ringfort_admin_api::snapshot::{PutSnapshotSchedule, SnapshotSchedule};
use ringfort_ring::id::{PartitionId, Shard};
use ringfort_ring::placement::partition_of_shard;
use ringfort_tests::whole::hold;
use ringfort_tests::whole::network::Weather;
use ringfort_tests::whole::obedient::Obedient;
use ringfort_types::id::BucketId;

impl Store {
    /// Stores an older version in the tier, with a rule that [`Self::pass_a_day`] makes due.
    async fn put_expiring(&self, key: &str) -> Version {
        const RULE: &str = "<NoncurrentVersionExpiration><NoncurrentDays>100</NoncurrentDays></NoncurrentVersionExpiration>";
        let version = self.put_in_tier(key, CHUNKED).await;
        self.put(key, 100, &[]).await;
        self.set_rules("bucket", &[("due", RULE)]).await;
        version
    }

    async fn pass_a_day(&self) {
        self.cluster.set_clocks(86_400_000);
        pass_seconds(SHORT_DAY_S).await;
    }

    /// What `doctor` says about the hold.
    async fn hold_finding(&self) -> Option<String> {
        let report = self.cluster.admin(0).call(GetDiagnosis {}).await.unwrap();
        let mut findings = report.findings.into_iter();
        findings
            .find(|it| it.code == "deletions-held")
            .map(|it| it.what)
    }
}

#[test]
fn rules_wait_for_a_release_of_this_era_that_covers_all_that_is_due() {
    on_store(SHORT_DAY_S, async |store| {
        let cluster = &store.cluster;
        let saved = store.put_expiring("due/saved").await;
        let expired = store.put_expiring("due/expired").await;

        // The second backup knows of a release, which must not count for its restore.
        hold::begin(cluster).await.unwrap();
        let earlier = hold::ask(cluster, Some(0)).await.unwrap();
        assert!(!earlier.is_held);
        hold::begin(cluster).await.unwrap();
        let body = ReleaseRequest {
            era: Some(earlier.era),
            up_to: Some(9),
            ..ReleaseRequest::default()
        };
        assert!(
            cluster
                .admin(0)
                .call(PostJobsRelease { body })
                .await
                .is_err()
        );

        store.pass_a_day().await;
        for up_to in [None, Some(1)] {
            let preview = hold::ask(cluster, up_to).await.unwrap();
            assert_eq!((preview.is_held, preview.total()), (true, 2));
        }
        assert!(
            store
                .hold_finding()
                .await
                .unwrap()
                .contains("2 older versions in bucket")
        );
        store.check(&expired).await;

        let line = format!("{}&legal-hold", saved.line("PUT"));
        store
            .send(&line, &[], "<LegalHold><Status>ON</Status></LegalHold>")
            .await;
        assert!(!hold::ask(cluster, Some(2)).await.unwrap().is_held);
        until("an expiry", async || store.remote.keys().len() == 1).await;
        store.check(&saved).await;
        assert_eq!(store.hold_finding().await, None);
    });
}

#[test]
fn a_tier_keeps_its_garbage_until_the_release() {
    on_store(LONG_DAY_S, async |store| {
        hold::begin(&store.cluster).await.unwrap();
        let version = store.put_in_tier("k", CHUNKED).await;
        store.delete(&version).await;
        assert_eq!(store.ask("GET /bucket/k", &[]).await.status(), 404);
        pass_seconds(15).await;
        assert_eq!(store.remote.keys().len(), 1);

        store.tiers().set_draining(TIER, true).await.unwrap();
        store.await_error("ringfort jobs release").await;
        hold::release(&store.cluster).await.unwrap();
        store.await_empty_tier().await;
    });
}

#[test]
fn one_node_that_starts_with_a_pin_holds_all_deletions_until_unpin() {
    on_store(SHORT_DAY_S, async |store| {
        let admin = store.cluster.admin(0);
        let late = store.put_in_tier("late", 100).await;
        let late_put = store.remote.objects.lock().clone();
        store.delete(&late).await;
        store.await_empty_tier().await;
        let version = store.put_expiring("due").await;

        let body = PinRequest { for_s: 3_600 };
        admin.call(PostBackupPin { body }).await.unwrap();
        assert_eq!(store.hold_finding().await, None);
        store.cluster.machines[2].lock().crash(true);
        store.cluster.start_nodes().unwrap();
        pass_seconds(10).await;

        store.remote.objects.lock().extend(late_put);
        store.pass_a_day().await;
        store.scan().await;
        store.check(&version).await;
        assert_eq!(store.remote.keys().len(), 2);
        assert!(store.hold_finding().await.unwrap().contains("pinned"));
        assert!(
            hold::ask(&store.cluster, Some(9))
                .await
                .unwrap()
                .is_held_by_pin
        );

        admin.call(DeleteBackupPin {}).await.unwrap();
        store.await_empty_tier().await;
    });
}

#[test]
fn the_preview_counts_a_version_that_only_surplus_snapshots_protect() {
    on_store(SHORT_DAY_S, async |store| {
        hold::begin(&store.cluster).await.unwrap();
        let name = "bucket".to_owned();
        let body = SnapshotSchedule {
            every_seconds: 10,
            keep: 1,
        };
        let admin = store.cluster.admin(0);
        admin
            .call(PutSnapshotSchedule { name, body })
            .await
            .unwrap();
        // A version from before the first snapshot has no stamp, so the bucket's own recovery hold would protect it.
        pass_seconds(8).await;
        store.put("due", 200, &[]).await;
        pass_seconds(12).await;
        store.put_expiring("due").await;
        pass_seconds(10).await;
        store.pass_a_day().await;
        let finding = store.hold_finding().await.unwrap();
        assert!(finding.contains("2 older versions"), "{finding}");
    });
}

#[test]
fn the_pages_of_a_long_preview_add_up() {
    on_store(SHORT_DAY_S, async |store| {
        hold::begin(&store.cluster).await.unwrap();
        for number in 0..12 {
            let bucket = format!("bucket-{number}");
            store.send(&format!("PUT /{bucket}"), &[], "").await;
            store.send(&format!("PUT /{bucket}/k"), &[], "x").await;
            let rule = ("k", "<Expiration><Days>1</Days></Expiration>");
            store.set_rules(&bucket, &[rule]).await;
        }
        store.pass_a_day().await;
        store.cluster.world.network.set_weather(Weather {
            late_permille: 1_000,
            late_max_ms: 200,
            lost_permille: 0,
        });

        let body = ReleaseRequest {
            up_to: Some(11),
            ..ReleaseRequest::default()
        };
        let first = store
            .cluster
            .admin(0)
            .call(PostJobsRelease { body })
            .await
            .unwrap();
        assert!(first.next.is_some() && first.is_held);
        for (up_to, is_held) in [(11, true), (12, false)] {
            let all = hold::ask(&store.cluster, Some(up_to)).await.unwrap();
            assert_eq!((all.total(), all.is_held), (12, is_held));
        }
    });
}

/// Stops two nodes that share a partition, but that the catalog and the control set can do without.
fn break_a_quorum(cluster: &Cluster) {
    let layout = cluster.layout().unwrap();
    let count = layout.standard_partitions();
    let nodes_of = |partition| {
        let holders = layout.row(partition).unwrap().holders();
        let nodes = holders.map(|it| layout.disks[usize::from(it.disk)].node);
        Vec::from_iter(nodes.map(|it| layout.nodes[usize::from(it)].id))
    };
    let catalog = nodes_of(partition_of_shard(BucketId::SYSTEM.0, Shard(0), count));
    let (control, _) = layout.control_ids();
    let mut pairs = (0..count).map(|it| nodes_of(PartitionId(it)).split_off(1));
    let pair = pairs.find(|pair| {
        pair.iter().any(|it| !catalog.contains(it))
            && (control.len() > 3 || pair.iter().any(|it| !control.contains(it)))
    });
    let pair = pair.unwrap();
    for at in 0..cluster.machines.len() {
        let mut machine = cluster.machines[at].lock();
        if pair.contains(&machine.id) {
            machine.crash(true);
        }
    }
}

#[test]
fn an_unreadable_bucket_blocks_the_release_until_the_operator_names_it() {
    let settings = Settings {
        nodes: 5,
        ..Settings::calm()
    };
    on_store_with(1, settings, LONG_DAY_S, async |store| {
        store.put_expiring("due").await;
        hold::begin(&store.cluster).await.unwrap();
        pass_seconds(10).await;
        break_a_quorum(&store.cluster);

        let mut operator = Obedient::new(&store.cluster);
        let refusal = operator
            .run("ringfort jobs release --uncounted other")
            .await
            .unwrap_err();
        assert!(refusal.contains("`--uncounted bucket`"), "{refusal}");

        let preview = operator
            .run("ringfort jobs release --dry-run --uncounted bucket")
            .await
            .unwrap();
        assert!(preview.starts_with("Save what you need"), "{preview}");
        let command = preview.split('`').nth(1).unwrap();
        let said = operator.run(command).await.unwrap();
        assert!(said.contains("Deletions are released"), "{said}");
    });
}
