//! `ui_config`: web UI settings.

use super::metrics_proxy::MetricsProxy;
use crate::error::ConfigError;
use crate::read::switch;
use crate::settings::Settings;

const CONTENT_PATH: &str = "ui_config.content_path";

/// `ui_config`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UiConfig {
    pub enabled: bool,
    /// `ui_config.content_path`: URL path prefix of the UI, with leading and trailing slashes.
    pub content_path: String,
    pub metrics_proxy: MetricsProxy,
}

impl UiConfig {
    pub(super) fn build(settings: &Settings) -> Result<Self, ConfigError> {
        let typed = settings.text_or_empty(CONTENT_PATH);
        let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '/');
        if !typed.chars().all(fits) {
            return Err(ConfigError::ContentPath(typed.to_owned()));
        }
        let parts: Vec<&str> = typed.split('/').filter(|part| !part.is_empty()).collect();
        let content_path = match parts.as_slice() {
            [] => "/ui/".to_owned(),
            // The UI would shadow the HTTP API.
            ["v1", ..] => return Err(ConfigError::ContentPathOfApi(typed.to_owned())),
            parts => format!("/{}/", parts.join("/")),
        };
        let metrics_proxy = MetricsProxy::build(settings)?;
        Ok(Self { enabled: switch(settings, "ui_config.enabled"), content_path, metrics_proxy })
    }
}
