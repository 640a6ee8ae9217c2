//! The validated settings that the start-up sequence needs.

use crate::drain::DrainOptions;
use crate::failure::Failure;
use crate::input::setup_file::LoadedSetup;
use crate::listen::admin_api::AdminApi;
use crate::listen::tls::TlsSettings;
use crate::machine::MACHINE;
use crate::settings::gateway::GatewayFlags;
use crate::settings::kms;
use crate::settings::protections::{self, Remembered};
use ringfort_coordinator::CoordinatorOptions;
use ringfort_gateway::config::{AuditTarget, GatewayConfig};
use ringfort_wire::environment::Environment;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

/// What a command asks of the sequence.
pub(crate) struct Plan {
    /// The folder with the process's own files.
    pub(crate) data: PathBuf,
    /// Where S3 is served, with the flag that says so.
    pub(crate) s3_listen: Option<(&'static str, SocketAddr)>,
    pub(crate) admin_listen: SocketAddr,
    pub(crate) environment: Environment,
    pub(crate) gateway: GatewayConfig,
    pub(crate) coordinator: CoordinatorOptions,
    /// Whether the start reads MinIO's volume.
    pub(crate) has_takeover: bool,
    /// Whether the process ends instead of serving.
    pub(super) is_one_off: bool,
    /// The file of `--setup`.
    pub(super) setup: Option<Arc<LoadedSetup>>,
    pub(crate) admin: AdminApi,
    pub(super) tls: TlsSettings,
    pub(super) flags: GatewayFlags,
    pub(super) remembered: Remembered,
    pub(super) audit_targets: Vec<Arc<AuditTarget>>,
    pub(super) drain: DrainOptions,
}

impl Plan {
    /// Validates the settings that every kind of process takes: the `given` ones, those that `data` remembers, and `defaults`.
    pub(crate) fn new(
        data: PathBuf,
        s3_listen: Option<(&'static str, SocketAddr)>,
        admin_listen: SocketAddr,
        (given, defaults): (&GatewayFlags, &GatewayFlags),
        drain: DrainOptions,
    ) -> Result<Self, Failure> {
        let (remembered, flags) = Remembered::recall(&data, given, defaults)?;
        let flags = protections::without_turned_off(&flags)?;
        let mut gateway = flags.config(drain)?;
        protections::add_stated(given, &mut gateway.protections)?;
        let audit = flags.audit_target.clone();
        Ok(Self {
            audit_targets: Vec::from_iter(audit.map(|it| AuditTarget::new(it, None))),
            data,
            s3_listen,
            admin_listen,
            environment: Environment::os(),
            gateway,
            setup: super::setup::load(&flags)?,
            admin: AdminApi::new(&flags)?,
            coordinator: flags.coordinator_options()?,
            tls: flags
                .tls()
                .map_err(|it| remembered.explain_tls(given, it))?,
            has_takeover: false,
            is_one_off: false,
            flags,
            remembered,
            drain,
        })
    }

    /// Makes the process end once it has started. It takes none of the server's HTTP ports, and runs no jobs on objects.
    pub(crate) fn make_one_off(&mut self) {
        self.is_one_off = true;
        self.s3_listen = None;
        self.admin_listen = crate::listen::or_loopback(None, 0);
        self.setup = None;
    }

    /// Lowers the limit on connections, so that this many disks still have the open files that they need.
    pub(crate) fn fit_open_files(&mut self, disks: usize) {
        let ports = 1 + usize::from(self.flags.website_listen.is_some());
        let connections = MACHINE.client_connections(disks) / ports;
        if self.s3_listen.is_some() && connections < self.gateway.connections_max {
            self.gateway.connections_max = connections;
            tracing::warn!(
                files = MACHINE.files,
                connections,
                "the limit on open files allows fewer connections than usual: raise it with `ulimit -n`, or LimitNOFILE under systemd"
            );
        }
    }

    /// Has the log and `doctor` name the secrets that a stolen disk would show in spite of an external master key.
    pub(crate) fn report_secret_files(&mut self) {
        self.admin.set_folder(&self.data);
        if self.gateway.kms.is_external() {
            kms::warn_of_secrets_in(&self.data, self.flags.kms_key_file.as_deref());
        }
    }
}
