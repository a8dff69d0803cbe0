//! The table of the addresses of services.

use codeco_protocol::api::{EndpointKind, ServiceEndpointView};
use codeco_protocol::units::WallTime;

use super::{Cell, Column, Row, Tone};

impl Row for ServiceEndpointView {
    const PATH: &'static str = "service-endpoints";
    const COLUMNS: &'static [Column] = &[
        Column::namespace(),
        Column::new("NAME"),
        Column::new("KIND"),
        Column::new("NODE"),
        Column::new("ADDRESS"),
        Column::new("PROTOCOL"),
        Column::wide("PORT-NAME"),
        Column::new("STATE"),
    ];

    fn cells(&self, _: WallTime) -> Vec<Cell> {
        let state = match (&self.problem, self.kind, self.ready) {
            (Some(problem), ..) if self.unknown => Cell::new(format!("unknown: {problem}")),
            (Some(problem), ..) => Cell::toned(format!("closed: {problem}"), Tone::Bad),
            (None, _, false) => Cell::new("not ready"),
            (None, EndpointKind::Replica, true) if self.node_local => {
                Cell::toned("ready, from its node only", Tone::Good)
            }
            (None, EndpointKind::Replica, true) => Cell::toned("ready", Tone::Good),
            (None, _, true) => Cell::toned("open", Tone::Good),
        };
        vec![
            Cell::new(&self.namespace),
            Cell::new(format!("{}/{}", self.app, self.replica.as_deref().unwrap_or(self.service.as_str()))),
            Cell::new(self.kind.as_str()),
            Cell::new(&self.node),
            Cell::maybe(self.host_and_port().as_ref().or(self.address.as_ref())),
            Cell::maybe(self.port.map(|_| self.protocol).as_ref()),
            Cell::maybe(self.port_name.as_ref()),
            state,
        ]
    }

    fn matches_name(&self, name: &str) -> bool {
        let mut parts = [self.service.as_str()].into_iter().chain(self.replica.as_deref());
        self.app.as_str() == name || parts.any(|part| part == name || format!("{}/{part}", self.app) == name)
    }
}
