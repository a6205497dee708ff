//! Checks that every relative link in a Markdown file points to an existing file and heading.

use std::collections::BTreeSet;

use super::Finding;
use super::files::SourceFile;

/// Reports broken links. `exists` checks whether a path relative to the workspace root exists; it
/// is used for link targets that are not text files, such as images.
pub(super) fn check(files: &[SourceFile], exists: impl Fn(&str) -> bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| file.path.ends_with(".md")) {
        for (number, line) in prose_lines(&file.text) {
            for link in relative_links(line) {
                if let Err(problem) = check_link(file, &link, files, &exists) {
                    let location = format!("{}:{number}", file.path);
                    findings
                        .push(Finding::new(location, format!("broken link `{link}`: {problem}")));
                }
            }
        }
    }
    findings
}

fn check_link(
    from: &SourceFile,
    link: &str,
    files: &[SourceFile],
    exists: impl Fn(&str) -> bool,
) -> Result<(), &'static str> {
    let (target, anchor) = link.split_once('#').unwrap_or((link, ""));
    let path = match target {
        "" => from.path.clone(),
        _ => resolve_path(&from.path, target).ok_or("it points outside the repository")?,
    };
    match files.iter().find(|file| file.path == path) {
        None if !exists(&path) => Err("no such file"),
        Some(page) if path.ends_with(".md") && !anchor.is_empty() => {
            if anchors(&page.text).contains(anchor) { Ok(()) } else { Err("no such heading") }
        }
        _ => Ok(()),
    }
}

/// Yields the lines outside fenced code blocks, numbered from 1.
fn prose_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut in_fence = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        in_fence ^= is_fence;
        !in_fence && !is_fence
    })
}

/// Returns the targets of inline links and images, except those with a URL scheme.
fn relative_links(line: &str) -> Vec<String> {
    let without_code: String = line.split('`').step_by(2).collect();
    let targets = without_code.split("](").skip(1).filter_map(|rest| rest.split([')', ' ']).next());
    targets.filter(|target| !target.contains(':')).map(str::to_owned).collect()
}

/// Resolves `target` against the directory of `file`.
fn resolve_path(file: &str, target: &str) -> Option<String> {
    let mut segments: Vec<&str> = file.split('/').collect();
    segments.pop();
    for segment in target.split('/') {
        match segment {
            "" | "." => {}
            ".." => {
                segments.pop()?;
            }
            name => segments.push(name),
        }
    }
    Some(segments.join("/"))
}

/// Returns the anchors that GitHub generates for the headings of a Markdown page. Repeated headings
/// get the suffixes `-1`, `-2` and so on.
pub(super) fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, line) in prose_lines(text).filter(|(_, line)| line.starts_with('#')) {
        let mut slug = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
        let (mut anchor, mut repeats) = (slug.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
    anchors
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(text: &str) -> Vec<String> {
        let files = [
            SourceFile::new("docs/guides/a.md", &format!("# A\n{text}\n")),
            SourceFile::new("README.md", "## Use `x_y`, now\n## Twice\n## Twice\n```\n# code\n```"),
        ];
        check(&files, |path| path == "docs/ui.png").iter().map(ToString::to_string).collect()
    }

    #[test]
    fn accepts_valid_links() {
        for text in [
            "[a](#a) [`b`](../../README.md#use-x_y-now) [c](./a.md \"title\")",
            "[second](../../README.md#twice-1) ![image](../ui.png)",
            "[external](https://example.com/x.md#y)",
            "`[code](gone.md)`\n```\n[code](gone.md)\n```",
        ] {
            assert_eq!(findings(text), Vec::<String>::new(), "{text}");
        }
    }

    #[test]
    fn reports_broken_links() {
        for (link, problem) in [
            ("gone.md", "no such file"),
            ("#gone", "no such heading"),
            ("../../README.md#code", "no such heading"),
            ("../../README.md#twice-2", "no such heading"),
            ("../../../README.md", "it points outside the repository"),
        ] {
            let expected = format!("docs/guides/a.md:2: broken link `{link}`: {problem}");
            assert_eq!(findings(&format!("[a](#a), [b]({link})")), [expected]);
        }
    }
}
