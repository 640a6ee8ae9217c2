//! The simulation of a pair must learn of every new route.

use ringfort_tests::whole::calm::on_cluster_with;
use ringfort_tests::whole::settings::Settings;
use ringfort_tests::whole::stores::differential::routes_never_drawn;

#[test]
fn every_route_that_changes_state_is_drawn_or_has_a_reason() {
    let settings = Settings {
        nodes: 1,
        gateways: 1,
        partitions: 1,
        ..Settings::calm()
    };
    on_cluster_with(1, settings, async |cluster| {
        assert_eq!(
            routes_never_drawn(&cluster).await,
            Ok(Vec::new()),
            "draw valid requests for these in whole/stores/pair/differential, or give a reason in its routes.rs"
        );
    });
}
