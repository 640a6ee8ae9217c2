//! Tests which entries one disk lists, and where its pages end.

use super::*;
use ringfort_types::id::UploadId;
use ringfort_types::manifest::{EndedUpload, OpenUpload, UploadEnd};
use ringfort_wire::message::SPARSE_LISTING;

/// A listing of objects must skip a key's older versions without examining each, however many there are.
#[tokio::test]
async fn older_versions_are_passed_over_unless_they_are_asked_for() {
    let rig = Rig::new().await;
    let key = |text: &str| ringfort_types::id::ObjectKey::parse(text).unwrap();
    let at = |n| ballot(n);
    let rows = (1..=400).map(|n| key("a").row_of(at(n)).as_str().to_owned());
    let rows: Vec<String> = rows.chain(["a".into(), "a!".into(), "b".into()]).collect();
    for (name, n) in rows.iter().zip(1..) {
        rig.accept(name, claim(at(n)), "x").await;
    }
    let mut request = list_request(&rig, "", None, 10);
    request.examine_limit = 10;
    let found = names(&rig, request.clone()).await;
    assert_eq!(found, (vec!["a".into(), "a!".into(), "b".into()], None));
    request.what = ListWhat::Versions;
    request.limit = 3;
    let (found, examined_to) = names(&rig, request).await;
    assert_eq!(found, ["a@0", "a@400", "a@399"]);
    assert_eq!(examined_to, Some(After::Key(rows[398].clone())));
}

#[tokio::test]
async fn a_listing_folds_prefixes_shows_the_dead_and_says_how_far_it_looked() {
    let rig = Rig::new().await;
    for (index, name) in ["a", "a/", "a//b", "a/b", "b/1", "b/2", "c"]
        .iter()
        .enumerate()
    {
        let at = ballot(u64::try_from(index).unwrap() + 1);
        assert_eq!(
            rig.accept(name, claim(at), "x").await,
            AcceptReply::Accepted
        );
    }
    let dead = AcceptRequest {
        to: rig.to(),
        partition: PARTITION,
        key: row("b/1"),
        claim: claim(ballot(50)),
        state: KeyState::default().encode(),
    };
    assert_eq!(
        rig.replica.accept(dead, Payload::new()).await.unwrap(),
        AcceptReply::Accepted
    );

    let all = names(&rig, list_request(&rig, "", None, 100)).await;
    assert_eq!(all.0, ["a", "a/", "a//b", "a/b", "-b/1", "b/2", "c"]);
    assert_eq!(all.1, None);
    let folded = names(&rig, list_request(&rig, "", Some("/"), 100)).await;
    assert_eq!(folded.0, ["a", "a/>a/", "-b/1", "b/>b/2", "c"]);
    let inner = names(&rig, list_request(&rig, "a/", Some("/"), 100)).await;
    assert_eq!(inner.0, ["a/", "a//>a//b", "a/b"]);

    let short = names(&rig, list_request(&rig, "", Some("/"), 2)).await;
    assert_eq!(short.0, ["a", "a/>a/"]);
    assert_eq!(short.1, Some(After::Prefix("a/".to_owned())));
    let mut on = list_request(&rig, "", Some("/"), 100);
    on.after = After::Prefix("a/".to_owned());
    assert_eq!(names(&rig, on).await.0, ["-b/1", "b/>b/2", "c"]);

    let mut bounded = list_request(&rig, "", None, 100);
    bounded.examine_limit = 3;
    let bounded = names(&rig, bounded).await;
    assert_eq!(bounded.0, ["a", "a/", "a//b"]);
    assert_eq!(bounded.1, Some(After::Key("a//b".to_owned())));
}

#[tokio::test]
async fn a_page_of_the_longest_keys_fits_a_frame_and_the_next_goes_on_behind_it() {
    const KEYS: usize = 5_000;
    let rig = Rig::new().await;
    let name = |index: usize| format!("{index:05}{}", "k".repeat(1_019));
    let accepts = (0..KEYS).map(|index| {
        let rig = &rig;
        async move { rig.accept(&name(index), claim(ballot(1)), "").await }
    });
    for accepted in futures_util::future::join_all(accepts).await {
        assert_eq!(accepted, AcceptReply::Accepted);
    }

    let mut request = list_request(&rig, "", None, 100_000);
    let (mut found, mut pages) = (Vec::new(), 0);
    loop {
        let page = list::list(std::slice::from_ref(&rig.replica), request.clone()).await;
        let reply = Response::List(page.unwrap());
        assert!(reply.encode().len() < 4 << 20);
        let (names, examined_to) = names(&rig, request.clone()).await;
        found.extend(names);
        pages += 1;
        match examined_to {
            Some(after) => request.after = after,
            None => break,
        }
    }
    assert_eq!(found, (0..KEYS).map(name).collect::<Vec<_>>());
    assert_eq!(pages, 3);
}

#[tokio::test]
async fn a_listing_names_the_shard_that_is_not_held_here() {
    let rig = Rig::new().await;
    let mut request = list_request(&rig, "", None, 100);
    request.shards[0].to.joined = Epoch(2);
    let reply = list::list(std::slice::from_ref(&rig.replica), request).await;
    let ListReply::Refused { shard, refusal } = reply.unwrap() else {
        panic!("listed");
    };
    assert_eq!(
        (shard, refusal.reason, refusal.epoch),
        (Shard(0), Reason::Epoch, Epoch(1))
    );
}

fn open_upload() -> OpenUpload {
    OpenUpload {
        id: UploadId([1; 16]),
        initiated_ms: 1,
        initiator: String::new(),
        headers: Vec::new(),
        metadata: Vec::new(),
        checksum: None,
        extensions: Default::default(),
    }
}

fn ended_upload() -> EndedUpload {
    EndedUpload {
        id: UploadId([1; 16]),
        ended_ms: 2,
        how: UploadEnd::Aborted,
    }
}

/// Stores an object, after `change` has edited its state.
async fn store(rig: &Rig, name: &str, ms: u64, change: fn(&mut KeyState)) {
    let mut value = KeyState::decode(&state(ballot(ms), 0)).unwrap();
    let head = value.head.as_mut().unwrap();
    head.etag = "e".repeat(32);
    head.metadata.push(("name".into(), "value".into()));
    ringfort_types::labels::set_storage_class(&mut head.extensions, "GLACIER");
    change(&mut value);
    let request = AcceptRequest {
        to: rig.to(),
        partition: PARTITION,
        key: row(name),
        claim: claim(ballot(ms)),
        state: value.encode(),
    };
    let reply = rig.replica.accept(request, Payload::new()).await;
    assert_eq!(reply.unwrap(), AcceptReply::Accepted);
}

/// Lists only the keys with uploads, examining ten rows per request. Returns the entries and the number of requests.
async fn sparse(rig: &Rig, delimiter: Option<&str>) -> (String, usize) {
    let mut request = list_request(rig, "", delimiter, 100);
    request.what = ListWhat::Uploads;
    request.examine_limit = SPARSE_LISTING + 10;
    let mut pages = Vec::new();
    loop {
        let (page, examined_to) = names(rig, request.clone()).await;
        pages.push(page);
        match examined_to {
            Some(after) => request.after = after,
            None => return (pages.concat().join(" "), pages.len()),
        }
    }
}

#[tokio::test]
async fn a_listing_of_uploads_examines_only_their_keys() {
    let rig = Rig::new().await;
    let engine = rig.replica.engine();
    for number in 100..305 {
        store(&rig, &format!("a/{number}"), 1, |_| {}).await;
    }
    store(&rig, "a/150", 2, |it| it.ended.push(ended_upload())).await;
    store(&rig, "a/200", 2, |it| it.uploads.push(open_upload())).await;
    store(&rig, "b", 2, |it| {
        (it.head, it.uploads) = (None, vec![open_upload()])
    })
    .await;
    // Until the next checkpoint, the listing has to examine every changed row, which takes 21 requests. It still returns only the
    // keys with uploads.
    assert_eq!(sparse(&rig, None).await, ("-a/150 -a/200 -b".into(), 21));
    engine.checkpoint().await.unwrap();
    assert_eq!(sparse(&rig, None).await, ("-a/150 -a/200 -b".into(), 1));
    assert_eq!(
        sparse(&rig, Some("/")).await,
        ("-a/150 a/>a/200 -b".into(), 1)
    );

    store(&rig, "a/150", 3, |_| {}).await;
    store(&rig, "a/250", 3, |it| it.uploads.push(open_upload())).await;
    let changed = "-a/200 -a/250 -b";
    assert_eq!(sparse(&rig, None).await, (changed.into(), 1));
    engine.checkpoint().await.unwrap();
    assert_eq!(sparse(&rig, None).await, (changed.into(), 1));
    assert_eq!(engine.walk_index(None).await.unwrap(), None);

    // An index normally has a secondary list of the keys with uploads. A freshly copied index lacks that list, like an index from
    // the first release. Without the list, every row must be examined.
    engine.renew_index(None).await.unwrap();
    assert_eq!(sparse(&rig, None).await, (changed.into(), 21));
    while engine.list_once().await.unwrap() {
        assert_eq!(sparse(&rig, None).await.0, changed);
    }
    assert_eq!(sparse(&rig, None).await, (changed.into(), 1));

    // An older gateway does not ask to omit the keys without uploads, so it gets every row.
    let mut request = list_request(&rig, "", None, 100);
    request.what = ListWhat::Uploads;
    assert_eq!(names(&rig, request).await.0.len(), 206);
}

#[tokio::test]
async fn a_lost_row_is_listed_at_a_ballot_that_no_other_disk_confirms() {
    let rig = Rig::new().await;
    let lost = Mutation::Row {
        partition: PARTITION,
        epoch: Epoch(1),
        key: row("a/k"),
        ballot: ballot(1),
        state: Payload::new(),
        body: Payload::new(),
    };
    rig.replica.submit_for_test(lost).await;
    rig.replica.engine().checkpoint().await.unwrap();
    assert_eq!(
        names(&rig, list_request(&rig, "", None, 9)).await.0,
        ["a/k"]
    );
    assert_eq!(
        names(&rig, list_request(&rig, "", Some("/"), 9)).await.0,
        ["a/>a/k"]
    );

    for what in [ListWhat::Objects, ListWhat::Versions, ListWhat::Uploads] {
        let mut request = list_request(&rig, "", None, 9);
        request.what = what;
        request.examine_limit |= SPARSE_LISTING;
        let reply = list::list(std::slice::from_ref(&rig.replica), request).await;
        let ListReply::Page { entries, .. } = reply.unwrap() else {
            panic!("refused")
        };
        let [ListEntry::Row { accepted, .. } | ListEntry::Version { accepted, .. }] = entries[..]
        else {
            panic!("{entries:?}")
        };
        assert_ne!(accepted, ballot(1));
    }
    let walked = rig.replica.walk_rows(None, 9, &Arc::default()).await;
    assert_eq!(walked.unwrap().found.len(), 1, "no pass would repair it");
}
