//! The style sheet, which stands in each page, and the script and the icon. Those two are packed
//! once and have their content's hash in their address, so that a browser asks for them once only.

use std::{io::Write, sync::LazyLock};

use base64::{Engine, engine::general_purpose::STANDARD};
use flate2::{Compression, write::GzEncoder};
use sha2::{Digest, Sha256};

/// A file of the UI.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Asset {
    /// Its name without the hash: `live.js`.
    pub name: &'static str,
    /// For the header `Content-Type`.
    pub content_type: &'static str,
    /// Its bytes.
    pub bytes: &'static [u8],
    /// The same for a reader that accepts `gzip`.
    pub gzip: Vec<u8>,
    /// The beginning of its hash.
    hash: String,
}

/// The style sheet as it stands in pages, without comments and indentation. It is in the page
/// because a browser shows nothing before it has it.
pub(crate) static STYLE: LazyLock<String> = LazyLock::new(|| {
    let sheet = concat!(
        include_str!("../assets/tokens.css"),
        include_str!("../assets/components.css"),
        include_str!("../assets/pages.css"),
    );
    let bare: String = sheet
        .split("/*")
        .map(|part| part.split_once("*/").map_or(part, |(_, rest)| rest))
        .collect();
    let lines = bare.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.collect::<Vec<_>>().join("\n")
});

/// The value of the header `Content-Security-Policy` for every page. Of all styles it allows just
/// [`STYLE`].
pub static CONTENT_SECURITY_POLICY: LazyLock<String> = LazyLock::new(|| {
    let style = STANDARD.encode(Sha256::digest(STYLE.as_bytes()));
    format!(
        "default-src 'none'; script-src 'self'; style-src 'sha256-{style}'; img-src 'self' data:; connect-src 'self'; form-action 'none'; base-uri 'none'; frame-ancestors 'none'"
    )
});

/// The files of the script; none imports a later one, but for functions.
const SCRIPTS: [&str; 11] = [
    include_str!("../assets/script/elements.js"),
    include_str!("../assets/script/clock.js"),
    include_str!("../assets/script/merge.js"),
    include_str!("../assets/script/session.js"),
    include_str!("../assets/script/events.js"),
    include_str!("../assets/script/form.js"),
    include_str!("../assets/script/page.js"),
    include_str!("../assets/script/intention.js"),
    include_str!("../assets/script/send.js"),
    include_str!("../assets/script/login.js"),
    include_str!("../assets/live.js"),
];

static SCRIPT: LazyLock<String> = LazyLock::new(|| {
    SCRIPTS.iter().flat_map(|script| script.lines()).filter_map(bundled).collect()
});

static ASSETS: LazyLock<[Asset; 2]> = LazyLock::new(|| {
    [
        Asset::new("live.js", "text/javascript; charset=utf-8", &SCRIPT),
        Asset::new("icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
    ]
});

/// A line of a module in the one file that browsers load: what it imports is in the same file.
fn bundled(line: &str) -> Option<String> {
    let is_import = line.starts_with("import ");
    (!is_import).then(|| line.strip_prefix("export ").unwrap_or(line).to_owned() + "\n")
}

/// The file behind `assets/` in a page's links: `live.0f3c9a12b4d5e6f7.js`, or its plain name. An
/// answer with a hash in its address may be kept for ever (`Cache-Control: max-age=31536000,
/// immutable`).
///
/// After an upgrade an open page may still ask for the old hash; it gets the new file.
pub fn asset(name: &str) -> Option<&'static Asset> {
    let plain = match name.split('.').collect::<Vec<_>>().as_slice() {
        [stem, _, ending] => format!("{stem}.{ending}"),
        _ => name.to_owned(),
    };
    ASSETS.iter().find(|asset| asset.name == plain)
}

/// The name with the hash.
pub(crate) fn address(name: &str) -> String {
    match (asset(name), name.split_once('.')) {
        (Some(asset), Some((stem, ending))) => format!("{stem}.{}.{ending}", asset.hash),
        _ => name.to_owned(),
    }
}

impl Asset {
    /// Whether a name has the hash of just these bytes, so that what is behind it never changes.
    pub fn is_named(&self, name: &str) -> bool {
        address(self.name) == name
    }

    fn new(name: &'static str, content_type: &'static str, text: &'static str) -> Self {
        let hash = hex::encode(&Sha256::digest(text)[..8]);
        let mut packer = GzEncoder::new(Vec::new(), Compression::best());
        // Writing to memory cannot fail.
        let gzip = packer.write_all(text.as_bytes()).and_then(|()| packer.finish());
        Self { name, content_type, bytes: text.as_bytes(), gzip: gzip.unwrap_or_default(), hash }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_found_with_and_without_its_hash() {
        let hashed = address("live.js");
        assert_ne!(hashed, "live.js");
        assert_eq!(asset(&hashed), asset("live.js"));
        assert!(asset(&hashed).unwrap().is_named(&hashed));
        assert!(!asset("live.0123456789abcdef.js").unwrap().is_named("ui.0123456789abcdef.css"));
        assert_eq!((asset("other.css"), asset("")), (None, None));
    }

    #[test]
    fn no_two_scripts_have_a_name_in_common() {
        let mut names = std::collections::BTreeSet::new();
        for line in SCRIPT.lines() {
            let line = line.strip_prefix("async ").unwrap_or(line);
            let (kind, rest) = line.split_once(' ').unwrap_or_default();
            if ["const", "let", "function", "function*"].contains(&kind) {
                let end = rest.find(|c: char| !c.is_alphanumeric()).unwrap_or(rest.len());
                assert!(names.insert(&rest[..end]), "{line}");
            }
        }
        assert!(names.len() > 50 && !SCRIPT.contains("import "));
    }

    #[test]
    fn files_are_small_and_ask_nobody_else() {
        let packed: usize = ASSETS.iter().map(|asset| asset.gzip.len()).sum();
        assert!(packed < 30_000, "{packed} bytes");
        for asset in ASSETS.iter() {
            assert!(!asset.gzip.is_empty());
            let text = std::str::from_utf8(asset.bytes).unwrap();
            let foreign = text.replace("http://www.w3.org/2000/svg", "").contains("://");
            assert!(!foreign, "{} names another server", asset.name);
        }
    }

    #[test]
    fn the_style_sheet_is_whole_without_its_comments() {
        let count = |mark| STYLE.matches(mark).count();
        assert!(count("{") > 100 && count("{") == count("}"), "{}", *STYLE);
        assert_eq!((count("/*"), count("*/"), count("</"), count("://")), (0, 0, 0, 0));
    }
}
