//! Sources that fail or lie, and gateways that die.

use super::source::{error, omit};
use super::*;

fn is_listing(target: &str) -> bool {
    target.contains("versions")
}

fn needs_customer_key() -> http::Response<Bytes> {
    error(
        400,
        "InvalidRequest",
        "The object was stored using a form of Server Side Encryption.",
    )
}

#[test]
fn a_listing_that_fails_or_leaves_something_out_deletes_nothing() {
    on_stores(true, async |stores| {
        let older = stores.send("PUT /source/a", "1").await;
        stores.send("PUT /source/a", "2").await;
        stores.send("PUT /source/b", "3").await;
        stores.start().await;
        stores.source.misbehave(move |target, response| {
            if is_listing(target) {
                omit(response, &older);
                omit(response, "<Key>b<");
            }
        });
        assert_eq!(stores.run(FINISH).await.state, ImportState::Ready);
        assert_eq!(stores.reported(ImportSeverity::Failed).await, ["a", "b"]);
        for (status, code) in [(403, "AccessDenied"), (404, "NoSuchBucket")] {
            stores.source.misbehave(move |target, response| {
                if is_listing(target) {
                    *response = error(status, code, "");
                }
            });
            assert_eq!(stores.run(SYNC).await.failed, 1);
        }
        stores.source.misbehave(|target, response| {
            if target != "/" {
                *response = error(404, "NoSuchBucket", "");
            }
        });
        assert_eq!(stores.run(FINISH).await.failed, 1);
        assert!(!stores.is_open().await);
        stores.check_equal().await;
    });
}

#[test]
fn a_cluster_that_has_taken_the_address_of_its_source_opens_nothing() {
    on_stores(true, async |stores| {
        stores.start().await;
        let own = stores.ask("GET /bucket?versioning", "").await;
        stores.source.misbehave(move |target, response| {
            if target.contains("versioning") {
                *response.headers_mut() = own.head.headers.clone();
            }
        });
        assert_eq!(stores.run(FINISH).await.failed, 1);
        assert!(!stores.is_open().await);
        stores.source.recover();
        assert_eq!(stores.run(FINISH).await.state, ImportState::Done);
    });
}

#[test]
fn keys_that_minio_counts_but_does_not_list_are_reported() {
    on_stores(false, async |stores| {
        stores.send("PUT /source/x", "1").await;
        for (counted, notes) in [(1, 0), (2, 1)] {
            stores.source.misbehave(move |target, response| {
                response.headers_mut().insert("server", "MinIO".parse().unwrap());
                if target.ends_with("datausageinfo") {
                    let usage = format!(r#"{{"lastUpdate": "", "bucketsUsageInfo": {{"bucket": {{"objectsCount": {counted}}}}}}}"#);
                    *response.body_mut() = usage.into();
                }
            });
            assert_eq!(stores.start().await.notes, notes);
        }
    });
}

#[test]
fn a_corrupt_version_keeps_the_buckets_closed_and_is_later_put_in_its_place() {
    on_stores(true, async |stores| {
        stores.send("PUT /source/a", "first").await;
        stores.send("PUT /source/a", "right").await;
        stores.send("PUT /source/a", "third").await;
        stores.source.misbehave(|_, response| {
            response.headers_mut().remove("x-amz-checksum-crc64nvme");
            if *response.body() == "right" {
                *response.body_mut() = "wrong".into();
            }
        });
        assert_eq!(stores.start().await.failed, 1);
        assert_eq!(stores.run(FINISH).await.state, ImportState::Ready);
        assert_eq!(stores.contents("bucket").await.len(), 2);
        assert!(!stores.is_open().await);
        stores.source.recover();
        assert_eq!(stores.run(FINISH).await.state, ImportState::Done);
        stores.check_equal().await;
    });
}

#[test]
fn a_skipped_version_is_reported_by_each_pass_and_displaces_nothing() {
    on_stores(true, async |stores| {
        let sealed = stores.send("PUT /source/a", "1").await;
        stores.send("PUT /source/a", "2").await;
        stores.source.misbehave(move |target, response| {
            if target.contains(&sealed) {
                *response = needs_customer_key();
            }
        });
        assert_eq!(stores.start().await.copied.versions, 1);
        let info = stores.run(FINISH).await;
        assert_eq!((info.state, info.copied.versions), (ImportState::Done, 0));
        assert_eq!(stores.reported(ImportSeverity::Skipped).await, ["a"]);
    });
}

#[test]
fn a_write_after_the_last_pass_keeps_the_buckets_closed() {
    on_stores(false, async |stores| {
        stores.start().await;
        stores.send("PUT /source/late", "1").await;
        for (force, state) in [(false, ImportState::Ready), (true, ImportState::Done)] {
            let mut is_first = true;
            stores.source.misbehave(move |target, response| {
                if is_listing(target) && std::mem::take(&mut is_first) {
                    omit(response, "late");
                }
            });
            let info = stores.run(ImportAction::Finish { force }).await;
            assert_eq!((info.state, stores.is_open().await), (state, force));
            assert_eq!(
                info.error.is_some_and(|it| it.contains("still changing")),
                !force
            );
            assert_eq!(stores.reported(ImportSeverity::Failed).await, ["late"]);
        }
    });
}

#[test]
fn locks_that_the_key_may_not_read_are_not_dropped_in_silence() {
    on_stores(true, async |stores| {
        stores.send("PUT /source/a", "1").await;
        stores.source.misbehave(|target, response| {
            if target.contains("retention") {
                *response = error(403, "AccessDenied", "");
            }
        });
        assert_eq!(stores.start().await.failed, 1);
    });
}

#[test]
fn finishing_outlasts_a_crash_in_each_phase() {
    on_stores(true, async |stores| {
        stores.send("PUT /source/a", "1").await;
        stores.send("PUT /source/a?legal-hold", HOLD).await;
        stores
            .begin(StartImport {
                finish: true,
                ..request()
            })
            .await;
        for phase in [
            ImportState::Copying,
            ImportState::Comparing,
            ImportState::Opening,
        ] {
            loop {
                let state = Imports(&stores.catalog()).info(NAME).await.unwrap().state;
                if state == phase {
                    break;
                }
                assert!(state.is_busy(), "{phase:?} was left out");
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            stores.restart_gateways().await;
            assert!(!stores.is_open().await);
        }
        assert_eq!(stores.settled().await.state, ImportState::Done);
        stores.check_equal().await;
        assert_eq!(
            stores
                .ask("HEAD /bucket/a", "")
                .await
                .header("x-amz-object-lock-legal-hold"),
            Some("ON")
        );
    });
}

#[test]
fn a_pass_outlasts_crashes_and_outages_and_reports_each_item_once() {
    on_stores(true, async |stores| {
        for number in 0..40 {
            stores
                .send(
                    &format!("PUT /source/{:02}", number / 2),
                    &"x".repeat(3000 + number),
                )
                .await;
        }
        let sealed = stores.send("PUT /source/0", "").await;
        stores.source.misbehave(|target, response| {
            if target.starts_with("/bucket/0?") {
                *response = needs_customer_key();
            }
        });
        stores
            .begin(StartImport {
                bytes_per_s: Some(3000),
                parallel: Some(2),
                ..request()
            })
            .await;
        for versions in [8, 16] {
            let info = stores
                .until(|it| it.state == ImportState::Copying && it.checked.versions >= versions)
                .await;
            assert!(info.eta_s.is_some());
            stores.restart_gateways().await;
        }
        stores.until(|it| it.checked.versions >= 24).await;
        stores
            .source
            .misbehave(|_, response| *response = error(502, "BadGateway", ""));
        assert_eq!(
            stores.until(|it| it.error.is_some()).await.state,
            ImportState::Copying
        );
        stores.source.recover();
        let info = stores.settled().await;
        assert_eq!(
            (info.total.versions, info.failed, info.error),
            (41, 0, None)
        );
        assert_eq!(stores.reported(ImportSeverity::Skipped).await, ["0"]);
        stores
            .send(&format!("DELETE /source/0?versionId={sealed}"), "")
            .await;
        stores.check_equal().await;
    });
}

/// To each of the two, the other's lease seems void.
#[test]
fn gateways_whose_clocks_differ_let_a_long_transfer_end() {
    on_stores(false, async |stores| {
        stores.send("PUT /source/slow", &"x".repeat(30_000)).await;
        let clock = stores.cluster.gateways.0[1].lock().clock.clone();
        clock.set_error_ms(-60_000);
        stores
            .begin(StartImport {
                bytes_per_s: Some(1000),
                ..request()
            })
            .await;
        assert_eq!(stores.settled().await.copied.versions, 1);
        stores.check_equal().await;
    });
}

#[test]
fn full_disks_pause_a_pass_until_there_is_room() {
    on_stores(true, async |stores| {
        let leave_free = |bytes: u64| {
            for machine in stores.cluster.machines.iter() {
                let disk = machine.lock().disk.clone();
                let capacity = disk.platter.used_bytes() + bytes;
                disk.platter.set_capacity(Some(capacity));
            }
        };
        for size in [10, 100_000, 1_500_000] {
            stores.send("PUT /source/a", &"x".repeat(size)).await;
        }
        leave_free(900_000);
        stores
            .begin(StartImport {
                finish: true,
                ..request()
            })
            .await;
        let paused = stores.until(|it| it.error.is_some()).await;
        assert_eq!((paused.state, paused.failed), (ImportState::Copying, 0));
        assert!(!stores.is_open().await);
        leave_free(1 << 30);
        assert_eq!(stores.settled().await.state, ImportState::Done);
        stores.check_equal().await;
    });
}
