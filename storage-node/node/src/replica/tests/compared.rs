//! Tests how a disk compares another replica's listing with its own rows.

use super::*;
use ringfort_ring::placement;

const SHARDS: u16 = 4;

fn request(rig: &Rig, delimiter: Option<&str>) -> ListRequest {
    let mut request = list_request(rig, "", delimiter, 100);
    let claim = request.shards[0];
    request.shard_count = SHARDS;
    request.shards = (0..SHARDS)
        .map(|shard| ShardClaim {
            shard: Shard(shard),
            ..claim
        })
        .collect();
    request
}

fn shard_of(key: &ObjectKey) -> Shard {
    placement::shard_of(key.as_bytes(), SHARDS)
}

/// Lists the disk's keys before `up_to`, and returns a digest for each shard.
async fn shown(rig: &Rig, list: &ListRequest, up_to: Option<&str>) -> Vec<ShownDigest> {
    let page = list::list(std::slice::from_ref(&rig.replica), list.clone());
    let ListReply::Page { entries, .. } = page.await.unwrap() else {
        panic!("refused");
    };
    let mut shown = vec![Shown::default(); usize::from(SHARDS)];
    for entry in &entries {
        let (key, accepted, is_witness) = match entry {
            ListEntry::Row { key, accepted, .. } | ListEntry::Version { key, accepted, .. } => {
                (key, accepted, false)
            }
            ListEntry::Prefix {
                witness, accepted, ..
            } => (witness, accepted, true),
        };
        if up_to.is_none_or(|up_to| key.as_str() < up_to) {
            shown[usize::from(shard_of(key).0)].add(key, *accepted, is_witness);
        }
    }
    shown.iter().map(Shown::digest).collect()
}

async fn compare(
    rig: &Rig,
    request: CompareListRequest,
) -> (Vec<Shard>, Vec<String>, Option<After>) {
    let reply = compare_list::compare_list(std::slice::from_ref(&rig.replica), request);
    let CompareListReply::Compared {
        differing,
        entries,
        examined_to,
    } = reply.await.unwrap()
    else {
        panic!("refused");
    };
    let keys = entries.into_iter().map(|entry| match entry {
        ListEntry::Row { key, .. } | ListEntry::Version { key, .. } => key.to_string(),
        ListEntry::Prefix { prefix, .. } => prefix,
    });
    (differing, keys.collect(), examined_to)
}

#[tokio::test]
async fn only_the_shards_that_differ_are_shown() {
    let rig = Rig::new().await;
    let names: Vec<String> = (10..50).map(|n| format!("k{n}")).collect();
    for name in names.iter().map(String::as_str).chain(["z/1", "z/2"]) {
        rig.accept(name, claim(ballot(1)), "x").await;
    }

    for delimiter in [None, Some("/")] {
        for what in [ListWhat::Objects, ListWhat::Uploads, ListWhat::Versions] {
            for up_to in [None, Some("k30")] {
                let list = ListRequest {
                    what,
                    ..request(&rig, delimiter)
                };
                let compared = CompareListRequest {
                    shown: shown(&rig, &list, up_to).await,
                    list,
                    up_to: up_to.map(|text| text.as_bytes().to_vec()),
                };
                let same = (Vec::new(), Vec::new(), None);
                assert_eq!(compare(&rig, compared).await, same, "{what:?} {up_to:?}");
            }
        }
    }

    let list = request(&rig, None);
    let before = CompareListRequest {
        shown: shown(&rig, &list, Some("k30")).await,
        list,
        up_to: Some(b"k30".to_vec()),
    };
    // A change at or after `up_to` is ignored.
    rig.accept("k30", claim(ballot(2)), "x").await;
    assert_eq!(compare(&rig, before.clone()).await.0, []);

    rig.accept("k20", claim(ballot(2)), "x").await;
    let shard = shard_of(&row("k20").key);
    let of_shard = |name: &&String| shard_of(&row(name).key) == shard;
    let expected: Vec<String> = names[..20].iter().filter(of_shard).cloned().collect();
    let differing = (vec![shard], expected, None);
    assert_eq!(compare(&rig, before.clone()).await, differing);

    // A walk that stops early cannot prove any shard equal, so all are reported as differing.
    let mut short = before;
    short.list.examine_limit = 3;
    let (differing, shown, examined_to) = compare(&rig, short).await;
    assert_eq!(differing.len(), usize::from(SHARDS));
    assert_eq!(shown, names[..3]);
    assert_eq!(examined_to, Some(After::Key(names[2].clone())));
}

#[tokio::test]
async fn a_shard_that_is_not_held_here_is_not_compared() {
    let rig = Rig::new().await;
    let mut list = request(&rig, None);
    list.shards[2].to.joined = Epoch(2);
    let compared = CompareListRequest {
        shown: vec![Shown::default().digest(); usize::from(SHARDS)],
        list,
        up_to: None,
    };
    let disks = std::slice::from_ref(&rig.replica);
    let reply = compare_list::compare_list(disks, compared.clone()).await;
    let is_refused = |reply: &CompareListReply| match reply {
        CompareListReply::Refused { shard, .. } => *shard == Shard(2),
        CompareListReply::Compared { .. } => false,
    };
    assert!(is_refused(&reply.unwrap()));
    let too_few = CompareListRequest {
        shown: Vec::new(),
        ..compared
    };
    let reply = compare_list::compare_list(disks, too_few).await;
    assert_eq!(reply.unwrap_err().code, NodeErrorCode::Malformed);
}

/// Both disks hold every key, but each disk is asked to list only half of the shards. So each key is skipped on one disk and
/// listed from the other. A page must not end with a key that was skipped but not yet listed, or that key would be missed.
#[tokio::test]
async fn a_page_of_two_disks_shows_every_key_that_it_has_passed() {
    let rigs = [
        Rig::new().await,
        Rig::on_disk(DiskId::from_u128(6), options()).await,
    ];
    for rig in &rigs {
        for number in 10..30 {
            rig.accept(&format!("k{number}"), claim(ballot(1)), "x")
                .await;
        }
    }

    let disks = rigs.each_ref().map(|rig| rig.replica.clone());
    let mut list = request(&rigs[0], None);
    list.shards[2..].copy_from_slice(&request(&rigs[1], None).shards[2..]);
    for examine_limit in 1..40_u32 {
        list.examine_limit = examine_limit;
        let page = list::list(&disks, list.clone()).await.unwrap();
        let ListReply::Page {
            entries,
            examined_to,
        } = page
        else {
            panic!("refused");
        };
        assert_eq!(
            examined_to,
            Some(After::Key(format!("k{}", 9 + entries.len())))
        );
    }
}
