//! The persisted state of a fleet's members, read from temporary clones of their journal files. Replicas are
//! keyed by `APP-UID/SERVICE-INDEX`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use codeco_fabric::cores::shell::WRITER;
use codeco_fabric::journal::Journal;
use codeco_node_agent::guard::replica_label;
use codeco_placement::election::elector::{ElectionRecord, RecoveredJournal};
use codeco_placement::election::voter::Position;
use codeco_placement::home::{Home, HomeConfig, HomeRecord};
use codeco_placement::lead::LeadRecord;
use codeco_placement::ledger::{Ledger, LedgerConfig, LedgerRecord};
use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::ids::{Incarnation, MemberId, NodeName, ReplicaId};
use codeco_protocol::messages::HeldPhase;
use codeco_protocol::token::{Epoch, MandateId, Token};
use codeco_protocol::wire::WireMessage;

use crate::TestError;

/// A node's commitment to run a replica under a fencing token.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Promise {
    /// `APP-UID/SERVICE-INDEX`.
    pub replica: String,
    /// The fencing token.
    pub token: Token,
}

/// The contents of a node's ledger journal.
#[derive(Debug, Clone)]
pub struct LedgerJournal {
    /// Cluster of the node.
    pub cluster: String,
    /// The id with which the node's guard marks its processes; empty until the guard has first run.
    pub guard_id: String,
    /// All records.
    pub records: Vec<LedgerRecord>,
    /// The replicas that the node holds, as the product's own recovery code computes them.
    pub held: BTreeMap<String, (Token, HeldPhase)>,
}

/// The merged journals of all homes: the wanted replicas.
#[derive(Debug, Clone, Default)]
pub struct HomeJournals {
    /// By replica: the home's epoch, and the mandate with the cluster that holds it.
    pub replicas: BTreeMap<String, (Epoch, Option<(MandateId, String)>)>,
    /// Number of mandates that are being recalled.
    pub recalling: usize,
    /// By replica: the number of keepers whose backup contains a mandate for it.
    pub backups: BTreeMap<String, usize>,
}

/// The journals of all members.
#[derive(Debug, Clone)]
pub struct FleetJournals {
    /// By node, `CLUSTER-NODE`.
    pub ledgers: BTreeMap<String, LedgerJournal>,
    /// By cluster: the mandates that its lead holds.
    pub leads: BTreeMap<String, BTreeMap<String, (Epoch, MandateId)>>,
    /// The desired state at all homes: the hub, and every agent that was given an application.
    pub home: HomeJournals,
}

impl LedgerJournal {
    /// Reads the journal in the state folder of a node of `cluster`.
    ///
    /// # Errors
    /// [`TestError`]: the journal is corrupt.
    pub fn read(folder: &Path, cluster: String) -> Result<Self, TestError> {
        read_ledger(folder, cluster)
    }

    /// All promises ever committed.
    #[must_use]
    pub fn committed(&self) -> BTreeSet<Promise> {
        let pick = |record: &LedgerRecord| match record {
            LedgerRecord::Committed { replica, token, .. } => Some(promise(replica, *token)),
            _ => None,
        };
        self.records.iter().filter_map(pick).collect()
    }

    /// All promises ever closed.
    #[must_use]
    pub fn closed(&self) -> BTreeSet<Promise> {
        let pick = |record: &LedgerRecord| match record {
            LedgerRecord::Closed { replica, token } => Some(promise(replica, *token)),
            _ => None,
        };
        self.records.iter().filter_map(pick).collect()
    }
}

pub(crate) fn promise(replica: &ReplicaId, token: Token) -> Promise {
    Promise { replica: replica_label(replica), token }
}

impl FleetJournals {
    /// Reads the journals of the fleet in the folder `state`. The members may keep writing meanwhile.
    ///
    /// # Errors
    /// [`TestError`]: a journal is missing or corrupt.
    pub fn read(state: &Path) -> Result<Self, TestError> {
        let (mut ledgers, mut leads) = (BTreeMap::new(), BTreeMap::new());
        let mut homes = HomeJournals::default();
        // A hub that lost its disk has no journal until it has something to record.
        let hub = state.join("hub").join("home.journal");
        if hub.exists() {
            merge_home(&read_clone(&hub)?, &mut homes);
        }
        let mut latest_positions: BTreeMap<String, Position> = BTreeMap::new();
        let agents = state.join("agents");
        for entry in fs::read_dir(&agents).map_err(TestError::file(&agents))? {
            let folder = entry.map_err(TestError::file(&agents))?.path();
            let name = folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let cluster = name.rsplit_once("-node-").map_or(name.as_str(), |(cluster, _)| cluster).to_owned();
            let election = folder.join("election.journal");
            if election.exists() {
                let records: Vec<ElectionRecord> = read_clone(&election)?;
                let recovered = RecoveredJournal::read(&records)
                    .map_err(|e| TestError::Accounts(vec![format!("{name}: {e}")]))?;
                // The member with the latest log position is or was the lead.
                let latest = latest_positions.entry(cluster.clone()).or_default();
                if recovered.last >= *latest {
                    *latest = recovered.last;
                    leads.insert(cluster.clone(), lead_mandates(&recovered.records));
                }
            }
            let home = folder.join("home.journal");
            if home.exists() {
                merge_home(&read_clone(&home)?, &mut homes);
            }
            ledgers.insert(name, read_ledger(&folder, cluster)?);
        }
        Ok(Self { ledgers, leads, home: homes })
    }

    /// Returns the name and ledger of the node whose guard has this id.
    #[must_use]
    pub fn node_of(&self, guard_id: &str) -> Option<(&str, &LedgerJournal)> {
        self.ledgers
            .iter()
            .find(|(_, ledger)| ledger.guard_id == guard_id)
            .map(|(name, ledger)| (name.as_str(), ledger))
    }
}

/// Reads a clone of a journal file, because opening a journal truncates a torn tail.
fn read_clone<R: WireMessage>(path: &Path) -> Result<Vec<R>, TestError> {
    let folder = tempfile::tempdir().map_err(TestError::file(path))?;
    let clone = folder.path().join("journal");
    fs::copy(path, &clone).map_err(TestError::file(path))?;
    Ok(Journal::open(&clone, WRITER)?.records)
}

fn read_ledger(folder: &Path, cluster: String) -> Result<LedgerJournal, TestError> {
    let path = folder.join("ledger.journal");
    let records: Vec<LedgerRecord> = if path.exists() { read_clone(&path)? } else { Vec::new() };
    let name = NodeName::new("books").map_err(|e| TestError::Accounts(vec![e.to_string()]))?;
    // Only the recovered promises are used, so the configuration consists of placeholders.
    let config = LedgerConfig {
        id: MemberId(0),
        name,
        labels: Vec::new(),
        power: None,
        traits: Default::default(),
        lease: LeaseConfig::default(),
        failover: None,
        first_nonce: 0,
    };
    let (ledger, _) = Ledger::recover(config, &records, Incarnation(0));
    let held = ledger.held_briefs().into_iter();
    let held = held.map(|brief| (replica_label(&brief.replica), (brief.token, brief.phase))).collect();
    let guard_id = fs::read_to_string(folder.join("guard").join("guard.id")).unwrap_or_default();
    Ok(LedgerJournal { cluster, guard_id: guard_id.trim().to_owned(), records, held })
}

/// Replays a lead's records and returns the mandates that it still holds, by replica.
fn lead_mandates(records: &[LeadRecord]) -> BTreeMap<String, (Epoch, MandateId)> {
    let mut mandates = BTreeMap::new();
    for record in records {
        match record {
            LeadRecord::Mandated { replica, epoch, mandate, .. } => {
                mandates.insert(replica_label(replica), (*epoch, *mandate));
            }
            LeadRecord::HandedBack { replica, mandate, .. } => {
                let label = replica_label(replica);
                if mandates.get(&label).is_some_and(|(_, held)| held == mandate) {
                    mandates.remove(&label);
                }
            }
            _ => {}
        }
    }
    mandates
}

/// Adds one home's wanted replicas and its backups to `homes`. If two homes claim an application, the later
/// epoch wins.
fn merge_home(records: &[HomeRecord], homes: &mut HomeJournals) {
    // The member id and the seed are placeholders.
    let home = Home::recover(HomeConfig::new(MemberId(0), 0), records);
    for (uid, app) in home.backups().filter_map(|(uid, backup)| Some((uid, backup.app(uid)?))) {
        for ((service, index), _) in app.replicas.iter().filter(|(_, entry)| entry.mandate.is_some()) {
            let replica = ReplicaId { app: uid, service: service.clone(), index: *index };
            *homes.backups.entry(replica_label(&replica)).or_default() += 1;
        }
    }
    for (uid, app) in home.apps() {
        for ((service, index), entry) in &app.replicas {
            let replica = ReplicaId { app: uid, service: service.clone(), index: *index };
            let mandate = entry.mandate.as_ref();
            if !app.wants(service, *index) || mandate.is_some_and(|mandate| mandate.recalling) {
                // An unwanted replica keeps an entry, so that its last mandate number is never reused.
                homes.recalling += usize::from(mandate.is_some());
                continue;
            }
            let mandate = mandate.map(|mandate| (mandate.id, mandate.cluster.to_string()));
            let label = replica_label(&replica);
            // Keep this home's entry, unless one with a later epoch is already known.
            if homes.replicas.get(&label).is_none_or(|(epoch, _)| *epoch <= app.epoch) {
                homes.replicas.insert(label, (app.epoch, mandate));
            }
        }
    }
}
