//! Disks on which every seek waits behind a long queue.

use super::*;

#[test]
fn a_rebuild_ends_and_clients_are_served_however_slowly_disks_seek() {
    for code in [None, Some("2+1")] {
        let settings = Settings {
            code: code.map(|code| code.parse().unwrap()),
            has_tiny_segments: true,
            ..Settings::calm()
        };
        on_cluster_with(12, settings, async |cluster| {
            let mut store = Store::new(&cluster, 20).await;
            for machine in &cluster.machines {
                machine
                    .lock()
                    .disk
                    .platter
                    .set_seek_time(Duration::from_millis(150));
            }
            let chunks = store.engine(2).stats().chunks;
            store.wipe(2);
            store.until("the rebuild begins", Store::is_moving).await;
            let page = store
                .client
                .demand(0, Request::new(Method::GET, "/coded"))
                .await
                .unwrap();
            assert_eq!(
                String::from_utf8_lossy(&page.body).matches("<Key>").count(),
                20
            );
            let is_rebuilt = |it: &Store| it.engine(2).stats().chunks >= chunks && !it.is_moving();
            store.until("the rebuild ends", is_rebuilt).await;
            cluster.machines[0].lock().crash(true);
            store.read_all().await;
        });
    }
}
