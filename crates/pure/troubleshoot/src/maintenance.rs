//! The commands that end maintenance. They act on the agent that the CLI talks to.

use model::tenancy::DEFAULT;
use syntax::shell::quoted;

pub(crate) const END_FOR_NODE: &str = "consul maint -disable";

pub(crate) fn end_for_service(namespace: &str, id: &str) -> String {
    // `consul maint` has no flag for the namespace.
    let environment = match namespace {
        "" | DEFAULT => String::new(),
        namespace => format!("CONSUL_NAMESPACE={} ", quoted(namespace)),
    };
    format!("{environment}{END_FOR_NODE} -service {}", quoted(id))
}
