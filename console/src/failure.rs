//! The error type of commands: message, affected object, suggested next step and exit code.

use std::fmt::Write as _;
use std::io;

use codeco_protocol::api::{ErrorBody, ErrorCode, ManifestError, codes};

/// Exit codes. Stable: scripts rely on them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExitClass {
    /// Success. Also used when the reader has closed the output pipe.
    Done,
    /// Any error without a more specific class.
    Error,
    /// Invalid command line.
    Usage,
    /// The object does not exist.
    NotFound,
    /// The hub denied the request: no token, or a role without permission.
    Refused,
    /// The hub cannot be reached.
    Unreachable,
    /// The manifest is invalid.
    InvalidManifest,
    /// A request or wait timed out.
    Timeout,
    /// `plan --detailed-exitcode`: applying would change something. The process exits with 2, as terraform
    /// does.
    Changes,
    /// `doctor`: a check failed. The process exits with 1.
    Unhealthy,
    /// The exit code of a command that `exec` has run.
    Status(u8),
}

impl ExitClass {
    /// The exit code of the process.
    pub(crate) fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Error | Self::Unhealthy => 1,
            Self::Usage | Self::Changes => 2,
            Self::NotFound => 3,
            Self::Refused => 4,
            Self::Unreachable => 5,
            Self::InvalidManifest => 6,
            Self::Timeout => 7,
            Self::Status(code) => code,
        }
    }

    /// Returns `true` if the class reports a result and not an error. Nothing is written to standard error
    /// then.
    pub(crate) fn is_silent(self) -> bool {
        matches!(self, Self::Done | Self::Changes | Self::Unhealthy | Self::Status(_))
    }
}

/// The reason why a command failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    /// Class, for the exit code.
    pub(crate) class: ExitClass,
    /// Human-readable details.
    pub(crate) body: ErrorBody,
    /// The HTTP status, if it is an answer to a request.
    pub(crate) status: Option<u16>,
    /// The member that has given that answer, if it has named itself.
    pub(crate) member: Option<String>,
}

impl Failure {
    pub(crate) fn new(class: ExitClass, code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            class,
            body: ErrorBody {
                code: code.as_str().to_owned(),
                message: message.into(),
                object: None,
                next: None,
                details: Vec::new(),
                ask_at: None,
            },
            status: None,
            member: None,
        }
    }

    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(ExitClass::Usage, codes::USAGE, message)
    }

    /// Builds the error for a missing `object`, such as `app/web`.
    pub(crate) fn not_found(object: impl Into<String>) -> Self {
        let object = object.into();
        let mut failure = Self::new(ExitClass::NotFound, codes::NOT_FOUND, format!("{object} was not found"));
        failure.body.object = Some(object);
        failure
    }

    /// Builds the error for invalid manifests.
    pub(crate) fn manifests(details: Vec<ManifestError>) -> Self {
        let count = details.len();
        let plural = if count == 1 { "" } else { "s" };
        let message = format!("{count} error{plural}, nothing was applied");
        // The last segment of the field path is empty for an error about a whole document. Such an error,
        // like one about `kind`, names no field to correct.
        let next =
            match details.iter().any(|error| !matches!(error.field.rsplit('.').next(), Some("" | "kind"))) {
                true => "correct the fields named and apply again",
                false => "change the file as described above and apply again",
            };
        let mut failure = Self::new(ExitClass::InvalidManifest, codes::INVALID_MANIFEST, message).next(next);
        failure.body.details = details;
        failure
    }

    /// Sets the affected object, such as `app/web`.
    pub(crate) fn about(mut self, object: impl Into<String>) -> Self {
        self.body.object = Some(object.into());
        self
    }

    /// Sets the suggested next step.
    pub(crate) fn next(mut self, next: impl Into<String>) -> Self {
        self.body.next = Some(next.into());
        self
    }

    /// Sets the HTTP status with which the console answers.
    pub(crate) fn with_status(mut self, status: u16) -> Self {
        self.status = Some(status);
        self
    }

    /// Builds the failure for an error response with the HTTP status `status`.
    pub(crate) fn from_response(status: u16, body: ErrorBody) -> Self {
        let class = match status {
            400 | 405 | 413 => ExitClass::Usage,
            401 | 403 => ExitClass::Refused,
            404 => ExitClass::NotFound,
            408 | 504 => ExitClass::Timeout,
            422 if [codes::INVALID_MANIFEST, codes::OBJECT_MISSING, codes::OBJECT_REFUSED]
                .iter()
                .any(|code| body.code == code.as_str()) =>
            {
                ExitClass::InvalidManifest
            }
            503 => ExitClass::Unreachable,
            _ => ExitClass::Error,
        };
        Self { class, body, status: Some(status), member: None }
    }

    /// Formats the failure for standard error.
    pub(crate) fn to_text(&self) -> String {
        let mut text = String::new();
        for detail in &self.body.details {
            let _ = writeln!(text, "{detail}");
        }
        let _ = writeln!(text, "error: {} [{}]", self.body.message, self.body.code);
        // The object is printed only if the message does not already name it.
        if let Some(object) = self.body.object.as_ref().filter(|object| !self.body.message.contains(*object))
        {
            let _ = writeln!(text, "object: {object}");
        }
        if let Some(next) = &self.body.next {
            let _ = writeln!(text, "next: {next}");
        }
        crate::render::clean_lines(&text)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            Self::new(ExitClass::Done, codes::CLOSED, "the output was closed")
        } else {
            Self::new(ExitClass::Error, codes::OUTPUT, format!("cannot write the output: {error}"))
        }
    }
}
