//! What the destination loses, or never got, shows in the status.

use super::*;
use crate::queues::{give_up_row, lose_row};
use ringfort_admin_api::replication::{Arrival, LinkProblem, LinkState};
use ringfort_s3::versioning::id_text;
use ringfort_types::id::ObjectKey;

const PERIOD_S: u64 = 20;

impl Site {
    /// Replicates some keys with frequent checks, and waits for the comparison that follows the copy.
    async fn replicate_and_idle(&self) {
        for gateway in &self.cluster.gateways.0 {
            gateway.lock().config.replication_check_every = Duration::from_secs(PERIOD_S);
        }
        self.restart_gateways().await;
        for body in ["old", "new"] {
            self.send("PUT /bucket/key", body).await;
        }
        self.send("PUT /bucket/deleted", "x").await;
        self.send("DELETE /bucket/deleted", "").await;
        self.replicate(rule()).await;
        pass_seconds(75).await;
    }

    /// Deletes the listed versions whose index, newest first, is selected.
    async fn purge(&self, prefix: &str, is_selected: impl Fn(usize) -> bool) {
        let line = format!("GET /bucket?prefix={prefix}&versions");
        let listing = Element::parse(&self.send_with(&line, &[], "").await.body).unwrap();
        let versions = listing
            .children
            .iter()
            .filter(|it| !it.text_of("Key").is_empty());
        for (_, it) in versions.enumerate().filter(|it| is_selected(it.0)) {
            let (key, id) = (it.text_of("Key"), it.text_of("VersionId"));
            self.send(&format!("DELETE /bucket/{key}?versionId={id}"), "")
                .await;
        }
    }

    /// Whether `replication show --wait` succeeds.
    pub(super) async fn wait(&self) -> bool {
        let (mut position, mut blocked_s) = (None, 0);
        for _ in 0..200 {
            let copies = self
                .replicator()
                .check_copies("bucket", position)
                .await
                .unwrap();
            position = Some(copies.position);
            match copies.arrival() {
                Arrival::Confirmed => return true,
                Arrival::Blocked(_) if blocked_s == 10 => return false,
                Arrival::Blocked(_) => blocked_s += 1,
                Arrival::Waiting(_) => blocked_s = 0,
            }
            pass_seconds(1).await;
        }
        panic!("{:?}", self.link().await);
    }

    pub(super) async fn accept(&self) -> Vec<String> {
        let request = CompareRequest {
            target: "other".to_owned(),
            after: None,
            accept: true,
        };
        self.replicator()
            .compare("bucket", &request)
            .await
            .unwrap()
            .accepted
    }
}

#[test]
fn an_emptied_destination_is_noticed_and_filled_while_the_source_is_idle() {
    for is_plain in [false, true] {
        on_sites(is_plain, async |here, there| {
            here.replicate_and_idle().await;
            there.purge("", |_| true).await;
            here.until(|it| it.problems() == [LinkProblem::Faults])
                .await;
            here.until(|it| it.problems().is_empty()).await;
            assert_eq!(there.contents(&[]).await, here.contents(&[]).await);
        });
    }
}

#[test]
fn a_lost_destination_fails_the_wait_until_it_is_set_up_again() {
    for is_plain in [false, true] {
        on_sites(is_plain, async move |here, there| {
            here.replicate_and_idle().await;
            there.purge("", |_| true).await;
            there.send("DELETE /bucket", "").await;
            assert!(!here.wait().await);
            assert_eq!(here.link().await.problems(), [LinkProblem::NoDestination]);
            // It has no versioning.
            there.send("PUT /bucket", "").await;
            assert!(!here.wait().await);
            assert_eq!(there.history().await, [""; 0]);
            there.send("DELETE /bucket", "").await;
            here.act(LinkAction::Repair).await;
            assert!(here.wait().await);
            assert_eq!(there.contents(&[]).await, here.contents(&[]).await);
        });
    }
}

#[test]
fn adding_a_rule_again_copies_what_exists() {
    on_sites(true, async |here, _| {
        here.replicate(rule()).await;
        here.replicator().add_rule("bucket", &rule()).await.unwrap();
        assert_eq!(here.link().await.state, LinkState::Copying);
    });
}

#[test]
fn a_lost_older_version_is_a_problem_until_it_is_accepted() {
    on_sites(true, async |here, there| {
        here.replicate_and_idle().await;
        there.purge("key", |index| index == 1).await;
        let missing = [("key".to_owned(), DifferenceKind::Missing)];
        assert_eq!(here.differences().await, missing);
        here.restart_gateways().await;
        here.act(LinkAction::Resync).await;
        assert!(!here.wait().await);
        assert_eq!(here.link().await.problems(), [LinkProblem::Faults]);
        assert_eq!(here.accept().await, ["key"]);
        assert_eq!(here.link().await.problems(), []);
        assert!(here.wait().await);
    });
}

#[test]
fn what_either_side_removes_on_purpose_is_no_problem() {
    on_sites(false, async |here, there| {
        here.replicate_and_idle().await;
        there.expire("<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>").await;
        pass_seconds(30).await;
        assert_eq!(there.history().await.len(), 2);
        for body in ["good", "bad"] {
            here.send("PUT /bucket/undone", body).await;
        }
        assert!(here.wait().await);
        here.purge("undone", |index| index == 0).await;
        assert!(here.wait().await);
        assert_eq!(here.link().await.problems(), []);
    });
}

#[test]
fn a_clients_write_at_another_store_is_reported_and_left_alone() {
    on_sites(true, async |here, there| {
        here.replicate_and_idle().await;
        there.send("PUT /bucket/key", "theirs").await;
        there.purge("deleted", |_| true).await;
        here.until(|it| it.problems() == [LinkProblem::Faults])
            .await;
        pass_seconds(2 * PERIOD_S).await;
        assert_eq!(there.read("key").await, "theirs");
        assert_eq!(here.accept().await, ["deleted", "key"]);
        here.act(LinkAction::Resync).await;
        assert!(here.wait().await);
        assert_eq!(there.read("key").await, "theirs");
    });
}

#[test]
fn a_denied_check_is_unknown_and_then_overdue() {
    on_sites(true, async |here, _| {
        here.replicate_and_idle().await;
        here.wire.misbehave(|line| match line.contains("versions") {
            true => Fate::Refused,
            false => Fate::Answered,
        });
        let link = here.until(|it| it.last_error().is_some()).await;
        assert_eq!(link.problems(), []);
        assert!(!here.wait().await);
        here.until(|it| it.problems() == [LinkProblem::Unchecked])
            .await;
        here.wire.mend();
        assert!(here.wait().await);
    });
}

#[test]
fn deletions_that_the_remote_no_longer_allows_are_a_problem() {
    on_sites(false, async |here, _| {
        here.define_remote("root", true).await;
        let deleting = AddReplication {
            version_deletes: true,
            ..rule()
        };
        here.replicate(deleting).await;
        here.define_remote("root", false).await;
        assert_eq!(here.link().await.problems(), [LinkProblem::WithheldDeletes]);
    });
}

#[test]
fn a_lost_row_holds_up_neither_the_copy_nor_the_comparison() {
    for is_plain in [false, true] {
        on_sites(is_plain, async |here, there| {
            for key in ["a", "b"] {
                here.send(&format!("PUT /bucket/{key}"), "body").await;
            }
            let bucket = here.gateway().catalog().require_bucket("bucket").await;
            lose_row(&here.cluster, bucket.unwrap().reference.id, "a").await;
            here.replicator().add_rule("bucket", &rule()).await.unwrap();
            // A comparison follows the copy.
            pass_seconds(90).await;
            here.send("PUT /bucket/c", "body").await;
            pass_seconds(10).await;

            assert_eq!([there.read("b").await, there.read("c").await], ["body"; 2]);
            assert_eq!(here.retry_queue().await[0].0, "a");
            assert_eq!(here.differences().await[0].0, "a");
            assert!(!here.wait().await);
        });
    }
}

#[test]
fn a_placeholder_leaves_the_labels_of_the_good_copy_alone() {
    on_sites(false, async |here, there| {
        here.replicator().add_rule("bucket", &rule()).await.unwrap();
        let tagged = [("x-amz-tagging", "kept=yes")];
        here.send_with("PUT /bucket/a", &tagged, "older").await;
        here.send("PUT /bucket/a", "newer").await;
        assert!(here.wait().await);

        let (gateway, key) = (here.gateway(), ObjectKey::parse("a").unwrap());
        let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
        let history = gateway.objects().history(&bucket, &key);
        let older = history.versions().await.unwrap()[0].position;
        let row = key.row_of(older);
        give_up_row(&here.cluster, gateway.coordinator(), bucket.reference, row).await;
        here.act(LinkAction::Resync).await;
        pass_seconds(90).await;
        let path = format!("a?tagging&versionId={}", id_text(older));
        assert!(there.read(&path).await.contains("kept"));
    });
}
