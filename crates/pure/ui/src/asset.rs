//! Static assets: the inlined style sheet, the script and the icon.
//!
//! The script and the icon are compressed once and have a content hash in their URL, so browsers
//! can cache them indefinitely.

use std::{io::Write, sync::LazyLock};

use base64::{Engine, engine::general_purpose::STANDARD};
use flate2::{Compression, write::GzEncoder};
use sha2::{Digest, Sha256};

/// A static file embedded in the binary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Asset {
    /// File name without the hash, such as `live.js`.
    pub name: &'static str,
    /// Value of the `Content-Type` header.
    pub content_type: &'static str,
    pub bytes: &'static [u8],
    /// Compressed contents, for clients that accept `gzip`.
    pub gzip: Vec<u8>,
    /// First 8 bytes of the SHA-256 of the contents, in hex.
    hash: String,
}

/// The style sheet, with comments and indentation removed. It is inlined in every page, because a
/// separate request for it would block rendering.
pub(crate) static STYLE: LazyLock<String> = LazyLock::new(|| {
    let sheet = concat!(
        include_str!("../assets/tokens.css"),
        include_str!("../assets/components.css"),
        include_str!("../assets/shell.css"),
        include_str!("../assets/pages.css"),
        include_str!("../assets/editor.css"),
        include_str!("../assets/graph.css"),
        include_str!("../assets/mesh.css"),
        include_str!("../assets/traffic.css"),
    );
    let uncommented: String = sheet
        .split("/*")
        .map(|part| part.split_once("*/").map_or(part, |(_, rest)| rest))
        .collect();
    let lines = uncommented.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.collect::<Vec<_>>().join("\n")
});

/// The `Content-Security-Policy` header of every page. It allows no styles other than the inlined
/// `STYLE`.
pub static CONTENT_SECURITY_POLICY: LazyLock<String> = LazyLock::new(|| {
    let style = STANDARD.encode(Sha256::digest(STYLE.as_bytes()));
    format!(
        "default-src 'none'; script-src 'self'; style-src 'sha256-{style}'; img-src 'self' data:; connect-src 'self'; form-action 'none'; base-uri 'none'; frame-ancestors 'none'"
    )
});

/// The JavaScript modules, in the order in which they are concatenated into `live.js`. From a later
/// module, a module may import only functions, because only function declarations are hoisted.
const SCRIPTS: &[&str] = &[
    include_str!("../assets/script/elements.js"),
    include_str!("../assets/script/settings.js"),
    include_str!("../assets/script/choices.js"),
    include_str!("../assets/script/chart.js"),
    include_str!("../assets/script/clock.js"),
    include_str!("../assets/script/merge.js"),
    include_str!("../assets/script/session.js"),
    include_str!("../assets/script/events.js"),
    include_str!("../assets/script/form.js"),
    include_str!("../assets/script/page.js"),
    include_str!("../assets/script/intention.js"),
    include_str!("../assets/script/plan.js"),
    include_str!("../assets/script/preview.js"),
    include_str!("../assets/script/send.js"),
    include_str!("../assets/script/login.js"),
    include_str!("../assets/script/reports.js"),
    include_str!("../assets/script/shell.js"),
    include_str!("../assets/live.js"),
];

static SCRIPT: LazyLock<String> = LazyLock::new(|| {
    SCRIPTS.iter().flat_map(|script| script.lines()).filter_map(strip_module_syntax).collect()
});

/// The modules of `editor.js`, which only pages with an editor load.
const EDITOR_SCRIPTS: &[&str] = &[
    include_str!("../assets/editor/host.js"),
    include_str!("../assets/editor/diff.js"),
    include_str!("../assets/editor/review.js"),
    include_str!("../assets/editor/version.js"),
    include_str!("../assets/editor/entry.js"),
    include_str!("../assets/editor/permissions.js"),
    include_str!("../assets/editor/source.js"),
    include_str!("../assets/editor/split.js"),
    include_str!("../assets/editor/syntax.js"),
    include_str!("../assets/editor/highlight.js"),
    include_str!("../assets/editor/main.js"),
];

static EDITOR_SCRIPT: LazyLock<String> = LazyLock::new(|| {
    let lines = EDITOR_SCRIPTS.iter().flat_map(|script| script.lines());
    let bundle: String = lines.filter_map(strip_module_syntax).collect();
    bundle + "export { initEditors as default, replaceAroundField, showDiff, submitReviewed };\n"
});

static ASSETS: LazyLock<[Asset; 4]> = LazyLock::new(|| {
    [
        Asset::new("live.js", "text/javascript; charset=utf-8", &SCRIPT),
        Asset::new("editor.js", "text/javascript; charset=utf-8", &EDITOR_SCRIPT),
        Asset::new("mesh.js", "text/javascript; charset=utf-8", include_str!("../assets/mesh.js")),
        Asset::new("icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
    ]
});

/// Converts one line of a JavaScript module for the concatenated bundle. Returns `None` for an
/// `import` line and for a line with only a `//` comment, and strips a leading `export` keyword.
fn strip_module_syntax(line: &str) -> Option<String> {
    let is_omitted = line.starts_with("import ") || line.trim_start().starts_with("//");
    (!is_omitted).then(|| line.strip_prefix("export ").unwrap_or(line).to_owned() + "\n")
}

/// Looks up an asset by its plain name or its hashed name, such as `live.0f3c9a12b4d5e6f7.js`.
/// Responses for a hashed name may be cached indefinitely (`Cache-Control: max-age=31536000,
/// immutable`).
///
/// The hash is ignored in the lookup. A page that was opened before an upgrade and requests an old
/// hash therefore gets the current file.
pub fn asset(name: &str) -> Option<&'static Asset> {
    let plain = match name.split('.').collect::<Vec<_>>().as_slice() {
        [stem, _, extension] => format!("{stem}.{extension}"),
        _ => name.to_owned(),
    };
    ASSETS.iter().find(|asset| asset.name == plain)
}

/// Returns the file name with the content hash inserted.
pub(crate) fn hashed_name(name: &str) -> String {
    match (asset(name), name.split_once('.')) {
        (Some(asset), Some((stem, extension))) => format!("{stem}.{}.{extension}", asset.hash),
        _ => name.to_owned(),
    }
}

impl Asset {
    /// Returns `true` if `name` contains the current content hash, so the response is immutable.
    pub fn matches_hashed_name(&self, name: &str) -> bool {
        hashed_name(self.name) == name
    }

    fn new(name: &'static str, content_type: &'static str, text: &'static str) -> Self {
        let hash = hex::encode(&Sha256::digest(text)[..8]);
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        // Writing to memory cannot fail.
        let gzip = encoder.write_all(text.as_bytes()).and_then(|()| encoder.finish());
        Self { name, content_type, bytes: text.as_bytes(), gzip: gzip.unwrap_or_default(), hash }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_asset_with_and_without_hash() {
        let hashed = hashed_name("live.js");
        assert_ne!(hashed, "live.js");
        assert_eq!(asset(&hashed), asset("live.js"));
        assert!(asset(&hashed).unwrap().matches_hashed_name(&hashed));
        assert!(
            !asset("live.0123456789abcdef.js")
                .unwrap()
                .matches_hashed_name("ui.0123456789abcdef.css")
        );
        assert_eq!((asset("other.css"), asset("")), (None, None));
    }

    #[test]
    fn bundled_scripts_have_unique_top_level_names() {
        assert_unique_top_level_names(&SCRIPT);
        assert_unique_top_level_names(&EDITOR_SCRIPT);
    }

    fn assert_unique_top_level_names(script: &str) {
        let mut names = std::collections::BTreeSet::new();
        for line in script.lines() {
            let line = line.strip_prefix("async ").unwrap_or(line);
            let (kind, rest) = line.split_once(' ').unwrap_or_default();
            if ["const", "let", "function", "function*"].contains(&kind) {
                let end =
                    rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
                assert!(names.insert(&rest[..end]), "{line}");
            }
        }
        assert!(names.len() > 30 && !script.contains("import "));
    }

    #[test]
    fn assets_are_small_and_self_contained() {
        for asset in ASSETS.iter() {
            let size = asset.gzip.len();
            assert!((1..25_000).contains(&size), "{} has {size} bytes", asset.name);
            let text = std::str::from_utf8(asset.bytes).unwrap();
            let has_external_url = text.replace("http://www.w3.org/2000/svg", "").contains("://");
            assert!(!has_external_url, "{} references an external URL", asset.name);
        }
    }

    #[test]
    fn minified_style_sheet_is_well_formed() {
        let count = |pattern| STYLE.matches(pattern).count();
        assert!(count("{") > 100 && count("{") == count("}"), "{}", *STYLE);
        assert_eq!((count("/*"), count("*/"), count("</"), count("://")), (0, 0, 0, 0));
    }
}
