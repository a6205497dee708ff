//! The arguments of `builtin/lua`.

use serde_json::json;
use syntax::decoder::Fields;

use super::{
    action::{Action, Change, EnvoyConfig, Filter, Position},
    arguments::{Parsed, invalid, read_traffic},
};

/// Code that is appended to a required script, and denies a request whose handler raises an error.
///
/// Envoy would otherwise forward that request, so a caller could bypass the script's check by
/// omitting a header that the script reads.
const DENY_ON_ERROR: &str = r#"
local handler = envoy_on_request
if handler then
  function envoy_on_request(handle)
    local ok, problem = pcall(handler, handle)
    if not ok then
      handle:logErr(tostring(problem))
      handle:respond({[":status"] = "500"}, "a required Lua extension failed")
    end
  end
end"#;

pub(super) fn read(fields: &mut Fields<'_, '_>, is_required: bool) -> Parsed<Action> {
    let mut script = fields.text("Script").to_string();
    if script.is_empty() {
        return Err(invalid(fields, "Script", "is required"));
    }
    if is_required {
        // Wrap the script in a function, because no code may follow a top-level `return`. The
        // wrapper starts on the script's first line, so that line numbers stay the same.
        script = format!("(function(...) {script}\nend)(){DENY_ON_ERROR}");
    }
    let config = json!({"default_source_code": {"inline_string": script}});
    let http = Some(EnvoyConfig::filter("http", "lua", "Lua", config));
    let filter = Filter { http, network: None, position: Position::Last };
    Ok(Action::new(read_traffic(fields, "Listener", None)?, Change::Filter(Box::new(filter)), None))
}
