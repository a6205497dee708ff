//! Command-line parsing with the rules of Go's `flag` package, which all Consul commands use.

mod error;
mod page;

pub use error::FlagError;
pub use page::{format_flag, wrap_paragraph};

/// A cursor over command-line arguments that yields one flag at a time.
///
/// `-x v`, `-x=v` and `--x` are equivalent forms. A boolean flag takes a value only after `=`; any
/// other flag consumes the next argument, even if it starts with `-`. Parsing stops at the first
/// positional argument or after `--`.
///
/// ```
/// use syntax::flags::CommandLine;
/// let mut line = CommandLine::new(&["-name", "west", "--cas", "key"]);
/// let mut flags = Vec::new();
/// while let Some(flag) = line.next_flag()? {
///     flags.push((flag.name, line.value_of(&flag, flag.name == "cas")?));
/// }
/// assert_eq!(flags, [("name", "west"), ("cas", "true")]);
/// assert_eq!(line.rest(), ["key"]);
/// # Ok::<(), syntax::flags::FlagError>(())
/// ```
#[derive(Debug)]
pub struct CommandLine<'a, S> {
    rest: &'a [S],
}

/// A flag parsed from the command line.
#[derive(Debug)]
pub struct Flag<'a> {
    /// Flag name without leading dashes.
    pub name: &'a str,
    /// The value after `=`, if any.
    inline_value: Option<&'a str>,
}

impl<'a, S: AsRef<str>> CommandLine<'a, S> {
    /// Creates a cursor over `args`, which must not include the command name.
    pub const fn new(args: &'a [S]) -> Self {
        Self { rest: args }
    }

    /// Returns the next flag, or `None` after the last one.
    ///
    /// # Errors
    /// Fails on a malformed flag such as `---x` or `-=x`.
    pub fn next_flag(&mut self) -> Result<Option<Flag<'a>>, FlagError> {
        let Some((arg, rest)) = self.rest.split_first() else { return Ok(None) };
        let arg = arg.as_ref();
        let Some(body) = arg.strip_prefix('-').filter(|body| !body.is_empty()) else {
            return Ok(None);
        };
        self.rest = rest;
        if body == "-" {
            return Ok(None);
        }
        let body = body.strip_prefix('-').unwrap_or(body);
        if body.starts_with(['-', '=']) {
            return Err(FlagError::Syntax(arg.to_owned()));
        }
        Ok(Some(match body.split_once('=') {
            Some((name, value)) => Flag { name, inline_value: Some(value) },
            None => Flag { name: body, inline_value: None },
        }))
    }

    /// Returns the value of the flag just parsed: the part after `=`, `true` for a boolean flag, or
    /// the next argument.
    ///
    /// # Errors
    /// Fails if a value is required and no arguments remain.
    pub fn value_of(&mut self, flag: &Flag<'a>, is_bool: bool) -> Result<&'a str, FlagError> {
        if let Some(value) = flag.inline_value {
            return Ok(value);
        }
        if is_bool {
            return Ok("true");
        }
        let Some((value, rest)) = self.rest.split_first() else {
            return Err(FlagError::MissingArgument(flag.name.to_owned()));
        };
        self.rest = rest;
        Ok(value.as_ref())
    }

    /// Returns the arguments not yet consumed.
    pub const fn rest(&self) -> &'a [S] {
        self.rest
    }
}
