//! OAuth's device flow (RFC 8628), by which a person gets an ID token with a browser on any machine.
//!
//! The command and the console run it themselves for a public client. A hub runs it for them if the client has a
//! secret. Nobody stores a flow: its state is a text that the caller hands back with each poll.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use codeco_api::{DeviceProgress, DevicePrompt, SignInView};
use codeco_protocol::units::WallTime;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::{GOOGLE, Provider};

/// The default pause between two polls (section 3.2).
const INTERVAL_SECONDS: u64 = 5;
/// Longest wait for the person, which is the life of Google's codes.
const WAIT_SECONDS_MAX: u64 = 1_800;
/// Maximum number of characters of a provider's text.
const TEXT_LEN_MAX: usize = 500;

/// The fleet's client at its identity provider. All calls block.
pub struct DeviceFlow {
    provider: Provider,
    settings: SignInView,
    secret: Option<String>,
}

/// The state of a flow that has begun.
struct Flow<'a> {
    ends: WallTime,
    /// The secret of PKCE, or empty.
    verifier: &'a str,
    device_code: &'a str,
}

impl<'a> Flow<'a> {
    fn to_text(&self) -> String {
        format!("{}.{}.{}", self.ends.0, self.verifier, self.device_code)
    }

    fn of_text(text: &'a str) -> Option<Self> {
        let (ends, rest) = text.split_once('.')?;
        let (verifier, device_code) = rest.split_once('.')?;
        Some(Self { ends: WallTime(ends.parse().ok()?), verifier, device_code })
    }
}

/// Returns the challenge of the method S256 (RFC 7636, section 4.2).
fn challenge_of(verifier: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(verifier))
}

impl DeviceFlow {
    /// Fetches the provider's metadata. `secret` is that of the client, if it has one.
    ///
    /// # Errors
    /// The URL that failed, or the endpoint that the provider lacks.
    pub fn discover(settings: SignInView, secret: Option<String>) -> Result<Self, String> {
        let provider = Provider::discover(&settings.issuer, settings.ca.as_deref())?;
        provider.url_of("token_endpoint")?;
        Ok(Self { provider, settings, secret })
    }

    /// Returns `true` if this flow was discovered with these settings and this secret.
    pub(super) fn is_for(&self, settings: &SignInView, secret: &str) -> bool {
        self.settings == *settings && self.secret.as_deref() == Some(secret)
    }

    /// Keycloak demands PKCE in this flow too, if a client is set to (`DeviceEndpoint.java`). Google lists it for
    /// its other flows, but its guide «OAuth 2.0 for TV and Limited-Input Device Applications» has none.
    fn uses_pkce(&self) -> bool {
        self.provider.lists("code_challenge_methods_supported", "S256") && self.settings.issuer != GOOGLE
    }

    /// Sends a form in the client's name, with its secret as a field (RFC 6749, section 2.3.1).
    fn post(&self, endpoint: &str, fields: &[(&str, &str)]) -> Result<Value, String> {
        let mut form = vec![("client_id", self.settings.client_id.as_str())];
        form.extend(self.secret.as_deref().map(|secret| ("client_secret", secret)));
        form.extend_from_slice(fields);
        self.provider.post(endpoint, &form)
    }

    /// Returns the first of these fields, without the client's secret and without what could steer a terminal.
    fn text_of(&self, answer: &Value, fields: &[&str]) -> String {
        let text = fields.iter().find_map(|field| answer[*field].as_str()).unwrap_or_default();
        let text = self.secret.as_ref().map_or_else(|| text.to_owned(), |secret| text.replace(secret, "***"));
        text.chars().filter(|c| !c.is_control()).take(TEXT_LEN_MAX).collect()
    }

    fn refusal(&self, answer: &Value) -> String {
        let code = self.text_of(answer, &["error", "error_code"]);
        let detail = self.text_of(answer, &["error_description"]);
        let hint = match (code.as_str(), &self.secret) {
            ("", _) => "its answer has none; check signIn.scopes, and that the client may use OpenID Connect",
            // Google calls a missing secret an invalid request.
            ("invalid_client" | "unauthorized_client" | "invalid_request", None) => {
                "(a client with a secret needs the hub's --sign-in-secret-file)"
            }
            ("invalid_client" | "unauthorized_client", Some(_)) => "(check the hub's --sign-in-secret-file)",
            _ => "",
        };
        let parts: Vec<&str> =
            [code.as_str(), &detail, hint].into_iter().filter(|part| !part.is_empty()).collect();
        format!("the provider gives no ID token: {}", parts.join(" "))
    }

    /// Asks for the code that the person enters.
    ///
    /// # Errors
    /// The reason, for the person.
    pub fn begin(&self, now: WallTime) -> Result<DevicePrompt, String> {
        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(|error| error.to_string())?;
        let verifier = if self.uses_pkce() { URL_SAFE_NO_PAD.encode(random) } else { String::new() };
        let challenge = challenge_of(&verifier);
        let scope = format!("openid {}", self.settings.scopes.join(" "));
        let mut form = vec![("scope", scope.trim_end())];
        if !verifier.is_empty() {
            form.extend([("code_challenge", challenge.as_str()), ("code_challenge_method", "S256")]);
        }
        let answer = self.post("device_authorization_endpoint", &form)?;
        let device_code = answer["device_code"].as_str().ok_or_else(|| self.refusal(&answer))?;
        // The second name is Google's.
        let page = self.text_of(&answer, &["verification_uri", "verification_url"]);
        let user_code = self.text_of(&answer, &["user_code"]);
        if page.is_empty() || user_code.is_empty() {
            return Err("the provider's answer lacks verification_uri or user_code".to_owned());
        }
        let wait_seconds = answer["expires_in"].as_u64().unwrap_or(WAIT_SECONDS_MAX).min(WAIT_SECONDS_MAX);
        let ends = WallTime(now.0.saturating_add(wait_seconds * 1_000));
        Ok(DevicePrompt {
            flow: Flow { ends, verifier: &verifier, device_code }.to_text(),
            verification_uri: page,
            user_code,
            interval_seconds: answer["interval"].as_u64().unwrap_or(INTERVAL_SECONDS).clamp(1, 60),
            expires_in_seconds: wait_seconds,
        })
    }

    /// Asks if the person has entered the code of `flow`. The field `error` decides, not the status: Google sends
    /// `authorization_pending` with 428 and `slow_down` with 403, where the RFC has 400.
    ///
    /// # Errors
    /// The reason why this flow will give no token.
    pub fn poll(&self, flow: &str, now: WallTime) -> Result<DeviceProgress, String> {
        let flow = Flow::of_text(flow).ok_or("no such sign-in has begun")?;
        let mut form = vec![
            ("device_code", flow.device_code),
            ("grant_type", "urn:ietf:params:oauth:grant-type:device_code"),
        ];
        form.extend((!flow.verifier.is_empty()).then_some(("code_verifier", flow.verifier)));
        let reason = match self.post("token_endpoint", &form) {
            Ok(answer) => match (answer["id_token"].as_str(), answer["error"].as_str()) {
                (Some(token), _) => return Ok(DeviceProgress::Granted { token: token.to_owned() }),
                (_, Some("authorization_pending")) => return Ok(DeviceProgress::Pending),
                (_, Some("slow_down")) => return Ok(DeviceProgress::SlowDown),
                (_, Some("temporarily_unavailable" | "server_error")) => self.refusal(&answer),
                _ => return Err(self.refusal(&answer)),
            },
            Err(reason) => reason,
        };
        if now >= flow.ends {
            return Err(format!("the code has expired while the provider did not answer: {reason}"));
        }
        Ok(DeviceProgress::Unanswered { reason })
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Read as _, Write as _};
    use std::net::TcpListener;
    use std::sync::mpsc::{Receiver, channel};

    use serde_json::json;

    use super::*;

    const NOW: WallTime = WallTime(1_800_000_000_000);
    /// The status of a request that gets no answer.
    const SILENT: u16 = 0;

    /// Starts a provider that gives these answers in turn. Returns its client, and the forms that it gets.
    fn provider(
        methods: &[&str],
        secret: Option<&str>,
        answers: Vec<(u16, Value)>,
    ) -> (DeviceFlow, Receiver<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let metadata = json!({"issuer": issuer, "token_endpoint": format!("{issuer}/token"),
            "device_authorization_endpoint": format!("{issuer}/device"), "code_challenge_methods_supported": methods});
        let (sender, forms) = channel();
        std::thread::spawn(move || {
            for (status, body) in [(200, metadata)].into_iter().chain(answers) {
                let mut stream = BufReader::new(listener.accept().unwrap().0);
                let head: Vec<String> = stream
                    .by_ref()
                    .lines()
                    .map_while(Result::ok)
                    .take_while(|line| !line.is_empty())
                    .collect();
                let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
                let mut form = vec![0; length.unwrap_or(0)];
                stream.read_exact(&mut form).unwrap();
                let _ = sender.send(String::from_utf8(form).unwrap());
                if status != SILENT {
                    let body = body.to_string();
                    let head =
                        format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}", body.len());
                    write!(stream.get_mut(), "{head}\r\n\r\n{body}").unwrap();
                }
            }
        });
        let settings =
            SignInView { issuer, client_id: "c".into(), scopes: Vec::new(), ca: None, via_hub: false };
        let flow = DeviceFlow::discover(settings, secret.map(str::to_owned)).unwrap();
        forms.recv().unwrap();
        (flow, forms)
    }

    fn code(page_field: &str) -> (u16, Value) {
        (200, json!({"device_code": "d.1", "user_code": "AB", page_field: "https://page", "expires_in": 60}))
    }

    fn field(form: &str, name: &str) -> Option<String> {
        form.split('&').find_map(|pair| Some(pair.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
    }

    fn granted() -> DeviceProgress {
        DeviceProgress::Granted { token: "t".into() }
    }

    #[test]
    fn names_statuses_and_secret_of_google_lead_to_a_token() {
        let answers = vec![
            code("verification_url"),
            (428, json!({"error": "authorization_pending"})),
            (403, json!({"error": "slow_down"})),
            (200, json!({"id_token": "t"})),
            (403, json!({"error": "access_denied"})),
        ];
        let (mut client, forms) = provider(&["S256"], Some("s3cret"), answers);
        client.settings.issuer = GOOGLE.to_owned();
        let prompt = client.begin(NOW).unwrap();
        assert_eq!((prompt.verification_uri.as_str(), prompt.interval_seconds), ("https://page", 5));
        assert!(!prompt.flow.contains("s3cret"));
        for expected in [DeviceProgress::Pending, DeviceProgress::SlowDown, granted()] {
            assert_eq!(client.poll(&prompt.flow, NOW), Ok(expected));
        }
        assert!(client.poll(&prompt.flow, NOW).unwrap_err().ends_with("access_denied"));
        let forms: Vec<String> = forms.try_iter().collect();
        assert_eq!(forms[0], "client_id=c&client_secret=s3cret&scope=openid");
        assert!(forms[1].starts_with("client_id=c&client_secret=s3cret&device_code=d.1&grant_type="));
        assert_eq!(field(&forms[1], "code_verifier"), None);
    }

    #[test]
    fn each_flow_proves_its_own_challenge_if_the_provider_lists_pkce() {
        // The example of RFC 7636, appendix B.
        assert_eq!(
            challenge_of("dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"),
            "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM"
        );
        let answers =
            vec![code("verification_uri"), (200, json!({"id_token": "t"})), code("verification_uri")];
        let (client, forms) = provider(&["plain", "S256"], None, answers);
        assert_eq!(client.poll(&client.begin(NOW).unwrap().flow, NOW), Ok(granted()));
        client.begin(NOW).unwrap();
        let forms: Vec<String> = forms.try_iter().collect();
        let verifier = field(&forms[1], "code_verifier").unwrap();
        assert_eq!(verifier.len(), 43);
        assert_eq!(field(&forms[0], "code_challenge"), Some(challenge_of(&verifier)));
        assert_eq!(field(&forms[0], "code_challenge_method").unwrap(), "S256");
        assert_ne!(field(&forms[0], "code_challenge"), field(&forms[2], "code_challenge"));
    }

    #[test]
    fn poll_without_an_answer_ends_the_flow_only_once_the_code_has_expired() {
        let failures = [
            (SILENT, Value::Null),
            (503, json!({"message": "later"})),
            (429, json!({})),
            (400, json!({"error": "temporarily_unavailable"})),
        ];
        let mut answers = vec![code("verification_uri")];
        answers.extend(failures.clone());
        answers.extend([(200, json!({"id_token": "t"})), (SILENT, Value::Null)]);
        let (client, _forms) = provider(&[], None, answers);
        let flow = client.begin(NOW).unwrap().flow;
        for failure in failures {
            let progress = client.poll(&flow, NOW);
            assert!(matches!(progress, Ok(DeviceProgress::Unanswered { .. })), "{failure:?}: {progress:?}");
        }
        assert_eq!(client.poll(&flow, NOW), Ok(granted()));
        assert!(client.poll(&flow, WallTime(NOW.0 + 60_000)).unwrap_err().contains("has expired"));
        for text in ["", "d", "x..d", "1.d"] {
            assert_eq!(client.poll(text, NOW), Err("no such sign-in has begun".to_owned()));
        }
    }

    #[test]
    fn refusal_names_the_remedy_and_never_the_secret() {
        let echo = (401, json!({"error": "invalid_client", "error_description": "s3cret is\u{1b} wrong"}));
        let refused = provider(&[], Some("s3cret"), vec![echo.clone()]).0.begin(NOW).unwrap_err();
        assert!(refused.contains("invalid_client *** is wrong (check the hub's"), "{refused}");
        let (public, _forms) = provider(&[], None, vec![echo, code("page")]);
        assert!(public.begin(NOW).unwrap_err().contains("needs the hub's --sign-in-secret-file"));
        assert!(public.begin(NOW).unwrap_err().contains("lacks verification_uri"));
    }
}
