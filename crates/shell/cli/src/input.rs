//! Reads command input from a file, standard input or the argument itself. Error messages match
//! Consul's.

use std::io::{self, Read};

use syntax::text::{self, EncodingError};

use crate::environment::Environment;

/// An error from reading command input.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub(crate) enum InputError {
    #[error("Failed to read file: open {path}: {reason}")]
    File {
        path: String,
        /// The operating system's error message.
        reason: String,
    },
    #[error("Failed to read stdin: {0}")]
    Stdin(String),
    /// The input is not valid text.
    #[error("At {line}:{column}: {0}", line = .0.line, column = .0.column)]
    Encoding(EncodingError),
    /// The path argument is empty.
    #[error("Failed to load data: must specify a file path or '-' for stdin")]
    NoPath,
}

pub(crate) fn read_file(environment: &Environment, path: &str) -> Result<Vec<u8>, InputError> {
    std::fs::read(environment.resolve_path(path)).map_err(|error| InputError::File {
        path: path.to_owned(),
        reason: describe_io_error(&error),
    })
}

/// Reads standard input to the end.
pub(crate) fn read_stdin(environment: &mut Environment) -> Result<Vec<u8>, InputError> {
    let mut bytes = Vec::new();
    match environment.stdin.read_to_end(&mut bytes) {
        Ok(_) => Ok(bytes),
        Err(error) => Err(InputError::Stdin(describe_io_error(&error))),
    }
}

/// Resolves a data argument: `@path` reads a file, `-` reads stdin, and any other argument is used
/// literally.
pub(crate) fn read_data_arg(
    environment: &mut Environment,
    arg: &str,
) -> Result<Vec<u8>, InputError> {
    match arg.strip_prefix('@') {
        Some(path) => read_file(environment, path),
        None if arg == "-" => read_stdin(environment),
        None => Ok(arg.as_bytes().to_vec()),
    }
}

/// Reads stdin if `path` is `-`, and the file at `path` otherwise.
pub(crate) fn read_file_or_stdin(
    environment: &mut Environment,
    path: &str,
) -> Result<Vec<u8>, InputError> {
    match path {
        "" => Err(InputError::NoPath),
        "-" => read_stdin(environment),
        path => read_file(environment, path),
    }
}

/// Decodes input as text, accepting the encodings that Windows editors use.
pub(crate) fn decode_text(input: Result<Vec<u8>, InputError>) -> Result<String, InputError> {
    text::decode(input?).map_err(InputError::Encoding)
}

/// Formats an I/O error in the short lowercase form that Go prints.
pub(crate) fn describe_io_error(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => "no such file or directory".to_owned(),
        io::ErrorKind::PermissionDenied => "permission denied".to_owned(),
        io::ErrorKind::IsADirectory => "is a directory".to_owned(),
        io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        io::ErrorKind::ConnectionReset => "connection reset by peer".to_owned(),
        io::ErrorKind::TimedOut => "i/o timeout".to_owned(),
        io::ErrorKind::HostUnreachable => "no route to host".to_owned(),
        io::ErrorKind::NetworkUnreachable => "network is unreachable".to_owned(),
        _ => error.to_string(),
    }
}
