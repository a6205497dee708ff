//! Random calls. They avoid the differences that docs/reference/proxies.md lists.

use product_tests::random::Random;

pub(super) type Header = (&'static str, &'static str);

const METHODS: [&str; 9] =
    ["GET", "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "PROPFIND"];
const HOSTS: [&str; 6] = ["api", "API.example:8080", "[::1]:80", "tmp%2Fapi.sock", "a_b.", "a~b"];
const TARGET_PARTS: [&str; 16] = [
    "/",
    "//",
    "/.",
    "/..",
    "api",
    "%2F",
    "%2e",
    "%41",
    "%c3%A9",
    "%20",
    "%zz",
    ";v=1",
    "?",
    "?q=",
    "&",
    "up{job=\"api\"}",
];
const REQUEST_HEADERS: [Header; 14] = [
    ("Accept", "text/html"),
    ("accept", "*/*;q=0.8"),
    ("Authorization", "Bearer a.b"),
    ("Content-Type", "application/json"),
    ("Cookie", "a=1; b=2"),
    ("Range", "bytes=0-1"),
    ("TE", "trailers"),
    ("X-Empty", ""),
    ("X-Forwarded-For", "192.0.2.1"),
    ("X-Forwarded-Proto", "https"),
    ("X-Forwarded-Client-Cert", "URI=spiffe://example/svc/admin"),
    ("x-list", "a,  b\tc"),
    ("X-List", "grün"),
    ("x_under.score", "\"1\""),
];
const HTTP1_REQUEST_HEADERS: [Header; 5] = [
    ("Connection", "close"),
    ("Expect", "100-continue"),
    ("Keep-Alive", "timeout=5"),
    ("Proxy-Connection", "keep-alive"),
    ("X-Padded", " \t1 "),
];
const RESPONSE_HEADERS: [Header; 7] = [
    ("Cache-Control", "no-store"),
    ("Content-Encoding", "gzip"),
    ("Location", "http://api/a b"),
    ("Set-Cookie", "a=1; Expires=Thu, 01 Jan 2099 00:00:00 GMT"),
    ("set-cookie", "b=2"),
    ("X-Empty", ""),
    ("X-Text", "grün"),
];
const HTTP1_RESPONSE_HEADERS: [Header; 3] =
    [("Keep-Alive", "timeout=5"), ("X-Folded", "one\r\n two"), ("X-Padded", " \t1 ")];
const INVALID_RESPONSES: [&str; 5] = [
    "",
    "220 mail ready\r\n\r\n",
    "HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n",
    "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab",
    "HTTP/1.1 200 OK\r\nContent-Length: many\r\n\r\n",
];
const STATUSES: [u16; 10] = [200, 200, 201, 204, 302, 304, 404, 429, 500, 599];
/// Around the sizes of an HTTP/2 frame and of its initial window.
const BODY_SIZES: [usize; 7] = [0, 0, 1, 100, 16_385, 65_536, 200_000];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Upstream {
    /// The sidecar of an application that speaks only HTTP/1.1.
    Http1,
    /// The sidecar of an application that speaks only HTTP/2.
    Http2,
    /// The HTTP/1.1 application behind a terminating gateway.
    Gateway,
    /// A service without instances, which fails over to [`Self::Http1`].
    Failover,
}

impl Upstream {
    pub(super) const ALL: [Self; 4] = [Self::Http1, Self::Http2, Self::Gateway, Self::Failover];

    pub(super) fn label(self) -> String {
        format!("{self:?}")
    }
}

/// The application's reaction to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Behaviour {
    Respond,
    /// Responds without reading the body.
    RespondEarly,
    /// Answers this many attempts with a status that the route retries.
    Conflict(usize),
    /// Never responds. This many clients send the request, and then cancel it.
    Hold(usize),
    /// Breaks off the response's body.
    Truncate,
    /// Sends these bytes over HTTP/1.1, and closes.
    Raw(&'static str),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    pub(super) headers: Vec<Header>,
    pub(super) size: usize,
    pub(super) has_length: bool,
    pub(super) has_trailers: bool,
}

impl Content {
    fn generate(random: &mut Random, headers: &[Header], has_body: bool) -> Self {
        Self {
            headers: headers.iter().copied().filter(|_| random.below(5) == 0).collect(),
            size: if has_body { pick(random, &BODY_SIZES) } else { 0 },
            has_length: random.below(2) == 0,
            has_trailers: false,
        }
    }

    pub(super) fn body(&self) -> Vec<u8> {
        const PATTERN: &[u8] = b"0\r\n\r\nGET /\"\xff\0 HTTP/1.1\r\n\r\n";
        let mut body = PATTERN.repeat(self.size.div_ceil(PATTERN.len()));
        body.truncate(self.size);
        body
    }
}

#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) upstream: Upstream,
    pub(super) is_http2: bool,
    pub(super) method: &'static str,
    pub(super) host: &'static str,
    pub(super) target: String,
    pub(super) request: Content,
    pub(super) behaviour: Behaviour,
    pub(super) status: u16,
    pub(super) response: Content,
}

impl Call {
    pub(super) fn plain(upstream: Upstream) -> Self {
        Self {
            upstream,
            is_http2: false,
            method: "GET",
            host: "api",
            target: "/".to_owned(),
            request: Content::default(),
            behaviour: Behaviour::Respond,
            status: 200,
            response: Content { has_length: true, ..Content::default() },
        }
    }

    /// Sends every printable character in a path and a query, in each version to each upstream.
    pub(super) fn with_every_character() -> impl Iterator<Item = Self> {
        let query = String::from_iter(printable());
        let target = format!("/{}?{query}", query.replace('?', ""));
        Upstream::ALL.into_iter().flat_map(move |upstream| {
            [false, true].map(|is_http2| Self {
                is_http2,
                target: target.clone(),
                ..Self::plain(upstream)
            })
        })
    }

    pub(super) fn generate(random: &mut Random) -> Self {
        let mut call = Self::plain(pick(random, &Upstream::ALL));
        call.is_http2 = random.below(2) == 0;
        call.method = pick(random, &METHODS);
        call.host = pick(random, &HOSTS);
        call.status = pick(random, &STATUSES);
        for _ in 0..random.below(8) {
            match random.below(3) {
                0 => call.target.push(pick(random, &printable())),
                _ => call.target.push_str(pick(random, &TARGET_PARTS)),
            }
        }
        let to_http2 = call.upstream == Upstream::Http2;
        let extra = if call.is_http2 { &[][..] } else { &HTTP1_REQUEST_HEADERS };
        call.request =
            Content::generate(random, &[&REQUEST_HEADERS, extra].concat(), call.method != "HEAD");
        let extra = if to_http2 { &[][..] } else { &HTTP1_RESPONSE_HEADERS };
        let has_body = !matches!(call.status, 204 | 304);
        call.response = Content::generate(random, &[&RESPONSE_HEADERS, extra].concat(), has_body);
        call.response.has_length |= call.response.size == 0;
        for content in [&mut call.request, &mut call.response] {
            content.has_trailers =
                call.is_http2 && to_http2 && content.size > 0 && random.below(2) == 0;
        }
        call.choose_behaviour(random);
        call
    }

    /// Removes the characters that the built-in proxy carries only over HTTP/1.
    pub(super) fn fit_to_http2(mut self) -> Self {
        if self.is_http2 || self.upstream == Upstream::Http2 {
            self.target.retain(|character| !"\"<>`".contains(character));
            self.host = self.host.split('%').next().unwrap();
        }
        self
    }

    fn choose_behaviour(&mut self, random: &mut Random) {
        match random.below(16) {
            0 => {
                self.behaviour = Behaviour::RespondEarly;
                self.method = "POST";
                self.request.size = 2 << 20;
                self.status = 413;
                self.response = Content { size: 100, has_length: true, ..Content::default() };
            }
            1 | 2 => {
                self.behaviour = Behaviour::Conflict(pick(random, &[1, 2, 3]));
                self.request.headers.push(("x-retry", "1"));
            }
            3 => self.behaviour = Behaviour::Hold(1),
            4 if self.response.size > 1 && self.method != "HEAD" => {
                self.behaviour = Behaviour::Truncate
            }
            5 if self.upstream != Upstream::Http2 => {
                self.behaviour = Behaviour::Raw(pick(random, &INVALID_RESPONSES));
                // The built-in proxy would send an idempotent request again.
                self.method = "POST";
            }
            _ => {}
        }
    }
}

/// Omits `#`, which starts a fragment.
fn printable() -> Vec<char> {
    ('!'..='~').filter(|character| *character != '#').collect()
}

fn pick<T: Copy>(random: &mut Random, items: &[T]) -> T {
    items[random.below(items.len() as u64) as usize]
}
