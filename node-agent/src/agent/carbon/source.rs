//! The options that name the source of the carbon intensity.

use std::fmt::Display;
use std::path::PathBuf;
use std::str::FromStr;

use codeco_actors::mdm::energy::TableOptions;
use codeco_fabric::monitoring::Server;
use codeco_fabric::process::ConfigError;
use codeco_protocol::carbon::INTENSITY_MAX;

use crate::agent::options::AgentOptions;

/// The source of the intensity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CarbonSource {
    /// A constant, in g/kWh.
    Factor(u16),
    /// A table, and the answers to its open questions.
    File(PathBuf, TableOptions),
    /// A query of a Prometheus.
    Query(Server, String),
}

impl CarbonSource {
    pub(in crate::agent) fn of(
        options: &AgentOptions,
        prometheus: Option<Server>,
    ) -> Result<Option<Self>, ConfigError> {
        let invalid = |field, found: &str, expected: &str| {
            Err(ConfigError::Value { field, found: found.to_owned(), expected: expected.to_owned() })
        };
        let table = table_options(options)?;
        match (options.carbon_intensity, &options.carbon_file, &options.carbon_query, prometheus) {
            (None, None, None, _) => Ok(None),
            (Some(factor), None, None, _) if factor <= INTENSITY_MAX => Ok(Some(Self::Factor(factor))),
            (Some(factor), None, None, _) => {
                invalid("carbon-intensity", &factor.to_string(), "0 to 2000 g/kWh")
            }
            (None, Some(path), None, _) => Ok(Some(Self::File(path.clone(), table))),
            (None, None, Some(query), Some(server)) => Ok(Some(Self::Query(server, query.clone()))),
            (None, None, Some(_), None) => invalid("carbon-query", "no server", "--prometheus URL beside it"),
            _ => invalid(
                "carbon-intensity",
                "several sources",
                "one of --carbon-intensity, --carbon-file and --carbon-query",
            ),
        }
    }
}

/// Parses an option whose error is the expected form.
fn parsed<T: FromStr<Err: Display>>(
    field: &'static str,
    text: Option<&str>,
) -> Result<Option<T>, ConfigError> {
    let Some(text) = text else { return Ok(None) };
    let invalid = |expected: T::Err| ConfigError::Value {
        field,
        found: format!("{text:?}"),
        expected: expected.to_string(),
    };
    text.parse::<T>().map(Some).map_err(invalid)
}

fn table_options(options: &AgentOptions) -> Result<TableOptions, ConfigError> {
    Ok(TableOptions {
        zone: options.carbon_zone.clone(),
        region: None,
        column: options.carbon_column.clone(),
        time_column: options.carbon_time_column.clone(),
        unit: parsed("carbon-unit", options.carbon_unit.as_deref())?,
        time_zone: parsed("carbon-time-zone", options.carbon_time_zone.as_deref())?,
        date_order: parsed("carbon-date-order", options.carbon_date_order.as_deref())?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_source_is_refused_with_the_remedy() {
        let error = |options: AgentOptions| CarbonSource::of(&options, None).unwrap_err().to_string();
        let with_query = AgentOptions { carbon_query: Some("grid".into()), ..AgentOptions::default() };
        assert!(error(with_query.clone()).contains("--prometheus URL"));
        assert!(error(AgentOptions { carbon_intensity: Some(1), ..with_query }).contains("several sources"));
        assert!(
            error(AgentOptions { carbon_intensity: Some(2_001), ..AgentOptions::default() })
                .contains("0 to 2000")
        );
    }

    #[test]
    fn wrong_answer_about_a_table_is_refused_with_the_expected_form() {
        let text = |text: &str| Some(text.to_owned());
        for (options, expected) in [
            (AgentOptions { carbon_unit: text("lb"), ..AgentOptions::default() }, "such as lb/MWh"),
            (AgentOptions { carbon_time_zone: text("Berlin"), ..AgentOptions::default() }, "Europe/Berlin"),
            (AgentOptions { carbon_date_order: text("dmy"), ..AgentOptions::default() }, "day-first"),
        ] {
            let error = CarbonSource::of(&options, None).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
