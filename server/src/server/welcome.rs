//! What is printed when the server is ready: where it is, and lines to copy.
//!
//! The standard output may be a journal, a container's log or a file that others read: keys are shown to a terminal only, and
//! only if generated here: a user who gave keys has them.

use super::READ_WITHIN;
use super::store::Store;
use crate::folder::{self, RootKey};
use crate::listen::Endpoint;
use crate::output::print_line;
use ringfort_admin_api::capacity::CapacityState;
use ringfort_admin_api::figures::{bytes, quoted};
use ringfort_admin_server::gather_hardware;
use ringfort_coordinator::Coordinator;
use ringfort_ring::layout::{DiskEntry, Layout};
use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::path::Path;
use tokio::time::timeout;

/// How the server has come up.
pub(super) struct StartupSummary<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) data: &'a Path,
    pub(super) region: &'a str,
    /// The first access key; `None` if it was deleted.
    pub(super) key: Option<&'a RootKey>,
    /// Whether the folder keeps the first access key.
    pub(super) has_key_file: bool,
    /// If the disks are too full for uploads: how much must be free on each.
    pub(super) full_below: Option<u64>,
    /// Why signatures cannot be checked yet.
    pub(super) why_unready: Option<String>,
    /// How many replicas each object has, and where.
    pub(super) replicas: Option<String>,
    /// What can fail, if the store has a code.
    pub(super) failures: Option<String>,
}

/// What a store with a code survives. The code alone would suggest too much, because its rows may survive less.
pub(super) async fn failures(coordinator: &Coordinator) -> Option<String> {
    let layout = coordinator
        .layout()
        .filter(|it| it.standard_code().is_some())?;
    Some(
        match timeout(READ_WITHIN, gather_hardware(coordinator)).await {
            Ok(hardware) => {
                let can_fail = CapacityState::on_hardware(&layout, &hardware).weakest();
                format!("while all disks are up: {can_fail}")
            }
            Err(_) => "see `ringfort status`".to_owned(),
        },
    )
}

/// How many replicas of each object a layout has, and where. `store`: that of the process, if it has one.
pub(super) fn replicas(layout: &Layout, store: Option<&Store>) -> String {
    let used = |disk: &&DiskEntry| layout.weight_bytes(disk) > 0;
    let disks = layout.weighted_disks();
    let nodes = layout.disks.iter().filter(used).map(|disk| disk.node);
    let nodes = nodes.collect::<BTreeSet<u16>>().len();
    let replicas = layout.replicas;
    let standard = layout.rows.iter().zip(0..layout.standard_partitions());
    let held = standard.map(|(row, _)| row.deciders().len());
    // The layout's number of replicas changes at once, but copying takes time. So count the replicas that partitions have now.
    let held = held.min().unwrap_or_default();
    let said = match replicas {
        _ if store.is_none() => {
            format!(
                "{replicas} of each object, on {nodes} nodes in this folder: for trying out a cluster. If its disk is lost, so is the data"
            )
        }
        _ if held < usize::from(replicas) => {
            format!("{held} of each object, being raised to {replicas}: see `ringfort status`")
        }
        1 if disks == 1 => "1 of each object, on one disk".to_owned(),
        1 => {
            format!("1 of each object, on one of {disks} disks: if a disk is lost, so is its data")
        }
        _ if nodes >= usize::from(replicas) => {
            format!("{replicas} of each object, on different nodes")
        }
        _ => match store.and_then(Store::shares_a_device) {
            Some(false) => format!("{replicas} of each object, on different disks"),
            Some(true) => format!(
                "{replicas} of each object, but some --data folders are on the same disk and can be lost together"
            ),
            None => format!(
                "{replicas} of each object, in folders that may be on the same disk: the system does not say"
            ),
        },
    };
    let said = match layout.standard_code() {
        Some(code) => {
            format!("{said}\n  erasure code  {code} instead of replicas, for all but small objects")
        }
        None => said,
    };
    match store.map_or(0, |store| store.unused(layout)) {
        0 => said,
        unused if layout.disks.iter().any(|it| layout.is_disk_out(it)) => format!(
            "{said}\n  unused disks  {unused}: `ringfort layout show` lists them. A disk is out, so run `ringfort doctor` first"
        ),
        unused => format!(
            "{said}\n  unused disks  {unused}: `ringfort layout show` lists them, and `ringfort layout apply --use DISK` uses one"
        ),
    }
}

pub(super) fn print_welcome(up: &StartupSummary<'_>) {
    print_line(&welcome(up, std::io::stdout().is_terminal()));
}

/// Testcontainers' module for Rust waits for `API:`, on either output, depending on its version.
pub(super) fn announce_as_minio(endpoint: &Endpoint) {
    let s3 = endpoint.s3.as_deref().unwrap_or_default();
    print_line(&format!("API: {s3}"));
    tracing::info!("API: {s3}");
}

fn welcome(up: &StartupSummary<'_>, is_terminal: bool) -> String {
    let Endpoint {
        s3,
        admin,
        authority,
    } = up.endpoint;
    let s3 = s3.as_deref().unwrap_or_default();
    let region = up.region;
    let data = up.data.display();
    let drawn = up.key.filter(|key| folder::is_drawn(key));
    let shown = drawn.filter(|_| is_terminal);
    let keys = match (up.key, shown) {
        _ if !up.has_key_file => "  access key    not kept in the data folder".to_owned(),
        (None, _) => format!(
            "  access key    the first one was deleted: `ringfort key list --data {data} --admin-endpoint {admin}`"
        ),
        (Some(_), None) => format!(
            "  access key    in {}",
            folder::root_key_path(up.data).display()
        ),
        (_, Some(key)) => format!(
            "  access key    {}\n  secret key    {}",
            key.access_key, key.secret_key
        ),
    };
    let state = match (&up.why_unready, up.full_below) {
        (Some(why), _) => format!("is running, but {why}"),
        (None, Some(least)) => format!(
            "is running, but the disks are full: uploads get 503 until {} are free (--disk-reserve-mib)",
            bytes(least)
        ),
        (None, None) => "is ready".to_owned(),
    };
    let replicas = up.replicas.as_ref();
    let replicas = replicas.map_or_else(String::new, |said| format!("\n  replicas      {said}"));
    let failures = up.failures.as_ref();
    let failures = failures.map_or_else(String::new, |said| format!("\n  failures      {said}"));
    let lines = match drawn {
        Some(key) if is_terminal => lines_to_copy(key, up.endpoint, region),
        Some(_) if up.has_key_file => exports_from_file(up.data, up.endpoint, region),
        _ => String::new(),
    };
    let authority = authority.as_ref().map_or_else(String::new, |authority| {
        format!(
            "\n  certificate   clients have to trust {}",
            authority.display()
        )
    });
    format!(
        "\
Ringfort {release} {state}.

  S3 endpoint   {s3}
{keys}
  region        {region}
  console       {admin}/console/
  admin API     {admin}   (token in {data}/admin-token)
  data          {data}{replicas}{failures}{authority}
{lines}
State of the cluster:  ringfort status --data {data} --admin-endpoint {admin}
",
        release = env!("CARGO_PKG_VERSION"),
    )
}

/// Shell commands that set a client up. `access_key` and `secret_key` are shell words.
fn exports(access_key: &str, secret_key: &str, endpoint: &Endpoint, region: &str) -> String {
    let s3 = quoted(endpoint.s3.as_deref().unwrap_or_default());
    let bundle = endpoint
        .authority
        .as_ref()
        .map_or_else(String::new, |path| {
            format!(" AWS_CA_BUNDLE={}", quoted(&path.to_string_lossy()))
        });
    format!(
        "
Copy for the aws command line:

  export AWS_ACCESS_KEY_ID={access_key}
  export AWS_SECRET_ACCESS_KEY={secret_key}
  export AWS_DEFAULT_REGION={region}
  export AWS_ENDPOINT_URL={s3}{bundle}
"
    )
}

/// The same without the key in them. A generated key has no character that JSON escapes.
fn exports_from_file(data: &Path, endpoint: &Endpoint, region: &str) -> String {
    let file = folder::root_key_path(data);
    let file = quoted(&std::path::absolute(&file).unwrap_or(file).to_string_lossy());
    let read = |field| format!(r#"$(awk -F'"' '/{field}/ {{print $4}}' {file})"#);
    exports(&read("access_key"), &read("secret_key"), endpoint, region)
}

fn lines_to_copy(key: &RootKey, endpoint: &Endpoint, region: &str) -> String {
    let (access_key, secret_key) = (&key.access_key, &key.secret_key);
    let s3 = endpoint.s3.as_deref().unwrap_or_default();
    let verify = endpoint.authority.as_ref();
    let verify = verify.map_or_else(String::new, |path| {
        format!(", verify=\"{}\"", path.display())
    });
    let exports = exports(access_key, secret_key, endpoint, region);
    format!(
        "{exports}  aws s3 mb s3://my-bucket
  aws s3 cp /etc/hosts s3://my-bucket/hosts
  aws s3 ls s3://my-bucket

Copy for boto3:

  import boto3
  s3 = boto3.client(\"s3\", endpoint_url=\"{s3}\", region_name=\"{region}\",
                    aws_access_key_id=\"{access_key}\", aws_secret_access_key=\"{secret_key}\"{verify})
  print(s3.list_buckets()[\"Buckets\"])
"
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::server::{ServerArgs, spare};
    use ringfort_ring::id::{ClusterId, NodeId};
    use ringfort_wire::environment::Environment;
    use std::net::SocketAddr;
    use std::path::PathBuf;

    fn text(key: Option<&RootKey>, is_terminal: bool) -> String {
        let any = SocketAddr::from(([0, 0, 0, 0], 9000));
        let up = StartupSummary {
            endpoint: &Endpoint::new(Some(any), any, None),
            data: Path::new("/d"),
            region: "us-east-1",
            key,
            has_key_file: true,
            full_below: None,
            why_unready: None,
            replicas: None,
            failures: None,
        };
        welcome(&up, is_terminal)
    }

    #[test]
    fn a_server_without_room_is_not_called_ready() {
        let any = SocketAddr::from(([0, 0, 0, 0], 9000));
        let up = StartupSummary {
            endpoint: &Endpoint::new(Some(any), any, None),
            data: Path::new("/d"),
            region: "us-east-1",
            key: None,
            has_key_file: true,
            full_below: Some(1 << 30),
            why_unready: None,
            replicas: Some("1 of each object, on one disk".to_owned()),
            failures: None,
        };
        let text = welcome(&up, false);
        assert!(
            !text.contains("ready") && text.contains("1.0 GiB"),
            "{text}"
        );
        assert!(text.contains("\n  replicas      1 of each"), "{text}");
    }

    #[test]
    fn a_shell_reads_the_key_from_its_file() {
        let data = tempfile::TempDir::with_prefix("it's $here ").unwrap();
        let key = folder::draw_key(&Environment::os());
        let secrecy = ringfort_control::file::Secrecy::Plain;
        folder::write_json(&folder::root_key_path(data.path()), &key, secrecy).unwrap();
        let any = SocketAddr::from(([0, 0, 0, 0], 9000));
        let printed = exports_from_file(data.path(), &Endpoint::new(Some(any), any, None), "r");
        let (_, commands) = printed.split_once("\n\n").unwrap();
        let script = format!("{commands}printenv AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY");
        let run = std::process::Command::new("sh")
            .args(["-c", &script])
            .output();
        let expected = format!("{}\n{}\n", key.access_key, key.secret_key);
        assert_eq!(String::from_utf8(run.unwrap().stdout).unwrap(), expected);
        assert!(text(Some(&key), false).contains("export AWS_SECRET_ACCESS_KEY=$("));
    }

    #[test]
    fn disks_without_data_are_named() {
        let layout = spare::tests::layout(ClusterId::from_u128(7));
        let said = |folders: &[PathBuf]| {
            let args = ServerArgs::default();
            let store =
                Store::open(&folders[0], folders, &args, None, NodeId::from_u128(1)).unwrap();
            replicas(&layout, Some(&store))
        };
        let folders = ["/absent/a", "/absent/b"].map(PathBuf::from);
        assert_eq!(said(&folders[..1]), "1 of each object, on one disk");
        let one_more = said(&folders);
        assert!(one_more.contains("unused disks  1:"), "{one_more}");
    }

    #[test]
    fn a_disk_that_is_out_is_not_offered_for_use() {
        let mut layout = spare::tests::layout(ClusterId::from_u128(7));
        layout.disks[0].standing = ringfort_ring::layout::DiskStanding::Out;
        let args = ServerArgs::default();
        let folders = [PathBuf::from("/absent/a")];
        let store = Store::open(&folders[0], &folders, &args, None, NodeId::from_u128(1)).unwrap();
        let said = replicas(&layout, Some(&store));
        assert!(said.contains("doctor") && !said.contains("--use"), "{said}");
    }

    #[test]
    fn replicas_count_when_they_are_there() {
        let mut layout = spare::tests::layout(ClusterId::from_u128(7));
        layout.replicas = 3;
        let args = ServerArgs::default();
        let folders = [PathBuf::from("/absent/a")];
        let store = Store::open(&folders[0], &folders, &args, None, NodeId::from_u128(1)).unwrap();
        let said = replicas(&layout, Some(&store));
        assert!(
            said.starts_with("1 of each object, being raised to 3"),
            "{said}"
        );
    }

    #[test]
    fn keys_are_shown_to_a_terminal_alone_and_only_those_drawn_here() {
        let drawn = folder::draw_key(&Environment::os());
        assert!(text(Some(&drawn), true).contains(&drawn.secret_key));
        let given = RootKey {
            access_key: "AKIDSOMEBODYS".to_owned(),
            secret_key: "secretofsomebody".to_owned(),
            // As an older release stored it.
            is_given: false,
        };
        let alike = RootKey {
            is_given: true,
            ..drawn.clone()
        };
        for (key, is_terminal) in [
            (&drawn, false),
            (&given, true),
            (&given, false),
            (&alike, true),
        ] {
            let text = text(Some(key), is_terminal);
            assert!(!text.contains(&key.secret_key) && !text.contains(&key.access_key));
            assert!(text.contains("in /d/root-key.json"), "{text}");
        }
        let deleted = text(None, true);
        assert!(
            deleted.contains("deleted") && !deleted.contains("AWS_"),
            "{deleted}"
        );
    }
}
