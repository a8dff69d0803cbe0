//! The requests of an `httpGet` probe or hook. The verdict is the kubelet's (`DoHTTPProbe` and `RedirectChecker` in
//! kubernetes/pkg/probe/http/http.go): it follows redirects on the same host, and one to another host passes.

use std::time::{Duration, Instant};

use codeco_fabric::http::client;
use ureq::http::header::LOCATION;

use super::check::timeout_message;
use super::location::Location;

/// Maximum number of requests in one check, as in the kubelet.
const REQUESTS_MAX: usize = 10;
/// The statuses that Go's client follows (`redirectBehavior` in net/http/client.go).
const REDIRECTS: [u16; 5] = [301, 302, 303, 307, 308];

/// The statuses that pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Statuses {
    /// Those from 200 to 399.
    Good,
    /// A kubelet ends no container for the status that its hook gets (`runHTTPHandler` in
    /// kubernetes/pkg/kubelet/lifecycle/handlers.go).
    Any,
}

pub(super) type CheckPort<'a> = &'a dyn Fn(u16) -> Result<(), String>;

/// Runs the check. `check_port` must allow the port of each request, so that a redirect cannot lead to another
/// program of the node.
pub(super) fn get(
    mut location: Location,
    headers: &[(String, String)],
    statuses: Statuses,
    timeout: Duration,
    check_port: CheckPort<'_>,
) -> Result<(), String> {
    let mut left = timeout;
    for _ in 0..REQUESTS_MAX {
        check_port(location.port).map_err(|why| format!("port {}: {why}", location.port))?;
        let began = Instant::now();
        let next = match request(&location, headers, left) {
            Ok(Answer::Passed) => Ok(None),
            Ok(Answer::Redirect(header)) => location.follow(&header),
            Ok(Answer::Failed(_)) if statuses == Statuses::Any => Ok(None),
            Ok(Answer::Failed(status)) => Err(format!("status {status}")),
            Err(ureq::Error::Timeout(_)) => Err(timeout_message(timeout)),
            Err(ureq::Error::Io(error)) => Err(error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        let Some(next) = next.map_err(|why| format!("{location}: {why}"))? else { return Ok(()) };
        location = next;
        left = left.saturating_sub(began.elapsed());
        if left.is_zero() {
            return Err(format!("{location}: {}", timeout_message(timeout)));
        }
    }
    Err(format!("{location}: stopped after {REQUESTS_MAX} redirects"))
}

enum Answer {
    Passed,
    /// Holds the header `Location`.
    Redirect(String),
    Failed(u16),
}

fn request(
    location: &Location,
    headers: &[(String, String)],
    timeout: Duration,
) -> Result<Answer, ureq::Error> {
    // Like the kubelet, skip certificate verification: no certificate is issued for a replica's address.
    let agent = client::config(timeout).tls_config(client::trusting_anyone()).build().new_agent();
    let headers =
        headers.iter().filter(|(name, _)| location.keeps_host_header || !name.eq_ignore_ascii_case("host"));
    let request =
        headers.fold(agent.get(location.to_string()), |request, (name, value)| request.header(name, value));
    let response = request.call()?;
    let status = response.status().as_u16();
    let header =
        response.headers().get(LOCATION).filter(|header| REDIRECTS.contains(&status) && !header.is_empty());
    Ok(match header {
        Some(header) => Answer::Redirect(String::from_utf8_lossy(header.as_bytes()).into_owned()),
        None if (200..400).contains(&status) => Answer::Passed,
        None => Answer::Failed(status),
    })
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::super::location::Scheme;
    use super::*;

    /// Starts a server with a few pages, and returns its port.
    fn serve() -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let is_for_shop = head.iter().any(|line| line.eq_ignore_ascii_case("host: shop"));
                let (status, location) = match head[0].split(' ').nth(1).unwrap() {
                    "/" => (302, "/app".to_owned()),
                    "/moved" => (308, "is well".to_owned()),
                    "/is%20well" if is_for_shop => (200, String::new()),
                    "/absolute" => (301, format!("http://127.0.0.1:{port}/is%20well")),
                    "/away" => (302, format!("http://localhost:{port}/app")),
                    "/aside" => (302, "http://127.0.0.1:0/".to_owned()),
                    "/circle" => (307, "/circle".to_owned()),
                    _ => (503, String::new()),
                };
                write!(stream, "HTTP/1.1 {status} -\r\nlocation: {location}\r\ncontent-length: 0\r\n\r\n")
                    .unwrap();
            }
        });
        port
    }

    #[test]
    fn redirects_get_the_verdict_of_the_kubelet() {
        let port = serve();
        let check = |path: &str| {
            let location = Location::new(Scheme::Http, "127.0.0.1".to_owned(), port, path);
            let own = |asked: u16| if asked == port { Ok(()) } else { Err("it is another's".to_owned()) };
            get(
                location,
                &[("Host".to_owned(), "shop".to_owned())],
                Statuses::Good,
                Duration::from_secs(60),
                &own,
            )
        };
        let failure = |text: &str| Err(format!("http://127.0.0.1:{port}{text}"));
        assert_eq!(check("/"), failure("/app: status 503"));
        assert_eq!(check("/is well"), Ok(()));
        assert_eq!(check("/moved"), Ok(()));
        assert_eq!(check("/absolute"), failure("/is%20well: status 503"));
        assert_eq!(check("/away"), Ok(()));
        assert_eq!(check("/aside"), Err("port 0: it is another's".to_owned()));
        assert_eq!(check("/circle"), failure("/circle: stopped after 10 redirects"));
    }
}
