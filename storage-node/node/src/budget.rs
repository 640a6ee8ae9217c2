//! Limits the share of a spinning disk's time that each kind of background work may use while clients are active.

use ringfort_coordinator::{Coordinator, CoordinatorOptions};
use ringfort_engine::budget::{Account, Share};
use ringfort_jobs::Clients;
use ringfort_wire::message::Request;
use ringfort_wire::transport::Lane;

/// Returns a function that gives the current budget for this kind of background work, as a percentage of a disk's time.
///
/// While clients are idle, the budget is 100. While they are active, it is proportional to the configured minimum rate of
/// background work. Repairs ignore a trickle of requests, unless the operator has fixed their pace.
pub(crate) fn percent_of(
    share: Share,
    coordinator: &Coordinator,
) -> Box<dyn Fn() -> u32 + Send + Sync> {
    let usual = match share {
        Share::Routine => 10,
        Share::Repair => 50,
    };
    let scaled = usual * coordinator.background_floor_bytes_per_s()
        / CoordinatorOptions::default().background_floor_bytes_per_s;
    let percent = u32::try_from(scaled).unwrap_or(100);
    let clients = coordinator.clients().clone();
    let should_yield = match share {
        Share::Repair if !coordinator.is_pace_fixed() => Clients::are_busy,
        Share::Repair | Share::Routine => Clients::are_active,
    };
    Box::new(move || if should_yield(&clients) { percent } else { 100 })
}

pub(crate) fn routine<F: Future>(by: &Coordinator, job: F) -> impl Future<Output = F::Output> {
    Account::scope(Share::Routine, percent_of(Share::Routine, by), job)
}

/// Returns the kind of background work whose disk-time budget pays for an incoming request. Returns `None` if the request must
/// not be throttled, because a client may be waiting for it.
pub(crate) fn share_of(request: &Request) -> Option<Share> {
    use Request::*;
    match (request, Lane::current()) {
        (List(_) | CompareList(_) | SurveyTombstones(_) | NoteDeadRows(_), Lane::Repair)
        | (Locate(_), Lane::Metadata) => Some(Share::Routine),
        (ScanRows(_) | ScanChunks(_) | Locate(_), Lane::Repair)
        | (FetchRows(_) | FindPieces(_) | FetchChunk(_), Lane::Repair) => Some(Share::Repair),
        _ => None,
    }
}
