//! Holds the events that a consumer got against what clients were told, and against what is stored. Pure.

use crate::recorded::line::Outcome;
use crate::whole::promise::Promise;
use crate::whole::run::Report;
use ringfort_types::event::{Cause, EventKind, KeyEvent};
use std::collections::{BTreeMap, BTreeSet};

/// A request, and what became of it.
#[derive(Debug)]
pub(in crate::whole) struct Sent {
    pub(in crate::whole) key: String,
    pub(in crate::whole) kind: EventKind,
    pub(in crate::whole) etag: Option<String>,
    /// Whether its success means that it has changed something.
    pub(in crate::whole) is_change: bool,
    /// Whether it may cause any number of events.
    pub(in crate::whole) is_bulk: bool,
    pub(in crate::whole) called: u64,
    pub(in crate::whole) returned: Option<u64>,
    pub(in crate::whole) returned_ms: u64,
    pub(in crate::whole) outcome: Outcome,
    pub(in crate::whole) request_id: Option<String>,
    /// The version that it has created.
    pub(in crate::whole) created: Option<String>,
}

impl Sent {
    /// A change that an operator's command may have made.
    pub(in crate::whole) fn possible(key: String, kind: EventKind) -> Self {
        Self {
            key,
            kind,
            etag: None,
            is_change: false,
            is_bulk: false,
            called: 0,
            returned: None,
            returned_ms: 0,
            outcome: Outcome::Unknown,
            request_id: None,
            created: None,
        }
    }
}

/// A status has said that everything before a time was delivered, when the consumer had this many events.
pub(in crate::whole) struct Watermark {
    pub(in crate::whole) before_ms: u64,
    pub(in crate::whole) delivered: usize,
}

/// The first delivery of each event, with its place among all deliveries.
type Firsts<'a> = [(usize, &'a KeyEvent)];

/// The key, id and ETag of each version.
pub(in crate::whole) type Stored = BTreeSet<[String; 3]>;

/// `stored`: what the bucket holds now. It was empty when the feed began.
pub(in crate::whole) fn judge(
    sent: &[Sent],
    events: &[KeyEvent],
    watermarks: &[Watermark],
    stored: &Stored,
    report: &mut Report,
) {
    let mut seen = BTreeSet::new();
    let firsts = events.iter().enumerate();
    let firsts: Vec<_> = firsts
        .filter(|(_, it)| seen.insert((&it.key, it.event.id)))
        .collect();
    let by_request: BTreeMap<_, _> = firsts
        .iter()
        .rev()
        .map(|(at, it)| (&it.event.source.request_id, *at))
        .collect();
    let acknowledged = sent.iter().filter(|it| it.outcome == Outcome::Ok);
    let placed: Vec<_> = acknowledged
        .map(|it| {
            (
                it,
                it.request_id
                    .as_ref()
                    .and_then(|id| by_request.get(id).copied()),
            )
        })
        .collect();
    let missing = placed.iter().find(|(it, at)| it.is_change && at.is_none());
    report.check(Promise::FeedComplete, none(missing));
    report.check(Promise::FeedFaithful, check_sources(sent, &firsts));
    report.check(Promise::FeedFaithful, check_order(&placed, &firsts));
    report.check(Promise::FeedFaithful, check_replay(&firsts, stored));
    let is_late = |(it, at): &&(&Sent, Option<usize>)| {
        watermarks
            .iter()
            .any(|mark| it.returned_ms < mark.before_ms && *at >= Some(mark.delivered))
    };
    report.check(Promise::FeedComplete, none(placed.iter().find(is_late)));
}

fn none(found: Option<impl std::fmt::Debug>) -> Result<(), String> {
    found.map_or(Ok(()), |it| Err(format!("{it:?}")))
}

/// Each event has a request of its own that was not refused.
fn check_sources(sent: &[Sent], firsts: &Firsts<'_>) -> Result<(), String> {
    let mut unused: Vec<&Sent> = sent
        .iter()
        .filter(|it| matches!(it.outcome, Outcome::Ok | Outcome::Unknown))
        .collect();
    for (_, found @ KeyEvent { key, event }) in firsts {
        // The replay judges what rules do. A restore goes on after its request.
        let is_restore = matches!(
            event.kind,
            EventKind::RestoreCompleted { .. } | EventKind::RestoreDelete
        );
        if is_restore || event.source.cause == Cause::Lifecycle {
            continue;
        }
        let etag = event.object.as_ref().map(|it| &it.etag);
        let fits = |it: &Sent, request_id| {
            (it.key.as_str(), it.kind, it.request_id.as_ref())
                == (key.as_str(), event.kind, request_id)
                && it.etag.as_ref().is_none_or(|own| Some(own) == etag)
        };
        let answered = unused
            .iter()
            .position(|it| fits(it, Some(&event.source.request_id)));
        let source = answered.or_else(|| unused.iter().position(|it| fits(it, None)));
        let source = source.ok_or_else(|| format!("{found:?}"))?;
        if !unused[source].is_bulk {
            unused.swap_remove(source);
        }
    }
    Ok(())
}

/// Ids grow, and a change that was acknowledged before another began comes first.
fn check_order(placed: &[(&Sent, Option<usize>)], firsts: &Firsts<'_>) -> Result<(), String> {
    let mut newest = BTreeMap::new();
    none(
        firsts
            .iter()
            .find(|(_, it)| newest.insert(&it.key, it.event.id) > Some(it.event.id)),
    )?;
    let pairs = placed
        .iter()
        .flat_map(|one| placed.iter().map(move |other| (one, other)));
    let mut pairs = pairs
        .filter(|((one, _), (other, _))| one.key == other.key && one.returned < Some(other.called));
    none(pairs.find(|((_, one), (_, other))| other.is_some() && one > other))
}

/// This also covers the requests whose outcome was unknown.
fn check_replay(firsts: &Firsts<'_>, stored: &Stored) -> Result<(), String> {
    let mut versions = BTreeMap::new();
    for (_, found @ KeyEvent { key, event }) in firsts {
        let name = (
            key.to_string(),
            event.version_id.clone().unwrap_or("null".to_owned()),
        );
        let etag = event
            .object
            .as_ref()
            .map(|it| it.etag.clone())
            .unwrap_or_default();
        let was_there = match event.kind {
            EventKind::Put
            | EventKind::Copy
            | EventKind::CompleteMultipartUpload
            | EventKind::DeleteMarkerCreated => {
                versions.insert(name, etag);
                continue;
            }
            EventKind::Delete => versions.remove(&name),
            _ => versions.get(&name).cloned(),
        };
        if was_there != Some(etag) {
            return Err(format!("{found:?} is about no version"));
        }
    }
    let replayed: BTreeSet<_> = versions
        .into_iter()
        .map(|((key, id), etag)| [key, id, etag])
        .collect();
    none(replayed.symmetric_difference(stored).next())
}
