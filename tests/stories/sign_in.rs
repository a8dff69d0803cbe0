//! Sign-in by OpenID Connect, against a small provider on this machine.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::Arc;

use codeco_console::local::RuntimeKind;
use codeco_tests::{ClosedPort, Story, story};
use codeco_transport::identity::provider;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header, get_current_timestamp};
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};

use crate::console_server::ConsoleProcess;
use crate::rules::{apply_rules, await_token};
use crate::stage::{Stage, scripts, until};

pub(crate) const STORIES: &[Story] =
    &[story!(person_signs_in_and_keeps_their_rights_without_the_hub, members: 2)];

fn new_key() -> EncodingKey {
    EncodingKey::from_ec_der(
        &rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_der(),
    )
}

/// Returns Alice's ID token, with some claims changed.
fn id_token(issuer: &str, key: &EncodingKey, changes: &Value) -> String {
    let mut claims = json!({"iss": issuer, "aud": "codeco", "exp": get_current_timestamp() + 600, "sub": "1",
                            "email": "alice@example.org", "email_verified": true, "groups": ["staff", "shop"]});
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    jsonwebtoken::encode(&Header::new(Algorithm::ES256), &claims, key).unwrap()
}

/// Serves discovery, keys and the device flow over HTTPS. Returns its URL and its certificate.
fn start_provider(key: EncodingKey) -> (String, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let issuer = format!("https://{}", listener.local_addr().unwrap());
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let tls = rustls::ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let secret = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let tls = Arc::new(
        tls.unwrap().with_no_client_auth().with_single_cert(vec![own.cert.der().clone()], secret).unwrap(),
    );
    let found = (issuer.clone(), own.cert.pem());
    let mut polls = 0;
    let mut is_first_with_secret = true;
    let mut answer = move |path: &str, form: &str| match path {
        // A client with a secret meets Google's name for the page, and one poll without an answer.
        "/device" if form.contains("client_secret=s3cret&") => {
            json!({"device_code": "g", "user_code": "EFGH", "verification_url": format!("{issuer}/page"), "interval": 1})
        }
        "/token" if form.contains("client_secret=s3cret&device_code=g&") => {
            let is_silent = std::mem::take(&mut is_first_with_secret);
            if is_silent { Value::Null } else { json!({"id_token": id_token(&issuer, &key, &json!({}))}) }
        }
        "/keys" => {
            json!({"keys": [{"kty": "unknown"}, Jwk::from_encoding_key(&key, Algorithm::ES256).unwrap()]})
        }
        "/device" if form == "client_id=codeco&scope=openid+email" => {
            json!({"device_code": "d", "user_code": "ABCD", "verification_uri": format!("{issuer}/page"), "interval": 1})
        }
        "/token" if form.contains("device_code=d&grant_type=urn%3Aietf") => {
            polls += 1;
            if polls % 2 == 1 {
                json!({"error": "authorization_pending"})
            } else {
                // Erin comes first. With Alice's name, an agent's file would not show which token it has.
                let changes = if polls == 2 { json!({"email": "erin@example.org"}) } else { json!({}) };
                json!({"id_token": id_token(&issuer, &key, &changes)})
            }
        }
        "/.well-known/openid-configuration" => json!({"issuer": issuer, "jwks_uri": format!("{issuer}/keys"),
            "device_authorization_endpoint": format!("{issuer}/device"), "token_endpoint": format!("{issuer}/token")}),
        _ => json!({"error": "invalid_request", "error_description": form}),
    };
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let connection = rustls::ServerConnection::new(Arc::clone(&tls)).unwrap();
            let mut stream = BufReader::new(rustls::StreamOwned::new(connection, socket));
            let head: Vec<String> =
                stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)) else { continue };
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let mut form = vec![0; length.unwrap_or(0)];
            stream.read_exact(&mut form).unwrap();
            let body = answer(path, &String::from_utf8_lossy(&form)).to_string();
            if body == "null" {
                continue;
            }
            let status = if body.starts_with(r#"{"error"#) { 400 } else { 200 };
            write!(
                stream.get_mut(),
                "HTTP/1.1 {status} \r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            )
            .unwrap();
        }
    });
    found
}

/// Signs Erin in at a team's console by the device flow.
fn signs_in_at_a_console(stage: &Stage, issuer: &str) {
    let mut console = ConsoleProcess::for_team(stage);
    let page = &mut console.page;
    assert_eq!(page.get("console/info").json()["signIn"], json!(["token", "device"]));
    let flow = page.post("console/device", &json!({})).json();
    assert_eq!(flow["verificationUri"], format!("{issuer}/page"));
    assert_eq!(flow["userCode"], "ABCD");
    let poll = || page.post("console/device/poll", &json!({"flow": flow["flow"]})).json();
    assert_eq!(poll(), json!({}));
    let key = poll()["key"].as_str().unwrap().to_owned();
    page.key = key;
    let person = page.get("api/v1/whoami").json();
    assert_eq!(person["name"], "oidc:erin@example.org");
    assert_eq!(person["namespaces"], json!(["shop"]));
}

/// Two pipelines, whose subjects differ only in the last of 255 characters, each keep a token.
fn signs_in_with_long_subjects(stage: &Stage, issuer: &str, key: &EncodingKey) {
    let subjects = ['1', '2'].map(|last| format!("repo:shop/web:{}{last}", "x".repeat(240)));
    let names = [0, 1].map(|index| {
        let token = id_token(issuer, key, &json!({"email": subjects[index]}));
        let said =
            stage.run_with(&["login", "--id-token", "-", "--name", &format!("job-{index}")], &token).ok();
        said.split(' ').next().unwrap().to_owned()
    });
    let trail = stage.run(&["--context", "admin", "audit", "--name", &names[0], "-o", "json"]).ok();
    assert!(trail.contains(&subjects[0]), "{trail}");
    stage.run(&["--context", "job-0", "get", "nodes"]).ok();
    stage.run(&["--context", "admin", "token", "revoke", &names[0]]).ok();
    stage.run(&["--context", "job-0", "get", "nodes"]).failed_with_exit_code(4);
    stage.run(&["--context", "job-1", "get", "nodes"]).ok();
}

/// Starts the hub with a client's secret, and signs in through it.
fn signs_in_with_a_secret(stage: &mut Stage) {
    let file = stage.folder().join("secret");
    stage.fleet.add_hub_arg(format!("--sign-in-secret-file={}", file.display()).into());
    stage.fleet.start_hub().unwrap();
    stage.fleet.wait_hub().unwrap();
    stage.run(&["context", "use", "admin"]).ok();
    let await_verdict = |verdict: &str| {
        until("doctor to judge the sign-in", || {
            let report: Value = serde_json::from_str(&stage.run(&["doctor", "-o", "json"]).stdout).unwrap();
            let check = report["checks"].as_array().unwrap().iter().find(|check| check["check"] == "sign-in");
            let found = check.and_then(|check| check["verdict"].as_str()).unwrap_or_default();
            if found.eq_ignore_ascii_case(verdict) { Ok(()) } else { Err(format!("{check:?}")) }
        });
    };
    await_verdict("failed");
    std::fs::write(&file, "s3cret\n").unwrap();
    await_verdict("ok");
    let signed_in = stage.run(&["login"]);
    assert!(signed_in.stderr.contains("/page and enter the code EFGH"), "{signed_in:?}");
    assert!(signed_in.stderr.contains("asking again in 2 s"), "{signed_in:?}");
    assert!(signed_in.ok().contains("oidc:alice@example.org is operator until"));
    assert!(!stage.log("hub").contains("s3cret"));

    stage.run(&["context", "use", "admin"]).ok();
    let closed = ClosedPort::bind();
    let rule = json!({"issuer": closed.url.replace("https", "http"), "clientId": "codeco", "grants": []});
    apply_rules(stage, &format!("signIn: {rule}"));
    await_verdict("failed");
    stage.event("hub", "SignInUnavailable", "keys cannot be fetched", 1);
}

fn person_signs_in_and_keeps_their_rights_without_the_hub() {
    let mut stage = Stage::new(1, 1, RuntimeKind::Simulated);
    assert!(stage.run(&["login"]).failed_with_exit_code(4).contains("offers no sign-in"));
    let key = new_key();
    let (issuer, ca) = start_provider(key.clone());
    let grants = json!([{"group": "shop", "role": "operator", "namespaces": ["shop"]}, {"user": "bob@example.org", "role": "viewer"}]);
    apply_rules(
        &stage,
        &format!("signIn: {}", json!({"issuer": issuer, "clientId": "codeco", "ca": ca, "grants": grants})),
    );

    let unsigned =
        format!("eyJhbGciOiJub25lIn0.{}.", id_token(&issuer, &key, &json!({})).split('.').nth(1).unwrap());
    let changed = [
        (json!({"aud": "other"}), "not for the client codeco"),
        (json!({"iss": "https://other"}), "is not of https://127"),
        (json!({"exp": 1}), "has expired"),
        (json!({"aud": null}), "aud"),
        (json!({"azp": "wiki"}), "given to the client"),
        (json!({"email_verified": false}), "not verified"),
        (json!({"groups": "staff"}), "grant nothing to alice@example.org"),
        (json!({"groups": null, "_claim_names": {"groups": "src1"}}), "as Entra ID does above 200"),
    ];
    let forged =
        [(id_token(&issuer, &new_key(), &json!({})), "no key of the provider"), (unsigned, "no signed JWT")];
    for (token, expected) in
        changed.map(|(changes, why)| (id_token(&issuer, &key, &changes), why)).into_iter().chain(forged)
    {
        let refused = stage.run_with(&["login", "--id-token", "-"], &token).failed_with_exit_code(4);
        assert!(refused.contains(expected), "{expected}: {refused}");
    }
    let bob = id_token(&issuer, &key, &json!({"email": "bob@example.org", "groups": null}));
    assert!(
        stage.run_with(&["login", "--id-token", "-", "--name", "bob"], &bob).ok().contains("is viewer until")
    );

    let in_many_groups = json!({"email": "bob@example.org", "groups": null, "hasgroups": true});
    let warned = stage
        .run_with(&["login", "--id-token", "-", "--name", "bob"], &id_token(&issuer, &key, &in_many_groups));
    assert!(warned.code == 0 && warned.stderr.contains("no grant of a group could count"), "{warned:?}");
    signs_in_with_long_subjects(&stage, &issuer, &key);
    signs_in_at_a_console(&stage, &issuer);

    // Alice has no context yet, and knows only the hub's address and its authority.
    let (access, contexts) = (stage.fleet.access().unwrap(), stage.folder().join("alice.yaml"));
    let alice = |arguments: &[&str], stdin: &str| crate::stage::codeco(&contexts, arguments, stdin);
    let signed_in = alice(&["login", "--server", &access.server, "--ca", "-"], &access.ca);
    assert!(signed_in.stderr.contains("/page and enter the code ABCD"), "{signed_in:?}");
    assert!(signed_in.ok().contains("oidc:alice@example.org is operator until"));
    let mut manifest = scripts("web", &[("main", "sleep 1000", json!({}))], &json!({}));
    assert!(
        alice(&["apply", "-f", "-"], &manifest.to_string()).stderr.contains("confined to namespace shop")
    );
    let trail = stage.run(&["--context", "admin", "audit", "--name", "oidc:alice@example.org"]).ok();
    assert!(trail.lines().any(|line| line.contains(" done ") && line.contains("sign-in")), "{trail}");

    await_token(&stage, 0, "alice");
    stage.fleet.kill_hub();
    let text = std::fs::read_to_string(&contexts).unwrap();
    std::fs::write(&contexts, format!("{text}  members: ['https://{}']\n", stage.fleet.agents()[0].api()))
        .unwrap();
    manifest["metadata"]["namespace"] = "shop".into();
    alice(&["apply", "-f", "-", "--wait"], &manifest.to_string()).ok();

    signs_in_with_a_secret(&mut stage);
}
