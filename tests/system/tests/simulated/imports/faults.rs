//! Sources that fail or lie, and gateways that die.

use super::*;
use crate::leases::{LongStep, skew_clocks};
use ringfort_tests::whole::stores::denial::error;
use ringfort_tests::whole::stores::source::omit;

fn is_listing(uri: &str) -> bool {
    uri.contains("versions")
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
        for key in ["b", "c", "d"] {
            stores.send(&format!("PUT /source/{key}"), "3").await;
        }
        stores.start().await;
        stores.source.misbehave(move |uri, response| {
            if is_listing(uri) {
                omit(response, &older);
                omit(response, "<Key>b<");
            }
        });
        assert_eq!(stores.run(FINISH).await.state, ImportState::Ready);
        assert_eq!(stores.reported(ImportSeverity::Failed).await, ["a", "b"]);
        for (status, code) in [(403, "AccessDenied"), (404, "NoSuchBucket")] {
            stores.source.misbehave(move |uri, response| {
                if is_listing(uri) {
                    *response = error(status, code, "");
                }
            });
            assert_eq!(stores.run(SYNC).await.failed, 1);
        }
        stores.source.misbehave(|uri, response| {
            if uri != "/" {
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
        stores.source.misbehave(move |uri, response| {
            if uri.contains("versioning") {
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
        // One note always says that MinIO may hide keys.
        for (counted, notes) in [(1, 1), (2, 2)] {
            stores.source.misbehave(move |uri, response| {
                response.headers_mut().insert("server", "MinIO".parse().unwrap());
                if uri.ends_with("datausageinfo") {
                    let usage = format!(r#"{{"lastUpdate": "", "bucketsUsageInfo": {{"bucket": {{"objectsCount": {counted}}}}}}}"#);
                    *response.body_mut() = usage.into();
                }
            });
            assert_eq!(stores.start().await.notes, notes);
        }
    });
}

#[test]
fn a_wrong_checksum_is_dropped_only_for_minio_and_its_hidden_keys_need_consent() {
    on_stores(false, async |stores| {
        stores.send("PUT /source/x", "1").await;
        let lie_as = |server: &'static str| {
            stores.source.misbehave(move |uri, response| {
                let headers = response.headers_mut();
                headers.insert("server", server.parse().unwrap());
                headers.insert("x-amz-checksum-crc64nvme", "AAAAAAAAAAA=".parse().unwrap());
                if uri.contains("minio/admin") {
                    *response = error(403, "AccessDenied", "Access Denied");
                }
            });
        };
        lie_as("other");
        assert_eq!(stores.start().await.failed, 1);
        lie_as("MinIO");
        let info = stores.run(FINISH).await;
        assert_eq!(
            (info.state, info.copied.versions, info.failed),
            (ImportState::Ready, 1, 1)
        );
        // The question about hidden keys names no key.
        assert_eq!(stores.reported(ImportSeverity::Failed).await, [""]);

        let consent = ImportConsent {
            allows_hidden_keys: true,
            ..ImportConsent::default()
        };
        assert_eq!(
            stores.run_with(FINISH, &consent).await.state,
            ImportState::Done
        );
        stores.source.recover();
        stores.check_equal().await;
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
        let info = stores.run(FINISH).await;
        assert_eq!((info.state, info.copied.versions), (ImportState::Ready, 0));
        assert_eq!(stores.contents("bucket").await.len(), 2);
        assert!(!stores.is_open().await);
        stores.source.recover();
        assert_eq!(stores.run(FINISH).await.state, ImportState::Done);
        stores.check_equal().await;
    });
}

/// The source archives each version as soon as it has been copied, so no version can be fetched twice.
#[test]
fn a_version_that_arrives_late_moves_the_newer_ones_without_the_source() {
    on_stores(true, async |stores| {
        let old = stores.send("PUT /source/a", "old").await;
        let large = stores.send("PUT /source/a", &"x".repeat(40_000)).await;
        stores.send("DELETE /source/a", "").await;
        let small = stores.send("PUT /source/a", "small").await;
        let archive = |ids: Vec<String>| {
            stores.source.misbehave(move |uri, response| {
                if ids
                    .iter()
                    .any(|id| uri.ends_with(&format!("?versionId={id}")))
                {
                    *response = error(403, "InvalidObjectState", "");
                }
            });
        };
        archive(vec![old.clone()]);
        assert_eq!(stores.start().await.copied.versions, 3);
        let before = stores.contents("bucket").await;
        archive(vec![old, large.clone(), small.clone()]);
        let info = stores.run(SYNC).await;
        assert_eq!((info.failed, info.copied.versions), (1, 0));
        assert_eq!(stores.contents("bucket").await, before);
        archive(vec![large, small]);
        assert_eq!(stores.run(SYNC).await.failed, 0);
        stores.check_equal().await;
    });
}

#[test]
fn a_crash_while_versions_move_loses_none() {
    on_stores(false, async |stores| {
        let versioning = |status: &str| {
            format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>")
        };
        for (status, body) in [
            ("Enabled", "late"),
            ("Suspended", "null"),
            ("Enabled", "one"),
            ("Enabled", "two"),
        ] {
            stores
                .send("PUT /source?versioning", &versioning(status))
                .await;
            stores.send("PUT /source/a", body).await;
        }
        let serve_only = |is_late: bool| {
            stores.source.misbehave(move |uri, response| {
                let is_body = uri.starts_with("/bucket/a?versionId") && !uri.contains('&');
                if is_body && (*response.body() == "late") != is_late {
                    *response = error(403, "InvalidObjectState", "");
                }
            });
        };
        serve_only(false);
        assert_eq!(stores.start().await.copied.versions, 3);
        serve_only(true);
        let consent = ImportConsent::default();
        Imports(&stores.catalog())
            .change(NAME, SYNC, &consent)
            .await
            .unwrap();
        loop {
            let listing = stores.ask("GET /bucket?versions", "").await.body;
            if String::from_utf8_lossy(&listing).contains("ringfort-spare-") {
                break;
            }
            let info = Imports(&stores.catalog()).info(NAME).await.unwrap();
            assert!(info.state.is_busy(), "no spare was seen");
        }
        stores.restart_gateways().await;
        assert_eq!(stores.settled().await.failed, 0);
        stores.check_equal().await;
    });
}

#[test]
fn an_object_stays_until_what_has_overwritten_it_is_copied() {
    on_stores(false, async |stores| {
        stores.send("PUT /source/a", "plain").await;
        stores.start().await;
        stores.send("PUT /source/a", "sealed").await;
        stores.source.misbehave(|_, response| {
            if *response.body() == "sealed" {
                *response = needs_customer_key();
            }
        });
        assert_eq!(stores.run(FINISH).await.state, ImportState::Ready);
        assert_eq!(stores.reported(ImportSeverity::Failed).await, ["a"]);
        assert_eq!(stores.ask("GET /bucket/a", "").await.body, "plain");
    });
}

#[test]
fn a_dry_run_reports_an_archived_object_but_not_a_restored_one() {
    on_stores(false, async |stores| {
        for key in ["archived", "restored"] {
            let path = format!("/source/{key}");
            let mut put = Request::new(Method::PUT, &path);
            (put.headers, put.body) = (&[("x-amz-storage-class", "GLACIER")], key.into());
            stores.client().insist(put).await.unwrap();
        }
        stores.source.misbehave(|_, response| {
            if *response.body() == "archived" {
                *response = error(403, "InvalidObjectState", "");
            }
        });
        let dry_run = StartImport {
            dry_run: true,
            ..request()
        };
        stores.begin(dry_run).await;
        stores.settled().await;
        assert_eq!(stores.reported(ImportSeverity::Failed).await, ["archived"]);
    });
}

#[test]
fn a_skipped_version_is_reported_by_each_pass_and_displaces_nothing() {
    on_stores(true, async |stores| {
        let sealed = stores.send("PUT /source/a", "1").await;
        stores.send("PUT /source/a", "2").await;
        stores.source.misbehave(move |uri, response| {
            if uri.contains(&sealed) {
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
            let mut is_copied = false;
            stores.source.misbehave(move |uri, response| {
                // The work on a bucket ends with its uploads.
                is_copied |= uri.contains("uploads");
                if is_listing(uri) && !is_copied {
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
        stores.source.misbehave(|uri, response| {
            if uri.contains("retention") {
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
        stores.source.misbehave(|uri, response| {
            if uri.starts_with("/bucket/0?") {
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

#[test]
fn a_long_step_ends_despite_clocks_and_a_kill() {
    on_stores(false, async |stores| {
        stores.send("PUT /source/slow", &"x".repeat(30_000)).await;
        skew_clocks(&stores.cluster);
        let slow = StartImport {
            bytes_per_s: Some(1000),
            ..request()
        };
        stores.begin(slow).await;
        let step = LongStep {
            cluster: &stores.cluster,
            job: "import",
            item: "import",
            lease: Duration::from_secs(10),
        };

        step.check(async || {
            let info = Imports(&stores.catalog()).info(NAME).await;
            info.is_ok_and(|it| it.state == ImportState::Ready)
        })
        .await;
        stores.check_equal().await;
    });
}
