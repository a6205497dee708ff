//! Turns one response into an import request, or into the reason for its rejection.

use wire::peerstream::Operation;
use wire::peerstream::replication_message::Response;

use super::{Importer, Rejection, upsert_error};
use crate::import::{self, SkippedInstances};
use crate::truncate::truncate_untrusted;
use crate::{Code, ImportError, ImportRequest, Resource};

impl Importer {
    pub(super) fn decode(
        &mut self,
        response: &Response,
        is_alias: bool,
        skipped: &mut SkippedInstances,
    ) -> Result<ImportRequest, Rejection> {
        let invalid = |message| Rejection { code: Code::InvalidArgument, message };
        let (url, id) =
            (truncate_untrusted(&response.resource_url), truncate_untrusted(&response.resource_id));
        let Some(resource) = Resource::from_url(&response.resource_url) else {
            return Err(invalid(format!("received response for unknown resource type {url:?}")));
        };
        if response.nonce.is_empty() {
            return Err(invalid(format!("received response without a nonce for: {url}:{id}")));
        }
        if response.operation != Operation::Upsert as i32 {
            let operation = match response.operation {
                0 => Operation::Unspecified.as_str_name().to_owned(),
                number => number.to_string(),
            };
            return Err(invalid(format!("unsupported operation: {operation:?}")));
        }
        if is_alias {
            return Err(upsert_error(url, id, &ImportError::Alias.to_string()));
        }
        if let Some(unchanged) = &response.unchanged {
            let name = import::imported_name(&response.resource_id);
            return match (resource, unchanged.fingerprint[..].try_into(), unchanged.digest.len()) {
                (Resource::ExportedService, Ok(fingerprint), 16) => {
                    Ok(ImportRequest::Unchanged(name, fingerprint))
                }
                _ => Err(invalid(format!("received an invalid fingerprint for: {url}:{id}"))),
            };
        }
        let Some(payload) = &response.resource else {
            return Err(invalid("received upsert response with no content".to_owned()));
        };
        let decoded = match resource {
            Resource::ServerAddresses if !self.is_dialer => Err(ImportError::DialingMode),
            _ => import::decode_upsert(
                resource,
                &response.resource_id,
                payload,
                &self.local,
                &mut self.lists,
                skipped,
            ),
        };
        decoded.map_err(|cause| upsert_error(url, id, &cause.to_string()))
    }
}
