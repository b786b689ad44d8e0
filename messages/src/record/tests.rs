use super::*;
use crate::limits::*;
use crate::record::fields::{FIELDS_MAX, Field};
use crate::wire::Load;
use crate::{Compute, Label, List, ModelId, NostrKey, Relay};

fn advert(n: u8) -> ModelAdvert {
    ModelAdvert {
        placed_for: Default::default(),
        model: ModelId([n; 32]),
        name: Label::truncated("tiny"),
        compute: Compute {
            digest: Digest([n; 32]),
            resumable: true,
        },
        context: 4_096,
        lineage: Lineage::new("tiny", if n == 1 { "chat" } else { "code" }),
        details: Box::default(),
    }
}

fn names<const MAX: usize>(names: &[&str]) -> List<Label<NAME_BYTES_MAX>, MAX> {
    List::truncated(names.iter().map(|name| Label::truncated(name)))
}

/// Capabilities with every field set to a non-default value.
fn whole() -> Capabilities {
    Capabilities {
        llms: List::truncated([advert(1), advert(2)]),
        asr: names(&["ears"]),
        diarize: true,
        hardware: names(&["8 cores", "32 GiB"]),
        inputs: names(&["text"]),
        outputs: names(&["text", "audio"]),
        accepting: Accepting::Limited,
        app_version: Label::truncated("0.1.0"),
        features: names(&["x"]),
        addrs: List::truncated(["10.0.0.1:7".parse().unwrap(), "[::1]:8".parse().unwrap()]),
        relays: List::truncated([Relay {
            url: Label::truncated("https://relay.example.org/"),
            serves: crate::Serves::Members,
        }]),
        nostr: Some(NostrKey([7; 32])),
        paces: List::truncated([1, 2].map(|n| crate::Pace {
            prompt: n,
            answer: 10 * n,
            other: 100 * n,
        })),
        name: "laptop".into(),
        title: crate::Title {
            name: "Home".into(),
            chosen: crate::Wall(5),
            owners_invite_alone: true,
        },
        condition: crate::Condition {
            hold: Some(crate::Hold::InUse),
            ram_mb: Some(16_000),
            vram_mb: Some(8_000),
            has_left: true,
            at_once: Some(3),
        },
        cards: List::truncated([crate::lan::Card {
            subnet: crate::lan::Subnet {
                network: [192, 168, 1, 0].into(),
                prefix: 24,
            },
            router: Some([1, 2]),
            mac: Some(crate::lan::Mac([3; 6])),
        }]),
    }
}

/// Like `whole`, but with one field reset to its default.
fn without(tag: u8) -> Capabilities {
    let (mut left, empty) = (whole(), Capabilities::default());
    match tag {
        31 => (left.llms, left.paces) = (empty.llms, empty.paces),
        2 => left.asr = empty.asr,
        3 => left.diarize = empty.diarize,
        4 => left.hardware = empty.hardware,
        5 => left.inputs = empty.inputs,
        6 => left.outputs = empty.outputs,
        7 => left.accepting = empty.accepting,
        8 => left.app_version = empty.app_version,
        9 => left.features = empty.features,
        10 => left.addrs = empty.addrs,
        12 => left.relays = empty.relays,
        13 => left.nostr = empty.nostr,
        18 => left.name = empty.name,
        19 => left.title = empty.title,
        23 => {
            left.condition = empty.condition;
            left.condition.at_once = whole().condition.at_once;
        }
        27 => left.cards = empty.cards,
        29 => left.condition.at_once = None,
        other => panic!("no such field: {other}"),
    }
    left
}

/// Splits a record value into tags and bodies.
fn fields(value: &[u8]) -> Vec<(u8, Bytes)> {
    let fields: Vec<Field> = postcard::from_bytes(value).unwrap();
    fields
        .into_iter()
        .map(|field| (field.tag, field.body))
        .collect()
}

#[track_caller]
fn check(fields: &[(u8, Bytes)], expected: &Capabilities) {
    let value = postcard::to_stdvec(fields).unwrap();
    assert_eq!(Capabilities::decode(&value).as_ref(), Ok(expected));
}

#[test]
fn capabilities_round_trip() {
    assert_eq!(
        Capabilities::decode(&whole().encode().unwrap()),
        Ok(whole())
    );
    let empty = Capabilities::default();
    assert_eq!(Capabilities::decode(&empty.encode().unwrap()), Ok(empty));
}

#[test]
fn capabilities_match_golden_bytes() {
    let small = Capabilities {
        diarize: true,
        accepting: Accepting::Busy,
        ..Default::default()
    };
    let bytes = small.encode().unwrap();
    let golden = [2, 3, 1, 1, 7, 1, 2];
    assert_eq!(bytes[..], golden);
}

#[test]
fn missing_field_falls_back_to_default() {
    for tag in (2..=10).chain([12, 13, 18, 19, 23, 27, 29, 31]) {
        let mut fields = fields(&whole().encode().unwrap());
        fields.retain(|(found, _)| *found != tag);
        assert_eq!(fields.len(), 16);
        check(&fields, &without(tag));
    }
    check(&[], &Capabilities::default());
}

#[test]
fn malformed_field_falls_back_to_default() {
    for tag in (2..=10).chain([12, 13, 18, 19, 23, 27, 29, 31]) {
        for damage in [cut, lengthen, fill] {
            let mut fields = fields(&whole().encode().unwrap());
            for (_, body) in fields.iter_mut().filter(|(found, _)| *found == tag) {
                *body = damage(body);
            }
            check(&fields, &without(tag));
        }
    }
}

/// Truncates the body by one byte.
fn cut(body: &Bytes) -> Bytes {
    body.slice(..body.len() - 1)
}

/// Appends a trailing byte.
fn lengthen(body: &Bytes) -> Bytes {
    Bytes::from([body, &[0][..]].concat())
}

/// Replaces the body with out-of-range bytes.
fn fill(_: &Bytes) -> Bytes {
    Bytes::from_static(&[0xff; 12])
}

#[test]
fn oversized_field_falls_back_to_default() {
    let mut fields = fields(&whole().encode().unwrap());
    let many = vec![""; MODELS_MAX + 1];
    fields[0].1 = Bytes::from(postcard::to_stdvec(&many).unwrap());
    check(&fields, &without(2));
    fields[0].1 = Bytes::from(postcard::to_stdvec(&many[1..]).unwrap());
    let expected = Capabilities {
        asr: names(&many[1..]),
        ..whole()
    };
    check(&fields, &expected);
}

#[test]
fn skips_unknown_fields() {
    let mut fields = fields(&whole().encode().unwrap());
    fields.insert(0, (0, Bytes::from_static(b"?")));
    fields.insert(5, (200, Bytes::new()));
    fields.push((14, Bytes::from_static(&[0xff; 40])));
    check(&fields, &whole());
}

#[test]
fn rejects_malformed_field_list() {
    let bytes = whole().encode().unwrap();
    for len in 0..bytes.len() {
        assert_eq!(
            Capabilities::decode(&bytes[..len]),
            Err(RecordError::Malformed)
        );
    }
    let many: Vec<(u8, Bytes)> = vec![(99, Bytes::new()); FIELDS_MAX + 1];
    let many = postcard::to_stdvec(&many).unwrap();
    assert_eq!(Capabilities::decode(&many), Err(RecordError::Malformed));
    let longer = [&bytes[..], &[0]].concat();
    assert_eq!(Capabilities::decode(&longer), Err(RecordError::Malformed));
}

#[test]
fn oversized_value_fails_to_encode_and_decode() {
    let llms = List::truncated((0..64).map(advert));
    let large = Capabilities { llms, ..whole() };
    let most = CAPABILITIES_BYTES_MAX;
    let encoded = large.encode();
    assert!(matches!(encoded, Err(RecordError::TooLarge(len, of)) if len > most && of == most));
    let bytes = [0; CAPABILITIES_BYTES_MAX + 1];
    assert_eq!(
        Capabilities::decode(&bytes),
        Err(RecordError::TooLarge(bytes.len(), CAPABILITIES_BYTES_MAX))
    );
}

#[test]
fn signing_bytes_cover_every_record_field() {
    let mut record = crate::tests::record();
    record.value = Some(Bytes::new());
    let changes: [fn(&mut Record); 8] = [
        |of| of.network = NetworkId([9; 32]),
        |of| of.class = RecordClass::OptIn,
        |of| of.kind = Kind::REVOCATION,
        |of| of.author = NodeId([9; 32]),
        |of| of.id = Label::truncated("b"),
        |of| of.stamp = Stamp(4),
        |of| of.value = Some(Bytes::from_static(b"v")),
        |of| of.value = None,
    ];
    for change in changes {
        let mut other = record.clone();
        change(&mut other);
        assert_ne!(other.signing_bytes(), record.signing_bytes(), "{other:?}");
    }
    assert_eq!(record.clone().signing_bytes(), record.signing_bytes());
}

#[test]
fn signature_encodes_as_64_raw_bytes() {
    let bytes: [u8; 64] = std::array::from_fn(|at| u8::try_from(at).unwrap());
    assert_eq!(Signature::from_bytes(&bytes).to_bytes(), bytes);
    let encoded = postcard::to_stdvec(&Signature::from_bytes(&bytes)).unwrap();
    assert_eq!(encoded, bytes);
}

#[test]
fn selector_matches_family_and_mode_ignoring_case() {
    let lineage = Lineage::new(" Qwen 2.5/x", "Instruct");
    assert_eq!(
        (&*lineage.family, &*lineage.mode),
        ("qwen-2.5-x", "instruct")
    );
    assert!(lineage.is_meant_by("Qwen-2.5-x:INSTRUCT"));
    for other in [
        "qwen-2.5-x",
        "qwen-2.5-x:",
        ":instruct",
        "instruct:qwen-2.5-x",
        "",
        ":",
    ] {
        assert!(!lineage.is_meant_by(other), "{other}");
    }
    assert!(!Lineage::default().is_meant_by(":"));
    assert!(!Lineage::new("x", "").is_meant_by("x:"));
}

#[test]
fn accepting_is_stricter_of_setting_and_load() {
    use Accepting::{Available, Busy, Limited};
    let load = |active, queued| Load {
        active,
        queued,
        slots: 2,
        queue_max: 1,
    };
    for (chosen, load, under) in [
        (Available, Load::default(), Available),
        (Limited, Load::default(), Limited),
        (Available, load(1, 0), Available),
        (Available, load(2, 0), Limited),
        (Available, load(2, 1), Busy),
        (Limited, load(0, 0), Limited),
        (Busy, load(0, 0), Busy),
    ] {
        assert_eq!(chosen.under(load), under, "{chosen:?} {load:?}");
    }
    for choice in [Available, Limited, Busy] {
        assert_eq!(choice.name().parse(), Ok(choice));
    }
    assert_eq!("some".parse::<Accepting>(), Err(BadAccepting));
}

#[test]
fn models_round_trip_in_every_state_and_may_gain_fields() {
    let resting = ModelAdvert {
        compute: Compute::NOT_LOADED,
        ..advert(2)
    };
    let coming = ModelAdvert {
        compute: Compute::coming(40),
        lineage: Lineage::new("smol", "instruct")
            .seeing(true)
            .diarizing(true),
        ..advert(3)
    };
    let llms = List::truncated([advert(1), resting, coming]);
    let paces = whole().paces;
    let paces = List::truncated(paces.iter().cycle().take(llms.len()).copied());
    let all = Capabilities {
        llms,
        paces,
        ..whole()
    };
    let bytes = all.encode().unwrap();
    assert_eq!(Capabilities::decode(&bytes).unwrap(), all);
    let mut fields = fields(&bytes);
    let (_, body) = fields.last_mut().unwrap();
    let models: Vec<Bytes> = postcard::from_bytes(body).unwrap();
    let grown = Vec::from_iter(models.iter().map(|it| [it, &b"\x09\x03new"[..]].concat()));
    *body = postcard::to_stdvec(&grown).unwrap().into();
    check(&fields, &all);
}

#[test]
fn details_round_trip_but_are_omitted_from_status() {
    let model = |n, compute, file_bytes| ModelAdvert {
        compute,
        details: Box::new(ModelDetails {
            split: SplitDetails {
                helpers: List::truncated([crate::NodeId([7; 32])]),
                waits: Label::truncated("it needs a helper"),
            },
            file_bytes,
            ..ModelDetails::default()
        }),
        ..advert(n)
    };
    let (resting, loaded) = (
        model(1, Compute::NOT_LOADED, 10),
        model(2, advert(2).compute, 20),
    );
    let all = Capabilities {
        llms: List::truncated([resting.clone(), loaded.clone()]),
        ..Capabilities::default()
    };
    let read = Capabilities::decode(&all.encode().unwrap()).unwrap();
    assert_eq!(read.llms.to_vec(), [resting, loaded.clone()]);
    let status = |model: ModelAdvert| {
        use crate::observer::{DeviceFact, Fact};
        let all = [model];
        let (models, llms) = (List::truncated(all.clone()), List::truncated(all.clone()));
        let device = DeviceFact {
            models,
            ..DeviceFact::default()
        };
        let peer = Capabilities {
            llms,
            ..Capabilities::default()
        };
        postcard::to_stdvec(&(device, peer, Fact::Models(List::truncated(all))))
    };
    assert_eq!(status(loaded.clone()), status(advert(2)));
    let recorded = postcard::to_stdvec(&loaded).unwrap();
    assert_eq!(postcard::from_bytes(&recorded), Ok(loaded));
}

#[test]
fn condition_and_tool_support_round_trip() {
    let mut sent = whole();
    let models = sent.llms.iter().cloned().enumerate().map(|(at, mut it)| {
        it.details.calls_tools = at == 0;
        it.details.is_forwarded = at == 0;
        it
    });
    sent.llms = List::truncated(models);
    sent.condition.hold = Some(crate::Hold::Paused);
    sent.condition.ram_mb = Some(16_000);
    assert_eq!(Capabilities::decode(&sent.encode().unwrap()).unwrap(), sent);
}
