use super::{ENDPOINT, Reply, error, ok, parameter, script, serve};
use crate::{KeyHistory, RemoteError, RemoteStore};

/// Each version's id is also its second. An `x` before it makes a delete marker.
fn entry(key: &str, id: &str) -> String {
    let (kind, second) = id
        .strip_prefix('x')
        .map_or(("Version", id), |second| ("DeleteMarker", second));
    let second = second.replace("null", "0");
    let date = format!("<LastModified>2026-01-01T00:00:0{second}Z</LastModified>");
    format!("<{kind}><Key>{key}</Key><VersionId>{id}</VersionId>{date}<Size>1</Size></{kind}>")
}

fn document(entries: &str, is_truncated: bool) -> Reply {
    ok(&format!(
        "<ListVersionsResult><IsTruncated>{is_truncated}</IsTruncated>{entries}</ListVersionsResult>"
    ))
}

/// Entries are written as `key:id`.
fn page(entries: &str, next_key: Option<&str>) -> Reply {
    let entries = entries.split(' ').filter_map(|it| it.split_once(':'));
    let entries: String = entries.map(|(key, id)| entry(key, id)).collect();
    let next = next_key.unwrap_or_default();
    document(
        &format!("{entries}<NextKeyMarker>{next}</NextKeyMarker><EncodingType>url</EncodingType>"),
        next_key.is_some(),
    )
}

fn show(history: &KeyHistory) -> String {
    let ids: Vec<_> = history
        .versions
        .iter()
        .filter_map(|it| it.version_id.as_deref())
        .collect();
    format!("{}:{}", history.key, ids.join(","))
}

async fn list(store: &RemoteStore, after: Option<&str>) -> Result<Vec<String>, RemoteError> {
    let mut listing = store.list_histories("b", "", after);
    let mut shown = Vec::new();
    while let Some(histories) = listing.next_page().await? {
        shown.extend(histories.iter().map(show));
    }
    Ok(shown)
}

#[tokio::test(start_paused = true)]
async fn a_history_spans_full_and_empty_pages() {
    let (store, sent) = script(vec![
        page("", Some("")),
        page("a+%2B:1 b:3 b:null", Some("b[minio_cache:v2]")),
        page("b:x2", Some("b")),
        page("", Some("")),
        page("b:1", Some("b")),
        page("", Some("c")),
        page("d:1", None),
    ]);
    assert_eq!(
        list(&store, None).await.unwrap(),
        ["a +:1", "b:1,x2,null,3", "d:1"]
    );
    assert_eq!(parameter(&sent.lock()[2], "version-id-marker"), "null");
}

#[tokio::test(start_paused = true)]
async fn dates_order_only_what_the_store_lists_apart() {
    for (listed, expected) in [
        ("a:x4 a:x2 a:3 a:1", "a:1,x2,3,x4"),
        ("a:1 a:x5 a:3", "a:3,x5,1"),
    ] {
        assert_eq!(
            list(&script(vec![page(listed, None)]).0, None)
                .await
                .unwrap(),
            [expected]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_starts_again_when_its_marker_was_deleted() {
    for refusals in [0, 2] {
        let mut replies = vec![page("a:1 b:3 b:2", Some("b"))];
        replies.extend((0..refusals).map(|_| error(400, "InvalidArgument")));
        replies.push(page("b:4 b:3 b:1", None));
        assert_eq!(
            list(&script(replies).0, None).await.unwrap(),
            ["a:1", "b:1,3,4"]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_listing_that_circles_fails() {
    for cycle in [["", ""], ["a:1", "a:1"], ["a:1", "b:1"], ["a:2", "a:1"]] {
        let mut pages = cycle.into_iter().cycle();
        let (store, _) = serve(ENDPOINT, move |_| page(pages.next().unwrap(), Some("")));
        assert!(
            matches!(list(&store, None).await, Err(RemoteError::Protocol(_))),
            "{cycle:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_resumed_listing_keeps_minios_note() {
    let (store, sent) = script(vec![
        page("a:1", Some("a[minio_cache:v2,return:]")),
        page("n:1", None),
    ]);
    assert_eq!(list(&store, Some("m")).await.unwrap(), ["n:1"]);
    assert_eq!(
        parameter(&sent.lock()[1], "key-marker"),
        "m[minio_cache:v2,return:]"
    );
}

#[tokio::test(start_paused = true)]
async fn the_end_of_minios_cached_listing_is_confirmed() {
    let (store, sent) = script(vec![
        page("a:1", Some("a[minio_cache:v2,return:]")),
        page("b:1", Some("b[minio_cache:v2,id:lost]")),
        page("", None),
        page("c:1", None),
    ]);
    assert_eq!(list(&store, None).await.unwrap(), ["a:1", "b:1", "c:1"]);
    assert_eq!(
        parameter(&sent.lock()[3], "key-marker"),
        "b[minio_cache:v2,return:]"
    );
}

#[tokio::test(start_paused = true)]
async fn only_a_store_without_versions_is_listed_without_them() {
    for (status, expected) in [(501, Some(vec!["a:".to_owned()])), (403, None)] {
        let (store, _) = serve(ENDPOINT, move |request| {
            if parameter(request, "list-type") != "2" {
                return error(status, "No");
            }
            document(&entry("a", "1").replace("Version>", "Contents>"), false)
        });
        assert_eq!(list(&store, None).await.ok(), expected);
    }
}

/// Pages as SeaweedFS does. Each key has the versions 2 and 1.
fn walk_directories(mut keys: Vec<String>, page_size: usize) -> RemoteStore {
    let path = |key: &str| format!("{key}.versions");
    keys.sort_by_key(|key| path(key).replace('/', "\0"));
    let (store, _) = serve(ENDPOINT, move |request| {
        let [prefix, after, after_id] =
            ["prefix", "key-marker", "version-id-marker"].map(|name| parameter(request, name));
        let mut found: Vec<(&String, &str)> = keys
            .iter()
            .filter(|key| path(key).starts_with(&prefix))
            .flat_map(|key| [(key, "2"), (key, "1")])
            .filter(|&(key, id)| *key > after || (*key == after && id < after_id.as_str()))
            .take(page_size + 1)
            .collect();
        found.sort_by_key(|it| it.0);
        let entries: String = found
            .iter()
            .take(page_size)
            .map(|(key, id)| entry(key, id))
            .collect();
        document(&entries, found.len() > page_size)
    });
    store
}

#[tokio::test(start_paused = true)]
async fn no_key_is_lost_between_the_pages_of_a_directory_walk() {
    let names = ["a", "a-1", "a-1-é", "a.b", "a.z", "a0", ".a"];
    let mut keys: Vec<String> = names
        .iter()
        .flat_map(|folder| names.map(|name| format!("{folder}/{name}")))
        .collect();
    keys.extend(names.map(str::to_owned));
    keys.sort();
    for (page_size, after) in [(3, ""), (8, ""), (21, ""), (50, ""), (9, "a-1/a")] {
        let expected: Vec<_> = keys
            .iter()
            .filter(|key| key.as_str() > after)
            .map(|key| format!("{key}:1,2"))
            .collect();
        let store = walk_directories(keys.clone(), page_size);
        assert_eq!(
            list(&store, Some(after)).await.unwrap(),
            expected,
            "{page_size}"
        );
    }
}

const VERSIONED: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

/// A page of Google's. Each entry has a key and a generation, and may be live.
fn generations(entries: &[(&str, &str, bool)], is_truncated: bool) -> Reply {
    let entries = entries.iter().map(|(key, number, is_live)| {
        entry(key, number)
            .replace("VersionId", "Generation")
            .replace("<Size>", &format!("<IsLatest>{is_live}</IsLatest><Size>"))
    });
    document(&entries.collect::<String>(), is_truncated)
}

#[tokio::test(start_paused = true)]
async fn generations_become_histories_across_pages() {
    let (store, sent) = script(vec![
        generations(&[("a", "1", false), ("b", "2", false)], true),
        ok(VERSIONED),
        generations(&[("b", "3", false), ("b", "4", true)], true),
        generations(&[("c", "5", false)], false),
    ]);
    assert_eq!(
        list(&store, None).await.unwrap(),
        ["a:1,1-deleted", "b:2,3,4", "c:5,5-deleted"]
    );
    assert_eq!(parameter(&sent.lock()[3], "version-id-marker"), "4");
}

#[tokio::test(start_paused = true)]
async fn without_versioning_a_generation_is_the_null_version() {
    let (store, _) = script(vec![
        generations(&[("a", "1", true)], false),
        ok("<VersioningConfiguration/>"),
    ]);
    assert_eq!(list(&store, None).await.unwrap(), ["a:null"]);
}

#[tokio::test(start_paused = true)]
async fn versions_without_ids_are_not_taken_for_one() {
    let entries = (entry("a", "2") + &entry("a", "1")).replace("VersionId", "Revision");
    let (store, _) = serve(ENDPOINT, move |_| document(&entries, false));
    assert!(matches!(
        list(&store, None).await,
        Err(RemoteError::Protocol(_))
    ));
}

#[tokio::test(start_paused = true)]
async fn a_purge_deletes_every_version_of_its_key_and_no_other() {
    for (listed, expected) in [
        (
            page("k.1:x3 k.1:2 k.10:4", None),
            &["versionId=2", "versionId=x3"][..],
        ),
        (page("k.10:4", None), &[]),
        (
            generations(&[("k.1", "7", false)], false),
            &["generation=7"],
        ),
    ] {
        let (store, sent) = script(vec![
            ok(VERSIONED),
            listed,
            error(404, "NoSuchVersion"),
            ok(" "),
        ]);
        store.purge_key("b", "k.1").await.unwrap();
        let sent = sent.lock();
        let deletions = sent.iter().filter(|it| it.method() == "DELETE");
        let queries: Vec<_> = deletions.map(|it| it.uri().query().unwrap()).collect();
        assert_eq!(queries, expected);
    }
}
