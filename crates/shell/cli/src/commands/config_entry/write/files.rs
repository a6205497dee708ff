//! Reads the config entries of several files and directories.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use crate::commands::config_entry::entry::{ParsedEntry, decode_file};
use crate::input::{self, describe_io_error};
use crate::output::terminal::escape_line;
use crate::report::Failure;
use crate::subcommand::Invocation;

/// A config entry, and the path of its file as the user would write it.
pub(super) struct EntryFile {
    pub(super) path: String,
    pub(super) entry: ParsedEntry,
}

/// Reads every argument: a file, a directory, or `-` for standard input.
pub(super) fn read(call: &mut Invocation<'_>, args: &[String]) -> Result<Vec<EntryFile>, Failure> {
    let mut files = Vec::new();
    for arg in args {
        if is_directory(call, arg) {
            for (path, location) in list(call, arg)? {
                let bytes = std::fs::read(location);
                let bytes = bytes.map_err(|error| failure(&path, describe_io_error(&error)))?;
                files.push(decode(path, bytes)?);
            }
            continue;
        }
        let hint = if arg.len() > 1 && arg.starts_with('-') { "; put the flags first" } else { "" };
        let bytes = input::read_file_or_stdin(call.environment, arg);
        let bytes = bytes.map_err(|error| failure(arg, format!("{error}{hint}")))?;
        files.push(decode(arg.clone(), bytes)?);
    }
    Ok(files)
}

/// Returns `false` for an empty argument, as from an unset variable, although it resolves to the
/// working directory.
pub(super) fn is_directory(call: &Invocation<'_>, arg: &str) -> bool {
    !matches!(arg, "" | "-") && call.environment.resolve_path(arg).is_dir()
}

/// Returns the shown and the real path of each entry file in a directory, sorted by name, and warns
/// of everything else in it.
fn list(call: &mut Invocation<'_>, directory: &str) -> Result<Vec<(String, PathBuf)>, Failure> {
    let listing = std::fs::read_dir(call.environment.resolve_path(directory))
        .and_then(|rows| rows.map(|row| Ok(row?.path())).collect::<Result<Vec<_>, _>>());
    let mut locations = listing.map_err(|error| failure(directory, describe_io_error(&error)))?;
    locations.sort();
    let mut files = Vec::new();
    for location in locations {
        let name = location.file_name().unwrap_or_default().to_string_lossy();
        let path = format!("{}/{name}", directory.trim_end_matches('/'));
        match reason_to_skip(&name, &location) {
            Some(reason) => {
                let path = escape_line(&path);
                call.print_stderr(&format!("Warning: skipped {path}: {reason}"));
            }
            None => files.push((path, location)),
        }
    }
    if files.is_empty() {
        return Err(failure(directory, "the directory has no .hcl or .json file"));
    }
    Ok(files)
}

fn reason_to_skip(name: &str, location: &Path) -> Option<&'static str> {
    let extension = location.extension().unwrap_or_default();
    if name.starts_with('.') {
        Some("it is hidden")
    } else if location.is_dir() {
        Some("a subdirectory is read only if it is an argument")
    } else if !["hcl", "json"].iter().any(|it| extension.eq_ignore_ascii_case(it)) {
        Some("its name does not end in .hcl or .json")
    } else {
        // Reading a pipe could block forever. A broken link is read, so that it causes an error.
        (location.exists() && !location.is_file()).then_some("it is not a regular file")
    }
}

fn decode(path: String, bytes: Vec<u8>) -> Result<EntryFile, Failure> {
    let text = input::decode_text(Ok(bytes)).map_err(|error| failure(&path, error))?;
    // Decode it as standard input, because the message already names the file.
    let entry = decode_file("-", &text).map_err(|error| failure(&path, error.trim_end()))?;
    Ok(EntryFile { path, entry })
}

/// Returns the error for a file that stops the command before its first write.
pub(super) fn failure(path: &str, cause: impl Display) -> Failure {
    let path = escape_line(path);
    Failure::new(format!("Nothing was written: {path}: {cause}"))
}
