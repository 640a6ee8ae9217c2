//! Rewrites yield to clients, whichever gateway serves them.

use super::*;
use ringfort_admin_server::TrafficReporter;
use ringfort_rewrite::RewriteAction::Reencrypt;
use ringfort_rewrite::{RoomBudget, rewrite_version};
use ringfort_tests::whole::traffic::Traffic;
use ringfort_wire::message::TrafficCounts;
use tokio::time::Instant;

impl Store {
    /// How many seconds a rewrite takes when it comes after other work that has 3 s of the floor.
    async fn seconds_in_line(&self, id: &VersionId) -> u64 {
        let (coordinator, began) = (self.objects.coordinator(), Instant::now());
        let earlier = 3 * coordinator.background_floor_bytes_per_s();
        coordinator.rewrite_limiter().give_way(earlier).await;
        rewrite_version(self.object(), id, None, Reencrypt, &RoomBudget::default())
            .await
            .unwrap();
        began.elapsed().as_secs()
    }
}

#[test]
fn a_gateway_without_clients_yields_to_those_of_another_until_they_leave() {
    on_store(async |store| {
        let id = store.put(CHUNKED).await;
        let own = Arc::clone(store.objects.coordinator());
        let other = {
            let gateway = store.cluster.gateways.0[1].lock();
            Arc::clone(gateway.running.as_ref().unwrap().1.coordinator())
        };
        tokio::spawn(TrafficReporter::default().run(own, TrafficCounts::default));
        let clients = tokio::spawn(TrafficReporter::default().run(other, Traffic::BUSY.reports(0)));
        pass_seconds(5).await;
        // It finds out only once it has work.
        assert_eq!(store.seconds_in_line(&id).await, 0);
        pass_seconds(3).await;
        assert_eq!(store.seconds_in_line(&id).await, 3);
        clients.abort();
        pass_seconds(12).await;
        assert_eq!(store.seconds_in_line(&id).await, 0);
    });
}
