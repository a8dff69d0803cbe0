use std::net::TcpListener;
use std::time::{Duration, Instant};

use codeco_protocol::images::{Login, Reference};
use codeco_protocol::objects::Digest;

use super::*;
use crate::http::tests::{response, serve};

const INDEX: &str = "content-type: application/vnd.oci.image.index.v1+json";

fn login(password: &str) -> Login {
    Login { username: "me".to_owned(), password: password.to_owned() }
}

fn look_up_within(url: &str, logins: &[Login], time: Duration) -> Result<String, LookupError> {
    let registries = Registries::new(PinImages::Always, &[format!("docker.io={url}")], None).unwrap();
    registries.digest_of(&Reference::parse("web:1").unwrap(), logins, Instant::now() + time)
}

fn look_up(url: &str, logins: &[Login]) -> Result<String, LookupError> {
    look_up_within(url, logins, Duration::from_secs(60))
}

/// A registry that gives tokens for one login, and names no digest.
fn with_tokens(own: &str, head: &str) -> String {
    if head.starts_with("GET /token?") {
        let is_right =
            head.contains(&login("right").basic()) && head.contains("service=r") && head.contains("pull");
        return if is_right { response(200, &[], r#"{"access_token":"t"}"#) } else { response(401, &[], "") };
    }
    if !head.contains("Bearer t") {
        return response(
            401,
            &[&format!("www-authenticate: Bearer realm=\"{own}/token\",service=\"r\"")],
            "",
        );
    }
    if !head.contains(" /v2/library/web/manifests/1 ") || !head.contains("image.index.v1") {
        return response(404, &[], "");
    }
    response(200, &[INDEX], if head.starts_with("GET") { "{}" } else { "" })
}

#[test]
fn token_is_fetched_with_each_login_and_a_missing_digest_is_computed() {
    let url = serve(with_tokens);
    assert_eq!(look_up(&url, &[login("old"), login("right")]), Ok(format!("sha256:{}", Digest::of(b"{}"))));
    assert_eq!(look_up(&url, &[login("old")]), Err(LookupError::LoginRefused));
    assert_eq!(look_up(&url, &[]), Err(LookupError::NeedsLogin));
}

#[test]
fn login_does_not_follow_a_redirect_to_another_server() {
    let other = serve(with_tokens);
    let url =
        serve(move |_, _| response(307, &[&format!("location: {other}/v2/library/web/manifests/1")], ""));
    assert_eq!(look_up(&url, &[login("right")]), Err(LookupError::NeedsLogin));
}

#[test]
fn page_of_a_proxy_and_silence_give_no_digest() {
    let page = serve(|_, _| response(200, &["content-type: text/html"], ""));
    assert!(matches!(look_up(&page, &[]), Err(LookupError::Unfit(_))));
    assert_eq!(look_up(&serve(|_, _| response(429, &[], "")), &[]), Err(LookupError::RateLimited));
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    assert_eq!(look_up_within(&url, &[], Duration::from_millis(200)), Err(LookupError::Late));
}

#[test]
fn registry_is_asked_with_tls_unless_an_entry_says_otherwise() {
    let new = |entries: &[&str]| {
        Registries::new(PinImages::Auto, &entries.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>(), None)
    };
    let registries = new(&[
        "http://plain.example:5000/",
        "a.example=https://mirror.example",
        "c.example=https://mirror.example/cache/c",
    ])
    .unwrap();
    for (name, url) in [
        ("plain.example:5000", Some("http://plain.example:5000/v2")),
        ("a.example", Some("https://mirror.example/v2")),
        ("b.example", Some("https://b.example/v2")),
        ("c.example", Some("https://mirror.example/v2/cache/c")),
        ("localhost:5000", None),
        ("[::1]:5000", None),
    ] {
        assert_eq!(registries.url_of(name).as_deref(), url);
    }
    for wrong in
        [&["a.example"][..], &["https://me:hunter2@a.example"], &["http://a.example", "https://a.example"]]
    {
        assert!(!new(wrong).unwrap_err().to_string().contains("hunter2"));
    }
}

#[test]
fn registry_without_tls_is_named_as_such() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        std::io::Write::write_all(&mut stream, response(400, &[], "").as_bytes()).unwrap();
        stream
    });
    assert_eq!(look_up(&url, &[]), Err(LookupError::PlainHttp));
    server.join().unwrap();
}
