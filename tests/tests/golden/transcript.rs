//! Parses a recording, which consists of these elements:
//!
//! - `# note`
//! - `>>> alpha METHOD path` with a body, then `<<< status` with headers and a body
//! - `>>> alpha $ consul ARGS`, then `<<< exit N` with stdout and stderr
//! - `>>> beta $ dig NAME TYPE`, then dig's output

use std::collections::{BTreeMap, BTreeSet};

use crate::step::{Cluster, Request, Response, Step};
use product_tests::dig::Reply;

/// Parses `text`, the recording of chapter number `chapter`. Errors include the line number.
pub(crate) fn parse(chapter: &str, text: &str) -> Result<Vec<Step>, String> {
    let mut steps = Vec::new();
    let mut seen = BTreeSet::new();
    for (line, chunk) in split_steps(text) {
        let mut step = parse_step(&chunk)
            .map_err(|error| format!("chapter {chapter}, line {line}: {error}"))?;
        let base_id = format!("{chapter} {}", step.id);
        let numbered = (2..).map(|n| format!("{base_id} ({n})"));
        step.id = std::iter::once(base_id.clone())
            .chain(numbered)
            .find(|id| !seen.contains(id))
            .unwrap_or_default();
        seen.insert(step.id.clone());
        steps.push(step);
    }
    Ok(steps)
}

/// Splits the file into steps with their starting line numbers, dropping the notes between them.
fn split_steps(text: &str) -> Vec<(usize, String)> {
    let mut chunks: Vec<(usize, String)> = Vec::new();
    let mut in_step = false;
    for (number, line) in text.split_inclusive('\n').enumerate() {
        if line.starts_with(">>> ") {
            in_step = true;
            chunks.push((number + 1, String::new()));
        } else if line.starts_with("# ") {
            in_step = false;
        }
        if let (true, Some((_, chunk))) = (in_step, chunks.last_mut()) {
            chunk.push_str(line);
        }
    }
    chunks
}

fn parse_step(chunk: &str) -> Result<Step, String> {
    let (head, rest) = chunk.split_once('\n').ok_or("the step ends after its first line")?;
    let head = head.strip_prefix(">>> ").ok_or("no `>>>`")?;
    let (cluster_name, request_line) = head.split_once(' ').ok_or("missing cluster name")?;
    let cluster = [Cluster::Alpha, Cluster::Beta].into_iter().find(|c| c.name() == cluster_name);
    let cluster = cluster.ok_or_else(|| format!("unknown cluster {cluster_name}"))?;
    let id = crate::token::redact(head);
    if let Some(question) = request_line.strip_prefix("$ dig ") {
        let (name, kind) = question.split_once(' ').ok_or("dig needs a name and a type")?;
        let request = Request::Dig { name: name.to_owned(), kind: kind.to_owned() };
        return Ok(Step { id, cluster, request, response: Response::Dig(Reply::parse(rest)?) });
    }
    let (before, after) = match rest.strip_prefix("<<< ") {
        Some(after) => ("", after),
        None => rest.split_once("\n<<< ").ok_or("missing response")?,
    };
    let (outcome, rest) = after.split_once('\n').ok_or("the response ends after its first line")?;
    let (request, response) = match request_line.strip_prefix("$ consul") {
        Some(arguments) => {
            let argv = arguments.split_whitespace().map(str::to_owned).collect();
            (Request::Command(argv), parse_command_output(outcome, rest)?)
        }
        None => {
            let (method, path) = request_line.split_once(' ').ok_or("missing request path")?;
            let (method, path, body) = (method.to_owned(), path.to_owned(), before.to_owned());
            (Request::Http { method, path, body }, parse_http_response(outcome, rest)?)
        }
    };
    Ok(Step { id, cluster, request, response })
}

fn parse_command_output(outcome: &str, rest: &str) -> Result<Response, String> {
    let exit = outcome.strip_prefix("exit ").and_then(|code| code.parse().ok());
    let exit = exit.ok_or_else(|| format!("`{outcome}` is not an exit code"))?;
    let rest = rest.strip_prefix("--- stdout\n").ok_or("missing stdout section")?;
    let (stdout, stderr) = rest.rsplit_once("--- stderr\n").ok_or("missing stderr section")?;
    // The recorder appends a blank line to each step.
    let stderr = stderr.strip_suffix('\n').unwrap_or(stderr);
    Ok(Response::Command { exit, stdout: stdout.to_owned(), stderr: stderr.to_owned() })
}

fn parse_http_response(outcome: &str, rest: &str) -> Result<Response, String> {
    let status = outcome.parse().map_err(|_| format!("`{outcome}` is not a status"))?;
    let (head, body) = match rest.strip_prefix('\n') {
        Some(body) => ("", body),
        None => rest.split_once("\n\n").ok_or("missing blank line after the headers")?,
    };
    let mut headers = BTreeMap::new();
    for line in head.lines() {
        let (name, value) =
            line.split_once(':').ok_or_else(|| format!("`{line}` is not a header"))?;
        headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
    }
    Ok(Response::Http { status, headers, body: body.trim_end_matches('\n').to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_RECORDING: &str = "# a note\n>>> alpha PUT /v1/x?y=1\n{\"A\": 1}\n<<< 200\nContent-Type: application/json\nX-Y: a: b\n\n[\n  1\n]\n\n\
        >>> beta $ consul kv get a\n<<< exit 1\n--- stdout\nout--- stderr\nError!\n\n# note\n\
        >>> alpha PUT /v1/x?y=1\n\n<<< 404\n\n\n\n";

    #[test]
    fn parses_requests_commands_and_repeated_steps() {
        let steps = parse("07", SAMPLE_RECORDING).unwrap();
        let ids: Vec<&str> = steps.iter().map(|step| step.id.as_str()).collect();
        assert_eq!(
            ids,
            ["07 alpha PUT /v1/x?y=1", "07 beta $ consul kv get a", "07 alpha PUT /v1/x?y=1 (2)"]
        );
        let body = "{\"A\": 1}".to_owned();
        let put = Request::Http { method: "PUT".into(), path: "/v1/x?y=1".into(), body };
        assert_eq!(steps[0].request, put);
        let headers = [("content-type", "application/json"), ("x-y", "a: b")];
        let headers = headers.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        assert_eq!(
            steps[0].response,
            Response::Http { status: 200, headers, body: "[\n  1\n]".into() }
        );
        let (stdout, stderr) = ("out".to_owned(), "Error!\n".to_owned());
        assert_eq!(steps[1].response, Response::Command { exit: 1, stdout, stderr });
        assert_eq!(steps[1].request, Request::Command(vec!["kv".into(), "get".into(), "a".into()]));
        let empty = Response::Http { status: 404, headers: BTreeMap::new(), body: String::new() };
        assert_eq!(steps[2].response, empty);
    }

    #[test]
    fn rejects_malformed_recording_with_line_number() {
        let error = |text| parse("01", text).map(drop).unwrap_err();
        assert_eq!(
            error("\n>>> gamma GET /\n<<< 200\n\n\n"),
            "chapter 01, line 2: unknown cluster gamma"
        );
        assert_eq!(error(">>> alpha GET /\n"), "chapter 01, line 1: missing response");
        assert_eq!(
            error(">>> alpha GET /\n<<< fine\n\n"),
            "chapter 01, line 1: `fine` is not a status"
        );
        let streams = ">>> alpha $ consul x\n<<< exit 0\n--- stdout\n";
        assert_eq!(error(streams), "chapter 01, line 1: missing stderr section");
    }
}
