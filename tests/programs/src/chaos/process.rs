//! A process of the cluster: started in its place, and ended or stopped by its id.

use super::network::Place;
use super::tool;
use std::fs::OpenOptions;
use std::path::PathBuf;
use std::process::{Child, Stdio};

/// A process, running or not.
#[derive(Debug)]
pub struct Process {
    program: PathBuf,
    /// What each start says.
    arguments: Vec<String>,
    /// Where all its starts write.
    log: PathBuf,
    child: Option<Child>,
    /// How it ended when nobody had ended it.
    ends: Vec<String>,
}

impl Process {
    /// Nothing runs yet.
    #[must_use]
    pub fn new(program: PathBuf, arguments: Vec<String>, log: PathBuf) -> Self {
        Self {
            program,
            arguments,
            log,
            child: None,
            ends: Vec::new(),
        }
    }

    /// Starts it, if it does not run. `more`: arguments of this start alone.
    ///
    /// # Errors
    /// The system refuses.
    pub fn start(
        &mut self,
        place: &Place,
        more: &[String],
        variables: &[(&str, String)],
    ) -> Result<(), String> {
        if self.is_running() {
            return Ok(());
        }
        let open = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = open.map_err(|error| format!("{}: {error}", self.log.display()))?;
        let errors = log.try_clone().map_err(|error| error.to_string())?;
        let child = place
            .command(&self.program)
            .args(&self.arguments)
            .args(more)
            .envs(variables.iter().cloned())
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors)
            .spawn();
        self.child = Some(child.map_err(|error| error.to_string())?);
        Ok(())
    }

    /// Whether it runs, or stands still.
    pub fn is_running(&mut self) -> bool {
        let Some(child) = &mut self.child else {
            return false;
        };
        match child.try_wait() {
            Ok(None) => true,
            Ok(Some(status)) => {
                self.ends.push(format!("it ended by itself: {status}"));
                self.child = None;
                false
            }
            Err(_) => false,
        }
    }

    /// How it ended, each time that nobody had ended it, since this was asked last.
    pub fn take_ends(&mut self) -> Vec<String> {
        // Notes an end that nobody has seen yet.
        let _ = self.is_running();
        std::mem::take(&mut self.ends)
    }

    /// Its id.
    #[must_use]
    pub fn id(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// SIGKILL, and waits until it is gone.
    pub fn kill(&mut self) {
        if self.is_running()
            && let Some(mut child) = self.child.take()
        {
            // It may have ended just now.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// SIGTERM, and waits until it has ended.
    ///
    /// # Errors
    /// It does not run.
    pub fn stop(&mut self) -> Result<(), String> {
        self.signal("TERM")?;
        let ended = self.child.take().map(|mut child| child.wait()).transpose();
        ended.map(drop).map_err(|error| error.to_string())
    }

    /// Sends a signal, such as `STOP`.
    ///
    /// # Errors
    /// It has ended.
    pub fn signal(&mut self, name: &str) -> Result<(), String> {
        match self.id().filter(|_| self.is_running()) {
            Some(id) => tool::run(&format!("kill -{name} {id}")).map(drop),
            None => Err("it does not run".to_owned()),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
