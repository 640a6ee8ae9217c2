//! Keys go independently, and large bodies survive a bad line.

use super::*;
use ringfort_admin_api::replication::LinkState;
use ringfort_catalog::DefinitionKind as _;
use ringfort_objects::history::{ForeignVersion, Insertion, Merge, PieceStatus};
use ringfort_objects::{StreamSource, System};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;

const PIECE: &str = "=ReplicatePiece";

impl Site {
    pub(super) async fn limit_bandwidth(&self, bytes_per_second: u64) {
        let replicator = self.replicator();
        let remotes = replicator.definitions();
        let (head, mut remote) = remotes.open("other").await.unwrap();
        remote.0.bandwidth = Some(bytes_per_second);
        let slow = Some((&head.accounts, &remote));
        remotes.swap(&head, slow).await.unwrap();
    }

    fn requests_with(&self, text: &str) -> usize {
        let requests = self.wire.requests.lock();
        requests.iter().filter(|it| it.contains(text)).count()
    }

    /// Cuts the line when the request after so many with this text comes.
    fn cut_after(&self, mut count: usize, text: &'static str) {
        let mut is_cut = false;
        self.wire.misbehave(move |line| {
            if line.contains(text) {
                is_cut |= count == 0;
                count = count.saturating_sub(1);
            }
            if is_cut {
                Fate::Dropped
            } else {
                Fate::Answered
            }
        });
    }

    async fn open_uploads(&self) -> usize {
        let listing = self.send_with("GET /bucket?uploads", &[], "").await;
        let listing = Element::parse(&listing.body).unwrap();
        listing
            .children
            .iter()
            .filter(|it| it.name == "Upload")
            .count()
    }
}

/// A text in which no piece could stand for another.
fn text(bytes: usize) -> String {
    let lines = (0..bytes / 1_000).map(|it| format!("{it:01000}"));
    lines.collect::<Vec<_>>().concat()
}

#[test]
fn small_keys_pass_a_large_one_and_the_status_waits_for_it() {
    on_sites(false, async |here, there| {
        here.limit_bandwidth(64 << 10).await;
        here.replicate(rule()).await;
        // Until the comparison that follows the copy, every run begins at a key's oldest unsent version.
        pass_seconds(90).await;
        here.send("PUT /bucket/large", &text(2_000_000)).await;
        let written_ms = here.now_ms();
        pass_seconds(3).await;
        here.send("PUT /bucket/large", "later").await;
        here.send("PUT /bucket/small", "x").await;
        pass_seconds(14).await;
        assert_eq!(there.read("small").await, "x");
        assert_eq!(there.read("large").await, "NoSuchKey");
        let link = here.link().await;
        assert!(link.arrived_before_ms <= Some(written_ms), "{link:?}");
        let backlog = link.backlog.unwrap();
        assert!((500_000..2_000_000).contains(&backlog.bytes), "{backlog:?}");
        assert!(
            (5_000..60_000).contains(&backlog.estimate_ms.unwrap()),
            "{backlog:?}"
        );
        let copies = here.replicator().check_copies("bucket", None).await;
        assert!(!copies.unwrap().is_checked);
        here.catch_up().await;
        assert_eq!(there.history().await, here.history().await);
    });
}

#[test]
fn pieces_survive_a_cut_and_restarts() {
    on_sites(false, async |here, there| {
        here.limit_bandwidth(64 << 10).await;
        here.replicate(rule()).await;
        // An offer, and six of eight pieces.
        here.cut_after(7, PIECE);
        here.send("PUT /bucket/key", &text(2_000_000)).await;
        let link = here.until(|it| it.state == LinkState::Failing).await;
        assert_eq!(link.backlog.unwrap().estimate_ms, None);
        assert_eq!(there.history().await, [""; 0]);
        assert_eq!(there.open_uploads().await, 0);
        here.restart_gateways().await;
        there.restart_gateways().await;
        let before = here.requests_with(PIECE);
        here.wire.mend();
        let mended_ms = here.now_ms();
        here.until(|it| {
            assert!(here.requests_with(PIECE) - before <= 5);
            it.arrived_before_ms > Some(mended_ms)
        })
        .await;
        assert_eq!(there.history().await, here.history().await);
    });
}

#[test]
fn pieces_keep_parts_and_encryption_despite_lost_answers() {
    on_sites(false, async |here, there| {
        here.limit_bandwidth(64 << 10).await;
        here.replicate(rule()).await;
        let (body, mut count) = (text(1_100_000), 0);
        here.wire.misbehave(move |line| {
            count += usize::from(line.contains("=Replicate"));
            if count % 3 == 1 && line.contains("=Replicate") {
                Fate::Unanswered
            } else {
                Fate::Answered
            }
        });
        here.upload("parts", &[&body]).await;
        here.upload("sealed", &[&body]).await;
        let sse = [("x-amz-server-side-encryption", "AES256")];
        here.send_with("PUT /bucket/encrypted", &sse, &body).await;
        here.catch_up().await;
        assert_eq!(there.history().await, here.history().await);
    });
}

#[test]
fn pieces_that_are_not_the_object_never_become_visible() {
    on_sites(false, async |here, _| {
        let (body, gateway) = (text(1_100_000), here.gateway());
        here.send("PUT /bucket/key", &body).await;
        let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
        let [from, to] = ["key", "copy"].map(|it| ObjectKey::parse(it).unwrap());
        let [from, to] = [&from, &to].map(|it| gateway.objects().object(&System, &bucket, it));
        let mut found = from.find(None, true).await.unwrap();
        let replica = from.describe_replica(&mut found).await.unwrap();
        let version = ForeignVersion {
            id: VersionId::parse("one").unwrap(),
            modified_ms: 0,
            after: None,
            merge: None,
        };
        let offer = async || to.offer_pieces(&version, &replica, 1).await;
        let PieceStatus::Missing(upload, _) = offer().await.unwrap() else {
            panic!("nothing was sent yet");
        };
        let wrong = Bytes::from(body.replacen('0', "1", 1));
        let mut wrong = StreamSource(Box::pin(futures_util::stream::iter([Ok(wrong)])));
        let received = to.receive_piece(upload, 0..1, replica.size, &mut wrong);
        received.await.unwrap();
        assert!(offer().await.is_err());
        assert!(matches!(offer().await, Ok(PieceStatus::Missing(other, _)) if other != upload));
        assert_eq!(here.read("copy").await, "NoSuchKey");
    });
}

#[test]
fn verified_pieces_outlast_an_insertion_that_gets_no_id() {
    on_sites(false, async |here, _| {
        let (body, gateway) = (text(1_100_000), here.gateway());
        here.send("PUT /bucket/key", &body).await;
        let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
        let key = ObjectKey::parse("key").unwrap();
        let object = gateway.objects().object(&System, &bucket, &key);
        let mut found = object.find(None, true).await.unwrap();
        let replica = object.describe_replica(&mut found).await.unwrap();
        let insertion = Some(Insertion {
            below: None,
            above: Ballot::ZERO,
            after: None,
        });
        let version = ForeignVersion {
            id: VersionId::parse("one").unwrap(),
            modified_ms: 0,
            after: None,
            merge: Some(Box::new(Merge {
                insertion,
                ..Merge::default()
            })),
        };
        let offer = async || object.offer_pieces(&version, &replica, 1).await.unwrap();
        let PieceStatus::Missing(upload, _) = offer().await else {
            panic!("nothing was sent yet");
        };
        let bytes = [Ok(Bytes::from(body))];
        let mut source = StreamSource(Box::pin(futures_util::stream::iter(bytes)));
        let received = object.receive_piece(upload, 0..1, replica.size, &mut source);
        received.await.unwrap();
        assert_eq!(offer().await, PieceStatus::Verified);
        let inserted = object.receive_object(&version, &replica, &mut source);
        assert!(inserted.await.is_err());
        assert_eq!(offer().await, PieceStatus::Verified);
    });
}

#[test]
fn an_upload_to_another_store_resumes_and_is_aborted_with_its_link() {
    on_sites(true, async |here, there| {
        here.replicate(rule()).await;
        let hold_completion = || {
            here.wire.misbehave(|line| {
                match line.starts_with("POST") && line.contains("uploadId") {
                    true => Fate::Hung,
                    false => Fate::Answered,
                }
            });
        };
        hold_completion();
        here.upload("one", &["x"]).await;
        pass_seconds(5).await;
        here.wire.mend();
        here.restart_gateways().await;
        here.catch_up().await;
        assert_eq!(
            (
                there.read("one").await.as_str(),
                here.requests_with("partNumber=1")
            ),
            ("x", 1)
        );

        hold_completion();
        here.upload("two", &["x"]).await;
        pass_seconds(5).await;
        assert_eq!(there.open_uploads().await, 1);
        here.act(LinkAction::Remove).await;
        for _ in 0..15 {
            if there.open_uploads().await == 0 {
                break;
            }
            pass_seconds(2).await;
        }
        assert_eq!(there.open_uploads().await, 0);
    });
}

#[test]
fn a_key_that_hangs_holds_up_no_other_and_a_silent_line_is_noticed() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        here.wire.misbehave(|line| match line.contains("/stuck?") {
            true => Fate::Hung,
            false => Fate::Answered,
        });
        for key in ["stuck", "other"] {
            here.send(&format!("PUT /bucket/{key}"), "x").await;
            pass_seconds(3).await;
        }
        assert_eq!(there.read("other").await, "x");
        here.wire.misbehave(|_| Fate::Hung);
        pass_seconds(35).await;
        assert_eq!(here.link().await.state, LinkState::Failing);
        here.wire.mend();
        here.catch_up().await;
        assert_eq!(there.history().await, here.history().await);
    });
}

#[test]
fn a_large_key_that_is_refused_is_listed_as_failing_until_it_arrives() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        here.wire
            .misbehave(|line| match line.contains("=ReplicateObject") {
                true => Fate::Refused,
                false => Fate::Answered,
            });
        here.send("PUT /bucket/key", &text(1_100_000)).await;
        here.until(|it| it.parked_keys == 1).await;
        here.send("PUT /bucket/key", "later").await;
        pass_seconds(3).await;
        assert_eq!(here.retry_queue().await[0].0, "key");
        here.wire.mend();
        here.act(LinkAction::Retry).await;
        here.catch_up().await;
        assert_eq!(here.retry_queue().await, []);
        assert_eq!(there.history().await, here.history().await);
    });
}
