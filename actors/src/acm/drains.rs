//! The drains of whole clusters on one member.
//!
//! Any member may become a home, so a drain must also reach those that join or return later. Hubs therefore publish
//! their orders, and every member follows them. It stores those that it has followed, so that an old order of a hub
//! never undoes one that was given at this member since.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_fabric::cores::shell::ask;
use codeco_fabric::process::{Cadence, IntervalBounds, Member, Routine, routine_child};
use codeco_fabric::supervision::{ChildSpec, Policy};
use codeco_placement::every_home::{local_drains, published_drains};
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{DrainOrder, Drains, Fact, FactKey};
use codeco_transport::identity::{read_private, write_private};

use super::home::HomeRef;

const FILE: &str = "drains.json";
/// Largest file read, in bytes: more than [`codeco_protocol::gossip::DRAINS_MAX`] orders take.
const FILE_LEN_MAX: u64 = 1 << 20;
/// Bounds on the time between two looks at the hubs' orders.
const INTERVALS: IntervalBounds =
    IntervalBounds { min: Duration::from_millis(250), max: Duration::from_secs(10) };

/// Failure to follow orders. Following them again is safe.
#[derive(Debug, thiserror::Error)]
pub(super) enum DrainError {
    /// The home may or may not have them.
    #[error("{0}")]
    Home(String),
    /// No other member learns of them.
    #[error("{FILE}: {0}")]
    File(String),
}

/// Held from reading the file until it is written.
#[derive(Debug, Default)]
struct FileLock(tokio::sync::Mutex<()>);

/// Runs `work` off the asynchronous threads.
async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, DrainError> {
    let done = tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string());
    done.and_then(|result| result).map_err(DrainError::File)
}

async fn read(member: &Member) -> Result<Drains, DrainError> {
    let path = member.state.join(FILE);
    on_disk(move || match read_private(&path, FILE_LEN_MAX) {
        Ok(bytes) => serde_json::from_slice(&bytes)
            .map_err(|error| format!("{error}; remove it, and repeat the drains of clusters")),
        Err(error) if error.is_not_found() => Ok(Drains::default()),
        Err(error) => Err(error.to_string()),
    })
    .await
}

async fn write(member: &Member, drains: &Drains) -> Result<(), DrainError> {
    let path = member.state.join(FILE);
    let bytes = serde_json::to_vec(drains).map_err(|error| DrainError::File(error.to_string()))?;
    on_disk(move || write_private(&path, &bytes).map_err(|error| error.to_string())).await
}

async fn tell_home(home: &HomeRef, orders: Vec<DrainOrder>) -> Result<(), DrainError> {
    let told = ask(home, move |home, now, out| home.follow_drains(now, &orders, out));
    told.await.map_err(|error| DrainError::Home(error.to_string()))
}

/// Follows the orders that `heard` returns for the stored ones, if they are new. A hub then publishes all, and an
/// agent its differences from them.
async fn follow(
    member: &Member,
    home: &HomeRef,
    heard: impl FnOnce(&Drains) -> Vec<DrainOrder>,
) -> Result<(), DrainError> {
    let lock = member.components.get::<FileLock>();
    let _held = lock.0.lock().await;
    let mut drains = read(member).await?;
    let news = drains.merge(&heard(&drains));
    if !news.is_empty() {
        // The home goes first: after a crash in between, the orders are still new and are told again.
        tell_home(home, news).await?;
        write(member, &drains).await?;
    }
    let shared_state = &member.shared_state;
    if !shared_state.own.is_hub() {
        let drained = ask(home, |home, _, _| home.drained().map(ToString::to_string).collect()).await;
        drains = local_drains(&drains, &drained.map_err(|error| DrainError::Home(error.to_string()))?);
    }
    let fact = (!drains.orders.is_empty()).then(|| Fact::Extensions(Extensions::of(&drains)));
    shared_state.replace_fact(&FactKey::Drains, fact);
    Ok(())
}

/// Obeys an operator's order, which this gives its time. Others follow it only from a hub.
pub(super) async fn obey(member: &Member, home: &HomeRef, order: DrainOrder) -> Result<(), DrainError> {
    if !member.shared_state.own.is_hub() {
        tell_home(home, vec![order]).await?;
        return follow(member, home, |_| Vec::new()).await;
    }
    let now = member.shared_state.transport.clock().now();
    follow(member, home, |known| vec![DrainOrder { at_ms: known.next_time_ms(now), ..order }]).await
}

/// Returns the actor that follows the orders that hubs publish.
pub(super) fn drains_child(member: &Arc<Member>, home: &HomeRef, policy: Policy) -> ChildSpec {
    let cadence = Cadence::OnChange(INTERVALS, vec![member.shared_state.subscribe_fleet_changes()]);
    let follower = Follower { member: Arc::clone(member), home: home.clone(), followed: None };
    routine_child("drains", policy, cadence, move || follower.clone())
}

#[derive(Clone)]
struct Follower {
    member: Arc<Member>,
    home: HomeRef,
    /// The hubs' orders at the last successful run, so that an idle member does not read its file.
    followed: Option<Vec<DrainOrder>>,
}

#[async_trait]
impl Routine for Follower {
    async fn run(&mut self) -> Result<(), String> {
        let heard = self.member.shared_state.with_views(published_drains);
        if self.followed.as_ref() == Some(&heard) {
            return Ok(());
        }
        match follow(&self.member, &self.home, |_| heard.clone()).await {
            Ok(()) => self.followed = Some(heard),
            // The home's supervisor reports its failures, and the next run tries again.
            Err(DrainError::Home(why)) => {
                tracing::debug!(why, "the home has not yet received the hubs' list of drains");
            }
            Err(error @ DrainError::File(_)) => return Err(error.to_string()),
        }
        Ok(())
    }
}
