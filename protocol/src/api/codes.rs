//! The table of all stable, user-facing error codes. `docs/reference/errors.md` is generated from it.
//!
//! Errors take an [`ErrorCode`], which only this module can construct, so an unlisted code does not compile.

use std::fmt::{self, Write as _};

/// A stable error code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ErrorCode {
    name: &'static str,
    // Exit code of the command.
    exit: u8,
    cause: &'static str,
    // The state that the error leaves behind.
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

// Defines a constant for each entry, and the list `ALL`.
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
    ACTOR_NOT_RESTARTED = "actor-not-restarted", exit 1: "The member has no such actor, or cannot restart it";
        aftermath: "nothing was changed";
        remedy: "the message says why; `codeco get actors` lists the actors and their states".
    AGENT_FAILED = "agent-failed", exit 1: "An agent could not start or had to exit";
        aftermath: "nothing new is started; replicas under its guard stay subject to their leases";
        remedy: "correct the cause named and start the agent again".
    ANSWER_TOO_LARGE = "answer-too-large", exit 1: "The hub's answer exceeds the client's size limit";
        aftermath: "nothing was changed";
        remedy: "ask for less: one application, cluster or node, or a smaller limit".
    API_TOKEN_NOT_MADE = "api-token-not-made", exit 1: "An API token could not be created";
        aftermath: "no token was created";
        remedy: "if the name is taken, choose another; send the request to a hub, not a node; at the limit of tokens, reuse one that is not needed elsewhere".
    APP_CHANGED = "app-changed", exit 1: "Another change was accepted after this command had read the application";
        aftermath: "nothing was changed";
        remedy: "repeat the command; `codeco history app/NAME` shows the other change".
    APP_DELETING = "app-deleting", exit 1: "An application of this name is still being deleted";
        aftermath: "nothing was changed";
        remedy: "apply again once `codeco get apps -A` no longer lists it".
    APP_ELSEWHERE = "app-elsewhere", exit 1: "Another member is the application's home";
        aftermath: "nothing was changed";
        remedy: "send the request to the member named: only the home of the application can change or delete it; use `codeco take-over` if it will not return".
    APP_HAS_OBJECT = "app-has-object", exit 1: "A `CodecoApp` object in Kubernetes owns the application";
        aftermath: "nothing was changed";
        remedy: "change or delete the object named; while its cluster is down, add `--bypass-object REASON`".
    APP_NOT_FOUND = "app-not-found", exit 3: "The hub knows no such application";
        aftermath: "nothing was changed";
        remedy: "`codeco get apps -A` lists all applications".
    APP_NOT_READY = "app-not-ready", exit 1: "`--wait` ended early: a replica failed permanently, or the application was deleted";
        aftermath: "the manifest stays applied";
        remedy: "`codeco describe app/NAME` says why; apply a corrected manifest, or the one before".
    APP_NOT_TAKEN_OVER = "app-not-taken-over", exit 1: "The application's home is alive, or the member asked cannot become its home";
        aftermath: "nothing was changed";
        remedy: "use its current home; once that is gone, ask a hub to take over".
    BACKUP_FAILED = "backup-failed", exit 1: "`codeco backup` or `codeco restore` has failed";
        aftermath: "the hub's state is unchanged, unless the message says that a backup is waiting";
        remedy: "correct the cause named, and repeat the command on the hub's machine".
    BODY_TIMEOUT = "body-timeout", exit 7: "The body of a request did not arrive in time";
        aftermath: "nothing was changed";
        remedy: "try again; on a slow link, apply fewer documents at once".
    BRAKE_NOT_ENGAGED = "brake-not-engaged", exit 1: "A release was requested for a circuit breaker that is not open";
        aftermath: "nothing was changed";
        remedy: "`codeco get clusters` shows open circuit breakers; `codeco get events` shows when they opened \
            and closed".
    CA_UNAVAILABLE = "ca-unavailable", exit 5: "The hub's certificate authority could not save the request";
        aftermath: "it is not known whether the request took effect; it is safe to retry";
        remedy: "make sure that the authority's folder is writable, and retry".
    CERT_NOT_FOUND = "cert-not-found", exit 3: "No member and no certificate of this name is known here";
        aftermath: "nothing was revoked";
        remedy: "`codeco get certs -o wide` lists members, ids and serial numbers".
    CLOSED = "closed", exit 0: "The reader of the command's output closed the pipe";
        aftermath: "the command ended early; its request may have taken effect";
        remedy: "nothing".
    CONSOLE_FAILED = "console-failed", exit 1: "The console could not start, or is too busy for a request";
        aftermath: "nothing was changed";
        remedy: "correct the cause named and start again; if the console is busy, retry in a moment".
    CONTEXTS = "contexts", exit 1: "The contexts file cannot be read, written or parsed";
        aftermath: "the file is unchanged";
        remedy: "correct it, or move it away and start `codeco dev`, which writes a new one".
    CONVERSION_LOSS = "conversion-loss", exit 6: "Converting plain Kubernetes manifests would change their behaviour";
        aftermath: "nothing was applied";
        remedy: "change the manifests, or accept the named losses with `--accept-loss`".
    DEV_FAILED = "dev-failed", exit 1: "`codeco dev` could not start its fleet";
        aftermath: "its processes were stopped; its state folder remains";
        remedy: "correct the cause named and start again".
    ELECTORATE_EXISTS = "electorate-exists", exit 1: "A founding token was requested for a cluster that already \
        has voters";
        aftermath: "no token was created";
        remedy: "create the token without `--founds`: the new node becomes a voter if one is missing".
    EXEC_FAILED = "exec-failed", exit 1: "A command could not be run in a replica";
        aftermath: "the replica keeps running";
        remedy: "the message says why".
    FAULT_REFUSED = "fault-refused", exit 1: "A fault could not be injected";
        aftermath: "nothing was done";
        remedy: "use processes that allow faults, such as those of `codeco dev`, and check the actor's name".
    FORBIDDEN = "forbidden", exit 4: "The token's role does not permit this request";
        aftermath: "nothing was changed; the refusal was counted and logged";
        remedy: "use a context whose token has the role named".
    HOME_UNAVAILABLE = "home-unavailable", exit 5: "The hub's `home` actor, which manages applications, does not answer";
        aftermath: "it is not known whether the request took effect";
        remedy: "it is safe to retry; `codeco get events` shows why it does not answer".
    HUB_FAILED = "hub-failed", exit 1: "A hub could not start or had to exit";
        aftermath: "nothing runs; its state folder stays";
        remedy: "correct the cause named and start the hub again".
    HUB_FULL = "hub-full", exit 1: "The hub has reached its limit of applications";
        aftermath: "nothing was changed";
        remedy: "delete applications that are no longer needed, or apply to another hub".
    INSTALL_FAILED = "install-failed", exit 1: "Kubernetes objects could not be applied, or their pods do not run";
        aftermath: "objects applied so far remain";
        remedy: "correct the cause named and run the same command again".
    INTERNAL = "internal", exit 1: "A bug";
        aftermath: "it is not known whether the request took effect";
        remedy: "report it, with the log of the hub".
    INVALID_CONFIG = "invalid-config", exit 1: "The configuration of a hub or an agent is wrong";
        aftermath: "nothing was started";
        remedy: "correct the option named; `--print-config` shows the parsed configuration".
    INVALID_MANIFEST = "invalid-manifest", exit 6: "A manifest is invalid; each error names the file, the field, and the found and expected values";
        aftermath: "nothing in the file was applied";
        remedy: "correct the fields named and apply again".
    INVALID_QUERY = "invalid-query", exit 2: "An expression of `--where`, `--columns` or `--count-by` is wrong";
        aftermath: "nothing was changed";
        remedy: "correct it at the line and column named; the fields are those of `-o json`".
    INVALID_REQUEST = "invalid-request", exit 2: "A name in the path is invalid, or a query or body has an unknown or wrong field";
        aftermath: "nothing was changed";
        remedy: "compare the versions of client and hub: `codeco version`".
    INVALID_TTL = "invalid-ttl", exit 1: "The lifetime requested for a join token is too long or zero";
        aftermath: "no token was created";
        remedy: "choose a shorter lifetime, above zero".
    LINK_FULL = "link-full", exit 1: "A link has too little bandwidth left for an application's ASSURED channels";
        aftermath: "nothing was changed";
        remedy: "lower the bandwidth, make the channel BESTEFFORT, or free the link that is named".
    MEMBER_AMBIGUOUS = "member-ambiguous", exit 1: "Several clusters have a node of this name";
        aftermath: "nothing was changed";
        remedy: "write it as CLUSTER/NAME".
    MEMBER_NOT_FOUND = "member-not-found", exit 3: "No member of this name is known here";
        aftermath: "nothing was changed";
        remedy: "`codeco get nodes` lists the members; write a node as CLUSTER/NAME".
    METHOD_NOT_ALLOWED = "method-not-allowed", exit 2: "The path does not support this HTTP method";
        aftermath: "nothing was changed";
        remedy: "compare the versions of client and hub: `codeco version`".
    MODEL_REFUSED = "model-refused", exit 1: "A hub or a leader does not have that model, or does not give it out";
        aftermath: "nothing was changed";
        remedy: "`codeco models show` lists the versions that are kept".
    NO_CONTEXT = "no-context", exit 2: "No context is in use";
        aftermath: "nothing was sent";
        remedy: "start a fleet with `codeco dev`, or pick a context with `codeco context use NAME`".
    NO_SUCH_ROUTE = "no-such-route", exit 3: "The hub has no such path";
        aftermath: "nothing was changed";
        remedy: "compare the versions of client and hub: `codeco version`".
    NODE_NOT_FORGOTTEN = "node-not-forgotten", exit 1: "A node cannot be removed: it still answers, or its replicas may still be running";
        aftermath: "nothing was changed";
        remedy: "stop its agent and wait for its lease to expire; with `--force` you declare that nothing runs on it any more".
    NODE_NOT_LEFT = "node-not-left", exit 1: "A node cannot leave: it is not drained, or still has replicas";
        aftermath: "nothing was changed";
        remedy: "`codeco drain` it first; `codeco explain app/NAME` says what a replica waits for".
    NODE_OUTDATED = "node-outdated", exit 1: "The agent of the node that must answer is of a version without this ability";
        aftermath: "nothing was done";
        remedy: "upgrade that agent; `codeco get nodes -o wide` shows the versions".
    NODE_UNREACHABLE = "node-unreachable", exit 5: "The node that must answer is not connected or does not answer";
        aftermath: "nothing was changed";
        remedy: "retry when `codeco get nodes` shows it Ready".
    NOT_A_JOB = "not-a-job", exit 1: "A run was requested for a service or an application that has no job";
        aftermath: "nothing was changed";
        remedy: "a job has the restart policy `OnFailure` or `Never`; `codeco restart` replaces the copies of other services".
    NOT_FOUND = "not-found", exit 3: "The object named does not exist";
        aftermath: "nothing was changed";
        remedy: "`codeco get` lists the existing objects".
    OBJECT_MISSING = "object-missing", exit 6: "An application lists an object that was not given, or names a content that its home does not have";
        aftermath: "nothing was changed";
        remedy: "apply the application together with the object".
    OBJECT_REFUSED = "object-refused", exit 6: "An object cannot be propagated with its application, or the \
        objects exceed a limit";
        aftermath: "nothing was changed";
        remedy: "the message names the object and the limit; docs/guides/data.md says how to exclude it".
    OUTPUT = "output", exit 1: "The output could not be written";
        aftermath: "the command's request may have taken effect";
        remedy: "free space at the output's destination, and check the result with `codeco get`".
    PARTIAL_INPUT = "partial-input", exit 1: "Plain Kubernetes manifests cover only a part of a running application";
        aftermath: "nothing was changed";
        remedy: "give all its manifests, choose a `--name`, or remove the rest with `apply --prune`".
    PORT_FORWARD_FAILED = "port-forward-failed", exit 1: "A port of a replica could not be reached, or a local one could not be opened";
        aftermath: "the replica keeps running";
        remedy: "the message says why".
    PROMISE_BROKEN = "promise-broken", exit 1: "A simulated fleet violated a guarantee";
        aftermath: "no real fleet was touched; a smaller scenario that fails in the same way may be in the working folder";
        remedy: "rerun the seed with `--trace`, and report it".
    QUERY_TOO_COSTLY = "query-too-costly", exit 1: "A query has passed a limit on time or memory";
        aftermath: "nothing was changed";
        remedy: "simplify the expression, or ask about less, as with `--cluster`".
    REBALANCE_REFUSED = "rebalance-refused", exit 1: "A cluster's leader could not look for better places";
        aftermath: "nothing was moved";
        remedy: "retry in a moment: the leader may have just been elected, or be carrying out an earlier plan".
    REPLICA_NOT_FOUND = "replica-not-found", exit 3: "No such replica is known, or it has no node yet";
        aftermath: "nothing was changed";
        remedy: "`codeco get replicas` lists what runs where".
    RESIDENCY_CONFLICT = "residency-conflict", exit 1: "The data of a source would leave its regions";
        aftermath: "nothing was changed";
        remedy: "keep every service of the path in those regions, or ask an admin to release one of its channels".
    RULES_REFUSED = "rules-refused", exit 4: "The fleet's rules do not allow the application";
        aftermath: "nothing was changed";
        remedy: "change what the message names, or ask an admin; `codeco rules show` prints the rules".
    SCENARIO_INVALID = "scenario-invalid", exit 2: "A scenario cannot be read";
        aftermath: "nothing was simulated";
        remedy: "correct the field named; `codeco simulate --list` lists the built-in scenarios".
    SETUP_FAILED = "setup-failed", exit 1: "`codeco setup` could not make this machine a hub or a node";
        aftermath: "a failed check has changed nothing; after a later step the configuration file stays";
        remedy: "correct the cause that the message names, and repeat the command".
    SIGN_IN_FAILED = "sign-in-failed", exit 4: "The identity provider or the hub did not sign the person in";
        aftermath: "no context was changed";
        remedy: "run `codeco login` again; an admin checks `signIn` in the fleet's rules".
    SIGNALS = "signals", exit 1: "The process cannot handle signals";
        aftermath: "nothing was started";
        remedy: "raise the limits of the process (open files, threads) and start again".
    SIMULATION_SHOWS_NOTHING = "simulation-shows-nothing", exit 1: "An event that the scenario expects never happened";
        aftermath: "no guarantee was violated, but that event remains untested";
        remedy: "run more seeds, or remove the expectation from the scenario".
    SOURCE_CLASS_IN_USE = "source-class-in-use", exit 1: "An application needs the source class that was to be deleted";
        aftermath: "nothing was changed";
        remedy: "delete the applications named, or take the class out of their needs".
    SOURCE_CLASS_MISSING = "source-class-missing", exit 6: "An application needs a source class that the fleet \
        does not have";
        aftermath: "nothing was changed";
        remedy: "correct the name, or have an admin apply the SourceClass; `codeco get sourceclasses` lists them".
    SOURCE_CLASS_NOT_FOUND = "source-class-not-found", exit 3: "The fleet has no such source class";
        aftermath: "nothing was changed";
        remedy: "`codeco get sourceclasses` lists the classes".
    SOURCE_CLASSES_FULL = "source-classes-full", exit 1: "The source classes would pass their limit in number or size";
        aftermath: "nothing was changed";
        remedy: "delete classes that no application needs".
    STRANGE_ANSWER = "strange-answer", exit 1: "The hub sent a response that this version does not understand";
        aftermath: "it is not known whether the request took effect";
        remedy: "compare the versions of client and hub: `codeco version`".
    TAG_NOT_RESOLVED = "tag-not-resolved", exit 1: "`codeco repin` has got no digest for a tag from its registry";
        aftermath: "nothing was changed";
        remedy: "fix the cause that the message names, or choose the other tags with `--image`".
    TIMEOUT = "timeout", exit 7: "The hub, or the fleet behind it, did not answer in time";
        aftermath: "it is not known whether the request took effect";
        remedy: "retry: applying and deleting are safe to repeat".
    TOKEN_NOT_MADE = "token-not-made", exit 5: "A join token could not be saved";
        aftermath: "no token was created";
        remedy: "try again; the message contains the disk error".
    TOO_LARGE = "too-large", exit 2: "The body of a request is too large";
        aftermath: "nothing was changed";
        remedy: "put fewer applications into one file".
    TOO_MANY_QUERIES = "too-many-queries", exit 1: "The member is busy with other queries";
        aftermath: "nothing was changed";
        remedy: "try again".
    TOO_MANY_STREAMS = "too-many-streams", exit 5: "The member has as many streams of changes open as it allows";
        aftermath: "no stream was opened";
        remedy: "close a console or a `--watch`, and try again".
    TUNNELS_FULL = "tunnels-full", exit 1: "The API has reached its limit of commands and forwarded connections";
        aftermath: "nothing was done";
        remedy: "try again when one has ended".
    UNAUTHENTICATED = "unauthenticated", exit 4: "No token, or one that this hub does not know";
        aftermath: "nothing was changed; the refusal was counted and logged";
        remedy: "use a context of this fleet: `codeco context list`".
    UNREACHABLE = "unreachable", exit 5: "The hub cannot be reached";
        aftermath: "the request was not sent, or it is not known whether it took effect";
        remedy: "check that the hub runs and that the address is right: `codeco context list`".
    UNREADABLE_FILE = "unreadable-file", exit 1: "A file given to a command cannot be read (exit code 3 if it is not there)";
        aftermath: "nothing was sent";
        remedy: "correct the name, or the permissions".
    USAGE = "usage", exit 2: "The command line is invalid";
        aftermath: "nothing was sent";
        remedy: "add `--help`".
    WRONG_SERVER = "wrong-server", exit 5: "The server at the hub's address does not have the hub's certificate";
        aftermath: "nothing was sent";
        remedy: "check whether another fleet runs there: `codeco context list`".
}

/// Renders the table as Markdown for `docs/reference/errors.md`.
#[must_use]
pub fn markdown() -> String {
    let mut text = String::from(
        "# Error codes\n\n\
         Error codes and exit codes are stable. The HTTP API returns the error code as `code`, and the CLI \
         prints it in brackets. The error message gives more specific advice than this table.\n\n\
         The exit codes are 0 (success), 1 (error), 2 (usage error), 3 (not found), 4 (refused), \
         5 (hub unreachable), 6 (invalid manifest) and 7 (timeout).\n\n\
         <!-- Generated from protocol/src/api/codes.rs by a test, including the text above. -->\n\n\
         | Code | Exit | Cause | Resulting state | Next step |\n|---|---|---|---|---|\n",
    );
    for code in ALL {
        let ErrorCode { name, exit, cause, aftermath, remedy } = code;
        // Writing into a string cannot fail.
        let _ = writeln!(text, "| `{name}` | {exit} | {cause} | {aftermath} | {remedy} |");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_unique_sorted_and_plain() {
        let names: Vec<&str> = ALL.iter().map(|code| code.name).collect();
        // A hyphen is compared as a space, so that it sorts before any letter.
        assert!(names.is_sorted_by(|a, b| a.replace('-', " ") < b.replace('-', " ")), "{names:?}");
        for name in names {
            assert!(name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-'), "{name}");
        }
        assert!(ALL.iter().all(|code| code.exit <= 7 && !markdown().is_empty()));
    }

    #[test]
    fn codes_match_the_generated_page() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/errors.md");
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
