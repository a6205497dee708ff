//! Loads the configuration files and directories given on the command line.

use config::{FileError, Format, SourceText, Warning};

use crate::environment::Environment;
use crate::input::describe_io_error;

/// A loaded configuration file.
pub(crate) struct ConfigFile {
    name: String,
    text: String,
    format: Format,
}

impl ConfigFile {
    /// Borrows the file as input for the configuration merge.
    pub(crate) fn source(&self) -> SourceText<'_> {
        SourceText { name: &self.name, text: &self.text, format: self.format }
    }
}

/// Loads the configuration files at `paths`. A directory contributes its files in alphabetical
/// order; those with an unknown extension are skipped with a warning. `forced_format` overrides the
/// format implied by the extension.
///
/// # Errors
/// Fails if a file is unreadable, or if a file named in `paths` has an unknown extension.
pub(crate) fn read(
    environment: &Environment,
    paths: &[String],
    forced_format: Option<Format>,
) -> Result<(Vec<ConfigFile>, Vec<Warning>), FileError> {
    let (mut files, mut warnings) = (Vec::new(), Vec::new());
    for path in paths {
        if !environment.resolve_path(path).is_dir() {
            files.push(read_file(environment, path, Format::for_file(path, forced_format)?)?);
            continue;
        }
        for name in list_file_names(environment, path)? {
            let path = format!("{}/{name}", path.trim_end_matches('/'));
            match Format::for_directory_entry(&path, forced_format) {
                Ok(Some(format)) => files.push(read_file(environment, &path, format)?),
                Ok(None) => {}
                Err(warning) => warnings.push(warning),
            }
        }
    }
    Ok((files, warnings))
}

/// Returns the sorted names of the files in a directory, ignoring subdirectories.
fn list_file_names(environment: &Environment, path: &str) -> Result<Vec<String>, FileError> {
    let open_error = |error: std::io::Error| FileError::OpenFailed {
        path: path.to_owned(),
        cause: describe_io_error(&error),
    };
    let mut names = Vec::new();
    for entry in std::fs::read_dir(environment.resolve_path(path)).map_err(open_error)? {
        let entry = entry.map_err(open_error)?;
        if entry.path().is_file() {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    names.sort();
    Ok(names)
}

fn read_file(
    environment: &Environment,
    path: &str,
    format: Format,
) -> Result<ConfigFile, FileError> {
    match std::fs::read(environment.resolve_path(path)) {
        Ok(bytes) => Ok(ConfigFile {
            name: path.to_owned(),
            text: config::decode_file(path, bytes)?,
            format,
        }),
        Err(error) => {
            Err(FileError::Unreadable { path: path.to_owned(), cause: describe_io_error(&error) })
        }
    }
}
