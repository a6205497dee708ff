//! Checks that every Rust file starts with a `//!` comment.

use super::Finding;
use super::files::SourceFile;

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    let is_undocumented = |f: &&SourceFile| f.is_rust() && !has_module_doc(&f.text);
    let finding = |f: &SourceFile| {
        Finding::new(&f.path, "start the file with a `//!` comment that states its purpose")
    };
    files.iter().filter(is_undocumented).map(finding).collect()
}

fn has_module_doc(text: &str) -> bool {
    let first = text.lines().next().unwrap_or_default();
    first.strip_prefix("//! ").is_some_and(|words| words.trim().len() > 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_file_without_module_doc() {
        for (text, findings) in [
            ("//! A thing.\nmod x;\n", 0),
            ("mod x;\n", 1),
            ("//! .\n", 1),
            ("\n//! Late.\n", 1),
            ("", 1),
        ] {
            assert_eq!(check(&[SourceFile::new("a/src/lib.rs", text)]).len(), findings, "{text:?}");
        }
        assert_eq!(check(&[SourceFile::new("README.md", "words")]), []);
    }
}
