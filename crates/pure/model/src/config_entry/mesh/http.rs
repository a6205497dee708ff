//! Mesh-wide HTTP settings, including the request normalization applied before intentions are
//! evaluated.

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use crate::{
    Str,
    config_entry::{
        reading::read_bool,
        validation::{InvalidEntry, reject},
    },
};

const ESCAPED_SLASH_ACTIONS: [&str; 5] = [
    "IMPLEMENTATION_SPECIFIC_DEFAULT",
    "KEEP_UNCHANGED",
    "REJECT_REQUEST",
    "UNESCAPE_AND_REDIRECT",
    "UNESCAPE_AND_FORWARD",
];
const UNDERSCORE_ACTIONS: [&str; 3] = ["ALLOW", "REJECT_REQUEST", "DROP_HEADER"];

/// HTTP settings of the mesh.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MeshHttp {
    /// Drops the `X-Forwarded-Client-Cert` header from incoming requests.
    pub sanitize_x_forwarded_client_cert: bool,
    /// Settings for inbound requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incoming: Option<MeshDirectionalHttp>,
}

/// HTTP settings for one traffic direction.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MeshDirectionalHttp {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_normalization: Option<RequestNormalization>,
}

/// Normalization of paths and headers, so that alternative encodings cannot bypass L7 intentions.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RequestNormalization {
    /// Disables RFC 3986 path normalization.
    pub insecure_disable_path_normalization: bool,
    /// Collapses consecutive slashes in the path.
    pub merge_slashes: bool,
    /// Action that Envoy takes on paths with escaped slashes. Empty selects the default.
    pub path_with_escaped_slashes_action: Str,
    /// Action that Envoy takes on header names with underscores. Empty selects the default.
    pub headers_with_underscores_action: Str,
}

impl MeshHttp {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            sanitize_x_forwarded_client_cert: read_bool(fields, "SanitizeXForwardedClientCert"),
            incoming: fields.nested("Incoming", |fields| MeshDirectionalHttp {
                request_normalization: fields
                    .nested("RequestNormalization", RequestNormalization::read),
            }),
        }
    }

    pub(super) fn validate(&self) -> Result<(), InvalidEntry> {
        let incoming = self.incoming.as_ref();
        let Some(rules) = incoming.and_then(|incoming| incoming.request_normalization.as_ref())
        else {
            return Ok(());
        };
        let actions: [(&str, &str, &[&str]); 2] = [
            (
                "PathWithEscapedSlashesAction",
                &rules.path_with_escaped_slashes_action,
                &ESCAPED_SLASH_ACTIONS,
            ),
            (
                "HeadersWithUnderscoresAction",
                &rules.headers_with_underscores_action,
                &UNDERSCORE_ACTIONS,
            ),
        ];
        for (name, action, valid_actions) in actions {
            if !action.is_empty() && !valid_actions.contains(&action) {
                let valid_actions = valid_actions.join(", ");
                return reject(format!(
                    "error in HTTP incoming request normalization configuration: no matching {name} value found for \
                     {action}, please specify one of [{valid_actions}]"
                ));
            }
        }
        Ok(())
    }
}

impl RequestNormalization {
    fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            insecure_disable_path_normalization: read_bool(
                fields,
                "InsecureDisablePathNormalization",
            ),
            merge_slashes: read_bool(fields, "MergeSlashes"),
            path_with_escaped_slashes_action: fields.text("PathWithEscapedSlashesAction"),
            headers_with_underscores_action: fields.text("HeadersWithUnderscoresAction"),
        }
    }
}
