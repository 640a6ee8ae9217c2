//! Advice as a list of typed steps. Findings, refusals and errors at the start all use it.
//!
//! An operator follows the steps in order, and stops before the first fallback. If a step cannot be done, the operator skips to the
//! next fallback. Steps that lose nothing come first.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// One thing that an operator does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Step {
    /// What to do, for programs.
    pub action: StepAction,
    /// What to do, in whole sentences. They quote the command.
    pub text: String,
    /// The command line, quoted for a shell. A word in capitals stands for a value that only the operator knows.
    pub command: Option<String>,
    /// Whether this step and the following ones apply only if an earlier step cannot be done, or has not helped.
    pub is_fallback: bool,
    /// Whether it may lose data, or roll it back.
    pub gives_up_data: bool,
    /// The site of a pair at which it runs. If absent, it runs where the advice was given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<StepSite>,
}

/// A site of a pair, by the role that it had when the advice was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum StepSite {
    /// The site that takes the writes.
    Leader,
    /// The site that keeps the copy.
    Follower,
}

impl StepSite {
    /// A step that runs a command at this site. `text` quotes the command.
    pub fn run(self, text: impl Into<String>) -> Step {
        Step::new(StepAction::Run, text).at(self)
    }

    /// A step at this site that no single command does.
    pub fn manual(self, text: impl Into<String>) -> Step {
        Step::new(StepAction::Manual, text).at(self)
    }
}

/// The kind of a step, and its subject. A node is given by its name, and a disk by its whole id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum StepAction {
    /// Do nothing, and look again.
    Wait {
        /// The wait ends within so many seconds, unless something else fails; `None`: that depends on the amount of data.
        within_s: Option<u64>,
    },
    /// Start a process, or restart it if it runs.
    Restart {
        /// The node or gateway; empty: the process that prints the step.
        node: String,
    },
    /// Stop a process.
    Stop {
        /// The node or gateway; empty: all of them.
        node: String,
    },
    /// Repair a node's network, or bring back one of its disks unchanged and restart the node.
    Reconnect {
        /// The node; empty: the process that prints the step.
        node: String,
        /// The disk. An error at the start gives its folder. `None`: the network.
        disk: Option<String>,
    },
    /// Add empty disks, or new nodes. A node that replaces another gets as many disks as that one had.
    AddHardware {
        /// How many.
        count: u64,
        /// The node that gets the disks; empty: the process that prints the step; `None`: add nodes.
        node: Option<String>,
        /// The zone of the new nodes; `None`: each has a zone of its own.
        zone: Option<String>,
        /// The disk or node whose place the new one takes. An error at the start gives a folder. `None`: keep all.
        replaces: Option<String>,
    },
    /// Change the layout.
    Change,
    /// Give up nodes, disks or damaged records with `unsafe-recover`.
    Recover,
    /// Prepare stopped disks with `cluster restore`.
    Restore,
    /// Save objects from stopped disks with `extract`.
    Extract,
    /// Accept a loss.
    Accept,
    /// Let held deletions go on.
    Release,
    /// Run a command that changes nothing.
    Inspect,
    /// Run any other command.
    Run,
    /// Do what the text says. Treat an unknown kind like this one.
    #[default]
    #[serde(other)]
    Manual,
}

impl Step {
    /// Takes the first `ringfort` command that `text` quotes in backticks as the command, so the two cannot differ. A manual step
    /// has no command.
    pub fn new(action: StepAction, text: impl Into<String>) -> Self {
        let text = text.into();
        let command = commands_in(&text).first().map(|it| (*it).to_owned());
        Self {
            command: command.filter(|_| action != StepAction::Manual),
            is_fallback: false,
            site: None,
            gives_up_data: matches!(action, StepAction::Recover | StepAction::Accept),
            action,
            text,
        }
    }

    /// Makes it a fallback. Its text must say when it applies.
    #[must_use]
    pub fn fallback(mut self) -> Self {
        self.is_fallback = true;
        self
    }

    /// Makes it a fallback, and puts the condition before its text: "If it is lost for good, run …".
    #[must_use]
    pub fn only_if(self, condition: &str) -> Self {
        self.introduced(&format!("If {condition}")).fallback()
    }

    /// Says at which site of a pair it runs, also in its text: "At the follower, run …".
    #[must_use]
    pub fn at(mut self, site: StepSite) -> Self {
        self.site = Some(site);
        self.introduced(match site {
            StepSite::Leader => "At the leader",
            StepSite::Follower => "At the follower",
        })
    }

    fn introduced(mut self, words: &str) -> Self {
        if let Some(first) = self.text.get_mut(..1) {
            first.make_ascii_lowercase();
        }
        self.text = format!("{words}, {}", self.text);
        self
    }

    /// Marks a step that may lose data, although its kind usually does not.
    #[must_use]
    pub fn giving_up_data(mut self) -> Self {
        self.gives_up_data = true;
        self
    }
}

/// The steps as one paragraph.
pub fn in_words(steps: &[Step]) -> String {
    Vec::from_iter(steps.iter().map(|step| step.text.as_str())).join(" ")
}

/// The message of an error, followed by its steps.
pub fn advised(message: &str, steps: &[Step]) -> String {
    match steps {
        [] => message.to_owned(),
        _ if message.ends_with('?') => format!("{message} {}", in_words(steps)),
        _ => format!("{}. {}", message.trim_end_matches('.'), in_words(steps)),
    }
}

/// The `ringfort` commands that a text quotes in backticks. A backtick in a quoted argument does not end a command.
pub fn commands_in(mut text: &str) -> Vec<&str> {
    let mut commands = Vec::new();
    while let Some(start) = text.find("`ringfort ") {
        text = &text[start + 1..];
        let mut is_quoted = false;
        let mut is_escaped = false;
        let end = text.find(|it: char| {
            is_quoted ^= it == '\'' && !is_escaped;
            is_escaped = it == '\\' && !is_quoted;
            it == '`' && !is_quoted
        });
        let Some(end) = end else { break };
        commands.push(&text[..end]);
        text = &text[end + 1..];
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::quoted;
    use crate::message::Problem;
    use serde_json::{from_value, json};

    #[test]
    fn no_name_cuts_a_command_short() {
        for name in ["a", "a`b", "it's `ringfort x`", "\\", "\\'`", "é'", ""] {
            let command = format!("ringfort damage check --key={}", quoted(name));
            let text = format!("It's late: run `{command}`, not `ringfort status`.");
            assert_eq!(commands_in(&text), [command.as_str(), "ringfort status"]);
            assert_eq!(Step::new(StepAction::Run, &text).command, Some(command));
            assert_eq!(Step::new(StepAction::Manual, text).command, None);
        }
    }

    #[test]
    fn a_fallback_says_when_it_applies() {
        let steps = [
            Step::new(StepAction::Manual, "Start n3."),
            Step::new(StepAction::Recover, "Give it up.").only_if("it is lost for good"),
        ];
        assert!(steps[1].is_fallback && steps[1].gives_up_data);
        assert_eq!(
            advised("n3 is down", &steps),
            "n3 is down. Start n3. If it is lost for good, give it up."
        );
    }

    #[test]
    fn the_advice_of_other_releases_is_read() {
        let newer = json!({"action": {"kind": "dust", "shelf": 3}, "text": "Dust it.", "more": 1});
        let step: Step = from_value(newer).unwrap();
        assert_eq!(step, Step::new(StepAction::Manual, "Dust it."));
        let older: Problem = from_value(json!({"code": "Refused", "message": "no"})).unwrap();
        assert!(older.steps.is_empty());
    }
}
