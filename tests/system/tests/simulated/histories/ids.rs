//! Original ids and dates, as clients see them.

use super::*;
use ringfort_s3::versioning::id_text;

const UUID: &str = "3f2504e0-4f89-41d3-9a0c-0305e82c3301";
/// Like one of our own.
const NATIVE: &str = "AZ5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQK";
const AWKWARD: &str = "3/L4k+rm<&=";
const IDS: [&str; 6] = [UUID, "null", "marker", NATIVE, AWKWARD, "newest"];

impl Store {
    /// The id on a page of one version, and the marker of the next page.
    async fn page(&self, marker: &str) -> (String, String) {
        let key = if marker.is_empty() { "" } else { "k" };
        let query = [
            ("versions", ""),
            ("max-keys", "1"),
            ("key-marker", key),
            ("version-id-marker", marker),
        ];
        let page = Element::parse(
            &self
                .send(Method::GET, "/bucket", &query, &[], "")
                .await
                .body,
        )
        .unwrap();
        let id = page
            .children
            .iter()
            .map(|it| it.text_of("VersionId"))
            .collect();
        (id, page.text_of("NextVersionIdMarker").to_owned())
    }
}

#[test]
fn every_request_takes_and_returns_original_ids() {
    on_store(async |mut store| {
        store.append(&IDS).await;
        store.enable_locks().await;
        store.open().await;
        let hold = "<LegalHold><Status>OFF</Status></LegalHold>";
        for id in IDS.into_iter().filter(|id| *id != "marker") {
            for (method, what, headers, body) in [
                (Method::PUT, "tagging", &[][..], TAGS),
                (Method::GET, "tagging", &[], ""),
                (Method::PUT, "legal-hold", &[], hold),
                (Method::GET, "legal-hold", &[], ""),
                (Method::GET, "acl", &[], ""),
                (
                    Method::GET,
                    "attributes",
                    &[("x-amz-object-attributes", "ETag")],
                    "",
                ),
            ] {
                let answer = store
                    .send(method, KEY, &[(what, ""), ("versionId", id)], headers, body)
                    .await;
                assert_eq!(answer.status(), 200, "{what} {id}");
                assert_eq!(answer.header("x-amz-version-id").unwrap_or(id), id);
            }
            let read = store.on_version(Method::GET, id).await;
            assert_eq!(read.body, id);
            let headers = ["x-amz-version-id", "last-modified", "x-amz-tagging-count"];
            assert_eq!(
                headers.map(|name| read.header(name).unwrap()),
                [id, DATE, "1"]
            );
            let source = format!("{KEY}?versionId={}", id.replace('&', "%26"));
            let copied = store
                .send(
                    Method::PUT,
                    "/bucket/copy",
                    &[],
                    &[("x-amz-copy-source", &source)],
                    "",
                )
                .await;
            assert_eq!(copied.header("x-amz-copy-source-version-id"), Some(id));
        }
        let unmodified = store
            .send(Method::GET, KEY, &[], &[("if-modified-since", DATE)], "")
            .await;
        assert_eq!(unmodified.status(), 304);
        assert_eq!(store.on_version(Method::HEAD, "marker").await.status(), 405);

        store.send(Method::PUT, KEY, &[], &[], "own").await;
        let all = store.ids().await;
        assert_eq!(all[..IDS.len()], IDS);
        for id in all.iter().rev() {
            let current = store.send(Method::HEAD, KEY, &[], &[], "").await;
            assert_eq!(current.header("x-amz-version-id").unwrap(), id);
            for _ in 0..2 {
                assert_eq!(store.on_version(Method::DELETE, id).await.status(), 204);
            }
            assert_eq!(
                store.on_version(Method::GET, id).await.code(),
                "NoSuchVersion"
            );
        }
    });
}

#[test]
fn no_second_spelling_of_an_id_escapes_a_deny() {
    on_store(async |mut store| {
        let positions = store.append(&[UUID, NATIVE]).await;
        store.open().await;
        let policy = format!(
            r#"{{"Version": "2012-10-17", "Statement": {{"Effect": "Deny", "Principal": "*", "Action": "s3:*",
            "Resource": "arn:aws:s3:::bucket/*", "Condition": {{"StringEquals": {{"s3:VersionId": ["{UUID}", "{NATIVE}"]}}}}}}}}"#
        );
        store
            .send(Method::PUT, "/bucket", &[("policy", "")], &[], &policy)
            .await;
        assert_eq!(store.on_version(Method::GET, UUID).await.status(), 403);
        let source = format!("{KEY}?versionId={}", UUID.replace('-', "%2D"));
        let copied = store
            .send(
                Method::PUT,
                "/bucket/copy",
                &[],
                &[("x-amz-copy-source", &source)],
                "",
            )
            .await;
        assert_eq!(copied.status(), 403);
        for id in positions
            .into_iter()
            .map(id_text)
            .chain([UUID.to_uppercase()])
        {
            assert_eq!(store.on_version(Method::GET, &id).await.status(), 404);
            let tagged = store
                .send(
                    Method::PUT,
                    KEY,
                    &[("tagging", ""), ("versionId", &id)],
                    &[],
                    TAGS,
                )
                .await;
            assert_eq!(tagged.status(), 404);
            store.on_version(Method::DELETE, &id).await;
        }
        store.reload().await;
        assert_eq!(store.ids().await, [UUID, NATIVE]);
    });
}

#[test]
fn a_listing_continues_after_an_original_id_even_if_it_is_deleted() {
    on_store(async |mut store| {
        store.append(&IDS).await;
        store.open().await;
        let mut marker = String::new();
        for id in IDS.into_iter().rev() {
            let (listed, next) = store.page(&marker).await;
            assert_eq!(listed, id);
            marker = next;
        }
        assert_eq!(marker, "");
        for id in [NATIVE, AWKWARD] {
            store.on_version(Method::DELETE, id).await;
            assert_eq!(store.page(NATIVE).await, ("marker".into(), "marker".into()));
        }
        pass_seconds(180).await;
        assert_eq!(store.page(AWKWARD).await.0, "newest");
    });
}

#[test]
fn aliases_stay_and_go_with_their_versions() {
    on_store(async |mut store| {
        store.append(&["a", "b", "marker", "c", "d"]).await;
        store.open().await;
        pass_seconds(100).await;
        assert_eq!(store.on_version(Method::GET, "a").await.body, "a");
        store.on_version(Method::DELETE, "b").await;
        store.send(Method::PUT, KEY, &[], &[], "own").await;
        let entry = |id| format!("<Object><Key>k</Key><VersionId>{id}</VersionId></Object>");
        let entries: String = store.ids().await.into_iter().map(entry).collect();
        store
            .send(
                Method::POST,
                "/bucket",
                &[("delete", "")],
                &[],
                &format!("<Delete>{entries}</Delete>"),
            )
            .await;
        pass_seconds(180).await;
        assert_eq!(store.stored(), (0, 0));
    });
}

#[test]
fn wrong_dates_and_clocks_change_neither_the_order_nor_later_dates() {
    on_store(async |mut store| {
        let (clock, far_ms) = (
            store.cluster.gateways.0[0].lock().clock.clone(),
            4 * DATE_MS,
        );
        for (id, modified_ms, error_ms) in [("a", DATE_MS, 400), ("b", 0, -5_000), ("c", far_ms, 0)]
        {
            clock.set_error_ms(error_ms);
            store.append_at(id, modified_ms).await;
        }
        store.open().await;
        store.send(Method::PUT, KEY, &[], &[], "own").await;
        let versions = store.history().versions().await.unwrap();
        let dates: Vec<_> = versions.iter().map(|it| it.modified_ms).collect();
        assert_eq!(dates[..3], [DATE_MS, 0, far_ms]);
        assert!(dates[3].abs_diff(store.now_ms()) < 60_000);
    });
}

#[test]
fn pages_hold_whole_histories() {
    on_store(async |mut store| {
        let long = store.objects.coordinator().scan_page() + 2;
        let expected = [("a", 1), ("b", long), ("b/c", 2)];
        for (key, count) in expected {
            store.key = ObjectKey::parse(key).unwrap();
            let mut after = None;
            for number in 0..count {
                let version = ForeignVersion {
                    id: VersionId::Id(number.to_string()),
                    modified_ms: 1,
                    after,
                    merge: None,
                };
                after = Some(store.history().append_marker::<()>(&version).await.unwrap());
            }
        }
        let first = store
            .objects
            .histories(&store.bucket, "", None)
            .await
            .unwrap();
        let second = store
            .objects
            .histories(&store.bucket, "", Some("b"))
            .await
            .unwrap();
        assert!(first.is_truncated && !second.is_truncated);
        let keys = [first.keys, second.keys].concat();
        let found: Vec<_> = keys
            .iter()
            .map(|it| (it.key.as_str(), it.versions.len()))
            .collect();
        assert_eq!(found, expected);
        assert!(
            keys[1]
                .versions
                .iter()
                .zip(0..)
                .all(|(it, number)| it.id.as_str() == format!("{number}"))
        );
    });
}
