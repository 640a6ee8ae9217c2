//! The usual way to build a page of a listing. One replica of each shard sends its rows. Other replicas, enough for a majority,
//! only confirm that they hold the same rows.
//!
//! If they all confirm, a majority agrees on every row of the shard. A replica that differs sends its own rows instead, and that
//! shard is then merged row by row.

use super::super::view::Place;
use super::super::{BucketRef, Coordinator, ListQuery};
use super::ask::lacking;
use super::merge::{
    Candidate, Kind, MergedPage, Name, NodePage, UpTo, compare_bounds, exclusive_bound, found_in,
    merge,
};
use super::plan::NodeRequest;
use super::{EXAMINE_LIMIT, PageSize};
use bytes::Bytes;
use futures_util::future::join_all;
use ringfort_ring::id::Shard;
use ringfort_ring::placement;
use ringfort_ring::register::acceptor::Refusal;
use ringfort_wire::message::{
    Call, CompareListReply, CompareListRequest, ListEntry, ListReply, ListRequest, ShardClaim,
    Shown,
};
use ringfort_wire::transport::Lane;
use std::collections::BTreeSet;

/// An entry that a replica has sent, with its shard.
type Row = (Shard, ListEntry);

/// A node's response after comparing its rows with a digest of another replica's rows. It names the shards that differ. If any
/// shard differs, it also contains the node's own entries.
struct ComparedShards {
    claims: Vec<ShardClaim>,
    differing: Vec<Shard>,
    entries: Vec<ListEntry>,
    up_to: UpTo,
}

impl Coordinator {
    /// Builds a page by fetching each shard's rows from one replica, and having other replicas compare them. Returns `None` if a
    /// disk did not answer, or refused.
    pub(super) async fn compared_page(
        &self,
        bucket: BucketRef,
        query: &ListQuery,
        list: &ListRequest,
        size: PageSize,
        shards: &[(Shard, Place)],
    ) -> Option<(MergedPage, Vec<NodePage>)> {
        let plan = self.plan_listing(shards)?;

        // One replica of each shard sends its rows.
        let asked = join_all(plan.show.iter().map(|asked| async move {
            let list = size.request(list, &asked.claims);
            match self.answer(asked, list).await? {
                ListReply::Page {
                    entries,
                    examined_to,
                } => Some((entries, exclusive_bound(examined_to))),
                ListReply::Refused { shard, refusal } => {
                    self.note_refusal(asked, shard, &refusal);
                    None
                }
            }
        }));
        let pages: Option<Vec<_>> = asked.await.into_iter().collect();
        let (rows, up_to) = shown_by_all(pages?);

        // Send a digest of the fetched rows to enough other replicas to form a majority. A replica replies with its own rows only
        // if they do not match the digest.
        let mut shown = vec![Shown::default(); usize::from(bucket.shard_count.max(1))];
        for entry in &rows {
            if let Some(of_shard) = shown.get_mut(usize::from(shard_of(entry, bucket).0)) {
                add(of_shard, entry);
            }
        }
        let all = &shown;
        let bound = &up_to;
        let compared = join_all(plan.compare.iter().map(|asked| async move {
            let digest =
                |claim: &ShardClaim| all.get(usize::from(claim.shard.0)).map(Shown::digest);
            let mut list = ListRequest {
                shards: asked.claims.clone(),
                ..list.clone()
            };
            // Double the limit on examined rows. The comparing disk must reach the same position as the sending disk, but may
            // have more rows to pass on the way.
            list.examine_limit += EXAMINE_LIMIT;
            let compare = CompareListRequest {
                list,
                up_to: bound.clone(),
                shown: asked.claims.iter().map(digest).collect::<Option<_>>()?,
            };
            match self.answer(asked, compare).await? {
                CompareListReply::Compared {
                    differing,
                    entries,
                    examined_to,
                } => Some(ComparedShards {
                    claims: asked.claims.clone(),
                    differing,
                    entries,
                    up_to: exclusive_bound(examined_to),
                }),
                CompareListReply::Refused { shard, refusal } => {
                    self.note_refusal(asked, shard, &refusal);
                    None
                }
            }
        }));
        let compared: Option<Vec<_>> = compared.await.into_iter().collect();

        Some(judged_by_shard(
            bucket, query, &plan.show, rows, up_to, compared?,
        ))
    }

    async fn answer<C: Call>(&self, asked: &NodeRequest, request: C) -> Option<C::Reply> {
        let reply = self.call(asked.node, Lane::current(), request, Bytes::new());
        reply.await.ok().map(|(reply, _)| reply)
    }

    /// Makes later listings avoid a disk, if its refusal shows that it has lost its replica of `shard`.
    ///
    /// A refusal because of a different layout version does not count, because that resolves itself quickly.
    fn note_refusal(&self, asked: &NodeRequest, shard: Shard, refusal: &Refusal) {
        if let Some((_, None)) = lacking(shard, refusal, &asked.claims)
            && let Some(claim) = asked.claims.iter().find(|claim| claim.shard == shard)
        {
            self.inner.health.note_unlisted(claim.to.disk);
        }
    }
}

fn add(shown: &mut Shown, entry: &ListEntry) {
    match entry {
        ListEntry::Row { key, accepted, .. } | ListEntry::Version { key, accepted, .. } => {
            shown.add(key, *accepted, false);
        }
        ListEntry::Prefix {
            witness, accepted, ..
        } => shown.add(witness, *accepted, true),
    }
}

/// Returns an entry's key. For a common prefix, returns its witness: a live key under the prefix.
const fn key_of(entry: &ListEntry) -> &ringfort_types::id::ObjectKey {
    match entry {
        ListEntry::Row { key, .. } | ListEntry::Version { key, .. } => key,
        ListEntry::Prefix { witness, .. } => witness,
    }
}

fn shard_of(entry: &ListEntry, bucket: BucketRef) -> Shard {
    placement::shard_of(key_of(entry).as_bytes(), bucket.shard_count)
}

/// Concatenates the entries of all pages, up to the position that every page has reached. Also returns that position.
fn shown_by_all(pages: Vec<(Vec<ListEntry>, UpTo)>) -> (Vec<ListEntry>, UpTo) {
    let bounds = pages.iter().map(|(_, up_to)| up_to);
    let up_to = bounds.min_by(|a, b| compare_bounds(a, b)).cloned();
    let up_to = up_to.unwrap_or(Some(Vec::new()));
    let is_within = |entry: &ListEntry| {
        up_to
            .as_deref()
            .is_none_or(|bound| key_of(entry).as_bytes() < bound)
    };
    // Usually there is only one page, and its entries need not be moved.
    let mut pages = pages.into_iter().map(|(entries, _)| entries);
    let mut rows = pages.next().unwrap_or_default();
    for mut entries in pages {
        entries.retain(is_within);
        rows.append(&mut entries);
    }
    rows.retain(is_within);
    (rows, up_to)
}

/// Builds a merged page from the results of a comparison. One replica of each shard has sent `rows`, and other replicas have
/// compared them with their own.
///
/// These replicas form a majority. So if none of them differs for a shard, that shard's rows are agreed. The other shards are
/// merged row by row.
///
/// A disk that differs is never ignored, even if a majority agrees without it. The reason is that a disk reports each common
/// prefix only once, with one key as proof. Suppose that it reports `p/` with the key `p/a`, which the majority knows to be
/// deleted. The disk may also hold a live `p/b` in another shard. If we ignored its report, `p/` could be missing from the page.
fn judged_by_shard(
    bucket: BucketRef,
    query: &ListQuery,
    show: &[NodeRequest],
    rows: Vec<ListEntry>,
    up_to: UpTo,
    compared: Vec<ComparedShards>,
) -> (MergedPage, Vec<NodePage>) {
    let differing = compared.iter().flat_map(|it| &it.differing);
    let disputed: BTreeSet<Shard> = differing.copied().collect();
    if disputed.is_empty() {
        let names = in_order(rows.into_iter().map(agreed_name).collect());
        return (MergedPage { names, up_to }, Vec::new());
    }

    // For the shards that differ, reconstruct the page that each disk would have sent.
    let (disputed_rows, agreed): (Vec<Row>, Vec<Row>) = rows
        .into_iter()
        .map(|entry| (shard_of(&entry, bucket), entry))
        .partition(|(shard, _)| disputed.contains(shard));
    let page_of = |claims: &[ShardClaim], entries, up_to| NodePage {
        replicas: claims.iter().map(|claim| (claim.shard, claim.to)).collect(),
        entries,
        up_to,
    };
    let mut pages = Vec::new();
    for asked in show {
        let is_its = |shard: &Shard| asked.claims.iter().any(|claim| claim.shard == *shard);
        let its = disputed_rows.iter().filter(|(shard, _)| is_its(shard));
        let entries = its.map(|(_, entry)| entry.clone()).collect();
        pages.push(page_of(&asked.claims, entries, up_to.clone()));
    }
    for it in compared {
        // This disk sent no rows for the shards in which it matched the first replica. Use the first replica's rows for those.
        let is_same = |shard: &Shard| {
            let mut claims = it.claims.iter();
            claims.any(|claim| claim.shard == *shard) && !it.differing.contains(shard)
        };
        let same = disputed_rows.iter().filter(|(shard, _)| is_same(shard));
        let same = same.map(|(_, entry)| entry.clone());
        let sent = it.entries.into_iter();
        let differing = sent.filter(|entry| disputed.contains(&shard_of(entry, bucket)));
        let entries = differing.chain(same).collect();
        pages.push(page_of(&it.claims, entries, it.up_to));
    }

    let mut merged = merge(&mut pages, query, bucket);
    let bound = merged.up_to.as_deref();
    let agreed = agreed.into_iter().map(|(_, entry)| entry);
    let within = agreed.filter(|entry| bound.is_none_or(|bound| key_of(entry).as_bytes() < bound));
    // Agreed names come first, so they win if a prefix appears twice.
    let mut names: Vec<_> = within.map(agreed_name).collect();
    names.append(&mut merged.names);
    merged.names = in_order(names);
    (merged, pages)
}

/// Converts an entry that a majority agrees on into its name and a `Candidate` that needs no further check.
fn agreed_name(entry: ListEntry) -> (Name, Candidate) {
    match found_in(entry) {
        Ok((key, ballot, found)) => ((key.into(), Kind::Row), Candidate::Agreed(ballot, found)),
        Err((prefix, ..)) => ((prefix, Kind::Prefix), Candidate::Live),
    }
}

/// Sorts by name and keeps the first of any duplicates.
fn in_order(mut names: Vec<(Name, Candidate)>) -> Vec<(Name, Candidate)> {
    names.sort_by(|(a, _), (b, _)| a.cmp(b));
    names.dedup_by(|(a, _), (b, _)| a == b);
    names
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::list::plan::tests::asked;
    use ringfort_ring::ballot::Ballot;
    use ringfort_ring::hlc::Timestamp;
    use ringfort_types::id::ObjectKey;
    use ringfort_wire::message::{After, ListWhat, ObjectSummary};

    const BUCKET: BucketRef = BucketRef {
        shard_count: 2,
        ..BucketRef::SYSTEM
    };

    fn row(key: &str, is_live: bool) -> ListEntry {
        ListEntry::Row {
            key: ObjectKey::parse(key).unwrap(),
            accepted: Ballot::last_at(Timestamp::from_ms(1)),
            object: is_live.then(|| ObjectSummary {
                modified_ms: 1,
                size: 1,
                etag: String::new(),
                checksums: Vec::new(),
                storage_class: None,
            }),
            uploads: Vec::new(),
        }
    }

    fn shard(key: &str) -> Shard {
        placement::shard_of(key.as_bytes(), BUCKET.shard_count)
    }

    fn query(delimiter: Option<&str>) -> ListQuery {
        ListQuery {
            prefix: String::new(),
            after: After::Start,
            delimiter: delimiter.map(str::to_owned),
            limit: 10,
            what: ListWhat::Objects,
        }
    }

    fn compared(
        disk: u8,
        shards: &[Shard],
        differing: &[Shard],
        entries: Vec<ListEntry>,
    ) -> ComparedShards {
        ComparedShards {
            claims: asked(disk, shards).claims,
            differing: differing.to_vec(),
            entries,
            up_to: None,
        }
    }

    /// A common prefix must be checked even if the key that was offered as its proof turns out to be deleted.
    ///
    /// Disk 2 has missed the deletion of `p/a`, so it reports the prefix `p/`, with `p/a` as proof. Disks 1 and 3 agree that
    /// `p/a` is deleted. But disk 2 reports each prefix only once. It may hold another key under `p/` in the other shard, and
    /// disk 1 may have missed that key.
    #[test]
    fn a_prefix_counts_though_others_are_a_majority_in_its_shard() {
        let (own, other) = (shard("p/a"), Shard(1 - shard("p/a").0));
        let folded = ListEntry::Prefix {
            prefix: "p/".to_owned(),
            witness: ObjectKey::parse("p/a").unwrap(),
            accepted: Ballot::ZERO,
        };
        let (merged, _) = judged_by_shard(
            BUCKET,
            &query(Some("/")),
            &[asked(1, &[own, other])],
            vec![row("p/a", false)],
            None,
            vec![
                compared(2, &[own, other], &[own], vec![folded]),
                compared(3, &[own], &[], Vec::new()),
            ],
        );
        let mut names = merged.names.iter();
        assert!(names.any(|((name, _), it)| name == "p/" && matches!(it, Candidate::Prefix(_))));
    }

    #[test]
    fn nothing_is_shown_behind_the_end_of_a_shorter_answer() {
        let keys: Vec<String> = (10..30).map(|n| format!("k{n}")).collect();
        let disputed = shard("k10");
        let all = [Shard(0), Shard(1)];
        let rows = keys.iter().map(|key| row(key, true));
        let mut short = compared(2, &all, &[disputed], vec![row("k10", true)]);
        short.up_to = Some(b"k20".to_vec());
        let shown = rows.collect();
        let asked = [asked(1, &all)];
        let (merged, _) = judged_by_shard(BUCKET, &query(None), &asked, shown, None, vec![short]);
        let names: Vec<_> = merged.names.iter().map(|((name, _), _)| name).collect();
        assert_eq!(names, keys[..10].iter().collect::<Vec<_>>());
        assert_eq!(merged.up_to.as_deref(), Some(&b"k20"[..]));
    }
}
