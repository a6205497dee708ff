//! From the command line to a configuration: reads the files that it names, and asks the machine
//! for facts, since the `config` crate does no input or output.

use std::{fs, io, path::Path};

use config::{
    AgentArgs, AgentConfig, ConfigError, Environment, FileError, Format, SourceError, SourceRef,
    SourceText, Warning, assemble,
};
use uuid::Uuid;

use crate::{TlsFileError, system::interfaces};

/// A configuration that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// A file or directory that cannot be read.
    #[error("config: failed to read {path}: {cause}")]
    Read {
        /// Its path.
        path: String,
        /// What the system says.
        cause: io::Error,
    },
    /// A file in an unknown language, or one that is no text.
    #[error(transparent)]
    File(#[from] FileError),
    /// A text with a mistake.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// A domain that DNS cannot answer for.
    #[error("failed to set up DNS: {0}")]
    Dns(String),
    /// Settings that make no sense.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A certificate, key or authority that cannot be used.
    #[error(transparent)]
    TlsFile(#[from] TlsFileError),
    /// The TLS of the listeners cannot be set up.
    #[error("failed to set up TLS: {0}")]
    Tls(String),
    /// The agent is stopping, so that nothing is reloaded.
    #[error("the agent is shutting down")]
    Stopping,
}

struct FileText {
    path: String,
    text: String,
    format: Format,
}

/// Reads and merges everything that the command line names.
///
/// # Errors
/// The first thing that cannot be used, with file, line and key where there are any.
pub fn load(args: &AgentArgs) -> Result<(AgentConfig, Vec<Warning>), LoadError> {
    let mut warnings = Vec::new();
    let mut files = Vec::new();
    for source in &args.sources {
        match source {
            SourceRef::File(path) | SourceRef::Directory(path) if Path::new(path).is_dir() => {
                read_directory(path, args.config_format, &mut files, &mut warnings)?;
            }
            SourceRef::File(path) | SourceRef::Directory(path) => {
                let format = Format::of_file(path, args.config_format)?;
                files.push(read_file(path.clone(), format)?);
            }
            SourceRef::Hcl(_) => {}
        }
    }
    let texts: Vec<SourceText<'_>> = files
        .iter()
        .map(|file| SourceText { name: &file.path, text: &file.text, format: file.format })
        .collect();
    let (settings, more) = assemble(args, &texts)?;
    warnings.extend(more);
    let (config, more) = AgentConfig::build(settings, &environment())?;
    warnings.extend(more);
    Ok((config, warnings))
}

/// The files of a directory in alphabetical order. Files that are neither `.hcl` nor `.json` are
/// skipped with a warning.
fn read_directory(
    directory: &str,
    forced: Option<Format>,
    files: &mut Vec<FileText>,
    warnings: &mut Vec<Warning>,
) -> Result<(), LoadError> {
    let failed = |cause| LoadError::Read { path: directory.to_owned(), cause };
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        if path.is_file() {
            paths.push(path.to_string_lossy().into_owned());
        }
    }
    paths.sort();
    for path in paths {
        match Format::of_directory_entry(&path, forced) {
            Ok(format) => files.push(read_file(path, format)?),
            Err(warning) => warnings.push(warning),
        }
    }
    Ok(())
}

fn read_file(path: String, format: Format) -> Result<FileText, LoadError> {
    let bytes = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(cause) => return Err(LoadError::Read { path, cause }),
    };
    let text = config::text_of(&path, bytes)?;
    Ok(FileText { path, text, format })
}

fn environment() -> Environment {
    let hostname = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let node_id_candidate = Uuid::new_v4().to_string();
    Environment { hostname, node_id_candidate, interfaces: interfaces::all(), is_example: false }
}
