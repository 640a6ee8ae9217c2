//! A `ringfort server` with one disk, as a child process. Dropping it kills the process.

use crate::client::Client;
use http::Method;
use ringfort_bench::server_cpu::cpu_ms;
use ringfort_bench::sign::Signer;
use serde::Deserialize;
use std::fs::OpenOptions;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

const START_WITHIN: Duration = Duration::from_secs(600);

pub(crate) struct Server {
    binary: PathBuf,
    folder: PathBuf,
    address: String,
    child: Child,
}

#[derive(Deserialize)]
struct RootKey {
    access_key: String,
    secret_key: String,
}

impl Server {
    /// Starts the server, and waits until it answers.
    pub(crate) async fn start(binary: &Path, folder: &Path) -> Result<Self, String> {
        let spawned = Self::spawn(binary, folder);
        let mut server = spawned.map_err(|error| {
            format!(
                "cannot start {}: {error}; check --ringfort",
                binary.display()
            )
        })?;
        let began = Instant::now();
        while let Err(why) = server.ping().await {
            if !matches!(server.child.try_wait(), Ok(None)) || began.elapsed() > START_WITHIN {
                return Err(format!(
                    "the server did not start ({why}); see {}/server.log",
                    folder.display()
                ));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(server)
    }

    fn spawn(binary: &Path, folder: &Path) -> std::io::Result<Self> {
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(folder.join("server.log"))?;
        let child = Command::new(binary)
            .args([
                "server",
                "--listen",
                &address,
                "--admin-listen",
                "127.0.0.1:0",
            ])
            // With days of an hour, the server looks for lifecycle rules every 25 seconds.
            .args(["--lifecycle-day", "1h", "--data"])
            .arg(folder.join("data"))
            .env("RINGFORT_LOG", "info,ringfort::audit=off")
            .env_remove("RINGFORT_ACCESS_KEY")
            .env_remove("RINGFORT_SECRET_KEY")
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(Self {
            binary: binary.to_owned(),
            folder: folder.to_owned(),
            address,
            child,
        })
    }

    async fn ping(&self) -> Result<(), String> {
        self.client()?
            .send(Method::GET, "/", &[], b"")
            .await
            .map(drop)
    }

    /// Kills the server with SIGKILL, and starts it again.
    pub(crate) async fn restart(self) -> Result<Self, String> {
        let (binary, folder) = (self.binary.clone(), self.folder.clone());
        drop(self);
        Self::start(&binary, &folder).await
    }

    pub(crate) fn client(&self) -> Result<Client, String> {
        let file = self.folder.join("data/root-key.json");
        let read =
            || -> std::io::Result<RootKey> { Ok(serde_json::from_slice(&std::fs::read(&file)?)?) };
        let key = read().map_err(|error| format!("{}: {error}", file.display()))?;
        let signer = Signer::new(&key.access_key, &key.secret_key, "us-east-1");
        Ok(Client::new(&self.address, signer))
    }

    pub(crate) fn cpu_ms(&self) -> Result<u64, String> {
        cpu_ms(&[self.child.id()])
    }

    /// Resident memory now and at its peak, in words.
    pub(crate) fn memory(&self) -> Result<String, String> {
        let file = format!("/proc/{}/status", self.child.id());
        let status = std::fs::read_to_string(&file).map_err(|error| format!("{file}: {error}"))?;
        let mib = |name: &str| {
            let value = status.lines().find_map(|line| line.strip_prefix(name));
            let kib = value.and_then(|it| it.split_whitespace().next()?.parse::<u64>().ok());
            kib.map(|kib| kib / 1024)
                .ok_or_else(|| format!("{file} has no {name}"))
        };
        Ok(format!(
            "memory {} MiB, peak {} MiB",
            mib("VmRSS:")?,
            mib("VmHWM:")?
        ))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Err(error) = self.child.kill().and_then(|()| self.child.wait()) {
            eprintln!(
                "cannot stop the server, process {}: {error}",
                self.child.id()
            );
        }
    }
}
