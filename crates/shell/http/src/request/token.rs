//! Extracts the ACL token from a request.

use http::{HeaderMap, HeaderName, header::AUTHORIZATION};
use model::Secret;

use crate::uri::query::Params;

const HEADER: HeaderName = HeaderName::from_static("x-consul-token");
const SCHEME: &str = "bearer";

/// A request's ACL token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Token {
    pub(crate) secret: Secret<String>,
    /// Set if the token came from the query string, where proxies may log it.
    pub(crate) in_query: bool,
}

/// Returns the token from `?token=`, `X-Consul-Token` or `Authorization: Bearer`, in that order of
/// precedence.
pub(crate) fn find(params: &Params, headers: &HeaderMap) -> Option<Token> {
    let token = |text: &str, in_query| Token { secret: Secret::new(text.to_owned()), in_query };
    let header = |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
    if let Some(text) = params.value("token") {
        return Some(token(text, true));
    }
    if let Some(text) = header(HEADER).filter(|text| !text.is_empty()) {
        return Some(token(text, false));
    }
    let (scheme, text) = header(AUTHORIZATION)?.trim().split_once(' ')?;
    let text = text.split_whitespace().next()?;
    scheme.eq_ignore_ascii_case(SCHEME).then(|| token(text, false))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find_token(query: &str, headers: &[(&'static str, &'static str)]) -> Option<(String, bool)> {
        let headers = headers
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
            .collect();
        let token = find(&Params::parse(query).unwrap(), &headers)?;
        Some((token.secret.expose().clone(), token.in_query))
    }

    #[test]
    fn precedence_is_query_then_header_then_bearer() {
        let all = [("X-Consul-Token", "b"), ("Authorization", "bEARER c")];
        assert_eq!(find_token("token=a", &all), Some(("a".to_owned(), true)));
        assert_eq!(find_token("token=", &all), Some(("b".to_owned(), false)));
        assert_eq!(find_token("", &all[1..]), Some(("c".to_owned(), false)));
        assert_eq!(find_token("", &[("Authorization", "Basic c")]), None);
        assert_eq!(
            find_token("", &[("Authorization", "bearer  c d")]),
            Some(("c".to_owned(), false))
        );
        assert_eq!(find_token("", &[]), None);
    }

    #[test]
    fn debug_output_hides_secret() {
        let token = find(&Params::parse("token=hunter2").unwrap(), &HeaderMap::new());
        assert!(!format!("{token:?}").contains("hunter2"));
    }
}
