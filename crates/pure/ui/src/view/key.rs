//! The forms that edit or create a key.

use askama::{Template, filters::HtmlSafe};
use model::KvEntry;
use syntax::shell::{quote_arguments, quoted};

use super::{
    button::Button, code_field::CodeField, delete::DeleteDialog, form_error::FormError,
    sessions::end_url,
};
use crate::{
    command::Commands,
    context::RenderContext,
    data::{SessionRow, UiAction, parent_folder},
    page::Dialog,
    url,
};

/// The editor for an existing key.
#[derive(Clone, Debug, Template)]
#[template(path = "key.html")]
pub(super) struct KeyEditor<'a> {
    context: &'a RenderContext<'a>,
    key: &'a str,
    name: &'a str,
    /// `false` if the key contains `.` or `..` segments. A browser would resolve those segments and
    /// request a different path.
    is_addressable: bool,
    /// The value, or `None` if editing it in a text area would change its bytes.
    field: Option<CodeField>,
    size: String,
    /// ID of the session that holds the key's lock; empty if it is not locked.
    session_id: &'a str,
    /// That session, if the user can read it.
    holder: Option<&'a SessionRow>,
    end_session: Option<Button>,
    page_url: String,
    index: u64,
    api_path: String,
    may_write: bool,
    save: Button,
    delete: Button,
    commands: Commands,
}

impl HtmlSafe for KeyEditor<'_> {}

/// The form for a new key.
#[derive(Clone, Debug, Template)]
#[template(path = "new_key.html")]
pub(super) struct NewKeyForm<'a> {
    folder: &'a str,
    script_url: String,
    field: CodeField,
    api_path: String,
    then: String,
    save: Button,
    commands: Commands,
}

impl HtmlSafe for NewKeyForm<'_> {}

impl<'a> KeyEditor<'a> {
    pub(super) fn new(
        context: &'a RenderContext<'a>,
        entry: &'a KvEntry,
        holder: Option<&'a SessionRow>,
    ) -> Self {
        let (key, index) = (&*entry.key, entry.modify_index);
        let (text, is_crlf) = editable_text(&entry.value);
        // Preserve the key's flags, which belong to the application.
        let flags = entry.flags;
        let api_path = context
            .api_path(&format!("/v1/kv/{}?cas={index}&flags={flags}", url::encode_api_path(key)));
        let name = key.get(parent_folder(key).len()..).unwrap_or(key);
        let size = format_size(entry.value.len());
        let facts = if flags == 0 { size.clone() } else { format!("{size}, flags {flags}") };
        let hint = format!("{facts}. Saved only if the key has not changed since index {index}.");
        let may_write =
            url::is_normalized(key) && context.missing_permission(UiAction::WriteKeys).is_none();
        let page_url = context.href(&format!("kv/{}/edit", url::encode_path(key)));
        Self {
            context,
            key,
            name,
            is_addressable: url::is_normalized(key),
            field: text.map(|text| CodeField {
                label: "Value",
                text,
                hint,
                syntax: "",
                file_name: name.to_owned(),
                is_rules: false,
                is_crlf,
                is_read_only: !may_write,
            }),
            size,
            session_id: &entry.session,
            holder,
            end_session: holder.map(|row| {
                let missing_permission = row.missing_permission.as_deref().map(str::to_owned);
                Button::dialog("End session", end_url(context, &row.session), missing_permission)
            }),
            index,
            may_write,
            save: Button::submit("Save", context.missing_permission(UiAction::WriteKeys)),
            delete: Button::dialog(
                "Delete",
                page_url.clone() + &Dialog::Delete(entry.key.clone()).query(),
                context.missing_permission(UiAction::WriteKeys),
            ),
            commands: kv_commands(
                key,
                [
                    format!("consul kv get{} {}", context.flags(), quote_arguments(&[key])),
                    format!(
                        "consul kv put{} -cas -modify-index={index} -flags={flags} {}",
                        context.flags(),
                        quote_arguments(&[key, "@value"])
                    ),
                ],
            )
            .add_curl(
                context,
                &format!("{}--request PUT --data-binary @value ", path_as_is_flag(key)),
                &api_path,
            ),
            api_path,
            page_url,
        }
    }
}

impl<'a> NewKeyForm<'a> {
    pub(super) fn new(context: &RenderContext<'_>, folder: &'a str) -> Self {
        let example =
            context.api_path(&format!("/v1/kv/{}name?cas=0", url::encode_api_path(folder)));
        Self {
            folder,
            script_url: context.asset("editor.js"),
            field: CodeField { label: "Value", ..CodeField::default() },
            api_path: context.api_path("/v1/kv/{+Key}?cas=0"),
            then: context.href("kv/{+Key}/edit"),
            save: Button::submit("Save", context.missing_permission(UiAction::WriteKeys)),
            commands: Commands::new(format!("consul kv put{} ", context.flags()))
                .append_bound("Key", quoted(&format!("{folder}name")))
                .append(" @value")
                .add_command(context.curl_prefix("--request PUT --data-binary @value "))
                .append_bound("call", quoted(&context.url(&example))),
        }
    }
}

/// Builds the confirmation dialog for deleting a key.
pub(super) fn delete_dialog(context: &RenderContext<'_>, entry: &KvEntry) -> DeleteDialog {
    let (key, index) = (&*entry.key, entry.modify_index);
    let api_path = context.api_path(&format!("/v1/kv/{}?cas={index}", url::encode_api_path(key)));
    DeleteDialog {
        name: key.to_owned(),
        warning: "This cannot be undone.",
        consequences: Vec::from_iter(
            (!entry.session.is_empty()).then(|| "A session loses its lock on this key.".to_owned()),
        ),
        back_url: context.href(&format!("kv/{}/edit", url::encode_path(key))),
        then: context.href(&format!("kv/{}", url::encode_path(parent_folder(key)))),
        message: format!("Deleted {key}"),
        commands: kv_commands(
            key,
            [format!(
                "consul kv delete{} -cas -modify-index={index} {}",
                context.flags(),
                quote_arguments(&[key])
            )],
        )
        .add_curl(
            context,
            &format!("{}--request DELETE ", path_as_is_flag(key)),
            &api_path,
        ),
        api_path,
    }
}

/// Lists `consul kv` commands for a key or folder, unless they would address another one. The CLI
/// and the API drop empty segments, so `consul kv delete -recurse /` deletes every key.
pub(super) fn kv_commands(key: &str, commands: impl IntoIterator<Item = String>) -> Commands {
    let is_addressable = url::is_normalized(key) && !key.starts_with('/') && !key.contains("//");
    commands.into_iter().filter(|_| is_addressable).fold(Commands::default(), Commands::add_command)
}

/// Returns curl's `--path-as-is` flag if the key contains `.` or `..` segments, which curl would
/// otherwise normalize.
fn path_as_is_flag(key: &str) -> &'static str {
    if url::is_normalized(key) { "" } else { "--path-as-is " }
}

/// Converts a value for editing in a text area.
///
/// The first result is the text, or `None` if a text area would not preserve the value byte for
/// byte. The second result is `true` if the value uses CRLF line endings, which browsers convert to
/// LF.
fn editable_text(value: &[u8]) -> (Option<String>, bool) {
    let Ok(text) = std::str::from_utf8(value) else { return (None, false) };
    let (line_feeds, carriage_returns) = (text.matches('\n').count(), text.matches('\r').count());
    let is_crlf = carriage_returns > 0
        && text.matches("\r\n").count() == line_feeds
        && carriage_returns == line_feeds;
    let round_trips = !text.contains('\0') && (carriage_returns == 0 || is_crlf);
    (round_trips.then(|| text.to_owned()), is_crlf)
}

/// Formats a size as `148 B` or `1.4 KB`.
pub(super) fn format_size(bytes: usize) -> String {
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
        assert_eq!(editable_text(b"a\nb"), (Some("a\nb".to_owned()), false));
        assert_eq!(editable_text(b"a\r\nb"), (Some("a\r\nb".to_owned()), true));
        for value in [&b"a\rb"[..], b"a\r\nb\n", b"a\0", &[0x9f]] {
            assert_eq!(editable_text(value).0, None, "{value:?}");
        }
    }
}
