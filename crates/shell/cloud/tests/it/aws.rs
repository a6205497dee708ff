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
