//! A web server on the loopback address, for the tests of clients.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

/// Serves until the process ends, and returns the URL. `answer` gets that URL and the head of each request.
pub(crate) fn serve(answer: impl Fn(&str, &str) -> String + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let own = url.clone();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            // The client may have left.
            let _ = stream.write_all(answer(&own, &head.join("\n")).as_bytes());
        }
    });
    url
}

/// Returns a response whose body ends with the connection.
pub(crate) fn response(status: u16, headers: &[&str], body: &str) -> String {
    let headers: String = headers.iter().flat_map(|header| [*header, "\r\n"]).collect();
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\n{headers}\r\n{body}")
}
