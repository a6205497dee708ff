//! Watch validation errors: Consul's message, followed by a hint.

/// The supported watch types, formatted for messages.
const SUPPORTED_TYPES: &str = "key, keyprefix, services, nodes, service, checks and event";

/// An error in a watch definition.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WatchError {
    #[error("Watch type must be specified; valid types are {types}", types = SUPPORTED_TYPES)]
    MissingType,
    #[error("Unsupported watch type: {0}; valid types are {types}", types = SUPPORTED_TYPES)]
    Unsupported(String),
    /// The watch type, such as `connect_leaf`, is reserved for API clients and cannot be used in
    /// the agent's configuration or the CLI.
    #[error("Watch type {0} is not allowed in agent config; valid types are {types}", types = SUPPORTED_TYPES)]
    ReservedType(String),
    /// A required parameter is missing.
    #[error("Must specify a single {0} to watch")]
    MissingParameter(&'static str),
    /// A `checks` watch sets both `service` and `state`.
    #[error("Cannot specify service and state; set only one of them")]
    ServiceAndState,
    /// The watch has parameters that its type does not support.
    #[error("Invalid parameters: [{}]; type {kind} takes {}", given.join(" "), allowed.join(", "))]
    InvalidParameters {
        /// The unsupported parameters.
        given: Vec<String>,
        kind: String,
        /// The supported parameters.
        allowed: Vec<&'static str>,
    },
    /// A parameter of the wrong type.
    #[error("Expecting {name} to be {expected}")]
    WrongType {
        name: &'static str,
        /// Expected type, with its indefinite article ("a string").
        expected: &'static str,
    },
    /// An unknown `handler_type`.
    #[error("Handler type '{0}' not recognized; use script or http")]
    HandlerType(String),
    #[error(
        "Must define a watch handler: set args to a program and its arguments, or handler_type to http"
    )]
    NoHandler,
    #[error(
        "Only one watch handler allowed: set only one of args, handler and handler_type = \"http\""
    )]
    MultipleHandlers,
    /// `handler_type` is `http`, but `http_handler_config` is missing.
    #[error("Handler type 'http' requires 'http_handler_config' to be set")]
    NoHttpHandler,
    /// `http_handler_config` is invalid.
    #[error("Failed to parse 'http_handler_config': {0}")]
    HttpHandler(String),
}
