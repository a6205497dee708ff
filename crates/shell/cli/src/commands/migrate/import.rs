//! `consul migrate import`.

use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::{MetadataExt, fchown},
    path::Path,
};

use model::standby::IMPORT_FILE;
use state::{Archive, MAX_ARCHIVE_BYTES};

use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Import {
    data_dir: String,
}

impl Subcommand for Import {
    const PAGE: HelpPage = HelpPage {
        path: "migrate import",
        synopsis: "Make a server start with a snapshot of Consul's data",
        usage: &["-data-dir DIR FILE"],
        about: &[
            "Verify a snapshot and copy it to `import.snap` in a server's data directory. At its \
             next start, the server waits for the other servers and for all Consul servers to \
             stop. It then moves Consul's Raft data to `raft.consul` and forms the cluster with \
             the snapshot. One server of the cluster needs the file.",
            "Writes that Consul accepts after the snapshot are lost. `consul migrate run` loses \
             none.",
            "$ consul migrate import -data-dir /opt/consul backup.snap",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.data_dir, "data-dir", "Data directory of the server.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let ([file], false) = (&call.args[..], self.data_dir.is_empty()) else {
            return Err(Failure::new("Must specify -data-dir and one snapshot file"));
        };
        let mut archive = Vec::new();
        File::open(call.environment.resolve_path(file))
            .and_then(|file| file.take(MAX_ARCHIVE_BYTES + 1).read_to_end(&mut archive))
            .context("Error reading snapshot file")?;
        let data_dir = call.environment.resolve_path(&self.data_dir);
        let report = install(&data_dir, &archive)?;
        // Remove the link to the fence, the file that stopped Consul's writes. The link vouched for
        // the previous import file, and says nothing about this one.
        super::single::remove(&data_dir.join(migration::FENCE_LINK)).map(|()| report)
    }
}

/// Verifies `archive` and makes it the import file of the server with this data directory.
pub(super) fn install(data_dir: &Path, archive: &[u8]) -> Result<Report, Failure> {
    if archive.len() as u64 > MAX_ARCHIVE_BYTES {
        let message = format!("The snapshot exceeds {MAX_ARCHIVE_BYTES} bytes; delete data first");
        return Err(Failure::new(message));
    }
    if raft::recovery::has_state(data_dir).context("Error reading the data directory")? {
        return Err(Failure::new(
            "The server already has Proconsul's data; replace it with `consul snapshot restore`",
        ));
    }
    let opened = Archive::read(archive).context("Error verifying snapshot")?;
    let warnings = opened.to_store().context("Error verifying snapshot")?.warnings;
    let path = data_dir.join(IMPORT_FILE);
    write(data_dir, &path, archive)
        .map_err(|error| Failure::new(format!("Error writing {}: {error}", path.display())))?;
    let report = Report::text(format!(
        "Wrote {} with index {}. Stop all Consul servers, then start them as Proconsul.",
        path.display(),
        opened.meta().index
    ));
    Ok(report.warnings(warnings.iter().map(String::as_str)))
}

fn write(data_dir: &Path, path: &Path, archive: &[u8]) -> io::Result<()> {
    let owner = fs::metadata(data_dir)?;
    let new = durable_file::Replacement::create(path, durable_file::Mode::Private)?;
    // Set the owner first, so that a crash cannot leave a file that the agent may not read.
    if new.file().metadata()?.uid() == 0 {
        fchown(new.file(), Some(owner.uid()), Some(owner.gid()))?;
    }
    new.commit_with(archive)
}
