//! A process records its admin port in its folder, so that commands and health checks need only `--data` to reach it.

use crate::failure::Failure;
use crate::folder;
use crate::listen::has_dual_stack;
use crate::listen::tls::Tls;
use crate::settings::absolute;
use ringfort_control::file::{self, Secrecy};
use ringfort_tls::Trust;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::TcpListener;

pub(crate) const FILE: &str = "admin-endpoint.json";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// How to reach a process from its own machine.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdminEndpoint {
    address: SocketAddr,
    /// The files of the certificates that it presents; none without TLS.
    certificates: Vec<PathBuf>,
}

#[cfg(test)]
ringfort_pins::pin_json!(AdminEndpoint);

/// Records where the process listens. A process starts even if this fails, as it may on a full disk.
pub(crate) fn record(data: &Path, listener: &TcpListener, tls: Option<&Tls>) {
    let written = AdminEndpoint::new(listener, tls)
        .and_then(|endpoint| folder::write_json(&data.join(FILE), &endpoint, Secrecy::Plain));
    if let Err(error) = written {
        tracing::warn!(%error, "cannot record the admin port: commands may need --admin-endpoint");
    }
}

impl AdminEndpoint {
    fn new(listener: &TcpListener, tls: Option<&Tls>) -> Result<Self, Failure> {
        let mut address = listener.local_addr().map_err(Failure::failed)?;
        match address.ip() {
            IpAddr::V4(ip) if ip.is_unspecified() => address.set_ip(Ipv4Addr::LOCALHOST.into()),
            // A container often has no IPv6 address, not even ::1.
            IpAddr::V6(ip) if ip.is_unspecified() && has_dual_stack() => {
                address.set_ip(Ipv4Addr::LOCALHOST.into())
            }
            IpAddr::V6(ip) if ip.is_unspecified() => address.set_ip(Ipv6Addr::LOCALHOST.into()),
            _ => {}
        }
        let files = tls.into_iter().flat_map(Tls::certificate_files);
        let certificates = files.map(absolute).collect::<Result<_, _>>()?;
        Ok(Self {
            address,
            certificates,
        })
    }

    /// What the folder's process has last recorded.
    pub fn recorded(data: &Path) -> Result<Option<Self>, Failure> {
        folder::read_json(&data.join(FILE))
    }

    /// The endpoint of the folder's process. `None` if it has recorded none, or if only `fallback` answers: the folder of a
    /// stopped process, or a copy, can still supply the token for another process.
    pub fn of_folder(data: &Path, fallback: SocketAddr) -> Option<Self> {
        let recorded = Self::recorded(data)
            .inspect_err(|error| tracing::debug!(%error, "using the default admin endpoint"))
            .ok()??;
        let answers = |address| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok();
        (recorded.address == fallback || answers(recorded.address) || !answers(fallback))
            .then_some(recorded)
    }

    /// As `--admin-endpoint` would give it.
    pub fn url(&self) -> String {
        let scheme = if self.certificates.is_empty() {
            "http"
        } else {
            "https"
        };
        format!("{scheme}://{}", self.address)
    }

    /// Trusts the process's own certificates, which rarely name the address that it listens on.
    pub fn trust(&self) -> Result<Trust, Failure> {
        let mut pem = Vec::new();
        for path in &self.certificates {
            pem.extend(
                file::read(path)
                    .map_err(Failure::start)?
                    .unwrap_or_default(),
            );
            pem.push(b'\n');
        }
        Trust::pinned(&pem).map_err(|unfit| {
            Failure::failed(format!(
                "the --tls-cert of the process {unfit}. Repair it, or give --admin-endpoint"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_folders_own_process_is_asked_while_it_runs() {
        let folder = tempfile::tempdir().unwrap();
        let own = TcpListener::bind("127.0.0.2:0").await.unwrap();
        let other = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let found = || AdminEndpoint::of_folder(folder.path(), other.local_addr().unwrap());
        assert_eq!(found(), None);
        record(folder.path(), &own, None);
        assert_eq!(
            found().unwrap().url(),
            format!("http://{}", own.local_addr().unwrap())
        );
        drop(own);
        assert_eq!(found(), None);
    }
}
