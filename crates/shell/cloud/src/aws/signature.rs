//! AWS Signature Version 4 request signing.

use model::acl::hmac;
use sha2::{Digest, Sha256};

/// AWS access credentials.
pub struct Credentials {
    pub key_id: String,
    pub secret: String,
    /// Session token; empty unless the credentials are temporary.
    pub session_token: String,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

/// A `POST` request to sign.
#[derive(Debug)]
pub struct FormRequest<'f> {
    pub host: &'f str,
    pub path: &'f str,
    pub region: &'f str,
    pub service: &'f str,
    pub body: &'f str,
    /// Additional headers, with lowercase names.
    pub headers: Vec<(String, String)>,
}

/// Returns the request's headers, including the signature. `time` has the form `20150830T123600Z`.
pub fn signed_headers(
    form: &FormRequest<'_>,
    credentials: &Credentials,
    time: &str,
) -> Vec<(String, String)> {
    let mut headers = form.headers.clone();
    headers.push(("host".to_owned(), form.host.to_owned()));
    headers.push(("x-amz-date".to_owned(), time.to_owned()));
    if !credentials.session_token.is_empty() {
        headers.push(("x-amz-security-token".to_owned(), credentials.session_token.clone()));
    }
    headers.sort();
    let names: Vec<&str> = headers.iter().map(|(name, _)| name.as_str()).collect();
    let names = names.join(";");
    let lines: String =
        headers.iter().map(|(name, value)| format!("{name}:{}\n", value.trim())).collect();
    let canonical_request = format!(
        "POST\n{}\n\n{lines}\n{names}\n{}",
        form.path,
        hex::encode(Sha256::digest(form.body))
    );
    let day = time.split('T').next().unwrap_or_default();
    let scope = format!("{day}/{}/{}/aws4_request", form.region, form.service);
    let string_to_sign = format!(
        "AWS4-HMAC-SHA256\n{time}\n{scope}\n{}",
        hex::encode(Sha256::digest(canonical_request))
    );
    let initial_key = format!("AWS4{}", credentials.secret).into_bytes();
    let key = [day, form.region, form.service, "aws4_request"]
        .into_iter()
        .fold(initial_key, |key, part| hmac(&key, part.as_bytes()).to_vec());
    let signature = hex::encode(hmac(&key, string_to_sign.as_bytes()));
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={signature}",
        credentials.key_id
    );
    headers.push(("authorization".to_owned(), authorization));
    headers
}

#[cfg(test)]
mod tests {
    use super::{Credentials, FormRequest, signed_headers};

    /// The `post-x-www-form-urlencoded` case of AWS's published test suite.
    #[test]
    fn signature_matches_aws_test_vector() {
        let form = FormRequest {
            host: "example.amazonaws.com",
            path: "/",
            region: "us-east-1",
            service: "service",
            body: "Param1=value1",
            headers: vec![(
                "content-type".to_owned(),
                "application/x-www-form-urlencoded".to_owned(),
            )],
        };
        let credentials = Credentials {
            key_id: "AKIDEXAMPLE".to_owned(),
            secret: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".to_owned(),
            session_token: String::new(),
        };
        let headers = signed_headers(&form, &credentials, "20150830T123600Z");
        let signature = "ff11897932ad3f4e8b18135d722051e5ac45fc38421b1da7b9d196a0fe09473a";
        assert!(headers.last().unwrap().1.ends_with(signature), "{:?}", headers.last());
    }
}
