//! A bucket's lifecycle rules, and what they will remove. Nothing is changed here.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::policy::allows;
use ringfort_admin_api::lifecycle::{
    GetLifecycle, LifecycleRule, LifecycleRules, LifecycleTransition, PostLifecyclePreview,
    PreviewGroup, PreviewPage,
};
use ringfort_admin_api::rights::Right;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_lifecycle::{ExpiryCandidate, ExpiryKind, ExpiryScan, ScanCursor};
use ringfort_s3::lifecycle::{
    Expiration, Lifecycle, LifecycleDay, Rule, Transition, TransitionMinimumSize, TransitionTime,
};
use ringfort_s3::xml::lifecycle::read_lifecycle;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A page ends after this long, well before its client times out.
pub(crate) const PAGE_BUDGET: Duration = Duration::from_secs(2);

pub(crate) async fn rules(
    state: AdminState,
    _: Caller,
    GetLifecycle { name }: GetLifecycle,
) -> Result<LifecycleRules, ApiError> {
    let bucket = state.catalog.require_bucket(&name).await?;
    let rules = bucket.lifecycle.iter().flat_map(|it| &it.rules);
    Ok(LifecycleRules {
        rules: rules.map(to_info).collect(),
    })
}

pub(crate) async fn preview(
    state: AdminState,
    caller: Caller,
    PostLifecyclePreview { name, body }: PostLifecyclePreview,
) -> Result<PreviewPage, ApiError> {
    let bucket = state.catalog.require_bucket(&name).await?;
    let draft = body
        .document
        .map(|document| parse_draft(&state, &caller, &bucket, &document))
        .transpose()?;
    let Some(lifecycle) = draft.as_ref().or(bucket.lifecycle.as_deref()) else {
        return Ok(PreviewPage::default());
    };
    let survey = ExpiryScan {
        coordinator: &state.coordinator,
        bucket: &bucket,
        lifecycle,
        day: LifecycleDay::lasting(state.lifecycle_day),
        until_ms: u64::MAX,
    };
    let given = body.place.and_then(|place| hex::decode(place).ok());
    let mut place = given.map_or(ScanCursor::START, |place| ScanCursor::decode(&place));
    let now_ms = survey.coordinator.environment().now_ms();
    let mut groups = Groups::default();
    let began = Instant::now();
    loop {
        let page = survey.page(place).await.map_err(CatalogError::Read)?;
        page.found
            .into_iter()
            .for_each(|found| groups.add(found, now_ms));
        match page.next {
            Some(next) if began.elapsed() < PAGE_BUDGET => place = next,
            next => {
                return Ok(PreviewPage {
                    groups: groups.finish(),
                    next: next.map(|place| hex::encode(place.encode())),
                });
            }
        }
    }
}

/// Filters reveal the tags of objects, so trying rules needs the permission to store them.
fn parse_draft(
    state: &AdminState,
    caller: &Caller,
    bucket: &Bucket,
    document: &str,
) -> Result<Lifecycle, ApiError> {
    let may_store = |key| {
        allows(
            &caller.client.facts(state, key),
            bucket,
            "s3:PutLifecycleConfiguration",
        )
    };
    if !caller.key.as_deref().is_some_and(may_store) {
        caller.require(Right::InspectObjects)?;
    }
    let mut unnamed = 0;
    let new_id = || {
        unnamed += 1;
        format!("unnamed rule {unnamed}")
    };
    read_lifecycle(
        document.as_bytes(),
        TransitionMinimumSize::default(),
        new_id,
    )
    .map_err(|error| ApiError::invalid(error.message))
}

/// The count and bytes of what is removed, grouped by time and rule.
#[derive(Default)]
struct Groups(BTreeMap<GroupKey, (u64, u64)>);

/// The time, the rule, what it does, and the new class.
type GroupKey = (Option<u64>, String, ExpiryKind, Option<String>);

impl Groups {
    fn add(&mut self, found: ExpiryCandidate, now_ms: u64) {
        let at_ms = Some(found.at_ms).filter(|at_ms| *at_ms > now_ms);
        let group = (
            at_ms,
            found.rule,
            found.what,
            found.transition.map(|it| it.class),
        );
        let (count, bytes) = self.0.entry(group).or_default();
        *count += 1;
        *bytes = bytes.saturating_add(found.bytes);
    }

    fn finish(self) -> Vec<PreviewGroup> {
        let groups = self.0.into_iter();
        groups
            .map(
                |((at_ms, rule, what, class), (count, bytes))| PreviewGroup {
                    at_ms,
                    rule,
                    what: class.map_or(what.name().to_owned(), |class| {
                        format!("{} to {class}", what.name())
                    }),
                    count,
                    bytes,
                },
            )
            .collect()
    }
}

fn to_info(rule: &Rule) -> LifecycleRule {
    let filter = &rule.filter;
    LifecycleRule {
        id: rule.id.clone(),
        is_enabled: rule.is_enabled,
        prefix: filter.prefix.clone().unwrap_or_default(),
        tags: filter.tags.clone(),
        size_above: filter.size_above,
        size_below: filter.size_below,
        expire_days: match rule.expiration {
            Some(Expiration::Days(days)) => Some(days),
            _ => None,
        },
        expire_from_ms: match rule.expiration {
            Some(Expiration::From(time_ms)) => Some(time_ms),
            _ => None,
        },
        removes_lone_markers: rule.expiration == Some(Expiration::LoneMarker(true)),
        older_days: rule.older.map(|older| older.days),
        older_kept: rule.older.and_then(|older| older.newer),
        abort_days: rule.abort_days,
        transitions: rule.transitions.iter().map(transition_info).collect(),
    }
}

fn transition_info(transition: &Transition) -> LifecycleTransition {
    let (days, from_ms, kept) = match transition.time {
        TransitionTime::Days(days) => (Some(days), None, None),
        TransitionTime::From(time_ms) => (None, Some(time_ms), None),
        TransitionTime::Noncurrent { days, newer } => (Some(days), None, newer),
    };
    LifecycleTransition {
        class: transition.class.clone(),
        is_noncurrent: transition.is_noncurrent(),
        days,
        from_ms,
        kept,
    }
}
