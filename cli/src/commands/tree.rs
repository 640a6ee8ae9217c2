//! The command tree as people meet it: `--help` grouped by task, and other tools' verbs as hidden aliases.

use super::Cli;
use clap::builder::Styles;
use clap::{Command, CommandFactory as _};

/// A part of the top-level help.
struct Group {
    heading: &'static str,
    commands: &'static [&'static str],
    /// Command lines, without `ringfort`.
    examples: &'static [&'static str],
}

#[rustfmt::skip]
const GROUPS: &[Group] = &[
    Group {
        heading: "Run a store",
        commands: &["server", "cluster", "node", "gateway", "config", "layout"],
        examples: &["server --data ./store --bucket photos", "layout apply --drain n3 --wait"],
    },
    Group {
        heading: "Buckets and objects",
        commands: &["bucket", "snapshot", "find", "du", "target", "tier"],
        examples: &["bucket create photos", "bucket quota photos --bytes 500GB"],
    },
    Group {
        heading: "Give access",
        commands: &["key", "user", "group", "policy", "role", "account", "operator", "audit"],
        examples: &["user create ann", "policy attach AmazonS3ReadOnlyAccess --user ann", "key create --user ann"],
    },
    Group {
        heading: "Encrypt",
        commands: &["kms", "rewrite"],
        examples: &["rewrite encrypt photos --wait"],
    },
    Group {
        heading: "Keep copies",
        commands: &["remote", "replication", "site", "backup"],
        examples: &[
            "remote create dr https://s3.example:9000 --remote-access-key KEY --remote-secret-key-file dr.secret",
            "replication create photos --to dr",
        ],
    },
    Group {
        heading: "Move in, and keep the set-up in a file",
        commands: &["import", "takeover", "apply", "export"],
        examples: &["import start http://minio:9000 --source-access-key KEY --source-secret-key-file minio.secret --dry-run"],
    },
    Group {
        heading: "Check and repair",
        commands: &["status", "doctor", "trace", "ready", "jobs", "verify", "scrub", "repair", "damage", "unsafe-recover", "extract"],
        examples: &["doctor --data ./store", "trace --slower-than 500ms"],
    },
    Group {
        heading: "This command",
        commands: &["profile", "completions", "version"],
        examples: &["profile create prod --admin-endpoint https://s3.example:9001 --admin-token-file token", "status --profile prod"],
    },
];

/// Each verb with its synonyms.
const SYNONYMS: [(&str, &[&str]); 6] = [
    ("create", &["add"]),
    ("list", &["ls"]),
    ("show", &["status", "info"]),
    ("enable", &["on"]),
    ("disable", &["off"]),
    ("delete", &["remove", "rm"]),
];

/// The whole command line.
pub(crate) fn tree() -> Command {
    let root = with_synonyms(Cli::command());
    let template = help_template(&root);
    root.help_template(template)
}

/// A synonym yields to a command that already has its name.
fn with_synonyms(mut noun: Command) -> Command {
    for (verb, synonyms) in SYNONYMS {
        for &synonym in synonyms {
            let has_verb = noun.get_subcommands().any(|it| it.get_name() == verb);
            if has_verb && noun.find_subcommand(synonym).is_none() {
                noun = noun.mut_subcommands(|it| match it.get_name() == verb {
                    true => it.alias(synonym),
                    false => it,
                });
            }
        }
    }
    noun.mut_subcommands(with_synonyms)
}

fn help_template(root: &Command) -> String {
    let styles = Styles::default();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let names = root.get_subcommands().map(Command::get_name);
    let width = names.map(str::len).max().unwrap_or_default();
    let mut text = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for group in GROUPS {
        text += &format!("\n{header}{}:{header:#}\n", group.heading);
        for command in group
            .commands
            .iter()
            .filter_map(|it| root.find_subcommand(it))
        {
            let about = command.get_about().map(ToString::to_string);
            let (name, about) = (command.get_name(), about.unwrap_or_default());
            text += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
        for example in group.examples {
            text += &format!("    $ ringfort {example}\n");
        }
    }
    format!(
        "{text}\n{header}Options:{header:#}\n{{options}}\n\n\
         `ringfort COMMAND --help` explains a command. One that calls a running store finds it by --profile, --data or --admin-endpoint."
    )
}

#[cfg(test)]
mod tests;
