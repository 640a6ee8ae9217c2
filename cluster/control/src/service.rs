//! Routes a node's requests. Join, which strangers may send, goes to the authority if this node has it. Members' requests about
//! the control register and releases are answered here. Everything else goes to the node, and only from members.
//!
//! Each request is checked against the revoked certificates, so a revocation also ends the use of open connections.

mod join;
mod register;

use crate::acceptor::ControlAcceptor;
use crate::admission::Admission;
use crate::authority::Authority;
use crate::callers::Callers;
use crate::claims::Claims;
use crate::file_threads::FileThreads;
use crate::keyring::Keyring;
use crate::layout_store::LayoutStore;
use crate::plane::{ControlError, ControlPlane};
use crate::recovery::RecoveryStore;
use bytes::Bytes;
use ringfort_ring::id::NodeId;
use ringfort_types::id::Payload;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{
    JoinReply, JoinRequest, ReleasesReply, Request, Response, Role, StoreKeysReply,
};
use ringfort_wire::release::Release;
use ringfort_wire::transport::{BoxFuture, ConnectedMember, Peer, Service};
use std::sync::Arc;
use tokio::time::Instant;

/// Carries out an encoded ChangeLayout. Returns the version that contains the change, or why it failed.
pub type LayoutChanger = Arc<dyn Fn(Bytes) -> BoxFuture<Result<u64, ControlError>> + Send + Sync>;

/// A node's part in the control register.
#[derive(Clone)]
pub struct ControlDoor {
    /// What it has promised and accepted.
    pub acceptor: Arc<ControlAcceptor>,
    /// Where its process keeps the layout.
    pub layouts: Arc<LayoutStore>,
    /// How its process changes the layout.
    pub plane: ControlPlane,
    /// What carries out a ChangeLayout.
    pub changer: LayoutChanger,
    /// What decides which starts of disks may vote.
    pub claims: Claims,
    /// Which recovery the node has accepted.
    pub recovery: Arc<RecoveryStore>,
}

/// What a process with a revoked certificate is told.
pub const REVOKED: &str = "the certificate of this process is revoked: to use the machine again, join with an empty folder and a new token";

/// A node's service with the door in front.
pub struct ControlService {
    inner: Arc<dyn Service>,
    authority: Option<Arc<Authority>>,
    admission: Option<Arc<Admission>>,
    control: Option<ControlDoor>,
    keyring: Option<Arc<Keyring>>,
    callers: Callers,
    /// Those that have connected after their revocation.
    revoked: Callers,
    threads: FileThreads,
}

impl ControlService {
    /// A door; `authority` is the bootstrap node's.
    pub fn new(inner: Arc<dyn Service>, authority: Option<Arc<Authority>>) -> Self {
        Self {
            inner,
            authority,
            admission: None,
            control: None,
            keyring: None,
            callers: Callers::default(),
            revoked: Callers::default(),
            threads: FileThreads::default(),
        }
    }

    /// Also admits members to a formed cluster if this node holds the authority, and hands the authority on.
    #[must_use]
    pub fn with_admission(mut self, admission: Arc<Admission>) -> Self {
        self.admission = Some(admission);
        self
    }

    /// Also keeps the built-in encryption keys.
    #[must_use]
    pub fn with_keyring(mut self, keyring: Arc<Keyring>) -> Self {
        self.keyring = Some(keyring);
        self
    }

    /// Also answers for the control register.
    #[must_use]
    pub fn with_control(mut self, control: ControlDoor) -> Self {
        self.control = Some(control);
        self
    }
}

impl ControlService {
    /// Whether the certificate of another process is revoked.
    fn is_revoked(&self, id: NodeId) -> bool {
        self.control.as_ref().is_some_and(|control| {
            let layout = || control.layouts.current();
            id != control.acceptor.node() && layout().is_some_and(|it| it.revoked.contains(&id))
        })
    }

    /// Whether [`Admission`] handles a join: the cluster has formed, and the token is not one that only the bootstrap node
    /// knows.
    fn admits_by_itself(&self, join: &JoinRequest) -> bool {
        let Some(admission) = &self.admission else {
            return false;
        };
        let mut authority = self.authority.iter();
        admission.layouts.current().is_some() && !authority.any(|one| one.knows_token(&join.secret))
    }
}

impl Service for ControlService {
    fn handle(
        &self,
        peer: Peer,
        request: Request,
        payload: Payload,
    ) -> BoxFuture<Result<(Response, Payload), NodeError>> {
        match (request, &peer) {
            // The layout tells a process that it was removed.
            (request, Peer::Node(id) | Peer::Gateway(id))
                if self.is_revoked(*id) && !matches!(request, Request::GetLayout(_)) =>
            {
                Box::pin(async { Err(NodeError::new(NodeErrorCode::Unauthorised, REVOKED)) })
            }
            (request, Peer::Gateway(_)) if !request.may_come_from_gateways() => {
                let what = format!("a gateway may not ask for {}", request.name());
                Box::pin(async { Err(NodeError::new(NodeErrorCode::Unauthorised, what)) })
            }
            (Request::FetchAuthority(_), Peer::Node(to)) if self.admission.is_some() => {
                let threads = self.threads.clone();
                let (admission, to) = (self.admission.clone(), *to);
                Box::pin(async move {
                    let admission = admission.ok_or_else(|| unavailable("no authority"))?;
                    let reply = off_thread(&threads, move || admission.hand_over(to)).await?;
                    Ok((Response::FetchAuthority(reply), Payload::new()))
                })
            }
            (Request::Join(join), _) if self.is_revoked(join.id) => {
                let reply = JoinReply::Refused(REVOKED.to_owned());
                Box::pin(async { Ok((Response::Join(reply), Payload::new())) })
            }
            (Request::Join(join), _) if self.admits_by_itself(&join) => {
                let admission = self.admission.clone();
                Box::pin(async move {
                    let admission = admission.ok_or_else(|| unavailable("no authority"))?;
                    // It runs to completion even if the caller leaves; the joiner may retry.
                    let admitting = tokio::spawn(async move { admission.join(join).await });
                    let admitted = admitting
                        .await
                        .map_err(|_| unavailable("the join was interrupted; try again"))?;
                    Ok((Response::Join(admitted?), Payload::new()))
                })
            }
            (Request::Join(join), _) => {
                let threads = self.threads.clone();
                let (authority, control) = (self.authority.clone(), self.control.clone());
                Box::pin(async move {
                    let reply = join::admit(authority, control, &threads, join).await?;
                    Ok((Response::Join(reply), Payload::new()))
                })
            }
            (_, Peer::Stranger) => Box::pin(async {
                Err(NodeError::new(
                    NodeErrorCode::Unauthorised,
                    "only members may ask this: join first",
                ))
            }),
            (
                request @ (Request::ControlPrepare(_)
                | Request::ControlAccept(_)
                | Request::OfferLayout(_)
                | Request::ChangeLayout(_)
                | Request::ClaimDisks(_)
                | Request::SeenHorizons(_)
                | Request::ControlStanding(_)
                | Request::TakeRecovery(_)
                | Request::NoteRecovery(_)),
                _,
            ) if self.control.is_some() => {
                let threads = self.threads.clone();
                let control = self.control.clone();
                Box::pin(async move {
                    let control = control.ok_or_else(|| unavailable("no control register"))?;
                    Ok((
                        register::answer(control, &threads, request).await?,
                        Payload::new(),
                    ))
                })
            }
            (Request::HasAuthority(_), _) => {
                let has_it = self.admission.iter().any(|it| it.held.get().is_some());
                Box::pin(async move { Ok((Response::HasAuthority(has_it), Payload::new())) })
            }
            (Request::SurveyRecovery(asked), _) if self.control.is_some() => {
                let threads = self.threads.clone();
                let (control, inner) = (self.control.clone(), Arc::clone(&self.inner));
                Box::pin(async move {
                    let control = control.ok_or_else(|| unavailable("no control register"))?;
                    let reply =
                        register::survey(&control, &threads, inner.as_ref(), peer, asked).await?;
                    Ok((Response::SurveyRecovery(reply), Payload::new()))
                })
            }
            (Request::FetchKeys(asked), _) => {
                let keyring = self
                    .keyring
                    .clone()
                    .ok_or_else(|| unavailable("no keyring"));
                Box::pin(async move {
                    Ok((
                        Response::FetchKeys(keyring?.fetch(&asked).await),
                        Payload::new(),
                    ))
                })
            }
            (Request::StoreKeys(asked), _) => {
                let keyring = self
                    .keyring
                    .clone()
                    .ok_or_else(|| unavailable("no keyring"));
                Box::pin(async move {
                    keyring?.store(asked.entries).await?;
                    Ok((Response::StoreKeys(StoreKeysReply {}), Payload::new()))
                })
            }
            (Request::Releases(_), _) => {
                let mut callers = self.callers.list(Instant::now());
                callers.retain(|caller| !self.is_revoked(caller.id));
                let reply = ReleasesReply {
                    own: Release::own(),
                    callers,
                };
                Box::pin(async { Ok((Response::Releases(reply), Payload::new())) })
            }
            (request @ Request::ListProcesses(_), _) => {
                let mut removed = self.revoked.list(Instant::now());
                removed.retain(|it| it.role == Role::Node && it.left_s_ago.is_none());
                let answer = self.inner.handle(peer, request, payload);
                Box::pin(async move {
                    let mut answer = answer.await?;
                    if let Response::ListProcesses(reply) = &mut answer.0 {
                        reply.own.removed_callers =
                            removed.into_iter().map(|it| it.address).collect();
                    }
                    Ok(answer)
                })
            }
            (request, _) => self.inner.handle(peer, request, payload),
        }
    }

    fn note_connection(&self, caller: &ConnectedMember, is_there: bool) {
        self.callers.note(caller, is_there, Instant::now());
        if self.is_revoked(caller.name.id) {
            self.revoked.note(caller, is_there, Instant::now());
        }
    }
}

fn unavailable(why: impl Into<String>) -> NodeError {
    NodeError::new(NodeErrorCode::Unavailable, why)
}

async fn off_thread<T: Send + 'static>(
    threads: &FileThreads,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, NodeError> {
    threads
        .run(work)
        .await
        .map_err(|_| unavailable("the request was interrupted; its outcome is unknown"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::layout_store::tests::layout;
    use crate::plane::ControlOptions;
    use crate::plane::tests::cluster::{self, Cluster, id};
    use ringfort_ring::ballot::Ballot;
    use ringfort_ring::id::Era;
    use ringfort_wire::message::{
        ControlPrepareRequest, FetchAuthorityRequest, GetLayoutRequest, OfferLayoutRequest,
        PingReply, PingRequest, Role,
    };

    struct Inner;

    impl Service for Inner {
        fn handle(
            &self,
            _: Peer,
            _: Request,
            payload: Payload,
        ) -> BoxFuture<Result<(Response, Payload), NodeError>> {
            let reply = PingReply {
                clock_ms: 1,
                layout_version: 0,
                horizon_wait_ms: 0,
                serving: Vec::new(),
            };
            Box::pin(async { Ok((Response::Ping(reply), payload)) })
        }
    }

    #[tokio::test]
    async fn a_revoked_process_gets_only_the_layout() {
        let mut layout = cluster::layout(1, 1, &[1]);
        layout.revoked.insert(id(9));
        let cluster = Cluster::start(&layout, ControlOptions::default(), |_| Arc::new(Inner));
        let ask = |peer, request| cluster.at(1).service.handle(peer, request, Payload::new());
        for role in [Peer::Node, Peer::Gateway] {
            let ping = || Request::Ping(PingRequest {});
            assert!(ask(role(id(8)), ping()).await.is_ok());
            assert_eq!(ask(role(id(9)), ping()).await.unwrap_err().message, REVOKED);
            let layout = Request::GetLayout(GetLayoutRequest { have_version: 0 });
            assert!(ask(role(id(9)), layout).await.is_ok());
        }
    }

    #[tokio::test]
    async fn a_stranger_may_only_join_and_is_told_where() {
        let service = ControlService::new(Arc::new(Inner), None);
        let ping = || Request::Ping(PingRequest {});
        let member = Peer::Node(NodeId::from_u128(1));
        let ask = |peer, request| service.handle(peer, request, Payload::new());
        assert!(ask(member, ping()).await.is_ok());
        let prepare = Request::ControlPrepare(ControlPrepareRequest {
            ballot: Ballot::ZERO,
            known: (Era(0), 1),
        });
        let keys = Request::FetchKeys(ringfort_wire::message::FetchKeysRequest { unless: None });
        for request in [ping(), prepare, keys] {
            let refusal = ask(Peer::Stranger, request).await.unwrap_err();
            assert_eq!(refusal.code, NodeErrorCode::Unauthorised);
        }
        // With a control member's id in its certificate, a gateway is a gateway.
        let gateway = Peer::Gateway(NodeId::from_u128(1));
        assert!(ask(gateway.clone(), ping()).await.is_ok());
        let key = Request::FetchAuthority(FetchAuthorityRequest {});
        let forged = Request::OfferLayout(OfferLayoutRequest {
            layout: layout(7, 1, "a:1"),
        });
        for request in [key, forged] {
            let refusal = ask(gateway.clone(), request).await.unwrap_err();
            assert_eq!(refusal.code, NodeErrorCode::Unauthorised);
        }
        let join = Request::Join(JoinRequest {
            secret: [0; 32],
            role: Role::Node,
            id: NodeId::from_u128(2),
            name: "n2".into(),
            address: "a:1".into(),
            zone: String::new(),
            disks: Vec::new(),
            csr: Vec::new(),
        });
        let (answer, _) = ask(Peer::Stranger, join).await.unwrap();
        let Response::Join(JoinReply::Refused(why)) = answer else {
            panic!("{answer:?}");
        };
        assert!(why.contains("cluster init"), "{why}");
    }
}
