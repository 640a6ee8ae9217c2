//! How fast a disk is rebuilt beside clients.

use super::*;
use ringfort_tests::whole::traffic::Traffic;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The simulated seconds that a rebuild takes. The floor is so low that a few objects need minutes.
fn seconds_beside(traffic: Option<Traffic>, is_pace_fixed: bool) -> u64 {
    let mut settings = Settings {
        code: Some("2+1".parse().unwrap()),
        ..Settings::calm()
    };
    settings.limits.traffic = traffic;
    settings.limits.coordinator.is_pace_fixed = is_pace_fixed;
    settings.limits.coordinator.background_floor_bytes_per_s = 32 << 10;
    let seconds = Arc::new(AtomicU64::new(0));
    let measured = Arc::clone(&seconds);
    on_cluster_with(13, settings, async move |cluster| {
        let store = Store::new(&cluster, 30).await;
        let chunks = store.engine(2).stats().chunks;
        // Both gateways report at least once.
        sleep(Duration::from_secs(4)).await;
        store.wipe(2);
        let began = tokio::time::Instant::now();
        let is_rebuilt = |it: &Store| it.engine(2).stats().chunks >= chunks;
        store.until("the rebuild ends", is_rebuilt).await;
        measured.store(began.elapsed().as_secs(), Relaxed);
    });
    seconds.load(Relaxed)
}

#[test]
fn a_rebuild_takes_what_clients_leave_unless_its_pace_is_fixed() {
    let alone = seconds_beside(None, false);
    let trickle = seconds_beside(Some(Traffic::Steady(10)), false);
    // Each gateway's share would be a trickle.
    let busy = seconds_beside(Some(Traffic::Steady(30)), false);
    let fixed = seconds_beside(Some(Traffic::Steady(10)), true);
    let all = [alone, trickle, busy, fixed];
    assert!(trickle <= alone + 1, "{all:?}");
    assert!(trickle + 10 < busy && busy < fixed * 3 / 4, "{all:?}");
}
