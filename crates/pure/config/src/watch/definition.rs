//! Parsing of an entry in the `watches` setting.

use model::Secret;
use serde_json::{Map, Value};

use super::{HttpHandler, Parameters, Question, WatchError, WatchHandler};

/// A watch run by the agent: a query and its handler.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Watch {
    /// `type`: a watch type accepted by [`Question::new`].
    pub kind: String,
    /// `datacenter`; empty for the local datacenter.
    pub datacenter: String,
    /// `token`; empty for the agent's default token.
    pub token: Secret<String>,
    /// `stale`: allows any server to serve the query.
    pub stale: bool,
    pub question: Question,
    pub handler: WatchHandler,
}

impl Watch {
    /// Parses and validates a `watches` entry.
    pub(crate) fn read(typed: Map<String, Value>) -> Result<Self, WatchError> {
        let mut typed = Typed(typed);
        let (datacenter, token) = (typed.text("datacenter")?, typed.text("token")?);
        let kind = typed.text("type")?;
        let handler = typed.handler()?;
        let (stale, passing_only) = (typed.switch("stale")?, typed.switch("passingonly")?);
        let tags = typed.texts("tag", "a string or []string")?;
        let [key, prefix, service, state, name, filter] =
            ["key", "prefix", "service", "state", "name", "filter"].map(|name| typed.text(name));
        let question = Question::new(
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
        typed.all_known(&kind)?;
        Ok(Self {
            kind,
            datacenter,
            token: Secret::new(token),
            stale: stale.unwrap_or_default(),
            question,
            handler,
        })
    }
}

/// The fields of an entry that have not been consumed yet.
struct Typed(Map<String, Value>);

impl Typed {
    fn text(&mut self, name: &'static str) -> Result<String, WatchError> {
        match self.0.remove(name) {
            None => Ok(String::new()),
            Some(Value::String(text)) => Ok(text),
            Some(_) => Err(WatchError::Form { name, expected: "a string" }),
        }
    }

    fn switch(&mut self, name: &'static str) -> Result<Option<bool>, WatchError> {
        match self.0.remove(name) {
            None => Ok(None),
            Some(Value::Bool(on)) => Ok(Some(on)),
            Some(_) => Err(WatchError::Form { name, expected: "a boolean" }),
        }
    }

    fn texts(
        &mut self,
        name: &'static str,
        expected: &'static str,
    ) -> Result<Vec<String>, WatchError> {
        let wrong = || WatchError::Form { name, expected };
        match self.0.remove(name) {
            None => Ok(Vec::new()),
            Some(Value::String(text)) => Ok(vec![text]),
            Some(Value::Array(items)) => {
                let texts = items.into_iter().map(|item| match item {
                    Value::String(text) => Ok(text),
                    _ => Err(wrong()),
                });
                texts.collect()
            }
            Some(_) => Err(wrong()),
        }
    }

    fn handler(&mut self) -> Result<WatchHandler, WatchError> {
        let kind = self.text("handler_type")?;
        let is_http = match kind.as_str() {
            "" | "script" => false,
            "http" => true,
            _ => return Err(WatchError::HandlerType(kind)),
        };
        let shell = Some(self.text("handler")?).filter(|line| !line.is_empty());
        let args = Some(self.texts("args", "a list of strings")?).filter(|args| !args.is_empty());
        match (shell, args, is_http) {
            (Some(line), None, false) => Ok(WatchHandler::Shell(Secret::new(line))),
            (None, Some(args), false) => Ok(WatchHandler::Program(Secret::new(args))),
            (None, None, true) => {
                let typed = self.0.remove("http_handler_config");
                let typed = typed.ok_or(WatchError::NoHttpHandler)?;
                Ok(WatchHandler::Http(HttpHandler::read(&typed)?))
            }
            (None, None, false) => Err(WatchError::NoHandler),
            _ => Err(WatchError::SeveralHandlers),
        }
    }

    /// Rejects any fields that were not consumed.
    fn all_known(self, kind: &str) -> Result<(), WatchError> {
        const OF_ALL: [&str; 6] =
            ["type", "datacenter", "token", "args", "handler_type", "http_handler_config"];
        let given: Vec<String> = self.0.into_iter().map(|(name, _)| name).collect();
        if given.is_empty() {
            return Ok(());
        }
        let takes = [Question::takes(kind)?, &OF_ALL].concat();
        Err(WatchError::Invalid { given, kind: kind.to_owned(), takes })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn read(hcl: &str) -> Result<Watch, String> {
        let typed = syntax::hcl::parse(hcl).unwrap();
        Watch::read(typed.as_object().unwrap().clone()).map_err(|error| error.to_string())
    }

    #[test]
    fn parses_script_handlers() {
        let watch = read(
            "type = \"service\" service = \"web\" tag = [\"a\", \"b\"] passingonly = true
             datacenter = \"dc2\" token = \"hunter2\" stale = true args = [\"/bin/tell\", \"me\"]",
        );
        let watch = watch.unwrap();
        assert_eq!(
            (watch.question.endpoint, &*watch.question.name),
            ("/v1/health/service/", "web")
        );
        assert_eq!(watch.question.parameters.len(), 3);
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
        for (typed, refusal) in [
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
            let error = read(&typed).unwrap_err();
            assert!(error.starts_with(refusal), "{typed}: {error}");
        }
    }
}
