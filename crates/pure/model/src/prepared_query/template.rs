//! Renders a prepared query template for a requested name.

use std::sync::Arc;

use syntax::interpolation::{Names, Problem, Value, interpolated};

use super::PreparedQuery;
use crate::Str;

const NAME_PREFIX_MATCH: &str = "name_prefix_match";

/// Maximum total size of the interpolated strings of a rendered query, in bytes. Each expression
/// can expand to the whole name, which any client chooses.
const LONGEST: usize = 64 * 1024;

/// Maximum length of the name that a template is executed for, in bytes. Its pattern is matched
/// against the name, which any client chooses.
const MAX_NAME_BYTES: usize = 1024;

/// An error rendering a template. The messages start like Consul's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    #[error("Bad Template.Type '{0}'")]
    Type(Str),
    #[error("Bad Regexp: {0}")]
    Regexp(Arc<str>),
    #[error("Bad format '{text}' in Service.{field}: {problem}")]
    Format { text: Str, field: &'static str, problem: Problem },
    #[error(
        "The name is too long for this template: the query would have more than {LONGEST} bytes"
    )]
    Length,
    #[error("The name is too long for a template: the maximum is {MAX_NAME_BYTES} bytes")]
    NameLength,
}

/// Variables and functions available to template expressions.
struct Asked<'n> {
    name: &'n str,
    prefix: &'n str,
    groups: Vec<&'n str>,
}

impl Names for Asked<'_> {
    fn variable(&self, name: &str) -> Option<String> {
        match name {
            "name.full" => Some(self.name.to_owned()),
            "name.prefix" => Some(self.prefix.to_owned()),
            "name.suffix" => Some(suffix(self.name, self.prefix).to_owned()),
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

/// Strips `prefix` from `name`, ignoring case, because some DNS resolvers randomize it.
fn suffix<'n>(name: &'n str, prefix: &str) -> &'n str {
    match name.split_at_checked(prefix.len()) {
        Some((begin, rest)) if begin.eq_ignore_ascii_case(prefix) => rest,
        _ => name,
    }
}

impl PreparedQuery {
    /// Renders the template for the requested `name`.
    pub fn rendered(&self, name: &str) -> Result<Self, TemplateError> {
        let template = &self.template;
        if &*template.kind != NAME_PREFIX_MATCH {
            return Err(TemplateError::Type(template.kind.clone()));
        }
        if name.len() > MAX_NAME_BYTES {
            return Err(TemplateError::NameLength);
        }
        let groups = template
            .regexp
            .groups(name)
            .map_err(|error| TemplateError::Regexp(error.to_string().into()))?;
        let asked = Asked { name, prefix: &self.name, groups };
        let mut query = self.clone();
        let mut room = LONGEST;
        let mut complete = |field: &'static str, text: &mut Str| -> Result<(), TemplateError> {
            let expressions = text.matches("${").count();
            if expressions > 0 {
                let most = text.len() + expressions * name.len().max(self.name.len());
                room = room.checked_sub(most).ok_or(TemplateError::Length)?;
                let done = interpolated(text, &asked);
                *text = done
                    .map_err(|problem| TemplateError::Format {
                        text: text.clone(),
                        field,
                        problem,
                    })?
                    .into();
            }
            Ok(())
        };
        let wanted = &mut query.service;
        for (field, text) in [
            ("Service", &mut wanted.service),
            ("Near", &mut wanted.near),
            ("Peer", &mut wanted.peer),
            ("Namespace", &mut wanted.namespace),
            ("Partition", &mut wanted.partition),
        ] {
            complete(field, text)?;
        }
        let targets = wanted.failover.targets.iter_mut();
        let targets = targets.flat_map(|target| {
            [&mut target.peer, &mut target.datacenter, &mut target.namespace, &mut target.partition]
        });
        let lists = [
            ("IgnoreCheckIDs", &mut wanted.ignore_check_ids),
            ("Tags", &mut wanted.tags),
            ("Failover.Datacenters", &mut wanted.failover.datacenters),
        ];
        for text in targets {
            complete("Failover.Targets", text)?;
        }
        for (field, texts) in lists {
            texts.iter_mut().try_for_each(|text| complete(field, text))?;
        }
        for (field, pairs) in
            [("NodeMeta", &mut wanted.node_meta), ("ServiceMeta", &mut wanted.service_meta)]
        {
            pairs.values_mut().try_for_each(|text| complete(field, text))?;
        }
        if template.remove_empty_tags {
            wanted.tags.retain(|tag| !tag.is_empty());
        }
        Ok(query)
    }
}
