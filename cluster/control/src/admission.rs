//! Admits members to a cluster that has formed, at any node that holds the certificate authority
//! (docs/internals/design/connections.md).
//!
//! The holders are the control members: a node that becomes one gets the authority's key from another, over mTLS, and keeps it
//! (0600) even after it leaves the set. Promises: every holder recognises, by its tag, a token that any holder issued, and the
//! token admits once, whichever holder is asked: its use is claimed in a register of the system bucket. Only control members
//! get the authority's key. Left out: the first members, which the bootstrap node admits before there is a layout (see
//! `authority`).

use crate::authority::check_joiner;
use crate::entries::{self, NewNode};
use crate::layout_store::LayoutStore;
use crate::plane::{ControlError, ControlPlane};
use crate::replacement;
use crate::token::JoinToken;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::{Layout, NodeEntry};
use ringfort_wire::authority::{Authority, TOKEN_HALF, request_key_digest};
use ringfort_wire::blocking::wait_in_place;
use ringfort_wire::environment::Environment;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::join::SecretDigest;
use ringfort_wire::message::{
    FetchAuthorityReply, FetchAuthorityRequest, JoinReply, JoinRequest, PingRequest, Role,
};
use ringfort_wire::transport::{BoxFuture, Transport, ask_node};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

const MAY_BE_NEEDED: &str = ". Start all other nodes. If this lasts a minute, the cluster needs this node's files, and no join can work. \
                             `ringfort doctor` on a running node then lists the steps around `ringfort cluster restore --atomic`";

/// A token's use, to be claimed: the SHA-256 of its secret, and who uses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// SHA-256 of the secret.
    pub token: [u8; 32],
    /// The joiner.
    pub id: NodeId,
    /// SHA-256 of its public key.
    pub key_digest: [u8; 32],
}

/// Claims a token for a joiner, across all holders. Returns whether that joiner has it.
pub type ClaimToken = Arc<dyn Fn(Claim) -> BoxFuture<Result<bool, String>> + Send + Sync>;

/// Whether a token was claimed for exactly that joiner before. Claims nothing.
pub type IsClaimed = Arc<dyn Fn(Claim) -> BoxFuture<Result<bool, String>> + Send + Sync>;

/// The user recorded for a revoked token: no joiner draws this id.
pub(crate) const NOBODY: NodeId = NodeId([0; 16]);
/// Why a token can no longer be revoked.
pub(crate) const USED: &str =
    "the token has already been used: `ringfort status --verbose` lists the nodes that have joined";
/// Why a token is no longer valid.
pub(crate) const OVER: &str =
    "the token has expired: create another one with `ringfort cluster token`";

/// When a token issued now expires.
pub(crate) fn end_ms(environment: &Environment, valid_for: Duration) -> u64 {
    let valid_ms = u64::try_from(valid_for.as_millis()).unwrap_or(u64::MAX);
    environment.now_ms().saturating_add(valid_ms)
}

/// How often a control member without the authority asks for it.
const FETCH_EVERY: Duration = Duration::from_secs(2);
const ASK_WITHIN: Duration = Duration::from_secs(3);
/// A joiner does not wait any longer, so the answer must come sooner.
const JOIN_MAX: Duration = Duration::from_secs(7);

/// The random bytes of a secret that instead name the node which the token replaces. The secret's tag covers them.
const REPLACES: std::ops::Range<usize> = 8..12;

fn mark(node: &NodeEntry) -> [u8; 4] {
    crc32c::crc32c(&node.id.0).to_be_bytes()
}

/// The node that a join's token was issued to replace.
fn replaced<'a>(layout: &'a Layout, request: &JoinRequest) -> Option<&'a NodeEntry> {
    layout
        .nodes
        .iter()
        .find(|it| request.secret[REPLACES] == mark(it))
}

/// What a node admits members with.
pub struct Admission {
    /// The node's folder, where the authority is kept.
    pub folder: PathBuf,
    /// The node.
    pub node: NodeId,
    /// Where others reach it.
    pub address: String,
    /// The SHA-256 of the authority's certificate, as the node's own identity names it.
    pub authority_sha256: [u8; 32],
    /// SHA-256 of the admin token, which every member keeps.
    pub admin_token_hash: [u8; 32],
    /// The layouts of the process.
    pub layouts: Arc<LayoutStore>,
    /// How the process changes them.
    pub plane: ControlPlane,
    /// How a token's use is decided.
    pub claim: ClaimToken,
    /// Whether a join is a repeated one.
    pub is_claimed: IsClaimed,
    /// Randomness.
    pub environment: Environment,
    /// The authority, once it is held.
    pub held: OnceLock<Arc<Authority>>,
}

impl Admission {
    /// Issues a token that every holder accepts. Its user takes over the disks of the node named `replaces`.
    ///
    /// # Errors
    /// If this node does not hold the authority; says which nodes to ask instead.
    pub fn issue_token(
        &self,
        role: Role,
        valid_for: Duration,
        replaces: Option<&str>,
    ) -> Result<JoinToken, String> {
        let layout = self.layouts.current().ok_or(
            "the cluster has not formed yet: ask the node that `ringfort cluster init` was run for",
        )?;
        if layout.node(self.node).is_none() {
            return Err(format!(
                "this node was removed from the cluster: ask a node in the control set ({})",
                control_of(&layout, |node| node.name.clone()).join(", ")
            ));
        }
        let authority = self.held.get().ok_or_else(|| {
            format!(
                "this node does not have the cluster's certificate authority: ask a node in the control set ({})",
                control_of(&layout, |node| node.name.clone()).join(", ")
            )
        })?;
        let mut drawn = [0; TOKEN_HALF];
        self.environment.fill(&mut drawn);
        if let Some(name) = replaces {
            let old = layout
                .nodes
                .iter()
                .find(|it| it.name == name && role == Role::Node);
            let old = old.ok_or(
                "--replace needs --role node, and the name of a node: `ringfort status` lists them",
            )?;
            drawn[REPLACES].copy_from_slice(&mark(old));
        }
        authority.write_end(&mut drawn, end_ms(&self.environment, valid_for));
        let mut addresses = vec![self.address.clone()];
        for address in control_of(&layout, |node| node.address.clone()) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        Ok(JoinToken {
            cluster: self.layouts.cluster(),
            role,
            secret: authority.token_secret(drawn, role),
            authority_sha256: self.authority_sha256,
            addresses,
        })
    }

    /// Revokes a token of this authority at every holder, by marking it as used by nobody.
    ///
    /// # Errors
    /// If the token is unknown or used, or its use cannot be decided now.
    pub async fn revoke_token(&self, token: &JoinToken) -> Result<(), String> {
        let holder = self.held.get();
        if !holder.is_some_and(|authority| authority.knows_secret(&token.secret, token.role)) {
            return Err(
                "this node does not know the token: ask the node that `ringfort cluster init` was run for, or a node in the \
                 control set"
                    .to_owned(),
            );
        }
        let nobody = Claim {
            token: SecretDigest::of(&token.secret).0,
            id: NOBODY,
            key_digest: [0; 32],
        };
        match decided((self.claim)(nobody)).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(USED.to_owned()),
            Err(error) => Err(error.message),
        }
    }

    /// Answers a Join.
    ///
    /// # Errors
    /// If there is no answer now: the joiner retries, here or at another address in its token.
    pub async fn join(&self, request: JoinRequest) -> Result<JoinReply, NodeError> {
        let name = request.name.clone();
        let (Some(authority), Some(layout)) = (self.held.get(), self.layouts.current()) else {
            return Err(unavailable(
                "this node does not have the cluster's certificate authority: ask another one",
            ));
        };
        if layout.node(self.node).is_none() {
            return Err(unavailable(
                "this node was removed from the cluster: ask another one",
            ));
        }
        if !authority.knows_secret(&request.secret, request.role) {
            return Ok(refused(
                &name,
                "the token is not from this cluster, or is for another role: create one with `ringfort cluster token`",
            ));
        }
        if authority.is_over(&request.secret, self.environment.now_ms()) {
            return Ok(refused(&name, OVER));
        }
        // The node that is replaced may have held the only copy of the catalog, or the control set's majority.
        let is_replacement = replaced(&layout, &request).is_some();
        let advise = |mut error: NodeError| {
            if is_replacement {
                error.message += MAY_BE_NEEDED;
            }
            error
        };
        let layout = match request.role {
            Role::Gateway => layout,
            // A node that has just joined elsewhere is only in the newest layout.
            Role::Node => self.newest_layout().await.map_err(advise)?,
        };
        if let Err(why) = self.check(&request, &layout) {
            return Ok(refused(&name, why));
        }
        let old = replaced(&layout, &request).map(|it| it.id);
        if let Some(old) = old
            && self.plane.call(old, PingRequest {}).await.is_ok()
        {
            let why = format!("node `{name}` still answers: stop it before you replace it");
            return Ok(refused(&name, why));
        }
        // Sign before using the token, so that a request that cannot be signed does not use it up.
        let signed = request_key_digest(&request.csr).and_then(|digest| {
            let certificate = authority.issue(&request.csr, request.id, request.role)?;
            Ok((digest, certificate))
        });
        let (key_digest, certificate) = match signed {
            Ok(signed) => signed,
            Err(error) => return Ok(refused(&name, error.to_string())),
        };
        let claim = Claim {
            token: SecretDigest::of(&request.secret).0,
            id: request.id,
            key_digest,
        };
        // A member's id is reserved for the join that added it, whose answer may have been lost.
        if let Err(why) = entries::check_id_is_free(&layout, request.id)
            && !decided((self.is_claimed)(claim)).await?
        {
            return Ok(refused(&name, why));
        }
        let claimed = decided((self.claim)(claim)).await.map_err(advise);
        if !claimed? {
            return Ok(refused(
                &name,
                "the token has already been used or was revoked: create another one with `ringfort cluster token`",
            ));
        }
        let layout = match request.role {
            Role::Gateway => layout,
            Role::Node => match self.take_in(&request, old).await? {
                Ok(layout) => layout,
                Err(why) => return Ok(refused(&name, why)),
            },
        };
        tracing::info!(%name, id = %request.id, role = ?request.role, "a member has joined");
        Ok(JoinReply::Joined {
            cluster: layout.cluster,
            authority: authority.certificate().to_vec(),
            certificate,
            seeds: layout
                .nodes
                .iter()
                .map(|node| node.address.clone())
                .collect(),
            admin_token_hash: self.admin_token_hash,
        })
    }

    async fn newest_layout(&self) -> Result<Arc<Layout>, NodeError> {
        match tokio::time::timeout(JOIN_MAX, self.plane.read()).await {
            Ok(Ok(layout)) => Ok(layout),
            Ok(Err(error)) => Err(unavailable(format!("{error}; try again"))),
            Err(_) => Err(unavailable("cannot read the layout now; try again")),
        }
    }

    fn check(&self, request: &JoinRequest, layout: &Layout) -> Result<(), String> {
        if request.role == Role::Gateway {
            return Ok(());
        }
        check_joiner(
            &request.name,
            &request.address,
            &request.zone,
            &request.disks,
        )?;
        let new = new_node(request);
        match replaced(layout, request) {
            Some(old) => replacement::take_in_heir(layout, &new, old.id).map(drop),
            None => entries::check_unlike_others(layout, &new),
        }
    }

    /// A node is in the layout before it hears that it has joined.
    async fn take_in(
        &self,
        request: &JoinRequest,
        old: Option<NodeId>,
    ) -> Result<Result<Arc<Layout>, String>, NodeError> {
        let new = new_node(request);
        let taking_in = self.plane.update(|layout| match old {
            Some(old) => replacement::take_in_heir(layout, &new, old),
            None => entries::take_in(layout, &new),
        });
        match tokio::time::timeout(JOIN_MAX, taking_in).await {
            Ok(Ok(layout)) => Ok(Ok(layout)),
            Ok(Err(ControlError::Refused(why))) => Ok(Err(why)),
            Ok(Err(error)) => Err(unavailable(format!("{error}; try again"))),
            Err(_) => Err(unavailable("cannot change the layout now; try again")),
        }
    }

    /// Hands the authority over, if the asker is a control member.
    pub fn hand_over(&self, to: NodeId) -> FetchAuthorityReply {
        let is_control = self
            .layouts
            .current()
            .is_some_and(|layout| layout.control_ids().0.contains(&to));
        if !is_control {
            return FetchAuthorityReply::Refused(
                "only members of the control set get the certificate authority".to_owned(),
            );
        }
        match self.held.get() {
            None => FetchAuthorityReply::Refused(
                "this node does not have the certificate authority".to_owned(),
            ),
            Some(authority) => {
                tracing::info!(%to, "gave the certificate authority to a member of the control set");
                FetchAuthorityReply::Held {
                    key: authority.key_pem(),
                    certificate: authority.certificate().to_vec(),
                    admin_token_hash: self.admin_token_hash,
                }
            }
        }
    }

    /// Fetches the authority whenever this node is a control member without it, until `shutdown` turns true.
    pub async fn keep(
        self: Arc<Self>,
        transport: Arc<dyn Transport>,
        mut shutdown: watch::Receiver<bool>,
    ) {
        let fetching = async {
            let mut shown = self.layouts.subscribe();
            while self.held.get().is_none() {
                let layout = shown.borrow_and_update().clone();
                let is_control = |layout: &Arc<Layout>| layout.control_ids().0.contains(&self.node);
                if let Some(layout) = layout.filter(is_control) {
                    self.fetch(&layout, transport.as_ref()).await;
                }
                tokio::select! {
                    _ = shown.changed() => {}
                    () = tokio::time::sleep(FETCH_EVERY) => {}
                }
            }
        };
        tokio::select! {
            () = fetching => {}
            _ = shutdown.wait_for(|ends| *ends) => {}
        }
    }

    async fn fetch(&self, layout: &Layout, transport: &dyn Transport) {
        let (control, _) = layout.control_ids();
        let mut asked: Vec<NodeId> = layout.nodes.iter().map(|node| node.id).collect();
        // Ask the expected holders first; a node that has left the set may still hold it.
        asked.sort_by_key(|node| !control.contains(node));
        for node in asked.into_iter().filter(|node| *node != self.node) {
            let reply = ask_node(transport, node, FetchAuthorityRequest {}, ASK_WITHIN).await;
            let Ok(FetchAuthorityReply::Held {
                key, certificate, ..
            }) = reply
            else {
                continue;
            };
            match self.take_over(&key, &certificate) {
                Ok(()) => {
                    tracing::info!(from = %node, "received the certificate authority: this node can admit members");
                    return;
                }
                Err(why) => {
                    tracing::error!(%why, from = %node, "refused a certificate authority");
                    ringfort_jobs::report::error(why);
                }
            }
        }
    }

    /// Keeps what was handed over, if it is this cluster's.
    fn take_over(&self, key: &str, certificate: &[u8]) -> Result<(), String> {
        let authority = Authority::from_parts(key, certificate).map_err(|why| why.to_string())?;
        if authority.fingerprint() != self.authority_sha256 {
            return Err("it did not issue this node's certificate".to_owned());
        }
        wait_in_place(|| authority.save(&self.folder)).map_err(|why| why.to_string())?;
        // Nobody else can have set it: each node has one keeper.
        let _ = self.held.set(Arc::new(authority));
        Ok(())
    }
}

fn control_of(layout: &Layout, what: fn(&NodeEntry) -> String) -> Vec<String> {
    let (control, _) = layout.control_ids();
    let entries = control.iter().filter_map(|id| layout.node(*id));
    entries.map(|(_, node)| what(node)).collect()
}

/// What the register of a token says, or that the joiner has to ask again.
async fn decided(asked: BoxFuture<Result<bool, String>>) -> Result<bool, NodeError> {
    let answer = tokio::time::timeout(JOIN_MAX, asked).await;
    let answer = answer.unwrap_or_else(|_| Err("it took too long".to_owned()));
    answer.map_err(|why| {
        unavailable(format!(
            "cannot check now whether the token is unused: {why}"
        ))
    })
}

fn new_node(request: &JoinRequest) -> NewNode {
    NewNode {
        id: request.id,
        name: request.name.clone(),
        address: request.address.clone(),
        zone: request.zone.clone(),
        disks: request.disks.clone(),
    }
}

fn refused(name: &str, why: impl Into<String>) -> JoinReply {
    let why = why.into();
    tracing::warn!(%name, %why, "refused a join");
    JoinReply::Refused(why)
}

fn unavailable(why: impl Into<String>) -> NodeError {
    NodeError::new(NodeErrorCode::Unavailable, why)
}

#[cfg(test)]
mod tests;
