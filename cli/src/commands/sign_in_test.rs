//! `ringfort user test`: what a person's sign-in would find.

use crate::commands::admin_args::AdminArgs;
use crate::commands::identity::keys_pause;
use crate::commands::output::{printable, success_if};
use crate::failure::Failure;
use ringfort_admin_api::people::{GetSignInTest, SignInTest};
use std::process::ExitCode;

#[derive(clap::Args)]
pub(crate) struct TestArgs {
    /// The name with which the person signs in, or that of their user
    name: String,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(args: TestArgs) -> Result<ExitCode, Failure> {
    let test = args.admin.call(GetSignInTest { name: args.name }).await?;
    args.admin.print(&test, print)?;
    Ok(success_if(test.problems.is_empty()))
}

fn print(test: &SignInTest) {
    if let Some(person) = &test.person {
        let state = if test.user_exists {
            "exists"
        } else {
            "would be created"
        };
        let user = test
            .user
            .as_ref()
            .map(|it| format!("{it} ({state} in the account {})", test.account));
        lines("provider", [&person.provider]);
        lines("login", [&person.login]);
        lines("entry", Some(&person.dn).filter(|it| !it.is_empty()));
        lines("id", &person.id);
        lines("groups there", &test.provider_groups);
        lines("linked groups", &person.linked_groups);
        lines("policies", &test.policies);
        lines("user", &user);
        lines("keys pause", [&keys_pause(person)]);
    }
    lines("warning", &test.warnings);
    lines("problem", &test.problems);
    let verb = if test.problems.is_empty() {
        "can"
    } else {
        "cannot"
    };
    outln!("This person {verb} sign in.");
}

/// Prints a line for each value. Only the first has the label.
fn lines<'a>(mut label: &str, values: impl IntoIterator<Item = &'a String>) {
    for value in values {
        outln!("{:13}  {}", std::mem::take(&mut label), printable(value));
    }
}
