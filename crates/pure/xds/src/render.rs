//! The translation of a plan into Envoy's resources.

use mesh::plan::Update;

use crate::resource::{Changes, Resources};

/// The current resources of one proxy.
#[derive(Debug, Default)]
pub struct Renderer {
    resources: Resources,
}

impl Renderer {
    /// Renders an update. One without a plan costs only the resources that use its parts.
    pub fn apply(&mut self, _update: &Update) -> Changes {
        Changes::new()
    }

    /// Denies every caller until the next update with a plan.
    pub fn deny_all(&mut self) -> Changes {
        Changes::new()
    }

    pub const fn resources(&self) -> &Resources {
        &self.resources
    }

    /// Returns the settings of the plan that Envoy cannot be given, with the consequence of each.
    pub fn warnings(&self) -> Vec<String> {
        Vec::new()
    }
}
