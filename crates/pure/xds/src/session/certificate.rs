//! Makes Envoy load an operator's certificate each time that it is sent.
//!
//! Envoy acknowledges a secret that equals the previous one without loading it, even if it rejected
//! that one. A retry would then be reported as a success although the certificate file is missing,
//! and Envoy would not load the file once it appears. So each response sets a different password,
//! which Envoy ignores for a key that is not encrypted.

use std::time::Duration;

use crate::{
    proto::{self, DataSource, Message, Secret},
    resource::{Resource, ResourceType},
};

/// Like [`Resource::to_proto`], but gives a certificate that has a password a unique one. The
/// password includes `now`, because a response on an earlier stream may have had the same nonce.
pub(super) fn to_unique_proto(
    resource: &Resource,
    kind: ResourceType,
    nonce: u64,
    now: Duration,
) -> proto::Resource {
    let mut message = resource.to_proto(kind);
    if kind == ResourceType::Secret
        && let Some(any) = &mut message.resource
        && let Ok(mut secret) = Secret::decode(any.value.clone())
        && let Some(password) = secret.tls_certificate.as_mut().and_then(|it| it.password.as_mut())
    {
        *password = DataSource::inline(format!("{nonce}-{}", now.as_nanos()));
        any.value = secret.encode_to_vec().into();
    }
    message
}
