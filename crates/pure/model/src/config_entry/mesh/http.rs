//! Mesh-wide HTTP settings, including the request normalization applied before intentions are
//! evaluated.

use crate::{
    Str,
    config_entry::{
        settings::settings,
        validation::{InvalidEntry, reject},
    },
    shape::is_zero,
};

const ESCAPED_SLASH_ACTIONS: [&str; 5] = [
    "IMPLEMENTATION_SPECIFIC_DEFAULT",
    "KEEP_UNCHANGED",
    "REJECT_REQUEST",
    "UNESCAPE_AND_REDIRECT",
    "UNESCAPE_AND_FORWARD",
];
const UNDERSCORE_ACTIONS: [&str; 3] = ["ALLOW", "REJECT_REQUEST", "DROP_HEADER"];

settings! {
    /// HTTP settings of the mesh.
    pub struct MeshHttp {
        /// Drops the `X-Forwarded-Client-Cert` header from incoming requests.
        sanitize_x_forwarded_client_cert: bool as "SanitizeXForwardedClientCert",
        /// Settings for inbound requests.
        incoming: Option<MeshDirectionalHttp> as "Incoming" unless "is_zero",
    }

    /// HTTP settings for one traffic direction.
    pub struct MeshDirectionalHttp {
        request_normalization: Option<RequestNormalization> as "RequestNormalization" unless "is_zero",
    }

    /// Normalization of paths and headers, so that alternative encodings cannot bypass L7
    /// intentions.
    pub struct RequestNormalization {
        /// Disables RFC 3986 path normalization.
        insecure_disable_path_normalization: bool as "InsecureDisablePathNormalization",
        /// Collapses consecutive slashes in the path.
        merge_slashes: bool as "MergeSlashes",
        /// Action that Envoy takes on paths with escaped slashes. Empty selects the default.
        path_with_escaped_slashes_action: Str as "PathWithEscapedSlashesAction",
        /// Action that Envoy takes on header names with underscores. Empty selects the default.
        headers_with_underscores_action: Str as "HeadersWithUnderscoresAction",
    }
}

impl MeshHttp {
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
