//! Reads, checks and writes the transitions of a lifecycle rule.

use super::lifecycle_rule::{midnight, positive};
use super::malformed::{malformed, number, required, wrong_value};
use super::write::Document;
use crate::error::S3Error;
use crate::lifecycle::{
    Expiration, FilterPlace, Rule, TRANSITION_CLASSES, Transition, TransitionTime,
};
use std::collections::BTreeMap;
use std::mem::discriminant;

/// Builds a transition from the texts of its child elements. `action` is `Transition` or `NoncurrentVersionTransition`.
pub(super) fn read_transition(
    action: &str,
    texts: &BTreeMap<&str, String>,
) -> Result<Transition, S3Error> {
    const NEWER: &str = "NewerNoncurrentVersions";
    let text = |name: &str| texts.get(name).map(|text| text.trim());

    let days = |name: &str, text: &str| {
        let days: i32 = number(name, text)?;
        u32::try_from(days).map_err(|_| {
            S3Error::invalid_argument(
                format!("'{name}' in {action} action must be nonnegative"),
                name,
                text,
            )
        })
    };

    let time = match (action, ["Days", "Date", "NoncurrentDays", NEWER].map(text)) {
        ("Transition", [Some(text), None, None, None]) => TransitionTime::Days(days("Days", text)?),
        ("Transition", [None, Some(date), None, None]) => TransitionTime::From(midnight(date)?),
        ("NoncurrentVersionTransition", [None, None, Some(text), newer]) => {
            TransitionTime::Noncurrent {
                days: days("NoncurrentDays", text)?,
                newer: newer.map(|it| positive(it, NEWER, action)).transpose()?,
            }
        }
        ("Transition", _) => {
            return Err(malformed(
                "Transition needs either Days or Date, and no other time",
            ));
        }
        _ => {
            return Err(malformed(format!(
                "{action} needs NoncurrentDays, and neither Days nor Date"
            )));
        }
    };

    let class = required("StorageClass", text("StorageClass"))?;
    if !TRANSITION_CLASSES.contains(&class) {
        let expected = format!("one of {}", TRANSITION_CLASSES.join(", "));
        return Err(wrong_value("StorageClass", class, expected));
    }
    Ok(Transition {
        time,
        class: class.to_owned(),
    })
}

/// Checks the order of a rule's actions. Transitions to colder classes must be due later, and the expiration must be due last.
pub(super) fn check_transitions(rule: &Rule) -> Result<(), S3Error> {
    for (at, transition) in rule.transitions.iter().enumerate() {
        let action = transition.action();
        if rule.filter.place == FilterPlace::Rule
            && matches!(
                transition.time,
                TransitionTime::Noncurrent { newer: Some(_), .. }
            )
        {
            return Err(S3Error::invalid_request(
                "NewerNoncurrentVersions element can only be used in Lifecycle V2.",
            ));
        }

        for other in rule.transitions[..at]
            .iter()
            .filter(|it| it.action() == action)
        {
            if other.class == transition.class {
                return Err(S3Error::invalid_request(format!(
                    "'StorageClass' must be different for '{action}' actions in same 'Rule'"
                )));
            }
            let (warmer, colder) = if transition.is_colder_than(&other.class) {
                (other, transition)
            } else {
                (transition, other)
            };
            check_order(
                warmer,
                colder.time,
                &format!("{action} action for StorageClass '{}'", colder.class),
            )?;
        }

        match (transition.is_noncurrent(), rule.expiration, rule.older) {
            (false, Some(Expiration::Days(days)), _) => {
                check_order(transition, TransitionTime::Days(days), "Expiration action")?
            }
            (false, Some(Expiration::From(ms)), _) => {
                check_order(transition, TransitionTime::From(ms), "Expiration action")?
            }
            (true, _, Some(older)) => {
                let time = TransitionTime::Noncurrent {
                    days: older.days,
                    newer: older.newer,
                };
                check_order(transition, time, "NoncurrentVersionExpiration action")?;
            }
            _ => {}
        }
    }
    Ok(())
}

fn check_order(
    first: &Transition,
    later: TransitionTime,
    later_action: &str,
) -> Result<(), S3Error> {
    if discriminant(&first.time) != discriminant(&later) {
        return Err(S3Error::invalid_request(
            "Found mixed 'Date' and 'Days' based Expiration and Transition actions in lifecycle rule",
        ));
    }

    let element = |time| match time {
        TransitionTime::Days(days) => ("Days", u64::from(days)),
        TransitionTime::From(time_ms) => ("Date", time_ms),
        TransitionTime::Noncurrent { days, .. } => ("NoncurrentDays", u64::from(days)),
    };
    let (name, value) = element(later);
    if value > element(first.time).1 {
        return Ok(());
    }

    let message = format!(
        "'{name}' in the {later_action} must be greater than '{name}' in the {} action for StorageClass '{}'",
        first.action(),
        first.class
    );
    Err(S3Error::invalid_argument(message, name, value.to_string()))
}

pub(super) fn write_transition(document: &mut Document, transition: &Transition) {
    document.open(transition.action());
    match transition.time {
        TransitionTime::Days(days) => document.value("Days", days),
        TransitionTime::From(time_ms) => document.time("Date", time_ms),
        TransitionTime::Noncurrent { days, newer } => {
            document.value("NoncurrentDays", days);
            document.optional_value("NewerNoncurrentVersions", newer);
        }
    }
    document.text("StorageClass", &transition.class);
    document.close(transition.action());
}
