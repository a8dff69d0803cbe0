//! The actor `sharing`: a node sends its profiles to its lead, and a lead to the hubs and to one deputy. Each
//! answer brings the profiles that the sender lacks. An agent that knows no service sets no timer and sends nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::{GridTimer, boot_now, wall_now};
use codeco_fabric::cores::shell::ask;
use codeco_fabric::peers::LinksObserver as _;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_learning::usage::{Book, Outbox, Pace, Reader, Revision, Round};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, WallTime};
use codeco_protocol::usage::{ProfileBatch, ServiceKey};
use codeco_transport::PeerConnection;
use futures::future::join_all;

use super::exchange::share;
use super::learner::Learner;
use crate::swm::{AgentWatcher, ElectorRef, Swm};

/// The time for which changes are collected.
const COLLECT_FOR: Duration = Duration::from_millis(250);
/// Batches for one reader after which the actor looks whether the readers have changed.
const BATCHES_IN_A_ROW_MAX: usize = 8;

pub(super) fn child(pace: Pace, member: &Arc<Member>, swm: &Swm) -> ChildSpec {
    let fresh = Sharing {
        pace,
        member: Arc::clone(member),
        learner: Learner::of(member),
        watcher: Arc::clone(&swm.watcher),
        elector: swm.elector.clone(),
        outboxes: BTreeMap::new(),
        mandated: BTreeSet::new(),
        mandated_at: None,
    };
    loop_child("sharing", move || fresh.clone().run())
}

/// One life of a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Addressee {
    id: MemberId,
    started: Option<WallTime>,
    reader: Reader,
    /// True if it gets only wishes. Once the cluster opens, it is a new reader and gets all profiles.
    is_kept_out: bool,
}

#[derive(Clone)]
struct Sharing {
    pace: Pace,
    member: Arc<Member>,
    learner: Arc<Learner>,
    watcher: Arc<AgentWatcher>,
    elector: ElectorRef,
    outboxes: BTreeMap<Addressee, Outbox>,
    /// The services of the cluster, while this node leads it.
    mandated: BTreeSet<ServiceKey>,
    /// The book's news and the learner's count of arrivals when `mandated` was read.
    mandated_at: Option<(Revision, u64)>,
}

impl Sharing {
    async fn run(mut self) {
        let timer = GridTimer::default();
        let mut changes = self.learner.subscribe();
        let mut fleet = self.member.shared_state.subscribe_fleet_changes();
        let mut links = self.member.shared_state.subscribe_link_changes();
        let mut regular: Option<BootTime> = None;
        loop {
            for trigger in [&mut changes, &mut fleet, &mut links] {
                trigger.mark_unchanged();
            }
            let is_regular = regular.take_if(|regular| *regular <= boot_now()).is_some();
            self.fill(if is_regular { Round::Regular } else { Round::News }).await;
            let retry = self.send().await;
            let is_idle = self.is_idle();
            regular = regular.or_else(|| (!is_idle).then(|| GridTimer::next(self.pace.share())));
            let wish = self.outboxes.values().filter_map(Outbox::next_wish).min();
            tokio::select! {
                biased;
                () = timer.until(regular.into_iter().chain(retry).chain(wish).min()) => continue,
                Ok(()) = changes.changed() => {}
                Ok(()) = fleet.changed() => {}
                Ok(()) = links.changed() => {}
            }
            if !is_idle || self.is_leading() {
                tokio::time::sleep(COLLECT_FOR).await;
            }
        }
    }

    fn is_leading(&self) -> bool {
        self.watcher.lead() == Some(self.member.shared_state.own.id)
    }

    fn is_idle(&self) -> bool {
        self.learner.read(Book::is_empty).unwrap_or(true)
            && self.mandated.is_empty()
            && self.learner.running().is_empty()
    }

    fn addressees(&self) -> BTreeSet<Addressee> {
        let shared_state = &self.member.shared_state;
        let Some(lead) = self.watcher.lead() else { return BTreeSet::new() };
        let is_leading = lead == shared_state.own.id;
        let is_closed = shared_state.privacy().is_closed();
        let links = shared_state.links();
        let is_neighbour = |link: &PeerConnection| link.identity().cluster() == shared_state.own.cluster();
        let deputy = || links.iter().find(|(_, link)| is_neighbour(&link.connection)).map(|(id, _)| *id);
        let other =
            if is_leading { deputy().map(|id| (id, Reader::Deputy)) } else { Some((lead, Reader::Lead)) };
        shared_state.with_views(|views| {
            let mut readers = Vec::from_iter(other);
            if is_leading {
                let hubs = views.iter().filter(|view| view.identity.is_hub());
                readers.extend(hubs.map(|view| (view.identity.id, Reader::Hub)));
            }
            let started = |id| Some(views.get(id)?.member()?.started);
            let addressee = |(id, reader)| Addressee {
                id,
                started: started(id),
                reader,
                is_kept_out: is_closed && reader == Reader::Hub,
            };
            readers.into_iter().map(addressee).collect()
        })
    }

    async fn fill(&mut self, round: Round) {
        let addressees = self.addressees();
        self.outboxes.retain(|addressee, _| addressees.contains(addressee));
        if addressees.iter().any(|addressee| addressee.reader == Reader::Hub) {
            self.update_mandated(round).await;
        } else {
            self.mandated.clear();
            self.mandated_at = None;
        }
        let running = self.learner.running();
        for addressee in addressees {
            let outbox = self.outboxes.entry(addressee).or_insert_with(|| Outbox::new(addressee.reader));
            let services = if addressee.reader == Reader::Hub { &self.mandated } else { &running };
            self.learner.read(|book| outbox.fill(boot_now(), wall_now(), book, services, round));
        }
    }

    /// Reads the lead's mandates. That takes time in a large cluster, so it waits for a sign of a new service.
    async fn update_mandated(&mut self, round: Round) {
        let news = self.learner.read(Book::news).map(|news| (news, self.learner.arrivals()));
        if round == Round::News && self.mandated_at == news {
            return;
        }
        let services = ask(&self.elector, |elector, _, _| {
            let lead = elector.elected_lead()?;
            let keys =
                lead.mandates().map(|(replica, mandate)| ServiceKey::of(&mandate.spec, &replica.service));
            Some(keys.collect::<BTreeSet<_>>())
        });
        if let Ok(Some(services)) = services.await {
            self.mandated = services;
            self.mandated_at = news;
        }
    }

    /// Sends what is due to the readers that are connected. Returns the time at which more is due.
    async fn send(&mut self) -> Option<BootTime> {
        let member = &self.member;
        let learner = &self.learner;
        let connected = self.outboxes.iter_mut().filter_map(|(addressee, outbox)| {
            let link = member.shared_state.link(addressee.id)?;
            Some(send_to(member, learner, link, outbox))
        });
        let sending: Vec<_> = connected.collect();
        join_all(sending).await.into_iter().flatten().min()
    }
}

async fn send_to(
    member: &Member,
    learner: &Learner,
    link: Arc<PeerConnection>,
    outbox: &mut Outbox,
) -> Option<BootTime> {
    for _ in 0..BATCHES_IN_A_ROW_MAX {
        if outbox.due()? > boot_now() {
            break;
        }
        let batch = learner.read(|book| outbox.next_batch(book, wall_now()))?;
        let wishes;
        let sent = if member.shared_state.is_closed_to(link.identity()) {
            wishes = ProfileBatch { wanted: batch.wanted.clone(), ..ProfileBatch::default() };
            &wishes
        } else {
            &batch
        };
        if sent.wanted.is_empty() && sent.profiles.is_empty() {
            outbox.on_taken();
            continue;
        }
        match share(&link, sent).await {
            Ok(answer) => {
                outbox.on_taken();
                learner.join(member, &member.shared_state.name_of(link.identity().id), &answer.profiles);
            }
            Err(error) => {
                tracing::debug!(peer = %link.identity(), %error, "usage profiles are sent again later");
                outbox.on_failure(batch, boot_now());
            }
        }
    }
    outbox.due()
}
