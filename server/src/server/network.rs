//! `--node-listen`: other machines can join the store, whose node then is one of a cluster.
//!
//! The first start with that flag creates the cluster's certificate authority and the node's certificate.

use crate::failure::Failure;
use crate::listen::{self, ReservedListener};
use crate::member::join_tokens::{claim_token, is_claimed};
use crate::member::{self, certify};
use ringfort_admin_server::JoinTokens;
use ringfort_catalog::Catalog;
use ringfort_control::layout_store::LayoutStore;
use ringfort_jobs::JobRunner;
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_storage_node::assembly::{Admitting, Others};
use ringfort_wire::authority::Authority;
use ringfort_wire::client::{ClientOptions, TcpTransport};
use ringfort_wire::environment::Environment;
use ringfort_wire::foreign::{ForeignCalls, next_caller};
use ringfort_wire::hello::CurrentEra;
use ringfort_wire::identity::Identity;
use ringfort_wire::server::{ServerOptions, serve};
use ringfort_wire::task::spawn_boxed;
use ringfort_wire::transport::{Service, Transport};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Each process of a cluster calls a node that it misses about once a second.
const LISTEN_FOR: Duration = Duration::from_secs(2);

/// Refuses to create a store where a cluster expects one of its nodes: a load balancer would send clients to both.
pub(super) async fn check_unclaimed(
    data: &Path,
    listen: Option<SocketAddr>,
) -> Result<(), Failure> {
    let is_new = || !data.join("server.json").exists() && !data.join("membership.json").exists();
    let Some(listen) = listen.filter(|_| is_new()) else {
        return Ok(());
    };
    let listener = listen::bind("--node-listen", listen).await?;
    let Ok(caller) = tokio::time::timeout(LISTEN_FOR, next_caller(&listener)).await else {
        return Ok(());
    };
    // Not a usage error: the next start succeeds if the file system was only mounted late.
    Err(Failure::failed(format!(
        "not creating a second, empty store in {}: another cluster calls from {} and expects one of its nodes at {listen}. Is the \
         folder's file system mounted? If that node is lost, run `ringfort layout apply --out NODE` and `ringfort cluster token \
         --role node` on a surviving node, then `ringfort node --join TOKEN` here. For a separate store, choose another --node-listen",
        data.display(),
        caller.map_err(Failure::failed)?
    )))
}

/// Refuses join tokens for a store that no other machine can reach.
pub(super) fn no_tokens() -> JoinTokens {
    let why =
        "other machines cannot reach this server: restart it once with --node-listen HOST:PORT";
    JoinTokens {
        issue: Arc::new(move |_, _| Err(why.to_owned())),
        revoke: Arc::new(move |_| Box::pin(std::future::ready(Err(why.to_owned())))),
    }
}

/// What the process needs to be one of several.
pub(super) struct ClusterNetwork {
    listener: ReservedListener,
    address: String,
    authority: Arc<Authority>,
    identity: Identity,
    era: Arc<CurrentEra>,
    remote: Arc<TcpTransport>,
}

impl ClusterNetwork {
    /// Binds the address, and creates the authority and the certificate if they do not exist yet. `advertised`: the address at
    /// which others reach `listen`.
    pub(super) async fn open(
        data: &Path,
        (node, cluster): (NodeId, ClusterId),
        (listen, advertised): (SocketAddr, &str),
        layouts: &LayoutStore,
        environment: &Environment,
    ) -> Result<Self, Failure> {
        let listener = ReservedListener::new(listen::bind("--node-listen", listen).await?);
        let authority = match Authority::load(data).map_err(Failure::start)? {
            Some(held) => held,
            None => {
                let made = Authority::create(cluster).map_err(Failure::failed)?;
                made.save(data).map_err(Failure::failed)?;
                made
            }
        };
        if Identity::load(data).map_err(Failure::start)?.is_none() {
            certify(data, node, &authority)?;
        }
        let identity = member::identity(data)?;
        let (remote, era) =
            member::connect(&identity, layouts, environment, ClientOptions::default())?;
        Ok(Self {
            listener,
            address: advertised.to_owned(),
            authority: Arc::new(authority),
            identity,
            era,
            remote,
        })
    }

    /// The node's certificate.
    pub(super) fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Where others reach the node.
    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// The other processes, for the node.
    pub(super) fn others(&self) -> Others {
        let met = Arc::clone(&self.remote);
        Others {
            transport: Arc::clone(&self.remote) as Arc<dyn Transport>,
            introduce: Arc::new(move |node, address| met.set_address(node, address)),
            ask_layout: member::ask_layout(Arc::clone(&self.remote)),
            // The layout names whoever has joined.
            seeds: Vec::new(),
            own_address: self.address.clone(),
            is_watched: true,
        }
    }

    /// By what the node admits others.
    pub(super) fn admitting(&self, catalog: &Catalog, admin_token_hash: [u8; 32]) -> Admitting {
        Admitting {
            // Used only while there is no layout.
            authority: None,
            held: Some(Arc::clone(&self.authority)),
            authority_sha256: self.authority.fingerprint(),
            admin_token_hash,
            claim: claim_token(catalog),
            is_claimed: is_claimed(catalog),
        }
    }

    /// Serves other processes until `stops` turns true; requests that have begun get `drain_max` to finish.
    pub(super) async fn serve(
        self,
        jobs: &JobRunner,
        service: Arc<dyn Service>,
        layouts: Arc<LayoutStore>,
        foreign: Arc<ForeignCalls>,
        drain_max: Duration,
        stops: watch::Receiver<bool>,
    ) -> Result<JoinHandle<()>, Failure> {
        member::follow_addresses(jobs, self.remote, layouts);
        let listener = self.listener.open().await?;
        let options = ServerOptions {
            drain_max,
            ..ServerOptions::default()
        };
        let (identity, era) = (self.identity, self.era);
        Ok(spawn_boxed(async move {
            if let Err(error) =
                serve(listener, &identity, service, era, foreign, options, stops).await
            {
                tracing::error!(%error, "serving other processes failed");
            }
        }))
    }
}
