//! A machine: a place in the network, a disk, a clock and one process. Whatever was done to it, [`Machine::mend`] is the
//! one way back.

use super::clock::Clock;
use super::disk::Disk;
use super::network::{Fault, Place};
use super::process::Process;
use super::sandbox::ROOT;
use super::trace::{Trace, Trouble};
use std::fs::{File, create_dir, remove_dir_all, write};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

/// A machine.
#[derive(Debug)]
pub struct Machine {
    /// Its wire.
    pub place: Place,
    /// Its file system.
    pub disk: Disk,
    /// Another one for `--data`, if that lies apart from the segments.
    pub system_disk: Option<Disk>,
    process: Process,
    // Ended before the process, which could not be ended else.
    trace: Option<Trace>,
    clock: Option<Clock>,
    variables: Vec<(&'static str, String)>,
    /// How much of its log was looked at.
    log_read: u64,
}

impl Machine {
    /// Makes one; nothing runs yet. `number`: from 2 on, each once. `role`: `node` or `gateway`.
    ///
    /// # Errors
    /// The system refuses.
    pub fn make(
        program: &Path,
        role: &str,
        name: &str,
        number: u8,
        has_system_disk: bool,
        variables: &[(&'static str, String)],
    ) -> Result<Self, String> {
        let place = Place::make(name, number)?;
        let disk = Disk::make(name)?;
        let system_disk = has_system_disk
            .then(|| Disk::make(&format!("{name}-system")))
            .transpose()?;
        let folder = system_disk
            .as_ref()
            .unwrap_or(&disk)
            .folder()
            .display()
            .to_string();
        let arguments = vec![role.to_owned(), "--data".to_owned(), folder];
        Ok(Self {
            place,
            disk,
            system_disk,
            process: Process::new(program.to_owned(), arguments, log_of(name)),
            trace: None,
            clock: None,
            variables: variables.to_vec(),
            log_read: 0,
        })
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.place.name
    }

    /// Its process's `--data`.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        self.system_disk.as_ref().unwrap_or(&self.disk).folder()
    }

    /// Gives its process a variable from the next start on.
    pub fn set_variable(&mut self, name: &'static str, value: String) {
        self.variables.push((name, value));
    }

    /// Starts its process. `more`: what the first start says beside.
    ///
    /// # Errors
    /// The system refuses.
    pub fn start(&mut self, more: &[String]) -> Result<(), String> {
        let mut variables = self.variables.clone();
        variables.extend(self.clock.iter().flat_map(Clock::variables));
        self.process.start(&self.place, more, &variables)
    }

    /// SIGKILL.
    pub fn kill(&mut self) {
        self.trace = None;
        self.process.kill();
    }

    /// SIGTERM.
    ///
    /// # Errors
    /// It does not run.
    pub fn stop(&mut self) -> Result<(), String> {
        self.process.stop()
    }

    /// SIGSTOP.
    ///
    /// # Errors
    /// It does not run.
    pub fn pause(&mut self) -> Result<(), String> {
        self.process.signal("STOP")
    }

    /// Machines lose power in the same instant, and with it all that their disks had not synced.
    ///
    /// They stand still before: a machine without power answers nobody. The kernel tells some callers of `fdatasync` that
    /// all is well while `EXT4_IOC_SHUTDOWN` drops what they wrote, and a node would acknowledge that.
    ///
    /// # Errors
    /// The kernel does not have what it takes.
    pub fn lose_power(machines: &mut [&mut Self]) -> Result<(), String> {
        for machine in machines.iter_mut() {
            // One that does not run acknowledges nothing.
            let _ = machine.pause();
        }
        let mut disks: Vec<_> = machines
            .iter_mut()
            .flat_map(|it| it.system_disk.iter_mut().chain([&mut it.disk]))
            .collect();
        Disk::lose_power(&mut disks)?;
        machines.iter_mut().for_each(|machine| machine.kill());
        Ok(())
    }

    /// Its wire gets worse.
    ///
    /// # Errors
    /// The kernel does not have what it takes.
    pub fn strike_wire(&mut self, fault: &Fault) -> Result<(), String> {
        self.place.strike(fault)
    }

    /// Its files go wrong.
    ///
    /// # Errors
    /// strace is not there, or may not.
    pub fn strike_files(&mut self, trouble: Trouble) -> Result<(), String> {
        let id = self.process.id().ok_or("it does not run")?;
        self.trace = Some(Trace::begin(id, trouble)?);
        Ok(())
    }

    /// Starts it again with a clock that can be moved, if it has none.
    ///
    /// # Errors
    /// libfaketime is not installed.
    pub fn take_clock(&mut self) -> Result<(), String> {
        if self.clock.is_some() {
            return Ok(());
        }
        let clock = Clock::new(self.name())?;
        self.kill();
        self.clock = Some(clock);
        self.start(&[])?;
        Clock::await_taken(self.process.id().ok_or("it does not run")?)
    }

    /// Its clock is ahead, or behind, from now on.
    ///
    /// # Errors
    /// It has none that can be moved.
    pub fn move_clock(&self, ahead_ms: i64) -> Result<(), String> {
        let clock = self.clock.as_ref();
        clock.ok_or("it has the system's clock")?.set(ahead_ms)
    }

    /// Where its process keeps a node's disk.
    #[must_use]
    pub fn segments(&self) -> PathBuf {
        self.disk.folder().join("disk1")
    }

    /// Its node's disk is exchanged for an empty one. Ends the process.
    ///
    /// # Errors
    /// The system refuses.
    pub fn empty(&mut self) -> Result<(), String> {
        self.kill();
        if self.disk.is_broken() {
            self.disk.mend()?;
        }
        let disk = self.segments();
        match remove_dir_all(&disk) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(error.to_string());
            }
            _ => {}
        }
        // As an operator says that the new one is new.
        create_dir(&disk)
            .and_then(|()| write(disk.join("new-disk"), "lost"))
            .map_err(|error| error.to_string())
    }

    /// All is well with it again, whatever was done to it, and its process runs.
    ///
    /// # Errors
    /// The system refuses.
    pub fn mend(&mut self) -> Result<(), String> {
        self.trace = None;
        // It may not run.
        let _ = self.process.signal("CONT");
        self.place.mend()?;
        if let Some(clock) = &self.clock {
            clock.set(0)?;
        }
        if self.disk.is_broken() {
            self.kill();
        }
        self.disk.mend()?;
        self.system_disk.iter_mut().try_for_each(Disk::mend)?;
        self.start(&[])
    }
}

impl Machine {
    /// What its process did since the last look and never may, whatever is done to it: panic, or end by itself.
    pub fn misdeeds(&mut self) -> Vec<String> {
        let mut misdeeds = self.process.take_ends();
        let mut log = String::new();
        let read = File::open(log_of(self.name())).and_then(|mut file| {
            file.seek(SeekFrom::Start(self.log_read))?;
            let mut bytes = Vec::new();
            self.log_read += u64::try_from(file.read_to_end(&mut bytes)?).unwrap_or(0);
            log = String::from_utf8_lossy(&bytes).into_owned();
            Ok(())
        });
        misdeeds.extend(read.err().map(|error| format!("its log: {error}")));
        let panics = log.lines().filter(|line| line.contains("panicked at"));
        misdeeds.extend(panics.map(str::to_owned));
        let name = self.name();
        misdeeds
            .iter()
            .map(|what| format!("{name}: {what}"))
            .collect()
    }
}

/// Where a machine's process writes its log.
#[must_use]
pub fn log_of(name: &str) -> PathBuf {
    format!("{ROOT}/logs/{name}.log").into()
}
