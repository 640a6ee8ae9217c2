//! A storage node's settings: flags, variables, the settings file, and those that its folder remembers.

use crate::failure::Failure;
use crate::folder::{self, remembered_path};
use crate::input::text::unquote;
use crate::listen::{check_distinct, or_loopback};
use crate::member;
use crate::settings::gateway::{GatewayFlags, with_gateway_settings};
use crate::settings::storage::with_storage_settings;
use crate::settings::{self, absolute, data_folder, listen_at, read_listen_at};
use clap::Args;
use ringfort_control::file::Secrecy;
use ringfort_control::layout_store::look_at_layout;
use ringfort_ring::id::NodeId;
use ringfort_wire::message::Role;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

with_gateway_settings! { with_storage_settings! {
    /// How a storage node is run. Every flag is also a variable, and a key of the settings file; what the first start
    /// says is remembered in the folder.
    #[derive(Args, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
    struct NodeArgs {
        /// A TOML file with these settings; flags and variables take precedence
        #[arg(long, env = "RINGFORT_CONFIG")]
        #[serde(skip)]
        pub config: Option<PathBuf>,
        /// Validate the settings and exit
        #[arg(long)]
        #[serde(skip)]
        pub check: bool,
        /// The data folder
        #[arg(long, env = "RINGFORT_DATA")]
        pub data: Option<PathBuf>,
        /// Where the node listens for other processes [default: 127.0.0.1:9010]
        #[arg(long, env = "RINGFORT_LISTEN", value_parser = listen_at)]
        #[serde(deserialize_with = "read_listen_at")]
        pub listen: Option<SocketAddr>,
        /// Where the admin API, /metrics and /health are served [default: 127.0.0.1:9011]
        #[arg(long, env = "RINGFORT_ADMIN_LISTEN", value_parser = listen_at)]
        #[serde(deserialize_with = "read_listen_at")]
        pub admin_listen: Option<SocketAddr>,
        /// Also serve S3, at this address; give it at every start
        #[arg(long, env = "RINGFORT_S3_LISTEN", value_parser = listen_at)]
        #[serde(deserialize_with = "read_listen_at", skip_serializing_if = "Option::is_none")]
        pub s3_listen: Option<SocketAddr>,
        /// The node's name; fixed when the node joins [default: node- and 8 digits of its id]
        #[arg(long, env = "RINGFORT_NAME")]
        pub name: Option<String>,
        /// The zone (failure domain): replicas are kept in distinct zones, if there are enough; fixed when the node joins
        #[arg(long, env = "RINGFORT_ZONE")]
        pub zone: Option<String>,
        /// Where other processes reach --listen, HOST:PORT [default: --listen]
        #[arg(long, env = "RINGFORT_ADVERTISE")]
        pub advertise: Option<String>,
        /// An address to try for nodes that have moved, HOST:PORT (repeatable); needed only if most of them have
        #[arg(long, env = "RINGFORT_PEER", value_delimiter = ',')]
        #[serde(skip_serializing_if = "Vec::is_empty")]
        #[serde(deserialize_with = "crate::settings::read_names")]
        pub peer: Vec<String>,
        /// Confirm that this node has left that address and is no clone, HOST:PORT; needed only if most nodes have moved or are down
        #[arg(long, env = "RINGFORT_MOVED_FROM")]
        #[serde(skip_serializing_if = "Option::is_none")]
        pub moved_from: Option<String>,
        /// A folder for a disk (repeatable); later starts can add more [default: disk1 in --data]
        #[arg(long, env = "RINGFORT_DISK", value_delimiter = ',')]
        #[serde(deserialize_with = "crate::settings::read_names")]
        pub disk: Vec<PathBuf>,
        /// The join token; needed only to join a cluster
        #[arg(long, env = "RINGFORT_JOIN", hide_env_values = true)]
        pub join: Option<String>,
        /// A file that contains the join token
        #[arg(long, env = "RINGFORT_JOIN_FILE")]
        pub join_file: Option<PathBuf>,
    }
}}

/// Settings with their defaults filled in.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// The folder.
    pub data: PathBuf,
    /// Internode listener.
    pub listen: SocketAddr,
    /// Admin listener.
    pub admin_listen: SocketAddr,
    /// Name.
    pub name: String,
    /// Failure domain.
    pub zone: String,
    /// Where others reach the node.
    pub advertise: String,
    /// Disks.
    pub disks: Vec<PathBuf>,
}

/// The address at which others reach a node: the given one, or else `listen`.
pub(crate) fn advertised(listen: SocketAddr, said: Option<&str>) -> Result<String, Failure> {
    match said {
        Some(said) if is_host_and_port(said) => Ok(said.to_owned()),
        Some(said) => Err(Failure::usage(format!(
            "--advertise {said}: give a host and a port that other machines can reach, such as n1.example.net:9010"
        ))),
        None if listen.ip().is_unspecified() || listen.port() == 0 => Err(Failure::usage(format!(
            "other processes cannot reach this node at {listen}: give --advertise HOST:PORT"
        ))),
        None => Ok(listen.to_string()),
    }
}

/// Validates `--peer` and `--moved-from`.
pub(crate) fn check_peers(peers: &[String], moved_from: Option<&String>) -> Result<(), Failure> {
    match peers
        .iter()
        .chain(moved_from)
        .find(|it| !is_host_and_port(it))
    {
        None => Ok(()),
        Some(said) => Err(Failure::usage(format!(
            "--peer and --moved-from take a host and a port, such as n1.example.net:9010, not `{said}`"
        ))),
    }
}

fn is_host_and_port(text: &str) -> bool {
    if let Ok(address) = text.parse::<SocketAddr>() {
        // 0.0.0.0 is allowed: it works while all processes share a machine.
        return address.port() != 0;
    }
    text.split_once(':').is_some_and(|(host, port)| {
        let is_name = host
            .chars()
            .all(|c| c.is_alphanumeric() || "-_.".contains(c));
        !host.is_empty() && is_name && port.parse::<u16>().is_ok_and(|port| port != 0)
    })
}

impl NodeSettings {
    /// Fills in defaults.
    pub fn new(args: &NodeArgs, data: &Path, id: NodeId) -> Result<Self, Failure> {
        let listen = or_loopback(args.listen, 9010);
        let admin_listen = or_loopback(args.admin_listen, 9011);
        check_distinct(&[
            ("--listen", Some(listen)),
            ("--admin-listen", Some(admin_listen)),
            ("--s3-listen", args.s3_listen),
            ("--website-listen", args.s3_listen.and(args.website_listen)),
        ])?;
        let advertise = advertised(listen, args.advertise.as_deref())?;
        check_peers(&args.peer, args.moved_from.as_ref())?;
        // A later start may come from another folder.
        let data = absolute(data)?;
        let disks = match args.disk.is_empty() {
            true => vec![data.join("disk1")],
            false => args
                .disk
                .iter()
                .map(|disk| absolute(disk))
                .collect::<Result<_, _>>()?,
        };
        Ok(Self {
            data,
            listen,
            admin_listen,
            name: member::name(args.name.as_deref(), Role::Node, id),
            zone: args.zone.clone().unwrap_or_default(),
            advertise,
            disks,
        })
    }

    /// Saves a new address.
    pub(super) fn remember_address(&self) -> Result<(), Failure> {
        match folder::read_json::<NodeArgs>(&remembered_path(&self.data))? {
            Some(kept) if kept.advertise.as_ref() != Some(&self.advertise) => self.remember(),
            _ => Ok(()),
        }
    }

    /// Saves what later starts must reuse.
    pub fn remember(&self) -> Result<(), Failure> {
        let kept = NodeArgs {
            // Remember the path, so that paths inside the folder can follow when the folder is moved.
            data: Some(self.data.clone()),
            listen: Some(self.listen),
            admin_listen: Some(self.admin_listen),
            name: Some(self.name.clone()),
            zone: Some(self.zone.clone()),
            advertise: Some(self.advertise.clone()),
            disk: self.disks.clone(),
            ..NodeArgs::default()
        };
        folder::write_json(&remembered_path(&self.data), &kept, Secrecy::Plain)
    }
}

/// A member's name and zone are in the layout: saying something else now would have no effect.
fn check_unchanged(said: &NodeArgs, kept: &NodeArgs) -> Result<(), Failure> {
    let fixed = |flag: &str, said: Option<String>, kept: Option<String>| match (said, kept) {
        (Some(said), Some(kept)) if unquote(&said) != unquote(&kept) => {
            Err(Failure::usage(format!(
                "this node joined with {flag} {kept}, which cannot change to {said}: leave out the flag"
            )))
        }
        _ => Ok(()),
    };
    fixed("--name", said.name.clone(), kept.name.clone())?;
    fixed("--zone", said.zone.clone(), kept.zone.clone())
}

/// Flags, then file, then remembered settings. Disks are only those named now (see `disks`).
pub(super) fn layers(flags: NodeArgs) -> Result<(NodeArgs, PathBuf), Failure> {
    let said = match &flags.config {
        Some(path) => settings::layered(&[&flags, &settings::read_file(path)?])?,
        None => flags,
    };
    let data = data_folder(said.data.as_ref())?;
    // Before anything of the folder is read: the settings of another role would look like damage.
    member::load(&data, Role::Node)?;
    let args = match folder::read_json::<NodeArgs>(&remembered_path(&data))? {
        Some(kept) => {
            check_unchanged(&said, &kept)?;
            let mut args = settings::layered(&[&said, &kept])?;
            args.disk = said.disk;
            // If the advertised address was derived from `--listen`, it changes when `--listen` does.
            if args.listen != kept.listen && kept.listen.map(|it| it.to_string()) == kept.advertise
            {
                args.advertise = said.advertise;
            }
            if args.advertise != kept.advertise && matches!(look_at_layout(&data), Ok(None)) {
                return Err(Failure::usage(
                    "this node cannot move before its cluster has formed: start it without --listen and --advertise first",
                ));
            }
            args
        }
        None => said,
    };
    Ok((args, data))
}

/// The gateway settings that apply to this node.
pub(super) fn gateway_flags(args: &NodeArgs) -> Result<GatewayFlags, Failure> {
    let flags = GatewayFlags::from(args);
    if args.s3_listen.is_some() {
        return Ok(flags);
    }
    flags.without_s3(|variable| std::env::var_os(variable).is_some_and(|it| !it.is_empty()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::member::Membership;

    fn id() -> NodeId {
        NodeId::from_u128(0x1234_5678 << 96)
    }

    #[test]
    fn a_node_must_be_reachable_for_others() {
        let data = Path::new("/d");
        let of = |listen: &str, advertise: Option<&str>| {
            let args = NodeArgs {
                listen: Some(listen.parse().unwrap()),
                advertise: advertise.map(str::to_owned),
                ..NodeArgs::default()
            };
            NodeSettings::new(&args, data, id())
        };
        assert!(
            of("0.0.0.0:9010", None)
                .unwrap_err()
                .message
                .contains("--advertise")
        );
        assert_eq!(
            of("0.0.0.0:9010", Some("n1:9010")).unwrap().advertise,
            "n1:9010"
        );
        let plain = of("127.0.0.1:9010", None).unwrap();
        assert_eq!(
            (plain.advertise.as_str(), plain.name.as_str()),
            ("127.0.0.1:9010", "node-12345678")
        );
        assert_eq!(plain.disks, [PathBuf::from("/d/disk1")]);
    }

    #[test]
    fn what_the_join_fixed_is_remembered_and_cannot_change() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path();
        let first = NodeArgs {
            data: Some(data.to_owned()),
            listen: Some("127.0.0.1:7001".parse().unwrap()),
            name: Some("n1".to_owned()),
            ..NodeArgs::default()
        };
        NodeSettings::new(&first, data, id())
            .unwrap()
            .remember()
            .unwrap();
        let bare = NodeArgs {
            data: Some(data.to_owned()),
            ..NodeArgs::default()
        };
        let (args, _) = layers(bare.clone()).unwrap();
        assert_eq!(args.name.as_deref(), Some("n1"));
        assert_eq!(args.listen, first.listen);
        assert!(layers(first.clone()).is_ok());
        let refusal = |change: &dyn Fn(&mut NodeArgs)| {
            let mut args = bare.clone();
            change(&mut args);
            layers(args).unwrap_err().message
        };
        assert!(refusal(&|a| a.name = Some("n2".into())).contains("--name n1"));
        assert!(refusal(&|a| a.zone = Some("z".into())).contains("--zone"));
        assert!(
            refusal(&|a| a.listen = Some("127.0.0.1:7002".parse().unwrap())).contains("--listen")
        );
    }

    #[test]
    fn a_folder_of_another_role_is_named_as_such_and_not_called_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path();
        let cluster = ringfort_ring::id::ClusterId::from_u128(1);
        Membership::new(cluster, Role::Gateway, Vec::new(), [0; 32])
            .save(data)
            .unwrap();
        let kept = serde_json::json!({ "region": "a gateway's setting" });
        folder::write_json(&remembered_path(data), &kept, Secrecy::Plain).unwrap();
        let args = NodeArgs {
            data: Some(data.to_owned()),
            ..NodeArgs::default()
        };
        let refusal = layers(args).unwrap_err().message;
        assert!(refusal.contains("`ringfort gateway`"), "{refusal}");
    }
}
