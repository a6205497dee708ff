//! Rejects meaningless module names such as `util`.

use super::Finding;
use super::files::SourceFile;

const BANNED: [&str; 10] = [
    "util", "utils", "helper", "helpers", "common", "misc", "core", "manager", "managers", "stuff",
];

/// Modules whose banned name is dictated by an external format, each with its reason.
const ALLOWED: &[(&str, &str)] = &[(
    "crates/pure/wire/src/common.rs",
    "named after the protobuf package hashicorp.consul.internal.common",
)];

pub(super) fn check(files: &[SourceFile]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|f| f.is_rust()) {
        let stem = file.path.trim_end_matches(".rs");
        let banned = stem.split('/').find(|part| BANNED.contains(part));
        if let Some(name) = banned.filter(|_| !ALLOWED.iter().any(|(path, _)| *path == file.path)) {
            findings.push(Finding::new(
                &file.path,
                format!("`{name}` is not allowed as a name: name the module after its contents"),
            ));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_banned_file_and_directory_names() {
        let found = |path: &str| check(&[SourceFile::new(path, "")]).len();
        assert_eq!(found("crates/a/src/util.rs"), 1);
        assert_eq!(found("crates/a/src/helpers/x.rs"), 1);
        assert_eq!(found("crates/core/src/lib.rs"), 1);
        assert_eq!(found("crates/a/src/utility_bill.rs"), 0);
        assert_eq!(found("docs/misc/notes.md"), 0);
        assert_eq!(found(ALLOWED[0].0), 0);
    }
}
