//! Parsing of an entry in the `watches` setting.

use model::Secret;
use serde_json::{Map, Value};

use super::{HttpHandler, Parameters, WatchError, WatchHandler, WatchQuery};

/// A watch run by the agent: a query and its handler.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Watch {
    /// `type`: the watch type, as accepted by [`WatchQuery::new`].
    pub kind: String,
    /// `datacenter`: the datacenter to query; empty for the local datacenter.
    pub datacenter: String,
    /// `token`: ACL token for the query; empty to use the agent's default token.
    pub token: Secret<String>,
    /// `stale`: allows stale reads from any server.
    pub stale: bool,
    pub query: WatchQuery,
    pub handler: WatchHandler,
}

impl Watch {
    /// Parses and validates a `watches` entry.
    pub(crate) fn read(raw: Map<String, Value>) -> Result<Self, WatchError> {
        let mut raw = RawFields(raw);
        let datacenter = raw.take_string("datacenter")?;
        let token = raw.take_string("token")?;
        let kind = raw.take_string("type")?;
        let handler = raw.take_handler()?;
        let stale = raw.take_bool("stale")?;
        let passing_only = raw.take_bool("passingonly")?;
        let tags = raw.take_strings("tag", "a string or []string")?;
        let [key, prefix, service, state, name, filter] =
            ["key", "prefix", "service", "state", "name", "filter"]
                .map(|name| raw.take_string(name));
        let query = WatchQuery::new(
            &kind,
            &Parameters {
                key: &key?,
                prefix: &prefix?,
                service: &service?,
                tags: &tags,
                passing_only,
                state: &state?,
                name: &name?,
                filter: &filter?,
                stale: stale.unwrap_or_default(),
            },
        )?;
        let query = query
            .with_parameter_if_set("partition", &raw.take_string("partition")?)
            .with_parameter_if_set("ns", &raw.take_string("namespace")?);
        raw.reject_unknown(&kind)?;
        Ok(Self {
            kind,
            datacenter,
            token: Secret::new(token),
            stale: stale.unwrap_or_default(),
            query,
            handler,
        })
    }
}

/// The fields of a `watches` entry that have not been parsed yet.
struct RawFields(Map<String, Value>);

impl RawFields {
    fn take_string(&mut self, name: &'static str) -> Result<String, WatchError> {
        match self.0.remove(name) {
            None => Ok(String::new()),
            Some(Value::String(text)) => Ok(text),
            Some(_) => Err(WatchError::WrongType { name, expected: "a string" }),
        }
    }

    fn take_bool(&mut self, name: &'static str) -> Result<Option<bool>, WatchError> {
        match self.0.remove(name) {
            None => Ok(None),
            Some(Value::Bool(on)) => Ok(Some(on)),
            Some(_) => Err(WatchError::WrongType { name, expected: "a boolean" }),
        }
    }

    fn take_strings(
        &mut self,
        name: &'static str,
        expected: &'static str,
    ) -> Result<Vec<String>, WatchError> {
        let invalid = || WatchError::WrongType { name, expected };
        match self.0.remove(name) {
            None => Ok(Vec::new()),
            Some(Value::String(text)) => Ok(vec![text]),
            Some(Value::Array(items)) => {
                let texts = items.into_iter().map(|item| match item {
                    Value::String(text) => Ok(text),
                    _ => Err(invalid()),
                });
                texts.collect()
            }
            Some(_) => Err(invalid()),
        }
    }

    fn take_handler(&mut self) -> Result<WatchHandler, WatchError> {
        let kind = self.take_string("handler_type")?;
        let is_http = match kind.as_str() {
            "" | "script" => false,
            "http" => true,
            _ => return Err(WatchError::HandlerType(kind)),
        };
        let shell = Some(self.take_string("handler")?).filter(|line| !line.is_empty());
        let args =
            Some(self.take_strings("args", "a list of strings")?).filter(|args| !args.is_empty());
        match (shell, args, is_http) {
            (Some(line), None, false) => Ok(WatchHandler::Shell(Secret::new(line))),
            (None, Some(args), false) => Ok(WatchHandler::Program(Secret::new(args))),
            (None, None, true) => {
                let raw = self.0.remove("http_handler_config");
                let raw = raw.ok_or(WatchError::NoHttpHandler)?;
                Ok(WatchHandler::Http(HttpHandler::read(&raw)?))
            }
            (None, None, false) => Err(WatchError::NoHandler),
            _ => Err(WatchError::MultipleHandlers),
        }
    }

    /// Rejects any fields that were not consumed.
    fn reject_unknown(self, kind: &str) -> Result<(), WatchError> {
        const COMMON_FIELDS: [&str; 8] = [
            "type",
            "datacenter",
            "token",
            "partition",
            "namespace",
            "args",
            "handler_type",
            "http_handler_config",
        ];
        let unknown: Vec<String> = self.0.into_iter().map(|(name, _)| name).collect();
        if unknown.is_empty() {
            return Ok(());
        }
        let allowed = [WatchQuery::allowed_parameters(kind)?, &COMMON_FIELDS].concat();
        Err(WatchError::InvalidParameters { given: unknown, kind: kind.to_owned(), allowed })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn read(hcl: &str) -> Result<Watch, String> {
        let raw = syntax::hcl::parse(hcl).unwrap();
        Watch::read(raw.as_object().unwrap().clone()).map_err(|error| error.to_string())
    }

    #[test]
    fn sends_exactly_the_given_tenancy() {
        let sent = |hcl: &str| {
            read(&format!("type = \"services\"\nargs = [\"x\"]\n{hcl}")).unwrap().query.parameters
        };
        assert!(sent("").is_empty());
        assert_eq!(
            sent("partition = \"default\"\nnamespace = \"shop\""),
            [("partition", "default".to_owned()), ("ns", "shop".to_owned())]
        );
    }

    #[test]
    fn parses_script_handlers() {
        let watch = read(
            "type = \"service\" service = \"web\" tag = [\"a\", \"b\"] passingonly = true
             datacenter = \"dc2\" token = \"hunter2\" stale = true args = [\"/bin/tell\", \"me\"]",
        );
        let watch = watch.unwrap();
        assert_eq!((watch.query.endpoint, &*watch.query.name), ("/v1/health/service/", "web"));
        assert_eq!(watch.query.parameters.len(), 3);
        assert!(watch.stale && watch.datacenter == "dc2" && watch.token.expose() == "hunter2");
        let args = vec!["/bin/tell".to_owned(), "me".to_owned()];
        assert_eq!(watch.handler, WatchHandler::Program(Secret::new(args)));
        assert!(!format!("{watch:?}").contains("hunter2"));
        let line = read("type = \"nodes\" handler = \"tell me\"").unwrap().handler;
        assert_eq!(line, WatchHandler::Shell(Secret::new("tell me".to_owned())));
    }

    #[test]
    fn parses_http_handler_and_defaults() {
        let watch = read(
            "type = \"nodes\" handler_type = \"http\" http_handler_config {
                path = \"https://a/b\" method = \"PUT\" timeout = \"3s\" tls_skip_verify = true
                header { x-a = [\"1\", \"2\"] } }",
        );
        let WatchHandler::Http(http) = watch.unwrap().handler else {
            panic!("expected an HTTP handler")
        };
        assert_eq!((&*http.method, http.timeout), ("PUT", Duration::from_secs(3)));
        assert!(http.skip_verify && http.url.expose() == "https://a/b");
        assert_eq!(http.header.expose()["x-a"], ["1", "2"]);
        let plain =
            "type = \"nodes\" handler_type = \"http\" http_handler_config { path = \"http://a\" }";
        let WatchHandler::Http(http) = read(plain).unwrap().handler else { panic!("another") };
        assert_eq!((&*http.method, http.timeout), ("POST", Duration::from_secs(10)));
    }

    #[test]
    fn rejects_invalid_watches_with_consul_messages() {
        let program = "args = [\"x\"]";
        for (raw, expected) in [
            (program.to_owned(), "Watch type must be specified; valid types are key"),
            (format!("type = \"x\" {program}"), "Unsupported watch type: x; valid types are key"),
            (format!("type = \"key\" {program}"), "Must specify a single key to watch"),
            (format!("type = 7 {program}"), "Expecting type to be a string"),
            (
                format!("type = \"connect_leaf\" {program}"),
                "Watch type connect_leaf is not allowed in agent config",
            ),
            (
                format!("type = \"agent_service\" {program}"),
                "Watch type agent_service is not allowed in agent config",
            ),
            (
                format!("type = \"nodes\" servce = \"a\" {program}"),
                "Invalid parameters: [servce]; type nodes takes filter, stale, type, datacenter, token",
            ),
            ("type = \"nodes\"".to_owned(), "Must define a watch handler"),
            ("type = \"nodes\" args = [1]".to_owned(), "Expecting args to be a list of strings"),
            (
                format!("type = \"nodes\" handler = \"y\" {program}"),
                "Only one watch handler allowed",
            ),
            (
                format!("type = \"nodes\" handler_type = \"mail\" {program}"),
                "Handler type 'mail' not recognized; use script or http",
            ),
            (
                "type = \"nodes\" handler_type = \"http\"".to_owned(),
                "Handler type 'http' requires 'http_handler_config' to be set",
            ),
            (
                "type = \"nodes\" handler_type = \"http\" http_handler_config {}".to_owned(),
                "Failed to parse 'http_handler_config': Requires 'path' to be set",
            ),
            (
                "type = \"nodes\" handler_type = \"http\" http_handler_config { path = \"http://a\" timeout = \"x\" }"
                    .to_owned(),
                "Failed to parse 'http_handler_config': Failed to parse timeout: ",
            ),
        ] {
            let error = read(&raw).unwrap_err();
            assert!(error.starts_with(expected), "{raw}: {error}");
        }
    }
}
