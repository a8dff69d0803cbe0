//! The parcels that a member needs: as a home, as a voter with the cluster's mandates, and as a node with copies.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::election::elector::Elector;
use codeco_placement::election::electorate::Electorate;
use codeco_placement::home::{ChangeMark, Home};
use codeco_placement::ledger::Ledger;
use codeco_protocol::election::Position;
use codeco_protocol::ids::{AppName, AppUid, Identity, MemberId, Namespace, ReplicaId};
use codeco_protocol::objects::{Digest, ObjectName, Parcel};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::WorkloadSpec;
use serde_json::Value;

/// Time for which a former voter keeps the parcels of the mandates. Its successor may not have them yet.
pub(super) const FORMER_VOTER_KEEPS: Micros = Micros::from_secs(60);

/// A parcel as one application claims it. A specification can name any digest, so only the claim of the parcel's
/// owner gives a right to it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Claim {
    pub(super) digest: Digest,
    pub(super) namespace: Namespace,
    pub(super) app: AppName,
}

impl Claim {
    /// Returns the owner's claim.
    pub(super) fn of(parcel: &Parcel) -> Self {
        let (namespace, app) = parcel.owner();
        Self { digest: parcel.digest(), namespace, app }
    }

    /// Returns `true` if `spec` makes this claim.
    pub(super) fn is_of(&self, spec: &WorkloadSpec) -> bool {
        spec.namespace == self.namespace
            && spec.app == self.app
            && spec.carried().iter().any(|carried| carried.digest == self.digest)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Want {
    object: ObjectName,
    /// The homes of the mandates or copies that name it.
    homes: BTreeSet<MemberId>,
}

/// The parcels that some specifications name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Wants(BTreeMap<Claim, Want>);

impl Wants {
    pub(super) fn add(&mut self, spec: &WorkloadSpec, home: MemberId) {
        for carried in spec.carried() {
            let claim =
                Claim { digest: carried.digest, namespace: spec.namespace.clone(), app: spec.app.clone() };
            let want = self.0.entry(claim).or_insert(Want { object: carried.object, homes: BTreeSet::new() });
            want.homes.insert(home);
        }
    }
}

/// The parcels of one of the home's applications.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct AppNeeds {
    current: Wants,
    /// Those of all revisions in the history. They are not fetched, because no cluster need have them.
    revisions: BTreeSet<Digest>,
}

impl AppNeeds {
    /// Returns `None` for an application without parcels, and for one that is deleted: it starts no more copies.
    fn of(home: &Home, uid: AppUid) -> Option<Self> {
        let app = home.app(uid).filter(|app| !app.deleting)?;
        let mut needs = Self::default();
        for service in app.spec.services.iter().chain(app.last_good_versions()) {
            needs.current.add(&service.spec, app.epoch.owner);
        }
        needs.revisions.extend(needs.current.0.keys().map(|claim| claim.digest));
        needs.revisions.extend(home.versions(uid).flat_map(|(_, manifest)| pinned_digests(manifest)));
        if app.retired {
            needs.current = Wants::default();
        }
        (!needs.revisions.is_empty()).then_some(needs)
    }
}

/// Returns the digests under `spec.contents` of a manifest in JSON.
pub(super) fn pinned_digests(manifest: &[u8]) -> Vec<Digest> {
    // Most manifests have none, and are not worth parsing.
    let text = std::str::from_utf8(manifest).ok().filter(|text| text.contains("\"contents\""));
    let manifest: Value = text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let contents = manifest["spec"]["contents"].as_array().into_iter().flatten();
    contents.filter_map(|content| content["digest"].as_str()?.parse().ok()).collect()
}

/// The effect of an input on the needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    None,
    Some,
}

impl Change {
    fn when(has_changed: bool) -> Self {
        if has_changed { Self::Some } else { Self::None }
    }
}

/// A member's part in its cluster's electorate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Seat {
    #[default]
    Votes,
    /// It has been no voter since this time.
    Left(BootTime),
    /// That was long ago, and its mandates are out of date.
    None,
}

/// The needs of one member. Each part is `None` until its core has started.
#[derive(Debug, Default)]
pub(super) struct Needs {
    apps: Option<BTreeMap<AppUid, AppNeeds>>,
    mandates: Option<Wants>,
    copies: Option<Wants>,
    home_mark: Option<ChangeMark>,
    /// The last of the lead's records when `mandates` was read.
    position: Option<Position>,
    /// The electorate in this member's own journal.
    electorate: Option<Electorate>,
    voters: BTreeSet<MemberId>,
    seat: Seat,
}

impl Needs {
    pub(super) fn follow_home(&mut self, home: &Home) -> Change {
        let changed = self.home_mark.replace(home.change_mark()).and_then(|mark| home.changed_since(mark));
        let (Some(apps), Some(changed)) = (&mut self.apps, changed) else {
            let all = home.apps().filter_map(|(uid, _)| Some((uid, AppNeeds::of(home, uid)?)));
            self.apps = Some(all.collect());
            return Change::Some;
        };
        let mut has_changed = false;
        for uid in changed {
            let needs = AppNeeds::of(home, uid);
            has_changed |= apps.get(&uid) != needs.as_ref();
            match needs {
                Some(needs) => apps.insert(uid, needs),
                None => apps.remove(&uid),
            };
        }
        Change::when(has_changed)
    }

    /// Follows the lead's records, which every voter stores.
    pub(super) fn follow_elector(&mut self, elector: &Elector) -> Change {
        let is_same_record = self.position.replace(elector.last()) == Some(elector.last());
        if is_same_record && self.electorate.as_ref() == elector.electorate() {
            return Change::None;
        }
        let mut wants = Wants::default();
        let mut previous = None;
        for (replica, mandate) in elector.lead().mandates() {
            // The replicas of a service follow each other, and those of one version name the same parcels.
            let spec = &mandate.spec;
            let version = Some((
                replica.app,
                &replica.service,
                spec.generation,
                spec.in_place_version(),
                mandate.home.owner,
            ));
            if std::mem::replace(&mut previous, version) != version {
                wants.add(spec, mandate.home.owner);
            }
        }
        self.set_mandates(wants, elector.electorate())
    }

    pub(super) fn set_mandates(&mut self, wants: Wants, electorate: Option<&Electorate>) -> Change {
        let have_other_voters = !wants.0.is_empty() && self.electorate.as_ref() != electorate;
        let change = Change::when(have_other_voters || self.mandates.as_ref() != Some(&wants));
        self.mandates = Some(wants);
        self.electorate = electorate.cloned();
        change
    }

    /// Returns `true` unless it is certain that the `changed` copies have named no parcels, and name none now.
    pub(super) fn may_lag_behind(&self, ledger: &Ledger, changed: &[&ReplicaId]) -> bool {
        let Some(wants) = &self.copies else { return true };
        changed.iter().any(|replica| {
            let spec = ledger.entry(replica).and_then(|entry| entry.spec.as_ref());
            !wants.0.is_empty() || spec.is_some_and(|spec| !spec.carried().is_empty())
        })
    }

    pub(super) fn follow_ledger(&mut self, ledger: &Ledger) -> Change {
        let mut wants = Wants::default();
        for (_, entry) in ledger.entries() {
            if let (Some((token, _)), Some(spec)) = (entry.slot.held, &entry.spec) {
                wants.add(spec, token.epoch.owner);
            }
        }
        self.set_copies(wants)
    }

    pub(super) fn set_copies(&mut self, wants: Wants) -> Change {
        let change = Change::when(self.copies.as_ref() != Some(&wants));
        self.copies = Some(wants);
        change
    }

    /// Decides if the member `own` still votes. One that was away when it was replaced never gets that record, so
    /// the electorate that the lead has `published` counts if it is newer.
    pub(super) fn judge_seat(&mut self, now: BootTime, own: MemberId, published: Option<&Electorate>) {
        let known = published.into_iter().chain(&self.electorate);
        let newest = known.max_by_key(|electorate| electorate.version());
        self.voters =
            newest.into_iter().flat_map(Electorate::voters).map(|(voter, _)| voter.member).collect();
        self.seat = match self.seat {
            _ if self.voters.contains(&own) => Seat::Votes,
            Seat::Votes => Seat::Left(now),
            Seat::Left(since) if now.since(since) < FORMER_VOTER_KEEPS => Seat::Left(since),
            Seat::Left(_) | Seat::None => Seat::None,
        };
    }

    /// Returns the time at which [`Self::judge_seat`] is due without any change.
    pub(super) fn next_judgement(&self) -> Option<BootTime> {
        match self.seat {
            Seat::Left(since) if self.depends_on_seat() => Some(since + FORMER_VOTER_KEEPS),
            _ => None,
        }
    }

    /// Returns `true` if a change of the voters can change the needs.
    pub(super) fn depends_on_seat(&self) -> bool {
        self.kept_mandates().is_some_and(|wants| !wants.0.is_empty())
    }

    fn kept_mandates(&self) -> Option<&Wants> {
        self.mandates.as_ref().filter(|_| self.seat != Seat::None)
    }

    fn all_apps(&self) -> impl Iterator<Item = &AppNeeds> {
        self.apps.iter().flat_map(BTreeMap::values)
    }

    /// Returns the parcels to keep, or `None` while a core of the member `own` has not started.
    pub(super) fn kept(&self, own: &Identity) -> Option<BTreeSet<Digest>> {
        let is_known =
            self.apps.is_some() && (own.is_hub() || (self.mandates.is_some() && self.copies.is_some()));
        let of_node = self.kept_mandates().into_iter().chain(&self.copies).flat_map(|wants| wants.0.keys());
        let of_home = self.all_apps().flat_map(|app| app.revisions.iter().copied());
        is_known.then(|| of_node.map(|claim| claim.digest).chain(of_home).collect())
    }

    /// Returns the parcels to fetch, given those that are `held`.
    pub(super) fn missing(&self, held: &BTreeSet<Digest>) -> BTreeMap<Claim, ObjectName> {
        let mandates = self.mandates.iter().filter(|_| self.seat == Seat::Votes);
        let all = mandates.chain(&self.copies).chain(self.all_apps().map(|app| &app.current));
        let missing = all.flat_map(|wants| &wants.0).filter(|(claim, _)| !held.contains(&claim.digest));
        missing.map(|(claim, want)| (claim.clone(), want.object.clone())).collect()
    }

    /// Returns `true` if a revision of one of the home's applications names the parcel.
    pub(super) fn is_of_home(&self, claim: &Claim) -> bool {
        self.all_apps().any(|app| app.revisions.contains(&claim.digest))
    }

    /// Returns the homes of the mandates that make the claim, or `None` if no mandate does.
    pub(super) fn homes_of_mandates(&self, claim: &Claim) -> Option<&BTreeSet<MemberId>> {
        self.kept_mandates()?.0.get(claim).map(|want| &want.homes)
    }

    /// Returns the homes under which the copies that make the claim were placed, or `None` if no copy does.
    pub(super) fn homes_of_copies(&self, claim: &Claim) -> Option<&BTreeSet<MemberId>> {
        self.copies.as_ref()?.0.get(claim).map(|want| &want.homes)
    }

    /// Returns the voters, as of the last [`Self::judge_seat`].
    pub(super) fn voters(&self) -> &BTreeSet<MemberId> {
        &self.voters
    }
}
