//! Rounds among sites in one process, for tests, fuzzing and benchmarks. Every message is encoded and decoded.

use std::collections::BTreeMap;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use codeco_learning::forecaster::Forecaster;
use codeco_learning::job::Job;
use codeco_protocol::ids::{ClusterName, MemberId};

use crate::secure::hash;
use crate::{Answer, Call, Notary, Outcome, Round, Site, Terms};

/// Bytes that stand for the certificates of a node and its cluster, so that messages have about their real size.
const CERTIFICATES_LEN: usize = 1_000;

/// A notary whose keys follow from the names of the clusters. They protect nothing.
#[derive(Debug, Clone)]
pub struct StandIn(pub ClusterName);

fn key_pair(cluster: &ClusterName) -> Option<Ed25519KeyPair> {
    Ed25519KeyPair::from_seed_unchecked(&hash(&[cluster.as_str().as_bytes()])).ok()
}

impl Notary for StandIn {
    fn chain(&self) -> Vec<Vec<u8>> {
        vec![self.0.as_str().as_bytes().to_vec(), vec![0; CERTIFICATES_LEN]]
    }

    fn sign(&self, text: &[u8]) -> Option<Vec<u8>> {
        Some(key_pair(&self.0)?.sign(text).as_ref().to_vec())
    }

    fn key_of(&self, chain: &[Vec<u8>]) -> Option<(ClusterName, Vec<u8>)> {
        let cluster = ClusterName::new(std::str::from_utf8(chain.first()?).ok()?).ok()?;
        let key = key_pair(&cluster)?.public_key().as_ref().to_vec();
        Some((cluster, key))
    }
}

/// The world around the sites of a rehearsal.
pub trait Stage {
    /// Runs a site's job.
    fn train(&mut self, site: &ClusterName, job: Job) -> Option<Forecaster>;

    /// Returns `false` if the call does not reach the site.
    fn delivers(&mut self, _site: &ClusterName, _call: &Call) -> bool {
        true
    }

    /// Returns the answer as it reaches the summer.
    fn returns(&mut self, _site: &ClusterName, answer: Answer) -> Option<Answer> {
        Some(answer)
    }
}

/// Runs the jobs that a site has.
pub fn run_jobs(name: &ClusterName, site: &mut Site, stage: &mut dyn Stage) {
    while let Some((id, job)) = site.poll_job() {
        site.handle_trained(id, stage.train(name, job));
    }
}

/// Runs a round among `invited` in the load step `step`. Returns its outcome, and the bytes of all its messages.
pub fn rehearse(
    step: u64,
    terms: Terms,
    invited: &[ClusterName],
    sites: &mut BTreeMap<ClusterName, Site>,
    stage: &mut dyn Stage,
) -> Option<(Outcome, usize)> {
    let notary = StandIn(invited.first()?.clone());
    let mut round = Round::new(terms, invited.to_vec());
    let mut bytes = 0;
    loop {
        if let Some(outcome) = round.outcome() {
            return Some((outcome, bytes));
        }
        let mut answers = BTreeMap::new();
        for (name, call) in round.calls() {
            let Some(site) = sites.get_mut(&name).filter(|_| stage.delivers(&name, &call)) else { continue };
            let call = call.to_bytes();
            let answer =
                site.handle_call(step, MemberId(0), Call::from_bytes(&call).ok()?, &StandIn(name.clone()));
            run_jobs(&name, site, stage);
            bytes += call.len();
            if let Some(answer) = stage.returns(&name, answer).as_ref().map(Answer::to_bytes) {
                bytes += answer.len();
                answers.insert(name, Answer::from_bytes(&answer).ok()?);
            }
        }
        round.handle_answers(answers, &notary);
    }
}
