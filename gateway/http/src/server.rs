//! The gateway's S3 listener: it accepts connections, enforces limits, serves health checks and shuts down gracefully.
//!
//! hyper is set up by hand, without a framework, for exact control over which requests are accepted and when connections close.

mod audit;
mod browser;
mod connection;
mod console;
mod form;
mod framing;
mod guard;
mod header_case;
mod health;
mod interim;
mod minio;
mod outgoing;
mod query;
mod request;
mod site;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
mod tls_handshake;
mod trace;
mod website;

use crate::state::Gateway;
use ringfort_coordinator::Coordinator;
use ringfort_import::run_imports;
use ringfort_lifecycle::{apply_rules, run_queued_transition};
use ringfort_rewrite::{run_clones, run_rewrites};
use ringfort_tiers::run_tiers;
use ringfort_tls::Acceptor;
use ringfort_tls::slots::Slots;
use ringfort_wire::transport::BoxFuture;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

impl Gateway {
    /// Starts all background tasks. They run until `shutdown` turns true.
    pub fn start_background(self: &Arc<Self>, shutdown: &watch::Receiver<bool>) {
        let jobs = self.coordinator().jobs();
        self.start_common_jobs(true, shutdown);

        let catalog = self.catalog().clone();
        jobs.spawn("seal-credentials", shutdown, move || {
            let catalog = catalog.clone();
            async move { catalog.keep_credentials_sealed().await }
        });
        let kms = self.catalog().kms().clone();
        jobs.spawn(ringfort_kms::WATCH_KEYS_JOB, shutdown, move || {
            let kms = kms.clone();
            async move { kms.watch_keys().await }
        });
        let kms = self.catalog().kms().clone();
        jobs.spawn(ringfort_kms::CHECK_KEYS_JOB, shutdown, move || {
            let kms = kms.clone();
            async move { kms.keep_checking().await }
        });
        let catalog = self.catalog().clone();
        let until = shutdown.clone();
        jobs.spawn("watch-access-keys", shutdown, move || {
            let catalog = catalog.clone();
            let until = until.clone();
            async move { catalog.watch_keys(until).await }
        });

        let coordinator = Arc::clone(self.coordinator());
        let until = shutdown.clone();
        jobs.spawn("watch-nodes", shutdown, move || {
            let coordinator = Arc::clone(&coordinator);
            let until = until.clone();
            async move { coordinator.watch_nodes(until).await }
        });

        let objects = self.objects().clone();
        let day = self.config().lifecycle_day;
        let tiers = self.tiers().clone();
        let replicator = self.replicator().clone();
        jobs.spawn("lifecycle", shutdown, move || {
            apply_rules(objects.clone(), tiers.clone(), replicator.clone(), day)
        });
        if let Some(stale) = self.config().stale_uploads {
            let objects = self.objects().clone();
            jobs.spawn("stale-uploads", shutdown, move || {
                ringfort_lifecycle::abort_stale_uploads(objects.clone(), stale)
            });
        }
        let catalog = self.catalog().clone();
        let replicator = self.replicator().clone();
        jobs.spawn("snapshot-schedule", shutdown, move || {
            ringfort_lifecycle::run_snapshot_schedules(catalog.clone(), replicator.clone())
        });

        let feeds = self.objects().feeds().clone();
        jobs.spawn("feed", shutdown, move || feeds.clone().run());
        let objects = self.objects().clone();
        jobs.spawn("rewrite", shutdown, move || run_rewrites(objects.clone()));
        let objects = self.objects().clone();
        jobs.spawn("clones", shutdown, move || run_clones(objects.clone()));
        let tiers = self.tiers().clone();
        jobs.spawn("tiers", shutdown, move || {
            run_tiers(tiers.clone(), run_queued_transition)
        });

        let catalog = self.catalog().clone();
        let objects = self.objects().clone();
        let client = self.config().source_client.clone();
        let people = Arc::clone(&self.identities().people);
        jobs.spawn("import", shutdown, move || {
            let people = Arc::clone(&people);
            run_imports(catalog.clone(), objects.clone(), client.clone(), people)
        });
        let damage = self.damage().clone();
        jobs.spawn("verify", shutdown, move || {
            damage.clone().verify_on_schedule()
        });

        let replicator = self.replicator().clone();
        let consumer = Arc::new(replicator.clone());
        self.objects().feeds().register(consumer);
        jobs.spawn("replication", shutdown, move || replicator.clone().run());
        let sites = self.sites().clone();
        jobs.spawn("site", shutdown, move || sites.clone().run());

        let people = Arc::clone(&self.identities().people);
        if people.ldap().is_some() {
            jobs.spawn(ringfort_access::people::CHECK_JOB, shutdown, move || {
                Arc::clone(&people).run_checks()
            });
        }
    }

    /// Starts the jobs that every process needs, even one that serves no S3. They keep the store's protections, report
    /// traces, answer questions about the audit log, record damage and the use of keys, finalise snapshots, and renew the Vault
    /// token if there is one. Every process needs the snapshot job, because any node's admin API can take a snapshot.
    pub fn start_common_jobs(&self, serves_s3: bool, shutdown: &watch::Receiver<bool>) {
        let jobs = self.coordinator().jobs();
        let catalog = self.catalog().clone();
        jobs.spawn(
            ringfort_jobs::report::PROTECTIONS_JOB,
            shutdown,
            move || {
                let catalog = catalog.clone();
                async move { catalog.keep_protections(serves_s3).await }
            },
        );
        let damage = self.damage().clone();
        let catalog = self.catalog().clone();
        jobs.spawn("record-use", shutdown, move || {
            catalog.clone().keep_saving_sightings()
        });
        let audit_log = self.catalog().audit_log().clone();
        let coordinator = Coordinator::clone(self.coordinator());
        jobs.spawn("trace", shutdown, move || {
            let answers = audit_log.clone().keep_answering(coordinator.clone());
            let traces = coordinator.clone().report_traces();
            async { futures_util::future::join(traces, answers).await.0 }
        });
        jobs.spawn("record-damage", shutdown, move || {
            damage.clone().record_damage()
        });
        let catalog = self.catalog().clone();
        jobs.spawn("finalize-snapshots", shutdown, move || {
            let catalog = catalog.clone();
            async move { catalog.keep_snapshots_final().await }
        });
        if self.config().kms.vault.is_some() {
            let kms = self.catalog().kms().clone();
            jobs.spawn(ringfort_kms::RENEW_TOKEN_JOB, shutdown, move || {
                let kms = kms.clone();
                async move { kms.keep_token_alive().await }
            });
        }
    }

    /// Serves S3 and the health paths until `shutdown` turns true. Then `/health/ready` fails, and shortly afterwards new
    /// connections are refused; requests in progress get the configured grace period. With `tls`, only TLS connections are
    /// served.
    ///
    /// The future is boxed so that the S3 handlers are compiled once, in this crate, and not in each program that calls this
    /// function.
    pub fn serve(
        self: Arc<Self>,
        listener: TcpListener,
        tls: Option<Acceptor>,
        shutdown: watch::Receiver<bool>,
    ) -> BoxFuture<()> {
        Box::pin(self.run_listener(listener, tls, shutdown))
    }

    async fn run_listener(
        self: Arc<Self>,
        listener: TcpListener,
        tls: Option<Acceptor>,
        mut shutdown: watch::Receiver<bool>,
    ) {
        let closing = watch::Sender::new(false);
        let mut tasks = JoinSet::new();
        let drained = async {
            // A dropped sender also means that the process is ending.
            let _ = shutdown.wait_for(|is_over| *is_over).await;
            self.begin_drain();
            tokio::time::sleep(self.config().drain_delay).await;
        };
        tokio::select! {
            () = drained => {}
            () = self.accept_all(&listener, tls.as_ref(), &closing, &mut tasks) => {}
        }

        drop(listener);
        closing.send_replace(true);
        let ended = async { while tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(self.config().shutdown_grace, ended)
            .await
            .is_err()
        {
            tracing::warn!(grace = ?self.config().shutdown_grace, "some requests did not finish within the drain timeout");
        }
    }

    /// Serves one connection that did not come from a listener. Returns when the connection ends. If `shutdown` turns true,
    /// finishes the current request and then returns.
    pub async fn serve_connection<S>(self: Arc<Self>, stream: S, shutdown: watch::Receiver<bool>)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        connection::serve(self, stream, None, shutdown).await;
    }

    /// Accepts connections forever. At the connection limit, a newly accepted connection waits for a free slot. Cancelling this
    /// future closes that waiting connection.
    async fn accept_all(
        self: &Arc<Self>,
        listener: &TcpListener,
        tls: Option<&Acceptor>,
        closing: &watch::Sender<bool>,
        tasks: &mut JoinSet<()>,
    ) {
        let slots = Slots::new(self.config().connections_max);
        loop {
            // Reap finished tasks here, or they would pile up until shutdown.
            while tasks.try_join_next().is_some() {}
            let Some((stream, peer)) = accept(listener).await else {
                continue;
            };
            let slot = slots.take().await;
            let gateway = Arc::clone(self);
            let until = closing.subscribe();
            let accepted = tls_handshake::AcceptedConnection { stream, peer, slot };
            tasks.spawn(accepted.serve(gateway, tls.cloned(), until));
        }
    }
}

/// Accepts the next connection. Returns `None` after an error.
async fn accept(listener: &TcpListener) -> Option<(TcpStream, SocketAddr)> {
    match listener.accept().await {
        Ok((stream, peer)) => {
            // Small responses must not wait for a delayed TCP acknowledgement. If this call fails, it only costs speed.
            let _ = stream.set_nodelay(true);
            Some((stream, peer))
        }
        Err(error) => {
            // Either file descriptors have run out, or the client is already gone. Pause, so that the first case does not spin a
            // core.
            tracing::warn!(%error, "cannot accept a connection");
            tokio::time::sleep(Duration::from_millis(20)).await;
            None
        }
    }
}
