//! Display names for the kind and the origin of a service.

use model::{ServiceKind, Str};

/// Returns the name of a gateway's kind; empty for any other kind of service.
pub(super) fn gateway_kind(kind: &ServiceKind) -> &'static str {
    match kind {
        ServiceKind::MeshGateway => "Mesh gateway",
        ServiceKind::IngressGateway => "Ingress gateway",
        ServiceKind::TerminatingGateway => "Terminating gateway",
        ServiceKind::ApiGateway => "API gateway",
        _ => "",
    }
}

/// Joins the product names for values of the `external-source` metadata.
pub(super) fn external_sources<'s>(sources: impl IntoIterator<Item = &'s Str>) -> String {
    let names = sources.into_iter().map(|source| match &**source {
        "aws" => "AWS",
        "kubernetes" => "Kubernetes",
        "lambda" => "AWS Lambda",
        "nomad" => "Nomad",
        "terraform" => "Terraform",
        "vault" => "Vault",
        other => other,
    });
    names.collect::<Vec<_>>().join(", ")
}
