//! Limits the number of methods of a type in product code.
//!
//! A method call needs no import, so a large type hides dependencies from the module cycle check.
//! The count covers all inherent `impl` blocks, and every project trait with a single
//! implementation. The rule scans source text with comments and literals blanked out, because a
//! syntax tree would omit `impl` blocks inside macros.

use std::collections::BTreeMap;

use super::Finding;
use super::files::SourceFile;
use super::mask::{mask, without_tests};

const MAX_METHODS: usize = 50;

/// An `impl` block or a trait definition.
struct Block<'a> {
    path: &'a str,
    /// The implementing type; `None` for a trait definition.
    type_name: Option<&'a str>,
    trait_name: Option<&'a str>,
    methods: usize,
}

/// Index from each type name to the files that define it.
#[derive(Default)]
struct Definitions<'a>(BTreeMap<&'a str, Vec<&'a str>>);

impl<'a> Definitions<'a> {
    /// Returns the file that defines `name`, together with the name. If several files define it,
    /// picks the file nearest to `path` in the module tree.
    fn resolve(&self, name: &'a str, path: &str) -> Option<(&'a str, &'a str)> {
        let segments = |path| str::trim_end_matches(path, ".rs").split('/');
        let nearness = |file: &&&'a str| {
            let shared = segments(file).zip(segments(path)).take_while(|(a, b)| a == b).count();
            (shared, shared == segments(file).count())
        };
        Some((self.0.get(name)?.iter().max_by_key(nearness)?, name))
    }
}

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    let sources: Vec<(&str, String)> = files
        .iter()
        .filter(|file| file.is_production_code())
        .map(|file| (file.path.as_str(), without_tests(&mask(&file.text))))
        .collect();
    let oversized =
        count_methods_by_type(&sources).into_iter().filter(|(_, methods)| *methods > MAX_METHODS);
    oversized
        .map(|((path, name), methods)| {
            let text = format!(
                "{name} has {methods} methods, the maximum is {MAX_METHODS}: split the type, or turn methods into functions"
            );
            Finding::new(path, text)
        })
        .collect()
}

/// Returns the number of methods of each type, keyed by defining file and name.
fn count_methods_by_type<'a>(
    sources: &'a [(&'a str, String)],
) -> BTreeMap<(&'a str, &'a str), usize> {
    let (mut types, mut traits) = (Definitions::default(), Definitions::default());
    let mut blocks = Vec::new();
    for (path, text) in sources {
        for rest in ["struct", "enum"].into_iter().flat_map(|keyword| find_items(text, keyword)) {
            types.0.entry(last_segment(rest)).or_default().push(path);
        }
        for rest in find_items(text, "trait") {
            let name = last_segment(rest);
            traits.0.entry(name).or_default().push(path);
            let methods = count_methods(rest);
            blocks.push(Block { path, type_name: None, trait_name: Some(name), methods });
        }
        blocks.extend(find_items(text, "impl").map(|rest| parse_impl_block(path, rest)));
    }
    let mut counts = BTreeMap::new();
    // Maps each trait to its number of methods and the types that implement it.
    let mut implemented: BTreeMap<_, (usize, Vec<_>)> = BTreeMap::new();
    for block in blocks {
        let implementor = block.type_name.map(|name| types.resolve(name, block.path));
        if let Some(name) = block.trait_name {
            let Some(definition) = traits.resolve(name, block.path) else { continue };
            let (methods, implementors) = implemented.entry(definition).or_default();
            match implementor {
                Some(implementor) => implementors.push(implementor),
                None => *methods = block.methods,
            }
        } else if let Some(implementor) = implementor.flatten() {
            *counts.entry(implementor).or_default() += block.methods;
        }
    }
    for (methods, implementors) in implemented.into_values() {
        if let [Some(only)] = implementors[..] {
            *counts.entry(only).or_default() += methods;
        }
    }
    counts
}

/// Yields the text after `keyword` for each item that starts with it. `impl Trait` in type position
/// is not an item.
fn find_items<'a>(text: &'a str, keyword: &'a str) -> impl Iterator<Item = &'a str> {
    text.match_indices(keyword).filter_map(move |(offset, _)| {
        let (before, rest) = (&text[..offset], &text[offset + keyword.len()..]);
        let visibility = before.rsplit('\n').next().unwrap_or_default().trim();
        let starts_item = match keyword {
            "impl" => visibility.is_empty() && !before.trim_end().ends_with([',', '(', '<', '>']),
            _ => matches!(visibility, "" | "pub") || visibility.starts_with("pub("),
        };
        (starts_item && rest.starts_with([' ', '<'])).then_some(rest)
    })
}

fn parse_impl_block<'a>(path: &'a str, rest: &'a str) -> Block<'a> {
    let header = rest.split('{').next().unwrap_or_default();
    let header = skip_generics(header).split("where").next().unwrap_or_default();
    let (trait_name, implementor) = match header.split_once(" for ") {
        Some((name, implementor)) => (Some(last_segment(name)), implementor),
        None => (None, header),
    };
    Block {
        path,
        type_name: Some(last_segment(implementor)),
        trait_name,
        methods: count_methods(rest),
    }
}

fn skip_generics(header: &str) -> &str {
    let mut depth = 0;
    for (offset, c) in header.char_indices() {
        match c {
            '<' => depth += 1,
            '>' if !header[..offset].ends_with('-') => depth -= 1,
            _ if depth == 0 => return &header[offset..],
            _ => {}
        }
    }
    ""
}

/// Returns the last segment of the path at the start of `text`: `B` for `a::B<C>`.
fn last_segment(text: &str) -> &str {
    let is_in_path = |c: char| c.is_alphanumeric() || matches!(c, '_' | ':');
    let path = text.trim_start().split(|c| !is_in_path(c)).next().unwrap_or_default();
    path.trim_end_matches(':').rsplit("::").next().unwrap_or_default()
}

/// Counts the functions directly inside the first pair of braces.
fn count_methods(text: &str) -> usize {
    let (mut depth, mut methods) = (0, 0);
    for (offset, c) in text.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth <= 1 => break,
            '}' => depth -= 1,
            ' ' | '\n' if depth == 1 && text[offset + 1..].starts_with("fn ") => methods += 1,
            _ => {}
        }
    }
    methods
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the source of an item with this header and `count` methods.
    fn source_with_methods(header: &str, count: usize) -> String {
        let method = "    fn f(\n        _: fn(u8),\n    ) -> impl Sized { fn nested() {} }\n";
        format!("{header} {{\n{}}}\n", method.repeat(count))
    }

    fn findings(files: &[(&str, &str)]) -> Vec<String> {
        let file = |(path, text): &(&str, &str)| SourceFile::new(&format!("crates/{path}"), text);
        let findings = check(&files.iter().map(file).collect::<Vec<_>>());
        let summary = |f: &Finding| f.to_string().split(',').next().unwrap().to_owned();
        findings.iter().map(summary).collect()
    }

    #[test]
    fn impl_blocks_are_summed_across_files() {
        let own =
            format!("pub struct A<F>(F);\n{}", source_with_methods("impl<F: Fn() -> u8> A<F>", 30));
        let with = |count| {
            findings(&[
                ("x/src/a.rs", &own),
                ("x/src/b.rs", &source_with_methods("impl crate::A<u8>", count)),
            ])
        };
        assert_eq!(with(20), [""; 0]);
        assert_eq!(with(21), ["crates/x/src/a.rs: A has 51 methods"]);
    }

    #[test]
    fn a_trait_counts_only_with_a_single_implementation() {
        let own = format!(
            "enum A {{}}\n{}{}",
            source_with_methods("impl A", 30),
            source_with_methods("impl Display for A", 9)
        );
        let one = source_with_methods("pub(crate) trait Ext: Sized", 21)
            + &source_with_methods("impl Ext for A", 1);
        assert_eq!(
            findings(&[("x/src/a.rs", &own), ("y/src/ext.rs", &one)]),
            ["crates/x/src/a.rs: A has 51 methods"]
        );
        let two = one + &source_with_methods("impl Ext for u8", 1);
        assert_eq!(findings(&[("x/src/a.rs", &own), ("y/src/ext.rs", &two)]), [""; 0]);
    }

    #[test]
    fn types_with_the_same_name_are_counted_separately() {
        let parser = format!("struct Parser;\n{}", source_with_methods("impl Parser", 30));
        let mut files = vec![("x/src/a.rs", &*parser), ("x/src/a/c.rs", &*parser)];
        assert_eq!(findings(&files), [""; 0]);
        let more = source_with_methods("impl Parser", 21);
        files.push(("x/src/a/b.rs", &more));
        assert_eq!(findings(&files), ["crates/x/src/a.rs: Parser has 51 methods"]);
    }

    #[test]
    fn macros_count_and_tests_do_not() {
        let large = source_with_methods("impl A", 51);
        let in_macro = format!("struct A;\nmacro_rules! m {{ () => {{\n{large}}} }}\n");
        assert_eq!(findings(&[("x/src/a.rs", &in_macro)]).len(), 1);
        let in_test = format!("struct A;\n#[cfg(test)]\n{large}");
        assert_eq!(findings(&[("x/src/a.rs", &in_test), ("x/src/a/tests.rs", &large)]), [""; 0]);
    }
}
