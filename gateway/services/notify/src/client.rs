//! Makes the client of a target.

use crate::Notifier;
use crate::definition::{StoredTarget, to_config, trust};
use ringfort_admin_api::target::{MessageFormat, TargetDefinition};
use ringfort_catalog::{DefinitionError, DefinitionKind as _};
use ringfort_http_client::{HttpClient, PooledClient, Proxies};
use ringfort_s3::event::Dialect;
use ringfort_s3::notification::NotificationRule;
use ringfort_targets::{Target, TargetConfig};
use ringfort_wire::task::boxed;
use std::sync::Arc;

/// The HTTP client for webhooks. By default each target gets its own, with its certificate authorities.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("WebhookClient {{ .. }}")]
pub struct WebhookClient(pub Option<Arc<dyn HttpClient>>);

/// A target's connection, and what it expects.
pub struct TargetClient {
    pub(crate) target: Target,
    format: MessageFormat,
    skips_test: bool,
}

/// The dialect of a rule for a target of this format.
pub fn dialect_of(format: MessageFormat, rule: &NotificationRule) -> Dialect {
    match format {
        MessageFormat::Auto => rule.dialect(),
        MessageFormat::Aws => Dialect::Aws,
        MessageFormat::Minio => Dialect::Minio,
    }
}

impl TargetClient {
    /// The dialect of a rule for this target.
    pub fn dialect_of(&self, rule: &NotificationRule) -> Dialect {
        dialect_of(self.format, rule)
    }

    /// Whether it gets a test event when this rule is set. Receivers that were written for MinIO know none.
    pub fn is_tested_for(&self, rule: &NotificationRule) -> bool {
        !self.skips_test && self.dialect_of(rule) == Dialect::Aws
    }
}

impl Notifier {
    /// The client for a target as it is defined now, if `account` may use it.
    #[boxed]
    pub async fn client_for(
        &self,
        account: &str,
        name: &str,
    ) -> Result<Arc<TargetClient>, DefinitionError> {
        let connect = |_, target: StoredTarget| self.connect(&target.0);
        let client = self
            .clients
            .current(self.definitions(), name, Some(account), connect);
        client.await
    }

    /// A client that shares nothing with the others.
    pub(crate) fn connect(&self, to: &TargetDefinition) -> Result<TargetClient, DefinitionError> {
        self.connect_with(to, to_config(to).map_err(DefinitionError::Invalid)?)
    }

    pub(crate) fn connect_with(
        &self,
        definition: &TargetDefinition,
        config: TargetConfig,
    ) -> Result<TargetClient, DefinitionError> {
        // Without a `Trust` of its own, the pool follows changes to the machine's authorities.
        let trust = definition.ca_pem.as_ref().map(|_| trust(definition));
        let trust = trust.transpose().map_err(DefinitionError::Invalid)?;
        let http = self.webhook_client.0.clone();
        let http =
            http.unwrap_or_else(|| Arc::new(PooledClient::new(trust, Proxies::FromEnvironment)));
        Ok(TargetClient {
            target: Target::new(config, http),
            format: definition.format.unwrap_or_default(),
            skips_test: definition.skip_test,
        })
    }
}
