//! What every program says that drives clients against a running cluster.

use super::cluster::{AccessKey, Cluster};
use super::reach::OverTcp;
use clap::Args;
use ringfort_wire::environment::Environment;
use std::sync::Arc;

/// Where the cluster is, who asks, and what a seed decides.
#[derive(Clone, Debug, Args)]
pub struct ClientOptions {
    /// Gateways, as `host:port`, separated by commas.
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:9000")]
    pub endpoint: Vec<String>,
    /// The access key id.
    #[arg(long, env = "RINGFORT_ACCESS_KEY")]
    pub access_key: String,
    /// Its secret.
    #[arg(long, env = "RINGFORT_SECRET_KEY", hide_env_values = true)]
    pub secret_key: String,
    /// Drawn anew by default.
    #[arg(long)]
    pub seed: Option<u64>,
    /// How many ask at once.
    #[arg(long, default_value_t = 8)]
    pub clients: u32,
}

impl ClientOptions {
    /// The cluster, and the seed, which is printed.
    #[must_use]
    pub fn begin(&self) -> (Cluster, u64) {
        let environment = Environment::os();
        let drawn = || environment.random_below(1 << 32);
        let seed = self.seed.unwrap_or_else(drawn);
        println!("seed {seed}");
        let access = AccessKey {
            id: self.access_key.clone(),
            secret: self.secret_key.clone(),
        };
        let reach = Arc::new(OverTcp(self.endpoint.clone()));
        (Cluster::new(reach, access, environment), seed)
    }
}
