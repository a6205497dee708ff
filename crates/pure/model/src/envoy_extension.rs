//! The meaning of an Envoy extension's arguments.
//!
//! Config entries store the arguments as they were written. [`EnvoyExtension::actions`] validates
//! them and translates them into [`Action`]s, both when an entry is written and when a proxy's plan
//! is built. The settings of a filter or logger become Envoy's JSON, which Envoy converts itself.

mod action;
mod arguments;
mod envoy_fields;
mod ext_authz;
mod lua;
mod otel;
mod property_override;
mod version;
mod wasm;

use serde_json::Value;
use syntax::decoder::{Fields, Problem, is_spelling_of, read_object};

pub use action::{
    Action, Change, EnvoyConfig, ExtensionError, FieldEdit, FieldValue, Filter, PatchedResource,
    Position, Server, ServerAddress, Traffic,
};
use arguments::{Parsed, read_choice};
pub(crate) use version::find_malformed_constraint;
pub use version::satisfies;

use crate::catalog::EnvoyExtension;

const LUA: &str = "builtin/lua";
const PROPERTY_OVERRIDE: &str = "builtin/property-override";
const WASM: &str = "builtin/wasm";

/// The result of parsing an extension's arguments.
#[derive(Debug, PartialEq, Eq)]
pub struct Actions {
    pub actions: Vec<Action>,
    /// One message for each unknown key. Consul accepts those, so they are not errors.
    pub unknown_keys: Vec<String>,
}

/// Validates the extensions of a config entry that is being written.
///
/// # Errors
/// Returns the first invalid argument. An unsupported one is not an error.
pub fn validate_arguments(extensions: &[EnvoyExtension]) -> Result<(), String> {
    for (i, extension) in extensions.iter().enumerate() {
        if let Err(ExtensionError::Invalid(problem)) = extension.actions() {
            return Err(format!("invalid EnvoyExtensions[{i}][{}]: {problem}", extension.name));
        }
    }
    Ok(())
}

impl EnvoyExtension {
    /// Parses the arguments.
    ///
    /// # Errors
    /// Returns the first argument that is invalid or unsupported.
    pub fn actions(&self) -> Result<Actions, ExtensionError> {
        let arguments = Value::Object(self.arguments.clone().unwrap_or_default());
        let mut problems = Vec::new();
        let actions = read_object("", &arguments, &mut problems, |it| self.read_actions(it));
        let is_unknown_key = |problem: &&Problem| matches!(problem, Problem::UnknownKey { .. });
        if let Some(problem) = problems.iter().find(|it| !is_unknown_key(it)) {
            return Err(ExtensionError::Invalid(problem.to_string()));
        }
        let unknown_keys = problems.iter().map(Problem::to_string).collect();
        Ok(Actions { actions: actions?, unknown_keys })
    }

    /// Returns `true` if the extension runs the author's code in the proxy's process.
    pub fn runs_code(&self) -> bool {
        matches!(&*self.name, LUA | WASM)
    }

    /// Returns `true` if `ProxyType` selects API gateways instead of sidecars.
    pub fn is_for_api_gateways(&self) -> bool {
        &*self.name == LUA && self.argument("ProxyType").is_some_and(|kind| kind == "api-gateway")
    }

    /// Returns `true` if the extension may be meant for `traffic`, even if it is invalid.
    pub fn may_cover(&self, traffic: Traffic) -> bool {
        let listener = self.argument(if &*self.name == LUA { "Listener" } else { "ListenerType" });
        match listener.map_or(Some(""), Value::as_str) {
            // `property-override` may cover both directions, because each patch names its own.
            _ if &*self.name == PROPERTY_OVERRIDE => true,
            Some("" | "inbound") => traffic == Traffic::Inbound,
            Some("outbound") => traffic == Traffic::Outbound,
            _ => true,
        }
    }

    fn argument(&self, name: &str) -> Option<&Value> {
        let mut arguments = self.arguments.iter().flatten();
        arguments.find(|(key, _)| is_spelling_of(key, name)).map(|(_, value)| value)
    }

    fn read_actions(&self, fields: &mut Fields<'_, '_>) -> Parsed<Vec<Action>> {
        let actions = match &*self.name {
            LUA => vec![lua::read(fields, self.required)?],
            WASM => vec![wasm::read(fields, self.required)?],
            "builtin/ext-authz" => vec![ext_authz::read(fields, self.required)?],
            "builtin/otel-access-logging" => vec![otel::read(fields)?],
            PROPERTY_OVERRIDE => property_override::read(fields)?,
            _ => return Err(ExtensionError::Unsupported("it is not supported".to_owned())),
        };
        let kinds: &[&str] =
            if &*self.name == LUA { &["connect-proxy", "api-gateway"] } else { &["connect-proxy"] };
        read_choice(fields, "ProxyType", kinds, Some("connect-proxy"))?;
        Ok(actions)
    }
}

#[cfg(test)]
mod tests;
