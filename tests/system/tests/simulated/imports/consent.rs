//! Sources that have lost their data, and buckets that would become public.

use super::*;
use crate::queues::give_up_row;
use ringfort_tests::whole::stores::denial::error;
use ringfort_tests::whole::stores::source::omit;
use ringfort_types::id::ObjectKey;

const FORCE: ImportAction = ImportAction::Finish { force: true };

impl Stores {
    /// Allows what the report asks for.
    async fn consent(&self) -> ImportConsent {
        let report = Imports(&self.catalog()).report(NAME, 0).await.unwrap();
        let codes = |flag: &str| -> Vec<String> {
            let rests = report
                .items
                .iter()
                .filter_map(|it| it.message.split_once(flag));
            rests.map(|it| it.1[..16].to_owned()).collect()
        };
        ImportConsent {
            deletions: codes("--allow-deletions "),
            public: codes("--allow-public "),
            ..ImportConsent::default()
        }
    }

    async fn put_all(&self, keys: &str, body: &str) {
        for key in keys.chars() {
            self.send(&format!("PUT /source/{key}"), body).await;
        }
    }

    async fn delete_all(&self, keys: &str) {
        for key in keys.chars() {
            self.send(&format!("DELETE /source/{key}"), "").await;
        }
    }

    fn list_bucket_as_created_in(&self, year: u32) {
        self.source.misbehave(move |uri, response| {
            if uri == "/" {
                let date =
                    format!("</Name><CreationDate>{year}-01-01T00:00:00.000Z</CreationDate>");
                let listing = String::from_utf8_lossy(response.body()).replace("</Name>", &date);
                *response = http::Response::new(listing.into());
            }
        });
    }

    /// Checks that this pass asks for consent, and leaves the copy as it is.
    async fn check_refused(&self, action: ImportAction, consent: &ImportConsent) {
        let before = self.contents("bucket").await;
        let info = self.run_with(action, consent).await;
        assert_eq!((info.state, info.failed), (ImportState::Ready, 1));
        assert_eq!(self.consent().await.deletions.len(), 1);
        assert_eq!(self.contents("bucket").await, before);
    }
}

#[test]
fn much_of_a_bucket_is_deleted_only_with_consent() {
    on_stores(false, async |stores| {
        let none = ImportConsent::default();
        stores.put_all("abcd", "1").await;
        stores.start().await;
        stores.delete_all("abc").await;
        stores.put_all("0123456789", "new").await;
        stores.check_refused(SYNC, &none).await;
        stores.check_refused(FINISH, &none).await;
        let outdated = stores.consent().await;
        stores.delete_all("d").await;
        stores.check_refused(SYNC, &outdated).await;
        let consent = stores.consent().await;
        // The second pass finds nothing left to do.
        for deleted in [4, 0] {
            let info = stores.run_with(SYNC, &consent).await;
            assert_eq!((info.deleted, info.failed), (deleted, 0));
        }
        stores.check_equal().await;
    });
}

#[test]
fn a_bucket_whose_clients_delete_is_still_copied_and_consent_has_a_margin() {
    on_stores(false, async |stores| {
        stores.put_all("abcdefgh", "1").await;
        stores.list_bucket_as_created_in(2001);
        stores.start().await;
        stores.delete_all("abcde").await;
        stores.put_all("hi", "new").await;
        for (action, copied) in [(SYNC, 2), (FINISH, 0)] {
            let info = stores.run(action).await;
            assert_eq!((info.state, info.failed), (ImportState::Ready, 1));
            assert_eq!((info.copied.versions, info.deleted), (copied, 0));
        }
        assert_eq!(stores.ask("GET /bucket/h", "").await.body, "new");
        let consent = stores.consent().await;
        stores.delete_all("f").await;
        let info = stores.run_with(SYNC, &consent).await;
        assert_eq!((info.deleted, info.failed), (6, 0));
        stores.check_equal().await;
    });
}

#[test]
fn a_key_gets_new_versions_while_its_lost_ones_wait_for_consent() {
    on_stores(true, async |stores| {
        let mut old = Vec::new();
        for _ in 0..3 {
            old.push(stores.send("PUT /source/a", "old").await);
        }
        stores.list_bucket_as_created_in(2001);
        stores.start().await;
        stores.put_all("a", "new").await;
        for id in old {
            let line = format!("DELETE /source/a?versionId={id}");
            stores.send(&line, "").await;
        }
        let info = stores.run(SYNC).await;
        assert_eq!((info.deleted, info.failed), (0, 1));
        assert_eq!(stores.ask("GET /bucket/a", "").await.body, "new");
        assert_eq!(stores.contents("bucket").await.len(), 4);
        let consent = stores.consent().await;
        assert_eq!(stores.run_with(SYNC, &consent).await.deleted, 3);
        stores.check_equal().await;
    });
}

#[test]
fn consent_does_not_stretch_to_another_locked_version() {
    on_stores(true, async |stores| {
        stores.put_all("abcdefgh", "1").await;
        stores.send("PUT /source/a?legal-hold", HOLD).await;
        stores.send("PUT /source/b?legal-hold", HOLD).await;
        stores.start().await;
        let mut consent = ImportConsent::default();
        for keys in ["a", "ab"] {
            stores.source.misbehave(move |uri, response| {
                if uri.contains("versions") {
                    for key in keys.chars() {
                        omit(response, &format!("<Key>{key}<"));
                    }
                }
            });
            stores.check_refused(SYNC, &consent).await;
            consent = stores.consent().await;
        }
    });
}

#[test]
fn a_bucket_that_was_created_again_overwrites_nothing_and_lends_no_settings() {
    on_stores(false, async |stores| {
        stores.put_all("abc", "precious").await;
        stores.list_bucket_as_created_in(2001);
        stores.start().await;
        stores.put_all("a", "seed").await;
        let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
        stores.send("PUT /source?tagging", tags).await;
        stores.list_bucket_as_created_in(2002);
        stores
            .check_refused(FINISH, &ImportConsent::default())
            .await;
        assert_eq!(stores.run(FORCE).await.state, ImportState::Done);
        assert_eq!(stores.ask("GET /bucket/a", "").await.body, "precious");
        assert_eq!(stores.ask("GET /bucket?tagging", "").await.status(), 404);
    });
}

#[test]
fn older_contents_overwrite_nothing_without_consent() {
    on_stores(false, async |stores| {
        stores.put_all("abc", "old").await;
        let backup = stores.ask("GET /source?versions", "").await.body;
        pass_seconds(2).await;
        stores.put_all("a", "new").await;
        stores.start().await;
        stores.put_all("a", "old").await;
        stores.source.misbehave(move |uri, response| {
            if uri.contains("versions") {
                *response = http::Response::new(backup.clone());
            }
        });
        stores.check_refused(SYNC, &ImportConsent::default()).await;
    });
}

#[test]
fn the_loss_of_the_newest_objects_is_ordinary_only_if_the_source_has_moved_on() {
    on_stores(false, async |stores| {
        stores.put_all("abcdefg", "backed up").await;
        pass_seconds(2).await;
        stores.put_all("hij", "new").await;
        stores.start().await;
        stores.delete_all("hij").await;
        stores.check_refused(SYNC, &ImportConsent::default()).await;
        stores.put_all("z", "newer").await;
        assert_eq!(stores.run(SYNC).await.deleted, 3);
    });
}

#[test]
fn one_locked_version_is_not_deleted_without_consent() {
    on_stores(true, async |stores| {
        stores.put_all("abcd", "1").await;
        stores.send("PUT /source/a?legal-hold", HOLD).await;
        stores.start().await;
        stores.source.misbehave(|uri, response| {
            if uri.starts_with("/bucket/a") {
                *response = error(404, "NoSuchVersion", "");
            } else if uri.contains("versions") {
                omit(response, "<Key>a<");
            }
        });
        stores.check_refused(SYNC, &ImportConsent::default()).await;
        let consent = stores.consent().await;
        assert_eq!(stores.run_with(FINISH, &consent).await.deleted, 1);
    });
}

#[test]
fn a_source_that_empties_during_a_pass_deletes_nothing() {
    on_stores(false, async |stores| {
        stores.put_all("abc", "1").await;
        stores.start().await;
        let mut is_first = true;
        stores.source.misbehave(move |uri, response| {
            if uri.starts_with("/bucket/") && !uri.starts_with("/bucket/?") {
                *response = error(404, "NoSuchKey", "");
            } else if uri.contains("versions") && !std::mem::take(&mut is_first) {
                omit(response, "<Key>");
            }
        });
        assert_eq!(stores.run(SYNC).await.failed, 1);
        stores.check_equal().await;
    });
}

#[test]
fn a_bucket_becomes_public_only_with_consent_to_its_policy() {
    let policy = |resource: &str| {
        format!(
            r#"{{"Statement": [{{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/{resource}"}}]}}"#
        )
    };
    for consents in [false, true] {
        on_stores(false, async move |stores| {
            let serve = |policy: String| {
                stores.source.misbehave(move |uri, response| {
                    if uri.contains("?policy") {
                        *response = http::Response::new(policy.clone().into());
                    }
                });
            };
            serve(policy("docs/*"));
            assert_eq!(stores.start().await.failed, 0);
            let outdated = stores.consent().await;
            assert_eq!(outdated.public.len(), 1);
            serve(policy("*"));
            assert_eq!(
                stores.run_with(FINISH, &outdated).await.state,
                ImportState::Ready
            );
            let info = if consents {
                stores.run_with(FINISH, &stores.consent().await).await
            } else {
                stores.run(FORCE).await
            };
            assert_eq!(info.state, ImportState::Done);
            let stored = stores.ask("GET /bucket?policy", "").await;
            assert_eq!(stored.status().is_success(), consents);
        });
    }
}

#[test]
fn a_placeholder_at_the_source_deletes_no_copy() {
    on_stores(true, async |stores| {
        stores.put_all("abcdefgh", "good").await;
        stores.list_bucket_as_created_in(2001);
        stores.start().await;
        let gateway = stores.cluster.gateways.running(0).unwrap();
        let source = gateway.catalog().require_bucket("source").await.unwrap();
        let key = ObjectKey::parse("a").unwrap();
        give_up_row(
            &stores.cluster,
            gateway.coordinator(),
            source.reference,
            key,
        )
        .await;
        assert_eq!(stores.run(SYNC).await.deleted, 0);
        assert_eq!(stores.ask("GET /bucket/a", "").await.body, "good");
    });
}

#[test]
fn a_restored_import_deletes_nothing_until_the_release() {
    use ringfort_tests::whole::hold;
    on_stores(false, async |stores| {
        stores.put_all("abcdefgh", "1").await;
        stores.list_bucket_as_created_in(2001);
        stores.start().await;
        hold::begin(&stores.cluster).await.unwrap();
        stores.delete_all("a").await;
        stores.put_all("i", "new").await;
        let info = stores.run(SYNC).await;
        assert_eq!((info.copied.versions, info.deleted, info.failed), (1, 0, 1));

        hold::release(&stores.cluster).await.unwrap();
        assert_eq!(stores.run(SYNC).await.deleted, 1);
        stores.check_equal().await;
    });
}
