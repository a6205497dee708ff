//! Web UI keys.

use crate::key::Kind::{Blocks, Bool, String, StringList, StringMap};
use crate::key::{Key, key};

pub(super) const KEYS: &[Key] = &[
    key("ui_config.enabled", Bool, "Enables the built-in web UI.")
        .default("false")
        .dev("true")
        .flags(&["ui"]),
    key("ui_config.content_path", String, "URL path under which the web UI is served.")
        .default("/ui/")
        .flags(&["ui-content-path"]),
    key(
        "ui_config.dir",
        String,
        "Directory of a custom web UI to serve instead of the built-in one.",
    )
    .flags(&["ui-dir"])
    .unimplemented("serving a custom UI; serve its files from a reverse proxy"),
    key(
        "ui_config.metrics_provider",
        String,
        "Source of the rates in the UI's topology. Only `prometheus` is supported.",
    )
    .reloadable(),
    key(
        "ui_config.metrics_provider_files",
        StringList,
        "JavaScript files that implement the metrics provider.",
    )
    .unimplemented("custom metrics providers; use the prometheus provider"),
    key(
        "ui_config.metrics_provider_options_json",
        String,
        "Options for the metrics provider, as JSON.",
    )
    .unimplemented("custom metrics providers; use the prometheus provider"),
    key(
        "ui_config.metrics_proxy.base_url",
        String,
        "Base URL of the metrics backend that the agent proxies requests to.",
    )
    .reloadable(),
    key(
        "ui_config.metrics_proxy.add_headers",
        Blocks,
        "Headers added to proxied metrics requests.",
    )
    .reloadable(),
    key(
        "ui_config.metrics_proxy.path_allowlist",
        StringList,
        "Paths that the metrics proxy may request.",
    )
    .reloadable(),
    key(
        "ui_config.dashboard_url_templates",
        StringMap,
        "URL templates for links to external dashboards. Only `service` is used.",
    )
    .reloadable(),
];
