//! Answers requests about the control register and recoveries.

use super::{ControlDoor, off_thread, unavailable};
use crate::acceptor::AcceptorError;
use crate::file::FileError;
use crate::file_threads::FileThreads;
use crate::layout_store::{LayoutError, LayoutStore};
use crate::plane::ControlError;
use ringfort_ring::control::place;
use ringfort_ring::layout::Layout;
use ringfort_types::id::Payload;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{
    ChangeLayoutReply, ControlAcceptReply, ControlPrepareReply, ControlStandingReply,
    NoteRecoveryReply, OfferLayoutReply, OfferLayoutRequest, Request, Response,
    SurveyRecoveryReply, SurveyRecoveryRequest, TakeRecoveryReply,
};
use ringfort_wire::transport::{Peer, Service};
use std::sync::Arc;

/// Answers for the control register. Syncs run off the async threads, and to completion even if the caller leaves.
pub(super) async fn answer(
    control: ControlDoor,
    threads: &FileThreads,
    request: Request,
) -> Result<Response, NodeError> {
    let ControlDoor {
        acceptor,
        layouts,
        recovery,
        ..
    } = control;
    match request {
        Request::ControlPrepare(asked) => {
            let promised = off_thread(threads, move || {
                let is_free = recovery.taken().is_none();
                is_free.then(|| acceptor.prepare(asked.ballot, asked.known))
            });
            let promised = promised.await?.ok_or_else(recovery_taken)?;
            Ok(Response::ControlPrepare(
                match promised.map_err(of_acceptor)? {
                    Ok(promise) => ControlPrepareReply::Promised(promise),
                    Err(refusal) => ControlPrepareReply::Refused(refusal),
                },
            ))
        }
        Request::ControlAccept(asked) => {
            let accepted = off_thread(threads, move || {
                let rule = || acceptor.accept(asked.ballot, &asked.layout);
                recovery.accepting(&asked.layout, rule)
            });
            let accepted = accepted.await?.ok_or_else(recovery_taken)?;
            Ok(Response::ControlAccept(
                match accepted.map_err(of_acceptor)? {
                    Ok(()) => ControlAcceptReply::Accepted,
                    Err(refusal) => ControlAcceptReply::Refused(refusal),
                },
            ))
        }
        Request::OfferLayout(offer) => {
            let reply = off_thread(&layouts.threads.clone(), move || {
                take_offer(&layouts, offer)
            })
            .await??;
            Ok(Response::OfferLayout(reply))
        }
        Request::TakeRecovery(asked) => {
            let taken = off_thread(threads, move || {
                let taken = recovery.take(&asked, || acceptor.accepted_era())?;
                if taken == Ok(true) {
                    acceptor.begin_anew()?;
                }
                Ok(taken)
            });
            Ok(Response::TakeRecovery(
                match taken.await?.map_err(of_file)? {
                    Ok(_) => TakeRecoveryReply::Taken,
                    Err(why) => TakeRecoveryReply::Refused(why),
                },
            ))
        }
        Request::NoteRecovery(asked) => {
            let noted = off_thread(threads, move || recovery.note(&asked.account)).await?;
            noted.map_err(of_file)?;
            Ok(Response::NoteRecovery(NoteRecoveryReply {}))
        }
        Request::ChangeLayout(asked) => {
            let reply = match (control.changer)(asked.change).await {
                Ok(version) => ChangeLayoutReply::Changed { version },
                // The change itself is not refused: a node that cannot write to its disk cannot lead it.
                Err(ControlError::Keep(LayoutError::File(error))) => {
                    return Err(NodeError::new(NodeErrorCode::Io, error.to_string()));
                }
                Err(why) => ChangeLayoutReply::Refused(why.to_string()),
            };
            Ok(Response::ChangeLayout(reply))
        }
        Request::ClaimDisks(asked) => {
            let reply = control.claims.decide(asked.node, asked.claims).await?;
            Ok(Response::ClaimDisks(reply))
        }
        Request::ControlStanding(_) => {
            // A promise that is on its way to disk holds the acceptor.
            let standing = off_thread(threads, move || ControlStandingReply {
                taken: recovery.taken().map(|taken| (taken.layout.era, taken.base)),
                ..acceptor.standing()
            });
            Ok(Response::ControlStanding(standing.await?))
        }
        Request::SeenHorizons(asked) => Ok(Response::SeenHorizons(control.claims.seen(&asked))),
        other => Err(unavailable(format!(
            "{} is not a request for the control register",
            other.name()
        ))),
    }
}

fn recovery_taken() -> NodeError {
    unavailable("this node has accepted a recovery: finish it with `ringfort unsafe-recover`")
}

#[allow(clippy::needless_pass_by_value, reason = "shaped for `map_err`")]
fn of_file(error: FileError) -> NodeError {
    NodeError::new(NodeErrorCode::Io, error.to_string())
}

/// What this node knows that a recovery must not ignore.
pub(super) async fn survey(
    control: &ControlDoor,
    threads: &FileThreads,
    inner: &dyn Service,
    peer: Peer,
    asked: SurveyRecoveryRequest,
) -> Result<SurveyRecoveryReply, NodeError> {
    let of_disks = Request::SurveyRecovery(asked.clone());
    let serving = match inner.handle(peer, of_disks, Payload::new()).await? {
        (Response::SurveyRecovery(reply), _) => reply.serving,
        _ => Vec::new(),
    };
    let recovery = Arc::clone(&control.recovery);
    let taken = off_thread(threads, move || recovery.taken()).await?;
    let known = control.layouts.current();
    let newer = known.filter(|layout| place(layout) > asked.known);
    Ok(SurveyRecoveryReply {
        node: control.acceptor.node(),
        layout: newer.map(|layout| Layout::clone(&layout)),
        taken: taken.map(|taken| taken.layout),
        serving,
    })
}

fn of_acceptor(error: AcceptorError) -> NodeError {
    let code = match error {
        AcceptorError::Lost | AcceptorError::Moved => NodeErrorCode::Unavailable,
        AcceptorError::Foreign(_) => NodeErrorCode::Malformed,
        AcceptorError::File(_) => NodeErrorCode::Io,
    };
    NodeError::new(code, error.to_string())
}

/// Stores an offered layout; an older one is answered with what is already stored.
fn take_offer(
    layouts: &LayoutStore,
    offer: OfferLayoutRequest,
) -> Result<OfferLayoutReply, NodeError> {
    let version = offer.layout.version;
    match layouts.adopt(offer.layout) {
        Ok(is_news) => {
            if is_news {
                tracing::info!(version, "received an offered layout");
            }
            Ok(OfferLayoutReply { version })
        }
        Err(LayoutError::Older { known, .. }) => Ok(OfferLayoutReply { version: known }),
        Err(error) => {
            tracing::error!(%error, "refused an offered layout");
            let code = match error {
                LayoutError::File(_) => NodeErrorCode::Io,
                _ => NodeErrorCode::Malformed,
            };
            Err(NodeError::new(code, error.to_string()))
        }
    }
}
