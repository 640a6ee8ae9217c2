//! Bodies move between replicas and codes, by the job and by lifecycle rules.

use super::*;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::TryStreamExt as _;
use ringfort_admin_api::relocation::RelocationRequest;
use ringfort_control::recover::RecoveryOptions;
use ringfort_coordinator::{BodySwap, ClassChange, SwapOutcome};
use ringfort_objects::KeyUse;
use ringfort_rewrite::RewriteAction::Relocate;
use ringfort_rewrite::relocation_page;
use ringfort_rewrite::{RoomBudget, rewrite_version};
use ringfort_ring::change::LayoutChange;
use ringfort_ring::class::ClassName;
use ringfort_ring::pool::PoolId;
use ringfort_s3::encryption::CustomerKey;
use ringfort_tests::whole::pieces::stored;
use ringfort_types::labels;

const SECRET: [u8; 32] = [5; 32];
const DAY_S: u64 = 30;

impl Store {
    /// Restarts the gateways with short days, and with SSE-C allowed.
    async fn reconfigured(self) -> Self {
        for gateway in &self.cluster.gateways.0 {
            let mut gateway = gateway.lock();
            gateway.crash();
            gateway.config.lifecycle_day = Duration::from_secs(DAY_S);
            gateway.config.allow_sse_c_over_http = true;
            gateway.start();
        }
        pass_seconds(3).await;
        Self::open(self.cluster).await
    }

    /// Gateways learn of it a moment later.
    async fn apply_code(&self, class: &str, code: &str) {
        let change = LayoutChange::SetCode {
            class: ClassName::parse(class),
            code: code.parse().ok(),
            zones: Vec::new(),
        };
        self.cluster.operator.change(change).await.unwrap();
    }

    async fn set_code(&self, class: &str, code: &str) {
        self.apply_code(class, code).await;
        pass_seconds(3).await;
    }

    async fn with_secret(&self, method: Method, query: &[(&str, &str)], body: Bytes) -> Answer {
        let (key, md5) = (BASE64_STANDARD.encode(SECRET), md5_base64(&SECRET));
        let headers = &[
            ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
            ("x-amz-server-side-encryption-customer-key", &key),
            ("x-amz-server-side-encryption-customer-key-md5", &md5),
        ];
        let request = Request {
            method,
            path: KEY,
            query,
            headers,
            body,
        };
        client(&self.cluster).demand(0, request).await.unwrap()
    }

    async fn put_secret(&self, len: usize) -> VersionId {
        let answer = self.with_secret(Method::PUT, &[], body(len)).await;
        VersionId::Id(answer.header("x-amz-version-id").unwrap().to_owned())
    }

    async fn get_secret(&self, id: &VersionId) -> Bytes {
        self.with_secret(Method::GET, &[("versionId", id.as_str())], Bytes::new())
            .await
            .body
    }

    async fn preview(&self) -> Vec<String> {
        let page = Box::pin(relocation_page(
            &self.catalog,
            &RelocationRequest::default(),
        ))
        .await
        .unwrap();
        let lines = page.groups.iter().map(|it| {
            format!(
                "{} from {} to {}: {} %",
                it.versions,
                it.from,
                it.to,
                it.disk_bytes_after * 100 / it.disk_bytes_before
            )
        });
        lines.collect()
    }

    /// A version's storage class, and whether its body is in a pool.
    async fn storage(&self, id: &VersionId) -> (String, bool) {
        let head = self.head(id).await;
        let class = labels::storage_class(&head.extensions).unwrap_or("STANDARD");
        (
            class.to_owned(),
            head.body
                .named_chunks()
                .any(|it| PoolId::of_chunk(it.id.0).is_some()),
        )
    }
}

#[test]
fn a_bucket_converts_to_a_code_and_back_without_keys_and_frees_the_old_space() {
    on_store(async |store| {
        let store = store.reconfigured().await;
        let held = store.put(CHUNKED).await;
        store.label(&held, "legal-hold", HOLD).await;
        store.put(INLINE).await;
        let secret = store.put_secret(CHUNKED).await;
        let before = store.head(&held).await;
        for (code, preview, chunks) in [
            ("2+1", "2 from 3 replicas to 2+1: 50 %", 6),
            ("none", "2 from 2+1 to 3 replicas: 200 %", 0),
        ] {
            store.set_code("STANDARD", code).await;
            assert_eq!(store.preview().await, [preview]);
            store.start(Relocate).await;
            let progress = store.await_end().await;
            assert_eq!((progress.rewritten, progress.failed), (2, 0));
            assert!(store.preview().await.is_empty());
            pass_seconds(15).await;
            assert_eq!(
                (store.copies(&before), stored(&store.cluster).len()),
                (0, chunks)
            );
            assert_eq!(store.get(&held).await.body, body(CHUNKED));
            assert_eq!(store.get_secret(&secret).await, body(CHUNKED));
            let after = store.head(&held).await;
            assert_eq!(
                ObjectHead {
                    owner: before.owner,
                    body: before.body.clone(),
                    ..after
                },
                before
            );
        }
    });
}

#[test]
fn a_relocation_follows_a_code_that_was_set_a_moment_ago() {
    on_store(async |store| {
        store.put(CHUNKED).await;
        store.apply_code("STANDARD", "2+1").await;
        assert_eq!(store.preview().await, ["1 from 3 replicas to 2+1: 50 %"]);
    });
}

/// After a recovery, the lost members stay in the pool's rows. A job that waited for them would never end.
#[test]
fn a_version_that_a_recovery_has_lost_does_not_hold_up_a_relocation() {
    on_store(async |store| {
        store.set_code("STANDARD", "2+1").await;
        store.put(CHUNKED).await;
        pass_seconds(10).await;
        let (survivor, lost) = store.cluster.machines.split_first().unwrap();
        let mut wanted = RecoveryOptions::default();
        for machine in lost {
            machine.lock().crash(true);
            wanted.nodes.extend([machine.lock().id]);
        }
        let recoverer = Arc::clone(&survivor.lock().running.as_ref().unwrap().recoverer);
        recoverer.carry_out(&wanted).await.unwrap();
        pass_seconds(20).await;
        let store = store.reconfigured().await;
        store.start(Relocate).await;
        let progress = store.await_end().await;
        assert_eq!((progress.scanned, progress.failed), (1, 1));
        assert!(progress.last_error.unwrap().contains("no intact copy"));
    });
}

/// The download's holds never arrive, so nothing keeps its chunks.
#[test]
fn a_download_with_a_customer_key_outlasts_a_relocation() {
    on_store(async |store| {
        store
            .cluster
            .world
            .network
            .delay("HoldBodies", Duration::from_hours(24));
        let store = store.reconfigured().await;
        let (id, object) = (store.put_secret(40_000).await, store.object());
        let mut version = object.find(Some(&id), true).await.unwrap();
        object
            .unlock(&mut version, Some(&CustomerKey::new(SECRET)), KeyUse::Body)
            .await
            .unwrap();
        let download = object.read(&version, 0..40_000).await.unwrap();
        store.set_code("STANDARD", "2+1").await;
        rewrite_version(object, &id, None, Relocate, &RoomBudget::default())
            .await
            .unwrap();
        pass_seconds(15).await;
        assert_eq!(store.copies(&version.head), 0);
        let parts: Vec<Bytes> = download.try_collect().await.unwrap();
        assert_eq!(parts.concat(), body(40_000));
    });
}

#[test]
fn ciphertext_that_does_not_read_back_replaces_nothing() {
    on_store(async |store| {
        let (id, object) = (store.put(CHUNKED).await, store.object());
        store.set_code("STANDARD", "2+1").await;
        let staged = object.stage_relocation(object.find(Some(&id), true).await.unwrap());
        let staged = Box::pin(staged).await.unwrap();
        store.lose_chunk(&staged.new).await;
        object.swap_in(staged).await.unwrap_err();
        assert_eq!(store.get(&id).await.body, body(CHUNKED));
    });
}

#[test]
fn rules_move_current_and_older_versions_when_they_are_due() {
    on_store(async |store| {
        let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status>\
            <Filter><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan></Filter>\
            <Transition><Days>0</Days><StorageClass>STANDARD_IA</StorageClass></Transition>\
            <Transition><Days>3</Days><StorageClass>GLACIER</StorageClass></Transition>\
            <NoncurrentVersionTransition><NoncurrentDays>0</NoncurrentDays><NewerNoncurrentVersions>1</NewerNoncurrentVersions>\
            <StorageClass>GLACIER</StorageClass></NoncurrentVersionTransition></Rule></LifecycleConfiguration>";
        store
            .send(Method::PUT, "/bucket", &[("lifecycle", "")], rules)
            .await;
        let store = store.reconfigured().await;
        store.set_code("GLACIER", "2+1").await;
        let (tiny, secret, held) = (
            store.put(1).await,
            store.put_secret(INLINE).await,
            store.put(CHUNKED).await,
        );
        store.label(&held, "legal-hold", HOLD).await;
        let (kept, newest) = (store.put(CHUNKED).await, store.put(INLINE).await);
        for (days, class) in [(2, "STANDARD_IA"), (3, "GLACIER")] {
            pass_seconds(days * DAY_S).await;
            for (id, class) in [
                (&tiny, "STANDARD"),
                (&secret, "GLACIER"),
                (&held, "GLACIER"),
                (&kept, "STANDARD"),
                (&newest, class),
            ] {
                assert_eq!(
                    store.storage(id).await,
                    (class.to_owned(), class == "GLACIER")
                );
            }
            assert_eq!(store.get_secret(&secret).await, body(INLINE));
            assert_eq!(store.get(&held).await.body, body(CHUNKED));
            assert_eq!(store.get(&newest).await.body, body(INLINE));
        }
        let listing = store
            .send(Method::GET, "/bucket", &[("versions", "")], "")
            .await;
        assert_eq!(
            String::from_utf8_lossy(&listing.body)
                .matches("GLACIER")
                .count(),
            3
        );
    });
}

#[test]
fn a_swap_checks_again_what_its_transition_relied_on() {
    on_store(async |store| {
        let id = store.put(INLINE).await;
        let untagged = store.head(&id).await;
        store.label(&id, "tagging", TAGS).await;
        let tagged = store.head(&id).await;
        for (old, due_ms, is_current, outcome) in [
            (&untagged, 0, true, SwapOutcome::Outdated),
            (
                &tagged,
                tagged.modified_ms + 60_000,
                true,
                SwapOutcome::Outdated,
            ),
            (&tagged, 0, false, SwapOutcome::Outdated),
            (&tagged, 0, true, SwapOutcome::Swapped),
            // It has another class by now.
            (&tagged, 0, true, SwapOutcome::Outdated),
        ] {
            let mut new = old.clone();
            labels::set_storage_class(&mut new.extensions, "ONEZONE_IA");
            let swap = BodySwap {
                old,
                new: &new,
                inline: Bytes::new(),
                class_change: Some(ClassChange { due_ms, is_current }),
            };
            let swapped = store
                .objects
                .coordinator()
                .swap_body(store.bucket.reference, &store.row(), &swap)
                .await;
            assert_eq!(swapped, Ok(outcome));
        }
    });
}
