//! Finds the node that a set of restored disks belongs to, and rebuilds its data folder from the layout and from the files that
//! the operator has kept.

use super::kit::Kit;
use crate::failure::Failure;
use crate::folder::{self, admin_token, remembered_path};
use crate::member;
use crate::node::NodeArgs;
use crate::{secrets, server};
use ringfort_control::file::Secrecy;
use ringfort_control::layout_store::look_at_layout;
use ringfort_engine::restore::Selection;
use ringfort_ring::layout::{Layout, NodeEntry};
use ringfort_wire::authority::Authority;
use ringfort_wire::identity::Identity;
use ringfort_wire::message::Role;
use std::path::{Path, PathBuf};

/// Returns the node that the folder and all disks belong to. If one server runs several nodes, returns the first of them.
pub(super) fn owner<'a, 'd>(
    data: &Path,
    layout: &'a Layout,
    disks: impl Iterator<Item = (&'d PathBuf, &'d Selection)>,
) -> Result<&'a NodeEntry, Failure> {
    let has_one_node = server::disks_of(data)?.is_empty();
    let own = look_at_layout(data).ok().flatten();
    let own_cluster = own.map_or(layout.cluster, |it| it.cluster);
    let identity = match Identity::load(data) {
        // A preview may not mend a file from its second copy, as the restore does.
        Err(_)
            if ["node.crt", "node.key"]
                .iter()
                .any(|it| folder::copies::can_mend(&data.join(it))) =>
        {
            None
        }
        loaded => loaded.map_err(Failure::start)?,
    };

    let mut owner = identity.map(|it| it.name().id);
    for (folder, copy) in disks {
        let (disk, cluster) = copy.ids();
        let node = layout.node_of(disk).map(|it| it.id);
        owner = owner.or(node);
        let is_other_cluster = cluster != own_cluster || cluster != layout.cluster;
        let is_other_node = has_one_node && node.is_some() && node != owner;
        if is_other_cluster || is_other_node {
            return Err(Failure::usage(format!(
                "{} belongs to another node or cluster than the other folders: restore one node at a time",
                folder.display()
            )));
        }
    }

    let node = owner.and_then(|id| layout.node(id)).map(|(_, node)| node);
    node.ok_or_else(|| Failure::usage("these disks were removed from their cluster: `ringfort extract` reads what they still hold"))
}

/// Refuses a data folder that needs a rebuild, unless the folder or the kit has the CA and the admin token.
pub(super) fn check_secrets(
    data: &Path,
    layout: &Layout,
    node: &NodeEntry,
    kit: Option<&Kit>,
) -> Result<(), Failure> {
    if member::load(data, Role::Node)?.is_some() {
        return Ok(());
    }
    let in_kit = kit.map(Kit::authority).transpose()?.flatten();
    let authority = Authority::load(data).map_err(Failure::start)?.or(in_kit);
    let has_token = kit.is_some()
        || admin_token::chosen_for_new_folder(data)?.is_some()
        || folder::admin_token_path(data).exists();
    let has_authority = authority.is_some_and(|it| it.cluster() == layout.cluster);
    let mut missing = Vec::new();
    if !has_authority {
        let control = layout.control_ids().0;
        let holders = layout.nodes.iter().filter(|it| control.contains(&it.id));
        missing.push(format!(
            "authority.key and authority.crt (the control set has them in its --data folders: {})",
            Vec::from_iter(holders.map(|it| it.name.as_str())).join(", ")
        ));
    }
    if !has_token {
        missing.push("admin-token (the cluster's first node has it in its --data folder; RINGFORT_ADMIN_TOKEN works too)".to_owned());
    }
    if missing.is_empty() {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "{} lacks the files of node {}. Copy into it, with mode 0600: {}. Or add --kit with this cluster's recovery kit. Without \
         either, `ringfort extract` still reads the objects",
        data.display(),
        node.name,
        missing.join(", and ")
    )))
}

/// Recreates the node's settings, id and membership in `data` if the membership is missing, and returns whether it did.
/// The membership is written last, so an interrupted rebuild starts over.
pub(super) fn rebuild(data: &Path, node: &NodeEntry, kit: Option<&Kit>) -> Result<bool, Failure> {
    if member::load(data, Role::Node)?.is_some() {
        return Ok(false);
    }
    if let Some(kit) = kit {
        kit.install_secrets(data)?;
    }

    let given = admin_token::chosen_for_new_folder(data)?;
    let path = folder::admin_token_path(data);
    let token = given.map_or_else(|| secrets::read_line(&path), Ok)?;
    let kept = NodeArgs {
        name: Some(node.name.clone()),
        zone: Some(node.zone.clone()),
        listen: node.address.parse().ok(),
        advertise: Some(node.address.clone()),
        ..NodeArgs::default()
    };
    folder::write_json(&remembered_path(data), &kept, Secrecy::Plain)?;
    member::save_id(data, node.id)?;
    let token_hash = ringfort_admin_server::hash_token(&token);
    member::become_member(data, node.id, &node.address, token_hash).map(|()| true)
}
