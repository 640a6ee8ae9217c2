//! What a folder's cluster is made of: `server.json`, written before anything else.

use super::folders::{FOLDER, check_new};
use super::inheritance::Inheritance;
use super::settings::ServerArgs;
use crate::failure::Failure;
use crate::folder::{self, remembered_path};
use ringfort_catalog::LeadingSlash;
use ringfort_control::authority::{Authority, check_code, check_sizes};
use ringfort_control::file::Secrecy;
use ringfort_control::layout_store::look_at_layout;
use ringfort_ring::code::Code;
use ringfort_ring::id::{ClusterId, NodeId};
use ringfort_wire::environment::Environment;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// For a folder that contains several nodes.
const HOW_TO_GROW: &str = "Several nodes in one folder, which earlier releases created by default, cannot grow. Start a \
    second server in a new folder, move buckets and access keys with `ringfort backup create` and `ringfort backup restore`, and \
    copy the objects with an S3 client";

/// The content of `server.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ServerManifest {
    pub(super) cluster: String,
    pub(super) nodes: Vec<String>,
    /// At the first start. The layout has the number that counts.
    pub(super) replicas: u8,
    /// The erasure code at the first start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) code: Option<Code>,
    pub(super) partitions: u32,
    /// Whether it is a store: one node, which can have disks in other folders, and which others can join. Otherwise, the folder
    /// contains one for each node of a cluster for trying out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_store: bool,
    /// Whether MinIO's command line has created it, in a release that then admits every web page and IPv6.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_minio_defaults: bool,
    /// Whether it drops leading slashes. The catalog has the rule that counts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) drops_leading_slash: bool,
    /// The fingerprint of the `MINIO_KMS_SECRET_KEY` that became its master key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) minio_key: Option<String>,
    /// Whether it was created with `MINIO_IDENTITY_*`, in a release that uses those variables.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_minio_identity: bool,
    /// When its first start was, in milliseconds since 1970. Old files lack this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) created_ms: Option<u64>,
    /// What it has from MinIO's settings, if MinIO's command line has created it. Old files lack this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) inheritance: Option<Inheritance>,
}

#[cfg(test)]
ringfort_pins::pin_json!(ServerManifest);

impl ServerManifest {
    /// The cluster's id.
    pub(super) fn cluster_id(&self, data: &Path) -> Result<ClusterId, Failure> {
        ClusterId::parse(&self.cluster).ok_or_else(|| {
            Failure::usage(format!(
                "{}/server.json contains no valid cluster id: restore a copy of it",
                data.display()
            ))
        })
    }
}

/// What earlier starts have made of a folder.
enum FolderState {
    Nothing,
    /// The first start of a store failed before there was a layout: only its ids count, because disks may have them already.
    Ids(ServerManifest),
    Whole(ServerManifest),
}

/// Reads what the cluster is made of, or decides it at the first start. `folders`: those of `--data`.
pub(super) fn load_or_create(
    folders: &[PathBuf],
    args: &ServerArgs,
    environment: &Environment,
) -> Result<ServerManifest, Failure> {
    let begun = match read(folders, args)? {
        FolderState::Whole(mut made) => {
            // MinIO may have run, and changed its settings, while a takeover was incomplete.
            if args.inheritance.is_some() && args.inheritance != made.inheritance {
                made.inheritance.clone_from(&args.inheritance);
                folder::write_json(&folders[0].join("server.json"), &made, Secrecy::Plain)?;
            }
            return Ok(made);
        }
        FolderState::Ids(made) => Some((made.cluster, made.nodes, made.created_ms)),
        FolderState::Nothing => None,
    };
    let shape = ClusterShape::of(folders, args)?;
    let (cluster, mut nodes, created_ms) = begun.unwrap_or_else(|| {
        let id = ClusterId(environment.random_id());
        tracing::info!(folder = %folders[0].display(), %id, "found no store: creating a new one");
        (id.to_string(), Vec::new(), Some(environment.now_ms()))
    });
    nodes.resize_with(usize::from(shape.nodes), || {
        NodeId(environment.random_id()).to_string()
    });
    let made = ServerManifest {
        cluster,
        nodes,
        replicas: shape.replicas,
        code: wanted_code(args)?,
        partitions: shape.partitions,
        is_store: shape.is_store,
        has_minio_defaults: args.has_minio_defaults,
        drops_leading_slash: args
            .leading_slash
            .map_or(args.has_minio_defaults, |it| it == LeadingSlash::Drop),
        minio_key: args.minio_key.clone(),
        has_minio_identity: args.has_minio_identity,
        created_ms,
        inheritance: args.inheritance.clone(),
    };
    folder::write_json(&folders[0].join("server.json"), &made, Secrecy::Plain)?;
    Ok(made)
}

/// The manifest of the store in `folders`; `None` if there is no store yet.
pub(super) fn find(folders: &[PathBuf]) -> Option<ServerManifest> {
    let copies = folders[1..].iter().map(|it| it.join(FOLDER));
    let mut homes = folders[..1].iter().cloned().chain(copies);
    // The start reports or repairs a damaged one.
    let read = |home: PathBuf| folder::read_json(&home.join("server.json")).transpose();
    homes.find_map(read).map(Result::unwrap_or_default)
}

/// The replicas of a store whose bodies survive `parity` lost disks. Rows should survive as many, but five replicas are the most.
/// With two, neither disk could be lost: a majority of two is both.
pub(super) fn default_replicas(disks: usize, parity: usize) -> u8 {
    match disks {
        ..3 => 1,
        5.. if parity >= 2 => 5,
        _ => 3,
    }
}

/// The replicas that a first start on so many disks gives a store.
pub(super) fn wanted_replicas(disks: usize, args: &ServerArgs) -> Result<u8, Failure> {
    let parity = wanted_code(args)?.map_or(0, Code::m);
    Ok(args.replicas.unwrap_or(default_replicas(disks, parity)))
}

/// Checks the settings as a start would, against what the folder holds or a first start would create. Returns whether that is a store.
pub(super) fn check(folders: &[PathBuf], args: &ServerArgs) -> Result<bool, Failure> {
    match read(folders, args)? {
        FolderState::Whole(made) => Ok(made.is_store),
        FolderState::Ids(_) | FolderState::Nothing => Ok(ClusterShape::of(folders, args)?.is_store),
    }
}

/// What an earlier start has made, if there was one.
fn read(folders: &[PathBuf], args: &ServerArgs) -> Result<FolderState, Failure> {
    let data = &folders[0];
    if let Some(made) = folder::read_json::<ServerManifest>(&data.join("server.json"))? {
        let nodes = u16::try_from(made.nodes.len()).unwrap_or(u16::MAX);
        if made.is_store {
            match look_at_layout(data).map_err(Failure::start)? {
                Some(layout) => same_replicas(data, args.replicas, made.replicas, layout.replicas)?,
                // It had disks already: only the layout is gone.
                None if remembered_path(data).exists() => {
                    unchanged(data, "--replicas", args.replicas, made.replicas)?;
                }
                None => return Ok(FolderState::Ids(made)),
            }
        } else {
            let has_disks = disks_in(data, made.nodes.len()).any(|disk| disk.exists());
            if !has_disks && look_at_layout(data).map_err(Failure::start)?.is_none() {
                // The first start failed.
                return Ok(FolderState::Nothing);
            }
            unchanged(data, "--replicas", args.replicas, made.replicas)?;
            if folders.len() > 1 {
                return Err(Failure::usage(format!(
                    "{} contains a cluster of {nodes} nodes, which cannot use more --data folders: leave them out. {HOW_TO_GROW}",
                    data.display()
                )));
            }
            if let Some(flag) = network_flag(args) {
                return Err(Failure::usage(format!(
                    "{} contains a cluster of {nodes} nodes, which no other node can join: leave out {flag}. {HOW_TO_GROW}",
                    data.display()
                )));
            }
        }
        unchanged(data, "--nodes", args.nodes, nodes)?;
        unchanged(data, "--partitions", args.partitions, made.partitions)?;
        let rule = match made.drops_leading_slash {
            true => LeadingSlash::Drop,
            false => LeadingSlash::Keep,
        };
        unchanged(data, "--leading-slash", args.leading_slash, rule)?;
        same_code(data, wanted_code(args)?, made.code)?;
        return Ok(FolderState::Whole(made));
    }
    if Authority::exists(data).map_err(Failure::start)? || data.join("membership.json").exists() {
        return Err(Failure::usage(format!(
            "{} belongs to a cluster of separate processes: start it with `ringfort node` or `ringfort gateway`, or \
             choose another --data folder",
            data.display()
        )));
    }
    check_new(folders)?;
    Ok(FolderState::Nothing)
}

/// The flag that lets other machines join, if one is given.
fn network_flag(args: &ServerArgs) -> Option<&'static str> {
    let listen = args.node_listen.map(|_| "--node-listen");
    listen.or(args.advertise.as_ref().map(|_| "--advertise"))
}

/// Refuses a number of replicas that a store does not have. That of its first start may still be in a settings file, so it gets
/// a warning only.
fn same_replicas(data: &Path, wanted: Option<u8>, first: u8, now: u8) -> Result<(), Failure> {
    let data = data.display();
    match wanted {
        Some(wanted) if wanted != now && wanted == first => tracing::warn!(
            "ignoring --replicas {wanted}, because `ringfort layout apply` has changed the number of replicas to {now}: leave \
             out the flag"
        ),
        Some(wanted) if wanted != now => {
            return Err(Failure::usage(format!(
                "{data} has {now} replicas of each object: leave out --replicas {wanted}, and change the number with \
                 `ringfort layout apply --replicas {wanted}`"
            )));
        }
        _ => {}
    }
    Ok(())
}

pub(super) fn wanted_code(args: &ServerArgs) -> Result<Option<Code>, Failure> {
    let code = args.code.as_deref().map(str::parse::<Code>);
    code.transpose()
        .map_err(|why| Failure::usage(format!("--code: {why}")))
}

/// Like [`same_replicas`], for the code of `STANDARD`.
fn same_code(data: &Path, wanted: Option<Code>, first: Option<Code>) -> Result<(), Failure> {
    let Some(code) = wanted else {
        return Ok(());
    };
    let layout = look_at_layout(data).map_err(Failure::start)?;
    if wanted == layout.map_or(first, |layout| layout.standard_code()) {
        return Ok(());
    }
    if wanted == first {
        tracing::warn!(
            "ignoring --code {code}, because the code has been changed since the first start: leave out the flag"
        );
        return Ok(());
    }
    Err(Failure::usage(format!(
        "--code applies only to the first start, and {} already contains a store: leave out the flag, and run `ringfort layout \
         apply --class STANDARD:code={code}`",
        data.display()
    )))
}

/// What a first start makes of what it is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ClusterShape {
    nodes: u16,
    replicas: u8,
    partitions: u32,
    is_store: bool,
}

impl ClusterShape {
    /// Refuses a shape that `--code` does not fit.
    fn of(folders: &[PathBuf], args: &ServerArgs) -> Result<Self, Failure> {
        let shape = Self::without_code(folders, args)?;
        if let Some(code) = wanted_code(args)? {
            let disks = std::iter::repeat_n(folders.len(), shape.nodes.into());
            check_code(code, shape.replicas, disks)
                .map_err(|why| Failure::usage(format!("{why}. Each --data folder is one disk")))?;
        }
        Ok(shape)
    }

    /// A store of one node. With `--nodes`, or with more replicas than one folder can keep apart: a cluster for trying out.
    fn without_code(folders: &[PathBuf], args: &ServerArgs) -> Result<Self, Failure> {
        let disks = folders.len();
        // Several paths can lead to one folder.
        let real = |folder: &PathBuf| {
            let path = std::fs::canonicalize(folder).or_else(|_| std::path::absolute(folder));
            path.unwrap_or_else(|_| folder.clone())
        };
        let real: Vec<PathBuf> = folders.iter().map(real).collect();
        if let Some(twice) = (1..disks).find(|at| real[..*at].contains(&real[*at])) {
            return Err(Failure::usage(format!(
                "--data names {} twice: give each disk its own folder",
                folders[twice].display()
            )));
        }
        let replicas = wanted_replicas(disks, args)?;
        let is_store = args.nodes.is_none_or(|nodes| nodes == 1);
        let partitions = args.partitions.unwrap_or(256);
        if is_store && disks == 2 && args.replicas.is_none() && !args.has_minio_defaults {
            return Err(Failure::usage(
                "two --data folders are no mirror: they hold one replica, so either disk's failure loses objects. Name a \
                 third disk, give one folder on RAID 1, or accept the risk with --replicas 1",
            ));
        }
        if is_store && usize::from(replicas) <= disks {
            // In a store, each replica needs a disk, not a node.
            check_sizes(u16::from(replicas), replicas, partitions).map_err(Failure::usage)?;
            return Ok(Self {
                nodes: 1,
                replicas,
                partitions,
                is_store,
            });
        }
        match disks {
            1 => {
                if let Some(flag) = network_flag(args) {
                    let cause = if is_store { "--replicas" } else { "--nodes" };
                    return Err(Failure::usage(format!(
                        "{cause} with one --data folder creates a demo cluster, which no other node can join: leave \
                         out {cause}, or {flag}. When other nodes have joined, raise the number of replicas with `ringfort \
                         layout apply --replicas`"
                    )));
                }
                let nodes = args.nodes.unwrap_or(3);
                let replicas = args.replicas.unwrap_or(3);
                check_sizes(nodes, replicas, partitions).map_err(Failure::usage)?;
                Ok(Self {
                    nodes,
                    replicas,
                    partitions,
                    is_store: false,
                })
            }
            _ if is_store => Err(Failure::usage(format!(
                "{replicas} replicas need {replicas} disks, but --data names {disks}: name more, or leave out --replicas"
            ))),
            _ => Err(Failure::usage(
                "--nodes creates a demo cluster in one folder: leave it out to use several --data folders as disks",
            )),
        }
    }
}

fn unchanged<T: PartialEq + std::fmt::Display>(
    data: &Path,
    flag: &str,
    wanted: Option<T>,
    made: T,
) -> Result<(), Failure> {
    match wanted {
        Some(wanted) if wanted != made => Err(Failure::usage(format!(
            "{} was created with {flag} {made}, which cannot change to {wanted}: leave out the flag, or choose another \
             --data folder",
            data.display()
        ))),
        _ => Ok(()),
    }
}

/// The disks of a folder with several nodes that `ringfort server` made; none where it is not one.
pub fn disks_of(data: &Path) -> Result<Vec<PathBuf>, Failure> {
    let made: Option<ServerManifest> = folder::read_json(&data.join("server.json"))?;
    let made = made.filter(|made| !made.is_store);
    let nodes = made.map_or(0, |made| made.nodes.len());
    Ok(disks_in(data, nodes).collect())
}

fn disks_in(data: &Path, nodes: usize) -> impl Iterator<Item = PathBuf> {
    (1..=nodes).map(|number| data.join(format!("node-{number}")).join("disk1"))
}

/// The nodes' ids.
pub(super) fn node_ids(data: &Path, made: &ServerManifest) -> Result<Vec<NodeId>, Failure> {
    let ids = made.nodes.iter().map(|id| NodeId::parse(id));
    let ids: Option<Vec<NodeId>> = ids.collect();
    ids.filter(|ids| !ids.is_empty()).ok_or_else(|| {
        Failure::usage(format!(
            "{}/server.json contains no valid node id: restore a copy of it",
            data.display()
        ))
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_control::layout_store::LayoutStore;

    fn args() -> ServerArgs {
        ServerArgs::default()
    }

    fn demonstration() -> ServerArgs {
        ServerArgs {
            nodes: Some(3),
            ..args()
        }
    }

    #[test]
    fn what_a_cluster_is_made_of_stays_and_a_change_is_a_refusal() {
        let folder = tempfile::tempdir().unwrap();
        let folders = [folder.path().to_owned()];
        let environment = Environment::os();
        let first = load_or_create(&folders, &demonstration(), &environment).unwrap();
        assert_eq!(
            (first.nodes.len(), first.replicas, first.partitions),
            (3, 3, 256)
        );
        // Until a disk exists, a later start may choose another shape.
        assert_eq!(check(&folders, &args()), Ok(true));
        std::fs::create_dir_all(folder.path().join("node-1/disk1")).unwrap();
        assert_eq!(
            load_or_create(&folders, &args(), &environment).unwrap(),
            first
        );
        let refusal = |change: &dyn Fn(&mut ServerArgs)| {
            let mut args = args();
            change(&mut args);
            load_or_create(&folders, &args, &environment)
                .unwrap_err()
                .message
        };
        assert!(refusal(&|a| a.nodes = Some(4)).contains("--nodes 3"));
        assert!(refusal(&|a| a.replicas = Some(1)).contains("--replicas 3"));
        assert!(refusal(&|a| a.partitions = Some(1)).contains("--partitions 256"));
        let more = [folder.path().to_owned(), PathBuf::from("/more")];
        let refusal = load_or_create(&more, &args(), &environment)
            .unwrap_err()
            .message;
        assert!(refusal.contains("leave them out"), "{refusal}");
    }

    #[test]
    fn the_first_start_follows_the_folders_that_it_is_given() {
        let shape = |folders: usize, nodes, replicas| {
            let folders: Vec<PathBuf> = (0..folders).map(|at| format!("/{at}").into()).collect();
            let args = ServerArgs {
                nodes,
                replicas,
                ..args()
            };
            ClusterShape::of(&folders, &args)
                .map(|shape| (shape.nodes, shape.replicas, shape.is_store))
                .map_err(|refusal| refusal.message)
        };
        for (folders, replicas) in [(1, 1), (3, 3), (7, 3)] {
            assert_eq!(shape(folders, None, None), Ok((1, replicas, true)));
        }
        for (disks, code, replicas) in [(8, "7+1", 3), (4, "2+2", 3), (6, "4+2", 5)] {
            let mut args = args();
            args.code = Some(code.to_owned());
            assert_eq!(wanted_replicas(disks, &args), Ok(replicas));
        }
        assert!(shape(2, None, None).unwrap_err().contains("--replicas 1"));
        assert_eq!(shape(2, None, Some(1)), Ok((1, 1, true)));
        assert_eq!(shape(5, None, Some(5)), Ok((1, 5, true)));
        assert_eq!(shape(3, Some(1), Some(1)), Ok((1, 1, true)));
        assert_eq!(shape(1, Some(3), None), Ok((3, 3, false)));
        assert_eq!(shape(1, Some(5), Some(1)), Ok((5, 1, false)));
        assert_eq!(shape(1, None, Some(3)), Ok((3, 3, false)));
        assert!(shape(2, None, Some(3)).unwrap_err().contains("3 disks"));
        assert!(
            shape(2, Some(3), None)
                .unwrap_err()
                .contains("leave it out")
        );
        let twice = [
            PathBuf::from("/a"),
            PathBuf::from("/b"),
            PathBuf::from("/a"),
        ];
        let refusal = ClusterShape::of(&twice, &args()).unwrap_err().message;
        assert!(refusal.contains("/a twice"), "{refusal}");
        let twice = [PathBuf::from("a"), PathBuf::from("./a")];
        assert!(ClusterShape::of(&twice, &args()).is_err());
    }

    #[test]
    fn a_refused_number_of_replicas_says_how_to_change_it() {
        let folder = tempfile::tempdir().unwrap();
        let folders = [folder.path().to_owned()];
        let first = load_or_create(&folders, &args(), &Environment::os()).unwrap();
        let wanting = |replicas| ServerArgs {
            replicas: Some(replicas),
            ..args()
        };
        let cluster = first.cluster_id(folder.path()).unwrap();
        let layouts = LayoutStore::open(folder.path(), cluster).unwrap();
        let layout = crate::server::spare::tests::layout(cluster);
        layouts.adopt(layout).unwrap();
        let refusal = check(&folders, &wanting(3)).unwrap_err().message;
        assert!(refusal.contains("layout apply --replicas 3"), "{refusal}");
        // The original number of replicas is accepted too, because a settings file may still hold it.
        let grown = |wanted| same_replicas(folder.path(), Some(wanted), 1, 3);
        assert!(grown(3).is_ok() && grown(1).is_ok());
        let refusal = grown(5).unwrap_err().message;
        assert!(refusal.contains("has 3 replicas"), "{refusal}");
    }

    #[test]
    fn only_the_ids_of_a_failed_first_start_count() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        let one = [at("a")];
        let three = [at("a"), at("b"), at("c")];
        crate::folder::open(&at("a")).unwrap();
        let environment = Environment::os();
        let make = |folders: &[PathBuf]| load_or_create(folders, &args(), &environment).unwrap();
        let first = make(&one);
        let second = make(&three);
        assert_eq!((first.replicas, second.replicas), (1, 3));
        assert_eq!(
            (&first.cluster, &first.nodes),
            (&second.cluster, &second.nodes)
        );
        assert_eq!(make(&one), first);
        let cluster = first.cluster_id(&at("a")).unwrap();
        let layouts = LayoutStore::open(&at("a"), cluster).unwrap();
        let layout = crate::server::spare::tests::layout(cluster);
        layouts.adopt(layout).unwrap();
        assert_eq!(make(&three), first);
    }

    #[test]
    fn a_cluster_that_nobody_can_join_is_refused_before_it_is_made() {
        let folder = tempfile::tempdir().unwrap();
        let folders = [folder.path().to_owned()];
        let refusal = |nodes, replicas, advertise: &str| {
            let args = ServerArgs {
                nodes,
                replicas,
                node_listen: advertise.is_empty().then(|| "127.0.0.1:1".parse().unwrap()),
                advertise: (!advertise.is_empty()).then(|| advertise.to_owned()),
                ..args()
            };
            let refused = load_or_create(&folders, &args, &Environment::os());
            refused.unwrap_err().message
        };
        assert!(refusal(None, Some(3), "").contains("leave out --replicas, or --node-listen"));
        assert!(refusal(Some(3), None, "h:1").contains("leave out --nodes, or --advertise"));
        assert!(!folder.path().join("server.json").exists());
        load_or_create(&folders, &demonstration(), &Environment::os()).unwrap();
        std::fs::create_dir_all(folder.path().join("node-1/disk1")).unwrap();
        assert!(refusal(None, None, "").contains("leave out --node-listen"));
    }

    #[test]
    fn a_folder_of_an_earlier_build_keeps_its_nodes() {
        let folder = tempfile::tempdir().unwrap();
        let before =
            br#"{"cluster": "c", "nodes": ["a", "b", "c"], "replicas": 3, "partitions": 256}"#;
        let path = folder.path().join("server.json");
        ringfort_control::file::write_durably(&path, before, Secrecy::Plain).unwrap();
        std::fs::create_dir_all(folder.path().join("node-1/disk1")).unwrap();
        let found =
            load_or_create(&[folder.path().to_owned()], &args(), &Environment::os()).unwrap();
        assert_eq!((found.nodes.len(), found.is_store), (3, false));
        assert_eq!(disks_of(folder.path()).unwrap().len(), 3);
    }

    #[test]
    fn impossible_sizes_leave_the_folder_as_it_was() {
        let folder = tempfile::tempdir().unwrap();
        let folders = [folder.path().to_owned()];
        let impossible = ServerArgs {
            nodes: Some(2),
            replicas: Some(3),
            ..args()
        };
        assert!(load_or_create(&folders, &impossible, &Environment::os()).is_err());
        assert!(load_or_create(&folders, &args(), &Environment::os()).is_ok());
    }
}
