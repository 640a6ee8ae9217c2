//! `--node-listen`: other machines can join the store, whose node then is one of a cluster.
//!
//! The first start with that flag creates the cluster's certificate authority and the node's certificate.

use crate::failure::Failure;
use crate::listen::{self, ReservedListener};
use crate::machine::MACHINE;
use crate::member::{Connections, certify};
use crate::start_advice::expected_node;
use crate::startup::Process;
use crate::startup::nodes::ClusterNetwork;
use ringfort_admin_server::JoinTokens;
use ringfort_control::layout_store::LayoutStore;
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_wire::authority::Authority;
use ringfort_wire::foreign::next_caller;
use ringfort_wire::identity::Identity;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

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
        "not creating a second, empty store in {}: another cluster calls from {} and expects one of its nodes at {listen}",
        data.display(),
        caller.map_err(Failure::failed)?
    )).with_steps(expected_node(data)))
}

/// Refuses join tokens for a store that no other machine can reach.
pub(super) fn no_tokens() -> JoinTokens {
    let why =
        "other machines cannot reach this server: restart it once with --node-listen HOST:PORT";
    JoinTokens {
        issue: Arc::new(move |_, _, _| Err(why.to_owned())),
        revoke: Arc::new(move |_| Box::pin(std::future::ready(Err(why.to_owned())))),
    }
}

/// Binds the address, and creates the authority and the certificate if they do not exist yet. `advertised`: the address at which
/// others reach `listen`.
pub(super) async fn open(
    process: &Process,
    args: &super::ServerArgs,
    (node, cluster): (NodeId, ClusterId),
    (listen, advertised): (SocketAddr, &str),
    layouts: &LayoutStore,
) -> Result<ClusterNetwork, Failure> {
    let data = &process.plan.data;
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
    Ok(ClusterNetwork {
        listener,
        address: advertised.to_owned(),
        moved_from: args.moved_from.clone(),
        peers: args.peer.clone(),
        // No seeds are needed, because the layout lists every node that has joined.
        seeds: Vec::new(),
        connections: Connections::new(data, layouts, &process.plan.environment, MACHINE.client())?,
        bootstrap: None,
        authority_sha256: authority.fingerprint(),
        authority: Some(Arc::new(authority)),
    })
}
