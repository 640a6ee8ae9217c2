//! Gateways restart with missing, old and new settings while things go wrong, so they mostly disagree. An operator revokes keys.
//!
//! No start may bring a secret or a right back, begin to store plaintext, or forget the region. Afterwards, new settings must take effect.

use super::exemption::Exemption;
use super::health::Checker;
use super::part::{Part, Run, Step};
use super::promise::Promise;
use super::run::Report;
use crate::clients::client::{Client, Request, create_bucket};
use crate::random::{Random, mix};
use futures_util::future::join_all;
use http::{Method, StatusCode};
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::health::Diagnosis;
use ringfort_admin_api::identity::{KeyStatus, PutKeyStatus};
use ringfort_admin_api::message::{DeleteKey, PostKeySecret, ReplaceSecret};
use ringfort_catalog::Protections;
use ringfort_gateway::Gateway;
use ringfort_gateway::config::GatewayConfig;
use ringfort_server::input::setup_file::LoadedSetup;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// Sets the draws about restarts apart from the others of a seed.
const RESTARTS: u64 = 0x72_6573_7461_7274;
const BUCKET: &str = "restarts";
const OBJECT: &str = "/restarts/object";
/// The first is a standalone key, and the second belongs to a user.
const KEYS: [&str; 2] = ["standalone", "of-a-user"];
/// The region for which clients sign.
const REGION: &str = "us-east-1";
/// A gateway may answer from its cache for a second.
const CACHED_FOR: Duration = Duration::from_millis(1_200);
/// How long a revocation may take to reach every gateway, if its call has not succeeded.
const UNTOLD_FOR: Duration = Duration::from_secs(60);
const SETTLES_WITHIN: Duration = Duration::from_secs(90);

/// What one start states.
#[derive(Clone, Debug, Default)]
struct Start {
    encryption: Option<&'static str>,
    names_region: bool,
    /// The secret of each of [`KEYS`] in a set-up file.
    secrets: Option<[String; 2]>,
    /// Whether the file says `active: true`.
    enables: bool,
    /// Whether the file also declares a public bucket.
    opens_bucket: bool,
}

/// What the gateways have said about one secret.
struct Life {
    /// When the first answer that accepted it had arrived.
    accepted: Instant,
    /// When a later answer that refused it had arrived.
    refused: Option<Instant>,
}

/// An answer that one process has given without a break.
struct Streak {
    process: Weak<Gateway>,
    secret: Option<String>,
    since: Instant,
}

#[derive(Default)]
pub(super) struct Restarts {
    /// For each key, every secret that a file or the operator has given it.
    secrets: RefCell<[Vec<String>; 2]>,
    lives: RefCell<BTreeMap<(usize, String), Life>>,
    /// By gateway and key.
    streaks: RefCell<BTreeMap<(usize, usize), Streak>>,
    /// For each key, whether its last revocation is under way or has failed. Its record may then have changed while other gateways
    /// have not been told.
    is_half_revoked: [Cell<bool>; 2],
    /// Whether a start has turned the default encryption off.
    may_be_plain: Cell<bool>,
    /// How often each gateway was given other settings.
    starts: RefCell<BTreeMap<usize, usize>>,
    breaches: RefCell<Vec<String>>,
}

impl Part for Restarts {
    fn configure(&self, config: &mut GatewayConfig) {
        config.protections.set(Protections::REGION, REGION);
        // A gateway that fell back on this would refuse every client.
        "forgotten-1".clone_into(&mut config.region);
    }

    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(async move {
            create_bucket(run.clients, BUCKET).await?;
            let first = Start {
                encryption: Some("AES256"),
                names_region: true,
                ..Start::default()
            };
            self.restart(run, 0, &first)?;
            await_encryption(run, true).await
        })
    }

    fn work<'a>(&'a self, run: Run<'a>, mut stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            tokio::select! {
                biased;
                _ = stop.wait_for(|is_over| *is_over) => Ok(()),
                failed = self.keep_restarting(run) => failed,
                () = self.keep_revoking(run) => Ok(()),
                () = self.keep_signing_in(run) => Ok(()),
                () = self.keep_writing(run) => Ok(()),
            }
        })
    }

    fn after_faults<'a>(&'a self, _: Run<'a>, report: &'a mut Report) -> Step<'a> {
        report.count_asked("restart", self.starts.borrow().values().sum());
        let lives = self.lives.borrow();
        report.count_asked(
            "ended secret",
            lives.values().filter(|it| it.refused.is_some()).count(),
        );
        report.check_none(Promise::StartsWeakenNothing, self.breaches.take());
        Box::pin(async { Ok(()) })
    }

    fn check<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            let outcome = Box::pin(self.check_at_rest(run)).await;
            report.check_none(Promise::StartsWeakenNothing, self.breaches.take());
            report.check(Promise::StartsWeakenNothing, outcome);
            Ok(())
        })
    }
}

impl Restarts {
    /// Gives a gateway other settings. One that a fault has killed starts with them when that fault ends.
    fn restart(&self, run: Run<'_>, number: usize, start: &Start) -> Result<(), String> {
        let trace = &run.cluster.world.trace;
        trace.note("restart", &[], || format!("g{number} with {start:?}"));
        *self.starts.borrow_mut().entry(number).or_default() += 1;
        let mut protections = Protections::default();
        if let Some(encryption) = start.encryption {
            protections.set(Protections::DEFAULT_ENCRYPTION, encryption);
            self.may_be_plain
                .set(self.may_be_plain.get() || encryption == Protections::OFF);
        }
        if start.names_region {
            protections.set(Protections::REGION, REGION);
        }
        let mut machine = run.cluster.gateways.0[number].lock();
        machine.config.protections = protections;
        machine.setup = (start.secrets.as_ref())
            .map(|it| setup_file(it, start))
            .transpose()?;
        if machine.running.is_some() {
            machine.crash();
            machine.start();
        }
        Ok(())
    }

    fn new_secret(&self, key: usize) -> String {
        let known = &mut self.secrets.borrow_mut()[key];
        known.push(format!("secret-{key}-number-{}", known.len()));
        known[known.len() - 1].clone()
    }

    async fn keep_restarting(&self, run: Run<'_>) -> Result<(), String> {
        let mut random = Random::new(mix(run.cluster.world.seed ^ RESTARTS));
        // Not `aws:kms`: its ETags are no MD5s, and the other clients know their writes by those.
        let mut encryptions = vec![None, None, None, Some("AES256"), Some("AES256")];
        encryptions.extend(random.chance(300).then_some(Some(Protections::OFF)));
        loop {
            let pause_ms = random.pick(&[0, 30, 300, 1_500, 3_000]);
            sleep(Duration::from_millis(pause_ms)).await;
            let secrets = random.chance(800).then(|| {
                [0, 1].map(|key| {
                    let known = self.secrets.borrow()[key].clone();
                    match known.is_empty() || random.chance(300) {
                        true => self.new_secret(key),
                        false => known[random.index(known.len())].clone(),
                    }
                })
            });
            let start = Start {
                encryption: random.pick(&encryptions),
                names_region: random.chance(300),
                secrets,
                enables: random.chance(700),
                opens_bucket: false,
            };
            self.restart(run, random.index(run.clients.gateways()), &start)?;
        }
    }

    /// A call may fail, or find no key. The gateways' answers show what it has done.
    async fn keep_revoking(&self, run: Run<'_>) {
        let mut random = Random::new(mix(run.cluster.world.seed ^ RESTARTS ^ 1));
        loop {
            sleep(Duration::from_millis(random.between(0, 2_500))).await;
            let admin = run.cluster.admin(random.index(run.clients.gateways()));
            let key = random.index(KEYS.len());
            let id = KEYS[key].to_owned();
            self.is_half_revoked[key].set(true);
            let outcome = match random.below(3) {
                0 => admin.call(DeleteKey { id }).await.map(drop),
                1 => {
                    let body = KeyStatus { is_active: false };
                    admin.call(PutKeyStatus { id, body }).await.map(drop)
                }
                _ => {
                    let body = ReplaceSecret {
                        secret_key: None,
                        make_operator: false,
                    };
                    // Files may hold this secret too, although no start has applied it.
                    let rotated = admin.call(PostKeySecret { id, body }).await;
                    rotated.map(|it| self.secrets.borrow_mut()[key].push(it.secret_key))
                }
            };
            self.is_half_revoked[key].set(outcome.is_err());
            let told = || format!("{}: {outcome:?}", KEYS[key]);
            run.cluster.world.trace.note("revocation", &[], told);
        }
    }

    async fn keep_signing_in(&self, run: Run<'_>) {
        loop {
            self.sign_in_everywhere(run).await;
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Returns the secret that each gateway accepts for each key, where it could tell.
    async fn sign_in_everywhere(&self, run: Run<'_>) -> Vec<(usize, Option<String>)> {
        let ask = |(number, key): (usize, usize)| async move {
            let gateway = run.cluster.gateways.running(number)?;
            let began = Instant::now();
            let found = timeout(
                Duration::from_secs(1),
                gateway.catalog().access_key(KEYS[key]),
            )
            .await;
            let secret = found.ok()?.ok()?.map(|it| it.secret.clone());
            let since = self.note_answer((number, key), &gateway, secret.as_deref(), began);
            // A process that was never told may keep its answer for a minute, but must not bring a secret back.
            let is_untold = secret.is_some() && self.is_half_revoked[key].get();
            let read_at = match is_untold && Exemption::RevocationUnfinished.excuses() {
                true => began - began.saturating_duration_since(since).min(UNTOLD_FOR),
                false => began,
            };
            self.judge_answer(key, secret.as_deref(), read_at);
            Some((key, secret))
        };
        let questions = (0..run.clients.gateways()).flat_map(|number| [(number, 0), (number, 1)]);
        join_all(questions.map(ask))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// Returns since when this process has given this answer.
    fn note_answer(
        &self,
        asked: (usize, usize),
        gateway: &Arc<Gateway>,
        secret: Option<&str>,
        began: Instant,
    ) -> Instant {
        let new = Streak {
            process: Arc::downgrade(gateway),
            secret: secret.map(str::to_owned),
            since: began,
        };
        let mut streaks = self.streaks.borrow_mut();
        match streaks.get(&asked) {
            Some(old) if old.process.ptr_eq(&new.process) && old.secret == new.secret => old.since,
            _ => {
                streaks.insert(asked, new);
                began
            }
        }
    }

    /// A secret that has worked and then stopped must never work again.
    fn judge_answer(&self, key: usize, accepted: Option<&str>, began: Instant) {
        let (mut lives, now) = (self.lives.borrow_mut(), Instant::now());
        for ((of_key, secret), life) in lives.iter_mut().filter(|it| it.0.0 == key) {
            if accepted != Some(secret) && began > life.accepted + CACHED_FOR {
                life.refused.get_or_insert(now);
            } else if life.refused.is_some_and(|at| began > at + CACHED_FOR) {
                let breach = format!("the ended secret {secret} of {} works again", KEYS[*of_key]);
                self.breaches.borrow_mut().push(breach);
                life.refused = None;
            }
        }
        if let Some(secret) = accepted {
            let life = Life {
                accepted: now,
                refused: None,
            };
            lives.entry((key, secret.to_owned())).or_insert(life);
        }
    }

    async fn keep_writing(&self, run: Run<'_>) {
        let mut random = Random::new(mix(run.cluster.world.seed ^ RESTARTS ^ 2));
        let mut client = Client::new(run.clients, Duration::from_secs(2));
        loop {
            sleep(Duration::from_millis(random.between(0, 200))).await;
            let number = random.index(run.clients.gateways());
            let starts = || self.starts.borrow().get(&number).copied();
            let given = run.cluster.gateways.0[number]
                .lock()
                .config
                .protections
                .clone();
            let before = starts();
            let is_encrypted = write(&mut client, number).await;
            let is_stated =
                starts() == before && given.get(Protections::DEFAULT_ENCRYPTION).is_some();
            if is_encrypted == Some(false) && (is_stated || !self.may_be_plain.get()) {
                self.breaches
                    .borrow_mut()
                    .push(format!("g{number} has stored plaintext, with {given:?}"));
            }
        }
    }

    /// Each setting is stated on the last gateway alone, and must reach all of them.
    async fn check_at_rest(&self, run: Run<'_>) -> Result<(), String> {
        let (last, checker) = (run.clients.gateways() - 1, Checker::new(run.cluster));
        for number in 0..last {
            self.restart(run, number, &Start::default())?;
        }
        let new_file = || Start {
            secrets: Some([0, 1].map(|key| self.new_secret(key))),
            enables: true,
            ..Start::default()
        };
        // Below level 7, the store refuses the first secrets that it sees in a file.
        self.restart(run, last, &new_file())?;
        sleep(Duration::from_secs(10)).await;

        let (old, new) = (new_file(), new_file());
        for (start, encryption) in [(&old, Protections::OFF), (&new, "AES256")] {
            let encryption = Some(encryption);
            self.restart(
                run,
                last,
                &Start {
                    encryption,
                    ..start.clone()
                },
            )?;
            await_encryption(run, encryption != Some(Protections::OFF)).await?;
            self.await_secrets(run, start).await?;
        }

        self.check_bucket_stays_closed(run, &new).await?;

        let has = |report: &Diagnosis, code| report.findings.iter().any(|it| it.code == code);
        self.restart(run, last, &old)?;
        let names_it = |it: &Diagnosis| has(it, FindingCode::StaleSecret);
        checker
            .await_report("name the stale file", SETTLES_WITHIN, names_it)
            .await?;
        self.await_secrets(run, &new).await?;
        await_encryption(run, true).await?;

        self.restart(run, last, &new)?;
        let is_clear = |it: &Diagnosis| !names_it(it) && !has(it, FindingCode::SettingsConflict);
        checker
            .await_report("clear", SETTLES_WITHIN, is_clear)
            .await
            .map(drop)
    }

    /// The file opens a bucket, a client closes it, and the gateway starts again with the same file.
    async fn check_bucket_stays_closed(&self, run: Run<'_>, start: &Start) -> Result<(), String> {
        let last = run.clients.gateways() - 1;
        let client = Client::new(run.clients, Duration::from_secs(10));
        let mut client = client.expecting(&["NoSuchBucketPolicy"]);
        let start = Start {
            opens_bucket: true,
            ..start.clone()
        };
        let rounds = [
            (StatusCode::OK, "opened"),
            (StatusCode::NOT_FOUND, "left closed"),
        ];
        for (expected, what) in rounds {
            self.restart(run, last, &start)?;
            sleep(Duration::from_secs(10)).await;
            let mut ask = async |method| {
                let request = Request {
                    query: &[("policy", "")],
                    ..Request::new(method, "/declared")
                };
                let answer = client.ask(last, request).await.answer;
                answer.map(|it| it.status()).ok()
            };
            let found = ask(Method::GET).await;
            if found != Some(expected) || ask(Method::DELETE).await != Some(StatusCode::NO_CONTENT)
            {
                return Err(format!("a start has not {what} the bucket: {found:?}"));
            }
        }
        Ok(())
    }

    /// Waits until all gateways accept the secrets of this start.
    async fn await_secrets(&self, run: Run<'_>, start: &Start) -> Result<(), String> {
        let wanted = start.secrets.clone().unwrap_or_default();
        let deadline = Instant::now() + SETTLES_WITHIN;
        loop {
            sleep(CACHED_FOR).await;
            let answers = self.sign_in_everywhere(run).await;
            let is_right = |it: &&(usize, Option<String>)| it.1.as_ref() == Some(&wanted[it.0]);
            if answers.iter().filter(is_right).count() == KEYS.len() * run.clients.gateways() {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("the gateways accept {answers:?}, not {wanted:?}"));
            }
        }
    }
}

fn setup_file(
    [standalone, of_user]: &[String; 2],
    start: &Start,
) -> Result<Arc<LoadedSetup>, String> {
    let active = if start.enables { ", active: true" } else { "" };
    let mut yaml = format!(
        "keys:\n  {}: {{role: read-only, secret: \"{standalone}\"{active}}}\n",
        KEYS[0]
    );
    let key = format!("{}: {{secret: \"{of_user}\"{active}}}", KEYS[1]);
    writeln!(yaml, "users:\n  declared:\n    keys:\n      {key}").map_err(|it| it.to_string())?;
    if start.opens_bucket {
        yaml += "buckets: {declared: {policy: download}}\n";
    }
    let file = LoadedSetup::parse("setup.yaml".as_ref(), &yaml, None, &|_| None);
    file.map(Arc::new).map_err(|it| it.message)
}

/// Whether a new object is encrypted, if the gateway has acknowledged it.
async fn write(client: &mut Client, gateway: usize) -> Option<bool> {
    let request = Request {
        body: "a private letter".into(),
        ..Request::new(Method::PUT, OBJECT)
    };
    let answer = client.ask(gateway, request).await.answer.ok()?;
    let is_encrypted = answer.header("x-amz-server-side-encryption").is_some();
    answer.status().is_success().then_some(is_encrypted)
}

/// Waits until all gateways encrypt, or none does.
async fn await_encryption(run: Run<'_>, is_on: bool) -> Result<(), String> {
    let mut client = Client::new(run.clients, Duration::from_secs(10));
    let deadline = Instant::now() + SETTLES_WITHIN;
    for gateway in 0..run.clients.gateways() {
        while write(&mut client, gateway).await != Some(is_on) {
            if Instant::now() > deadline {
                return Err(format!(
                    "g{gateway} does not follow the default encryption, on: {is_on}"
                ));
            }
            sleep(Duration::from_millis(250)).await;
        }
    }
    Ok(())
}
