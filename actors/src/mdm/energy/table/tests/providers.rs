//! The headers and formats of real providers, each in the forms in which spreadsheets save it. The values are made up.

use super::*;

struct Provider {
    name: &'static str,
    separator: char,
    /// The cells of the header, and those of a row, with `|` between them.
    header: &'static str,
    row: &'static str,
    /// Hours between UTC and `{local}` in July.
    offset_hours: u64,
    unit: &'static str,
    zone: Option<&'static str>,
    footer: &'static str,
    /// The doubts about its own form.
    doubts: &'static [Doubt],
}

const PLAIN: Provider = Provider {
    name: "",
    separator: ',',
    header: "",
    row: "",
    offset_hours: 0,
    unit: "g/kWh",
    zone: None,
    footer: "",
    doubts: &[],
};

const PROVIDERS: [Provider; 9] = [
    // The hourly download of its data portal since 2024.
    Provider {
        name: "Electricity Maps",
        header: "Datetime (UTC)|Country|Zone name|Zone id|Carbon intensity gCO₂eq/kWh (direct)|\
                 Carbon intensity gCO₂eq/kWh (Life cycle)|Carbon-free energy percentage (CFE%)|\
                 Renewable energy percentage (RE%)|Data source|Data estimated|Data estimation method",
        row: "{date} {utc}:00:00|Poland|Poland|PL|{value}|77|21|20|entsoe.eu; pse.pl|false|",
        zone: Some("PL"),
        ..PLAIN
    },
    // Its history files. The unit is in legacy-docs.watttime.org.
    Provider {
        name: "WattTime",
        header: "timestamp|MOER",
        row: "{date} {utc}:00:00+00:00|{value}",
        unit: "lb/MWh",
        ..PLAIN
    },
    // The download of carbonintensity.org.uk.
    Provider {
        name: "NESO, carbon intensity",
        header: "Datetime (UTC)|Actual Carbon Intensity (gCO2/kWh)|Forecast Carbon Intensity (gCO2/kWh)|Index",
        row: "{date}T{utc}:00Z|{value}|77|moderate",
        ..PLAIN
    },
    // The data set `historic-generation-mix` of api.neso.energy, without its last columns.
    Provider {
        name: "NESO, generation mix",
        header: "DATETIME|GAS|COAL|NUCLEAR|WIND|WIND_EMB|HYDRO|IMPORTS|BIOMASS|OTHER|SOLAR|STORAGE|GENERATION|\
                 CARBON_INTENSITY|LOW_CARBON|ZERO_CARBON|RENEWABLE|FOSSIL|GAS_perc",
        row: "{date}T{utc}:00:00|900|0|400|700|90|30|300|200|10|500|0|3130|{value}|1920|1720|1320|900|29",
        doubts: &[Doubt::UnitAssumed, Doubt::UtcAssumed],
        ..PLAIN
    },
    // The data set `CO2Emis` of energidataservice.dk.
    Provider {
        name: "Energinet",
        separator: ';',
        header: "Minutes5UTC|Minutes5DK|PriceArea|CO2Emission",
        row: "{date} {utc}:00|{date} {local}:00|DK1|{value}",
        offset_hours: 2,
        zone: Some("DK1"),
        ..PLAIN
    },
    // The files of eco2mix.rte-france.com/download, without their last columns. They end with a remark.
    Provider {
        name: "RTE",
        separator: '\t',
        header: "Périmètre|Nature|Date|Heures|Consommation|Prévision J-1|Prévision J|Fioul|Charbon|Gaz|Nucléaire|Eolien|\
                 Solaire|Hydraulique|Pompage|Bioénergies|Ech. physiques|Taux de Co2|Ech. comm. Angleterre",
        row: "France|Données temps réel|{date}|{local}:00|41000|40500|40900|90|0|700|36000|2000|6000|5000|-20|900|-9670|\
              {value}|ND",
        offset_hours: 2,
        zone: Some("France"),
        footer: "Ces données sont fournies sans garantie.",
        ..PLAIN
    },
    // The data set 396 of data.fingrid.fi.
    Provider {
        name: "Fingrid",
        separator: ';',
        header: "startTime|endTime|Emission factor for electricity consumed in Finland - updated every 15 minutes",
        row: "{date}T{utc}:00:00.000Z|{date}T{utc}:15:00.000Z|{value}",
        ..PLAIN
    },
    // Its Smart Grid Dashboard. The dates are as in `readDashboardData.py` of dclabby/EirgridDashboardAnalysis.
    Provider {
        name: "EirGrid",
        header: "DATE & TIME| CO2 INTENSITY (gCO2/kWh)| REGION",
        row: "{written date} {local}:00|{value}|Ireland",
        offset_hours: 1,
        zone: Some("Ireland"),
        ..PLAIN
    },
    // Its answers, as the README of carbonfirst/CO2Scrap stores them.
    Provider {
        name: "CO2 Signal",
        header: "timestamp|zone_datetime|status|zone_name|carbon_intensity_avg|carbon_intensity_unit|fossilFuelPercentage",
        row: "{seconds}|{date}T{utc}:00:00.000Z|ok|PL|{value}|gCO2eq/kWh|79",
        zone: Some("PL"),
        ..PLAIN
    },
];

#[derive(Debug, Clone, Copy)]
enum Encoding {
    Utf8,
    Utf16,
    Windows1252,
}

#[derive(Debug, Clone, Copy)]
struct Form {
    start: &'static str,
    separator: Option<char>,
    quotes_all: bool,
    empty_columns: usize,
    line_end: &'static str,
    decimal_mark: &'static str,
    thousands_mark: &'static str,
    /// A day in July 2026, and its spelling if the form has its own.
    day: u64,
    date: Option<&'static str>,
    /// The order that the dates alone do not show.
    hidden_order: Option<DateOrder>,
    encoding: Encoding,
}

const OWN: Form = Form {
    start: "",
    separator: None,
    quotes_all: false,
    empty_columns: 0,
    line_end: "\n",
    decimal_mark: ".",
    thousands_mark: "",
    day: 13,
    date: None,
    hidden_order: None,
    encoding: Encoding::Utf8,
};
const EXCEL: Form = Form { separator: Some(','), line_end: "\r\n", ..OWN };
const GERMAN: Form = Form { separator: Some(';'), decimal_mark: ",", ..EXCEL };

const FORMS: [Form; 21] = [
    OWN,
    Form { start: "\u{feff}", ..OWN },
    Form { line_end: "\r", ..OWN },
    Form { decimal_mark: ",", ..OWN },
    Form { encoding: Encoding::Windows1252, ..OWN },
    EXCEL,
    Form { quotes_all: true, ..EXCEL },
    Form { empty_columns: 3, ..EXCEL },
    Form { thousands_mark: ",", ..EXCEL },
    Form { start: "\u{feff}", separator: Some('\t'), encoding: Encoding::Utf16, ..EXCEL },
    Form { date: Some("7/13/26"), ..EXCEL },
    Form { date: Some("13/07/2026"), ..EXCEL },
    Form { date: Some("2026/07/13"), ..EXCEL },
    Form { date: Some("13-Jul-26"), ..EXCEL },
    Form { day: 5, date: Some("05/07/2026"), hidden_order: Some(DateOrder::DayFirst), ..EXCEL },
    Form { day: 5, date: Some("7/5/2026"), hidden_order: Some(DateOrder::MonthFirst), ..EXCEL },
    GERMAN,
    Form { start: "\u{feff}sep=;\r\n", ..GERMAN },
    Form { thousands_mark: "\u{a0}", encoding: Encoding::Windows1252, ..GERMAN },
    Form { thousands_mark: "’", decimal_mark: ".", ..GERMAN },
    Form {
        thousands_mark: ".",
        day: 5,
        date: Some("05.07.2026"),
        empty_columns: 2,
        encoding: Encoding::Windows1252,
        ..GERMAN
    },
];

const GRAMS: [(u64, u16); 3] = [(8, 1_050), (9, 320), (10, 251)];

fn moment(form: &Form, hour: u64) -> WallTime {
    time(&format!("2026-07-{:02}T{hour:02}:00:00Z", form.day))
}

/// Fills one cell. Spreadsheets take a time with an offset for text, and leave it as it is.
fn cell(template: &str, provider: &Provider, form: &Form, hour: u64, number: &str) -> String {
    let local_form = form.date.filter(|_| !template.contains(['Z', '+']));
    let template = if local_form.is_some() { template.replace("}T{", "} {") } else { template.to_owned() };
    let date = |own: String| local_form.map_or(own, str::to_owned);
    template
        .replace("{date}", &date(format!("2026-07-{:02}", form.day)))
        .replace("{written date}", &date(format!("{} July 2026", form.day)))
        .replace("{utc}", &format!("{hour:02}"))
        .replace("{local}", &format!("{:02}", hour + provider.offset_hours))
        .replace("{seconds}", &(moment(form, hour).0 / 1_000).to_string())
        .replace("{value}", &number.replace('.', form.decimal_mark).replace('_', form.thousands_mark))
}

fn saved(provider: &Provider, form: &Form) -> Vec<u8> {
    let separator = form.separator.unwrap_or(provider.separator);
    let line = |mut cells: Vec<String>| {
        cells.resize(cells.len() + form.empty_columns, String::new());
        for cell in cells.iter_mut().filter(|cell| form.quotes_all || cell.contains(separator)) {
            *cell = format!("\"{cell}\"");
        }
        cells.join(&separator.to_string()) + form.line_end
    };
    let numbers =
        if provider.unit == "lb/MWh" { ["2_315", "706.4", "553"] } else { ["1_050", "320.4", "251"] };
    let mut text = form.start.to_owned();
    text += &line(provider.header.split('|').map(str::to_owned).collect());
    for ((hour, _), number) in GRAMS.into_iter().zip(numbers) {
        text += &line(
            provider.row.split('|').map(|template| cell(template, provider, form, hour, number)).collect(),
        );
    }
    text += &line(vec![provider.footer.to_owned()]);
    match form.encoding {
        Encoding::Utf8 => text.into_bytes(),
        Encoding::Utf16 => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        Encoding::Windows1252 => text.chars().map(|c| u8::try_from(c).unwrap_or(b'?')).collect(),
    }
}

#[test]
fn every_provider_in_every_form_gives_the_right_values_or_asks_for_the_option_that_does() {
    for (provider, form) in
        PROVIDERS.iter().flat_map(|provider| FORMS.iter().map(move |form| (provider, form)))
    {
        let case = format!("{}, {form:?}", provider.name);
        let bytes = saved(provider, form);
        let mut options = TableOptions { zone: provider.zone.map(str::to_owned), ..TableOptions::default() };
        let mut doubts = provider.doubts.to_vec();
        let refusal = |options: &TableOptions| read_table(&bytes, options).expect_err(&case).to_string();
        if form.hidden_order.is_some() && !provider.row.contains(['Z', '+']) {
            assert!(refusal(&options).contains("--carbon-date-order"), "{case}");
            options.date_order = form.hidden_order;
        }
        if doubts.contains(&Doubt::UtcAssumed) && form.date.is_some_and(|date| !date.starts_with("2026")) {
            assert!(refusal(&options).contains("--carbon-time-zone"), "{case}");
            options.time_zone = Zone::named("UTC");
            doubts.retain(|doubt| *doubt != Doubt::UtcAssumed);
        }
        let table = read_table(&bytes, &options).unwrap_or_else(|error| panic!("{case}: {error}"));
        let points = GRAMS.map(|(hour, grams)| (moment(form, hour), grams)).to_vec();
        assert_eq!(table.intensity, Intensity::Timed { points, step_ms: 3_600_000 }, "{case}");
        assert_eq!(table.doubts, doubts, "{case}");
        assert_eq!(
            (table.reading.unit.as_str(), table.reading.zone.as_deref()),
            (provider.unit, provider.zone),
            "{case}"
        );
    }
}
