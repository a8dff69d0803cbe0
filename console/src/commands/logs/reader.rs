//! Reads the log of one replica piece by piece: in pages, or a short tail at once.

use codeco_api::LogTail;
use codeco_hub::fleet::{Filter, ReplicaName};
use codeco_node_agent::runtime::LOG_TAIL_BYTES_MAX;
use codeco_protocol::api::{DecisionLevel, DecisionView, LogPage, LogSelection};

use crate::client::Client;
use crate::failure::{ExitClass, Failure};

/// Number of nodes that are asked for the log of a copy that was replaced.
const EARLIER_NODES_MAX: usize = 3;

/// The part of each log that a user asks for.
#[derive(Debug, Clone)]
pub(super) struct Wish {
    pub(super) selection: LogSelection,
    /// The same as a tail, unless the selection needs pages.
    pub(super) tail: Option<LogTail>,
    pub(super) follows: bool,
}

/// Some output of a log.
#[derive(Debug, Default)]
pub(super) struct Piece {
    pub(super) text: Vec<u8>,
    /// True if the next piece is there already.
    pub(super) more: bool,
    pub(super) notes: Vec<String>,
}

/// The position in one replica's log.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) replica: ReplicaName,
    wish: Wish,
    has_read: bool,
}

impl Reader {
    pub(super) fn new(replica: ReplicaName, wish: Wish) -> Self {
        Self { replica, wish, has_read: false }
    }

    /// Returns `true` once a request has succeeded.
    pub(super) fn has_read(&self) -> bool {
        self.has_read
    }

    pub(super) fn next(&mut self, client: &Client) -> Result<Piece, Failure> {
        let piece = match self.wish.tail {
            Some(tail) if !self.wish.follows && !self.has_read => self.read_tail(client, tail),
            _ => self.next_page(client),
        }?;
        self.has_read = true;
        Ok(piece)
    }

    /// Reads a tail in one piece. Only one that this route would cut is read in pages.
    fn read_tail(&mut self, client: &Client, tail: LogTail) -> Result<Piece, Failure> {
        if !matches!(tail, LogTail::Bytes(bytes) if bytes as usize > LOG_TAIL_BYTES_MAX) {
            let read = client.logs(&self.replica, self.wish.selection.container.clone(), tail, None)?;
            if read.len() < LOG_TAIL_BYTES_MAX {
                return Ok(Piece { text: read, ..Piece::default() });
            }
        }
        self.next_page(client)
    }

    fn next_page(&mut self, client: &Client) -> Result<Piece, Failure> {
        let page = if self.wish.selection.previous && !self.has_read {
            self.find_previous(client)?
        } else {
            client.log_page(&self.replica, &self.wish.selection)?
        };
        let selection = &mut self.wish.selection;
        selection.after = Some(page.next);
        if !self.wish.follows {
            selection.container = Some(page.container);
            selection.until.get_or_insert(page.at.0);
        }
        Ok(Piece { text: page.text, more: page.more, notes: page.notes })
    }

    /// Returns the first page of the run before the present one. If that was a run of another copy, it may be on a node
    /// that the replica has left.
    fn find_previous(&mut self, client: &Client) -> Result<LogPage, Failure> {
        let here = match client.log_page(&self.replica, &self.wish.selection) {
            Ok(page) if page.previous.is_some_and(|run| run.same_copy) => return Ok(page),
            Err(failure) if failure.class != ExitClass::NotFound => return Err(failure),
            here => here,
        };
        let mut selection = self.wish.selection.clone();
        selection.container = selection.container.or(here.as_ref().ok().map(|page| page.container.clone()));
        let mut notes = here.as_ref().map_or_default(|page| page.notes.clone());
        let mut places = if selection.node.is_none() { self.places(client) } else { Vec::new() };
        if let (Ok(page), Some(present)) = (&here, places.first().cloned()) {
            // The first place is that of the present copy. Those before an earlier copy there are older than its log.
            let earlier_here = places.iter().skip(1).position(|node| *node == present);
            places.truncate(
                earlier_here.filter(|_| page.previous.is_some()).map_or(usize::MAX, |index| index + 1),
            );
            places.retain(|node| *node != present);
        }
        places.dedup();
        for node in places.into_iter().take(EARLIER_NODES_MAX) {
            selection.node = Some(node.clone());
            match client.log_page(&self.replica, &selection) {
                Ok(mut page) if page.previous.is_some() => {
                    notes.push(format!("this is the log of the copy on {node}"));
                    page.notes.append(&mut notes);
                    self.wish.selection = selection;
                    return Ok(page);
                }
                Err(failure) if failure.class != ExitClass::NotFound => notes.push(failure.body.message),
                _ => {}
            }
        }
        match here? {
            page if page.previous.is_some() => Ok(LogPage { notes, ..page }),
            _ => {
                let (_, app, service, index) = &self.replica;
                notes.push("--node asks another node; the log of a pod ends with that pod".to_owned());
                Err(Failure::not_found(format!("the log of an earlier run of {app}/{service}-{index}"))
                    .next(notes.join("; ")))
            }
        }
    }

    /// Returns the nodes that were chosen for the replica, the latest first, as far as decisions are still known.
    fn places(&self, client: &Client) -> Vec<String> {
        let (namespace, app, service, index) = &self.replica;
        let filter =
            Filter { namespace: Some(namespace.clone()), app: Some(app.clone()), ..Filter::default() };
        let mut decisions =
            client.list::<DecisionView>("decisions", &filter).map_or_default(|list| list.items);
        decisions
            .retain(|it| it.level == DecisionLevel::Node && it.service == *service && it.index == *index);
        decisions.sort_by_key(|decision| std::cmp::Reverse(decision.at));
        decisions.into_iter().filter_map(|decision| decision.chosen).collect()
    }
}
