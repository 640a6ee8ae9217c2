//! How many requests a listing of versions takes.

use super::*;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::register::versions::{Version, Versions};
use ringfort_wire::message::VersionsSummary;

fn id(ms: u64) -> Ballot {
    Ballot::last_at(Timestamp::from_ms(ms))
}

fn query(limit: usize) -> VersionQuery {
    VersionQuery {
        prefix: String::new(),
        after: AfterVersion::Key(After::Start),
        delimiter: None,
        limit,
    }
}

fn marker(key: ObjectKey, id: Ballot) -> ListEntry {
    let newest = Some(Version {
        id,
        is_null: false,
        made_ms: 1,
    });
    ListEntry::Version {
        key,
        accepted: id,
        versions: Box::new(VersionsSummary {
            versions: Versions {
                newest,
                ..Versions::default()
            },
            ..VersionsSummary::default()
        }),
        object: None,
        owner: None,
    }
}

/// Makes nodes 0 and 1 respond to list requests with `rows` as delete markers, while node 2 is down. With `lags`, node 0 lists
/// nothing. Returns a function that counts the listings so far.
///
/// Every comparison fails. So a listing takes four list requests: one before the comparison, and then one to each node.
fn serve(rig: &Rig, rows: Vec<(ObjectKey, Ballot)>, lags: bool) -> impl Fn() -> u32 + use<> {
    let listings = Arc::new(AtomicU32::new(0));
    let counter = listings.clone();
    rig.cluster.script(move |node, request| {
        let Request::List(request) = request else {
            return matches!(request, Request::CompareList(_)).then(gone);
        };
        counter.fetch_add(1, Ordering::Relaxed);
        if node == 2 {
            return Some(gone());
        }
        let is_after = |key: &str| match &request.after {
            After::Start => true,
            After::Key(after) => key > after.as_str(),
            After::At(at) => key >= at.as_str(),
            After::Prefix(prefix) => key > prefix.as_str() && !key.starts_with(prefix.as_str()),
        };
        let limit = usize::try_from(request.limit).unwrap();
        let listed: Vec<_> = (rows.iter())
            .filter(|(key, _)| is_after(key.as_str()) && (node == 1 || !lags))
            .take(limit)
            .collect();
        let page = ListReply::Page {
            examined_to: (listed.get(limit - 1)).map(|it| After::Key(it.0.to_string())),
            entries: listed.iter().map(|it| marker(it.0.clone(), it.1)).collect(),
        };
        Some(Ok((Response::List(page), Bytes::new())))
    });
    move || listings.load(Ordering::Relaxed).div_ceil(4)
}

#[tokio::test(start_paused = true)]
async fn keys_on_which_replicas_differ_cost_one_more_listing() {
    let rig = Rig::new();
    let written = rig.put_version("one").await.unwrap();
    let rows = ["a", "b", "c", "k", "z"].map(|name| (row(name).key, id(1)));
    let listings = serve(&rig, rows.to_vec(), true);
    let query = query(10);
    let page = rig.coordinator.list_versions(BUCKET, &query).await.unwrap();
    let shown: Vec<_> = page.entries.iter().map(ListedVersion::position).collect();
    assert_eq!(shown, [("k".to_owned(), Some(written))]);
    assert_eq!(listings(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_few_older_versions_of_each_key_do_not_shrink_the_pages_of_a_snapshot() {
    let (rig, mut rows) = (Rig::new(), Vec::new());
    for number in 100..200 {
        let key = row(&format!("k{number}")).key;
        rows.push((key.clone(), id(8)));
        rows.extend((1..8).rev().map(|ms| (key.row_of(id(ms)), id(ms))));
    }
    let (listings, query) = (serve(&rig, rows, false), query(50));
    let page = rig
        .coordinator
        .list_versions_as_of(BUCKET, &query, Generation(1));
    assert!(page.await.unwrap().next.is_none());
    let listings = listings();
    assert!(listings <= 5, "{listings}");
}
