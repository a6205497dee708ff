//! Envoy configuration: resources rendered from a plan, and the delta xDS protocol, without I/O.

pub mod bootstrap;
pub mod proto;
mod resource;

mod render;
mod session;

pub use render::Renderer;
pub use resource::{Changes, Fallback, Resource, ResourceType, Resources, Version};
pub use session::{Progress, Receipt, RejectedResource, Rejection, Session, TooManySubscriptions};
