//! The control-plane client of the built-in proxy.
//!
//! A [`Session`] runs a [`proxy::Proxy`] and follows the agent's stream of its plan, endpoints and
//! leaf certificates. It asks the agent to authorize each inbound TCP connection. If the agent is
//! unreachable, connections are authorized against the cached plan. If the agent rejects the
//! proxy's token, the proxy is suspended until the token is accepted again.
//!
//! A [`Supervisor`] replaces the proxy's process on request, without closing a connection.
//!
//! The caller supplies a [`Transport`], which owns the agent's address, the token and TLS.

mod access;
mod acknowledge;
mod agent_client;
mod authorizer;
mod errors;
mod older_agent;
mod registration;
mod reload;
mod report;
mod session;
mod spare;
mod transport;
mod tunnels;
mod watch;

pub use access::TokenStatus;
pub use agent_client::{AgentClient, ClientFactory};
pub use errors::{ApiError, SessionError};
pub use registration::Registration;
pub use reload::{Supervisor, Worker, request_reload};
pub use session::{ProxySource, Session};
pub use transport::{ApiRequest, Lines, Pending, Transport};
