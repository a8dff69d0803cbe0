//! Unknown peers, impostors and garbage traffic against one running fleet of real processes. Each is refused
//! for the right reason, logged once and counted, and disturbs nothing else.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use codeco_console::local::{RuntimeKind, free_address};
use codeco_fabric::peers::{InspectRequest, inspect};
use codeco_protocol::gossip::{GossipMessage, Rumor, SealedDelta};
use codeco_protocol::ids::{AppUid, MemberId, ReplicaId, Role, ServiceName};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::{Epoch, MandateId, Term};
use codeco_protocol::units::Micros;
use codeco_tests::{Story, story};
use codeco_transport::StreamKind;
use codeco_transport::identity::{ALPN_MEMBER, Ca, JoinToken};

use crate::attacker;
use crate::attacker::{authority, credentials, foreign_ca, loopback, node_role};
use crate::stage::{Stage, until, workspace};

pub(crate) const STORIES: &[Story] =
    &[story!(attacks_are_refused_logged_once_and_disturb_nothing, members: 5).on_every_change()];

/// Repetitions of each attack, to check that repeats are counted but not logged again.
const TIMES: u64 = 3;

/// A fleet under attack.
struct AttackedFleet {
    stage: Stage,
    ca: Ca,
    runtime: tokio::runtime::Runtime,
    // The placement and fencing token of each replica before the attacks.
    tokens: BTreeMap<String, String>,
}

fn attacks_are_refused_logged_once_and_disturb_nothing() {
    let (false_hub, false_peer) = (free_address().unwrap(), free_address().unwrap());
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let guard = runtime.enter();
    let mut impostors = Vec::new();
    let (hub, peer) = (false_hub.to_string(), false_peer.to_string());
    // Keep the long default lease, so that a flooded node on a busy machine is not declared lost.
    let agent_args = ["--hub", &hub, "--peer", &peer].into_iter().map(OsString::from);
    // Two clusters of two nodes. The closure runs before the agents start.
    let stage = Stage::with(2, 2, RuntimeKind::Simulated, agent_args.collect(), |fleet| {
        // Both impostors have valid certificates of this fleet, but for another role than they claim.
        let ca = authority(&fleet.hub_state());
        for (address, role) in [(false_hub, node_role("edge-1")), (false_peer, node_role("edge-9"))] {
            impostors.push(runtime.block_on(attacker::listen(address, &credentials(&ca, role))));
        }
    });
    drop(guard);
    stage.apply(&workspace("deploy/examples/media-streaming.yaml"));
    let (ca, tokens) = (authority(&stage.fleet.hub_state()), stage.tokens());
    let attacked = AttackedFleet { stage, ca, runtime, tokens };
    assert_eq!(attacked.tokens.len(), 6, "{:?}", attacked.tokens);

    // This token is created first, so that it expires while the other attacks run.
    let expiring = attacked.short_lived_token();
    attacked.impostor_is_never_accepted(false_hub, "a hub was expected");
    attacked.impostor_is_never_accepted(false_peer, "a node of cluster edge-");
    attacked.strangers_do_not_become_members();
    attacked.certificate_ignores_the_requested_name();
    attacked.unauthorised_control_messages_are_refused();
    attacked.unauthorised_inspections_are_refused();
    attacked.oversized_messages_are_not_read();
    attacked.garbage_is_dropped();
    attacked.forged_facts_are_refused();
    attacked.replayed_facts_change_nothing();
    attacked.floods_are_rate_limited();
    attacked.api_requires_a_token_with_the_right_role();
    attacked.join_tokens_work_once_and_expire(&expiring);
    drop(impostors);
}

impl AttackedFleet {
    /// Runs `attack` `TIMES` times, and checks that `member` refuses it for `reason` and logs that once.
    fn assert_refused<T>(&self, member: &str, reason: &str, text: &str, attack: impl FnMut() -> T) {
        let metric = format!("codeco_transport_refusals_total{{reason=\"{reason}\"}}");
        let text = format!("{reason}: {text}");
        self.assert_counted(member, &metric, ("ConnectionRefused", &text), attack);
    }

    /// Runs `attack` `TIMES` times. Checks that `metric` counts each, that `member` logs one warning event
    /// with this reason and text, and that no replica is disturbed. What an attack returns is kept until the
    /// attack is counted.
    fn assert_counted<T>(
        &self,
        member: &str,
        metric: &str,
        (event, text): (&str, &str),
        mut attack: impl FnMut() -> T,
    ) {
        for _ in 0..TIMES {
            let before = self.stage.metric(member, metric);
            let _kept = attack();
            until(&format!("{member} to count {metric}"), || match self.stage.metric(member, metric) {
                counted if counted > before => Ok(()),
                counted => Err(counted.to_string()),
            });
        }
        let event_view = self.stage.event(member, event, text, TIMES);
        assert_eq!(event_view["type"], "Warning", "{event_view}");
        self.assert_logged_once(member, &event_view);
        self.stage.assert_undisturbed(&self.tokens, text);
    }

    fn assert_logged_once(&self, member: &str, event: &serde_json::Value) {
        let needles = [&event["object"]["name"], &event["message"]].map(|needle| needle.as_str().unwrap());
        let log = self.stage.log(member);
        let lines: Vec<&str> =
            log.lines().filter(|line| needles.iter().all(|needle| line.contains(needle))).collect();
        assert_eq!(lines.len(), 1, "{needles:?} in the log of {member}: {lines:#?}");
    }

    /// Agents keep dialling the impostor because it is in their configuration, but never accept it.
    fn impostor_is_never_accepted(&self, address: SocketAddr, expected: &str) {
        for member in ["edge-1/node-1", "edge-2/node-2"] {
            // The attack is empty, because the agent's own dialling causes the refusals.
            self.assert_refused(member, "wrong_identity", "", || {});
            // The event must have occurred at least twice.
            let event = self.stage.event(member, "ConnectionRefused", expected, 2);
            assert_eq!(event["object"]["name"], address.ip().to_string(), "{event}");
            self.assert_logged_once(member, &event);
        }
    }

    fn strangers_do_not_become_members(&self) {
        let foreigner = credentials(&foreign_ca(&self.ca), Role::Hub);
        for member in ["hub", "edge-1/node-1", "edge-2/node-2"] {
            let to = self.stage.udp(member);
            let dial = |presented| {
                self.runtime.block_on(attacker::dial_until_closed(&self.ca, to, ALPN_MEMBER, presented))
            };
            self.assert_refused(member, "no_certificate", "a member must show a certificate", || {
                dial(None);
            });
            self.assert_refused(member, "foreign_ca", "", || {
                dial(Some(&foreigner));
            });
        }
    }

    /// The certificate carries the token's identity, regardless of the name in the signing request.
    fn certificate_ignores_the_requested_name(&self) {
        let token = self.join_token("edge-1", "1h");
        let requested_name = format!("spiffe://{}/hub/{}", self.ca.trust_domain(), MemberId::random());
        let to = self.stage.udp("hub");
        let identity = self.runtime.block_on(attacker::join(&self.ca, to, &token, &requested_name)).unwrap();
        assert_eq!(identity.role, node_role("edge-1"));
        self.stage.assert_undisturbed(&self.tokens, "a request to be a hub");
    }

    fn unauthorised_control_messages_are_refused(&self) {
        let replica =
            ReplicaId { app: AppUid::random(), service: ServiceName::new("origin").unwrap(), index: 0 };
        let term = Term { number: u64::MAX, owner: MemberId::random() };
        let epoch = Epoch { number: u64::MAX, owner: MemberId::random() };
        let fence = ControlMessage::Fence { term };
        let grant = ControlMessage::LeaseGrant {
            nonce: 1,
            term,
            duration: Micros::from_secs(60),
            revoke: Vec::new(),
        };
        let recall = ControlMessage::Recall { epoch, mandate: MandateId(1), replica };
        let metric = "codeco_control_letters_total{result=\"refused\"}";
        // Each case: the sender's cluster, the receiver, the message, and the text of the refusal.
        for (sender_cluster, to, message, text) in [
            ("edge-2", "edge-1/node-2", &fence, "a message for the ledger"),
            ("edge-1", "edge-1/node-2", &grant, "a message for the ledger"),
            ("edge-2", "edge-1/node-1", &recall, "a message for the leader"),
            ("edge-1", "edge-1/node-1", &recall, "a message for the leader"),
        ] {
            let sender = credentials(&self.ca, node_role(sender_cluster));
            let id = sender.identity().to_string();
            self.assert_counted(to, metric, ("MessageRefused", id.trim_start_matches('/')), || {
                let sent = attacker::send_control(&sender, self.stage.udp(to), vec![message.clone()]);
                assert_eq!(self.runtime.block_on(sent), 0, "an answer to an order of a stranger");
            });
            self.stage.event(to, "MessageRefused", text, TIMES);
        }
    }

    /// A node of another cluster may inspect no more than users can see through it. A node of the same
    /// cluster may not inject faults.
    fn unauthorised_inspections_are_refused(&self) {
        let panic = InspectRequest::Panic { actor: "ledger".into(), times: 1 };
        for (sender_cluster, request, expected) in [
            ("edge-2", InspectRequest::Doctor, "only hubs and members of the same cluster"),
            ("edge-2", panic.clone(), "only hubs and members of the same cluster"),
            ("edge-1", panic, "only hubs may inject faults"),
        ] {
            let sender = credentials(&self.ca, node_role(sender_cluster));
            let answer = self.runtime.block_on(async {
                let (_transport, peer) = attacker::connected(&sender, self.stage.udp("edge-1/node-2")).await;
                inspect(&peer, &request).await
            });
            assert!(answer.unwrap_err().to_string().contains(expected));
            self.stage.assert_undisturbed(&self.tokens, expected);
        }
    }

    fn oversized_messages_are_not_read(&self) {
        for (member, sender_cluster) in [("hub", "edge-2"), ("edge-1/node-1", "edge-1")] {
            // The numbers are wire message kinds for these streams.
            for (kind, message_kind, text) in
                [(StreamKind::Gossip, 49, "gossip: "), (StreamKind::Introspection, 64, "introspection: ")]
            {
                let sender = credentials(&self.ca, node_role(sender_cluster));
                let text = format!("{}: {text}", sender.identity());
                self.assert_refused(member, "oversized", &text, || {
                    let to = self.stage.udp(member);
                    self.runtime.block_on(attacker::send_oversized(&sender, to, kind, message_kind));
                });
            }
        }
    }

    fn garbage_is_dropped(&self) {
        let socket = UdpSocket::bind(loopback()).unwrap();
        for member in ["hub", "edge-2/node-1"] {
            let metric = "codeco_transport_refusals_total{reason=\"unknown_datagram\"}";
            let before = self.stage.metric(member, metric);
            for n in 0..100_u8 {
                socket.send_to(&[n; 300], self.stage.udp(member)).unwrap();
            }
            until("garbage to be counted", || match self.stage.metric(member, metric) - before {
                counted if counted >= 50.0 => Ok(()),
                counted => Err(counted.to_string()),
            });
            let event = self.stage.event(member, "ConnectionRefused", "unknown_datagram", 2);
            self.assert_logged_once(member, &event);
            self.stage.assert_undisturbed(&self.tokens, "garbage");
        }
        let metric = "codeco_api_refusals_total{reason=\"handshake\"}";
        self.assert_counted("hub", metric, ("RequestRefused", "handshake"), || {
            let mut stream = TcpStream::connect(self.api()).unwrap();
            stream.set_read_timeout(Some(codeco_tests::WAIT_TIMEOUT)).unwrap();
            stream.write_all(b"GET /api/v1/apps HTTP/1.1\r\nhost: hub\r\n\r\n").unwrap();
            // The server may close or reset the connection, with or without an alert.
            let _ = stream.read_to_end(&mut Vec::new());
        });
    }

    /// A genuine member of the cluster forges facts of another member.
    fn forged_facts_are_refused(&self) {
        let forger = credentials(&self.ca, node_role("edge-1"));
        // Fetch the second node's facts from the first, then send altered versions back.
        let member = "edge-1/node-1";
        let to = self.stage.udp(member);
        // A sealed delta holds changes to a member's facts, with that member's signatures (`seals`) and
        // certificate `chain`.
        let genuine = self.runtime.block_on(attacker::fetch_relayed_facts(&forger, to));
        let owner = genuine.owner.clone();
        assert!(!genuine.delta.facts.is_empty() && !genuine.chain.is_empty(), "{genuine:?}");
        let forge = |change: &dyn Fn(&mut SealedDelta)| {
            let mut forged = genuine.clone();
            // Use a later incarnation, so that the delta is not skipped as old.
            forged.delta.life += 1_000_000;
            change(&mut forged);
            GossipMessage::Sealed(forged)
        };
        let own_chain: Vec<Vec<u8>> = forger.chain().iter().map(|der| der.to_vec()).collect();
        let unsigned = GossipMessage::Relay { owner: owner.clone(), delta: genuine.delta.clone() };
        for (message, text) in [
            (unsigned, "without its signatures"),
            (forge(&|_| {}), "has not signed version"),
            (forge(&|forged| forged.delta.to += 1_000), "has not signed version"),
            (forge(&|forged| forged.seals.clear()), "not one signature each"),
            (forge(&|forged| forged.chain.clone_from(&own_chain)), "came with facts of"),
        ] {
            self.assert_refused(member, "forged", &format!("{}: gossip: ", forger.identity()), || {
                self.runtime.block_on(attacker::gossip(&forger, to, std::slice::from_ref(&message)))
            });
            self.stage.event(member, "ConnectionRefused", text, TIMES);
        }
        assert!(owner.cluster().is_some_and(|cluster| cluster.as_str() == "edge-1"));
    }

    /// Replays old facts and a neighbour's messages. All are already known, so nothing changes.
    fn replayed_facts_change_nothing(&self) {
        let replayer = credentials(&self.ca, node_role("edge-1"));
        let relayed =
            self.runtime.block_on(attacker::fetch_relayed_facts(&replayer, self.stage.udp("edge-1/node-1")));
        let mut earlier = relayed.clone();
        earlier.delta.life -= 1;
        for member in ["edge-1/node-1", "edge-1/node-2"] {
            let replayed = [relayed.clone(), earlier.clone()].map(GossipMessage::Sealed);
            let messages: Vec<GossipMessage> = std::iter::repeat_n(replayed, 20).flatten().collect();
            let _open = self.runtime.block_on(attacker::gossip(&replayer, self.stage.udp(member), &messages));
            self.stage.assert_undisturbed(&self.tokens, "repeated facts");
        }
        // Facts are relayed only within a cluster, never to a hub.
        let text = "what only members of one cluster tell each other";
        let message = GossipMessage::Sealed(relayed);
        self.assert_refused("hub", "malformed", &format!("{}: gossip: {text}", replayer.identity()), || {
            self.runtime.block_on(attacker::gossip(
                &replayer,
                self.stage.udp("hub"),
                std::slice::from_ref(&message),
            ))
        });
    }

    fn floods_are_rate_limited(&self) {
        let flooder = credentials(&self.ca, node_role("edge-1"));
        let to = self.stage.udp("edge-1/node-2");
        let text = format!("{}: more probes than a member sends are dropped", flooder.identity());
        self.assert_refused("edge-1/node-2", "flood", &text, || {
            self.runtime.block_on(attacker::flood_of_probes(&flooder, to, 5_000))
        });
        let rumor = Rumor::Accused { member: MemberId(7), life: Default::default() };
        // 200 messages of 256 rumors each.
        let rumors = vec![GossipMessage::Rumors(vec![rumor; 256]); 200];
        let text = format!("{}: more rumors than a member has to tell are dropped", flooder.identity());
        self.assert_refused("edge-1/node-2", "flood", &text, || {
            self.runtime.block_on(attacker::gossip(&flooder, to, &rumors))
        });
    }

    fn api(&self) -> SocketAddr {
        let access = self.stage.fleet.access().unwrap();
        access.server.strip_prefix("https://").unwrap().parse().unwrap()
    }

    fn api_requires_a_token_with_the_right_role(&self) {
        let viewer = self.stage.run(&["token", "create", "--api", "viewer", "--name", "watcher"]).ok();
        let manifest = workspace("deploy/examples/media-streaming.yaml");
        let text = std::fs::read_to_string(&manifest).unwrap();
        let join = r#"{"scope":{"node":"edge-1"},"ttlSeconds":60}"#;
        let routes = [
            ("POST /api/v1/apps", text.as_str()),
            ("DELETE /api/v1/apps/default/media-streaming", ""),
            ("POST /api/v1/tokens", join),
            ("POST /api/v1/api-tokens", r#"{"name":"mine","role":"admin"}"#),
            ("POST /api/v1/faults/panic", r#"{"member":"hub","actor":"home","times":1}"#),
        ];
        // Each case: the token, the HTTP status, the error code in the body, and the reason in the metric.
        for (token, status, code, reason) in [
            (None, 401, "unauthenticated", "no-token"),
            (Some("codeco-api.admin.AAAA"), 401, "unauthenticated", "bad-token"),
            (Some(viewer.trim()), 403, "forbidden", "wrong-role"),
        ] {
            let metric = format!("codeco_api_refusals_total{{reason=\"{reason}\"}}");
            // The refusals of a known token are reported for each route.
            let text = if status == 403 { "wrong-role as watcher: POST /api/v1/apps" } else { reason };
            self.assert_counted("hub", &metric, ("RequestRefused", text), || {
                for (route, body) in routes {
                    let (actual_status, answer) = attacker::ask_api(&self.ca, self.api(), route, token, body);
                    assert_eq!(actual_status, status, "{route} {reason}: {answer}");
                    assert!(answer.contains(code) && answer.contains("\"next\""), "{route}: {answer}");
                }
            });
        }
        let (read_status, _) =
            attacker::ask_api(&self.ca, self.api(), "GET /api/v1/apps", Some(viewer.trim()), "");
        assert_eq!(read_status, 200, "a viewer may read");

        self.stage.run_with(&["context", "add", "watcher"], &viewer).ok();
        self.stage.run(&["get", "apps"]).ok();
        for refused in [
            &["apply", "-f", manifest.to_str().unwrap()][..],
            &["delete", "app/media-streaming"],
            &["token", "create", "--cluster", "edge-1"],
            &["token", "create", "--api", "admin", "--name", "mine"],
        ] {
            let stderr = self.stage.run(refused).failed_with_exit_code(4);
            assert!(stderr.contains("token \"watcher\" is of role viewer, this needs "), "{stderr}");
            assert!(stderr.contains("next: "), "{stderr}");
        }
        self.stage.run(&["context", "use", "admin"]).ok();
        self.stage.assert_undisturbed(&self.tokens, "the API");
    }

    fn join_token(&self, cluster: &str, ttl: &str) -> JoinToken {
        let output = self.stage.run(&["token", "create", "--cluster", cluster, "--ttl", ttl]).ok();
        output.trim().parse().unwrap()
    }

    fn short_lived_token(&self) -> JoinToken {
        self.join_token("edge-1", "10s")
    }

    fn join_tokens_work_once_and_expire(&self, expiring: &JoinToken) {
        let requested_name =
            format!("spiffe://{}/cluster/edge-1/node/{}", self.ca.trust_domain(), MemberId::random());
        let to = self.stage.udp("hub");
        let join =
            |token: &JoinToken| self.runtime.block_on(attacker::join(&self.ca, to, token, &requested_name));
        let refused = |token: &JoinToken, reason: &str| {
            self.assert_refused("hub", reason, "", || drop(join(token).unwrap_err()));
        };
        let used = self.join_token("edge-1", "1h");
        join(&used).unwrap();
        refused(&used, "token_used");

        let other = self.join_token("edge-1", "1h");
        let mixed = JoinToken { secret: used.secret.clone(), ..other.clone() };
        refused(&mixed, "token_wrong_secret");
        join(&other).expect("a wrong secret does not use up the token");

        until("the token to expire", || {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
            let left = Duration::from_millis(expiring.expires.0).saturating_sub(now);
            if left.is_zero() { Ok(()) } else { Err(format!("{left:?} left")) }
        });
        refused(expiring, "token_expired");
    }
}
