//! Fuzz targets for the files that a member keeps on disk.

/// Parses files of contexts, join tokens and API tokens.
pub(crate) mod private_files {
    use codeco_api::api_tokens;
    use codeco_console::hostile::{contexts, contexts_sample};
    use codeco_transport::hostile::token_book;

    pub(crate) fn run(data: &[u8]) {
        for parse in [contexts, token_book, api_tokens] {
            if let Err(problem) = parse(data) {
                assert!(!problem.is_empty(), "an error must have a message");
            }
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let hash = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8";
        let api = format!(
            r#"{{"format":1,"tokens":[{{"name":"alice","role":"admin","sha256":"{hash}"}},{{"name":"bob","role":"viewer","sha256":"{hash}","hub":"0190b3e2-5d6c-7a10-8c44-2f1f6f1d0a55"}}]}}"#
        );
        let zeros = vec!["0"; 32].join(",");
        let book = format!(
            r#"{{"format":1,"tokens":{{"0000000000000abc":{{"secret_sha256":[{zeros}],"scope":{{"node":"north"}},"expires":1800000000000,"used":null,"founds":true}}}}}}"#
        );
        // A YAML alias bomb: each alias expands to ten of the previous one.
        let bomb: String = (1..9).fold("a0: &a0 [x,x]\n".to_owned(), |text, n| {
            format!("{text}a{n}: &a{n} [{}]\n", vec![format!("*a{}", n - 1); 10].join(","))
        });
        [contexts_sample(), api, book, bomb].map(String::into_bytes).to_vec()
    }
}

/// Parses journals: the file, its batches, and the records in them.
pub(crate) mod journal {
    use std::fmt::Debug;

    use codeco_fabric::hostile::journal;
    use codeco_placement::election::elector::ElectionRecord;
    use codeco_placement::home::HomeRecord;
    use codeco_placement::ledger::LedgerRecord;
    use codeco_protocol::journal::crc32;
    use codeco_protocol::wire::{self, WireMessage};

    use crate::input::{Input, Seed};
    use crate::samples;

    /// The file header, as [`codeco_fabric::journal`] writes it.
    fn header() -> Vec<u8> {
        // The magic bytes, the format version 1, and the name `fuzz` padded with zeros.
        [&b"CODECOJ\0\x01\0fuzz"[..], &[0; 18]].concat()
    }

    pub(crate) fn run(data: &[u8]) {
        let mut input = Input::new(data);
        // `kind % 3` selects the record type. If `kind` is 128 or more, the input is a raw file. Otherwise it
        // is a list of batches, which get valid checksums; then `torn` bytes are cut off the end.
        let (kind, torn) = (input.byte(), input.byte());
        let mut content = header();
        if kind >= 128 {
            content = input.rest().to_vec();
        }
        let mut batches = 0;
        while !input.is_empty() {
            let payload = input.piece();
            content.extend(u32::try_from(payload.len()).unwrap_or(u32::MAX).to_le_bytes());
            content.extend(crc32(payload).to_le_bytes());
            content.extend(payload);
            batches += 1;
        }
        if batches > 0 {
            content.truncate(content.len().saturating_sub(usize::from(torn)).max(header().len()));
        }
        match kind % 3 {
            0 => check::<LedgerRecord>(&content),
            1 => check::<HomeRecord>(&content),
            _ => check::<ElectionRecord>(&content),
        }
    }

    /// Checks that the valid prefix of a journal reads as the same records.
    fn check<R: WireMessage + Debug>(content: &[u8]) {
        let Ok((records, valid_len)) = journal::<R>(content) else { return };
        let valid_len = usize::try_from(valid_len).unwrap_or(usize::MAX);
        assert!(valid_len <= content.len(), "the valid prefix lies within the file");
        // Reading the file again without its torn tail gives the same result.
        let (again, valid_len_again) =
            journal::<R>(&content[..valid_len]).expect("the valid prefix is a journal");
        assert_eq!((again.len(), usize::try_from(valid_len_again).ok()), (records.len(), Some(valid_len)));
    }

    fn frames<R: WireMessage>(records: &[R]) -> Vec<u8> {
        records.iter().filter_map(|record| wire::encode(record).ok()).flatten().collect()
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let payloads = [
            frames(&samples::ledger_records()),
            frames(&samples::home_records()),
            frames(&samples::elector_records()),
        ];
        // For each record type: one batch, two batches, and one batch without its last five bytes.
        let mut seeds: Vec<Vec<u8>> = (0..)
            .zip(&payloads)
            .flat_map(|(kind, payload)| {
                let seed = || Seed::default().byte(kind);
                let two = seed().byte(0).piece(payload).piece(payload).0;
                [seed().byte(0).piece(payload).0, two, seed().byte(5).piece(payload).0]
            })
            .collect();
        // Raw files: only a header, and a header followed by zeros.
        seeds.push([&[128, 0][..], &header()].concat());
        seeds.push([&[128, 0][..], &header(), &[0; 40]].concat());
        seeds
    }
}
