//! Short ways to write steps.

use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::step::{Step, StepAction};

/// What a finding takes as its remedy: steps, or a sentence that becomes one manual step.
pub trait IntoSteps {
    /// The steps, in order.
    fn into_steps(self) -> Vec<Step>;
}

impl IntoSteps for Vec<Step> {
    fn into_steps(self) -> Vec<Step> {
        self
    }
}

impl<const N: usize> IntoSteps for [Step; N] {
    fn into_steps(self) -> Vec<Step> {
        self.into()
    }
}

impl IntoSteps for Step {
    fn into_steps(self) -> Vec<Step> {
        vec![self]
    }
}

impl IntoSteps for &str {
    fn into_steps(self) -> Vec<Step> {
        vec![manual(self)]
    }
}

impl IntoSteps for String {
    fn into_steps(self) -> Vec<Step> {
        vec![manual(self)]
    }
}

/// Follows the advice to free space, if the disk itself can delete nothing.
pub(crate) const OR_ENLARGE: &str = "If you cannot, stop that node, copy the disk to a larger file system, mount that in its place, and start the node.";

/// Something that no command does.
pub fn manual(text: impl Into<String>) -> Step {
    Step::new(StepAction::Manual, text)
}

/// A command that changes nothing.
pub fn inspect(text: impl Into<String>) -> Step {
    Step::new(StepAction::Inspect, text)
}

/// An ordinary command.
pub fn run(text: impl Into<String>) -> Step {
    Step::new(StepAction::Run, text)
}

/// A command that accepts a loss.
pub fn accept(text: impl Into<String>) -> Step {
    Step::new(StepAction::Accept, text)
}

/// A wait. It has no limit if its length depends on the amount of data.
pub fn wait(within_s: Option<u64>, text: impl Into<String>) -> Step {
    Step::new(StepAction::Wait { within_s }, text)
}

/// The start or restart of a process.
pub fn restart(node: &str, text: impl Into<String>) -> Step {
    let node = node.to_owned();
    Step::new(StepAction::Restart { node }, text)
}

/// The return of a node's disk or, without a disk, the repair of its network.
pub fn reconnect(node: &str, disk: Option<&str>, text: impl Into<String>) -> Step {
    let node = node.to_owned();
    let disk = disk.map(str::to_owned);
    Step::new(StepAction::Reconnect { node, disk }, text)
}

/// A change of the layout.
pub fn change(text: impl Into<String>) -> Step {
    Step::new(StepAction::Change, text)
}

/// The pause after which a new report knows more.
pub fn look_again() -> Step {
    wait(
        Some(30),
        "Wait a few seconds, and run `ringfort doctor` again for the next steps.",
    )
}

/// The status's one plan for its nodes and disks, or `otherwise` if they need nothing.
pub fn planned_or(status: &ClusterStatus, otherwise: impl IntoSteps) -> Vec<Step> {
    match status.steps.is_empty() {
        true => otherwise.into_steps(),
        false => status.steps.clone(),
    }
}

/// The steps of a finding that ends when the nodes and disks are healthy.
pub fn planned(status: &ClusterStatus) -> Vec<Step> {
    planned_or(status, look_again())
}

/// Something that may make the plan needless, and then the plan.
pub fn before_plan(first: Step, status: &ClusterStatus) -> Vec<Step> {
    let mut plan = status.steps.iter().cloned();
    let next = plan.next().map(|it| it.only_if("that does not help"));
    [first].into_iter().chain(next).chain(plan).collect()
}
