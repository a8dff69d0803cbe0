//! Sign-in through a real Keycloak. curl plays the person's browser.

use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;
use std::process::{Command, Stdio};

use codeco_console::local::RuntimeKind;
use codeco_tests::{KEYCLOAK, Keycloak, Story, program, story};
use serde_json::{Value, json};

use crate::rules::apply_rules;
use crate::stage::{CommandOutput, Stage};

pub(crate) const STORIES: &[Story] =
    &[story!(long_people_sign_in_through_keycloak_with_pkce_and_with_a_secret, members: 8).needs(&KEYCLOAK)];

const SECRET: &str = "the-clients+secret";
const PASSWORD: &str = "a-password";

fn realm() -> Value {
    let client = |id: &str, secret: Option<&str>| {
        json!({
            "clientId": id, "publicClient": secret.is_none(), "secret": secret, "standardFlowEnabled": false,
            "attributes": {"oauth2.device.authorization.grant.enabled": "true", "pkce.code.challenge.method": "S256"},
            "protocolMappers": [{
                "name": "groups", "protocol": "openid-connect", "protocolMapper": "oidc-group-membership-mapper",
                "config": {"claim.name": "groups", "full.path": "false", "id.token.claim": "true"},
            }],
        })
    };
    let user = |name: &str, groups: &[&str]| {
        json!({
            "username": name, "firstName": name, "lastName": "Example", "enabled": true, "groups": groups,
            "email": format!("{name}@example.org"), "emailVerified": true,
            "credentials": [{"type": "password", "value": PASSWORD}],
        })
    };
    json!({
        "realm": "fleet", "enabled": true, "oauth2DevicePollingInterval": 1,
        "groups": [{"name": "shop"}, {"name": "audit"}],
        "clients": [client("public", None), client("confidential", Some(SECRET))],
        "users": [user("ada", &["/shop"]), user("ben", &["/audit"]), user("cem", &[])],
    })
}

/// Requests a page with the cookies in `jar`, and follows redirects. With `fields` it sends a form. Keycloak
/// tells its page for the code from its endpoint for clients by the media type that is accepted.
fn request(jar: &Path, url: &str, accepted: &str, fields: &[(&str, &str)]) -> String {
    let mut curl = Command::new("curl");
    curl.args(["-sSL", "--noproxy", "*", "--max-time", "300", "-b"]).arg(jar).arg("-c").arg(jar).arg(url);
    curl.arg("-H").arg(format!("accept: {accepted}"));
    for (name, value) in fields {
        curl.arg("--data-urlencode").arg(format!("{name}={value}"));
    }
    let output = curl.output().unwrap();
    assert!(output.status.success(), "{url}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the value of the first attribute `name` after `mark`.
fn attribute(page: &str, mark: &str, name: &str) -> String {
    let value = || page.split_once(mark)?.1.split_once(&format!("{name}=\""))?.1.split('"').next();
    value().unwrap_or_else(|| panic!("no {name} after {mark}: {page}")).replace("&amp;", "&")
}

/// Enters the code and a person's password, and consents.
fn approve(jar: &Path, url: &str, code: &str, person: &str) {
    let origin = url.split_once("/realms/").unwrap().0;
    let submit = |page: &str, fields: &[(&str, &str)]| {
        let action = attribute(page, "<form", "action");
        request(jar, &format!("{origin}{}", action.trim_start_matches(origin)), "text/html", fields)
    };
    let asks_for_code = request(jar, url, "text/html", &[]);
    let asks_for_password = submit(&asks_for_code, &[("device_user_code", code)]);
    let asks_for_consent = submit(&asks_for_password, &[("username", person), ("password", PASSWORD)]);
    let consent = attribute(&asks_for_consent, "name=\"code\"", "value");
    let last = submit(&asks_for_consent, &[("code", &consent), ("accept", "Yes")]);
    assert!(last.contains("Device Login Successful"), "{last}");
}

/// Runs `codeco login`, and has `person` do what it prints.
fn login(stage: &Stage, person: &str) -> CommandOutput {
    let mut command = Command::new(program());
    command.args(["--context", "admin", "login", "--name", person]).env("CODECO_CONFIG", stage.contexts());
    let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut errors = BufReader::new(process.stderr.take().unwrap());
    let mut stderr = String::new();
    errors.read_line(&mut stderr).unwrap();
    let prompt = stderr.trim().strip_prefix("Open ").and_then(|rest| rest.split_once(" and enter the code "));
    if let Some((url, code)) = prompt {
        approve(&stage.folder().join(format!("{person}.cookies")), url, code, person);
    }
    errors.read_to_string(&mut stderr).unwrap();
    let output = process.wait_with_output().unwrap();
    CommandOutput {
        code: output.status.code().unwrap(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr,
    }
}

fn long_people_sign_in_through_keycloak_with_pkce_and_with_a_secret() {
    let folder = codeco_tests::folder("keycloak-").unwrap();
    let keycloak = Keycloak::start(folder.path(), &realm());
    let mut stage = Stage::new(1, 1, RuntimeKind::Simulated);
    let use_client = |stage: &Stage, client: &str| {
        let grants = json!([
            {"group": "shop", "role": "operator", "namespaces": ["shop"]}, {"group": "audit", "role": "viewer"},
        ]);
        stage.run(&["context", "use", "admin"]).ok();
        let rule = json!({"issuer": keycloak.issuer, "clientId": client, "grants": grants});
        apply_rules(stage, &format!("signIn: {rule}"));
    };

    let device = format!("{}/protocol/openid-connect/auth/device", keycloak.issuer);
    let without_pkce =
        request(&folder.path().join("cookies"), &device, "application/json", &[("client_id", "public")]);
    assert!(without_pkce.contains("code_challenge_method"), "the client demands PKCE: {without_pkce}");
    use_client(&stage, "public");
    assert!(login(&stage, "ada").ok().contains("oidc:ada@example.org is operator until"));
    stage.run(&["get", "apps", "-n", "shop"]).ok();
    stage.run(&["get", "apps", "-n", "bank"]).failed_with_exit_code(4);
    assert!(login(&stage, "cem").failed_with_exit_code(4).contains("grant nothing to cem@example.org"));

    use_client(&stage, "confidential");
    assert!(login(&stage, "ben").failed_with_exit_code(4).contains("needs the hub's --sign-in-secret-file"));
    let file = folder.path().join("secret");
    std::fs::write(&file, "an-earlier-secret\n").unwrap();
    stage.fleet.kill_hub();
    stage.fleet.add_hub_arg(format!("--sign-in-secret-file={}", file.display()).into());
    stage.fleet.start_hub().unwrap();
    stage.fleet.wait_hub().unwrap();
    assert!(login(&stage, "ben").failed_with_exit_code(4).contains("check the hub's --sign-in-secret-file"));
    std::fs::write(&file, format!("{SECRET}\n")).unwrap();
    assert!(login(&stage, "ben").ok().contains("oidc:ben@example.org is viewer until"));
    assert!(!stage.run(&["rules", "show"]).ok().contains(SECRET) && !stage.log("hub").contains(SECRET));
}
