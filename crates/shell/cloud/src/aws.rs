//! AWS: the credential chain, request signing, and auto-join by EC2 or ECS tags.

mod ca_bundle;
mod credential_process;
mod credentials;
mod ec2;
mod ecs;
mod profile;
mod roles;
mod service;
mod signature;
pub(crate) mod vault_login;

use config::Discovery;

use crate::environment::Environment;
use service::Service;

pub use credentials::resolve_credentials;
pub use profile::Profile;
pub use signature::{Credentials, FormRequest, signed_headers};

/// Lists the addresses of the running instances or tasks that have the given tag.
pub(crate) async fn discover(
    arguments: &Discovery,
    environment: &Environment,
) -> Result<Vec<String>, String> {
    let key = arguments.argument("tag_key").ok_or("tag_key is required")?;
    let tag = (key, arguments.argument("tag_value").unwrap_or_default());
    match arguments.argument("service").unwrap_or("ec2") {
        "ecs" => {
            let service = Service::open("ecs", arguments, environment).await?;
            ecs::discover(&service, tag, arguments).await
        }
        name => {
            if name != "ec2" {
                tracing::warn!("discover-aws: service is not ec2 or ecs; using ec2");
            }
            let kind = ec2::AddressType::parse(arguments.argument("addr_type"));
            ec2::discover(&Service::open("ec2", arguments, environment).await?, tag, kind).await
        }
    }
}
