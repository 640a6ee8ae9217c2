//! What `ringfort doctor` must say during a fault and after it, and the faults that only test that.

use super::{Cluster, wait};
use crate::chaos::machine::Machine;
use crate::chaos::nemesis::Nemesis;
use ringfort_admin_api::claim::ClaimKind;
use ringfort_admin_api::health::{Diagnosis, Finding};
use ringfort_tests::clients::witness::CLEARS_WITHIN;
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(60);

fn words(problems: &[Finding]) -> String {
    let all = problems
        .iter()
        .map(|it| format!("{}: {}", it.code, it.what));
    format!("[{}]", Vec::from_iter(all).join(" | "))
}

impl Cluster {
    /// Asks the last node that is not `cut_off`.
    fn problems(&self, cut_off: Option<&str>) -> Result<Vec<Finding>, String> {
        let last = self.nodes.iter().rfind(|it| Some(it.name()) != cut_off);
        let last = last.ok_or("there is no node to ask")?;
        let asked = self.ask_node(last, &["doctor"]);
        let mut report: Diagnosis = asked.or_else(|_| self.ask(&["doctor"]))?;
        // No fault causes that one, so it must not pass for an alarm.
        report
            .findings
            .retain(|it| it.is_problem && it.code != "kms-key-not-exported");
        Ok(report.findings)
    }

    /// Judges the report after 30 s of these faults. `failure`: what a client has got all that time.
    pub(in crate::chaos) fn check_report(
        &self,
        nemeses: &[Nemesis],
        failure: Option<&str>,
    ) -> Result<(), String> {
        let cut_off = match nemeses.contains(&Nemesis::CallsBlocked) {
            true => self.status()?.control.members.into_iter().next(),
            false => None,
        };
        let problems = self.problems(cut_off.as_deref())?;
        let said = format!(
            "a client gets {}; doctor says {}",
            failure.unwrap_or("200"),
            words(&problems)
        );
        eprintln!("{said}");
        let is_harmless = |it: &Nemesis| matches!(it, Nemesis::RollingRestart | Nemesis::Strangers);
        let has = |code: &str| problems.iter().any(|it| it.code == code);
        let is_right = match problems.is_empty() {
            true => failure.is_none(),
            false => {
                !nemeses.iter().all(is_harmless)
                    && (failure.is_some() || !has("partitions-without-quorum"))
            }
        };
        let is_named = nemeses.iter().all(|nemesis| match nemesis.finding() {
            Some(code) if *nemesis == Nemesis::SystemDiskFull => has(code),
            Some(code) => problems.iter().filter(|it| it.code == code).count() == 1,
            None => true,
        });
        // The control of this rule: the client must notice a fault that stops it.
        let stops_clients =
            |it: &Nemesis| matches!(it, Nemesis::NoGateway | Nemesis::CertificateExpired);
        let is_felt = failure.is_some() || !nemeses.iter().any(stops_clients);
        (is_right && is_named && is_felt).then_some(()).ok_or(said)
    }

    /// Waits until the report is clear. Damage outlasts its fault, so then only the service counts.
    pub(in crate::chaos) fn await_clear(&self, cured: Instant) -> Result<(), String> {
        wait(CLEARS_WITHIN.saturating_sub(cured.elapsed()), || {
            let mut problems = self.problems(None)?;
            problems.retain(|it| !self.has_rotted || it.claim == Some(ClaimKind::Serving));
            if problems.is_empty() {
                eprintln!(
                    "doctor is clear {} s after the cure",
                    cured.elapsed().as_secs()
                );
                return Ok(());
            }
            std::thread::sleep(Duration::from_secs(2));
            Err(format!("doctor still says {}", words(&problems)))
        })
    }

    /// Restarts each process in turn, as an upgrade does. The report has no problem after any of them.
    pub(in crate::chaos) fn restart_in_turn(&mut self) -> Result<(), String> {
        for at in 0..self.nodes.len() + self.gateways.len() {
            let machine = self.nodes.iter_mut().chain(&mut self.gateways).nth(at);
            let machine = machine.ok_or("there is no such machine")?;
            machine.stop()?;
            machine.start(&[])?;
            self.wait_ready(PATIENCE)?;
            self.wait_whole(PATIENCE)?;
            let problems = self.problems(None)?;
            if !problems.is_empty() {
                self.wrongs
                    .push(format!("after a restart, doctor says {}", words(&problems)));
            }
        }
        Ok(())
    }

    pub(in crate::chaos) fn crash_repeatedly(&mut self, node: usize) -> Result<(), String> {
        (0..5).try_for_each(|_| {
            self.nodes[node].kill();
            self.nodes[node].start(&[])?;
            self.wait_ready(PATIENCE)
        })
    }

    /// Gives a running gateway a certificate that is about to expire, and returns when it has.
    pub(in crate::chaos) fn expire_certificate(&self, gateway: usize) -> Result<(), String> {
        // A process reads the file every five seconds.
        const LASTS: Duration = Duration::from_secs(12);
        let authority = self.authority.as_ref().ok_or("the gateways have no TLS")?;
        authority.issue(&self.gateways[gateway].place, LASTS)?;
        // It is valid throughout its last second, and a connection from then stays open.
        std::thread::sleep(LASTS + Duration::from_secs(1));
        Ok(())
    }

    /// Fills the system disks of all nodes but the last, and restarts those nodes.
    pub(in crate::chaos) fn fill_system_disks(&mut self) -> Result<(), String> {
        self.nodes.iter_mut().rev().skip(1).try_for_each(|node| {
            node.stop()?;
            node.system_disk
                .as_ref()
                .ok_or("it has no system disk")?
                .fill()?;
            node.start(&[])
        })
    }

    /// The first node of the control set.
    pub(in crate::chaos) fn conductor(&mut self) -> Result<&mut Machine, String> {
        let first = self.status()?.control.members.into_iter().next();
        let found = self
            .nodes
            .iter_mut()
            .find(|it| Some(it.name()) == first.as_deref());
        found.ok_or_else(|| "the control set is empty".to_owned())
    }
}
