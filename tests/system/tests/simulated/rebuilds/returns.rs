//! A disk that is out comes back in once it has passed its check, and brings no deleted object with it.

use super::*;
use ringfort_admin_api::change::{ChangeRequest, PostLayoutChange, WantedChange};
use ringfort_admin_api::health::GetDiagnosis;
use ringfort_admin_api::message::GetStatus;
use ringfort_control::recover::RecoveryOptions;
use ringfort_ring::layout::DiskStanding;
use ringfort_ring::readmit::is_pending;
use ringfort_tests::whole::disk::MachineDisk;
use ringfort_tests::whole::restore::recoverer;

/// The machine whose disk goes out.
const AWAY: usize = 2;

/// Runs a test on a cluster with replicas, and then on one with a code.
fn on_both(nodes: u8, test: impl AsyncFn(Store) + Clone + Send + 'static) {
    for code in [None, "2+1".parse().ok()] {
        let settings = Settings {
            nodes,
            code,
            ..Settings::calm()
        };
        let test = test.clone();
        on_cluster_with(1, settings, async move |cluster| {
            test(Store::new(&cluster, 8).await).await
        });
    }
}

impl Store {
    fn device(&self, machine: usize) -> MachineDisk {
        self.cluster.machines[machine].lock().disk.clone()
    }

    async fn until_out(&self, machine: usize) {
        let disk = self.engine(machine).disk_id();
        let is_out = |it: &Self| {
            it.cluster.layout().unwrap().disk(disk).unwrap().1.standing == DiskStanding::Out
        };
        self.until("the disk is out", is_out).await;
    }

    /// Makes a disk's fsyncs fail, and writes until the disk has closed.
    async fn pull_cable(&mut self, machine: usize) {
        self.device(machine).platter.fail_syncs("");
        while self.engine(machine).takes_writes() {
            self.put(1).await;
        }
    }

    fn power_cycle(&self, machine: usize) {
        let mut machine = self.cluster.machines[machine].lock();
        machine.crash(true);
        machine.start().unwrap();
    }

    /// Requests the disk's return once.
    async fn ask_back(&self) -> Result<(), String> {
        let what = self.engine(AWAY).disk_id().to_string();
        let body = ChangeRequest {
            changes: vec![WantedChange::Use { what }],
            ..ChangeRequest::default()
        };
        let changed = self.cluster.admin(0).call(PostLayoutChange { body }).await;
        changed.map(drop).map_err(|error| error.to_string())
    }

    /// Does what `layout apply --use` does.
    async fn bring_back(&self) -> Result<(), String> {
        for _ in 0..300 {
            sleep(Duration::from_secs(1)).await;
            match self.ask_back().await {
                Err(why) if is_pending(&why) => assert!(why.ends_with("(CheckPending)")),
                outcome => return outcome,
            }
        }
        panic!("the check never ends");
    }

    /// Deletes the four oldest objects, and returns their paths.
    async fn delete_some(&mut self) -> Vec<String> {
        let paths = Vec::from_iter(self.objects.drain(..4).map(|(path, _)| path));
        for path in &paths {
            self.client
                .demand(0, Request::new(Method::DELETE, path))
                .await
                .unwrap();
        }
        paths
    }

    /// Checks all objects, the deleted ones too, while another node is down.
    async fn rely_on_returned_disk(&mut self, deleted: &[String]) {
        self.rest().await;
        self.cluster.machines[0].lock().crash(true);
        self.read_all().await;
        for path in deleted {
            let answer = self
                .client
                .ask(0, Request::new(Method::GET, path))
                .await
                .answer;
            assert_eq!(answer.unwrap().status(), 404, "{path}");
        }
    }

    fn partitions_of(&self, machine: usize) -> usize {
        let layout = self.cluster.layout().unwrap();
        let (at, _) = layout.disk(self.engine(machine).disk_id()).unwrap();
        let members = layout.rows.iter().flat_map(|row| row.holders());
        members.filter(|it| usize::from(it.disk) == at).count()
    }
}

#[test]
fn a_disk_that_is_still_a_member_returns_without_a_copy() {
    on_both(3, async |mut store| {
        let before = store.cluster.layout().unwrap();
        store.pull_cable(AWAY).await;
        store.until_out(AWAY).await;
        let deleted = store.delete_some().await;
        // The tombstones become old enough to be collected.
        sleep(Duration::from_secs(60)).await;
        let why = store.bring_back().await.unwrap_err();
        assert!(
            why.contains("stays out") && why.contains("restart"),
            "{why}"
        );

        store.power_cycle(AWAY);
        store.bring_back().await.unwrap();
        store.rest().await;
        assert_eq!(store.cluster.layout().unwrap().rows, before.rows);
        store.rely_on_returned_disk(&deleted).await;
    });
}

#[test]
fn deleted_objects_do_not_return_with_a_disk_whose_partitions_have_moved() {
    on_both(4, async |mut store| {
        store.pull_cable(AWAY).await;
        store
            .until("all have moved", |it| it.partitions_of(AWAY) == 0)
            .await;
        let dropped = |it: &Store| -> u64 {
            it.nodes()
                .map(|node| node.garbage_totals().all.rows_dropped)
                .sum()
        };
        let before = dropped(&store);
        let deleted = store.delete_some().await;
        store
            .until("the tombstones are gone", |it| dropped(it) >= before + 4)
            .await;

        store.power_cycle(AWAY);
        store.bring_back().await.unwrap();
        assert!(store.engine(AWAY).stats().rows > 0, "it has its old rows");
        store
            .until("it gets partitions", |it| it.partitions_of(AWAY) > 0)
            .await;
        store.rely_on_returned_disk(&deleted).await;
    });
}

#[test]
fn a_disk_returns_in_the_middle_of_its_rebuild() {
    on_both(5, async |mut store| {
        // The moves to this disk take long.
        store.device(4).set_sync_max_ms(Some(2_000));
        store.pull_cable(AWAY).await;
        store.until_out(AWAY).await;
        store.power_cycle(AWAY);
        store.bring_back().await.unwrap();
        assert!(
            store
                .cluster
                .layout()
                .unwrap()
                .rows
                .iter()
                .any(ringfort_ring::layout::Row::is_joint)
        );

        store.device(4).set_sync_max_ms(None);
        let deleted = store.delete_some().await;
        store.rely_on_returned_disk(&deleted).await;
    });
}

#[test]
fn a_disk_that_keeps_hanging_is_checked_each_time_and_needs_no_restart() {
    on_coded_cluster(1, 4, "2+1", async |cluster| {
        let mut store = Store::new(&cluster, 4).await;
        for _ in 0..2 {
            store.device(AWAY).set_hung(true);
            store.put(2).await;
            store.until_out(AWAY).await;
            assert!(store.bring_back().await.unwrap_err().contains("stays out"));

            store.device(AWAY).set_hung(false);
            store
                .until("the disk answers", |it| {
                    it.engine(AWAY).unavailable().is_none()
                })
                .await;
            assert!(is_pending(&store.ask_back().await.unwrap_err()));
            store.bring_back().await.unwrap();
            store
                .until("it gets partitions", |it| it.partitions_of(AWAY) > 0)
                .await;
            store.rest().await;
        }
        store.rely_on_returned_disk(&[]).await;
    });
}

#[test]
fn an_old_copy_of_the_disk_is_filled_again() {
    on_both(3, async |mut store| {
        let image = store.cluster.machines[AWAY].lock().image().unwrap();
        let deleted = store.delete_some().await;
        sleep(Duration::from_secs(60)).await;
        store.pull_cable(AWAY).await;
        store.until_out(AWAY).await;

        store.cluster.machines[AWAY].lock().restore(image).unwrap();
        store.bring_back().await.unwrap();
        store.rely_on_returned_disk(&deleted).await;
    });
}

/// A cable slips and is pushed back in. Then another disk dies, and the store depends on the disk that is out.
#[test]
fn the_report_brings_a_serving_disk_back_so_that_a_dead_one_can_be_replaced() {
    on_both(3, async |mut store| {
        store.pull_cable(AWAY).await;
        store.until_out(AWAY).await;
        store.power_cycle(AWAY);
        store
            .until("the disk serves", |it| {
                it.nodes()
                    .all(|node| node.disk_statuses()[0].writes_closed.is_none())
            })
            .await;
        store.put(2).await;
        store.pull_cable(1).await;
        store.read_all().await;

        let report = store.cluster.admin(0).call(GetDiagnosis {}).await.unwrap();
        let said = format!("{:?}", report.findings);
        let command = format!("--use {:.8}`", store.engine(AWAY).disk_id().to_string());
        assert!(
            said.contains(&command) && !said.contains("quorum") && !said.contains("unsafe-recover"),
            "{said}"
        );

        store.bring_back().await.unwrap();
        store.until_out(1).await;
        store.wipe(1);
        store.rely_on_returned_disk(&[]).await;
    });
}

#[test]
fn the_check_repairs_damage_that_the_page_cache_hides() {
    on_both(3, async |mut store| {
        let disk = store.engine(AWAY).disk_id();
        store
            .cluster
            .operator
            .change(LayoutChange::DiskOut { disk })
            .await
            .unwrap();
        let platter = store.device(AWAY).platter;
        let names = platter.list().unwrap().into_iter();
        let oldest = names.filter(|it| it.starts_with("segment-")).min().unwrap();
        platter.spoil_behind_cache(&oldest, 8_192..8_193);

        store.bring_back().await.unwrap();
        let counts = store.nodes().nth(AWAY).unwrap().scrub_status()[0].total;
        assert!(counts.found() > 0 && counts.unmended() == 0, "{counts:?}");
        store.power_cycle(AWAY);
        store.rely_on_returned_disk(&[]).await;
    });
}

#[test]
fn the_check_replaces_an_index_whose_damage_the_page_cache_hides() {
    on_cluster_with(1, Settings::calm(), async |cluster| {
        let store = Store::new(&cluster, 8).await;
        let disk = store.engine(AWAY).disk_id();
        cluster
            .operator
            .change(LayoutChange::DiskOut { disk })
            .await
            .unwrap();
        sleep(Duration::from_secs(30)).await;
        store.engine(AWAY).checkpoint().await.unwrap();
        let platter = store.device(AWAY).platter;
        let index = platter
            .list()
            .unwrap()
            .into_iter()
            .find(|it| it.ends_with(".redb"))
            .unwrap();
        let len = platter.bytes(&index).unwrap().len() as u64;
        platter.spoil_behind_cache(&index, 0..len);

        // redb's own cache holds all of so small an index, so the scrub can copy it to a new file.
        store.bring_back().await.unwrap();
        let counts = store.nodes().nth(AWAY).unwrap().scrub_status()[0].total;
        assert!(counts.found() > 0 && counts.unmended() == 0, "{counts:?}");
        platter.drop_cache();
        assert_eq!(store.engine(AWAY).walk_index(None).await.unwrap(), None);
    });
}

#[test]
fn a_disk_that_a_recovery_takes_back_is_scrubbed() {
    on_cluster_with(1, Settings::calm(), async |cluster| {
        let mut store = Store::new(&cluster, 2).await;
        store.pull_cable(AWAY).await;
        store.until_out(AWAY).await;
        store.power_cycle(AWAY);
        sleep(Duration::from_secs(10)).await;
        cluster.machines[1].lock().crash(true);
        let mut wanted = RecoveryOptions::default();
        wanted.nodes.insert(cluster.machines[1].lock().id);
        recoverer(&cluster, 0)
            .unwrap()
            .carry_out(&wanted)
            .await
            .unwrap();

        let id = store.engine(AWAY).disk_id().to_string();
        for _ in 0..60 {
            let status = cluster.admin(0).call(GetStatus {}).await.unwrap();
            let (_, disk) = status.disks().find(|(_, it)| it.id == id).unwrap();
            let last = disk.scrub.as_ref().and_then(|it| it.last.as_ref());
            if last.is_some_and(|it| it.is_ordered) {
                return;
            }
            sleep(Duration::from_secs(1)).await;
        }
        panic!("no scrub was ordered");
    });
}
