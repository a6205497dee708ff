//! The removal of `x-consul-caller` from requests. Only the built-in proxy can set that header.
//!
//! Servers that follow CGI replace the punctuation of a header's name by `_`, so every spelling
//! with other punctuation is removed too. Envoy has already converted names to lowercase.

use mesh::plan::{FilterChain, Forwarding, Http, Protocol};
use model::mesh::caller_header::NAME;

use super::output::Output;
use crate::{
    proto::{Any, DataSource, Filter, Lua},
    release::{Feature, Release},
};

/// The punctuation that HTTP allows in a header's name. Envoy rejects a request with any other.
const PUNCTUATION: &str = "!#$%&'*+-.^_`|~";

/// Returns the headers that the routes remove. Unlike a new filter, new routes also apply to the
/// connections that are already open.
pub(super) fn removed_names(http: &Http) -> Vec<String> {
    if http.caller_header.is_ignored() {
        return Vec::new();
    }
    let mut words = NAME.split('-');
    let first = words.next().map(str::to_owned).into_iter().collect();
    words.fold(first, |starts: Vec<String>, word| {
        let pairs = starts.iter().flat_map(|start| PUNCTUATION.chars().map(move |it| (start, it)));
        pairs.map(|(start, separator)| format!("{start}{separator}{word}")).collect()
    })
}

/// Returns `true` if the chain has a [`trailer_filter`].
pub(super) fn has_filter(chain: &FilterChain) -> bool {
    matches!(&chain.forwarding, Forwarding::Http(http) if needs_filter(http))
}

/// Envoy sends no trailers to an application that it calls over HTTP/1.
fn needs_filter(http: &Http) -> bool {
    !http.caller_header.is_ignored() && http.protocol != Protocol::Http
}

/// Returns the filter that removes the name from trailers, which routes cannot change. The body
/// streams past it while it waits for them.
pub(super) fn trailer_filter(http: &Http, envoy: Release) -> Option<Filter> {
    if !needs_filter(http) {
        return None;
    }
    let pattern = NAME.replace('-', "%W");
    // Envoy does not allow a change to the trailers during an iteration over them.
    let script = format!(
        r#"function envoy_on_request(request)
  local trailers = request:trailers()
  if trailers == nil then return end
  local forged = {{}}
  for name in pairs(trailers) do
    if name:find("^{pattern}$") then forged[name] = true end
  end
  for name in pairs(forged) do trailers:remove(name) end
end
function envoy_on_response() end"#
    );
    let config = if envoy.has(Feature::LuaDefaultSource) {
        Lua { default_source_code: Some(DataSource::inline(script)), ..Lua::default() }
    } else {
        Lua { inline_code: script, ..Lua::default() }
    };
    let config = Any::pack("envoy.extensions.filters.http.lua.v3.Lua", &config);
    Some(Filter::inline("consul_caller_trailer", config))
}

/// Returns `false` if Envoy would relay the bytes after a WebSocket request that the application
/// has declined. The application would read them as another request, with any header.
pub(super) fn allows_upgrades(http: &Http, output: &mut Output) -> bool {
    let is_safe = http.caller_header.is_ignored() || output.envoy.has(Feature::CheckedUpgrades);
    if !is_safe {
        output.warn(format!(
            "WebSockets are refused, because they could carry a forged {NAME} past Envoy {}; \
             upgrade it to {}",
            output.envoy,
            Feature::CheckedUpgrades.since()
        ));
    }
    is_safe
}
