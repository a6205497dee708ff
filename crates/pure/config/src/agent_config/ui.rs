//! `ui_config`: web UI settings.

use super::metrics_proxy::MetricsProxy;
use crate::error::ConfigError;
use crate::read::is_enabled;
use crate::settings::Settings;
use crate::warning::Warning;

const CONTENT_PATH_KEY: &str = "ui_config.content_path";

/// Web UI settings from `ui_config`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UiConfig {
    pub enabled: bool,
    /// `ui_config.content_path`: URL path prefix of the UI, with leading and trailing slashes.
    pub content_path: String,
    /// Empty if unset. The topology pages report an unsupported provider.
    pub metrics_provider: String,
    pub metrics_proxy: MetricsProxy,
    /// `ui_config.dashboard_url_templates.service`: an HTTP or HTTPS URL with placeholders.
    pub service_dashboard: Option<String>,
}

impl UiConfig {
    pub(super) fn build(
        settings: &Settings,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, ConfigError> {
        let configured = settings.text_or_empty(CONTENT_PATH_KEY);
        let is_valid_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '/');
        if !configured.chars().all(is_valid_char) {
            return Err(ConfigError::ContentPath(configured.to_owned()));
        }
        let parts: Vec<&str> = configured.split('/').filter(|part| !part.is_empty()).collect();
        let content_path = match parts.as_slice() {
            [] => "/ui/".to_owned(),
            // A content path under `/v1` would shadow the HTTP API.
            ["v1", ..] => return Err(ConfigError::ContentPathShadowsApi(configured.to_owned())),
            parts => format!("/{}/", parts.join("/")),
        };
        Ok(Self {
            enabled: is_enabled(settings, "ui_config.enabled"),
            content_path,
            metrics_provider: settings.text_or_empty("ui_config.metrics_provider").to_owned(),
            metrics_proxy: MetricsProxy::build(settings)?,
            service_dashboard: service_dashboard(settings, warnings),
        })
    }
}

/// Returns the template for a service's dashboard. Other schemes could run a script in the UI.
fn service_dashboard(settings: &Settings, warnings: &mut Vec<Warning>) -> Option<String> {
    let mut found = None;
    for (name, url) in settings.map("ui_config.dashboard_url_templates") {
        if name == "service" && (url.starts_with("http://") || url.starts_with("https://")) {
            found = Some(url);
        } else {
            warnings.push(Warning::DashboardIgnored { name });
        }
    }
    found
}
