//! The folder `CAs` among MinIO's certificates. Its authorities count for every connection that the machine's do, and so does the
//! server's own certificate, which a provider often shares.

use crate::failure::Failure;
use crate::input::text;
use ringfort_tls::Trust;
use std::io::ErrorKind;
use std::path::Path;

/// Trusts the authorities in `CAs` below this folder, and returns whether there are any. As in MinIO, a file that cannot be used stops
/// no start: connections that need it fail.
pub(crate) fn trust(certs_dir: &Path) -> bool {
    let folder = certs_dir.join("CAs");
    let listed = std::fs::read_dir(&folder).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = listed.unwrap_or_else(|error| {
        if error.kind() != ErrorKind::NotFound {
            tracing::warn!(%error, "trusting no authority in {}", folder.display());
        }
        Vec::new()
    });
    // Whoever serves this certificate reports its faults.
    if let Err(failure) = trust_file(&certs_dir.join("public.crt")) {
        tracing::debug!(%failure, "not trusting the server's own certificate");
    }
    let mut has_any = false;
    // Kubernetes mounts each file as a link into a hidden folder.
    for file in entries.iter().map(|it| it.path()).filter(|it| !it.is_dir()) {
        match trust_file(&file) {
            Ok(()) => has_any = true,
            Err(failure) => tracing::warn!(%failure, "ignoring a file among the authorities"),
        }
    }
    has_any
}

fn trust_file(file: &Path) -> Result<(), Failure> {
    Trust::add_to_system(text::read("certificate", file)?.as_bytes())
        .map_err(|why| Failure::usage(format!("{} {why}", file.display())))
}
