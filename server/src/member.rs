//! How a separate node or gateway process joins a cluster, and how it remembers its membership.

pub(crate) mod join_tokens;
pub mod recovery;
pub(crate) mod removed;

use crate::drain::Signals;
use crate::failure::Failure;
use crate::folder;
use crate::input::text::unquote;
use crate::listen::AdminListener;
use crate::secrets;
use ringfort_control::file::Secrecy;
use ringfort_control::follow::AskLayout;
use ringfort_control::layout_store::LayoutStore;
use ringfort_control::peers::follow_addresses;
use ringfort_control::token::JoinToken;
use ringfort_jobs::JobRunner;
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_wire::authority::Authority as CertificateAuthority;
use ringfort_wire::client::{ClientOptions, TcpTransport};
use ringfort_wire::environment::Environment;
use ringfort_wire::error::{CallError, NodeErrorCode};
use ringfort_wire::hello::CurrentEra;
use ringfort_wire::identity::{Identity, NodeKey};
use ringfort_wire::join::{Applicant, JoinError, join};
use ringfort_wire::message::{GetLayoutRequest, Request, Response, Role};
use ringfort_wire::task::spawn_boxed;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
const AGAIN_AFTER: Duration = Duration::from_millis(500);

/// Membership, as the folder keeps it; the certificate is next to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    cluster: String,
    /// Node or gateway.
    role: String,
    /// Internode addresses known at the join.
    pub(crate) seeds: Vec<String>,
    admin_token_sha256: String,
}

#[derive(Serialize, Deserialize)]
struct StoredId {
    id: String,
}

#[cfg(test)]
ringfort_pins::pin_json!(Membership, StoredId);

impl Membership {
    /// A membership.
    pub fn new(cluster: ClusterId, role: Role, seeds: Vec<String>, admin_hash: [u8; 32]) -> Self {
        Self {
            cluster: cluster.to_string(),
            role: role.to_string(),
            seeds,
            admin_token_sha256: hex::encode(admin_hash),
        }
    }

    /// The cluster.
    pub(crate) fn cluster(&self) -> Result<ClusterId, Failure> {
        ClusterId::parse(&self.cluster).ok_or_else(|| {
            Failure::usage("membership.json contains no cluster id: restore a copy of it")
        })
    }

    /// SHA-256 of the admin token.
    pub fn admin_token_hash(&self) -> Result<[u8; 32], Failure> {
        let mut hash = [0; 32];
        hex::decode_to_slice(&self.admin_token_sha256, &mut hash).map_err(|_| {
            Failure::usage(
                "membership.json contains no hash of the admin token: restore a copy of it",
            )
        })?;
        Ok(hash)
    }

    /// Keeps it; from here on the folder is a member's.
    pub fn save(&self, data: &Path) -> Result<(), Failure> {
        folder::write_json(&path(data), self, Secrecy::Secret)
    }
}

/// Gives a member another admin token, by its hash: it counts from the next start.
pub fn exchange_admin_token(data: &Path, hash: [u8; 32]) -> Result<(), Failure> {
    let Some(mut member) = folder::read_json::<Membership>(&path(data))? else {
        return Err(Failure::usage(format!(
            "{} is not the data folder of a node or gateway",
            data.display()
        )));
    };
    member.admin_token_sha256 = hex::encode(hash);
    member.save(data)
}

/// The hash of the admin token, if the folder is a member's.
pub fn admin_token_hash(data: &Path) -> Result<Option<[u8; 32]>, Failure> {
    let member = folder::read_json::<Membership>(&path(data))?;
    member.map(|member| member.admin_token_hash()).transpose()
}

fn path(data: &Path) -> PathBuf {
    data.join("membership.json")
}

/// The folder's membership; one of another role is a refusal.
pub fn load(data: &Path, role: Role) -> Result<Option<Membership>, Failure> {
    if data.join("server.json").exists() {
        return Err(Failure::usage(format!(
            "{} belongs to `ringfort server`: start it with that command, or choose another --data folder",
            data.display()
        )));
    }
    let Some(found) = folder::read_json::<Membership>(&path(data))? else {
        return Ok(None);
    };
    if found.role != role.to_string() {
        return Err(Failure::usage(format!(
            "{} belongs to a {}: start it with `ringfort {}`, or choose another --data folder",
            data.display(),
            found.role,
            found.role
        )));
    }
    Ok(Some(found))
}

/// The token to join with, if one is given; an empty one is rejected. A member needs none: its file may be gone.
pub fn token(
    text: Option<&str>,
    file: Option<&Path>,
    is_member: bool,
) -> Result<Option<JoinToken>, Failure> {
    let text = text.map(unquote);
    let text = text.filter(|text| !text.is_empty() || (file.is_none() && !is_member));
    let text = match (text, file) {
        (Some(_), Some(_)) => {
            return Err(Failure::usage(
                "give either --join or --join-file, not both",
            ));
        }
        (Some(text), None) => text.to_owned(),
        (None, Some(path)) => match secrets::read_secret(path) {
            Err(_) if is_member => return Ok(None),
            read => read?,
        },
        (None, None) => return Ok(None),
    };
    if text.is_empty() {
        return Err(Failure::usage(
            "--join (RINGFORT_JOIN) is empty: give the token, or leave it out",
        ));
    }
    JoinToken::parse(&text).map(Some).map_err(Failure::usage)
}

/// What lets a node or gateway into a cluster: its folder's membership, or a join token.
pub(crate) struct Credentials {
    data: PathBuf,
    membership: Option<Membership>,
    token: Option<JoinToken>,
}

impl Credentials {
    /// From the folder, `--join` and `--join-file`.
    pub(crate) fn read(
        data: &Path,
        role: Role,
        text: Option<&str>,
        file: Option<&Path>,
    ) -> Result<Self, Failure> {
        let membership = load(data, role)?;
        Ok(Self {
            data: data.to_owned(),
            token: token(text, file, membership.is_some())?,
            membership,
        })
    }

    /// Which cluster the folder belongs to, or is to join.
    pub(crate) fn cluster(&self) -> Result<ClusterId, Failure> {
        let Some(membership) = &self.membership else {
            return Ok(self.needed_token()?.cluster);
        };
        let own = membership.cluster()?;
        if let Some(token) = &self.token {
            if token.cluster != own {
                return Err(Failure::usage(format!(
                    "{} belongs to cluster {own}, but the token is for cluster {}: choose another --data folder",
                    self.data.display(),
                    token.cluster
                )));
            }
            tracing::info!(
                "this process has already joined and ignores the join token; to join again, start with an empty folder"
            );
        }
        Ok(own)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.membership.is_none() && self.token.is_none()
    }

    fn needed_token(&self) -> Result<&JoinToken, Failure> {
        self.token.as_ref().ok_or_else(|| {
            Failure::usage(format!(
                "{} has not joined a cluster yet: give --join TOKEN (or RINGFORT_JOIN) with a token from `ringfort cluster \
                 init` or `ringfort cluster token`. If a node has lost this folder but not its disks, create the token with \
                 `--role node --replace NAME`; if most nodes have, run `ringfort cluster restore --pin none`",
                self.data.display()
            ))
        })
    }

    /// Whether the token, if given, is for the folder's cluster. If not given, it may still come with the start.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        match self.token {
            None => Ok(()),
            Some(_) => self.cluster().map(drop),
        }
    }

    /// The folder's membership, after [`join_cluster`] if it has none yet.
    pub(crate) async fn join(
        &self,
        applicant: &Applicant,
        signals: &mut Signals,
        admin: &AdminListener,
        remember: impl FnOnce() -> Result<(), Failure>,
    ) -> Result<Option<Membership>, Failure> {
        if self.membership.is_some() {
            return Ok(self.membership.clone());
        }
        let token = self.needed_token()?;
        join_cluster(&self.data, token, applicant, signals, admin, remember).await
    }
}

/// The name that `--name` gives, or else the role and 8 digits of the id.
pub(crate) fn name(given: Option<&str>, role: Role, id: NodeId) -> String {
    match given {
        Some(name) => name.to_owned(),
        None => format!("{role}-{}", &id.to_string()[..8]),
    }
}

/// The folder's id, drawn at its first start.
pub fn own_id(data: &Path, environment: &Environment) -> Result<NodeId, Failure> {
    let path = data.join("identity.json");
    if let Some(kept) = folder::read_json::<StoredId>(&path)? {
        return NodeId::parse(&kept.id).ok_or_else(|| {
            Failure::usage(format!(
                "{} contains no id: restore a copy of it",
                path.display()
            ))
        });
    }
    let id = NodeId(environment.random_id());
    save_id(data, id).map(|()| id)
}

pub(crate) fn save_id(data: &Path, id: NodeId) -> Result<(), Failure> {
    let kept = StoredId { id: id.to_string() };
    folder::write_json(&data.join("identity.json"), &kept, Secrecy::Plain)
}

/// Joins the cluster, and retries until the authority accepts or refuses. Returns `None` if a signal comes first. Meanwhile `admin`
/// reports what the process waits for.
///
/// A crash at any point is harmless: the key and the id are on disk before the first request, and the membership is written last.
/// Until then, the next start asks again with the same id and key.
async fn join_cluster(
    data: &Path,
    token: &JoinToken,
    applicant: &Applicant,
    signals: &mut Signals,
    admin: &AdminListener,
    remember: impl FnOnce() -> Result<(), Failure>,
) -> Result<Option<Membership>, Failure> {
    let mut told = std::collections::BTreeSet::new();
    admin.waits("waiting to be admitted to the cluster");
    let joined = 'asking: loop {
        for address in &token.addresses {
            let key = NodeKey::load_or_create(data).map_err(Failure::start)?;
            let at = token.at(address);
            let asked = tokio::select! {
                asked = join(&at, applicant.clone(), key, JOIN_TIMEOUT) => asked,
                _ = signals.next() => return Ok(None),
            };
            match asked {
                Ok(joined) => break 'asking joined,
                Err(JoinError::Call { address, source }) if may_pass(&source) => {
                    let error = JoinError::Call { address, source };
                    admin.waits(&format!("waiting to be admitted to the cluster: {error}"));
                    if told.insert(error.to_string()) {
                        tracing::warn!(%error, "cannot join yet; trying again");
                    }
                }
                Err(error) => return Err(Failure::usage(error)),
            }
        }
        tokio::select! {
            () = tokio::time::sleep(AGAIN_AFTER) => {}
            _ = signals.next() => return Ok(None),
        }
    };
    if joined.cluster != token.cluster {
        return Err(Failure::usage(
            "the token is for another cluster than the one that answered",
        ));
    }
    let membership = Membership::new(
        joined.cluster,
        applicant.role,
        joined.seeds,
        joined.admin_token_hash,
    );
    remember()?;
    joined.identity.save(data).map_err(Failure::failed)?;
    membership.save(data)?;
    tracing::info!(cluster = %joined.cluster, "joined the cluster");
    Ok(Some(membership))
}

/// Whether a join that failed this way is worth a retry: nobody answered, or the cluster cannot change its layout now.
fn may_pass(error: &CallError) -> bool {
    match error {
        CallError::Unreachable(_) | CallError::TimedOut => true,
        CallError::Refused(why) => why.code == NodeErrorCode::Unavailable,
    }
}

/// A member's connections to the other processes.
pub(crate) struct Connections {
    /// The folder's certificate.
    pub(crate) identity: Identity,
    pub(crate) era: Arc<CurrentEra>,
    pub(crate) transport: Arc<TcpTransport>,
}

impl Connections {
    /// With the folder's certificate, in the era of the newest layout.
    pub(crate) fn new(
        data: &Path,
        layouts: &LayoutStore,
        environment: &Environment,
        options: ClientOptions,
    ) -> Result<Self, Failure> {
        let identity = Identity::load(data).map_err(Failure::start)?;
        let identity = identity.ok_or_else(|| {
            Failure::usage(format!(
                "{} contains no certificate: restore a copy of the folder",
                data.display()
            ))
        })?;
        let era = Arc::new(CurrentEra::of(layouts.current().as_deref()));
        let transport =
            TcpTransport::new(&identity, Arc::clone(&era), options, environment.clone());
        Ok(Self {
            transport: transport.map_err(Failure::usage)?,
            identity,
            era,
        })
    }

    /// Keeps the address book at the newest layout, and looks for silent nodes at `peers`.
    pub(crate) fn follow_addresses(
        &self,
        jobs: &JobRunner,
        layouts: &Arc<LayoutStore>,
        peers: &[String],
    ) {
        let shared = (
            Arc::clone(&self.transport),
            Arc::clone(layouts),
            peers.to_vec(),
        );
        spawn_boxed(jobs.supervise("update-addresses", move || {
            let (transport, layouts, peers) = shared.clone();
            let ask = ask_layout(Arc::clone(&transport));
            follow_addresses(layouts, peers, ask, move |layout| transport.update(layout))
        }));
    }
}

/// How a process asks another one for the layout.
pub(crate) fn ask_layout(transport: Arc<TcpTransport>) -> AskLayout {
    Arc::new(move |address, have_version| {
        if address == crate::server::nodes::IN_PROCESS {
            return Box::pin(async { Err("it has no address yet".to_owned()) });
        }
        let request = Request::GetLayout(GetLayoutRequest { have_version });
        let asked = transport.ask(&address, request, ASK_TIMEOUT);
        Box::pin(async move {
            match asked.await {
                Ok((node, Response::GetLayout(reply))) => Ok((node, reply.layout)),
                Ok(_) => Err("an unexpected answer".to_owned()),
                Err(error) => Err(error.to_string()),
            }
        })
    })
}

/// The first node's own certificate, from its own authority. Repeatable: `ringfort node` does it where a crash left
/// it undone.
pub fn become_member(
    data: &Path,
    id: NodeId,
    address: &str,
    admin_token_hash: [u8; 32],
) -> Result<(), Failure> {
    let authority = CertificateAuthority::load(data)
        .map_err(Failure::start)?
        .ok_or_else(|| {
            Failure::usage("the cluster's certificate authority (authority.key, authority.crt) is missing from the folder")
        })?;
    certify(data, id, &authority)?;
    let seeds = vec![address.to_owned()];
    Membership::new(authority.cluster(), Role::Node, seeds, admin_token_hash).save(data)
}

/// A node's certificate, from the authority that its own folder holds.
pub(crate) fn certify(
    data: &Path,
    id: NodeId,
    authority: &CertificateAuthority,
) -> Result<(), Failure> {
    let key = NodeKey::load_or_create(data).map_err(Failure::failed)?;
    let request = key.signing_request().map_err(Failure::failed)?;
    let certificate = authority
        .issue(&request, id, Role::Node)
        .map_err(Failure::failed)?;
    Identity::new(key, certificate, authority.certificate().to_vec())
        .and_then(|identity| identity.save(data))
        .map_err(Failure::failed)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn the_advice_for_lost_folders_keeps_the_writes_after_a_pin() {
        let data = tempfile::tempdir().unwrap();
        let credentials = Credentials::read(data.path(), Role::Node, None, None).unwrap();
        let advice = credentials.cluster().unwrap_err().message;
        assert!(advice.ends_with("`ringfort cluster restore --pin none`"));
    }

    fn token_of(cluster: u128) -> JoinToken {
        JoinToken {
            cluster: ClusterId::from_u128(cluster),
            role: Role::Node,
            secret: [1; 32],
            authority_sha256: [2; 32],
            addresses: vec!["127.0.0.1:1".to_owned()],
        }
    }

    #[test]
    fn a_member_refuses_the_token_of_another_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let own = ClusterId::from_u128(1);
        let member = Membership::new(own, Role::Node, Vec::new(), [3; 32]);
        member.save(folder.path()).unwrap();
        let member = load(folder.path(), Role::Node).unwrap();
        let with = |membership: &Option<Membership>, token| Credentials {
            data: folder.path().to_owned(),
            membership: membership.clone(),
            token,
        };
        assert_eq!(with(&member, None).cluster().unwrap(), own);
        assert_eq!(with(&None, None).check(), Ok(()));
        assert_eq!(with(&member, Some(token_of(1))).cluster().unwrap(), own);
        let foreign = with(&member, Some(token_of(2)));
        assert!(foreign.check().is_err());
        let refusal = foreign.cluster().unwrap_err().message;
        assert!(refusal.contains("another --data folder"), "{refusal}");
        assert!(
            load(folder.path(), Role::Gateway)
                .unwrap_err()
                .message
                .contains("ringfort node")
        );
        assert!(
            with(&None, None)
                .cluster()
                .unwrap_err()
                .message
                .contains("--join")
        );
        assert_eq!(member.unwrap().admin_token_hash().unwrap(), [3; 32]);
    }

    #[test]
    fn an_empty_or_foreign_token_is_a_refusal() {
        let token = |text, file| token(text, file, false);
        assert!(token(None, None).unwrap().is_none());
        assert!(
            token(Some(" "), None)
                .unwrap_err()
                .message
                .contains("empty")
        );
        assert!(
            token(Some("abc"), None)
                .unwrap_err()
                .message
                .contains("join token")
        );
        assert!(token(Some("a"), Some(Path::new("/x"))).is_err());
        let text = token_of(1).to_string();
        assert_eq!(token(Some(&text), None).unwrap(), Some(token_of(1)));
    }

    #[test]
    fn a_member_starts_without_the_token_that_it_has_used() {
        let used = Path::new("/nowhere/join-token");
        assert!(token(None, Some(used), true).unwrap().is_none());
        let refusal = token(None, Some(used), false).unwrap_err().message;
        assert!(refusal.contains("/nowhere/join-token"), "{refusal}");
    }

    #[test]
    fn an_id_is_drawn_once() {
        let folder = tempfile::tempdir().unwrap();
        let environment = Environment::os();
        let id = own_id(folder.path(), &environment).unwrap();
        assert_eq!(own_id(folder.path(), &environment).unwrap(), id);
    }
}
