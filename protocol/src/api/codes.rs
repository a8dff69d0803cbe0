//! The table of all stable, user-facing error codes. `docs/errors.md` is generated from it.
//!
//! Errors take an [`ErrorCode`], which only this module can construct, so an unlisted code does not compile.

use std::fmt::{self, Write as _};

/// A stable error code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ErrorCode {
    name: &'static str,
    exit: u8,
    cause: &'static str,
    aftermath: &'static str,
    remedy: &'static str,
}

impl ErrorCode {
    /// Returns the code as text, such as `app-not-found`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        self.name
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name)
    }
}

macro_rules! codes {
    ($($name:ident = $word:literal, exit $exit:literal: $cause:literal; aftermath: $left:literal; remedy: $next:literal.)+) => {
        $(
            #[doc = concat!($cause, ".")]
            pub const $name: ErrorCode =
                ErrorCode { name: $word, exit: $exit, cause: $cause, aftermath: $left, remedy: $next };
        )+

        /// All codes, sorted by name.
        pub const ALL: &[ErrorCode] = &[$($name),+];
    };
}

codes! {
    AGENT_FAILED = "agent-failed", exit 1: "An agent could not start or had to end";
        aftermath: "nothing new runs; what its guard keeps running follows its leases";
        remedy: "correct the cause named and start the agent again".
    ANSWER_TOO_LARGE = "answer-too-large", exit 1: "The hub's answer is larger than a client takes";
        aftermath: "nothing was changed by reading";
        remedy: "ask for less: one application, cluster or node, or a smaller limit".
    API_TOKEN_NOT_MADE = "api-token-not-made", exit 1: "An API token could not be made";
        aftermath: "no token was made";
        remedy: "choose another name, or revoke a token that is not needed any more".
    APP_DELETING = "app-deleting", exit 1: "An application of this name is still being deleted";
        aftermath: "nothing was changed";
        remedy: "apply again once `codeco get apps -A` no longer lists it".
    APP_ELSEWHERE = "app-elsewhere", exit 1: "Another member speaks for the application";
        aftermath: "nothing was changed";
        remedy: "ask the member named: it alone numbers specifications of the application and deletes it; `codeco take-over` if it will not return".
    APP_NOT_FOUND = "app-not-found", exit 3: "The hub knows no such application";
        aftermath: "nothing was changed";
        remedy: "`codeco get apps -A` lists what is known".
    APP_NOT_READY = "app-not-ready", exit 1: "`--wait` has ended early: a replica has failed for good, or the application was deleted";
        aftermath: "the manifest stays applied";
        remedy: "`codeco describe app/NAME` says why; apply a corrected manifest, or the one before".
    APP_NOT_TAKEN_OVER = "app-not-taken-over", exit 1: "The application's home is alive, or the member asked cannot become its home";
        aftermath: "nothing was changed";
        remedy: "ask its home; or a hub, once the home is gone".
    BODY_TIMEOUT = "body-timeout", exit 7: "The body of a request did not arrive in time";
        aftermath: "nothing was changed";
        remedy: "try again; on a slow link, apply fewer documents at once".
    BRAKE_NOT_ENGAGED = "brake-not-engaged", exit 1: "A brake that is not engaged was to be released";
        aftermath: "nothing was changed";
        remedy: "`codeco get clusters` shows brakes that are; `codeco get events` tells when they came and went".
    CA_UNAVAILABLE = "ca-unavailable", exit 5: "The hub's authority could not write down what was asked of it";
        aftermath: "it is not known whether it counts; asking again changes nothing twice";
        remedy: "see that the authority's folder can be written, and ask again".
    CERT_NOT_FOUND = "cert-not-found", exit 3: "No member and no certificate of this name is known here";
        aftermath: "nothing was revoked";
        remedy: "`codeco get certs -o wide` lists members, ids and serial numbers".
    CLOSED = "closed", exit 0: "Whoever read the command's output has closed it";
        aftermath: "the command ended early; what it had asked for may have been done";
        remedy: "nothing".
    CONTEXTS = "contexts", exit 1: "The file of contexts cannot be read, written or understood";
        aftermath: "the file is as it was";
        remedy: "correct it, or move it away and start `codeco dev`, which writes a new one".
    DEV_FAILED = "dev-failed", exit 1: "`codeco dev` could not start its fleet";
        aftermath: "what it started has been stopped; its state folder stays";
        remedy: "correct the cause named and start again".
    ELECTORATE_EXISTS = "electorate-exists", exit 1: "A cluster that has an electorate was to get another one";
        aftermath: "no token was made";
        remedy: "make the token without `--founds`: its bearer is asked to vote where a voter is missing".
    EXEC_FAILED = "exec-failed", exit 1: "A command could not be run in a replica";
        aftermath: "the replica runs on";
        remedy: "the message says why; pods are entered with `kubectl exec`".
    FAULT_REFUSED = "fault-refused", exit 1: "A fault could not be injected";
        aftermath: "nothing was done";
        remedy: "faults need processes that allow them, as those of `codeco dev` do, and an actor of that name".
    FORBIDDEN = "forbidden", exit 4: "The token's role may not do this";
        aftermath: "nothing was changed; the refusal was counted, and logged";
        remedy: "use a context whose token is of the role named".
    HOME_UNAVAILABLE = "home-unavailable", exit 5: "The hub's home does not answer";
        aftermath: "it is not known whether the request was taken";
        remedy: "ask again: doing so twice changes nothing; `codeco get events` says why it does not answer".
    HUB_FAILED = "hub-failed", exit 1: "A hub could not start or had to end";
        aftermath: "nothing runs; its state folder stays";
        remedy: "correct the cause named and start the hub again".
    HUB_FULL = "hub-full", exit 1: "The hub has as many applications as it takes";
        aftermath: "nothing was changed";
        remedy: "delete applications that are no longer needed, or apply to another hub".
    INSTALL_FAILED = "install-failed", exit 1: "Objects of Kubernetes could not be applied, or their pods do not run";
        aftermath: "what was applied before is there";
        remedy: "correct the cause named and run the same command again".
    INTERNAL = "internal", exit 1: "A bug";
        aftermath: "it is not known whether the request was taken";
        remedy: "report it, with the log of the hub".
    INVALID_CONFIG = "invalid-config", exit 1: "The configuration of a hub or an agent is wrong";
        aftermath: "nothing was started";
        remedy: "correct the option named; `--print-config` shows what was understood".
    INVALID_MANIFEST = "invalid-manifest", exit 6: "A manifest is wrong; each error names file, field, what was found and what was expected";
        aftermath: "nothing of the file was applied";
        remedy: "correct the fields named and apply again".
    INVALID_REQUEST = "invalid-request", exit 2: "A name in the path is none, or a query or body has an unknown or wrong field";
        aftermath: "nothing was changed";
        remedy: "compare the versions of both sides: `codeco version`".
    INVALID_TTL = "invalid-ttl", exit 1: "The life asked for a join token is too long or none";
        aftermath: "no token was made";
        remedy: "choose a shorter life".
    MEMBER_AMBIGUOUS = "member-ambiguous", exit 1: "Several clusters have a node of this name";
        aftermath: "nothing was changed";
        remedy: "write it as CLUSTER/NAME".
    MEMBER_NOT_FOUND = "member-not-found", exit 3: "No member of this name is known here";
        aftermath: "nothing was changed";
        remedy: "`codeco get nodes` lists the members; write a node as CLUSTER/NAME".
    METHOD_NOT_ALLOWED = "method-not-allowed", exit 2: "The path takes other methods";
        aftermath: "nothing was changed";
        remedy: "compare the versions of both sides: `codeco version`".
    NO_CONTEXT = "no-context", exit 2: "No context is in use";
        aftermath: "nothing was sent";
        remedy: "start a fleet with `codeco dev`, or pick a context with `codeco context use NAME`".
    NO_SUCH_ROUTE = "no-such-route", exit 3: "The hub has no such path";
        aftermath: "nothing was changed";
        remedy: "compare the versions of both sides: `codeco version`".
    NODE_NOT_FORGOTTEN = "node-not-forgotten", exit 1: "A node cannot be removed: it still answers, or what it runs may still run";
        aftermath: "nothing was changed";
        remedy: "stop its agent and wait for its lease to end; with --force you say yourself that nothing of it runs any more".
    NODE_NOT_LEFT = "node-not-left", exit 1: "A node cannot leave: it is not drained, or still has replicas";
        aftermath: "nothing was changed";
        remedy: "`codeco drain` it first; `codeco explain app/NAME` says what a replica waits for".
    NODE_UNREACHABLE = "node-unreachable", exit 5: "The node that has the answer is not connected or does not answer";
        aftermath: "nothing was changed";
        remedy: "ask again when `codeco get nodes` shows it Ready".
    NOT_FOUND = "not-found", exit 3: "The object named is not there";
        aftermath: "nothing was changed";
        remedy: "`codeco get` lists what there is".
    OUTPUT = "output", exit 1: "The output could not be written";
        aftermath: "what the command had asked for may have been done";
        remedy: "make room where the output goes, and look with `codeco get`".
    PROMISE_BROKEN = "promise-broken", exit 1: "A simulated fleet broke a promise";
        aftermath: "nothing: nothing real was touched; a smaller scenario that fails in the same way may be in the working folder";
        remedy: "play the seed again with `--trace`, and report it".
    REBALANCE_REFUSED = "rebalance-refused", exit 1: "A cluster's lead could not look for better places";
        aftermath: "nothing was moved";
        remedy: "ask again in a moment: it may have just taken office, or be carrying out an earlier plan".
    REPLICA_NOT_FOUND = "replica-not-found", exit 3: "No such replica is known, or it is on no node yet";
        aftermath: "nothing was changed";
        remedy: "`codeco get replicas` lists what runs where".
    SCENARIO_INVALID = "scenario-invalid", exit 2: "A scenario cannot be read";
        aftermath: "nothing was played";
        remedy: "correct the field named; `codeco simulate --list` names scenarios that come with the program".
    SIGNALS = "signals", exit 1: "The process cannot handle signals";
        aftermath: "nothing was started";
        remedy: "raise the limits of the process (open files, threads) and start again".
    SIMULATION_SHOWS_NOTHING = "simulation-shows-nothing", exit 1: "Something that a scenario wants to see never happened";
        aftermath: "no promise was broken, but nothing is shown about what never happened";
        remedy: "play more seeds, or take it out of the scenario".
    STRANGE_ANSWER = "strange-answer", exit 1: "The hub answered with something that no hub of this version says";
        aftermath: "it is not known whether the request was taken";
        remedy: "compare the versions of both sides: `codeco version`".
    TIMEOUT = "timeout", exit 7: "The hub, or the fleet behind it, did not answer in time";
        aftermath: "it is not known whether the request was taken";
        remedy: "ask again: applying and deleting twice changes nothing".
    TOKEN_NOT_MADE = "token-not-made", exit 5: "A join token could not be written down";
        aftermath: "no token was made";
        remedy: "try again; the message says what the disk answered".
    TOO_LARGE = "too-large", exit 2: "The body of a request is too large";
        aftermath: "nothing was changed";
        remedy: "put fewer applications into one file".
    UNAUTHENTICATED = "unauthenticated", exit 4: "No token, or one that this hub does not know";
        aftermath: "nothing was changed; the refusal was counted, and logged";
        remedy: "use a context of this fleet: `codeco context list`".
    UNREACHABLE = "unreachable", exit 5: "The hub cannot be reached";
        aftermath: "nothing was sent, or it is not known whether it was taken";
        remedy: "check that the hub runs and that the address is right: `codeco context list`".
    UNREADABLE_FILE = "unreadable-file", exit 1: "A file given to a command cannot be read (exit code 3 if it is not there)";
        aftermath: "nothing was sent";
        remedy: "correct the name, or the permissions".
    USAGE = "usage", exit 2: "The command was called wrongly";
        aftermath: "nothing was sent";
        remedy: "add `--help`".
    WRONG_SERVER = "wrong-server", exit 5: "Whoever answers at the hub's address has not the hub's certificate";
        aftermath: "nothing was sent";
        remedy: "see whether another fleet runs there: `codeco context list`".
}

/// Renders the table as Markdown for `docs/errors.md`.
#[must_use]
pub fn markdown() -> String {
    let mut text = String::from(
        "# Error codes\n\n\
         Made from `protocol/src/api/codes.rs`; `CODECO_WRITE_DOCS=1 cargo test -p codeco-protocol --lib codes` writes \
         it anew.\n\n\
         Codes and exit codes are stable. The HTTP API gives the code as `code`, a command prints it in brackets at \
         the end of its first line. The message of an error names the object; what to do next is more specific there.\n\n\
         Exit codes: 0 done · 1 error · 2 called wrongly · 3 not found · 4 refused · 5 hub unreachable · \
         6 invalid manifest · 7 timeout\n\n\
         | Code | Exit | What happened | What it left behind | What to do next |\n|---|---|---|---|---|\n",
    );
    for code in ALL {
        let ErrorCode { name: word, exit, cause, aftermath: left, remedy: next } = code;
        // Writing into a string cannot fail.
        let _ = writeln!(text, "| `{word}` | {exit} | {cause} | {left} | {next} |");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_unique_sorted_and_plain() {
        let words: Vec<&str> = ALL.iter().map(|code| code.name).collect();
        assert!(words.is_sorted_by(|a, b| a.replace('-', " ") < b.replace('-', " ")), "{words:?}");
        for word in words {
            assert!(word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-'), "{word}");
        }
        assert!(ALL.iter().all(|code| code.exit <= 7 && !markdown().is_empty()));
    }

    #[test]
    fn codes_as_documented_are_those_in_use() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/errors.md");
        if std::env::var_os("CODECO_WRITE_DOCS").is_some() {
            std::fs::write(path, markdown()).unwrap();
        }
        let documented = std::fs::read_to_string(path).unwrap();
        assert_eq!(
            documented,
            markdown(),
            "write it anew: CODECO_WRITE_DOCS=1 cargo test -p codeco-protocol --lib codes"
        );
    }
}
