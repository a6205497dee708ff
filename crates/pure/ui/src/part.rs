//! Page fragments ("parts") that are updated live.
//!
//! A template marks an element as a part by wrapping it in `<!--[-->` and `<!--]-->`. The element
//! must have an `id`, which the client-side script uses to find the DOM node to replace. Parts can
//! nest.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
};

use model::Timestamp;
use sha2::{Digest, Sha256};

const BEGIN_MARKER: &str = "<!--[-->";
const END_MARKER: &str = "<!--]-->";
/// Number of hex digits for each part in a fingerprint.
const DIGEST_LENGTH: usize = 10;
/// Keeps the URL of the update stream short. Further parts are sent again when it connects.
const MAX_FINGERPRINT_PARTS: usize = 150;

/// An HTML element that is replaced in the browser when its content changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The element's `id` attribute.
    pub id: String,
    /// The element's outer HTML.
    pub html: String,
    /// The element's HTML with each nested part replaced by a placeholder.
    skeleton: String,
    /// Index of the enclosing part.
    parent: Option<usize>,
}

/// All live-updated elements of a page, with parents before their children.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Parts(Vec<Part>);

/// Removes the part markers from a page.
pub(crate) fn strip_markers(html: &str) -> String {
    html.replace(BEGIN_MARKER, "").replace(END_MARKER, "")
}

impl Parts {
    /// Extracts the parts of a rendered page.
    pub(crate) fn extract(html: &str) -> Self {
        let (mut parts, mut open): (Vec<Part>, Vec<usize>) = (Vec::new(), Vec::new());
        let mut rest = html;
        while let Some(index) = rest.find("<!--") {
            let (text, comment) = rest.split_at(index);
            append_text(&mut parts, &open, text);
            rest = if let Some(after) = comment.strip_prefix(BEGIN_MARKER) {
                let id = first_id(after).to_owned();
                if let Some(outer) = open.last() {
                    let _ = write!(parts[*outer].skeleton, "<!--{id}-->");
                }
                let parent = open.last().copied();
                open.push(parts.len());
                parts.push(Part { id, html: String::new(), skeleton: String::new(), parent });
                after
            } else if let Some(after) = comment.strip_prefix(END_MARKER) {
                open.pop();
                after
            } else {
                let (begin, after) = comment.split_at(4);
                append_text(&mut parts, &open, begin);
                after
            };
        }
        Self(parts)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Part> {
        self.0.iter()
    }

    /// Returns the parts that must be sent to update a browser that shows the version `older`. If a
    /// part was added, removed or moved, its parent is sent instead.
    pub fn changed_since(&self, older: &Self) -> Vec<&Part> {
        let skeletons: BTreeMap<&str, &str> =
            older.0.iter().map(|part| (part.id.as_str(), part.skeleton.as_str())).collect();
        self.outermost(|part| skeletons.get(part.id.as_str()) != Some(&part.skeleton.as_str()))
    }

    /// Returns the parts that must be sent to a browser whose page has this fingerprint.
    pub fn missing_from(&self, fingerprint: &str) -> Vec<&Part> {
        let known: BTreeSet<&[u8]> =
            fingerprint.as_bytes().chunks(DIGEST_LENGTH).take(MAX_FINGERPRINT_PARTS).collect();
        self.outermost(|part| !known.contains(part.digest().as_bytes()))
    }

    /// Identifies this version of the page by a digest of each part, so that one change between
    /// loading a page and subscribing to it does not resend the others.
    pub fn fingerprint(&self) -> String {
        self.0.iter().take(MAX_FINGERPRINT_PARTS).map(Part::digest).collect()
    }

    /// Returns the parts that satisfy `is_changed` and are not inside another such part.
    fn outermost(&self, is_changed: impl Fn(&Part) -> bool) -> Vec<&Part> {
        let (mut covered, mut changed) = (vec![false; self.0.len()], Vec::new());
        for (index, part) in self.0.iter().enumerate() {
            covered[index] = part.parent.is_some_and(|outer| covered[outer]);
            if !covered[index] && is_changed(part) {
                covered[index] = true;
                changed.push(part);
            }
        }
        changed
    }
}

impl Part {
    fn digest(&self) -> String {
        hex::encode(&Sha256::digest(&self.skeleton)[..DIGEST_LENGTH / 2])
    }

    /// Encodes the part as a server-sent event.
    pub fn to_event(&self) -> String {
        let mut event = "event: part\n".to_owned();
        for line in self.html.replace("\r\n", "\n").split(['\n', '\r']) {
            let _ = writeln!(event, "data: {line}");
        }
        event + "\n"
    }
}

/// Encodes a heartbeat event, which carries the server's time.
pub fn heartbeat_event(now: Timestamp) -> String {
    format!("event: beat\ndata: {now}\n\n")
}

fn append_text(parts: &mut [Part], open: &[usize], text: &str) {
    for index in open {
        parts[*index].html.push_str(text);
    }
    if let Some(index) = open.last() {
        parts[*index].skeleton.push_str(text);
    }
}

fn first_id(html: &str) -> &str {
    let (_, after) = html.split_once(" id=\"").unwrap_or_default();
    after.split('"').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(rows: &[(&str, &str)]) -> Parts {
        let row =
            |(id, text): &(&str, &str)| format!(r#"<!--[--><li id="{id}">{text}</li><!--]-->"#);
        let rows: String = rows.iter().map(row).collect();
        Parts::extract(&format!(r#"<p><!--[--><ul id="list">{rows}</ul><!--]--></p>"#))
    }

    fn changed_html(new: &Parts, old: &Parts) -> Vec<String> {
        new.changed_since(old).into_iter().map(|part| part.html.clone()).collect()
    }

    #[test]
    fn changed_row_is_sent_alone() {
        let (old, new) = (list(&[("a", "1"), ("b", "2")]), list(&[("a", "1"), ("b", "3")]));
        assert_eq!(changed_html(&new, &old), [r#"<li id="b">3</li>"#]);
        assert_eq!(changed_html(&new, &new), Vec::<String>::new());
        assert_ne!(old.fingerprint(), new.fingerprint());
    }

    #[test]
    fn fingerprint_selects_the_parts_that_changed() {
        let (old, new) = (list(&[("a", "1"), ("b", "2")]), list(&[("a", "1"), ("b", "3")]));
        for older in [&old, &new, &list(&[("a", "1")]), &Parts::default()] {
            assert_eq!(new.missing_from(&older.fingerprint()), new.changed_since(older));
        }
        assert_eq!(new.missing_from("é not a fingerprint"), new.missing_from(""));
    }

    #[test]
    fn added_or_removed_row_resends_its_list() {
        let (old, new) = (list(&[("a", "1")]), list(&[("b", "2"), ("a", "1")]));
        let full_list = r#"<ul id="list"><li id="b">2</li><li id="a">1</li></ul>"#;
        assert_eq!(changed_html(&new, &old), [full_list]);
        assert_eq!(changed_html(&list(&[]), &old), [r#"<ul id="list"></ul>"#]);
        assert_eq!(changed_html(&new, &Parts::default()), [full_list]);
    }

    #[test]
    fn event_prefixes_every_line_with_data() {
        let part = Parts::extract("<!--[--><p id=\"a\">x\n\ny\r\nz</p><!--]-->").0.remove(0);
        assert_eq!(
            part.to_event(),
            "event: part\ndata: <p id=\"a\">x\ndata: \ndata: y\ndata: z</p>\n\n"
        );
    }
}
