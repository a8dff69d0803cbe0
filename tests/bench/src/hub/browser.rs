//! The two processes that show the page: `codeco console`, and Chromium behind `console/web/test/browser/measure.mjs`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use codeco_transport::identity::write_private;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::stage::Stage;
use crate::testbed::Error;

/// The places of the page's sources: below the working directory, or where this program was built.
const WEB_FOLDERS: [&str; 2] = ["console/web", concat!(env!("CARGO_MANIFEST_DIR"), "/../../console/web")];

/// A child that answers each line with a line. Its complaints go to our standard error.
struct Partner {
    name: &'static str,
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Partner {
    fn start(name: &'static str, command: &mut Command) -> std::io::Result<Self> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let (input, output) =
            child.stdin.take().zip(child.stdout.take()).ok_or(std::io::ErrorKind::BrokenPipe)?;
        Ok(Self { name, child, input, output: BufReader::new(output) })
    }

    fn hear(&mut self) -> Result<String, Error> {
        let mut line = String::new();
        if self.output.read_line(&mut line)? == 0 {
            return Err(format!("{} has ended", self.name).into());
        }
        Ok(line.trim_end().to_owned())
    }

    fn ask(&mut self, line: &str) -> Result<String, Error> {
        writeln!(self.input, "{line}").map_err(|error| format!("{} has ended: {error}", self.name))?;
        self.hear()
    }
}

impl Drop for Partner {
    fn drop(&mut self) {
        // Chromium ends with the pipe through which the script drives it. An error means that the child is gone.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// `codeco console` with the administrator's token.
pub(super) struct ConsoleServer(Partner);

impl ConsoleServer {
    pub(super) fn start(stage: &Stage) -> Result<Self, Error> {
        let access = stage.fleet.access()?;
        let contexts = stage.hub_folder.path().join("contexts.yaml");
        let context =
            json!({"name": "bench", "server": access.server, "ca": access.ca, "token": access.token});
        write_private(&contexts, json!({"current": "bench", "contexts": [context]}).to_string().as_bytes())?;
        let program = crate::fleet_program()?;
        let (program, leading_args) = program.split_first().ok_or("no program")?;
        let mut command = Command::new(program);
        command.args(leading_args).args(["console", "--listen", "127.0.0.1:0"]);
        command.env("CODECO_CONFIG", contexts).env_remove("CODECO_CONTEXT");
        let mut partner = Partner::start("codeco console", &mut command)?;
        partner.hear()?;
        Ok(Self(partner))
    }

    /// Returns a new link, which works once.
    pub(super) fn link(&mut self) -> Result<String, Error> {
        self.0.ask("")
    }
}

/// Chromium. The script gives each order a deadline.
pub(super) struct Browser(Partner);

impl Browser {
    pub(super) fn start() -> Result<Self, Error> {
        let mut folders = WEB_FOLDERS.into_iter().map(Path::new);
        let web = folders
            .find(|folder| folder.join("node_modules/playwright-core").exists())
            .ok_or("the console's benchmark needs Node.js and its tools: run `npm ci` in console/web")?;
        let mut command = Command::new("node");
        command.arg(web.join("test/browser/measure.mjs"));
        let mut partner = Partner::start("the script that drives Chromium", &mut command)
            .map_err(|error| format!("the console's benchmark needs Node.js 20 or later: node: {error}"))?;
        answer::<Value>(&partner.hear()?)?;
        Ok(Self(partner))
    }

    /// Calls one of the script's `orders`.
    pub(super) fn order<T: DeserializeOwned>(&mut self, name: &str, arguments: &Value) -> Result<T, Error> {
        answer(&self.0.ask(&json!({"name": name, "arguments": arguments}).to_string())?)
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Only a browser that is closed has its profile removed.
        let _ = self.order::<Value>("quit", &Value::Null);
    }
}

fn answer<T: DeserializeOwned>(line: &str) -> Result<T, Error> {
    Ok(serde_json::from_str::<Result<T, String>>(line)??)
}
