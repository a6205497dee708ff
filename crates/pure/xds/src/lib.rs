//! Envoy configuration: resources rendered from a plan, and the delta xDS protocol, without I/O.

pub mod bootstrap;
mod node_extensions;
pub mod proto;
mod release;
mod resource;
pub mod traffic;

mod render;
mod session;

pub use node_extensions::NodeExtensions;
pub use release::{Feature, Release};
pub use render::Renderer;
pub use resource::{Changes, Fallback, Resource, ResourceType, Resources, Version};
pub use session::{
    Progress, Receipt, RejectedResource, Rejection, Session, TooManySubscriptions, remove_listeners,
};
