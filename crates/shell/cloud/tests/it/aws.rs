//! Tests `provider=aws`.

use crate::mock::Mock;

const KEYS: &str = "region=eu-west-1 access_key_id=AKID secret_access_key=s3cr3t";

fn page(ip: &str, next: &str) -> String {
    format!(
        "<DescribeInstancesResponse><reservationSet><item><instancesSet><item>\
         <privateIpAddress>{ip}</privateIpAddress></item></instancesSet></item></reservationSet>\
         <nextToken>{next}</nextToken></DescribeInstancesResponse>"
    )
}

#[tokio::test]
async fn lists_all_pages_with_the_instance_role_and_region() {
    let responses = [
        (200, "imds"),
        (200, r#"{"region": "ap-south-1"}"#),
        (200, "imds"),
        (200, "web"),
        (200, r#"{"AccessKeyId": "ROLE", "SecretAccessKey": "k", "Token": "session"}"#),
        (200, &page("10.0.0.1", "a+b")),
        (200, &page("10.0.0.2", "")),
    ];
    let value = r#"provider=aws tag_key=role tag_value="a b""#;
    let (addresses, requests) = Mock::bind().await.discover(value, &responses).await;
    assert_eq!(addresses.unwrap(), ["10.0.0.1", "10.0.0.2"]);
    assert!(requests[1].contains("x-aws-ec2-metadata-token: imds"), "{}", requests[1]);
    for part in [
        "Credential=ROLE/",
        "/ap-south-1/ec2/aws4_request",
        "x-amz-security-token: session",
        "Filter.1.Name=tag%3Arole&Filter.1.Value.1=a%20b",
        "NextToken=a%2Bb",
    ] {
        assert!(requests[6].contains(part), "{part}: {}", requests[6]);
    }
}

#[tokio::test]
async fn error_has_the_code_but_no_credential() {
    let denied = "<Response><Errors><Error><Code>AuthFailure</Code><Message>AKID</Message>\
                  </Error></Errors></Response>";
    let value = format!("provider=aws tag_key=role {KEYS}");
    let (result, requests) = Mock::bind().await.discover(&value, &[(401, denied)]).await;
    let error = result.unwrap_err();
    assert!(error.contains("status 401 (AuthFailure)") && !error.contains("AKID"), "{error}");
    assert!(!requests[0].contains("s3cr3t"));
}

#[tokio::test]
async fn lists_tagged_ecs_tasks() {
    let task = |value: &str, ip: &str| {
        serde_json::json!({
            "desiredStatus": "RUNNING", "tags": [{"key": "role", "value": value}],
            "attachments": [{"details": [{"name": "privateIPv4Address", "value": ip}]}],
        })
    };
    let tasks = serde_json::json!({"tasks": [task("web", "10.0.0.1"), task("server", "10.0.0.2")]});
    let responses = [
        (200, r#"{"clusterArns": ["c"]}"#),
        (200, r#"{"taskArns": ["a", "b"]}"#),
        (200, &tasks.to_string()),
    ];
    let value =
        format!("provider=aws service=ecs ecs_family=f tag_key=role tag_value=server {KEYS}");
    let (addresses, requests) = Mock::bind().await.discover(&value, &responses).await;
    assert_eq!(addresses.unwrap(), ["10.0.0.2"]);
    assert!(requests[1].contains(r#""family":"f""#), "{}", requests[1]);
}

#[tokio::test]
async fn retries_a_throttled_request() {
    let responses = [(503, "RequestLimitExceeded"), (200, &page("10.0.0.1", ""))];
    let value = format!("provider=aws tag_key=role {KEYS}");
    assert_eq!(Mock::bind().await.discover(&value, &responses).await.0.unwrap(), ["10.0.0.1"]);
}

#[tokio::test]
async fn lasting_throttling_does_not_blame_the_credentials() {
    let responses = [(400, r#"{"__type": "ThrottlingException"}"#); 4];
    let value = format!("provider=aws service=ecs tag_key=role {KEYS}");
    let (result, requests) = Mock::bind().await.discover(&value, &responses).await;
    let error = result.unwrap_err();
    assert!(error.contains("throttled") && !error.contains("credentials"), "{error}");
    assert_eq!(requests.len(), 3);
}

#[tokio::test]
async fn unknown_address_type_and_service_select_the_defaults() {
    let value = format!("provider=aws addr_type=private service=vm tag_key=role {KEYS}");
    let (addresses, _) = Mock::bind().await.discover(&value, &[(200, &page("10.0.0.1", ""))]).await;
    assert_eq!(addresses.unwrap(), ["10.0.0.1"]);
}

#[tokio::test]
async fn trusts_the_ca_bundle_of_the_variable_or_else_the_profile() {
    let mut mock = Mock::bind().await;
    let other = mock.enable_tls("127.0.0.1");
    let trusted = mock.enable_tls("127.0.0.1");
    let value = format!("provider=aws tag_key=a {KEYS} endpoint=https://127.0.0.1:{}", mock.port);
    let responses = [(200, &*page("10.0.0.1", ""))];
    mock.set_file("CA", &trusted);
    mock.set_file("AWS_CONFIG_FILE", "[default]\nca_bundle = CA");
    assert_eq!(mock.discover(&value, &responses).await.0.unwrap(), ["10.0.0.1"]);
    for (bundle, is_trusted) in [(&*other, false), ("", false), (&*trusted, true)] {
        mock.set_file("AWS_CA_BUNDLE", bundle);
        let (result, requests) = mock.discover(&value, &responses).await;
        assert_eq!((result.is_ok(), !requests.is_empty()), (is_trusted, is_trusted), "{result:?}");
    }
}

#[tokio::test]
async fn credential_process_supplies_the_keys_or_ends_the_chain() {
    let mut mock = Mock::bind().await;
    let value = "provider=aws region=eu-west-1 tag_key=role";
    let keys = r#"{"Version":1,"AccessKeyId":"RUN","SecretAccessKey":"s3cr3t","SessionToken":"t"}"#;
    let profile = format!("[default]\ncredential_process = echo '{keys}'");
    mock.set_file("AWS_CONFIG_FILE", &profile);
    let (addresses, requests) = mock.discover(value, &[(200, &page("10.0.0.1", ""))]).await;
    assert_eq!(addresses.unwrap(), ["10.0.0.1"]);
    assert!(requests[0].contains("Credential=RUN/") && requests[0].contains("security-token: t"));

    for (profile, cause) in [
        (format!("{profile}; exit 3"), "exit status: 3"),
        (format!("{profile}; printf %70000s x"), "larger than 64 KiB"),
        (profile.replace(":1,", ":2,"), "Version 1"),
        (format!("{profile}\nrole_arn = other"), "role_arn"),
    ] {
        mock.set_file("AWS_CONFIG_FILE", &profile);
        let (result, requests) = mock.discover(value, &[]).await;
        let error = result.unwrap_err();
        assert!(error.contains(cause) && !error.contains("s3cr3t"), "{error}");
        assert!(requests.is_empty());
    }
}
