//! Whether a policy makes something public
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/access-control-block-public-access.html#access-control-block-public-access-policy-status>).

use crate::Network;
use crate::condition::{Condition, Operator, Set, Test};
use crate::context::Context;
use crate::pattern::Template;
use crate::policy::{Effect, Policy, Statement};

/// Keys that identify a requester: a fixed value for one of them excludes the public.
const NAMING: [&str; 13] = [
    "aws:principalaccount",
    "aws:principalarn",
    "aws:principalorgid",
    "aws:principalorgpaths",
    "aws:sourceaccount",
    "aws:sourcearn",
    "aws:sourceowner",
    "aws:sourcevpc",
    "aws:sourcevpce",
    "aws:userid",
    "aws:username",
    "s3:dataaccesspointaccount",
    "s3:dataaccesspointarn",
];

impl Policy {
    /// Whether it allows anything to more than fixed principals, networks or accounts.
    pub fn is_public(&self) -> bool {
        self.statements.iter().any(is_public)
    }
}

fn is_public(statement: &Statement) -> bool {
    statement.effect == Effect::Allow
        && statement.principals.has_everyone()
        && !statement.conditions.iter().any(names_somebody)
}

fn names_somebody(condition: &Condition) -> bool {
    let Operator {
        test,
        is_negated: false,
        if_exists: false,
        set: None | Some(Set::Any),
    } = condition.operator
    else {
        return false;
    };
    let mut values = condition.values.iter();
    match test {
        Test::Address if condition.key == "aws:sourceip" => {
            condition.networks.iter().all(is_narrow)
        }
        Test::Text | Test::TextInAnyCase | Test::Like | Test::Arn => {
            NAMING.contains(&condition.key.as_str())
                && values.all(|value| value.is_fixed() && !is_anonymous(&condition.key, value))
        }
        _ => false,
    }
}

/// Whether every unsigned request has this value.
fn is_anonymous(key: &str, value: &Template) -> bool {
    let text = value.text(&Context::default());
    key == "aws:userid" && text.is_some_and(|text| text.eq_ignore_ascii_case("anonymous"))
}

/// A range that is half the internet excludes nobody.
fn is_narrow(Network(range): &Network) -> bool {
    range.prefix_len() >= if range.addr().is_ipv4() { 8 } else { 32 }
}
