//! Damaged disks leave no majority, and the operator runs the command that `doctor` prints.

use super::*;
use crate::advice::regain_quorum;
use ringfort_ring::id::Epoch;
use ringfort_tests::whole::extraction::{self, all_keys, copy_disks};
use ringfort_tests::whole::obedient::Obedient;
use ringfort_types::id::{ObjectKey, RowKey};

/// Ends all identities of these machines' disks at once, as a start does after damage that nothing names.
async fn damage(cluster: &Cluster, machines: &[usize]) {
    let layout = cluster.layout().unwrap();
    let joined = Epoch(layout.version);
    let mut commits = Vec::new();
    for machine in machines {
        for partition in (0..layout.partition_count()).map(PartitionId) {
            commits.push(engine(cluster, *machine).submit(Mutation::Lost { partition, joined }));
        }
    }
    for commit in commits {
        commit.await.unwrap();
    }
}

/// The command of a first step that gives up data, if `doctor` prints one.
async fn printed_command(cluster: &Cluster) -> Option<String> {
    let report = Obedient::new(cluster).doctor().await.unwrap();
    let mut first = report.findings.iter().filter_map(|it| it.steps.first());
    first.find(|it| it.gives_up_data)?.command.clone()
}

async fn create_key(cluster: &Cluster, name: &str) -> String {
    let key = NewKey {
        id: None,
        secret: None,
        name: name.into(),
        role: Role::Admin,
        buckets: None,
        owner: None,
    };
    catalog(cluster).create_key(key).await.unwrap().id.clone()
}

#[test]
fn an_intact_majority_refills_a_damaged_disk_without_a_command() {
    on_cluster_with(1, of(3, "2+1"), async |cluster| {
        fill(&cluster).await;
        let before = served(&cluster).await;
        damage(&cluster, &[0]).await;
        assert_eq!(printed_command(&cluster).await, None);
        assert_eq!(served(&cluster).await, before);
        sleep(Duration::from_secs(5)).await;
        await_rest(&cluster, false).await.unwrap();
        cluster.machines[1].lock().crash(true);
        assert_eq!(served(&cluster).await, before);
    });
}

#[test]
fn the_printed_command_brings_everything_back() {
    for (nodes, code, damaged) in [(3, "2+1", &[0, 1, 2][..]), (4, "", &[0, 1])] {
        on_cluster_with(2, of(nodes, code), async move |cluster| {
            fill(&cluster).await;
            let before = served(&cluster).await;
            // The second round damages members that the first has placed.
            for _ in 0..2 {
                damage(&cluster, damaged).await;
                sleep(Duration::from_secs(10)).await;
                let report = cluster.admin(0).call(GetDiagnosis {}).await.unwrap();
                assert!(report.findings.iter().all(|it| it.code != "not-ready"));
                let preview = regain_quorum(&cluster).await.unwrap().unwrap();
                let warnings = preview.salvage_warnings.join("; ");
                assert!(warnings.contains("roll back") && warnings.contains("locks"));
                assert_eq!(
                    warnings.contains("versioning"),
                    warnings.contains("buckets")
                );
                assert_eq!(served(&cluster).await, before);
                await_rest(&cluster, false).await.unwrap();
            }
        });
    }
}

/// The damaged disk is needed for every fragment, so it must keep its data although a refill has been planned.
#[test]
fn a_damaged_disk_keeps_its_data_while_another_is_down() {
    on_cluster_with(3, of(3, "2+1"), async |cluster| {
        fill(&cluster).await;
        let before = served(&cluster).await;
        await_rest(&cluster, false).await.unwrap();
        let held = engine(&cluster, 0).stats();
        cluster.machines[2].lock().crash(true);
        damage(&cluster, &[0]).await;
        sleep(Duration::from_secs(20)).await;
        let kept = engine(&cluster, 0).stats();
        assert!(kept.rows >= held.rows && kept.chunks > 0);
        assert_eq!(printed_command(&cluster).await, None);

        damage(&cluster, &[1]).await;
        let mut wanted = RecoveryOptions::default();
        let why = recover(&cluster, wanted.clone()).await.unwrap_err();
        assert!(why.contains("bring it back, or add --give-up"), "{why}");
        wanted.nodes.insert(cluster.machines[2].lock().id);
        recover(&cluster, wanted).await.unwrap();
        await_service(&cluster).await.unwrap();
        assert_eq!(served(&cluster).await, before);
    });
}

#[test]
fn a_hidden_revocation_does_not_make_a_key_work_again() {
    on_cluster(4, async |cluster| {
        fill(&cluster).await;
        let kept = create_key(&cluster, "kept").await;
        let revoked = create_key(&cluster, "revoked").await;
        await_rest(&cluster, false).await.unwrap();
        let name = format!("key/{revoked}");
        let key = RowKey::object(BucketId::SYSTEM, ObjectKey::parse(name.clone()).unwrap());
        let disk = engine(&cluster, 0);
        let row = disk.row(&key).unwrap().unwrap();
        let revived = Mutation::Row {
            body: disk.body(&row).await.unwrap(),
            partition: row.partition,
            epoch: disk.partition(row.partition).epoch,
            key,
            ballot: row.ballot,
            state: row.state,
        };
        catalog(&cluster).delete_key(&revoked).await.unwrap();
        drop_tombstones(&cluster).await;
        let deleted = create_key(&cluster, "deleted").await;
        catalog(&cluster).delete_key(&deleted).await.unwrap();
        damage(&cluster, &[0, 1]).await;
        disk.submit(revived).await.unwrap();

        let listed = regain_quorum(&cluster).await.unwrap().unwrap().access_keys;
        assert!(listed.contains(&kept) && listed.contains(&revoked) && !listed.contains(&deleted));
        let catalog = catalog(&cluster);
        assert_eq!(catalog.unconfirmed().await.unwrap(), [name.as_str()]);
        assert!(catalog.access_key(&revoked).await.unwrap().is_none());
        assert!(catalog.access_key(&kept).await.unwrap().is_some());
        let report = cluster.admin(0).call(GetDiagnosis {}).await.unwrap();
        assert!(
            report
                .findings
                .iter()
                .any(|it| it.code == "perhaps-deleted")
        );
        // The finding's remedy lists the key.
        let recoverer = recoverer(&cluster, 0).unwrap();
        assert!(recoverer.look(&options()).await.unwrap().is_done);
    });
}

#[test]
fn the_objects_of_a_vanished_bucket_can_still_be_extracted() {
    on_cluster(6, async |cluster| {
        fill(&cluster).await;
        damage(&cluster, &[0, 1, 2]).await;
        // Enabling versioning has raised this bucket's generation, as a removal would.
        for machine in 0..3 {
            let name = ObjectKey::parse("bucket/versioned").unwrap();
            let key = RowKey::object(BucketId::SYSTEM, name);
            let disk = engine(&cluster, machine);
            let ballot = disk.row(&key).unwrap().unwrap().ballot;
            disk.submit(Mutation::DropRow { key, ballot })
                .await
                .unwrap();
        }
        let warnings = regain_quorum(&cluster)
            .await
            .unwrap()
            .unwrap()
            .salvage_warnings;
        assert!(warnings.concat().contains("`ringfort extract`"));
        let buckets = catalog(&cluster).list_buckets().await.unwrap();
        assert!(buckets.iter().all(|it| it.name.as_str() != "versioned"));
        let report = cluster.admin(0).call(GetDiagnosis {}).await.unwrap();
        let mut problems = report.findings.iter().filter(|it| it.is_problem);
        assert!(problems.any(|it| it.code == "bucket-vanished"));

        // Without the hold, garbage collection has time to delete both rows and chunks.
        ringfort_tests::whole::hold::release(&cluster)
            .await
            .unwrap();
        sleep(Duration::from_secs(150)).await;
        let disks = copy_disks(&cluster);
        let extracted = extraction::run(&cluster, &disks, all_keys(&cluster)).await;
        assert_eq!(extracted.unwrap().summary.objects, 15);
    });
}

/// A member is rolled back just as the salvage begins. Too few disks are left to refill it, so the layout never records that.
#[test]
fn a_salvage_reads_no_unconfirmed_disk() {
    on_cluster(7, async |cluster| {
        fill(&cluster).await;
        let old = Backup::snapshot(&cluster, 1).unwrap();
        cluster.machines[1].lock().crash(true);
        cluster.machines[1].lock().start().unwrap();
        sleep(Duration::from_secs(10)).await;

        cluster.machines[2].lock().crash(true);
        damage(&cluster, &[0]).await;
        let mut wanted = RecoveryOptions::default();
        wanted.nodes.insert(cluster.machines[2].lock().id);
        let roll_back = async {
            while cluster.layout().unwrap().era.0 == 0 {
                sleep(Duration::from_millis(1)).await;
            }
            old.roll_back(&cluster).unwrap();
            cluster.machines[1].lock().start().unwrap();
        };
        tokio::join!(
            async { recover(&cluster, wanted).await.unwrap() },
            roll_back
        );
        sleep(Duration::from_secs(60)).await;
        let joined = engine(&cluster, 0).partition(PartitionId(0)).joined;
        assert!(!ringfort_ring::restore::merges(joined));
    });
}
