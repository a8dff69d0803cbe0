//! Checks ID tokens (OpenID Connect Core 1.0, section 3.1.3.7).

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_actors::acm::doctor::set_sign_in_check;
use codeco_api::{DeviceRelay, Groups, IdentityProvider, Person};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::Member;
use codeco_protocol::api::{CheckView, EventType, SignInRule, Verdict};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Validation};
use parking_lot::Mutex;
use serde_json::Value;

use super::confidential::ConfidentialClient;
use super::{GOOGLE, Provider};

/// Shortest time between two fetches of the keys, so that strangers cannot make the hub flood the provider.
const FETCH_PAUSE: Duration = Duration::from_secs(5);
/// Time after which keys are fetched again, so that a withdrawn one stops counting.
const KEYS_AGE_MAX: Duration = Duration::from_secs(600);
/// Time that `codeco doctor` waits for the provider. The fetch goes on, and is an event if it fails.
const CHECK_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The result of the last fetch of a provider's keys.
struct Fetched {
    rule: SignInRule,
    at: Instant,
    keys: Result<Vec<Jwk>, String>,
}

/// The provider that the fleet's rules name, as a hub uses it.
pub(crate) struct Verifier {
    member: Arc<Member>,
    fetched: Mutex<Option<Fetched>>,
    confidential: Option<ConfidentialClient>,
}

fn fetch_keys(rule: &SignInRule) -> Result<Vec<Jwk>, String> {
    let document = Provider::discover(&rule.issuer, rule.ca.as_deref())?.get("jwks_uri")?;
    // A key of an unknown kind must not spoil the others (RFC 7517, section 5).
    let keys = document["keys"].as_array().into_iter().flatten();
    Ok(keys.filter_map(|key| serde_json::from_value(key.clone()).ok()).collect())
}

impl Verifier {
    /// Creates the verifier, and gives `codeco doctor` its check. `secret_file` holds the client's secret.
    pub(crate) fn new(member: Arc<Member>, secret_file: Option<PathBuf>) -> Arc<Self> {
        let confidential = secret_file.map(ConfidentialClient::new);
        let verifier = Arc::new(Self { member, fetched: Mutex::default(), confidential });
        let weak = Arc::downgrade(&verifier);
        set_sign_in_check(&verifier.member, move || {
            let verifier = weak.upgrade();
            Box::pin(async move { verifier?.check_up().await })
        });
        verifier
    }

    /// Checks that a sign-in could succeed here, if the rules offer one.
    async fn check_up(self: Arc<Self>) -> Option<CheckView> {
        let rule = self.rule()?;
        let method = format!("fetched the keys of {}", rule.issuer);
        let work = tokio::task::spawn_blocking(move || -> Result<usize, String> {
            self.confidential.as_ref().map(ConfidentialClient::secret).transpose()?;
            Ok(self.keys(&rule, None)?.len())
        });
        let (verdict, found) = match tokio::time::timeout(CHECK_TIMEOUT, work).await {
            Ok(Ok(Ok(0))) => (Verdict::Failed, "it publishes no usable key".to_owned()),
            Ok(Ok(Ok(count))) => (Verdict::Ok, format!("keys: {count}")),
            Ok(Ok(Err(why))) => (Verdict::Failed, why),
            Ok(Err(_)) | Err(_) => (Verdict::Warning, format!("no answer within {CHECK_TIMEOUT:?}")),
        };
        Some(CheckView::new("sign-in", verdict, method, found).with_fix(
            "check `signIn` in the rules, the hub's --sign-in-secret-file, and its chart's networkPolicy.signInPorts",
        ))
    }

    fn fetch(&self, rule: &SignInRule) -> Fetched {
        let keys = fetch_keys(rule);
        if let Err(why) = &keys {
            self.member.events.record(NewEvent {
                kind: EventType::Warning,
                reason: "SignInUnavailable",
                object_kind: "Member",
                object: self.member.name.clone(),
                message: format!("nobody can sign in, because the provider's keys cannot be fetched: {why}"),
            });
        }
        Fetched { keys, rule: rule.clone(), at: Instant::now() }
    }

    /// Returns the provider's keys. An unknown `id` may be that of a new key.
    fn keys(&self, rule: &SignInRule, id: Option<&String>) -> Result<Vec<Jwk>, String> {
        let mut fetched = self.fetched.lock();
        let current = fetched.take().filter(|known| {
            let has_key =
                known.keys.iter().flatten().any(|key| id.is_none() || key.common.key_id.as_ref() == id);
            known.rule == *rule && known.at.elapsed() < if has_key { KEYS_AGE_MAX } else { FETCH_PAUSE }
        });
        fetched.insert(current.unwrap_or_else(|| self.fetch(rule))).keys.clone()
    }
}

/// Returns the values that `iss` may have. Google's may lack the scheme (its guide «OpenID Connect»).
fn issuers(rule: &SignInRule) -> Vec<&str> {
    let bare = (rule.issuer == GOOGLE).then_some("accounts.google.com");
    [rule.issuer.as_str()].into_iter().chain(bare).collect()
}

/// Checks a token's signature, issuer, audience and times, and reads the person from it.
fn check(rule: &SignInRule, id_token: &str, keys: &[Jwk]) -> Result<Person, String> {
    let header = jsonwebtoken::decode_header(id_token).map_err(|_| "it is no signed JWT")?;
    let mut validation = Validation::new(header.alg);
    validation.set_issuer(&issuers(rule));
    validation.set_audience(&[&rule.client_id]);
    validation.set_required_spec_claims(&["exp", "iss", "aud"]);
    validation.validate_nbf = true;
    let named = keys.iter().filter(|key| header.kid.is_none() || key.common.key_id == header.kid);
    // A published secret would let anyone sign.
    let public = named
        .filter_map(|key| DecodingKey::from_jwk(key).ok())
        .filter(|key| key.family() != AlgorithmFamily::Hmac);
    let mut why = "no key of the provider has signed it".to_owned();
    for key in public {
        match jsonwebtoken::decode::<Value>(id_token, &key, &validation)
            .map_err(jsonwebtoken::errors::Error::into_kind)
        {
            Ok(token) => {
                return check_client(rule, &token.claims).and_then(|()| person_of(rule, &token.claims));
            }
            Err(ErrorKind::ExpiredSignature) => "it has expired".clone_into(&mut why),
            Err(ErrorKind::ImmatureSignature) => "it is not valid yet".clone_into(&mut why),
            Err(ErrorKind::InvalidIssuer) => why = format!("it is not of {}", rule.issuer),
            Err(ErrorKind::InvalidAudience) => why = format!("it is not for the client {}", rule.client_id),
            Err(ErrorKind::MissingRequiredClaim(claim)) => why = format!("it lacks the claim {claim}"),
            Err(_) => {}
        }
    }
    Err(why)
}

/// Refuses a token that the provider gave to another client, which could otherwise act as each of its users.
/// `azp` names the client that got a token; without it, each audience may have (Core, sections 2 and 3.1.3.7).
fn check_client(rule: &SignInRule, claims: &Value) -> Result<(), String> {
    let holders = if claims["azp"].is_null() { &claims["aud"] } else { &claims["azp"] };
    let is_trusted = |client: &Value| {
        *client == rule.client_id || rule.trusted_clients.iter().any(|trusted| client == trusted)
    };
    match one_or_many(holders).iter().find(|client| !is_trusted(client)) {
        Some(other) => {
            Err(format!("it was given to the client {other}, which is not in signIn.trustedClients"))
        }
        None => Ok(()),
    }
}

/// Refuses an address that a person may have entered themselves. Microsoft Entra ID sends no `email_verified`,
/// and warns against authorising by its `email` («ID token claims reference»).
fn check_email(rule: &SignInRule, claims: &Value) -> Result<(), String> {
    match claims.get("email_verified") {
        Some(Value::Bool(true)) => Ok(()),
        Some(_) => Err("the provider has not verified its email address".to_owned()),
        None if rule.assume_email_verified => Ok(()),
        None => Err(
            "it lacks the claim email_verified; an admin can set signIn.nameClaim to a claim that people \
                     cannot change, or signIn.assumeEmailVerified"
                .to_owned(),
        ),
    }
}

fn one_or_many(claim: &Value) -> &[Value] {
    claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice)
}

fn person_of(rule: &SignInRule, claims: &Value) -> Result<Person, String> {
    let claim = &rule.name_claim;
    let name = claims[claim].as_str().ok_or_else(|| format!("it lacks the claim {claim}"))?;
    if claim == "email" {
        check_email(rule, claims)?;
    }
    if name.is_empty() {
        return Err(format!("its claim {claim} is empty"));
    }
    Ok(Person { name: name.to_owned(), groups: groups_of(&rule.groups_claim, claims) })
}

/// Reads a person's groups. Above 200, Entra ID names a source for them instead (Core, section 5.6.2), or sets
/// `hasgroups` («ID token claims reference», groups overage claim).
fn groups_of(claim: &str, claims: &Value) -> Groups {
    let is_elsewhere = !claims["_claim_names"][claim].is_null() || claims["hasgroups"] == true;
    if claims[claim].is_null() && is_elsewhere {
        return Groups::Withheld;
    }
    Groups::Listed(one_or_many(&claims[claim]).iter().filter_map(Value::as_str).map(str::to_owned).collect())
}

impl IdentityProvider for Verifier {
    fn rule(&self) -> Option<SignInRule> {
        self.member.rules().get()?.sign_in.clone()
    }

    fn verify(&self, rule: &SignInRule, id_token: &str) -> Result<Person, String> {
        let header = jsonwebtoken::decode_header(id_token).map_err(|_| "it is no signed JWT")?;
        check(rule, id_token, &self.keys(rule, header.kid.as_ref())?)
    }

    fn relay(&self) -> Option<&dyn DeviceRelay> {
        self.confidential.as_ref().map(|client| client as &dyn DeviceRelay)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn rule(mut fields: Value) -> SignInRule {
        fields["issuer"] = "https://a".into();
        fields["clientId"] = "codeco".into();
        fields["grants"] = json!([]);
        serde_json::from_value(fields).unwrap()
    }

    #[test]
    fn token_of_another_client_counts_only_if_the_rules_trust_that_client() {
        let strict = rule(json!({}));
        let trusting = rule(json!({"trustedClients": ["wiki"]}));
        for claims in [json!({"aud": "codeco"}), json!({"aud": ["codeco", "account"], "azp": "codeco"})] {
            assert_eq!(check_client(&strict, &claims), Ok(()), "{claims}");
        }
        for claims in [json!({"aud": "codeco", "azp": "wiki"}), json!({"aud": ["codeco", "wiki"]})] {
            assert!(check_client(&strict, &claims).unwrap_err().contains("\"wiki\""), "{claims}");
            assert_eq!(check_client(&trusting, &claims), Ok(()), "{claims}");
        }
    }

    #[test]
    fn groups_that_the_token_leaves_out_are_not_taken_for_none() {
        let read = |claims: Value| groups_of("groups", &claims);
        assert_eq!(read(json!({"_claim_names": {"groups": "src1"}})), Groups::Withheld);
        assert_eq!(read(json!({"hasgroups": true})), Groups::Withheld);
        assert_eq!(read(json!({"_claim_names": {"address": "src1"}})), Groups::Listed(Vec::new()));
        assert_eq!(read(json!({"groups": "a", "hasgroups": true})), Groups::Listed(vec!["a".to_owned()]));
    }

    #[test]
    fn only_google_may_leave_the_scheme_out_of_its_issuer() {
        let other = rule(json!({}));
        assert_eq!(issuers(&other), ["https://a"]);
        let google = SignInRule { issuer: GOOGLE.to_owned(), ..other };
        assert_eq!(issuers(&google), [GOOGLE, "accounts.google.com"]);
    }

    #[test]
    fn address_names_a_person_only_if_the_provider_or_the_rules_vouch_for_it() {
        let unmarked = json!({"email": "a@example.org", "oid": "1"});
        let marked = |verified: bool| json!({"email": "a@example.org", "email_verified": verified});
        assert!(person_of(&rule(json!({})), &marked(true)).is_ok());
        assert!(person_of(&rule(json!({})), &unmarked).unwrap_err().contains("email_verified"));
        assert_eq!(person_of(&rule(json!({"nameClaim": "oid"})), &unmarked).unwrap().name, "1");
        let assuming = rule(json!({"assumeEmailVerified": true}));
        assert!(person_of(&assuming, &unmarked).is_ok());
        assert!(person_of(&assuming, &marked(false)).is_err());
    }
}
