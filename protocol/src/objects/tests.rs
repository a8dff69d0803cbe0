use serde_json::json;

use super::*;

fn packed(object: &Value, salt: Salt) -> Result<Parcel, ParcelError> {
    Parcel::pack(&"shop".parse().unwrap(), &"till".parse().unwrap(), object, salt)
}

fn secret(field: &str, values: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, field: values})
}

#[test]
fn parcel_has_its_golden_bytes_and_is_read_back() {
    let parcel = packed(&secret("stringData", &json!({"pw": "hunter2"})), [7; 32]).unwrap();
    let object = r#"{"apiVersion":"v1","data":{"pw":"aHVudGVyMg=="},"kind":"Secret","metadata":{"name":"db"},"type":"Opaque"}"#;
    let golden = [&[1_u8][..], &[7; 32][..], &b"\x04shop\x04till"[..], object.as_bytes()].concat();
    assert_eq!(parcel.as_bytes(), golden);
    assert_eq!(Parcel::from_bytes(golden).unwrap(), parcel);
    assert_eq!(parcel.files()["pw"], b"hunter2");
    assert_eq!(parcel.digest().to_string().parse::<Digest>(), Ok(parcel.digest()));
    assert_eq!(format!("{parcel:?}"), format!("Parcel(Secret/db of shop/till, {})", parcel.digest().short()));
}

#[test]
fn secret_from_an_api_server_equals_the_one_in_its_file() {
    let stored = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "Opaque", "data": {"pw": "aHVudGVy\nMg=="},
        "metadata": {
            "name": "db", "namespace": "shop", "uid": "1", "resourceVersion": "9", "managedFields": [],
            "labels": {"helm.sh/chart": "till-1.2.3"},
            "annotations": {"kubectl.kubernetes.io/last-applied-configuration": "{}"},
        },
    });
    let stored = packed(&stored, [1; 32]).unwrap();
    let written = packed(&secret("stringData", &json!({"pw": "hunter2"})), [2; 32]).unwrap();
    assert!(stored.has_content_of(&written));
    assert_ne!(stored.digest(), written.digest());
}

#[test]
fn service_leaves_its_address_behind_and_stays_headless() {
    for (address, expected) in [("10.0.0.7", json!({})), ("None", json!({"clusterIP": "None"}))] {
        let spec = json!({"clusterIP": address, "clusterIPs": [address], "ipFamilies": ["IPv4"]});
        let service =
            json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "db"}, "spec": spec});
        assert_eq!(packed(&service, [0; 32]).unwrap().object()["spec"], expected);
    }
}

#[test]
fn refusal_names_the_key_and_never_the_value() {
    let refusal =
        |field: &str, values: Value| packed(&secret(field, &values), [0; 32]).unwrap_err().to_string();
    assert_eq!(refusal("data", json!({"pw": "hunter2!"})), "its data.pw is not Base64");
    assert_eq!(
        refusal("stringData", json!({"pin": 4711})),
        "its stringData.pin must be a text; put it in quotes"
    );
    assert_eq!(refusal("stringData", json!("hunter2")), "its stringData must be a mapping of keys to texts");
    for key in ["../x", "a/b", "..data", ".", "", "pw:hunter2"] {
        assert_eq!(refusal("stringData", json!({key: ""})), ParcelError::BadKey("stringData").to_string());
    }
    let large = refusal("stringData", json!({"x": "x".repeat(PARCEL_LEN_MAX)}));
    assert!(large.ends_with("at most 512 KiB can be propagated"), "{large}");
}

#[test]
fn every_part_of_a_parcel_is_refused() {
    let parcel = packed(&secret("stringData", &json!({"pw": "hunter2"})), [7; 32]).unwrap();
    for len in 0..parcel.as_bytes().len() {
        assert_eq!(Parcel::from_bytes(parcel.as_bytes()[..len].to_vec()), Err(ParcelError::Damaged));
    }
}
