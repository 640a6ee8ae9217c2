//! TLS of the S3 and admin listeners: which certificates they present, and reloading them at run time.
//!
//! Files are checked every few seconds. An unusable one prevents a start; later, the certificate that was read before
//! stays in use. A certificate and its key are rarely written together, so only a lasting problem is reported.

use crate::failure::Failure;
use crate::folder;
use crate::settings;
use metrics::{Unit, describe_gauge, gauge};
use parking_lot::Mutex;
use ringfort_admin_api::figures::moment;
use ringfort_control::file::{self, Secrecy};
use ringfort_jobs::{JobRunner, report};
use ringfort_tls::{Acceptor, Lifetime, Pair, Rejected, Served, Unfit, self_signed};
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::environment::Environment;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// When a certificate expires, in seconds since 1970.
const CERTIFICATE_ENDS: &str = "ringfort_tls_certificate_ends_seconds";

/// How often the files are checked.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// The start of 2026. No release is older, so a clock that shows an earlier time is wrong.
pub(crate) const CLOCK_SET_MIN_S: u64 = 1_767_225_600;

/// What the settings say.
pub(crate) struct TlsSettings {
    files: Vec<CertificateFiles>,
    is_self_signed: bool,
}

/// Where a certificate and its key are.
#[derive(Clone, Debug, PartialEq, Eq)]
struct CertificateFiles {
    certificate: PathBuf,
    key: PathBuf,
}

/// The bytes of both, or why they cannot be read.
type PemContents = Result<(Vec<u8>, Vec<u8>), Failure>;

impl TlsSettings {
    /// Settings of which each certificate has its key.
    pub(crate) fn new(
        certificates: &[PathBuf],
        keys: &[PathBuf],
        is_self_signed: Option<bool>,
    ) -> Result<Self, Failure> {
        let is_self_signed = is_self_signed.unwrap_or(false);
        if is_self_signed && !certificates.is_empty() {
            return Err(Failure::usage(
                "give either --tls-cert or --tls-self-signed, not both",
            ));
        }
        let keys = match keys {
            [] => certificates,
            keys if keys.len() == certificates.len() => keys,
            _ => {
                return Err(Failure::usage(format!(
                    "--tls-cert is given {} times and --tls-key {} times: give each certificate its key, in the same order",
                    certificates.len(),
                    keys.len()
                )));
            }
        };
        let files = certificates.iter().zip(keys).map(|(certificate, key)| {
            Ok(CertificateFiles {
                certificate: settings::folder(certificate)?.to_owned(),
                key: settings::folder(key)?.to_owned(),
            })
        });
        Ok(Self {
            files: files.collect::<Result<_, Failure>>()?,
            is_self_signed,
        })
    }

    /// Whether all files can be used.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.files.iter().try_for_each(|files| {
            let contents = files.read();
            files.judge(&contents).map(drop)
        })
    }

    /// Reads the certificates; `None` if TLS is off. A self-signed one is created in the folder, for these names.
    pub(crate) fn open(
        &self,
        data: &Path,
        names: &[String],
        environment: &Environment,
    ) -> Result<Option<Tls>, Failure> {
        let now_s = environment.now_ms() / 1_000;
        let files = match self.is_self_signed {
            true => vec![made(data, names, now_s)?],
            false => self.files.clone(),
        };
        if files.is_empty() {
            return Ok(None);
        }
        let mut pairs = Vec::new();
        let mut watched = Vec::new();
        for files in files {
            let contents = files.read();
            pairs.push(files.judge(&contents)?);
            watched.push(WatchedFiles {
                files,
                tried: contents,
                problem: None,
                rejection: None,
                lifetime: Lifetime::Good,
            });
        }
        let served = Served::new(pairs);
        let mut tls = Tls {
            acceptor: served.acceptor().map_err(Failure::failed)?,
            authority: self.is_self_signed.then(|| authority_path(data)),
            served,
            watched,
        };
        tls.look(now_s);
        Ok(Some(tls))
    }
}

impl CertificateFiles {
    fn read(&self) -> PemContents {
        let read = |path: &Path| {
            let bytes = file::read(path).map_err(Failure::start)?;
            bytes.ok_or_else(|| Failure::usage(format!("there is no file {}", path.display())))
        };
        Ok((read(&self.certificate)?, read(&self.key)?))
    }

    fn judge(&self, contents: &PemContents) -> Result<Pair, Failure> {
        let (certificate, key) = contents.as_ref().map_err(Failure::clone)?;
        let certificate_at = self.certificate.display();
        let key_at = self.key.display();
        Pair::read(certificate, key).map_err(|rejected| {
            Failure::usage(match rejected {
                Rejected::Key(Unfit::OtherKey) => format!(
                    "{key_at} is not the private key of the certificate in {certificate_at}: give each --tls-cert its own \
                     --tls-key, in the same order"
                ),
                Rejected::Key(Unfit::NoKey) if self.certificate == self.key => {
                    format!("{key_at} contains no private key: name the file that does with --tls-key")
                }
                Rejected::Key(unfit) => format!("{key_at} {unfit}"),
                Rejected::Certificates(unfit) => format!("{certificate_at} {unfit}"),
            })
        })
    }
}

/// Files that are in use.
struct WatchedFiles {
    files: CertificateFiles,
    tried: PemContents,
    /// Why they cannot be used, until it is reported.
    problem: Option<Failure>,
    /// Why the files cannot be used, from the report until the files change.
    rejection: Option<String>,
    /// As last reported.
    lifetime: Lifetime,
}

/// The certificates of a process.
pub(crate) struct Tls {
    pub(crate) served: Arc<Served>,
    acceptor: Acceptor,
    /// The file with the certificate that clients must be told to trust. `None` if they should know the issuer already.
    authority: Option<PathBuf>,
    watched: Vec<WatchedFiles>,
}

impl Tls {
    /// For a listener.
    pub(crate) fn acceptor(&self) -> Acceptor {
        self.acceptor.clone()
    }

    /// The certificate that clients have to be given.
    pub(crate) fn authority(&self) -> Option<&Path> {
        self.authority.as_deref()
    }

    /// The files of the certificates in use.
    pub(crate) fn certificate_files(&self) -> impl Iterator<Item = &Path> {
        self.watched
            .iter()
            .map(|watched| watched.files.certificate.as_path())
    }

    /// How a client calls the process at this address, so that the certificate fits.
    pub(crate) fn host(&self, address: IpAddr) -> Option<String> {
        let pairs = self.served.pairs();
        if pairs.iter().any(|pair| pair.addresses().contains(&address)) {
            return None;
        }
        let mut names = pairs.iter().flat_map(|pair| pair.names());
        names.find(|name| !name.starts_with("*.")).cloned()
    }

    /// Uses new certificates as they come, until `stops` turns true.
    pub(crate) fn start_reloading(
        self,
        jobs: &JobRunner,
        environment: Environment,
        stops: &watch::Receiver<bool>,
    ) {
        let tls = Arc::new(Mutex::new(self));
        jobs.spawn("reload-certificates", stops, move || {
            Self::reload(Arc::clone(&tls), environment.clone())
        });
    }

    async fn reload(tls: Arc<Mutex<Self>>, environment: Environment) {
        loop {
            let tls = Arc::clone(&tls);
            let now_s = environment.now_ms() / 1_000;
            let checked = spawn_blocking(move || {
                let mut tls = tls.lock();
                tls.look(now_s);
                tls.watched.iter().find_map(|it| it.rejection.clone())
            });
            if let Some(why) = checked
                .await
                .unwrap_or_else(|error| Some(error.to_string()))
            {
                report::error(why);
            }
            report::pass_finished();
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    fn look(&mut self, now_s: u64) {
        for (place, watched) in self.watched.iter_mut().enumerate() {
            if let Some(pair) = watched.renewed() {
                tracing::info!(certificate = %watched.files.certificate.display(), "using a new TLS certificate");
                self.served.replace(place, pair);
            }
            if let Some(pair) = self.served.pairs().get(place) {
                watched.report_end(pair, now_s);
            }
        }
    }
}

impl WatchedFiles {
    /// Another certificate than before, if the files have one.
    fn renewed(&mut self) -> Option<Pair> {
        let contents = self.files.read();
        if contents == self.tried {
            if let Some(problem) = self.problem.take() {
                tracing::error!(%problem, "the new TLS certificate cannot be used; the old one stays in use");
                self.rejection = Some(problem.to_string());
            }
            return None;
        }
        self.rejection = None;
        let judged = self.files.judge(&contents);
        self.tried = contents;
        self.problem = judged.as_ref().err().cloned();
        judged.ok()
    }

    fn report_end(&mut self, pair: &Pair, now_s: u64) {
        let certificate = self.files.certificate.display().to_string();
        #[allow(
            clippy::cast_precision_loss,
            reason = "a gauge is a float; seconds since 1970 fit"
        )]
        gauge!(CERTIFICATE_ENDS, "certificate" => certificate.clone())
            .set(pair.not_after_s() as f64);
        let lifetime = pair.lifetime(now_s);
        if lifetime == std::mem::replace(&mut self.lifetime, lifetime) {
            return;
        }
        let end = moment(pair.not_after_s().saturating_mul(1_000));
        match lifetime {
            Lifetime::Good => {}
            Lifetime::EndsSoon => {
                tracing::warn!(certificate, end, "a TLS certificate expires soon: renew it");
            }
            Lifetime::Over => {
                tracing::warn!(
                    certificate,
                    end,
                    "a TLS certificate has expired, and clients reject it: renew it"
                );
            }
            Lifetime::NotBegun => {
                tracing::warn!(
                    certificate,
                    "a TLS certificate is not valid yet, and clients reject it: is the clock right?"
                );
            }
        }
    }
}

/// Where a folder has the authority of a certificate that was made in it.
pub fn authority_path(data: &Path) -> PathBuf {
    data.join("tls").join("ca.crt")
}

/// The self-signed certificate: kept in the folder, and recreated if it has expired or lacks a name.
fn made(data: &Path, names: &[String], now_s: u64) -> Result<CertificateFiles, Failure> {
    let authority = authority_path(data);
    let files = CertificateFiles {
        certificate: authority.with_file_name("server.crt"),
        key: authority.with_file_name("server.key"),
    };
    let is_for = |pair: &Pair, name: &String| match name.parse::<IpAddr>() {
        Ok(address) => pair.addresses().contains(&address),
        Err(_) => pair.names().contains(name),
    };
    let is_good = |pair: &Pair| {
        // A clock that has not been set yet must not replace the authority that clients trust.
        (now_s < CLOCK_SET_MIN_S || matches!(pair.lifetime(now_s), Lifetime::Good))
            && names.iter().all(|name| is_for(pair, name))
    };
    let has_authority = file::read(&authority).map_err(Failure::start)?.is_some();
    if has_authority && files.judge(&files.read()).is_ok_and(|pair| is_good(&pair)) {
        return Ok(files);
    }
    let made = self_signed(names, now_s).map_err(Failure::failed)?;
    file::create_folder(&data.join("tls")).map_err(Failure::start)?;
    let write = |path: &Path, text: &str, secrecy| {
        file::write_durably(path, text.as_bytes(), secrecy).map_err(Failure::failed)
    };
    write(&files.key, &made.key, Secrecy::Secret)?;
    write(&files.certificate, &made.certificate, Secrecy::Plain)?;
    write(&authority, &made.authority, Secrecy::Plain)?;
    tracing::info!(authority = %authority.display(), "created a TLS certificate; clients must trust this authority");
    Ok(files)
}

/// The names that clients on this machine and beside it may use.
pub(crate) fn names(base_domains: &[String], listeners: &[SocketAddr]) -> Vec<String> {
    let mut names = ["localhost", "127.0.0.1", "::1"]
        .map(str::to_owned)
        .to_vec();
    names.extend(folder::host_name());
    let addresses = listeners.iter().map(SocketAddr::ip);
    names.extend(
        addresses
            .filter(|ip| !ip.is_unspecified())
            .map(|ip| ip.to_string()),
    );
    for domain in base_domains {
        let domain = domain.to_ascii_lowercase();
        names.extend([format!("*.{domain}"), domain]);
    }
    names.sort();
    names.dedup();
    names
}

/// Describes the metric of certificates.
pub(crate) fn describe_metrics() {
    describe_gauge!(
        CERTIFICATE_ENDS,
        Unit::Seconds,
        "When the certificate in use expires, in seconds since 1970. Labels: `certificate` (its file)."
    );
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
