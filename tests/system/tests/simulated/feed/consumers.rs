//! Subscriptions: where they begin and end, and what their status says.

use super::*;
use crate::leases::{LongStep, skew_clocks};
use crate::lifecycle::set_day;
use crate::queues::lose_row;
use ringfort_control::recover::RecoveryOptions;
use ringfort_feed::{Consumer, Delivery, Gap, SubscriptionStatus, WatchError};
use ringfort_objects::swap::RewriteOutcome;
use ringfort_rewrite::{RewriteAction, RoomBudget, rewrite_version};
use ringfort_s3::event::event_name;
use ringfort_s3::names::VersionId;
use ringfort_wire::environment::WallClock as _;

impl Store {
    async fn status(&self) -> SubscriptionStatus {
        let (gateway, bucket) = (self.gateway(1), self.bucket().await);
        gateway
            .objects()
            .feeds()
            .status(&bucket)
            .await
            .unwrap()
            .subscriptions
            .remove(0)
    }
}

#[test]
fn a_subscription_gets_later_changes_promptly_while_another_is_down() {
    on_store(Versioning::Enabled, async |store| {
        let silent = Writer::new(&store.cluster, 5);
        silent.hold(is_for_log);
        silent.delete("earlier").await.unwrap();
        let (down, up) = (store.subscribe("down").await, store.subscribe("up").await);
        down.set_down(true);
        let (began_ms, mut expected) = (store.cluster.client_clock.now_ms(), Vec::new());
        for (turn, pause_ms) in [0, 0, 500, 900, 1_100, 3_000, 0, 20_000]
            .into_iter()
            .enumerate()
        {
            pass_ms(pause_ms).await;
            expected.push(store.send(turn % 2, Method::PUT, "k").await);
            pass_ms(250).await;
            assert_eq!(named(&up.events()), expected);
        }
        let status = store.status().await;
        assert_eq!(status.last_error.as_deref(), Some("the sink is down"));
        assert!(
            status.delivered_before_ms <= began_ms && status.lag_ms > 20_000,
            "{status:?}"
        );
        for feeds in [
            store.gateway(0).objects().feeds(),
            store.observer.objects.feeds(),
        ] {
            assert!(
                feeds
                    .search(Duration::from_secs(60))
                    .await
                    .subscriptions
                    .iter()
                    .any(|it| it.last_error == status.last_error)
            );
        }
        store.stop_gateways();
        down.set_down(false);
        store.start_gateways();
        pass_ms(20_000).await;
        assert_eq!(named(&down.events()), expected);
        let status = store.status().await;
        assert_eq!((status.lag_ms, status.last_error), (0, None));
        assert!(status.delivered_before_ms > store.cluster.client_clock.now_ms() - 3_000);
        let gateway = store.gateway(0);
        let found = gateway.objects().feeds().search(Duration::from_secs(60));
        let found = found.await.subscriptions;
        assert!(found.iter().all(|it| it.backlog_batches == 0), "{found:?}");
    });
}

#[test]
fn the_watermark_waits_for_an_event_in_an_outbox() {
    on_store(Versioning::Enabled, async |store| {
        store.subscribe("sink").await;
        store.stop_gateways();
        let silent = Writer::new(&store.cluster, 5);
        silent.hold(is_for_log);
        silent.delete("k").await.unwrap();
        let acknowledged_ms = store.cluster.client_clock.now_ms();
        pass_ms(10_000).await;
        let status = store
            .observer
            .objects
            .feeds()
            .status(&*store.bucket().await)
            .await
            .unwrap();
        assert!(status.published_before_ms.unwrap() <= acknowledged_ms);
        assert!(status.subscriptions[0].delivered_before_ms <= acknowledged_ms);
    });
}

#[test]
fn a_feed_goes_on_if_a_recovery_has_lost_its_register() {
    on_store(Versioning::Enabled, async |store| {
        let (sink, catalog) = (store.subscribe("sink").await, &store.observer.catalog);
        let log = store.bucket().await.reference.id.feed_log();
        catalog.end_feed(log).await.unwrap();
        catalog.raise_generations(false).await.unwrap();
        let put = store.send(0, Method::PUT, "k").await;
        pass_ms(5_000).await;
        assert_eq!(named(&sink.events()), [put]);
    });
}

#[test]
fn the_last_events_outlive_their_bucket_and_then_nothing_stays() {
    on_store(Versioning::Unversioned, async |store| {
        store.send(0, Method::PUT, "k").await;
        pass_ms(1_000).await;
        store.stop_gateways();
        let (sink, silent) = (
            store.subscribe("sink").await,
            Writer::new(&store.cluster, 5),
        );
        let (mut watch, catalog) = (store.watch(Start::Now).await, &store.observer.catalog);
        silent.hold(is_for_log);
        let deleted = silent.delete("k").await.unwrap();
        catalog.delete_bucket(&*store.bucket().await).await.unwrap();
        pass_ms(40_000).await;
        store.start_gateways();
        pass_ms(15_000).await;
        assert_eq!(named(&sink.events()), [deleted]);
        assert_eq!(watch.next(Duration::ZERO).await.unwrap().len(), 1);
        assert_eq!(
            watch.next(Duration::from_secs(5)).await,
            Err(WatchError::Removed)
        );
        store.jump_ms(8 * 86_400_000);
        pass_ms(60_000).await;
        assert_eq!(catalog.feed_logs().await, Ok(Vec::new()));
    });
}

#[test]
fn a_subscription_behind_the_retention_reports_its_gap() {
    on_store(Versioning::Enabled, async |store| {
        store.change_feed(|feed| feed.retention_s = Some(10)).await;
        let sink = store.subscribe("sink").await;
        sink.set_down(true);
        store.send(0, Method::PUT, "lost").await;
        pass_ms(25_000).await;
        sink.set_down(false);
        let kept = store.send(0, Method::PUT, "kept").await;
        pass_ms(10_000).await;
        assert_eq!(
            (named(&sink.events()), sink.gaps()),
            (vec![kept], vec![Gap::Expired])
        );
        assert_eq!(store.status().await.gaps, 1);

        store.stop_gateways();
        store.start_gateways();
        pass_ms(5_000).await;
        let gateway = store.gateway(0);
        let feeds = gateway.objects().feeds();
        for is_open in [true, false] {
            let found = feeds.search(Duration::from_secs(60)).await.subscriptions;
            assert_eq!(
                (found[0].gaps, found[0].last_gap_ms.is_some()),
                (1, is_open)
            );
            let accepted = feeds.accept_gaps(name().as_str()).await.unwrap();
            assert_eq!(accepted.len(), usize::from(is_open));
        }
    });
}

#[test]
fn a_recovery_is_reported_before_any_later_event() {
    on_store(Versioning::Enabled, async |store| {
        let (sink, cursor) = (
            store.subscribe("sink").await,
            store.watch(Start::Now).await.cursor(),
        );
        let before = store.send(0, Method::PUT, "before").await;
        pass_ms(5_000).await;
        let (remaining, lost) = store.cluster.machines.split_first().unwrap();
        lost.iter().for_each(|it| it.lock().crash(true));
        let wanted = RecoveryOptions {
            nodes: lost.iter().map(|it| it.lock().id).collect(),
            ..RecoveryOptions::default()
        };
        pass_ms(5_000).await;
        let recoverer = Arc::clone(&remaining.lock().running.as_ref().unwrap().recoverer);
        recoverer.carry_out(&wanted).await.unwrap();
        pass_ms(30_000).await;
        let after = store.send(0, Method::PUT, "after").await;
        pass_ms(1_000).await;
        assert_eq!(
            (named(&sink.events()), sink.gaps()),
            (vec![before, after], vec![Gap::Recovered])
        );
        let mut watch = store
            .gateway(0)
            .objects()
            .feeds()
            .watch(&name(), Start::At(cursor))
            .await
            .unwrap();
        assert_eq!(
            watch.next(Duration::ZERO).await,
            Err(WatchError::Gap(Gap::Recovered))
        );
    });
}

#[test]
fn a_subscription_skips_the_eras_that_a_restore_leaves_out() {
    use ringfort_tests::whole::restore::{Backup, options, recoverer, start_from};
    on_store(Versioning::Enabled, async |store| {
        let (sink, cluster) = (store.subscribe("sink").await, &store.cluster);
        sink.set_down(true);
        let before = store.send(0, Method::PUT, "before").await;
        pass_ms(2_000).await;
        let backups = [0, 1, 2].map(|it| Backup::snapshot(cluster, it).unwrap());
        start_from(cluster, &backups, false).await.unwrap();
        recoverer(cluster, 0)
            .unwrap()
            .carry_out(&options())
            .await
            .unwrap();
        sink.set_down(false);
        pass_ms(30_000).await;
        let after = store.send(0, Method::PUT, "after").await;
        pass_ms(5_000).await;
        assert_eq!(
            (named(&sink.events()), sink.gaps()),
            (vec![before, after], vec![Gap::Recovered])
        );
    });
}

#[test]
fn lifecycle_rules_have_events_of_their_own_and_rewrites_have_none() {
    on_store(Versioning::Enabled, async |store| {
        set_day(&store.cluster, Duration::from_secs(4));
        let mut client = Client::new(&store.cluster.clients(2), Duration::from_secs(60));
        let put = S3Request {
            body: "body".into(),
            ..S3Request::new(Method::PUT, "/bucket/k")
        };
        let id = VersionId::Id(
            client
                .insist(put)
                .await
                .unwrap()
                .header("x-amz-version-id")
                .unwrap()
                .to_owned(),
        );
        let (gateway, bucket, key) = (
            store.gateway(0),
            store.bucket().await,
            ObjectKey::parse("k").unwrap(),
        );
        let object = gateway.objects().object(&System, &bucket, &key);
        assert_ne!(
            Box::pin(rewrite_version(
                object,
                &id,
                None,
                RewriteAction::Encrypt,
                &RoomBudget::default()
            ))
            .await
            .unwrap(),
            RewriteOutcome::Unchanged
        );
        let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status>\
            <Filter><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan></Filter>\
            <Transition><Days>0</Days><StorageClass>STANDARD_IA</StorageClass></Transition><Expiration><Days>5</Days></Expiration>\
            <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>";
        let set = S3Request {
            query: &[("lifecycle", "")],
            body: rules.into(),
            ..S3Request::new(Method::PUT, "/bucket")
        };
        client.insist(set).await.unwrap();
        pass_ms(60_000).await;
        let events = drain(&mut store.watch(Start::Oldest).await).await;
        let names: Vec<_> = events
            .iter()
            .map(|it| event_name(&it.event))
            .take(4)
            .collect();
        let expired = [
            "s3:LifecycleExpiration:DeleteMarkerCreated",
            "s3:LifecycleExpiration:Delete",
        ];
        assert_eq!(
            names,
            [["s3:ObjectCreated:Put", "s3:LifecycleTransition"], expired].concat()
        );
    });
}

#[test]
fn idle_feeds_cost_one_question_a_second_for_each_node() {
    on_store(Versioning::Enabled, async |store| {
        let mut client = Client::new(&store.cluster.clients(2), Duration::from_secs(60));
        for number in 0..10 {
            let (bucket, catalog) = (format!("idle{number}"), &store.observer.catalog);
            client
                .insist(S3Request::new(Method::PUT, &format!("/{bucket}")))
                .await
                .unwrap();
            let found = catalog
                .bucket_fresh(&BucketName::parse(&bucket).unwrap())
                .await
                .unwrap()
                .unwrap();
            catalog
                .change_feed(&found, |feed| feed.requested = vec!["sink/all".to_owned()])
                .await
                .unwrap();
            client
                .insist(S3Request::new(Method::PUT, &format!("/{bucket}/k")))
                .await
                .unwrap();
        }
        let (sink, process) = (Sink::new("sink"), Writer::new(&store.cluster, 5));
        process.objects.feeds().register(sink.clone());
        tokio::spawn(process.objects.feeds().clone().run());
        pass_ms(10_000).await;
        assert_eq!(sink.events().len(), 10);
        process.line.sent.store(0, Ordering::Relaxed);
        pass_ms(10_000).await;
        assert_eq!(
            process.line.sent.load(Ordering::Relaxed),
            10 * store.cluster.machines.len()
        );
    });
}

/// Fails every delivery, and counts them.
#[derive(Default)]
struct Refusing {
    /// Whether it gets some events through first.
    advances: bool,
    calls: AtomicUsize,
}

impl Consumer for Refusing {
    fn kind(&self) -> &'static str {
        "sink"
    }

    fn deliver<'a>(
        &'a self,
        delivery: Delivery<'a>,
    ) -> futures_util::future::BoxFuture<'a, Result<(), String>> {
        self.calls.fetch_add(1, Ordering::Relaxed);
        if self.advances {
            delivery.note_progress();
        }
        Box::pin(async { Err("refused".to_owned()) })
    }
}

#[test]
fn only_a_delivery_that_gets_nowhere_backs_off() {
    for (advances, expected) in [(false, 8..30), (true, 300..600)] {
        on_store(Versioning::Enabled, async move |store| {
            let consumer = Arc::new(Refusing {
                advances,
                ..Refusing::default()
            });
            for machine in &store.cluster.gateways.0 {
                machine.lock().register(consumer.clone());
            }
            store.subscribe("sink").await;
            store.send(0, Method::PUT, "k").await;
            pass_ms(60_000).await;
            let calls = consumer.calls.load(Ordering::Relaxed);
            assert!(expected.contains(&calls), "{calls}");
        });
    }
}

#[test]
fn a_gateway_that_cannot_deliver_soon_leaves_it_to_one_that_can() {
    on_store(Versioning::Enabled, async |store| {
        store.cluster.gateways.0[0]
            .lock()
            .register(Arc::new(Refusing::default()));
        let (sink, mut expected) = (store.subscribe("sink").await, Vec::new());
        for _ in 0..3 {
            expected.push(store.send(0, Method::PUT, "k").await);
            pass_ms(5_500).await;
            assert_eq!(named(&sink.events()), expected);
            pass_ms(2_000).await;
        }
    });
}

#[test]
fn a_long_step_ends_despite_clocks_and_a_kill() {
    on_store(Versioning::Enabled, async |store| {
        let sink = store.subscribe("sink").await;
        sink.set_delay_ms(20_000);
        skew_clocks(&store.cluster);
        let expected = [store.send(0, Method::PUT, "k").await];
        let step = LongStep {
            cluster: &store.cluster,
            job: "feed",
            item: "subscription",
            lease: Duration::from_secs(6),
        };

        step.check(async || named(&sink.events()) == expected).await;
    });
}

#[test]
fn a_lost_batch_is_a_gap_that_holds_up_no_other_event() {
    on_store(Versioning::Enabled, async |store| {
        let sink = store.subscribe("sink").await;
        sink.set_down(true);
        let before = store.send(0, Method::PUT, "before").await;
        pass_ms(1_000).await;
        store.send(0, Method::PUT, "lost").await;
        let log = store.bucket().await.reference.id.feed_log();
        lose_row(&store.cluster, log, &format!("batch/0/{:020}", 1)).await;

        // This gateway has to find the end of the log first.
        let after = store.send(1, Method::PUT, "after").await;
        sink.set_down(false);
        pass_ms(20_000).await;
        assert_eq!(named(&sink.events()), [before, after]);
        assert_eq!(sink.gaps(), [Gap::Damaged]);
        assert_eq!(store.status().await.gaps, 1);

        store.change_feed(|feed| feed.retention_s = Some(10)).await;
        store.stop_gateways();
        store.start_gateways();
        pass_ms(20_000).await;
        assert_eq!(
            store.observer.catalog.feed_log(log).holds(1).await,
            Ok(false)
        );
    });
}
