//! The parts of commands that several diagnoses suggest.
//!
//! A command states even the default partition and namespace, because the agent, the token or the
//! environment where it is pasted may select others.

use model::{FullName, tenancy::DEFAULT};
use syntax::shell::{quote_arguments, quoted};

/// Flags of `consul acl token create` for a DNS token.
pub(crate) const DNS_TOKEN_FLAGS: &str =
    "-description=DNS -namespace=default -templated-policy=builtin/dns";

/// Returns a command that creates a token with `flags`, and sets it as the agent token `kind`.
///
/// The secret appears in no program's command line. The command stops if the creation fails,
/// because empty input would clear the agent's token.
pub(crate) fn agent_token_command(kind: &str, flags: &str) -> String {
    format!(
        "(token=$(consul acl token create {flags}) && printf '%s\\n' \"$token\" \
         | awk '$1 == \"SecretID:\" {{ print $2 }}' | consul acl set-agent-token {kind} -)"
    )
}

/// Formats ` -FLAG VALUE`. An empty `value` is the default, as in a response. A `flag` that ends
/// with `=` is joined to its value.
pub fn tenancy_flag(flag: &str, value: &str) -> String {
    let gap = if flag.ends_with('=') { "" } else { " " };
    format!(" -{flag}{gap}{}", quoted(if value.is_empty() { DEFAULT } else { value }))
}

/// Formats the flags that select a partition and a namespace, each after a space.
pub fn tenancy_flags(partition: &str, namespace: &str) -> String {
    tenancy_flag("partition=", partition) + &tenancy_flag("namespace=", namespace)
}

/// Like [`tenancy_flag`], for a peer that may run Consul CE, which has no tenancy to select.
pub(crate) fn consul_tenancy_flag(flag: &str, value: &str) -> String {
    if matches!(value, "" | DEFAULT) { String::new() } else { tenancy_flag(flag, value) }
}

/// Formats a source and a destination as arguments. An omitted part is the default.
pub(crate) fn pair_arguments(source: FullName<'_>, destination: FullName<'_>) -> String {
    let [source, destination] =
        [source, destination].map(|name| name.or_tenancy(DEFAULT, DEFAULT).to_string());
    quote_arguments(&[&source, &destination])
}

/// Returns the command that traces a call. An omitted part of a name is the default.
pub fn trace_command(source: FullName<'_>, destination: FullName<'_>) -> String {
    format!("consul troubleshoot call {}", pair_arguments(source, destination))
}

pub(crate) fn refer_to_peering_doctor(partition: &str, peer: &str) -> String {
    let flags = format!("{} -name={}", tenancy_flag("partition=", partition), quoted(peer));
    format!("For the cause and the fix, run `consul peering doctor{flags}`.")
}

/// Ends the maintenance of the node whose agent the CLI talks to.
pub(crate) const END_MAINTENANCE: &str = "consul maint -disable";

pub(crate) fn end_service_maintenance(namespace: &str, id: &str) -> String {
    // `consul maint` has no flag for the namespace.
    let namespace = quoted(if namespace.is_empty() { DEFAULT } else { namespace });
    format!("CONSUL_NAMESPACE={namespace} {END_MAINTENANCE} -service {}", quoted(id))
}
