//! Parses transcripts of recorded HTTP exchanges.
//!
//! Each exchange consists of an optional `# note` line, a `>>> cluster METHOD path` line, the
//! request body, a `<<< status` line, the response headers, an empty line and the response body.

/// A request with its recorded response.
#[derive(Clone, Debug, Default)]
pub(crate) struct Step {
    /// The `#` comment preceding the request.
    pub(crate) note: String,
    pub(crate) cluster: String,
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) body: String,
    pub(crate) status: u16,
    /// Response headers, as `Name: value` lines.
    pub(crate) headers: Vec<String>,
    pub(crate) response_body: String,
}

pub(crate) fn parse(text: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut note = String::new();
    let mut part = TranscriptSection::ResponseBody;
    for line in text.lines() {
        if let Some(text) = line.strip_prefix("# ") {
            note = text.to_owned();
            continue;
        }
        if let Some(request) = line.strip_prefix(">>> ") {
            let [cluster, method, path] =
                request.splitn(3, ' ').collect::<Vec<_>>().try_into().unwrap();
            steps.push(Step {
                note: std::mem::take(&mut note),
                cluster: String::from(cluster),
                method: String::from(method),
                path: String::from(path),
                ..Step::default()
            });
            part = TranscriptSection::Body;
            continue;
        }
        let step = steps.last_mut().expect("a transcript begins with a request");
        if let Some(status) = line.strip_prefix("<<< ") {
            step.status = status.parse().unwrap();
            part = TranscriptSection::Headers;
        } else if matches!(part, TranscriptSection::Headers) && line.is_empty() {
            part = TranscriptSection::ResponseBody;
        } else if matches!(part, TranscriptSection::Headers) {
            step.headers.push(line.to_owned());
        } else {
            let text = if matches!(part, TranscriptSection::Body) {
                &mut step.body
            } else {
                &mut step.response_body
            };
            text.push_str(line);
            text.push('\n');
        }
    }
    steps
}

enum TranscriptSection {
    Body,
    Headers,
    ResponseBody,
}
