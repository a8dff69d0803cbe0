//! Fuzz targets for the objects that travel with an application.

/// Reads a parcel, as it comes from a disk or another member, and packs its object again.
pub(crate) mod parcels {
    use std::path::{Component, Path};

    use codeco_protocol::objects::{GivenObject, Parcel};
    use serde_json::{Value, json};

    pub(crate) fn run(data: &[u8]) {
        let Ok(parcel) = Parcel::from_bytes(data.to_vec()) else { return };
        assert_eq!(parcel.as_bytes(), data);
        // Nodes without Kubernetes make files with these names.
        for name in parcel.files().keys().chain([&parcel.name().name]) {
            let parts: Vec<Component<'_>> = Path::new(name).components().collect();
            assert!(matches!(parts[..], [Component::Normal(_)]), "{name:?}");
        }
        let (namespace, app) = parcel.owner();
        if let Ok(again) = Parcel::pack(&namespace, &app, &parcel.object(), parcel.salt()) {
            assert_eq!(again.name(), parcel.name());
        }
        if let Ok(given) = GivenObject::new(&parcel.object()) {
            assert_eq!(GivenObject::new(&given.to_document()).as_ref(), Ok(&given));
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let pack = |(kind, field, value): (&str, &str, Value)| {
            let object =
                json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": "a" }, field: value });
            let parcel = Parcel::pack(&"shop".parse().ok()?, &"till".parse().ok()?, &object, [7; 32]).ok()?;
            Some(parcel.as_bytes().to_vec())
        };
        let objects = [
            ("Secret", "stringData", json!({ "user": "me", ".key": "" })),
            ("ConfigMap", "data", json!({ "a.conf": "line\n" })),
            ("ConfigMap", "binaryData", json!({ "a.bin": "AAEC" })),
            ("ServiceAccount", "imagePullSecrets", json!([{ "name": "registry" }])),
            ("Service", "spec", json!({ "clusterIP": "None", "ports": [{ "port": 80 }] })),
        ];
        objects.into_iter().filter_map(pack).collect()
    }
}

/// Reads the first line as the name of an image, and the rest as a pull secret and as a registry's challenge.
pub(crate) mod registries {
    use codeco_fabric::registry::Challenge;
    use codeco_protocol::images::{Login, Reference};

    pub(crate) fn run(data: &[u8]) {
        let text = String::from_utf8_lossy(data);
        let (name, rest) = text.split_once('\n').unwrap_or((&text, ""));
        if let Some(Challenge::Bearer { realm, .. }) = Challenge::parse(rest) {
            assert!(realm.len() < rest.len());
        }
        let Some(image) = Reference::parse(name) else { return };
        let path = format!("{}/{}/{}", image.registry, image.repository, image.tag_or_latest());
        assert!(path.bytes().all(|byte| byte.is_ascii_graphic() && !b"@?#%\\".contains(&byte)), "{path}");
        assert!(path.split('/').all(|part| !matches!(part, "" | "." | "..")), "{path}");
        for login in Login::all_in(&image, rest.as_bytes()) {
            assert!(login.basic().is_ascii());
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let digest = format!("web:1@sha256:{}", "a".repeat(64));
        [
            ("team/web:1", r#"{"auths":{"https://index.docker.io/v1/":{"auth":"bWU6cHc="}}}"#),
            ("r.example:5000/a/b", r#"{"*.example:5000/a":{"username":"me","password":"pw"}}"#),
            ("[::1]:5000/web", r#"Bearer realm="https://a.example/t",service=r,scope="a:\"b:pull""#),
            (digest.as_str(), r#"Basic realm="r""#),
        ]
        .map(|(name, rest)| format!("{name}\n{rest}").into_bytes())
        .into()
    }
}
