//! `ringfort bucket lifecycle`: a bucket's rules, and what they will remove.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{Column, bytes, moment, print_columns};
use crate::failure::Failure;
use clap::Args;
use ringfort_admin_api::lifecycle::{
    GetLifecycle, LifecycleRule, LifecycleRules, LifecycleTransition, PostLifecyclePreview,
    PreviewGroup, PreviewRequest,
};
use serde::Serialize;
use std::collections::BTreeMap;

/// Whose rules.
#[derive(Args)]
pub(crate) struct LifecycleArgs {
    /// The bucket's name
    name: String,
    /// Show what the rules will delete or move, how much, and when. Reads the whole bucket and changes nothing
    #[arg(long)]
    preview: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// What the rules of a bucket will remove.
#[derive(Default, Serialize)]
struct Preview {
    groups: Vec<PreviewGroup>,
}

/// Runs the command.
pub(crate) async fn run(args: &LifecycleArgs) -> Result<(), Failure> {
    if !args.preview {
        let name = args.name.clone();
        let rules = args.admin.call(GetLifecycle { name }).await?;
        return args.admin.print(&rules, |it| print_rules(&args.name, it));
    }
    let mut merged: BTreeMap<(Option<u64>, String, String), (u64, u64)> = BTreeMap::new();
    let mut place = None;
    loop {
        let name = args.name.clone();
        let body = PreviewRequest {
            place,
            document: None,
        };
        let page = args.admin.call(PostLifecyclePreview { name, body }).await?;
        for group in page.groups {
            let key = (group.at_ms, group.rule, group.what);
            let (count, bytes) = merged.entry(key).or_default();
            *count += group.count;
            *bytes = bytes.saturating_add(group.bytes);
        }
        place = page.next;
        if place.is_none() {
            break;
        }
    }
    let groups = merged.into_iter();
    let groups = groups.map(|((at_ms, rule, what), (count, bytes))| PreviewGroup {
        at_ms,
        rule,
        what,
        count,
        bytes,
    });
    let groups = groups.collect();
    args.admin
        .print(&Preview { groups }, |it| print_preview(&args.name, it))
}

fn print_rules(bucket: &str, rules: &LifecycleRules) {
    if rules.rules.is_empty() {
        outln!("{bucket} has no lifecycle rules");
        return;
    }
    let columns: &[Column<LifecycleRule>] = &[
        ("RULE", |it| it.id.clone()),
        ("STATUS", |it| match it.is_enabled {
            true => "enabled".to_owned(),
            false => "disabled".to_owned(),
        }),
        ("FOR", scope_of),
        ("DELETES", effect_of),
        ("MOVES", |it| {
            Vec::from_iter(it.transitions.iter().map(describe_transition)).join(", ")
        }),
    ];
    print_columns(columns, &rules.rules);
}

fn print_preview(bucket: &str, preview: &Preview) {
    if preview.groups.is_empty() {
        outln!("the lifecycle rules of {bucket} will delete nothing of what is there now");
        return;
    }
    let columns: &[Column<PreviewGroup>] = &[
        ("WHEN", |it| it.at_ms.map_or("next run".to_owned(), moment)),
        ("RULE", |it| it.rule.clone()),
        ("WHAT", |it| it.what.replace('-', " ")),
        ("COUNT", |it| it.count.to_string()),
        ("SIZE", |it| bytes(it.bytes)),
    ];
    print_columns(columns, &preview.groups);
}

/// Which objects a rule is for.
fn scope_of(rule: &LifecycleRule) -> String {
    let mut conditions = Vec::new();
    if !rule.prefix.is_empty() {
        conditions.push(format!("{}*", rule.prefix));
    }
    let tags = rule.tags.iter();
    conditions.extend(tags.map(|(key, value)| format!("tag {key}={value}")));
    conditions.extend(
        rule.size_above
            .map(|size| format!("more than {size} bytes")),
    );
    conditions.extend(
        rule.size_below
            .map(|size| format!("fewer than {size} bytes")),
    );
    match conditions.is_empty() {
        true => "all objects".to_owned(),
        false => conditions.join(", "),
    }
}

fn effect_of(rule: &LifecycleRule) -> String {
    let mut effects = Vec::new();
    effects.extend(
        rule.expire_days
            .map(|days| format!("objects after {days}d")),
    );
    let from = rule.expire_from_ms;
    effects.extend(from.map(|from_ms| format!("objects from {}", moment(from_ms))));
    effects.extend(rule.older_days.map(|days| {
        let kept = rule
            .older_kept
            .map(|kept| format!(" except the newest {kept}"));
        format!("older versions after {days}d{}", kept.unwrap_or_default())
    }));
    if rule.removes_lone_markers {
        effects.push("delete markers without versions".to_owned());
    }
    effects.extend(
        rule.abort_days
            .map(|days| format!("unfinished uploads after {days}d")),
    );
    effects.join(", ")
}

fn describe_transition(transition: &LifecycleTransition) -> String {
    let what = if transition.is_noncurrent {
        "older versions"
    } else {
        "objects"
    };
    let mut words = vec![format!("{what} to {}", transition.class)];
    words.extend(transition.days.map(|days| format!("after {days}d")));
    words.extend(transition.from_ms.map(|ms| format!("from {}", moment(ms))));
    words.extend(
        transition
            .kept
            .map(|kept| format!("except the newest {kept}")),
    );
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_reads_as_a_sentence() {
        let rule = LifecycleRule {
            prefix: "logs/".to_owned(),
            tags: vec![("a".to_owned(), "b".to_owned())],
            size_above: Some(5),
            expire_days: Some(30),
            older_days: Some(3),
            older_kept: Some(2),
            ..LifecycleRule::default()
        };
        assert_eq!(scope_of(&rule), "logs/*, tag a=b, more than 5 bytes");
        assert_eq!(
            effect_of(&rule),
            "objects after 30d, older versions after 3d except the newest 2"
        );
        assert_eq!(scope_of(&LifecycleRule::default()), "all objects");
    }
}
