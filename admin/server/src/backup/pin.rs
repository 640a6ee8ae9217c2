//! Pins the disks of all nodes, and ends that pin.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use ringfort_admin_api::backup_pin::{DeleteBackupPin, PinReport, PostBackupPin};
use ringfort_admin_api::figures::moment;
use ringfort_ring::layout::{DiskEntry, DiskStanding};
use ringfort_wire::message::{PinRequest, PinState, PinStatus};
use std::collections::BTreeMap;

const FOR_MAX_S: u64 = 30 * 24 * 60 * 60;
/// Even with a silent node, so many end within the time of the request.
const COMPACTION_ROUNDS: u32 = 3;

/// The name of a disk that the cluster uses, and its last pin.
type DiskPin = (String, Result<Option<PinStatus>, String>);

pub(crate) async fn take(
    state: AdminState,
    caller: Caller,
    PostBackupPin { body }: PostBackupPin,
) -> Result<PinReport, ApiError> {
    if !(1..=FOR_MAX_S).contains(&body.for_s) {
        return Err(ApiError::invalid("a pin lasts from 1 second to 30 days"));
    }
    // A second pin would spoil a copy that is under way, and the first would not cover what was written since.
    let before = ask(&state, PinRequest::Show).await?;
    if let Some(held) = pins(&before).find(|it| it.state == PinState::Held) {
        let since = moment(held.at_ms);
        let why = format!(
            "the store has been pinned since {since}: once that copy has ended, run `ringfort backup unpin`"
        );
        return Err(ApiError::refused(why));
    }
    for _ in 0..COMPACTION_ROUNDS {
        let disks = ask(&state, PinRequest::MakeRoom).await?;
        if disks.iter().all(|(_, done)| done.is_ok()) {
            break;
        }
    }
    let (at_ms, for_ms) = (state.now_ms(), body.for_s * 1000);
    caller.changed("", "PinDisks", "", &body.for_s.to_string());
    let disks = ask(&state, PinRequest::Take { at_ms, for_ms }).await?;
    Ok(report(&disks, at_ms, at_ms + for_ms))
}

pub(crate) async fn release(
    state: AdminState,
    caller: Caller,
    _: DeleteBackupPin,
) -> Result<PinReport, ApiError> {
    let disks = ask(&state, PinRequest::Release).await?;
    caller.changed("", "UnpinDisks", "", "");
    let open =
        pins(&disks).filter(|it| !matches!(it.state, PinState::Released | PinState::Dismissed));
    let newest = open.max_by_key(|it| it.at_ms).ok_or_else(|| {
        let why = "no disk that answers is pinned: run `ringfort backup pin` before a copy";
        ApiError::refused(why)
    })?;
    let mut report = report(&disks, newest.at_ms, newest.until_ms);
    if newest.disks > disks.len() as u64 {
        let why = "a disk has left the cluster since the pin";
        report.problems.push(why.to_owned());
    }
    Ok(report)
}

fn pins(disks: &[DiskPin]) -> impl Iterator<Item = PinStatus> {
    disks.iter().filter_map(|(_, pin)| *pin.as_ref().ok()?)
}

async fn ask(state: &AdminState, request: PinRequest) -> Result<Vec<DiskPin>, ApiError> {
    let layout = state.coordinator.layout();
    let layout = layout.ok_or_else(ApiError::not_formed)?;
    let replies = state.coordinator.ask_all_nodes(&request).await;
    let replies = BTreeMap::from_iter(replies);
    let is_used = |disk: &&DiskEntry| disk.standing != DiskStanding::Out;
    let disks = layout.disks.iter().filter(is_used).map(|disk| {
        let node = &layout.nodes[usize::from(disk.node)];
        let found = replies.get(&node.id).and_then(|reply| match reply {
            Ok(reply) => Some(reply.disks.iter().find(|it| it.0 == disk.id)?.1.clone()),
            Err(error) => Some(Err(error.to_string())),
        });
        let pin = found.unwrap_or_else(|| Err("it is not open".to_owned()));
        (format!("disk {} of {}", disk.id, node.name), pin)
    });
    Ok(disks.collect())
}

fn report(disks: &[DiskPin], at_ms: u64, until_ms: u64) -> PinReport {
    let problems = disks.iter().filter_map(|(name, pin)| {
        let why = match pin {
            Ok(Some(pin)) if pin.at_ms == at_ms => match pin.state {
                PinState::Held | PinState::Released => return None,
                PinState::Expired => "the pin has expired; give a longer --for",
                PinState::Broken => "the pin broke when the disk became full; free some space",
                PinState::Dismissed | PinState::Restored => "the pin has ended early",
            },
            Ok(_) => "it does not have this pin",
            Err(why) => why.as_str(),
        };
        Some(format!("{name}: {why}"))
    });
    PinReport {
        at_ms,
        until_ms,
        problems: problems.collect(),
    }
}

/// The last pins of the disks that answer, for the health report. Other findings name those that do not.
pub(crate) async fn evidence(state: &AdminState) -> Vec<PinStatus> {
    pins(&ask(state, PinRequest::Show).await.unwrap_or_default()).collect()
}
