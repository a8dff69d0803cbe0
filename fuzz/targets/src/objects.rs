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
