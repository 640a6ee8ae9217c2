//! One cluster in three zones.

#![allow(clippy::unwrap_used, reason = "test code")]

use http::Method;
use ringfort_admin_api::message::GetStatus;
use ringfort_ring::change::LayoutChange;
use ringfort_ring::id::NodeId;
use ringfort_tests::clients::body;
use ringfort_tests::clients::client::{Client, Request, create_bucket};
use ringfort_tests::whole::calm::on_cluster_with;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::network::short;
use ringfort_tests::whole::rest::await_rest;
use ringfort_tests::whole::settings::Settings;
use std::time::Duration;

fn zones(nodes: u8, code: Option<&str>) -> Settings {
    Settings {
        nodes,
        code: code.map(|it| it.parse().unwrap()),
        has_zones: true,
        ..Settings::calm()
    }
}

/// The percentage of the first gateway's downloads that comes from other zones.
async fn crossing(cluster: &Cluster, len: usize) -> usize {
    let clients = cluster.clients(1);
    create_bucket(&clients, &format!("of-{len}")).await.unwrap();
    let mut client = Client::new(&clients, Duration::from_secs(60));
    let paths = Vec::from_iter((0..12).map(|at| format!("/of-{len}/{at}")));
    let body_of = |path: &str| body::of(&body::id(path, len)).unwrap();
    for path in &paths {
        let put = Request {
            body: body_of(path),
            ..Request::new(Method::PUT, path)
        };
        client.demand(0, put).await.unwrap();
    }
    await_rest(cluster, false).await.unwrap();
    drop(cluster.world.network.take_fetched());
    for path in &paths {
        let answer = client.demand(0, Request::new(Method::GET, path)).await;
        assert_eq!(answer.unwrap().body, body_of(path));
    }
    let (gateway, fetched) = (
        cluster.gateways.0[0].lock().id(),
        cluster.world.network.take_fetched(),
    );
    let from = |node| {
        fetched
            .get(&(gateway, NodeId::from_u128(node)))
            .copied()
            .unwrap_or(0)
    };
    100 * (from(2) + from(3)) / (from(1) + from(2) + from(3))
}

#[test]
fn replicas_are_read_in_the_gateways_zone() {
    on_cluster_with(1, zones(3, None), |cluster| async move {
        for len in [200, 8_192] {
            assert_eq!(crossing(&cluster, len).await, 0, "{len} bytes");
        }
    });
}

#[test]
fn a_code_is_read_with_the_fragment_in_the_gateways_zone() {
    on_cluster_with(2, zones(3, Some("2+1")), |cluster| async move {
        let percent = crossing(&cluster, 8_192).await;
        assert!((45..55).contains(&percent), "{percent} %");
    });
}

#[test]
fn no_zone_can_fail_while_one_has_most_of_the_control_set() {
    on_cluster_with(3, zones(4, None), |cluster| async move {
        let id = NodeId::from_u128;
        let crowd = LayoutChange::SetZone {
            node: id(2),
            zone: short(id(1)),
        };
        let spread = LayoutChange::SetControl {
            nodes: vec![id(1), id(3), id(4)],
        };
        for (change, zones) in [(crowd, 0), (spread, 1)] {
            cluster.operator.change(change).await.unwrap();
            tokio::time::sleep(Duration::from_secs(30)).await;
            await_rest(&cluster, false).await.unwrap();
            let capacity = cluster.admin(0).call(GetStatus {}).await.unwrap().capacity;
            assert_eq!(
                (capacity.bodies[0].can_fail.zones, capacity.weakest().zones),
                (1, zones)
            );
        }
    });
}
