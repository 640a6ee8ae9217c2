//! Who has changed or deleted something. It asks every process what it remembers, which needs no quorum, and searches the bucket's
//! feed. The answer says what it lacks.

use crate::{AdminState, caller::Caller, error::ApiError};
use ringfort_admin_api::audit::{AuditEntry, AuditList, GetAudit};
use ringfort_admin_api::figures::moment;
use ringfort_catalog::audit::{BY_ANONYMOUS, PERHAPS_DELETED, RECENT_MAX, object_name};
use ringfort_catalog::{Catalog, CatalogError};
use ringfort_types::event::{Cause, EventKind, KeyEvent};
use ringfort_wire::message::AuditQuestion;
use std::collections::HashSet;
use tokio::time::{Duration, Instant, sleep};

/// How long the processes have to answer, and how long the feed is searched. A process needs two seconds.
const PATIENCE: Duration = Duration::from_secs(6);
/// The answers of all processes must fit in one message of a control node.
const ANSWERS_BYTES_MAX: u64 = 3 << 20;

pub(crate) async fn list(
    state: AdminState,
    _: Caller,
    GetAudit { query }: GetAudit,
) -> Result<AuditList, ApiError> {
    let deleted = query.deleted.as_deref();
    let object = deleted.map(|it| it.split_once('/').unwrap_or((it, "")));
    let start = object.map(|(bucket, key)| format!("{bucket}/{key}"));
    let mut list = ask_processes(&state.catalog, start.as_deref()).await;
    let since = moment(list.since_ms);
    list.coverage = format!("The processes that run now remember back to {since}.");
    if !list.silent.is_empty() {
        list.coverage += &format!(" Incomplete: no answer from {}.", list.silent.join(", "));
    }
    if let Some(object) = object {
        let feed = match search_feed(&state.catalog, object, &mut list.entries).await {
            Ok(Some(since_ms)) => format!("was searched back to {}", moment(since_ms)),
            Ok(None) => "is off: see `ringfort bucket feed enable`".to_owned(),
            Err(error) => format!("could not be searched: {error}"),
        };
        list.coverage += &format!(" The bucket's feed {feed}.");
    }
    list.entries.sort_by_key(|it| std::cmp::Reverse(it.at_ms));
    Ok(list)
}

/// Merges this process's list with those of all others.
async fn ask_processes(catalog: &Catalog, deleted: Option<&str>) -> AuditList {
    let coordinator = catalog.coordinator();
    let (processes, _) = coordinator.process_reports().await;
    let mut list = catalog.audit_log().list(deleted, u64::MAX);
    let own_name = coordinator.process_name().unwrap_or_default();
    list.silent = processes.iter().map(|it| it.name.clone()).collect();
    // Gateways can share a name, and each must answer. So an answer removes its name only once.
    list.silent.extract_if(.., |it| *it == own_name).next();

    let question = AuditQuestion {
        id: coordinator.environment().random_id(),
        deleted: deleted.map(str::to_owned),
        bytes_max: ANSWERS_BYTES_MAX / processes.len().max(1) as u64,
    };
    let deadline = Instant::now() + PATIENCE;
    while !list.silent.is_empty() && Instant::now() < deadline {
        let replies = coordinator.ask_boards(|_| question.clone()).await;
        for answer in replies.into_iter().filter_map(|it| it.1).flatten() {
            if answer.process != own_name {
                list.silent
                    .extract_if(.., |it| *it == answer.process)
                    .next();
                list.since_ms = list.since_ms.max(answer.list.since_ms);
                list.entries.extend(answer.list.entries);
            }
        }
        sleep(Duration::from_millis(200)).await;
    }

    let running = Vec::from_iter(processes.into_iter().flat_map(|it| it.report.nodes));
    let layout = coordinator.layout();
    let nodes = layout.iter().flat_map(|it| &it.nodes);
    let down = nodes.filter(|it| !running.contains(&it.id));
    list.silent.extend(down.map(|it| it.name.clone()));
    list
}

/// Adds the deletions that only the feed knows. Returns how far back it has got, or `None` if the feed is off.
async fn search_feed(
    catalog: &Catalog,
    (name, start): (&str, &str),
    entries: &mut Vec<AuditEntry>,
) -> Result<Option<u64>, CatalogError> {
    let deadline = Instant::now() + PATIENCE;
    let bucket = catalog.require_bucket(name).await?;
    let known: HashSet<_> = entries.iter().map(|it| it.request_id.clone()).collect();
    let (keys, entries_max) = (catalog.list_keys().await?, entries.len() + RECENT_MAX);
    let log = catalog.feed_log(bucket.reference.id);
    let (first, end) = log.bounds(0).await?;

    let mut since_ms = catalog.coordinator().environment().now_ms();
    for number in (first..end.batch).rev() {
        let events = log.read(number).await?.into_iter().flat_map(|it| it.events);
        for KeyEvent { key, event } in events {
            // An older event may be followed by a time without a feed.
            if Some(event.generation) >= bucket.feed.since {
                since_ms = since_ms.min(event.time_ms);
            }
            let (kind, source) = (event.kind, &event.source);
            let is_deletion = matches!(kind, EventKind::Delete | EventKind::DeleteMarkerCreated);
            let is_known = source.cause == Cause::Client && known.contains(&source.request_id);
            if is_deletion && !is_known && key.as_str().starts_with(start) {
                // A later key may have taken the id of a deleted one.
                let signer = keys.iter().find(|it| it.id == source.principal);
                let signer = signer.filter(|it| it.created_ms <= event.time_ms);
                // A null marker replaces its key's null version. The event does not say whether there was one.
                let may_erase =
                    kind != EventKind::Delete && event.version_id.as_deref() == Some("null");
                entries.push(AuditEntry {
                    at_ms: event.time_ms,
                    by: match source.cause {
                        Cause::Client if source.principal.is_empty() => BY_ANONYMOUS.to_owned(),
                        Cause::Client => source.principal.clone(),
                        other => format!("{other:?}").to_lowercase(),
                    },
                    user: signer.map_or("", |it| it.audit_user()).to_owned(),
                    client: Some(source.address.clone()).filter(|it| !it.is_empty()),
                    request_id: source.request_id.clone(),
                    account: signer.map_or(&bucket.owner, |it| &it.owner).clone(),
                    action: ringfort_s3::event::event_name(&event).to_owned(),
                    what: object_name(name, key.as_str(), event.version_id.as_deref()),
                    value: if may_erase { PERHAPS_DELETED } else { "" }.to_owned(),
                    ..AuditEntry::default()
                });
            }
        }
        if entries.len() >= entries_max || Instant::now() >= deadline {
            break;
        }
    }
    Ok(bucket.has_feed().then_some(since_ms))
}
