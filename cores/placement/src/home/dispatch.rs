//! Hands each input, and each message of a lead, to the step that deals with it.

use codeco_protocol::ids::{ClusterName, MemberId};
use codeco_protocol::messages::{ControlMessage, LastRejection, WaitsFor};
use codeco_protocol::sources::WithoutSource;
use codeco_protocol::units::BootTime;

use super::mandates::AcceptedReport;
use super::unknown_mandates::ReportedMandate;
use super::{Home, HomeInput, HomeOutput};

impl Home {
    /// Feeds one input. Outputs are appended to `out`.
    pub fn handle(&mut self, now: BootTime, input: HomeInput, out: &mut Vec<HomeOutput>) {
        self.handle_all(now, vec![input], out);
    }

    pub(super) fn handle_input(&mut self, now: BootTime, input: HomeInput, out: &mut Vec<HomeOutput>) {
        match input {
            HomeInput::Clusters(list) => {
                self.handle_clusters(now, list);
                self.note_founded(out);
            }
            HomeInput::Message { from, cluster, message } => {
                self.handle_message(now, from, &cluster, message, out);
            }
            HomeInput::Nodes(nodes) => self.set_nodes(nodes),
            HomeInput::Sources(sources) => self.set_sources(now, sources),
            HomeInput::Keepers(members) => self.handle_keepers(now, members),
            HomeInput::Peers(others) => {
                self.handle_peers(now, others, out);
                self.resolve_name_conflicts(now, out);
            }
            HomeInput::PeerChanges(changes) => {
                self.handle_peer_changes(now, changes, out);
                self.resolve_name_conflicts(now, out);
            }
            HomeInput::Backup { from, message } => self.handle_backup_message(now, from, message, out),
            HomeInput::Wall(wall) => self.wall.set(now, wall),
            HomeInput::Tick => {}
        }
    }

    fn handle_message(
        &mut self,
        now: BootTime,
        from: MemberId,
        cluster: &ClusterName,
        message: ControlMessage,
        out: &mut Vec<HomeOutput>,
    ) {
        use ControlMessage as M;
        if let Some(contact) = self.contacts.get_mut(cluster) {
            contact.on_message(now);
        }
        let (message, fields) = message.into_parts();
        self.note_returned_run(cluster, &message, &fields, out);
        // Each message counts only if its sender is the lead of the term that it names.
        match message {
            M::Bid { request, term, lines, .. } if term.owner == from => {
                self.handle_bid(request, cluster, lines, &fields);
            }
            M::Accepted { term, mandate, replica, generation, node, token, run, leaving, number, uplink }
                if term.owner == from =>
            {
                self.learn_mandate(
                    &ReportedMandate { cluster, term, epoch: token.epoch, mandate, replica: &replica },
                    out,
                );
                let accepted = (generation, node, token);
                // A confirmation that cannot be read is none, so the home keeps asking for it.
                let rollback = fields.get().unwrap_or_default();
                let waits_for = WaitsFor::find(&fields);
                let report = AcceptedReport {
                    accepted,
                    run,
                    leaving,
                    order: (term, number),
                    uplink,
                    rollback,
                    waits_for,
                    rejection: LastRejection::find(&fields),
                    without_source: WithoutSource::find(&fields),
                    range: fields.get().unwrap_or_default(),
                    in_place: fields.get().unwrap_or_default(),
                    in_place_digest: fields.get().unwrap_or_default(),
                };
                self.handle_accepted(now, cluster, mandate, &replica, report, out);
                self.recall_if_serving_another(cluster, mandate, &replica, &fields, out);
            }
            M::Declined { term, mandate, replica, reason, .. } if term.owner == from => {
                self.handle_handed_back(now, cluster, term, mandate, &replica, (Some(reason), None), out);
            }
            M::Returned { term, mandate, replica, .. } if term.owner == from => {
                self.handle_handed_back(now, cluster, term, mandate, &replica, (None, None), out);
            }
            M::HandedBack { term, mandate, replica, declined, checkpoint, .. } if term.owner == from => {
                let details = (declined, Some(checkpoint));
                self.handle_handed_back(now, cluster, term, mandate, &replica, details, out);
            }
            M::Holds { term, epoch, replica, .. } if term.owner == from && epoch.owner != self.config.id => {
                if let Some(app) = self.apps.get_mut(&replica.app) {
                    app.note_other_home(cluster, epoch);
                }
            }
            M::Holds { term, epoch, mandate, replica } if term.owner == from => {
                let holding = ReportedMandate { cluster, term, epoch, mandate, replica: &replica };
                self.learn_mandate(&holding, out);
                self.recall_if_void(&holding, out);
                self.name_successor(&holding, out);
                self.poll_if_unheard(now, &holding);
            }
            M::Watch { nonce, term, allowance } if term.owner == from => {
                self.handle_watch(now, from, cluster, (nonce, term, allowance), out);
            }
            M::LeadIs { term, .. } if term.owner == from => {
                if let Some(facts) = self.clusters.get_mut(cluster)
                    && facts.term < term
                {
                    facts.term = term;
                    facts.lead = from;
                    self.poll_cluster(now, cluster);
                    self.wake_unkept();
                }
            }
            _ => {}
        }
    }
}
