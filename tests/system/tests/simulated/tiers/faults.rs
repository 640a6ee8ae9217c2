//! Transitions, restores, scans and recalls race with clients and with each other, amid faults of the cluster and the store.
//!
//! A client never gets wrong bytes. Afterwards every acknowledged version reads back with its hold, and once all are deleted the
//! store is empty. `RINGFORT_TIER_SEEDS=1..20` runs more seeds.

use super::*;
use crate::leases::{LongStep, skew_clocks};
use crate::queues::{give_up_row, lose_row};
use futures_util::future::join_all;
use ringfort_admin_api::bucket_restore::BucketRestoreRequest;
use ringfort_tests::clients::document::Element;
use ringfort_tests::random::{Random, mix};
use ringfort_tests::whole::fault::Fault;
use ringfort_tests::whole::faults::Faults;
use ringfort_types::id::{BucketId, ObjectKey};
use tokio::time::{Instant, sleep, timeout};

const LASTS: Duration = Duration::from_secs(40);
const DAY_S: u64 = 3;
const TAGS: &str = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";

#[test]
fn no_version_is_lost_and_no_object_is_left() {
    let seeds = std::env::var("RINGFORT_TIER_SEEDS").unwrap_or_else(|_| "2..3".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    for seed in first.parse::<u64>().unwrap()..end.parse().unwrap() {
        println!("seed {seed}");
        let settings = Settings {
            code: seed.is_multiple_of(2).then(|| "2+1".parse().unwrap()),
            calm_ms: 3_000,
            faults: vec![
                Fault::GatewayKilled,
                Fault::GatewayKilled,
                Fault::PowerLoss,
                Fault::Cut,
                Fault::Storm,
                Fault::ClockBeyond,
                Fault::ClockSpike,
            ],
            ..Settings::calm()
        };
        on_store_with(seed, settings.clone(), DAY_S, async move |store| {
            Box::pin(run(&store, &settings, seed)).await;
        });
    }
}

async fn run(store: &Store, settings: &Settings, seed: u64) {
    store
        .set_rules("bucket", &[("", &transition(0, TIER))])
        .await;
    store.remote.behave(Behaviour::Flaky);
    let end = Instant::now() + LASTS;
    let clients = (0..3).map(|number| client(store, Random::new(mix(seed) ^ number), end));
    let (kept, faults, ()) = tokio::join!(
        join_all(clients),
        Faults::new(&store.cluster, settings, seed).run(end, || false),
        operator(store, Random::new(seed), end),
    );
    faults.unwrap();
    store.remote.behave(Behaviour::Works);
    until("an open tier", async || {
        store.tiers().set_draining(TIER, false).await.is_ok()
    })
    .await;
    pass_seconds(20).await;

    let kept = kept.concat();
    assert!(kept.len() > 2, "{kept:?}");
    for (version, is_held) in &kept {
        store.await_tier(version, Some(TIER)).await;
        store.check(version).await;
        if *is_held {
            assert_eq!(store.ask(&version.line("DELETE"), &[]).await.status(), 403);
        }
    }
    let listed = store.send("GET /bucket?versions", &[], "").await;
    for listed in Element::parse(&listed.body).unwrap().all("Version") {
        let version = Version {
            key: listed.text_of("Key").to_owned(),
            id: listed.text_of("VersionId").to_owned(),
            len: listed.text_of("Size").parse().unwrap(),
        };
        store.check(&version).await;
        let line = format!("{}&legal-hold", version.line("PUT"));
        store.send(&line, &[], hold("OFF")).await;
        store.delete(&version).await;
    }
    store.await_empty_tier().await;
    store.tiers().remove_definition(TIER).await.unwrap();
}

/// Returns the versions that must exist, and whether each must be held. The keys are shared with the other clients.
async fn client(store: &Store, mut random: Random, end: Instant) -> Vec<(Version, bool)> {
    let mut own: Vec<(Version, bool)> = Vec::new();
    while Instant::now() < end {
        sleep(Duration::from_millis(random.between(1, 800))).await;
        let gateway = random.index(store.cluster.gateways.0.len());
        let send = async |line: String, body: Bytes| {
            let answer = store.try_ask(gateway, &line, &[], body).await;
            answer.filter(|it| it.status().is_success())
        };
        let (action, at) = (
            random.weighted(&[4, 3, 4, 2, 1, 3]),
            random.index(own.len().max(1)),
        );
        let Some((version, is_held)) = own.get(at).cloned().filter(|_| action > 0) else {
            let key = format!("k{}", random.below(3));
            let len = random.pick(&[1, 900, 5_000, 12_000]) + random.index(100);
            if let Some(answer) = send(format!("PUT /bucket/{key}"), body(len)).await {
                let id = answer.header("x-amz-version-id").unwrap().to_owned();
                own.push((Version { key, id, len }, false));
            }
            continue;
        };
        match action {
            1 if !is_held => {
                own.swap_remove(at);
                send(version.line("DELETE"), Bytes::new()).await;
            }
            1 | 2 => {
                let read = store
                    .try_ask(gateway, &version.line("GET"), &[], Bytes::new())
                    .await;
                let read = read.filter(|it| !it.status().is_server_error());
                assert!(
                    read.is_none_or(|it| it.body == body(version.len)),
                    "{version:?}"
                );
            }
            3 => drop(send(format!("{}&tagging", version.line("PUT")), TAGS.into()).await),
            4 => {
                let line = format!("{}&legal-hold", version.line("PUT"));
                own[at].1 |= send(line, hold("ON").into()).await.is_some();
            }
            _ => {
                let request = "<RestoreRequest><Days>1</Days></RestoreRequest>";
                send(format!("{}&restore", version.line("POST")), request.into()).await;
            }
        }
    }
    own
}

/// Its commands may fail, or stop halfway.
async fn operator(store: &Store, mut random: Random, end: Instant) {
    while Instant::now() < end {
        sleep(Duration::from_millis(random.between(1, 9_000))).await;
        let machine = &store.cluster.gateways.0[random.index(store.cluster.gateways.0.len())];
        let Some(tiers) = machine
            .lock()
            .running
            .as_ref()
            .map(|it| it.1.tiers().clone())
        else {
            continue;
        };
        let command = tiers.set_draining(TIER, random.chance(350));
        drop(timeout(Duration::from_secs(3), Box::pin(command)).await);
    }
}

fn hold(status: &str) -> String {
    format!("<LegalHold><Status>{status}</Status></LegalHold>")
}

#[test]
fn a_long_move_ends_despite_clocks_and_a_kill() {
    on_store(LONG_DAY_S, async |store| {
        store.scan().await;
        store.remote.behave(Behaviour::Slow(12_000));
        skew_clocks(&store.cluster);
        let version = store.put("k", 3 * LARGE, &[IN_TIER]).await;
        let step = LongStep {
            cluster: &store.cluster,
            job: "tiers",
            item: "task",
            lease: Duration::from_secs(20),
        };

        step.check(async || store.head(&version).await.tiered().is_some())
            .await;
        store.remote.behave(Behaviour::Works);
        store.check(&version).await;
    });
}

#[test]
fn a_long_scan_ends_despite_clocks_and_a_kill() {
    on_store(LONG_DAY_S, async |store| {
        store.put_in_tier("k", CHUNKED).await;
        store.remote.behave(Behaviour::Slow(13_000));
        skew_clocks(&store.cluster);
        store.tiers().request_scan(TIER).await.unwrap();
        let step = LongStep {
            cluster: &store.cluster,
            job: "tiers",
            item: "tier",
            lease: Duration::from_secs(20),
        };

        step.check(async || !store.status().await.is_scanning).await;
        assert_eq!(store.status().await.last_error, None);
    });
}

#[test]
fn a_lost_bucket_and_a_lost_tier_hold_up_no_other() {
    on_store(LONG_DAY_S, async |store| {
        store.send("PUT /another", &[], "").await;
        let other = TierDefinition {
            prefix: "other/".to_owned(),
            ..definition()
        };
        store.define("DEEP_ARCHIVE", other).await.unwrap();
        let names = store.gateway().catalog().registers().names_below("").await;
        let tier = names
            .unwrap()
            .into_iter()
            .find(|it| it.ends_with("DEEP_ARCHIVE"));
        for name in ["bucket/another", &tier.unwrap()] {
            lose_row(&store.cluster, BucketId::SYSTEM, name).await;
        }
        store.restart_gateways().await;

        store.put_in_tier("k", CHUNKED).await;
        store.scan().await;
        store.await_error("no intact copy").await;
    });
}

#[test]
fn no_job_takes_a_placeholder_for_its_object() {
    on_store(10, async |store| {
        store.put_in_tier("a", CHUNKED).await;
        let (gateway, bucket) = (store.gateway(), store.bucket().await);
        let key = ObjectKey::parse("a").unwrap();
        give_up_row(&store.cluster, gateway.coordinator(), bucket.reference, key).await;
        store.scan().await;
        assert_eq!(store.status().await.stranded, 1);

        let request = BucketRestoreRequest {
            to_ms: gateway.coordinator().environment().now_ms(),
            ..BucketRestoreRequest::default()
        };
        pass_seconds(5).await;
        let rewound = gateway
            .objects()
            .rewind_page(&bucket, &request, LASTS, None);
        assert_eq!(Box::pin(rewound).await.unwrap().failures.len(), 1);

        store.put("b", 10, &[]).await;
        let rules = "<LifecycleConfiguration><Rule><Filter><ObjectSizeLessThan>20</ObjectSizeLessThan></Filter>\
                     <Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
        store.send("PUT /bucket?lifecycle", &[], rules).await;
        until("the expiry", async || {
            store.ask("HEAD /bucket/b", &[]).await.status() == 404
        })
        .await;
        assert_eq!(store.ask("HEAD /bucket/a", &[]).await.status(), 500);
        assert!(!store.remote.keys().is_empty());
    });
}
