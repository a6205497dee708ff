//! Builds the configuration from the command line. Reads the files and gathers host information,
//! because the `config` crate does no I/O.

use std::{fs, io, path::Path};

use config::{
    AgentArgs, AgentConfig, ConfigError, Environment, FileError, Format, NodeId, SourceError,
    SourceRef, SourceText, Warning, assemble,
};
use uuid::Uuid;

use crate::{
    TlsFileError,
    storage::auto_config::ResponseFile,
    system::{host_id, interfaces},
};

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
    /// The persisted response of `auto_config` cannot be read.
    #[error("{0}")]
    AutoConfig(String),
    /// The DNS domain is invalid.
    #[error("failed to set up DNS: {0}")]
    Dns(String),
    /// The settings are invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A certificate, key or CA file is invalid.
    #[error(transparent)]
    TlsFile(#[from] TlsFileError),
    /// A reload would install a certificate that other agents or API clients reject.
    #[error("{0}; the previous certificate stays in use")]
    Certificate(Box<tls_files::CertificateProblem>),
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
    let (mut config, mut new_warnings) = build(args, &files)?;
    if let Some(path) = config.auto_config.client.as_ref().map(|it| it.response_file.clone())
        && let Some(response) =
            ResponseFile::read(&path).map_err(|it| LoadError::AutoConfig(it.to_string()))?
    {
        // Put the settings from `auto_config` first, so that the operator's files override them.
        let path = path.display().to_string();
        files.insert(0, FileText { path, text: response.settings(), format: Format::Json });
        (config, new_warnings) = build(args, &files)?;
    }
    if config.node.derives_id_from_host
        && let NodeId::Generated(id) = &mut config.node.id
        && let Some(derived) = host_id::node_id(Path::new("/"))
    {
        *id = derived;
    }
    warnings.extend(new_warnings);
    Ok((config, warnings))
}

fn build(args: &AgentArgs, files: &[FileText]) -> Result<(AgentConfig, Vec<Warning>), LoadError> {
    let texts: Vec<SourceText<'_>> = files
        .iter()
        .map(|file| SourceText { name: &file.path, text: &file.text, format: file.format })
        .collect();
    let (settings, mut warnings) = assemble(args, &texts)?;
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
