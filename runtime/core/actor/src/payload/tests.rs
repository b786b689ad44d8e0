use super::*;
use kernel::Entropy;
use serde::Deserialize;
use std::collections::BTreeMap;

mod old {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub(super) struct Transfer {
        pub(super) from: u32,
        pub(super) to: u32,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    pub(super) enum Order {
        Start,
        Stop,
    }
}

fn read_as<T: Serialize + DeserializeOwned>(value: &impl Serialize) -> Result<T, Error> {
    decode(1, &encode(1, value).unwrap())
}

/// Asserts that the fingerprint rejects a value that plain postcard would decode as `T`.
#[track_caller]
fn is_caught<T: Serialize + DeserializeOwned>(value: &impl Serialize) {
    let plain = postcard::to_stdvec(value).unwrap();
    assert!(messages::read_whole::<T>(&plain).is_some());
    assert_eq!(read_as::<T>(value).err(), Some(Error::Incompatible));
}

#[test]
fn detects_type_changes_that_postcard_misses() {
    #[derive(Serialize, Deserialize)]
    struct Transfer {
        to: u32,
        from: u32,
    }
    #[derive(Serialize, Deserialize)]
    enum Order {
        Stop,
        Start,
    }
    is_caught::<Transfer>(&old::Transfer { from: 1, to: 2 });
    is_caught::<Order>(&old::Order::Start);
    is_caught::<Vec<Order>>(&vec![old::Order::Start, old::Order::Stop]);
    is_caught::<BTreeMap<u8, Option<Order>>>(&BTreeMap::from([(1_u8, Some(old::Order::Stop))]));
    is_caught::<i32>(&7_u32);
    is_caught::<(u8, bool)>(&(true, 1_u8));
    is_caught::<Vec<u8>>(&"text");
    let other_version = decode::<u8>(2, &encode(1, &5_u8).unwrap());
    assert_eq!(other_version, Err(Error::Incompatible));
}

#[test]
fn appending_variant_keeps_others_compatible() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Order {
        Start,
        Stop,
        Pause(u32),
    }
    assert_eq!(read_as(&old::Order::Stop), Ok(Order::Stop));
    assert_eq!(read_as(&Order::Start), Ok(old::Order::Start));
    assert_eq!(
        read_as::<old::Order>(&Order::Pause(1)),
        Err(Error::Incompatible)
    );
}

#[test]
fn fingerprint_ignores_element_order() {
    let sent = vec![Some(1_u8), None, Some(0)];
    let read = read_as::<std::collections::BTreeSet<Option<u8>>>(&sent).unwrap();
    assert_eq!(Vec::from_iter(read), [None, Some(0), Some(1)]);
}

#[test]
fn payload_matches_golden_bytes() {
    let value = (
        old::Transfer { from: 1, to: 2 },
        vec![Some("a")],
        old::Order::Stop,
    );
    let hex = |byte: &u8| format!("{byte:02x}");
    let bytes: String = encode(1, &value).unwrap().0.iter().map(hex).collect();
    assert_eq!(bytes, "0e57709806d8741101020101016101");
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Chain(Option<Box<Self>>);

#[test]
fn enforces_size_and_depth_limits() {
    assert!(encode(1, &"x".repeat(PAYLOAD_BYTES_MAX - 3)).is_ok());
    assert_eq!(
        encode(1, &"x".repeat(PAYLOAD_BYTES_MAX - 2)),
        Err(Error::TooLarge)
    );
    let chain = |links| (0..links).fold(Chain(None), |rest, _| Chain(Some(rest.into())));
    assert_eq!(read_as(&chain(63)), Ok(chain(63)));
    assert_eq!(encode(1, &chain(64)), Err(Error::TooLarge));
    let deep = Payload([vec![1; PAYLOAD_BYTES_MAX], vec![0]].concat().into());
    assert_eq!(decode::<Chain>(1, &deep), Err(Error::Incompatible));
}

#[test]
fn skipped_field_fails_to_encode() {
    #[derive(Serialize)]
    struct Sparse {
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<u8>,
    }
    assert_eq!(encode(1, &Sparse { note: None }), Err(Error::Unencodable));
}

#[test]
fn corrupted_payload_never_panics() {
    type Value = (Vec<old::Order>, BTreeMap<String, Chain>, old::Transfer);
    let map = BTreeMap::from([("key".to_owned(), Chain(Some(Chain(None).into())))]);
    let value: Value = (
        vec![old::Order::Stop],
        map,
        old::Transfer { from: 9, to: 300 },
    );
    let (whole, mut entropy) = (encode(1, &value).unwrap().0, Entropy::from_number(1));
    let mut refused = 0;
    for _ in 0..20_000 {
        let mut bytes = whole.to_vec();
        bytes[entropy.below(whole.len() as u64) as usize] = entropy.number() as u8;
        bytes.truncate(whole.len() - entropy.below(3) as usize / 2);
        refused += usize::from(decode::<Value>(1, &Payload(bytes.into())).is_err());
    }
    assert!((15_000..20_000).contains(&refused), "{refused}");
}
