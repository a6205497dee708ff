//! Command-line flags of `consul agent`, derived from the key table and parsed like Go's `flag`
//! package.

mod error;
mod redact;
mod usage;

use std::fmt;

use serde_json::{Map, Value};
use syntax::flags::{CommandLine, FlagError};
use syntax::strconv::parse_bool;

pub use self::error::ArgsError;
pub use self::redact::redact_args;
pub use self::usage::{AgentFlag, flags, usage};

use crate::format::Format;
use crate::key::{Key, Kind, Support};
use crate::keys;
use crate::setting::{Origin, Setting, combine};
use crate::source::Source;
use crate::warning::Warning;

/// Parsed arguments of `consul agent`.
#[derive(Debug, Clone, Default)]
pub struct AgentArgs {
    /// Sources given by `-config-file`, `-config-dir` and `-hcl`, in command-line order.
    pub sources: Vec<SourceRef>,
    /// Settings given as flags.
    pub settings: Source,
    /// `-dev`: run in development mode.
    pub dev: bool,
    /// `-h`, `-help`: print [`usage`] to standard output and exit with 0.
    pub help: bool,
    /// `-config-format`: overrides the format implied by file extensions.
    pub config_format: Option<Format>,
}

/// A configuration source given on the command line.
#[derive(Clone, PartialEq, Eq)]
pub enum SourceRef {
    /// A file given by `-config-file`. As in Consul, the path may also be a directory.
    File(String),
    /// A directory given by `-config-dir`, whose files are read in alphabetical order without
    /// recursing. As in Consul, the path may also be a file.
    Directory(String),
    /// `-hcl`: an inline fragment, applied after all files and flags.
    Hcl(String),
}

/// Formats the source, redacting HCL fragments, which may contain secrets.
impl fmt::Debug for SourceRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "File({path:?})"),
            Self::Directory(path) => write!(f, "Directory({path:?})"),
            Self::Hcl(_) => f.write_str("Hcl(hidden)"),
        }
    }
}

/// Parses the arguments that follow `consul agent`.
///
/// # Errors
/// Fails on the first invalid flag, with the message of Go's `flag` package, or on positional
/// arguments.
pub fn parse_args<S: AsRef<str>>(argv: &[S]) -> Result<AgentArgs, ArgsError> {
    let mut command_line = CommandLine::new(argv);
    let mut args = AgentArgs::default();
    let mut format = "";
    while let Some(arg) = command_line.next_flag()? {
        let name = arg.name;
        let flag = Flag::find(name).ok_or_else(|| FlagError::undefined(name, flag_names()))?;
        let raw = command_line.value_of(&arg, flag.is_bool())?;
        match flag {
            Flag::Help => {
                args.help = true;
                return Ok(args);
            }
            Flag::Dev => args.dev = parse_bool_flag(name, raw)?,
            Flag::ConfigFile => args.sources.push(SourceRef::File(raw.to_owned())),
            Flag::ConfigDir => args.sources.push(SourceRef::Directory(raw.to_owned())),
            Flag::Hcl => args.sources.push(SourceRef::Hcl(raw.to_owned())),
            Flag::ConfigFormat => format = raw,
            Flag::Setting(key, name) => args.apply_flag(key, name, raw)?,
        }
    }
    if !command_line.rest().is_empty() {
        let extra_args = command_line.rest().iter().map(|arg| arg.as_ref().to_owned());
        return Err(ArgsError::ExtraArguments(extra_args.collect()));
    }
    if !format.is_empty() {
        args.config_format = Some(Format::from_flag(format).ok_or(ArgsError::ConfigFormat)?);
    }
    Ok(args)
}

impl AgentArgs {
    /// Returns the `-hcl` fragments in command-line order.
    pub fn fragments(&self) -> impl Iterator<Item = &str> {
        self.sources.iter().filter_map(|source| match source {
            SourceRef::Hcl(text) => Some(text.as_str()),
            SourceRef::File(_) | SourceRef::Directory(_) => None,
        })
    }

    /// Applies one flag value. Lists and maps accumulate; other values are replaced.
    fn apply_flag(
        &mut self,
        key: &'static Key,
        name: &'static str,
        raw: &str,
    ) -> Result<(), FlagError> {
        let target = keys::find(key.forwards_to).unwrap_or(key);
        if key.support == Support::Deprecated {
            let new = target.flags.first().copied().unwrap_or(target.path);
            let warning = Warning::DeprecatedFlag { old: name, new };
            if !self.settings.warnings.contains(&warning) {
                self.settings.warnings.push(warning);
            }
        }
        let new = flag_value(target.kind, name, raw)?;
        match self.settings.settings.iter_mut().find(|setting| setting.path == target.path) {
            Some(setting) => combine(&mut setting.value, new),
            None => self.settings.settings.push(Setting {
                key: target,
                path: target.path.to_owned(),
                value: new,
                origin: Origin::Flag(name),
            }),
        }
        Ok(())
    }
}

enum Flag {
    Help,
    Dev,
    ConfigFile,
    ConfigDir,
    ConfigFormat,
    Hcl,
    /// A flag that sets a configuration key. Holds the key and the flag's name.
    Setting(&'static Key, &'static str),
}

impl Flag {
    fn find(name: &str) -> Option<Self> {
        Some(match name {
            "h" | "help" => Self::Help,
            "dev" => Self::Dev,
            "config-file" => Self::ConfigFile,
            "config-dir" => Self::ConfigDir,
            "config-format" => Self::ConfigFormat,
            "hcl" => Self::Hcl,
            _ => keys::all().find_map(|key| {
                let flag_name = key.flags.iter().find(|flag| **flag == name)?;
                Some(Self::Setting(key, flag_name))
            })?,
        })
    }

    fn is_bool(&self) -> bool {
        match self {
            Self::Help | Self::Dev => true,
            Self::Setting(key, _) => key.kind == Kind::Bool,
            Self::ConfigFile | Self::ConfigDir | Self::ConfigFormat | Self::Hcl => false,
        }
    }
}

fn flag_names() -> impl Iterator<Item = &'static str> {
    flags().into_iter().map(|flag| flag.name)
}

fn parse_bool_flag(name: &str, raw: &str) -> Result<bool, FlagError> {
    parse_bool(raw).ok_or_else(|| FlagError::InvalidBool {
        name: name.to_owned(),
        value: raw.to_owned(),
        reason: error::strconv_error("ParseBool", raw, "invalid syntax"),
    })
}

fn flag_value(kind: Kind, name: &'static str, raw: &str) -> Result<Value, FlagError> {
    match kind {
        Kind::Bool => parse_bool_flag(name, raw).map(Value::Bool),
        Kind::Int | Kind::Port => match raw.parse::<i64>() {
            Ok(number) => Ok(Value::from(number)),
            Err(error) => Err(error::invalid_integer_error(name, raw, &error)),
        },
        Kind::StringList => Ok(Value::from(vec![raw])),
        Kind::StringMap => {
            let (key, value) = raw.split_once(':').unwrap_or((raw, ""));
            Ok(Value::Object(Map::from_iter([(key.to_owned(), Value::from(value))])))
        }
        Kind::String | Kind::Secret | Kind::Duration | Kind::Float | Kind::Any | Kind::Blocks => {
            Ok(Value::from(raw))
        }
    }
}

#[cfg(test)]
mod tests;
