//! The live table of `codeco dev`. On a terminal it is redrawn in place; otherwise it is printed on each
//! change.

use std::fmt::Write as _;

use codeco_protocol::api::{NodeView, ReplicaPhase, ReplicaView};

use crate::failure::Failure;
use crate::session::Session;

/// The output area of the live table.
pub(super) struct Screen {
    // True if the table is redrawn in place.
    redraws: bool,
    lines_shown: usize,
    last_text: String,
}

impl Screen {
    pub(super) fn new(redraws: bool) -> Self {
        Self { redraws, lines_shown: 0, last_text: String::new() }
    }

    /// Prints a line above the table.
    pub(super) fn print_line(&mut self, session: &mut Session<'_>, line: &str) -> Result<(), Failure> {
        self.clear(session)?;
        writeln!(session.stdout, "{line}")?;
        session.stdout.flush()?;
        Ok(())
    }

    /// Counts a line that the terminal has echoed below the table, so that it is erased with it.
    pub(super) fn note_echoed_line(&mut self) {
        self.lines_shown += 1;
    }

    /// Displays the fleet's nodes and replicas below `heading`. `state` is `None` if the hub does not answer.
    pub(super) fn show(
        &mut self,
        session: &mut Session<'_>,
        heading: &str,
        state: Option<&(Vec<NodeView>, Vec<ReplicaView>)>,
    ) -> Result<(), Failure> {
        let text = match state {
            Some((nodes, replicas)) => heading.to_owned() + &table(nodes, replicas),
            None => "the hub does not answer; clusters keep deciding without it\n".to_owned(),
        };
        self.show_text(session, text)
    }

    /// Displays `text` in place of the previous text.
    pub(super) fn show_text(&mut self, session: &mut Session<'_>, text: String) -> Result<(), Failure> {
        if !self.redraws && text == self.last_text {
            return Ok(());
        }
        self.clear(session)?;
        if self.redraws {
            // A line that wraps would not be erased whole, so the terminal cuts it off (DECAWM).
            write!(session.stdout, "\x1b[?7l{text}\x1b[?7h")?;
        } else {
            session.stdout.write_all(text.as_bytes())?;
        }
        session.stdout.flush()?;
        self.lines_shown = text.lines().count();
        self.last_text = text;
        Ok(())
    }

    fn clear(&mut self, session: &mut Session<'_>) -> Result<(), Failure> {
        if self.redraws && self.lines_shown > 0 {
            // ANSI escapes: move the cursor up, then erase to the end of the screen.
            write!(session.stdout, "\x1b[{}A\x1b[J", self.lines_shown)?;
        }
        self.lines_shown = 0;
        Ok(())
    }
}

/// Renders one line per node, with the node's replicas.
fn table(nodes: &[NodeView], replicas: &[ReplicaView]) -> String {
    let mut rows = vec![["NODE", "STATUS", "CPU FREE", "REPLICAS"].map(str::to_owned)];
    for node in nodes {
        let on_node = replicas.iter().filter(|replica| {
            replica.cluster.as_ref() == Some(&node.cluster) && replica.node.as_ref() == Some(&node.name)
        });
        let names: Vec<String> = on_node
            .map(|replica| {
                let phase_suffix = if replica.ready {
                    String::new()
                } else {
                    format!(" ({})", replica.status()).to_lowercase()
                };
                format!("{}-{}{phase_suffix}", replica.service, replica.index)
            })
            .collect();
        let lead = if node.lead { ", lead" } else { "" };
        rows.push([
            format!("{}/{}", node.cluster, node.name),
            format!("{:?}{lead}", node.status),
            format!("{} of {}", node.free.cpu, node.capacity.cpu),
            if names.is_empty() { "-".into() } else { names.join(", ") },
        ]);
    }
    let unplaced: Vec<String> = replicas
        .iter()
        .filter(|replica| replica.node.is_none() && replica.phase != ReplicaPhase::Finished)
        .map(|replica| format!("{}-{}: {}", replica.service, replica.index, replica.message))
        .collect();
    let mut text = String::new();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths = [width(0), width(1), width(2)];
    for [node, status, cpu, names] in &rows {
        // The widths of the first three columns. The last one is not padded.
        let (a, b, c) = (widths[0], widths[1], widths[2]);
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{node:a$}  {status:b$}  {cpu:c$}  {names}");
    }
    for line in unplaced {
        let _ = writeln!(text, "not placed: {line}");
    }
    text
}
