//! Builds the configuration from the command line. Reads the files and gathers host information,
//! because the `config` crate does no I/O.

use std::{fs, io, path::Path};

use config::{
    AgentArgs, AgentConfig, ConfigError, Environment, FileError, Format, SourceError, SourceRef,
    SourceText, Warning, assemble,
};
use uuid::Uuid;

use crate::{TlsFileError, system::interfaces};

/// Error loading or reloading the configuration.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// A file or directory cannot be read.
    #[error("config: failed to read {path}: {cause}")]
    Read { path: String, cause: io::Error },
    /// A file has an unknown format or is not text.
    #[error(transparent)]
    File(#[from] FileError),
    /// A configuration source cannot be parsed.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// The DNS domain is invalid.
    #[error("failed to set up DNS: {0}")]
    Dns(String),
    /// The settings are invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A certificate, key or CA file is invalid.
    #[error(transparent)]
    TlsFile(#[from] TlsFileError),
    /// TLS cannot be configured for the listeners.
    #[error("failed to set up TLS: {0}")]
    Tls(String),
    /// The agent is shutting down.
    #[error("the agent is shutting down")]
    Stopping,
}

struct FileText {
    path: String,
    text: String,
    format: Format,
}

/// Reads and merges all sources named on the command line.
///
/// # Errors
/// Returns the first error, with file, line and key where available.
pub fn load(args: &AgentArgs) -> Result<(AgentConfig, Vec<Warning>), LoadError> {
    let mut warnings = Vec::new();
    let mut files = Vec::new();
    for source in &args.sources {
        match source {
            SourceRef::File(path) | SourceRef::Directory(path) if Path::new(path).is_dir() => {
                read_directory(path, args.config_format, &mut files, &mut warnings)?;
            }
            SourceRef::File(path) | SourceRef::Directory(path) => {
                let format = Format::for_file(path, args.config_format)?;
                files.push(read_file(path.clone(), format)?);
            }
            SourceRef::Hcl(_) => {}
        }
    }
    let texts: Vec<SourceText<'_>> = files
        .iter()
        .map(|file| SourceText { name: &file.path, text: &file.text, format: file.format })
        .collect();
    let (settings, new_warnings) = assemble(args, &texts)?;
    warnings.extend(new_warnings);
    let (config, new_warnings) = AgentConfig::build(settings, &detect_environment())?;
    warnings.extend(new_warnings);
    Ok((config, warnings))
}

/// Reads a directory's files in alphabetical order. Files other than `.hcl` and `.json` are skipped
/// with a warning.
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
        match Format::for_directory_entry(&path, forced) {
            Ok(Some(format)) => files.push(read_file(path, format)?),
            Ok(None) => {}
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
    let text = config::decode_file(&path, bytes)?;
    Ok(FileText { path, text, format })
}

fn detect_environment() -> Environment {
    let hostname = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let node_id_candidate = Uuid::new_v4().to_string();
    Environment {
        hostname,
        node_id_candidate,
        interfaces: interfaces::list_interfaces(),
        is_example: false,
    }
}
