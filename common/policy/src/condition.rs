//! Conditions (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_elements_condition_operators.html>).

use crate::Network;
use crate::arn::other_spelling;
use crate::context::Context;
use crate::names::is_key_elsewhere;
use crate::pattern::{Part, Template, lowercase, matches};
use crate::policy::Effect;
use crate::principal::account_id;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use std::cmp::Ordering;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// One key of one operator.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{name} {key}")]
pub(crate) struct Condition {
    pub(crate) operator: Operator,
    /// As it was written.
    pub(crate) name: String,
    /// In lower case.
    pub(crate) key: String,
    pub(crate) values: Vec<Template>,
    /// Its key, operator and values, as they were written.
    pub(crate) written: String,
    /// Those values that are ranges of addresses. If the operator tests addresses, all are.
    pub(crate) networks: Vec<Network>,
}

/// An operator, with the prefix and suffix of its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Operator {
    pub(crate) test: Test,
    pub(crate) is_negated: bool,
    /// Also true if the request does not have the key.
    pub(crate) if_exists: bool,
    pub(crate) set: Option<Set>,
}

/// How a value of the request is compared with one of the policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Test {
    Text,
    TextInAnyCase,
    Like,
    Number(Order),
    Date(Order),
    Bool,
    Binary,
    Address,
    Arn,
    /// Whether the key is absent.
    Null,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// Which of several values of the request must pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Set {
    All,
    Any,
}

/// Every operator, and whether it is the negation of its test.
const OPERATORS: [(&str, Test, bool); 27] = [
    ("StringEquals", Test::Text, false),
    ("StringNotEquals", Test::Text, true),
    ("StringEqualsIgnoreCase", Test::TextInAnyCase, false),
    ("StringNotEqualsIgnoreCase", Test::TextInAnyCase, true),
    ("StringLike", Test::Like, false),
    ("StringNotLike", Test::Like, true),
    ("NumericEquals", Test::Number(Order::Equal), false),
    ("NumericNotEquals", Test::Number(Order::Equal), true),
    ("NumericLessThan", Test::Number(Order::Less), false),
    (
        "NumericLessThanEquals",
        Test::Number(Order::LessOrEqual),
        false,
    ),
    ("NumericGreaterThan", Test::Number(Order::Greater), false),
    (
        "NumericGreaterThanEquals",
        Test::Number(Order::GreaterOrEqual),
        false,
    ),
    ("DateEquals", Test::Date(Order::Equal), false),
    ("DateNotEquals", Test::Date(Order::Equal), true),
    ("DateLessThan", Test::Date(Order::Less), false),
    ("DateLessThanEquals", Test::Date(Order::LessOrEqual), false),
    ("DateGreaterThan", Test::Date(Order::Greater), false),
    (
        "DateGreaterThanEquals",
        Test::Date(Order::GreaterOrEqual),
        false,
    ),
    ("Bool", Test::Bool, false),
    ("BinaryEquals", Test::Binary, false),
    ("IpAddress", Test::Address, false),
    ("NotIpAddress", Test::Address, true),
    ("ArnEquals", Test::Arn, false),
    ("ArnLike", Test::Arn, false),
    ("ArnNotEquals", Test::Arn, true),
    ("ArnNotLike", Test::Arn, true),
    ("Null", Test::Null, false),
];

impl Operator {
    /// The operator of this name.
    pub(crate) fn find(name: &str) -> Option<Self> {
        let (set, rest) = match name.split_once(':') {
            None => (None, name),
            Some(("ForAllValues", rest)) => (Some(Set::All), rest),
            Some(("ForAnyValue", rest)) => (Some(Set::Any), rest),
            Some(_) => return None,
        };
        let plain = rest.strip_suffix("IfExists");
        let (_, test, is_negated) = OPERATORS
            .iter()
            .find(|(known, ..)| *known == plain.unwrap_or(rest))?;
        let is_null = *test == Test::Null;
        let operator = Self {
            test: *test,
            is_negated: *is_negated,
            if_exists: plain.is_some(),
            set,
        };
        Some(operator).filter(|it| !is_null || !it.if_exists)
    }

    /// Whether `*` and `?` are wildcards in its values.
    pub(crate) const fn has_wildcards(self) -> bool {
        matches!(self.test, Test::Like | Test::Arn)
    }

    /// What its values must be; `None`: this value is valid.
    pub(crate) fn refuse(self, value: &str) -> Option<&'static str> {
        match self.test {
            Test::Text | Test::TextInAnyCase | Test::Like | Test::Arn => None,
            Test::Number(_) => number(value).is_none().then_some("a number"),
            Test::Date(_) => date(value)
                .is_none()
                .then_some("a date, such as 2026-12-24T18:00:00Z"),
            Test::Bool | Test::Null => truth(value).is_none().then_some("true or false"),
            Test::Binary => BASE64_STANDARD.decode(value).is_err().then_some("base64"),
            Test::Address => value
                .parse::<Network>()
                .is_err()
                .then_some("an address or a range, such as 10.0.0.0/8"),
        }
    }
}

impl Condition {
    /// Whether the request fulfils the condition of a statement with this effect.
    pub(crate) fn holds(&self, context: &Context, effect: Effect) -> bool {
        if context.is_waived(&self.key) {
            return effect == Effect::Allow;
        }
        // An unknown value is not an absent one, which would satisfy `Null`, `IfExists` and the negated operators.
        if context.is_unknown(&self.key) || self.values.iter().any(|it| it.is_unknown(context)) {
            return effect == Effect::Deny;
        }
        let (operator, values) = (self.operator, context.get(&self.key));
        if operator.test == Test::Null {
            // A set operator ignores absence, so the answer is always the same.
            if let Some(set) = operator.set {
                return set == Set::All;
            }
            let is_absent = if values.is_empty() { "true" } else { "false" };
            return self.has_match(is_absent, Test::Bool, false, context) == Some(true);
        }
        if values.is_empty() {
            return match operator.set {
                _ if operator.if_exists => true,
                Some(set) => set == Set::All,
                None => operator.is_negated,
            };
        }
        // IAM ignores the case of these values, so another case must not escape a restriction.
        let is_restriction = (effect == Effect::Deny) != operator.is_negated;
        let ignores_case =
            is_restriction && ["aws:tagkeys", "iam:policyarn"].contains(&self.key.as_str());
        let passes =
            |value: &String| match self.has_match(value, operator.test, ignores_case, context) {
                Some(is_match) => is_match != operator.is_negated,
                // A variable without a value is unknown, so it allows nothing.
                None => operator.is_negated && effect == Effect::Deny,
            };
        match operator.set {
            Some(Set::Any) => values.iter().any(passes),
            // An empty string counts as no value.
            Some(Set::All) => values.iter().all(|value| value.is_empty() || passes(value)),
            // A claim lists what a person has, so "groups is not staff" means that no group is.
            None if operator.is_negated && is_key_elsewhere(&self.key) => values.iter().all(passes),
            // A second value must not hide one that is denied.
            None if effect == Effect::Deny => values.iter().any(passes),
            None => values.iter().all(passes),
        }
    }

    pub(crate) fn asks_for(&self, prefix: &str) -> bool {
        let mut values = self.values.iter();
        self.key.starts_with(prefix) || values.any(|value| value.asks_for(prefix))
    }

    /// Whether a request value matches one of the policy's; `None`: no known value matches, and one is unknown.
    fn has_match(
        &self,
        given: &str,
        test: Test,
        ignores_case: bool,
        context: &Context,
    ) -> Option<bool> {
        if test == Test::Address {
            let is_inside = |address| self.networks.iter().any(|it| it.contains(address));
            return Some(given.parse().is_ok_and(is_inside));
        }
        let respelled = respell(&self.key, given, context);
        let spellings = || std::iter::once(given).chain(respelled.as_deref());
        let fits = |given: &str, wanted: &[Part]| {
            test.matches(given, wanted)
                || ignores_case && test.matches(&given.to_ascii_lowercase(), &lowercase(wanted))
        };
        let mut is_unknown = false;
        for value in &self.values {
            match value.resolve(context) {
                Some(wanted) if spellings().any(|given| fits(given, &wanted)) => {
                    return Some(true);
                }
                Some(wanted) if self.matches_respelled(given, test, &wanted, context) => {
                    return Some(true);
                }
                Some(_) => {}
                None => is_unknown = true,
            }
        }
        (!is_unknown).then_some(false)
    }

    /// Whether the policy spells the value in another way, or lists it among grantees that the request names all of.
    fn matches_respelled(
        &self,
        given: &str,
        test: Test,
        wanted: &[Part],
        context: &Context,
    ) -> bool {
        let is_match = |value: &str, wanted: &[Part]| {
            let mut spellings = context.spellings(&self.key, value).iter();
            spellings.any(|spelling| test.matches(spelling, wanted))
        };
        // Clients may put any region and account before a KMS key's name, so only the name counts.
        if self.key == "s3:x-amz-server-side-encryption-aws-kms-key-id"
            && let Some(slash) = wanted.iter().position(|part| *part == Part::Char('/'))
        {
            let test = if test == Test::Arn { Test::Like } else { test };
            let mut spellings = context.spellings(&self.key, given).iter();
            return spellings.any(|spelling| test.matches(spelling, &wanted[slash + 1..]));
        }
        if !self.key.starts_with("s3:x-amz-grant-") {
            return is_match(given, wanted);
        }
        let mut grantees = wanted
            .split(|part| *part == Part::Char(','))
            .map(|it| it.strip_prefix(&[Part::Char(' ')]).unwrap_or(it));
        let values = context.get(&self.key);
        grantees.clone().any(|grantee| is_match(given, grantee))
            && grantees.all(|grantee| values.iter().any(|value| is_match(value, grantee)))
    }
}

impl Test {
    fn matches(self, given: &str, wanted: &[Part]) -> bool {
        match self {
            Self::Like => return matches(wanted, given),
            Self::Arn => return matches_arn(wanted, given),
            Self::Text => return wanted.iter().filter_map(Part::as_char).eq(given.chars()),
            _ => {}
        }
        let wanted: String = wanted.iter().filter_map(Part::as_char).collect();
        match self {
            Self::TextInAnyCase => given.to_lowercase() == wanted.to_lowercase(),
            Self::Number(order) => order.holds(number(given), number(&wanted)),
            Self::Date(order) => order.holds(date(given), date(&wanted)),
            Self::Bool | Self::Null => truth(given).is_some() && truth(given) == truth(&wanted),
            Self::Binary => {
                let wanted = BASE64_STANDARD.decode(&wanted);
                wanted.is_ok_and(|bytes| bytes == given.as_bytes())
            }
            Self::Like | Self::Arn | Self::Text | Self::Address => false,
        }
    }
}

impl Order {
    fn holds<T: PartialOrd>(self, given: Option<T>, wanted: Option<T>) -> bool {
        let ordering = given.zip(wanted).and_then(|(a, b)| a.partial_cmp(&b));
        ordering.is_some_and(|ordering| match self {
            Self::Equal => ordering == Ordering::Equal,
            Self::Less => ordering == Ordering::Less,
            Self::LessOrEqual => ordering != Ordering::Greater,
            Self::Greater => ordering == Ordering::Greater,
            Self::GreaterOrEqual => ordering != Ordering::Less,
        })
    }
}

/// The value of a condition key that names an account, with the account's other spelling: name or number. Policies can use either.
fn respell(key: &str, value: &str, context: &Context) -> Option<String> {
    match key {
        "aws:principalaccount" | "aws:resourceaccount" | "s3:resourceaccount" => {
            Some(account_id(value))
        }
        "aws:principalarn" => other_spelling(value, "aws:principalaccount", context),
        "iam:policyarn" => other_spelling(value, "aws:resourceaccount", context),
        _ => None,
    }
}

/// Matches each of an ARN's six fields separately: no wildcard extends into the next.
fn matches_arn(wanted: &[Part], given: &str) -> bool {
    let mut wanted = wanted.splitn(6, |part| *part == Part::Char(':'));
    let mut given = given.splitn(6, ':');
    loop {
        match (wanted.next(), given.next()) {
            (None, None) => return true,
            (Some(wanted), Some(given)) if matches(wanted, given) => {}
            _ => return false,
        }
    }
}

fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Nanoseconds since 1970, parsed from the W3C profile of ISO 8601 or from seconds since 1970.
fn date(text: &str) -> Option<i128> {
    if let Ok(seconds) = text.parse::<i64>() {
        return Some(i128::from(seconds) * 1_000_000_000);
    }
    let complete = match text.split_once('T') {
        None if text.len() == "2026-12".len() => format!("{text}-01T00:00:00Z"),
        None => format!("{text}T00:00:00Z"),
        // Hours and minutes alone.
        Some((day, time)) if time.get(5..6).is_some_and(|next| next != ":") => {
            format!("{day}T{}:00{}", &time[..5], &time[5..])
        }
        Some(_) => text.to_owned(),
    };
    let read = OffsetDateTime::parse(&complete, &Rfc3339).ok()?;
    Some(read.unix_timestamp_nanos())
}

fn truth(text: &str) -> Option<bool> {
    text.to_ascii_lowercase().parse().ok()
}
