//! Rejects import cycles between a crate's top-level modules. Test code and the crate root are
//! ignored.

use std::collections::{BTreeMap, BTreeSet};

use super::Finding;
use super::files::SourceFile;
use super::mask::{mask, without_tests};

/// Maps each module to the modules that it imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// Modules whose direct submodules are checked like the top-level modules of a crate.
const NESTED_ROOTS: [&str; 1] = ["crates/pure/state/src/apply"];

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    let mut crates: BTreeMap<&str, Vec<(&str, String)>> = BTreeMap::new();
    for file in files.iter().filter(|f| f.is_rust() && !is_test_file(&f.path)) {
        let nested = NESTED_ROOTS.iter().filter_map(|module| {
            Some((*module, file.path.strip_prefix(module)?.strip_prefix('/')?))
        });
        for (krate, inside) in file.path.split_once("/src/").into_iter().chain(nested) {
            crates.entry(krate).or_default().push((inside, without_tests(&mask(&file.text))));
        }
    }
    let mut findings = Vec::new();
    for (krate, sources) in crates {
        if let Some(cycle) = find_cycle(&collect_imports(&sources)) {
            findings
                .push(Finding::new(krate, format!("module import cycle: {}", cycle.join(" → "))));
        }
    }
    findings
}

fn is_test_file(path: &str) -> bool {
    path.ends_with("/tests.rs")
        || path.split_once("/src/").is_some_and(|(_, rest)| rest.contains("tests/"))
}

/// Collects the imports between a crate's top-level modules.
fn collect_imports(sources: &[(&str, String)]) -> Imports {
    let modules: BTreeSet<String> =
        sources.iter().filter_map(|(path, _)| top_level_module(path)).collect();
    let root = sources.iter().find(|(path, _)| *path == "lib.rs" || *path == "main.rs");
    let reexports = root.map(|(_, text)| collect_reexports(text, &modules)).unwrap_or_default();
    let mut imports = Imports::new();
    for (path, text) in sources {
        let Some(module) = top_level_module(path) else { continue };
        let targets = imports.entry(module.clone()).or_default();
        for name in root_path_segments(text, module_depth(path)) {
            let target =
                if modules.contains(&name) { Some(name) } else { reexports.get(&name).cloned() };
            targets.extend(target.filter(|target| *target != module));
        }
    }
    imports
}

/// Returns the top-level module of a file under `src/`, or `None` for the crate root and other
/// binaries.
fn top_level_module(path: &str) -> Option<String> {
    let first = path.split('/').next()?.trim_end_matches(".rs");
    (!["lib", "main", "bin"].contains(&first)).then(|| first.to_owned())
}

/// Returns a file's module nesting depth relative to the crate root.
fn module_depth(path: &str) -> usize {
    path.trim_end_matches(".rs").trim_end_matches("/mod").split('/').count()
}

/// Maps each name that the crate root re-exports to its module.
fn collect_reexports(root: &str, modules: &BTreeSet<String>) -> BTreeMap<String, String> {
    let mut names = BTreeMap::new();
    for statement in root.split(';') {
        let Some((_, tree)) =
            statement.split_once("use ").filter(|(before, _)| before.contains("pub"))
        else {
            continue;
        };
        let tree = tree.trim().trim_start_matches("crate::").trim_start_matches("self::");
        let module: String = tree.chars().take_while(|c| is_ident_char(*c)).collect();
        if modules.contains(&module) {
            let words = tree.split(|c: char| !is_ident_char(c)).filter(|word| !word.is_empty());
            names.extend(words.skip(1).map(|word| (word.to_owned(), module.clone())));
        }
    }
    names
}

/// Returns the first segment of each path in `text` that starts at the crate root. Such a path
/// begins with `crate::`, or with `super::` repeated `depth` times.
fn root_path_segments(text: &str, depth: usize) -> BTreeSet<String> {
    let super_prefix = "super::".repeat(depth);
    let mut names = BTreeSet::new();
    for (prefix, exact) in [("crate::", true), (super_prefix.as_str(), false)] {
        for (offset, _) in text.match_indices(prefix) {
            let before = &text[..offset];
            let is_mid_path = before.ends_with(is_ident_char) || (exact && before.ends_with('$'));
            if !is_mid_path && (exact || !before.ends_with("::")) {
                names.extend(first_segments(&text[offset + prefix.len()..]));
            }
        }
    }
    names
}

/// Returns the first segment of a path, or of each path in a `{…}` group.
fn first_segments(tree: &str) -> Vec<String> {
    let Some(group) = tree.strip_prefix('{') else {
        return vec![tree.chars().take_while(|c| is_ident_char(*c)).collect()];
    };
    let (mut depth, mut heads, mut start) = (1usize, Vec::new(), true);
    for (offset, c) in group.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth == 1 => break,
            '}' => depth -= 1,
            ',' if depth == 1 => start = true,
            _ if start && is_ident_char(c) => {
                heads.push(group[offset..].chars().take_while(|c| is_ident_char(*c)).collect());
                start = false;
            }
            _ => {}
        }
    }
    heads
}

fn is_ident_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Returns an import cycle if there is one. The cycle's first module is repeated at the end.
fn find_cycle(imports: &Imports) -> Option<Vec<String>> {
    let mut done = BTreeSet::new();
    imports.keys().find_map(|module| find_cycle_from(module, imports, &mut Vec::new(), &mut done))
}

fn find_cycle_from(
    module: &str,
    imports: &Imports,
    path: &mut Vec<String>,
    done: &mut BTreeSet<String>,
) -> Option<Vec<String>> {
    if let Some(index) = path.iter().position(|step| step == module) {
        let mut cycle = path.split_off(index);
        cycle.push(module.to_owned());
        return Some(cycle);
    }
    if done.contains(module) {
        return None;
    }
    path.push(module.to_owned());
    let found =
        imports.get(module)?.iter().find_map(|next| find_cycle_from(next, imports, path, done));
    if found.is_none() {
        path.pop();
        done.insert(module.to_owned());
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(files: &[(&str, &str)]) -> Vec<String> {
        let file =
            |(path, text): &(&str, &str)| SourceFile::new(&format!("crates/a/src/{path}"), text);
        check(&files.iter().map(file).collect::<Vec<_>>()).into_iter().map(|f| f.text).collect()
    }

    #[test]
    fn reports_two_module_cycle() {
        let found = findings(&[("x.rs", "use crate::y::Y;"), ("y.rs", "fn f() -> crate::x::X {}")]);
        assert_eq!(found, ["module import cycle: x → y → x"]);
    }

    #[test]
    fn reports_cycle_through_super_groups_and_reexports() {
        let found = findings(&[
            ("lib.rs", "mod x; mod y; mod z;\npub use z::{Z, deep::Other};"),
            ("x.rs", "use super::{y::Y, w};"),
            ("y.rs", "use crate::Other;"),
            ("z.rs", "mod inner;"),
            ("z/inner.rs", "use super::super::x;"),
        ]);
        assert_eq!(found, ["module import cycle: x → y → z → x"]);
    }

    #[test]
    fn a_cycle_between_command_handlers_is_found() {
        let file = |name, text| SourceFile::new(&format!("{}/{name}", NESTED_ROOTS[0]), text);
        let found = check(&[file("x.rs", "use super::{w, y};"), file("y.rs", "use super::x;")]);
        assert_eq!(found.iter().map(|f| &f.location).collect::<Vec<_>>(), NESTED_ROOTS);
    }

    #[test]
    fn ignores_tests_comments_submodules_and_root() {
        let found = findings(&[
            ("lib.rs", "mod x; mod y; use crate::x::X;"),
            ("x.rs", "mod part; use crate::y::Y;"),
            ("x/part.rs", "use super::X; use crate::x::Other;"),
            ("x/tests.rs", "use crate::x::X;"),
            ("y.rs", "// crate::x is above\n#[cfg(test)]\nmod tests { use crate::x::X; }\n"),
            ("y/tests.rs", "use crate::x::X;"),
        ]);
        assert_eq!(found, Vec::<String>::new());
    }
}
