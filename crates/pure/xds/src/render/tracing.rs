//! `envoy_listener_tracing_json`: Envoy's `HttpConnectionManager.Tracing` message as JSON.
//!
//! The provider's configuration is passed on as a `TypedStruct`, which Envoy converts itself, so
//! every provider works without its protobuf definition.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::output::Output;
use crate::{
    proto::{self, Any, Empty, Percent},
    release::Feature,
};

/// Protobuf's JSON mapping takes each field under two spellings.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Tracing {
    #[serde(rename = "@type")]
    _type_url: String,
    #[serde(alias = "clientSampling")]
    client_sampling: Option<Sampling>,
    #[serde(alias = "randomSampling")]
    random_sampling: Option<Sampling>,
    #[serde(alias = "overallSampling")]
    overall_sampling: Option<Sampling>,
    verbose: bool,
    #[serde(alias = "maxPathTagLength")]
    max_path_tag_length: Option<u32>,
    #[serde(alias = "customTags")]
    custom_tags: Vec<Tag>,
    provider: Option<Provider>,
    #[serde(alias = "spawnUpstreamSpan")]
    spawn_upstream_span: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Sampling {
    value: f64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Provider {
    name: String,
    #[serde(alias = "typedConfig")]
    typed_config: Map<String, Value>,
}

#[derive(Deserialize)]
struct Tag {
    tag: String,
    #[serde(flatten)]
    source: TagSource,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum TagSource {
    Literal {
        value: String,
    },
    Environment(Named),
    #[serde(alias = "requestHeader")]
    RequestHeader(Named),
    Metadata(Metadata),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Named {
    name: String,
    #[serde(default, alias = "defaultValue")]
    default_value: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Metadata {
    kind: MetadataKind,
    #[serde(alias = "metadataKey")]
    metadata_key: MetadataKey,
    #[serde(default, alias = "defaultValue")]
    default_value: String,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "snake_case")]
enum MetadataKind {
    Request {},
    Route {},
    Cluster {},
    Host {},
}

#[derive(Deserialize)]
struct MetadataKey {
    key: String,
    #[serde(default)]
    path: Vec<Self>,
}

/// Without valid settings, only the requests that ask for it are traced, as in Consul.
pub(super) fn render(json: Option<&str>, output: &mut Output) -> proto::Tracing {
    let mut parsed = json.map(parse).transpose().unwrap_or_else(|problem| {
        output.warn(format!("envoy_listener_tracing_json is ignored: {problem}"));
        None
    });
    if !output.envoy.has(Feature::UpstreamSpans)
        && parsed.as_mut().and_then(|it| it.spawn_upstream_span.take()) == Some(true)
    {
        let since = Feature::UpstreamSpans.since();
        output.warn(format!("spawn_upstream_span has no effect: it needs Envoy {since}"));
    }
    let never = Some(Percent { value: 0.0 });
    parsed.unwrap_or_else(|| proto::Tracing { random_sampling: never, ..Default::default() })
}

fn parse(json: &str) -> Result<proto::Tracing, String> {
    let tracing: Tracing = serde_json::from_str(json).map_err(|error| error.to_string())?;
    Ok(proto::Tracing {
        client_sampling: tracing.client_sampling.map(percent).transpose()?,
        random_sampling: tracing.random_sampling.map(percent).transpose()?,
        overall_sampling: tracing.overall_sampling.map(percent).transpose()?,
        verbose: tracing.verbose,
        max_path_tag_length: tracing.max_path_tag_length,
        custom_tags: tracing.custom_tags.into_iter().map(tag).collect::<Result<_, _>>()?,
        provider: tracing.provider.map(provider).transpose()?,
        spawn_upstream_span: tracing.spawn_upstream_span,
    })
}

fn percent(Sampling { value }: Sampling) -> Result<Percent, String> {
    let percent = (0.0..=100.0).contains(&value).then_some(Percent { value });
    percent.ok_or_else(|| format!("the sampling rate {value} is not between 0 and 100"))
}

fn provider(
    Provider { name, mut typed_config }: Provider,
) -> Result<proto::TracingProvider, String> {
    let Some(Value::String(type_url)) = typed_config.remove("@type") else {
        return Err("the provider's typed_config has no @type".into());
    };
    let config = proto::TypedStruct { type_url, value: Some(proto::json_struct(&typed_config)) };
    let typed_config = Some(Any::pack("xds.type.v3.TypedStruct", &config));
    Ok(proto::TracingProvider { name: required(name)?, typed_config })
}

fn tag(Tag { tag, source }: Tag) -> Result<proto::CustomTag, String> {
    let named = |Named { name, default_value }| {
        required(name).map(|name| Some(proto::NamedTag { name, default_value }))
    };
    let mut custom = proto::CustomTag { tag: required(tag)?, ..Default::default() };
    match source {
        TagSource::Literal { value } => {
            custom.literal = Some(proto::LiteralTag { value: required(value)? });
        }
        TagSource::Environment(source) => custom.environment = named(source)?,
        TagSource::RequestHeader(source) => custom.request_header = named(source)?,
        TagSource::Metadata(source) => custom.metadata = Some(metadata_tag(source)?),
    }
    Ok(custom)
}

fn metadata_tag(source: Metadata) -> Result<proto::MetadataTag, String> {
    let Metadata { kind, metadata_key: MetadataKey { key, path }, default_value } = source;
    if path.is_empty() {
        return Err("a metadata_key has no path".into());
    }
    let is = |other: MetadataKind| (kind == other).then_some(Empty {});
    let kind = proto::MetadataKind {
        request: is(MetadataKind::Request {}),
        route: is(MetadataKind::Route {}),
        cluster: is(MetadataKind::Cluster {}),
        host: is(MetadataKind::Host {}),
    };
    let path =
        path.into_iter().map(|step| required(step.key).map(|key| proto::PathSegment { key }));
    let key = proto::MetadataKey { key: required(key)?, path: path.collect::<Result<_, _>>()? };
    Ok(proto::MetadataTag { kind: Some(kind), metadata_key: Some(key), default_value })
}

fn required(text: String) -> Result<String, String> {
    if text.is_empty() || text.contains(char::is_control) {
        Err(format!("{text:?} is empty or has a control character"))
    } else {
        Ok(text)
    }
}
