//! Describes a counterexample of the mandate model in words, with one numbered sentence per step.

use codeco_placement::rules::slot::OrderOutcome;

use crate::mandate::{Action, Mandates, Weakness};
use crate::message::{Message, Order, PackedToken};
use crate::parties::{Node, State};

impl Weakness {
    /// Returns a headline that names the broken rule.
    pub(crate) fn headline(self) -> &'static str {
        match self {
            Self::StaleIsRefused => "«your term is old» read as «I do not run it»",
            Self::ForgetsClosed => "closed attempts forgotten",
            Self::DecidesBeforeTakeover => "a new lead declines before its takeover is complete",
            Self::DeclineOfAnOlderLeadIsFinal => "the home takes an older lead's decline as final",
            Self::NoIncarnation => "orders that do not name the journal's incarnation",
            Self::NewLifeLearnsNoTerm => "a node that forgets its term",
            Self::RetriesElsewhereAfterCommit => "another node asked while a Commit is unanswered",
            Self::DeclinesWhatIsOnlyWaitedOut => "a mandate handed back for a node that was only waited out",
            Self::WaitsOutWithoutOwnLease => "a node waited out by a lead without a lease of its own",
            Self::RevokesOnlyWhatIsListed => "a lease that revokes only what the node listed",
            Self::GrantsDuringTakeover => "a waiting copy gets a lease before all nodes have reported",
            Self::AnswerToAnEarlierTermCounts => "a lease requested in an earlier term is accepted",
        }
    }
}

impl Mandates {
    /// Describes `actions` with one numbered sentence per step.
    pub(crate) fn describe(&self, actions: Vec<Action>) -> String {
        let mut state = State::initial();
        let mut text = String::new();
        for (number, action) in (1..).zip(actions) {
            let (after, outcome) = self.step(&state, action);
            let mut sentence = self.sentence(action, &state, &after, outcome);
            let ran_before: Vec<bool> = state.nodes.iter().map(Node::runs).collect();
            for (index, node) in after.nodes.iter().enumerate() {
                // Mention a copy that has just started, unless the sentence says so already.
                if node.runs() && !ran_before[index] && !sentence.contains("runs it") {
                    sentence += &format!("; n{index} now runs its copy");
                }
            }
            if after.copies() > 1 {
                sentence += ". Two copies run";
            }
            text += &format!("  {number}. {sentence}.\n");
            state = after;
        }
        text
    }

    fn sentence(
        &self,
        action: Action,
        before: &State,
        after: &State,
        outcome: Option<OrderOutcome>,
    ) -> String {
        match action {
            Action::HomeOffers { term } => {
                format!("the home offers mandate 1 to cluster A, to the lead of term {term}")
            }
            Action::HomeReceives { declined } => {
                let is_given_away = after.home.get().may_go_elsewhere();
                let then = if is_given_away {
                    "and gives mandate 2 to cluster B, which runs it"
                } else {
                    "and waits for a later lead"
                };
                format!("the home hears that lead {declined} declined, {then}")
            }
            Action::LeadElected { term } => {
                format!("lead {term} is elected and notifies both nodes; lead {} has not noticed", term - 1)
            }
            Action::LeadWaitsOut { term, node } if !before.is_latest(term) => {
                format!("lead {term}, without a lease of its own, assumes that silent n{node}'s lease ended")
            }
            Action::LeadWaitsOut { term, node } => {
                format!(
                    "n{node} stays silent until lead {term} knows that no lease of it holds (it runs nothing now)"
                )
            }
            Action::LeadReserves { term, node, incarnation } => {
                let attempt = after.leads[usize::from(term) - 1].attempts;
                let caveat = if incarnation < before.nodes[usize::from(node)].incarnation {
                    ", of whose lost disk it has not heard,"
                } else {
                    ""
                };
                format!("lead {term} asks n{node}{caveat} to reserve for attempt {attempt} of term {term}")
            }
            Action::LeadReceives { term, message } => describe_lead_input(term, message, before, after),
            Action::LeadDeclines { term } => format!("lead {term} declines mandate 1"),
            Action::LeadAdmits { term, node } => {
                format!("lead {term} answers the first request of n{node}'s new life with a lease")
            }
            Action::NodeGets { message } => self.describe_node_input(message, before, after, outcome),
            Action::ReservationExpires { node } => format!("the reservation on n{node} runs out"),
            Action::NodeLosesDisk => "n0 loses its disk and restarts with nothing".into(),
        }
    }

    fn describe_node_input(
        &self,
        message: Message,
        before: &State,
        after: &State,
        outcome: Option<OrderOutcome>,
    ) -> String {
        match message {
            Message::Reserve(order) => {
                format!(
                    "n{} {}",
                    order.node,
                    self.describe_answer(order, "sets resources aside for", outcome)
                )
            }
            Message::Commit(order) => {
                let runs = after.nodes[usize::from(order.node)].runs();
                let promise =
                    if runs { "promises and runs it:" } else { "promises, without a lease to run by," };
                format!("n{} {}", order.node, self.describe_answer(order, promise, outcome))
            }
            Message::Fence { term, node } => {
                // The promise in the report that this step has sent, if any.
                let held = after.sent.iter().rev().find_map(|sent| match sent {
                    Message::Report { term: t, node: n, held, .. }
                        if (*t, *n) == (term, node) && !before.was_sent(sent) =>
                    {
                        *held
                    }
                    _ => None,
                });
                let holds = held.map_or("nothing".into(), describe_attempt);
                format!("n{node} obeys term {term} from now on and reports that it has promised {holds}")
            }
            Message::Grant { term, node, revoke, .. } => {
                let revoked: Vec<String> = revoke.iter().map(describe_attempt).collect();
                let but = if revoked.is_empty() {
                    String::new()
                } else {
                    format!(", but not for {}", revoked.join(" or "))
                };
                format!("n{node} gets a lease from lead {term}{but}")
            }
            other => format!("{other:?} arrives"),
        }
    }

    /// Describes a node's answer to an order. `done` is the phrase for an order that the node has carried
    /// out.
    fn describe_answer(&self, order: Order, done: &str, outcome: Option<OrderOutcome>) -> String {
        let attempt = describe_attempt(order.token);
        match outcome {
            Some(OrderOutcome::Done) => format!("{done} {attempt}"),
            Some(OrderOutcome::Duplicate) => format!("repeats its answer for {attempt}"),
            Some(OrderOutcome::Closed(_)) => format!("answers that {attempt} is closed"),
            Some(OrderOutcome::Stale(_)) if self.weakness == Some(Weakness::StaleIsRefused) => {
                format!("refuses {attempt} (a repeated order), because its term is old")
            }
            Some(OrderOutcome::Stale(term)) => format!("answers that term {} is current", term.number),
            None => format!("answers that {attempt} was meant for an earlier life and is closed"),
        }
    }
}

fn describe_attempt(token: PackedToken) -> String {
    format!("attempt {} of term {}", token.attempt, token.term)
}

fn describe_lead_input(term: u8, message: Message, before: &State, after: &State) -> String {
    let lead = &after.leads[usize::from(term) - 1];
    match message {
        Message::Reserved(token) => match lead.stage.order() {
            Some(order) if order.token == token => {
                format!("lead {term} gets the Reserved and sends the Commit to n{}", order.node)
            }
            _ => format!("lead {term} gets the Reserved too late"),
        },
        Message::Closed { node, token } => {
            format!("lead {term} hears that n{node} will never run {}", describe_attempt(token))
        }
        Message::Report { node, held, .. } => {
            let stage = lead.stage.order();
            let view = match held {
                Some(token) if stage.is_some_and(|order| order.token == token && order.node == node) => {
                    format!("has promised {} and takes it over", describe_attempt(token))
                }
                Some(token) => format!("has promised {} and will revoke it", describe_attempt(token)),
                None => "has promised nothing".into(),
            };
            let granted =
                after.sent.iter().any(|m| matches!(m, Message::Grant { .. }) && !before.was_sent(m));
            let and = if granted { ", and answers with a lease" } else { "" };
            format!("lead {term} hears that n{node} {view}{and}")
        }
        other => format!("lead {term} hears {other:?}"),
    }
}
