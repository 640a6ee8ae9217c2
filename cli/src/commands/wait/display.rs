//! Shows a wait on standard error: a bar or a spinner on a terminal, and a line now and then in a pipe.

use super::Progress;
use crate::commands::output::{printable, span};
use crate::failure::Failure;
use indicatif::{ProgressBar, ProgressStyle};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

const LOG_EVERY: Duration = Duration::from_secs(10);
/// Counted work that stands still for so long earns a warning.
const WARN_AFTER: Duration = Duration::from_secs(30);

/// Clears its line on the terminal when it is dropped.
pub(in crate::commands) struct ProgressDisplay {
    /// Hidden unless standard error is a terminal.
    bar: ProgressBar,
    /// Replaces the spinner once the work can be counted.
    bar_style: Option<ProgressStyle>,
    log: ProgressLog,
}

impl ProgressDisplay {
    /// With `--json` a program reads the pipe, so it gets errors and warnings only.
    pub(in crate::commands) fn new(is_json: bool) -> Result<Self, Failure> {
        let bar = ProgressBar::new_spinner();
        let style = ProgressStyle::with_template("{bar:30} {percent:>3}%  {msg}");
        Ok(Self {
            bar_style: Some(style.map_err(Failure::failed)?),
            log: ProgressLog::new(bar.is_hidden() && !is_json),
            bar,
        })
    }

    pub(in crate::commands) fn show(&mut self, progress: &Progress, has_advanced: bool) {
        if let Some(left) = progress.left {
            if let Some(style) = self.bar_style.take() {
                self.bar.set_style(style);
            }
            let most = self.bar.length().unwrap_or(0).max(left);
            self.bar.set_length(most);
            self.bar.set_position(most - left);
        }
        self.bar
            .set_message(printable(&progress.summary).into_owned());
        for line in self.log.lines(progress, has_advanced) {
            self.bar.suspend(|| errln!("{}", printable(&line)));
        }
    }

    pub(super) fn show_outage(&self) {
        self.bar.set_message("no answer; trying again");
    }
}

/// Chooses the lines that stay on the screen, or go into the pipe.
struct ProgressLog {
    /// `None` if summaries are not printed.
    summarised_at: Option<Instant>,
    /// `None` before the first count, and from a warning until the work advances again.
    advanced_at: Option<Instant>,
    printed_errors: BTreeSet<String>,
}

impl ProgressLog {
    fn new(prints_summaries: bool) -> Self {
        Self {
            summarised_at: prints_summaries.then(Instant::now),
            advanced_at: None,
            printed_errors: BTreeSet::new(),
        }
    }

    fn lines(&mut self, progress: &Progress, has_advanced: bool) -> Vec<String> {
        let mut lines = progress.errors.clone();
        lines.retain(|error| self.printed_errors.insert(error.clone()));
        if self
            .summarised_at
            .is_some_and(|at| at.elapsed() >= LOG_EVERY)
        {
            self.summarised_at = Some(Instant::now());
            lines.push(progress.summary.clone());
        }
        if has_advanced {
            self.advanced_at = Some(Instant::now());
        } else if self
            .advanced_at
            .is_some_and(|at| at.elapsed() >= WARN_AFTER)
        {
            self.advanced_at = None;
            lines.push(format!(
                "warning: no progress for {}; still waiting. `ringfort status` shows whether a node is down, a disk is full \
                 or balancing is paused",
                span(WARN_AFTER.as_secs())
            ));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn each_error_is_printed_once_and_only_a_pipe_gets_summaries() {
        let progress = Progress::new("half").with_errors(["refused".to_owned()]);
        let mut pipe = ProgressLog::new(true);
        let mut terminal = ProgressLog::new(false);
        assert_eq!(pipe.lines(&progress, false), ["refused"]);
        assert_eq!(terminal.lines(&progress, false), ["refused"]);
        advance(LOG_EVERY).await;
        assert_eq!(pipe.lines(&progress, false), ["half"]);
        assert!(pipe.lines(&progress, false).is_empty());
        assert!(terminal.lines(&progress, false).is_empty());
    }

    #[test]
    fn json_gets_no_summaries() {
        assert!(
            ProgressDisplay::new(true)
                .unwrap()
                .log
                .summarised_at
                .is_none()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn each_standstill_earns_one_warning() {
        let progress = Progress::new("half").with_left(5);
        let mut log = ProgressLog::new(false);
        for _ in 0..2 {
            assert!(log.lines(&progress, true).is_empty());
            advance(WARN_AFTER).await;
            assert!(log.lines(&progress, false)[0].starts_with("warning: no progress"));
            advance(WARN_AFTER).await;
            assert!(log.lines(&progress, false).is_empty());
        }
    }
}
