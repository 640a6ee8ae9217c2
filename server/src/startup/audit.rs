//! Connects the audit log to its targets.

use super::{Parts, Plan, Process};
use crate::settings::minio_variables::MinioVariables;
use ringfort_admin_api::target::TargetDefinition;
use ringfort_catalog::audit::{AUDIT_SINK, AuditRecord};
use ringfort_doctor::AUDIT_JOB;
use ringfort_gateway::config::AuditTarget;
use tokio::time::{Duration, Instant, sleep};

impl Plan {
    /// Adds the audit webhooks that MinIO's variables enable. Mistakes must not stop an upgraded store, so `doctor` reports them.
    pub(crate) fn add_webhooks(&mut self, variables: &mut MinioVariables) {
        for suffix in variables.suffixes("MINIO_AUDIT_WEBHOOK_ENABLE") {
            let name = |part| format!("MINIO_AUDIT_WEBHOOK_{part}{suffix}");
            let switch = variables.take_switch(&name("ENABLE"));
            let switch = switch.inspect_err(|error| tracing::warn!("{error}"));
            if switch.unwrap_or(false) {
                let definition = TargetDefinition {
                    url: variables.take(&name("ENDPOINT")).unwrap_or_default(),
                    token: variables.take(&name("AUTH_TOKEN")),
                    // MinIO's receivers check no signature.
                    signing_secret: Some(hex::encode(self.environment.random_id())),
                    ..TargetDefinition::default()
                };
                let target = AuditTarget::new(name("ENDPOINT"), Some(definition));
                self.audit_targets.push(target);
            }
        }
    }
}

impl Process {
    pub(super) fn start_audit_log(&self, parts: &Parts) {
        let targets = self.plan.audit_targets.clone();
        let environment = self.plan.environment.clone();
        let sink = move |mut record: AuditRecord| {
            let id = hex::encode(environment.random_id());
            record["id"] = id.as_str().into();
            record["timestamp"] = ringfort_s3::time::iso8601(environment.now_ms()).into();
            let record = record.to_string();
            targets.iter().for_each(|target| target.push(&id, &record));
        };
        for target in self.plan.audit_targets.iter().cloned() {
            AUDIT_SINK.get_or_init(|| Box::new(sink.clone()));
            let jobs = parts.gateway.coordinator().jobs();
            let notifier = parts.gateway.notifier().clone();
            let jobs = jobs.for_subject(target.name.clone());
            let send = move || notifier.clone().send_audit_log(target.clone());
            jobs.spawn(AUDIT_JOB, &self.stops, send);
        }
    }

    pub(super) async fn flush_audit_log(&self) {
        let began = Instant::now();
        for target in &self.plan.audit_targets {
            while target.unsent_bytes() > 0 && began.elapsed().as_secs() < 5 {
                sleep(Duration::from_millis(50)).await;
            }
            if let bytes @ 1.. = target.unsent_bytes() {
                tracing::error!(to = target.name, bytes, "unsent audit records are lost");
            }
        }
    }
}
