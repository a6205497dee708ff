//! Reads a join token, and removes it from the arguments that other users of the host can see.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::Command;

use model::join::JoinToken;

use crate::environment::Environment;
use crate::report::{Failure, ResultExt};

/// The place from which a command takes a join token. In both, `-` means standard input.
#[derive(Clone, Copy)]
pub(crate) enum JoinTokenSource<'a> {
    Argument(&'a str),
    File(&'a str),
}

impl JoinTokenSource<'_> {
    /// Reads the token. If it is an argument of this process, the command starts over without it,
    /// so call this before any output or change.
    pub(crate) fn read(self, environment: &mut Environment) -> Result<JoinToken, Failure> {
        // Keep the path out of errors: it may be a token that was given there by mistake.
        let context = "Error reading the join token";
        let source: Box<dyn Read + '_> = match self {
            Self::Argument("-") | Self::File("-") => Box::new(&mut environment.stdin),
            Self::Argument(text) => Box::new(text.as_bytes()),
            Self::File(path) => {
                let file = std::fs::File::open(environment.resolve_path(path));
                Box::new(file.context("Error opening the file of the join token")?)
            }
        };
        let mut bytes = Vec::new();
        source.take(4 * JoinToken::MAX_LEN as u64).read_to_end(&mut bytes).context(context)?;
        let text = syntax::text::decode(bytes).context(context)?;
        let token: JoinToken = text.parse().context("Cannot join")?;
        if let Self::Argument(argument) = self
            && argument != "-"
        {
            restart_without(argument, &token).context("Error hiding the join token from `ps`")?;
        }
        Ok(token)
    }
}

/// Replaces this process with the same command, which gets `token` on standard input instead of in
/// `argument`. Returns if the process has no such argument.
fn restart_without(argument: &str, token: &JoinToken) -> io::Result<()> {
    let original: Vec<OsString> = std::env::args_os().collect();
    let hide = |word: &OsString| match word.to_str().and_then(|it| it.strip_suffix(argument)) {
        Some(flag) => OsString::from(format!("{flag}-")),
        None => word.clone(),
    };
    let hidden: Vec<OsString> = original.iter().map(hide).collect();
    let Some((program, arguments)) = hidden.split_first().filter(|_| hidden != original) else {
        return Ok(());
    };
    // The write cannot block, because a join token is shorter than a pipe's buffer.
    let (reader, mut writer) = io::pipe()?;
    writer.write_all(token.encode().expose().as_bytes())?;
    drop(writer);
    Err(Command::new(std::env::current_exe()?).arg0(program).args(arguments).stdin(reader).exec())
}
