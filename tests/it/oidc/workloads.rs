//! Tokens of CI jobs and pods log in as robots, by exact claims.

use std::fs;

use serde_json::{Value, json};
use tests::mesh::{SOON, said};
use tests::node::{self, TestNode};
use tests::oidc::TestProvider;
use tests::{process, tools, wait};

use super::{AUDIENCE, address, open_team, pod_claims, pulls, pulls_with, token, trust_cluster};

#[test]
fn a_token_logs_in_as_its_robot_only_with_the_issuers_key_our_audience_and_the_exact_claims() {
    let (node, folder) = (TestNode::plain(), tempfile::tempdir().unwrap());
    let mut issuer = TestProvider::start(&[address(&node)]);
    let write = |name: &str, text: String| {
        fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name).display().to_string()
    };
    open_team(&node);
    trust_cluster(&node, &issuer);

    // A kubelet calls the credential provider, and presents the result to the registry.
    let pod = issuer.mint(&pod_claims("till"));
    let request = json!({
        "apiVersion": "credentialprovider.kubelet.k8s.io/v1", "kind": "CredentialProviderRequest",
        "image": "registry.example:5000/team/app:1", "serviceAccountToken": pod,
    });
    let line = format!("{} credential-provider < {}", node::binary().display(), write("request", request.to_string()));
    let answer = process::run(&tools::require("sh"), &["-c".into(), line], &[], None).expect_success().stdout();
    let login = &serde_json::from_str::<Value>(&answer).unwrap()["auth"]["registry.example:5000"];
    assert!(pulls(&node, login["username"].as_str().unwrap(), login["password"].as_str().unwrap()));
    node.web().signed_in("any", &pod).send("POST", "/v2/team/app/blobs/uploads/", &[], &[]).expect(403);
    node.web().send("GET", "/service/token", &[("Authorization", &format!("Bearer {pod}"))], &[]).expect(200);
    let logins = || said(&node, &["audit", "list"]).to_string();
    wait::until("the pod in the audit log", SOON, || logins().contains("serviceaccount:shop:till").then_some(()));

    let refused = |token: String, why: &str| {
        assert!(!pulls(&node, "any", &token), "{why}");
        let told = node.cli(&["identity", "workload", "test", &write("token", token)]).expect_failure();
        assert!(told.contains(why), "{told}");
    };
    let changed = |name: &str, value: Value| {
        let mut claims = pod_claims("till");
        claims[name] = value;
        issuer.mint(&claims)
    };
    refused(changed("aud", json!(["https://kubernetes.default.svc"])), "its audience is");
    refused(changed("iss", json!("https://another.example")), "its issuer is");
    refused(changed("exp", json!(1_000_000)), "it expired");
    let other = issuer.mint(&pod_claims("till2"));
    refused(other.clone(), "\"till2\", not \"till\"");
    refused(format!("{}.{}", pod.rsplit_once('.').unwrap().0, other.rsplit_once('.').unwrap().1), "signature");

    // A CI system, whose keys the node fetches. It describes itself as Amazon EKS does. The file also creates the robot.
    issuer.set("described", json!({ "authorization_endpoint": "urn:kubernetes:programmatic_authorization" }));
    let file = json!({
        "robots": [{ "name": "ci", "rights": [{ "on": "team", "permissions": ["repository:pull", "repository:push"] }] }],
        "workloads": [{
            "name": "release", "issuer": issuer.issuer(), "audience": AUDIENCE, "robot": "ci",
            "claims": ["repository_id=7", "ref_protected=true"], "certificates": fs::read_to_string(issuer.root()).unwrap(),
        }],
    });
    said(&node, &["apply", "--yes", "-f", &write("workloads.json", file.to_string())]);
    let job = |issuer: &TestProvider, id: u32| {
        issuer.mint(&json!({ "aud": AUDIENCE, "repository_id": id, "ref_protected": "true" }))
    };
    wait::until("the fetched keys", SOON, || {
        (said(&node, &["identity", "workload", "show", "release"])["status"] == "ready").then_some(())
    });
    said(&node, &["identity", "workload", "edit", "release", "--issuer", &format!("{}/", issuer.issuer())]);
    let status = || said(&node, &["identity", "workload", "show", "release"])["status"].to_string();
    wait::until("a word about the final slash", SOON, || status().contains("calls itself").then_some(()));
    said(&node, &["identity", "workload", "edit", "release", "--issuer", &issuer.issuer()]);
    wait::until("the keys again", SOON, || (status() == r#""ready""#).then_some(()));
    let before = job(&issuer, 7);
    assert!(pulls(&node, "any", &before) && !pulls(&node, "any", &job(&issuer, 77)));

    // New keys are fetched when a token names one; pinned keys stay as they are.
    issuer.set("keys", json!(1));
    issuer.set("skew", json!(300));
    let after = job(&issuer, 7);
    wait::until("the new keys", SOON, || pulls(&node, "any", &after).then_some(()));
    assert!(!pulls(&node, "any", &before) && pulls(&node, "any", &pod));
    refused(issuer.mint(&pod_claims("till")), "not in the issuer's key set");

    // Nothing waits for the issuer, and registry tokens end with their trust or robot.
    issuer.freeze();
    let issued = token(&node, ("any", &after), "team/app").unwrap();
    assert!(pulls_with(&node, &issued));
    said(&node, &["identity", "workload", "delete", "release", "--yes"]);
    assert!(!pulls_with(&node, &issued) && !pulls(&node, "any", &after));
    for (flags, why) in [
        ("--claim=sub=system:*", "no wildcard"),
        ("--claim=aud=registry.example", "identifies no workload"),
        ("--robot=robot$team+till", "without its prefix"),
        ("--robot=ci", "another project"),
    ] {
        assert!(
            node.cli(&["identity", "workload", "edit", "cluster", flags]).expect_failure().contains(why),
            "{flags}"
        );
    }

    // A later robot of the same name gets no workloads until an administrator says so.
    let enable = || node.cli(&["identity", "workload", "enable", "cluster"]);
    said(&node, &["robot", "delete", "team+till", "--yes"]);
    assert!(enable().expect_failure().contains("there is no robot"));
    tests::mesh::accounts::robot(&node.admin(), "team");
    assert!(!pulls(&node, "any", &pod));
    enable().expect_success();
    assert!(pulls(&node, "any", &pod));

    // A later project of the same name inherits no trust.
    said(&node, &["project", "delete", "team", "--full", "--yes"]);
    open_team(&node);
    tests::mesh::accounts::robot(&node.admin(), "team");
    assert!(!pulls(&node, "any", &pod));
}
