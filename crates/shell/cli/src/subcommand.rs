//! The [`Subcommand`] trait that every subcommand implements, and its type-erased form for the
//! registry.
//!
//! A subcommand is a struct whose fields hold its flags. Dispatch creates it with `Default`, binds
//! and parses the flags, checks the positional arguments, and then calls [`Subcommand::run`]. The
//! same flag bindings generate the help page, shell completion and the manual.

use std::future::Future;
use std::pin::Pin;

use crate::client::flags::ClientFlags;
use crate::client::{Client, ClientError, ClientOptions};
use crate::environment::Environment;
use crate::goflag::{FlagDoc, FlagSet};
use crate::help::{self, HelpPage};
use crate::host::with_advice;
use crate::report::{Failure, Report};
use syntax::flags::FlagError;

/// Policy for handling a subcommand's positional arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PositionalArgs {
    /// Positional arguments are passed to the subcommand.
    Accepted,
    /// Like `Accepted`, but flags may also follow the arguments, which Consul's commands do not
    /// allow.
    Interspersed,
    /// Positional arguments are ignored, as in Consul, but a warning is printed to stderr.
    Ignored,
    /// Positional arguments cause an error.
    Rejected,
}

/// An executable command, as opposed to a command group.
pub(crate) trait Subcommand: Default + 'static {
    /// The command's help page.
    const PAGE: HelpPage;
    /// Handling of positional arguments.
    const ARGUMENTS: PositionalArgs = PositionalArgs::Ignored;
    /// Exit code for a flag parsing error.
    const FLAG_ERROR_EXIT: u8 = 1;

    /// Binds the flags to the command's fields.
    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>);

    /// Runs the command.
    fn run(self, call: &mut Invocation<'_>) -> impl Future<Output = Result<Report, Failure>>;
}

/// The arguments and environment of one command invocation.
pub(crate) struct Invocation<'a> {
    /// Positional arguments.
    pub(crate) args: Vec<String>,
    pub(crate) environment: &'a mut Environment,
}

impl Invocation<'_> {
    /// Creates an API client from the flags and environment.
    pub(crate) fn client(&self, flags: &ClientFlags) -> Result<Client, Failure> {
        self.try_client(flags)
            .map_err(|error| Failure::new(format!("Error connecting to Consul agent: {error}")))
    }

    /// Like [`Self::client`], but uses the flags from `fallback` if no token is given or saved.
    pub(crate) fn client_or(
        &self,
        flags: &ClientFlags,
        fallback: impl FnOnce(&ClientFlags, &Environment) -> Option<ClientFlags>,
    ) -> Result<Client, Failure> {
        let client = self.client(flags)?;
        if client.has_token() || flags.gives_token(self.environment) {
            return Ok(client);
        }
        match fallback(flags, &*self.environment) {
            Some(flags) => self.client(&flags),
            None => Ok(client),
        }
    }

    /// Like [`Self::client`], but returns the raw error so that the caller can add its own prefix.
    pub(crate) fn try_client(&self, flags: &ClientFlags) -> Result<Client, ClientError> {
        ClientOptions::resolve(flags, self.environment).and_then(Client::new)
    }

    /// Prints output while the command is still running. Returns `false` once stdout is closed.
    pub(crate) fn print(&mut self, report: &Report) -> bool {
        self.environment.console.print(report);
        self.environment.console.is_stdout_open()
    }

    /// Writes a line to stderr while the command is still running.
    pub(crate) fn print_stderr(&mut self, line: &str) {
        self.environment.console.print_stderr(line);
    }
}

/// An entry in the command registry.
#[derive(Clone, Copy)]
pub(crate) struct CommandEntry {
    pub(crate) page: HelpPage,
    pub(crate) kind: EntryKind,
}

/// The kind of a registry entry.
#[derive(Clone, Copy)]
pub(crate) enum EntryKind {
    /// A group of subcommands.
    Group,
    /// An executable subcommand.
    Subcommand(Action),
    /// A command implemented outside this crate, with functions that return its help page and
    /// flags.
    External(fn() -> String, fn() -> Vec<FlagDoc>),
}

/// A type-erased subcommand.
#[derive(Clone, Copy)]
pub(crate) struct Action {
    /// Function that returns the flag documentation for the help page.
    pub(crate) flags: fn() -> Vec<FlagDoc>,
    /// Parses the arguments after the command name and runs the subcommand.
    pub(crate) run: for<'a> fn(Vec<String>, &'a mut Environment) -> CommandFuture<'a>,
    /// Parses the arguments without running the subcommand.
    #[cfg(test)]
    pub(crate) parse: fn(Vec<String>) -> Result<(), String>,
}

/// The future of a running subcommand.
pub(crate) type CommandFuture<'a> = Pin<Box<dyn Future<Output = Result<Report, Failure>> + 'a>>;

impl CommandEntry {
    pub(crate) const fn group(page: HelpPage) -> Self {
        Self { page, kind: EntryKind::Group }
    }

    pub(crate) const fn external(
        page: HelpPage,
        help: fn() -> String,
        flags: fn() -> Vec<FlagDoc>,
    ) -> Self {
        Self { page, kind: EntryKind::External(help, flags) }
    }

    /// Returns the flags, sorted by name; empty for a group.
    pub(crate) fn flags(&self) -> Vec<FlagDoc> {
        match self.kind {
            EntryKind::Group => Vec::new(),
            EntryKind::Subcommand(action) => (action.flags)(),
            EntryKind::External(_, flags) => flags(),
        }
    }

    pub(crate) const fn command<V: Subcommand>() -> Self {
        Self { page: V::PAGE, kind: EntryKind::Subcommand(Self::action_for::<V>()) }
    }

    pub(crate) const fn action_for<V: Subcommand>() -> Action {
        Action {
            flags: flag_docs::<V>,
            run: parse_and_run::<V>,
            #[cfg(test)]
            parse: parse_only::<V>,
        }
    }
}

/// Renders a subcommand's help page.
pub(crate) fn help_page<V: Subcommand>() -> String {
    help::command_help(&V::PAGE, &flag_docs::<V>())
}

fn flag_docs<V: Subcommand>() -> Vec<FlagDoc> {
    let mut command = V::default();
    let mut set = FlagSet::default();
    command.flags(&mut set);
    set.docs()
}

/// Runs a subcommand. This function is compiled for each of them, so its steps are not generic.
fn parse_and_run<V: Subcommand>(
    argv: Vec<String>,
    environment: &mut Environment,
) -> CommandFuture<'_> {
    Box::pin(async move {
        let mut command = V::default();
        let mut set = FlagSet::default();
        command.flags(&mut set);
        let args = parse_flags(&mut set, argv, V::ARGUMENTS, V::PAGE.path)
            .map_err(|failure| failure.exit(V::FLAG_ERROR_EXIT))?;
        let is_name_unset = set.is_unset("name");
        let mut call = Invocation { args, environment };
        print_flag_warnings(&mut call, &set);
        let stray_name = check_arguments(&mut call, V::ARGUMENTS, is_name_unset)?;
        let outcome = command.run(&mut call).await;
        add_hints(outcome, &call, stray_name)
    })
}

#[cfg(test)]
fn parse_only<V: Subcommand>(argv: Vec<String>) -> Result<(), String> {
    let mut command = V::default();
    let mut set = FlagSet::default();
    command.flags(&mut set);
    let args = parse_flags(&mut set, argv, V::ARGUMENTS, V::PAGE.path)
        .map_err(|failure| format!("{failure:?}"))?;
    let is_accepted =
        matches!(V::ARGUMENTS, PositionalArgs::Accepted | PositionalArgs::Interspersed);
    if is_accepted || args.is_empty() { Ok(()) } else { Err(format!("stray arguments: {args:?}")) }
}

/// Returns the positional arguments.
fn parse_flags(
    set: &mut FlagSet<'_>,
    argv: Vec<String>,
    policy: PositionalArgs,
    path: &str,
) -> Result<Vec<String>, Failure> {
    let parsed = match policy {
        PositionalArgs::Interspersed => set.parse_interspersed(argv),
        _ => set.parse(argv),
    };
    parsed.map_err(|error| {
        Failure::new(match error {
            FlagError::Undefined { suggestion: Some(_), .. } => error.to_string(),
            _ => format!("{error} (`consul {path} -h` lists the flags)"),
        })
    })
}

fn print_flag_warnings(call: &mut Invocation<'_>, set: &FlagSet<'_>) {
    for warning in set.warnings() {
        call.print_stderr(&format!("Warning: {warning}"));
    }
}

/// Returns a stray argument that was probably meant for `-name`, which most commands require.
fn check_arguments(
    call: &mut Invocation<'_>,
    policy: PositionalArgs,
    is_name_unset: bool,
) -> Result<Option<String>, Failure> {
    match (policy, call.args.as_slice()) {
        (PositionalArgs::Accepted | PositionalArgs::Interspersed, _) | (_, []) => Ok(None),
        (PositionalArgs::Ignored, [name]) if is_name_unset => Ok(Some(name.clone())),
        (PositionalArgs::Ignored, words) => {
            let words = words.join(" ");
            call.print_stderr(&format!("Warning: ignoring the positional arguments: {words}"));
            Ok(None)
        }
        (PositionalArgs::Rejected, words) => {
            Err(Failure::new(format!("Too many arguments (expected 0, got {})", words.len())))
        }
    }
}

fn add_hints(
    outcome: Result<Report, Failure>,
    call: &Invocation<'_>,
    stray_name: Option<String>,
) -> Result<Report, Failure> {
    let outcome = outcome.map_err(|failure| with_advice(failure, call.environment));
    let Some(name) = stray_name else { return outcome };
    match outcome {
        Ok(report) => {
            Ok(report.notice(format!("Warning: ignored {name}; did you mean -name {name}?")))
        }
        Err(failure) => Err(failure.append(&format!("; did you mean -name {name}?"))),
    }
}
