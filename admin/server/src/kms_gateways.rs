//! Whether other processes have the keys that they need, as the status of their jobs tells it.

use crate::AdminState;
use crate::error::ApiError;
use crate::evidence::jobs;
use ringfort_admin_api::jobs::{JobInfo, JobList, ProcessJobs};
use ringfort_admin_api::kms::ProcessKeys;
use ringfort_coordinator::JOB_REPORT_EVERY;
use ringfort_kms::{CHECK_KEYS_JOB, KeyName, RENEW_TOKEN_JOB, Source, WATCH_KEYS_JOB};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Every process that serves S3 has this job.
const GATEWAY_JOB: &str = "seal-credentials";
/// A gateway needs this long at most to notice a new line, and to report it.
const REPORTED_WITHIN: Duration = JOB_REPORT_EVERY.saturating_mul(2);
const ASK_EVERY: Duration = Duration::from_millis(250);

/// What a gateway needs for a new generation.
enum Need {
    /// A key file with this mark.
    Line(String),
    Vault,
}

/// The processes that are not known to meet a need, each with the reason.
#[derive(Debug, Default, PartialEq, Eq)]
struct Shortfall {
    lacking: Vec<String>,
    unchecked: Vec<String>,
}

/// Refuses a rotation whose new generation some gateway could not get. Returns a warning for each that cannot be checked.
pub(crate) async fn check(
    state: &AdminState,
    name: &KeyName,
    source: Option<Source>,
) -> Result<Vec<String>, ApiError> {
    let kms = state.catalog.kms();
    let need = match kms.next_source(name, source).await? {
        Source::BuiltIn => None,
        // If this process's key file lacks the key's line, skip the check: the rotation fails with its own advice.
        Source::File => kms.key_file_mark(name).await?.map(Need::Line),
        Source::Vault => Some(Need::Vault),
    };
    let Some(need) = need else {
        return Ok(Vec::new());
    };
    let deadline = Instant::now() + REPORTED_WITHIN;
    loop {
        let is_last = Instant::now() >= deadline;
        let found = shortfall(&jobs::gather(state).await?, &need);
        if found.lacking.is_empty() {
            let warning = |why| format!("make sure that every gateway can get the new key: {why}");
            return Ok(found.unchecked.into_iter().map(warning).collect());
        }
        if is_last {
            let message = format!(
                "nothing was rotated, because some gateways could not get the new key: {}. Give all of them the same key file and \
                 settings, or add --skip-gateway-check",
                found.lacking.join("; ")
            );
            return Err(ApiError::conflict("GatewayLacksKey", message));
        }
        sleep(ASK_EVERY).await;
    }
}

fn shortfall(list: &JobList, need: &Need) -> Shortfall {
    let mut found = Shortfall::default();
    for process in &list.processes {
        let name = &process.name;
        let mut unchecked = |why: &str| {
            let line = format!("{name} was not checked, because {why}");
            found.unchecked.push(line);
        };
        if let Some(why) = &process.detail {
            unchecked(why);
            continue;
        }
        if job(process, GATEWAY_JOB).is_none() {
            continue;
        }
        let lack = match need {
            Need::Line(mark) => match job(process, WATCH_KEYS_JOB).map(|it| &it.subject) {
                None => {
                    unchecked("it has just started");
                    None
                }
                Some(None) => Some("no --kms-key-file"),
                Some(Some(file)) => (!file.contains(mark)).then_some("a different key file"),
            },
            Need::Vault => {
                if let Some(why) = failure(process, RENEW_TOKEN_JOB) {
                    unchecked(why);
                }
                let is_unset = job(process, RENEW_TOKEN_JOB).is_none();
                is_unset.then_some("no --vault-address")
            }
        };
        found
            .lacking
            .extend(lack.map(|it| format!("{name} has {it}")));
    }
    found
}

/// What the jobs of each process say about its keys.
pub(crate) fn reports(list: &JobList) -> Vec<ProcessKeys> {
    let report = |process: &ProcessJobs| ProcessKeys {
        name: process.name.clone(),
        master_key_error: failure(process, WATCH_KEYS_JOB).map(str::to_owned),
        generation_error: failure(process, CHECK_KEYS_JOB).map(str::to_owned),
        checked_s_ago: job(process, CHECK_KEYS_JOB).and_then(|it| it.last_pass_s_ago),
        token_error: failure(process, RENEW_TOKEN_JOB).map(str::to_owned),
        key_file: job(process, WATCH_KEYS_JOB).and_then(|it| it.subject.clone()),
    };
    list.processes.iter().map(report).collect()
}

fn job<'a>(process: &'a ProcessJobs, name: &str) -> Option<&'a JobInfo> {
    process.jobs.iter().find(|job| job.name == name)
}

/// Why a job is failing now.
fn failure<'a>(process: &'a ProcessJobs, name: &str) -> Option<&'a str> {
    let job = job(process, name).filter(|job| job.state == "failing")?;
    job.last_error.as_ref().map(|error| error.message.as_str())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn reported(name: &str, subject: Option<&str>, error: Option<&str>) -> Value {
        let state = if error.is_some() { "failing" } else { "idle" };
        let last_error = error.map(|it| json!({ "message": it, "s_ago": 0 }));
        json!({ "name": name, "subject": subject, "state": state, "passes": 1, "restarts": 0, "last_error": last_error })
    }

    fn cluster() -> JobList {
        let serves = reported(GATEWAY_JOB, None, None);
        let watches = |file, error| reported(WATCH_KEYS_JOB, file, error);
        let renews = |error| reported(RENEW_TOKEN_JOB, None, error);
        let up = |name: &str, jobs: Value| json!({ "name": name, "role": "gateway", "state": "up", "jobs": jobs });
        let processes = json!([
            up("same", json!([serves, watches(Some("master new"), None), renews(None)])),
            up("behind", json!([serves, watches(Some("master old"), None), renews(Some("it ends"))])),
            up("bare", json!([serves, watches(None, Some("no key"))])),
            up("starting", json!([serves, renews(None)])),
            up("storage", json!([])),
            { "name": "down", "role": "node", "state": "unreachable", "detail": "it is silent", "jobs": [] },
        ]);
        serde_json::from_value(json!({ "processes": processes })).unwrap()
    }

    #[test]
    fn a_gateway_passes_only_if_it_reports_what_the_new_generation_needs() {
        let found = shortfall(&cluster(), &Need::Line("master new".to_owned()));
        assert_eq!(
            found.lacking,
            [
                "behind has a different key file",
                "bare has no --kms-key-file"
            ]
        );
        assert_eq!(
            found.unchecked,
            [
                "starting was not checked, because it has just started",
                "down was not checked, because it is silent"
            ]
        );
        let found = shortfall(&cluster(), &Need::Vault);
        assert_eq!(found.lacking, ["bare has no --vault-address"]);
        assert_eq!(found.unchecked.len(), 2);
    }

    #[test]
    fn the_troubles_of_other_processes_are_read_from_their_jobs() {
        let reports = reports(&cluster());
        assert_eq!(reports[0].key_file.as_deref(), Some("master new"));
        assert_eq!(reports[1].token_error.as_deref(), Some("it ends"));
        assert_eq!(reports[2].master_key_error.as_deref(), Some("no key"));
    }
}
