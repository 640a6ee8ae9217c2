//! Puts the product's decisions beside those of the second evaluator.

use super::document::check;
use super::draw::{BUCKET, Case, case};
use super::spoil::spoiled;
use super::text;
use super::uses::{Uses, add_uses, none};
use super::verdict::{Verdict, judge, statements};
use super::{Request, User, is_same_key};
use crate::random::Random;
use ringfort_policy::Verdict as Said;
use ringfort_policy::{Caller, Context, Grant, Policy, PolicyError, Who};
use serde_json::{Value, json};
use std::fmt;

/// More are of no use to whoever reads them.
const DIFFERENCES_MAX: usize = 3;

/// What a comparison has seen.
#[derive(Debug, Default)]
pub struct Compared {
    pub cases: u64,
    pub allowed: u64,
    /// Where the product allows less than AWS, as docs/reference/access.md says: because of a variable without a value.
    pub stricter: u64,
    /// How often the policies used what the language has.
    pub uses: Uses,
    pub documents: u64,
    pub refused: u64,
    pub differences: Vec<String>,
}

impl fmt::Display for Compared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let percent = self.allowed * 100 / self.cases.max(1);
        let Self {
            cases,
            stricter,
            documents,
            refused,
            ..
        } = self;
        write!(
            f,
            "{cases} requests, {percent} % allowed, {stricter} denied because of a variable without a value; \
             {documents} changed documents, {refused} refused; {} differences",
            self.differences.len()
        )
    }
}

/// Compares the cases of some seeds, one each, and as many documents with a mistake.
#[must_use]
pub fn run(first_seed: u64, count: u64) -> Compared {
    let mut compared = Compared {
        uses: none(),
        ..Compared::default()
    };
    for seed in first_seed..first_seed + count {
        let mut random = Random::new(seed);
        let case = case(&mut random);
        add_uses(&mut compared.uses, &case);
        compare(&mut compared, seed, &case);
        compare_forwarded(&mut compared, seed, &case);
        if let Some(policy) = &case.bucket {
            compare_document(&mut compared, seed, &spoiled(&mut random, policy));
        }
        if compared.differences.len() >= DIFFERENCES_MAX {
            return compared;
        }
    }
    if count >= 10_000 {
        let unused = compared.uses.iter().filter(|(_, count)| **count == 0);
        let unused = unused.map(|(name, _)| format!("nothing used {name}"));
        compared.differences.extend(unused);
    }
    compared
}

fn compare(compared: &mut Compared, seed: u64, case: &Case) {
    let Case {
        request,
        identity,
        bucket,
    } = case;
    let expected = judge(identity.as_ref(), bucket.as_ref(), request);
    let found = product(case, &[]);
    compared.cases += 1;
    compared.allowed += u64::from(expected == Verdict::Allowed);
    if found == Ok(expected) {
        return;
    }
    let certain = |policy: &Option<Value>| {
        policy
            .as_ref()
            .map(|policy| without_doubts(policy, request))
    };
    let strict = judge(
        certain(identity).as_ref(),
        certain(bucket).as_ref(),
        request,
    );
    if found == Ok(strict) {
        compared.stricter += 1;
        return;
    }
    compared.differences.push(format!(
        "seed {seed}: {found:?}, not {expected:?}\n{request:#?}\nof the caller: {}\nof the bucket: {}",
        json!(identity),
        json!(bucket)
    ));
}

/// A client that hides its address gains nothing: what the product allows then, AWS allows from the true address too.
fn compare_forwarded(compared: &mut Compared, seed: u64, case: &Case) {
    let expected = judge(case.identity.as_ref(), case.bucket.as_ref(), &case.request);
    let mut forwarded = case.clone();
    let context = &mut forwarded.request.context;
    context.retain(|key, _| !is_same_key(key, "aws:SourceIp"));
    context.insert("aws:SourceIp".to_owned(), vec!["203.0.113.7".to_owned()]);
    if expected != Verdict::Allowed
        && product(&forwarded, &["aws:sourceip"]) == Ok(Verdict::Allowed)
    {
        let difference = format!("seed {seed}: allowed only from an unknown address\n{case:#?}");
        compared.differences.push(difference);
    }
}

fn compare_document(compared: &mut Compared, seed: u64, document: &Value) {
    let (expected, found) = (
        check(document),
        Policy::parse(&document.to_string(), BUCKET),
    );
    compared.documents += 1;
    compared.refused += u64::from(expected.is_err());
    if expected.is_ok() != found.is_ok() {
        let found = found.err();
        compared.differences.push(format!(
            "seed {seed}: {found:?}, not {expected:?}\n{document:#}"
        ));
    }
}

/// A policy without those statements that allow something and have a variable without a value.
fn without_doubts(policy: &Value, request: &Request) -> Value {
    let has_variables = policy.get("Version").is_some_and(|v| v == "2012-10-17");
    let is_certain = |statement: &&Value| {
        !has_variables || statement["Effect"] == "Deny" || has_values(statement, request)
    };
    let certain: Vec<&Value> = statements(policy).iter().filter(is_certain).collect();
    json!({"Version": policy.get("Version"), "Statement": certain})
}

fn has_values(value: &Value, request: &Request) -> bool {
    match value {
        Value::String(text) => text::replaced(text, request).is_some(),
        Value::Array(values) => values.iter().all(|value| has_values(value, request)),
        Value::Object(members) => members.values().all(|value| has_values(value, request)),
        _ => true,
    }
}

/// What the product decides, if it does not know the values of these keys.
fn product(case: &Case, unknown_keys: &[&'static str]) -> Result<Verdict, String> {
    let request = &case.request;
    let mut context = Context::default();
    context.mark_unknown(unknown_keys);
    for (key, values) in &request.context {
        values.iter().for_each(|value| context.add(key, value));
    }
    let caller = request
        .caller
        .as_ref()
        .map(|User { account, name }| Caller {
            account,
            id: None,
            who: Who::User(name),
        });
    let asked = ringfort_policy::Request {
        caller,
        action: &request.action,
        resource: &request.resource,
        context: &context,
    };
    let said = |policy: &Option<Value>, parse: fn(&str) -> Result<Policy, PolicyError>| {
        let Some(policy) = policy else {
            return Ok(Said::Silent);
        };
        match parse(&policy.to_string()) {
            Ok(rules) => Ok(rules.judge(&asked)),
            Err(error) => Err(format!("{error} in {policy}")),
        }
    };
    let own = said(&case.identity, Policy::parse_of_identity)?;
    let bucket = said(&case.bucket, |text| Policy::parse(text, BUCKET))?;
    let has_own_right = matches!(own, Said::Allowed(..));
    let is_in_one_account = caller.is_some_and(|caller| caller.account == request.owner);
    // The gateway's own table, in `authorization/decision.rs`.
    let is_allowed = match bucket {
        _ if matches!(own, Said::Denied(_)) => return Ok(Verdict::DeniedExplicitly),
        Said::Denied(_) => return Ok(Verdict::DeniedExplicitly),
        Said::Allowed(_, grant) if is_in_one_account => has_own_right || grant > Grant::Account,
        Said::Allowed(..) => has_own_right || caller.is_none(),
        Said::Silent => has_own_right && is_in_one_account,
    };
    Ok(match is_allowed {
        true => Verdict::Allowed,
        false => Verdict::DeniedImplicitly,
    })
}
