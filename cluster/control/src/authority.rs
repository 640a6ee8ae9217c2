//! Who may join, and the first layout: the bootstrap node's memory of its cluster.
//!
//! Promises: every step is durable before it is reported; a token's secret works once and is stored only as a hash; a joiner
//! that crashed before it got its answer may retry with the same secret and id, and gets an equivalent answer; the first layout
//! is formed once all expected nodes have joined, and only from those, however often it is formed. A node that joins later is
//! remembered here until the layout has it ([`Authority::owed_to_layout`]). Left out: changing an existing layout (see
//! `plane`).
//!
//! The state is one checksummed file, `authority.state`, written whole at each step.

mod checks;
mod state;

pub(crate) use checks::check_joiner;
pub use checks::{check_code, check_sizes};

use crate::admission::{NOBODY, OVER, USED};
use crate::checksummed;
use crate::entries::NewNode;
use crate::file::{self, FileError, Secrecy};
use crate::layout_store::{LayoutError, LayoutStore};
use crate::token::JoinToken;
use checks::check_plan;
use ringfort_ring::assign::first_layout;
use ringfort_ring::code::Code;
use ringfort_ring::id::{ClusterId, DiskId, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};
use ringfort_wire::authority::{Authority as CertificateAuthority, request_key_digest};
use ringfort_wire::environment::Environment;
use ringfort_wire::identity::IdentityError;
use ringfort_wire::join::SecretDigest;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{JoinReply, JoinRequest, Role};
use serde::{Deserialize, Serialize};
use state::State;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const FILE_NAME: &str = "authority.state";
/// How long a join token is valid by default.
pub const TOKEN_VALID_FOR: Duration = Duration::from_secs(7 * 24 * 3600);

/// A cluster as `cluster init` makes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterPlan {
    /// The storage nodes that the first layout waits for, the bootstrap node included.
    pub nodes: u16,
    /// N: 1, 3 or 5.
    pub replicas: u8,
    /// P.
    pub partitions: u32,
    /// The erasure code of `STANDARD`.
    pub code: Option<Code>,
    /// The bootstrap node's id, name, internode address and zone.
    pub bootstrap: Member,
    /// SHA-256 of the admin token.
    pub admin_token_hash: [u8; 32],
}

/// A newly created cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewCluster {
    /// Its id.
    pub cluster: ClusterId,
    /// Tokens for the other nodes, then for gateways.
    pub tokens: Vec<JoinToken>,
}

/// A member as it joined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its id.
    pub id: NodeId,
    /// Node or gateway.
    pub role: Role,
    /// Its name.
    pub name: String,
    /// A node's internode address.
    pub address: String,
    /// A node's failure domain.
    pub zone: String,
    /// A node's disks and their capacities in bytes.
    pub disks: Vec<(DiskId, u64)>,
    /// SHA-256 of its public key: a used token and a member's id without this key do not identify the member.
    pub key_digest: [u8; 32],
}

/// The authority cannot do what was asked.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// Refused, and what to do instead.
    #[error("{0}")]
    Refused(String),
    /// Its state could not be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The first layout could not be stored.
    #[error(transparent)]
    Layout(#[from] LayoutError),
    /// The certificate authority could not be created, read or stored.
    #[error(transparent)]
    Certificates(#[from] IdentityError),
}

fn refused<T>(why: impl Into<String>) -> Result<T, AuthorityError> {
    Err(AuthorityError::Refused(why.into()))
}

/// Admits members.
#[derive(derive_more::Debug)]
#[debug("Authority {{ path: {path:?}, .. }}")]
pub struct Authority {
    path: PathBuf,
    certificates: CertificateAuthority,
    layouts: Arc<LayoutStore>,
    environment: Environment,
    state: Mutex<State>,
    /// The hashes of the tokens in `state`, which is locked during writes.
    token_hashes: Mutex<Vec<[u8; 32]>>,
}

impl Authority {
    /// Whether a folder is a bootstrap node's.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub fn exists(folder: &Path) -> Result<bool, FileError> {
        Ok(file::read(&folder.join(FILE_NAME))?.is_some())
    }

    /// Writes a new cluster's state into a folder, and returns tokens for the given numbers of nodes and gateways. The cluster
    /// exists once this returns, and not before.
    ///
    /// # Errors
    /// The folder has a cluster already; the plan cannot work; I/O errors.
    pub fn create(
        folder: &Path,
        plan: &ClusterPlan,
        gateways: u16,
        environment: &Environment,
    ) -> Result<NewCluster, AuthorityError> {
        check_plan(plan)?;
        if Self::exists(folder)? {
            return refused(format!(
                "{} already contains a cluster: start it with `ringfort node --data {}`, or choose another folder",
                folder.display(),
                folder.display()
            ));
        }
        // If a crash left one behind, the cluster keeps it.
        let certificates = match CertificateAuthority::load(folder)? {
            Some(left) => left,
            None => {
                let made = CertificateAuthority::create(ClusterId(environment.random_id()))?;
                made.save(folder)?;
                made
            }
        };
        let mut state = State {
            cluster: certificates.cluster(),
            nodes: plan.nodes,
            replicas: plan.replicas,
            partitions: plan.partitions,
            code: plan.code,
            bootstrap: plan.bootstrap.id,
            admin_token_hash: plan.admin_token_hash,
            authority_sha256: certificates.fingerprint(),
            tokens: Vec::new(),
            members: vec![plan.bootstrap.clone()],
        };
        let nodes = std::iter::repeat_n(Role::Node, usize::from(plan.nodes) - 1);
        let gateways = std::iter::repeat_n(Role::Gateway, usize::from(gateways));
        let tokens = nodes
            .chain(gateways)
            .map(|role| state.draw_token(role, &certificates, environment, TOKEN_VALID_FOR))
            .collect();
        state.write(&folder.join(FILE_NAME))?;
        Ok(NewCluster {
            cluster: state.cluster,
            tokens,
        })
    }

    /// Opens a bootstrap node's state; `None` for any other folder.
    ///
    /// # Errors
    /// A damaged file, or one that belongs to another cluster than the certificates.
    pub fn open(
        folder: &Path,
        layouts: Arc<LayoutStore>,
        environment: Environment,
    ) -> Result<Option<Self>, AuthorityError> {
        let path = folder.join(FILE_NAME);
        let decode = |bytes: &[u8]| State::decode(&path, bytes);
        let Some(state) = checksummed::read(&path, Secrecy::Secret, decode)? else {
            return Ok(None);
        };
        let certificates = CertificateAuthority::load(folder)?;
        let Some(certificates) = certificates.filter(|found| found.cluster() == state.cluster)
        else {
            return refused(format!(
                "{} belongs to cluster {}, but the certificate authority next to it does not: restore a copy of the folder",
                path.display(),
                state.cluster
            ));
        };
        Ok(Some(Self {
            path,
            certificates,
            layouts,
            environment,
            token_hashes: Mutex::new(state.tokens.iter().map(|it| it.hash).collect()),
            state: Mutex::new(state),
        }))
    }

    /// Sets the admin token's hash that members get from now on.
    pub fn hand_out_admin_token(&self, hash: [u8; 32]) {
        self.state.lock().admin_token_hash = hash;
    }

    /// How many nodes have joined, and how many the first layout waits for.
    pub fn progress(&self) -> (usize, usize) {
        let state = self.state.lock();
        let joined = state.nodes_joined().filter(|node| !node.disks.is_empty());
        (joined.count(), usize::from(state.nodes))
    }

    /// Records the disks that the bootstrap node found at its start; the last of the expected nodes forms the layout. Once
    /// there is a layout, disk changes are announced to it as for any node.
    ///
    /// # Errors
    /// I/O errors.
    pub fn admit_self(&self, disks: &[(DiskId, u64)]) -> Result<(), AuthorityError> {
        let mut state = self.state.lock();
        // The first layout may have to be formed again, so its inputs must not change.
        if self.layouts.current().is_some() {
            return Ok(());
        }
        let mut next = state.clone();
        let is_complete = next.layout_members().is_some();
        let bootstrap = next.bootstrap;
        let Some(own) = next.members.iter_mut().find(|node| node.id == bootstrap) else {
            return refused("the authority's state does not name its own node");
        };
        if !is_complete && own.disks != disks {
            own.disks = disks.to_vec();
            next.write(&self.path)?;
            *state = next;
        }
        self.form_layout(&state)
    }

    /// A node that has joined but is not in the existing layout yet. May wait for a write to the disk.
    pub fn owed_to_layout(&self, id: NodeId) -> Option<NewNode> {
        let layout = self.layouts.current()?;
        if layout.nodes.iter().any(|node| node.id == id) {
            return None;
        }
        let state = self.state.lock();
        let found = state.nodes_joined().find(|node| node.id == id);
        found.map(new_node)
    }

    /// Whether a token's secret was issued here before there was a layout. No other node knows such a token.
    pub fn knows_token(&self, secret: &[u8; 32]) -> bool {
        let hashes = self.token_hashes.lock();
        hashes.iter().any(|hash| SecretDigest(*hash).is_of(secret))
    }

    /// Issues one more token, valid only here.
    ///
    /// # Errors
    /// For a node's token, if every expected node has joined and there is no layout yet; I/O errors.
    pub fn issue_token(
        &self,
        role: Role,
        valid_for: Duration,
    ) -> Result<JoinToken, AuthorityError> {
        let mut state = self.state.lock();
        if role == Role::Node && self.layouts.current().is_none() {
            state.check_room()?;
        }
        let mut next = state.clone();
        let token = next.draw_token(role, &self.certificates, &self.environment, valid_for);
        next.write(&self.path)?;
        *self.token_hashes.lock() = next.tokens.iter().map(|it| it.hash).collect();
        *state = next;
        Ok(token)
    }

    /// Revokes a token that was issued here, by marking it as used by nobody.
    ///
    /// # Errors
    /// If the token is unknown or used; I/O errors.
    pub fn revoke_token(&self, secret: &[u8; 32]) -> Result<(), AuthorityError> {
        let mut state = self.state.lock();
        let mut next = state.clone();
        let mut tokens = next.tokens.iter_mut();
        let Some(token) = tokens.find(|token| SecretDigest(token.hash).is_of(secret)) else {
            return refused("the token was not created here");
        };
        if *token.used_by.get_or_insert(NOBODY) != NOBODY {
            return refused(USED);
        }
        next.write(&self.path)?;
        *state = next;
        Ok(())
    }

    /// Answers a Join. Blocks on the disk. Being cancelled is safe: the joiner asks again.
    ///
    /// # Errors
    /// The state cannot be written. A refusal is an answer, not an error.
    pub fn join(&self, request: &JoinRequest) -> Result<JoinReply, AuthorityError> {
        match self.admit(request) {
            Err(AuthorityError::Refused(why)) => {
                tracing::warn!(name = %request.name, %why, "refused a join");
                Ok(JoinReply::Refused(why))
            }
            answer => answer,
        }
    }

    fn admit(&self, request: &JoinRequest) -> Result<JoinReply, AuthorityError> {
        let mut state = self.state.lock();
        let mut next = state.clone();
        let no = |error: IdentityError| AuthorityError::Refused(error.to_string());
        let key_digest = request_key_digest(&request.csr).map_err(no)?;
        let now_ms = self.environment.now_ms();
        if self.certificates.is_over(&request.secret, now_ms) {
            return refused(OVER);
        }
        next.admit(request, key_digest, self.layouts.current().as_deref())?;
        // Signed before anything is written: a request that cannot be signed costs no token.
        let certificate = self
            .certificates
            .issue(&request.csr, request.id, request.role)
            .map_err(no)?;
        if next != *state {
            // A node with which the code would not fit is not recorded, so that it can come back with more disks.
            if next.code.is_some() {
                self.due_layout(&next)?;
            }
            next.write(&self.path)?;
            *state = next;
            tracing::info!(name = %request.name, id = %request.id, role = ?request.role, "a member has joined");
        }
        self.form_layout(&state)?;
        Ok(JoinReply::Joined {
            cluster: state.cluster,
            authority: self.certificates.certificate().to_vec(),
            certificate,
            seeds: state.addresses(),
            admin_token_hash: state.admin_token_hash,
        })
    }

    fn form_layout(&self, state: &State) -> Result<(), AuthorityError> {
        if let Some(layout) = self.due_layout(state)? {
            self.layouts.adopt(layout)?;
            tracing::info!(
                nodes = state.nodes,
                "all nodes have joined: the first layout is formed"
            );
        }
        Ok(())
    }

    /// The first layout, if all nodes have joined and there is none yet.
    fn due_layout(&self, state: &State) -> Result<Option<Layout>, AuthorityError> {
        let (Some(members), None) = (state.layout_members(), self.layouts.current()) else {
            return Ok(None);
        };
        let nodes: Vec<NodeSpec> = members.into_iter().map(node_spec).collect();
        let topology = Topology {
            cluster: state.cluster,
            replicas: state.replicas,
            control: Topology::suggest_control(&nodes, usize::from(state.replicas)),
            nodes,
        };
        let layout = first_layout(&topology, state.partitions)
            .map_err(|why| AuthorityError::Refused(format!("cannot form a layout: {why}")))?;
        let Some(code) = state.code else {
            return Ok(Some(layout));
        };
        layout.with_first_code(code).map(Some).or_else(|why| {
refused(format!("{why}. Give this node more disks, or empty the folders of all nodes and repeat `ringfort cluster init`"))
})
    }
}

fn new_node(node: &Member) -> NewNode {
    NewNode {
        id: node.id,
        name: node.name.clone(),
        address: node.address.clone(),
        zone: node.zone.clone(),
        disks: node.disks.clone(),
    }
}

fn node_spec(node: &Member) -> NodeSpec {
    let disk = |(id, capacity_bytes): &(DiskId, u64)| DiskSpec {
        id: *id,
        capacity_bytes: *capacity_bytes,
    };
    NodeSpec {
        id: node.id,
        name: node.name.clone(),
        address: node.address.clone(),
        zone: node.zone.clone(),
        disks: node.disks.iter().map(disk).collect(),
    }
}

#[cfg(test)]
mod tests;
