//! Precedence and merging of configuration sources.

use std::fmt;

use crate::flags::AgentArgs;
use crate::format::Format;
use crate::settings::Settings;
use crate::source::{Source, SourceError};
use crate::warning::Warning;

/// The contents of a configuration file.
#[derive(Clone, Copy)]
pub struct SourceText<'a> {
    /// File path, used in messages.
    pub name: &'a str,
    pub text: &'a str,
    pub format: Format,
}

/// Merges all configuration sources. In order of increasing precedence, they are: defaults, dev
/// defaults, list-valued flags, files, other flags, and `-hcl` fragments.
///
/// `files` must be in command-line order. Lists are concatenated, so values from list-valued flags
/// come first. Maps are merged by key.
///
/// # Errors
/// Fails on the first invalid file or fragment.
pub fn assemble(
    args: &AgentArgs,
    files: &[SourceText<'_>],
) -> Result<(Settings, Vec<Warning>), SourceError> {
    let mut settings = Settings::new(args.dev);
    let mut warnings = Vec::new();
    let mut apply = |mut source: Source| {
        warnings.append(&mut source.warnings);
        settings.overlay(source);
    };
    let (lists, values) = split_list_flags(args.settings.clone());
    apply(Source::defaults(args.dev));
    apply(lists);
    for file in files {
        apply(Source::parse(file.name, file.text, file.format)?);
    }
    apply(values);
    for (index, fragment) in args.fragments().enumerate() {
        apply(Source::parse(&format!("flags-{index}.hcl"), fragment, Format::Hcl)?);
    }
    Ok((settings, warnings))
}

/// Splits the flags into those that set a top-level list and all others. As in Consul, flags that
/// set a nested list belong to the second group.
fn split_list_flags(flags: Source) -> (Source, Source) {
    let (lists, values) = flags
        .settings
        .into_iter()
        .partition(|setting| setting.key.is_list() && setting.key.is_top_level());
    (
        Source { settings: lists, warnings: flags.warnings },
        Source { settings: values, warnings: Vec::new() },
    )
}

/// Formats the name and format, but omits the contents, which may contain secrets.
impl fmt::Debug for SourceText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({:?})", self.name, self.format)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::parse_args;
    use serde_json::{Value, json};

    fn merged(line: &[&str], files: &[&str]) -> Settings {
        let args = parse_args(line).unwrap();
        let files: Vec<SourceText<'_>> = files
            .iter()
            .map(|text| SourceText { name: "f.hcl", text, format: Format::Hcl })
            .collect();
        assemble(&args, &files).unwrap().0
    }

    fn value(settings: &Settings, path: &str) -> Value {
        settings.get(path).unwrap().value.clone()
    }

    #[test]
    fn later_sources_win() {
        let name = |line: &[&str], files: &[&str]| value(&merged(line, files), "datacenter");
        assert_eq!(name(&[], &[]), "dc1");
        assert_eq!(name(&[], &["datacenter = \"a\"", "datacenter = \"b\""]), "b");
        assert_eq!(name(&["-datacenter", "c"], &["datacenter = \"a\""]), "c");
        assert_eq!(name(&["-hcl", "datacenter = \"d\"", "-datacenter", "c"], &[]), "d");
        assert_eq!(name(&["-hcl", "datacenter = \"d\"", "-hcl", "datacenter = \"e\""], &[]), "e");
    }

    #[test]
    fn files_override_dev_defaults() {
        assert_eq!(value(&merged(&["-dev"], &[]), "bind_addr"), "127.0.0.1");
        assert_eq!(
            value(&merged(&["-dev"], &["bind_addr = \"10.0.0.1\""]), "bind_addr"),
            "10.0.0.1"
        );
    }

    #[test]
    fn lists_concatenate_with_flags_first() {
        let settings = merged(
            &["-recursor", "1.1.1.1", "-hcl", "recursors = [\"4.4.4.4\"]"],
            &["recursors = [\"2.2.2.2\"]", "recursors = [\"3.3.3.3\"]"],
        );
        assert_eq!(
            value(&settings, "recursors"),
            json!(["1.1.1.1", "2.2.2.2", "3.3.3.3", "4.4.4.4"])
        );
    }

    #[test]
    fn maps_are_overlaid() {
        let settings = merged(&["-node-meta", "b:3"], &["node_meta { a = \"1\" b = \"2\" }"]);
        assert_eq!(value(&settings, "node_meta"), json!({"a": "1", "b": "3"}));
    }

    #[test]
    fn sections_merge_key_by_key() {
        let settings = merged(&[], &["ports { http = 1 dns = 2 }", "ports { dns = 3 }"]);
        assert_eq!(
            (value(&settings, "ports.http"), value(&settings, "ports.dns")),
            (json!(1), json!(3))
        );
    }

    #[test]
    fn services_accumulate_across_files() {
        let settings =
            merged(&[], &["service { name = \"a\" }", "services = [ { name = \"b\" } ]"]);
        assert_eq!(value(&settings, "services"), json!([{"name": "a"}, {"name": "b"}]));
    }

    #[test]
    fn error_names_invalid_hcl_fragment() {
        let args = parse_args(&["-hcl", "a"]).unwrap();
        let error = assemble(&args, &[]).unwrap_err();
        assert_eq!(error.source_name, "flags-0.hcl");
    }
}
