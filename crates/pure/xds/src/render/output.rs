//! The resources and warnings of one rendering.

use std::collections::BTreeSet;

use model::Str;

use crate::{
    proto::Message,
    release::Release,
    resource::{Resource, ResourceType, Resources},
};

#[derive(Debug, Default)]
pub(super) struct Output {
    /// The Envoy for which the resources are rendered.
    pub(super) envoy: Release,
    pub(super) resources: Resources,
    pub(super) warnings: BTreeSet<String>,
}

impl Output {
    pub(super) fn new(envoy: Release) -> Self {
        Self { envoy, ..Self::default() }
    }

    pub(super) fn add(&mut self, kind: ResourceType, name: &Str, message: &impl Message) {
        self.resources.insert(kind, Resource::new(name.clone(), message, Vec::new()));
    }

    /// Adds a resource that several filter chains may share, and returns its name. That is `base`,
    /// with a number appended if a different resource already has the name.
    pub(super) fn add_shared<M: Message>(
        &mut self,
        kind: ResourceType,
        base: &str,
        message: impl Fn(&str) -> M,
    ) -> Str {
        let mut name = Str::from(base);
        for number in 2.. {
            let resource = Resource::new(name.clone(), &message(&name), Vec::new());
            if self.resources.get(kind, &name).is_none_or(|other| other.version == resource.version)
            {
                self.resources.insert(kind, resource);
                break;
            }
            name = format!("{base}~{number}").into();
        }
        name
    }

    pub(super) fn warn(&mut self, warning: String) {
        self.warnings.insert(warning);
    }
}
