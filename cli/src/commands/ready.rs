//! `ringfort ready`: a health check that needs no token.

use crate::commands::output::success_if;
use crate::failure::Failure;
use crate::settings::whole_folders;
use clap::Args;
use hyper::body::Bytes;
use ringfort_http_client::{HttpClient as _, Limits, PooledClient, Proxies};
use ringfort_server::folder::admin_endpoint::AdminEndpoint;
use ringfort_server::listen::PROGRESS_HEADER;
use ringfort_server::server::{DEFAULT_DATA, folder_for_commands};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

const LIMITS: Limits = Limits {
    timeout: Duration::from_secs(5),
    body_bytes_max: 64 << 10,
};

#[derive(Args)]
pub(crate) struct ReadyArgs {
    /// The data folder of the process [default: ./ringfort-data]
    #[arg(long, env = "RINGFORT_DATA", value_delimiter = ',')]
    data: Vec<PathBuf>,
    /// Also pass while the takeover of MinIO's volume makes progress. For checks that kill a failing container
    #[arg(long)]
    or_progress: bool,
}

pub(crate) async fn run(args: ReadyArgs) -> Result<ExitCode, Failure> {
    let data =
        folder_for_commands(&whole_folders(&args.data)).unwrap_or_else(|| DEFAULT_DATA.into());
    let endpoint = AdminEndpoint::recorded(&data)?
        .ok_or_else(|| Failure::failed(format!("no process has started in {}", data.display())))?;
    let url = format!("{}/health/ready", endpoint.url());
    let trust = url
        .starts_with("https:")
        .then(|| endpoint.trust())
        .transpose()?;
    let request = hyper::Request::get(&url)
        .body(Bytes::new())
        .map_err(Failure::failed)?;
    let answer = PooledClient::new(trust, Proxies::Never)
        .send(request, LIMITS)
        .await;
    let answer = answer.map_err(|error| Failure::failed(format!("{url}: {error}")))?;
    outln!("{}", String::from_utf8_lossy(answer.body()).trim_end());
    let is_advancing = args.or_progress && answer.headers().contains_key(PROGRESS_HEADER);
    Ok(success_if(answer.status().is_success() || is_advancing))
}

/// Whether a process has started in the folder that this command asks when it has no flags.
pub(crate) fn has_local_server() -> bool {
    let named = std::env::var("RINGFORT_DATA").unwrap_or_else(|_| DEFAULT_DATA.to_owned());
    let named: Vec<_> = named.split(',').map(PathBuf::from).collect();
    let data = folder_for_commands(&whole_folders(&named));
    data.is_some_and(|it| !matches!(AdminEndpoint::recorded(&it), Ok(None)))
}
