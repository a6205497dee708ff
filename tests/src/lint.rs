//! Linters for the project's JavaScript, Python, Go and shell files. A linter is installed only if
//! the project has a file in its language.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::programs::{self, run};
use crate::project;

/// Files exempt from linting because they predate their language's linter.
const EXEMPT_FILES: &str = include_str!("../lint/exempt.txt");

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Language {
    JavaScript,
    Python,
    Go,
    Shell,
}

/// Fails with an installation hint if the linters' prerequisites are missing.
pub fn prepare() -> Result<(), String> {
    let missing =
        "the linters need Node.js 18 or newer with npm: on Debian, apt-get install nodejs npm";
    programs::is_installed("npm").then_some(()).ok_or_else(|| missing.to_owned())
}

/// Lints the scripts among `files` (root-relative path and contents) and returns their count.
pub fn check<'a>(files: impl Iterator<Item = (&'a str, &'a str)>) -> Result<usize, String> {
    let scripts = select_scripts(files);
    for group in scripts.chunk_by(|a, b| a.0 == b.0) {
        let paths: Vec<&str> = group.iter().map(|(_, path)| *path).collect();
        let lint = match group[0].0 {
            Language::JavaScript => lint_javascript,
            Language::Python => lint_python,
            Language::Go => lint_go,
            Language::Shell => lint_shell,
        };
        lint(&project::root(), &paths)?;
    }
    Ok(scripts.len())
}

/// Returns the scripts to lint with their languages, sorted by language. Skips the files in
/// `EXEMPT_FILES`.
fn select_scripts<'a>(files: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<(Language, &'a str)> {
    let files = files.filter(|(path, _)| !EXEMPT_FILES.lines().any(|exempt| exempt == *path));
    let mut scripts: Vec<_> =
        files.filter_map(|(path, text)| Some((detect_language(path, text)?, path))).collect();
    scripts.sort_unstable();
    scripts
}

fn detect_language(path: &str, text: &str) -> Option<Language> {
    let interpreter = text.lines().next().and_then(|line| line.strip_prefix("#!/"));
    let shebang_parts = interpreter.into_iter().flat_map(|line| line.split(['/', ' ']));
    let extension = Path::new(path).extension().and_then(|extension| extension.to_str());
    extension.into_iter().chain(shebang_parts).find_map(|token| match token {
        "js" | "mjs" | "cjs" | "node" => Some(Language::JavaScript),
        "py" | "python3" => Some(Language::Python),
        "go" => Some(Language::Go),
        "sh" | "bash" => Some(Language::Shell),
        _ => None,
    })
}

/// Runs ESLint. Type checking is part of the browser tests.
fn lint_javascript(root: &Path, paths: &[&str]) -> Result<(), String> {
    let dir = root.join("tests/lint");
    programs::install_node_modules(&dir)?;
    let mut eslint = Command::new(dir.join("node_modules/.bin/eslint"));
    eslint.args(["--max-warnings=0", "--config=tests/lint/eslint.config.js"]);
    run(eslint.args(paths).current_dir(root))
}

fn lint_python(root: &Path, paths: &[&str]) -> Result<(), String> {
    let lock = root.join("tests/lint/requirements.txt");
    let python = programs::prepare_virtualenv(&lock, &root.join("target/lint/python"))?;
    let run_module = |arguments: &[&str], paths: &[&str]| {
        run(Command::new(&python).arg("-m").args(arguments).args(paths).current_dir(root))
    };
    run_module(&["ruff", "check", "--no-cache"], paths)?;
    let is_source = |path: &&str| !path.split('/').any(|part| part == "tests");
    match paths.iter().copied().filter(is_source).collect::<Vec<_>>().as_slice() {
        [] => Ok(()),
        sources => run_module(&["mypy", "--strict", "--cache-dir=target/lint/mypy"], sources),
    }
}

fn lint_go(root: &Path, paths: &[&str]) -> Result<(), String> {
    let packages: BTreeSet<_> = paths.iter().filter_map(|path| Path::new(path).parent()).collect();
    let vet = |package| run(Command::new("go").args(["vet", "."]).current_dir(root.join(package)));
    packages.into_iter().try_for_each(vet)
}

fn lint_shell(root: &Path, paths: &[&str]) -> Result<(), String> {
    let shellcheck = programs::find_or_unpack("shellcheck", &root.join("target/lint/debian"))?;
    run(shellcheck.command().args(paths).current_dir(root))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_scripts_by_extension_or_shebang_unless_exempt() {
        let files = [
            ("tools/run", "#!/usr/bin/env bash\n"),
            ("a/b.py", ""),
            ("a/main.go", ""),
            ("a/b.js", ""),
            ("src/lib.rs", "#![allow(sh)]"),
            ("tests/browser/test.js", ""),
        ];
        let expected = [
            (Language::JavaScript, "a/b.js"),
            (Language::Python, "a/b.py"),
            (Language::Go, "a/main.go"),
            (Language::Shell, "tools/run"),
        ];
        assert_eq!(select_scripts(files.into_iter()), expected);
    }

    #[test]
    fn every_exempt_file_exists() {
        for path in EXEMPT_FILES.lines().filter(|line| !line.starts_with('#')) {
            assert!(project::path(path).is_file(), "remove {path} from exempt.txt");
        }
    }
}
