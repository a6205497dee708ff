//! The [`Verb`] trait that every subcommand implements, and its type-erased form for the registry.
//!
//! A subcommand is a struct whose fields hold its flags. Dispatch creates it with `Default`, binds
//! and parses the flags, checks the positional arguments, and then calls [`Verb::run`]. The same
//! flag bindings generate the help page, shell completion and the manual.

use std::future::Future;
use std::pin::Pin;

use crate::client::flags::ClientFlags;
use crate::client::{Client, ClientError, ClientOptions};
use crate::environment::Environment;
use crate::goflag::{FlagDoc, FlagSet};
use crate::help::{self, Page};
use crate::report::{Failure, Report};
use syntax::flags::FlagError;

/// A subcommand's handling of positional arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arguments {
    /// Passed to the subcommand.
    Taken,
    /// Ignored as in Consul, but with a warning on stderr.
    Ignored,
    /// Rejected with an error.
    Refused,
}

/// An executable command, as opposed to a command group.
pub(crate) trait Verb: Default + 'static {
    /// Help text.
    const PAGE: Page;
    /// Handling of positional arguments.
    const ARGUMENTS: Arguments = Arguments::Ignored;
    /// Exit code for a flag parsing error.
    const FLAG_ERROR_EXIT: u8 = 1;

    /// Binds the flags to the command's fields.
    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>);

    /// Runs the command.
    fn run(self, call: &mut Call<'_>) -> impl Future<Output = Result<Report, Failure>>;
}

/// The arguments and environment of one command invocation.
pub(crate) struct Call<'a> {
    /// Positional arguments.
    pub(crate) args: Vec<String>,
    pub(crate) environment: &'a mut Environment,
}

impl Call<'_> {
    /// Creates an API client from the flags and environment.
    pub(crate) fn client(&self, flags: &ClientFlags) -> Result<Client, Failure> {
        self.try_client(flags)
            .map_err(|error| Failure::new(format!("Error connecting to Consul agent: {error}")))
    }

    /// Like [`Self::client`], for commands that add their own error prefix.
    pub(crate) fn try_client(&self, flags: &ClientFlags) -> Result<Client, ClientError> {
        ClientOptions::resolve(flags, self.environment).and_then(Client::new)
    }

    /// Prints output while the command is still running. Returns `false` once stdout is closed.
    pub(crate) fn print(&mut self, report: &Report) -> bool {
        self.environment.console.print(report);
        self.environment.console.is_read()
    }

    /// Writes a line to stderr while the command is still running.
    pub(crate) fn say(&mut self, line: &str) {
        self.environment.console.say(line);
    }
}

/// An entry in the command registry.
#[derive(Clone, Copy)]
pub(crate) struct Entry {
    pub(crate) page: Page,
    pub(crate) kind: Kind,
}

/// The kind of a registry entry.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    /// A group of subcommands.
    Group,
    /// An executable subcommand.
    Verb(Action),
    /// A command that the binary runs itself, with functions that return its help page and flags.
    Elsewhere(fn() -> String, fn() -> Vec<FlagDoc>),
}

/// A type-erased subcommand.
#[derive(Clone, Copy)]
pub(crate) struct Action {
    /// Returns the flags, for the help page.
    pub(crate) flags: fn() -> Vec<FlagDoc>,
    /// Parses the arguments after the command name and runs the subcommand.
    pub(crate) run: for<'a> fn(Vec<String>, &'a mut Environment) -> Running<'a>,
}

/// The future of a running subcommand.
pub(crate) type Running<'a> = Pin<Box<dyn Future<Output = Result<Report, Failure>> + 'a>>;

impl Entry {
    pub(crate) const fn group(page: Page) -> Self {
        Self { page, kind: Kind::Group }
    }

    pub(crate) const fn elsewhere(
        page: Page,
        help: fn() -> String,
        flags: fn() -> Vec<FlagDoc>,
    ) -> Self {
        Self { page, kind: Kind::Elsewhere(help, flags) }
    }

    /// Returns the flags, sorted by name; empty for a group.
    pub(crate) fn flags(&self) -> Vec<FlagDoc> {
        match self.kind {
            Kind::Group => Vec::new(),
            Kind::Verb(action) => (action.flags)(),
            Kind::Elsewhere(_, flags) => flags(),
        }
    }

    pub(crate) const fn verb<V: Verb>() -> Self {
        Self { page: V::PAGE, kind: Kind::Verb(Self::action_of::<V>()) }
    }

    pub(crate) const fn action_of<V: Verb>() -> Action {
        Action { flags: flag_docs::<V>, run: start::<V> }
    }
}

/// Renders a subcommand's help page.
pub(crate) fn page_of<V: Verb>() -> String {
    help::verb(&V::PAGE, &flag_docs::<V>())
}

fn flag_docs<V: Verb>() -> Vec<FlagDoc> {
    let mut verb = V::default();
    let mut set = FlagSet::default();
    verb.flags(&mut set);
    set.docs()
}

fn start<V: Verb>(argv: Vec<String>, environment: &mut Environment) -> Running<'_> {
    Box::pin(async move {
        let mut verb = V::default();
        let mut set = FlagSet::default();
        verb.flags(&mut set);
        let args = set.parse(argv).map_err(|error| {
            let path = V::PAGE.path;
            let text = match error {
                FlagError::Undefined { meant: Some(_), .. } => error.to_string(),
                _ => format!("{error} (`consul {path} -h` lists the flags)"),
            };
            Failure::new(text).exit(V::FLAG_ERROR_EXIT)
        })?;
        let nameless = set.lacks("name");
        let mut call = Call { args, environment };
        let ignored = match (V::ARGUMENTS, call.args.as_slice()) {
            (Arguments::Taken, _) | (_, []) => None,
            (Arguments::Ignored, [name]) if nameless => Some(name.clone()),
            (Arguments::Ignored, words) => {
                let words = words.join(" ");
                call.say(&format!("Warning: ignoring the positional arguments: {words}"));
                None
            }
            (Arguments::Refused, words) => {
                let text = format!("Too many arguments (expected 0, got {})", words.len());
                return Err(Failure::new(text));
            }
        };
        let outcome = verb.run(&mut call).await;
        let Some(name) = ignored else { return outcome };
        // The stray argument was probably meant for `-name`, which most commands require.
        match outcome {
            Ok(report) => {
                Ok(report.remark(format!("Warning: ignored {name}; did you mean -name {name}?")))
            }
            Err(failure) => Err(failure.and(&format!("; did you mean -name {name}?"))),
        }
    })
}
