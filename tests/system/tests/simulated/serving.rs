//! The health report follows what clients get.

#![allow(clippy::unwrap_used, reason = "test code")]

use futures_util::future::join_all;
use http::Method;
use ringfort_admin_api::claim::ClaimKind;
use ringfort_admin_api::health::Diagnosis;
use ringfort_tests::clients::client::{Client, Request, create_bucket};
use ringfort_tests::clients::witness::{SHOWS_WITHIN, flood};
use ringfort_tests::whole::calm::on_cluster;
use ringfort_tests::whole::health::{Checker, Unserved};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const BUCKET: &str = "served";

fn causes(report: &Diagnosis) -> Vec<&str> {
    let problems = report.causes().filter(|it| it.is_problem);
    problems.map(|it| it.code.as_str()).collect()
}

fn check(fault: Unserved, code: &'static str) {
    on_cluster(1, async move |cluster| {
        let clients = cluster.clients(1);
        create_bucket(&clients, BUCKET).await.unwrap();
        let checker = Checker::new(&cluster);
        checker.await_green(SHOWS_WITHIN).await.unwrap();
        let report = Box::pin(fault.check(&cluster, &clients, BUCKET)).await;
        let report = report.unwrap().expect("requests fail");
        assert_eq!(causes(&report)[0], code, "{:#?}", report.findings);
    });
}

#[test]
fn a_gateway_whose_clock_is_ahead_leaves_the_load_balancer() {
    check(Unserved::ClockAhead, "clocks-astray");
}

#[test]
fn a_gateway_that_reaches_no_node_is_missed() {
    check(Unserved::CutOff, "gateway-silent");
}

#[test]
fn large_writes_that_fail_show_among_small_ones_that_succeed() {
    check(Unserved::LargeWrites, "requests-failing");
}

#[test]
fn gateways_that_all_fail_stay_in_the_load_balancer() {
    check(Unserved::AllWrites, "probe-failing");
}

#[test]
fn the_first_object_of_a_new_store_is_soon_checked() {
    on_cluster(1, async |cluster| {
        let (clients, checker) = (cluster.clients(1), Checker::new(&cluster));
        create_bucket(&clients, BUCKET).await.unwrap();
        checker.await_green(SHOWS_WITHIN).await.unwrap();
        let path = format!("/{BUCKET}/first");
        let put = Request::new(Method::PUT, &path);
        Client::new(&clients, SHOWS_WITHIN).ask(0, put).await;
        sleep(Duration::from_secs(80)).await;
        let report = checker.report().await.unwrap();
        assert!(!format!("{report:?}").contains("there were none"));
    });
}

#[test]
fn strangers_raise_no_alarm_and_the_probe_writes_nothing() {
    on_cluster(1, async |cluster| {
        let (clients, checker) = (cluster.clients(1), Checker::new(&cluster));
        checker.await_green(SHOWS_WITHIN).await.unwrap();
        // A probe that wrote would fail.
        cluster.world.network.lose_answers("Accept");
        let refused = flood(&clients, BUCKET, Duration::from_secs(1), SHOWS_WITHIN).await;
        assert!(refused > 50, "{refused}");
        let serving = checker.await_confirmed(ClaimKind::Serving, "", Duration::ZERO);
        serving.await.unwrap();
    });
}

#[test]
fn a_conductor_that_cannot_call_out_is_not_believed() {
    on_cluster(1, async |cluster| {
        let checker = Checker::new(&cluster);
        checker.await_green(SHOWS_WITHIN).await.unwrap();
        let (control, _) = cluster.layout().unwrap().control_ids();
        // A cut would stop its answers too, so the others miss it as well.
        for other in &control[1..] {
            cluster.world.network.cut(control[0], *other);
        }
        sleep(Duration::from_secs(10)).await;
        let report = checker.report().await.unwrap();
        let found = causes(&report);
        assert_eq!(found, ["node-cut-off"], "{:#?}", report.findings);
        assert!(
            !format!("{report:?}").contains("unsafe-recover"),
            "{found:?}"
        );
    });
}

#[test]
fn lasting_overload_names_the_limit_and_the_key_that_fills_it() {
    on_cluster(1, async |cluster| {
        {
            let mut gateway = cluster.gateways.0[1].lock();
            gateway.crash();
            gateway.config.requests_max = 4;
            gateway.start();
        }
        let (clients, checker) = (cluster.clients(1), Checker::new(&cluster));
        create_bucket(&clients, BUCKET).await.unwrap();
        checker.await_green(SHOWS_WITHIN).await.unwrap();

        cluster
            .world
            .network
            .delay("Accept", Duration::from_millis(300));
        let write = async |writer: u32| {
            let mut client = Client::new(&clients, SHOWS_WITHIN);
            let path = format!("/{BUCKET}/{writer}");
            let began = Instant::now();
            while began.elapsed() < Duration::from_secs(25) {
                client.ask(1, Request::new(Method::PUT, &path)).await;
                sleep(Duration::from_millis(100)).await;
            }
        };
        join_all((0..8).map(write)).await;

        let report = checker.report().await.unwrap();
        assert_eq!(causes(&report), ["overloaded"], "{:#?}", report.findings);
        let what = &report.findings[0].what;
        assert!(
            what.contains("(4). The busiest caller is the key "),
            "{what}"
        );
        assert!(cluster.gateways.running(1).unwrap().takes_traffic().0);
        checker.await_green(Duration::from_secs(90)).await.unwrap();
    });
}
