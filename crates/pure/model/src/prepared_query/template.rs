//! Renders a prepared query template for a requested name.

use std::sync::Arc;

use syntax::interpolation::{InterpolationScope, Problem, Value, interpolate};

use super::PreparedQuery;
use crate::Str;

const NAME_PREFIX_MATCH: &str = "name_prefix_match";

/// Maximum total size of the interpolated strings of a rendered query, in bytes. The limit is
/// needed because each expression can expand to the whole requested name, which is untrusted input.
const MAX_RENDERED_BYTES: usize = 64 * 1024;

/// Maximum length of a name matched against a template, in bytes. Bounds the cost of running the
/// template's regular expression on untrusted input.
const MAX_NAME_BYTES: usize = 1024;

/// An error rendering a template. Where Consul has the same error, the message starts with Consul's
/// wording.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    #[error("Bad Template.Type '{0}'")]
    Type(Str),
    #[error("Bad Regexp: {0}")]
    Regexp(Arc<str>),
    #[error("Bad format '{text}' in Service.{field}: {problem}")]
    Format { text: Str, field: &'static str, problem: Problem },
    #[error(
        "The name is too long for this template: the rendered query would exceed {MAX_RENDERED_BYTES} bytes"
    )]
    RenderedTooLarge,
    #[error("The name is too long for a template: the maximum is {MAX_NAME_BYTES} bytes")]
    NameTooLong,
}

/// Variables and functions available to template expressions.
struct TemplateContext<'n> {
    name: &'n str,
    prefix: &'n str,
    groups: Vec<&'n str>,
}

impl InterpolationScope for TemplateContext<'_> {
    fn variable(&self, name: &str) -> Option<String> {
        match name {
            "name.full" => Some(self.name.to_owned()),
            "name.prefix" => Some(self.prefix.to_owned()),
            "name.suffix" => Some(strip_prefix_ignoring_case(self.name, self.prefix).to_owned()),
            // All agents are in the default, unnamed segment.
            "agent.segment" => Some(String::new()),
            _ => None,
        }
    }

    fn call(&self, function: &str, argument: &Value) -> Option<String> {
        let group = match argument {
            Value::Number(number) => usize::try_from(*number).ok(),
            other => other.to_string().parse().ok(),
        };
        let group = || group.and_then(|group| self.groups.get(group)).copied();
        (function == "match").then(|| group().unwrap_or_default().to_owned())
    }
}

/// Strips `prefix` from `name`. The comparison ignores case, because some DNS resolvers randomize
/// the case of query names.
fn strip_prefix_ignoring_case<'n>(name: &'n str, prefix: &str) -> &'n str {
    match name.split_at_checked(prefix.len()) {
        Some((head, rest)) if head.eq_ignore_ascii_case(prefix) => rest,
        _ => name,
    }
}

impl PreparedQuery {
    /// Renders the template for the requested `name`.
    pub fn render(&self, name: &str) -> Result<Self, TemplateError> {
        let template = &self.template;
        if &*template.kind != NAME_PREFIX_MATCH {
            return Err(TemplateError::Type(template.kind.clone()));
        }
        if name.len() > MAX_NAME_BYTES {
            return Err(TemplateError::NameTooLong);
        }
        let groups = template
            .regexp
            .groups(name)
            .map_err(|error| TemplateError::Regexp(error.to_string().into()))?;
        let context = TemplateContext { name, prefix: &self.name, groups };
        let mut query = self.clone();
        let mut remaining = MAX_RENDERED_BYTES;
        let mut render_field = |field: &'static str, text: &mut Str| -> Result<(), TemplateError> {
            let expressions = text.matches("${").count();
            if expressions > 0 {
                let max_len = text.len() + expressions * name.len().max(self.name.len());
                remaining =
                    remaining.checked_sub(max_len).ok_or(TemplateError::RenderedTooLarge)?;
                let rendered = interpolate(text, &context);
                *text = rendered
                    .map_err(|problem| TemplateError::Format {
                        text: text.clone(),
                        field,
                        problem,
                    })?
                    .into();
            }
            Ok(())
        };
        let service = &mut query.service;
        for (field, text) in [
            ("Service", &mut service.service.0),
            ("Near", &mut service.near),
            ("Peer", &mut service.peer.0),
            ("Namespace", &mut service.namespace),
            ("Partition", &mut service.partition),
        ] {
            render_field(field, text)?;
        }
        let targets = service.failover.targets.iter_mut();
        let targets = targets.flat_map(|target| {
            [
                &mut target.peer.0,
                &mut target.datacenter,
                &mut target.namespace,
                &mut target.partition,
            ]
        });
        let lists = [
            ("IgnoreCheckIDs", &mut service.ignore_check_ids),
            ("Tags", &mut service.tags),
            ("Failover.Datacenters", &mut service.failover.datacenters),
        ];
        for text in targets {
            render_field("Failover.Targets", text)?;
        }
        for (field, texts) in lists {
            texts.iter_mut().try_for_each(|text| render_field(field, text))?;
        }
        for (field, pairs) in
            [("NodeMeta", &mut service.node_meta), ("ServiceMeta", &mut service.service_meta)]
        {
            pairs.values_mut().try_for_each(|text| render_field(field, text))?;
        }
        if template.remove_empty_tags {
            service.tags.retain(|tag| !tag.is_empty());
        }
        Ok(query)
    }
}
