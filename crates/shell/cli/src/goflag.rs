//! Go-style command-line flags, parsed by the rules of [`syntax::flags`].
//!
//! A command binds each flag to one of its fields and then parses:
//!
//! ```
//! use cli::goflag::{FlagSet, Section};
//!
//! let (mut name, mut cas) = (String::new(), false);
//! let mut set = FlagSet::default();
//! set.string(&mut name, "name", "The local name of the peer.");
//! set.switch(&mut cas, "cas", "Write only if nothing changed.");
//! let rest = set.parse(vec!["-name".into(), "west".into(), "--cas=false".into(), "x".into()]);
//! drop(set);
//! assert_eq!((rest.unwrap(), name.as_str(), cas), (vec!["x".to_string()], "west", false));
//! ```

mod target;
#[cfg(test)]
mod tests;

use target::Target;
pub(crate) use target::parse_uint;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use syntax::duration::GoDuration;
use syntax::flags::{CommandLine, FlagError};

/// The help page section that lists a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    /// Connection flags: address, token, TLS and datacenter.
    Http,
    /// Command-specific flags.
    Command,
}

/// Help information for one flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FlagDoc {
    /// Name without the leading dash.
    pub name: &'static str,
    /// Value placeholder shown between `<` and `>`; empty for a boolean flag.
    pub hint: &'static str,
    /// Help text.
    pub doc: Cow<'static, str>,
    pub section: Section,
    /// Default value in Go's usage format (strings quoted); `None` for the zero value.
    pub default: Option<String>,
}

/// The flags of one command, each bound to a variable of the caller.
#[derive(Debug, Default)]
pub struct FlagSet<'a> {
    flags: BTreeMap<&'static str, Flag<'a>>,
    section: Option<Section>,
    /// The flags, each with its key if it has keys, that got two different values.
    overridden: BTreeSet<(&'static str, Option<String>)>,
}

#[derive(Debug)]
struct Flag<'a> {
    doc: FlagDoc,
    target: Target<'a>,
    is_set: bool,
    /// The last argument for each of the flag's keys, or for `None` if it has only one value.
    given: BTreeMap<Option<String>, String>,
}

impl<'a> FlagSet<'a> {
    /// Sets the help section for flags bound from now on. The default is `Command`.
    pub fn section(&mut self, section: Section) {
        self.section = Some(section);
    }

    /// Binds a string flag.
    pub fn string(&mut self, target: &'a mut String, name: &'static str, doc: &'static str) {
        self.bind(Target::Text(target), name, "string", doc);
    }

    /// Binds an optional string flag. `hint` is the value placeholder on the help page.
    pub fn optional_string(
        &mut self,
        target: &'a mut Option<String>,
        name: &'static str,
        hint: &'static str,
        doc: &'static str,
    ) {
        self.bind(Target::OptionalText(target), name, hint, doc);
    }

    /// Binds a boolean flag: `-name` or `-name=false`.
    pub fn switch(&mut self, target: &'a mut bool, name: &'static str, doc: &'static str) {
        self.bind(Target::Switch(target), name, "", doc);
    }

    /// Binds a signed integer flag.
    pub fn int(&mut self, target: &'a mut i64, name: &'static str, doc: &'static str) {
        self.bind(Target::Int(target), name, "int", doc);
    }

    /// Binds an unsigned integer flag.
    pub fn uint(&mut self, target: &'a mut u64, name: &'static str, doc: &'static str) {
        self.bind(Target::Uint(target), name, "uint", doc);
    }

    /// Binds a Go duration flag, such as `1m30s`.
    pub fn duration(&mut self, target: &'a mut GoDuration, name: &'static str, doc: &'static str) {
        self.bind(Target::Duration(target), name, "duration", doc);
    }

    /// Binds an optional boolean flag.
    pub fn optional_switch(
        &mut self,
        target: &'a mut Option<bool>,
        name: &'static str,
        doc: &'static str,
    ) {
        self.bind(Target::OptionalSwitch(target), name, "", doc);
    }

    /// Binds an optional unsigned integer flag.
    pub fn optional_uint(
        &mut self,
        target: &'a mut Option<u64>,
        name: &'static str,
        doc: &'static str,
    ) {
        self.bind(Target::OptionalUint(target), name, "uint", doc);
    }

    /// Binds an optional Go duration flag.
    pub fn optional_duration(
        &mut self,
        target: &'a mut Option<GoDuration>,
        name: &'static str,
        doc: &'static str,
    ) {
        self.bind(Target::OptionalDuration(target), name, "duration", doc);
    }

    /// Binds a duration flag that also accepts days, such as `7d`. It is for the flags that Consul
    /// does not have.
    pub fn duration_with_days(
        &mut self,
        target: &'a mut Option<GoDuration>,
        name: &'static str,
        doc: &'static str,
    ) {
        self.bind(Target::DurationWithDays(target), name, "duration", doc);
    }

    /// Binds a repeatable `key=value` flag. The last value for a key wins.
    pub fn pairs(
        &mut self,
        target: &'a mut BTreeMap<String, String>,
        name: &'static str,
        doc: &'static str,
    ) {
        self.bind(Target::Pairs(target), name, "value", doc);
    }

    /// Binds a repeatable string flag.
    pub fn list(&mut self, target: &'a mut Vec<String>, name: &'static str, doc: &'static str) {
        self.bind(Target::List(target), name, "value", doc);
    }

    /// Binds a flag that takes one value, or is repeated as `NAME=VALUE`. `target` gets all values.
    pub(crate) fn one_or_named(
        &mut self,
        target: &'a mut Vec<String>,
        name: &'static str,
        doc: &'static str,
    ) {
        self.bind(Target::OneOrNamed(target), name, "value", doc);
    }

    fn bind(
        &mut self,
        target: Target<'a>,
        name: &'static str,
        hint: &'static str,
        doc: &'static str,
    ) {
        let section = self.section.unwrap_or(Section::Command);
        let doc = FlagDoc { name, hint, doc: doc.into(), section, default: target.default_text() };
        self.flags.insert(name, Flag { doc, target, is_set: false, given: BTreeMap::new() });
    }

    /// Returns the help information of all flags, sorted by name.
    #[must_use]
    pub fn docs(&self) -> Vec<FlagDoc> {
        self.flags.values().map(|flag| flag.doc.clone()).collect()
    }

    /// Returns `true` if the flag is defined but was not given.
    #[must_use]
    pub fn is_unset(&self, name: &str) -> bool {
        self.flags.get(name).is_some_and(|flag| !flag.is_set)
    }

    /// Sets the bound variables from `argv` and returns the remaining positional arguments.
    ///
    /// # Errors
    ///
    /// Fails on the first invalid argument, with the same message as Go's `flag` package. Earlier
    /// flags remain set.
    pub fn parse(&mut self, argv: Vec<String>) -> Result<Vec<String>, FlagError> {
        let mut line = CommandLine::new(&argv);
        while let Some(parsed) = line.next_flag()? {
            let Some(flag) = self.flags.get_mut(parsed.name) else {
                return Err(FlagError::undefined(parsed.name, self.flags.keys().copied()));
            };
            flag.is_set = true;
            let is_switch = flag.target.is_switch();
            let value = line.value_of(&parsed, is_switch)?;
            flag.target.set(value).map_err(|reason| {
                let (name, value) = (parsed.name.to_owned(), value.to_owned());
                if is_switch {
                    FlagError::InvalidBool { name, value, reason }
                } else {
                    FlagError::Value { name, value, reason }
                }
            })?;
            let key = match flag.target {
                // Wrappers give the address or the token a default, which a later flag overrides.
                _ if flag.doc.section != Section::Command => continue,
                Target::List(_) => continue,
                Target::OneOrNamed(_) if value.contains('=') => continue,
                Target::Pairs(_) => value.split('=').next().map(str::to_owned),
                _ => None,
            };
            if flag.given.insert(key.clone(), value.to_owned()).is_some_and(|it| it != value) {
                self.overridden.insert((flag.doc.name, key));
            }
        }
        Ok(line.rest().to_vec())
    }

    /// Returns a warning for each value that a later one has replaced. The values are omitted,
    /// because they may be secrets.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let describe = |(name, key): &(&str, Option<String>)| {
            let scope = key.as_ref().map(|key| format!(" for the key {key:?}")).unwrap_or_default();
            format!("-{name} takes one value{scope}, but was given several; only the last applies")
        };
        self.overridden.iter().map(describe).collect()
    }

    /// Like [`Self::parse`], but also accepts flags after a positional argument, up to `--`.
    pub(crate) fn parse_interspersed(
        &mut self,
        mut argv: Vec<String>,
    ) -> Result<Vec<String>, FlagError> {
        let literal = argv.split_off(argv.iter().position(|arg| arg == "--").unwrap_or(argv.len()));
        let mut positional = Vec::new();
        while !argv.is_empty() {
            let mut rest = self.parse(argv)?.into_iter();
            positional.extend(rest.next());
            argv = rest.collect();
        }
        positional.extend(literal.into_iter().skip(1));
        Ok(positional)
    }
}
