//! Makes Envoy load an operator's certificate each time that it is sent.
//!
//! Envoy acknowledges a secret that equals the previous one without loading it, even if it rejected
//! that one. A retry would then report success for a missing file, and never find it later. So each
//! response has another password, which Envoy ignores for a key that is not encrypted.

use std::time::Duration;

use crate::{
    proto::{self, DataSource, Message, Secret},
    resource::{Resource, ResourceType},
};

/// Like [`Resource::to_proto`], but replaces the password of a certificate that has one. `now`
/// tells the response from one with the same nonce on an earlier stream.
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
