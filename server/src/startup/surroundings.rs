//! Reports on what lies around a process: its S3 port, its certificates, its clock, its folders and its processors.

use super::processors::{CpuPressure, CpuTimes};
use super::{Parts, Process};
use crate::listen::tls::CLOCK_SET_MIN_S;
use crate::machine::MACHINE;
use ringfort_coordinator::JOB_REPORT_EVERY;
use ringfort_gateway::probe::{PortCheck, ask};
use ringfort_jobs::report;
use ringfort_os::reserve;
use ringfort_tls::{Lifetime, Pair, Served};
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::link::Pulse;
use rustix::fs::{StatVfsMountFlags, statvfs};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::Instant;

/// What a process needs to replace its own files.
const FREE_BYTES_MIN: u64 = 2 << 20;
const FREE_INODES_MIN: u64 = 4;

/// What the last look at the machine has found.
#[derive(Default)]
struct MachineState {
    folder_error: Option<String>,
    is_short_of_cpu: bool,
}

pub(super) fn watch(process: &Process, parts: &Parts) {
    let (coordinator, tls) = (parts.gateway.coordinator(), process.certificates.clone());
    let clock = process.plan.environment.clone();
    if let Some(s3) = &process.s3 {
        let (address, tls, clock) = (s3.address(), tls.clone(), clock.clone());
        let port: PortCheck =
            Arc::new(move || Box::pin(ask_port(address, tls.clone(), clock.now_ms() / 1_000)));
        parts.gateway.start_probe(port, &process.stops);
    }
    let mut folders = vec![process.plan.data.clone()];
    folders.extend(parts.nodes.iter().flat_map(|it| it.folders()).cloned());
    let (found, latest) = watch::channel(MachineState::default());
    let pulse = Pulse::new(clock.now_ms());
    let job = move || watch_machine(folders.clone(), found.clone(), pulse);
    coordinator
        .jobs()
        .spawn("watch-folders", &process.stops, job);
    coordinator.add_reporter(move |report| {
        let now_s = clock.now_ms() / 1_000;
        let pairs = tls.iter().flat_map(|it| it.pairs());
        let ending = pairs.filter(|it| it.lifetime(now_s) != Lifetime::Good);
        report.certificate = ending
            .map(|it| (is_valid(&it, now_s), it.not_after_s()))
            .min();
        report.is_clock_unset = now_s < CLOCK_SET_MIN_S;
        let latest = latest.borrow();
        report.folder_error.clone_from(&latest.folder_error);
        if latest.is_short_of_cpu {
            report.mark_short_of_cpu();
        }
    });
}

fn is_valid(pair: &Pair, now_s: u64) -> bool {
    matches!(pair.lifetime(now_s), Lifetime::Good | Lifetime::EndsSoon)
}

async fn ask_port(address: SocketAddr, tls: Option<Arc<Served>>, now_s: u64) -> io::Result<()> {
    // A container may listen on both families, and have no IPv6 address.
    let hosts: [IpAddr; 2] = [Ipv6Addr::LOCALHOST.into(), Ipv4Addr::LOCALHOST.into()];
    let loopback = hosts.map(|host| SocketAddr::new(host, address.port()));
    let stream = match address.ip().is_unspecified() {
        true => TcpStream::connect(&loopback[usize::from(address.is_ipv4())..]).await?,
        false => TcpStream::connect(address).await?,
    };
    let Some(tls) = tls else {
        return ask(stream).await;
    };
    if !tls.pairs().iter().any(|it| is_valid(it, now_s)) {
        return Err(io::Error::other("it has no valid certificate"));
    }
    let trust = tls.trust().map_err(|it| io::Error::other(it.to_string()))?;
    ask(trust.connect("localhost", stream).await?).await
}

async fn watch_machine(folders: Vec<PathBuf>, found: watch::Sender<MachineState>, pulse: Pulse) {
    let began = Instant::now();
    let cores = u32::try_from(MACHINE.cores).unwrap_or(1);
    let mut pressure = CpuPressure::default();
    loop {
        let folders = folders.clone();
        let looked = spawn_blocking(move || (folder_error(&folders), CpuTimes::read())).await;
        let (folder_error, times) = looked.unwrap_or_else(|it| (Some(it.to_string()), None));
        found.send_replace(MachineState {
            folder_error,
            is_short_of_cpu: times.is_some_and(|it| pressure.observe(began.elapsed(), it, cores)),
        });
        report::pass_finished();
        pulse.wait(JOB_REPORT_EVERY).await;
    }
}

/// The first folder is the process's own. The others are disks, which report everything but their inodes themselves.
fn folder_error(folders: &[PathBuf]) -> Option<String> {
    folders.iter().enumerate().find_map(|(at, folder)| {
        let reserved_bytes = || reserve::near(folder).map_or(0, |(_, bytes)| bytes);
        let why = match statvfs(folder) {
            // Some file systems count no inodes, or no blocks.
            Ok(it) if it.f_files > 0 && it.f_favail < FREE_INODES_MIN => "has no free inodes",
            _ if at > 0 => return None,
            Ok(it) if it.f_flag.contains(StatVfsMountFlags::RDONLY) => "is read-only",
            Ok(it)
                if it.f_blocks > 0
                    && it.f_bavail.saturating_mul(it.f_frsize)
                        < FREE_BYTES_MIN.saturating_sub(reserved_bytes()) =>
            {
                "is full"
            }
            Ok(_) => return None,
            Err(error) => return Some(format!("{}: {error}", folder.display())),
        };
        Some(format!("the file system of {} {why}", folder.display()))
    })
}
