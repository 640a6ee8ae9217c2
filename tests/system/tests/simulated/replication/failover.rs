//! Planned and unplanned switches between two sites.

use super::*;
use crate::queues::lose_row;
use ringfort_admin_api::failover::{
    BucketRoleInfo, BucketRoleKind, HandoverOutcome, RoleChange, UnsentKind, UnsentRead,
    UnsentRequest,
};
use std::cell::Cell;

fn is_read_only(answer: &Answer) -> bool {
    answer.code() == "InvalidBucketState"
        || String::from_utf8_lossy(&answer.body).contains(ringfort_catalog::SWITCHING)
}

fn change() -> RoleChange {
    RoleChange {
        bucket: Some("bucket".to_owned()),
        all: false,
        force: false,
        force_accounts: Vec::new(),
        peer: Some("other".to_owned()),
    }
}

/// The first site replicates a key to the second, which stands by.
fn on_pair(test: impl AsyncFnOnce(Site, Site) + Send + 'static) {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/key", "old").await;
        here.replicate(rule()).await;
        there.replicator().stand_by(&change()).await.unwrap();
        Box::pin(test(here, there)).await;
    });
}

impl Site {
    async fn role(&self) -> Option<BucketRoleInfo> {
        self.replicator().roles().await.unwrap().pop()
    }

    async fn until_role(&self, is_reached: impl Fn(&BucketRoleInfo) -> bool) -> BucketRoleInfo {
        for _ in 0..150 {
            if let Some(role) = self.role().await.filter(&is_reached) {
                return role;
            }
            pass_seconds(1).await;
        }
        panic!("{:?}", self.role().await);
    }

    async fn fail_over(&self) {
        for _ in 0..30 {
            let handover = self.replicator().fail_over(&change()).await.unwrap();
            if handover.outcome == HandoverOutcome::Done {
                return;
            }
            pass_seconds(1).await;
        }
        panic!("{:?}", self.replicator().fail_over(&change()).await);
    }

    async fn accepts_writes(&self) -> bool {
        let answer = self.ask("PUT /bucket/probe", &[], "x").await;
        let is_accepted = answer.status().is_success();
        assert!(is_accepted || is_read_only(&answer), "{answer:?}");
        is_accepted
    }

    async fn unsent(&self, discard: bool) -> Vec<(String, UnsentKind)> {
        let (mut found, mut after) = (Vec::new(), None);
        loop {
            let request = UnsentRequest {
                after,
                discard,
                ..UnsentRequest::default()
            };
            let page = self.replicator().unsent_page("bucket", &request).await;
            let page = page.unwrap();
            found.extend(page.changes.into_iter().map(|it| (it.key, it.kind)));
            after = page.next;
            if after.is_none() {
                return found;
            }
        }
    }
}

#[test]
fn a_planned_switch_and_back_loses_no_write() {
    on_pair(async |here, there| {
        for (old, new) in [(&here, &there), (&there, &here)] {
            assert!(!new.accepts_writes().await);
            let has_switched = Cell::new(false);
            let writing = async {
                while !has_switched.get() {
                    let answer = old.ask("PUT /bucket/probe", &[], "x").await;
                    if !answer.status().is_success() {
                        // A write that the fence meets half-way has no known outcome. Its retry is refused.
                        let is_cut_off = answer.code() == "ServiceUnavailable";
                        assert!(is_cut_off || is_read_only(&answer), "{answer:?}");
                        assert!(!old.accepts_writes().await);
                        break;
                    }
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            };
            let switching = async {
                old.fail_over().await;
                has_switched.set(true);
            };
            tokio::join!(writing, switching);
            assert_eq!(old.history().await, new.history().await);
            assert!(!old.accepts_writes().await && new.accepts_writes().await);
            // Repeating it changes nothing.
            old.fail_over().await;
        }
        here.catch_up().await;
        assert_eq!(here.history().await, there.history().await);
    });
}

#[test]
fn a_planned_switch_waits_for_the_last_write_before_its_fence() {
    on_pair(async |here, there| {
        let writing = async {
            for number in 0..200 {
                let answer = here.ask(&format!("PUT /bucket/{number}"), &[], "x").await;
                if is_read_only(&answer) {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            here.wire
                .misbehave(|line| match line.contains("=ReplicateObject") {
                    true => Fate::Dropped,
                    false => Fate::Answered,
                });
            pass_seconds(3).await;
            here.wire.mend();
        };
        let switching = async {
            here.fail_over().await;
            assert_eq!(there.history().await, here.history().await);
        };
        tokio::join!(writing, switching);
    });
}

#[test]
fn a_copy_that_does_not_stand_by_is_not_handed_to() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        let refused = here.replicator().fail_over(&change()).await.unwrap_err();
        assert!(
            refused.to_string().contains("does not stand by"),
            "{refused}"
        );
        assert!(here.accepts_writes().await && there.accepts_writes().await);
    });
}

#[test]
fn an_abandoned_switch_lets_writes_go_on() {
    on_pair(async |here, there| {
        let (replicator, catalog) = (here.replicator(), here.gateway().catalog().clone());
        let is_fenced = async {
            while catalog
                .require_bucket("bucket")
                .await
                .unwrap()
                .accepts_writes()
            {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        let request = change();
        tokio::select! {
            biased;
            () = is_fenced => {}
            outcome = replicator.fail_over(&request) => panic!("{outcome:?}"),
        }
        assert!(!here.accepts_writes().await);
        pass_seconds(75).await;
        assert!(here.accepts_writes().await && !there.accepts_writes().await);
    });
}

#[test]
fn discarding_uncovers_no_version_that_has_to_stay() {
    on_pair(async |here, there| {
        here.wire.cut();
        there.wire.cut();
        for key in ["deleted", "replaced"] {
            here.send(&format!("PUT /bucket/{key}"), "held").await;
            here.send(&format!("PUT /bucket/{key}?legal-hold"), HOLD)
                .await;
        }
        here.send("DELETE /bucket/deleted", "").await;
        here.send("PUT /bucket/replaced", "newer").await;
        here.send("PUT /bucket/unheld", "x").await;
        there.replicator().promote(&change()).await.unwrap();
        here.wire.mend();
        here.until_role(|it| it.unsent.as_ref().is_some_and(|it| it.is_complete))
            .await;

        assert_eq!(here.unsent(true).await.len(), 5);
        assert_eq!(here.read("deleted").await, "NoSuchKey");
        assert_eq!(here.read("replaced").await, "newer");
        assert_eq!(here.read("unheld").await, "NoSuchKey");
    });
}

#[test]
fn a_deposed_site_refuses_writes_and_names_what_it_never_sent() {
    on_pair(async |here, there| {
        here.send("PUT /bucket/tagged", "x").await;
        let purged = here.send("PUT /bucket/purged", "x").await;
        let sent_ms = here.now_ms();
        there
            .until_role(|it| it.complete_before_ms > Some(sent_ms))
            .await;
        here.wire.cut();
        there.wire.cut();
        let version_id = here.send("PUT /bucket/lost", "unsent").await;
        let lost_ms = here.now_ms();
        here.send("DELETE /bucket/key", "").await;
        here.send("PUT /bucket/tagged?tagging", TAGS).await;
        pass_seconds(10).await;
        let promoted = there.replicator().promote(&change()).await.unwrap();
        assert!((sent_ms..=lost_ms).contains(&promoted[0].complete_before_ms.unwrap()));
        there
            .send(&format!("DELETE /bucket/purged?versionId={purged}"), "")
            .await;

        // The old site's replicas get through before it learns of the promotion.
        here.wire
            .misbehave(|line| match line.contains("ExchangeRoles") {
                true => Fate::Dropped,
                false => Fate::Answered,
            });
        pass_seconds(30).await;
        assert_eq!(there.read("lost").await, "NoSuchKey");
        here.wire.mend();
        let role = here
            .until_role(|it| it.unsent.as_ref().is_some_and(|it| it.is_complete))
            .await;
        assert_eq!(role.unsent.unwrap().changes, 3);
        assert!(!here.accepts_writes().await);
        let kinds = [
            ("key", UnsentKind::DeleteMarker),
            ("lost", UnsentKind::Object),
            ("tagged", UnsentKind::Labels),
        ];
        let expected = kinds.map(|(key, kind)| (key.to_owned(), kind));
        assert_eq!(here.unsent(false).await, expected);
        let request = UnsentRead {
            key: "lost".to_owned(),
            version_id,
            offset: 2,
        };
        let piece = here.replicator().read_unsent("bucket", &request).await;
        assert_eq!(piece.unwrap().unwrap(), b"sent");

        there.wire.mend();
        assert!(there.replicator().fail_over(&change()).await.is_err());
        assert_eq!(here.unsent(true).await, expected);
        assert_eq!(here.unsent(false).await, expected[2..]);
        // Only a paired site can take the leader's tags, and the discard says so.
        let discard = UnsentRequest {
            discard: true,
            after: Some("t".to_owned()),
            ..UnsentRequest::default()
        };
        let page = here.replicator().unsent_page("bucket", &discard).await;
        let error = page.unwrap().changes.remove(0).error;
        assert!(error.unwrap().contains("--keep"));
        here.replicator().keep_unsent("bucket").await.unwrap();
        there.fail_over().await;
        assert_eq!(
            [here.read("key").await, here.read("lost").await],
            ["old", "NoSuchKey"]
        );
    });
}

#[test]
fn lifecycle_rules_wait_at_a_deposed_site() {
    on_pair(async |here, there| {
        here.wire.cut();
        here.send("DELETE /bucket/key", "").await;
        there.replicator().promote(&change()).await.unwrap();
        here.wire.mend();
        here.until_role(|it| it.role == BucketRoleKind::Deposed)
            .await;
        let before = here.history().await;
        here.expire("<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>").await;
        pass_seconds(40).await;
        assert_eq!(here.history().await, before);
    });
}

#[test]
fn two_promotions_at_once_leave_one_primary() {
    on_pair(async |here, there| {
        for site in [&here, &there] {
            site.wire.cut();
        }
        for site in [&here, &there] {
            site.replicator().promote(&change()).await.unwrap();
        }
        for site in [&here, &there] {
            site.wire.mend();
        }
        pass_seconds(30).await;
        assert_ne!(here.accepts_writes().await, there.accepts_writes().await);
        for site in [&here, &there] {
            assert_eq!(site.role().await.unwrap().unsent, None);
        }
    });
}

#[test]
fn a_switch_to_another_kind_of_store_ends_the_link() {
    on_sites(true, async |here, there| {
        here.replicate(rule()).await;
        here.send("PUT /bucket/key", "last").await;
        here.fail_over().await;
        assert_eq!(there.read("key").await, "last");
        assert!(!here.accepts_writes().await);
        here.replicator().clear_roles(&change()).await.unwrap();
        assert!(here.accepts_writes().await);
        assert!(here.replicator().links().await.unwrap().is_empty());
    });
}

#[test]
fn a_switch_waits_a_while_for_its_successor_to_take_over() {
    on_pair(async |here, there| {
        let (replicator, catalog) = (here.replicator(), here.gateway().catalog().clone());
        let request = change();
        let cutting = async {
            while catalog
                .require_bucket("bucket")
                .await
                .unwrap()
                .accepts_writes()
            {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            there.wire.cut();
        };
        let (handover, ()) = tokio::join!(replicator.fail_over(&request), cutting);
        assert!(handover.unwrap().why.unwrap().contains("has not confirmed"));
        let mending = async {
            pass_seconds(12).await;
            there.wire.mend();
        };
        let (handover, ()) = tokio::join!(replicator.fail_over(&request), mending);
        assert_eq!(handover.unwrap().why, None);
        assert!(there.accepts_writes().await);
    });
}

#[test]
fn a_promotion_of_all_buckets_reports_a_lost_one() {
    on_pair(async |_here, there| {
        there.send("PUT /another", "").await;
        let catalog = ringfort_types::id::BucketId::SYSTEM;
        lose_row(&there.cluster, catalog, "bucket/another").await;
        let all = RoleChange {
            bucket: None,
            all: true,
            ..change()
        };
        let error = there.replicator().promote(&all).await.unwrap_err();
        assert!(error.to_string().contains("skipped a bucket"), "{error}");
        assert!(there.accepts_writes().await);
    });
}
