//! The dialog that deletes a config entry.

use syntax::shell::quoted;

use crate::{
    command::Commands, context::RenderContext, data::ConfigRow, url, view::delete::DeleteDialog,
};

/// Returns the API path of an entry, without the tenancy.
pub(super) fn entry_api_path(row: &ConfigRow) -> String {
    format!("/v1/config/{}/{}", url::encode_segment(&row.kind), url::encode_segment(&row.name))
}

/// Returns the CLI flags that select an entry.
pub(super) fn entry_flags(context: &RenderContext<'_>, row: &ConfigRow) -> String {
    format!("{} -kind {} -name {}", context.flags(), quoted(&row.kind), quoted(&row.name))
}

/// Renders the dialog, or nothing if the user may not delete the entry.
pub(super) fn dialog(context: &RenderContext<'_>, row: &ConfigRow) -> String {
    if row.missing_to_delete.is_some() {
        return String::new();
    }
    let index = row.modify_index;
    let api_path = context.api_path(&format!("{}?cas={index}", entry_api_path(row)));
    let name = format!("{} {}", row.kind, row.name);
    let flags = entry_flags(context, row);
    let dialog = DeleteDialog {
        warning: match &*row.kind {
            "exported-services" => {
                "Peers and other partitions lose every service that this entry exports."
            }
            "service-intentions" => {
                "This deletes every intention for the destination, including those that deny. \
                 Other intentions or the default policy will then apply."
            }
            "inline-certificate" => "Gateways stop using it immediately. This cannot be undone.",
            _ => "Proxies stop using its settings immediately.",
        },
        consequences: Vec::new(),
        back_url: format!("{}{}", context.shell.base, context.data.page.path()),
        then: context.href("config"),
        message: format!("Deleted {name}"),
        commands: Commands::new(format!("consul config delete{flags} -cas -modify-index {index}"))
            .add_curl_delete(context, &api_path),
        name,
        api_path,
    };
    dialog.to_string()
}
