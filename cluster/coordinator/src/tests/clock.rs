//! Tests of writes while clocks are wrong, and after they have been corrected.

use super::*;
use ringfort_ring::hlc::Timestamp;

pub(super) const NOW_MS: u64 = 1_800_000_000_000;
const DAY_MS: u64 = 86_400_000;

pub(super) struct HandClock(pub(super) AtomicU64);

impl WallClock for HandClock {
    fn now_ms(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

/// Returns a cluster whose gateway and nodes share one adjustable clock, as if they used the same time server.
pub(super) fn rig() -> (Rig, Arc<HandClock>) {
    let clock = Arc::new(HandClock(AtomicU64::new(NOW_MS)));
    let environment = Environment::new(clock.clone(), Arc::new(OsEntropy));
    let options = CoordinatorOptions::default();
    let (cluster, coordinator, layout) = FakeCluster::in_time(environment, options);
    let rig = Rig {
        cluster,
        coordinator,
        layout,
    };
    (rig, clock)
}

/// A write that is made while the clock is ahead gets a timestamp in the future. Once the clock is corrected, later writes must
/// not have to wait for that timestamp.
#[tokio::test(start_paused = true)]
async fn writes_go_on_when_a_clock_that_ran_ahead_is_right_again() {
    for ahead_ms in [10_000, 600_000, 5 * DAY_MS] {
        let (rig, clock) = rig();
        clock.0.store(NOW_MS + ahead_ms, Ordering::SeqCst);
        rig.put("k", "then").await.unwrap();
        clock.0.store(NOW_MS, Ordering::SeqCst);
        let began = Instant::now();
        // Writes succeed both on the key that was written under the wrong clock, and on other keys.
        for name in ["k", "other", "k"] {
            let put = rig.put(name, "now").await;
            assert!(
                matches!(put, Ok(Proposed::Written { .. })),
                "{name}: {put:?}"
            );
        }
        // No write has waited for a clock: the paused time advances only while a task sleeps.
        assert!(began.elapsed() < Duration::from_secs(1));
    }
}

/// After a restart, a disk refuses all ballots up to a stored time, its *horizon*. A wrong clock may have left that time far in
/// the future. A write must then succeed by using a ballot beyond it.
#[tokio::test(start_paused = true)]
async fn writes_go_past_the_horizons_that_a_clock_has_left_behind() {
    let (rig, _clock) = rig();
    let far = Timestamp::from_ms(NOW_MS + DAY_MS);
    for node in &mut rig.cluster.nodes.lock()[1..] {
        node.horizon = far;
    }
    let put = rig.put("k", "now").await.unwrap();
    let Proposed::Written { ballot, .. } = put else {
        panic!("{put:?}");
    };
    assert!(ballot.time > far && ballot.is_asked());
}

/// One disk refuses all of today's ballots, because its clock once ran a day ahead. Writes must succeed on the other two disks,
/// and a repair must then get the row onto that disk too.
#[tokio::test(start_paused = true)]
async fn a_disk_whose_clock_ran_ahead_gets_what_it_misses() {
    let (rig, _clock) = rig();
    rig.cluster.nodes.lock()[0].horizon = Timestamp::from_ms(NOW_MS + DAY_MS);
    let put = rig.put("k", "now").await.unwrap();
    let Proposed::Written { ballot, .. } = put else {
        panic!("{put:?}");
    };
    assert!(!ballot.is_asked());
    rig.coordinator.repair_row(BUCKET, &row("k")).await.unwrap();
    until(|| {
        let nodes = rig.cluster.nodes.lock();
        let held = nodes.iter().map(|node| node.rows.get(&row("k")));
        held.into_iter()
            .all(|held| held.is_some_and(|held| held.body == "now"))
    })
    .await;
}

/// Garbage collection ran while all clocks were ahead, so the replicas refuse every operation that starts before tomorrow. The
/// first write fails. The coordinator learns the cutoff from that refusal, and gives the next write a late enough start time.
#[tokio::test(start_paused = true)]
async fn an_operation_is_born_behind_the_bound_that_refused_the_one_before() {
    let (rig, _clock) = rig();
    let bound = Timestamp::from_ms(NOW_MS + DAY_MS);
    for node in rig.cluster.nodes.lock().iter_mut() {
        node.bound = bound;
    }
    assert!(matches!(rig.put("k", "now").await, Err(WriteError::TooOld)));
    rig.put("k", "now").await.unwrap();
}

/// Returns the date that a write would get now, and whether the replicas agree that `time_ms` has been reached.
async fn time_seen(coordinator: &Coordinator, time_ms: u64) -> (u64, bool) {
    let (key, operation) = (row("k"), coordinator.operation(None));
    let now_ms = coordinator.environment().now_ms();
    let decide = |seen: Seen<'_, KeyState>| {
        Change::Refuse((seen.written_ms(now_ms, 0), seen.has_reached(time_ms)))
    };
    match coordinator.propose(BUCKET, &key, &operation, decide).await {
        Ok(Proposed::Refused(seen)) => seen,
        other => panic!("{other:?}"),
    }
}

/// Another gateway of the same cluster, with a clock of its own.
fn gateway_at(rig: &Rig, now_ms: u64) -> Coordinator {
    let clock = Arc::new(HandClock(AtomicU64::new(now_ms)));
    Coordinator::new(
        Arc::new(rig.cluster.clone()),
        rig.layout.subscribe(),
        Environment::new(clock, Arc::new(OsEntropy)),
        CoordinatorOptions::default(),
    )
}

/// Node 1 has missed a write and node 2 is gone, so a read must repair the key. The replicas refuse ballots from a fast clock.
#[tokio::test(start_paused = true)]
async fn a_fast_gateway_repairs_what_it_reads_at_once() {
    for ahead_ms in [1_000, 600_000, DAY_MS] {
        let (rig, _clock) = rig();
        rig.put_on_all("one").await;
        rig.cluster
            .script(|node, request| (node == 1 && is_accept(request)).then(|| Err(full())));
        rig.put("k", "two").await.unwrap();
        rig.cluster.script(|node, _| {
            (node == 2).then(|| Err(CallError::Unreachable("it is gone".to_owned())))
        });

        let fast = gateway_at(&rig, NOW_MS + ahead_ms);
        let began = Instant::now();
        let read = fast.read::<KeyState>(BUCKET, &row("k"), true).await;
        let read = read.unwrap();
        assert_eq!(read.body, "two");
        assert!(began.elapsed() < Duration::from_secs(1));
        // The fast clock has left no trace.
        assert_eq!(read.ballot.time.ms(), NOW_MS);
    }
}

/// A gateway whose clock is behind must take a write's date from the replicas' clocks. Default retention and expiry count from
/// that date, so an early date would shorten both.
#[tokio::test(start_paused = true)]
async fn a_slow_gateway_dates_writes_by_the_replicas() {
    let (rig, _clock) = rig();
    // The first replica to answer has the same slow clock as the gateway.
    rig.cluster.nodes.lock()[0].behind_ms = DAY_MS;
    let slow = gateway_at(&rig, NOW_MS - DAY_MS);
    assert_eq!(time_seen(&slow, 0).await.0, NOW_MS);
}

#[tokio::test(start_paused = true)]
async fn beyond_a_far_horizon_the_replicas_say_what_is_due() {
    let (rig, _clock) = rig();
    for node in rig.cluster.nodes.lock().iter_mut() {
        node.horizon = Timestamp::from_ms(NOW_MS + 365 * DAY_MS);
    }
    assert_eq!(time_seen(&rig.coordinator, NOW_MS).await, (NOW_MS, true));
    let fast = gateway_at(&rig, NOW_MS + 2 * DAY_MS);
    assert_eq!(time_seen(&fast, NOW_MS + DAY_MS).await, (NOW_MS, false));
}

#[tokio::test(start_paused = true)]
async fn samples_of_the_replicas_clocks_do_not_outlive_a_correction() {
    let (rig, clock) = rig();
    clock.0.store(NOW_MS + DAY_MS, Ordering::SeqCst);
    rig.put("k", "then").await.unwrap();
    clock.0.store(NOW_MS, Ordering::SeqCst);
    let seen = time_seen(&rig.coordinator, NOW_MS + DAY_MS).await;
    assert_eq!(seen, (NOW_MS, false));
}
