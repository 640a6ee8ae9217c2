//! What the admin API says about redundancy and moves is what the disks really hold.

use super::{RESERVE_BYTES, Store};
use ringfort_admin_api::change::{ChangeRequest, PostLayoutChange, PostLayoutPlan, WantedChange};
use ringfort_admin_api::health::GetDiagnosis;
use ringfort_admin_api::message::{ClusterStatus, GetStatus};
use ringfort_doctor::moves::{MoveGoal, MoveVerdict};
use ringfort_engine::disk::Disk as _;
use ringfort_ring::piece::Piece;
use ringfort_tests::whole::calm::{on_cluster, on_cluster_with, on_coded_cluster};
use ringfort_tests::whole::settings::{DISK_BYTES, Settings};
use ringfort_types::id::{ChunkId, ObjectKey, RowKey};
use ringfort_types::manifest::KeyState;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

impl Store {
    async fn status(&self) -> ClusterStatus {
        self.cluster.admin(0).call(GetStatus {}).await.unwrap()
    }

    async fn until_status(&self, what: &str, holds: impl Fn(&ClusterStatus) -> bool) {
        for _ in 0..200 {
            if holds(&self.status().await) {
                return;
            }
            sleep(Duration::from_secs(1)).await;
        }
        panic!("never: {what}: {:?}", self.status().await.replication);
    }

    async fn problems(&self) -> Vec<String> {
        let report = self.cluster.admin(0).call(GetDiagnosis {}).await.unwrap();
        let problems = report.findings.into_iter().filter(|it| it.is_problem);
        problems.map(|it| it.code).collect()
    }

    /// Does what `layout apply --drain DISK --wait` does.
    async fn drain_and_wait(&self, machine: usize) -> Result<(), String> {
        let (admin, what) = (
            self.cluster.admin(0),
            self.engine(machine).disk_id().to_string(),
        );
        let changes = [WantedChange::Drain { what }];
        let body = ChangeRequest {
            changes: changes.to_vec(),
            ..ChangeRequest::default()
        };
        let changed = admin.call(PostLayoutChange { body }).await.unwrap();
        let (goal, began) = (
            MoveGoal {
                changes: &changes,
                version: changed.version,
                nodes_out: &changed.nodes_out,
            },
            Instant::now(),
        );
        loop {
            let body = ChangeRequest::default();
            let plan = admin.call(PostLayoutPlan { body }).await.unwrap();
            match goal.judge(&plan, &self.status().await) {
                MoveVerdict::Done => return Ok(()),
                MoveVerdict::Blocked { why, .. } if began.elapsed().as_secs() > 100 => {
                    return Err(why);
                }
                _ => sleep(Duration::from_secs(2)).await,
            }
        }
    }

    /// The first chunk of the first object.
    async fn first_chunk(&self) -> ChunkId {
        let gateway = Arc::clone(
            &self.cluster.gateways.0[0]
                .lock()
                .running
                .as_ref()
                .unwrap()
                .1,
        );
        let name = ringfort_s3::names::BucketName::parse("coded").unwrap();
        let bucket = gateway.catalog().bucket_fresh(&name).await;
        let bucket = bucket.unwrap().unwrap().reference;
        let row = RowKey::object(bucket.id, ObjectKey::parse("0").unwrap());
        let read = gateway
            .coordinator()
            .read::<KeyState>(bucket, &row, false)
            .await;
        let head = read.unwrap().state.unwrap().head.unwrap();
        head.body.named_chunks().next().unwrap().id
    }

    async fn rot_on(&self, machine: usize, chunk: ChunkId) {
        let start = self.engine(machine).chunk(chunk, 0..32).await;
        let start = start.unwrap().unwrap();
        let platter = self.cluster.machines[machine].lock().disk.platter.clone();
        for name in platter.list().unwrap() {
            let bytes = platter.bytes(&name).unwrap();
            if let Some(at) = bytes.windows(32).position(|it| *it == *start) {
                platter.flip_bit(&name, at as u64, 0);
            }
        }
    }
}

#[test]
fn a_rebuild_that_meets_a_lost_chunk_is_a_problem_until_a_fragment_returns() {
    on_coded_cluster(21, 3, "2+1", async |cluster| {
        let mut store = Store::new(&cluster, 1).await;
        let chunk = store.coded_chunk();
        let engine = store.engine(store.holder(chunk.fragment(0)));
        let (saved, _) = tokio::join!(
            store.remove(chunk.fragment(0)),
            store.remove(chunk.fragment(1))
        );
        let is_lost = |it: &ClusterStatus| {
            it.replication.lost_versions == 1 && it.replication.lost_chunks > 0
        };
        store.until_status("the loss is recorded", is_lost).await;
        let status = store.status().await;
        assert_eq!(
            (status.replication.word(), status.capacity.weakest().disks),
            ("NO", 0)
        );
        assert!(store.problems().await.contains(&"chunks-lost".to_owned()));
        engine.submit(saved).await.unwrap();
        store
            .until_status("all is whole", |it| it.replication.is_whole)
            .await;
        assert_eq!(store.status().await.capacity.weakest().nodes, 1);
        store.read_all().await;
    });
}

#[test]
fn a_new_disk_reports_a_chunk_that_has_rotted_on_the_other_replicas() {
    on_cluster(22, async |cluster| {
        let store = Store::new(&cluster, 1).await;
        let chunk = store.first_chunk().await;
        tokio::join!(store.rot_on(0, chunk), store.rot_on(1, chunk));
        store.wipe(2);
        let is_lost = |it: &ClusterStatus| {
            it.replication.lost_versions == 1 && it.replication.lost_chunks > 0
        };
        store.until_status("the loss is recorded", is_lost).await;
        assert_eq!(store.status().await.replication.word(), "NO");
    });
}

#[test]
fn a_full_disk_counts_as_failed_and_others_get_whole_copies_once_a_member_is_lost() {
    let settings = Settings {
        nodes: 6,
        code: "4+2".parse().ok(),
        reserve_bytes: RESERVE_BYTES,
        ..Settings::calm()
    };
    on_cluster_with(23, settings, async |cluster| {
        let mut store = Store::new(&cluster, 0).await;
        let can_fail = |it: &ClusterStatus| it.capacity.bodies[0].can_fail.nodes;
        store
            .until_status("two can fail", |it| can_fail(it) == 2)
            .await;
        store.leave_free(4, RESERVE_BYTES / 4);
        store.engine(4).probe(false).await.unwrap();
        store.put(3).await;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(
            (can_fail(&store.status().await), store.count(Piece::Whole)),
            (1, 0)
        );
        let rows = store.status().await.capacity.rows;
        assert_eq!((rows.nodes, rows.partitions_unavailable), (0, 0));
        cluster.machines[5].lock().crash(true);
        store
            .until("whole copies are added", |it| {
                it.count(Piece::Whole) >= 2 * 6
            })
            .await;
        assert_eq!(can_fail(&store.status().await), 0);
    });
}

#[test]
fn a_drain_is_done_only_when_the_disk_is_empty() {
    on_coded_cluster(24, 4, "2+1", async |cluster| {
        let store = Store::new(&cluster, 4).await;
        assert_eq!(store.drain_and_wait(3).await, Ok(()));
        let stats = store.engine(3).stats();
        assert_eq!((stats.rows, stats.chunks), (0, 0));
        assert!(store.problems().await.is_empty());
    });
}

#[test]
fn a_drain_that_has_nowhere_to_go_fails_and_has_stalled() {
    on_coded_cluster(25, 5, "3+1", async |cluster| {
        let store = Store::new(&cluster, 4).await;
        cluster.machines[3].lock().crash(true);
        let why = store.drain_and_wait(4).await.unwrap_err();
        assert!(store.partitions_on(4) > 0, "{why}");
        sleep(Duration::from_secs(100)).await;
        assert!(store.problems().await.contains(&"moves-stalled".to_owned()));
    });
}

/// A loose cable makes good pieces unreadable for a while. Their disks used to call them damaged until they restarted.
#[test]
fn a_chunk_is_no_longer_lost_once_its_pieces_read_back() {
    on_coded_cluster(29, 3, "2+1", async |cluster| {
        let store = Store::new(&cluster, 1).await;
        let (chunk, mut places) = (store.coded_chunk(), Vec::new());
        for piece in [chunk.fragment(0), chunk.fragment(1)] {
            let (machine, id) = (store.holder(piece), ChunkId(piece.to_bytes()));
            let start = store.engine(machine).chunk(id, 0..32).await;
            let start = start.unwrap().unwrap();
            let platter = cluster.machines[machine].lock().disk.platter.clone();
            for name in platter.list().unwrap() {
                let bytes = platter.bytes(&name).unwrap();
                let found = bytes.windows(32).position(|it| *it == *start);
                places.extend(found.map(|at| (platter.clone(), name, at as u64)));
            }
        }
        for is_lost in [true, false] {
            for (platter, name, at) in &places {
                platter.flip_bit(name, *at, 0);
            }
            let holds = |it: &ClusterStatus| (it.replication.lost_chunks == 2) == is_lost;
            store.until_status("the count follows", holds).await;
        }
        let is_whole = |it: &ClusterStatus| it.replication.is_whole;
        store.until_status("everything is whole", is_whole).await;
    });
}

#[test]
fn a_layout_change_stops_if_the_loss_has_grown_since_its_plan() {
    on_cluster_with(1, Settings::calm(), async |cluster| {
        let store = Store::new(&cluster, 1).await;
        let what = store.engine(2).disk_id().to_string();
        let mut body = ChangeRequest {
            changes: vec![WantedChange::Out { what }],
            ..ChangeRequest::default()
        };
        let admin = cluster.admin(0);
        let plan = admin
            .call(PostLayoutPlan { body: body.clone() })
            .await
            .unwrap();
        assert_eq!(plan.given_up.len(), 1);
        body.preview = plan.effect.map(|it| it.preview);

        cluster.machines[1].lock().crash(true);
        let why = admin.call(PostLayoutChange { body }).await.unwrap_err();
        assert!(why.to_string().contains("unreadable instead of 0"), "{why}");
    });
}

#[test]
fn a_plan_counts_on_an_unconfirmed_disk_but_not_on_a_failed_one() {
    let settings = Settings {
        nodes: 4,
        ..Settings::calm()
    };
    on_cluster_with(1, settings, async |cluster| {
        let mut store = Store::new(&cluster, 8).await;
        let body = ChangeRequest {
            changes: vec![WantedChange::Weight {
                disk: store.engine(3).disk_id().to_string(),
                bytes: 3 * DISK_BYTES,
            }],
            ..ChangeRequest::default()
        };
        let moved = async || {
            let request = PostLayoutPlan { body: body.clone() };
            cluster.admin(0).call(request).await.unwrap().replicas
        };
        let has_closed = |it: &ClusterStatus| it.disks().any(|it| it.1.writes_closed.is_some());
        let expected = moved().await;
        assert!(expected > 0);

        cluster.world.network.lose_answers("ClaimDisks");
        cluster.machines[3].lock().crash(false);
        cluster.machines[3].lock().start().unwrap();
        store.until_status("the disk waits", has_closed).await;
        assert_eq!(moved().await, expected);
        assert!(has_closed(&store.status().await));

        cluster.world.network.mend();
        store.until_status("it serves", |it| !has_closed(it)).await;
        cluster.machines[3].lock().disk.platter.fail_syncs("");
        while store.engine(3).takes_writes() {
            store.put(1).await;
        }
        assert_eq!(moved().await, 0);
    });
}
