//! The forms that edit or create a key.

use askama::{Template, filters::HtmlSafe};
use model::{KvEntry, Session};
use syntax::shell::{arguments, quoted};

use super::{answer::Answer, button::Button, delete::Delete};
use crate::{
    command::Commands,
    facts::{Act, folder_of},
    look::Look,
    page::Dialog,
    url,
};

/// The editor for an existing key.
#[derive(Clone, Debug, Template)]
#[template(path = "key.html")]
pub(super) struct Editor<'a> {
    look: &'a Look<'a>,
    key: &'a str,
    name: &'a str,
    /// `false` if a browser would normalize the key's path and request a different one.
    can_be_sent: bool,
    /// `None` if the value would not round-trip through a text area.
    text: Option<String>,
    is_crlf: bool,
    size: String,
    /// The session that holds the key's lock.
    holder: Option<&'a Session>,
    index: u64,
    call: String,
    may_write: bool,
    save: Button,
    delete: Button,
    commands: Commands,
}

impl HtmlSafe for Editor<'_> {}

/// The form for a new key.
#[derive(Clone, Debug, Template)]
#[template(path = "new_key.html")]
pub(super) struct NewKey<'a> {
    folder: &'a str,
    call: String,
    then: String,
    save: Button,
    commands: Commands,
}

impl HtmlSafe for NewKey<'_> {}

impl<'a> Editor<'a> {
    pub(super) fn new(look: &'a Look<'a>, entry: &'a KvEntry, holder: Option<&'a Session>) -> Self {
        let (key, index) = (&*entry.key, entry.modify_index);
        let (text, is_crlf) = editable(&entry.value);
        // Preserve the key's flags, which belong to the application.
        let flags = entry.flags;
        let call = look.call(&format!("/v1/kv/{}?cas={index}&flags={flags}", url::api_path(key)));
        Self {
            look,
            key,
            name: key.get(folder_of(key).len()..).unwrap_or(key),
            can_be_sent: url::survives(key),
            text,
            is_crlf,
            size: size(entry.value.len()),
            holder,
            index,
            may_write: url::survives(key) && look.lacking(Act::Write).is_none(),
            save: Button::send("Save", look.lacking(Act::Write)),
            delete: Button::dialog(
                "Delete",
                look.to(&format!("kv/{}/edit", url::path(key)))
                    + &Dialog::Delete(entry.key.clone()).query(),
                look.lacking(Act::Write),
            ),
            commands: Commands::new(format!("consul kv get{} {}", look.flags(), arguments(&[key])))
                .and(format!(
                    "consul kv put{} -cas -modify-index={index} -flags={flags} {}",
                    look.flags(),
                    arguments(&[key, "@value"])
                ))
                .and_curl(
                    look,
                    &format!("{}--request PUT --data-binary @value ", as_is(key)),
                    &call,
                ),
            call,
        }
    }
}

impl<'a> NewKey<'a> {
    pub(super) fn new(look: &Look<'_>, folder: &'a str) -> Self {
        let example = look.call(&format!("/v1/kv/{}name?cas=0", url::api_path(folder)));
        Self {
            folder,
            call: look.call("/v1/kv/{+Key}?cas=0"),
            then: look.to("kv/{+Key}/edit"),
            save: Button::send("Save", look.lacking(Act::Write)),
            commands: Commands::new(format!("consul kv put{} ", look.flags()))
                .follow("Key", quoted(&format!("{folder}name")))
                .then(" @value")
                .and(look.curl("--request PUT --data-binary @value "))
                .follow("call", quoted(&look.url(&example))),
        }
    }
}

/// Builds the confirmation dialog for deleting a key.
pub(super) fn delete(look: &Look<'_>, entry: &KvEntry) -> Delete {
    let (key, index) = (&*entry.key, entry.modify_index);
    let call = look.call(&format!("/v1/kv/{}?cas={index}", url::api_path(key)));
    Delete {
        name: key.to_owned(),
        warning: "This cannot be undone.",
        losses: Vec::new(),
        back: look.to(&format!("kv/{}/edit", url::path(key))),
        then: look.to(&format!("kv/{}", url::path(folder_of(key)))),
        said: format!("Deleted {key}"),
        commands: Commands::new(format!(
            "consul kv delete{} -cas -modify-index={index} {}",
            look.flags(),
            arguments(&[key])
        ))
        .and_curl(look, &format!("{}--request DELETE ", as_is(key)), &call),
        call,
    }
}

/// Returns the flag that stops `curl` from resolving `.` and `..` segments, if the key has any.
fn as_is(key: &str) -> &'static str {
    if url::survives(key) { "" } else { "--path-as-is " }
}

/// Returns the value as text if it round-trips through a text area byte for byte, and whether it
/// uses CRLF line endings, which browsers convert to LF.
fn editable(value: &[u8]) -> (Option<String>, bool) {
    let Ok(text) = std::str::from_utf8(value) else { return (None, false) };
    let (ends, returns) = (text.matches('\n').count(), text.matches('\r').count());
    let is_crlf = returns > 0 && text.matches("\r\n").count() == ends && returns == ends;
    let is_kept = !text.contains('\0') && (returns == 0 || is_crlf);
    (is_kept.then(|| text.to_owned()), is_crlf)
}

/// Formats a size as `148 B` or `1.4 KB`.
pub(super) fn size(bytes: usize) -> String {
    match bytes {
        0..1_000 => format!("{bytes} B"),
        _ => format!("{}.{} KB", bytes / 1_000, bytes % 1_000 / 100),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_that_round_trip_are_editable() {
        assert_eq!(editable(b"a\nb"), (Some("a\nb".to_owned()), false));
        assert_eq!(editable(b"a\r\nb"), (Some("a\r\nb".to_owned()), true));
        for lost in [&b"a\rb"[..], b"a\r\nb\n", b"a\0", &[0x9f]] {
            assert_eq!(editable(lost).0, None, "{lost:?}");
        }
    }
}
