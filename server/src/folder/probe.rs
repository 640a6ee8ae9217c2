//! Looks at folders whose disk may hang. A call that does not return in time is left behind on its thread.

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

/// How long a disk has to answer.
const WITHIN: Duration = Duration::from_secs(5);

/// The result for each folder; `None` where its disk did not answer. Blocks.
pub(crate) fn each<T: Send + 'static>(
    folders: &[PathBuf],
    look: impl Fn(&Path) -> T + Clone + Send + 'static,
) -> Vec<Option<T>> {
    let mut found: Vec<Option<T>> = folders.iter().map(|_| None).collect();
    let (sender, answers) = mpsc::channel();
    for (at, folder) in folders.iter().enumerate() {
        let (sender, own, own_look) = (sender.clone(), folder.clone(), look.clone());
        // The receiver is gone if the answer is late.
        let answer = move || drop(sender.send((at, own_look(&own))));
        if std::thread::Builder::new().spawn(answer).is_err() {
            found[at] = Some(look(folder));
        }
    }
    drop(sender);
    while let Ok((at, answer)) = answers.recv_timeout(WITHIN) {
        found[at] = Some(answer);
    }
    found
}

/// Like [`each`], for one folder.
pub(crate) fn one<T: Send + 'static>(
    folder: &Path,
    look: impl Fn(&Path) -> T + Clone + Send + 'static,
) -> Option<T> {
    each(&[folder.to_owned()], look).pop().flatten()
}
