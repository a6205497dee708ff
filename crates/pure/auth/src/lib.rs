//! ACL logins: the auth methods (`jwt`, `oidc`, `kubernetes`, `aws-iam`) and binding rules.
//!
//! A login has three steps:
//!
//! 1. [`Method::parse`] turns the stored configuration of an auth method into typed settings.
//! 2. The settings validate the caller's credentials and produce its [`Attributes`].
//! 3. [`apply_binding_rules`] evaluates the binding rules against those attributes, which yields
//!    the grants and roles of the new token. [`token_tenancy`] chooses its namespace.
//!
//! This crate does no I/O. It builds requests to identity providers and parses their responses; the
//! server sends the requests, and the `pki` crate verifies signatures.

mod attributes;
mod aws_iam;
mod aws_principal;
mod aws_response;
mod binding;
mod claims;
mod client_assertion;
mod interpolation;
mod intro_token;
mod jwt;
mod kubernetes;
mod method;
mod namespace_rules;
mod oidc;
mod signing_key;
mod token_name;
mod unique_keys;

pub use attributes::Attributes;
pub use aws_iam::{AwsIamSettings, SignedRequest};
pub use aws_response::{AwsIdentity, AwsSessionCredentials, aws_error_code, parse_aws_entity};
pub use binding::{Binding, apply_binding_rules, check_binding_rule};
pub use claims::{ClaimMappings, Leeways};
pub use client_assertion::ClientAssertion;
pub use intro_token::IntroTokenRules;
pub use jwt::{Jwt, JwtSettings, KeySource, SUPPORTED_ALGORITHMS};
pub use kubernetes::{KubernetesSettings, ServiceAccount};
pub use method::{METHOD_TYPES, Method};
pub use namespace_rules::token_tenancy;
pub use oidc::{ClientAuth, OidcLogin, OidcSettings};
pub use signing_key::{KeySet, SigningKey};
pub use token_name::{check_token_name_format, token_name};

#[cfg(test)]
mod tests;
